//! What `temblor run` prints before and after a run.

use std::path::Path;

use anyhow::Result;
use temblor_checkers::tested::Tested;
use temblor_workloads::lectures;
use temblor_workloads::plan::Plan;

use super::FinishedRun;
use super::cost::available;
use crate::campaign::records::reached::Reached;
use crate::cli::args::RunArgs;
use crate::cli::commands::campaign::Detail;
use crate::cli::commands::explain::{in_words, show, style};
use crate::cli::commands::next::next;
use crate::cli::commands::{answer, answer_json, note, note_servers, scene};
use crate::host::exit::Exit;
use crate::host::text::{counted, quoted_path, seconds, wrap};
use crate::report::html::run::REPORT;
use crate::report::verdict_json::DiagnosedVerdict;
use crate::report::{messages, outages, roster, summary, violations};
use crate::runner::engine::outcome::RunOutcome;
use crate::store::history::History;
use crate::store::ranking::broken;
use crate::systems::System;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// Announces a run, with everything that is needed to repeat it.
pub(super) fn announce(args: &RunArgs, system: &System, plan: &Plan) {
    let bug = args.bug.as_ref().map_or(String::new(), |bug| format!(", bug {bug}"));
    let roles = system.roles(&system.setting(plan.nodes.clone()));
    // "2 nodes (1 node, 1 client)" would contradict itself.
    let unit = if roles.iter().any(|role| role.name == "node") { "machine" } else { "node" };
    let roles: Vec<String> = roles.iter().map(|role| format!("{} {}", role.nodes.len(), role.name)).collect();
    let roles = if roles.is_empty() { String::new() } else { format!(" ({})", roles.join(", ")) };

    let text = format!(
        "{}{bug}: {}{roles}, {}, {}, {} s, seed {}",
        system.name_in(plan),
        counted(plan.nodes.len(), unit, &format!("{unit}s")),
        describe_load(system, plan),
        counted(plan.faults.len(), "fault", "faults"),
        seconds(plan.length_us / 1_000 * 1_000),
        plan.seed
    );
    note(&wrap(&text, 0));
    note_servers(system, plan);
}

/// Says what a run does to the system, such as `its own tests` or `40 operations`.
fn describe_load(system: &System, plan: &Plan) -> String {
    match system.real().filter(|real| real.description.is_test_workload(&plan.workload)) {
        Some(real) if !real.description.has_tests() && real.description.has_replicas() => {
            match real.compares_replicas(plan) {
                true => "its replicas are compared".to_owned(),
                false => "too few replicas to compare".to_owned(),
            }
        }
        Some(real) if !real.description.has_tests() => "checked from its logs".to_owned(),
        Some(_) => "its own tests".to_owned(),
        None => counted(plan.operations.len() + plan.rules.len(), "operation", "operations"),
    }
}

/// Prints a run's verdict, where its files are, and what to do next. For a scene of the lectures, it also draws the
/// run.
pub(super) fn report(args: &RunArgs, run: &FinishedRun, detail: Detail) -> Result<()> {
    let FinishedRun { record, notes, cost, .. } = run;
    let folder = &record.folder;
    let verdict = record.verdict();
    notes.iter().for_each(|text| note(text));

    // The verdict goes to stdout.
    if args.judge.json {
        let history = History::open(folder.path())?;
        answer_json(&serde_json::to_string(&DiagnosedVerdict::new(&history, verdict))?)?;
    } else {
        // Errors in these lines are ignored, so that they can't hide the verdict.
        let history = History::open(folder.path()).ok();
        let nodes = history.as_ref().and_then(|history| roster::text(history, verdict).ok()).unwrap_or_default();
        let verdict = &summary::with_named_faults(verdict);
        let without_faults = note_on_no_faults(args, run.exit).map_or(String::new(), |line| format!("{line}\n"));
        let setup = without_faults + &nodes + &messages::text(verdict);
        let summary = match detail {
            // If the first violation is an expected one, a brief summary would hide the new one.
            Detail::Brief if !run.has_expected_failure => summary::in_brief(verdict, &setup),
            Detail::Brief | Detail::Full => summary::in_full(verdict, &setup, run.promises_line.as_deref()),
        };
        answer(&summary)?;
    }

    // The notes that follow go to stderr.
    let path: &Path = folder.path();
    let is_violation = Exit::from(verdict) == Exit::Violation;
    if is_violation {
        for sentence in violations::hit_calls(path, verdict).unwrap_or_default() {
            note(&wrap(&format!("{sentence}."), 0));
        }
        note(&format!("page:  {}", folder.file(REPORT).display()));
    }
    note(&format!("files: {}", path.display()));
    if let Some(cost) = cost {
        note(&format!("cost:  {}", wrap(&cost.to_string(), 7)));
    }
    note_reached("reached", run.reached.as_ref());
    // `may_miss` is set by `temblor test`, which reports availability as Maelstrom does.
    if args.wishes.may_miss {
        note(&available(verdict));
    }

    // A built-in example from the lectures ends with its diagram, instead of advice.
    let scene = args.plan.as_deref().and_then(Path::to_str).and_then(lectures::find);
    if let Some(scene) = scene
        && !args.judge.json
    {
        let history = History::open(path)?;
        let style = style(false);
        let picture = match is_violation {
            true => in_words(path, &history, verdict, false, style)?,
            false => scene::drawn(&history, verdict, Some(scene), style)?.unwrap_or_default(),
        };
        return show(&format!("\n{picture}"), style);
    }

    if is_violation {
        let violated = broken(verdict).into_iter().map(|property| property.property.as_str());
        let known: Vec<&str> = violated.filter(|name| run.breaks.iter().any(|known| known == name)).collect();
        if !known.is_empty() {
            note(&format!("known: the description lists {} under `breaks`", known.join(", ")));
        }
        for label in &run.known_failures {
            note(&format!("known: {}", wrap(&format!("searches expect this failure: {label}"), 7)));
        }
        note(&format!("why:   temblor explain {}", quoted_path(path)));
    } else {
        advise(args, run);
    }
    Ok(())
}

