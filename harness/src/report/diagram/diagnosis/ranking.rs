//! Orders the faults of a run by how likely each is to have caused a violation.
//!
//! The score of a fault is the product of weights for its place and its kind, and the likelihood of its [`Timing`]. The
//! weights are relative to a kill or a pause of the node that went wrong. `ground_truth -- diagnosis` measures the
//! result.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::faults;

use super::super::faults::FaultSpan;
use super::super::{DiagramInputs, drawn_frame, lanes};
use super::loss::LostMessage;
use super::observations::Observations;
use super::suspect::{Basis, Suspect};
use super::timing::Timing;
use super::window::{Window, is_about_watches, is_self_reported};
use crate::store::shrunk::Shrunk;

/// The weight of a fault at the leader or at another node of the witness.
const INVOLVED_NODE: f64 = 0.35;
/// The weight of a fault at any other node.
const OTHER_NODE: f64 = 0.15;
/// The weight of a fault of links that leaves a node with a majority.
const SOME_LINKS: f64 = 0.5;
/// The weight of a fault whose damage stays.
const DAMAGING: f64 = 2.0;
/// The weight of a partition or a stutter.
const DISRUPTIVE: f64 = 0.7;
/// The weight of an admin action.
const ADMIN_ACTION: f64 = 0.3;
/// The weight of a fault that only slows things down.
const MILD: f64 = 0.2;
/// Each earlier fault of the same class and place that did no harm makes a fault this much less likely, up to so many.
const REPEAT_DISCOUNT: f64 = 0.6;
const REPEATS_MAX: usize = 4;
/// The weight of a fault that bears directly on what went wrong.
const DIRECT_CAUSE: f64 = 10.0;
/// The weight of a bug that needs no fault.
const NO_FAULT: f64 = 1.0;
/// The score of a bug that needs no fault, against the faults that may have lost a message.
const NO_FAULT_FOR_LOSS: f64 = 0.08;
/// The weight of a pause for a loss. It only loses a message if somebody gives up.
const PAUSE_FOR_LOSS: f64 = 0.5;
/// A bug that needs no fault only comes first if it is this many times likelier than any fault, because the reader then
/// stops looking at faults.
const NO_FAULT_MARGIN: f64 = 2.5;
/// A node's last output may be read this long after its exit, in ns.
const EXIT_LAG_NS: u64 = 100_000_000;
/// Damage that stays may take so many times longer to show.
const DAMAGE_DELAY_FACTOR: u64 = 10;
/// Harm is expected within half the usual length of the run's faults. These are the bounds of that length, in ns.
const FAULT_LENGTH_MIN_NS: u64 = 20_000_000;
const FAULT_LENGTH_MAX_NS: u64 = 1_000_000_000;

/// What the scores of all suspects are computed from.
struct Ranking<'a> {
    inputs: DiagramInputs<'a>,
    observations: &'a Observations,
    window: &'a Window,
    /// The nodes of the witness.
    concerned: Vec<usize>,
    timing: Timing,
    /// The median time from a fault to its harm, estimated as half the median length of the suspects.
    delay_ns: u64,
}

