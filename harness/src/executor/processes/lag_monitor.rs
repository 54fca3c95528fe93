//! Measures how late the controller's timers fire.
//!
//! A controller that gets no CPU time must not blame a node for being late. So it sets a timer every few milliseconds
//! and records the delays. Liveness is only judged if these were small.

use std::cell::Cell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::host::clock::RunClock;

/// The interval of the timer.
const INTERVAL: Duration = Duration::from_millis(5);

/// The largest delay seen since the last reset.
#[derive(Clone, Debug)]
pub(super) struct LagMonitor {
    clock: RunClock,
    worst_ns: Rc<Cell<u64>>,
    /// When the timer is next due, in ns.
    due_ns: Rc<Cell<u64>>,
}

impl LagMonitor {
    /// Starts the timer on the current `LocalSet`, until the lag monitor and all its clones are dropped.
    pub(super) fn start(clock: RunClock) -> Self {
        let lag_monitor = Self { clock, worst_ns: Rc::default(), due_ns: Rc::new(Cell::new(u64::MAX)) };
        tokio::task::spawn_local(measure(clock, Rc::downgrade(&lag_monitor.worst_ns), Rc::clone(&lag_monitor.due_ns)));
        lag_monitor
    }

    /// Resets the delays.
    pub(super) fn reset(&self) {
        self.worst_ns.set(0);
    }

    /// The largest delay since the last reset, in ns. A timer that is overdue right now counts too.
    pub(crate) fn worst_ns(&self) -> u64 {
        self.worst_ns.get().max(self.clock.now_ns().saturating_sub(self.due_ns.get()))
    }
}
/// Sleeps for one interval after another and records how late it wakes, as long as a monitor holds `worst_ns`.
async fn measure(clock: RunClock, worst_ns: Weak<Cell<u64>>, due_ns: Rc<Cell<u64>>) {
    while worst_ns.strong_count() > 0 {
        due_ns.set(clock.now_ns() + INTERVAL.as_nanos() as u64);
        tokio::time::sleep(INTERVAL).await;

        let late_ns = clock.now_ns().saturating_sub(due_ns.get());
        if let Some(worst_ns) = worst_ns.upgrade() {
            worst_ns.set(worst_ns.get().max(late_ns));
        }
    }
}
