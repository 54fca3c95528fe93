//! The arguments of `demo` and `hunt`.

use std::path::PathBuf;

use clap::Args;

use crate::cli::Executor;
use crate::config::durations::parse_some_us;

/// `temblor demo`
#[derive(Debug, Clone, Args)]
pub struct DemoArgs {
    /// Run only these algorithms, on every layer that they support
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub algorithms: Vec<String>,
    /// Include every planted bug and every executor
    #[arg(long)]
    pub full: bool,
    /// How to run the nodes [default: processes, or all three with --full]
    #[arg(long, short = 'x', value_name = "NAME", value_enum)]
    pub executor: Option<Executor>,
    /// How long clients send requests in each run, such as 1s or 500ms
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_some_us)]
    pub time_limit: u64,
    /// Seed for generating the plans
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}

/// `temblor hunt`
#[derive(Debug, Clone, Args)]
pub struct HuntArgs {
    /// Search this algorithm for real bugs until a property is violated (exit code 1) or time runs
    /// out [default: look for planted bugs]
    #[arg(value_name = "ALGORITHM", conflicts_with_all = ["bug", "starts", "quiet_runs"])]
    pub algorithm: Option<String>,
    /// The layer that the algorithm runs on, if it uses one
    #[arg(long = "variant", visible_alias = "over", value_name = "LAYER", requires = "algorithm")]
    pub over: Option<String>,
    /// Seed for the first plan; later plans use consecutive seeds
    #[arg(long, value_name = "N", requires = "algorithm", default_value_t = 1)]
    pub seed: u64,
    /// Planted bugs to look for: names from `temblor list bugs`, or `all`
    #[arg(long, value_name = "NAMES", default_value = "all")]
    pub bug: String,
    /// How to run the nodes
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t = Executor::Sim)]
    pub executor: Executor,
    /// Time limit for each bug and starting seed, or for ALGORITHM. With sim, this is CPU time
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_some_us)]
    pub budget: u64,
    /// Number of starting seeds (1,000,000, 2,000,000 and so on)
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=999))]
    pub starts: u64,
    /// Save the smallest failing plan for each bug in this directory
    #[arg(long, value_name = "DIR")]
    pub save: Option<PathBuf>,
    /// How many runs of correct algorithms to check for false alarms
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub quiet_runs: u64,
}
