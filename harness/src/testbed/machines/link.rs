//! A link between two machines. It applies faults to packets, and queues those that have to wait.

use std::collections::{BTreeMap, VecDeque};

use temblor_workloads::link::{ActiveFault, Decision, Frame};
use temblor_workloads::plan::PartitionMode;

use super::packet::HEADERS;
use crate::testbed::proxy::LinkCounters;
use crate::testbed::proxy::policy::{FaultEffects, Policy, Ports};
use crate::testbed::proxy::queue::{Disposition, Gate};

/// The capacity of a link's queue, in bytes. Further packets are lost, as in any router.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// One ordered pair of machines.
#[derive(Debug, Default)]
pub(super) struct MachineLink {
    /// The faults in force.
    pub policy: Policy,
    /// The link's counters.
    pub counters: LinkCounters,
    /// The waiting frames, in order. Ports that a fault names have their own queues, so that they hold up no other
    /// traffic.
    queues: BTreeMap<Ports, VecDeque<QueuedFrame>>,
    /// Frames that a reordering fault delays, so that others overtake them.
    reordered: Vec<QueuedFrame>,
    /// Frames that a fault has dropped after they had waited, until the switch takes them.
    pub(super) dropped: Vec<Vec<u8>>,
    queued_bytes: usize,
    /// The number of frames so far.
    frames_admitted: u64,
}

/// What a link does with a new frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forwarding {
    /// The frame passes, this many times.
    Passes(u32),
    /// The frame waits because this fault delays it or a frame before it; until this time, in ns, if known.
    Waits(Option<u32>, Option<u64>),
    /// This fault drops the frame.
    Lost(u32),
    /// This fault drops the frame and resets its connection.
    Reset(u32),
}

/// A frame that waits.
#[derive(Debug)]
struct QueuedFrame {
    frame: Vec<u8>,
    /// When the frame reached the switch, in ns.
    in_ns: u64,
    /// What the frame waits for: a time, the heal of a fault, or only the frames before it.
    gate: Gate,
    ports: Ports,
    /// The frame's position among all frames of the link.
    sequence: u64,
    /// The reordering fault that delays the frame, until another frame overtakes it.
    reordered_by: Option<u32>,
}

/// What a waiting frame must do now.
enum QueueAction {
    Send,
    /// The frame waits; until this time, in ns, if known.
    Wait(Option<u64>),
    /// The fault with this id drops the frame.
    Lost(u32),
}

impl MachineLink {
    /// Begins a fault.
    pub(super) fn apply(&mut self, fault: ActiveFault) {
        self.policy.add(fault);
    }

    /// Ends a fault. Returns its effects, or `None` if it was not in force here.
    pub(super) fn heal_fault(&mut self, id: u32) -> Option<FaultEffects> {
        self.policy.remove(id)
    }

