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
pub const LATENCY_MAX_NS: u64 = LATENCY_MIN_NS << LATENCY_OCTAVES;
/// The interval between the delayed frames that a healed link releases, in ns.
const RELEASE_GAP_NS: u64 = 1_000;
/// The latency of a frame whose planned time of arrival has passed, in ns.
const AT_ONCE_NS: u64 = 1_000;
/// Separates the random latencies from all other random choices.
const LATENCY: u64 = 0x4C41_5445_4E43_5921;

/// A future arrival.
#[derive(Debug)]
pub struct ScheduledArrival<B> {
    /// When the frame arrives, in ns.
    pub at_ns: u64,
    /// The order among arrivals at the same time.
    pub tie: u64,
    /// The frame.
    pub frame: PeerFrame<B>,
    /// What the trace will record about the frame.
    pub transit: Transit,
}

/// What has happened to a frame so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transit {
    /// When the frame was sent.
    in_ns: u64,
    what: FrameOutcome,
    /// The fault that has affected the frame.
    fault: Option<u32>,
    /// The number of resets of its link before it left.
    resets: u32,
}

/// All links. `B` is the type of a frame's body.
#[derive(Debug)]
pub struct VirtualNetwork<B> {
    seed: u64,
    nodes: usize,
    links: Vec<Link<B>>,
    /// Frames that nodes have sent, and their bytes.
    pub sent: (u64, u64),
    trace: Option<Trace>,
    /// The text of a body, for the trace.
    text: fn(&B) -> &[u8],
}

#[derive(Debug)]
struct Link<B> {
    /// The names of its nodes, for the trace.
    ends: Box<[u8]>,
    policy: Policy,
    occurrences: Occurrences,
    /// When the last frame arrives, in ns; the next one does not overtake it.
    last_ns: u64,
    held: Vec<HeldFrame<B>>,
    /// The frames that a reordering fault has set aside, and that none has overtaken yet: arrival time and fault.
    aside: Vec<(u64, u32)>,
    /// How often the connection was reset.
    resets: u32,
    /// The fault of the last reset.
    reset_by: Option<u32>,
}

/// A frame that a partition holds. `in_ns` is when it was sent.
#[derive(Debug)]
struct HeldFrame<B> {
    fault: u32,
    in_ns: u64,
    frame: PeerFrame<B>,
}

impl<B: Clone> VirtualNetwork<B> {
    /// Links between all pairs of these nodes; `trace` gets a line for every frame.
    pub fn new(seed: u64, names: &[String], trace: Option<Trace>, text: fn(&B) -> &[u8]) -> Self {
        let pairs = names.iter().flat_map(|from| names.iter().map(move |to| (from, to)));
        let links = pairs.map(|(from, to)| Link::new(ends(from, to))).collect();
        Self { seed, nodes: names.len(), links, sent: (0, 0), trace, text }
    }

    /// Sends a frame. Returns the future arrivals: none, one, or two.
    pub fn send(&mut self, now_ns: u64, frame: PeerFrame<B>) -> [Option<ScheduledArrival<B>>; 2] {
        self.sent = (self.sent.0 + 1, self.sent.1 + frame.bytes as u64);
        let seed = self.seed;
        let index = self.link_index((frame.from, frame.to));
        let link = &mut self.links[index];
        let transit = Transit { in_ns: now_ns, what: FrameOutcome::Passed, fault: None, resets: link.resets };
        if link.policy.is_clear() {
            return [Some(link.depart(seed, now_ns, frame, transit)), None];
        }
        let key =
            Key { from: frame.from, to: frame.to, key: frame.key.as_bytes(), bytes: frame.bytes as u64, at_ns: now_ns };
        let decision = link.policy.decide(seed, key);
        match decision.blocked {
            Some((fault, PartitionMode::Hold)) => {
                link.held.push(HeldFrame { fault, in_ns: now_ns, frame });
                [None, None]
            }
            Some((fault, mode)) => {
                let what = if mode == PartitionMode::Reset { FrameOutcome::Reset } else { FrameOutcome::Dropped };
                self.trace_frame(&frame, Transit { what, fault: Some(fault), ..transit }, None);
                [None, None]
            }
            None => {
                let leaves_ns = now_ns.saturating_add(decision.delay_ns);
                let what = if decision.delayed_by.is_some() { FrameOutcome::Delayed } else { FrameOutcome::Passed };
                let copy = decision.doubled_by.map(|fault| {
                    (frame.clone(), Transit { what: FrameOutcome::Doubled, fault: Some(fault), ..transit })
                });
                let frames = [Some((frame, Transit { what, fault: decision.delayed_by, ..transit })), copy];
                // A fault may fix the time of arrival or the duration. That replaces the latency and the link's order.
                let arrives_ns = decision.arrives_ns.or(decision.takes_ns.map(|takes_ns| now_ns + takes_ns));
                frames.map(|frame| {
                    let (frame, transit) = frame?;
                    let departure = match (arrives_ns, decision.set_aside_by) {
                        (Some(arrives_ns), _) => {
                            ScheduledArrival { at_ns: arrives_ns.max(now_ns + AT_ONCE_NS), tie: 0, frame, transit }
                        }
                        (None, Some(fault)) => link.set_aside(fault, seed, leaves_ns, frame, transit),
                        (None, None) => link.depart(seed, leaves_ns, frame, transit),
                    };
                    link.record_delay(&departure);
                    Some(departure)
                })
            }
        }
    }

