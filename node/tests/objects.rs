//! The replies of replicated objects while nodes crash, pause and are cut off.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::network::clients::linearizable;
use crate::network::objects::{of_locks, of_logs};
use crate::network::replicas::{between, disturb, elected_after, leader};
use crate::network::{MS, Network, State, network};

/// What total order broadcast is made of.
const GROUNDS: [&str; 4] = ["raft", "multi-paxos", "viewstamped", "zab"];

/// A client's next request.
type Draw = fn(&mut Network) -> (&'static str, Value);

/// Clients ask for whatever `draw` says, while one node after the other is disturbed; then everything is healed, and time passes.
fn busy(name: &str, ground: &str, seed: u64, draw: Draw) -> Network {
    let mut network = network(name, Some(ground), 3).seeded(seed);
    network.run_for(1_000 * MS);
    for turn in 0..60 {
        if turn % 4 == 3 {
            trouble(&mut network, ground);
        }
        let (kind, body) = draw(&mut network);
        let at = 1 + network.draw(3) as u32;
        network.ask(at, kind, body);
        let pause = [0, 1, 5, 40, 150][network.draw(5) as usize];
        network.run_for(pause * MS);
    }
    network.heal();
    down(&network).into_iter().for_each(|at| network.restart(at));
    network.run_for(3_000 * MS);
    assert!(network.nodes.values().all(|node| node.state != State::Fell), "{name} over {ground}, {seed}");
    network
}

/// Something happens to a node. Viewstamped replication has nothing on disk: there a node that was killed has to learn everything from
/// the others before the next one may go.
fn trouble(network: &mut Network, ground: &str) {
    let at = 1 + network.draw(3) as u32;
    disturb(network, at);
    if ground == "viewstamped" && !down(network).is_empty() {
        network.run_for(300 * MS);
        network.heal();
        down(network).into_iter().for_each(|at| network.restart(at));
        network.run_for(2_000 * MS);
    }
}

fn down(network: &Network) -> Vec<u32> {
    network.nodes.keys().copied().filter(|at| network.nodes[at].state == State::Killed).collect()
}

fn known(network: &Network) -> usize {
    network.calls.iter().filter(|call| call.is_ok()).count()
}

/// A request for one of two registers. Every value is another, and a cas expects what was read last.
fn register(network: &mut Network) -> (&'static str, Value) {
    let (key, value) = (network.draw(2), network.calls.len());
    let of_key = network.calls.iter().rev().filter(|call| call.body["key"] == key);
    let seen = of_key.filter_map(|call| call.answered.as_ref()?.1.get("value").cloned()).next();
    match network.draw(4) {
        0 => ("write", json!({ "key": key, "value": value })),
        1 => ("cas", json!({ "key": key, "from": seen.unwrap_or_default(), "to": value })),
        _ => ("read", json!({ "key": key })),
    }
}

#[test]
fn whoever_is_asked_answers_of_one_store() {
    for ground in GROUNDS.into_iter().chain(["raft-reads"]) {
        let mut network = network("kv", Some(ground), 3);
        assert_eq!(network.read(1), Value::Null, "{ground}");
        assert_eq!(network.write(1, 17), json!({ "type": "write_ok" }));
        assert_eq!(network.read(3), 17);
        let cas = |from: u64| json!({ "key": 4, "from": from, "to": 18 });
        assert_eq!(network.ask_and_wait(2, "cas", cas(16))["code"], 22);
        assert_eq!(network.ask_and_wait(2, "cas", cas(17)), json!({ "type": "cas_ok" }));
        assert_eq!(network.ask_and_wait(2, "cas", json!({ "key": 5, "from": 1, "to": 2 }))["code"], 20);
        assert_eq!(network.ask_and_wait(2, "cas", json!({ "key": 5 }))["code"], 12);
        assert_eq!(network.read(1), 18);
        assert!(network.nodes.values().all(|node| node.log.is_empty()), "operations are no deliveries");
    }
}

#[test]
fn the_store_is_linearizable_whatever_crashes_and_is_cut_off() {
    for ground in GROUNDS.into_iter().chain(["raft-reads"]) {
        let seeds = quick_tier::cases(12).max(2);
        let mut done = 0;
        for seed in 0..seeds {
            let mut network = busy("kv", ground, seed, register);
            linearizable(&network).unwrap_or_else(|wrong| panic!("{ground} {seed}: {wrong}"));
            done += known(&network);
            assert_eq!(network.write(1, 1_000)["type"], "write_ok", "{ground} {seed}");
            assert_eq!(network.read(2), 1_000, "{ground} {seed}");
        }
        assert!(done > seeds as usize * 15, "{ground}: of {} requests {done} are known to be done", seeds * 60);
    }
}

#[test]
fn a_node_that_is_brought_up_by_a_snapshot_has_the_store() {
    for ground in GROUNDS {
        let mut network = network("kv", Some(ground), 3);
        network.write(1, 1);
        network.kill(3);
        for value in 2..400 {
            network.ask(1, "write", json!({ "key": 4, "value": value }));
        }
        network.run_for(3_000 * MS);
        network.restart(3);
        network.run_for(2_000 * MS);
        network.cut(&between(&[1], &[2, 3]));
        assert_eq!(network.read(3), 399, "{ground}");
    }
}

#[test]
fn a_leader_that_was_deposed_answers_no_read_until_it_has_heard_of_it() {
    let mut network = network("kv", Some("raft-reads"), 3);
    let (old, term) = elected_after(&mut network, 0);
    let others: Vec<u32> = (1..=3).filter(|at| *at != old).collect();
    assert_eq!(network.write(old, 1)["type"], "write_ok");
    network.cut(&between(&[old], &others));
    elected_after(&mut network, term);
    network.run_for(200 * MS);
    let (new, _) = leader(&network).unwrap();
    assert_eq!(network.write(new, 2)["type"], "write_ok");
    assert_eq!(network.read(old), Value::Null, "it waits");
    network.heal();
    network.run_for(1_000 * MS);
    let read = network.calls.iter().rfind(|call| call.kind == "read").unwrap();
    assert_eq!(read.answered.as_ref().unwrap().1["value"], 2);
}

#[test]
fn a_read_by_the_leader_leaves_no_trace_in_the_log() {
    let mut network = network("kv", Some("raft-reads"), 3);
    network.write(1, 17);
    network.run_for(500 * MS);
    let appended = network.sent.iter().filter(|sent| sent.key.starts_with("append/")).count();
    (1..=3).for_each(|at| assert_eq!(network.read(at), 17));
    assert_eq!(network.sent.iter().filter(|sent| sent.key.starts_with("append/")).count(), appended);
    assert!(network.sent.iter().any(|sent| sent.key.starts_with("confirmed/")));
}

/// Two logs; a poll asks from anywhere.
fn log(network: &mut Network) -> (&'static str, Value) {
    let (key, message) = (network.draw(2).to_string(), network.calls.len());
    match network.draw(4) {
        0 => ("poll", json!({ "offsets": { key: network.draw(10) } })),
        1 => ("commit_offsets", json!({ "offsets": { key: network.draw(10) } })),
        _ => ("send", json!({ "key": key, "msg": message })),
    }
}

/// What is wrong with the logs once everybody has read all of them.
fn read_to_the_end(network: &mut Network) -> Vec<String> {
    for key in ["0", "1"] {
        let (mut from, mut read) = (0, BTreeSet::new());
        while let Some(page) =
            network.ask_and_wait(2, "poll", json!({ "offsets": { key: from } }))["msgs"][key].as_array()
        {
            let Some(last) = page.last() else { break };
            from = last[0].as_u64().unwrap() + 1;
            read.extend(page.iter().map(|pair| pair[1].as_u64().unwrap()));
        }
        let sent = network.calls.iter().filter(|call| call.kind == "send" && call.body["key"] == key && call.is_ok());
        let lost: Vec<u64> = sent.filter_map(|call| call.body["msg"].as_u64()).filter(|m| !read.contains(m)).collect();
        if !lost.is_empty() {
            return vec![format!("log-complete: {lost:?}")];
        }
    }
    of_logs(network)
}

#[test]
fn a_log_has_one_message_at_an_offset_and_loses_none() {
    for ground in GROUNDS {
        for seed in 0..10 {
            let mut network = busy("kafka", ground, seed, log);
            assert_eq!(read_to_the_end(&mut network), Vec::<String>::new(), "{ground} {seed}");
            assert!(known(&network) > 10, "{ground} {seed}");
        }
    }
}

#[test]
fn a_committed_offset_does_not_go_back() {
    let mut network = network("kafka", None, 3);
    let commit = |offset: u64| json!({ "offsets": { "4": offset } });
    assert_eq!(network.ask_and_wait(1, "commit_offsets", commit(7)), json!({ "type": "commit_offsets_ok" }));
    assert_eq!(network.ask_and_wait(2, "commit_offsets", commit(5)), json!({ "type": "commit_offsets_ok" }));
    let listed = network.ask_and_wait(3, "list_committed_offsets", json!({ "keys": ["4", "5"] }));
    assert_eq!(listed, json!({ "type": "list_committed_offsets_ok", "offsets": { "4": 7 } }));
}

/// One lock; its last holder may release it.
fn lock(network: &mut Network) -> (&'static str, Value) {
    let token = network.calls.iter().rev().find_map(|call| call.answered.as_ref()?.1.get("token").cloned());
    match (network.draw(3), token) {
        (0, Some(token)) => ("release", json!({ "key": 1, "token": token })),
        _ => ("acquire", json!({ "key": 1, "lease_ms": 50 + 100 * network.draw(4) })),
    }
}

#[test]
fn a_lock_has_one_holder_at_a_time() {
    for ground in GROUNDS {
        for seed in 0..quick_tier::cases(15) {
            let mut network = busy("lock", ground, seed, lock);
            assert_eq!(of_locks(&network), Vec::<String>::new(), "{ground} {seed}");
            network.run_for(1_000 * MS);
            let acquired = network.ask_and_wait(2, "acquire", json!({ "key": 1, "lease_ms": 100 }));
            assert_eq!(acquired["type"], "acquire_ok", "{ground} {seed}: every lease ends");
        }
    }
}

#[test]
fn a_lease_ends_by_itself_and_its_token_holds_no_longer() {
    let mut network = network("lock", None, 3);
    let acquire = json!({ "key": 1, "lease_ms": 400 });
    assert_eq!(network.ask_and_wait(1, "acquire", acquire.clone()), json!({ "type": "acquire_ok", "token": 1 }));
    assert_eq!(network.ask_and_wait(2, "acquire", acquire.clone())["code"], 11);
    network.run_for(1_000 * MS);
    assert_eq!(network.ask_and_wait(2, "acquire", acquire)["token"], 2);
    assert_eq!(network.ask_and_wait(1, "release", json!({ "key": 1, "token": 1 }))["code"], 22);
    assert_eq!(network.ask_and_wait(2, "release", json!({ "key": 1, "token": 2 })), json!({ "type": "release_ok" }));
}

/// Twenty numbers are added here and there. What each node reads in the end.
fn added(mut network: Network, kind: &str) -> Vec<Value> {
    for number in 1..=20_u32 {
        network.ask(1 + number % 3, "add", json!({ kind: if number % 5 == 0 { -1 } else { 1 } * i64::from(number) }));
        network.run_for(20 * MS);
    }
    network.heal();
    network.run_for(3_000 * MS);
    (1..=3).map(|at| network.ask_and_wait(at, "read", json!({}))["value"].clone()).collect()
}

#[test]
fn sets_and_counters_become_the_same_everywhere() {
    for over in ["eager", "gossip", "durable-eager"] {
        let mut set = network("g-set", Some(over), 3);
        set.loss_permille = 300;
        let read = added(set, "element");
        let elements: BTreeSet<i64> = read[0].as_array().unwrap().iter().filter_map(Value::as_i64).collect();
        assert_eq!((elements.len(), read[0].as_array().unwrap().len()), (20, 20), "{over}");
        assert!(read.iter().all(|other| *other == read[0]), "{over}: {read:?}");
        assert_eq!(added(network("pn-counter", Some(over), 3), "delta"), [110, 110, 110], "{over}");
        assert_eq!(added(network("g-counter", Some(over), 3), "delta"), [160, 160, 160], "{over}");
    }
}

#[test]
fn over_gossip_a_node_that_every_rumour_missed_gets_the_state_in_the_end() {
    let mut network = network("g-set", Some("gossip"), 5);
    network.ask(1, "add", json!({ "element": 7 }));
    network.run_for(2_000 * MS);
    assert!((1..=5).all(|at| network.ask_and_wait(at, "read", json!({}))["value"] == json!([7])));
}

#[test]
fn what_a_set_or_a_counter_has_acknowledged_outlives_a_crash_of_all_nodes_where_it_is_logged() {
    for (name, kind, value) in [("g-set", "element", json!([1, 2])), ("pn-counter", "delta", json!(3))] {
        let mut network = network(name, Some("durable-eager"), 3);
        assert_eq!(network.ask_and_wait(1, "add", json!({ kind: 1 })), json!({ "type": "add_ok" }));
        (1..=3).for_each(|at| network.kill_and_lose(at));
        (1..=3).for_each(|at| network.restart(at));
        network.ask_and_wait(1, "add", json!({ kind: 2 }));
        network.run_for(1_000 * MS);
        (1..=3).for_each(|at| assert_eq!(network.ask_and_wait(at, "read", json!({}))["value"], value, "{name}"));
    }
}

#[test]
fn of_two_transactions_that_touch_one_key_at_once_only_one_commits() {
    for ground in GROUNDS {
        let mut network = network("txn-store", Some(ground), 3);
        let first = json!({ "txn": [["r", 1, null], ["append", 1, 7], ["r", 1, null], ["w", "x", 3]] });
        let done = json!([["r", 1, null], ["append", 1, 7], ["r", 1, [7]], ["w", "x", 3]]);
        assert_eq!(network.ask_and_wait(1, "txn", first)["txn"], done, "{ground}");
        network.run_for(500 * MS);
        // Write skew: each reads what the other writes.
        network.ask(2, "txn", json!({ "txn": [["r", 1, null], ["w", "x", 4]] }));
        network.ask(3, "txn", json!({ "txn": [["r", "x", null], ["append", 1, 8]] }));
        network.run_for(500 * MS);
        let conflicts = network.calls.iter().filter(|call| call.answered.as_ref().unwrap().1["code"] == 30).count();
        assert_eq!((known(&network), conflicts), (2, 1), "{ground}");
        assert_eq!(network.ask_and_wait(2, "txn", json!({ "txn": [["cas", 1, 2]] }))["code"], 12);
    }
}

#[test]
fn a_bank_refuses_what_an_account_lacks_and_a_queue_keeps_its_order() {
    let mut bank = network("bank", None, 3);
    let transfer = |from: u64, amount: u64| json!({ "from": from, "to": 1, "amount": amount });
    assert_eq!(bank.ask_and_wait(1, "transfer", transfer(0, 100)), json!({ "type": "transfer_ok" }));
    assert_eq!(bank.ask_and_wait(2, "transfer", transfer(0, 1))["code"], 22);
    assert_eq!(bank.ask_and_wait(2, "transfer", transfer(8, 1))["code"], 20);
    let balances = &bank.ask_and_wait(3, "balances", json!({}))["balances"];
    assert_eq!([&balances["0"], &balances["1"], &balances["7"]], [0, 200, 100]);

    let mut queue = network("queue", None, 3);
    for (at, value) in [(1, json!("a")), (2, json!(7))] {
        queue.ask_and_wait(at, "enqueue", json!({ "value": value }));
    }
    let dequeued = [3, 1, 2].map(|at| queue.ask_and_wait(at, "dequeue", json!({}))["value"].clone());
    assert_eq!(dequeued, [json!("a"), json!(7), Value::Null]);
}
