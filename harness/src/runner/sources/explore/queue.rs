//! What the threads of an exploration do next: mostly try states, and now and then make a new recording.

use std::collections::{HashMap, HashSet};

use temblor_workloads::plan::Crash;

use super::counts::Explored;
use super::errors::{Errors, Item};
use super::frontier::{Draw, Frontier};
use super::plans::DEPTH_MAX;
use super::states::State;
use super::ways::Ways;
use crate::testbed::disk::served::{Digest, Period};

/// About how long an ordinary start of a store takes, and one by a shortcut, in ms.
pub(super) const START_MS: u64 = 100;
pub(super) const SHORTCUT_MS: u64 = 5;
/// While states are left, they get about this time between two recordings of the first start, from a state, and with an error, in ms.
const PAUSES: [u64; 3] = [25_000, 4_000, 400];
/// The same before the long recording, and before the first few from a state.
const FIRST_PAUSES: [u64; 2] = [3_000, 600];
/// So many states count as ordinary starts, so that even a short exploration has recordings of each sort.
const EARLY: u64 = 100;

/// The state that those threads share.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    pub frontier: Frontier,
    pub total: Explored,
    /// The states that have to be tried again.
    pub again: Vec<State>,
    /// Whether the system never started, or leaves its disk alone.
    pub is_hopeless: bool,
    /// How many recordings have begun: in all, and of the first start. And how many are being made.
    begun: u64,
    firsts: u64,
    pub under_way: usize,
    /// The time of all states so far, and the same when each of the [`PAUSES`] began, in ms.
    spent: u64,
    paused_at: [u64; 3],
    /// The state from which the next recording goes on.
    base: Option<State>,
    pub errors: Errors,
    /// How many recordings from the first start have had each kind of file.
    pub first_starts_with: HashMap<String, u32>,
    /// The states of the first start, which all recordings have in common.
    unused: HashSet<(Digest, bool)>,
    /// Half the digest of each state that was counted, and whether it lacked data.
    counted: HashMap<u128, bool>,
}

/// The next piece of work.
#[derive(Debug)]
pub(super) enum Task {
    Draw(Draw),
    Reopen(Box<State>),
    /// The recording with this number.
    Record(u64, Source),
}

/// Where a recording begins.
#[derive(Debug)]
pub(super) enum Source {
    /// With the first start, as the one with this number among those.
    First(u64),
    After(Box<State>),
    Error(Box<Item>),
}

impl WorkQueue {
    /// `None` if it has to wait for a recording.
    pub fn next(&mut self, ways: Ways) -> Option<Task> {
        if let Some(state) = self.again.pop() {
            return Some(Task::Reopen(Box::new(state)));
        }
        let is_idle = self.frontier.is_empty();
        let pauses = [
            Some(if self.firsts == 1 { FIRST_PAUSES[0] } else { PAUSES[0] }),
            self.base
                .as_ref()
                .map(|_| if self.total.deeper < 4 && self.total.reopened < 20 { FIRST_PAUSES[1] } else { PAUSES[1] }),
            self.errors.is_urgent().map(|is_urgent| PAUSES[2] >> (u32::from(is_urgent) + u32::from(ways.only_errors))),
        ];
        let waits = (0..pauses.len())
            .filter_map(|at| Some((at, self.spent.saturating_sub(self.paused_at[at]) as f64 / pauses[at]? as f64)));
        let due = waits.filter(|(_, waited)| is_idle || *waited >= 1.0).max_by(|one, other| one.1.total_cmp(&other.1));
        // The first recording has to show that the system starts at all.
        let Some((at, _)) = due.filter(|_| self.under_way == 0 || self.total.recordings > 0) else {
            return self.frontier.next().map(Task::Draw);
        };
        self.spent += START_MS * u64::from(is_idle);
        (self.paused_at[at], self.under_way, self.begun) = (self.spent, self.under_way + 1, self.begun + 1);
        self.firsts += u64::from(at == 0);
        let source = match at {
            0 => Source::First(self.firsts - 1),
            1 => Source::After(Box::new(self.base.take()?)),
            _ => {
                let item = self.errors.next()?;
                // It has to make all requests before its call again.
                self.paused_at[at] += SHORTCUT_MS * item.progress.sent.saturating_sub(20) as u64;
                Source::Error(Box::new(item))
            }
        };
        Some(Task::Record(self.begun - 1, source))
    }

    /// Whether another recording has had this state of the first start.
    pub fn is_known(&mut self, state: &State, digest: Digest) -> bool {
        state.call().progress.period == Some(Period::FirstStart) && !self.unused.insert((digest, state.is_kill()))
    }

    /// Counts a state that is about to be judged, at this cost.
    pub fn count(&mut self, state: &State, digest: Digest, cost: u64, counts: &mut Explored) {
        self.spent += if self.total.reopened < EARLY { START_MS } else { cost };
        let (key, is_lossy) =
            (u128::from_le_bytes(*digest.first_chunk().expect("it is longer")), !state.lost.is_empty());
        let (is_new, lacked_data) = (!self.counted.contains_key(&key), self.counted.entry(key).or_default());
        counts.with_loss += u64::from(is_lossy && !std::mem::replace(lacked_data, true));
        counts.states += u64::from(is_new);
        counts.in_first_start += u64::from(is_new && state.call().progress.period == Some(Period::FirstStart));
        counts.deeper += u64::from(is_new && !state.recording.lineage.faults.is_empty());
        counts.reopened += 1;
        *counts.faults.entry(state.fault().to_owned()).or_default() += 1;
    }

    /// Offers a state that has held for the next recording. Torn ones leave most to recover, and kills leave data that is still unsynced.
    pub fn offer(&mut self, state: &State) {
        let is_torn = !state.lost.is_empty() && state.crash != Crash::PowerFailure { keep_ppm: 0 };
        let is_better = is_torn || state.is_kill() && self.total.reopened.is_multiple_of(2);
        // The first ones should have data to lose.
        let has_data = |of: &State| of.call().progress.ended > 0 || self.total.reopened > EARLY / 2;
        let is_better = self.base.as_ref().is_none_or(|base| (has_data(state), is_better) > (has_data(base), false));
        // A recording gets only one error, so these would keep errors from the first recoveries.
        let is_premature = state.recording.lineage.error().is_some() && self.total.reopened < EARLY / 4;
        if state.recording.lineage.faults.len() < DEPTH_MAX
            && !is_premature
            && state.period() != Period::Closing
            && is_better
        {
            self.base = Some(state.clone());
        }
    }
}
