//! The journal: `messages.jsonl` for runs with machines, in the format of [`Trace`]. A line is not a packet, but everything
//! that one end of a conversation sent within a second with the same fate. That shows which machines talked to each other, and
//! what a fault dropped.

use std::collections::BTreeMap;

use super::packet::{Endpoint, PacketHeaders};
use crate::testbed::proxy::FrameFormat;
use crate::testbed::proxy::trace::{FrameOutcome, Trace, TraceEntry, ends};

/// The longest time for one line, in ns.
const LENGTH_NS: u64 = 1_000_000_000;

/// A journal, open for writing.
#[derive(Debug)]
pub struct PacketJournal {
    trace: Trace,
    /// The part of a line with the link, by sender and receiver.
    links: Vec<Box<[u8]>>,
    machines: usize,
    open: BTreeMap<Flow, Stretch>,
    swept_ns: u64,
}

/// What became of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketOutcome {
    /// In a word.
    pub what: FrameOutcome,
    /// The fault that did it.
    pub fault: Option<u32>,
    /// When it left, in ns, if known.
    pub out_ns: Option<u64>,
}

/// One direction of a conversation: its protocol by number, its sender and its receiver.
type Flow = (u8, Endpoint, Endpoint);

/// Packets of one end of a conversation with the same fate.
#[derive(Clone, Copy, Debug)]
struct Stretch {
    /// When the first one arrived, in ns.
    in_ns: u64,
    /// Its fate.
    outcome: PacketOutcome,
    bytes: u64,
}

impl PacketJournal {
    /// A journal in this trace, for machines with these names.
    pub fn new(trace: Trace, names: &[String]) -> Self {
        let links = names.iter().flat_map(|from| names.iter().map(move |to| ends(from, to))).collect();
        Self { trace, links, machines: names.len(), open: BTreeMap::new(), swept_ns: 0 }
    }

    /// Records a packet.
    pub fn add(&mut self, packet: &PacketHeaders, in_ns: u64, bytes: u64, outcome: PacketOutcome) {
        if in_ns.saturating_sub(self.swept_ns) > LENGTH_NS {
            self.sweep(in_ns);
        }
        let name = (packet.protocol, packet.from, packet.to);
        if let Some(stretch) = self.open.get_mut(&name) {
            if (stretch.outcome.what, stretch.outcome.fault) == (outcome.what, outcome.fault) {
                stretch.bytes += bytes;
                return;
            }
            let done = std::mem::replace(stretch, Stretch { in_ns, outcome, bytes });
            return self.write(name, &done);
        }
        self.open.insert(name, Stretch { in_ns, outcome, bytes });
    }

    /// Writes all remaining lines.
    pub fn finish(&mut self) {
        self.sweep(u64::MAX);
        self.swept_ns = 0;
        self.trace.flush();
    }

    /// Why writing failed, if it did.
    pub fn failure(&self) -> Option<String> {
        self.trace.failure()
    }

    /// Writes the lines whose time is over, in their order.
    fn sweep(&mut self, now_ns: u64) {
        self.swept_ns = now_ns;
        let mut done = Vec::new();
        self.open.retain(|name, stretch| {
            let goes_on = now_ns - stretch.in_ns < LENGTH_NS / 2;
            done.extend((!goes_on).then_some((*name, *stretch)));
            goes_on
        });
        done.sort_by_key(|(_, stretch)| stretch.in_ns);
        done.iter().for_each(|(name, stretch)| self.write(*name, stretch));
    }

    fn write(&self, (protocol, from, to): Flow, stretch: &Stretch) {
        let PacketOutcome { what, fault, out_ns } = stretch.outcome;
        let ends = &self.links[from.machine * self.machines + to.machine];
        let passage = TraceEntry { ends, in_ns: stretch.in_ns, out_ns, what, fault, framing: FrameFormat::Lines };
        let protocol = match protocol {
            1 | 58 => "icmp".to_owned(),
            6 => "tcp".to_owned(),
            17 => "udp".to_owned(),
            number => format!("ip{number}"),
        };
        let key = format!("{protocol} {}>{}", from.port, to.port);
        self.trace.add_frame(&passage, &key, usize::try_from(stretch.bytes).unwrap_or(usize::MAX), &[]);
    }
}
