//! Viewstamped replication: a test for each rule of the paper, named by it, and runs in which faults come by chance.

use std::collections::{BTreeMap, BTreeSet};

use crate::network::replicas::{
    between, caught_up_with, links, of_deliveries, of_leaders, of_logs, of_terms, reached, settle,
};
use crate::network::{MS, Network, State};
use temblor_node::consensus::viewstamped::Viewstamped;
use temblor_node::indication::Indication;
use temblor_node::layer::Layer;

fn views(nodes: u32) -> Network {
    Network::of(|| vec![Box::new(Viewstamped::default()) as Box<dyn Layer>], nodes)
}

/// What is wrong: with terms and logs, or with the deliveries of all nodes together. A request to a node that then crashed may be
/// delivered though the node never says that it was taken.
fn wrong_in(network: &Network, asked: &BTreeSet<u64>) -> Vec<String> {
    [of_terms(network), of_logs(network), of_leaders(network), of_deliveries(network, asked)].concat()
}

/// Whether a node is down, or is back and has not said yet that it is in a view.
fn recovers(network: &Network, at: u32, since: &BTreeMap<u32, usize>) -> bool {
    let node = &network.nodes[&at];
    // At its start it says that its log is empty.
    let says_nothing = |told: &usize| {
        node.indications[*told..].iter().all(|(_, indication)| matches!(indication, Indication::Truncate { .. }))
    };
    node.state == State::Killed || since.get(&at).is_some_and(says_nothing)
}

/// Faults by chance, of which at most f nodes at a time are down or recovering; then everything is healed.
fn chaos(mut network: Network, turns: u64) -> (Network, BTreeSet<u64>) {
    let count = network.nodes.len() as u64;
    let (mut asked, mut since) = (BTreeSet::new(), BTreeMap::new());
    for turn in 0..turns {
        let at = 1 + u32::try_from(network.draw(count)).unwrap();
        let others: Vec<u32> = network.nodes.keys().copied().filter(|other| *other != at).collect();
        let weak = network.nodes.keys().filter(|at| recovers(&network, **at, &since)).count() as u64;
        match network.draw(10) {
            0 => network.cut(&between(&[at], &others)),
            1 | 2 => network.cut.clear(),
            3 => network.loss_permille = network.draw(4) * 100,
            4 => network.doubled.extend(between(&[at], &others)),
            5 => network.cut(&[(at, others[0])]),
            6 => network.pause(at),
            7 => network.resume(at),
            _ if network.nodes[&at].state == State::Killed => {
                since.insert(at, network.nodes[&at].indications.len());
                network.restart(at);
            }
            _ if weak < (count - 1) / 2 && network.nodes[&at].state == State::Up => network.kill(at),
            _ => {}
        }
        for message in 0..network.draw(4) {
            let at = 1 + u32::try_from(network.draw(count)).unwrap();
            asked.insert(100 * turn + message);
            network.broadcast(at, 100 * turn + message);
        }
        let pause = network.draw(120) * MS;
        network.run_for(pause);
    }
    settle(&mut network, 5_000 * MS);
    (network, asked)
}

fn weather(seeds: std::ops::Range<u64>, nodes: u32, turns: u64) {
    for seed in seeds {
        let (mut network, mut asked) = chaos(views(nodes).seeded(seed), turns);
        // Everybody is in a view again: a new request is delivered everywhere.
        for at in 1..=nodes {
            asked.insert(1_000_000 + u64::from(at));
            network.broadcast(at, 1_000_000 + u64::from(at));
        }
        network.run_for(2_000 * MS);
        assert_eq!(wrong_in(&network, &asked), Vec::<String>::new(), "seed {seed}");
        let ends: BTreeSet<u64> = network.nodes.values().map(reached).collect();
        assert_eq!(ends.len(), 1, "seed {seed}: {ends:?}");
        assert!((1..=nodes).all(|at| network.nodes[&at].done.contains(&(1_000_000 + u64::from(at)))), "seed {seed}");
    }
}

#[test]
fn in_chaos_three_nodes_stay_safe_and_come_to_an_end() {
    weather(0..quick_tier::cases(100), 3, 40);
}

#[test]
fn in_chaos_five_nodes_stay_safe_and_come_to_an_end() {
    weather(0..quick_tier::cases(30), 5, 40);
}

#[test]
fn when_all_replicas_crash_at_once_nobody_has_a_log_to_recover_from() {
    let mut network = views(3);
    network.broadcast(1, 7);
    network.run_for(100 * MS);
    assert_eq!(network.nodes[&1].done, [7]);
    (1..=3).for_each(|at| network.kill(at));
    (1..=3).for_each(|at| network.restart(at));
    network.broadcast(1, 8);
    network.run_for(5_000 * MS);
    assert!((1..=3).all(|at| !network.nodes[&at].done.contains(&8)));
}

/// Section 5.2: a backup that missed more than is sent again at once gets a whole log; its own stays until then.
#[test]
fn a_replica_that_lacks_operations_gets_the_log_of_another() {
    let mut network = views(3);
    network.run_for(100 * MS);
    network.cut(&links(&[1], &[3]));
    (0..50).for_each(|message| network.broadcast(1, message));
    network.run_for(20 * MS);
    network.mend(&links(&[1], &[3]));
    network.broadcast(1, 50);
    network.run_for(400 * MS);
    assert_eq!((reached(&network.nodes[&3]), network.nodes[&3].log.values().last()), (51, Some(&50)));
    assert!(network.count_steps((3, 1), "get-state/") > 0 && network.count_steps((1, 3), "new-state/") > 0);
}

/// Section 5.2: so does one that was away when a later view began.
#[test]
fn a_replica_that_missed_a_view_change_gets_the_log_of_the_later_view() {
    let mut network = views(3);
    network.broadcast(1, 7);
    network.run_for(100 * MS);
    network.cut(&between(&[1], &[2, 3]));
    network.run_for(1_500 * MS);
    network.broadcast(2, 8);
    network.run_for(200 * MS);
    network.sent.clear();
    network.cut.clear();
    network.run_for(1_500 * MS);
    assert_eq!(network.log(1), [7, 8]);
    assert!(network.sent.iter().any(|sent| sent.link.0 == 1 && sent.key.starts_with("get-state/")));
}

/// Section 4.2, step 2: a replica that alone suspects its primary brings its log to nobody.
#[test]
fn a_log_is_brought_into_a_view_only_once_f_others_are_on_their_way() {
    let mut network = views(5);
    network.run_for(100 * MS);
    // n2, which is to be the next primary, hears nobody's time-out but n5's, and n5 only its own.
    network.cut(&links(&[1, 2, 3, 4], &[5]));
    network.run_for(1_000 * MS);
    let brought =
        |network: &Network| network.sent.iter().filter(|sent| sent.key.starts_with("do-view-change/")).count();
    assert!(network.count_steps((5, 2), "start-view-change/") > 0);
    let from_5 = network.sent.iter().filter(|sent| sent.link.0 == 5 && sent.key.starts_with("do-view-change/")).count();
    assert_eq!(from_5, 0);
    network.cut.clear();
    network.kill(1);
    network.run_for(2_000 * MS);
    assert!(brought(&network) >= 2);
}

/// A backlog leaves as fast as it is delivered, not in one batch per time-out.
#[test]
fn what_a_node_was_asked_for_while_it_was_cut_off_is_delivered_soon() {
    assert_eq!(caught_up_with(views(3), 3_000), 3_000);
}
