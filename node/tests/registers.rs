//! Registers without a leader: with a quorum and write-back they are linearizable, with less they are not.

use serde_json::{Value, json};

use crate::network::clients::linearizable;
use crate::network::replicas::between;
use crate::network::{MS, Network, network};

/// Clients write and read two registers, while one node after the other is cut off, and one dies.
fn busy(ground: &str, seed: u64) -> Network {
    let mut network = network("kv", Some(ground), 5).seeded(seed);
    network.loss_permille = 100;
    for turn in 0..50 {
        match turn % 10 {
            3 => {
                let alone = 1 + network.draw(5) as u32;
                let others: Vec<u32> = (1..=5).filter(|at| *at != alone).collect();
                network.cut(&between(&[alone], &others));
            }
            7 => network.heal(),
            _ => {}
        }
        if turn == 40 {
            network.kill(5);
        }
        let (at, key, value) = (1 + network.draw(4) as u32, network.draw(2), network.calls.len());
        match network.draw(3) {
            0 => network.ask(at, "write", json!({ "key": key, "value": value })),
            _ => network.ask(at, "read", json!({ "key": key })),
        };
        let pause = [0, 1, 5, 40][network.draw(4) as usize];
        network.run_for(pause * MS);
    }
    network.heal();
    network.run_for(2_000 * MS);
    network
}

#[test]
fn a_quorum_and_reads_that_write_back_are_linearizable() {
    let mut done = 0;
    for seed in 0..40 {
        let network = busy("quorums", seed);
        linearizable(&network).unwrap_or_else(|wrong| panic!("{seed}: {wrong}"));
        done += network.calls.iter().filter(|call| call.is_ok()).count();
    }
    assert!(done > 40 * 40, "of 2000 requests {done} are known to be done");
}

/// A write that has reached n2 alone when n1 is cut off from the rest: what n2 reads then, and what n3 reads after that.
fn after_half_a_write(ground: &str) -> (Value, Value) {
    let mut network = network("kv", Some(ground), 5);
    assert_eq!(network.write(1, 17)["type"], "write_ok");
    network.run_for(100 * MS);
    network.ask(1, "write", json!({ "key": 4, "value": 18 }));
    // n1's questions are on their way to everybody. Only n2 will get the new copy.
    network.cut(&[(1, 3), (1, 4), (1, 5)]);
    network.run_for(10 * MS);
    let first = network.read(2);
    network.cut(&[(2, 3)]);
    (first, network.read(3))
}

#[test]
fn without_write_back_what_one_read_has_seen_the_next_may_not_see() {
    assert_eq!(after_half_a_write("quorums-without-write-back"), (json!(18), json!(17)));
    assert_eq!(after_half_a_write("quorums"), (json!(18), json!(18)));
}

#[test]
fn of_two_writers_that_are_apart_the_last_wins_everywhere() {
    let mut network = network("kv", Some("last-writer-wins"), 2);
    network.cut(&between(&[1], &[2]));
    assert_eq!(network.write(1, 17)["type"], "write_ok");
    assert_eq!(network.write(2, 18)["type"], "write_ok");
    assert_eq!((network.read(1), network.read(2)), (json!(17), json!(18)));
    network.heal();
    network.run_for(1_000 * MS);
    assert_eq!((network.read(1), network.read(2)), (json!(18), json!(18)), "17 is lost, though it was acknowledged");
}

#[test]
fn a_minority_answers_nothing_and_a_compare_and_set_is_refused() {
    let mut network = network("kv", Some("quorums"), 3);
    assert_eq!(network.ask_and_wait(1, "cas", json!({ "key": 4, "from": 1, "to": 2 }))["code"], 10);
    assert_eq!(network.ask_and_wait(1, "write", json!({ "key": 4 }))["code"], 12);
    network.cut(&between(&[1], &[2, 3]));
    assert_eq!((network.write(1, 17), network.read(1)), (Value::Null, Value::Null));
    assert_eq!(network.write(2, 18)["type"], "write_ok");
    network.heal();
    network.run_for(1_000 * MS);
    assert_eq!(network.read(3), network.read(1));
}
