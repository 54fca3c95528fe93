//! Renders a campaign's `index.html`: the verdict, each distinct failure with a link to its report, the matrix of
//! results, the coverage, and a comparison with earlier campaigns.

use std::path::Path;

use maud::{Html, html};
use serde_json::Value;

use super::coverage;
use super::explored;
use super::matrix::Matrix;
use super::other_wordings;
use super::report::{
    closing_line, commands, failed_item_lines, first_at_same_step, headline_at, kept_as as regression_note,
    triage_note, violated_promise,
};
use super::summary::{CellSummary, Summary};
use crate::campaign::pool::disk_quota;
use crate::campaign::records::folder::{before, name};
use crate::campaign::records::reached;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::report::SearchReport;
use crate::host::text::capitalised;
use crate::report::html::{self, document, safe_text, word};

/// The most distinct failures to show.
const FAILURES_MAX: usize = 100;
/// The titles of the columns in the table of what the runs reached.
const COVERAGE_COLUMNS: [&str; 7] =
    ["System", "Faults", "Elections", "Restarts", "Actions", "Events", "Skipped faults"];

/// The totals of one campaign in the results folder, for the table that compares campaigns.
#[derive(Clone, Debug, Default)]
struct CampaignTotals {
    folder: String,
    /// The campaign's result, as in [`Summary::outcome`].
    outcome: String,
    /// The number of runs, and of those with a violation.
    finished: u64,
    violations: u64,
    /// The number of distinct failures, of the new ones among them, and of fixed regressions.
    failures: u64,
    new: u64,
    fixed: u64,
    /// The longest recovery of the service after a fault.
    recovery_ms: Option<u64>,
}

/// The page of a campaign, whose folder is `folder`.
pub(crate) fn page(summary: &Summary, folder: &Path) -> String {
    let (class, verdict_word, symbol) = word(&summary.outcome);
    let campaigns = campaign_totals(summary, folder);
    let body = html! {
        header class=(class) {
            p class="verdict" {
                svg width="28" height="28" viewBox="0 0 24 24" aria-hidden="true" { path d=(symbol) {} }
                strong { (verdict_word) }
                span class="system" { "campaign " (safe_text(&summary.name)) }
            }
            h1 { (html::closing(&closing_line(summary, folder))) }
            @for line in coverage::versions(summary) { p { (safe_text(&capitalised(&line))) } }
        }
        main {
            (failures(summary, folder))
            (regressions_section(summary))
            section { h2 { "Runs by fault" } (matrix(summary)) (notes_on_matrix(summary)) }
            @for (title, lines) in explored::in_words(summary) {
                section {
                    h2 { (safe_text(&capitalised(&title))) } ul { @for line in &lines { li { (safe_text(line)) } } }
                }
            }
            @for table in explored::tables(summary) { section { (table.markup()) } }
            (coverage(summary))
            @if let Some(search) = SearchReport::of(folder) { (search.section()) }
            @if !campaigns.is_empty() { (trends(&campaigns)) }
            (where_and_when(summary, folder))
        }
    };
    document(&format!("{verdict_word}: campaign {}", safe_text(&summary.name)), &body)
}

/// The section on distinct failures. Those that appeared at the same step share an entry of the list.
fn failures(summary: &Summary, folder: &Path) -> Html {
    let more = summary.failures.len().saturating_sub(FAILURES_MAX);
    let shown = 0..summary.failures.len() - more;
    html! {
        @if !summary.failures.is_empty() {
            section {
                h2 { "Distinct failures" }
                ol class="failures" {
                    @for first in shown.clone().filter(|position| first_at_same_step(summary, *position).is_none()) {
                        li value=(first + 1) {
                            (failure(summary, first, folder))
                            @for other in shown.clone().filter(|at| first_at_same_step(summary, *at) == Some(first)) {
                                (failure(summary, other, folder))
                            }
                        }
                    }
                }
                @if more > 0 { p class="faint" { (more) " more are in campaign.json." } }
            }
        }
    }
}

/// The failure at this position in the summary, with the commands that show and repeat it.
fn failure(summary: &Summary, position: usize, folder: &Path) -> Html {
    let failure = &summary.failures[position];
    html! {
        p { strong { (safe_text(&headline_at(summary, position))) } }
        p class="faint" {
            (safe_text(&violated_promise(failure)))
            @if let Some(run) = failure.runs.first() { ". Seed " (failure.seed) ", run " (run) }
            @if let Some(note) = regression_note(failure) { "; " (safe_text(&note)) }
            "."
        }
        @if let Some(note) = triage_note(failure) {
            ul { @for clause in note.split("; ") { li { (safe_text(&capitalised(clause))) "." } } }
        }
        @for line in failed_item_lines(summary, position, usize::MAX) { p { (safe_text(&capitalised(&line))) } }
        @if let Some(run_folder) = &failure.folder {
            @if folder.join(run_folder).join("report.html").exists() {
                p { a href=(format!("./{run_folder}/report.html")) { "Why it is wrong" } }
            }
        }
        @for command in commands(summary, failure, folder) { p { code { (safe_text(&command)) } } }
        (other_wordings::markup(summary, position, folder))
    }
}

