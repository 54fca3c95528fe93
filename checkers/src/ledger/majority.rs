//! The healthy majority: which nodes form one at each moment, and when it left its clients without an answer.
//!
//! It is a group with more than half of each role. Its nodes are ready, no fault acts on them or between them, and every other
//! member is down, paused, or cut off from them in both directions. A system may also claim to serve while other members are
//! half alive. One of those may be the leader, so their answers count too.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::attempts::{Attempt, Attempts, Completion};
use super::faults::{Moment, RecordedFault};
use crate::faults::FaultKind;
use crate::guarantees::PartialFailure;
use crate::op::Node;

/// How many stalls to keep.
const KEPT: usize = 1_000;

/// The healthy majorities of a history.
#[derive(Debug, Default)]
pub struct Majorities {
    /// The times in which one did not serve.
    pub stalls: Vec<Stall>,
    /// How many were asked, and lasted for longer than the bound.
    pub exercised: u64,
    current: Option<Period>,
}

/// A time without an answer that was longer than the bound.
#[derive(Clone, Debug)]
pub struct Stall {
    /// The nodes of the majority.
    pub nodes: Vec<Node>,
    /// The first request.
    pub since: Moment,
    /// The next answer, or the end of the majority.
    pub until: Moment,
    /// For each node that serves, a line that shows it without an answer after the bound, and whether that request had ended.
    pub lines: Vec<(u64, bool)>,
}

/// A healthy majority; there is none if it is empty.
#[derive(Debug, Default)]
pub struct Majority {
    nodes: Vec<Node>,
    /// Those of them that get requests.
    serving: Vec<Node>,
    half_alive: Vec<Node>,
}

/// The time of one majority.
#[derive(Debug)]
struct Period {
    nodes: Vec<Node>,
    serving: Vec<Node>,
    /// They join `serving` with their first request.
    half_alive: Vec<Node>,
    first_request: Option<Moment>,
    /// The first request since the last answer.
    since: Option<Moment>,
    /// By node: the latest moment at which it is known not to have served, in ns, and the line that shows it.
    unserved: BTreeMap<Node, (u64, (u64, bool))>,
}

impl Majorities {
    /// From this line on, this is the majority.
    pub fn set(
        &mut self,
        Majority { nodes, serving, half_alive }: Majority,
        at: Moment,
        open: &Attempts,
        bound_ns: u64,
    ) {
        if self
            .current
            .as_ref()
            .map_or(nodes.is_empty(), |period| period.nodes == nodes && period.half_alive == half_alive)
        {
            return;
        }
        self.end_wait(at, open, bound_ns);
        let first_request = self.current.take().and_then(|period| period.first_request);
        self.exercised += u64::from(first_request.is_some_and(|first| at.time - first.time > bound_ns));
        let period = Period { nodes, serving, half_alive, first_request: None, since: None, unserved: BTreeMap::new() };
        self.current = Some(period).filter(|period| !period.serving.is_empty());
    }

    /// Takes a request.
    pub fn sent(&mut self, attempt: &Attempt) {
        if let Some(period) = self.current.as_mut().filter(|period| period.takes(attempt)) {
            period.first_request.get_or_insert(attempt.sent);
            period.since.get_or_insert(attempt.sent);
            if !period.serving.contains(&attempt.node) {
                period.serving.push(attempt.node);
            }
        }
    }

    /// Takes its end.
    pub fn take(&mut self, completion: &Completion, open: &Attempts, bound_ns: u64) {
        let Completion { attempt, at, is_answer, .. } = completion;
        let Some(period) = self.current.as_mut().filter(|period| period.takes(attempt)) else { return };
        let waited_ns = given_up_ns(attempt, bound_ns);
        if !is_answer {
            return period.left_waiting(attempt, at.time.min(waited_ns), (at.index, true));
        }
        if waited_ns <= at.time {
            period.left_waiting(attempt, waited_ns, (attempt.sent.index, false));
        }
        self.end_wait(*at, open, bound_ns);
    }

    fn end_wait(&mut self, until: Moment, open: &Attempts, bound_ns: u64) {
        let Some(period) = &mut self.current else { return };
        if let Some(since) = period.since.filter(|since| until.time - since.time > bound_ns) {
            for attempt in open.values().filter(|attempt| given_up_ns(attempt, bound_ns) <= until.time) {
                period.left_waiting(attempt, given_up_ns(attempt, bound_ns), (attempt.sent.index, false));
            }
            // In many systems only the leader serves, so every node has to be asked.
            let proof = |node| period.unserved.get(node).filter(|(ns, _)| ns - since.time >= bound_ns).map(|of| of.1);
            let lines: Option<Vec<_>> = period.serving.iter().map(proof).collect();
            let stall = lines.map(|lines| Stall { nodes: period.nodes.clone(), since, until, lines });
            let has_room = self.stalls.len() < KEPT;
            self.stalls.extend(stall.filter(|_| has_room));
        }
        period.since = None;
        period.unserved.clear();
    }
}

