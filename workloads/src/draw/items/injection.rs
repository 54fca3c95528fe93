//! The fault of an item, and how it is aimed at its step.

use super::script::{ABSENCE, Script};
use super::situations::State;
use super::states::CrashState;
use super::steps::Step;
use crate::chance::mix;
use crate::draw::requested::targets::Target;
use crate::plan::{Aim, Ask, Behaviour, Call, Condition, Crash, Direction, IoPoint, Kind, PartitionMode};
use crate::workloads::LEASE_MS;

/// Before the power fails at a sync, other threads get this time to answer as if it were done, us.
const ANSWERING_US: u64 = 50_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    CrashBefore,
    CrashAfter,
    /// All unsynced data is lost, or a part of it, or that of all nodes.
    PowerLoss,
    PartialLoss,
    Blackout,
    Error,
    Stall,
    Cut(Direction),
    /// This action is held at its step during the whole situation. Without a step it just runs then.
    Action(String),
    /// The fault that leaves the files in this state.
    Exact(CrashState),
}

/// A fault at a step.
#[derive(Clone, Debug)]
pub(super) struct Injection {
    pub mode: Mode,
    /// `None` for the end of the situation.
    pub step: Option<Step>,
    /// Which occurrence of it, from 1.
    pub nth: u32,
}

impl Mode {
    /// Those that need nothing but a step.
    pub const ALL: [Self; 9] = [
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

    pub fn name(&self) -> &'static str {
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
    pub fn loses_data(&self) -> bool {
        match self {
            Self::Exact(state) => !matches!(state, CrashState::AtCall { crash: Crash::Kill, .. }),
            _ => matches!(self, Self::PowerLoss | Self::PartialLoss | Self::Blackout),
        }
    }

    pub fn crashes(&self) -> bool {
        self.loses_data() || matches!(self, Self::CrashBefore | Self::CrashAfter | Self::Exact(_))
    }
}

impl Injection {
    pub fn call(&self) -> Option<Call> {
        Some(self.step.as_ref()?.call()?.0)
    }

    pub fn is_at_end(&self) -> bool {
        self.step.is_none() && self.ends_the_wait()
    }

    /// Whether it is a crash before the last of several writes to a file.
    pub fn precedes_last_write(&self) -> bool {
        let is_last = self.nth > 1 && self.step.as_ref().is_some_and(|step| step.times == self.nth);
        is_last && self.mode == Mode::CrashBefore && self.call() == Some(Call::Write)
    }

    /// Whether the situation is over once it has struck.
    pub fn ends_the_wait(&self) -> bool {
        !matches!(self.mode, Mode::Action(_))
    }

    pub fn in_words(&self) -> String {
        let step = self.step.as_ref().map_or("the last step".to_owned(), |step| step.in_words(self.nth));
        match &self.mode {
            Mode::CrashBefore | Mode::CrashAfter => format!("{} {step}", self.mode.name()),
            Mode::PartialLoss => format!("power loss of some unsynced data at {step}"),
            Mode::Exact(state) => state.in_words(),
            Mode::Blackout => format!("power loss of all nodes at {step}"),
            Mode::Action(name) if self.step.is_none() => format!("{name} runs meanwhile"),
            Mode::Action(name) => format!("{name} is held at {step}"),
            mode => format!("{} at {step}", mode.name()),
        }
    }

    fn point(&self, after: bool) -> Option<IoPoint> {
        let (call, file) = self.step.as_ref()?.call()?;
        Some(IoPoint { file: Some(file.to_owned()), nth: self.nth, after, ..IoPoint::after(call) })
    }
}

impl Script<'_> {
    /// The user's fault that permits this one, if any does.
    pub fn permit(&self, injection: &Injection) -> Option<Target> {
        let (call, is_first) = (injection.call(), injection.nth == 1);
        let is_unused = self.situation.state == State::FirstStart;
        match (&injection.mode, call) {
            (Mode::Exact(state), _) => self.permit_state(state),
            (_, Some(_)) if !self.planner.has_disks => None,
            (Mode::CrashBefore, None) => None,
            (Mode::CrashBefore, _) => self.crash_at_call(),
            (Mode::CrashAfter, None) => self.crash(),
            (Mode::CrashAfter, _) => self.crash_at_call().or_else(|| self.crash().filter(|_| is_first)),
            (Mode::PowerLoss, _) | (Mode::PartialLoss, Some(_)) => self.power_failure(),
            (Mode::Blackout, _)
                if injection.step.is_none() && self.nodes().len() > 1 && !self.draft.limits_crashes() =>
            {
                self.allowed(&["power-failure"])
            }
            (Mode::Error, Some(Call::Sync)) => self.allowed(&["fsync-error"]),
            (Mode::Error, Some(Call::Write | Call::Create | Call::Mkdir | Call::Allocate)) => {
                self.allowed(&["disk-full"])
            }
            _ if is_unused || !is_first && call.is_some() => None,
            (Mode::Stall, Some(_)) => self.allowed(&["stall-at-io", "pause"]),
            (Mode::Stall, None) => self.allowed(&["pause"]),
            (Mode::Cut(_), _) => self.allowed(&["partition"]),
            (Mode::Action(_), Some(_)) => self.allowed(&["stall-at-io"]),
            (Mode::Action(_), None) => self.allowed(&["action"]),
            (Mode::PartialLoss | Mode::Blackout | Mode::Error, _) => None,
        }
    }

