//! Restart policies: which exits of a daemon its machine survives, and when that daemon starts again.
//!
//! The delays are those of Docker: 100 ms, doubled after each exit, until the daemon has run for 10 s.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use temblor_checkers::status::crash_signal;

use super::init::code;
use super::machine_spec::Program;
use crate::host::containment::status_text;

/// The variable of a daemon with its policy, as JSON.
pub(crate) const RESTART_VARIABLE: &str = "TEMBLOR_RESTART";
const FIRST_DELAY: Duration = Duration::from_millis(100);
const STABLE_UPTIME: Duration = Duration::from_secs(10);
/// Longer delays would only use up the time to settle.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// With a limit on attempts, the delays grow as in Docker, so that the attempts aren't used up sooner.
const DELAY_MAX_WITH_ATTEMPTS: Duration = Duration::from_secs(60);

/// When a daemon is started again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RestartPolicy {
    /// The ranges of exit codes that it covers. Signal n counts as 128 + n.
    pub codes: Vec<(u8, u8)>,
    /// A fixed delay, in us.
    pub delay_us: Option<u64>,
    /// The most restarts in one incarnation of the machine.
    pub attempts: Option<u32>,
    /// The names of the signals of crashes that it covers too.
    pub signals: Vec<String>,
}

/// The daemons of a machine that have exited under their policies.
pub(super) struct Restarts<'a> {
    booted: Instant,
    daemons: BTreeMap<&'a str, History>,
    pending: Vec<Pending<'a>>,
}

/// One daemon's restarts so far.
struct History {
    /// When it last started, or is due to.
    started: Instant,
    count: u32,
    /// The delay before its last restart.
    delay: Duration,
}

/// A daemon that waits for its restart.
struct Pending<'a> {
    program: &'a Program,
    /// The process group of the daemon's last run. A member may still hold its port.
    group: Pid,
    due: Instant,
    /// Whether the controller has read the log of that run.
    is_released: bool,
}

impl RestartPolicy {
    fn covers(&self, status: ExitStatus) -> bool {
        match crash_signal(&status_text(status)) {
            Some(signal) => self.signals.iter().any(|name| name == signal),
            None => self.codes.iter().any(|(first, last)| (*first..=*last).contains(&code(status))),
        }
    }
}

impl<'a> Restarts<'a> {
    pub(super) fn new() -> Self {
        Self { booted: Instant::now(), daemons: BTreeMap::new(), pending: Vec::new() }
    }

    /// Handles the exit of a daemon. If its policy covers that, kills what it has left behind, and returns `true`.
    pub(super) fn schedule(&mut self, program: &'a Program, pid: Pid, status: ExitStatus) -> bool {
        let policy = program.environment.get(RESTART_VARIABLE).and_then(|json| serde_json::from_str(json).ok());
        let policy: RestartPolicy = policy.unwrap_or_default();
        let empty_history = History { started: self.booted, count: 0, delay: Duration::ZERO };
        let history = self.daemons.entry(&program.name).or_insert(empty_history);
        if !policy.covers(status) || policy.attempts.is_some_and(|max| history.count >= max) {
            return false;
        }

        let max = if policy.attempts.is_some() { DELAY_MAX_WITH_ATTEMPTS } else { DELAY_MAX };
        history.delay = match policy.delay_us {
            Some(delay_us) => Duration::from_micros(delay_us),
            None if history.started.elapsed() >= STABLE_UPTIME => FIRST_DELAY,
            None => (2 * history.delay).clamp(FIRST_DELAY, max),
        };
        history.count += 1;
        history.started = Instant::now() + history.delay;

        // This fails if the daemon has left no process behind.
        let _ = killpg(pid, Signal::SIGKILL);
        self.pending.push(Pending { program, group: pid, due: history.started, is_released: false });
        true
    }

    /// Lets a daemon start once its delay is over.
    pub(crate) fn release(&mut self, name: &str) {
        self.pending
            .iter_mut()
            .filter(|pending| pending.program.name == name)
            .for_each(|pending| pending.is_released = true);
    }

    /// Takes out the daemons that have to start now.
    pub(super) fn due(&mut self) -> Vec<&'a Program> {
        // Wait for the old process group to vanish, but not for ever.
        let is_group_gone =
            |pending: &Pending| killpg(pending.group, None).is_err() || pending.due.elapsed() > DELAY_MAX;
        let due = self
            .pending
            .extract_if(.., |pending| pending.is_released && pending.due <= Instant::now() && is_group_gone(pending));
        due.map(|pending| pending.program).collect()
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) fn cancel(&mut self) {
        self.pending.clear();
    }
}
