//! The arguments of what is done many times: campaigns, shards, regressions, and cleaning up after them.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Keep;
use super::runs::run_path;
use crate::config::durations::{parse_some_us, parse_us};

/// `temblor campaign`
#[derive(Debug, Clone, Default, Args)]
pub struct CampaignArgs {
    /// A campaign file, or a preset: demo, smoke, nightly, soak, systems
    #[arg(value_name = "FILE", required_unless_present = "resume", conflicts_with = "resume")]
    pub file: Option<String>,
    /// Continue an interrupted campaign
    #[arg(long, value_name = "DIR")]
    pub resume: Option<PathBuf>,
    /// Allow the folder's program to start, even if you have never run it from here
    #[arg(long, requires = "resume")]
    pub trust: bool,
    /// The seed of all plans [default: random, and printed]
    #[arg(long, value_name = "N", conflicts_with = "resume")]
    pub seed: Option<u64>,
    /// Derive the seed from the date: a new one each day (UTC)
    #[arg(long, value_name = "WHAT", value_parser = ["date"], conflicts_with_all = ["seed", "resume"])]
    pub seed_from: Option<String>,
    /// How many runs, over all shards; overrides the file
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "resume")]
    pub runs: Option<u64>,
    /// How long the campaign runs; overrides the file
    #[arg(long = "for", value_name = "TIME", value_parser = parse_some_us, conflicts_with_all = ["runs", "resume"])]
    pub time: Option<u64>,
    /// The most runs at the same time; fewer if the machine is busy
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    /// Run only one part of the campaign: i/n, or auto to take both numbers from
    /// the CI service, Kubernetes, Slurm or GNU parallel
    #[arg(long, value_name = "I/N", conflicts_with = "resume")]
    pub shard: Option<String>,
    /// Skip the planted bug that the campaign must find first
    #[arg(long, conflicts_with = "resume")]
    pub no_canary: bool,
    /// Which run folders to keep; overrides the file
    #[arg(long, value_name = "WHICH", value_enum, conflicts_with = "resume")]
    pub keep: Option<Keep>,
    /// The folder that keeps failures for the next campaign; overrides the file
    #[arg(long, value_name = "DIR", conflicts_with = "resume")]
    pub regressions: Option<PathBuf>,
    /// The folder for the campaign's results and the `latest` link
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}

/// `temblor merge`
#[derive(Debug, Clone, Args)]
pub struct MergeArgs {
    /// The folders of the shards
    #[arg(required = true, value_name = "DIR")]
    pub shards: Vec<PathBuf>,
    /// The folder for the merged results
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}

/// `temblor regressions`
#[derive(Debug, Clone, Args)]
pub struct RegressionsArgs {
    /// What to do with them.
    #[command(subcommand)]
    pub verb: RegressionsVerb,
}

/// What can be done with regressions.
#[derive(Debug, Clone, Subcommand)]
pub enum RegressionsVerb {
    /// Keep a run's failure, with its smallest plan
    Add {
        /// The folder of a run with a violation
        #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
        run: PathBuf,
        /// The folder of the regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
        /// Allow the run's program to start, even if you have never run it from
        /// here
        #[arg(long)]
        trust: bool,
    },
    /// List them
    List {
        /// The folder of the regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
        /// Print one JSON array
        #[arg(long)]
        json: bool,
    },
    /// Run them, as often as it takes to call them fixed; exit code 1 if one still
    /// fails
    Verify {
        /// Run only these
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Delete those that are fixed, so that no campaign runs them again
        #[arg(long)]
        close: bool,
        /// If a kept plan holds, also try this many new plans with the same faults
        /// [default: 6 on real processes, 40 in virtual time]
        #[arg(long, value_name = "N")]
        new_plans: Option<u64>,
        /// Allow their programs to start, even if you have never run them from here
        #[arg(long)]
        trust: bool,
        /// The folder of the regressions
        #[arg(long, value_name = "DIR", default_value = "regressions")]
        regressions: PathBuf,
    },
}

/// `temblor prune`
#[derive(Debug, Clone, Args)]
pub struct PruneArgs {
    /// The results folder
    #[arg(value_name = "DIR", default_value = "results")]
    pub results: PathBuf,
    /// Keep this many of the newest runs
    #[arg(long, value_name = "N", required_unless_present = "older_than")]
    pub keep: Option<u64>,
    /// Delete only runs that are older than this: 720h is a month
    #[arg(long, value_name = "TIME", value_parser = parse_us)]
    pub older_than: Option<u64>,
    /// Also delete runs and campaigns with a violation
    #[arg(long)]
    pub violations: bool,
    /// Only print what would be deleted
    #[arg(long)]
    pub dry_run: bool,
}

/// `prune` with the flag that [`PruneArgs`] lacks.
pub(super) fn with_images(prune: clap::Command) -> clap::Command {
    let help = "Clear the cache of images, and leave the runs; with --older-than, only images that were not used since";
    let images = clap::Arg::new("images").long("images").action(clap::ArgAction::SetTrue).help(help);
    prune
        .arg(images.conflicts_with_all(["results", "keep", "violations"]))
        .mut_args(|arg| if arg.get_id() == "keep" { arg.required_unless_present("images") } else { arg })
}
