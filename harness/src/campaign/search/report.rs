//! The report on what a search has covered and what it never reached: `search.json`, and its text and HTML forms.
//!
//! Coverage is measured in behaviours, in the items of the worklist, in screened crash states, and in the pairs of
//! options that the scenes of random plans have had.
//!
//! `Searcher::report` collects the facts of this invocation, and `write` completes and saves them. The campaign's
//! reports read the file back, and call `text` or `section`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use maud::{Html, html};
use serde::{Deserialize, Serialize};

use super::failed_recoveries::Screening;
use super::items::planner;
use super::learned::{Learned, OF_SHARD};
use super::source::memory_name;
use super::status::clock;
use super::{InvalidDraw, Searcher, State, omissions};
use crate::campaign::records::entries::{Entries, Runs};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::record::Line;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::host::files::read_within;
use crate::host::text::{capitalised, clipped, counted, first_listed, harmless, wrap};
use crate::report::html::safe_text;
use crate::runner::sources::worklist::{Counts, Outcome, Row, Table};

pub(super) const FILE: &str = "search.json";
/// The file with a line for each item.
pub(super) const ITEMS: &str = "worklist.jsonl";
/// How many names a list shows, and how much of each, in columns.
const NAMED_MAX: usize = 5;
const NAME_MAX: usize = 60;
/// The text counts the new behaviours in this many equal parts of the search's time.
const TIME_PARTS: u64 = 5;
/// The width and height of the chart, in pixels.
const CHART: (u64, u64) = (600, 140);

/// The content of `search.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SearchReport {
    runs: u64,
    took_ms: u64,
    /// The behaviours that are known, those of earlier searches included.
    behaviours: u64,
    /// For each run with new behaviours: its end in ms, its number, and how many. A long search adds up adjacent runs.
    new: Vec<(u64, u64, u64)>,
    /// How many pairs of scene options were tried.
    pairs: u64,
    /// The behaviours of real systems that a fault was aimed at.
    aimed_at: u64,
    /// What earlier searches reached, and this one did not.
    not_seen_again: Vec<String>,
    /// The kinds of file at which no aimed fault had an effect.
    files_not_hit: Vec<String>,
    workloads_not_run: Vec<String>,
    worklist: Table,
    /// The faults that `--nemesis all` left out, with how to add them.
    left_out: BTreeSet<String>,
    /// The situations that the worklist lacks, with how to add them.
    situations_left_out: BTreeSet<String>,
    /// The allowed faults that were planned but never had an effect, and those that were never planned.
    without_effect: BTreeSet<String>,
    faults_not_tried: BTreeSet<String>,
    /// The runs that tried an item.
    item_runs: u64,
    /// The tries of items. One run may have several.
    item_tries: u64,
    screening: Screening,
    /// The runs that were cut short when the time was up, with what each waited for.
    cut: Vec<String>,
    /// The drawn variants with which a system did not start.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    invalid_draws: BTreeSet<InvalidDraw>,
}

impl Searcher {
    /// Writes `search.json`. `entries` is the content of the campaign's journal.
    pub(crate) fn report(&self, definition: &Definition, folder: &CampaignFolder, entries: &Entries) -> Result<()> {
        let (mut report, learned, rows) = self.explored(definition)?;
        if let Some(earlier) = SearchReport::read(folder.path()) {
            report.merge_ineffective_faults(&earlier);
            report.invalid_draws.extend(earlier.invalid_draws);
        }

        // A shard also leaves what it has learned, for `temblor merge`.
        if self.shard.of > 1 {
            folder.write(OF_SHARD, &(serde_json::to_string(&learned)? + "\n"))?;
        }
        report.write(folder, entries, &learned, rows)
    }

