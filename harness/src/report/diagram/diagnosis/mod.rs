//! Which fault caused a violation? The explanation, the page, the JSON and `shrink` all use this one answer.
//!
//! 1. [`observations`] reads what the history shows beyond the witness.
//! 2. [`window`] finds the wrong node, and the time between its last good observation and its first bad one.
//! 3. [`ranking`] orders the faults by their distance from that node, and by their [`timing`]. Proof from shrinking or a trace comes first.
//! 4. [`words`] says the result.

mod copies;
mod observations;
mod ranking;
mod timing;
mod window;
mod words;

use serde_json::{Value, json};

pub(crate) use self::observations::Observations;
use self::ranking::Basis;
pub(crate) use self::ranking::Suspect;
use self::window::{Sighting, Window};
pub(crate) use self::words::Opening;
use super::Material;
use super::evidence::Evidence;
use crate::store::shrunk::Shrunk;

/// The most suspects in the JSON.
const LISTED_MAX: usize = 20;
/// The most faults of a shrunk plan that count as its result. More would say no more than the ranking.
const SHRUNK_MAX: usize = 6;

/// Where and when a violation arose, and the faults that may have caused it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Diagnosis {
    window: Window,
    /// The likeliest cause comes first.
    pub suspects: Vec<Suspect>,
    /// How many suspects are likelier than a bug that needs no fault.
    no_fault_rank: usize,
    shrunk: Option<Shrunk>,
    /// Whether the smallest plan has a fault that began after this violation. It may then show a later one.
    is_shrunk_to_later: bool,
}

impl Diagnosis {
    pub fn new(material: Material<'_>, observations: &Observations, shrunk: Option<Shrunk>) -> Self {
        let shrunk = shrunk.filter(|shrunk| {
            let count = shrunk.faults.len();
            count <= SHRUNK_MAX
                && (shrunk.is_proven
                    || shrunk.has_failed_with_fewer
                    || count <= 1
                    || count < material.evidence.faults.len())
        });
        let window = Window::find(material, observations);
        let mut late_faults = material.evidence.faults.iter().filter(|fault| fault.began.1 > window.certain_ns);
        let is_shrunk_to_later =
            shrunk.as_ref().is_some_and(|shrunk| late_faults.any(|fault| shrunk.has(fault.id, &fault.f)));

        let proof = shrunk.as_ref().filter(|_| !is_shrunk_to_later);
        let (suspects, mut no_fault_rank) = ranking::rank(material, observations, &window, proof);
        if proof.is_some_and(|shrunk| shrunk.faults.is_empty() && !shrunk.leaves_node_out) {
            no_fault_rank = 0;
        }
        Self { window, suspects, no_fault_rank, shrunk, is_shrunk_to_later }
    }

    /// Whether no fault explains the time of the violation better than chance does.
    pub fn may_need_no_fault(&self) -> bool {
        self.no_fault_rank == 0
    }

    /// When something was first seen to be wrong, in ns.
    pub fn first_bad_ns(&self) -> u64 {
        self.window.first_bad.time
    }

    /// The earliest time at which the harm may have been done, in ns: that of the best suspect, or of any other since things were
    /// last seen to be right.
    pub fn earliest_cause_ns(&self) -> u64 {
        let Some(best) = self.suspects.first() else { return 0 };
        let last_good_ns = self.window.last_good.as_ref().map_or(u64::MAX, |sighting| sighting.time);
        let others = self.suspects.iter().map(|suspect| suspect.begin_ns).filter(|begin_ns| *begin_ns >= last_good_ns);
        others.fold(best.begin_ns, u64::min).min(self.first_bad_ns())
    }

    /// The suspects that the picture and the log lines follow: those that shrinking has left, or else the first.
    pub fn followed(&self) -> &[Suspect] {
        self.left_by_shrinking().unwrap_or(&self.suspects[..self.suspects.len().min(1)])
    }

    /// The faults of the smallest plan; `None` if there is no such plan, or it has faults that this run lacks.
    fn left_by_shrinking(&self) -> Option<&[Suspect]> {
        let left = self.suspects.get(..self.shrunk.as_ref()?.faults.len())?;
        left.iter().all(|suspect| suspect.basis <= Basis::SmallestPlan).then_some(left)
    }

    /// The field `diagnosis` of a verdict.
    pub fn to_json(&self, property: &str, evidence: &Evidence) -> Value {
        let suspects = self.suspects.iter().take(LISTED_MAX).map(|suspect| {
            json!({
                "id": suspect.id,
                "fault": evidence.faults[suspect.position].f,
                "nodes": Vec::from_iter(suspect.nodes.iter().map(|node| node_name(evidence, *node))),
                "begin_ns": suspect.begin_ns,
                "end_ns": suspect.end_ns,
                "basis": suspect.basis,
            })
        });
        json!({
            "property": property,
            "node": self.window.node.map(|node| node_name(evidence, node)),
            "last_good": self.window.last_good.as_ref().map(Sighting::to_json),
            "first_bad": self.window.first_bad.to_json(),
            "no_fault_rank": self.no_fault_rank,
            "suspects": Vec::from_iter(suspects),
        })
    }
}

/// A history without a header may name a node only after the part that the evidence covers.
fn node_name(evidence: &Evidence, node: usize) -> &str {
    evidence.nodes.get(node).map_or("another node", String::as_str)
}
