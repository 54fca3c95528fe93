//! Tracks the connections between machines, from the packets that the router sees.
//!
//! Faults need this to forge TCP resets with valid sequence numbers. It also shortens recovery: after a partition, TCP
//! would wait for a long retransmission timeout, so the router keeps the last lost packets and delivers them at the
//! heal.
//!
//! The router calls `record_sent` for each packet, and then `record_passed`, `record_lost` or `reset`, as the faults
//! decide. It calls `resend_lost` when a link heals. Machines are identified by their indexes.

use std::collections::BTreeMap;

use nix::libc::IPPROTO_UDP;

use super::packet::{Endpoint, PacketHeaders, Segment, reset};
use super::traffic::Route;

/// The most connections to remember; after that, the older half is dropped.
const CONNECTIONS_MAX: usize = 1 << 16;
/// When a loss ends, even a closed socket sends the rest of its data. Its FIN follows within this time, in ns.
const CLOSING_NS: u64 = 20_000_000;

/// All connections between machines.
#[derive(Debug, Default)]
pub(super) struct Connections {
    all: BTreeMap<ConnectionKey, Connection>,
    /// When a connection on each route was last opened, in ns, until [`Connections::take_used_routes`].
    opened_ns: BTreeMap<Route, u64>,
    /// The connections that carry packets again after a loss, but may yet turn out to be closing.
    resuming: BTreeMap<ConnectionKey, Resumption>,
}

/// A connection whose packets pass again after a loss. It counts as resumed if it stays open.
#[derive(Debug)]
struct Resumption {
    route: Route,
    /// When the first packet after the loss was sent, in ns.
    sent_ns: u64,
    /// Until when the connection has to stay open, in ns. The first report after the resumption sets this.
    until_ns: Option<u64>,
}

/// The key of a connection: its protocol, its lower end and its higher end.
type ConnectionKey = (u8, Endpoint, Endpoint);

/// The state of one connection.
#[derive(Debug)]
struct Connection {
    /// The end that opened the connection.
    opener: Endpoint,
    /// What the lower and the higher end have sent.
    directions: [Direction; 2],
    /// Whether the router has reset the connection; then no packets pass any more.
    is_reset: bool,
    /// Whether the connection was dropped silently: the accepter was reset, and the opener finds out only by sending.
    is_silently_dropped: bool,
    /// Whether its SYN was seen. Otherwise `opener` is only the end whose packet was seen first.
    is_opener_known: bool,
    usage: Usage,
}

/// Whether packets of a connection's opener pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// No packet has passed since the handshake.
    Unused,
    InUse,
    /// No packet has passed since a fault dropped one.
    Interrupted,
}

/// The data sent by one end of a connection.
#[derive(Debug, Default)]
struct Direction {
    /// When this end last sent a packet, in ns.
    last_ns: u64,
    /// The sequence number after the last byte that has passed.
    next_sequence: Option<u32>,
    /// The sequence number that this end expects from the other one.
    acknowledgement: Option<u32>,
    /// The acknowledgement that this end waits for. Until that passes, TCP retransmits at growing intervals.
    awaited_ack: Option<u32>,
    /// Whether the other end has announced a zero window.
    is_blocked: bool,
    /// The last lost frame with data, a SYN or a FIN, if no such frame has passed since.
    lost_data: Option<Vec<u8>>,
    /// The last frame, if it was lost and had no data, SYN or FIN: a bare ACK or a reset.
    lost_control: Option<Vec<u8>>,
    /// The last lost FIN or reset, if none has passed since.
    lost_fin_or_reset: Option<Vec<u8>>,
    /// Whether a FIN of this end has passed, or a reset of either.
    has_ended: bool,
}

/// The index of a machine, and a frame that the router has to send to it.
pub(super) type RouterFrame = (usize, Vec<u8>);

/// The ends of a connection that get a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResetTarget {
    /// Both ends.
    Both,
    /// Only the end that did not open it; data from the other end is lost.
    Accepter,
    /// Like `Accepter`, but the opener is not reset later either, unless it sends something.
    AccepterSilently,
    /// Only the end that opened it, for connections whose other end has been reset before.
    Opener,
}

