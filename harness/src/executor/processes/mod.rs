//! Executes a plan on real processes, in real time.
//!
//! One loop on one thread turns events (output of nodes, exits, timers) into inputs for the conductor, and carries out
//! the commands that the conductor returns. This file sets a run up and has that loop. Continue with `commands.rs` for
//! the commands, and `dispatch.rs` for the events.
//!
//! A node is either a program that exchanges JSON lines on stdin and stdout, or a machine of a real system
//! (`launch.real`), whose adapter handles those lines. A description can also name tests and scripts, which request
//! faults over a control socket.

mod admin;
mod calls;
mod capture;
mod child;
mod clocks;
mod commands;
mod contact;
mod continuation;
mod demand;
mod descriptors;
mod disks;
mod dispatch;
mod event_logs;
mod events;
mod input;
mod interrupts;
mod lag;
mod lag_monitor;
mod launcher;
mod layers;
mod log_times;
mod logs;
mod misbehaviours;
mod network;
mod node_handle;
mod output;
mod processor;
mod replay_check;
mod restarts;
mod sandbox;
mod sdk;
mod shared_log;
mod shim;
mod shortcut;
mod signals;
mod socket;
mod solo;
mod start_check;
mod suite;
mod teardown;
mod traps;
mod wakes;
mod writes;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::setting::Setting;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::create;
use crate::host::clock::RunClock;
use crate::run::commands::Command;
use crate::run::conductor::{Conductor, Task};
use crate::run::coverage::behaviours::Observed;
use crate::run::inputs::Input;
use crate::run::recorder::Recorder;
use crate::run::services::Calls;
use crate::store::folder::RunFolder;
use crate::store::free_space::FreeSpace;
use crate::store::record::facts::RunFacts;
use crate::systems::daemons::Layout;
use crate::systems::daemons::test_commands::Test;
use crate::systems::needs::can_give_clocks;
use clocks::Clocks;
use continuation::ContinuationState;
use disks::Disks;
use event_logs::LogCollector;
use events::ControllerEvent;
use lag::LagMeasurement;
use launcher::Launched;
use network::Network;
use node_handle::NodeHandle;
use output::PausedNode;
use socket::Socket;
use suite::Suite;
use traps::Traps;

pub(crate) use crate::host::containment::status_text;
pub(crate) use crate::systems::launch::Launch;
pub(crate) use capture::{Capture, Captured, Wanted};
pub(crate) use continuation::{Continuation, Past, Recorded};
pub(crate) use descriptors::{needed as needed_descriptors, provide as provide_descriptors, provide_least};
pub use interrupts::Interrupts;
pub(crate) use interrupts::Stopper;
pub(crate) use launcher::{SuiteServers, Survey, survey, survey_suite};
pub(crate) use processor::Waits;
pub(crate) use shortcut::{ReplyCache, Shortcut};
pub(crate) use socket::control_folder;
pub(crate) use solo::{FailureKind, Recovery, RecoveryFailure, Solo};
pub(crate) use start_check::{StartCheck, check_start};

/// The most events that may wait for the event loop; the pipe slows down a node that writes faster.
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
    /// How long the system may take to settle after the heal, in ms.
    pub bound_ms: u64,
    /// How long a node may take to answer `init`, in us.
    pub init_timeout_us: u64,
    /// The signals with which the user stops the run.
    pub interrupts: &'a Interrupts,
}

/// How a run ended. The verdict is not here, because it depends on the history alone.
#[derive(Debug, Default)]
pub struct RunEnd {
    /// Whether the run ended before the system had had its time to settle.
    pub is_aborted: bool,
    /// Notes for the user: entries that never started, nodes that were not ready.
    pub notes: Vec<String>,
    /// The entry of `notes` which reports that most requests failed. The verdict may refute it.
    pub error_note: Option<String>,
    /// The details that differ from run to run (pids, ports, frame counts, lag), for `run.json`.
    pub(crate) facts: RunFacts,
    /// The behaviours that a real system has shown, which guide a search. They are too large for `run.json`.
    pub(crate) observed: Option<Observed>,
    /// Why the history or the trace is incomplete, if it is.
    pub failure: Option<anyhow::Error>,
}

