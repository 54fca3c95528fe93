//! The executor of the executor `processes`: real node processes, in real time, over TCP through the proxy.
//!
//! Everything happens on one thread. A loop takes events (lines from nodes, ends of processes, evidence of signals, the clock),
//! passes them to the conductor, and carries out its orders.

mod admin;
mod calls;
mod capture;
mod child;
mod clocks;
mod contact;
mod continuation;
mod descriptors;
mod disks;
mod dispatch;
mod event_logs;
mod events;
mod input;
mod interrupts;
mod lag_monitor;
mod layers;
mod log_times;
mod logs;
mod network;
mod node_handle;
mod orders;
mod output;
mod processor;
mod replay_check;
mod restarts;
mod sandbox;
mod sdk;
mod shim;
mod shortcut;
mod signals;
mod socket;
mod solo;
mod start_check;
mod traps;
mod troubles;
mod wakes;
mod writes;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::setting::Setting;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

pub use crate::host::containment::status_text;
pub use crate::systems::launch::Launch;
pub(crate) use capture::{Capture, Captured, Wanted};
pub(crate) use continuation::{Continuation, Past, Recorded};
pub use descriptors::{needed as needed_descriptors, provide as provide_descriptors, provide_least};
pub use interrupts::Interrupts;
pub(crate) use interrupts::Stopper;
pub use processor::Waits;
pub(crate) use shortcut::{ReplyCache, Shortcut};
pub(crate) use socket::control_folder;
pub(crate) use solo::{FailureKind, Recovery, RecoveryFailure, Solo};
pub use start_check::{StartCheck, check_start};

use super::create;
use crate::host::clock::RunClock;
use crate::run::commands::Command;
use crate::run::conductor::{Conductor, Task};
use crate::run::coverage::behaviours::Observed;
use crate::run::inputs::Input;
use crate::run::order::Order;
use crate::run::recorder::Recorder;
use crate::run::services::Calls;
use crate::store::folder::RunFolder;
use crate::store::free_space::FreeSpace;
use crate::store::late_replies;
use crate::store::record::facts::{NodeFacts, RunFacts};
use crate::systems::daemons::test_commands::Test;
use crate::systems::daemons::{Extent, Layout};
use crate::systems::needs::can_give_clocks;
use clocks::Clocks;
use continuation::Recording;
use disks::Disks;
use event_logs::Collected;
use events::ControllerEvent;
use lag_monitor::LagMonitor;
use network::Network;
use node_handle::NodeHandle;
use output::Still;
use socket::Socket;
use traps::Traps;

#[allow(deprecated, reason = "released names")]
pub use crate::compat::nested::{Rehearsal, rehearse};

/// The most events that may wait for the controller; the pipe slows down a node that writes faster.
const EVENTS_MAX: usize = 64;
/// The longest time until killed processes have ended, in ns.
const END_TIMEOUT_NS: u64 = 5_000_000_000;

/// The settings of a run.
pub struct Setup<'a> {
    /// The plan.
    pub plan: &'a Plan,
    /// The first line of the history.
    pub header: &'a Header,
    /// How to start a node.
    pub launch: &'a Launch,
    /// The run folder.
    pub folder: &'a RunFolder,
    /// The bound of the system's model: the longest drain, in ms.
    pub bound_ms: u64,
    /// How long a node may take to answer `init`, in us.
    pub init_timeout_us: u64,
    /// Whether a person wants to stop.
    pub interrupts: &'a Interrupts,
}

/// The end of a run. Its meaning depends on the history alone.
#[derive(Debug)]
pub struct RunEnd {
    /// Whether it ended before the drain was over.
    pub aborted: bool,
    /// Notes for the user: entries that never started, nodes that were not ready.
    pub notes: Vec<String>,
    /// The details that differ from run to run (pids, ports, frame counts, lateness), for `run.json`.
    pub facts: Value,
    /// Why writing the history or the trace failed, if it did.
    pub failure: Option<anyhow::Error>,
}

/// The end of a run with typed facts. [`RunEnd`] is its public form.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    pub is_aborted: bool,
    pub notes: Vec<String>,
    /// The one of those notes which says that most requests failed. The verdict may refute it.
    pub error_note: Option<String>,
    pub facts: RunFacts,
    /// What a real system has shown to a search. It is too large for `run.json`.
    pub observed: Option<Observed>,
    /// Why writing the history or the trace failed, if it did.
    pub failure: Option<anyhow::Error>,
}

impl From<Ending> for RunEnd {
    fn from(Ending { is_aborted, notes, facts, observed, failure, error_note: _ }: Ending) -> Self {
        let mut facts = json!(facts);
        if let Some(observed) = observed {
            facts["observed"] = json!(observed);
        }
        Self { aborted: is_aborted, notes, facts, failure }
    }
}

