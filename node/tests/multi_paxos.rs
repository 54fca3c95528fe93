//! Multi-Paxos does what van Renesse and Altinbuken's "Paxos Made Moderately Complex" says, rule by rule.

use crate::network::replicas::{self, between, caught_up_with, chaos, missing, of_terms, settle, unsafe_in};
use crate::network::{MS, Network, Node};
use serde_json::{Value, json};
use temblor_node::consensus::multi_paxos::MultiPaxos;
use temblor_node::indication::Indication;

const NOTHING: Vec<String> = Vec::new();

fn with(nodes: u32) -> Network {
    Network::of(|| vec![Box::new(MultiPaxos::default())], nodes)
}

#[test]
fn whatever_happens_all_deliver_one_log_of_all_that_was_asked_for() {
    for seed in 0..quick_tier::cases(100) {
        let network = chaos(with(3 + (seed % 3) as u32).seeded(seed), 40 + seed);
        assert_eq!((unsafe_in(&network), missing(&network)), (NOTHING, NOTHING), "{seed}");
        let is_answered = |node: &Node| node.broadcast.iter().all(|message| node.done.contains(message));
        assert!(network.nodes.values().all(is_answered), "{seed}");
    }
}

// The rules, each by messages that nobody sent.

fn ballot(round: u64, node: u32) -> Value {
    json!({"round": round, "node": format!("n{node}")})
}

fn command(sender: u32, seq: u64, m: u64) -> Value {
    json!({"sender": format!("n{sender}"), "life": 1, "seq": seq, "m": m})
}

fn pvalue(of: Value, slot: u64, command: Value) -> Value {
    json!({"ballot": of, "slot": slot, "command": command})
}

fn p1a(of: Value, slot: u64) -> Value {
    json!({"type": "p1a", "ballot": of, "slot": slot})
}

fn p1b((of, num): (Value, Value), collected: u64, accepted: &[Value]) -> Value {
    json!({"type": "p1b", "ballot": of, "ballot_num": num, "collected": collected, "accepted": accepted})
}

fn p2a(pvalue: &Value) -> Value {
    json!({"type": "p2a", "pvalue": pvalue})
}

fn p2b(of: Value, slot: u64, num: Value) -> Value {
    json!({"type": "p2b", "ballot": of, "slot": slot, "ballot_num": num})
}

fn decision(slot: u64, command: Value) -> Value {
    json!({"type": "decision", "slot": slot, "command": command})
}

/// The messages that a node sends when it gets one.
fn answers(network: &mut Network, link: (u32, u32), message: &Value) -> Vec<(u32, Value)> {
    let before = network.sent.len();
    network.forge(link, &message.to_string());
    let of = network.sent[before..].iter().filter(|sent| sent.link.0 == link.1);
    of.map(|sent| (sent.link.1, serde_json::from_str(&sent.body).unwrap())).collect()
}

/// A cluster of which nobody hears anybody, and n1's scout is out with ballot 1.
fn scouting(nodes: u32) -> Network {
    let mut network = with(nodes);
    let all: Vec<u32> = (1..=nodes).collect();
    network.cut(&between(&all, &all));
    (2..=nodes).for_each(|node| network.kill(node));
    network.until(|network| network.count((1, 2), "p1a/1001") > 0);
    network
}

/// A cluster with a leader, and the others: `(network, leader, others)`.
fn led(nodes: u32) -> (Network, u32, Vec<u32>) {
    let mut network = with(nodes);
    network.run_for(1_000 * MS);
    let leader = leader(&network);
    let others = (1..=nodes).filter(|node| *node != leader).collect();
    (network, leader, others)
}

fn leader(network: &Network) -> u32 {
    replicas::leader(network).expect("there is a leader").0
}

/// How often a frame was sent by a node, whoever was to get it, whose key begins so.
fn sent(network: &Network, node: u32, key: &str) -> usize {
    network.sent.iter().filter(|sent| sent.link.0 == node && sent.key.starts_with(key)).count()
}

