//! temblor in a `#[test]`: it draws, runs and judges plans, and a violation is a panic with the reason.
//!
//! ```no_run
//! use temblor::testing::Check;
//!
//! // The user's own program, judged by what FIFO broadcast promises.
//! Check::by("fifo").node("target/debug/my-node").nemesis("partition,kill").seeds(1..=5).run();
//! ```
//!
//! Any other service runs unmodified, with each node on a machine of its own. A description says how to start it
//! (`harness/docs/systems.md`).
//!
//! ```no_run
//! # use temblor::testing::Check;
//! Check::by("tests/my-store.toml").nemesis("partition,kill").seeds(1..=5).run();
//! ```
//!
//! [`Check::explore`] reopens a store of one node in the states that crashes can leave
//! (`harness/docs/crash-states.md`).
//!
//! A type that implements [`Layer`] needs no program: with [`Check::layers`] it runs in virtual time, in this process,
//! thousands of times faster. If nothing happened in a run, the test panics too, because such a run was inconclusive.

mod as_temblor;
mod exploration;
#[cfg(test)]
mod flaws;
mod machines;
#[cfg(test)]
mod mutations;
#[cfg(test)]
mod reasons;
#[cfg(test)]
mod requests;
mod seeds;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Verdict;
use temblor_node::layer::Layer;
use temblor_workloads::draw::Wishes;
use temblor_workloads::plan::Plan;

use self::seeds::Attempt;
use crate::config::node_command::NodeCommand;
pub use crate::config::options::Executor;
use crate::config::options::SystemArgs;
use crate::executor::processes::Interrupts;
use crate::host::exit::Exit;
use crate::host::files::{PLAN_MAX, read_named};
use crate::host::text::{counted, quoted_path};
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::violations;
use crate::runner::engine::cause::main_cause;
use crate::runner::engine::pool::Pool;
use crate::runner::engine::scheduler::{Policy, Request};
use crate::runner::engine::scope::Scope;
use crate::runner::engine::settings::{RunSettings, Runner, outcome_of};
use crate::runner::engine::shrink::{Limit, in_virtual_time};
use crate::runner::execution::{ExecutedRun, INIT_TIMEOUT_US};
use crate::runner::sources::further::Further;
use crate::runner::sources::generator::draw_for;
use crate::runner::trial::first_failure;
use crate::store::record::RunRecord;
use crate::systems::launch::Launch;
use crate::systems::{Layers, System, upgrade};

pub use exploration::Explored;

/// The pool that all test threads share, so that a run which they have left short of memory is repeated alone. The test
/// runner decides how many run at once.
static POOL: LazyLock<Pool> = LazyLock::new(|| Pool::of_width(usize::MAX, Executor::Sim));

/// The most smaller plans to try in virtual time, where this is cheap.
const TRIES: u64 = 2_000;
/// The default length of the main phase, in us.
const LENGTH_US: u64 = 1_000_000;

/// A test of a system under faults. Start with [`Check::by`], set the options that you need, and call [`Check::run`].
#[derive(Debug)]
pub struct Check {
    system: SystemArgs,
    node: Option<NodeCommand>,
    layers: Option<Layers>,
    executor: Executor,
    machines: bool,
    nodes: Option<u16>,
    length_us: Option<u64>,
    wishes: Wishes,
    /// The rate, if the test has chosen one. Otherwise a real system has its own.
    rate: Option<u32>,
    workload: Option<String>,
    seeds: RangeInclusive<u64>,
    plan: Option<PathBuf>,
    results: Option<PathBuf>,
}

/// The result of the runs, if there was no violation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Passed {
    /// The number of runs that tested something.
    pub runs: u64,
    /// Acknowledged requests in these runs.
    pub acknowledged: u64,
    /// Deliveries in these runs.
    pub deliveries: u64,
}

