//! Every fault of links, on packets.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};

use temblor::internal::FaultImpacts;
use temblor_workloads::plan::{Kind, PartitionMode};

use super::Case;
use super::stage::{DEADLINE, Stage, carry, cut};

const BOTH: [(usize, usize); 2] = [(0, 1), (1, 0)];
/// This many packets are sent one by one.
const PACKETS: u32 = 100;
/// Half of all, in millionths.
const HALF: u32 = 500_000;

pub(super) const CASES: [Case; 10] = [
    ("a connection goes on at once when a cut is lifted", goes_on_at_once),
    ("a cut in one direction lets the other pass", cut_in_one_direction),
    ("a partition that resets ends connections at both ends and refuses new ones", partition_resets),
    ("connections that are reset end at both ends, and new ones are taken", connections_are_reset),
    ("a half-open connection is closed for its receiver alone, until it is lifted", half_open),
    ("a silently dropped connection is reset only when its opener sends", silent_drop),
    ("single packets are lost, doubled and overtaken as often as the evidence says", single_packets),
    ("a delay and a limited rate keep packets for so long", kept),
    ("a machine without power falls silent", falls_silent),
    ("a connection over IPv6 is kept, cut and reset like any other", over_ipv6),
];

fn frames(hits: &FaultImpacts) -> Vec<u64> {
    hits.iter().map(|bite| bite.frames).collect()
}

fn connections(hits: &FaultImpacts) -> u64 {
    hits.iter().map(|bite| bite.connections).sum()
}