    /// Traces the arrival of a frame. Returns whether it is delivered: not if its receiver is down, or its connection
    /// was reset.
    pub fn arrived(&self, now_ns: u64, frame: &PeerFrame<B>, transit: Transit, is_up: bool) -> bool {
        let link = &self.links[self.link_index((frame.from, frame.to))];
        if transit.resets != link.resets {
            self.trace_frame(frame, Transit { what: FrameOutcome::Reset, fault: link.reset_by, ..transit }, None);
        } else if is_up {
            self.trace_frame(frame, transit, Some(now_ns));
        } else {
            self.trace_frame(frame, Transit { what: FrameOutcome::Down, fault: None, ..transit }, None);
        }
        is_up && transit.resets == link.resets
    }

    /// Resets the connection of this link for a fault. The frames that are in flight or held there are lost.
    pub fn reset(&mut self, link: (usize, usize), id: u32) {
        let index = self.link_index(link);
        let link = &mut self.links[index];
        link.resets += 1;
        link.reset_by = Some(id);

        let resets = link.resets;
        for held in std::mem::take(&mut link.held) {
            let transit = Transit { in_ns: held.in_ns, what: FrameOutcome::Reset, fault: Some(id), resets };
            self.trace_frame(&held.frame, transit, None);
        }
    }

    /// Begins a fault on this link.
    pub fn apply(&mut self, link: (usize, usize), fault: ActiveFault) {
        let index = self.link_index(link);
        self.links[index].policy.add(fault);
    }

    /// Counts one closed connection among the effects of fault `id` on this link.
    pub fn close(&mut self, link: (usize, usize), id: u32) {
        let index = self.link_index(link);
        self.links[index].policy.close(id, 1);
    }

    /// Heals a fault on this link. Returns its effects, and the held frames that leave now.
    pub fn heal(&mut self, link: (usize, usize), id: u32, now_ns: u64) -> (FaultEffects, Vec<ScheduledArrival<B>>) {
        let seed = self.seed;
        let index = self.link_index(link);
        let link = &mut self.links[index];
        let effects = link.policy.remove(id).expect("a fault is lifted where it was applied");

        // The remaining faults decide on each held frame: it stays, passes to another partition, leaves, or is lost.
        let mut left = Vec::new();
        let mut lost = Vec::new();
        for held in std::mem::take(&mut link.held) {
            let transit =
                Transit { in_ns: held.in_ns, what: FrameOutcome::Held, fault: Some(held.fault), resets: link.resets };
            match link.policy.after(Gate::UntilHeal(held.fault)) {
                Disposition::Stay => link.held.push(held),
                Disposition::Held(fault) => link.held.push(HeldFrame { fault, ..held }),
                Disposition::Go => left.push(link.depart(seed, now_ns, held.frame, transit)),
                Disposition::Lost => lost.push((held.frame, Transit { what: FrameOutcome::Dropped, ..transit })),
            }
        }

        for (frame, transit) in &lost {
            self.trace_frame(frame, *transit, None);
        }
        (effects, left)
    }

