//! `run.json` as structs, for all who write or read it. `schemas/run.schema.json` describes the file.
//!
//! Every key is optional when reading: earlier releases wrote fewer, and a run that was killed has only those from its
//! start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use temblor_checkers::outage::Outage;
use temblor_checkers::reason::Reason;
use temblor_workloads::plan::Fault;

use crate::host::files::read_within;
use crate::store::excused_exits::{ExcusedExits, ObservedExit};
use crate::store::folder::RunFolder;
use crate::store::load_failures::LoadFailures;
use crate::store::logged_errors::LoggedErrors;
use crate::store::role_faults::RoleFaults;

/// The name of the file in a run folder.
pub(crate) const RUN_FILE: &str = "run.json";

/// The whole file: how the run was started, which is enough to replay it, and how it ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunFile {
    pub format: u32,
    /// The version of temblor.
    pub temblor: Option<String>,
    /// The command line of temblor.
    pub command: Option<Vec<String>>,
    /// The working directory of temblor.
    pub folder: Option<PathBuf>,
    pub init_timeout_us: Option<u64>,
    /// The planted bug.
    pub bug: Option<String>,
    pub seed: Option<u64>,
    pub executor: Option<String>,
    /// Whether the nodes ran on machines of their own.
    pub in_machines: bool,
    /// The user's own program, as the user named it.
    pub bin: Option<PathBuf>,
    pub bin_args: Vec<String>,
    pub bin_env: BTreeMap<String, String>,
    pub node: Program,
    pub node_command: Option<String>,
    pub system: SystemIdentity,
    /// The host, from [`crate::host::info::describe`].
    pub machine: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<ScriptCommand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<NewVersion>,
    /// This key and the following ones are added when the run has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<RunFacts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notes: Option<Vec<String>>,
    /// Why the run has no verdict. `verdict.json` has only the sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<Reason>,
}

/// The program that the nodes ran, as the public [`crate::host::info::program`] describes it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Program(pub Value);

/// A real system, as the public `Real::identity` describes it. Null for other systems.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SystemIdentity(pub Value);

/// The user's command in a run of `temblor up`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ScriptCommand {
    pub command: Vec<String>,
    pub is_plain: bool,
}

/// The version that the nodes are upgraded to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NewVersion {
    pub bin: Option<PathBuf>,
    pub node: Program,
    pub node_command: Option<String>,
    pub system: SystemIdentity,
}

/// What the executor measured: the key `run`. Real time and virtual time each leave some fields empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunFacts {
    /// The last process of each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<BTreeMap<String, NodeFacts>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkFacts>,
    /// How many requests of nodes the services answered.
    pub served: u64,
    /// The served disk of each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<String, DiskFacts>,
    /// The nodes whose clocks a fault has changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wrong_clocks: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scripted: Option<ScriptedFaults>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reached: Option<ReachedFacts>,
    /// The ids of the faults that missed the event which they waited for, or happened only in part.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub off_target_faults: Vec<u32>,
    /// By fault id: the node that led when the fault began.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub leaders_at_faults: BTreeMap<u32, String>,
    pub unsent_requests: u64,
    pub skipped_faults: u64,
    /// How many processes the kernel killed for lack of memory during the run. They may belong to other runs.
    #[serde(skip_serializing_if = "is_zero")]
    pub oom_kills: u64,
    /// The limit at which the kernel may have refused a thread or a process, perhaps to another run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_limit: Option<ReachedLimit>,
    /// How many inputs the conductor's self-check has replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_inputs: Option<u64>,
    /// The number of lines in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ops: Option<u64>,
    /// When the run's clock showed 0, so that logs can be compared with the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began_unix_ms: Option<i64>,
    /// When the main phase began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub main_phase_ns: Option<u64>,
    /// The longest time for which the controller was late during the drain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_worst_lateness_us: Option<u64>,
    #[serde(skip)]
    pub blame: Option<Blame>,
    /// In virtual time: the inputs of all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inputs: Option<u64>,
    /// In virtual time: the messages between nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub frames: Option<u64>,
    /// In virtual time: the size of those messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// In virtual time: the time at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub length_ns: Option<u64>,
    /// The outages of a real system, the longest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outages: Option<Vec<Outage>>,
    /// The excused exits, until their errors have been looked up for `reached`.
    #[serde(skip)]
    pub stops: Vec<ObservedExit>,
}

/// The last process of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeFacts {
    pub pid: Option<i32>,
    /// The address that it listened on.
    pub listen: Option<String>,
    /// How many of the node's lines were not messages.
    pub nonsense: u64,
}

/// The use of a node's served disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DiskFacts {
    pub peak_bytes: u64,
}

/// The counters of the proxy or the packet router. Only those that temblor reads again have a field.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NetworkFacts {
    totals: NetworkTotals,
    /// Only the packet router has this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_by_harness: Option<Value>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NetworkTotals {
    frames_in: u64,
    bytes_in: u64,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// The faults that the system's tests or a script asked for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ScriptedFaults {
    pub faults: Vec<Fault>,
    /// The length of the main phase.
    pub length_us: u64,
}

