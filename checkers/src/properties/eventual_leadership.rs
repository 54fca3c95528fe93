//! Eventual leadership: in the end, some running node leads.
//!
//! This is the accuracy of an eventual leader elector, seen from the leader's side: Cachin, Guerraoui and Rodrigues 2011, 2.6.5.
//! No system can promise a leader at every moment, so we judge this at the `drained` line: all faults are healed, and there is a
//! leader or the bound of the model has passed. A node leads if its current life has claimed a term and has neither
//! stepped down nor entered a later one.
//!
//! Most systems have no leader, so this is judged only if it is promised.

use std::collections::{BTreeMap, BTreeSet};

use super::final_leader::{HIDDEN, UNFLUSHED, shows_final_leaders};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{Point, Proof};
use crate::property::{Ending, Finding, NodeReport, Property, ReportContent, listed};
use crate::steps::Subject;
use crate::tally::{Rank, Tally};

/// Its name.
const NAME: &str = "eventual-leadership";

/// Judges eventual leadership.
#[derive(Default)]
struct EventualLeadership {
    /// The last claim to leadership.
    claim: Option<TermReport>,
    /// The highest term that any node entered.
    term: Option<TermReport>,
    /// The nodes whose current life has claimed to lead a group, or a term that it did not name.
    claimants: BTreeSet<(Node, Option<String>)>,
    /// Whether a node stepped down after the final SIGTERM, which may have been its reason.
    has_resigned: bool,
    /// The nodes that led when they got it.
    led_until_stop: BTreeSet<Node>,
    /// By node: the line of its latest claim.
    claimed: BTreeMap<Node, u64>,
    /// The roles whose nodes have claimed to lead.
    electing: BTreeSet<usize>,
}

/// A node's report of a term.
#[derive(Clone, Copy)]
struct TermReport {
    term: u64,
    node: Node,
    at: Moment,
}

/// A checker of eventual leadership.
pub fn eventual_leadership() -> Box<dyn Property> {
    Box::new(EventualLeadership::default())
}

impl Property for EventualLeadership {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let (node, at) = (report.node, report.at);
        if let ReportContent::Leads(_) | ReportContent::Claims { .. } = report.what {
            self.electing.insert(ledger.members.role(node));
            self.claimed.insert(node, at.index);
        }
        if let (Some(stopped), ReportContent::StepsDown(_) | ReportContent::Follows(..)) =
            (ledger.logs.stopped, &report.what)
            && self.leads(ledger, node)
        {
            self.has_resigned = true;
            self.led_until_stop.extend(self.claimed.get(&node).filter(|line| **line < stopped).map(|_| node));
        }
        match report.what {
            ReportContent::Leads(term) => self.claim = Some(TermReport { term, node, at }),
            ReportContent::Term(term) if self.term.is_none_or(|highest| highest.term < term) => {
                self.term = Some(TermReport { term, node, at });
            }
            ReportContent::Claims { .. } => drop(self.claimants.insert((node, report.group.clone()))),
            ReportContent::StepsDown(_) | ReportContent::Follows(..) if !matches!(report.what, ReportContent::Follows(_, leader) if leader == node) =>
            {
                self.claimants.remove(&(node, report.group.clone()));
            }
            ReportContent::Exited(..) => self.claimants.retain(|(claimant, _)| *claimant != node),
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let mut tally = Tally::new();
        if !end.promises.contains_key(NAME) && !shows_final_leaders(end.ledger) {
            let unknown = Some("this system does not promise to elect leaders".to_owned());
            return Finding::of_safety(tally, 0).or_unknown(unknown);
        }
        let members = &end.ledger.members;
        // Each role that elects needs a leader of its own. If none has shown that it does, any leader will do.
        let correct = |role: Option<usize>| {
            let counts = |node: &Node| !end.ledger.faulty(*node) && role.is_none_or(|role| members.role(*node) == role);
            Vec::from_iter(end.processes.iter().copied().filter(counts))
        };

        for role in self.electing.iter().copied().map(Some).chain(self.electing.is_empty().then_some(None)) {
            let correct = correct(role);
            if !correct.is_empty()
                && !correct.iter().any(|node| self.leads(end.ledger, *node) || self.led_until_stop.contains(node))
            {
                tally.add(None, Rank::First, end.last.index, || leaderless(&self, &correct, end));
            }
        }
        let mut finding = end.finding_of_liveness(tally, correct(None).len() as u64);
        let is_unflushed =
            correct(None).iter().any(|node| end.ledger.logs.get(*node).is_some_and(|log| log.is_unflushed));
        let doubt = self
            .has_resigned
            .then_some("the last leader may have stepped down because it was stopped")
            .or(is_unflushed.then_some(UNFLUSHED));
        let (hidden, shown): (Vec<Node>, Vec<Node>) =
            correct(None).into_iter().partition(|node| end.ledger.logs.gaps.hides_role(*node));
        if !hidden.is_empty() && !shown.iter().any(|node| self.leads(end.ledger, *node)) {
            finding = finding.or_unknown(Some(HIDDEN.to_owned())).or_doubt(Some(HIDDEN));
        }
        finding.or_doubt(doubt)
    }
}

impl EventualLeadership {
    fn leads(&self, ledger: &Ledger, node: Node) -> bool {
        ledger.nodes.get(node).down.is_none() && ledger.replicas.get(node).leads.is_some()
            || self.claimants.iter().any(|(claimant, _)| *claimant == node)
    }
}

fn leaderless(seen: &EventualLeadership, correct: &[Node], end: &Ending<'_>) -> Proof {
    let names = listed(correct.iter().map(|node| end.name(*node).to_owned()).collect());
    let are = if correct.len() == 1 { "is" } else { "are" };
    let step = |report: TermReport, verb: &str, fact: &str| {
        Point::known(report.at, end.name(report.node), format!("{verb} term {}", report.term), fact)
            .about([Subject::Term(report.term)])
    };
    let led = seen.claim.map(|claim| step(claim, "leads", "the last leader, but it no longer leads"));
    let later = seen.term.filter(|term| seen.claim.is_none_or(|claim| claim.term < term.term));
    let stood = later.map(|term| step(term, "is in", "the last election, which nobody won"));
    let role = end.ledger.members.roles.get(end.ledger.members.role(correct[0])).and_then(|role| role.name.as_ref());
    let sentence = match (role.filter(|_| !seen.electing.is_empty()), &led) {
        (Some(role), _) => format!("no {role} node leads any more, though {names} {are} up"),
        (None, None) if seen.claimed.is_empty() => format!("no node ever led, though {names} {are} up"),
        (None, _) => format!("no node leads any more, though {names} {are} up"),
    };
    let last = end.last_point("no node that is up leads".to_owned()).about(end.listed_nodes(correct.iter().copied()));
    Proof {
        sentence,
        points: led.into_iter().chain(stood).chain([last]).collect(),
        nodes: correct.to_vec(),
        messages: Vec::new(),
        shape: "leaderless",
        consequence_of: None,
    }
}
