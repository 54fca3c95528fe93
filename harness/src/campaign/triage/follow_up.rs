//! The follow-up of new failures that only real processes show: they are replayed, and a search shrinks them.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_workloads::faults;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::shorter_chains;

use super::causes::{Example, examples, outliers};
use super::checkpoint::Checkpoint;
use super::longer_wait::{LongerWait, depends_on_wait};
use super::{UNFINISHED, UNSHRUNK, is_shrunk_later, often, other_failure, replays, shrunk_folder};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entry::{Entries, Entry};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::Tries;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::line_state::{Replays, Shrinking, TriageState};
use crate::campaign::records::record::{RunLine, TriageLine};
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::rerun::TimeLeft;
use crate::campaign::regression::situations;
use crate::campaign::settings::search_settings::options;
use crate::config::options::Executor;
use crate::host::terminal::progress;
use crate::host::text::counted;
use crate::report::html::run::{self as page, REPORT};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool;
use crate::runner::engine::real_shrink::{Budget, RealSearch};
use crate::runner::engine::settings::RunSettings;
use crate::runner::engine::shrink::{Depth, Smallest, on_processes};
use crate::runner::replay::PastRun;
use crate::store::folder::move_run;
use crate::store::history::History;
use crate::store::ranking::{is_outage, violations};
use crate::store::record::RunRecord;
use crate::store::shrunk::{FailingFaults, Progress, SHRUNK, Shrunk};
use crate::systems::System;

/// The time to stop the last runs and to write the reports.
const CLOSING: Duration = Duration::from_millis(700);

/// The parts of a follow-up, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Learns how often a failure returns, and whether a longer wait ends it.
    Replay,
    /// Tries the best suspects alone. Every failure gets this before any is shrunk further.
    Isolate,
    /// Shrinks failures with wrong or lost data.
    ShrinkAnomalies,
    /// Shrinks crashes and outages.
    ShrinkOutages,
}

impl Stage {
    pub const ALL: [Self; 4] = [Self::Replay, Self::Isolate, Self::ShrinkAnomalies, Self::ShrinkOutages];
}

/// A failure that has yet to be replayed or shrunk.
struct Open<'a> {
    context: &'a CampaignContext<'a>,
    run: &'a RunLine,
    cause: Cause,
    line: TriageLine,
    state: TriageState,
    regression: Regression,
    /// Whether the run lacks a fault that its failure needs. The regression then belongs to another run.
    is_outlier: bool,
    /// See [`Example::known_causes`].
    known_causes: Vec<String>,
}

/// Writes a regression and appends its line, while nothing else changes either.
pub(crate) type Save<'s> = dyn Fn(Option<&Regression>, &Entry) -> Result<()> + Sync + 's;

/// Like [`follow_up`], after the last run.
pub(crate) fn follow_up_rest(
    context: &CampaignContext<'_>,
    journal: &mut Journal,
    until: Option<Instant>,
    width: usize,
) -> Result<()> {
    let journal = Mutex::new(journal);
    let save = |regression: Option<&Regression>, entry: &Entry| {
        let mut journal = journal.lock().expect("a panic ends the process");
        regression.map(|regression| regression.write(&context.definition.regressions)).transpose()?;
        journal.append_entry(entry)
    };
    for stage in Stage::ALL {
        let entries = journal.lock().expect("a panic ends the process").entries().clone();
        follow_up(context, stage, &entries, &save, until, width)?;
    }
    Ok(())
}

