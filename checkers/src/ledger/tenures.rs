//! Records who led when, who did a leader's work, and who followed whom. The times are those at which the lines
//! arrived.
//!
//! The judge passes each report of a node to [`Ledger::record_tenure`]. The checkers of leadership compare the
//! resulting periods at the end. A `group` names a consensus group, if the system has several.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Ledger;
use super::faults::Moment;
use super::logs::POLLING_NS;
use super::reports::{NodeReport, ReportContent};
use crate::guarantees::{Guarantees, LEADER_OVERLAP_DEFAULT_US};
use crate::op::Node;

#[derive(Default)]
pub(crate) struct Tenures {
    /// The tenures, in the order of their beginnings.
    pub all: Vec<Tenure>,
    pub work_periods: Vec<WorkPeriod>,
    pub followings: Vec<Following>,
    /// By node and group: the tenure, work and following that have not ended.
    open: BTreeMap<Node, BTreeMap<Option<String>, OpenPeriods>>,
    /// The times in which a daemon was starting without its node, until its next report. Nothing shows when it is
    /// ready.
    restarts: Vec<Range<u64>>,
    /// By node: the position in `restarts` of the time that has not ended.
    restarting: BTreeMap<Node, usize>,
    /// Whether any node has reported that it steps down.
    has_step_down: bool,
}

/// The time from a node's claim until it steps down, follows another, enters a later term or exits.
pub(crate) struct Tenure {
    pub node: Node,
    pub group: Option<String>,
    pub term: Option<u64>,
    pub began: Moment,
    pub last_claim: Moment,
    pub ended: Option<Moment>,
    /// Whether the tenure ended with its program, whose last lines may be lost.
    pub ended_with_program: bool,
}

/// A node's work as a leader, from one election until its next one or its exit. Stepping down doesn't end it.
pub(crate) struct WorkPeriod {
    pub node: Node,
    pub group: Option<String>,
    /// The lines that report a piece of that work.
    pub works: Vec<Moment>,
    /// Whether this period ended only because the node claimed to lead again after a silence, without stepping down.
    pub is_end_assumed: bool,
}

/// The time in which a node accepts another one as its leader.
pub(crate) struct Following {
    pub node: Node,
    pub group: Option<String>,
    /// `None` if the node knows of no leader.
    pub leader: Option<Node>,
    pub term: Option<u64>,
    pub began: Moment,
    pub ended: Option<Moment>,
}

/// What one node is doing in one group, as indexes into the lists of [`Tenures`].
#[derive(Default)]
struct OpenPeriods {
    tenure: Option<usize>,
    work_period: Option<usize>,
    following: Option<usize>,
}

impl Ledger {
    /// How long two nodes may both lead, in ns.
    pub(crate) fn leader_overlap_ns(&self) -> u64 {
        self.guarantees.as_ref().map_or(LEADER_OVERLAP_DEFAULT_US * 1_000, Guarantees::leader_overlap_ns)
    }

    /// How far the times of different nodes may be off, in ns; `None` for log files without a common clock.
    pub(crate) fn clock_skew_ns(&self) -> Option<u64> {
        match self.guarantees.as_ref().and_then(|guarantees| guarantees.clock_skew_us) {
            Some(us) => Some(us.saturating_mul(1_000)),
            None if self.logs.summary.of_files => None,
            None => Some(0),
        }
    }

    /// Updates the tenures with a report.
    pub(crate) fn record_tenure(&mut self, report: &NodeReport) {
        let NodeReport { node, at, .. } = *report;
        self.tenures.has_step_down |= matches!(report.what, ReportContent::StepsDown(_));
        // If nodes don't report that they step down, a claim after a long silence may be a new election.
        let reports_step_downs = self.tenures.has_step_down || self.logs.declares_at("steps-down", node);
        let max_silence_ns = if reports_step_downs { u64::MAX } else { self.leader_overlap_ns() };
        let last_term = self.last_term_ended(report);
        let tenures = &mut self.tenures;
        if let Some(position) = tenures.restarting.remove(&node) {
            tenures.restarts[position].end = at.time;
        }

        if let Some(last_term) = last_term {
            tenures.end_term(report, last_term);
        }
        match report.what {
            ReportContent::Leads(term) => tenures.record_claim(report, Some(term), max_silence_ns),
            ReportContent::Claims { term } => tenures.record_claim(report, term, max_silence_ns),
            ReportContent::Works => tenures.record_work(report),
            ReportContent::Follows(term, leader) => {
                let group = report.group.clone();
                tenures.follow(Following {
                    node,
                    group,
                    leader: Some(leader),
                    term: Some(term),
                    began: at,
                    ended: None,
                });
            }
            ReportContent::Exited(..) => tenures.end_incarnation(node, at),
            ReportContent::ProcessExited { steps_down: false, .. } => tenures.await_restart(node, at),
            ReportContent::ProcessExited { .. } | ReportContent::LeaderLogCut => {
                tenures.end_incarnation(node, at);
                tenures.await_restart(node, at);
            }
            _ => {}
        }
    }

