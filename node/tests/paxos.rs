//! Paxos does what Lamport's "Paxos Made Simple" says in section 2, rule by rule.

use crate::network::replicas::{between, chaos, falling_terms, links, settle};
use crate::network::{MS, Network, Node, State};
use serde_json::{Value, json};
use temblor_node::consensus::paxos::Paxos;

fn paxos(nodes: u32) -> Network {
    Network::of(|| vec![Box::new(Paxos::default())], nodes)
}

/// What each node has decided.
fn decisions(network: &Network) -> Vec<Option<u64>> {
    network.nodes.values().map(|node| node.log.get(&1).copied()).collect()
}

/// Agreement, integrity, validity and termination; and no number is used twice.
fn proper(network: &Network) -> Result<(), String> {
    let broadcast: Vec<u64> = network.nodes.values().flat_map(|node| node.broadcast.clone()).collect();
    let first = network.nodes[&1].log.get(&1).copied();
    for (name, node) in &network.nodes {
        let decided = node.log.get(&1).copied();
        if node.state != State::Up || !node.complaints.is_empty() {
            return Err(format!("n{name} is {:?} and complains {:?}", node.state, node.complaints));
        }
        if decided != first || decided.is_none() != broadcast.is_empty() || node.log.len() > 1 {
            return Err(format!("n{name} decides {:?}, n1 {first:?}, of {broadcast:?}", node.log));
        }
        if decided.is_some_and(|decided| !broadcast.contains(&decided)) {
            return Err(format!("n{name} decides {decided:?}, which nobody proposed"));
        }
        let answered = |proposed: &u64| node.done.contains(proposed) || node.refused.contains(proposed);
        if !node.broadcast.iter().all(answered) || node.done.iter().any(|done| Some(*done) != decided) {
            return Err(format!("n{name} took {:?} and answered {:?}", node.broadcast, node.done));
        }
    }
    falling_terms(network).pop().map_or(Ok(()), Err)
}

