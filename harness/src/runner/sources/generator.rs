//! Creates the plan that the user asked for: drawn from a seed, or read from a file. All commands get their plans here.
//! `run` sets their size and length; searches vary those too.
//!
//! The planner in `temblor_workloads` takes the user's plan options ([`Wishes`]) and what the system allows
//! ([`Setting`]).
//!
//! A run tests too little if a fault that the user requested has no effect. So a short plan for a bundled algorithm is
//! simulated first, and replaced if that would happen.
//!
//! [`drawn`] (from the command line), [`varied`] (for searches) and [`read`] (from a file) are the main entry points. A
//! plan's `requested` lists the faults that must have an effect, and its `surroundings` are settings such as the nodes'
//! disks.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Once;

use anyhow::Result;
use temblor_checkers::reason::Reason;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{
    DrawnScene, Guide, StormLimits, Wishes, draw, draw_guided, draw_storm, scenes_need_us, to_points, vary,
};
use temblor_workloads::faults::{FAULTS, class_of};
use temblor_workloads::lectures;
use temblor_workloads::plan::{Aim, Ask, Plan, SceneCheck};
use temblor_workloads::setting::Setting;

use super::further::Further;
use crate::config::options::{Executor, WishArgs};
use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, read_named};
use crate::host::paths::is_description;
use crate::host::terminal::note;
use crate::host::text::{seconds, suggested, wrap};
use crate::run::envelope::is_client_or_service;
use crate::runner::trial::Trials;
use crate::systems::System;
use crate::systems::daemons::bundled;
use crate::systems::needs::leave_out_impossible;

/// The most plans that are drawn for one run.
const DRAWS: u64 = 8;
/// The most draws for a plan with few requests: it is simulated quickly, and its faults miss more often.
const DRAWS_SPARSE: u64 = 64;
/// A plan with at most this many requests has few.
const SPARSE_OPERATIONS: usize = 50;
/// A plan is only simulated first if its length times its pairs of nodes is at most this, in us.
const SHORT_US: u64 = 1_500_000_000;
/// A simulated plan may have this many requests, or as many as `SHORT_FRAMES` allows if that is more.
const SHORT_OPERATIONS: usize = 2_000;
/// A bound on requests times pairs of nodes, which estimates the messages. It allows more requests in a small cluster,
/// where a fault has few links to hit.
const SHORT_FRAMES: usize = 200_000;

/// The plan for a seed and nodes with these names. In virtual time, nodes can also crash in the middle of a step.
///
/// # Errors
/// The options ask for something outside the system's fault model.
pub(crate) fn draw_for(
    executor: Executor,
    system: &System,
    nodes: Vec<String>,
    options: &Wishes,
    seed: u64,
) -> Result<Plan> {
    Ok(draw_as_guided(executor, system, nodes, (options, None), seed)?.0)
}

/// Like [`draw_for`], and also returns the scenes of the plan. A search of a real system passes a `guide`, which says
/// what it wants in this one plan.
pub(crate) fn draw_as_guided(
    executor: Executor,
    system: &System,
    nodes: Vec<String>,
    (options, guide): (&Wishes, Option<&Guide>),
    seed: u64,
) -> Result<(Plan, Vec<DrawnScene>)> {
    let (setting, options) = &setting_for(system, nodes, options)?;
    let drawn = match guide {
        Some(guide) => draw_guided(setting, options, seed, guide),
        None => draw(setting, options, seed).map(|plan| (plan, Vec::new())),
    };

    let (plan, scenes) = drawn.map_err(|error| match line_of_refused_fault(system, options, &error.0) {
        Some(line) => usage(format!("`nemesis` in {}{line}: {error}", system.algorithm())),
        None => usage(error.to_string()),
    })?;
    Ok((adapt_to_system(plan, executor, system), scenes))
}

/// Where the description lists the fault that a planner's error names; `None` if the user chose other faults.
fn line_of_refused_fault(system: &System, options: &Wishes, error: &str) -> Option<String> {
    let name = options.nemesis.iter().find(|name| error.contains(*name))?;
    if options.nemesis != system.nemesis() {
        return None;
    }
    Some(system.real()?.line_of(name)).filter(|line| !line.is_empty())
}

