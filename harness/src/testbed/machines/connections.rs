//! Connections between machines, as seen by the router: their ends, their traffic, their losses, and the data needed to reset
//! or wake them.

use std::collections::BTreeMap;

use super::packet::{Endpoint, PacketHeaders, Segment, reset};

/// The most conversations to remember; after that, the older half is dropped.
const CONNECTIONS_MAX: usize = 1 << 16;

/// All conversations between machines.
#[derive(Debug, Default)]
pub struct Connections {
    all: BTreeMap<Ends, Connection>,
}

/// The two ends of a conversation, the lower one first, and its protocol.
type Ends = (u8, Endpoint, Endpoint);

/// The state of one conversation.
#[derive(Debug)]
struct Connection {
    /// The end that opened it.
    opener: Endpoint,
    /// The data sent by its lower and its higher end.
    ways: [Way; 2],
    /// Whether it was reset; then no packets pass any more.
    is_reset: bool,
    /// Whether its opener may learn of the reset only by sending.
    is_silent: bool,
}

/// The data sent by one end of a conversation.
#[derive(Debug, Default)]
struct Way {
    last_ns: u64,
    /// The sequence number after the last byte that has passed.
    next: Option<u32>,
    /// The sequence number that it expects from the other end.
    expects: Option<u32>,
    /// The acknowledgement that it waits for. Until that passes, TCP retransmits at growing intervals.
    awaits: Option<u32>,
    /// Whether the other end has announced a zero window.
    is_blocked: bool,
    /// The last lost frame with data, a SYN or a FIN, if no such frame has passed since.
    late_data: Option<Vec<u8>>,
    /// The last frame, if it was lost and had none of these.
    late_control: Option<Vec<u8>>,
    /// The last lost FIN or reset, if none has passed since.
    late_end: Option<Vec<u8>>,
    /// Whether a FIN of this end has passed, or a reset of either.
    has_ended: bool,
}

/// A frame from the router to a machine.
pub type RouterFrame = (usize, Vec<u8>);

/// The ends of a connection that get a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetTarget {
    /// Both.
    Both,
    /// Only the end that did not open it; data from the other end is lost.
    Accepter,
    /// The same, and no later fault tells the other end.
    AccepterSilently,
    /// Only the end that opened it, for connections without the other end.
    Opener,
}

impl Connections {
    /// Records a packet. Returns whether its connection can carry it.
    pub fn note(&mut self, packet: &PacketHeaders, now_ns: u64) -> bool {
        if self.all.len() >= CONNECTIONS_MAX {
            self.forget_older_half();
        }
        let (ends, at) = ends(packet);
        let opens = packet.segment.is_some_and(|segment| segment.opens);
        let connection = self.all.entry(ends).or_insert_with(|| Connection::new(packet.from));
        if opens {
            connection.begin_anew(packet.from);
        }
        let way = &mut connection.ways[at];
        way.last_ns = now_ns;
        if let Some(segment) = packet.segment {
            way.note(segment);
        }
        !connection.is_reset
    }

    /// Records that a packet passes.
    pub fn passed(&mut self, packet: &PacketHeaders) {
        let (ends, at) = ends(packet);
        let Some(Connection { ways, .. }) = self.all.get_mut(&ends) else { return };
        let way = &mut ways[at];
        way.late_control = None;
        if let Some(segment) = packet.segment {
            way.late_data.take_if(|_| segment.length > 0 || segment.resets);
            way.next = later(way.next, Some(segment.sequence.wrapping_add(segment.length)));
            way.has_ended |= segment.finishes || segment.resets;
            way.late_end.take_if(|_| segment.finishes || segment.resets);
            way.awaits.take_if(|_| segment.resets);
            let other = &mut ways[1 - at];
            other.has_ended |= segment.resets;
            other.is_blocked = segment.has_zero_window && !segment.resets;
            if segment.resets || later(other.awaits, segment.expects) == segment.expects {
                other.awaits = None;
            }
        }
    }

