//! The messages of Multi-Paxos, with the names of its source, and the records on stable storage.

use serde::{Deserialize, Serialize};

use crate::consensus::ballot::Ballot;
use crate::packet::{Key, Packet, Payload};
use crate::replication::{Command, Deliveries, Request};

/// A position in the sequence of commands, from 1.
pub(super) type Slot = u64;

/// The proposal for a slot: a command, or `None` for a no-op.
pub(super) type Proposal = Option<Command>;

/// "A pvalue is a triple consisting of a ballot number, a slot number, and a command."
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PValue {
    /// Its ballot.
    pub ballot: Ballot,
    /// Where.
    pub slot: Slot,
    /// What.
    pub command: Proposal,
}

/// The messages between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message {
    /// A replica asks the leader to propose these commands.
    Request { commands: Vec<Command> },
    /// A scout asks an acceptor to adopt its ballot, and to report the pvalues that it has accepted from this slot on.
    P1a { ballot: Ballot, slot: Slot },
    /// The reply to the scout of `ballot`: the acceptor's ballot number is `ballot_num`. It has removed the slots below
    /// `collected`, which are decided.
    P1b { ballot: Ballot, ballot_num: Ballot, collected: Slot, accepted: Vec<PValue> },
    /// A commander asks an acceptor to accept this.
    P2a { pvalue: PValue },
    /// The reply to the commander of this ballot and slot.
    P2b { ballot: Ballot, slot: Slot, ballot_num: Ballot },
    /// This is decided.
    Decision { slot: Slot, command: Proposal },
    /// The heartbeat of this ballot's leader, which has performed all slots below this one.
    Alive { ballot: Ballot, slot: Slot },
    /// A replica requests the decisions from this slot on.
    CatchUp { slot: Slot },
    /// These are the decisions from this slot on.
    Decisions { slot: Slot, commands: Vec<Proposal> },
    /// The state after all decisions below this slot.
    Snapshot { slot: Slot, deliveries: Deliveries },
}

impl Message {
    /// Encodes the message.
    pub(super) fn packet(&self) -> Packet {
        Packet { key: Key::from_wire(&self.key()), payload: Payload::encode(self) }
    }

    /// The step and its subject: `p2a/2001/17`.
    fn key(&self) -> String {
        match self {
            Self::Request { commands } => format!("request/{}", commands.first().map_or(0, |first| first.message)),
            Self::P1a { ballot, .. } => format!("p1a/{}", ballot.term()),
            Self::P1b { ballot, .. } => format!("p1b/{}", ballot.term()),
            Self::P2a { pvalue } => format!("p2a/{}/{}", pvalue.ballot.term(), pvalue.slot),
            Self::P2b { ballot, slot, .. } => format!("p2b/{}/{slot}", ballot.term()),
            Self::Decision { slot, .. } => format!("decision/{slot}"),
            Self::Alive { ballot, .. } => format!("alive/{}", ballot.term()),
            Self::CatchUp { slot } => format!("catch-up/{slot}"),
            Self::Decisions { slot, .. } => format!("decisions/{slot}"),
            Self::Snapshot { slot, .. } => format!("snapshot/{slot}"),
        }
    }
}

/// A record on stable storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Record {
    /// A request of the application, or the number of its next request.
    Asked {
        /// The request.
        request: Request,
    },
    /// The acceptor has adopted this ballot.
    Adopted {
        /// The ballot.
        ballot: Ballot,
    },
    /// The acceptor has accepted this.
    Accepted {
        /// The accepted pvalue.
        pvalue: PValue,
    },
    /// The replica's state after all slots below this one, which replaces their records.
    Snapshot {
        /// The first slot after it.
        slot: Slot,
        /// The state.
        deliveries: Deliveries,
    },
}

impl Record {
    /// The record's bytes.
    pub(super) fn bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a record is plain data")
    }
}
