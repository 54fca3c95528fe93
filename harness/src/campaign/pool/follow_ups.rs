//! Replays and shrinks new failures beside the other runs, so that a campaign that is killed leaves something to read.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::WorkerPool;
use crate::campaign::records::entry::Entry;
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
    /// The regressions that have asked for one, and whether any of them is still waiting.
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
    pub fn request(&mut self, regression: String) {
        self.is_due |= self.requested.insert(regression);
    }

    /// The allowance in a campaign with this much time in all and left, whose longest run took so long.
    fn allowance(&self, time: Option<(Duration, Duration)>, longest: Duration, pace: usize) -> Allowance {
        let half = pace.div_ceil(2);
        let Some((time, left)) = time else { return Allowance { width: half, pace, time: None } };
        let share = (time / PART).saturating_sub(self.spent);
        let at_half = share.saturating_mul(pace as u32) / half as u32;
        let (width, share) = if left < at_half { (pace, share.min(left)) } else { (half, at_half) };
        let usual = longest.saturating_mul(TRIES_MAX + SHRINKING);
        // Later failures need a share too.
        let wanted = (share / 2).clamp(usual, longest.saturating_mul(RUNS_MAX));
        Allowance { width, pace, time: Some(wanted.min(share)) }
    }
}

impl WorkerPool<'_> {
    /// Gives a follow-up its places, if one is due and may begin now. It comes before any new run.
    pub(super) fn begin_follow_up(&self) -> Option<Allowance> {
        let (mut board, pace) = (self.board(), self.pace.now());
        let has_room = !board.slots.runs.contains_key(&JOB) && !board.slots.is_reserved() && board.slots.busy() < pace;
        if !board.follow_ups.is_due || !has_room || self.is_over() {
            return None;
        }
        let time = self.time.map(|(time, _)| time).zip(self.left());
        let allowance = board.follow_ups.allowance(time, board.longest, pace);
        board.follow_ups.is_due = false;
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
            let allowance = follow_ups.allowance(time, Duration::from_secs(2), 4);
            (allowance.width, allowance.time.unwrap().as_secs())
        };
        assert_eq!(allowance(30_000, 29_000, 0), (2, 120));
        assert_eq!(allowance(200, 190, 0), (2, 50));
        assert_eq!(allowance(40, 35, 0), (2, 20));
        assert_eq!(allowance(40, 8, 0), (4, 8));
        assert_eq!(allowance(200, 100, 50), (2, 0));
    }
}
