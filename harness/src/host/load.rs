//! How busy the processors are on which this process may run.

use std::time::Instant;

use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

use super::cgroup::{Cgroups, CpuQuota};

/// The kernel counts a processor's time in so many ticks a second, on every architecture that temblor supports.
const TICKS: f64 = 100.0;

/// A moving average.
#[derive(Debug)]
pub(crate) struct Load {
    since: Instant,
    ticks: Option<u64>,
    quota: Option<CpuQuota>,
    percent: f64,
}

impl Load {
    pub(crate) fn begin() -> Self {
        Self { since: Instant::now(), ticks: busy_ticks(), quota: Cgroups::own().cpu_quota(), percent: 50.0 }
    }

    /// The busy share lately, in percent; 100 if nobody knows. With a container's quota, the larger of two shares counts:
    /// that of the processors, and that of the quota.
    pub(crate) fn look(&mut self) -> u64 {
        self.percent = 0.7 * self.percent + 0.3 * self.since_last_look() as f64;
        self.percent as u64
    }

    /// The same over the whole time since it began or was last asked.
    pub(crate) fn since_last_look(&mut self) -> u64 {
        let before = std::mem::replace(self, Self { percent: self.percent, ..Self::begin() });
        let seconds = (self.since - before.since).as_secs_f64().max(0.01);

        let of_processors = match (self.ticks, before.ticks) {
            (Some(now), Some(then)) => now.saturating_sub(then) as f64 / (seconds * TICKS * processors() as f64),
            _ => 1.0,
        };
        let of_quota = match (self.quota, before.quota) {
            (Some(now), Some(then)) => now.used.saturating_sub(then.used).as_secs_f64() / (seconds * now.cores),
            _ => 0.0,
        };
        (100.0 * of_processors.max(of_quota)) as u64
    }
}

/// The number of processors on which this process may run, whatever its quota.
fn processors() -> usize {
    let Ok(allowed) = sched_getaffinity(Pid::from_raw(0)) else { return 1 };
    (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu) == Ok(true)).count().max(1)
}

fn busy_ticks() -> Option<u64> {
    let (allowed, text) = (sched_getaffinity(Pid::from_raw(0)).ok()?, std::fs::read_to_string("/proc/stat").ok()?);
    let of_line = |line: &str| {
        let mut words = line.strip_prefix("cpu")?.split(' ');
        allowed.is_set(words.next()?.parse().ok()?).ok().filter(|is_allowed| *is_allowed)?;
        // The fourth and fifth numbers are idle time, and those after the eighth repeat others.
        let busy = words.take(8).enumerate().filter(|(at, _)| !matches!(at, 3 | 4));
        busy.map(|(_, ticks)| ticks.parse::<u64>().ok()).sum::<Option<u64>>()
    };
    text.lines().filter_map(of_line).reduce(u64::saturating_add)
}
