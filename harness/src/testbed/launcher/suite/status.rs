//! Reads the status of a suite's thread from /proc (proc_pid_status(5)).

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use nix::unistd::Pid;

use super::raw;

/// The text of /proc/PID/status; empty for a thread that is gone.
pub(super) struct Status(String);

impl Status {
    pub(super) fn of(thread: Pid) -> Self {
        Self(String::from_utf8_lossy(&fs::read(format!("/proc/{thread}/status")).unwrap_or_default()).into_owned())
    }

    pub(crate) fn pid(&self, key: &str) -> Pid {
        Pid::from_raw(self.number(key, 10) as i32)
    }

    /// A set of signals.
    pub(crate) fn signals(&self, key: &str) -> u64 {
        self.number(key, 16)
    }

    pub(crate) fn pending_signals(&self) -> u64 {
        self.signals("SigPnd") | self.signals("ShdPnd")
    }

    /// Whether the thread still runs, and doesn't block this signal.
    pub(crate) fn accepts(&self, signal: i32) -> bool {
        let is_alive = self.value("State").is_some_and(|state| !state.starts_with(['Z', 'X']));
        is_alive && self.signals("SigBlk") & raw::bit(signal) == 0
    }

    pub(crate) fn umask(&self) -> u32 {
        self.number("Umask", 8) as u32
    }

    fn number(&self, key: &str, radix: u32) -> u64 {
        self.value(key).and_then(|value| u64::from_str_radix(value, radix).ok()).unwrap_or(0)
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':')).map(str::trim)
    }
}

/// The inode of a thread's network namespace.
pub(super) fn network_of(thread: Pid) -> Option<u64> {
    fs::metadata(format!("/proc/{thread}/ns/net")).ok().map(|metadata| metadata.ino())
}

/// The numbers of the open descriptors of a process.
pub(super) fn descriptors_of(pid: Pid) -> Vec<i32> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// The inode behind a descriptor. Unlike `stat`, this asks no file system, which may be a disk that hangs.
pub(super) fn inode_of(pid: Pid, descriptor: i32) -> u64 {
    Status(fs::read_to_string(format!("/proc/{pid}/fdinfo/{descriptor}")).unwrap_or_default()).number("ino", 10)
}