fn goes_on_at_once() {
    let stage = Stage::set(2);
    let (mut opened, mut accepted) = stage.connect();
    carry(&opened, &accepted);
    stage.network.apply(1, &cut(PartitionMode::Drop), &BOTH);
    opened.write_all(b"?").unwrap();
    // TCP sends again after 0.2, 0.6, 1.4 and 3 s.
    sleep(Duration::from_millis(1_600));
    let (hits, lifted) = (stage.network.heal_fault(1), Instant::now());
    accepted.read_exact(&mut [0]).unwrap();
    let after = lifted.elapsed();
    assert!(after < Duration::from_millis(500), "{after:?}");
    // The other direction may have lost an acknowledgement of what was sent before.
    assert!(frames(&hits)[0] >= 1, "{hits:?}");
    let journal = stage.journal();
    assert!(journal.contains(r#""what":"dropped","fault":1}"#), "{journal}");
}

fn over_ipv6() {
    let stage = Stage::set(3);
    let (mut opened, mut accepted) = stage.connect_to(temblor::internal::address6(1).into());
    stage.network.apply(1, &Kind::Delay { delay_us: 50_000, links: vec![] }, &[(0, 1)]);
    assert!(carry(&opened, &accepted) >= Duration::from_millis(50));
    stage.network.heal_fault(1);
    stage.network.apply(2, &cut(PartitionMode::Drop), &BOTH);
    opened.write_all(b"?").unwrap();
    stage.flush();
    assert!(frames(&stage.network.heal_fault(2))[0] >= 1);
    accepted.read_exact(&mut [0]).unwrap();
    assert_eq!(connections(&stage.network.reset(&[(0, 1)])), 1);
    assert_eq!([end(&opened), end(&accepted)], [ErrorKind::ConnectionReset; 2]);
}

fn cut_in_one_direction() {
    let stage = Stage::set(2);
    let (from, to) = stage.packets();
    stage.network.apply(1, &cut(PartitionMode::Drop), &[(1, 0)]);
    from.send(b"?").unwrap();
    assert_eq!(to.recv(&mut [0]).unwrap(), 1);
    assert_eq!(frames(&stage.network.heal_fault(1)), [0]);
}

/// How reading from a connection ends.
fn end(mut connection: &TcpStream) -> ErrorKind {
    connection.read_exact(&mut [0]).unwrap_err().kind()
}

fn partition_resets() {
    let stage = Stage::set(2);
    let (opened, accepted) = stage.connect();
    stage.network.apply(1, &cut(PartitionMode::Reset), &BOTH);
    assert_eq!([end(&opened), end(&accepted)], [ErrorKind::ConnectionReset; 2]);
    let refused = stage.network.within(0, || TcpStream::connect((temblor::internal::address(1), 81)));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    assert_eq!(connections(&stage.network.heal_fault(1)), 1);
    drop((opened, accepted));
    let (opened, accepted) = stage.connect();
    carry(&opened, &accepted);
}

fn connections_are_reset() {
    let stage = Stage::set(2);
    // Connections that have ended or were refused are no evidence.
    drop(stage.connect());
    stage.network.within(0, || TcpStream::connect((temblor::internal::address(1), 81))).unwrap_err();
    let (opened, accepted) = stage.connect();
    carry(&opened, &accepted);
    // The accepter has opened none of its own.
    assert_eq!(connections(&stage.network.reset(&[(1, 0)])), 0);
    assert_eq!(connections(&stage.network.reset(&[(0, 1)])), 1);
    assert_eq!([end(&opened), end(&accepted)], [ErrorKind::ConnectionReset; 2]);
    let (opened, accepted) = stage.connect();
    carry(&accepted, &opened);
}

fn half_open() {
    let stage = Stage::set(2);
    let (mut opened, accepted) = stage.connect();
    stage.network.apply(1, &Kind::HalfOpen { links: vec![] }, &[(0, 1)]);
    assert_eq!(end(&accepted), ErrorKind::ConnectionReset);
    opened.write_all(b"?").unwrap();
    opened.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    assert_eq!(end(&opened), ErrorKind::WouldBlock);
    assert_eq!(connections(&stage.network.heal_fault(1)), 1);
    opened.set_read_timeout(None).unwrap();
    assert_eq!(end(&opened), ErrorKind::ConnectionReset);
}

fn silent_drop() {
    let stage = Stage::set(2);
    // A connection that has ended is no evidence.
    drop(stage.connect());
    let (mut opened, accepted) = stage.connect();
    stage.network.apply(1, &Kind::disturbance("silent-drop", vec![], |_| 1), &BOTH);
    assert_eq!(end(&accepted), ErrorKind::ConnectionReset);
    assert_eq!(connections(&stage.network.heal_fault(1)), 1);
    stage.network.apply(2, &Kind::HalfOpen { links: vec![] }, &BOTH);
    stage.network.heal_fault(2);
    opened.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert_eq!(end(&opened), ErrorKind::WouldBlock);
    opened.write_all(b"?").unwrap();
    opened.set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(end(&opened), ErrorKind::ConnectionReset);
}

/// Sends packets with numbers; gives those that come, in their order.
fn numbers((from, to): (&UdpSocket, &UdpSocket)) -> Vec<u32> {
    for number in 0..PACKETS {
        from.send(&number.to_ne_bytes()).unwrap();
    }
    // Only silence marks the last packet, so it has to outlast a stall of the switch.
    to.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    let mut bytes = [0; 4];
    std::iter::from_fn(|| to.recv(&mut bytes).ok().map(|_| u32::from_ne_bytes(bytes))).collect()
}

fn single_packets() {
    let stage = Stage::set(2);
    let (from, to) = stage.packets();
    let under = |kind: Kind| {
        stage.network.apply(1, &kind, &[(0, 1)]);
        let come = numbers((&from, &to));
        (come, frames(&stage.network.heal_fault(1))[0] as usize)
    };
    let sent = PACKETS as usize;
    let (come, lost) = under(Kind::Loss { chance_ppm: HALF, links: vec![] });
    assert!(come.len() == sent - lost && (25..75).contains(&lost), "{lost}: {come:?}");
    let (come, doubled) = under(Kind::Duplicate { chance_ppm: HALF, links: vec![] });
    assert!(come.len() == sent + doubled && (25..75).contains(&doubled), "{doubled}: {come:?}");
    let (mut come, overtaken) = under(Kind::Reorder { chance_ppm: HALF, delay_us: 20_000, links: vec![] });
    assert!(!come.is_sorted() && (15..75).contains(&overtaken), "{overtaken}: {come:?}");
    come.sort_unstable();
    assert!(come.into_iter().eq(0..PACKETS));
    assert_eq!(numbers((&from, &to)).len(), sent, "nothing is in force any more");
}

fn kept() {
    let stage = Stage::set(2);
    let (opened, accepted) = stage.connect();
    stage.network.apply(1, &Kind::Delay { delay_us: 50_000, links: vec![] }, &[(0, 1)]);
    assert!(carry(&opened, &accepted) >= Duration::from_millis(50));
    let hits = stage.network.heal_fault(1);
    assert!(hits[0].queueing_delay.max_ns >= 50_000_000, "{hits:?}");
    // A packet of 53 bytes takes 53 ms.
    stage.network.apply(2, &Kind::Rate { bytes_per_second: 1_000, links: vec![] }, &[(0, 1)]);
    assert!(carry(&opened, &accepted) >= Duration::from_millis(53));
    stage.network.heal_fault(2);
    // Either fault would slow down every packet, whereas a busy host slows down only some.
    let fastest = (0..20).map(|_| carry(&opened, &accepted)).min().unwrap();
    assert!(fastest < Duration::from_millis(50), "{fastest:?}");
}

fn falls_silent() {
    let stage = Stage::set(2);
    let (opened, accepted) = stage.connect();
    stage.network.unplug(1);
    drop(accepted);
    opened.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert_eq!(end(&opened), ErrorKind::WouldBlock, "no FIN has come");
    drop(stage.network.begin_incarnation(1).unwrap());
    // The machine that has come back knows nothing of the connection.
    (&opened).write_all(b"?").unwrap();
    opened.set_read_timeout(None).unwrap();
    assert_eq!(end(&opened), ErrorKind::ConnectionReset);
}
