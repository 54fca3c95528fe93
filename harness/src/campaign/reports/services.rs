//! Output for CI services: GitHub's annotations and step summary, GitLab's section of the log. The environment shows
//! which service it is.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use super::report::{closing, commands, details, earlier, news, plain};
use super::summary::Summary;
use crate::host::text::harmless;

/// GitHub shows at most ten annotations of a kind in a step.
const ANNOTATIONS_MAX: usize = 9;
/// GitHub rejects step summaries above 1,024 KiB.
const SUMMARY_MAX: usize = 900_000;

/// A CI service that reads temblor's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// GitHub Actions, with the file of its step summary.
    GitHub(Option<PathBuf>),
    /// GitLab CI.
    GitLab,
}

impl Service {
    /// Detects the service from the environment.
    pub(crate) fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let is_set = |name: &str| variable(name).is_some_and(|value| value == "true");
        if is_set("GITHUB_ACTIONS") {
            return Some(Self::GitHub(variable("GITHUB_STEP_SUMMARY").map(PathBuf::from)));
        }
        is_set("GITLAB_CI").then_some(Self::GitLab)
    }
}

/// GitHub's workflow commands: one error for each distinct failure, and one for any other reason why the campaign
/// fails.
pub(crate) fn annotations(summary: &Summary, folder: &Path) -> String {
    let mut text = String::new();
    let more = summary.failures.len().saturating_sub(ANNOTATIONS_MAX - 1);
    let shown = if more > 0 { ANNOTATIONS_MAX - 1 } else { summary.failures.len() };
    for failure in &summary.failures[..shown] {
        let title = format!("{} violated {} ({})", failure.system, failure.property, news(failure));
        let show = commands(summary, failure, folder).first().map_or(String::new(), |command| format!("\n{command}"));
        let message = format!("{}\n{}{show}", failure.sentence, details(failure));
        let _ = writeln!(text, "::error title={}::{}", property(&title), data(&message));
    }
    if more > 0 {
        let _ = writeln!(text, "::error title=and {more} more failures::{}", data("FAILURES.md lists them all"));
    }
    if summary.failures.is_empty() && summary.outcome != "clean" {
        let level = if summary.exit == 3 { "warning" } else { "error" };
        let _ = writeln!(text, "::{level} title={}::{}", property("temblor"), data(&closing(summary)));
    }
    text
}

/// The step summary: the matrix as a table, and as many failures as fit.
pub(crate) fn step_summary(summary: &Summary, failures: &str) -> String {
    let mut text = format!("## temblor: {}\n\n{}\n\n", plain(&summary.name), plain(&closing(summary)));
    text.push_str(&table(summary));
    if summary.failures.is_empty() {
        let _ = write!(text, "\n{}", earlier(summary));
    } else {
        // The title and the closing line of FAILURES.md are above the matrix already.
        let body = failures.splitn(3, "\n\n").last().unwrap_or_default();
        let room = SUMMARY_MAX.saturating_sub(text.len() + 100);
        text.push('\n');
        if body.len() <= room {
            text.push_str(body);
        } else {
            // Only whole sections, because a cut inside a code block would swallow the rest.
            let end = body[..floor_char_boundary(body, room)].rfind("\n## ").unwrap_or(0);
            text.push_str(&body[..end]);
            text.push_str("\n\nThe rest is in FAILURES.md.\n");
        }
    }
    text
}

/// The nearest character boundary at or before a position.
fn floor_char_boundary(text: &str, mut at: usize) -> usize {
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

/// The matrix as a table of Markdown.
fn table(summary: &Summary) -> String {
    let mut rows: Vec<&str> = Vec::new();
    let mut heads: Vec<&str> = Vec::new();
    for cell in &summary.matrix {
        if !rows.contains(&cell.system.as_str()) {
            rows.push(&cell.system);
        }
        if !heads.contains(&cell.under.as_str()) {
            heads.push(&cell.under);
        }
    }

    let mut text = String::from("| |");
    for head in &heads {
        let _ = write!(text, " {} |", plain(head));
    }
    let _ = writeln!(text, "\n|---|{}", "---|".repeat(heads.len()));
    for row in rows {
        let _ = write!(text, "| {} |", plain(row));
        for head in &heads {
            let cell = summary.matrix.iter().find(|cell| cell.system == row && cell.under == *head);
            let shown = cell.map_or(String::new(), |cell| summary.result_of(cell));
            let _ = write!(text, " {shown} |");
        }
        text.push('\n');
    }
    text
}

/// Opens a section in GitLab's log. The two markers' timestamps only give its duration, so both are 0.
pub(crate) const SECTION_BEGINS: &str = "\u{1b}[0Ksection_start:0:temblor[collapsed=false]\r\u{1b}[0K";
/// Closes the section in GitLab's log.
pub(crate) const SECTION_ENDS: &str = "\u{1b}[0Ksection_end:0:temblor\r\u{1b}[0K\n";

/// The content of GitLab's section: the closing line, and the failures.
pub(crate) fn section(summary: &Summary, body: &str) -> String {
    format!("temblor: {}\n{body}", harmless(&closing(summary)))
}

/// Escapes a property of a workflow command.
fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}

/// Escapes the message of a workflow command.
fn data(text: &str) -> String {
    text.lines()
        .map(harmless)
        .collect::<Vec<_>>()
        .join("\n")
        .replace('%', "%25")
        .replace('\r', "%0D")
        .replace('\n', "%0A")
}
