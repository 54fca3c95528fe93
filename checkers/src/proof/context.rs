//! Chooses the faults to show in a witness, and puts them into words.
//!
//! A run has many faults, so we guess the few that are most likely the cause. Changes of members or versions are chosen
//! separately, because their result outlasts them.

use crate::faults::{CallHit, FaultKind};
use crate::ledger::faults::RecordedFault;
use crate::ledger::members::Members;
use crate::op::{Names, Node};
use crate::text::shortened;
use crate::verdict::Step;

/// How many faults a witness shows, besides one change of members or versions.
const MAX_FAULTS: usize = 2;

/// The steps to add to a witness, in order: the faults at its nodes between its first step and its last, and the change
/// of members or versions that most likely matters.
pub(super) fn steps(
    faults: &[RecordedFault],
    nodes: &[Node],
    steps: &[Step],
    members: &Members,
    names: &Names,
) -> Vec<Step> {
    let lines = steps.iter().map(|step| step.index);
    let Some((first, last)) = lines.clone().min().zip(lines.max()) else { return Vec::new() };

    let scope = Scope { nodes, steps, members, first, last };
    let mut shown = scope.likely_faults(faults);
    shown.extend(scope.likely_change(faults));
    shown.sort_by_key(|fault| fault.began.index);
    shown.into_iter().map(|fault| fault.to_step(names)).collect()
}

/// The nodes and the part of the history that a witness is about.
struct Scope<'a> {
    nodes: &'a [Node],
    steps: &'a [Step],
    members: &'a Members,
    /// The line of the earliest step.
    first: u64,
    /// The line of the latest step.
    last: u64,
}

impl Scope<'_> {
    /// The [`MAX_FAULTS`] most relevant faults in force during the witness, other than changes.
    fn likely_faults<'f>(&self, faults: &'f [RecordedFault]) -> Vec<&'f RecordedFault> {
        let in_force = faults.iter().filter(|fault| self.overlaps(fault));
        let mut shown = Vec::from_iter(in_force.filter(|fault| !fault.kind.is_change() && self.is_relevant(fault)));

        // If some roles serve no clients, such as the storage behind a gateway, most faults are relevant. Prefer those
        // in force at a step, then those among such backends, which keep the data.
        if self.members.roles.iter().any(|role| !role.serves) {
            shown.sort_by_key(|fault| (!self.is_at_step(fault), !fault.hit_any(|node| !self.members.serves(node))));
        }

        // A call that was hit during a step comes before everything else.
        shown.sort_by_key(|fault| !(fault.hit.is_some() && self.is_at_step(fault)));
        shown.truncate(MAX_FAULTS);
        shown
    }

    /// The most relevant change: preferably at a node of the witness, and preferably during it. Earlier changes count
    /// too, because a node keeps its new disk or version.
    fn likely_change<'f>(&self, faults: &'f [RecordedFault]) -> Option<&'f RecordedFault> {
        let mut changes = faults.iter().filter(|fault| fault.began.index <= self.last && fault.kind.is_change());
        let mut at_witness_nodes = changes.clone().filter(|fault| fault.hit_any(|node| self.mentions(node)));

        at_witness_nodes
            .clone()
            .find(|fault| self.overlaps(fault))
            .or_else(|| at_witness_nodes.next_back())
            .or_else(|| changes.clone().find(|fault| self.overlaps(fault)))
            .or_else(|| changes.next_back())
    }

    /// Whether the witness names this node, or another that had the same name before or after a replacement.
    fn mentions(&self, node: Node) -> bool {
        self.nodes.iter().any(|named| self.members.first(*named) == self.members.first(node))
    }

    /// Whether a fault was in force at some time between the earliest step and the latest.
    fn overlaps(&self, fault: &RecordedFault) -> bool {
        fault.began.index <= self.last && fault.ended.is_none_or(|ended| ended.index >= self.first)
    }

    /// Whether a fault can have affected the steps.
    fn is_relevant(&self, fault: &RecordedFault) -> bool {
        // For a call, only the time counts, since a witness rarely names both the caller and the server.
        if let Some(hit) = &fault.hit {
            return self.steps.iter().any(|step| hit.at_ns <= step.time);
        }

        // No witness names the nodes that serve no clients, but any of them may be the cause.
        fault.hit_any(|node| self.mentions(node) || !self.members.serves(node))
            && (fault.kind != FaultKind::Call || fault.may_have_harmed())
    }

    /// Whether a fault was in force at a step, or between consecutive steps of one process, which are usually a request
    /// and its reply.
    fn is_at_step(&self, fault: &RecordedFault) -> bool {
        self.steps.iter().any(|step| fault.was_active_between(step, step))
            || self
                .steps
                .array_windows()
                .any(|[step, next]| step.process == next.process && fault.was_active_between(step, next))
    }
}

