//! What an expected crash excuses if its node stays down.

use std::collections::BTreeSet;

use serde_json::json;

use super::sort;
use crate::config::search::ExpectedFailure;
use crate::store::record::examples::{Example, Op, nemesis, request};
use crate::systems::daemons::RealSystem;

const BROADCAST: [&str; 3] = ["validity", "agreement", "uniform-agreement"];
const NONE: [&str; 0] = [];

fn exit(node: &str, status: &str) -> Vec<Op> {
    vec![(json!(node), "info", "exit", json!({ "status": status }))]
}

fn crash(node: &str) -> Vec<Op> {
    exit(node, "code 2")
}

fn heal() -> Vec<Op> {
    vec![nemesis("ok", "heal", json!({}))]
}

/// A message that its sender acknowledges, and these nodes deliver.
fn message(number: u64, sender: &str, nodes: &[&str]) -> Vec<Op> {
    let value = json!({ "node": sender, "message": number });
    let mut ops = request(1, "broadcast", value.clone(), "ok", value);
    ops.extend(nodes.iter().map(|node| (json!(node), "info", "deliver", json!({ "message": number, "pos": number }))));
    ops
}

/// The properties with a new violation, if `crash` is expected.
fn unexpected(promises: &[&str], ok: &str, parts: &[Vec<Op>]) -> Vec<String> {
    unexpected_in(&Example::of_three_nodes(promises, ok, parts.concat()))
}

fn unexpected_in(example: &Example) -> Vec<String> {
    let run = &example.record;
    assert!(sort(&[], &run.verdict, run.path()).others.iter().any(|(judged, _)| judged.property != "survives"));
    let entry = ExpectedFailure { witness: Some("(code 2)".to_owned()), ..ExpectedFailure::default() };
    let others = sort(&[&entry], &run.verdict, run.path()).others;
    Vec::from_iter(BTreeSet::from_iter(others.iter().map(|(judged, _)| judged.property.clone())))
}

#[test]
fn the_messages_that_it_misses_are_no_new_failure() {
    let parts = [message(1, "n1", &["n2", "n3"]), crash("n1"), message(2, "n2", &["n2", "n3"])];
    assert_eq!(unexpected(&BROADCAST, "delivered", &parts), NONE);
}

#[test]
fn a_loss_at_a_healthy_node_is_new_among_many_missed_messages() {
    let missed = Vec::from_iter((1..30).flat_map(|number| message(number, "n2", &["n2", "n3"])));
    let parts = [crash("n1"), missed, message(30, "n2", &["n2"])];
    assert_eq!(unexpected(&BROADCAST, "delivered", &parts), ["agreement", "uniform-agreement"]);
}

#[test]
fn its_own_message_may_be_lost_unless_it_was_acknowledged_as_delivered() {
    let parts = [message(1, "n1", &[]), crash("n1")];
    assert_eq!(unexpected(&BROADCAST, "taken", &parts), NONE);
    assert_eq!(unexpected(&BROADCAST, "delivered", &parts), ["uniform-agreement", "validity"]);
}

#[test]
fn the_same_holds_for_final_reads() {
    let element = json!({ "node": "n1", "element": 1 });
    let read = |node| request(1, "read", json!({ "node": node }), "ok", json!({ "node": node, "value": [] }));
    let parts = [request(1, "add", element.clone(), "ok", element), crash("n1"), heal(), read("n2"), read("n3")];
    assert_eq!(unexpected(&["reads-complete"], "taken", &parts), NONE);
    assert_eq!(unexpected(&["reads-complete"], "delivered", &parts), ["reads-complete"]);
}

#[test]
fn the_same_holds_for_counters() {
    let add = json!({ "node": "n1", "delta": 1 });
    let read = |node| request(1, "read", json!({ "node": node }), "ok", json!({ "node": node, "value": 0 }));
    let parts = [request(1, "add", add.clone(), "ok", add), crash("n1"), heal(), read("n2"), read("n3")];
    assert_eq!(unexpected(&["counter-sums"], "taken", &parts), NONE);
    assert_eq!(unexpected(&["counter-sums"], "delivered", &parts), ["counter-sums"]);
}

