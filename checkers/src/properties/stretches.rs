//! The stretches without faults, as the properties of leadership judge them, and the logs that can't show who led.

use std::ops::Range;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::property::Ending;
use crate::text::seconds;

/// The part of a stretch without faults in which the system has promised to work.
pub(super) struct Settled {
    pub times: Range<u64>,
    pub last_line: Moment,
    /// Whether it lasted for another `settle`, so that what is still missing is a violation.
    pub is_long: bool,
    /// `in 8.0 s without faults`.
    pub description: String,
}

/// Why the logs don't show who led after this line, if one of these nodes can lead and has lost buffered lines since.
pub(super) fn unwritten_claims(nodes: &[Node], line: u64, end: &Ending<'_>) -> Option<String> {
    let ledger = end.ledger;
    let node = nodes.iter().copied().find(|&node| {
        ledger.is_buffered(node) && ledger.logs.declares_at("leader", node) && ledger.may_lack_lines_after(node, line)
    })?;
    Some(format!("{} buffers its log, and its lost lines may show that it began or ceased to lead", end.name(node)))
}

/// The settled parts of the stretches. There are none if members change, since nobody knows when a new one is ready.
pub(super) fn settled_stretches(ledger: &Ledger) -> Vec<Settled> {
    let Some(watch) = ledger.logs.watch.as_ref().filter(|_| !ledger.members.is_dynamic) else { return Vec::new() };
    let mut all = Vec::new();
    for &(from_ns, last_line) in &watch.stretches {
        let settled_ns = from_ns.saturating_add(watch.settle_ns);
        all.push(Settled {
            times: settled_ns..last_line.time,
            last_line,
            is_long: settled_ns.saturating_add(watch.settle_ns) <= last_line.time,
            description: format!("in {} without faults", seconds(last_line.time.saturating_sub(from_ns))),
        });
    }
    all
}

impl Settled {
    /// Why the logs of these nodes don't prove who led in this time, if they don't.
    pub fn doubt(&self, nodes: &[Node], end: &Ending<'_>) -> Option<&'static str> {
        let ledger = end.ledger;
        let mut late = ledger.service.late.iter();
        if late.any(|&(from_ns, to_ns)| from_ns < self.times.end && self.times.start < to_ns) {
            Some("the host was busy")
        } else if nodes.iter().any(|node| ledger.may_lack_lines_after(*node, self.last_line.index)) {
            Some("a log may lack lines (if they are written at once, set `flushed = true`)")
        } else {
            None
        }
    }
}
