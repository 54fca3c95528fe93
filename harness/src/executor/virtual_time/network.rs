//! The network in virtual time: links with a latency, which keep their order and obey the current faults.
//!
//! This file computes when frames arrive, and the caller schedules that. A link's [`Policy`] holds its active faults
//! and counts their hits.
//!
//! The latency of a frame is a pure function of (seed, link, frame key, occurrence), and so are all effects of faults
//! ([`temblor_workloads::link`]). A frame that has left arrives, whatever begins afterwards; a frame held by a
//! partition waits at the sender's end. A link is a single connection forever, except that a reset drops the frames on
//! their way.
//!
//! The simulation calls `send`, queues the arrivals, and calls `arrived` when each is due. A fault begins with `apply`
//! and ends with `heal`. If that leaves the link without faults, `release_delayed` brings its queued arrivals forward.

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::link::{ActiveFault, Frame as Key};
use temblor_workloads::occurrences::Occurrences;
use temblor_workloads::plan::PartitionMode;

use super::cluster::PeerFrame;
use crate::testbed::proxy::framing::FrameFormat;
use crate::testbed::proxy::policy::{FaultEffects, Policy};
use crate::testbed::proxy::queue::{Disposition, Gate};
use crate::testbed::proxy::trace::{FrameOutcome, Trace, TraceEntry, ends};

/// The shortest latency of a frame, in ns.
const LATENCY_MIN_NS: u64 = 50_000;
/// The number of doublings from the shortest latency to the longest.
const LATENCY_OCTAVES: u64 = 6;
/// The longest latency without a fault, in ns.
pub(crate) const LATENCY_MAX_NS: u64 = LATENCY_MIN_NS << LATENCY_OCTAVES;
/// The interval between the delayed frames that a healed link releases, in ns.
const RELEASE_GAP_NS: u64 = 1_000;
/// The latency of a frame whose planned time of arrival has passed, in ns.
const AT_ONCE_NS: u64 = 1_000;
/// Separates the random latencies from all other random choices.
const LATENCY_SALT: u64 = 0x4C41_5445_4E43_5921;

/// A future arrival.
#[derive(Debug)]
pub(super) struct ScheduledArrival<B> {
    /// When the frame arrives, in ns.
    pub at_ns: u64,
    /// The order among arrivals at the same time.
    pub tie_break: u64,
    /// The frame.
    pub frame: PeerFrame<B>,
    /// What the trace will record about the frame.
    pub progress: FrameProgress,
}

/// What has happened to a frame so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameProgress {
    /// When the frame was sent.
    sent_ns: u64,
    /// Whether the frame has passed, or what a fault has done to it.
    outcome: FrameOutcome,
    /// The fault that has affected the frame.
    fault: Option<u32>,
    /// The number of resets of its link before it left.
    resets: u32,
}

/// All links. `B` is the type of a frame's body.
#[derive(Debug)]
pub(super) struct VirtualNetwork<B> {
    seed: u64,
    nodes: usize,
    links: Vec<Link<B>>,
    /// The number of frames that nodes have sent.
    pub frames_sent: u64,
    /// The total size of those frames.
    pub bytes_sent: u64,
    trace: Option<Trace>,
    /// The text of a body, for the trace.
    text: fn(&B) -> &[u8],
}

#[derive(Debug)]
struct Link<B> {
    /// The names of its nodes, for the trace.
    ends: Box<[u8]>,
    /// The link's active faults, and their hits.
    policy: Policy,
    /// How often each frame key has been sent on this link.
    occurrences: Occurrences,
    /// When the last frame arrives, in ns; the next one does not overtake it.
    last_arrival_ns: u64,
    /// The frames that a partition holds back until it is healed.
    held: Vec<HeldFrame<B>>,
    /// The frames that a reordering fault has set aside, and that none has overtaken yet: arrival time and fault.
    set_aside_frames: Vec<(u64, u32)>,
    /// How often the connection was reset.
    resets: u32,
    /// The fault of the last reset.
    reset_by: Option<u32>,
}

