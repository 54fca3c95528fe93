//! Commitment: committed entries stay in the log, and are the same at all nodes.
//!
//! - Commit order: within an incarnation, the commit index never falls and never passes the end of the log, and
//!   committed entries are never removed.
//! - State machine safety: no two nodes commit different entries at the same index. This is gap-free total order, seen
//!   in the logs before any delivery.
//!
//! Ongaro and Ousterhout 2014, figures 2 and 3.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::replicas::ReplicaHistory;
use crate::ledger::replicated_log::Entry;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// Checks commit order.
struct CommitOrder {
    tally: Tally<CommitViolation>,
    /// How many commit indexes were reported.
    commit_reports: u64,
}

/// A violation of commit order.
struct CommitViolation {
    node: Node,
    at: Moment,
    shape: &'static str,
    /// The witness's sentence, without the node's name at its start.
    sentence: String,
    /// What the offending op does, without the node's name at its start.
    action: String,
    /// The entries and terms that the witness is about.
    subjects: Vec<Subject>,
}

/// A checker of commit order.
pub(crate) fn commit_order() -> Box<dyn Property> {
    Box::new(CommitOrder { tally: Tally::new(), commit_reports: 0 })
}

impl Property for CommitOrder {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let replica = ledger.replicas.get(report.node);
        let violation = match report.what {
            ReportContent::Committed(index) => {
                self.commit_reports += 1;
                check_commit_index(replica, index)
            }
            ReportContent::Truncated(from) if from <= replica.committed => {
                let sentence =
                    format!("removed entry {from}, though it had committed entries up to {}", replica.committed);
                Some(("committed-lost", sentence, format!("removes entry {from} and everything after it")))
            }
            ReportContent::Appended(entry) if loses_committed(replica, entry) => {
                let sentence = format!(
                    "had committed entries up to {}, but now its log ends with a different entry {}",
                    replica.committed, entry.index
                );
                Some((
                    "committed-lost",
                    sentence,
                    format!("has entry {} of term {} as its last one", entry.index, entry.term),
                ))
            }
            _ => None,
        };

        if let Some((shape, sentence, action)) = violation {
            let NodeReport { node, at, .. } = *report;
            let subjects = subjects(&report.what, replica);
            self.tally.add(None, ViolationKind::Independent, at.index, || CommitViolation {
                node,
                at,
                shape,
                sentence,
                action,
                subjects,
            });
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(self.tally.map(|violation| commit_order_proof(violation, end)), self.commit_reports)
    }
}

/// The entries and terms of a report that conflicts with what the node had committed.
fn subjects(report: &ReportContent, replica: &ReplicaHistory) -> Vec<Subject> {
    let committed = Subject::Entry(replica.committed);
    match *report {
        ReportContent::Committed(index) => vec![Subject::Entry(index)],
        ReportContent::Truncated(from) => vec![Subject::Entry(from), committed],
        ReportContent::Appended(entry) => vec![Subject::Entry(entry.index), Subject::Term(entry.term), committed],
        _ => Vec::new(),
    }
}

/// Whether a new last entry replaces committed entries.
fn loses_committed(replica: &ReplicaHistory, entry: Entry) -> bool {
    let differs_from_existing = || replica.log.entry(entry.index).is_some_and(|existing| existing != entry);
    entry.index < replica.committed || entry.index == replica.committed && differs_from_existing()
}

/// What is wrong with a commit index, if anything: the `shape`, `sentence` and `action` of a [`CommitViolation`].
fn check_commit_index(replica: &ReplicaHistory, index: u64) -> Option<(&'static str, String, String)> {
    let action = format!("reports entries up to {index} as committed");
    if index < replica.committed {
        let sentence = format!("moved its commit index back from {} to {index}", replica.committed);
        return Some(("commit-falls", sentence, action));
    }
    let end = replica.log.end().filter(|end| *end < index)?;
    Some(("commit-past-the-log", format!("committed entries up to {index}, but its log ends at {end}"), action))
}

