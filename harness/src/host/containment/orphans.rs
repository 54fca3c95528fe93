//! Kills the children of this process, and the orphans that become its children, until there are none.
//!
//! It only kills children, never their descendants. A child's pid stays its own until its parent waits for it, so it
//! can't belong to another process. Each death creates orphans, which the next round finds. A round only waits for the
//! processes that it killed; waiting for later children would never end.

use std::fs;
use std::io;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, getpid};

use super::process::{self, Wait};
use crate::host::proc_stat::ProcStat;
use crate::host::terminal::note;

/// Kills all children except `spared`, until none is left that can be killed.
pub(super) fn sweep(spared: &[Pid]) {
    let mut spared = spared.to_vec();
    loop {
        match children() {
            Ok(remaining) if kill_round(&remaining, &mut spared) => {}
            Ok(_) => return,
            Err(error) => return note(&format!("error: failed to look for leftover processes: {error}")),
        }
    }
}

/// The children of this process, zombies included.
pub(crate) fn children() -> io::Result<Vec<Pid>> {
    // Usually there are none, and searching /proc takes milliseconds.
    if waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT) == Err(Errno::ECHILD) {
        return Ok(Vec::new());
    }
    let own_pid = getpid();
    let mut children = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        // A process that has ended since is not a child any more.
        if ProcStat::read(entry.path()).is_some_and(|stat| stat.parent == own_pid) {
            children.push(Pid::from_raw(pid));
        }
    }
    Ok(children)
}

/// Kills these children and waits for them; `false` if there were none. Reports and spares those that can't be killed.
fn kill_round(children: &[Pid], spared: &mut Vec<Pid>) -> bool {
    let mut killed = Vec::new();
    for &pid in children.iter().filter(|pid| !spared.contains(pid)) {
        killed.push((pid, kill(pid, Signal::SIGKILL)));
    }
    for &(pid, result) in &killed {
        match result {
            Ok(()) => drop(process::reap(pid, Wait::Block)),
            Err(error) => {
                note(&format!("warning: process {pid} is still running: {}", io::Error::from(error)));
                spared.push(pid);
            }
        }
    }
    !killed.is_empty()
}
