//! The result of a campaign for people: the matrix, and each distinct failure with a line and a command.

mod markdown;

use std::fmt::Write as _;
use std::path::Path;

pub(super) use self::markdown::code;
pub use self::markdown::{earlier, failures, plain};
use super::coverage;
use super::explored;
use super::matrix::Matrix;
use super::summary::{CellSummary, FailureSummary, Summary};
use crate::campaign::pool::disk_quota;
use crate::campaign::records::folder::regressions_of;
use crate::campaign::records::line_state::{MarkReason, RetryState, TriageState};
use crate::campaign::records::record::{Line, RegressionLine, Today};
use crate::campaign::records::status::RunMark;
use crate::campaign::records::{journal, migration, reached};
use crate::campaign::regression::earlier;
use crate::campaign::regression::regressions::NEEDS_FAULTS;
use crate::campaign::reports::summary::UNSTARTED;
use crate::campaign::search::report::Exploration;
use crate::host::text::{clipped, columns, counted, harmless, quoted, quoted_path, wrap};
use crate::report::violations;
use crate::runner::sources::explore::{ACCOUNT, DATA};
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The greatest width of the systems' names, in columns.
const NAME_MAX: usize = 46;
/// The width of the text, in columns.
const WIDTH: usize = 80;
/// The most items of a situation to name on the terminal.
const ITEMS: usize = 2;

/// The matrix and the result of the campaign. `folder` is the folder of the runs, for the commands.
pub fn text(summary: &Summary, folder: &Path) -> String {
    let mut text = if explored::of_all(summary).is_some() { String::new() } else { matrix(summary) };
    if !summary.left_out.is_empty() {
        let those = counted(summary.left_out.len(), "combination", "combinations");
        let _ =
            writeln!(text, "\n{}", wrap(&format!("{those} skipped: outside the fault model (see campaign.json)"), 0));
    }
    text.extend(coverage::versions(summary).iter().map(|line| format!("\n{}\n", wrap(&harmless(line), 2))));
    text.push_str(&coverage(summary));
    text.extend(Exploration::of(folder).map(|exploration| exploration.text()));
    text.push_str(&explored::text(summary));
    let lists = [coverage::load_failures(summary), coverage::kept_runs(summary, folder)];
    text.extend(lists.iter().filter(|lines| !lines.is_empty()).map(|lines| format!("\n{lines}")));
    text.extend(coverage::caveats(summary).iter().map(|line| format!("\n{}\n", wrap(&harmless(line), 2))));
    for (at, failure) in summary.failures.iter().enumerate() {
        let is_first = shown_with(summary, at).is_none();
        let (headline, details) = (harmless(&headline_at(summary, at)), harmless(&details(failure)));
        let _ = writeln!(text, "{}{}\n  {}", if is_first { "\n" } else { "" }, wrap(&headline, 0), wrap(&details, 2));
        text.extend(items(summary, at, ITEMS).map(|line| format!("  {}\n", wrap(&harmless(&line), 4))));
        text.extend(kept_as(failure).map(|name| format!("  {name}\n")));
        let triage = summary.triage_of(failure);
        for command in suggested_commands(failure, folder, &triage, triage.needs_replay()) {
            let _ = writeln!(text, "  {command}");
        }
        text.extend(data_directory(failure, folder).map(|data| format!("  data directory: {data}\n")));
    }
    let earlier = earlier::lines(&summary.regressions, &summary.failures);
    if !earlier.is_empty() {
        text.push('\n');
    }
    for line in earlier {
        let _ = writeln!(text, "{}", wrap(&harmless(&line), 2));
    }
    text.push_str(&next_steps(summary, folder));
    text.extend(disk_quota::in_words(&summary.here.dropped).map(|dropped| format!("\n{}\n", wrap(&dropped, 0))));
    text.extend(coverage::only_counted(summary, folder).iter().map(|line| format!("\n{}\n", wrap(line, 0))));
    let _ = writeln!(text, "\n{}", wrap(&closing_in(summary, folder), 0));
    text.trim_start_matches('\n').to_owned()
}

/// The path of the files that a crash has left, if an exploration has found the failure.
pub(crate) fn data_directory(failure: &FailureSummary, folder: &Path) -> Option<String> {
    let run = Some(folder.join(failure.folder.as_ref()?)).filter(|run| run.join(ACCOUNT).exists())?;
    Some(quoted(&run.join(DATA).display().to_string()))
}

