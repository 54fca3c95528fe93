//! The conductor: the state of one run, and its reaction to each event.
//!
//! Each event is handled completely: its meaning is recorded, and its consequences (a request, a signal) become orders, which
//! the executor gets once the record is written. So an `invoke` is always in the history before its request leaves.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::{self, Workload};

use super::commands::Outbox;
use super::coverage::behaviours::Sightings;
use super::coverage::reached::Reached;
use super::inputs::InputLog;
use super::jobs::JobTimers;
use super::nemesis::Nemesis;
use super::nodes::offers::Offers;
use super::nodes::state::{ClusterNode, Stage};
use super::order::{Event, Lateness, Signalled};
use super::own_tests::OwnTests;
use super::phases::obligations::Obligations;
use super::phases::state::Phases;
use super::recorder::{Recorder, Type};
use super::requests::Requests;
use super::schedule::{Schedule, ScheduleEntry, position};
use super::scripts::Scripts;
use super::triggers::Triggers;
use crate::run::client_op::Asked;
use crate::store::excused_exits::Stop;
use crate::store::record::facts::Blame;
use crate::systems::daemons::{Layout, MemberView};

/// The settings of a run.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// What is to be done.
    pub plan: &'a Plan,
    /// The first line of the history.
    pub header: &'a Header,
    /// The bound of the system's model: the longest drain, in ms.
    pub bound_ms: u64,
    /// How long a node may take to answer its introduction, in us.
    pub init_timeout_us: u64,
    /// Whether the nodes are a real system, which reports nothing of what its copies hold.
    pub is_real: bool,
}

/// The state of one run.
pub struct Conductor<'a> {
    pub(super) task: Task<'a>,
    pub(super) now_ns: u64,
    pub(super) recorder: Recorder,
    pub(super) nodes: Vec<ClusterNode>,
    pub(super) phases: Phases,
    pub(super) requests: Requests,
    pub(super) own_tests: OwnTests,
    pub(super) nemesis: Nemesis,
    pub(super) workload: &'static Workload,
    pub(super) schedule: Schedule,
    pub(super) obligations: Obligations,
    pub(super) guarantees: Guarantees,
    pub(super) triggers: Triggers,
    pub(super) reached: Reached,
    pub(super) sightings: Sightings,
    /// The exits and crashes that faults have excused.
    pub(super) stops: Vec<Stop>,
    pub(super) scripts: Scripts,
    pub(super) offers: Offers,
    pub(super) job_timers: JobTimers,
    pub(super) input_log: InputLog,
    pub(super) layout: Layout,
    pub(super) view: MemberView,
    /// For each role the latest claim to lead, with its node. Claims are ranked by their terms, or else by their order.
    pub(super) leaders: BTreeMap<usize, (u64, usize)>,
    pub(super) orders: Outbox,
    pub(super) report: Report,
}

/// The facts about a run, except for its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Notes for the user.
    pub notes: Vec<String>,
    /// Whether it ended before the drain was over.
    pub aborted: bool,
    /// When the main phase began, in ns.
    pub main_phase_ns: u64,
    /// How late harness or nodes were in the drain.
    pub lateness: Lateness,
    /// Why the run failed to start, if it did.
    pub failure: Option<String>,
}

impl<'a> Conductor<'a> {
    /// A new run.
    pub fn new(task: Task<'a>, mut recorder: Recorder) -> Self {
        recorder.effective = task.is_real.then(BTreeSet::new);
        let (nodes, workload) = (task.plan.nodes.len(), workloads::of_plan(task.plan));
        Self {
            task,
            now_ns: 0,
            recorder,
            nodes: std::iter::repeat_with(ClusterNode::default).take(nodes).collect(),
            phases: Phases::new(task.plan, workload),
            requests: Requests::new(&task, workload),
            own_tests: OwnTests::default(),
            nemesis: Nemesis::default(),
            workload,
            schedule: Schedule::default(),
            obligations: Obligations::new(nodes).promised_by(task.header),
            guarantees: Guarantees::default(),
            triggers: Triggers::default(),
            reached: Reached::default(),
            sightings: Sightings::default(),
            stops: Vec::new(),
            scripts: Scripts::default(),
            offers: Offers::default(),
            job_timers: JobTimers::default(),
            input_log: InputLog::default(),
            layout: Layout::uniform(nodes),
            view: MemberView::default(),
            leaders: BTreeMap::new(),
            orders: Outbox::default(),
            report: Report::default(),
        }
    }

