//! The system under test: what the planner may do to it ([`Setting`]), how its history is checked ([`Header`]), and how
//! its nodes start ([`Launch`]).
//!
//! A system is either an algorithm from temblor's table (`layers.rs`), which the user's program may implement
//! (`program.rs`), or a real system (`real.rs`). This file has what they share.
//!
//! A command begins with [`System::find`]. Plans are drawn from [`System::setting`], and each run uses
//! [`System::launch`] and [`System::header`].

pub(crate) mod compose;
pub(crate) mod daemons;
pub(crate) mod launch;
mod layers;
mod mentions;
pub(crate) mod needs;
pub(crate) mod program;
mod real;
mod search_workloads;
pub(crate) mod selection;
pub(crate) mod sources;
pub(crate) mod trust;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use temblor_checkers::header::{self, Acknowledges, Condition, Header, Refusals};
use temblor_checkers::options::Options;
use temblor_checkers::table::COMMIT_ON_QUORUM;
use temblor_node::algorithms::{self, ALGORITHMS};
use temblor_node::layer::Layer;
use temblor_node::model;
use temblor_workloads::faults::{FAULTS, class_of, is_within};
use temblor_workloads::lectures;
use temblor_workloads::plan::{Ask, Kind, Plan};
use temblor_workloads::setting::{Crashes, Links, Setting};
use temblor_workloads::workloads::{self, Transactions, WORKLOADS, Workload};

use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::config::options::SystemArgs;
use crate::config::search::ExpectedFailure;
use crate::host::exit::usage;
use crate::host::text::suggested;
use crate::store::history::needs_virtual_time;
use crate::systems::daemons::{RealSystem, bundled};
use crate::systems::launch::{Launch, Probes};
use layers::Stack;

/// The system under test: its model, its promises, and its nodes.
#[derive(Clone, Debug)]
pub struct System {
    name: &'static str,
    /// The layer below an algorithm, or the variant of a real system.
    over: Option<String>,
    model: model::Model,
    promises: BTreeMap<String, Condition>,
    nodes: Nodes,
    /// The transactions that the user wants the system to get.
    transactions: Transactions,
    /// The failures that a campaign expects, beside those in the description.
    pub(crate) expected: Vec<ExpectedFailure>,
}

/// The code that a system's nodes run.
#[derive(Clone, Debug)]
enum Nodes {
    /// An algorithm from temblor's table, in bundled layers or in the user's code.
    Stack(Stack),
    /// A real system's servers, and the workload that its adapter runs.
    Daemons(Arc<RealSystem>, &'static Workload),
}

/// A system, together with the command that starts one of its nodes.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The system, with its bug, if one is planted.
    pub system: &'a System,
    /// The program of a node.
    pub launch: &'a Launch,
}

/// Layers that are not in the table, the top one first.
pub(crate) type Layers = fn() -> Vec<Box<dyn Layer>>;

impl System {
    /// Finds a system by its name or path. An unknown name is a usage error.
    pub fn find(args: &SystemArgs, bug: Option<&str>) -> Result<Self> {
        match algorithms::system(&args.algorithm, args.over.as_deref()) {
            Ok(algorithm) => Self::from_algorithm(args, algorithm, bug),
            Err(unknown) => match RealSystem::find(&args.algorithm, args.over.as_deref())? {
                Some(real) => Self::from_real(args, real, bug),
                None => Err(usage(unknown_system_message(&args.algorithm, &unknown.to_string()))),
            },
        }
    }

