//! The network in virtual time: links with a latency, which keep their order and obey the current faults.
//!
//! The latency of a frame is a pure function of (seed, link, frame key, occurrence), and so are all effects of faults
//! ([`temblor_workloads::link`]). A frame that has left arrives, whatever begins afterwards; a frame held by a partition waits
//! at the sender's end. A link is a single connection forever, except that a reset drops the frames on their way.

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::link::{ActiveFault, Frame as Key};
use temblor_workloads::occurrences::Occurrences;
use temblor_workloads::plan::PartitionMode;

use super::cluster::PeerFrame;
use crate::testbed::proxy::framing::FrameFormat;
use crate::testbed::proxy::policy::{Marks, Policy};
use crate::testbed::proxy::queue::{After, Gate};
use crate::testbed::proxy::trace::{FrameFate, Trace, TraceEntry, ends};

/// The shortest latency of a frame, in ns ...
const LATENCY_MIN_NS: u64 = 50_000;
/// ... and the number of powers of two up to the longest, which is 64 times as long.
const LATENCY_OCTAVES: u64 = 6;
/// The longest latency without a fault, in ns.
pub const LATENCY_MAX_NS: u64 = LATENCY_MIN_NS << LATENCY_OCTAVES;
/// The distance between frames that a fault releases, in ns.
const HURRY_NS: u64 = 1_000;
/// The latency of a frame whose planned time of arrival has passed, in ns.
const AT_ONCE_NS: u64 = 1_000;
/// Separates the random latencies from all other random choices.
const LATENCY: u64 = 0x4C41_5445_4E43_5921;

/// A future arrival.
#[derive(Debug)]
pub struct ScheduledArrival<B> {
    /// When it arrives, in ns.
    pub at_ns: u64,
    /// The order among arrivals at the same time.
    pub tie: u64,
    /// The frame.
    pub frame: PeerFrame<B>,
    /// What the trace will say of it.
    pub fate: Transit,
}

/// The fate of a frame so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transit {
    in_ns: u64,
    what: FrameFate,
    fault: Option<u32>,
    /// The number of resets of its link before it left.
    resets: u32,
}

/// All links.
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
    held: Vec<Held<B>>,
    /// Frames on their way that were set aside and not overtaken yet: their times of arrival and their faults.
    aside: Vec<(u64, u32)>,
    /// How often the connection was reset.
    resets: u32,
    /// The fault of the last reset.
    reset_by: Option<u32>,
}

