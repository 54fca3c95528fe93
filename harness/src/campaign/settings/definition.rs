//! The definition: a campaign file after all names in it were checked, so that nothing can fail later.

mod checks;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_node::bugs::{BUGS, BugEntry};
use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::Wishes;
use temblor_workloads::topology::Topology;
use toml::Spanned;

use super::cells::Cell;
use super::file::{self, CampaignFile, LaterKeys, Mistake, Planted, Scenario};
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, Keep, SystemArgs, parse_concurrency, parse_topology};
use crate::host::paths::system_seen_from;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::systems::System;
use crate::systems::daemons::Real;
use checks::{KnownFaults, check_programs, check_workload};

/// The default length of a run's main phase, in us.
const LENGTH_US: u64 = 3_000_000;
/// The same for the user's own nodes, which may take seconds to notice a fault.
const FOREIGN_LENGTH_US: u64 = 10_000_000;
/// The default sizes of clusters: some bugs need four nodes, or six.
const SIZES: RangeInclusive<u16> = 3..=7;
/// The default number of requests per second ...
const RATE: u32 = 50;
/// ... and the number for promises that are statistics.
const RATE_STATISTIC: u32 = 200;

/// The budget of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// This many runs, over all shards.
    Runs(u64),
    /// This much time on each shard, in us.
    Time(u64),
}

/// Why a campaign file is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Run,
    /// For the names of its combinations only, so the user's programs may be absent.
    Outline,
    /// From a folder that may be a stranger's, so none of its programs starts before the question of trust.
    Resume,
}

/// Changes or drops a combination before it is checked.
pub(crate) type Adapt = fn(Cell) -> Option<Cell>;

/// A campaign, ready to be run.
#[derive(Clone, Debug)]
pub struct Definition {
    /// Its name in reports.
    pub name: String,
    /// The folder for relative paths in its file.
    pub base: PathBuf,
    /// The seed of all plans; `None` until it is chosen.
    pub seed: Option<u64>,
    /// The budget of a campaign.
    pub budget: Budget,
    /// The most simultaneous runs, if set.
    pub jobs: Option<usize>,
    /// Whether the campaign must first find a planted bug.
    pub canary: bool,
    /// The folder that keeps failures for the next campaign.
    pub regressions: PathBuf,
    /// The share of the time budget for regressions, in percent.
    pub regressions_share: u8,
    /// How many smaller plans to try for a failure.
    pub shrink: u64,
    /// Which run folders to keep.
    pub keep: Keep,
    /// All combinations, in the order of the file.
    pub cells: Vec<Cell>,
    /// Combinations outside a model, which are skipped.
    pub left_out: Vec<String>,
    /// A hash of the file, which is the same for all shards.
    pub hash: String,
}

impl Definition {
    /// Reads a campaign file; `folder` is for its relative paths.
    ///
    /// # Errors
    /// Something in it does not exist, or nothing would be run.
    pub fn new(name: &str, text: &str, folder: &Path) -> Result<Self, Mistake> {
        Self::with_purpose(name, text, folder, Purpose::Run)
    }

    pub(crate) fn with_purpose(name: &str, text: &str, folder: &Path, purpose: Purpose) -> Result<Self, Mistake> {
        Self::of_file(file::parse(text)?, name, text, folder, purpose, Some)
    }

    /// The positions of the combinations that differ from this one only in their workloads, with its own.
    pub(crate) fn workloads_beside(&self, at: usize) -> Vec<usize> {
        let rest = |cell: &Cell| {
            (cell.scenario.clone(), cell.system.name(), cell.program.clone(), cell.under(), cell.nodes.clone())
        };
        let is_beside = |other: &usize| {
            *other == at
                || self.cells[at].system.served().is_some() && rest(&self.cells[*other]) == rest(&self.cells[at])
        };
        (0..self.cells.len()).filter(is_beside).collect()
    }

    /// The combination of the recorded run `k`. In the shard of a search, its number only tells the system, and not the workload.
    pub(crate) fn cell_of_run(&self, k: u64, workload: &str) -> &Cell {
        let at = super::schedule::cell(k, self.cells.len());
        let mut candidates = [at].into_iter().chain(self.workloads_beside(at)).map(|at| &self.cells[at]);
        candidates.find(|cell| cell.workloads.contains(&workload)).unwrap_or(&self.cells[at])
    }

