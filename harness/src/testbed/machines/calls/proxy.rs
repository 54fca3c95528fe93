//! The thread of the proxy: it opens the two sockets of each connection, and moves bytes between them and a [`Relay`].
//!
//! The sockets live in mirrors, which are network namespaces with the same addresses as the machines. So the proxy can
//! connect to the server from the caller's address, and accept the caller at the server's. The [`Relay`] applies the
//! faults; this file only does its I/O.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

use super::diversion::{Diversion, Opening};
use super::protocols::{CALLER, SERVER};
use super::registry::{Registry, Route};
use super::relay::Relay;
use super::target::End;
use crate::host::clock::RunClock;
use crate::testbed::machines::packet::Endpoint;
use crate::testbed::machines::veth::{Namespace, Veth};

/// Linux gives up a handshake after about this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(65);
/// The interval at which a connection polls its fault, and the time for its last bytes before a reset.
const TICK: Duration = Duration::from_millis(2);
/// The most bytes of one read.
const READ_MAX: usize = 256 << 10;
const BACKLOG: u32 = 4_096;

/// The controller's handle of the proxy. The thread ends with the [`Diversion`].
#[derive(Clone)]
pub(in crate::testbed::machines) struct CallProxy {
    registry: Arc<Mutex<Registry>>,
    clock: RunClock,
}

/// The proxy's state on its own thread: the mirrors' namespaces, and its listeners in them.
struct MirrorSockets {
    proxy: CallProxy,
    namespaces: Vec<Namespace>,
    /// The server addresses at which the proxy listens already.
    listening: RefCell<BTreeSet<SocketAddr>>,
    /// The handshakes that are under way, by caller and server.
    pending_accepts: RefCell<BTreeMap<(SocketAddr, SocketAddr), oneshot::Sender<TcpStream>>>,
    /// The read buffer, which all connections share.
    buffer: RefCell<Vec<u8>>,
}

impl CallProxy {
    /// Starts the proxy, with a second veth pair for each machine.
    pub(crate) fn start(veths: Vec<Veth>, clock: RunClock) -> io::Result<(Self, Diversion)> {
        let (namespaces, taps): (Vec<_>, Vec<_>) =
            veths.into_iter().map(|veth| (veth.namespace, Arc::new(veth.tap))).unzip();
        let proxy = Self { registry: Arc::default(), clock };
        let (sender, mut openings) = mpsc::unbounded_channel();
        let (listening, pending_accepts) = Default::default();
        let mirrors = MirrorSockets {
            proxy: proxy.clone(),
            namespaces,
            listening,
            pending_accepts,
            buffer: vec![0; READ_MAX].into(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("calls".to_owned()).spawn(move || {
            let mirrors = Rc::new(mirrors);
            LocalSet::new().block_on(&runtime, async {
                while let Some(opening) = openings.recv().await {
                    spawn_local(Rc::clone(&mirrors).serve(opening));
                }
            });
        })?;
        Ok((proxy, Diversion::new(taps, sender)))
    }

    /// Locks the registry, and updates its time.
    pub(crate) fn registry(&self) -> MutexGuard<'_, Registry> {
        let mut registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        registry.now_ns = self.clock.now_ns();
        registry
    }
}

impl MirrorSockets {
    /// Proxies one connection, from the caller's SYN until both sides have ended.
    async fn serve(self: Rc<Self>, opening: Opening) {
        let server = match self.connect(&opening).await {
            Ok(server) => server,
            Err(error) => return opening.bypass(&error),
        };

        // The server has accepted. Let the caller's SYN through, and wait for the listener to hand its socket over.
        let (sender, accepted) = oneshot::channel();
        self.pending_accepts.borrow_mut().insert((opening.caller.address(), opening.server.address()), sender);
        opening.accept();
        let Ok(Ok(caller)) = timeout(HANDSHAKE_TIMEOUT, accepted).await else { return reset(server) };

        let route = Route { from: opening.caller.machine, to: opening.server.machine, port: opening.server.port };
        // The programs have already chosen how to batch their writes, so the proxy must not delay them.
        let _ = caller.set_nodelay(true).and(server.set_nodelay(true));
        let mut relay = Relay::new(route);
        self.pump(&mut relay, [Some(caller), Some(server)]).await;
        relay.finish(&mut self.proxy.registry());
    }

