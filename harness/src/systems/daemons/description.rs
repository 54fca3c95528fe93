//! The description of a real system, `NAME.toml`: how its nodes start, and what it promises.
//!
//! This file has the TOML keys and the entry point, [`Description::parse`]. `harness/docs/descriptions.md` explains
//! each key.

mod checks;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use temblor_checkers::messaging::{Redelivery, Subscriptions, Wildcards};
use temblor_checkers::options::FifoGaps;
use temblor_node::model::{Crashes, Faulty};
use temblor_workloads::plan::Selection;
use temblor_workloads::setting;
use toml::{Spanned, Table, Value};

use super::antithesis::Antithesis;
use super::containers::Within;
use super::drawn::DrawnVariant;
use super::features::{Disk, Rate, Support};
use super::guarantees::{DiskError, Leadership, Lock, Majority};
use super::launcher::Launcher;
use super::localhost::Localhost;
use super::mistakes::from_toml_error;
use super::nodes::ListedNode;
pub(super) use super::process::Process;
use super::ready::Ready;
use super::replicas::Replicas;
use super::roles::{MemberCommands, Role, RoleTable, SetupStep, TOP, some_duration};
use super::test_commands::{Script, Test};
use super::upgrades::Upgrade;
use super::versions::Bound;
use super::workload::OwnWorkload;
use crate::config::diagnostic::Mistake;
use crate::config::durations::parse_us;
use crate::config::search::ExpectedFailure;

/// The version of the format.
const FORMAT: i64 = 1;

