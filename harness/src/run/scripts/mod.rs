//! Serves the control socket, over which a user's script or test asks for faults, the state of the cluster, and
//! commands on nodes (`harness/docs/scripts.md`).
//!
//! Each request is a line of JSON. Its reply may have to wait, for example until a fault is in force. Scripted faults
//! are collected in a plan of their own, so that they are validated like planned ones, and the same nemesis injects
//! them. They are possible only in the main phase.
//!
//! The conductor passes each line to `handle_script_line`, and polls the pending replies with `advance_scripts`. For
//! example, `{"op":"lift","id":3}` gets `{"ok":true,"lifted":[3]}`. A plain `leader` means the leader of role 0.
//!
//! Their state is the conductor's `scripts`.

mod recording;
mod reports;
mod shorthand;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Fault, Plan, TIME_MAX_US, When};
use temblor_workloads::setting::Setting;
use temblor_workloads::validity::{check, check_against};

use super::commands::Command;
use super::conductor::Conductor;
use super::nemesis::{NotApplied, fault_ids};
use super::nodes::state::Stage;
use super::phases::Phase;
use super::recorder::Type;
use super::schedule::ScheduleEntry;
use super::user_tests::execution::Origin;
use super::user_tests::suite::REFUSAL;
use crate::host::text::suggested;
use crate::store::record::facts::ScriptedFaults;
use crate::systems::daemons::NodeSubset;
use crate::systems::daemons::test_commands::{self, Overlap, TestLayout};
use recording::{Completion, Invocation, Recording};
use reports::{Messages, Report};
use shorthand::Injection;

/// The most faults that scripts may inject in a run.
const FAULTS_MAX: usize = 1_000;
/// The most commands that scripts may have running.
const COMMANDS_MAX: usize = 64;
/// The ids of scripted faults begin this far above the plan's, which needs further ids to repeat its own faults.
const ID_GAP: usize = 1_000;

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
enum Wait {
    /// Until the fault with this id may begin. A change of members or versions has to wait for an earlier one.
    Queued(u32),
    /// Until the fault with this id is in force, or already over.
    InForce(u32),
    /// Until these faults are over; an error after this time, in ns.
    Healed(Vec<u32>, u64),
}

/// The state of a valid request.
enum Response {
    /// The request is complete, with these fields for its reply.
    Reply(Value),
    Wait(Wait),
    /// A command is running, whose end sends the reply.
    Running,
}

/// What the scripts of a run have asked for.
#[derive(Debug, Default)]
pub(super) struct Scripts {
    /// The faults that the system allows, and the plan that collects the scripted ones. `None` without a socket.
    validation: Option<(Setting, Plan)>,
    /// Whether the nodes have their own clocks, which faults can change.
    has_clocks: bool,
    /// The scripted faults, by id.
    pub faults: BTreeMap<u32, Arc<Fault>>,
    /// The connections whose replies are pending.
    waits: Vec<(u64, Wait)>,
    /// Until when no fault of the plan begins, in ns.
    pub quiet_until_ns: u64,
    /// The client operations that scripts add to the history.
    recording: Recording,
    /// The ids of the messages that scripts have reported.
    messages: Messages,
}

impl Scripts {
    /// The faults that scripts got, as a plan has them.
    pub fn accepted_faults(&self) -> &[Fault] {
        self.validation.as_ref().map_or(&[], |(_, plan)| &plan.faults)
    }

    pub fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    pub fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }
}

