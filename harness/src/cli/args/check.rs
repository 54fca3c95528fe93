//! The arguments of `check`, `explain` and `diff`.

use std::path::PathBuf;

use clap::Args;

use super::ForeignArgs;
use super::run_path::run_path;
use super::search::{FAIL_UNEXERCISED, FAIL_UNTESTED};
use crate::config::options::JudgeArgs;

/// `temblor check`
#[derive(Debug, Clone, Args)]
pub(crate) struct CheckArgs {
    /// History files, run directories, Jepsen store directories, or - for stdin. You can also pass
    /// one log file per node
    #[arg(value_name = "PATH", default_value = "results/latest")]
    pub paths: Vec<PathBuf>,
    /// Allow the history's custom checker to run, even if you haven't run it before
    #[arg(long)]
    pub trust: bool,
    #[command(flatten)]
    pub judge: JudgeArgs,
    #[command(flatten)]
    pub foreign: ForeignArgs,
    #[arg(long, help = FAIL_UNTESTED, help_heading = None)]
    pub fail_untested: bool,
    #[arg(long, help = FAIL_UNEXERCISED, help_heading = None)]
    pub fail_unexercised: bool,
}

/// `temblor explain`
#[derive(Debug, Clone, Args)]
pub(crate) struct ExplainArgs {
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
    pub judge: JudgeArgs,
    #[command(flatten)]
    pub foreign: ForeignArgs,
    /// The other nodes' log files, if the first path is a log file
    #[arg(value_name = "LOG", num_args = 0.., help_heading = None)]
    pub more_logs: Vec<PathBuf>,
}

impl ExplainArgs {
    /// The history, or all log files.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        [std::slice::from_ref(&self.path), &self.more_logs].concat()
    }
}

/// `temblor diff`
#[derive(Debug, Clone, Args)]
pub(crate) struct DiffArgs {
    /// A run directory or history file
    #[arg(value_name = "RUN")]
    pub first: PathBuf,
    /// The run directory or history file to compare it with
    #[arg(value_name = "RUN")]
    pub second: PathBuf,
}
