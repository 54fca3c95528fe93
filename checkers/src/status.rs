//! The status of a process that has ended, in the words of a history: `code 101`, `signal 9`.

use std::fmt;

/// A program that exits within this time after it has logged an error has died of it, in ns.
pub const FATAL_WITHIN_NS: u64 = 3_000_000_000;

/// The signals of a crash, by their numbers on Linux.
const CRASH_SIGNALS: [(i32, &str); 7] =
    [(4, "SIGILL"), (5, "SIGTRAP"), (6, "SIGABRT"), (7, "SIGBUS"), (8, "SIGFPE"), (11, "SIGSEGV"), (31, "SIGSYS")];

/// How a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessStatus {
    /// The process exited with this code.
    Code(i32),
    /// The signal with this number ended the process.
    Signal(i32),
    /// Any other text, such as `timeout`.
    Other,
}

impl ProcessStatus {
    /// The status after SIGKILL.
    pub const KILLED: Self = Self::Signal(9);

    /// Reads a status in the words of a history.
    pub fn parse(status: &str) -> Self {
        match status.split_once(' ') {
            Some(("code", number)) => number.parse().map_or(Self::Other, Self::Code),
            Some(("signal", number)) => number.parse().map_or(Self::Other, Self::Signal),
            _ => Self::Other,
        }
    }

    /// Whether the process exited with 0.
    pub fn is_success(self) -> bool {
        self == Self::Code(0)
    }

    /// The signal that ended the process or its child. A shell reports signal n as the code 128 + n.
    pub fn signal(self) -> Option<i32> {
        match self {
            Self::Signal(number) => Some(number),
            Self::Code(code @ 129..160) => Some(code - 128),
            Self::Code(_) | Self::Other => None,
        }
    }

    /// The name of the signal, if this status shows a crash.
    pub fn crash_signal(self) -> Option<&'static str> {
        let signal = self.signal()?;
        CRASH_SIGNALS.iter().find(|(number, _)| *number == signal).map(|(_, name)| *name)
    }

    /// Whether this status shows that the program has accessed invalid memory.
    pub fn is_segmentation_fault(self) -> bool {
        self.crash_signal() == Some("SIGSEGV")
    }
}

impl fmt::Display for ProcessStatus {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(out, "code {code}"),
            Self::Signal(number) => write!(out, "signal {number}"),
            Self::Other => out.write_str("an unknown status"),
        }
    }
}

/// The name of the signal, if the status in this text shows a crash.
pub fn crash_signal(status: &str) -> Option<&'static str> {
    ProcessStatus::parse(status).crash_signal()
}

/// Whether the status in this text shows that the program has accessed invalid memory.
pub fn is_segmentation_fault(status: &str) -> bool {
    ProcessStatus::parse(status).is_segmentation_fault()
}
