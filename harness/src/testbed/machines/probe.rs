//! `temblor ready-probe`: takes the place of an adapter, and answers `init` once the node's `ready` command has succeeded.
//!
//! The times mean what they mean for Docker's health checks (`daemon/health.go` in Moby). Failures go to the harness with the command's
//! output and the machine's open ports. Only the harness gives up.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio, exit};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::control::line;
use super::init::{PROVISIONING_FAILED, code};
use crate::host::containment::status_text;
use crate::host::terminal::{note, unfiltered};
use crate::host::text::{abridged, seconds};

/// The hidden verb.
pub(crate) const VERB: &str = "ready-probe";
/// The types of its messages about a failure: while there is hope, and after all retries.
pub(crate) const NOT_READY: &str = "not_ready";
pub(crate) const UNHEALTHY: &str = "unhealthy";
/// Docker's default.
pub(crate) const RETRIES: u32 = 3;
/// The pause between two checks without an interval.
const PAUSE: Duration = Duration::from_millis(200);
/// After so long the user learns of a check that hangs, or that would fail.
const PREVIEW: Duration = Duration::from_secs(3);
/// How much of the end of a check's output is kept, in bytes.
const OUTPUT_MAX: u64 = 4_096;
const PORTS_MAX: usize = 12;

/// When a check runs, and for how long. Times are in us.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timing {
    /// The pause before each check, also before the first one.
    pub interval: Option<u64>,
    pub timeout: Option<u64>,
    /// So many failures make a node unhealthy; with 0, no number does.
    pub retries: Option<u32>,
    /// The time in which failures don't count, and the pause within it.
    pub start_period: Option<u64>,
    pub start_interval: Option<u64>,
}

/// The argument of the verb. The command follows it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Probe {
    /// Run it once, within this time in us, and exit as it did.
    Once(u64),
    /// Repeat it until it succeeds. `shown` is the command as the user knows it.
    Repeated { timing: Timing, shown: String },
}

/// A check that has failed.
struct Failure {
    how: String,
    /// Whether its program is missing.
    is_broken: bool,
}

impl Timing {
    /// The same, with the other's values where it has none.
    pub fn or(self, other: Self) -> Self {
        Self {
            interval: self.interval.or(other.interval),
            timeout: self.timeout.or(other.timeout),
            retries: self.retries.or(other.retries),
            start_period: self.start_period.or(other.start_period),
            start_interval: self.start_interval.or(other.start_interval),
        }
    }

    /// The time that its start period and its retries need, in us.
    pub fn span_us(&self) -> u64 {
        let count = u64::from(self.retries.unwrap_or(0).max(RETRIES)) + 1;
        self.interval.unwrap_or(0).saturating_mul(count).saturating_add(self.start_period.unwrap_or(0))
    }

    fn is_starting(&self, age: Duration) -> bool {
        age < Duration::from_micros(self.start_period.unwrap_or(0))
    }

    fn pause(&self, age: Duration) -> Option<Duration> {
        self.start_interval.filter(|_| self.is_starting(age)).or(self.interval).map(Duration::from_micros)
    }
}

impl Probe {
    /// Puts itself before a command.
    pub fn wrap(&self, command: &mut Vec<String>) -> io::Result<()> {
        let temblor = std::env::current_exe()?.to_string_lossy().into_owned();
        command.splice(..0, [temblor, VERB.to_owned(), serde_json::to_string(self)?]);
        Ok(())
    }
}

/// Runs a probe and ends this process, if the arguments of the verb describe one.
pub(crate) fn main(mut words: impl Iterator<Item = String>) {
    let Some(probe) = words.next().and_then(|json| serde_json::from_str(&json).ok()) else { return };
    let command = Vec::from_iter(words);
    let ended = match probe {
        Probe::Once(timeout_us) => once(&command, Duration::from_micros(timeout_us)),
        Probe::Repeated { timing, shown } => stand_in(&command, &timing, &shown).map(|()| 0),
    };
    exit(
        ended
            .inspect_err(|error| note(&format!("error: failed to run `ready`: {error}")))
            .unwrap_or(PROVISIONING_FAILED)
            .into(),
    )
}

