//! Linearizability straight from its definition: every order of the operations on a key is tried out.

use std::collections::BTreeMap;

use temblor_checkers::header::Refusals;
use temblor_checkers::op::{Event, Kind, NULL, Process};

use super::Past;

/// An operation: where it was asked and, if it returned, answered, and how it would change a value if it fits.
struct Operation {
    asked: usize,
    answered: Option<usize>,
    takes: Box<dyn Fn(u64) -> Option<u64>>,
    /// Whether the answer says what was there.
    tells: bool,
}

pub(super) fn linearizable(past: &Past) -> Vec<Option<u16>> {
    let keys = by_key(past);
    keys.values().filter(|operations| !fits(&operations.iter().collect::<Vec<_>>(), NULL)).map(|_| None).collect()
}

/// How many answers could have been stale: another read at the same time that found nothing would have been wrong.
pub(crate) fn could_be_stale(past: &Past) -> u64 {
    let count = |operations: &Vec<Operation>| {
        let is_contested = |one: &&Operation| {
            let takes = Box::new(|held| (held == NULL).then_some(held));
            let stale = Operation { asked: one.asked, answered: one.answered, takes, tells: true };
            !fits(&operations.iter().chain([&stale]).collect::<Vec<_>>(), NULL)
        };
        operations.iter().filter(|one| one.tells && one.answered.is_some()).filter(is_contested).count() as u64
    };
    by_key(past).values().map(count).sum()
}

/// The values that the operation with its reply in this line could have found, in all of the history before any later violation.
/// `effect` is what it leaves, unless it only reads.
pub(crate) fn possible_values(past: &Past, key: u32, line: usize, effect: Option<u64>, values: &[u64]) -> Vec<u64> {
    let until = |end: usize| {
        let shorter = Past { ops: &past.ops[..end], ..*past };
        let is_possible = |value: u64| {
            let mut operations = by_key(&shorter).remove(&key).unwrap();
            let wrong = operations.iter_mut().find(|one| one.answered == Some(line)).unwrap();
            wrong.takes = Box::new(move |held| (held == value).then_some(effect.unwrap_or(held)));
            fits(&operations.iter().collect::<Vec<_>>(), NULL)
        };
        Vec::from_iter(values.iter().copied().filter(|value| is_possible(*value)))
    };
    (line + 1..=past.ops.len()).rev().map(until).find(|values| !values.is_empty()).unwrap_or_default()
}

fn by_key(past: &Past) -> BTreeMap<u32, Vec<Operation>> {
    let mut keys: BTreeMap<u32, Vec<Operation>> = BTreeMap::new();
    for (asked, op) in past.ops.iter().enumerate() {
        let (Process::Client(_), Kind::Invoke) = (op.process, op.kind) else { continue };
        let key = match op.event {
            Event::Read { key, .. } | Event::Write { key, .. } | Event::Cas { key, .. } => key,
            _ => continue,
        };
        let about = |event: &Event| {
            matches!(event, Event::Read { .. } | Event::Write { .. } | Event::Cas { .. } | Event::Unavailable { .. })
        };
        // The next thing that the client says of registers is the answer, unless it asks something else.
        let next = (asked + 1..past.ops.len()).find(|at| {
            let other = &past.ops[*at];
            other.process == op.process && about(&other.event)
        });
        let answer = next.map(|at| &past.ops[at]).filter(|answer| answer.kind != Kind::Invoke);
        let kind = answer.map_or(Kind::Info, |answer| answer.kind);
        let sees = past.header.refusals == Refusals::Observe;
        let takes: Box<dyn Fn(u64) -> Option<u64>> = match (kind, &op.event, answer.map(|answer| &answer.event)) {
            (Kind::Ok, Event::Read { .. }, Some(Event::Read { value, .. })) => {
                let value = *value;
                Box::new(move |held| (held == value).then_some(held))
            }
            (Kind::Fail, asked, Some(Event::Read { .. })) if sees || matches!(asked, Event::Read { .. }) => {
                Box::new(|held| (held == NULL).then_some(held))
            }
            (Kind::Fail, Event::Cas { from, .. }, Some(Event::Cas { .. })) if sees => {
                let from = *from;
                Box::new(move |held| (held != from).then_some(held))
            }
            (Kind::Ok | Kind::Info, Event::Write { value, .. }, _) => {
                let value = *value;
                Box::new(move |_| Some(value))
            }
            (Kind::Ok | Kind::Info, Event::Cas { from, to, .. }, _) => {
                let (from, to) = (*from, *to);
                Box::new(move |held| (held == from).then_some(to))
            }
            _ => continue,
        };
        let tells = match (&op.event, answer.map(|answer| &answer.event)) {
            (Event::Cas { .. }, _) if kind == Kind::Ok => true,
            (_, Some(Event::Read { .. })) => kind != Kind::Ok || matches!(op.event, Event::Read { .. }),
            _ => false,
        };
        let answered = next.filter(|_| kind != Kind::Info);
        keys.entry(key).or_default().push(Operation { asked, answered, takes, tells });
    }
    keys
}

fn fits(left: &[&Operation], held: u64) -> bool {
    left.iter().all(|operation| operation.answered.is_none())
        || (0..left.len()).any(|first| {
            let before = |other: &&Operation| other.answered.is_some_and(|answered| answered < left[first].asked);
            let rest: Vec<&Operation> = [&left[..first], &left[first + 1..]].concat();
            !rest.iter().any(before) && (left[first].takes)(held).is_some_and(|held| fits(&rest, held))
        })
}
