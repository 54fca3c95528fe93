//! Daemons that exit under their restart policies. Their machines start them again; the conductor records that, and lets the drain go on
//! until it is clear whether they keep exiting.

use serde_json::json;
use temblor_checkers::faults::RecoveryStep;
use temblor_checkers::status::ProcessStatus;

use super::excuses::FATAL_WITHIN_NS;
use crate::host::text::counted;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::order::Lateness;

/// The shortest time for which a restarted daemon is watched, in ns.
const WATCH_NS: u64 = 1_000_000_000;

/// One such exit.
#[derive(Clone, Debug)]
pub(crate) struct DaemonExit {
    pub daemon: String,
    pub status: String,
    /// The last error in its log, or else the last line.
    pub error: Option<String>,
    /// The exceptions in the stack trace with which its log ends.
    pub final_exceptions: Vec<String>,
    /// Whether the claims of its node to lead are this daemon's.
    pub steps_down: bool,
}

/// One daemon of one node.
#[derive(Debug, Default)]
pub(in crate::run) struct Supervised {
    /// The latest line of this life that shows a crash, and is no violation by itself.
    pub crash: Option<String>,
    /// The latest failed assertion or dereference of null in this life, with its time in ns. It is a crash if the daemon did not catch it.
    pub exception: Option<(String, u64)>,
    exits: u64,
    /// How and when it last exited, in ns.
    how: String,
    exited_ns: u64,
    /// When it last started, and how long the life before that was, in ns.
    pub(super) started_ns: u64,
    lived_ns: u64,
    is_down: bool,
    /// Whether it has exited after the start of the cluster.
    is_watched: bool,
}

impl Supervised {
    pub fn begin(&mut self, now_ns: u64) {
        (self.started_ns, self.is_down, self.crash) = (now_ns, false, None);
        self.exception = None;
    }

    /// Counts the logged exception as a crash if it has ended the daemon.
    fn blame_exception(&mut self, exit: &DaemonExit, now_ns: u64) {
        let Some((line, logged_ns)) = self.exception.take() else { return };

        // Python and Node.js exit with 1 right after the trace of an exception that nobody caught.
        let is_fatal = ProcessStatus::parse(&exit.status) == ProcessStatus::Code(1)
            && now_ns.saturating_sub(logged_ns) <= FATAL_WITHIN_NS;
        if is_fatal && exit.final_exceptions.iter().any(|last| last.starts_with(&line)) {
            self.crash.get_or_insert(line);
        }
    }
}