#[test]
fn p1a_an_acceptor_adopts_the_highest_ballot_and_tells_what_it_accepted_from_the_slot_on() {
    let mut network = with(3);
    let (two, three) = (ballot(2, 2), ballot(2, 3));
    let values = [1, 2].map(|slot| pvalue(two.clone(), slot, command(2, slot, slot)));
    values.iter().for_each(|value| drop(answers(&mut network, (2, 1), &p2a(value))));
    let answer = p1b((three.clone(), three.clone()), 0, &values[1..]);
    assert_eq!(answers(&mut network, (3, 1), &p1a(three.clone(), 2)), [(3, answer)]);
    let refusal = p1b((two.clone(), three), 0, &values);
    assert_eq!(answers(&mut network, (2, 1), &p1a(two, 1)), [(2, refusal)]);
}

#[test]
fn p2a_an_acceptor_accepts_what_is_not_below_its_ballot_and_keeps_the_highest_of_each_slot() {
    let mut network = with(3);
    let (one, two) = (ballot(1, 2), ballot(2, 3));
    let accept = |network: &mut Network, of: &Value, m| {
        let answers = answers(network, (2, 1), &p2a(&pvalue(of.clone(), 1, command(2, 0, m))));
        answers[0].1["ballot_num"].clone()
    };
    assert_eq!(accept(&mut network, &one, 10), one);
    assert_eq!(accept(&mut network, &two, 20), two);
    assert_eq!(accept(&mut network, &one, 11), two);
    let answer = answers(&mut network, (2, 1), &p1a(ballot(3, 2), 1));
    assert_eq!(answer[0].1["accepted"], json!([pvalue(two, 1, command(2, 0, 20))]));
}

#[test]
fn an_acceptor_keeps_ballot_and_pvalues_when_it_crashes() {
    let mut network = with(3);
    let value = pvalue(ballot(1, 2), 1, command(2, 0, 10));
    answers(&mut network, (2, 1), &p2a(&value));
    answers(&mut network, (3, 1), &p1a(ballot(2, 3), 1));
    network.kill_and_lose(1);
    network.restart(1);
    let answer = p1b((ballot(1, 2), ballot(2, 3)), 0, &[value]);
    assert_eq!(answers(&mut network, (2, 1), &p1a(ballot(1, 2), 1)), [(2, answer)]);
}

#[test]
fn a_scout_is_adopted_by_a_majority_and_proposes_of_each_slot_what_has_the_highest_ballot() {
    let mut network = scouting(5);
    let mine = (ballot(1, 1), ballot(1, 1));
    let low = pvalue(ballot(0, 2), 1, command(2, 0, 20));
    let high = pvalue(ballot(0, 3), 1, command(3, 0, 30));
    assert_eq!(answers(&mut network, (2, 1), &p1b(mine.clone(), 0, &[high])), []);
    assert_eq!(answers(&mut network, (2, 1), &p1b(mine.clone(), 0, &[])), []);
    let proposed = answers(&mut network, (4, 1), &p1b(mine.clone(), 0, &[low]));
    let expected = p2a(&pvalue(mine.0, 1, command(3, 0, 30)));
    assert!(proposed.contains(&(2, expected)), "{proposed:?}");
    assert_eq!(leader(&network), 1);
}

#[test]
fn a_scout_fills_a_hole_with_a_no_op() {
    let mut network = scouting(3);
    let mine = (ballot(1, 1), ballot(1, 1));
    let third = pvalue(ballot(0, 2), 3, command(2, 0, 20));
    let proposed = answers(&mut network, (2, 1), &p1b(mine.clone(), 0, &[third]));
    for (slot, what) in [(1, Value::Null), (2, Value::Null), (3, command(2, 0, 20))] {
        assert!(proposed.contains(&(3, p2a(&pvalue(mine.0.clone(), slot, what)))), "{slot}: {proposed:?}");
    }
}

#[test]
fn a_scout_catches_up_before_it_counts_an_acceptor_that_has_forgotten_what_it_accepted() {
    let mut network = scouting(3);
    let mine = (ballot(1, 1), ballot(1, 1));
    let answer = answers(&mut network, (2, 1), &p1b(mine.clone(), 2, &[]));
    assert_eq!(answer, [(2, json!({"type": "catch_up", "slot": 1}))]);
    network.forge((2, 1), &decision(1, command(2, 0, 20)).to_string());
    assert!(!answers(&mut network, (2, 1), &p1b(mine, 2, &[])).is_empty());
    assert_eq!((leader(&network), network.log(1)), (1, vec![20]));
}

