//! The way of a call through a disk: it may be held for a fault, takes its time, and then fails or has its effect.
//!
//! Nothing here blocks. A call that has to wait is stored, so the other threads of its node go on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use serde_json::Value;
use temblor_workloads::plan::Call;

use super::DiskSettings;
use super::incomplete::IncompleteFiles;
use super::injection::{Effect, Failure, Injection, Io, Origin, Subject};
use super::points::CrashPoints;
use super::retries::Retries;
use super::state::DiskState;
use crate::host::info::available_memory;
use crate::host::size::shown;
use crate::testbed::disk::model::{Footprint, PAGE, Result, Tear, Volume};

/// The memory that the host has to keep, and by how much a disk may grow until that is checked again, in bytes.
const HOST_RESERVE: u64 = 256_000_000;
const GROWTH: u64 = 16_000_000;
/// The most different calls that wait to be taken.
const CALLS_MAX: usize = 1_000;

/// The effect of a call, unless it gets an error. If it or its answer is dropped, the call fails with EIO.
pub(super) type Job = Box<dyn FnOnce(Result<&mut Volume>) -> Answer + Send>;
pub(super) type Answer = Box<dyn FnOnce() + Send>;

/// What a disk reports by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// It stands still at the call of this fault, until its node is killed.
    Stopped(u32),
    /// This fault has made a call fail for the first time.
    Failed(u32),
    /// The calls that have failed so far have left no file incomplete.
    Intact,
    /// It stands still for good, because it would take too much memory; the words follow its name.
    Overflowed(String),
}

pub(super) struct Server {
    state: Mutex<State>,
    ticks: Arc<Condvar>,
}

pub(super) struct State {
    pub volume: Volume,
    /// The paths of the files that temblor has written.
    pub protected: Arc<BTreeSet<String>>,
    /// Its crash points, if they are recorded.
    pub points: Option<CrashPoints>,
    /// The number of the current mount.
    pub life: u64,
    pub notices: Vec<Notice>,
    /// How often each file has got each call, until somebody takes that.
    pub calls: BTreeMap<(Call, String), u64>,
    pub peak_memory: u64,
    /// The pages that this life has read, if anybody asks, and whether it has made any call.
    pub footprint: Option<Footprint>,
    pub is_used: bool,
    /// What the coming power failures have to tear, by their faults.
    pub tears: BTreeMap<u32, Tear>,
    retries: Retries,
    incomplete: IncompleteFiles,
    settings: DiskSettings,
    mode: Mode,
    has_power: bool,
    faults: BTreeMap<u32, Injection>,
    /// The calls that came while the disk stood still.
    held: Vec<Pending>,
    /// The call that each fault has caught.
    caught: BTreeMap<u32, Pending>,
    timers: BTreeMap<(Instant, u64), Timer>,
    timers_set: u64,
    begun: Instant,
    ticks: Arc<Condvar>,
    wake: Box<dyn Fn() + Send>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Serving,
    /// It holds every call.
    Still,
    /// Its node is dying or down, so no call is held.
    Released,
    Closed,
}

struct Pending {
    io: Option<Io>,
    job: Job,
    stage: Stage,
    /// The fault that catches it after its effect.
    fault: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    New,
    /// The faults have counted it.
    Counted,
    /// Its time is over.
    Due,
}

enum Timer {
    Call(Pending),
    Stall(u32),
}

