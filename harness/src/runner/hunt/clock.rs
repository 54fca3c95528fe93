//! The clock of a search. If all nodes are in this process, it shows processor time, so the host's load does not
//! matter.

use std::fmt;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

use crate::config::options::Executor;
use crate::host::text::seconds;

/// The duration of a search.
pub enum SearchClock {
    /// The processor time of this process or thread; the second field is its value at the beginning.
    Processor(UsageWho, Duration),
    /// The time of day at the beginning.
    Wall(Instant),
}

impl SearchClock {
    /// Starts the clock.
    pub fn begin(executor: Executor, who: UsageWho) -> Self {
        if executor == Executor::Sim { Self::Processor(who, processor_time(who)) } else { Self::Wall(Instant::now()) }
    }

    /// The time since the clock was started.
    pub fn spent(&self) -> Duration {
        match self {
            Self::Processor(who, before) => processor_time(*who).saturating_sub(*before),
            Self::Wall(begun) => begun.elapsed(),
        }
    }
}

impl fmt::Display for SearchClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = seconds(self.spent().as_micros() as u64 / 10_000 * 10_000);
        let what = if matches!(self, Self::Processor(..)) { " of CPU time" } else { "" };
        write!(f, "{time} s{what}")
    }
}

/// The processor time so far; zero if the kernel does not report it.
fn processor_time(who: UsageWho) -> Duration {
    let parts = getrusage(who).map(|usage| [usage.user_time(), usage.system_time()]);
    let us = parts.map_or(0, |parts| parts.iter().map(|part| part.num_microseconds()).sum::<i64>());
    Duration::from_micros(us.unsigned_abs())
}
