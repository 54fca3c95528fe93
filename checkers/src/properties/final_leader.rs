//! One leader in the end: after the heal and the time to settle, at most one running node of each group believes that it leads.
//!
//! This is the eventual agreement of a leader elector: Cachin, Guerraoui and Rodrigues 2011, 2.6.5. It needs no terms. A claim
//! ends when its node steps down, follows another, enters a later term or exits. Many nodes report none of that, so this is
//! judged only if it is promised.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{Point, Proof};
use crate::property::{Ending, Finding, NodeReport, Property, ReportContent, listed};
use crate::steps::Subject;
use crate::tally::{Rank, Tally};
use crate::text::shortened;

const NAME: &str = "one-leader-in-the-end";
pub(super) const UNFLUSHED: &str = "a log may lack its last lines (if it can't, set `settled = true`)";
pub(super) const HIDDEN: &str = "the missing lines of a log may show that its node began or ceased to lead";

#[derive(Default)]
struct OneLeaderInTheEnd {
    /// The claims that had not ended before the final SIGTERM, by group and node.
    claims: BTreeMap<Option<String>, BTreeMap<Node, Claim>>,
    elections: u64,
    /// Whether any claim was read before that signal. Otherwise the logs are written in the end, and only their last state counts.
    is_live: bool,
}

#[derive(Clone, Copy)]
struct Claim {
    term: Option<u64>,
    at: Moment,
    life: u32,
    /// Whether it began, and whether it ended, in a line that was read after the signal.
    began_late: bool,
    ended_late: bool,
}

pub fn one_leader_in_the_end() -> Box<dyn Property> {
    Box::<OneLeaderInTheEnd>::default()
}

/// Whether settled log files show who leads in the end. That is worth reporting even if it is not promised.
pub(super) fn shows_final_leaders(ledger: &Ledger) -> bool {
    let logs = &ledger.logs;
    logs.summary.of_files && logs.summary.settled && ledger.reported.leaders
}

impl Property for OneLeaderInTheEnd {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let last_ended = match report.what {
            ReportContent::Leads(term) => return self.claimed(ledger, report, Some(term)),
            ReportContent::Claims { term } => return self.claimed(ledger, report, term),
            ReportContent::StepsDown(term) => term.unwrap_or(u64::MAX),
            ReportContent::Follows(term, leader) if leader != ledger.members.first(report.node) => term,
            ReportContent::Term(term @ 1..) | ReportContent::Voted(term @ 1.., _) => term - 1,
            ReportContent::ProcessExited { steps_down: true, .. } => {
                return self.claims.values_mut().for_each(|claims| _ = claims.remove(&report.node));
            }
            _ => return,
        };
        let Some(claims) = self.claims.get_mut(&report.group) else { return };
        let Some(claim) = claims.get_mut(&report.node).filter(|claim| claim.term <= Some(last_ended)) else { return };
        claim.ended_late = true;
        if ledger.logs.stopped.is_none() || !self.is_live {
            claims.remove(&report.node);
        }
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        if !end.promises.contains_key(NAME) && !shows_final_leaders(end.ledger) {
            return Finding::of_safety(Tally::new(), 0);
        }
        let (ledger, mut tally, mut unknown) = (end.ledger, Tally::new(), None);
        for (group, claims) in self.claims {
            let is_running = |(node, claim): &(Node, Claim)| {
                let (state, cut) = (ledger.nodes.get(*node), ledger.logs.get(*node).and_then(|log| log.last_cut));
                state.down.is_none() && state.lives == claim.life && !ledger.faulty(*node) && cut < Some(claim.at.index)
            };
            let all = Vec::from_iter(claims.into_iter().filter(is_running));
            let proven = Vec::from_iter(all.iter().copied().filter(|(node, claim)| doubt(*node, claim, end).is_none()));
            let count = |is_meant: fn(&Claim) -> bool| all.iter().filter(|(_, claim)| is_meant(claim)).count();
            if proven.len() > 1 {
                tally.add(None, Rank::First, end.last.index, || several(group.as_deref(), &proven, end));
            } else if count(|claim| !claim.began_late) > 1 || count(|claim| !claim.ended_late) > 1 {
                let why = all.iter().find_map(|(node, claim)| doubt(*node, claim, end));
                unknown = why.map(|why| format!("{}, but {why}", several(group.as_deref(), &all, end).sentence));
            }
        }
        let is_hidden = end.correct().into_iter().any(|node| ledger.logs.gaps.hides_role(node));
        let unknown = unknown.or(is_hidden.then(|| HIDDEN.to_owned()));
        end.finding_of_liveness(tally, self.elections.saturating_sub(1)).or_unknown(unknown)
    }
}

impl OneLeaderInTheEnd {
    fn claimed(&mut self, ledger: &Ledger, report: &NodeReport, term: Option<u64>) {
        self.is_live |= ledger.logs.stopped.is_none();
        let (life, claims) =
            (ledger.nodes.get(report.node).lives, self.claims.entry(report.group.clone()).or_default());
        let cut = ledger.logs.get(report.node).and_then(|log| log.last_cut);
        match claims
            .get_mut(&report.node)
            .filter(|claim| claim.life == life && !claim.ended_late && cut < Some(claim.at.index))
        {
            Some(repeated) => repeated.term = term,
            None => {
                let began_late = self.is_live && ledger.logs.stopped.is_some();
                claims.insert(report.node, Claim { term, at: report.at, life, began_late, ended_late: false });
                self.elections += 1;
            }
        }
    }
}

/// Why a claim that still stands proves nothing.
fn doubt(node: Node, claim: &Claim, end: &Ending<'_>) -> Option<&'static str> {
    let logs = &end.ledger.logs;
    let has_time = logs.stopped.is_none_or(|line| claim.at.index < line);
    let since_ns = end.ledger.service.last_heal().map_or(0, |at| at.time).max(if has_time { claim.at.time } else { 0 });
    if logs.declares_at("leader", node) && !logs.declares_at("steps-down", node) && !logs.declares_at("follows", node) {
        Some("the log has no `steps-down` pattern")
    } else if logs.get(node).is_some_and(|log| log.is_unflushed) {
        Some(UNFLUSHED)
    } else if logs.gaps.is_after(node, claim.at.index) && logs.gaps.hides_role(node) {
        Some(HIDDEN)
    } else if claim.began_late || claim.ended_late {
        Some("the leaders changed in lines that came after SIGTERM")
    } else {
        let is_recent = end.last.time.saturating_sub(since_ns) / 1_000 < end.settle_us.unwrap_or(0) / 2;
        is_recent.then_some("they had less than half of `settle` to agree")
    }
}

fn several(group: Option<&str>, claims: &[(Node, Claim)], end: &Ending<'_>) -> Proof {
    let names = listed(claims.iter().map(|(node, _)| end.name(*node).to_owned()).collect());
    let group = group.map_or(String::new(), |group| format!(" group {}", shortened(group)));
    let point = |(node, claim): &(Node, Claim)| {
        let what = claim.term.map_or("leads".to_owned(), |term| format!("leads term {term}"));
        Point::known(claim.at, end.name(*node), what, "it never steps down").about(claim.term.map(Subject::Term))
    };
    Proof {
        sentence: format!("{names} still lead{group} in the end"),
        points: claims.iter().take(3).map(point).chain([end.last_point("only one may lead now".to_owned())]).collect(),
        nodes: claims.iter().map(|(node, _)| *node).collect(),
        messages: Vec::new(),
        shape: "split-brain",
        consequence_of: None,
    }
}
