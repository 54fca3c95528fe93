//! The processor: the number of cores, how busy they are, and how late timers are.

use std::thread;
use std::time::{Duration, Instant};

use super::{Diagnosis, ms, read};
use crate::host::text::counted;

/// The command that shows which programs use the processor.
const TOP_PROCESSES: &str = "ps -eo pcpu,pid,comm --sort=-pcpu | head";
/// The number of timers to try.
const TIMERS: usize = 50;
/// The length of each timer.
const SLEEP: Duration = Duration::from_millis(1);
/// The greatest acceptable delay of the median timer.
const LATE_MAX: Duration = Duration::from_millis(1);

/// Checks the number of cores, and whether they are free.
pub(crate) fn cores() -> Diagnosis {
    let allowed = thread::available_parallelism().map_or(1, usize::from) as u64;
    let present = count(&read("/sys/devices/system/cpu/online")).unwrap_or(allowed);
    let load = read("/proc/loadavg").split(' ').next().map(str::to_owned).unwrap_or_default();
    let found = format!("{}, load {load}", counted(allowed, "core", "cores"));
    let busy = load.split('.').next().and_then(|whole| whole.parse::<u64>().ok()).is_some_and(|load| load >= allowed);
    if busy {
        Diagnosis::limited("cores", format!("{found}: the host is busy, so faults will be late"))
            .enabled_by(TOP_PROCESSES)
    } else if allowed < present {
        Diagnosis::limited("cores", format!("{found}, out of {present} on this host"))
            .enabled_by(format!("taskset -cp 0-{} $$", present - 1))
    } else if allowed == 1 {
        Diagnosis::limited("cores", format!("{found}: the nodes and temblor must share it"))
    } else {
        Diagnosis::ok("cores", found)
    }
}

/// The number of cores in a list from the kernel: `0-3,8` has 5.
fn count(list: &str) -> Option<u64> {
    let cores_in = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        (last.parse::<u64>().ok()? + 1).checked_sub(first.parse().ok()?)
    };
    list.split(',').map(cores_in).sum()
}

/// Measures how late timers are.
pub(crate) fn timers() -> Diagnosis {
    let late = || {
        let begun = Instant::now();
        thread::sleep(SLEEP);
        begun.elapsed().saturating_sub(SLEEP)
    };
    let mut lateness: Vec<Duration> = (0..TIMERS).map(|_| late()).collect();
    lateness.sort_unstable();
    let median = lateness[TIMERS / 2];
    let worst = lateness[TIMERS - 1];
    let found = format!("late by {} typically, {} at worst", ms(median), ms(worst));
    if median <= LATE_MAX {
        Diagnosis::ok("timers", found)
    } else {
        Diagnosis::limited("timers", found).enabled_by(TOP_PROCESSES)
    }
}

#[cfg(test)]
mod tests {
    use super::count;

    #[test]
    fn cores_are_counted_from_the_kernels_list() {
        assert_eq!(["0", "0-1", "0-3,8", "0,2-3"].map(count), [1, 2, 5, 3].map(Some));
        assert_eq!(["", "x", "3-1"].map(count), [None; 3]);
    }
}
