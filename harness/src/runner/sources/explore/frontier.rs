//! The points that have states left, and which comes next: in the period that is furthest behind its share, one of the kind that has had
//! the least time, from the recording that has had the least time for that kind.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use temblor_workloads::plan::Call;

use super::queue::START_MS;
use super::states::{Recording, State};
use super::ways::{Ways, power};
use crate::testbed::disk::served::{Digest, Period};

/// A point has no states left if so many draws in a row have given no new one.
const MISSES_MAX: u8 = 40;
/// The most recordings that are kept: of the first start, and in all.
const FIRSTS_MAX: usize = 8;
const RECORDINGS_MAX: usize = 64;
/// After so many, a state of the first start counts as an ordinary start. It has no data and so looks cheap, but often fails to open,
/// and hundreds of them would then run for each large state.
const CHEAP_FIRST_STARTS: u64 = 50;

/// All of them.
#[derive(Debug, Default)]
pub(super) struct Frontier {
    open: BTreeMap<u64, Open>,
    kinds: BTreeMap<Arc<str>, Kind>,
    /// What the states of each period have cost.
    spent: BTreeMap<Period, u64>,
    /// The same for the kinds that end with the same call, or with a reply. A store with many files has thousands of kinds.
    groups: Vec<(String, u64)>,
    /// The system calls at which a shutdown has been crashed.
    closing_calls: Vec<Call>,
    /// How many states of a first start have been admitted.
    first_starts: u64,
}

#[derive(Debug)]
struct Open {
    recording: Arc<Recording>,
    /// How many of its points have states left, and the misses of each.
    left: usize,
    misses: Vec<u8>,
    /// For each state, with or without a new boot: the most requests that had ended when it was tried.
    seen: HashMap<(Digest, bool), usize>,
}

#[derive(Debug)]
struct Kind {
    period: Period,
    group: usize,
    call: Call,
    is_tried: bool,
    spent: u64,
    recordings: BTreeMap<u64, Queue>,
}

impl Kind {
    /// A shutdown has a small share of the time. Files with random names must not use that up before its last step is tried.
    fn is_urgent(&self, closing_calls: &[Call]) -> bool {
        self.period == Period::Closing && !closing_calls.contains(&self.call)
    }
}

/// The points of one kind in one recording.
#[derive(Debug, Default)]
struct Queue {
    spent: u64,
    /// The next draw of each. Of equal states the latest has to keep most, so it comes first.
    points: BTreeSet<(u32, Reverse<usize>)>,
}

/// A point and its next draw.
#[derive(Debug)]
pub(super) struct Draw {
    pub recording: Arc<Recording>,
    pub point: usize,
    pub number: u32,
}

/// What a draw has given.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Drawn {
    /// Whether its state has to be tried.
    pub is_new: bool,
    pub is_first_of_kind: bool,
    /// Whether it was the last of a recording that lacks no point.
    pub has_exhausted: bool,
}

impl Frontier {
    /// Adds a recording, and drops old ones if all take more than this memory, in bytes. Returns hashes of the new kinds.
    pub fn add(&mut self, recording: &Arc<Recording>, memory_max: u64) -> BTreeSet<u32> {
        let points = &recording.recorded.points.points;
        let unknown = points.iter().filter(|point| !self.kinds.contains_key(&point.kind));
        let hashes = unknown.map(|point| temblor_workloads::chance::of_bytes(point.kind.as_bytes()) as u32).collect();
        for (at, point) in points.iter().enumerate() {
            let period = recording.recorded.points.calls[point.call].progress.period.expect("a point has one");
            let new = || {
                let label = if point.follows_reply {
                    String::new()
                } else {
                    recording.recorded.points.calls[point.call].label()
                };
                let name = format!("{period:?} {label}");
                let group = self.groups.iter().position(|(its, _)| *its == name).unwrap_or_else(|| {
                    self.groups.push((name, u64::from(!point.follows_reply)));
                    self.groups.len() - 1
                });
                let call = recording.recorded.points.calls[point.call].call;
                Kind { period, group, call, is_tried: false, spent: 0, recordings: BTreeMap::new() }
            };
            let kind = self.kinds.entry(Arc::clone(&point.kind)).or_insert_with(new);
            kind.recordings.entry(recording.number).or_default().points.insert((0, Reverse(at)));
        }
        if !points.is_empty() {
            let (left, misses) = (points.len(), vec![0; points.len()]);
            // A crash that leaves the state from which the recording began has been tried.
            let ended = recording.recorded.points.calls[points[0].call].progress.ended;
            let same = recording.base.into_iter().flat_map(|(digest, is_kill)| [(digest, is_kill), (digest, true)]);
            let seen = same.map(|state| (state, ended)).collect();
            self.open.insert(recording.number, Open { recording: Arc::clone(recording), left, misses, seen });
        }
        while let Some(number) = self.surplus(memory_max) {
            self.remove(number);
        }
        hashes
    }

