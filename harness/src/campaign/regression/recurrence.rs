//! Looks for a saved failure in new random plans. A fix may only mend the one plan that was kept, so new plans with the
//! same faults must pass too.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Result;
use temblor_checkers::options::FifoGaps;
use temblor_workloads::faults::find;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::Ask;
use temblor_workloads::plan::{Fault, Plan};
use temblor_workloads::workloads;

use super::regressions::Regression;
use crate::config::options::parse_concurrency;
use crate::config::options::{Executor, WishArgs};
use crate::host::paths::seen_from;
use crate::host::text::{quoted, seconds};
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::sources::generator::drawn;
use crate::systems::System;
use crate::systems::launch::Launch;

/// The number of new plans on real processes, and in virtual time.
const PLANS_REAL: u64 = 6;
const PLANS_VIRTUAL: u64 = 40;
/// The lowest request rate, per second, and the fewest nodes of a new plan. A shrunk plan has too few of both.
const RATE_MIN: u32 = 50;
const NODES_MIN: u16 = 3;
/// The shortest new plan with faults on real processes, in us.
const LENGTH_MIN_US: u64 = 1_000_000;
/// A new plan for a real system also lasts at least this many times the system's patience.
const LENGTH_MIN_IN_PATIENCES: u64 = 7;

/// The rate of `temblor run` without `--rate`.
fn usual_rate(system: &System) -> u32 {
    system.rate().unwrap_or(RATE_MIN)
}

impl Regression {
    /// The default number of new plans.
    pub(crate) fn new_plans(&self) -> u64 {
        if self.needs_real_time() { PLANS_REAL } else { PLANS_VIRTUAL }
    }

    /// The new plan with this seed, from 1.
    pub(super) fn new_plan(&self, settings: &RunSettings, seed: u64) -> Result<Plan> {
        let mut args = self.plan_args(&settings.system, seed);
        args.nemesis = settings.system.with_upgrade(&args.nemesis, self.node.as_ref())?;
        drawn(&settings.system, &args, settings.executor, seed)
    }

    /// The lists of faults that new plans use in rotation: those under which the failure was seen, or else the classes
    /// in the saved plan, with their aims.
    pub(super) fn fault_lists(&self) -> Vec<String> {
        let entry_for = |fault: &Fault| {
            // A class does not include its opt-in faults.
            let is_opt_in = find(name_of(&fault.fault)).is_some_and(|row| row.is_opt_in());
            nemesis_entry(fault, if is_opt_in { name_of(&fault.fault) } else { class_of(&fault.fault) })
        };
        let classes: BTreeSet<String> = self.plan.faults.iter().map(entry_for).collect();
        let list_of_plan = if classes.is_empty() { "none".to_owned() } else { Vec::from_iter(classes).join(",") };
        // `under` has each `--nemesis` under which a campaign has seen the failure.
        if self.under.is_empty() { vec![list_of_plan] } else { self.under.iter().cloned().collect() }
    }

    /// The options of `temblor run` that draw plans like the saved one.
    fn plan_args(&self, system: &System, seed: u64) -> WishArgs {
        let plan = &self.plan;
        let faults = self.fault_lists();
        let faults = &faults[(seed - 1) as usize % faults.len()];

        // A shrunk or aimed plan is too short for random faults to have an effect.
        let shortest_us = match system.real() {
            _ if faults == "none" => LENGTH_MIN_US / 4,
            Some(real) => real.description.model.patience.saturating_mul(LENGTH_MIN_IN_PATIENCES).max(LENGTH_MIN_US),
            None => LENGTH_MIN_US,
        };
        // The length of an explored plan is only a bound of several minutes: its run ends with the last operation.
        let saved_us = if self.is_explored() && !plan.operations.is_empty() { 0 } else { plan.length_us };
        let length_us = if self.needs_real_time() { saved_us.max(shortest_us) } else { system.length_us() };
        let rate = (plan.operations.len() as u64 * 1_000_000 / length_us).min(100_000) as u32;

        let defaults = temblor_workloads::draw::Wishes::default();
        let args = WishArgs {
            nemesis: faults.split(',').map(str::to_owned).collect(),
            beyond_model: plan.beyond_model,
            // `main_size` counts the nodes of the main role, and `nearest_size` is the closest size that is allowed.
            nodes: Some(system.nearest_size(system.main_size(&plan.nodes).clamp(NODES_MIN.min(system.nodes()), 128))),
            time_limit: Some(length_us.next_multiple_of(100_000)),
            // Round down to a multiple of `RATE_MIN`, which keeps the printed command simple.
            rate: (rate / RATE_MIN * RATE_MIN).max(usual_rate(system)),
            // In a plan that a person wrote, `workload` may be free text instead of a name.
            workload: Some(plan.workload.clone())
                .filter(|name| workloads::find(name).is_some() || !plan.requests.is_empty()),
            chain_depth: defaults.chain_depth,
            burst_size: defaults.burst_size,
            topology: plan.topology,
            // The disk and the settle time are only passed if they differ from the system's own.
            disk: plan.surroundings.disk.filter(|disk| system.described_disk(*disk) != *disk).map(|disk| disk.profile),
            settle: plan.settle_us.filter(|_| plan.maelstrom || plan.settle_us != system.settle_us()),
            ..WishArgs::default()
        };
        if plan.maelstrom { self.as_maelstrom(args, system) } else { args }
    }

