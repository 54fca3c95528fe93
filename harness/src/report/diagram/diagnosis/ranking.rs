//! Orders the faults of a run by how likely each is to have caused a violation.
//!
//! The score of a fault is the product of weights for its place and its kind, and the likelihood of its [`Timing`]. The weights are
//! relative to a kill or a pause of the wrong node. `ground_truth -- diagnosis` measures the result.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use temblor_workloads::faults;

use super::super::faults::FaultSpan;
use super::super::{Material, lanes, passage};
use super::loss::Loss;
use super::observations::Observations;
use super::timing::Timing;
use super::window::{Window, is_about_watches, is_self_reported};
use crate::store::shrunk::Shrunk;

/// The weights of a fault at the leader or another node of the witness, and of one at any other node.
const INVOLVED_NODE: f64 = 0.35;
const OTHER_NODE: f64 = 0.15;
/// The weight of a fault of links that leaves a node with a majority.
const SOME_LINKS: f64 = 0.5;
/// The weights of faults whose damage stays, of partitions and stutters, of admin actions, and of faults that only slow things down.
const DAMAGING: f64 = 2.0;
const DISRUPTIVE: f64 = 0.7;
const ROUTINE: f64 = 0.3;
const MILD: f64 = 0.2;
/// Each earlier fault of the same class and place that did no harm makes a fault this much less likely, up to so many.
const REPEATED: f64 = 0.6;
const REPEATS_MAX: usize = 4;
/// The weight of a fault that bears directly on what went wrong.
const DIRECT: f64 = 10.0;
/// The weight of a bug that needs no fault.
const NO_FAULT: f64 = 1.0;
/// Its score against the faults that may have lost a message.
const NO_FAULT_FOR_LOSS: f64 = 0.08;
/// The weight of a pause for a loss. It only loses a message if somebody gives up.
const PAUSE_FOR_LOSS: f64 = 0.5;
/// It only comes first if it is so many times likelier than any fault, because the reader then stops looking at faults.
const NO_FAULT_MARGIN: f64 = 2.5;
/// The last words of a node may be read so long after its end, in ns.
const DYING_NS: u64 = 100_000_000;
/// Damage that stays may take so many times longer to show.
const DAMAGE_DELAY: u64 = 10;
/// Harm is expected within half the usual length of the run's faults. These are the bounds of that length, in ns.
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
    /// Whether it hit the leader, a node of the witness or one of their links.
    pub(super) is_near: bool,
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
    timing: Timing,
    delay_ns: u64,
}

/// The faults that had an effect and began in time, with the likeliest cause first. Also returns how many of them are likelier
/// than a bug that needs no fault.
pub(super) fn rank(
    material: Material<'_>,
    observations: &Observations,
    window: &Window,
    loss: Option<&Loss<'_>>,
    shrunk: Option<&Shrunk>,
) -> (Vec<Suspect>, usize) {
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
        let is_in_time = suspect.begin_ns <= window.certain_ns;
        if basis < Basis::Trace || is_in_time && (basis == Basis::Trace || !is_idle(fault, observations)) {
            suspects.push(suspect);
        }
    }

    let delay_ns = median_length_ns(&suspects) / 2;
    let timing = Timing::new(window, observations, delay_ns);
    let ranking = Ranking { material, observations, window, concerned, timing, delay_ns };
    for suspect in &mut suspects {
        let fault = &material.evidence.faults[suspect.position];
        let for_place =
            loss.map_or_else(|| ranking.place_weight(suspect, fault), |loss| loss.place_weight(suspect, fault));
        suspect.is_near = for_place > OTHER_NODE;
    }

    let scores = loss
        .map_or_else(|| ranking.scores(&suspects), |loss| scores_for_loss(loss, &suspects, &material.evidence.faults));
    let mut scored = Vec::from_iter(scores.into_iter().zip(suspects));
    scored.sort_by(|(score, suspect), (its_score, other)| {
        suspect.basis.cmp(&other.basis).then(its_score.total_cmp(score))
    });

    let is_disturbed = scored.iter().any(|(_, suspect)| ranking.was_in_force(suspect));
    let no_fault = match loss {
        Some(_) => NO_FAULT_FOR_LOSS,
        None => ranking.timing.without_fault() * if is_disturbed { NO_FAULT / DIRECT } else { NO_FAULT },
    };
    let count_above =
        |least: f64| scored.partition_point(|(score, suspect)| suspect.basis < Basis::Guess || *score >= least);
    let likelier = if count_above(no_fault / NO_FAULT_MARGIN) == 0 { 0 } else { count_above(no_fault).max(1) };
    (scored.into_iter().map(|(_, suspect)| suspect).collect(), likelier)
}

/// The scores of suspects for a lost message. They are in the order in which they began.
fn scores_for_loss(loss: &Loss<'_>, suspects: &[Suspect], faults: &[FaultSpan]) -> Vec<f64> {
    let mut met = 0;
    let mut scores = Vec::new();
    for suspect in suspects {
        let fault = &faults[suspect.position];
        let for_kind = match fault.f.as_str() {
            "loss" => DISRUPTIVE,
            "pause" | "pause-process" | "stutter" => PAUSE_FOR_LOSS,
            _ => kind_weight(fault),
        };
        scores.push(loss.place_weight(suspect, fault) * for_kind * loss.time_weight(suspect, met));
        // A fault that only holds the message up leaves it to the next one.
        if loss.has_met(suspect, fault) && for_kind > PAUSE_FOR_LOSS {
            met += 1;
        }
    }
    scores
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
        Self { id: fault.id, position, begin_ns, end_ns, nodes, basis, is_near: false }
    }
}

