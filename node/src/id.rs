//! A node's name: the letter n and a number.
//!
//! **Why is the name `n3` a number inside the node?** It is an index for vectors; messages and logs show the name. temblor's
//! own nodes refuse other names, but the user's own nodes can have any.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A node, by the number in its name: `n3` is `NodeId(3)`. Messages have the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

/// A name without the form `n<number>`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not the name of a node; temblor's own nodes are called n1, n2, ...")]
pub struct NotANode(pub String);

impl std::str::FromStr for NodeId {
    type Err = NotANode;

    fn from_str(name: &str) -> Result<Self, NotANode> {
        let digits = name.strip_prefix('n').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
        // Names must be unique, but n01 would be a second name for n1.
        let digits = digits.filter(|digits| *digits == "0" || !digits.starts_with('0'));
        digits.and_then(|digits| digits.parse().ok()).map(NodeId).ok_or_else(|| NotANode(name.to_owned()))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(NameVisitor)
    }
}

/// Reads a name without copying it.
struct NameVisitor;

impl de::Visitor<'_> for NameVisitor {
    type Value = NodeId;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<NodeId, E> {
        name.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::NodeId;

    #[test]
    fn a_name_and_its_number_are_the_same_node() {
        assert_eq!("n12".parse(), Ok(NodeId(12)));
        assert_eq!(NodeId(12).to_string(), "n12");
    }

    #[test]
    fn other_names_are_refused() {
        for name in ["", "n", "12", "n01", "n+1", "node1", "n1x", "n99999999999"] {
            assert!(name.parse::<NodeId>().is_err(), "{name}");
        }
    }
}
