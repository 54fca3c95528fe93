//! Decides whether a frame is blocked, delayed or duplicated. The real proxy and the simulated networks share this
//! decision.
//!
//! A frame meets the active faults of its link one after the other, in the order in which they began. The first fault
//! that blocks it (cut, loss) decides the outcome, delays add up, and any fault can duplicate it. A link with a limited
//! rate is a queue: a frame starts to cross when the previous one has crossed. So lost frames take no time there, and
//! duplicated ones take twice as much.
//!
//! A random decision is a pure function of (seed, fault, link, [`Frame::key`], occurrence). The occurrence counts the
//! frames with this key on this link since the fault began. Each fault has its own counters ([`ActiveFault::seen`]),
//! which go away with it. It counts every frame, even if another fault blocks it, so healing one fault does not change
//! the decisions of another. A link without faults costs nothing, and only random decisions need the key.
//!
//! The executor handles faults that affect connections instead of frames (`reset-connections`, the ends of a half-open
//! connection).
//!
//! **Why is a flap (a link that keeps failing and healing) not an effect here?** The nemesis applies and
//! heals an ordinary cut in turns. So the history has the time of every transition, and there is only one effect that
//! blocks frames.
//!
//! **Why is a limited rate just a number here, not a separate queue?** The waiting time of a frame follows
//! from the arrival times and lengths of the frames before it. So all executors delay it by the same time, and the
//! network needs only one queue.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::chance::{happens, mix, of_bytes};
use crate::occurrences::Occurrences;
use crate::plan::{Kind, PartitionMode, PlannedFate};

/// A fault in force on one link.
#[derive(Clone, Debug)]
pub struct ActiveFault {
    /// The fault's id in the plan.
    pub id: u32,
    /// The fault's effect on frames.
    pub effect: FaultEffect,
    /// How many frames with each key the fault has seen.
    pub seen: Occurrences,
    /// Until when earlier frames occupy a link with a limited rate, ns.
    pub busy_until_ns: u64,
    /// The outcomes that the plan lists for single frames, by the hash of the key and the occurrence.
    listed_outcomes: Arc<BTreeMap<(u64, u32), Vec<PlannedFate>>>,
    /// Whether the fault hit the last frame: it blocked the frame, or delayed or duplicated one that nothing blocked.
    pub struck: bool,
}

/// The effect of a fault on a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEffect {
    /// The fault blocks every frame: it drops it, holds it until the heal, or drops it and resets the connection.
    Cut(PartitionMode),
    /// The fault loses every frame without the sender noticing.
    HalfOpen,
    /// The fault loses a frame with this probability, in millionths.
    Loss(u32),
    /// The fault duplicates a frame with this probability, in millionths.
    Duplicate(u32),
    /// The fault delays every frame by this time, ns.
    Delay(u64),
    /// The fault delays every frame by a random time up to this, ns.
    Jitter(u64),
    /// The fault delays every frame by a random time with this mean and this maximum, ns.
    Exponential(u64, u64),
    /// With this probability, in millionths, the fault delays a frame by this time, ns, and later frames overtake it.
    Reorder(u32, u64),
    /// The fault limits the link to this many bytes per second.
    Rate(u64),
    /// The frames that the plan lists get their planned outcomes; all others pass.
    Bites,
    /// The frames that the plan lists get their planned outcomes; all others are lost.
    BitesAlone,
}

/// A frame in transit.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    /// The sender's position in the plan's nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The name of the protocol step that the frame carries, such as `relay/17`.
    pub key: &'a [u8],
    /// The frame's length on the wire, bytes.
    pub bytes: u64,
    /// When the frame reached the link, ns since the run began.
    pub at_ns: u64,
}

/// What becomes of a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The fault that blocks the frame, and how; then nothing else matters. A half-open connection drops it.
    pub blocked: Option<(u32, PartitionMode)>,
    /// The frame's total delay since it reached the link, ns. The last fault that delayed it is `delayed_by`.
    pub delay_ns: u64,
    /// The arrival time that the plan lists for the frame, in ns since the plan began. The frame arrives then or as
    /// soon as possible after that, regardless of the order. Simulated runs only.
    pub arrives_ns: Option<u64>,
    /// The transit time that the plan lists for the frame, ns. In virtual time it replaces the usual latency.
    pub takes_ns: Option<u64>,
    /// The fault that delays the frame.
    pub delayed_by: Option<u32>,
    /// The fault that takes the frame out of the link's order, so that later frames can overtake it. All other frames
    /// keep their order.
    pub set_aside_by: Option<u32>,
    /// The fault that sends the frame again, right after the first time.
    pub doubled_by: Option<u32>,
}