impl Ranking<'_> {
    /// The scores of suspects that are in the order in which they began.
    fn scores(&self, suspects: &[Suspect]) -> Vec<f64> {
        let mut counts: BTreeMap<_, usize> = BTreeMap::new();
        let mut scores = Vec::new();
        for suspect in suspects {
            let fault = &self.material.evidence.faults[suspect.position];
            let for_place = self.place_weight(suspect, fault);

            let class = faults::find(&fault.f).map_or(fault.f.as_str(), |entry| entry.class);
            let earlier = counts.entry((class, &fault.action, for_place.to_bits())).or_default();
            let for_repeats = REPEATED.powi((*earlier).min(REPEATS_MAX) as i32);
            if self.timing.has_outputs() {
                *earlier += 1;
            }

            let for_kind = kind_weight(fault) * if self.is_direct(suspect, fault) { DIRECT } else { 1.0 };
            scores.push(for_place * for_kind * for_repeats * self.time_weight(suspect, fault));
        }
        scores
    }

    /// Whether the wrong node crashed before it had recovered from this fault, claimed to lead while the fault cut it off, or went
    /// wrong as a watcher after this compaction.
    fn is_direct(&self, suspect: &Suspect, fault: &FaultSpan) -> bool {
        if self.material.property == "one-leader-per-term" {
            return self.was_in_force(suspect);
        }
        if is_about_watches(self.material.property) {
            return fault.action.contains("compact");
        }

        let Window { node, first_bad, .. } = self.window;
        let is_ongoing = suspect.end_ns.is_none_or(|end_ns| end_ns.saturating_add(DYING_NS) >= first_bad.time);
        // A second crash may have interrupted the recovery that would have met the damage.
        let has_served =
            self.observations.outputs_of(*node).next_back().is_none_or(|last| Some(last.time) > suspect.end_ns);
        let is_unrecovered = is_ongoing || leaves_damage(fault) && !has_served;
        let hits_node = node.is_some_and(|node| suspect.nodes.contains(&node));
        is_self_reported(self.material.property) && hits_node && is_unrecovered && fault.f != "stutter"
    }

    /// Whether a fault was disturbing the wrong node at the moment when that went wrong.
    fn was_in_force(&self, suspect: &Suspect) -> bool {
        let fault = &self.material.evidence.faults[suspect.position];
        let period = suspect.begin_ns..suspect.end_ns.unwrap_or(u64::MAX).saturating_add(DYING_NS);
        self.window.wrong_output.as_ref().is_some_and(|wrong| period.contains(&wrong.time))
            && self.place_weight(suspect, fault) * kind_weight(fault) >= DISRUPTIVE
    }

    fn time_weight(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        let end_ns = suspect.end_ns.unwrap_or(self.window.first_bad.time).max(suspect.begin_ns);
        let period = suspect.begin_ns..end_ns;
        let soon = self.timing.with_fault(&period, self.delay_ns);
        if leaves_damage(fault) {
            soon.max(self.timing.with_fault(&period, DAMAGE_DELAY * self.delay_ns))
        } else {
            soon
        }
    }

    fn place_weight(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        // A call that was hit belongs to the application, wherever that shows.
        if fault.hit.is_some() {
            return 1.0;
        }

        let mut weight = OTHER_NODE;
        for node in &suspect.nodes {
            weight = weight.max(self.node_weight(*node, suspect));
        }
        for node in BTreeSet::from_iter(fault.links.iter().flat_map(|(from, to)| [*from, *to])) {
            let share = if is_cut_off(node, fault, self.material.evidence.nodes.len()) { 1.0 } else { SOME_LINKS };
            weight = weight.max(share * self.node_weight(node, suspect));
        }
        weight
    }

    fn node_weight(&self, node: usize, suspect: &Suspect) -> f64 {
        let leader = self.observations.leaders.range(..=suspect.begin_ns).next_back().map(|(_, node)| *node);
        let is_involved =
            leader == Some(node) || self.concerned.contains(&node) || self.material.roster.is_backend(node);
        match self.window.node.or(leader) {
            Some(wrong) if node == wrong => 1.0,
            None if is_involved || self.concerned.is_empty() => 1.0,
            _ if is_involved => INVOLVED_NODE,
            _ => OTHER_NODE,
        }
    }
}

fn kind_weight(fault: &FaultSpan) -> f64 {
    match fault.f.as_str() {
        _ if leaves_damage(fault) => DAMAGING,
        _ if fault.is_action() => ROUTINE,
        "fsync-error" | "read-error" | "disk-full" => DAMAGING,
        "partition" | "flap" | "stutter" => DISRUPTIVE,
        name if name == "disk-slow" || faults::find(name).is_some_and(|entry| entry.class == "link") => MILD,
        _ => 1.0,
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