/// Replays or shrinks the new failures among these entries until this time, with `width` runs in parallel.
pub(crate) fn follow_up(
    context: &CampaignContext<'_>,
    stage: Stage,
    entries: &Entries,
    save: &Save<'_>,
    until: Option<Instant>,
    width: usize,
) -> Result<()> {
    let folder = &context.definition.regressions;
    let kept = regressions::load_for(&context.definition.cells, folder)?;
    let mut all = Vec::new();
    let outliers = if stage == Stage::Isolate { outliers(entries) } else { Vec::new() };
    let examples = examples(entries).into_iter().map(|example| (example, false));
    for (Example { run, cause, line, state, known_causes }, is_outlier) in
        examples.chain(outliers.into_iter().map(|run| (run, true)))
    {
        let regression = kept.iter().find(|regression| line.regression == Some(regression.name()));
        let is_open = state.replays == Replays::Pending || state.is_replayed && state.shrinking == Shrinking::Pending;
        if let Some(regression) = regression.filter(|_| is_open || is_outlier) {
            all.push(Open {
                context,
                run,
                cause,
                line: line.clone(),
                state: state.clone(),
                regression: regression.clone(),
                is_outlier,
                known_causes,
            });
        }
    }
    let until = until.map(|until| until.checked_sub(CLOSING).unwrap_or(until));
    let save = |open: &mut Open<'_>| {
        if open.is_outlier {
            return save(None, &Entry::triage(open.line.clone(), open.state.clone()));
        }
        open.state.is_replayed = true;
        open.line.learn(&open.regression);
        open.state.replays = replays(&open.regression);
        open.line.unshrunk = often(&open.regression)
            + &open.state.longer_wait
            + &open.state.shrinking_note
            + open.state.situation_note();
        save(Some(&open.regression), &Entry::triage(open.line.clone(), open.state.clone()))
    };
    if stage > Stage::Isolate {
        all.retain(|open| is_outage(&open.cause.property) == (stage == Stage::ShrinkOutages));
    }
    // Earlier failures may have used up the time for replays.
    if stage == Stage::Replay || stage < Stage::ShrinkOutages && until.is_some() {
        let (replayed, mut new): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|open| open.state.is_replayed || open.is_outlier);
        new.sort_by_key(|open| is_outage(&open.cause.property));
        in_turns(&mut new, width, &|open, width, _| if open.try_again(until, width)? { save(open) } else { Ok(()) })?;
        all = replayed.into_iter().chain(new).collect();
    }
    if stage == Stage::Replay {
        all.retain(Open::needs_longer_wait);
        return in_turns(&mut all, width, &|open, width, _| {
            if open.wait_longer(until, width)? { save(open) } else { Ok(()) }
        });
    }
    let Some(until) = until else { return Ok(()) };
    all.retain(|open| {
        (open.state.is_replayed || open.is_outlier)
            && !(open.state.is_isolated && stage == Stage::Isolate)
            && open.regression.found.is_some()
            && is_shrunk_later(context, context.definition.cell_of_run(open.run.k, &open.run.workload))
    });
    all.sort_by_key(|open| (open.is_outlier, is_outage(&open.cause.property)));
    in_turns(&mut all, width, &|open, width, turns| {
        let budget = Budget::new(Instant::now(), until.saturating_duration_since(Instant::now()) / turns);
        let (shrinking, note) = open
            .shrink(stage, budget, width)
            .unwrap_or_else(|error| (Shrinking::Skipped, format!("not shrunk: {error:#}")));
        open.state.set_shrinking(shrinking, note);
        // An outlier gets one attempt.
        open.state.is_isolated |= open.is_outlier && !context.is_interrupted();
        save(open)
    })
}

/// The work on one failure, with its number of simultaneous runs, and the number of turns that share the remaining time.
type Work<'w> = dyn Fn(&mut Open<'_>, usize, u32) -> Result<()> + Sync + 'w;

