//! The switch: every packet between machines passes here, and meets its fate. The harness changes its state and the router
//! reads it, under one lock.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;

use temblor_workloads::faults::{Effect, View};
use temblor_workloads::link::{ActiveFault, FaultEffect, Frame};
use temblor_workloads::plan::{Kind, PartitionMode};

use super::calls::Diversion;
use super::connections::{Connections, ResetTarget, RouterFrame};
use super::journal::{PacketJournal, PacketOutcome};
use super::link::{Forwarding, MachineLink};
use super::packet::{EVERYONE, Endpoint, HEADERS, PacketHeaders, reset};
use super::sniffer::Sniffer;
use super::tap::Tap;
use super::traffic::Traffic;
use crate::host::clock::RunClock;
use crate::testbed::proxy::policy::Marks;
use crate::testbed::proxy::trace::{FrameFate, Trace};
use crate::testbed::proxy::{Bites, FaultImpact, LinkCounters};

/// The settings of a network between machines.
pub struct SwitchSettings {
    /// The machines' names, in the plan's order.
    pub names: Vec<String>,
    /// The seed of all chances.
    pub seed: u64,
    /// The run's clock.
    pub clock: RunClock,
    /// The file for the journal, empty and open for writing.
    pub trace: File,
}

/// The state of the network between machines.
pub struct Switch {
    names: Vec<String>,
    seed: u64,
    clock: RunClock,
    /// The connected machines.
    taps: Vec<Option<Arc<Tap>>>,
    /// By sender, then by receiver.
    links: Vec<MachineLink>,
    /// The links with waiting frames.
    waiting: BTreeSet<usize>,
    connections: Connections,
    /// The ports of the faults that are limited to some, by their ids.
    ports: BTreeMap<u32, Vec<u16>>,
    journal: PacketJournal,
    /// Absent until somebody asks for it.
    pub(super) traffic: Option<Traffic>,
    /// Absent until a run needs the proxy for calls.
    pub(super) diversion: Option<Diversion>,
    /// The watched frames.
    pub sniffer: Sniffer,
    /// Packets that temblor itself lost.
    pub losses: Losses,
}

/// Packets that no fault took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Losses {
    /// Lost because the router was too slow, which makes the run doubtful.
    pub overrun: u64,
    /// Lost because a machine had no room for them, or was disconnected.
    pub refused: u64,
    /// Packets without a receiver.
    pub strangers: u64,
}

impl Switch {
    /// A network without machines.
    pub fn new(settings: SwitchSettings) -> Self {
        let SwitchSettings { names, seed, clock, trace } = settings;
        let count = names.len();
        Self {
            seed,
            clock,
            taps: (0..count).map(|_| None).collect(),
            links: (0..count * count).map(|_| MachineLink::default()).collect(),
            waiting: BTreeSet::new(),
            connections: Connections::default(),
            ports: BTreeMap::new(),
            sniffer: Sniffer::default(),
            traffic: None,
            diversion: None,
            journal: PacketJournal::new(Trace::new(trace), &names),
            losses: Losses::default(),
            names,
        }
    }

    /// The connected machines, by position. Their twins follow them.
    pub fn taps(&self) -> Vec<(usize, Arc<Tap>)> {
        let twins =
            (self.taps.len()..).zip(self.diversion.iter().flat_map(|diversion| diversion.twins.iter().cloned()));
        self.taps
            .iter()
            .enumerate()
            .filter_map(|(at, tap)| Some((at, Arc::clone(tap.as_ref()?))))
            .chain(twins)
            .collect()
    }

    /// Connects or disconnects a machine, and forgets its old connections.
    pub fn plug(&mut self, machine: usize, tap: Option<Tap>) {
        if tap.is_none() {
            self.connections.forget_ends(machine);
        }
        self.connections.forget(machine);
        self.diversion.iter_mut().filter(|_| tap.is_none()).for_each(|diversion| diversion.forget(machine));
        if let Some(before) = std::mem::replace(&mut self.taps[machine], tap.map(Arc::new)) {
            self.losses.overrun += before.overrun();
        }
        if self.taps[machine].is_some() {
            self.forward_resets(self.connections.resets_after_boot(machine));
        }
    }

    /// Puts resets on their links as if the machines had sent them, so that they meet the same faults.
    fn forward_resets(&mut self, resets: Vec<Vec<u8>>) {
        for frame in resets {
            let packet = PacketHeaders::read(&frame).expect("the router can read its own resets");
            self.forward(packet, self.clock.now_ns(), &frame);
        }
    }

