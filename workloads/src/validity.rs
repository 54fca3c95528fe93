//! Checks that a plan is valid by itself, and that it fits a system's setting.
//!
//! This rejects plans that can't work before anything runs: unknown names, duplicate numbers, entries that would wait
//! for ever. It reports the first flaw in the file.

mod bodies;
mod budget;
mod declared;
mod entries;
mod roles;
mod waiting;

use std::collections::BTreeSet;

use self::entries::DefinedNames;
use crate::faults::FAULTS;
use crate::plan::{Aim, Ask, Kind, LEADER, Plan, Selection, check_time};
use crate::setting::Setting;
use crate::workloads::LEASES_MS;

/// The largest message number, 2^53 - 1. Every JSON reader handles numbers up to this exactly.
pub const MESSAGE_MAX: u64 = (1 << 53) - 1;
/// The most nodes of a plan.
pub const NODES_MAX: usize = 1_000;
/// The longest name of a node, bytes. It is used in file names.
pub const NAME_MAX: usize = 64;
/// The largest value, bytes. A reply has to hold several.
const SIZE_MAX: u32 = 1 << 20;
/// Names with another meaning in plans, histories and messages.
const RESERVED: &[&str] = &[LEADER, "nemesis", "observer"];

/// An error in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// Where in the plan the error is.
    pub place: Place,
    /// A description.
    pub what: String,
}

/// A place in a plan. Entries are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// A key of the plan itself.
    Whole(&'static str),
    /// An operation.
    Operation(usize),
    /// A fault.
    Fault(usize),
    /// A rule, which has a node broadcast one message as soon as it delivers another.
    Rule(usize),
}

impl Place {
    /// A flaw at this place.
    pub(crate) fn flaw(self, what: impl Into<String>) -> Flaw {
        Flaw { place: self, what: what.into() }
    }
}

/// Checks a plan by itself.
pub fn check(plan: &Plan) -> Result<(), Flaw> {
    check_top_level_keys(plan)?;

    // Entries may refer only to the nodes, messages and faults that the plan defines.
    let names = DefinedNames::collect(plan)?;
    for (at, operation) in plan.operations.iter().enumerate() {
        let place = Place::Operation(at);
        names.check_node(&operation.node, place)?;
        names.check_when(&operation.when, place)?;
    }
    for (at, fault) in plan.faults.iter().enumerate() {
        let place = Place::Fault(at);
        names.check_when(&fault.when, place)?;
        names.check_fault(fault, place)?;
    }
    for (at, rule) in plan.rules.iter().enumerate() {
        names.check_node(&rule.node, Place::Rule(at))?;
        names.check_message(rule.on_deliver, Place::Rule(at))?;
    }
    // After the heal, `faulty` nodes stay faulty, and `unprobed` ones get no requests.
    for (key, nodes) in [("faulty", &plan.faulty), ("unprobed", &plan.unprobed)] {
        nodes.iter().try_for_each(|node| names.check_node(node, Place::Whole(key)))?;
    }
    check_scenes(plan, &names)?;

    // The requests' bodies must suit the workload, and no entry may wait for itself.
    bodies::check(plan)?;
    waiting::check(plan)
}

fn check_scenes(plan: &Plan, names: &DefinedNames) -> Result<(), Flaw> {
    let place = Place::Whole("scenes");
    if !plan.scenes.is_sorted_by(|one, next| one.at_us < next.at_us) {
        return Err(place.flaw("each scene must start after the previous one"));
    }
    for scene in &plan.scenes {
        check_time_limit(scene.at_us, place)?;
        check_time_limit(scene.wait_us, place)?;
        scene.nodes().try_for_each(|node| names.check_node(node, place))?;
    }
    Ok(())
}

/// Checks that a plan fits a system and, unless it has `beyond_model`, stays within the system's fault model.
pub fn check_against(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    check_system(plan, setting)?;
    check_requests(plan, setting)?;

    // The plan may use only what the description declares, and must respect its roles.
    declared::check(plan, setting)?;
    roles::check(plan, setting)?;
    check_faulty_nodes(plan, setting)?;

    // The faults of each role must stay within what the model tolerates.
    if plan.beyond_model {
        return Ok(());
    }
    setting.by_role().iter().enumerate().try_for_each(|(at, role)| budget::check(plan, role, at))
}

/// Nodes may stay faulty after the heal only if the others are a majority and the system needs no more.
fn check_faulty_nodes(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let faulty = Place::Whole("faulty");
    // `consensus` means that a majority can go on for ever without the other nodes.
    if !plan.faulty.is_empty() && !setting.consensus {
        let what = format!("{} needs every node that can restart, not just a majority", setting.algorithm);
        return Err(faulty.flaw(what));
    }

    let unique: BTreeSet<&String> = plan.faulty.iter().collect();
    if 2 * unique.len() >= plan.nodes.len() && !unique.is_empty() {
        let count = unique.len();
        let nodes = plan.nodes.len();
        return Err(faulty.flaw(format!("{count} of {nodes} nodes stay faulty, but fewer than half are allowed")));
    }
    Ok(())
}

