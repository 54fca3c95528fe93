//! Which anomalies of a replicated log violate which property, and their witnesses.

use std::collections::BTreeSet;

use crate::ledger::applied::batches::{Batch, NodeStep};
use crate::ledger::applied::comparison::{Anomaly, AnomalyKind, Comparison};
use crate::ledger::applied::{Content, Step, StepKind};
use crate::op::{Message, Node};
use crate::proof::{Point, Proof};
use crate::property::{Ending, Finding};
use crate::steps::Action;
use crate::tally::{Rank, Tally};
use crate::text::{quoted, shortened};

/// The properties that indexes decide alone, without senders.
pub const PROPERTIES: [&str; 7] = [
    "total-order",
    "uniform-total-order",
    "one-order",
    "gap-free-order",
    "state-machine-safety",
    "stable-log",
    "no-duplication",
];

/// Puts the steps of a replicated log into words.
struct Wording<'a> {
    end: &'a Ending<'a>,
    texts: Vec<&'a str>,
}

impl Comparison {
    /// The finding for a property. `plain` is what its checker found without indexes.
    pub fn finding(&self, property: &str, plain: Finding, end: &Ending<'_>) -> Finding {
        let has_violation = plain.tally.count(|_| true) > 0;
        let is_mixed = end.deliveries > end.ledger.applied.entries;
        let lacks_ids =
            || !is_mixed && !self.batches.entries.iter().any(|entry| matches!(entry.content, Content::Message(_)));
        match property {
            "validity" | "no-creation" | "fifo-order" | "causal-order" if lacks_ids() => Finding {
                unknown: Some("no entry has the id of a message".into()),
                ..Finding::of_safety(Tally::new(), 0)
            },
            "agreement" | "uniform-agreement" if !has_violation || plain.doubt.is_some() || lacks_ids() => {
                self.agreement(property == "agreement", plain, end)
            }
            "state-machine-safety" if has_violation => plain,
            _ if PROPERTIES.contains(&property) => {
                let mut finding = self.safety(property, end);
                if is_mixed {
                    finding.unknown = Some("only some deliveries have an index".into());
                }
                finding
            }
            "fifo-order" | "causal-order" if self.unreported.is_some() || !self.disputed.is_empty() => {
                Finding { doubt: Some("it is not known which entries each node's state has".into()), ..plain }
            }
            _ => plain,
        }
    }

    fn safety(&self, property: &str, end: &Ending<'_>) -> Finding {
        let mut tally = Tally::new();
        let mut diverged = BTreeSet::new();
        for (order, anomaly) in (0..).zip(&self.anomalies).filter(|(_, anomaly)| anomaly.violates(property, end)) {
            let nodes = [anomaly.other.node, anomaly.wrong.node];
            // Once replicas differ, all their later hashes do.
            if matches!(anomaly.kind, AnomalyKind::State) && nodes.iter().any(|node| diverged.contains(node)) {
                continue;
            }
            diverged.extend(nodes);
            tally.add(None, Rank::First, order, || anomaly);
        }
        let exercised = match property {
            "stable-log" | "no-duplication" => self.batches.entries.len().saturating_sub(1) as u64,
            _ => self.compared,
        };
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
        if property == "no-duplication" {
            notes[1..].fill(None);
        }
        let wording = Wording::new(end);
        Finding::of_safety(tally.map(|anomaly| wording.proof(anomaly)), exercised).noting(notes)
    }

    /// Agreement by indexes, which also covers entries without a sender or a unique id.
    fn agreement(&self, only_correct: bool, plain: Finding, end: &Ending<'_>) -> Finding {
        let ledger = end.ledger;
        let obliges = |batch: &Batch| !only_correct || !ledger.faulty(batch.node);
        // Later entries may still be on their way.
        let heal = if ledger.logs.summary.settled { None } else { ledger.applied.heal };
        let is_in_time =
            |batch: &Batch| heal.is_none_or(|heal| self.batches.step(batch, usize::MAX).step.at.index < heal);
        let has_early_entries = self.batches.all.iter().any(is_in_time);
        let wording = Wording::new(end);
        let mut tally = Tally::new();
        let mut unknown = None;
        for node in end.correct() {
            if ledger.logs.has_deliveries && !ledger.logs.declares_at("deliver", node) {
                continue;
            }
            let owes = |batch: &Batch| obliges(batch) && (is_in_time(batch) || !has_early_entries);
            let Some(entry) = self.first_lacking(node, ledger, owes) else { continue };
            let last_line = ledger
                .applied
                .nodes
                .get(&node)
                .and_then(|steps| steps.iter().rfind(|step| step.kind != StepKind::Start))
                .map(|step| step.at.index);
            let may_lack_lines = ledger.logs.get(node).is_some_and(|log| log.is_unflushed || log.last_cut > last_line);
            let proof = wording.lacking(node, entry);
            if ledger.logs.gaps.is_after(node, last_line.unwrap_or(0)) {
                unknown = Some(format!("{}, as far as its log shows; it lacks lines", proof.sentence));
            } else if may_lack_lines || !has_early_entries {
                unknown = Some(format!(
                    "{}, as far as its log shows; its last lines may be lost or unflushed",
                    proof.sentence
                ));
            } else {
                tally.add(None, Rank::First, entry.step.index, || proof);
            }
        }
        if tally.count(|_| true) == 0 && plain.doubt.is_some() && plain.tally.count(|_| true) > 0 {
            return plain;
        }
        let finding = end.finding_of_liveness(tally, plain.exercised.max(self.compared));
        // A snapshot is known by its index here, so unreported entries in it raise no doubt.
        Finding { doubt: end.excuse().map(Into::into), ..finding }.or_unknown(unknown)
    }
}

