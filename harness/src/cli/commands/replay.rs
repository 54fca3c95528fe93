//! `temblor replay`: repeats a past run.
//!
//! In virtual time, the history must be the same, byte for byte. On real processes, the command counts how often the
//! violation returns. Unless the system is a real one, it then tries the run in virtual time, frame by frame, with a
//! plan that treats each frame as the run's trace shows.

mod output;

use std::io::Read;
use std::slice;

use anyhow::{Context, Result};
use serde_json::json;
use temblor_checkers::check::check;
use temblor_checkers::verdict::Verdict;

use self::output::Output;
use super::note;
use super::run::repeat;
use crate::cli::args::{ReplayArgs, RunArgs};
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, WishArgs};
use crate::executor::virtual_time::is_clockless;
use crate::host::exit::{Exit, usage};
use crate::host::files::replace;
use crate::host::text::{counted, quoted, quoted_path, wrap};
use crate::report::summary;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::replay::PastRun;
use crate::runner::replay::returns::Returns;
use crate::runner::trial::{Failure, first_failure};
use crate::store::diff::Difference;
use crate::store::history::{History, as_then, options};
use crate::store::ranking::names;
use crate::store::record::RunRecord;
use crate::store::replays::Replays;
use crate::systems::trust::Consent;
use crate::systems::{Subject, upgrade};

/// The name of the frame-by-frame plan in the run's folder.
pub(crate) const CONCRETE: &str = "concrete.json";

/// Repeats a run.
pub(super) fn replay(args: &ReplayArgs) -> Result<Exit> {
    let mut output = Output::new(&args.judge);
    let exit = dispatch(args, &mut output)?;
    output.finish(exit)?;
    Ok(exit)
}

/// Opens the past run, and chooses the kind of replay.
fn dispatch(args: &ReplayArgs, output: &mut Output) -> Result<Exit> {
    // The run may be an archive. `false` says that the replay leaves no result in its folder, so it need not stay
    // unpacked.
    let mut past = PastRun::open_to_repeat(&args.run, &args.out, false, Consent::of(args.trust))?;
    // The checker's options default to those of the past run.
    let mut args = ReplayArgs { judge: as_then(&args.judge, &past.folder)?, ..args.clone() };
    // `typed` gives the programs on the command line, if any. It makes their paths absolute, so it must come before the
    // change to the folder in which the run began.
    let other_version = past.typed(args.bin.clone(), args.upgrade_to.clone())?;
    // A run that upgrades its nodes to a second program needs real processes.
    upgrade::check_executor(past.foreign.as_ref(), args.executor.unwrap_or(past.executor))?;
    past.enter_working_directory(&mut args.out)?;

    let args = &args;
    if args.variant.is_some() || other_version.is_some() {
        return on_other_version(args, past, other_version, output);
    }

    let system = past.system()?;
    let launch = past.launch(&system, Consent::of(args.trust))?;
    let executor = args.executor.unwrap_or(past.executor);
    if past.foreign.is_some() && executor == Executor::Sim {
        return Err(usage("sim only runs temblor's own nodes; use --executor lockstep".to_owned()));
    }

    for program in past.changed_programs(&launch)? {
        note(&wrap(&format!("{} has changed since the run", program.display()), 0));
    }
    if let Some(text) = past.changed_version(&launch) {
        note(&wrap(&text, 0));
    }

    let subject = Subject { system: &system, launch: &launch };
    match (past.executor, executor) {
        (_, Executor::Processes) => on_processes(args, &past, subject, output),
        (Executor::Processes, virtual_executor) => frame_by_frame(args, &past, subject, virtual_executor, output),
        (_, virtual_executor) => in_virtual_time(args, &past, subject, virtual_executor, output),
    }
}

/// Runs the plan on another variant or version. Only the new runs decide the exit code.
fn on_other_version(
    args: &ReplayArgs,
    mut past: PastRun,
    version: Option<NodeCommand>,
    output: &mut Output,
) -> Result<Exit> {
    let system = past.system()?;
    let consent = Consent::of(args.trust);
    if args.variant.is_some() && system.real().is_none() {
        return Err(usage(format!("--variant applies only to real systems, and {} is an algorithm", system.name())));
    }
    if let Some(version) = version {
        past.replace_programs(version, consent)?;
    }

    // A run's folder may be a stranger's, so `launch` fails unless the user has consented to its commands. If the
    // original variant has that consent, the one that the user has named needs none. Otherwise it is checked below.
    let is_trusted = past.launch(&past.system()?, consent).is_ok();
    if let Some(variant) = &args.variant {
        // For a real system, the plan's `over` selects the variant.
        past.plan.over = system.selection_with_variant(&past.plan, variant)?;
    }
    let system = past.system()?;
    if !is_trusted {
        past.launch(&system, consent)?;
    }

    let executor = args.executor.unwrap_or(past.executor);
    system.runs_on(executor)?;
    // Another variant or version is always an external program.
    if executor == Executor::Sim {
        return Err(usage("sim only runs temblor's own nodes; use --executor lockstep".to_owned()));
    }
    count_returns(args, &past, output).map(|(exit, _)| exit)
}

