//! Comparisons of replicas between scenes, and a resident command for them.

use serde_json::json;

use super::assert_says;
use crate::command::{Temblor, link};
use crate::runner::Need;

const RUN: &str = "run store.toml --plan plan.json --variant background=touch";

const DESCRIPTION: &str = r#"format = 1
about = "a"
model.settle = "3s"
ready = ["test", "-e", "/tmp/up"]
process = [{ name = "d", command = ["sh", "-c", "printf x >>{data}/lives; touch /tmp/up; sleep 600"] }]
test = [{ name = "background", when = "during", on = "node.all", kinds = ["touch"], command = ["sh", "-c", "touch {data}/load; sleep 600"] }]
replicas.command = ["python3", "{here}/second_life.py", "copy", "{data}"]
replicas.within = "1s"
"#;

/// A cluster with a plan that restarts n3 before a scene with this check, and again in that scene.
fn cluster(check: Option<&str>) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("store.toml", DESCRIPTION);
    temblor.write("second_life.py", include_str!("../stores/second_life.py"));
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/systems/replicas.py").as_ref(), &temblor.file("replicas.py"));

    let restart = json!({ "restart": { "node": "n3" } });
    let faults = json!([
        { "id": 1, "when": { "at_us": 500_000 }, "fault": restart },
        { "id": 2, "when": { "at_us": 3_200_000 }, "fault": restart },
    ]);
    let scenes = json!([{ "at_us": 3_000_000, "wait_us": 10_000_000, "check": check }]);
    let plan = json!({ "faults": faults, "scenes": scenes });
    temblor.write_plan("store.toml --time-limit 4s --variant background=touch", &plan);
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_divergence_that_the_next_scene_would_repair_is_found() {
    let temblor = cluster(Some("no-divergence"));
    let ended = temblor.violate_in_time(RUN);
    assert_says(&ended, "n3 has diverged");
    assert_says(&ended, "the rest of the plan was skipped");

    let drawn = temblor.run("plan store.toml --nemesis kill --time-limit 60s --seed 1").expect(0);
    assert!(drawn.out.contains("no-divergence"), "generated plans lack the check");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_resident_command_prints_fresh_copies_without_starting_again() {
    let temblor = cluster(None);
    assert_says(&temblor.run_in_time(RUN, 0), "replicas-agree held");
    assert!(temblor.read("starts").len() < temblor.read("copies").len());
}
