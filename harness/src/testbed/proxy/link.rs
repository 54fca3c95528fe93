//! A link of the proxy, which applies faults to frames and counts them.
//!
//! The executor begins and ends faults. Each such call changes the link's state in one step, and wakes the link's
//! connections through their [`Notifier`]s. A connection asks the link about each frame that it reads. Neither side
//! waits for the other, so a heal can't hang because of a paused receiver, and the state is never borrowed across an
//! `await`.
//!
//! A frame's outcome is recorded in three places: the link's counters, the trace, and the hits of the responsible
//! fault.
//!
//! A connection calls `register` once. For each read it calls `arrived`, then `admit` (unless there are no faults and
//! no waiting frames), and later `record_written` or `lose`. After a notification it calls `reconsider`.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};

use temblor_workloads::link::{ActiveFault, Decision, FaultEffect, Frame};
use temblor_workloads::plan::PartitionMode;

use super::buffer::{Buffer, Reordering};
use super::connection_limit::ConnectionLimit;
use super::counters::{LinkCounters, LinkTotals};
use super::frames;
use super::framing::FrameFormat;
use super::notifier::{BreakCause, Notifier};
use super::policy::{FaultEffects, Policy};
use super::queue::{Disposition, FrameMetadata, Gate};
use super::target::Target;
use super::trace::{FrameOutcome, Trace, TraceEntry, ends};
use crate::host::clock::RunClock;

/// The state that all links of a network share.
#[derive(Debug)]
pub(super) struct SharedState {
    /// The seed of all random decisions.
    pub seed: u64,
    /// The run's clock.
    pub clock: RunClock,
    /// The log of all frames.
    pub trace: Trace,
    /// The buffer for every read; its content is processed before anything else runs.
    pub scratch: RefCell<Vec<u8>>,
    /// The capacity of the queue of one connection, in bytes.
    pub queue_max: usize,
    /// Whether a task of the network has panicked.
    pub panicked: Cell<bool>,
    /// The format of a frame.
    pub framing: FrameFormat,
    /// The number of connections on all links, and its limit.
    pub connection_limit: ConnectionLimit,
}

impl SharedState {
    fn count_frames(&self, batch: &[u8]) -> u64 {
        frames::count(self.framing, batch)
    }
}

/// Complete frames from a single read.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameBatch<'r> {
    /// The frames, one after the other.
    pub frames: &'r [u8],
    /// When they were read, in ns.
    pub in_ns: u64,
}

/// When and how frames were written to the receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteInfo {
    /// When they were written, in ns.
    pub out_ns: u64,
    /// Whether they had waited for the receiver.
    pub stalled: bool,
}

/// One end of a link.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkEnd<'n> {
    /// The node's position.
    pub at: usize,
    /// The node's name.
    pub name: &'n str,
}

/// One ordered pair of nodes.
pub(super) struct ProxyLink {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// Where the receiver listens.
    pub target: Rc<Target>,
    /// What all links share.
    pub network: Rc<SharedState>,
    /// The opposite link, if a connection carries frames in both directions.
    pub reverse: OnceCell<Weak<ProxyLink>>,
    /// The two nodes' names, formatted for a line of the trace.
    trace_prefix: Box<[u8]>,
    state: RefCell<State>,
    /// One notifier for each open connection.
    notifiers: RefCell<Vec<Rc<Notifier>>>,
    /// The callbacks whose frames have arrived, until [`Self::call_watchers`] runs them.
    due_callbacks: RefCell<Vec<FrameCallback>>,
}

/// The function to call when a watched frame arrives.
pub(super) type FrameCallback = Box<dyn FnOnce()>;

/// The mutable part of a link.
#[derive(Default)]
struct State {
    /// The faults in force, with the effects that each has had.
    policy: Policy,
    watches: Vec<Watch>,
    counters: LinkCounters,
}

/// A callback that waits for a frame with a certain key, such as `relay/17`.
struct Watch {
    key: Box<[u8]>,
    /// The number of frames with this key that must still arrive.
    remaining: u64,
    callback: FrameCallback,
}

impl ProxyLink {
    /// A link without faults; `target` is the receiver's address.
    pub(super) fn new(from: LinkEnd<'_>, to: LinkEnd<'_>, network: Rc<SharedState>, target: Rc<Target>) -> Self {
        Self {
            from: from.at,
            to: to.at,
            target,
            network,
            reverse: OnceCell::new(),
            trace_prefix: ends(from.name, to.name),
            state: RefCell::default(),
            notifiers: RefCell::default(),
            due_callbacks: RefCell::default(),
        }
    }

