//! The summary of a search on one screen: whether it failed, what it tested, what it did not, and what to do next. The
//! page and `--verbose` have the rest.

use std::fmt::Write as _;
use std::path::Path;

use super::report::{
    closing_line, commands, failed_item_lines, first_at_same_step, headline_at, next_steps, violated_promise,
};
use super::summary::Summary;
use super::{coverage, explored, other_wordings};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::line_state::{ANOTHER_BUG, NEEDS, Replays, Shrinking, TriageState};
use crate::campaign::records::record::RetryOutcome;
use crate::campaign::regression::earlier;
use crate::campaign::search::report::SearchReport;
use crate::host::exit::Exit;
use crate::host::text::{clipped, counted, harmless, verdict_first, wrap};

/// The most failures and regressions to show. New failures are all shown.
const SHOWN_MAX: usize = 3;
/// The most columns of a sentence that may quote the system.
const SENTENCE_MAX: usize = 230;
/// The width of labels such as `not tested: `.
const LABEL_WIDTH: usize = 12;

/// The summary of the campaign in this folder; `None` if it is no search.
pub(crate) fn text(summary: &Summary, folder: &Path) -> Option<String> {
    let search = SearchReport::read(folder).filter(|_| explored::of_all(summary).is_none())?;
    let mut text = failures(summary, folder) + &regressions(summary);

    let mut tested = Vec::from_iter(coverage::version_names(summary).iter().map(|line| clipped(line, SENTENCE_MAX)));
    tested.extend(search.tried());
    text += &labelled("tested:", &tested);

    let mut gaps = search.gap_counts();
    if let count @ 1.. = summary.left_out.len() {
        gaps.push(format!("{} outside the fault model", counted(count, "combination", "combinations")));
    }
    if !gaps.is_empty() {
        text += &labelled("not tested:", &[gaps.join(", ")]);
    }

    text += &caveats(summary, &search, folder);
    text += &next_steps(summary, folder);
    text += &labelled("next:", &[advice(summary, &search).to_owned()]);
    Some(verdict_first(&wrap(&closing_line(summary, folder), 0), &text))
}

/// These sentences below each other, after one label.
fn labelled(mut label: &str, sentences: &[String]) -> String {
    let mut text = String::new();
    for sentence in sentences {
        let _ = writeln!(text, "{label:LABEL_WIDTH$}{}", wrap(&harmless(sentence), LABEL_WIDTH));
        label = "";
    }
    text
}

fn paragraphs(lines: &[String]) -> String {
    lines.iter().map(|line| wrap(&harmless(line), 2) + "\n").collect()
}

/// A paragraph for each new failure, and for the first known ones.
fn failures(summary: &Summary, folder: &Path) -> String {
    let all = summary.failures.len();
    let shown =
        summary.failures.iter().rposition(|failure| failure.is_new).map_or(SHOWN_MAX, |last| SHOWN_MAX.max(last + 1));
    let mut text = String::new();
    for position in 0..all.min(shown) {
        text += &failure(summary, position, folder);
        // Failures at the same step share a paragraph.
        if position + 1 == shown || first_at_same_step(summary, position + 1).is_none() {
            text.push('\n');
        }
    }
    if all > shown {
        let _ = writeln!(text, "FAILURES.md has {}", counted(all - shown, "more failure", "more failures"));
    }
    text
}

