//! Defines the fault of an item, and adds it to a plan so that it strikes at its step.
//!
//! The worklist lists only the injections for which `allowed_fault_for` finds a fault. A [`Script`] calls `arm` before
//! the situation begins, or `inject` at its end.

use super::script::{FAILURE_DETECTED, Script};
use super::situations::State;
use super::states::CrashState;
use super::steps::Step;
use crate::chance::mix;
use crate::draw::requested::targets::AllowedFault;
use crate::plan::{Aim, Ask, Behaviour, Call, Condition, Crash, Direction, IoPoint, Kind, PartitionMode};
use crate::workloads::LEASE_MS;

/// Before the power fails at a sync, other threads get this time to answer as if it were done, us.
const REPLY_WINDOW_US: u64 = 50_000;

/// What an item's fault does at its step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FaultMode {
    CrashBefore,
    CrashAfter,
    /// A power failure that loses all unsynced data.
    PowerLoss,
    /// A power failure that loses some unsynced data.
    PartialLoss,
    /// A power failure of all nodes.
    Blackout,
    /// A failed sync or a full disk.
    Error,
    /// The victim stands still for a while.
    Stall,
    /// The victim's links are cut in this direction.
    Cut(Direction),
    /// This action is held at its step during the whole situation. Without a step, it just runs meanwhile.
    Action(String),
    /// The fault that leaves the files in this state.
    Exact(CrashState),
}

/// A fault at a step.
#[derive(Clone, Debug)]
pub(super) struct Injection {
    pub mode: FaultMode,
    /// `None` for the end of the situation.
    pub step: Option<Step>,
    /// The occurrence of the step, from 1.
    pub nth: u32,
}

impl FaultMode {
    /// The modes that need nothing but a step.
    pub(super) const ALL: [Self; 9] = [
        Self::CrashBefore,
        Self::CrashAfter,
        Self::PowerLoss,
        Self::PartialLoss,
        Self::Blackout,
        Self::Error,
        Self::Stall,
        Self::Cut(Direction::In),
        Self::Cut(Direction::Out),
    ];

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::CrashBefore => "crash before",
            Self::CrashAfter => "crash after",
            Self::PowerLoss | Self::PartialLoss | Self::Blackout => "power loss",
            Self::Error => "disk error",
            Self::Stall => "stall",
            Self::Cut(Direction::In) => "cut inbound",
            Self::Cut(_) => "cut outbound",
            Self::Action(_) => "held action",
            Self::Exact(state) => state.name(),
        }
    }

    /// Whether the victim may be left with less than it has written.
    pub(crate) fn loses_data(&self) -> bool {
        match self {
            Self::Exact(state) => !matches!(state, CrashState::AtCall { crash: Crash::Kill, .. }),
            _ => matches!(self, Self::PowerLoss | Self::PartialLoss | Self::Blackout),
        }
    }

    pub(super) fn crashes(&self) -> bool {
        self.loses_data() || matches!(self, Self::CrashBefore | Self::CrashAfter | Self::Exact(_))
    }
}

impl Injection {
    /// The kind of disk call at which the fault strikes. `None` if its step is not a disk call.
    pub(super) fn call(&self) -> Option<Call> {
        Some(self.step.as_ref()?.call()?.0)
    }

    /// Whether the fault comes at the end of the situation, rather than at a step.
    pub(crate) fn is_at_end(&self) -> bool {
        self.step.is_none() && self.ends_situation()
    }

    /// Whether this is a crash before the last of several writes to a file.
    pub(crate) fn precedes_last_write(&self) -> bool {
        let is_last = self.nth > 1 && self.step.as_ref().is_some_and(|step| step.times == self.nth);
        is_last && self.mode == FaultMode::CrashBefore && self.call() == Some(Call::Write)
    }

    /// Whether the situation is over once the fault has struck.
    pub(crate) fn ends_situation(&self) -> bool {
        !matches!(self.mode, FaultMode::Action(_))
    }