    /// The last term whose claim this report of a running node ends. Stepping down without a term ends all.
    pub(crate) fn last_term_ended(&self, report: &NodeReport) -> Option<u64> {
        match report.what {
            ReportContent::StepsDown(term) => Some(term.unwrap_or(u64::MAX)),
            // A node that follows itself keeps its claim. Leaders are identified by the first node that had their name.
            ReportContent::Follows(term, leader) if leader != self.members.first(report.node) => Some(term),
            ReportContent::Term(term) | ReportContent::Voted(term, _) => term.checked_sub(1),
            _ => None,
        }
    }
}

impl Tenures {
    /// Whether a daemon may still have been starting at this time.
    pub(crate) fn has_restart_at(&self, time_ns: u64) -> bool {
        self.restarts.iter().any(|times| times.contains(&time_ns))
    }

    /// Records whom a node follows from now on.
    pub(crate) fn follow(&mut self, following: Following) {
        let open = self.open.entry(following.node).or_default().entry(following.group.clone()).or_default();
        if let Some(position) = open.following {
            let previous = &mut self.followings[position];
            if (previous.leader, previous.term) == (following.leader, following.term) {
                return;
            }
            previous.ended = Some(following.began);
        }
        open.following = Some(self.followings.len());
        self.followings.push(following);
    }

    /// Ends a node's tenures and followings, because its program has exited.
    pub(crate) fn end_incarnation(&mut self, node: Node, at: Moment) {
        for open in self.open.remove(&node).unwrap_or_default().into_values() {
            if let Some(position) = open.tenure {
                self.all[position].ended = Some(at);
                self.all[position].ended_with_program = true;
            }
            if let Some(position) = open.following {
                self.followings[position].ended = Some(at);
            }
        }
    }

    /// Records that a daemon has exited while its node runs on. It counts as starting until the node's next report.
    fn await_restart(&mut self, node: Node, at: Moment) {
        self.restarting.insert(node, self.restarts.len());
        self.restarts.push(at.time..u64::MAX);
    }

    /// Records a claim to lead, which begins a tenure or continues the open one.
    fn record_claim(&mut self, report: &NodeReport, term: Option<u64>, max_silence_ns: u64) {
        let NodeReport { node, at, .. } = *report;
        let open = self.open.entry(node).or_default().entry(report.group.clone()).or_default();
        if let Some(position) = open.following.take() {
            self.followings[position].ended = Some(at);
        }

        let Some(position) = open.tenure else {
            open.tenure = Some(self.all.len());
            // The first work of this tenure may have arrived just before its claim.
            if let Some(position) = open.work_period.take() {
                let works = &mut self.work_periods[position].works;
                works.truncate(works.partition_point(|work| work.time.saturating_add(POLLING_NS) < at.time));
            }
            let group = report.group.clone();
            return self.all.push(Tenure {
                node,
                group,
                term,
                began: at,
                last_claim: at,
                ended: None,
                ended_with_program: false,
            });
        };

        // The node claims again. After a long silence, or in another term, its further work belongs to a new election.
        let tenure = &mut self.all[position];
        if let Some(work_period) = open.work_period.map(|position| &mut self.work_periods[position]) {
            let last_sign_ns = work_period.works.last().map_or(0, |work| work.time).max(tenure.last_claim.time);
            work_period.is_end_assumed = term.is_none() && last_sign_ns.saturating_add(max_silence_ns) < at.time;
            if work_period.is_end_assumed || tenure.term != term {
                open.work_period = None;
            }
        }
        tenure.term = term;
        tenure.last_claim = at;
    }

    /// Records a piece of a leader's work, in the node's open period or a new one.
    fn record_work(&mut self, report: &NodeReport) {
        let node = report.node;
        let open = self.open.entry(node).or_default().entry(report.group.clone()).or_default();
        let position = *open.work_period.get_or_insert(self.work_periods.len());
        if position == self.work_periods.len() {
            self.work_periods.push(WorkPeriod {
                node,
                group: report.group.clone(),
                works: Vec::new(),
                is_end_assumed: false,
            });
        }
        self.work_periods[position].works.push(report.at);
    }

    /// Ends what the reporting node did in this term or an earlier one.
    fn end_term(&mut self, report: &NodeReport, last_term: u64) {
        let Some(open) = self.open.get_mut(&report.node).and_then(|groups| groups.get_mut(&report.group)) else {
            return;
        };
        let is_over = |term: Option<u64>| term.is_none_or(|term| term <= last_term);
        if let Some(position) = open.tenure.take_if(|position| is_over(self.all[*position].term)) {
            self.all[position].ended = Some(report.at);
        }

        // Only a later term ends a following. Stepping down doesn't, since a node may log that after naming its new
        // leader.
        let enters_term = matches!(report.what, ReportContent::Term(_) | ReportContent::Voted(..));
        let is_outdated = |following: &Following| enters_term && following.term.is_some_and(|term| term <= last_term);
        if let Some(position) = open.following.take_if(|position| is_outdated(&self.followings[*position])) {
            self.followings[position].ended = Some(report.at);
        }
    }
}

impl Tenure {
    /// When the tenure ended; `u64::MAX` if it has not.
    pub(crate) fn ended_ns(&self) -> u64 {
        self.ended.map_or(u64::MAX, |at| at.time)
    }
}
