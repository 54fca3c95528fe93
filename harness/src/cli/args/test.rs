//! `temblor test`: the command line of `temblor run`, with Maelstrom's names, defaults and further options.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use temblor_workloads::topology::Topology;

use crate::cli::{Concurrency, Executor, RunArgs};

/// Maelstrom's interval between faults, and its quiet time before the final reads, in us.
const WAIT_US: u64 = 10_000_000;
/// Options of Maelstrom and Jepsen that mean nothing here: name, whether it has a value, and why.
const IGNORED: &[(&str, bool, &str)] = &[
    ("log-net-send", false, LOGGED),
    ("log-net-recv", false, LOGGED),
    ("logging-json", false, "--json prints the verdict as JSON"),
    ("leave-db-running", false, "temblor always stops its nodes"),
    ("no-ssh", false, LOCAL),
    ("username", true, LOCAL),
    ("password", true, LOCAL),
    ("ssh-private-key", true, LOCAL),
    ("strict-host-key-checking", false, LOCAL),
];
const LOGGED: &str = "messages between nodes are always logged to messages.jsonl in the run directory";
const LOCAL: &str = "all nodes run on this host";

/// `temblor test`: Maelstrom's options, with their defaults filled in. Times are in microseconds.
#[derive(Debug, Clone)]
pub struct TestArgs {
    /// What clients do: broadcast, echo, unique-ids, g-set, g-counter,
    /// pn-counter, lin-kv, kafka, txn-list-append, txn-rw-register, lock, bank, queue
    pub workload: String,
    /// The program that each node runs; empty for temblor's own nodes
    pub bin: PathBuf,
    /// The program's arguments
    pub bin_args: Vec<String>,
    /// How many nodes: n0, n1, ...
    pub node_count: u16,
    /// The names of the nodes, instead of their number
    pub nodes: Vec<String>,
    /// How long clients send requests
    pub time_limit: u64,
    /// Requests per second, over all nodes; 0.5 is one every two seconds
    pub rate: f64,
    /// How many clients: 10, or 4n for 4 per node
    pub concurrency: Concurrency,
    /// The faults to inject: partition, or any of `temblor list faults`
    pub nemesis: Vec<String>,
    /// How long each fault lasts, and the pause before the next one, on average
    pub nemesis_interval: u64,
    /// The topology that the broadcast workload sends to the nodes
    pub topology: Topology,
    /// How long a message takes
    pub latency: u64,
    /// The latency distribution
    pub latency_dist: Distribution,
    /// The share of requests that must succeed, in millionths
    pub availability: Option<u32>,
    /// How long the nodes may take to agree after the last fault, before the final
    /// reads
    pub settle: u64,
    /// How long nodes may take to start
    pub init_timeout: u64,
    /// Print the nodes' stderr during the run
    pub log_stderr: bool,
    /// Accepted for compatibility: messages.jsonl always has every message
    pub log_net_send: bool,
    /// Accepted for compatibility: messages.jsonl always has every message
    pub log_net_recv: bool,
    /// How many runs
    pub test_count: u64,
    /// How to run the nodes: processes, or lockstep for nodes that support virtual
    /// time
    pub executor: Executor,
    /// Seed for all random choices [default: random]
    pub seed: Option<u64>,
    /// Directory for results and the `latest` symlink
    pub out: PathBuf,
    /// The isolation levels that transactions must have; linearizable for lin-kv
    pub consistency_models: Vec<String>,
    /// How many keys transactions use at a time
    pub key_count: Option<u64>,
    /// How often transactions write a key before a new one replaces it
    pub max_writes_per_key: Option<u64>,
    /// The most operations of a transaction
    pub max_txn_length: Option<u64>,
    /// The rest of the command line.
    pub(crate) rest: Box<Rest>,
}

/// What `temblor test` takes beside the fields of [`TestArgs`].
#[derive(Debug, Clone)]
pub(crate) struct Rest {
    /// The command line as `temblor run` reads it.
    pub run: RunArgs,
    /// A file with more names of nodes.
    pub nodes_file: Option<PathBuf>,
    /// Whether exactly one of the program's arguments came without `--`. It may be meant as the algorithm.
    pub has_bare_word: bool,
    /// A note for each option without an effect.
    pub notes: Vec<String>,
}

