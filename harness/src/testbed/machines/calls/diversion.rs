//! Decides which packets go to the proxy's mirrors instead of to the machines.
//!
//! A mirror is a network namespace of the proxy with the same address as a machine. The router offers each frame to
//! [`Diversion::intercept`]. A SYN on a diverted link waits until the proxy has connected to the real server, and the
//! connection's later frames then go to the server's mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::sync::mpsc::UnboundedSender;

use crate::testbed::machines::packet::{Endpoint, PacketHeaders};
use crate::testbed::machines::tap::Tap;

/// The stages of a connection: the server has yet to accept it, the proxy has it, it bypasses the proxy, or it was
/// refused.
const CONNECTING: u8 = 0;
const PROXIED: u8 = 1;
const DIRECT: u8 = 2;
const REFUSED: u8 = 3;
/// After this many new connections, the flows that had already ended at the previous sweep are forgotten.
const SWEEP_INTERVAL: u64 = 8_192;
/// The most blocked frames that are kept for one connection. TCP resends the others.
const HELD_MAX: usize = 32;

pub(in crate::testbed::machines) struct Diversion {
    /// The taps of the mirrors, by the positions of their machines.
    pub mirrors: Vec<Arc<Tap>>,
    /// The links whose new connections are diverted, each from the caller to the server.
    pub links: BTreeSet<(usize, usize)>,
    /// The diverted connections, by caller and server.
    flows: BTreeMap<(Endpoint, Endpoint), Flow>,
    /// The frames between the proxy and servers that a partition blocks, by sender and receiver.
    blocked: BTreeMap<(Endpoint, Endpoint), Vec<Vec<u8>>>,
    flows_opened: u64,
    proxy: UnboundedSender<Opening>,
}

struct Flow {
    /// The sequence number of the connection's SYN.
    sequence: u32,
    /// The connection's stage, which the proxy shares until the connection has ended.
    stage: Arc<AtomicU8>,
    had_ended_at_sweep: bool,
}

/// A SYN that waits for the proxy.
pub(super) struct Opening {
    pub caller: Endpoint,
    pub server: Endpoint,
    frame: Vec<u8>,
    stage: Arc<AtomicU8>,
    /// The taps of the server's machine and of its mirror.
    machine: Arc<Tap>,
    mirror: Arc<Tap>,
}

impl Opening {
    /// Forwards the SYN to the server's mirror.
    pub(super) fn accept(&self) {
        self.stage.store(PROXIED, Ordering::SeqCst);
        self.mirror.write(&self.frame);
    }

    /// Forwards the SYN to the server after the proxy has failed to connect, so that the server refuses it itself.
    pub(crate) fn bypass(&self, error: &io::Error) {
        self.stage
            .store(if error.kind() == io::ErrorKind::ConnectionRefused { REFUSED } else { DIRECT }, Ordering::SeqCst);
        self.machine.write(&self.frame);
    }
}

impl Diversion {
    pub(super) fn new(mirrors: Vec<Arc<Tap>>, proxy: UnboundedSender<Opening>) -> Self {
        Self {
            mirrors,
            links: BTreeSet::new(),
            flows: BTreeMap::new(),
            blocked: BTreeMap::new(),
            flows_opened: 0,
            proxy,
        }
    }

    /// Whether the proxy has the connection that `caller` has opened.
    pub(crate) fn has(&self, caller: Endpoint, server: Endpoint) -> bool {
        self.flows
            .get(&(caller, server))
            .is_some_and(|flow| matches!(flow.stage.load(Ordering::SeqCst), CONNECTING | PROXIED))
    }

    /// Whether the server has refused that connection to the proxy.
    pub(crate) fn was_refused(&self, caller: Endpoint, server: Endpoint) -> bool {
        self.flows.get(&(caller, server)).is_some_and(|flow| flow.stage.load(Ordering::SeqCst) == REFUSED)
    }

    /// Takes a frame that has passed its link to this machine, if it is from a diverted caller. Returns whether it was.
    pub(crate) fn intercept(&mut self, frame: &[u8], machine: &Arc<Tap>) -> bool {
        let Some(PacketHeaders { from, to, segment: Some(segment), .. }) = PacketHeaders::read(frame) else {
            return false;
        };

        // A SYN with another sequence number opens a new connection on the same ports.
        let flow_of_packet =
            self.flows.get(&(from, to)).filter(|flow| !segment.is_initial_syn || flow.sequence == segment.sequence);
        // If a refusal gets lost, the same SYN comes again.
        match flow_of_packet.map(|flow| flow.stage.load(Ordering::SeqCst)).filter(|stage| *stage != REFUSED) {
            Some(PROXIED) => _ = self.mirrors[to.machine].write(frame),
            Some(CONNECTING) => {}
            None if segment.is_initial_syn && self.links.contains(&(from.machine, to.machine)) => {
                let stage = Arc::new(AtomicU8::new(CONNECTING));
                let mirror = Arc::clone(&self.mirrors[to.machine]);
                self.add(
                    (from, to),
                    Flow { sequence: segment.sequence, stage: Arc::clone(&stage), had_ended_at_sweep: false },
                );
                // The proxy only ends with the run.
                let _ = self.proxy.send(Opening {
                    caller: from,
                    server: to,
                    frame: frame.to_vec(),
                    stage,
                    machine: Arc::clone(machine),
                    mirror,
                });
            }
            _ => return false,
        }
        true
    }

    /// Keeps a frame until its partition ends. A partition that holds packets keeps all frames. One that drops them
    /// keeps only the last, which wakes the connection afterwards.
    pub(crate) fn block(&mut self, ends: (Endpoint, Endpoint), frame: &[u8], is_held: bool) {
        let frames = self.blocked.entry(ends).or_default();
        frames.truncate(if is_held { HELD_MAX - 1 } else { 0 });
        frames.push(frame.to_vec());
    }

    /// Removes the frames that no cut blocks any more, each with its sender and receiver.
    pub(crate) fn unblock(
        &mut self,
        is_cut: impl Fn(Endpoint, Endpoint) -> bool,
    ) -> Vec<(Endpoint, Endpoint, Vec<u8>)> {
        let unblocked: BTreeMap<_, _>;
        (self.blocked, unblocked) =
            std::mem::take(&mut self.blocked).into_iter().partition(|((from, to), _)| is_cut(*from, *to));
        unblocked
            .into_iter()
            .flat_map(|((from, to), frames)| frames.into_iter().map(move |frame| (from, to, frame)))
            .collect()
    }

    /// Silences the mirror of a machine that has lost its power.
    pub(crate) fn forget(&mut self, machine: usize) {
        self.flows.retain(|(caller, server), _| caller.machine != machine && server.machine != machine);
    }

    fn add(&mut self, ends: (Endpoint, Endpoint), flow: Flow) {
        self.flows_opened += 1;
        if self.flows_opened.is_multiple_of(SWEEP_INTERVAL) {
            self.flows.retain(|_, flow| {
                let is_stale = flow.had_ended_at_sweep;
                // The proxy drops its reference to the stage when the connection ends.
                flow.had_ended_at_sweep = Arc::strong_count(&flow.stage) == 1;
                !is_stale
            });
        }
        self.flows.insert(ends, flow);
    }
}
