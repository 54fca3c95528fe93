//! Finds the *stalls* that violate `majority-serves`: times in which a healthy majority answered no client for longer
//! than the *bound* that the system promises.
//!
//! A *healthy majority* has more than half of the members of each role (kind of node). Its nodes are ready, no fault
//! acts on them or between them, and every other member is down, paused, or cut off from them in both directions. A
//! system may also claim to serve while other members are *half alive*: partly cut off, or with a stalled disk. One of
//! those may be the leader, so their answers count too.
//!
//! An `Attempt` is a client's request, `open` holds the outstanding ones, and a `Moment` is a history line with its
//! time.
//!
//! The pass over the history calls `Majorities::sent` and `completed` for each request. After each line that may change
//! the majority, it passes `Ledger::healthy_majority` to `Majorities::set`; at the end, it sets an empty one. An
//! *answer* is a success, or a refusal because of the data, such as a failed compare-and-set.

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
    /// The times in which a healthy majority did not serve.
    pub stalls: Vec<Stall>,
    /// How many majorities lasted for longer than the bound after their first request.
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
    /// For each node that serves, a line that shows it without an answer after the bound, and whether that request had
    /// ended.
    pub lines: Vec<(u64, bool)>,
}

/// A healthy majority; there is none if it is empty.
#[derive(Debug, Default)]
pub struct Majority {
    nodes: Vec<Node>,
    /// The nodes of the majority that get client requests.
    serving: Vec<Node>,
    half_alive: Vec<Node>,
}

/// The time of one majority.
#[derive(Debug)]
struct Period {
    nodes: Vec<Node>,
    serving: Vec<Node>,
    /// Each half-alive node joins `serving` with its first request.
    half_alive: Vec<Node>,
    first_request: Option<Moment>,
    /// The first request since the last answer.
    since: Option<Moment>,
    /// By node: the latest evidence that it did not serve.
    unserved: BTreeMap<Node, Unserved>,
}

/// Evidence that a node was not serving. Later evidence compares greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unserved {
    at_ns: u64,
    /// The line of the request's failure if `has_ended`, or else of its invocation.
    line: u64,
    has_ended: bool,
}

impl Unserved {
    /// The evidence of a request that waited for half the bound. That is the longest time for which one request counts
    /// against its node: it may have been lost early, so a stall needs later requests that went unanswered too.
    fn overdue(attempt: &Attempt, bound_ns: u64) -> Self {
        Self { at_ns: attempt.sent.time.saturating_add(bound_ns / 2), line: attempt.sent.index, has_ended: false }
    }
}

impl Majorities {
    /// Records which majority exists from this line on.
    pub fn set(&mut self, majority: Majority, at: Moment, open: &Attempts, bound_ns: u64) {
        let Majority { nodes, serving, half_alive } = majority;
        let is_unchanged = match &self.current {
            Some(period) => period.nodes == nodes && period.half_alive == half_alive,
            None => nodes.is_empty(),
        };
        if is_unchanged {
            return;
        }

        self.end_wait(at, open, bound_ns);
        let first_request = self.current.take().and_then(|period| period.first_request);
        if first_request.is_some_and(|first| at.time - first.time > bound_ns) {
            self.exercised += 1;
        }

        if !serving.is_empty() {
            self.current = Some(Period {
                nodes,
                serving,
                half_alive,
                first_request: None,
                since: None,
                unserved: BTreeMap::new(),
            });
        }
    }

    /// Records the invocation of a request, which begins a wait unless one is under way.
    pub fn sent(&mut self, attempt: &Attempt) {
        if let Some(period) = self.current.as_mut().filter(|period| period.counts(attempt)) {
            period.first_request.get_or_insert(attempt.sent);
            period.since.get_or_insert(attempt.sent);
            if !period.serving.contains(&attempt.node) {
                period.serving.push(attempt.node);
            }
        }
    }