/// A frame held by a partition, with the time since when.
#[derive(Debug)]
struct Held<B> {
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
        let (seed, place) = (self.seed, self.place((frame.from, frame.to)));
        let link = &mut self.links[place];
        let fate = Transit { in_ns: now_ns, what: FrameFate::Passed, fault: None, resets: link.resets };
        if link.policy.is_clear() {
            return [Some(link.depart(seed, now_ns, frame, fate)), None];
        }
        let (from, to, bytes) = (frame.from, frame.to, frame.bytes as u64);
        let key = Key { from, to, key: frame.key.as_bytes(), bytes, at_ns: now_ns };
        let decision = link.policy.decide(seed, key);
        match decision.blocked {
            Some((fault, PartitionMode::Hold)) => {
                link.held.push(Held { fault, in_ns: now_ns, frame });
                [None, None]
            }
            Some((fault, mode)) => {
                let what = if mode == PartitionMode::Reset { FrameFate::Reset } else { FrameFate::Dropped };
                self.write_down(&frame, Transit { what, fault: Some(fault), ..fate }, None);
                [None, None]
            }
            None => {
                let leaves_ns = now_ns.saturating_add(decision.delay_ns);
                let what = if decision.delayed_by.is_some() { FrameFate::Delayed } else { FrameFate::Passed };
                let copy = decision
                    .doubled_by
                    .map(|fault| (frame.clone(), Transit { what: FrameFate::Doubled, fault: Some(fault), ..fate }));
                let frames = [Some((frame, Transit { what, fault: decision.delayed_by, ..fate })), copy];
                let arrives_ns = decision.arrives_ns.or(decision.takes_ns.map(|takes_ns| now_ns + takes_ns));
                let mut leave = |(frame, fate)| {
                    let departure = match (arrives_ns, decision.set_aside_by) {
                        (Some(arrives_ns), _) => {
                            ScheduledArrival { at_ns: arrives_ns.max(now_ns + AT_ONCE_NS), tie: 0, frame, fate }
                        }
                        (None, Some(fault)) => link.set_aside(fault, seed, leaves_ns, frame, fate),
                        (None, None) => link.depart(seed, leaves_ns, frame, fate),
                    };
                    link.note_stay(&departure);
                    departure
                };
                frames.map(|frame| frame.map(&mut leave))
            }
        }
    }

    /// A frame reaches its receiver, which may be down. Returns whether it is delivered, which is not the case if its
    /// connection was reset.
    pub fn arrived(&self, now_ns: u64, frame: &PeerFrame<B>, fate: Transit, is_up: bool) -> bool {
        let link = &self.links[self.place((frame.from, frame.to))];
        if fate.resets != link.resets {
            self.write_down(frame, Transit { what: FrameFate::Reset, fault: link.reset_by, ..fate }, None);
        } else if is_up {
            self.write_down(frame, fate, Some(now_ns));
        } else {
            self.write_down(frame, Transit { what: FrameFate::Down, fault: None, ..fate }, None);
        }
        is_up && fate.resets == link.resets
    }

    /// A fault resets the connection of this link, and frames on their way or held there are lost.
    pub fn reset(&mut self, link: (usize, usize), id: u32) {
        let place = self.place(link);
        let link = &mut self.links[place];
        (link.resets, link.reset_by) = (link.resets + 1, Some(id));
        let resets = link.resets;
        for held in std::mem::take(&mut link.held) {
            let fate = Transit { in_ns: held.in_ns, what: FrameFate::Reset, fault: Some(id), resets };
            self.write_down(&held.frame, fate, None);
        }
    }

    /// Begins a fault on this link.
    pub fn apply(&mut self, link: (usize, usize), fault: ActiveFault) {
        let place = self.place(link);
        self.links[place].policy.add(fault);
    }

    /// Records that a fault has closed the connection of this link.
    pub fn close(&mut self, link: (usize, usize), id: u32) {
        let place = self.place(link);
        self.links[place].policy.close(id, 1);
    }

    /// Ends a fault on this link. Returns its effects, and the held frames that leave now.
    pub fn lift(&mut self, link: (usize, usize), id: u32, now_ns: u64) -> (Marks, Vec<ScheduledArrival<B>>) {
        let (seed, place) = (self.seed, self.place(link));
        let link = &mut self.links[place];
        let marks = link.policy.remove(id).expect("a fault is lifted where it was applied");
        let (mut left, mut lost) = (Vec::new(), Vec::new());
        for held in std::mem::take(&mut link.held) {
            let (what, fault) = (FrameFate::Held, Some(held.fault));
            let fate = Transit { in_ns: held.in_ns, what, fault, resets: link.resets };
            match link.policy.after(Gate::Lift(held.fault)) {
                After::Stay => link.held.push(held),
                After::Held(fault) => link.held.push(Held { fault, ..held }),
                After::Go => left.push(link.depart(seed, now_ns, held.frame, fate)),
                After::Lost => lost.push((held.frame, Transit { what: FrameFate::Dropped, ..fate })),
            }
        }
        lost.iter().for_each(|(frame, fate)| self.write_down(frame, *fate, None));
        (marks, left)
    }

    /// Whether this link has no faults; then no frame may arrive later than the longest latency.
    pub fn is_clear(&self, link: (usize, usize)) -> bool {
        self.links[self.place(link)].policy.is_clear()
    }

    /// Releases the delayed frames on this link, in order. Returns their times of arrival.
    pub fn hurry<'a>(&'a mut self, link: (usize, usize), now_ns: u64) -> impl FnMut() -> u64 + 'a {
        let place = self.place(link);
        let link = &mut self.links[place];
        link.last_ns = link.last_ns.min(now_ns.saturating_add(LATENCY_MAX_NS));
        move || {
            link.last_ns = link.last_ns.saturating_add(HURRY_NS);
            link.last_ns
        }
    }

    /// Ends the trace. Returns why writing failed, if it did.
    pub fn close_trace(&self) -> Option<String> {
        let trace = self.trace.as_ref()?;
        trace.flush();
        trace.failure()
    }

    fn place(&self, (from, to): (usize, usize)) -> usize {
        from * self.nodes + to
    }

    fn write_down(&self, frame: &PeerFrame<B>, fate: Transit, out_ns: Option<u64>) {
        let Some(trace) = &self.trace else { return };
        let Transit { in_ns, what, fault, resets: _ } = fate;
        let ends = &self.links[self.place((frame.from, frame.to))].ends;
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
        let (policy, occurrences) = (Policy::default(), Occurrences::default());
        Self { ends, policy, occurrences, last_ns: 0, held: Vec::new(), aside: Vec::new(), resets: 0, reset_by: None }
    }

    /// A frame in its order.
    fn depart(&mut self, seed: u64, leaves_ns: u64, frame: PeerFrame<B>, fate: Transit) -> ScheduledArrival<B> {
        let last_ns = self.last_ns;
        let departure = self.leave(seed, leaves_ns, frame, fate);
        let at_ns = departure.at_ns.max(last_ns);
        self.last_ns = at_ns;
        for (_, fault) in self.aside.extract_if(.., |(aside_ns, _)| at_ns < *aside_ns) {
            self.policy.bite(fault, 1);
        }
        ScheduledArrival { at_ns, ..departure }
    }

    /// A frame outside the order, for which others need not wait.
    fn set_aside(
        &mut self,
        fault: u32,
        seed: u64,
        leaves_ns: u64,
        frame: PeerFrame<B>,
        fate: Transit,
    ) -> ScheduledArrival<B> {
        let departure = self.leave(seed, leaves_ns, frame, fate);
        self.aside.retain(|(aside_ns, _)| *aside_ns > fate.in_ns);
        self.aside.push((departure.at_ns, fault));
        departure
    }

    /// Records how long a fault delays a frame, including its latency.
    fn note_stay(&mut self, departure: &ScheduledArrival<B>) {
        if let Some(fault) = departure.fate.fault {
            self.policy.kept(fault, departure.at_ns - departure.fate.in_ns, 1);
        }
    }

    fn leave(&mut self, seed: u64, leaves_ns: u64, frame: PeerFrame<B>, fate: Transit) -> ScheduledArrival<B> {
        let key = of_bytes(frame.key.as_bytes());
        let nth = self.occurrences.next(key);
        let ends = (frame.from as u64) << 32 | frame.to as u64;
        let draw = mix(seed, &[LATENCY, ends, key, u64::from(nth)]);
        let at_ns = leaves_ns.saturating_add(latency_ns(draw));
        ScheduledArrival { at_ns, tie: draw, frame, fate }
    }
}

/// Log-uniform: most frames are fast, but a few are late enough for others to be answered first.
fn latency_ns(draw: u64) -> u64 {
    let (octave, fraction) = (draw % LATENCY_OCTAVES, (draw >> 32) as u32);
    let least = LATENCY_MIN_NS << octave;
    least + ((least * u64::from(fraction)) >> 32)
}
