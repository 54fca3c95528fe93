//! The table of faults: what each does, the evidence that it had an effect, and the models that allow it.

use crate::plan::{Kind, PartitionMode, PlannedFate};
use crate::setting::{Crashes, Links, Setting};

#[doc(hidden)]
#[allow(deprecated, reason = "a released name")]
pub use crate::compat::Fault;

/// One line of the table.
#[derive(Debug)]
pub struct FaultEntry {
    /// Its name in plans and on the command line.
    pub name: &'static str,
    /// Its class: `--nemesis` takes either.
    pub class: &'static str,
    /// What it does.
    pub what: &'static str,
    /// Its parameters in a plan.
    pub parameters: &'static str,
    /// The evidence that it had an effect.
    pub evidence: &'static str,
    /// Whether a system's model allows it.
    pub within: fn(&Setting) -> bool,
}

impl FaultEntry {
    /// Whether it ends the lives of nodes.
    pub(crate) fn ends_lives(&self) -> bool {
        let others = ["shutdown", "power-failure", "lose-unsynced", "crash-at-io"];
        self.class == "kill" || others.contains(&self.name) || self.damages()
    }

    /// Whether it damages data that was synced.
    pub(crate) fn damages(&self) -> bool {
        matches!(self.name, "torn-write" | "truncate-tail" | "bitflip" | "wipe")
    }

    /// Whether it is a fault of a disk or a clock, which a description has to claim for `all`.
    pub fn is_of_machines(&self) -> bool {
        matches!(self.class, "disk" | "io" | "clock")
    }

    /// Whether a system gets it only by its name or by a claim, because it needs machines or repeats `lose-unsynced`.
    pub fn is_opt_in(&self) -> bool {
        self.needs_machines() || self.name == "power-failure"
    }

    /// Whether it is only possible on real processes.
    pub fn needs_machines(&self) -> bool {
        self.is_of_machines() && (self.class != "disk" || !self.ends_lives())
    }
}

impl Setting {
    /// Whether its description claims that it survives the fault with this name.
    pub fn claims(&self, name: &str) -> bool {
        let class = find(name).map(|fault| fault.class);
        self.features.survives.iter().any(|claim| claim == name || Some(claim.as_str()) == class)
    }
}

/// This fault is never drawn, only written into plans.
pub const BITES: &str = "bites";
/// The fault that runs one of a description's actions.
pub(crate) const ACTION: &str = "action";
/// The class of what an operator does. Only real systems have it.
pub(crate) const ADMIN: &str = "admin";