    /// Records that a fault drops a packet.
    pub fn lost(&mut self, packet: &PacketHeaders, frame: &[u8]) {
        let (ends, at) = ends(packet);
        let Some(way) = self.all.get_mut(&ends).map(|connection| &mut connection.ways[at]) else { return };
        if packet.segment.is_some_and(|segment| segment.finishes || segment.resets) {
            way.late_end = Some(frame.to_vec());
        }
        match packet.segment {
            Some(segment) if segment.length > 0 => (way.late_data, way.late_control) = (Some(frame.to_vec()), None),
            Some(_) => way.late_control = Some(frame.to_vec()),
            None => {}
        }
    }

    /// Passes the last frames that each connection has lost on this link, so that TCP continues at once; otherwise it could
    /// wait for as long as the cut lasted.
    pub fn late(&mut self, from: usize, to: usize) -> Vec<RouterFrame> {
        let mut late = Vec::new();
        // A late frame would draw a reset, though the silent end has nothing to send.
        for ((_, low, high), connection) in self.all.iter_mut().filter(|(_, connection)| !connection.stays_silent()) {
            for (way, (sender, receiver)) in connection.ways.iter_mut().zip([(low, high), (high, low)]) {
                if (sender.machine, receiver.machine) == (from, to) {
                    late.extend([way.late_data.take(), way.late_control.take()].into_iter().flatten());
                }
            }
        }
        for packet in late.iter().filter_map(|frame| PacketHeaders::read(frame)) {
            self.passed(&packet);
        }
        late.into_iter().map(|frame| (to, frame)).collect()
    }

    /// Resets all connections from `from` to `to`. Returns the frames to send, and the number of connections.
    #[cfg(test)]
    fn reset_all(&mut self, from: usize, to: usize, target: ResetTarget) -> (Vec<RouterFrame>, u64) {
        self.reset_on(&[], (from, to), target)
    }

    /// The same for those with one of these ports, if any are named.
    pub(super) fn reset_on(
        &mut self,
        ports: &[u16],
        (from, to): (usize, usize),
        target: ResetTarget,
    ) -> (Vec<RouterFrame>, u64) {
        let (mut sent, mut count) = (Vec::new(), 0);
        for (ends, connection) in &mut self.all {
            let accepter = if connection.opener == ends.1 { ends.2 } else { ends.1 };
            let is_meant = (connection.opener.machine, accepter.machine) == (from, to)
                && (ports.is_empty() || ports.contains(&accepter.port) || ports.contains(&connection.opener.port));
            let is_there = match target {
                ResetTarget::Opener => connection.is_reset && !connection.is_silent,
                ResetTarget::AccepterSilently => connection.is_open() && !connection.has_ended(),
                ResetTarget::Both | ResetTarget::Accepter => connection.is_open(),
            };
            if is_meant && is_there {
                sent.extend(connection.reset(ends, target));
                count += u64::from(!connection.has_ended());
            }
        }
        (sent, count)
    }

    /// Resets the connection of a dropped packet. Returns the frames to send, and whether the connection was open.
    pub fn reset(&mut self, packet: &PacketHeaders) -> (Vec<RouterFrame>, bool) {
        let Some(segment) = packet.segment.filter(|segment| !segment.resets) else { return (Vec::new(), false) };
        let (ends, at) = ends(packet);
        let Some(connection) = self.all.get_mut(&ends) else { return (Vec::new(), false) };
        let was_open = connection.is_open();
        let mut sent = if was_open { connection.reset(&ends, ResetTarget::Both) } else { Vec::new() };
        connection.is_reset = true;
        connection.ways[at].awaits = None;
        let behind = segment.sequence.wrapping_add(segment.length);
        let answer = reset(packet.to, packet.from, segment.expects.unwrap_or(0), behind);
        sent.push((packet.from.machine, answer));
        (sent, was_open && !connection.has_ended())
    }

    /// A machine has lost its power, and with it the FINs and resets that its kernel would have sent again.
    pub(super) fn forget_ends(&mut self, machine: usize) {
        for ((_, low, high), connection) in &mut self.all {
            for (way, _) in connection.ways.iter_mut().zip([low, high]).filter(|(_, end)| end.machine == machine) {
                way.late_end = None;
            }
        }
    }

