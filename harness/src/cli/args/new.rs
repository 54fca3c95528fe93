//! The arguments of `new` and `machine`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::added_values;

/// `temblor new`
#[derive(Debug, Clone, Args)]
pub struct NewArgs {
    /// What.
    #[command(subcommand)]
    pub what: NewWhat,
}

/// What `temblor new` can create.
#[derive(Debug, Clone, clap::Subcommand)]
pub enum NewWhat {
    /// Create a small working node that communicates over stdin and stdout
    Node(NewNodeArgs),
    /// Create a description and an adapter for a real system
    System(NewSystemArgs),
}

/// `temblor new node`
#[derive(Debug, Clone, Args)]
pub struct NewNodeArgs {
    /// The language to write the node in
    #[arg(long, value_name = "LANGUAGE", value_enum)]
    pub lang: Language,
    /// The kind of node to create
    #[arg(long, short = 'w', value_name = "WORKLOAD", value_enum, default_value_t)]
    pub workload: Deed,
    /// The directory to create [default: my-node]. Existing files are never overwritten
    #[arg(value_name = "DIR")]
    pub folder: Option<PathBuf>,
}

/// `temblor new system`
#[derive(Debug, Clone, Args)]
pub struct NewSystemArgs {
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
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// The template that [`Deed`] lacks.
const ELECTION: &str = "election";

/// A subcommand of `new` with what its released arguments lack.
pub(in crate::cli) fn extended(what: clap::Command) -> clap::Command {
    match what.get_name() {
        "node" => with_election(what),
        "system" => with_system_flags(what),
        _ => what,
    }
}

fn with_election(node: clap::Command) -> clap::Command {
    let election =
        clap::builder::PossibleValue::new(ELECTION).help("Leader election, with at most one leader per term");
    added_values::accept(node, "workload", added_values::released::<Deed>().chain([election]), Deed::Broadcast)
}

/// Whether these arguments of `new` ask for that template.
pub(in crate::cli) fn is_election(new: &clap::ArgMatches) -> bool {
    new.subcommand_matches("node").is_some_and(|flags| added_values::typed(flags, "workload") == Some(ELECTION))
}

/// The kinds of protocols that have a template of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Protocol {
    ReplicatedLog,
    Broadcast,
    Broker,
    Election,
    WorkQueue,
    Singleton,
}

/// The flag and the help of each protocol.
const PROTOCOLS: [(&str, Protocol, &str); 6] = [
    (
        "replicated-log",
        Protocol::ReplicatedLog,
        "Test a Raft or Paxos log: from the log lines of COMMAND, or else as a library in an adapter",
    ),
    ("broadcast", Protocol::Broadcast, "Test the order and delivery of messages between peers, from their log lines"),
    ("broker", Protocol::Broker, "Test a message broker, with publishers, subscribers and two topics"),
    ("election", Protocol::Election, "Test a leader election, from its log lines"),
    ("work-queue", Protocol::WorkQueue, "Test that workers which run COMMAND handle each job at least once"),
    ("singleton", Protocol::Singleton, "Test that only one copy of COMMAND is active at a time, as under a lease"),
];