impl RecordedFault {
    /// Whether the fault hit one of these nodes, or a link between two of them.
    fn hit_any(&self, is_selected: impl Fn(Node) -> bool) -> bool {
        let hit = self.node.iter().chain(&self.nodes).any(|node| is_selected(*node));
        hit || self.links.iter().any(|(from, to)| is_selected(*from) && is_selected(*to))
    }

    /// Whether the fault was in force, or hit its call, at some time between two steps.
    fn was_active_between(&self, from: &Step, to: &Step) -> bool {
        if let Some(hit) = &self.hit {
            return (from.time..=to.time).contains(&hit.at_ns);
        }
        self.began.index <= to.index && self.ended.is_none_or(|ended| ended.index >= from.index)
    }

    /// What a change of members or versions does to its node.
    fn describe_change(&self) -> &'static str {
        match self.f.as_str() {
            "leave" => "it leaves here, and its disk is erased",
            "join" => "it joins here, with an empty disk",
            "replace" => "a new node with an empty disk takes its place",
            "upgrade" => "it restarts with the new version",
            _ => "it restarts with the old version",
        }
    }

    /// The start of the fault as a step of a witness: what it targets, and its effect or duration.
    fn to_step(&self, names: &Names) -> Step {
        let what = match (self.node, self.links.as_slice()) {
            (Some(node), _) => match (&self.process, &self.action) {
                (Some(process), _) => {
                    format!("{} {process} on {}", self.f.trim_end_matches("-process"), names.name(node))
                }
                (None, Some(action)) => format!("action {action} on {}", names.name(node)),
                (None, None) => format!("{} {}", self.f, names.name(node)),
            },
            _ if !self.nodes.is_empty() => {
                format!("{} {}", self.f, self.nodes.iter().map(|node| names.name(*node)).collect::<Vec<_>>().join(", "))
            }
            (None, [(from, to)]) => format!("{} {} → {}", self.f, names.name(*from), names.name(*to)),
            (None, links) => format!("{} on {} links", self.f, links.len()),
        };

        let fact = match self.ended {
            _ if self.kind.is_change() => self.describe_change().to_owned(),
            _ if self.f == "shutdown" => "it shuts down here".to_owned(),
            // Give the end, because the power failure may have waited for a write.
            Some(ended) if self.f == "power-failure" => format!("the power is out by {} ms", ended.time / 1_000_000),
            _ if self.kind == FaultKind::Kill => "it crashes here".to_owned(),
            _ if self.outlasts_heal => "the heal leaves it in force".to_owned(),
            Some(ended) => format!("in force until {} ms", ended.time / 1_000_000),
            None => "in force until the end".to_owned(),
        };
        let fact = self.hit.as_ref().map_or(fact, call_fact);

        Step::at(self.began, "nemesis".to_owned(), what, fact)
    }
}

/// What a witness says about the call that a fault has hit.
fn call_fact(hit: &CallHit) -> String {
    let mut parts = Vec::new();
    if let Some(reply) = &hit.reply {
        parts.push(format!("the true reply is {}", shortened(reply)));
    }
    parts.push(format!("the caller gets {}", shortened(hit.result())));
    if let Some(reply) = hit.retry.as_ref().and_then(|retry| retry.reply.as_ref()) {
        parts.push(format!("its retry gets {}", shortened(reply)));
    }
    if let Some(late_ns) = hit.late_ns {
        parts.push(format!("the first call arrives at {} ms", late_ns / 1_000_000));
    }

    let name = shortened(hit.exact_name());
    format!("it hits {name} at {} ms: {}", hit.at_ns / 1_000_000, parts.join(", ")).replace('\n', " ")
}
