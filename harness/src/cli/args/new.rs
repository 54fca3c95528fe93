//! The arguments of `new` and `machine`.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};

/// The arguments of `new system` that conflict with `--init`, `--load` and `--check`.
const NOT_WITH_STEPS: [&str; 5] = ["lang", "command", "from", "like", "test"];
/// The arguments of `new system` that conflict with `--launch` and `--server`.
const NOT_WITH_LAUNCHERS: [&str; 7] = ["library", "lang", "command", "from", "like", "s3", "protocol"];
/// The arguments of `new system` that conflict with the flag of a protocol.
const NOT_WITH_PROTOCOLS: [&str; 10] =
    ["library", "lang", "from", "env", "like", "s3", "test", "init", "load", "check"];

/// `temblor new`
#[derive(Debug, Clone, Args)]
pub(crate) struct NewArgs {
    #[command(subcommand)]
    pub what: NewWhat,
}

impl NewArgs {
    /// Whether temblor runs the user's launcher or suite once, to learn about its servers.
    pub(crate) fn starts_processes(&self) -> bool {
        matches!(&self.what, NewWhat::System(args) if args.launch.is_some() || !args.servers.is_empty())
    }
}

/// What `temblor new` can create.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum NewWhat {
    /// Create a small working node that communicates over stdin and stdout
    Node(NewNodeArgs),
    /// Create a description and an adapter for a real system
    System(Box<NewSystemArgs>),
}

/// `temblor new node`
#[derive(Debug, Clone, Args)]
pub(crate) struct NewNodeArgs {
    /// The language to write the node in
    #[arg(long, value_name = "LANGUAGE", value_enum)]
    pub lang: Language,
    /// The kind of node to create
    #[arg(long, short = 'w', value_name = "WORKLOAD", value_enum, default_value_t)]
    pub workload: NodeKind,
    /// The directory to create [default: my-node]. Existing files are never overwritten
    #[arg(value_name = "DIR")]
    pub folder: Option<PathBuf>,
}

/// `temblor new system`
#[derive(Debug, Clone, Args)]
pub(crate) struct NewSystemArgs {
    /// A name for the system, also used in file names
    #[arg(value_name = "NAME", value_parser = parse_name)]
    pub name: String,
    /// The language to write the adapter in
    #[arg(long, value_name = "LANGUAGE", value_enum, default_value_t)]
    pub lang: AdapterLanguage,
    /// The directory to create [default: NAME-test]. Existing files are never overwritten
    #[arg(long, value_name = "DIR")]
    pub folder: Option<PathBuf>,
    /// The command that starts one node in the foreground, as you would type it in the current
    /// directory
    #[arg(last = true, value_name = "COMMAND",
          required_unless_present_any = ["library", "from", "like", "s3", "launch", "server", "replicated_log"])]
    pub command: Vec<String>,
    /// Run COMMAND as the workload and the final check, instead of using an adapter
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "lang")]
    pub test: Option<String>,
    /// Test an embedded storage library instead of a server
    #[arg(long, conflicts_with_all = ["test", "command"])]
    pub library: bool,
    /// With --load, the command that creates the store
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(),
          requires = "load", requires = "library", conflicts_with_all = NOT_WITH_STEPS)]
    pub init: Option<String>,
    /// With --library, repeat COMMAND in the data directory as the workload
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(),
          requires = "check", requires = "library", conflicts_with_all = NOT_WITH_STEPS)]
    pub load: Option<String>,
    /// With --load, the command that must succeed after each crash
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(),
          requires = "load", requires = "library", conflicts_with_all = NOT_WITH_STEPS)]
    pub check: Option<String>,
    #[command(flatten)]
    pub protocol: ProtocolArgs,
    /// Run COMMAND once, and test the servers that it starts on localhost
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(),
          conflicts_with_all = NOT_WITH_LAUNCHERS)]
    pub launch: Option<String>,
    /// A server that --test or --launch starts [default with --launch: guessed]
    #[arg(long = "server", id = "server", value_name = "PROGRAM", conflicts_with_all = NOT_WITH_LAUNCHERS)]
    pub servers: Vec<String>,
    /// Start from a copy of a bundled system (see `temblor list`)
    #[arg(long, value_name = "SYSTEM", conflicts_with_all = ["library", "lang", "command", "from", "test"])]
    pub like: Option<String>,
    /// Test a client that stores its data in S3, using this local server [default: minio]
    #[arg(long, value_name = "SERVER", value_parser = ["minio", "seaweedfs"],
          num_args = 0..=1, default_missing_value = "minio",
          conflicts_with_all = ["library", "lang", "command", "from", "env", "like", "init", "load", "check"])]
    pub s3: Option<String>,
    /// Import a Compose file, or JSON from `docker compose config`. --test can then be a service name
    #[arg(long, value_name = "FILE", conflicts_with_all = ["library", "lang", "command"])]
    pub from: Option<PathBuf>,
    /// Pass an environment variable to the Compose file. Its value is saved in the description
    #[arg(long, value_name = "NAME[=VALUE]", requires = "from")]
    pub env: Vec<String>,
}

