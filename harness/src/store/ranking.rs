//! Orders the violations of a verdict as people should read them: the one that explains the others comes first.

use temblor_checkers::steps::Actor;
use temblor_checkers::table::COMMIT_ON_QUORUM;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Standing, Step, Verdict, Witness};

/// A witness and its property.
pub(crate) type Violation<'v> = (&'v PropertyVerdict, &'v Witness);

/// If the same operations break one of these and another property, the other one is more specific.
const LESS_SPECIFIC: &[&str] = &["gap-free-order", "acknowledged-is-charged", "polls-in-order"];
/// The properties that a crash or a lack of service breaks. Other liveness properties are about missing data.
const OUTAGE_PROPERTIES: &[&str] =
    &["survives", "recovers", "majority-serves", "availability", "eventual-leadership", "termination"];

/// The witnesses of all broken promises. Consequences come last. Of the others, the one that was complete first comes
/// first.
pub fn violations(verdict: &Verdict) -> Vec<Violation<'_>> {
    let broken = || verdict.properties.iter().filter(|property| is_broken(property));
    let breaks_total_order = broken().any(|property| property.property == "total-order");
    let less_specific_order = less_specific_order(verdict);

    let mut all: Vec<Violation<'_>> =
        broken().flat_map(|property| property.witnesses.iter().map(move |witness| (property, witness))).collect();
    all.sort_by_key(|(property, witness)| {
        let name = property.property.as_str();
        // If total order is broken, two swapped messages also have different positions, which breaks `gap-free-order`.
        let is_swap = name == "gap-free-order" && witness.shape == "swap";
        ReadingOrder {
            needs_virtual_time: name == COMMIT_ON_QUORUM,
            is_consequence: witness.consequence_of.is_some() || is_swap && breaks_total_order,
            last_index: last_index(witness),
            is_less_specific: name == less_specific_order || LESS_SPECIFIC.contains(&name),
        }
    });
    all
}

/// The sort key of a violation. Earlier fields take precedence, and `false` comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReadingOrder {
    /// Such a property goes last, so that a failure has the same name on real processes, where it isn't checked.
    needs_virtual_time: bool,
    is_consequence: bool,
    /// The op with which the witness was complete.
    last_index: Option<u64>,
    is_less_specific: bool,
}

fn last_index(witness: &Witness) -> Option<u64> {
    witness.steps.iter().map(|step| step.index).max()
}

/// Which of FIFO order and causal order says less about this run. FIFO order is a part of causal order, and is more
/// specific if the first causal violation involves only one sender.
fn less_specific_order(verdict: &Verdict) -> &'static str {
    let causal_order =
        verdict.properties.iter().filter(|property| is_broken(property) && property.property == "causal-order");
    let first = causal_order.flat_map(|property| &property.witnesses).min_by_key(|witness| last_index(witness));
    if first.is_some_and(has_two_senders) { "fifo-order" } else { "causal-order" }
}

/// Whether cause and effect in a witness of causal order have different senders. It begins at the sender of the cause,
/// and goes on at the sender of the effect.
fn has_two_senders(witness: &Witness) -> bool {
    let mut actors = witness.steps.iter().map(Step::actor).filter(|actor| *actor != Actor::Nemesis);
    matches!((actors.next(), actors.next()), (Some(Actor::Node(first)), Some(Actor::Node(second))) if first != second)
}

/// The broken promises, in the order of [`violations`].
pub(crate) fn broken(verdict: &Verdict) -> Vec<&PropertyVerdict> {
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
pub(crate) fn names(verdict: &Verdict) -> String {
    broken(verdict).into_iter().map(|property| property.property.as_str()).collect::<Vec<_>>().join(", ")
}

/// Whether a promise was broken.
pub(crate) fn is_broken(property: &PropertyVerdict) -> bool {
    property.judgement == Judgement::Invalid && property.standing == Standing::Promised
}

/// Whether a violation of this property is a crash or an outage. Anomalies, such as wrong or lost data, are worse.
pub(crate) fn is_outage(property: &str) -> bool {
    OUTAGE_PROPERTIES.contains(&property)
}
