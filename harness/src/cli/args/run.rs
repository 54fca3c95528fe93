//! The arguments of `run` and `plan`.

use std::path::PathBuf;

use clap::Args;

use crate::config::durations::parse_some_us;
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, JudgeArgs, SystemArgs, WishArgs};

/// `temblor run`
#[derive(Debug, Clone, Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub system: SystemArgs,
    /// Plant this bug in the nodes (see `temblor list bugs`)
    #[arg(long, value_name = "NAME")]
    pub bug: Option<String>,
    /// For a real system, the version to test: a path to its main program, an image, or
    /// NAME=PATH,... for several programs. For an algorithm, your own node program, with its
    /// arguments after -- (see node/PROTOCOL.md)
    #[arg(long, value_name = "FILE", conflicts_with = "bug")]
    pub bin: Option<PathBuf>,
    /// Do a rolling upgrade to this version during the run. Accepts the same values as --bin and
    /// passes the same arguments. Without --bin, a real system starts on the installed version
    #[arg(long, value_name = "FILE", conflicts_with = "bug")]
    pub upgrade_to: Option<PathBuf>,
    /// Arguments to pass to the --bin program
    #[arg(last = true, value_name = "ARGS", requires = "bin")]
    pub bin_args: Vec<String>,
    /// Set an environment variable for the --bin program (repeatable)
    #[arg(long, value_name = "NAME=VALUE", requires = "bin", value_parser = parse_variable)]
    pub env: Vec<(String, String)>,
    #[command(flatten)]
    pub wishes: WishArgs,
    /// Run this plan instead of a random one: a file, a name from `temblor list
    /// plans`, or the name of a planted bug
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis", "nodes", "time_limit", "rate", "workload", "chain_depth", "burst_size", "topology", "nemesis_interval", "latency", "concurrency", "seed", "key_count", "min_txn_length", "max_txn_length", "max_writes_per_key"])]
    pub plan: Option<PathBuf>,
    /// How to run the nodes
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t)]
    pub executor: Executor,
    /// Run each plan twice and report any difference between the two histories (virtual time only)
    #[arg(long)]
    pub verify: bool,
    /// Isolate each node's network, processes and files, as if it ran on its own machine. Network
    /// faults then apply to packets. Requires --executor processes, but not root
    #[arg(long)]
    pub machines: bool,
    /// How long to wait for a node to start
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_some_us)]
    pub init_timeout: u64,
    /// Print the nodes' stderr during the run (real processes only)
    #[arg(long)]
    pub log_stderr: bool,
    /// Number of runs, with consecutive seeds. Stops at the first violation
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub runs: u64,
    /// Continue after a violation
    #[arg(long)]
    pub keep_going: bool,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    #[command(flatten)]
    pub judge: JudgeArgs,
}

impl RunArgs {
    /// Somebody else's program, if that is what is to be started.
    pub(crate) fn foreign(&self) -> Option<NodeCommand> {
        let programs = NodeCommand::of(self.bin.clone(), self.upgrade_to.clone())?;
        Some(NodeCommand { args: self.bin_args.clone(), env: self.env.iter().cloned().collect(), ..programs })
    }
}

/// The programs of the nodes, for verbs that take no arguments for them.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ProgramArgs {
    /// The node program, or the version to upgrade from. Accepts NAME=PATH, like `run`
    #[arg(long, value_name = "FILE")]
    pub bin: Option<PathBuf>,
    /// The version to upgrade to. Accepts NAME=PATH, like `run`
    #[arg(long, value_name = "FILE")]
    pub upgrade_to: Option<PathBuf>,
}

/// `NAME=VALUE`
fn parse_variable(text: &str) -> std::result::Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("not a variable assignment\n\n  tip: write NAME=VALUE".to_owned()),
    }
}

/// `temblor plan`
#[derive(Debug, Clone, Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    pub system: SystemArgs,
    #[command(flatten)]
    pub wishes: WishArgs,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// The executor to plan for. In virtual time, nodes can also crash in the middle of a step
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t)]
    pub executor: Executor,
}