fn in_turns(all: &mut [Open<'_>], width: usize, work: &Work<'_>) -> Result<()> {
    let turns = all.len().div_ceil(width) as u32;
    all.chunks_mut(width).zip((1..=turns).rev()).try_for_each(|(some, turns)| {
        let width = width / some.len();
        let at_once = some.len();
        pool::map(Vec::from_iter(some), at_once, &|| true, &|open, _| work(open, width, turns))?.into_iter().collect()
    })
}

impl Open<'_> {
    fn past(&self) -> Result<PastRun> {
        PastRun::open(&self.context.folder.below(&CampaignFolder::run(self.run.k)))
    }

    /// Learns how often it fails. Returns whether any try was judged.
    fn try_again(&mut self, until: Option<Instant>, width: usize) -> Result<bool> {
        // The first run with this failure may not be the best example.
        let is_example = self.regression.identity().symptom.cause().is(&self.cause);
        let plan = self.past().ok().filter(|_| is_example).map(|past| past.plan);
        let took = Duration::from_millis(self.run.took_ms);
        let episode = self.run.item().and_then(|item| item.episode);
        let Some([alone, beginning]) = plan.as_ref().zip(episode).and_then(|(plan, at)| shorter_chains(plan, at))
        else {
            return self.replay(plan, took, until, width);
        };

        let episodes = beginning.plan.episodes().len() as u32;
        let mut is_judged = self.replay(Some(alone.plan), took / episodes, until, width)?;
        // The failure stands even if its item passes alone. It may need the earlier episodes.
        if episodes > 1 && is_judged && self.regression.percent() == 0 {
            is_judged |= self.replay(Some(beginning.plan), took, until, width)?;
        }

        // Only a plan that has failed may take the place of the whole chain.
        if let Some(plan) = plan.filter(|_| is_judged && self.regression.percent() == 0) {
            self.regression.plan = self.regression.adopted(plan);
        }
        Ok(is_judged)
    }

    /// Replays the regression, with another plan if one is given. Returns whether any try was judged.
    fn replay(&mut self, plan: Option<Plan>, took: Duration, until: Option<Instant>, width: usize) -> Result<bool> {
        let cell = self.context.definition.cell_of_run(self.run.k, &self.run.workload);
        let time = TimeLeft::new(until, took).bounded(until.filter(|_| cell.system.search.is_some()), width);
        if self.context.is_interrupted() || !time.is_enough() {
            return Ok(false);
        }
        progress(&format!("run {}: rerunning its plan to see how often it fails", self.run.k));
        let mut tried = self.regression.clone();
        if let Some(plan) = plan {
            tried.plan = tried.adopted(plan);
            tried.judged_by = options(cell);
        }
        // If real processes can't say anything about it, it is still a failure.
        let scratch = self.context.scratch()?;
        let runner = tried.settings_in(cell, &self.context.definition.base).and_then(RunSettings::runner);
        let Ok(others) = runner.and_then(|runner| tried.examine_with(&runner, scratch.path(), &time)) else {
            return Ok(false);
        };
        for (cause, replay) in others {
            self.state.replay_failures.extend(other_failure::save(self.context, self.run.k, cell, &cause, &replay)?);
        }
        if tried.found.is_none() {
            return Ok(false);
        }
        self.regression = tried;
        Ok(true)
    }

    /// Whether a search has found that the system did not recover, and has yet to give it more time.
    fn needs_longer_wait(&self) -> bool {
        let cell = self.context.definition.cell_of_run(self.run.k, &self.run.workload);
        let is_wanted = cell.system.search.is_some() && self.regression.found.is_some() && depends_on_wait(&self.cause);
        // Data that no replica has is not late, but gone.
        let is_loss = self.regression.symptoms.iter().any(|symptom| symptom.property == "acknowledged-survives");
        is_wanted && !is_loss && self.state.longer_wait.is_empty()
    }

    /// Finds out whether the system was slow or stuck. Returns whether it has tried.
    fn wait_longer(&mut self, until: Option<Instant>, width: usize) -> Result<bool> {
        if self.context.is_interrupted() {
            return Ok(false);
        }
        let cell = self.context.definition.cell_of_run(self.run.k, &self.run.workload);
        progress(&format!("run {}: rerunning its plan with a longer wait", self.run.k));
        let scratch = self.context.scratch()?;
        let wait = LongerWait {
            settings: cell.settings().on(Executor::Processes),
            cause: &self.cause,
            scratch: scratch.path(),
            runs: if self.regression.percent() == 100 { 1 } else { width },
            until,
            goes_on: &|| !self.context.is_interrupted(),
        };
        let said = self.past().and_then(|past| wait.run(&past));
        self.state.longer_wait = said.unwrap_or_else(|error| format!("not tried with a longer wait: {error:#}")) + "; ";
        Ok(true)
    }

    /// Looks for a smaller plan, and returns the result with a note for the reports.
    fn shrink(&mut self, stage: Stage, budget: Budget, width: usize) -> Result<(Shrinking, String)> {
        if self.context.is_interrupted() || budget.left() < Duration::from_millis(self.run.took_ms / 2) {
            return Ok(self.postponed());
        }
        let depth = self.depth(stage);
        progress(&format!("run {}: shrinking its plan", self.run.k));
        let (cell, past, scratch) = (
            self.context.definition.cell_of_run(self.run.k, &self.run.workload),
            self.past()?,
            self.context.scratch()?,
        );
        let runner = cell.settings().on(Executor::Processes).runner()?;
        let checkpoint = Checkpoint::new(self.run, &self.cause, &past);
        let keep =
            |plan: &Plan, failed_with: &FailingFaults| checkpoint.save(plan, &Progress::unconfirmed(failed_with));
        let search = RealSearch::new(&runner, scratch.path(), &past, self.cause.clone(), budget, keep)?;
        let mut search = search.beside_others(width);
        search.proven_plan = self.shown_plan().filter(|_| !self.state.needed_faults.is_empty());
        search.failed_with = self.state.failed_with.clone().into();
        let first = match self.first_plan(&mut search, &checkpoint, &past, &runner.settings.system) {
            ControlFlow::Continue(plan) => plan,
            ControlFlow::Break(result) => return Ok(result),
        };

        let Smallest { plan, lacked_time, evidence, needs, is_proven, .. } = on_processes(&mut search, first, depth);
        self.state.is_isolated |= (search.tried > 0 || !lacked_time) && !self.context.is_interrupted();
        self.state.failed_with = search.failed_with.take();
        let is_done =
            depth != Depth::Suspects && !lacked_time && search.error.is_none() && !self.context.is_interrupted();
        // An unconfirmed run of the same plan adds nothing to an earlier result.
        let is_shown = self.shown_plan().as_ref() == Some(&plan);
        let Some((evidence, again)) = evidence.filter(|(_, again)| !is_shown || again.judged > 0) else {
            return match search.error.take() {
                Some(error) => Err(error),
                None if is_done => Ok((Shrinking::Finished, "no smaller plan failed".to_owned())),
                None => Ok(self.postponed()),
            };
        };

        let progress = Progress { is_finished: is_done, is_proven, failed_with: self.state.failed_with.clone() };
        Shrunk::write(&evidence, &plan, &self.cause.property, &progress)
            .context("failed to write the smallest plan")?;
        checkpoint.save(&plan, &progress);
        self.show(&evidence)?;

        let tries = Tries { failed: 1 + again.failed as u32, of: 1 + again.judged as u32 };
        let verb = if plan == past.plan { "its plan has" } else { "shrunk to" };
        let mut said = format!("{verb} {}", size_and_rate(&plan, tries));
        self.state.needed_faults.clear();
        if is_proven {
            said += &self.note_needed_faults(&plan);
        }
        said.extend(needs.in_words().map(|needs| format!("; {needs}")));
        self.adopt(plan, tries)?;

        if is_done {
            return Ok((Shrinking::Finished, said));
        }
        // An outlier is only isolated.
        if self.is_outlier && !self.context.is_interrupted() {
            return Ok((Shrinking::Unfinished, said));
        }
        let goes_on_later = depth == Depth::Suspects || self.context.is_interrupted();
        let shrinking = if goes_on_later { Shrinking::Pending } else { Shrinking::Unfinished };
        Ok((shrinking, format!("{said}; {UNFINISHED}")))
    }

    /// The failing plan with which shrinking begins, or the result if there is none.
    fn first_plan(
        &self,
        search: &mut RealSearch<'_>,
        checkpoint: &Checkpoint<'_>,
        past: &PastRun,
        system: &System,
    ) -> ControlFlow<(Shrinking, String), Plan> {
        let saved = checkpoint.load(system).filter(|plan| search.still_fails(plan));
        if let Some(plan) = saved.or_else(|| self.shown_plan()) {
            progress(&format!("run {}: resuming from {SHRUNK}", self.run.k));
            return ControlFlow::Continue(plan);
        }
        if search.lacked_time || self.context.is_interrupted() {
            return ControlFlow::Break(self.postponed());
        }

        if !self.known_causes.is_empty() {
            let skipped = (Shrinking::Skipped, "it did not fail without the needed faults".to_owned());
            return search
                .failing_without(&self.known_causes)
                .map_or(ControlFlow::Break(skipped), ControlFlow::Continue);
        }
        if self.regression.percent() > 0 {
            return ControlFlow::Continue(past.plan.clone());
        }

        let tries_of_saved = search.tried;
        if let Some(plan) = search.failing_neighbour(past) {
            checkpoint.save(&plan, &Progress::unconfirmed(&self.state.failed_with));
            return ControlFlow::Continue(plan);
        }
        let note = match search.tried - tries_of_saved {
            0 => "so it was not shrunk".to_owned(),
            runs => format!("nor in {} of its scene alone, so it was not shrunk", counted(runs, "run", "runs")),
        };
        ControlFlow::Break((Shrinking::Skipped, note))
    }

    fn depth(&self, stage: Stage) -> Depth {
        match stage {
            Stage::Isolate => Depth::Suspects,
            _ if self.state.is_isolated => Depth::Rest,
            _ => Depth::Full,
        }
    }

    /// Records that the failure needs the faults of this plan, and returns a clause for the reports.
    fn note_needed_faults(&mut self, plan: &Plan) -> String {
        let names = Vec::from_iter(plan.faults.iter().map(|fault| faults::name_of(&fault.fault)));
        self.state.needed_faults = names.iter().filter_map(|name| Some(faults::find(name)?.class.to_owned())).collect();
        format!("; it needs the {}", names.join(" and the "))
    }

    /// Gives the regression a smaller plan, which has failed so often.
    fn adopt(&mut self, plan: Plan, tries: Tries) -> Result<()> {
        if self.is_outlier {
            // A fix of the other bug must not close this one.
            let run = self.context.folder.below(self.line.folder.as_deref().unwrap_or_default());
            let situation = format!("run {} of seed {}", self.run.k, self.context.seed);
            situations::keep(&self.context.definition.regressions, &self.regression.name(), &situation, &run)?;
            return Ok(());
        }

        // A plan that seldom fails would make the failure look fixed.
        let has_returned = self.regression.percent() > 0;
        if 2 * tries.failed > tries.of || !has_returned {
            self.regression.plan = self.regression.adopted(plan);
            // A neighbour that failed once must not look as if it always did.
            let passed =
                self.regression.found.filter(|_| !has_returned && tries.failed == 1).map_or(0, |found| found.of);
            self.regression.found = Some(Tries { of: tries.of + passed, ..tries });
        }
        Ok(())
    }

    /// The result of an interrupted session, which a larger plan must not replace.
    fn shown_plan(&self) -> Option<Plan> {
        let below = shrunk_folder(self.context, &self.line, &self.cause);
        let own = self.line.folder.as_ref().filter(|folder| **folder == below)?;
        Some(PastRun::open(&self.context.folder.below(own)).ok()?.plan)
    }

    /// The result of shrinking that made no progress. It keeps the note on an earlier result.
    fn postponed(&self) -> (Shrinking, String) {
        let note = if self.line.folder.is_some() { self.state.shrinking_note.as_str() } else { UNSHRUNK };
        (Shrinking::Pending, note.to_owned())
    }

    /// Makes the run in this folder the one that the reports show.
    fn show(&mut self, run: &Path) -> Result<()> {
        let below = shrunk_folder(self.context, &self.line, &self.cause);
        // An interrupted session may have left a larger run of this failure.
        if self.line.folder.as_ref() == Some(&below) {
            self.context.folder.remove(&below)?;
        }
        let path = self.context.folder.below(&below);
        move_run(run, &path)?;
        self.line.folder = Some(below);
        let history = History::open(&path)?;
        let record = RunRecord::judge(&path, &history, &self.regression.judged_by)?;
        if let Some((own, _)) = self.cause.find_in(&violations(record.verdict()), &record) {
            self.line.sentence = own.sentence;
        }
        page::write(&history, record.verdict(), &path, &path.join(REPORT))
    }
}

/// `3 operations and 1 fault, which failed in 5 of 5 runs`
fn size_and_rate(plan: &Plan, tries: Tries) -> String {
    let operations = counted(plan.operations.len() + plan.rules.len(), "operation", "operations");
    let faults = counted(plan.faults.len(), "fault", "faults");
    format!("{operations} and {faults}, which failed in {} of {}", tries.failed, counted(tries.of, "run", "runs"))
}
