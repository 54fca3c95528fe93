//! Turns a run that did not pass into a reported failure. These are methods of [`Worker`], one thread of an
//! exploration. They update the [`FailureGroups`] that all threads share, and the counts of the worker's own batch.
//!
//! `handle_finding` is the entry point, and a failure goes through these steps:
//!
//! - `group_failure` names the failure, and stops there if its group already has a good example.
//! - `minimize_and_confirm` looks for an earlier or simpler crash state that fails in the same way.
//! - `rerun_to_confirm` repeats the run with ordinary timeouts, since the first had short ones. If the simulated kill
//!   may have dropped pages of mapped files, it uses real kills instead, which can refute the failure.
//! - `count_confirmed` counts the failure, and keeps the run if it is the best example.

use std::collections::HashSet;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Crash;

use super::confirmation::{REFUTATIONS, RealKills};
use super::counts::{ExplorationCounts, add_all};
use super::crash_case::CrashCase;
use super::crash_kinds::{CrashKinds, power};
use super::groups::FailureGroups;
use super::runs::{FailureGroup, Finding, Run};
use super::states::{CrashState, Recording};
use super::{KeptFor, KeptRun, Worker, crash_report};
use crate::runner::engine::outcome::Doubt;
use crate::runner::sources::worklist::Outcome;
use crate::store::excused_exits::KEPT_EXITS_MAX;
use crate::store::ranking::violations;

/// The most states that are tried for a smaller example.
const SMALLER_TRIES: usize = 40;
/// The longest search for a smaller example.
const SMALLER_TIME: Duration = Duration::from_secs(4);
/// A known failure is only confirmed again if its example is more than this many times as large as the new case.
const SMALLER_FACTOR: usize = 2;
/// The most runs without a verdict that are kept.
const NO_VERDICT_MAX: u32 = 3;

/// A state that fails like a case, but is earlier or simpler.
struct Example<'w> {
    case: CrashCase,
    run: Run<'w>,
}

/// A crash that may give a smaller example.
struct Candidate {
    point: usize,
    crash: Crash,
    draw: u32,
}

/// Whether every violation in the run of a recording ends after its last crash point.
pub(super) fn comes_after_points(run: &Run<'_>, Recording { recorded, .. }: &Recording) -> bool {
    let points = &recorded.points;
    // `inputs` are the events that the conductor received. Find the time of the last one before that point.
    let input_count = points.points.last().map_or(0, |point| points.calls[point.call].progress.inputs);
    let last_event = recorded.inputs[..input_count].iter().rfind(|timed| timed.input.is_news());
    let last_ns = last_event.map(|timed| timed.now_ns);
    violations(run.execution.record.verdict()).into_iter().all(|(_, witness)| {
        let end_ns = witness.steps.iter().map(|step| step.time).max();
        end_ns > last_ns
    })
}

/// Names a failure together with the kind of call at which real kills have to refute it.
fn refutation_key(case: &CrashCase, run: &Run<'_>) -> String {
    let name = if let Finding::Failed(group) = &run.finding { &*group.name } else { "" };
    let call =
        case.state().map(|state| format!("{} while the store {}", state.call().label(), state.period().in_words()));
    format!("{name} after a crash before {}", call.unwrap_or_default())
}

/// Lists the crashes that would be better examples than a case, earliest point first.
fn smaller_candidates(case: &CrashCase, group: &FailureGroup, kinds: CrashKinds) -> Vec<Candidate> {
    let recorded = &case.recording().recorded.points;
    let failed_state = match case {
        CrashCase::CrashState(state) => Some(&**state),
        CrashCase::Recording(..) => None,
    };
    // Each point gets the simple crashes first, and then two draws of the case's torn one.
    let mut crashes = Vec::new();
    if kinds.kill {
        crashes.push((Crash::Kill, 0));
    }
    if kinds.power {
        crashes.push((power(0), 0));
    }
    if let Some(state) = failed_state
        && !state.is_kill()
        && state.crash != power(0)
    {
        crashes.extend([(state.crash, 0), (state.crash, 1)]);
    }

    let mut candidates = Vec::new();
    for (point, crash_point) in recorded.points.iter().enumerate() {
        // For a state, try the earlier points of its kind. For a whole recording, try each point with data to lose.
        let is_alike = match failed_state {
            Some(state) => point <= state.point && crash_point.kind == recorded.points[state.point].kind,
            None => recorded.calls[crash_point.call].progress.ended > 0 || group.name_parts.is_first_start,
        };
        if !is_alike {
            continue;
        }
        for &(crash, draw) in &crashes {
            // The candidates from the case itself on would be no smaller.
            if failed_state.is_some_and(|state| state.point == point && state.crash == crash) {
                return candidates;
            }
            candidates.push(Candidate { point, crash, draw });
        }
    }
    candidates
}

