//! The run's clock: nanoseconds since the run began, from the system's monotonic clock.

use std::time::{Duration, Instant};

/// The clock of one run. Changes of the wall clock don't affect it.
#[derive(Clone, Copy, Debug)]
pub struct RunClock {
    began: Instant,
}

impl RunClock {
    /// A clock that shows 0 now.
    pub fn start() -> Self {
        Self { began: Instant::now() }
    }

    /// A clock that shows `ns` now, to continue an earlier clock.
    pub(crate) fn start_at(ns: u64) -> Self {
        Self { began: Instant::now().checked_sub(Duration::from_nanos(ns)).expect("that one has run for so long") }
    }

    /// Nanoseconds since the run began.
    pub(crate) fn now_ns(self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// The moment at which this clock shows `ns`, for tokio's timers.
    pub(crate) fn at_ns(self, ns: u64) -> tokio::time::Instant {
        tokio::time::Instant::from_std(self.began + Duration::from_nanos(ns))
    }
}
