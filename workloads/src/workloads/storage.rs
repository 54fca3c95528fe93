//! Describes how a workload stores data: which keys a request reads and writes, and how to keep a key from being
//! overwritten.
//!
//! After a fault, overwriting a key would hide the loss of its earlier write. So until the key has been read, its
//! writes go to one of its [`Substitutes`].

use super::Asked;
use super::request::Effect;
use crate::plan::{Ask, Plan};

/// The most keys of one request that can get a substitute.
const POSITIONS: usize = 10;
/// The usual limit of substitute keys in a run. Each costs reads at the end.
pub(super) const SUBSTITUTES_MAX: usize = 150;

/// The data model of a workload that stores data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Storage {
    /// The keys of a request, without the substitutes in its body.
    pub(super) accesses: fn(&Plan, Asked) -> Vec<(u64, Access)>,
    /// The request that reads a key.
    pub(super) read: fn(u64) -> Asked,
    /// Whether each read returns all keys.
    pub(super) reads_all: bool,
    /// The limit on substitutes in a run, and on keys that are never written again. 0 if the workload has no
    /// substitutes.
    pub(super) substitutes_max: usize,
    /// Whether keys are strings, whose hashes stand for them here.
    pub(super) has_named_keys: bool,
    /// The operation that takes the place of an overwrite, where there are no substitutes.
    pub(super) read_instead: Option<Ask>,
    /// Whether only a read shows which of several concurrent writes came last.
    pub(super) has_blind_writes: bool,
}

/// What a request does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    /// The request adds to the key, so earlier writes remain visible.
    Append,
    Overwrite,
    Delete,
}

impl Access {
    /// Whether the access hides the earlier writes of its key.
    pub(crate) fn replaces(self) -> bool {
        matches!(self, Self::Overwrite | Self::Delete)
    }
}

/// Which substitute stands for each key of a request's body. A substitute is a further key that takes the writes until
/// the original has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Substitutes {
    /// The distance between a numeric key and its substitutes.
    pub stride: u32,
    /// By the key's position among the request's accesses: the number of its substitute, or 0 for the key itself.
    pub generations: [u8; POSITIONS],
}

impl Storage {
    /// A single object that only grows, or whose state sums up all writes.
    pub(super) const fn cumulative(read: fn(u64) -> Asked) -> Self {
        Self {
            accesses: whole_object,
            read,
            reads_all: false,
            substitutes_max: 0,
            has_named_keys: false,
            read_instead: None,
            has_blind_writes: false,
        }
    }

    /// Whether a later write could hide the loss of an earlier one.
    pub(crate) fn has_overwrites(&self) -> bool {
        self.substitutes_max > 0 || self.read_instead.is_some()
    }
}

impl Substitutes {
    pub(super) fn generation(&self, position: usize) -> u8 {
        self.generations.get(position).copied().unwrap_or(0)
    }

    /// The key that is sent for the numeric key at this position.
    pub(super) fn key(&self, position: usize, key: u64) -> u64 {
        key + u64::from(self.generation(position)) * u64::from(self.stride)
    }
}

/// The accesses of a request to a store with a single object, which has the key 0.
fn whole_object(_: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    match asked.request_type().effect {
        Effect::Write => vec![(0, Access::Append)],
        Effect::Read | Effect::ReadKey => vec![(0, Access::Read)],
        Effect::Stream | Effect::Other => Vec::new(),
    }
}
