//! The leader's log: a leader never removes entries, and has all entries that were committed before its term.
//!
//! - Leader append-only: while a node leads, it only appends to its log.
//! - Leader completeness: an entry committed in a term is in the log of every later leader at the moment when it
//!   becomes leader.
//!
//! Ongaro and Ousterhout 2014, figure 3, sections 5.3 and 5.4.
//!
//! If a node reports an entry as committed, it was committed in the node's current term or earlier. So we take the
//! highest entry committed in the terms before the leader's, and look it up in the leader's log. Hashes cover whole
//! prefixes, so this one entry covers all earlier ones. The order of the two reports in the file does not matter. After
//! a restart, a node's commits count only once it has reported its term again.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::replicated_log::{Entry, LogVersion};
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// Checks leader append-only.
struct LeaderAppendOnly {
    tally: Tally<Truncation>,
    /// How often a leader's log changed.
    changes: u64,
}

/// A leader removed entries.
struct Truncation {
    node: Node,
    term: u64,
    /// The index of the first removed entry.
    from: u64,
    at: Moment,
}

/// A checker of leader append-only.
pub(crate) fn leader_append_only() -> Box<dyn Property> {
    Box::new(LeaderAppendOnly { tally: Tally::new(), changes: 0 })
}

impl Property for LeaderAppendOnly {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let (ReportContent::Appended(Entry { index: from, .. }) | ReportContent::Truncated(from)) = report.what else {
            return;
        };
        let replica = ledger.replicas.get(report.node);
        let Some(term) = replica.leads else { return };
        self.changes += 1;

        // A change at or before the end of the log overwrites or removes entries.
        if replica.log.end().is_some_and(|end| from <= end) {
            let NodeReport { node, at, .. } = *report;
            self.tally.add(None, ViolationKind::Independent, at.index, || Truncation { node, term, from, at });
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(self.tally.map(|truncation| truncation_proof(&truncation, end)), self.changes)
    }
}

fn truncation_proof(&Truncation { node, term, from, at }: &Truncation, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    let action = format!("removes entry {from} and everything after it");
    Proof {
        sentence: format!("{name} led term {term} and removed entry {from} and everything after it from its own log"),
        cited_ops: vec![
            CitedOp::known(at, name, action, "a leader must only append")
                .about([Subject::Entry(from), Subject::Term(term)]),
        ],
        nodes: vec![node],
        messages: Vec::new(),
        shape: "leader-truncates",
        consequence_of: None,
    }
}

/// Checks leader completeness.
struct LeaderCompleteness {
    /// Every election, in the order of the history.
    leaders: Vec<Elected>,
    /// By term: the highest entry reported as committed in it.
    commitments: BTreeMap<u64, Commitment>,
}

/// A node that became leader.
#[derive(Clone, Copy)]
struct Elected {
    node: Node,
    term: u64,
    at: Moment,
    /// The leader's log at that moment.
    log: LogVersion,
}

/// A node's report of a committed entry.
#[derive(Clone, Copy)]
struct Commitment {
    /// The last committed entry.
    entry: Entry,
    /// The term in which the node was when it committed the entry.
    term: u64,
    node: Node,
    at: Moment,
}

/// A checker of leader completeness.
pub(crate) fn leader_completeness() -> Box<dyn Property> {
    Box::new(LeaderCompleteness { leaders: Vec::new(), commitments: BTreeMap::new() })
}

impl Property for LeaderCompleteness {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let replica = ledger.replicas.get(report.node);
        let NodeReport { node, at, .. } = *report;
        match report.what {
            ReportContent::Leads(term) => {
                self.leaders.push(Elected { node, term, at, log: replica.log.version() });
            }
            ReportContent::Committed(index) => {
                let Some((term, entry)) = replica.term.zip(replica.log.entry(index)) else { return };
                // No commit is older than its entry, even if the node has not reported that term.
                let term = term.max(entry.term);
                let commitment = Commitment { entry, term, node, at };
                let farthest = self.commitments.entry(term).or_insert(commitment);
                if commitment.extent() > farthest.extent() {
                    *farthest = commitment;
                }
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let mut exercised = 0;
        for leader in &self.leaders {
            // The leader must have the highest entry that was committed in any earlier term.
            let earlier = self.commitments.range(..leader.term).map(|(_, commitment)| commitment);
            let Some(commitment) = earlier.max_by_key(|commitment| commitment.extent()) else { continue };
            let Some(last_index) = leader.log.end else { continue };
            exercised += 1;

            let log = &end.ledger.replicas.get(leader.node).log;
            let leaders_entry = log.entry_in(leader.log, commitment.entry.index);
            let lacks_entry = match leaders_entry {
                Some(entry) => entry.hash != commitment.entry.hash,
                None => last_index < commitment.entry.index,
            };

            if lacks_entry {
                let line = leader.at.index.max(commitment.at.index);
                tally.add(None, ViolationKind::Independent, line, || {
                    missing_entry_proof(leader, commitment, leaders_entry.is_some(), end)
                });
            }
        }
        Finding::of_safety(tally, exercised)
    }
}

impl Commitment {
    /// Orders commitments by their index. The hash breaks ties, so that the order of the reports does not matter.
    fn extent(&self) -> (u64, Reverse<u64>) {
        (self.entry.index, Reverse(self.entry.hash))
    }
}

fn missing_entry_proof(
    leader: &Elected,
    commitment: &Commitment,
    has_other_entry: bool,
    end: &HistoryEnd<'_>,
) -> Proof {
    let name = end.name(leader.node);
    let committer = end.name(commitment.node);
    let term = leader.term;
    let index = commitment.entry.index;
    let difference = if has_other_entry { "has a different log up to it" } else { "has no such entry" };
    let what = format!("reports entries up to {index} as committed");
    Proof {
        sentence: format!(
            "{committer} knew entry {index} was committed in term {}; {name}, leader of term {term}, {difference}",
            commitment.term
        ),
        cited_ops: vec![
            CitedOp::known(commitment.at, committer, what, "every later leader must have them")
                .about([Subject::Entry(index), Subject::Term(commitment.term)]),
            CitedOp::known(leader.at, name, format!("leads term {term}"), format!("its log {difference}"))
                .about([Subject::Term(term)]),
        ],
        nodes: vec![leader.node, commitment.node],
        messages: Vec::new(),
        shape: "incomplete-leader",
        consequence_of: None,
    }
}