/// A frame that a partition holds.
#[derive(Debug)]
struct HeldFrame<B> {
    fault: u32,
    sent_ns: u64,
    frame: PeerFrame<B>,
}

impl<B: Clone> VirtualNetwork<B> {
    /// Links between all pairs of these nodes; `trace` gets a line for every frame.
    pub(super) fn new(seed: u64, names: &[String], trace: Option<Trace>, text: fn(&B) -> &[u8]) -> Self {
        let pairs = names.iter().flat_map(|from| names.iter().map(move |to| (from, to)));
        let links = pairs.map(|(from, to)| Link::new(ends(from, to))).collect();
        Self { seed, nodes: names.len(), links, frames_sent: 0, bytes_sent: 0, trace, text }
    }

    /// Sends a frame. Returns the future arrivals: none, one, or two.
    pub(super) fn send(&mut self, now_ns: u64, frame: PeerFrame<B>) -> [Option<ScheduledArrival<B>>; 2] {
        self.frames_sent += 1;
        self.bytes_sent += frame.bytes as u64;

        let seed = self.seed;
        let index = self.link_index((frame.from, frame.to));
        let link = &mut self.links[index];
        let progress =
            FrameProgress { sent_ns: now_ns, outcome: FrameOutcome::Passed, fault: None, resets: link.resets };
        if link.policy.is_clear() {
            return [Some(link.schedule_in_order(seed, now_ns, frame, progress)), None];
        }

        // Let the link's faults decide whether the frame is held, lost, or sent, perhaps late or twice.
        let key =
            Key { from: frame.from, to: frame.to, key: frame.key.as_bytes(), bytes: frame.bytes as u64, at_ns: now_ns };
        let decision = link.policy.decide(seed, key);
        match decision.blocked {
            Some((fault, PartitionMode::Hold)) => {
                link.held.push(HeldFrame { fault, sent_ns: now_ns, frame });
                [None, None]
            }
            Some((fault, mode)) => {
                let outcome = if mode == PartitionMode::Reset { FrameOutcome::Reset } else { FrameOutcome::Dropped };
                self.trace_frame(&frame, FrameProgress { outcome, fault: Some(fault), ..progress }, None);
                [None, None]
            }
            None => {
                let leaves_ns = now_ns.saturating_add(decision.delay_ns);
                let outcome = if decision.delayed_by.is_some() { FrameOutcome::Delayed } else { FrameOutcome::Passed };
                let copy = decision.doubled_by.map(|fault| {
                    (frame.clone(), FrameProgress { outcome: FrameOutcome::Doubled, fault: Some(fault), ..progress })
                });
                let frames = [Some((frame, FrameProgress { outcome, fault: decision.delayed_by, ..progress })), copy];
                // A fault may fix the time of arrival or the duration. That replaces the latency and the link's order.
                let arrives_ns = decision.arrives_ns.or(decision.takes_ns.map(|takes_ns| now_ns + takes_ns));
                frames.map(|frame| {
                    let (frame, progress) = frame?;
                    let arrival = match (arrives_ns, decision.set_aside_by) {
                        (Some(arrives_ns), _) => ScheduledArrival {
                            at_ns: arrives_ns.max(now_ns + AT_ONCE_NS),
                            tie_break: 0,
                            frame,
                            progress,
                        },
                        (None, Some(fault)) => link.schedule_out_of_order(fault, seed, leaves_ns, frame, progress),
                        (None, None) => link.schedule_in_order(seed, leaves_ns, frame, progress),
                    };
                    link.record_delay(&arrival);
                    Some(arrival)
                })
            }
        }
    }

    /// Traces the arrival of a frame. Returns whether it is delivered: not if its receiver is down, or its connection
    /// was reset.
    pub(crate) fn arrived(&self, now_ns: u64, frame: &PeerFrame<B>, progress: FrameProgress, is_up: bool) -> bool {
        let link = &self.links[self.link_index((frame.from, frame.to))];
        if progress.resets != link.resets {
            self.trace_frame(
                frame,
                FrameProgress { outcome: FrameOutcome::Reset, fault: link.reset_by, ..progress },
                None,
            );
        } else if is_up {
            self.trace_frame(frame, progress, Some(now_ns));
        } else {
            self.trace_frame(frame, FrameProgress { outcome: FrameOutcome::Down, fault: None, ..progress }, None);
        }
        is_up && progress.resets == link.resets
    }

