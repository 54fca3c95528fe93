//! Lamport timestamps and vector clocks of a run, computed by the textbook rules:
//!
//! ```text
//! on request to send m at node i do       t := t + 1;  T[i] := T[i] + 1;  send (t, T, m)
//! on receiving (t', T', m) at node i do   t := max(t, t') + 1
//!                                         T[j] := max(T[j], T'[j]) for every j;  T[i] := T[i] + 1
//! ```
//!
//! A node that delivers its own message receives nothing. One event happened before another if its vector is smaller.
//! If neither vector is smaller, the events are concurrent. (Lamport 1978; Mattern 1989.)
//!
//! Only the order at each node counts, and not the times: those of different nodes say little on real processes.

use std::collections::BTreeMap;

use super::super::{Table, TableRow};
use super::acts::{ActKind, Acts};

/// A node's Lamport timestamp and vector clock.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Clock {
    lamport: u64,
    vector: Vec<u64>,
}

impl Clock {
    fn receive(&mut self, other: &Clock) {
        self.lamport = self.lamport.max(other.lamport);
        self.vector.iter_mut().zip(&other.vector).for_each(|(own, other)| *own = (*own).max(*other));
    }

    fn tick(&mut self, node: usize) {
        self.lamport += 1;
        self.vector[node] += 1;
    }

    fn is_before(&self, other: &Clock) -> bool {
        self != other && self.vector.iter().zip(&other.vector).all(|(own, other)| own <= other)
    }

    /// The vector clock as text: `(2, 0)`.
    fn vector(&self) -> String {
        let numbers: Vec<String> = self.vector.iter().map(u64::to_string).collect();
        format!("({})", numbers.join(", "))
    }
}

/// A table with the clocks of all sends and receives. Its title says which messages are ordered, and which are
/// concurrent.
pub(super) fn table(acts: &Acts) -> Table {
    let (events, sent) = events(acts);
    let row = |(what, clock): &(String, Clock)| {
        let cells = vec![what.clone(), clock.lamport.to_string(), clock.vector()];
        TableRow { cells, ..TableRow::default() }
    };
    let head = ["event", "Lamport timestamp", "vector clock"].map(str::to_owned).to_vec();
    Table { title: relations(&sent), head, rows: events.iter().map(row).collect() }
}

/// Every event with its clock, causes first, and the clock that each message carries.
fn events(acts: &Acts) -> (Vec<(String, Clock)>, BTreeMap<u64, Clock>) {
    let nodes = acts.nodes.len();
    let mut clocks = vec![Clock { lamport: 0, vector: vec![0; nodes] }; nodes];
    let mut events = Vec::new();
    let mut sent = BTreeMap::new();
    let mut remaining: Vec<(usize, &ActKind)> = acts.all.iter().map(|act| (act.node, &act.what)).collect();

    // Replay the acts in a causal order: take a node's next act, unless it delivers a message that is not yet sent.
    while let Some(at) = (0..remaining.len()).find(|at| {
        let (node, what) = remaining[*at];
        let is_first = remaining[..*at].iter().all(|(other, _)| *other != node);
        is_first && !matches!(what, ActKind::Delivers(message) if !sent.contains_key(message))
    }) {
        let (node, what) = remaining.remove(at);
        let name = &acts.nodes[node];
        match what {
            ActKind::Broadcasts(message) => {
                clocks[node].tick(node);
                sent.insert(*message, clocks[node].clone());
                events.push((format!("{name} sends m{message}"), clocks[node].clone()));
            }
            ActKind::Delivers(message) if !acts.has_done(node, &ActKind::Broadcasts(*message)) => {
                clocks[node].receive(&sent[message]);
                clocks[node].tick(node);
                events.push((format!("{name} receives m{message}"), clocks[node].clone()));
            }
            _ => {}
        }
    }
    (events, sent)
}

/// `m1 happened before m2. m2 and m3 are concurrent.`, and what Lamport timestamps say of that.
fn relations(sent: &BTreeMap<u64, Clock>) -> String {
    let mut text = String::new();
    let mut misleading_pair = None;
    for (message, clock) in sent {
        for (other, other_clock) in sent.range(message + 1..) {
            let (before, after) = if other_clock.is_before(clock) { (other, message) } else { (message, other) };
            if clock.is_before(other_clock) || other_clock.is_before(clock) {
                text.push_str(&format!("m{before} happened before m{after}. "));
                continue;
            }
            text.push_str(&format!("m{message} and m{other} are concurrent. "));
            // Different Lamport timestamps suggest an order that concurrent messages don't have.
            if clock.lamport != other_clock.lamport {
                misleading_pair = misleading_pair.or(Some([(message, clock), (other, other_clock)]));
            }
        }
    }
    if let Some(mut pair) = misleading_pair {
        pair.sort_by_key(|(_, clock)| clock.lamport);
        let [(low, small), (high, great)] = pair;
        text.push_str(&format!(
            "Lamport timestamps can't show that: m{low} has the timestamp {}, and m{high} has {}, as if m{low} had happened \
             before. Vector clocks can: neither {} nor {} is smaller than the other.",
            small.lamport,
            great.lamport,
            small.vector(),
            great.vector()
        ));
    }
    text.trim_end().to_owned()
}
