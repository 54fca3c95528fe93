//! The items of a worklist, and their plans.

use std::collections::BTreeSet;

use super::roles::{one_role, options, three_roles};
use crate::draw::Wishes;
use crate::draw::items::{DiskSummary, Item, ItemPlanner, Recordings, Step};
use crate::faults::name_of;
use crate::plan::{Ask, Call, IoPoint, Plan};
use crate::setting::{Action, Role, Setting};
use crate::workloads::WORKLOADS;

fn planner(setting: Setting, options: Wishes) -> ItemPlanner {
    let mut planner =
        ItemPlanner::new(Setting { bound_ms: 15_000, ..setting }, Wishes { rate: 10, ..options }).unwrap();
    (planner.has_disks, planner.has_first_start) = (true, true);
    let disk = DiskSummary { files: ["*.wal".to_owned()].into(), tearable: vec![IoPoint::after(Call::Sync)] };
    planner.disks = planner.list(&Recordings::new()).into_iter().map(|item| (item.situation, disk.clone())).collect();
    planner
}

fn steps(events: &[&str]) -> Vec<Step> {
    Step::of_events((0..).step_by(1_000_000).zip(events).map(|(at_us, event)| (at_us, *event, 1)))
}

/// The plans of all items, if every situation has a call and a line.
fn plans(planner: &ItemPlanner) -> Vec<Plan> {
    let situations = planner.list(&Recordings::new()).into_iter().filter(Item::is_recording);
    let recordings = situations.map(|item| (item.situation, steps(&["disk:sync *.wal", "log:saved *"]))).collect();
    let plan = |item: &Item| planner.draw(std::slice::from_ref(item), 0, 1).unwrap_or_else(|| panic!("{item:?}")).plan;
    planner.list(&recordings).iter().map(plan).collect()
}

#[test]
fn every_item_has_a_plan_within_the_model() {
    let mut minority = Setting { faulty_max: 1, ..one_role(3) };
    minority.actions = vec![Action::new("compact", Role::Any)];
    minority.roles[0].actions = vec!["compact".to_owned()];
    let sized = [1, 2, 4, 5].map(|nodes| (one_role(nodes), "all"));
    let others = [
        (minority, "all,membership"),
        (one_role(3), "bitflip,power-failure,partition"),
        (three_roles(3), "truncate-tail,lose-unsynced"),
        (three_roles(3), "all"),
        (three_roles(2), "kill:db.patroni,partition:db/dcs"),
    ];
    for (setting, nemesis) in sized.into_iter().chain(others) {
        let plans = plans(&planner(setting, options(nemesis)));
        assert!(plans.len() > 20, "{nemesis}");
        assert!(plans.iter().step_by(20).all(|plan| Plan::parse(&plan.to_json()).as_ref() == Ok(plan)));
    }
    for workload in WORKLOADS.iter().filter(|workload| workload.asks != Ask::Charge) {
        let options = Wishes { workload: workload.name.to_owned(), ..options("pause") };
        assert!(!plans(&planner(Setting { main_request: workload.asks, ..one_role(3) }, options)).is_empty());
    }
}

#[test]
fn items_have_only_the_faults_that_the_user_allows() {
    for (nemesis, allowed) in [
        ("partition", &["partition"][..]),
        ("pause", &["pause", "stutter"]),
        ("restart", &["crash-at-io", "restart"]),
        ("none", &[]),
    ] {
        let faults =
            Vec::from_iter(plans(&planner(one_role(3), options(nemesis))).into_iter().flat_map(|plan| plan.faults));
        assert_eq!(Vec::from_iter(BTreeSet::from_iter(faults.iter().map(|fault| name_of(&fault.fault)))), allowed);
        assert!(faults.iter().all(|fault| fault.fault.keep_ppm().is_none()), "no power fails");
    }
}

#[test]
fn a_peculiar_step_comes_first_and_only_the_shortest_prelude_for_it_gets_items() {
    let (usual, rare) = (steps(&["disk:rename state"]), steps(&["disk:rename state", "disk:rename *.snap"]));
    let recordings = [
        ("follows", usual),
        ("is far behind (250 writes)", rare.clone()),
        ("is far behind (250 writes, restarts)", rare),
    ];
    let items =
        planner(one_role(3), options("all")).list(&recordings.map(|(name, steps)| (name.to_owned(), steps)).into());
    let behind =
        Vec::from_iter(items.iter().filter(|item| item.situation.starts_with("is far") && !item.is_recording()));
    assert_eq!(behind[0].text, "crash after rename *.snap");
    assert!(behind.iter().all(|item| item.situation == "is far behind (250 writes)"));
}

#[test]
fn lines_that_come_together_count_once_and_packets_only_without_other_steps() {
    let events = [
        (0, "log:one", 1),
        (900, "log:two", 1),
        (950, "disk:sync a", 2),
        (500_000, "log:three", 1),
        (0, "packets:1", 4),
    ];
    let names = |events: &[(u64, &str, u32)]| {
        Vec::from_iter(Step::of_events(events.iter().copied()).into_iter().map(|step| step.event))
    };
    assert_eq!(names(&events), ["log:one", "disk:sync a", "log:three"]);
    assert_eq!(names(&events[4..]), ["packets:1"]);
}
