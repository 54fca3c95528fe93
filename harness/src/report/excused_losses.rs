//! Runs that pass only because dequeues without a reply may have taken the missing elements of a queue.

use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};

use crate::host::text::counted;

/// Where this property holds, it has a reason only if elements are missing.
const PROPERTY: &str = "acknowledged-survives";

/// The sentence that qualifies such a run's OK; `None` for any other run.
pub(crate) fn of_run(verdict: &Verdict) -> Option<String> {
    let property = verdict.properties.iter().find(|property| property.property == PROPERTY)?;
    let has_held = property.standing == Standing::Promised && property.judgement == Judgement::Valid;
    if verdict.outcome != Outcome::Clean || !has_held {
        return None;
    }
    Some(format!("{PROPERTY} is not proven: {}", property.reason.as_ref()?))
}

/// The line for a summary with so many such runs, if there are any.
pub(crate) fn of_runs(runs: u64) -> Option<String> {
    (runs > 0).then(|| {
        format!(
            "{PROPERTY} is not proven in {}: elements are missing, and only dequeues without a reply excuse them",
            counted(runs, "run", "runs")
        )
    })
}
