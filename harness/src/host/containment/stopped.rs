//! Stops processes, and counts the threads that were in the middle of some work.
//!
//! A thread is idle if it slept before the stop, and was stopped in a system call that waits for an event. Both are
//! needed: a thread that another has just woken is still in its call, and one that slept may have woken since.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::libc::{self, c_long};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::ProcEntry;
use crate::host::proc_stat::ProcStat;

/// How long threads get to stop. One that takes longer counts as busy.
const STOP_LIMIT: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_micros(100);

/// The system calls in which a thread waits for input, a timer, a lock, a signal or a child.
const WAITING_CALLS: &[c_long] = &[
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_recvmmsg,
    libc::SYS_accept,
    libc::SYS_accept4,
    libc::SYS_connect,
    libc::SYS_ppoll,
    libc::SYS_pselect6,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_io_uring_enter,
    libc::SYS_futex,
    libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep,
    libc::SYS_restart_syscall,
    libc::SYS_rt_sigsuspend,
    libc::SYS_rt_sigtimedwait,
    libc::SYS_wait4,
    libc::SYS_waitid,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_poll,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_select,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_wait,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_pause,
];

/// Processes that were stopped with SIGSTOP, to count their busy threads.
pub(crate) struct StoppedProcesses {
    pub busy_threads: u64,
    /// The processes that were not stopped already, and so need SIGCONT.
    stopped: Vec<Pid>,
}

impl StoppedProcesses {
    /// Stops these processes.
    pub(crate) fn of(processes: &[ProcEntry]) -> Self {
        // In /proc, the state R is running, S sleeping, D waiting for a disk, T stopped, and Z or X dead.
        let mut busy = BTreeSet::new();
        let mut stopped = Vec::new();
        for process in processes {
            let states = Vec::from_iter(threads(process).filter_map(|thread| Some((state(&thread)?, thread))));
            if states.iter().any(|(state, _)| *state != b'T') && kill(process.pid, Signal::SIGSTOP).is_ok() {
                stopped.push(process.pid);
            }
            busy.extend(states.into_iter().filter(|(state, _)| b"RD".contains(state)).map(|(_, thread)| thread));
        }

        // Wait for each thread to stop, and look at the call that it is in.
        let deadline = Instant::now() + STOP_LIMIT;
        for thread in processes.iter().flat_map(threads) {
            // A thread that waits for a disk stops only afterwards, and the disk may be stalled.
            while state(&thread).is_some_and(|state| b"RS".contains(&state)) && Instant::now() < deadline {
                sleep(POLL_INTERVAL);
            }
            if state(&thread).is_some_and(|state| !b"ZX".contains(&state)) && !is_waiting(&thread) {
                busy.insert(thread);
            }
        }
        Self { busy_threads: busy.len() as u64, stopped }
    }

    /// Resumes the processes, children first.
    pub(crate) fn end(self) {
        for pid in self.stopped.into_iter().rev() {
            // A process that has died since needs no signal.
            let _ = kill(pid, Signal::SIGCONT);
        }
    }
}

/// The folders of a process's threads.
fn threads(process: &ProcEntry) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(format!("/proc/{}/task", process.folder)).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

fn state(thread: &Path) -> Option<u8> {
    ProcStat::read(thread).map(|stat| stat.state)
}

/// Whether a thread is in a call that waits. Returns `false` without the permission to read its current call.
fn is_waiting(thread: &Path) -> bool {
    let call = fs::read_to_string(thread.join("syscall")).unwrap_or_default();
    let number = call.split(' ').next().and_then(|number| number.parse().ok());
    number.is_some_and(|number: c_long| WAITING_CALLS.contains(&number))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use nix::unistd::Pid;

    use super::{POLL_INTERVAL, ProcEntry, StoppedProcesses, sleep, state, threads};

    /// The busy threads of a shell that runs this script, once it has begun and is in this state.
    fn busy_threads(script: &str, expected_state: u8) -> u64 {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("echo; {script}")]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();

        let pid = child.id().cast_signed();
        let process = ProcEntry { pid: Pid::from_raw(pid), folder: pid };
        while threads(&process).any(|thread| state(&thread) != Some(expected_state)) {
            sleep(POLL_INTERVAL);
        }
        let count = StoppedProcesses::of(&[process]).busy_threads;
        child.kill().unwrap();
        child.wait().unwrap();
        count
    }

    #[test]
    fn a_thread_that_computes_or_is_stuck_in_a_write_is_busy() {
        assert_eq!(busy_threads("while :; do :; done", b'R'), 1);
        assert_eq!(busy_threads("while :; do echo nobody reads this; done", b'S'), 1);
    }
}
