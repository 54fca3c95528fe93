//! Turns the log lines about votes and leaders into ops.

use serde_json::{Map, Value};

use super::texts::{LineMatch, PatternKey};
use super::{EventLogs, Op};

/// What programs log in place of a name while there is no leader or no vote.
const NOBODY: [&str; 4] = ["null", "nil", "none", "undefined"];

impl LineMatch {
    /// The line's term and group, as the value of an op.
    pub(crate) fn claim(&self) -> Value {
        let fields = [("term", self.number.map(Value::from)), ("group", self.group.clone().map(Value::from))];
        Map::from_iter(fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)))).into()
    }
}

impl EventLogs {
    /// Whether a line shows that its node leads no more. With groups, it may still lead another.
    pub(crate) fn ends_claim(&self, node: usize, matched: &LineMatch) -> bool {
        let leader = matched.node.as_ref().and_then(|name| self.node_called(name));
        let steps_down =
            matched.key == PatternKey::StepsDown || matched.key == PatternKey::Follows && leader != Some(node);
        steps_down && matched.group.is_none()
    }

    /// The op for a node's line about a vote or a leader; `None` if the line says nothing usable.
    pub(super) fn election_op(&mut self, node: usize, matched: &LineMatch) -> Option<Op> {
        let mut value = matched.claim();
        let Some(name) = &matched.node else { return Some(Op::other(matched.key.name(), value)) };

        // The line names another node: the candidate of a vote, or the leader that this node follows.
        let other = self.node_called(name);
        let bare = name.trim_matches(|c: char| !c.is_alphanumeric());
        if other.is_none() && !NOBODY.iter().any(|nobody| nobody.eq_ignore_ascii_case(bare)) {
            self.note_unknown(matched.key, name);
        }

        let other_if_term_is_known = matched.number.and(other);
        match (matched.key, other_if_term_is_known) {
            (key, Some(other)) => {
                value[if key == PatternKey::Vote { "for" } else { "leader" }] = self.nodes[other].name.clone().into();
                Some(Op::other(key.name(), value))
            }
            // A `follows` op needs a term and a leader. Without those, this node steps down, in favour of that leader.
            (PatternKey::Follows, None) if other != Some(node) => {
                value["leader"] = other.map(|other| self.nodes[other].name.clone()).into();
                Some(Op::other(PatternKey::StepsDown.name(), value))
            }
            // The node names itself as the leader, without a term.
            (PatternKey::Follows, None) => {
                value["leader"] = self.nodes[node].name.clone().into();
                Some(Op::other(PatternKey::Follows.name(), value))
            }
            _ => None,
        }
    }
}
