//! The state of the conductor, and its timers.
//!
//! A run starts the nodes, plays the main phase, heals all faults, drains, and makes its final reads. The executor
//! gives the conductor inputs and the time (`routing.rs`), and carries out its commands.
//!
//! Each input is handled completely: it is recorded, and its consequences (a request, a signal) become commands, which
//! the executor gets once the record is written. So an `invoke` is always in the history before its request leaves.
//!
//! `into_parts` ends the run. Nodes are identified by their positions in the plan.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::{self, Workload};

use super::commands::Outbox;
use super::connections::Connections;
use super::coverage::behaviours::Coverage;
use super::coverage::reached::Reached;
use super::inputs::TimedInput;
use super::lateness::Lateness;
use super::machine_commands::CommandTimers;
use super::nemesis::Nemesis;
use super::nodes::offers::Offers;
use super::nodes::state::ClusterNode;
use super::phases::obligations::Obligations;
use super::phases::state::Phases;
use super::recorder::Recorder;
use super::requests::Requests;
use super::schedule::{Schedule, ScheduleEntry, position};
use super::scripts::Scripts;
use super::triggers::Triggers;
use super::user_tests::UserTests;
use crate::run::client_op::Asked;
use crate::store::excused_exits::ObservedExit;
use crate::store::logged_errors::LoggedErrors;
use crate::systems::daemons::{Layout, MemberView};

/// The settings of a run.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// The operations and faults to run.
    pub plan: &'a Plan,
    /// The first line of the history.
    pub header: &'a Header,
    /// The time that the system may take to settle after the heal, and so the longest drain, in ms.
    pub bound_ms: u64,
    /// How long a node may take to answer `init`, its first request, in us.
    pub init_timeout_us: u64,
    /// Whether the nodes are a real system, whose servers don't report what their replicas hold.
    pub is_real: bool,
}

/// The state of one run.
pub struct Conductor<'a> {
    /// The run's input: the plan, the history's header and the time limits.
    pub(super) task: Task<'a>,
    /// The time of the executor's latest input.
    pub(super) now_ns: u64,
    /// Writes the history.
    pub(super) recorder: Recorder,
    /// The state of each node, by its position in the plan.
    pub(super) nodes: Vec<ClusterNode>,
    /// The current phase, such as the heal or the drain, and the progress of each.
    pub(super) phases: Phases,
    /// The clients, and their open requests.
    pub(super) requests: Requests,
    /// The user's own test commands.
    pub(super) user_tests: UserTests,
    /// The running faults.
    pub(super) nemesis: Nemesis,
    /// The definition of the plan's workload, which builds its requests.
    pub(super) workload: &'static Workload,
    /// The queue of timers: the plan's operations and faults, and time-outs.
    pub(super) schedule: Schedule,
    /// What the nodes must still deliver or show before the drain can end.
    pub(super) obligations: Obligations,
    /// What the system claims about itself, such as a time within which it serves.
    pub(super) guarantees: Guarantees,
    /// The operations and faults that wait for an event instead of a time.
    pub(super) triggers: Triggers,
    /// The network connections that a real system's nodes have opened.
    pub(super) connections: Connections,
    /// Counts of the elections, restarts, actions and named events, which show whether the faults tested anything.
    pub(super) reached: Reached,
    /// The behaviours and steps that the run has shown, for searches.
    pub(super) coverage: Coverage,
    /// The exits and crashes that faults have excused.
    pub(super) excused_exits: Vec<ObservedExit>,
    /// The programming errors in the logs, without the latest one of each node.
    pub(super) logged_errors: LoggedErrors,
    /// The faults that the user's scripts request while the run is under way.
    pub(super) scripts: Scripts,
    /// The kinds of events (deliveries, leaders) that nodes announced they would report, and those they did report.
    pub(super) offers: Offers,
    /// The timers of the commands on machines, such as set-up steps and readiness checks.
    pub(super) command_timers: CommandTimers,
    /// The executor's inputs so far, if the run records them.
    pub(super) input_log: Option<Vec<TimedInput>>,
    /// The roles, set-up steps and tests of the system.
    pub(super) layout: Layout,
    /// The cluster's membership as it is shown to the system's commands.
    pub(super) member_view: MemberView,
    /// The latest claim to lead each role, as `(term, node)`. Claims without a term are numbered in their order.
    pub(super) leaders: BTreeMap<usize, (u64, usize)>,
    /// The commands that the executor has yet to fetch.
    pub(super) outbox: Outbox,
    /// The notes and facts that `into_parts` returns besides the history.
    pub(super) report: Report,
}

