//! Expands one `[[scenario]]` of a campaign file to cells: all combinations of its executors, systems, programs,
//! cluster sizes and faults.
//!
//! A wrong name is a [`Mistake`] in the file. A cell that merely can't run is left out, and the reason is recorded.

use std::ops::RangeInclusive;
use std::path::Path;

use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_node::bugs::{BUGS, BugEntry};
use temblor_workloads::draw::Wishes;
use toml::Spanned;

use super::checks::{KnownFaults, check_programs, check_workload};
use super::{Adapt, Purpose};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::file::{Planted, Scenario};
use crate::config::diagnostic::Mistake;
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs, parse_concurrency, parse_topology};
use crate::host::paths::system_seen_from;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::systems::System;
use crate::systems::launch::Launch;

/// The default length of a run's main phase, in us.
const LENGTH_US: u64 = 3_000_000;
/// The default length for the user's own nodes, which may take seconds to notice a fault.
const USER_PROGRAM_LENGTH_US: u64 = 10_000_000;
/// The default sizes of clusters: some bugs need four nodes, or six.
const SIZES: RangeInclusive<u16> = 3..=7;
/// The default number of requests per second.
const RATE: u32 = 50;
/// The default rate for systems whose guarantees are checked statistically.
const RATE_STATISTIC: u32 = 200;

/// The user's own node; `None` for temblor's.
type Program<'a> = Option<&'a Spanned<NodeCommand>>;

/// Adds the cells of one scenario to `cells` or `left_out`.
pub(super) struct Builder<'a> {
    pub scenario: &'a Scenario,
    /// The folder for relative paths in the campaign file.
    pub folder: &'a Path,
    /// Why the file is read: to run a new campaign, to resume one, or only to name its cells (`Outline`).
    pub purpose: Purpose,
    /// Changes or drops a cell before it is checked.
    pub adapt: Adapt,
    pub cells: &'a mut Vec<Cell>,
    pub left_out: &'a mut Vec<String>,
}

