//! Served disks, and the calls on them at which a fault can strike.

use serde::{Deserialize, Serialize};

use super::Plan;

/// The disk of each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Disk {
    /// The file system's guarantees, which decide what a power failure may lose.
    pub profile: Profile,
    /// How long a sync takes, us. In memory it would take no time, and hide the gap between a write and its sync.
    pub sync_us: u64,
    /// The most memory for the files of one node, bytes. Absent: the limit of the description, or the usual one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<u64>,
}

/// The guarantees of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// The guarantees of ext4 before Linux 5.6, or with `dioread_lock`: names change in the order of one journal, whose
    /// commits wait for appended data, and Linux writes old data back by itself. A plan that names no profile has this
    /// one.
    #[default]
    Ext4,
    /// Only the guarantees of POSIX: a name is durable once its directory is synced.
    Posix,
    /// The guarantees of ext4 since Linux 5.6. A commit no longer waits for data, so unsynced data can come back as
    /// zeros.
    Ext4DioreadNolock,
}

/// A call on a disk: `{"call":"rename","file":"*.snap","nth":2,"after":true}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IoPoint {
    /// The kind of call.
    pub call: Call,
    /// A pattern for the file, with `*` and `?`. One without a slash matches the file's name, and any other its path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Only the n-th file to get such a call counts. Files whose paths differ only in numbers count as one. So a plan
    /// that knows no names can skip the busy log, and hit the rare snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth_file: Option<u32>,
    /// Which of the matching calls is hit, from 1.
    #[serde(default = "first")]
    pub nth: u32,
    /// Whether the call takes effect before the fault. Its caller does not learn that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after: bool,
    /// For a power failure: waits from the n-th call on until unsynced data can be torn, and tears it. The number
    /// chooses how.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tear: Option<u32>,
}

/// The calls that change a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    /// A write to a file.
    Write,
    /// A sync of a file, a directory or the whole disk.
    Sync,
    /// A rename; either name may match.
    Rename,
    /// The removal of a file or a directory.
    Unlink,
    /// The creation of a file.
    Create,
    /// The creation of a directory.
    Mkdir,
    /// A change of a file's size without a write.
    Truncate,
    /// `fallocate`.
    Allocate,
    /// The creation of a hard link; its new name has to match.
    Link,
    /// The creation of a symbolic link.
    Symlink,
    /// The creation of a socket or a named pipe.
    Mknod,
    /// A change of a file's permissions.
    Chmod,
    /// `fallocate` that punches a hole.
    Punch,
}

/// How a node crashes at a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Crash {
    /// SIGKILL. All data that the node has written stays.
    #[default]
    Kill,
    /// The node loses power.
    PowerFailure {
        /// How much of its unsynced data survives, in millionths.
        #[serde(default)]
        keep_ppm: u32,
    },
}

impl Default for Disk {
    fn default() -> Self {
        Self { profile: Profile::default(), sync_us: 100, limit_bytes: None }
    }
}

impl Profile {
    /// All profiles.
    pub const ALL: &[Self] = &[Self::Ext4DioreadNolock, Self::Ext4, Self::Posix];
    /// The profile of new plans, unless the user chooses another.
    pub const USUAL: Self = Self::Ext4DioreadNolock;

    /// The profile's name in plans.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Posix => "posix",
            Self::Ext4DioreadNolock => "ext4-dioread-nolock",
        }
    }

    /// The profile's name in options, descriptions and results. There `ext4` means today's ext4, whereas plans have to
    /// keep their meaning.
    pub fn option_name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4-dioread-lock",
            Self::Posix => "posix",
            Self::Ext4DioreadNolock => "ext4",
        }
    }

    /// Whether this is one of the profiles of ext4.
    pub fn is_ext4(self) -> bool {
        matches!(self, Self::Ext4 | Self::Ext4DioreadNolock)
    }
}

impl IoPoint {
    /// The point just after the next call of this kind, on any file.
    pub fn after(call: Call) -> Self {
        Self { call, file: None, nth_file: None, nth: 1, after: true, tear: None }
    }

    /// Validates this point as that of `crash`. Only a power failure before its call may tear a write.
    pub(crate) fn check_for(&self, crash: Crash) -> Result<(), String> {
        let may_tear = crash != Crash::Kill && !self.after;

        // `check` rejects any `tear`, so remove it where it is allowed.
        let tear = if may_tear { None } else { self.tear };
        Self { tear, ..self.clone() }.check()
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.tear.is_some() {
            return Err("`tear` needs a `crash-at-io` with a power failure, and no `after`".to_owned());
        }
        if self.nth == 0 || self.nth_file == Some(0) {
            return Err("counts start at 1".to_owned());
        }
        check_pattern(self.file.as_deref())
    }
}

impl Plan {
    /// Whether the plan's machines need clocks of their own.
    pub fn has_clock_faults(&self) -> bool {
        self.faults.iter().any(|fault| fault.fault.is_of_clock())
    }
}

pub(crate) fn check_pattern(pattern: Option<&str>) -> Result<(), String> {
    match pattern {
        Some(pattern) if pattern.is_empty() || pattern.starts_with('/') => Err(format!(
            "{pattern:?} can't match any file; use a name or a path inside the data directory, like \"*.wal\""
        )),
        Some(pattern) if pattern.len() > 1_000 => Err("a file pattern can be at most 1000 bytes long".to_owned()),
        _ => Ok(()),
    }
}

fn first() -> u32 {
    1
}