/// Every fault, class by class.
pub const FAULTS: &[FaultEntry] = &[
    FaultEntry {
        name: "power-failure",
        class: "disk",
        what: "one node, several or all lose their power at once, and with it unsynced data",
        parameters: "nodes, keep_ppm, wait_us",
        evidence: "each file that lost data or its name",
        within: recovers_from_disk,
    },
    FaultEntry {
        name: "lose-unsynced",
        class: "disk",
        what: "SIGKILL; only a part of the node's unsynced data survives",
        parameters: "node, keep_ppm, wait_us",
        evidence: "each file's length before and after",
        within: recovers_from_disk,
    },
    FaultEntry {
        name: "torn-write",
        class: "disk",
        what: "SIGKILL; the last bytes that the node had synced become zeros",
        parameters: "node, bytes",
        evidence: "each file, the position, and the hash before and after",
        within: |setting| setting.claims("torn-write"),
    },
    FaultEntry {
        name: "truncate-tail",
        class: "disk",
        what: "SIGKILL; the last bytes that the node had synced are lost",
        parameters: "node, bytes",
        evidence: "each file's length before and after",
        within: |setting| setting.claims("truncate-tail"),
    },
    FaultEntry {
        name: "bitflip",
        class: "disk",
        what: "SIGKILL; one bit that the node had synced flips",
        parameters: "node, at_ppm",
        evidence: "each file, the position, and the hash before and after",
        within: |setting| setting.claims("bitflip"),
    },
    FaultEntry {
        name: "wipe",
        class: "disk",
        what: "SIGKILL; all files of the node are lost",
        parameters: "node",
        evidence: "each file's length before",
        within: |setting| setting.claims("wipe"),
    },
    FaultEntry {
        name: "disk-full",
        class: "disk",
        what: "writes that need more room fail with ENOSPC",
        parameters: "node, free_bytes",
        evidence: "the calls that failed, by file",
        within: Setting::stores,
    },
    FaultEntry {
        name: "disk-slow",
        class: "disk",
        what: "each sync takes longer, and perhaps each write",
        parameters: "node, delay_us, writes",
        evidence: "the calls that were delayed, by file",
        within: Setting::stores,
    },
    FaultEntry {
        name: "fsync-error",
        class: "disk",
        what: "syncs fail with EIO, and drop their data",
        parameters: "node, count, file",
        evidence: "the calls that failed, by file",
        within: Setting::stores,
    },
    FaultEntry {
        name: "read-error",
        class: "disk",
        what: "reads fail with EIO",
        parameters: "node, count, file",
        evidence: "the calls that failed, by file",
        within: Setting::stores,
    },
    FaultEntry {
        name: "crash-at-io",
        class: "io",
        what: "SIGKILL or a power failure, just before or after a write, sync, rename or unlink",
        parameters: "node, at (call, file, nth_file, nth, after), crash",
        evidence: "the call and its file",
        within: recovers_from_disk,
    },
    FaultEntry {
        name: "stall-at-io",
        class: "io",
        what: "such a call is held while the rest of the node goes on; this may end in a crash",
        parameters: "node, at, stall_us, crash",
        evidence: "the call, its file, and how long it was held",
        within: Setting::stores,
    },
    FaultEntry {
        name: "clock-jump",
        class: "clock",
        what: "the wall clock is ahead or behind",
        parameters: "node, offset_us",
        evidence: "how often the machine read its clock meanwhile",
        within: |_| true,
    },
    FaultEntry {
        name: "clock-drift",
        class: "clock",
        what: "the wall clock runs too fast or too slowly",
        parameters: "node, rate_ppm",
        evidence: "how often the machine read its clock meanwhile",
        within: |_| true,
    },
    FaultEntry {
        name: "clock-strobe",
        class: "clock",
        what: "the wall clock is wrong and right in turns",
        parameters: "node, offset_us, period_us",
        evidence: "how often the machine read its clock meanwhile",
        within: |_| true,
    },
    FaultEntry {
        name: "kill",
        class: "kill",
        what: "SIGKILL to all processes of the node; it restarts if the model allows it",
        parameters: "node",
        evidence: "the wait status of the process; the node is ready again",
        within: |setting| setting.crashes != Crashes::None && setting.faulty_max > 0,
    },
    FaultEntry {
        name: "kill-all",
        class: "kill",
        what: "SIGKILL to every running node, then a restart of all",
        parameters: "",
        evidence: "as for a kill, for each node",
        within: |setting| setting.crashes == Crashes::Recover && setting.faulty_max as usize >= setting.nodes.len(),
    },
    FaultEntry {
        name: "restart",
        class: "kill",
        what: "SIGKILL, then an immediate restart",
        parameters: "node",
        evidence: "the wait status; ready again",
        within: recovers,
    },
    FaultEntry {
        name: "rolling-restart",
        class: "kill",
        what: "one node after the other is killed and restarted",
        parameters: "down_us, up_us",
        evidence: "as for a kill, for each node",
        within: |setting| setting.crashes == Crashes::Recover && setting.faulty_max as usize >= setting.nodes.len(),
    },
    FaultEntry {
        name: "crash-loop",
        class: "kill",
        what: "the node is killed several times, each time soon after its restart",
        parameters: "node, kills, down_us, up_us",
        evidence: "each wait status, and how many lives ended before they were ready",
        within: recovers,
    },
    FaultEntry {
        name: "crash-during-recovery",
        class: "kill",
        what: "the node is killed, restarted, and killed again before it can have recovered",
        parameters: "node, down_us, up_us",
        evidence: "each wait status, and how many lives ended before they were ready",
        within: recovers,
    },
    FaultEntry {
        name: "pause",
        class: "pause",
        what: "SIGSTOP, and SIGCONT after a while",
        parameters: "node",
        evidence: "the kernel reports that all threads stopped and continued",
        within: |_| true,
    },
    FaultEntry {
        name: "stutter",
        class: "pause",
        what: "alternating SIGSTOP and SIGCONT",
        parameters: "node, stopped_us, running_us",
        evidence: "how often and how long the process was stopped, as reported by the kernel",
        within: |_| true,
    },
    FaultEntry {
        name: "partition",
        class: "partition",
        what: "directed links are cut: messages are dropped or held, or connections are reset",
        parameters: "shape, mode (drop, hold, reset), cut",
        evidence: "messages blocked on each link",
        // Held frames are only late; [`is_within`] checks the other modes.
        within: |_| true,
    },
    FaultEntry {
        name: "half-open",
        class: "connection",
        what: "the receiver's end of a connection closes; the sender's end stays open, but its data is lost",
        parameters: "links",
        evidence: "closed connections and lost messages on each link",
        within: fair_loss,
    },
    FaultEntry {
        name: "reset-connections",
        class: "connection",
        what: "all open connections are reset, once",
        parameters: "links",
        evidence: "connections closed on each link",
        within: fair_loss,
    },
    FaultEntry {
        name: BITES,
        class: "link",
        what: "single messages, named by their keys, are lost, duplicated or delayed",
        parameters: "frames (link, key, nth, fate), silent",
        evidence: "affected messages on each link",
        // Every model allows a late frame; [`is_within`] checks the other fates.
        within: |_| true,
    },
    FaultEntry {
        name: "delay",
        class: "link",
        what: "each message is delayed by the same time; the link keeps its order",
        parameters: "delay_us, links",
        evidence: "delayed messages on each link, and for how long",
        within: |_| true,
    },
    FaultEntry {
        name: "duplicate",
        class: "link",
        what: "a message is sent twice with some probability",
        parameters: "chance_ppm, links",
        evidence: "duplicated messages on each link",
        within: fair_loss,
    },
    FaultEntry {
        name: "flap",
        class: "link",
        what: "links are cut and restored in turns",
        parameters: "up_us, down_us, links",
        evidence: "each transition, and dropped messages on each link",
        within: fair_loss,
    },
    FaultEntry {
        name: "jitter",
        class: "link",
        what: "each message is delayed by a random time; the link keeps its order",
        parameters: "delay_max_us, links",
        evidence: "delayed messages on each link, and for how long",
        within: |_| true,
    },
    FaultEntry {
        name: "loss",
        class: "link",
        what: "a message is lost with some probability",
        parameters: "chance_ppm, links",
        evidence: "lost messages on each link",
        within: fair_loss,
    },
    FaultEntry {
        name: "rate",
        class: "link",
        what: "a link carries a limited number of bytes per second; any further messages wait",
        parameters: "bytes_per_second, links",
        evidence: "delayed messages on each link, and for how long",
        within: |_| true,
    },
    FaultEntry {
        name: "reorder",
        class: "link",
        what: "a message is delayed with some probability, and later messages overtake it",
        parameters: "chance_ppm, delay_us, links",
        evidence: "overtaken messages on each link, and how long they were delayed",
        within: |_| true,
    },
    FaultEntry {
        name: ACTION,
        class: ADMIN,
        what: "one of the commands that a description names runs on a node: a compaction, a transfer of leadership",
        parameters: "name, node, peer",
        evidence: "its exit code and its output",
        within: |setting| !setting.features.actions.is_empty(),
    },
    FaultEntry {
        name: "shutdown",
        class: ADMIN,
        what: "SIGTERM to the daemons of a real system; the node restarts once they have ended",
        parameters: "node",
        evidence: "how the daemons ended, and how long that took; the node is ready again",
        within: |setting| setting.is_real() && recovers(setting),
    },
];

