//! Finds the violations of `majority-serves`: times in which a healthy [`Majority`] answered no client for longer than
//! the bound that the system promises.
//!
//! The judge calls `Majorities::sent` and `completed` for each request. After each line that may change the majority,
//! it passes `Ledger::healthy_majority` to `Majorities::set`; at the end, it sets an empty one.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::attempts::{Completion, OpenRequest, OpenRequests};
use super::faults::{Moment, RecordedFault};
use crate::faults::FaultKind;
use crate::guarantees::PartialFailure;
use crate::op::Node;

/// How many stalls to keep.
const MAX_STALLS: usize = 1_000;

/// The healthy majorities of a history.
#[derive(Debug, Default)]
pub(crate) struct Majorities {
    /// The times in which a healthy majority did not serve.
    pub stalls: Vec<Stall>,
    /// How many majorities lasted for longer than the bound after their first request.
    pub exercised: u64,
    /// The majority that exists now, if any.
    current: Option<Period>,
}

/// A time without an answer that was longer than the bound.
#[derive(Clone, Debug)]
pub(crate) struct Stall {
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

/// A healthy majority, or none if it is empty.
///
/// A healthy majority has more than half of the members of each role. Its nodes are ready, no fault acts on them or
/// between them, and every other member is down, paused, or cut off from them in both directions.
#[derive(Debug, Default)]
pub(crate) struct Majority {
    nodes: Vec<Node>,
    /// The nodes of the majority that get client requests.
    serving: Vec<Node>,
    /// The other members that are partly cut off or have a stalled disk, if the system claims to serve despite that.
    /// One of them may be the leader, so their answers count too.
    partly_failed: Vec<Node>,
}

/// The time for which one majority existed.
#[derive(Debug)]
struct Period {
    nodes: Vec<Node>,
    serving: Vec<Node>,
    /// Each of these nodes joins `serving` with its first request.
    partly_failed: Vec<Node>,
    first_request: Option<Moment>,
    /// The first request since the last answer.
    waiting_since: Option<Moment>,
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
    fn overdue(request: &OpenRequest, bound_ns: u64) -> Self {
        Self { at_ns: request.sent.time.saturating_add(bound_ns / 2), line: request.sent.index, has_ended: false }
    }
}

impl Majorities {
    /// Records which majority exists from this line on.
    pub(crate) fn set(&mut self, majority: Majority, at: Moment, open: &OpenRequests, bound_ns: u64) {
        let Majority { nodes, serving, partly_failed } = majority;
        let is_unchanged = match &self.current {
            Some(period) => period.nodes == nodes && period.partly_failed == partly_failed,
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
                partly_failed,
                first_request: None,
                waiting_since: None,
                unserved: BTreeMap::new(),
            });
        }
    }

    /// Records the invocation of a request, which begins a wait unless one is under way.
    pub(crate) fn sent(&mut self, request: &OpenRequest) {
        if let Some(period) = self.current.as_mut().filter(|period| period.is_tested_by(request)) {
            period.first_request.get_or_insert(request.sent);
            period.waiting_since.get_or_insert(request.sent);
            if !period.serving.contains(&request.node) {
                period.serving.push(request.node);
            }
        }
    }

    /// Records the completion of a request.
    pub(crate) fn completed(&mut self, completion: &Completion, open: &OpenRequests, bound_ns: u64) {
        let Completion { request, at, is_answer, .. } = completion;
        let Some(period) = self.current.as_mut().filter(|period| period.is_tested_by(request)) else { return };
        let overdue = Unserved::overdue(request, bound_ns);
        if !is_answer {
            // A late failure, such as a timeout, also counts for at most half the bound after the request.
            let failure = Unserved { at_ns: at.time.min(overdue.at_ns), line: at.index, has_ended: true };
            period.record_unserved(request, failure);
            return;
        }

        // An answer ends the wait, but a late one is also evidence of it.
        if overdue.at_ns <= at.time {
            period.record_unserved(request, overdue);
        }
        self.end_wait(*at, open, bound_ns);
    }

    /// Ends the clients' wait for an answer, and records a stall if it provably exceeded the bound.
    fn end_wait(&mut self, until: Moment, open: &OpenRequests, bound_ns: u64) {
        let Some(period) = &mut self.current else { return };
        if let Some(since) = period.waiting_since.filter(|since| until.time - since.time > bound_ns) {
            for request in open.values() {
                let overdue = Unserved::overdue(request, bound_ns);
                if overdue.at_ns <= until.time {
                    period.record_unserved(request, overdue);
                }
            }
            if let Some(lines) = period.stall_proof(since, bound_ns)
                && self.stalls.len() < MAX_STALLS
            {
                self.stalls.push(Stall { nodes: period.nodes.clone(), since, until, lines });
            }
        }

        period.waiting_since = None;
        period.unserved.clear();
    }
}

