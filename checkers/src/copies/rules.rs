//! Decides when replicas that differ are a violation of `replicas-agree`, and when one may merely be lagging.
//!
//! The rules look at a window of the latest [`Round`]s, which cover the time to agree. Two nodes must have disagreed
//! about a part in all of them, and neither may have shown any sign of catching up, in any part. A replica may restore
//! one part after the other, or apply its log in bursts, or long after it has received it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Number, Value};

use super::{PartCopy, Round};
use crate::text::{listed, shortened};

/// The name for a state that is not an object.
const WHOLE_STATE: &str = "state";

/// How two nodes disagree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DisagreementKind {
    /// The nodes have different states at the same position.
    Diverged,
    /// The nodes' lists of members differ, or the second one is a member and lacks the part.
    Members,
    /// The nodes have different states, and the second one does not move.
    Stuck,
}

/// A violation.
#[derive(Clone, Debug)]
pub(crate) struct Disagreement {
    pub part: String,
    pub kind: DisagreementKind,
    pub nodes: [String; 2],
}

/// One node's copies of a part in the rounds of the window, as far as they differ from those of another node.
struct CopySeries<'a> {
    /// For each round, the members and the differing fields; `None` without the part.
    contents: Vec<Option<Content<'a>>>,
    /// For each round, the node's position in the part's log; null if unknown.
    positions: Vec<&'a Value>,
}

/// A copy's members, and its values of the fields in which the two nodes differ.
type Content<'a> = (&'a BTreeSet<String>, Vec<Option<&'a Value>>);

impl DisagreementKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Diverged => "diverged",
            Self::Members => "members",
            Self::Stuck => "stuck",
        }
    }
}

/// The violations in these parts, at most one for each.
pub(super) fn disagreements(window: &[Round], parts: &[&str]) -> Vec<Disagreement> {
    if parts.is_empty() {
        return Vec::new();
    }

    let nodes = always_answering(window);
    let not_catching_up = Vec::from_iter(nodes.iter().copied().filter(|node| !is_catching_up(window, &nodes, node)));

    // Of all pairs that disagree about a part, report the one whose kind is declared first.
    let mut violations = Vec::new();
    for part in parts {
        let pairs = not_catching_up.iter().flat_map(|one| not_catching_up.iter().map(move |other| [*one, *other]));
        let kinds = pairs
            .filter(|[one, other]| one != other)
            .filter_map(|pair| Some((disagreement_kind(window, part, pair)?, pair)));
        violations.extend(kinds.min().map(|(kind, pair)| Disagreement {
            part: (*part).to_owned(),
            kind,
            nodes: pair.map(str::to_owned),
        }));
    }
    violations
}

/// Whether no node is catching up.
pub(super) fn is_nobody_catching_up(window: &[Round]) -> bool {
    let nodes = always_answering(window);
    !nodes.iter().any(|node| is_catching_up(window, &nodes, node))
}

/// Describes why a part does not agree in the last round.
pub(super) fn describe_difference(window: &[Round], part: &str) -> String {
    let last = window.last().expect("there has been a round");
    // The holders are the nodes with a copy, except excused ones whose position no other node shares.
    let holders = last.holders(part);
    let name = shortened(part);
    let Some((first_node, first)) = holders.first() else { return format!("no node holds {name}") };

    // Waiting would not explain these two cases, so they get no note about catching up.
    if let Some((node, copy)) = holders.iter().find(|(node, copy)| !copy.members.contains(*node)) {
        let members = listed(copy.members.iter().map(|member| shortened(member)).collect());
        return format!("{node} holds {name}, but is not among its members ({members})");
    }
    if let Some((node, why)) = last.failed.iter().find(|(node, _)| first.members.contains(*node)) {
        return format!("the command failed on {node}: {why}");
    }

    let lacking = first.members.iter().find(|member| last.lacks(member, part));
    let fact = match (lacking, holders.iter().find(|(_, copy)| copy.members != first.members)) {
        (Some(node), _) => format!("{node} lacks {name}"),
        (_, Some((node, _))) => format!("{first_node} and {node} list different members of {name}"),
        _ => {
            let fields = differing_fields(holders.iter().map(|(_, copy)| *copy));
            format!("the copies of {name} differ in {}", listed(fields.into_iter().map(shortened).collect()))
        }
    };

    // Add why the difference is no violation yet.
    let nodes = always_answering(window);
    let is_unordered = !first.position.is_null() && first.position.as_number().and_then(Number::as_i128).is_none();
    match nodes.iter().find(|node| is_catching_up(window, &nodes, node)) {
        Some(node) if is_unordered => {
            format!("{fact}, and {node} keeps moving; print positions as integers to show which node is behind")
        }
        Some(node) => format!("{fact}, but {node} may still be catching up"),
        None => fact,
    }
}

