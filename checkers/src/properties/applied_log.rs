//! Checks a replicated log, whose nodes report the index of each entry that they apply, and explains its violations.
//!
//! A [`Comparison`] has already compared the nodes index by index. Each [`Anomaly`] is a pair of reports (an applied
//! entry, an installed snapshot or a state hash), of which `wrong` contradicts `other`. This file decides which
//! property each anomaly violates.
//!
//! The broadcast checkers see the same entries as deliveries of messages, without indexes. `Comparison::finding` takes
//! their result at the end, and keeps it, replaces it or puts it in doubt. Reports may have been read from the
//! programs' text logs, which can lack lines.

use std::collections::BTreeSet;

use crate::ledger::applied::batches::{Batch, NodeApplyReport};
use crate::ledger::applied::comparison::{Anomaly, AnomalyKind, Comparison};
use crate::ledger::applied::{ApplyKind, ApplyReport, Content};
use crate::op::{Message, Node};
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::steps::Action;
use crate::tally::{Tally, ViolationKind};
use crate::text::{quoted, shortened};

/// The properties that indexes decide alone, without senders.
pub(crate) const PROPERTIES: [&str; 7] = [
    // Any two correct nodes apply their common entries in the same order. The uniform kind includes faulty nodes.
    "total-order",
    "uniform-total-order",
    // A single sequence contains every node's entries in order.
    "one-order",
    // Of any two nodes, the entries of one are a prefix of the other's.
    "gap-free-order",
    // No two nodes commit different entries at the same index.
    "state-machine-safety",
    // Each index of a node's log keeps its entry for good, and none is skipped.
    "stable-log",
    "no-duplication",
];

/// Describes the reports about a replicated log, for a witness.
struct Explainer<'a> {
    end: &'a HistoryEnd<'a>,
    /// The commands and state hashes that reports refer to by number.
    texts: Vec<&'a str>,
}

impl Comparison {
    /// The finding for a property. `by_message_ids` is what its checker found without indexes.
    pub(crate) fn finding(&self, property: &str, by_message_ids: Finding, end: &HistoryEnd<'_>) -> Finding {
        let has_violation = by_message_ids.tally.total() > 0;
        // `applied.entries` counts only the deliveries that came with an index.
        let has_unindexed_deliveries = end.deliveries > end.ledger.applied.entries;

        match property {
            // These properties need to know which message an entry is.
            "validity" | "no-creation" | "fifo-order" | "causal-order"
                if !has_unindexed_deliveries && self.lacks_message_ids() =>
            {
                Finding { unknown: Some("no entry has the id of a message".into()), ..Finding::empty() }
            }
            // The members of a consumer group each have only some indexes.
            "agreement" | "uniform-agreement" if !end.ledger.consumers.groups.is_empty() => {
                by_message_ids.unknown_if_held(self.lacks_message_ids().then_some("no entry has the id of a message"))
            }
            // A certain violation by message ids stands. Otherwise indexes may show more.
            "agreement" | "uniform-agreement"
                if !has_violation
                    || by_message_ids.doubt.is_some()
                    || !has_unindexed_deliveries && self.lacks_message_ids() =>
            {
                self.agreement(property == "agreement", by_message_ids, end)
            }
            // This property's own checker compares the commits that nodes report, so its violation stands.
            "state-machine-safety" if has_violation => by_message_ids,
            _ if PROPERTIES.contains(&property) => {
                let mut finding = self.safety(property, end);
                if has_unindexed_deliveries {
                    finding.unknown = Some("only some deliveries have an index".into());
                }
                finding
            }
            // A snapshot may hold entries that nobody reported, or nodes differ at some index.
            "fifo-order" | "causal-order" if self.unreported.is_some() || !self.disputed.is_empty() => {
                Finding { doubt: Some("it is not known which entries each node's state has".into()), ..by_message_ids }
            }
            _ => by_message_ids,
        }
    }

    /// Whether no entry is identified as a broadcast message.
    fn lacks_message_ids(&self) -> bool {
        !self.batches.entries.iter().any(|entry| matches!(entry.content, Content::Message(_)))
    }

    /// The line of the history in which a batch's last entry was applied.
    fn last_line_of(&self, batch: &Batch) -> u64 {
        // A position past the end selects the last entry. `at.index` is a line of the history, not a log index.
        self.batches.report(batch, usize::MAX).report.at.index
    }