/// Draws a storm: a plan with few requests, and faults from beginning to end. `None` if none fits options and limits.
///
/// # Errors
/// The options ask for something outside the system's fault model.
pub fn storm(
    executor: Executor,
    system: &System,
    nodes: Vec<String>,
    options: &Wishes,
    mut limits: StormLimits,
    seed: u64,
) -> Result<Option<Plan>> {
    // A probabilistic guarantee is judged over many messages, so its storm keeps the usual length and request rate.
    limits.keeps_length |= system.is_judged_as_statistic();
    limits.keeps_rate |= system.is_judged_as_statistic();

    let (setting, options) = &setting_for(system, nodes, options)?;
    let plan = draw_storm(setting, options, limits, seed).map_err(|error| usage(error.to_string()))?;
    Ok(plan.map(|plan| adapt_to_system(plan, executor, system)))
}

/// What the planner may do with these nodes, and the options without the faults that this host can't inject.
pub(super) fn setting_for(system: &System, nodes: Vec<String>, options: &Wishes) -> Result<(Setting, Wishes)> {
    system.check_nodes(&nodes)?;
    let mut setting = system.setting(nodes);
    let options = leave_out_impossible(&mut setting, options);
    Ok((setting, options))
}

/// Adds what the planner doesn't know of the system and the executor.
pub(super) fn adapt_to_system(mut plan: Plan, executor: Executor, system: &System) -> Plan {
    // A simulated disk gets its profile, the file system that it imitates, from the description or the default.
    plan.surroundings.disk = plan.surroundings.disk.map(|disk| system.described_disk(disk));
    // A plan without `disk` may still need one in real time, as for a power failure of a user's node. Virtual time
    // would refuse a plan with `disk`, so only the profile is recorded.
    let needs_disk = plan.surroundings.disk.is_none() && system.disk(&plan, Executor::Processes).is_some();
    plan.surroundings.disk_profile = needs_disk.then(|| system.described_disk(Default::default()).profile);

    if executor != Executor::Processes {
        // Virtual time can crash a node between two outputs of one step, so some kills are moved there.
        to_points(&mut plan);
    }

    // The user's own nodes get a default time to agree after the heal. With `None`, the system's fault model decides.
    plan.settle_us = system.settle_us();
    if let Some(real) = system.real() {
        // For a real system, `over` holds the variant and the configuration values that the seed selects.
        plan.over = real.description.selection_of_seed(plan.seed).to_text();
        if real.compares_replicas(&plan) {
            // Check that the replicas agree at each scene after the first, unless it waits for a special condition.
            for scene in plan.scenes.iter_mut().skip(1).filter(|scene| scene.until.is_none()) {
                scene.check = Some(SceneCheck::NoDivergence);
            }
        }
    }
    plan
}

/// The length of a real system's run: the user's, or else one that has room for a scene of each requested fault.
pub(crate) fn length_us(system: &System, nodes: Vec<String>, options: &Wishes, chosen: Option<u64>) -> u64 {
    static WARNED: Once = Once::new();
    let needed_us = scenes_need_us(&system.setting(nodes), options).unwrap_or(0);
    match chosen {
        // With `interval_us`, the interval sets the length of the scenes, so `needed_us` does not apply.
        Some(length_us) if length_us < needed_us && options.interval_us.is_none() => {
            let text = format!(
                "this run is too short for scenes, which wait for the system to recover between faults; they need a \
                 time limit of {} s",
                seconds(needed_us)
            );
            WARNED.call_once(|| note(&wrap(&text, 0)));
            length_us
        }
        chosen => chosen.unwrap_or(system.length_us().max(needed_us)),
    }
}

/// The plan of a search for a seed, which also decides the number of nodes, the workload and the length.
///
/// # Errors
/// The system's model allows no such plan. That does not happen for a bundled algorithm.
pub fn varied(executor: Executor, system: &System, seed: u64) -> Result<Plan> {
    let (nodes, options) = vary(system.asks(), system.is_judged_as_statistic(), seed);
    let size = system.nearest_size(nodes.len() as u16);
    draw_for(executor, system, system.node_names(size), &options, seed)
}