#[test]
fn a_leader_that_is_preempted_is_passive_and_goes_on_above_the_ballot_that_it_is_told() {
    let mut network = scouting(3);
    answers(&mut network, (2, 1), &p1b((ballot(1, 1), ballot(6, 2)), 0, &[]));
    answers(&mut network, (2, 1), &p1b((ballot(1, 1), ballot(1, 1)), 0, &[]));
    assert_eq!(sent(&network, 1, "alive/"), 0);
    network.run_for(400 * MS);
    assert!(network.count((1, 2), "p1a/7001") > 0);
}

#[test]
fn a_commander_decides_what_a_majority_has_accepted_in_its_ballot_and_tells_all_replicas() {
    let mut network = scouting(5);
    let mine = (ballot(1, 1), ballot(1, 1));
    (2..=3).for_each(|node| drop(answers(&mut network, (node, 1), &p1b(mine.clone(), 0, &[]))));
    network.broadcast(1, 7);
    let accepted = p2b(mine.0.clone(), 1, mine.1.clone());
    assert_eq!(answers(&mut network, (2, 1), &accepted), []);
    assert_eq!(answers(&mut network, (2, 1), &accepted), []);
    assert_eq!(answers(&mut network, (3, 1), &p2b(ballot(0, 1), 1, ballot(0, 1))), []);
    let told = (2..=5).map(|node| (node, decision(1, command(1, 0, 7)))).collect::<Vec<_>>();
    assert_eq!(answers(&mut network, (3, 1), &accepted), told);
    assert_eq!((network.log(1), network.nodes[&1].done.as_slice()), (vec![7], &[7][..]));
}

#[test]
fn a_replica_performs_decisions_slot_by_slot_and_a_command_in_two_slots_once() {
    let mut network = with(3);
    let decisions = [(2, command(2, 0, 20)), (4, command(3, 0, 30)), (3, command(2, 0, 20)), (1, Value::Null)];
    let performed = decisions.map(|(slot, what)| {
        network.forge((2, 1), &decision(slot, what).to_string());
        network.log(1)
    });
    assert_eq!(performed, [vec![], vec![], vec![], vec![20, 30]]);
}

#[test]
fn a_request_is_on_disk_before_it_is_taken_and_is_proposed_after_a_crash() {
    let (mut network, leader, others) = led(3);
    network.cut(&between(&[others[0]], &[leader]));
    network.broadcast(others[0], 7);
    network.kill_and_lose(others[0]);
    network.run_for(MS);
    settle(&mut network, 1_000 * MS);
    assert_eq!((1..=3).map(|node| network.log(node)).collect::<Vec<_>>(), [[7]; 3]);
}

#[test]
fn a_request_is_passed_on_until_it_is_delivered_and_has_one_slot() {
    let (mut network, leader, others) = led(3);
    network.doubled.extend(between(&[leader], &others));
    network.cut(&between(&[leader], &others).into_iter().filter(|link| link.0 == leader).collect::<Vec<_>>());
    network.broadcast(others[0], 7);
    network.run_for(140 * MS);
    assert!(network.count((others[0], leader), "request/7") > 1);
    settle(&mut network, 1_000 * MS);
    let slots: std::collections::BTreeSet<_> =
        network.sent.iter().filter(|sent| sent.key.starts_with("decision/")).map(|sent| &sent.key).collect();
    assert_eq!((slots.len(), network.log(others[1])), (1, vec![7]));
}

// Leaders.

#[test]
fn a_leader_that_is_heard_stays() {
    let (mut network, first, _) = led(5);
    (1..=200).for_each(|message| {
        network.broadcast(1 + (message % 5) as u32, message);
        network.run_for(20 * MS);
    });
    assert_eq!((unsafe_in(&network), missing(&network)), (NOTHING, NOTHING));
    assert_eq!((leader(&network), (1..=5).map(|node| sent(&network, node, "p1a/")).sum::<usize>()), (first, 4));
}

