//! The error of a containment that is impossible on this host.

use std::fmt;
use std::io;

/// Why one kind of containment does not work here, as a fragment that fits "failed to contain the run: ...".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unavailable(pub String);

impl Unavailable {
    /// A failed step, with its error.
    pub(crate) fn because(step: &str, error: impl Into<io::Error>) -> Self {
        Self(format!("{step}: {}", error.into()))
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
