//! The front page of temblor's web server. It searches the results folder, and lists the campaigns and the runs, with
//! filters for algorithm, fault, verdict and seed.

use std::collections::BTreeSet;
use std::path::Path;

use maud::{Html, html};
use serde_json::Value;

use super::paths::{Query, encoded};
use crate::host::files::read_within;
use crate::report::html::{document, safe_text, word};
use crate::store::folder::history_of;
use crate::store::record::facts::RunFile;

/// The depth of a campaign's runs below the results folder: `campaign/runs/000017/shrunk`.
const DEPTH_MAX: usize = 4;
/// The most runs to show.
const SHOWN_MAX: usize = 500;
/// The most runs to read.
const READ_MAX: usize = 20_000;

/// The data of a run in the list.
#[derive(Clone, Debug, Default)]
struct Run {
    /// The run's folder, relative to the results folder.
    path: String,
    system: String,
    /// The bug that was planted on purpose, if any.
    bug: Option<String>,
    /// How the nodes ran: as processes, in lockstep, or simulated.
    executor: String,
    seed: u64,
    outcome: String,
    /// The promised properties that were violated.
    broken: Vec<String>,
    /// The kinds of faults that took effect.
    faults: Vec<String>,
}

/// Whether a folder is a run folder.
pub(crate) fn is_run(folder: &Path) -> bool {
    folder.join("plan.json").is_file() && history_of(folder).is_file()
}

/// The page for a query.
pub(crate) fn page(root: &Path, query: &Query) -> String {
    let mut runs = Vec::new();
    let mut campaigns = Vec::new();
    walk(root, root, 0, &mut runs, &mut campaigns);
    // Descending paths put the newest first.
    runs.sort_by(|a, b| b.path.cmp(&a.path));
    campaigns.sort_by(|a, b| b.cmp(a));
    let shown: Vec<&Run> = runs.iter().filter(|run| matches_query(run, query)).collect();

    let body = html! {
        header { h1 { "Runs in " (safe_text(&root.display().to_string())) } }
        main {
            @if !campaigns.is_empty() {
                section { h2 { "Campaigns" } ul {
                    @for campaign in campaigns.iter().take(SHOWN_MAX) { li { a href=(format!("/files/{}/index.html", encoded(campaign))) { (safe_text(campaign)) } } }
                } }
            }
            section { h2 { "Runs" } (filters(&runs, query)) (table(&shown)) }
        }
    };
    document("temblor: runs", &body)
}

/// Collects the runs and campaigns in `folder`, which is `depth` levels below `root`.
fn walk(root: &Path, folder: &Path, depth: usize, runs: &mut Vec<Run>, campaigns: &mut Vec<String>) {
    let name = || folder.strip_prefix(root).unwrap_or(folder).display().to_string();
    if depth > 0 && is_run(folder) {
        runs.push(Run::read(folder, name()));
    } else if depth > 0 && folder.join("index.html").is_file() && folder.join("campaign.json").is_file() {
        campaigns.push(name());
    }

    if depth == DEPTH_MAX || runs.len() >= READ_MAX {
        return;
    }
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        // Symbolic links, such as `latest`, would list a run twice. `nodes` has only the nodes' logs and data.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder && entry.file_name() != "nodes" && !entry.file_name().to_string_lossy().starts_with('.') {
            walk(root, &entry.path(), depth + 1, runs, campaigns);
        }
    }
}

impl Run {
    /// Reads a run's folder. What is missing or damaged stays empty.
    fn read(folder: &Path, path: String) -> Self {
        let run = RunFile::read(folder);
        let verdict = read_within(folder, "verdict.json").unwrap_or_default();
        let verdict: Value = serde_json::from_str(&verdict).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        // An outcome is a word, or an object that maps the word to its reasons.
        let outcome = match &verdict["outcome"] {
            Value::String(word) => word.clone(),
            Value::Object(reason) => reason.keys().next().cloned().unwrap_or_default(),
            _ => "not judged".to_owned(),
        };
        let properties = verdict["properties"].as_array().into_iter().flatten();
        let broken =
            properties.filter(|property| property["judgement"] == "invalid" && property["standing"] == "promised");
        let effective_faults = verdict["counts"]["bites"].as_object();

        Self {
            path,
            system: text(&verdict["system"]),
            bug: run.bug,
            executor: run.executor.unwrap_or_default(),
            seed: run.seed.unwrap_or(0),
            outcome,
            broken: broken.map(|property| text(&property["property"])).collect(),
            faults: effective_faults.map_or(Vec::new(), |counts| counts.keys().cloned().collect()),
        }
    }
}

