//! Decides which exits and crashes a disk fault excuses, and lists them for the report. A memory error may still be a
//! violation.

use serde_json::{Value, json};
use temblor_checkers::faults::{FILES_INTACT, RecoveryStep};
use temblor_checkers::status::{ProcessStatus, crash_signal, is_segmentation_fault};
use temblor_workloads::faults::name_of;

use crate::run::conductor::Conductor;
use crate::run::recorder::Type;
use crate::store::excused_exits::ObservedExit;
use crate::systems::daemons::{ForbiddenMatch, MemoryReport};

/// The most excused exits and crashes that a run lists. A daemon under a restart policy may exit for ever.
const STOPS_MAX: usize = 1_000;

/// A program that exits within this time after it has logged a dereference of null has died of it, in ns.
pub(super) const FATAL_WITHIN_NS: u64 = 3_000_000_000;

/// A logged dereference of nil or null, which its program may have caught.
#[derive(Debug)]
pub(in crate::run) struct Dereference {
    process: String,
    line: String,
    at_ns: u64,
}

impl Conductor<'_> {
    /// Checks a log line for a memory error. Returns whether it shows one that even an I/O error does not excuse.
    pub(super) fn check_memory_error(&mut self, node: usize, hit: &ForbiddenMatch) -> bool {
        let state = &mut self.nodes[node];
        match hit.memory {
            Some(MemoryReport::Error) => return self.note_memory_error(node),
            Some(MemoryReport::ErrorIfFatal) if state.impaired_by.is_some() => {
                let process = hit.process.clone();
                let line = hit.lines[0].clone();
                state.dereference = Some(Dereference { process, line, at_ns: self.now_ns });
            }
            Some(MemoryReport::BusError) => state.dereference = None,
            _ => {}
        }
        false
    }

    /// Records a memory error of a node. Returns whether that is a violation even after an I/O error.
    fn note_memory_error(&mut self, node: usize) -> bool {
        let is_violation = self.guarantees.memory_safe && !self.nodes[node].disk_excuse.has_damaged_files();
        self.nodes[node].has_memory_error |= is_violation;
        is_violation
    }

    /// Handles the exit of a daemon or an adapter that nobody killed. Adds a memory error that caused it to the op's
    /// value.
    pub(super) fn note_unforced_exit(&mut self, node: usize, daemon: Option<&str>, status: &str, value: &mut Value) {
        let is_cause = |logged: &mut Dereference| {
            logged.process == daemon.unwrap_or(ForbiddenMatch::ADAPTER) && self.now_ns - logged.at_ns <= FATAL_WITHIN_NS
        };
        let logged =
            self.nodes[node].dereference.take_if(is_cause).filter(|_| !ProcessStatus::parse(status).is_success());
        let is_violation = (logged.is_some() || is_segmentation_fault(status)) && self.note_memory_error(node);
        match (logged, self.disk_excuse(node)) {
            (Some(logged), _) if is_violation => value["memory_error"] = logged.line.into(),
            (Some(logged), Some(fault)) => self.list_crash(node, fault, &[logged.line]),
            _ => {}
        }
    }

    /// Handles the exit status of a daemon that got SIGTERM.
    pub(in crate::run) fn note_termination(&mut self, node: usize, daemon: &str, status: &str) {
        if is_segmentation_fault(status) {
            self.note_memory_error(node);
        }
        if crash_signal(status).is_some()
            && let Some(fault) = self.disk_excuse(node)
        {
            self.list_excused_exit(node, fault, Some(daemon), status);
        }
    }

    /// Records that the failed calls of a node have left none of its files incomplete.
    pub(in crate::run) fn record_files_intact(&mut self, now_ns: u64, node: usize) {
        self.set_time(now_ns);
        self.recorder.nemesis(Type::Info, FILES_INTACT, &json!({ "node": self.name(node) }));
        self.nodes[node].recover(RecoveryStep::FilesIntact, self.task.header);
    }

    /// The name of the disk fault that currently excuses an exit of this node, if any.
    pub(in crate::run) fn disk_excuse(&self, node: usize) -> Option<&'static str> {
        let state = &self.nodes[node];
        if state.has_to_recover() {
            return None;
        }
        let cause = state.impaired_by?;
        Some(self.planned(cause).map_or("a fault of its disk", |fault| name_of(&fault.fault)))
    }

    /// Lists the exit of a node or of one of its daemons, which this fault excuses.
    pub(super) fn list_excused_exit(&mut self, node: usize, fault: &'static str, daemon: Option<&str>, status: &str) {
        // The crash in the node's log belongs to this exit.
        let logged = self.nodes[node].logged_crash.take().filter(|at| self.excused_exits[*at].status.is_none());
        let crash_lines = logged.map(|at| std::mem::take(&mut self.excused_exits[at].crash_lines)).unwrap_or_default();
        if !self.nodes[node].has_memory_error {
            let stop = self.excused_exit_now(node, fault, daemon);
            self.list_excused(ObservedExit { status: Some(status.to_owned()), crash_lines, ..stop });
        }
    }

    /// Lists the first crash in the log of a node's incarnation, which this fault excuses.
    pub(super) fn list_crash(&mut self, node: usize, fault: &'static str, lines: &[String]) {
        if self.nodes[node].logged_crash.is_none() {
            let stop = self.excused_exit_now(node, fault, None);
            self.nodes[node].logged_crash = self.list_excused(ObservedExit { crash_lines: lines.to_vec(), ..stop });
        }
    }

    /// The excused exits and crashes. A crash that has been merged into its exit is left out.
    pub(in crate::run) fn excused_stops(&self) -> Vec<ObservedExit> {
        self.excused_exits
            .iter()
            .filter(|stop| stop.status.is_some() || !stop.crash_lines.is_empty())
            .cloned()
            .collect()
    }

    fn excused_exit_now(&self, node: usize, fault: &'static str, daemon: Option<&str>) -> ObservedExit {
        let state = &self.nodes[node];
        let restarted_ns = daemon.and_then(|daemon| state.daemons.get(daemon)).map_or(0, |state| state.started_ns);
        ObservedExit {
            node: self.name(node).to_owned(),
            daemon: daemon.map(str::to_owned),
            fault,
            incarnation_ns: state.started_ns.max(restarted_ns)..self.now_ns,
            status: None,
            crash_lines: Vec::new(),
        }
    }

    /// Lists an excused exit or crash. Returns its position in the list, unless that is full.
    fn list_excused(&mut self, stop: ObservedExit) -> Option<usize> {
        let position = Some(self.excused_exits.len()).filter(|count| *count < STOPS_MAX)?;
        self.excused_exits.push(stop);
        Some(position)
    }
}
