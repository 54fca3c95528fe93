//! When copies that differ are a violation of `replicas-agree`.
//!
//! The rules look at a *window*: the latest rounds, which cover the time to agree. Two nodes must have disagreed about a part in all
//! of them, and neither may have shown any sign of catching up, in any part. A replica may restore one part after the other, or apply
//! its log in bursts, or long after it has received it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Number, Value};

use super::{PartCopy, Round};
use crate::text::{listed, shortened};

/// The name for a state that is not an object.
const WHOLE_STATE: &str = "state";

/// How two nodes disagree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    /// They have different states at the same position.
    Diverged,
    /// Their lists of members differ, or the second one is a member and lacks the part.
    Members,
    /// They have different states, and the second one does not move.
    Stuck,
}

/// A violation.
#[derive(Clone, Debug)]
pub(crate) struct Disagreement {
    pub part: String,
    pub shape: Shape,
    pub nodes: [String; 2],
}

/// One node's copies of a part in the rounds of the window, as far as they differ from those of another node.
struct Track<'a> {
    /// For each round, the members and the differing fields; `None` without the part.
    contents: Vec<Option<Content<'a>>>,
    positions: Vec<&'a Value>,
}

type Content<'a> = (&'a BTreeSet<String>, Vec<Option<&'a Value>>);

impl Shape {
    pub fn name(self) -> &'static str {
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
    let nodes = answering(window);
    let idle = Vec::from_iter(nodes.iter().copied().filter(|node| !is_catching_up(window, &nodes, node)));
    let mut found = Vec::new();
    for part in parts {
        let pairs = idle.iter().flat_map(|one| idle.iter().map(move |other| [*one, *other]));
        let shapes =
            pairs.filter(|[one, other]| one != other).filter_map(|pair| Some((shape(window, part, pair)?, pair)));
        found.extend(shapes.min().map(|(shape, pair)| Disagreement {
            part: (*part).to_owned(),
            shape,
            nodes: pair.map(str::to_owned),
        }));
    }
    found
}

/// Whether no node is catching up.
pub(super) fn is_quiet(window: &[Round]) -> bool {
    let nodes = answering(window);
    !nodes.iter().any(|node| is_catching_up(window, &nodes, node))
}