    /// The finding for one of [`PROPERTIES`], from the anomalies that violate it.
    fn safety(&self, property: &str, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let mut diverged = BTreeSet::new();
        for (order, anomaly) in (0..).zip(&self.anomalies).filter(|(_, anomaly)| anomaly.violates(property, end)) {
            let nodes = [anomaly.other.node, anomaly.wrong.node];
            // Once two replicas differ, all their later state hashes do too, so only the first counts.
            if matches!(anomaly.kind, AnomalyKind::State) && nodes.iter().any(|node| diverged.contains(node)) {
                continue;
            }
            diverged.extend(nodes);
            tally.add(None, ViolationKind::Independent, order, || anomaly);
        }

        // One node's entries suffice to test the two properties named here. The others take a comparison between nodes.
        let exercised = match property {
            "stable-log" | "no-duplication" => self.batches.entries.len().saturating_sub(1) as u64,
            _ => self.compared,
        };
        let explainer = Explainer::new(end);
        Finding::of_safety(tally.map(|anomaly| explainer.proof(anomaly)), exercised).with_notes(self.notes(property))
    }

    /// Notes for the verdict on what could not be checked.
    fn notes(&self, property: &str) -> [Option<String>; 3] {
        let notes = [
            (
                "returns to an earlier index, taken for replay because no start is reported",
                self.batches.assumed_restarts,
            ),
            ("snapshots whose content was not checked, for lack of a state hash to compare", self.unchecked_snapshots),
            (
                "snapshots out of order with their node's entries, which only a later hash can prove wrong",
                self.batches.misplaced_snapshots,
            ),
        ];
        let mut notes = notes.map(|(what, count)| (count > 0).then(|| format!("{what}: {count}")));

        // The two notes about snapshots don't concern duplicates.
        if property == "no-duplication" {
            notes[1..].fill(None);
        }
        notes
    }

    /// Agreement by indexes, which also covers entries without a sender or a unique id. With `only_correct`, an entry
    /// is owed only if a correct node applied it; otherwise this is uniform agreement.
    fn agreement(&self, only_correct: bool, by_message_ids: Finding, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;

        // Entries applied after the faults were healed may still be on their way, unless the user says that the system
        // has settled. If there are no earlier entries, the late ones are checked, but prove no violation.
        let heal_line = if ledger.logs.summary.settled { None } else { ledger.applied.heal };
        let is_before_heal = |batch: &Batch| heal_line.is_none_or(|heal_line| self.last_line_of(batch) < heal_line);
        let has_early_entries = self.batches.all.iter().any(is_before_heal);
        let is_owed = |batch: &Batch| {
            (!only_correct || !ledger.faulty(batch.node)) && (is_before_heal(batch) || !has_early_entries)
        };

        let explainer = Explainer::new(end);
        let mut tally = Tally::new();
        let mut unknown = None;
        for node in end.correct() {
            // If entries are read from text logs, skip a node for which the user gave no pattern that matches them.
            if ledger.logs.has_deliveries && !ledger.logs.declares_at("deliver", node) {
                continue;
            }
            let Some(entry) = self.first_lacking(node, ledger, is_owed) else { continue };

            // The node may have applied the entry in lines that are missing after its last report: in a hole of its
            // text log, never flushed, or cut off by a kill.
            let last_line = last_report_line(node, end);
            let may_lack_lines = ledger.logs.get(node).is_some_and(|log| log.is_unflushed || log.last_cut > last_line);
            let proof = explainer.behind_proof(node, entry);
            if ledger.logs.gaps.is_after(node, last_line.unwrap_or(0)) {
                unknown = Some(format!("{}, as far as its log shows; it lacks lines", proof.sentence));
            } else if may_lack_lines || !has_early_entries {
                unknown = Some(format!(
                    "{}, as far as its log shows; its last lines may be lost or unflushed",
                    proof.sentence
                ));
            } else {
                tally.add(None, ViolationKind::Independent, entry.report.index, || proof);
            }
        }

        // Finding nothing here must not turn a doubtful violation by message ids into an OK.
        if tally.total() == 0 && by_message_ids.doubt.is_some() && by_message_ids.tally.total() > 0 {
            return by_message_ids;
        }
        let finding = end.finding_of_liveness(tally, by_message_ids.exercised.max(self.compared));
        // `finding_of_liveness` doubts violations if a snapshot holds unreported entries, but here its index shows what
        // it covers. So keep only the doubt of `excuse`: the run was too slow or cut short.
        Finding { doubt: end.excuse().map(Into::into), ..finding }.unknown_if_held(unknown)
    }
}

