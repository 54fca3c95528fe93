//! The arguments that choose the system, shape the plan, and say how to run and judge it.

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use temblor_workloads::draw::Latency;
use temblor_workloads::plan::Profile;
use temblor_workloads::topology::Topology;
use temblor_workloads::workloads::{self, WORKLOADS};

use super::durations::{parse_some_us, parse_us};
use super::transactions::TransactionArgs;
use crate::host::exit::usage;
use crate::host::text::suggested;

/// Which system runs.
#[derive(Debug, Clone, Args)]
pub struct SystemArgs {
    /// A bundled system such as etcd (see `temblor list`), your own description (NAME.toml), or an
    /// algorithm (see `temblor list algorithms`). Optional if -w implies an algorithm, as echo and
    /// unique-ids do
    #[arg(value_name = "SYSTEM", default_value = "", hide_default_value = true)]
    pub algorithm: String,
    /// The variant of a real system, or the layer that an algorithm runs on. Add drawn values and background requests with +, as in size=5+background
    #[arg(long = "variant", visible_alias = "over", value_name = "NAME")]
    pub over: Option<String>,
    /// Number of peers that gossip forwards each message to [default: 3]
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub fanout: Option<u32>,
    /// Use JSON over HTTP/1.1 between nodes (only for rpc, and only on real
    /// processes)
    #[arg(long)]
    pub http: bool,
}

/// What shapes a random plan.
#[derive(Debug, Clone, Default, Args)]
pub struct WishArgs {
    /// The faults to inject: names or classes from `temblor list faults`, `none`, or `all` for
    /// those that the system tolerates. In a real system, you can target a role (kill:db), a
    /// process (kill:db.patroni) or the links between roles (partition:db/dcs) [default: the
    /// description's `nemesis`, or all]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub nemesis: Vec<String>,
    /// Allow faults that the system does not claim to tolerate. Only safety violations then fail
    /// the run
    #[arg(long)]
    pub beyond_model: bool,
    /// Number of nodes (in the main role, if the system has roles) [default: from the description,
    /// or 5 for algorithms]
    #[arg(long, visible_alias = "node-count", value_name = "N",
          value_parser = clap::value_parser!(u16).range(1..=128))]
    pub nodes: Option<u16>,
    /// How long clients send requests, such as 30s, 5m or 500ms. A plain number means seconds
    /// [default: 5s, longer for real systems]
    #[arg(long, value_name = "TIME", value_parser = parse_some_us)]
    pub time_limit: Option<u64>,
    /// Requests per second across all nodes. A description can set a different default
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(0..=100_000))]
    pub rate: u32,
    /// The workload to run (see `temblor list workloads`) [default: the first one that the system
    /// supports]
    #[arg(long, short = 'w', value_name = "NAME")]
    pub workload: Option<String>,
    /// Length of each reply chain in the chat workload
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub chain_depth: u32,
    /// Number of broadcasts per burst in the burst workload
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub burst_size: u32,
    /// The topology sent to nodes that use stdin and stdout: total, grid, line, tree2, tree3 or
    /// tree4
    #[arg(long, value_name = "SHAPE", default_value = "total", value_parser = parse_topology)]
    pub topology: Topology,
    /// Inject one fault at a time, with a gap of about this long between faults [default: faults
    /// may overlap]
    #[arg(long, value_name = "TIME", value_parser = parse_us)]
    pub nemesis_interval: Option<u64>,
    /// Latency added to every message between nodes, such as 100ms. A plain number means
    /// milliseconds
    #[arg(long, value_name = "TIME", default_value = "0", hide_default_value = true, value_parser = parse_milliseconds)]
    pub latency: u64,
    /// Maximum number of requests in flight, such as 10, or 4n for 4 per node. Further requests
    /// wait [default: unlimited, except 2n for key, log and lock workloads, not counting requests
    /// older than 250 ms]
    #[arg(long, value_name = "N", value_parser = parse_concurrency)]
    pub concurrency: Option<Concurrency>,
    /// Time allowed for recovery after the last fault [default: from the system's model]
    #[arg(long, value_name = "TIME", value_parser = parse_us)]
    pub settle: Option<u64>,
    /// Store the nodes' files on served disks: ext4, ext4-dioread-lock or posix [default: ext4 if a
    /// fault needs a served disk]. A plan calls the first two ext4-dioread-nolock and ext4
    #[arg(long, value_name = "PROFILE", value_parser = parse_profile)]
    pub disk: Option<Profile>,
    /// Seed for all random choices [default: random; for shards, the date]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "the flattened struct is documented")]
    pub transactions: TransactionArgs,
    /// The names of the nodes, instead of their number.
    #[arg(skip)]
    pub names: Vec<String>,
    /// How the latency varies from message to message.
    #[arg(skip)]
    pub latency_dist: Latency,
    /// The number of requests in total, instead of the rate.
    #[arg(skip)]
    pub requests: Option<u64>,
    /// Whether a run without an effective fault still counts.
    #[arg(skip)]
    pub may_miss: bool,
}

