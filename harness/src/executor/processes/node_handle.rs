//! The executor's state for one node. All of it except `power_failures` is reset for each incarnation.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::SocketAddr;

use temblor_checkers::status::ProcessStatus;
use tokio::task::JoinSet;

use super::child::NodeProcess;
use super::shared_log::SharedLog;
use super::shim::Shim;
use crate::run::inputs::Input;
use crate::testbed::machines::control::{Request, Response};

/// One node.
#[derive(Debug, Default)]
pub(super) struct NodeHandle {
    /// The node's process; `None` while the node is down.
    pub process: Option<NodeProcess>,
    /// The pid of the latest process, as seen from outside temblor's PID namespace.
    pub pid: Option<i32>,
    /// When this incarnation began, in ns.
    pub begun_ns: u64,
    /// Whether this process got SIGKILL, which excuses an incomplete last line of output.
    pub is_killed: bool,
    /// Whether the node was killed, lost its power, or was stopped for good. Errors that it logs from then on are ignored.
    pub is_dying: bool,
    /// Whether its daemons got SIGTERM before the end of the run.
    pub is_terminating: bool,
    /// How many of the node's threads were busy when a fault's signal came.
    pub busy_threads: Option<u64>,
    /// The name and exit status of the daemon whose exit ended the machine.
    pub ended_daemon: Option<(String, String)>,
    /// The daemons that have exited with code 0, and so have flushed their logs.
    pub cleanly_exited: BTreeSet<String>,
    /// For each daemon that was restarted within this incarnation: where the output of its latest start begins in its
    /// log, in bytes.
    pub daemon_log_offsets: BTreeMap<String, u64>,
    /// For each log file: its length when the whole node last started, in bytes.
    pub node_log_offsets: BTreeMap<OsString, u64>,
    /// How often the node's machine has lost power.
    pub power_failures: u64,
    /// The logs of a real system, each with its daemon's position in the description; `None` for the adapter.
    pub logs: Vec<(Option<usize>, SharedLog)>,
    /// Whether this incarnation has answered `init`.
    pub is_initialized: bool,
    /// Whether the node has offered to read the system's replicated log again on request.
    pub can_reread: bool,
    /// The event that reports the node as ready. It is held back until the node answers `topology`, the message that
    /// lists its neighbours, or until that times out.
    pub pending_ready: Option<Input>,
    /// The bytes of events and invalid lines that this incarnation has written to stdout, which are limited.
    pub report_bytes: u64,
    /// The address where the node listens for peers.
    pub listen: Option<SocketAddr>,
    /// The timer for the reply to `topology`. The next incarnation drops it.
    pub tasks: JoinSet<()>,
    /// The connections to peers, if temblor makes them for the node.
    pub shim: Option<Shim>,
}

impl NodeHandle {
    /// Resets the handle for a new incarnation. `pid` is valid outside temblor's PID namespace.
    pub(super) fn begin(&mut self, process: NodeProcess, pid: i32, begun_ns: u64) {
        *self = Self {
            process: Some(process),
            pid: Some(pid),
            begun_ns,
            power_failures: self.power_failures,
            ..Self::default()
        };
    }

    /// Adds a daemon to `cleanly_exited` if this response of the machine reports its clean exit.
    pub(crate) fn note_finished(&mut self, response: &Response) {
        if let Response::Ended { daemon, status, .. } = response
            && ProcessStatus::parse(status).is_success()
        {
            self.cleanly_exited.insert(daemon.clone());
        }
    }

    /// Records that a signal has found so many threads busy. A shutdown may send several.
    pub(crate) fn note_busy_threads(&mut self, count: u64) {
        self.busy_threads = self.busy_threads.max(Some(count));
    }

    /// Queues a request for the node's machine; `false` if the node is down or takes no requests.
    pub(super) fn request(&self, request: &Request) -> bool {
        self.process.as_ref().is_some_and(|process| process.request(request))
    }

    /// Queues a line for the node; `false` if that failed, so the line is never sent.
    pub(super) fn send(&self, line: Vec<u8>) -> bool {
        self.process.as_ref().is_some_and(|process| process.input.send(line))
    }
}
