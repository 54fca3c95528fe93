//! Takes each file system call of a node through its served disk, and applies the disk's faults on the way.
//!
//! A call has an [`Io`] that describes it, and an [`Operation`] that performs it on the [`Volume`]. First a fault may
//! trap the call, to stall or crash the node there. Then the call waits for the disk's latency, and finally it fails or
//! has its effect. Nothing here blocks: a call that has to wait is stored, so the other threads of its node go on.
//!
//! The executor calls `begin_incarnation` when the node starts, and `begin` and `end` for each fault. To stop the node,
//! it calls `cut_power` (only for a power failure), `release`, and then `end_incarnation`. Meanwhile FUSE threads enter
//! through `State::call`, and the timer thread runs `run_timers`. Both lead to `State::advance`, whose last stage,
//! `execute`, is in `execution`. `Volume::advance` is unrelated: it runs the background writeback up to a time.

mod execution;

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;
use temblor_workloads::plan::Call;

use super::DiskSettings;
use super::incomplete::IncompleteFiles;
use super::injection::{AfterStall, Effect, Injection, Io, Origin, TrapTiming};
use super::points::CrashPoints;
use super::protected::Protected;
use super::retries::Retries;
use super::state::DiskState;
use crate::testbed::disk::model::{Footprint, Result, Tear, Volume};

/// The most entries in [`State::calls`].
const CALLS_MAX: usize = 1_000;

/// The effect of a call, unless it gets an error. If it or its answer is dropped, the call fails with EIO.
pub(super) type Operation = Box<dyn FnOnce(Result<&mut Volume>) -> SendReply + Send>;
/// Sends the reply of a call to the kernel.
pub(super) type SendReply = Box<dyn FnOnce() + Send>;

/// What a disk reports by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The disk has frozen at the call that this fault trapped, until its node is killed.
    Stopped(u32),
    /// This fault has made a call fail for the first time.
    Failed(u32),
    /// No file is incomplete because of a failed call. The program may have deleted, truncated or rewritten such files.
    Intact,
    /// The disk has frozen for good, because it would take too much memory. The text follows its name in a message.
    Overflowed(String),
}

/// A disk's state, shared between its FUSE threads, its timer thread and the executor.
pub(super) struct Server {
    state: Mutex<State>,
    /// Wakes the timer thread.
    timer_wakeup: Arc<Condvar>,
}

/// The files, the faults and the waiting calls of one disk.
pub(super) struct State {
    pub volume: Volume,
    /// The paths of the files that temblor itself has written. Faults that fail a series of reads or syncs spare them.
    pub protected: Arc<Protected>,
    /// The disk's crash points, if they are recorded.
    pub points: Option<CrashPoints>,
    /// The number of the current incarnation. Each has its own mount.
    pub incarnation: u64,
    /// The notices that the executor has yet to take.
    pub notices: Vec<Notice>,
    /// The number of calls by kind and path, since the map was last taken.
    pub calls: BTreeMap<(Call, String), u64>,
    /// The highest value of [`Self::memory`] so far.
    pub peak_memory: u64,
    /// The pages that this incarnation has read, if they are recorded.
    pub footprint: Option<Footprint>,
    /// Whether this incarnation has made any call.
    pub is_used: bool,
    /// Whether a program has asked for a sync.
    pub has_synced: bool,
    /// The files that the coming power failures have to leave partly written, by their faults.
    pub tears: BTreeMap<u32, Tear>,
    /// Recognizes calls that repeat a failed one, and must fail too.
    retries: Retries,
    /// Tracks the files that failed calls have left incomplete.
    incomplete: IncompleteFiles,
    settings: DiskSettings,
    mode: Mode,
    has_power: bool,
    /// The faults in force, by their ids.
    faults: BTreeMap<u32, Injection>,
    /// The calls that came while the disk was frozen.
    calls_while_frozen: Vec<Pending>,
    /// The call that each fault has trapped.
    trapped_calls: BTreeMap<u32, Pending>,
    /// The timers by their due times, with the count `timers_created` to break ties.
    timers: BTreeMap<(Instant, u64), Timer>,
    timers_created: u64,
    /// The zero of the volume's clock.
    clock_zero: Instant,
    timer_wakeup: Arc<Condvar>,
    /// Wakes the executor when there is a new notice.
    wake: Box<dyn Fn() + Send>,
}