/// Checks that the same plan gives the same history.
fn in_virtual_time(
    args: &ReplayArgs,
    past: &PastRun,
    subject: Subject<'_>,
    executor: Executor,
    output: &mut Output,
) -> Result<Exit> {
    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let mut recorded = Vec::new();
    let history = History::open(&past.folder)?;
    let settings = past.settings(subject)?.on(executor);
    // `trials` runs plans in virtual time, without keeping run folders.
    let trials = settings.trials(folder.path())?;
    history.bytes()?.read_to_end(&mut recorded).with_context(|| history.failed())?;
    let verdict = history.judge(&options(&args.judge)?)?;

    // The first replay has to match the recording. If another version of temblor made that recording, a difference is
    // reported, but is no error.
    let first_replay = trials.run(&past.plan)?.report.history;
    let from_recording = Difference::first(&recorded, &first_replay);
    let is_other_temblor_version = past.is_of_another_temblor(subject.launch)?;
    let mut version_difference = None;
    let mut mismatch = None;
    if is_other_temblor_version {
        version_difference = from_recording;
    } else {
        mismatch = from_recording;
    }

    // Whichever version made the recording, the replays have to agree with each other.
    let mut replay_number = 1;
    while mismatch.is_none() && replay_number < args.times {
        replay_number += 1;
        mismatch = Difference::first(&first_replay, &trials.run(&past.plan)?.report.history);
    }

    output.fact("upgraded", is_other_temblor_version);
    output.difference(mismatch.as_ref().or(version_difference.as_ref()));
    let verdict = match &version_difference {
        Some(difference) => {
            let now = check(|| Ok(first_replay.as_slice()), &options(&args.judge)?)?;
            verdict_across_versions(verdict, now, difference, output)?
        }
        None => verdict,
    };
    output.verdict(&verdict);

    if let Some(difference) = mismatch {
        output.text(&format!(
            "NOT identical: replay {replay_number} differs from line {} on\n{difference}",
            difference.line
        ))?;
        if replay_number > 1 || past.is_same_program(subject.launch)? {
            let why = "a node breaks the rules of virtual time (see node/PROTOCOL.md)";
            note(&wrap(&format!("the same program gave a different history: {why}"), 0));
        }
        return Ok(Exit::from(&verdict).worst(Exit::Failed));
    }

    if version_difference.is_none() {
        let lines = counted(recorded.iter().filter(|byte| **byte == b'\n').count(), "line", "lines");
        let times = counted(args.times, "time", "times");
        output.text(&format!("identical {times} in {}: {lines}, {} bytes\n", executor.name(), recorded.len()))?;
    }
    output.text(&summary::in_brief(&verdict, ""))?;
    Ok(Exit::from(&verdict))
}

/// Reports that this temblor gives another history. Returns the new verdict, unless that would mask a violation.
fn verdict_across_versions(
    recorded: Verdict,
    replayed: Verdict,
    difference: &Difference,
    output: &Output,
) -> Result<Verdict> {
    let line = difference.line;
    output.text(&format!(
        "the history differs from line {line} on; another version of temblor recorded it\n{difference}"
    ))?;
    if Exit::from(&recorded) == Exit::Violation && Exit::from(&replayed) != Exit::Violation {
        output.text("the violation did not return; the recorded history's verdict is:\n")?;
        return Ok(recorded);
    }
    Ok(replayed)
}

