//! Guards the order of the worklist: the items that show known bugs of etcd have to stay among the first.
//!
//! The benchmark `known_bugs` measures the real thing, but takes an hour.

use std::collections::BTreeMap;
use std::sync::Arc;

use temblor_workloads::draw::Wishes;
use temblor_workloads::draw::items::{ChainPosition, Item, ItemPlanner, Recordings, Step};

use super::{Findings, Knowledge, Outcome, SearchContext, Worklist, WorklistProgress};
use crate::config::options::SystemArgs;
use crate::systems::System;

/// The number of an etcd bug, and the situation and fault of an item that shows it.
const SHOWN_BY: [(u32, &str, &str); 4] = [
    (11_888, "is far behind (250 writes, restarts)", "crash before create etcd/member/snap/*.snap"),
    (15_247, "leads", "stall at sync etcd/member/wal/*.wal"),
    (17_780, "runs compact", "crash before write etcd/member/snap/db #7"),
    (20_653, "is far behind (250 writes, restarts)", "defragment is held at sync etcd/member/snap/db.tmp.*"),
];
/// Two cores try about this many items in two minutes.
const PROMISING_MAX: usize = 45;

pub(super) fn planner() -> ItemPlanner {
    let args = SystemArgs { algorithm: "etcd".to_owned(), over: None, fanout: None, http: false };
    let system = System::find(&args, None).unwrap();
    let nemesis = vec!["all".to_owned()];
    let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis, rate: 600, ..Wishes::default() };
    let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
    planner.has_disks = true;
    planner.compares_replicas = true;
    planner
}

fn recorded_items(planner: &ItemPlanner) -> Vec<Item> {
    let counts: BTreeMap<String, BTreeMap<String, u32>> =
        toml::from_str(include_str!("known_bugs/etcd_steps.toml")).unwrap();
    let mut recordings = Recordings::new();
    for (situation, events) in counts {
        recordings.insert(situation, Step::of_events(events.iter().map(|(event, times)| (0, event.as_str(), *times))));
    }
    planner.list(&recordings)
}

#[test]
fn the_items_that_show_known_bugs_are_among_the_few_promising_ones() {
    let mut items = recorded_items(&planner());
    items.retain(Item::is_promising);
    assert!(items.len() <= PROMISING_MAX, "{} items are promising", items.len());

    for (bug, situation, text) in SHOWN_BY {
        let own = Vec::from_iter(items.iter().filter(|item| item.situation == situation));
        assert!(own.iter().any(|item| item.is_recording()), "etcd {bug} waits for its recording");
        assert!(own.iter().any(|item| item.text == text), "etcd {bug} waits for its item");
    }
}

#[test]
fn a_counted_call_of_an_action_needs_a_new_cluster() {
    let items = recorded_items(&planner());
    let position = |text: &str| {
        let item = items.iter().find(|item| item.situation == "runs compact" && item.text == text);
        item.unwrap().position
    };
    assert_eq!(position("crash before write etcd/member/snap/db"), ChainPosition::Anywhere);
    assert_eq!(position("crash before write etcd/member/snap/db #7"), ChainPosition::First);
}

#[test]
fn the_items_of_a_situation_whose_recording_has_failed_run_alone() {
    let mut list =
        Worklist::new("etcd".to_owned(), SearchContext::default(), planner(), Arc::default(), Arc::default());
    let items = recorded_items(&list.planner);
    let listed =
        items.iter().map(|item| list.listed_item(item.clone(), &WorklistProgress::default(), &Findings::default()));
    list.items = listed.collect();

    let mut knowledge = Knowledge::default();
    list.state(&mut knowledge);
    for (situation, outcome) in [("runs compact", Outcome::Failed), ("runs defragment", Outcome::Held)] {
        let recording = items.iter().find(|item| item.situation == situation && item.is_recording()).unwrap();
        list.record(&mut knowledge, recording, None, outcome);

        let mut own = list.queue(&knowledge, 1).waiting;
        own.retain(|queued| queued.item.situation == situation);
        let has_chains = own.iter().any(|queued| queued.position != ChainPosition::Alone);
        assert!(!own.is_empty());
        assert_eq!(has_chains, outcome == Outcome::Held, "{situation}");
    }
}
