//! The arguments of `run` and `test` for many runs at once.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;

use crate::config::durations::parse_some_us;

pub(super) const FAIL_UNEXERCISED: &str =
    "Demand that every promise is tested, even those that the chosen faults can't reach";
pub(super) const FAIL_UNTESTED: &str = "Exit with 4 if no promise was tested, even with a given plan or without faults";

#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub(crate) struct SearchArgs {
    /// Search for bugs for this long, such as 30m. A search runs plans in parallel and uses the
    /// results of earlier runs to guide later ones
    #[arg(long = "for", id = "for", value_name = "TIME", value_parser = parse_some_us,
          conflicts_with_all = ["runs", "plan", "verify", "log_stderr"])]
    pub time: Option<u64>,
    /// Number of parallel runs [default: 1, or based on free CPU and memory in a search]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    /// Stop the search at the first unexpected failure
    #[arg(long, requires = "for", conflicts_with = "keep_going")]
    pub fail_fast: bool,
    /// Don't use the results of earlier runs to guide the search
    #[arg(long, requires = "for")]
    pub no_feedback: bool,
    /// Run only shard I of N, or use `auto` in a CI job. Combine the results with `temblor merge`
    #[arg(long, value_name = "I/N", requires = "for", conflicts_with_all = ["runs", "plan", "verify", "log_stderr", "resume"])]
    pub shard: Option<String>,
    /// List every property and violation of a run, or the tables of a search
    #[arg(long)]
    pub verbose: bool,
    #[arg(long, help = FAIL_UNTESTED)]
    pub fail_untested: bool,
    #[arg(long, help = FAIL_UNEXERCISED)]
    pub fail_unexercised: bool,
    /// Continue an interrupted search
    #[arg(long, value_name = "DIR", conflicts_with_all = ["for", "runs", "plan", "seed", "nemesis", "bin", "workload"])]
    pub resume: Option<PathBuf>,
    /// Allow the recorded program to run, even if you haven't run it here before
    #[arg(long, requires = "resume")]
    pub trust: bool,
    /// The long names of the flags that the user typed, as opposed to defaults.
    #[arg(skip)]
    pub typed: BTreeSet<String>,
}
