//! Replicas agree: once the faults and the load are over, all correct members of a part come to have the same copy of
//! it.
//!
//! This is the convergence of eventual consistency (Kleppmann's lectures, section 7.3), checked on each node's own
//! copy. `copies/rules.rs` says when a difference is final.
//!
//! In each [`Round`] of the comparison, every node reports its [`PartCopy`] of each part, such as a shard, that it
//! holds. The ledger has rounds from the start of the run and from its end. This file checks the latter, and explains
//! each [`Disagreement`].

use std::collections::BTreeSet;

use serde_json::Value;

use crate::copies::{DifferencePath, Disagreement, DisagreementKind, PartCopy, Round, differing_fields};
use crate::ledger::faults::Moment;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, Note, Property, listed};
use crate::steps::Details;
use crate::tally::{Tally, ViolationKind};
use crate::text::{excerpt, seconds, shortened};

/// How many of a copy's differing fields an op of a witness quotes.
const FIELDS_SHOWN: usize = 4;
/// How many nodes a witness shows.
const NODES_SHOWN: usize = 9;

struct ReplicasAgree;

/// A checker of `replicas-agree`.
pub(crate) fn replicas_agree() -> Box<dyn Property> {
    Box::new(ReplicasAgree)
}

impl Property for ReplicasAgree {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let copies = &end.ledger.copies;
        if copies.has_dropped {
            let why = "a line about the replicas' copies is invalid, or there are more than temblor can compare";
            return Finding::empty().unknown_if_held(Some(why));
        }
        // `closed` is the line that ends the last round. Without it, a comparison that has begun is unknown.
        let Some(closed) = copies.end.closed else {
            let has_begun =
                [&copies.start, &copies.end].iter().any(|occasion| !occasion.comparison.rounds().is_empty());
            let why = "the run ended before the replicas had been compared";
            return Finding::empty().unknown_if_held(has_begun.then_some(why));
        };

        // Leave out the answers of unknown and faulty nodes.
        let comparison =
            copies.end.comparison.without(|name| end.names.find(name).is_none_or(|node| end.ledger.faulty(node)));
        let last_round = comparison.rounds().last().expect("a round has closed the comparison");
        let mut disagreements = comparison.disagreements();

        // If the harness or a node waited long for a processor, only a divergence is certain, because a starved replica
        // looks stuck.
        let mut doubt = None;
        if let Some(late_us) = copies.end.late_us {
            if disagreements.iter().any(|disagreement| disagreement.kind == DisagreementKind::Diverged) {
                disagreements.retain(|disagreement| disagreement.kind == DisagreementKind::Diverged);
            } else {
                doubt = Some(format!("the harness or a node waited {} ms for a processor", late_us.div_ceil(1_000)));
            }
        }

        // The violations are to be shown side by side, each with a witness.
        let mut tally = Tally::keeping_all();
        for disagreement in &disagreements {
            let witness = Witness { disagreement, round: last_round, closed, within_ns: comparison.within_ns(), end };
            tally.add(None, ViolationKind::Independent, closed.index, || witness.proof());
        }

        // Copies that neither agree nor prove a violation make the result unknown.
        let obstacle = if disagreements.is_empty() { comparison.obstacle() } else { None };
        let exercised = last_round.parts().into_iter().filter(|part| is_tested(part, last_round, end)).count() as u64;
        let finding = Finding::of_safety(tally, exercised).unknown_if_violated(doubt).unknown_if_held(obstacle);
        Finding { note: excused_nodes_note(last_round).map(Note::Excused), ..finding }
    }
}

/// Whether a part tests the property: it has several copies, and one of them has changed during the run.
fn is_tested(part: &str, round: &Round, end: &HistoryEnd<'_>) -> bool {
    let holders = round.holders(part);
    holders.len() >= 2 && holders.iter().any(|(node, copy)| end.ledger.copies.has_changed(node, copy))
}

/// Names the nodes that were not fully compared and are `excused`: a disk fault allows them to stop working.
fn excused_nodes_note(round: &Round) -> Option<String> {
    let nodes =
        Vec::from_iter(round.excused.iter().filter(|node| !is_fully_compared(node, round)).map(|node| shortened(node)));
    (!nodes.is_empty()).then(|| format!("without {}, which may stay behind after a disk fault", listed(nodes)))
}

/// Whether a node has reported copies, and all of them were compared.
fn is_fully_compared(node: &str, round: &Round) -> bool {
    let Some(parts) = round.answers.get(node) else { return false };
    !parts.is_empty() && parts.keys().all(|part| round.holders(part).iter().any(|(holder, _)| *holder == node))
}

/// A violation, with the last round.
struct Witness<'a> {
    disagreement: &'a Disagreement,
    round: &'a Round,
    /// The line of the history that ends the last round.
    closed: Moment,
    /// The time that the replicas had to agree.
    within_ns: u64,
    end: &'a HistoryEnd<'a>,
}

