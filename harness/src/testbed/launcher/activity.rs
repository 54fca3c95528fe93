//! Reads from /proc whether a launcher still has work to do, or only waits for its servers.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use nix::libc;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::host::proc_stat::ProcStat;
use crate::testbed::machines::sockets::{SocketState, open_sockets};

/// What the processes of a launcher do, from the most active to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Activity {
    /// A process computes, or waits for a disk.
    Running,
    /// A process sleeps for a fixed time, or has a TCP connection.
    Busy,
    /// All processes wait for something else, such as a child or its output.
    Waiting,
    /// No process is left.
    Gone,
}

impl Activity {
    pub(super) fn of(processes: &[Pid]) -> Self {
        let mut threads =
            processes.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        if processes.is_empty() {
            Self::Gone
        } else if threads.any(|thread| ProcStat::read(thread.path()).is_some_and(|stat| b"RD".contains(&stat.state))) {
            Self::Running
        } else if processes.iter().any(|pid| is_sleeping(*pid)) || has_connection(processes) {
            Self::Busy
        } else {
            Self::Waiting
        }
    }
}

/// The living processes of this machine, except for its supervisor and this process; `None` if /proc shows those of the
/// host.
pub(super) fn other_processes() -> Option<Vec<Pid>> {
    let own_pid = Pid::this().to_string();
    if fs::read_link("/proc/self").ok()?.as_os_str() != &*own_pid {
        return None;
    }
    let entries = fs::read_dir("/proc").ok()?.flatten().filter(|entry| entry.file_name() != *own_pid);
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|pid| *pid > 1);
    let is_alive = |pid: &i32| ProcStat::read(format!("/proc/{pid}")).is_some_and(|stat| stat.state != b'Z');
    Some(pids.filter(is_alive).map(Pid::from_raw).collect())
}

/// The processes among these that listen, with their addresses.
pub(super) fn listening(processes: &[Pid]) -> Vec<(Pid, Vec<SocketAddr>)> {
    let listeners = Vec::from_iter(open_sockets().into_iter().filter(|socket| socket.serves()));
    let addresses = |pid: Pid| {
        let inodes = socket_inodes(pid);
        Vec::from_iter(listeners.iter().filter(|socket| inodes.contains(&socket.inode)).map(|socket| socket.address))
    };
    processes.iter().map(|pid| (*pid, addresses(*pid))).filter(|(_, addresses)| !addresses.is_empty()).collect()
}

/// Whether the main thread of a process sleeps. The other threads of many runtimes always do.
fn is_sleeping(pid: Pid) -> bool {
    let call = fs::read_to_string(format!("/proc/{pid}/syscall")).unwrap_or_default();
    let number = call.split(' ').next().and_then(|number| number.parse().ok());
    matches!(number, Some(libc::SYS_nanosleep | libc::SYS_clock_nanosleep))
}

fn has_connection(processes: &[Pid]) -> bool {
    let inodes = BTreeSet::from_iter(processes.iter().flat_map(|pid| socket_inodes(*pid)));
    !inodes.is_empty()
        && open_sockets().iter().any(|socket| socket.state == SocketState::Connected && inodes.contains(&socket.inode))
}

fn socket_inodes(pid: Pid) -> BTreeSet<u64> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let targets = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    targets.filter_map(|target| target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()).collect()
}
