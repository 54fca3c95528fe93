//! Tests of what the nodes owe after each kind of event.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Decision, Obligations, RangeSet};

#[test]
fn an_acknowledged_message_is_owed_to_every_node() {
    let mut owed = Obligations::new(3);
    owed.acknowledged(0, 7);
    assert_eq!(owed.unmet(), 3);
    (0..3).for_each(|node| owed.delivered(node, 7));
    assert!(owed.are_met());
}

#[test]
fn a_message_whose_sender_crashed_unheard_is_not_owed() {
    let mut owed = Obligations::new(3);
    owed.acknowledged(0, 7);
    owed.exempt(0);
    assert!(owed.are_met());
}

#[test]
fn a_message_that_one_node_delivered_is_owed_to_the_rest() {
    let mut owed = Obligations::new(3);
    owed.acknowledged(0, 7);
    owed.delivered(0, 7);
    owed.exempt(0);
    assert_eq!(owed.unmet(), 2);
}

#[test]
fn a_node_owes_its_own_broadcasts_until_it_is_down_for_good() {
    let mut owed = Obligations { owes_own: true, ..Obligations::new(2) };
    owed.broadcast(0, 7);
    owed.broadcast(1, 8);
    assert_eq!(owed.unmet(), 4);
    owed.exited(0);
    assert_eq!(owed.unmet(), 4);
    owed.exempt(0);
    assert_eq!(owed.unmet(), 1);
}

#[test]
fn a_suspended_node_owes_what_it_has_missed_once_it_resumes() {
    let mut owed = Obligations::new(2);
    owed.suspend(1);
    owed.delivered(0, 7);
    assert!(owed.are_met());

    owed.resume(1);
    assert_eq!(owed.unmet(), 1);
}

#[test]
fn an_unacknowledged_message_of_a_killed_sender_is_owed_only_once_it_arrives() {
    let mut owed = Obligations { owes_own: true, ..Obligations::new(3) };
    owed.broadcast(0, 7);
    owed.excuse_unacknowledged(0);
    owed.mark_in_doubt(7);
    assert!(owed.are_met());

    owed.delivered(1, 7);
    assert_eq!((owed.take_unexpected_delivery(), owed.unmet()), (true, 2));
    owed.delivered(2, 7);
    assert_eq!((owed.take_unexpected_delivery(), owed.unmet()), (false, 1));
}

#[test]
fn a_snapshot_settles_the_messages_in_it() {
    let mut owed = Obligations::new(2);
    owed.acknowledged(0, 7);
    owed.reached_index(0, 4);
    owed.owe_index(4, Some(7));
    owed.reached_index(1, 3);
    assert_eq!(owed.unmet(), 1);
    owed.reached_index(1, 5);
    assert!(owed.are_met());
    owed.record_join(1);
    assert_eq!(owed.unmet(), 1);
}

#[test]
fn each_role_that_has_elected_owes_a_leader() {
    let mut owed = Obligations { owes_leader: true, ..Obligations::new(3) };
    owed.record_leader(0, 0, 7);
    owed.record_leader(1, 1, 1);
    owed.exited(1);
    assert!(!owed.are_met());
    owed.record_leader(1, 2, 2);
    assert!(owed.are_met());
}

#[test]
fn a_decision_is_owed_once_a_value_is_proposed() {
    let mut owed = Obligations { decision: Some(Decision::default()), ..Obligations::new(2) };
    assert!(owed.are_met());
    owed.broadcast(0, 7);
    owed.delivered(0, 8);
    owed.delivered(1, 8);
    assert!(owed.are_met());
    let mut owed = Obligations { decision: Some(Decision::default()), ..Obligations::new(2) };
    owed.broadcast(1, 7);
    assert_eq!(owed.unmet(), 2);
    owed.exempt(1);
    assert!(owed.are_met());
}

#[test]
fn a_leader_is_owed_until_one_leads_and_stays() {
    let mut owed = Obligations { owes_leader: true, ..Obligations::new(3) };
    let enters = |owed: &mut Obligations, node, term: u64| owed.record_report(node, "term", &json!({ "term": term }));
    assert_eq!((owed.are_met(), owed.unmet()), (false, 1));
    owed.record_leader(0, 0, 4);
    enters(&mut owed, 0, 4);
    enters(&mut owed, 1, 5);
    owed.exited(1);
    assert!(owed.are_met());
    enters(&mut owed, 0, 5);
    assert!(!owed.are_met());
    owed.record_leader(0, 1, 5);
    owed.record_leader(0, 0, 4);
    assert!(owed.are_met());
    owed.exited(1);
    assert!(!owed.are_met());
    owed.record_leader(0, 1, 6);
    assert!(owed.are_met());
    // A node that is cut off for good does not count as a leader.
    owed.exempt(1);
    owed.record_leader(0, 1, 7);
    assert!(!owed.are_met());
}

#[test]
fn what_a_later_read_lacks_is_owed_again() {
    let mut owed = Obligations::new(2);
    for (node, message) in [(0, 7), (1, 7), (0, 8), (1, 8)] {
        owed.delivered(node, message);
    }
    owed.record_full_read(1, &[7].into());
    assert_eq!(owed.unmet(), 1);
    owed.delivered(1, 8);
    assert!(owed.are_met());
}

#[test]
fn a_late_second_delivery_opens_nothing() {
    let mut owed = Obligations::new(2);
    owed.delivered(0, 7);
    owed.delivered(1, 7);
    owed.delivered(1, 7);
    assert!(owed.are_met());
}

#[test]
fn runs_hold_what_a_set_holds() {
    let (mut ranges, mut set) = (RangeSet::default(), BTreeSet::new());
    let mut number = 1_u64;
    for _ in 0..2_000 {
        number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let small = (number >> 33) % 500;
        ranges.insert(small);
        set.insert(small);
    }
    assert!((0..600).all(|n| ranges.contains(n) == set.contains(&n)));
    assert!(ranges.ranges.len() < 40);
}