/// The fault with this name.
pub fn find(name: &str) -> Option<&'static FaultEntry> {
    FAULTS.iter().find(|fault| fault.name == name)
}

/// The fault's name, as in the table.
pub fn name_of(kind: &Kind) -> &'static str {
    match kind {
        Kind::Kill { .. } => "kill",
        Kind::KillAll {} => "kill-all",
        Kind::Restart { .. } => "restart",
        Kind::RollingRestart { .. } => "rolling-restart",
        Kind::CrashLoop { .. } => "crash-loop",
        Kind::CrashDuringRecovery { .. } => "crash-during-recovery",
        Kind::LoseUnsynced { .. } => "lose-unsynced",
        Kind::TornWrite { .. } => "torn-write",
        Kind::TruncateTail { .. } => "truncate-tail",
        Kind::Bitflip { .. } => "bitflip",
        Kind::Wipe { .. } => "wipe",
        Kind::Pause { .. } => "pause",
        Kind::Partition { .. } => "partition",
        Kind::Loss { .. } => "loss",
        Kind::Duplicate { .. } => "duplicate",
        Kind::Delay { .. } => "delay",
        Kind::Jitter { .. } => "jitter",
        Kind::Reorder { .. } => "reorder",
        Kind::Rate { .. } => "rate",
        Kind::Flap { .. } => "flap",
        Kind::ResetConnections { .. } => "reset-connections",
        Kind::HalfOpen { .. } => "half-open",
        Kind::Stutter { .. } => "stutter",
        Kind::Bites { .. } => BITES,
        Kind::Shutdown { .. } => "shutdown",
        Kind::Action { .. } => ACTION,
        Kind::PowerFailure { .. } => "power-failure",
        Kind::DiskFull { .. } => "disk-full",
        Kind::DiskSlow { .. } => "disk-slow",
        Kind::FsyncError { .. } => "fsync-error",
        Kind::ReadError { .. } => "read-error",
        Kind::CrashAtIo { .. } => "crash-at-io",
        Kind::StallAtIo { .. } => "stall-at-io",
        Kind::ClockJump { .. } => "clock-jump",
        Kind::ClockDrift { .. } => "clock-drift",
        Kind::ClockStrobe { .. } => "clock-strobe",
    }
}