/// The plan for a seed and the command line's options.
pub fn drawn(system: &System, args: &WishArgs, executor: Executor, seed: u64) -> Result<Plan> {
    let system = &with_transaction_args(system, args)?;
    let count = args.nodes.unwrap_or(system.nodes());
    let (nodes, options) = nodes_and_options(system, args);
    let draw_candidate = |draw_seed: u64| -> Result<Plan> {
        let mut plan = draw_for(executor, system, nodes.clone(), &options, draw_seed)?;
        plan.seed = seed;
        apply_args(&mut plan, args, count);
        Ok(plan)
    };
    let first = draw_candidate(seed)?;

    // A simulation has no machines, so it can't tell whether their faults would have an effect.
    if first.requested.is_empty() || !is_short(&first) || system.needs_machines(&first, executor) {
        return Ok(first);
    }
    // Simulate without the planted bug, so that the plan does not depend on it. Other programs can't be simulated.
    let Some(bug_free) = system.sound() else { return Ok(first) };

    // Where a requested fault has nothing to disturb, another plan is drawn. If none is better, the first one stays.
    let draws = if first.operations.len() <= SPARSE_OPERATIONS { DRAWS_SPARSE } else { DRAWS };
    for nth in 0..draws {
        let plan = if nth == 0 { first.clone() } else { draw_candidate(mix(seed, &[nth]))? };
        if system.needs_machines(&plan, executor) || !misses_a_fault(&bug_free, &plan)? {
            return Ok(plan);
        }
    }
    Ok(first)
}

/// The further plan of a seed, with the command line's options.
pub(crate) fn drawn_further(
    system: &System,
    args: &WishArgs,
    executor: Executor,
    further: &Further<'_>,
) -> Result<Plan> {
    let system = &with_transaction_args(system, args)?;
    let (nodes, options) = nodes_and_options(system, args);
    further.draw(executor, system, nodes, &options, |plan| apply_args(plan, args, args.nodes.unwrap_or(system.nodes())))
}

/// The nodes and the planner's options from the command line, with the system's defaults for the rest.
pub(crate) fn nodes_and_options(system: &System, args: &WishArgs) -> (Vec<String>, Wishes) {
    let count = args.nodes.unwrap_or(system.nodes());
    let nodes = if args.names.is_empty() { system.node_names(count) } else { args.names.clone() };
    let mut options = Wishes {
        workload: args.workload.clone().unwrap_or_else(|| default_workload(system).to_owned()),
        nemesis: if args.nemesis.is_empty() { system.nemesis() } else { args.nemesis.clone() },
        length_us: args.time_limit.unwrap_or(system.length_us()),
        rate: args.rate,
        chain_depth: args.chain_depth,
        burst_size: args.burst_size,
        beyond_model: args.beyond_model,
        interval_us: args.nemesis_interval,
        latency_us: args.latency,
        latency: args.latency_dist,
        requests: args.requests,
    };
    options.length_us = length_us(system, nodes.clone(), &options, args.time_limit);
    (nodes, options)
}

/// Applies the arguments that play no part in drawing a plan.
fn apply_args(plan: &mut Plan, args: &WishArgs, node_count: u16) {
    plan.topology = args.topology;
    plan.limit_clients(args.concurrency.map(|clients| clients.of(node_count)));
    plan.settle_us = args.settle.or(plan.settle_us);
    choose_disk(plan, args);

    // `temblor test` follows the rules of Maelstrom, whose faults need not have an effect.
    if args.may_miss {
        plan.maelstrom = true;
        plan.requested.retain(|name| is_beyond_maelstrom(name));
    }
}

/// Whether a requested fault of a plan has no effect in a simulation.
fn misses_a_fault(system: &System, plan: &Plan) -> Result<bool> {
    let trial = Trials::simulated(system).run(plan)?;
    Ok(trial.verdict.reasons.iter().any(|reason| matches!(reason, Reason::NoEffect { .. })))
}

/// Whether a requested fault or class is one that Maelstrom lacks. `temblor test` requires an effect only of these,
/// because no command line that was written for Maelstrom asks for one.
pub(crate) fn is_beyond_maelstrom(requested: &str) -> bool {
    // Drop the aim, the part of the request that says where the fault should strike.
    let (name, _) = Aim::split(requested);
    // Maelstrom lacks the opt-in faults, which `all` leaves out. A class of faults counts if it selects one of them.
    // The exception is `disk`, which also has ordinary faults. A class never selects a fault that was added in a later
    // release (`is_added`), so that old seeds keep their plans.
    FAULTS.iter().any(|fault| {
        fault.is_opt_in() && (fault.name == name || fault.class == name && name != "disk" && !fault.is_only_by_name())
    })
}

