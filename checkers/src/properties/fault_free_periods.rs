//! Finds the fault-free periods in which the leadership properties are checked, and the logs that can't show who led.

use std::ops::Range;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::logs::FLUSH_HINT;
use crate::op::Node;
use crate::property::{Finding, HistoryEnd};
use crate::text::seconds;

/// A period without faults.
pub(super) struct FaultFreePeriod {
    /// The part of the period in which the system has promised to work, in ns. It begins after the time to settle.
    pub times: Range<u64>,
    /// The line of the history that ends the period.
    pub last_line: Moment,
    /// Whether the period lasted at least twice the time to settle. Only then is a missing leader a violation.
    pub lasted_twice_settle: bool,
    /// A phrase for a witness: `in 8.0 s without faults`.
    pub description: String,
}

/// A reason to doubt who led after `line`: one of these nodes can lead, buffers its log, and may have lost lines since.
pub(super) fn unflushed_claims_doubt(nodes: &[Node], line: u64, end: &HistoryEnd<'_>) -> Option<String> {
    let ledger = end.ledger;
    let node = nodes.iter().copied().find(|&node| {
        ledger.is_buffered(node) && ledger.logs.declares_at("leader", node) && ledger.may_lack_lines_after(node, line)
    })?;
    let what = "its lost lines may show that it began or ceased to lead";
    Some(format!("{} buffers its log, and {what} ({FLUSH_HINT})", end.name(node)))
}

/// Adds that a buffered log hides whether two nodes led at once. That is a doubt if two have claimed to lead.
pub(super) fn hidden_by_buffer(finding: Finding, why: Option<String>, end: &HistoryEnd<'_>) -> Finding {
    let mut leaders = end.ledger.tenures.all.iter().map(|tenure| tenure.node);
    let first = leaders.next();
    if leaders.any(|node| Some(node) != first) { finding.in_doubt_if_held(why) } else { finding.untested_if_held(why) }
}

/// The fault-free periods of a run. There are none if members change, since nobody knows when a new one is ready.
pub(super) fn fault_free_periods(ledger: &Ledger) -> Vec<FaultFreePeriod> {
    if ledger.members.is_dynamic {
        return Vec::new();
    }
    let Some(monitor) = &ledger.logs.monitor else { return Vec::new() };

    let mut periods = Vec::new();
    for &(from_ns, last_line) in &monitor.fault_free_periods {
        let settled_ns = from_ns.saturating_add(monitor.settle_ns);
        periods.push(FaultFreePeriod {
            times: settled_ns..last_line.time,
            last_line,
            lasted_twice_settle: settled_ns.saturating_add(monitor.settle_ns) <= last_line.time,
            description: format!("in {} without faults", seconds(last_line.time.saturating_sub(from_ns))),
        });
    }
    periods
}

impl FaultFreePeriod {
    /// Why the logs of these nodes don't prove who led in this period, if they don't.
    pub(super) fn doubt(&self, nodes: &[Node], end: &HistoryEnd<'_>) -> Option<&'static str> {
        let ledger = end.ledger;
        let mut busy_host_periods = ledger.service.late.iter();
        if busy_host_periods.any(|&(from_ns, to_ns)| from_ns < self.times.end && self.times.start < to_ns) {
            Some("the host was busy")
        } else if nodes.iter().any(|node| ledger.may_lack_lines_after(*node, self.last_line.index)) {
            Some("a log may lack lines (if they are written at once, set `flushed = true`)")
        } else {
            None
        }
    }
}