    /// The report of this invocation, what is known about its systems, and the items.
    pub(super) fn explored(&self, definition: &Definition) -> Result<(SearchReport, Learned, Vec<Row>)> {
        // `planned` has each (system, fault) that was in a plan, and `effective` each that had an effect.
        let State { knowledge, sources, effective, planned, cut_short_runs, .. } = &mut *self.state();
        let mut report = SearchReport { cut: cut_short_runs.clone(), ..SearchReport::default() };
        report.invalid_draws.extend(knowledge.invalid_draws.iter().cloned());

        // Each cell has its sources of plans, which list their items as rows.
        let cells = Vec::from_iter(sources.keys().map(|cell_index| &definition.cells[*cell_index]));
        let mut rows = Vec::new();
        for (cell, sources) in cells.iter().zip(sources.values_mut()) {
            rows.extend(sources.iter_mut().flat_map(|source| source.rows(knowledge, cell)));
        }
        let has_worklist = !rows.is_empty();

        // List what was not covered of each real system. `allowed` has the faults that its plans may use, and
        // `omissions` gives sentences on what was excluded from the start.
        for cell in &cells {
            let Some(real) = cell.system.real() else { continue };
            let system = cell.system.name();
            let allowed = planner(cell)?.faults();
            if has_worklist {
                report
                    .situations_left_out
                    .extend(omissions::situations(cell).map(|text| labelled(text, &system, &cells)));
            }
            for text in omissions::of(cell, &allowed, has_worklist) {
                report.left_out.insert(labelled(&text, &system, &cells));
            }
            for fault in allowed.into_iter().filter(|fault| !effective.contains(&(system.clone(), *fault))) {
                if planned.contains(&(system.clone(), fault)) {
                    report.without_effect.insert(labelled(fault, &system, &cells));
                } else {
                    report.faults_not_tried.insert(labelled(fault, &system, &cells));
                }
            }
            // Begin with all of the system's workloads; `add_runs` removes those that ran.
            report.workloads_not_run.extend(real.description.adapter.asks.iter().map(|name| name.get_ref().clone()));
        }

        let mut learned = knowledge.snapshot();
        // Sum up the screening of this invocation's worklists. `left` counts the crash states not yet screened.
        let left = knowledge.screeners.values().map(|screener| screener.left()).sum();
        report.screening = Screening::of(&learned, &knowledge.screeners.keys().cloned().collect(), left);
        learned.systems.retain(|name, _| cells.iter().any(|cell| memory_name(cell) == *name));
        Ok((report, learned, rows))
    }
}

/// Prefixes a text with the name of its system, if the cells have several systems.
fn labelled(text: &str, system: &str, cells: &[&Cell]) -> String {
    if cells.iter().all(|cell| cell.system.name() == system) { text.to_owned() } else { format!("{system}: {text}") }
}

impl SearchReport {
    /// The report on all shards, without what [`SearchReport::write`] adds.
    pub(super) fn of_shards(shards: Vec<Self>, learned: &Learned, rows: &[Row]) -> Self {
        let mut all = Self::default();
        // These lists only shrink as shards are added, so they begin as those of the first.
        if let Some(first) = shards.first() {
            all.without_effect.clone_from(&first.without_effect);
            all.faults_not_tried.clone_from(&first.faults_not_tried);
            all.workloads_not_run.clone_from(&first.workloads_not_run);
        }

        let mut left = 0_u64;
        for shard in shards {
            all.merge_ineffective_faults(&shard);
            all.left_out.extend(shard.left_out);
            all.situations_left_out.extend(shard.situations_left_out);
            all.cut.extend(shard.cut);
            all.invalid_draws.extend(shard.invalid_draws);
            left = left.saturating_add(shard.screening.left);
        }

        let worklists = rows.iter().map(|row| row.system.clone()).collect();
        all.screening = Screening::of(learned, &worklists, left);
        all
    }

    /// Keeps the faults that had no effect in another shard or invocation either. "Not tried" means that neither did.
    fn merge_ineffective_faults(&mut self, other: &Self) {
        let ineffective_here = &self.without_effect | &self.faults_not_tried;
        let ineffective_there = &other.without_effect | &other.faults_not_tried;
        let ineffective = &ineffective_here & &ineffective_there;

        self.faults_not_tried = &self.faults_not_tried & &other.faults_not_tried;
        self.without_effect = &ineffective - &self.faults_not_tried;
    }

    /// Completes the report from the journal, what was learned, and the items. Then writes it and the list of items.
    pub(super) fn write(
        mut self,
        folder: &CampaignFolder,
        entries: &Entries,
        learned: &Learned,
        mut rows: Vec<Row>,
    ) -> Result<()> {
        self.add_runs(entries);
        self.add_learned(learned);

        // Of the rows that several shards have for an item, keep the best: one that was tried, then one of this build
        // (not `old`), then the most informative outcome. The sort is stable.
        let mut seen = BTreeSet::new();
        rows.sort_by_key(|row| (row.outcome == Outcome::NotTried, row.old, Reverse(row.outcome)));
        rows.retain(|row| seen.insert((row.system.clone(), row.situation.clone(), row.item.clone())));
        self.worklist = Table::of(&rows);

        if !rows.is_empty() {
            let lines: Result<String, _> =
                rows.iter().map(|row| serde_json::to_string(row).map(|line| line + "\n")).collect();
            folder.write(ITEMS, &lines?)?;
        }
        folder.write(FILE, &(serde_json::to_string_pretty(&self)? + "\n"))
    }

