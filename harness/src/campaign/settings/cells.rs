//! Cells: the combinations of a campaign, and the plans of their runs.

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
use crate::host::text::counted;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::replay::PastRun;
use crate::runner::sources::generator::draw_for;
use crate::systems::System;
use crate::systems::launch::Launch;
use crate::systems::trust::Consent;
use crate::systems::upgrade::VERSION;

/// The column of the planted bugs in the matrix.
const BUGS: &str = "bugs";
/// Separates the random choice of a size from all others.
const SIZES: u64 = 0x53_49_5A_45_53;
/// The sizes of a search, each with its odds. Three nodes have no spare one to cover for a mistake. Five are the fewest of which a leader
/// and a follower are a minority.
const SEARCHED_SIZES: [(u16, usize); 5] = [(3, 19), (4, 4), (5, 7), (6, 1), (7, 1)];

/// One algorithm with one set of faults, one size and one executor.
#[derive(Clone, Debug)]
pub struct Cell {
    /// The name of its scenario; empty if the file gives none.
    pub scenario: String,
    /// What runs.
    pub system: System,
    /// The command that starts its nodes.
    pub launch: Launch,
    /// The user's own node, if there is one.
    pub foreign: Option<NodeCommand>,
    /// The name of that node: its file or, if several have the same file name, the text from the campaign file.
    pub program: Option<String>,
    /// The faults, as for `--nemesis`.
    pub faults: Vec<String>,
    /// The sizes of the clusters; each run has one of them.
    pub nodes: RangeInclusive<u16>,
    /// What they run on.
    pub executor: Executor,
    /// The workloads, which take turns.
    pub workloads: Vec<&'static str>,
    /// What each plan is drawn from, with the workload and the faults of its run.
    pub wishes: Wishes,
    /// The topology that plain nodes receive.
    pub topology: Topology,
    /// The most open requests at a time.
    pub clients_max: Option<u32>,
    /// How long a node may take to answer `init`, in us.
    pub init_timeout_us: u64,
    /// The planted bug that its runs must find, each with the plan that shows it.
    pub planted: Option<&'static BugEntry>,
}

impl Cell {
    /// The version of its real system, and that of the upgrade, after the system's name.
    pub(crate) fn tested_version(&self) -> Option<String> {
        let old = self.launch.real.as_ref()?.build_in_words();
        let new = self.launch.upgrade.as_ref().and_then(|new| Some(new.real.as_ref()?.build_in_words()));
        let upgrade = new.map_or(String::new(), |new| format!(", upgraded to {new}"));
        Some(format!("{}: {old}{upgrade}", self.system.algorithm()))
    }