/// The section on the regressions that did not fail again.
fn regressions_section(summary: &Summary) -> Html {
    let lines = crate::campaign::regression::earlier::lines(&summary.regressions, &summary.failures);
    html! {
        @if !lines.is_empty() {
            section { h2 { "Regressions" } ul { @for line in &lines { li { (safe_text(line)) } } } }
        }
    }
}

/// The matrix as a table.
fn matrix(summary: &Summary) -> Html {
    let matrix = Matrix::new(&summary.matrix);
    let Matrix { rows, heads, is_turned: systems_are_columns, .. } = &matrix;
    html! {
        div class="scroll" tabindex="0" role="region" aria-label="Matrix" {
            table class="matrix" {
                thead {
                    tr {
                        th scope="col" { (if *systems_are_columns { "Faults" } else { "System" }) }
                        @for head in heads { th scope="col" { (safe_text(head)) } }
                    }
                }
                tbody {
                    @for row in rows {
                        tr {
                            th scope="row" { (safe_text(row)) }
                            @for head in heads {
                                @match matrix.at(row, head) { Some(cell) => (self::cell(summary, cell)), None => td {} }
                            }
                        }
                    }
                }
            }
        }
        p class="faint" {
            "Each cell counts the runs of one system under one set of faults. Only “ok” and “held” mean that \
             the properties were tested and no unexpected violation was found."
        }
    }
}

/// One cell of the matrix. Its tooltip has the runs by result, and the faults that had an effect.
fn cell(summary: &Summary, cell: &CellSummary) -> Html {
    let class = match cell.mark {
        RunMark::Ok | RunMark::Found => "",
        RunMark::Violation | RunMark::DidNotRun => "wrong",
        _ => "doubtful",
    };
    let runs = cell.results();
    let effects: Vec<String> = cell.hits.iter().map(|(class, count)| format!("{class} {count}")).collect();
    let title = format!(
        "{}{}{}; faults that took effect, by class: {}",
        runs.join(", "),
        if cell.why.is_empty() { "" } else { ": " },
        safe_text(&cell.why),
        if effects.is_empty() { "none".to_owned() } else { effects.join(", ") }
    );
    html! {
        td class=(class) title=(title) { (summary.result_of(cell)) }
    }
}