    pub(super) fn in_words(&self) -> String {
        let step = self.step.as_ref().map_or("the last step".to_owned(), |step| step.in_words(self.nth));
        match &self.mode {
            FaultMode::CrashBefore | FaultMode::CrashAfter => format!("{} {step}", self.mode.name()),
            FaultMode::PartialLoss => format!("power loss of some unsynced data at {step}"),
            FaultMode::Exact(state) => state.in_words(),
            FaultMode::Blackout => format!("power loss of all nodes at {step}"),
            FaultMode::Action(name) if self.step.is_none() => format!("{name} runs meanwhile"),
            FaultMode::Action(name) => format!("{name} is held at {step}"),
            mode => format!("{} at {step}", mode.name()),
        }
    }

    /// The disk call of the step, just before it or `after` it.
    fn io_point(&self, after: bool) -> Option<IoPoint> {
        let (call, file) = self.step.as_ref()?.call()?;
        Some(IoPoint { file: Some(file.to_owned()), nth: self.nth, after, ..IoPoint::after(call) })
    }
}

impl Script<'_> {
    /// The fault with which the user permits this injection, if there is one.
    pub(crate) fn allowed_fault_for(&self, injection: &Injection) -> Option<AllowedFault> {
        let call = injection.call();
        let is_first_occurrence = injection.nth == 1;
        let is_first_start = self.situation.state == State::FirstStart;
        match (&injection.mode, call) {
            (FaultMode::Exact(state), _) => self.allowed_fault_for_state(state),
            // Disk calls can be hit only on served disks.
            (_, Some(_)) if !self.planner.has_disks => None,
            (FaultMode::CrashBefore, None) => None,
            (FaultMode::CrashBefore, _) => self.allowed_crash_at_call(),
            (FaultMode::CrashAfter, None) => self.allowed_crash(),
            (FaultMode::CrashAfter, _) => {
                self.allowed_crash_at_call().or_else(|| self.allowed_crash().filter(|_| is_first_occurrence))
            }
            (FaultMode::PowerLoss, _) | (FaultMode::PartialLoss, Some(_)) => self.allowed_power_failure(),
            (FaultMode::Blackout, _)
                if injection.step.is_none() && self.nodes().len() > 1 && !self.builder.limits_crashes() =>
            {
                self.first_allowed(&["power-failure"])
            }
            (FaultMode::Error, Some(Call::Sync)) => self.first_allowed(&["fsync-error"]),
            (FaultMode::Error, Some(Call::Write | Call::Create | Call::Mkdir | Call::Allocate)) => {
                self.first_allowed(&["disk-full"])
            }
            // The remaining faults lose no data, so they skip the first start and the repeats of a call.
            _ if is_first_start || !is_first_occurrence && call.is_some() => None,
            (FaultMode::Stall, Some(_)) => self.first_allowed(&["stall-at-io", "pause"]),
            (FaultMode::Stall, None) => self.first_allowed(&["pause"]),
            (FaultMode::Cut(_), _) => self.first_allowed(&["partition"]),
            (FaultMode::Action(_), Some(_)) => self.first_allowed(&["stall-at-io"]),
            (FaultMode::Action(_), None) => self.first_allowed(&["action"]),
            (FaultMode::PartialLoss | FaultMode::Blackout | FaultMode::Error, _) => None,
        }
    }

    /// How long a stall or a cut lasts: beyond an election and a lease, if there are any, us.
    pub(crate) fn outage_us(&self) -> u64 {
        let setting = self.builder.setting;
        let lease_ms = if setting.main_request == Ask::Acquire { setting.lease_ms.unwrap_or(LEASE_MS) } else { 0 };
        self.builder
            .percent_of_patience(if self.planner.setting.nodes.len() > 1 { FAILURE_DETECTED + 60 } else { 100 })
            .max(3_000 * lease_ms)
    }

    /// Adds a fault that waits for its step, before the situation begins. Returns its id.
    pub(crate) fn arm(&mut self, injection: &Injection) -> Option<u32> {
        let (FaultMode::Action(name), node) = (&injection.mode, self.victim.clone()) else {
            return injection.step.is_some().then(|| self.inject(injection));
        };

        // To hold an action, stall its disk call, and wait until the action ends or the stall begins.
        let stall = injection.io_point(false).map(|at| Kind::StallAtIo {
            node: node.clone(),
            at,
            stall_us: self.outage_us() * 3 / 2,
            crash: None,
        });

        let stall = stall.map(|kind| self.add_fault(self.now(), None, kind));
        let action = self.add_action(name, &node);
        if stall.is_some() {
            self.wait(Condition::Fault(action), stall);
        }
        stall.or(Some(action))
    }

    /// Adds a fault other than an action. Returns its id.
    pub(super) fn inject(&mut self, injection: &Injection) -> u32 {
        let allowed = self.allowed_fault_for(injection).expect("only permitted items are listed");
        if let FaultMode::Exact(state) = &injection.mode {
            return self.inject_state(state, allowed);
        }

        // A partial loss keeps 40 to 90 percent of the unsynced data.
        let keep_ppm = if injection.mode == FaultMode::PartialLoss {
            400_000 + (mix(self.builder.plan.seed, &[]) % 500_000) as u32
        } else {
            0
        };
        if let Some((aim, kind)) = self.fault_at_disk_call(injection, &allowed, keep_ppm) {
            return self.add_fault(self.call_counting_trigger(), aim, kind);
        }

        let node = self.victim.clone();
        let kind = match (&injection.mode, allowed.fault.name) {
            (FaultMode::Cut(direction), _) => self.partition(&allowed, &[node], *direction, PartitionMode::Drop),
            (FaultMode::Blackout, _) => Kind::PowerFailure { nodes: self.nodes().to_vec(), keep_ppm, wait_us: 0 },
            (_, "power-failure") => Kind::PowerFailure { nodes: vec![node], keep_ppm, wait_us: 0 },
            (_, "lose-unsynced") => Kind::LoseUnsynced { node, keep_ppm, wait_us: 0, new_file: false },
            (_, "pause") => Kind::Pause { node },
            (_, "restart") => Kind::Restart { node },
            _ => Kind::Kill { node },
        };

        // Any other fault follows its step's event. For packets, that is the burst with the injection's number.
        let when = injection.step.as_ref().map_or(self.now(), |step| match Behaviour::parse(&step.event) {
            Some(Behaviour::Burst(_)) => self.at_victim_event(&Behaviour::Burst(injection.nth).to_string()),
            _ => self.at_victim_event(&step.event),
        });
        self.add_fault(when, allowed.aim, kind)
    }

    /// Builds the fault as one that the disk itself injects, exactly at its call. `None` if it can only follow its
    /// step.
    fn fault_at_disk_call(
        &self,
        injection: &Injection,
        allowed: &AllowedFault,
        keep_ppm: u32,
    ) -> Option<(Option<Aim>, Kind)> {
        let is_sync = injection.call()? == Call::Sync;
        // The power fails before a sync, but after any other call, so that there is unsynced data to lose.
        let is_after = injection.mode == FaultMode::CrashAfter || injection.mode.loses_data() && !is_sync;
        let at = injection.io_point(is_after)?;
        let node = self.victim.clone();
        let power = Crash::PowerFailure { keep_ppm };
        let kind = match (&injection.mode, allowed.fault.name) {
            _ if allowed.aim.as_ref().is_some_and(|aim| aim.process.is_some()) => return None,
            (FaultMode::CrashBefore | FaultMode::CrashAfter, _) => Kind::CrashAtIo { node, at, crash: Crash::Kill },
            (FaultMode::PowerLoss, _) if is_sync && self.first_allowed(&["stall-at-io"]).is_some() => {
                Kind::StallAtIo { node, at, stall_us: REPLY_WINDOW_US, crash: Some(power) }
            }
            (FaultMode::PowerLoss | FaultMode::PartialLoss, _) => Kind::CrashAtIo { node, at, crash: power },
            (_, "stall-at-io") => Kind::StallAtIo { node, at, stall_us: self.outage_us(), crash: None },
            (FaultMode::Error, _) => {
                let kind = if is_sync {
                    Kind::FsyncError { node, count: None, file: None }
                } else {
                    Kind::DiskFull { node, free_bytes: 0 }
                };
                return Some((
                    Some(Aim { at: Some(at), ..allowed.aim.clone().unwrap_or_else(Aim::without_role) }),
                    kind,
                ));
            }
            _ => return None,
        };
        Some((allowed.aim.clone(), kind))
    }
}
