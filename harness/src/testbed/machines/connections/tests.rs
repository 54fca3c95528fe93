//! Tests which resets and late frames the router derives from the packets of a connection.

use super::{CLOSING_NS, Connections, ResetTarget, later_sequence};
use crate::testbed::machines::packet::{Endpoint, IpVersion, PacketHeaders, Segment};

const CLIENT: Endpoint = Endpoint { machine: 1, version: IpVersion::V4, port: 40_000 };
const SERVER: Endpoint = Endpoint { machine: 0, version: IpVersion::V4, port: 80 };

fn packet(from: Endpoint, to: Endpoint, sequence: u32, length: u32, acknowledgement: Option<u32>) -> PacketHeaders {
    let segment = Segment {
        sequence,
        length,
        acknowledgement,
        is_initial_syn: acknowledgement.is_none(),
        resets: false,
        is_fin: false,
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
        assert!(connections.record_sent(&packet, 0));
        connections.record_passed(&packet);
    }
    connections
}

/// The receivers of resets, with their sequence numbers.
fn resets(sent: &[(usize, Vec<u8>)]) -> Vec<(usize, u32)> {
    let number = |frame: &[u8]| PacketHeaders::read(frame).and_then(|packet| packet.segment).unwrap();
    sent.iter().map(|(to, frame)| (*to, number(frame).sequence)).collect()
}

#[test]
fn a_connection_has_resumed_only_if_it_stays_open() {
    for (closes, resumed) in [(false, vec![7]), (true, vec![])] {
        let mut connections = established();
        assert_eq!(connections.take_used_routes(0).len(), 1);

        let mut data = packet(CLIENT, SERVER, 111, 5, Some(0));
        connections.record_lost(&data, &[]);
        connections.record_sent(&data, 7);
        connections.record_passed(&data);
        assert!(connections.take_used_routes(8).is_empty());

        data.segment.as_mut().unwrap().is_fin = closes;
        connections.record_passed(&data);
        assert_eq!(Vec::from_iter(connections.take_used_routes(8 + CLOSING_NS).into_values()), resumed);
    }
}

#[test]
fn a_connection_without_a_handshake_has_no_client() {
    let mut connections = Connections::default();
    for (from, to) in [(SERVER, CLIENT), (CLIENT, SERVER), (SERVER, CLIENT)] {
        let data = packet(from, to, 1, 5, Some(1));
        connections.record_sent(&data, 0);
        connections.record_passed(&data);
    }
    assert!(connections.take_used_routes(0).is_empty());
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
    assert!(!connections.record_sent(&more, 0));
    let (sent, was_open) = connections.reset(&more);
    assert_eq!((resets(&sent), was_open), (vec![(1, 7)], false));
    assert!(connections.record_sent(&packet(CLIENT, SERVER, 900, 1, None), 0));
}

#[test]
fn the_last_packet_that_was_lost_is_late_unless_another_has_passed() {
    let mut connections = established();
    let (one, other) = (packet(CLIENT, SERVER, 111, 5, Some(0)), packet(CLIENT, SERVER, 116, 5, Some(0)));
    connections.record_lost(&one, &[1]);
    connections.record_lost(&other, &[2]);
    assert_eq!(connections.resend_lost(0, 1), vec![]);
    assert_eq!(connections.resend_lost(1, 0), vec![(0, vec![2])]);
    assert_eq!(connections.resend_lost(1, 0), vec![], "once");
    connections.record_lost(&one, &[1]);
    connections.record_passed(&other);
    assert_eq!(connections.resend_lost(1, 0), vec![]);
}

#[test]
fn lost_data_is_late_whatever_its_size_and_whatever_acknowledgements_follow() {
    let mut connections = established();
    let (data, ack) = (packet(CLIENT, SERVER, 111, 60_000, Some(0)), packet(CLIENT, SERVER, 60_111, 0, Some(0)));
    let frame = vec![1; 60_000];
    connections.record_lost(&data, &frame);
    connections.record_passed(&ack);
    connections.record_lost(&ack, &[2]);
    assert_eq!(connections.resend_lost(1, 0), [(0, frame), (0, vec![2])]);
}

#[test]
fn ports_that_are_used_once_more_have_numbers_of_their_own() {
    let mut connections = established();
    let first = packet(CLIENT, SERVER, 50, 1, None);
    connections.record_sent(&first, 0);
    connections.record_passed(&first);
    let answer = packet(SERVER, CLIENT, 7, 1, Some(51));
    connections.record_sent(&answer, 0);
    connections.record_passed(&answer);
    let (sent, _) = connections.reset_all(1, 0, ResetTarget::Both);
    assert_eq!(resets(&sent), [(0, 51), (1, 8)]);
}

#[test]
fn a_machine_that_is_gone_has_no_connections() {
    let mut connections = established();
    connections.record_passed(&packet(SERVER, CLIENT, 0, 0, Some(111)));
    connections.forget(0);
    assert!(connections.all.is_empty());
}

#[test]
fn an_idle_peer_gets_the_fin_that_was_lost_before_a_restart() {
    let mut connections = established();
    connections.record_passed(&packet(SERVER, CLIENT, 0, 0, Some(111)));
    let mut fin = packet(SERVER, CLIENT, 0, 1, Some(111));
    fin.segment.as_mut().unwrap().is_fin = true;
    connections.record_lost(&fin, &[7]);
    connections.forget(0);
    connections.forget(0);
    assert_eq!(connections.resend_lost(0, 1), [(1, vec![7])]);

    connections.record_lost(&fin, &[7]);
    connections.forget_lost_fins_and_resets(0);
    connections.forget(0);
    assert!(connections.all.is_empty());
}

#[test]
fn a_peer_is_reset_after_each_boot_until_a_reset_has_passed() {
    let mut connections = established();
    connections.record_passed(&packet(SERVER, CLIENT, 0, 0, Some(110)));
    connections.forget(0);
    assert_eq!(connections.reset_all(1, 0, ResetTarget::Both).1, 0);
    let sent = connections.resets_after_boot(0);
    assert_eq!(sent, [super::reset(SERVER, CLIENT, 0, 111)]);
    let answer = PacketHeaders::read(&sent[0]).unwrap();
    connections.record_lost(&answer, &sent[0]);
    connections.forget(0);
    assert_eq!(connections.resets_after_boot(0), sent);
    connections.record_passed(&answer);
    connections.forget(0);
    assert!(connections.all.is_empty());
}

#[test]
fn a_window_probe_is_answered_after_a_boot_but_a_keepalive_is_not() {
    for has_zero_window in [true, false] {
        let mut connections = established();
        let mut ack = packet(SERVER, CLIENT, 0, 0, Some(111));
        ack.segment.as_mut().unwrap().has_zero_window = has_zero_window;
        connections.record_passed(&ack);
        connections.forget(0);
        assert!(connections.resets_after_boot(0).is_empty());
        connections.record_sent(&packet(CLIENT, SERVER, 110, 0, Some(0)), 0);
        assert_eq!(connections.resets_after_boot(0).len(), usize::from(has_zero_window));
    }
}

#[test]
fn numbers_begin_anew_behind_the_last() {
    assert_eq!(later_sequence(Some(u32::MAX), Some(3)), Some(3));
    assert_eq!(later_sequence(Some(3), Some(u32::MAX)), Some(3));
    assert_eq!(later_sequence(None, Some(3)), Some(3));
}
