//! Pins what the nemesis does when the faults of a real system overlap, and nodes exit in the middle of them.
//!
//! `tests/pinned/` does the same for the faults that `sim` supports. If a digest changes on purpose, rewrite it with
//! `UPDATE_EXPECT=1`, and say why in the commit.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use temblor_checkers::header::Crashes;
use temblor_workloads::faults::FAULTS;
use temblor_workloads::plan::{Fault, Kind, Plan};

use super::machines::{Machines, Rng};
use super::{described, executor};
use crate::run::conductor::{Conductor, Task};
use crate::run::recorder::Recorder;
use crate::systems::System;

const SEEDS: u64 = 400;
/// The positions of an upgrade and a downgrade in [`kinds`].
const VERSION_CHANGES: [usize; 2] = [11, 12];

const DESCRIPTION: &str = "promises.g-set = ['reads-complete']
    adapter = { asks = ['g-set'], command = ['true'] }
    process = [{ name = 'd', command = ['true'] }]
    action = [{ name = 'compact', command = ['true'] }]
    membership = { remove = ['true'], add = ['true'], promote = ['true'], min-members = 2 }
    upgrade = { downgrade = true, before = ['true'], finish = ['true'] }
    test = [{ name = 'load', when = 'during', unseen = true, limit = '1s', command = ['true'] }]";

/// One fault of each kind, at this node.
fn kinds(node: &str) -> Vec<Value> {
    let links = json!([["n1", "n2"], ["n3", "n1"]]);
    let at = json!({ "call": "sync" });
    let simple = ["kill", "restart", "wipe", "pause", "shutdown", "disk-full", "fsync-error", "read-error"];
    let changes = ["leave", "replace", "upgrade", "upgrade", "downgrade"];

    let mut kinds = Vec::from_iter(simple.into_iter().chain(changes).map(|name| json!({ name: { "node": node } })));
    kinds.extend(["reset-connections", "half-open", "silent-drop"].map(|name| json!({ name: { "links": links } })));
    kinds.extend([
        json!({ "kill-all": {} }),
        json!({ "join": { "node": "n4" } }),
        json!({ "rolling-restart": { "down_us": 30_000, "up_us": 50_000 } }),
        json!({ "crash-loop": { "node": node, "kills": 3, "down_us": 20_000, "up_us": 40_000 } }),
        json!({ "crash-during-recovery": { "node": node, "down_us": 20_000, "up_us": 300 } }),
        json!({ "lose-unsynced": { "node": node, "keep_ppm": 0, "wait_us": 100_000 } }),
        json!({ "torn-write": { "node": node, "bytes": 9 } }),
        json!({ "truncate-tail": { "node": node, "bytes": 9 } }),
        json!({ "bitflip": { "node": node, "at_ppm": 9 } }),
        json!({ "power-failure": { "nodes": [node] } }),
        json!({ "power-failure": { "wait_us": 50_000 } }),
        json!({ "stutter": { "node": node, "stopped_us": 40_000, "running_us": 20_000 } }),
        json!({ "action": { "name": "compact", "node": node } }),
        json!({ "disk-slow": { "node": node, "delay_us": 9 } }),
        json!({ "crash-at-io": { "node": node, "at": at } }),
        json!({ "stall-at-io": { "node": node, "at": at, "stall_us": 9 } }),
        json!({ "stall-at-io": { "node": node, "at": at, "stall_us": 9, "crash": "kill" } }),
        json!({ "clock-jump": { "node": node, "offset_us": -9 } }),
        json!({ "clock-drift": { "node": node, "rate_ppm": 9 } }),
        json!({ "clock-strobe": { "node": node, "offset_us": 9, "period_us": 9 } }),
        json!({ "partition": { "cut": links } }),
        json!({ "partition": { "shape": "isolate-leader", "around_leader": {} } }),
        json!({ "loss": { "chance_ppm": 9, "links": links } }),
        json!({ "duplicate": { "chance_ppm": 9, "links": links } }),
        json!({ "delay": { "delay_us": 9, "links": links } }),
        json!({ "jitter": { "delay_max_us": 9, "links": links } }),
        json!({ "reorder": { "chance_ppm": 9, "delay_us": 9, "links": links } }),
        json!({ "rate": { "bytes_per_second": 9, "links": links } }),
        json!({ "flap": { "up_us": 50_000, "down_us": 30_000, "links": links } }),
        json!({ "bites": { "frames": [], "silent": ["n2"] } }),
        json!({ "call": { "links": links, "caller": "kill" } }),
        json!({ "call": { "links": links, "hold": "write" } }),
        json!({ "call": { "links": links, "hold": { "action": "compact" } } }),
    ]);
    kinds
}

