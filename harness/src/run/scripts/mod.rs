//! Serves the control socket, over which a user's script or test asks for faults, the state of the cluster, and
//! commands on nodes (`harness/docs/scripts.md`).
//!
//! Each request is a line of JSON. Its reply may have to wait, for example until a fault is in force. Scripted faults
//! are collected in a plan of their own, so that they are validated like planned ones, and the same nemesis injects
//! them. They are possible only in the main phase.
//!
//! The conductor passes each line to `handle_line`, and polls the pending replies. For example, `{"op":"lift","id":3}`
//! gets `{"ok":true,"lifted":[3]}`. A plain `leader` means the leader of role 0.

pub(super) mod faults;
mod nodes;
mod recording;
mod reports;
mod shorthand;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use temblor_workloads::plan::{Fault, Plan};
use temblor_workloads::setting::Setting;

use self::nodes::exec;
use super::nemesis::Nemesis;
use super::node_output::Indication;
use super::nodes::Nodes;
use super::outputs::Outputs;
use super::recorder::Type;
use super::requests::clients::Clients;
use super::schedule::Schedule;
use super::state::Run;
use super::user_tests::suite::Suite;
use crate::systems::daemons::test_commands::TestLayout;
use recording::{Completion, Invocation, Recording};
use reports::{Messages, Report};
use shorthand::Injection;

/// A line from a script.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
enum Request {
    Inject(Box<Injection>),
    Lift {
        id: u32,
    },
    Heal {},
    /// Heals all faults, and begins no planned one for this time.
    Quiet {
        for_us: u64,
    },
    Status {},
    /// Runs a command on a node. `in` names the daemon in whose container it runs.
    Exec {
        node: String,
        command: Vec<String>,
        limit_us: Option<u64>,
        r#in: Option<String>,
    },
    Stop {},
    /// Adds a client's invocation to the history. `Ok`, `Fail` and `Info` complete it.
    Invoke(Invocation),
    Ok(Completion),
    Fail(Completion),
    Info(Completion),
    Report(Report),
}

/// What a connection waits for.
#[derive(Debug)]
pub(super) enum Wait {
    /// Until the fault with this id may begin. A change of members or versions has to wait for an earlier one.
    Queued(u32),
    /// Until the fault with this id is in force, or already over.
    InForce(u32),
    /// Until these faults are over; an error after this time, in ns.
    Healed(Vec<u32>, u64),
}

/// What a valid request still needs of the conductor.
#[derive(Debug)]
pub(super) enum Response {
    /// The request is complete, with these fields for its reply.
    Reply(Value),
    Wait(Wait),
    /// Run this command on a node. Its end sends the reply.
    Execute {
        test: Box<TestLayout>,
        node: usize,
        command: Vec<String>,
    },
    /// End the main phase.
    Stop,
    /// Handle this event as if the node had reported it.
    Indicate(usize, Indication),
    /// Refuse a fault for this reason, which excuses the running tests.
    OutOfPhase(&'static str),
}

/// What the scripts of a run have asked for.
#[derive(Debug, Default)]
pub(super) struct Scripts {
    /// The faults that the system allows, and the plan that collects the scripted ones. `None` without a socket.
    validation: Option<(Setting, Plan)>,
    /// Whether the nodes have their own clocks, which faults can change.
    has_clocks: bool,
    /// Whether anything but a heal was requested. pytest's fixture asks for that even after a test that did nothing.
    pub is_in_use: bool,
    /// The scripted faults, by id.
    pub faults: BTreeMap<u32, Arc<Fault>>,
    /// The connections whose replies are pending.
    pub waits: Vec<(u64, Wait)>,
    /// Until when no fault of the plan begins, in ns.
    pub quiet_until_ns: u64,
    /// The client operations that scripts add to the history.
    recording: Recording,
    /// The ids of the messages that scripts have reported.
    messages: Messages,
}

/// What the scripts borrow from the rest of a run.
pub(super) struct Context<'a> {
    pub run: &'a Run<'a>,
    pub nodes: &'a Nodes,
    pub nemesis: &'a Nemesis,
    /// The number of commands that scripts have running.
    pub running_commands: usize,
    pub suite: &'a mut Suite,
    /// Each process of a script is a new client.
    pub clients: &'a mut Clients,
    pub schedule: &'a mut Schedule,
    pub out: &'a mut Outputs,
}

