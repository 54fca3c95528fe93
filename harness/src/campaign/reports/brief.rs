//! Renders the result of a search on one screen: the failures, the counts, the next command and the verdict. The HTML
//! page has the tables.

use std::fmt::Write as _;
use std::path::Path;

use super::report::{
    closing_line, commands_in, details, failed_item_lines, first_at_same_step, headline_at, next_steps,
};
use super::summary::Summary;
use super::{coverage, explored, other_wordings};
use crate::campaign::records::record::Today;
use crate::campaign::regression::earlier;
use crate::campaign::search::report::Exploration;
use crate::host::sort::SortCold;
use crate::host::text::{clipped, counted, harmless, wrap};

/// The most failures and regressions to show. New failures are all shown.
const SHOWN: usize = 3;
/// The most columns of a sentence that may quote the system.
const SENTENCE_MAX: usize = 230;

/// That text for the campaign in this folder; `None` if it is no search.
pub(crate) fn text(summary: &Summary, folder: &Path) -> Option<String> {
    let search = Exploration::read(folder).filter(|_| explored::of_all(summary).is_none())?;
    let mut text = String::new();
    let shown = summary.failures.iter().rposition(|failure| failure.is_new).map_or(SHOWN, |last| SHOWN.max(last + 1));
    for at in 0..summary.failures.len().min(shown) {
        text += &failure(summary, at, folder);
        text.extend((at + 1 == shown || first_at_same_step(summary, at + 1).is_none()).then_some('\n'));
    }
    // Those that change the exit code come first.
    let mut regressions = summary.regressions.clone();
    regressions.sort_cold_by_key(|line| matches!(line.today, Today::Fixed | Today::NotSeen));
    let earlier = earlier::lines(&regressions, &summary.failures);
    let more = |all: usize, shown: usize, one: &str, many: &str| {
        (all > shown).then(|| format!("FAILURES.md has {}", counted(all - shown, one, many)))
    };
    let mut lines = Vec::from_iter(more(summary.failures.len(), shown, "more failure", "more failures"));
    lines.extend(earlier.iter().take(SHOWN).cloned());
    lines.extend(more(earlier.len(), SHOWN, "more regression", "more regressions"));
    lines.extend(coverage::versions(summary).iter().map(|line| clipped(line, SENTENCE_MAX)));
    lines.extend(coverage::caveats(summary));
    lines.extend(coverage::never(summary).iter().map(|line| clipped(line, SENTENCE_MAX)));
    lines.extend(search.items_in_words());
    lines.extend(coverage::only_counted(summary, folder));
    let mut gaps = search.gap_counts();
    if let count @ 1.. = summary.left_out.len() {
        gaps.push(format!("{} outside the fault model", counted(count, "combination", "combinations")));
    }
    if !gaps.is_empty() {
        lines.push(format!("left out: {}; see the page or --verbose", gaps.join(", ")));
    }
    for line in lines {
        let _ = writeln!(text, "{}", wrap(&harmless(&line), 2));
    }
    text += &coverage::unjudged_errors(summary);
    text += &coverage::kept_runs_in_brief(summary, folder);
    text += &next_steps(summary, folder);
    Some(format!("{}\n\n{}\n", text.trim_end(), wrap(&closing_line(summary, folder), 0)).trim_start().to_owned())
}

/// What failed, where, and the command that explains it.
fn failure(summary: &Summary, at: usize, folder: &Path) -> String {
    let failure = &summary.failures[at];
    let mut text = wrap(&clipped(&harmless(&headline_at(summary, at)), SENTENCE_MAX), 0) + "\n";
    let mut details = details(failure);
    if let count @ 1.. = other_wordings::of(summary, at).count() {
        details += &format!("; FAILURES.md has {}", counted(count, "other wording", "other wordings"));
    }
    let is_alone = (1..summary.failures.len()).all(|at| first_at_same_step(summary, at).is_some()) && at == 0;
    for line in [details].into_iter().chain(failed_item_lines(summary, at, 1).take(usize::from(is_alone))) {
        let _ = writeln!(text, "  {}", wrap(&harmless(&line), 2));
    }
    text.extend(commands_in(summary, failure, folder).first().map(|explain| format!("  {explain}\n")));
    text
}