    /// Handles an event completely.
    pub(super) fn handle_event(&mut self, now_ns: u64, event: Event) {
        self.set_time(now_ns);
        match event {
            Event::Started(node) => {
                let mut value = json!({ "incarnation": self.nodes[node].incarnation });
                if !self.task.header.versions.is_empty() {
                    value["version"] = json!(if self.is_upgraded(node) { "new" } else { "old" });
                }
                self.recorder.node(self.name(node), "start", &value);
            }
            Event::NotStarted { node, why } => self.not_started(node, &why),
            Event::Ready { node, reports_syncs } => {
                (self.nodes[node].stage, self.nodes[node].reports_syncs) = (Stage::Ready, reports_syncs);
                self.note_disruption();
                self.with_nemesis(|nemesis, cx| nemesis.on_node_ready(node, cx));
            }
            Event::Refused { node, why } => self.nodes[node].refusal = Some(why),
            Event::Said { node, said } => self.handle_output(node, said),
            Event::Misbehaved { node, misdeed } => self.misbehaved(node, misdeed),
            Event::Exited { node, status, why } => self.exited(node, &status, why),
            Event::Unsent { client, why } => self.unsent(client, why),
            Event::Stopped(Signalled { fault, .. })
            | Event::Inspected { fault, .. }
            | Event::Continued(Signalled { fault, .. })
            | Event::Bitten { fault, .. }
            | Event::Damaged { fault, .. }
            | Event::Wrote(fault)
            | Event::Caught { fault, .. }
            | Event::Forgotten(fault)
            | Event::Restored { fault, .. }
            | Event::Impaired { fault, .. }
            | Event::Administered { fault, .. } => self.with_nemesis(|nemesis, cx| nemesis.on_event(fault, &event, cx)),
            Event::Overflowed { node, what } => self.end_by_harness(&format!("the disk of {} {what}", self.name(node))),
            Event::Seen(anchor) => self.schedule.frame_seen(now_ns, anchor),
            Event::Weighed(lateness) => self.weighed(lateness),
            // Nodes went on meanwhile, and what was due came late: the run proves nothing.
            Event::Halted(reason) => {
                self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
                self.recorder.blame.get_or_insert(Blame::Host);
            }
        }
        self.advance_start();
        self.serve();
    }

    /// Handles one entry that is due. Returns whether there was one.
    pub(super) fn handle_due(&mut self, now_ns: u64) -> bool {
        self.set_time(now_ns);
        self.end_overdue_waits();
        self.sample_lateness();
        if !self.layout.tests.is_empty() {
            self.advance_scripts();
            self.advance_tests();
        }
        if !self.layout.background.is_empty() {
            self.advance_background();
        }
        let due = self.schedule.pop(now_ns);
        if let Some(due) = due {
            self.act(due);
            self.serve();
        }
        due.is_some() || self.wake_job()
    }

    /// When the next entry is due, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        let of_tests = self.layout.tests.first().and_then(|_| self.own_tests.next_test_ns(self.now_ns));
        [
            self.schedule.next_ns(),
            self.triggers.next_ns(),
            self.phases.next_sample_ns(),
            self.job_timers.next_ns(),
            of_tests,
            self.layout.background.first().and_then(|_| self.own_tests.next_background_ns(self.now_ns)),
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

    /// Does this after a delay, in ns.
    pub(super) fn follow_input(&mut self, now_ns: u64, delay_ns: u64, due: ScheduleEntry) {
        self.set_time(now_ns);
        match due {
            ScheduleEntry::Fault(at) if delay_ns == 0 => self.begin_fault(at),
            due => self.schedule.push(now_ns + delay_ns, due),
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

    fn act(&mut self, due: ScheduleEntry) {
        let plan = self.task.plan;
        match due {
            ScheduleEntry::Operation(_) | ScheduleEntry::Fault(_) if self.begin_wait(due) => {}
            ScheduleEntry::Operation(_) if self.is_scene_decided() => {}
            ScheduleEntry::Operation(at) => {
                self.requests.enqueue(self.now_ns, position(plan, &plan.operations[at].node), at)
            }
            ScheduleEntry::Rule(at) => {
                let rule = &plan.rules[at];
                self.ask(position(plan, &rule.node), Asked::Broadcast(rule.broadcast));
            }
            ScheduleEntry::Probe(node) => self.probe(node),
            ScheduleEntry::Read(node, asked) => self.read(node, asked),
            ScheduleEntry::Release(client) => self.resume_client(client),
            ScheduleEntry::Watch(task) => self.wake_task(task),
            ScheduleEntry::Rested => self.requests.end_rest(),
            ScheduleEntry::Fault(at) => self.begin_fault(at),
            ScheduleEntry::Lift(id) => self.with_nemesis(|nemesis, cx| nemesis.lift(id, cx)),
            ScheduleEntry::Turn(id) => self.with_nemesis(|nemesis, cx| nemesis.on_timer(id, cx)),
            ScheduleEntry::Overdue(client, msg_id) => self.mark_overdue(client, msg_id),
            ScheduleEntry::Timeout(client, msg_id) => self.timed_out(client, msg_id),
        }
    }
}
