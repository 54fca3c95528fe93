//! The kinds of damage, as edits of a replica's log of writes.

use serde_json::Value;

/// A write that a replica has applied.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub body: Value,
    pub at_ns: u64,
    /// The number of its request.
    pub request: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Damage {
    None,
    LastWrite,
    LastSecond,
    Everything,
    MiddleWrite,
    DeleteUndone,
    AppliedTwice,
    OldState,
}

impl Damage {
    pub(crate) const ALL: [Self; 8] = [
        Self::LastWrite,
        Self::LastSecond,
        Self::Everything,
        Self::MiddleWrite,
        Self::DeleteUndone,
        Self::OldState,
        Self::AppliedTwice,
        Self::None,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::LastWrite => "last-write",
            Self::LastSecond => "last-second",
            Self::Everything => "everything",
            Self::MiddleWrite => "middle-write",
            Self::DeleteUndone => "delete-undone",
            Self::AppliedTwice => "applied-twice",
            Self::OldState => "old-state",
        }
    }

    /// Whether it takes acknowledged writes away. A write that is applied twice can be harmless.
    pub(crate) fn is_loss(self) -> bool {
        !matches!(self, Self::None | Self::AppliedTwice)
    }

    /// The damaged logs that it can make of this one, whose first `acknowledged` entries count. `chance` orders them.
    pub(crate) fn candidates(self, log: &[Entry], acknowledged: usize, now_ns: u64, chance: u64) -> Vec<Vec<Entry>> {
        let Some(last) = acknowledged.checked_sub(1) else { return Vec::new() };
        let earlier = (0..last).map(|nth| (chance as usize % last + nth) % last);
        let without = |at: usize| [&log[..at], &log[at + 1..]].concat();
        match self {
            Self::None => Vec::new(),
            Self::LastWrite => vec![log[..last].to_vec()],
            Self::LastSecond => vec![log[..log.partition_point(|entry| entry.at_ns + 1_000_000_000 < now_ns)].to_vec()],
            Self::Everything => vec![Vec::new()],
            Self::MiddleWrite => earlier.map(without).collect(),
            Self::DeleteUndone => (0..acknowledged).rev().filter_map(|at| without_delete(log, at)).collect(),
            Self::AppliedTwice => earlier.map(|at| [log, &log[at..=at]].concat()).collect(),
            Self::OldState => earlier.take(1).map(|at| log[..at].to_vec()).collect(),
        }
    }
}

/// The log without the deletes of this entry, if it has any. A queue deletes what it hands out.
fn without_delete(log: &[Entry], at: usize) -> Option<Vec<Entry>> {
    let mut damaged = log.to_vec();
    match log[at].body["type"].as_str()? {
        "delete" | "remove" | "dequeue" => drop(damaged.remove(at)),
        "batch" => damaged[at].body["writes"].as_array_mut()?.retain(|write| !write[1].is_null()),
        _ => return None,
    }
    Some(damaged)
}
