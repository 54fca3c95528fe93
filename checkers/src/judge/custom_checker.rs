//! Handles the requests that a user's custom checker judges.
//!
//! The judge only counts these requests. Once the history is read, its caller runs the program that
//! `custom_checker_to_ask` names, and passes the result to `answered`. [`CustomChecker::finish`] makes a finding of it.

use std::collections::BTreeSet;

use super::Judge;
use super::requests::{RequestInfo, node_of};
use crate::op::{Kind, Names, Op, Other};
use crate::own::{Answer, OwnChecker, ProgramVerdict, Violation};
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::Unknown;

/// A witness shows at most this many ops.
const MAX_CITED_OPS: usize = 40;

/// A user's checker program, and what the judge knows about its property.
pub(super) struct CustomChecker {
    pub(super) checker: OwnChecker,
    /// The types of final requests that have not succeeded since the heal.
    unanswered: BTreeSet<String>,
    /// What the program replied; unknown until it has run.
    answer: Answer,
}

impl CustomChecker {
    pub(super) fn new(checker: OwnChecker) -> Self {
        let answer = Answer::unknown("its checker is a program, which was not started");
        Self { unanswered: checker.finals.iter().cloned().collect(), checker, answer }
    }

    /// The program's label for its kind of violation. A [`Proof`] can't hold it, because its shape is a `&'static str`.
    pub(super) fn shape(&self) -> Option<String> {
        let ProgramVerdict::Invalid(violation) = &self.answer.0 else { return None };
        Some(violation.shape.clone())
    }

    /// The finding of the program.
    pub(super) fn finish(self, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let has_replies =
            end.requests.ok > 0 && self.unanswered.is_empty() && end.ledger.service.unanswered_final.is_none();
        let (checked, unknown) = match self.answer.0 {
            // A loss often shows only in the final requests, so "valid" proves nothing unless those were answered.
            ProgramVerdict::Valid(checked) => {
                let unanswered_type =
                    self.unanswered.first().map(|f| format!("no final `{f}` request succeeded after the heal"));
                let unanswered_request = end.ledger.service.unanswered_final.as_ref();
                (
                    checked,
                    unanswered_type
                        .or(unanswered_request.map(|request| format!("no node answered the final request {request}"))),
                )
            }
            ProgramVerdict::Invalid(violation) => {
                let checked = violation.checked.map(|checked| checked.max(1));
                tally.add(None, ViolationKind::Independent, 0, || proof(violation));
                (checked, None)
            }
            // A program that fails is at fault only if it had all replies. Otherwise an outage may have left it without
            // the data that it relies on.
            ProgramVerdict::Failed(reason) if has_replies => {
                return Finding::of_safety(tally, 0).unknown_if_held(Some(Unknown::checker_error(reason)));
            }
            ProgramVerdict::Unknown(reason) | ProgramVerdict::Failed(reason) => (Some(0), Some(reason)),
        };
        Finding::of_safety(tally, checked.unwrap_or(end.requests.ok)).unknown_if_held(unknown)
    }
}

impl Judge {
    /// The history's custom checker, if its property is promised and there is a request to judge.
    pub(crate) fn custom_checker_to_ask(&self) -> Option<&OwnChecker> {
        let checker = &self.custom_checker.as_ref()?.checker;
        (self.promises.contains_key(&checker.property) && self.counts.invoked > 0).then_some(checker)
    }

    /// Stores the custom checker's answer.
    pub(crate) fn answered(&mut self, answer: Answer) {
        self.custom_checker.as_mut().expect("only the history's own checker answers").answer = answer;
    }

    /// Records a client's op, if the history has a custom checker. Returns whether it has one.
    pub(super) fn custom_request(&mut self, op: &Op, client: u32, Other { f, value }: &Other, names: &Names) -> bool {
        let Some(custom) = &self.custom_checker else { return false };
        let info = RequestInfo { client, node: node_of(value, names), f, only_reads: custom.checker.reads.contains(f) };
        let request = self.track_request(op, info);
        if let Some(custom) = &mut self.custom_checker
            && op.kind == Kind::Ok
            && request.is_after_heal
        {
            custom.unanswered.remove(f);
        }
        true
    }
}

/// Converts the program's violation. Each op is cited once, and only the last ones if there are too many.
fn proof(Violation { mut sentence, ops, .. }: Violation) -> Proof {
    let mut seen_lines = BTreeSet::new();
    let ops: Vec<_> = ops.into_iter().filter(|(index, _)| seen_lines.insert(*index)).collect();
    let left_out = ops.len().saturating_sub(MAX_CITED_OPS);
    if left_out > 0 {
        sentence += &format!("; the proof takes {} ops, and here are the last {MAX_CITED_OPS}", ops.len());
    }
    let cited_ops = ops.into_iter().skip(left_out).map(|(index, fact)| CitedOp::of_program(index, fact)).collect();
    Proof { sentence, cited_ops, nodes: Vec::new(), messages: Vec::new(), shape: "", consequence_of: None }
}
