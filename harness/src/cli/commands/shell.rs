//! `temblor completions` and `temblor man`: the command line for shells and manuals.

use std::fs;

use anyhow::{Context, Result};
use clap::CommandFactory as _;

use super::{answer, note};
use crate::cli::args::{Cli, CompletionsArgs, ManArgs};
use crate::host::exit::Exit;

/// Prints a completion script.
pub(crate) fn completions(args: &CompletionsArgs) -> Result<Exit> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "temblor", &mut script);
    answer(&String::from_utf8(script).context("a completion script is text")?)?;
    Ok(Exit::Clean)
}

/// Writes a manual page for each subcommand.
pub(crate) fn man(args: &ManArgs) -> Result<Exit> {
    let folder = &args.folder;
    fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    clap_mangen::generate_to(Cli::command(), folder)
        .with_context(|| format!("failed to write man pages to {}", folder.display()))?;
    note(&format!("pages: {}", folder.display()));
    Ok(Exit::Clean)
}
