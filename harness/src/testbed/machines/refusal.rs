//! The reason why nodes can't have their own machines here, and the command that helps.

use std::io;
use std::path::Path;

use nix::errno::Errno;

use crate::host::containment::{remedy, restriction};

/// The refusal if another seccomp listener exists. No permission can fix that.
const LISTENER_TAKEN: &str = "a parent process already has a seccomp listener, and Linux allows only one. WSL 2 \
    installs one with networkingMode=mirrored; set networkingMode=nat in .wslconfig";

/// The end of the refusal if a mount point is missing. No permission can fix that either.
const MISSING_PATH: &str = "does not exist on this host; create it, even if empty";

/// Why machines don't work on this host, as a sentence for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

impl Refusal {
    /// A step that the system refuses, with its error.
    pub fn of(step: &str, error: impl Into<io::Error>) -> Self {
        let error: io::Error = error.into();
        let why = match error.raw_os_error().map(Errno::from_raw) {
            // "No space left on device" would make people check their disks.
            Some(Errno::ENOSPC) => "the limit has been reached".to_owned(),
            _ => error.to_string(),
        };
        Self(format!("nodes can't have their own machines here, because this user may not {step} ({why})"))
    }

    /// A failure to give a machine its own version of a file or directory.
    pub(super) fn of_mount(path: &Path, error: io::Error) -> Self {
        match error.kind() == io::ErrorKind::NotFound && !path.exists() {
            true => {
                Self(format!("nodes can't have their own machines here, because {} {MISSING_PATH}", path.display()))
            }
            false => Self::of(&format!("mount {}", path.display()), error),
        }
    }

    /// A failure to intercept the system calls of a machine.
    pub(super) fn of_interception(error: io::Error) -> Self {
        let is_taken = error.raw_os_error() == Some(Errno::EBUSY as i32);
        if is_taken { Self(LISTENER_TAKEN.to_owned()) } else { Self::of("intercept system calls", error) }
    }

    /// The error of a machine that failed to set up.
    pub(crate) fn from_output(output: &str) -> Self {
        let output = output.trim();
        Self(output.strip_prefix("error: ").unwrap_or(output).to_owned())
    }

    /// Adds the likely cause and the command that helps, if they are known.
    #[must_use]
    pub(crate) fn remedied(self) -> Self {
        match self.remedy() {
            Some(command) => Self(format!("{}; to allow it, run: {command}", self.with_restriction())),
            None => Self(self.with_restriction()),
        }
    }

    /// The command that helps, if there is one.
    pub(crate) fn remedy(&self) -> Option<&'static str> {
        remedy().filter(|_| self.is_about_permissions())
    }

    /// Whether more permissions could help. A refusal from a machine's process arrives as text, and may be wrapped.
    fn is_about_permissions(&self) -> bool {
        let text = Vec::from_iter(self.0.split_whitespace()).join(" ");
        !text.contains("already has a seccomp listener") && !text.contains(MISSING_PATH)
    }

    /// The sentence, with what a container has taken away.
    pub(crate) fn with_restriction(&self) -> String {
        restriction()
            .filter(|_| self.is_about_permissions())
            .map_or_else(|| self.0.clone(), |cause| format!("{}; {cause}", self.0))
    }
}