impl Period {
    fn takes(&self, attempt: &Attempt) -> bool {
        !attempt.is_stream && (self.serving.contains(&attempt.node) || self.half_alive.contains(&attempt.node))
    }

    fn left_waiting(&mut self, attempt: &Attempt, at_ns: u64, line: (u64, bool)) {
        if self.takes(attempt) && self.since.is_some_and(|since| attempt.sent.index >= since.index) {
            let latest = self.unserved.entry(attempt.node).or_insert((at_ns, line));
            *latest = (at_ns, line).max(*latest);
        }
    }
}

/// When an open request counts as unanswered. One that was lost early says nothing about later times.
fn given_up_ns(attempt: &Attempt, bound_ns: u64) -> u64 {
    attempt.sent.time.saturating_add(bound_ns / 2)
}

impl Ledger {
    /// The healthy majority among so many nodes.
    pub fn healthy_majority(&self, count: usize) -> Majority {
        let all = (0..count as u16).map(Node);
        if self.service.healed.is_some() || all.clone().any(|node| self.members.is_changing(node)) {
            return Default::default();
        }
        let members = Vec::from_iter(all.filter(|node| self.members.has(*node)));
        let cuts =
            self.faults.in_force().filter(|fault| fault.kind == FaultKind::Partition).flat_map(|fault| &fault.links);
        let cuts: BTreeSet<(Node, Node)> = cuts.map(|link| self.current_link(*link)).collect();
        let is_away = |node: &Node| self.nodes.get(*node).down.is_some() || self.is_paused(*node);
        let mut left = Vec::from_iter(members.iter().copied().filter(|node| !is_away(node)));
        while let Some(first) = left.pop() {
            let (mut group, mut known) = (vec![first], 0);
            while let Some(&node) = group.get(known) {
                let is_cut = |other: &Node| cuts.contains(&(node, *other)) && cuts.contains(&(*other, node));
                group.extend(left.extract_if(.., |other| !is_cut(other)));
                known += 1;
            }
            let half_alive = self.take_half_alive(&mut group, &cuts);
            let size = |nodes: &[Node], role| nodes.iter().filter(|node| self.members.role(**node) == role).count();
            let mut roles = members.iter().map(|node| self.members.role(*node));
            if roles.all(|role| 2 * size(&group, role) > size(&members, role)) && self.is_healthy(&group) {
                group.sort();
                let serving = group.iter().copied().filter(|node| self.members.serves(*node)).collect();
                return Majority { nodes: group, serving, half_alive };
            }
        }
        Default::default()
    }

    /// Takes the nodes out of a connected group whose failures the system claims to serve through.
    fn take_half_alive(&self, group: &mut Vec<Node>, cuts: &BTreeSet<(Node, Node)>) -> Vec<Node> {
        let claims = |failure| self.guarantees.as_ref().is_some_and(|of| of.serves_despite.contains(&failure));
        let stalls =
            |fault: &RecordedFault, node| fault.node == Some(node) && ["stall-at-io", "disk-slow"].contains(&&*fault.f);
        let is_stalled = |node: &mut Node| {
            claims(PartialFailure::StalledDisk) && self.faults.in_force().any(|fault| stalls(fault, *node))
        };
        let mut taken = Vec::from_iter(group.extract_if(.., is_stalled));
        // Greedy: it may miss a majority among many cuts, which is then not judged.
        while claims(PartialFailure::PartialCut) {
            let lost = |node: Node| {
                group.iter().filter(|other| cuts.contains(&(node, **other)) || cuts.contains(&(**other, node))).count()
            };
            let Some((1.., worst)) = group.iter().map(|node| (lost(*node), *node)).max() else { break };
            group.retain(|node| *node != worst);
            taken.push(worst);
        }
        taken.sort();
        taken
    }

    fn is_healthy(&self, group: &[Node]) -> bool {
        let has = |node: &Node| group.contains(&self.members.current(self.members.first(*node)));
        let hits = |fault: &RecordedFault| {
            fault.node.iter().chain(&fault.nodes).any(has) || fault.links.iter().any(|(from, to)| has(from) && has(to))
        };
        let is_fit = |node: &Node| !self.service.unready.contains_key(node) && !self.nodes.get(*node).is_excused();
        group.iter().all(is_fit) && !self.faults.in_force().any(|fault| fault.kind != FaultKind::Pause && hits(fault))
    }

    fn is_paused(&self, node: Node) -> bool {
        self.faults.in_force().any(|fault| fault.kind == FaultKind::Pause && fault.node == Some(node))
    }

    /// A fault of links outlasts the processes at their ends.
    fn current_link(&self, (from, to): (Node, Node)) -> (Node, Node) {
        let current = |node| self.members.current(self.members.first(node));
        (current(from), current(to))
    }
}
