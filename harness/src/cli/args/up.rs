//! The arguments of `up` and `ctl`.

use std::path::PathBuf;

use clap::Args;

use super::ProgramArgs;
use crate::config::durations::parse_some_us;

#[derive(Debug, Clone, Args)]
pub(crate) struct UpArgs {
    /// A bundled system (see `temblor list systems`) or your own description, NAME.toml
    #[arg(value_name = "SYSTEM")]
    pub system: String,
    /// The variant of the system to run
    #[arg(long, value_name = "NAME")]
    pub variant: Option<String>,
    /// Number of nodes (in the main role, if the system has roles)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=128))]
    pub nodes: Option<u16>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// Allow faults that the system does not claim to tolerate
    #[arg(long)]
    pub beyond_model: bool,
    /// Use ordinary files and the real clock. This disables disk and clock faults
    #[arg(long)]
    pub plain: bool,
    /// Check these properties instead of the ones that the system promises
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub require: Option<Vec<String>>,
    /// How long to wait for a node to be ready. A longer timeout in the description takes
    /// precedence
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_some_us)]
    pub init_timeout: u64,
    /// Seed for all random choices [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Directory for results and the `latest` symlink
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// The command to run on a client machine [default: your shell]
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct CtlArgs {
    /// A fault, an action, or one of: status, heal, lift, quiet, exec, report, stop, send
    #[arg(value_name = "WHAT")]
    pub what: String,
    /// Target nodes or `leader`, and fault parameters as KEY=VALUE
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// End the fault after this long [default: when you run `heal` or `lift`]
    #[arg(long = "for", value_name = "TIME", value_parser = parse_some_us)]
    pub length: Option<u64>,
    /// For network faults, the nodes at the other end [default: all other servers]
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    pub to: Option<Vec<String>>,
    /// The role or process to target, such as db or db.patroni
    #[arg(long, value_name = "AIM")]
    pub on: Option<String>,
    /// For exec, run the command in this process's container
    #[arg(long = "in", value_name = "PROCESS")]
    pub within: Option<String>,
    /// The control socket or run directory [default: `$TEMBLOR_SOCKET`, or results/latest]
    #[arg(long, value_name = "PATH")]
    pub socket: Option<PathBuf>,
    /// Print the reply as JSON
    #[arg(long)]
    pub json: bool,
    /// The command that exec runs
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}
