//! FAILURES.md: each distinct failure of a campaign, explained.

use std::fmt::Write as _;
use std::path::Path;

use super::{
    closing_line, commands, details, failed_item_lines, first_at_same_step, headline_at, kept_as, regressions_option,
};
use crate::campaign::records::expected_causes;
use crate::campaign::regression::earlier;
use crate::campaign::reports::summary::Summary;
use crate::campaign::reports::{coverage, explored, other_wordings};
use crate::campaign::search::report::SearchReport;
use crate::host::files::read_within;
use crate::host::text::harmless;
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::violations;
use crate::runner::engine::undecided;
use crate::runner::sources::explore::CRASH_REPORT;
use crate::store::excused_exits;
use crate::store::history::History;

/// The most distinct failures to explain in full.
const EXPLAINED_MAX: usize = 50;

/// FAILURES.md, which does not depend on the number of shards.
pub(crate) fn failures(summary: &Summary, folder: &Path) -> String {
    let mut text = format!("# Failures of {}\n\n", plain(&summary.name));
    if summary.failures.is_empty() {
        let none = match summary.finished {
            0 => "Nothing ran.",
            _ if summary.runs.contains_key("expected") => "Only expected failures occurred.",
            _ => "No violation was found.",
        };
        let _ = writeln!(text, "{none} {}\n", plain(&closing_line(summary, folder)));
        text.push_str(&earlier(summary));
        return text;
    }

    let _ = writeln!(text, "{}\n", plain(&closing_line(summary, folder)));
    text.push_str(&earlier(summary));
    // Name the regressions' directory only for a search or an exploration. A directory that the user chose may differ
    // from shard to shard, and this file must not.
    let is_user_chosen = SearchReport::read(folder).is_none() && explored::of_all(summary).is_none();
    let option = if is_user_chosen { String::new() } else { regressions_option(folder) };
    let _ = writeln!(
        text,
        "Run these commands from where the campaign was started. If you moved the results, replace {} with \
         their new path.\nAfter a fix, {} reruns the plans and closes the \
         failures that are fixed.\n",
        code(&folder.to_string_lossy()),
        code(&format!("temblor regressions verify --close{option}"))
    );

    for (position, failure) in summary.failures.iter().enumerate() {
        let level = if first_at_same_step(summary, position).is_some() { "###" } else { "##" };
        let _ = writeln!(text, "{level} {}. {}\n", position + 1, plain(&headline_at(summary, position)));
        let _ = writeln!(text, "{}\n", plain(&details(failure)));

        // Where the failure was seen, and the commands that show it.
        if !failure.runs.is_empty() {
            let runs = failure.runs.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
            let more = if failure.count > failure.runs.len() as u64 { ", ..." } else { "" };
            let under = plain(&failure.under.join(" and under "));
            let first = failure.runs[0];
            let kept = kept_as(failure).map_or(String::new(), |kept| format!(" It is {}.", plain(&kept)));
            let _ = writeln!(
                text,
                "Seen under {under}. Failed runs: {runs}{more} (run {first} has seed {}).{kept}\n",
                failure.seed
            );
        }
        text.extend(failed_item_lines(summary, position, usize::MAX).map(|line| format!("- {}\n\n", plain(&line))));
        let commands = commands(summary, failure, folder);
        if !commands.is_empty() {
            let commands = commands.join("\n");
            let _ = writeln!(text, "``{0}sh\n{commands}\n``{0}\n", backticks(&commands));
        }

        // Its crash report, if it has one, and its witness. The first failure also gets a diagram.
        if let Some(run_folder) = failure.folder.as_ref().filter(|_| position < EXPLAINED_MAX) {
            if let Ok(account) = read_within(&folder.join(run_folder), CRASH_REPORT) {
                let _ = writeln!(text, "```text\n{}\n```\n", account.trim_end().replace("```", "'''"));
            }
            let style = Style { charset: Charset::Unicode, colours: Colours::Without };
            match violations::first(&folder.join(run_folder), style) {
                Ok(Some(shown)) => {
                    let _ = writeln!(text, "```text\n{}\n```\n", shown.trim_end().replace("```", "'''"));
                    if let (0, Some(diagram)) = (position, diagram(&folder.join(run_folder))) {
                        let _ = writeln!(text, "```mermaid\n{}\n```\n", diagram.trim_end());
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    let _ = writeln!(text, "temblor could not explain it: {}\n", plain(&format!("{error:#}")));
                }
            }
        }
        text.push_str(&other_wordings::markdown(summary, position, folder));
    }
    text
}

/// What became of the failures of earlier campaigns, the expected failures, the runs without a verdict, and the excused
/// exits.
pub(crate) fn earlier(summary: &Summary) -> String {
    let lines = earlier::lines(&summary.regressions, &summary.failures);
    let items: String = coverage::versions(summary)
        .iter()
        .chain(&lines)
        .chain(&coverage::caveats(summary))
        .map(|line| format!("- {}\n", plain(line)))
        .collect();
    let items = if items.is_empty() { items } else { format!("{items}\n") };
    let here = Path::new("");
    items
        + &list_with_runs(undecided::HEADING, coverage::undecided(summary).listed(here))
        + &list_with_runs(expected_causes::HEADING, coverage::causes_of_expected(summary).listed(here))
        + &list_with_runs(excused_exits::HEADING, coverage::excused_exits(summary).listed(here))
}

/// A list in Markdown, in which an item may have the folder of a run; empty without items.
fn list_with_runs(heading: &str, listed: Vec<(String, Option<String>)>) -> String {
    let mut items = String::new();
    for (words, run) in listed {
        let run = run.map(|run| format!(" ({})", code(&run)));
        let _ = writeln!(items, "- {}{}", plain(&words), run.unwrap_or_default());
    }
    if items.is_empty() { items } else { format!("{heading}\n\n{items}\n") }
}

/// The first violation of a run as a Mermaid diagram, which GitHub and GitLab render.
fn diagram(run: &Path) -> Option<String> {
    violations::first_as_mermaid(&History::open(run).ok()?).ok()?
}

/// Text from outside as code within a line of Markdown.
pub(crate) fn code(text: &str) -> String {
    let fence = backticks(text);
    let space = if text.contains('`') { " " } else { "" };
    format!("{fence}{space}{}{space}{fence}", harmless(text).replace('\n', " "))
}

/// More backticks than a text has in a row.
fn backticks(text: &str) -> String {
    "`".repeat(1 + text.split(|c| c != '`').map(str::len).max().unwrap_or(0))
}

/// Text from outside, escaped for Markdown.
pub(crate) fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in harmless(text).chars() {
        match c {
            '\\' | '`' | '*' | '_' | '[' | ']' | '#' | '|' | '~' | '$' => plain.extend(['\\', c]),
            '<' => plain.push_str("&lt;"),
            '>' => plain.push_str("&gt;"),
            '&' => plain.push_str("&amp;"),
            '\n' => plain.push(' '),
            c => plain.push(c),
        }
    }
    plain
}