/// The fields whose values are not the same in all of these copies.
pub(crate) fn differing_fields<'a>(copies: impl Iterator<Item = &'a PartCopy>) -> BTreeSet<&'a str> {
    let all = Vec::from_iter(copies.map(|copy| fields(&copy.state)));
    let names = all.iter().flat_map(BTreeMap::keys).copied();
    names.filter(|name| all.iter().any(|fields| fields.get(name) != all[0].get(name))).collect()
}

/// The fields of a state. A state that is not an object is a single field.
fn fields(state: &Value) -> BTreeMap<&str, &Value> {
    match state.as_object() {
        Some(object) => object.iter().map(|(name, value)| (name.as_str(), value)).collect(),
        None => BTreeMap::from([(WHOLE_STATE, state)]),
    }
}

/// Reduces a copy to its members and the fields with these names.
fn reduce_to_content<'a>(copy: &'a PartCopy, names: &BTreeSet<&str>) -> Content<'a> {
    let fields = fields(&copy.state);
    (&copy.members, names.iter().map(|name| fields.get(name).copied()).collect())
}

/// The nodes that have answered in every round.
fn always_answering(window: &[Round]) -> Vec<&str> {
    let nodes = window[0].answers.keys().map(String::as_str);
    nodes.filter(|node| window.iter().all(|round| round.answers.contains_key(*node))).collect()
}

/// How two nodes that are not catching up have disagreed about a part throughout the window, if they have.
fn disagreement_kind(window: &[Round], part: &str, [one, other]: [&str; 2]) -> Option<DisagreementKind> {
    // A node is compared only if it counts itself as a member throughout.
    if !always_lists(window, part, one, one) {
        return None;
    }

    // An excused node may fall behind or lose a part, so it can only be blamed for diverging.
    let are_correct = window.iter().all(|round| !round.excused.contains(one) && !round.excused.contains(other));
    if always_lists(window, part, one, other) && window.iter().all(|round| round.lacks(other, part)) {
        return are_correct.then_some(DisagreementKind::Members);
    }
    if !always_lists(window, part, other, other) {
        return None;
    }

    let copies = Vec::from_iter(window.iter().filter_map(|round| round.copy(one, part).zip(round.copy(other, part))));
    if copies.iter().all(|(ours, theirs)| ours.members != theirs.members) {
        return are_correct.then_some(DisagreementKind::Members);
    }
    if copies.iter().any(|(ours, theirs)| ours.state == theirs.state) {
        return None;
    }

    // The states differed in every round. They have diverged if lag can't explain that.
    let [ours, theirs] = CopySeries::pair(window, part, [one, other]);
    let diverges_at_rest = ours.has_constant_content() && theirs.has_constant_content() && ours.neither_lags(&theirs);
    if diverges_at_rest || ours.diverges_while_changing(&theirs) {
        return Some(DisagreementKind::Diverged);
    }

    let is_stuck = theirs.has_constant_content() && !theirs.has_changed_position() && !theirs.is_ahead_of(&ours);
    (are_correct && is_stuck).then_some(DisagreementKind::Stuck)
}

/// Whether `node` lists `member` as a member of the part in every round.
fn always_lists(window: &[Round], part: &str, node: &str, member: &str) -> bool {
    window.iter().all(|round| round.copy(node, part).is_some_and(|copy| copy.members.contains(member)))
}

/// Whether a node has made progress in some part in which it differed from another node when the window began.
fn is_catching_up(window: &[Round], nodes: &[&str], node: &str) -> bool {
    let parts = BTreeSet::from_iter(window.iter().flat_map(|round| round.answers[node].keys()));
    let mut changed = parts
        .into_iter()
        .filter(|part| window.iter().any(|round| round.copy(node, part) != window[0].copy(node, part)));
    changed.any(|part| {
        nodes.iter().filter(|other| **other != node).any(|other| {
            let [ours, theirs] = CopySeries::pair(window, part, [node, other]);
            ours.approaches(&theirs)
        })
    })
}