impl Anomaly {
    /// Whether this anomaly violates one of [`PROPERTIES`].
    fn violates(&self, property: &str, end: &HistoryEnd<'_>) -> bool {
        let is_same_node = self.other.node == self.wrong.node;
        let are_both_correct = !end.ledger.faulty(self.other.node) && !end.ledger.faulty(self.wrong.node);

        // The first arm that matches decides. `Repeated` is one index applied twice without a restart, which a skipped
        // line may explain. `Duplicate` is one message id twice in the log.
        match (self.kind, property) {
            (AnomalyKind::Repeated, "gap-free-order") => !has_skipped_lines(end),
            (AnomalyKind::Repeated | AnomalyKind::Duplicate, _) => property == "no-duplication",
            (_, "no-duplication") => false,
            // A `Gap` is a skipped index, and a `ShortBatch` lacks an entry of another batch at its index. In both
            // cases, the entry may be in a line that we skipped.
            (AnomalyKind::Gap(_) | AnomalyKind::ShortBatch, _) if has_skipped_lines(end) => false,
            (AnomalyKind::Gap(_), _) => ["gap-free-order", "stable-log"].contains(&property),
            // A `Fork` is two different entries at one index. A log is stable as long as no node contradicts itself.
            (AnomalyKind::Fork | AnomalyKind::ShortBatch, "stable-log") => is_same_node,
            (_, "total-order") => are_both_correct,
            _ => true,
        }
    }
}

impl<'a> Explainer<'a> {
    fn new(end: &'a HistoryEnd<'a>) -> Self {
        Self { end, texts: end.ledger.applied.texts() }
    }

    /// Builds the witness of an anomaly.
    fn proof(&self, anomaly: &Anomaly) -> Proof {
        let Anomaly { kind, other, wrong } = *anomaly;
        let (shape, facts) = match kind {
            AnomalyKind::Fork => {
                ("fork", ["an index holds the same entry at every node, for good", "a different entry"])
            }
            AnomalyKind::ShortBatch => ("fork", ["this entry is part of the batch", "the batch ends here"]),
            AnomalyKind::State => ("state", ["the state at this index", "a different state"]),
            AnomalyKind::Gap(_) => ("gap", ["so this index holds an entry", "no snapshot covers what it skipped"]),
            AnomalyKind::Reordered => ("inversion", ["the higher index comes first", "then the lower one"]),
            AnomalyKind::Repeated | AnomalyKind::Duplicate => ("duplicate", ["the first time", "the second time"]),
        };

        let mut cited_ops = vec![self.cited_op(other, facts[0]), self.cited_op(wrong, facts[1])];
        if let AnomalyKind::Gap(report) = kind {
            cited_ops
                .insert(1, self.cited_op(NodeApplyReport { node: wrong.node, report }, "its last step before the gap"));
        }

        let mut messages: Vec<Message> =
            [other, wrong].iter().filter_map(|report| message_of(&report.report)).collect();
        messages.dedup();
        Proof {
            sentence: self.sentence(anomaly),
            cited_ops,
            nodes: vec![wrong.node, other.node],
            messages,
            shape,
            consequence_of: None,
        }
    }

