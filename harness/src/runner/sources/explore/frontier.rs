//! The crash points that have states left to try, and which of them comes next.
//!
//! Each [`Draw`] crashes a point once, which gives a new crash state or a duplicate. Points of one [`PointKind`] have
//! the same last calls and the same [`Period`], which is what the store was doing.
//!
//! The next point comes from the period that is furthest behind its share of the time. Within that period, it is of the
//! kind that has had the least time, and from the recording that has had the least time for that kind. All times are
//! estimated costs, in ms.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use temblor_workloads::plan::Call;

use super::crash_kinds::{CrashKinds, power};
use super::states::{CrashState, Recording, START_MS, StateKey};
use crate::testbed::disk::served::{Digest, Period};

/// A point has no states left if this many draws in a row have given no new one.
const DUPLICATES_MAX: u8 = 40;
/// The most recordings from the first start that are kept.
const FROM_FIRST_START_MAX: usize = 8;
/// The most recordings that are kept in all.
const RECORDINGS_MAX: usize = 64;
/// After this many states of a first start, each counts as an ordinary start. Such a state has no data and so looks
/// cheap, but often fails to open, and hundreds of them would then run for each large state.
const CHEAP_FIRST_STARTS: u64 = 50;
/// The time outside of normal service counts this many times. A first start can have hundreds of kinds, which would
/// crowd service out.
const OTHER_PERIOD_WEIGHT: u64 = 4;
/// A kind is charged its group's time divided by this, so that a group with thousands of kinds does not take all turns.
const GROUP_DIVISOR: u64 = 4;
/// A state that turns out to be known is not reopened, but making it takes its cost divided by this.
const DUPLICATE_DIVISOR: u64 = 16;
/// The count of duplicates for a point at which nothing was unsynced, so that nothing can be torn.
const NOTHING_TO_TEAR: u8 = u8::MAX;

/// All points that have states left.
#[derive(Debug, Default)]
pub(super) struct Frontier {
    /// The recordings that have states left, by number.
    open_recordings: BTreeMap<u64, OpenRecording>,
    /// The kinds of crash point, by their names.
    kinds: BTreeMap<Arc<str>, PointKind>,
    /// What the states of each period have cost.
    spent_ms: BTreeMap<Period, u64>,
    /// The groups of similar kinds.
    groups: Vec<KindGroup>,
    /// The system calls at which a shutdown has been crashed.
    closing_calls: Vec<Call>,
    /// How many states of a first start have been admitted.
    first_starts: u64,
    /// The draws that come before all others.
    promoted: Vec<Draw>,
}

/// The kinds of one period that end with the same call, or with a reply.
#[derive(Debug)]
struct KindGroup {
    name: String,
    spent_ms: u64,
}

/// The position of a kind in the order. The fields are compared from top to bottom, and the least comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    spent_on_period: u64,
    /// Whether the kind is not urgent.
    can_wait: bool,
    spent_on_kind: u64,
    spent_on_group: u64,
}

/// A recording that has states left.
#[derive(Debug)]
struct OpenRecording {
    recording: Arc<Recording>,
    /// How many points have states left.
    /// How many points have states left.
    points_left: usize,
    /// For each point, how many draws in a row gave a known state.
    duplicates: Vec<u8>,
    /// For each state, the most requests that had ended when it was tried.
    tried_states: HashMap<StateKey, usize>,
}

/// A kind of crash point, with its points in each recording.
#[derive(Debug)]
struct PointKind {
    period: Period,
    /// The position of its group in `Frontier::groups`.
    group: usize,
    /// The system call that a crash at such a point prevents.
    call: Call,
    is_tried: bool,
    spent_ms: u64,
    /// Its points, by the numbers of their recordings.
    recordings: BTreeMap<u64, PointQueue>,
}

impl OpenRecording {
    fn new(recording: &Arc<Recording>) -> Self {
        let recorded = &recording.recorded.points;
        let mut tried_states = HashMap::new();
        // A crash that leaves the state from which the recording began has been tried.
        if let Some(base) = recording.base {
            let ended = recorded.calls[recorded.points[0].call].progress.ended;
            tried_states.insert(base, ended);
            tried_states.insert(StateKey { is_kill: true, ..base }, ended);
        }
        let points_left = recorded.points.len();
        Self { recording: Arc::clone(recording), points_left, duplicates: vec![0; points_left], tried_states }
    }