    /// Connects to the server as the caller, and listens as the server.
    async fn connect(self: &Rc<Self>, &Opening { caller, server, .. }: &Opening) -> io::Result<TcpStream> {
        let stream = self.bind_as(caller)?.connect(server.address()).await?;
        if !self.listening.borrow().contains(&server.address()) {
            let listener = self.bind_as(server)?.listen(BACKLOG)?;
            let mirrors = Rc::clone(self);
            self.listening.borrow_mut().insert(server.address());
            spawn_local(async move {
                loop {
                    let Ok((stream, peer)) = listener.accept().await else {
                        sleep(TICK).await;
                        continue;
                    };
                    match mirrors.pending_accepts.borrow_mut().remove(&(peer, server.address())) {
                        Some(waiter) => waiter.send(stream).unwrap_or_else(reset),
                        None => reset(stream),
                    }
                }
            });
        }
        Ok(stream)
    }

    /// Creates a socket in an endpoint's mirror, bound to that endpoint's address and port.
    fn bind_as(&self, end: Endpoint) -> io::Result<TcpSocket> {
        let socket = self.namespaces[end.machine].within(if end.address().is_ipv4() {
            TcpSocket::new_v4
        } else {
            TcpSocket::new_v6
        })?;
        socket.set_reuseaddr(true)?;
        socket.bind(end.address()).map(|()| socket)
    }

    /// Moves bytes until both sides have ended. `sockets` is indexed by side; a socket that was reset is `None`.
    async fn pump(&self, relay: &mut Relay, mut sockets: [Option<TcpStream>; 2]) {
        let mut is_shut = [false; 2];
        loop {
            let is_waiting = relay.advance(&mut self.proxy.registry());

            // Pass on the closes and resets that are due.
            let mut has_reset = false;
            for side in [CALLER, SERVER] {
                match (relay.due_end(side), &mut sockets[side]) {
                    (Some(End::Close), Some(socket)) if !is_shut[side] => {
                        is_shut[side] = true;
                        let _ = socket.shutdown().await;
                    }
                    (Some(End::Reset), socket @ Some(_)) => {
                        sleep(TICK).await;
                        if let Some(socket) = socket.take() {
                            reset(socket);
                        }
                        relay.abandon(side);
                        has_reset = true;
                    }
                    _ => {}
                }
            }

            if [CALLER, SERVER].iter().all(|&side| sockets[side].is_none() || relay.has_ended(side) && is_shut[side]) {
                return;
            }
            if has_reset {
                continue;
            }

            let side = tokio::select! {
                () = ready(relay, CALLER, &sockets) => CALLER,
                () = ready(relay, SERVER, &sockets) => SERVER,
                () = sleep(TICK), if is_waiting => continue,
            };
            self.transfer(relay, side, sockets[side].as_ref().expect("it was ready"));
            // Waiting for readiness takes nothing from a task's budget, so a long body would starve all other
            // connections.
            tokio::task::consume_budget().await;
        }
    }

    /// Does one non-blocking write and one read on a side's socket, and reports the results to the relay.
    fn transfer(&self, relay: &mut Relay, side: usize, socket: &TcpStream) {
        if !relay.output[side].is_empty() {
            match socket.try_write(&relay.output[side]) {
                Ok(count) => drop(relay.output[side].drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => relay.write_failed(side),
            }
        }
        if relay.can_read(side) {
            let buffer = &mut self.buffer.borrow_mut()[..];
            match socket.try_read(buffer) {
                Ok(0) => relay.ended(side, End::Close, &mut self.proxy.registry()),
                Ok(count) => relay.feed(side, &buffer[..count], &mut self.proxy.registry()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => relay.ended(side, End::Reset, &mut self.proxy.registry()),
            }
        }
    }
}

/// Waits until a side can do what the relay wants of it.
async fn ready(relay: &Relay, side: usize, sockets: &[Option<TcpStream>; 2]) {
    let wanted = [
        relay.can_read(side).then_some(Interest::READABLE),
        (!relay.output[side].is_empty()).then_some(Interest::WRITABLE),
    ];
    match sockets[side].as_ref().zip(wanted.into_iter().flatten().reduce(Interest::add)) {
        Some((socket, interest)) => drop(socket.ready(interest).await),
        None => std::future::pending().await,
    }
}

/// Closes a socket with RST instead of FIN.
fn reset(socket: TcpStream) {
    let _ = rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO));
    drop(socket);
}
