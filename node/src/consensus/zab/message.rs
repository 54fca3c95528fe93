//! Zab's messages, by their names in the paper, and the keys of their frames.

use serde::{Deserialize, Serialize};

use super::election::Vote;
use super::history::{History, Transaction, Zxid};
use crate::id::NodeId;
use crate::packet::{Key, Packet, Payload};
use crate::replication::Command;

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message {
    /// Phase 0: the sender looks for a leader, with this vote.
    Notification { round: u64, vote: Vote },
    /// Phase 0: the sender has stopped looking. This was its vote.
    Settled { round: u64, vote: Vote },
    /// Phase 0: the sender leads, or tries to.
    Leading,
    /// CEPOCH(f.p): the latest epoch that a follower has accepted.
    Cepoch {
        /// f.p.
        epoch: u64,
        /// The leader of that epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        leader: Option<NodeId>,
    },
    /// NEWEPOCH(e'): the leader proposes a later one.
    NewEpoch { epoch: u64 },
    /// ACK-E(f.a, h): the follower has accepted it; this is its current epoch and its history.
    AckE { epoch: u64, current: u64, history: History },
    /// NEWLEADER(e', I): the leader's initial history, and all its proposals so far.
    NewLeader { epoch: u64, history: History },
    /// ACK-LD: the follower's history is the leader's, up to this zxid.
    AckLd { epoch: u64, zxid: Zxid },
    /// COMMIT-LD: a quorum has it, and the epoch is established. Everything up to this zxid is committed.
    CommitLd { epoch: u64, zxid: Zxid },
    /// PROPOSE(e', <v, z>).
    Propose { epoch: u64, transaction: Transaction },
    /// ACK(e', <v, z>), for this and all earlier ones.
    Ack { epoch: u64, zxid: Zxid },
    /// COMMIT(e', <v, z>), for this and all earlier ones.
    Commit { epoch: u64, zxid: Zxid },
    /// The leader's heartbeat.
    Ping { epoch: u64, zxid: Zxid },
    /// A client's operation for the leader.
    Request { command: Command },
}

impl Message {
    /// The sender's epoch.
    pub(super) fn epoch(&self) -> Option<u64> {
        match self {
            Self::Cepoch { epoch, .. }
            | Self::NewEpoch { epoch }
            | Self::AckE { epoch, .. }
            | Self::NewLeader { epoch, .. }
            | Self::AckLd { epoch, .. }
            | Self::CommitLd { epoch, .. }
            | Self::Propose { epoch, .. }
            | Self::Ack { epoch, .. }
            | Self::Commit { epoch, .. }
            | Self::Ping { epoch, .. } => Some(*epoch),
            Self::Notification { .. } | Self::Settled { .. } | Self::Leading | Self::Request { .. } => None,
        }
    }

    /// Whether only a follower sends this, as a reply to its leader.
    pub(crate) fn is_answer(&self) -> bool {
        matches!(self, Self::AckE { .. } | Self::AckLd { .. } | Self::Ack { .. })
    }

    /// Whether only a follower sends this.
    pub(crate) fn is_of_follower(&self) -> bool {
        matches!(self, Self::Cepoch { .. }) || self.is_answer()
    }

    /// The frame. Its key has the step and the zxid, as far as there is one.
    pub(super) fn packet(&self) -> Packet {
        let key = match self {
            Self::Notification { round, .. } => Key::of("notification", &[*round]),
            Self::Settled { round, .. } => Key::of("settled", &[*round]),
            Self::Leading => Key::of("leading", &[]),
            Self::Cepoch { epoch, .. } => Key::of("cepoch", &[*epoch]),
            Self::NewEpoch { epoch } => Key::of("newepoch", &[*epoch]),
            Self::AckE { epoch, .. } => Key::of("ack-e", &[*epoch]),
            Self::NewLeader { epoch, history } => Key::of("newleader", &[*epoch, history.last_index()]),
            Self::AckLd { epoch, .. } => Key::of("ack-ld", &[*epoch]),
            Self::CommitLd { epoch, .. } => Key::of("commit-ld", &[*epoch]),
            Self::Propose { transaction, .. } => of_zxid("propose", transaction.zxid),
            Self::Ack { zxid, .. } => of_zxid("ack", *zxid),
            Self::Commit { zxid, .. } => of_zxid("commit", *zxid),
            Self::Ping { epoch, .. } => Key::of("ping", &[*epoch]),
            Self::Request { command } => Key::new("request", command.message),
        };
        Packet { key, payload: Payload::encode(self) }
    }
}

fn of_zxid(step: &str, zxid: Zxid) -> Key {
    Key::of(step, &[zxid.epoch, zxid.counter])
}