    /// Removes a machine's connections, except for the ends of peers that still retransmit to it, or lack its FIN or reset. A real
    /// kernel outlives a killed process, and would send that again.
    pub fn forget(&mut self, machine: usize) {
        self.all.retain(|(_, low, high), connection| {
            let Some(at) = [low, high].iter().position(|end| end.machine == machine) else { return true };
            let late_end = connection.ways[at].late_end.take();
            connection.ways[at] = Way { late_control: late_end.clone(), late_end, ..Way::default() };
            (connection.is_reset, connection.is_silent) = (false, false);
            let peer = &connection.ways[1 - at];
            peer.awaits.is_some() || peer.is_blocked || connection.ways[at].late_end.is_some() && peer.next.is_some()
        });
    }

    /// The resets for peers that still retransmit to a machine which has just booted.
    pub(super) fn resets_after_boot(&self, machine: usize) -> Vec<Vec<u8>> {
        self.early_resets(|_, (_, to)| to == machine)
    }

    /// The same for connections on this link that were dropped silently.
    pub(super) fn resets_after_silence(&self, link: (usize, usize)) -> Vec<Vec<u8>> {
        self.early_resets(|connection, its| connection.is_silent && its == link)
    }

    /// The answers to the next retransmissions to ends that are gone, which could take as long again as the fault. A sender
    /// with a late frame gets its answer when that is sent.
    fn early_resets(&self, is_gone: impl Fn(&Connection, (usize, usize)) -> bool) -> Vec<Vec<u8>> {
        let mut resets = Vec::new();
        for ((_, low, high), connection) in &self.all {
            for (way, (sender, receiver)) in connection.ways.iter().zip([(low, high), (high, low)]) {
                let has_late = way.late_data.is_some() || way.late_control.is_some();
                if is_gone(connection, (sender.machine, receiver.machine)) && !has_late {
                    resets.extend(way.awaits.map(|awaits| reset(*receiver, *sender, way.expects.unwrap_or(0), awaits)));
                }
            }
        }
        resets
    }

    fn forget_older_half(&mut self) {
        let last_ns = |connection: &Connection| connection.ways.iter().map(|way| way.last_ns).max().unwrap_or(0);
        let mut times: Vec<u64> = self.all.values().map(last_ns).collect();
        let middle = times.len() / 2;
        let median = *times.select_nth_unstable(middle).1;
        self.all.retain(|_, connection| last_ns(connection) > median);
    }
}

impl Way {
    /// Records that its end has sent a segment, whatever becomes of it.
    fn note(&mut self, segment: Segment) {
        self.expects = segment.expects.or(self.expects);
        let end = segment.sequence.wrapping_add(segment.length);
        if segment.length > 0 {
            self.awaits = later(self.awaits, Some(end));
        } else if self.is_blocked && self.next == Some(end.wrapping_add(1)) {
            // A window probe: at least one more byte waits to be sent.
            self.awaits = later(self.awaits, self.next.map(|next| next.wrapping_add(1)));
        }
    }
}

impl Connection {
    fn new(opener: Endpoint) -> Self {
        Self { opener, ways: [Way::default(), Way::default()], is_reset: false, is_silent: false }
    }

    /// A new connection on the same ports, with new sequence numbers.
    fn begin_anew(&mut self, opener: Endpoint) {
        (self.opener, self.is_reset, self.is_silent) = (opener, false, false);
        for way in &mut self.ways {
            *way = Way { last_ns: way.last_ns, ..Way::default() };
        }
    }

    /// Whether it is open: both ends have sent packets, and there was no reset.
    fn is_open(&self) -> bool {
        !self.is_reset && self.ways.iter().all(|way| way.next.is_some())
    }

    /// Whether it was dropped silently, and nobody retransmits on it.
    fn stays_silent(&self) -> bool {
        self.is_silent && self.ways.iter().all(|way| way.awaits.is_none())
    }

    /// Whether its ends have closed or refused it themselves. Resetting it is then no evidence of an effect.
    fn has_ended(&self) -> bool {
        self.ways.iter().all(|way| way.has_ended)
    }

