//! The pace: the number of simultaneous runs.
//!
//! A harness that is late can't judge liveness. So each time it is late, there is one run less at a time; after several runs on
//! time, there is one more again.

use std::sync::Mutex;

use crate::executor::processes::RunEnd;

/// The number of consecutive runs on time after which one more is allowed.
const CALM: u32 = 6;

/// The number of simultaneous runs that the machine can handle.
#[derive(Debug)]
pub struct Pace {
    most: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    now: usize,
    lowest: usize,
    on_time: u32,
}

impl Pace {
    /// The maximum, which is also the first value.
    pub fn new(most: usize) -> Self {
        Self { most, state: Mutex::new(State { now: most, lowest: most, on_time: 0 }) }
    }

    /// The current number.
    pub fn now(&self) -> usize {
        self.state().now
    }

    /// The smallest and largest number so far.
    pub fn range(&self) -> (usize, usize) {
        (self.state().lowest, self.most)
    }

    /// Records the end of a run, and whether the harness was late.
    pub fn heed(&self, late: bool) {
        let mut state = self.state();
        if late {
            state.now = (state.now - 1).max(1);
            state.lowest = state.lowest.min(state.now);
            state.on_time = 0;
        } else if state.on_time + 1 >= CALM {
            state.now = (state.now + 1).min(self.most);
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

/// Whether the harness was late by a tenth of the bound, so that liveness can't be judged.
pub(crate) fn was_late(ended: &RunEnd, bound_ms: u64) -> bool {
    ended.facts["drain_worst_lateness_us"].as_u64().unwrap_or(0) / 1_000 * 10 >= bound_ms
}

#[cfg(test)]
mod tests {
    use super::{CALM, Pace};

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
