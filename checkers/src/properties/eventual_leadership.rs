//! Eventual leadership: in the end, some running node leads.
//!
//! This is the accuracy of an eventual leader elector, seen from the leader's side: Cachin, Guerraoui and Rodrigues
//! 2011, 2.6.5. No system can promise a leader at every moment, so we check this after the drain: all faults are
//! healed, and there is a leader or the bound of the model has passed. A node leads if its current incarnation has
//! claimed a term and has neither stepped down nor entered a later one. If the run ends with a demand, a leader at any
//! time during the demand will do. A long fault-free period needs a leader too.
//!
//! Most systems have no leader, so this is judged only if the system promises it, or if imported log files show who
//! leads in the end.
//!
//! A claim is reported as `Leads` (a term, in a system with one group), which the [`Ledger`] tracks, or as `Claims`
//! (one of several groups, or no term), which this checker tracks. A run ends by sending SIGTERM to the programs;
//! stepping down after that is no violation.

use std::collections::{BTreeMap, BTreeSet};

use super::fault_free_periods::{FaultFreePeriod, fault_free_periods, unflushed_claims_doubt};
use super::final_leader::{ROLE_IN_MISSING_LINES, UNFLUSHED_LOG, shows_final_leaders};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent, listed};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// The name of the property.
const NAME: &str = "eventual-leadership";

/// Checks eventual leadership.
#[derive(Default)]
struct EventualLeadership {
    /// The last `Leads` claim, for the witness.
    last_claim: Option<TermReport>,
    /// The highest term that any node entered.
    highest_term: Option<TermReport>,
    /// The nodes whose current incarnation has claimed to lead a group, or a term that it did not name.
    claimants: BTreeSet<(Node, Option<String>)>,
    /// Whether a node stepped down after the final SIGTERM, which may have been its reason.
    stepped_down_after_sigterm: bool,
    /// The nodes that led when they got the final SIGTERM.
    leaders_at_sigterm: BTreeSet<Node>,
    /// By node: the latest line in which it ceased to lead.
    step_down_lines: BTreeMap<Node, u64>,
    /// By node: the line of its latest claim.
    claim_lines: BTreeMap<Node, u64>,
    /// The roles whose nodes have claimed to lead.
    electing_roles: BTreeSet<usize>,
}

/// A node's report of a term.
#[derive(Clone, Copy)]
struct TermReport {
    term: u64,
    node: Node,
    at: Moment,
}

/// A checker of eventual leadership.
pub(crate) fn eventual_leadership() -> Box<dyn Property> {
    Box::new(EventualLeadership::default())
}

impl Property for EventualLeadership {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let NodeReport { node, at, .. } = *report;
        if let ReportContent::Leads(_) | ReportContent::Claims { .. } = report.what {
            self.electing_roles.insert(ledger.members.role(node));
            self.claim_lines.insert(node, at.index);
        }

        // A node that follows itself keeps its claim. Leaders are identified by the first node that had their name.
        let follows_itself =
            matches!(report.what, ReportContent::Follows(_, leader) if leader == ledger.members.first(node));

        // A node ceases to lead if it steps down, follows a leader, or enters a later term than the one it led.
        let may_end_claim = match report.what {
            ReportContent::StepsDown(_) | ReportContent::Follows(..) => true,
            ReportContent::Term(term) => ledger.replicas.get(node).leads.is_some_and(|led| led < term),
            _ => false,
        };

        // This must come first, while a node that steps down is still among the claimants.
        if may_end_claim && self.leads(ledger, node) {
            self.step_down_lines.insert(node, at.index);
        }

        // A leader that steps down after the final SIGTERM still counts as having led until the end.
        if let Some(sigterm_line) = ledger.logs.stopped
            && may_end_claim
            && self.leads(ledger, node)
        {
            self.stepped_down_after_sigterm |= !follows_itself;
            if self.claim_lines.get(&node).is_some_and(|line| *line < sigterm_line) {
                self.leaders_at_sigterm.insert(node);
            }
        }

