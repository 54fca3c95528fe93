//! Follows up on new failures that only real processes show: replays them to learn how often they fail, and in a search
//! also shrinks them. All failures share the time, stage by stage.
//!
//! Each distinct failure has a run that is its [`Example`], and a regression. Its other runs may be outliers, which
//! are isolated too. Each result is saved as a triage line of the journal.
//!
//! [`follow_up`] runs one [`Stage`]. Stages pass on their progress only through the journal and the regressions' files,
//! so each begins by reading both. `PendingFailure::shrink` is in `shrinking.rs`.

mod counts;
mod shrinking;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::shorter_chains;

use self::counts::Replayed;
use super::causes::{Example, examples, outliers};
use super::longer_wait::{LongerWait, depends_on_wait};
use super::{failure_rate_note, is_shrunk_later, other_failure, replays};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::line_state::{NO_LONGER_WAIT, Replays, Shrinking};
use crate::campaign::records::record::Line;
use crate::campaign::records::record::{RunLine, TriageLine};
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::rerun::{Examination, TimeLeft};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::config::options::Executor;
use crate::host::terminal::progress;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool::Pool;
use crate::runner::engine::real_shrink::Budget;
use crate::runner::engine::settings::RunSettings;
use crate::runner::replay::PastRun;
use crate::store::ranking::is_outage;

/// The time to stop the last runs and to write the reports.
const CLOSING: Duration = Duration::from_millis(700);

/// The parts of a follow-up, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Learns how often a failure returns, whether it needs any fault, and whether a longer wait ends it.
    Replay,
    /// Tries the most suspicious faults alone. Every failure gets this before any is shrunk further.
    Isolate,
    /// Shrinks failures with wrong or lost data.
    ShrinkAnomalies,
    /// Shrinks crashes and outages.
    ShrinkOutages,
}

impl Stage {
    pub(crate) const ALL: [Self; 4] = [Self::Replay, Self::Isolate, Self::ShrinkAnomalies, Self::ShrinkOutages];
}

/// A failure that has yet to be replayed or shrunk.
struct PendingFailure<'a> {
    context: &'a CampaignContext<'a>,
    /// The journal's line for the failed run.
    run: &'a RunLine,
    cause: Cause,
    /// What the reports show of the failure, and which stages are done.
    line: TriageLine,
    /// The saved failure. Its `found` has the counts of the replays, once any has had a verdict. `percent()` is the
    /// share that failed.
    regression: Regression,
    /// Whether the run may fail without a fault that the example needs, and so may have another bug. The regression
    /// then belongs to the example.
    is_outlier: bool,
    /// For an outlier: the fault classes that explain the known failure. Failing without them shows another bug.
    explaining_classes: Vec<String>,
}

/// Writes a regression and appends its line to the journal, under a lock that protects both.
pub(crate) type Save<'s> = dyn Fn(Option<&Regression>, &Line) -> Result<()> + Sync + 's;

/// Runs all stages of [`follow_up`], after the campaign's last run.
pub(crate) fn follow_up_rest(
    context: &CampaignContext<'_>,
    journal: &mut Journal,
    until: Option<Instant>,
    pool: &Pool,
) -> Result<()> {
    let journal = Mutex::new(journal);
    let save = |regression: Option<&Regression>, line: &Line| {
        let mut journal = journal.lock().expect("a panic ends the process");
        if let Some(regression) = regression {
            regression.write(&context.definition.regressions)?;
        }
        journal.append(line)
    };

    for stage in Stage::ALL {
        let entries = journal.lock().expect("a panic ends the process").entries().clone();
        follow_up(context, stage, &entries, &save, until, pool)?;
    }
    Ok(())
}

/// Replays or shrinks the new failures among these entries until this time, in the slots of this pool.
pub(crate) fn follow_up(
    context: &CampaignContext<'_>,
    stage: Stage,
    entries: &Entries,
    save: &Save<'_>,
    until: Option<Instant>,
    pool: &Pool,
) -> Result<()> {
    let mut pending = pending_failures(context, stage, entries)?;
    let until = until.map(|until| until.checked_sub(CLOSING).unwrap_or(until));

    // With a deadline, the next two stages catch up on replays, since earlier failures may have used up their time.
    if stage == Stage::Replay || stage < Stage::ShrinkOutages && until.is_some() {
        let (replayed, mut new): (Vec<_>, Vec<_>) =
            pending.into_iter().partition(|failure| failure.line.state.is_replayed || failure.is_outlier);
        new.sort_by_key(|failure| is_outage(&failure.cause.property));
        in_batches(&mut new, pool, &|failure, pool, _| {
            if failure.measure_failure_rate(until, pool)? { failure.save(save) } else { Ok(()) }
        })?;
        pending = replayed.into_iter().chain(new).collect();
    }

    if stage == Stage::Replay {
        pending.retain(PendingFailure::needs_longer_wait);
        return in_batches(&mut pending, pool, &|failure, pool, _| {
            if failure.wait_longer(until, pool)? { failure.save(save) } else { Ok(()) }
        });
    }

    // Shrinking needs a deadline. Each batch gets an equal share of the time that is left.
    let Some(until) = until else { return Ok(()) };
    pending.retain(|failure| failure.can_shrink(stage));
    pending.sort_by_key(|failure| (failure.is_outlier, is_outage(&failure.cause.property)));
    in_batches(&mut pending, pool, &|failure, pool, batches_left| {
        let budget = Budget::new(Instant::now(), until.saturating_duration_since(Instant::now()) / batches_left);
        failure.shrink(stage, budget, pool);
        failure.save(save)
    })
}