    /// Whether this is the current veth pair of a machine.
    pub fn has_plugged(&self, machine: usize, tap: &Arc<Tap>) -> bool {
        machine >= self.taps.len() || self.taps[machine].as_ref().is_some_and(|now| Arc::ptr_eq(now, tap))
    }

    /// Handles a frame from a machine.
    pub fn carry(&mut self, machine: usize, frame: &[u8]) {
        let in_ns = self.clock.now_ns();
        let (is_twin, machine) = (machine >= self.taps.len(), machine % self.taps.len());
        match PacketHeaders::read(frame).filter(|packet| packet.from.machine == machine) {
            Some(packet) if self.is_behind_proxy(&packet, is_twin) => self.carry_behind_proxy(&packet, is_twin, frame),
            Some(packet) if is_twin && !self.is_proxied(packet.to, packet.from, &packet) => {}
            None if is_twin => {}
            Some(packet) if self.escapes_proxy(&packet) => self.refuse(&packet),
            // Each kernel drops what is not for its groups, and the sender's makes its own copy.
            Some(mut packet) if packet.to.machine == EVERYONE => {
                for to in (0..self.taps.len()).filter(|to| *to != machine) {
                    packet.to.machine = to;
                    self.forward(packet, in_ns, frame);
                }
            }
            Some(packet) if packet.to.machine < self.taps.len() => self.forward(packet, in_ns, frame),
            _ => self.losses.strangers += 1,
        }
    }

    /// Whether a packet belongs to a connection from `caller` to `server` that the proxy has.
    fn is_proxied(&self, caller: Endpoint, server: Endpoint, packet: &PacketHeaders) -> bool {
        packet.segment.is_some() && self.diversion.as_ref().is_some_and(|diversion| diversion.has(caller, server))
    }

    /// Whether a server that has just begun to listen accepts a connection which it has refused to the proxy.
    fn escapes_proxy(&self, packet: &PacketHeaders) -> bool {
        packet.segment.is_some_and(|segment| !segment.resets && !segment.opens)
            && self.diversion.as_ref().is_some_and(|diversion| diversion.was_refused(packet.to, packet.from))
    }

    /// Turns that into the refusal, or none of the connection's calls would be seen.
    fn refuse(&mut self, &PacketHeaders { from, to, segment, .. }: &PacketHeaders) {
        let expects = segment.and_then(|segment| segment.expects).unwrap_or(0);
        self.send(from.machine, &reset(to, from, expects, 0));
        self.carry(from.machine, &reset(from, to, 0, expects));
    }

    /// Whether a packet is between the proxy and a server.
    fn is_behind_proxy(&self, packet: &PacketHeaders, is_twin: bool) -> bool {
        let (caller, server) = if is_twin { (packet.from, packet.to) } else { (packet.to, packet.from) };
        self.is_proxied(caller, server, packet)
    }

    /// Handles such a frame. Only cuts apply: its data meets all other faults between the caller and the proxy.
    fn carry_behind_proxy(&mut self, packet: &PacketHeaders, is_twin: bool, frame: &[u8]) {
        let &PacketHeaders { from, to, segment, .. } = packet;
        let at = self.place(from.machine, to.machine);
        // The proxy only passes on a reset that has reached it, such as that of a fault.
        let is_reset_of_proxy = is_twin && segment.is_some_and(|segment| segment.resets);
        let cut = self.links[at].policy.cut_between([from.port, to.port]).filter(|_| !is_reset_of_proxy);
        let Some((id, mode)) = cut else { return self.pass_behind_proxy(from, to, frame) };
        let what = match (mode, &mut self.diversion) {
            (PartitionMode::Reset, _) | (_, None) => {
                self.reset(packet, Some((id, at)));
                // The caller may have no connection yet, so the proxy has to see this one.
                return self.pass_behind_proxy(from, to, frame);
            }
            (_, Some(diversion)) => {
                diversion.block((from, to), frame, mode == PartitionMode::Hold);
                if mode == PartitionMode::Hold { FrameFate::Held } else { FrameFate::Dropped }
            }
        };
        let (in_ns, bytes) = (self.clock.now_ns(), (frame.len() - HEADERS) as u64);
        self.links[at].policy.bite(id, 1);
        self.traffic.iter_mut().for_each(|traffic| traffic.note(packet, in_ns));
        self.journal.add(packet, in_ns, bytes, PacketOutcome { what, fault: Some(id), out_ns: None });
    }