    /// Whether this link has no faults; then no frame may arrive later than the longest latency.
    pub fn is_clear(&self, link: (usize, usize)) -> bool {
        self.links[self.link_index(link)].policy.is_clear()
    }

    /// Releases the delayed frames on this link. The returned function gives the new arrival time of each, in order.
    pub fn release_delayed<'a>(&'a mut self, link: (usize, usize), now_ns: u64) -> impl FnMut() -> u64 + 'a {
        let index = self.link_index(link);
        let link = &mut self.links[index];
        link.last_ns = link.last_ns.min(now_ns.saturating_add(LATENCY_MAX_NS));
        move || {
            link.last_ns = link.last_ns.saturating_add(RELEASE_GAP_NS);
            link.last_ns
        }
    }

    /// Ends the trace. Returns why writing failed, if it did.
    pub fn close_trace(&self) -> Option<String> {
        let trace = self.trace.as_ref()?;
        trace.flush();
        trace.failure()
    }

    fn link_index(&self, (from, to): (usize, usize)) -> usize {
        from * self.nodes + to
    }

    /// Adds a frame to the trace. `out_ns` is when it was delivered, if it was.
    fn trace_frame(&self, frame: &PeerFrame<B>, transit: Transit, out_ns: Option<u64>) {
        let Some(trace) = &self.trace else { return };
        let Transit { in_ns, what, fault, resets: _ } = transit;
        let ends = &self.links[self.link_index((frame.from, frame.to))].ends;
        trace.add_frame(
            &TraceEntry { ends, in_ns, out_ns, what, fault, framing: FrameFormat::Lines },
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
            last_ns: 0,
            held: Vec::new(),
            aside: Vec::new(),
            resets: 0,
            reset_by: None,
        }
    }

    /// Schedules a frame behind the earlier frames of this link.
    fn depart(&mut self, seed: u64, leaves_ns: u64, frame: PeerFrame<B>, transit: Transit) -> ScheduledArrival<B> {
        let last_ns = self.last_ns;
        let departure = self.leave(seed, leaves_ns, frame, transit);
        let at_ns = departure.at_ns.max(last_ns);
        self.last_ns = at_ns;
        // A reordering fault only scores a hit when a frame that it has set aside is overtaken.
        for (_, fault) in self.aside.extract_if(.., |(aside_ns, _)| at_ns < *aside_ns) {
            self.policy.count_hits(fault, 1);
        }
        ScheduledArrival { at_ns, ..departure }
    }

    /// Schedules a frame outside the link's order, so that later frames can overtake it.
    fn set_aside(
        &mut self,
        fault: u32,
        seed: u64,
        leaves_ns: u64,
        frame: PeerFrame<B>,
        transit: Transit,
    ) -> ScheduledArrival<B> {
        let departure = self.leave(seed, leaves_ns, frame, transit);
        // Frames that have arrived by now can't be overtaken any more.
        self.aside.retain(|(aside_ns, _)| *aside_ns > transit.in_ns);
        self.aside.push((departure.at_ns, fault));
        departure
    }

    /// Adds one frame to its fault's statistics of delays. The delay includes the latency.
    fn record_delay(&mut self, departure: &ScheduledArrival<B>) {
        if let Some(fault) = departure.transit.fault {
            self.policy.kept(fault, departure.at_ns - departure.transit.in_ns, 1);
        }
    }

    /// Schedules a frame after its own latency, regardless of other frames.
    fn leave(&mut self, seed: u64, leaves_ns: u64, frame: PeerFrame<B>, transit: Transit) -> ScheduledArrival<B> {
        let key = of_bytes(frame.key.as_bytes());
        let nth = self.occurrences.next(key);
        let ends = (frame.from as u64) << 32 | frame.to as u64;
        let draw = mix(seed, &[LATENCY, ends, key, u64::from(nth)]);
        let at_ns = leaves_ns.saturating_add(latency_ns(draw));
        ScheduledArrival { at_ns, tie: draw, frame, transit }
    }
}

/// The latency for a random number. It is log-uniform: most frames are fast, but a few are late enough for others to be
/// answered first.
fn latency_ns(draw: u64) -> u64 {
    let octave = draw % LATENCY_OCTAVES;
    let fraction = (draw >> 32) as u32;
    let least = LATENCY_MIN_NS << octave;
    least + ((least * u64::from(fraction)) >> 32)
}
