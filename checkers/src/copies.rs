//! Compares the nodes' own copies of replicated data, for the property `replicas-agree`.
//!
//! In each round, a user's command runs on each node and prints a [`PartCopy`] for each part, such as a shard, that the
//! node holds. A run repeats rounds until its [`Comparison`] is decided, and records the lines. The checker then builds
//! the same comparison from the history.
//!
//! Replicas may lag, so a difference counts only if it lasts for a whole window: the latest rounds that cover the
//! configured time to agree. A node that a disk fault allows to stop working is excused, and all others count as
//! correct.

mod difference;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use difference::DifferencePath;
pub(crate) use rules::{Disagreement, DisagreementKind, differing_fields};

/// The name of the property.
pub const PROPERTY: &str = "replicas-agree";
/// The `f` of a node's op whose value is a [`PartCopy`]. A value with only `part` says that the node no longer holds
/// that part.
pub const COPY: &str = "copy";
/// The `f` of the nemesis's op that ends a round. Its value is a [`RoundEnd`].
pub const ROUND: &str = "compare";
/// The `f` of the nemesis's op after the last round of an occasion. Its value is a [`ComparisonEnd`].
pub const END: &str = "compared";
/// The most parts of one node, and the most rounds of one comparison.
pub const PARTS_MAX: usize = 1_000;
pub(crate) const ROUNDS_MAX: usize = 1_000;

/// The fewest rounds that can show a lasting difference.
const ROUNDS_MIN: usize = 3;

/// A node's copy of one part, such as `{"part":"shard-1","position":42,"members":["n1","n2"],"state":{"rows":7}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartCopy {
    /// The name of the part.
    pub part: String,
    /// How far the node has got in the part's log; null if that is unknown. Only integers have an order.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub position: Value,
    /// The nodes that should hold the part, in this node's view.
    pub members: BTreeSet<String>,
    /// What has to be equal on all members. If it is an object, each of its fields is compared.
    pub state: Value,
}

/// All copies of one node, by their parts.
pub type Parts = BTreeMap<String, PartCopy>;

/// When a round took place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Occasion {
    /// Before any load.
    Start,
    /// While a fault was in force. Such a round proves nothing.
    Faults,
    /// After the heal, when all load had ended.
    #[default]
    End,
    /// Before a scene. Such a round only decides whether the plan goes on.
    Scene,
}

/// The value of the op that ends a round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoundEnd {
    /// When the round took place.
    pub when: Occasion,
    /// The nodes whose latest `copy` ops are their answers.
    pub answered: Vec<String>,
    /// Why the command failed on the other nodes that were asked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed: BTreeMap<String, String>,
    /// The nodes that may stop working, because of a fault of their disks.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub excused: BTreeSet<String>,
    /// The time to agree, in us.
    pub within_us: u64,
}

/// The value of the op that follows the last round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComparisonEnd {
    /// When the rounds took place.
    pub when: Occasion,
    /// How long the harness or a node waited for a processor, in us, if that may explain a delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_us: Option<u64>,
}

/// The rounds of one occasion.
#[derive(Debug, Default)]
pub struct Comparison {
    rounds: Vec<Round>,
    /// The time that replicas have to agree.
    within_ns: u64,
}

/// The answers in one round, by the names of their nodes.
#[derive(Debug)]
pub(crate) struct Round {
    /// When the round ended.
    pub time_ns: u64,
    /// The copies of each node that answered.
    pub answers: BTreeMap<String, Arc<Parts>>,
    /// The error of each node on which the command failed.
    pub failed: BTreeMap<String, String>,
    pub excused: BTreeSet<String>,
}

impl PartCopy {
    /// A copy with these values.
    pub fn new(part: String, position: Value, members: BTreeSet<String>, state: Value) -> Self {
        Self { part, position, members, state }
    }
}

impl Comparison {
    /// Adds a round that ended at this time. `copies` has the latest answer of each node.
    pub fn add(&mut self, time_ns: u64, end: &RoundEnd, copies: &BTreeMap<String, Arc<Parts>>) {
        let answers =
            end.answered.iter().map(|node| (node.clone(), copies.get(node).cloned().unwrap_or_default())).collect();
        self.within_ns = end.within_us.saturating_mul(1_000);
        self.rounds.push(Round { time_ns, answers, failed: end.failed.clone(), excused: end.excused.clone() });
    }

