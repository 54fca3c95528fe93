//! Terms and votes: a node's term never falls, and it votes once in a term.
//!
//! Both hold across restarts: a node that forgets its term or its vote may help to elect a second leader. We judge
//! each node's own reports, so we find the mistake even if no second leader follows. Ongaro and Ousterhout 2014, figure
//! 2 (persistent state); the lectures, "Leader election". A pre-vote is no vote.
//!
//! In a system with several replication groups, each group has terms of its own.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};

/// Checks that terms rise.
struct RisingTerms {
    /// By node and group: its highest term, and the line that reported it.
    highest: BTreeMap<(Node, Option<String>), TermReport>,
    tally: Tally<TermDecrease>,
    /// How many reports were compared with an earlier one.
    reports: u64,
}

/// A node returned to a lower term.
struct TermDecrease {
    node: Node,
    /// The node's highest term until then.
    from: TermReport,
    /// The lower term that the node reported afterwards.
    to: TermReport,
    /// Whether the node voted in the lower term, rather than entering it.
    is_vote: bool,
}

/// A term, and the line in which a node reported it.
#[derive(Clone, Copy)]
struct TermReport {
    term: u64,
    at: Moment,
}

/// A checker of rising terms.
pub(crate) fn rising_terms() -> Box<dyn Property> {
    Box::new(RisingTerms { highest: BTreeMap::new(), tally: Tally::new(), reports: 0 })
}

impl Property for RisingTerms {
    fn reported(&mut self, _ledger: &Ledger, report: &NodeReport) {
        let (ReportContent::Term(term) | ReportContent::Voted(term, _)) = report.what else { return };
        let NodeReport { node, at, .. } = *report;
        let current = TermReport { term, at };

        let Some(highest) = self.highest.get_mut(&(node, report.group.clone())) else {
            self.highest.insert((node, report.group.clone()), current);
            return;
        };

        self.reports += 1;
        if term < highest.term {
            let is_vote = matches!(report.what, ReportContent::Voted(..));
            self.tally.add(None, ViolationKind::Independent, at.index, || TermDecrease {
                node,
                from: *highest,
                to: current,
                is_vote,
            });
        } else if term > highest.term {
            *highest = current;
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(self.tally.map(|decrease| decrease_proof(&decrease, end)), self.reports)
    }
}

fn decrease_proof(&TermDecrease { node, from, to, is_vote }: &TermDecrease, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    let shape = if is_vote { "vote-in-the-past" } else { "term-falls" };
    let present_verb = if is_vote { "votes in" } else { "is in" };
    let past_verb = if is_vote { "voted in" } else { "went back to" };

    Proof {
        sentence: format!("{name} was in term {}, but then {past_verb} term {}", from.term, to.term),
        cited_ops: vec![
            CitedOp::known(from.at, name, format!("is in term {}", from.term), "its term must never fall below this")
                .about([Subject::Term(from.term)]),
            CitedOp::known(to.at, name, format!("{present_verb} term {}", to.term), "a lower term")
                .about([Subject::Term(to.term)]),
        ],
        nodes: vec![node],
        messages: Vec::new(),
        shape,
        consequence_of: None,
    }
}

/// Checks one vote per term.
struct OneVotePerTerm {
    /// By node, term and group: the first vote, and the line that reported it.
    votes: BTreeMap<(Node, u64, Option<String>), Vote>,
    tally: Tally<TwoVotes>,
    /// How many votes were reported.
    reports: u64,
    /// Whether any node voted for another node.
    has_vote_for_other: bool,
}

/// A node voted for two candidates.
struct TwoVotes {
    node: Node,
    term: u64,
    /// The candidates, and the lines that reported the votes.
    votes: [Vote; 2],
}

/// A vote, and the line that reported it.
#[derive(Clone, Copy)]
struct Vote {
    candidate: Node,
    at: Moment,
}

/// A checker of one vote per term.
pub(crate) fn one_vote_per_term() -> Box<dyn Property> {
    Box::new(OneVotePerTerm { votes: BTreeMap::new(), tally: Tally::new(), reports: 0, has_vote_for_other: false })
}

impl Property for OneVotePerTerm {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let ReportContent::Voted(term, candidate) = report.what else { return };
        let node = report.node;
        let at = report.at;

        let first = *self.votes.entry((node, term, report.group.clone())).or_insert(Vote { candidate, at });
        self.reports += 1;
        self.has_vote_for_other |= candidate != ledger.members.first(node);
        if first.candidate != candidate {
            let votes = [first, Vote { candidate, at }];
            self.tally.add(None, ViolationKind::Independent, at.index, || TwoVotes { node, term, votes });
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        // Nodes that only report their votes for themselves can't show a second candidate.
        let exercised = if self.has_vote_for_other { self.reports.saturating_sub(1) } else { 0 };
        Finding::of_safety(self.tally.map(|votes| two_votes_proof(&votes, end)), exercised)
    }
}

fn two_votes_proof(TwoVotes { node, term, votes }: &TwoVotes, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(*node);
    let [first, second] = votes.map(|vote| end.name(vote.candidate));

    Proof {
        sentence: format!("{name} voted for {first} and for {second} in term {term}"),
        cited_ops: vec![
            cite_vote(name, *term, votes[0], "its vote for this term", end),
            cite_vote(name, *term, votes[1], "a second vote", end),
        ],
        nodes: vec![*node],
        messages: Vec::new(),
        shape: "two-votes",
        consequence_of: None,
    }
}

/// A vote as an op of a witness.
fn cite_vote(voter: &str, term: u64, vote: Vote, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
    let candidate = end.name(vote.candidate);
    CitedOp::known(vote.at, voter, format!("votes for {candidate} in term {term}"), fact)
        .about([Subject::Term(term), Subject::Node(candidate.to_owned())])
}
