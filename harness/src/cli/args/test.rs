//! `temblor test`: the command line of `temblor run`, with Maelstrom's names, defaults and further options.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, ValueEnum};

use super::RunArgs;

/// `temblor test`
#[derive(Debug, Clone, Args)]
#[command(mut_args = adapted, args_override_self = true)]
pub(crate) struct TestArgs {
    #[command(flatten)]
    pub run: RunArgs,
    /// Number of nodes, named n0, n1, ... [default: 5; mostly 3 with --for]
    #[arg(long, value_name = "N", conflicts_with = "plan", value_parser = clap::value_parser!(u16).range(1..=128))]
    pub node_count: Option<u16>,
    /// Add a node with this name (repeatable)
    #[arg(long, short = 'n', value_name = "NAME", conflicts_with = "plan")]
    pub node: Vec<String>,
    /// Read node names from this file, one per line
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    pub nodes_file: Option<PathBuf>,
    /// The latency distribution
    #[arg(long, value_name = "NAME", conflicts_with = "plan", value_enum, default_value_t)]
    pub latency_dist: Distribution,
    /// The fraction of requests that must succeed, such as 0.99, or `total` for all
    #[arg(long, value_name = "PART", value_parser = parse_availability)]
    pub availability: Option<u32>,
    #[command(flatten)]
    pub ignored: IgnoredArgs,
    /// `--rate` with its fraction, which `run.wishes.rate` rounds up.
    #[arg(skip)]
    pub exact_rate: f64,
    /// Whether exactly one of the program's arguments came without `--`. It may be meant as the algorithm.
    #[arg(skip)]
    pub has_bare_word: bool,
}

/// Options of Maelstrom and Jepsen that mean nothing here.
#[derive(Debug, Clone, Args)]
pub(crate) struct IgnoredArgs {
    #[arg(long, hide = true)]
    log_net_send: bool,
    #[arg(long, hide = true)]
    log_net_recv: bool,
    #[arg(long, hide = true)]
    logging_json: bool,
    #[arg(long, hide = true)]
    leave_db_running: bool,
    #[arg(long, hide = true)]
    no_ssh: bool,
    #[arg(long, hide = true, value_name = None)]
    username: Option<String>,
    #[arg(long, hide = true, value_name = None)]
    password: Option<String>,
    #[arg(long, hide = true, value_name = None, id = "ssh-private-key")]
    ssh_private_key: Option<String>,
    #[arg(long, hide = true)]
    strict_host_key_checking: bool,
}

/// How the latency varies from message to message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Distribution {
    /// Always the same
    #[default]
    Constant,
    /// Between zero and twice the latency
    Uniform,
    /// Usually below the given latency, but sometimes far above it
    Exponential,
}

impl TestArgs {
    /// Reads the three arguments that mean more here than their fields in [`RunArgs`] can hold: the words that are no
    /// options, `--nodes` and `--rate`.
    pub(crate) fn read_as_typed(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let (algorithm, words) = words(matches)?;
        self.has_bare_word = algorithm.is_empty() && words.len() == 1;
        self.run.system.algorithm = algorithm;
        self.run.bin_args.splice(..0, words);

        let (count, names) = nodes(matches);
        self.run.wishes.nodes = self.node_count.or(count);
        self.node.splice(..0, names);

        let typed_rate = typed(matches, "rate").pop().and_then(|rate| rate.parse().ok());
        self.exact_rate = typed_rate.unwrap_or(self.run.wishes.rate.into());
        Ok(())
    }

    /// How long clients send requests, in us.
    pub(crate) fn time_limit_us(&self) -> u64 {
        self.run.wishes.time_limit.expect("it has a default")
    }
}

impl IgnoredArgs {
    /// A note for each of these options that was given.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        const LOGGED: &str = "messages between nodes are always logged to messages.jsonl in the run directory";
        const LOCAL: &str = "all nodes run on this host";
        let options = [
            (self.log_net_send, "--log-net-send", LOGGED),
            (self.log_net_recv, "--log-net-recv", LOGGED),
            (self.logging_json, "--logging-json", "--json prints the verdict as JSON"),
            (self.leave_db_running, "--leave-db-running", "temblor always stops its nodes"),
            (self.no_ssh, "--no-ssh", LOCAL),
            (self.username.is_some(), "--username", LOCAL),
            (self.password.is_some(), "--password", LOCAL),
            (self.ssh_private_key.is_some(), "--ssh-private-key", LOCAL),
            (self.strict_host_key_checking, "--strict-host-key-checking", LOCAL),
        ];
        options
            .into_iter()
            .filter(|(is_given, ..)| *is_given)
            .map(|(_, flag, why)| format!("{flag} has no effect: {why}"))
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
