//! One invocation of a campaign, whether it starts or resumes: runs the canaries, retries the regressions, makes new
//! runs, follows up on new failures, and updates the regressions.

mod saved_failures;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};

use self::saved_failures::{deadlines, try_regressions, update_regressions};
use crate::campaign::pool::canary;
use crate::campaign::pool::disk_quota::Quota;
use crate::campaign::pool::{WorkerPool, run_bytes};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::folder::SAVED;
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::record::{Began, Ended, Line};
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::regression::retry_runner::RetryRunner;
use crate::campaign::search::Searcher;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::triage::follow_up::follow_up_rest;
use crate::config::options::Executor;
use crate::executor::processes::provide_descriptors;
use crate::host::info;
use crate::host::terminal::note;
use crate::host::terminal::progress;
use crate::host::text::quoted_path;
use crate::runner::engine::pool::{self, Pool};
use crate::runner::engine::scheduler::Pace;
use crate::runner::engine::settings::Runner;
use crate::runner::pace;
use crate::store::folder::stamp;

/// A search may have this many times the usual number of runs at once, up to [`SEARCH_WIDTH_MAX`].
const SEARCH_WIDTH_FACTOR: usize = 6;
const SEARCH_WIDTH_MAX: usize = 128;

/// Runs the rest of a campaign, within its budget, and saves what a search has learned.
///
/// The outer error means that nothing ran. The inner one ended an invocation whose finished runs are in the journal.
pub(crate) fn run(context: &CampaignContext<'_>, announce: impl FnOnce()) -> Result<(Entries, Option<anyhow::Error>)> {
    let CampaignContext { definition, folder, shard, .. } = context;
    // If another process holds the journal, nothing in the folder may be touched.
    let journal = Journal::open(&folder.journal())?;
    let searcher = Searcher::open(definition, folder, *shard)?;
    folder.make_scratch()?;
    announce();

    let result = run_steps(context, searcher.as_ref(), journal);
    let _ = folder.remove_scratch();

    // What a search has learned is saved even if the invocation has failed.
    let (entries, failed) = match result {
        Ok(entries) => (entries, None),
        Err(error) => (journal::read_entries(&folder.journal())?, Some(error)),
    };
    let save = |searcher: Searcher| searcher.save().and_then(|()| searcher.report(definition, folder, &entries));
    let unsaved = searcher.and_then(|searcher| save(searcher).err());
    Ok((entries, failed.or(unsaved)))
}

/// Runs the canaries, the retries, the new runs and the follow-ups, and returns the journal's content afterwards.
fn run_steps(context: &CampaignContext<'_>, searcher: Option<&Searcher>, mut journal: Journal) -> Result<Entries> {
    let begun = Instant::now();
    let earlier = journal.entries().clone();
    let lines = earlier.lines();
    let (usual, mut width) = widths(context.definition);
    remove_unfinished_runs(context, &earlier.counts().finished)?;

    // Each run at once needs file descriptors. If there are too few for a search, it keeps to the usual number.
    let on_processes = context.definition.cells.iter().filter(|cell| cell.executor == Executor::Processes);
    if let Some(nodes) = on_processes.map(|cell| usize::from(*cell.nodes.end())).max() {
        width = if provide_descriptors(nodes, width).is_ok() { width } else { usual };
        provide_descriptors(nodes, width)?;
    }

    journal.append(&Line::Began(Began {
        date: stamp(SystemTime::now()),
        shard: context.shard.to_string(),
        machine: info::describe(),
    }))?;
    let canaries = run_canaries(context, &mut journal, lines);
    if !context.is_interrupted() {
        canaries?;
    }

    // Retry the regressions, within their share of the time.
    let time = match context.definition.budget {
        Budget::Runs(_) => None,
        Budget::Time(us) => Some(Duration::from_micros(us).saturating_sub(time_used(&earlier))),
    };
    let until = time.map(|time| begun + time);
    let retry_share = time.map(|time| time * u32::from(context.definition.regressions_share) / 100);
    let fails_fast = context.definition.cells.iter().any(|cell| cell.fails_fast());
    let scratch = context.scratch()?;
    let retries = RetryRunner::unlimited(&Runner::run, scratch.path(), &context.interrupts);
    // Only a search has a deadline at which it stops tries, so other campaigns make one at a time.
    let at_once = if searcher.is_some() { usual } else { 1 };
    let deadlines = deadlines(context.definition, time);
    let run_bytes = run_bytes(context.definition);
    let retries = RetryRunner { width: at_once, run_bytes, deadlines, fails_fast, ..retries };
    let has_returned = try_regressions(context, &mut journal, lines, &retries)?;

    // Make the new runs. They have the time that the retries have left, even if those took more than their share.
    let entries = journal.entries().clone();
    let lines = entries.lines();
    let time = time.zip(retry_share).map(|(time, retry_share)| time.saturating_sub(begun.elapsed().min(retry_share)));
    let pool = WorkerPool::new(context, journal, &entries, width, time.zip(until))
        .with_quota(Quota::open(context.folder, lines)?)
        .with_searcher(searcher)
        .with_pace(first_width(context.definition, usual), usual)
        .with_explorers()?;
    // A killed invocation may have left failed runs without their triage.
    for line in lines {
        if let Line::Run(run) = line {
            pool.triage_run(run, context.definition.cell_of_run(run.number, &run.workload), lines)?;
        }
    }
    pool.end_if(has_returned && fails_fast);
    let mut outcome = pool.work(width)?;

    // Finish the replays and the shrinking, with as many slots as the runs had on average.
    let pace = Pace::new(outcome.at_once.0.midpoint(outcome.at_once.1).max(1));
    let follow_up_pool = Pool::new(pool::Settings { pace, spares: 0, deadline: None, run_bytes });
    follow_up_rest(
        context,
        &mut outcome.journal,
        if fails_fast { Some(Instant::now()) } else { until },
        &follow_up_pool,
    )?;

    let interrupted = context.is_interrupted().then(|| context.interrupts.name());
    outcome.journal.append(&Line::Ended(Ended {
        took_ms: begun.elapsed().as_millis() as u64,
        interrupted: interrupted.clone(),
        at_once: outcome.at_once,
    }))?;
    update_regressions(context, outcome.journal.entries(), lines.len())?;
    if let Some(signal) = interrupted {
        let path = quoted_path(context.folder.path());
        note(&format!("interrupted by {signal}; continue with\n  temblor campaign --resume {path}"));
    }
    Ok(outcome.journal.entries().clone())
}

