//! At most one leader per term (election safety).
//!
//! No two nodes lead the same term, nor do two lives of one node. If a node follows a different leader in that term, that
//! counts as a second leader too. Ongaro and Ousterhout 2014, figure 3; the lectures, "Can we guarantee there is only one
//! leader?". Leaders of different terms may exist at the same time: a former leader that wakes from a pause still claims its
//! old term. In a system with several groups, each group has terms of its own.

use std::collections::BTreeMap;
use std::fmt;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{Point, Proof};
use crate::property::{Ending, Finding, NodeReport, Property, ReportContent};
use crate::steps::Subject;
use crate::tally::{Rank, Tally};
use crate::text::shortened;

/// Judges one leader per term.
struct OneLeaderPerTerm {
    /// The first claim to each term.
    claims: BTreeMap<Term, Claim>,
    /// Further claims to each term, one per life.
    others: BTreeMap<Term, Vec<Claim>>,
    /// By term and leader: the first node that reported following it.
    followed: BTreeMap<(Term, Node), (Node, Moment)>,
    /// How many reports named the leader of a term.
    indications: u64,
    /// Whether a node claimed to lead without naming the term.
    lacks_terms: bool,
    tally: Tally<(Term, Claim, Claim)>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Term {
    group: Option<String>,
    number: u64,
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}", self.number)?;
        self.group.iter().try_for_each(|group| write!(f, " of group {}", shortened(group)))
    }
}

#[derive(Clone, Copy)]
struct Claim {
    node: Node,
    life: u32,
    at: Moment,
}

/// A checker of one leader per term.
pub fn one_leader_per_term() -> Box<dyn Property> {
    let (claims, others, followed) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    Box::new(OneLeaderPerTerm { claims, others, followed, indications: 0, lacks_terms: false, tally: Tally::new() })
}

impl Property for OneLeaderPerTerm {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let state = ledger.nodes.get(report.node);
        let claim =
            || Claim { node: report.node, life: state.lives.saturating_add(state.program_starts), at: report.at };
        match report.what {
            ReportContent::Follows(number, leader) => {
                self.followed
                    .entry((Term { group: report.group.clone(), number }, leader))
                    .or_insert((report.node, report.at));
                self.indications += 1;
            }
            ReportContent::Leads(number) => self.claimed(Term { group: None, number }, claim(), ledger),
            ReportContent::Claims { term: Some(number) } => {
                self.claimed(Term { group: report.group.clone(), number }, claim(), ledger);
            }
            ReportContent::Claims { term: None } => self.lacks_terms = true,
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let OneLeaderPerTerm { claims, others, mut followed, indications, lacks_terms, tally } = *self;
        // A follower knows only the name of its leader.
        let first = |node| end.ledger.members.first(node);
        let claimed = |term: &Term, node: Node| {
            let also = others.get(term).into_iter().flatten();
            claims.get(term).into_iter().chain(also).any(|claim| first(claim.node) == node)
        };
        followed.retain(|(term, leader), _| !claimed(term, *leader));
        let mut tally = tally.map(|(term, first, second)| two_leaders(&term, [first, second], end));
        let of_claim =
            |(term, claim): (&Term, &Claim)| (term.clone(), View { leader: claim.node, by: claim.node, at: claim.at });
        let mut owners: BTreeMap<Term, View> = claims.iter().map(of_claim).collect();
        for ((term, leader), (by, at)) in followed {
            let view = View { leader, by, at };
            // If no node claims the term, it belongs to the lowest node that others follow.
            let owner = *owners.entry(term.clone()).or_insert(view);
            if first(owner.leader) != leader {
                tally.add(None, Rank::First, at.index, || strayed(&term, [owner, view], end));
            }
        }
        let unknown = (indications == 0 && lacks_terms).then_some(
            "the claims to lead name no terms (put <term> in the `leader` pattern, or add a `term` pattern)",
        );
        Finding::of_safety(tally, indications.saturating_sub(1)).or_unknown(unknown.map(str::to_owned))
    }
}

impl OneLeaderPerTerm {
    fn claimed(&mut self, term: Term, claim: Claim, ledger: &Ledger) {
        let first = self.claims.entry(term.clone()).or_insert(claim);
        if first.node == claim.node && is_unobserved(first, ledger) {
            *first = claim;
        }
        let first = *first;
        if first.is_of(&claim) {
            // A repeated claim checks nothing.
            self.indications += u64::from(first.at == claim.at);
            return;
        }
        self.indications += 1;
        let others = self.others.entry(term.clone()).or_default();
        if !others.iter().any(|other| other.is_of(&claim)) {
            others.push(claim);
            self.tally.add(None, Rank::First, claim.at.index, || (term, first, claim));
        }
    }
}

/// Whether no peer or client can have relied on a claim. A lone node needs no votes, so it may claim a term before it has synced it.
fn is_unobserved(claim: &Claim, ledger: &Ledger) -> bool {
    ledger.nodes.get(claim.node).unready_lives.contains(&claim.life) && ledger.members.is_alone(claim.node)
}

/// A node's view of the leader of a term.
#[derive(Clone, Copy)]
struct View {
    leader: Node,
    /// The leader itself, or a follower.
    by: Node,
    at: Moment,
}

impl Claim {
    /// Whether both claims come from the same life.
    fn is_of(&self, other: &Claim) -> bool {
        (self.node, self.life) == (other.node, other.life)
    }
}

/// A node follows a different node than the leader of the term.
fn strayed(term: &Term, [owner, other]: [View; 2], end: &Ending<'_>) -> Proof {
    let step = |view: View, fact: &str| {
        let what = match view.by == view.leader {
            true => format!("leads {term}"),
            false => format!("follows {} in {term}", end.name(view.leader)),
        };
        Point::known(view.at, end.name(view.by), what, fact)
            .about([Subject::Term(term.number), Subject::Node(end.name(view.leader).to_owned())])
    };
    let (first, second, who) = (end.name(owner.leader), end.name(other.leader), end.name(other.by));
    let sentence = match owner.by == owner.leader {
        true => format!("{first} led {term}, but {who} followed {second} in that term"),
        false => format!("in {term} {} followed {first}, but {who} followed {second}", end.name(owner.by)),
    };
    Proof {
        sentence,
        points: vec![step(owner, "the leader of the term"), step(other, "a second leader")],
        nodes: vec![other.by, owner.leader],
        messages: Vec::new(),
        shape: "two-leaders",
        consequence_of: None,
    }
}

fn two_leaders(term: &Term, claims: [Claim; 2], end: &Ending<'_>) -> Proof {
    let mut nodes = claims.map(|claim| claim.node);
    // The order of the two claims in the file is random.
    nodes.sort();
    let [first, second] = nodes.map(|node| end.name(node));
    let sentence = match first == second {
        true => format!("{first} led {term} both before and after a restart"),
        false => format!("{first} and {second} both led {term}"),
    };
    let fact = ["the first to claim the term", "the term already has a leader"];
    let step = |at: usize| {
        Point::known(claims[at].at, end.name(claims[at].node), format!("leads {term}"), fact[at])
            .about([Subject::Term(term.number)])
    };
    Proof {
        sentence,
        points: vec![step(0), step(1)],
        nodes: vec![claims[1].node, claims[0].node],
        messages: Vec::new(),
        shape: "two-leaders",
        consequence_of: None,
    }
}