impl Check {
    /// Creates a check of a system's promises. Pass the path of a description, the name of a bundled system
    /// (`temblor list`), or the name of an algorithm (`temblor list algorithms`).
    pub fn by(algorithm: &str) -> Self {
        let system = SystemArgs { algorithm: algorithm.to_owned(), over: None, fanout: None, http: false };
        let wishes = Wishes { length_us: LENGTH_US, ..Wishes::default() };
        Self {
            system,
            node: None,
            layers: None,
            executor: Executor::Processes,
            machines: false,
            nodes: None,
            length_us: None,
            wishes,
            rate: None,
            workload: None,
            seeds: 1..=1,
            plan: None,
            results: None,
        }
    }

    /// Runs the algorithm on top of this layer: `Check::by("fifo").over("durable-eager")`.
    #[must_use]
    pub fn over(mut self, layer: &str) -> Self {
        self.system.over = Some(layer.to_owned());
        self
    }

    /// Selects a variant from the system's description.
    #[must_use]
    pub fn variant(self, name: &str) -> Self {
        self.over(name)
    }

    /// Gives each node a machine of its own, with a network, processes and files; nodes of a real system always have
    /// one.
    #[must_use]
    pub fn on_machines(mut self) -> Self {
        self.machines = true;
        self
    }

    /// Runs this program as each node. Without it the nodes are temblor's own, and [`Executor::Sim`] is the only
    /// choice.
    #[must_use]
    pub fn node(mut self, program: impl Into<PathBuf>) -> Self {
        self.node.get_or_insert_default().bin = program.into();
        self
    }

    /// Upgrades the nodes to this program in each run, one after the other. The old version is that of [`Check::node`];
    /// for a real system, it may be the installed one.
    #[must_use]
    pub fn upgrade_to(mut self, program: impl Into<PathBuf>) -> Self {
        self.node.get_or_insert_default().upgrade_to = Some(program.into());
        self
    }