    /// States an anomaly in one sentence.
    fn sentence(&self, &Anomaly { kind, other, wrong }: &Anomaly) -> String {
        // `first` and `second` name the nodes of `other` and `wrong`, and `index` is the log index of `wrong`.
        let [first, second] = [other, wrong].map(|report| self.end.name(report.node));
        let [first_entry, second_entry] = [other, wrong].map(|report| self.content(&report.report));
        let [first_index, index] = [other, wrong].map(|report| report.report.index);
        let both = if first == second { first.to_owned() } else { format!("{first} and {second}") };

        match kind {
            AnomalyKind::Fork => {
                format!("{both} applied different entries at index {index}: {first_entry} and {second_entry}")
            }
            AnomalyKind::ShortBatch => format!(
                "{both} applied different entries at index {index}: the batch of {first} has an extra {first_entry}"
            ),
            AnomalyKind::State => format!(
                "{both} had different states at index {index}: {} and {}",
                self.state(&other.report),
                self.state(&wrong.report)
            ),
            AnomalyKind::Gap(_) if self.is_skipped_by_most(first_index) => format!(
                "{both} applied different entries at index {first_index}: {first_entry}, and nothing (a no-op or a gap)"
            ),
            AnomalyKind::Gap(from) => format!(
                "{second} went from index {} to {index}, but {first} applied {first_entry} at index {first_index}",
                from.index
            ),
            AnomalyKind::Reordered => format!("{second} applied index {index} after index {first_index}"),
            AnomalyKind::Repeated => {
                format!("{second} applied index {index} twice, with no restart or snapshot between")
            }
            AnomalyKind::Duplicate if first_index == index => {
                format!("{second} applied {second_entry} twice at index {index}")
            }
            AnomalyKind::Duplicate => {
                format!("{second_entry} was applied at index {first_index}, and again at index {index}")
            }
        }
    }

    /// Whether more nodes skipped an index than applied it, as they would a no-op.
    fn is_skipped_by_most(&self, index: u64) -> bool {
        self.end.ledger.comparison.as_ref().is_some_and(|comparison| comparison.skipped_by_most.contains_key(&index))
    }

    /// Explains that `node` never applied an entry which another node did.
    fn behind_proof(&self, node: Node, entry: NodeApplyReport) -> Proof {
        let name = self.end.name(node);
        let applied = format!("{} at index {}", self.content(&entry.report), entry.report.index);
        let end_op = self.end.cite_end(format!("{name} has neither applied it nor got it in a snapshot"));
        Proof {
            sentence: format!("{} applied {applied}, but {name} never did", self.end.name(entry.node)),
            cited_ops: vec![
                self.cited_op(entry, "every correct node must apply it too"),
                end_op.about(self.end.listed_nodes([node])),
            ],
            nodes: vec![node, entry.node],
            messages: message_of(&entry.report).into_iter().collect(),
            shape: "behind",
            consequence_of: None,
        }
    }

    /// Describes a report as an op of a witness, with the `fact` that it proves.
    fn cited_op(&self, NodeApplyReport { node, report }: NodeApplyReport, fact: &str) -> CitedOp {
        let action = match report.kind {
            ApplyKind::Snapshot => format!("installs a snapshot through index {}", report.index),
            ApplyKind::State => format!("has the state {} at index {}", self.state(&report), report.index),
            _ => format!("applies {} at index {}", self.content(&report), report.index),
        };
        let cited_op = CitedOp::known(report.at, self.end.name(node), action, fact);
        match message_of(&report) {
            Some(message) => cited_op.doing(Action::Delivers(message)),
            None => cited_op,
        }
    }

    /// The entry that a report applies, in words.
    fn content(&self, report: &ApplyReport) -> String {
        match report.kind {
            ApplyKind::Entry(Content::Message(message)) => format!("m{message}"),
            ApplyKind::Entry(Content::Command(text)) => quoted(self.texts[text as usize]),
            _ => "an entry without content".to_owned(),
        }
    }

    /// The state hash of a report, shortened; empty if it has none.
    fn state(&self, report: &ApplyReport) -> String {
        report.state.map(|text| shortened(self.texts[text as usize])).unwrap_or_default()
    }
}

/// The broadcast message that a report applies, if it names one.
fn message_of(report: &ApplyReport) -> Option<Message> {
    if let ApplyKind::Entry(Content::Message(message)) = report.kind { Some(message) } else { None }
}

/// The line of a node's last report, not counting its starts.
fn last_report_line(node: Node, end: &HistoryEnd<'_>) -> Option<u64> {
    let reports = end.ledger.applied.nodes.get(&node)?;
    reports.iter().rfind(|report| report.kind != ApplyKind::Start).map(|report| report.at.index)
}

/// Whether lines about applied entries had to be skipped when the text logs were read.
fn has_skipped_lines(end: &HistoryEnd<'_>) -> bool {
    end.ledger.logs.skipped("deliver").is_some()
}
