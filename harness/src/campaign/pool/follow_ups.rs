//! Replays and shrinks new failures beside the other runs, so that a campaign that is killed leaves something to read.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{Board, WorkerPool};
use crate::campaign::records::entry::{Entries, Entry};
use crate::campaign::regression::regressions::Regression;
use crate::campaign::regression::rerun::TRIES_MAX;
use crate::campaign::triage::follow_up::follow_up;

/// Takes the place of a run's number.
pub(super) const JOB: u64 = u64::MAX;
/// Follow-ups get at most this part of a campaign.
const PART: u32 = 4;
/// Shrinking on real processes usually takes as long as so many runs in a row. The next failure waits for at most the second number.
const SHRINKING: u32 = 12;
const RUNS_MAX: u32 = 60;

#[derive(Default)]
pub(super) struct FollowUps {
    /// The failures that have asked for one, and whether any of them is still waiting.
    requested: BTreeSet<String>,
    is_due: bool,
    /// Their time so far, as if each had had the whole machine.
    spent: Duration,
}

/// What one follow-up may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Allowance {
    width: usize,
    /// The number of all runs at once.
    pace: usize,
    time: Option<Duration>,
}

impl FollowUps {
    /// Those of a session. An earlier one may have left some unfinished.
    pub fn after(entries: &Entries) -> Self {
        Self { is_due: entries.triages().next().is_some(), ..Self::default() }
    }

    pub fn request(&mut self, failure: String) {
        self.is_due |= self.requested.insert(failure);
    }

    pub fn was_requested(&self, failure: &str) -> bool {
        self.requested.contains(failure)
    }

    /// The allowance in a campaign with this much time in all and left, whose longest run took so long, if so many places are free.
    fn allowance(&self, time: Option<(Duration, Duration)>, longest: Duration, pace: usize, free: usize) -> Allowance {
        let half = pace.div_ceil(2);
        let Some((time, left)) = time else { return Allowance { width: half, pace, time: None } };
        let share = (time / PART).saturating_sub(self.spent);
        let at_half = share.saturating_mul(pace as u32) / half as u32;
        let (width, share) = if left < at_half { (free.max(half), left) } else { (half, at_half) };
        let usual = longest.saturating_mul(TRIES_MAX + SHRINKING);
        // Later failures need a share too.
        let wanted = (share / 2).clamp(usual, longest.saturating_mul(RUNS_MAX));
        Allowance { width, pace, time: Some(wanted.min(share)) }
    }
}

impl Board {
    /// Whether the places of runs that end go to a follow-up.
    pub(super) fn awaits_follow_up(&self) -> bool {
        self.follow_ups.is_due && !self.slots.runs.contains_key(&JOB)
    }
}

impl WorkerPool<'_> {
    /// Gives a follow-up its places, if one is due and may begin now. It comes before any new run.
    pub(super) fn begin_follow_up(&self) -> Option<Allowance> {
        let (mut board, pace) = (self.board(), self.pace.now());
        if !board.awaits_follow_up() || board.slots.is_reserved() || self.is_over() {
            return None;
        }
        let time = self.time.map(|(time, _)| time).zip(self.left());
        let free = pace.saturating_sub(board.slots.busy());
        let allowance = board.follow_ups.allowance(time, board.longest, pace, free);
        let has_time = allowance.time != Some(Duration::ZERO);
        board.follow_ups.is_due = has_time && free < allowance.width;
        if !has_time || free < allowance.width {
            return None;
        }
        board.slots.take(JOB, false);
        board.slots.of(JOB).places = allowance.width;
        Some(allowance)
    }

    pub(super) fn follow_up(&self, Allowance { width, pace, time }: Allowance) -> Result<()> {
        let (begun, entries) = (Instant::now(), self.board().journal.entries().clone());
        let save = |regression: &Regression, entry: &Entry| {
            let mut board = self.board();
            regression.write(&self.context.definition.regressions)?;
            board.append(entry)
        };
        let result = follow_up(self.context, &entries, &save, time.map(|time| begun + time), width);
        self.board().follow_ups.spent += begun.elapsed() * width as u32 / pace as u32;
        result
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::FollowUps;

    #[test]
    fn follow_ups_share_a_quarter_of_the_machine_and_leave_some_for_later_failures() {
        let allowance = |time, left, spent| {
            let follow_ups = FollowUps { spent: Duration::from_secs(spent), ..FollowUps::default() };
            let time = Some((Duration::from_secs(time), Duration::from_secs(left)));
            let allowance = follow_ups.allowance(time, Duration::from_secs(2), 4, 3);
            (allowance.width, allowance.time.unwrap().as_secs())
        };
        assert_eq!(allowance(30_000, 29_000, 0), (2, 120));
        assert_eq!(allowance(200, 190, 0), (2, 50));
        assert_eq!(allowance(40, 35, 0), (2, 20));
        assert_eq!(allowance(40, 8, 0), (3, 8));
        assert_eq!(allowance(200, 100, 50), (2, 0));
    }
}
