//! The events that background tasks send to the controller. They share one queue, so the controller handles them one at
//! a time. Nodes are identified by their position in the plan.

use std::process::ExitStatus;

use super::output::PausedNode;
use crate::run::inputs::Signalled;

/// An event for the controller.
#[derive(Debug)]
pub(super) enum ControllerEvent {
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
        /// The amount since the node's last start.
        bytes: u64,
    },
    /// A node's process has ended, and all its output has been read.
    Exited {
        /// The node's position.
        node: usize,
        /// The process's exit status.
        status: ExitStatus,
    },
    /// The time for a node to answer the `topology` message is over.
    TopologyTimeout {
        /// The node's position.
        node: usize,
    },
    /// The result of pausing a node with SIGSTOP.
    Stopped {
        /// Whether and when the kernel confirmed the stop.
        signalled: Signalled,
        /// Measures the node's output during the pause; `None` if the stop was not confirmed.
        paused: Option<PausedNode>,
    },
    /// The result of resuming a node with SIGCONT.
    Continued(Signalled),
    /// A fault that was waiting for a node to write to its files has seen a write, and killed the node.
    Wrote {
        /// The fault's id.
        fault: u32,
    },
    /// The supervisor of a node's daemons has responded on its control channel.
    Responded {
        /// The node.
        node: usize,
        /// The response.
        response: crate::testbed::machines::control::Response,
    },
    /// A user's script has sent a line to the control socket, for example to request a fault.
    Requested {
        /// The number of the script's connection.
        connection: u64,
        /// The line.
        request: Vec<u8>,
        /// Where to send the reply.
        reply: tokio::sync::oneshot::Sender<serde_json::Value>,
    },
    /// The connection with this number to the control socket has ended.
    Disconnected(u64),
    /// The tracer of a suite has a report, and waits for the reply.
    Suite {
        /// The id of the suite's execution.
        execution: u32,
        /// The report.
        report: Box<crate::testbed::launcher::suite::Report>,
    },
    /// A served disk has a notice.
    Disk,
    /// temblor itself was suspended, and has got SIGCONT.
    Resumed,
    /// A frame that the plan waits for has been seen. The number is its index among the awaited ones.
    Frame(usize),
}

impl ControllerEvent {
    /// The node whose incarnation has caused the event.
    pub(super) fn node(&self) -> Option<usize> {
        match self {
            Self::Output { node, .. }
            | Self::Torn { node, .. }
            | Self::Flood { node, .. }
            | Self::Responded { node, .. }
            | Self::Exited { node, .. } => Some(*node),
            _ => None,
        }
    }
}
