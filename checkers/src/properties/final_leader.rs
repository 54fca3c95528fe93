//! One leader in the end: after the heal and the time to settle, at most one running node of each group believes that
//! it leads.
//!
//! This is the eventual agreement of a leader elector: Cachin, Guerraoui and Rodrigues 2011, 2.6.5. It needs no terms.
//! A node's claim to lead ends when it steps down, follows another, enters a later term or exits. Many nodes report
//! none of that, so this is checked only if it is promised. A long fault-free period is checked like the end.
//!
//! A run ends by sending SIGTERM to the programs. A log line that is read after that proves nothing: it may be an old
//! line that was only flushed then, or a reaction to the signal.

use std::collections::BTreeMap;

use super::fault_free_periods::{FaultFreePeriod, fault_free_periods, hidden_by_buffer, unflushed_claims_doubt};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::tenures::Tenure;
use crate::logs::Flushing;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent, listed};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};
use crate::text::shortened;

const NAME: &str = "one-leader-in-the-end";
/// Why a result is unknown if a program may not have flushed its log.
pub(super) const UNFLUSHED_LOG: &str = "a log may lack its last lines (if it can't, set `settled = true`)";
/// Why a result is unknown if lines are missing from the middle of a log.
pub(super) const ROLE_IN_MISSING_LINES: &str =
    "the missing lines of a log may show that its node began or ceased to lead";

/// Checks `one-leader-in-the-end`.
#[derive(Default)]
struct OneLeaderInTheEnd {
    /// The claims that had not ended before the final SIGTERM, by group and node.
    claims: BTreeMap<Option<String>, BTreeMap<Node, Claim>>,
    /// How many distinct claims there were.
    elections: u64,
    /// Whether any claim was read before SIGTERM. If not, the logs are only written at exit, so SIGTERM is disregarded.
    has_claim_before_sigterm: bool,
}

/// A node's report that it leads.
#[derive(Clone, Copy)]
struct Claim {
    term: Option<u64>,
    at: Moment,
    /// The incarnation of the node that made the claim.
    incarnation: u32,
    /// Whether the claim's line was read after SIGTERM.
    began_after_sigterm: bool,
    /// Whether the claim ended in a line that was read after SIGTERM.
    ended_after_sigterm: bool,
}

/// A checker of one leader in the end.
pub(crate) fn one_leader_in_the_end() -> Box<dyn Property> {
    Box::<OneLeaderInTheEnd>::default()
}

/// Whether imported log files, which the user says are from a settled system, show who leads in the end. That is worth
/// reporting even if it is not promised.
pub(super) fn shows_final_leaders(ledger: &Ledger) -> bool {
    let logs = &ledger.logs;
    logs.summary.of_files && logs.summary.settled && ledger.reported.leaders
}

impl Property for OneLeaderInTheEnd {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        if let Some(last_term) = ledger.last_term_ended(report) {
            self.end_claim(ledger, report, last_term);
        }

