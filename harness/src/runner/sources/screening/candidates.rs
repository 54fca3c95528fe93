//! Lists the crash states of a recording for screening, and the faults that would leave each.
//!
//! A recording has [`Captured`] a node's disk calls, a copy of its disk at each crash point, and its disk at the end.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::draw::items::{CrashState, DiskSummary, Item, ItemPlanner};
use temblor_workloads::plan::{Call, Crash, IoPoint};

use super::kinds::Example;
use crate::executor::processes::Captured;
use crate::testbed::disk::served::{DiskState, RecordedCall};

/// The ways in which a write is torn at one call.
const TEARS_PER_CALL: u32 = 4;
/// The most kinds of files, and of calls with a tear, that get items.
const LISTED_MAX: usize = 100;
/// Added to an example's rank in a first start. Few systems claim to survive a crash there, so any other way to a state
/// is preferred.
const FIRST_START_PENALTY: u32 = 10_000;
/// Added to the rank of a damaged file. A node may refuse that, so a crash that leads to the same recovery says more.
const DAMAGE_PENALTY: u32 = 5_000;

/// A state that has not been made yet.
#[derive(Debug)]
pub(super) struct Candidate {
    /// The position of its crash point; `None` for the end of the recording.
    point: Option<usize>,
    pub state: CrashState,
    /// What it has in common with similar states, in any recording.
    pub class: String,
    /// The number of similar states before it in its recording.
    pub depth: u32,
}

/// The kinds of file on the recorded disk, and the first call of each kind that can tear a write.
pub(super) fn summary(captured: &Captured) -> DiskSummary {
    let files = captured.last.kinds_of_files().into_iter().take(LISTED_MAX).collect();
    let mut seen = BTreeSet::new();
    let firsts = captured
        .points
        .calls
        .iter()
        .filter(|recorded| recorded.tearable.is_some() && seen.insert((recorded.call, &recorded.pattern)));
    DiskSummary { files, tearable: firsts.take(LISTED_MAX).map(RecordedCall::point).collect() }
}

/// All crash states that the user's faults allow in the situation of this recording.
pub(super) fn list(captured: &Captured, planner: &ItemPlanner, recording: &Item) -> Vec<Candidate> {
    // Each point gets the mildest crash that is allowed, and a power failure that keeps nothing unsynced.
    let may_lose_power = planner.allows(recording, CrashState::LOSSLESS);
    let mildest = [Crash::Kill, CrashState::LOSSLESS].into_iter().find(|crash| planner.allows(recording, *crash));
    let crashes =
        Vec::from_iter(mildest.into_iter().chain(may_lose_power.then_some(Crash::PowerFailure { keep_ppm: 0 })));

    let mut all = Vec::new();
    let mut depths = BTreeMap::new();
    let mut add = |point, state, class: String| {
        let depth = *depths.entry(class.clone()).and_modify(|depth| *depth += 1).or_insert(0);
        all.push(Candidate { point, state, class, depth });
    };
    let points = || captured.points.points.iter().map(|point| (point, &captured.points.calls[point.call])).enumerate();

    // Tears come first, since the worklist tries only one of each, and has a crash at every step anyway.
    let calls =
        captured.points.calls.iter().map(|recorded| (recorded.call, &*recorded.path, recorded.tearable.is_some()));
    let of_new_files = first_tears_of_new_files(calls);
    for (index, (point, call)) in points().filter(|(_, (_, call))| may_lose_power && call.tearable.is_some()) {
        let age = if of_new_files.contains(&point.call) { "new" } else { "old" };
        for number in 0..TEARS_PER_CALL {
            add(Some(index), CrashState::torn(&call.point(), number), format!("tear {number} {age} {}", call.label()));
        }
    }

    // Then come the crashes at each point and after the last call, and the damaged files.
    for (index, (point, call)) in points() {
        for &crash in &crashes {
            add(Some(index), CrashState::AtCall { at: call.point(), crash }, format!("{crash:?} {}", point.kind));
        }
    }
    if let Some(last) = captured.points.calls.last() {
        for &crash in &crashes {
            add(None, CrashState::AtCall { at: just_after(last), crash }, format!("{crash:?} after {}", last.label()));
        }
    }
    for file in summary(captured).files {
        for state in (0..CrashState::VARIANTS).flat_map(|variant| CrashState::damages(&file, variant)) {
            if let Some(item) = planner.item_for(recording, &state) {
                add(None, state, item.text);
            }
        }
    }
    all
}