impl Period {
    /// Whether a request tests this majority. One that only polls an open watch does not, because the adapter answers
    /// it without asking the node.
    fn is_tested_by(&self, request: &OpenRequest) -> bool {
        !request.is_watch && (self.serving.contains(&request.node) || self.partly_failed.contains(&request.node))
    }

    /// Keeps the latest evidence for the request's node, if the request was sent during the current wait.
    fn record_unserved(&mut self, request: &OpenRequest, evidence: Unserved) {
        if self.is_tested_by(request) && self.waiting_since.is_some_and(|since| request.sent.index >= since.index) {
            let latest = self.unserved.entry(request.node).or_insert(evidence);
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

impl Ledger {
    /// The healthy majority among `count` nodes. None is judged during a membership change, or after the final heal.
    pub(crate) fn healthy_majority(&self, count: usize) -> Majority {
        let all = (0..count as u16).map(Node);
        if self.service.healed.is_some() || all.clone().any(|node| self.members.is_changing(node)) {
            return Default::default();
        }

        let members = Vec::from_iter(all.filter(|node| self.members.has(*node)));
        let cut_links =
            self.faults.in_force().filter(|fault| fault.kind == FaultKind::Partition).flat_map(|fault| &fault.links);
        let cut_links: BTreeSet<(Node, Node)> =
            cut_links.map(|&(from, to)| (self.name_holder(from), self.name_holder(to))).collect();

        // Try each connected component of the running members.
        let mut running = members.clone();
        running.retain(|node| self.nodes.get(*node).down.is_none() && !self.is_paused(*node));
        while let Some(first) = running.pop() {
            let mut component = extract_component(first, &mut running, &cut_links);
            let partly_failed = self.remove_partly_failed(&mut component, &cut_links);
            if self.has_majority_of_each_role(&component, &members) && self.is_healthy(&component) {
                component.sort();
                let serving = component.iter().copied().filter(|node| self.members.serves(*node)).collect();
                return Majority { nodes: component, serving, partly_failed };
            }
        }
        Default::default()
    }

    /// Removes and returns the partly failed nodes of a connected component, as far as the system claims to tolerate
    /// them.
    fn remove_partly_failed(&self, component: &mut Vec<Node>, cut_links: &BTreeSet<(Node, Node)>) -> Vec<Node> {
        let mut removed = Vec::new();
        let Some(guarantees) = &self.guarantees else { return removed };
        if guarantees.serves_despite.contains(&PartialFailure::StalledDisk) {
            removed.extend(component.extract_if(.., |node| self.has_stalled_disk(*node)));
        }

        // Greedily remove the node with the most cut links. This may miss a majority, which is then not judged.
        if guarantees.serves_despite.contains(&PartialFailure::PartialCut) {
            while let Some((1.., worst)) =
                component.iter().map(|node| (cut_peers(*node, component, cut_links), *node)).max()
            {
                component.retain(|node| *node != worst);
                removed.push(worst);
            }
        }
        removed.sort();
        removed
    }

    fn has_stalled_disk(&self, node: Node) -> bool {
        self.faults.in_force().any(|fault| fault.node == Some(node) && fault.stalls_disk())
    }

    fn has_majority_of_each_role(&self, component: &[Node], members: &[Node]) -> bool {
        let count = |nodes: &[Node], role| nodes.iter().filter(|node| self.members.role(**node) == role).count();
        members
            .iter()
            .map(|node| self.members.role(*node))
            .all(|role| 2 * count(component, role) > count(members, role))
    }

    /// Whether all nodes of a group are ready, have no disk fault to recover from, and are free of other faults.
    /// Pauses are skipped, because the caller has already removed paused nodes.
    fn is_healthy(&self, component: &[Node]) -> bool {
        component.iter().all(|node| !self.service.unready.contains_key(node) && !self.nodes.get(*node).is_excused())
            && !self
                .faults
                .in_force()
                .any(|fault| fault.kind != FaultKind::Pause && self.hits_component(fault, component))
    }

    /// Whether a fault acts on a node of the group, or on a link within it.
    fn hits_component(&self, fault: &RecordedFault, component: &[Node]) -> bool {
        let has = |node: &Node| component.contains(&self.name_holder(*node));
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
fn extract_component(first: Node, others: &mut Vec<Node>, cut_links: &BTreeSet<(Node, Node)>) -> Vec<Node> {
    let mut component = vec![first];
    let mut visited = 0;
    while let Some(&node) = component.get(visited) {
        component.extend(
            others.extract_if(.., |other| !cut_links.contains(&(node, *other)) || !cut_links.contains(&(*other, node))),
        );
        visited += 1;
    }
    component
}

/// How many nodes of the group are cut off from `node` in at least one direction.
fn cut_peers(node: Node, component: &[Node], cut_links: &BTreeSet<(Node, Node)>) -> usize {
    component
        .iter()
        .filter(|other| cut_links.contains(&(node, **other)) || cut_links.contains(&(**other, node)))
        .count()
}
