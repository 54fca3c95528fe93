//! The shape of a failure distinguishes failures of the same property.
//!
//! Two plans for the same bug differ in times and numbers, and often in nodes. But they share the shape of the
//! violation (a gap, a swap) and the kinds of faults in the smallest plan.

use std::collections::BTreeSet;

use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Kind, Plan, PlannedFate};

use super::identity::Trouble;
use crate::runner::trial::Failure;

/// The shape of a failure, from its smallest plan: `gap: kill, loss`; without faults `gap`.
pub(crate) fn shape(failure: &Failure, plan: &Plan) -> String {
    let mut needed = BTreeSet::new();
    for fault in &plan.faults {
        match &fault.fault {
            Kind::Bites { frames, .. } => needed.extend(frames.iter().map(|frame| fate(&frame.fate))),
            kind => {
                needed.insert(name_of(kind));
            }
        }
    }
    let needed: Vec<&str> = needed.into_iter().collect();
    if needed.is_empty() { failure.shape.clone() } else { format!("{}: {}", failure.shape, needed.join(", ")) }
}

/// The broad kinds of fault in a plan.
pub(crate) fn needs(plan: &Plan) -> BTreeSet<Trouble> {
    let trouble_of = |kind: &Kind| if kind.is_crash() { Trouble::Crashes } else { trouble(class_of(kind)) };
    plan.faults.iter().map(|fault| trouble_of(&fault.fault)).collect()
}

/// The broad kind of a class of faults.
pub(crate) fn trouble(class: &str) -> Trouble {
    match class {
        "kill" | "disk" | "io" | "version" | "membership" => Trouble::Crashes,
        _ => Trouble::Messages,
    }
}

/// What a fault has done to a frame, in words.
fn fate(fate: &PlannedFate) -> &'static str {
    match fate {
        PlannedFate::LateUs(_) | PlannedFate::AtUs(_) => "a late frame",
        PlannedFate::Lost => "a lost frame",
        PlannedFate::Doubled => "a doubled frame",
    }
}