impl Connections {
    /// Records a packet that was sent, before any fault acts on it. Returns `false` if its connection has been reset.
    pub(crate) fn record_sent(&mut self, packet: &PacketHeaders, now_ns: u64) -> bool {
        if self.all.len() >= CONNECTIONS_MAX {
            self.forget_older_half();
        }

        let (key, side) = key_and_sender(packet);
        let is_initial_syn = packet.segment.is_some_and(|segment| segment.is_initial_syn);
        let connection = self.all.entry(key).or_insert_with(|| Connection::new(packet.from));
        if is_initial_syn {
            connection.reopen(packet.from);
        }

        let direction = &mut connection.directions[side];
        direction.last_ns = now_ns;
        if let Some(segment) = packet.segment {
            direction.record_sent(segment);
        }
        !connection.is_reset
    }

    /// Records that a packet passes.
    pub(crate) fn record_passed(&mut self, packet: &PacketHeaders) {
        let (key, side) = key_and_sender(packet);
        let Some(connection) = self.all.get_mut(&key) else { return };

        // Note when the opener first uses the connection, or uses it again after a loss.
        if connection.usage != Usage::InUse && connection.is_use_by_opener(packet) {
            let port = packet.segment.map(|_| packet.to.port);
            let route = Route { client: packet.from.machine, server: packet.to.machine, port };
            let sent_ns = connection.directions[side].last_ns;
            if connection.usage == Usage::Unused {
                self.opened_ns.insert(route, sent_ns);
            } else {
                self.resuming.entry(key).or_insert(Resumption { route, sent_ns, until_ns: None });
            }
            connection.usage = Usage::InUse;
        }

        let directions = &mut connection.directions;
        let direction = &mut directions[side];
        direction.lost_control = None;
        let Some(segment) = packet.segment else { return };

        // This segment supersedes the lost ones of its kind.
        if segment.length > 0 || segment.resets {
            direction.lost_data = None;
        }
        if segment.is_fin || segment.resets {
            direction.has_ended = true;
            direction.lost_fin_or_reset = None;
        }
        direction.next_sequence =
            later_sequence(direction.next_sequence, Some(segment.sequence.wrapping_add(segment.length)));
        if segment.resets {
            direction.awaited_ack = None;
        }

        // The other end stops retransmitting after a reset, or once all its data is acknowledged.
        let other = &mut directions[1 - side];
        other.has_ended |= segment.resets;
        other.is_blocked = segment.has_zero_window && !segment.resets;
        if segment.resets || later_sequence(other.awaited_ack, segment.acknowledgement) == segment.acknowledgement {
            other.awaited_ack = None;
        }
    }

    /// When a connection on each route was last opened or resumed, in ns, for those since the last call.
    pub(super) fn take_used_routes(&mut self, now_ns: u64) -> BTreeMap<Route, u64> {
        let mut used = std::mem::take(&mut self.opened_ns);

        // A socket that was closed during the loss also resumes, but only to send the rest of its data. So a resumption
        // counts only if the connection is still open after `CLOSING_NS`.
        let stays_open = |connection: &Connection| {
            !connection.is_reset && !connection.directions.iter().any(|direction| direction.has_ended)
        };
        self.resuming.retain(|key, Resumption { route, sent_ns, until_ns }| {
            let is_decided = now_ns >= *until_ns.get_or_insert(now_ns + CLOSING_NS);
            if is_decided && self.all.get(key).is_some_and(stays_open) {
                let latest_ns = used.entry(*route).or_default();
                *latest_ns = (*latest_ns).max(*sent_ns);
            }
            !is_decided
        });
        used
    }

    /// Whether a packet carries application data, as opposed to a handshake or a bare ACK or FIN.
    pub(super) fn has_data(&self, packet: &PacketHeaders) -> bool {
        let has_bytes =
            packet.segment.is_some_and(|segment| !segment.is_initial_syn && segment.length > u32::from(segment.is_fin));
        has_bytes && self.all.get(&key_and_sender(packet).0).is_some_and(Connection::is_established)
    }

