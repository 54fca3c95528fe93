//! What a search has explored: its behaviours over time, and what it never reached. `search.json` has it, for the text and the page.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::items::planner;
use super::learned::{Learned, OF_SHARD};
use super::source::name_of;
use super::status::clock;
use super::suspects::Screening;
use super::{InvalidDraw, Searcher, State, omissions};
use crate::campaign::records::entry::{Entries, Runs};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::record::Line;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::definition::Definition;
use crate::host::files::read_within;
use crate::host::sort::SortCold;
use crate::host::text::{capitalised, clipped, counted, first_listed, harmless, wrap};
use crate::report::html::safe_text;
use crate::runner::sources::worklist::{Counts, Outcome, Row, Table};

pub(super) const FILE: &str = "search.json";
/// The file with a line for each item.
pub(super) const ITEMS: &str = "worklist.jsonl";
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
    /// Each run with new ones: its end in ms, its number, and how many. In a long search, neighbours are added up.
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
    worklist: Table,
    /// The faults that `all` left out, with what adds them.
    left_out: BTreeSet<String>,
    /// The situations that the worklist lacks, with what adds them.
    situations_left_out: BTreeSet<String>,
    /// The allowed faults that were planned but never had an effect, and those that were never planned.
    without_effect: BTreeSet<String>,
    faults_not_tried: BTreeSet<String>,
    /// The runs that tried an item.
    item_runs: u64,
    /// The items that they tried.
    item_tries: u64,
    screening: Screening,
    /// The runs that were cut short when the time was up, with what each waited for.
    cut: Vec<String>,
    /// The drawn variants with which a system did not start.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    invalid_draws: BTreeSet<InvalidDraw>,
}

impl Searcher {
    /// Writes that file for the campaign with this journal.
    pub(crate) fn report(&self, definition: &Definition, folder: &CampaignFolder, entries: &Entries) -> Result<()> {
        let (mut report, learned, rows) = self.explored(definition)?;
        if let Some(earlier) = Exploration::read(folder.path()) {
            report.unite_faults(&earlier);
            report.invalid_draws.extend(earlier.invalid_draws);
        }
        if self.shard.of > 1 {
            folder.write(OF_SHARD, &(serde_json::to_string(&learned)? + "\n"))?;
        }
        report.write(folder, entries, &learned, rows)
    }

    /// The report of this session, what is known about its systems, and the items.
    pub(super) fn explored(&self, definition: &Definition) -> Result<(Exploration, Learned, Vec<Row>)> {
        let State { known, sources, effective, planned, cut, .. } = &mut *self.state();
        let (mut report, mut rows) = (Exploration { cut: cut.clone(), ..Exploration::default() }, Vec::new());
        report.invalid_draws.extend(known.invalid_draws.iter().cloned());
        let cells = Vec::from_iter(sources.keys().map(|at| &definition.cells[*at]));
        for (cell, sources) in cells.iter().zip(sources.values_mut()) {
            rows.extend(sources.iter_mut().flat_map(|source| source.rows(known, cell)));
        }
        for cell in &cells {
            let Some(real) = cell.system.real() else { continue };
            let (system, allowed) = (cell.system.name(), planner(cell)?.faults());
            let named = |text: &str| {
                if cells.iter().all(|of| of.system.name() == system) {
                    text.to_owned()
                } else {
                    format!("{system}: {text}")
                }
            };
            report.situations_left_out.extend(omissions::situations(cell).filter(|_| !rows.is_empty()).map(named));
            report.left_out.extend(omissions::of(cell, &allowed, !rows.is_empty()).iter().map(|text| named(text)));
            for name in allowed.into_iter().filter(|name| !effective.contains(&(system.clone(), *name))) {
                let is_planned = planned.contains(&(system.clone(), name));
                if is_planned { &mut report.without_effect } else { &mut report.faults_not_tried }.insert(named(name));
            }
            report.workloads_not_run.extend(real.description.adapter.asks.iter().map(|name| name.get_ref().clone()));
        }
        let mut learned = known.snapshot();
        let left = known.screeners.values().map(|screener| screener.left()).sum();
        report.screening = Screening::of(&learned, &known.screeners.keys().cloned().collect(), left);
        learned.systems.retain(|name, _| cells.iter().any(|cell| name_of(cell) == *name));
        Ok((report, learned, rows))
    }
}