    /// How long a stall or a cut lasts: beyond an election and a lease, if there are any, us.
    pub fn outage_us(&self) -> u64 {
        let setting = self.draft.setting;
        let lease_ms = if setting.asks == Ask::Acquire { setting.features.lease_ms.unwrap_or(LEASE_MS) } else { 0 };
        self.draft.percent(if self.planner.setting.nodes.len() > 1 { ABSENCE + 60 } else { 100 }).max(3_000 * lease_ms)
    }

    /// Lets a fault wait for its step, before the situation begins. Returns its id.
    pub fn arm(&mut self, injection: &Injection) -> Option<u32> {
        let (Mode::Action(name), node) = (&injection.mode, self.victim.clone()) else {
            return injection.step.is_some().then(|| self.inject(injection));
        };
        let stall = injection.point(false).map(|at| Kind::StallAtIo {
            node: node.clone(),
            at,
            stall_us: self.outage_us() * 3 / 2,
            crash: None,
        });
        let stall = stall.map(|kind| self.add(self.now(), None, kind));
        let action = self.act(name, &node);
        if stall.is_some() {
            self.wait(Condition::Fault(action), stall);
        }
        stall.or(Some(action))
    }

    /// Adds a fault other than an action. Returns its id.
    pub fn inject(&mut self, injection: &Injection) -> u32 {
        let target = self.permit(injection).expect("only permitted items are listed");
        if let Mode::Exact(state) = &injection.mode {
            return self.inject_state(state, target);
        }
        let keep_ppm = if injection.mode == Mode::PartialLoss {
            400_000 + (mix(self.draft.plan.seed, &[]) % 500_000) as u32
        } else {
            0
        };
        if let Some((aim, kind)) = self.at_call(injection, &target, keep_ppm) {
            return self.add(self.at_first_call(), aim, kind);
        }
        let node = self.victim.clone();
        let kind = match (&injection.mode, target.fault.name) {
            (Mode::Cut(direction), _) => self.partition(&target, &[node], *direction, PartitionMode::Drop),
            (Mode::Blackout, _) => Kind::PowerFailure { nodes: self.nodes().to_vec(), keep_ppm, wait_us: 0 },
            (_, "power-failure") => Kind::PowerFailure { nodes: vec![node], keep_ppm, wait_us: 0 },
            (_, "lose-unsynced") => Kind::LoseUnsynced { node, keep_ppm, wait_us: 0, new_file: false },
            (_, "pause") => Kind::Pause { node },
            (_, "restart") => Kind::Restart { node },
            _ => Kind::Kill { node },
        };
        let when = injection.step.as_ref().map_or(self.now(), |step| match Behaviour::parse(&step.event) {
            Some(Behaviour::Burst(_)) => self.at(&Behaviour::Burst(injection.nth).to_string()),
            _ => self.at(&step.event),
        });
        self.add(when, target.aim, kind)
    }

    /// The fault as one that the disk itself injects, at exactly its call; `None` if it can only follow its step.
    fn at_call(&self, injection: &Injection, target: &Target, keep_ppm: u32) -> Option<(Option<Aim>, Kind)> {
        let is_sync = injection.call()? == Call::Sync;
        let at = injection.point(injection.mode == Mode::CrashAfter || injection.mode.loses_data() && !is_sync)?;
        let (node, power) = (self.victim.clone(), Crash::PowerFailure { keep_ppm });
        let kind = match (&injection.mode, target.fault.name) {
            _ if target.aim.as_ref().is_some_and(|aim| aim.process.is_some()) => return None,
            (Mode::CrashBefore | Mode::CrashAfter, _) => Kind::CrashAtIo { node, at, crash: Crash::Kill },
            (Mode::PowerLoss, _) if is_sync && self.allowed(&["stall-at-io"]).is_some() => {
                Kind::StallAtIo { node, at, stall_us: ANSWERING_US, crash: Some(power) }
            }
            (Mode::PowerLoss | Mode::PartialLoss, _) => Kind::CrashAtIo { node, at, crash: power },
            (_, "stall-at-io") => Kind::StallAtIo { node, at, stall_us: self.outage_us(), crash: None },
            (Mode::Error, _) => {
                let kind = if is_sync {
                    Kind::FsyncError { node, count: None, file: None }
                } else {
                    Kind::DiskFull { node, free_bytes: 0 }
                };
                return Some((Some(Aim { at: Some(at), ..target.aim.clone().unwrap_or_else(|| Aim::at("")) }), kind));
            }
            _ => return None,
        };
        Some((target.aim.clone(), kind))
    }
}
