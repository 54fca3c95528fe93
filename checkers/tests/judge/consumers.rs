//! Consumer groups, offsets, confirmed subscriptions, routes and restarts that forget: seeded histories against twins that
//! follow the definitions.

use serde_json::{Value, json};
use temblor_checkers::verdict::Judgement::{self, Invalid, Valid};

use super::timed::Timed;
use crate::linearizability::dice::Dice;

const MESSAGES: u32 = 8;

/// Runs a comparison for many seeds. It returns whether there is a violation, and enough must have one and enough none.
fn for_seeds(compare: impl Fn(&mut Dice) -> bool) {
    let violations = (0..1_000).filter(|seed| compare(&mut Dice(*seed))).count();
    assert!((50..950).contains(&violations), "{violations}");
}

fn assert_judged(history: Timed, is_violated: bool, case: &impl std::fmt::Debug) -> bool {
    let property = history.judge();
    assert_eq!(property.judgement, if is_violated { Invalid } else { Valid }, "{case:?}\n{property:?}");
    is_violated
}

fn messaging(rules: Value, gaps: &str) -> Value {
    json!({ "fifo_gaps": gaps, "guarantees": { "messaging": rules } })
}

/// All messages in order, with a few changes, each delivered by n1 or n2.
fn draw_deliveries(dice: &mut Dice) -> Vec<(usize, u32)> {
    let mut messages = Vec::from_iter(0..MESSAGES);
    for _ in 0..dice.below(3) {
        let at = 2 + dice.below(messages.len() as u32 - 3) as usize;
        match dice.below(3) {
            0 => drop(messages.remove(at)),
            1 => messages.swap(at, at + 1),
            _ => drop(messages.splice(at..at, messages[at - 2..at].to_vec())),
        }
    }
    messages.into_iter().map(|message| (1 + dice.below(2) as usize, message)).collect()
}

/// The twin of the properties of one receiver, with the messages of `partitions` partitions.
fn violates(property: &str, gaps: &str, deliveries: &[(usize, u32)], partitions: u32) -> bool {
    let first = |message: u32| deliveries.iter().position(|(_, other)| *other == message);
    let mut pairs = (0..MESSAGES).flat_map(|later| (0..later).map(move |earlier| (earlier, later)));
    match property {
        "no-duplication" => deliveries.iter().enumerate().any(|(at, (_, message))| first(*message) != Some(at)),
        _ => pairs.any(|(earlier, later)| match (first(earlier), first(later)) {
            _ if earlier % partitions != later % partitions => false,
            (Some(earlier), Some(later)) => later < earlier,
            (None, Some(_)) => gaps == "forbidden",
            (_, None) => false,
        }),
    }
}

#[test]
fn a_consumer_group_is_one_receiver() {
    for (property, has_offsets) in
        [("fifo-order", false), ("fifo-order", true), ("no-duplication", false), ("no-duplication", true)]
    {
        for_seeds(|dice| {
            let deliveries = draw_deliveries(dice);
            let gaps = ["allowed", "forbidden"][dice.below(2) as usize];
            let partitions = if has_offsets { 1 } else { 1 + dice.below(2) };

            let mut history = Timed::new(property, &messaging(json!({ "consumer_groups": [["n1", "n2"]] }), gaps));
            for message in (0..MESSAGES).filter(|_| !has_offsets) {
                history.node(0, "broadcast", json!({ "message": message, "group": message % partitions }));
            }
            for &(node, message) in &deliveries {
                history.now_ms += 200;
                history.node(
                    node,
                    "deliver",
                    if has_offsets { json!({ "index": 700 + 10 * message }) } else { json!(message) },
                );
            }
            assert_judged(history, violates(property, gaps, &deliveries, partitions), &(gaps, &deliveries))
        });
    }
}