    /// Whether all parts agreed in the latest round.
    pub fn agrees(&self) -> bool {
        self.rounds.last().is_some_and(|round| round.failure().is_none() && self.differing_parts(round).is_empty())
    }

    /// Whether two nodes had different copies of a part in the latest round.
    pub fn has_difference(&self) -> bool {
        let Some(round) = self.rounds.last() else { return false };
        round
            .parts()
            .into_iter()
            .any(|part| round.holders(part).array_windows().any(|[first, second]| first.1.state != second.1.state))
    }

    /// Whether two nodes had different copies of a part at the same position in the latest round.
    pub fn has_difference_without_lag(&self) -> bool {
        let Some(round) = self.rounds.last() else { return false };
        round.parts().into_iter().any(|part| {
            let holders = round.holders(part);
            holders.iter().filter(|(_, copy)| !copy.position.is_null()).any(|(_, copy)| {
                holders.iter().any(|(_, other)| other.position == copy.position && other.state != copy.state)
            })
        })
    }

    /// Whether more rounds are of no use: each part has agreed or has a violation, or twice the time to agree has
    /// passed.
    pub fn is_decided(&self) -> bool {
        if self.agrees() || self.rounds.len() >= ROUNDS_MAX {
            return true;
        }
        let Some(window) = self.window() else { return false };
        let has_timed_out =
            self.time_since_round_ns(0) >= self.within_ns.saturating_mul(2) && self.rounds.len() >= 2 * ROUNDS_MIN;
        if has_timed_out {
            return true;
        }

        // A violation stands even if the command failed somewhere, but agreement needs every correct node's answer.
        let violated = BTreeSet::from_iter(self.disagreements().into_iter().map(|disagreement| disagreement.part));
        let has_enough_answers = !violated.is_empty() || window[window.len() - 1].failure().is_none();
        if has_enough_answers && self.disagreeing_parts().iter().all(|part| violated.contains(*part)) {
            return true;
        }

        // Give up early if the command keeps failing on one node, and no other node is catching up.
        let keeps_failing = window[0].failed.keys().any(|node| window.iter().all(|round| round.has_failed(node)));
        keeps_failing && violated.is_empty() && rules::is_nobody_catching_up(window)
    }

    /// Why the copies have not agreed, in words; `None` if they have.
    pub fn obstacle(&self) -> Option<String> {
        let Some(last) = self.rounds.last() else { return Some("the replicas were not compared".to_owned()) };
        if self.agrees() {
            return None;
        }

        // A command that failed in every recent round is the reason. Otherwise, prefer to name a part that differs.
        let recent = self.window().unwrap_or(std::slice::from_ref(last));
        let failure = last.failure().map(|(node, why)| format!("the command failed on {node}: {why}"));
        if recent.iter().all(|round| round.failure().is_some()) {
            return failure;
        }
        self.disagreeing_parts().first().map(|part| rules::describe_difference(recent, part)).or(failure)
    }

    /// Whether two nodes have different states at the same position, for good.
    pub fn has_diverged(&self) -> bool {
        self.disagreements().iter().any(|disagreement| disagreement.kind == DisagreementKind::Diverged)
    }

    /// Whether there is a violation other than that of a node at another position, which the next write may wake up.
    pub fn has_violation_without_lag(&self) -> bool {
        let Some(last) = self.rounds.last() else { return false };
        self.disagreements().iter().any(|Disagreement { part, kind, nodes: [one, other] }| {
            let position = |node: &str| last.copy(node, part).map(|copy| &copy.position);
            *kind == DisagreementKind::Diverged || position(one) == position(other)
        })
    }

    /// The violations, at most one for each part: two nodes that disagreed throughout the window, while neither was
    /// catching up. The `kind` says how; `Diverged` means different states at the same position.
    pub(crate) fn disagreements(&self) -> Vec<Disagreement> {
        let Some(window) = self.window() else { return Vec::new() };
        rules::disagreements(window, &self.disagreeing_parts())
    }

    pub(crate) fn rounds(&self) -> &[Round] {
        &self.rounds
    }

    pub(crate) fn within_ns(&self) -> u64 {
        self.within_ns
    }