impl RunEnd {
    /// The counters of the network, as in `run.json`.
    pub fn network(&self) -> serde_json::Value {
        serde_json::json!(self.facts.network)
    }
}

/// Executes one run on real processes.
struct ProcessExecutor<'a> {
    /// The plan, the run folder, and how to start a node.
    setup: &'a Setup<'a>,
    /// The time since the run began.
    clock: RunClock,
    /// Decides what happens next, and writes the history.
    conductor: Conductor<'a>,
    /// The network between the nodes.
    network: Network,
    /// The nodes' served disks.
    disks: Disks,
    /// The nodes' wall clocks, for clock faults.
    clocks: Clocks,
    /// The state of each node.
    node_handles: Vec<NodeHandle>,
    /// The launcher of a real system, and the servers that it has started.
    launched: Launched,
    /// The suite of a real system, and the servers that it has started.
    suite: Suite,
    /// The queue for events from the tasks around the run.
    sender: mpsc::Sender<ControllerEvent>,
    /// The receiving end of that queue.
    events: mpsc::Receiver<ControllerEvent>,
    /// Faults that kill a node at its next write.
    traps: Traps,
    /// The nodes that are paused with SIGSTOP, by fault id.
    paused_nodes: BTreeMap<u32, PausedNode>,
    /// Measures how long temblor and the nodes wait for a CPU.
    lag: LagMeasurement,
    /// Notices when the host's disk is full.
    free_space: FreeSpace,
    /// The nodes that misbehaved, each with what it did.
    misbehaviours: Vec<(usize, String)>,
    /// Notes on a launcher that failed, and on what the kernel refused to do for a fault.
    failure_notes: Vec<String>,
    /// The first log that has text in UTF-16, in which no event and no crash can be seen.
    log_in_utf16: Option<PathBuf>,
    /// Requests of nodes to Maelstrom's built-in services, such as `lin-kv`.
    services: Calls,
    /// The events found in the daemons' logs. They join the history after the run.
    log_collector: LogCollector,
    /// The test commands of a real system.
    tests: Vec<Test>,
    /// The socket over which the tests request faults.
    socket: Option<Socket>,
    /// The files in which the Antithesis SDK reports assertions.
    sdk: sdk::SdkFiles,
    /// The replies to scripts that are due, by connection.
    replies: Vec<(u64, Value)>,
    /// How this run takes part in an exploration of crash states, if it does.
    continuation: ContinuationState,
    /// The caller's request for copies of a node's disk.
    capture: Option<&'a mut Capture>,
    /// A second conductor, if the run has to check that its inputs give its history.
    replay_conductor: Option<Conductor<'a>>,
}

/// Runs a plan. The run folder has the history afterwards, in any case.
///
/// # Errors
/// The run could not be begun.
pub async fn run(setup: &Setup<'_>) -> Result<RunEnd> {
    run_in(setup, None, None, None).await
}

