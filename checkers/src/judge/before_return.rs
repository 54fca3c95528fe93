//! Judges the time before the `return` line, at which the nodes that the heal left out come back.
//!
//! A returning node's data can repair a write that never had a quorum, and so hide its loss. A second judge therefore
//! gets the same ops up to the `return`, and treats that line as `drained`. Its violations stand, whatever happened
//! later.

use serde_json::Value;

use super::outcome::JudgedProperty;
use super::{Judge, node_in};
use crate::ledger::Ledger;
use crate::ledger::logs::{BROADCAST, DELIVER, Logs};
use crate::logs::{FLUSH_HINT, Summary};
use crate::op::{Names, Node, Op};
use crate::options::Options;
use crate::proof::Proof;
use crate::property::RunEnd;
use crate::reason::Reason;
use crate::table::{CHECKERS, Checker};
use crate::unknown::UnknownKind;
use crate::verdict::{Judgement, Standing};

/// The `f` of the op at which the nodes come back.
pub(super) const RETURN: &str = "return";

/// The properties whose violations a returning node could repair. `validity` is not listed, because it is about correct
/// senders. Nor is `replicas-agree`, whose comparison stays closed once it has failed.
const REPAIRABLE: [&str; 15] = [
    "agreement",
    "uniform-agreement",
    "termination",
    "eventual-leadership",
    "one-leader-in-the-end",
    "all-follow-the-leader",
    "reads-complete",
    "reads-lose-nothing",
    "counter-sums",
    "log-complete",
    "no-lost-message",
    "acknowledged-survives",
    "watch-complete",
    "transfers-survive",
    "recovers",
];

/// The state of the second judge, which checks the history up to the `return`.
#[derive(Default)]
pub(super) enum BeforeReturn {
    /// No node is going to return.
    #[default]
    None,
    /// The first line says that nodes may return, so this judge gets each op too.
    Expected(Box<Judge>),
    /// Nodes have returned. Holds the judge of the time without them, and the value of the `return` line.
    Reached(Box<Judge>, Value),
    /// Nodes have returned, although the first line did not announce that.
    Missed,
}

/// The properties that were violated, unknown or not proven before the `return`.
#[derive(Default)]
pub(super) struct FindingsBeforeReturn(Vec<JudgedProperty>);

impl Judge {
    /// Starts the second judge with the first line, if that says that nodes may return.
    pub(super) fn expect_return(&mut self, first_line: &Op, names: &Names) {
        if !self.ledger.guarantees.as_ref().is_some_and(|guarantees| guarantees.faulty_return) {
            return;
        }

        let options = Options { fifo_gaps: Some(self.fifo_gaps), ..Options::default() };
        let mut earlier = Judge::with_checkers(CHECKERS, self.header.clone(), self.promises.clone(), &options);
        earlier.limits.are_properties_required = self.limits.are_properties_required;
        if self.expects_groups() {
            earlier.expect_groups();
        }
        earlier.observe_op(first_line, names);
        earlier.apply_guarantees(names);
        self.before_return = BeforeReturn::Expected(Box::new(earlier));
    }

    /// Handles the `return` line.
    pub(super) fn record_return(&mut self, value: &Value, names: &Names) {
        self.before_return = match std::mem::take(&mut self.before_return) {
            BeforeReturn::Expected(mut earlier) => {
                earlier.last = self.last;
                BeforeReturn::Reached(earlier, value.clone())
            }
            BeforeReturn::None => BeforeReturn::Missed,
            unchanged => unchanged,
        };

        // The returning nodes count as correct again, and the final comparison of replicas starts over.
        for node in value["nodes"].as_array().into_iter().flatten().filter_map(|name| node_in(name, names)) {
            self.ledger.nodes.get_mut(node).left_out_by_heal = false;
        }
        self.ledger.service.returned = Some(self.last);
        self.ledger.copies.restart_final_rounds();
    }

