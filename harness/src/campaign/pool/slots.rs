//! The runs that are under way: how many places they take, and how the end of a search stops them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::follow_ups;
use crate::campaign::triage::follow_up::Stage;
use crate::executor::processes::Interrupts;

/// A run hangs if it takes twice as long as expected, and this much more.
const SLACK: Duration = Duration::from_secs(2);

/// The runs, by their numbers.
#[derive(Default)]
pub(super) struct Slots {
    pub runs: BTreeMap<u64, Slot>,
    /// Whether processors are idle. On a busy machine, a slow run does not hang.
    pub is_idle: bool,
    /// Whether no further run fits into the memory.
    pub lacks_memory: bool,
}

pub(super) struct Slot {
    pub begun: Instant,
    /// How many runs it has at once.
    pub places: usize,
    pub expected: Option<Duration>,
    /// Whether it is the first run of its system, and whether it repeats one that was undecided.
    pub is_first: bool,
    pub is_repeated: bool,
    pub company: Company,
    /// Whether it may go on after the deadline, and the longest that it may then take.
    pub needs_verdict: bool,
    pub patience: Duration,
    pub interrupts: Interrupts,
}

/// Whether a run shares the host with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Company {
    Any,
    /// It waits until the others have ended.
    Waiting,
    Alone,
}

impl Slots {
    /// Whether a run wants the host for itself, so that no other may begin. A follow-up may take long, so others go on beside that.
    pub fn is_reserved(&self) -> bool {
        !self.runs.keys().copied().any(follow_ups::is_job)
            && self.runs.values().any(|slot| slot.company != Company::Any)
    }

    /// Whether nothing is under way but runs that wait, of which `k` is the first.
    pub fn is_free_for(&self, k: u64) -> bool {
        self.runs.iter().all(|(other, slot)| slot.company == Company::Waiting && *other >= k)
    }

    pub fn take(&mut self, k: u64, is_first: bool) {
        let interrupts = Interrupts::none();
        self.runs.insert(
            k,
            Slot {
                begun: Instant::now(),
                places: 1,
                expected: None,
                is_first,
                is_repeated: false,
                company: Company::Any,
                needs_verdict: false,
                patience: Duration::ZERO,
                interrupts,
            },
        );
    }

    pub fn of(&mut self, k: u64) -> &mut Slot {
        self.runs.get_mut(&k).expect("the run is under way")
    }

    /// The number of runs that don't hang.
    pub fn busy(&self) -> usize {
        let hangs = |slot: &&Slot| {
            self.is_idle && slot.expected.is_some_and(|expected| slot.begun.elapsed() > 2 * expected + SLACK)
        };
        self.runs.values().filter(|slot| !hangs(slot)).map(|slot| slot.places).sum()
    }

    /// The places that stay taken until shrinking ends: its own, and those of runs that wait to be alone.
    pub fn held_by_shrinking(&self) -> usize {
        let waiting = self.runs.values().filter(|slot| slot.company == Company::Waiting).count();
        self.runs.get(&follow_ups::job(Stage::ShrinkOutages)).map_or(0, |slot| slot.places + waiting)
    }

    pub fn has_repetition(&self) -> bool {
        self.runs.values().any(|slot| slot.is_repeated)
    }

    /// How many runs may be busy at this pace.
    pub fn limit(&self, pace: usize) -> usize {
        if self.has_repetition() { (pace * 2 / 3).max(1) } else { pace }
    }
}
