//! What the executor, which runs the nodes' processes, knows about one node. All of it except `boots` belongs to one
//! *life*, from a start to the exit.
//!
//! A node of a real system is a *machine*: a supervisor process, in namespaces of its own, that runs the daemons. Other
//! nodes are programs that exchange lines of JSON with temblor, as in Maelstrom.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::SocketAddr;

use temblor_checkers::status::ProcessStatus;
use tokio::task::JoinSet;

use super::child::NodeProcess;
use super::logs::Log;
use super::shim::Shim;
use crate::run::order::Event;
use crate::testbed::machines::control::{Request, Response};

/// One node.
#[derive(Debug, Default)]
pub struct NodeHandle {
    /// The node's process; `None` while the node is down.
    pub life: Option<NodeProcess>,
    /// The pid of the latest process, as seen from outside temblor's PID namespace.
    pub pid: Option<i32>,
    /// When this life began, in ns.
    pub begun_ns: u64,
    /// Whether this process got SIGKILL, which excuses an incomplete last line of output.
    pub is_killed: bool,
    /// Whether a fault has killed the node or cut its power. Errors that it logs from then on are ignored.
    pub is_dying: bool,
    /// Whether a fault has sent its daemons SIGTERM.
    pub is_terminating: bool,
    /// How many of its threads were busy when a fault's signal came.
    pub busy_threads: Option<u64>,
    /// The name and exit status of the daemon whose exit ended the machine.
    pub ended_daemon: Option<(String, String)>,
    /// The daemons that have exited with code 0, and so have flushed their logs.
    pub finished: BTreeSet<String>,
    /// By daemon that was restarted within this life: where the output of its latest start begins in its log, in bytes.
    pub log_starts: BTreeMap<String, u64>,
    /// By file name: the length of each log when this life of the whole machine began, in bytes.
    pub life_starts: BTreeMap<OsString, u64>,
    /// How often its machine has lost power.
    pub boots: u64,
    /// The logs of a real system.
    pub logs: Vec<Log>,
    /// Whether this life has answered `init`, temblor's first message.
    pub is_initialized: bool,
    /// Whether the node has offered to read the system's replicated log again on request.
    pub can_reread: bool,
    /// The event that reports the node as ready. It is held back until the node answers `topology`, the message that
    /// lists its neighbours, or until that times out.
    pub pending_ready: Option<Event>,
    /// The bytes of events and invalid lines that this life has written to stdout, which are limited.
    pub reported: u64,
    /// The address where the node listens for peers.
    pub listen: Option<SocketAddr>,
    /// The timer for the reply to `topology`. The next life drops it.
    pub tasks: JoinSet<()>,
    /// The connections to peers, if temblor makes them for the node.
    pub shim: Option<Shim>,
}

impl NodeHandle {
    /// Begins a life with this outside pid.
    pub fn begin(&mut self, life: NodeProcess, pid: i32, begun_ns: u64) {
        *self = Self { life: Some(life), pid: Some(pid), begun_ns, boots: self.boots, ..Self::default() };
    }

    /// Adds a daemon to `finished` if this response of the machine reports its clean exit.
    pub fn note_finished(&mut self, response: &Response) {
        if let Response::Ended { daemon, status, .. } = response
            && ProcessStatus::parse(status).is_success()
        {
            self.finished.insert(daemon.clone());
        }
    }

    /// Records that a signal has found so many threads busy. A shutdown may send several.
    pub fn note_busy_threads(&mut self, count: u64) {
        self.busy_threads = self.busy_threads.max(Some(count));
    }

    /// Queues a request for the node's machine; `false` if the node is down or takes no requests.
    pub fn request(&self, request: &Request) -> bool {
        self.life.as_ref().is_some_and(|life| life.request(request))
    }

    /// Queues a line for the node; `false` if that failed, so the line is never sent.
    pub fn send(&self, line: Vec<u8>) -> bool {
        self.life.as_ref().is_some_and(|life| life.input.send(line))
    }
}
