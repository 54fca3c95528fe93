//! Events: everything that reaches a run from outside, in one queue.

use std::process::ExitStatus;

use super::output::Still;
use crate::run::order::Signalled;

/// An event for the controller.
#[derive(Debug)]
pub enum ControllerEvent {
    /// A node wrote complete lines, each with its LF.
    Output {
        /// The node's position.
        node: usize,
        /// The lines.
        lines: Vec<u8>,
    },
    /// A node's output has ended in the middle of a line.
    Torn {
        /// The node's position.
        node: usize,
        /// The incomplete line.
        line: Vec<u8>,
    },
    /// A node wrote too much; temblor stopped reading its output.
    Flood {
        /// The node's position.
        node: usize,
        /// The amount in this life.
        bytes: u64,
    },
    /// A node's process has ended, and all its output has been read.
    Exited {
        /// The node's position.
        node: usize,
        /// Its exit status.
        status: ExitStatus,
    },
    /// The time for a node to confirm its neighbours is over.
    Unplaced {
        /// The node's position.
        node: usize,
    },
    /// The result of stopping a node.
    Stopped {
        /// The kernel's answer.
        signalled: Signalled,
        /// The node, if it is stopped.
        still: Option<Still>,
    },
    /// The result of continuing a node.
    Continued(Signalled),
    /// The node that this fault watches has written to its files.
    Wrote {
        /// The fault's id.
        fault: u32,
    },
    /// A node's machine has responded on its control channel.
    Responded {
        /// The node.
        node: usize,
        /// Its response.
        response: crate::testbed::machines::control::Response,
    },
    /// A script has sent a line.
    Requested {
        /// Its connection.
        connection: u64,
        /// The line.
        request: Vec<u8>,
        /// Takes the reply.
        reply: tokio::sync::oneshot::Sender<serde_json::Value>,
    },
    /// That connection has ended.
    Disconnected(u64),
    /// A served disk has something to report.
    Disk,
    /// Something has suspended the harness, and it continues.
    Woken,
    /// The proxy has seen the frame for the frame anchor at this position.
    Frame(usize),
}
