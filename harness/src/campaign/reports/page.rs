//! `index.html` of a campaign: the result, the matrix, each distinct failure with its page, and the results of earlier
//! campaigns.

use std::path::Path;

use maud::{Markup, html};
use serde_json::Value;

use super::coverage;
use super::explored;
use super::matrix::Matrix;
use super::report::{closing_in, commands_in, details, headline_at, items, kept_as, shown_with};
use super::summary::{CellSummary, Summary};
use super::wordings;
use crate::campaign::pool::disk_quota;
use crate::campaign::records::folder::{before, name};
use crate::campaign::records::reached;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::report::Exploration;
use crate::host::text::capitalised;
use crate::report::html::{self, document, safe_text, word};

/// The most distinct failures to show.
const FAILURES: usize = 100;

/// Another campaign in the same results folder.
#[derive(Clone, Debug, Default)]
struct Earlier {
    folder: String,
    outcome: String,
    finished: u64,
    violations: u64,
    failures: u64,
    new: u64,
    fixed: u64,
    recovery_ms: Option<u64>,
}

/// The page of a campaign, whose folder is `folder`.
pub fn page(summary: &Summary, folder: &Path) -> String {
    let (class, word, symbol) = word(&summary.outcome);
    let earlier = earlier(summary, folder);
    let body = html! {
        header class=(class) {
            p class="verdict" {
                svg width="28" height="28" viewBox="0 0 24 24" aria-hidden="true" { path d=(symbol) {} }
                strong { (word) }
                span class="system" { "campaign " (safe_text(&summary.name)) }
            }
            h1 { (html::closing(&closing_in(summary, folder))) }
            @for line in coverage::versions(summary) { p { (safe_text(&capitalised(&line))) } }
        }
        main {
            (failures(summary, folder))
            (earlier_failures(summary))
            section { h2 { "Runs by fault" } (matrix(summary)) (asides(summary)) }
            @for (title, lines) in explored::in_words(summary) {
                section { h2 { (safe_text(&capitalised(&title))) } ul { @for line in &lines { li { (safe_text(line)) } } } }
            }
            @for table in explored::tables(summary) { section { (table.markup()) } }
            (coverage(summary))
            @if let Some(exploration) = Exploration::of(folder) { (exploration.section()) }
            @if !earlier.is_empty() { (trends(&earlier)) }
            (here(summary, folder))
        }
    };
    document(&format!("{word}: campaign {}", safe_text(&summary.name)), &body)
}

fn failures(summary: &Summary, folder: &Path) -> Markup {
    let more = summary.failures.len().saturating_sub(FAILURES);
    let shown = 0..summary.failures.len() - more;
    html! {
        @if !summary.failures.is_empty() {
            section {
                h2 { "Distinct failures" }
                ol class="failures" {
                    @for first in shown.clone().filter(|at| shown_with(summary, *at).is_none()) {
                        li value=(first + 1) {
                            (failure(summary, first, folder))
                            @for at in shown.clone().filter(|at| shown_with(summary, *at) == Some(first)) { (failure(summary, at, folder)) }
                        }
                    }
                }
                @if more > 0 { p class="faint" { (more) " more are in campaign.json." } }
            }
        }
    }
}

fn failure(summary: &Summary, at: usize, folder: &Path) -> Markup {
    let failure = &summary.failures[at];
    html! {
        p { strong { (safe_text(&headline_at(summary, at))) } }
        p class="faint" { (safe_text(&details(failure))) @if let Some(run) = failure.runs.first() { ". Seed " (failure.seed) ", run " (run) } @if let Some(kept) = kept_as(failure) { "; " (safe_text(&kept)) } "." }
        @for line in items(summary, at, usize::MAX) { p { (safe_text(&capitalised(&line))) } }
        @if let Some(below) = &failure.folder {
            @if folder.join(below).join("report.html").exists() { p { a href=(format!("./{below}/report.html")) { "Why it is wrong" } } }
        }
        @for command in commands_in(summary, failure, folder) { p { code { (safe_text(&command)) } } }
        (wordings::markup(summary, at, folder))
    }
}

