//! Starts one node of a real system alone on a copy of its disk, and watches its recovery. There is no history and no
//! verdict.
//!
//! Screening uses this, because it is far cheaper than a run of the cluster. Without peers a node may never get ready,
//! so its recovery counts as over once it is idle: it reads no new pages, makes no new kind of log line or disk call,
//! and hardly computes.

use std::collections::BTreeSet;
use std::path::absolute;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use temblor_checkers::status::ProcessStatus;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::child::{NodePaths, NodeProcess};
use super::commands::init_line;
use super::events::ControllerEvent;
use super::logs::{Log, POLL_INTERVAL};
use super::sandbox::Sandbox;
use super::{Captured, Disks, END_TIMEOUT_NS, EVENTS_MAX, Network, Setup, Waits, network, signals, status_text};
use crate::host::clock::RunClock;
use crate::host::pattern::{is_stack_frame, template};
use crate::run::commands::Incarnation;
use crate::run::envelope;
use crate::store::logs::last_error;
use crate::systems::daemons::{Extent, LogEvent, Membership};
use crate::testbed::disk::served::{DiskState, ServedDisk, pattern_of_file};
use crate::testbed::images::WritableLayers;
use crate::testbed::launcher::Workspace;
use crate::testbed::machines::control::Response;

/// The longest time for a recovery.
const TIME_MAX: Duration = Duration::from_secs(8);
/// The most steps that are kept of a recovery.
const STEPS_MAX: usize = 400;
/// A node that makes more disk calls a second is working, for example copying a file. Fewer may be a timer's ticks.
const BUSY_CALLS: f64 = 100.0;
/// The shortest idle time for a node that has not read its files yet. The start of a machine can sleep in the kernel.
const START_IDLE_TIME: Duration = Duration::from_secs(1);

/// Runs one node again and again. Its peers are down.
pub(crate) struct Solo<'a> {
    setup: &'a Setup<'a>,
    /// The node and the members of its cluster, from the run whose disk was copied.
    captured: &'a Captured,
    /// Returns `false` once the caller wants to stop.
    should_continue: &'a dyn Fn() -> bool,
    network: Network,
    disks: Disks,
    sender: mpsc::Sender<ControllerEvent>,
    events: mpsc::Receiver<ControllerEvent>,
    /// The files that the server of a launcher shares with it.
    _workspace: Option<Workspace>,
}

/// What a node did after its start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    pub failure: Option<RecoveryFailure>,
    /// Whether the node answered `init`. Only a store that is embedded in its adapter is asked.
    pub is_ready: bool,
    /// The node's log lines and disk calls, with their variable parts masked.
    pub steps: BTreeSet<String>,
    /// How many pages of its files the node has read.
    pub pages_read: usize,
    /// The longest wait after which the node read more of its files, became ready or exited.
    pub longest_pause: Duration,
    /// The processor time that the node has used.
    pub cpu: Duration,
}

/// How a node failed to recover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecoveryFailure {
    pub kind: FailureKind,
    /// The failure in words, with the node's last error, whose numbers are masked. It tells failures of one kind apart.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    /// The node exits with a code, which is how a program refuses to start.
    Refusal,
    /// The node never becomes idle.
    Endless,
    /// The node does not answer `init`, although it does on the files that a plain kill leaves. This is assigned later,
    /// when the two recoveries are compared.
    Unready,
    /// The node dies of a signal, logs a crash, or fails only at its second start.
    Crash,
}

/// A recovery that is being watched.
struct RecoveryMonitor {
    recovery: Recovery,
    logs: Vec<Log>,
    /// When the node last did something new.
    last_activity: Instant,
    /// A snapshot of the node's processor times, taken halfway through the idle time.
    sample: Option<Waits>,
    /// The number of disk calls since `last_activity`.
    calls: u64,
    has_exited: bool,
}

impl Recovery {
    pub(crate) fn is_endless(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Endless)
    }
}

impl RecoveryFailure {
    pub(crate) fn new(kind: FailureKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }
}

impl<'a> Solo<'a> {
    /// Creates the network and the disks, without starting the node. Call this within a `LocalSet`.
    pub(crate) fn open(
        setup: &'a Setup<'a>,
        captured: &'a Captured,
        should_continue: &'a dyn Fn() -> bool,
    ) -> Result<Self> {
        let has_suite = setup.launch.real.as_ref().is_some_and(|real| real.description.has_suite());
        anyhow::ensure!(!has_suite, "only the suite can start its servers");
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let network = network::open(setup, RunClock::start())?;
        // `false`: no script will request disk faults.
        let disks = Disks::open(setup.plan, false, &sender)?;
        let _workspace = match setup.launch.real.as_ref().filter(|real| real.has_launcher()) {
            Some(real) => Some(Workspace::create(&absolute(setup.folder.file("nodes"))?, &real.launcher_folder()?)?),
            None => None,
        };
        Ok(Self { setup, captured, should_continue, network, disks, sender, events, _workspace })
    }