/// A fault of the kind at this position. Times are coarse, so that faults often meet within a step.
fn fault(id: u64, position: usize, rng: &mut Rng) -> Fault {
    let kinds = kinds(["n1", "n1", "n2", "n3", "leader"][rng.below(5) as usize]);
    let at_us = 100_000 + rng.below(12) * 100_000 + rng.below(3) * 700;
    let mut fault = json!({ "id": id, "when": { "at_us": at_us }, "fault": kinds[position % kinds.len()] });
    if id > 1 && rng.one_in(8) {
        fault["when"] = json!({ "after": { "seen": { "fault": { "id": id - 1 } } } });
    }

    let kind: Kind = serde_json::from_value(fault["fault"].clone()).unwrap();
    if (kind.leaves_down() || !kind.is_instant()) && !rng.one_in(5) {
        fault["for_us"] = json!(500 + rng.below(5) * 100_000);
    }
    match kind {
        Kind::Kill { .. } | Kind::Restart { .. } | Kind::Pause { .. } if rng.one_in(3) => {
            fault["on"] = json!("n.d");
        }
        Kind::FsyncError { .. } if rng.one_in(2) => fault["on"] = json!({ "at": { "call": "sync" } }),
        Kind::Loss { .. } => fault["on"] = json!({ "role": "n", "ports": [80] }),
        _ => {}
    }
    serde_json::from_value(fault).unwrap()
}

/// A plan with a few kinds of faults, each several times.
fn plan(base: &Plan, seed: u64) -> Plan {
    let mut rng = Rng::new(seed);
    let mut plan = Plan { seed, nodes: Vec::from_iter((1..=4).map(|n| format!("n{n}"))), ..base.clone() };
    plan.operations.truncate(60);
    for (at, operation) in plan.operations.iter_mut().enumerate() {
        operation.node = format!("n{}", 1 + at % 3);
        operation.when = serde_json::from_value(json!({ "at_us": at * 25_000 })).unwrap();
    }

    // The first kinds matter most in overlaps. A downgrade needs an upgrade before it.
    let mut favourites = [4, 13, 1_000, 1_000, 1_000].map(|bound| rng.below(bound) as usize);
    if rng.one_in(8) {
        favourites[3..].copy_from_slice(&VERSION_CHANGES);
    }
    plan.faults = (1..=12).map(|id| fault(id, favourites[rng.below(5) as usize], &mut rng)).collect();
    if rng.one_in(4) {
        plan.faulty = vec!["n2".to_owned()];
        plan.surroundings.faulty_return = !rng.one_in(3);
    }
    if rng.one_in(3) {
        let scene = json!({ "at_us": 700_000, "wait_us": 300_000, "leader": "n1" });
        plan.scenes = serde_json::from_value(json!([{ "at_us": 0, "wait_us": 300_000 }, scene])).unwrap();
    }
    plan.surroundings.closed_loop = rng.one_in(12);
    plan
}

/// The history of a plan, and the notes of its run.
fn run(system: &System, plan: &Plan) -> (String, Vec<String>) {
    let description = &system.real().unwrap().description;
    let mut rng = Rng::new(plan.seed + SEEDS);
    let mut header = system.header(plan).unwrap();
    header.system = "store".to_owned();
    header.crashes = if rng.one_in(10) { Crashes::Stop } else { Crashes::Recover };
    header.faulty_max = 1 + rng.below(2) as u32;
    header.disk = (!rng.one_in(4)).then(|| "ext4".to_owned());

    let mut guarantees = description.guarantees();
    guarantees.recovers_from = vec!["disk-full".to_owned(), "fsync-error".to_owned()];
    let tests = if rng.one_in(4) { &description.test[..] } else { &[] };
    let mut layout = description.layout(plan, &header.spares, tests);
    layout.roles[0].has_ready = rng.one_in(2);
    if rng.one_in(2) {
        layout.roles[0].action_limits.insert("compact".to_owned(), 2_000_000);
    }

    let task = Task { plan, header: &header, bound_ms: 500, init_timeout_us: 1_000_000, is_real: true };
    let recorder = Recorder::begin(None, 0, &header).unwrap();
    let mut conductor = Conductor::new(task, recorder).with_system(layout, guarantees);
    let mut machines = Machines::new(plan);
    executor::conduct(&mut conductor, &mut |command, now_ns| machines.obey(command, now_ns));

    let (recorder, report) = conductor.into_parts();
    (String::from_utf8(recorder.finish().unwrap()).unwrap(), report.notes)
}

#[test]
fn overlapping_faults_of_every_kind_give_the_pinned_histories() {
    let (system, base) = described(DESCRIPTION, 3);
    let mut digest = Sha256::new();
    let mut without_effect = BTreeSet::from_iter(FAULTS.iter().map(|fault| fault.name));
    for seed in 0..SEEDS {
        let (history, notes) = run(&system, &plan(&base, seed));
        without_effect.retain(|name| !history.contains(&format!(r#""type":"ok","f":"{name}","value":{{"id""#)));
        digest.update(history);
        digest.update(notes.concat());
    }

    assert_eq!(without_effect, BTreeSet::new(), "add these faults to `kinds`");
    let digest = String::from_iter(digest.finalize().iter().map(|byte| format!("{byte:02x}")));
    expect_test::expect!["cc3255962cbae3778908dc3b60eeaa344fbcca12df06fe6551a2a3dd7dabd6e0"].assert_eq(&digest);
}
