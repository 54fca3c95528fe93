//! Groups, sessions and redelivery: seeded histories of one publisher and two subscribers, against the definitions.

use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Judgement;

use crate::linearizability::dice::Dice;

const MESSAGES: u32 = 6;
const PROPERTIES: [&str; 3] = ["fifo-order", "total-order", "agreement"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Deliver(u32),
    Restart,
    /// A session begins in this group, or in all.
    Session(Option<u32>),
}

/// The publisher sends its messages in ascending order, and message m belongs to group m % `groups`.
#[derive(Debug)]
struct Case {
    groups: u32,
    is_from_now: bool,
    is_in_order: bool,
    /// Whether the second subscriber has only subscribed to group 0.
    is_selective: bool,
    subscribers: [Vec<Step>; 2],
}

impl Case {
    fn draw(dice: &mut Dice) -> Self {
        let groups = 1 + dice.below(3);
        let is_selective = dice.chance(30);
        let mut subscribers = [draw_steps(dice), draw_steps(dice)];
        if is_selective || dice.chance(10) {
            subscribers[1].retain(|step| !matches!(step, Step::Deliver(message) if message % groups > 0));
        }
        Self { groups, is_from_now: dice.chance(50), is_in_order: dice.chance(50), is_selective, subscribers }
    }

    fn history(&self) -> String {
        let messaging = json!({
            "subscriptions": if self.is_from_now { "from-now" } else { "from-start" },
            "redelivery": if self.is_in_order { "in-order" } else { "any-order" },
            "subscribes": if self.is_selective { json!({ "s2": ["0"] }) } else { json!({}) },
        });
        let mut ops = Vec::from_iter(
            (0..MESSAGES).map(|m| ("p", "broadcast", json!({ "message": m, "group": m % self.groups }))),
        );
        for (node, steps) in ["s1", "s2"].into_iter().zip(&self.subscribers) {
            ops.extend([Step::Restart].iter().chain(steps).map(|step| match step {
                Step::Deliver(message) => (node, "deliver", json!(message)),
                Step::Restart => (node, "start", json!({ "incarnation": 1 })),
                Step::Session(group) => (node, "session", json!({ "group": group })),
            }));
        }
        history(&messaging, ops)
    }

    /// The twin.
    fn violates(&self, property: &str, group: u32) -> bool {
        let all = Vec::from_iter((0..MESSAGES).filter(|message| message % self.groups == group));
        let [first, second] = self.subscribers.each_ref().map(|steps| firsts(steps, &all));

        let mut orders = vec![first.clone(), second.clone()];
        if self.is_in_order {
            let incarnations = self.subscribers.iter().flat_map(|steps| steps.split(|step| *step == Step::Restart));
            orders.extend(incarnations.map(|incarnation| firsts(incarnation, &all)));
        }

        match property {
            "fifo-order" => {
                !orders.iter().all(|order| order.is_sorted())
                    || self.subscribers.iter().any(|steps| self.has_hole(steps, group, &all))
            }
            "total-order" => orders.iter().any(|one| {
                orders.iter().any(|other| !one.iter().filter_map(|m| other.iter().position(|n| n == m)).is_sorted())
            }),
            _ if self.is_from_now || self.is_selective && group > 0 => false,
            _ => all.iter().any(|message| first.contains(message) != second.contains(message)),
        }
    }

    fn has_hole(&self, steps: &[Step], group: u32, all: &[u32]) -> bool {
        let beginnings = [Step::Restart, Step::Session(None), Step::Session(Some(group))];
        let sessions =
            Vec::from_iter(steps.split(|step| beginnings.contains(step)).map(|session| firsts(session, all)));

        all.iter().filter(|message| !steps.contains(&Step::Deliver(**message))).any(|missing| {
            sessions.iter().enumerate().any(|(nth, session)| {
                let has_earlier = session.iter().any(|message| message < missing);
                let has_later = session.iter().any(|message| message > missing);
                if self.is_from_now { has_earlier && (has_later || nth + 1 == sessions.len()) } else { has_later }
            })
        })
    }
}

