//! UDP multicast and broadcast: one copy on each link, under that link's faults.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::thread::sleep;
use std::time::Duration;

use temblor_workloads::plan::PartitionMode;

use super::Case;
use super::stage::{DEADLINE, Stage, cut};

const PORT: u16 = 7000;

pub(super) const CASES: [Case; 3] = [
    ("multicast is copied to each link", || ["239.1.1.1", "224.0.0.251"].into_iter().for_each(is_copied)),
    ("broadcast is copied to each link", || ["10.77.255.255", "255.255.255.255"].into_iter().for_each(is_copied)),
    ("multicast over IPv6 is copied to each link", || ["ff05::7", "ff02::7"].into_iter().for_each(is_copied)),
];

/// A member of the group that names no interface.
fn member(group: IpAddr) -> std::io::Result<UdpSocket> {
    let socket = UdpSocket::bind((if group.is_ipv4() { "0.0.0.0" } else { "::" }, PORT))?;
    match group {
        IpAddr::V4(group) if group.is_multicast() => socket.join_multicast_v4(&group, &Ipv4Addr::UNSPECIFIED)?,
        IpAddr::V4(_) => socket.set_broadcast(true)?,
        IpAddr::V6(group) => socket.join_multicast_v6(&group, 0)?,
    }
    socket.set_read_timeout(Some(DEADLINE))?;
    Ok(socket)
}

fn is_copied(group: &str) {
    let (stage, group) = (Stage::set(3), group.parse::<IpAddr>().unwrap());
    stage.network.apply(1, &cut(PartitionMode::Drop), &[(0, 1), (1, 0)]);
    let members = [0, 1, 2].map(|at| stage.network.within(at, || member(group)).unwrap());
    // Meanwhile the kernels announce their memberships, which must not count.
    sleep(Duration::from_millis(100));
    let send = |bytes: usize| members[0].send_to(&vec![0; bytes], (group, PORT)).unwrap();
    let next = |at: usize| members[at].recv(&mut [0; 10_000]).unwrap();
    send(1);
    assert_eq!([0, 2].map(next), [1; 2], "{group}");
    assert_eq!(Vec::from_iter(stage.network.heal_fault(1).iter().map(|bite| bite.frames)), [1, 0], "{group}");
    // The first one travels in fragments.
    for bytes in [9_000, 2] {
        send(bytes);
        assert_eq!([0, 1, 2].map(next), [bytes; 3], "{group}");
    }
    assert!(stage.journal().contains(r#""what":"dropped","fault":1}"#));
}
