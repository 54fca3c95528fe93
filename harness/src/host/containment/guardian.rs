//! The reaper as a guardian: a child subreaper, for systems that refuse namespaces.
//!
//! A process whose parent dies becomes the child of the nearest subreaper above it, whatever its session or group. So
//! everything that is left of the controller becomes a child of the guardian (prctl(2), PR_SET_CHILD_SUBREAPER). The
//! outer process is a subreaper too, and takes over if the guardian is killed.

use std::fs;

use nix::sys::prctl;
use nix::unistd::{Pid, getpid, setsid};

use super::error::Unavailable;
use super::{orphans, process};

/// Makes the outer process a subreaper until it is dropped, in case the guardian is killed.
#[derive(Debug)]
pub(super) struct BackupReaper {
    existing_children: Vec<Pid>,
    was_subreaper: bool,
}

impl BackupReaper {
    /// Makes this process the backup. Its current children belong to others, and will be spared.
    pub(super) fn new() -> Result<Self, Unavailable> {
        let existing_children =
            orphans::children().map_err(|error| Unavailable::because("failed to read /proc", error))?;
        let failed = |error| Unavailable::because("failed to become a subreaper", error);
        let was_subreaper = prctl::get_child_subreaper().map_err(failed)?;
        prctl::set_child_subreaper(true).map_err(failed)?;
        Ok(Self { existing_children, was_subreaper })
    }

    /// Ends the processes of a killed guardian, which are now children of this process.
    pub(crate) fn take_over(self) {
        orphans::sweep(&self.existing_children);
    }
}

impl Drop for BackupReaper {
    fn drop(&mut self) {
        // The same call has succeeded before.
        let _ = prctl::set_child_subreaper(self.was_subreaper);
    }
}

/// Forks the guardian. Returns its pid, or `None` in the guardian itself.
pub(super) fn fork() -> Result<Option<Pid>, Unavailable> {
    check_proc()?;
    process::fork().map_err(|error| Unavailable::because("failed to fork", error))
}

/// Makes this process a guardian.
pub(super) fn set_up() -> Result<(), Unavailable> {
    let failed = |error| Unavailable::because("failed to become a guardian", error);
    prctl::set_name(c"temblor-guard").map_err(failed)?;
    // A new session: signals to the outer's process group, including SIGKILL, do not reach it.
    setsid().map_err(failed)?;
    prctl::set_child_subreaper(true).map_err(failed)
}

/// A guardian finds its children in /proc, so /proc must exist and show the pids of this namespace.
fn check_proc() -> Result<(), Unavailable> {
    let failed = |error| Unavailable::because("failed to read /proc/self", error);
    let shown = fs::read_link("/proc/self").map_err(failed)?;
    if shown.as_os_str() == getpid().to_string().as_str() {
        return Ok(());
    }
    Err(Unavailable(
        "/proc belongs to another PID namespace, so the guardian process can't find its children".to_owned(),
    ))
}
