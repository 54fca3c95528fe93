//! Defines what the nemesis borrows from the rest of a run, and the notices by which it requests anything else.

use temblor_checkers::header::Crashes;
use temblor_workloads::plan::{Fault, LEADER, STARTS};

use super::{NotApplied, fault_ids};
use crate::run::commands::{Admin, Command, Outbox};
use crate::run::machine_commands::CommandTimers;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::MemberState;
use crate::run::recorder::Recorder;
use crate::run::requests::clients::Clients;
use crate::run::schedule::{Schedule, ScheduleEntry};
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::triggers::Triggers;
use crate::testbed::machines::control::CommandId;

/// The parts of a run that faults read or change.
pub(in crate::run) struct Context<'a> {
    pub now_ns: u64,

    /// Whether a test has asked for a time without faults.
    pub are_faults_paused: bool,
    /// The number of the latest write that succeeded.
    pub last_write: u64,
    pub run: &'a Run<'a>,
    pub clients: &'a Clients,
    pub scripts: &'a Scripts,

    pub nodes: &'a mut Nodes,
    pub recorder: &'a mut Recorder,
    /// The commands for the executor.
    pub outbox: &'a mut Outbox,
    pub schedule: &'a mut Schedule,
    /// The entries of the plan that wait for an event.
    pub triggers: &'a mut Triggers,
    pub command_timers: &'a mut CommandTimers,
    /// The requests to the conductor so far.
    pub notices: Vec<Notice>,
}

/// Something for the conductor to do once the nemesis has returned. It applies notices in their order.
#[derive(Debug, PartialEq)]
pub(in crate::run) enum Notice {
    /// The system may lose data now.
    Disruption,
    /// The heal has to wait for a command until this time, in ns.
    ProlongHeal(u64),
    /// A restarted node is ready.
    NodeRestarted,
    /// A daemon has been started again, and needs time to get ready.
    DaemonRestarted,
    /// This node is no member, and owes nothing.
    Left(usize),
    /// This node is going to take requests.
    Joined(usize),
    /// A node has misbehaved. `what` follows its name in the note.
    Explain { node: usize, what: String },
    /// An action has ended.
    Acted { name: String, result: Result<(), String> },
    /// The fault with this id has killed a node without damaging its files.
    Crashed(u32),
    /// The fault with this id took effect only in part.
    Incomplete(u32),
    /// A note for the user.
    Note(String),
    /// A note for the user that is not repeated.
    NoteOnce(String),
    /// Send a write to this node.
    Write(usize),
    /// Begin this fault.
    Inject(Box<Fault>),
    /// Call the timer of the fault with this id.
    Wake(u32),
}

impl<'a> Context<'a> {
    pub(super) fn name(&self, node: usize) -> &'a str {
        &self.run.task.plan.nodes[node]
    }

    /// The fault of the plan or of a script that has this id, or that is repeated under it.
    pub(super) fn fault_by_id(&self, id: u32) -> Option<&'a Fault> {
        fault_ids::find(id, self.run, self.scripts)
    }

    /// Whether the system's model lets a crashed node come back.
    pub(super) fn allows_restarts(&self) -> bool {
        self.run.task.header.crashes == Crashes::Recover
    }

    /// The node that a name in a fault stands for. `leader` is the leader of the role at which the fault is aimed.
    pub(super) fn resolve(&self, name: &str, fault: &Fault) -> Result<usize, NotApplied> {
        if name != LEADER {
            return Ok(self.nodes.resolve_name(name, self.run));
        }

        let role = fault.on.as_ref().map_or(0, |aim| self.run.role_named(&aim.role));
        self.nodes.leader_of(role).ok_or_else(|| NotApplied("no node has claimed to lead".to_owned()))
    }

    /// The node of a fault that names one.
    pub(super) fn target(&self, fault: &Fault) -> Result<usize, NotApplied> {
        self.resolve(fault.fault.target().expect("this family names one node"), fault)
    }

    /// The node of a fault that needs it to be running.
    pub(super) fn running_target(&self, fault: &Fault) -> Result<usize, NotApplied> {
        let node = self.target(fault)?;
        if self.nodes[node].lacks_server {
            return Err(NotApplied(format!("{} has no server", self.name(node))));
        }
        if self.nodes[node].is_up() {
            return Ok(node);
        }

        let state = if self.nodes[node].membership == MemberState::Out { "not a member" } else { "down" };
        Err(NotApplied(format!("{} is {state}", self.name(node))))
    }

    /// The time since `then_ns`, in us.
    pub(super) fn us_since(&self, then_ns: u64) -> u64 {
        (self.now_ns - then_ns) / 1_000
    }

    pub(super) fn schedule_in(&mut self, delay_ns: u64, entry: ScheduleEntry) {
        self.schedule.push(self.now_ns.saturating_add(delay_ns), entry);
    }

    /// Orders what an operator does on the machine of a node.
    pub(super) fn administer(&mut self, fault: u32, node: usize, admin: Admin) {
        self.outbox.push(Command::OnMachine { job: CommandId::Fault(fault), node, admin });
    }

    /// Starts a node, with its existing files.
    pub(super) fn start_node(&mut self, node: usize) {
        self.nodes[node].begin(self.now_ns);
        self.fire(STARTS, node);
        self.outbox.push(self.nodes[node].start_command(node, self.run.task.plan));
    }

    /// Schedules the entries of the plan that wait for this event.
    pub(super) fn fire(&mut self, event: &str, node: usize) {
        self.triggers.fire(event, node, self.now_ns, self.run.task.plan, self.schedule);
    }

    pub(super) fn notify(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    pub(super) fn note(&mut self, note: String) {
        self.notify(Notice::Note(note));
    }
}
