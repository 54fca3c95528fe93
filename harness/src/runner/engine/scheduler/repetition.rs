//! Decides whether an attempt at a plan is repeated, and beside how many other runs. [`Policy`] has the ways in which
//! commands differ.

use std::time::Duration;

use crate::host::limits::Limit;
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};

/// How many other runs may share the host with an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Concurrency {
    Any,
    Fewer,
    Alone,
}

/// What follows an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Keep,
    Repeat(Concurrency),
    /// The plan has tested nothing, and another one may take its place.
    ReplacePlan,
}

/// One run of a plan, as far as it decides what follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub outcome: RunOutcome,
    /// Whether the host was late.
    pub is_late: bool,
    /// Whether the attempt ended before its plan did.
    pub is_aborted: bool,
    /// Whether another attempt, or another plan, would be of no use or would hide something.
    pub is_final: bool,
    /// The limit of the host that can explain all that is wrong with it.
    pub limit: Option<Limit>,
    /// Whether the system failed to start while all processors were busy.
    pub was_host_busy: bool,

    /// The concurrency that the attempt was granted. The scheduler fills in this field and those below it.
    pub concurrency: Concurrency,
    /// Whether another attempt ran at any time during it.
    pub had_concurrent_runs: bool,
    /// Whether the attempt was stopped to keep the others within a limit.
    pub was_preempted: bool,
    /// Whether the system failed to start beside other runs on a busy host, before any start had shown what the system
    /// needs.
    pub is_crowded_start: bool,
}

/// When a command repeats a run. Each one repeats a run that a limit of the host may have broken beside others, and
/// none repeats a doubt, which that would bury.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// The concurrency of each repetition of a run that has no verdict because the host was late.
    late: &'static [Concurrency],
    /// How often a run is repeated that temblor could not make, or that missed a planted bug.
    breakdowns: usize,
    /// How many plans a run may draw until one tests something.
    pub plans: u64,
}

impl Policy {
    /// For an exploration, and the replays and retries of a failure, which count their own tries.
    pub(crate) const ONCE: Self = Self { late: &[], breakdowns: 0, plans: 1 };
    /// For `temblor run`. Only a run that is alone shows whether its own plan made the host late.
    pub(crate) const RUNS: Self = Self { late: &[Concurrency::Any, Concurrency::Alone], ..Self::ONCE };
    pub(crate) const CAMPAIGN: Self = Self { breakdowns: 2, plans: 3, ..Self::RUNS };
    /// A search fills the host on purpose, so a late run would be late again beside others.
    pub(crate) const SEARCH: Self = Self { late: &[Concurrency::Alone], ..Self::CAMPAIGN };
    pub(crate) const SHRINK: Self = Self { late: &[Concurrency::Fewer, Concurrency::Alone], ..Self::ONCE };
    /// Other tests may leave a `Check` no time, and it can't stop them.
    pub(crate) const CHECK: Self = Self { late: &[Concurrency::Any; 4], ..Self::ONCE };
}

impl Attempt {
    pub(crate) fn new(outcome: RunOutcome) -> Self {
        Self {
            outcome,
            is_late: false,
            is_aborted: false,
            is_final: false,
            limit: None,
            was_host_busy: false,
            concurrency: Concurrency::Any,
            had_concurrent_runs: false,
            was_preempted: false,
            is_crowded_start: false,
        }
    }

    /// Whether our other runs may have broken this attempt. A stopped run is still judged, and keeps a violation of its
    /// own.
    pub(crate) fn is_excused_by_limit(&self) -> bool {
        self.limit.is_some() && self.had_concurrent_runs || self.was_preempted && self.outcome != RunOutcome::Failed
    }

    /// Whether temblor failed to make the run, or the run missed a planted bug.
    fn is_breakdown(&self) -> bool {
        self.outcome == RunOutcome::NoVerdict(Doubt::Harness) || self.outcome.gap() == Some(Gap::PlantedBug)
    }

    /// Whether repeating this attempt uses up one of the repetitions that a policy allows.
    fn uses_up_repetition(&self) -> bool {
        !self.is_excused_by_limit() && !self.is_crowded_start
    }
}

/// What follows the last of these attempts at one plan, if another may start for this much longer.
pub(crate) fn next(policy: &Policy, attempts: &[Attempt], time_left: Duration) -> Next {
    let Some((last, earlier)) = attempts.split_last() else { return Next::Repeat(Concurrency::Any) };
    if last.is_excused_by_limit() {
        // Fewer runs fit from now on, which is usually enough for one that was only preempted.
        let is_first_stop = last.limit.is_none() && !earlier.iter().any(Attempt::is_excused_by_limit);
        return Next::Repeat(if is_first_stop { Concurrency::Any } else { Concurrency::Alone });
    }
    if matches!(last.outcome, RunOutcome::Ok | RunOutcome::Failed | RunOutcome::Expected) {
        return Next::Keep;
    }
    if last.is_crowded_start {
        return Next::Repeat(Concurrency::Alone);
    }
    if time_left.is_zero() || last.is_final {
        return Next::Keep;
    }

    // Otherwise the policy decides, by the reason and by the repetitions so far.
    let repeated = repetitions_like(last, earlier);
    let concurrency = match last.outcome {
        _ if last.is_breakdown() => (repeated < policy.breakdowns).then_some(&Concurrency::Any),
        RunOutcome::Untested(_) if policy.plans > 1 => return Next::ReplacePlan,
        RunOutcome::NoVerdict(Doubt::Unchecked) if last.is_late => policy.late.get(repeated),
        RunOutcome::NoVerdict(Doubt::Host) => policy.late.get(repeated),
        _ => None,
    };
    concurrency.map_or(Next::Keep, |concurrency| Next::Repeat(*concurrency))
}

/// How many of the earlier attempts have used up a repetition of the kind that the last one needs.
fn repetitions_like(last: &Attempt, earlier: &[Attempt]) -> usize {
    earlier
        .iter()
        .filter(|attempt| attempt.uses_up_repetition() && attempt.is_breakdown() == last.is_breakdown())
        .count()
}

/// The class of a run, from that of its last attempt. A late host is no excuse for a plan that has had all its
/// repetitions.
pub(crate) fn final_class(policy: &Policy, attempts: &[Attempt], class: Class) -> Class {
    let Some((last, earlier)) = attempts.split_last() else { return class };
    let has_had_all_repetitions = !policy.late.is_empty() && repetitions_like(last, earlier) >= policy.late.len();
    if class.outcome != RunOutcome::NoVerdict(Doubt::Host) || !has_had_all_repetitions {
        return class;
    }
    let ending =
        if last.concurrency == Concurrency::Alone { "; its plan was late again when it ran alone" } else { "" };
    Class::new(RunOutcome::NoVerdict(Doubt::Unchecked), format!("{}{ending}", class.why))
}

#[cfg(test)]
mod tests;