impl Anomaly {
    fn violates(&self, property: &str, end: &Ending<'_>) -> bool {
        let is_of_one_node = self.other.node == self.wrong.node;
        let are_correct = !end.ledger.faulty(self.other.node) && !end.ledger.faulty(self.wrong.node);
        match (self.kind, property) {
            (AnomalyKind::Repeated, "gap-free-order") => end.ledger.logs.skipped("deliver").is_none(),
            (AnomalyKind::Repeated | AnomalyKind::Duplicate, _) => property == "no-duplication",
            (_, "no-duplication") => false,
            (AnomalyKind::Gap(_) | AnomalyKind::ShortBatch, _) if end.ledger.logs.skipped("deliver").is_some() => false,
            (AnomalyKind::Gap(_), _) => ["gap-free-order", "stable-log"].contains(&property),
            (AnomalyKind::Fork | AnomalyKind::ShortBatch, "stable-log") => is_of_one_node,
            (_, "total-order") => are_correct,
            _ => true,
        }
    }
}

impl<'a> Wording<'a> {
    fn new(end: &'a Ending<'a>) -> Self {
        Self { end, texts: end.ledger.applied.texts() }
    }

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
        let mut points = vec![self.point(other, facts[0]), self.point(wrong, facts[1])];
        if let AnomalyKind::Gap(step) = kind {
            points.insert(1, self.point(NodeStep { node: wrong.node, step }, "its last step before the gap"));
        }
        let mut messages: Vec<Message> = [other, wrong].iter().filter_map(|step| message(&step.step)).collect();
        messages.dedup();
        Proof {
            sentence: self.sentence(anomaly),
            points,
            nodes: vec![wrong.node, other.node],
            messages,
            shape,
            consequence_of: None,
        }
    }

    fn sentence(&self, &Anomaly { kind, other, wrong }: &Anomaly) -> String {
        let [first, second] = [other, wrong].map(|step| self.end.name(step.node));
        let [first_entry, second_entry] = [other, wrong].map(|step| self.content(&step.step));
        let [first_index, index] = [other, wrong].map(|step| step.step.index);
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
                self.state(&other.step),
                self.state(&wrong.step)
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

    fn is_skipped_by_most(&self, index: u64) -> bool {
        self.end.ledger.comparison.as_ref().is_some_and(|comparison| comparison.skipped_by_most.contains_key(&index))
    }

    fn lacking(&self, node: Node, entry: NodeStep) -> Proof {
        let name = self.end.name(node);
        let applied = format!("{} at index {}", self.content(&entry.step), entry.step.index);
        let last = self.end.last_point(format!("{name} has neither applied it nor got it in a snapshot"));
        Proof {
            sentence: format!("{} applied {applied}, but {name} never did", self.end.name(entry.node)),
            points: vec![
                self.point(entry, "every correct node must apply it too"),
                last.about(self.end.listed_nodes([node])),
            ],
            nodes: vec![node, entry.node],
            messages: message(&entry.step).into_iter().collect(),
            shape: "behind",
            consequence_of: None,
        }
    }

    fn point(&self, NodeStep { node, step }: NodeStep, fact: &str) -> Point {
        let what = match step.kind {
            StepKind::Snapshot => format!("installs a snapshot through index {}", step.index),
            StepKind::State => format!("has the state {} at index {}", self.state(&step), step.index),
            _ => format!("applies {} at index {}", self.content(&step), step.index),
        };
        let point = Point::known(step.at, self.end.name(node), what, fact);
        match message(&step) {
            Some(message) => point.doing(Action::Delivers(message)),
            None => point,
        }
    }

    fn content(&self, step: &Step) -> String {
        match step.kind {
            StepKind::Entry(Content::Message(message)) => format!("m{message}"),
            StepKind::Entry(Content::Command(text)) => quoted(self.texts[text as usize]),
            _ => "an entry without content".to_owned(),
        }
    }

    fn state(&self, step: &Step) -> String {
        step.state.map(|text| shortened(self.texts[text as usize])).unwrap_or_default()
    }
}

fn message(step: &Step) -> Option<Message> {
    if let StepKind::Entry(Content::Message(message)) = step.kind { Some(message) } else { None }
}