/// The faults that had an effect and began in time, with the likeliest cause first. Also returns how many of them are
/// likelier than a bug that needs no fault.
pub(super) fn rank(
    inputs: DiagramInputs<'_>,
    observations: &Observations,
    window: &Window,
    loss: Option<&LostMessage<'_>>,
    shrunk: Option<&Shrunk>,
) -> (Vec<Suspect>, usize) {
    let concerned = lanes::concerned(inputs.witness, inputs.history);
    let traced = traced_faults(inputs, &concerned);

    // A fault that shrinking has left is always a suspect. Any other must have begun in time, and had an effect.
    let mut suspects = Vec::new();
    for (position, fault) in inputs.history.faults.iter().enumerate() {
        let basis = match shrunk.filter(|shrunk| shrunk.has(fault.id, &fault.f)) {
            Some(shrunk) if shrunk.is_proven => Basis::Needed,
            Some(_) => Basis::SmallestPlan,
            None if traced.contains(&fault.id) => Basis::Trace,
            None => Basis::Guess,
        };
        let suspect = Suspect::new(position, fault, basis, observations);
        let is_in_time = suspect.begin_ns <= window.certain_ns;
        let is_suspect = match basis {
            Basis::Needed | Basis::SmallestPlan => true,
            Basis::Trace => is_in_time,
            Basis::Guess => is_in_time && !had_no_effect(fault, observations),
        };
        if is_suspect {
            suspects.push(suspect);
        }
    }

    let delay_ns = median_length_ns(&suspects) / 2;
    let timing = Timing::new(window, observations, delay_ns);
    let ranking = Ranking { inputs, observations, window, concerned, timing, delay_ns };
    for suspect in &mut suspects {
        let fault = &inputs.history.faults[suspect.position];
        let place_factor =
            loss.map_or_else(|| ranking.place_weight(suspect, fault), |loss| loss.place_weight(suspect, fault));
        suspect.is_near = place_factor > OTHER_NODE;
    }

    // Sort by the strength of the basis first, and by the score within each basis.
    let scores =
        loss.map_or_else(|| ranking.scores(&suspects), |loss| scores_for_loss(loss, &suspects, &inputs.history.faults));
    let mut scored = Vec::from_iter(scores.into_iter().zip(suspects));
    scored.sort_by(|(score, suspect), (other_score, other)| {
        suspect.basis.cmp(&other.basis).then(other_score.total_cmp(score))
    });

    // A bug that needs no fault is much less likely if a fault was in force when the node went wrong.
    let had_fault_in_force = scored.iter().any(|(_, suspect)| ranking.was_in_force(suspect));
    let no_fault_score = match loss {
        Some(_) => NO_FAULT_FOR_LOSS,
        None => ranking.timing.without_fault() * if had_fault_in_force { NO_FAULT / DIRECT_CAUSE } else { NO_FAULT },
    };

    // Count the suspects that beat it. One that is more than a guess always does.
    let count_above =
        |least: f64| scored.partition_point(|(score, suspect)| suspect.basis < Basis::Guess || *score >= least);
    let likelier_count =
        if count_above(no_fault_score / NO_FAULT_MARGIN) == 0 { 0 } else { count_above(no_fault_score).max(1) };
    (scored.into_iter().map(|(_, suspect)| suspect).collect(), likelier_count)
}

/// The scores of suspects for a lost message. They are in the order in which they began.
fn scores_for_loss(loss: &LostMessage<'_>, suspects: &[Suspect], faults: &[FaultSpan]) -> Vec<f64> {
    let mut earlier_faults = 0;
    let mut scores = Vec::new();
    for suspect in suspects {
        let fault = &faults[suspect.position];
        let kind_factor = match fault.f.as_str() {
            "loss" => DISRUPTIVE,
            name if fault.pauses() || name == "pause-process" => PAUSE_FOR_LOSS,
            _ => kind_weight(fault),
        };
        scores.push(loss.place_weight(suspect, fault) * kind_factor * loss.time_weight(suspect, earlier_faults));
        // A fault that can lose the message makes later ones less likely. A pause only delays it, and doesn't count.
        if loss.was_on_path(suspect, fault) && kind_factor > PAUSE_FOR_LOSS {
            earlier_faults += 1;
        }
    }
    scores
}

/// The ids of the faults that dropped, delayed or duplicated a message of the witness.
fn traced_faults(
    DiagramInputs { property, history, frames, traffic, .. }: DiagramInputs<'_>,
    concerned: &[usize],
) -> BTreeSet<u64> {
    let drawn = drawn_frame::all(history, frames, concerned).into_iter();
    // A frame that arrived late or twice explains a wrong order or a repeat, but no loss.
    let is_about_arrival = property.ends_with("-order") || property == "no-duplication";
    let relevant = drawn.filter(|frame| {
        frame.message.is_some() && (is_about_arrival && concerned.contains(&frame.to) || !frame.arrived)
    });
    relevant
        .filter_map(|frame| frame.fault)
        .chain(traffic.into_iter().flat_map(|traffic| traffic.faults_on_value_frames()))
        .collect()
}

