//! Logs for many writers and readers, as in Kafka: each message has an offset in the log of its key (Maelstrom's workload
//! `kafka`; Kreps, Narkhede and Rao 2011).
//!
//! ```text
//! send k, m:              log[k] := log[k] ∘ m; answer the offset of m
//! poll offsets:           for each k: answer log[k] from offsets[k] on, PAGE messages at most
//! commit_offsets offsets: for each k: committed[k] := max(committed[k], offsets[k])
//! list_committed_offsets: answer committed[k] of each key that has one
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::Reply;

/// The most messages per key in a poll.
pub(crate) const PAGE: u64 = 32;
/// The number of messages that a log keeps with a planted bug.
const RETAINED: u64 = 16;
/// The number of messages in a segment, for two planted bugs at its end.
const SEGMENT: u64 = 8;

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["send", "poll", "commit_offsets", "list_committed_offsets"];

/// An operation on the logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Operation {
    /// Appends a message.
    Send {
        /// The log's key.
        key: String,
        /// The message.
        msg: Value,
    },
    /// Reads on.
    Poll {
        /// The first offset for each key.
        offsets: BTreeMap<String, u64>,
    },
    /// Commits offsets.
    CommitOffsets {
        /// For each key.
        offsets: BTreeMap<String, u64>,
    },
    /// Reads committed offsets.
    ListCommittedOffsets {
        /// For these keys.
        keys: Vec<String>,
    },
}

/// The logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kafka {
    /// The offset of a message is its position.
    logs: BTreeMap<String, Vec<Value>>,
    committed: BTreeMap<String, u64>,
}

impl Kafka {
    /// The next operation.
    pub(crate) fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        match operation {
            Operation::Send { key, msg } => self.send(key, msg, cx),
            Operation::Poll { offsets } => {
                let page = |(key, from): (&String, &u64)| Some((key.clone(), self.page(key, *from, cx)?));
                Reply::value("msgs", &offsets.iter().filter_map(page).collect::<BTreeMap<_, _>>())
            }
            Operation::CommitOffsets { offsets } => {
                for (key, offset) in offsets {
                    let committed = self.committed.entry(key.clone()).or_default();
                    *committed = if cx.bug(Bug::CommitGoesBack) { *offset } else { (*committed).max(*offset) };
                }
                Reply::Done
            }
            Operation::ListCommittedOffsets { keys } => {
                let committed = |key: &String| Some((key.clone(), *self.committed.get(key)?));
                Reply::value("offsets", &keys.iter().filter_map(committed).collect::<BTreeMap<_, _>>())
            }
        }
    }

    fn send(&mut self, key: &str, msg: &Value, cx: &Context<'_>) -> Reply {
        let log = self.logs.entry(key.to_owned()).or_default();
        let mut offset = log.len() as u64;
        log.push(msg.clone());
        if cx.bug(Bug::OffsetGivenTwice) && is_first_of_segment(offset) {
            offset -= 1;
        }
        Reply::value("offset", &offset)
    }

    /// Messages with their offsets; empty if the log does not exist.
    fn page(&self, key: &str, from: u64, cx: &Context<'_>) -> Option<Vec<(u64, &Value)>> {
        let log = self.logs.get(key)?;
        let gone = if cx.bug(Bug::DropsUnread) { (log.len() as u64).saturating_sub(RETAINED) } else { 0 };
        let page = (0..).zip(log).skip(from.max(gone) as usize).take(PAGE as usize);
        Some(page.filter(|(offset, _)| !(cx.bug(Bug::PollSkips) && is_first_of_segment(*offset))).collect())
    }
}

fn is_first_of_segment(offset: u64) -> bool {
    offset > 0 && offset.is_multiple_of(SEGMENT)
}