/// The failures in a journal that a stage may have work for.
fn pending_failures<'a>(
    context: &'a CampaignContext<'a>,
    stage: Stage,
    entries: &'a Entries,
) -> Result<Vec<PendingFailure<'a>>> {
    let saved = regressions::load_for(&context.definition.cells, &context.definition.regressions)?;
    let mut pending = Vec::new();
    for example in examples(entries) {
        let state = &example.line.state;
        // The failure still waits for its replays, or has had them and waits to be shrunk.
        if state.replays == Replays::Pending || state.is_replayed && state.shrinking == Shrinking::Pending {
            pending.extend(PendingFailure::new(context, example, &saved));
        }
    }

    match stage {
        Stage::Replay => {}
        Stage::Isolate => {
            let outliers =
                outliers(entries).into_iter().filter_map(|outlier| PendingFailure::new(context, outlier, &saved));
            pending.extend(outliers.map(|failure| PendingFailure { is_outlier: true, ..failure }));
        }
        Stage::ShrinkAnomalies => pending.retain(|failure| !is_outage(&failure.cause.property)),
        Stage::ShrinkOutages => pending.retain(|failure| is_outage(&failure.cause.property)),
    }
    Ok(pending)
}

/// The work on one failure. It gets its share of the slots, and the number of batches left, including its own.
type Work<'w> = dyn Fn(&mut PendingFailure<'_>, &Pool, u32) -> Result<()> + Sync + 'w;