/// What failed, what triggered it, whether it repeats, and the command that explains it.
fn failure(summary: &Summary, position: usize, folder: &Path) -> String {
    let failure = &summary.failures[position];
    let triage = summary.triage_of(failure);
    let mut promise = violated_promise(failure);
    if let count @ 1.. = other_wordings::of(summary, position).count() {
        promise += &format!("; FAILURES.md has {}", counted(count, "other wording", "other wordings"));
    }
    let mut lines = vec![promise];
    lines.extend(failed_item_lines(summary, position, 1).next());
    lines.extend(triage.result_of_longer_wait().map(str::to_owned));
    lines.extend(reproduction(failure, &triage));
    let warning = failure.unshrunk.split("; ").find_map(|clause| clause.split_once(ANOTHER_BUG));
    lines.extend(warning.map(|(beginning, _)| format!("{beginning}{ANOTHER_BUG}")));

    let mut text = wrap(&clipped(&harmless(&headline_at(summary, position)), SENTENCE_MAX), 0) + "\n";
    for line in lines {
        let _ = writeln!(text, "  {}", wrap(&harmless(&line), 4));
    }
    text.extend(commands(summary, failure, folder).first().map(|explain| format!("  {explain}\n")));
    text
}

/// How often a failure of real processes returns in replays, and the faults that it needs.
fn reproduction(failure: &FailureSummary, triage: &TriageState) -> Option<String> {
    match triage.replays {
        _ if failure.count == 0 => return None,
        Replays::NotNeeded => return None,
        Replays::Pending => return Some("not replayed yet".to_owned()),
        Replays::Unreproduced => return Some("replays did not reproduce it, so it may be rare".to_owned()),
        Replays::Reproduced => {}
    }

    // The note begins with the failure rate. Only the note has that, and the names of the needed faults.
    let rate = failure.unshrunk.split("; ").next().unwrap_or_default().replace(" on real processes", "");
    let needed = triage.shrinking_note.split("; ").find(|clause| clause.starts_with(NEEDS));
    Some(match (needed, triage.shrinking, failure.size) {
        (_, _, Some((_, 0))) => rate,
        (Some(needed), ..) => format!("{rate}; {needed}"),
        (None, Shrinking::Finished | Shrinking::Unfinished, Some((_, faults))) => {
            format!("{rate}; its saved plan has {}", counted(faults, "fault", "faults"))
        }
        (None, Shrinking::Pending, _) => format!("{rate}; shrinking its plan has not finished"),
        _ => format!("{rate}; its plan has not been shrunk"),
    })
}

/// The regressions that are not among the failures. Those that change the exit code come first.
fn regressions(summary: &Summary) -> String {
    let mut regressions = summary.regressions.clone();
    regressions.sort_by_key(|line| matches!(line.outcome, RetryOutcome::Fixed | RetryOutcome::NotSeen));
    let mut lines = earlier::lines(&regressions, &summary.failures);
    if let more @ 1.. = lines.len().saturating_sub(SHOWN_MAX) {
        lines.truncate(SHOWN_MAX);
        lines.push(format!("FAILURES.md has {}", counted(more, "more regression", "more regressions")));
    }
    paragraphs(&lines)
}

/// All that was expected, excused, skipped or never hit.
fn caveats(summary: &Summary, search: &SearchReport, folder: &Path) -> String {
    let mut lines = coverage::caveats(summary);
    lines.extend(coverage::never(summary).iter().map(|line| clipped(line, SENTENCE_MAX)));
    lines.extend(search.warnings());
    lines.extend(coverage::only_counted(summary, folder));
    paragraphs(&lines) + &coverage::unjudged_errors(summary) + &coverage::kept_runs_in_brief(summary, folder)
}

/// What the user should do next.
fn advice(summary: &Summary, search: &SearchReport) -> &'static str {
    let is_interrupted = summary.here.ended.last().is_some_and(|ended| ended.interrupted.is_some());
    match Exit::of_code(summary.exit) {
        Exit::Violation if summary.failures.iter().all(|failure| failure.folder.is_none()) => "read FAILURES.md",
        Exit::Violation => "run `temblor explain` as above, to see what happened",
        Exit::Clean if search.has_items_left() => "repeat this command to test the rest; --verbose shows details",
        Exit::Clean => "repeat this command to try more plans; --verbose shows details",
        _ if is_interrupted => "repeat this command to continue",
        _ => "address the reason in the first line; --verbose shows details",
    }
}