    fn remove(&mut self, number: u64) {
        self.open.remove(&number);
        self.kinds.values_mut().for_each(|kind| _ = kind.recordings.remove(&number));
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Takes a point out, until its draw has been [judged](Frontier::admit).
    pub fn next(&mut self) -> Option<Draw> {
        let kinds =
            self.kinds.values_mut().filter(|kind| kind.recordings.values().any(|queue| !queue.points.is_empty()));
        let kind = kinds.min_by_key(|kind| {
            (
                self.spent.get(&kind.period).copied().unwrap_or(0),
                !kind.is_urgent(&self.closing_calls),
                self.groups[kind.group].1 / 4 + kind.spent,
                self.groups[kind.group].1,
            )
        })?;
        let (recording, queue) =
            kind.recordings.iter_mut().filter(|(_, of)| !of.points.is_empty()).min_by_key(|(_, of)| of.spent)?;
        let (number, Reverse(point)) = queue.points.pop_first()?;
        Some(Draw { recording: Arc::clone(&self.open[recording].recording), point, number })
    }

    /// Takes the state of a draw with its cost, and puts its point back if that may have more.
    pub fn admit(&mut self, state: &State, digest: Digest, cost: u64, ways: Ways) -> Drawn {
        let Recording { number, recorded, .. } = &*state.recording;
        let Some(open) = self.open.get_mut(number) else { return Drawn::default() };
        let (key, ended) = ((digest, state.is_kill()), state.call().progress.ended);
        let is_new = open.seen.get(&key).is_none_or(|tried| *tried < ended);
        open.seen.extend(is_new.then_some((key, ended)));
        let misses = &mut open.misses[state.point];
        *misses = match *misses {
            // Nothing was unsynced, so nothing can be torn.
            _ if state.crash == power(0) && state.lost.is_empty() => u8::MAX,
            misses if is_new && misses < u8::MAX => 0,
            misses => misses.saturating_add(1),
        };
        let kind = self.kinds.get_mut(&recorded.points.points[state.point].kind).expect("it was added");
        let is_urgent = kind.is_urgent(&self.closing_calls);
        self.closing_calls.extend(is_urgent.then_some(kind.call));
        // Even a state that is known takes time to make.
        let (queue, cost) =
            (kind.recordings.entry(*number).or_default(), if is_new { cost } else { state.cost() / 16 });
        (kind.spent, queue.spent) = (kind.spent + cost, queue.spent + cost);
        self.groups[kind.group].1 += cost;
        let is_first_of_kind = !std::mem::replace(&mut kind.is_tried, true);
        // Service gets the largest share. A first start can have hundreds of kinds, which would crowd it out.
        let weight = if kind.period == Period::Service || is_urgent { 1 } else { 4 };
        self.first_starts += u64::from(is_new && kind.period == Period::FirstStart);
        let is_surplus = is_new && kind.period == Period::FirstStart && self.first_starts > CHEAP_FIRST_STARTS;
        *self.spent.entry(kind.period).or_default() += weight * if is_surplus { cost.max(START_MS) } else { cost };
        if state.draw + 1 < ways.first_draws() || ways.power && *misses < MISSES_MAX {
            queue.points.insert((state.draw + 1, Reverse(state.point)));
            return Drawn { is_new, is_first_of_kind, has_exhausted: false };
        }
        open.left -= 1;
        let is_over = open.left == 0;
        is_over.then(|| self.remove(*number));
        Drawn { is_new, is_first_of_kind, has_exhausted: is_over && !recorded.points.is_thinned }
    }

    /// The recording that has to go, if any: the oldest of its sort.
    fn surplus(&self, memory_max: u64) -> Option<u64> {
        let all = || self.open.values().map(|open| &open.recording);
        let of_sort =
            |is_first: bool| all().filter(move |of| of.lineage.faults.is_empty() == is_first).map(|of| of.number);
        let takes_too_much = self.open.len() > 1 && all().map(|of| of.recorded.memory).sum::<u64>() > memory_max;
        let largest = all().filter(|_| takes_too_much).max_by_key(|of| of.recorded.memory).map(|of| of.number);
        let first = of_sort(true).next().filter(|_| of_sort(true).count() > FIRSTS_MAX);
        first.or(of_sort(false).next().filter(|_| self.open.len() > RECORDINGS_MAX)).or(largest)
    }
}
