//! Renders a campaign's summary as text: the matrix, the coverage, each distinct failure, and a closing line with the
//! verdict.
//!
//! The entry point is [`text`]. The other reports share the sentences about failures. Text that may come from a node
//! passes through `harmless`, which escapes control characters. The number passed to `wrap` is the indent of
//! continuation lines.

mod markdown;

use std::fmt::Write as _;
use std::path::Path;

pub(super) use self::markdown::code;
pub(crate) use self::markdown::{earlier, failures, plain};
use super::coverage;
use super::explored;
use super::matrix::Matrix;
use super::summary::Summary;
use crate::campaign::pool::disk_quota;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::regressions_of;
use crate::campaign::records::line_state::{MarkReason, RetryState, TriageState};
use crate::campaign::records::record::{Line, RetryOutcome};
use crate::campaign::records::status::RunMark;
use crate::campaign::records::{journal, reached};
use crate::campaign::regression::earlier;
use crate::campaign::regression::regressions::NEEDS_FAULTS;
use crate::campaign::reports::summary::UNSTARTED;
use crate::campaign::search::report::SearchReport;
use crate::host::exit::Exit;
use crate::host::text::{clipped, columns, counted, harmless, quoted, quoted_path, verdict_first, wrap};
use crate::report::violations;
use crate::runner::sources::explore::{CRASH_REPORT, DATA};
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The greatest width of the systems' names, in columns.
const NAME_MAX: usize = 46;
/// The width of the text, in columns.
const WIDTH: usize = 80;
/// The most items of a situation to name on the terminal.
const NAMED_ITEMS_MAX: usize = 2;

/// The matrix and the result of the campaign. `folder` is the folder of the runs, for the commands.
pub(crate) fn text(summary: &Summary, folder: &Path) -> String {
    // `of_all` is `Some` if all cells are explorations, which have tables of their own instead of the matrix.
    let mut text = if explored::of_all(summary).is_some() { String::new() } else { matrix(summary) };
    if !summary.left_out.is_empty() {
        let count = counted(summary.left_out.len(), "combination", "combinations");
        let _ =
            writeln!(text, "\n{}", wrap(&format!("{count} skipped: outside the fault model (see campaign.json)"), 0));
    }

    // The coverage: which versions were tested, what the runs reached, and what a pass does not prove.
    text.extend(coverage::versions(summary).iter().map(|line| format!("\n{}\n", wrap(&harmless(line), 2))));
    text.push_str(&coverage(summary));
    text.extend(SearchReport::of(folder).map(|search| search.text()));
    text.push_str(&explored::text(summary));
    let lists = [coverage::unjudged_errors(summary), coverage::kept_runs(summary, folder)];
    text.extend(lists.iter().filter(|lines| !lines.is_empty()).map(|lines| format!("\n{lines}")));
    text.extend(coverage::caveats(summary).iter().map(|line| format!("\n{}\n", wrap(&harmless(line), 2))));

    // The failures, and then the regressions that did not fail.
    text.extend((0..summary.failures.len()).map(|position| failure_text(summary, position, folder)));
    let earlier = earlier::lines(&summary.regressions, &summary.failures);
    if !earlier.is_empty() {
        text.push('\n');
    }
    for line in earlier {
        let _ = writeln!(text, "{}", wrap(&harmless(&line), 2));
    }

    // Advice, and notes on the files and journal lines that were not kept. `summary.here` has the facts
    // that differ from host to host.
    text.push_str(&next_steps(summary, folder));
    text.extend(disk_quota::in_words(&summary.here.dropped).map(|dropped| format!("\n{}\n", wrap(&dropped, 0))));
    text.extend(coverage::only_counted(summary, folder).iter().map(|line| format!("\n{}\n", wrap(line, 0))));
    verdict_first(&wrap(&closing_line(summary, folder), 0), &text)
}

/// The paragraph on the failure at this position. A failure at the same step as another continues that one's paragraph.
fn failure_text(summary: &Summary, position: usize, folder: &Path) -> String {
    let failure = &summary.failures[position];
    let separator = if first_at_same_step(summary, position).is_none() { "\n" } else { "" };
    let headline = wrap(&harmless(&headline_at(summary, position)), 0);
    let mut text = format!("{separator}{headline}\n  {}\n", wrap(&harmless(&violated_promise(failure)), 2));
    let notes = triage_note(failure).into_iter().flat_map(|note| note.split("; ")).map(str::to_owned);
    for line in failed_item_lines(summary, position, NAMED_ITEMS_MAX).chain(notes) {
        let _ = writeln!(text, "  {}", wrap(&harmless(&line), 4));
    }
    text.extend(kept_as(failure).map(|name| format!("  {name}\n")));

    let triage = summary.triage_of(failure);
    for command in suggested_commands(failure, folder, &triage, triage.needs_replay()) {
        let _ = writeln!(text, "  {command}");
    }
    text.extend(data_directory(failure, folder).map(|data| format!("  data directory: {data}\n")));
    text
}

