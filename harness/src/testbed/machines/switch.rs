//! The switch: applies network faults to every packet between machines.
//!
//! The router thread reads raw Ethernet frames from each machine's [`Tap`], and hands them to the switch. The
//! controller begins and heals faults, under the same lock. Each link has a `policy` with its faults and their effects.
//!
//! For faults of single remote calls, the [`Diversion`] sends some TCP connections through a proxy. The proxy has a
//! mirror of each machine, an interface with the same address (see [`super::calls`]). Only partitions apply to the leg
//! "behind the proxy", between it and the server.
//!
//! The router loops over `release` (frames that are due) and `carry` (a new frame). A fault begins with `apply` and
//! ends with `heal_fault`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;

use temblor_workloads::link::{ActiveFault, FaultEffect, Frame};
use temblor_workloads::plan::{Kind, PartitionMode};

use super::bypass;
use super::calls::Diversion;
use super::connections::{Connections, ResetTarget, RouterFrame};
use super::link::{Forwarding, MachineLink};
use super::packet::{EVERYONE, Endpoint, HEADERS, PacketHeaders, reset};
use super::packet_trace::{PacketOutcome, PacketTrace};
use super::sniffer::Sniffer;
use super::tap::Tap;
use super::traffic::{ConnectionReport, Traffic};
use crate::host::clock::RunClock;
use crate::testbed::proxy::policy::FaultEffects;
use crate::testbed::proxy::trace::{FrameOutcome, Trace};
use crate::testbed::proxy::{FaultImpact, FaultImpacts, LinkCounters};

/// The settings of a network between machines.
pub struct SwitchSettings {
    /// The machines' names, in the plan's order.
    pub names: Vec<String>,
    /// The seed of all random decisions.
    pub seed: u64,
    /// The run's clock.
    pub clock: RunClock,
    /// The file for the trace, empty and open for writing.
    pub trace: File,
}

/// The state of the network between machines.
pub(super) struct Switch {
    names: Vec<String>,
    seed: u64,
    clock: RunClock,
    /// The interface of each machine, while it is connected.
    taps: Vec<Option<Arc<Tap>>>,
    /// The interface of a launcher's machine.
    pub(super) launcher: Option<Arc<Tap>>,
    /// All links, by sender and then by receiver; see [`Self::link_index`].
    links: Vec<MachineLink>,
    /// The links with waiting frames.
    links_with_queues: BTreeSet<usize>,
    /// The state of all TCP connections, for forging resets and resending lost packets.
    connections: Connections,
    /// The ports to which a fault is limited, by its id. Faults on all ports have no entry.
    ports_by_fault: BTreeMap<u32, Vec<u16>>,
    /// The ids of the faults that have hit data in flight since the last report.
    faults_that_hit_data: BTreeSet<u32>,
    /// The log of what happened to packets.
    packet_trace: PacketTrace,
    /// A record of the machines' traffic, once somebody asks for it.
    pub(super) traffic: Option<Traffic>,
    /// Absent until a run needs the proxy for calls.
    pub(super) diversion: Option<Diversion>,
    /// Watches for the frames that a plan waits for.
    pub sniffer: Sniffer,
    /// Packets that temblor itself lost.
    pub losses: Losses,
}

