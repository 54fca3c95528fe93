//! The pace: the number of simultaneous runs.
//!
//! A harness that is late can't judge liveness. So each time it is late, there is one run less at a time; after several runs on
//! time, there is one more again. A search also adds runs while processors are idle.
//!
//! A pace that begins below the usual number also adds a run for each one that ends on time, until the first late one.

use std::sync::Mutex;

use crate::store::record::facts::RunFacts;

/// The number of consecutive runs on time after which one more is allowed.
const CALM: u32 = 6;
/// Below the first share of busy processors a search adds a run, and above the second it takes one away, in percent.
pub(crate) const IDLE: u64 = 85;
pub(crate) const FULL: u64 = 94;
/// For so many looks after a late run it adds none. Nor does it take another one away: runs side by side are late together.
const DOUBT: u32 = 20;

/// The number of simultaneous runs that the machine can handle.
#[derive(Debug)]
pub struct Pace {
    /// The usual number, and the largest one if processors are idle.
    usual: usize,
    most: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    now: usize,
    lowest: usize,
    highest: usize,
    /// The most runs that fit into the memory.
    limit: usize,
    /// For how many more looks at the processors a late run forbids more runs.
    doubt: u32,
    on_time: u32,
    is_starting: bool,
}

impl Pace {
    /// The maximum, which is also the first value.
    pub fn new(most: usize) -> Self {
        Self::growing(most, most, most)
    }

    /// One that begins with the first number, and may grow.
    pub(crate) fn growing(first: usize, usual: usize, most: usize) -> Self {
        let state = State {
            now: first,
            lowest: first,
            highest: first,
            limit: usize::MAX,
            doubt: 0,
            on_time: 0,
            is_starting: first < usual,
        };
        Self { usual, most, state: Mutex::new(state) }
    }

    /// Whether it is still on its way up to the usual number.
    pub(crate) fn is_starting(&self) -> bool {
        self.state().is_starting
    }

    /// Goes back to one run at a time, because several at once did not even start.
    pub(crate) fn restart(&self) {
        let mut state = self.state();
        *state = State { now: 1, lowest: 1, doubt: DOUBT, on_time: 0, is_starting: false, ..*state };
    }

    /// Keeps the number of runs at or below this one, until the next call.
    pub(crate) fn limit(&self, limit: usize) {
        let mut state = self.state();
        state.limit = limit;
        state.now = state.now.min(limit);
        state.lowest = state.lowest.min(state.now);
    }

    /// Takes the share of the processors that was busy lately, in percent. Call it about once a second.
    pub(crate) fn adapt(&self, busy: u64) {
        let mut state = self.state();
        state.doubt = state.doubt.saturating_sub(1);
        if busy < IDLE && state.doubt == 0 {
            state.now = (state.now + 1).min(self.most).min(state.limit);
            state.highest = state.highest.max(state.now);
        } else if busy > FULL && state.now > self.usual {
            state.now -= 1;
        }
    }

    /// Takes the number of runs that are under way. Above the usual number, the pace goes on from there, and not from a number
    /// that was allowed but never reached.
    pub(crate) fn follow(&self, running: usize) {
        let mut state = self.state();
        if state.now >= self.usual && state.doubt == 0 {
            state.now = running.clamp(self.usual, self.most).min(state.limit);
        }
    }

    /// The current number.
    pub fn now(&self) -> usize {
        self.state().now
    }

    /// The smallest and largest number so far.
    pub fn range(&self) -> (usize, usize) {
        let state = self.state();
        (state.lowest, state.highest)
    }

    /// Records the end of a run, and whether the harness was late.
    pub fn heed(&self, late: bool) {
        let mut state = self.state();
        state.is_starting &= !late && state.now < self.usual;
        if late && (1..DOUBT).contains(&state.doubt) {
            state.on_time = 0;
        } else if late {
            state.now = (state.now - 1).max(1);
            (state.lowest, state.doubt) = (state.lowest.min(state.now), DOUBT);
            state.on_time = 0;
        } else if state.on_time + 1 >= CALM || state.is_starting {
            state.now += usize::from(state.now < self.usual.min(state.limit));
            state.highest = state.highest.max(state.now);
            state.on_time = 0;
        } else {
            state.on_time += 1;
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }
}

/// The most simultaneous runs in virtual time, where they compute.
pub(crate) fn in_virtual_time() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The same on real processes, where they mostly wait.
pub(crate) fn on_processes() -> usize {
    2 * in_virtual_time()
}

/// The same before anything is known about a system. One cluster may well need two processors to start.
pub(crate) fn at_first() -> usize {
    in_virtual_time().div_ceil(2)
}

/// Whether the harness was late by a tenth of the bound, so that liveness can't be judged.
pub(crate) fn was_late(facts: &RunFacts, bound_ms: u64) -> bool {
    facts.drain_worst_lateness_us.unwrap_or(0) / 1_000 * 10 >= bound_ms
}

#[cfg(test)]
mod tests {
    use super::{CALM, Pace};

    #[test]
    fn idle_processors_get_more_runs_but_not_soon_after_a_late_one() {
        let pace = Pace::growing(4, 4, 6);
        (0..9).for_each(|_| pace.adapt(20));
        assert_eq!(pace.now(), 6);
        pace.heed(true);
        pace.adapt(20);
        pace.heed(true);
        assert_eq!(pace.now(), 5);
        (0..9).for_each(|_| pace.adapt(99));
        assert_eq!((pace.now(), pace.range()), (4, (4, 6)));
    }

    #[test]
    fn on_a_busy_host_only_runs_that_end_on_time_raise_the_pace() {
        let pace = Pace::growing(1, 4, 6);
        (0..9).for_each(|_| pace.adapt(99));
        assert_eq!(pace.now(), 1);
        (0..2).for_each(|_| pace.heed(false));
        assert_eq!(pace.now(), 3);
        pace.heed(true);
        pace.heed(false);
        assert_eq!((pace.now(), pace.range()), (2, (1, 3)));
    }

    #[test]
    fn nothing_raises_the_pace_beyond_the_memory() {
        let pace = Pace::growing(1, 4, 6);
        pace.limit(1);
        for _ in 0..2 * CALM {
            pace.heed(false);
            pace.adapt(20);
        }
        assert_eq!(pace.range(), (1, 1));

        pace.limit(3);
        (0..9).for_each(|_| pace.adapt(20));
        assert_eq!(pace.now(), 3);
    }

    #[test]
    fn lateness_slows_down_and_calm_speeds_up() {
        let pace = Pace::new(4);
        (0..9).for_each(|_| pace.heed(true));
        assert_eq!(pace.now(), 1);
        (0..CALM).for_each(|_| pace.heed(false));
        assert_eq!(pace.now(), 2);
        (0..CALM * 9).for_each(|_| pace.heed(false));
        assert_eq!((pace.now(), pace.range()), (4, (1, 4)));
    }
}
