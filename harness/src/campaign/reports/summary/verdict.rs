//! Decides the exit code of a campaign, and the reasons for it.
//!
//! `Summary::new` calls `decide` last. It reads the summary's counts, failures, regressions and matrix, and
//! fills in its `reasons`. Each reason comes with an exit code, and the worst one counts.

use super::cells::has_all_shards;
use super::failed_starts::{Schedule, start_problems};
use super::{CellSummary, Summary, any_workload};
use crate::campaign::records::entries::Runs;
use crate::campaign::records::identity::without_workload;
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::record::RetryOutcome;
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::earlier::others;
use crate::campaign::reports::coverage::unevaluated;
use crate::campaign::reports::explored;
use crate::host::exit::Exit;
use crate::host::text::{counted, listed};
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::runner::engine::tally::{Objection, Tally};

/// The most combinations to name.
const NAMED_MAX: usize = 3;

impl Summary {
    /// The exit code, and the reasons for it.
    pub(super) fn decide(&mut self, runs: &[Runs<'_>], schedule: &Schedule<'_>) -> Exit {
        let mut exit = Exit::Clean;
        let mut reasons = Vec::new();
        let mut add_reason = |worse: Exit, reason: String| {
            exit = exit.worst(worse);
            reasons.push(reason);
        };
        let counted_runs =
            |count: u64, what: &str| format!("{count} {} {what}", if count == 1 { "run" } else { "runs" });

        if !self.failures.is_empty() || self.runs_with(RunMark::Violation) > 0 {
            add_reason(Exit::Violation, self.violations_in_words());
        }

        // Regressions without a result.
        let unclear =
            Vec::from_iter(self.regressions.iter().filter(|regression| regression.outcome == RetryOutcome::Unclear));
        for alike in unclear.chunk_by(|one, other| one.why == other.why) {
            let names = listed(alike.iter().map(|regression| regression.name.as_str()));
            add_reason(Exit::Inconclusive, format!("{names} could not be tried again: {}", alike[0].why));
        }
        let untried = others(&self.regressions, &self.failures)
            .filter(|regression| regression.outcome == RetryOutcome::Untried)
            .count();
        if untried > 0 {
            let those = counted(untried, "regression was", "regressions were");
            add_reason(Exit::Inconclusive, format!("{those} not tried again"));
        }

        // The runs as a whole: an interrupt, and too many that proved nothing.
        let interrupted = self.here.ended.last().and_then(|ended| ended.interrupted.as_ref());
        if let Some(signal) = interrupted {
            add_reason(Exit::Inconclusive, format!("interrupted by {signal}"));
        }
        for objection in tally_of(runs).objections() {
            let example = match objection {
                // Violations are reported above, and starts below, for each system.
                Objection::Violations(_) | Objection::Starts(_) => continue,
                Objection::NoRun if !self.failures.is_empty() => continue,
                Objection::NoRun | Objection::NothingTested | Objection::TooLittle | Objection::Untested { .. }
                    if interrupted.is_some() =>
                {
                    continue;
                }
                // Another shard may test the promise.
                Objection::Untested { .. } if !has_all_shards(schedule.shards) => continue,
                Objection::NotExecuted(_) => first_reason(runs, Doubt::Harness),
                Objection::NoVerdict(_) => first_reason(runs, Doubt::Unchecked),
                Objection::TooManyLate(_) => first_reason(runs, Doubt::Host),
                _ => String::new(),
            };
            add_reason(objection.exit(), format!("{objection}{example}"));
        }

        // Planted bugs that were missed.
        for canary in self.canaries.iter().filter(|canary| !canary.found) {
            let text = format!("temblor missed the planted bug {} in {}", canary.bug, canary.executor);
            add_reason(Exit::Inconclusive, text);
        }
        if self.runs_with(RunMark::Missed) > 0 {
            add_reason(Exit::Inconclusive, counted_runs(self.runs_with(RunMark::Missed), "missed a planted bug"));
        }

        // Systems, cells, faults and assertions that were not tested.
        for (worse, reason) in self.failed_starts(runs, schedule) {
            add_reason(worse, reason);
        }
        for reason in self.coverage_gaps(interrupted.is_some()) {
            add_reason(Exit::Inconclusive, reason);
        }

        // Runs that are missing.
        if let Some(cells) = first_few(&self.without_run) {
            add_reason(Exit::Inconclusive, format!("{cells} never ran"));
        }
        if let Some(asked) = self.asked.filter(|asked| *asked > self.finished && interrupted.is_none()) {
            add_reason(Exit::Inconclusive, format!("{} of {asked} runs are missing", asked - self.finished));
        }

        self.reasons = reasons;
        exit
    }

    /// The number of runs with this mark.
    fn runs_with(&self, mark: RunMark) -> u64 {
        self.runs.get(mark.name()).copied().unwrap_or(0)
    }

    /// How many runs had a violation or, for an exploration, how many states were tried.
    fn violations_in_words(&self) -> String {
        let runs = counted(self.finished, "run", "runs");
        let violations = self.runs_with(RunMark::Violation);
        match (self.finished, explored::of_all(self)) {
            (0, _) => "only regressions ran".to_owned(),
            (_, Some(explored)) => crate::campaign::records::reached::in_brief(&explored),
            _ if violations == 0 => format!("apart from retries, 0 of {runs} had a violation"),
            _ => format!("{violations} of {runs} had a violation"),
        }
    }

    /// The reasons for the cells, faults and assertions that were not tested.
    fn coverage_gaps(&self, is_interrupted: bool) -> Vec<String> {
        let mut reasons = self.untested(is_interrupted);
        reasons.extend(self.faults_without_effect());
        reasons.extend(unevaluated(&self.matrix));
        reasons
    }

    /// The reasons for a cell that never started, and for the systems whose starts have a problem.
    fn failed_starts(&self, runs: &[Runs<'_>], schedule: &Schedule<'_>) -> Vec<(Exit, String)> {
        let never_started = |cell: &&CellSummary| {
            cell.mark == RunMark::NoVerdict && cell.reason().is_some_and(MarkReason::is_failed_start)
        };
        let cell = self
            .matrix
            .iter()
            .find(never_started)
            .map(|cell| (Exit::Nothing, format!("{}: {}", cell.system, cell.why)));
        let systems = start_problems(runs, schedule)
            .into_iter()
            .map(|(system, problem)| (problem.exit(), format!("{system}: {problem}")));
        cell.into_iter().chain(systems).collect()
    }

    /// The reasons for the cells that tested too little. The checker's own reasons already contain any advice.
    fn untested(&self, is_interrupted: bool) -> Vec<String> {
        let untested = self.matrix.iter().filter(|cell| cell.mark == RunMark::Untested);

        // In some cells, a search has only made recordings.
        let (recorded, untested): (Vec<_>, Vec<_>) =
            untested.partition(|cell| cell.reason() == Some(MarkReason::Recording));
        let more_time = if is_interrupted { "" } else { " (try a longer --for)" };
        let recorded = first_few(&Vec::from_iter(recorded.iter().map(|cell| cell.system.clone())))
            .map(|systems| format!("the search of {systems} stopped before it had tested a fault{more_time}"));

        let each = untested.iter().map(|cell| {
            let advice = if cell.reason() == Some(MarkReason::TooLate) { "; try a longer time limit" } else { "" };
            format!("{} under {} ({}{advice})", cell.system, cell.under, cell.why)
        });
        let untested = first_few(&Vec::from_iter(each)).map(|cells| format!("untested: {cells}"));
        recorded.into_iter().chain(untested).collect()
    }

    /// A reason for each named fault that had no effect in a whole search, under any workload of its system.
    fn faults_without_effect(&self) -> impl Iterator<Item = String> {
        self.matrix.iter().flat_map(|cell| {
            let without_effect =
                cell.reached().into_iter().flat_map(|reached| &reached.faults).filter(|(_, count)| **count == 0);
            let place = any_workload((&cell.system, &cell.under));
            let of_all_workloads = self
                .matrix
                .iter()
                .filter(move |other| any_workload((&other.system, &other.under)) == place)
                .filter_map(|other| other.reached());
            without_effect
                .filter(move |(name, _)| {
                    of_all_workloads.clone().all(|reached| reached.faults.get(*name).is_none_or(|count| *count == 0))
                })
                .map(|(name, _)| {
                    format!(
                        "`{name}` never had an effect on {} (it missed, or time ran out before its turn)",
                        cell.system
                    )
                })
        })
    }
}

/// Counts the outcomes of the runs, and the attempts that were repeated on a late host.
fn tally_of(runs: &[Runs<'_>]) -> Tally {
    let mut tally = Tally::default();
    for Runs { line, count } in runs {
        tally.add_many(&without_workload(&line.system, &line.workload), &line.outcome(), &line.evidence(), *count);
    }
    let repeated = runs.iter().flat_map(|runs| &runs.line.details).map(|details| &details.undecided);
    tally.late_attempts = repeated.map(|attempts| attempts.count(Doubt::Host)).fold(0, u64::saturating_add);
    tally
}

/// The first run with this doubt and its reason, in parentheses. A system that never started has a sentence of its own.
fn first_reason(runs: &[Runs<'_>], doubt: Doubt) -> String {
    let first = runs
        .iter()
        .map(|runs| runs.line)
        .find(|run| run.outcome() == RunOutcome::NoVerdict(doubt) && run.reason() != Some(MarkReason::NeverStarted));
    first.map_or(String::new(), |run| format!(" (run {}: {})", run.number, run.why))
}

/// The first of some combinations, and the number of the others.
fn first_few(all: &[String]) -> Option<String> {
    let first = all.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(NAMED_MAX) {
        0 if all.is_empty() => None,
        0 => Some(first),
        more => Some(format!("{first} and {more} more combinations")),
    }
}
