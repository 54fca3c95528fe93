//! Measures how much memory and how many tasks (threads and processes) the host's limits leave available.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::getuid;

use super::cgroup::{Cgroups, field, read};
use super::containment::outer_proc;

/// How often the available resources are measured under a limit, and without one.
const INTERVAL_UNDER_LIMIT: Duration = Duration::from_millis(15);
const INTERVAL: Duration = Duration::from_millis(250);
/// From this `ulimit -u` on, the user's tasks are not counted.
const USER_LIMIT_MAX: u64 = 16_384;
/// The user's tasks are counted again once the host has created the remaining number of tasks, divided by this.
const RECOUNT_DIVISOR: u64 = 16;

/// A resource that runs can use up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Memory,
    Tasks,
}

impl fmt::Display for Limit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Memory => "memory",
            Self::Tasks => "threads or processes",
        })
    }
}

/// The available memory in bytes, and the available tasks; `None` if unknown or unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub memory: Option<u64>,
    pub tasks: Option<u64>,
}

/// Measures the available memory and tasks at intervals.
pub(crate) struct Meter {
    cgroups: Cgroups,
    user_limit: Option<UserLimit>,
    has_memory_limit: bool,
    next_measurement: Instant,
}

impl Meter {
    pub(crate) fn new() -> Self {
        let cgroups = Cgroups::own();
        let user_limit = UserLimit::find();
        Self { cgroups, user_limit, has_memory_limit: false, next_measurement: Instant::now() }
    }

    /// Whether a control group left less memory than the host had, at the last measurement.
    pub(crate) fn has_memory_limit(&self) -> bool {
        self.has_memory_limit
    }

    pub(crate) fn measure_if_due(&mut self) -> Option<Room> {
        (Instant::now() >= self.next_measurement).then(|| self.measure())
    }

    pub(crate) fn measure(&mut self) -> Room {
        let host_memory = memory_of_host();
        let cgroup_memory = self.cgroups.available_memory();
        self.has_memory_limit = cgroup_memory
            .is_some_and(|cgroup_memory| host_memory.is_none_or(|host_memory| cgroup_memory < host_memory));
        let user_tasks = self.user_limit.as_mut().map(UserLimit::available);
        let tasks = self.cgroups.available_tasks().into_iter().chain(user_tasks).min();

        let is_limited = self.has_memory_limit || tasks.is_some();
        self.next_measurement = Instant::now() + if is_limited { INTERVAL_UNDER_LIMIT } else { INTERVAL };
        Room { memory: host_memory.into_iter().chain(cgroup_memory).min(), tasks }
    }
}

/// The bytes that the whole host has available.
pub(super) fn memory_of_host() -> Option<u64> {
    field(&read(Path::new("/proc/meminfo")), "MemAvailable:").map(|kilobytes| kilobytes << 10)
}

/// Notices when the kernel may have refused a thread or a process.
pub(crate) struct TaskWatch {
    cgroups: Cgroups,
    /// How many tasks the control groups had refused at first, if they have a limit.
    initial_refusals: Option<u64>,
    user_limit: Option<UserLimit>,
}

impl TaskWatch {
    /// Starts watching. Returns `None` if there is no limit on tasks.
    pub(crate) fn begin() -> Option<Self> {
        let cgroups = Cgroups::own();
        let refusals = cgroups.task_limit().map(|_| cgroups.refused_tasks());
        let user_limit = UserLimit::find();
        (refusals.is_some() || user_limit.is_some()).then_some(Self { cgroups, initial_refusals: refusals, user_limit })
    }

    /// Describes the limit that was reached since the previous call, if any.
    pub(crate) fn look(&mut self) -> Option<String> {
        if self.initial_refusals.is_some_and(|earlier| self.cgroups.refused_tasks() > earlier) {
            return Some(format!("the control group's limit of {} tasks (pids.max)", self.cgroups.task_limit()?));
        }

        let limit = self.user_limit.as_mut()?;
        let earlier = limit.count;
        limit.recount_if_due();
        let was_reached = limit.count.peak_since(&earlier) >= limit.max;
        was_reached.then(|| format!("the user's limit of {} threads and processes (ulimit -u)", limit.max))
    }
}

