//! Raft's messages, figures 2 and 13, and the keys of their frames, with the step, the term and the index.

use serde::{Deserialize, Serialize};

use super::log::{Entry, Snapshot};
use super::reads::ReadId;
use crate::packet::{Key, Packet, Payload};
use crate::replication::Command;

/// A message. The paper's remote calls are pairs of messages here, because links lose and duplicate frames: a call is repeated
/// until there is a reply, and a reply names its call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Message {
    /// A candidate requests a vote (RequestVote).
    RequestVote(Candidacy),
    /// Its answer.
    Vote { term: u64, granted: bool },
    /// A node asks whether it would get a vote in this term, which has not begun (thesis, 9.6).
    RequestPreVote(Candidacy),
    /// The reply, with the voter's term and the requested one.
    PreVote { term: u64, asked: u64, granted: bool },
    /// Entries from the leader that follow `prev_index`; without entries, a heartbeat or the commit index.
    AppendEntries(Append),
    /// The reply after success: the follower's log matches the leader's up to `matched`.
    Appended { term: u64, matched: u64 },
    /// The reply after a failure: the follower's log has a different entry at `prev_index`, or none; the leader should continue
    /// with `next`.
    Rejected { term: u64, prev_index: u64, next: u64 },
    /// A snapshot, because the leader has removed the entries that the follower needs.
    InstallSnapshot { term: u64, snapshot: Snapshot },
    /// A node forwards a client's command to the leader.
    Propose { command: Command },
    /// A node asks the leader for the read index of a read (thesis, 6.4).
    AskIndex { read: ReadId },
    /// Its answer.
    Index { read: ReadId, index: u64 },
    /// The leader asks whether there is a later leader.
    Confirm { term: u64, round: u64 },
    /// The reply: the sender knows none.
    Confirmed { term: u64, round: u64 },
}

/// The end of a candidate's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Candidacy {
    pub term: u64,
    pub last_index: u64,
    pub last_term: u64,
}

/// The arguments of AppendEntries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Append {
    pub term: u64,
    pub prev_index: u64,
    pub prev_term: u64,
    pub entries: Vec<Entry>,
    pub leader_commit: u64,
}

impl Append {
    /// The index of the last entry that both logs share after this message.
    pub(super) fn last_index(&self) -> u64 {
        self.prev_index + self.entries.len() as u64
    }
}

impl Message {
    /// The sender's term. A request for a pre-vote is not in the term that it names, and clients have none.
    pub(super) fn term(&self) -> Option<u64> {
        match self {
            Self::RequestVote(candidacy) => Some(candidacy.term),
            Self::AppendEntries(append) => Some(append.term),
            Self::Vote { term, .. }
            | Self::PreVote { term, .. }
            | Self::Appended { term, .. }
            | Self::Rejected { term, .. }
            | Self::InstallSnapshot { term, .. }
            | Self::Confirm { term, .. }
            | Self::Confirmed { term, .. } => Some(*term),
            Self::RequestPreVote(_) | Self::Propose { .. } | Self::AskIndex { .. } | Self::Index { .. } => None,
        }
    }

    /// The frame.
    pub(super) fn packet(&self) -> Packet {
        let key = match self {
            Self::RequestVote(candidacy) => Key::of("request-vote", &[candidacy.term]),
            Self::Vote { term, .. } => Key::of("vote", &[*term]),
            Self::RequestPreVote(candidacy) => Key::of("request-pre-vote", &[candidacy.term]),
            Self::PreVote { asked, .. } => Key::of("pre-vote", &[*asked]),
            Self::AppendEntries(append) => Key::of("append", &[append.term, append.last_index()]),
            Self::Appended { term, matched } => Key::of("appended", &[*term, *matched]),
            Self::Rejected { term, prev_index, .. } => Key::of("rejected", &[*term, *prev_index]),
            Self::InstallSnapshot { term, snapshot } => Key::of("snapshot", &[*term, snapshot.last_index]),
            Self::Propose { command } => Key::new("propose", command.message),
            Self::AskIndex { read } => read.key("ask-index"),
            Self::Index { read, .. } => read.key("index"),
            Self::Confirm { term, round } => Key::of("confirm", &[*term, *round]),
            Self::Confirmed { term, round } => Key::of("confirmed", &[*term, *round]),
        };
        Packet { key, payload: Payload::encode(self) }
    }
}
