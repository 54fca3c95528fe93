//! The faults in force on one link, and the effects that each has had.
//!
//! [`temblor_workloads::link::decide`] decides what happens to a new frame or packet. This module adds the counts that
//! show whether a fault did anything, and decides about waiting frames once their fault has ended.
//!
//! A [`FaultEffect::Cut`] blocks every frame: it holds them, drops them, or resets their connection. Between machines,
//! whose packets are routed rather than proxied, a fault can be limited to some ports.

use std::collections::BTreeMap;

use temblor_workloads::link::{ActiveFault, Decision, FaultEffect, Frame, decide};
use temblor_workloads::plan::PartitionMode;

use super::queue::{Disposition, Gate};
use super::queueing_delay::QueueingDelays;

/// The ports of a packet's sender and receiver.
pub(crate) type Ports = [u16; 2];
/// Stands for traffic to which only the faults for all ports apply.
const NO_PORTS: Ports = [0; 2];

/// The faults in force on one link, in the order in which they began.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    active: Vec<ActiveFault>,
    /// The effects of each of `active`.
    effects: Vec<FaultEffects>,
    /// The ports of each fault that is limited to some, by the fault's id.
    ports: BTreeMap<u32, Vec<u16>>,
}

/// The effects of a fault on one link.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultEffects {
    /// The number of frames that the fault has dropped, delayed, duplicated or reordered.
    pub frames: u64,
    /// The number of connections that the fault has closed.
    pub connections: u64,
    /// A histogram of how long the fault delayed the frames that have left since.
    pub queueing_delay: QueueingDelays,
}

impl Policy {
    /// Begins a fault.
    pub(crate) fn add(&mut self, fault: ActiveFault) {
        assert!(!self.is_in_force(fault.id), "fault {} is in force already", fault.id);
        self.active.push(fault);
        self.effects.push(FaultEffects::default());
    }

    /// Ends a fault. Returns its effects, or `None` if it did not affect this link.
    pub(crate) fn remove(&mut self, id: u32) -> Option<FaultEffects> {
        let index = self.position(id)?;
        self.active.remove(index);
        self.ports.remove(&id);
        Some(self.effects.remove(index))
    }

    /// Limits a fault in force to these ports.
    pub(crate) fn limit_to_ports(&mut self, id: u32, ports: &[u16]) {
        self.ports.insert(id, ports.to_vec());
    }

    /// Replaces each port that no fault names with 0. The same faults apply to all packets with the same result.
    pub(crate) fn named_ports(&self, ports: Ports) -> Ports {
        ports.map(|port| if self.ports.values().flatten().any(|named| *named == port) { port } else { 0 })
    }

    /// Whether the fault `id` applies to a packet between these ports.
    fn applies_to(&self, id: u32, ports: Ports) -> bool {
        self.ports.get(&id).is_none_or(|named| ports.iter().any(|port| named.contains(port)))
    }

    /// Decides about a packet like [`Policy::decide`], but only with the faults that apply to its ports.
    pub(crate) fn decide_between(&mut self, seed: u64, frame: Frame<'_>, ports: Ports) -> Decision {
        // `decide` needs a slice, so take the other faults out. Going backwards keeps their positions valid.
        let mut inapplicable = Vec::new();
        for index in (0..self.active.len()).rev() {
            if !self.applies_to(self.active[index].id, ports) {
                inapplicable.push((index, self.active.remove(index), self.effects.remove(index)));
            }
        }

        let decision = self.decide(seed, frame);

        for (index, fault, effects) in inapplicable.into_iter().rev() {
            self.active.insert(index, fault);
            self.effects.insert(index, effects);
        }
        decision
    }

    /// The ids of the faults in force.
    #[cfg(test)]
    pub(crate) fn ids(&self) -> impl Iterator<Item = u32> {
        self.active.iter().map(|fault| fault.id)
    }

    /// Whether every frame passes.
    pub(crate) fn is_clear(&self) -> bool {
        self.active.is_empty()
    }

    /// Whether a decision depends on the frame's key. If not, callers need not find it.
    pub(crate) fn needs_key(&self) -> bool {
        self.active.iter().any(ActiveFault::needs_key)
    }

    /// Whether every frame is lost; then reading takes no memory.
    pub(crate) fn loses_all(&self) -> bool {
        self.cut().is_some_and(|(_, mode)| mode != PartitionMode::Hold)
    }

    /// Decides what happens to a frame, and counts a hit for each fault that affects it.
    pub(crate) fn decide(&mut self, seed: u64, frame: Frame<'_>) -> Decision {
        let decision = decide(seed, &mut self.active, frame);
        for (fault, effects) in self.active.iter().zip(&mut self.effects) {
            // `decide` has set `struck` on those faults. A reordering counts later, once the frame is overtaken.
            if fault.struck && !matches!(fault.effect, FaultEffect::Reorder(..)) {
                effects.frames += 1;
            }
        }
        decision
    }

    /// Counts frames that a fault has hit, unless the fault has ended.
    pub(crate) fn count_hits(&mut self, id: u32, frames: u64) {
        if let Some(index) = self.position(id) {
            self.effects[index].frames += frames;
        }
    }

    /// Counts connections that a fault has closed.
    pub(crate) fn close(&mut self, id: u32, connections: u64) {
        if let Some(index) = self.position(id) {
            self.effects[index].connections += connections;
        }
    }