        match report.what {
            ReportContent::Leads(term) => self.last_claim = Some(TermReport { term, node, at }),
            ReportContent::Term(term) if self.highest_term.is_none_or(|highest| highest.term < term) => {
                self.highest_term = Some(TermReport { term, node, at });
            }
            ReportContent::Claims { .. } => {
                self.claimants.insert((node, report.group.clone()));
            }
            ReportContent::StepsDown(_) | ReportContent::Follows(..) if !follows_itself => {
                self.claimants.remove(&(node, report.group.clone()));
            }
            ReportContent::Exited(..) | ReportContent::LeaderLogCut => {
                self.claimants.retain(|(claimant, _)| *claimant != node);
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        if !end.promises.contains_key(NAME) && !shows_final_leaders(end.ledger) {
            let unknown = Some("this system does not promise to elect leaders".to_owned());
            return Finding::of_safety(tally, 0).unknown_if_held(unknown);
        }

        // Each role that elects needs a leader of its own. If none has shown that it does, any leader will do.
        let correct = Vec::from_iter(end.processes.iter().copied().filter(|node| !end.ledger.faulty(*node)));
        if self.electing_roles.is_empty() {
            self.require_leader(&correct, &mut tally, end);
        }
        for role in &self.electing_roles {
            let candidates =
                Vec::from_iter(correct.iter().copied().filter(|node| end.ledger.members.role(*node) == *role));
            self.require_leader(&candidates, &mut tally, end);
        }

        // `finding_of_liveness` makes violations inconclusive if the host was busy or the history is cut short.
        let finding = end.finding_of_liveness(tally, correct.len() as u64);
        let hidden = self.buffered_leader_doubt(&correct, end);
        let has_leader = correct.iter().any(|node| self.leads(end.ledger, *node));
        let finding = if has_leader { finding.untested_if_held(hidden) } else { finding.in_doubt_if_held(hidden) };
        let finding = self.doubt_incomplete_logs(finding, &correct, end.ledger);
        if finding.tally.total() == 0 { self.check_fault_free_periods(finding, end) } else { finding }
    }
}

impl EventualLeadership {
    /// Whether a node currently leads, by either form of claim.
    fn leads(&self, ledger: &Ledger, node: Node) -> bool {
        let leads_term = ledger.nodes.get(node).down.is_none() && ledger.replicas.get(node).leads.is_some();
        leads_term || self.claimants.iter().any(|(claimant, _)| *claimant == node)
    }

    /// Whether a node was still leading when the demand began, or led later. The run may then end between two leaders.
    fn led_during_demand(&self, ledger: &Ledger, node: Node) -> bool {
        let demand = ledger.logs.monitor.as_ref().and_then(|monitor| monitor.demand);
        let (Some(demand), Some(&line)) = (demand, self.step_down_lines.get(&node)) else { return false };
        demand.began.index < line && (ledger.is_buffered(node) || ledger.logs.stopped.is_none_or(|stop| line < stop))
    }

    /// Why the correct nodes may have had a leader in the end, although their buffered logs don't show one in time.
    fn buffered_leader_doubt(&self, correct: &[Node], end: &HistoryEnd<'_>) -> Option<String> {
        let ledger = end.ledger;
        // A demand that never ended has waited for any buffered lines, so buffering is no excuse.
        if ledger.logs.monitor.as_ref()?.demand.is_some_and(|demand| demand.ended.is_none()) {
            return None;
        }
        if let Some(why) = unflushed_claims_doubt(correct, end.last.index, end) {
            return Some(why);
        }

        // A line that was buffered may be much older than its position in the history.
        let node = correct.iter().find(|node| ledger.is_buffered(**node) && self.led_during_demand(ledger, **node))?;
        let has_leader = correct.iter().any(|node| self.leads(ledger, *node));
        (!has_leader).then(|| format!("{} buffers its log, so nothing shows when it ceased to lead", end.name(*node)))
    }

    /// Adds a violation if there are candidates and none of them led in the end.
    fn require_leader(&self, candidates: &[Node], tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) {
        let has_leader = candidates.iter().any(|node| {
            self.leads(end.ledger, *node)
                || self.leaders_at_sigterm.contains(node)
                || self.led_during_demand(end.ledger, *node)
        });
        if !candidates.is_empty() && !has_leader && self.buffered_leader_doubt(candidates, end).is_none() {
            tally.add(None, ViolationKind::Independent, end.last.index, || leaderless_proof(self, candidates, end));
        }
    }

    /// Checks the first fault-free period in which a role had no leader once it had settled, if there is one.
    fn check_fault_free_periods(&self, mut finding: Finding, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        for period in fault_free_periods(ledger) {
            for role in &self.electing_roles {
                let nodes = end.processes.iter().copied().filter(|node| ledger.members.role(*node) == *role);
                let nodes = Vec::from_iter(nodes);
                if !is_leaderless(&nodes, &period, ledger) {
                    continue;
                }

                // This proves nothing if the period was short, a node was restarting, or a buffered log may hide the
                // leader.
                let proof = leaderless_period_proof(&nodes, &period, end);
                if !period.lasted_twice_settle
                    || ledger.tenures.has_restart_at(period.times.start)
                    || nodes.iter().any(|node| ledger.is_buffered(*node))
                {
                    let advice = "if an election takes that long, raise `model.settle`";
                    finding = finding.unknown_if_held(Some(format!("{} ({advice})", proof.sentence)));
                } else if let Some(why) = period.doubt(&nodes, end) {
                    finding = finding.unknown_if_held(Some(format!("{}, but {why}", proof.sentence)));
                } else {
                    let mut tally = Tally::new();
                    tally.add(None, ViolationKind::Independent, period.last_line.index, || proof);
                    return end.finding_of_liveness(tally, nodes.len() as u64);
                }
            }
        }
        finding
    }