    /// Whether an open connection on this link has unacknowledged data; only one with one of `ports`, if any are
    /// listed.
    pub(super) fn has_data_in_flight(&self, ports: &[u16], link: (usize, usize)) -> bool {
        self.all.iter().any(|(key, connection)| {
            let is_waiting =
                connection.directions.iter().any(|direction| direction.awaited_ack.is_some() && !direction.has_ended);
            is_waiting && connection.is_open() && connection.matches_link(key, ports, link)
        })
    }

    /// Records that a fault drops a packet.
    pub(crate) fn record_lost(&mut self, packet: &PacketHeaders, frame: &[u8]) {
        let (key, side) = key_and_sender(packet);
        let Some(connection) = self.all.get_mut(&key) else { return };
        if connection.usage == Usage::InUse {
            connection.usage = Usage::Interrupted;
        }

        let direction = &mut connection.directions[side];
        if packet.segment.is_some_and(|segment| segment.is_fin || segment.resets) {
            direction.lost_fin_or_reset = Some(frame.to_vec());
        }
        match packet.segment {
            Some(segment) if segment.length > 0 => {
                direction.lost_data = Some(frame.to_vec());
                direction.lost_control = None;
            }
            Some(_) => direction.lost_control = Some(frame.to_vec()),
            None => {}
        }
    }

    /// Passes the last frames that each connection has lost on this link, so that TCP continues at once; otherwise it
    /// could wait for as long as the cut lasted.
    pub(crate) fn resend_lost(&mut self, from: usize, to: usize) -> Vec<RouterFrame> {
        let mut frames = Vec::new();
        // Skip idle connections that were dropped silently: a resent frame would draw a reset, and so reveal the drop.
        for ((_, low, high), connection) in
            self.all.iter_mut().filter(|(_, connection)| !connection.is_dropped_and_idle())
        {
            for (direction, (sender, receiver)) in connection.directions.iter_mut().zip([(low, high), (high, low)]) {
                if (sender.machine, receiver.machine) == (from, to) {
                    frames.extend([direction.lost_data.take(), direction.lost_control.take()].into_iter().flatten());
                }
            }
        }

        for packet in frames.iter().filter_map(|frame| PacketHeaders::read(frame)) {
            self.record_passed(&packet);
        }
        frames.into_iter().map(|frame| (to, frame)).collect()
    }

    /// Resets all connections from `from` to `to`. Returns the frames to send, and the number of connections.
    #[cfg(test)]
    fn reset_all(&mut self, from: usize, to: usize, target: ResetTarget) -> (Vec<RouterFrame>, u64) {
        self.reset_on_link(&[], (from, to), target)
    }

    /// Resets the connections that `from` has opened to `to`; only those with one of `ports`, if any are listed.
    /// Returns the frames to send, and how many of the connections had not ended by themselves.
    pub(super) fn reset_on_link(
        &mut self,
        ports: &[u16],
        link: (usize, usize),
        target: ResetTarget,
    ) -> (Vec<RouterFrame>, u64) {
        let mut resets = Vec::new();
        let mut broken_count = 0;
        for (key, connection) in &mut self.all {
            let can_reset = match target {
                ResetTarget::Opener => connection.is_reset && !connection.is_silently_dropped,
                ResetTarget::AccepterSilently => connection.is_open() && !connection.has_ended(),
                ResetTarget::Both | ResetTarget::Accepter => connection.is_open(),
            };
            if can_reset && connection.matches_link(key, ports, link) {
                resets.extend(connection.reset(key, target));
                if !connection.has_ended() {
                    broken_count += 1;
                }
            }
        }
        (resets, broken_count)
    }

    /// Resets the connection of a dropped packet. Returns the frames to send, and whether the connection was open.
    pub(super) fn reset(&mut self, packet: &PacketHeaders) -> (Vec<RouterFrame>, bool) {
        let Some(segment) = packet.segment.filter(|segment| !segment.resets) else { return (Vec::new(), false) };
        let (key, side) = key_and_sender(packet);
        let Some(connection) = self.all.get_mut(&key) else { return (Vec::new(), false) };

        let was_open = connection.is_open();
        let mut sent = if was_open { connection.reset(&key, ResetTarget::Both) } else { Vec::new() };
        connection.is_reset = true;
        connection.directions[side].awaited_ack = None;

        // Also answer the packet itself, as a host without this connection would.
        let next_sequence = segment.sequence.wrapping_add(segment.length);
        let answer = reset(packet.to, packet.from, segment.acknowledgement.unwrap_or(0), next_sequence);
        sent.push((packet.from.machine, answer));
        (sent, was_open && !connection.has_ended())
    }