/// Counts how often the run's violation returns. Returns the exit code of the new runs, and that violation.
fn count_returns(args: &ReplayArgs, past: &PastRun, output: &mut Output) -> Result<(Exit, Option<Cause>)> {
    let record = RunRecord::open(&past.folder, &options(&args.judge)?)?;
    let system = past.system()?;
    let mut returns = Returns::new(past, &record, &system);
    // Refuse real processes if the violated property can only be checked in virtual time.
    let property = returns.failure.as_ref().map(|failure| slice::from_ref(&failure.property));
    system.check_required(replay_args(args, past).executor, property)?;

    let mut runs = Vec::new();
    let exit = repeat(&replay_args(args, past), past.script.as_ref(), args.times, |_, run| {
        output.verdict(run.record.verdict());
        runs.push(json!({ "folder": run.record.path().to_string_lossy(), "exit": run.exit.code() }));
        note(&format!("  {}", result_in_words(run.record.verdict(), run.exit)));
        returns.add(&run.record);
    })?;

    output.fact("runs", runs);
    output.fact("returned", returns.same.count);
    if returns.failure.is_some() && returns.runs > 0 {
        save_count(args, past, returns.runs, returns.same.count);
    }
    print_returns(&returns, exit, output)?;
    // If a targeted fault missed in every replay, none could have shown the violation.
    let exit = if returns.is_untested() { exit.worst(Exit::Inconclusive) } else { exit };
    Ok((exit, returns.failure))
}

/// Prints the counts of the replays, which had this exit code, and the commands that explain their violations.
fn print_returns(returns: &Returns<'_>, exit: Exit, output: &Output) -> Result<()> {
    // A replay had the `same` violation, an `alike` one of the same property, or one of an `other` property.
    // `missed` counts the faults whose target (a step, such as a disk call) never came.
    let Returns { failure, same, alike, other, missed, .. } = returns;
    let runs = counted(returns.runs, "run", "runs");
    let text = match failure {
        Some(failure) => returns_text(&failure.property, same.count, alike.count, &runs),
        None if other.count > 0 => {
            format!("VIOLATION in {} of {runs} on real processes, though the original run had none:", other.count)
        }
        None => format!("no violation in the original run, and none in {runs} on real processes"),
    } + caveat(exit);
    output.text(&format!("{}\n", wrap(&text, 0)))?;
    for (miss, count) in missed {
        let text = format!("{miss} in {count} of {runs}; `temblor regressions verify` also tries it at other steps");
        output.text(&format!("{}\n", wrap(&text, 0)))?;
    }

    if let Some(path) = &alike.first {
        output.text(&format!("  temblor explain {}\n", quoted(&path.display().to_string())))?;
    }
    // Without a violation, the caveat has said so.
    if returns.without_verdict > 0 && exit == Exit::Violation {
        output.text(&format!("{} of {runs} were inconclusive\n", returns.without_verdict))?;
    }
    if other.count > 0 && failure.is_some() {
        output.text(&format!("another property was violated first in {} of {runs}\n", other.count))?;
    }
    if let Some(path) = &other.first {
        output.text(&format!("  temblor explain {}\n", quoted(&path.display().to_string())))?;
    }
    if let Some(path) = &same.first {
        note(&format!("why:   temblor explain {}", quoted_path(path)));
    }
    Ok(())
}

fn result_in_words(verdict: &Verdict, exit: Exit) -> String {
    match first_failure(verdict) {
        Some(_) => wrap(&format!("violated {}", names(verdict)), 2),
        None if exit == Exit::Clean => "no violation".to_owned(),
        None => summary::closing(verdict),
    }
}

/// Keeps a count without violations from reading like a pass.
fn caveat(exit: Exit) -> &'static str {
    if matches!(exit, Exit::Clean | Exit::Violation) { "" } else { ", but some runs were inconclusive" }
}

/// Saves in the run's folder how often the violation has returned, if the replays used the run's own programs.
fn save_count(args: &ReplayArgs, past: &PastRun, runs: u64, returned: u64) {
    if args.variant.is_none() && args.bin.is_none() && args.upgrade_to.is_none() {
        // Only a bug report reads it, and the folder may be read-only.
        let _ = Replays::of_plan(&past.folder, runs, returned).write(&past.folder);
    }
}

/// Counts how often a violation returns on real processes, and checks whether it occurs in virtual time too.
fn on_processes(args: &ReplayArgs, past: &PastRun, subject: Subject<'_>, output: &mut Output) -> Result<Exit> {
    let (exit, failure) = count_returns(args, past, output)?;

    // Nodes on machines exchange packets, not frames, and virtual time can't upgrade nodes.
    let can_convert = past.executor == Executor::Processes && !past.in_machines && !past.has_upgrade();
    if failure.is_none() || !can_convert {
        return Ok(exit);
    }

    match frame_by_frame(args, past, subject, Executor::Lockstep, output) {
        Err(error) if is_clockless(&error) => {
            let program = subject.launch.program.display();
            note(&wrap(&format!("not tried in lockstep: {program} has no virtual clock"), 0));
            Ok(exit)
        }
        tried => Ok(exit.worst(tried?)),
    }
}

