//! All follow the leader: in the end, every running node accepts the last leader of its group.
//!
//! This is the eventual agreement of a leader elector, seen from the followers' side: Cachin, Guerraoui and Rodrigues
//! 2011, 2.6.5. Many nodes don't report whom they follow, so this is judged only if it is promised. If the run ends
//! with a demand, agreement at any time during the demand will do, since the next election may have begun by its end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::final_leader::{ROLE_IN_MISSING_LINES, UNFLUSHED_LOG};
use crate::ledger::faults::Moment;
use crate::ledger::tenures::{Following, Tenure};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::ViolationKind;
use crate::text::shortened;

const NAME: &str = "all-follow-the-leader";
const FOLLOWS: &str = "follows";

struct AllFollowTheLeader;

/// Who leads and who follows in one group at the end of the run.
#[derive(Default)]
struct Group<'a> {
    /// The periods in which a node led, as far as they reach into the final lines.
    tenures: Vec<&'a Tenure>,
    /// The periods in which a node followed a leader, as far as they reach into the final lines.
    followings: Vec<&'a Following>,
    /// The nodes that have ever led or followed in the group.
    participants: BTreeSet<Node>,
}

/// A checker that all nodes follow the last leader.
pub(crate) fn all_follow_the_leader() -> Box<dyn Property> {
    Box::new(AllFollowTheLeader)
}

impl Property for AllFollowTheLeader {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut finding = Finding::empty();
        if !end.promises.contains_key(NAME) {
            return finding;
        }

        let final_range = final_lines(end);
        let groups = collect_groups(*final_range.start(), end);
        for (group_name, group) in &groups {
            let nodes = group.running_nodes(groups.len(), end);
            if let Some(node) = nodes.iter().find(|node| end.ledger.is_buffered(**node)) {
                let why = format!("{} buffers its log, so nothing shows whom it follows in the end", end.name(*node));
                finding = finding.untested_if_held(Some(why));
                continue;
            }

            finding.exercised += nodes.len().saturating_sub(1) as u64;
            if !group.candidate_lines(&final_range).any(|line| group.agrees_at(line, &nodes, end)) {
                finding = group.report_stragglers(*group_name, &nodes, &final_range, finding, end);
            }
        }

        // A node that can report its leader, but never took part in any group, has not been checked.
        let mut followers = end.processes.iter().filter(|node| end.ledger.logs.declares_at(FOLLOWS, **node));
        let outsider = followers
            .find(|node| is_running(**node, end) && groups.values().all(|group| !group.participants.contains(node)));
        let finding =
            finding.unknown_if_held(outsider.map(|node| format!("{} follows nobody in any group", end.name(*node))));

        // Rebuild the finding as one of liveness, which doubts violations if the run was too slow or cut short.
        let Finding { tally, exercised, unknown, untested, .. } = finding;
        end.finding_of_liveness(tally, exercised).unknown_if_held(unknown).untested_if_held(untested)
    }
}

/// The lines in which the nodes must agree at some point: those of the demand, or else the last one before the final
/// SIGTERM.
fn final_lines(end: &HistoryEnd<'_>) -> RangeInclusive<u64> {
    let logs = &end.ledger.logs;
    let last = logs.stopped.unwrap_or(end.last.index);
    logs.monitor.as_ref().and_then(|monitor| monitor.demand).map_or(last, |demand| demand.began.index)..=last
}

/// By group: the tenures and followings that last beyond this line.
fn collect_groups<'a>(line: u64, end: &HistoryEnd<'a>) -> BTreeMap<Option<&'a str>, Group<'a>> {
    let tenures = &end.ledger.tenures;
    let lasts_beyond_line = |ended: Option<Moment>| ended.is_none_or(|at| at.index > line);

    let mut groups: BTreeMap<Option<&str>, Group<'_>> = BTreeMap::new();
    for tenure in &tenures.all {
        let group = groups.entry(tenure.group.as_deref()).or_default();
        group.participants.insert(tenure.node);
        if lasts_beyond_line(tenure.ended) {
            group.tenures.push(tenure);
        }
    }
    // The nodes of a role that elects nobody, such as proxies, follow the only leader that there is.
    let only_group = if groups.len() == 1 { groups.keys().next().copied() } else { None };
    for following in &tenures.followings {
        let group = groups.entry(only_group.unwrap_or(following.group.as_deref())).or_default();
        group.participants.insert(following.node);
        if lasts_beyond_line(following.ended) {
            group.followings.push(following);
        }
    }
    groups
}