/// The usual number of simultaneous runs, and the largest one: a search fills the host.
fn widths(definition: &Definition) -> (usize, usize) {
    let has_processes = definition.cells.iter().any(|cell| cell.executor == Executor::Processes);
    let default_width = if has_processes { pace::on_processes() } else { pace::in_virtual_time() };
    if let Some(jobs) = definition.jobs {
        return (jobs.max(1), jobs.max(1));
    }

    let is_search = has_processes && definition.cells.iter().any(Cell::chooses_its_plans);
    if !is_search {
        return (default_width, default_width);
    }
    (default_width, default_width.max((SEARCH_WIDTH_FACTOR * default_width).min(SEARCH_WIDTH_MAX)))
}

/// The number of simultaneous runs at first. Nobody knows yet how much a cluster of a real system needs.
fn first_width(definition: &Definition, usual: usize) -> usize {
    let is_unknown = |cell: &Cell| cell.system.real().is_some() && cell.explore.is_none();
    if definition.jobs.is_none() && definition.cells.iter().any(is_unknown) { pace::at_first() } else { usual }
}

/// The time of earlier invocations; for a killed one, until its last run.
fn time_used(entries: &Entries) -> Duration {
    let mut took_ms = BTreeMap::from_iter(
        entries.counts().invocations.iter().map(|(invocation, runs)| (*invocation, runs.latest_ms)),
    );
    let mut invocation = 0;
    for line in entries.lines() {
        match line {
            Line::Began(_) => invocation += 1,
            Line::Ended(ended) => _ = took_ms.insert(invocation, ended.took_ms),
            _ => {}
        }
    }
    Duration::from_millis(took_ms.into_values().fold(0, u64::saturating_add))
}

/// Deletes the files of unfinished runs from a killed invocation.
fn remove_unfinished_runs(context: &CampaignContext<'_>, done: &RunNumbers) -> Result<()> {
    context.folder.remove_scratch()?;
    let runs = context.folder.make("runs")?;
    let entries = std::fs::read_dir(&runs).with_context(|| format!("failed to read {}", runs.display()))?;
    for entry in entries {
        let name = entry.with_context(|| format!("failed to read {}", runs.display()))?.file_name();
        let name = name.to_string_lossy();
        if !name.starts_with(SAVED) && !name.parse().is_ok_and(|run_number| done.contains(run_number)) {
            context.folder.remove(&format!("runs/{name}"))?;
        }
    }
    Ok(())
}

/// Runs each canary that an earlier invocation has not, and records the results.
fn run_canaries(context: &CampaignContext<'_>, journal: &mut Journal, lines: &[Line]) -> Result<()> {
    if !context.definition.canary {
        return Ok(());
    }
    for (executor, entry) in canary::canaries(context) {
        let known = |line: &Line| matches!(line, Line::Canary(known) if known.executor == executor.name());
        if lines.iter().any(known) {
            continue;
        }
        let line = canary::look(context, executor, entry)?;
        let found = if line.found { "found" } else { "MISSED: temblor may miss other bugs too" };
        progress(&format!("canary in {}: the planted bug {} was {found}", line.executor, line.bug));
        journal.append(&Line::Canary(line))?;
    }
    Ok(())
}
