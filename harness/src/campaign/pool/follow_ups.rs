//! Schedules the replays and the shrinking of new failures. One [`Stage`] of that work is a follow-up. Follow-ups run
//! beside the other runs, so that a campaign that is killed leaves something to read.
//!
//! A triage requests them in [`FollowUps`], which is part of the pool's shared state. The dispatcher calls
//! `begin_follow_up` before it begins a new run, and the job is `follow_up`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{PoolState, Running, WorkerPool};
use crate::campaign::records::entries::Entries;
use crate::campaign::records::record::Line;
use crate::campaign::regression::regressions::Regression;
use crate::campaign::regression::rerun::TRIES_MAX;
use crate::campaign::triage::causes::outliers;
use crate::campaign::triage::follow_up::{Stage, follow_up};
use crate::runner::engine::pool::Slot;

/// Replays, isolation and shrinking each get the campaign's time divided by this. The first two also count against the
/// time for shrinking.
const TIME_DIVISOR: u32 = 4;
/// Until a search has tried each fault at each step, a stage gets only the campaign's time divided by this, but at
/// least `EARLY_TIME_MIN`. A system with many failures would otherwise leave little time to find the others.
const EARLY_DIVISOR: u32 = 10;
const EARLY_TIME_MIN: Duration = Duration::from_secs(60);
/// Failures with wrong or lost data get the campaign's time divided by this for shrinking, even if earlier crashes have
/// used up the usual share.
const ANOMALY_DIVISOR: u32 = 8;
/// Shrinking on real processes usually takes as long as this many runs in a row.
const SHRINKING_RUNS: u32 = 12;
/// One follow-up takes at most as long as this many runs, because the next failure waits for it.
const RUNS_MAX: u32 = 60;

/// The id of a stage's job, which differs from the number of any run. Replays have their own job, so a new failure is
/// replayed while another is being shrunk.
pub(super) fn job_id(stage: Stage) -> u64 {
    match stage {
        Stage::Replay => u64::MAX,
        Stage::Isolate | Stage::ShrinkAnomalies | Stage::ShrinkOutages => u64::MAX - 1,
    }
}

pub(super) fn is_job_id(id: u64) -> bool {
    Stage::ALL.map(job_id).contains(&id)
}

/// The follow-ups that are due, and the time that they have used.
#[derive(Default)]
pub(super) struct FollowUps {
    /// The failures for which a follow-up was requested.
    requested: BTreeSet<String>,
    /// The stages that some failure is waiting for.
    due: BTreeSet<Stage>,
    /// Whether a worklist has yet to try each fault at each step.
    is_early: bool,
    /// The time that each stage has used, scaled as if it had had the whole host.
    replaying: Duration,
    isolating: Duration,
    shrinking_anomalies: Duration,
    shrinking_outages: Duration,
}

/// What one follow-up may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FollowUpBudget {
    pub stage: Stage,
    /// The number of slots.
    pub width: usize,
    /// The number of slots that the whole campaign has now.
    total_slots: usize,
    /// How long the follow-up may take; `None` if the campaign has no time limit.
    time: Option<Duration>,
}

impl FollowUps {
    /// The follow-ups at the start of an invocation. An earlier one may have left some unfinished.
    pub(super) fn after(entries: &Entries) -> Self {
        Self { due: BTreeSet::from_iter(entries.triages().next().map(|_| Stage::Replay)), ..Self::default() }
    }

    /// Makes the first stages due for a failure, unless it has been requested before.
    pub(super) fn request(&mut self, failure: String) {
        if self.requested.insert(failure) {
            // Isolation and anomalies have time of their own, even if none is left for replays.
            self.due.extend([Stage::Replay, Stage::Isolate, Stage::ShrinkAnomalies]);
        }
    }

    pub(crate) fn was_requested(&self, failure: &str) -> bool {
        self.requested.contains(failure)
    }

    /// Notes whether a worklist has yet to try each fault at each step. Once none has, the failures that lacked time
    /// get more.
    pub(crate) fn set_early(&mut self, is_early: bool) {
        if self.is_early && !is_early && !self.requested.is_empty() {
            self.due.insert(Stage::Replay);
        }
        self.is_early = is_early;
    }

