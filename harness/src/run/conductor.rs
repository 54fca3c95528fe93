//! The conductor: the state of one run, and its reaction to each event.
//!
//! Each event is handled completely: its meaning is recorded, and its consequences (a request, a signal) become orders, which
//! the executor gets once the record is written. So an `invoke` is always in the history before its request leaves.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::{Crashes, Header};
use temblor_workloads::chance::mix;
use temblor_workloads::plan::{Aim, Plan, STARTS};
use temblor_workloads::workloads::{self, Workload};

use super::commands::{Command, Outbox};
use super::coverage::behaviours::Sightings;
use super::coverage::reached::Reached;
use super::inputs::InputLog;
use super::jobs::JobTimers;
use super::nemesis::{Active, Calls, Rollout};
use super::nodes::offers::Offers;
use super::nodes::state::{ClusterNode, Stage};
use super::order::{Event, Lateness, Life, Misdeed, Order};
use super::own_tests::assertions::Assertions;
use super::own_tests::contact::Contact;
use super::own_tests::executions::Executions;
use super::own_tests::turns::Turns;
use super::phases::final_reads::FinalReads;
use super::phases::first_start::FirstStart;
use super::phases::lateness::Samples;
use super::phases::obligations::Obligations;
use super::phases::overtime::Overtime;
use super::phases::readiness::Readiness;
use super::phases::recovery::{Extent, Recovery};
use super::phases::rewrite::Rewrite;
use super::phases::scenes::Scenes;
use super::phases::setup::Startup;
use super::phases::{PATIENCE, Phase};
use super::recorder::{Recorder, Type};
use super::requests::clients::Clients;
use super::requests::closed_loop::ClosedLoop;
use super::requests::waiting::Waiting;
use super::schedule::{Schedule, ScheduleEntry, position};
use super::scripts::Scripts;
use super::triggers::Triggers;
use crate::run::client_op::Asked;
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
    pub(super) clients: Clients,
    pub(super) workload: &'static Workload,
    /// What the clients know and do next. Absent only while they are being called.
    pub(super) workload_clients: Option<Box<dyn workloads::clients::Clients>>,
    pub(super) extent: Extent,
    pub(super) schedule: Schedule,
    /// Operations that are due and wait for a free client.
    pub(super) waiting: Waiting,
    pub(super) closed_loop: ClosedLoop,
    /// Whether it ends as soon as nothing is owed, and gives up early.
    pub(super) is_hasty: bool,
    pub(super) obligations: Obligations,
    pub(super) recovery: Recovery,
    pub(super) finals: FinalReads,
    pub(super) rewrite: Rewrite,
    pub(super) guarantees: Guarantees,
    pub(super) samples: Samples,
    pub(super) scenes: Scenes,
    pub(super) triggers: Triggers<'a>,
    pub(super) reached: Reached,
    pub(super) sightings: Sightings,
    pub(super) first_start: FirstStart,
    pub(super) overtime: Overtime,
    pub(super) executions: Executions,
    pub(super) turns: Turns,
    pub(super) contact: Contact,
    pub(super) calls: Calls,
    pub(super) readiness: Readiness,
    pub(super) scripts: Scripts,
    pub(super) assertions: Assertions,
    pub(super) offers: Offers,
    pub(super) job_timers: JobTimers,
    pub(super) input_log: InputLog,
    /// How often the nodes have been probed before; each time has numbers of its own.
    pub(super) probe_rounds: u64,
    /// The lateness that excuses a restarted node that is not ready, if any does.
    pub(super) restart_lateness: Option<Lateness>,
    /// How many faults of the plan were impossible, by name and reason.
    pub(super) skipped: BTreeMap<(&'static str, String), u64>,
    /// Faults in force, by id.
    pub(super) faults: BTreeMap<u32, Active>,
    pub(super) layout: Layout,
    pub(super) view: MemberView,
    pub(super) startup: Startup,
    /// The changes of members and versions that are due and wait, in their order, by their positions in the plan.
    pub(super) queued: Vec<usize>,
    /// The aim of the fault that is beginning.
    pub(super) aim: Option<Aim>,
    /// When the daemons that were started alone have had their time to get ready, in ns.
    pub(super) daemons_ready_ns: u64,
    /// What became of such a daemon whose node never got ready.
    pub(super) unready_daemon: Option<String>,
    /// For each role the latest claim to lead, with its node. Claims are ranked by their terms, or else by their order.
    pub(super) leaders: BTreeMap<usize, (u64, usize)>,
    pub(super) phase: Phase,
    /// How many more times nodes get their time again, since the machine was busy.
    pub(super) patience: u32,
    /// Whether the main phase is over, so that faulty nodes get nothing any more.
    pub(super) heals: bool,
    /// The upgrades and downgrades that still waited then, by their positions in the plan.
    pub(super) late_versions: BTreeSet<usize>,
    pub(super) rollout: Rollout,
    /// Whether a signal has ended the plan.
    pub(super) is_interrupted: bool,
    pub(super) orders: Outbox,
    /// How many requests to a real system ended with each error, and the first of these errors. Numbers in it make no difference.
    pub(super) errors: BTreeMap<String, (u64, String)>,
    /// By request: how many ended, how many of them as not supported, and the last such error.
    pub(super) unsupported: BTreeMap<&'static str, (u64, u64, String)>,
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
            clients: Clients::default(),
            workload,
            workload_clients: Some((workload.clients)(task.plan)),
            extent: Extent::of(task.plan, workload),
            schedule: Schedule::default(),
            waiting: Waiting::default(),
            closed_loop: ClosedLoop::default(),
            is_hasty: false,
            obligations: Obligations::new(nodes).promised_by(task.header),
            recovery: Recovery::default(),
            finals: FinalReads::default(),
            rewrite: Rewrite::default(),
            guarantees: Guarantees::default(),
            samples: Samples::default(),
            scenes: Scenes::default(),
            triggers: Triggers::default(),
            reached: Reached::default(),
            sightings: Sightings::default(),
            first_start: FirstStart::default(),
            overtime: Overtime::default(),
            executions: Executions::default(),
            turns: Turns::default(),
            contact: Contact::default(),
            calls: Calls::default(),
            readiness: Readiness::default(),
            scripts: Scripts::default(),
            assertions: Assertions::default(),
            offers: Offers::default(),
            job_timers: JobTimers::default(),
            input_log: InputLog::default(),
            probe_rounds: 0,
            restart_lateness: None,
            skipped: BTreeMap::new(),
            faults: BTreeMap::new(),
            layout: Layout::uniform(nodes),
            view: MemberView::default(),
            startup: Startup::default(),
            queued: Vec::new(),
            aim: None,
            daemons_ready_ns: 0,
            unready_daemon: None,
            leaders: BTreeMap::new(),
            phase: Phase::Over,
            patience: PATIENCE,
            heals: false,
            late_versions: BTreeSet::new(),
            rollout: Rollout::default(),
            is_interrupted: false,
            orders: Outbox::default(),
            errors: BTreeMap::new(),
            unsupported: BTreeMap::new(),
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
                self.restarted(node);
            }
            Event::Refused { node, why } => self.nodes[node].refusal = Some(why),
            Event::Said { node, said } => self.handle_output(node, said),
            Event::Misbehaved { node, misdeed } => self.misbehaved(node, misdeed),
            Event::Exited { node, status, why } => self.exited(node, &status, why),
            Event::Unsent { client, why } => self.unsent(client, why),
            Event::Stopped(signalled) => self.stopped(signalled),
            Event::Inspected { fault, restless } => self.inspected(fault, restless),
            Event::Continued(signalled) => self.continued(signalled),
            Event::Bitten { fault, bites } => self.bitten(fault, &bites),
            Event::Damaged { fault, node, files, synced } => {
                self.nodes[node].synced = synced;
                self.erased(fault, &files);
                self.damaged(fault, node, files);
            }
            Event::Wrote(fault) => self.wrote(fault),
            Event::Caught { fault, evidence } => self.caught(fault, evidence),
            Event::Restored { fault, evidence, has_bitten } => self.restored(fault, evidence, has_bitten),
            Event::Impaired { fault, node } => self.impair(fault, node),
            Event::Overflowed { node, what } => self.overflowed(node, &what),
            Event::Forgotten(fault) => self.forgotten(fault),
            Event::Administered { fault, outcome, .. } => self.administered(fault, outcome),
            Event::Seen(anchor) => self.schedule.frame_seen(now_ns, anchor),
            Event::Weighed(lateness) => self.weighed(lateness),
            // Nodes went on meanwhile, and what was due came late: the run proves nothing.
            Event::Halted(reason) => {
                self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
            }
        }
        self.advance_start();
        self.serve();
    }

    /// Gives waiting operations to free clients.
    pub(super) fn serve(&mut self) {
        let plan = self.task.plan;
        while let Some((since_ns, at)) = self.next_served() {
            let is_late =
                plan.surroundings.queued_max_us.is_some_and(|most_us| (self.now_ns - since_ns) / 1_000 > most_us);
            // What is not part of the steady rate begins something, such as a watcher.
            match is_late && plan.operations[at].ask.parts() > 0 {
                true => self.waiting.shed += 1,
                false => self.operate(at),
            }
        }
        self.advance_loop();
    }

    /// Takes the operation that has waited longest, and for which a client is free. No node has more than its share of the clients:
    /// a paused one would soon hold all of them, and nobody would notice what the others do meanwhile.
    fn next_served(&mut self) -> Option<(u64, usize)> {
        let plan = self.task.plan;
        if self.waiting.is_empty() || !self.clients.has_room(plan.clients_max) {
            return None;
        }
        let serving = || (0..self.nodes.len()).filter(|node| self.serves(*node)).count().max(1);
        let each = plan.clients_max.map(|most| (most as usize).div_ceil(serving()));
        let has_room =
            |node: usize| each.is_none_or(|each| self.clients.busy_at(self.addressee(&plan.nodes[node])) < each);
        let (_, node) = self.waiting.oldest().filter(|(_, node)| has_room(*node)).min()?;
        self.waiting.pop(node)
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
        let due = self.schedule.pop(now_ns);
        if let Some(due) = due {
            self.act(due);
            self.serve();
        }
        due.is_some() || self.wake_job()
    }

    /// When the next entry is due, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        let of_tests = self.layout.tests.first().and_then(|_| self.next_test_ns());
        [self.schedule.next_ns(), self.triggers.next_ns(), self.samples.next_ns, self.job_timers.next_ns(), of_tests]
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
                self.waiting.push(self.now_ns, position(plan, &plan.operations[at].node), at)
            }
            ScheduleEntry::Rule(at) => {
                let rule = &plan.rules[at];
                self.ask(position(plan, &rule.node), Asked::Broadcast(rule.broadcast));
            }
            ScheduleEntry::Probe(node) => self.probe(node),
            ScheduleEntry::Read(node, asked) => self.read(node, asked),
            ScheduleEntry::Release(client) => self.resume_client(client),
            ScheduleEntry::Watch(task) => self.wake_task(task),
            ScheduleEntry::Rested => self.clients.wake(),
            ScheduleEntry::Fault(at) => self.begin_fault(at),
            ScheduleEntry::Lift(id) => self.lift_fault(id),
            ScheduleEntry::Turn(id) => self.turn(id),
            ScheduleEntry::Overdue(client, msg_id) => self.clients.mark_overdue(client, msg_id),
            ScheduleEntry::Timeout(client, msg_id) => self.timed_out(client, msg_id),
        }
    }

    /// Starts a node, with its existing files.
    pub(super) fn begin_life(&mut self, node: usize) {
        self.nodes[node].begin(self.now_ns);
        self.happened(STARTS, node);
        let incarnation = self.nodes[node].incarnation;
        let seed = mix(self.task.plan.seed, &[node as u64, u64::from(incarnation)]);
        self.orders.push(Order::Start { node, life: Life { incarnation, seed } });
    }

    fn not_started(&mut self, node: usize, why: &str) {
        self.nodes[node].stage = Stage::Down;
        if !self.not_restarted(node, why) {
            let failure = format!("failed to start node {}: {why}", self.name(node));
            self.report.failure.get_or_insert(failure);
            self.end_at_once();
        }
    }

    /// Records a node's misbehaviour. The user sees only the first one.
    pub(super) fn explain(&mut self, node: usize, what: String) {
        if !std::mem::replace(&mut self.nodes[node].is_troubled, true) {
            if self.is_scripted() {
                self.orders.push(Command::News(format!("{} {what}", self.name(node))));
            }
            self.orders.push(Order::Explain { node, what });
        }
    }

    /// Ends a misbehaving node.
    fn misbehaved(&mut self, node: usize, misdeed: Misdeed) {
        let (f, value, what) = match misdeed {
            Misdeed::Silent(reason) => {
                ("silent", json!({ "reason": reason, "requests": 1 }), format!("did not reply: {reason}"))
            }
            Misdeed::Flood(bytes) => {
                let what = format!("wrote {bytes} bytes, more than temblor accepts, so temblor ended it");
                ("flood", json!({ "bytes": bytes }), what)
            }
            Misdeed::Breach(reason) => ("breach", json!({ "reason": reason }), reason),
        };
        self.recorder.node(self.name(node), f, &value);
        self.explain(node, what);
        self.nodes[node].is_expelled = true;
        self.orders.push(Order::Kill(node));
    }

    /// Handles the end of a node, by a kill or by itself.
    fn exited(&mut self, node: usize, status: &str, why: Option<String>) {
        let is_unstarted = self.is_unstarted(node);
        self.nodes[node].unready_ns = self.unready_ns(node);
        self.nodes[node].stage = Stage::Down;
        let killed_by = self.nodes[node].killed_by.take();
        let of_daemon = self.blame_daemon_fault(node, killed_by.is_none());
        let (mut value, daemon) = (json!({ "status": status }), self.nodes[node].ended_daemon.take());
        let how = daemon.as_ref().map_or(status.to_owned(), |daemon| format!("{daemon}: {status}"));
        if killed_by.is_none() && self.nodes[node].impaired_by.is_none() && self.is_member(node) && of_daemon.is_none()
        {
            let why = why.map_or(String::new(), |why| format!(": {why}"));
            self.explain(node, format!("exited by itself ({how}){why}"));
            self.cut_short_for_exit(node);
        }
        self.note_crash_in_join(node, status, &how);
        if let Some(daemon) = daemon {
            value["process"] = daemon.into();
        }
        self.recorder.node(self.name(node), "exit", &value);
        self.obligations.exited(node);
        if self.task.header.crashes == Crashes::Stop {
            self.obligations.crashed(node);
        }
        self.abandon(Some(node), ("crashed", "the node exited before it answered"));
        self.ended_early(node, killed_by.is_some());
        if let Some(id) = killed_by {
            self.dead(id, node, status);
        }
        self.end_pauses_of(node);
        self.end_actions_of(node);
        self.end_executions(Some(node), "its own machine ended");
        self.retry_upgrade_command_of(node);
        self.end_shutdown_of(node);
        self.end_daemon_faults_of(node, of_daemon);
        self.change_meets_exit(node, killed_by, status);
        self.end_probation_of(node);
        self.retry_steps_of(node);
        if killed_by.is_none() && of_daemon.is_none() && self.is_member(node) {
            self.stopped_itself(node, &how);
        }
        if is_unstarted {
            self.never_started(node, &format!("exited during the start ({how})"));
        }
    }

    /// Files for which some node has reported a sync.
    pub(super) fn reported_files(&self) -> BTreeSet<String> {
        self.nodes.iter().flat_map(|node| node.synced.keys().cloned()).collect()
    }
}
