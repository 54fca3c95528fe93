//! Nodes that the heal left out, and that came back at a `return` line.
//!
//! Such a history has two endings, and both count. The copy of a returning node can repair a write that never had a quorum, so a
//! second judge reads the history only up to the `return`, and takes that line for `drained`. Its violations stand, whatever
//! happened later.

use serde_json::Value;

use super::Judge;
use super::findings::weighed;
use super::nemesis::node_in;
use super::outcome::Judged;
use crate::ledger::logs::{BROADCAST, DELIVER, Logs};
use crate::op::Names;
use crate::property::Close;
use crate::reason::Reason;
use crate::table::{CHECKERS, Checker};
use crate::verdict::{Judgement, Standing};

/// The `f` of the line.
pub(super) const RETURN: &str = "return";

/// The properties whose violations a returning node could repair. `validity` is not listed, because it is about correct senders.
/// Nor is `replicas-agree`, whose comparison stays closed once it has failed.
const REPAIRABLE: [&str; 14] = [
    "agreement",
    "uniform-agreement",
    "termination",
    "eventual-leadership",
    "one-leader-in-the-end",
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

/// What a judge knows about the time before the `return`.
#[derive(Default)]
pub(super) enum Absence {
    /// The history has had no such line.
    #[default]
    None,
    /// This judge reads only that time.
    EndsAtReturn,
    /// Nodes have returned, and the time without them has yet to be judged.
    Unjudged,
    /// The properties that were violated or unknown without those nodes.
    Judged(Vec<Judged>),
}

impl Judge {
    /// Whether a second judge has to read the history up to its `return`.
    pub(crate) fn has_unjudged_absence(&self) -> bool {
        matches!(self.absence, Absence::Unjudged)
    }

    /// Makes this judge ignore all lines after the `return`.
    pub(crate) fn end_at_return(&mut self) {
        self.absence = Absence::EndsAtReturn;
    }

    /// Takes the findings of a judge that ended at the `return`.
    pub(crate) fn add_absence(&mut self, mut earlier: Judge, names: &Names) {
        earlier.ledger.transactions.close();
        // The summary of the logs comes at the very end. Its absence must not cast doubt on what adapters have reported.
        earlier.ledger.logs.has_summary = true;
        let processes = earlier.processes(names);
        let names = earlier.ledger.members.with_successors(names);
        let states = std::mem::take(&mut earlier.checkers);

        let mut findings = Vec::new();
        earlier.with_evidence(&processes, &names, |evidence| {
            for (checker, state) in CHECKERS.iter().zip(states) {
                if REPAIRABLE.contains(&checker.name) && !rests_on_logs(checker, &earlier.ledger.logs) {
                    findings.push(weighed(checker, state, evidence));
                }
            }
        });

        findings.retain(|finding| {
            finding.verdict.judgement != Judgement::Valid
                && !matches!(finding.verdict.standing, Standing::NotInForce(_))
        });
        self.absence = Absence::Judged(findings);
    }

    /// Takes the value of the `return` line.
    pub(super) fn take_return(&mut self, value: &Value, names: &Names) {
        if matches!(self.absence, Absence::EndsAtReturn) {
            return self.drained(Close::Drained, value, names);
        }

        for node in value["nodes"].as_array().into_iter().flatten().filter_map(|name| node_in(name, names)) {
            self.ledger.nodes.get_mut(node).unhealed = false;
        }
        self.ledger.service.returned = Some(self.last);
        self.ledger.copies.restart_final_rounds();
        self.absence = Absence::Unjudged;
    }
}

impl Absence {
    /// Why the history can't be clean, if only its second ending was judged.
    pub(super) fn reason(&self) -> Option<Reason> {
        let why = "the time before nodes returned was not judged (`check` does that in a reading of its own)";
        matches!(self, Self::Unjudged).then(|| Reason::Unresolved { why: why.to_owned() })
    }

    /// The properties that were violated before the nodes returned.
    pub(super) fn violated(&self) -> Vec<String> {
        let Self::Judged(findings) = self else { return Vec::new() };
        let violated = findings.iter().filter(|finding| finding.verdict.judgement == Judgement::Invalid);
        violated.map(|finding| finding.verdict.property.clone()).collect()
    }

    /// Gives each property the worse of its results at the two endings.
    pub(super) fn merge_into(self, at_end: &mut [Judged]) {
        let Self::Judged(findings) = self else { return };
        for mut earlier in findings {
            let later = at_end.iter_mut().find(|later| later.verdict.property == earlier.verdict.property);
            let later = later.expect("both judges have the same table");
            match (earlier.verdict.judgement, later.verdict.judgement) {
                (Judgement::Invalid, Judgement::Invalid) if earlier.verdict.standing == later.verdict.standing => {
                    // Most violations are the same at both endings. One of another shape must not be masked.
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

/// Whether logs feed a property. A line that arrived after the `return` may have been written before it.
fn rests_on_logs(checker: &Checker, logs: &Logs) -> bool {
    if checker.feed.is_of_messages() {
        return logs.declares(DELIVER) || logs.declares(BROADCAST);
    }
    checker.feed.is_of_elections() && ["leader", "follows", "steps-down"].iter().any(|key| logs.declares(key))
}
