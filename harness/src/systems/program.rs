//! Systems whose nodes are the user's own program, which speaks Maelstrom's protocol. The fault model and the promises
//! are those of a bundled algorithm.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::System;
use crate::config::node_command::NodeCommand;
use crate::host::exit::usage;
use crate::host::programs;
use crate::host::text::quoted_path;
use crate::systems::launch::Launch;

/// How long the user's nodes have to agree, in us. Maelstrom gives them the same time.
const SETTLE_US: u64 = 10_000_000;

impl System {
    /// Returns the system with the user's program as its nodes, if there is one. That program's messages are unknown.
    #[must_use]
    pub(crate) fn played_by(self, node: Option<&NodeCommand>) -> Self {
        self.with_stack(|stack| stack.foreign = node.is_some()).upgradable(node)
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.stack().is_some_and(|stack| stack.foreign)
    }

    /// How long the user's nodes have to agree after the heal, in us. It is not known how often they gossip.
    pub(crate) fn settle_us(&self) -> Option<u64> {
        self.is_foreign().then_some(SETTLE_US)
    }
}

/// The command that starts a node.
pub(crate) fn launch(NodeCommand { bin, args, env, .. }: &NodeCommand) -> Result<Launch> {
    Ok(Launch { program: located(bin)?, arguments: args.clone(), environment: env.clone(), ..Launch::default() })
}

/// Finds a program by its path, or by its name as in a shell.
pub(crate) fn searched(program: &Path) -> PathBuf {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let is_name = program.components().count() == 1 && !program.exists();
    is_name.then(|| programs::file_in(program, &folders)).flatten().unwrap_or_else(|| program.to_owned())
}

/// Finds a program like [`searched`], and checks that it is an executable file.
pub(crate) fn located(program: &Path) -> Result<PathBuf> {
    let absent = |error| usage(format!("the program {} does not exist: {error}", program.display()));
    let path = searched(program).canonicalize().map_err(absent)?;
    let is_executable = |metadata: &std::fs::Metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0;
    match path.metadata() {
        Ok(metadata) if is_executable(&metadata) => Ok(path),
        Ok(metadata) if metadata.is_file() => {
            let shown = quoted_path(program);
            Err(usage(format!("{shown} is not executable; try chmod +x {shown}")))
        }
        _ => Err(usage(format!("{} is not a file", program.display()))),
    }
}