fn commit_order_proof(violation: CommitViolation, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(violation.node);
    Proof {
        sentence: format!("{name} {}", violation.sentence),
        cited_ops: vec![
            CitedOp::known(
                violation.at,
                name,
                violation.action,
                "the commit index must never fall or pass the end of the log",
            )
            .about(violation.subjects),
        ],
        nodes: vec![violation.node],
        messages: Vec::new(),
        shape: violation.shape,
        consequence_of: None,
    }
}

/// Checks state machine safety.
struct StateMachineSafety {
    /// By index: the first report of a committed entry.
    first_reports: BTreeMap<u64, CommitReport>,
    /// By index: the first report of each entry that differs from that one.
    conflicting: BTreeMap<u64, Vec<CommitReport>>,
    /// How often a node committed an index that another node had already committed.
    compared: u64,
}

/// A node's report of a committed prefix.
#[derive(Clone, Copy)]
struct CommitReport {
    /// The hash of the log up to the committed entry.
    hash: u64,
    node: Node,
    at: Moment,
}

/// A checker of state machine safety.
pub(crate) fn state_machine_safety() -> Box<dyn Property> {
    Box::new(StateMachineSafety { first_reports: BTreeMap::new(), conflicting: BTreeMap::new(), compared: 0 })
}

impl Property for StateMachineSafety {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let ReportContent::Committed(index) = report.what else { return };
        let replica = ledger.replicas.get(report.node);
        for entry in replica.log.entries(replica.committed.saturating_add(1)..=index) {
            self.record_commit(entry.index, CommitReport { hash: entry.hash, node: report.node, at: report.at });
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();

        // Hashes cover the whole prefix, so every conflict after the first is a consequence of it.
        let first_conflict = self.conflicting.keys().next().copied();
        for (index, conflicting) in &self.conflicting {
            let rank =
                if first_conflict == Some(*index) { ViolationKind::Independent } else { ViolationKind::Consequence };
            let earlier_conflict = first_conflict.filter(|first| first != index);
            for other in conflicting {
                tally.add(None, rank, *index, || {
                    conflict_proof(*index, [self.first_reports[index], *other], earlier_conflict, end)
                });
            }
        }
        Finding::of_safety(tally, self.compared)
    }
}

impl StateMachineSafety {
    /// Compares a committed entry with the first one that was committed at its index.
    fn record_commit(&mut self, index: u64, commit: CommitReport) {
        let first = *self.first_reports.entry(index).or_insert(commit);
        if first.node != commit.node {
            self.compared += 1;
        }
        if first.hash == commit.hash {
            return;
        }
        let conflicting = self.conflicting.entry(index).or_default();
        if conflicting.iter().all(|other| other.hash != commit.hash) {
            conflicting.push(commit);
        }
    }
}

/// Builds the witness of two different commits at `index`. `earlier` is a lower index with a conflict.
fn conflict_proof(index: u64, commits: [CommitReport; 2], earlier: Option<u64>, end: &HistoryEnd<'_>) -> Proof {
    let [first, second] = commits.map(|commit| end.name(commit.node));
    let sentence = match first == second {
        true => format!("{first} committed two different logs up to entry {index}"),
        false => format!("{first} and {second} committed different logs up to entry {index}"),
    };
    let cite = |commit: CommitReport, fact: &str| {
        let what = format!("commits entries up to {index}, hash {:016x}", commit.hash);
        CitedOp::known(commit.at, end.name(commit.node), what, fact).about([Subject::Entry(index)])
    };
    Proof {
        sentence,
        cited_ops: vec![cite(commits[0], "committed for good"), cite(commits[1], "a different log is committed")],
        nodes: vec![commits[1].node, commits[0].node],
        messages: Vec::new(),
        shape: "commits-differ",
        consequence_of: earlier.map(|index| format!("the committed logs already differ at entry {index}")),
    }
}