    /// Notes a drawn state. Returns whether it is new, or has to keep more requests than when it was tried.
    fn note(&mut self, state: &CrashState, digest: Digest) -> bool {
        let key = StateKey { digest, is_kill: state.is_kill() };
        let ended = state.call().progress.ended;
        let is_new = self.tried_states.get(&key).is_none_or(|tried| *tried < ended);
        if is_new {
            self.tried_states.insert(key, ended);
        }

        // If a power failure that keeps nothing unsynced has lost nothing, no later draw can give a new state.
        let duplicates = &mut self.duplicates[state.point];
        if state.crash == power(0) && state.lost.is_empty() {
            *duplicates = NOTHING_TO_TEAR;
        } else if is_new && *duplicates != NOTHING_TO_TEAR {
            *duplicates = 0;
        } else {
            *duplicates = duplicates.saturating_add(1);
        }
        is_new
    }
}

impl PointKind {
    fn has_points(&self) -> bool {
        self.recordings.values().any(|queue| !queue.points.is_empty())
    }

    /// Whether this is a kind in the shutdown, at a system call where no shutdown has been crashed yet. A shutdown has
    /// a small share of the time, and files with random names must not use that up before its last call is tried.
    fn is_urgent(&self, closing_calls: &[Call]) -> bool {
        self.period == Period::Closing && !closing_calls.contains(&self.call)
    }
}

/// The points of one kind in one recording.
#[derive(Debug, Default)]
struct PointQueue {
    spent_ms: u64,
    /// The number of the next draw and the position of each point. Later points come first: if two leave the same
    /// files, the later one has more acknowledged writes to keep.
    points: BTreeSet<(u32, Reverse<usize>)>,
}

/// A point and its next draw.
#[derive(Debug)]
pub(super) struct Draw {
    pub recording: Arc<Recording>,
    pub point: usize,
    /// The number of the draw at this point, from 0.
    pub number: u32,
}

/// What a draw has given.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DrawResult {
    /// Whether the state has to be tried.
    pub is_new: bool,
    /// Whether no point of its kind was tried before.
    pub is_first_of_kind: bool,
    /// Whether the draw was the last of a recording that has kept all its points.
    pub has_exhausted: bool,
}

impl Frontier {
    /// Adds a recording, and drops old ones if all take more than this memory, in bytes. Returns hashes of the new
    /// kinds.
    pub(super) fn add(&mut self, recording: &Arc<Recording>, memory_max: u64) -> BTreeSet<u32> {
        let points = &recording.recorded.points.points;
        let mut hashes = BTreeSet::new();
        for (point_index, point) in points.iter().enumerate() {
            if !self.kinds.contains_key(&point.kind) {
                hashes.insert(temblor_workloads::chance::of_bytes(point.kind.as_bytes()) as u32);
                self.add_kind(recording, point_index);
            }
            let kind = self.kinds.get_mut(&point.kind).expect("it was added");
            kind.recordings.entry(recording.number).or_default().points.insert((0, Reverse(point_index)));
        }
        if !points.is_empty() {
            self.open_recordings.insert(recording.number, OpenRecording::new(recording));
        }
        while let Some(number) = self.surplus(memory_max) {
            self.remove(number);
        }
        hashes
    }

    /// Adds the kind of the point at this position.
    fn add_kind(&mut self, recording: &Recording, point_index: usize) {
        let point = &recording.recorded.points.points[point_index];
        let call = &recording.disk_calls()[point.call];
        let period = call.progress.period.expect("a point has one");
        let label = if point.follows_reply { String::new() } else { call.label() };
        let name = format!("{period:?} {label}");
        let group = self.groups.iter().position(|group| group.name == name).unwrap_or(self.groups.len());
        if group == self.groups.len() {
            // Points after a reply win a tie, because a crash there can lose acknowledged data.
            self.groups.push(KindGroup { name, spent_ms: u64::from(!point.follows_reply) });
        }
        let kind =
            PointKind { period, group, call: call.call, is_tried: false, spent_ms: 0, recordings: BTreeMap::new() };
        self.kinds.insert(Arc::clone(&point.kind), kind);
    }