    /// Records the completion of a request.
    pub fn completed(&mut self, completion: &Completion, open: &Attempts, bound_ns: u64) {
        let Completion { attempt, at, is_answer, .. } = completion;
        let Some(period) = self.current.as_mut().filter(|period| period.counts(attempt)) else { return };
        let overdue = Unserved::overdue(attempt, bound_ns);
        if !is_answer {
            // A late failure, such as a timeout, also counts for at most half the bound after the request.
            let failure = Unserved { at_ns: at.time.min(overdue.at_ns), line: at.index, has_ended: true };
            period.record_unserved(attempt, failure);
            return;
        }

        // An answer ends the wait, but a late one is also evidence of it.
        if overdue.at_ns <= at.time {
            period.record_unserved(attempt, overdue);
        }
        self.end_wait(*at, open, bound_ns);
    }

    /// Ends the clients' wait for an answer, and records a stall if it provably exceeded the bound.
    fn end_wait(&mut self, until: Moment, open: &Attempts, bound_ns: u64) {
        let Some(period) = &mut self.current else { return };
        if let Some(since) = period.since.filter(|since| until.time - since.time > bound_ns) {
            for attempt in open.values() {
                let overdue = Unserved::overdue(attempt, bound_ns);
                if overdue.at_ns <= until.time {
                    period.record_unserved(attempt, overdue);
                }
            }
            if let Some(lines) = period.stall_proof(since, bound_ns)
                && self.stalls.len() < KEPT
            {
                self.stalls.push(Stall { nodes: period.nodes.clone(), since, until, lines });
            }
        }

        period.since = None;
        period.unserved.clear();
    }
}

impl Period {
    /// Whether a request tests this majority. One that only fetches what an open stream has received does not, because
    /// the client program answers it without asking the node.
    fn counts(&self, attempt: &Attempt) -> bool {
        !attempt.is_stream && (self.serving.contains(&attempt.node) || self.half_alive.contains(&attempt.node))
    }

    /// Keeps the latest evidence for the request's node, if the request was sent during the current wait.
    fn record_unserved(&mut self, attempt: &Attempt, evidence: Unserved) {
        if self.counts(attempt) && self.since.is_some_and(|since| attempt.sent.index >= since.index) {
            let latest = self.unserved.entry(attempt.node).or_insert(evidence);
            *latest = evidence.max(*latest);
        }
    }

    /// The [`Stall::lines`], if every serving node still failed a whole bound after `since`. In many systems only the
    /// leader serves, so every node has to be asked.
    fn stall_proof(&self, since: Moment, bound_ns: u64) -> Option<Vec<(u64, bool)>> {
        let mut lines = Vec::new();
        for node in &self.serving {
            let evidence = self.unserved.get(node)?;
            if evidence.at_ns - since.time < bound_ns {
                return None;
            }
            lines.push((evidence.line, evidence.has_ended));
        }
        Some(lines)
    }
}

// The ledger holds the facts of the history up to the current line: members, states of nodes, and faults in force.
impl Ledger {
    /// The healthy majority among `count` nodes. None is judged during a membership change, or after the final heal.
    pub fn healthy_majority(&self, count: usize) -> Majority {
        let all = (0..count as u16).map(Node);
        if self.service.healed.is_some() || all.clone().any(|node| self.members.is_changing(node)) {
            return Default::default();
        }

        let members = Vec::from_iter(all.filter(|node| self.members.has(*node)));
        let cuts =
            self.faults.in_force().filter(|fault| fault.kind == FaultKind::Partition).flat_map(|fault| &fault.links);
        let cuts: BTreeSet<(Node, Node)> =
            cuts.map(|&(from, to)| (self.name_holder(from), self.name_holder(to))).collect();

        // Try each connected component of the running members.
        let mut running = members.clone();
        running.retain(|node| self.nodes.get(*node).down.is_none() && !self.is_paused(*node));
        while let Some(first) = running.pop() {
            let mut group = extract_component(first, &mut running, &cuts);
            let half_alive = self.remove_half_alive(&mut group, &cuts);
            if self.has_majority_of_each_role(&group, &members) && self.is_healthy(&group) {
                group.sort();
                let serving = group.iter().copied().filter(|node| self.members.serves(*node)).collect();
                return Majority { nodes: group, serving, half_alive };
            }
        }
        Default::default()
    }

