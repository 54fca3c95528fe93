//! What scripts ask for over the control socket: faults, the state of the cluster, and commands (`harness/docs/scripts.md`).
//!
//! Their faults are checked like those of a plan, and the same nemesis injects them.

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
use super::schedule::ScheduleEntry;
use crate::host::text::suggested;
use crate::store::record::facts::ScriptedFaults;
use crate::systems::daemons::Which;
use crate::systems::daemons::test_commands::{self, Manner, TestLayout};
use recording::{Completion, Invocation, Recording};
use reports::{Messages, Report};
use shorthand::Injection;

/// The most faults that scripts get in a run, and the most commands that they have running.
const FAULTS_MAX: usize = 1_000;
const COMMANDS_MAX: usize = 64;
/// The ids of their faults begin so far above those of a plan, which repeats some of its own.
const ID_GAP: usize = 1_000;

/// A line from a script.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
enum Request {
    Inject(Box<Injection>),
    Lift { id: u32 },
    Heal {},
    Quiet { for_us: u64 },
    Status {},
    Exec { node: String, command: Vec<String>, limit_us: Option<u64>, r#in: Option<String> },
    Stop {},
    Invoke(Invocation),
    Ok(Completion),
    Fail(Completion),
    Info(Completion),
    Report(Report),
}

/// What a connection waits for.
#[derive(Debug)]
enum Wait {
    /// Until the fault with this id may begin.
    Turn(u32),
    InForce(u32),
    /// Until these faults are over; an error after this time, in ns.
    Lifted(Vec<u32>, u64),
}

/// What the scripts of a run have asked for.
#[derive(Debug, Default)]
pub(super) struct Scripts {
    /// The system, and a plan with their faults so far.
    checked: Option<(Setting, Plan)>,
    has_clocks: bool,
    /// Their faults, by id.
    pub faults: BTreeMap<u32, Arc<Fault>>,
    waits: Vec<(u64, Wait)>,
    /// Until when no fault of the plan begins, in ns.
    pub quiet_until_ns: u64,
    /// Whether the script runs though the cluster has failed to start.
    pub has_failed_start: bool,
    recording: Recording,
    messages: Messages,
}

impl Scripts {
    /// The faults that scripts got, as a plan has them.
    pub fn planned(&self) -> &[Fault] {
        self.checked.as_ref().map_or(&[], |(_, plan)| &plan.faults)
    }

    pub fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    pub fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }
}

