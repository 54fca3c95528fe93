//! The totals of a campaign's runs. `counts.json` stores them for the runs that a long journal has no lines for.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use temblor_workloads::chance::{mix, of_bytes};

use super::record::RunLine;
use super::run_groups::RunGroups;
use super::run_numbers::RunNumbers;
use crate::host::files::{read_text, replace};
use crate::host::text::counted;

/// After this many lines of runs, a journal only counts the runs that no report needs.
pub(crate) const LINES_MAX: u64 = 100_000;
pub(crate) const FILE: &str = "counts.json";
const FILE_MAX: u64 = 256 << 20;
/// No campaign makes more runs, and sums of such numbers don't overflow.
const RUNS_MAX: u64 = 1 << 40;
/// The most points in the timeline of an invocation. Beyond that, neighbours are added up.
const POINTS_MAX: usize = 4_096;

/// The sums, plan hashes and times of a set of runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Counts {
    /// The sums of the runs that are alike.
    pub groups: RunGroups,
    /// The sum of a hash of each run's number and plan.
    pub plans: u64,
    /// The timeline of each invocation, by its number.
    #[serde(rename = "sessions")]
    pub invocations: BTreeMap<usize, Timeline>,
    /// The finished runs. In the file, those with a line are among them, which keeps the ranges few.
    pub finished: RunNumbers,
}

/// When the runs of one invocation ended, in ms since it began.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Timeline {
    /// When the latest run ended.
    pub latest_ms: u64,
    /// The runs with new behaviours: the time, the number of the run, and how many.
    pub new: Vec<(u64, u64, u64)>,
}

impl Timeline {
    /// Adds up neighbouring points until there are at most [`POINTS_MAX`].
    fn thin_out(&mut self) {
        while self.new.len() > POINTS_MAX {
            self.new.sort_by_key(|(at_ms, ..)| *at_ms);
            // Points are merged in equal spans of time. Merging pairs would make the early ones ever coarser.
            let span_ms = self.new[self.new.len() - 1].0 / (POINTS_MAX as u64 / 2) + 1;
            let spans = self.new.chunk_by(|one, next| one.0 / span_ms == next.0 / span_ms);
            let sum = |span: &[(u64, u64, u64)]| {
                let (at_ms, run_number, _) = span[span.len() - 1];
                (at_ms, run_number, span.iter().map(|(.., new)| *new).fold(0, u64::saturating_add))
            };
            self.new = spans.map(sum).collect();
        }
    }
}

impl Counts {
    /// Adds a run's plan and its time.
    pub(crate) fn observe(&mut self, invocation: usize, run: &RunLine) {
        self.plans = self.plans.wrapping_add(mix(run.number, &[of_bytes(run.plan.as_bytes())]));
        let timeline = self.invocations.entry(invocation).or_default();
        timeline.latest_ms = timeline.latest_ms.max(run.at_ms);
        let new = run.reached().and_then(|reached| reached.new_behaviours).filter(|new| *new > 0);
        timeline.new.extend(new.map(|new| (timeline.latest_ms, run.number, new)));
        timeline.thin_out();
    }

    /// Adds the counts of another journal, whose invocations are numbered after the first `invocations_before`.
    pub(crate) fn add_all(&mut self, other: &Self, invocations_before: usize) {
        self.groups.add_all(&other.groups);
        self.plans = self.plans.wrapping_add(other.plans);
        self.finished.add_all(&other.finished);
        for (invocation, Timeline { latest_ms, new }) in &other.invocations {
            let timeline = self.invocations.entry(invocations_before.saturating_add(*invocation)).or_default();
            timeline.latest_ms = timeline.latest_ms.max(*latest_ms);
            timeline.new.extend(new);
            timeline.thin_out();
        }
    }

    /// Removes the counted run that has the same number as this one.
    pub(crate) fn remove(&mut self, run: &RunLine) {
        self.groups.remove_one_like(run);
        self.plans = self.plans.wrapping_sub(mix(run.number, &[of_bytes(run.plan.as_bytes())]));
    }

    /// Reads the counts beside a journal. They are empty if the journal has a line for each run.
    pub(crate) fn read(journal: &Path) -> Result<Self> {
        let path = path_beside(journal);
        let text = match read_text(&path, FILE_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.with_context(|| format!("failed to read {}", path.display()))?,
        };
        let counts: Self =
            serde_json::from_str(&text).with_context(|| format!("{}: not the counts of a campaign", path.display()))?;
        let is_plausible =
            counts.groups.runs() <= RUNS_MAX && counts.groups.iter().all(|group| group.sum.is_countable());
        ensure!(is_plausible, "{}: it counts runs that need a line of their own, or impossibly many", path.display());
        Ok(counts)
    }

    pub(crate) fn write(&self, journal: &Path) -> Result<()> {
        let path = path_beside(journal);
        let text = serde_json::to_string(self)? + "\n";
        replace(&path, text.as_bytes()).with_context(|| format!("failed to write {}", path.display()))
    }
}

fn path_beside(journal: &Path) -> PathBuf {
    journal.with_file_name(FILE)
}

/// How many runs of the campaign in this folder have no line, in a sentence; `None` if each has one.
pub(crate) fn in_words(folder: &Path) -> Option<String> {
    let runs = Counts::read(&folder.join(FILE)).ok()?.groups.runs();
    (runs > 0).then(|| {
        format!(
            "{} no line in runs.jsonl: after {LINES_MAX} runs, those that held or repeated a failure are only counted, in {FILE}",
            counted(runs, "run has", "runs have")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::{POINTS_MAX, Timeline};

    #[test]
    fn a_long_timeline_keeps_its_sums_and_its_last_run() {
        let mut timeline = Timeline::default();
        for run_number in 0..100_000 {
            timeline.new.push((run_number * 7, run_number, 2));
            timeline.thin_out();
        }
        let until = |ms| timeline.new.iter().filter(|point| point.0 < ms).map(|point| point.2).sum::<u64>();
        assert!(timeline.new.len() <= POINTS_MAX && until(70_000).abs_diff(20_000) < 400, "{}", until(70_000));
        assert_eq!((until(u64::MAX), timeline.new.last().unwrap().1), (200_000, 99_999));
    }
}
