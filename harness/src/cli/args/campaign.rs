//! The arguments of `campaign`, `merge`, `regressions` and `prune`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::run_path::run_path;
use crate::config::durations::{parse_some_us, parse_us};
use crate::config::options::Keep;

/// `temblor campaign`
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct CampaignArgs {
    /// A campaign file, or a preset: demo, smoke, nightly, soak, systems
    #[arg(value_name = "FILE", required_unless_present = "resume", conflicts_with = "resume")]
    pub file: Option<String>,
    /// Continue an interrupted campaign
    #[arg(long, value_name = "DIR")]
    pub resume: Option<PathBuf>,
    /// Allow the recorded program to run, even if you haven't run it here before
    #[arg(long, requires = "resume")]
    pub trust: bool,
    /// Seed for generating the plans [default: random]
    #[arg(long, value_name = "N", conflicts_with = "resume")]
    pub seed: Option<u64>,
    /// Derive the seed from today's date (UTC)
    #[arg(long, value_name = "WHAT", value_parser = ["date"], conflicts_with_all = ["seed", "resume"])]
    pub seed_from: Option<String>,
    /// Total number of runs across all shards (overrides the campaign file)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "resume")]
    pub runs: Option<u64>,
    /// How long to run (overrides the campaign file)
    #[arg(long = "for", value_name = "TIME", value_parser = parse_some_us, conflicts_with_all = ["runs", "resume"])]
    pub time: Option<u64>,
    /// Maximum number of parallel runs; temblor uses fewer if the host is busy
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    /// Run only shard I of N. Use `auto` to get both numbers from your CI service, Kubernetes,
    /// Slurm or GNU parallel
    #[arg(long, value_name = "I/N", conflicts_with = "resume")]
    pub shard: Option<String>,
    /// Skip the canary, a planted bug that the campaign must find as a self-test
    #[arg(long, conflicts_with = "resume")]
    pub no_canary: bool,
    /// Which run directories to keep (overrides the campaign file)
    #[arg(long, value_name = "WHICH", value_enum, conflicts_with = "resume")]
    pub keep: Option<Keep>,
    /// Directory where failures are saved for the next campaign (overrides the campaign file)
    #[arg(long, value_name = "DIR", conflicts_with = "resume")]
    pub regressions: Option<PathBuf>,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
    /// Print the tables of a search too, not only its summary
    #[arg(long)]
    pub verbose: bool,
}

/// `temblor merge`
#[derive(Debug, Clone, Args)]
pub(crate) struct MergeArgs {
    /// The campaign directory of each shard
    #[arg(required = true, value_name = "DIR")]
    pub shards: Vec<PathBuf>,
    /// Directory for the merged results
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
    /// Print the tables of a search too, not only its summary
    #[arg(long)]
    pub verbose: bool,
}

/// `temblor regressions`
#[derive(Debug, Clone, Args)]
pub(crate) struct RegressionsArgs {
    /// What to do with them.
    #[command(subcommand)]
    pub verb: RegressionsVerb,
}

/// What can be done with regressions.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RegressionsVerb {
    /// Save a run's failure and its smallest plan as a regression
    Add {
        /// The directory of a run that found a violation
        #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
        run: PathBuf,
        /// Directory of saved regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
        /// Allow the recorded program to run, even if you haven't run it here before
        #[arg(long)]
        trust: bool,
    },
    /// List the saved regressions
    List {
        /// Directory of saved regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
        /// Print the list as JSON
        #[arg(long)]
        json: bool,
    },
    /// Rerun regressions to see if they are fixed; exits with 1 if any still fails
    Verify {
        /// Regressions to run [default: all]
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Delete the regressions that are fixed, so that campaigns stop running them
        #[arg(long)]
        close: bool,
        /// If a saved plan passes, also try this many new plans with the same faults [default: 6 on
        /// real processes, 40 in virtual time]
        #[arg(long, value_name = "N")]
        new_plans: Option<u64>,
        /// Allow the recorded programs to run, even if you haven't run them here before
        #[arg(long)]
        trust: bool,
        /// Directory of saved regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
        /// With --close, delete the named regressions without running them, for example because they are obsolete
        #[arg(long, requires = "close", requires = "names", conflicts_with = "new_plans")]
        force: bool,
    },
}

/// `temblor prune`
#[derive(Debug, Clone, Args)]
pub(crate) struct PruneArgs {
    /// The results directory
    #[arg(value_name = "DIR", default_value = "results")]
    pub results: PathBuf,
    /// Keep the N most recent runs
    #[arg(long, value_name = "N", required_unless_present_any = ["older_than", "images"])]
    pub keep: Option<u64>,
    /// Delete only runs older than this, such as 720h (30 days)
    #[arg(long, value_name = "TIME", value_parser = parse_us)]
    pub older_than: Option<u64>,
    /// Also delete runs and campaigns that found a violation
    #[arg(long)]
    pub violations: bool,
    /// Only print what would be deleted
    #[arg(long)]
    pub dry_run: bool,
    /// Delete cached images instead of runs. With --older-than, delete only images unused for that long
    #[arg(long, conflicts_with_all = ["results", "keep", "violations"])]
    pub images: bool,
}
