//! Starts, kills, pauses and resumes the nodes of a suite's servers, as the conductor orders.
//!
//! A node exists even while the suite runs no server on it. So each order changes the [`Node`], and is passed on to the
//! server's stand-in only if there is one.
//!
//! The states are in the executor's `suite`. The `report_*` methods answer the conductor once the tracer confirms an
//! order.

use temblor_checkers::status::ProcessStatus;

use super::ServerState;
use crate::executor::processes::node_handle::NodeHandle;
use crate::executor::processes::signals::ExpectedState;
use crate::executor::processes::{Network, ProcessExecutor};
use crate::run::inputs::{Input, Signalled};
use crate::testbed::launcher::suite::{Order, ServerId};

/// A node for the servers of a suite.
#[derive(Default)]
pub(super) struct Node {
    state: NodeState,
    /// Whether a fault pauses the node, so that no server may start on it.
    is_paused: bool,
    /// The fault that waits for its pause to take effect, and since when, in ns.
    pending_pause: Option<(u32, u64)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum NodeState {
    #[default]
    Down,
    /// The conductor waits for the node to be ready.
    Starting,
    Ready,
    /// A fault has killed the node, and the conductor waits for its exit.
    Killed,
}

impl Node {
    pub(crate) fn is_killed(&self) -> bool {
        self.state == NodeState::Killed
    }

    fn is_up(&self) -> bool {
        matches!(self.state, NodeState::Starting | NodeState::Ready)
    }
}

impl ProcessExecutor<'_> {
    fn server_node(&mut self, node: usize) -> &mut Node {
        self.suite.nodes.get_mut(&node).expect("the caller has checked that")
    }

    /// Starts a node. If a fault has killed its server, it is ready once that listens again.
    pub(in crate::executor::processes) fn start_server_node(&mut self, node: usize) {
        let prepared = std::fs::create_dir_all(self.setup.folder.data(&self.setup.plan.nodes[node]));
        // After a power failure, the node has to refuse connections again.
        let prepared = prepared.and_then(|()| match &self.network {
            Network::Packets(network) if self.suite.server_on(node).is_none() => {
                network.begin_incarnation(node).map(drop)
            }
            _ => Ok(()),
        });
        if let Err(error) = prepared {
            return self.report(Input::NotStarted { node, why: error.to_string() });
        }

        let logs = self.open_logs(node);
        let node_log_offsets = crate::executor::processes::logs::lengths(&logs);
        self.node_handles[node] =
            NodeHandle { logs, node_log_offsets, begun_ns: self.clock.now_ns(), ..NodeHandle::default() };
        *self.server_node(node) = Node { state: NodeState::Starting, ..Node::default() };
        self.report(Input::Started(node));
        self.start_waiting_server(node);
        if self.suite.server_on(node).is_none_or(|(_, server)| !server.has_listened) {
            self.report_ready(node);
        }
    }

    /// Kills a node's server. The exit is reported once only the stand-in is left, or at once without a running server.
    pub(in crate::executor::processes) fn kill_server_node(&mut self, node: usize) {
        if !self.server_node(node).is_up() {
            return;
        }
        if self.conductor.is_over() {
            self.server_node(node).state = NodeState::Down;
            return;
        }

        self.server_node(node).state = NodeState::Killed;
        self.report_paused(node, false);
        match self.suite.server_on(node) {
            Some((id, server)) if server.state == ServerState::Running => {
                server.state = ServerState::AwaitingStandIn;
                server.is_restart = true;
                self.suite.order(id, Order::Kill);
            }
            _ => self.report_killed(node),
        }
    }

    /// Pauses or resumes a node's server for a fault.
    pub(in crate::executor::processes) fn signal_server_node(
        &mut self,
        fault: u32,
        node: usize,
        change: ExpectedState,
    ) {
        let running =
            self.suite.server_on(node).filter(|(_, server)| server.state == ServerState::Running).map(|(id, _)| id);
        let now_ns = self.clock.now_ns();
        let server_node = self.server_node(node);
        server_node.is_paused = change == ExpectedState::Stopped;
        if server_node.is_paused {
            server_node.pending_pause = Some((fault, now_ns));
            return match running {
                Some(server) => self.suite.order(server, Order::Pause),
                None => self.report_paused(node, false),
            };
        }

        if let Some(server) = running {
            self.suite.order(server, Order::Resume);
        }
        self.start_waiting_server(node);
        self.report(Input::Resumed(Signalled { fault, seen: true, after_ns: 0, restless: 0, relay: None }));
    }

    /// Handles a stand-in's report that no server runs in its place, and that it waits for the order to start one.
    pub(super) fn handle_stand_in_waiting(&mut self, id: ServerId) {
        let Some(node) = self.node_of(id) else { return };
        self.execution().servers.entry(id).and_modify(|server| server.state = ServerState::AwaitingStart);
        self.report_killed(node);
        self.start_waiting_server(node);
    }

    /// Starts the server that waits on a node, unless the node is down or paused.
    fn start_waiting_server(&mut self, node: usize) {
        let server_node = self.server_node(node);
        if !server_node.is_up() || server_node.is_paused {
            return;
        }
        if let Some((id, server)) =
            self.suite.server_on(node).filter(|(_, server)| server.state == ServerState::AwaitingStart)
        {
            server.state = ServerState::Running;
            self.suite.order(id, Order::Start);
        }
    }

    /// Reports a node as ready, if it is starting.
    pub(super) fn report_ready(&mut self, node: usize) {
        if self.server_node(node).state == NodeState::Starting {
            self.server_node(node).state = NodeState::Ready;
            self.report(Input::Ready { node, reports_syncs: false });
        }
    }

    /// Reports the exit of a node, if a fault has killed it.
    pub(super) fn report_killed(&mut self, node: usize) {
        if self.server_node(node).is_killed() {
            self.server_node(node).state = NodeState::Down;
            self.report_disk_notices();
            self.finish_logs(node);
            self.report(Input::ExitCause { node, daemon: None });
            self.report(Input::Exited { node, status: ProcessStatus::KILLED, why: None });
        }
    }

    /// Reports to the fault that waits for a pause whether the node's server has stopped.
    pub(super) fn report_paused(&mut self, node: usize, seen: bool) {
        if let Some((fault, since_ns)) = self.server_node(node).pending_pause.take() {
            let after_ns = self.clock.now_ns() - since_ns;
            self.report(Input::Paused(Signalled { fault, seen, after_ns, restless: 0, relay: None }));
        }
    }
}
