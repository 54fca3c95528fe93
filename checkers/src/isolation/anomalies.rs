//! Anomalies, with the names that Adya (1999) and Elle give them.

use super::levels::{Cycles, Level, Timing};
use crate::ledger::transactions::micro_ops::Scalar;

/// An anomaly that shows without a search for cycles. Fields of type `u32`, except `position`, are the numbers of
/// micro-operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Anomaly {
    /// A read has an element more often than it was appended.
    Duplicate { read: u32, element: Scalar },
    /// A read returns what a failed transaction wrote.
    Aborted { read: u32, write: u32 },
    /// A read returns what nobody wrote.
    Garbage { read: u32, value: Scalar },
    /// A read of a list returns a value that is not a list.
    NoList { read: u32 },
    /// Of two reads of a list, neither is a prefix of the other. They differ at this position.
    Incompatible { read: u32, other: u32, position: u32 },
    /// A read returns a write that is not the last one of its transaction to the key.
    Intermediate { read: u32, write: u32 },
    /// A read returns a later write of its own transaction.
    Future { read: u32, write: u32 },
    /// A list has an append without the previous append of the same transaction before it.
    Reordered { first: u32, second: u32 },
    /// Two transactions read the same version of a key, and both wrote the key.
    LostUpdate { read: u32, other: u32 },
    /// A read disagrees with the earlier reads and writes of its own transaction.
    Internal { read: u32 },
}

/// The first anomaly of each kind, and how many there are.
#[derive(Debug, Default)]
pub(super) struct Anomalies(pub Vec<(Anomaly, u64)>);

/// A kind of cycle, by its edges: ww (overwrites), wr (reads from) and rw (misses a write). The worst kind comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phenomenon {
    /// Only ww.
    G0,
    /// ww and wr.
    G1c,
    /// One rw.
    Single,
    /// Several rw, no two in a row.
    Nonadjacent,
    /// Two rw in a row.
    G2,
}

/// The name of a lost update, which is shown as a cycle.
pub(crate) const LOST_UPDATE: &str = "lost-update";

/// The names of cycles, indexed by [`Phenomenon`] and then by [`Timing`].
const CYCLE_NAMES: [[&str; 3]; 5] = [
    ["G0", "G0-process", "G0-realtime"],
    ["G1c", "G1c-process", "G1c-realtime"],
    ["G-single", "G-single-process", "G-single-realtime"],
    ["G-nonadjacent", "G-nonadjacent-process", "G-nonadjacent-realtime"],
    ["G2-item", "G2-item-process", "G2-item-realtime"],
];

/// The anomalies that need no order in time, the worst first.
const UNTIMED_NAMES: [&str; 14] = [
    "duplicate-elements",
    "G0",
    "G1a",
    "garbage-read",
    "incompatible-order",
    "G1b",
    "future-read",
    "reordered-appends",
    "G1c",
    LOST_UPDATE,
    "G-single",
    "internal",
    "G-nonadjacent",
    "G2-item",
];

impl Anomaly {
    /// The anomaly's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Anomaly::Duplicate { .. } => "duplicate-elements",
            Anomaly::Aborted { .. } => "G1a",
            Anomaly::Garbage { .. } | Anomaly::NoList { .. } => "garbage-read",
            Anomaly::Incompatible { .. } => "incompatible-order",
            Anomaly::Intermediate { .. } => "G1b",
            Anomaly::Future { .. } => "future-read",
            Anomaly::Reordered { .. } => "reordered-appends",
            Anomaly::LostUpdate { .. } => LOST_UPDATE,
            Anomaly::Internal { .. } => "internal",
        }
    }

    /// Whether a level forbids this anomaly.
    pub(super) fn breaks(self, level: &Level) -> bool {
        match self {
            Anomaly::Duplicate { .. } | Anomaly::NoList { .. } => true,
            Anomaly::LostUpdate { .. } => level.rule.cycles.include(Cycles::Cursor),
            Anomaly::Internal { .. } => level.is_internally_consistent,
            _ => level.rule.cycles.include(Cycles::Flow),
        }
    }
}

impl Anomalies {
    /// Counts an anomaly, and keeps it if it is the earliest of its kind.
    pub(super) fn add(&mut self, anomaly: Anomaly) {
        let kind = std::mem::discriminant(&anomaly);
        match self.0.iter_mut().find(|(first, _)| std::mem::discriminant(first) == kind) {
            Some((first, count)) => (*first, *count) = (anomaly.min(*first), *count + 1),
            None => self.0.push((anomaly, 1)),
        }
    }
}

impl Phenomenon {
    /// The phenomenon's name, for a cycle that needs this order in time.
    pub(super) fn name(self, timing: Timing) -> &'static str {
        CYCLE_NAMES[self as usize][timing as usize]
    }

    /// What a cycle of this kind and length means, in a few words.
    pub(super) fn description(self, timing: Timing, length: usize) -> &'static str {
        match (self, timing) {
            (Phenomenon::G0, _) => "write cycle",
            (Phenomenon::G1c, _) => "circular information flow",
            (Phenomenon::Single, Timing::Unconstrained) => "a cycle with one missed write",
            (Phenomenon::Single, _) => "stale read",
            (Phenomenon::Nonadjacent, _) => "a cycle with several missed writes",
            (Phenomenon::G2, _) if length == 2 => "write skew",
            (Phenomenon::G2, _) => "a cycle with missed writes in a row",
        }
    }
}

/// The position of the anomaly with this name among all, the worst first.
pub(crate) fn severity(name: &str) -> usize {
    let timed = |timing: Timing| CYCLE_NAMES.map(|names| names[timing as usize]);
    let all = UNTIMED_NAMES.into_iter().chain(timed(Timing::Session)).chain(timed(Timing::RealTime));
    all.take_while(|other| *other != name).count()
}

/// Whether the anomaly with this name is a cycle.
pub(crate) fn is_cycle(name: &str) -> bool {
    name == LOST_UPDATE || CYCLE_NAMES.as_flattened().contains(&name)
}
