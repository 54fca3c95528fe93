//! Checks that a plan is valid by itself, and within the model of a system.
//!
//! This refuses plans that can't work before anything runs: unknown names, duplicate numbers, entries that would wait for ever.
//! It reports the first flaw in the file.

mod bodies;
mod budget;
mod declared;
mod roles;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use crate::faults::{FAULTS, name_of};
use crate::plan::{
    Aim, Anchor, AroundLeader, Bite, Fault, Kind, LEADER, Link, Plan, PlannedFate, Seen, When, check_time,
};
use crate::setting::Setting;
use crate::workloads::LEASES_MS;

#[doc(hidden)]
pub use crate::compat::TIME_MAX_US;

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
    /// Where.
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
    /// A rule.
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
    check_head(plan)?;
    let names = Names::of(plan)?;
    for (at, operation) in plan.operations.iter().enumerate() {
        let place = Place::Operation(at);
        names.node(&operation.node, place)?;
        names.when(&operation.when, place)?;
    }
    for (at, fault) in plan.faults.iter().enumerate() {
        let place = Place::Fault(at);
        names.when(&fault.when, place)?;
        names.fault(fault, place)?;
    }
    for (at, rule) in plan.rules.iter().enumerate() {
        names.node(&rule.node, Place::Rule(at))?;
        names.message(rule.on_deliver, Place::Rule(at))?;
    }
    for (key, nodes) in [("faulty", &plan.faulty), ("unprobed", &plan.unprobed)] {
        nodes.iter().try_for_each(|node| names.node(node, Place::Whole(key)))?;
    }
    let place = Place::Whole("scenes");
    if !plan.scenes.is_sorted_by(|one, next| one.at_us < next.at_us) {
        return Err(place.flaw("each scene must start after the previous one"));
    }
    for scene in &plan.scenes {
        [scene.at_us, scene.wait_us].into_iter().try_for_each(|time_us| within_a_year(time_us, place))?;
        scene.nodes().try_for_each(|node| names.node(node, place))?;
    }
    bodies::check(plan)?;
    waiting::check(plan)
}

/// Checks a plan against the model of a system, unless it allows faults beyond the model.
pub fn check_against(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    check_system(plan, setting)?;
    check_requests(plan, setting)?;
    declared::check(plan, setting)?;
    roles::check(plan, setting)?;
    check_end(plan, setting)?;
    if plan.beyond_model {
        return Ok(());
    }
    setting.by_role().iter().enumerate().try_for_each(|(at, role)| budget::check(plan, role, at))
}

/// Nodes may stay faulty only if the others are a majority and the system needs no more.
fn check_end(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let faulty = Place::Whole("faulty");
    if !plan.faulty.is_empty() && !setting.consensus {
        let what = format!("{} needs every node that can restart, not just a majority", setting.algorithm);
        return Err(faulty.flaw(what));
    }
    let unique: BTreeSet<&String> = plan.faulty.iter().collect();
    if 2 * unique.len() >= plan.nodes.len() && !unique.is_empty() {
        let (count, nodes) = (unique.len(), plan.nodes.len());
        return Err(faulty.flaw(format!("{count} of {nodes} nodes stay faulty, but fewer than half are allowed")));
    }
    Ok(())
}

fn check_system(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let of_plan = name(&plan.algorithm, &plan.over, plan.fanout, plan.http);
    let wanted = name(&setting.algorithm, &setting.over, setting.fanout, setting.http);
    // Each plan of a real system has choices of its own.
    let base = |over: &Option<String>| crate::plan::Selection::parse(over.as_deref()).base;
    let is_same_variant = setting.is_real()
        && name(&plan.algorithm, &base(&plan.over), plan.fanout, plan.http)
            == name(&setting.algorithm, &base(&setting.over), setting.fanout, setting.http);
    if of_plan == wanted || is_same_variant {
        return Ok(());
    }
    Err(Place::Whole("algorithm").flaw(format!("the plan is for {of_plan}, not for {wanted}")))
}