    /// Whether frames wait.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.queues.is_empty() || !self.reordered.is_empty()
    }

    /// Applies the faults to a new frame without ports.
    #[cfg(test)]
    fn admit(&mut self, seed: u64, on_link: Frame<'_>, frame: &[u8]) -> Forwarding {
        self.admit_between(seed, on_link, [0; 2], frame)
    }

    /// Applies the faults to a new packet between these ports. `on_link` is the frame as the faults see it.
    pub(super) fn admit_between(&mut self, seed: u64, on_link: Frame<'_>, ports: Ports, frame: &[u8]) -> Forwarding {
        self.counters.tally.frames_in += 1;
        self.counters.tally.bytes_in += on_link.bytes;
        self.frames_admitted += 1;
        if self.policy.is_clear() && !self.is_waiting() {
            return Forwarding::Passes(1);
        }
        let decision = self.policy.decide_between(seed, on_link, ports);
        self.apply_decision(decision, on_link.at_ns, (self.policy.named_ports(ports), frame))
    }

    /// Drops, queues or passes a frame, as the faults have decided.
    fn apply_decision(&mut self, decision: Decision, in_ns: u64, (ports, frame): (Ports, &[u8])) -> Forwarding {
        let tally = &mut self.counters.tally;
        let gate = match (decision.blocked, decision.delayed_by) {
            (Some((id, PartitionMode::Hold)), _) => {
                tally.held += 1;
                Gate::UntilHeal(id)
            }
            (Some((id, PartitionMode::Drop)), _) => {
                tally.dropped += 1;
                return Forwarding::Lost(id);
            }
            (Some((id, PartitionMode::Reset)), _) => {
                tally.reset += 1;
                return Forwarding::Reset(id);
            }
            (None, Some(id)) => {
                tally.delayed += 1;
                Gate::Until(id, in_ns.saturating_add(decision.delay_ns))
            }
            (None, None) => Gate::Open,
        };

        // Held frames are not duplicated.
        let mut copies = 1;
        if decision.blocked.is_none() && decision.doubled_by.is_some() {
            copies = 2;
            self.counters.tally.doubled += 1;
        }

        // Even a frame that no fault delays must queue behind earlier ones.
        if gate == Gate::Open && !self.queues.contains_key(&ports) {
            return Forwarding::Passes(copies);
        }

        for _ in 0..copies {
            if let Some(id) = self.enqueue((ports, frame), in_ns, gate, decision.set_aside_by) {
                return Forwarding::Lost(id);
            }
        }
        match gate {
            Gate::Open => Forwarding::Waits(None, None),
            Gate::Until(id, until_ns) => Forwarding::Waits(Some(id), Some(until_ns)),
            Gate::UntilHeal(id) => Forwarding::Waits(Some(id), None),
        }
    }

    /// Queues a frame. If there is no room, returns the responsible fault.
    fn enqueue(
        &mut self,
        (ports, frame): (Ports, &[u8]),
        in_ns: u64,
        gate: Gate,
        reordered_by: Option<u32>,
    ) -> Option<u32> {
        if self.queued_bytes + frame.len() > QUEUED_BYTES_MAX {
            let fault = self.queues.values().flatten().chain(&self.reordered).find_map(QueuedFrame::fault);
            self.counters.tally.dropped += 1;
            return Some(fault.unwrap_or(0));
        }
        self.queued_bytes += frame.len();
        let queued =
            QueuedFrame { frame: frame.to_vec(), in_ns, gate, ports, sequence: self.frames_admitted, reordered_by };
        if reordered_by.is_some() {
            self.reordered.push(queued)
        } else {
            self.queues.entry(ports).or_default().push_back(queued)
        }
        None
    }

    /// Sends the frames that are due. Returns when the next one is due, in ns, if known.
    pub(crate) fn release(&mut self, now_ns: u64, mut send: impl FnMut(&[u8])) -> Option<u64> {
        let mut due_ns = None;
        let mut queues = std::mem::take(&mut self.queues);

        // A queue is blocked by its first frame that has to wait.
        for queue in queues.values_mut() {
            while let Some(first) = queue.front_mut() {
                let action = first.action(&mut self.policy, now_ns);
                if let QueueAction::Wait(until_ns) = action {
                    due_ns = due_ns.into_iter().chain(until_ns).min();
                    break;
                }
                let queued = queue.pop_front().expect("it was just seen");
                self.dequeue(&queued, &action, now_ns, &mut send);
            }
        }
        queues.retain(|_, queue| !queue.is_empty());
        self.queues = queues;

        // Reordered frames leave independently of each other.
        for mut queued in std::mem::take(&mut self.reordered) {
            match queued.action(&mut self.policy, now_ns) {
                QueueAction::Wait(until_ns) => {
                    due_ns = due_ns.into_iter().chain(until_ns).min();
                    self.reordered.push(queued);
                }
                action => self.dequeue(&queued, &action, now_ns, &mut send),
            }
        }
        due_ns
    }

    /// Records that a frame has left the queue.
    fn dequeue(&mut self, queued: &QueuedFrame, action: &QueueAction, now_ns: u64, send: &mut impl FnMut(&[u8])) {
        self.queued_bytes -= queued.frame.len();
        if let QueueAction::Lost(id) = action {
            self.counters.tally.dropped += 1;
            self.dropped.push(queued.frame.clone());
            return self.policy.count_hits(*id, 1);
        }
        send(&queued.frame);

        // Add the wait to the delays of its fault, and to `kept`, the total that faults have caused on this link.
        let queueing_delay_ns = now_ns.saturating_sub(queued.in_ns);
        if let Some(id) = queued.fault() {
            self.policy.kept(id, queueing_delay_ns, 1);
        }
        self.counters.kept.add(queueing_delay_ns, 1);
        self.record_departure(queued.frame.len(), queued.sequence);
    }

    /// Records that a frame has passed immediately.
    pub(crate) fn record_passed(&mut self, length: usize, queueing_delay_ns: u64) {
        self.counters.own.add(queueing_delay_ns, 1);
        self.record_departure(length, self.frames_admitted);
    }

    /// Records that the frame at this position has left, and has overtaken the earlier frames in `reordered`.
    fn record_departure(&mut self, length: usize, sequence: u64) {
        self.counters.tally.frames_out += 1;
        self.counters.tally.bytes_out += (length - HEADERS) as u64;
        for queued in self.reordered.iter_mut().filter(|queued| queued.sequence < sequence) {
            if let Some(id) = queued.reordered_by.take() {
                self.counters.tally.overtaken += 1;
                self.policy.count_hits(id, 1);
            }
        }
    }
}

