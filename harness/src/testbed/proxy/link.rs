//! A link: one ordered pair of nodes. It decides the fate of frames and counts them.
//!
//! Control and connections meet here. Control changes the state in one step and notifies it the notifiers of the connections; a
//! connection asks about each frame that it reads. Neither ever waits for the other, so a heal can't hang because of a paused
//! receiver, and the state is never borrowed across an `await`.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};

use temblor_workloads::link::{ActiveFault, Decision, FaultEffect, Frame};
use temblor_workloads::plan::PartitionMode;

use super::buffer::{Buffer, Release};
use super::counters::{LinkCounters, LinkTotals};
use super::frames;
use super::framing::FrameFormat;
use super::notifier::{BreakCause, Notifier};
use super::policy::{Marks, Policy};
use super::queue::{After, Gate, Label};
use super::room::Room;
use super::target::Target;
use super::trace::{FrameFate, Trace, TraceEntry, ends};
use crate::host::clock::RunClock;

/// The state that all links of a network share.
#[derive(Debug)]
pub struct SharedState {
    /// The seed of all random decisions.
    pub seed: u64,
    /// The run's clock.
    pub clock: RunClock,
    /// The trace.
    pub trace: Trace,
    /// The buffer for every read; its content is processed before anything else runs.
    pub scratch: RefCell<Vec<u8>>,
    /// The capacity of the queue of one connection, in bytes.
    pub queue_max: usize,
    /// Whether a task of the network has panicked.
    pub panicked: Cell<bool>,
    /// The format of a frame.
    pub framing: FrameFormat,
    /// The number of connections on all links.
    pub room: Room,
}

impl SharedState {
    fn count(&self, run: &[u8]) -> u64 {
        frames::count(self.framing, run)
    }
}

/// Complete frames from a single read.
#[derive(Clone, Copy, Debug)]
pub struct FrameBatch<'r> {
    /// The frames, one after the other.
    pub frames: &'r [u8],
    /// When they were read, in ns.
    pub in_ns: u64,
}

/// How frames left.
#[derive(Clone, Copy, Debug)]
pub struct Departure {
    /// When they were written, in ns.
    pub out_ns: u64,
    /// Whether they had waited for the receiver.
    pub stalled: bool,
}

/// One end of a link.
#[derive(Clone, Copy, Debug)]
pub struct LinkEnd<'n> {
    /// The node's position.
    pub at: usize,
    /// Its name.
    pub name: &'n str,
}

/// One ordered pair of nodes.
pub struct ProxyLink {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// Where the receiver listens.
    pub target: Rc<Target>,
    /// What all links share.
    pub network: Rc<SharedState>,
    /// The opposite link, if a connection carries frames in both directions.
    pub back: OnceCell<Weak<ProxyLink>>,
    ends: Box<[u8]>,
    state: RefCell<State>,
    notifiers: RefCell<Vec<Rc<Notifier>>>,
    seen: RefCell<Vec<FrameCallback>>,
}

/// The function to call when a watched frame arrives.
pub type FrameCallback = Box<dyn FnOnce()>;

#[derive(Default)]
struct State {
    policy: Policy,
    watches: Vec<Watch>,
    counters: LinkCounters,
}

/// A frame anchor.
struct Watch {
    key: Box<[u8]>,
    /// The number of frames with this key that must still arrive.
    missing: u64,
    call: FrameCallback,
}

impl ProxyLink {
    /// A link without faults; `target` is the receiver's address.
    pub fn new(from: LinkEnd<'_>, to: LinkEnd<'_>, network: Rc<SharedState>, target: Rc<Target>) -> Self {
        let ends = ends(from.name, to.name);
        let (state, notifiers, seen) = (RefCell::default(), RefCell::default(), RefCell::default());
        Self { from: from.at, to: to.at, target, network, back: OnceCell::new(), ends, state, notifiers, seen }
    }