    fn remove(&mut self, number: u64) {
        self.open_recordings.remove(&number);
        for kind in self.kinds.values_mut() {
            kind.recordings.remove(&number);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open_recordings.is_empty()
    }

    /// Makes this point of a recording that was just added the next one.
    pub(crate) fn promote(&mut self, recording: &Arc<Recording>, point: usize) {
        let kind = self.kinds.get_mut(&recording.recorded.points.points[point].kind);
        let queue = kind.and_then(|kind| kind.recordings.get_mut(&recording.number));
        if queue.is_some_and(|queue| queue.points.remove(&(0, Reverse(point)))) {
            self.promoted.push(Draw { recording: Arc::clone(recording), point, number: 0 });
        }
    }

    /// Takes the next point out of its queue. [`Frontier::admit`] puts it back.
    pub(super) fn next(&mut self) -> Option<Draw> {
        if let Some(draw) = self.promoted.pop() {
            return Some(draw);
        }

        let kind = self.kinds.values_mut().filter(|kind| kind.has_points()).min_by_key(|kind| SortKey {
            spent_on_period: self.spent_ms.get(&kind.period).copied().unwrap_or(0),
            can_wait: !kind.is_urgent(&self.closing_calls),
            spent_on_kind: kind.spent_ms + self.groups[kind.group].spent_ms / GROUP_DIVISOR,
            spent_on_group: self.groups[kind.group].spent_ms,
        })?;
        let queues = kind.recordings.iter_mut().filter(|(_, queue)| !queue.points.is_empty());
        let (recording, queue) = queues.min_by_key(|(_, queue)| queue.spent_ms)?;
        let (number, Reverse(point)) = queue.points.pop_first()?;
        Some(Draw { recording: Arc::clone(&self.open_recordings[recording].recording), point, number })
    }

    /// Charges the cost of a drawn state, and puts its point back if the point may have more states.
    pub(crate) fn admit(&mut self, state: &CrashState, digest: Digest, cost: u64, crashes: CrashKinds) -> DrawResult {
        let Recording { number, recorded, .. } = &*state.recording;
        let Some(open) = self.open_recordings.get_mut(number) else { return DrawResult::default() };
        let is_new = open.note(state, digest);
        let cost = if is_new { cost } else { state.cost() / DUPLICATE_DIVISOR };

        // Charge the kind and its group.
        let kind = self.kinds.get_mut(&recorded.points.points[state.point].kind).expect("it was added");
        let is_first_of_kind = !kind.is_tried;
        kind.is_tried = true;
        kind.spent_ms += cost;
        self.groups[kind.group].spent_ms += cost;

        // Charge the period, with its weight.
        let mut period_cost = cost;
        if is_new && kind.period == Period::FirstStart {
            self.first_starts += 1;
            if self.first_starts > CHEAP_FIRST_STARTS {
                period_cost = cost.max(START_MS);
            }
        }
        if kind.is_urgent(&self.closing_calls) {
            self.closing_calls.push(kind.call);
        } else if kind.period != Period::Service {
            period_cost *= OTHER_PERIOD_WEIGHT;
        }
        *self.spent_ms.entry(kind.period).or_default() += period_cost;

        // Put the point back, or drop the recording after its last point.
        let queue = kind.recordings.entry(*number).or_default();
        queue.spent_ms += cost;
        let may_have_more =
            state.draw + 1 < crashes.first_draws() || crashes.power && open.duplicates[state.point] < DUPLICATES_MAX;
        if may_have_more {
            queue.points.insert((state.draw + 1, Reverse(state.point)));
        } else {
            open.points_left -= 1;
        }
        let is_over = open.points_left == 0;
        if is_over {
            self.remove(*number);
        }
        DrawResult { is_new, is_first_of_kind, has_exhausted: is_over && !recorded.points.is_thinned }
    }

    /// The recording that has to be dropped, if any: the oldest of a sort that has too many, or else the largest.
    fn surplus(&self, memory_max: u64) -> Option<u64> {
        let all = || self.open_recordings.values().map(|open| &open.recording);
        let (from_first_start, deeper): (Vec<_>, Vec<_>) =
            all().partition(|recording| recording.lineage.faults.is_empty());
        let memory: u64 = all().map(|recording| recording.recorded.memory).sum();
        let surplus = if from_first_start.len() > FROM_FIRST_START_MAX {
            from_first_start.first().copied()
        } else if self.open_recordings.len() > RECORDINGS_MAX {
            deeper.first().copied()
        } else if self.open_recordings.len() > 1 && memory > memory_max {
            all().max_by_key(|recording| recording.recorded.memory)
        } else {
            None
        };
        surplus.map(|recording| recording.number)
    }
}
