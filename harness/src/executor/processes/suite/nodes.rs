//! Carries out the conductor's orders for the nodes of a suite's servers.

use super::Stage;
use crate::executor::processes::node_handle::NodeHandle;
use crate::executor::processes::signals::ExpectedState;
use crate::executor::processes::{Network, ProcessExecutor};
use crate::run::inputs::Input;
use crate::run::order::{Event, Signalled};
use crate::testbed::launcher::suite::{Order, ServerId};

#[derive(Default)]
pub(super) struct Node {
    is_up: bool,
    /// Whether the conductor waits for its exit, or for it to be ready.
    pub is_killed: bool,
    is_starting: bool,
    is_paused: bool,
    /// The fault that waits for the pause to take effect, and since when, in ns.
    pausing: Option<(u32, u64)>,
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
            Network::Packets(network) if self.suite.server_on(node).is_none() => network.begin_life(node).map(drop),
            _ => Ok(()),
        });
        if let Err(error) = prepared {
            return self.notify(Event::NotStarted { node, why: error.to_string() });
        }

        let logs = self.open_logs(node);
        let life_starts = crate::executor::processes::logs::lengths(&logs);
        self.node_handles[node] =
            NodeHandle { logs, life_starts, begun_ns: self.clock.now_ns(), ..NodeHandle::default() };
        *self.server_node(node) = Node { is_up: true, is_starting: true, ..Node::default() };
        self.notify(Event::Started(node));
        self.start_parked(node);
        if self.suite.server_on(node).is_none_or(|(_, server)| !server.has_listened) {
            self.report_ready(node);
        }
    }

    pub(in crate::executor::processes) fn kill_server_node(&mut self, node: usize) {
        let state = self.server_node(node);
        if !std::mem::take(&mut state.is_up) || self.conductor.is_over() {
            return;
        }
        self.server_node(node).is_killed = true;
        self.report_paused(node, false);
        match self.suite.server_on(node) {
            Some((id, server)) if server.stage == Stage::Running => {
                server.stage = Stage::Parking;
                server.is_restart = true;
                self.suite.order(id, Order::Kill);
            }
            _ => self.report_killed(node),
        }
    }

    pub(in crate::executor::processes) fn signal_server_node(
        &mut self,
        fault: u32,
        node: usize,
        change: ExpectedState,
    ) {
        let running = self.suite.server_on(node).filter(|(_, server)| server.stage == Stage::Running).map(|(id, _)| id);
        let now_ns = self.clock.now_ns();
        let state = self.server_node(node);
        state.is_paused = change == ExpectedState::Stopped;
        if state.is_paused {
            state.pausing = Some((fault, now_ns));
            return match running {
                Some(server) => self.suite.order(server, Order::Pause),
                None => self.report_paused(node, false),
            };
        }

        running.into_iter().for_each(|server| self.suite.order(server, Order::Resume));
        self.start_parked(node);
        self.notify(Event::Continued(Signalled { fault, seen: true, after_ns: 0, restless: 0, relay: None }));
    }

    pub(super) fn handle_parked(&mut self, id: ServerId) {
        let Some(node) = self.node_of(id) else { return };
        self.execution().servers.entry(id).and_modify(|server| server.stage = Stage::Parked);
        self.report_killed(node);
        self.start_parked(node);
    }

    /// Lets the server of a node run, if both are ready for that.
    fn start_parked(&mut self, node: usize) {
        let Node { is_up: true, is_paused: false, .. } = self.server_node(node) else { return };
        if let Some((id, server)) = self.suite.server_on(node).filter(|(_, server)| server.stage == Stage::Parked) {
            server.stage = Stage::Running;
            self.suite.order(id, Order::Start);
        }
    }

    pub(super) fn report_ready(&mut self, node: usize) {
        let state = self.server_node(node);
        if state.is_up && std::mem::take(&mut state.is_starting) {
            self.notify(Event::Ready { node, reports_syncs: false });
        }
    }

    pub(super) fn report_killed(&mut self, node: usize) {
        if std::mem::take(&mut self.server_node(node).is_killed) {
            self.report_disk_notices();
            self.finish_logs(node);
            self.apply(Input::ExitCause { node, daemon: None });
            self.notify(Event::Exited { node, status: "signal 9".to_owned(), why: None });
        }
    }

    /// Tells the fault that waits for a pause whether the node's server has stopped.
    pub(super) fn report_paused(&mut self, node: usize, seen: bool) {
        if let Some((fault, since_ns)) = self.server_node(node).pausing.take() {
            let after_ns = self.clock.now_ns() - since_ns;
            self.notify(Event::Stopped(Signalled { fault, seen, after_ns, restless: 0, relay: None }));
        }
    }
}
