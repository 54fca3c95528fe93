//! Finds the fault that most likely caused a violation. The explanation, the HTML report, the JSON and `shrink` all use
//! this one answer.
//!
//! 1. [`observations`] reads what the history shows beyond the witness.
//! 2. [`window`] finds the node that went wrong, and the time between its last good observation and its first bad one.
//! 3. [`ranking`] orders the faults by their distance from that node, and by their [`timing`]. Proof from shrinking or
//!    a trace comes first. A lost message is followed along its path instead ([`loss`]).
//! 4. [`wording`] puts the result into sentences.

mod copies;
mod entries;
mod loss;
mod messages;
mod observation;
mod observations;
mod ranking;
mod suspect;
mod timing;
mod window;
mod wording;

use serde_json::{Value, json};

use self::loss::LostMessage;
use self::observation::Observation;
pub(crate) use self::observations::Observations;
use self::suspect::Basis;
pub(crate) use self::suspect::Suspect;
use self::window::Window;
pub(crate) use self::wording::DiagnosisText;
use super::DiagramInputs;
use super::evidence::HistoryExcerpt;
use crate::store::replays::Count;
use crate::store::shrunk::Shrunk;

/// The most suspects in the JSON.
const LISTED_MAX: usize = 20;
/// The most faults of a shrunk plan that count as its result. More would say no more than the ranking.
const SHRUNK_MAX: usize = 6;

/// Where and when a violation arose, and the faults that may have caused it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Diagnosis {
    /// The node that went wrong, and the period in which it did.
    window: Window,
    /// The likeliest cause comes first.
    pub suspects: Vec<Suspect>,
    /// How many suspects are likelier than a bug that needs no fault. So that explanation would take this position
    /// among the suspects.
    no_fault_rank: usize,
    /// The faults of the smallest failing plan, if shrinking has found one that says more than the ranking.
    shrunk: Option<Shrunk>,
    /// Whether the smallest plan has a fault that began after this violation. It may then show a later one.
    is_shrunk_to_later: bool,
    control: Control,
}

/// What is known about the run's plan without any fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Control {
    /// No such run can be made, because the history came without its plan.
    #[default]
    Impossible,
    Untried,
    /// How many runs were made, and in how many the violation `returned`.
    Measured(Count),
}

impl Diagnosis {
    /// Adds the result of a control. One failing run proves that the bug needs no fault.
    pub(crate) fn with_control(mut self, control: Control) -> Self {
        match control {
            Control::Measured(Count { returned: 1.., .. }) => self.no_fault_rank = 0,
            // Every run without faults passed, so every suspect is likelier than no fault.
            Control::Measured(_) if self.shrunk.is_none() => self.no_fault_rank = self.suspects.len().max(1),
            _ => {}
        }
        Self { control, ..self }
    }

    /// Ranks the faults of a violation. `shrunk` is the result of shrinking, if the plan was shrunk.
    pub(crate) fn new(inputs: DiagramInputs<'_>, observations: &Observations, shrunk: Option<Shrunk>) -> Self {
        // Ignore a shrunk plan that is still large, or that has ruled nothing out.
        let shrunk = shrunk.filter(|shrunk| {
            let count = shrunk.faults.len();
            let is_reduced = count <= 1 || count < inputs.history.faults.len();
            count <= SHRUNK_MAX && (shrunk.is_proven || shrunk.has_failed_with_fewer || is_reduced)
        });

        let mut window = Window::find(inputs, observations);
        let loss = LostMessage::find(inputs, &observations.messages);

        // A shrunk plan with a fault that began after this violation proves nothing about it.
        let mut later_faults = inputs.history.faults.iter().filter(|fault| fault.begin_ns() > window.certain_ns);
        let is_shrunk_to_later =
            shrunk.as_ref().is_some_and(|shrunk| later_faults.any(|fault| shrunk.has(fault.id, &fault.f)));

        let proof = shrunk.as_ref().filter(|_| !is_shrunk_to_later);
        let (suspects, mut no_fault_rank) = ranking::rank(inputs, observations, &window, loss.as_ref(), proof);
        if proof.is_some_and(|shrunk| shrunk.faults.is_empty() && !shrunk.leaves_node_out) {
            no_fault_rank = 0;
        }

        // The likeliest fault shows where on its path a lost message disappeared.
        if let Some(loss) = loss {
            let cause = suspects[..no_fault_rank.min(suspects.len())].first();
            let cause = cause.map(|suspect| (suspect, &inputs.history.faults[suspect.position]));
            window.node = loss.losing_node(window.node, cause);
        }
        Self { window, suspects, no_fault_rank, shrunk, is_shrunk_to_later, control: Control::Impossible }
    }

    /// Whether a run without faults has had the violation too.
    fn needs_no_fault(&self) -> bool {
        matches!(self.control, Control::Measured(Count { returned: 1.., .. }))
    }

    /// Whether no fault explains the time of the violation better than chance does.
    pub(crate) fn may_need_no_fault(&self) -> bool {
        self.no_fault_rank == 0
    }

    /// When something was first seen to be wrong, in ns.
    pub(crate) fn first_bad_ns(&self) -> u64 {
        self.window.first_bad.time
    }

    /// The earliest time at which the harm may have been done, in ns: that of the best suspect, or of any other since
    /// things were last seen to be right.
    pub(crate) fn earliest_cause_ns(&self) -> u64 {
        let Some(best) = self.suspects.first() else { return 0 };
        let last_good_ns = self.window.last_good.as_ref().map_or(u64::MAX, |observation| observation.time);
        let others = self.suspects.iter().map(|suspect| suspect.begin_ns).filter(|begin_ns| *begin_ns >= last_good_ns);
        others.fold(best.begin_ns, u64::min).min(self.first_bad_ns())
    }

    /// The suspects that the diagram and the log excerpt focus on: those that shrinking has left, or else the
    /// likeliest.
    pub(crate) fn blamed_suspects(&self) -> &[Suspect] {
        if self.needs_no_fault() {
            return &[];
        }
        self.left_by_shrinking().unwrap_or(&self.suspects[..self.suspects.len().min(1)])
    }

    /// The faults of the smallest plan; `None` if there is no such plan, or it has faults that this run lacks.
    fn left_by_shrinking(&self) -> Option<&[Suspect]> {
        let left = self.suspects.get(..self.shrunk.as_ref()?.faults.len())?;
        left.iter().all(|suspect| suspect.basis <= Basis::SmallestPlan).then_some(left)
    }

    /// The field `diagnosis` of a verdict.
    pub(crate) fn to_json(&self, property: &str, history: &HistoryExcerpt) -> Value {
        let suspects = self.suspects.iter().take(LISTED_MAX).map(|suspect| {
            json!({
                "id": suspect.id,
                "fault": history.faults[suspect.position].f,
                "nodes": Vec::from_iter(suspect.nodes.iter().map(|node| node_name(history, *node))),
                "begin_ns": suspect.begin_ns,
                "end_ns": suspect.end_ns,
                "basis": suspect.basis,
            })
        });
        json!({
            "property": property,
            "node": self.window.node.map(|node| node_name(history, node)),
            "last_good": self.window.last_good.as_ref().map(Observation::to_json),
            "first_bad": self.window.first_bad.to_json(),
            "no_fault_rank": self.no_fault_rank,
            "suspects": Vec::from_iter(suspects),
        })
    }
}

/// A history without a header may name a node only after the part that the excerpt covers.
fn node_name(history: &HistoryExcerpt, node: usize) -> &str {
    history.nodes.get(node).map_or("another node", String::as_str)
}
