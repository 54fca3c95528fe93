//! TCP's backoff must not outlast a fault: a correct system would miss its time to recover.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use temblor::internal::{address, address6};
use temblor_workloads::plan::{Kind, PartitionMode};

use super::Case;
use super::stage::{DEADLINE, Stage, carry, cut};

/// After this time without an answer, TCP's next retransmission is more than a second away.
const OUTAGE: Duration = Duration::from_millis(1_800);
const SOON: Duration = Duration::from_millis(500);

pub(super) const CASES: [Case; 11] = [
    ("after a power failure, a sender is reset at once and an idle peer is not", power_failure),
    ("after a power failure, a sender over IPv6 is reset at once", power_failure_over_ipv6),
    ("after a power failure, a pending connect is refused at once", pending_connect),
    ("after a restart during a cut, a sender is reset at once when the cut ends", restart_during_cut),
    ("after a silent drop, a sender is reset at once", silent_drop),
    ("a sender that had backed off before a silent drop is reset at once", silent_drop_after_backoff),
    ("a sender that waits for a window is reset at once after a power failure", zero_window),
    ("a sender is reset at once when a resetting cut around a boot ends", boot_during_resetting_cut),
    ("data in both directions goes on at once after a one-way cut", both_send),
    ("data that was held and then dropped goes on at once", held_then_dropped),
    ("a peer that was acknowledged only at the end of a cut is idle", late_acknowledgement),
];

fn error_within(mut connection: &TcpStream, time: Duration) -> ErrorKind {
    connection.set_read_timeout(Some(time)).unwrap();
    connection.read_exact(&mut [0]).unwrap_err().kind()
}

fn power_failure() {
    let stage = Stage::set(2);
    let ((mut sender, _accepted), (idle, accepted)) = (stage.connect(), stage.connect());
    carry(&idle, &accepted);
    carry(&accepted, &idle);
    stage.network.unplug(1);
    sender.write_all(b"?").unwrap();
    assert_eq!(error_within(&sender, OUTAGE), ErrorKind::WouldBlock);
    stage.network.begin_incarnation(1).unwrap();
    assert_eq!(error_within(&sender, SOON), ErrorKind::ConnectionReset);
    assert_eq!(error_within(&idle, SOON), ErrorKind::WouldBlock);
}

fn power_failure_over_ipv6() {
    let stage = Stage::set(2);
    let (_opened, mut accepted) = stage.connect_to(address6(1).into());
    stage.network.unplug(0);
    accepted.write_all(b"?").unwrap();
    sleep(OUTAGE);
    stage.network.begin_incarnation(0).unwrap();
    assert_eq!(error_within(&accepted, SOON), ErrorKind::ConnectionReset);
}

