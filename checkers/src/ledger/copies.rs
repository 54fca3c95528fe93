//! Records the copies of the data that nodes have reported, and the rounds in which they were compared.
//!
//! The harness asks every node for its copy of each part of the data, in rounds, until they agree. It does so at the
//! start, which checks the set-up, and at the end, for the property `replicas-agree`.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize as _;
use serde_json::Value;

use super::faults::Moment;
use crate::copies::{Comparison, ComparisonEnd, Occasion, PARTS_MAX, PartCopy, Parts, ROUNDS_MAX, RoundEnd};

#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The latest answer of each node, by its name.
    latest: BTreeMap<String, Arc<Parts>>,
    /// The latest line about each part, by node and part.
    lines: BTreeMap<(String, String), Moment>,
    /// The copies in the first round that each node answered.
    first: BTreeMap<String, Arc<Parts>>,
    pub start: Rounds,
    pub end: Rounds,
    /// Whether a line was invalid, or beyond a limit.
    pub has_dropped: bool,
}

/// The rounds of the comparison at the start, or of the one at the end.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    pub comparison: Comparison,
    /// The line that says that no further round follows.
    pub closed: Option<Moment>,
    pub late_us: Option<u64>,
}

impl Copies {
    /// Records a node's `copy` op.
    pub(crate) fn record_copy(&mut self, node: &str, at: Moment, value: &Value) {
        let Some(part) = value["part"].as_str().filter(|_| self.end.closed.is_none()) else { return };
        let parts = Arc::make_mut(self.latest.entry(node.to_owned()).or_default());
        match PartCopy::deserialize(value) {
            _ if value.get("state").is_none() => drop(parts.remove(part)),
            Ok(copy) if parts.len() < PARTS_MAX || parts.contains_key(part) => {
                drop(parts.insert(part.to_owned(), copy))
            }
            _ => return self.has_dropped = true,
        }
        self.lines.insert((node.to_owned(), part.to_owned()), at);
    }

    /// Records the op that ends a round.
    pub(crate) fn record_round(&mut self, at: Moment, value: &Value) {
        let Ok(end) = RoundEnd::deserialize(value) else { return self.has_dropped = true };
        let latest = self.latest.clone();
        if let Some(rounds) = self.open_rounds(end.when) {
            if rounds.comparison.rounds().len() > ROUNDS_MAX {
                return self.has_dropped = true;
            }
            rounds.comparison.add(at.time, &end, &latest);
        }
        for node in &end.answered {
            let answer = self.latest.get(node).cloned().unwrap_or_default();
            // Nodes may still be copying the set-up in the first rounds of the start.
            if end.when == Occasion::Start || !self.first.contains_key(node) {
                self.first.insert(node.clone(), answer);
            }
        }
    }

    /// Records the op that follows the last round.
    pub(crate) fn record_end(&mut self, at: Moment, value: &Value) {
        let Ok(end) = ComparisonEnd::deserialize(value) else { return self.has_dropped = true };
        if let Some(rounds) = self.open_rounds(end.when).filter(|rounds| !rounds.comparison.rounds().is_empty()) {
            rounds.closed = Some(at);
            rounds.late_us = end.late_us;
        }
    }

    /// Whether the `replicas` command has succeeded, but has never printed a copy.
    pub(crate) fn are_all_answers_empty(&self) -> bool {
        !self.first.is_empty() && self.lines.is_empty()
    }

    /// Forgets the rounds before the final writes, unless they have ended the comparison.
    pub(crate) fn restart_final_rounds(&mut self) {
        if self.end.closed.is_none() {
            self.end = Rounds::default();
        }
    }

    fn open_rounds(&mut self, when: Occasion) -> Option<&mut Rounds> {
        let rounds = match when {
            Occasion::Start => &mut self.start,
            Occasion::End => &mut self.end,
            Occasion::Faults | Occasion::Scene => return None,
        };
        rounds.closed.is_none().then_some(rounds)
    }

    /// The line in which a node last reported a part.
    pub(crate) fn line(&self, node: &str, part: &str) -> Option<Moment> {
        self.lines.get(&(node.to_owned(), part.to_owned())).copied()
    }

    /// Whether a copy has another state than the node's copy had before the load.
    pub(crate) fn has_changed(&self, node: &str, copy: &PartCopy) -> bool {
        self.first.get(node).is_some_and(|parts| parts.get(&copy.part).is_none_or(|first| first.state != copy.state))
    }

    /// Why the copies never agreed before any load, if they did not.
    pub(crate) fn mistake(&self) -> Option<String> {
        let why =
            self.start.comparison.obstacle().filter(|_| self.start.closed.is_some() && self.start.late_us.is_none())?;
        Some(format!("the replicas did not agree before any load, so the set-up is wrong: {why}"))
    }
}