    /// The time for one stage in a campaign of this length.
    fn stage_time(&self, time: Duration) -> Duration {
        if self.is_early {
            (time / EARLY_DIVISOR).max(EARLY_TIME_MIN).min(time / TIME_DIVISOR)
        } else {
            time / TIME_DIVISOR
        }
    }

    /// What a stage may use. `time` is the campaign's total and remaining time, `longest_run` the time of its longest
    /// run, and `free_slots` the number of free slots.
    fn allowance(
        &self,
        stage: Stage,
        time: Option<(Duration, Duration)>,
        longest_run: Duration,
        total_slots: usize,
        free_slots: usize,
    ) -> FollowUpBudget {
        let half_of_slots = total_slots.div_ceil(2);
        let Some((time, left)) = time else {
            return FollowUpBudget { stage, width: half_of_slots, total_slots, time: None };
        };

        // What is left of each budget, as time on all slots.
        let for_replays = self.stage_time(time).saturating_sub(self.replaying);
        let for_shrinking =
            for_replays.saturating_sub(self.isolating + self.shrinking_anomalies + self.shrinking_outages);
        let for_anomalies = (time / ANOMALY_DIVISOR).saturating_sub(self.shrinking_anomalies);
        let (share, usual_runs) = match stage {
            // A longer wait can take as long as shrinking.
            Stage::Replay => (for_replays, TRIES_MAX + SHRINKING_RUNS),
            Stage::Isolate => (self.stage_time(time).saturating_sub(self.isolating), SHRINKING_RUNS),
            Stage::ShrinkAnomalies => (for_shrinking.max(for_anomalies), SHRINKING_RUNS),
            Stage::ShrinkOutages => (for_shrinking, SHRINKING_RUNS),
        };

        // A follow-up gets half of the slots, for correspondingly longer. If the campaign would end before that, it
        // gets all free slots for the time that is left.
        let time_on_half_of_slots = share.saturating_mul(total_slots as u32) / half_of_slots as u32;
        let (width, share) = if left < time_on_half_of_slots {
            (free_slots.max(half_of_slots), left)
        } else {
            (half_of_slots, time_on_half_of_slots)
        };

        // Take half of the share, because later failures need some too. The time for the usual runs is the minimum.
        let wanted = (share / 2).clamp(longest_run.saturating_mul(usual_runs), longest_run.saturating_mul(RUNS_MAX));
        FollowUpBudget { stage, width, total_slots, time: Some(wanted.min(share)) }
    }
}

impl PoolState {
    /// Requests the isolation of each run that may fail without a fault that its failure needs, and so may have
    /// another bug.
    pub(super) fn request_outlier_isolation(&mut self) {
        for outlier in outliers(self.journal.entries()) {
            if self.follow_ups.requested.insert(format!("run {}", outlier.run.number)) {
                self.follow_ups.due.insert(Stage::Isolate);
            }
        }
    }

    /// The next stage that can begin once it has slots. Each failure is replayed and isolated before any more are
    /// shrunk.
    fn next_stage(&self) -> Option<Stage> {
        let is_running = |stage: Stage| self.running.contains_key(&job_id(stage));
        self.follow_ups.due.first().copied().filter(|stage| !is_running(*stage) && !is_running(Stage::Replay))
    }
}

