//! The arguments of each subcommand.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};

use super::ForeignArgs;
use super::runs::run_path;
use super::{Executor, JudgeArgs, SystemArgs, WishArgs};
use crate::config::durations::parse_some_us;
use crate::config::node_command::NodeCommand;

/// `temblor run`
#[derive(Debug, Clone, Args)]
pub struct RunArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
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
    #[allow(missing_docs, reason = "the flattened struct is documented")]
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
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub judge: JudgeArgs,
}

impl RunArgs {
    /// Somebody else's program, if that is what is to be started.
    pub fn foreign(&self) -> Option<NodeCommand> {
        let programs = NodeCommand::of(self.bin.clone(), self.upgrade_to.clone())?;
        Some(NodeCommand { args: self.bin_args.clone(), env: self.env.iter().cloned().collect(), ..programs })
    }
}

/// The programs of the nodes, for verbs that take no arguments for them.
#[derive(Debug, Clone, Default, Args)]
#[non_exhaustive]
pub struct ProgramArgs {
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
pub struct PlanArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub system: SystemArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub wishes: WishArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub programs: ProgramArgs,
    /// The executor to plan for. In virtual time, nodes can also crash in the middle of a step
    #[arg(long, short = 'x', value_name = "NAME", value_enum, default_value_t)]
    pub executor: Executor,
}

/// `temblor check`
#[derive(Debug, Clone, Args)]
pub struct CheckArgs {
    /// History files, run directories, Jepsen store directories, or - for stdin. You can also pass
    /// one log file per node
    #[arg(required = true, value_name = "PATH")]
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

/// `temblor replay`
#[derive(Debug, Clone, Args)]
pub struct ReplayArgs {
    /// A run directory or an exported zip archive
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    /// How many times to repeat the run
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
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
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub judge: JudgeArgs,
}

/// `temblor shrink`
#[derive(Debug, Clone, Args)]
pub struct ShrinkArgs {
    /// The directory of a run that found a violation
    #[arg(value_name = "RUN", default_value = "results/latest", value_parser = run_path())]
    pub run: PathBuf,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub programs: ProgramArgs,
    /// How to run candidate plans [default: sim for bundled algorithms, lockstep for your own
    /// nodes, processes for real systems and upgrades]
    #[arg(long, short = 'x', value_name = "NAME", value_enum)]
    pub executor: Option<Executor>,
    /// Time limit for shrinking [default: 60s, or 10m on real processes]
    #[arg(long, value_name = "TIME", value_parser = parse_some_us)]
    pub budget: Option<u64>,
    /// Allow the recorded program to run, even if you haven't run it here before
    #[arg(long)]
    pub trust: bool,
    /// Directory for the final run of the smallest plan
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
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

/// `temblor completions`
#[derive(Debug, Clone, Args)]
pub struct CompletionsArgs {
    /// Your shell
    #[arg(value_enum, value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

/// `temblor man`
#[derive(Debug, Clone, Args)]
pub struct ManArgs {
    /// Directory to write the man pages to
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

/// `temblor doctor`
#[derive(Debug, Clone, Args)]
pub struct DoctorArgs {
    /// The results directory to check
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// Print the results as JSON
    #[arg(long)]
    pub json: bool,
}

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

/// `temblor list`
#[derive(Debug, Clone, Args)]
pub struct ListArgs {
    /// What to list
    #[arg(value_name = "TABLE", default_value = "systems", value_parser = tables())]
    pub what: ListWhat,
    /// Print the list as JSON
    #[arg(long)]
    pub json: bool,
}

/// Reads the name of a table. Its help has real systems first.
fn tables() -> impl TypedValueParser<Value = ListWhat> {
    use ListWhat::{Algorithms, Bugs, Checkers, Faults, Plans, Systems, Workloads};
    let names = [Systems, Workloads, Faults, Checkers, Algorithms, Bugs, Plans].map(|table| table.to_possible_value());
    PossibleValuesParser::new(names.into_iter().flatten()).try_map(|name| ListWhat::from_str(&name, false))
}

/// The tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ListWhat {
    /// Bundled algorithms and their guarantees
    Algorithms,
    /// Bundled real systems and their known violations
    Systems,
    /// Planted bugs, and the property that each violates
    Bugs,
    /// Workloads that clients can run
    Workloads,
    /// Faults that temblor can inject
    Faults,
    /// The properties that temblor checks
    #[value(alias = "properties")]
    Checkers,
    /// Bundled plans for --plan. Each planted bug also has a plan of the same name
    Plans,
}

/// `temblor schema`
#[derive(Debug, Clone, Args)]
pub struct SchemaArgs {
    /// The file format
    #[arg(value_enum, value_name = "FORMAT")]
    pub what: SchemaWhat,
}

/// The formats that have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SchemaWhat {
    /// One line of history.jsonl
    History,
    /// plan.json
    Plan,
    /// A campaign file
    Campaign,
    /// A system description. Editors can use the schema to complete and validate the TOML
    #[value(alias = "system")]
    Description,
}
