//! Which packets go to twins.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::sync::mpsc::UnboundedSender;

use crate::testbed::machines::packet::{Endpoint, PacketHeaders};
use crate::testbed::machines::tap::Tap;

/// The stages of a connection: the server has yet to accept it, the proxy has it, it bypasses the proxy, or it was refused.
const CONNECTING: u8 = 0;
const PROXIED: u8 = 1;
const DIRECT: u8 = 2;
const REFUSED: u8 = 3;
/// After so many new connections, those are forgotten that had ended the time before.
const GENERATION: u64 = 8_192;
/// The most frames that wait of one connection. TCP sends the others again.
const HELD_MAX: usize = 32;

pub(in crate::testbed::machines) struct Diversion {
    /// By the positions of their machines.
    pub twins: Vec<Arc<Tap>>,
    /// The links whose new connections are diverted, each from the caller to the server.
    pub links: BTreeSet<(usize, usize)>,
    flows: BTreeMap<(Endpoint, Endpoint), Flow>,
    /// What cuts have kept from passing between the proxy and servers, by sender and receiver.
    blocked: BTreeMap<(Endpoint, Endpoint), Vec<Vec<u8>>>,
    opened: u64,
    proxy: UnboundedSender<Opening>,
}

struct Flow {
    /// That of its SYN.
    sequence: u32,
    /// The proxy shares it until the connection has ended.
    stage: Arc<AtomicU8>,
    has_ended: bool,
}

/// A SYN that waits for the proxy.
pub(super) struct Opening {
    pub caller: Endpoint,
    pub server: Endpoint,
    frame: Vec<u8>,
    stage: Arc<AtomicU8>,
    machine: Arc<Tap>,
    twin: Arc<Tap>,
}

impl Opening {
    /// Sends it on to the twin.
    pub fn accept(&self) {
        self.stage.store(PROXIED, Ordering::SeqCst);
        self.twin.write(&self.frame);
    }

    /// The proxy could not connect. Sends it on to the server, which then refuses it itself.
    pub fn bypass(&self, error: &io::Error) {
        self.stage
            .store(if error.kind() == io::ErrorKind::ConnectionRefused { REFUSED } else { DIRECT }, Ordering::SeqCst);
        self.machine.write(&self.frame);
    }
}

impl Diversion {
    pub(super) fn new(twins: Vec<Arc<Tap>>, proxy: UnboundedSender<Opening>) -> Self {
        Self { twins, links: BTreeSet::new(), flows: BTreeMap::new(), blocked: BTreeMap::new(), opened: 0, proxy }
    }

    /// Whether the proxy has the connection that `caller` has opened.
    pub fn has(&self, caller: Endpoint, server: Endpoint) -> bool {
        self.flows
            .get(&(caller, server))
            .is_some_and(|flow| matches!(flow.stage.load(Ordering::SeqCst), CONNECTING | PROXIED))
    }

    /// Whether the server has refused that connection to the proxy.
    pub fn was_refused(&self, caller: Endpoint, server: Endpoint) -> bool {
        self.flows.get(&(caller, server)).is_some_and(|flow| flow.stage.load(Ordering::SeqCst) == REFUSED)
    }

    /// Takes a frame that has passed its link to this machine, if it is from a diverted caller. Returns whether it was.
    pub fn intercept(&mut self, frame: &[u8], machine: &Arc<Tap>) -> bool {
        let Some(PacketHeaders { from, to, segment: Some(segment), .. }) = PacketHeaders::read(frame) else {
            return false;
        };
        let known = self.flows.get(&(from, to)).filter(|flow| !segment.opens || flow.sequence == segment.sequence);
        // If a refusal gets lost, the same SYN comes again.
        match known.map(|flow| flow.stage.load(Ordering::SeqCst)).filter(|stage| *stage != REFUSED) {
            Some(PROXIED) => _ = self.twins[to.machine].write(frame),
            Some(CONNECTING) => {}
            None if segment.opens && self.links.contains(&(from.machine, to.machine)) => {
                let (stage, twin) = (Arc::new(AtomicU8::new(CONNECTING)), Arc::clone(&self.twins[to.machine]));
                self.add((from, to), Flow { sequence: segment.sequence, stage: Arc::clone(&stage), has_ended: false });
                // The proxy only ends with the run.
                let _ = self.proxy.send(Opening {
                    caller: from,
                    server: to,
                    frame: frame.to_vec(),
                    stage,
                    machine: Arc::clone(machine),
                    twin,
                });
            }
            _ => return false,
        }
        true
    }

    /// Keeps a frame until its cut ends: all that it holds, or else the last one, which then wakes the connection.
    pub fn block(&mut self, ends: (Endpoint, Endpoint), frame: &[u8], is_held: bool) {
        let frames = self.blocked.entry(ends).or_default();
        frames.truncate(if is_held { HELD_MAX - 1 } else { 0 });
        frames.push(frame.to_vec());
    }

    /// Takes those that are no longer cut, each with its sender and receiver.
    pub fn unblock(&mut self, is_cut: impl Fn(Endpoint, Endpoint) -> bool) -> Vec<(Endpoint, Endpoint, Vec<u8>)> {
        let free: BTreeMap<_, _>;
        (self.blocked, free) =
            std::mem::take(&mut self.blocked).into_iter().partition(|((from, to), _)| is_cut(*from, *to));
        free.into_iter()
            .flat_map(|((from, to), frames)| frames.into_iter().map(move |frame| (from, to, frame)))
            .collect()
    }

    /// Silences the twin of a machine that has lost its power.
    pub fn forget(&mut self, machine: usize) {
        self.flows.retain(|(caller, server), _| caller.machine != machine && server.machine != machine);
    }

    fn add(&mut self, ends: (Endpoint, Endpoint), flow: Flow) {
        self.opened += 1;
        if self.opened.is_multiple_of(GENERATION) {
            self.flows.retain(|_, flow| !std::mem::replace(&mut flow.has_ended, Arc::strong_count(&flow.stage) == 1));
        }
        self.flows.insert(ends, flow);
    }
}
