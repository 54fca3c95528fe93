//! How busy the processors are on which this process may run.

use std::time::Instant;

use nix::sched::sched_getaffinity;
use nix::unistd::Pid;

/// The kernel counts a processor's time in so many ticks a second, on every architecture that temblor supports.
const TICKS: f64 = 100.0;

/// A moving average.
#[derive(Debug)]
pub(crate) struct Load {
    since: Instant,
    ticks: Option<u64>,
    percent: f64,
}

impl Load {
    pub(crate) fn begin() -> Self {
        Self { since: Instant::now(), ticks: busy_ticks(), percent: 50.0 }
    }

    /// The busy share lately, in percent; 100 if nobody knows. A container's quota counts as the whole.
    pub(crate) fn look(&mut self) -> u64 {
        self.percent = 0.7 * self.percent + 0.3 * self.since_last_look() as f64;
        self.percent as u64
    }

    /// The same over the whole time since it began or was last asked.
    pub(crate) fn since_last_look(&mut self) -> u64 {
        let (now, ticks) = (Instant::now(), busy_ticks());
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        let possible = (now - self.since).as_secs_f64().max(0.01) * TICKS * cores;
        let busy = ticks.zip(self.ticks).map_or(1.0, |(now, before)| now.saturating_sub(before) as f64 / possible);
        (self.since, self.ticks) = (now, ticks);
        (100.0 * busy) as u64
    }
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
