//! The ops for lines about votes and leaders.

use serde_json::{Map, Value};

use super::texts::{Fact, Key};
use super::{EventLogs, Op};

/// What programs log in place of a name while there is no leader or no vote.
const NOBODY: [&str; 4] = ["null", "nil", "none", "undefined"];

impl Fact {
    /// Its term and its group, as the value of an op.
    pub fn claim(&self) -> Value {
        let fields = [("term", self.number.map(Value::from)), ("group", self.group.clone().map(Value::from))];
        Map::from_iter(fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)))).into()
    }
}

impl EventLogs {
    /// The op for such a line of this node, unless it says nothing.
    pub(super) fn election_op(&mut self, node: usize, fact: &Fact) -> Option<Op> {
        let mut value = fact.claim();
        let Some(name) = &fact.node else { return Some(Op::other(fact.key.name(), value)) };
        let other = self.node_called(name);
        let bare = name.trim_matches(|c: char| !c.is_alphanumeric());
        if other.is_none() && !NOBODY.iter().any(|nobody| nobody.eq_ignore_ascii_case(bare)) {
            self.note_unknown(fact.key, name);
        }
        match (fact.key, fact.number.and(other)) {
            (key, Some(other)) => {
                value[if key == Key::Vote { "for" } else { "leader" }] = self.nodes[other].name.clone().into();
                Some(Op::other(key.name(), value))
            }
            // A `follows` op needs a term and a leader. Without those, this node steps down, in favour of that leader.
            (Key::Follows, None) if other != Some(node) => {
                value["leader"] = other.map(|other| self.nodes[other].name.clone()).into();
                Some(Op::other(Key::StepsDown.name(), value))
            }
            (Key::Follows, None) => {
                value["leader"] = self.nodes[node].name.clone().into();
                Some(Op::other(Key::Follows.name(), value))
            }
            _ => None,
        }
    }
}
