//! The faults by name and class, and whether a model allows them.

mod effects;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod traits;

use crate::plan::{Aim, Kind, PartitionMode, PlannedFate};
use crate::setting::Setting;
use table::{fair_loss, recovers_from_disk};
use traits::{
    AT_PROCESS, CRASHES, DAMAGES, NEEDS_DISK, NEEDS_PACKETS, ON_CLOCK, ON_LINKS, ON_MEMBERS, ON_POWER, ON_VERSION,
    ONLY_BY_NAME, Traits,
};

// `plan::Call` is a call on a disk, so this one is exported here.
pub use crate::plan::call::{Call, Delivery, Hold, Response};
pub use table::FAULTS;

/// One row of [`FAULTS`].
#[derive(Debug)]
pub struct FaultEntry {
    /// The fault's name in plans and on the command line.
    pub name: &'static str,
    /// The fault's class. `--nemesis` takes a name or a class.
    pub class: &'static str,
    /// What the fault does.
    pub what: &'static str,
    /// The fault's parameters in a plan.
    pub parameters: &'static str,
    /// The evidence that the fault had an effect.
    pub evidence: &'static str,
    /// Whether a system's model allows the fault.
    pub within: fn(&Setting) -> bool,
    /// What the fault does, as far as the planner and the harness need to know.
    pub(crate) traits: Traits,
    /// The fault's weight as the main fault of a scene, among replicas and on a single node.
    pub(crate) odds: [u32; 2],
}

impl FaultEntry {
    fn is_pause(&self) -> bool {
        self.class == "pause"
    }

    /// Whether the fault has any of these traits.
    pub(crate) fn has(&self, any: Traits) -> bool {
        self.traits.has(any)
    }

    /// The fault's odds as the main fault of a scene, in a system with this many nodes.
    pub(crate) fn odds(&self, nodes: usize) -> u32 {
        self.odds[usize::from(nodes == 1)]
    }

    /// Whether the fault crashes nodes.
    pub fn is_crash(&self) -> bool {
        self.has(CRASHES)
    }

    /// Whether the fault damages data that was synced.
    pub(crate) fn damages(&self) -> bool {
        self.has(DAMAGES)
    }

    /// Whether this is a fault of a disk or a clock. `all` includes those only if the description claims to survive
    /// them.
    pub fn is_disk_or_clock_fault(&self) -> bool {
        matches!(self.class, "disk" | "io" | "clock")
    }

    /// Whether a system gets the fault only by its name or by a claim in its description. Such a fault needs machines,
    /// repeats `lose-unsynced`, or changes the cluster itself.
    pub fn is_opt_in(&self) -> bool {
        self.needs_machines() || self.has(ONLY_BY_NAME.or(ON_POWER).or(ON_MEMBERS).or(ON_VERSION))
    }

    /// Whether the fault's class and `all` leave it out.
    pub fn is_only_by_name(&self) -> bool {
        self.has(ONLY_BY_NAME)
    }

    /// Whether the fault acts on links.
    pub fn is_link_fault(&self) -> bool {
        self.has(ON_LINKS)
    }

    /// Whether the fault can hit a single process of a node.
    pub fn can_hit_process(&self) -> bool {
        self.has(AT_PROCESS)
    }

    /// Whether the fault is only possible on real processes.
    pub fn needs_machines(&self) -> bool {
        self.has(NEEDS_DISK.or(NEEDS_PACKETS).or(ON_CLOCK))
    }
}

impl Kind {
    /// Whether the fault has any of these traits.
    pub(crate) fn has(&self, any: Traits) -> bool {
        self.entry().has(any)
    }
}

impl Aim {
    /// Whether a fault can have this aim.
    pub(crate) fn suits(&self, fault: &FaultEntry) -> bool {
        (self.process.is_none() || fault.can_hit_process()) && (self.peer.is_none() || fault.is_link_fault())
    }

    /// Explains why the fault or class with this name can't have this aim.
    pub(crate) fn misfit(&self, name: &str) -> String {
        match self.process {
            Some(_) => format!("{name} can't target a single process; only kill, restart and pause can"),
            None => format!("{name} is not a network fault; write {name}:{}", self.role),
        }
    }
}

impl Setting {
    /// Whether the system's description claims that it survives the fault with this name.
    pub fn claims(&self, name: &str) -> bool {
        let class = find(name).map(|fault| fault.class);
        self.survives.iter().any(|claim| claim == name || Some(claim.as_str()) == class)
    }
}

/// The name of the fault that lists single frames. It is never drawn, only written into plans.
pub const BITES: &str = "bites";
/// The fault that runs one of a description's actions.
pub(crate) const ACTION: &str = "action";
/// The class of actions and shutdowns. Only real systems have it.
pub(crate) const ADMIN: &str = "admin";
/// The class of changes of the members.
pub(crate) const MEMBERSHIP: &str = "membership";
/// The class of upgrades and downgrades.
pub(crate) const VERSION: &str = "version";

/// The fault with this name.
pub fn find(name: &str) -> Option<&'static FaultEntry> {
    FAULTS.iter().find(|fault| fault.name == name)
}

/// Whether the fault with this name stops a whole node, once or repeatedly.
pub fn is_pause(name: &str) -> bool {
    find(name).is_some_and(FaultEntry::is_pause)
}

/// The fault's name, as in the table.
pub fn name_of(kind: &Kind) -> &'static str {
    kind.entry().name
}

/// The fault's class, as in the table.
pub fn class_of(kind: &Kind) -> &'static str {
    kind.entry().class
}

/// Whether the model allows this particular fault. Reliable links allow partitions that only hold frames.
pub fn is_within(kind: &Kind, setting: &Setting) -> bool {
    match kind {
        Kind::Partition { mode, .. } => *mode == PartitionMode::Hold || fair_loss(setting),
        // This fault lists the fate of single frames. Reliable links may delay frames, but not lose or duplicate them.
        Kind::Bites { frames, .. } => {
            let only_late =
                frames.iter().all(|listed| matches!(listed.fate, PlannedFate::LateUs(_) | PlannedFate::AtUs(_)));
            only_late || fair_loss(setting)
        }
        // A power failure that names no nodes hits all of them.
        Kind::PowerFailure { nodes, .. } if nodes.is_empty() => {
            recovers_from_disk(setting) && setting.faulty_max as usize >= setting.nodes.len()
        }
        Kind::StallAtIo { crash: Some(_), .. } => recovers_from_disk(setting),
        kind => (kind.entry().within)(setting),
    }
}

/// Whether the fault can disturb anything: if nodes do not communicate, links do not matter.
pub(crate) fn matters(fault: &FaultEntry, setting: &Setting) -> bool {
    match fault.class {
        ADMIN if fault.name == ACTION => !setting.actions.is_empty(),
        ADMIN => setting.is_real(),
        MEMBERSHIP => setting.min_members().is_some(),
        // `silent` nodes send nothing to each other.
        class => !setting.silent || matches!(class, "kill" | "pause" | "clock" | VERSION),
    }
}