/// A parsed and checked description. Each field is the key of the same name.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Description {
    format: Spanned<i64>,
    /// A short summary of the system.
    pub about: String,
    /// The required programs and files; files have absolute paths.
    #[serde(default)]
    pub programs: Vec<String>,
    /// The command that installs the required programs.
    #[serde(default)]
    pub install: String,
    /// The command that prints the installed version.
    #[serde(default)]
    pub version: Vec<String>,
    /// The oldest supported version of the system.
    pub(super) min_version: Option<Bound>,
    /// The newest supported version of the system.
    pub(super) max_version: Option<Bound>,
    /// The first version that keeps the promises in `breaks`.
    pub(super) fixed_in: Option<Bound>,
    /// The modules that the description's Python scripts import.
    #[serde(default)]
    pub(super) python_modules: Vec<Spanned<String>>,
    /// More folders with programs, after those in `PATH`.
    #[serde(default)]
    pub path: Vec<String>,
    /// The default number of nodes.
    pub nodes: Option<u16>,
    /// The smallest supported number of nodes.
    pub(crate) min_nodes: Option<u16>,
    /// The largest supported number of nodes.
    pub(crate) max_nodes: Option<u16>,
    /// Whether the system may need every node back before it serves again. If so, no plan leaves a minority down or cut
    /// off.
    #[serde(default)]
    pub(crate) needs_all_nodes: bool,
    /// Whether the first node is the primary, and no other one ever takes over.
    #[serde(default)]
    pub(crate) fixed_primary: bool,
    /// The user's environment variables that must not reach its programs; a final `*` matches any text.
    #[serde(default)]
    pub(crate) unset: Vec<String>,
    /// Promises that some fault is known to break.
    #[serde(default)]
    pub breaks: Vec<String>,
    /// Known failures, which a search counts without stopping.
    #[serde(default)]
    pub(crate) expected: Vec<Spanned<ExpectedFailure>>,
    /// The default faults.
    #[serde(default = "default_nemesis")]
    pub nemesis: Vec<String>,
    /// The default number of requests a second.
    pub(crate) rate: Option<Spanned<Rate>>,
    /// The ports of servers that client machines have on their localhost, or one localhost for all machines.
    #[serde(default)]
    pub(super) localhost: Localhost,
    /// The command that starts the processes with `started-as`.
    pub(super) launcher: Option<Spanned<Launcher>>,
    /// Placeholders for lists with one entry per node, such as a list of peers: the template of an entry, by name.
    #[serde(default)]
    pub each: BTreeMap<String, String>,
    /// Files that are written before a node's first start.
    #[serde(default)]
    pub file: Vec<File>,
    /// Commands that run before a node's first start.
    #[serde(default)]
    pub prepare: Vec<Prepare>,
    /// Daemons.
    #[serde(default)]
    pub process: Vec<Process>,
    /// Commands that an operator runs.
    #[serde(default)]
    pub(crate) action: Vec<Action>,
    /// The adapter; with roles, the first one.
    #[serde(default = "no_adapter")]
    pub adapter: Adapter,
    /// Without an adapter: the command that shows whether a node is ready.
    pub(super) ready: Option<Spanned<Ready>>,
    /// The settings of individual top-level nodes.
    #[serde(default)]
    pub(super) node: Vec<ListedNode>,
    /// Whether each top-level node starts only when the one before it is ready.
    #[serde(default)]
    pub(super) in_turn: bool,
    /// Whether other nodes call the top-level nodes.
    pub(super) server: Option<bool>,
    /// The roles that start before the top-level nodes.
    pub(super) after: Option<Spanned<Value>>,
    /// The commands that add and remove members of the cluster.
    pub(super) membership: Option<Spanned<MemberCommands>>,
    /// The `[role.NAME]` tables, as they were written. A role is a kind of node.
    #[serde(default)]
    pub(super) role: BTreeMap<Spanned<String>, RoleTable>,
    /// All roles, gathered from the top level and the tables. The main role comes first.
    #[serde(skip)]
    pub(crate) roles: Vec<Role>,
    /// The roles that only send background requests (unchecked load). They join `roles` in the runs that have any.
    #[serde(skip)]
    pub(super) background_roles: Vec<Role>,
    /// The top-level `[replicas]` table: the command that prints a node's copy of the data, for comparing replicas.
    pub(super) replicas: Option<Replicas>,
    /// The `[replicas]` tables of the top level and of all roles.
    #[serde(skip)]
    pub(super) replica_tables: Vec<Replicas>,
    /// Commands that run once, after the daemons have started.
    #[serde(default)]
    pub(crate) setup: Vec<SetupStep>,
    /// Programs that generate load or judge the system.
    #[serde(default)]
    pub(crate) test: Vec<Test>,
    /// The Antithesis settings, if the system is instrumented for that service.
    #[serde(default, deserialize_with = "super::antithesis::key")]
    pub(crate) antithesis: Option<Antithesis>,
    /// A script that runs instead of the tests.
    #[serde(skip)]
    pub(crate) script: Option<Script>,
    /// The rules and commands for changing the system's version.
    #[serde(default)]
    pub(crate) upgrade: Upgrade,
    /// Which crashes the system tolerates, and how long it takes to react.
    #[serde(default)]
    pub model: Model,
    /// The disk and clock faults that the system claims to survive.
    #[serde(default)]
    pub(crate) survives: Vec<Spanned<String>>,
    /// The errors of a disk after which a restarted node has to serve again.
    #[serde(default)]
    pub(super) recovers_from: Vec<DiskError>,
    /// Whether a memory error is a violation even after an I/O error. By default it is.
    pub(super) memory_safe: Option<bool>,
    /// The lease of the system's locks.
    pub(super) lock: Option<Lock>,
    /// How soon a healthy majority of the nodes must serve requests.
    pub(super) majority: Option<Majority>,
    /// The settings of the machines' disks, in runs that simulate them.
    #[serde(default)]
    pub(crate) disk: Disk,
    /// The promised properties of each workload.
    #[serde(default)]
    pub promises: BTreeMap<Spanned<String>, Vec<Spanned<String>>>,
    /// Whether its promises of FIFO and causal order let a node miss messages.
    pub(crate) gaps: Option<FifoGaps>,
    /// In messaging workloads: the point from which a receiver must get messages.
    #[serde(default)]
    pub(super) subscriptions: Subscriptions,
    /// Whether redeliveries have to be in order.
    #[serde(default)]
    pub(super) redelivery: Redelivery,
    /// The groups of messages that a node or a role receives, if not all.
    #[serde(default)]
    pub(super) subscribes: BTreeMap<Spanned<String>, Vec<String>>,
    /// The dialect of the filters in `subscribes`, `routes` and sessions.
    #[serde(default)]
    pub(super) wildcards: Wildcards,
    /// By group of messages: the other groups in which they may arrive.
    #[serde(default)]
    pub(super) routes: BTreeMap<String, Vec<String>>,
    /// The roles whose nodes share their messages, and so count as one receiver.
    #[serde(default, rename = "consumer-groups")]
    pub(super) consumer_groups: Vec<Spanned<String>>,
    /// Whether a node that restarts has lost all its messages.
    #[serde(default, rename = "restart-forgets")]
    pub(super) restart_forgets: bool,
    /// The bound of `one-leader-at-a-time`.
    pub(super) leadership: Option<Leadership>,
    /// Whether its programs have finished, and have logged everything, when a run ends.
    #[serde(default)]
    pub(super) settled: bool,
    /// The workloads that the description defines. They hide bundled ones with the same names.
    #[serde(default)]
    pub(crate) workload: BTreeMap<Spanned<String>, OwnWorkload>,
    /// Named sets of changes to this description, selected with `--variant`.
    #[serde(default)]
    pub variant: BTreeMap<String, Table>,
    /// The variants with `drawn = true`, which a search selects at random.
    #[serde(skip)]
    pub(super) drawn: BTreeMap<String, DrawnVariant>,
    /// The variant that has been applied, with the user's or a plan's choices.
    #[serde(skip)]
    pub(crate) selection: Selection,
}

