//! Orders the faults of a run by how likely each is to have caused a violation.
//!
//! A fault gets a penalty for its distance in time, one for its distance from the wrong node, and one for being mild. They add up
//! like negative logarithms of odds: one point means about a third as likely.

use std::collections::BTreeSet;

use serde::Serialize;
use temblor_workloads::faults;

use super::super::faults::FaultSpan;
use super::super::{Material, lanes, passage};
use super::observations::Observations;
use super::window::{Focus, Window};
use crate::store::shrunk::Shrunk;

/// The penalties for a fault at the leader or another node of the witness, and for one at any other node.
const INVOLVED_NODE: f64 = 1.25;
const OTHER_NODE: f64 = 2.0;
/// The penalty for a fault of links if a node has gone wrong by itself, with no write or message that had to reach it.
const ONLY_LINKS: f64 = 0.5;
/// The penalty for a fault that only slows things down.
const MILD: f64 = 1.0;
/// The penalty for a fault that began after the first bad observation.
const TOO_LATE: f64 = 2.0;
/// The weight of time within the window, and for a fault whose damage stays.
const SLOW_DECAY: f64 = 0.4;
/// Distances in time count in usual lengths of the run's faults, within these bounds in ns.
const UNIT_MIN_NS: u64 = 20_000_000;
const UNIT_MAX_NS: u64 = 1_000_000_000;

/// A fault that may have caused the violation.
#[derive(Clone, Debug)]
pub(crate) struct Suspect {
    pub id: u64,
    /// Its position among the faults of the evidence.
    pub position: usize,
    pub begin_ns: u64,
    /// A kill lasts until its node is ready again. `None` if the fault never ended.
    pub end_ns: Option<u64>,
    /// The nodes that it hit; none for a fault of links.
    pub(super) nodes: BTreeSet<usize>,
    pub(super) basis: Basis,
}

/// Why a fault is a suspect. The strongest reason comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Basis {
    /// The smallest plan failed with it, and passed without it.
    Needed,
    SmallestPlan,
    /// The trace shows that it hit a message of the witness.
    Trace,
    Guess,
}

struct Ranking<'a> {
    material: Material<'a>,
    observations: &'a Observations,
    window: &'a Window,
    /// The nodes of the witness.
    concerned: Vec<usize>,
    unit_ns: u64,
}

/// The faults that had an effect and began in time, with the likeliest cause first.
pub(super) fn rank(
    material: Material<'_>,
    observations: &Observations,
    window: &Window,
    shrunk: Option<&Shrunk>,
) -> Vec<Suspect> {
    let concerned = lanes::concerned(material.witness, material.evidence);
    let traced = traced_faults(material, &concerned);

    let mut suspects = Vec::new();
    for (position, fault) in material.evidence.faults.iter().enumerate() {
        let basis = match shrunk.filter(|shrunk| shrunk.has(fault.id, &fault.f)) {
            Some(shrunk) if shrunk.is_proven => Basis::Needed,
            Some(_) => Basis::SmallestPlan,
            None if traced.contains(&fault.id) => Basis::Trace,
            None => Basis::Guess,
        };
        let suspect = Suspect::new(position, fault, basis, observations);
        if basis < Basis::Guess || suspect.begin_ns <= window.certain_ns && !is_idle(fault, observations) {
            suspects.push(suspect);
        }
    }

    let ranking = Ranking { material, observations, window, concerned, unit_ns: median_length_ns(&suspects) };
    // Of equals, the latest comes first: the damage of an earlier one has had more time to show.
    suspects.reverse();
    suspects.sort_by_cached_key(|suspect| (suspect.basis, (ranking.penalty(suspect) * 1e6) as u64));
    suspects
}

/// The ids of the faults that dropped, delayed or duplicated a message of the witness.
fn traced_faults(
    Material { property, evidence, frames, traffic, .. }: Material<'_>,
    concerned: &[usize],
) -> BTreeSet<u64> {
    let passages = passage::all(evidence, frames, concerned).into_iter();
    // A frame that arrived late or twice explains a wrong order or a repeat, but no loss.
    let is_about_arrival = property.ends_with("-order") || property == "no-duplication";
    let relevant = passages
        .filter(|way| way.message.is_some() && (is_about_arrival && concerned.contains(&way.to) || !way.arrived));
    relevant.filter_map(|way| way.fault).chain(traffic.into_iter().flat_map(|traffic| traffic.culprits())).collect()
}

/// Whether the history says that a fault had no effect.
fn is_idle(fault: &FaultSpan, observations: &Observations) -> bool {
    // A command that failed or timed out may have done part of its work, and histories of other tools complete nothing.
    let is_measured = !fault.is_action() && !fault.is_change && faults::find(&fault.f).is_some();
    is_measured
        && observations.faults.get(&fault.id).is_some_and(|progress| progress.has_missed && !progress.has_effect)
}

fn median_length_ns(suspects: &[Suspect]) -> u64 {
    let mut lengths =
        Vec::from_iter(suspects.iter().filter_map(|suspect| suspect.end_ns?.checked_sub(suspect.begin_ns)));
    lengths.sort_unstable();
    lengths.get(lengths.len() / 2).map_or(UNIT_MAX_NS, |ns| (*ns).clamp(UNIT_MIN_NS, UNIT_MAX_NS))
}

