//! Measures the load of the processors on which this process may run.

use std::time::Instant;

use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

use super::cgroup::{Cgroups, CpuQuota};

/// The unit of processor time in /proc/stat, on every architecture that temblor supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// A moving average of the processor load.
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

    /// Takes a sample, and returns the moving average in percent. Under a container's CPU quota, the load is the busy
    /// share of the processors or the used share of the quota, whichever is larger.
    pub(crate) fn look(&mut self) -> u64 {
        self.percent = 0.7 * self.percent + 0.3 * self.since_last_sample() as f64;
        self.percent as u64
    }

    /// The load since the previous sample, or since the start, in percent; 100 if /proc/stat can't be read.
    pub(crate) fn since_last_sample(&mut self) -> u64 {
        let before = std::mem::replace(self, Self { percent: self.percent, ..Self::begin() });
        let seconds = (self.since - before.since).as_secs_f64().max(0.01);

        let processor_share = match (self.ticks, before.ticks) {
            (Some(now), Some(then)) => {
                now.saturating_sub(then) as f64 / (seconds * TICKS_PER_SECOND * processors() as f64)
            }
            _ => 1.0,
        };
        let quota_share = match (self.quota, before.quota) {
            (Some(now), Some(then)) => now.used.saturating_sub(then.used).as_secs_f64() / (seconds * now.cores),
            _ => 0.0,
        };
        (100.0 * processor_share.max(quota_share)) as u64
    }
}

/// The number of processors on which this process may run, whatever its quota.
fn processors() -> usize {
    let Ok(allowed) = sched_getaffinity(Pid::from_raw(0)) else { return 1 };
    (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu) == Ok(true)).count().max(1)
}

fn busy_ticks() -> Option<u64> {
    let allowed = sched_getaffinity(Pid::from_raw(0)).ok()?;
    let text = std::fs::read_to_string("/proc/stat").ok()?;
    let busy_ticks_of_cpu = |line: &str| {
        let mut words = line.strip_prefix("cpu")?.split(' ');
        allowed.is_set(words.next()?.parse().ok()?).ok().filter(|is_allowed| *is_allowed)?;
        // The fourth and fifth numbers are idle time, and those after the eighth repeat others.
        let busy = words.take(8).enumerate().filter(|(at, _)| !matches!(at, 3 | 4));
        busy.map(|(_, ticks)| ticks.parse::<u64>().ok()).sum::<Option<u64>>()
    };
    text.lines().filter_map(busy_ticks_of_cpu).reduce(u64::saturating_add)
}