impl WorkerPool<'_> {
    /// Chooses a follow-up, if one is due, and reserves its slots. It comes before any new run.
    pub(super) fn begin_follow_up(&self, total_slots: usize, free_slots: usize) -> Option<FollowUpBudget> {
        if self.is_over() {
            return None;
        }
        let mut state = self.state();
        let time = self.time_budget.map(|budget| budget.total).zip(self.time_left());
        // Isolation and shrinking share one job, which may hold slots while a replay begins.
        let shrinking_slots = state.running.get(&job_id(Stage::ShrinkOutages)).map_or(0, |running| running.slots);
        while let Some(stage) = state.next_stage() {
            state.follow_ups.due.remove(&stage);
            let mut allowance = state.follow_ups.allowance(stage, time, state.longest_run, total_slots, free_slots);
            allowance.width = allowance.width.min(total_slots.saturating_sub(shrinking_slots)).max(1);
            if allowance.time != Some(Duration::ZERO) {
                state.running.insert(job_id(stage), Running::new(allowance.width));
                return Some(allowance);
            }
        }
        None
    }

    /// Runs one stage for all failures that wait for it, and charges the time to that stage.
    pub(super) fn follow_up(
        &self,
        FollowUpBudget { stage, width, total_slots, time }: FollowUpBudget,
        slot: &Slot,
    ) -> Result<()> {
        let begun = Instant::now();
        let entries = self.state().journal.entries().clone();
        let save = |regression: Option<&Regression>, line: &Line| {
            let _lock = self.lock_regressions();
            regression.map(|regression| regression.write(&self.context.definition.regressions)).transpose()?;
            self.state().append(line)
        };
        let result = follow_up(self.context, stage, &entries, &save, time.map(|time| begun + time), &slot.pool);

        let spent = begun.elapsed() * width as u32 / total_slots as u32;
        let mut state = self.state();
        match stage {
            Stage::Replay => {
                state.follow_ups.replaying += spent;
                state.follow_ups.due.extend([Stage::Isolate, Stage::ShrinkAnomalies, Stage::ShrinkOutages]);
            }
            Stage::Isolate => state.follow_ups.isolating += spent,
            Stage::ShrinkAnomalies => state.follow_ups.shrinking_anomalies += spent,
            Stage::ShrinkOutages => state.follow_ups.shrinking_outages += spent,
        }
        state.request_outlier_isolation();
        result
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{FollowUps, Stage};

    #[test]
    fn follow_ups_share_a_quarter_of_the_machine_and_leave_some_for_later_failures() {
        let allowance = |time, left, spent| {
            let follow_ups = FollowUps { shrinking_outages: Duration::from_secs(spent), ..FollowUps::default() };
            let time = Some((Duration::from_secs(time), Duration::from_secs(left)));
            let allowance = follow_ups.allowance(Stage::ShrinkOutages, time, Duration::from_secs(2), 4, 3);
            (allowance.width, allowance.time.unwrap().as_secs())
        };
        assert_eq!(allowance(30_000, 29_000, 0), (2, 120));
        assert_eq!(allowance(200, 190, 0), (2, 50));
        assert_eq!(allowance(40, 35, 0), (2, 20));
        assert_eq!(allowance(40, 8, 0), (3, 8));
        assert_eq!(allowance(200, 100, 50), (2, 0));
    }

    #[test]
    fn replays_get_a_tenth_until_each_step_and_fault_was_tried_and_then_go_on() {
        let seconds = Duration::from_secs;
        let replays = |follow_ups: &FollowUps, time| {
            follow_ups.allowance(Stage::Replay, Some((seconds(time), seconds(time))), seconds(100), 4, 3).time.unwrap()
        };
        let mut follow_ups = FollowUps::default();
        follow_ups.set_early(true);
        follow_ups.request("a".to_owned());
        // They run on half of the jobs, so for twice as long.
        assert_eq!([100, 400, 1_000].map(|time| replays(&follow_ups, time)), [50, 120, 200].map(seconds));

        follow_ups.due.clear();
        follow_ups.set_early(false);
        assert!(follow_ups.due.contains(&Stage::Replay));
        assert_eq!(replays(&follow_ups, 1_000), seconds(500));
    }

    #[test]
    fn shrinking_crashes_does_not_use_up_the_time_for_replays_or_anomalies() {
        let seconds = Duration::from_secs;
        let follow_ups = FollowUps { replaying: seconds(10), shrinking_outages: seconds(40), ..FollowUps::default() };
        let time = |stage| follow_ups.allowance(stage, Some((seconds(200), seconds(100))), seconds(2), 4, 3).time;
        assert_eq!(
            Stage::ALL.map(time),
            [Some(seconds(40)), Some(seconds(50)), Some(seconds(25)), Some(Duration::ZERO)]
        );

        let follow_ups = FollowUps { shrinking_anomalies: seconds(25), ..follow_ups };
        let allowance =
            follow_ups.allowance(Stage::ShrinkAnomalies, Some((seconds(200), seconds(100))), seconds(2), 4, 3);
        assert_eq!(allowance.time, Some(Duration::ZERO));
    }
}
