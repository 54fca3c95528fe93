//! Handles what a suite does with its servers, and passes it on to the conductor.
//!
//! The suite's tracer sends a [`Report`] and waits until `reply_to` has handled it. These methods update the servers in
//! the suite's current execution, and send a [`SuiteEvent`] to the conductor for each change.

use std::io;
use std::path::PathBuf;

use temblor_checkers::status::ProcessStatus;

use super::{Server, ServerState};
use crate::executor::processes::{Network, ProcessExecutor};
use crate::run::user_tests::suite::SuiteEvent;
use crate::store::case_lines::{CaseLine, LineEnd};
use crate::store::logs::last_error;
use crate::systems::daemons::Extent;
use crate::testbed::launcher::suite::{Reply, Report, ServerId};
use crate::testbed::launcher::{Match, ServerCommand};
use crate::testbed::machines::seen_inside;

/// The variable in which pytest names its case, as in `test_a.py::test_b (call)`.
const CASE_VARIABLE: &str = "PYTEST_CURRENT_TEST";

impl ProcessExecutor<'_> {
    /// Handles a report, and returns the tracer's reply.
    pub(super) fn reply_to(&mut self, report: Report) -> io::Result<Reply> {
        match report {
            Report::New { server, found: matched, pid, command, folder } => {
                return self.assign_node(server, matched, pid, &command, folder);
            }

            // The server's data folder is to be moved onto a served disk.
            Report::Lend(server) => return self.load_folder_onto_disk(server),
            // Only the stand-in runs, and it waits for the order to start its server.
            Report::Parked(server) => self.handle_stand_in_waiting(server),
            Report::Starting { server, has_loan, is_abandoned } => {
                self.attach_server(server, has_loan, is_abandoned)?
            }
            Report::Listens { server, pid, port } => {
                if let Some(node) = self.node_of(server) {
                    self.execution().servers.entry(server).and_modify(|server| server.has_listened = true);
                    self.report_suite_event(SuiteEvent::Listens { node, pid, port });
                    self.report_ready(node);
                }
            }
            Report::Crashed { server, status } => {
                if let Some(node) = self.node_of(server).filter(|node| !self.node_handles[*node].is_dying) {
                    self.report_exit_context(node);
                    self.report_suite_event(SuiteEvent::Crashed { node, status: ProcessStatus::parse(&status) });
                }
            }

            // The suite has sent a fatal signal to one of the server's processes.
            Report::Provoked { server, is_main } => {
                if let Some(node) = self.node_of(server) {
                    self.read_logs(node, Extent::Lines);
                    self.report_suite_event(SuiteEvent::Provoked { node, is_main });
                }
            }
            Report::Dying(server) => self.release_disk(server),
            Report::Paused(server) => self.node_of(server).into_iter().for_each(|node| self.report_paused(node, true)),
            Report::Shared(server) => self.note_shared_folder(server),
            // The server no longer uses its data folder.
            Report::Returned { server, is_killed } => self.return_folder(server, is_killed),
            Report::Ended { server, status, is_signalled } => self.end_server(server, status, is_signalled),
            Report::Synced => self.sync_served_folders(),
            Report::Case(case) => self.end_case(case),
        }
        Ok(Reply::Done)
    }

    pub(super) fn node_of(&mut self, server: ServerId) -> Option<usize> {
        self.execution().servers.get(&server)?.node
    }

    /// Finds a node for a new server. Without one, it runs on the suite's machine.
    fn assign_node(
        &mut self,
        id: ServerId,
        matched: Match,
        pid: i32,
        command: &ServerCommand,
        folder: Option<PathBuf>,
    ) -> io::Result<Reply> {
        let real = self.real_with_suite().expect("only a suite has servers");
        let names = &self.setup.plan.nodes;
        let execution = self.execution();
        let matched = execution.assignments.numbered(matched, command);
        let assigned = execution.assignments.assign(id as usize, matched, command);

        // Remember the server even if it gets no node. The count of those without one goes into the explanation.
        let without_node =
            execution.servers.values().filter(|other| other.node.is_none() && other.pattern == matched.pattern).count();
        let folder_text = folder.as_ref().map(|folder| folder.display().to_string());
        let node = assigned.ok();
        let pattern = matched.pattern;
        execution.servers.insert(
            id,
            Server {
                node,
                pattern,
                folder,
                state: ServerState::AwaitingStandIn,
                is_restart: false,
                has_listened: false,
            },
        );

        let node = match assigned {
            Ok(node) => node,
            Err(refusal) => {
                let why = execution.assignments.explain(matched, refusal, without_node, names);
                self.report_suite_event(SuiteEvent::NoNode { why, missing: matched.number.unwrap_or(without_node) });
                return Ok(Reply::Refused);
            }
        };

        let process = execution.assignments.process_of(node).to_owned();
        let case =
            command.environment.get(CASE_VARIABLE).map(|case| case.rsplit_once(" (").map_or(&**case, |(case, _)| case));
        // Packets so far are those of the node's last server.
        self.read_traffic();
        self.report_suite_event(SuiteEvent::Started {
            node,
            process,
            pid,
            folder: folder_text,
            case: case.map(str::to_owned),
        });
        let logs = self.absolute_log_folder()?;
        Ok(Reply::Placed(real.place(&names[node], &seen_inside(&logs, &logs), command, self.disks.of(node).is_some())))
    }

    /// Gives a server that is about to run the network and the disk of its node.
    fn attach_server(&mut self, id: ServerId, has_loan: bool, is_abandoned: bool) -> io::Result<()> {
        let node = self.node_of(id).expect("only a server with a node starts");
        let namespace = self.execution().connection.descriptor()?;
        if has_loan {
            self.serve_suite_folder(node, &namespace)?;
        }
        // A power failure may have come since the order to start.
        if let Network::Packets(network) = &self.network
            && !self.suite.nodes[&node].is_killed()
        {
            network.adopt(node, &namespace)?;
        }
        if self.execution().servers[&id].is_restart {
            self.report_suite_event(SuiteEvent::Restarted { node, is_abandoned });
        }
        Ok(())
    }

    /// Reports a case. What the servers have logged until now belongs to it.
    fn end_case(&mut self, mut case: CaseLine) {
        self.read_all_logs(Extent::Lines);
        for log in self.server_logs() {
            let length = log.metadata().map_or(0, |facts| facts.len());
            let from = self.execution().log_lengths.insert(log.clone(), length).unwrap_or(0);
            if matches!(case.end, LineEnd::Failed(_)) && case.error.is_none() {
                case.error = last_error(&log, from, false).map(|line| format!("a server logged: {line}"));
            }
        }
        self.report_suite_event(SuiteEvent::Case(case));
    }

    /// The paths of the logs of all nodes for servers.
    pub(super) fn server_logs(&self) -> Vec<PathBuf> {
        let logs = self.suite.nodes.keys().flat_map(|node| &self.node_handles[*node].logs);
        logs.map(|(_, log)| log.path().to_owned()).collect()
    }

    /// Reports what may explain the end of a server's process.
    fn report_exit_context(&mut self, node: usize) {
        self.report_disk_notices();
        self.read_traffic();
        self.read_logs(node, Extent::Lines);
    }

    /// Frees the node of a server that has ended, and reports that.
    pub(super) fn end_server(&mut self, id: ServerId, status: String, is_signalled: bool) {
        let execution = self.execution();
        let Some(node) = execution.servers.remove(&id).and_then(|server| server.node) else { return };
        execution.assignments.vacate(node, status.clone());
        // A fault must not write to the folder any more.
        execution.served_folders.retain(|_, served_folder| served_folder.owner != id || served_folder.is_mounted);
        if self.conductor.is_over() {
            return;
        }

        self.report_exit_context(node);
        self.read_logs(node, Extent::All);
        let is_signalled = is_signalled || self.suite.nodes[&node].is_killed();
        self.report_suite_event(SuiteEvent::Ended { node, status: ProcessStatus::parse(&status), is_signalled });

        // Answer whatever the conductor still awaits from this node: a pause, an exit or its readiness.
        self.report_paused(node, false);
        self.report_killed(node);
        self.report_ready(node);
    }
}
