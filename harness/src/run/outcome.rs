//! How a command on a machine has ended.

use std::collections::BTreeMap;
use std::fmt;

use temblor_checkers::status::ProcessStatus;

use crate::testbed::machines::control::FLOODED;

/// The result of an [`Admin`](super::commands::Admin) operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The operation did not begin, for this reason.
    Refused(String),
    /// An order for one daemon has had this effect.
    Done(String),
    /// The command of an action has ended.
    Ran {
        /// How it has ended.
        status: CommandStatus,
        /// The end of its output.
        output: String,
    },
    /// The daemons have ended, or have had their time.
    Terminated {
        /// The status of each that has ended, by its name.
        statuses: BTreeMap<String, String>,
        /// Whether all their processes have ended.
        is_complete: bool,
    },
}

/// How a command has ended. It displays in the words of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandStatus {
    /// Its process has ended with this status.
    Exited(ProcessStatus),
    /// Its machine ended it, because it wrote too much.
    Flooded,
    /// temblor cancelled it.
    TimedOut,
    /// It was still running in the end, as it was meant to.
    StillRunning,
    /// It never began.
    NotStarted,
    /// Its machine or the run ended first.
    Lost,
}

impl CommandStatus {
    pub(crate) const SUCCESS: Self = Self::Exited(ProcessStatus::Code(0));

    /// Reads the status that a machine has sent.
    pub(crate) fn parse(status: &str) -> Self {
        if status == FLOODED { Self::Flooded } else { Self::Exited(ProcessStatus::parse(status)) }
    }

    pub(crate) fn is_success(self) -> bool {
        self == Self::SUCCESS
    }
}

impl fmt::Display for CommandStatus {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exited(status) => status.fmt(out),
            Self::Flooded => out.write_str(FLOODED),
            Self::TimedOut => out.write_str("timeout"),
            Self::StillRunning => out.write_str("running"),
            Self::NotStarted => out.write_str("not started"),
            Self::Lost => Ok(()),
        }
    }
}

impl Outcome {
    /// Describes how a command failed, with the last line of its output. Returns `None` if it succeeded.
    pub(crate) fn failure(&self) -> Option<String> {
        match self {
            Self::Ran { status, .. } if status.is_success() => None,
            Self::Ran { status, output } => match output.lines().next_back() {
                Some(line) => Some(format!("{status}: {line}")),
                None => Some(status.to_string()),
            },
            Self::Refused(why) => Some(format!("an error: {why}")),
            Self::Done(_) | Self::Terminated { .. } => unreachable!("a command has no such outcome"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CommandStatus, FLOODED};

    #[test]
    fn a_status_from_a_machine_keeps_its_words() {
        for text in ["code 0", "code 101", "signal 9", FLOODED] {
            assert_eq!(CommandStatus::parse(text).to_string(), text);
            assert_eq!(CommandStatus::parse(text).is_success(), text == "code 0");
        }
    }
}
