//! The verbs for real systems that [`super::Verb`] lacks, and the arguments of those for a cluster that a person or a script works with.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{ProgramArgs, of_explorations};
use crate::config::durations::parse_some_us;

#[derive(Debug, Subcommand)]
#[command(about = None, long_about = None)]
pub(crate) enum ClusterVerb {
    /// Start a real system, and a shell or a command beside it
    #[command(after_help = UP_EXAMPLES)]
    Up(UpArgs),
    /// Inject faults into a running cluster, or look at it
    #[command(after_help = CTL_EXAMPLES)]
    Ctl(CtlArgs),
    /// Reopen a store in the states that crashes can leave
    #[command(after_help = of_explorations::EXAMPLES)]
    Explore(of_explorations::ExploreArgs),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct UpArgs {
    /// A bundled system (see `temblor list systems`), or a description
    #[arg(value_name = "SYSTEM")]
    pub system: String,
    /// The variant of the system
    #[arg(long, value_name = "NAME")]
    pub variant: Option<String>,
    /// How many nodes; with roles, those of the main role
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=128))]
    pub nodes: Option<u16>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// Allow faults that the system does not claim to tolerate
    #[arg(long)]
    pub beyond_model: bool,
    /// Use ordinary files and the true clock, so there are no faults of disks and
    /// clocks
    #[arg(long)]
    pub plain: bool,
    /// Judge the recorded operations by these properties instead of the promised
    /// ones
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub require: Option<Vec<String>>,
    /// How long a node may take to get ready, if longer than its description says
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_some_us)]
    pub init_timeout: u64,
    /// The seed of everything random [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The folder for runs and the `latest` link
    #[arg(long, value_name = "DIR", default_value = "results")]
    pub out: PathBuf,
    /// The command, which runs on a client machine [default: your shell]
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct CtlArgs {
    /// A fault or an action; or status, heal, lift, quiet, exec, report, stop or send
    #[arg(value_name = "WHAT")]
    pub what: String,
    /// Nodes, `leader`, and the fields of a fault as KEY=VALUE
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// Lift the fault after this time [default: at `heal` or `lift`]
    #[arg(long = "for", value_name = "TIME", value_parser = parse_some_us)]
    pub length: Option<u64>,
    /// The other end of the links [default: all other servers]
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    pub to: Option<Vec<String>>,
    /// The role or the process that the fault is for: db, db.patroni
    #[arg(long, value_name = "AIM")]
    pub on: Option<String>,
    /// The daemon in whose container exec runs the command
    #[arg(long = "in", value_name = "PROCESS")]
    pub within: Option<String>,
    /// The socket, or the folder of the run [default: `$TEMBLOR_SOCKET`, or
    /// results/latest]
    #[arg(long, value_name = "PATH")]
    pub socket: Option<PathBuf>,
    /// Print the reply as JSON
    #[arg(long)]
    pub json: bool,
    /// The command for exec
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

const UP_EXAMPLES: &str = "\
Examples:
  temblor up etcd                           # leaving the shell ends the cluster
  temblor up etcd -- pytest tests/failover  # a failure is a violation
  temblor up my-store.toml --plain

Within either, `temblor ctl` injects faults. $TEMBLOR_ADDRESSES has the
addresses of the nodes, and their names work too.";

const CTL_EXAMPLES: &str = "\
Examples:
  temblor ctl status
  temblor ctl partition leader
  temblor ctl delay n1 --to n2 delay=300ms --for 5s
  temblor ctl kill n2
  temblor ctl call client1 --to n1 name='POST /charges' caller=500
  temblor ctl lift 3
  temblor ctl heal
  temblor ctl exec n2 -- etcdctl endpoint status
  temblor ctl exec db1 --in postgres -- psql
  temblor ctl send '{\"op\":\"status\"}'

It returns when the fault is in force. The exit code is 2 if the request was
refused, and 3 if a fault has ended without an effect. exec returns the exit
code of its command.";
