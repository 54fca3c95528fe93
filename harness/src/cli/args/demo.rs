//! The arguments of `demo`.

use std::path::PathBuf;

use clap::Args;

use crate::config::durations::parse_some_us;
use crate::config::options::Executor;

/// `temblor demo`
#[derive(Debug, Clone, Args)]
pub(crate) struct DemoArgs {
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