fn once(command: &[String], timeout: Duration) -> io::Result<u8> {
    let mut child = Command::new("/bin/sh").args(["-c", r#"exec "$@""#, "ready"]).args(command).spawn()?;
    let status = wait(&mut child, timeout)?;
    if status.is_none() {
        // The machine has made this process the leader of a group.
        killpg(Pid::this(), Signal::SIGKILL)?;
    }
    Ok(status.map_or(PROVISIONING_FAILED, code))
}

fn stand_in(command: &[String], timing: &Timing, shown: &str) -> io::Result<()> {
    io::stdin().read_line(&mut String::new())?;
    let report =
        |kind: &str, how: &str| send(&json!({ "type": kind, "text": format!("`{shown}` {how}; {}", open_ports()) }));
    let attempt = || check(command, timing.timeout, &|| report(NOT_READY, "is still running"));
    let (begun, first, mut failures) = (Instant::now(), timing.pause(Duration::ZERO).unwrap_or_default(), 0);
    if first > 5 * PREVIEW {
        // A success does not count yet: it may be that of a server which only initialises the data.
        sleep(PREVIEW);
        attempt()?.map_or(Ok(()), |failure| report(NOT_READY, &failure.how))?;
    }
    sleep(first.saturating_sub(begun.elapsed()));
    loop {
        let counts = !timing.is_starting(begun.elapsed());
        let Some(Failure { how, is_broken }) = attempt()? else { break };
        failures += u32::from(counts);
        let is_unhealthy = match timing.retries {
            Some(0) => is_broken && failures >= RETRIES,
            retries => retries.is_some_and(|most| failures >= most),
        };
        report(if is_unhealthy { UNHEALTHY } else { NOT_READY }, &how)?;
        sleep(timing.pause(begun.elapsed()).unwrap_or(PAUSE));
    }
    send(&json!({ "type": "init_ok", "in_reply_to": 1 }))?;
    io::copy(&mut io::stdin(), &mut io::sink()).map(drop)
}

/// Runs the command in the data directory. `on_delay` is called if it takes long.
fn check(
    command: &[String],
    timeout_us: Option<u64>,
    on_delay: &dyn Fn() -> io::Result<()>,
) -> io::Result<Option<Failure>> {
    let (output, mut shell) = (tempfile::tempfile_in("/tmp")?, Command::new("/bin/sh"));
    shell.args(["-c", r#"cd "$TEMBLOR_DATA_DIR" && exec "$@""#, "ready"]).args(command).process_group(0);
    let mut child = shell.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
    let timeout = timeout_us.map_or(Duration::MAX, Duration::from_micros);
    let mut status = wait(&mut child, timeout.min(PREVIEW))?;
    if status.is_none() && timeout > PREVIEW {
        on_delay()?;
        status = wait(&mut child, timeout - PREVIEW)?;
    }
    if status.is_none() {
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL)?;
        child.wait()?;
    }
    let said = pass_on(output)?;
    let how = match status {
        Some(status) if status.success() => return Ok(None),
        Some(status) => format!("ends with {}", status_text(status)),
        None => format!("times out after {} s", seconds(timeout_us.unwrap_or(0))),
    };
    // Many checks end with `|| exit 1`.
    let is_missing = said.contains("sh: ") && said.ends_with(" not found");
    let is_broken = is_missing || matches!(status.map(code), Some(126 | 127));
    let how = if said.is_empty() { format!("{how} and no output") } else { format!("{how}: {}", abridged(&said, 300)) };
    Ok(Some(Failure { how, is_broken }))
}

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
fn pass_on(mut output: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    output.seek(SeekFrom::Start(output.metadata()?.len().saturating_sub(OUTPUT_MAX)))?;
    output.take(OUTPUT_MAX).read_to_end(&mut bytes)?;
    unfiltered().1.write_all(&bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    Ok(lines[lines.len().saturating_sub(2)..].join(" "))
}

fn send(body: &Value) -> io::Result<()> {
    let mut out = unfiltered().0;
    out.write_all(&line(&json!({ "dest": "c0", "body": body }))).and_then(|()| out.flush())
}

/// The TCP ports on which this machine listens, in words.
fn open_ports() -> String {
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default());
    let places = tables.iter().flat_map(|table| table.lines()).filter_map(listener);
    // The machine's own resolver is no part of the system.
    let places = places.filter(|place| place.port() != 53 || !place.ip().is_loopback());
    let places = BTreeSet::from_iter(places.map(|place| match place.ip().is_unspecified() {
        true => (place.port(), place.port().to_string()),
        false => (place.port(), place.to_string()),
    }));
    match Vec::from_iter(places.into_iter().map(|(_, shown)| shown).take(PORTS_MAX)).join(", ") {
        ports if ports.is_empty() => "no TCP port is open".to_owned(),
        ports => format!("open TCP ports: {ports}"),
    }
}

/// The address in a row of `/proc/net/tcp`, if its socket listens.
fn listener(row: &str) -> Option<SocketAddr> {
    let fields = Vec::from_iter(row.split_whitespace());
    let (address, port) = fields.get(1).filter(|_| fields.get(3) == Some(&"0A"))?.split_once(':')?;
    let words = (0..address.len()).step_by(8).filter_map(|at| u32::from_str_radix(address.get(at..at + 8)?, 16).ok());
    let bytes = Vec::from_iter(words.flat_map(u32::to_ne_bytes));
    let address = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(&*bytes).map(IpAddr::from));
    Some(SocketAddr::new(address.ok()?.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}