/// Executes one run on real processes.
struct ProcessExecutor<'a> {
    setup: &'a Setup<'a>,
    clock: RunClock,
    /// The conductor.
    conductor: Conductor<'a>,
    /// The network between the nodes.
    network: Network,
    disks: Disks,
    clocks: Clocks,
    /// The state of each node.
    node_handles: Vec<NodeHandle>,
    /// The queue for events from the tasks around the run.
    sender: mpsc::Sender<ControllerEvent>,
    events: mpsc::Receiver<ControllerEvent>,
    /// Faults that kill a node at its next write.
    traps: Traps,
    /// Stopped nodes, by their faults.
    stills: BTreeMap<u32, Still>,
    lag_monitor: LagMonitor,
    free_space: FreeSpace,
    waits: Waits,
    /// For how long the machine had been crowded when this was asked last, ns.
    crowded_ns: u64,
    /// Misbehaviour of nodes.
    troubles: Vec<(usize, String)>,
    /// Notes on what the kernel has refused to do for a fault.
    refusals: Vec<String>,
    /// The services for nodes.
    services: Calls,
    collected: Collected,
    /// The tests of a real system, the socket over which they ask for faults, and the files of their assertions.
    tests: Vec<Test>,
    socket: Option<Socket>,
    sdk: sdk::SdkFiles,
    /// The replies to scripts that are due, by connection.
    replies: Vec<(u64, Value)>,
    recording: Recording,
    capture: Option<&'a mut Capture>,
    /// A second conductor, if the run has to check that its inputs give its history.
    twin: Option<Conductor<'a>>,
}

/// Runs a plan. The run folder has the history afterwards, in any case.
///
/// # Errors
/// The run could not be begun.
pub async fn run(setup: &Setup<'_>) -> Result<RunEnd> {
    run_in(setup, None, None, None).await.map(RunEnd::from)
}

/// Like [`run`]. With the setting of the system, its tests may ask for faults.
pub(crate) async fn run_in(
    setup: &Setup<'_>,
    setting: Option<Setting>,
    continuation: Option<&mut Continuation<'_>>,
    capture: Option<&mut Capture>,
) -> Result<Ending> {
    provide_descriptors(setup.plan.nodes.len(), 1)?;
    let Setup { plan, launch, bound_ms, init_timeout_us, .. } = *setup;
    let tests = launch.real.as_ref().map_or(Ok(Vec::new()), |real| real.tests(plan.seed));
    let tests = tests.map_err(|why| anyhow!("the system {why}"))?;
    let path = setup.folder.file("history.jsonl");
    let is_checked = replay_check::is_wanted() && continuation.is_none();
    let mut twin = is_checked.then(|| conductor(setup, &tests, None)).transpose()?;
    let conductor = create(&path).and_then(|file| conductor(setup, &tests, Some(Box::new(file))));
    let mut conductor = conductor.with_context(|| format!("failed to write {}", path.display()))?;
    if is_checked {
        conductor.record_inputs();
    }
    let prepared = continuation.as_ref().map(|of| of.prepare(&mut conductor, (bound_ms, init_timeout_us)));
    let (clock, recording) = prepared.unwrap_or_else(|| (RunClock::start(), Recording::default()));
    let network = network::open(setup, clock)?;
    let (sender, events) = mpsc::channel(EVENTS_MAX);
    wakes::listen(sender.clone()).context("failed to listen for signals")?;
    let script = launch.real.as_ref().and_then(|real| real.description.script.as_ref());
    let has_clocks = plan.has_clock_faults() || script.is_some_and(|script| !script.is_plain && can_give_clocks());
    let mut socket = None;
    if let Some(setting) = setting.filter(|_| !tests.is_empty() && continuation.is_none()) {
        twin = twin.map(|twin| twin.with_scripts(setting.clone(), has_clocks));
        conductor = conductor.with_scripts(setting, has_clocks);
        let opened = Socket::open(&setup.folder.file("nodes"), sender.clone());
        socket = Some(opened.context("failed to open the control socket (use --out DIR to choose another location)")?);
    }
    let mut machine = ProcessExecutor {
        setup,
        clock,
        conductor,
        traps: Traps::new(network.clone()),
        network,
        disks: Disks::open(plan, script.is_some(), &sender).context("failed to set up the disks")?,
        clocks: Clocks::open(plan, has_clocks).context("failed to set up the clocks")?,
        node_handles: plan.nodes.iter().map(|_| NodeHandle::default()).collect(),
        sender,
        events,
        stills: BTreeMap::new(),
        lag_monitor: LagMonitor::start(clock),
        free_space: FreeSpace::of(setup.folder.path()),
        waits: Waits::default(),
        crowded_ns: 0,
        troubles: Vec::new(),
        refusals: Vec::new(),
        services: Calls::new(plan),
        // A continued run lacks the logs of its past.
        collected: Collected::new(
            launch.real.as_ref().filter(|_| continuation.is_none()).and_then(|real| real.event_logs(&plan.nodes)),
        ),
        tests,
        socket,
        sdk: BTreeMap::new(),
        replies: Vec::new(),
        recording,
        capture,
        twin,
    };
    machine.divert_links()?;
    continuation.iter().for_each(|continuation| machine.continue_from(continuation));
    let log_times = tokio::task::spawn_local(log_times::record(setup.folder.file("nodes"), clock));
    machine.go_through().await;
    log_times.abort();
    machine.end(continuation).await
}

