//! Decides whether a fault excuses the exit of a node or of one of its daemons, or a log line that matches one of the
//! user's forbidden patterns.
//!
//! A node may exit after SIGTERM, while it is not a member, and when it has lost a daemon to a fault. It must not crash
//! then, that is, die of a signal such as SIGABRT. Only a fault of its disk excuses that too. If the system claims to
//! be `memory_safe`, a mere I/O error excuses no memory error.
//!
//! The judge calls these methods for the ops that report such an event. They update the node's state in the ledger, and
//! pass a report to the checkers.

use serde_json::Value;

use super::Judge;
use super::hold_back::WaitingLine;
use crate::faults::FaultKind;
use crate::ledger::executions::lost_files;
use crate::ledger::nodes::{ExitCause, VersionChange};
use crate::op::{Kind, Names, Node, Other};
use crate::property::{Misbehaviour, ReportContent};
use crate::status::{ProcessStatus, crash_signal, is_segmentation_fault};
use crate::text::{quoted, shortened};

/// How many lines of a log a witness shows.
const MAX_QUOTED_LINES: usize = 6;

impl Judge {
    /// Handles a node's `exit` op, with a value such as `{"process":"store","status":"code 134"}`.
    pub(super) fn exit(&mut self, node: Node, value: &Value, names: &Names) {
        let status = value["status"].as_str();
        let daemon = value["process"].as_str().map(shortened);
        let is_caused_by_kill = self.ledger.faults.explains_exit(names.name(node), status.map(ProcessStatus::parse));
        let status = status.unwrap_or("status unknown");
        let may_stop = self.ledger.may_stop(node);
        let crash = self.unexcused_crash(node, daemon.as_deref(), status);
        let crash = crash.or_else(|| self.memory_error(node, daemon.as_deref(), status, value));

        // A node has given up if it exits again after a disk error that is over, and that the system claims to recover
        // from. The exit is reported as excused. But the ledger records it as unprovoked, so that the property
        // `recovers` blames the node for staying down.
        let is_member = self.ledger.members.has(node);
        let state = self.ledger.nodes.get_mut(node);
        // `may_stop` still holds after such an error, but `is_excused` ends with the first start after it.
        let gives_up = !is_caused_by_kill && may_stop && is_member && !state.is_excused() && !state.has_lost_daemon;
        let cause = if is_caused_by_kill || may_stop { ExitCause::Kill } else { ExitCause::Itself };
        state.gave_up = gives_up.then(|| (self.last, status.to_owned()));
        state.is_terminating = false;
        self.ledger.record_exit(node, if gives_up { ExitCause::Itself } else { cause });
        self.ledger.faults.exited(names.name(node), self.read_position());

        // If deliveries of the node still wait for their broadcasts to be read, the exit queues up behind them.
        if self.hold_back.has_waiting_lines(node) {
            self.hold_back.push(node, WaitingLine::Exit);
        } else {
            self.ledger.finish_incarnation(node);
        }

        self.report(node, ReportContent::Exited(cause, status.to_owned(), daemon));
        if let Some(crash) = crash {
            self.report(node, ReportContent::Misbehaved(Misbehaviour::Crash, crash));
        }
        // The exit may change which healthy majority has to serve requests.
        self.recount_majority(names);
    }

    /// Handles the exit of a daemon that has a restart policy. That policy does not excuse a crash that its log shows.
    pub(super) fn process_exit(&mut self, node: Node, value: &Value) {
        let daemon = shortened(value["process"].as_str().unwrap_or("a process"));
        let status = shortened(value["status"].as_str().unwrap_or("status unknown"));
        if let Some(line) = value["crash"].as_str()
            && !self.excuses_forbidden_lines(node, &daemon)
        {
            let what = format!("crashed ({daemon}: {status}): {}", quoted(line));
            self.report(node, ReportContent::Misbehaved(Misbehaviour::Crash, what));
        } else if let Some(what) = self.memory_error(node, Some(&daemon), &status, value) {
            self.report(node, ReportContent::Misbehaved(Misbehaviour::Crash, what));
        }

        // The daemon starts anew, so its next crash is a different one.
        self.ledger.nodes.get_mut(node).crashed_incarnation = None;
        let error = value["error"].as_str().map(quoted);
        // `steps_down` says that this daemon made the node's claims to lead, which end with it.
        let steps_down = value["steps_down"] == true;
        self.report(node, ReportContent::ProcessExited { daemon, status, error, steps_down });
    }

