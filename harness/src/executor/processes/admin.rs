//! Runs operator commands and tests on the machines of a real system, and signals single daemons.
//!
//! The event loop sends each command to the machine's supervisor with `run_on_machine`, which returns at once. It later
//! passes the supervisor's response to `handle_response`, which reports it to the conductor. [`Admin`] specifies what
//! to run. The command's id identifies who gets the result, such as a fault or the n-th execution of a test.
//!
//! These methods use the node's handle for the control channel, and `setup` for the description's commands.

use std::io;

use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::CloseBy;

use super::{ProcessExecutor, Setup};
use crate::host::relay::flush_logs;
use crate::run::commands::Admin;
use crate::run::inputs::Input;
use crate::run::outcome::{CommandStatus, Outcome};
use crate::store::logs::last_lines;
use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{Execution, Test, When, junit};
use crate::systems::daemons::{AdminCommand, Extent, Membership};
use crate::testbed::machines::control::{CommandId, DaemonOrder, END_OF_RUN, Request, Response};

/// How many lines of a script's output the history gets.
const LINES: usize = 20;

impl ProcessExecutor<'_> {
    /// Sends a command to a node's machine. If that is impossible, the command ends as refused.
    pub(super) fn run_on_machine(&mut self, job: CommandId, node: usize, admin: Admin) {
        // A killed daemon may lose log lines. `confirm_kill` records that gap once the machine has responded.
        if let (Admin::Daemon(daemon, DaemonOrder::Kill), CommandId::Fault(fault)) = (&admin, job) {
            self.expect_kill(fault, daemon);
        }
        self.node_handles[node].is_terminating |= admin == Admin::Terminate;

        // The servers are up by the first test. See whether tests can reach them without the network.
        if job == CommandId::Test(1) {
            self.detect_shared_socket();
        }

        let is_test = matches!(admin, Admin::Test { .. });
        let request = self.request_for(job, node, admin).and_then(|mut request| {
            if let Request::Test { job: CommandId::Test(id), program, .. } = &mut request
                && is_test
            {
                program.command = self.begin_suite(*id, node, std::mem::take(&mut program.command))?;
            }
            Ok(request)
        });
        match request {
            Ok(request) => {
                if !self.node_handles[node].request(&request) {
                    self.refuse(job, "the machine does not take requests".to_owned());
                }
            }
            Err(error) => self.refuse(job, error.to_string()),
        }
    }

    /// Translates a command into a request for the control channel.
    fn request_for(&self, job: CommandId, node: usize, admin: Admin) -> io::Result<Request> {
        let command_request = |command, peer| self.admin_command(job, &command, node, peer);
        match (admin, job) {
            (Admin::Run { action, peer }, _) => command_request(AdminCommand::Action(action), peer),
            (Admin::SetUp(step), _) => command_request(AdminCommand::Setup(step), node),
            // These three change the membership of `peer` in the cluster.
            (Admin::Remove(peer), _) => command_request(AdminCommand::Remove, peer),
            (Admin::Add(peer), _) => command_request(AdminCommand::Add, peer),
            (Admin::Promote(peer), _) => command_request(AdminCommand::Promote, peer),
            // `key` names a command in the description's `[upgrade]` section.
            (Admin::Upgrade(key), _) => command_request(AdminCommand::Upgrade(key), node),
            (Admin::CheckReady, _) => command_request(AdminCommand::Ready, node),
            // Prints the node's own copy of the data, for comparing replicas.
            (Admin::PrintCopy, _) => command_request(AdminCommand::PrintCopy, node),
            (Admin::Test { test, server, seed }, CommandId::Test(id)) => {
                self.test_command(job, Execution { id, test: &self.tests[test], server, seed, kinds: &[] }, node)
            }
            // A command that sends background requests of these `kinds`.
            (Admin::Test { test, server, seed }, CommandId::Background(id)) => {
                let real = self.setup.launch.real.as_ref().expect("only real systems have tests");
                let (test, kinds) = &real.description.selected_background(self.setup.plan.seed)[test];
                self.test_command(job, Execution { id, test, server, seed, kinds }, node)
            }
            // `temblor ctl exec` runs as an ad hoc test.
            (Admin::Execute(command), CommandId::Test(id)) => {
                let test = &Test::new("exec", command, When::Script);
                self.test_command(job, Execution { id, test, server: node, seed: 0, kinds: &[] }, node)
            }
            (Admin::Cancel, _) => Ok(Request::Cancel { job }),
            // `close_by` is set for an embedded library, which is closed through the process that hosts it.
            (Admin::Terminate, CommandId::Fault(fault)) => Ok(match self.setup.plan.surroundings.close_by {
                Some(by) => Request::Close { fault, by_signal: by == CloseBy::Sigterm },
                None => Request::Terminate { fault },
            }),
            (Admin::Daemon(daemon, order), CommandId::Fault(fault)) => Ok(Request::Order { fault, daemon, order }),
            (admin, _) => unreachable!("{job:?} never asks for {admin:?}"),
        }
    }

    /// The request that runs a command of the description on `node`. The command may refer to the node `peer`.
    fn admin_command(&self, job: CommandId, command: &AdminCommand, node: usize, peer: usize) -> io::Result<Request> {
        let Setup { folder, plan, .. } = *self.setup;
        let real = self.launch_of(node).real.as_ref().expect("a valid plan has commands for real systems only");
        // `is_new` is only for a node's first start. The `view` has the membership changes so far.
        let cluster = (Membership { names: &plan.nodes, node, is_new: false }, self.conductor.nodes().members());
        let mut program = real.admin_command(command, cluster, peer, &folder.data(&plan.nodes[node]))?;
        program.environment.insert(super::sandbox::WORKLOAD.to_owned(), plan.workload.clone());
        Ok(Request::Run { job, program })
    }

    /// The request that executes a test once on `node`.
    fn test_command(&self, job: CommandId, execution: Execution<'_>, node: usize) -> io::Result<Request> {
        let Setup { folder, plan, .. } = *self.setup;
        let real = self.launch_of(node).real.as_ref().expect("only real systems have tests");
        let cluster = (Membership { names: &plan.nodes, node, is_new: false }, self.conductor.nodes().members());
        let (program, folder) = real.test_command(execution, cluster, &folder.data(&plan.nodes[node]))?;
        Ok(Request::Test { job, program, folder })
    }

    /// If a finished command was a test, reports its assertions and JUnit results. Returns the end of its output.
    fn collect_test_results(&mut self, job: CommandId, node: usize, output: String) -> String {
        let CommandId::Test(id) = job else { return output };
        self.end_suite(Some(id));
        let Some(test) = self.conductor.test_of(id) else { return output };

        let logs = self.setup.folder.file("nodes");
        // The output of a `temblor up` script goes to the terminal and a log, not into the response. Read it from the
        // log if a failure of the script is a violation (`judges`).
        let log = logs.join(format!("{}.test-{}.log", self.setup.plan.nodes[node], test.name));
        let output = if test.judges && test.when == When::Script {
            flush_logs();
            last_lines(&log, LINES).join("\n")
        } else {
            output
        };
        // The conductor gets the test's assertions, packets and remote calls before it learns that the test has ended.
        self.read_sdk(node, Extent::All);
        self.read_traffic();
        self.read_remote_calls();
        let has_torn_assertion = self.sdk.remove_execution(node, id);

        // A JUnit report is only kept if it is damaged or has a failed case.
        let path = junit(&logs, id);
        let junit = Junit::read(&path).map(Box::new);
        if junit.as_ref().is_some_and(|junit| junit.failed().next().is_none() && junit.damage.is_none()) {
            let _ = std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path));
        }
        self.report(Input::TestFiles { execution: id, junit, has_torn_assertion });
        output
    }

    /// Passes a machine's response on to the conductor.
    pub(super) fn handle_response(&mut self, node: usize, response: Response) {
        // The response may end a fault, so first record what was logged during it. `Piece` means one read per file.
        self.read_logs(node, Extent::Piece);
        self.node_handles[node].note_finished(&response);

        let (job, outcome) = match response {
            // Unlike `Ended`, this exit is covered by the daemon's restart policy.
            Response::Exited { daemon, status } => {
                return self.daemon_exited(node, daemon, ProcessStatus::parse(&status));
            }
            // After `Request::Close`: the library's process may now exit without ending the machine.
            Response::Closing => {
                if self.setup.plan.surroundings.close_by == Some(CloseBy::Stdin)
                    && let Some(process) = &self.node_handles[node].process
                {
                    process.input.close();
                }
                return;
            }
            Response::Interrupted { busy_threads } => return self.node_handles[node].note_busy_threads(busy_threads),
            Response::Ran { job: CommandId::Probe(id), status, output } => {
                return self.probe_ended(node, id, status.as_deref(), &output);
            }
            Response::Restarted { daemon } => return self.report(Input::DaemonRestarted { node, daemon }),
            // `is_terminated`: the daemon ended after SIGTERM, not by itself.
            Response::Ended { daemon, status, is_terminated: true } => {
                return self.report(Input::DaemonTerminated { node, daemon, status: ProcessStatus::parse(&status) });
            }
            Response::Ended { daemon, status, .. } => {
                // The machine exits next, and this daemon is then reported as the cause.
                self.node_handles[node].ended_daemon = Some((daemon, status));
                return;
            }
            Response::Ran { job, status: Some(status), output } => (
                job,
                Outcome::Ran {
                    status: CommandStatus::parse(&status),
                    output: self.collect_test_results(job, node, output),
                },
            ),
            // Without a status, the command never started, and `output` says why.
            Response::Ran { job, status: None, output } => (job, Outcome::Refused(output)),
            Response::Done { fault, effect } => {
                if effect.is_ok() {
                    self.confirm_kill(node, fault);
                }
                (CommandId::Fault(fault), effect.map_or_else(Outcome::Refused, Outcome::Done))
            }
            Response::Terminated { fault: END_OF_RUN, is_complete: true, .. } => return,
            Response::Terminated { fault: END_OF_RUN, .. } => return self.kill_sender(node),
            Response::Terminated { fault, statuses, is_complete } => {
                (CommandId::Fault(fault), Outcome::Terminated { statuses, is_complete })
            }
        };
        self.report(Input::CommandEnded { job, outcome });
        self.cache_suite_control();
    }

    fn refuse(&mut self, job: CommandId, why: String) {
        self.report(Input::CommandEnded { job, outcome: Outcome::Refused(why) });
    }
}
