//! The terms and logs of the nodes, as they report them.

use super::replicated_log::ReplicatedLog;
use super::reports::ReportContent;
use crate::op::Node;

/// One node of a replicated system.
#[derive(Debug, Default)]
pub(crate) struct ReplicaHistory {
    /// The node's replicated log.
    pub log: ReplicatedLog,
    /// The node's current term, if this incarnation has reported one.
    pub term: Option<u64>,
    /// The highest term that the node entered or voted in.
    pub highest: Option<u64>,
    /// The term that this incarnation leads, if any.
    pub leads: Option<u64>,
    /// The commit index of this incarnation.
    pub committed: u64,
}

/// The terms and logs of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    replicas: Vec<ReplicaHistory>,
    /// Stands in for a node that has reported nothing.
    empty: ReplicaHistory,
}

impl Replicas {
    /// The state of a node. Without any reports, it has an empty log.
    pub(crate) fn get(&self, node: Node) -> &ReplicaHistory {
        self.replicas.get(node.at()).unwrap_or(&self.empty)
    }

    /// All nodes that have reported anything or restarted, and perhaps others.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.replicas.len()).map(|at| Node(at as u16))
    }

    /// Applies a node's report, after the checkers have seen it.
    pub(crate) fn record(&mut self, node: Node, what: &ReportContent) {
        let replica = self.get_mut(node);
        match *what {
            ReportContent::Leads(term) => replica.enter_term(term, Some(term)),
            // Following ends a claim to that term or an earlier one. Merely entering a term ends only earlier claims.
            ReportContent::Follows(term, _) => replica.enter_term(term, replica.leads.filter(|leads| *leads > term)),
            ReportContent::StepsDown(term) => {
                replica.leads.take_if(|leads| term.is_none_or(|term| *leads <= term));
            }

            // The daemon that led has ended.
            ReportContent::LeaderLogCut => replica.leads = None,
            ReportContent::Term(term) => {
                replica.enter_term(term, replica.leads.filter(|leads| *leads >= term));
                replica.highest = replica.highest.max(Some(term));
            }
            ReportContent::Voted(term, _) => replica.highest = replica.highest.max(Some(term)),
            ReportContent::Appended(entry) => replica.log.append(entry),
            ReportContent::Truncated(from) => replica.log.truncate(from),
            ReportContent::Snapshot(entry) => replica.log.snapshot(entry),
            ReportContent::Committed(index) => replica.committed = index,
            _ => {}
        }
    }

    /// Records that a node has restarted.
    pub(crate) fn restarted(&mut self, node: Node) {
        let replica = self.get_mut(node);
        replica.log.restarted();
        // The node may have stored a later term and crashed before it reported that.
        replica.term = None;
        replica.leads = None;
        replica.committed = 0;
    }

    fn get_mut(&mut self, node: Node) -> &mut ReplicaHistory {
        if node.at() >= self.replicas.len() {
            self.replicas.resize_with(node.at() + 1, ReplicaHistory::default);
        }
        &mut self.replicas[node.at()]
    }
}

impl ReplicaHistory {
    /// Sets the node's current term, and the term that it still leads.
    fn enter_term(&mut self, term: u64, leads: Option<u64>) {
        self.term = Some(term);
        self.leads = leads;
    }
}