#[test]
fn each_consumer_group_owes_what_another_receiver_has() {
    for_seeds(|dice| {
        let deliveries = draw_deliveries(dice);
        let mut history = Timed::new("agreement", &messaging(json!({ "consumer_groups": [["n1", "n2"]] }), "allowed"));
        for message in 0..MESSAGES {
            history.node(0, "broadcast", json!(message));
            history.node(3, "deliver", json!(message));
        }
        deliveries.iter().for_each(|&(node, message)| history.node(node, "deliver", json!(message)));

        let lacks_one = (0..MESSAGES).any(|message| deliveries.iter().all(|(_, other)| *other != message));
        assert_judged(history, lacks_one, &deliveries)
    });
}

/// The verdict on a consumer that delivers a message so long after another one has delivered the next.
fn overtaken(after_ms: u64, rules: Value, busy_ms: u64) -> (Judgement, bool) {
    let mut keys = messaging(rules, "allowed");
    keys["settle_us"] = 1_000_000.into();
    let mut history = Timed::new("fifo-order", &keys);
    (0..2).for_each(|message| history.node(0, "broadcast", json!(message)));
    history.now_ms = 1_000;
    history.node(1, "deliver", json!(1));
    history.now_ms += after_ms;
    history.node(2, "deliver", json!(0));
    history.nemesis("info", "late", json!({ "during_us": busy_ms * 1_000 }));

    let property = history.judge();
    (property.judgement, property.reason.is_some_and(|note| note.contains("too close")))
}

#[test]
fn order_between_consumers_needs_the_key_and_lines_that_are_clearly_apart() {
    let group = json!({ "consumer_groups": [["n1", "n2"]] });
    assert_eq!(overtaken(101, json!({}), 0), (Valid, false));
    assert_eq!(overtaken(101, group.clone(), 0), (Invalid, false));
    assert_eq!(overtaken(100, group.clone(), 0), (Valid, true));
    assert_eq!(overtaken(500, group.clone(), 500), (Judgement::Unknown, false));
    assert_eq!(overtaken(500, group, 399), (Invalid, false));
}

#[test]
fn a_confirmed_session_owes_what_is_sent_afterwards() {
    for_seeds(|dice| {
        let confirmed_before = dice.below(MESSAGES);
        let first_delivered = dice.below(MESSAGES).max(confirmed_before);
        let is_confirmed = dice.chance(70);

        let mut history = Timed::new("fifo-order", &messaging(json!({ "subscriptions": "from-now" }), "forbidden"));
        for message in 0..MESSAGES {
            if message == confirmed_before {
                history.node(1, "session", json!({ "confirmed": is_confirmed }));
            }
            history.now_ms += 200;
            history.node(0, "broadcast", json!(message));
            if message >= first_delivered {
                history.node(1, "deliver", json!(message));
            }
        }
        assert_judged(history, is_confirmed && confirmed_before < first_delivered, &(confirmed_before, first_delivered))
    });
}

#[test]
fn a_long_loss_after_an_unconfirmed_session_is_a_doubt() {
    for (lost, is_doubt) in [(9, false), (10, true)] {
        let mut history = Timed::new("fifo-order", &messaging(json!({ "subscriptions": "from-now" }), "forbidden"));
        history.node(1, "session", json!({}));
        history.now_ms = 101;
        (0..=lost).for_each(|message| history.node(0, "broadcast", json!(message)));
        history.node(1, "deliver", json!(lost));

        let property = history.judge();
        assert_eq!(property.judgement, if is_doubt { Judgement::Unknown } else { Valid }, "{property:?}");
    }
}