/// A file of a node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// The path of the file.
    pub path: String,
    /// The file's content.
    #[serde(default)]
    pub text: String,
    /// More content for every node except the first.
    #[serde(default)]
    pub others: String,
    /// A file or a folder of the host that is copied, in place of a text.
    pub(super) source: Option<String>,
    /// The file's permissions.
    #[serde(default, deserialize_with = "mode")]
    pub(crate) mode: Option<u32>,
    #[serde(skip, default = "top")]
    pub(crate) role: String,
}

/// A command that runs before the first start; an empty one is skipped.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prepare {
    /// The command for the first node.
    #[serde(default)]
    pub first: Vec<String>,
    /// The command for every node except the first.
    #[serde(default)]
    pub others: Vec<String>,
    /// The command for every node. It runs before `first` or `others`.
    #[serde(default)]
    pub(crate) all: Vec<String>,
    /// Environment variables. This key and those below work as for a daemon; the volumes are the first daemon's.
    #[serde(default)]
    pub(super) environment: BTreeMap<String, String>,
    pub(super) image: Option<Spanned<String>>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) user: Option<String>,
    pub(super) folder: Option<String>,
    #[serde(default)]
    pub(super) data: Vec<String>,
    #[serde(default)]
    pub(super) file: Vec<File>,
    #[serde(skip, default = "top")]
    pub(crate) role: String,
}

/// A command that an operator runs on one node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Action {
    /// The action's name in plans and on the command line.
    pub name: Spanned<String>,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The daemon in whose container it runs.
    #[serde(rename = "in")]
    pub within: Within,
    /// The nodes that the action may run on: any, the leader, or a follower. This is not a `[role.NAME]`.
    #[serde(default)]
    pub on: setting::Role,
    /// How long it may take, in us.
    #[serde(default, deserialize_with = "some_duration")]
    pub limit: Option<u64>,
    #[serde(skip, default = "top")]
    pub role: String,
}

/// The table `[adapter]`: the client that turns temblor's requests into calls to the system.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Adapter {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The supported workloads; the first one is the default.
    pub asks: Vec<Spanned<String>>,
    /// How long a node may take until it is ready, in us.
    #[serde(default = "default_ready_us", deserialize_with = "duration")]
    pub ready: u64,
    /// Environment variables.
    #[serde(default)]
    pub(crate) environment: BTreeMap<String, String>,
    /// The virtual environment of Python in which it runs.
    pub(crate) venv: Option<String>,
    /// The adapter's optional abilities.
    #[serde(default)]
    pub(crate) supports: Vec<Support>,
    /// The texts in its log that show each named event.
    #[serde(default)]
    pub(super) events: BTreeMap<Spanned<String>, Vec<String>>,
    /// Texts that must never be in its log.
    #[serde(default)]
    pub(super) forbidden: Vec<Spanned<String>>,
    /// Texts that exempt a line from `forbidden`.
    #[serde(default)]
    pub(super) allowed: Vec<Spanned<String>>,
    /// Whether the description has an adapter. If not, this value is an empty stand-in.
    #[serde(skip, default = "yes")]
    pub(crate) is_given: bool,
}

/// The table `[model]`: which crashes the system tolerates, and how long it takes to react.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Model {
    /// What a crash means.
    #[serde(deserialize_with = "crashes")]
    pub crashes: Crashes,
    /// How many nodes may crash.
    #[serde(deserialize_with = "faulty")]
    pub faulty: Faulty,
    /// How long the system needs to recover after the last fault, in us.
    #[serde(deserialize_with = "duration")]
    pub settle: u64,
    /// How long a node must be silent before the others assume that it is dead, in us.
    #[serde(deserialize_with = "duration")]
    pub patience: u64,
    /// Whether the checker treats a refused `cas` or read as an observation of the value (`"observe"` in TOML).
    #[serde(deserialize_with = "refusals")]
    pub refusals: bool,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            crashes: Crashes::Recover,
            faulty: Faulty::All,
            settle: 15_000_000,
            patience: 1_000_000,
            refusals: false,
        }
    }
}

