//! Applies the rule for failed starts ([`Starts`]) to each system of a campaign.

use std::collections::{BTreeMap, BTreeSet};

use crate::campaign::records::entries::Runs;
use crate::campaign::records::identity::without_workload;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::settings::shard::Shard;
use crate::runner::engine::starts::{StartProblem, Starts};

/// Which runs were made, and of which cells. A streak of failed starts ends with any good run between two of them. Such
/// a run may only be part of a sum, which doesn't say where it was, so it is looked up here.
pub(super) struct Schedule<'a> {
    pub outline: &'a Outline,
    pub finished: &'a RunNumbers,
    pub shards: &'a [Shard],
}

impl Schedule<'_> {
    /// Counts the starts of a shard's runs among these, which are in the order of their numbers.
    fn starts(&self, all: &[Runs<'_>], shard: Shard) -> Starts {
        let rows = BTreeSet::from_iter(all.iter().map(|runs| self.outline.place(runs.line).0));
        let is_own =
            |run_number: u64| shard.has(run_number) && rows.contains(self.outline.cell(run_number).row.as_str());
        let mut starts = Starts::default();
        let mut last_failed: Option<u64> = None;
        for Runs { line, count } in all.iter().filter(|runs| shard.has(runs.line.number)) {
            let outcome = line.outcome();
            // Another run of these rows since the previous failed start has ended the streak.
            if outcome.never_started()
                && let Some(last) = last_failed.replace(line.number)
                && self.finished.within(last.saturating_add(1)..line.number, self.outline.cells.len()).any(is_own)
            {
                starts.end_streak();
            }
            starts.add_many(&outcome, *count);
        }
        starts
    }
}

/// The systems whose starts have a problem. A system that never started is left out, because its cells report that.
pub(super) fn start_problems(all: &[Runs<'_>], schedule: &Schedule<'_>) -> Vec<(String, StartProblem)> {
    let mut systems: BTreeMap<String, Vec<Runs<'_>>> = BTreeMap::new();
    for runs in all {
        systems.entry(without_workload(&runs.line.place().0, &runs.line.workload)).or_default().push(*runs);
    }
    let mut problems = Vec::new();
    for (system, all) in systems {
        match schedule.starts(&all, Shard::default()).problem() {
            Some(StartProblem::AllFailed) => {}
            Some(problem @ StartProblem::FailedInARow) => problems.push((system, problem)),
            // The system may fail to start for one of its workloads only, or on the machine of one shard.
            problem => {
                problems.extend(problem.map(|problem| (system.clone(), problem)));
                let mut rows: BTreeMap<String, Vec<Runs<'_>>> = BTreeMap::new();
                for runs in &all {
                    rows.entry(runs.line.place().0).or_default().push(*runs);
                }
                let of_rows = rows.into_iter().map(|(row, all)| (row, schedule.starts(&all, Shard::default())));
                let of_shards = schedule
                    .shards
                    .iter()
                    .map(|shard| (format!("{system} in shard {shard}"), schedule.starts(&all, *shard)));
                let hopeless = of_rows.chain(of_shards).filter(|(_, starts)| starts.is_hopeless());
                problems.extend(hopeless.filter_map(|(row, starts)| Some((row, starts.problem()?))));
            }
        }
    }
    problems
}
