//! The environment for the processes of `lockstep`: one core per run, and the same memory addresses each time.
//!
//! A round trip over a pipe takes 8 us between two processes on the same core and twenty times as long across cores,
//! and only one process runs at a time. Randomised memory addresses could make two runs differ, so they are switched
//! off.

use std::io;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicUsize, Ordering};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::personality::{self, Persona};
use nix::unistd::Pid;

/// Keeps the calling thread and its children on one core; several threads share the cores.
#[derive(Debug)]
pub(super) struct OneCore {
    /// The cores that the thread could use before, if it is now pinned to one.
    before: Option<CpuSet>,
}

impl OneCore {
    /// Stays on one core from now on. If the system does not allow that, runs are only slower.
    pub(super) fn take() -> Self {
        static NEXT_CORE: AtomicUsize = AtomicUsize::new(0);
        let this_thread = Pid::from_raw(0);
        let Ok(before) = sched_getaffinity(this_thread) else { return Self { before: None } };
        let allowed: Vec<usize> = (0..CpuSet::count()).filter(|core| before.is_set(*core).unwrap_or(false)).collect();

        // Threads take the allowed cores in rotation.
        let nth = NEXT_CORE.fetch_add(1, Ordering::Relaxed);
        let mut one = CpuSet::new();
        let has_core = allowed.get(nth % allowed.len().max(1)).is_some_and(|core| one.set(*core).is_ok());
        let is_set = has_core && sched_setaffinity(this_thread, &one).is_ok();
        Self { before: is_set.then_some(before) }
    }
}

impl Drop for OneCore {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            // A thread that can't change its core stays there.
            let _ = sched_setaffinity(Pid::from_raw(0), before);
        }
    }
}

/// Starts a process without randomised addresses, if the system allows it.
pub(super) fn spawn(command: &mut Command) -> io::Result<Child> {
    let before = personality::get();
    if let Ok(before) = before {
        // The flag only applies to this thread, and the child inherits it.
        let _ = personality::set(before | Persona::ADDR_NO_RANDOMIZE);
    }
    let child = command.spawn();
    if let Ok(before) = before {
        let _ = personality::set(before);
    }
    child
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use nix::sched::sched_getaffinity;
    use nix::unistd::Pid;

    use super::{OneCore, spawn};

    #[test]
    fn a_thread_is_on_one_core_while_it_wants_to_be() {
        let cores = || {
            let set = sched_getaffinity(Pid::from_raw(0)).unwrap();
            (0..nix::sched::CpuSet::count()).filter(|core| set.is_set(*core).unwrap()).count()
        };
        let before = cores();
        let one = OneCore::take();
        assert_eq!(cores(), 1);
        drop(one);
        assert_eq!(cores(), before);
    }

    #[test]
    fn two_processes_have_their_stacks_at_one_address() {
        let stack = || {
            let mut command = Command::new("cat");
            let child = spawn(command.arg("/proc/self/maps").stdout(Stdio::piped())).unwrap();
            let text = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
            text.lines().find(|line| line.ends_with("[stack]")).map(str::to_owned)
        };
        let first = stack();
        assert!(first.is_some());
        assert_eq!(first, stack());
    }
}