fn pending_connect() {
    let stage = Stage::set(2);
    stage.network.unplug(1);
    let (caller, server) = (stage.network.begin_incarnation(0).unwrap(), SocketAddr::from((address(1), 80)));
    // TCP sends its first SYN again after a second.
    let timeout = Duration::from_millis(950);
    let connecting = std::thread::spawn(move || caller.within(|| TcpStream::connect_timeout(&server, timeout)));
    sleep(Duration::from_millis(100));
    stage.network.begin_incarnation(1).unwrap();
    assert_eq!(connecting.join().unwrap().unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

fn restart_during_cut() {
    let faults = [
        (cut(PartitionMode::Drop), &[(0, 1), (1, 0)][..]),
        (cut(PartitionMode::Drop), &[(0, 1)]),
        (cut(PartitionMode::Drop), &[(1, 0)]),
        (cut(PartitionMode::Hold), &[(0, 1), (1, 0)]),
        (Kind::HalfOpen { links: vec![] }, &[(0, 1)]),
    ];
    let stages = faults.each_ref().map(|(kind, links)| {
        let stage = Stage::set(2);
        stage.network.begin_incarnation(1).unwrap();
        let (mut sender, accepted) = stage.connect();
        stage.network.apply(1, kind, links);
        sender.write_all(b"?").unwrap();
        (stage, sender, accepted)
    });
    sleep(OUTAGE);
    for (fault, (stage, sender, _)) in faults.iter().zip(&stages) {
        stage.network.begin_incarnation(1).unwrap();
        assert_eq!(error_within(sender, Duration::from_millis(30)), ErrorKind::WouldBlock, "{fault:?}");
        stage.network.heal_fault(1);
        assert_eq!(error_within(sender, SOON), ErrorKind::ConnectionReset, "{fault:?}");
    }
}

fn silent_drop() {
    let stage = Stage::set(2);
    let (mut sender, accepted) = stage.connect();
    stage.network.apply(1, &Kind::disturbance("silent-drop", vec![], |_| 1), &[(0, 1)]);
    assert_eq!(error_within(&accepted, DEADLINE), ErrorKind::ConnectionReset);
    sender.write_all(b"?").unwrap();
    assert_eq!(error_within(&sender, OUTAGE), ErrorKind::WouldBlock);
    stage.network.heal_fault(1);
    assert_eq!(error_within(&sender, SOON), ErrorKind::ConnectionReset);
}

fn silent_drop_after_backoff() {
    let stage = Stage::set(2);
    let (mut sender, _accepted) = stage.connect();
    stage.network.apply(1, &cut(PartitionMode::Drop), &[(1, 0)]);
    sender.write_all(b"?").unwrap();
    sleep(OUTAGE);
    stage.network.apply(2, &Kind::disturbance("silent-drop", vec![], |_| 1), &[(0, 1)]);
    stage.network.heal_fault(2);
    stage.network.heal_fault(1);
    assert_eq!(error_within(&sender, SOON), ErrorKind::ConnectionReset);
}

fn zero_window() {
    let stage = Stage::set(2);
    let (mut sender, _accepted) = stage.connect();
    sender.set_write_timeout(Some(SOON)).unwrap();
    assert_eq!(sender.write_all(&vec![0; 64 << 20]).unwrap_err().kind(), ErrorKind::WouldBlock);
    stage.network.unplug(1);
    sleep(SOON);
    stage.network.begin_incarnation(1).unwrap();
    assert_eq!(error_within(&sender, SOON), ErrorKind::ConnectionReset);
}

fn boot_during_resetting_cut() {
    let stage = Stage::set(2);
    let (mut sender, _accepted) = stage.connect();
    stage.network.unplug(1);
    sender.write_all(b"?").unwrap();
    sleep(OUTAGE);
    stage.network.apply(1, &cut(PartitionMode::Reset), &[(1, 0)]);
    stage.network.begin_incarnation(1).unwrap();
    stage.network.heal_fault(1);
    assert_eq!(error_within(&sender, SOON), ErrorKind::ConnectionReset);
}

fn both_send() {
    let stage = Stage::set(2);
    let (mut opened, mut accepted) = stage.connect();
    stage.network.apply(1, &cut(PartitionMode::Drop), &[(0, 1)]);
    opened.write_all(b"?").unwrap();
    sleep(OUTAGE);
    // The acknowledgement of this is the last frame that the cut drops.
    carry(&accepted, &opened);
    sleep(Duration::from_millis(100));
    stage.network.heal_fault(1);
    accepted.set_read_timeout(Some(SOON)).unwrap();
    accepted.read_exact(&mut [0]).unwrap();
}

fn held_then_dropped() {
    let stage = Stage::set(2);
    let (mut sender, mut accepted) = stage.connect();
    stage.network.apply(1, &cut(PartitionMode::Hold), &[(0, 1)]);
    sender.write_all(b"?").unwrap();
    sleep(OUTAGE);
    stage.network.apply(2, &cut(PartitionMode::Drop), &[(0, 1)]);
    stage.network.heal_fault(1);
    stage.network.heal_fault(2);
    accepted.set_read_timeout(Some(SOON)).unwrap();
    accepted.read_exact(&mut [0]).unwrap();
}

fn late_acknowledgement() {
    let stage = Stage::set(2);
    let (idle, accepted) = stage.connect();
    stage.network.apply(1, &cut(PartitionMode::Drop), &[(1, 0)]);
    carry(&idle, &accepted);
    sleep(SOON);
    stage.network.heal_fault(1);
    sleep(SOON);
    stage.network.unplug(1);
    stage.network.begin_incarnation(1).unwrap();
    assert_eq!(error_within(&idle, SOON), ErrorKind::WouldBlock);
}