    /// Removes and returns the half-alive nodes of a connected group, as far as the system claims to tolerate them.
    fn remove_half_alive(&self, group: &mut Vec<Node>, cuts: &BTreeSet<(Node, Node)>) -> Vec<Node> {
        let mut removed = Vec::new();
        let Some(guarantees) = &self.guarantees else { return removed };
        if guarantees.serves_despite.contains(&PartialFailure::StalledDisk) {
            removed.extend(group.extract_if(.., |node| self.has_stalled_disk(*node)));
        }

        // Greedily remove the node with the most cut links. This may miss a majority, which is then not judged.
        if guarantees.serves_despite.contains(&PartialFailure::PartialCut) {
            while let Some((1.., worst)) = group.iter().map(|node| (cut_peers(*node, group, cuts), *node)).max() {
                group.retain(|node| *node != worst);
                removed.push(worst);
            }
        }
        removed.sort();
        removed
    }

    fn has_stalled_disk(&self, node: Node) -> bool {
        self.faults.in_force().any(|fault| fault.node == Some(node) && fault.stalls_disk())
    }

    fn has_majority_of_each_role(&self, group: &[Node], members: &[Node]) -> bool {
        let count = |nodes: &[Node], role| nodes.iter().filter(|node| self.members.role(**node) == role).count();
        members.iter().map(|node| self.members.role(*node)).all(|role| 2 * count(group, role) > count(members, role))
    }

    /// Whether all nodes of a group are ready, have no disk fault to recover from, and are free of other faults.
    /// Pauses are skipped, because the caller has already removed paused nodes.
    fn is_healthy(&self, group: &[Node]) -> bool {
        group.iter().all(|node| !self.service.unready.contains_key(node) && !self.nodes.get(*node).is_excused())
            && !self.faults.in_force().any(|fault| fault.kind != FaultKind::Pause && self.hits_group(fault, group))
    }

    /// Whether a fault acts on a node of the group, or on a link within it.
    fn hits_group(&self, fault: &RecordedFault, group: &[Node]) -> bool {
        let has = |node: &Node| group.contains(&self.name_holder(*node));
        fault.node.iter().chain(&fault.nodes).any(has) || fault.links.iter().any(|(from, to)| has(from) && has(to))
    }

    fn is_paused(&self, node: Node) -> bool {
        self.faults.in_force().any(|fault| fault.kind == FaultKind::Pause && fault.node == Some(node))
    }

    /// The member that has this node's name now. A link fault stays in force when a node at its end is replaced.
    fn name_holder(&self, node: Node) -> Node {
        self.members.current(self.members.first(node))
    }
}

/// Returns `first` with the nodes connected to it, which are removed from `others`. One working direction connects.
fn extract_component(first: Node, others: &mut Vec<Node>, cuts: &BTreeSet<(Node, Node)>) -> Vec<Node> {
    let mut component = vec![first];
    let mut visited = 0;
    while let Some(&node) = component.get(visited) {
        component
            .extend(others.extract_if(.., |other| !cuts.contains(&(node, *other)) || !cuts.contains(&(*other, node))));
        visited += 1;
    }
    component
}

/// How many nodes of the group are cut off from `node` in at least one direction.
fn cut_peers(node: Node, group: &[Node], cuts: &BTreeSet<(Node, Node)>) -> usize {
    group.iter().filter(|other| cuts.contains(&(node, **other)) || cuts.contains(&(**other, node))).count()
}
