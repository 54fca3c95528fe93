//! Zab: a test for each rule of the paper, named by it, and runs in which faults come by chance.

use crate::network::replicas::{
    between, caught_up_with, chaos, elected_after, links, missing, reached_after_a_snapshot_and_a_crash, unsafe_in,
};
use crate::network::{MS, Network};
use temblor_node::consensus::zab::Zab;
use temblor_node::layer::Layer;

fn zab(nodes: u32) -> Network {
    Network::of(|| vec![Box::new(Zab::default()) as Box<dyn Layer>], nodes)
}

/// Nothing is wrong by the end of the chaos, and nothing is missing.
fn weather(seeds: std::ops::Range<u64>, nodes: u32, turns: u64) {
    for seed in seeds {
        let network = chaos(zab(nodes).seeded(seed), turns);
        assert_eq!(unsafe_in(&network), Vec::<String>::new(), "seed {seed}");
        assert_eq!(missing(&network), Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn in_chaos_three_nodes_stay_safe_and_come_to_an_end() {
    weather(0..quick_tier::cases(150), 3, 40);
}

#[test]
fn in_chaos_five_nodes_stay_safe_and_come_to_an_end() {
    weather(0..quick_tier::cases(60), 5, 40);
}

/// Phase 0, which no other algorithm here has: among equals the last node leads, whatever the time-outs.
#[test]
fn among_nodes_with_equal_histories_the_last_one_leads_every_time() {
    for seed in 0..40 {
        let mut network = zab(3).seeded(seed);
        assert_eq!(elected_after(&mut network, 0).0, 3, "seed {seed}");
    }
}

/// Phase 0 too: a longer history counts more than a name.
#[test]
fn who_has_the_latest_transaction_leads_before_the_last_node() {
    let mut network = zab(3);
    let (_, first) = elected_after(&mut network, 0);
    network.run_for(100 * MS);
    network.kill(3);
    let (at, second) = elected_after(&mut network, first);
    assert_eq!(at, 2);
    network.run_for(100 * MS);
    network.broadcast(2, 100);
    network.run_for(100 * MS);
    [1, 2].iter().for_each(|at| network.kill(*at));
    [2, 3].iter().for_each(|at| network.restart(*at));
    assert_eq!(elected_after(&mut network, second).0, 2);
    network.run_for(500 * MS);
    assert_eq!((network.log(3), unsafe_in(&network)), (vec![100], Vec::<String>::new()));
}

/// l.1.2: n2 alone has a transaction. n1 and n3, which have none, elect n1; but n3 dies before it has said what it has, and the
/// quorum is n1 and n2.
#[test]
fn an_epoch_begins_with_the_best_history_of_its_quorum_even_if_its_leader_has_another() {
    let mut network = zab(3);
    elected_after(&mut network, 0);
    network.run_for(100 * MS);
    network.kill(3);
    let (at, second) = elected_after(&mut network, 1);
    assert_eq!(at, 2);
    network.run_for(100 * MS);
    network.cut(&between(&[2], &[1]));
    network.broadcast(2, 100);
    network.run_for(10 * MS);
    network.pause(2);
    network.cut.clear();
    network.sent.clear();
    network.restart(3);
    network.until(|network| network.count_steps((3, 1), "cepoch/") > 0);
    network.kill(3);
    network.resume(2);
    assert_eq!(elected_after(&mut network, second).0, 1);
    network.run_for(500 * MS);
    assert_eq!((network.log(1), network.log(2)), (vec![100], vec![100]));
    assert!(network.count_steps((2, 1), "ack-e/") > 0);
    assert_eq!(unsafe_in(&network), Vec::<String>::new());
}

/// l.3.2 and f.3.2: a transaction is delivered by its leader once a quorum has acknowledged it, and by a follower on the commit.
#[test]
fn a_leader_delivers_what_a_quorum_has_acknowledged_and_a_follower_what_it_is_told() {
    let mut network = zab(3);
    elected_after(&mut network, 0);
    network.run_for(200 * MS);
    network.cut(&links(&[1, 2], &[3]));
    network.broadcast(3, 100);
    network.run_for(50 * MS);
    // The followers have it, and nobody knows.
    let acks = network.sent.iter().filter(|sent| sent.link.1 == 3 && sent.key.starts_with("ack/"));
    assert!(acks.count() >= 2 && (1..=3).all(|at| network.log(at).is_empty()));
    network.sent.clear();
    network.mend(&links(&[2], &[3]));
    network.cut(&links(&[3], &[1]));
    network.run_for(100 * MS);
    assert_eq!((network.log(3), network.log(2), network.log(1)), (vec![100], vec![100], vec![]));
    assert!(network.count_steps((3, 2), "commit/") > 0);
}

/// Requests that a snapshot answered were open again in the next incarnation: repeated for ever, they left no room for later ones.
#[test]
fn what_a_snapshot_had_delivered_keeps_no_later_request_from_its_turn() {
    assert_eq!(reached_after_a_snapshot_and_a_crash(zab(3), 100), 101);
}

/// A backlog leaves as fast as it is delivered, not in one batch per time-out.
#[test]
fn what_a_node_was_asked_for_while_it_was_cut_off_is_delivered_soon() {
    assert_eq!(caught_up_with(zab(3), 3_000), 3_000);
}