/// The flags that choose a protocol's template. At most one is given.
#[derive(Debug, Clone, Args)]
#[group(id = "protocol", multiple = false)]
pub(crate) struct ProtocolArgs {
    /// Test a Raft or Paxos log: from the log lines of COMMAND, or else as a library in an adapter
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    replicated_log: bool,
    /// Test the order and delivery of messages between peers, from their log lines
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    broadcast: bool,
    /// Test a message broker, with publishers, subscribers and two topics
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    broker: bool,
    /// Test a leader election, from its log lines
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    election: bool,
    /// Test that workers which run COMMAND handle each job at least once
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    work_queue: bool,
    /// Test that only one copy of COMMAND is active at a time, as under a lease
    #[arg(long, conflicts_with_all = NOT_WITH_PROTOCOLS)]
    singleton: bool,
}

/// The kinds of protocols that have a template of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    ReplicatedLog,
    Broadcast,
    Broker,
    Election,
    WorkQueue,
    Singleton,
}

impl ProtocolArgs {
    /// The protocol whose flag was given.
    pub(crate) fn chosen(&self) -> Option<Protocol> {
        let flags = [
            (self.replicated_log, Protocol::ReplicatedLog),
            (self.broadcast, Protocol::Broadcast),
            (self.broker, Protocol::Broker),
            (self.election, Protocol::Election),
            (self.work_queue, Protocol::WorkQueue),
            (self.singleton, Protocol::Singleton),
        ];
        flags.into_iter().find(|(is_given, _)| *is_given).map(|(_, protocol)| protocol)
    }
}

/// A name that is also valid as a file name everywhere.
fn parse_name(text: &str) -> Result<String, String> {
    if ["adapter", "campaign"].contains(&text) {
        return Err("this name is reserved for a generated file\n\n  tip: use the name of your system".to_owned());
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !text.is_empty() && text.chars().all(is_plain) && !text.starts_with('-') {
        Ok(text.to_owned())
    } else {
        Err("not a valid name\n\n  tip: use letters, digits, - and _".to_owned())
    }
}

/// What the new node does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum NodeKind {
    /// Reliable broadcast
    #[default]
    Broadcast,
    /// A linearizable key-value store
    LinKv,
    /// Leader election, with at most one leader per term
    Election,
}

/// The new node's language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Language {
    /// Python 3, standard library only
    Python,
    /// JavaScript on Node.js, no dependencies
    Javascript,
    /// Go, standard library only
    Go,
    /// Rust, with `serde_json`
    Rust,
}

/// The language of a new adapter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum AdapterLanguage {
    /// Python 3, standard library only
    #[default]
    Python,
    /// Go, standard library only
    Go,
    /// Rust, with `serde_json`
    Rust,
}

/// `temblor machine`
#[derive(Debug, Clone, Args)]
pub(crate) struct MachineArgs {
    /// The machine's description, as JSON; without one, temblor only checks whether
    /// it can set up a machine
    #[arg(value_name = "FILE")]
    pub blueprint: Option<PathBuf>,
}
