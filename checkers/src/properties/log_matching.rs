//! Log matching: if two logs have an entry with the same index and term, they are identical up to it.
//!
//! Each reported entry has a hash of all entries up to it, so two reports prove that two prefixes differ. A snapshot
//! counts as a prefix too. Ongaro and Ousterhout 2014, figure 3 and section 5.3.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::replicated_log::Entry;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// Checks log matching.
struct LogMatching {
    /// By index and term: the first reported hash.
    first_reports: BTreeMap<(u64, u64), HashReport>,
    /// Different hashes for the same index and term, each once.
    conflicting: BTreeMap<(u64, u64), Vec<u64>>,
    /// The violations: an index, a term, and two reports with different hashes for them.
    tally: Tally<(u64, u64, [HashReport; 2])>,
    /// How often a node reported an entry that another node already had.
    compared: u64,
}

/// A node's report of the hash of a prefix.
#[derive(Clone, Copy)]
struct HashReport {
    hash: u64,
    node: Node,
    at: Moment,
}

/// A checker of log matching.
pub(crate) fn log_matching() -> Box<dyn Property> {
    Box::new(LogMatching {
        first_reports: BTreeMap::new(),
        conflicting: BTreeMap::new(),
        tally: Tally::new(),
        compared: 0,
    })
}

impl Property for LogMatching {
    fn reported(&mut self, _ledger: &Ledger, report: &NodeReport) {
        let (ReportContent::Appended(Entry { index, term, hash })
        | ReportContent::Snapshot(Entry { index, term, hash })) = report.what
        else {
            return;
        };
        let hash_report = HashReport { hash, node: report.node, at: report.at };
        let first = *self.first_reports.entry((index, term)).or_insert(hash_report);
        if first.node != hash_report.node {
            self.compared += 1;
        }
        if first.hash == hash {
            return;
        }
        let conflicting = self.conflicting.entry((index, term)).or_default();
        if !conflicting.contains(&hash) {
            conflicting.push(hash);
            self.tally
                .add(None, ViolationKind::Independent, hash_report.at.index, || (index, term, [first, hash_report]));
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(
            self.tally.map(|(index, term, hash_reports)| conflict_proof(index, term, hash_reports, end)),
            self.compared,
        )
    }
}

fn conflict_proof(index: u64, term: u64, hash_reports: [HashReport; 2], end: &HistoryEnd<'_>) -> Proof {
    let [first, second] = hash_reports.map(|hash_report| end.name(hash_report.node));
    let cited_op = |hash_report: HashReport, fact: &str| {
        let what = format!("has entry {index} of term {term}, hash {:016x}", hash_report.hash);
        CitedOp::known(hash_report.at, end.name(hash_report.node), what, fact)
            .about([Subject::Entry(index), Subject::Term(term)])
    };
    let sentence = match first == second {
        true => format!("{first} had two different logs up to entry {index} of term {term}"),
        false => format!("{first} and {second} both have entry {index} of term {term}, but their logs up to it differ"),
    };
    Proof {
        sentence,
        cited_ops: vec![
            cited_op(hash_reports[0], "the log up to this entry"),
            cited_op(hash_reports[1], "a different log up to this entry"),
        ],
        nodes: vec![hash_reports[1].node, hash_reports[0].node],
        messages: Vec::new(),
        shape: "logs-differ",
        consequence_of: None,
    }
}