    /// Adds the behaviours and files that this and earlier searches have seen of each system.
    fn add_learned(&mut self, learned: &Learned) {
        for memory in learned.systems.values() {
            self.behaviours += memory.behaviours.len() as u64;
            self.pairs += memory.pairs.len() as u64;
            // `spot.tries` counts the faults that were aimed at a behaviour.
            self.aimed_at += memory.behaviours.values().filter(|stats| stats.spot.tries > 0).count() as u64;
            let (_, runs_before_search) = memory.search;
            let missed = memory.behaviours.iter().filter(|(_, stats)| stats.last_run <= runs_before_search);
            self.not_seen_again.extend(missed.map(|(name, _)| name.clone()));
        }

        let mut files = BTreeSet::new();
        let mut hit_files = BTreeSet::new();
        for (file, (_, hits)) in learned.systems.values().flat_map(|memory| &memory.files) {
            files.insert(file);
            if *hits > 0 {
                hit_files.insert(file);
            }
        }
        self.files_not_hit = files.difference(&hit_files).copied().cloned().collect();
    }

    /// Adds the runs of a journal, with the new behaviours of all its invocations on one time axis.
    fn add_runs(&mut self, entries: &Entries) {
        // The invocations of one shard follow each other, and shards run at the same time.
        let shards = entries.lines().iter().filter_map(|line| match line {
            Line::Began(began) => Some(began.shard.as_str()),
            _ => None,
        });
        let mut last_shard = "";
        let mut latest_ms = 0_u64;
        // Invocations are numbered from 1. Number 0 has any runs that precede the first `Began`.
        for (invocation, shard) in [""].into_iter().chain(shards).enumerate() {
            let before_ms = if shard == last_shard { latest_ms } else { 0 };
            let timeline = entries.counts().invocations.get(&invocation).cloned().unwrap_or_default();
            last_shard = shard;
            latest_ms = before_ms.saturating_add(timeline.latest_ms);
            self.took_ms = self.took_ms.max(latest_ms);
            self.new.extend(
                timeline
                    .new
                    .iter()
                    .map(|(at_ms, run_number, new)| (before_ms.saturating_add(*at_ms), *run_number, *new)),
            );
        }
        self.new.sort_by_key(|(at_ms, ..)| *at_ms);

        // One line of the journal may stand for `count` similar runs.
        for Runs { line: run, count } in entries.runs() {
            self.runs += count;
            if let Some(item) = run.item() {
                self.item_runs += count;
                // A run may try a chain of items; `episodes` counts those that it got to.
                let tries = item.episodes.unwrap_or(1) as u64;
                self.item_tries = self.item_tries.saturating_add(tries.saturating_mul(count));
            }
            if run.mark != RunMark::Untested {
                self.workloads_not_run.retain(|name| *name != run.workload);
            }
        }
        self.workloads_not_run.sort();
        self.workloads_not_run.dedup();
    }

    /// Lines on the progress of the worklist and of screening, and on the variants that failed to start.
    fn items_in_words(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let total = &self.worklist.total;
        if *total != Counts::default() {
            lines.push(format!("all items: {}; {ITEMS} lists them", total.in_words()));
        }
        lines.extend(self.worklist.levels_in_words());
        lines.extend(self.time_left().map(|time| format!("at this rate, the items not tried would take about {time}")));
        lines.extend(self.screening.amount());
        lines.extend(self.warnings());
        lines.iter().map(|line| harmless(line)).collect()
    }

    /// How many random plans and items the search has tried, in words.
    pub(crate) fn tried(&self) -> Option<String> {
        let random = self.runs.saturating_sub(self.item_runs);
        let random = (random > 0).then(|| counted(random, "random plan", "random plans"));
        let parts = Vec::from_iter(random.into_iter().chain(self.worklist.total.tried_in_words()));
        (!parts.is_empty()).then(|| parts.join(", and "))
    }

