//! Pids in different namespaces: a process in a PID namespace has one pid inside and another outside.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;

use nix::unistd::Pid;

use super::process;
use crate::host::proc_stat::ProcStat;

/// The outer /proc, after another one was mounted over it.
static OUTER_PROC: OnceLock<File> = OnceLock::new();

/// Translates a pid of this namespace to the outer one; without a namespace, it stays the same. `None` if the process
/// does not exist, or the outer namespace is invisible (no /proc, or a kernel older than Linux 5.3).
pub fn outer_pid(pid: Pid) -> Option<Pid> {
    let process = process::open_pid(pid).ok()?;
    let proc = outer_proc();
    // For such a descriptor, the kernel shows the pid in the namespace of this /proc.
    let fdinfo = fs::read_to_string(format!("{proc}/self/fdinfo/{}", process.as_raw_fd())).ok()?;
    let number = fdinfo.lines().find_map(|line| line.strip_prefix("Pid:"))?.trim().parse().ok()?;
    (number > 0).then(|| Pid::from_raw(number))
}

/// The path of the /proc that shows the processes outside of our namespace too.
pub(crate) fn outer_proc() -> String {
    OUTER_PROC.get().map_or("/proc".to_owned(), |directory| format!("/proc/self/fd/{}", directory.as_raw_fd()))
}

/// A process in /proc.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcEntry {
    /// The pid in this process's namespace.
    pub pid: Pid,
    /// The name of its folder in /proc, which may belong to an outer namespace.
    pub folder: i32,
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessState {
    /// A thread runs or waits for an event.
    Running,
    /// A thread is in the kernel, and signals only reach it afterwards: it waits for a disk, or for a child that has
    /// not yet started another program (vfork).
    Uninterruptible,
    /// All its threads are stopped.
    Stopped,
    /// The process has ended, but may still be a zombie.
    Dead,
}

/// All processes that have a pid in this namespace, by rising pid; none without /proc.
pub(crate) fn visible() -> Vec<ProcEntry> {
    static DEPTH: OnceLock<usize> = OnceLock::new();
    // The number of namespaces between that of /proc and ours.
    let depth = *DEPTH.get_or_init(|| pids_in_namespaces("self").len().saturating_sub(1));
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let folders = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let entry_of = |folder: i32| {
        let pid =
            Pid::from_raw(if depth == 0 { folder } else { *pids_in_namespaces(&folder.to_string()).get(depth)? });
        // An outer /proc also shows the namespaces of other runs, which use the same pids.
        let is_ours = depth == 0 || outer_pid(pid) == Some(Pid::from_raw(folder));
        is_ours.then_some(ProcEntry { pid, folder })
    };
    folders.filter_map(entry_of).collect()
}

impl ProcEntry {
    /// The inode of the process's PID namespace.
    pub(crate) fn pid_namespace(&self) -> Option<u64> {
        namespace(self.folder, "pid")
    }

    /// The inode of the PID namespace of the process's children, if that differs from its own.
    pub(crate) fn child_pid_namespace(&self) -> Option<u64> {
        nested(self.pid_namespace(), namespace(self.folder, "pid_for_children"))
    }

    /// Reads the state of the process from its threads.
    pub(crate) fn state(&self) -> ProcessState {
        let threads = fs::read_dir(format!("/proc/{}/task", self.folder)).into_iter().flatten().flatten();
        let mut state = ProcessState::Dead;
        for thread in threads {
            match ProcStat::read(thread.path()).map(|stat| stat.state) {
                Some(b'D') => state = ProcessState::Uninterruptible,
                Some(b'T' | b't') if state != ProcessState::Uninterruptible => state = ProcessState::Stopped,
                Some(b'T' | b't') => {}
                Some(b'Z' | b'X' | b'x') | None => {}
                Some(_) => return ProcessState::Running,
            }
        }
        state
    }
}

/// The namespace of a process's children, if it is known to differ from the process's own. A process can end between
/// the two readings. Its namespace must not count as nested then, because everything in a nested one is killed with the
/// node.
fn nested(own: Option<u64>, of_children: Option<u64>) -> Option<u64> {
    let (own, of_children) = own.zip(of_children)?;
    (own != of_children).then_some(of_children)
}

/// The inode of a process's namespace, if this user may read it.
fn namespace(folder: i32, kind: &str) -> Option<u64> {
    fs::metadata(format!("/proc/{folder}/ns/{kind}")).ok().map(|file| file.ino())
}

/// The pids of a process in all its namespaces, beginning with that of /proc.
fn pids_in_namespaces(folder: &str) -> Vec<i32> {
    let status = fs::read_to_string(format!("/proc/{folder}/status")).unwrap_or_default();
    let pids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    pids.split_ascii_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

/// Keeps the current /proc accessible before another one is mounted over it.
pub(crate) fn keep_outer_view() {
    if let Ok(directory) = File::open("/proc") {
        OUTER_PROC.get_or_init(|| directory);
    }
}

#[cfg(test)]
mod tests {
    use super::nested;

    #[test]
    fn a_process_that_ends_while_it_is_read_has_no_nested_namespace() {
        assert_eq!(nested(Some(1), Some(2)), Some(2));
        assert_eq!([nested(Some(1), Some(1)), nested(None, Some(1)), nested(Some(1), None)], [None; 3]);
    }
}