#[test]
fn the_same_holds_for_logs() {
    let sent = json!({ "node": "n1", "key": "a", "msg": 30, "offset": 3 });
    let send = request(1, "send", json!({ "node": "n1", "key": "a", "msg": 30 }), "ok", sent);
    let poll = |node| {
        let nothing = json!({ "node": node, "offsets": { "a": 0 }, "msgs": {} });
        request(1, "poll", json!({ "node": node, "offsets": { "a": 0 } }), "ok", nothing)
    };
    let parts = [send, crash("n1"), heal(), poll("n2"), poll("n3")];
    for property in ["log-complete", "no-lost-message"] {
        assert_eq!(unexpected(&[property], "taken", &parts), NONE);
        assert_eq!(unexpected(&[property], "delivered", &parts), [property]);
    }
}

#[test]
fn only_the_other_nodes_have_to_decide() {
    let decided_at = |nodes: &[&str]| unexpected(&["termination"], "taken", &[crash("n1"), message(1, "n2", nodes)]);
    assert_eq!(decided_at(&["n2", "n3"]), NONE);
    assert_eq!(decided_at(&["n2"]), ["termination"]);
}

#[test]
fn after_a_full_disk_another_node_may_wait_for_it_but_not_exit() {
    let fault = json!({ "id": 1, "class": "io", "node": "n2" });
    let effect = json!({ "of": 1, "node": "n2" });
    let restarted = [
        crash("n1"),
        vec![nemesis("invoke", "disk-full", fault.clone()), nemesis("info", "impaired", effect.clone())],
        exit("n2", "code 1"),
        vec![nemesis("ok", "disk-full", fault), nemesis("invoke", "restart", effect)],
        vec![(json!("n2"), "info", "start", json!({ "incarnation": 2 }))],
    ]
    .concat();
    assert_eq!(unexpected_in(&Example::of_three_stores(restarted.clone())), NONE);
    assert_eq!(unexpected_in(&Example::of_three_stores([restarted, exit("n2", "code 7")].concat())), ["recovers"]);
}

#[test]
fn no_node_may_wait_for_one_that_is_back_or_has_only_logged_a_line() {
    let fault = json!({ "id": 1, "class": "kill", "node": "n2" });
    let hangs = vec![
        nemesis("invoke", "kill", fault.clone()),
        nemesis("ok", "kill", fault),
        nemesis("invoke", "restart", json!({ "of": 1, "node": "n2" })),
    ];
    let after = |ops: Vec<Op>| unexpected_in(&Example::of_three_stores([ops, hangs.clone()].concat()));
    let restart = vec![(json!("n1"), "info", "start", json!({ "incarnation": 2 }))];
    let line = json!({ "process": "db", "text": "warning", "lines": ["warning (code 2)"] });
    assert_eq!(after(crash("n1")), NONE);
    assert_eq!(after([crash("n1"), restart].concat()), ["recovers"]);
    assert_eq!(after(vec![(json!("n1"), "info", "forbidden-line", line)]), ["recovers"]);
}

#[test]
fn a_logged_panic_explains_the_outage_of_its_node_but_a_warning_does_not() {
    let after = |line: &str| {
        let logged =
            (json!("n1"), "info", "forbidden-line", json!({ "process": "db", "text": "code", "lines": [line] }));
        let restart = nemesis("invoke", "restart", json!({ "of": 1, "node": "n1" }));
        unexpected_in(&Example::of_three_stores(vec![logged, restart]))
    };
    assert_eq!(after("panic: torn (code 2)"), NONE);
    assert_eq!(after("Exception in thread \"sync\" java.io.IOException: torn (code 2)"), NONE);
    assert_eq!(after("warning: slow (code 2)"), ["recovers"]);
}

#[test]
fn a_node_that_came_back_still_owes_every_message() {
    let restart = vec![(json!("n1"), "info", "start", json!({ "incarnation": 2 }))];
    let parts = [crash("n1"), restart, message(1, "n2", &["n2", "n3"])];
    assert_eq!(unexpected(&BROADCAST, "delivered", &parts), ["agreement", "uniform-agreement"]);
}

