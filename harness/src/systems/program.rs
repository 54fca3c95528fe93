//! Systems whose nodes are the user's own program, which speaks Maelstrom's protocol. An algorithm lends its model and promises.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::System;
use crate::config::node_command::NodeCommand;
use crate::host::exit::usage;
use crate::host::programs;
use crate::host::text::quoted_path;
use crate::systems::launch::Launch;

/// How long the user's own nodes have to agree, in us; Maelstrom gives them as long.
const SETTLE_US: u64 = 10_000_000;

impl System {
    /// The same with the user's own nodes, if there are any; their messages to each other are unknown.
    #[must_use]
    pub fn played_by(self, node: Option<&NodeCommand>) -> Self {
        self.with_stack(|stack| stack.foreign = node.is_some()).upgradable(node)
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.stack().is_some_and(|stack| stack.foreign)
    }

    /// How long the nodes have to agree after the heal, in us, if they are the user's own: nobody knows how often those gossip.
    pub fn settle_us(&self) -> Option<u64> {
        self.is_foreign().then_some(SETTLE_US)
    }
}

/// The command that starts a node.
pub fn launch(NodeCommand { bin, args, env, .. }: &NodeCommand) -> Result<Launch> {
    Ok(Launch { program: located(bin)?, arguments: args.clone(), environment: env.clone(), ..Launch::default() })
}

/// Finds a program by its path, or by its name as in a shell.
pub fn searched(program: &Path) -> PathBuf {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let is_name = program.components().count() == 1 && !program.exists();
    is_name.then(|| programs::file_in(program, &folders)).flatten().unwrap_or_else(|| program.to_owned())
}

/// The same for a program that has to start.
pub fn located(program: &Path) -> Result<PathBuf> {
    let absent = |error| usage(format!("the program {} does not exist: {error}", program.display()));
    let found = searched(program).canonicalize().map_err(absent)?;
    let runs = |facts: &std::fs::Metadata| facts.is_file() && facts.permissions().mode() & 0o111 != 0;
    match found.metadata() {
        Ok(facts) if runs(&facts) => Ok(found),
        Ok(facts) if facts.is_file() => {
            let shown = quoted_path(program);
            Err(usage(format!("{shown} is not executable; try chmod +x {shown}")))
        }
        _ => Err(usage(format!("{} is not a file", program.display()))),
    }
}
