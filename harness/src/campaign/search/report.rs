//! What a search has explored: its behaviours over time, and what it never reached. `search.json` has it, for the text and the page.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::status::clock;
use super::{Searcher, name_of};
use crate::campaign::definition::Definition;
use crate::campaign::folder::CampaignFolder;
use crate::campaign::record::Line;
use crate::host::files::read_within;
use crate::host::text::{capitalised, clipped, counted, harmless, wrap};
use crate::report::html::safe_text;

const FILE: &str = "search.json";
/// How many names a list shows, and how much of each, in columns.
const NAMED: usize = 5;
const NAME_MAX: usize = 60;
/// The parts of the time in the text, and the size of the chart.
const PARTS: u64 = 5;
const CHART: (u64, u64) = (600, 140);

/// The content of that file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Exploration {
    runs: u64,
    took_ms: u64,
    /// The behaviours that are known, those of earlier searches included.
    behaviours: u64,
    /// Each run with new ones: its end in ms, its number, and how many.
    new: Vec<(u64, u64, u64)>,
    /// The pairs of the grammar that scenes have had.
    pairs: u64,
    /// The behaviours of real systems that a fault was aimed at.
    aimed_at: u64,
    /// What earlier searches reached, and this one did not.
    not_seen_again: Vec<String>,
    /// The kinds of file at which no aimed fault had an effect.
    files_not_hit: Vec<String>,
    workloads_not_run: Vec<String>,
}

impl Searcher {
    /// Writes that file for the campaign with these lines in its journal.
    pub(crate) fn report(&self, definition: &Definition, folder: &CampaignFolder, lines: &[Line]) -> Result<()> {
        let (mut report, mut before_ms) = (Exploration::default(), 0_u64);
        for line in lines {
            match line {
                Line::Began(_) => before_ms = report.took_ms,
                Line::Run(run) => {
                    let at_ms = before_ms.saturating_add(run.at_ms);
                    (report.runs, report.took_ms) = (report.runs + 1, report.took_ms.max(at_ms));
                    let new = run.reached.as_ref().and_then(|reached| reached.new_behaviours).filter(|new| *new > 0);
                    report.new.extend(new.map(|new| (at_ms, run.k, new)));
                }
                _ => {}
            }
        }
        let (state, cells) =
            (self.state(), Vec::from_iter(definition.cells.iter().filter(|cell| cell.system.search.is_some())));
        for (_, memory) in
            state.learned.systems.iter().filter(|(name, _)| cells.iter().any(|cell| name_of(cell) == **name))
        {
            report.behaviours += memory.behaviours.len() as u64;
            report.pairs += memory.pairs.len() as u64;
            report.aimed_at += memory.behaviours.values().filter(|known| known.spot.tries > 0).count() as u64;
            let missed = memory.behaviours.iter().filter(|(_, known)| known.last_run <= memory.search.1);
            report.not_seen_again.extend(missed.map(|(name, _)| name.clone()));
            report
                .files_not_hit
                .extend(memory.files.iter().filter(|(_, (_, hit))| *hit == 0).map(|(file, _)| file.clone()));
        }
        let served = cells.iter().filter_map(|cell| cell.system.real()).flat_map(|real| &real.description.adapter.asks);
        let is_run = |name: &str| cells.iter().any(|cell| cell.workloads.contains(&name));
        report.workloads_not_run = served.map(|name| name.get_ref().clone()).filter(|name| !is_run(name)).collect();
        report.workloads_not_run.sort();
        report.workloads_not_run.dedup();
        folder.write(FILE, &(serde_json::to_string_pretty(&report)? + "\n"))
    }
}

impl Exploration {
    /// That of the campaign in this folder, if it is a search with any run.
    pub(crate) fn of(folder: &Path) -> Option<Self> {
        serde_json::from_str(&read_within(folder, FILE).ok()?).ok().filter(|read: &Self| read.runs > 0)
    }