fn earlier_failures(summary: &Summary) -> Markup {
    let lines = crate::campaign::regression::earlier::lines(&summary.regressions, &summary.failures);
    html! {
        @if !lines.is_empty() {
            section { h2 { "Regressions" } ul { @for line in &lines { li { (safe_text(line)) } } } }
        }
    }
}

/// The matrix as a table.
fn matrix(summary: &Summary) -> Markup {
    let matrix = Matrix::new(&summary.matrix);
    let Matrix { rows, heads, is_turned, .. } = &matrix;
    html! {
        div class="scroll" tabindex="0" role="region" aria-label="Matrix" {
            table class="matrix" {
                thead { tr { th scope="col" { (if *is_turned { "Faults" } else { "System" }) } @for head in heads { th scope="col" { (safe_text(head)) } } } }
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
        p class="faint" { "Each cell counts the runs of one system under one set of faults. Only “ok” and “held” mean that \
             the properties were tested and no unexpected violation was found." }
    }
}

fn cell(summary: &Summary, cell: &CellSummary) -> Markup {
    let class = match cell.mark {
        RunMark::Held | RunMark::Found => "",
        RunMark::Violation | RunMark::Failed => "wrong",
        _ => "doubtful",
    };
    let runs = cell.results();
    let bites: Vec<String> = cell.bites.iter().map(|(class, count)| format!("{class} {count}")).collect();
    let title = format!(
        "{}{}{}; faults that took effect, by class: {}",
        runs.join(", "),
        if cell.why.is_empty() { "" } else { ": " },
        safe_text(&cell.why),
        if bites.is_empty() { "none".to_owned() } else { bites.join(", ") }
    );
    html! {
        td class=(class) title=(title) { (summary.result_of(cell)) }
    }
}

/// What each cell reached, and what none did.
fn coverage(summary: &Summary) -> Markup {
    let cells = summary.matrix.iter().filter_map(|cell| Some((cell, cell.reached.as_ref()?)));
    html! {
        @if cells.clone().any(|(_, counts)| counts.is_notable()) {
            section {
                h2 { "What the runs reached" }
                @for line in coverage::never(summary) { p class="cause" { (safe_text(&capitalised(&line))) "." } }
                div class="scroll" tabindex="0" role="region" aria-label="What the runs reached" {
                    table {
                        thead { tr { @for head in ["System", "Faults", "Elections", "Restarts", "Actions", "Events", "Skipped faults"] { th scope="col" { (head) } } } }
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

fn asides(summary: &Summary) -> Markup {
    html! {
        @if let Some(lines) = Some(coverage::unjudged_errors(summary)).filter(|lines| !lines.is_empty()) { pre tabindex="0" { (lines) } }
        @if let Some(lines) = Some(coverage::kept_runs(summary, Path::new(""))).filter(|lines| !lines.is_empty()) { pre tabindex="0" { (lines) } }
        @for line in coverage::caveats(summary) { p class="faint" { (safe_text(&capitalised(&line))) "." } }
        @for canary in &summary.canaries {
            p class=(if canary.found { "faint" } else { "cause" }) {
                "The canary, a planted bug (" (canary.bug) " in " (canary.executor) "), was " @if canary.found { "found" } @else { "missed: temblor may miss other bugs too" } "."
            }
        }
        @if !summary.left_out.is_empty() {
            details { summary { (summary.left_out.len()) " combinations were skipped: outside the fault model" } ul { @for left in &summary.left_out { li { (safe_text(left)) } } } }
        }
    }
}

/// The earlier campaigns, oldest first, then this one.
fn earlier(summary: &Summary, folder: &Path) -> Vec<Earlier> {
    let mut all: Vec<Earlier> =
        before(folder, &summary.name).iter().rev().map(|(folder, read)| Earlier::of(folder.clone(), read)).collect();
    if !all.is_empty() {
        let own = folder.canonicalize().ok().map_or_else(String::new, |path| name(&path));
        all.push(Earlier::of(own, &serde_json::to_value(summary).unwrap_or_default()));
    }
    all
}

impl Earlier {
    fn of(folder: String, read: &Value) -> Self {
        let longest =
            read["here"]["recovery_us"].as_object().and_then(|all| all.values().filter_map(Value::as_u64).max());
        Self {
            folder,
            outcome: read["outcome"].as_str().unwrap_or_default().to_owned(),
            finished: read["finished"].as_u64().unwrap_or(0),
            violations: read["runs"]["violation"].as_u64().unwrap_or(0),
            failures: read["failures"].as_array().map_or(0, Vec::len) as u64,
            new: count(&read["failures"], "is_new", &Value::Bool(true)),
            fixed: count(&read["regressions"], "today", &"fixed".into()),
            recovery_ms: longest.map(|us| us / 1_000),
        }
    }
}

/// How many items of a list have this value.
fn count(list: &Value, key: &str, value: &Value) -> u64 {
    list.as_array().into_iter().flatten().filter(|item| item[key] == *value).count() as u64
}

fn trends(all: &[Earlier]) -> Markup {
    let most = all.iter().map(|one| one.finished).max().unwrap_or(1).max(1);
    let slowest = all.iter().filter_map(|one| one.recovery_ms).max().unwrap_or(1).max(1);
    html! {
        section {
            h2 { "This campaign and earlier ones" }
            div class="scroll" tabindex="0" role="region" aria-label="Earlier campaigns" {
                table {
                    thead { tr { th scope="col" { "Campaign" } th scope="col" { "Result" } th scope="col" { "Runs" } th scope="col" { "With a violation" } th scope="col" { "Failures" } th scope="col" { "Longest recovery" } } }
                    tbody {
                        @for (at, one) in all.iter().enumerate() {
                            tr class=(if one.violations > 0 { "wrong" } else { "" }) {
                                th scope="row" { @if at + 1 == all.len() { (safe_text(&one.folder)) } @else { a href=(format!("../{}/index.html", one.folder)) { (safe_text(&one.folder)) } } }
                                td { (word(&one.outcome).1) }
                                td class="n" { (bar(one.finished, most)) " " (one.finished) }
                                td class="n" { (one.violations) }
                                td class="n" { (one.failures) @if one.new > 0 { " (" (one.new) " new)" } @if one.fixed > 0 { ", " (one.fixed) " fixed" } }
                                td class="n" { @if let Some(ms) = one.recovery_ms { (bar(ms, slowest)) " " (ms) " ms" } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// A bar of up to 80 pixels.
fn bar(value: u64, most: u64) -> Markup {
    let width = u128::from(value) * 80 / u128::from(most.max(1));
    html! { svg width="80" height="10" aria-hidden="true" { rect class="bar" width=(width) height="10" {} } }
}

fn here(summary: &Summary, folder: &Path) -> Markup {
    let here = &summary.here;
    html! {
        section {
            h2 { "Where and when" }
            dl class="facts" {
                div { dt { "Seed" } dd { (summary.seed) } }
                div { dt { "temblor" } dd { (safe_text(&here.temblor)) } }
                @for session in &here.sessions { div { dt { "Session" } dd { (safe_text(&session.date)) ", shard " (safe_text(&session.shard)) ", " (safe_text(&crate::host::info::in_words(&session.machine))) } } }
                @for (shard, runs) in &here.shards { div { dt { "Shard " (safe_text(shard)) } dd { (runs) " runs" } } }
                @if let Some(dropped) = disk_quota::in_words(&here.dropped) { div { dt { "Files" } dd { (dropped) } } }
                @for line in coverage::only_counted(summary, folder) { div { dt { "Only counted" } dd { (line) } } }
                @if here.again > 0 { div { dt { "Repeated" } dd { (here.again) " runs; runs.jsonl says why" } } }
            }
        }
    }
}