/// What kept a run from ending properly, as far as the conductor has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The controller was suspended, or it or a node waited too long for a processor.
    Host,
    /// This node exited in the same way whenever it was started.
    ExitsOf(String),
}

/// How often the system did the things that faults should lead to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReachedFacts {
    pub restarts: u64,
    /// The successes of each action of the description.
    pub actions: BTreeMap<String, u64>,
    /// How often each event of the description was logged.
    pub events: BTreeMap<String, u64>,
    /// The hits of each assertion that some run should reach.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub assertions: BTreeMap<String, u64>,
    /// The evaluations of `always` assertions, if the system has assertions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub always_evaluated: Option<u64>,
    #[serde(skip_serializing_if = "LoadFailures::is_empty")]
    pub load_failures: LoadFailures,
    #[serde(skip_serializing_if = "LoggedErrors::is_empty")]
    pub logged_errors: LoggedErrors,
    #[serde(skip_serializing_if = "ExcusedExits::is_empty")]
    pub excused_exits: ExcusedExits,
    /// The exits of daemons under their restart policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exits: Option<u64>,
    /// The changes of the leader, if the system names leaders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elections: Option<u64>,
    /// The successes of each kind of background requests that the run sent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub background: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<CopyFacts>,
    #[serde(skip_serializing_if = "RoleFaults::is_empty")]
    pub roles: RoleFaults,
}

/// The rounds in which replicas were compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyFacts {
    /// The rounds in which at least two nodes answered while a fault was in force.
    pub rounds_under_faults: u64,
    /// The rounds in which two nodes had different copies.
    pub differing_rounds: u64,
    /// The parts that could have shown a violation. Only the verdict knows them, so `run.json` has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked_parts: Option<u64>,
}

/// What the nodes sent to each other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Traffic {
    pub frames: u64,
    pub bytes: u64,
    /// Whether the frames are the packets of machines, and not messages.
    pub are_packets: bool,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl RunFile {
    /// Reads the file in a run folder. It is empty if the file is missing or damaged, because reports can do without
    /// it.
    pub(crate) fn read(run: &Path) -> Self {
        Self::read_if_valid(run).unwrap_or_default()
    }

    /// Reads the file in a run folder; `None` if it is missing or damaged.
    pub(crate) fn read_if_valid(run: &Path) -> Option<Self> {
        serde_json::from_str(&read_within(run, RUN_FILE).ok()?).ok()
    }

    pub(crate) fn write(&self, folder: &RunFolder) -> Result<()> {
        folder.write(RUN_FILE, (serde_json::to_string_pretty(self)? + "\n").as_bytes())
    }

    /// What was measured; all empty if the run did not end.
    pub(crate) fn into_facts(self) -> RunFacts {
        self.run.unwrap_or_default()
    }
}

/// A limit of the host that was reached during a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReachedLimit {
    /// The earliest time at which the limit may have been reached.
    pub time_ns: u64,
    /// A sentence that names the limit.
    pub note: String,
}

impl RunFacts {
    /// Lists the excused exits with their errors, from the logs of the run in this folder.
    pub(crate) fn find_errors_of_exits(&mut self, run: &Path) {
        let stops = std::mem::take(&mut self.stops);
        self.reached.iter_mut().for_each(|reached| reached.excused_exits = ExcusedExits::of(&stops, run));
    }

    /// The totals of the traffic between nodes; `None` if the run did not count it.
    pub(crate) fn traffic(&self) -> Option<Traffic> {
        Some(match &self.network {
            Some(NetworkFacts { totals, lost_by_harness, .. }) => {
                Traffic { frames: totals.frames_in, bytes: totals.bytes_in, are_packets: lost_by_harness.is_some() }
            }
            None => Traffic { frames: self.frames?, bytes: self.bytes?, are_packets: false },
        })
    }
}

impl Program {
    pub(crate) fn hash(&self) -> Option<&str> {
        self.0["hash"].as_str()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0["bytes"].as_u64().unwrap_or(0)
    }
}

impl SystemIdentity {
    /// The version that the system reported.
    pub(crate) fn version(&self) -> Option<&str> {
        self.0["version"].as_str()
    }

    /// All that was recorded about the system's images, by their names in the description.
    pub(crate) fn images(&self) -> &Value {
        &self.0["images"]
    }

    /// The name and the content hash of each image.
    pub(crate) fn image_hashes(&self) -> impl Iterator<Item = (&str, &str)> {
        let images = self.images().as_object().into_iter().flatten();
        images.filter_map(|(name, image)| Some((name.as_str(), image["content"].as_str()?)))
    }

    /// The texts whose lines in a daemon's log help to explain a violation.
    pub(crate) fn notable(&self, daemon: &str) -> Vec<&str> {
        self.0["notable"][daemon].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }
}