    /// Begins a fault, and applies it to the connections that are open.
    pub(super) fn apply(&self, fault: ActiveFault) {
        let ActiveFault { id, effect, .. } = fault;
        self.state.borrow_mut().policy.add(fault);

        let closed = match effect {
            FaultEffect::Cut(PartitionMode::Reset) => self.break_connections(BreakCause::Fault(id)),
            FaultEffect::HalfOpen => self.make_half_open(id),
            _ => return self.notify(),
        };
        // Count the closed connections among the fault's effects.
        self.state.borrow_mut().policy.close(id, closed);
    }

    /// Closes the receiver's side of each intact connection, unknown to the sender. Returns their number.
    fn make_half_open(&self, fault: u32) -> u64 {
        let mut closed = 0;
        for notifier in &*self.notifiers.borrow() {
            // A connection has a `cause` once it is breaking or half open.
            if notifier.cause().is_none() {
                notifier.set_half_open(fault);
                closed += 1;
            }
        }
        closed
    }

    /// Ends a fault: connections release the frames that it delayed, and those that it left half open are reset.
    /// Returns what the fault did to frames and connections, or `None` if it was not in force on this link.
    pub(super) fn heal_fault(&self, id: u32) -> Option<FaultEffects> {
        let effects = self.state.borrow_mut().policy.remove(id)?;
        for notifier in &*self.notifiers.borrow() {
            if notifier.half_open() == Some(id) {
                notifier.request_break(BreakCause::Fault(id))
            } else {
                notifier.notify()
            }
        }
        Some(effects)
    }

    /// The faults in force.
    #[cfg(test)]
    pub(super) fn faults(&self) -> Vec<u32> {
        self.state.borrow().policy.ids().collect()
    }

    /// Calls `call` when the `nth` frame with this key from now on has been read, counted from 1.
    pub(crate) fn watch(&self, key: &str, nth: u64, call: FrameCallback) {
        assert!(nth > 0, "occurrences are counted from 1");
        self.state.borrow_mut().watches.push(Watch { key: key.as_bytes().into(), remaining: nth, callback: call });
    }

    /// Breaks every open connection. Returns their number.
    pub(crate) fn break_connections(&self, cause: BreakCause) -> u64 {
        let notifiers = self.notifiers.borrow();
        for notifier in notifiers.iter() {
            notifier.request_break(cause);
        }
        notifiers.len() as u64
    }

    /// The link's counters.
    pub(super) fn counters(&self) -> LinkCounters {
        self.state.borrow().counters.clone()
    }

    /// Changes the counters.
    pub(super) fn count(&self, count: impl FnOnce(&mut LinkTotals)) {
        count(&mut self.state.borrow_mut().counters.tally);
    }

    /// Registers a new connection, which is half open from the start during such a fault. Returns its notifier.
    pub(crate) fn register(&self) -> Rc<Notifier> {
        let notifier = Rc::new(Notifier::default());
        let half_open = self.state.borrow().policy.half_open();
        if let Some(fault) = half_open {
            notifier.set_half_open(fault);
        }
        self.notifiers.borrow_mut().push(Rc::clone(&notifier));
        notifier
    }

    /// Removes a connection.
    pub(crate) fn unregister(&self, notifier: &Rc<Notifier>) {
        self.notifiers.borrow_mut().retain(|other| !Rc::ptr_eq(other, notifier));
    }

    /// Whether every frame passes.
    pub(crate) fn is_clear(&self) -> bool {
        self.state.borrow().policy.is_clear()
    }

    /// Whether every frame is lost.
    pub(crate) fn loses_all(&self) -> bool {
        self.state.borrow().policy.loses_all()
    }

    /// Counts frames that were read, and matches them against the watches, before any fault acts on them.
    pub(crate) fn arrived(&self, batch: &[u8]) {
        let state = &mut *self.state.borrow_mut();
        state.counters.tally.frames_in += self.network.count_frames(batch);
        state.counters.tally.bytes_in += batch.len() as u64;
        if !state.watches.is_empty() {
            let callbacks = match_watches(&mut state.watches, self.network.framing, batch);
            self.due_callbacks.borrow_mut().extend(callbacks);
        }
    }

    /// Runs the callbacks whose frames have arrived. The caller must not borrow anything of the network, because a
    /// callback may begin a fault.
    pub(crate) fn call_watchers(&self) {
        let callbacks = std::mem::take(&mut *self.due_callbacks.borrow_mut());
        for callback in callbacks {
            callback();
        }
    }

