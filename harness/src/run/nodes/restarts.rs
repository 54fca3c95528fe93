//! Tracks daemons that exit and are restarted under their restart policies.
//!
//! The node's supervisor restarts them. This file records that in the history, and looks for crash loops: it keeps the
//! drain open until it is clear whether a daemon keeps exiting.
//!
//! The conductor calls `handle_daemon_exit` and `handle_daemon_restart` as those happen, `watch_daemons` whenever the
//! drain could end, and `note_restarts` at the end.
//!
//! The state is in each node's `daemons`.

use serde_json::json;
use temblor_checkers::faults::RecoveryStep;
use temblor_checkers::status::{FATAL_WITHIN_NS, ProcessStatus};

use super::Nodes;
use crate::host::text::counted;
use crate::run::commands::Command;
use crate::run::lateness::Lateness;
use crate::run::outputs::Outputs;
use crate::run::state::Run;

/// The shortest time for which a restarted daemon is watched, in ns.
const WATCH_NS: u64 = 1_000_000_000;

/// The exit of a daemon that will be restarted.
#[derive(Clone, Debug)]
pub(crate) struct DaemonExit {
    pub daemon: String,
    pub status: ProcessStatus,
    /// The last error in its log, or else the last line.
    pub error: Option<String>,
    /// The exceptions in the stack trace with which its log ends.
    pub final_exceptions: Vec<String>,
    /// Whether this daemon makes its node's claims to lead, so that its exit ends them.
    pub steps_down: bool,
}

/// The state of one daemon under its restart policy.
#[derive(Debug, Default)]
pub(in crate::run) struct DaemonState {
    /// The latest log line of this incarnation that shows a crash. It is held until the daemon exits, and recorded
    /// then.
    pub crash: Option<String>,
    /// The latest failed assertion or dereference of null in this incarnation, with its time in ns. It is a crash if
    /// the daemon did not catch it.
    pub exception: Option<(String, u64)>,
    /// How often the daemon has exited.
    exits: u64,
    /// The status and the error of the last exit.
    last_exit: String,
    /// When the daemon last exited, in ns.
    exited_ns: u64,
    /// When the daemon last started, in ns.
    pub(super) started_ns: u64,
    /// The length of the last completed incarnation, in ns.
    uptime_ns: u64,
    /// Whether the daemon has exited, and has not been restarted yet.
    is_down: bool,
    /// Whether the daemon has exited after the cluster had started.
    has_exited_since_start: bool,
}

/// What the restarted daemons mean for a drain that could end.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::run) enum DaemonWatch {
    /// No daemon has to be watched, or one has decided the run by exiting again.
    Over,
    /// A daemon is down, or has not run for long enough.
    TooEarly,
    /// All have stayed up, so the nodes have to get ready. `reason` is for the history if they don't while they have
    /// time.
    StayedUp { has_time: bool, reason: String },
}

impl DaemonState {
    /// Records that the daemon starts with its node.
    pub(crate) fn begin(&mut self, now_ns: u64) {
        self.started_ns = now_ns;
        self.is_down = false;
        self.crash = None;
        self.exception = None;
    }

    /// Counts the logged exception as a crash if it has ended the daemon.
    fn blame_exception(&mut self, exit: &DaemonExit, now_ns: u64) {
        let Some((line, logged_ns)) = self.exception.take() else { return };

        // Python and Node.js exit with 1 right after the trace of an exception that nobody caught.
        let is_fatal = exit.status == ProcessStatus::Code(1) && now_ns.saturating_sub(logged_ns) <= FATAL_WITHIN_NS;
        if is_fatal && exit.final_exceptions.iter().any(|exception| exception.starts_with(&line)) {
            self.crash.get_or_insert(line);
        }
    }
}

impl Nodes {
    /// Records the exit of a daemon, with the crash that caused it if there is one.
    pub(in crate::run) fn handle_daemon_exit(
        &mut self,
        node: usize,
        exit: DaemonExit,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
        self.states[node].daemons.entry(exit.daemon.clone()).or_default().blame_exception(&exit, run.now_ns);
        let DaemonExit { daemon, status, error, steps_down, .. } = exit;
        // Mark the node as crashed if the daemon logged a crash or died of a fatal signal.
        self.note_crash(node, Some(&daemon), status);

        let name = run.name(node);
        let node_started_ns = self.states[node].started_ns;
        let is_scripted = run.is_scripted();
        let state = self.states[node].daemons.entry(daemon.clone()).or_default();
        state.uptime_ns = run.now_ns.saturating_sub(state.started_ns.max(node_started_ns));
        state.exits += 1;
        state.exited_ns = run.now_ns;
        state.is_down = true;
        state.has_exited_since_start = !run.phases.is_starting();
        state.last_exit = error.as_ref().map_or(status.to_string(), |error| format!("{status}: {error}"));

        // The first exit is shown at once if the cluster is still starting, or is run for the user's script.
        if state.exits == 1 && (is_scripted || !state.has_exited_since_start) {
            out.outbox.push(Command::ShowProgress(format!(
                "{daemon} on {name} exited and is being restarted ({})",
                state.last_exit
            )));
        }

        let mut value = json!({ "process": daemon, "status": status.to_string(), "steps_down": steps_down });
        if let Some(error) = error {
            value["error"] = error.into();
        }
        if let Some(crash) = state.crash.take() {
            value["crash"] = crash.into();
            self.drop_error_behind_exit(node, Some(&daemon), run);
            // Withdraw the earlier note, which says that the logged crash is no violation.
            out.notes.retain(|note| !note.starts_with(&format!("the log of {daemon} shows a crash on ")));
        }

        // Add a memory error that caused the exit, and list the exit as excused if a disk fault explains it.
        self.note_memory_error_at_exit(node, Some(&daemon), status, &mut value, run);
        if let Some(fault) = self.excusing_disk_fault(node) {
            self.list_excused_exit(node, fault, Some(&daemon), status, run);
        }
        out.recorder.node(name, "process-exit", &value);
    }