impl Conductor<'_> {
    /// The same run, in which scripts may ask for the faults of this system.
    pub(crate) fn with_scripts(mut self, setting: Setting, has_clocks: bool) -> Self {
        let Plan { algorithm, over, nodes, workload, length_us, beyond_model, .. } = self.task.plan.clone();
        let plan = Plan { algorithm, over, nodes, workload, length_us, beyond_model, ..Plan::default() };
        (self.scripts.checked, self.scripts.has_clocks) = (Some((setting, plan)), has_clocks);
        self
    }

    /// Whether a script runs in place of a plan.
    pub(super) fn is_scripted(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == test_commands::When::Script)
    }

    /// The same with the length of the main phase, for `run.json`.
    pub(crate) fn scripted_facts(&self) -> ScriptedFaults {
        let length_us = self.own_tests.heal_begun_ns().saturating_sub(self.due_ns(0)) / 1_000;
        ScriptedFaults { faults: self.scripts.planned().to_vec(), length_us }
    }

    pub(super) fn reply(&mut self, connection: u64, reply: Result<Value, String>) {
        let mut line = json!({ "ok": reply.is_ok() });
        let fields = reply.unwrap_or_else(|error| json!({ "error": error }));
        fields.as_object().into_iter().flatten().for_each(|(key, value)| line[key] = value.clone());
        self.orders.push(Command::Reply { connection, line });
    }

    /// Handles a line of a connection, which sends no other until it has the reply.
    pub(super) fn requested(&mut self, now_ns: u64, connection: u64, line: &[u8]) {
        self.set_time(now_ns);
        self.own_tests.note_bypass();
        let request = serde_json::from_slice(line).map_err(|error| format!("invalid request: {error}"));
        let reply = request.and_then(|request| match request {
            Request::Inject(injection) => {
                self.ask_for_fault(*injection).map(|id| self.wait(connection, Wait::Turn(id)))
            }
            Request::Lift { id } if !self.scripts.faults.contains_key(&id) => {
                Err(format!("fault {id} was not injected by a script"))
            }
            Request::Lift { id } => Ok(self.lift_for(connection, vec![id])),
            Request::Heal {} => Ok(self.lift_for(connection, Vec::from_iter(self.nemesis.running_ids()))),
            Request::Quiet { for_us } => Ok(self.pause_faults(connection, for_us)),
            Request::Status {} => Ok(Some(self.status())),
            Request::Exec { node, command, limit_us, r#in } => {
                let command = crate::testbed::images::beside(r#in.as_deref().filter(|_| !command.is_empty()), command);
                self.exec(connection, &node, command, limit_us).map(|()| None)
            }
            Request::Stop {} if !self.is_scripted() => Err("only `temblor up` can be stopped".to_owned()),
            Request::Stop {} => {
                self.end_script();
                Ok(Some(json!({})))
            }
            Request::Report(report) => self.record_report(report).map(Some),
            Request::Invoke(invocation) => self.record_invocation(connection, invocation).map(Some),
            Request::Ok(completion) => {
                self.record_completion(connection, super::recorder::Type::Ok, completion).map(Some)
            }
            Request::Fail(completion) => {
                self.record_completion(connection, super::recorder::Type::Fail, completion).map(Some)
            }
            Request::Info(completion) => {
                self.record_completion(connection, super::recorder::Type::Info, completion).map(Some)
            }
        });
        if let Some(reply) = reply.transpose() {
            self.reply(connection, reply);
        }
    }

    fn wait(&mut self, connection: u64, wait: Wait) -> Option<Value> {
        self.scripts.waits.push((connection, wait));
        None
    }

    /// Checks a fault, and gives it an id.
    fn ask_for_fault(&mut self, injection: Injection) -> Result<u32, String> {
        if !self.is_in_main_phase() {
            let why = "faults are possible only between the tests before them and the heal";
            self.own_tests.excuse_load(why);
            return Err(why.to_owned());
        }
        if self.scripts.faults.len() >= FAULTS_MAX {
            return Err(format!("scripts can inject at most {FAULTS_MAX} faults per run"));
        }
        let gap = if self.task.plan.faults.is_empty() { 0 } else { ID_GAP };
        let mut ids = (gap + self.scripts.faults.len()..).map(|nth| fault_ids::unused(self.task.plan, nth));
        let id = ids.find(|id| !self.scripts.faults.contains_key(id)).expect("scripts have few faults");
        let fault = self.expand(injection, id, When::AtUs(self.plan_time_us()))?;
        self.check_machines(&fault)?;
        let (setting, plan) = self.scripts.checked.as_mut().expect("only such a run has a socket");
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

    fn plan_time_us(&self) -> u64 {
        self.now_ns.saturating_sub(self.due_ns(0)) / 1_000
    }

    fn lift_for(&mut self, connection: u64, ids: Vec<u32>) -> Option<Value> {
        let now_us = self.plan_time_us();
        for id in ids.iter().filter(|id| self.nemesis.is_running(**id)) {
            self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
            let faults = self.scripts.checked.iter_mut().flat_map(|(_, plan)| &mut plan.faults);
            for fault in
                faults.filter(|fault| fault.id == *id && (!fault.fault.is_instant() || fault.fault.ends_lives()))
            {
                let begun_us = fault.when.earliest_us_mut().map_or(0, |at_us| *at_us);
                fault.for_us = Some(now_us.saturating_sub(begun_us).max(1));
            }
        }
        let until_ns = self.now_ns + 2 * (self.task.ready_ns() + self.task.bound_ms * 1_000_000);
        self.wait(connection, Wait::Lifted(ids, until_ns))
    }

    /// Lifts all faults, and lets none of the plan begin for a while.
    fn pause_faults(&mut self, connection: u64, for_us: u64) -> Option<Value> {
        let for_us = for_us.min(TIME_MAX_US);
        self.scripts.quiet_until_ns = self.scripts.quiet_until_ns.max(self.now_ns + for_us * 1_000);
        self.recorder.nemesis(super::recorder::Type::Info, "quiet", &json!({ "for_us": for_us }));
        self.lift_for(connection, Vec::from_iter(self.nemesis.running_ids()))
    }

    /// Whether a script has asked for a pause of the faults that is not over.
    pub(super) fn is_quiet(&self) -> bool {
        self.now_ns < self.scripts.quiet_until_ns
    }

    /// Begins the faults whose turn has come, and answers those who have waited.
    pub(super) fn advance_scripts(&mut self) {
        for (connection, wait) in std::mem::take(&mut self.scripts.waits) {
            let next = match wait {
                Wait::Turn(id) => self.try_to_begin(id).map_err(Err),
                Wait::InForce(id) if !self.nemesis.is_running(id) => {
                    let has_effect = self.recorder.had_effect(id);
                    Err(Ok(json!({ "id": id, "effect": has_effect })))
                }
                Wait::InForce(id) if self.nemesis.is_in_force(id) => Err(Ok(json!({ "id": id }))),
                Wait::Lifted(ids, _) if self.are_lifted(&ids) => {
                    Err(Ok(match ids.first().and_then(|id| self.nemesis.hit_of(*id)).filter(|_| ids.len() == 1) {
                        Some(hit) => json!({ "lifted": ids, "hit": hit }),
                        None => json!({ "lifted": ids }),
                    }))
                }
                Wait::Lifted(_, until_ns) if until_ns <= self.now_ns => {
                    Err(Err("the faults were healed, but a restarted node did not become ready".to_owned()))
                }
                wait => Ok(wait),
            };
            match next {
                Ok(wait) => self.scripts.waits.push((connection, wait)),
                Err(reply) => self.reply(connection, reply),
            }
        }
    }

    /// Whether these faults are over. If they were the last ones, so is the command of an upgrade.
    fn are_lifted(&self, ids: &[u32]) -> bool {
        ids.iter().all(|id| !self.nemesis.is_running(*id))
            && (self.nemesis.running_ids().next().is_some() || self.nemesis.is_idle())
    }

    fn try_to_begin(&mut self, id: u32) -> Result<Wait, String> {
        let fault = &Arc::clone(&self.scripts.faults[&id]);
        let begun = match self.is_in_main_phase() {
            true if self.with_nemesis(|nemesis, cx| nemesis.is_next_in_line(fault, cx)) => {
                self.with_nemesis(|nemesis, cx| nemesis.try_to_inject(fault, cx)).map_err(|NotApplied(reason)| reason)
            }
            true => return Ok(Wait::Turn(id)),
            false => Err("the fault phase is over".to_owned()),
        };
        if begun.is_err() {
            self.scripts.faults.remove(&id);
            self.scripts.checked.iter_mut().for_each(|(_, plan)| plan.faults.retain(|fault| fault.id != id));
        }
        begun.map(|()| Wait::InForce(id))
    }

    fn status(&self) -> Value {
        let node = |(at, state): (usize, &super::nodes::state::ClusterNode)| {
            let state = match state.stage {
                _ if !self.cluster().is_member(at) => "no member",
                Stage::Down => "down",
                _ if state.stopped_by.is_some() => "paused",
                Stage::Starting => "starting",
                Stage::Ready => "up",
            };
            let (role, address) = (self.layout.role_of(at), crate::testbed::machines::address(at));
            json!({ "name": self.name(at), "role": self.layout.roles[role].name, "address": address.to_string(),
                    "state": state, "leads": self.cluster().leader_of(role) == Some(at) })
        };
        let faults =
            self.nemesis.running_ids().filter_map(|id| Some(json!({ "id": id, "fault": self.planned(id)?.fault })));
        json!({ "nodes": Vec::from_iter(self.nodes.iter().enumerate().map(node)),
                "leader": self.cluster().leader_of(0).map(|node| self.name(node)), "faults": Vec::from_iter(faults) })
    }

    /// The position of a node, or of the leader of this role.
    fn node_named(&self, name: &str, role: usize) -> Result<usize, String> {
        let nodes = &self.task.plan.nodes;
        let unknown = || {
            let meant = suggested(name, nodes.iter().map(String::as_str).chain(["leader"]));
            format!("unknown node {name}{meant} (known: {}, leader)", nodes.join(", "))
        };
        match name {
            "leader" => self.cluster().leader_of(role).ok_or_else(|| "no node has claimed to lead".to_owned()),
            name => nodes.iter().position(|node| node == name).ok_or_else(unknown),
        }
    }

    fn exec(&mut self, connection: u64, node: &str, command: Vec<String>, limit_us: Option<u64>) -> Result<(), String> {
        let node = self.node_named(node, 0)?;
        let running = self.own_tests.script_commands();
        match &self.nodes[node] {
            _ if command.is_empty() => return Err("the command is empty".to_owned()),
            _ if running >= COMMANDS_MAX => return Err(format!("at most {COMMANDS_MAX} commands can run at a time")),
            _ if matches!(self.phases.current(), Phase::Judged(..) | Phase::Over) => {
                return Err("the run is over".to_owned());
            }
            state if !state.is_up() => return Err(format!("{} is down", self.name(node))),
            state if state.stopped_by.is_some() => return Err(format!("{} is paused", self.name(node))),
            _ => {}
        }
        let (name, when, manner) = ("exec".to_owned(), test_commands::When::Script, Manner::Free);
        let limit_us = limit_us.unwrap_or(TIME_MAX_US).min(TIME_MAX_US);
        let test = TestLayout {
            kinds: Vec::new(),
            name,
            when,
            manner,
            role: 0,
            which: Which::First,
            copies: 1,
            judges: false,
            limit_us,
            invocation: String::new(),
            fail_on: Vec::new(),
            until_end: false,
            is_unseen: true,
        };
        self.execute(test, node, Err((connection, command)));
        Ok(())
    }

    /// Tells a person that the script begins.
    pub(super) fn announce_cluster(&mut self) {
        let nodes = (0..self.nodes.len()).filter(|node| self.nodes[*node].stage == Stage::Ready);
        let nodes =
            Vec::from_iter(nodes.map(|at| format!("{} {}", self.name(at), crate::testbed::machines::address(at))));
        self.orders.push(Command::News(format!("up: {}", nodes.join(", "))));
    }
}
