//! The command that starts a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::host::text::{quoted, quoted_path};
use crate::systems::daemons::RealSystem;
use crate::systems::daemons::test_commands::Script;

/// How to start a node: a command line, or the description of its machine.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// The program's arguments.
    pub arguments: Vec<String>,
    /// Environment variables, in addition to those that every node gets.
    pub environment: BTreeMap<String, String>,
    /// Whether to show the node's stderr during the run.
    pub log_stderr: bool,
    /// Whether each node has its own machine.
    pub in_machines: bool,
    /// The real system that the machines run, if it is one.
    pub real: Option<Arc<RealSystem>>,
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

    /// Whether the commands come from a description that the user wrote.
    pub(crate) fn is_described(&self) -> bool {
        self.real.as_ref().is_some_and(|real| !real.is_bundled())
    }
}

impl Script {
    /// The script's command, in the form in which temblor remembers trusted commands; `None` for a shell.
    pub(crate) fn launch(&self) -> Option<Launch> {
        let (program, arguments) = self.command.split_first()?;
        Some(Launch { program: program.into(), arguments: arguments.to_vec(), ..Launch::default() })
    }
}

impl std::fmt::Display for Launch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.environment.iter().try_for_each(|(name, value)| write!(f, "{name}={} ", quoted(value)))?;
        write!(f, "{}", quoted_path(&self.program))?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {}", quoted(argument)))
    }
}
