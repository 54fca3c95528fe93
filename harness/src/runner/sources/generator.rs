//! Creates the plan that the user asked for: random from a seed, or from a file.
//!
//! All commands get their plans here. `run` sets the size and length of its runs; searches vary them too.
//!
//! Random plans consist of *scenes*: short sequences of related faults. A run is inconclusive if a fault that the user requested has no
//! effect, so a short plan for a bundled algorithm is simulated first, and replaced if that would happen.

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
/// It may also have no more requests than this, or than `SHORT_FRAMES` allows.
const SHORT_OPERATIONS: usize = 2_000;
/// A bound on requests times pairs of nodes, which estimates the messages. It allows more requests in a small cluster, where a fault has
/// few links to hit.
const SHORT_FRAMES: usize = 200_000;

/// The plan for a seed and nodes with these names. In virtual time, nodes can also crash in the middle of a step.
///
/// # Errors
/// The system's model does not allow what is wished for.
pub fn draw_for(executor: Executor, system: &System, nodes: Vec<String>, wishes: &Wishes, seed: u64) -> Result<Plan> {
    Ok(draw_as_guided(executor, system, nodes, (wishes, None), seed)?.0)
}

/// Like [`draw_for`], and also returns the scenes of the plan. A search of a real system passes a `guide`, which holds its wishes
/// for this one plan.
pub(crate) fn draw_as_guided(
    executor: Executor,
    system: &System,
    nodes: Vec<String>,
    (wishes, guide): (&Wishes, Option<&Guide>),
    seed: u64,
) -> Result<(Plan, Vec<DrawnScene>)> {
    let setting = setting_for(system, nodes, wishes)?;
    let unguided = || Ok((draw(&setting, wishes, seed)?, Vec::new()));
    let drawn = guide.map_or_else(unguided, |guide| draw_guided(&setting, wishes, seed, guide));
    let (plan, scenes) = drawn.map_err(|error| {
        let named = wishes.nemesis.iter().find(|name| error.0.contains(*name) && wishes.nemesis == system.nemesis());
        let line = system.real().zip(named).map(|(real, name)| real.line_of(name)).filter(|line| !line.is_empty());
        usage(line.map_or(error.to_string(), |line| format!("`nemesis` in {}{line}: {error}", system.algorithm())))
    })?;
    Ok((fitted(plan, executor, system), scenes))
}

/// Draws a storm: a plan with few requests, and faults from beginning to end. `None` if none fits the wishes and the limits.
///
/// # Errors
/// The system's model does not allow what is wished for.
pub fn storm(
    executor: Executor,
    system: &System,
    nodes: Vec<String>,
    wishes: &Wishes,
    mut limits: StormLimits,
    seed: u64,
) -> Result<Option<Plan>> {
    // A statistic needs many messages.
    limits.keeps_length |= system.is_judged_as_statistic();
    limits.keeps_rate |= system.is_judged_as_statistic();
    let plan = draw_storm(&setting_for(system, nodes, wishes)?, wishes, limits, seed)
        .map_err(|error| usage(error.to_string()))?;
    Ok(plan.map(|plan| fitted(plan, executor, system)))
}

fn setting_for(system: &System, nodes: Vec<String>, wishes: &Wishes) -> Result<Setting> {
    system.check_nodes(&nodes)?;
    let mut setting = system.setting(nodes);
    if wishes.nemesis.iter().any(|name| name.trim() == "all") {
        leave_out_impossible(&mut setting);
    }
    Ok(setting)
}

/// Adds what the planner doesn't know of the system and the executor.
fn fitted(mut plan: Plan, executor: Executor, system: &System) -> Plan {
    plan.surroundings.disk = plan.surroundings.disk.map(|disk| system.described_disk(disk));
    // A user's node gets a disk for a power failure only in real time. With `disk`, virtual time would refuse the plan.
    let needs_disk = plan.surroundings.disk.is_none() && system.disk(&plan, Executor::Processes).is_some();
    plan.surroundings.disk_profile = needs_disk.then(|| system.described_disk(Default::default()).profile);
    if executor != Executor::Processes {
        // Virtual time can crash a node between two outputs of one step, so some kills are moved there.
        to_points(&mut plan);
    }
    plan.settle_us = system.settle_us();
    if let Some(real) = system.real() {
        plan.over = real.description.selection_of_seed(plan.seed).to_text();
        if real.compares_replicas(&plan) {
            for scene in plan.scenes.iter_mut().skip(1).filter(|scene| scene.until.is_none()) {
                scene.check = Some(SceneCheck::NoDivergence);
            }
        }
    }
    plan
}