/// The position of the first call that can tear each newly created file. Such a file has no earlier content to fall
/// back on. Each call comes with its file, and whether a write can be torn there.
fn first_tears_of_new_files<'a>(calls: impl Iterator<Item = (Call, &'a str, bool)>) -> BTreeSet<usize> {
    let mut new_files = BTreeSet::new();
    let mut positions = BTreeSet::new();
    for (position, (call, path, can_tear)) in calls.enumerate() {
        if call == Call::Create {
            new_files.insert(path);
        } else if can_tear && new_files.remove(path) {
            positions.insert(position);
        }
    }
    positions
}

impl Candidate {
    /// The files of the state.
    pub(crate) fn disk(&self, captured: &Captured) -> DiskState {
        let point = self.point.map(|at| &captured.points.points[at]);
        let before = point.map_or(&captured.last, |point| &point.disk);
        match &self.state {
            CrashState::Damaged { file, .. } => before.damaged(&self.state.fault("", 0), file),
            CrashState::AtCall { at, crash: Crash::PowerFailure { keep_ppm } } => {
                let tear =
                    point.zip(at.tear).and_then(|(point, number)| captured.points.calls[point.call].tear(number));
                // With all or nothing kept, the seed decides nothing.
                before.without_power((0, 0), *keep_ppm, tear).0
            }
            _ => before.killed(),
        }
    }

    /// The faults that leave this state: a crash before its call, and one after the previous call. A rare call is a
    /// better aim than a frequent one.
    pub(super) fn examples(&self, captured: &Captured, recording: &Item) -> Vec<Example> {
        let calls = &captured.points.calls;
        let mut states = vec![self.state.clone()];
        let previous = self.point.and_then(|at| calls[..captured.points.points[at].call].last());
        if let (CrashState::AtCall { at: IoPoint { tear: None, .. }, crash }, Some(previous)) = (&self.state, previous)
        {
            states.insert(0, CrashState::AtCall { at: just_after(previous), crash: *crash });
        }

        // A lower rank is a better aim: an early occurrence of a call that is rare.
        let example = |state: CrashState| {
            let mut rank = if recording.is_of_first_start() { FIRST_START_PENALTY } else { 0 };
            if let CrashState::AtCall { at, .. } = &state {
                let alike = calls
                    .iter()
                    .filter(|recorded| recorded.call == at.call && at.file.as_deref() == Some(&*recorded.pattern));
                rank += at.nth + alike.count().max(1).ilog2();
            } else {
                rank += DAMAGE_PENALTY;
            }
            Example { situation: recording.situation.clone(), state, rank }
        };
        states.into_iter().map(example).collect()
    }
}

/// The moment just after a call.
fn just_after(call: &RecordedCall) -> IoPoint {
    let mut point = call.point();
    point.after = true;
    point
}

#[cfg(test)]
mod tests {
    use super::{Call, first_tears_of_new_files};

    #[test]
    fn only_the_first_tear_after_its_creation_is_that_of_a_new_file() {
        let calls = [
            (Call::Sync, "old", true),
            (Call::Create, "new", false),
            (Call::Write, "new", false),
            (Call::Sync, "old", true),
            (Call::Sync, "new", true),
            (Call::Sync, "new", true),
        ];
        assert_eq!(first_tears_of_new_files(calls.into_iter()), [4].into());
    }
}