/// Counts of the packets that were lost without a fault.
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
    pub(super) fn new(settings: SwitchSettings) -> Self {
        let SwitchSettings { names, seed, clock, trace } = settings;
        let count = names.len();
        Self {
            seed,
            clock,
            taps: (0..count).map(|_| None).collect(),
            launcher: None,
            links: (0..count * count).map(|_| MachineLink::default()).collect(),
            links_with_queues: BTreeSet::new(),
            connections: Connections::default(),
            ports_by_fault: BTreeMap::new(),
            faults_that_hit_data: BTreeSet::new(),
            sniffer: Sniffer::default(),
            traffic: None,
            diversion: None,
            packet_trace: PacketTrace::new(Trace::new(trace), &names),
            losses: Losses::default(),
            names,
        }
    }

    /// The taps of the connected machines, with their positions. With n machines, the mirror of machine i has n + i,
    /// and a launcher has 2n.
    pub(crate) fn taps(&self) -> Vec<(usize, Arc<Tap>)> {
        let mirrors =
            (self.taps.len()..).zip(self.diversion.iter().flat_map(|diversion| diversion.mirrors.iter().cloned()));
        self.taps
            .iter()
            .enumerate()
            .filter_map(|(position, tap)| Some((position, Arc::clone(tap.as_ref()?))))
            .chain(mirrors)
            .chain(self.launcher.iter().map(|tap| (2 * self.taps.len(), Arc::clone(tap))))
            .collect()
    }

    /// Connects or disconnects a machine, and forgets its old connections.
    pub(crate) fn plug(&mut self, machine: usize, tap: Option<Tap>) {
        // A disconnected machine has lost its power: it can't resend lost FINs and resets, and its mirror won't close
        // its connections either.
        if tap.is_none() {
            self.connections.forget_lost_fins_and_resets(machine);
        }
        self.connections.forget(machine);
        if tap.is_none()
            && let Some(diversion) = &mut self.diversion
        {
            diversion.forget(machine);
        }

        if let Some(old_tap) = std::mem::replace(&mut self.taps[machine], tap.map(Arc::new)) {
            self.losses.overrun += old_tap.overrun();
        }

        // Peers that still retransmit on old connections get their resets now, instead of after a long timeout.
        if self.taps[machine].is_some() {
            self.forward_resets(self.connections.resets_after_boot(machine));
        }
    }

    /// Puts resets on their links as if the machines had sent them, so that the same faults apply to them.
    fn forward_resets(&mut self, resets: Vec<Vec<u8>>) {
        for frame in resets {
            let packet = PacketHeaders::read(&frame).expect("the router can read its own resets");
            self.forward(packet, self.clock.now_ns(), &frame);
        }
    }

    /// Whether this is still the tap at this position. A mirror's tap always is.
    pub(crate) fn has_plugged(&self, machine: usize, tap: &Arc<Tap>) -> bool {
        machine >= self.taps.len() || self.taps[machine].as_ref().is_some_and(|now| Arc::ptr_eq(now, tap))
    }

    /// Handles a frame from the machine or mirror at this position.
    pub(super) fn carry(&mut self, machine: usize, frame: &[u8]) {
        if let Some(launcher) = &self.launcher
            && bypass::deliver(frame, launcher, &self.taps)
        {
            return;
        }
        let in_ns = self.clock.now_ns();
        let is_mirror = machine >= self.taps.len();
        let machine = machine % self.taps.len();

        match PacketHeaders::read(frame).filter(|packet| packet.from.machine == machine) {
            Some(packet) if self.is_behind_proxy(&packet, is_mirror) => {
                self.carry_behind_proxy(&packet, is_mirror, frame)
            }
            // Apart from that, a mirror may only answer the callers of proxied connections.
            Some(packet) if is_mirror && !self.is_proxied(packet.to, packet.from, &packet) => {}
            None if is_mirror => {}
            Some(packet) if self.escapes_proxy(&packet) => self.reset_escaped_connection(&packet),
            // A multicast goes to all others. Each kernel drops what is not for its groups, and the sender's makes its
            // own copy.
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

    /// Whether a packet shows that a server has accepted a caller directly, past the proxy. When a server refuses the
    /// proxy, the caller's own SYN is passed on, to be refused too. But the server may have begun to listen in between.
    fn escapes_proxy(&self, packet: &PacketHeaders) -> bool {
        packet.segment.is_some_and(|segment| !segment.resets && !segment.is_initial_syn)
            && self.diversion.as_ref().is_some_and(|diversion| diversion.was_refused(packet.to, packet.from))
    }

    /// Resets both ends of a connection that has escaped the proxy, since none of its calls would be seen.
    fn reset_escaped_connection(&mut self, &PacketHeaders { from, to, segment, .. }: &PacketHeaders) {
        let acknowledgement = segment.and_then(|segment| segment.acknowledgement).unwrap_or(0);
        // The two numbers of a reset are its sequence number and the number that it acknowledges.
        self.send(from.machine, &reset(to, from, acknowledgement, 0));
        self.carry(from.machine, &reset(from, to, 0, acknowledgement));
    }

    /// Whether a packet is between the proxy and a server.
    fn is_behind_proxy(&self, packet: &PacketHeaders, is_mirror: bool) -> bool {
        let (caller, server) = if is_mirror { (packet.from, packet.to) } else { (packet.to, packet.from) };
        self.is_proxied(caller, server, packet)
    }

    /// Handles a frame between the proxy and a server. Only cuts apply, since all other faults hit its data between the
    /// caller and the proxy.
    fn carry_behind_proxy(&mut self, packet: &PacketHeaders, is_mirror: bool, frame: &[u8]) {
        let &PacketHeaders { from, to, segment, .. } = packet;
        let link_index = self.link_index(from.machine, to.machine);

        // The proxy's resets always pass: it only relays one that has reached it, such as that of a fault.
        if is_mirror && segment.is_some_and(|segment| segment.resets) {
            return self.pass_behind_proxy(from, to, frame);
        }
        // A partition that covers these ports, if any.
        let cut = self.links[link_index].policy.cut_between([from.port, to.port]);
        let Some((id, mode)) = cut else { return self.pass_behind_proxy(from, to, frame) };

        let what = match (mode, &mut self.diversion) {
            (PartitionMode::Reset, _) | (_, None) => {
                self.reset_connection(packet, Some((id, link_index)));
                // The caller may have no connection to reset yet, so the proxy still has to see this frame.
                return self.pass_behind_proxy(from, to, frame);
            }
            (_, Some(diversion)) => {
                diversion.block((from, to), frame, mode == PartitionMode::Hold);
                if mode == PartitionMode::Hold { FrameOutcome::Held } else { FrameOutcome::Dropped }
            }
        };

        // Count the frame as a hit of the fault, and log its size without the virtio and Ethernet `HEADERS`.
        let in_ns = self.clock.now_ns();
        let bytes = (frame.len() - HEADERS) as u64;
        self.links[link_index].policy.count_hits(id, 1);
        if let Some(traffic) = &mut self.traffic {
            traffic.record(packet, in_ns);
        }
        self.packet_trace.add(packet, in_ns, bytes, PacketOutcome { what, fault: Some(id), out_ns: None });
    }

    /// Delivers a server's frame to the caller's mirror, or that mirror's frame to the server.
    fn pass_behind_proxy(&self, from: Endpoint, to: Endpoint, frame: &[u8]) {
        let tap = match &self.diversion {
            Some(diversion) if diversion.has(to, from) => Some(&diversion.mirrors[to.machine]),
            Some(diversion) if diversion.has(from, to) => self.taps[to.machine].as_ref(),
            _ => None,
        };
        if let Some(tap) = tap {
            tap.write(frame);
        }
    }

    /// Puts a frame on the link to one receiver, where the faults apply, and logs the outcome.
    fn forward(&mut self, packet: PacketHeaders, in_ns: u64, frame: &[u8]) {
        let from = packet.from.machine;
        let to = packet.to.machine;
        let link_index = self.link_index(from, to);
        let bytes = (frame.len() - HEADERS) as u64;

        // Observers see every packet that is sent, even if it is then lost.
        self.sniffer.scan(link_index, frame);
        if let Some(traffic) = &mut self.traffic {
            traffic.record(&packet, in_ns);
        }
        let is_open = self.connections.record_sent(&packet, in_ns);

        // Unlike messages, packets have no keys (names), so random decisions depend on how many came before.
        let on_link = Frame { from, to, key: b"", bytes, at_ns: in_ns };
        let forwarding =
            self.links[link_index].admit_between(self.seed, on_link, [packet.from.port, packet.to.port], frame);
        let (what, fault, out_ns) = match forwarding {
            Forwarding::Lost(id) => {
                if self.connections.has_data(&packet) {
                    self.faults_that_hit_data.insert(id);
                }
                // Keep the frame for `wake_connections` to deliver when the fault `id` ends.
                self.connections.record_lost(&packet, frame);
                (FrameOutcome::Dropped, Some(id), None)
            }
            Forwarding::Reset(id) => {
                if packet.segment.is_some_and(|segment| segment.resets) {
                    // Nothing answers a reset, so it is simply lost.
                    self.connections.record_lost(&packet, frame);
                }
                self.reset_connection(&packet, Some((id, link_index)));
                (FrameOutcome::Reset, Some(id), None)
            }
            // A connection that was reset earlier answers everything with another reset.
            _ if !is_open && packet.segment.is_some_and(|segment| !segment.resets) => {
                self.reset_connection(&packet, None);
                (FrameOutcome::Reset, None, None)
            }
            Forwarding::Waits(fault, until_ns) => {
                self.connections.record_passed(&packet);
                self.links_with_queues.insert(link_index);
                (if until_ns.is_some() { FrameOutcome::Delayed } else { FrameOutcome::Held }, fault, until_ns)
            }
            Forwarding::Passes(copies) => {
                (FrameOutcome::Passed, None, Some(self.pass(&packet, link_index, in_ns, frame, copies)))
            }
        };
        self.packet_trace.add(&packet, in_ns, bytes, PacketOutcome { what, fault, out_ns });
    }

    /// Forwards a frame immediately. Returns when it left, in ns.
    fn pass(&mut self, packet: &PacketHeaders, link_index: usize, in_ns: u64, frame: &[u8], copies: u32) -> u64 {
        self.connections.record_passed(packet);
        for _ in 0..copies {
            self.send(packet.to.machine, frame);
        }

        let out_ns = self.clock.now_ns();
        for _ in 0..copies {
            self.links[link_index].record_passed(frame.len(), out_ns - in_ns);
        }
        out_ns
    }

    /// Sends the waiting frames that are due, and records those dropped meanwhile. Returns when to check again, in ns.
    pub(crate) fn release(&mut self) -> Option<u64> {
        if self.links_with_queues.is_empty() {
            return None;
        }

        let now_ns = self.clock.now_ns();
        let count = self.taps.len();
        let Self { taps, links, links_with_queues, losses, diversion, connections, .. } = self;
        let mut next_ns = None;
        links_with_queues.retain(|link_index| {
            let due_ns = links[*link_index]
                .release(now_ns, |frame| deliver(&taps[link_index % count], frame, diversion, losses));
            for frame in links[*link_index].dropped.drain(..) {
                if let Some(packet) = PacketHeaders::read(&frame) {
                    connections.record_lost(&packet, &frame);
                }
            }
            next_ns = next_ns.into_iter().chain(due_ns).min();
            links[*link_index].is_waiting()
        });
        next_ns
    }

    /// Limits a fault to these ports, before it begins.
    pub(super) fn limit(&mut self, id: u32, ports: &[u16]) {
        self.ports_by_fault.insert(id, ports.to_vec());
    }

    /// Begins a fault on these links.
    pub(super) fn apply(&mut self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        // A silent drop is like half-open, but the opener is reset only when it next sends.
        let is_silently_dropped = matches!(kind, Kind::SilentDrop { .. });
        for (from, to) in links {
            let fault = ActiveFault::on_link(id, kind, (&self.names[*from], &self.names[*to]));
            let fault = fault.expect("a fault of processes is none of the network's");
            let effect = fault.effect;
            let link_index = self.link_index(*from, *to);
            self.links[link_index].apply(fault);
            if let Some(ports) = self.ports_by_fault.get(&id) {
                self.links[link_index].policy.limit_to_ports(id, ports);
            }

            // Some faults also reset the open connections: at both ends, or unknown to the end that opened them.
            let target = match effect {
                _ if is_silently_dropped => ResetTarget::AccepterSilently,
                FaultEffect::Cut(PartitionMode::Reset) => ResetTarget::Both,
                FaultEffect::HalfOpen => ResetTarget::Accepter,
                _ => continue,
            };
            let closed = self.break_connections(Some(id), (*from, *to), target);
            // Count the closed connections among the fault's effects.
            self.links[link_index].policy.close(id, closed);
        }
    }

    /// Ends a fault. Its delayed frames continue, and connections that have lost frames wake up. Returns its effects on
    /// each link.
    pub(super) fn heal_fault(&mut self, id: u32) -> FaultImpacts {
        let count = self.taps.len();
        let mut impacts = FaultImpacts::new();
        for link_index in 0..self.links.len() {
            let was_half_open = self.links[link_index].policy.half_open() == Some(id);
            let Some(effects) = self.links[link_index].heal_fault(id) else { continue };
            let link = (link_index / count, link_index % count);
            impacts.push(FaultImpact::new(link, &effects));
            // The ends that were left half open now learn that their connections are gone.
            if was_half_open {
                self.break_connections(Some(id), link, ResetTarget::Opener);
            }
        }

        self.release();
        for impact in &impacts {
            self.wake_connections(impact.from, impact.to);
        }
        self.release_behind_proxy();
        impacts
    }

    /// Wakes the connections on a healed link, which would otherwise wait for their retransmission timeouts: delivers
    /// their last lost frames, and resets those that retransmit after a silent drop. Does nothing if the link is still
    /// cut.
    fn wake_connections(&mut self, from: usize, to: usize) {
        if self.links[self.link_index(from, to)].policy.cuts_any_port() {
            return;
        }
        let frames = self.connections.resend_lost(from, to);
        self.send_all(frames);
        self.forward_resets(self.connections.resets_after_silent_drop((from, to)));
    }

    /// Delivers the frames between the proxy and servers that no cut blocks any more.
    fn release_behind_proxy(&mut self) {
        let Some(diversion) = &mut self.diversion else { return };
        let count = self.taps.len();
        let unblocked = diversion.unblock(|from, to| {
            self.links[from.machine * count + to.machine].policy.cut_between([from.port, to.port]).is_some()
        });
        for (from, to, frame) in unblocked {
            self.pass_behind_proxy(from, to, &frame);
        }
    }

    /// Resets all connections on these links once. Returns the effects on each.
    pub(crate) fn reset_connections(&mut self, links: &[(usize, usize)]) -> FaultImpacts {
        self.reset_for(None, links)
    }

    /// Resets the connections on these links once, within the ports of the fault `id`. Returns the effects on each.
    pub(super) fn reset_for(&mut self, id: Option<u32>, links: &[(usize, usize)]) -> FaultImpacts {
        let mut impacts = Vec::with_capacity(links.len());
        for link in links {
            let connections = self.break_connections(id, *link, ResetTarget::Both);
            impacts.push(FaultImpact::new(*link, &FaultEffects { connections, ..FaultEffects::default() }));
        }
        impacts
    }

    /// What has happened to connections since the last call, if anything.
    pub(super) fn report_connections(&mut self) -> Option<ConnectionReport> {
        let used = self.connections.take_used_routes(self.clock.now_ns());
        let met_data = std::mem::take(&mut self.faults_that_hit_data);
        (!used.is_empty() || !met_data.is_empty()).then_some(ConnectionReport { used, met_data })
    }

    /// What went over each link, by positions from and to.
    pub(super) fn counters(&self) -> impl Iterator<Item = (usize, usize, &LinkCounters)> {
        let count = self.taps.len();
        let each = self
            .links
            .iter()
            .enumerate()
            .map(move |(link_index, link)| (link_index / count, link_index % count, &link.counters));
        each.filter(|(from, to, _)| from != to)
    }

    /// Records the packets that the taps have lost.
    pub(crate) fn count_losses(&mut self) -> Losses {
        self.losses.overrun += self.taps.iter().flatten().map(|tap| tap.overrun()).sum::<u64>();
        self.losses
    }

    /// Writes the rest of the trace. Returns why that failed, if it did.
    pub(crate) fn finish_trace(&mut self) -> Option<String> {
        self.packet_trace.finish();
        self.packet_trace.failure()
    }

    /// The index of a link in `links`.
    pub(crate) fn link_index(&self, from: usize, to: usize) -> usize {
        from * self.taps.len() + to
    }

    /// Resets the connection of a packet. `fault_and_link` has the fault and its link's index; `None` after an earlier
    /// reset.
    fn reset_connection(&mut self, packet: &PacketHeaders, fault_and_link: Option<(u32, usize)>) {
        let (resets, was_open) = self.connections.reset(packet);
        if was_open && let Some((id, link_index)) = fault_and_link {
            self.links[link_index].policy.close(id, 1);
        }
        self.send_all(resets);
    }

    /// Resets the connections on a link, within the ports of the fault `id`. Returns their number.
    fn break_connections(&mut self, id: Option<u32>, (from, to): (usize, usize), target: ResetTarget) -> u64 {
        let ports = id.and_then(|id| self.ports_by_fault.get(&id)).map_or(&[][..], Vec::as_slice);
        if self.connections.has_data_in_flight(ports, (from, to)) {
            self.faults_that_hit_data.extend(id);
        }
        let (resets, count) = self.connections.reset_on_link(ports, (from, to), target);
        self.send_all(resets);
        count
    }

    fn send_all(&mut self, frames: Vec<RouterFrame>) {
        for (to, frame) in frames {
            self.send(to, &frame);
        }
    }

    fn send(&mut self, to: usize, frame: &[u8]) {
        deliver(&self.taps[to], frame, &mut self.diversion, &mut self.losses);
    }
}

/// Delivers a frame that has passed its link: to the proxy if its connection is diverted, or else to the machine.
fn deliver(tap: &Option<Arc<Tap>>, frame: &[u8], diversion: &mut Option<Diversion>, losses: &mut Losses) {
    let is_delivered = tap.as_ref().is_some_and(|tap| {
        let is_diverted = diversion.as_mut().is_some_and(|diversion| diversion.intercept(frame, tap));
        is_diverted || tap.write(frame)
    });
    if !is_delivered {
        losses.refused += 1;
    }
}
