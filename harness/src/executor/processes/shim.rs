//! Makes the TCP connections for a node that only uses stdin and stdout.
//!
//! A node that does not accept temblor's TCP transport (any node written for Maelstrom) writes its frames to stdout.
//! The shim listens in its place, and connects to the proxies that inject link faults. It runs as long as the node's
//! process.
//!
//! temblor could hand these frames straight to the peer's stdin. But then a partition would be its decision, not a
//! fault of a network. With the shim, every link fault affects all nodes in the same way.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::child::LINE_MAX;
use super::input::Line;
use super::network::Network;

/// The most frames that may wait for a peer that does not read; further ones are lost, as on a full link.
const QUEUE_MAX: usize = 4 << 10;
/// The pause before a broken connection is opened again.
const REDIAL: Duration = Duration::from_millis(20);

/// The connections of one node process.
#[derive(Debug)]
pub(super) struct Shim {
    /// The address for the node's peers.
    pub listen: SocketAddr,
    /// The queue for each peer; `None` for the node itself.
    queues: Vec<Option<mpsc::Sender<Vec<u8>>>>,
    /// The tasks that accept, connect, read and write. They end with the shim.
    _tasks: JoinSet<()>,
}

impl Shim {
    /// Listens in place of this node, and connects to its peers, with `nodes` in total. Frames from peers go to
    /// `inbox`. Call this within a `LocalSet`.
    ///
    /// # Errors
    /// No port is left to listen on.
    pub(super) fn open(network: &Network, node: usize, nodes: usize, inbox: mpsc::Sender<Line>) -> io::Result<Self> {
        let listener = network.listener(node)?;
        listener.set_nonblocking(true)?;
        let listen = listener.local_addr()?;
        let mut tasks = JoinSet::new();
        tasks.spawn_local(accept(TcpListener::from_std(listener)?, inbox));
        let mut queues = vec![None; nodes];
        for peer in (0..nodes).filter(|peer| *peer != node) {
            let (queue, frames) = mpsc::channel(QUEUE_MAX);
            tasks.spawn_local(send(network.clone(), node, peer, frames));
            queues[peer] = Some(queue);
        }
        Ok(Self { listen, queues, _tasks: tasks })
    }

    /// Sends a frame to a peer, with its LF. It may be lost, as on any link.
    pub(super) fn send(&self, peer: usize, frame: &[u8]) {
        if let Some(Some(queue)) = self.queues.get(peer) {
            // A full queue loses the frame; links may lose frames anyway.
            let _ = queue.try_send(frame.to_vec());
        }
    }
}

/// Accepts connections from the proxies, and forwards their frames.
async fn accept(listener: TcpListener, inbox: mpsc::Sender<Line>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((connection, _)) => drop(connections.spawn_local(receive(connection, inbox.clone()))),
                // Out of descriptors, for now.
                Err(_) => tokio::time::sleep(REDIAL).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Forwards complete lines. An incomplete line from a broken connection is lost, as on a real one.
async fn receive(connection: TcpStream, inbox: mpsc::Sender<Line>) {
    let mut reader = BufReader::new(connection);
    loop {
        let mut line = Vec::new();
        match reader.read_until(b'\n', &mut line).await {
            Ok(1..) if line.ends_with(b"\n") && line.len() <= LINE_MAX => {}
            _ => return,
        }
        if inbox.send(line.into()).await.is_err() {
            return;
        }
    }
}

/// Writes frames to a peer, and connects again as soon as the connection breaks. Otherwise frames on the broken
/// connection would be lost without a known fault.
async fn send(network: Network, node: usize, peer: usize, mut frames: mpsc::Receiver<Vec<u8>>) {
    let mut unused_buffer = [0; 1];
    let mut batch = Vec::new();
    // On a packet network, connect only once there is a frame. The daemons of a real system make their own connections,
    // and an idle one of ours would count as their traffic.
    if matches!(network, Network::Packets(_)) && frames.recv_many(&mut batch, 1).await == 0 {
        return;
    }

    loop {
        if let Ok(socket) = network.socket(node)
            && let Ok(mut connection) = socket.connect(network.address(node, peer)).await
        {
            let _ = connection.set_nodelay(true);
            while connection.write_all(&std::mem::take(&mut batch).concat()).await.is_ok() {
                let count = tokio::select! {
                    biased;
                    // This connection never brings anything except its end.
                    _ = connection.read(&mut unused_buffer) => break,
                    count = frames.recv_many(&mut batch, 256) => count,
                };
                if count == 0 {
                    return;
                }
            }
        }
        tokio::time::sleep(REDIAL).await;
    }
}
