//! The arguments of `replay` and `shrink`.

use std::path::PathBuf;

use clap::Args;

use super::run::ProgramArgs;
use super::run_path::run_path;
use crate::config::durations::parse_some_us;
use crate::config::options::{Executor, JudgeArgs};

/// `temblor replay`
#[derive(Debug, Clone, Args)]
pub(crate) struct ReplayArgs {
    /// A run directory or an exported zip archive
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    /// How many times to repeat the run
    #[arg(long, visible_alias = "runs", value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    pub times: u64,
    /// Replay against this variant of a real system, or `default` for no variant
    #[arg(long, value_name = "NAME")]
    pub variant: Option<String>,
    /// Replay against this version of the program. Accepts NAME=PATH, like `run`
    #[arg(long, value_name = "FILE")]
    pub bin: Option<PathBuf>,
    /// Upgrade to this version instead of the one in the original run
    #[arg(long, value_name = "FILE")]
    pub upgrade_to: Option<PathBuf>,
    /// How to run the nodes [default: same as the original run]
    #[arg(long, short = 'x', value_name = "NAME", value_enum)]
    pub executor: Option<Executor>,
    /// Allow the recorded program to run, even if you haven't run it here before
    #[arg(long)]
    pub trust: bool,
    /// Directory for the new runs (real processes only)
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    #[command(flatten)]
    pub judge: JudgeArgs,
}

/// `temblor shrink`
#[derive(Debug, Clone, Args)]
pub(crate) struct ShrinkArgs {
    /// The directory of a run that found a violation
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// How to run candidate plans [default: sim for bundled algorithms, lockstep for your own
    /// nodes, processes for real systems and upgrades]
    #[arg(long, short = 'x', value_name = "NAME", value_enum)]
    pub executor: Option<Executor>,
    /// Time limit for shrinking [default: 60s, or 10m on real processes]
    #[arg(long, visible_alias = "for", value_name = "TIME", value_parser = parse_some_us)]
    pub budget: Option<u64>,
    /// Allow the recorded program to run, even if you haven't run it here before
    #[arg(long)]
    pub trust: bool,
    /// Directory for the final run of the smallest plan
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
}