    /// Handles a server of a suite that has crashed or can't restart, although it did not in the control.
    pub(super) fn server_failure(&mut self, node: Node, value: &Value) {
        let daemon = shortened(value["process"].as_str().unwrap_or("a process"));
        let status = shortened(value["status"].as_str().unwrap_or("status unknown"));
        let mut what =
            describe_crash(Some(&daemon), &status).unwrap_or_else(|| format!("could not restart ({daemon}: {status})"));
        if let Some(case) = value["case"].as_str() {
            what += &format!(" in {}", quoted(case));
        }
        match lost_files(value) {
            Some(files) => what += &format!(" after a power failure that lost changes to {files}"),
            None if value["after"] == "fault" => what += " after a fault had killed it",
            None => {}
        }
        if !self.excuses_forbidden_lines(node, &daemon) {
            self.report(node, ReportContent::Misbehaved(Misbehaviour::Crash, what));
        }
    }

    /// Describes the crash of a node that was allowed to exit, but not to crash.
    fn unexcused_crash(&mut self, node: Node, daemon: Option<&str>, status: &str) -> Option<String> {
        let description = describe_crash(daemon, status)?;
        let is_member = self.ledger.members.has(node);
        let state = self.ledger.nodes.get_mut(node);
        // A disk fault excuses the crash. A member with all its daemons may not exit at all, which `exit` reports.
        if state.disk_fault.is_some() || is_member && !state.has_lost_daemon {
            return None;
        }

        let when = if is_member {
            "after another of its daemons was killed"
        } else if self.ledger.members.has_left(node) {
            "while it was leaving"
        } else if is_segmentation_fault(status) {
            "while it was joining"
        } else if self.crashes_again(node, &description) {
            "again while it was joining"
        } else {
            return None;
        };
        Some(format!("{description} {when}"))
    }

    /// Describes an exit, if it is a memory error that the node's I/O error does not excuse.
    fn memory_error(&self, node: Node, daemon: Option<&str>, status: &str, value: &Value) -> Option<String> {
        let fault = self.io_error_without_excuse(node)?;
        if is_segmentation_fault(status) {
            return Some(format!("{} after {fault}", describe_crash(daemon, status)?));
        }
        let daemon = daemon.map_or(String::new(), |daemon| format!("{daemon}: "));
        Some(format!("crashed ({daemon}{status}) after {fault}: {}", quoted(value["memory_error"].as_str()?)))
    }

    /// The fault that gave a node an I/O error, if that is no excuse for a memory error.
    fn io_error_without_excuse(&self, node: Node) -> Option<&str> {
        let state = self.ledger.nodes.get(node);
        let is_memory_safe = self.ledger.guarantees.as_ref().is_some_and(|guarantees| guarantees.memory_safe);
        // Damaged files may hold anything, so they excuse even a memory error.
        if !is_memory_safe || state.disk_excuse.has_damaged_files() {
            return None;
        }
        Some(&state.disk_fault.as_ref()?.fault)
    }

    /// Handles a thread that has died of an exception which may be harmless, such as a timeout.
    pub(super) fn dead_thread(&mut self, node: Node, value: &Value) {
        let daemon = shortened(value["process"].as_str().unwrap_or("a process"));
        let may_be_outage = value["timeout"] == true && self.follows_fault();
        if !may_be_outage && !self.excuses_forbidden_lines(node, &daemon) {
            let line = quoted(value["line"].as_str().unwrap_or_default());
            let advice = format!("if that is harmless, add `allowed = [{}]` to it", value["pattern"]);
            self.ledger.suspected_crash.get_or_insert((node, format!("lost a thread of {daemon}: {line} ({advice})")));
        }
    }

    /// Whether a fault is in force, or the system has not had its time to settle since one. Joins don't count.
    fn follows_fault(&self) -> bool {
        let settle_ns = self.header.as_ref().and_then(|header| header.settle_us).unwrap_or(0).saturating_mul(1_000);
        let settle_ns = self.ledger.logs.monitor.as_ref().map_or(settle_ns, |monitor| monitor.settle_ns);
        let mut faults = self.ledger.faults.all().filter(|fault| fault.kind != FaultKind::Join);
        faults.any(|fault| fault.ended.is_none_or(|ended| ended.time.saturating_add(settle_ns) >= self.last.time))
    }

    /// Counts a crash of a joining node, and returns whether it is a further one. The first is tolerated if a fault
    /// disturbed the join, because some systems abort to give up an attempt. Without a fault, it is a doubt.
    fn crashes_again(&mut self, node: Node, description: &str) -> bool {
        if !self.follows_fault() {
            let what = format!("{description} while it was joining, although no fault disturbed the join");
            self.ledger.suspected_crash.get_or_insert((node, what));
        }

        let state = self.ledger.nodes.get_mut(node);
        // One crash may show in several lines and in the status, so count at most one for each start.
        if state.crashed_incarnation == Some(state.started) {
            return false;
        }

        state.crashed_incarnation = Some(state.started);
        state.crashes_in_join += 1;
        state.crashes_in_join > 1
    }

