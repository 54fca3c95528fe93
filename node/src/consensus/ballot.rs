//! A ballot: the number of a proposal in Paxos, and of a leader's reign in Multi-Paxos.

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// "Ballot numbers are lexicographically ordered pairs of an integer and its leader identifier" (van Renesse and Altinbuken
/// 2015), so "different proposals have different numbers" (Lamport 2001, section 2.2). `{"round":2,"node":"n1"}`
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ballot {
    /// From 1. A node that sees a higher ballot continues with a round above it.
    pub round: u64,
    /// Its node.
    pub node: NodeId,
}

impl Ballot {
    /// The ballot as one number, in the same order, for observers: 2001 is round 2 of n1.
    pub(super) fn term(self) -> u64 {
        assert!(self.node.0 < 1000, "a term has three digits for the node");
        self.round * 1000 + u64::from(self.node.0)
    }
}