    /// Resets the connection of this link for a fault. The frames that are in flight or held there are lost.
    pub(super) fn reset(&mut self, link: (usize, usize), id: u32) {
        let index = self.link_index(link);
        let link = &mut self.links[index];
        link.resets += 1;
        link.reset_by = Some(id);

        let resets = link.resets;
        for held in std::mem::take(&mut link.held) {
            let progress =
                FrameProgress { sent_ns: held.sent_ns, outcome: FrameOutcome::Reset, fault: Some(id), resets };
            self.trace_frame(&held.frame, progress, None);
        }
    }

    /// Begins a fault on this link.
    pub(super) fn apply(&mut self, link: (usize, usize), fault: ActiveFault) {
        let index = self.link_index(link);
        self.links[index].policy.add(fault);
    }

    /// Counts one closed connection among the effects of fault `id` on this link.
    pub(super) fn close(&mut self, link: (usize, usize), id: u32) {
        let index = self.link_index(link);
        self.links[index].policy.close(id, 1);
    }

    /// Heals a fault on this link. Returns its effects, and the held frames that leave now.
    pub(crate) fn heal(
        &mut self,
        link: (usize, usize),
        id: u32,
        now_ns: u64,
    ) -> (FaultEffects, Vec<ScheduledArrival<B>>) {
        let seed = self.seed;
        let index = self.link_index(link);
        let link = &mut self.links[index];
        let effects = link.policy.remove(id).expect("a fault is lifted where it was applied");

        // The remaining faults decide on each held frame: it stays, passes to another partition, leaves, or is lost.
        let mut released = Vec::new();
        let mut lost = Vec::new();
        for held in std::mem::take(&mut link.held) {
            let progress = FrameProgress {
                sent_ns: held.sent_ns,
                outcome: FrameOutcome::Held,
                fault: Some(held.fault),
                resets: link.resets,
            };
            match link.policy.after(Gate::UntilHeal(held.fault)) {
                Disposition::Stay => link.held.push(held),
                Disposition::Held(fault) => link.held.push(HeldFrame { fault, ..held }),
                Disposition::Go => released.push(link.schedule_in_order(seed, now_ns, held.frame, progress)),
                Disposition::Lost => {
                    lost.push((held.frame, FrameProgress { outcome: FrameOutcome::Dropped, ..progress }))
                }
            }
        }

        for (frame, progress) in &lost {
            self.trace_frame(frame, *progress, None);
        }
        (effects, released)
    }

    /// Whether this link has no faults; then no frame may arrive later than the longest latency.
    pub(crate) fn is_clear(&self, link: (usize, usize)) -> bool {
        self.links[self.link_index(link)].policy.is_clear()
    }

    /// Releases the delayed frames on this link. The returned function gives the new arrival time of each, in order.
    pub(crate) fn release_delayed<'a>(&'a mut self, link: (usize, usize), now_ns: u64) -> impl FnMut() -> u64 + 'a {
        let index = self.link_index(link);
        let link = &mut self.links[index];
        link.last_arrival_ns = link.last_arrival_ns.min(now_ns.saturating_add(LATENCY_MAX_NS));
        move || {
            link.last_arrival_ns = link.last_arrival_ns.saturating_add(RELEASE_GAP_NS);
            link.last_arrival_ns
        }
    }

    /// Ends the trace. Returns why writing failed, if it did.
    pub(crate) fn close_trace(&self) -> Option<String> {
        let trace = self.trace.as_ref()?;
        trace.flush();
        trace.failure()
    }

    fn link_index(&self, (from, to): (usize, usize)) -> usize {
        from * self.nodes + to
    }

    /// Adds a frame to the trace. `out_ns` is when it was delivered, if it was.
    fn trace_frame(&self, frame: &PeerFrame<B>, progress: FrameProgress, out_ns: Option<u64>) {
        let Some(trace) = &self.trace else { return };
        let FrameProgress { sent_ns, outcome, fault, resets: _ } = progress;
        let ends = &self.links[self.link_index((frame.from, frame.to))].ends;
        trace.add_frame(
            &TraceEntry { ends, in_ns: sent_ns, out_ns, what: outcome, fault, framing: FrameFormat::Lines },
            &frame.key,
            frame.bytes,
            (self.text)(&frame.body),
        );
    }
}