    /// Sets the arguments of the program given to [`Check::node`].
    #[must_use]
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.node.get_or_insert_default().args = args.into_iter().map(Into::into).collect();
        self
    }

    /// Sets an environment variable for the program given to [`Check::node`].
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.node.get_or_insert_default().env.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Runs nodes with these layers, from top to bottom, in virtual time in this process.
    #[must_use]
    pub fn layers(mut self, build: fn() -> Vec<Box<dyn Layer>>) -> Self {
        self.layers = Some(build);
        self.executor = Executor::Sim;
        self
    }

    /// Selects real processes (the default) or virtual time.
    #[must_use]
    pub fn executor(mut self, executor: Executor) -> Self {
        self.executor = executor;
        self
    }

    /// Sets the number of nodes. The default is 3, or the number in a real system's description.
    #[must_use]
    pub fn nodes(mut self, nodes: u16) -> Self {
        self.nodes = Some(nodes);
        self
    }

    /// Selects the faults: a comma-separated list from `temblor list faults`, or `none`. The default is `all` that the
    /// system's model allows.
    #[must_use]
    pub fn nemesis(mut self, list: &str) -> Self {
        self.wishes.nemesis = list.split(',').map(|name| name.trim().to_owned()).collect();
        self
    }

    /// Selects the requests that clients send (`temblor list workloads`).
    #[must_use]
    pub fn workload(mut self, name: &str) -> Self {
        self.workload = Some(name.to_owned());
        self
    }

    /// Sets how long each run sends requests and injects faults. The default is one second, or longer for a real
    /// system.
    #[must_use]
    pub fn time_limit(mut self, length: Duration) -> Self {
        let length_us = u64::try_from(length.as_micros()).unwrap_or(u64::MAX);
        self.length_us = Some(length_us);
        self.wishes.length_us = length_us;
        self
    }

    /// Requests per second, over all nodes; 50 by default.
    #[must_use]
    pub fn rate(mut self, rate: u32) -> Self {
        self.rate = Some(rate);
        self.wishes.rate = rate;
        self
    }

    /// One run for each of these seeds; only seed 1 by default.
    #[must_use]
    pub fn seeds(mut self, seeds: RangeInclusive<u64>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Runs the plan in this file instead of a random one.
    #[must_use]
    pub fn plan(mut self, path: impl Into<PathBuf>) -> Self {
        self.plan = Some(path.into());
        self
    }

    /// The folder for failed runs; `target/temblor` by default.
    #[must_use]
    pub fn results(mut self, folder: impl Into<PathBuf>) -> Self {
        self.results = Some(folder.into());
        self
    }

    /// Makes one run for each seed, and checks its history.
    ///
    /// # Panics
    /// A promise was broken: the message is the witness, as `temblor explain` shows it. Or something could not be run,
    /// or nothing was proved by any run.
    pub fn run(&self) -> Passed {
        match self.try_run() {
            Ok(passed) => passed,
            Err(error) => panic!("{error:#}"),
        }
    }

    /// Makes one run for each seed like [`Check::run`], but returns an error instead of panicking.
    ///
    /// # Errors
    /// A promise was violated, a run could not be made, or the runs tested too little for a verdict.
    pub fn try_run(&self) -> Result<Passed> {
        let mut system = System::find(&self.system, None)?.played_by(self.node.as_ref());
        if let Some(build) = self.layers {
            system = system.of_layers(build);
        }
        upgrade::check_executor(self.node.as_ref(), self.executor)?;
        if self.machines || system.real().is_some() {
            return self.run_on_machines();
        }
        let settings = RunSettings {
            launch: self.launch(&system)?,
            system,
            foreign: self.node.clone(),
            executor: self.executor,
            init_timeout_us: INIT_TIMEOUT_US,
            options: Options::default(),
        };
        let runner = &settings.runner()?;
        // In virtual time, another attempt would give the same history.
        let policy = if self.executor == Executor::Processes { Policy::CHECK } else { Policy::ONCE };
        let (nodes, options) = self.nodes_and_options(&runner.settings.system)?;
        let scope = self.plan.is_none().then(|| Scope::of_drawn_plans(&runner.settings.system, nodes, &options));
        self.run_seeds(policy, scope.as_ref(), &|seed, further| self.attempt(runner, seed, further))
    }

    /// Runs the plan of a seed, or a further one, once in this process. A violation is an error.
    fn attempt(&self, runner: &Runner, seed: u64, further: Option<&Further<'_>>) -> Result<Attempt> {
        let system = &runner.settings.system;
        let plan = match further {
            Some(further) => {
                let (nodes, options) = self.nodes_and_options(system)?;
                further.draw(self.executor, system, nodes, &options, |_| ())?
            }
            None => self.drawn(system, seed)?,
        };
        let mut run = self.execute(runner, &plan)?;
        match run.exit() {
            Exit::Failed => Err(run.failures.remove(0)),
            Exit::Violation => Err(self.violated(runner, &plan, &run.record)?),
            _ => Ok(Attempt {
                outcome: outcome_of(&run, system),
                folder: run.record.path().to_owned(),
                verdict: run.record.verdict,
            }),
        }
    }

    fn launch(&self, system: &System) -> Result<Launch> {
        match (&self.node, self.executor) {
            (Some(node), _) => system.launch(Some(node)),
            (None, Executor::Sim) => system.launch(None),
            (None, executor) => {
                Err(anyhow!("{} needs a program: set it with `Check::node`, or use `sim`", executor.name()))
            }
        }
    }

    fn drawn(&self, system: &System, seed: u64) -> Result<Plan> {
        if let Some(path) = &self.plan {
            let text = read_named(path, PLAN_MAX).with_context(|| format!("failed to read {}", path.display()))?;
            let locate = |error: temblor_workloads::text::PlanError| anyhow!("{}, {error}", path.display());
            let mut plan = Plan::parse(&text).map_err(locate)?;
            plan.validate(&text, &system.setting(plan.nodes.clone())).map_err(locate)?;
            upgrade::require_upgrade(&mut plan, path, self.node.as_ref())?;
            return Ok(plan);
        }
        let (nodes, options) = self.nodes_and_options(system)?;
        draw_for(self.executor, system, nodes, &options, seed)
    }

    fn nodes_and_options(&self, system: &System) -> Result<(Vec<String>, Wishes)> {
        let nodes = (1..=self.nodes.unwrap_or(3)).map(|number| format!("n{number}")).collect();
        let first = temblor_workloads::workloads::of(system.asks()).next().expect("there is one for each");
        let workload = self.workload.clone().unwrap_or_else(|| first.name.to_owned());
        let nemesis = system.with_upgrade(&self.wishes.nemesis, self.node.as_ref())?;
        Ok((nodes, Wishes { workload, nemesis, ..self.wishes.clone() }))
    }

    fn execute(&self, runner: &Runner, plan: &Plan) -> Result<ExecutedRun> {
        let run = |_: &Interrupts| runner.run(plan, &self.folder(), &Interrupts::none());
        POOL.run_here(|slot| slot.run_with(Request::new(Policy::ONCE), run)).execution
    }

    /// The explanation of a failed run: the witness of the smallest plan if virtual time makes it cheap to find,
    /// otherwise its own.
    fn violated(&self, runner: &Runner, plan: &Plan, run: &RunRecord) -> Result<anyhow::Error> {
        let smaller = match self.executor {
            Executor::Processes => None,
            _ => self.smaller(runner, plan, run)?,
        };
        let shown = smaller.as_ref().unwrap_or(run);
        let shrunk = match &smaller {
            Some(small) => format!("temblor shrank the plan of seed {}. ", plan.seed) + &size(small.path()),
            None => String::new(),
        };
        violation(shown.verdict(), shown.path(), &shrunk)
    }

    /// The run of the smallest plan that fails in the same way.
    fn smaller(&self, runner: &Runner, plan: &Plan, run: &RunRecord) -> Result<Option<RunRecord>> {
        let Some(cause) = main_cause(run, &runner.settings.system) else {
            return Ok(None);
        };
        let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;
        let trials = runner.settings.trials(scratch.path())?;
        let limit = Limit { plans: Some(TRIES), ..Limit::default() };
        let smallest = in_virtual_time(&trials, plan.clone(), &cause, &limit, &mut |_| {}).plan;
        (smallest != *plan).then(|| self.execute(runner, &smallest).map(|run| run.record)).transpose()
    }

    /// The folder for runs: beside the build's files, if known.
    fn folder(&self) -> PathBuf {
        let beside = || {
            let program = std::env::current_exe().ok()?;
            let built = program.ancestors().find(|folder| folder.join("CACHEDIR.TAG").is_file())?;
            Some(built.join("temblor"))
        };
        self.results.clone().or_else(beside).unwrap_or_else(|| std::env::temp_dir().join("temblor"))
    }
}

/// The test's error for a run with a violation: the explanation, and where to find more.
fn violation(verdict: &Verdict, run: &Path, shrunk: &str) -> Result<anyhow::Error> {
    let broken = first_failure(verdict).map(|failure| failure.property).unwrap_or_default();
    let headline = format!("VIOLATION of {broken}, which {} promises", verdict.system);
    let style = Style { charset: Charset::Unicode, colours: Colours::Without };
    let why = violations::first(run, style)?.unwrap_or_default();
    let details = format!("details: temblor explain {}", quoted_path(run));
    Ok(anyhow!("{headline}\n\n{why}\n{shrunk}\n{details}\nplan:    {}", run.join("plan.json").display()))
}

/// The size of the plan in this folder, in words.
fn size(folder: &std::path::Path) -> String {
    let plan = std::fs::read_to_string(folder.join("plan.json")).ok().and_then(|text| Plan::parse(&text).ok());
    plan.map_or(String::new(), |plan| {
        let operations = counted(plan.operations.len() + plan.rules.len(), "request", "requests");
        format!("{operations} and {} are left.", counted(plan.faults.len(), "fault", "faults"))
    })
}