impl Server {
    pub fn new(settings: DiskSettings, wake: Box<dyn Fn() + Send>) -> Self {
        let ticks = Arc::new(Condvar::new());
        let state = State {
            volume: Volume::new(settings.profile),
            protected: Arc::default(),
            points: None,
            life: 0,
            notices: Vec::new(),
            calls: BTreeMap::new(),
            peak_memory: 0,
            footprint: None,
            is_used: false,
            tears: BTreeMap::new(),
            retries: Retries::default(),
            incomplete: IncompleteFiles::default(),
            settings,
            mode: Mode::Released,
            has_power: true,
            faults: BTreeMap::new(),
            held: Vec::new(),
            caught: BTreeMap::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            begun: Instant::now(),
            ticks: Arc::clone(&ticks),
            wake,
        };
        Self { state: Mutex::new(state), ticks }
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        // A panic ends the controller anyway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Continues calls when their time is over, until the disk is closed.
    pub fn keep_time(&self) {
        let mut state = self.lock();
        while state.mode != Mode::Closed {
            let next =
                state.timers.first_key_value().map(|((due, _), _)| due.saturating_duration_since(Instant::now()));
            if next == Some(Duration::ZERO) {
                let (_, timer) = state.timers.pop_first().expect("it was just seen");
                state.expire(timer);
                continue;
            }
            let waited = self.ticks.wait_timeout(state, next.unwrap_or(Duration::from_secs(3_600)));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl State {
    /// Takes a call from the mount with this number.
    pub fn call(&mut self, life: u64, io: Option<Io>, job: Job) {
        if life == self.life {
            self.is_used = true;
            self.advance(Pending { io, job, stage: Stage::New, fault: None });
        }
    }

    pub fn copy(&self) -> DiskState {
        DiskState { volume: self.volume.clone(), protected: Arc::clone(&self.protected) }
    }

    /// Takes the files of a copy, whose time goes on.
    pub fn restore(&mut self, copy: DiskState) {
        self.begun = Instant::now().checked_sub(copy.volume.age()).expect("this host has served it for so long");
        (self.volume, self.protected) = (copy.volume, copy.protected);

        // A copy does not say which of its files are incomplete.
        self.incomplete.assume_loss();
    }

    /// The memory of its files, and of its crash points, in bytes.
    pub fn memory(&self) -> u64 {
        self.volume.memory() + self.points.as_ref().map_or(0, CrashPoints::memory)
    }

    pub fn begin_life(&mut self) -> u64 {
        (self.retries, self.is_used) = Default::default();
        if let Some(mut points) = self.points.take() {
            points.restart(self.copy());
            self.points = Some(points);
        }
        (self.life, self.mode, self.has_power) = (self.life + 1, Mode::Serving, true);
        self.life
    }

    pub fn cut_power(&mut self) {
        if self.mode == Mode::Serving {
            self.stand_still();
        } else if self.mode == Mode::Released && self.has_power {
            self.volume.advance(self.begun.elapsed());
        }
        self.has_power = false;
    }

    /// Ends all calls that wait. Without a power failure they have their effect, except for those that a fault has caught.
    pub fn release(&mut self, life: u64) {
        if life != self.life || self.mode == Mode::Closed {
            return;
        }
        self.mode = Mode::Released;
        self.faults.values_mut().for_each(Injection::let_go);
        // What a process has written to a mapped file is the kernel's, and survives a kill.
        let caught = std::mem::take(&mut self.caught).into_values();
        let mut waiting: Vec<Pending> =
            caught.filter(|call| call.io.as_ref().is_some_and(|io| io.origin == Origin::Mapping)).collect();
        waiting.append(&mut self.delayed());
        self.timers.clear();
        waiting.append(&mut self.held);
        waiting.into_iter().for_each(|call| self.advance(call));
    }

    pub fn end_life(&mut self) {
        self.release(self.life);
        self.life += 1;
        if self.has_power {
            self.volume.unmount();
        }
    }

    pub fn close(&mut self) {
        self.has_power = false;
        self.release(self.life);
        self.mode = Mode::Closed;
        self.ticks.notify_one();
    }

    pub fn begin(&mut self, fault: u32, injection: Injection) {
        match injection.effect {
            Effect::Full { room } => self.volume.room = Some(self.volume.room.map_or(room, |left| left.min(room))),
            Effect::Error { call: None, .. } => self.volume.outdate_caches(),
            _ => {}
        }
        self.faults.insert(fault, injection);
    }

    pub fn end(&mut self, fault: u32) -> Option<Value> {
        self.end_stall(fault);
        let injection = self.faults.remove(&fault)?;
        if matches!(injection.effect, Effect::Slow { .. }) {
            self.delayed().into_iter().for_each(|call| self.advance(call));
        }
        self.tears.extend(injection.tear.map(|tear| (fault, tear)));
        let evidence = injection.evidence();
        if !self.faults.values().any(|other| matches!(other.effect, Effect::Full { .. })) {
            self.volume.room = None;
        }
        self.report_repair();
        evidence
    }

    fn advance(&mut self, mut call: Pending) {
        match self.mode {
            Mode::Still => return self.held.push(call),
            Mode::Released if self.has_power => (call.stage, call.fault) = (Stage::Due, None),
            Mode::Released | Mode::Closed => return,
            Mode::Serving => {}
        }
        if let (Stage::New, Some(io)) = (call.stage, &call.io) {
            call.stage = Stage::Counted;
            let seen = io
                .call
                .filter(|_| self.calls.len() < CALLS_MAX)
                .and_then(|its| Some((its, io.paths(&self.volume).pop()?)));
            seen.into_iter().for_each(|seen| *self.calls.entry(seen).or_default() += 1);
            let mut faults = self.faults.iter_mut();
            match faults.find_map(|(fault, of)| Some((*fault, of.catches(io, &self.volume)?))) {
                Some((fault, true)) => call.fault = Some(fault),
                Some((fault, false)) => return self.catch(fault, call),
                None => {}
            }
        }
        if let (Stage::Counted, Some(io)) = (call.stage, &call.io) {
            call.stage = Stage::Due;
            let usual = if io.call == Some(Call::Sync) && !io.is_idle(&self.volume) {
                self.settings.sync
            } else {
                Duration::ZERO
            };
            let time = self.faults.values_mut().fold(usual, |time, fault| time + fault.delays(io, &self.volume));
            if !time.is_zero() {
                return self.after(time, Timer::Call(call));
            }
        }
        let answer = self.carry_out(call.io.as_ref(), call.job);
        let answer = Pending { io: None, job: Box::new(|_| answer), stage: Stage::Due, fault: None };
        match call.fault {
            Some(fault) => self.catch(fault, answer),
            None => (answer.job)(Ok(&mut self.volume))(),
        }
    }

    fn carry_out(&mut self, io: Option<&Io>, job: Job) -> Answer {
        self.volume.advance(self.begun.elapsed());
        if let Some((io, mut points)) = io.and_then(|io| Some((io, self.points.take()?))) {
            points.take(io, &self.volume, || self.copy());
            self.points = Some(points);
        }
        if let (Some(footprint), Some(Io { call: None, subject: Subject::Inode(ino), bytes, .. })) =
            (&mut self.footprint, io)
        {
            footprint.extend((bytes.start / PAGE..bytes.end.div_ceil(PAGE)).map(|page| (*ino, page)));
        }
        if let Some(error) = io.and_then(|io| self.retries.error_for(io)) {
            self.record_failure(io);
            return job(Err(error));
        }
        let mut faults = self.faults.iter_mut().filter(|_| self.mode == Mode::Serving);
        let failure =
            faults.find_map(|(id, of)| Some((*id, of.fails(io?, &mut self.volume, &self.protected, &self.retries)?)));
        if let Some(io) = io.filter(|_| !self.faults.is_empty()) {
            self.retries.observe(io, failure.as_ref().map(|(_, failure)| failure));
        }
        failure.iter().filter(|(_, how)| !matches!(how, Failure::Unseen)).for_each(|(fault, _)| self.failed(*fault));
        let answer = match failure {
            Some((_, Failure::Whole(error))) => {
                self.record_failure(io);
                return job(Err(error));
            }
            Some((_, Failure::Unseen)) => return job(Err(Errno::EIO)),
            Some((_, Failure::NoRoom)) => {
                let room = self.volume.room.replace(0);
                let answer = job(Ok(&mut self.volume));
                self.volume.room = room;
                answer
            }
            None => job(Ok(&mut self.volume)),
        };
        if let Some(ino) = self.volume.refused.take() {
            let full = self.faults.iter_mut().filter(|(_, of)| matches!(of.effect, Effect::Full { .. }));
            let path = self.volume.path(ino);
            let faults: Vec<u32> = full.map(|(fault, of)| (of.count(path.clone()), *fault).1).collect();
            faults.into_iter().for_each(|fault| self.failed(fault));
            self.record_failure(io);
        } else if let Some(io) = io {
            self.incomplete.record_success(io);
            self.report_repair();
        }
        self.check_memory();
        answer
    }

    fn record_failure(&mut self, io: Option<&Io>) {
        match io {
            Some(io) => self.incomplete.record_failure(io, &self.volume),
            None => self.incomplete.assume_loss(),
        }
    }

    /// Reports that the files are intact again. A fault announces only its first error, so this has to wait for its end.
    fn report_repair(&mut self) {
        if !self.faults.values().any(Injection::has_caused_error) && self.incomplete.take_repair(&self.volume) {
            self.notify(Notice::Intact);
        }
    }

    /// The harness has to know of an error before the node can exit because of it.
    fn failed(&mut self, fault: u32) {
        self.points.iter_mut().for_each(CrashPoints::fail);
        if self.faults.get(&fault).is_some_and(|fault| fault.calls == 1) {
            self.notify(Notice::Failed(fault));
        }
    }

    fn catch(&mut self, fault: u32, mut call: Pending) {
        call.fault = None;
        let Some(stall) = self.faults.get_mut(&fault).and_then(Injection::hold) else { return self.advance(call) };
        self.caught.insert(fault, call);
        if stall.is_zero() { self.end_stall(fault) } else { self.after(stall, Timer::Stall(fault)) }
    }

    fn end_stall(&mut self, fault: u32) {
        match self.faults.get_mut(&fault).and_then(Injection::stop_holding) {
            Some(true) => {
                self.stand_still();
                self.notify(Notice::Stopped(fault));
            }
            Some(false) => self.caught.remove(&fault).into_iter().for_each(|call| self.advance(call)),
            None => {}
        }
    }

    /// Takes the calls that wait for their time.
    fn delayed(&mut self) -> Vec<Pending> {
        let mut calls = Vec::new();
        for (due, timer) in std::mem::take(&mut self.timers) {
            match timer {
                Timer::Call(call) => calls.push(call),
                stall => drop(self.timers.insert(due, stall)),
            }
        }
        calls
    }

    fn expire(&mut self, timer: Timer) {
        match timer {
            Timer::Call(call) => self.advance(call),
            Timer::Stall(fault) => self.end_stall(fault),
        }
    }

    fn after(&mut self, time: Duration, timer: Timer) {
        self.timers_set += 1;
        self.timers.insert((Instant::now() + time, self.timers_set), timer);
        self.ticks.notify_one();
    }

    fn stand_still(&mut self) {
        if self.mode == Mode::Serving {
            self.volume.advance(self.begun.elapsed());
            self.mode = Mode::Still;
        }
    }

    /// An error would be a fault that the plan does not have, so the disk stops instead.
    fn check_memory(&mut self) {
        while self.memory() > self.settings.limit / 2 && self.points.as_mut().is_some_and(CrashPoints::thin) {}
        let (memory, limit) = (self.memory(), self.settings.limit);
        let has_grown = memory / GROWTH > self.peak_memory / GROWTH;
        self.peak_memory = self.peak_memory.max(memory);
        let why = if memory > limit {
            format!(
                "outgrew its limit of {}; `limit` under [disk] in a description, or `limit_bytes` in a plan, raises it",
                shown(limit)
            )
        } else if has_grown && available_memory().is_some_and(|left| left < HOST_RESERVE) {
            format!("took {}, and this host has hardly any memory left", shown(memory))
        } else {
            return;
        };
        self.stand_still();
        self.has_power = false;
        self.notify(Notice::Overflowed(why));
    }

    fn notify(&mut self, notice: Notice) {
        self.notices.push(notice);
        (self.wake)();
    }
}
