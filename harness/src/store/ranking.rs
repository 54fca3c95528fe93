//! Orders the violations of a verdict as people should read them: the one that explains the others comes first.

use temblor_checkers::steps::Actor;
use temblor_checkers::table::COMMIT_ON_QUORUM;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Standing, Step, Verdict, Witness};

use crate::host::sort::SortCold;

/// A witness and its property.
pub type Violation<'v> = (&'v PropertyVerdict, &'v Witness);

/// If the same operations break one of these and another property, the other one is more specific.
const LESS_SPECIFIC: &[&str] = &["gap-free-order", "acknowledged-is-charged", "polls-in-order"];
/// The properties that a crash or a lack of service breaks. Other liveness properties are about missing data.
const OUTAGE_PROPERTIES: &[&str] =
    &["survives", "recovers", "majority-serves", "availability", "eventual-leadership", "termination"];

/// The witnesses of all broken promises. Consequences come last. Of the others, the one that was complete first comes
/// first.
pub fn violations(verdict: &Verdict) -> Vec<Violation<'_>> {
    let broken = || verdict.properties.iter().filter(|property| is_broken(property));
    let has_no_order = broken().any(|property| property.property == "total-order");
    // FIFO order is a part of causal order. It is more specific if the first violation needs no message from another
    // node.
    let last_index = |witness: &Witness| witness.steps.iter().map(|step| step.index).max();
    let causal =
        broken().filter(|property| property.property == "causal-order").flat_map(|property| &property.witnesses);
    let is_causal = causal.min_by_key(|witness| last_index(witness)).is_some_and(has_two_senders);
    let less_specific_order = if is_causal { "fifo-order" } else { "causal-order" };
    let mut all: Vec<Violation<'_>> =
        broken().flat_map(|property| property.witnesses.iter().map(move |witness| (property, witness))).collect();
    all.sort_cold_by_key(|(property, witness)| {
        // Two messages in different orders also have different numbers.
        let is_swap = property.property == "gap-free-order" && witness.shape == "swap";
        let is_consequence = witness.consequence_of.is_some() || is_swap && has_no_order;
        // A failure keeps its name on real processes, where this one is not judged.
        let is_of_quorum = property.property == COMMIT_ON_QUORUM;
        (
            is_of_quorum,
            is_consequence,
            last_index(witness),
            property.property == less_specific_order || LESS_SPECIFIC.contains(&property.property.as_str()),
        )
    });
    all
}

/// Whether cause and effect in a witness of causal order have different senders. It begins at the sender of the cause,
/// and goes on at the sender of the effect.
fn has_two_senders(witness: &Witness) -> bool {
    let mut actors = witness.steps.iter().map(Step::actor).filter(|actor| *actor != Actor::Nemesis);
    matches!((actors.next(), actors.next()), (Some(Actor::Node(first)), Some(Actor::Node(second))) if first != second)
}

/// The broken promises, in the order of [`violations`].
pub fn broken(verdict: &Verdict) -> Vec<&PropertyVerdict> {
    let mut broken: Vec<&PropertyVerdict> = Vec::new();
    let without_witness = verdict.properties.iter().filter(|property| is_broken(property));
    for property in violations(verdict).into_iter().map(|(property, _)| property).chain(without_witness) {
        if !broken.iter().any(|known| known.property == property.property) {
            broken.push(property);
        }
    }
    broken
}

/// The names of the broken promises, for a sentence.
pub fn names(verdict: &Verdict) -> String {
    broken(verdict).into_iter().map(|property| property.property.as_str()).collect::<Vec<_>>().join(", ")
}

/// Whether a promise was broken.
pub fn is_broken(property: &PropertyVerdict) -> bool {
    property.judgement == Judgement::Invalid && property.standing == Standing::Promised
}

/// Whether a violation of this property is a crash or an outage. Anomalies, such as wrong or lost data, are worse.
pub(crate) fn is_outage(property: &str) -> bool {
    OUTAGE_PROPERTIES.contains(&property)
}
