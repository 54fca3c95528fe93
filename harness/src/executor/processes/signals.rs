//! Signals to a node's processes, and the evidence of their effect.
//!
//! A node can have more than one process: a wrapper may have moved the service to another session, and its parent may
//! be dead. So a signal goes to the whole [`Family`], the node's process and all its descendants, and each member
//! counts.
//!
//! SIGSTOP takes time: a busy process may need many milliseconds until all threads have stopped. The kernel reports
//! that (waitid with WSTOPPED, WCONTINUED; /proc for descendants), and only this report counts.

use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

use crate::host::containment::{Family, Halt};

/// How often the state of the processes is polled.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// The number of checks after which the fault counts as unverified.
const POLLS_MAX: u32 = 4_000;

/// Programs that only relay to a service that a daemon or another machine runs. Stopping them does not stop it.
const RELAYS: &[&str] =
    &["docker", "docker-compose", "podman-remote", "nerdctl", "ctr", "kubectl", "lxc", "incus", "ssh"];

/// The expected state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpectedState {
    /// All threads of the process have stopped.
    Stopped,
    /// The process runs again.
    Continued,
}

/// Sends a signal to a node's process, which leads a process group, and to all its descendants. Call this in a
/// `LocalSet`.
pub(super) fn send(pid: Pid, signal: Signal) -> nix::Result<()> {
    // This fails once the process has been reaped: its pid may then belong to anybody, and `kill_leftovers` ends its
    // descendants.
    waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT)?;

    // A family is recognized by a mark that its members inherit. A process without the mark has none.
    let family = Family::of(pid);
    // Children continue before their parents, so that no parent sees a stopped child.
    if signal == Signal::SIGCONT {
        if let Some(family) = family {
            family.signal(pid, signal);
        }
        return killpg(pid, signal);
    }

    let sent = killpg(pid, signal);
    if let Some(family) = family {
        // Members outside the process group get the signal later. Usually there are none, the search for them is slow,
        // and a fault may have to hit fifty nodes at once.
        tokio::task::spawn_local(async move { family.signal(pid, signal) });
    }
    sent
}

/// Waits until the kernel reports the change of a process and of all its descendants; `false` if it does not within two
/// seconds, or the process has ended.
pub(crate) async fn await_state(pid: Pid, change: ExpectedState) -> bool {
    let family = Family::of(pid);
    // `Halt` remembers between polls which members have stopped.
    let mut halt = family.map(|family| Halt::new(family, pid));
    let mut has_leader_changed = false;
    for _ in 0..POLLS_MAX {
        // waitid reports a change only once.
        if !has_leader_changed {
            match waitid(Id::Pid(pid), flags(change)) {
                Ok(WaitStatus::StillAlive) => {}
                Ok(_) => has_leader_changed = true,
                Err(_) => return false,
            }
        }
        if has_leader_changed {
            // Both checks also repeat the signal for the members that have not changed yet.
            let have_all_changed = match change {
                ExpectedState::Stopped => halt.as_mut().is_none_or(Halt::is_complete),
                ExpectedState::Continued => family.is_none_or(Family::goes_on),
            };
            if have_all_changed {
                return true;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// The name of a process of this node that only relays to a service somewhere else, if there is one.
pub(crate) fn relay_program(pid: Pid) -> Option<&'static str> {
    let programs = Family::of(pid)?.programs();
    RELAYS.iter().copied().find(|relay| programs.iter().any(|program| program == relay))
}

/// Kills the processes that a node has left behind, until none remains; `false` if some survive.
pub(crate) async fn kill_leftovers(family: Family) -> bool {
    for _ in 0..POLLS_MAX {
        let had_members = family.end();
        if !had_members {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

/// The flags that poll for a change. They lack WEXITED, so that another task can still reap the process.
fn flags(change: ExpectedState) -> WaitPidFlag {
    let which = match change {
        ExpectedState::Stopped => WaitPidFlag::WSTOPPED,
        ExpectedState::Continued => WaitPidFlag::WCONTINUED,
    };
    which | WaitPidFlag::WNOHANG
}

#[cfg(test)]
mod tests {
    use nix::errno::Errno;

    use super::{Pid, Signal, send};

    #[test]
    fn only_our_own_children_get_a_signal() {
        assert_eq!(send(Pid::this(), Signal::SIGCONT), Err(Errno::ECHILD));
    }
}