impl Exploration {
    /// The report on all shards, without what [`Exploration::write`] adds.
    pub(super) fn of_shards(shards: Vec<Self>, learned: &Learned, rows: &[Row]) -> Self {
        let mut all = Self::default();
        let mut left = 0_u64;
        for (position, shard) in shards.into_iter().enumerate() {
            if position == 0 {
                all.without_effect.clone_from(&shard.without_effect);
                all.faults_not_tried.clone_from(&shard.faults_not_tried);
                all.workloads_not_run.clone_from(&shard.workloads_not_run);
            }
            all.unite_faults(&shard);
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

    /// Keeps the faults that had no effect in another shard or session either.
    fn unite_faults(&mut self, other: &Self) {
        let idle =
            &(&self.without_effect | &self.faults_not_tried) & &(&other.without_effect | &other.faults_not_tried);
        self.faults_not_tried = &self.faults_not_tried & &other.faults_not_tried;
        self.without_effect = &idle - &self.faults_not_tried;
    }

    /// Adds what the journal, the memories and the items say, and writes the files.
    pub(super) fn write(
        mut self,
        folder: &CampaignFolder,
        entries: &Entries,
        learned: &Learned,
        mut rows: Vec<Row>,
    ) -> Result<()> {
        self.add_runs(entries);
        for memory in learned.systems.values() {
            self.behaviours += memory.behaviours.len() as u64;
            self.pairs += memory.pairs.len() as u64;
            self.aimed_at += memory.behaviours.values().filter(|known| known.spot.tries > 0).count() as u64;
            let missed = memory.behaviours.iter().filter(|(_, known)| known.last_run <= memory.search.1);
            self.not_seen_again.extend(missed.map(|(name, _)| name.clone()));
        }
        let files = || learned.systems.values().flat_map(|memory| &memory.files);
        let is_hit = |file: &String| files().any(|(its, (_, hit))| its == file && *hit > 0);
        self.files_not_hit = BTreeSet::from_iter(files().map(|(file, _)| file).filter(|file| !is_hit(file)))
            .into_iter()
            .cloned()
            .collect();
        // Of the rows that several shards have for an item, the one with the most evidence stays.
        let mut seen = BTreeSet::new();
        rows.sort_cold_by_key(|row| (row.outcome == Outcome::NotTried, row.old, Reverse(row.outcome)));
        rows.retain(|row| seen.insert((row.system.clone(), row.situation.clone(), row.item.clone())));
        self.worklist = Table::of(&rows);
        if !rows.is_empty() {
            let lines: Result<String, _> =
                rows.iter().map(|row| serde_json::to_string(row).map(|line| line + "\n")).collect();
            folder.write(ITEMS, &lines?)?;
        }
        folder.write(FILE, &(serde_json::to_string_pretty(&self)? + "\n"))
    }

    fn add_runs(&mut self, entries: &Entries) {
        // The sessions of one shard follow each other, and shards run at the same time.
        let shards = entries.lines().iter().filter_map(|line| match line {
            Line::Began(began) => Some(began.shard.as_str()),
            _ => None,
        });
        let (mut last_shard, mut latest_ms) = ("", 0_u64);
        for (session, shard) in [""].into_iter().chain(shards).enumerate() {
            let before_ms = if shard == last_shard { latest_ms } else { 0 };
            let timeline = entries.counts().sessions.get(&session).cloned().unwrap_or_default();
            last_shard = shard;
            latest_ms = before_ms.saturating_add(timeline.latest_ms);
            self.took_ms = self.took_ms.max(latest_ms);
            self.new.extend(timeline.new.iter().map(|(at_ms, k, new)| (before_ms.saturating_add(*at_ms), *k, *new)));
        }
        for Runs { line: run, count } in entries.runs() {
            self.runs += count;
            self.item_runs += if run.item().is_some() { count } else { 0 };
            let tries = run.item().map_or(0, |item| item.episodes.unwrap_or(1) as u64);
            self.item_tries = self.item_tries.saturating_add(tries.saturating_mul(count));
            self.workloads_not_run.retain(|name| *name != run.workload || run.mark == RunMark::Idle);
        }
        self.new.sort_cold_by_key(|(at_ms, ..)| *at_ms);
        self.workloads_not_run.sort();
        self.workloads_not_run.dedup();
    }

    /// The counts of its worklist, if it has one, those of screening, and the draws that it avoided.
    pub(crate) fn items_in_words(&self) -> Vec<String> {
        let total = &self.worklist.total;
        let counts =
            (*total != Counts::default()).then(|| format!("all items: {}; {ITEMS} lists them", total.in_words()));
        let rest_ms = self
            .took_ms
            .saturating_mul(total.not_tried)
            .checked_div(self.item_tries.max(self.item_runs))
            .filter(|ms| *ms > 0);
        let rest = rest_ms.map(|ms| format!("at this rate, the items not tried would take about {}", roughly(ms)));
        let unmet = self.worklist.unmet_situations();
        let unmet = (!unmet.is_empty()).then(|| {
            let names = first_listed(unmet.iter().map(|name| format!("\"{name}\"")), unmet.len());
            format!("situations that were never met: {names}; see troubleshooting.md")
        });
        let invalid = self.invalid_draws.iter().map(InvalidDraw::in_words);
        counts
            .into_iter()
            .chain(self.worklist.levels_in_words())
            .chain(rest)
            .chain(unmet)
            .chain(self.screening.sentences())
            .chain(invalid)
            .map(|line| harmless(&line))
            .collect()
    }

    /// The runs that were cut short, in words.
    pub(crate) fn cut(&self) -> &[String] {
        &self.cut
    }

    /// How much of each kind an OK does not cover.
    pub(crate) fn gap_counts(&self) -> Vec<String> {
        let counts = [
            (self.workloads_not_run.len(), "workload", "workloads"),
            (self.without_effect.len(), "fault that never had an effect", "faults that never had an effect"),
            (self.faults_not_tried.len(), "fault that was not tried", "faults that were not tried"),
            (self.invalid_draws.len(), "draw that failed to start", "draws that failed to start"),
            (self.left_out.len(), "group of faults that `all` omits", "groups of faults that `all` omits"),
            (
                self.situations_left_out.len(),
                "group of situations that need a known leader",
                "groups of situations that need a known leader",
            ),
        ];
        counts.iter().filter(|(count, ..)| *count > 0).map(|(count, one, many)| counted(count, one, many)).collect()
    }

    /// What an OK does not cover.
    fn gaps(&self) -> Vec<String> {
        let mut lines = self.items_in_words();
        lines.extend(self.worklist.mentions("HTTP/2 turn").then(|| {
            "HTTP/2 is not decoded, so faults hit whole exchanges (turns) and no error status was injected".to_owned()
        }));
        lines.extend(self.worklist.mentions("TLS turn").then(|| {
            "TLS is not decrypted, so faults hit whole exchanges (turns) and no error status was injected".to_owned()
        }));
        let lists = [
            ("workloads that were not tried", self.workloads_not_run.clone()),
            ("faults that were not tried", self.faults_not_tried.iter().cloned().collect()),
            ("faults that never had an effect", self.without_effect.iter().cloned().collect()),
        ];
        lines.extend(
            lists
                .iter()
                .filter(|(_, names)| !names.is_empty())
                .map(|(what, names)| format!("{what}: {}", names.join(", "))),
        );
        lines.extend(self.left_out.iter().map(|text| format!("`all` left out {text}")));
        lines.extend(self.situations_left_out.iter().map(|text| format!("the worklist left out {text}")));
        lines.extend(self.cut.iter().take(NAMED).map(|text| format!("cut short when the search ended: {text}")));
        lines.extend(
            self.cut.len().checked_sub(NAMED + 1).map(|more| format!("{} more were cut short; see {FILE}", more + 1)),
        );
        lines.iter().map(|line| harmless(line)).collect()
    }

    /// That of the campaign in this folder, if it is a search with any run.
    pub(crate) fn of(folder: &Path) -> Option<Self> {
        Self::read(folder).filter(|read| read.runs > 0 || !read.cut.is_empty())
    }

    /// That of the campaign in this folder, if it is a search.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_str(&read_within(folder, FILE).ok()?).ok()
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
            None if self.behaviours == 0 => "no log lines or disk calls were observed".to_owned(),
            None => format!("{all}, none of them new"),
        }];
        let until = |part: u64| (self.took_ms / PARTS).saturating_add(1).saturating_mul(part);
        let each = (1..=PARTS).map(|part| (self.new_until(until(part)) - self.new_until(until(part - 1))).to_string());
        lines.extend(
            (new > 0)
                .then(|| format!("new behaviours in each fifth of the search: {}", Vec::from_iter(each).join(", "))),
        );
        let pairs = counted(self.pairs, "pair", "pairs");
        lines.extend(
            (self.pairs > 0).then(|| {
                format!("{pairs} of scene options tried; faults targeted {} of the behaviours", self.aimed_at)
            }),
        );
        let never = [
            ("seen in earlier searches only", &self.not_seen_again),
            ("files that no targeted fault has hit", &self.files_not_hit),
        ];
        for (what, names) in never.into_iter().filter(|(_, names)| !names.is_empty()) {
            let named = Vec::from_iter(names.iter().take(NAMED).map(|name| clipped(&harmless(name), NAME_MAX)));
            let more =
                if names.len() > NAMED { format!("; {} more in {FILE}", names.len() - NAMED) } else { String::new() };
            lines.push(format!("{what}: {}{more}", named.join("; ")));
        }
        lines.extend(self.gaps());
        lines
    }

    /// For the summary.
    pub(crate) fn text(&self) -> String {
        self.sentences()
            .iter()
            .fold(self.worklist.text() + "\nexplored:\n", |text, line| text + "  " + &wrap(line, 4) + "\n")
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
                    p class="faint" { (title) "." }
                }
                ul { @for line in self.sentences() { li { (safe_text(&capitalised(&line))) "." } } }
                (self.worklist.markup())
            }
        }
    }
}

fn roughly(ms: u64) -> String {
    match ms.div_ceil(60_000) {
        minutes @ ..120 => counted(minutes, "minute", "minutes"),
        minutes => format!("{} hours", (minutes + 30) / 60),
    }
}
