//! The behaviours that a real system shows without any instrumentation. A fault can wait for one as for an event.

use std::fmt;

use super::Call;

/// The event of a node's start, before any of its programs runs.
pub const STARTS: &str = "process:start";
/// The event in a closed loop when the last operation has ended.
pub const OPERATIONS_DONE: &str = "operations:done";

/// A line in a log, a call on a disk, or a burst of packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour<'a> {
    /// `log:saved snapshot *`: a line that has this text, in which `*` stands for anything.
    Logs(&'a str),
    /// `disk:rename snap/*.tmp`: this kind of call on a file with this pattern.
    Calls(Call, &'a str),
    /// `packets:3`: the third burst of packets that a node sends or gets.
    Burst(u32),
}

const CALLS: [(Call, &str); 13] = [
    (Call::Write, "write"),
    (Call::Sync, "sync"),
    (Call::Rename, "rename"),
    (Call::Unlink, "unlink"),
    (Call::Create, "create"),
    (Call::Mkdir, "mkdir"),
    (Call::Truncate, "truncate"),
    (Call::Allocate, "allocate"),
    (Call::Link, "link"),
    (Call::Symlink, "symlink"),
    (Call::Mknod, "mknod"),
    (Call::Chmod, "chmod"),
    (Call::Punch, "punch"),
];

impl Call {
    /// The call's name in plans and histories.
    pub fn name(self) -> &'static str {
        CALLS.iter().find(|(call, _)| *call == self).expect("every call has a name").1
    }
}

impl<'a> Behaviour<'a> {
    /// The behaviour that the name of an event stands for, if any. No description can give an event such a name.
    pub fn parse(event: &'a str) -> Option<Self> {
        if let Some(text) = event.strip_prefix("log:") {
            return (!text.is_empty()).then_some(Self::Logs(text));
        }
        if let Some(nth) = event.strip_prefix("packets:") {
            return nth.parse().ok().filter(|nth| *nth > 0).map(Self::Burst);
        }
        let rest = event.strip_prefix("disk:")?;
        let (name, file) = rest.split_once(' ').unwrap_or((rest, "*"));
        let (call, _) = CALLS.iter().find(|(_, listed)| *listed == name)?;
        super::disk::check_pattern(Some(file)).ok().map(|()| Self::Calls(*call, file))
    }
}

impl fmt::Display for Behaviour<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Burst(nth) => write!(f, "packets:{nth}"),
            Self::Logs(text) => write!(f, "log:{text}"),
            Self::Calls(call, file) => write!(f, "disk:{} {file}", call.name()),
        }
    }
}