impl ActiveFault {
    /// The effect of `kind` on the link between these nodes. `None` for faults of processes and for instant faults of
    /// connections.
    pub fn on_link(id: u32, kind: &Kind, (from, to): (&str, &str)) -> Option<Self> {
        let fault = Self::new(id, kind)?;
        // A `Bites` fault lists the outcomes of single frames. Its `silent` nodes lose all their other frames.
        let Kind::Bites { frames, silent } = kind else { return Some(fault) };

        let mut listed_outcomes: BTreeMap<(u64, u32), Vec<PlannedFate>> = BTreeMap::new();
        for listed in frames.iter().filter(|listed| listed.link.0 == from && listed.link.1 == to) {
            listed_outcomes.entry((of_bytes(listed.key.as_bytes()), listed.nth)).or_default().push(listed.fate);
        }
        let is_silent = silent.iter().any(|node| node == from);
        let effect = if is_silent { FaultEffect::BitesAlone } else { FaultEffect::Bites };
        Some(Self { effect, listed_outcomes: Arc::new(listed_outcomes), ..fault })
    }

    /// The effect of `kind` on any link. Unlike `on_link`, this leaves out the planned outcomes of single frames.
    pub fn new(id: u32, kind: &Kind) -> Option<Self> {
        Some(Self {
            id,
            effect: Self::effect_of(kind)?,
            seen: Occurrences::default(),
            busy_until_ns: 0,
            listed_outcomes: Arc::default(),
            struck: false,
        })
    }

    fn effect_of(kind: &Kind) -> Option<FaultEffect> {
        let ns = |us: &u64| us.saturating_mul(1_000);
        Some(match kind {
            Kind::Partition { mode, .. } => FaultEffect::Cut(*mode),
            Kind::Flap { .. } | Kind::SilentDrop { .. } => FaultEffect::Cut(PartitionMode::Drop),
            Kind::HalfOpen { .. } => FaultEffect::HalfOpen,
            Kind::Loss { chance_ppm, .. } => FaultEffect::Loss(*chance_ppm),
            Kind::Duplicate { chance_ppm, .. } => FaultEffect::Duplicate(*chance_ppm),
            Kind::Delay { delay_us, .. } => FaultEffect::Delay(ns(delay_us)),
            Kind::Jitter { delay_max_us, mean_us: 0, .. } => FaultEffect::Jitter(ns(delay_max_us)),
            Kind::Jitter { delay_max_us, mean_us, .. } => FaultEffect::Exponential(ns(mean_us), ns(delay_max_us)),
            Kind::Reorder { chance_ppm, delay_us, .. } => FaultEffect::Reorder(*chance_ppm, ns(delay_us)),
            Kind::Rate { bytes_per_second, .. } => FaultEffect::Rate(*bytes_per_second),
            Kind::Bites { .. } => FaultEffect::Bites,
            _ => return None,
        })
    }

    /// Whether the decision needs the frame's key.
    pub fn needs_key(&self) -> bool {
        match self.effect {
            FaultEffect::Loss(_)
            | FaultEffect::Duplicate(_)
            | FaultEffect::Jitter(_)
            | FaultEffect::Exponential(..)
            | FaultEffect::Reorder(..) => true,
            FaultEffect::Bites | FaultEffect::BitesAlone => true,
            FaultEffect::Cut(_) | FaultEffect::HalfOpen | FaultEffect::Delay(_) | FaultEffect::Rate(_) => false,
        }
    }
}

/// Decides what happens to a frame under the active faults of its link, and counts it for each of them.
pub fn decide(seed: u64, active: &mut [ActiveFault], frame: Frame<'_>) -> Decision {
    let mut decision = Decision::default();
    if active.is_empty() {
        return decision;
    }

    let key = if active.iter().any(ActiveFault::needs_key) { of_bytes(frame.key) } else { 0 };
    let link = (frame.from as u64) << 32 | frame.to as u64;
    for fault in active.iter_mut() {
        fault.struck = match fault.effect {
            FaultEffect::Bites | FaultEffect::BitesAlone => fault.apply_listed(key, &mut decision),
            _ => {
                let hash = fault.next_hash(seed, link, key);
                fault.apply(hash, frame.bytes, frame.at_ns, &mut decision)
            }
        };
    }

    // If the frame is blocked, no other fault has had an effect on it.
    if let Some((blocked_by, _)) = decision.blocked {
        for fault in active {
            fault.struck = fault.id == blocked_by;
        }
    }
    decision
}

impl ActiveFault {
    /// The random number for the next frame with this key on this link; 0 if the fault is not random.
    fn next_hash(&mut self, seed: u64, link: u64, key: u64) -> u64 {
        if !self.needs_key() {
            return 0;
        }
        let nth = self.seen.next(key);
        mix(seed, &[u64::from(self.id), link, key, u64::from(nth)])
    }