/// Works on as many failures at a time as there are slots. The failures of a batch share those.
fn in_batches(pending: &mut [PendingFailure<'_>], pool: &Pool, work: &Work<'_>) -> Result<()> {
    let width = pool.width();
    let batches = pending.len().div_ceil(width) as u32;
    for (batch, batches_left) in pending.chunks_mut(width).zip((1..=batches).rev()) {
        let slots = width / batch.len();
        // `|| true` tells the pool never to stop early.
        let results =
            pool.map(Vec::from_iter(batch), slots, &|| true, &|failure, slot| work(failure, &slot.pool, batches_left))?;
        results.into_iter().collect::<Result<()>>()?;
    }
    Ok(())
}

impl<'a> PendingFailure<'a> {
    /// Pairs an example with its regression; `None` if that is not among the `saved` ones.
    fn new(context: &'a CampaignContext<'a>, example: Example<'a>, saved: &[Regression]) -> Option<Self> {
        let Example { run, cause, line, explaining_classes } = example;
        let regression = saved.iter().find(|regression| line.regression == Some(regression.name()))?.clone();
        Some(Self { context, run, cause, line: line.clone(), regression, is_outlier: false, explaining_classes })
    }

    fn cell(&self) -> &'a Cell {
        self.context.definition.cell_of_run(self.run.number, &self.run.workload)
    }

    /// Opens the folder of the failed run.
    fn failed_run(&self) -> Result<PastRun> {
        PastRun::open(&self.folder())
    }

    /// Saves the progress so far. An outlier only gets a line, because the regression belongs to the example.
    fn save(&mut self, save: &Save<'_>) -> Result<()> {
        if self.is_outlier {
            return save(None, &Line::Triage(self.line.clone()));
        }

        // Bring the line up to date with the regression's plan and failure rate, and rebuild its note for the reports.
        // The last part says so if the failure had no saved plan for this run's situation.
        self.line.state.is_replayed = true;
        self.line.learn(&self.regression);
        self.line.state.replays = replays(&self.regression);
        self.line.unshrunk = failure_rate_note(&self.regression)
            + &self.control_note()
            + &self.line.state.longer_wait
            + &self.line.state.shrinking_note
            + self.line.state.situation_note();
        save(Some(&self.regression), &Line::Triage(self.line.clone()))
    }

    /// Whether this stage shrinks the failure. Its failure rate must be known, and it is isolated only once. Only a
    /// search with a time limit and a budget for shrinking shrinks at all (`is_shrunk_later`).
    fn can_shrink(&self, stage: Stage) -> bool {
        if stage == Stage::Isolate && self.line.state.is_isolated {
            return false;
        }
        let has_rate = (self.line.state.is_replayed || self.is_outlier) && self.regression.found.is_some();
        has_rate && is_shrunk_later(self.context, self.cell())
    }

    /// Replays the failure to learn how often it returns. Returns whether any replay had a verdict.
    fn measure_failure_rate(&mut self, until: Option<Instant>, pool: &Pool) -> Result<bool> {
        // The regression has the plan of the first run with this failure. The example's plan may be better, so it is
        // tried instead if both have the same cause.
        let is_same_failure = self.regression.identity().symptom.cause().is_same_failure(&self.cause);
        let plan = match self.failed_run() {
            Ok(failed_run) if is_same_failure => Some(failed_run.plan),
            _ => None,
        };
        let took = Duration::from_millis(self.run.took_ms);

        // If the plan is a chain, it has two shorter forms: the failed episode, and the chain up to that episode's end.
        let episode = self.run.item().and_then(|item| item.episode);
        let Some([failed_episode, chain_prefix]) =
            plan.as_ref().zip(episode).and_then(|(plan, index)| shorter_chains(plan, index))
        else {
            let is_own_plan = plan.is_some();
            let examination = self.replay(plan, took, until, pool)?;
            if let Some(examination) = examination.as_ref().filter(|_| is_own_plan) {
                self.keep_counts(examination, Replayed::Whole);
            }
            return Ok(examination.is_some());
        };

        // Of a chain, first replay only the episode that failed.
        let episodes = chain_prefix.plan.episodes().len() as u32;
        let Some(mut examination) = self.replay(Some(failed_episode.plan), took / episodes, until, pool)? else {
            return Ok(false);
        };
        // If that passes, the failure still stands. It may need the earlier episodes.
        if episodes > 1 && self.regression.percent() == 0 {
            examination = self.replay(Some(chain_prefix.plan), took, until, pool)?.unwrap_or(examination);
        }
        self.keep_counts(&examination, Replayed::Part);

        // If neither has failed, go back to the whole chain: only a plan that has failed may replace it.
        if self.regression.percent() == 0
            && let Some(plan) = plan
        {
            self.regression.plan = self.regression.with_own_settings(plan);
        }
        Ok(true)
    }

    /// Replays the regression, with another plan if one is given. Returns `None` if no try was judged. `took` is the
    /// expected duration of one try.
    fn replay(
        &mut self,
        plan: Option<Plan>,
        took: Duration,
        until: Option<Instant>,
        pool: &Pool,
    ) -> Result<Option<Examination>> {
        let cell = self.cell();
        // No try begins that would probably end after `until`. A search also stops the running ones at that time.
        let search_deadline = if cell.search.is_some() { until } else { None };
        let time = TimeLeft::new(until, took).with_hard_deadline(search_deadline);
        if self.context.is_interrupted() || !time.is_enough() {
            return Ok(None);
        }

        progress(&format!("run {}: rerunning its plan to see how often it fails", self.run.number));
        let mut tried = self.regression.clone();
        if let Some(plan) = plan {
            tried.plan = tried.with_own_settings(plan);
            // The plan comes from this cell, so it is judged with the cell's checker options.
            tried.judged_by = options(cell);
        }

        // The replays set `tried.found`, and return any other failures that they meet. If they can't run, the original
        // failure still stands, so that is no error.
        let scratch = self.context.scratch()?;
        let runner = tried.settings_in(cell, &self.context.definition.base).and_then(RunSettings::runner);
        let Ok(examination) = runner.and_then(|runner| tried.examine_with(&runner, pool, scratch.path(), &time)) else {
            return Ok(None);
        };
        for (cause, replay) in &examination.others {
            self.line.state.replay_failures.extend(other_failure::save(
                self.context,
                self.run.number,
                cell,
                cause,
                replay,
            )?);
        }

        if tried.found.is_none() {
            return Ok(None);
        }
        self.regression = tried;
        Ok(Some(examination))
    }

    /// Whether a search has found that the system did not recover, and has yet to give it more time.
    fn needs_longer_wait(&self) -> bool {
        let cell = self.cell();
        let is_wanted = cell.search.is_some() && self.regression.found.is_some() && depends_on_wait(&self.cause);
        // Data that no replica has is not late, but gone.
        let is_loss = self.regression.symptoms.iter().any(|symptom| symptom.property == "acknowledged-survives");
        is_wanted && !is_loss && self.line.state.longer_wait.is_empty()
    }

    /// Finds out whether the system was slow or stuck. Returns whether it has tried.
    fn wait_longer(&mut self, until: Option<Instant>, pool: &Pool) -> Result<bool> {
        if self.context.is_interrupted() {
            return Ok(false);
        }

        let cell = self.cell();
        progress(&format!("run {}: rerunning its plan with a longer wait", self.run.number));
        let scratch = self.context.scratch()?;
        let wait = LongerWait {
            settings: cell.settings().on(Executor::Processes),
            cause: &self.cause,
            scratch: scratch.path(),
            runs: if self.regression.percent() == 100 { 1 } else { pool.width() },
            pool,
            until,
            goes_on: &|| !self.context.is_interrupted(),
        };
        let finding = self.failed_run().and_then(|failed_run| wait.run(&failed_run));
        self.line.state.longer_wait = finding.unwrap_or_else(|error| format!("{NO_LONGER_WAIT}: {error:#}")) + "; ";
        Ok(true)
    }
}
