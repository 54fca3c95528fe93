//! The ops that say how far the events from a program's log can be trusted (`HISTORY.md`, "Events from logs").

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The `f` of a node's op: its log breaks off here, usually at a kill, so unflushed lines may be lost.
pub const CUT: &str = "log-cut";
/// The `f` of a node's op: lines of its log are missing here, although the program went on. With `"anywhere":true`,
/// also before each later line.
pub const GAP: &str = "log-gap";
/// The `f` of a node's op: from here on, some of its deliveries are left out, because they fit several incarnations of
/// their sender.
pub const AMBIGUOUS: &str = "log-ambiguous";
/// The `f` of a node's op: its next broadcasts are not ordered after anything that it did before.
pub const NEW_SEQUENCE: &str = "log-new-sequence";
/// The `f` of the nemesis's op that sends all programs SIGTERM in the end.
pub const STOP: &str = "stop-programs";
/// The `f` of the nemesis's op with the [`Summary`].
pub const SUMMARY: &str = "logs-read";

/// The `f` of a node's op: an attempt to send a message that has no position in the node's order.
pub const SEND: &str = "log-send";
/// The `f` of a node's op: the system has acknowledged a message of this node.
pub const ACKNOWLEDGED: &str = "log-acknowledged";
/// The `f` of a node's op: the system has refused every attempt to send a message.
pub const REFUSED: &str = "log-refused";
/// The `f` of a node's op: the node never learned what became of a message.
pub const ABANDONED: &str = "log-abandoned";
/// The `f` of the nemesis's ops that begin the demand, stop its senders, and end it.
pub const DEMAND: &str = "demand";
/// The `f` of the nemesis's note that a long fault-free period has ended.
pub const FAULT_FREE: &str = "fault-free";

/// What a user can do about a buffered log.
pub(crate) const FLUSH_HINT: &str =
    "flush each line and set `flushed = true`, or for a logger on a timer, `flushed = \"1s\"`";

/// When a program writes its lines. The later variants prove less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Flushing {
    /// The description says that the program writes each line at once, and its log looks like that.
    Declared,
    /// Nothing is declared, and the log shows no buffering.
    Undeclared,
    /// The program buffers its lines, by its description or visibly.
    Buffered,
}

/// What a demand that has not ended yet still waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Owed {
    /// Until when to wait, in ns. The demand is over if that time has passed.
    pub until_ns: u64,
    /// Whether a promised delivery is missing.
    pub lacks_delivery: bool,
    /// Whether that may be due to a backlog: a message has had its time, and no log shows its delivery.
    pub may_have_backlog: bool,
    /// Whether a promise about leaders is unmet.
    pub lacks_leader: bool,
}

/// What is known once all logs have been read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// Whether the user says that every message has had its time to arrive.
    pub settled: bool,
    /// How many delivered messages have no broadcast in any log, which missing lines can explain.
    pub unlogged: u64,
    /// Whether some `unlogged` messages have no `broadcast` op, because their sender or their position is unknown.
    pub anonymous: bool,
    /// How many deliveries were left out as ambiguous.
    pub ambiguous: u64,
    /// Whether a node's broadcasts are in another output stream than its deliveries.
    pub separate_streams: bool,
    /// The keys whose patterns matched in several output streams of one node.
    pub unordered: BTreeSet<String>,
    /// By key in `unordered`: the node, and its first line outside the output stream that has most of them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stray_lines: BTreeMap<String, (String, String)>,
    /// By key: the first name in a matching line that belongs to no node.
    pub unknown_names: BTreeMap<String, String>,
    /// The first id that was broadcast twice.
    pub reused: Option<String>,
    /// Whether some program never showed that it flushes each line.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_buffered: bool,
    /// Whether the logs had more events than temblor reads.
    pub truncated: bool,
    /// By key: why a line that matches it was not used.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub skipped: BTreeMap<String, String>,
    /// Whether log files were checked, and all their lines are of one node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub single_node: bool,
    /// Whether the logs are files from a run that temblor did not make.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub of_files: bool,
    /// Whether the user says that those files begin with their programs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub are_whole: bool,
    /// By node, if those files have timestamps: the time of its last line.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub last_lines_ns: BTreeMap<String, u64>,
    /// How many delivered messages have no broadcast in any log, which only a [`GAP`] can explain.
    #[serde(skip_serializing_if = "is_zero")]
    pub in_gaps: u64,
    /// Whether some delivered message has no broadcast, and nothing explains that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_invention: bool,
    /// What shows that lines are missing between others. Nothing can then be said to have held throughout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hole: Option<String>,
    /// A node whose numbers seem to begin anew, although its log shows no such restart. It may be in a [`GAP`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unseen_restart: Option<String>,
    /// A number that a node delivered twice, in lines that name no sender. There may be several senders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated_number: Option<u64>,
    /// Whether a message was assumed to exist only because its sender's numbers, which no log has, count past it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumes_numbers: bool,
    /// By property: what the ambiguous deliveries suggest against it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub undecided: BTreeMap<String, String>,
    /// By node, in a run that has monitored its logs: when its programs write their lines.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub flushing: BTreeMap<String, Flushing>,
    /// By node that buffers its lines: how long it holds one back at most, in us, if its description says so.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub flush_delays_us: BTreeMap<String, u64>,
    /// By node: whether it acknowledges a message before it logs it, if its description says so.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub acknowledges_first: BTreeMap<String, bool>,
}

impl Summary {
    /// Whether the logs are files from a run that temblor did not make, so that their lines have no arrival times.
    pub(crate) fn is_from_external_files(&self) -> bool {
        self.of_files
    }

    /// Whether some delivered messages have no `broadcast` op, because their sender or position is unknown.
    pub(crate) fn has_unidentified_messages(&self) -> bool {
        self.anonymous
    }
}

/// Whether a node's op with this `f` is an attempt to send a message, or its outcome.
pub(crate) fn is_of_send(f: &str) -> bool {
    [SEND, ACKNOWLEDGED, REFUSED, ABANDONED].contains(&f)
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A log line without its words that have digits, such as times and IDs. Repeats of a message are then equal.
pub fn without_ids(line: &str) -> String {
    let words = line.split(|c: char| !c.is_alphanumeric() && c != '-');
    words.filter(|word| !word.contains(|c: char| c.is_ascii_digit())).collect()
}