    /// Resets it. Returns the frames to send.
    fn reset(&mut self, (_, low, high): &Ends, target: ResetTarget) -> Vec<RouterFrame> {
        (self.is_reset, self.is_silent) = (true, target == ResetTarget::AccepterSilently);
        let [lower, higher] = &self.ways;
        let to_low = (*low, *high, later(lower.expects, higher.next));
        let to_high = (*high, *low, later(higher.expects, lower.next));
        let is_told = |end: Endpoint| match target {
            ResetTarget::Both => true,
            ResetTarget::Accepter | ResetTarget::AccepterSilently => end != self.opener,
            ResetTarget::Opener => end == self.opener,
        };
        for (way, end) in self.ways.iter_mut().zip([low, high]) {
            way.awaits.take_if(|_| is_told(*end));
        }
        let ends = [to_low, to_high].into_iter().filter(|(to, ..)| is_told(*to));
        ends.map(|(to, from, sequence)| (to.machine, reset(from, to, sequence.unwrap_or(0), 0))).collect()
    }
}

/// The conversation of a packet, and the end that sent it.
fn ends(packet: &PacketHeaders) -> (Ends, usize) {
    let PacketHeaders { from, to, protocol, .. } = *packet;
    if from <= to { ((protocol, from, to), 0) } else { ((protocol, to, from), 1) }
}

