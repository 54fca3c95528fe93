//! The exit code of a campaign, and the reasons for it.

use super::failed_starts::{Schedule, start_problems};
use super::{CellSummary, Summary, UNTESTED, any_workload};
use crate::campaign::records::entry::Runs;
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::record::Today;
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::earlier::others;
use crate::campaign::reports::coverage::{unevaluated, unexercised};
use crate::campaign::reports::explored;
use crate::host::exit::Exit;
use crate::host::text::{counted, listed};
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::runner::engine::tally::{Objection, Tally, Tolerance};

/// The most combinations to name.
const NAMED: usize = 3;

impl Summary {
    /// The exit code, and the reasons for it.
    pub(super) fn decide(&mut self, runs: &[Runs<'_>], schedule: &Schedule<'_>) -> Exit {
        let (mut exit, mut reasons) = (Exit::Clean, Vec::new());
        let mut say = |worse: Exit, reason: String| {
            exit = exit.worst(worse);
            reasons.push(reason);
        };
        let of = |mark: RunMark| self.runs.get(mark.name()).copied().unwrap_or(0);
        let several = |count: u64, what: &str| format!("{count} {} {what}", if count == 1 { "run" } else { "runs" });
        if !self.failures.is_empty() || of(RunMark::Violation) > 0 {
            let runs = counted(self.finished, "run", "runs");
            say(
                Exit::Violation,
                match (self.finished, explored::of_all(self)) {
                    (0, _) => "only regressions ran".to_owned(),
                    (_, Some(explored)) => crate::campaign::records::reached::in_brief(&explored),
                    _ if of(RunMark::Violation) == 0 => format!("apart from retries, 0 of {runs} had a violation"),
                    _ => format!("{} of {runs} had a violation", of(RunMark::Violation)),
                },
            );
        }
        let unclear = Vec::from_iter(self.regressions.iter().filter(|regression| regression.today == Today::Unclear));
        for alike in unclear.chunk_by(|one, other| one.why == other.why) {
            let names = listed(alike.iter().map(|regression| regression.name.as_str()));
            say(Exit::Inconclusive, format!("{names} could not be tried again: {}", alike[0].why));
        }
        let untried =
            others(&self.regressions, &self.failures).filter(|regression| regression.today == Today::Untried).count();
        if untried > 0 {
            let those = counted(untried, "regression was", "regressions were");
            say(Exit::Inconclusive, format!("{those} not tried again"));
        }
        let interrupted = self.here.ended.last().and_then(|ended| ended.interrupted.as_ref());
        if let Some(signal) = interrupted {
            say(Exit::Inconclusive, format!("interrupted by {signal}"));
        }
        for objection in tally_of(runs).objections() {
            let example = match objection {
                // Each system has its own count of starts.
                Objection::Violations(_) | Objection::Starts(_) => continue,
                Objection::NoRun if !self.failures.is_empty() => continue,
                Objection::NoRun | Objection::NothingTested if interrupted.is_some() => continue,
                Objection::NotExecuted(_) => first_reason(runs, Doubt::Harness),
                Objection::NoVerdict(_) => first_reason(runs, Doubt::Unchecked),
                Objection::TooManyLate(_) => first_reason(runs, Doubt::Host),
                _ => String::new(),
            };
            say(objection.exit(), format!("{objection}{example}"));
        }
        for canary in self.canaries.iter().filter(|canary| !canary.found) {
            let text = format!("temblor missed the planted bug {} in {}", canary.bug, canary.executor);
            say(Exit::Inconclusive, text);
        }
        if of(RunMark::Missed) > 0 {
            say(Exit::Inconclusive, several(of(RunMark::Missed), "missed a planted bug"));
        }
        self.failed_starts(runs, schedule).into_iter().for_each(|(exit, reason)| say(exit, reason));
        self.untested(interrupted.is_some()).into_iter().for_each(|reason| say(Exit::Inconclusive, reason));
        self.futile_faults().chain(unevaluated(&self.matrix)).for_each(|reason| say(Exit::Inconclusive, reason));
        if self.matrix.iter().flat_map(|cell| &cell.reached).any(|reached| reached.fail_unexercised) {
            unexercised(&self.matrix).for_each(|reason| say(Exit::Inconclusive, reason));
        }
        if let Some(named) = named(&self.without_run) {
            say(Exit::Inconclusive, format!("{named} never ran"));
        }
        if let Some(asked) = self.asked.filter(|asked| *asked > self.finished && interrupted.is_none()) {
            say(Exit::Inconclusive, format!("{} of {asked} runs are missing", asked - self.finished));
        }
        self.reasons = reasons;
        exit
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

    /// The reasons for the cells that tested too little. The checker's own reasons already contain any advice that applies.
    fn untested(&self, is_interrupted: bool) -> Vec<String> {
        let idle = self.matrix.iter().filter(|cell| cell.mark == RunMark::Idle);
        let (recorded, idle): (Vec<_>, Vec<_>) = idle.partition(|cell| cell.reason() == Some(MarkReason::Recording));
        let more_time = if is_interrupted { "" } else { " (try a longer --for)" };
        let recorded = named(&Vec::from_iter(recorded.iter().map(|cell| cell.system.clone())))
            .map(|named| format!("the search of {named} stopped before it had tested a fault{more_time}"));
        let (untested, idle): (Vec<_>, Vec<_>) = idle.into_iter().partition(|cell| cell.is_untested());
        let reason = |class: &str, cells: Vec<&CellSummary>| {
            let each = cells.iter().map(|cell| {
                let advice = if cell.reason() == Some(MarkReason::TooLate) { "; try a longer time limit" } else { "" };
                format!("{} under {} ({}{advice})", cell.system, cell.under, cell.why)
            });
            named(&Vec::from_iter(each)).map(|named| format!("{class}: {named}"))
        };
        [recorded, reason(UNTESTED, untested), reason(RunMark::Idle.name(), idle)].into_iter().flatten().collect()
    }

    /// A reason for each named fault that had no effect in a whole search.
    fn futile_faults(&self) -> impl Iterator<Item = String> {
        self.matrix.iter().flat_map(|cell| {
            let futile = cell.reached.iter().flat_map(|reached| &reached.faults).filter(|(_, count)| **count == 0);
            let place = any_workload((&cell.system, &cell.under));
            let beside = self
                .matrix
                .iter()
                .filter(move |other| any_workload((&other.system, &other.under)) == place)
                .flat_map(|other| &other.reached);
            futile
                .filter(move |(name, _)| {
                    beside.clone().all(|reached| reached.faults.get(*name).is_none_or(|count| *count == 0))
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

fn tally_of(runs: &[Runs<'_>]) -> Tally {
    let mut tally = Tally::new(Tolerance::SEARCH);
    runs.iter().for_each(|runs| tally.add_many(&runs.line.outcome(), runs.count));
    let repeated = runs.iter().flat_map(|runs| &runs.line.reached).map(|reached| &reached.undecided);
    tally.late_attempts = repeated.map(|attempts| attempts.count(Doubt::Host)).fold(0, u64::saturating_add);
    tally
}

/// The first run with this doubt and its reason, in parentheses. A system that never started has a sentence of its own.
fn first_reason(runs: &[Runs<'_>], doubt: Doubt) -> String {
    let first = runs
        .iter()
        .map(|runs| runs.line)
        .find(|run| run.outcome() == RunOutcome::NoVerdict(doubt) && run.reason() != Some(MarkReason::NeverStarted));
    first.map_or(String::new(), |run| format!(" (run {}: {})", run.k, run.why))
}

/// The first of some combinations, and the number of the others.
fn named(all: &[String]) -> Option<String> {
    let first = all.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(NAMED) {
        0 if all.is_empty() => None,
        0 => Some(first),
        more => Some(format!("{first} and {more} more combinations")),
    }
}