    /// Whether some items have no result for this build.
    pub(crate) fn has_items_left(&self) -> bool {
        self.worklist.total.not_tried > 0 || self.worklist.total.old > 0
    }

    /// An estimate of the time for the items that were not tried.
    fn time_left(&self) -> Option<String> {
        // Each run of an item is at least one try.
        let tried = self.item_tries.max(self.item_runs);
        let left_ms = self.took_ms.saturating_mul(self.worklist.total.not_tried).checked_div(tried)?;
        (left_ms > 0).then(|| roughly(left_ms))
    }

    /// Lines on the situations that never came about, the crash states that may be harmful, and the variants that
    /// failed to start.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let unmet = self.worklist.unmet_situations();
        if !unmet.is_empty() {
            let names = first_listed(unmet.iter().map(|name| format!("\"{name}\"")), unmet.len());
            lines.push(format!("no fault was tested in these situations: {names}; {ITEMS} has the reasons"));
        }
        lines.extend(self.screening.warnings());
        lines.extend(self.invalid_draws.iter().map(InvalidDraw::in_words));
        lines
    }

    /// The runs that were cut short, in words.
    pub(crate) fn cut(&self) -> &[String] {
        &self.cut
    }

    /// Counts of what the search did not cover, which qualify a verdict of OK.
    pub(crate) fn gap_counts(&self) -> Vec<String> {
        let Counts { not_tried, old, .. } = self.worklist.total;
        let mut gaps = Vec::new();
        if not_tried > 0 {
            let time = self.time_left().map_or(String::new(), |time| format!(" (about {time} more)"));
            gaps.push(counted(not_tried, "item", "items") + &time);
        }

        let counts = [
            (old as usize, "item that only an older build has tried", "items that only an older build has tried"),
            (self.workloads_not_run.len(), "workload", "workloads"),
            (self.faults_not_tried.len(), "kind of fault", "kinds of fault"),
            (self.without_effect.len(), "kind of fault that always missed", "kinds of fault that always missed"),
            (self.invalid_draws.len(), "variant that failed to start", "variants that failed to start"),
            (self.left_out.len(), "group of faults that is not enabled", "groups of faults that are not enabled"),
            (
                self.situations_left_out.len(),
                "group of situations that need a `leader` pattern",
                "groups of situations that need a `leader` pattern",
            ),
        ];
        let counts = counts.iter().filter(|(count, ..)| *count > 0);
        gaps.extend(counts.map(|(count, one, many)| counted(count, one, many)));
        gaps
    }

    /// Lines on what the search did not cover.
    fn gaps(&self) -> Vec<String> {
        let mut lines = self.items_in_words();
        if self.worklist.mentions("HTTP/2 turn") {
            lines.push(
                "HTTP/2 is not decoded, so faults hit whole exchanges (turns) and no error status was injected"
                    .to_owned(),
            );
        }
        if self.worklist.mentions("TLS turn") {
            lines.push(
                "TLS is not decrypted, so faults hit whole exchanges (turns) and no error status was injected"
                    .to_owned(),
            );
        }

        let lists = [
            ("workloads that were not tried", self.workloads_not_run.clone()),
            ("faults that were not tried", self.faults_not_tried.iter().cloned().collect()),
            ("faults that never had an effect", self.without_effect.iter().cloned().collect()),
        ];
        for (what, names) in lists.iter().filter(|(_, names)| !names.is_empty()) {
            lines.push(format!("{what}: {}", names.join(", ")));
        }
        lines.extend(self.left_out.iter().map(|text| format!("`all` left out {text}")));
        lines.extend(self.situations_left_out.iter().map(|text| format!("the worklist left out {text}")));

        lines.extend(self.cut.iter().take(NAMED_MAX).map(|text| format!("cut short when the search ended: {text}")));
        if self.cut.len() > NAMED_MAX {
            lines.push(format!("{} more were cut short; see {FILE}", self.cut.len() - NAMED_MAX));
        }
        lines.iter().map(|line| harmless(line)).collect()
    }

    /// Reads the report of the campaign in this folder, if that is a search with any run.
    pub(crate) fn of(folder: &Path) -> Option<Self> {
        Self::read(folder).filter(|read| read.runs > 0 || !read.cut.is_empty())
    }

    /// Reads the report of the campaign in this folder, if that is a search.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_str(&read_within(folder, FILE).ok()?).ok()
    }

    /// The new behaviours until this time, in ms.
    fn new_until(&self, until_ms: u64) -> u64 {
        self.new.iter().filter(|(at_ms, ..)| *at_ms <= until_ms).map(|(.., new)| *new).fold(0, u64::saturating_add)
    }

    /// The new behaviours in one of the [`TIME_PARTS`] of the search's time, counted from 1.
    fn new_in_part(&self, part: u64) -> u64 {
        let part_ms = (self.took_ms / TIME_PARTS).saturating_add(1);
        self.new_until(part_ms.saturating_mul(part)) - self.new_until(part_ms.saturating_mul(part - 1))
    }

    /// The lines of the report: what was covered, and then what was not.
    fn sentences(&self) -> Vec<String> {
        let all = counted(self.behaviours, "behaviour", "behaviours");
        let new = self.new_until(u64::MAX);
        let mut lines = vec![match self.new.last() {
            Some((at_ms, run_number, _)) => format!(
                "{all}, {new} of them new; the last new one came in run {run_number}, at {} of {}",
                clock(Duration::from_millis(*at_ms)),
                clock(Duration::from_millis(self.took_ms))
            ),
            None if self.behaviours == 0 => "no log lines or disk calls were observed".to_owned(),
            None => format!("{all}, none of them new"),
        }];
        if new > 0 {
            let counts = Vec::from_iter((1..=TIME_PARTS).map(|part| self.new_in_part(part).to_string()));
            lines.push(format!("new behaviours in each fifth of the search: {}", counts.join(", ")));
        }
        if self.pairs > 0 {
            let pairs = counted(self.pairs, "pair", "pairs");
            lines.push(format!("{pairs} of scene options tried; faults targeted {} of the behaviours", self.aimed_at));
        }

        let never = [
            ("seen in earlier searches only", &self.not_seen_again),
            ("files that no targeted fault has hit", &self.files_not_hit),
        ];
        for (what, names) in never.into_iter().filter(|(_, names)| !names.is_empty()) {
            let named = Vec::from_iter(names.iter().take(NAMED_MAX).map(|name| clipped(&harmless(name), NAME_MAX)));
            let more = if names.len() > NAMED_MAX {
                format!("; {} more in {FILE}", names.len() - NAMED_MAX)
            } else {
                String::new()
            };
            lines.push(format!("{what}: {}{more}", named.join("; ")));
        }
        lines.extend(self.gaps());
        lines
    }

    /// The report as a part of the campaign's text summary.
    pub(crate) fn text(&self) -> String {
        let mut text = self.worklist.text() + "\nexplored:\n";
        for line in self.sentences() {
            text += &format!("  {}\n", wrap(&line, 4));
        }
        text
    }

    /// The SVG points of a staircase that rises with each new behaviour, up to `total` at the end of the search.
    fn chart_points(&self, total: u64) -> String {
        let (width, height) = CHART;
        let mut points = format!("0,{height}");
        let mut sum = 0_u64;
        for (at_ms, _, new) in self.new.iter().chain([&(self.took_ms, 0, 0)]) {
            let x = scaled(*at_ms, self.took_ms, width);
            let y_before = height - scaled(sum, total, height);
            sum = sum.saturating_add(*new);
            let y_after = height - scaled(sum, total, height);
            points += &format!(" {x},{y_before} {x},{y_after}");
        }
        points
    }

    /// The report as a section of the campaign's HTML page.
    pub(crate) fn section(&self) -> Html {
        let (width, height) = CHART;
        let all = self.new_until(u64::MAX);
        let points = self.chart_points(all);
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
                    p class="faint" { (title) "." }
                }
                ul { @for line in self.sentences() { li { (safe_text(&capitalised(&line))) "." } } }
                (self.worklist.markup())
            }
        }
    }
}

/// The fraction `part / whole` of `size`, and at most `size`.
fn scaled(part: u64, whole: u64, size: u64) -> u64 {
    (u128::from(part.min(whole)) * u128::from(size) / u128::from(whole.max(1))) as u64
}

/// A duration in whole minutes or, from two hours on, in hours.
fn roughly(ms: u64) -> String {
    match ms.div_ceil(60_000) {
        minutes @ ..120 => counted(minutes, "minute", "minutes"),
        minutes => format!("{} hours", (minutes + 30) / 60),
    }
}