/// The conductor of a run with these tests, which has begun its history.
fn conductor<'a>(setup: &Setup<'a>, tests: &[Test], file: Option<Box<dyn Write>>) -> io::Result<Conductor<'a>> {
    let Setup { plan, header, launch, bound_ms, init_timeout_us, .. } = *setup;
    let guarantees = launch.real.as_ref().map(|real| real.guarantees_in(plan));
    let recorder = match &guarantees {
        Some(guarantees) => Recorder::begin_with(file, 0, &guarantees.header_with_checksum(header)),
        None => Recorder::begin(file, 0, header),
    };
    let layout = launch.real.as_ref().map(|real| Layout {
        refuses_downgrades: launch.upgrade.iter().flat_map(|new| &new.real).any(|new| real.cannot_follow(new)),
        replicas: real.replica_layout(plan, bound_ms * 1_000),
        ..real.description.layout(plan, &header.spares, tests)
    });
    let task = Task { plan, header, bound_ms, init_timeout_us, is_real: launch.real.is_some() };
    Ok(Conductor::new(task, recorder?)
        .with_guarantees(guarantees.unwrap_or_default())
        .with_layout(layout.unwrap_or_else(|| Layout::uniform(plan.nodes.len()))))
}

impl ProcessExecutor<'_> {
    /// Continues until the conductor ends the run.
    async fn go_through(&mut self) {
        let interrupts = self.setup.interrupts;
        self.capture.iter_mut().for_each(|capture| capture.reset());
        let mut heeded = 0;
        let mut logs_due = tokio::time::interval(logs::PAUSE);
        logs_due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        if self.recording.boots.is_none() {
            self.apply(Input::Begin);
        }
        loop {
            self.serve();
            self.catch_up().await;
            self.answer_scripts();
            if self.conductor.is_over() {
                return;
            }
            let next_ns = self.conductor.next_ns().unwrap_or(u64::MAX).min(self.conductor.look_ns());
            tokio::select! {
                () = interrupts.beyond(heeded) => {
                    heeded = interrupts.count();
                    self.conductor.interrupt(self.clock.now_ns(), &interrupts.name());
                    if interrupts.is_urgent {
                        self.conductor.abort();
                    }
                }
                event = self.events.recv() => self.handle_all(event),
                _ = logs_due.tick(), if self.setup.launch.real.is_some() => self.read_all_logs(Extent::Piece),
                () = tokio::time::sleep_until(self.clock.at_ns(next_ns.min(self.services.next_ns()))) => {}
            }
        }
    }

    /// Handles everything that is due, with all consequences. The record is written before anything leaves.
    async fn catch_up(&mut self) {
        while self.has_disk_space(None) {
            while self.conductor.wake(self.clock.now_ns()) {}
            let orders = self.conductor.commands();
            self.publish_progress(&orders);
            self.advance_capture(None);
            if !self.conductor.flush() {
                return self.conductor.abort();
            }
            if orders.is_empty() && !self.conductor.look(self.clock.now_ns()) {
                return;
            }
            for order in orders {
                let starts = matches!(order, Command::Order(Order::Start { .. }, _));
                self.obey(order);
                if starts {
                    // Many nodes connect to many proxies, so leave time to accept them.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Sends scripts their replies.
    fn answer_scripts(&mut self) {
        for (connection, reply) in std::mem::take(&mut self.replies) {
            // It may have gone meanwhile.
            let _ = self.socket.as_mut().and_then(|socket| socket.waiting.remove(&connection)).map(|to| to.send(reply));
        }
    }

    /// Handles an event and all waiting ones.
    fn handle_all(&mut self, event: Option<ControllerEvent>) {
        let waiting = std::iter::from_fn(|| self.events.try_recv().ok()).take(EVENTS_MAX);
        let events: Vec<ControllerEvent> = event.into_iter().chain(waiting).collect();
        events.into_iter().for_each(|event| self.handle(event));
    }

    /// Ends all processes and waits for them. Returns the facts about the run.
    async fn end(mut self, continuation: Option<&mut Continuation<'_>>) -> Result<Ending> {
        let mut facts = self.facts();
        let observed = self.setup.launch.real.is_some().then(|| self.conductor.observed());
        self.stop_programs().await;
        self.end_processes().await;
        let full = self.free_space.error();
        if full.is_some() {
            // The nodes' files are incomplete anyway, and the history and the verdict need room.
            let _ = self.setup.folder.forget_data(&self.setup.plan.nodes);
        }
        let traced = self.network.trace_failure();
        let unmatched = self.notes_on_logs();
        // Thousands of continued runs hold, so their caller keeps the files of the others.
        let mut unkept = if continuation.is_some() || full.is_some() { Vec::new() } else { self.keep_files() };
        unkept.extend(self.remove_layers());
        continuation.into_iter().for_each(|continuation| continuation.recorded = self.take_recorded());
        let mut troubles =
            [self.describe_troubles(), self.network.shortcoming().into_iter().collect(), unkept].concat();
        troubles.extend(self.collects_assertions().then(|| self.conductor.notes_on_sdk()).flatten());
        troubles.append(&mut self.refusals);
        self.check_replay(&mut facts)?;
        let error_note = self.conductor.error_note();
        let (recorder, report) = self.conductor.into_parts();
        if let Some(failure) = report.failure {
            return Err(anyhow!(failure));
        }
        if report.main_phase_ns > 0 {
            troubles.extend(unmatched);
        }
        facts.ops = Some(recorder.ops());
        let began = SystemTime::now().checked_sub(Duration::from_nanos(self.clock.now_ns()));
        let began = began.and_then(|began| began.duration_since(UNIX_EPOCH).ok());
        facts.began_unix_ms = began.map(|began| began.as_millis() as i64);
        facts.main_phase_ns = Some(report.main_phase_ns);
        facts.blame.clone_from(&recorder.blame);
        facts.drain_worst_lateness_us = Some(report.lateness.worst_us());
        let unwritten =
            |name: &str, error: String| anyhow!("failed to write {}: {error}", self.setup.folder.file(name).display());
        let has_late_replies = recorder.has_late_replies;
        let merged = recorder.finish().and_then(|_| {
            if has_late_replies {
                late_replies::complete(&self.setup.folder.file("history.jsonl"))?;
            }
            self.collected.merge(self.setup)
        });
        if let Ok(Some(ops)) = merged {
            facts.ops = Some(ops as u64);
        }
        let history = merged.err().map(|error| unwritten("history.jsonl", error.to_string()));
        let failure =
            full.map(anyhow::Error::new).or(history).or_else(|| traced.map(|error| unwritten("messages.jsonl", error)));
        let notes = [report.notes, troubles].concat();
        Ok(Ending { is_aborted: report.aborted, notes, error_note, facts, observed, failure })
    }

    async fn end_processes(&mut self) {
        (0..self.node_handles.len()).for_each(|node| self.kill(node));
        let deadline = self.clock.at_ns(self.clock.now_ns() + END_TIMEOUT_NS);
        while self.node_handles.iter().any(|node_handle| node_handle.life.is_some()) {
            match tokio::time::timeout_at(deadline, self.events.recv()).await {
                Ok(Some(ControllerEvent::Exited { node, .. })) => self.node_handles[node].life = None,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        self.network.shutdown();
    }

    /// The details that differ from run to run.
    fn facts(&self) -> RunFacts {
        let Setup { plan, launch, .. } = *self.setup;
        let mut nodes = BTreeMap::new();
        for ((name, handle), nonsense) in plan.nodes.iter().zip(&self.node_handles).zip(self.conductor.nonsense()) {
            let listen = handle.listen.map(|listen| listen.to_string());
            nodes.insert(name.clone(), NodeFacts { pid: handle.pid, listen, nonsense });
        }
        let features = launch.real.as_ref().map(|real| real.description.features()).unwrap_or_default();
        RunFacts {
            nodes: Some(nodes),
            network: Some(self.network.facts()),
            served: self.services.served(),
            disks: self.disks.facts(plan),
            wrong_clocks: self.clocks.disturbed_nodes(plan),
            scripted: self.socket.is_some().then(|| self.conductor.scripted_facts()),
            ..self.conductor.facts(&features)
        }
    }
}