impl Conductor<'_> {
    pub(in crate::run) fn daemon_exited(&mut self, now_ns: u64, node: usize, exit: DaemonExit) {
        self.set_time(now_ns);
        self.nodes[node].supervised.entry(exit.daemon.clone()).or_default().blame_exception(&exit, now_ns);
        let (DaemonExit { daemon, status, error, steps_down, .. }, name) = (exit, self.name(node));
        self.note_crash(node, Some(&daemon), &status);
        let (booted_ns, is_scripted) = (self.nodes[node].started_ns, self.is_scripted());
        let state = self.nodes[node].supervised.entry(daemon.clone()).or_default();
        state.lived_ns = now_ns.saturating_sub(state.started_ns.max(booted_ns));
        (state.exits, state.exited_ns, state.is_down) = (state.exits + 1, now_ns, true);
        state.is_watched = !self.phases.is_starting();
        state.how = error.as_ref().map_or(status.clone(), |error| format!("{status}: {error}"));
        if state.exits == 1 && (is_scripted || !state.is_watched) {
            self.orders
                .push(Command::News(format!("{daemon} on {name} exited and is being restarted ({})", state.how)));
        }
        let mut value = json!({ "process": daemon, "status": status, "steps_down": steps_down });
        if let Some(error) = error {
            value["error"] = error.into();
        }
        if let Some(crash) = state.crash.take() {
            value["crash"] = crash.into();
            // That note says that it is no violation.
            self.report.notes.retain(|note| !note.starts_with(&format!("the log of {daemon} shows a crash on ")));
        }
        self.note_end_by_itself(node, Some(&daemon), &status, &mut value);
        if let Some(fault) = self.disk_excuse(node) {
            self.list_exit(node, fault, Some(&daemon), &status);
        }
        self.recorder.node(name, "process-exit", &value);
        self.note_disruption();
        self.forget_readiness();
    }

    pub(in crate::run) fn daemon_restarted(&mut self, now_ns: u64, node: usize, daemon: String) {
        self.set_time(now_ns);
        let mut value = json!({ "process": daemon });
        if self.nodes[node].impaired_by.is_some() && self.layout.role(node).has_one_daemon {
            value["only"] = true.into();
            self.nodes[node].recover(RecoveryStep::Started, self.task.header);
        }
        self.recorder.node(self.name(node), "process-start", &value);

        self.note_disruption();
        self.nodes[node].failed_write = None;
        let state = self.nodes[node].supervised.entry(daemon).or_default();
        // A line of the new life may have been read already.
        (state.started_ns, state.is_down) = (now_ns, false);
    }

    /// Whether the drain has to go on: until each such daemon has run for the time to settle and is ready, or one has exited too late.
    pub(in crate::run) fn watches_restarts(&mut self) -> bool {
        let (healed_ns, settle_ns) = (self.phases.drain_begun_ns(), self.task.bound_ms * 1_000_000);
        let is_owed = |node: usize| {
            self.cluster().is_member(node) && self.cluster().is_reached(node) && !self.phases.is_interrupted()
        };
        let watched = Vec::from_iter(
            self.exited_daemons().filter(|(node, _, of)| is_owed(*node) && (of.is_watched || of.is_down)),
        );
        let Some((node, daemon, last)) = watched.iter().max_by_key(|(.., of)| of.started_ns) else { return false };
        if self.own_tests.has_failed_before_faults()
            || watched.iter().any(|(.., of)| of.exited_ns > healed_ns + settle_ns)
        {
            return false;
        }
        let span_ns = |of: &Supervised| match self.phases.is_hasty() {
            true => WATCH_NS,
            // Its lives may be longer than the time to settle.
            false => (2 * of.lived_ns).clamp(settle_ns, 3 * settle_ns).max(WATCH_NS),
        };
        if watched.iter().any(|(.., of)| of.is_down || self.now_ns < of.started_ns + span_ns(of)) {
            return true;
        }
        let has_time =
            self.now_ns < (last.started_ns + span_ns(last)).max(healed_ns + settle_ns) + self.task.ready_ns();
        let reason = format!("not all nodes got ready after {daemon} on {} was restarted", self.name(*node));
        let is_ready = self.are_all_ready();
        if !is_ready && !has_time {
            self.phases.note_unready_daemon(reason);
        }
        !is_ready && has_time
    }

    /// Records the lateness of the drain, if it may be why a daemon exited after the time to settle.
    pub(in crate::run) fn excuse_exits(&mut self, lateness: Lateness) {
        if self.exited_daemons().any(|(.., of)| of.exited_ns > self.phases.drain_begun_ns()) {
            self.record_lateness(lateness, self.phases.drain_begun_ns(), self.task.bound_ms * 1_000_000);
        }
    }

    /// When a daemon of this node last exited, in ns; 0 if none has.
    pub(in crate::run) fn last_exit_ns(&self, node: usize) -> u64 {
        self.nodes[node].supervised.values().map(|of| of.exited_ns).max().unwrap_or(0)
    }

    /// The number of all such exits.
    pub(in crate::run) fn exit_count(&self) -> u64 {
        self.exited_daemons().map(|(.., of)| of.exits).sum()
    }

    /// Adds a note for each daemon that has exited, and for each node whose check still fails.
    pub(in crate::run) fn note_restarts(&mut self) {
        let mut notes = Vec::from_iter(self.exited_daemons().map(|(node, daemon, of)| {
            let times = counted(of.exits, "time", "times");
            format!("{daemon} on {} exited {times} under its restart policy, last with {}", self.name(node), of.how)
        }));
        let check = |node: usize| {
            Some(format!("{} is not ready: {}", self.name(node), self.nodes[node].failed_check.as_ref()?))
        };
        notes.extend(self.unready().into_iter().filter(|node| self.nodes[*node].is_awaited()).filter_map(check));
        self.report.notes.extend(notes);
    }

    fn exited_daemons(&self) -> impl Iterator<Item = (usize, &String, &Supervised)> {
        let all = self.nodes.iter().enumerate();
        all.flat_map(|(node, of)| of.supervised.iter().map(move |(name, of)| (node, name, of)))
            .filter(|(.., of)| of.exits > 0)
    }
}