impl<'a> CopySeries<'a> {
    /// The series of two nodes. Fields that are equal in each round are left out, so a clock in the state is no sign of
    /// progress.
    fn pair(window: &'a [Round], part: &str, nodes: [&str; 2]) -> [Self; 2] {
        let mut names = BTreeSet::new();
        for round in window {
            names.extend(differing_fields(nodes.into_iter().filter_map(|node| round.copy(node, part))));
        }

        nodes.map(|node| {
            let copies = window.iter().map(|round| round.copy(node, part));
            Self {
                contents: copies.clone().map(|copy| copy.map(|copy| reduce_to_content(copy, &names))).collect(),
                positions: copies.map(|copy| copy.map_or(&Value::Null, |copy| &copy.position)).collect(),
            }
        })
    }

    fn has_constant_content(&self) -> bool {
        self.contents.iter().all(|content| *content == self.contents[0])
    }

    fn has_changed_position(&self) -> bool {
        self.positions.iter().any(|position| *position != self.positions[0])
    }

    /// The node's position in a round, if that is an integer.
    fn integer_position(&self, round: usize) -> Option<i128> {
        self.positions[round].as_number()?.as_i128()
    }

    fn last_integer_position(&self) -> Option<i128> {
        self.integer_position(self.positions.len() - 1)
    }

    fn is_ahead_of(&self, other: &Self) -> bool {
        self.last_integer_position().zip(other.last_integer_position()).is_some_and(|(ours, theirs)| ours > theirs)
    }

    /// The rounds in which both had the same position.
    fn rounds_at_same_position(&self, other: &Self) -> impl Iterator<Item = usize> {
        let is_same_position =
            |round: &usize| !self.positions[*round].is_null() && self.positions[*round] == other.positions[*round];
        (0..self.positions.len()).filter(is_same_position)
    }

    /// Whether this node had, by the middle of the window, reached the position at which the other one began.
    /// Heartbeats may move both for ever, so they need never be level. Positions without an order must have been equal
    /// twice.
    fn has_reached(&self, other: &Self) -> bool {
        match self.integer_position(self.positions.len() / 2).zip(other.integer_position(0)) {
            Some((ours, theirs)) => ours >= theirs,
            None => self.rounds_at_same_position(other).count() >= 2,
        }
    }

    /// Whether each node has reached the other's first position, so that neither lags.
    fn neither_lags(&self, other: &Self) -> bool {
        self.has_reached(other) && other.has_reached(self)
    }

    /// Whether both keep changing, have differed at two positions, and nothing suggests that one is only late with
    /// applying its log.
    fn diverges_while_changing(&self, other: &Self) -> bool {
        // Content that the other node had in any round suggests lag, so there must be none.
        let shared_positions = Vec::from_iter(self.rounds_at_same_position(other).map(|round| self.positions[round]));
        [self, other].into_iter().all(|series| !series.has_constant_content() && series.changes_only_with_position())
            && shared_positions.iter().any(|position| *position != shared_positions[0])
            && self.contents.iter().all(|content| !other.contents.contains(content))
    }

    /// Whether the content never changed while the position stood still, as it would if the log were applied late.
    fn changes_only_with_position(&self) -> bool {
        (1..self.positions.len()).all(|round| {
            self.contents[round] == self.contents[round - 1] || self.positions[round] != self.positions[round - 1]
        })
    }

    /// Whether this node has changed in a way that may end its difference from the other one.
    fn approaches(&self, other: &Self) -> bool {
        if self.contents[0] == other.contents[0] {
            return false;
        }
        if self.has_constant_content() {
            // Heartbeats move the position of a healthy node too, so it takes another position to show that this one
            // lags.
            return self.has_changed_position() && other.contents[0].is_some() && !self.has_reached(other);
        }

        // Changing content counts as progress, unless this node is the one in front, or the two diverge.
        let runs_ahead = self.is_ahead_of(other)
            && self.integer_position(0).is_some()
            && self.last_integer_position() > self.integer_position(0);
        !runs_ahead && !self.diverges_while_changing(other)
    }
}