    /// The new behaviours until this time, in ms.
    fn new_until(&self, until_ms: u64) -> u64 {
        self.new.iter().filter(|(at_ms, ..)| *at_ms <= until_ms).map(|(.., new)| *new).fold(0, u64::saturating_add)
    }

    fn sentences(&self) -> Vec<String> {
        let time = |ms: u64| clock(Duration::from_millis(ms));
        let (all, new) = (counted(self.behaviours, "behaviour", "behaviours"), self.new_until(u64::MAX));
        let mut lines = vec![match self.new.last() {
            Some((at_ms, k, _)) => format!(
                "{all}, {new} of them new; the last new one came in run {k}, at {} of {}",
                time(*at_ms),
                time(self.took_ms)
            ),
            None => format!("{all}, none of them new"),
        }];
        let until = |part: u64| (self.took_ms / PARTS).saturating_add(1).saturating_mul(part);
        let each = (1..=PARTS).map(|part| (self.new_until(until(part)) - self.new_until(until(part - 1))).to_string());
        lines.extend(
            (new > 0).then(|| format!("new ones in each fifth of the time: {}", Vec::from_iter(each).join(", "))),
        );
        let pairs = counted(self.pairs, "pair", "pairs");
        lines.extend((self.pairs > 0).then(|| {
            format!("scenes have had {pairs} of the grammar; faults were aimed at {} of the behaviours", self.aimed_at)
        }));
        let never = [
            ("seen in earlier searches only", &self.not_seen_again),
            ("kinds of file that no aimed fault has hit", &self.files_not_hit),
            ("workloads that did not run", &self.workloads_not_run),
        ];
        for (what, names) in never.into_iter().filter(|(_, names)| !names.is_empty()) {
            let named = Vec::from_iter(names.iter().take(NAMED).map(|name| clipped(&harmless(name), NAME_MAX)));
            let more =
                if names.len() > NAMED { format!("; {} more in {FILE}", names.len() - NAMED) } else { String::new() };
            lines.push(format!("{what}: {}{more}", named.join("; ")));
        }
        lines
    }

    /// For the summary.
    pub(crate) fn text(&self) -> String {
        self.sentences().iter().fold("\nexplored:\n".to_owned(), |text, line| text + "  " + &wrap(line, 4) + "\n")
    }

    /// For the page.
    pub(crate) fn section(&self) -> Markup {
        let (width, height) = CHART;
        let (all, mut sum, mut points) = (self.new_until(u64::MAX), 0_u64, format!("0,{height}"));
        let scaled = |part: u64, whole: u64, size: u64| {
            (u128::from(part.min(whole)) * u128::from(size) / u128::from(whole.max(1))) as u64
        };
        for (at_ms, _, new) in self.new.iter().chain([&(self.took_ms, 0, 0)]) {
            let (x, before) = (scaled(*at_ms, self.took_ms, width), height - scaled(sum, all, height));
            sum = sum.saturating_add(*new);
            points += &format!(" {x},{before} {x},{}", height - scaled(sum, all, height));
        }
        let title = format!("New behaviours over time: {all} in {}", clock(Duration::from_millis(self.took_ms)));
        html! {
            section {
                h2 { "What the search explored" }
                @if all > 0 {
                    div class="scroll" tabindex="0" role="region" aria-label="New behaviours over time" {
                        svg width=(width + 4) height=(height + 4) viewBox=(format!("-2 -2 {} {}", width + 4, height + 4)) role="img" aria-label=(title) {
                            polyline points=(format!("0,0 0,{height} {width},{height}")) fill="none" stroke="currentColor" opacity="0.3" {}
                            polyline points=(points) fill="none" stroke="currentColor" stroke-width="2" {}
                        }
                    }
                    p class="faint" { (title) ". A long flat end means that more time would add little." }
                }
                ul { @for line in self.sentences() { li { (safe_text(&capitalised(&line))) "." } } }
            }
        }
    }
}