    /// Judges the time before the `return`. That has to wait for the end of the history, which says how far the logs
    /// can be trusted.
    pub(super) fn judge_before_return(&mut self, processes: &[Node], names: &Names) -> FindingsBeforeReturn {
        let BeforeReturn::Reached(mut earlier, value) = std::mem::take(&mut self.before_return) else {
            return FindingsBeforeReturn::default();
        };

        // End the second judge's history at the `return`. Senders were still active then, so it has not settled.
        let logs = &self.ledger.logs;
        earlier.ledger.logs.summary = Summary { settled: false, ..logs.summary.clone() };
        earlier.ledger.logs.has_summary = logs.has_summary;
        if let (Some(monitor), Some(final_monitor)) = (&mut earlier.ledger.logs.monitor, &logs.monitor) {
            monitor.habits.clone_from(&final_monitor.habits);
        }
        earlier.drained(RunEnd::Drained, &value, names);
        earlier.ledger.transactions.close();

        // Keep only the results that a returning node could have changed.
        let mut group_findings = earlier.judge_groups(processes, names);
        let states = earlier.checkers.take_all();
        let mut findings = Vec::new();
        earlier.with_evidence(processes, names, |evidence| {
            for (checker, state) in
                CHECKERS.iter().zip(states).filter(|(checker, _)| REPAIRABLE.contains(&checker.name))
            {
                let mut finding = group_findings.finish_and_judge(checker, state, evidence);
                if counts_after_return(&finding, checker, logs) {
                    if is_parsed_from_logs(checker, logs) {
                        doubt_late_lines(&mut finding, &self.ledger);
                    }
                    findings.push(finding);
                }
            }
        });
        FindingsBeforeReturn(findings)
    }
}

impl BeforeReturn {
    /// The second judge, while it still takes ops.
    #[inline]
    pub(super) fn judge(&mut self) -> Option<&mut Judge> {
        if let Self::Expected(judge) = self { Some(judge) } else { None }
    }

    /// Why the run has no verdict, if the time before the `return` could not be judged.
    pub(super) fn reason(&self) -> Option<Reason> {
        let why = "the time before nodes returned was not judged, because the first line lacks `faulty_return`";
        matches!(self, Self::Missed).then(|| Reason::Unresolved { why: why.to_owned() })
    }
}

impl FindingsBeforeReturn {
    /// The properties that were violated before the nodes returned.
    pub(super) fn violated(&self) -> Vec<String> {
        let violated = self.0.iter().filter(|finding| finding.verdict.judgement == Judgement::Invalid);
        violated.map(|finding| finding.verdict.property.clone()).collect()
    }

    /// Gives each property the worse of its results before the `return` and at the end.
    pub(super) fn merge_into(self, at_end: &mut [JudgedProperty]) {
        for mut earlier in self.0 {
            let later = at_end.iter_mut().find(|later| later.verdict.property == earlier.verdict.property);
            let later = later.expect("both judges have the same table");
            match (earlier.verdict.judgement, later.verdict.judgement) {
                (Judgement::Invalid, Judgement::Invalid) if earlier.verdict.standing == later.verdict.standing => {
                    // Most violations show up both times. Keep the earlier ones, and add only the later ones of another
                    // kind.
                    later.proofs.retain(|proof| earlier.proofs.iter().all(|known| known.shape != proof.shape));
                    earlier.verdict.violations += later.proofs.len() as u64;
                    earlier.proofs.append(&mut later.proofs);
                    *later = earlier;
                }
                (Judgement::Invalid, _) | (Judgement::Unknown, Judgement::Valid) => *later = earlier,
                _ => {}
            }
        }
    }
}

/// Whether a finding from before the `return` counts, whatever happens later.
fn counts_after_return(finding: &JudgedProperty, checker: &Checker, logs: &Logs) -> bool {
    if matches!(finding.verdict.standing, Standing::NotInForce(_)) {
        return false;
    }

    match finding.verdict.judgement {
        Judgement::Valid => false,
        // A buffered line that arrived after the `return` may have been written before it.
        Judgement::Invalid => !(logs.summary.may_be_buffered && is_parsed_from_logs(checker, logs)),
        Judgement::Unknown => !is_parsed_from_logs(checker, logs),
    }
}

/// Turns a violation into a doubt if each of its proofs is about a buffered log, whose lines may have come too late.
fn doubt_late_lines(finding: &mut JudgedProperty, ledger: &Ledger) {
    let is_buffered = |proof: &Proof| proof.nodes.iter().any(|node| ledger.is_buffered(*node));
    let Some(proof) = finding.proofs.first() else { return };
    if finding.proofs.iter().all(is_buffered) {
        let why = "before nodes returned, but a buffer may have delayed those lines";
        finding.verdict.reason = Some(format!("{} {why} ({FLUSH_HINT})", proof.sentence));
        finding.verdict.judgement = Judgement::Unknown;
        finding.verdict.violations = 0;
        finding.unknown = UnknownKind::Doubt;
        finding.proofs.clear();
    }
}

/// Whether the events of a property are parsed from logs.
fn is_parsed_from_logs(checker: &Checker, logs: &Logs) -> bool {
    if checker.feed.is_of_messages() {
        return logs.declares(DELIVER) || logs.declares(BROADCAST);
    }
    checker.feed.is_of_elections() && ["leader", "follows", "steps-down"].iter().any(|key| logs.declares(key))
}