#[test]
fn a_leader_that_is_silent_is_succeeded_and_follows_when_it_is_back() {
    let (mut network, first, others) = led(3);
    network.cut(&between(&[first], &others));
    network.broadcast(first, 1);
    network.broadcast(others[0], 2);
    network.run_for(1_000 * MS);
    assert_eq!((network.log(first), network.log(others[0])), (vec![], vec![2]));
    settle(&mut network, 1_000 * MS);
    let second = leader(&network);
    let last = network.nodes[&first].indications.iter().rev().find_map(|(_, indication)| match indication {
        Indication::Follows { leader, .. } => Some(leader.0),
        _ => None,
    });
    assert_eq!((second != first, last, network.log(first)), (true, Some(second), vec![2, 1]));
}

#[test]
fn a_ballot_is_never_used_in_two_incarnations() {
    let (mut network, first, others) = led(3);
    // All crash, and the leader is the first to be back.
    (1..=3).for_each(|node| network.kill(node));
    network.restart(first);
    network.run_for(320 * MS);
    network.restart(others[0]);
    network.run_for(120 * MS);
    assert_eq!((leader(&network), of_terms(&network)), (first, NOTHING));
}

// Catching up, and what is kept.

#[test]
fn a_replica_that_missed_decisions_gets_them() {
    let (mut network, leader, others) = led(3);
    network.cut(&between(&[others[0]], &[leader, others[1]]));
    for message in 1..=20 {
        network.broadcast(leader, message);
        network.run_for(5 * MS);
    }
    assert!(network.log(others[0]).is_empty());
    settle(&mut network, 1_000 * MS);
    assert_eq!(network.log(others[0]), (1..=20).collect::<Vec<u64>>());
}

#[test]
fn a_replica_that_missed_too_much_gets_a_snapshot_and_files_stay_small() {
    let (mut network, leader, others) = led(3);
    network.cut(&between(&[others[0]], &[leader, others[1]]));
    for message in 1..=500 {
        network.broadcast(leader, message);
        network.run_for(5 * MS);
    }
    settle(&mut network, 1_000 * MS);
    assert_eq!((unsafe_in(&network), missing(&network)), (NOTHING, NOTHING));
    let installed = |(_, indication): &(u64, Indication)| matches!(indication, Indication::Installed { .. });
    assert!(network.nodes[&others[0]].indications.iter().any(installed));
    for (name, node) in &network.nodes {
        assert!(node.disk.len() < 150, "n{name} keeps {} records", node.disk.len());
    }
}

#[test]
fn after_all_have_crashed_the_log_goes_on_from_the_snapshots() {
    let (mut network, leader, _) = led(3);
    for message in 1..=50 {
        network.broadcast(leader, message);
        network.run_for(5 * MS);
    }
    (1..=3).for_each(|node| network.kill_and_lose(node));
    network.nodes.values_mut().for_each(|node| node.log.clear());
    settle(&mut network, 1_000 * MS);
    network.broadcast(leader, 51);
    network.run_for(1_000 * MS);
    assert!((1..=3).all(|node| network.log(node).ends_with(&[49, 50, 51])));
}

// As no other algorithm here would.

/// The leader proposes 1 for slot 1, which reaches nobody, and 2 for slot 2, which reaches one; then it crashes.
#[test]
fn a_later_slot_is_chosen_before_an_earlier_one_which_becomes_a_no_op_under_the_next_leader() {
    let (mut network, first, others) = led(3);
    network.cut(&between(&[first], &others));
    network.broadcast(first, 1);
    network.mend(&[(first, others[0])]);
    let before = sent(&network, others[0], "p2b/");
    network.broadcast(first, 2);
    network.until(|network| sent(network, others[0], "p2b/") > before);
    network.kill(first);
    network.heal();
    network.broadcast(others[1], 3);
    network.run_for(1_000 * MS);
    settle(&mut network, 2_000 * MS);
    let second = leader(&network);
    assert!(second != first);
    let no_op = network.sent.iter().find(|sent| {
        let body: Value = serde_json::from_str(&sent.body).unwrap();
        sent.link.0 == second && body["type"] == "p2a" && body["pvalue"]["command"] == Value::Null
    });
    assert!(no_op.is_some_and(|sent| sent.key.ends_with("/1")));
    assert_eq!(network.log(others[0]), [3, 1, 2]);
}

/// A backlog leaves as fast as it is delivered, not in one batch per time-out.
#[test]
fn what_a_node_was_asked_for_while_it_was_cut_off_is_delivered_soon() {
    assert_eq!(caught_up_with(with(3), 3_000), 3_000);
}
