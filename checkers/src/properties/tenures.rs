//! Who led when. A *tenure* lasts from a node's claim until it steps down, follows another, enters a later term or exits.
//!
//! The properties of leadership use this to judge the stretches without faults. Their times are those at which the lines
//! arrived.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::property::{Ending, NodeReport, ReportContent};
use crate::text::seconds;

#[derive(Default)]
pub(super) struct Tenures {
    pub all: Vec<Tenure>,
    /// By node and group: the position in `all` of the tenure that has not ended.
    open: BTreeMap<Node, BTreeMap<Option<String>, usize>>,
    /// The times in which a daemon was starting without its node, until its next report. Nothing shows when it is ready.
    restarts: Vec<Range<u64>>,
    /// By node: the position in `restarts` of the time that has not ended.
    restarting: BTreeMap<Node, usize>,
}

pub(super) struct Tenure {
    pub node: Node,
    pub group: Option<String>,
    pub term: Option<u64>,
    pub began: Moment,
    /// `u64::MAX` if it has not ended.
    pub ended_ns: u64,
}

/// The part of a stretch without faults in which the system has promised to work.
pub(super) struct Settled {
    pub times: Range<u64>,
    pub last_line: Moment,
    /// Whether it lasted for another `settle`, so that what is still missing is a violation.
    pub is_long: bool,
    /// `in 8.0 s without faults`.
    pub description: String,
}

impl Tenures {
    /// Takes a report, if the run watches its logs.
    pub fn record(&mut self, ledger: &Ledger, report: &NodeReport) {
        if ledger.logs.watch.is_none() {
            return;
        }
        let NodeReport { node, at, .. } = *report;
        if let Some(position) = self.restarting.remove(&node) {
            self.restarts[position].end = at.time;
        }

        match report.what {
            ReportContent::Leads(term) => self.begin(report, Some(term)),
            ReportContent::Claims { term } => self.begin(report, term),
            ReportContent::Exited(..) => self.end_all(node, at),
            ReportContent::ProcessExited { steps_down: false, .. } => self.await_restart(node, at),
            ReportContent::ProcessExited { .. } | ReportContent::LeaderCut => {
                self.end_all(node, at);
                self.await_restart(node, at);
            }
            _ => {
                if let Some(last_term) = last_term_ended(ledger, report) {
                    self.end(report, last_term);
                }
            }
        }
    }

    /// Whether a daemon may still have been starting at this time.
    pub fn has_restart_at(&self, time_ns: u64) -> bool {
        self.restarts.iter().any(|times| times.contains(&time_ns))
    }

    fn await_restart(&mut self, node: Node, at: Moment) {
        self.restarting.insert(node, self.restarts.len());
        self.restarts.push(at.time..u64::MAX);
    }

    fn begin(&mut self, report: &NodeReport, term: Option<u64>) {
        let NodeReport { node, at, .. } = *report;
        let next = self.all.len();
        let position = *self.open.entry(node).or_default().entry(report.group.clone()).or_insert(next);
        if position == next {
            self.all.push(Tenure { node, group: report.group.clone(), term, began: at, ended_ns: u64::MAX });
        }
        self.all[position].term = term;
    }

    fn end(&mut self, report: &NodeReport, last_term: u64) {
        let Some(open) = self.open.get_mut(&report.node) else { return };
        let Some(tenure) = open.get(&report.group).map(|position| &mut self.all[*position]) else { return };
        if tenure.term.is_none_or(|term| term <= last_term) {
            tenure.ended_ns = report.at.time;
            open.remove(&report.group);
        }
    }

    fn end_all(&mut self, node: Node, at: Moment) {
        for position in self.open.remove(&node).unwrap_or_default().into_values() {
            self.all[position].ended_ns = at.time;
        }
    }
}

/// The last term whose claim this report of a running node ends. Stepping down without a term ends all.
pub(super) fn last_term_ended(ledger: &Ledger, report: &NodeReport) -> Option<u64> {
    match report.what {
        ReportContent::StepsDown(term) => Some(term.unwrap_or(u64::MAX)),
        // A node that follows itself keeps its claim. Leaders are identified by the first node that had their name.
        ReportContent::Follows(term, leader) if leader != ledger.members.first(report.node) => Some(term),
        ReportContent::Term(term) | ReportContent::Voted(term, _) => term.checked_sub(1),
        _ => None,
    }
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