/// A line for each situation of the failure at this position, with at most so many items.
pub(super) fn items(summary: &Summary, failure: usize, most: usize) -> impl Iterator<Item = String> {
    let all = summary.matrix.iter().flat_map(|cell| &cell.reached).flat_map(|reached| &reached.failed_items);
    all.filter(move |items| items.failure == failure).map(move |items| items.in_words(most))
}

/// What the cells reached, and what none did.
fn coverage(summary: &Summary) -> String {
    let cells =
        coverage::of_cells(&summary.matrix).into_iter().map(|line| format!("  {}\n", wrap(&harmless(&line), 4)));
    let never = coverage::never(summary).into_iter().map(|line| format!("{}\n", wrap(&harmless(&line), 2)));
    let lines: String = cells.chain(never).collect();
    if lines.is_empty() { lines } else { format!("\nreached:\n{lines}") }
}

/// The position of the failure at the same step below which the one at this position is shown.
pub(super) fn shown_with(summary: &Summary, failure: usize) -> Option<usize> {
    let all = summary.matrix.iter().flat_map(|cell| &cell.reached).flat_map(|reached| &reached.failed_items);
    all.filter(|items| items.failure == failure).find_map(|items| items.shown_with)
}

/// Like [`headline`], for the failure at this position among the others.
pub(super) fn headline_at(summary: &Summary, at: usize) -> String {
    let headline = headline(&summary.failures[at]);
    if shown_with(summary, at).is_some() { format!("at the same step, {headline}") } else { headline }
}

/// The closing line.
pub fn closing(summary: &Summary) -> String {
    format!("{}. Seed {}.", verdict(summary), summary.seed)
}

/// The closing line of the campaign in this folder. That of a search also counts the runs that were cut short.
pub(super) fn closing_in(summary: &Summary, folder: &Path) -> String {
    match Exploration::read(folder).map_or(0, |search| search.cut().len()) {
        0 => closing(summary),
        cut => {
            format!("{}; {} cut short. Seed {}.", verdict(summary), counted(cut, "run was", "runs were"), summary.seed)
        }
    }
}

/// The option that leads `temblor regressions` to the failures of the campaign in this folder, if it needs one.
pub(crate) fn regressions_option(folder: &Path) -> String {
    match regressions_of(folder) {
        Some(path) if path != Path::new("regressions") => format!(" --regressions {}", quoted_path(&path)),
        _ => String::new(),
    }
}

/// The commands that help with an inconclusive result.
pub(super) fn next_steps(summary: &Summary, folder: &Path) -> String {
    let mut text = String::new();
    let is_interrupted = summary.here.ended.last().is_some_and(|ended| ended.interrupted.is_some());
    if !summary.failures.is_empty() || is_interrupted {
        return text;
    }
    let is_open = |line: &&RegressionLine| matches!(line.today, Today::Unclear | Today::Untried);
    let has_undecided = summary.exit != 0
        && [RunMark::Undecided.name(), UNSTARTED].iter().any(|result| summary.runs.contains_key(*result));
    if !has_undecided && !summary.regressions.iter().any(|line| is_open(&line)) {
        return text;
    }
    let entries = journal::read_entries(&folder.join("runs.jsonl")).unwrap_or_default();
    // A broken build makes no regression obsolete.
    let never_started =
        |name: &str| entries.regressions().any(|(line, state)| line.name == name && state == RetryState::NeverStarted);
    if let Some(open) = summary.regressions.iter().filter(is_open).find(|line| !never_started(&line.name)) {
        let name = quoted(&open.name);
        let _ = writeln!(text, "to drop a regression that is obsolete:");
        let _ = writeln!(text, "  temblor regressions verify {name} --close --force{}", regressions_option(folder));
    }
    let undecided = entries.lines().iter().filter_map(|line| match line {
        Line::Run(run) => Some((run.undecided()?.doubt, run.folder.as_ref()?, run.reason())),
        _ => None,
    });
    if let Some((_, first, reason)) = undecided.min_by_key(|(doubt, run, _)| (*doubt, *run)) {
        let run = folder.join(first);
        if reason.is_some_and(MarkReason::is_failed_start) {
            text += &violations::notes_of(&run);
        }
        let _ = writeln!(text, "to see why a run could not be checked:\n  temblor check {}", quoted_path(&run));
    }
    text
}

