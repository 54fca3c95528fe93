//! Measures how long nodes had to wait for a processor because the host was busy.
//!
//! A node without a processor replies late, and is not to blame, but a harness that is on time does not notice this.
//! The kernel knows: `/proc/PID/task/TID/schedstat` has how long a thread ran, and how long it waited on a run queue.
//! The threads of a process may take turns, as those of Go do, so we look at all of them together.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use nix::unistd::Pid;

use crate::host::containment::Family;
use crate::host::proc_stat::ProcStat;

/// The most threads of a process to check. A node may have ten thousand, and each check takes some microseconds.
const THREADS_MAX: usize = 256;

/// A snapshot of how long the nodes' threads had run and waited for a processor.
#[derive(Clone, Debug)]
pub(crate) struct Waits {
    /// The processes that nodes were started as.
    nodes: Vec<Pid>,
    /// The times at the snapshot, by thread id in /proc.
    before: BTreeMap<i32, Times>,
    /// When the snapshot was taken.
    begun: Instant,
}

/// How long something ran, and how long it waited for a processor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Times {
    ran_ns: u64,
    waited_ns: u64,
}

impl Times {
    /// How long a process was held up during `span`, if these are the summed times of its threads. Threads can wait at
    /// the same time, so times that exceed the span are scaled down to it.
    fn held_up_ns(self, span: Duration) -> u64 {
        let wanted_ns = self.ran_ns + self.waited_ns;
        let span_ns = span.as_nanos() as u64;
        if wanted_ns <= span_ns {
            return self.waited_ns;
        }
        (u128::from(self.waited_ns) * u128::from(span_ns) / u128::from(wanted_ns)) as u64
    }
}

impl Waits {
    /// The current waiting times of these processes and their descendants. If the system does not report one, it counts
    /// as zero.
    pub(crate) fn of(nodes: impl IntoIterator<Item = Pid>) -> Self {
        let nodes: Vec<Pid> = nodes.into_iter().collect();
        let before = processes(&nodes).flat_map(threads).collect();
        Self { nodes, before, begun: Instant::now() }
    }

    /// The longest that any process of the nodes has waited since the snapshot, in ns. That includes new processes,
    /// because many nodes start their daemon later.
    pub(crate) fn longest_since_ns(&self) -> u64 {
        let span = self.begun.elapsed();
        processes(&self.nodes).map(|process| self.since(process).held_up_ns(span)).max().unwrap_or(0)
    }

    /// The time since the snapshot, in ns.
    pub(super) fn span_ns(&self) -> u64 {
        self.begun.elapsed().as_nanos() as u64
    }

    /// The processor time that the nodes had used before the snapshot.
    pub(super) fn cpu(&self) -> Duration {
        Duration::from_nanos(self.before.values().map(|times| times.ran_ns).sum())
    }

    /// Whether the nodes have run for a tenth of the time since the snapshot, or a thread is active right now.
    pub(super) fn is_busy(&self) -> bool {
        let ran_ns: u64 = processes(&self.nodes).map(|process| self.since(process).ran_ns).sum();
        ran_ns > self.span_ns() / 10 || self.before.keys().copied().any(is_active)
    }

    /// The summed times of a process's threads since the snapshot.
    fn since(&self, process: i32) -> Times {
        let mut sum = Times::default();
        for (thread, now) in threads(process) {
            let before = self.before.get(&thread).copied().unwrap_or_default();
            sum.ran_ns += now.ran_ns.saturating_sub(before.ran_ns);
            sum.waited_ns += now.waited_ns.saturating_sub(before.waited_ns);
        }
        sum
    }
}

impl Default for Waits {
    fn default() -> Self {
        Self::of([])
    }
}

/// Whether the main thread of any process of these nodes is active.
pub(super) fn has_active_process(nodes: &[Pid]) -> bool {
    processes(nodes).any(is_active)
}