    /// Leaves out the answers of nodes that are faulty.
    pub(crate) fn without(&self, is_faulty: impl Fn(&str) -> bool) -> Self {
        let mut rounds = Vec::with_capacity(self.rounds.len());
        for round in &self.rounds {
            let mut answers = round.answers.clone();
            let mut failed = round.failed.clone();
            answers.retain(|node, _| !is_faulty(node));
            failed.retain(|node, _| !is_faulty(node));
            rounds.push(Round { time_ns: round.time_ns, answers, failed, excused: round.excused.clone() });
        }
        Self { rounds, within_ns: self.within_ns }
    }

    /// The fewest latest rounds that cover the time to agree.
    fn window(&self) -> Option<&[Round]> {
        let latest = self.rounds.len().checked_sub(ROUNDS_MIN)?;
        let first = (0..=latest).rfind(|first| self.time_since_round_ns(*first) >= self.within_ns)?;
        Some(&self.rounds[first..])
    }

    /// The time from the round with index `first` to the latest one.
    fn time_since_round_ns(&self, first: usize) -> u64 {
        self.rounds.last().map_or(0, |last| last.time_ns.saturating_sub(self.rounds[first].time_ns))
    }

    /// The parts that don't agree in the latest round, except those that keep changing on all holders.
    fn disagreeing_parts(&self) -> Vec<&str> {
        let Some(last) = self.rounds.last() else { return Vec::new() };
        let window = self.window().unwrap_or_default();
        self.differing_parts(last).into_iter().filter(|part| !is_changing_everywhere(window, part)).collect()
    }

    /// The parts that don't agree in a round.
    fn differing_parts<'a>(&self, round: &'a Round) -> Vec<&'a str> {
        Vec::from_iter(round.parts().into_iter().filter(|part| !round.agrees(part)))
    }
}

/// Whether a part is still changing on all its holders, and agreed in some round of the window. The copies of
/// such a part are equal only by chance, so any round will do.
fn is_changing_everywhere(window: &[Round], part: &str) -> bool {
    let [.., previous, last] = window else { return false };
    let has_agreed = window.iter().any(|round| !round.holders(part).is_empty() && round.agrees(part));
    has_agreed
        && last
            .holders(part)
            .iter()
            .all(|(node, copy)| previous.copy(node, part).is_some_and(|old| old.state != copy.state))
}

impl Round {
    /// The names of all parts that any node holds.
    pub(crate) fn parts(&self) -> BTreeSet<&str> {
        self.answers.values().flat_map(|parts| parts.keys()).map(String::as_str).collect()
    }

    pub(crate) fn copy(&self, node: &str, part: &str) -> Option<&PartCopy> {
        self.answers.get(node)?.get(part)
    }

    /// The copies of a part that are compared. An excused node may stay behind, so it only counts at another node's
    /// position.
    pub(crate) fn holders(&self, part: &str) -> Vec<(&str, &PartCopy)> {
        let all = Vec::from_iter(self.answers.iter().filter_map(|(node, parts)| Some((&**node, parts.get(part)?))));
        let has_peer = |node: &str, copy: &PartCopy| {
            !copy.position.is_null()
                && all.iter().any(|(other, other_copy)| *other != node && other_copy.position == copy.position)
        };
        all.iter().copied().filter(|(node, copy)| !self.excused.contains(*node) || has_peer(node, copy)).collect()
    }

    /// Whether all correct members of a part, and no other nodes, have the same copy.
    pub(crate) fn agrees(&self, part: &str) -> bool {
        let holders = self.holders(part);
        let Some((_, first)) = holders.first() else { return true };

        let are_equal = holders.iter().all(|(node, copy)| {
            copy.state == first.state && copy.members == first.members && copy.members.contains(*node)
        });
        are_equal && first.members.iter().all(|member| !self.lacks(member, part) && !self.has_failed(member))
    }

    /// Whether a correct node has answered without this part.
    pub(crate) fn lacks(&self, node: &str, part: &str) -> bool {
        !self.excused.contains(node) && self.answers.get(node).is_some_and(|parts| !parts.contains_key(part))
    }

    /// Whether the command failed on this node, and the node is not excused.
    fn has_failed(&self, node: &str) -> bool {
        !self.excused.contains(node) && self.failed.contains_key(node)
    }

    /// The first correct node on which the command failed, and why.
    fn failure(&self) -> Option<(&String, &String)> {
        self.failed.iter().find(|(node, _)| self.has_failed(node))
    }
}
