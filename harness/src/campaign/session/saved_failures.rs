//! Retries a campaign's regressions before its runs, and updates them afterwards.
//!
//! An invocation calls `deadlines` and `try_regressions` before its runs, and `update_regressions` after them. Each
//! regression gets a [`RetryPolicy`], which chooses its tries. A regression is only tried if a cell could have found
//! it, which its [`Scope`] says.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Plan;

use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::{self, CampaignFolder};
use crate::campaign::records::identity::is_same_system;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::line_state::RetryState;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::{Line, RegressionLine, RetryOutcome};
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::remembered::{self, Scope};
use crate::campaign::regression::retry_policy::{RetryEffort, RetryPolicy};
use crate::campaign::regression::retry_runner::{Deadlines, RetryRunner};
use crate::campaign::regression::saved_settings::results_near;
use crate::campaign::regression::state::RegressionState;
use crate::campaign::regression::{earlier, situations};
use crate::campaign::reports::summary::Summary;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::config::options::Executor;
use crate::host::terminal::note;
use crate::report::html::run::{self as page, REPORT};
use crate::runner::replay::PastRun;
use crate::store::folder::move_run;
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::store::record::RunRecord;

/// Why an earlier failure was not tried again.
const INTERRUPTED: &str = "the campaign was interrupted";
const FAILED_FAST: &str = "--fail-fast stopped at an earlier one";
/// In a search, the first clean tries of the unfixed failures may take this multiple of the time share for retries.
const REQUIRED_SHARES: u32 = 4;

/// The share of a campaign's time in which required tries begin, in percent. Without those, nothing can be said about a
/// failure that is not fixed yet.
fn required_percent(definition: &Definition) -> u32 {
    let share = u32::from(definition.regressions_share);
    if is_search(definition) { (share * REQUIRED_SHARES).min(100) } else { share }
}

/// Whether the campaign is a search. An exploration counts as one.
fn is_search(definition: &Definition) -> bool {
    definition.cells.iter().any(Cell::chooses_its_plans)
}

/// The deadlines for retries in a campaign with this much time.
pub(super) fn deadlines(definition: &Definition, time: Option<Duration>) -> Deadlines {
    let after = |percent: u32| time.map(|time| Instant::now() + time * percent / 100);
    Deadlines {
        required: after(required_percent(definition)),
        optional: after(definition.regressions_share.into()),
        end: if is_search(definition) { after(100) } else { None },
    }
}

/// Tries the regressions in scope, and records a line for every regression. Returns whether one has failed again, not
/// counting those that the user has declared as expected. `lines` is the journal so far.
pub(super) fn try_regressions(
    context: &CampaignContext<'_>,
    journal: &mut Journal,
    lines: &[Line],
    retries: &RetryRunner<'_>,
) -> Result<bool> {
    let (cells, mut policies): (Vec<&Cell>, Vec<RetryPolicy>) = due(context, journal, lines)?
        .into_iter()
        .map(|(regression, cell)| (cell, policy(context, regression, cell, retries)))
        .unzip();
    // Run the tries; each policy records its own results. An error is returned only after those are in the journal.
    let time_needed = retries.run_tries(&mut policies);

    // Report the other failures that the tries showed, unless a returned regression has the same property.
    let returned = policies.iter().filter(|policy| policy.outcome() == RetryOutcome::Fails && !policy.is_expected());
    let reported = Vec::from_iter(returned.map(|policy| policy.regression.property.clone()));
    for policy in &mut policies {
        if policy.unrelated.iter().any(|other| !reported.contains(&other.property)) {
            policy.report_other_violation();
        }
    }

    for (policy, cell) in policies.iter().zip(cells) {
        let regression = &policy.regression;
        if policy.is_expected() {
            record_retry(
                context,
                journal,
                policy,
                unrun_line(regression, RetryOutcome::NotRun, why_not(Scope::Expected)),
            )?;
            continue;
        }

        let mut line = policy.line();
        // `Unclear`: the plan could not be run or judged. `Untried`: time ran out, or the user interrupted. `NotRun`:
        // it was skipped on purpose.
        let lacks_result = matches!(line.outcome, RetryOutcome::Unclear | RetryOutcome::Untried);
        if lacks_result && context.is_interrupted() {
            line = unrun_line(regression, RetryOutcome::Untried, INTERRUPTED);
        } else if lacks_result && !reported.is_empty() && retries.fails_fast {
            line = unrun_line(regression, RetryOutcome::NotRun, FAILED_FAST);
        } else if line.outcome != RetryOutcome::Untried {
            (retries.progress)(&format!("regression {}: {}", line.name, earlier::in_words(&line)));
        } else if let Ok(needed) = &time_needed {
            line.why += &advice(context.definition, *needed);
        }
        // With the cell's name for the system, the failures of this campaign's runs can be matched with it.
        line.identity.system = cell.system_label();
        record_retry(context, journal, policy, line)?;
    }
    time_needed.map(|_| !reported.is_empty())
}

