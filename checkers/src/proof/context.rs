//! The faults that a witness shows besides its own ops.

use crate::faults::{CallHit, FaultKind};
use crate::ledger::faults::{Moment, RecordedFault};
use crate::ledger::members::Members;
use crate::op::{Names, Node};
use crate::text::shortened;
use crate::verdict::Step;

/// How many faults a witness shows, besides one change of members or versions.
const SHOWN: usize = 2;

/// The faults at these nodes between the first of these steps and the last, and the change that most likely matters, in their order.
pub(super) fn steps(
    faults: &[RecordedFault],
    nodes: &[Node],
    steps: &[Step],
    members: &Members,
    names: &Names,
) -> Vec<Step> {
    let lines = steps.iter().map(|step| step.index);
    let Some((first, last)) = lines.clone().min().zip(lines.max()) else { return Vec::new() };
    let is_named = |node: Node| nodes.iter().any(|named| members.first(*named) == members.first(node));
    // No witness names the nodes behind those that serve, but any of them may be the cause.
    let is_near = |node: Node| is_named(node) || !members.serves(node);
    let begun = || faults.iter().filter(|fault| fault.began.index <= last);
    let lasts = |fault: &&RecordedFault| fault.ended.is_none_or(|ended| ended.index >= first);
    let matters = |fault: &RecordedFault| match &fault.hit {
        // A witness rarely names both the caller and the server.
        Some(hit) => steps.iter().any(|step| hit.at_ns <= step.time),
        None => fault.concerns(is_near) && (fault.kind != FaultKind::Call || fault.may_have_harmed()),
    };
    let others = begun().filter(|fault| !fault.kind.is_change() && matters(fault)).filter(lasts);
    let mut shown: Vec<&RecordedFault> = others.collect();
    let is_at_step = |fault: &RecordedFault| {
        // Two steps of one process in a row are usually a request and its reply.
        steps.iter().any(|step| fault.meets(step, step))
            || steps.windows(2).any(|two| two[0].process == two[1].process && fault.meets(&two[0], &two[1]))
    };
    if members.roles.iter().any(|role| !role.serves) {
        // Then most faults are near. Prefer those in force at a step, and then those among the nodes that keep the data.
        shown.sort_by_key(|fault| (!is_at_step(fault), !fault.concerns(|node| !members.serves(node))));
    }
    shown.sort_by_key(|fault| !(fault.hit.is_some() && is_at_step(fault)));
    shown.truncate(SHOWN);
    let changes = || begun().filter(|fault| fault.kind.is_change());
    let here = || changes().filter(|fault| fault.concerns(is_named));
    // A node keeps its new disk or version after the change.
    let latest = || here().next_back().or_else(|| changes().find(lasts)).or_else(|| changes().next_back());
    shown.extend(here().find(lasts).or_else(latest));
    shown.sort_by_key(|fault| fault.began.index);
    shown.into_iter().map(|fault| fault.step(names)).collect()
}

impl RecordedFault {
    /// Whether it hit one of these nodes, or a link between two of them.
    fn concerns(&self, is_one: impl Fn(Node) -> bool) -> bool {
        let hit = self.node.iter().chain(&self.nodes).any(|node| is_one(*node));
        hit || self.links.iter().any(|(from, to)| is_one(*from) && is_one(*to))
    }

    /// Whether it was in force, or hit its call, at some time between two steps.
    fn meets(&self, from: &Step, to: &Step) -> bool {
        if let Some(hit) = &self.hit {
            return (from.time..=to.time).contains(&hit.at_ns);
        }
        self.began.index <= to.index && self.ended.is_none_or(|ended| ended.index >= from.index)
    }

    /// What a change does to its node.
    fn effect(&self) -> &'static str {
        match self.f.as_str() {
            "leave" => "it leaves here, and its disk is erased",
            "join" => "it joins here, with an empty disk",
            "replace" => "a new node with an empty disk takes its place",
            "upgrade" => "it restarts with the new version",
            _ => "it restarts with the old version",
        }
    }

    fn step(&self, names: &Names) -> Step {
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
            _ if self.kind.is_change() => self.effect().to_owned(),
            _ if self.f == "shutdown" => "it shuts down here".to_owned(),
            // It may have waited for a write.
            Some(ended) if self.f == "power-failure" => format!("the power is out by {} ms", ended.time / 1_000_000),
            _ if self.kind == FaultKind::Kill => "it crashes here".to_owned(),
            _ if self.outlasts_heal => "the heal leaves it in force".to_owned(),
            Some(ended) => format!("in force until {} ms", ended.time / 1_000_000),
            None => "in force until the end".to_owned(),
        };
        let fact = self.hit.as_ref().map_or(fact, call_fact);
        let Moment { index, time } = self.began;
        Step { index, time, process: "nemesis".to_owned(), what, fact }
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