#[test]
fn a_loss_before_a_confirmed_session_is_a_doubt_if_a_log_hides_its_time() {
    for (sender, receiver, is_logged_later, first, is_doubt) in [
        ("declared", "declared", false, 1, false),
        ("buffered", "declared", false, 1, true),
        ("declared", "buffered", false, 1, true),
        ("buffered", "buffered", false, 0, false),
        ("undeclared", "declared", false, 1, false),
        ("undeclared", "declared", true, 1, true),
        ("undeclared", "declared", true, 0, false),
    ] {
        let mut keys = messaging(json!({ "subscriptions": "from-now" }), "forbidden");
        keys["guarantees"]["logs"] = json!({ "broadcast": ["n0"], "deliver": ["n1"] });
        keys["guarantees"]["watches_logs"] = true.into();
        keys["settle_us"] = 1_000_000.into();
        let mut history = Timed::new("fifo-order", &keys);
        let mut events = [(0, "broadcast", json!(0)), (1, "session", json!({ "confirmed": true }))];
        if is_logged_later {
            events.reverse();
        }
        for (node, f, value) in events {
            history.node(node, f, value);
            history.now_ms += 500;
        }
        history.node(0, "broadcast", json!(1));
        (first..2).for_each(|message| history.node(1, "deliver", json!(message)));
        history.nemesis("info", "logs-read", json!({ "flushing": { "n0": sender, "n1": receiver } }));

        let property = history.judge();
        let blames_a_log = property.reason.as_ref().is_some_and(|why| why.contains("hides whether they were owed"));
        let expected = if is_doubt { Judgement::Unknown } else { Valid };
        assert_eq!((property.judgement, blames_a_log), (expected, is_doubt), "{property:?}");
    }
}

#[test]
fn a_message_stays_in_its_group_unless_a_route_leads_on() {
    let groups = ["a.x", "a.y", "b", "dead"];
    for_seeds(|dice| {
        let has_route = dice.chance(50);
        let routes = if has_route { json!({ "a.*": ["b"] }) } else { json!({}) };
        let mut history =
            Timed::new("no-creation", &messaging(json!({ "wildcards": "nats", "routes": routes }), "allowed"));
        let moves =
            Vec::from_iter((0..3).map(|from| (from, if dice.chance(25) { dice.below(4) as usize } else { from })));
        for &(from, to) in &moves {
            history.node(0, "broadcast", json!({ "message": from, "group": groups[from] }));
            history.node(1, "deliver", json!({ "message": from, "group": groups[to] }));
        }

        let is_wrong =
            |&(from, to): &(usize, usize)| from != to && groups[to] != "dead" && !(has_route && groups[to] == "b");
        assert_judged(history, moves.iter().any(is_wrong), &moves)
    });
}

#[test]
fn a_delivery_binds_the_others_until_a_restart_forgets_it() {
    for_seeds(|dice| {
        let forgets = dice.chance(70);
        let mut history = Timed::new("agreement", &messaging(json!({ "restart_forgets": forgets }), "allowed"));
        (0..2).for_each(|message| history.node(0, "broadcast", json!(message)));
        (1..4).for_each(|node| history.node(node, "deliver", json!(0)));

        // `false` is a restart, and `true` a delivery of message 1.
        let steps = Vec::from_iter((0..6).map(|_| (1 + dice.below(3) as usize, dice.chance(40))));
        for &(node, delivers) in &steps {
            if delivers { history.node(node, "deliver", json!(1)) } else { history.restart(node) }
        }

        let has = |node: usize| steps.contains(&(node, true));
        let keeps = |node: usize| steps.iter().rfind(|(other, _)| *other == node) == Some(&(node, true));
        let is_owed = (1..4).any(|node| if forgets { keeps(node) } else { has(node) });
        assert_judged(history, is_owed && !(1..4).all(has), &(forgets, &steps))
    });
}

#[test]
fn total_order_is_exercised_only_by_a_pair_that_two_nodes_have() {
    for (second, exercised) in [([2, 3], 0), ([0, 2], 0), ([0, 1], 1)] {
        let mut history = Timed::new("total-order", &json!({}));
        (0..4).for_each(|message| history.node(0, "broadcast", json!(message)));
        for (node, messages) in [(1, [0, 1]), (2, second)] {
            messages.into_iter().for_each(|message| history.node(node, "deliver", json!(message)));
        }
        assert_eq!(history.judge().exercised, exercised, "{second:?}");
    }
}