/// Records the result of a regression's tries in the journal, saves its progress, and keeps its failed run.
fn record_retry(
    context: &CampaignContext<'_>,
    journal: &mut Journal,
    policy: &RetryPolicy,
    mut line: RegressionLine,
) -> Result<()> {
    // `FailsOtherwise`: the plan now shows a different failure, which may hide the saved one.
    let is_violation = matches!(line.outcome, RetryOutcome::Fails | RetryOutcome::FailsOtherwise);
    if policy.has_failed_to_start {
        line.state = RetryState::NeverStarted;
    }
    journal.append(&Line::Regression(line))?;

    // The regressions may be read-only, and the verdict stands without these files.
    let saved = policy.save(&context.definition.regressions);
    let kept = if is_violation { keep_run(context, policy) } else { Ok(()) };
    if let Err(error) = saved.and(kept) {
        warn(&error);
    }
    Ok(())
}

fn warn(error: &anyhow::Error) {
    note(&format!("warning: {error:#}"));
}

/// The regressions that this shard has to try, the longest postponed first. The others are recorded as skipped.
fn due<'a>(
    context: &CampaignContext<'a>,
    journal: &mut Journal,
    lines: &[Line],
) -> Result<Vec<(Regression, &'a Cell)>> {
    let Definition { cells, regressions: saved, name, .. } = context.definition;
    let mut all = regressions::load_for(cells, saved)?;
    // The regressions in scope are dealt out to the shards in turn, so all shards must see them in the same order.
    all.sort_by_key(|regression| (regression.needs_real_time(), regression.plan.length_us));

    let mut turn = 0;
    let mut due = Vec::new();
    for regression in all {
        let scopes = cells.iter().filter_map(|cell| Some((remembered::scope(context, &regression, cell)?, cell)));
        // Scopes sort by how closely they match, with `Applies` first.
        let nearest = scopes.min_by_key(|(scope, _)| *scope);
        let is_own = context.shard.has(turn);
        if matches!(nearest, Some((Scope::Applies, _))) {
            turn += 1;
        }
        if is_settled(&regression.name(), lines) {
            continue;
        }
        match nearest {
            Some((Scope::Applies, cell)) if is_own => due.push((regression, cell)),
            _ => journal.append(&Line::Regression(skipped_line(context, &regression, nearest)))?,
        }
    }

    let earlier_campaigns = folder::before(context.folder.path(), name);
    due.sort_by_key(|(regression, _)| Reverse(earlier::waited(&regression.name(), &earlier_campaigns)));
    Ok(due)
}

/// The journal entry of a regression that this shard does not try. `nearest` is the best cell of its system, if any.
fn skipped_line(
    context: &CampaignContext<'_>,
    regression: &Regression,
    nearest: Option<(Scope, &Cell)>,
) -> RegressionLine {
    let mut line = match (nearest, regression.system()) {
        (Some((scope, _)), _) => unrun_line(regression, RetryOutcome::NotRun, why_not(scope)),
        // The folder of a search has only failures of its own system.
        (None, _) if remembered::is_used(context) => {
            unrun_line(regression, RetryOutcome::NotRun, why_not(Scope::OtherOptions))
        }
        (None, Ok(_)) => unrun_line(regression, RetryOutcome::NotRun, "not part of this campaign"),
        (None, Err(error)) => unrun_line(regression, RetryOutcome::Unclear, &format!("{error:#}")),
    };

    // Failures are matched with regressions by the system's name. A failure must not be filed under a regression that
    // is out of scope, or the next campaign would not try it either.
    if let Some((Scope::Applies | Scope::OtherFaults, cell)) = nearest {
        line.identity.system = cell.system_label();
    } else if context.definition.cells.iter().any(|cell| is_same_system(&cell.system_label(), &line.identity.system)) {
        line.identity.system += ", out of scope";
    }

    if matches!(nearest, Some((Scope::Applies, _))) {
        line.state = RetryState::OtherShard;
    }
    line
}

/// Whether this campaign tried or found a failure before it was resumed.
fn is_settled(name: &str, lines: &[Line]) -> bool {
    lines.iter().any(|line| match line {
        Line::Regression(known) => {
            known.name == name
                && !matches!(known.outcome, RetryOutcome::NotRun | RetryOutcome::Untried | RetryOutcome::Unclear)
        }
        Line::Triage(triage) => triage.regression.as_deref() == Some(name),
        _ => false,
    })
}