/// The path of the files that a crash has left, if an exploration has found the failure.
pub(crate) fn data_directory(failure: &FailureSummary, folder: &Path) -> Option<String> {
    let run = folder.join(failure.folder.as_ref()?);
    // An exploration leaves its report, `crash.txt`, in the run's folder.
    let is_explored = run.join(CRASH_REPORT).exists();
    if !is_explored {
        return None;
    }
    Some(quoted(&run.join(DATA).display().to_string()))
}

/// A line for each situation of the failure at this position, with at most this many items.
pub(super) fn failed_item_lines(summary: &Summary, failure: usize, most: usize) -> impl Iterator<Item = String> {
    let all = summary.matrix.iter().flat_map(|cell| &cell.details).flat_map(|details| &details.failed_items);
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

/// The position of the earlier failure that this one is shown below, because both appeared at the same step.
pub(super) fn first_at_same_step(summary: &Summary, failure: usize) -> Option<usize> {
    let all = summary.matrix.iter().flat_map(|cell| &cell.details).flat_map(|details| &details.failed_items);
    all.filter(|items| items.failure == failure).find_map(|items| items.shown_with)
}

/// Like [`headline`], for the failure at this position among the others.
pub(super) fn headline_at(summary: &Summary, position: usize) -> String {
    let headline = headline(&summary.failures[position]);
    if first_at_same_step(summary, position).is_some() { format!("at the same step, {headline}") } else { headline }
}

/// The closing line.
pub(crate) fn closing(summary: &Summary) -> String {
    format!("{}. Seed {}.", verdict(summary), summary.seed)
}

/// The closing line of the campaign in this folder. That of a search also counts the runs that were cut short.
pub(super) fn closing_line(summary: &Summary, folder: &Path) -> String {
    match SearchReport::read(folder).map_or(0, |search| search.cut().len()) {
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
    // A campaign can be resumed, so `ended` has an entry for each time that it stopped.
    let is_interrupted = summary.here.ended.last().is_some_and(|ended| ended.interrupted.is_some());
    if !summary.failures.is_empty() || is_interrupted {
        return text;
    }

    // The regressions that are neither confirmed nor cleared.
    let open = Vec::from_iter(
        summary.regressions.iter().filter(|line| matches!(line.outcome, RetryOutcome::Unclear | RetryOutcome::Untried)),
    );
    // `runs` counts the runs by result. Those without a verdict or a started system matter only with a failing exit
    // code.
    let lacks_verdicts = summary.exit != 0
        && [RunMark::NoVerdict.name(), UNSTARTED].iter().any(|result| summary.runs.contains_key(*result));
    if !lacks_verdicts && open.is_empty() {
        return text;
    }

    // Don't suggest dropping a regression whose system never started: a broken build does not make it obsolete.
    let entries = journal::read_entries(&folder.join("runs.jsonl")).unwrap_or_default();
    if let Some(open) = open.iter().find(|line| !retry_never_started(&entries, &line.name)) {
        let name = quoted(&open.name);
        let _ = writeln!(text, "to drop a regression that is obsolete:");
        let _ = writeln!(text, "  temblor regressions verify {name} --close --force{}", regressions_option(folder));
    }

    // Point to one kept run without a verdict: the earliest of those with the gravest reason.
    let undecided = entries.lines().iter().filter_map(|line| match line {
        Line::Run(run) => Some((run.undecided()?.doubt, run.folder.as_ref()?, run.reason())),
        _ => None,
    });
    if let Some((_, first, reason)) = undecided.min_by_key(|(doubt, run, _)| (*doubt, *run)) {
        let run = folder.join(first);
        if reason.is_some_and(MarkReason::is_failed_start) {
            text += &violations::notes_of(&run);
        }
        let _ = writeln!(text, "to see why a run is inconclusive:\n  temblor check {}", quoted_path(&run));
    }
    text
}

fn retry_never_started(entries: &Entries, regression: &str) -> bool {
    entries.regressions().any(|line| line.name == regression && line.state == RetryState::NeverStarted)
}

/// The verdict in capitals, followed by the failures or else by what was tested.
fn verdict(summary: &Summary) -> String {
    let word = Exit::of_code(summary.exit).word();
    let earlier = earlier::counts(&summary.regressions, &summary.failures);
    let reasons = summary.reasons.join("; ");

    if summary.outcome == "violation" {
        let at_same_step =
            match (0..summary.failures.len()).filter_map(|position| first_at_same_step(summary, position)).count() {
                0 => String::new(),
                count => format!(" ({count} at the same step as another)"),
            };
        let counts = std::iter::once(counts_by_novelty(&summary.failures) + &at_same_step)
            .chain(earlier)
            .collect::<Vec<_>>()
            .join(", ");
        return format!("{word}: {counts}; {reasons}");
    }

    let earlier = match earlier.as_slice() {
        [] => String::new(),
        earlier => format!("; regressions: {}", earlier.join(", ")),
    };
    let reasons = if reasons.is_empty() { reasons } else { format!("; {reasons}") };
    format!("{word}: {}{reasons}{earlier}", amount_tested(summary))
}

/// How much a campaign has tested: its crash states if it only explores, or else its runs by result.
fn amount_tested(summary: &Summary) -> String {
    if let Some(total) = explored::of_all(summary) {
        let states = reached::in_brief(&total);
        let untried = explored::untried(&total).join(", ");
        return if untried.is_empty() || total.states == 0 {
            states
        } else {
            format!("{states}; not tried: {untried}")
        };
    }

    let of_asked = summary.asked.map_or(String::new(), |asked| format!(" of {asked}"));
    let runs = if summary.finished == 1 { "run" } else { "runs" };
    let results = summary.results();
    let results = if results.is_empty() { String::new() } else { format!(": {}", results.join(", ")) };
    format!("{}{of_asked} {runs}{results}", summary.finished)
}

/// Counts the failures by whether they are new: `2 new failures, 1 back again, 4 known`.
fn counts_by_novelty(failures: &[FailureSummary]) -> String {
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

/// Whether an earlier campaign has found a failure. It is "back again" if it resembles a regression whose plan passed.
pub(crate) fn news(failure: &FailureSummary) -> &'static str {
    match (failure.is_new, &failure.back) {
        (true, _) => "new",
        (false, Some(_)) => "back again",
        (false, None) => "known",
    }
}

/// What happened, and whether it is new.
pub(crate) fn headline(failure: &FailureSummary) -> String {
    format!("{}: {}", news(failure), failure.sentence)
}

/// Which system broke which promise, how often, and what replays and shrinking have shown.
pub(crate) fn details(failure: &FailureSummary) -> String {
    let note = triage_note(failure).map_or(String::new(), |note| format!("; {note}"));
    violated_promise(failure) + &note
}

/// What replays and shrinking have shown of a failure, as clauses between semicolons.
pub(super) fn triage_note(failure: &FailureSummary) -> Option<&str> {
    (failure.count > 0 && !failure.unshrunk.is_empty()).then_some(&failure.unshrunk)
}

/// Which system broke which promise, and how often.
pub(super) fn violated_promise(failure: &FailureSummary) -> String {
    let FailureSummary { system, property, .. } = failure;
    // After a colon, a shape names the faults that the failure needs.
    let shape = match failure.shape.strip_suffix(NEEDS_FAULTS) {
        Some(shape) => format!("{shape}, needs faults"),
        // These quote the name of a test case or of an assertion.
        None if [TESTS_PASS, ASSERTIONS_HOLD].contains(&property.as_str()) => failure.shape.clone(),
        None => failure.shape.replacen(": ", ", needs ", 1),
    };
    let history = history_clause(failure);

    // No ordinary run had the failure.
    if failure.count == 0 {
        let plan = match (failure.is_new, &failure.folder) {
            (true, Some(_)) => "a replay of another failure",
            (true, None) => "the plan of another regression",
            (false, _) => "the plan of its regression",
        };
        return format!("{system} violated {property} ({shape}), only in {plan}{history}");
    }

    let also = if failure.also.is_empty() { String::new() } else { format!(", also {}", failure.also.join(", ")) };
    let scenarios =
        if failure.scenarios.is_empty() { String::new() } else { format!(" of {}", failure.scenarios.join(", ")) };
    // `reproduced` names the virtual-time executor that shrank the failure; `unshrunk` says why none did.
    let size = match (&failure.reproduced, failure.size) {
        (Some(executor), Some((operations, faults))) => format!(
            ", shrunk in {executor} to {} and {}",
            counted(operations, "operation", "operations"),
            counted(faults, "fault", "faults")
        ),
        _ => String::new(),
    };
    let times = counted(failure.count, "run", "runs");
    format!("{system} violated {property} ({shape}){also}, in {times}{scenarios}{size}{history}")
}

/// A clause on how a failure relates to earlier campaigns; empty if there is nothing to add.
fn history_clause(failure: &FailureSummary) -> String {
    if failure.was_hidden {
        "; the last campaign also violated this property, but another failure hid it".to_owned()
    } else if failure.back.is_some() {
        // The failure resembles a regression whose plan passed. `was` has that one's property and shape.
        let changed = if failure.is_changed { " and the program has changed since" } else { "" };
        format!("; the plan of the regression, {}, passed this time{changed}, so this may be another bug", failure.was)
    } else if failure.is_changed {
        "; the program has changed since this failure was found".to_owned()
    } else {
        String::new()
    }
}

/// A line with the name of a failure's regression, which `temblor regressions verify` takes.
pub(crate) fn kept_as(failure: &FailureSummary) -> Option<String> {
    let words = if failure.is_new && failure.count == 0 && failure.folder.is_none() {
        "found while retrying regression"
    } else {
        "saved as regression"
    };
    failure.regression.as_ref().map(|name| format!("{words} {name}"))
}

/// The commands that show and repeat a failure. `folder` is that of the campaign, as seen from where it began.
pub(crate) fn commands(summary: &Summary, failure: &FailureSummary, folder: &Path) -> Vec<String> {
    suggested_commands(failure, folder, &summary.triage_of(failure), true)
}

fn suggested_commands(failure: &FailureSummary, folder: &Path, triage: &TriageState, with_replay: bool) -> Vec<String> {
    let Some(run_folder) = &failure.folder else { return Vec::new() };
    let path = quoted(&folder.join(run_folder).display().to_string());
    let mut commands = vec![format!("temblor explain {path}")];
    if with_replay {
        commands.push(format!("temblor replay {path}"));
    }
    commands.extend(triage.shrink_flags().map(|flags| format!("temblor shrink {path}{flags}")));
    commands
}

/// The matrix as text. If its columns do not fit side by side, they are split into blocks.
fn matrix(summary: &Summary) -> String {
    let matrix = Matrix::new(&summary.matrix);
    let names = row_names(&matrix.rows);
    let layout = Layout {
        name_width: names.iter().map(|name| columns(name)).max().unwrap_or(0).min(NAME_MAX),
        result_width: summary.matrix.iter().map(|cell| summary.result_of(cell).len()).max().unwrap_or(4),
    };

    let mut text = String::new();
    let mut remaining = matrix.heads.as_slice();
    while !remaining.is_empty() {
        let (heads, rest) = remaining.split_at(layout.fitting_columns(remaining));
        remaining = rest;

        text += &layout.line("", heads, str::to_owned);
        for (row, name) in matrix.rows.iter().zip(&names) {
            if heads.iter().any(|head| matrix.at(row, head).is_some()) {
                text += &layout.line(name, heads, |head| {
                    matrix.at(row, head).map_or(String::new(), |cell| summary.result_of(cell))
                });
            }
        }
        if !remaining.is_empty() {
            text.push('\n');
        }
    }
    text
}

/// The widths of the names and of the widest result in the matrix, in terminal columns.
struct Layout {
    name_width: usize,
    result_width: usize,
}

impl Layout {
    fn column_width(&self, head: &str) -> usize {
        columns(head).max(self.result_width)
    }

    /// How many of the columns with these headings fit into a line; at least one.
    fn fitting_columns(&self, heads: &[&str]) -> usize {
        let mut used = self.name_width;
        for (count, head) in heads.iter().enumerate() {
            used += 2 + self.column_width(head);
            if used > WIDTH {
                return count.max(1);
            }
        }
        heads.len()
    }

    /// A line with a name, and the content for each heading.
    fn line(&self, name: &str, heads: &[&str], content: impl Fn(&str) -> String) -> String {
        let mut line = padded(&clipped(name, self.name_width), self.name_width);
        for head in heads {
            line += "  ";
            line += &padded(&content(head), self.column_width(head));
        }
        format!("{}\n", line.trim_end())
    }
}

fn padded(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width.saturating_sub(columns(text)))
}

/// The names of the rows. `A over B` is algorithm A built on B, and is shortened to `over B` below another row of A.
fn row_names(rows: &[&str]) -> Vec<String> {
    let mut names = Vec::new();
    let mut algorithm_above = None;
    for row in rows {
        names.push(match row.split_once(" over ") {
            Some((algorithm, layer)) if algorithm_above == Some(algorithm) => format!("  over {layer}"),
            _ => (*row).to_owned(),
        });
        algorithm_above = row.split(" over ").next();
    }
    names
}