    /// Makes a violation inconclusive if the logs may not show the last leader.
    fn doubt_incomplete_logs(&self, mut finding: Finding, correct: &[Node], ledger: &Ledger) -> Finding {
        // Missing lines may hide that a node began or ceased to lead. Unless another node leads, even an OK is unknown.
        let (with_missing_lines, with_full_logs): (Vec<Node>, Vec<Node>) =
            correct.iter().partition(|node| ledger.logs.gaps.hides_role(**node));
        if !with_missing_lines.is_empty() && !with_full_logs.iter().any(|node| self.leads(ledger, *node)) {
            finding = finding
                .unknown_if_held(Some(ROLE_IN_MISSING_LINES.to_owned()))
                .unknown_if_violated(Some(ROLE_IN_MISSING_LINES));
        }

        if self.stepped_down_after_sigterm {
            return finding.unknown_if_violated(Some("the last leader may have stepped down because it was stopped"));
        }
        let is_unflushed = correct.iter().any(|node| ledger.logs.get(*node).is_some_and(|log| log.is_unflushed));
        finding.unknown_if_violated(is_unflushed.then_some(UNFLUSHED_LOG))
    }
}

/// Whether one of these nodes led before a fault-free period had settled, and none afterwards. A first election may
/// take longer.
fn is_leaderless(nodes: &[Node], period: &FaultFreePeriod, ledger: &Ledger) -> bool {
    let tenures = ledger.tenures.all.iter().filter(|tenure| nodes.contains(&tenure.node));
    let ends = tenures.filter(|tenure| tenure.began.time < period.times.end).map(|tenure| tenure.ended_ns());
    ends.max().is_some_and(|ended_ns| ended_ns < period.times.start)
}

/// Explains that none of the `correct` nodes leads.
fn leaderless_proof(checker: &EventualLeadership, correct: &[Node], end: &HistoryEnd<'_>) -> Proof {
    let names = listed(correct.iter().map(|node| end.name(*node).to_owned()).collect());
    let are = if correct.len() == 1 { "is" } else { "are" };

    // Show the last leader, and the last election if it came later.
    let last_leader =
        checker.last_claim.map(|claim| claim.cited_op("leads", "the last leader, but it no longer leads", end));
    let later_term = checker.highest_term.filter(|term| checker.last_claim.is_none_or(|claim| claim.term < term.term));
    let last_election = later_term.map(|term| term.cited_op("is in", "the last election, which nobody won", end));

    let role = end.ledger.members.roles.get(end.ledger.members.role(correct[0])).and_then(|role| role.name.as_ref());
    let sentence = match role {
        Some(role) if !checker.electing_roles.is_empty() => {
            format!("no {role} node leads any more, though {names} {are} up")
        }
        _ if last_leader.is_none() && checker.claim_lines.is_empty() => {
            format!("no node ever led, though {names} {are} up")
        }
        _ => format!("no node leads any more, though {names} {are} up"),
    };

    let end_op = end.cite_end("no node that is up leads".to_owned()).about(end.listed_nodes(correct.iter().copied()));
    Proof {
        sentence,
        cited_ops: last_leader.into_iter().chain(last_election).chain([end_op]).collect(),
        nodes: correct.to_vec(),
        messages: Vec::new(),
        shape: "leaderless",
        consequence_of: None,
    }
}

/// Explains that none of these nodes led in a fault-free period.
fn leaderless_period_proof(nodes: &[Node], period: &FaultFreePeriod, end: &HistoryEnd<'_>) -> Proof {
    let names = listed(nodes.iter().map(|node| end.name(*node).to_owned()).collect());
    let what = "ends a stretch without faults".to_owned();
    Proof {
        sentence: format!("{names} elected no leader {}", period.description),
        cited_ops: vec![CitedOp::known(period.last_line, "nemesis", what, "no node leads yet")],
        nodes: nodes.to_vec(),
        messages: Vec::new(),
        shape: "leaderless",
        consequence_of: None,
    }
}

impl TermReport {
    /// This report as an op of a witness.
    fn cited_op(self, verb: &str, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
        CitedOp::known(self.at, end.name(self.node), format!("{verb} term {}", self.term), fact)
            .about([Subject::Term(self.term)])
    }
}