    /// Records how long a fault has delayed frames.
    pub(crate) fn kept(&mut self, id: u32, queueing_delay_ns: u64, frames: u64) {
        if let Some(index) = self.position(id) {
            self.effects[index].queueing_delay.add(queueing_delay_ns, frames);
        }
    }

    /// The current fault that leaves connections half open, if any.
    pub(crate) fn half_open(&self) -> Option<u32> {
        self.active.iter().find(|fault| fault.effect == FaultEffect::HalfOpen).map(|fault| fault.id)
    }

    /// What becomes of waiting frames after a change of faults. When a delay (`Gate::Until`) ends, its frames continue.
    /// When a cut that held frames (`Gate::UntilHeal`) ends, the remaining cuts apply to them.
    pub(crate) fn after(&self, gate: Gate) -> Disposition {
        self.after_between(gate, NO_PORTS)
    }

    /// What becomes of waiting packets between these ports, by the rules of [`Policy::after`].
    pub(crate) fn after_between(&self, gate: Gate, ports: Ports) -> Disposition {
        match gate {
            Gate::Until(id, _) | Gate::UntilHeal(id) if self.is_in_force(id) => Disposition::Stay,
            Gate::Open | Gate::Until(..) => Disposition::Go,
            Gate::UntilHeal(_) => match self.cut_between(ports) {
                None => Disposition::Go,
                Some((id, PartitionMode::Hold)) => Disposition::Held(id),
                Some((_, PartitionMode::Drop | PartitionMode::Reset)) => Disposition::Lost,
            },
        }
    }

    /// The id and mode of the oldest cut that applies to all ports, if any.
    pub(crate) fn cut(&self) -> Option<(u32, PartitionMode)> {
        self.cut_between(NO_PORTS)
    }

    /// Whether the link is cut for at least one port.
    pub(crate) fn cuts_any_port(&self) -> bool {
        self.ports.values().flatten().chain(&[0]).any(|port| self.cut_between([*port; 2]).is_some())
    }

    /// The first cut that applies to a packet between these ports.
    pub(crate) fn cut_between(&self, ports: Ports) -> Option<(u32, PartitionMode)> {
        self.active.iter().filter(|fault| self.applies_to(fault.id, ports)).find_map(|fault| match fault.effect {
            FaultEffect::Cut(mode) => Some((fault.id, mode)),
            FaultEffect::HalfOpen => Some((fault.id, PartitionMode::Drop)),
            _ => None,
        })
    }

    fn is_in_force(&self, id: u32) -> bool {
        self.position(id).is_some()
    }

    fn position(&self, id: u32) -> Option<usize> {
        self.active.iter().position(|fault| fault.id == id)
    }
}

#[cfg(test)]
mod tests {
    use temblor_workloads::link::{ActiveFault, Frame};
    use temblor_workloads::plan::{Kind, PartitionMode};

    use super::Policy;
    use crate::testbed::proxy::queue::{Disposition, Gate};

    fn cut(mode: PartitionMode) -> Kind {
        Kind::Partition { shape: String::new(), mode, cut: vec![], around_leader: None }
    }

    fn delay(delay_us: u64) -> Kind {
        Kind::Delay { delay_us, links: vec![] }
    }

    /// The faults 1, 2, ...
    fn policy(kinds: &[Kind]) -> Policy {
        let mut policy = Policy::default();
        for (id, kind) in (1..).zip(kinds) {
            policy.add(ActiveFault::new(id, kind).unwrap());
        }
        policy
    }

    fn frames(policy: &mut Policy, id: u32) -> Option<u64> {
        policy.remove(id).map(|effects| effects.frames)
    }

    #[test]
    fn of_several_cuts_the_first_hits_and_of_several_delays_each() {
        let mut cuts = policy(&[delay(5), cut(PartitionMode::Drop), cut(PartitionMode::Hold)]);
        cuts.decide(7, Frame { from: 0, to: 1, key: b"a", bytes: 64, at_ns: 0 });
        assert_eq!([1, 2, 3].map(|id| frames(&mut cuts, id)), [Some(0), Some(1), Some(0)]);
        let mut delays = policy(&[delay(5), delay(6)]);
        assert_eq!(delays.decide(7, Frame { from: 0, to: 1, key: b"a", bytes: 64, at_ns: 0 }).delay_ns, 11_000);
        assert_eq!([1, 2, 3].map(|id| frames(&mut delays, id)), [Some(1), Some(1), None]);
    }

    #[test]
    fn frames_of_a_healed_partition_meet_the_cuts_that_remain() {
        let all_lost = Kind::Loss { chance_ppm: 1_000_000, links: vec![] };
        for (rest, expected) in [
            (vec![], Disposition::Go),
            (vec![all_lost], Disposition::Go),
            (vec![cut(PartitionMode::Hold)], Disposition::Held(2)),
            (vec![cut(PartitionMode::Drop)], Disposition::Lost),
        ] {
            let mut policy = policy(&[vec![cut(PartitionMode::Hold)], rest].concat());
            assert_eq!(policy.after(Gate::UntilHeal(1)), Disposition::Stay);
            policy.remove(1);
            assert_eq!(policy.after(Gate::UntilHeal(1)), expected);
            assert_eq!(policy.after(Gate::Until(1, 99)), Disposition::Go);
        }
    }
}
