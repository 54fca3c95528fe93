//! The nodes' own copies of replicated data, compared in rounds (`replicas-agree`).
//!
//! In a round, each node prints one line for each *part* that it holds. A run asks until a [`Comparison`] is decided, and records
//! the lines. The judge then builds the same comparison from the history.

mod difference;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use difference::DifferencePath;
pub(crate) use rules::{Disagreement, Shape, differing_fields};

/// The name of the property.
pub const PROPERTY: &str = "replicas-agree";
/// The `f` of a node's op whose value is a [`PartCopy`]. A value with only `part` says that the node no longer holds that part.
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

/// A node's copy of one part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartCopy {
    /// The name of the part.
    pub part: String,
    /// How far the node has got in the part's log; null if that is unknown. Only integers have an order.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub position: Value,
    /// The nodes that should hold the part, in this node's view.
    pub members: BTreeSet<String>,
    /// What has to be equal on all members. The keys of an object are its *fields*.
    pub state: Value,
}

/// All copies of one node, by their parts.
pub type Parts = BTreeMap<String, PartCopy>;

/// When a round took place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Occasion {
    /// Before any load.
    Start,
    /// While a fault was in force. Such a round proves nothing.
    Faults,
    /// Before a scene. Such a round only decides whether the plan goes on.
    Scene,
    /// After the heal, when all load had ended.
    #[default]
    End,
}

/// The value of the op that ends a round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RoundEnd {
    /// When it took place.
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
#[non_exhaustive]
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
    within_ns: u64,
}

/// The answers in one round, by the names of their nodes.
#[derive(Debug)]
pub(crate) struct Round {
    pub time_ns: u64,
    pub answers: BTreeMap<String, Arc<Parts>>,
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
        let answer = |node: &String| (node.clone(), copies.get(node).cloned().unwrap_or_default());
        let answers = end.answered.iter().map(answer).collect();
        self.within_ns = end.within_us.saturating_mul(1_000);
        self.rounds.push(Round { time_ns, answers, failed: end.failed.clone(), excused: end.excused.clone() });
    }

    /// Whether all parts agreed in the latest round.
    pub fn agrees(&self) -> bool {
        self.rounds.last().is_some_and(|round| round.failure().is_none() && self.open_parts(round).is_empty())
    }

    /// Whether two nodes had different copies of a part in the latest round.
    pub fn has_difference(&self) -> bool {
        self.rounds.last().is_some_and(|round| {
            let differs = |part: &str| round.holders(part).windows(2).any(|pair| pair[0].1.state != pair[1].1.state);
            round.parts().into_iter().any(differs)
        })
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

    /// Whether more rounds are of no use: each part has agreed or has a violation, or twice the time to agree has passed.
    pub fn is_decided(&self) -> bool {
        if self.agrees() || self.rounds.len() >= ROUNDS_MAX {
            return true;
        }
        let Some(window) = self.window() else { return false };
        let violated = BTreeSet::from_iter(self.disagreements().into_iter().map(|found| found.part));
        let has_failed_throughout = |node: &String| window.iter().all(|round| round.has_failed(node));
        let is_hopeless = window[0].failed.keys().any(has_failed_throughout);
        let is_over = self.span_ns(0) >= self.within_ns.saturating_mul(2) && self.rounds.len() >= 2 * ROUNDS_MIN;
        let is_complete = !violated.is_empty() || window[window.len() - 1].failure().is_none();
        let is_settled = is_complete && self.unsettled_parts().iter().all(|part| violated.contains(*part));
        is_over || is_settled || is_hopeless && violated.is_empty() && rules::is_quiet(window)
    }

    /// Why the copies have not agreed, in words; `None` if they have.
    pub fn obstacle(&self) -> Option<String> {
        let Some(last) = self.rounds.last() else { return Some("the replicas were not compared".to_owned()) };
        if self.agrees() {
            return None;
        }
        let recent = self.window().unwrap_or(std::slice::from_ref(last));
        let failure = last.failure().map(|(node, why)| format!("the command failed on {node}: {why}"));
        if recent.iter().all(|round| round.failure().is_some()) {
            return failure;
        }
        self.unsettled_parts().first().map(|part| rules::objection(recent, part)).or(failure)
    }

    /// Whether two nodes have different states at the same position, for good.
    pub fn has_diverged(&self) -> bool {
        self.disagreements().iter().any(|found| found.shape == Shape::Diverged)
    }

    /// Whether there is a violation other than that of a node at another position, which the next write may wake up.
    pub fn has_violation_without_lag(&self) -> bool {
        let Some(last) = self.rounds.last() else { return false };
        self.disagreements().iter().any(|Disagreement { part, shape, nodes: [one, other] }| {
            let position = |node: &str| last.copy(node, part).map(|copy| &copy.position);
            *shape == Shape::Diverged || position(one) == position(other)
        })
    }

    /// The violations, at most one for each part.
    pub(crate) fn disagreements(&self) -> Vec<Disagreement> {
        let Some(window) = self.window() else { return Vec::new() };
        rules::disagreements(window, &self.unsettled_parts())
    }

    pub(crate) fn rounds(&self) -> &[Round] {
        &self.rounds
    }

    pub(crate) fn within_ns(&self) -> u64 {
        self.within_ns
    }

    /// Leaves out the answers of nodes that are faulty.
    pub(crate) fn without(&self, is_faulty: impl Fn(&str) -> bool) -> Self {
        let correct = |round: &Round| {
            let (mut answers, mut failed) = (round.answers.clone(), round.failed.clone());
            answers.retain(|node, _| !is_faulty(node));
            failed.retain(|node, _| !is_faulty(node));
            Round { time_ns: round.time_ns, answers, failed, excused: round.excused.clone() }
        };
        Self { rounds: self.rounds.iter().map(correct).collect(), within_ns: self.within_ns }
    }

    /// The fewest latest rounds that cover the time to agree.
    fn window(&self) -> Option<&[Round]> {
        let latest = self.rounds.len().checked_sub(ROUNDS_MIN)?;
        let first = (0..=latest).rfind(|first| self.span_ns(*first) >= self.within_ns)?;
        Some(&self.rounds[first..])
    }

    fn span_ns(&self, first: usize) -> u64 {
        self.rounds.last().map_or(0, |last| last.time_ns.saturating_sub(self.rounds[first].time_ns))
    }

    /// The parts that don't agree in the latest round. One that keeps changing agrees only by chance, so any round of the window will do.
    fn unsettled_parts(&self) -> Vec<&str> {
        let Some(last) = self.rounds.last() else { return Vec::new() };
        let window = self.window().unwrap_or_default();
        let has_agreed = |part: &str| window.iter().any(|round| !round.holders(part).is_empty() && round.agrees(part));
        let is_changing = |part: &str| {
            let before = &window[window.len() - 2];
            last.holders(part)
                .iter()
                .all(|(node, copy)| before.copy(node, part).is_some_and(|old| old.state != copy.state))
        };
        self.open_parts(last).into_iter().filter(|part| !(has_agreed(part) && is_changing(part))).collect()
    }

    fn open_parts<'a>(&self, round: &'a Round) -> Vec<&'a str> {
        Vec::from_iter(round.parts().into_iter().filter(|part| !round.agrees(part)))
    }
}