impl Suspect {
    fn new(position: usize, fault: &FaultSpan, basis: Basis, observations: &Observations) -> Self {
        let progress = observations.faults.get(&fault.id).cloned().unwrap_or_default();
        let ended_ns = fault.ended.map(|(_, ns)| ns);
        let begin_ns = match (&fault.hit, fault.f.as_str()) {
            (Some(hit), _) => hit.at_ns,
            // These may wait for a call, and only lose data as they complete.
            (None, "power-failure" | "crash-at-io") => ended_ns.unwrap_or(fault.began.1),
            _ => fault.began.1,
        };
        let end_ns = if progress.starting.is_empty() { ended_ns.map(|ns| ns.max(progress.last_op_ns)) } else { None };

        let mut nodes = progress.nodes;
        // Histories of other tools list all nodes if they don't say which one was hit.
        if fault.node.is_some() || fault.f == "power-failure" {
            nodes.extend(fault.victims());
        }
        Self { id: fault.id, position, begin_ns, end_ns, nodes, basis }
    }

    /// The time from the fault to a moment, in ns; 0 if it was active then.
    pub(super) fn distance_ns(&self, time: u64) -> u64 {
        self.begin_ns.saturating_sub(time).max(time.saturating_sub(self.end_ns.unwrap_or(u64::MAX)))
    }
}

impl Ranking<'_> {
    fn penalty(&self, suspect: &Suspect) -> f64 {
        let fault = &self.material.evidence.faults[suspect.position];
        let is_mild = fault.f != "partition" && faults::find(&fault.f).is_some_and(|entry| entry.class == "link")
            || ["stutter", "disk-slow"].contains(&fault.f.as_str());
        let for_kind = match (is_mild, leaves_damage(fault)) {
            (true, _) => 0.5 + MILD,
            (false, false) => 0.5,
            (false, true) => 0.0,
        };
        self.time_penalty(suspect, fault) + self.place_penalty(suspect, fault) + for_kind
    }

    fn time_penalty(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        let Window { last_good, first_bad, focus, .. } = self.window;
        let distance = |time: u64| (suspect.distance_ns(time) as f64 / self.unit_ns as f64).ln_1p();
        let decay = if leaves_damage(fault) { SLOW_DECAY } else { 1.0 };
        if suspect.begin_ns > first_bad.time {
            return TOO_LATE + distance(first_bad.time);
        }

        let Some(last_good) = last_good else {
            return if *focus == Focus::End { decay * distance(first_bad.time) } else { 0.0 };
        };
        let focus_ns = if *focus == Focus::Start { last_good.time } else { first_bad.time };
        let before_window = if suspect.begin_ns < last_good.time { distance(last_good.time) } else { 0.0 };
        SLOW_DECAY * distance(focus_ns) + decay * before_window
    }

    fn place_penalty(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        let Material { evidence, roster, .. } = self.material;
        let leader = self.observations.leaders.range(..=suspect.begin_ns).next_back().map(|(_, node)| *node);
        let of_node = |node: usize| match self.window.node {
            Some(wrong) if node == wrong => 0.0,
            None if leader == Some(node) => 0.0,
            _ if leader == Some(node) || self.concerned.contains(&node) || roster.is_backend(node) => INVOLVED_NODE,
            _ => OTHER_NODE,
        };

        // A call that was hit belongs to the application, wherever that shows.
        if fault.hit.is_some() {
            return 0.0;
        }
        let of_victims = suspect.nodes.iter().map(|node| of_node(*node));
        let ends = BTreeSet::from_iter(fault.links.iter().flat_map(|(from, to)| [*from, *to]));
        let of_links = ends.into_iter().map(|node| {
            of_node(node) + if is_cut_off(node, fault, evidence.nodes.len()) { 0.0 } else { INVOLVED_NODE }
        });
        let for_links = if self.window.last_good.is_none() { ONLY_LINKS } else { 0.0 };
        of_victims.chain(of_links.map(|penalty| penalty + for_links)).fold(OTHER_NODE, f64::min)
    }
}

/// Whether a fault leaves a node without a majority in one direction, or hits more of its links than of any other node's.
fn is_cut_off(node: usize, fault: &FaultSpan, nodes: usize) -> bool {
    let links_of = |node: usize| {
        let outgoing = fault.links.iter().filter(|(from, _)| *from == node).count();
        outgoing.max(fault.links.iter().filter(|(_, to)| *to == node).count())
    };
    let own = links_of(node);
    2 * own >= nodes || (0..nodes).all(|other| other == node || links_of(other) < own)
}

/// Whether the effect of a fault outlasts it: it changed files, hit a call, or left connections half open.
fn leaves_damage(fault: &FaultSpan) -> bool {
    let files = fault.evidence.as_ref().and_then(|evidence| evidence["files"].as_array());
    fault.lingers || fault.f != "disk-slow" && files.is_some_and(|files| !files.is_empty())
}