    /// Begins a fault. If it resets connections, the open ones break; if it leaves them half open, the receivers' sides close.
    pub fn apply(&self, fault: ActiveFault) {
        let (id, effect) = (fault.id, fault.effect);
        self.state.borrow_mut().policy.add(fault);
        match effect {
            FaultEffect::Cut(PartitionMode::Reset) => {
                let broken = self.break_connections(BreakCause::Fault(id));
                self.state.borrow_mut().policy.close(id, broken);
            }
            FaultEffect::HalfOpen => {
                let notifiers = self.notifiers.borrow();
                let open = notifiers.iter().filter(|notifier| notifier.cause().is_none());
                let closed = open.map(|notifier| notifier.set_half_open(id)).count() as u64;
                self.state.borrow_mut().policy.close(id, closed);
            }
            _ => self.notify(),
        }
    }

    /// Ends a fault. Returns its effects, or `None` if it did not affect this link. Connections release its frames, and senders
    /// learn that their connections are gone.
    pub fn lift(&self, id: u32) -> Option<Marks> {
        let marks = self.state.borrow_mut().policy.remove(id)?;
        for notifier in &*self.notifiers.borrow() {
            if notifier.half_open() == Some(id) { notifier.doom(BreakCause::Fault(id)) } else { notifier.notify() }
        }
        Some(marks)
    }

    /// The faults in force.
    pub fn faults(&self) -> Vec<u32> {
        self.state.borrow().policy.ids().collect()
    }

    /// Calls `call` when the `nth` frame with this key from now on has been read, counted from 1.
    pub fn watch(&self, key: &str, nth: u64, call: FrameCallback) {
        assert!(nth > 0, "occurrences are counted from 1");
        self.state.borrow_mut().watches.push(Watch { key: key.as_bytes().into(), missing: nth, call });
    }

    /// Breaks every open connection. Returns their number.
    pub fn break_connections(&self, cause: BreakCause) -> u64 {
        let notifiers = self.notifiers.borrow();
        notifiers.iter().for_each(|notifier| notifier.doom(cause));
        notifiers.len() as u64
    }

    /// The link's counters.
    pub fn counters(&self) -> LinkCounters {
        self.state.borrow().counters.clone()
    }

    /// Changes the counters.
    pub fn count(&self, count: impl FnOnce(&mut LinkTotals)) {
        count(&mut self.state.borrow_mut().counters.tally);
    }

    /// Registers a new connection. Returns its notifier.
    pub fn enter(&self) -> Rc<Notifier> {
        let notifier = Rc::new(Notifier::default());
        let half_open = self.state.borrow().policy.half_open();
        half_open.into_iter().for_each(|fault| notifier.set_half_open(fault));
        self.notifiers.borrow_mut().push(Rc::clone(&notifier));
        notifier
    }

    /// Removes a connection.
    pub fn leave(&self, notifier: &Rc<Notifier>) {
        self.notifiers.borrow_mut().retain(|other| !Rc::ptr_eq(other, notifier));
    }

    /// Whether every frame passes.
    pub fn is_clear(&self) -> bool {
        self.state.borrow().policy.is_clear()
    }

    /// Whether every frame is lost.
    pub fn loses_all(&self) -> bool {
        self.state.borrow().policy.loses_all()
    }

    /// Counts complete frames that were read, whatever their fate.
    pub fn arrived(&self, run: &[u8]) {
        let state = &mut *self.state.borrow_mut();
        state.counters.tally.frames_in += self.network.count(run);
        state.counters.tally.bytes_in += run.len() as u64;
        if !state.watches.is_empty() {
            let calls = sniff(&mut state.watches, self.network.framing, run);
            self.seen.borrow_mut().extend(calls);
        }
    }

    /// Calls the functions that waited for these frames. The caller must not borrow anything of the network, because they may
    /// begin a fault.
    pub fn call_watchers(&self) {
        let calls = std::mem::take(&mut *self.seen.borrow_mut());
        calls.into_iter().for_each(|call| call());
    }

