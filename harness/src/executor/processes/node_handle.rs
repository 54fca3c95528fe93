//! The state of one node on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::SocketAddr;

use temblor_checkers::status::ProcessStatus;
use tokio::task::JoinSet;

use super::child::NodeProcess;
use super::logs::Log;
use super::shim::Shim;
use crate::testbed::machines::control::Response;

/// One node.
#[derive(Debug, Default)]
pub struct NodeHandle {
    /// Its process, if it has one.
    pub life: Option<NodeProcess>,
    /// The outside pid of its last process.
    pub pid: Option<i32>,
    /// When it was started, in ns.
    pub begun_ns: u64,
    /// Whether this process got SIGKILL; then it may have been in the middle of a line.
    pub is_killed: bool,
    /// Whether it got SIGKILL, or its machine has lost power.
    pub is_dying: bool,
    /// The daemon that has ended its machine, and its status.
    pub ended_daemon: Option<(String, String)>,
    /// The daemons that have exited with code 0, and so have flushed their logs.
    pub finished: BTreeSet<String>,
    /// Where the present life of each restarted daemon begins in its log, in bytes.
    pub log_starts: BTreeMap<String, u64>,
    /// Where the present life of its machine begins in each log, in bytes, by file name.
    pub life_starts: BTreeMap<OsString, u64>,
    /// How often its machine has lost power.
    pub boots: u64,
    /// The logs of a real system.
    pub logs: Vec<Log>,
    /// Whether this life has answered `init`.
    pub is_introduced: bool,
    /// Whether it has offered to read its log again.
    pub can_reread: bool,
    /// Whether it got its neighbours and has not confirmed that yet. If so: whether it reports its syncs.
    pub placing: Option<bool>,
    /// The indications and invalid lines of this life, in bytes.
    pub reported: u64,
    /// Its address for peers.
    pub listen: Option<SocketAddr>,
    /// The tasks of this life: they limit how long it may take to confirm its neighbours.
    pub tasks: JoinSet<()>,
    /// Its connections, if the harness makes them.
    pub shim: Option<Shim>,
}

impl NodeHandle {
    /// Begins a life with this outside pid.
    pub fn begin(&mut self, life: NodeProcess, pid: i32, begun_ns: u64) {
        *self = Self { life: Some(life), pid: Some(pid), begun_ns, boots: self.boots, ..Self::default() };
    }

    /// Takes a response of its machine.
    pub fn note_finished(&mut self, response: &Response) {
        if let Response::Ended { daemon, status, .. } = response
            && ProcessStatus::parse(status).is_success()
        {
            self.finished.insert(daemon.clone());
        }
    }

    /// Queues a line for the node; `false` if that failed, so the line is never sent.
    pub fn send(&self, line: Vec<u8>) -> bool {
        self.life.as_ref().is_some_and(|life| life.input.send(line))
    }
}
