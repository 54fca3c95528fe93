//! Assigns a node to each server that a suite starts ([`crate::testbed::launcher::suite`]).
//!
//! These nodes have no machine, only a network address, a disk and a log. A node is up even without a server.
//! `reports.rs` handles what the suite does, `nodes.rs` the conductor's orders, and `loans.rs` the disks.
//!
//! The executor calls `begin_suite` when the suite's test starts, `handle_suite_report` for each report of its tracer,
//! and `end_suite` when it ends. The state is the executor's `suite`.

mod connection;
mod loans;
mod nodes;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{PathBuf, absolute};
use std::sync::{Arc, Mutex, PoisonError};

use super::launcher::assignments::Assignments;
use super::{Network, ProcessExecutor};
use crate::run::inputs::Input;
use crate::run::user_tests::suite::{Control, SuiteEvent};
use crate::systems::daemons::RealSystem;
use crate::testbed::images::remove;
use crate::testbed::launcher::Workspace;
use crate::testbed::launcher::suite::{Message, Order, Reply, Report, ServerId};
use crate::testbed::machines::seen_inside;
use connection::Connection;
use loans::ServedFolder;
use nodes::Node;

/// The controls that this process has run, keyed by all that they depend on. So a campaign needs only one.
static CONTROLS: Mutex<BTreeMap<String, Arc<Control>>> = Mutex::new(BTreeMap::new());

/// What a run keeps of its suite. It is empty in other runs.
#[derive(Default)]
pub(super) struct Suite {
    /// The nodes for servers, by their positions.
    nodes: BTreeMap<usize, Node>,
    execution: Option<Execution>,
}

/// The execution of the suite that is under way.
struct Execution {
    /// The connection to the tracer, which runs the suite.
    connection: Connection,
    /// Which server runs on which node.
    assignments: Assignments,
    servers: BTreeMap<ServerId, Server>,
    /// The data folder on each node's disk.
    served_folders: BTreeMap<usize, ServedFolder>,
    /// The data folders in which some server has synced.
    synced: BTreeSet<PathBuf>,
    /// How long each server's log was when the present case began, in bytes.
    log_lengths: BTreeMap<PathBuf, u64>,
}

/// A server that the suite has started.
struct Server {
    /// The server's node; `None` if there are too few nodes.
    node: Option<usize>,
    pattern: usize,
    folder: Option<PathBuf>,
    state: ServerState,
    /// Whether a fault has killed the server, so that its next start is a restart.
    is_restart: bool,
    /// Whether the server has ever opened a port.
    has_listened: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ServerState {
    /// The server is new or is being killed, and its stand-in has not yet reported that it can start it.
    AwaitingStandIn,
    /// Only the stand-in runs. It starts the server once the node is up and not paused.
    AwaitingStart,
    Running,
}

impl Suite {
    pub(super) fn of(real: Option<&RealSystem>, names: &[String]) -> Self {
        let patterns = real.filter(|real| real.description.has_suite()).map(|real| real.server_patterns(names));
        let nodes = patterns.into_iter().flatten().flat_map(|pattern| pattern.nodes);
        Self { nodes: nodes.map(|node| (node, Node::default())).collect(), execution: None }
    }

    /// Whether this node is for the suite's servers.
    pub(super) fn has(&self, node: usize) -> bool {
        self.nodes.contains_key(&node)
    }

    /// The server that the suite has on this node, if any.
    fn server_on(&mut self, node: usize) -> Option<(ServerId, &mut Server)> {
        let mut servers = self.execution.as_mut()?.servers.iter_mut();
        servers.find(|(_, server)| server.node == Some(node)).map(|(id, server)| (*id, server))
    }

    /// Asks a server's stand-in to start, kill, pause or resume it.
    fn order(&self, server: ServerId, order: Order) {
        self.execution.iter().for_each(|execution| execution.connection.send(&Message::Order(server, order)));
    }
}

impl<'a> ProcessExecutor<'a> {
    /// The system, if it has a suite.
    pub(super) fn real_with_suite(&self) -> Option<&'a RealSystem> {
        self.setup.launch.real.as_deref().filter(|real| real.description.has_suite())
    }

