//! The messages of viewstamped replication, by their names in the paper, and the keys of their frames.

use serde::{Deserialize, Serialize};

use super::log::{Entry, Log};
use crate::packet::{Key, Packet, Payload};
use crate::replication::Command;

/// A frame: a message, and the latest incarnation of each replica that its sender knows, including its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Frame {
    #[serde(rename = "lives")]
    pub incarnations: Vec<u32>,
    pub m: Message,
}

/// A message. The sender is known, so `i` is left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message {
    /// A client's operation for the primary.
    Request { command: Command },
    /// The primary has appended an operation.
    Prepare { view: u64, op: u64, entry: Entry, commit: u64 },
    /// A backup has all operations up to this one.
    PrepareOk { view: u64, op: u64 },
    /// The primary's commit index and heartbeat.
    Commit { view: u64, commit: u64 },
    /// A replica suspects the primary, or knows that others do.
    StartViewChange { view: u64 },
    /// Enough replicas do; this is the sender's state for the next primary.
    DoViewChange(DoViewChange),
    /// The view begins, with this log.
    StartView { view: u64, log: Log, commit: u64 },
    /// A restarted replica asks for the state. The nonce is the number of its incarnation, so it is never used twice.
    Recovery { nonce: u32 },
    /// The sender's view, with the log if it is the primary.
    RecoveryResponse { view: u64, nonce: u32, log: Option<Log>, commit: u64 },
    /// A replica requests missing operations of this view.
    GetState { view: u64, op: u64 },
    /// The missing operations.
    NewState { view: u64, log: Log, commit: u64 },
}

/// The state of a replica for a new view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DoViewChange {
    pub view: u64,
    pub log: Log,
    /// v': the latest view in which the sender's status was normal.
    pub last_normal: u64,
    pub commit: u64,
}

impl Message {
    /// The key of a frame with this message: the step, the view and the op-number.
    pub(super) fn key(&self) -> Key {
        match self {
            Self::Request { command } => Key::new("request", command.message),
            Self::Prepare { view, op, .. } => Key::of("prepare", &[*view, *op]),
            Self::PrepareOk { view, op } => Key::of("prepare-ok", &[*view, *op]),
            Self::Commit { view, commit } => Key::of("commit", &[*view, *commit]),
            Self::StartViewChange { view } => Key::of("start-view-change", &[*view]),
            Self::DoViewChange(brought) => Key::of("do-view-change", &[brought.view]),
            Self::StartView { view, .. } => Key::of("start-view", &[*view]),
            Self::Recovery { nonce } => Key::of("recovery", &[u64::from(*nonce)]),
            Self::RecoveryResponse { nonce, .. } => Key::of("recovery-response", &[u64::from(*nonce)]),
            Self::GetState { view, op } => Key::of("get-state", &[*view, *op]),
            Self::NewState { view, log, .. } => Key::of("new-state", &[*view, log.op()]),
        }
    }
}

impl Frame {
    /// Encodes the frame.
    pub(super) fn packet(&self) -> Packet {
        Packet { key: self.m.key(), payload: Payload::encode(self) }
    }
}