    /// Adapts plan options to `temblor test`. A correct node may rely on its names, its few clients, and one fault at a
    /// time.
    fn as_maelstrom(&self, mut args: WishArgs, system: &System) -> WishArgs {
        let plan = &self.plan;
        let length_s = args.time_limit.unwrap_or(1).div_ceil(1_000_000);
        if system.asks() == Ask::Txn {
            args.transactions.default_to_maelstrom();
        }
        WishArgs {
            names: plan.nodes.clone(),
            nodes: Some(system.main_size(&plan.nodes)),
            time_limit: Some(length_s * 1_000_000),
            requests: Some(length_s * u64::from(args.rate)),
            rate: 0,
            concurrency: plan.clients_max.and_then(|most| parse_concurrency(&most.to_string()).ok()),
            // Each fault gets two turns.
            nemesis_interval: Some(length_s * 500 / args.nemesis.len() as u64 * 1_000),
            may_miss: true,
            ..args
        }
    }

    /// The command that runs the new plan with this seed.
    pub(super) fn command(
        &self,
        RunSettings { system, launch, init_timeout_us, .. }: &RunSettings,
        seed: u64,
    ) -> String {
        let args = self.plan_args(system, seed);
        let plan = &self.plan;

        // A real system's version keeps the path that the user gave. Other programs are shown relative to here.
        let path_of = |version: &Launch, given_path: PathBuf| match version.real {
            Some(_) => given_path.display().to_string(),
            None => seen_from(Path::new("."), &version.program)
                .unwrap_or_else(|_| version.program.clone())
                .display()
                .to_string(),
        };
        let node = self.node.clone().unwrap_or_default();
        // `temblor test` takes a rate, which `as_maelstrom` has turned into a number of requests.
        let counted_rate = args.requests.zip(args.time_limit).map(|(count, us)| (count * 1_000_000 / us).to_string());

        // An option without a value is left out.
        let options = [
            ("--over", plan.over.clone()),
            ("--fanout", plan.fanout.map(|fanout| fanout.to_string())),
            ("--bug", self.bug.clone()),
            ("--bin", node.named_bin().map(|bin| path_of(launch, bin))),
            ("--upgrade-to", node.upgrade_to.map(|bin| path_of(launch.of_version(true), bin))),
            ("-x", Some(self.executor.clone()).filter(|name| name != Executor::Processes.name())),
            ("-w", args.workload.clone()),
            ("--nemesis", Some(args.nemesis.join(","))),
            ("--nodes", args.nodes.map(|nodes| if plan.maelstrom { args.names.join(",") } else { nodes.to_string() })),
            ("--time-limit", args.time_limit.map(seconds)),
            ("--rate", counted_rate.or((args.rate != usual_rate(system)).then(|| args.rate.to_string()))),
            ("--concurrency", args.concurrency.map(|clients| clients.text())),
            ("--nemesis-interval", args.nemesis_interval.map(seconds)),
            ("--settle", args.settle.map(seconds)),
            ("--topology", (plan.maelstrom || !plan.topology.is_default()).then(|| plan.topology.name().to_owned())),
            ("--require", self.judged_by.require.as_ref().map(|names| names.join(","))),
            ("--fifo-gaps", (self.judged_by.fifo_gaps == Some(FifoGaps::Allowed)).then(|| "allowed".to_owned())),
            ("--disk", args.disk.map(|profile| profile.option_name().to_owned())),
            ("--init-timeout", (*init_timeout_us != INIT_TIMEOUT_US).then(|| seconds(*init_timeout_us))),
            ("--seed", Some(seed.to_string())),
        ];

        let verb: &[&str] = if plan.maelstrom { &["temblor", "test"] } else { &["temblor", "run", &plan.algorithm] };
        let mut words = Vec::from_iter(verb.iter().map(|word| (*word).to_owned()));
        words.extend(options.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten());

        let machines = launch.in_machines && system.real().is_none() && !plan.maelstrom;
        let flags = [("--http", plan.http), ("--machines", machines), ("--beyond-model", plan.beyond_model)];
        words.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
        if let Some(node) = &self.node {
            words.extend(node.env.iter().flat_map(|(name, value)| ["--env".to_owned(), format!("{name}={value}")]));
            words.extend((!node.args.is_empty()).then(|| "--".to_owned()).into_iter().chain(node.args.clone()));
        }
        words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}

/// The entry of `--nemesis` with this name, and the aim of this fault.
pub(super) fn nemesis_entry(fault: &Fault, name: &str) -> String {
    match &fault.on {
        // An action runs where its description says.
        Some(aim) if class_of(&fault.fault) != "admin" && !fault.fault.changes_version() => format!("{name}:{aim}"),
        _ => name.to_owned(),
    }
}
