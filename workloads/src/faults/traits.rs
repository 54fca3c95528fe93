//! Flags that describe what a fault does, such as crashing a node or acting on links.
//!
//! The planner and the harness ask for traits instead of names, so a new fault is used wherever its traits fit.

/// A set of traits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Traits(u32);

/// Selects the faults that have one of the `wanted` traits, and none of the `unwanted` ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TraitFilter {
    pub wanted: Traits,
    pub unwanted: Traits,
}

/// The fault ends the processes of its nodes.
pub(crate) const CRASHES: Traits = Traits(1);
/// The fault's nodes lose data that was not synced.
pub(crate) const LOSES_UNSYNCED: Traits = Traits(1 << 1);
/// The fault damages data that was synced.
pub(crate) const DAMAGES: Traits = Traits(1 << 2);
/// The fault's node stands still or is slow, and then goes on with all that it knew.
pub(crate) const STALLS: Traits = Traits(1 << 3);
/// The fault acts between nodes.
pub(crate) const ON_LINKS: Traits = Traits(1 << 4);
/// While the fault lasts, no messages from its node arrive. A replica lags, and a leader is replaced.
pub(crate) const ISOLATES: Traits = Traits(1 << 5);
/// Messages from the fault's node arrive late or not always.
pub(crate) const SLOWS: Traits = Traits(1 << 6);
/// The fault needs a served disk.
pub(crate) const NEEDS_DISK: Traits = Traits(1 << 7);
/// The fault waits for a file system call on a served disk.
pub(crate) const AT_CALL: Traits = Traits(1 << 8);
/// The fault changes a wall clock.
pub(crate) const ON_CLOCK: Traits = Traits(1 << 9);
/// The fault can be aimed at one process of a node.
pub(crate) const AT_PROCESS: Traits = Traits(1 << 10);
/// The fault can be aimed at a file.
pub(crate) const AT_FILE: Traits = Traits(1 << 11);
/// The fault hits all nodes, and names none.
pub(crate) const ON_ALL: Traits = Traits(1 << 12);
/// The fault lasts until the plan ends it; for a crash, that is the restart.
pub(crate) const LASTS: Traits = Traits(1 << 13);
/// The fault adds or removes a member.
pub(crate) const ON_MEMBERS: Traits = Traits(1 << 14);
/// The fault starts a node with another version.
pub(crate) const ON_VERSION: Traits = Traits(1 << 15);
/// The fault is an action.
pub(crate) const IS_ACTION: Traits = Traits(1 << 16);
/// The fault takes the power of any number of nodes at once.
pub(crate) const ON_POWER: Traits = Traits(1 << 17);
/// The fault needs the router between machines: a proxy sees no packets.
pub(crate) const NEEDS_PACKETS: Traits = Traits(1 << 18);
/// Neither the fault's class nor `all` includes it. A new fault needs this, or existing seeds would give other plans.
pub(crate) const ONLY_BY_NAME: Traits = Traits(1 << 19);
/// All traits, which matches every fault.
pub(crate) const ANY: Traits = Traits(u32::MAX);

impl Traits {
    /// The union of two sets.
    pub(crate) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// A filter for the faults that have one of these traits, and none of the `unwanted` ones.
    pub(crate) const fn but_not(self, unwanted: Self) -> TraitFilter {
        TraitFilter { wanted: self, unwanted }
    }

    /// Whether the set has at least one of the traits in `any`.
    pub(crate) fn has(self, any: Self) -> bool {
        self.0 & any.0 != 0
    }
}