impl Round {
    pub fn parts(&self) -> BTreeSet<&str> {
        self.answers.values().flat_map(|parts| parts.keys()).map(String::as_str).collect()
    }

    pub fn copy(&self, node: &str, part: &str) -> Option<&PartCopy> {
        self.answers.get(node)?.get(part)
    }

    /// The copies of a part that are compared. An excused node may stay behind, so it only counts at another node's position.
    pub fn holders(&self, part: &str) -> Vec<(&str, &PartCopy)> {
        let all = Vec::from_iter(self.answers.iter().filter_map(|(node, parts)| Some((&**node, parts.get(part)?))));
        let has_peer = |node: &str, copy: &PartCopy| {
            !copy.position.is_null() && all.iter().any(|(other, its)| *other != node && its.position == copy.position)
        };
        all.iter().copied().filter(|(node, copy)| !self.excused.contains(*node) || has_peer(node, copy)).collect()
    }

    /// Whether all correct members of a part, and no other nodes, have the same copy.
    pub fn agrees(&self, part: &str) -> bool {
        let holders = self.holders(part);
        let Some((_, first)) = holders.first() else { return true };
        let is_same = |copy: &PartCopy| (&copy.state, &copy.members) == (&first.state, &first.members);
        holders.iter().all(|(node, copy)| is_same(copy) && copy.members.contains(*node))
            && first.members.iter().all(|member| !self.lacks(member, part) && !self.has_failed(member))
    }

    /// Whether a correct node has answered without this part.
    pub fn lacks(&self, node: &str, part: &str) -> bool {
        !self.excused.contains(node) && self.answers.get(node).is_some_and(|parts| !parts.contains_key(part))
    }

    fn has_failed(&self, node: &str) -> bool {
        !self.excused.contains(node) && self.failed.contains_key(node)
    }

    /// The first correct node on which the command failed, and why.
    fn failure(&self) -> Option<(&String, &String)> {
        self.failed.iter().find(|(node, _)| self.has_failed(node))
    }
}