/// All messages in order, with a few changes.
fn draw_steps(dice: &mut Dice) -> Vec<Step> {
    let mut steps = Vec::from_iter((0..MESSAGES).map(Step::Deliver));
    for _ in 0..dice.below(4) {
        let at = dice.below(steps.len() as u32 - 1) as usize;
        match dice.below(6) {
            0 => drop(steps.remove(at + 1)),
            1 => steps.swap(at, at + 1),
            2 => steps[at] = Step::Session(dice.chance(50).then_some(0)),
            3 => steps[at] = Step::Restart,
            _ => {
                let repeats = [0, 1].map(|_| Step::Deliver(dice.below(MESSAGES)));
                steps.extend([Step::Restart].into_iter().chain(repeats));
            }
        }
    }
    steps
}

/// The first deliveries of these messages.
fn firsts(steps: &[Step], messages: &[u32]) -> Vec<u32> {
    let mut order = messages.to_vec();
    order.retain(|message| steps.contains(&Step::Deliver(*message)));
    order.sort_by_key(|message| steps.iter().position(|step| *step == Step::Deliver(*message)));
    order
}

fn history(messaging: &Value, mut ops: Vec<(&str, &str, Value)>) -> String {
    let header = json!({ "format": 1, "system": "", "nodes": ["p", "s1", "s2"], "crashes": "recover", "faulty_max": 3,
        "ok": "taken", "promises": {}, "guarantees": { "messaging": messaging } });
    ops.insert(0, ("nemesis", "run", header));
    ops.push(("nemesis", "drained", json!({ "senders_only": ["p"] })));

    let mut text = String::new();
    for (index, (process, f, value)) in ops.into_iter().enumerate() {
        let kind = if f == "drained" { "ok" } else { "info" };
        text += &format!(
            "{}\n",
            json!({ "index": index, "time": index, "process": process, "type": kind, "f": f, "value": value })
        );
    }
    text
}

fn judgement(history: &str, property: &str) -> Judgement {
    let options = Options { require: Some(vec![property.to_owned()]), ..Options::default() };
    let verdict = check(|| Ok(history.as_bytes()), &options).unwrap();
    let found = verdict.properties.iter().find(|found| found.property == property).unwrap();

    assert!(found.witnesses.iter().all(|witness| witness.steps.len() > 1), "{found:?}");
    found.judgement
}

#[test]
fn groups_sessions_and_redeliveries_are_judged_as_by_their_twin() {
    for property in PROPERTIES {
        let mut violated = 0;
        for seed in 0..quick_tier::cases(2_000) {
            let case = Case::draw(&mut Dice(seed));
            let expected = (0..case.groups).any(|group| case.violates(property, group));
            assert_eq!(judgement(&case.history(), property) == Judgement::Invalid, expected, "{property}: {case:?}");
            violated += u32::from(expected);
        }
        assert!((quick_tier::cases(200)..quick_tier::cases(1_800)).contains(&violated), "{property}: {violated}");
    }
}

#[test]
fn each_group_has_its_own_positions_and_indexes() {
    for key in ["pos", "index"] {
        for (second_group, expected) in [("b", Judgement::Valid), ("a", Judgement::Invalid)] {
            let groups = ["a", second_group];
            let mut ops =
                Vec::from_iter([0, 1].map(|m| ("p", "broadcast", json!({ "message": m, "group": groups[m] }))));
            for (node, message) in [("s1", 0), ("s1", 1), ("s2", 1), ("s2", 0)] {
                ops.push((node, "deliver", json!({ "message": message, key: 1 })));
            }
            assert_eq!(judgement(&history(&json!({}), ops), "gap-free-order"), expected, "{key}, {second_group}");
        }
    }
}