impl SystemArgs {
    /// The same with the algorithm that the workload names, where none was named itself.
    ///
    /// # Errors
    /// There is no algorithm of this name, or nothing is named at all.
    pub(crate) fn or_of(&self, workload: Option<&str>) -> Result<Self> {
        let algorithm = match (self.algorithm.as_str(), workload) {
            ("", Some(name)) => match workloads::find(name).map(|workload| workload.algorithm) {
                Some("") => {
                    return Err(usage(format!("the workload {name} needs an algorithm: `temblor run fifo -w {name}`")));
                }
                Some(algorithm) => algorithm.to_owned(),
                None => {
                    let known: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
                    let meant = suggested(name, known.iter().copied());
                    return Err(usage(format!("unknown workload {name}{meant} (known: {})", known.join(", "))));
                }
            },
            ("", None) => {
                return Err(usage(
                    "specify a system: `temblor run etcd`, another from `temblor list`, or your NAME.toml".to_owned(),
                ));
            }
            (name, _) => name.to_owned(),
        };
        Ok(Self { algorithm, ..self.clone() })
    }
}

/// How a history is judged.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct JudgeArgs {
    /// Check these properties instead of the ones that the system promises. A run records your
    /// choice, so `explain` and other commands use it too
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub require: Option<Vec<String>>,
    /// Whether FIFO order allows a node to skip a message permanently [default: the run's setting,
    /// or forbidden]
    #[arg(long, value_name = "WHETHER", value_enum)]
    pub fifo_gaps: Option<Gaps>,
    /// Print the verdict as JSON, one line per history
    #[arg(long)]
    pub json: bool,
    /// The share of requests that have to succeed if `availability` is required, in millionths.
    #[arg(skip)]
    pub availability_ppm: Option<u32>,
    /// Those in `require` that the command has added by itself.
    #[arg(skip)]
    pub implied: Vec<String>,
}

impl JudgeArgs {
    /// Checks these properties, unless the user has named some. They need not all be tested.
    pub(crate) fn require_by_default(&mut self, names: impl Iterator<Item = String>) -> &mut Vec<String> {
        self.require.get_or_insert_with(|| {
            self.implied = names.collect();
            self.implied.clone()
        })
    }
}

/// Whether FIFO order allows gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Gaps {
    /// Strict: a node must deliver all of a sender's earlier messages first
    Forbidden,
    /// Weak: a node may skip messages, but delivers the others in order
    Allowed,
}

/// How the nodes run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Executor {
    /// Real processes in real time
    #[default]
    Processes,
    /// Real processes in virtual time, one input at a time (deterministic)
    Lockstep,
    /// Bundled algorithms simulated in virtual time (deterministic and fast)
    Sim,
}

impl Executor {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Executor::Processes => "processes",
            Executor::Lockstep => "lockstep",
            Executor::Sim => "sim",
        }
    }
}

/// Which run folders a campaign keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Keep {
    /// Only failed and inconclusive runs
    #[default]
    Failed,
    /// Every run
    All,
}

/// The limit on open requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Concurrency {
    number: u32,
    a_node: bool,
}

impl Concurrency {
    /// As it is written.
    pub(crate) fn text(self) -> String {
        format!("{}{}", self.number, if self.a_node { "n" } else { "" })
    }

    /// The number for so many nodes.
    pub fn of(self, nodes: u16) -> u32 {
        if self.a_node { self.number.saturating_mul(u32::from(nodes)) } else { self.number }
    }
}

/// `10`, or `4n`.
pub(crate) fn parse_concurrency(text: &str) -> std::result::Result<Concurrency, String> {
    let (number, a_node) = text.strip_suffix('n').map_or((text, false), |number| (number, true));
    match number.parse() {
        Ok(number @ 1..) => Ok(Concurrency { number, a_node }),
        _ => Err("not a number of requests\n\n  tip: write 10, or 4n for 4 per node".to_owned()),
    }
}

/// A time, where a bare number is one of milliseconds, as it is for Maelstrom.
pub(crate) fn parse_milliseconds(text: &str) -> std::result::Result<u64, String> {
    let text = if text.parse::<f64>().is_ok() { format!("{text}ms") } else { text.to_owned() };
    parse_us(&text).map_err(|_| "not a latency\n\n  tip: write 100ms, 2s or plain milliseconds".to_owned())
}

/// The name of a topology.
pub(crate) fn parse_topology(text: &str) -> std::result::Result<Topology, String> {
    let names: Vec<&str> = Topology::ALL.iter().map(|topology| topology.name()).collect();
    Topology::find(text).ok_or_else(|| format!("unknown topology\n\n  tip: use one of {}", names.join(", ")))
}

pub(crate) fn parse_profile(text: &str) -> std::result::Result<Profile, String> {
    profile_named(text).ok_or_else(|| format!("unknown profile\n\n  tip: use {}", profile_names()))
}

/// Reads a disk profile in a description or a campaign file, which name it as `--disk` does.
pub(crate) fn deserialize_profile<'de, D, T>(from: D) -> std::result::Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: From<Profile>,
{
    let text = <String as serde::Deserialize>::deserialize(from)?;
    let unknown = || serde::de::Error::custom(format!("unknown disk profile {text:?}, expected {}", profile_names()));
    profile_named(&text).map(T::from).ok_or_else(unknown)
}

fn profile_named(text: &str) -> Option<Profile> {
    let as_in_plans = (text == Profile::USUAL.name()).then_some(Profile::USUAL);
    Profile::ALL.iter().copied().find(|profile| profile.option_name() == text).or(as_in_plans)
}

fn profile_names() -> String {
    let names = Vec::from_iter(Profile::ALL.iter().map(|profile| profile.option_name()));
    let (last, others) = names.split_last().expect("there are profiles");
    format!("{} or {last}", others.join(", "))
}
