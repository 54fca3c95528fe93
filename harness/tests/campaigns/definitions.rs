//! The definitions that depend on what is installed.

use std::path::Path;

use temblor::internal::{Cell, Definition, PRESETS, find};

use crate::runner::Need;

fn define(name: &str, text: &str) -> Definition {
    Definition::new(name, text, Path::new(".")).map_err(|mistake| mistake.show(name, text)).unwrap()
}

#[apply(trial!)]
fn every_preset_of_algorithms_is_a_campaign() {
    for preset in PRESETS.iter().filter(|preset| preset.name != "systems") {
        assert_eq!(define(preset.name, preset.text).name, preset.name);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Program("etcd"), Need::Program("nats-server"))]
fn the_preset_of_real_systems_is_a_campaign() {
    assert_eq!(define("other", find("systems").unwrap().text).name, "systems");
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn each_workload_of_a_service_is_run_and_named() {
    let rows = |more: &str| {
        let text = format!("[[scenario]]\nalgorithms = ['toy']\nfaults = ['none', 'kill']\n{more}");
        Vec::from_iter(define("test", &text).cells.iter().map(Cell::row))
    };
    assert_eq!(rows(""), ["toy (lin-kv)", "toy (lin-kv)", "toy (g-set)", "toy (g-set)"]);
    assert_eq!(rows("workloads = ['g-set']\n"), ["toy (g-set)", "toy (g-set)"]);
}
