//! Commit on quorum: before a node commits an entry, a majority of the nodes has reported it (Ongaro and Ousterhout
//! 2014, 5.3).
//!
//! The other properties see a premature commit only if later faults also lose the entry. This one compares the reports
//! of different nodes by their order in the history, which is their true order only in virtual time. Flexible quorums,
//! witnesses and changes of members break it, so it is only judged where it is promised or required.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::replicated_log::Entry;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent, listed};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// Checks commits on a quorum.
#[derive(Default)]
struct CommitOnQuorum {
    /// The nodes that have each entry, by its index and hash.
    entries: BTreeMap<(u64, u64), EntryCopies>,
    /// By node: the index up to which it may have had any entry without reporting it.
    unreported_up_to: BTreeMap<Node, u64>,
    /// The first commit of each entry.
    commits: Vec<Commit>,
}

/// The copies of one log entry.
#[derive(Default)]
struct EntryCopies {
    /// The nodes that have ever had the entry, each with the report that shows it.
    holders: Vec<(Node, Moment)>,
    /// The hash of the previous entry.
    previous_hash: Option<u64>,
    is_committed: bool,
}

/// The first report that an entry is committed.
struct Commit {
    node: Node,
    at: Moment,
    entry: Entry,
    /// How many nodes may have had the entry by then.
    holders: usize,
}

/// A checker of commits on a quorum.
pub(crate) fn commit_on_quorum() -> Box<dyn Property> {
    Box::<CommitOnQuorum>::default()
}

impl Property for CommitOnQuorum {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        if !ledger.judges_quorums {
            return;
        }
        let log = &ledger.replicas.get(report.node).log;
        match report.what {
            ReportContent::Appended(entry) => self.add_holder(report, entry, log.entry(entry.index - 1)),
            ReportContent::Snapshot(entry) => self.add_holder(report, entry, None),
            ReportContent::Committed(index) => {
                if let Some(entry) = log.entry(index) {
                    self.add_commit(ledger, report, entry);
                }
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for commit in self.commits.iter().filter(|commit| 2 * commit.holders <= end.processes.len()) {
            tally.add(None, ViolationKind::Independent, commit.at.index, || self.proof(commit, end));
        }
        let unknown = (!end.ledger.judges_quorums).then(|| "it is only checked on request".to_owned());
        Finding::of_safety(tally, self.commits.len() as u64).unknown_if_held(unknown)
    }
}

impl CommitOnQuorum {
    /// Records that a node has an entry, and so all entries before it, since its hash covers them.
    fn add_holder(&mut self, report: &NodeReport, entry: Entry, previous: Option<Entry>) {
        let copies = self.entries.entry((entry.index, entry.hash)).or_default();
        copies.previous_hash = copies.previous_hash.or(previous.map(|previous| previous.hash));

        // Walk back through the predecessors until one is known to be at this node. If the chain of hashes breaks off,
        // the node may have had any entry before that.
        let mut hash = entry.hash;
        for index in (1..=entry.index).rev() {
            let copies = self.entries.entry((index, hash)).or_default();
            if copies.has(report.node) {
                return;
            }
            copies.holders.push((report.node, report.at));
            let Some(previous) = copies.previous_hash else {
                let up_to = self.unreported_up_to.entry(report.node).or_default();
                *up_to = (index - 1).max(*up_to);
                return;
            };
            hash = previous;
        }
    }

    /// Records the first commit of an entry, with the number of nodes that may have had it.
    fn add_commit(&mut self, ledger: &Ledger, report: &NodeReport, entry: Entry) {
        let copies = self.entries.entry((entry.index, entry.hash)).or_default();
        if std::mem::replace(&mut copies.is_committed, true) {
            return;
        }
        // A restarted node may have stored the entry just before its crash.
        let may_have = |node: &Node| {
            self.unreported_up_to.get(node) >= Some(&entry.index) || ledger.replicas.get(*node).log.end().is_none()
        };
        let unreported_holders = ledger.replicas.nodes().filter(|node| !copies.has(*node)).filter(may_have);
        self.commits.push(Commit {
            node: report.node,
            at: report.at,
            entry,
            holders: copies.holders.len() + unreported_holders.count(),
        });
    }

    fn proof(&self, &Commit { node, at, entry, .. }: &Commit, end: &HistoryEnd<'_>) -> Proof {
        let Entry { index, term, hash } = entry;
        let holders = self.entries[&(index, hash)].holders.iter().filter(|(_, since)| since.index < at.index);
        let names = listed(holders.clone().map(|(holder, _)| end.name(*holder).to_owned()).collect());

        let cite_holder = |(holder, since): &(Node, Moment)| {
            CitedOp::known(*since, end.name(*holder), format!("has entry {index} of term {term}"), "this is one copy")
        };
        let mut cited_ops: Vec<CitedOp> = holders.map(cite_holder).collect();
        let fact = format!("that needs copies on {} of the {} nodes", end.processes.len() / 2 + 1, end.processes.len());
        cited_ops.push(
            CitedOp::known(at, end.name(node), format!("commits entry {index}"), fact)
                .about(vec![Subject::Entry(index)]),
        );
        Proof {
            sentence: format!(
                "{} committed entry {index} of term {term} when only {names} had reported it",
                end.name(node)
            ),
            cited_ops,
            nodes: vec![node],
            messages: Vec::new(),
            shape: "no-quorum",
            consequence_of: None,
        }
    }
}

impl EntryCopies {
    fn has(&self, node: Node) -> bool {
        self.holders.iter().any(|(holder, _)| *holder == node)
    }
}