impl Witness<'_> {
    /// Builds the witness.
    fn proof(&self) -> Proof {
        let Disagreement { part, kind, .. } = self.disagreement;
        let [reference, outlier] = self.reference_and_outlier();
        let pair = [reference, outlier].into_iter().filter_map(|node| self.round.copy(node, part));
        let fields = if *kind == DisagreementKind::Members { BTreeSet::new() } else { differing_fields(pair) };

        // Show the other nodes' copies first, and end with the two that disagree.
        let others = self.round.answers.keys().map(String::as_str).filter(|node| ![reference, outlier].contains(node));
        let mut shown =
            Vec::from_iter(others.filter(|node| self.round.copy(node, part).is_some()).take(NODES_SHOWN - 2));
        shown.extend([reference, outlier]);
        let mut cited_ops = Vec::from_iter(shown.iter().filter_map(|node| self.cited_op(node, &fields)));

        let fact = format!("neither {reference} nor {outlier} has come closer for {}", seconds(self.within_ns));
        // Failures with the same shape are told apart by their fields.
        let message = (!fields.is_empty()).then(|| Vec::from_iter(fields.iter().copied()).join(" "));
        let closing_op =
            CitedOp::known(self.closed, "nemesis", "compares the replicas for the last time".to_owned(), fact);
        cited_ops.push(closing_op.with_details(Details { message, ..Details::default() }));

        Proof {
            sentence: self.sentence([reference, outlier], &fields),
            cited_ops,
            nodes: shown.iter().rev().filter_map(|node| self.end.names.find(node)).collect(),
            messages: Vec::new(),
            shape: kind.name(),
            consequence_of: None,
        }
    }

    /// The two nodes that disagree. The second is the outlier, which is blamed: it lacks the part or is stuck, or else
    /// has the copy that fewer nodes share.
    fn reference_and_outlier(&self) -> [&str; 2] {
        let Disagreement { part, kind, nodes: [one, other] } = self.disagreement;
        let content = |node: &str| self.round.copy(node, part).map(|copy| (&copy.state, &copy.members));
        let sharing = |node: &str| self.round.answers.keys().filter(|peer| content(peer) == content(node)).count();

        // Without numeric positions, we can't tell which of two nodes is the stuck one.
        let has_positions = self.round.copy(other, part).is_some_and(|copy| copy.position.is_number());
        let is_other_to_blame = content(other).is_none() || *kind == DisagreementKind::Stuck && has_positions;
        if !is_other_to_blame && sharing(one) < sharing(other) { [other, one] } else { [one, other] }
    }

    /// States the disagreement in one sentence. `fields` are those in which the two copies differ.
    fn sentence(&self, [reference, outlier]: [&str; 2], fields: &BTreeSet<&str>) -> String {
        let Disagreement { part, kind, .. } = self.disagreement;
        let name = shortened(part);
        let reference_copy = self.round.copy(reference, part).expect("the first node holds the part");
        let Some(outlier_copy) = self.round.copy(outlier, part) else {
            return format!("{outlier} lacks {name}, although {reference} has it and both are members");
        };

        // Name all differing fields, but quote only the first.
        let field_names = listed(fields.iter().map(|field| shortened(field)).collect());
        let first_field = fields.first().copied().unwrap_or_default();
        let path = self.quoted_path(first_field);
        let [at_outlier, at_reference] =
            [outlier_copy, reference_copy].map(|copy| value_excerpt(copy, first_field, &path));
        let values =
            format!("{}{path} is {at_outlier} on {outlier}, but {at_reference} on {reference}", shortened(first_field));

        match kind {
            DisagreementKind::Members => {
                format!(
                    "{outlier} and {reference} disagree about the members of {name}: {} and {}",
                    members(outlier_copy),
                    members(reference_copy)
                )
            }
            DisagreementKind::Diverged => {
                format!("{outlier} has diverged from {reference} in {field_names} of {name}: {values}")
            }
            DisagreementKind::Stuck => {
                format!("{outlier} is stuck, and differs from {reference} in {field_names} of {name}: {values}")
            }
        }
    }

    /// The path within a field to quote: the whole field, unless its excerpts would end before they differ.
    fn quoted_path(&self, field: &str) -> DifferencePath {
        match self.reference_and_outlier().map(|node| field_of(self.round.copy(node, &self.disagreement.part)?, field))
        {
            [Some(reference), Some(outlier)] if excerpt(reference) == excerpt(outlier) => {
                DifferencePath::between(reference, outlier)
            }
            _ => DifferencePath::default(),
        }
    }

    /// The op of the witness that shows a node's copy; `None` if the node has never reported the part.
    fn cited_op(&self, node: &str, fields: &BTreeSet<&str>) -> Option<CitedOp> {
        let part = &self.disagreement.part;
        let at = self.end.ledger.copies.line(node, part)?;
        let name = shortened(part);
        let Some(copy) = self.round.copy(node, part) else {
            return Some(CitedOp::known(at, node, format!("no longer holds {name}"), "it is still a member"));
        };

        let position = (!copy.position.is_null()).then(|| format!("position {}", excerpt(&copy.position)));
        let values = fields.iter().take(FIELDS_SHOWN).map(|field| {
            let path = self.quoted_path(field);
            format!("{}{path} = {}", shortened(field), value_excerpt(copy, field, &path))
        });
        let listing = fields.is_empty().then(|| format!("members {}", members(copy)));
        let fact = Vec::from_iter(position.into_iter().chain(values).chain(listing)).join(", ");
        Some(CitedOp::known(at, node, format!("reports its copy of {name}"), fact))
    }
}

/// A field of a copy's state. A state that is not an object counts as a single field.
fn field_of<'c>(copy: &'c PartCopy, field: &str) -> Option<&'c Value> {
    match &copy.state {
        Value::Object(fields) => fields.get(field),
        state => Some(state),
    }
}

/// What a copy has at this path of a field, for a witness.
fn value_excerpt(copy: &PartCopy, field: &str, path: &DifferencePath) -> String {
    field_of(copy, field).and_then(|value| path.follow(value)).as_ref().map_or("missing".to_owned(), excerpt)
}

/// The members that a copy lists, for a witness.
fn members(copy: &PartCopy) -> String {
    let names = Vec::from_iter(copy.members.iter().take(NODES_SHOWN).map(|member| shortened(member)));
    format!("[{}{}]", names.join(", "), if copy.members.len() > NODES_SHOWN { ", ..." } else { "" })
}
