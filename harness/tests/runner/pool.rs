//! When a test may start. Like `make -l`, the pool adds one while the run queue is short, so sleeping tests overlap and computing ones don't.

use std::sync::{Condvar, LazyLock, Mutex};
use std::time::Duration;
use std::{fs, thread};

/// The most tests at a time, and how many run however busy the machine is, for each core.
const WIDTH_MAX: usize = 16;
const WIDTH_MIN: usize = 2;
/// No test starts while our runnable threads exceed this number for each core.
const QUEUE_MAX: f64 = 1.5;
/// The interval between samples of the run queue, and the weight of each in the average.
const SAMPLING: Duration = Duration::from_millis(20);
const WEIGHT: f64 = 0.2;

static CORES: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(2, usize::from));

#[derive(Default)]
pub(super) struct Pool {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Tests start in the order in which they ask.
    tickets: usize,
    started: usize,
    running: usize,
    is_exclusive: bool,
    /// The runnable threads of other programs before the first test, and the moving average of ours.
    foreign: f64,
    queue: f64,
}

/// A place in the pool, until it is dropped.
pub(super) struct Turn<'a>(&'a Pool);

impl Pool {
    pub(super) fn width_max() -> usize {
        WIDTH_MAX * *CORES
    }

    pub(super) fn enter(&self) -> Turn<'_> {
        self.enter_when(|state| {
            state.queue += WEIGHT * ((runnable() - state.foreign).max(0.0) - state.queue);
            let has_room = state.running < WIDTH_MIN * *CORES || state.queue < QUEUE_MAX * *CORES as f64;
            // The samples don't show the new test yet.
            state.queue += f64::from(u8::from(has_room));
            has_room
        })
    }

    pub(super) fn enter_alone(&self) -> Turn<'_> {
        self.enter_when(|state| {
            state.is_exclusive = state.running == 0;
            state.is_exclusive
        })
    }

    /// Enters alone once no other test runs or waits. Emptying the pool earlier would leave the cores idle.
    pub(super) fn enter_last(&self) -> Turn<'_> {
        loop {
            thread::sleep(10 * SAMPLING);
            let state = self.state.lock().unwrap();
            if state.running == 0 && state.started == state.tickets {
                break;
            }
        }
        self.enter_alone()
    }

    fn enter_when(&self, admits: impl Fn(&mut State) -> bool) -> Turn<'_> {
        let mut state = self.state.lock().unwrap();
        let ticket = state.tickets;
        state.tickets += 1;
        if ticket == 0 {
            state.foreign = (0..10).inspect(|_| thread::sleep(SAMPLING)).map(|_| runnable()).fold(f64::MAX, f64::min);
        }
        state = self.changed.wait_while(state, |state| state.started < ticket).unwrap();
        loop {
            // This also lets the other waiting threads fall asleep again, which would count as load.
            drop(state);
            thread::sleep(SAMPLING);
            state = self.state.lock().unwrap();
            if !state.is_exclusive && admits(&mut state) {
                break;
            }
        }
        state.started += 1;
        state.running += 1;
        self.changed.notify_all();
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock().unwrap();
        (state.running, state.is_exclusive) = (state.running - 1, false);
    }
}

/// How many threads run or wait for a core, except this one.
fn runnable() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").expect("these tests need /proc");
    let count = text.split([' ', '/']).nth(3).and_then(|count| count.parse::<f64>().ok());
    count.expect("the fourth field is running/all") - 1.0
}