/// Why this shard does not run a regression with this scope.
fn why_not(scope: Scope) -> &'static str {
    match scope {
        Scope::Applies => "another shard runs it",
        Scope::OtherFaults => "found under other faults; `temblor regressions verify` runs it",
        Scope::OtherOptions => "found with another program, workload or option; `temblor regressions verify` runs it",
        Scope::Expected => "an `expected` entry matches it",
    }
}

/// The policy for the tries of a regression in a cell.
fn policy(
    context: &CampaignContext<'_>,
    mut regression: Regression,
    cell: &Cell,
    retries: &RetryRunner<'_>,
) -> RetryPolicy {
    let Definition { regressions: folder, base, .. } = context.definition;
    // Settings that the regression's file lacks are looked up in nearby results.
    let results = [results_near(folder), results_near(context.folder.path())].concat();
    regression.recover_settings(&results, Some(&cell.settings()));

    // With `checks_faults`, a plan that fails again also runs without its faults, to see if that is another failure.
    let mut effort = RetryEffort { checks_faults: !retries.fails_fast, ..regression.effort() };
    if retries.deadlines.optional.is_none() {
        // Without a deadline, a rare failure could take very many tries, so cap the passing runs of each saved plan.
        // They add up over campaigns.
        effort.passes = Some(regression.attempts());
    }
    let earlier = RegressionState::read(folder, &regression.name());
    let settings = |saved: &Regression| saved.settings_in(cell, base);
    if !remembered::is_used(context) {
        return RetryPolicy::new(regression, Some(folder), &settings, earlier, effort);
    }

    // All searches of a system share their regressions, so this one keeps to the faults that it was asked for.
    let is_in_scope = |plan: &Plan| remembered::scope_of_plan(&regression, plan, cell) == Scope::Applies;
    let mut restricted = regression.clone();
    remembered::restrict_new_plans(&mut restricted, cell);
    RetryPolicy::within(&is_in_scope, restricted, Some(folder), &settings, earlier, effort)
}

/// Advises how to give a campaign enough time for tries that take as long as `needed`.
fn advice(definition: &Definition, needed: Duration) -> String {
    match required_percent(definition) {
        0 => "; raise `regressions-share`".to_owned(),
        percent => format!("; it needs about --for {}s", ((needed * 100 / percent).as_secs() + 1).next_multiple_of(10)),
    }
}

/// Keeps the run in which a saved plan failed, for `temblor explain`.
fn keep_run(context: &CampaignContext<'_>, policy: &RetryPolicy) -> Result<()> {
    let Some(run) = &policy.run else { return Ok(()) };
    let name = CampaignFolder::run_of_saved(&policy.regression.name());
    context.folder.remove(&name)?;
    let path = context.folder.below(&name);
    move_run(run, &path)?;
    if !path.join(REPORT).exists() {
        return Ok(());
    }

    // Rewrite the run's HTML page, because the commands on it name the folder.
    let history = History::open(&path)?;
    page::write(&history, &history.judge(&policy.regression.judged_by)?, &path, &path.join(REPORT))
}

/// The line of a regression whose plan has not run.
fn unrun_line(regression: &Regression, result: RetryOutcome, why: &str) -> RegressionLine {
    RegressionLine {
        name: regression.name(),
        identity: regression.identity(),
        outcome: result,
        is_changed: false,
        why: why.to_owned(),
        state: RetryState::Other,
    }
}

/// Updates the regressions after the last run. The first `earlier_lines` of the journal are from earlier invocations.
pub(super) fn update_regressions(context: &CampaignContext<'_>, entries: &Entries, earlier_lines: usize) -> Result<()> {
    let summary = Summary::new(&Outline::of(context.definition), context.seed, entries, &[context.shard]);
    let written = Vec::from_iter(entries.lines()[earlier_lines..].iter().filter_map(|line| match line {
        Line::Triage(triage) if triage.is_new => triage.regression.as_ref(),
        _ => None,
    }));
    add_seen_faults(context, &summary, &written)?;

    // Each distinct failure keeps one regression. Delete the duplicates that this invocation has written.
    let kept: BTreeSet<&String> = summary.failures.iter().filter_map(|failure| failure.regression.as_ref()).collect();
    for name in written.into_iter().filter(|name| !kept.contains(name)) {
        regressions::forget(&context.definition.regressions, name)?;
    }

    for failure in &summary.failures {
        if let Err(error) = reopen(context, failure, &summary.regressions) {
            warn(&error);
        }
    }

    // `count` is the number of ordinary runs with a failure. A new one that only a retry showed may not be saved yet.
    let mut found: Vec<String> = kept.into_iter().cloned().collect();
    for failure in summary.failures.iter().filter(|failure| failure.is_new && failure.count == 0) {
        match save_from_retry(context, failure, &summary.regressions) {
            Ok(name) => found.extend(name),
            Err(error) => warn(&error),
        }
    }

    // A search keeps its regressions outside its folder, but `temblor merge` needs them inside.
    if remembered::is_used(context) {
        remembered::export(context, &summary.regressions, &found)?;
    }
    Ok(())
}