/// Whether a run passes every filter that the query sets.
fn matches_query(run: &Run, query: &Query) -> bool {
    query.get("algorithm").is_none_or(|wanted| wanted == run.system)
        && query.get("verdict").is_none_or(|wanted| wanted == run.outcome)
        && query.get("seed").is_none_or(|wanted| wanted == run.seed.to_string())
        && query.get("fault").is_none_or(|wanted| run.faults.iter().any(|fault| fault == wanted))
}

/// The form with the filters, which offer the values that occur in any run.
fn filters(runs: &[Run], query: &Query) -> Html {
    let systems: BTreeSet<&str> = runs.iter().map(|run| run.system.as_str()).collect();
    let outcomes: BTreeSet<&str> = runs.iter().map(|run| run.outcome.as_str()).collect();
    let faults: BTreeSet<&str> = runs.iter().flat_map(|run| run.faults.iter().map(String::as_str)).collect();
    html! {
        form class="toolbar" method="get" action="/" {
            (dropdown("algorithm", "Algorithm", &systems, query))
            (dropdown("fault", "Fault that took effect", &faults, query))
            (dropdown("verdict", "Verdict", &outcomes, query))
            label { "Seed " input name="seed" inputmode="numeric" size="12" value=(query.get("seed").map(safe_text).unwrap_or_default()); }
            button { "Filter" }
            a href="/" { "All" }
        }
    }
}

fn dropdown(name: &str, title: &str, values: &BTreeSet<&str>, query: &Query) -> Html {
    html! {
        label { (title) " "
            select name=(name) {
                option value="" { "any" }
                @for value in values { option value=(value) selected[query.get(name) == Some(*value)] { (safe_text(value)) } }
            }
        }
    }
}

/// The table of runs; two of them can be selected for comparison.
fn table(runs: &[&Run]) -> Html {
    let titles = ["a", "b", "Run", "System", "Verdict", "Faults that took effect", "On", "Seed", "Files"];
    html! {
        p class="faint" { (runs.len()) " runs" @if runs.len() > SHOWN_MAX { ", of which the newest " (SHOWN_MAX) " are shown" } ". Choose one in each column to compare two." }
        form method="get" action="/compare" {
            button { "Compare" }
            div class="scroll" tabindex="0" role="region" aria-label="Runs" {
                table {
                    thead { tr { @for title in titles { th scope="col" { (title) } } } }
                    tbody { @for (at, run) in runs.iter().take(SHOWN_MAX).enumerate() { (row(run, at)) } }
                }
            }
        }
    }
}

/// The row of a run. The first two are preselected for comparison.
fn row(run: &Run, at: usize) -> Html {
    let path = encoded(&run.path);
    let (_, verdict, _) = word(&run.outcome);
    let label = |which: &str| format!("{which}: {}", safe_text(&run.path));
    html! {
        tr class=(if run.outcome == "violation" { "wrong" } else { "" }) {
            td { input type="radio" name="a" value=(run.path) checked[at == 0] aria-label=(label("a")); }
            td { input type="radio" name="b" value=(run.path) checked[at == 1] aria-label=(label("b")); }
            th scope="row" { a href=(format!("/run/{path}")) { (safe_text(&run.path)) } }
            td { (safe_text(&run.system)) @if let Some(bug) = &run.bug { ", bug " (safe_text(bug)) } }
            td { (verdict) @if !run.broken.is_empty() { ": " (safe_text(&run.broken.join(", "))) } }
            td { (safe_text(&run.faults.join(", "))) }
            td { (safe_text(&run.executor)) }
            td class="n" { (run.seed) }
            td { a href=(format!("/zip/{path}")) { "zip" } }
        }
    }
}
