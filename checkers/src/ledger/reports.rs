//! The events of a node other than its broadcasts and deliveries: elections, changes to its replicated log, exits and
//! misbehaviour. The judge parses each such line into a [`NodeReport`] and hands it to the checkers.
//!
//! Terms, votes and entries are as in Raft.

use super::faults::Moment;
use super::nodes::ExitCause;
use super::replicated_log::Entry;
use crate::op::{Message, Node};

/// A report by a node, or an observation about it.
#[derive(Clone, Debug)]
pub(crate) struct NodeReport {
    /// The node.
    pub node: Node,
    /// The line of the history.
    pub at: Moment,
    /// The content.
    pub what: ReportContent,
    /// The group whose election it is about, if the system has several.
    pub group: Option<String>,
}

/// Which kinds of reports a history contains. A property can only be checked if nodes report what it needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reported {
    pub leaders: bool,
    pub terms: bool,
    pub votes: bool,
    pub entries: bool,
    pub commits: bool,
    pub assertions: bool,
}

impl Reported {
    pub(crate) fn record(&mut self, what: &ReportContent) {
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
pub(crate) enum ReportContent {
    /// A process of the node evaluated an assertion. Holds the value of the op.
    Asserted(serde_json::Value),
    /// The node leads this term.
    Leads(u64),
    /// The node leads one of several groups, or a term that it does not name.
    Claims {
        /// The term, if known.
        term: Option<u64>,
    },
    /// The node no longer leads this term or an earlier one; without a term, any.
    StepsDown(Option<u64>),
    /// The node does a piece of a leader's work.
    Works,
    /// In this term the node follows that node.
    Follows(u64, Node),
    /// The node's term is this one now.
    Term(u64),
    /// In this term the node votes for that node.
    Voted(u64, Node),
    /// The node's log now ends with this entry.
    Appended(Entry),
    /// The node's log has no entries from this index on.
    Truncated(u64),
    /// A snapshot replaces its log up to this entry.
    Snapshot(Entry),
    /// The entries of the node's log up to this index are committed.
    Committed(u64),
    /// The node exited. Holds the cause, the exit status as text, and the daemon whose exit stopped the node.
    Exited(ExitCause, String, Option<String>),
    /// One daemon of the node exited, and the system's restart policy covers that.
    ProcessExited {
        daemon: String,
        status: String,
        /// The last error in its log, in quotes.
        error: Option<String>,
        /// Whether the node's claims to lead were that daemon's.
        steps_down: bool,
    },
    /// The log of the daemon that claims to lead has ended here, whether or not its node runs on.
    LeaderLogCut,
    /// The node reported the same delivery at the same position again.
    Repeated,
    /// The node's delivery log is inconsistent.
    LogError(LogError),
    /// The node printed a forbidden text, and no fault explains it.
    Logged {
        /// The sentence to show after the node's name.
        description: String,
        /// The printed lines as they are quoted, and the first one in full.
        lines: Vec<String>,
        first_line: String,
        /// Whether it is a crash message that is forbidden only by default.
        is_implied: bool,
    },
    /// The node broke the protocol, and no fault explains this. The text follows the node's name.
    Misbehaved(Misbehaviour, String),
    /// The node printed this line, which is not a message.
    Nonsense(String),
}

/// An error in a node's [delivery log](super::delivery_log).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogError {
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

/// A way of breaking the protocol between a node and temblor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Misbehaviour {
    /// The node did not answer.
    Silent,
    /// The node wrote more output than temblor accepts.
    Flood,
    /// The node broke the contract of a virtual clock.
    Breach,
    /// The node crashed when it was only allowed to exit.
    Crash,
}