/// Runs a plan like [`run`], with three optional extras.
///
/// `setting` lists the faults that the system allows, and lets its tests request them. `continuation` records the
/// points at which a node could crash, or resumes an earlier run from one. `capture` asks for copies of a disk.
pub(crate) async fn run_in(
    setup: &Setup<'_>,
    setting: Option<Setting>,
    continuation: Option<&mut Continuation<'_>>,
    capture: Option<&mut Capture>,
) -> Result<RunEnd> {
    // Raise the limit on open files, if one run with these nodes needs that.
    provide_descriptors(setup.plan.nodes.len(), 1)?;
    let Setup { plan, launch, .. } = *setup;
    let tests = launch.real.as_ref().map_or(Ok(Vec::new()), |real| real.tests(plan.seed));
    let tests = tests.map_err(|why| anyhow!("the system {why}"))?;

    // In a self-check, a second conductor later replays the inputs and must write the same history.
    let path = setup.folder.file("history.jsonl");
    let checks_replay = replay_check::is_wanted() && continuation.is_none();
    let mut replay_conductor = checks_replay.then(|| conductor(setup, &tests, None)).transpose()?;
    let conductor = create(&path).and_then(|file| conductor(setup, &tests, Some(Box::new(file))));
    let mut conductor = conductor.with_context(|| format!("failed to write {}", path.display()))?;
    if checks_replay {
        conductor.record_inputs();
    }
    let (clock, state) = match &continuation {
        Some(continuation) => continuation.prepare(&mut conductor, setup),
        None => (RunClock::start(), ContinuationState::default()),
    };

    let network = network::open(setup, clock)?;
    let (sender, events) = mpsc::channel(EVENTS_MAX);
    wakes::listen(sender.clone()).context("failed to listen for signals")?;
    // A script requests its faults during the run, so the plan does not show whether it needs clocks. It gets them if
    // the host allows that, unless the user passed `--plain`.
    let script = launch.real.as_ref().and_then(|real| real.description.script.as_ref());
    let has_suite = launch.real.as_ref().is_some_and(|real| real.description.has_suite());
    let has_clocks =
        plan.has_clock_faults() || script.is_some_and(|script| !script.is_plain && !has_suite && can_give_clocks());

    // Tests can request faults over a control socket, except in an exploration.
    let mut socket = None;
    if let Some(setting) = setting
        && !tests.is_empty()
        && continuation.is_none()
    {
        replay_conductor =
            replay_conductor.map(|replay_conductor| replay_conductor.accepting_scripts(setting.clone(), has_clocks));
        conductor = conductor.accepting_scripts(setting, has_clocks);
        let opened = Socket::open(&setup.folder.file("nodes"), sender.clone());
        socket = Some(opened.context("failed to open the control socket (use --out DIR to choose another location)")?);
    }

    let executor = ProcessExecutor {
        setup,
        clock,
        conductor,
        traps: Traps::new(network.clone()),
        network,
        disks: Disks::open(plan, script.is_some(), &sender).context("failed to set up the disks")?,
        clocks: Clocks::open(plan, has_clocks).context("failed to set up the clocks")?,
        node_handles: plan.nodes.iter().map(|_| NodeHandle::default()).collect(),
        launched: Launched::default(),
        suite: Suite::of(launch.real.as_deref(), &plan.nodes),
        sender,
        events,
        paused_nodes: BTreeMap::new(),
        lag: LagMeasurement::new(clock),
        free_space: FreeSpace::of(setup.folder.path()),
        misbehaviours: Vec::new(),
        failure_notes: Vec::new(),
        log_in_utf16: None,
        services: Calls::new(plan),
        log_collector: LogCollector::new(match &launch.real {
            // A continued run lacks the logs of its past.
            Some(real) if continuation.is_none() => real.event_logs(&plan.nodes),
            _ => None,
        }),
        tests,
        socket,
        sdk: sdk::SdkFiles::new(setup),
        replies: Vec::new(),
        continuation: state,
        capture,
        replay_conductor,
    };

    executor.run(continuation).await
}

/// Creates the conductor of a run, and writes the header of its history to `file`, or else to memory.
fn conductor<'a>(setup: &Setup<'a>, tests: &[Test], file: Option<Box<dyn Write>>) -> io::Result<Conductor<'a>> {
    let Setup { plan, header, launch, bound_ms, init_timeout_us, .. } = *setup;
    // A real system's guarantees come from its description, and are recorded in the header. The 0 is the recorder's
    // least size of a write, so it holds no ops back.
    let guarantees = launch.real.as_ref().map(|real| real.guarantees_in(plan));
    let recorder = Recorder::begin(file, 0, &Header { guarantees: guarantees.clone(), ..header.clone() });
    // The layout has the role of each node. Only the nodes of a real system can differ.
    let layout = launch.real.as_ref().map(|real| Layout {
        // The description may allow a downgrade only between patch releases of one series.
        refuses_downgrades: launch.upgrade.iter().flat_map(|new| &new.real).any(|new| real.refuses_downgrade_from(new)),
        replicas: real.replica_layout(plan, bound_ms * 1_000),
        ..real.description.layout(plan, &header.spares, tests)
    });

    let task = Task { plan, header, bound_ms, init_timeout_us, is_real: launch.real.is_some() };
    Ok(Conductor::new(task, recorder?)
        .with_system(layout.unwrap_or_else(|| Layout::uniform(plan.nodes.len())), guarantees.unwrap_or_default()))
}

