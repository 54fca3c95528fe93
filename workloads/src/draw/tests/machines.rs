//! The faults of disks and clocks: which systems get them, and that all plans are valid.

use super::scenes::{drawn, operated};
use super::*;
use crate::draw::requested::hits;
use crate::plan::Call;

const LENGTH_US: u64 = 30_000_000;

fn claiming(nodes: usize, faulty_max: usize) -> Setting {
    let mut setting = operated(nodes, faulty_max);
    setting.survives = ["disk", "io", "clock"].map(str::to_owned).into();
    setting
}

fn names() -> impl Iterator<Item = &'static str> {
    FAULTS.iter().filter(|fault| fault.is_disk_or_clock_fault()).map(|fault| fault.name)
}

#[test]
fn all_has_what_is_claimed_and_possible_and_many_runs_have_none_of_it() {
    let plans = |setting: &Setting| Vec::from_iter((0..300).map(|seed| drawn(setting, &["all"], LENGTH_US, seed)));
    let has = |plan: &Plan, name: &str| plan.faults.iter().any(|fault| name_of(&fault.fault) == name);
    let mut setting = claiming(3, 3);
    let claimed = plans(&setting);
    assert_eq!(Vec::from_iter(names().filter(|name| !claimed.iter().any(|plan| has(plan, name)))), [""; 0]);
    let without = claimed.iter().filter(|plan| !names().any(|name| has(plan, name))).count();
    assert!((40..240).contains(&without), "{without} of 300");
    setting.unavailable = setting.survives.clone();
    assert_eq!(plans(&setting), plans(&operated(3, 3)));
}

#[test]
fn a_named_fault_is_in_every_plan_of_any_length_and_model() {
    for seed in 0..quick_tier::cases(2_400_u64) {
        let (nodes, name) = (1 + seed as usize % 5, names().nth(seed as usize / 5 % names().count()).unwrap());
        let setting = claiming(nodes, if seed % 7 < 4 || nodes < 3 { nodes } else { (nodes - 1) / 2 });
        let nemesis = [name, ["all", "kill", "pause", "disk", name][seed as usize / 11 % 5]];
        let plan = drawn(&setting, &nemesis, (1 + seed % 31) * 1_000_000, seed);
        assert!(plan.faults.iter().any(|fault| hits::matches_request(name, &fault.fault)), "{name}, seed {seed}");
        let watches = |fault: &Fault| fault.when.event().is_some_and(|event| event.starts_with("disk:"));
        assert_eq!(plan.surroundings.disk.is_some(), plan.faults.iter().any(|of| of.fault.is_of_disk() || watches(of)));
        let damaged = plan.faults.iter().filter(|fault| fault.fault.damages());
        assert!(damaged.count() == 0 || plan.faulty.is_empty(), "seed {seed}");
    }
}

#[test]
fn other_nodes_get_them_by_name() {
    for name in names().filter(|name| !crate::faults::find(name).unwrap().damages()) {
        for seed in 0..40 {
            let plan = drawn(&Setting { has_user_nodes: seed % 2 == 0, ..durable() }, &[name, "kill"], 3_000_000, seed);
            assert!(plan.faults.iter().any(|fault| hits::matches_request(name, &fault.fault)), "{name}, seed {seed}");
        }
    }
}

#[test]
fn rare_calls_are_drawn_as_often_as_common_ones_and_the_power_fails_at_any_number_of_nodes() {
    let plans = (0..200).map(|seed| drawn(&claiming(5, 5), &["crash-at-io", "power-failure"], 4 * LENGTH_US, seed));
    let (mut calls, mut sizes) = (Vec::new(), BTreeSet::new());
    for fault in plans.flat_map(|plan| plan.faults) {
        match fault.fault {
            Kind::CrashAtIo { at, .. } if at.nth_file.is_some() => calls.push(at.call),
            Kind::PowerFailure { nodes, .. } => drop(sizes.insert(nodes.len())),
            _ => {}
        }
    }
    for call in [Call::Write, Call::Sync, Call::Rename, Call::Unlink] {
        assert!(calls.iter().filter(|drawn| **drawn == call).count() > calls.len() / 5, "{call:?}");
    }
    assert_eq!(sizes, [1, 3, 5].into());
}

#[test]
fn some_power_failures_at_a_call_tear_a_write() {
    let plans = (0..200).map(|seed| drawn(&claiming(1, 1), &["crash-at-io", "power-failure"], 4 * LENGTH_US, seed));
    let (mut all, mut torn) = (0, 0);
    for fault in plans.flat_map(|plan| plan.faults) {
        if let Kind::CrashAtIo { at, crash, .. } = fault.fault {
            assert_eq!(at.check_for(crash), Ok(()));
            all += 1;
            torn += usize::from(at.tear.is_some());
        }
    }
    assert!(all / 20 < torn && torn < all / 4, "{torn} of {all}");
}

#[test]
fn a_plan_that_damages_a_majority_or_makes_no_sense_is_refused() {
    let flaw = |faults: &[&str]| {
        let entries =
            faults.iter().zip(1..).map(|(fault, id)| format!(r#"{{"id":{id},"when":{{"at_us":1}},"fault":{fault}}}"#));
        let faults = entries.collect::<Vec<_>>().join(",");
        let text = format!(
            r#"{{"format":1,"algorithm":"fifo","seed":1,"nodes":["n1","n2","n3"],"length_us":9,"faults":[{faults}]}}"#
        );
        let plan: Plan = serde_json::from_str(&text).unwrap();
        check(&plan).and_then(|()| check_against(&plan, &claiming(3, 2))).unwrap_err().what
    };
    for (faults, words) in [
        (&[r#"{"wipe":{"node":"n1"}}"#, r#"{"wipe":{"node":"n2"}}"#][..], "damages the files of 2 nodes"),
        (&[r#"{"power-failure":{}}"#], "outside the model"),
        (&[r#"{"power-failure":{"nodes":["n1","n2","n3"]}}"#], "kills 3 nodes"),
        (&[r#"{"power-failure":{"nodes":["n1","n4"]}}"#], "unknown node n4"),
        (&[r#"{"power-failure":{"keep_ppm":1000001}}"#], "more than 100 %"),
        (&[r#"{"crash-at-io":{"node":"n1","at":{"call":"sync","nth":0}}}"#], "counts start at 1"),
        (&[r#"{"read-error":{"node":"n1","file":"/data/log"}}"#], "can't match any file"),
        (&[r#"{"clock-drift":{"node":"n1","rate_ppm":-1000001}}"#], "rate_ppm must be"),
        (&[r#"{"clock-jump":{"node":"n9","offset_us":1}}"#], "unknown node n9"),
    ] {
        assert!(flaw(faults).contains(words), "{}", flaw(faults));
    }
}