/// The line that keeps a check of the setup from passing for a test under faults.
pub(super) fn note_on_no_faults(args: &RunArgs, exit: Exit) -> Option<&'static str> {
    let has_no_faults = args.plan.is_none() && args.wishes.nemesis == ["none"];
    (has_no_faults && exit == Exit::Clean).then_some("no faults were tested (see --nemesis)")
}

/// Explains an OK run of a system that is meant to fail, and suggests the next command if there is one.
pub(super) fn advise(args: &RunArgs, run: &FinishedRun) {
    if run.exit != Exit::Clean {
        return;
    }
    if let Some(text) = &run.unbroken_note {
        note(&format!("note:  {}", wrap(text, 7)));
    }
    if let Some(command) = next(args, run.record.verdict()) {
        note(&format!("next:  {command}"));
    }
}

/// Summarizes one run of a series in a line.
pub(super) fn brief(plan: &Plan, FinishedRun { record, .. }: &FinishedRun) -> String {
    let verdict = record.verdict();
    let text = match RunOutcome::of(verdict) {
        RunOutcome::Ok => {
            let requests = verdict.counts.invoked;
            // `hits` counts the faults that had an effect.
            let faults = verdict.counts.hits.values().sum::<u64>();
            // A run without requests is measured in tests.
            let tests = verdict.properties.iter().find(|property| property.property == TESTS_PASS);
            let work = match tests {
                Some(tests) if requests == 0 && tests.exercised > 0 => counted(tests.exercised, "test", "tests"),
                _ => counted(requests, "request", "requests"),
            };
            let result = if Tested::of(verdict).is_nothing_tested() { "untested" } else { "OK" };
            format!("{result}, {work}, {}", counted(faults, "fault", "faults"))
        }
        _ => summary::closing(verdict),
    };
    let outages = record.facts().outages.as_deref().filter(|_| verdict.counts.invoked > 0);
    let outage = outages.map_or(String::new(), |outages| format!("  {}\n", wrap(&outages::longest(outages), 4)));
    format!("{}\n{outage}", wrap(&format!("seed {}: {text}", plan.seed), 2))
}

/// Prints what the runs have covered, if anything.
pub(super) fn note_reached(label: &str, reached: Option<&Reached>) {
    let Some(reached) = reached else { return };
    if reached.is_notable() {
        note(&wrap(&format!("{label}: {}", reached.in_words()), 2));
    }
    for line in reached.roles.lines() {
        note(&wrap(&line, 2));
    }
    if let Some(line) = reached.failing_background_kinds() {
        note(&wrap(&line, 2));
    }
    reached.load_failures.text().lines().for_each(note);
    reached.logged_errors.text().lines().for_each(note);
    reached.excused_exits.text(Path::new("")).lines().for_each(note);
}

/// Wraps a note to the width of a terminal. A path or a command stays on one line, so that it can be pasted.
pub(super) fn wrapped(note: &str) -> String {
    match note.split_once("its command was: ") {
        Some((before, command)) => format!("{}\n  {command}", wrap(&format!("{before}its command was:"), 0)),
        None if note.starts_with("log: ") => note.to_owned(),
        None => wrap(note, 0),
    }
}
