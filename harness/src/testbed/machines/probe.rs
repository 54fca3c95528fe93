//! `temblor ready-probe`: runs a node's `ready` command, its health check, until that succeeds.
//!
//! The controller normally learns that a node is ready when its adapter answers an `init` message. For a node without
//! an adapter, this hidden subcommand takes the adapter's place on the machine.
//!
//! The times mean what they mean for Docker's health checks (`daemon/health.go` in Moby). Failures go to the controller
//! with the command's output and the machine's open ports. Only the controller gives up.
//!
//! The controller builds the command line with `Probe::wrap`, and the new process enters at `main`. Messages are lines
//! of JSON on stdin and stdout, as in Maelstrom. stderr goes to the node's log.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio, exit};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::control::line;
use super::init::{PROVISIONING_FAILED, code};
use super::sockets::{SocketState, open_sockets};
use crate::host::containment::status_text;
use crate::host::terminal::unfiltered;
use crate::host::text::{abridged, seconds};

/// The name of the subcommand.
pub(crate) const VERB: &str = "ready-probe";
/// The type of the message about a failed check, while retries remain.
pub(crate) const NOT_READY: &str = "not_ready";
/// The type of the message about a failed check, after all retries.
pub(crate) const UNHEALTHY: &str = "unhealthy";
/// Docker's default number of retries.
pub(crate) const RETRIES: u32 = 3;
/// The pause between two checks without an interval.
const PAUSE: Duration = Duration::from_millis(200);
/// The time after which a check that still runs is reported, and at which an extra, early check may run.
const EARLY_REPORT: Duration = Duration::from_secs(3);
/// How much of the end of a check's output is kept, in bytes.
const OUTPUT_MAX: u64 = 4_096;
/// The most open ports that a message lists.
const PORTS_MAX: usize = 12;

/// When a check runs, and for how long. Times are in us.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timing {
    /// The pause before each check, also before the first one.
    pub interval: Option<u64>,
    pub timeout: Option<u64>,
    /// The number of failures that make a node unhealthy. With 0, only a command that can't be run does, after
    /// `RETRIES` failures. With `None`, nothing does.
    pub retries: Option<u32>,
    /// The time in which failures don't count, and the pause within it.
    pub start_period: Option<u64>,
    pub start_interval: Option<u64>,
}

/// The first argument of the subcommand, as JSON. The `ready` command follows it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Probe {
    /// Run the command once, within this time in us, and exit as it did.
    Once(u64),
    /// Repeat the command until it succeeds. `shown` is the command as the user knows it.
    Repeated { timing: Timing, shown: String },
}

/// A check that has failed.
struct Failure {
    /// The end of a sentence that begins with the command, such as "times out after 3 s and no output".
    description: String,
    /// Whether the command's program is missing or not executable.
    cannot_run: bool,
}

impl Timing {
    /// Fills the missing values from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            interval: self.interval.or(other.interval),
            timeout: self.timeout.or(other.timeout),
            retries: self.retries.or(other.retries),
            start_period: self.start_period.or(other.start_period),
            start_interval: self.start_interval.or(other.start_interval),
        }
    }

    /// The time that the start period and the retries need, in us.
    pub(crate) fn span_us(&self) -> u64 {
        let count = u64::from(self.retries.unwrap_or(0).max(RETRIES)) + 1;
        self.interval.unwrap_or(0).saturating_mul(count).saturating_add(self.start_period.unwrap_or(0))
    }

    fn is_starting(&self, age: Duration) -> bool {
        age < Duration::from_micros(self.start_period.unwrap_or(0))
    }

    /// The pause before the next check, when the probe has run for `age`.
    fn pause(&self, age: Duration) -> Option<Duration> {
        let pause_us = if self.is_starting(age) { self.start_interval.or(self.interval) } else { self.interval };
        pause_us.map(Duration::from_micros)
    }
}

impl Probe {
    /// Turns a command into `temblor ready-probe PROBE COMMAND...`.
    pub(crate) fn wrap(&self, command: &mut Vec<String>) -> io::Result<()> {
        let temblor = std::env::current_exe()?.to_string_lossy().into_owned();
        command.splice(..0, [temblor, VERB.to_owned(), serde_json::to_string(self)?]);
        Ok(())
    }
}

/// Runs a probe and ends this process.
pub(in crate::testbed) fn main(probe: Probe, command: &[String]) -> anyhow::Result<()> {
    let ended = match probe {
        Probe::Once(timeout_us) => run_once(command, Duration::from_micros(timeout_us)),
        Probe::Repeated { timing, shown } => act_as_adapter(command, &timing, &shown).map(|()| 0),
    };
    exit(ended.context("failed to run `ready`")?.into())
}