/// What the disk does with new calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Serving,
    /// The disk holds every call.
    Frozen,
    /// The node is dying or down, so no call is held. Calls have their effect at once, or fail if the power is off.
    Released,
    Closed,
}

/// A call that has not been answered yet.
struct Pending {
    /// The call as the faults see it; `None` for one that no fault can hit, such as a lookup.
    io: Option<Io>,
    operation: Operation,
    stage: Stage,
    /// The fault that traps the call after its effect.
    trap_after_effect: Option<u32>,
}

/// How far a call has come on its way to its effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    New,
    /// The faults have counted the call.
    Counted,
    /// The call needs no further delay.
    Due,
}

enum Timer {
    /// Ends the delay of a call.
    Call(Pending),
    /// Ends the stall of this fault.
    Stall(u32),
}

impl Server {
    pub(super) fn new(settings: DiskSettings, wake: Box<dyn Fn() + Send>) -> Self {
        let timer_wakeup = Arc::new(Condvar::new());
        let state = State {
            volume: Volume::new(settings.profile),
            protected: Arc::default(),
            points: None,
            incarnation: 0,
            notices: Vec::new(),
            calls: BTreeMap::new(),
            peak_memory: 0,
            footprint: None,
            is_used: false,
            has_synced: false,
            tears: BTreeMap::new(),
            retries: Retries::default(),
            incomplete: IncompleteFiles::default(),
            settings,
            mode: Mode::Released,
            has_power: true,
            faults: BTreeMap::new(),
            calls_while_frozen: Vec::new(),
            trapped_calls: BTreeMap::new(),
            timers: BTreeMap::new(),
            timers_created: 0,
            clock_zero: Instant::now(),
            timer_wakeup: Arc::clone(&timer_wakeup),
            wake,
        };
        Self { state: Mutex::new(state), timer_wakeup }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        // Poisoning is ignored, because a panic ends temblor anyway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Continues calls when their time is over, until the disk is closed.
    pub(crate) fn run_timers(&self) {
        let mut state = self.lock();
        while state.mode != Mode::Closed {
            let next =
                state.timers.first_key_value().map(|((due, _), _)| due.saturating_duration_since(Instant::now()));
            if next == Some(Duration::ZERO) {
                let (_, timer) = state.timers.pop_first().expect("it was just seen");
                state.expire(timer);
                continue;
            }
            let waited = self.timer_wakeup.wait_timeout(state, next.unwrap_or(Duration::from_secs(3_600)));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl State {
    /// Accepts a call from the mount with this number. A call from an earlier mount is dropped, and so fails.
    pub(crate) fn call(&mut self, incarnation: u64, io: Option<Io>, operation: Operation) {
        if incarnation == self.incarnation {
            self.is_used = true;
            self.has_synced |= io.as_ref().is_some_and(|io| io.call == Some(Call::Sync));
            self.advance(Pending { io, operation, stage: Stage::New, trap_after_effect: None });
        }
    }

    /// Accepts a call of a suite on the folder of its server. No fault sees it, and its effect is durable at once.
    pub(crate) fn call_from_suite(&mut self, incarnation: u64, operation: Operation) {
        if incarnation == self.incarnation {
            let last_change = self.volume.latest_change();
            // Lift the limit of a disk-full fault for this call.
            let room = self.volume.room.take();
            let send_reply = operation(Ok(&mut self.volume));
            self.volume.room = room;
            self.volume.sync_since(last_change);
            send_reply();
        }
    }

    pub(super) fn copy(&self) -> DiskState {
        DiskState { volume: self.volume.clone(), protected: Arc::clone(&self.protected) }
    }

    /// Replaces the files with those of a copy, and continues that copy's clock.
    pub(crate) fn restore(&mut self, copy: DiskState) {
        // Set the clock's zero back by the copy's age. The copy aged on this host, so that instant exists.
        self.clock_zero = Instant::now().checked_sub(copy.volume.age()).expect("this host has served it for so long");
        self.volume = copy.volume;
        self.protected = copy.protected;

        // A copy does not record which of its files are incomplete.
        self.incomplete.assume_loss();
    }

    /// The memory of the disk's files and crash points, in bytes.
    pub(super) fn memory(&self) -> u64 {
        self.volume.memory() + self.points.as_ref().map_or(0, CrashPoints::memory)
    }

    /// Begins to serve a new mount, and returns its number.
    pub(super) fn begin_incarnation(&mut self) -> u64 {
        self.retries = Retries::default();
        self.is_used = false;
        if let Some(mut points) = self.points.take() {
            // Record the files with which this incarnation begins among the crash points.
            points.restart(self.copy());
            self.points = Some(points);
        }

        self.incarnation += 1;
        self.mode = Mode::Serving;
        self.has_power = true;
        self.incarnation
    }

    /// Cuts the power: the volume's background writeback catches up to now, and no further call has an effect.
    pub(crate) fn cut_power(&mut self) {
        if self.mode == Mode::Serving {
            self.freeze();
        } else if self.mode == Mode::Released && self.has_power {
            self.volume.advance(self.clock_zero.elapsed());
        }
        self.has_power = false;
    }

    /// Ends all waiting calls, so that a killed node can exit. Unless the power has failed, they have their effect,
    /// except for those that a fault has trapped.
    pub(crate) fn release(&mut self, incarnation: u64) {
        if incarnation != self.incarnation || self.mode == Mode::Closed {
            return;
        }
        self.mode = Mode::Released;
        self.faults.values_mut().for_each(Injection::handle_kill);

        // Of the trapped calls, only writes of mapped pages go on: those pages belong to the kernel, so they survive a
        // kill.
        let trapped_calls = std::mem::take(&mut self.trapped_calls).into_values();
        let mut waiting: Vec<Pending> =
            trapped_calls.filter(|call| call.io.as_ref().is_some_and(|io| io.origin == Origin::Mapping)).collect();
        waiting.append(&mut self.take_delayed_calls());
        self.timers.clear();
        waiting.append(&mut self.calls_while_frozen);
        for call in waiting {
            self.advance(call);
        }
    }

    /// Ends the current mount. The number changes, so that late calls from that mount are rejected.
    pub(crate) fn end_incarnation(&mut self) {
        self.release(self.incarnation);
        self.incarnation += 1;
        // `unmount` completes synchronous writes and closes the files, which a power failure does not.
        if self.has_power {
            self.volume.unmount();
        }
    }

    pub(super) fn close(&mut self) {
        self.has_power = false;
        self.release(self.incarnation);
        self.mode = Mode::Closed;
        self.timer_wakeup.notify_one();
    }

    /// Begins a fault.
    pub(super) fn begin(&mut self, fault: u32, injection: Injection) {
        match injection.effect {
            // `room` is the number of free pages; `None` without a disk-full fault. The smallest limit applies.
            Effect::Full { room } => self.volume.room = Some(self.volume.room.map_or(room, |left| left.min(room))),
            // `call: None` means reads. They can fail only if they reach the disk, so make the kernel drop its cache.
            Effect::Error { call: None, .. } => self.volume.invalidate_caches(),
            _ => {}
        }
        self.faults.insert(fault, injection);
    }

    /// Ends a fault, and lets the calls that waited for it continue. Returns what the fault has done, if anything.
    pub(super) fn end(&mut self, fault: u32) -> Option<Value> {
        self.end_stall(fault);
        let injection = self.faults.remove(&fault)?;
        if matches!(injection.effect, Effect::Slow { .. }) {
            for call in self.take_delayed_calls() {
                self.advance(call);
            }
        }

        if let Some(tear) = injection.tear {
            self.tears.insert(fault, tear);
        }
        let evidence = injection.evidence();
        if !self.faults.values().any(|other| matches!(other.effect, Effect::Full { .. })) {
            self.volume.room = None;
        }
        // This sends `Notice::Intact` if the failed calls have left no file incomplete.
        self.report_repair();
        evidence
    }

    /// Takes a call through its remaining stages, until it is answered or has to wait.
    fn advance(&mut self, mut call: Pending) {
        match self.mode {
            Mode::Frozen => return self.calls_while_frozen.push(call),
            Mode::Released if self.has_power => {
                call.stage = Stage::Due;
                call.trap_after_effect = None;
            }
            // Without power the call is dropped, which fails it with EIO.
            Mode::Released | Mode::Closed => return,
            Mode::Serving => {}
        }

        // A fault may trap the call, either now or after its effect.
        if let (Stage::New, Some(io)) = (call.stage, &call.io) {
            call.stage = Stage::Counted;
            self.count_call(io);
            let mut faults = self.faults.iter_mut();
            match faults.find_map(|(id, fault)| Some((*id, fault.try_trap(io, &self.volume)?))) {
                Some((fault, TrapTiming::AfterEffect)) => call.trap_after_effect = Some(fault),
                Some((fault, TrapTiming::BeforeEffect)) => return self.hold_call(fault, call),
                None => {}
            }
        }

        // The call waits for the disk's latency.
        if let (Stage::Counted, Some(io)) = (call.stage, &call.io) {
            call.stage = Stage::Due;
            let time = self.latency(io);
            if !time.is_zero() {
                return self.set_timer(time, Timer::Call(call));
            }
        }

        let send_reply = self.execute(call.io.as_ref(), call.operation);
        match call.trap_after_effect {
            // The effect has happened, so the fault holds a call that only replies.
            Some(fault) => self.hold_call(
                fault,
                Pending { io: None, operation: Box::new(|_| send_reply), stage: Stage::Due, trap_after_effect: None },
            ),
            None => send_reply(),
        }
    }

    /// Counts a call in `calls`, unless it is a read.
    fn count_call(&mut self, io: &Io) {
        if let Some(call) = io.call
            && self.calls.len() < CALLS_MAX
            && let Some(path) = io.paths(&self.volume).pop()
        {
            *self.calls.entry((call, path)).or_default() += 1;
        }
    }

    /// How long a call takes: the disk's usual time if it is a sync with work to do, plus what the faults add.
    fn latency(&mut self, io: &Io) -> Duration {
        let mut time = Duration::ZERO;
        if io.call == Some(Call::Sync) && !io.has_nothing_to_sync(&self.volume) {
            time = self.settings.sync;
        }
        for fault in self.faults.values_mut() {
            time += fault.added_delay(io, &self.volume);
        }
        time
    }

    /// Holds a call for the stall time of the fault that trapped it. If that fault has ended, the call goes on.
    fn hold_call(&mut self, fault: u32, mut call: Pending) {
        call.trap_after_effect = None;
        let Some(stall) = self.faults.get_mut(&fault).and_then(Injection::hold) else { return self.advance(call) };
        self.trapped_calls.insert(fault, call);
        if stall.is_zero() { self.end_stall(fault) } else { self.set_timer(stall, Timer::Stall(fault)) }
    }

    /// Ends a fault's stall, if it has one: the disk freezes for the crash, or the trapped call goes on.
    fn end_stall(&mut self, fault: u32) {
        match self.faults.get_mut(&fault).and_then(Injection::stop_holding) {
            Some(AfterStall::Crash) => {
                self.freeze();
                self.notify(Notice::Stopped(fault));
            }
            Some(AfterStall::Resume) => {
                if let Some(call) = self.trapped_calls.remove(&fault) {
                    self.advance(call);
                }
            }
            None => {}
        }
    }

    /// Removes the delayed calls from the timers, and returns them. Stalls stay.
    fn take_delayed_calls(&mut self) -> Vec<Pending> {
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

    fn set_timer(&mut self, time: Duration, timer: Timer) {
        self.timers_created += 1;
        self.timers.insert((Instant::now() + time, self.timers_created), timer);
        self.timer_wakeup.notify_one();
    }

    fn freeze(&mut self) {
        if self.mode == Mode::Serving {
            self.volume.advance(self.clock_zero.elapsed());
            self.mode = Mode::Frozen;
        }
    }

    fn notify(&mut self, notice: Notice) {
        self.notices.push(notice);
        (self.wake)();
    }
}