        // `Leads` and `Claims` are two forms of a claim; only the latter may name a group or lack the term.
        match report.what {
            ReportContent::Leads(term) => self.record_claim(ledger, report, Some(term)),
            ReportContent::Claims { term } => self.record_claim(ledger, report, term),
            ReportContent::ProcessExited { steps_down: true, .. } => {
                for claims in self.claims.values_mut() {
                    claims.remove(&report.node);
                }
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        if !end.promises.contains_key(NAME) && !shows_final_leaders(end.ledger) {
            return Finding::empty();
        }

        let ledger = end.ledger;
        let mut tally = Tally::new();
        let mut unknown = None;

        // The first claim of each group has no rival, so it tests nothing.
        let exercised = self.elections.saturating_sub(self.claims.len() as u64);
        for (group, claims) in self.claims {
            let standing_claims = Vec::from_iter(claims.into_iter().filter(|(node, claim)| claim.stands(*node, end)));
            let certain_claims = Vec::from_iter(
                standing_claims.iter().copied().filter(|(node, claim)| claim_doubt(*node, claim, end).is_none()),
            );
            let leaders_at_sigterm = standing_claims.iter().filter(|(_, claim)| !claim.began_after_sigterm).count();
            let leaders_at_exit = standing_claims.iter().filter(|(_, claim)| !claim.ended_after_sigterm).count();

            // Two certain leaders are a violation. Two at once, of which one is in doubt, make the result unknown.
            if certain_claims.len() > 1 {
                tally.add(None, ViolationKind::Independent, end.last.index, || {
                    split_brain_proof(group.as_deref(), &certain_claims, end)
                });
            } else if leaders_at_sigterm > 1 || leaders_at_exit > 1 {
                let why = standing_claims.iter().find_map(|(node, claim)| claim_doubt(*node, claim, end));
                unknown = why.map(|why| {
                    format!("{}, but {why}", split_brain_proof(group.as_deref(), &standing_claims, end).sentence)
                });
            }
        }

        // The end of a long fault-free period must have one leader too.
        for period in fault_free_periods(ledger) {
            let Some(pair) = lasting_overlap(&period, ledger) else { continue };
            let proof = overlap_proof(pair, &period, end);
            match period.doubt(&pair.map(|tenure| tenure.node), end) {
                Some(why) => unknown = unknown.or(Some(format!("{}, but {why}", proof.sentence))),
                None => tally.add(None, ViolationKind::Independent, period.last_line.index, || proof),
            }
        }

        // Missing lines may hide a further leader.
        let may_hide_leader = end.correct().into_iter().any(|node| ledger.logs.gaps.hides_role(node));
        let unknown = unknown.or(may_hide_leader.then(|| ROLE_IN_MISSING_LINES.to_owned()));
        let finding = end.finding_of_liveness(tally, exercised).unknown_if_held(unknown);
        hidden_by_buffer(finding, unflushed_claims_doubt(end.processes, end.last.index, end), end)
    }
}

impl OneLeaderInTheEnd {
    /// Records that the reporting node leads.
    fn record_claim(&mut self, ledger: &Ledger, report: &NodeReport, term: Option<u64>) {
        let is_after_sigterm = ledger.logs.stopped.is_some();
        self.has_claim_before_sigterm |= !is_after_sigterm;

        // Repeating a claim that still stands only updates its term.
        let claims = self.claims.entry(report.group.clone()).or_default();
        if let Some(claim) = claims.get_mut(&report.node)
            && !claim.ended_after_sigterm
            && claim.is_current(report.node, ledger)
        {
            claim.term = term;
            return;
        }

        let incarnation = ledger.nodes.get(report.node).incarnations;
        let began_after_sigterm = self.has_claim_before_sigterm && is_after_sigterm;
        claims.insert(
            report.node,
            Claim { term, at: report.at, incarnation, began_after_sigterm, ended_after_sigterm: false },
        );
        self.elections += 1;
    }

    /// Ends the reporting node's claim, unless it is to a term after `last_term`. After SIGTERM, only marks the claim.
    fn end_claim(&mut self, ledger: &Ledger, report: &NodeReport, last_term: u64) {
        let Some(claims) = self.claims.get_mut(&report.group) else { return };
        let Some(claim) = claims.get_mut(&report.node) else { return };
        if claim.term.is_some_and(|term| term > last_term) {
            return;
        }

        let is_after_sigterm = ledger.logs.stopped.is_some();
        if self.has_claim_before_sigterm && is_after_sigterm {
            claim.ended_after_sigterm = true;
        } else {
            claims.remove(&report.node);
        }
    }
}

impl Claim {
    /// Whether the claim counts in the end: its node is correct and running, and nothing can have ended it.
    fn stands(&self, node: Node, end: &HistoryEnd<'_>) -> bool {
        let ledger = end.ledger;
        let is_correct = ledger.nodes.get(node).down.is_none() && !ledger.faulty(node);
        // The line that ends a claim may have stayed in a buffer. The property is then in doubt.
        let may_have_ended = ledger.is_buffered(node) && ledger.may_lack_lines_after(node, end.last.index);
        is_correct && self.is_current(node, ledger) && !self.began_after_demand(node, ledger) && !may_have_ended
    }

    /// Whether the node has not restarted since this claim, and no kill has cut off its log.
    fn is_current(&self, node: Node, ledger: &Ledger) -> bool {
        let last_kill = ledger.logs.get(node).and_then(|log| log.last_cut);
        ledger.nodes.get(node).incarnations == self.incarnation && last_kill.is_none_or(|line| line < self.at.index)
    }

    /// Whether the claim was made after the demand had ended, so that nobody waited for the old leader to step down.
    fn began_after_demand(&self, node: Node, ledger: &Ledger) -> bool {
        let ended = ledger.logs.monitor.as_ref().and_then(|monitor| monitor.demand?.ended);
        !ledger.is_buffered(node) && ended.is_some_and(|ended| ended.index < self.at.index)
    }