impl QueuedFrame {
    /// The fault that delays this frame.
    fn fault(&self) -> Option<u32> {
        match self.gate {
            Gate::Open => None,
            Gate::Until(id, _) | Gate::UntilHeal(id) => Some(id),
        }
    }

    /// What this frame must do now, with the current faults.
    fn action(&mut self, policy: &mut Policy, now_ns: u64) -> QueueAction {
        match (policy.after_between(self.gate, self.ports), self.gate) {
            (Disposition::Stay, Gate::Until(_, until_ns)) if until_ns <= now_ns => QueueAction::Send,
            (Disposition::Stay, Gate::Until(_, until_ns)) => QueueAction::Wait(Some(until_ns)),
            (Disposition::Stay, _) => QueueAction::Wait(None),
            (Disposition::Go, _) => QueueAction::Send,
            (Disposition::Held(id), _) => {
                self.gate = Gate::UntilHeal(id);
                policy.count_hits(id, 1);
                QueueAction::Wait(None)
            }
            (Disposition::Lost, _) => QueueAction::Lost(policy.cut_between(self.ports).map_or(0, |(id, _)| id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use temblor_workloads::link::{ActiveFault, Frame};
    use temblor_workloads::plan::{Kind, PartitionMode};

    use super::{Forwarding, HEADERS, MachineLink};

    const CERTAIN: u32 = 1_000_000;

    fn cut(mode: PartitionMode) -> Kind {
        Kind::Partition { shape: String::new(), mode, cut: vec![], around_leader: None }
    }

    /// A link with the faults 1, 2, ...
    fn link(kinds: &[Kind]) -> MachineLink {
        let mut link = MachineLink::default();
        (1..).zip(kinds).for_each(|(id, kind)| link.apply(ActiveFault::new(id, kind).unwrap()));
        link
    }

    /// Sends a frame, identified by its last byte.
    fn send(link: &mut MachineLink, name: u8, at_ns: u64) -> Forwarding {
        let frame = [&[0; HEADERS][..], &[name]].concat();
        let fate = link.admit(7, Frame { from: 0, to: 1, key: b"", bytes: 1, at_ns }, &frame);
        if let Forwarding::Passes(copies) = fate {
            (0..copies).for_each(|_| link.record_passed(frame.len(), 0));
        }
        fate
    }

    /// The frames that leave at this time, and when to check again.
    fn release(link: &mut MachineLink, now_ns: u64) -> (String, Option<u64>) {
        let mut sent = String::new();
        let due_ns = link.release(now_ns, |frame| sent.push(char::from(frame[HEADERS])));
        (sent, due_ns)
    }

    #[test]
    fn a_cut_takes_or_keeps_and_what_it_kept_goes_on_when_it_is_healed() {
        for (mode, fate, later) in [
            (PartitionMode::Drop, Forwarding::Lost(1), ""),
            (PartitionMode::Reset, Forwarding::Reset(1), ""),
            (PartitionMode::Hold, Forwarding::Waits(Some(1), None), "ab"),
        ] {
            let mut link = link(&[cut(mode)]);
            assert_eq!([send(&mut link, b'a', 1), send(&mut link, b'b', 2)], [fate, fate]);
            assert_eq!(release(&mut link, 9), (String::new(), None));
            assert_eq!(link.heal_fault(1).unwrap().frames, 2);
            assert_eq!(release(&mut link, 9), (later.to_owned(), None));
            assert_eq!(send(&mut link, b'c', 10), Forwarding::Passes(1));
        }
    }

    #[test]
    fn a_delay_keeps_the_order_and_lets_go_when_it_is_healed() {
        let mut link = link(&[Kind::Delay { delay_us: 1, links: vec![] }]);
        let until = |ns| Forwarding::Waits(Some(1), Some(ns));
        assert_eq!([send(&mut link, b'a', 0), send(&mut link, b'b', 500)], [until(1_000), until(1_500)]);
        assert_eq!(release(&mut link, 999), (String::new(), Some(1_000)));
        assert_eq!(release(&mut link, 1_000), ("a".to_owned(), Some(1_500)));
        let effects = link.heal_fault(1).unwrap();
        assert_eq!((effects.frames, effects.queueing_delay.summary().frames), (2, 1));
        assert_eq!(release(&mut link, 1_001), ("b".to_owned(), None));
    }

    #[test]
    fn what_is_set_aside_is_overtaken_and_only_then_counts() {
        let mut link = link(&[Kind::Reorder { chance_ppm: CERTAIN, delay_us: 1, links: vec![] }]);
        send(&mut link, b'a', 0);
        assert_eq!(link.heal_fault(1).unwrap().frames, 0);
        link.apply(ActiveFault::new(2, &Kind::Reorder { chance_ppm: CERTAIN, delay_us: 1, links: vec![] }).unwrap());
        release(&mut link, 0);
        send(&mut link, b'b', 0);
        link.apply(ActiveFault::new(3, &Kind::Bites { frames: vec![], silent: vec![] }).unwrap());
        link.record_passed(HEADERS, 0);
        assert_eq!(link.counters.tally.overtaken, 0, "a frame does not overtake itself");
        send(&mut link, b'c', 10);
        assert_eq!(release(&mut link, 1_005), ("b".to_owned(), Some(1_010)));
        assert_eq!(link.heal_fault(2).unwrap().frames, 0, "b left first");
    }

    #[test]
    fn a_link_that_is_full_loses_what_comes_and_blames_the_fault_that_fills_it() {
        let mut link = link(&[cut(PartitionMode::Hold)]);
        let frame = vec![0; 1 << 20];
        let on_link = Frame { from: 0, to: 1, key: b"", bytes: 1, at_ns: 0 };
        let fates: Vec<Forwarding> = (0..5).map(|_| link.admit(7, on_link, &frame)).collect();
        let waits = Forwarding::Waits(Some(1), None);
        assert_eq!(fates, [waits, waits, waits, waits, Forwarding::Lost(1)]);
    }

    #[test]
    fn a_fault_of_one_port_neither_meets_nor_holds_up_the_packets_of_another() {
        let mut link = link(&[cut(PartitionMode::Hold), Kind::Delay { delay_us: 1, links: vec![] }]);
        link.policy.limit_to_ports(1, &[7000]);
        for (name, ports) in [(b'a', [40_000, 7000]), (b'b', [40_000, 7001]), (b'c', [7000, 40_001])] {
            let frame = [&[0; HEADERS][..], &[name]].concat();
            link.admit_between(7, Frame { from: 0, to: 1, key: b"", bytes: 1, at_ns: 0 }, ports, &frame);
        }
        assert_eq!(release(&mut link, 1_000), ("b".to_owned(), None));
        assert_eq!(link.heal_fault(1).unwrap().frames, 2);
        assert_eq!(release(&mut link, 1_001), ("ac".to_owned(), None));
    }

    #[test]
    fn a_doubled_frame_leaves_twice() {
        let mut link = link(&[Kind::Duplicate { chance_ppm: CERTAIN, links: vec![] }]);
        assert_eq!(send(&mut link, b'a', 0), Forwarding::Passes(2));
        assert_eq!((link.counters.tally.doubled, link.heal_fault(1).unwrap().frames), (1, 1));
    }
}
