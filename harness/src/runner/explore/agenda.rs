//! What the threads of an exploration do next: mostly try states, and now and then make a new recording.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Crash, Kind};

use super::counts::Explored;
use super::frontier::{Draw, Frontier};
use super::plans::{DEPTH_MAX, Lineage};
use super::states::{Recording, State};
use super::ways::Ways;
use crate::testbed::disk::served::{Digest, Period, Progress};

/// While states are left, so many are reopened between two recordings of the first start, from a state, and with an error.
const PAUSES: [u64; 3] = [200, 20, 4];

/// The state that those threads share.
#[derive(Debug, Default)]
pub(super) struct Agenda {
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
    /// For each of the [`PAUSES`], how many states had been reopened at its beginning.
    paused_at: [u64; 3],
    /// The state from which the next recording goes on.
    base: Option<State>,
    /// The errors that have yet to be injected, and the kinds of call that have had theirs.
    errors: VecDeque<(Lineage, Progress)>,
    failed_calls: HashSet<(Period, String, &'static str)>,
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
    /// With the first start, and an error when it has got so far.
    Error(Lineage, Progress),
}

impl Agenda {
    /// `None` if it has to wait for a recording.
    pub fn next(&mut self) -> Option<Task> {
        if let Some(state) = self.again.pop() {
            return Some(Task::Reopen(Box::new(state)));
        }
        let is_idle = self.frontier.is_empty();
        let has_sources = [true, self.base.is_some(), !self.errors.is_empty()];
        let waited = |at: &usize| (self.total.reopened - self.paused_at[*at]) as f64 / PAUSES[*at] as f64;
        let sources = (0..PAUSES.len()).filter(|at| has_sources[*at] && (is_idle || waited(at) >= 1.0));
        // The first recording has to show that the system starts at all.
        let has_room = self.under_way == 0 || self.total.recordings > 0 && (is_idle || self.under_way < 2);
        let Some(at) = sources.max_by(|one, other| waited(one).total_cmp(&waited(other))).filter(|_| has_room) else {
            return self.frontier.next().map(Task::Draw);
        };
        (self.paused_at[at], self.under_way, self.begun) = (self.total.reopened, self.under_way + 1, self.begun + 1);
        self.firsts += u64::from(at == 0);
        let source = match at {
            0 => Source::First(self.firsts - 1),
            1 => Source::After(Box::new(self.base.take()?)),
            _ => self.errors.pop_front().map(|(lineage, progress)| Source::Error(lineage, progress))?,
        };
        Some(Task::Record(self.begun - 1, source))
    }

    /// Plans an error for each kind of call that is new in a recording of the first start.
    pub fn plan_errors(&mut self, recording: &Arc<Recording>, ways: Ways) {
        let Recording { lineage, recorded, .. } = &**recording;
        for call in recorded.points.calls.iter().filter(|_| lineage.faults.is_empty()) {
            let Some(period) = call.progress.period else { continue };
            let is_new = |error: &Kind| self.failed_calls.insert((period, call.label(), name_of(error)));
            let errors = ways.errors(call, lineage.name()).into_iter().filter(is_new);
            self.errors.extend(errors.map(|error| (lineage.with_error(call, error), call.progress)));
        }
    }

    /// Whether another recording has had this state of the first start.
    pub fn is_known(&mut self, state: &State, digest: Digest) -> bool {
        state.call().progress.period == Some(Period::FirstStart) && !self.unused.insert((digest, state.is_kill()))
    }

    /// Counts a state that is about to be judged.
    pub fn count(&mut self, state: &State, digest: Digest, counts: &mut Explored) {
        let (key, is_lossy) =
            (u128::from_le_bytes(*digest.first_chunk().expect("it is longer")), !state.lost.is_empty());
        let (is_new, lacked_data) = (!self.counted.contains_key(&key), self.counted.entry(key).or_default());
        counts.with_loss += u64::from(is_lossy && !std::mem::replace(lacked_data, true));
        counts.states += u64::from(is_new);
        counts.in_first_start += u64::from(is_new && state.call().progress.period == Some(Period::FirstStart));
        counts.deeper += u64::from(is_new && !state.recording.lineage.faults.is_empty());
        counts.reopened += 1;
        *counts.faults.entry(if state.is_kill() { "kill" } else { "power-failure" }.to_owned()).or_default() += 1;
    }

    /// Offers a state that has held for the next recording. Torn ones leave most to recover, and kills leave data that is still unsynced.
    pub fn offer(&mut self, state: &State) {
        let is_torn = !state.lost.is_empty() && state.crash != Crash::PowerFailure { keep_ppm: 0 };
        let is_better = is_torn || state.is_kill() && self.total.reopened.is_multiple_of(2);
        if state.recording.lineage.faults.len() < DEPTH_MAX && (self.base.is_none() || is_better) {
            self.base = Some(state.clone());
        }
    }
}