/// The facts about a run, except for its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Notes for the user.
    pub notes: Vec<String>,
    /// Whether the run ended before the drain was over.
    pub aborted: bool,
    /// When the main phase began, in ns.
    pub main_phase_ns: u64,
    /// How far the harness or the nodes lagged during the drain.
    pub lateness: Lateness,
    /// Why the run failed to start, if it did.
    pub failure: Option<String>,
}

impl Task<'_> {
    /// The time that the system may take to settle after the heal, in ns.
    pub(crate) fn settle_ns(&self) -> u64 {
        self.bound_ms * 1_000_000
    }
}

impl<'a> Conductor<'a> {
    /// Creates the conductor of a run that has not started yet.
    pub fn new(task: Task<'a>, mut recorder: Recorder) -> Self {
        // Only runs of real systems track which faults have had an effect.
        recorder.effective_faults = task.is_real.then(BTreeSet::new);
        let nodes = task.plan.nodes.len();
        let workload = workloads::of_plan(task.plan);

        Self {
            task,
            now_ns: 0,
            recorder,
            nodes: std::iter::repeat_with(ClusterNode::default).take(nodes).collect(),
            phases: Phases::new(task.plan, workload),
            requests: Requests::new(&task, workload),
            user_tests: UserTests::default(),
            nemesis: Nemesis::default(),
            workload,
            schedule: Schedule::default(),
            obligations: Obligations::new(nodes).promised_by(task.header),
            guarantees: Guarantees::default(),
            triggers: Triggers::default(),
            connections: Connections::default(),
            reached: Reached::default(),
            coverage: Coverage::default(),
            excused_exits: Vec::new(),
            logged_errors: LoggedErrors::default(),
            scripts: Scripts::default(),
            offers: Offers::default(),
            command_timers: CommandTimers::default(),
            input_log: None,
            layout: Layout::uniform(nodes),
            member_view: MemberView::default(),
            leaders: BTreeMap::new(),
            outbox: Outbox::default(),
            report: Report::default(),
        }
    }

    /// Records the start of a node in the history, with its version if the run has several.
    pub(super) fn record_node_start(&mut self, node: usize) {
        let mut value = json!({ "incarnation": self.nodes[node].incarnation });
        if !self.task.header.versions.is_empty() {
            value["version"] = json!(if self.is_upgraded(node) { "new" } else { "old" });
        }
        self.recorder.node(self.name(node), "start", &value);
    }

    /// Handles one schedule entry or command timer that is due. Returns whether there was one.
    pub(super) fn handle_due(&mut self) -> bool {
        // Triggers, lag samples, tests and background load have their own deadlines, outside the schedule.
        self.end_overdue_waits();
        self.sample_lag();
        if !self.layout.tests.is_empty() {
            self.advance_scripts();
            self.advance_tests();
        }
        if !self.layout.background.is_empty() {
            self.advance_background();
        }

        let Some(due) = self.schedule.pop(self.now_ns) else { return self.fire_command_timer() };
        self.run_schedule_entry(due);
        self.dispatch_queued_operations();
        true
    }