impl<'w> Worker<'w, '_> {
    /// Acts on the finding of a run with short timeouts. A run without a verdict is first repeated with ordinary ones.
    pub(super) fn handle_finding(&mut self, case: CrashCase, run: Run<'w>) -> Result<Outcome> {
        let needs_more_time = matches!(run.finding, Finding::NoVerdict { doubt, .. } if doubt != Doubt::NeverStarted)
            && self.groups().without_verdict < NO_VERDICT_MAX;
        let run = if needs_more_time { self.run_with_full_timeouts(&case, run.plan.clone())? } else { run };
        match run.finding.clone() {
            Finding::Failed(group) => self.group_failure(case, run, group),
            _ => self.count_without_failure(&case, run),
        }
    }

    /// Counts a run without a failure, and keeps it if it has no verdict.
    fn count_without_failure(&mut self, case: &CrashCase, run: Run<'w>) -> Result<Outcome> {
        match run.finding.clone() {
            Finding::Passed => {
                self.count_exercised(run.execution.record.verdict());
                self.count_exits(case, run)?;
                return Ok(Outcome::Held);
            }
            Finding::Stopped => {
                self.count(&ExplorationCounts { stopped: 1, ..ExplorationCounts::default() });
                self.count_exits(case, run)?;
            }
            Finding::Untested => self.count_exits(case, run)?,
            Finding::NoVerdict { doubt, why } => {
                self.count(&ExplorationCounts { undecided: 1, ..ExplorationCounts::default() });
                let mut groups = self.groups();
                groups.without_verdict += 1;
                if groups.without_verdict <= NO_VERDICT_MAX {
                    drop(groups);
                    self.keep(case, run, KeptFor::NoVerdict { doubt, why })?;
                }
            }
            Finding::Failed(_) | Finding::Aborted => return Ok(Outcome::NotTried),
        }
        Ok(Outcome::NotMet)
    }

    /// Counts the excused exits of a recording, and keeps it if one of them is new. Its states only repeat them.
    fn count_exits(&mut self, case: &CrashCase, run: Run<'w>) -> Result<()> {
        let reached = run.execution.record.facts().reached.as_ref();
        let Some(reached) = reached.filter(|_| matches!(case, CrashCase::Recording(..))) else { return Ok(()) };
        let exits = reached.excused_exits.clone();
        let mut groups = self.groups();
        if groups.kept_exits.len() < KEPT_EXITS_MAX && exits.keys().any(|key| !groups.kept_exits.contains(&key)) {
            groups.kept_exits.extend(exits.keys());
            drop(groups);
            return self.keep(case, run, KeptFor::ExcusedExits(exits));
        }
        self.batch.excused_exits.add_all(&exits);
        Ok(())
    }

    /// Groups a failure, and confirms it if its group is new or it is a much smaller example.
    fn group_failure(&mut self, case: CrashCase, run: Run<'w>, group: FailureGroup) -> Result<Outcome> {
        // Real kills have already refuted this failure at this kind of call.
        if case.is_approximate() && self.missing_refutations(&case, &run) == 0 {
            return Ok(self.count_refuted());
        }
        let group = self.name_failure(&case, &run.plan, group)?;
        let mut groups = self.groups();
        let progress = groups.enter(&group);

        // `waiting` is set while a thread confirms the group, and `example_size` once a failure is confirmed.
        match (&mut progress.waiting, progress.example_size, case) {
            // Another thread is confirming this group, and its result will decide this state too.
            (Some(waiting), None, CrashCase::CrashState(state)) => {
                waiting.push(*state);
                Ok(Outcome::NotTried)
            }
            // The group is confirmed. Another thread is improving its example, or this one is not much smaller.
            (waiting, Some(size), case) if waiting.is_some() || SMALLER_FACTOR * case.size() >= size => {
                drop(groups);
                self.count_failure(&group);
                Ok(Outcome::Failed)
            }
            // This thread confirms the group, or improves its example.
            (waiting, _, case) => {
                waiting.get_or_insert_default();
                drop(groups);
                let result = self.minimize_and_confirm(case, run, &group);
                self.settle_waiting_states(&group);
                result
            }
        }
    }

    /// Ends the confirmation of a group. The states that waited count as failed if it is confirmed, or else are
    /// retried.
    fn settle_waiting_states(&mut self, group: &FailureGroup) {
        let mut groups = self.groups();
        let progress = groups.by_name.get_mut(&group.name).expect("it was entered");
        let waiting = progress.waiting.take().unwrap_or_default();
        let is_confirmed = progress.example_size.is_some();
        drop(groups);
        for state in waiting {
            if is_confirmed {
                self.batch.counts.items_of(state.period(), state.fault()).count(Outcome::Failed);
                self.count_failure(group);
            } else {
                self.explorer.queue().retries.push(state);
            }
        }
    }

    /// Looks for a smaller example of a failure, confirms that or else the original, and keeps its run.
    fn minimize_and_confirm(&mut self, case: CrashCase, run: Run<'w>, group: &FailureGroup) -> Result<Outcome> {
        // Once real kills have refuted some failure, a smaller example is likely to be wasted effort.
        let may_be_refuted = case.is_approximate() && !self.groups().refutations.is_empty();
        if !may_be_refuted
            && let Some(Example { case: smaller, run: first_run }) = self.find_smaller(&case, group)?
            && let Some(confirmed) = self.rerun_to_confirm(&smaller, first_run)?
            && let Finding::Failed(confirmed_group) = confirmed.finding.clone()
        {
            return self.count_confirmed(&smaller, confirmed, confirmed_group, group);
        }

        let Some(run) = self.rerun_to_confirm(&case, run)? else { return Ok(self.count_refuted()) };
        match run.finding.clone() {
            Finding::Failed(confirmed_group) => self.count_confirmed(&case, run, confirmed_group, group),
            _ => self.count_without_failure(&case, run),
        }
    }

    /// Returns the run whose finding decides about a failure, or `None` if real kills have refuted the failure.
    fn rerun_to_confirm(&self, case: &CrashCase, run: Run<'w>) -> Result<Option<Run<'w>>> {
        if case.is_approximate() {
            return self.confirm_with_real_kills(case, run);
        }
        if run.finding.is_proven_failure() {
            return Ok(Some(run));
        }
        self.run_with_full_timeouts(case, run.plan.clone()).map(Some)
    }

    /// Confirms a failure whose simulated kill may have dropped mapped pages. The run gets no verdict if no real kill
    /// has ever hit such a call.
    fn confirm_with_real_kills(&self, case: &CrashCase, mut run: Run<'w>) -> Result<Option<Run<'w>>> {
        let wanted = self.missing_refutations(case, &run).max(1);
        let passed = match self.run_with_real_kills(case, &run.plan, wanted)? {
            RealKills::Failed(real) => return Ok(Some(*real)),
            RealKills::Passed(count) => count,
        };
        if self.slot.interrupts.count() > 0 {
            run.finding = Finding::Aborted;
            return Ok(Some(run));
        }

        // The failure is refuted if any real kill has hit such a call, now or earlier, and the store survived.
        let key = refutation_key(case, &run);
        let why = format!(
            "{key}; this may only be because simulated kills drop memory-mapped pages, and no \
                 real kill hit such a call to confirm it"
        );
        let total_passed = self.groups().add_refutations(key, passed);
        if total_passed > 0 {
            return Ok(None);
        }
        run.finding = Finding::NoVerdict { doubt: Doubt::Unchecked, why };
        Ok(Some(run))
    }

    /// How many more real kills the store has to survive before this failure is refuted.
    fn missing_refutations(&self, case: &CrashCase, run: &Run<'_>) -> u32 {
        let wanted = if self.is_overdue { 1 } else { REFUTATIONS };
        let key = refutation_key(case, run);
        wanted.saturating_sub(self.groups().refutations.get(&key).copied().unwrap_or(0))
    }

    /// Counts a failure that real kills have refuted.
    fn count_refuted(&mut self) -> Outcome {
        self.count(&ExplorationCounts { unconfirmed: 1, ..ExplorationCounts::default() });
        Outcome::NotMet
    }

    /// Counts a confirmed failure. Keeps its run if the group has no example, or is the `original` group and has a
    /// larger one.
    fn count_confirmed(
        &mut self,
        case: &CrashCase,
        run: Run<'w>,
        confirmed_group: FailureGroup,
        original: &FailureGroup,
    ) -> Result<Outcome> {
        let confirmed_group = self.name_failure(case, &run.plan, confirmed_group)?;
        let mut groups = self.groups();
        let progress = groups.enter(&confirmed_group);
        let is_best_example =
            progress.example_size.is_none_or(|size| confirmed_group.name == original.name && case.size() < size);
        if is_best_example {
            progress.example_size = Some(case.size());
        }
        drop(groups);

        self.count_failure(&confirmed_group);
        if is_best_example {
            let run = if confirmed_group.violation.is_some() { self.make_replayable(case, run)? } else { run };
            self.keep(case, run, KeptFor::Failure(confirmed_group))?;
        }
        Ok(Outcome::Failed)
    }

    /// Searches the case's recording for an earlier or simpler state whose failure is in the same group.
    fn find_smaller(&mut self, case: &CrashCase, group: &FailureGroup) -> Result<Option<Example<'w>>> {
        let begun = Instant::now();
        let mut tried_states = HashSet::new();
        for Candidate { point, crash, draw } in smaller_candidates(case, group, self.explorer.fault_kinds) {
            if tried_states.len() == SMALLER_TRIES {
                break;
            }

            // Skip states with the same files, kind of crash and completed requests as one that was tried.
            let state = CrashState::new(case.recording(), point, crash, draw);
            if !tried_states.insert((state.disk.digest(), state.is_kill(), state.call().progress.ended)) {
                continue;
            }
            if begun.elapsed() > SMALLER_TIME || self.slot.interrupts.count() > 0 {
                break;
            }
            if self.try_shortcut(&state)?.is_some_and(|result| result.has_passed()) {
                continue;
            }
            let run = self.try_state(&state)?;
            let smaller = CrashCase::CrashState(Box::new(state));
            if let Finding::Failed(confirmed_group) = &run.finding
                && self.name_failure(&smaller, &run.plan, confirmed_group.clone())?.name == group.name
            {
                return Ok(Some(Example { case: smaller, run }));
            }
        }
        Ok(None)
    }

    /// Counts the expected failures of a run, and its group unless all its violations are expected.
    fn count_failure(&mut self, group: &FailureGroup) {
        add_all(&mut self.batch.expected, &group.expected);
        let mut counts = ExplorationCounts::default();
        if group.violation.is_some() {
            counts.failures.insert(group.name.clone(), 1);
        }
        self.count(&counts);
    }

    /// Saves a run with its crash report. This ends the worker's batch.
    fn keep(&mut self, case: &CrashCase, mut run: Run<'w>, reason: KeptFor) -> Result<()> {
        self.explorer.runner.keep(&mut run, self.folder)?;
        crash_report::write(case, &run, &reason)?;
        self.batch.kept =
            Some(KeptRun { plan: run.plan.clone(), verdict: run.execution.record.verdict().clone(), reason });
        Ok(())
    }

    pub(super) fn groups(&self) -> MutexGuard<'w, FailureGroups> {
        self.explorer.groups.lock().expect("a panic ends the process")
    }
}