    fn pass_behind_proxy(&self, from: Endpoint, to: Endpoint, frame: &[u8]) {
        let tap = match &self.diversion {
            Some(diversion) if diversion.has(to, from) => Some(&diversion.twins[to.machine]),
            Some(diversion) if diversion.has(from, to) => self.taps[to.machine].as_ref(),
            _ => None,
        };
        if let Some(tap) = tap {
            tap.write(frame);
        }
    }

    /// Puts a frame on the link to one receiver.
    fn forward(&mut self, packet: PacketHeaders, in_ns: u64, frame: &[u8]) {
        let (machine, bytes) = (packet.from.machine, (frame.len() - HEADERS) as u64);
        let (to, at) = (packet.to.machine, self.place(machine, packet.to.machine));
        self.sniffer.look(at, frame);
        self.traffic.iter_mut().for_each(|traffic| traffic.note(&packet, in_ns));
        let is_open = self.connections.note(&packet, in_ns);
        // Packets have no keys, so random decisions depend on their number.
        let on_link = Frame { from: machine, to, key: b"", bytes, at_ns: in_ns };
        let fate = self.links[at].admit_between(self.seed, on_link, [packet.from.port, packet.to.port], frame);
        let (what, fault, out_ns) = match fate {
            Forwarding::Lost(id) => {
                self.connections.lost(&packet, frame);
                (FrameFate::Dropped, Some(id), None)
            }
            Forwarding::Reset(id) => {
                if packet.segment.is_some_and(|segment| segment.resets) {
                    // Nothing answers a reset, so it is simply lost.
                    self.connections.lost(&packet, frame);
                }
                self.reset(&packet, Some((id, at)));
                (FrameFate::Reset, Some(id), None)
            }
            _ if !is_open && packet.segment.is_some_and(|segment| !segment.resets) => {
                self.reset(&packet, None);
                (FrameFate::Reset, None, None)
            }
            Forwarding::Waits(fault, until_ns) => {
                self.connections.passed(&packet);
                self.waiting.insert(at);
                (if until_ns.is_some() { FrameFate::Delayed } else { FrameFate::Held }, fault, until_ns)
            }
            Forwarding::Passes(copies) => (FrameFate::Passed, None, Some(self.pass(&packet, at, in_ns, frame, copies))),
        };
        self.journal.add(&packet, in_ns, bytes, PacketOutcome { what, fault, out_ns });
    }

    /// Forwards a frame immediately. Returns when it left, in ns.
    fn pass(&mut self, packet: &PacketHeaders, at: usize, in_ns: u64, frame: &[u8], copies: u32) -> u64 {
        self.connections.passed(packet);
        (0..copies).for_each(|_| self.send(packet.to.machine, frame));
        let out_ns = self.clock.now_ns();
        (0..copies).for_each(|_| self.links[at].passed(frame.len(), out_ns - in_ns));
        out_ns
    }

    /// Sends all waiting frames that are due. Returns when to check again, in ns.
    pub fn release(&mut self) -> Option<u64> {
        if self.waiting.is_empty() {
            return None;
        }
        let (now_ns, count) = (self.clock.now_ns(), self.taps.len());
        let Self { taps, links, waiting, losses, diversion, connections, .. } = self;
        let mut next_ns = None;
        waiting.retain(|at| {
            let due_ns = links[*at].release(now_ns, |frame| write(&taps[at % count], frame, diversion, losses));
            for frame in links[*at].dropped.drain(..) {
                if let Some(packet) = PacketHeaders::read(&frame) {
                    connections.lost(&packet, &frame);
                }
            }
            next_ns = next_ns.into_iter().chain(due_ns).min();
            links[*at].is_waiting()
        });
        next_ns
    }

    /// Limits a fault to these ports, before it begins.
    pub(super) fn limit(&mut self, id: u32, ports: &[u16]) {
        self.ports.insert(id, ports.to_vec());
    }

    /// Begins a fault on these links.
    pub fn apply(&mut self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        let is_silent = matches!(kind.view(), View::Added { effect: Effect::SilentDrop(_), .. });
        for (from, to) in links {
            let fault = ActiveFault::on_link(id, kind, (&self.names[*from], &self.names[*to]));
            let fault = fault.expect("a fault of processes is none of the network's");
            let (effect, at) = (fault.effect, self.place(*from, *to));
            self.links[at].apply(fault);
            self.ports.get(&id).inspect(|ports| self.links[at].policy.limit(id, ports));
            let target = match effect {
                _ if is_silent => ResetTarget::AccepterSilently,
                FaultEffect::Cut(PartitionMode::Reset) => ResetTarget::Both,
                FaultEffect::HalfOpen => ResetTarget::Accepter,
                _ => continue,
            };
            let closed = self.break_connections(Some(id), (*from, *to), target);
            self.links[at].policy.close(id, closed);
        }
    }