/// The options that `temblor run` lacks.
#[derive(Args)]
struct MaelstromArgs {
    /// Number of nodes, named n0, n1, ... [default: 5; mostly 3 with --for]
    #[arg(long, value_name = "N", conflicts_with = "plan", value_parser = clap::value_parser!(u16).range(1..=128))]
    node_count: Option<u16>,
    /// Add a node with this name (repeatable)
    #[arg(long, short = 'n', value_name = "NAME", conflicts_with = "plan")]
    node: Vec<String>,
    /// Read node names from this file, one per line
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    nodes_file: Option<PathBuf>,
    /// The latency distribution
    #[arg(long, value_name = "NAME", conflicts_with = "plan", value_enum, default_value_t)]
    latency_dist: Distribution,
    /// The fraction of requests that must succeed, such as 0.99, or `total` for all
    #[arg(long, value_name = "PART", value_parser = parse_availability)]
    availability: Option<u32>,
}

/// How the latency varies from message to message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Distribution {
    /// Always the same
    #[default]
    Constant,
    /// Between zero and twice the latency
    Uniform,
    /// Usually below the given latency, but sometimes far above it
    Exponential,
}

impl Args for TestArgs {
    fn augment_args(command: Command) -> Command {
        let ignored = IGNORED.iter().map(|(name, has_value, _)| {
            Arg::new(*name).long(*name).hide(true).action(if *has_value { ArgAction::Set } else { ArgAction::SetTrue })
        });
        MaelstromArgs::augment_args(RunArgs::augment_args(command).mut_args(adapted))
            .args(ignored)
            .args_override_self(true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for TestArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut run = RunArgs::from_arg_matches(matches)?;
        let maelstrom = MaelstromArgs::from_arg_matches(matches)?;
        let ignored = IGNORED.iter().filter(|(name, ..)| !typed(matches, name).is_empty());
        let notes = ignored.map(|(name, _, why)| format!("--{name} has no effect: {why}")).collect();

        let (algorithm, words) = words(matches)?;
        let has_bare_word = algorithm.is_empty() && words.len() == 1;
        let (count, names) = nodes(matches);
        run.system.algorithm = algorithm;
        run.wishes.nodes = maelstrom.node_count.or(count);

        let wishes = &run.wishes;
        Ok(Self {
            workload: wishes.workload.clone().unwrap_or_else(|| "lin-kv".to_owned()),
            bin: run.bin.clone().unwrap_or_default(),
            bin_args: [words, run.bin_args.clone()].concat(),
            node_count: wishes.nodes.unwrap_or(5),
            nodes: [names, maelstrom.node].concat(),
            time_limit: wishes.time_limit.expect("it has a default"),
            rate: typed(matches, "rate").pop().and_then(|rate| rate.parse().ok()).unwrap_or(wishes.rate.into()),
            concurrency: wishes.concurrency.expect("it has a default"),
            nemesis: wishes.nemesis.clone(),
            nemesis_interval: wishes.nemesis_interval.unwrap_or(WAIT_US),
            topology: wishes.topology,
            latency: wishes.latency,
            latency_dist: maelstrom.latency_dist,
            availability: maelstrom.availability,
            settle: wishes.settle.unwrap_or(WAIT_US),
            init_timeout: run.init_timeout,
            log_stderr: run.log_stderr,
            log_net_send: matches.get_flag("log-net-send"),
            log_net_recv: matches.get_flag("log-net-recv"),
            test_count: run.runs,
            executor: run.executor,
            seed: wishes.seed,
            out: run.out.clone(),
            consistency_models: wishes.transactions.consistency_models.clone(),
            key_count: wishes.transactions.key_count.map(u64::from),
            max_writes_per_key: wishes.transactions.max_writes_per_key.map(u64::from),
            max_txn_length: wishes.transactions.max_txn_length.map(u64::from),
            rest: Box::new(Rest { run, nodes_file: maelstrom.nodes_file, has_bare_word, notes }),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|args| *self = args)
    }
}

/// An argument of `temblor run` as Maelstrom has it. Its value keeps the type that [`RunArgs`] expects; [`typed`] has the rest.
fn adapted(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "algorithm" => arg.action(ArgAction::Append).num_args(1..).help(
            "Check this algorithm's guarantees instead of the workload's. Arguments after --bin FILE go to the \
             program",
        ),
        "bin" => arg.display_order(0).help("The program that each node runs"),
        "upgrade_to" => arg.help("Do a rolling upgrade to this version of the program during the run"),
        "workload" => arg.display_order(0).help(
            "The workload to run: broadcast, echo, unique-ids, g-set, g-counter, pn-counter, lin-kv, kafka, \
             txn-list-append, txn-rw-register, lock, bank, queue [default: lin-kv, or the algorithm's]",
        ),
        "nodes" => {
            let arg = arg.visible_alias(None).action(ArgAction::Append).value_parser(parse_nodes);
            arg.value_name("NAMES").help("Node names, such as a,b,c, or the number of nodes")
        }
        "rate" => {
            let arg = arg.default_value("5").value_parser(|text: &str| parse_rate(text).map(|rate| rate.ceil() as u32));
            arg.help("Requests per second across all nodes; 0.5 means one every two seconds")
        }
        "time_limit" => arg.default_value("10").help("How long clients send requests, in seconds"),
        "concurrency" => arg.default_value("1n").help("Number of clients, such as 10, or 4n for 4 per node"),
        "nemesis" => arg.default_value("none").help("The faults to inject: partition, or any of `temblor list faults`"),
        "nemesis_interval" => {
            arg.help("Average duration of each fault and of the gap after it, in seconds [default: 10]")
        }
        "latency" => arg.help("Latency of messages between nodes, and to or from services, in milliseconds"),
        "settle" => arg.help("Time allowed for recovery after the last fault [default: 10s, or set by the algorithm]"),
        "consistency_models" => {
            arg.help("Isolation levels to check, using Elle's names [default: strict-serializable]")
        }
        "max_writes_per_key" => arg.help("Number of writes to a key before a new key replaces it [default: 16]"),
        "topology" => arg.default_value("grid"),
        "runs" => arg.visible_alias("test-count"),
        _ => arg,
    }
}

/// The values of an argument as the user typed them, without a default.
fn typed(matches: &ArgMatches, id: &str) -> Vec<String> {
    let raw = matches.get_raw(id).filter(|_| matches.value_source(id) == Some(ValueSource::CommandLine));
    raw.into_iter().flatten().map(|word| word.to_string_lossy().into_owned()).collect()
}

/// The words that are no options: the algorithm, which precedes `--bin`, and the program's arguments.
fn words(matches: &ArgMatches) -> Result<(String, Vec<String>), clap::Error> {
    let mut words = typed(matches, "algorithm");
    let bin = matches.index_of("bin");
    if let (None, Some(word)) = (bin, words.get(1)) {
        let text = format!("unexpected argument '{word}'; only a --bin program takes arguments");
        return Err(clap::Error::raw(clap::error::ErrorKind::UnknownArgument, text));
    }
    let is_named = !words.is_empty() && (bin.is_none() || matches.index_of("algorithm") < bin);
    Ok((if is_named { words.remove(0) } else { String::new() }, words))
}

/// What `--nodes` says: a number, or names.
fn nodes(matches: &ArgMatches) -> (Option<u16>, Vec<String>) {
    let lists = typed(matches, "nodes");
    match lists.join(",").parse() {
        Ok(count) => (Some(count), Vec::new()),
        Err(_) => (None, lists.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned()).collect()),
    }
}

/// How many nodes a number or a list of names means.
fn parse_nodes(text: &str) -> Result<u16, String> {
    match text.parse::<u128>().map(u16::try_from) {
        Ok(Ok(count @ 1..=128)) => Ok(count),
        Ok(_) => Err(format!("{text} is not in 1..=128")),
        Err(_) => u16::try_from(text.split(',').count()).map_err(|_| "too many names".to_owned()),
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(rate) if (0.0..=100_000.0).contains(&rate) => Ok(rate),
        _ => Err("not a rate\n\n  tip: write 10 for ten requests per second, 0.5 for one every two seconds".to_owned()),
    }
}

/// In millionths.
fn parse_availability(text: &str) -> Result<u32, String> {
    let part = if text == "total" { Ok(1.0) } else { text.parse() };
    match part {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is between 0 and 1")]
        Ok(part) if (0.0..=1.0).contains(&part) => Ok((part * 1e6_f64).round() as u32),
        _ => Err("not a fraction between 0 and 1\n\n  tip: write 0.99, or total".to_owned()),
    }
}