impl Description {
    /// Parses a description, with a variant if one is selected.
    ///
    /// # Errors
    /// The text is not a valid description, or it has no such variant.
    pub fn parse(text: &str, variant: Option<&str>) -> Result<Self, Mistake> {
        let base = Self::read(text)?;
        // Reject user-defined workloads that no adapter supports, and misspelt placeholders such as `{adress}`.
        base.check_workloads_supported()?;
        base.check_placeholders(text)?;

        // This merges the variant into the TOML text, and calls `read` again on the result.
        let mut description = base.selected(text, variant)?;
        // Roles that only send background requests stay out of plans, so that no fault is aimed at them.
        description.set_background_roles_aside();
        Ok(description)
    }

    /// Reads and checks a text, without applying a variant.
    pub(super) fn read(text: &str) -> Result<Self, Mistake> {
        let mut description: Self = toml::from_str(text).map_err(|error| from_toml_error(&error, text))?;
        let format = *description.format.get_ref();
        if format != FORMAT {
            let message = format!("unknown format {format}; this temblor reads format {FORMAT}");
            return Err(Mistake::at(&description.format, message));
        }

        // Fill in the fields that serde skips, since the checks rely on them.
        description.gather_roles(text)?;
        description.fix_launched_sizes();
        description.default_suite_to_during(text);
        description.gather_replicas()?;
        description.gather_drawn_variants(text)?;
        description.check(text)?;
        Ok(description)
    }

    /// The properties to check for a workload: those in `[promises]`, and that of its user-defined checker, if any.
    pub fn promised(&self, workload: &str) -> impl Iterator<Item = &str> {
        let entries = self.promises.iter().filter(move |(name, _)| name.get_ref() == workload);
        entries
            .flat_map(|(_, properties)| properties.iter().map(|property| property.get_ref().as_str()))
            .chain(self.custom_property(workload))
    }
}

/// The default of `nemesis`.
fn default_nemesis() -> Vec<String> {
    vec!["all".to_owned()]
}

/// The default of the `role` fields: the top-level role. `gather_roles` replaces it for entries in `[role.NAME]`.
pub(super) fn top() -> String {
    TOP.to_owned()
}

fn yes() -> bool {
    true
}

/// The empty value for a missing `[adapter]`.
fn no_adapter() -> Adapter {
    Adapter {
        command: Vec::new(),
        asks: Vec::new(),
        ready: default_ready_us(),
        environment: BTreeMap::new(),
        venv: None,
        supports: Vec::new(),
        events: BTreeMap::new(),
        forbidden: Vec::new(),
        allowed: Vec::new(),
        is_given: false,
    }
}

/// Reads file permissions from an octal string.
fn mode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    let mode = String::deserialize(deserializer).ok().and_then(|text| u32::from_str_radix(&text, 8).ok());
    match mode {
        Some(mode) if mode <= 0o777 => Ok(Some(mode)),
        _ => Err(serde::de::Error::custom("this is not a file mode; use an octal string, such as \"600\"")),
    }
}

/// The default of `adapter.ready`, in us.
fn default_ready_us() -> u64 {
    30_000_000
}

/// Reads a duration such as `"30s"`, in us.
pub(super) fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    parse_us(&text)
        .map_err(|_| serde::de::Error::custom(format!("{text:?} is not a duration; write \"30s\" or \"500ms\"")))
}

fn crashes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Crashes, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        "stop" => Ok(Crashes::Stop),
        "recover" => Ok(Crashes::Recover),
        other => Err(serde::de::Error::custom(format!("{other:?}: expected \"stop\" or \"recover\""))),
    }
}

pub(super) fn faulty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Faulty, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        "none" => Ok(Faulty::None),
        "minority" => Ok(Faulty::Minority),
        "all-but-one" => Ok(Faulty::AllButOne),
        "all" => Ok(Faulty::All),
        other => Err(serde::de::Error::custom(format!("{other:?}: expected none, minority, all-but-one or all"))),
    }
}

fn refusals<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        "observe" => Ok(true),
        "ignore" => Ok(false),
        other => Err(serde::de::Error::custom(format!("{other:?}: expected observe or ignore"))),
    }
}

#[cfg(test)]
mod tests;