    /// This claim as an op of a witness.
    fn cited_op(&self, node: Node, end: &HistoryEnd<'_>) -> CitedOp {
        let what = self.term.map_or("leads".to_owned(), |term| format!("leads term {term}"));
        CitedOp::known(self.at, end.name(node), what, "it never steps down").about(self.term.map(Subject::Term))
    }
}

/// Why a claim that still stands proves nothing; `None` if it is certain.
fn claim_doubt(node: Node, claim: &Claim, end: &HistoryEnd<'_>) -> Option<&'static str> {
    let logs = &end.ledger.logs;

    // The time to agree runs from the last heal or from the claim, whichever is later. The time of a line read after
    // SIGTERM is not used.
    let is_before_sigterm = logs.stopped.is_none_or(|line| claim.at.index < line);
    let since_ns =
        end.ledger.service.last_heal().map_or(0, |at| at.time).max(if is_before_sigterm { claim.at.time } else { 0 });

    if lacks_steps_down_pattern(node, end.ledger) {
        Some("the log has no `steps-down` pattern")
    } else if logs.get(node).is_some_and(|log| log.is_unflushed) {
        Some(UNFLUSHED_LOG)
    } else if logs.gaps.is_after(node, claim.at.index) && logs.gaps.hides_role(node) {
        Some(ROLE_IN_MISSING_LINES)
    } else if claim.began_after_sigterm
        || claim.ended_after_sigterm && end.ledger.flushing(node) != Some(Flushing::Declared)
    {
        Some("the leaders changed in lines that came after SIGTERM")
    } else {
        let is_recent = end.last.time.saturating_sub(since_ns) / 1_000 < end.settle_us.unwrap_or(0) / 2;
        is_recent.then_some("they had less than half of `settle` to agree")
    }
}

/// Whether a node has a pattern for its claims, but none for their end.
pub(super) fn lacks_steps_down_pattern(node: Node, ledger: &Ledger) -> bool {
    let logs = &ledger.logs;
    logs.declares_at("leader", node) && !logs.declares_at("steps-down", node) && !logs.declares_at("follows", node)
}

/// Two tenures in one group that both lasted for the last `settle` of a long fault-free period.
fn lasting_overlap<'t>(period: &FaultFreePeriod, ledger: &'t Ledger) -> Option<[&'t Tenure; 2]> {
    if !period.lasted_twice_settle {
        return None;
    }

    let settle_ns = ledger.logs.monitor.as_ref()?.settle_ns;
    let mut by_group = BTreeMap::new();
    for tenure in &ledger.tenures.all {
        let has_lasted =
            tenure.began.time.saturating_add(settle_ns) <= period.times.end && period.times.end <= tenure.ended_ns();
        if has_lasted
            && !ledger.is_buffered(tenure.node)
            && !lacks_steps_down_pattern(tenure.node, ledger)
            && let Some(earlier) = by_group.insert(&tenure.group, tenure)
        {
            return Some([earlier, tenure]);
        }
    }
    None
}

/// Explains that two nodes led one group at the end of a fault-free period.
fn overlap_proof(pair: [&Tenure; 2], period: &FaultFreePeriod, end: &HistoryEnd<'_>) -> Proof {
    let [first, second] = pair.map(|tenure| end.name(tenure.node));
    let group = pair[0].group.as_ref().map_or(String::new(), |group| format!(" of group {}", shortened(group)));
    let claims = pair
        .map(|tenure| CitedOp::known(tenure.began, end.name(tenure.node), "leads".to_owned(), "it goes on leading"));
    let what = "ends a stretch without faults".to_owned();
    let last = CitedOp::known(period.last_line, "nemesis", what, "only one may lead now");
    Proof {
        sentence: format!("{first} and {second} both stayed leaders{group} {}", period.description),
        cited_ops: claims.into_iter().chain([last]).collect(),
        nodes: pair.map(|tenure| tenure.node).to_vec(),
        messages: Vec::new(),
        shape: "split-brain",
        consequence_of: None,
    }
}

/// Explains that several nodes lead one group. Shows at most three of their claims.
fn split_brain_proof(group: Option<&str>, claims: &[(Node, Claim)], end: &HistoryEnd<'_>) -> Proof {
    let names = listed(claims.iter().map(|(node, _)| end.name(*node).to_owned()).collect());
    let group = group.map_or(String::new(), |group| format!(" group {}", shortened(group)));
    let cited_ops = claims.iter().take(3).map(|(node, claim)| claim.cited_op(*node, end));

    Proof {
        sentence: format!("{names} still lead{group} in the end"),
        cited_ops: cited_ops.chain([end.cite_end("only one may lead now".to_owned())]).collect(),
        nodes: claims.iter().map(|(node, _)| *node).collect(),
        messages: Vec::new(),
        shape: "split-brain",
        consequence_of: None,
    }
}