#[test]
fn whatever_happens_all_decide_one_proposed_value_and_answer_every_proposal() {
    for seed in 0..300 {
        let network = chaos(paxos(3 + (seed % 3) as u32).seeded(seed), 1 + seed % 40);
        proper(&network).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

// The rules, each by messages that nobody sent.

fn ballot(round: u64, node: u32) -> Value {
    json!({"round": round, "node": format!("n{node}")})
}

fn proposal(round: u64, node: u32, m: u64) -> Value {
    json!({"ballot": ballot(round, node), "m": m})
}

fn prepare(round: u64, node: u32) -> Value {
    json!({"type": "1a", "ballot": ballot(round, node)})
}

fn accept(round: u64, node: u32, m: u64) -> Value {
    json!({"type": "2a", "proposal": proposal(round, node, m)})
}

/// A node's reply to a message: the frames of that step, each by its receiver.
fn answers(network: &mut Network, link: (u32, u32), message: &Value) -> Vec<(u32, Value)> {
    let before = network.sent.len();
    network.forge(link, &message.to_string());
    let of = network.sent[before..].iter().filter(|sent| sent.link.0 == link.1);
    of.map(|sent| (sent.link.1, serde_json::from_str(&sent.body).unwrap())).collect()
}

fn refusal(of: Value, promised: Value) -> Value {
    json!({"type": "refused", "ballot": of, "promised": promised})
}

#[test]
fn phase_1b_an_acceptor_promises_what_is_not_below_its_promise_and_tells_what_it_accepted() {
    let mut network = paxos(3);
    let promise = |round, node, accepted| json!({"type": "1b", "ballot": ballot(round, node), "accepted": accepted});
    assert_eq!(answers(&mut network, (2, 1), &prepare(2, 2)), [(2, promise(2, 2, Value::Null))]);
    assert_eq!(answers(&mut network, (2, 1), &prepare(2, 2)), [(2, promise(2, 2, Value::Null))]);
    assert_eq!(answers(&mut network, (3, 1), &prepare(1, 3)), [(3, refusal(ballot(1, 3), ballot(2, 2)))]);
    answers(&mut network, (2, 1), &accept(2, 2, 7));
    assert_eq!(answers(&mut network, (3, 1), &prepare(2, 3)), [(3, promise(2, 3, proposal(2, 2, 7)))]);
}

#[test]
fn phase_2a_the_value_is_that_of_the_highest_numbered_proposal_among_the_promises() {
    let mut network = paxos(5);
    network.broadcast(1, 1);
    let promise = |accepted| json!({"type": "1b", "ballot": ballot(1, 1), "accepted": accepted});
    assert_eq!(answers(&mut network, (2, 1), &promise(proposal(3, 2, 20))), []);
    // The same acceptor once more is no majority.
    assert_eq!(answers(&mut network, (2, 1), &promise(proposal(3, 2, 20))), []);
    let request = answers(&mut network, (3, 1), &promise(proposal(2, 4, 40)));
    assert_eq!(request[0], (2, accept(1, 1, 20)));
}

#[test]
fn phase_2a_the_value_is_the_proposers_own_if_the_promises_report_none() {
    let mut network = paxos(3);
    network.broadcast(1, 1);
    let promise = json!({"type": "1b", "ballot": ballot(1, 1), "accepted": Value::Null});
    assert_eq!(answers(&mut network, (2, 1), &promise)[0], (2, accept(1, 1, 1)));
}

#[test]
fn phase_2b_an_acceptor_accepts_unless_it_has_promised_more_and_tells_all_learners() {
    let mut network = paxos(3);
    answers(&mut network, (2, 1), &prepare(2, 2));
    assert_eq!(answers(&mut network, (3, 1), &accept(1, 3, 30)), [(3, refusal(ballot(1, 3), ballot(2, 2)))]);
    let accepted = json!({"type": "2b", "proposal": proposal(2, 3, 30)});
    assert_eq!(answers(&mut network, (3, 1), &accept(2, 3, 30)), [(2, accepted.clone()), (3, accepted)]);
    // An accept request is a promise too.
    assert_eq!(answers(&mut network, (2, 1), &prepare(2, 2)), [(2, refusal(ballot(2, 2), ballot(2, 3)))]);
}

#[test]
fn an_acceptor_keeps_promise_and_proposal_when_it_crashes() {
    let mut network = paxos(3);
    answers(&mut network, (2, 1), &accept(2, 2, 20));
    answers(&mut network, (3, 1), &prepare(3, 3));
    network.kill_and_lose(1);
    network.restart(1);
    assert_eq!(answers(&mut network, (2, 1), &accept(2, 2, 20)), [(2, refusal(ballot(2, 2), ballot(3, 3)))]);
    let promise = json!({"type": "1b", "ballot": ballot(4, 3), "accepted": proposal(2, 2, 20)});
    assert_eq!(answers(&mut network, (3, 1), &prepare(4, 3)), [(3, promise)]);
}

#[test]
fn a_value_is_chosen_once_a_majority_has_accepted_one_proposal_with_it() {
    let mut network = paxos(5);
    let accepted = |round, node, m| json!({"type": "2b", "proposal": proposal(round, node, m)});
    for (from, what) in [(2, accepted(1, 2, 7)), (3, accepted(1, 2, 7)), (3, accepted(1, 2, 7)), (4, accepted(2, 4, 7))]
    {
        answers(&mut network, (from, 1), &what);
        assert_eq!(decisions(&network)[0], None);
    }
    answers(&mut network, (5, 1), &accepted(1, 2, 7));
    assert_eq!(decisions(&network)[0], Some(7));
}

#[test]
fn a_number_is_never_used_in_two_incarnations() {
    let mut network = paxos(3);
    network.cut(&between(&[1], &[2, 3]));
    network.broadcast(1, 1);
    network.kill_and_lose(1);
    network.restart(1);
    let numbers = |network: &Network| {
        let keys = network.sent.iter().filter(|sent| sent.link == (1, 2) && sent.key.starts_with("1a/"));
        keys.map(|sent| sent.key.clone()).collect::<Vec<_>>()
    };
    assert_eq!(numbers(&network), ["1a/1001", "1a/2001"]);
}

#[test]
fn who_is_not_answered_asks_again_under_the_same_number_and_stores_nothing_more() {
    let mut network = paxos(3);
    network.cut(&between(&[1], &[2, 3]));
    network.broadcast(1, 1);
    let stored = network.nodes[&1].disk.len();
    network.run_for(2_000 * MS);
    assert!((20..=40).contains(&network.count((1, 2), "1a/1001")));
    assert_eq!(network.nodes[&1].disk.len(), stored);
}

#[test]
fn a_proposer_that_is_refused_goes_on_above_the_number_that_it_is_told() {
    let mut network = paxos(3);
    network.cut(&between(&[1, 2, 3], &[1, 2, 3]));
    network.broadcast(1, 1);
    answers(&mut network, (2, 1), &refusal(ballot(1, 1), ballot(7, 2)));
    network.run_for(100 * MS);
    assert!(network.count((1, 2), "1a/8001") > 0);
}

// Liveness.

#[test]
fn without_faults_a_proposal_takes_two_round_trips_and_everybody_learns() {
    let mut network = paxos(3);
    network.broadcast(2, 7);
    network.run_for(40 * MS);
    assert_eq!(decisions(&network), [Some(7); 3]);
    assert_eq!(network.nodes[&2].done, [7]);
    for key in ["1a/1002", "2a/1002"] {
        assert_eq!(network.count((2, 1), key), 1);
    }
}

#[test]
fn proposals_of_all_nodes_at_once_end_in_one_decision_that_answers_them_all() {
    let mut network = paxos(5);
    (1..=5).for_each(|node| network.broadcast(node, u64::from(node)));
    network.run_for(2_000 * MS);
    proper(&network).unwrap();
    // As no other algorithm here would: a proposal whose value was not chosen is answered, and never delivered.
    let answered = |of: fn(&Node) -> usize| network.nodes.values().map(of).sum::<usize>();
    assert_eq!((answered(|node| node.done.len()), answered(|node| node.refused.len())), (1, 4));
    assert!(decisions(&network)[0].is_some());
}

#[test]
fn a_proposal_after_the_decision_is_answered_at_once_and_changes_nothing() {
    let mut network = paxos(3);
    network.broadcast(1, 1);
    network.run_for(100 * MS);
    network.broadcast(3, 3);
    assert_eq!((network.nodes[&3].refused.as_slice(), decisions(&network)), (&[3][..], vec![Some(1); 3]));
}

#[test]
fn who_was_away_learns_and_then_nobody_says_anything_any_more() {
    let mut network = paxos(3);
    network.kill(3);
    network.broadcast(1, 1);
    network.run_for(5_000 * MS);
    network.restart(3);
    network.run_for(2_000 * MS);
    assert_eq!(decisions(&network), [Some(1); 3]);
    let sent = network.sent.len();
    network.run_for(5_000 * MS);
    assert_eq!(network.sent.len(), sent);
}

#[test]
fn whoever_comes_back_tells_its_decision_at_the_same_position_again() {
    let mut network = paxos(3);
    network.broadcast(1, 1);
    network.run_for(100 * MS);
    (1..=3).for_each(|node| network.kill_and_lose(node));
    network.nodes.values_mut().for_each(|node| node.log.clear());
    settle(&mut network, 10 * MS);
    assert_eq!(decisions(&network), [Some(1); 3]);
}

#[test]
fn a_proposer_goes_on_after_a_crash() {
    let mut network = paxos(3);
    network.cut(&between(&[1], &[2, 3]));
    network.broadcast(1, 1);
    network.kill_and_lose(1);
    settle(&mut network, 500 * MS);
    assert_eq!(decisions(&network), [Some(1); 3]);
}

#[test]
fn what_one_node_knows_to_be_chosen_the_others_decide_too_though_it_never_speaks_again() {
    let mut network = paxos(5);
    network.cut(&between(&[2], &[3]));
    network.cut(&between(&[4, 5], &[1, 2, 3, 4, 5]));
    network.broadcast(1, 1);
    // n2 and n3 accept 1, and n1 alone learns of it.
    network.until(|network| network.count((1, 2), "2a/1001") > 0);
    network.cut(&links(&[1], &[2, 3, 4, 5]));
    network.until(|network| decisions(network)[0].is_some());
    network.heal();
    network.cut(&between(&[1], &[2, 3, 4, 5]));
    network.run_for(2_000 * MS);
    assert_eq!(decisions(&network), [Some(1); 5]);
}