    /// The same for a file that is parsed already.
    pub(crate) fn of_file(
        file: CampaignFile,
        name: &str,
        text: &str,
        folder: &Path,
        purpose: Purpose,
        adapt: Adapt,
    ) -> Result<Self, Mistake> {
        let (mut cells, mut left_out, later) = (Vec::new(), Vec::new(), LaterKeys::parse(text)?);
        for (at, scenario) in file.scenario.iter().enumerate() {
            let explore = later.scenario.get(at).and_then(|keys| keys.explore.as_ref());
            let before = cells.len();
            let mut builder = Builder {
                scenario: scenario.get_ref(),
                is_explored: explore.is_some(),
                folder,
                purpose,
                adapt,
                cells,
                left_out,
            };
            builder.multiply()?;
            (cells, left_out) = (builder.cells, builder.left_out);
            for cell in cells[before..].iter_mut().filter(|cell| cell.planted.is_none()) {
                super::search_settings::configure(cell, &later, scenario.get_ref())?;
                explore.map_or(Ok(()), |table| super::explore_settings::configure(cell, table))?;
            }
            if cells.len() == before {
                let why = left_out.last().map_or(String::new(), |last| format!(": {last}"));
                return Err(Mistake::at(scenario, format!("this scenario can't run{why}")));
            }
        }
        if cells.is_empty() {
            return Err(Mistake {
                message: "the file has no [[scenario]], so there is nothing to run".to_owned(),
                span: None,
            });
        }
        Ok(Self::with(file, name, folder, text, cells, left_out))
    }

    fn with(
        file: CampaignFile,
        name: &str,
        folder: &Path,
        text: &str,
        cells: Vec<Cell>,
        left_out: Vec<String>,
    ) -> Self {
        let budget = match (file.runs, file.time) {
            (Some(runs), _) => Budget::Runs(runs),
            (None, Some(time)) => Budget::Time(time),
            (None, None) => Budget::Runs(cells.len() as u64),
        };
        Self {
            name: file.name.unwrap_or_else(|| name.to_owned()),
            base: folder.to_owned(),
            seed: file.seed,
            budget,
            jobs: file.jobs,
            canary: file.canary,
            regressions: folder.join(file.regressions),
            regressions_share: file.regressions_share,
            shrink: file.shrink,
            keep: file.keep,
            cells,
            left_out,
            hash: format!("{:016x}", mix(0, &[of_bytes(text.as_bytes())])),
        }
    }
}

/// The user's own node; `None` for temblor's.
type Program<'a> = Option<&'a Spanned<NodeCommand>>;

/// All combinations of one scenario.
struct Builder<'a> {
    scenario: &'a Scenario,
    is_explored: bool,
    folder: &'a Path,
    purpose: Purpose,
    adapt: Adapt,
    cells: Vec<Cell>,
    left_out: Vec<String>,
}