/// The fault's class, as in the table.
pub fn class_of(kind: &Kind) -> &'static str {
    find(name_of(kind)).expect("every kind of fault stands in the table").class
}

/// Whether the model allows this particular fault. Reliable links allow partitions that only hold frames.
pub fn is_within(kind: &Kind, setting: &Setting) -> bool {
    match kind {
        Kind::Partition { mode, .. } => *mode == PartitionMode::Hold || fair_loss(setting),
        // Frames that a killed node had not sent are lost because of its crash.
        Kind::Bites { frames, .. } => {
            let only_late =
                frames.iter().all(|bite| matches!(bite.fate, PlannedFate::LateUs(_) | PlannedFate::AtUs(_)));
            only_late || fair_loss(setting)
        }
        Kind::PowerFailure { nodes, .. } if nodes.is_empty() => {
            recovers_from_disk(setting) && setting.faulty_max as usize >= setting.nodes.len()
        }
        Kind::StallAtIo { crash: Some(_), .. } => recovers_from_disk(setting),
        kind => find(name_of(kind)).is_some_and(|fault| (fault.within)(setting)),
    }
}

/// Whether the fault can disturb anything: if nodes do not communicate, links do not matter.
pub fn matters(fault: &FaultEntry, setting: &Setting) -> bool {
    match fault.class {
        ADMIN if fault.name == ACTION => !setting.features.actions.is_empty(),
        ADMIN => setting.is_real(),
        class => !setting.silent || matches!(class, "kill" | "pause" | "clock"),
    }
}

fn recovers(setting: &Setting) -> bool {
    setting.crashes == Crashes::Recover && setting.faulty_max > 0
}

/// Without data on disk, none can be lost.
fn recovers_from_disk(setting: &Setting) -> bool {
    recovers(setting) && setting.stores()
}

fn fair_loss(setting: &Setting) -> bool {
    setting.links == Links::FairLoss
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::FAULTS;

    #[test]
    fn names_are_unique_and_everything_is_said() {
        let names: BTreeSet<&str> = FAULTS.iter().map(|fault| fault.name).collect();
        assert_eq!(names.len(), FAULTS.len());
        assert!(FAULTS.iter().all(|fault| !fault.what.is_empty() && !fault.evidence.is_empty()));
    }
}