/// Whether a thread is runnable or waits for a disk.
fn is_active(thread: i32) -> bool {
    ProcStat::read(format!("/proc/{thread}")).is_some_and(|stat| matches!(stat.state, b'R' | b'D'))
}

/// The ids in /proc of these processes and of their descendants.
fn processes(nodes: &[Pid]) -> impl Iterator<Item = i32> {
    let mut families = Vec::new();
    let mut alone = Vec::new();
    for pid in nodes {
        match Family::of(*pid) {
            Some(family) => families.push(family),
            None => alone.push(pid.as_raw()),
        }
    }
    Family::folders_of(&families).into_iter().chain(alone)
}

/// The total time in which some task on the host was waiting for a processor, in ns; 0 if the kernel does not count it.
pub(crate) fn cpu_pressure_ns() -> u64 {
    let text = fs::read_to_string("/proc/pressure/cpu").unwrap_or_default();
    let total_us = text.lines().next().and_then(|some| some.rsplit_once("total=")?.1.parse::<u64>().ok());
    total_us.unwrap_or(0) * 1_000
}

/// The threads of a process, with their times so far.
fn threads(pid: i32) -> impl Iterator<Item = (i32, Times)> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.take(THREADS_MAX).filter_map(|thread| {
        let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let mut times = text.split_ascii_whitespace().map_while(|time| time.parse().ok());
        let name = thread.file_name().to_str()?.parse().ok()?;
        Some((name, Times { ran_ns: times.next()?, waited_ns: times.next()? }))
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};
    use std::thread::sleep;
    use std::time::Duration;

    use nix::unistd::Pid;

    use super::{Times, Waits, cpu_pressure_ns, threads};
    use crate::host::containment::Family;

    #[test]
    fn a_process_that_is_gone_has_not_waited() {
        assert_eq!(threads(i32::MAX).count(), 0);
        assert_eq!(Waits::of([Pid::from_raw(i32::MAX)]).longest_since_ns(), 0);
    }

    #[test]
    fn a_crowd_is_counted_where_the_kernel_does() {
        let before = cpu_pressure_ns();
        assert!(cpu_pressure_ns() >= before);
        assert_eq!(before > 0, std::fs::read("/proc/pressure/cpu").is_ok());
    }

    #[test]
    fn threads_that_take_turns_hold_up_their_process_by_what_all_of_them_waited() {
        let held_up_ms = |ran: u64, waited: u64, span: u64| {
            let [ran_ns, waited_ns] = [ran, waited].map(|ms| ms * 1_000_000);
            Times { ran_ns, waited_ns }.held_up_ns(Duration::from_millis(span)) / 1_000_000
        };
        assert_eq!(held_up_ms(1_000, 7_000, 9_000), 7_000);
        // Four that are never idle, on one processor.
        assert_eq!(held_up_ms(9_000, 27_000, 9_000), 6_750);
        assert_eq!(held_up_ms(0, 0, 0), 0);
    }

    #[test]
    fn a_daemon_that_a_node_starts_later_has_waited_too() {
        let mut command = Command::new("sh");
        // Two that are never idle share one processor, so each waits half of the time.
        let busy = "read go; for one in 1 2; do taskset -c 0 sh -c 'while :; do :; done' & done; wait";
        command.args(["-c", busy]).stdin(Stdio::piped());
        let family = Family::found(&mut command);
        let mut node = command.spawn().unwrap();
        let waits = Waits::of([Pid::from_raw(node.id().cast_signed())]);
        node.stdin.take().unwrap().write_all(b"go\n").unwrap();
        let mut waited_ns = 0;
        while waited_ns <= 50_000_000 && waits.span_ns() < 30_000_000_000 {
            sleep(Duration::from_millis(100));
            waited_ns = waits.longest_since_ns();
        }
        family.end();
        node.wait().unwrap();
        assert!(waited_ns > 50_000_000, "{waited_ns}");
    }
}