    /// Starts the node on these files after so many losses of power, and kills it once it has been idle for the time
    /// `idle_time`. Returns what it did, and the files that it left.
    pub(crate) async fn recover(
        &mut self,
        files: &DiskState,
        power_failures: u64,
        idle_time: Duration,
    ) -> Result<(Recovery, DiskState)> {
        let (process, mut monitor) = self.start(files, power_failures)?;
        let begun = Instant::now();
        while monitor.recovery.failure.is_none()
            && !monitor.is_idle_for(&process, idle_time)
            && (self.should_continue)()
        {
            let event = timeout(POLL_INTERVAL, self.events.recv()).await.ok().flatten();
            monitor.read(self.disk());
            if let Some(event) = event {
                self.handle(event, &mut monitor);
            }
            if begun.elapsed() > TIME_MAX {
                monitor.recovery.failure = Some(RecoveryFailure::new(FailureKind::Endless, "is still busy"));
            }
        }

        if !monitor.has_exited {
            // The node may have exited by itself just now.
            let _ = signals::send(process.pid, Signal::SIGKILL);
            // Fail the node's blocked disk calls, so that it can die.
            self.disks.release(self.captured.node, process.pid);
            let gone =
                async { while !matches!(self.events.recv().await, None | Some(ControllerEvent::Exited { .. })) {} };
            timeout(Duration::from_nanos(END_TIMEOUT_NS), gone).await.context("the node did not end after SIGKILL")?;
        }

        // End the dead node's mount, so that its late disk calls are rejected.
        self.disk().end_incarnation();
        // Remove the logs and the containers' files. The next start must not be blamed for these errors.
        for (_, log) in &monitor.logs {
            let _ = std::fs::remove_file(log.path());
        }
        WritableLayers::of(&self.setup.folder.file("nodes"), self.name()).erase()?;
        ensure!((self.should_continue)(), "interrupted");
        Ok((monitor.recovery, self.disk().copy()))
    }

    /// Starts the node on these files, and sends it `init`.
    fn start(&self, files: &DiskState, power_failures: u64) -> Result<(NodeProcess, RecoveryMonitor)> {
        let Setup { plan, launch, folder, .. } = *self.setup;
        let Captured { node, ref members, .. } = *self.captured;
        let paths = NodePaths { node, data: folder.data(self.name()), stderr: folder.stderr(self.name()) };
        let disk = self.disk();
        disk.restore(files);
        // Discard the calls and page reads of the previous start.
        drop((disk.calls(), disk.footprint()));

        let cluster = (Membership { names: &plan.nodes, node, is_new: false }, members);
        let real = launch.real.as_ref().context("it is not a real system")?;
        let mut logs = real.log_readers(cluster, &paths.data, paths.stderr.clone());
        // Ignore what the logs contain before this start. They may be on the restored disk.
        for (_, log) in &mut logs {
            log.skip(Some(disk));
        }

        let sandbox = Sandbox::prepare(&self.network, &self.disks, self.setup, launch, members, node)?;
        let sandbox = sandbox.context("it is not a machine")?.after_power_failures(power_failures);
        // If the node has daemons, they hold the data and the adapter is only a client.
        let has_daemons = logs.iter().any(|(daemon, _)| daemon.is_some());
        if has_daemons {
            sandbox.leave_out_adapter()?;
        }

        let recovery = Recovery { pages_read: disk.pages_read(), ..Recovery::default() };
        let process = NodeProcess::start(launch, &paths, Some(sandbox), self.sender.clone())?;
        // Incarnation 2 tells the node that this is a restart. The queue of a new process is empty, so this can't fail.
        let _ =
            process.input.send(init_line(self.setup, &self.network, node, Incarnation { number: 2, seed: plan.seed }));
        Ok((
            process,
            RecoveryMonitor {
                recovery,
                logs,
                last_activity: Instant::now(),
                sample: None,
                calls: 0,
                has_exited: false,
            },
        ))
    }