    /// Applies the faults to new frames, and puts those that are not lost into the connection's buffer. Fails if a
    /// partition that resets connections hits a frame.
    pub(crate) fn admit(&self, batch: FrameBatch<'_>, buffer: &mut Buffer) -> Result<(), BreakCause> {
        let mut outcome = Ok(());
        self.decide(batch, |frame, decision| {
            if let Some((id, PartitionMode::Reset)) = decision.blocked {
                outcome = outcome.and(Err(BreakCause::Fault(id)));
            }
            self.apply_decision(decision, frame, buffer);
        });
        outcome
    }

    /// Drops frames on a connection that `fault` left half open. The faults in force still see them and count hits.
    pub(crate) fn drop_half_open(&self, batch: FrameBatch<'_>, fault: u32) {
        self.decide(batch, |_, _| {});
        self.record_dropped(batch, fault, PartitionMode::Drop);
    }

    /// Calls `handle` with every frame and what the faults in force do to it. The policy counts their hits as it
    /// decides.
    fn decide(&self, batch: FrameBatch<'_>, mut handle: impl FnMut(FrameBatch<'_>, Decision)) {
        let mut key_buffer = [0; 16];
        let needs_key = self.state.borrow().policy.needs_key();
        for frame in frames::each(self.network.framing, batch.frames) {
            let key = if needs_key { frames::key(frame, &mut key_buffer) } else { b"" };
            let bytes = frame.len() as u64;
            let frame_on_link = Frame { from: self.from, to: self.to, key, bytes, at_ns: batch.in_ns };
            let decision = self.state.borrow_mut().policy.decide(self.network.seed, frame_on_link);
            handle(FrameBatch { frames: frame, ..batch }, decision);
        }
    }

    /// Records frames that were written, after a queue or immediately. Their `metadata` records when they were read,
    /// and which outcome and fault the trace shows.
    pub(crate) fn record_written(
        &self,
        metadata: &FrameMetadata,
        batch: &[u8],
        WriteInfo { out_ns, stalled }: WriteInfo,
    ) {
        let frames = self.network.count_frames(batch);
        let queueing_delay_ns = out_ns.saturating_sub(metadata.in_ns);

        let State { policy, counters, .. } = &mut *self.state.borrow_mut();
        counters.tally.frames_out += frames;
        counters.tally.bytes_out += batch.len() as u64;

        // Attribute the time in the proxy to a fault (`kept`), to a slow receiver (`stalled`), or else to the proxy
        // itself (`own`).
        if metadata.waited_for_fault {
            counters.kept.add(queueing_delay_ns, frames);
            if let Some(id) = metadata.fault {
                policy.kept(id, queueing_delay_ns, frames);
            }
        } else if stalled {
            counters.tally.stalled += frames;
        } else {
            counters.own.add(queueing_delay_ns, frames);
        }

        self.trace(metadata, Some(out_ns), batch);
    }

    /// Records that later frames have overtaken some that a reordering fault delayed. `faults` has an id for each one.
    /// Only now do they count as hits, because a delay alone reorders nothing.
    pub(crate) fn overtaken(&self, faults: &[u32]) {
        let State { policy, counters, .. } = &mut *self.state.borrow_mut();
        counters.tally.overtaken += faults.len() as u64;
        for id in faults {
            policy.count_hits(*id, 1);
        }
    }

    /// Records frames that were lost with their connection: the receiver is down, the sender wrote an oversized frame,
    /// or a fault broke it.
    pub(crate) fn lose(&self, FrameBatch { frames: batch, in_ns }: FrameBatch<'_>, cause: BreakCause) {
        let frames = self.network.count_frames(batch);
        let (what, fault) = match cause {
            BreakCause::Down => (FrameOutcome::Down, None),
            BreakCause::Oversized => (FrameOutcome::Reset, None),
            BreakCause::Fault(id) => (FrameOutcome::Reset, Some(id)),
            BreakCause::HalfOpen(id) => (FrameOutcome::Dropped, Some(id)),
        };

        let State { policy, counters, .. } = &mut *self.state.borrow_mut();
        let lost = match what {
            FrameOutcome::Down => &mut counters.tally.down,
            FrameOutcome::Dropped => &mut counters.tally.dropped,
            _ => &mut counters.tally.reset,
        };
        *lost += frames;
        if let Some(id) = fault {
            policy.count_hits(id, frames);
        }

        self.trace(&FrameMetadata { in_ns, gate: Gate::Open, what, fault, waited_for_fault: false }, None, batch);
    }

    /// Releases the frames of faults that have ended. If a partition held them and another one is still in force, that
    /// one holds or drops them, which counts among its hits.
    pub(crate) fn reconsider(&self, buffer: &mut Buffer) {
        buffer.reconsider(|metadata, batch| {
            let disposition = self.state.borrow().policy.after(metadata.gate);
            let partition = self.state.borrow().policy.cut();
            match (disposition, partition) {
                (Disposition::Held(id), _) => self.count_hits(id, batch),
                (Disposition::Lost, Some((id, mode))) => {
                    self.count_hits(id, batch);
                    self.record_dropped(FrameBatch { frames: batch, in_ns: metadata.in_ns }, id, mode);
                }
                _ => {}
            }
            disposition
        });
    }

    /// Drops one frame or puts it into the buffer, as the faults have decided.
    fn apply_decision(&self, decision: Decision, frame: FrameBatch<'_>, buffer: &mut Buffer) {
        let in_ns = frame.in_ns;
        let metadata = match (decision.blocked, decision.delayed_by) {
            (Some((id, PartitionMode::Hold)), _) => {
                self.count(|tally| tally.held += 1);
                FrameMetadata {
                    in_ns,
                    gate: Gate::UntilHeal(id),
                    what: FrameOutcome::Held,
                    fault: Some(id),
                    waited_for_fault: true,
                }
            }
            (Some((id, mode)), _) => return self.record_dropped(frame, id, mode),
            (None, Some(id)) => {
                self.count(|tally| tally.delayed += 1);
                let gate = Gate::Until(id, in_ns.saturating_add(decision.delay_ns));
                FrameMetadata { in_ns, gate, what: FrameOutcome::Delayed, fault: Some(id), waited_for_fault: true }
            }
            (None, None) => FrameMetadata::passing(in_ns),
        };
        enqueue(buffer, metadata, frame.frames, decision.set_aside_by);

        // A duplicate waits as long as its original. Held frames are not duplicated.
        if let (None, Some(id)) = (decision.blocked, decision.doubled_by) {
            self.count(|tally| tally.doubled += 1);
            let duplicate = FrameMetadata { what: FrameOutcome::Doubled, fault: Some(id), ..metadata };
            enqueue(buffer, duplicate, frame.frames, decision.set_aside_by);
        }
    }

    /// Counts each of these frames as a hit of the fault `id`.
    fn count_hits(&self, id: u32, batch: &[u8]) {
        self.state.borrow_mut().policy.count_hits(id, self.network.count_frames(batch));
    }

    /// Counts and traces frames that the fault `id` has dropped. The fault's hits are counted separately.
    fn record_dropped(&self, FrameBatch { frames: batch, in_ns }: FrameBatch<'_>, id: u32, mode: PartitionMode) {
        let frames = self.network.count_frames(batch);
        let what = if mode == PartitionMode::Reset {
            self.count(|tally| tally.reset += frames);
            FrameOutcome::Reset
        } else {
            self.count(|tally| tally.dropped += frames);
            FrameOutcome::Dropped
        };
        self.trace(
            &FrameMetadata { in_ns, gate: Gate::Open, what, fault: Some(id), waited_for_fault: false },
            None,
            batch,
        );
    }

    /// Adds frames to the trace. `out_ns` is when they were written, or `None` if they were lost.
    fn trace(&self, metadata: &FrameMetadata, out_ns: Option<u64>, batch: &[u8]) {
        let FrameMetadata { in_ns, what, fault, .. } = *metadata;
        let entry = TraceEntry { ends: &self.trace_prefix, in_ns, out_ns, what, fault, framing: self.network.framing };
        self.network.trace.add(&entry, batch);
    }

    /// Wakes every connection, so that it reconsiders its waiting frames.
    fn notify(&self) {
        for notifier in &*self.notifiers.borrow() {
            notifier.notify();
        }
    }
}

/// Puts a frame into the buffer. If a reordering fault delays it, it waits outside the queue, so that later frames can
/// overtake it.
fn enqueue(buffer: &mut Buffer, metadata: FrameMetadata, frame: &[u8], reordered_by: Option<u32>) {
    match (metadata.gate, reordered_by) {
        (Gate::Until(_, due_ns), Some(fault)) => buffer.push_reordered(Reordering { fault, due_ns }, metadata, frame),
        _ => buffer.push(metadata, frame),
    }
}

/// Counts watched frames. Removes the watches that are due, and returns their callbacks in order.
fn match_watches(watches: &mut Vec<Watch>, framing: FrameFormat, batch: &[u8]) -> Vec<FrameCallback> {
    let mut callbacks = Vec::new();
    let mut key_buffer = [0; 16];
    for frame in frames::each(framing, batch) {
        let key = frames::key(frame, &mut key_buffer);
        let due = watches.extract_if(.., |watch| {
            if *watch.key == *key {
                watch.remaining -= 1;
            }
            watch.remaining == 0
        });
        callbacks.extend(due.map(|watch| watch.callback));
    }
    callbacks
}