    fn absolute_log_folder(&self) -> io::Result<PathBuf> {
        absolute(self.setup.folder.file("nodes"))
    }

    /// The key of this run's control in `CONTROLS`; `None` if the run has no control.
    fn control_key(&self) -> Option<String> {
        let real = self.real_with_suite().filter(|real| real.description.script.is_none())?;
        let plan = self.setup.plan;
        Some(format!("{:?}", (real.identity_of_suite(), &plan.nodes, plan.surroundings.disk.is_some())))
    }

    /// Gives the conductor the control of an earlier run, if there was one.
    pub(super) fn reuse_suite_control(&mut self) {
        let controls = || CONTROLS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(control) = self.control_key().and_then(|key| controls().get(&key).cloned()) {
            self.report(Input::Suite(SuiteEvent::Control(control)));
        }
    }

    /// Offers this run's control to later runs.
    pub(super) fn cache_suite_control(&self) {
        if let Some((control, key)) = self.conductor.control().and_then(|control| Some((control, self.control_key()?)))
        {
            CONTROLS.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert(control);
        }
    }

    /// Begins an execution of the suite on this node. Returns the command that runs it under the tracer.
    pub(super) fn begin_suite(&mut self, id: u32, node: usize, command: Vec<String>) -> io::Result<Vec<String>> {
        let (Some(real), Network::Packets(network)) = (self.real_with_suite(), self.network.clone()) else {
            return Ok(command);
        };

        self.end_suite(None);
        let names = &self.setup.plan.nodes;
        self.suite.execution = Some(Execution {
            connection: Connection::listen(&network, node, id, self.sender.clone())?,
            assignments: Assignments::new(real.server_patterns(names)),
            servers: BTreeMap::new(),
            served_folders: BTreeMap::new(),
            synced: BTreeSet::new(),
            log_lengths: self
                .server_logs()
                .into_iter()
                .filter_map(|log| Some((log.clone(), log.metadata().ok()?.len())))
                .collect(),
        });

        let logs = self.absolute_log_folder()?;
        real.suite_command(names, &seen_inside(&logs, &logs), Connection::name(id), command)
    }

    /// Ends the execution with this id, or any. The end of its tracer has killed the servers that were left.
    pub(super) fn end_suite(&mut self, id: Option<u32>) {
        let Some(execution) = &self.suite.execution else { return };
        if id.is_some_and(|id| id != execution.connection.execution) {
            return;
        }
        execution.served_folders.keys().filter_map(|node| self.disks.of(*node)).for_each(|disk| disk.end_incarnation());
        for server in Vec::from_iter(execution.servers.keys().copied()) {
            self.end_server(server, "signal 9".to_owned(), true);
        }
        self.suite.execution = None;
        self.remove_suite_files();
    }

    /// Removes the suite's copy of the project.
    pub(super) fn remove_suite_files(&self) {
        if self.real_with_suite().is_some() {
            // Whatever stays is removed before the next execution, or with the run's folder.
            let _ = self.absolute_log_folder().and_then(|logs| remove(&Workspace::folder_in(&logs)));
        }
    }

    /// Handles a report of the tracer, and sends the reply that it waits for.
    pub(super) fn handle_suite_report(&mut self, id: u32, report: Report) {
        if self.suite.execution.as_ref().is_none_or(|execution| execution.connection.execution != id) {
            return;
        }
        let reply = self.reply_to(report).unwrap_or_else(|error| {
            self.report(Input::HostFailed(format!("failed to start a server of the suite: {error}")));
            Reply::Refused
        });
        self.suite.execution.iter().for_each(|execution| execution.connection.send(&Message::Reply(reply.clone())));
    }

    fn execution(&mut self) -> &mut Execution {
        self.suite.execution.as_mut().expect("reports and servers belong to an execution")
    }

    fn report_suite_event(&mut self, event: SuiteEvent) {
        // The conductor of a run that is over takes no more inputs.
        if !self.conductor.is_over() {
            self.report(Input::Suite(event));
        }
    }
}