impl Conductor<'_> {
    /// Lets scripts ask for the faults that this system allows.
    pub(crate) fn with_scripts(mut self, setting: Setting, has_clocks: bool) -> Self {
        let Plan { algorithm, over, nodes, workload, length_us, beyond_model, .. } = self.task.plan.clone();
        let plan = Plan { algorithm, over, nodes, workload, length_us, beyond_model, ..Plan::default() };
        self.scripts.validation = Some((setting, plan));
        self.scripts.has_clocks = has_clocks;
        self
    }

    /// Whether a script runs in place of a plan.
    pub(super) fn is_scripted(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == test_commands::When::Script)
    }

    /// The scripted faults and the length of the main phase, for `run.json`.
    pub(crate) fn scripted_facts(&self) -> ScriptedFaults {
        // `run_time_ns(0)` is the run's time at which the plan's clock reads 0.
        let length_us = self.user_tests.heal_begun_ns().saturating_sub(self.run_time_ns(0)) / 1_000;
        ScriptedFaults { faults: self.scripts.accepted_faults().to_vec(), length_us }
    }

    pub(super) fn reply(&mut self, connection: u64, reply: Result<Value, String>) {
        let mut line = json!({ "ok": reply.is_ok() });
        let fields = reply.unwrap_or_else(|error| json!({ "error": error }));
        for (key, value) in fields.as_object().into_iter().flatten() {
            line[key] = value.clone();
        }
        self.outbox.push(Command::Reply { connection, line });
    }

    /// Handles a line of a connection, which sends no other until it has the reply.
    pub(super) fn handle_script_line(&mut self, connection: u64, line: &[u8]) {
        // Over this socket, a test can reach a server without sending packets. So from now on, a lack of packets does
        // not show that the user's tests never used the system.
        self.user_tests.note_bypass();

        let request = serde_json::from_slice(line).map_err(|error| format!("invalid request: {error}"));
        let response = request.and_then(|request| self.handle_script_request(connection, request));
        self.respond(connection, response);
    }

    fn handle_script_request(&mut self, connection: u64, request: Request) -> Result<Response, String> {
        Ok(match request {
            Request::Inject(injection) => Response::Wait(Wait::Queued(self.accept_fault(*injection)?)),
            Request::Lift { id } if !self.scripts.faults.contains_key(&id) => {
                return Err(format!("fault {id} was not injected by a script"));
            }
            Request::Lift { id } => Response::Wait(self.heal_for_script(vec![id])),
            Request::Heal {} => Response::Wait(self.heal_for_script(Vec::from_iter(self.nemesis.running_ids()))),
            Request::Quiet { for_us } => Response::Wait(self.pause_faults(for_us)),
            Request::Status {} => Response::Reply(self.status()),
            Request::Exec { node, command, limit_us, r#in } => {
                // `beside` wraps a command to run in a daemon's container. An empty one is left for `exec` to reject.
                let container = if command.is_empty() { None } else { r#in.as_deref() };
                self.exec(connection, &node, crate::testbed::images::beside(container, command), limit_us)?;
                Response::Running
            }
            // `temblor up` is the command that runs a script in place of a plan.
            Request::Stop {} if !self.is_scripted() => return Err("only `temblor up` can be stopped".to_owned()),
            Request::Stop {} => {
                self.end_script();
                Response::Reply(json!({}))
            }
            Request::Report(report) => Response::Reply(self.record_report(report)?),
            Request::Invoke(invocation) => Response::Reply(self.record_invocation(connection, invocation)?),
            Request::Ok(completion) => Response::Reply(self.record_completion(connection, Type::Ok, completion)?),
            Request::Fail(completion) => Response::Reply(self.record_completion(connection, Type::Fail, completion)?),
            Request::Info(completion) => Response::Reply(self.record_completion(connection, Type::Info, completion)?),
        })
    }

    /// Replies to a connection, or lets it wait.
    fn respond(&mut self, connection: u64, response: Result<Response, String>) {
        match response {
            Ok(Response::Reply(fields)) => self.reply(connection, Ok(fields)),
            Ok(Response::Wait(wait)) => self.scripts.waits.push((connection, wait)),
            Ok(Response::Running) => {}
            Err(error) => self.reply(connection, Err(error)),
        }
    }

    /// Checks a fault, and gives it an id.
    fn accept_fault(&mut self, injection: Injection) -> Result<u32, String> {
        self.user_tests.suite.note_request_for_fault();
        if self.is_control_pending() {
            return Err(REFUSAL.to_owned());
        }
        if !self.is_in_main_phase() {
            let why = "faults are possible only between the tests before them and the heal";
            // A test that fails because of this refusal must not count against the system.
            self.user_tests.excuse_load(why);
            return Err(why.to_owned());
        }
        if self.scripts.faults.len() >= FAULTS_MAX {
            return Err(format!("scripts can inject at most {FAULTS_MAX} faults per run"));
        }

        let gap = if self.task.plan.faults.is_empty() { 0 } else { ID_GAP };
        // `unused` gives the nth id that the run's plan does not use.
        let mut ids = (gap + self.scripts.faults.len()..).map(|nth| fault_ids::unused(self.task.plan, nth));
        let id = ids.find(|id| !self.scripts.faults.contains_key(id)).expect("scripts have few faults");
        // Turn the request's shorthand into a fault as a plan has it, which begins now.
        let fault = self.parse_injection(injection, id, When::AtUs(self.plan_time_us()))?;
        self.check_machines(&fault)?;

        // The fault must be valid together with all earlier ones.
        let (setting, plan) = self.scripts.validation.as_mut().expect("only such a run has a socket");
        plan.faults.push(fault.clone());
        if let Err(flaw) = check(plan).and_then(|()| check_against(plan, setting)) {
            plan.faults.pop();
            return Err(flaw.what);
        }
        self.scripts.faults.insert(id, Arc::new(fault));
        Ok(id)
    }

    /// Checks that the machines of this run can have a fault.
    fn check_machines(&self, Fault { fault, .. }: &Fault) -> Result<(), String> {
        let lacks = match fault {
            _ if fault.needs_virtual_time() => "virtual time",
            _ if fault.is_of_disk() && self.task.header.disk.is_none() => {
                "disks managed by temblor; see --disk and --plain"
            }
            _ if fault.is_of_clock() && !self.scripts.has_clocks => {
                "machines with their own clocks, as in `temblor up`"
            }
            _ if fault.changes_version() && self.task.header.versions.is_empty() => "a new version; see --upgrade-to",
            _ => return Ok(()),
        };
        Err(format!("{} needs {lacks}", name_of(fault)))
    }

    /// The current time on the plan's clock, which starts with the main phase.
    fn plan_time_us(&self) -> u64 {
        self.now_ns.saturating_sub(self.run_time_ns(0)) / 1_000
    }

    /// Heals these faults, and returns the wait for their end.
    fn heal_for_script(&mut self, ids: Vec<u32>) -> Wait {
        let now_us = self.plan_time_us();
        for id in ids.iter().filter(|id| self.nemesis.is_running(**id)) {
            self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));

            // Record how long the fault lasted. An instant fault has no duration, unless it keeps a node down.
            let faults = self.scripts.validation.iter_mut().flat_map(|(_, plan)| &mut plan.faults);
            for fault in faults.filter(|fault| fault.id == *id && (!fault.fault.is_instant() || fault.fault.is_crash()))
            {
                let begun_us = fault.when.earliest_us_mut().map_or(0, |at_us| *at_us);
                fault.for_us = Some(now_us.saturating_sub(begun_us).max(1));
            }
        }

        // Allow twice the time that a node may take to start and the system to recover.
        let until_ns = self.now_ns + 2 * (self.task.ready_ns() + self.task.settle_ns());
        Wait::Healed(ids, until_ns)
    }

    /// Heals all faults, and lets none of the plan begin for a while.
    fn pause_faults(&mut self, for_us: u64) -> Wait {
        let for_us = for_us.min(TIME_MAX_US);
        self.scripts.quiet_until_ns = self.scripts.quiet_until_ns.max(self.now_ns + for_us * 1_000);
        self.recorder.nemesis(Type::Info, "quiet", &json!({ "for_us": for_us }));
        self.heal_for_script(Vec::from_iter(self.nemesis.running_ids()))
    }

    /// Whether a script has asked for a pause of the faults that is not over.
    pub(super) fn are_faults_paused(&self) -> bool {
        self.now_ns < self.scripts.quiet_until_ns
    }

    /// Begins the faults whose turn has come, and answers those who have waited.
    pub(super) fn advance_scripts(&mut self) {
        for (connection, wait) in std::mem::take(&mut self.scripts.waits) {
            let response = self.poll_script_wait(wait);
            self.respond(connection, response);
        }
    }

    fn poll_script_wait(&mut self, wait: Wait) -> Result<Response, String> {
        Ok(match wait {
            Wait::Queued(id) => Response::Wait(self.try_to_begin(id)?),
            Wait::InForce(id) if !self.nemesis.is_running(id) => {
                Response::Reply(json!({ "id": id, "effect": self.recorder.had_effect(id) }))
            }
            Wait::InForce(id) if self.nemesis.is_in_force(id) => Response::Reply(json!({ "id": id })),
            Wait::Healed(ids, _) if self.are_healed(&ids) => {
                let mut fields = json!({ "lifted": ids });
                // For a single `call` fault, the reply also says which remote call it hit.
                if let [id] = ids[..]
                    && let Some(hit) = self.nemesis.hit_of(id)
                {
                    fields["hit"] = json!(hit);
                }
                Response::Reply(fields)
            }
            Wait::Healed(_, until_ns) if until_ns <= self.now_ns => {
                return Err("the faults were healed, but a restarted node did not become ready".to_owned());
            }
            wait => Response::Wait(wait),
        })
    }

    /// Whether these faults are over. If no other fault is running, the nemesis must also be idle, which it is not
    /// while a command that belongs to an upgrade still runs.
    fn are_healed(&self, ids: &[u32]) -> bool {
        ids.iter().all(|id| !self.nemesis.is_running(*id))
            && (self.nemesis.running_ids().next().is_some() || self.nemesis.is_idle())
    }

    /// Injects a fault if its turn has come, and returns what to wait for next. One that cannot begin is forgotten.
    fn try_to_begin(&mut self, id: u32) -> Result<Wait, String> {
        let fault = &Arc::clone(&self.scripts.faults[&id]);
        let begun = if !self.is_in_main_phase() {
            Err("the fault phase is over".to_owned())
        } else if self.with_nemesis(|nemesis, cx| nemesis.is_next_in_line(fault, cx)) {
            self.with_nemesis(|nemesis, cx| nemesis.try_to_inject(fault, cx)).map_err(|NotApplied(reason)| reason)
        } else {
            return Ok(Wait::Queued(id));
        };

        if begun.is_err() {
            self.scripts.faults.remove(&id);
            if let Some((_, plan)) = &mut self.scripts.validation {
                plan.faults.retain(|fault| fault.id != id);
            }
        }
        begun.map(|()| Wait::InForce(id))
    }

    fn status(&self) -> Value {
        let nodes = Vec::from_iter((0..self.nodes.len()).map(|node| self.node_status(node)));
        let leader = self.cluster().leader_of(0).map(|node| self.name(node));
        let faults =
            self.nemesis.running_ids().filter_map(|id| Some(json!({ "id": id, "fault": self.fault_by_id(id)?.fault })));
        json!({ "nodes": nodes, "leader": leader, "faults": Vec::from_iter(faults) })
    }

    fn node_status(&self, node: usize) -> Value {
        let state = match self.nodes[node].stage {
            _ if !self.cluster().is_member(node) => "no member",
            Stage::Down => "down",
            _ if self.nodes[node].paused_by.is_some() => "paused",
            Stage::Starting => "starting",
            Stage::Ready => "up",
        };
        let role = self.layout.role_of(node);

        let mut status = json!({
            "name": self.name(node),
            "role": self.layout.roles[role].name,
            "address": crate::testbed::machines::address(node).to_string(),
            "state": state,
            "leads": self.cluster().leader_of(role) == Some(node),
        });
        self.user_tests.suite.add_server_status(node, &mut status);
        status
    }

    /// The index of the named node. `leader` means the leader of this role.
    fn node_named(&self, name: &str, role: usize) -> Result<usize, String> {
        if name == "leader" {
            return self.cluster().leader_of(role).ok_or_else(|| "no node has claimed to lead".to_owned());
        }

        if let Some(node) = self.node_of_server(name) {
            return node;
        }

        let nodes = &self.task.plan.nodes;
        nodes.iter().position(|node| node == name).ok_or_else(|| {
            let meant = suggested(name, nodes.iter().map(String::as_str).chain(["leader"]));
            format!("unknown node {name}{meant} (known: {}, leader)", nodes.join(", "))
        })
    }

    /// Starts a script's command on a node. It runs as a test whose failure is no violation.
    fn exec(&mut self, connection: u64, node: &str, command: Vec<String>, limit_us: Option<u64>) -> Result<(), String> {
        let node = self.node_named(node, 0)?;
        if command.is_empty() {
            return Err("the command is empty".to_owned());
        }
        if self.user_tests.script_commands() >= COMMANDS_MAX {
            return Err(format!("at most {COMMANDS_MAX} commands can run at a time"));
        }
        // In `LagAfterTests`, the final tests are over, and the run waits to learn how busy the host was.
        if matches!(self.phases.current(), Phase::LagAfterTests(..) | Phase::Over) {
            return Err("the run is over".to_owned());
        }
        if self.layout.has_suite && self.layout.role(node).has_daemons {
            return Err("the servers of a suite share its files and processes, so run the command yourself".to_owned());
        }
        if !self.nodes[node].is_up() {
            return Err(format!("{} is down", self.name(node)));
        }
        if self.nodes[node].paused_by.is_some() {
            return Err(format!("{} is paused", self.name(node)));
        }

        let limit_us = limit_us.unwrap_or(TIME_MAX_US).min(TIME_MAX_US);
        // The command runs once, regardless of other tests (`Free`), and need not send packets
        // (`has_unobservable_contact`). Its failure does not affect the verdict (`judges`).
        let test = TestLayout {
            kinds: Vec::new(),
            name: "exec".to_owned(),
            when: test_commands::When::Script,
            overlap: Overlap::Free,
            role: 0,
            which: NodeSubset::First,
            copies: 1,
            judges: false,
            limit_us,
            invocation: String::new(),
            fail_on: Vec::new(),
            until_end: false,
            is_unseen: true,
        };
        self.start_execution(test, node, Origin::Script { connection }, command);
        Ok(())
    }

    /// Shows the user the addresses of the ready nodes, as the script begins.
    pub(super) fn announce_cluster(&mut self) {
        let nodes = (0..self.nodes.len()).filter(|node| self.nodes[*node].stage == Stage::Ready);
        let nodes =
            Vec::from_iter(nodes.map(|at| format!("{} {}", self.name(at), crate::testbed::machines::address(at))));
        self.outbox.push(Command::ShowProgress(format!("up: {}", nodes.join(", "))));
    }
}