/// The later of two sequence numbers, which wrap around.
fn later(one: Option<u32>, other: Option<u32>) -> Option<u32> {
    match (one, other) {
        (Some(one), Some(other)) => Some(if other.wrapping_sub(one).cast_signed() > 0 { other } else { one }),
        _ => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::{Connections, ResetTarget, later};
    use crate::testbed::machines::packet::{Endpoint, IpVersion, PacketHeaders, Segment};

    const CLIENT: Endpoint = Endpoint { machine: 1, version: IpVersion::V4, port: 40_000 };
    const SERVER: Endpoint = Endpoint { machine: 0, version: IpVersion::V4, port: 80 };

    fn packet(from: Endpoint, to: Endpoint, sequence: u32, length: u32, expects: Option<u32>) -> PacketHeaders {
        let segment = Segment {
            sequence,
            length,
            expects,
            opens: expects.is_none(),
            resets: false,
            finishes: false,
            has_zero_window: false,
        };
        PacketHeaders { from, to, protocol: 6, segment: Some(segment) }
    }

    /// A connection over which the client has sent ten bytes.
    fn established() -> Connections {
        let mut connections = Connections::default();
        for packet in [
            packet(CLIENT, SERVER, 100, 1, None),
            packet(SERVER, CLIENT, u32::MAX, 1, Some(101)),
            packet(CLIENT, SERVER, 101, 10, Some(0)),
        ] {
            assert!(connections.note(&packet, 0));
            connections.passed(&packet);
        }
        connections
    }

    /// The receivers of resets, with their sequence numbers.
    fn resets(sent: &[(usize, Vec<u8>)]) -> Vec<(usize, u32)> {
        let number = |frame: &[u8]| PacketHeaders::read(frame).and_then(|packet| packet.segment).unwrap();
        sent.iter().map(|(to, frame)| (*to, number(frame).sequence)).collect()
    }

    #[test]
    fn each_end_is_reset_by_the_number_that_it_expects() {
        for (target, expected) in [
            (ResetTarget::Both, vec![(0, 111), (1, 0)]),
            (ResetTarget::Accepter, vec![(0, 111)]),
            (ResetTarget::Opener, vec![]),
        ] {
            let (sent, count) = established().reset_all(1, 0, target);
            assert_eq!((resets(&sent), count), (expected.clone(), u64::from(!expected.is_empty())), "{target:?}");
        }
        assert_eq!(established().reset_all(0, 1, ResetTarget::Both).1, 0, "the server has opened none");
    }

    #[test]
    fn what_is_said_on_a_connection_that_was_reset_is_answered_by_a_reset_until_it_is_opened_anew() {
        let mut connections = established();
        connections.reset_all(1, 0, ResetTarget::Both);
        let more = packet(CLIENT, SERVER, 111, 5, Some(7));
        assert!(!connections.note(&more, 0));
        let (sent, was_open) = connections.reset(&more);
        assert_eq!((resets(&sent), was_open), (vec![(1, 7)], false));
        assert!(connections.note(&packet(CLIENT, SERVER, 900, 1, None), 0));
    }

    #[test]
    fn the_last_packet_that_was_lost_is_late_unless_another_has_passed() {
        let mut connections = established();
        let (one, other) = (packet(CLIENT, SERVER, 111, 5, Some(0)), packet(CLIENT, SERVER, 116, 5, Some(0)));
        connections.lost(&one, &[1]);
        connections.lost(&other, &[2]);
        assert_eq!(connections.late(0, 1), vec![]);
        assert_eq!(connections.late(1, 0), vec![(0, vec![2])]);
        assert_eq!(connections.late(1, 0), vec![], "once");
        connections.lost(&one, &[1]);
        connections.passed(&other);
        assert_eq!(connections.late(1, 0), vec![]);
    }

    #[test]
    fn lost_data_is_late_whatever_its_size_and_whatever_acknowledgements_follow() {
        let mut connections = established();
        let (data, ack) = (packet(CLIENT, SERVER, 111, 60_000, Some(0)), packet(CLIENT, SERVER, 60_111, 0, Some(0)));
        let frame = vec![1; 60_000];
        connections.lost(&data, &frame);
        connections.passed(&ack);
        connections.lost(&ack, &[2]);
        assert_eq!(connections.late(1, 0), [(0, frame), (0, vec![2])]);
    }

    #[test]
    fn ports_that_are_used_once_more_have_numbers_of_their_own() {
        let mut connections = established();
        let first = packet(CLIENT, SERVER, 50, 1, None);
        connections.note(&first, 0);
        connections.passed(&first);
        let answer = packet(SERVER, CLIENT, 7, 1, Some(51));
        connections.note(&answer, 0);
        connections.passed(&answer);
        let (sent, _) = connections.reset_all(1, 0, ResetTarget::Both);
        assert_eq!(resets(&sent), [(0, 51), (1, 8)]);
    }

    #[test]
    fn a_machine_that_is_gone_has_no_connections() {
        let mut connections = established();
        connections.passed(&packet(SERVER, CLIENT, 0, 0, Some(111)));
        connections.forget(0);
        assert!(connections.all.is_empty());
    }

    #[test]
    fn an_idle_peer_gets_the_fin_that_was_lost_before_a_restart() {
        let mut connections = established();
        connections.passed(&packet(SERVER, CLIENT, 0, 0, Some(111)));
        let mut fin = packet(SERVER, CLIENT, 0, 1, Some(111));
        fin.segment.as_mut().unwrap().finishes = true;
        connections.lost(&fin, &[7]);
        connections.forget(0);
        connections.forget(0);
        assert_eq!(connections.late(0, 1), [(1, vec![7])]);

        connections.lost(&fin, &[7]);
        connections.forget_ends(0);
        connections.forget(0);
        assert!(connections.all.is_empty());
    }

    #[test]
    fn a_peer_is_reset_after_each_boot_until_a_reset_has_passed() {
        let mut connections = established();
        connections.passed(&packet(SERVER, CLIENT, 0, 0, Some(110)));
        connections.forget(0);
        assert_eq!(connections.reset_all(1, 0, ResetTarget::Both).1, 0);
        let sent = connections.resets_after_boot(0);
        assert_eq!(sent, [super::reset(SERVER, CLIENT, 0, 111)]);
        let answer = PacketHeaders::read(&sent[0]).unwrap();
        connections.lost(&answer, &sent[0]);
        connections.forget(0);
        assert_eq!(connections.resets_after_boot(0), sent);
        connections.passed(&answer);
        connections.forget(0);
        assert!(connections.all.is_empty());
    }

    #[test]
    fn a_window_probe_is_answered_after_a_boot_but_a_keepalive_is_not() {
        for has_zero_window in [true, false] {
            let mut connections = established();
            let mut ack = packet(SERVER, CLIENT, 0, 0, Some(111));
            ack.segment.as_mut().unwrap().has_zero_window = has_zero_window;
            connections.passed(&ack);
            connections.forget(0);
            assert!(connections.resets_after_boot(0).is_empty());
            connections.note(&packet(CLIENT, SERVER, 110, 0, Some(0)), 0);
            assert_eq!(connections.resets_after_boot(0).len(), usize::from(has_zero_window));
        }
    }

    #[test]
    fn numbers_begin_anew_behind_the_last() {
        assert_eq!(later(Some(u32::MAX), Some(3)), Some(3));
        assert_eq!(later(Some(3), Some(u32::MAX)), Some(3));
        assert_eq!(later(None, Some(3)), Some(3));
    }
}
