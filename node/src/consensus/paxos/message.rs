//! The messages of Paxos, with the numbers of Lamport's phases, and the records on stable storage.

use serde::{Deserialize, Serialize};

use crate::consensus::ballot::Ballot;
use crate::packet::{Key, Packet, Payload};

/// A value with the number of its proposal: `{"ballot":{"round":2,"node":"n1"},"m":17}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal {
    /// Its number.
    pub ballot: Ballot,
    /// The value, a message of the application.
    #[serde(rename = "m")]
    pub value: u64,
}

/// The messages between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Message {
    /// A prepare request with this number.
    #[serde(rename = "1a")]
    Phase1a { ballot: Ballot },
    /// The promise to accept nothing below `ballot`, with the highest proposal accepted so far.
    #[serde(rename = "1b")]
    Phase1b { ballot: Ballot, accepted: Option<Proposal> },
    /// An accept request.
    #[serde(rename = "2a")]
    Phase2a { proposal: Proposal },
    /// Tells all learners that this proposal was accepted.
    #[serde(rename = "2b")]
    Phase2b { proposal: Proposal },
    /// The reply to a request with number `ballot` after a higher promise; the proposer should give up.
    #[serde(rename = "refused")]
    Refused { ballot: Ballot, promised: Ballot },
    /// This value is chosen.
    #[serde(rename = "decided")]
    Decided {
        #[serde(rename = "m")]
        value: u64,
    },
    /// The reply to `decided`, which need not be repeated.
    #[serde(rename = "learned")]
    Learned,
}

impl Message {
    /// Encodes the message.
    pub(super) fn packet(&self) -> Packet {
        Packet { key: Key::from_wire(&self.key()), payload: Payload::encode(self) }
    }

    /// The step and its subject: `2a/2001`.
    fn key(&self) -> String {
        match self {
            Self::Phase1a { ballot } => format!("1a/{}", ballot.term()),
            Self::Phase1b { ballot, .. } => format!("1b/{}", ballot.term()),
            Self::Phase2a { proposal } => format!("2a/{}", proposal.ballot.term()),
            Self::Phase2b { proposal } => format!("2b/{}", proposal.ballot.term()),
            Self::Refused { ballot, .. } => format!("refused/{}", ballot.term()),
            Self::Decided { value } => format!("decided/{value}"),
            Self::Learned => "learned".to_owned(),
        }
    }
}

/// A record on stable storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Record {
    /// The application requested this value.
    Proposed {
        /// The value.
        m: u64,
    },
    /// The acceptor promised to accept nothing below this ballot.
    Promised {
        /// The ballot.
        ballot: Ballot,
    },
    /// The acceptor accepted this proposal.
    Accepted {
        /// The proposal.
        proposal: Proposal,
    },
    /// The learner knows that this value was chosen.
    Decided {
        /// The value.
        m: u64,
    },
}

impl Record {
    /// The record's bytes.
    pub(super) fn bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a record is plain data")
    }
}
