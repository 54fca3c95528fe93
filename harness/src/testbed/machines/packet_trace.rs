//! Writes the trace for runs with machines, in the format of [`Trace`].
//!
//! A line is not a packet, but a [`Burst`]: everything that one end of a connection sent within a second with the same
//! outcome. That shows which machines talked to each other, and what a fault dropped.

use std::collections::BTreeMap;

use super::packet::{Endpoint, PacketHeaders};
use crate::testbed::proxy::FrameFormat;
use crate::testbed::proxy::trace::{FrameOutcome, Trace, TraceEntry, ends};

/// The longest time for one line, in ns.
const BURST_MAX_NS: u64 = 1_000_000_000;

/// A trace of packets, open for writing.
#[derive(Debug)]
pub(super) struct PacketTrace {
    trace: Trace,
    /// The part of a line with the link, by sender and receiver.
    links: Vec<Box<[u8]>>,
    machines: usize,
    /// The burst of each flow that has not been written yet.
    open_bursts: BTreeMap<Flow, Burst>,
    last_sweep_ns: u64,
}

/// What became of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PacketOutcome {
    /// The outcome that the trace shows.
    pub what: FrameOutcome,
    /// The responsible fault.
    pub fault: Option<u32>,
    /// When the packet left, in ns, if known.
    pub out_ns: Option<u64>,
}

/// One direction of a connection: its protocol by number, its sender and its receiver.
type Flow = (u8, Endpoint, Endpoint);

/// Packets of one end of a connection with the same outcome.
#[derive(Clone, Copy, Debug)]
struct Burst {
    /// When the first one arrived, in ns.
    in_ns: u64,
    /// The outcome of the first packet.
    outcome: PacketOutcome,
    bytes: u64,
}

impl PacketTrace {
    /// Writes to this trace, for machines with these names.
    pub(super) fn new(trace: Trace, names: &[String]) -> Self {
        let links = names.iter().flat_map(|from| names.iter().map(move |to| ends(from, to))).collect();
        Self { trace, links, machines: names.len(), open_bursts: BTreeMap::new(), last_sweep_ns: 0 }
    }

    /// Records a packet.
    pub(super) fn add(&mut self, packet: &PacketHeaders, in_ns: u64, bytes: u64, outcome: PacketOutcome) {
        if in_ns.saturating_sub(self.last_sweep_ns) > BURST_MAX_NS {
            self.sweep(in_ns);
        }
        let flow = (packet.protocol, packet.from, packet.to);
        if let Some(burst) = self.open_bursts.get_mut(&flow) {
            if (burst.outcome.what, burst.outcome.fault) == (outcome.what, outcome.fault) {
                burst.bytes += bytes;
                return;
            }
            let finished = std::mem::replace(burst, Burst { in_ns, outcome, bytes });
            return self.write(flow, &finished);
        }
        self.open_bursts.insert(flow, Burst { in_ns, outcome, bytes });
    }

    /// Writes all remaining lines.
    pub(super) fn finish(&mut self) {
        self.sweep(u64::MAX);
        self.last_sweep_ns = 0;
        self.trace.flush();
    }

    /// Why writing failed, if it did.
    pub(crate) fn failure(&self) -> Option<String> {
        self.trace.failure()
    }

    /// Writes the lines whose time is over, in their order.
    fn sweep(&mut self, now_ns: u64) {
        self.last_sweep_ns = now_ns;
        let mut finished = Vec::new();
        self.open_bursts.retain(|flow, burst| {
            let is_open = now_ns - burst.in_ns < BURST_MAX_NS / 2;
            if !is_open {
                finished.push((*flow, *burst));
            }
            is_open
        });
        finished.sort_by_key(|(_, burst)| burst.in_ns);
        finished.iter().for_each(|(flow, burst)| self.write(*flow, burst));
    }

    fn write(&self, (protocol, from, to): Flow, burst: &Burst) {
        let PacketOutcome { what, fault, out_ns } = burst.outcome;
        let ends = &self.links[from.machine * self.machines + to.machine];
        let entry = TraceEntry { ends, in_ns: burst.in_ns, out_ns, what, fault, framing: FrameFormat::Lines };
        let protocol = match protocol {
            1 | 58 => "icmp".to_owned(),
            6 => "tcp".to_owned(),
            17 => "udp".to_owned(),
            number => format!("ip{number}"),
        };
        let key = format!("{protocol} {}>{}", from.port, to.port);
        self.trace.add_frame(&entry, &key, usize::try_from(burst.bytes).unwrap_or(usize::MAX), &[]);
    }
}
