//! The command that starts a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::host::text::{quoted, quoted_path};
use crate::systems::daemons::Real;

/// How to start a node: a command line, or the description of its machine.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// Environment variables beside those that it gets anyway.
    pub environment: BTreeMap<String, String>,
    /// Whether to show its stderr during the run.
    pub log_stderr: bool,
    /// Whether each node has its own machine.
    pub in_machines: bool,
    /// The description of these machines, if they are more than a single node.
    pub real: Option<Arc<Real>>,
    /// How to start a node that has been upgraded.
    pub upgrade: Option<Box<Launch>>,
}

/// Whether temblor may start programs of a description to learn their version and their Python modules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probes {
    Run,
    /// The user has not trusted them yet.
    Skip,
}

impl Launch {
    /// How to start a node of the new version, or of the old one.
    pub(crate) fn of_version(&self, is_new: bool) -> &Self {
        self.upgrade.as_deref().filter(|_| is_new).unwrap_or(self)
    }

    /// Whether somebody's own description of a system says what to start.
    pub fn is_described(&self) -> bool {
        self.real.as_ref().is_some_and(|real| real.is_own())
    }
}

impl std::fmt::Display for Launch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.environment.iter().try_for_each(|(name, value)| write!(f, "{name}={} ", quoted(value)))?;
        write!(f, "{}", quoted_path(&self.program))?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {}", quoted(argument)))
    }
}