fn with_system_flags(system: clap::Command) -> clap::Command {
    let help = "Run COMMAND as the workload and the final check, instead of using an adapter";
    let test = clap::Arg::new("test").long("test").value_name("COMMAND").conflicts_with("lang").help(help);
    let help = "Test an embedded storage library instead of a server";
    let library = clap::Arg::new("library").long("library").action(clap::ArgAction::SetTrue).help(help);
    let help = "Import a Compose file, or JSON from `docker compose config`. --test can then be a service name";
    let from = clap::Arg::new("from").long("from").value_name("FILE").value_parser(clap::value_parser!(PathBuf));
    let from = from.conflicts_with_all(["library", "lang", "command"]).help(help);
    let help = "Pass an environment variable to the Compose file. Its value is saved in the description";
    let env = clap::Arg::new("env").long("env").value_name("NAME[=VALUE]").action(clap::ArgAction::Append);
    let about = "Start from a copy of a bundled system (see `temblor list`)";
    let like = clap::Arg::new("like").long("like").value_name("SYSTEM").help(about);
    let like = like.conflicts_with_all(["library", "lang", "command", "from", "test"]);
    let about = "Test a client that stores its data in S3, using this local server [default: minio]";
    let s3 = clap::Arg::new("s3").long("s3").value_name("SERVER").value_parser(["minio", "seaweedfs"]).help(about);
    let s3 = s3.num_args(0..=1).default_missing_value("minio");
    let s3 = s3.conflicts_with_all(["library", "lang", "command", "from", "env", "like", "init", "load", "check"]);
    let about = "Run COMMAND once, and test the servers that it starts on localhost";
    let launch = clap::Arg::new("launch").long("launch").value_name("COMMAND").help(about);
    let launch = launch.conflicts_with_all(["library", "lang", "command", "from", "like", "s3", "protocol"]);
    let about = "A server that --test or --launch starts [default with --launch: guessed]";
    let server = clap::Arg::new("server").long("server").value_name("PROGRAM").help(about);
    let server = server.conflicts_with_all(["library", "lang", "command", "from", "like", "s3", "protocol"]);
    let protocols = PROTOCOLS.map(|(name, _, help)| {
        let flag = clap::Arg::new(name).long(name).action(clap::ArgAction::SetTrue).group("protocol").help(help);
        flag.conflicts_with_all(["library", "lang", "from", "env", "like", "s3", "test", "init", "load", "check"])
    });
    let optional = |arg: clap::Arg| {
        arg.required(false).required_unless_present_any([
            "library",
            "from",
            "like",
            "s3",
            "launch",
            "server",
            "replicated-log",
        ])
    };
    let shell = |name: &'static str, needs: &'static str, help: &'static str| {
        let arg = clap::Arg::new(name).long(name).value_name("COMMAND").requires(needs).requires("library").help(help);
        arg.conflicts_with_all(["lang", "command", "from", "like", "test"])
            .value_parser(clap::builder::NonEmptyStringValueParser::new())
    };
    system
        .arg(test.value_parser(clap::builder::NonEmptyStringValueParser::new()))
        .arg(library.conflicts_with_all(["test", "command"]))
        .arg(shell("init", "load", "With --load, the command that creates the store"))
        .arg(shell("load", "check", "With --library, repeat COMMAND in the data directory as the workload"))
        .arg(shell("check", "load", "With --load, the command that must succeed after each crash"))
        .args(protocols)
        .arg(launch.value_parser(clap::builder::NonEmptyStringValueParser::new()))
        .arg(server.action(clap::ArgAction::Append))
        .args([like, s3, from, env.requires("from").help(help)])
        .mut_args(|arg| if arg.get_id() == "command" { optional(arg) } else { arg })
}

/// The values of those flags.
#[derive(Debug, Default)]
pub(in crate::cli) struct SystemFlags {
    pub test: Option<String>,
    pub is_library: bool,
    pub protocol: Option<Protocol>,
    /// The commands that take the place of its adapter, by their flags.
    pub commands: Vec<(&'static str, String)>,
    pub like: Option<String>,
    pub s3: Option<String>,
    pub launch: Option<String>,
    pub servers: Vec<String>,
    pub from: Option<PathBuf>,
    pub variables: Vec<String>,
}

impl SystemFlags {
    pub fn of(flags: &clap::ArgMatches) -> Self {
        Self {
            test: flags.try_get_one("test").ok().flatten().cloned(),
            is_library: is_set(flags, "library"),
            protocol: PROTOCOLS.iter().find(|(name, ..)| is_set(flags, name)).map(|(_, protocol, _)| *protocol),
            commands: ["init", "load", "check"]
                .into_iter()
                .filter_map(|name| Some((name, flags.try_get_one::<String>(name).ok()??.clone())))
                .collect(),
            like: flags.try_get_one("like").ok().flatten().cloned(),
            s3: flags.try_get_one("s3").ok().flatten().cloned(),
            launch: flags.try_get_one("launch").ok().flatten().cloned(),
            servers: flags.try_get_many::<String>("server").ok().flatten().into_iter().flatten().cloned().collect(),
            from: flags.try_get_one("from").ok().flatten().cloned(),
            variables: flags.try_get_many::<String>("env").ok().flatten().into_iter().flatten().cloned().collect(),
        }
    }
}

/// Whether a flag was given. The command line may not have it.
pub(in crate::cli) fn is_set(flags: &clap::ArgMatches, name: &str) -> bool {
    flags.try_get_one(name).is_ok_and(|value| value == Some(&true))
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
pub enum Deed {
    /// Reliable broadcast
    #[default]
    Broadcast,
    /// A linearizable key-value store
    LinKv,
}

/// The new node's language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Language {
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
pub enum AdapterLanguage {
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
pub struct MachineArgs {
    /// The machine's description, as JSON; without one, temblor only checks whether
    /// it can set up a machine
    #[arg(value_name = "FILE")]
    pub blueprint: Option<PathBuf>,
}
