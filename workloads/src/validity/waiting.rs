//! Checks that no entry of a plan waits for itself, directly or indirectly.
//!
//! Each entry waits for at most one other: an operation or a fault for the event in its trigger, and a rule for the
//! delivery that it reacts to. So we can follow the single path from each entry. If it leads into a cycle, those
//! entries would never begin. Every entry is visited once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Flaw, Place};
use crate::plan::{Plan, Seen, When};

/// An entry that others can wait for, by its message or fault id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Entry {
    Message(u64),
    Fault(u32),
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entry::Message(message) => write!(f, "message {message}"),
            Entry::Fault(id) => write!(f, "fault {id}"),
        }
    }
}

/// How many entries of a cycle to name.
const NAMED_MAX: usize = 6;

/// Checks that no entry waits for itself.
pub(crate) fn check(plan: &Plan) -> Result<(), Flaw> {
    let entries = entries(plan);
    let waits_for: BTreeMap<Entry, Entry> =
        entries.iter().filter_map(|(entry, _, awaited)| Some((*entry, (*awaited)?))).collect();
    let mut visited = BTreeSet::new();
    for (entry, place, _) in entries {
        if let Some(cycle) = cycle(entry, &waits_for, &mut visited) {
            return Err(place.flaw(describe(entry, &cycle)));
        }
    }
    Ok(())
}

/// The cycle that the path from `entry` leads into, if any. Adds the entries that it passes to `visited`.
fn cycle(entry: Entry, waits_for: &BTreeMap<Entry, Entry>, visited: &mut BTreeSet<Entry>) -> Option<Vec<Entry>> {
    let mut path = Vec::new();
    let mut next = Some(entry);
    while let Some(entry) = next {
        if !visited.insert(entry) {
            // An entry that is not on this path was checked before.
            let cycle_start = path.iter().position(|known| *known == entry)?;
            return Some(path.split_off(cycle_start));
        }
        path.push(entry);
        next = waits_for.get(&entry).copied();
    }
    None
}

/// Describes a cycle, beginning with the entry where it was found.
fn describe(entry: Entry, cycle: &[Entry]) -> String {
    let (first, others) = cycle.split_first().expect("a circle has an entry");
    let mut names: Vec<String> = others.iter().take(NAMED_MAX).map(Entry::to_string).collect();
    if others.len() > NAMED_MAX {
        names.push("others".to_owned());
    }
    let through = if names.is_empty() { String::new() } else { format!(", through {}", names.join(", ")) };
    if entry == *first {
        format!("{entry} waits for itself{through}")
    } else {
        format!("{entry} waits for {first}, which waits for itself{through}")
    }
}

/// Every entry with its place, and the entry that it waits for.
fn entries(plan: &Plan) -> Vec<(Entry, Place, Option<Entry>)> {
    let operations = plan.operations.iter().enumerate();
    let operations = operations.map(|(at, op)| (Entry::Message(op.number), Place::Operation(at), awaited(&op.when)));
    let faults = plan.faults.iter().enumerate();
    let faults = faults.map(|(at, fault)| (Entry::Fault(fault.id), Place::Fault(at), awaited(&fault.when)));
    let rules = plan.rules.iter().enumerate();
    let rules = rules
        .map(|(at, rule)| (Entry::Message(rule.broadcast), Place::Rule(at), Some(Entry::Message(rule.on_deliver))));
    operations.chain(faults).chain(rules).collect()
}

/// The entry that a trigger waits for, if it is in the plan.
fn awaited(when: &When) -> Option<Entry> {
    let When::After(anchor) = when else { return None };
    match anchor.seen {
        Seen::Deliver { message, .. } => Some(Entry::Message(message)),
        Seen::Fault { id } => Some(Entry::Fault(id)),
        Seen::Deliveries { .. } | Seen::Leader { .. } | Seen::Frame { .. } | Seen::Input { .. } | Seen::Next { .. } => {
            None
        }
    }
}
