//! The cells of a campaign, and the plans of their runs.
//!
//! A cell is one system with one set of faults, a range of cluster sizes and an executor. It comes from a
//! `[[scenario]]` of the campaign file. The system is a bundled algorithm, perhaps implemented by the user's own
//! program, or a real system. In each round of the campaign, every cell gets one run.

use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use temblor_node::bugs::BugEntry;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::Wishes;
use temblor_workloads::plan::Plan;
use temblor_workloads::topology::Topology;
use temblor_workloads::{demonstrations, faults};

use super::search_settings::options;
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs};
use crate::config::search::{ExploreTable, Search};
use crate::host::text::counted;
use crate::runner::engine::scope::Scope;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::replay::PastRun;
use crate::runner::sources::further::Further;
use crate::runner::sources::generator::draw_for;
use crate::systems::System;
use crate::systems::launch::Launch;
use crate::systems::trust::Consent;
use crate::systems::upgrade::VERSION;

/// The column of the planted bugs in the matrix of results, whose other columns are sets of faults.
const BUGS: &str = "bugs";
/// Separates the random choice of a size from all others.
const SIZE_SALT: u64 = 0x53_49_5A_45_53;
/// The cluster sizes of a search, each with its odds. Three nodes have no spare one to cover for a mistake. Five are
/// the fewest of which a leader and a follower are a minority.
const SEARCHED_SIZES: [(u16, usize); 5] = [(3, 19), (4, 4), (5, 7), (6, 1), (7, 1)];

/// One algorithm with one set of faults, one size and one executor.
#[derive(Clone, Debug)]
pub struct Cell {
    /// The name of its scenario; empty if the file gives none.
    pub scenario: String,
    /// The system under test.
    pub system: System,
    /// The command that starts its nodes.
    pub launch: Launch,
    /// The user's own node program, if there is one.
    pub foreign: Option<NodeCommand>,
    /// The name of that node: its file or, if several have the same file name, the text from the campaign file.
    pub program: Option<String>,
    /// The faults, as for `--nemesis`.
    pub faults: Vec<String>,
    /// The sizes of the clusters; each run has one of them.
    pub nodes: RangeInclusive<u16>,
    /// Whether the nodes run on real processes or in virtual time.
    pub executor: Executor,
    /// The workloads, which take turns.
    pub workloads: Vec<&'static str>,
    /// The options for drawing plans. Each run adds its workload and the faults.
    pub wishes: Wishes,
    /// The neighbours that are sent to nodes which only use stdin and stdout.
    pub topology: Topology,
    /// The most open requests at a time.
    pub clients_max: Option<u32>,
    /// How long a node may take to answer `init`, in us.
    pub init_timeout_us: u64,
    /// The planted bug that its runs must find, each with the plan that shows it.
    pub planted: Option<&'static BugEntry>,
    /// The settings with which the campaign searches the system for failing plans.
    pub(crate) search: Option<Search>,
    /// The settings with which the campaign explores the states that a crash can leave on disk.
    pub(crate) explore: Option<ExploreTable>,
    /// Whether the campaign is inconclusive unless it tests every promise, whatever its faults.
    pub fails_unexercised: bool,
}

impl Cell {
    /// The name and version of a real system, and the version that it is upgraded to.
    pub(crate) fn tested_version(&self) -> Option<String> {
        let old = self.launch.real.as_ref()?.build_in_words();
        let new = self.launch.upgrade.as_ref().and_then(|new| Some(new.real.as_ref()?.build_in_words()));
        let upgrade = new.map_or(String::new(), |new| format!(", upgraded to {new}"));
        let weakness =
            self.launch.real.as_ref()?.already_fixed_note().map_or(String::new(), |text| format!("; {text}"));
        Some(format!("{}: {old}{upgrade}{weakness}", self.system.algorithm()))
    }

