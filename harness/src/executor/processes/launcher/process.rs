//! Runs a launcher's machine as a child of the controller.
//!
//! The machine runs a tracer, which runs the launcher and writes a [`Report`] to stdout for what it sees.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::Signal;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::executor::processes::child::{NodePaths, NodeProcess};
use crate::executor::processes::events::ControllerEvent;
use crate::executor::processes::sandbox::Sandbox;
use crate::executor::processes::{END_TIMEOUT_NS, EVENTS_MAX, Launch, signals, status_text};
use crate::store::logs::last_lines;
use crate::testbed::launcher::{LAUNCHER, Report};
use crate::testbed::machines::{MachineSpec, Namespace};

/// How many lines of a launcher's output explain its failure.
const LOG_LINES: usize = 8;

/// The launcher's machine.
pub(super) struct LauncherProcess {
    process: NodeProcess,
    /// The machine's output and exit.
    events: mpsc::Receiver<ControllerEvent>,
    /// The file with the launcher's output.
    log: PathBuf,
    has_exited: bool,
    /// The number of stand-ins when the launcher was done.
    stand_ins: Option<usize>,
}

/// What a launcher has done since it counted as done.
#[derive(Default)]
pub(super) struct LateActivity {
    /// The number of further stand-ins that the launcher has started.
    pub stand_ins: usize,
    /// The launcher's exit status, if it has exited since.
    pub status: Option<String>,
}

impl LauncherProcess {
    /// Starts the launcher's machine, without the user's variables in `unset`. Call this within a `LocalSet`.
    pub(super) fn start(machine_spec: &MachineSpec, namespace: Namespace, unset: Vec<OsString>) -> Result<Self> {
        let log = machine_spec.logs.join(format!("{LAUNCHER}.stderr"));
        let paths = NodePaths { node: 0, data: machine_spec.data.clone(), stderr: log.clone() };
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let sandbox = Sandbox::of_launcher(namespace, machine_spec, unset);
        let process = sandbox.and_then(|sandbox| NodeProcess::start(&Launch::default(), &paths, Some(sandbox), sender));
        let process = process.context("failed to start the launcher's machine")?;
        Ok(Self { process, events, log, has_exited: false, stand_ins: None })
    }

    /// Waits for the tracer's next reports. It fails if the machine ends.
    pub(super) async fn reports(&mut self) -> Result<Vec<Report>> {
        match self.events.recv().await {
            Some(ControllerEvent::Output { lines, .. }) => {
                Ok(lines.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
            }
            Some(ControllerEvent::Exited { status, .. }) => {
                self.has_exited = true;
                bail!("the launcher's machine ended ({})", status_text(status))
            }
            Some(_) => Ok(Vec::new()),
            None => bail!("the launcher's machine has ended"),
        }
    }

    /// Informs the tracer that the launcher is done, after this many stand-ins.
    pub(super) fn finish(&mut self, stand_ins: usize) {
        self.stand_ins = Some(stand_ins);
        self.process.input.close();
    }

    /// Kills the machine, and waits for its end. After that its log is complete.
    pub(super) async fn end(&mut self) -> LateActivity {
        let mut late = LateActivity::default();
        if self.has_exited {
            return late;
        }
        let _ = signals::send(self.process.pid, Signal::SIGKILL);

        // Read the remaining reports, until the exit ends them with an error.
        while let Ok(Ok(reports)) = timeout(Duration::from_nanos(END_TIMEOUT_NS), self.reports()).await {
            let Some(before) = self.stand_ins else { continue };
            for report in reports {
                match report {
                    Report::Activity { stand_ins, .. } => late.stand_ins = stand_ins.saturating_sub(before),
                    Report::Ended(status) => late.status = Some(status),
                    Report::Listeners(_) | Report::NewCommand | Report::Server { .. } => {}
                }
            }
        }
        self.has_exited = true;
        late
    }

    /// The end of the launcher's output.
    pub(crate) fn last_lines(&self) -> Vec<String> {
        last_lines(&self.log, LOG_LINES)
    }

    /// Notes for the user that quote the end of the launcher's output.
    pub(crate) fn output_notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.last_lines().iter().map(|line| format!("{LAUNCHER}: {line}")));
        notes.push(if notes.is_empty() {
            "the launcher wrote nothing".to_owned()
        } else {
            format!("log: nodes/{LAUNCHER}.stderr")
        });
        notes
    }
}

/// A hint on which part of temblor's set-up may have caused these errors of a launcher or its servers.
pub(super) fn hint(lines: &[String], has_servers: bool) -> Option<&'static str> {
    let mention = |error: &str| lines.iter().any(|line| line.to_lowercase().contains(error));
    if mention("read-only file system") {
        Some("a launcher and its servers can write only to the project, the home directory, /tmp and /var/tmp")
    } else if mention("value too large for defined data type") {
        Some("temblor can't change its private copy of a directory that belongs to another user or group; try chgrp")
    } else if has_servers && mention("no such file") {
        Some("each server writes to its own disk, so the launcher doesn't see its log, pid file or Unix socket")
    } else {
        None
    }
}
