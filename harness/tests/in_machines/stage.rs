//! Machines that are plugged in, and conversations between them. The sockets are this process's: they belong to the
//! network in which they were opened.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use temblor::internal::{MachineNetwork, RunClock, SwitchSettings, address};
use temblor_workloads::plan::{Kind, PartitionMode};
use tempfile::TempDir;

/// Whatever comes at all comes within this time.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
/// The port of all listeners: one that only root has elsewhere.
const PORT: u16 = 80;

/// Two machines or more, without processes.
pub(super) struct Stage {
    pub network: MachineNetwork,
    folder: TempDir,
}

impl Stage {
    pub(super) fn set(machines: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let trace = std::fs::File::create(folder.path().join("messages.jsonl")).unwrap();
        let names = (1..=machines).map(|number| format!("n{number}")).collect();
        let network = MachineNetwork::open(SwitchSettings { names, seed: 7, clock: RunClock::start(), trace }).unwrap();
        Self { network, folder }
    }

    /// The record of conversations.
    pub(super) fn journal(&self) -> String {
        assert_eq!(self.network.finish(), None);
        std::fs::read_to_string(self.folder.path().join("messages.jsonl")).unwrap()
    }

    /// A connection that the first machine has opened to the second: its end there and here.
    pub(super) fn connect(&self) -> (TcpStream, TcpStream) {
        self.connect_to(address(1).into())
    }

    /// The same by this address of the second.
    pub(super) fn connect_to(&self, address: IpAddr) -> (TcpStream, TcpStream) {
        let listener = self.network.within(1, || TcpListener::bind((address, PORT))).unwrap();
        let opened = self.network.within(0, || TcpStream::connect((address, PORT))).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        for end in [&opened, &accepted] {
            end.set_nodelay(true).unwrap();
            end.set_read_timeout(Some(DEADLINE)).unwrap();
        }
        (opened, accepted)
    }

    /// Sockets for single packets from the first machine to the second.
    pub(super) fn packets(&self) -> (UdpSocket, UdpSocket) {
        let [from, to] = [0, 1]
            .map(|at| self.network.within(at, || UdpSocket::bind(SocketAddr::from((address(at), PORT)))).unwrap());
        from.connect((address(1), PORT)).unwrap();
        to.set_read_timeout(Some(DEADLINE)).unwrap();
        (from, to)
    }

    /// Waits until the switch has seen all that the first machine has sent. A packet to the third machine follows it.
    pub(super) fn flush(&self) {
        let [from, to] = [0, 2]
            .map(|at| self.network.within(at, || UdpSocket::bind(SocketAddr::from((address(at), PORT)))).unwrap());
        from.send_to(b"?", (address(2), PORT)).unwrap();
        to.set_read_timeout(Some(DEADLINE)).unwrap();
        to.recv(&mut [0]).unwrap();
    }
}

/// A cut of links.
pub(super) fn cut(mode: PartitionMode) -> Kind {
    Kind::Partition { shape: String::new(), mode, cut: vec![], around_leader: None }
}

/// Sends a byte; how long it takes to come.
pub(super) fn carry(mut from: &TcpStream, mut to: &TcpStream) -> Duration {
    let begun = Instant::now();
    from.write_all(b"?").unwrap();
    to.read_exact(&mut [0]).unwrap();
    begun.elapsed()
}