    /// Handles a shutdown, upgrade or downgrade. Its invocation sends SIGTERM, and its completion lists the exit
    /// statuses.
    pub(super) fn termination(&mut self, node: Node, kind: Kind, Other { f, value }: &Other) {
        if f != "shutdown" && VersionChange::of(f, value).is_none() {
            return;
        }
        let state = self.ledger.nodes.get_mut(node);
        state.is_terminating = kind == Kind::Invoke;

        let is_impaired = state.disk_fault.is_some();
        for (daemon, status) in value["statuses"].as_object().into_iter().flatten() {
            let status = status.as_str().unwrap_or_default();

            // A disk fault excuses any crash, except a memory error in a system that claims to have none.
            let is_inexcusable =
                !is_impaired || is_segmentation_fault(status) && self.io_error_without_excuse(node).is_some();
            if is_inexcusable && let Some(description) = describe_crash(Some(&shortened(daemon)), status) {
                self.report(
                    node,
                    ReportContent::Misbehaved(Misbehaviour::Crash, format!("{description} after SIGTERM")),
                );
            }
        }
    }

    /// The report for a forbidden line of a log, unless a fault excuses that line.
    pub(super) fn forbidden_line(&mut self, node: Node, value: &Value) -> Option<ReportContent> {
        let lines = value["lines"].as_array()?.iter().filter_map(Value::as_str).take(MAX_QUOTED_LINES).map(quoted);
        let lines = Vec::from_iter(lines);
        let first_line = value["lines"][0].as_str().unwrap_or_default().to_owned();
        let daemon = shortened(value["process"].as_str().unwrap_or("a process"));
        let members = &self.ledger.members;
        if let Some(fault) = self.io_error_without_excuse(node)
            && value["memory_error"] == true
        {
            let description = format!("has a memory error in the log of {daemon} after {fault}: {}", lines.first()?);
            return Some(ReportContent::Logged { description, lines, first_line, is_implied: false });
        }

        // A joining node may crash once, but not again, and not of a memory error.
        let is_joining = members.is_changing(node) && !members.has_left(node);
        if is_joining
            && value["crash"] == true
            && value["memory_error"] != true
            && !self.has_reason_to_exit(node, &daemon)
        {
            let what = format!("crashed ({daemon}) again while it was joining: {}", lines.first()?);
            let is_again = self.crashes_again(node, &format!("crashed ({daemon}: {})", lines.first()?));
            return is_again.then_some(ReportContent::Misbehaved(Misbehaviour::Crash, what));
        }

        // A reason to exit is no reason for a memory error, in a log as in a status.
        let is_memory_error = value["memory_error"] == true && self.ledger.nodes.get(node).disk_fault.is_none();
        if !is_memory_error && self.excuses_forbidden_lines(node, &daemon) {
            return None;
        }

        // `crash` marks a line that also matches one of the user's forbidden patterns.
        let is_only_memory_error = value["memory_error"] == true && value["crash"] != true;
        let what = if is_only_memory_error { "a memory error" } else { "a forbidden line" };
        let description = format!("has {what} in the log of {daemon}: {}", lines.first()?);
        Some(ReportContent::Logged { description, lines, first_line, is_implied: value["implied"] == true })
    }

    /// Whether forbidden lines in this daemon's log are tolerated now.
    fn excuses_forbidden_lines(&self, node: Node, daemon: &str) -> bool {
        !self.ledger.members.has(node) || self.has_reason_to_exit(node, daemon)
    }

    /// Whether a fault gives this daemon a reason to end. Its own kill gives it none: it has to recover from that.
    fn has_reason_to_exit(&self, node: Node, daemon: &str) -> bool {
        let state = self.ledger.nodes.get(node);
        let lacks_other_daemon = self.ledger.faults.in_force().any(|fault| {
            fault.kind == FaultKind::KillProcess
                && fault.node == Some(node)
                && fault.process.as_deref().is_none_or(|killed| shortened(killed) != daemon)
        });
        state.disk_fault.is_some() || state.has_lost_daemon || state.is_terminating || lacks_other_daemon
    }
}

/// `crashed (store: code 134, SIGABRT)`, if this status shows a crash.
fn describe_crash(daemon: Option<&str>, status: &str) -> Option<String> {
    let signal = crash_signal(status)?;
    let daemon = daemon.map_or(String::new(), |daemon| format!("{daemon}: "));
    Some(format!("crashed ({daemon}{status}, {signal})"))
}