    /// Ends a fault. Its delayed frames continue, and connections that have lost frames wake up. Returns its effects on each
    /// link.
    pub fn lift(&mut self, id: u32) -> Bites {
        let (mut bites, count) = (Bites::new(), self.taps.len());
        for at in 0..self.links.len() {
            let was_half_open = self.links[at].policy.half_open() == Some(id);
            let Some(marks) = self.links[at].lift(id) else { continue };
            let (from, to) = (at / count, at % count);
            bites.push(FaultImpact::new((from, to), &marks));
            if was_half_open {
                self.break_connections(Some(id), (from, to), ResetTarget::Opener);
            }
        }
        self.release();
        for bite in &bites {
            if !self.links[self.place(bite.from, bite.to)].policy.cuts_any_port() {
                let late = self.connections.late(bite.from, bite.to);
                self.send_all(late);
                self.forward_resets(self.connections.resets_after_silence((bite.from, bite.to)));
            }
        }
        let is_cut = |from: Endpoint, to: Endpoint| {
            self.links[from.machine * count + to.machine].policy.cut_between([from.port, to.port]).is_some()
        };
        for (from, to, frame) in self.diversion.as_mut().map(|diversion| diversion.unblock(is_cut)).unwrap_or_default()
        {
            self.pass_behind_proxy(from, to, &frame);
        }
        bites
    }

    /// Resets all connections on these links once. Returns the effects on each.
    pub fn reset_connections(&mut self, links: &[(usize, usize)]) -> Bites {
        self.reset_for(None, links)
    }

    /// The same within the ports of a fault.
    pub(super) fn reset_for(&mut self, id: Option<u32>, links: &[(usize, usize)]) -> Bites {
        let reset = |link: &(usize, usize)| {
            let connections = self.break_connections(id, *link, ResetTarget::Both);
            FaultImpact::new(*link, &Marks { connections, ..Marks::default() })
        };
        links.iter().map(reset).collect()
    }

    /// What went over each link, by positions from and to.
    pub fn counters(&self) -> impl Iterator<Item = (usize, usize, &LinkCounters)> {
        let count = self.taps.len();
        let each = self.links.iter().enumerate().map(move |(at, link)| (at / count, at % count, &link.counters));
        each.filter(|(from, to, _)| from != to)
    }

    /// Records the packets that the taps have lost.
    pub fn count_losses(&mut self) -> Losses {
        self.losses.overrun += self.taps.iter().flatten().map(|tap| tap.overrun()).sum::<u64>();
        self.losses
    }

    /// Writes the rest of the journal. Returns why that failed, if it did.
    pub fn finish_journal(&mut self) -> Option<String> {
        self.journal.finish();
        self.journal.failure()
    }

    /// The place of a link.
    pub fn place(&self, from: usize, to: usize) -> usize {
        from * self.taps.len() + to
    }

    /// Resets the connection of a packet, because of a fault on this link or an earlier reset.
    fn reset(&mut self, packet: &PacketHeaders, by: Option<(u32, usize)>) {
        let (sent, was_open) = self.connections.reset(packet);
        if let (Some((id, at)), true) = (by, was_open) {
            self.links[at].policy.close(id, 1);
        }
        self.send_all(sent);
    }

    fn break_connections(&mut self, id: Option<u32>, (from, to): (usize, usize), target: ResetTarget) -> u64 {
        let ports = id.and_then(|id| self.ports.get(&id)).map_or(&[][..], Vec::as_slice);
        let (sent, count) = self.connections.reset_on(ports, (from, to), target);
        self.send_all(sent);
        count
    }

    fn send_all(&mut self, sent: Vec<RouterFrame>) {
        sent.into_iter().for_each(|(to, frame)| self.send(to, &frame));
    }

    fn send(&mut self, to: usize, frame: &[u8]) {
        write(&self.taps[to], frame, &mut self.diversion, &mut self.losses);
    }
}

fn write(tap: &Option<Arc<Tap>>, frame: &[u8], diversion: &mut Option<Diversion>, losses: &mut Losses) {
    losses.refused += u64::from(
        !tap.as_ref()
            .is_some_and(|tap| diversion.as_mut().is_some_and(|of| of.intercept(frame, tap)) || tap.write(frame)),
    );
}