impl Builder<'_> {
    /// Checks the scenario, and adds all its cells.
    pub(crate) fn expand(&mut self) -> Result<(), Mistake> {
        let scenario = self.scenario;
        let systems = self.systems()?;
        let executors = scenario.executors.iter().map(executor).collect::<Result<Vec<_>, _>>()?;
        // The file may name one program with `node`, and several with `programs`.
        let programs = Vec::from_iter(scenario.node.iter().chain(&scenario.programs));
        self.check(&systems, &executors, &programs)?;

        // Without a program, the nodes are temblor's own.
        let programs: Vec<Program<'_>> =
            if programs.is_empty() { vec![None] } else { programs.into_iter().map(Some).collect() };
        for executor in &executors {
            for system in &systems {
                for program in &programs {
                    self.add_sizes_and_faults(*executor, system, *program)?;
                }
            }
        }
        self.add_planted(&systems, &executors)
    }

    /// Checks the scenario's faults, workloads, sizes and programs.
    fn check(
        &self,
        systems: &[System],
        executors: &[Executor],
        programs: &[&Spanned<NodeCommand>],
    ) -> Result<(), Mistake> {
        let scenario = self.scenario;
        let faults = KnownFaults::of(systems);
        for names in &scenario.faults {
            faults.check(names)?;
        }

        // A workload that none of the systems serves must at least exist.
        let served: Vec<&str> = systems.iter().flat_map(System::workloads).collect();
        for name in scenario.workloads.iter().filter(|name| !served.contains(&name.get_ref().as_str())) {
            check_workload(name)?;
        }
        if let Some(nodes) = scenario.nodes.iter().find(|nodes| !(1..=128).contains(nodes.get_ref())) {
            return Err(Mistake::at(nodes, "a cluster must have 1 to 128 nodes"));
        }

        check_programs(programs, executors)?;
        // An upgrade fault needs a new version (`upgrade-to`) of every program.
        faults.check_new_versions(programs, &scenario.faults)?;
        if let Some(node) = programs.first()
            && executors.contains(&Executor::Sim)
        {
            return Err(Mistake::at(
                node,
                "sim only runs temblor's own nodes; other programs need processes or lockstep",
            ));
        }
        Ok(())
    }

    fn add_sizes_and_faults(
        &mut self,
        executor: Executor,
        system: &System,
        program: Program<'_>,
    ) -> Result<(), Mistake> {
        let scenario = self.scenario;
        // If the file sets no size, a real system has its usual one, and each run of an algorithm chooses one.
        let sizes = match scenario.nodes.as_slice() {
            [] if system.real().is_some() => std::iter::once(system.nodes()..=system.nodes()).collect(),
            [] => vec![SIZES],
            sizes => sizes.iter().map(|nodes| *nodes.get_ref()..=*nodes.get_ref()).collect(),
        };

        for nodes in sizes {
            for faults in &scenario.faults {
                self.add(executor, system, program, nodes.clone(), faults)?;
            }
        }
        Ok(())
    }

    /// Adds cells in which the scenario's algorithms have planted bugs, if the scenario asks for them.
    fn add_planted(&mut self, systems: &[System], executors: &[Executor]) -> Result<(), Mistake> {
        let Some(planted) = self.scenario.planted_bugs else { return Ok(()) };
        let name = self.scenario.name.clone().unwrap_or_default();
        for bug in systems.iter().flat_map(|system| bugs_to_plant(system, planted)) {
            for executor in executors_for(bug, executors) {
                let cell = Cell::with_planted(&name, bug, executor);
                self.cells.push(cell.map_err(|error| Mistake { message: format!("{error:#}"), span: None })?);
            }
        }
        Ok(())
    }

    /// The systems of the scenario.
    fn systems(&self) -> Result<Vec<System>, Mistake> {
        let mut systems = Vec::new();
        for named in &self.scenario.algorithms {
            for (algorithm, over) in expand_name(named.get_ref()) {
                // A description's path is relative to the campaign file. Make it relative to the current folder.
                let algorithm = system_seen_from(Path::new("."), self.folder, &algorithm)
                    .map_err(|error| Mistake::at(named, error.to_string()))?;
                let args = SystemArgs { algorithm, over, fanout: self.scenario.fanout, http: self.scenario.http };
                let bug = self.scenario.bug.as_ref().map(|bug| bug.get_ref().as_str());
                let found = System::find(&args, bug).map_err(|error| Mistake::at(named, error.to_string()))?;
                let Some(real) = found.real() else {
                    systems.push(found);
                    continue;
                };

                // The promises of a real system depend on the workload, so each workload is a system of its own.
                let workloads = real.description.adapter.asks.iter().map(|name| name.get_ref().as_str());
                let wanted = workloads.filter(|name| self.wants_workload(name));
                systems.extend(wanted.filter_map(|name| found.clone().serving(name).ok()));
            }
        }
        Ok(systems)
    }

    fn wants_workload(&self, name: &str) -> bool {
        let wanted = &self.scenario.workloads;
        wanted.is_empty() || wanted.iter().any(|named| named.get_ref() == name)
    }

    /// Adds one cell, or the reason to leave it out.
    fn add(
        &mut self,
        executor: Executor,
        system: &System,
        program: Program<'_>,
        nodes: RangeInclusive<u16>,
        faults: &Spanned<String>,
    ) -> Result<(), Mistake> {
        let scenario = self.scenario;
        // Resolve the program's path against the campaign file's folder.
        let foreign = program.map(|node| node.get_ref().placed(self.folder));
        let launch = match (self.launch(system, foreign.as_ref()), program) {
            (Ok(launch), _) => launch,
            (Err(error), Some(node)) => return Err(Mistake::at(node, error.to_string())),
            (Err(error), None) if self.may_leave_out(system) => {
                let why = format!("{} under {}: {error}", system.name(), faults.get_ref());
                if !self.left_out.contains(&why) {
                    self.left_out.push(why);
                }
                return Ok(());
            }
            (Err(error), None) => return Err(Mistake { message: error.to_string(), span: None }),
        };

        let topology = parse_option(scenario.topology.as_ref(), parse_topology)?.unwrap_or_default();
        let concurrency = parse_option(scenario.concurrency.as_ref(), parse_concurrency)?;
        let most_nodes = *nodes.end();
        let cell = Cell {
            scenario: scenario.name.clone().unwrap_or_default(),
            system: system.clone().played_by(foreign.as_ref()),
            launch,
            foreign,
            program: program.map(|node| self.program_name(node.get_ref())),
            faults: faults.get_ref().split(',').map(|name| name.trim().to_owned()).collect(),
            nodes,
            executor,
            workloads: system.workloads().into_iter().filter(|name| self.wants_workload(name)).collect(),
            wishes: self.plan_options(system, program),
            topology,
            // A concurrency such as `4n` depends on the number of nodes.
            clients_max: concurrency.map(|clients| clients.of(most_nodes)),
            init_timeout_us: scenario.init_timeout.unwrap_or(INIT_TIMEOUT_US).max(system.ready_us()),
            planted: None,
            search: None,
            explore: None,
            fails_unexercised: false,
        };

        let Some(cell) = (self.adapt)(cell) else { return Ok(()) };
        match self.check_runnable(&cell) {
            Ok(()) => self.cells.push(cell),
            Err(why) => self.left_out.push(format!("{} under {}: {why}", cell.system.name(), faults.get_ref())),
        }
        Ok(())
    }

    /// The command that starts a system's nodes. Only for a new campaign may this run programs to probe them: a resumed
    /// folder may be a stranger's, and for an outline the user's programs may be absent.
    fn launch(&self, system: &System, foreign: Option<&NodeCommand>) -> anyhow::Result<Launch> {
        match self.purpose {
            Purpose::Run => system.launch(foreign),
            Purpose::Resume => system.untrusted_launch(foreign),
            Purpose::Outline => system.untrusted_launch(None),
        }
    }

    /// Whether a system that can't be launched is only left out: a real one that is bundled, or is not installed.
    fn may_leave_out(&self, system: &System) -> bool {
        let Some(real) = system.real() else { return false };
        if !real.is_own() {
            return true;
        }
        // `missing` also starts Python to look for modules, which only a new campaign may do.
        let missing = if self.purpose == Purpose::Run { real.missing() } else { real.missing_files() };
        !missing.is_empty()
    }

    /// The name of a program in reports: the short one, unless another program of the scenario has that too.
    fn program_name(&self, node: &NodeCommand) -> String {
        let programs = self.scenario.node.iter().chain(&self.scenario.programs);
        let namesakes = programs.filter(|other| other.get_ref().short_name() == node.short_name()).count();
        if namesakes > 1 { node.long_name() } else { node.short_name() }
    }

    /// The options for drawing plans: those of the scenario, or else the defaults for this system.
    fn plan_options(&self, system: &System, program: Program<'_>) -> Wishes {
        let scenario = self.scenario;
        let default_rate = if system.is_judged_as_statistic() { RATE_STATISTIC } else { RATE };
        let default_length_us = match (system.real(), program) {
            (Some(_), _) => system.length_us(),
            (None, Some(_)) => USER_PROGRAM_LENGTH_US,
            (None, None) => LENGTH_US,
        };
        Wishes {
            length_us: scenario.time_limit.unwrap_or(default_length_us),
            rate: scenario.rate.or(system.rate()).unwrap_or(default_rate),
            // The answers in each chain of the `chat` workload, and the broadcasts in each burst.
            chain_depth: scenario.chain_depth.unwrap_or(4),
            burst_size: scenario.burst_size.unwrap_or(20),
            // Whether to allow faults that the system does not claim to tolerate.
            beyond_model: scenario.beyond_model,
            interval_us: scenario.nemesis_interval,
            latency_us: scenario.latency.unwrap_or(0),
            ..Wishes::default()
        }
    }

    /// Checks that plans can be drawn for a cell, by drawing one.
    fn check_runnable(&self, cell: &Cell) -> anyhow::Result<()> {
        anyhow::ensure!(!cell.workloads.is_empty(), "none of the workloads fits it");
        // An exploration draws no random plans.
        if self.scenario.explore.is_some() {
            return Ok(());
        }

        for nodes in [*cell.nodes.start(), *cell.nodes.end()] {
            cell.system.check_size(nodes.into())?;
        }
        // Draw the plan of the first round, with seed 0.
        cell.plan(0, 0).map(drop)
    }
}