/// What each cell reached, and what none did.
fn coverage(summary: &Summary) -> Html {
    let cells = summary.matrix.iter().filter_map(|cell| Some((cell, cell.reached()?)));
    html! {
        @if cells.clone().any(|(_, counts)| counts.is_notable()) {
            section {
                h2 { "What the runs reached" }
                @for line in coverage::never(summary) { p class="cause" { (safe_text(&capitalised(&line))) "." } }
                div class="scroll" tabindex="0" role="region" aria-label="What the runs reached" {
                    table {
                        thead {
                            tr {
                                @for head in COVERAGE_COLUMNS {
                                    th scope="col" { (head) }
                                }
                            }
                        }
                        tbody {
                            @for (cell, counts) in cells {
                                tr {
                                    th scope="row" { (safe_text(&cell.system)) }
                                    td { (safe_text(&cell.under)) }
                                    td class="n" { @if let Some(count) = counts.elections { (count) } }
                                    td class="n" { (counts.restarts) }
                                    td { (safe_text(&reached::listed(&counts.actions))) }
                                    td { (safe_text(&reached::listed(&counts.events))) }
                                    td class="n" { (counts.skipped_faults) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// What qualifies the matrix: errors that decide no verdict, kept runs, untested promises, canaries and skipped cells.
fn notes_on_matrix(summary: &Summary) -> Html {
    html! {
        @if let Some(lines) = Some(coverage::unjudged_errors(summary)).filter(|lines| !lines.is_empty()) {
            pre tabindex="0" { (lines) }
        }
        @if let Some(lines) = Some(coverage::kept_runs(summary, Path::new(""))).filter(|lines| !lines.is_empty()) {
            pre tabindex="0" { (lines) }
        }
        @for line in coverage::caveats(summary) { p class="faint" { (safe_text(&capitalised(&line))) "." } }
        @for canary in &summary.canaries {
            p class=(if canary.found { "faint" } else { "cause" }) {
                "The canary, a planted bug (" (canary.bug) " in " (canary.executor) "), was "
                @if canary.found { "found" } @else { "missed: temblor may miss other bugs too" }
                "."
            }
        }
        @if !summary.left_out.is_empty() {
            details {
                summary { (summary.left_out.len()) " combinations were skipped: outside the fault model" }
                ul { @for left in &summary.left_out { li { (safe_text(left)) } } }
            }
        }
    }
}

/// The earlier campaigns, oldest first, then this one.
fn campaign_totals(summary: &Summary, folder: &Path) -> Vec<CampaignTotals> {
    let mut all: Vec<CampaignTotals> = before(folder, &summary.name)
        .iter()
        .rev()
        .map(|(folder, json)| CampaignTotals::of(folder.clone(), json))
        .collect();
    if !all.is_empty() {
        let own = folder.canonicalize().ok().map_or_else(String::new, |path| name(&path));
        all.push(CampaignTotals::of(own, &serde_json::to_value(summary).unwrap_or_default()));
    }
    all
}

impl CampaignTotals {
    fn of(folder: String, json: &Value) -> Self {
        let longest =
            json["here"]["recovery_us"].as_object().and_then(|all| all.values().filter_map(Value::as_u64).max());
        Self {
            folder,
            outcome: json["outcome"].as_str().unwrap_or_default().to_owned(),
            finished: json["finished"].as_u64().unwrap_or(0),
            violations: json["runs"]["violation"].as_u64().unwrap_or(0),
            failures: json["failures"].as_array().map_or(0, Vec::len) as u64,
            new: count(&json["failures"], "is_new", &Value::Bool(true)),
            fixed: count(&json["regressions"], "today", &"fixed".into()),
            recovery_ms: longest.map(|us| us / 1_000),
        }
    }
}

/// How many items of a list have this value.
fn count(list: &Value, key: &str, value: &Value) -> u64 {
    list.as_array().into_iter().flatten().filter(|item| item[key] == *value).count() as u64
}

/// The table that compares campaigns. The last of `all` is this one.
fn trends(all: &[CampaignTotals]) -> Html {
    let max = all.iter().map(|campaign| campaign.finished).max().unwrap_or(1).max(1);
    let slowest = all.iter().filter_map(|campaign| campaign.recovery_ms).max().unwrap_or(1).max(1);
    html! {
        section {
            h2 { "This campaign and earlier ones" }
            div class="scroll" tabindex="0" role="region" aria-label="Earlier campaigns" {
                table {
                    thead {
                        tr {
                            th scope="col" { "Campaign" }
                            th scope="col" { "Result" }
                            th scope="col" { "Runs" }
                            th scope="col" { "With a violation" }
                            th scope="col" { "Failures" }
                            th scope="col" { "Longest recovery" }
                        }
                    }
                    tbody {
                        @for (position, campaign) in all.iter().enumerate() {
                            tr class=(if campaign.violations > 0 { "wrong" } else { "" }) {
                                th scope="row" {
                                    @if position + 1 == all.len() {
                                        (safe_text(&campaign.folder))
                                    } @else {
                                        a href=(format!("../{}/index.html", campaign.folder)) {
                                            (safe_text(&campaign.folder))
                                        }
                                    }
                                }
                                td { (word(&campaign.outcome).1) }
                                td class="n" { (bar(campaign.finished, max)) " " (campaign.finished) }
                                td class="n" { (campaign.violations) }
                                td class="n" {
                                    (campaign.failures)
                                    @if campaign.new > 0 { " (" (campaign.new) " new)" }
                                    @if campaign.fixed > 0 { ", " (campaign.fixed) " fixed" }
                                }
                                td class="n" {
                                    @if let Some(ms) = campaign.recovery_ms { (bar(ms, slowest)) " " (ms) " ms" }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// A bar of up to 80 pixels.
fn bar(value: u64, max: u64) -> Html {
    let width = u128::from(value) * 80 / u128::from(max.max(1));
    html! { svg width="80" height="10" aria-hidden="true" { rect class="bar" width=(width) height="10" {} } }
}

/// The section on the hosts and times of the campaign's invocations.
fn where_and_when(summary: &Summary, folder: &Path) -> Html {
    let here = &summary.here;
    html! {
        section {
            h2 { "Where and when" }
            dl class="facts" {
                div { dt { "Seed" } dd { (summary.seed) } }
                div { dt { "temblor" } dd { (safe_text(&here.temblor)) } }
                @for invocation in &here.sessions {
                    div {
                        dt { "Started" }
                        dd {
                            (safe_text(&invocation.date))
                            ", shard " (safe_text(&invocation.shard))
                            ", " (safe_text(&crate::host::info::in_words(&invocation.machine)))
                        }
                    }
                }
                @for (shard, runs) in &here.shards { div { dt { "Shard " (safe_text(shard)) } dd { (runs) " runs" } } }
                @if let Some(dropped) = disk_quota::in_words(&here.dropped) { div { dt { "Files" } dd { (dropped) } } }
                @for line in coverage::only_counted(summary, folder) { div { dt { "Only counted" } dd { (line) } } }
                @if here.again > 0 { div { dt { "Repeated" } dd { (here.again) " runs; runs.jsonl says why" } } }
            }
        }
    }
}
