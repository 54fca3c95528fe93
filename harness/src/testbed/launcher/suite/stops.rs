//! Stops and resumes the traced threads of a suite.

use nix::sys::ptrace;
use nix::unistd::Pid;

use crate::testbed::launcher::tracee::{keep_stopped, resume};

/// How a stopped thread continues.
#[derive(Clone, Copy)]
pub(super) enum Continuation {
    /// The thread runs, and receives this signal unless that is 0.
    Run(i32),
    /// The suite has stopped the thread, so it waits for SIGCONT.
    StayStopped,
}

impl Continuation {
    pub(super) fn apply(self, thread: Pid) {
        match self {
            Self::Run(signal) => resume(thread, signal),
            Self::StayStopped => keep_stopped(thread),
        }
    }
}

/// Makes these threads stop before they run another instruction. Some may have ended.
pub(super) fn interrupt(threads: &[Pid]) {
    threads.iter().for_each(|thread| _ = ptrace::interrupt(*thread));
}