    /// Whether the cell's first failure that is not expected ends the campaign.
    pub(crate) fn fails_fast(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.table.fail_fast)
            || self.explore.as_ref().is_some_and(|explore| explore.fail_fast)
    }

    /// How the cell's plans are run, and how the runs are judged (`options`).
    pub(crate) fn settings(&self) -> RunSettings {
        RunSettings {
            system: self.system.clone(),
            launch: self.launch.clone(),
            foreign: self.foreign.clone(),
            executor: self.executor,
            init_timeout_us: self.init_timeout_us,
            options: options(self),
        }
    }

    /// The cell of a past run.
    ///
    /// # Errors
    /// The run's system or program is gone, or the user has not allowed it to start.
    pub fn of(past: &PastRun, consent: Consent) -> Result<Self> {
        let system = past.system()?;
        // If the system has several kinds of nodes, the size counts only those of the main kind.
        let nodes = system.main_size(&past.plan.nodes);
        Ok(Self {
            scenario: String::new(),
            launch: past.launch(&system, consent)?,
            system,
            program: past.foreign.as_ref().map(NodeCommand::short_name),
            foreign: past.foreign.clone(),
            faults: past.plan.requested.clone(),
            nodes: nodes..=nodes,
            executor: past.executor,
            workloads: Vec::new(),
            wishes: Wishes::default(),
            topology: past.plan.topology,
            clients_max: past.plan.clients_max,
            init_timeout_us: past.init_timeout_us.unwrap_or(INIT_TIMEOUT_US),
            planted: None,
            search: None,
            explore: None,
            fails_unexercised: false,
        })
    }

    /// The cell of an algorithm with a planted bug.
    ///
    /// # Errors
    /// This program's own file can't be found.
    pub(crate) fn with_planted(scenario: &str, entry: &'static BugEntry, executor: Executor) -> Result<Self> {
        let args = SystemArgs { algorithm: entry.algorithm.to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, Some(entry.name))?;
        let nodes = demonstration(entry)?.nodes.len() as u16;
        Ok(Self {
            scenario: scenario.to_owned(),
            launch: system.launch(None)?,
            system,
            foreign: None,
            program: None,
            faults: vec![BUGS.to_owned()],
            nodes: nodes..=nodes,
            executor,
            workloads: Vec::new(),
            wishes: Wishes::default(),
            topology: Topology::default(),
            clients_max: None,
            init_timeout_us: INIT_TIMEOUT_US,
            planted: Some(entry),
            search: None,
            explore: None,
            fails_unexercised: false,
        })
    }

    /// The plan of the cell's run in this round, from 0, with this seed.
    ///
    /// # Errors
    /// The system's model does not allow what is asked for.
    pub fn plan(&self, round: u64, seed: u64) -> Result<Plan> {
        if let Some(entry) = self.planted {
            return demonstration(entry);
        }
        let mut plan = draw_for(self.executor, &self.system, self.nodes_of(seed), &self.plan_options(round)?, seed)?;
        plan.topology = self.topology;
        plan.limit_clients(self.clients_max);
        Ok(plan)
    }

    /// A plan for the promises that the cell's runs have left untested.
    pub(crate) fn further_plan(&self, further: &Further<'_>) -> Result<Plan> {
        further.draw(self.executor, &self.system, self.nodes_of(further.seed), &self.plan_options(0)?, |plan| {
            plan.topology = self.topology;
            plan.limit_clients(self.clients_max);
        })
    }

    /// The promises that the faults of the run with this seed could test.
    pub(crate) fn scope(&self, seed: u64) -> Scope {
        if self.planted.is_some() || self.explore.is_some() {
            return Scope::default();
        }
        let options = Wishes { nemesis: self.faults.clone(), ..self.wishes.clone() };
        Scope::of_drawn_plans(&self.system, self.nodes_of(seed), &options)
    }

    /// The options for drawing the plan of this round.
    pub(crate) fn plan_options(&self, round: u64) -> Result<Wishes> {
        let workload = self.workload(round).to_owned();
        // If the user gave a program to upgrade to, the faults must include the upgrade.
        let nemesis = self.system.with_upgrade(&self.faults, self.foreign.as_ref())?;
        Ok(Wishes { workload, nemesis, ..self.wishes.clone() })
    }

    /// The nodes of the run with this seed. `search.table` is the campaign file's `[search]` section.
    pub(crate) fn nodes_of(&self, seed: u64) -> Vec<String> {
        if let Some(search) = &self.search {
            if !search.table.node_names.is_empty() {
                return search.table.node_names.clone();
            }
            // Maelstrom numbers its nodes from 0. A fixed size can have such names in `node_names`; a random one can't.
            let is_maelstrom_node = search.table.maelstrom && self.foreign.is_some() && self.system.real().is_none();
            let has_random_size = self.nodes.len() > 1;
            if is_maelstrom_node && has_random_size {
                return (0..self.size(seed)).map(|number| format!("n{number}")).collect();
            }
        }
        self.system.node_names(self.size(seed))
    }

    /// The number of nodes in the run with this seed: weighted in a search with the default sizes, otherwise uniform.
    fn size(&self, seed: u64) -> u16 {
        let random = mix(seed, &[SIZE_SALT]);
        if self.search.is_some() && self.nodes == (3..=7) {
            let sizes: Vec<u16> = SEARCHED_SIZES.iter().flat_map(|(size, odds)| vec![*size; *odds]).collect();
            return sizes[(random % sizes.len() as u64) as usize];
        }

        let choices = u64::from(self.nodes.end() - self.nodes.start()) + 1;
        self.nodes.start() + (random % choices) as u16
    }

    /// The cluster sizes in words: `5 nodes`, `3 to 7 nodes`.
    pub(crate) fn sizes(&self) -> String {
        match (self.nodes.start(), self.nodes.end()) {
            (least, most) if least == most => counted(usize::from(*least), "node", "nodes"),
            (least, most) => format!("{least} to {most} nodes"),
        }
    }

    /// The workload of a round. Only `chat` tests causal order, so the rotation begins with it if that is promised.
    fn workload(&self, round: u64) -> &'static str {
        let chat = self.workloads.iter().position(|name| *name == "chat" && self.system.promises("causal-order"));
        let at = (chat.unwrap_or(0) as u64 + round) % self.workloads.len() as u64;
        self.workloads[at as usize]
    }

    /// The cell's faults as for `--nemesis`, joined with commas.
    pub(crate) fn fault_list(&self) -> String {
        self.faults.join(",")
    }

    /// The system's name in reports and in the journal: `fifo over eager`, with a bug, a workload or a program if there
    /// is one to name.
    pub(crate) fn system_label(&self) -> String {
        let bug = match self.system.bug() {
            Some(bug) if self.planted.is_none() => format!(" with {bug}"),
            _ => String::new(),
        };
        // `served` names the workload only for a real system that has several.
        let workload = self.system.served();
        let details: Vec<&str> = workload.into_iter().chain(self.program.as_deref()).collect();
        let details = if details.is_empty() { String::new() } else { format!(" ({})", details.join(", ")) };
        format!("{}{bug}{details}", self.system.name())
    }

    /// The cell's row in the matrix of results: the system, with the name of the scenario.
    pub fn row(&self) -> String {
        in_scenario(&self.scenario, &self.system_label())
    }

    /// Those of the [classes](Self::classes) that a plan was drawn for. A further plan requests only one.
    pub(crate) fn classes_in(&self, plan: &Plan) -> Vec<&'static str> {
        let mut classes = self.classes();
        if let [only] = &plan.requested[..]
            && plan.faults.len() == 1
        {
            classes.retain(|class| self.fault_class(only) == Some(class));
        }
        classes
    }

    /// The fault classes that must have an effect for a run to count. A search needs them only in some of its runs.
    pub fn classes(&self) -> Vec<&'static str> {
        let mut classes = Vec::new();
        if self.search.is_none() {
            let named = self.faults.iter().filter(|name| !matches!(name.as_str(), "none" | "all"));
            classes.extend(named.filter_map(|entry| self.fault_class(entry)));
        }
        if self.has_upgrade() {
            // `VERSION` is the fault class of upgrades.
            classes.push(VERSION);
        }
        classes
    }

    /// The class of an entry of `--nemesis`, which names one of the system's own actions, a fault, or a class.
    fn fault_class(&self, entry: &str) -> Option<&'static str> {
        // A fault may have a target: `kill:db.patroni`.
        let name = entry.split(':').next()?;
        // Listing the system's actions needs no nodes, hence the empty list.
        let is_action = self.system.setting(Vec::new()).actions.iter().any(|action| action.name == name);
        let fault = faults::find(if is_action { "action" } else { name });
        fault.or_else(|| faults::FAULTS.iter().find(|fault| fault.class == name)).map(|fault| fault.class)
    }

    /// Whether the nodes run the user's own program, and not temblor's.
    pub(crate) fn has_user_program(&self) -> bool {
        self.foreign.is_some()
    }

    /// Whether the nodes are upgraded to another program during a run.
    pub(crate) fn has_upgrade(&self) -> bool {
        self.foreign.as_ref().is_some_and(|node| node.upgrade_to.is_some())
    }
}

/// The plan that shows a planted bug.
///
/// # Errors
/// The bug has no valid demonstration, which is never so for a bundled bug.
pub(crate) fn demonstration(entry: &BugEntry) -> Result<Plan> {
    let text = demonstrations::find(entry.name).context("every bug has a demonstration")?;
    Plan::parse(text).with_context(|| format!("the demonstration of {}", entry.name))
}

/// What runs, with the name of its scenario if that has one: `checkout: fifo`.
pub(crate) fn in_scenario(scenario: &str, system: &str) -> String {
    if scenario.is_empty() { system.to_owned() } else { format!("{scenario}: {system}") }
}