    /// The time at which the conductor next has work to do without an event, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        let test_ns = if self.layout.tests.is_empty() { None } else { self.user_tests.next_test_ns(self.now_ns) };
        let background_ns =
            if self.layout.background.is_empty() { None } else { self.user_tests.next_background_ns(self.now_ns) };

        [
            self.schedule.next_ns(),
            self.triggers.next_ns(),
            self.phases.next_sample_ns(),
            self.command_timers.next_ns(),
            test_ns,
            background_ns,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Writes the whole history so far. Returns whether that succeeded.
    pub fn flush(&mut self) -> bool {
        self.recorder.flush();
        self.recorder.failure().is_none()
    }

    /// Schedules an entry that waited for a node to take its n-th input, in a run in virtual time. A fault without a
    /// delay begins at once.
    pub(super) fn follow_input(&mut self, delay_ns: u64, due: ScheduleEntry) {
        match due {
            ScheduleEntry::Fault(at) if delay_ns == 0 => self.begin_fault(at),
            due => self.schedule.push(self.now_ns + delay_ns, due),
        }
    }

    /// The number of invalid lines from each node.
    pub fn nonsense(&self) -> impl Iterator<Item = u64> {
        self.nodes.iter().map(|node| node.nonsense)
    }

    /// The number of ops so far.
    pub(crate) fn ops(&self) -> u64 {
        self.recorder.ops()
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.report.aborted
    }

    /// Ends the run. Returns the history and the other facts.
    pub fn into_parts(mut self) -> (Recorder, Report) {
        // Add notes for the user on daemons that exited, and on nodes that are still not ready.
        self.note_restarts();
        (self.recorder, self.report)
    }

    pub(super) fn set_time(&mut self, now_ns: u64) {
        self.now_ns = now_ns;
        self.recorder.set_time(now_ns);
    }

    /// A node's name.
    pub(super) fn name(&self, node: usize) -> &'a str {
        &self.task.plan.nodes[node]
    }

    /// Dispatches a schedule entry that is due. Operations, rules and faults are given by their index in the plan.
    fn run_schedule_entry(&mut self, due: ScheduleEntry) {
        let plan = self.task.plan;
        match due {
            // An entry with a trigger first waits for its event.
            ScheduleEntry::Operation(_) | ScheduleEntry::Fault(_) if self.begin_wait(due) => {}
            // The fault that the plan waits for has hit, and more requests could repair its damage.
            ScheduleEntry::Operation(_) if self.has_awaited_fault_hit() => {}
            ScheduleEntry::Operation(at) => {
                self.requests.enqueue(self.now_ns, position(plan, &plan.operations[at].node), at)
            }

            // A rule makes a node broadcast in reaction to a delivery.
            ScheduleEntry::Rule(at) => {
                let rule = &plan.rules[at];
                self.send_request(position(plan, &rule.node), Asked::Broadcast(rule.broadcast));
            }

            ScheduleEntry::Probe(node) => self.send_probe(node),
            ScheduleEntry::Read(node, asked) => self.send_read(node, asked),
            ScheduleEntry::Release(client) => self.resume_client(client),
            // A long-running client, such as a watcher, takes its next step.
            ScheduleEntry::Watch(task) => self.wake_task(task),
            // A client that backed off because its node was down may send again.
            ScheduleEntry::Rested => self.requests.end_backoff(),
            ScheduleEntry::Fault(at) => self.begin_fault(at),
            ScheduleEntry::Lift(id) => self.with_nemesis(|nemesis, cx| nemesis.heal(id, cx)),
            // A running fault is due to change its state, as a flapping link does.
            ScheduleEntry::Turn(id) => self.with_nemesis(|nemesis, cx| nemesis.on_timer(id, cx)),
            // A slow request stays open until its timeout, but another client may step in meanwhile.
            ScheduleEntry::Overdue(client, msg_id) => self.mark_overdue(client, msg_id),
            ScheduleEntry::Timeout(client, msg_id) => self.handle_timeout(client, msg_id),
        }
    }
}