    /// Forgets the lost FINs and resets of a machine that has lost its power, since its kernel can't send them again.
    pub(super) fn forget_lost_fins_and_resets(&mut self, machine: usize) {
        for ((_, low, high), connection) in &mut self.all {
            for (direction, _) in
                connection.directions.iter_mut().zip([low, high]).filter(|(_, end)| end.machine == machine)
            {
                direction.lost_fin_or_reset = None;
            }
        }
    }

    /// Forgets a machine's side of its connections. A connection stays only if the peer still has data to send, or has
    /// missed the machine's FIN or reset. That frame is kept for `resend_lost`, because a real kernel outlives a killed
    /// process, and would send it again.
    pub(crate) fn forget(&mut self, machine: usize) {
        self.all.retain(|(_, low, high), connection| {
            let Some(side) = [low, high].iter().position(|end| end.machine == machine) else { return true };
            let lost_fin_or_reset = connection.directions[side].lost_fin_or_reset.take();
            connection.directions[side] =
                Direction { lost_control: lost_fin_or_reset.clone(), lost_fin_or_reset, ..Direction::default() };
            connection.is_reset = false;
            connection.is_silently_dropped = false;

            let peer = &connection.directions[1 - side];
            let peer_lacks_end =
                connection.directions[side].lost_fin_or_reset.is_some() && peer.next_sequence.is_some();
            peer.awaited_ack.is_some() || peer.is_blocked || peer_lacks_end
        });
    }

    /// The resets for peers that still retransmit to a machine which has just booted.
    pub(super) fn resets_after_boot(&self, machine: usize) -> Vec<Vec<u8>> {
        self.early_resets(|_, (_, to)| to == machine)
    }

    /// The resets for senders on this link that still retransmit on connections which were dropped silently.
    pub(super) fn resets_after_silent_drop(&self, link: (usize, usize)) -> Vec<Vec<u8>> {
        self.early_resets(|connection, machines| connection.is_silently_dropped && machines == link)
    }

    /// Forges a reset for each sender with unacknowledged data whose receiver `is_gone`. Its next retransmission would
    /// cause one anyway, but TCP's backoff can delay that for as long as the fault lasted. A sender with a lost frame
    /// is skipped: it gets its reset when that frame is delivered.
    fn early_resets(&self, is_gone: impl Fn(&Connection, (usize, usize)) -> bool) -> Vec<Vec<u8>> {
        let mut resets = Vec::new();
        for ((_, low, high), connection) in &self.all {
            for (direction, (sender, receiver)) in connection.directions.iter().zip([(low, high), (high, low)]) {
                let has_lost_frame = direction.lost_data.is_some() || direction.lost_control.is_some();
                if is_gone(connection, (sender.machine, receiver.machine)) && !has_lost_frame {
                    resets.extend(direction.awaited_ack.map(|awaited_ack| {
                        reset(*receiver, *sender, direction.acknowledgement.unwrap_or(0), awaited_ack)
                    }));
                }
            }
        }
        resets
    }

    fn forget_older_half(&mut self) {
        let mut times: Vec<u64> = self.all.values().map(Connection::last_ns).collect();
        let middle = times.len() / 2;
        let median = *times.select_nth_unstable(middle).1;
        self.all.retain(|_, connection| connection.last_ns() > median);
    }
}

impl Direction {
    /// Records that this end has sent a segment, whatever becomes of it.
    fn record_sent(&mut self, segment: Segment) {
        self.acknowledgement = segment.acknowledgement.or(self.acknowledgement);
        let end = segment.sequence.wrapping_add(segment.length);
        if segment.length > 0 {
            self.awaited_ack = later_sequence(self.awaited_ack, Some(end));
        } else if self.is_blocked && self.next_sequence == Some(end.wrapping_add(1)) {
            // A window probe: at least one more byte waits to be sent.
            self.awaited_ack = later_sequence(self.awaited_ack, self.next_sequence.map(|next| next.wrapping_add(1)));
        }
    }
}