/// The bugs to plant in a system: all of them, or else one, preferably one that needs a fault.
fn bugs_to_plant(system: &System, planted: Planted) -> Vec<&'static BugEntry> {
    let bugs = Vec::from_iter(BUGS.iter().filter(|bug| bug.algorithm == system.name()));
    if planted == Planted::All {
        return bugs;
    }
    Vec::from_iter(bugs.iter().find(|bug| bug.needs.is_some()).or(bugs.first()).copied())
}

/// The requested executors that reliably show a bug, or else lockstep. Real processes don't for a bug of consensus,
/// because there the clock decides which node leads.
fn executors_for(bug: &BugEntry, requested: &[Executor]) -> Vec<Executor> {
    let mut fitting = requested.to_vec();
    if bug.is_of_consensus() {
        fitting.retain(|executor| *executor != Executor::Processes);
    }
    if fitting.is_empty() { vec![Executor::Lockstep] } else { fitting }
}

/// Whether `all` or `NAME over all` includes an algorithm. `all` omits those that only promise to stay alive, because
/// no run can test them.
fn matches_wildcard(name: &str, algorithm: &Algorithm) -> bool {
    match name.strip_suffix(" over all") {
        Some(upper) => upper.trim() == algorithm.name,
        None => name == "all" && algorithm.promises.iter().any(|(property, _)| *property != "survives"),
    }
}