/// Whether the history says that a fault had no effect.
fn had_no_effect(fault: &FaultSpan, observations: &Observations) -> bool {
    // A command that failed or timed out may have done part of its work, and histories of other tools complete nothing.
    let is_measured = !fault.is_action() && !fault.changes_cluster && faults::find(&fault.f).is_some();
    is_measured
        && observations.faults.get(&fault.id).is_some_and(|progress| progress.has_missed && !progress.has_effect)
}

fn median_length_ns(suspects: &[Suspect]) -> u64 {
    let mut lengths =
        Vec::from_iter(suspects.iter().filter_map(|suspect| suspect.end_ns?.checked_sub(suspect.begin_ns)));
    lengths.sort_unstable();
    lengths
        .get(lengths.len() / 2)
        .map_or(FAULT_LENGTH_MAX_NS, |ns| (*ns).clamp(FAULT_LENGTH_MIN_NS, FAULT_LENGTH_MAX_NS))
}

impl Ranking<'_> {
    /// The scores of suspects that are in the order in which they began.
    fn scores(&self, suspects: &[Suspect]) -> Vec<f64> {
        let mut counts: BTreeMap<_, usize> = BTreeMap::new();
        let mut scores = Vec::new();
        for suspect in suspects {
            let fault = &self.inputs.history.faults[suspect.position];
            let place_factor = self.place_weight(suspect, fault);

            // The system survived the earlier faults of the same class and place, so it probably survives this one too.
            let class = faults::find(&fault.f).map_or(fault.f.as_str(), |entry| entry.class);
            let kind = (class, &fault.action, has_destroyed_bytes(fault));
            let earlier = counts.entry((kind, place_factor.to_bits())).or_default();
            let repeat_factor = REPEAT_DISCOUNT.powi((*earlier).min(REPEATS_MAX) as i32);
            if self.timing.has_outputs() {
                *earlier += 1;
            }

            let kind_factor =
                kind_weight(fault) * if self.is_direct_cause(suspect, fault) { DIRECT_CAUSE } else { 1.0 };
            scores.push(place_factor * kind_factor * repeat_factor * self.time_weight(suspect, fault));
        }
        scores
    }

    /// Whether a fault bears directly on what went wrong, which depends on the property:
    ///
    /// - a second leader appeared while the fault was in force;
    /// - a watcher went wrong, and the fault is a compaction;
    /// - acknowledged data is gone, and the fault destroyed bytes on that node's disk;
    /// - a node crashed or failed an assertion before it had recovered from the fault.
    fn is_direct_cause(&self, suspect: &Suspect, fault: &FaultSpan) -> bool {
        if self.inputs.property == "one-leader-per-term" {
            return self.was_in_force(suspect);
        }
        if is_about_watches(self.inputs.property) {
            return fault.action.contains("compact");
        }

        let Window { node, last_good, first_bad, .. } = self.window;
        let hits_node = node.is_some_and(|node| suspect.nodes.contains(&node));
        if ["acknowledged-survives", "reads-complete"].contains(&self.inputs.property) {
            // A running node still serves data that its disk has dropped, so a good read doesn't clear a failed sync.
            let may_be_cause =
                fault.f == "fsync-error" || last_good.as_ref().is_none_or(|good| good.time < suspect.begin_ns);
            return (hits_node || node.is_none()) && may_be_cause && has_destroyed_bytes(fault);
        }

        let is_ongoing = suspect.end_ns.is_none_or(|end_ns| end_ns.saturating_add(EXIT_LAG_NS) >= first_bad.time);
        // Damage stays suspect until the node has served again, since another crash may have cut its recovery short.
        let has_served =
            self.observations.outputs_of(*node).next_back().is_none_or(|last| Some(last.time) > suspect.end_ns);
        let is_unrecovered = is_ongoing || leaves_damage(fault) && !has_served;
        is_self_reported(self.inputs.property) && hits_node && is_unrecovered && fault.f != "stutter"
    }

    /// Whether a fault was disturbing the wrong node at the moment when that went wrong.
    fn was_in_force(&self, suspect: &Suspect) -> bool {
        let fault = &self.inputs.history.faults[suspect.position];
        let period = suspect.begin_ns..suspect.end_ns.unwrap_or(u64::MAX).saturating_add(EXIT_LAG_NS);
        self.window.wrong_output.as_ref().is_some_and(|wrong| period.contains(&wrong.time))
            && self.place_weight(suspect, fault) * kind_weight(fault) >= DISRUPTIVE
    }

    /// The likelihood of the violation's time, if this fault caused it.
    fn time_weight(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        let end_ns = suspect.end_ns.unwrap_or(self.window.first_bad.time).max(suspect.begin_ns);
        let period = suspect.begin_ns..end_ns;
        let soon = self.timing.with_fault(&period, self.delay_ns);
        if leaves_damage(fault) {
            soon.max(self.timing.with_fault(&period, DAMAGE_DELAY_FACTOR * self.delay_ns))
        } else {
            soon
        }
    }

    /// How close a fault was to the node that went wrong, from [`OTHER_NODE`] to 1.
    fn place_weight(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        // The harm of a failed remote call may show at any node, so its place doesn't matter.
        if fault.hit_call.is_some() {
            return 1.0;
        }

        let mut weight = OTHER_NODE;
        for node in &suspect.nodes {
            weight = weight.max(self.node_weight(*node, suspect));
        }
        for node in BTreeSet::from_iter(fault.links.iter().flat_map(|(from, to)| [*from, *to])) {
            let share = if is_cut_off(node, fault, self.inputs.history.nodes.len()) { 1.0 } else { SOME_LINKS };
            weight = weight.max(share * self.node_weight(node, suspect));
        }
        weight
    }

    /// The weight of a fault at this node. If it is unknown which node went wrong, the leader is assumed.
    fn node_weight(&self, node: usize, suspect: &Suspect) -> f64 {
        let leader = self.observations.leaders.range(..=suspect.begin_ns).next_back().map(|(_, node)| *node);
        let is_involved = leader == Some(node) || self.concerned.contains(&node) || self.inputs.roster.is_backend(node);
        match self.window.node.or(leader) {
            Some(wrong) if node == wrong => 1.0,
            None if is_involved || self.concerned.is_empty() => 1.0,
            _ if is_involved => INVOLVED_NODE,
            _ => OTHER_NODE,
        }
    }
}

