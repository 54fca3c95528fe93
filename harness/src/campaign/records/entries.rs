//! The content of a journal in memory: its lines, and the sums of the runs that no report needs.

use temblor_workloads::chance::{mix, of_bytes};

use super::counts::{Counts, LINES_MAX};
use super::record::{Line, RegressionLine, RunLine, TriageLine};
use crate::campaign::settings::shard::Shard;

/// The content of a journal, in a size that does not depend on the number of OK runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entries {
    lines: Vec<Line>,
    /// The numbers, plans and times of all runs, and the sums of those that are not among the lines.
    counts: Counts,
    /// The number and the plan's hash of each run, up to the most that have a line.
    plans: Vec<(u64, u64)>,
    /// How many invocations have begun, and the shard of the last one.
    invocations: usize,
    shard: Shard,
}

/// The line of one run, or the sums of many that are alike.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Runs<'a> {
    pub line: &'a RunLine,
    pub count: u64,
}

impl Entries {
    /// Adds a line. A run that no report needs is only counted.
    pub(crate) fn add(&mut self, line: Line) {
        match line {
            Line::Run(run) if run.is_countable() => {
                self.observe(&run);
                self.counts.groups.add(self.shard_of(run.number), *run);
            }
            _ => self.keep_line(line),
        }
    }

    /// Like [`Entries::add`], for a line of a file, which may have a run twice.
    pub(crate) fn add_once(&mut self, line: Line) {
        if !matches!(&line, Line::Run(run) if run.is_countable() && self.counts.finished.contains(run.number)) {
            self.add(line);
        }
    }

    fn keep_line(&mut self, line: Line) {
        match &line {
            Line::Began(began) => {
                self.invocations += 1;
                self.shard = Shard::parse(&began.shard, |_| None).unwrap_or_default();
            }
            Line::Run(run) => self.observe(run),
            _ => {}
        }
        self.lines.push(line);
    }

    /// Records a run's number, plan and time.
    fn observe(&mut self, run: &RunLine) {
        self.counts.observe(self.invocations, run);
        self.counts.finished.insert(self.shard_of(run.number), run.number);
        if (self.plans.len() as u64) < LINES_MAX {
            self.plans.push((run.number, of_bytes(run.plan.as_bytes())));
        }
    }

    /// The shard that made a run: that of the latest invocation or, in a merged journal, the whole campaign.
    pub(super) fn shard_of(&self, run_number: u64) -> Shard {
        if self.shard.has(run_number) { self.shard } else { Shard::default() }
    }

    /// How many invocations have begun.
    pub(crate) fn invocations(&self) -> usize {
        self.invocations
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(super) fn counts_mut(&mut self) -> &mut Counts {
        &mut self.counts
    }

    /// All lines but those of the runs that are only counted.
    pub(crate) fn lines(&self) -> &[Line] {
        &self.lines
    }

    /// Each run once, in the order of their numbers. A sum of runs is sorted by its first run.
    pub(crate) fn runs(&self) -> Vec<Runs<'_>> {
        let single = self.lines.iter().filter_map(|line| match line {
            Line::Run(line) => Some(Runs { line, count: 1 }),
            _ => None,
        });
        let mut all = Vec::from_iter(single);
        all.sort_by_key(|runs| runs.line.number);
        all.dedup_by_key(|runs| runs.line.number);
        all.extend(self.counts.groups.iter().map(|group| Runs { line: &group.sum, count: group.runs }));
        all.sort_by_key(|runs| runs.line.number);
        all
    }

    /// A hash over the plans of all runs, which does not depend on the order in which they ended.
    pub(crate) fn plans_hash(&self) -> u64 {
        // With too many runs to list their plans, their sum stands in.
        if total(&self.runs()) > self.plans.len() as u64 {
            return self.counts.plans;
        }
        let mut plans = self.plans.clone();
        plans.sort_by_key(|(run_number, _)| *run_number);
        plans.dedup_by_key(|(run_number, _)| *run_number);
        plans.iter().fold(0, |hash, (run_number, plan)| mix(hash, &[*run_number, *plan]))
    }

    /// The triage lines, oldest first.
    pub(crate) fn triages(&self) -> impl Iterator<Item = &TriageLine> {
        self.lines.iter().filter_map(|line| match line {
            Line::Triage(triage) => Some(triage),
            _ => None,
        })
    }

    /// The regression lines, oldest first.
    pub(crate) fn regressions(&self) -> impl Iterator<Item = &RegressionLine> {
        self.lines.iter().filter_map(|line| match line {
            Line::Regression(regression) => Some(regression),
            _ => None,
        })
    }
}

/// Keeps every line, since these are in memory anyway.
impl FromIterator<Line> for Entries {
    fn from_iter<I: IntoIterator<Item = Line>>(lines: I) -> Self {
        let mut all = Self::default();
        lines.into_iter().for_each(|line| all.keep_line(line));
        all
    }
}

/// The number of these runs.
pub(crate) fn total<'a>(all: impl IntoIterator<Item = &'a Runs<'a>>) -> u64 {
    all.into_iter().map(|runs| runs.count).fold(0, u64::saturating_add)
}