    /// The name that `temblor run` takes: an algorithm, a bundled system, or the path of a description.
    pub fn algorithm(&self) -> &'static str {
        self.name
    }

    /// The workloads that the system supports; the first one is the default.
    pub fn workloads(&self) -> Vec<&'static str> {
        match self.nodes {
            Nodes::Daemons(_, workload) => vec![workload.name],
            Nodes::Stack(_) => workloads::of(self.asks()).map(|workload| workload.name).collect(),
        }
    }

    /// The default number of nodes. A real system that states none gets the size nearest to 3 that it allows.
    pub fn nodes(&self) -> u16 {
        self.real().map_or(5, |real| real.description.roles[0].nodes.unwrap_or(self.nearest_size(3)))
    }

    /// The node names of a cluster with `count` nodes. With roles, `count` is the size of the main role.
    pub fn node_names(&self, count: u16) -> Vec<String> {
        match self.real() {
            Some(real) => real.description.node_names(count),
            None => (1..=count).map(|number| format!("n{number}")).collect(),
        }
    }

    /// How many of these nodes `--nodes` counts: all, or those of the main role.
    pub(crate) fn main_size(&self, nodes: &[String]) -> u16 {
        let size = self.real().map_or(nodes.len(), |real| real.description.role_settings(nodes)[0].nodes.len());
        u16::try_from(size).unwrap_or(u16::MAX)
    }

    /// The default length of a run, in us. For a real system it grows with the patience, because some faults must end
    /// within the run.
    pub(crate) fn length_us(&self) -> u64 {
        self.real().map_or(5_000_000, |real| (30 * real.description.model.patience).clamp(10_000_000, 60_000_000))
    }

    /// The default faults.
    pub fn nemesis(&self) -> Vec<String> {
        self.real().map_or_else(|| vec!["all".to_owned()], |real| real.description.nemesis.clone())
    }

    /// Whether one of the system's promises is a statistic, which needs many messages.
    pub(crate) fn is_judged_as_statistic(&self) -> bool {
        self.promises.values().any(|condition| *condition == Condition::AsStatistic)
    }

    /// The kind of requests that the system's clients send.
    pub fn asks(&self) -> Ask {
        if let Nodes::Daemons(_, workload) = self.nodes {
            return workload.asks;
        }
        WORKLOADS
            .iter()
            .find(|workload| workload.algorithm == self.name)
            .map_or(Ask::Broadcast, |workload| workload.asks)
    }

    /// Makes the system's plans draw transactions of this shape.
    #[must_use]
    pub(crate) fn with_transactions(self, transactions: Transactions) -> Self {
        Self { transactions, ..self }
    }

    /// The known violations, which don't fail a campaign. Entries with `undecided` match runs without a verdict
    /// instead.
    pub(crate) fn expected_failures(&self) -> Vec<&ExpectedFailure> {
        self.expected_entries().into_iter().filter(|entry| entry.undecided.is_none()).collect()
    }

    /// The expected reasons why a run has no verdict.
    pub(crate) fn expected_without_verdict(&self) -> Vec<&ExpectedFailure> {
        self.expected_entries().into_iter().filter(|entry| entry.undecided.is_some()).collect()
    }

    fn expected_entries(&self) -> Vec<&ExpectedFailure> {
        let from_description = self.real().into_iter().flat_map(|real| &real.description.expected);
        let mut entries = Vec::from_iter(from_description.map(toml::Spanned::get_ref).chain(&self.expected));

        // An entry for a variant is kept if any run may select that variant. Only the run can tell whether it did.
        entries.retain(|entry| {
            entry.variant.as_ref().is_none_or(|name| self.real().is_some_and(|real| real.description.may_select(name)))
        });
        entries
    }

    /// Whether the system promises a property, perhaps under a condition.
    pub fn promises(&self, property: &str) -> bool {
        self.promises.contains_key(property)
    }

    /// The properties that the system promises without a condition.
    pub(crate) fn unconditional_promises(&self) -> impl Iterator<Item = &str> {
        self.promises.iter().filter(|(_, condition)| **condition == Condition::Always).map(|(name, _)| name.as_str())
    }

    /// The system's setting, for a cluster with these nodes.
    pub fn setting(&self, nodes: Vec<String>) -> Setting {
        let model = &self.model;
        let mut described = self.real().map(|real| real.description.setting(&nodes)).unwrap_or_default();
        if self.asks() == Ask::Broadcast {
            described.large_values = self.real().is_some_and(|real| real.description.has_large_payloads());
        }

        let faulty_max = match self.real() {
            Some(_) => described.roles.iter().map(|role| role.faulty_max).sum(),
            // `faulty` is a rule such as "a minority", and `max` applies it to this number of nodes.
            None => u32::try_from(model.faulty.max(nodes.len())).expect("there are at most 1000 nodes"),
        };
        let leader = self.stack().map_or_else(|| described.roles[0].leader, |stack| stack.algorithm.leader);

        // `consensus` tells the planner that a majority can go on without the other nodes. A user's test may ask any
        // node, so a system with tests needs them all.
        let needs_all_nodes =
            self.real().is_some_and(|real| real.description.needs_all_nodes || real.description.has_tests());
        let consensus =
            model.timing == model::Timing::PartiallySynchronous && !described.fixed_primary && !needs_all_nodes;

        Setting {
            algorithm: self.name.to_owned(),
            over: self.over.clone(),
            fanout: self.stack().and_then(|stack| stack.fanout),
            http: self.speaks_http(),
            links: match model.links {
                model::Links::FairLoss => Links::FairLoss,
                model::Links::Reliable => Links::Reliable,
            },
            crashes: match model.crashes {
                model::Crashes::None => Crashes::None,
                model::Crashes::Stop => Crashes::Stop,
                model::Crashes::Recover | model::Crashes::RecoverAfresh => Crashes::Recover,
            },
            // Crashes of durable nodes don't count towards `faulty_max`. Those of a real system must, whatever it
            // stores.
            durable: model.crashes == model::Crashes::Recover && self.real().is_none(),
            leader,
            consensus,
            reads: self.promises.keys().any(|name| name.starts_with("reads-")) || self.asks() == Ask::Add,
            silent: self.is_silent(),
            has_user_nodes: self.is_foreign(),
            main_request: self.asks(),
            faulty_max,
            bound_ms: model.bound_ms,
            transactions: self.transactions,
            requests: self.request_templates(),
            nodes,
            ..described
        }
    }

    /// Whether clients keep sending requests after the heal, to test that the system recovers. They do for a real
    /// system and for the user's own nodes (`is_foreign`), except that an election serves no clients, and Paxos only
    /// one.
    fn must_recover_after_heal(&self) -> bool {
        self.real().is_some() || self.is_foreign() && !matches!(self.name, "election" | "paxos")
    }

    /// The first line of a history for `plan`: how to judge it. The bug is not in it.
    pub fn header(&self, plan: &Plan) -> Result<Header> {
        let setting = self.setting(plan.nodes.clone());
        let beyond = self.faults_beyond_model(plan, &setting);
        let mut promises = self.promises.clone();
        if self.real().is_some_and(|real| !real.compares_replicas(plan)) {
            promises.remove(temblor_checkers::copies::PROPERTY);
        }

        Ok(Header {
            format: header::FORMAT,
            system: self.name(),
            nodes: plan.nodes.clone(),
            crashes: match setting.crashes {
                Crashes::Recover => header::Crashes::Recover,
                Crashes::None | Crashes::Stop => header::Crashes::Stop,
            },
            faulty_max: setting.faulty_max,
            // With durable nodes or a real store, an acknowledged write must survive whatever becomes of the node that
            // took it.
            ok: if setting.crashes == Crashes::Recover || self.real().is_some() {
                Acknowledges::Delivered
            } else {
                Acknowledges::Taken
            },
            promises,
            // The run is inconclusive if one of these fault classes has no effect.
            requested: plan.requested.clone(),
            beyond,
            fanout: (self.name == "gossip").then_some(self.settings().fanout),
            // With `Observe`, a refused compare-and-set or read is evidence of the register's value.
            refusals: match self.real() {
                Some(real) if real.description.model.refusals => Refusals::Observe,
                _ => Refusals::Ignore,
            },
            // The initial value of a register.
            initially: workloads::of(self.asks()).next().and_then(|workload| (workload.initially)()),
            require: None,
            implied: Vec::new(),
            fifo_gaps: self.real().and_then(|real| real.description.gaps),
            availability_ppm: None,
            // The deadline for serving again after the heal; `None` if clients don't keep asking.
            settle_us: self.must_recover_after_heal().then(|| self.bound_ms(plan) * 1_000),
            disk: plan.surroundings.disk.map(|disk| disk.profile.option_name().to_owned()),
            checker: self.own_checker(&plan.requests)?,
            roles: self.roles(&setting),
            // The nodes that are not members until they join.
            spares: plan.spares(),
            versions: Default::default(),
            // The executor adds those of a real system.
            guarantees: None,
            checksum: None,
        })
    }

    /// The classes of the plan's faults that the model does not allow, sorted. They excuse a loss of liveness.
    fn faults_beyond_model(&self, plan: &Plan, setting: &Setting) -> Vec<String> {
        let mut classes = Vec::new();
        // Each role has a `Setting` of its own. A system without roles counts as one role.
        for (position, role) in setting.by_role().iter().enumerate() {
            // No fault hits a role that only sends background requests.
            if self.real().is_some_and(|real| real.description.roles[position].is_spared) {
                continue;
            }

            let faults = Vec::from_iter(
                plan.faults.iter().filter(|fault| role.is_hit_by(fault, position)).map(|fault| &fault.fault),
            );
            classes.extend(faults.iter().filter(|kind| !is_within(kind, role)).map(|kind| class_of(kind).to_owned()));
            if self.loses_too_many_nodes(plan, &faults, role) {
                classes.push("kill".to_owned());
            }
        }

        // The user's script under `temblor up` requests faults as it runs. With `beyond_model`, they may be any.
        if self.script().is_some() && plan.beyond_model {
            classes.extend(FAULTS.iter().map(|fault| fault.class.to_owned()));
        }

        classes.sort_unstable();
        classes.dedup();
        classes
    }

    /// The first line of the history for a run on this executor, judged with these options.
    pub(crate) fn header_on(&self, plan: &Plan, executor: Executor, options: &Options) -> Result<Header> {
        self.check_required(executor, options.require.as_deref())?;
        let mut header = self.header(plan)?;

        // In virtual time, bundled logs are also checked for committing on a majority. A user's may use other quorums.
        if executor != Executor::Processes
            && self.promises("commit-order")
            && self.stack().is_some_and(Stack::is_bundled)
        {
            header.promises.insert(COMMIT_ON_QUORUM.to_owned(), Condition::Always);
        }
        Ok(header.judged_by(options))
    }

    /// Refuses a property that no run on this executor can show.
    pub(crate) fn check_required(&self, executor: Executor, required: Option<&[String]>) -> Result<()> {
        let is_required =
            required.map_or(self.promises(COMMIT_ON_QUORUM), |names| names.iter().any(|name| name == COMMIT_ON_QUORUM));
        if is_required && executor == Executor::Processes { Err(needs_virtual_time()) } else { Ok(()) }
    }

    /// Whether these faults crash more nodes of a role than its model allows, and those nodes may lose their state.
    fn loses_too_many_nodes(&self, plan: &Plan, faults: &[&Kind], role: &Setting) -> bool {
        let victims: BTreeSet<&str> = faults.iter().flat_map(|kind| kind.victims()).collect();

        // A crash that names no victim counts for all nodes.
        let crashes_all = faults.iter().any(|kind| kind.is_crash() && kind.victims().is_empty());
        let crashed = if crashes_all { role.nodes.len() } else { victims.len() };
        // With `RecoverAfresh`, a node restarts without its state. `beyond_model` allows faults outside the model.
        let may_forget =
            self.model.crashes == model::Crashes::RecoverAfresh || self.real().is_some() && plan.beyond_model;
        may_forget && crashed > role.faulty_max as usize
    }

    /// The command that starts one of the system's nodes: this program as `temblor node`, or the user's own.
    pub fn launch(&self, user_command: Option<&NodeCommand>) -> Result<Launch> {
        self.launch_with(user_command, Probes::Run)
    }

    /// The launch command, for asking the user whether to trust it. Building it runs no program that a file or
    /// `user_command` has named, not even to probe for a version.
    pub(crate) fn untrusted_launch(&self, user_command: Option<&NodeCommand>) -> Result<Launch> {
        let is_bundled = user_command.is_none() && self.real().is_none_or(RealSystem::is_bundled);
        self.launch_with(user_command, if is_bundled { Probes::Run } else { Probes::Skip })
    }

    fn launch_with(&self, user_command: Option<&NodeCommand>, probes: Probes) -> Result<Launch> {
        match (&self.nodes, user_command) {
            // An upgrade needs commands for the old and the new version.
            (_, Some(command)) if command.upgrade_to.is_some() => self.launch_both(command, probes),
            // The user's checker is built here, without requests, only to report its errors early.
            (Nodes::Daemons(real, _), _) => {
                self.own_checker(&[]).and(real::launch(self.name, real, user_command, probes))
            }
            (Nodes::Stack(_), Some(command)) => program::launch(command),
            (Nodes::Stack(stack), None) => stack.launch(),
        }
    }

    /// Whether the system's nodes are known not to send messages to each other.
    pub(crate) fn is_silent(&self) -> bool {
        matches!(self.asks(), Ask::Echo | Ask::Generate) && self.stack().is_some_and(Stack::is_bundled)
    }

    /// How long the system's nodes may take to agree after the heal, in ms: from the plan, or from the model.
    pub fn bound_ms(&self, plan: &Plan) -> u64 {
        // A logger on a timer shows the agreement only after its delay.
        let processes = self.real().into_iter().flat_map(|real| &real.description.process);
        let delay_us = processes.filter_map(|process| process.flushed?.delay_us()).max().unwrap_or(0);
        plan.settle_us.map_or(self.model.bound_ms, |settle_us| settle_us / 1_000) + delay_us.div_ceil(1_000)
    }

    /// The system's display name: `fifo over best-effort`.
    pub fn name(&self) -> String {
        match &self.over {
            Some(variant) if self.real().is_some() => format!("{} {variant}", self.name),
            Some(over) => format!("{} over {over}", self.name),
            None => self.name.to_owned(),
        }
    }
}

/// The error for a system that is not known: the name that was probably meant, or else all names.
fn unknown_system_message(name: &str, table_error: &str) -> String {
    if lectures::find(name).is_some() {
        return format!("{name} is a lecture scene; run `temblor lectures {name}`");
    }
    let generated_path = format!("{name}-test/{name}.toml");
    if Path::new(&generated_path).exists() {
        return format!("{name} is not an algorithm; did you mean {generated_path}?");
    }

    // If the algorithm exists, the table's own error says what else is wrong.
    if ALGORITHMS.iter().any(|algorithm| algorithm.name == name) {
        return table_error.to_owned();
    }

    let known = ALGORITHMS.iter().map(|algorithm| algorithm.name).chain(bundled().map(|(name, _)| name));
    let suggestion = suggested(name, known);
    if !suggestion.is_empty() {
        return format!("unknown system {name}{suggestion}");
    }
    format!(
        "unknown system {name}; the real ones are {}. For the others, see `temblor list algorithms`",
        bundled_system_names()
    )
}

/// The names of the bundled real systems, in words.
fn bundled_system_names() -> String {
    let names: Vec<&str> = bundled().map(|(name, _)| name).collect();
    format!("{}, or the path of your own system's .toml file", names.join(", "))
}
