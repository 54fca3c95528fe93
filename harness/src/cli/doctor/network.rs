//! The loopback network: addresses for listeners, and the system's information about sockets.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::time::Duration;

use super::Diagnosis;

/// The address for nodes and proxies.
const MAIN_ADDRESS: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// A second loopback address.
const SECOND_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 77, 1, 2);
/// The longest time for a byte over loopback.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Whether local connections work.
pub(crate) fn loopback() -> Diagnosis {
    let check = match (send_one_byte(MAIN_ADDRESS), send_one_byte(SECOND_ADDRESS)) {
        (Ok(()), Ok(())) => {
            Diagnosis::ok("loopback", format!("{MAIN_ADDRESS} and {SECOND_ADDRESS} accept connections"))
        }
        (Ok(()), Err(error)) => {
            Diagnosis::limited("loopback", format!("{MAIN_ADDRESS} works; {SECOND_ADDRESS} does not: {error}"))
                .enabled_by("sudo ip address replace 127.0.0.1/8 dev lo")
        }
        (Err(error), _) => Diagnosis::missing("loopback", format!("connections over {MAIN_ADDRESS} fail: {error}"))
            .enabled_by("sudo ip link set lo up"),
    };
    check.required()
}

/// Sends one byte over a connection to its listener.
fn send_one_byte(address: Ipv4Addr) -> io::Result<()> {
    let listener = TcpListener::bind((address, 0))?;
    let mut dialled = TcpStream::connect_timeout(&listener.local_addr()?, TIMEOUT)?;
    let (mut accepted, _) = listener.accept()?;
    dialled.write_all(b"?")?;
    accepted.set_read_timeout(Some(TIMEOUT))?;
    accepted.read_exact(&mut [0])
}

/// Whether the system shows which process listens where.
pub(crate) fn sockets() -> Diagnosis {
    let listener = TcpListener::bind((MAIN_ADDRESS, 0)).and_then(|listener| Ok((listener.local_addr()?, listener)));
    let Ok((SocketAddr::V4(address), _listener)) = listener else {
        return Diagnosis::missing("sockets", "failed to open a listening socket for this check")
            .enabled_by("sudo ip link set lo up");
    };
    let table = std::fs::read_to_string("/proc/self/net/tcp");
    match table {
        Ok(table) if table.contains(&entry(address)) => Diagnosis::ok("sockets", "/proc/PID/net shows listeners"),
        Ok(_) => Diagnosis::limited("sockets", "/proc/PID/net does not show this process's listener"),
        Err(error) => Diagnosis::limited("sockets", format!("failed to read /proc/PID/net: {error}"))
            .enabled_by("sudo mount -t proc proc /proc"),
    }
}

/// An address in the kernel's format: its memory in hexadecimal.
fn entry(address: SocketAddrV4) -> String {
    format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port())
}