impl<B> Link<B> {
    fn new(ends: Box<[u8]>) -> Self {
        Self {
            ends,
            policy: Policy::default(),
            occurrences: Occurrences::default(),
            last_arrival_ns: 0,
            held: Vec::new(),
            set_aside_frames: Vec::new(),
            resets: 0,
            reset_by: None,
        }
    }

    /// Schedules a frame behind the earlier frames of this link.
    fn schedule_in_order(
        &mut self,
        seed: u64,
        leaves_ns: u64,
        frame: PeerFrame<B>,
        progress: FrameProgress,
    ) -> ScheduledArrival<B> {
        let last_arrival_ns = self.last_arrival_ns;
        let arrival = self.schedule_after_latency(seed, leaves_ns, frame, progress);
        let at_ns = arrival.at_ns.max(last_arrival_ns);
        self.last_arrival_ns = at_ns;
        // A reordering fault only scores a hit when a frame that it has set aside is overtaken.
        for (_, fault) in
            self.set_aside_frames.extract_if(.., |(set_aside_arrival_ns, _)| at_ns < *set_aside_arrival_ns)
        {
            self.policy.count_hits(fault, 1);
        }
        ScheduledArrival { at_ns, ..arrival }
    }

    /// Schedules a frame outside the link's order, so that later frames can overtake it.
    fn schedule_out_of_order(
        &mut self,
        fault: u32,
        seed: u64,
        leaves_ns: u64,
        frame: PeerFrame<B>,
        progress: FrameProgress,
    ) -> ScheduledArrival<B> {
        let arrival = self.schedule_after_latency(seed, leaves_ns, frame, progress);
        // Frames that have arrived by now can't be overtaken any more.
        self.set_aside_frames.retain(|(set_aside_arrival_ns, _)| *set_aside_arrival_ns > progress.sent_ns);
        self.set_aside_frames.push((arrival.at_ns, fault));
        arrival
    }

    /// Adds one frame to its fault's statistics of delays. The delay includes the latency.
    fn record_delay(&mut self, arrival: &ScheduledArrival<B>) {
        if let Some(fault) = arrival.progress.fault {
            self.policy.kept(fault, arrival.at_ns - arrival.progress.sent_ns, 1);
        }
    }

    /// Schedules a frame after its own latency, regardless of other frames.
    fn schedule_after_latency(
        &mut self,
        seed: u64,
        leaves_ns: u64,
        frame: PeerFrame<B>,
        progress: FrameProgress,
    ) -> ScheduledArrival<B> {
        let key = of_bytes(frame.key.as_bytes());
        let nth = self.occurrences.next(key);
        let ends = (frame.from as u64) << 32 | frame.to as u64;
        let random = mix(seed, &[LATENCY_SALT, ends, key, u64::from(nth)]);
        let at_ns = leaves_ns.saturating_add(latency_ns(random));
        ScheduledArrival { at_ns, tie_break: random, frame, progress }
    }
}

/// The latency for a random number. It is log-uniform: most frames are fast, but a few are late enough for others to be
/// answered first.
fn latency_ns(random: u64) -> u64 {
    // Choose one of the doublings, and then a uniform point within it.
    let octave = random % LATENCY_OCTAVES;
    let fraction = (random >> 32) as u32;
    let octave_start_ns = LATENCY_MIN_NS << octave;
    octave_start_ns + ((octave_start_ns * u64::from(fraction)) >> 32)
}
