//! Collects the reports of replicated logs whose nodes name the index of each entry that they apply (`HISTORY.md`,
//! "Replicated logs").
//!
//! The system chooses the indexes, so it may skip numbers (no-ops) or repeat them (batches). What a line means can
//! depend on any later line of any node. So the reports are collected first, and compared at the end, in O(n log n).

pub(crate) mod batches;
pub(crate) mod comparison;
pub(crate) mod holdings;
mod snapshots;

use std::collections::BTreeMap;

use serde_json::Value;

use crate::applied::{INSTALLED, STATE};
use crate::ledger::faults::Moment;
use crate::op::{Message, Node};

/// The reports of all nodes.
#[derive(Default)]
pub(crate) struct AppliedLogs {
    /// Each node's reports, in the order of its lines.
    pub nodes: BTreeMap<Node, Vec<ApplyReport>>,
    /// The number of applied entries.
    pub entries: u64,
    /// The number of entries, snapshots and hashes.
    pub len: usize,
    /// The line of the heal.
    pub heal: Option<u64>,
    /// Whether the reports come from a user's script.
    pub is_scripted: bool,
    /// The contents of entries and the hashes, each with its number.
    texts: BTreeMap<Box<str>, Text>,
}

/// The number of a text in [`AppliedLogs`].
pub(crate) type Text = u32;

/// A node's report about its replicated log: an applied entry, a snapshot, a hash of its state, or a start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApplyReport {
    pub kind: ApplyKind,
    /// The index in the replicated log. The line of the history is in `at`.
    pub index: u64,
    /// The hash of the node's state at that point, if it was reported.
    pub state: Option<Text>,
    pub at: Moment,
}

/// What a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyKind {
    /// The node applied an entry.
    Entry(Content),
    /// The node installed a snapshot that covers the log through this index.
    Snapshot,
    /// The node only reports the hash of its state at this index.
    State,
    /// An incarnation begins, or lines are missing. This has no index.
    Start,
}

/// What an entry holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    /// A message, which has a unique id.
    Message(Message),
    /// A command, which may occur any number of times.
    Command(Text),
    /// Only the index was reported, as for a no-op.
    Nothing,
}

impl AppliedLogs {
    /// Records an op for which [`crate::applied::has_index`] holds. Returns how many reports its node has now.
    pub(crate) fn record(&mut self, node: Node, f: &str, value: &Value, at: Moment) -> usize {
        // Pick the fields in one pass, which is faster than a lookup for each.
        let [mut message, mut entry, mut state, mut index, mut script] = [&Value::Null; 5];
        for (name, field) in value.as_object().into_iter().flatten() {
            match name.as_str() {
                "message" => message = field,
                "entry" => entry = field,
                "state" => state = field,
                "index" => index = field,
                "script" => script = field,
                _ => {}
            }
        }

        let kind = match (f, message.as_u64()) {
            (INSTALLED, _) => ApplyKind::Snapshot,
            (STATE, _) => ApplyKind::State,
            (_, Some(message)) => ApplyKind::Entry(Content::Message(message)),
            (_, None) => ApplyKind::Entry(self.intern(entry).map_or(Content::Nothing, Content::Command)),
        };

        let state = self.intern(state);
        self.entries += u64::from(matches!(kind, ApplyKind::Entry(_)));
        self.len += 1;
        self.is_scripted |= *script == true;

        let reports = self.nodes.entry(node).or_default();
        reports.push(ApplyReport { kind, index: index.as_u64().unwrap_or(0), state, at });
        reports.len()
    }

    /// Marks that a node's next reports need not continue its earlier ones.
    pub(crate) fn restart(&mut self, node: Node, at: Moment) {
        if let Some(reports) = self.nodes.get_mut(&node) {
            reports.push(ApplyReport { kind: ApplyKind::Start, index: 0, state: None, at });
        }
    }

    /// All texts, by their numbers.
    pub(crate) fn texts(&self) -> Vec<&str> {
        let mut texts = vec![""; self.texts.len()];
        for (text, number) in &self.texts {
            texts[*number as usize] = text;
        }
        texts
    }

    /// Interns an entry or a hash, so that equal values get the same number. `None` for null.
    fn intern(&mut self, value: &Value) -> Option<Text> {
        let text = match value {
            Value::Null => return None,
            Value::String(text) => text.clone(),
            other => {
                let mut sorted = other.clone();
                sorted.sort_all_objects();
                sorted.to_string()
            }
        };
        let next = self.texts.len() as Text;
        Some(*self.texts.entry(text.into()).or_insert(next))
    }
}