/// How often a violation returned, and how often its promise was broken in another way.
fn returns_text(property: &str, same: u64, alike: u64, runs: &str) -> String {
    let otherwise = format!("{} violated it in a different way", counted(alike, "run", "runs"));
    match (same, alike) {
        (_, 0) => format!("the violation of {property} returned in {same} of {runs} on real processes"),
        (0, _) => format!("the old violation of {property} did not return in {runs} on real processes; {otherwise}:"),
        _ => format!("the violation of {property} returned in {same} of {runs} on real processes; {otherwise}:"),
    }
}

/// The arguments of `temblor run` that repeat a past run. The plan is given, so `beyond_model` is the only plan option
/// that is kept.
pub(crate) fn replay_args(args: &ReplayArgs, past: &PastRun) -> RunArgs {
    let foreign = past.foreign.clone().unwrap_or_default();
    let executor = args.executor.unwrap_or(past.executor);
    RunArgs {
        system: past.system_args(),
        bug: past.bug.clone(),
        bin: foreign.named_bin(),
        upgrade_to: foreign.upgrade_to,
        bin_args: foreign.args,
        log_stderr: false,
        env: foreign.env.into_iter().collect(),
        wishes: WishArgs { beyond_model: past.plan.beyond_model, ..WishArgs::default() },
        plan: Some(past.folder.join("plan.json")),
        executor,
        machines: past.in_machines && executor == Executor::Processes,
        init_timeout: past.init_timeout_us.unwrap_or(INIT_TIMEOUT_US),
        runs: 1,
        verify: false,
        keep_going: true,
        out: args.out.clone(),
        judge: args.judge.clone(),
    }
}

/// Converts a run on real processes to a plan that fixes the fate of each frame, saves that, and runs it in virtual
/// time.
fn frame_by_frame(
    args: &ReplayArgs,
    past: &PastRun,
    subject: Subject<'_>,
    executor: Executor,
    output: &mut Output,
) -> Result<Exit> {
    let verdict = History::open(&past.folder)?.judge(&options(&args.judge)?)?;
    let plan = past.concretised(subject.system)?;
    let path = past.folder.join(CONCRETE);
    replace(&path, plan.to_json().as_bytes()).with_context(|| format!("failed to write {}", path.display()))?;

    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let settings = RunSettings { options: options(&args.judge)?, ..past.settings(subject)?.on(executor) };
    let trial = settings.trials(folder.path())?.run(&plan)?;

    output.verdict(&trial.verdict);
    output.fact("reproduced", first_failure(&verdict) == first_failure(&trial.verdict));
    let text = comparison_text(executor, first_failure(&verdict).as_ref(), &trial.verdict);
    output.text(&format!("{}\n", wrap(&text, 0)))?;
    note(&format!("plan:  {}", path.display()));
    Ok(Exit::from(&trial.verdict))
}

/// The result of trying a run frame by frame.
fn comparison_text(executor: Executor, original: Option<&Failure>, replayed: &Verdict) -> String {
    let method = format!("message by message in {}", executor.name());
    match (original, first_failure(replayed)) {
        (Some(original), Some(replayed)) if *original == replayed => {
            format!("{method}: reproduced, {} is violated", replayed.property)
        }
        (Some(original), Some(replayed)) => {
            format!(
                "{method}: not reproduced: {} is violated first; in the original run it was {}",
                replayed.property, original.property
            )
        }
        (Some(original), None) => format!(
            "{method}: not reproduced: {} holds. The violation depends on something that the trace does not show: the order \
             in which a node reads its connections, or the step in which it was killed",
            original.property
        ),
        (None, Some(replayed)) => {
            format!("{method}: {} is violated, but the original run had no violation", replayed.property)
        }
        (None, None) => format!("{method}: no violation, as in the original run"),
    }
}

#[cfg(test)]
mod tests {
    use super::returns_text;

    #[test]
    fn another_violation_of_the_same_promise_is_not_the_old_one() {
        let text = |back, alike| returns_text("linearizable", back, alike, "5 runs");
        assert_eq!(text(2, 0), "the violation of linearizable returned in 2 of 5 runs on real processes");
        assert_eq!(
            text(0, 2),
            "the old violation of linearizable did not return in 5 runs on real processes; \
             2 runs violated it in a different way:"
        );
        assert!(
            text(1, 1).ends_with("returned in 1 of 5 runs on real processes; 1 run violated it in a different way:")
        );
    }
}