impl ProcessExecutor<'_> {
    /// Takes the run from its first node start to its teardown.
    async fn run(mut self, continuation: Option<&mut Continuation<'_>>) -> Result<RunEnd> {
        // Links on which a fault may hit a single remote call must go through a proxy from the start.
        self.divert_links()?;
        if let Some(continuation) = &continuation {
            self.continue_from(continuation);
        }

        let log_times = tokio::task::spawn_local(log_times::record(self.setup.folder.file("nodes"), self.clock));
        if self.launch().await {
            self.event_loop().await;
        }
        log_times.abort();
        self.tear_down(continuation).await
    }

    /// Alternates between doing all that is due and waiting for an event, until the conductor ends the run.
    async fn event_loop(&mut self) {
        if let Some(capture) = &mut self.capture {
            capture.reset();
        }
        let interrupts = self.setup.interrupts;
        let mut handled_interrupts = 0;
        let mut log_timer = tokio::time::interval(logs::POLL_INTERVAL);
        log_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut log_readers = JoinSet::new();
        let resumes_earlier_run = self.continuation.power_failures.is_some();
        if !resumes_earlier_run {
            self.reuse_suite_control();
            self.report(Input::Begin);
        }

        // A launcher's servers may have caused events already. Let the conductor start those nodes first.
        if !self.launched.deferred.is_empty() {
            self.catch_up().await;
            std::mem::take(&mut self.launched.deferred).into_iter().for_each(|event| self.handle(event));
        }

        loop {
            self.send_service_replies();
            self.catch_up().await;
            self.answer_scripts();
            if self.conductor.is_over() {
                return;
            }
            // Wake up for the conductor's next timer, or when its current phase could end.
            let next_ns = self.conductor.next_ns().unwrap_or(u64::MAX).min(self.conductor.look_ns());
            tokio::select! {
                () = interrupts.beyond(handled_interrupts) => {
                    handled_interrupts = interrupts.count();
                    self.conductor.apply(self.clock.now_ns(), Input::Interrupt(interrupts.name()));
                    if interrupts.is_urgent {
                        self.conductor.apply(self.clock.now_ns(), Input::Abort);
                    }
                }
                event = self.events.recv() => self.handle_all(event),
                _ = log_timer.tick(), if self.setup.launch.real.is_some() => self.poll_logs(&mut log_readers),
                Some(read) = log_readers.join_next() => {
                    read.expect("no reader has panicked");
                    self.report_polled_logs();
                }
                () = tokio::time::sleep_until(self.clock.at_ns(next_ns.min(self.services.next_ns()))) => {}
            }
        }
    }

    /// Fires the conductor's due timers and executes its commands, until it has none left.
    async fn catch_up(&mut self) {
        while self.has_disk_space(None) {
            while self.conductor.wake(self.clock.now_ns()) {}
            let commands = self.conductor.commands();
            // These two do nothing unless the run records crash points or copies a disk.
            self.publish_progress(&commands);
            self.advance_capture(None);
            // The history is written before anything is sent, so no request can take effect without its `invoke`.
            if !self.conductor.flush() {
                self.conductor.apply(self.clock.now_ns(), Input::Abort);
                return;
            }
            // With nothing to do, `look` moves on to the next phase if this one is over.
            if commands.is_empty() && !self.conductor.look(self.clock.now_ns()) {
                return;
            }

            for command in commands {
                let starts = matches!(command, Command::Start { .. });
                self.execute(command);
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
            if let Some(socket) = &mut self.socket
                && let Some(script) = socket.waiting.remove(&connection)
            {
                // The script may have disconnected meanwhile.
                let _ = script.send(reply);
            }
        }
    }

    /// Handles an event and all waiting ones.
    fn handle_all(&mut self, event: Option<ControllerEvent>) {
        let waiting = std::iter::from_fn(|| self.events.try_recv().ok()).take(EVENTS_MAX);
        let events: Vec<ControllerEvent> = event.into_iter().chain(waiting).collect();
        for event in events {
            self.handle(event);
        }
    }
}