    /// Records that a daemon has been started again.
    pub(in crate::run) fn handle_daemon_restart(
        &mut self,
        node: usize,
        daemon: String,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
        let mut value = json!({ "process": daemon });

        // A disk fault (`impaired_by`) excuses a node's failures until it has recovered. A restart is a step towards
        // that only for a sole daemon: of several, another may have got the error. `only` tells the checker so.
        if self.states[node].impaired_by.is_some() && run.layout.role(node).has_one_daemon {
            value["only"] = true.into();
            self.states[node].recover(RecoveryStep::Started, run.task.header);
        }
        out.recorder.node(run.name(node), "process-start", &value);

        // No disk fault has failed a write of the new incarnation yet.
        self.states[node].write_failed_by = None;
        let state = self.states[node].daemons.entry(daemon).or_default();
        // `crash` and `exception` are kept, because a log line of the new incarnation may have been read already.
        state.started_ns = run.now_ns;
        state.is_down = false;
    }

    /// Whether a node's daemons have to stay up: it is a running, reachable member, and the run is not interrupted.
    fn must_stay_up(&self, node: usize, run: &Run<'_>) -> bool {
        self.is_member(node) && self.is_reachable_member(node) && !run.phases.is_interrupted
    }

    /// Records how busy the host was during the drain, if it may be why a daemon exited after the time to settle.
    pub(in crate::run) fn record_lag_if_daemons_exited(&self, lag: Lateness, run: &Run<'_>, out: &mut Outputs) {
        if self.exited_daemons().any(|(.., state)| state.exited_ns > run.phases.drain_begun_ns) {
            out.record_lag_if_excusing(lag, run.phases.drain_begun_ns, run.task.settle_ns(), run);
        }
    }

    /// When a daemon of this node last exited, in ns; 0 if none has.
    pub(in crate::run) fn last_exit_ns(&self, node: usize) -> u64 {
        self.states[node].daemons.values().map(|state| state.exited_ns).max().unwrap_or(0)
    }

    /// The number of exits of all daemons.
    pub(in crate::run) fn exit_count(&self) -> u64 {
        self.exited_daemons().map(|(.., state)| state.exits).sum()
    }

    /// Adds a note for each daemon that has exited, and for each node that is still starting and
    /// fails its readiness check.
    pub(in crate::run) fn note_restarts(&self, run: &Run<'_>, out: &mut Outputs) {
        let mut notes = Vec::from_iter(self.exited_daemons().map(|(node, daemon, state)| {
            let times = counted(state.exits, "time", "times");
            format!(
                "{daemon} on {} exited {times} under its restart policy, last with {}",
                run.name(node),
                state.last_exit
            )
        }));

        for node in self.unready_nodes(run) {
            if self.states[node].awaits_init_reply()
                && let Some(failure) = &self.states[node].failed_check
            {
                notes.push(format!("{} is not ready: {failure}", run.name(node)));
            }
        }
        out.notes.extend(notes);
    }

    /// The node, name and state of each daemon that has ever exited.
    fn exited_daemons(&self) -> impl Iterator<Item = (usize, &String, &DaemonState)> {
        let all = self.states.iter().enumerate();
        all.flat_map(|(node, owner)| owner.daemons.iter().map(move |(name, state)| (node, name, state)))
            .filter(|(.., state)| state.exits > 0)
    }

    /// Whether the restarted daemons have stayed up for long enough, now that the drain could end.
    pub(in crate::run) fn watch_daemons(&self, run: &Run<'_>) -> DaemonWatch {
        let drain_begun_ns = run.phases.drain_begun_ns;
        let settle_ns = run.task.settle_ns();
        let restarted = Vec::from_iter(self.exited_daemons().filter(|(node, _, state)| {
            self.must_stay_up(*node, run) && (state.has_exited_since_start || state.is_down)
        }));
        let Some((node, daemon, last_restarted)) = restarted.iter().max_by_key(|(.., state)| state.started_ns) else {
            return DaemonWatch::Over;
        };

        // The run is already decided if a daemon exited after the time to settle.
        if restarted.iter().any(|(.., state)| state.exited_ns > drain_begun_ns + settle_ns) {
            return DaemonWatch::Over;
        }
        if restarted
            .iter()
            .any(|(.., state)| state.is_down || run.now_ns < state.started_ns + required_uptime_ns(state, run))
        {
            return DaemonWatch::TooEarly;
        }

        // All daemons have stayed up. The nodes now get their start-up time to pass their readiness checks.
        let has_time = run.now_ns
            < (last_restarted.started_ns + required_uptime_ns(last_restarted, run)).max(drain_begun_ns + settle_ns)
                + run.task.ready_ns();
        let reason = format!("not all nodes got ready after {daemon} on {} was restarted", run.name(*node));
        DaemonWatch::StayedUp { has_time, reason }
    }
}

/// How long a restarted daemon must run to count as stable, in ns.
fn required_uptime_ns(daemon: &DaemonState, run: &Run<'_>) -> u64 {
    // A run that is set to end as soon as possible watches only for the minimum.
    if run.phases.ends_early {
        return WATCH_NS;
    }

    // The incarnations in a crash loop may be longer than the time to settle, so the last one is doubled, within
    // limits.
    let settle_ns = run.task.settle_ns();
    (2 * daemon.uptime_ns).clamp(settle_ns, 3 * settle_ns).max(WATCH_NS)
}
