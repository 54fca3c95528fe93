//! The arguments of `check`, `explain` and `diff`.

use std::path::PathBuf;

use clap::Args;

use super::run_path::run_path;
use crate::cli::ForeignArgs;
use crate::cli::JudgeArgs;

/// `temblor check`
#[derive(Debug, Clone, Args)]
pub struct CheckArgs {
    /// History files, run directories, Jepsen store directories, or - for stdin. You can also pass
    /// one log file per node
    #[arg(value_name = "PATH", default_value = "results/latest")]
    pub paths: Vec<PathBuf>,
    /// Allow the history's custom checker to run, even if you haven't run it before
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub judge: JudgeArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub foreign: ForeignArgs,
}

/// `temblor explain`
#[derive(Debug, Clone, Args)]
pub struct ExplainArgs {
    /// A history file, a run directory, a Jepsen store directory, or - for stdin
    #[arg(value_name = "PATH", default_value = "results/latest", value_parser = run_path())]
    pub path: PathBuf,
    /// Show every violation in full, not only the first
    #[arg(long)]
    pub all: bool,
    /// Use only ASCII in diagrams (the default if your locale is not UTF-8)
    #[arg(long)]
    pub ascii: bool,
    /// Allow the history's custom checker to run, even if you haven't run it before
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub judge: JudgeArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub foreign: ForeignArgs,
}

/// `temblor diff`
#[derive(Debug, Clone, Args)]
pub struct DiffArgs {
    /// A run directory or history file
    #[arg(value_name = "RUN")]
    pub first: PathBuf,
    /// The run directory or history file to compare it with
    #[arg(value_name = "RUN")]
    pub second: PathBuf,
}