/// How likely a fault of this kind is to expose a bug, relative to a kill.
fn kind_weight(fault: &FaultSpan) -> f64 {
    match fault.f.as_str() {
        _ if leaves_damage(fault) => DAMAGING,
        _ if fault.is_action() => ADMIN_ACTION,
        "fsync-error" | "read-error" | "disk-full" => DAMAGING,
        "partition" | "flap" | "stutter" => DISRUPTIVE,
        name if name == "disk-slow" || faults::find(name).is_some_and(|entry| entry.class == "link") => MILD,
        _ => 1.0,
    }
}

/// Whether a fault leaves a node without a majority in one direction, or hits more of its links than of any other
/// node's.
fn is_cut_off(node: usize, fault: &FaultSpan, nodes: usize) -> bool {
    let links_of = |node: usize| {
        let outgoing = fault.links.iter().filter(|(from, _)| *from == node).count();
        outgoing.max(fault.links.iter().filter(|(_, to)| *to == node).count())
    };
    let own_links = links_of(node);
    2 * own_links >= nodes || (0..nodes).all(|other| other == node || links_of(other) < own_links)
}

/// Whether a fault has dropped or damaged the contents of a file. A power failure may lose only an empty one.
fn has_destroyed_bytes(fault: &FaultSpan) -> bool {
    let files = fault.completion_value.as_ref().and_then(|value| value["files"].as_array());
    let always_destroys = ["fsync-error", "torn-write", "truncate-tail", "bitflip", "wipe"].contains(&fault.f.as_str());
    files.is_some_and(|files| files.iter().any(|file| always_destroys || file["differ"].as_u64() > Some(0)))
}

/// Whether the effect of a fault outlasts it: it changed files, hit a call, or left connections half open.
fn leaves_damage(fault: &FaultSpan) -> bool {
    let files = fault.completion_value.as_ref().and_then(|value| value["files"].as_array());
    fault.has_lasting_effect || fault.f != "disk-slow" && files.is_some_and(|files| !files.is_empty())
}