impl<'a> Group<'a> {
    /// The correct nodes that have to know the leader. If there are several groups, a node need not be in each.
    fn running_nodes(&self, group_count: usize, end: &HistoryEnd<'_>) -> Vec<Node> {
        let ledger = end.ledger;
        let roles = BTreeSet::from_iter(self.participants.iter().map(|node| ledger.members.role(*node)));
        let is_in_group = |node: Node| {
            let is_expected = roles.contains(&ledger.members.role(node)) || ledger.logs.declares_at(FOLLOWS, node);
            self.participants.contains(&node) || group_count == 1 && is_expected
        };
        end.processes.iter().copied().filter(|node| is_in_group(*node) && is_running(*node, end)).collect()
    }

    /// The lines at which agreement may begin: the first and the last of `lines`, and those at which a tenure or a
    /// following begins, or a tenure ends.
    fn candidate_lines(&self, lines: &RangeInclusive<u64>) -> impl Iterator<Item = u64> {
        let claims = self.tenures.iter().map(|tenure| tenure.began.index);
        let beginnings = claims.chain(self.followings.iter().map(|following| following.began.index));
        let ends = self.tenures.iter().filter_map(|tenure| Some(tenure.ended?.index - 1));
        beginnings.chain(ends).filter(|line| lines.contains(line)).chain([*lines.start(), *lines.end()])
    }

    /// Whether, at this line, one of these nodes leads and all others follow it.
    fn agrees_at(&self, line: u64, nodes: &[Node], end: &HistoryEnd<'_>) -> bool {
        self.leader_at(line, nodes)
            .is_some_and(|leader| nodes.iter().all(|node| self.accepts(*node, leader, line, end)))
    }

    /// Of these nodes, the leader with the highest term, or else with the latest election.
    fn leader_at(&self, line: u64, nodes: &[Node]) -> Option<&'a Tenure> {
        let leaders = self.tenures.iter().filter(|tenure| covers(tenure.began, tenure.ended, line));
        leaders
            .filter(|tenure| nodes.contains(&tenure.node))
            .max_by_key(|tenure| (tenure.term, tenure.began.index))
            .copied()
    }

    /// The node's report of whom it follows that is in force at this line.
    fn following_at(&self, node: Node, line: u64) -> Option<&'a Following> {
        self.followings
            .iter()
            .find(|following| following.node == node && covers(following.began, following.ended, line))
            .copied()
    }

    /// Whether `node` is the leader, or follows it at this line in a term that is not older than the leader's.
    fn accepts(&self, node: Node, leader: &Tenure, line: u64, end: &HistoryEnd<'_>) -> bool {
        let follows_leader = |following: &Following| {
            let is_older_term = following.term.zip(leader.term).is_some_and(|(followed, led)| followed < led);
            following.leader == Some(end.ledger.members.first(leader.node)) && !is_older_term
        };
        node == leader.node || self.following_at(node, line).is_some_and(follows_leader)
    }

    /// Reports the nodes that don't follow the leader. Of the leaders in `lines`, it takes the one that they had the
    /// most time to learn of, at its last line.
    fn report_stragglers(
        &self,
        group: Option<&str>,
        nodes: &[Node],
        lines: &RangeInclusive<u64>,
        mut finding: Finding,
        end: &HistoryEnd<'_>,
    ) -> Finding {
        let tenure_ends =
            self.tenures.iter().map(|tenure| tenure.ended.map_or(u64::MAX, |at| at.index - 1).min(*lines.end()));
        let leaders = tenure_ends.filter_map(|line| Some((self.leader_at(line, nodes)?, line)));
        let Some((leader, line)) = leaders.max_by_key(|(leader, _)| time_to_learn_ns(leader, end)) else {
            return finding.unknown_if_held(Some("no node leads in the end, so there is none to follow"));
        };

        for &node in nodes.iter().filter(|node| !self.accepts(**node, leader, line, end)) {
            let proof = straggler_proof(node, self.following_at(node, line), leader, group, end);
            match straggler_doubt(node, leader, end) {
                Some(why) => finding = finding.unknown_if_held(Some(format!("{}, but {why}", proof.sentence))),
                None => finding.tally.add(None, ViolationKind::Independent, end.last.index, || proof),
            }
        }
        finding
    }
}

