//! Holds a thread of the suite after its SIGKILL until the server's data folder is back. Many suites move or remove
//! that folder before they wait for the server.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nix::libc;
use nix::unistd::Pid;

use super::stops::{Continuation, interrupt};

/// How long a killed server may take to end.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The threads of the suite that are sending SIGKILL, or are held after it.
#[derive(Default)]
pub(super) struct Killers(BTreeMap<Pid, Killer>);

struct Killer {
    since: Instant,
    /// How the thread continues, once it has stopped after its call.
    next: Option<Continuation>,
}

impl Killers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Makes a thread that is about to send SIGKILL stop after that call.
    pub(super) fn add(&mut self, thread: Pid) {
        interrupt(&[thread]);
        self.0.insert(thread, Killer { since: Instant::now(), next: None });
    }

    /// Lets a stopped thread of the suite continue, unless it has just sent SIGKILL.
    pub(crate) fn handle_stop(&mut self, thread: Pid, event: i32, next: Continuation) {
        match self.0.get_mut(&thread) {
            Some(killer) if event != libc::PTRACE_EVENT_SECCOMP => killer.next = Some(next),
            _ => next.apply(thread),
        }
    }

    /// Lets the held threads continue, and forgets those that have ended. While `is_server_dying`, a thread continues
    /// only after its timeout.
    pub(crate) fn release(&mut self, is_server_dying: bool, is_alive: impl Fn(&Pid) -> bool) {
        self.0.retain(|thread, killer| match killer.next {
            Some(next) if !is_server_dying || killer.since.elapsed() > EXIT_TIMEOUT => {
                next.apply(*thread);
                false
            }
            _ => is_alive(thread),
        });
    }
}