/// `RLIMIT_NPROC`, which counts all tasks of a user.
struct UserLimit {
    max: u64,
    count: TaskCount,
    counted_at: Instant,
}

/// The tasks on the host at one time.
#[derive(Clone, Copy)]
struct TaskCount {
    user_tasks: u64,
    other_tasks: u64,
    /// How many the host had created since it booted.
    forks: u64,
}

impl UserLimit {
    /// The user's limit; `None` if it is too high to matter. It never applies to the host's root, but does to the root
    /// of a container without one.
    fn find() -> Option<Self> {
        let (max, _) = getrlimit(Resource::RLIMIT_NPROC).ok()?;
        // Only the initial user namespace maps all 2^32 - 1 ids.
        let is_host_root = || getuid().is_root() && read(Path::new("/proc/self/uid_map")).contains(" 4294967295");
        (max < USER_LIMIT_MAX && !is_host_root()).then(|| Self {
            max,
            count: TaskCount::take(),
            counted_at: Instant::now(),
        })
    }

    fn available(&mut self) -> u64 {
        self.recount_if_due();
        self.max.saturating_sub(self.count.user_tasks)
    }

    /// Counting reads every process in /proc, so it is only repeated once new tasks may have used much of what was
    /// left.
    fn recount_if_due(&mut self) {
        let left = self.max.saturating_sub(self.count.user_tasks);
        if forks().saturating_sub(self.count.forks) >= left / RECOUNT_DIVISOR || self.counted_at.elapsed() >= INTERVAL {
            self.count = TaskCount::take();
            self.counted_at = Instant::now();
        }
    }
}

impl TaskCount {
    fn take() -> Self {
        let mut count = Self { user_tasks: 0, other_tasks: 0, forks: forks() };
        let user = getuid().as_raw();
        for process in fs::read_dir(outer_proc()).into_iter().flatten().flatten() {
            let is_process = process.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok());
            if is_process && let Ok(threads) = fs::metadata(process.path().join("task")) {
                let sum = if threads.uid() == user { &mut count.user_tasks } else { &mut count.other_tasks };
                // A folder has two links, and one more for each folder in it.
                *sum += threads.nlink().saturating_sub(2);
            }
        }
        count
    }

    /// The most tasks that the user may have had since an earlier count. The kernel counts no refusals under this
    /// limit, and a program that reaches it may be gone before the next count.
    fn peak_since(&self, earlier: &Self) -> u64 {
        let new_other_tasks = self.other_tasks.saturating_sub(earlier.other_tasks);
        let new_user_tasks = self.forks.saturating_sub(earlier.forks).saturating_sub(new_other_tasks);
        self.user_tasks.max(earlier.user_tasks + new_user_tasks)
    }
}

/// How many tasks the host has created since it booted.
fn forks() -> u64 {
    field(&read(Path::new("/proc/stat")), "processes").unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::TaskCount;

    #[test]
    fn only_new_tasks_that_may_be_the_users_own_count_towards_its_limit() {
        let earlier = TaskCount { user_tasks: 150, other_tasks: 500, forks: 9_000 };
        for (what, user_tasks, other_tasks, forks, expected) in [
            ("a server starts 50 threads and crashes", 149, 500, 9_050, 200),
            ("the same while threads of others end", 149, 440, 9_050, 200),
            ("another user starts 350 threads", 150, 850, 9_350, 150),
            ("both start threads", 149, 850, 9_400, 200),
        ] {
            assert_eq!(TaskCount { user_tasks, other_tasks, forks }.peak_since(&earlier), expected, "{what}");
        }
    }
}