/// How long a node has led since the heal.
fn time_to_learn_ns(leader: &Tenure, end: &HistoryEnd<'_>) -> u64 {
    let since_ns = leader.began.time.max(end.ledger.service.last_heal().map_or(0, |heal| heal.time));
    leader.ended_ns().min(end.last.time).saturating_sub(since_ns)
}

fn is_running(node: Node, end: &HistoryEnd<'_>) -> bool {
    !end.ledger.faulty(node) && end.ledger.nodes.get(node).down.is_none()
}

/// Whether `line` lies in the period from `began` to `ended`.
fn covers(began: Moment, ended: Option<Moment>, line: u64) -> bool {
    began.index <= line && ended.is_none_or(|ended| line < ended.index)
}

/// Why it proves nothing that a node does not follow this leader; `None` if it is a violation.
fn straggler_doubt(node: Node, leader: &Tenure, end: &HistoryEnd<'_>) -> Option<String> {
    let logs = &end.ledger.logs;
    let is_recent = time_to_learn_ns(leader, end) / 1_000 < end.settle_us.unwrap_or(0) / 2;

    let why = if logs.declares_at("leader", node) && !logs.declares_at(FOLLOWS, node) {
        "the log has no `follows` pattern"
    } else if [node, leader.node].iter().any(|node| logs.get(*node).is_some_and(|log| log.is_unflushed)) {
        UNFLUSHED_LOG
    } else if logs.gaps.hides_role(node) || logs.gaps.hides_role(leader.node) {
        ROLE_IN_MISSING_LINES
    } else if is_recent {
        "it had less than half of `settle` to learn that"
    } else {
        return logs.unknown_name("leader");
    };
    Some(why.to_owned())
}

/// Explains that `node` does not follow the last leader. `following` is its last report, if it has one.
fn straggler_proof(
    node: Node,
    following: Option<&Following>,
    leader: &Tenure,
    group: Option<&str>,
    end: &HistoryEnd<'_>,
) -> Proof {
    let name = end.name(node);
    let in_term = |term: Option<u64>| term.map_or(String::new(), |term| format!(" in term {term}"));
    let view = match following.and_then(|following| Some((following.leader?, following.term))) {
        Some((followed, term)) => format!("still follows {}{}", end.name(followed), in_term(term)),
        None => "follows nobody".to_owned(),
    };
    let group = group.map_or(String::new(), |group| format!(" group {}", shortened(group)));

    let mut facts = vec![(leader.began.index, "the last leader")];
    facts.extend(following.map(|following| (following.began.index, "it never learns of another leader")));
    facts.sort_unstable();
    let cited_ops = facts.into_iter().map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact));
    let last = end.cite_end(format!("{name} must follow the leader now")).about(end.listed_nodes([node]));
    Proof {
        sentence: format!(
            "{} leads{group}{} in the end, but {name} {view}",
            end.name(leader.node),
            in_term(leader.term)
        ),
        cited_ops: cited_ops.chain([last]).collect(),
        nodes: vec![node, leader.node],
        messages: Vec::new(),
        shape: "straggler",
        consequence_of: None,
    }
}
