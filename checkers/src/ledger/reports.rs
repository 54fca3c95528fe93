//! What nodes report of themselves.

use super::faults::Moment;
use super::nodes::ExitCause;
use super::replicated_log::Entry;
use crate::op::{Message, Node};

/// A report by a node, or an observation about it.
#[derive(Clone, Debug)]
pub struct NodeReport {
    /// The node.
    pub node: Node,
    /// The line.
    pub at: Moment,
    /// The content.
    pub what: ReportContent,
    /// The group whose election it is about, if the system has several.
    pub group: Option<String>,
}

/// The kinds of reports in a history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reported {
    pub leaders: bool,
    pub terms: bool,
    pub votes: bool,
    pub entries: bool,
    pub commits: bool,
    pub assertions: bool,
}

impl Reported {
    pub fn take(&mut self, what: &ReportContent) {
        match what {
            ReportContent::Leads(_) | ReportContent::Claims { .. } | ReportContent::Follows(..) => self.leaders = true,
            ReportContent::Term(_) => self.terms = true,
            ReportContent::Voted(..) => self.votes = true,
            ReportContent::Appended(_) | ReportContent::Snapshot(_) => self.entries = true,
            ReportContent::Committed(_) => self.commits = true,
            ReportContent::Asserted(_) => self.assertions = true,
            _ => {}
        }
    }
}

/// The content of a report.
#[derive(Clone, Debug)]
pub enum ReportContent {
    /// One of its processes has evaluated an assertion; the value of the op.
    Asserted(serde_json::Value),
    /// It leads this term.
    Leads(u64),
    /// It leads one of several groups, or a term that it does not name.
    Claims {
        /// The term, if known.
        term: Option<u64>,
    },
    /// It no longer leads this term or an earlier one; without a term, any.
    StepsDown(Option<u64>),
    /// In this term it follows that node.
    Follows(u64, Node),
    /// Its term is this one now.
    Term(u64),
    /// In this term it votes for that node.
    Voted(u64, Node),
    /// Its log now ends with this entry.
    Appended(Entry),
    /// Its log has no entries from this index on.
    Truncated(u64),
    /// A snapshot replaces its log up to this entry.
    Snapshot(Entry),
    /// The entries of its log up to this index are committed.
    Committed(u64),
    /// A life of it ended; the status in the history's words, and the daemon that ended it.
    Exited(ExitCause, String, Option<String>),
    /// One of its daemons exited, and a restart policy covers that.
    ProcessExited {
        daemon: String,
        status: String,
        /// The last error in its log, in quotes.
        error: Option<String>,
        /// Whether the node's claims to lead were that daemon's.
        steps_down: bool,
    },
    /// It reported the same delivery at the same position again.
    Repeated,
    /// Its delivery log changed.
    LogError(LogError),
    /// Its log has a forbidden text, and no fault explains this: the text that follows the node's name, and the lines.
    Logged(String, Vec<String>),
    /// It broke the protocol, and no fault explains this. The text follows the node's name.
    Misbehaved(Misbehaviour, String),
    /// It printed this line, which is not a message.
    Nonsense(String),
}

/// An error in a delivery log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogError {
    /// A position had a different message before.
    Other {
        /// The position.
        position: u64,
        /// The earlier message.
        before: Message,
        /// The new message.
        after: Message,
    },
    /// A position was skipped.
    Skipped {
        /// The position.
        expected: u64,
        /// The position that was reported instead.
        position: u64,
        /// The message there.
        message: Message,
    },
    /// A snapshot differs from the deliveries of other nodes.
    Snapshot {
        /// The last position that it covers.
        through: u64,
    },
}

/// A way of breaking the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// It did not answer.
    Silent,
    /// It wrote more output than temblor accepts.
    Flood,
    /// It broke the contract of a virtual clock.
    Breach,
    /// It crashed when it was only allowed to exit.
    Crash,
}