/// Checks the names that a user has given the nodes.
pub(crate) fn check_names(names: &[String]) -> Result<(), String> {
    for (at, name) in names.iter().enumerate() {
        let is_taken =
            names[..at].contains(name) || is_client_or_service(name) || ["observer", "nemesis"].contains(&&**name);
        if is_taken || name.contains('/') || ["", ".", ".."].contains(&&**name) {
            let why = if is_taken { "it is already in use" } else { "it must be a file name" };
            return Err(format!("{name:?} can't be a node's name: {why}"));
        }
    }
    Ok(())
}

/// The system with the transactions that the command line asks for.
fn with_transaction_args(system: &System, args: &WishArgs) -> Result<System> {
    // `shaping` yields the names of the transaction flags that were given, such as `--key-count`.
    if system.asks() != Ask::Txn
        && let Some(option) = args.transactions.shaping().next()
    {
        return Err(usage(format!("{option} is only for txn-list-append and txn-rw-register")));
    }
    Ok(system.clone().with_transactions(args.transactions.shape()?))
}

/// Gives a plan the disks of `--disk`.
fn choose_disk(plan: &mut Plan, args: &WishArgs) {
    if let Some(profile) = args.disk {
        plan.surroundings.disk.get_or_insert_default().profile = profile;
    }
}

/// Whether a plan can be simulated in a moment. Longer ones have room for every fault.
pub(super) fn is_short(plan: &Plan) -> bool {
    let pairs = plan.nodes.len().pow(2) as u64;
    plan.length_us.saturating_mul(pairs) <= SHORT_US
        && plan.operations.len() <= SHORT_OPERATIONS.max(SHORT_FRAMES / pairs as usize)
}

/// The default workload.
fn default_workload(system: &System) -> &'static str {
    system.workloads().first().expect("there is a workload for whatever clients ask for")
}

/// Reads a plan from a file, or a ready-made plan by its name. The plan must be valid and within the system's fault
/// model, unless the options allow more.
pub(crate) fn read(system: &System, options: &WishArgs, path: &Path) -> Result<Plan> {
    let (text, is_ready_made) = read_plan_text(path)?;
    let invalid = |error: temblor_workloads::text::PlanError| usage(format!("{}, {error}", path.display()));
    let mut plan = Plan::parse(&text).map_err(invalid)?;

    if is_ready_made {
        retarget_ready_made(&mut plan, system);
    }
    system.check_nodes(&plan.nodes)?;
    let is_for_real_system = is_description(&plan.algorithm) || bundled().any(|(name, _)| name == plan.algorithm);
    if is_for_real_system && system.real().is_some() {
        retarget_to_real_system(&mut plan, system);
    }

    plan.beyond_model |= options.beyond_model;
    plan.http |= system.speaks_http();
    choose_disk(&mut plan, options);
    plan.settle_us = options.settle.or(plan.settle_us).or(system.settle_us());
    plan.validate(&text, &system.setting(plan.nodes.clone())).map_err(invalid)?;
    Ok(plan)
}

/// Points a ready-made plan at this system. It was written for one algorithm, but the user may run it on any.
fn retarget_ready_made(plan: &mut Plan, system: &System) {
    // `over` is the protocol layer below the algorithm, and `fanout` the number of nodes that gossip forwards to.
    let Setting { algorithm, over, fanout, .. } = system.setting(Vec::new());
    if plan.algorithm != algorithm && plan.requested.is_empty() {
        // On another algorithm the faults may miss, for example without a leader to kill. Marking them as requested
        // gets that reported.
        let classes: BTreeSet<&str> = plan.faults.iter().map(|fault| class_of(&fault.fault)).collect();
        plan.requested = classes.into_iter().map(str::to_owned).collect();
    }

    plan.algorithm = algorithm;
    plan.over = over;
    plan.fanout = fanout;
}