/// Adds to each regression the faults under which this campaign has seen it, because a fix has to hold under all of
/// them. `written` names the regressions that this invocation has created.
fn add_seen_faults(context: &CampaignContext<'_>, summary: &Summary, written: &[&String]) -> Result<()> {
    let folder = &context.definition.regressions;
    for mut regression in regressions::load(folder)? {
        let name = regression.name();
        let known_fault_lists = regression.under.len();
        // A file in the earliest format, which has none of these fields, stays as it is.
        let is_bare = known_fault_lists == 0
            && regression.symptoms.is_empty()
            && regression.found.is_none()
            && regression.program.is_none();
        if is_bare && !written.contains(&&name) {
            continue;
        }

        let failures = summary.failures.iter().filter(|failure| failure.regression.as_ref() == Some(&name));
        regression.under.extend(failures.flat_map(|failure| failure.under.clone()));
        // If the user has renamed the file, saving would create a second one.
        if regression.under.len() > known_fault_lists && folder.join(format!("{name}.json")).exists() {
            regression.keep(folder)?;
        }
    }
    Ok(())
}

/// Saves a new failure that only the retry of another regression showed, since that may pass next time, or be deleted.
/// Returns the name of the new regression.
fn save_from_retry(
    context: &CampaignContext<'_>,
    failure: &FailureSummary,
    retry_lines: &[RegressionLine],
) -> Result<Option<String>> {
    let folder = &context.definition.regressions;
    let saved = regressions::load_for(&context.definition.cells, folder)?;
    let Some(line) = retry_lines.iter().find(|line| failure.regression.as_ref() == Some(&line.name)) else {
        return Ok(None);
    };
    // Only failures on real processes need saving. In virtual time, the same retry shows the failure again.
    let retried = saved.iter().find(|saved| saved.name() == line.name && saved.needs_real_time());
    // `other_symptom` is the different failure that the saved plan has shown in this campaign.
    let Some((retried, symptom)) = retried.zip(line.other_symptom()) else { return Ok(None) };

    let run = context.folder.below(&CampaignFolder::run_of_saved(&line.name));
    let regression = Regression {
        property: symptom.property.clone(),
        violation: failure.shape.clone(),
        shape: symptom.shape.clone(),
        sentence: failure.sentence.clone(),
        recovered: Default::default(),
        // Reset the old failure's program hash, failure rate, symptoms, need for faults, and count of earlier fixes.
        program: None,
        found: None,
        symptoms: BTreeSet::new(),
        needs_faults: false,
        before: 0,
        plan: situations::read_plan(&run.join("plan.json"), retried)?,
        ..retried.clone()
    };
    let name = regression.name();
    let is_new = regression.keep(folder)?;
    if !is_new {
        // The regression exists already, so add this plan to those that it tries.
        situations::keep_latest(folder, &name, &regression.plan)?;
    }

    // Void any clean tries (`reopened`). Record what later tries are compared with: which faults had an effect, and the
    // signature of a failed test.
    let mut retry_state = RegressionState::read(folder, &name).reopened();
    retry_state.learn_from_run(&regression.plan, &run);
    if let Ok(record) = RunRecord::open(&run, &regression.judged_by)
        && let Some((cause, _)) = regression.cause().find_in(&violations(record.verdict()), &record)
    {
        retry_state.learn_signature(&cause);
    }
    retry_state.save(folder, &name)?;
    Ok(Some(name))
}

/// If a run showed a known failure that its saved plans did not, voids the regression's clean tries, and adds the run's
/// plan to it.
fn reopen(context: &CampaignContext<'_>, failure: &FailureSummary, retry_lines: &[RegressionLine]) -> Result<()> {
    let known = retry_lines.iter().find(|line| failure.regression.as_ref() == Some(&line.name));
    let Some(RegressionLine { name, .. }) =
        known.filter(|line| line.outcome != RetryOutcome::Fails && failure.count > 0)
    else {
        return Ok(());
    };

    let folder = &context.definition.regressions;
    let mut retry_state = RegressionState::read(folder, name).reopened();
    let saved = regressions::load(folder)?.into_iter().find(|saved| saved.name() == *name);
    let run = failure.folder.as_ref().and_then(|run| PastRun::open(&context.folder.below(run)).ok());
    // A plan from virtual time may not run on real processes.
    if let Some((saved, run)) = saved.zip(run)
        && (!saved.needs_real_time() || run.executor == Executor::Processes)
    {
        situations::keep_latest(folder, name, &run.plan)?;
        retry_state.learn_from_run(&run.plan, &run.folder);
    }

    // Write the state even if it is unchanged: it has to replace the clean tries that another shard is adding.
    retry_state.write(folder, name)
}