impl Scripts {
    /// Scripts that may ask for the faults which this setting allows.
    pub(super) fn new(plan: &Plan, setting: Setting, has_clocks: bool) -> Self {
        let Plan { algorithm, over, nodes, workload, length_us, beyond_model, .. } = plan.clone();
        let plan = Plan { algorithm, over, nodes, workload, length_us, beyond_model, ..Plan::default() };
        Self { validation: Some((setting, plan)), has_clocks, ..Self::default() }
    }

    /// Forgets a fault that could not begin.
    pub(crate) fn forget(&mut self, id: u32) {
        self.faults.remove(&id);
        if let Some((_, plan)) = &mut self.validation {
            plan.faults.retain(|fault| fault.id != id);
        }
    }

    /// The faults that scripts got, as a plan has them.
    pub(crate) fn accepted_faults(&self) -> &[Fault] {
        self.validation.as_ref().map_or(&[], |(_, plan)| &plan.faults)
    }

    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    pub(crate) fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Parses a request, and carries it out as far as the scripts can by themselves.
    pub(crate) fn handle_line(
        &mut self,
        connection: u64,
        line: &[u8],
        cx: &mut Context<'_>,
    ) -> Result<Response, String> {
        let request = serde_json::from_slice(line).map_err(|error| format!("invalid request: {error}"))?;
        self.is_in_use |= !matches!(request, Request::Heal {});
        self.handle_request(connection, request, cx)
    }

    fn handle_request(&mut self, connection: u64, request: Request, cx: &mut Context<'_>) -> Result<Response, String> {
        Ok(match request {
            Request::Inject(injection) => self.request_fault(*injection, cx.run, cx.nodes, cx.suite)?,
            Request::Lift { id } if !self.faults.contains_key(&id) => {
                return Err(format!("fault {id} was not injected by a script"));
            }
            Request::Lift { id } => Response::Wait(self.heal(vec![id], cx.run, cx.nemesis, cx.schedule)),
            Request::Heal {} => {
                Response::Wait(self.heal(Vec::from_iter(cx.nemesis.running_ids()), cx.run, cx.nemesis, cx.schedule))
            }
            Request::Quiet { for_us } => Response::Wait(self.pause_faults(for_us, cx)),
            Request::Status {} => Response::Reply(self.status(cx)),
            Request::Exec { node, command, limit_us, r#in } => {
                // `beside` wraps a command to run in a daemon's container. An empty one is left for `exec` to reject.
                let container = if command.is_empty() { None } else { r#in.as_deref() };
                exec(
                    &node,
                    crate::testbed::images::beside(container, command),
                    limit_us,
                    cx.running_commands,
                    cx.run,
                    cx.nodes,
                    cx.suite,
                )?
            }
            // `temblor up` is the command that runs a script in place of a plan.
            Request::Stop {} if !cx.run.is_scripted() => return Err("only `temblor up` can be stopped".to_owned()),
            Request::Stop {} => Response::Stop,
            Request::Report(report) => self.record_report(report, cx)?,
            Request::Invoke(invocation) => Response::Reply(self.record_invocation(connection, invocation, cx)?),
            Request::Ok(completion) => {
                Response::Reply(self.record_completion(connection, Type::Ok, completion, cx.out)?)
            }
            Request::Fail(completion) => {
                Response::Reply(self.record_completion(connection, Type::Fail, completion, cx.out)?)
            }
            Request::Info(completion) => {
                Response::Reply(self.record_completion(connection, Type::Info, completion, cx.out)?)
            }
        })
    }

    /// Whether a script has asked for a pause of the faults that is not over.
    pub(crate) fn are_faults_paused(&self, run: &Run<'_>) -> bool {
        run.now_ns < self.quiet_until_ns
    }

    /// Whether a fault of the plan or of a script may lead to the restart of a node.
    pub(crate) fn has_restarting_faults(&self, run: &Run<'_>) -> bool {
        let mut faults = run.task.plan.faults.iter().chain(self.faults.values().map(|fault| &**fault));
        faults.any(|Fault { fault, .. }| fault.is_crash() || fault.needs_disk() || fault.changes_version())
    }
}
