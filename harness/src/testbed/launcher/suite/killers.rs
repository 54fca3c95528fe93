//! Holds a thread of the suite after its SIGKILL until the server's data folder is back. Many suites move or remove that folder
//! before they wait for the server.

use std::time::{Duration, Instant};

use nix::libc;
use nix::unistd::Pid;

use super::faults::interrupt;
use super::raw;
use super::status::Status;
use super::tracer::{Next, Tracer};

/// How long a killed server may take to end.
const WAIT: Duration = Duration::from_secs(2);

pub(super) struct Killer {
    since: Instant,
    /// How it goes on, once it has stopped after its call.
    next: Option<Next>,
}

impl Tracer {
    /// Makes a thread that is about to send SIGKILL stop after that call.
    pub(super) fn note_killer(&mut self, thread: Pid) {
        if !self.loans.is_empty() {
            interrupt(&[thread]);
            self.killers.insert(thread, Killer { since: Instant::now(), next: None });
        }
    }

    /// Lets a stopped thread of the suite go on, unless it has just sent SIGKILL.
    pub(super) fn handle_suite_stop(&mut self, thread: Pid, event: i32, next: Next) {
        match self.killers.get_mut(&thread) {
            Some(killer) if event != libc::PTRACE_EVENT_SECCOMP => killer.next = Some(next),
            _ => next.apply(thread),
        }
    }

    /// Lets the held threads go on, unless a killed server still has its folder.
    pub(super) fn release_killers(&mut self) {
        if self.killers.is_empty() {
            return;
        }
        let is_killed = |process: &Pid| Status::of(*process).pending_signals() & raw::bit(libc::SIGKILL) != 0;
        let is_dying = self.servers.values().any(|it| it.folder.is_some() && it.processes.iter().all(is_killed));
        self.killers.retain(|thread, killer| match killer.next {
            Some(next) if !is_dying || killer.since.elapsed() > WAIT => {
                next.apply(*thread);
                false
            }
            _ => self.threads.contains_key(thread),
        });
    }
}
