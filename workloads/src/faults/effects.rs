//! What each kind of fault does: which nodes it hits, and what becomes of their processes and files.

use super::name_of;
use super::traits::{CRASHES, DAMAGES, LASTS, NEEDS_DISK, NEEDS_PACKETS, ON_CLOCK, ON_MEMBERS, ON_VERSION};
use crate::plan::{Aim, Crash, Fault, Kind};

impl Fault {
    /// Whether this is one of the faults that a requested name stands for, such as `disk` or `kill:db`.
    pub fn is_meant_by(&self, requested: &str) -> bool {
        let (name, aim) = Aim::split(requested);
        let kind = &self.fault;
        let is_action = matches!(kind, Kind::Action { name: action, .. } if action == name);
        let has_aim = |aim: Aim| {
            let matches = |wanted: &Option<String>, actual: &Option<String>| wanted.is_none() || wanted == actual;
            self.on.as_ref().is_some_and(|on| {
                on.role == aim.role && matches(&aim.process, &on.process) && matches(&aim.peer, &on.peer)
            })
        };

        (name == name_of(kind) || kind.is_in_class(name) || is_action) && aim.is_none_or(has_aim)
    }
}

impl Kind {
    /// Whether choosing this class includes the fault.
    pub(crate) fn is_in_class(&self, class: &str) -> bool {
        self.entry().class == class && !self.entry().is_only_by_name()
    }

    /// Whether the fault ends by itself, so that there is nothing to heal. This includes a kill if nodes never restart.
    pub fn is_instant(&self) -> bool {
        self.is_crash() || !self.has(LASTS)
    }

    /// Whether the fault adds or removes a member.
    pub fn changes_members(&self) -> bool {
        self.has(ON_MEMBERS)
    }

    /// Whether the fault restarts a node with another version. That does not count as a crash.
    pub fn changes_version(&self) -> bool {
        self.has(ON_VERSION)
    }

    /// Whether the fault crashes nodes.
    pub fn is_crash(&self) -> bool {
        self.has(CRASHES) || matches!(self, Kind::StallAtIo { crash: Some(_), .. })
    }

    /// The node that the fault stops, once or repeatedly, or `leader`.
    pub fn paused_node(&self) -> Option<&str> {
        self.target().filter(|_| self.entry().is_pause())
    }

    /// The single node that the fault kills, or `leader`.
    pub fn victim(&self) -> Option<&str> {
        match self {
            Kind::Kill { node }
            | Kind::Restart { node }
            | Kind::CrashLoop { node, .. }
            | Kind::CrashDuringRecovery { node, .. }
            | Kind::LoseUnsynced { node, .. }
            | Kind::TornWrite { node, .. }
            | Kind::TruncateTail { node, .. }
            | Kind::Bitflip { node, .. }
            | Kind::Wipe { node }
            | Kind::Shutdown { node }
            | Kind::CrashAtIo { node, .. }
            | Kind::StallAtIo { node, crash: Some(_), .. } => Some(node),
            Kind::PowerFailure { nodes, .. } if nodes.len() == 1 => Some(&nodes[0]),
            _ => None,
        }
    }

    /// The nodes that the fault kills by name. Empty if it kills none, or all.
    pub fn victims(&self) -> Vec<&str> {
        match self {
            Kind::PowerFailure { nodes, .. } => nodes.iter().map(String::as_str).collect(),
            kind => kind.victim().into_iter().collect(),
        }
    }

    /// The single node that the fault affects, or `leader`.
    pub fn target(&self) -> Option<&str> {
        match self {
            Kind::Pause { node }
            | Kind::Stutter { node, .. }
            | Kind::Action { node, .. }
            | Kind::DiskFull { node, .. }
            | Kind::DiskSlow { node, .. }
            | Kind::FsyncError { node, .. }
            | Kind::ReadError { node, .. }
            | Kind::StallAtIo { node, .. }
            | Kind::ClockJump { node, .. }
            | Kind::ClockDrift { node, .. }
            | Kind::ClockStrobe { node, .. }
            | Kind::Leave { node }
            | Kind::Join { node }
            | Kind::Replace { node }
            | Kind::Upgrade { node }
            | Kind::Downgrade { node } => Some(node),
            other => other.victim(),
        }
    }

    /// Whether the fault is a crash whose nodes stay down until it is healed, after `for_us` or at the end. Other
    /// crashes restart their nodes themselves.
    pub fn leaves_down(&self) -> bool {
        self.is_crash() && self.has(LASTS)
    }

    /// How much of the nodes' unsynced data survives, in millionths. `None` if the fault loses none.
    pub fn keep_ppm(&self) -> Option<u32> {
        match self {
            Kind::LoseUnsynced { keep_ppm, .. }
            | Kind::PowerFailure { keep_ppm, .. }
            | Kind::CrashAtIo { crash: Crash::PowerFailure { keep_ppm }, .. }
            | Kind::StallAtIo { crash: Some(Crash::PowerFailure { keep_ppm }), .. } => Some(*keep_ppm),
            _ => None,
        }
    }

    /// Whether the fault damages data that was synced.
    pub fn damages(&self) -> bool {
        self.has(DAMAGES)
    }

    /// Whether the fault needs a served disk, whatever the nodes report.
    pub fn needs_disk(&self) -> bool {
        self.has(NEEDS_DISK)
    }

    /// Whether the fault needs the router between machines.
    pub fn needs_packets(&self) -> bool {
        self.has(NEEDS_PACKETS)
    }

    /// Whether the fault does anything to files.
    pub fn is_of_disk(&self) -> bool {
        self.needs_disk() || self.damages() || self.keep_ppm().is_some()
    }

    /// Whether the fault changes a wall clock.
    pub fn is_of_clock(&self) -> bool {
        self.has(ON_CLOCK)
    }
}