fn verdict(summary: &Summary) -> String {
    let word = match summary.outcome.as_str() {
        "clean" => "OK",
        "violation" => "VIOLATION",
        "nothing" if summary.finished == 0 => "NOTHING RAN",
        "nothing" if summary.matrix.iter().any(CellSummary::is_green) => "NOTHING TO JUDGE in part of the campaign",
        "nothing" => "NOTHING TO JUDGE",
        "failed" => "FAILED",
        _ => "INCONCLUSIVE",
    };
    let earlier = earlier::counts(&summary.regressions, &summary.failures);
    if summary.outcome == "violation" {
        let together = match (0..summary.failures.len()).filter_map(|at| shown_with(summary, at)).count() {
            0 => String::new(),
            count => format!(" ({count} at the same step as another)"),
        };
        let news =
            std::iter::once(all_news(&summary.failures) + &together).chain(earlier).collect::<Vec<_>>().join(", ");
        return format!("{word}: {news}; {}", summary.reasons.join("; "));
    }
    let reasons = summary.reasons.join("; ");
    let earlier = match earlier.as_slice() {
        [] => String::new(),
        earlier => format!("; regressions: {}", earlier.join(", ")),
    };
    let of = summary.asked.map_or(String::new(), |asked| format!(" of {asked}"));
    let runs = if summary.finished == 1 { "run" } else { "runs" };
    let parts: Vec<String> = summary.runs.iter().map(|(mark, count)| format!("{count} {mark}")).collect();
    let parts = if parts.is_empty() { String::new() } else { format!(": {}", parts.join(", ")) };
    let reasons = if reasons.is_empty() { reasons } else { format!("; {reasons}") };
    let done = explored::of_all(summary).map_or(format!("{}{of} {runs}{parts}", summary.finished), |all| {
        match explored::untried(&all).join(", ") {
            untried if untried.is_empty() || all.states == 0 => reached::in_brief(&all),
            untried => format!("{}; not tried: {untried}", reached::in_brief(&all)),
        }
    });
    format!("{word}: {done}{reasons}{earlier}")
}

/// `2 new failures, 1 back again, 4 known`.
fn all_news(failures: &[FailureSummary]) -> String {
    let mut counts = Vec::new();
    for (word, one, many) in [
        ("new", "new failure", "new failures"),
        ("back again", "failure back again", "failures back again"),
        ("known", "known failure", "known failures"),
    ] {
        match failures.iter().filter(|failure| news(failure) == word).count() {
            0 => {}
            count if counts.is_empty() => counts.push(counted(count, one, many)),
            count => counts.push(format!("{count} {word}")),
        }
    }
    if counts.is_empty() { "no witness".to_owned() } else { counts.join(", ") }
}

/// Whether an earlier campaign has found a failure, in a word.
pub fn news(failure: &FailureSummary) -> &'static str {
    match (failure.is_new, &failure.back) {
        (true, _) => "new",
        (false, Some(_)) => "back again",
        (false, None) => "known",
    }
}

/// What happened, and whether it is new.
pub fn headline(failure: &FailureSummary) -> String {
    format!("{}: {}", news(failure), failure.sentence)
}

/// Which system broke which promise, and how often.
pub fn details(failure: &FailureSummary) -> String {
    let FailureSummary { system, property, was, .. } = failure;
    let shape = match failure.shape.strip_suffix(NEEDS_FAULTS) {
        Some(shape) => format!("{shape}, needs faults"),
        // These quote the name of a test case or of an assertion.
        None if [TESTS_PASS, ASSERTIONS_HOLD].contains(&property.as_str()) => failure.shape.clone(),
        None => failure.shape.replacen(": ", ", needs ", 1),
    };
    let changed = match (&failure.back, failure.is_changed) {
        _ if failure.was_hidden => {
            "; the last campaign also violated this property, but another failure hid it".to_owned()
        }
        (None, false) => String::new(),
        (None, true) => "; the program has changed since this failure was found".to_owned(),
        (Some(_), is_changed) => {
            let changed = if is_changed { " and the program has changed since" } else { "" };
            format!("; the plan of the regression, {was}, passed this time{changed}, so this may be another bug")
        }
    };
    if failure.count == 0 {
        let plan = match (failure.is_new, &failure.folder) {
            (true, Some(_)) => "a replay of another failure",
            (true, None) => "the plan of another regression",
            (false, _) => "the plan of its regression",
        };
        return format!("{system}: {property} ({shape}), only in {plan}{changed}");
    }
    let also = if failure.also.is_empty() { String::new() } else { format!(", also {}", failure.also.join(", ")) };
    let scenarios =
        if failure.scenarios.is_empty() { String::new() } else { format!(" of {}", failure.scenarios.join(", ")) };
    let size = match (&failure.reproduced, failure.size) {
        (Some(executor), Some((operations, faults))) => format!(
            ", shrunk in {executor} to {} and {}",
            counted(operations, "operation", "operations"),
            counted(faults, "fault", "faults")
        ),
        _ => String::new(),
    };
    let unshrunk = if failure.unshrunk.is_empty() { String::new() } else { format!("; {}", failure.unshrunk) };
    let times = counted(failure.count, "run", "runs");
    format!("{system}: {property} ({shape}){also}, in {times}{scenarios}{size}{changed}{unshrunk}")
}