/// Points the plan of a real system at this one. Users check a finding on other variants and versions that way.
fn retarget_to_real_system(plan: &mut Plan, system: &System) {
    let algorithm = system.algorithm().to_owned();
    let selection = system.selection_for(plan);
    if plan.over != selection || Path::new(&plan.algorithm).file_name() != Path::new(&algorithm).file_name() {
        let variant = plan.over.as_ref().map_or(String::new(), |variant| format!(" {variant}"));
        note(&format!("the plan is from {}{variant}; it runs on {} (see --variant)", plan.algorithm, system.name()));
    }

    plan.algorithm = algorithm;
    plan.over = selection;
}

/// The workload of a plan; `None` if it can't be read.
pub(crate) fn workload(path: &Path) -> Option<String> {
    Some(Plan::parse(&read_plan_text(path).ok()?.0).ok()?.workload)
}

/// The text of a plan, and whether it is a ready-made one from `lectures`. A file of the same name takes precedence.
fn read_plan_text(path: &Path) -> Result<(String, bool)> {
    match (read_named(path, PLAN_MAX), path.to_str().and_then(lectures::plan)) {
        (Ok(text), _) => Ok((text, false)),
        (Err(error), Some(text)) if error.kind() == ErrorKind::NotFound => Ok((text.to_owned(), true)),
        (Err(error), _) if error.kind() == ErrorKind::NotFound => {
            let what = format!("failed to read the plan {}: {error}", path.display());
            let meant = suggested(&path.to_string_lossy(), lectures::plans());
            Err(usage(format!("{what}, and no plan has this name{meant} (see `temblor list plans`)")))
        }
        (Err(error), _) => Err(usage(format!("failed to read the plan {}: {error}", path.display()))),
    }
}

/// A random seed. It is short, because people copy it.
pub fn fresh_seed() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let mixed = mix(since.as_nanos() as u64, &[u64::from(std::process::id())]);
    mixed % 1_000_000_000
}

#[cfg(test)]
mod tests {
    use temblor_node::bugs::BUGS;
    use temblor_workloads::draw::Latency;
    use temblor_workloads::topology::Topology;
    use temblor_workloads::workloads;

    use super::drawn;
    use crate::config::options::{Executor, SystemArgs, WishArgs};
    use crate::systems::System;

    fn options(workload: &str) -> WishArgs {
        WishArgs {
            nemesis: vec!["all".to_owned()],
            beyond_model: false,
            nodes: Some(5),
            time_limit: Some(1_000_000),
            rate: 50,
            workload: Some(workload.to_owned()),
            chain_depth: 4,
            burst_size: 20,
            topology: Topology::Total,
            nemesis_interval: None,
            latency: 0,
            concurrency: None,
            disk: None,
            seed: None,
            names: Vec::new(),
            latency_dist: Latency::Constant,
            requests: None,
            settle: None,
            may_miss: false,
            transactions: Default::default(),
        }
    }

    #[test]
    fn a_plan_in_which_a_requested_fault_has_nothing_to_disturb_is_drawn_again() {
        let args = SystemArgs { algorithm: "paxos".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        // In the first plan, the two nodes decide after the heal, and have nothing more to say.
        let nemesis = ["half-open", "link", "partition"].map(str::to_owned).to_vec();
        let burst =
            WishArgs { nodes: Some(2), time_limit: Some(1_800_000), rate: 23, burst_size: 200, ..options("burst") };
        let plan = drawn(&system, &WishArgs { nemesis, ..burst }, Executor::Sim, 830_448).unwrap();
        assert!(!super::misses_a_fault(&system, &plan).unwrap());
        assert_eq!(plan.seed, 830_448);
    }

    #[test]
    fn the_plan_of_a_seed_is_the_same_with_and_without_a_bug() {
        for entry in BUGS {
            let args = SystemArgs { algorithm: entry.algorithm.to_owned(), over: None, fanout: None, http: false };
            let sound = System::find(&args, None).unwrap();
            let planted = System::find(&args, Some(entry.name)).unwrap();
            for workload in workloads::of(sound.asks()) {
                let plan = |system| drawn(system, &options(workload.name), Executor::Sim, 7).unwrap();
                assert_eq!(plan(&sound), plan(&planted), "{}", entry.name);
            }
        }
    }
}