impl Builder<'_> {
    fn multiply(&mut self) -> Result<(), Mistake> {
        let scenario = self.scenario;
        let systems = self.systems()?;
        let executors: Result<Vec<Executor>, Mistake> = scenario.executors.iter().map(executor).collect();
        let executors = executors?;
        let faults = KnownFaults::of(&systems);
        scenario.faults.iter().try_for_each(|names| faults.check(names))?;
        let served: Vec<&str> = systems.iter().flat_map(System::workloads).collect();
        scenario
            .workloads
            .iter()
            .filter(|name| !served.contains(&name.get_ref().as_str()))
            .try_for_each(check_workload)?;
        if let Some(nodes) = scenario.nodes.iter().find(|nodes| !(1..=128).contains(nodes.get_ref())) {
            return Err(Mistake::at(nodes, "a cluster must have 1 to 128 nodes"));
        }
        // If the file sets no number of nodes, each run chooses one.
        let sizes: Vec<RangeInclusive<u16>> = match scenario.nodes.as_slice() {
            [] => vec![SIZES],
            said => said.iter().map(|nodes| *nodes.get_ref()..=*nodes.get_ref()).collect(),
        };
        let programs: Vec<&Spanned<NodeCommand>> = scenario.node.iter().chain(&scenario.programs).collect();
        check_programs(&programs, &executors)?;
        faults.check_new_versions(&programs, &scenario.faults)?;
        if let (Some(node), true) = (programs.first(), executors.contains(&Executor::Sim)) {
            return Err(Mistake::at(
                node,
                "sim only runs temblor's own nodes; other programs need processes or lockstep",
            ));
        }
        // Without a program, the nodes are temblor's own.
        let programs: Vec<Program<'_>> =
            if programs.is_empty() { vec![None] } else { programs.into_iter().map(Some).collect() };
        for executor in &executors {
            for system in &systems {
                for program in &programs {
                    for nodes in &sizes {
                        for faults in &scenario.faults {
                            self.add(*executor, system, *program, nodes.clone(), faults)?;
                        }
                    }
                }
            }
        }
        self.plant(&systems, &executors)
    }

    /// The same algorithms with planted bugs. On real processes, the clock decides which node leads, so a bug of consensus
    /// only shows reliably in lockstep.
    fn plant(&mut self, systems: &[System], executors: &[Executor]) -> Result<(), Mistake> {
        let Some(planted) = self.scenario.planted_bugs else { return Ok(()) };
        let name = self.scenario.name.clone().unwrap_or_default();
        for system in systems {
            let of: Vec<&'static BugEntry> = BUGS.iter().filter(|entry| entry.algorithm == system.name()).collect();
            let best = of.iter().find(|entry| entry.needs.is_some()).or(of.first()).copied();
            for entry in if planted == Planted::All { of } else { best.into_iter().collect() } {
                let mut fitting = executors.to_vec();
                if entry.is_of_consensus() {
                    fitting.retain(|executor| *executor != Executor::Processes);
                }
                let fitting = if fitting.is_empty() { vec![Executor::Lockstep] } else { fitting };
                for executor in fitting {
                    let cell = Cell::with_planted(&name, entry, executor);
                    self.cells.push(cell.map_err(|error| Mistake { message: format!("{error:#}"), span: None })?);
                }
            }
        }
        Ok(())
    }

    /// The systems of the scenario.
    fn systems(&self) -> Result<Vec<System>, Mistake> {
        let mut systems = Vec::new();
        for named in &self.scenario.algorithms {
            for (algorithm, over) in meant(named.get_ref()) {
                let algorithm = system_seen_from(Path::new("."), self.folder, &algorithm)
                    .map_err(|error| Mistake::at(named, error.to_string()))?;
                let args = SystemArgs { algorithm, over, fanout: self.scenario.fanout, http: self.scenario.http };
                let bug = self.scenario.bug.as_ref().map(|bug| bug.get_ref().as_str());
                let found = System::find(&args, bug).map_err(|error| Mistake::at(named, error.to_string()))?;
                let Some(real) = found.real() else {
                    systems.push(found);
                    continue;
                };
                // The promises of a real system depend on the workload.
                let wanted = &self.scenario.workloads;
                let is_wanted = |name: &&str| wanted.is_empty() || wanted.iter().any(|named| named.get_ref() == *name);
                let workloads = real.description.adapter.asks.iter().map(|name| name.get_ref().as_str());
                systems.extend(workloads.filter(is_wanted).filter_map(|name| found.clone().serving(name).ok()));
            }
        }
        Ok(systems)
    }

    fn add(
        &mut self,
        executor: Executor,
        system: &System,
        program: Program<'_>,
        nodes: RangeInclusive<u16>,
        faults: &Spanned<String>,
    ) -> Result<(), Mistake> {
        let scenario = self.scenario;
        let own = system.workloads();
        let wanted = |name: &&&str| scenario.workloads.iter().any(|named| named.get_ref() == **name);
        let fitting: Vec<&'static str> = own.iter().filter(wanted).copied().collect();
        let foreign = program.map(|node| node.get_ref().placed(self.folder));
        let others = scenario.node.iter().chain(&scenario.programs).map(Spanned::get_ref);
        let alike = |node: &NodeCommand| others.clone().filter(|other| other.short_name() == node.short_name()).count();
        let named = program.map(Spanned::get_ref).map(|node| match alike(node) {
            0 | 1 => node.short_name(),
            _ => node.long_name(),
        });
        let (launch, missing): (_, fn(&Real) -> Vec<String>) = match self.purpose {
            Purpose::Run => (system.launch(foreign.as_ref()), Real::missing),
            Purpose::Resume => (system.untrusted_launch(foreign.as_ref()), Real::missing_files),
            Purpose::Outline => (system.untrusted_launch(None), Real::missing_files),
        };
        let launch = match (launch, program) {
            (Ok(launch), _) => launch,
            (Err(error), Some(node)) => return Err(Mistake::at(node, error.to_string())),
            (Err(error), None) if system.real().is_some_and(|real| !real.is_own() || !missing(real).is_empty()) => {
                let why = format!("{} under {}: {error}", system.name(), faults.get_ref());
                if !self.left_out.contains(&why) {
                    self.left_out.push(why);
                }
                return Ok(());
            }
            (Err(error), None) => return Err(Mistake { message: error.to_string(), span: None }),
        };
        let nodes = match system.real() {
            Some(_) if scenario.nodes.is_empty() => system.nodes()..=system.nodes(),
            _ => nodes,
        };
        let topology = scenario.topology.as_ref().map_or(Ok(Topology::default()), read_as(parse_topology))?;
        let concurrency = scenario.concurrency.as_ref().map(read_as(parse_concurrency)).transpose()?;
        let most = *nodes.end();
        let rate = if system.is_judged_as_statistic() { RATE_STATISTIC } else { RATE };
        let length_us = if foreign.is_some() { FOREIGN_LENGTH_US } else { LENGTH_US };
        let cell = Cell {
            scenario: scenario.name.clone().unwrap_or_default(),
            system: system.clone().played_by(foreign.as_ref()),
            launch,
            foreign,
            program: named,
            faults: faults.get_ref().split(',').map(|name| name.trim().to_owned()).collect(),
            nodes,
            executor,
            workloads: if scenario.workloads.is_empty() { own } else { fitting },
            wishes: Wishes {
                length_us: scenario.time_limit.unwrap_or(system.real().map_or(length_us, |_| system.length_us())),
                rate: scenario.rate.or(system.rate()).unwrap_or(rate),
                chain_depth: scenario.chain_depth.unwrap_or(4),
                burst_size: scenario.burst_size.unwrap_or(20),
                beyond_model: scenario.beyond_model,
                interval_us: scenario.nemesis_interval,
                latency_us: scenario.latency.unwrap_or(0),
                ..Wishes::default()
            },
            topology,
            clients_max: concurrency.map(|clients| clients.of(most)),
            init_timeout_us: scenario.init_timeout.unwrap_or(INIT_TIMEOUT_US).max(system.ready_us()),
            planted: None,
        };
        if let Some(cell) = (self.adapt)(cell) {
            self.admit(cell, faults.get_ref());
        }
        Ok(())
    }

    /// Adds a combination if plans can be drawn for it, or else the reason to leave it out.
    fn admit(&mut self, cell: Cell, faults: &str) {
        let drawn = match cell.workloads.is_empty() {
            true => Err("none of the workloads fits it".to_owned()),
            false if self.is_explored => Ok(()),
            false => [*cell.nodes.start(), *cell.nodes.end()]
                .into_iter()
                .try_for_each(|nodes| cell.system.check_size(nodes.into()))
                .and_then(|()| cell.plan(0, 0))
                .map(drop)
                .map_err(|error| error.to_string()),
        };
        match drawn {
            Ok(()) => self.cells.push(cell),
            Err(why) => self.left_out.push(format!("{} under {faults}: {why}", cell.system.name())),
        }
    }
}

