//! At most one leader per term (election safety).
//!
//! No two nodes lead the same term, nor do two incarnations of one node. If a node follows a different leader in that
//! term, that counts as a second leader too. Ongaro and Ousterhout 2014, figure 3; the lectures, "Can we guarantee
//! there is only one leader?". Leaders of different terms may exist at the same time: a former leader that wakes from a
//! pause still claims its old term. In a system with several groups, each group has terms of its own.
//!
//! Nodes' claims to lead are compared as the history is read. Followers are checked at the end, when all claims are
//! known.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::fault_free_periods::unflushed_claims_doubt;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Tally, ViolationKind};
use crate::text::shortened;

/// Checks one leader per term.
struct OneLeaderPerTerm {
    /// The first claim to each term.
    claims: BTreeMap<Term, Claim>,
    /// Further claims to each term, one per incarnation.
    rival_claims: BTreeMap<Term, Vec<Claim>>,
    /// By term and leader: the first node that reported following it.
    followed: BTreeMap<(Term, Node), (Node, Moment)>,
    /// How many reports named the leader of a term.
    leader_reports: u64,
    /// Whether a node claimed to lead without naming the term.
    lacks_terms: bool,
    tally: Tally<Conflict>,
}

/// Two claims to one term.
struct Conflict {
    term: Term,
    first: Claim,
    second: Claim,
}

/// A term of one replication group, or of the whole system.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Term {
    group: Option<String>,
    number: u64,
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}", self.number)?;
        if let Some(group) = &self.group {
            write!(f, " of group {}", shortened(group))?;
        }
        Ok(())
    }
}

/// A report by one incarnation of a node that it leads.
#[derive(Clone, Copy)]
struct Claim {
    node: Node,
    incarnation: u32,
    at: Moment,
}

/// A checker of one leader per term.
pub(crate) fn one_leader_per_term() -> Box<dyn Property> {
    Box::new(OneLeaderPerTerm {
        claims: BTreeMap::new(),
        rival_claims: BTreeMap::new(),
        followed: BTreeMap::new(),
        leader_reports: 0,
        lacks_terms: false,
        tally: Tally::new(),
    })
}

impl Property for OneLeaderPerTerm {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        match report.what {
            ReportContent::Follows(number, leader) => {
                self.followed
                    .entry((Term { group: report.group.clone(), number }, leader))
                    .or_insert((report.node, report.at));
                self.leader_reports += 1;
            }
            // A claim comes in two forms. `Leads` is the simple one: a term, in a system with one group. `Claims` is
            // the general one: it may name a group, and may lack the term.
            ReportContent::Leads(number) => self.record_claim(Term { group: None, number }, report, ledger),
            ReportContent::Claims { term: Some(number) } => {
                self.record_claim(Term { group: report.group.clone(), number }, report, ledger);
            }
            ReportContent::Claims { term: None } => self.lacks_terms = true,
            _ => {}
        }
    }

    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut followed = std::mem::take(&mut self.followed);

        // Following a node that claimed the term adds nothing: if that is a second claim, it is a violation already.
        followed.retain(|(term, leader), _| !self.has_claimed(term, *leader, end.ledger));

        let mut leaders = BTreeMap::new();
        for (term, claim) in &self.claims {
            leaders.insert(term.clone(), LeaderView { leader: claim.node, reporter: claim.node, at: claim.at });
        }

        let mut tally = self.tally.map(|conflict| conflict.into_proof(end));
        for ((term, leader), (reporter, at)) in followed {
            let view = LeaderView { leader, reporter, at };
            // If no node claims the term, it belongs to the lowest node that others follow.
            let accepted = *leaders.entry(term.clone()).or_insert(view);
            if end.ledger.members.first(accepted.leader) != leader {
                tally
                    .add(None, ViolationKind::Independent, at.index, || wrong_leader_proof(&term, accepted, view, end));
            }
        }

        // The first report of a group has nothing to contradict, so it does not test the property.
        let groups = BTreeSet::from_iter(leaders.keys().map(|term| &term.group));
        let exercised = self.leader_reports.saturating_sub(groups.len() as u64);
        let unknown = (self.leader_reports == 0 && self.lacks_terms).then_some(
            "the claims to lead name no terms (put <term> in the `leader` pattern, or add a `term` pattern)",
        );
        Finding::of_safety(tally, exercised)
            .unknown_if_held(unknown.map(str::to_owned))
            .untested_if_held(unflushed_claims_doubt(end.processes, 0, end))
    }
}