impl Connection {
    fn new(opener: Endpoint) -> Self {
        Self {
            opener,
            directions: [Direction::default(), Direction::default()],
            is_reset: false,
            is_silently_dropped: false,
            is_opener_known: false,
            usage: Usage::Unused,
        }
    }

    /// When either end last sent a packet, in ns.
    fn last_ns(&self) -> u64 {
        self.directions[0].last_ns.max(self.directions[1].last_ns)
    }

    /// Starts over for a new connection on the same ports, with new sequence numbers.
    fn reopen(&mut self, opener: Endpoint) {
        self.opener = opener;
        self.is_reset = false;
        self.is_silently_dropped = false;
        self.is_opener_known = true;
        self.usage = Usage::Unused;
        for direction in &mut self.directions {
            *direction = Direction { last_ns: direction.last_ns, ..Direction::default() };
        }
    }

    /// Whether packets of both ends have passed.
    fn is_established(&self) -> bool {
        self.directions.iter().all(|direction| direction.next_sequence.is_some())
    }

    fn is_open(&self) -> bool {
        !self.is_reset && self.is_established()
    }

    /// Whether the connection was opened over this link, and has one of `ports`, if any are listed.
    fn matches_link(&self, (_, low, high): &ConnectionKey, ports: &[u16], link: (usize, usize)) -> bool {
        let accepter = if self.opener == *low { high } else { low };
        (self.opener.machine, accepter.machine) == link
            && (ports.is_empty() || ports.contains(&accepter.port) || ports.contains(&self.opener.port))
    }

    /// Whether a packet shows that the opener uses the connection.
    fn is_use_by_opener(&self, packet: &PacketHeaders) -> bool {
        let is_traffic = match packet.segment {
            Some(segment) => {
                self.is_opener_known && self.is_open() && !segment.is_initial_syn && !segment.resets && !segment.is_fin
            }
            None => i32::from(packet.protocol) == IPPROTO_UDP,
        };
        is_traffic && packet.from == self.opener
    }

    /// Whether the connection was dropped silently, and nobody retransmits on it.
    fn is_dropped_and_idle(&self) -> bool {
        self.is_silently_dropped && self.directions.iter().all(|direction| direction.awaited_ack.is_none())
    }

    /// Whether the ends have closed or refused the connection themselves. A reset is then no evidence of an effect.
    fn has_ended(&self) -> bool {
        self.directions.iter().all(|direction| direction.has_ended)
    }

    /// Marks the connection as reset. Returns a forged reset for each end that `target` selects.
    fn reset(&mut self, (_, low, high): &ConnectionKey, target: ResetTarget) -> Vec<RouterFrame> {
        self.is_reset = true;
        self.is_silently_dropped = target == ResetTarget::AccepterSilently;

        let mut frames = Vec::new();
        for (side, end, peer) in [(0, *low, *high), (1, *high, *low)] {
            let is_selected = match target {
                ResetTarget::Both => true,
                ResetTarget::Accepter | ResetTarget::AccepterSilently => end != self.opener,
                ResetTarget::Opener => end == self.opener,
            };
            if is_selected {
                // An end accepts only the sequence number that it expects next, which may be ahead of its last ACK.
                let sequence =
                    later_sequence(self.directions[side].acknowledgement, self.directions[1 - side].next_sequence)
                        .unwrap_or(0);
                frames.push((end.machine, reset(peer, end, sequence, 0)));
                self.directions[side].awaited_ack = None;
            }
        }
        frames
    }
}

/// The key of a packet's connection, and the index of its sender in `Connection::directions`.
fn key_and_sender(packet: &PacketHeaders) -> (ConnectionKey, usize) {
    let PacketHeaders { from, to, protocol, .. } = *packet;
    if from <= to { ((protocol, from, to), 0) } else { ((protocol, to, from), 1) }
}

/// The later of two sequence numbers, which wrap around.
fn later_sequence(one: Option<u32>, other: Option<u32>) -> Option<u32> {
    match (one, other) {
        (Some(one), Some(other)) => Some(if other.wrapping_sub(one).cast_signed() > 0 { other } else { one }),
        _ => one.or(other),
    }
}

#[cfg(test)]
mod tests;