/// Runs the command once, and returns its exit code.
fn run_once(command: &[String], timeout: Duration) -> io::Result<u8> {
    // "ready" is the shell's `$0`, which appears in its error messages.
    let mut child = Command::new("/bin/sh").args(["-c", r#"exec "$@""#, "ready"]).args(command).spawn()?;
    let status = wait(&mut child, timeout)?;
    if status.is_none() {
        // Kill the command with its children, and this process too: the machine has made it their group's leader.
        killpg(Pid::this(), Signal::SIGKILL)?;
    }
    Ok(status.map_or(PROVISIONING_FAILED, code))
}

/// Acts as the node's adapter: reads `init`, answers it once the check succeeds, and idles until stdin closes.
fn act_as_adapter(command: &[String], timing: &Timing, shown: &str) -> io::Result<()> {
    io::stdin().read_line(&mut String::new())?;
    wait_until_ready(command, timing, shown)?;
    send(&json!({ "type": "init_ok", "in_reply_to": 1 }))?;
    io::copy(&mut io::stdin(), &mut io::sink()).map(drop)
}

/// Repeats the check until it succeeds, and reports each failure.
fn wait_until_ready(command: &[String], timing: &Timing, shown: &str) -> io::Result<()> {
    let begun = Instant::now();

    // If the first check is far off, run an extra one, so that the user learns early of a command that fails. A success
    // does not count yet: it may be that of a server which only initialises the data.
    let first_pause = timing.pause(Duration::ZERO).unwrap_or_default();
    if first_pause > 5 * EARLY_REPORT {
        sleep(EARLY_REPORT);
        if let Some(failure) = run_check(command, timing.timeout, shown)? {
            report(NOT_READY, shown, &failure.description)?;
        }
    }
    sleep(first_pause.saturating_sub(begun.elapsed()));

    let mut failures = 0;
    loop {
        let is_after_start_period = !timing.is_starting(begun.elapsed());
        let Some(Failure { description, cannot_run }) = run_check(command, timing.timeout, shown)? else {
            return Ok(());
        };
        if is_after_start_period {
            failures += 1;
        }

        let is_unhealthy = match timing.retries {
            Some(0) => cannot_run && failures >= RETRIES,
            retries => retries.is_some_and(|max| failures >= max),
        };
        report(if is_unhealthy { UNHEALTHY } else { NOT_READY }, shown, &description)?;
        sleep(timing.pause(begun.elapsed()).unwrap_or(PAUSE));
    }
}

/// Sends the controller a message of this type about the command.
fn report(kind: &str, shown: &str, description: &str) -> io::Result<()> {
    send(&json!({ "type": kind, "text": format!("`{shown}` {description}; {}", open_ports()) }))
}

/// Runs the command in the data directory, and reports if it takes long. Returns `None` if it succeeds.
fn run_check(command: &[String], timeout_us: Option<u64>, shown: &str) -> io::Result<Option<Failure>> {
    let output = tempfile::tempfile_in("/tmp")?;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"cd "$TEMBLOR_DATA_DIR" && exec "$@""#, "ready"]).args(command).process_group(0);
    let mut child = shell.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;

    let timeout = timeout_us.map_or(Duration::MAX, Duration::from_micros);
    let mut status = wait(&mut child, timeout.min(EARLY_REPORT))?;
    if status.is_none() && timeout > EARLY_REPORT {
        report(NOT_READY, shown, "is still running")?;
        status = wait(&mut child, timeout - EARLY_REPORT)?;
    }
    if status.is_none() {
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL)?;
        child.wait()?;
    }

    let last_lines = log_output(output)?;
    let description = match status {
        Some(status) if status.success() => return Ok(None),
        Some(status) => format!("ends with {}", status_text(status)),
        None => format!("times out after {} s", seconds(timeout_us.unwrap_or(0))),
    };

    // A shell exits with 126 or 127 if it can't run a program. Many checks hide that with `|| exit 1`, so also look for
    // the shell's message.
    let is_missing = last_lines.contains("sh: ") && last_lines.ends_with(" not found");
    let cannot_run = is_missing || matches!(status.map(code), Some(126 | 127));
    let description = if last_lines.is_empty() {
        format!("{description} and no output")
    } else {
        format!("{description}: {}", abridged(&last_lines, 300))
    };
    Ok(Some(Failure { description, cannot_run }))
}

/// Waits for a child to exit; `None` if it still runs after `limit`.
fn wait(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let begun = Instant::now();
    loop {
        match child.try_wait()? {
            None if begun.elapsed() < limit => sleep(Duration::from_millis(5)),
            status => return Ok(status),
        }
    }
}

/// Copies the end of a check's output to the node's log, and returns its last two lines as one.
fn log_output(mut output: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    output.seek(SeekFrom::Start(output.metadata()?.len().saturating_sub(OUTPUT_MAX)))?;
    output.take(OUTPUT_MAX).read_to_end(&mut bytes)?;
    unfiltered().1.write_all(&bytes)?;

    let text = String::from_utf8_lossy(&bytes);
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    Ok(lines[lines.len().saturating_sub(2)..].join(" "))
}

/// Writes a message to the controller, which is the client `c0`, on stdout.
fn send(body: &Value) -> io::Result<()> {
    let mut out = unfiltered().0;
    out.write_all(&line(&json!({ "dest": "c0", "body": body }))).and_then(|()| out.flush())
}

/// The TCP ports on which this machine listens, in words.
fn open_ports() -> String {
    let listeners = open_sockets().into_iter().filter(|socket| socket.state == SocketState::Listening);
    let sockets = listeners.map(|socket| socket.address);
    // The machine's own resolver is no part of the system.
    let sockets = sockets.filter(|socket| socket.port() != 53 || !socket.ip().is_loopback());

    // Sort by port, and show the address only if the socket is bound to a specific one.
    let sockets = BTreeSet::from_iter(sockets.map(|socket| {
        let shown = if socket.ip().is_unspecified() { socket.port().to_string() } else { socket.to_string() };
        (socket.port(), shown)
    }));
    match Vec::from_iter(sockets.into_iter().map(|(_, shown)| shown).take(PORTS_MAX)).join(", ") {
        ports if ports.is_empty() => "no TCP port is open".to_owned(),
        ports => format!("open TCP ports: {ports}"),
    }
}