/// The length of a real system's run: the user's, or else one that has room for a scene of each requested fault.
pub(crate) fn length_us(system: &System, nodes: Vec<String>, wishes: &Wishes, chosen: Option<u64>) -> u64 {
    static SAID: Once = Once::new();
    let needed_us = scenes_need_us(&system.setting(nodes), wishes).unwrap_or(0);
    match chosen {
        Some(length_us) if length_us < needed_us && wishes.interval_us.is_none() => {
            let text = format!(
                "this run is too short for scenes on this system; they need a time limit of {} s",
                seconds(needed_us)
            );
            SAID.call_once(|| note(&wrap(&text, 0)));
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
    let (nodes, wishes) = vary(system.asks(), system.is_judged_as_statistic(), seed);
    let size = system.nearest_size(nodes.len() as u16);
    draw_for(executor, system, system.node_names(size), &wishes, seed)
}

/// The plan for a seed and the command line's options.
pub fn drawn(system: &System, args: &WishArgs, executor: Executor, seed: u64) -> Result<Plan> {
    let system = &shaped(system, args)?;
    let count = args.nodes.unwrap_or(system.nodes());
    let nodes = if args.names.is_empty() { system.node_names(count) } else { args.names.clone() };
    let mut wishes = Wishes {
        workload: args.workload.clone().unwrap_or_else(|| first_of(system).to_owned()),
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
    wishes.length_us = length_us(system, nodes.clone(), &wishes, args.time_limit);
    let finished = |drawn_from: u64| -> Result<Plan> {
        let mut plan = draw_for(executor, system, nodes.clone(), &wishes, drawn_from)?;
        plan.seed = seed;
        plan.topology = args.topology;
        plan.limit_clients(args.concurrency.map(|clients| clients.of(count)));
        plan.settle_us = args.settle.or(plan.settle_us);
        choose_disk(&mut plan, args);
        // `temblor test` follows the rules of Maelstrom, whose faults need not have an effect.
        if args.may_miss {
            plan.maelstrom = true;
            plan.requested.retain(|name| is_beyond_maelstrom(name));
        }
        Ok(plan)
    };
    let plan = finished(seed)?;
    // A simulation has no machines, so it can't tell whether their faults would have an effect.
    if plan.requested.is_empty() || !is_short(&plan) || system.needs_machines(&plan, executor) {
        return Ok(plan);
    }
    // The simulation runs without the planted bug, so that the plan does not depend on it. Other programs can't be simulated.
    let Some(sound) = system.sound() else { return Ok(plan) };
    // Where a requested fault has nothing to disturb, another plan is drawn. If none is better, the first one stays.
    let draws = if plan.operations.len() <= SPARSE_OPERATIONS { DRAWS_SPARSE } else { DRAWS };
    let others = (1..draws).map(|nth| finished(mix(seed, &[nth])));
    for plan in std::iter::once(Ok(plan.clone())).chain(others) {
        let plan = plan?;
        if system.needs_machines(&plan, executor) || !misses_a_fault(&sound, &plan)? {
            return Ok(plan);
        }
    }
    Ok(plan)
}

/// Whether a requested fault of a plan has no effect in a simulation.
fn misses_a_fault(system: &System, plan: &Plan) -> Result<bool> {
    let trial = Trials::simulated(system).run_typed(plan)?;
    Ok(trial.judged.reasons().iter().any(|reason| matches!(reason, Reason::NoEffect { .. })))
}

/// Whether a requested fault or class is one that Maelstrom lacks. `temblor test` requires an effect only of these, because no command
/// line that was written for Maelstrom asks for one.
pub(crate) fn is_beyond_maelstrom(requested: &str) -> bool {
    let (name, _) = Aim::split(requested);
    // Opt-in faults are those that `all` leaves out. A class counts if its name selects one: `disk` also has ordinary faults, and no
    // class includes the faults that were added to it after its release.
    FAULTS.iter().any(|fault| {
        fault.is_opt_in() && (fault.name == name || fault.class == name && name != "disk" && !fault.is_added())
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
fn shaped(system: &System, args: &WishArgs) -> Result<System> {
    match args.transactions.shaping().next().filter(|_| system.asks() != Ask::Txn) {
        Some(option) => Err(usage(format!("{option} is only for txn-list-append and txn-rw-register"))),
        None => Ok(system.clone().with_transactions(args.transactions.shape()?)),
    }
}

/// Gives a plan the disks of `--disk`.
fn choose_disk(plan: &mut Plan, args: &WishArgs) {
    if let Some(profile) = args.disk {
        plan.surroundings.disk.get_or_insert_default().profile = profile;
    }
}

/// Whether a plan can be simulated in a moment. Longer ones have room for every fault.
fn is_short(plan: &Plan) -> bool {
    let pairs = plan.nodes.len().pow(2) as u64;
    plan.length_us.saturating_mul(pairs) <= SHORT_US
        && plan.operations.len() <= SHORT_OPERATIONS.max(SHORT_FRAMES / pairs as usize)
}

/// The default workload.
fn first_of(system: &System) -> &'static str {
    system.workloads().first().expect("there is a workload for whatever clients ask for")
}

/// A plan from a file, or a ready-made plan by its name. It must be valid and within the system's model, unless the caller
/// allows more.
pub fn read(system: &System, wishes: &WishArgs, path: &Path) -> Result<Plan> {
    let (text, is_named) = text(path)?;
    let place = |error: temblor_workloads::text::PlanError| usage(format!("{}, {error}", path.display()));
    let mut plan = Plan::parse(&text).map_err(place)?;
    if is_named {
        // A ready-made plan was written for one algorithm, but the user may run it on any.
        let Setting { algorithm, over, fanout, .. } = system.setting(Vec::new());
        if plan.algorithm != algorithm && plan.requested.is_empty() {
            // On another algorithm its faults may miss, for example without a leader to kill. As requested ones, they are reported then.
            let classes: BTreeSet<&str> = plan.faults.iter().map(|fault| class_of(&fault.fault)).collect();
            plan.requested = classes.into_iter().map(str::to_owned).collect();
        }
        (plan.algorithm, plan.over, plan.fanout) = (algorithm, over, fanout);
    }
    system.check_nodes(&plan.nodes)?;
    let is_for_real_system = is_description(&plan.algorithm) || bundled().any(|(name, _)| name == plan.algorithm);
    if is_for_real_system && system.real().is_some() {
        // Users check a finding by running its plan on another variant or version, so the plan takes the name of this system.
        let (algorithm, over) = (system.algorithm().to_owned(), system.selection_for(&plan));
        if plan.over != over || Path::new(&plan.algorithm).file_name() != Path::new(&algorithm).file_name() {
            let variant = plan.over.map_or(String::new(), |variant| format!(" {variant}"));
            note(&format!(
                "the plan is from {}{variant}; it runs on {} (see --variant)",
                plan.algorithm,
                system.name()
            ));
        }
        (plan.algorithm, plan.over) = (algorithm, over);
    }
    plan.beyond_model |= wishes.beyond_model;
    plan.http |= system.speaks_http();
    choose_disk(&mut plan, wishes);
    plan.settle_us = wishes.settle.or(plan.settle_us).or(system.settle_us());
    plan.validate(&text, &system.setting(plan.nodes.clone())).map_err(place)?;
    Ok(plan)
}

/// The workload of a plan; `None` if it can't be read.
pub fn workload(path: &Path) -> Option<String> {
    Some(Plan::parse(&text(path).ok()?.0).ok()?.workload)
}

/// The text of a plan, and whether it is one that goes by this name, and no file.
fn text(path: &Path) -> Result<(String, bool)> {
    match (read_named(path, PLAN_MAX), path.to_str().and_then(lectures::plan)) {
        (Ok(text), _) => Ok((text, false)),
        (Err(error), Some(text)) if error.kind() == ErrorKind::NotFound => Ok((text.to_owned(), true)),
        (Err(error), _) if error.kind() == ErrorKind::NotFound => {
            let (what, name) = (format!("failed to read the plan {}: {error}", path.display()), path.to_string_lossy());
            let meant = suggested(&name, lectures::plans());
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

    fn wishes(workload: &str) -> WishArgs {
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
            WishArgs { nodes: Some(2), time_limit: Some(1_800_000), rate: 23, burst_size: 200, ..wishes("burst") };
        let plan = drawn(&system, &WishArgs { nemesis, ..burst }, Executor::Sim, 830_448).unwrap();
        assert!(!super::misses_a_fault(&system, &plan).unwrap());
        assert_eq!(plan.seed, 830_448);
    }

    #[test]
    fn the_plan_of_a_seed_is_the_same_with_and_without_a_bug() {
        for entry in BUGS {
            let args = SystemArgs { algorithm: entry.algorithm.to_owned(), over: None, fanout: None, http: false };
            let (sound, planted) = (System::find(&args, None).unwrap(), System::find(&args, Some(entry.name)).unwrap());
            for workload in workloads::of(sound.asks()) {
                let plan = |system| drawn(system, &wishes(workload.name), Executor::Sim, 7).unwrap();
                assert_eq!(plan(&sound), plan(&planted), "{}", entry.name);
            }
        }
    }
}