    /// Records a reply to `init`. An exit of the machine or of a daemon fails the recovery.
    fn handle(&self, event: ControllerEvent, monitor: &mut RecoveryMonitor) {
        let stderr = self.setup.folder.stderr(self.name());
        let (status, log) = match event {
            ControllerEvent::Output { lines, .. } => {
                let is_ready = |line| envelope::read(line).is_ok_and(|(_, body)| body.kind == "init_ok");
                if !monitor.recovery.is_ready && lines.split(|byte| *byte == b'\n').any(is_ready) {
                    monitor.recovery.is_ready = true;
                    monitor.note_progress();
                }
                return;
            }
            // A daemon has exited. `Exited` means that its restart policy covers that; here it fails all the same.
            ControllerEvent::Responded {
                response: Response::Ended { daemon, status, .. } | Response::Exited { daemon, status },
                ..
            } => (status, stderr.with_file_name(format!("{}.{daemon}.log", self.name()))),
            ControllerEvent::Exited { status, .. } => {
                monitor.has_exited = true;
                (status_text(status), stderr)
            }
            _ => return,
        };

        monitor.note_progress();
        // Take the log's last error after byte 0, or else (`true`) its last line. `template` masks numbers and ids.
        let error = last_error(&log, 0, true).map_or(String::new(), |line| format!(" after \"{}\"", template(&line)));
        let kind = match ProcessStatus::parse(&status) {
            ProcessStatus::Code(_) => FailureKind::Refusal,
            _ => FailureKind::Crash,
        };
        monitor.recovery.failure.get_or_insert(RecoveryFailure::new(kind, format!("exits with {status}{error}")));
    }

    fn name(&self) -> &str {
        &self.setup.plan.nodes[self.captured.node]
    }

    fn disk(&self) -> &ServedDisk {
        self.disks.of(self.captured.node).expect("the plan of a capture has disks")
    }
}

impl RecoveryMonitor {
    /// Reads the node's new page reads, disk calls and log lines.
    fn read(&mut self, disk: &ServedDisk) {
        let pages_before = self.recovery.pages_read;
        self.recovery.pages_read = disk.pages_read();
        if self.recovery.pages_read > pages_before {
            self.note_progress();
        }

        let calls = disk.calls();
        self.calls += calls.values().sum::<u64>();
        let calls = calls.into_keys().map(|(call, path)| format!("{} {}", call.name(), pattern_of_file(&path)));
        let mut steps = Vec::from_iter(calls);
        // Add the new complete log lines to the steps.
        for log_event in self.logs.iter_mut().flat_map(|(_, log)| log.read_events(Extent::Lines, Some(disk))) {
            match log_event {
                LogEvent::Line { line, template } if !is_stack_frame(&line) => steps.push(template),
                // A text that the system's description forbids in logs is a failure, unless it is about a connection:
                // the peers are down.
                LogEvent::ForbiddenMatch(hit) if hit.is_forbidden && hit.excuse.is_none() => {
                    let line = hit.lines.first().unwrap_or(&hit.text);
                    let text = format!("logs \"{}\"", template(line));
                    self.recovery.failure.get_or_insert(RecoveryFailure::new(FailureKind::Crash, text));
                }
                _ => {}
            }
        }

        for step in steps {
            if self.recovery.steps.len() < STEPS_MAX && self.recovery.steps.insert(step) {
                self.note_activity();
            }
        }
    }

    /// Records that the recovery has advanced, and how long that took.
    fn note_progress(&mut self) {
        self.recovery.longest_pause = self.recovery.longest_pause.max(self.last_activity.elapsed());
        self.note_activity();
    }

    /// Restarts the idle time.
    fn note_activity(&mut self) {
        self.last_activity = Instant::now();
        self.sample = None;
        self.calls = 0;
    }

    /// Whether the node has done nothing new for this long, and is not working on its files, computing or waiting for a
    /// processor.
    fn is_idle_for(&mut self, process: &NodeProcess, idle_time: Duration) -> bool {
        let has_begun = self.recovery.is_ready || self.recovery.pages_read > 0;
        let idle_time = if has_begun { idle_time } else { idle_time.max(START_IDLE_TIME) };
        if self.last_activity.elapsed() < idle_time / 2 {
            return false;
        }
        // The use of the processor is measured over the second half of the idle time.
        let sample = self.sample.get_or_insert_with(|| Waits::of([process.pid]));
        self.recovery.cpu = sample.cpu();
        if Duration::from_nanos(sample.span_ns()) < idle_time / 2 {
            return false;
        }

        let is_busy = self.calls as f64 > BUSY_CALLS * idle_time.as_secs_f64() || sample.is_busy();
        if is_busy {
            self.note_activity();
        }
        !is_busy
    }
}
