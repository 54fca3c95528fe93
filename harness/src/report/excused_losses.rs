//! Wording for runs that pass only because a loss was excused, or because a delivery was never demanded.

use temblor_checkers::verdict::{Judgement, Outcome, PropertyVerdict, Standing, Verdict};

use crate::host::text::{counted, listed};

/// If this property held and still has a `reason`, then elements are missing that dequeues without a reply may have
/// taken.
const QUEUE_PROPERTY: &str = "acknowledged-survives";

/// The sentence that qualifies the OK of a run with an unproven promise; `None` for any other run.
pub(crate) fn of_run(verdict: &Verdict) -> Option<String> {
    if verdict.outcome != Outcome::Clean {
        return None;
    }
    let promised = verdict.properties.iter().filter(|property| property.standing == Standing::Promised);
    let unproven = Vec::from_iter(promised.filter_map(|property| Some((&*property.property, excuse(property)?))));

    let (_, why) = unproven.first()?;
    let verb = if unproven.len() == 1 { "is" } else { "are" };
    Some(format!("{} {verb} not proven: {why}", listed(unproven.iter().map(|(name, _)| *name))))
}

/// Why a property that held is not proven, if it isn't.
fn excuse(property: &PropertyVerdict) -> Option<&str> {
    if property.property == QUEUE_PROPERTY && property.judgement == Judgement::Valid {
        return property.reason.as_deref();
    }
    property.unproven()
}

/// The line for a summary in which this many runs have an unproven promise, if any have.
pub(crate) fn of_runs(runs: u64) -> Option<String> {
    (runs > 0).then(|| {
        format!(
            "a promise is not proven in {}: a loss had to be excused, or nothing fresh was sent",
            counted(runs, "run", "runs")
        )
    })
}