/// Why a part does not agree in the last round, in words.
pub(super) fn objection(window: &[Round], part: &str) -> String {
    let last = window.last().expect("there has been a round");
    let (holders, name) = (last.holders(part), shortened(part));
    let Some((first_node, first)) = holders.first() else { return format!("no node holds {name}") };
    let members = |copy: &PartCopy| listed(copy.members.iter().map(|member| shortened(member)).collect());
    if let Some((node, copy)) = holders.iter().find(|(node, copy)| !copy.members.contains(*node)) {
        return format!("{node} holds {name}, but is not among its members ({})", members(copy));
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
    let nodes = answering(window);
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

fn fields(state: &Value) -> BTreeMap<&str, &Value> {
    match state.as_object() {
        Some(object) => object.iter().map(|(name, value)| (name.as_str(), value)).collect(),
        None => BTreeMap::from([(WHOLE_STATE, state)]),
    }
}

/// The nodes that have answered in every round.
fn answering(window: &[Round]) -> Vec<&str> {
    let nodes = window[0].answers.keys().map(String::as_str);
    nodes.filter(|node| window.iter().all(|round| round.answers.contains_key(*node))).collect()
}

/// How two nodes that are not catching up have disagreed about a part throughout the window, if they have.
fn shape(window: &[Round], part: &str, [one, other]: [&str; 2]) -> Option<Shape> {
    let lists = |round: &Round, node: &str, member: &str| {
        round.copy(node, part).is_some_and(|copy| copy.members.contains(member))
    };
    let always = |holds: &dyn Fn(&Round) -> bool| window.iter().all(holds);
    let are_correct = always(&|round| !round.excused.contains(one) && !round.excused.contains(other));
    if !always(&|round| lists(round, one, one)) {
        return None;
    }
    if always(&|round| lists(round, one, other) && round.lacks(other, part)) {
        return are_correct.then_some(Shape::Members);
    }
    if !always(&|round| lists(round, other, other)) {
        return None;
    }
    let both = |round: &'_ Round| Some((round.copy(one, part)?.clone(), round.copy(other, part)?.clone()));
    let copies = Vec::from_iter(window.iter().filter_map(both));
    if copies.iter().all(|(own, its)| own.members != its.members) {
        return are_correct.then_some(Shape::Members);
    }
    if copies.iter().any(|(own, its)| own.state == its.state) {
        return None;
    }
    let [own, its] = Track::pair(window, part, [one, other]);
    if own.is_still() && its.is_still() && own.has_met(&its) || own.differs_in_motion(&its) {
        return Some(Shape::Diverged);
    }
    (are_correct && its.is_still() && !its.has_moved() && !its.is_ahead_of(&own)).then_some(Shape::Stuck)
}

/// Whether a node has made progress in some part in which it differed from another node when the window began.
fn is_catching_up(window: &[Round], nodes: &[&str], node: &str) -> bool {
    let parts = BTreeSet::from_iter(window.iter().flat_map(|round| round.answers[node].keys()));
    let has_changed = |part: &&String| window.iter().any(|round| round.copy(node, part) != window[0].copy(node, part));
    parts.into_iter().filter(has_changed).any(|part| {
        nodes.iter().filter(|other| **other != node).any(|other| {
            let [own, its] = Track::pair(window, part, [node, other]);
            own.approaches(&its)
        })
    })
}

impl<'a> Track<'a> {
    /// The tracks of two nodes. Fields that are equal in each round are left out, so a clock in the state is no sign of progress.
    fn pair(window: &'a [Round], part: &str, nodes: [&str; 2]) -> [Self; 2] {
        let copies = |round: &'a Round| nodes.into_iter().filter_map(|node| round.copy(node, part));
        let names = BTreeSet::from_iter(window.iter().flat_map(|round| differing_fields(copies(round))));
        let content = |copy: &'a PartCopy| {
            let fields = fields(&copy.state);
            (&copy.members, names.iter().map(|name| fields.get(name).copied()).collect())
        };
        nodes.map(|node| {
            let copies = || window.iter().map(|round| round.copy(node, part));
            Self {
                contents: copies().map(|copy| copy.map(content)).collect(),
                positions: copies().map(|copy| copy.map_or(&Value::Null, |copy| &copy.position)).collect(),
            }
        })
    }

    fn is_still(&self) -> bool {
        self.contents.iter().all(|content| *content == self.contents[0])
    }

    fn has_moved(&self) -> bool {
        self.positions.iter().any(|position| *position != self.positions[0])
    }

    /// Its position in a round, if that is an integer.
    fn number(&self, round: usize) -> Option<i128> {
        self.positions[round].as_number()?.as_i128()
    }

    fn last_number(&self) -> Option<i128> {
        self.number(self.positions.len() - 1)
    }

    fn is_ahead_of(&self, other: &Self) -> bool {
        self.last_number().zip(other.last_number()).is_some_and(|(own, its)| own > its)
    }

    /// The rounds in which both had the same position.
    fn rounds_level_with(&self, other: &Self) -> impl Iterator<Item = usize> {
        let is_level =
            |round: &usize| !self.positions[*round].is_null() && self.positions[*round] == other.positions[*round];
        (0..self.positions.len()).filter(is_level)
    }

    /// Whether it had, by the middle of the window, reached the position at which the other one began. Heartbeats may move both for ever.
    fn has_reached(&self, other: &Self) -> bool {
        match self.number(self.positions.len() / 2).zip(other.number(0)) {
            Some((own, its)) => own >= its,
            None => self.rounds_level_with(other).count() >= 2,
        }
    }

    fn has_met(&self, other: &Self) -> bool {
        self.has_reached(other) && other.has_reached(self)
    }

    /// Whether both keep changing, have differed at two positions, and nothing suggests that one is only late with applying its log.
    fn differs_in_motion(&self, other: &Self) -> bool {
        let follows_position = |track: &Self| {
            let mut steps = 1..track.positions.len();
            steps.all(|at| {
                track.contents[at] == track.contents[at - 1] || track.positions[at] != track.positions[at - 1]
            })
        };
        let level = Vec::from_iter(self.rounds_level_with(other).map(|round| self.positions[round]));
        [self, other].into_iter().all(|track| !track.is_still() && follows_position(track))
            && level.iter().any(|position| *position != level[0])
            && self.contents.iter().all(|content| !other.contents.contains(content))
    }

    /// Whether it has changed in a way that may end its difference from the other one.
    fn approaches(&self, other: &Self) -> bool {
        if self.contents[0] == other.contents[0] {
            return false;
        }
        if self.is_still() {
            // Heartbeats move the position of a healthy node too, so it takes another position to show that this one lags.
            return self.has_moved() && other.contents[0].is_some() && !self.has_reached(other);
        }
        let runs_ahead = self.is_ahead_of(other) && self.number(0).is_some() && self.last_number() > self.number(0);
        !runs_ahead && !self.differs_in_motion(other)
    }
}