impl OneLeaderPerTerm {
    /// Records a claim, and a violation if another node or incarnation claimed the term first.
    fn record_claim(&mut self, term: Term, report: &NodeReport, ledger: &Ledger) {
        // A new incarnation begins when temblor restarts the node, or when its program logs a start of its own.
        let state = ledger.nodes.get(report.node);
        let claim = Claim {
            node: report.node,
            incarnation: state.incarnations.saturating_add(state.program_starts),
            at: report.at,
        };

        // A node may claim a term again after a restart if nobody can have seen its first claim.
        let first = self.claims.entry(term.clone()).or_insert(claim);
        if first.node == claim.node && is_unobserved(first, ledger) {
            *first = claim;
        }
        let first = *first;

        if first.is_same_incarnation(&claim) {
            // Count the first claim itself, but not its repetitions, which test nothing.
            if first.at == claim.at {
                self.leader_reports += 1;
            }
            return;
        }

        // Each rival is one violation, however often it repeats its claim.
        self.leader_reports += 1;
        let rivals = self.rival_claims.entry(term.clone()).or_default();
        if !rivals.iter().any(|rival| rival.is_same_incarnation(&claim)) {
            rivals.push(claim);
            self.tally.add(None, ViolationKind::Independent, claim.at.index, || Conflict {
                term,
                first,
                second: claim,
            });
        }
    }

    /// Whether a node with the name of `leader` claimed the term. A replacement node reuses a name, and followers know
    /// only names, so `members.first` maps each node to the first that had its name.
    fn has_claimed(&self, term: &Term, leader: Node, ledger: &Ledger) -> bool {
        let rivals = self.rival_claims.get(term).into_iter().flatten();
        self.claims.get(term).into_iter().chain(rivals).any(|claim| ledger.members.first(claim.node) == leader)
    }
}

/// Whether no peer or client can have relied on a claim: the node is the only member, and a fault ended that
/// incarnation before it was ready. A lone node needs no votes, so it may claim a term before it has synced it.
fn is_unobserved(claim: &Claim, ledger: &Ledger) -> bool {
    ledger.nodes.get(claim.node).unready_incarnations.contains(&claim.incarnation)
        && ledger.members.is_alone(claim.node)
}

/// A node's view of the leader of a term.
#[derive(Clone, Copy)]
struct LeaderView {
    leader: Node,
    /// The leader itself, or a follower.
    reporter: Node,
    at: Moment,
}

impl LeaderView {
    /// The report of this view, as an op of a witness.
    fn cited_op(&self, term: &Term, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
        let leader = end.name(self.leader);
        let what =
            if self.reporter == self.leader { format!("leads {term}") } else { format!("follows {leader} in {term}") };
        CitedOp::known(self.at, end.name(self.reporter), what, fact)
            .about([Subject::Term(term.number), Subject::Node(leader.to_owned())])
    }
}

impl Claim {
    /// This claim as an op of a witness.
    fn cited_op(&self, term: &Term, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
        CitedOp::known(self.at, end.name(self.node), format!("leads {term}"), fact).about([Subject::Term(term.number)])
    }

    /// Whether both claims come from the same incarnation.
    fn is_same_incarnation(&self, other: &Claim) -> bool {
        (self.node, self.incarnation) == (other.node, other.incarnation)
    }
}

/// Proves that a node followed a different node than the accepted leader of the term.
fn wrong_leader_proof(term: &Term, accepted: LeaderView, other: LeaderView, end: &HistoryEnd<'_>) -> Proof {
    let leader = end.name(accepted.leader);
    let rival = end.name(other.leader);
    let follower = end.name(other.reporter);
    let sentence = if accepted.reporter == accepted.leader {
        format!("{leader} led {term}, but {follower} followed {rival} in that term")
    } else {
        format!("in {term} {} followed {leader}, but {follower} followed {rival}", end.name(accepted.reporter))
    };

    Proof {
        sentence,
        cited_ops: vec![
            accepted.cited_op(term, "the leader of the term", end),
            other.cited_op(term, "a second leader", end),
        ],
        nodes: vec![other.reporter, accepted.leader],
        messages: Vec::new(),
        shape: "two-leaders",
        consequence_of: None,
    }
}

impl Conflict {
    /// Proves that two nodes, or two incarnations of one node, led the same term.
    fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
        let Conflict { term, first, second } = self;

        // The order of the two claims in the history is random, so the sentence names the lower node first.
        let lower = end.name(first.node.min(second.node));
        let higher = end.name(first.node.max(second.node));
        let sentence = if lower == higher {
            format!("{lower} led {term} both before and after a restart")
        } else {
            format!("{lower} and {higher} both led {term}")
        };

        Proof {
            sentence,
            cited_ops: vec![
                first.cited_op(&term, "the first to claim the term", end),
                second.cited_op(&term, "the term already has a leader", end),
            ],
            nodes: vec![second.node, first.node],
            messages: Vec::new(),
            shape: "two-leaders",
            consequence_of: None,
        }
    }
}