/// The name that `temblor regressions verify` takes.
pub fn kept_as(failure: &FailureSummary) -> Option<String> {
    let words = if failure.is_new && failure.count == 0 && failure.folder.is_none() {
        "found while retrying regression"
    } else {
        "saved as regression"
    };
    failure.regression.as_ref().map(|name| format!("{words} {name}"))
}

/// The commands that show and repeat a failure, for the folder where the campaign began; `folder` is that of the campaign.
pub fn commands(failure: &FailureSummary, folder: &Path) -> Vec<String> {
    suggested_commands(failure, folder, &migration::triage_state(&failure.unshrunk, failure.reproduced.is_some()), true)
}

/// Like [`commands`], for a failure of this summary.
pub(crate) fn commands_in(summary: &Summary, failure: &FailureSummary, folder: &Path) -> Vec<String> {
    suggested_commands(failure, folder, &summary.triage_of(failure), true)
}

fn suggested_commands(failure: &FailureSummary, folder: &Path, triage: &TriageState, with_replay: bool) -> Vec<String> {
    let Some(below) = &failure.folder else { return Vec::new() };
    let path = quoted(&folder.join(below).display().to_string());
    let mut commands = vec![format!("temblor explain {path}")];
    if with_replay {
        commands.push(format!("temblor replay {path}"));
    }
    commands.extend(triage.shrink_flags().map(|flags| format!("temblor shrink {path}{flags}")));
    commands
}

/// The matrix as text.
fn matrix(summary: &Summary) -> String {
    let (matrix, result) = (Matrix::new(&summary.matrix), |cell: &CellSummary| summary.result_of(cell));
    let Matrix { rows, heads, .. } = &matrix;
    let names = names(rows);
    let name_width = names.iter().map(|name| columns(name)).max().unwrap_or(0).min(NAME_MAX);
    let wide = summary.matrix.iter().map(|cell| result(cell).len()).max().unwrap_or(4);
    let mut text = String::new();
    // If the columns do not fit side by side, they are split into blocks.
    let mut rest = heads.as_slice();
    while !rest.is_empty() {
        let mut used = name_width;
        let fits = rest.iter().take_while(|head| {
            used += 2 + columns(head).max(wide);
            used <= WIDTH
        });
        let (block, others) = rest.split_at(fits.count().max(1));
        rest = others;
        let pad = |cell: &str, head: &str| {
            let width = columns(head).max(wide);
            format!("  {cell}{}", " ".repeat(width.saturating_sub(columns(cell))))
        };
        let line = |name: &str, cells: String| {
            let name = clipped(name, name_width);
            let space = " ".repeat(name_width.saturating_sub(columns(&name)));
            format!("{}\n", format!("{name}{space}{cells}").trim_end())
        };
        text.push_str(&line("", block.iter().map(|head| pad(head, head)).collect()));
        for (row, name) in rows.iter().zip(&names) {
            let of = |head: &&str| matrix.at(row, head);
            if block.iter().any(|head| of(head).is_some()) {
                let cells = block.iter().map(|head| pad(&of(head).map_or(String::new(), result), head));
                text.push_str(&line(name, cells.collect()));
            }
        }
        if !rest.is_empty() {
            text.push('\n');
        }
    }
    text
}

/// The names of the rows. Below an algorithm, the same one over another layer only names that layer.
fn names(rows: &[&str]) -> Vec<String> {
    let algorithm = |row: &str| row.split(" over ").next().map(str::to_owned);
    let name = |(at, row): (usize, &&str)| match row.split_once(" over ") {
        Some((of, layer)) if at > 0 && algorithm(rows[at - 1]).as_deref() == Some(of) => format!("  over {layer}"),
        _ => (*row).to_owned(),
    };
    rows.iter().enumerate().map(name).collect()
}