/// The systems that an entry of `algorithms` names, each with the algorithm that it is stacked on or, for a real
/// system, its variant. Examples are `all`, `fifo`, `fifo over eager`, `fifo over all` and `etcd serializable`.
fn expand_name(name: &str) -> Vec<(String, Option<String>)> {
    let matching = ALGORITHMS.iter().filter(|algorithm| matches_wildcard(name, algorithm));
    let matching =
        Vec::from_iter(matching.map(|algorithm| (algorithm.name.to_owned(), algorithm.over.map(str::to_owned))));
    if !matching.is_empty() {
        return matching;
    }

    match name.split_once(" over ").or_else(|| name.trim().split_once(' ')) {
        Some((algorithm, over)) => vec![(algorithm.trim().to_owned(), Some(over.trim().to_owned()))],
        None => vec![(name.trim().to_owned(), None)],
    }
}

fn executor(name: &Spanned<String>) -> Result<Executor, Mistake> {
    let known = [Executor::Processes, Executor::Lockstep, Executor::Sim];
    let found = known.into_iter().find(|executor| executor.name() == name.get_ref());
    found.ok_or_else(|| {
        let message = format!("unknown executor {}; use processes, lockstep or sim", name.get_ref());
        Mistake::at(name, message)
    })
}

/// Parses an optional value with a parser of the command line. The tip in an error is joined to its first line.
fn parse_option<T>(
    word: Option<&Spanned<String>>,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, Mistake> {
    let Some(word) = word else { return Ok(None) };
    parse(word.get_ref()).map(Some).map_err(|error| {
        let one_line = error.replace("\n\n  tip: ", "; ");
        Mistake::at(word, format!("{:?}: {one_line}", word.get_ref()))
    })
}