    /// Applies the planned outcomes of the next frame with this key. Returns whether the frame was affected.
    fn apply_listed(&mut self, key: u64, decision: &mut Decision) -> bool {
        let nth = self.seen.next(key);
        let outcomes = self.listed_outcomes.get(&(key, nth)).map_or(&[][..], Vec::as_slice);
        for outcome in outcomes {
            match outcome {
                PlannedFate::Lost => decision.blocked = decision.blocked.or(Some((self.id, PartitionMode::Drop))),
                PlannedFate::Doubled => decision.doubled_by = Some(self.id),
                PlannedFate::LateUs(late_us) => {
                    decision.set_aside_by = Some(self.id);
                    decision.takes_ns = Some(late_us.saturating_mul(1_000));
                    decision.delay(self.id, late_us.saturating_mul(1_000));
                }
                PlannedFate::AtUs(at_us) => {
                    decision.arrives_ns = Some(at_us.saturating_mul(1_000));
                    decision.delayed_by = Some(self.id);
                }
            }
        }

        if outcomes.is_empty() && self.effect == FaultEffect::BitesAlone {
            return decision.block(self.id, PartitionMode::Drop);
        }
        !outcomes.is_empty()
    }

    /// Applies this fault to a decision. Returns whether it had an effect.
    fn apply(&mut self, hash: u64, bytes: u64, at_ns: u64, decision: &mut Decision) -> bool {
        match self.effect {
            FaultEffect::Cut(mode) => decision.block(self.id, mode),
            FaultEffect::HalfOpen => decision.block(self.id, PartitionMode::Drop),
            FaultEffect::Loss(ppm) => happens(hash, ppm) && decision.block(self.id, PartitionMode::Drop),
            FaultEffect::Duplicate(ppm) if happens(hash, ppm) => {
                decision.doubled_by = Some(self.id);
                true
            }
            FaultEffect::Delay(delay_ns) => decision.delay(self.id, delay_ns),
            FaultEffect::Jitter(max_ns) => decision.delay(self.id, up_to(hash, max_ns)),
            FaultEffect::Exponential(mean_ns, max_ns) => {
                decision.delay(self.id, exponential(hash, mean_ns).min(max_ns))
            }
            FaultEffect::Reorder(ppm, delay_ns) if happens(hash, ppm) => {
                decision.set_aside_by = Some(self.id);
                decision.delay(self.id, delay_ns)
            }
            FaultEffect::Rate(bytes_per_second) if decision.blocked.is_none() => {
                // The frame queues behind earlier ones, after the delays that it has had so far.
                let copies = if decision.doubled_by.is_some() { 2 } else { 1 };
                let queued_at_ns = at_ns.saturating_add(decision.delay_ns);
                let begins_ns = queued_at_ns.max(self.busy_until_ns);
                let takes_ns = transmission_ns(bytes.saturating_mul(copies), bytes_per_second);
                self.busy_until_ns = begins_ns.saturating_add(takes_ns);
                decision.delay(self.id, self.busy_until_ns - queued_at_ns)
            }
            FaultEffect::Duplicate(_)
            | FaultEffect::Reorder(..)
            | FaultEffect::Rate(_)
            | FaultEffect::Bites
            | FaultEffect::BitesAlone => false,
        }
    }
}

impl Decision {
    /// Blocks the frame, unless an earlier fault has. Always returns true, for "had an effect".
    fn block(&mut self, id: u32, mode: PartitionMode) -> bool {
        self.blocked = self.blocked.or(Some((id, mode)));
        true
    }

    /// Adds to the frame's delay, and returns whether that changed anything.
    fn delay(&mut self, id: u32, delay_ns: u64) -> bool {
        self.delay_ns = self.delay_ns.saturating_add(delay_ns);
        if delay_ns > 0 {
            self.delayed_by = Some(id);
        }
        delay_ns > 0
    }
}

/// A random time with this mean, approximately exponential: half of all frames take less than ln 2 of it, half of the
/// others less than twice that, and so on. All arithmetic uses integers.
fn exponential(hash: u64, mean_ns: u64) -> u64 {
    let half_life_ns = u128::from(mean_ns) * 693_147 / 1_000_000;

    // Each leading zero of the hash has a chance of one half and adds a half-life. The other bits add a uniform
    // fraction.
    let half_lives = u128::from(hash.leading_zeros().min(40));
    let fraction_ns = (u128::from(hash << (hash.leading_zeros() + 1).min(63)) * half_life_ns) >> 64;
    u64::try_from(half_lives * half_life_ns + fraction_ns).unwrap_or(u64::MAX)
}

/// A number from 0 to `max`, derived from a hash.
fn up_to(hash: u64, max: u64) -> u64 {
    let numbers = u128::from(max) + 1;
    ((u128::from(hash) * numbers) >> 64) as u64
}

/// The transmission time at this rate, ns, rounded up.
fn transmission_ns(bytes: u64, bytes_per_second: u64) -> u64 {
    let ns = (u128::from(bytes) * 1_000_000_000).div_ceil(u128::from(bytes_per_second.max(1)));
    u64::try_from(ns).unwrap_or(u64::MAX)
}
