//! The table of [`Traits`]: flags that describe what each kind of fault does, such as crashing a node or acting on
//! links.
//!
//! The planner and the harness ask for traits instead of names, so a new fault is used wherever its traits fit. The
//! table also has each fault's weight as the main fault of a scene. Faults that were added after [`Kind`] was released
//! have their rows in [`added`].

use super::added::{self, View};
use crate::plan::Kind;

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

/// The table's entry for one kind of fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub name: &'static str,
    /// The fault's weight as the main fault of a scene, among replicas and on a single node.
    pub odds: [u32; 2],
    pub traits: Traits,
}

/// Defines the two lookups from rows of the form `Variant "name" [odds] TRAITS;`.
macro_rules! table {
    ($($kind:ident $name:literal $odds:tt $($traits:ident)*;)*) => {
        /// The row of a kind of fault.
        #[inline]
        pub(super) fn of_kind(kind: &Kind) -> Row {
            if let View::Added { effect, .. } = kind.view() {
                return added::row(effect.name()).expect("each effect has a row");
            }
            match kind {
                $(Kind::$kind { .. } => Row { name: $name, odds: $odds, traits: Traits(0)$(.or($traits))* },)*
            }
        }

        /// The row with this name.
        pub(super) fn of_name(name: &str) -> Option<Row> {
            match name {
                $($name => Some(Row { name: $name, odds: $odds, traits: Traits(0)$(.or($traits))* }),)*
                _ => added::row(name),
            }
        }
    };
}

table! {
    PowerFailure        "power-failure"         [10, 24] CRASHES LOSES_UNSYNCED ISOLATES LASTS ON_POWER;
    LoseUnsynced        "lose-unsynced"         [10, 12] CRASHES LOSES_UNSYNCED ISOLATES LASTS;
    TornWrite           "torn-write"            [6, 8]   CRASHES DAMAGES AT_FILE LASTS;
    TruncateTail        "truncate-tail"         [6, 8]   CRASHES DAMAGES AT_FILE LASTS;
    Bitflip             "bitflip"               [6, 8]   CRASHES DAMAGES AT_FILE LASTS;
    Wipe                "wipe"                  [6, 2]   CRASHES DAMAGES LASTS;
    DiskFull            "disk-full"             [2, 10]  NEEDS_DISK LASTS;
    DiskSlow            "disk-slow"             [2, 3]   NEEDS_DISK STALLS SLOWS LASTS;
    FsyncError          "fsync-error"           [2, 10]  NEEDS_DISK AT_FILE LASTS;
    ReadError           "read-error"            [2, 6]   NEEDS_DISK AT_FILE LASTS;
    CrashAtIo           "crash-at-io"           [5, 24]  NEEDS_DISK CRASHES AT_CALL AT_FILE LASTS;
    StallAtIo           "stall-at-io"           [5, 16]  NEEDS_DISK STALLS AT_CALL AT_FILE LASTS;
    ClockJump           "clock-jump"            [2, 4]   ON_CLOCK LASTS;
    ClockDrift          "clock-drift"           [2, 2]   ON_CLOCK LASTS;
    ClockStrobe         "clock-strobe"          [2, 2]   ON_CLOCK LASTS;
    Kill                "kill"                  [10, 10] CRASHES ISOLATES AT_PROCESS LASTS;
    KillAll             "kill-all"              [2, 1]   CRASHES ON_ALL LASTS;
    Restart             "restart"               [2, 4]   CRASHES AT_PROCESS;
    RollingRestart      "rolling-restart"       [2, 1]   CRASHES ON_ALL;
    CrashLoop           "crash-loop"            [2, 4]   CRASHES;
    CrashDuringRecovery "crash-during-recovery" [2, 4]   CRASHES;
    Pause               "pause"                 [32, 3]  STALLS ISOLATES AT_PROCESS LASTS;
    Stutter             "stutter"               [1, 1]   STALLS SLOWS LASTS;
    Partition           "partition"             [28, 28] ON_LINKS ISOLATES LASTS;
    ResetConnections    "reset-connections"     [1, 1]   ON_LINKS;
    HalfOpen            "half-open"             [1, 1]   ON_LINKS ISOLATES LASTS;
    Bites               "bites"                 [0, 0]   ON_LINKS LASTS;
    Delay               "delay"                 [1, 1]   ON_LINKS SLOWS LASTS;
    Duplicate           "duplicate"             [1, 1]   ON_LINKS LASTS;
    Flap                "flap"                  [1, 1]   ON_LINKS SLOWS LASTS;
    Jitter              "jitter"                [1, 1]   ON_LINKS SLOWS LASTS;
    Loss                "loss"                  [1, 1]   ON_LINKS SLOWS LASTS;
    Rate                "rate"                  [1, 1]   ON_LINKS SLOWS LASTS;
    Reorder             "reorder"               [1, 1]   ON_LINKS SLOWS LASTS;
    Action              "action"                [4, 6]   IS_ACTION;
    Shutdown            "shutdown"              [4, 6]   CRASHES ISOLATES LASTS;
    Leave               "leave"                 [14, 14] ON_MEMBERS LASTS;
    Join                "join"                  [20, 20] ON_MEMBERS;
    Replace             "replace"               [14, 14] ON_MEMBERS;
    Upgrade             "upgrade"               [0, 0]   ON_VERSION;
    Downgrade           "downgrade"             [0, 0]   ON_VERSION;
}