/// Checks that the plan was written for this system.
fn check_system(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let planned = full_name(&plan.algorithm, &plan.over, plan.fanout, plan.http);
    let wanted = full_name(&setting.algorithm, &setting.over, setting.fanout, setting.http);

    // For a real system, `over` is a variant (the base) with choices that differ from plan to plan, such as
    // `serializable+batch-limit=1`. Only the base has to match.
    let base = |over: &Option<String>| Selection::parse(over.as_deref()).base;
    let is_same_variant = setting.is_real()
        && full_name(&plan.algorithm, &base(&plan.over), plan.fanout, plan.http)
            == full_name(&setting.algorithm, &base(&setting.over), setting.fanout, setting.http);
    if planned == wanted || is_same_variant {
        return Ok(());
    }
    Err(Place::Whole("algorithm").flaw(format!("the plan is for {planned}, not for {wanted}")))
}

/// Checks that the system supports the requests, and their sizes.
fn check_requests(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let system = &setting.algorithm;
    for (at, operation) in plan.operations.iter().enumerate() {
        let place = Place::Operation(at);
        let name = operation.ask.name();
        if !operation.ask.belongs_to(setting.main_request) {
            return Err(
                place.flaw(format!("`{name}` is not a request for {system}; use `{}`", setting.main_request.name()))
            );
        }

        let is_large = plan.sizes.contains_key(&operation.number);
        if is_large && !operation.ask.has_value() {
            return Err(place.flaw(format!("`sizes` lists this request, but `{name}` does not support large values")));
        }
        // Optional requests need support from the adapter.
        let ability = if operation.ask == Ask::Broadcast { "large-payloads" } else { "large-values" };
        let lacks_sizes = (is_large && !setting.large_values).then_some(ability);
        if let Some(missing) = operation.ask.unsupported_by(setting).or(lacks_sizes) {
            return Err(place.flaw(format!(
                "this request needs an adapter that supports \"{missing}\", which {system} does not have"
            )));
        }
    }

    match plan.sizes.iter().find(|(_, size)| **size > SIZE_MAX) {
        Some((number, size)) => {
            Err(Place::Whole("sizes").flaw(format!("{size} bytes for {number}; the maximum is {SIZE_MAX}")))
        }
        None => Ok(()),
    }
}

/// A system's full name: `fifo over best-effort`, `gossip with fanout 2`, `rpc with HTTP`.
fn full_name(algorithm: &str, over: &Option<String>, fanout: Option<u32>, http: bool) -> String {
    let over = over.as_ref().map_or(String::new(), |over| format!(" over {over}"));
    let fanout = fanout.map_or(String::new(), |fanout| format!(" with fanout {fanout}"));
    format!("{algorithm}{over}{fanout}{}", if http { " with HTTP" } else { "" })
}

/// Checks the keys that apply to the whole plan.
fn check_top_level_keys(plan: &Plan) -> Result<(), Flaw> {
    let nodes = Place::Whole("nodes");
    if plan.nodes.is_empty() {
        return Err(nodes.flaw("a plan needs at least one node"));
    }
    if plan.nodes.len() > NODES_MAX {
        return Err(nodes.flaw(format!("{} nodes; the maximum is {NODES_MAX}", plan.nodes.len())));
    }
    if plan.clients_max == Some(0) {
        return Err(Place::Whole("clients_max").flaw("0 clients would send no requests; omit it for no limit"));
    }
    let mut seen = BTreeSet::new();
    for name in &plan.nodes {
        if !seen.insert(name) {
            return Err(nodes.flaw(format!("{name} is listed twice")));
        }
        check_name(name)?;
    }

    // `requested` lists the faults that must have an effect. Without a suffix like `:db`, each name is that of a fault,
    // a class of faults, or an action that the plan runs.
    for (name, _) in plan.requested.iter().map(|name| Aim::split(name)) {
        let is_fault = FAULTS.iter().any(|fault| fault.name == name || fault.class == name);
        let mut kinds = plan.faults.iter().map(|fault| &fault.fault);
        if !is_fault && !kinds.any(|kind| matches!(kind, Kind::Action { name: action, .. } if action == name)) {
            return Err(Place::Whole("requested").flaw(format!("unknown fault or fault class {name}")));
        }
    }

    check_time_limit(plan.surroundings.disk.map_or(0, |disk| disk.sync_us), Place::Whole("surroundings"))?;
    check_time_limit(plan.surroundings.overtime_us.unwrap_or(0), Place::Whole("surroundings"))?;
    if !LEASES_MS.contains(&plan.surroundings.lease_ms()) {
        let (least, most) = LEASES_MS.into_inner();
        return Err(Place::Whole("surroundings").flaw(format!("lease_ms must be from {least} to {most}")));
    }
    check_time_limit(plan.length_us, Place::Whole("length_us"))
}

fn check_name(name: &str) -> Result<(), Flaw> {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_' || c == '.';
    let fits = (1..=NAME_MAX).contains(&name.len()) && name.chars().all(plain);
    let is_client = name.strip_prefix('c').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    if fits && !is_client && !name.starts_with('.') && !RESERVED.contains(&name) {
        return Ok(());
    }

    let rule =
        "use at most 64 letters, digits, - _ . and don't start with a dot, or with c and a digit (a client name)";
    let reserved = RESERVED.join(", ");
    Err(Place::Whole("nodes").flaw(format!("{name:?} is not a valid node name: {rule}; {reserved} are reserved")))
}

fn check_time_limit(time_us: u64, place: Place) -> Result<(), Flaw> {
    check_time(time_us).map_err(|what| place.flaw(what))
}