#[test]
fn another_crash_is_new() {
    let parts = [crash("n1"), exit("n3", "code 7"), message(1, "n2", &["n2"])];
    assert_eq!(unexpected(&BROADCAST, "delivered", &parts), ["agreement", "survives", "uniform-agreement"]);
}

#[test]
fn a_restart_that_hangs_is_not_explained_by_an_earlier_crash() {
    for node in ["n1", "n3"] {
        let restart = vec![(json!("nemesis"), "invoke", "restart", json!({ "of": 1, "node": node }))];
        let others = Vec::from_iter(["n2", "n3"].into_iter().filter(|other| *other != node));
        let parts = [crash("n1"), restart, message(1, "n2", &others)];
        assert_eq!(unexpected(&BROADCAST, "delivered", &parts), ["agreement", "uniform-agreement"], "{node}");
    }
}

#[test]
fn the_other_nodes_have_to_elect_a_leader_if_there_are_enough_of_them() {
    let promises = ["eventual-leadership"];
    let parts = [vec![(json!("n1"), "info", "leader", json!({ "term": 1 }))], crash("n1"), crash("n2")];
    assert_eq!(unexpected(&promises, "taken", &parts[..2]), promises);
    assert_eq!(unexpected(&promises, "taken", &parts), NONE);
}

#[test]
fn it_explains_an_outage_only_until_its_node_has_restarted_and_served() {
    let echo = json!({ "node": "n1", "echo": "a" });
    let served = request(1, "echo", echo.clone(), "ok", echo.clone());
    let refused = Vec::from_iter((0..20).flat_map(|_| request(1, "echo", echo.clone(), "fail", echo.clone())));
    let start = vec![(json!("n1"), "info", "start", json!({ "incarnation": 2 }))];

    let before = [crash("n1"), start.clone(), heal(), refused.clone()];
    assert_eq!(unexpected_in(&Example::of_three_stores(before.concat())), NONE);
    let kill = vec![nemesis("invoke", "kill", json!({ "id": 1, "class": "kill", "node": "n1" }))];
    let after = [crash("n1"), start.clone(), served, kill, exit("n1", "signal 9"), start, heal(), refused];
    assert_eq!(unexpected_in(&Example::of_three_stores(after.concat())), ["recovers"]);
}

#[test]
fn debians_zookeeper_is_excused_for_its_known_bug_and_for_nothing_else() {
    let zookeeper = RealSystem::find("zookeeper", None).unwrap().unwrap();
    let entries = Vec::from_iter(zookeeper.description.expected.iter().map(toml::Spanned::get_ref));
    let died = |thread: &str, exception: &str| {
        let heading = "ERROR org.apache.zookeeper.server.ZooKeeperCriticalThread - Severe unrecoverable error";
        let lines = [format!("[{thread}] {heading}, from thread : {thread}: {exception}"), exception.to_owned()];
        let value = json!({ "process": "zookeeper", "text": "Severe", "lines": lines, "crash": true });
        (json!("n1"), "info", "forbidden-line", value)
    };
    let unexpected = |ops: &[Op]| {
        let example = Example::of_three_stores(ops.to_vec());
        let run = &example.record;
        std::fs::create_dir_all(run.path().join("nodes")).unwrap();
        let others = sort(&entries, &run.verdict, run.path()).others;
        Vec::from_iter(others.iter().map(|(judged, _)| judged.property.clone()))
    };
    let null = |field: &str| {
        format!(
            r#"java.lang.NullPointerException: Cannot invoke "java.net.Socket.isClosed()" because "{field}" is null"#
        )
    };
    let known = died("SyncThread:2", &null("this.learner.sock"));
    let similar = died("SyncThread:2", &null("this.leader.sock"));
    let hangs = nemesis("invoke", "restart", json!({ "of": 1, "node": "n1" }));

    assert_eq!(unexpected(&[known.clone(), known.clone()]), NONE);
    assert_eq!(unexpected(&[known.clone(), hangs]), ["recovers"]);
    assert_eq!(unexpected(&[known.clone(), known, similar]), ["survives"]);
    assert_eq!(unexpected(&[died("SyncThread:2", "java.lang.NullPointerException")]), ["survives"]);
    assert_eq!(unexpected(&[died("CommitProcessor:2", &null("this.learner.sock"))]), ["survives"]);
}
