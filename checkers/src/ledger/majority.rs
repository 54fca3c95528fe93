//! The healthy majority: which nodes form one at each moment, and when it left its clients without an answer.
//!
//! It is a group with more than half of each role. Its nodes are ready, no fault acts on them or between them, and every other
//! member is down, paused, or cut off from them in both directions.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::attempts::{Attempt, Attempts, Completion};
use super::faults::{Moment, RecordedFault};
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

/// The time of one majority.
#[derive(Debug)]
struct Period {
    nodes: Vec<Node>,
    serving: Vec<Node>,
    first_request: Option<Moment>,
    /// The first request since the last answer.
    since: Option<Moment>,
    /// By node: the latest moment at which it is known not to have served, in ns, and the line that shows it.
    unserved: BTreeMap<Node, (u64, (u64, bool))>,
}

impl Majorities {
    /// From this line on, the majority consists of these nodes, of which some serve; there is none if they are empty.
    pub fn set(&mut self, (nodes, serving): (Vec<Node>, Vec<Node>), at: Moment, open: &Attempts, bound_ns: u64) {
        if self.current.as_ref().map_or(&[][..], |period| &period.nodes) == nodes {
            return;
        }
        self.end_wait(at, open, bound_ns);
        let first_request = self.current.take().and_then(|period| period.first_request);
        self.exercised += u64::from(first_request.is_some_and(|first| at.time - first.time > bound_ns));
        let period = Period { nodes, serving, first_request: None, since: None, unserved: BTreeMap::new() };
        self.current = Some(period).filter(|period| !period.serving.is_empty());
    }

    /// Takes a request.
    pub fn sent(&mut self, attempt: &Attempt) {
        if let Some(period) = self.current.as_mut().filter(|period| period.takes(attempt)) {
            period.first_request.get_or_insert(attempt.sent);
            period.since.get_or_insert(attempt.sent);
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
        !attempt.is_stream && self.serving.contains(&attempt.node)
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
    /// The nodes of the healthy majority and those of them that serve, among so many; empty if there is none.
    pub fn healthy_majority(&self, count: usize) -> (Vec<Node>, Vec<Node>) {
        let all = (0..count as u16).map(Node);
        if self.service.healed.is_some() || all.clone().any(|node| self.members.is_changing(node)) {
            return Default::default();
        }
        let members = Vec::from_iter(all.filter(|node| self.members.has(*node)));
        let cuts = self.faults.in_force().filter(|fault| fault.f == "partition").flat_map(|fault| &fault.links);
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
            let size = |nodes: &[Node], role| nodes.iter().filter(|node| self.members.role(**node) == role).count();
            let mut roles = members.iter().map(|node| self.members.role(*node));
            if roles.all(|role| 2 * size(&group, role) > size(&members, role)) && self.is_healthy(&group) {
                group.sort();
                let serving = group.iter().copied().filter(|node| self.members.serves(*node)).collect();
                return (group, serving);
            }
        }
        Default::default()
    }

    fn is_healthy(&self, group: &[Node]) -> bool {
        let has = |node: &Node| group.contains(&self.members.current(self.members.first(*node)));
        let hits = |fault: &RecordedFault| {
            fault.node.iter().chain(&fault.nodes).any(has) || fault.links.iter().any(|(from, to)| has(from) && has(to))
        };
        let is_fit = |node: &Node| !self.service.unready.contains_key(node) && !self.nodes.get(*node).is_excused();
        group.iter().all(is_fit) && !self.faults.in_force().any(|fault| fault.f != "pause" && hits(fault))
    }

    /// A pause ends with its node's life, and no line says so.
    fn is_paused(&self, node: Node) -> bool {
        let pauses = |fault: &RecordedFault| fault.f == "pause" && fault.node == Some(node);
        self.faults.in_force().any(|fault| pauses(fault) && fault.began.index > self.nodes.get(node).started)
    }

    /// A fault of links outlasts the processes at their ends.
    fn current_link(&self, (from, to): (Node, Node)) -> (Node, Node) {
        let current = |node| self.members.current(self.members.first(node));
        (current(from), current(to))
    }
}