    /// How its plans are run.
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
    /// What ran is not there any more, or may not be started.
    pub fn of(past: &PastRun, consent: Consent) -> Result<Self> {
        let system = past.system()?;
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
        })
    }

    /// An algorithm with a planted bug.
    ///
    /// # Errors
    /// This program's own file can't be found.
    pub fn with_planted(scenario: &str, entry: &'static BugEntry, executor: Executor) -> Result<Self> {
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
        })
    }

    /// The plan of its run in this round, from 0, with this seed.
    ///
    /// # Errors
    /// The system's model does not allow what is asked for.
    pub fn plan(&self, round: u64, seed: u64) -> Result<Plan> {
        if let Some(entry) = self.planted {
            return demonstration(entry);
        }
        let mut plan = draw_for(self.executor, &self.system, self.nodes_of(seed), &self.wishes_of(round)?, seed)?;
        plan.topology = self.topology;
        plan.limit_clients(self.clients_max);
        Ok(plan)
    }

    /// What the plan of this round is drawn from.
    pub(crate) fn wishes_of(&self, round: u64) -> Result<Wishes> {
        let (workload, nemesis) =
            (self.workload(round).to_owned(), self.system.with_upgrade(&self.faults, self.foreign.as_ref())?);
        Ok(Wishes { workload, nemesis, ..self.wishes.clone() })
    }

    /// The nodes of the run with this seed.
    pub(crate) fn nodes_of(&self, seed: u64) -> Vec<String> {
        match &self.system.search {
            Some(search) if !search.table.node_names.is_empty() => search.table.node_names.clone(),
            Some(search)
                if search.table.maelstrom
                    && self.foreign.is_some()
                    && self.system.real().is_none()
                    && self.nodes.len() > 1 =>
            {
                (0..self.size(seed)).map(|number| format!("n{number}")).collect()
            }
            _ => self.system.node_names(self.size(seed)),
        }
    }

    /// The number of nodes in the run with this seed.
    fn size(&self, seed: u64) -> u16 {
        if self.system.search.is_some() && self.nodes == (3..=7) {
            let sizes: Vec<u16> = SEARCHED_SIZES.iter().flat_map(|(size, odds)| vec![*size; *odds]).collect();
            return sizes[(mix(seed, &[SIZES]) % sizes.len() as u64) as usize];
        }
        let sizes = u64::from(self.nodes.end() - self.nodes.start()) + 1;
        self.nodes.start() + (mix(seed, &[SIZES]) % sizes) as u16
    }

    /// Its sizes in words: `5 nodes`, `3 to 7 nodes`.
    pub fn sizes(&self) -> String {
        match (self.nodes.start(), self.nodes.end()) {
            (least, most) if least == most => counted(usize::from(*least), "node", "nodes"),
            (least, most) => format!("{least} to {most} nodes"),
        }
    }

    /// Only a chat tests causal order, so it comes first if that is promised.
    fn workload(&self, round: u64) -> &'static str {
        let chat = self.workloads.iter().position(|name| *name == "chat" && self.system.promises("causal-order"));
        let at = (chat.unwrap_or(0) as u64 + round) % self.workloads.len() as u64;
        self.workloads[at as usize]
    }

    /// Its faults as one word, for the title of a column.
    pub fn under(&self) -> String {
        self.faults.join(",")
    }

    /// The system's name for people: `fifo over eager`, with a bug, a workload or a program if there is one to name.
    pub fn what(&self) -> String {
        let bug = self.system.bug().filter(|_| self.planted.is_none());
        let bug = bug.map_or(String::new(), |bug| format!(" with {bug}"));
        let more: Vec<&str> = self.system.served().into_iter().chain(self.program.as_deref()).collect();
        let more = if more.is_empty() { String::new() } else { format!(" ({})", more.join(", ")) };
        format!("{}{bug}{more}", self.system.name())
    }

    /// Its row in the matrix: what runs, with the name of the scenario.
    pub fn row(&self) -> String {
        in_scenario(&self.scenario, &self.what())
    }

    /// The fault classes that must have an effect for a run to count. A search needs them only in some of its runs.
    pub fn classes(&self) -> Vec<&'static str> {
        let named =
            self.faults.iter().filter(|name| !matches!(name.as_str(), "none" | "all") && self.system.search.is_none());
        // A fault may be aimed: `kill:db.patroni`.
        let named = named.filter_map(|name| name.split(':').next());
        let class = |name: &str| {
            let of_class = || faults::FAULTS.iter().find(|fault| fault.class == name);
            let is_action = || self.system.setting(Vec::new()).features.actions.iter().any(|of| of.name == name);
            let of_action = || faults::find("action").filter(|_| is_action());
            of_action().or_else(|| faults::find(name)).or_else(of_class).map(|fault| fault.class)
        };
        named.filter_map(class).chain(self.has_upgrade().then_some(VERSION)).collect()
    }

    /// Whether its nodes are upgraded.
    pub(crate) fn has_upgrade(&self) -> bool {
        self.foreign.as_ref().is_some_and(|node| node.upgrade_to.is_some())
    }
}

/// The plan that shows a planted bug.
///
/// # Errors
/// There are none for bugs of the table.
pub fn demonstration(entry: &BugEntry) -> Result<Plan> {
    let text = demonstrations::find(entry.name).context("every bug has a demonstration")?;
    Plan::parse(text).with_context(|| format!("the demonstration of {}", entry.name))
}

/// What runs, with the name of its scenario if that has one: `checkout: fifo`.
pub fn in_scenario(scenario: &str, system: &str) -> String {
    if scenario.is_empty() { system.to_owned() } else { format!("{scenario}: {system}") }
}