/// `all`, or an algorithm, perhaps with the layer below: `fifo over eager`, `fifo over all`; or a real system, perhaps with a variant:
/// `etcd serializable`. `all` leaves out those that promise
/// nothing but to stay alive, because no run can test them.
fn meant(name: &str) -> Vec<(String, Option<String>)> {
    let is_meant = |algorithm: &&Algorithm| match name.strip_suffix(" over all") {
        Some(of) => of.trim() == algorithm.name,
        None => name == "all" && algorithm.promises.iter().any(|(property, _)| *property != "survives"),
    };
    let several = ALGORITHMS.iter().filter(is_meant);
    let several: Vec<_> =
        several.map(|algorithm| (algorithm.name.to_owned(), algorithm.over.map(str::to_owned))).collect();
    if !several.is_empty() {
        return several;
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

/// Parses a word like the command line; only the first line of an error fits here.
fn read_as<T>(parse: impl Fn(&str) -> Result<T, String>) -> impl Fn(&Spanned<String>) -> Result<T, Mistake> {
    move |word| {
        let mistake = |error: String| {
            let one_line = error.replace("\n\n  tip: ", "; ");
            Mistake::at(word, format!("{:?}: {one_line}", word.get_ref()))
        };
        parse(word.get_ref()).map_err(mistake)
    }
}

/// The cell of a run, by its number. In a shard of a search, the run may have had another workload of the same system.
pub fn cell_of(definition: &Definition, k: u64) -> &Cell {
    &definition.cells[super::schedule::cell(k, definition.cells.len())]
}

#[cfg(test)]
mod tests;