/// Checks that the system supports the requests, and their sizes.
fn check_requests(plan: &Plan, setting: &Setting) -> Result<(), Flaw> {
    let system = &setting.algorithm;
    for (at, operation) in plan.operations.iter().enumerate() {
        let (place, name) = (Place::Operation(at), operation.ask.name());
        if !operation.ask.belongs_to(setting.asks) {
            return Err(place.flaw(format!("`{name}` is not a request for {system}; use `{}`", setting.asks.name())));
        }
        let is_large = plan.sizes.contains_key(&operation.number);
        if is_large && !operation.ask.has_value() {
            return Err(place.flaw(format!("`sizes` lists this request, but `{name}` does not support large values")));
        }
        let lacks_sizes = (is_large && !setting.features.large_values).then_some("large-values");
        if let Some(word) = operation.ask.unsupported_by(&setting.features).or(lacks_sizes) {
            return Err(place.flaw(format!(
                "this request needs an adapter that supports \"{word}\", which {system} does not have"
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
fn name(algorithm: &str, over: &Option<String>, fanout: Option<u32>, http: bool) -> String {
    let over = over.as_ref().map_or(String::new(), |over| format!(" over {over}"));
    let fanout = fanout.map_or(String::new(), |fanout| format!(" with fanout {fanout}"));
    format!("{algorithm}{over}{fanout}{}", if http { " with HTTP" } else { "" })
}

fn check_head(plan: &Plan) -> Result<(), Flaw> {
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
    for (name, _) in plan.requested.iter().map(|name| Aim::split(name)) {
        let is_action = |fault: &Fault| matches!(&fault.fault, Kind::Action { name: action, .. } if action == name);
        if !FAULTS.iter().any(|fault| fault.name == name || fault.class == name) && !plan.faults.iter().any(is_action) {
            return Err(Place::Whole("requested").flaw(format!("unknown fault or fault class {name}")));
        }
    }
    within_a_year(plan.surroundings.disk.map_or(0, |disk| disk.sync_us), Place::Whole("surroundings"))?;
    within_a_year(plan.surroundings.overtime_us.unwrap_or(0), Place::Whole("surroundings"))?;
    if !LEASES_MS.contains(&plan.surroundings.lease_ms()) {
        let (least, most) = LEASES_MS.into_inner();
        return Err(Place::Whole("surroundings").flaw(format!("lease_ms must be from {least} to {most}")));
    }
    within_a_year(plan.length_us, Place::Whole("length_us"))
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

/// The names and numbers that a plan defines, and the checks that use them.
struct Names<'a> {
    plan: &'a Plan,
    nodes: BTreeSet<&'a str>,
    messages: BTreeSet<u64>,
    faults: BTreeMap<u32, &'a Fault>,
}

impl<'a> Names<'a> {
    /// Collects them, and checks that each is unique.
    fn of(plan: &'a Plan) -> Result<Self, Flaw> {
        let nodes = plan.nodes.iter().map(String::as_str).collect();
        Ok(Self { plan, nodes, messages: messages(plan)?, faults: faults(plan)? })
    }

    fn node(&self, node: &str, place: Place) -> Result<(), Flaw> {
        if self.nodes.contains(node) {
            return Ok(());
        }
        let shown = self.plan.nodes.iter().take(12).cloned().collect::<Vec<_>>().join(", ");
        let more = if self.nodes.len() > 12 { ", ..." } else { "" };
        Err(place.flaw(format!("unknown node {node}; the plan's nodes are {shown}{more}")))
    }

    fn target(&self, node: &str, place: Place) -> Result<(), Flaw> {
        if node == LEADER { Ok(()) } else { self.node(node, place) }
    }

    fn message(&self, message: u64, place: Place) -> Result<(), Flaw> {
        if self.messages.contains(&message) {
            return Ok(());
        }
        Err(place.flaw(format!("the plan waits for the delivery of message {message} but never broadcasts it")))
    }

    fn link(&self, (from, to): (&str, &str), place: Place) -> Result<(), Flaw> {
        self.node(from, place)?;
        self.node(to, place)?;
        if from == to { Err(place.flaw(format!("{from} has no link to itself"))) } else { Ok(()) }
    }

    fn links(&self, links: &[Link], place: Place) -> Result<(), Flaw> {
        if links.is_empty() {
            return Err(place.flaw("the fault specifies no links"));
        }
        links.iter().try_for_each(|(from, to)| self.link((from, to), place))
    }

    fn when(&self, when: &When, place: Place) -> Result<(), Flaw> {
        match when {
            When::AtUs(at_us) => within_a_year(*at_us, place),
            When::After(anchor) => self.anchor(anchor, place),
        }
    }

    fn anchor(&self, anchor: &Anchor, place: Place) -> Result<(), Flaw> {
        within_a_year(anchor.delay_us, place)?;
        match &anchor.seen {
            Seen::Deliveries { node, count } => {
                self.node(node, place)?;
                counted(*count, place)
            }
            Seen::Deliver { node, message } => {
                self.node(node, place)?;
                self.message(*message, place)
            }
            Seen::Leader { .. } => Ok(()),
            Seen::Input { node, count, since_us, .. } => {
                self.target(node, place)?;
                within_a_year(*since_us, place)?;
                counted(*count, place)
            }
            Seen::Frame { from, to, nth, .. } => {
                self.link((from, to), place)?;
                counted(*nth, place)
            }
            Seen::Fault { id } => self.end_of_fault(*id, place),
            Seen::Next { node, from_us, within_us, .. } => {
                node.iter().try_for_each(|node| self.node(node, place))?;
                [*from_us, *within_us].into_iter().try_for_each(|time_us| within_a_year(time_us, place))
            }
        }
    }

    /// Checks an anchor on the end of a fault: the plan must have the fault, and it must end before the heal.
    fn end_of_fault(&self, id: u32, place: Place) -> Result<(), Flaw> {
        let Some(fault) = self.faults.get(&id) else {
            return Err(place.flaw(format!("the entry waits for fault {id}, which is not in the plan")));
        };
        let ends = fault.for_us.is_some() || fault.fault.is_instant();
        let never = || {
            format!("the entry waits for the end of fault {id}, which lasts until the heal; give that fault a for_us")
        };
        if ends { Ok(()) } else { Err(place.flaw(never())) }
    }

    fn fault(&self, fault: &Fault, place: Place) -> Result<(), Flaw> {
        fault.for_us.map_or(Ok(()), |for_us| within_a_year(for_us, place))?;
        match &fault.fault {
            Kind::ResetConnections { .. } if fault.for_us.is_some() => {
                Err(place.flaw("reset-connections can't have for_us, because it is instantaneous"))
            }
            kind if kind.ends_lives() => self.reboot(fault, place),
            kind @ (Kind::Join { .. } | Kind::Replace { .. } | Kind::Upgrade { .. } | Kind::Downgrade { .. })
                if fault.for_us.is_some() =>
            {
                Err(place.flaw(format!("{} can't have for_us, because it runs until it completes", name_of(kind))))
            }
            Kind::Join { node } => self.node(node, place),
            Kind::Pause { node } => self.target(node, place),
            Kind::Action { node, peer, .. } => {
                peer.iter().try_for_each(|peer| self.node(peer, place))?;
                self.target(node, place)
            }
            Kind::Bites { frames, silent } => self.bites(frames, silent, place),
            Kind::Partition { cut, around_leader, .. } if !fault.fault.is_added() => {
                self.partition(cut, around_leader.as_ref(), place)
            }
            kind => {
                kind.check_numbers().map_err(|what| place.flaw(what))?;
                kind.target().map_or_else(|| self.links(kind.links(), place), |node| self.target(node, place))
            }
        }
    }

    /// Checks a fault that kills nodes.
    fn reboot(&self, fault: &Fault, place: Place) -> Result<(), Flaw> {
        let kind = &fault.fault;
        if fault.for_us.is_some() && !kind.leaves_down() {
            let name = name_of(kind);
            return Err(place.flaw(format!("{name} can't have for_us, because it restarts its nodes itself")));
        }
        kind.check_numbers().map_err(|what| place.flaw(what))?;
        if let Some(part @ 1_000_001..) = kind.keep_ppm() {
            return Err(place.flaw(format!("{part} millionths is more than 100 %")));
        }
        match kind {
            Kind::CrashLoop { kills: 0, .. } => {
                return Err(place.flaw("kills is 0, but a crash loop needs at least one"));
            }
            Kind::TornWrite { bytes: 0, .. } | Kind::TruncateTail { bytes: 0, .. } => {
                return Err(place.flaw("damaging 0 bytes has no effect"));
            }
            Kind::Bitflip { at_ppm: part, .. } if *part > 1_000_000 => {
                return Err(place.flaw(format!("{part} millionths is more than 100 %")));
            }
            Kind::LoseUnsynced { wait_us, .. } | Kind::PowerFailure { wait_us, .. } => {
                within_a_year(*wait_us, place)?;
                if let Some(for_us) = fault.for_us.filter(|for_us| for_us <= wait_us) {
                    let what = format!("the fault lasts {for_us} us but waits {wait_us} us for a write");
                    return Err(place.flaw(format!("{what}; for_us must be longer than wait_us")));
                }
            }
            Kind::RollingRestart { down_us, up_us }
            | Kind::CrashLoop { down_us, up_us, .. }
            | Kind::CrashDuringRecovery { down_us, up_us, .. } => {
                within_a_year(*down_us, place)?;
                within_a_year(*up_us, place)?;
            }
            _ => {}
        }
        kind.victims().into_iter().try_for_each(|node| self.target(node, place))
    }

    fn bites(&self, frames: &[Bite], silent: &[String], place: Place) -> Result<(), Flaw> {
        if frames.is_empty() && silent.is_empty() {
            return Err(place.flaw("the fault specifies no frames"));
        }
        silent.iter().try_for_each(|node| self.node(node, place))?;
        for bite in frames {
            self.link((&bite.link.0, &bite.link.1), place)?;
            counted(u64::from(bite.nth), place)?;
            match bite.fate {
                PlannedFate::LateUs(time_us) | PlannedFate::AtUs(time_us) => within_a_year(time_us, place)?,
                PlannedFate::Lost | PlannedFate::Doubled => {}
            }
        }
        Ok(())
    }

    fn partition(&self, cut: &[Link], around: Option<&AroundLeader>, place: Place) -> Result<(), Flaw> {
        match around {
            Some(_) if !cut.is_empty() => Err(place.flaw("a partition can't have both cut and around_leader")),
            Some(around) => around.with.iter().try_for_each(|node| self.node(node, place)),
            None if cut.is_empty() => Err(place.flaw("a partition needs cut or around_leader; shape is only a label")),
            None => self.links(cut, place),
        }
    }
}

/// Message numbers are unique over operations and rules.
fn messages(plan: &Plan) -> Result<BTreeSet<u64>, Flaw> {
    let of_operations = plan.operations.iter().enumerate().map(|(at, op)| (Place::Operation(at), op.number));
    let of_rules = plan.rules.iter().enumerate().map(|(at, rule)| (Place::Rule(at), rule.broadcast));
    let mut seen = BTreeSet::new();
    for (place, message) in of_operations.chain(of_rules) {
        if message > MESSAGE_MAX {
            return Err(place.flaw(format!("message {message} is larger than 2^53 - 1")));
        }
        if !seen.insert(message) {
            let why = "each message needs a unique number";
            return Err(place.flaw(format!("the plan broadcasts message {message} twice; {why}")));
        }
    }
    Ok(seen)
}

/// Fault ids are unique and begin at 1.
fn faults(plan: &Plan) -> Result<BTreeMap<u32, &Fault>, Flaw> {
    let mut faults = BTreeMap::new();
    for (at, fault) in plan.faults.iter().enumerate() {
        if fault.id == 0 || faults.insert(fault.id, fault).is_some() {
            let what = format!("fault id {} is 0 or already used; each fault needs a unique positive number", fault.id);
            return Err(Place::Fault(at).flaw(what));
        }
    }
    Ok(faults)
}

fn counted(count: u64, place: Place) -> Result<(), Flaw> {
    if count == 0 { Err(place.flaw("counts start at 1")) } else { Ok(()) }
}

fn within_a_year(time_us: u64, place: Place) -> Result<(), Flaw> {
    check_time(time_us).map_err(|what| place.flaw(what))
}
