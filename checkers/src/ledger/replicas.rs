//! The terms and logs of the nodes, as they report them.

use super::replicated_log::ReplicatedLog;
use super::reports::ReportContent;
use crate::op::Node;

/// One node of a replicated system.
#[derive(Debug, Default)]
pub struct ReplicaHistory {
    /// Its log.
    pub log: ReplicatedLog,
    /// Its current term, if this life has reported one.
    pub term: Option<u64>,
    /// The highest term that it entered or voted in.
    pub highest: Option<u64>,
    /// The term that this life leads, if any.
    pub leads: Option<u64>,
    /// The commit index of this life.
    pub committed: u64,
}

/// All of them.
#[derive(Debug, Default)]
pub struct Replicas {
    replicas: Vec<ReplicaHistory>,
    silent: ReplicaHistory,
}

impl Replicas {
    /// A node. Without any reports it has an empty log.
    pub fn get(&self, node: Node) -> &ReplicaHistory {
        self.replicas.get(node.at()).unwrap_or(&self.silent)
    }

    /// All nodes that have reported anything or restarted, and perhaps others.
    pub fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.replicas.len()).map(|at| Node(at as u16))
    }

    /// Takes a node's report, after the checkers have seen it.
    pub fn take(&mut self, node: Node, what: &ReportContent) {
        let replica = self.get_mut(node);
        match *what {
            ReportContent::Leads(term) => (replica.term, replica.leads) = (Some(term), Some(term)),
            ReportContent::Follows(term, _) => replica.now_in(term, replica.leads.filter(|leads| *leads > term)),
            ReportContent::StepsDown(term) => {
                replica.leads.take_if(|leads| term.is_none_or(|term| *leads <= term));
            }
            ReportContent::LeaderCut => replica.leads = None,
            ReportContent::Term(term) => {
                replica.now_in(term, replica.leads.filter(|leads| *leads >= term));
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

    /// A later life of a node begins.
    pub fn restarted(&mut self, node: Node) {
        let replica = self.get_mut(node);
        replica.log.restarted();
        // The node may have stored a later term and crashed before it reported that.
        replica.term = None;
        (replica.leads, replica.committed) = (None, 0);
    }

    fn get_mut(&mut self, node: Node) -> &mut ReplicaHistory {
        if node.at() >= self.replicas.len() {
            self.replicas.resize_with(node.at() + 1, ReplicaHistory::default);
        }
        &mut self.replicas[node.at()]
    }
}

impl ReplicaHistory {
    fn now_in(&mut self, term: u64, leads: Option<u64>) {
        (self.term, self.leads) = (Some(term), leads);
    }
}