    /// Decides the fate of complete frames, and queues those that continue or wait. Returns why the connection must break, if
    /// it must.
    pub fn admit(&self, run: FrameBatch<'_>, buffer: &mut Buffer) -> Result<(), BreakCause> {
        let mut outcome = Ok(());
        self.decide(run, |frame, decision| {
            if let Some((id, PartitionMode::Reset)) = decision.blocked {
                outcome = outcome.and(Err(BreakCause::Fault(id)));
            }
            self.obey(decision, frame, buffer);
        });
        outcome
    }

    /// Handles frames on a connection that this fault left half open: they are lost, but the current faults see them.
    pub fn forget(&self, run: FrameBatch<'_>, fault: u32) {
        self.decide(run, |_, _| {});
        self.write_off(run, fault, PartitionMode::Drop);
    }

    /// Decides the effect of the current faults on each frame.
    fn decide(&self, run: FrameBatch<'_>, mut each: impl FnMut(FrameBatch<'_>, Decision)) {
        let mut hex = [0; 16];
        let keyed = self.state.borrow().policy.needs_key();
        for frame in frames::each(self.network.framing, run.frames) {
            let key = if keyed { frames::key(frame, &mut hex) } else { b"" };
            let bytes = frame.len() as u64;
            let frame_on_link = Frame { from: self.from, to: self.to, key, bytes, at_ns: run.in_ns };
            let decision = self.state.borrow_mut().policy.decide(self.network.seed, frame_on_link);
            each(FrameBatch { frames: frame, ..run }, decision);
        }
    }

    /// Records frames that were written, after a queue or immediately.
    pub fn left(&self, label: &Label, run: &[u8], Departure { out_ns, stalled }: Departure) {
        let (frames, stay_ns) = (self.network.count(run), out_ns.saturating_sub(label.in_ns));
        {
            let State { policy, counters, .. } = &mut *self.state.borrow_mut();
            if let (Some(id), true) = (label.fault, label.kept) {
                policy.kept(id, stay_ns, frames);
            }
            counters.tally.frames_out += frames;
            counters.tally.bytes_out += run.len() as u64;
            match (label.kept, stalled) {
                (true, _) => counters.kept.add(stay_ns, frames),
                (false, true) => counters.tally.stalled += frames,
                (false, false) => counters.own.add(stay_ns, frames),
            }
        }
        self.write_down(label, Some(out_ns), run);
    }

    /// Records frames that were set aside and overtaken, by their faults.
    pub fn overtaken(&self, faults: &[u32]) {
        let State { policy, counters, .. } = &mut *self.state.borrow_mut();
        counters.tally.overtaken += faults.len() as u64;
        faults.iter().for_each(|id| policy.bite(*id, 1));
    }

    /// Records frames that were lost with their connection.
    pub fn lose(&self, FrameBatch { frames: run, in_ns }: FrameBatch<'_>, cause: BreakCause) {
        let frames = self.network.count(run);
        let (what, fault) = match cause {
            BreakCause::Down => (FrameFate::Down, None),
            BreakCause::Oversized => (FrameFate::Reset, None),
            BreakCause::Fault(id) => (FrameFate::Reset, Some(id)),
            BreakCause::HalfOpen(id) => (FrameFate::Dropped, Some(id)),
        };
        {
            let State { policy, counters, .. } = &mut *self.state.borrow_mut();
            let lost = match what {
                FrameFate::Down => &mut counters.tally.down,
                FrameFate::Dropped => &mut counters.tally.dropped,
                _ => &mut counters.tally.reset,
            };
            *lost += frames;
            fault.into_iter().for_each(|id| policy.bite(id, frames));
        }
        self.write_down(&Label { in_ns, gate: Gate::Open, what, fault, kept: false }, None, run);
    }

    /// Releases the frames of faults that have ended.
    pub fn reconsider(&self, buffer: &mut Buffer) {
        buffer.reconsider(|label, run| {
            let (after, cut) = {
                let policy = &self.state.borrow().policy;
                (policy.after(label.gate), policy.cut())
            };
            match (after, cut) {
                (After::Held(id), _) => self.state.borrow_mut().policy.bite(id, self.network.count(run)),
                (After::Lost, Some((id, mode))) => self.take(FrameBatch { frames: run, in_ns: label.in_ns }, id, mode),
                _ => {}
            }
            after
        });
    }

    /// Applies the decision for one frame.
    fn obey(&self, decision: Decision, frame: FrameBatch<'_>, buffer: &mut Buffer) {
        let in_ns = frame.in_ns;
        let label = match (decision.blocked, decision.delayed_by) {
            (Some((id, PartitionMode::Hold)), _) => {
                self.count(|tally| tally.held += 1);
                Label { in_ns, gate: Gate::Lift(id), what: FrameFate::Held, fault: Some(id), kept: true }
            }
            (Some((id, mode)), _) => return self.write_off(frame, id, mode),
            (None, Some(id)) => {
                self.count(|tally| tally.delayed += 1);
                let gate = Gate::Until(id, in_ns.saturating_add(decision.delay_ns));
                Label { in_ns, gate, what: FrameFate::Delayed, fault: Some(id), kept: true }
            }
            (None, None) => Label::passing(in_ns),
        };
        let mut wait = |label: Label| match (label.gate, decision.set_aside_by) {
            (Gate::Until(_, due_ns), Some(by)) => buffer.set_aside(Release { by, due_ns }, label, frame.frames),
            _ => buffer.push(label, frame.frames),
        };
        wait(label);
        if let (None, Some(id)) = (decision.blocked, decision.doubled_by) {
            self.count(|tally| tally.doubled += 1);
            wait(Label { what: FrameFate::Doubled, fault: Some(id), ..label });
        }
    }

    /// Records that another fault drops frames that were held.
    fn take(&self, run: FrameBatch<'_>, id: u32, mode: PartitionMode) {
        self.state.borrow_mut().policy.bite(id, self.network.count(run.frames));
        self.write_off(run, id, mode);
    }

    /// Counts frames that a fault has dropped, without the evidence.
    fn write_off(&self, FrameBatch { frames: run, in_ns }: FrameBatch<'_>, id: u32, mode: PartitionMode) {
        let frames = self.network.count(run);
        let resets = mode == PartitionMode::Reset;
        self.count(|tally| *if resets { &mut tally.reset } else { &mut tally.dropped } += frames);
        let what = if resets { FrameFate::Reset } else { FrameFate::Dropped };
        self.write_down(&Label { in_ns, gate: Gate::Open, what, fault: Some(id), kept: false }, None, run);
    }

    fn write_down(&self, label: &Label, out_ns: Option<u64>, run: &[u8]) {
        let Label { in_ns, what, fault, .. } = *label;
        self.network
            .trace
            .add(&TraceEntry { ends: &self.ends, in_ns, out_ns, what, fault, framing: self.network.framing }, run);
    }

    fn notify(&self) {
        self.notifiers.borrow().iter().for_each(|notifier| notifier.notify());
    }
}

/// Counts watched frames. Returns the calls that are due, in the order of the frames, and removes them.
fn sniff(watches: &mut Vec<Watch>, framing: FrameFormat, run: &[u8]) -> Vec<FrameCallback> {
    let (mut calls, mut hex) = (Vec::new(), [0; 16]);
    for frame in frames::each(framing, run) {
        let key = frames::key(frame, &mut hex);
        let due = watches.extract_if(.., |watch| {
            watch.missing -= u64::from(*watch.key == *key);
            watch.missing == 0
        });
        calls.extend(due.map(|watch| watch.call));
    }
    calls
}
