//! Decides which exits and crashes a disk fault excuses, and lists them for the report. A memory error may still be a
//! violation.
//!
//! A node may stop when its disk fails, but a system that claims to be memory-safe must not dereference null even then.
//! These methods are called for forbidden log lines and for exits. They fill `excused_exits`, and update the node's
//! `dereference` and `has_memory_error`.

use serde_json::{Value, json};
use temblor_checkers::faults::{FILES_INTACT, RecoveryStep};
use temblor_checkers::status::{FATAL_WITHIN_NS, ProcessStatus};

use super::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::store::excused_exits::ObservedExit;
use crate::systems::daemons::{ForbiddenMatch, MemoryReport};

/// The most excused exits and crashes that a run lists. A daemon under a restart policy may exit for ever.
const EXITS_MAX: usize = 1_000;

/// A logged dereference of nil or null, which its program may have caught.
#[derive(Debug)]
pub(in crate::run) struct Dereference {
    process: String,
    line: String,
    at_ns: u64,
}

impl Nodes {
    /// Checks a log line for a memory error. Returns whether it shows one that even an I/O error does not excuse.
    pub(super) fn check_memory_error(&mut self, node: usize, found: &ForbiddenMatch, run: &Run<'_>) -> bool {
        let state = &mut self.states[node];
        match found.memory {
            Some(MemoryReport::Error) => return self.note_memory_error(node, run),
            Some(MemoryReport::ErrorIfFatal) if state.impaired_by.is_some() => {
                let process = found.process.clone();
                let line = found.lines[0].clone();
                state.dereference = Some(Dereference { process, line, at_ns: run.now_ns });
            }
            Some(MemoryReport::BusError) => state.dereference = None,
            _ => {}
        }
        false
    }

    /// Records a memory error of a node. Returns whether that is a violation even after an I/O error.
    fn note_memory_error(&mut self, node: usize, run: &Run<'_>) -> bool {
        let is_violation = run.guarantees.memory_safe && !self.states[node].disk_excuse.has_damaged_files();
        self.states[node].has_memory_error |= is_violation;
        is_violation
    }

    /// Handles the exit of a daemon or an adapter that nobody killed. Adds a memory error that caused it to the op's
    /// value.
    pub(super) fn note_memory_error_at_exit(
        &mut self,
        node: usize,
        daemon: Option<&str>,
        status: ProcessStatus,
        value: &mut Value,
        run: &Run<'_>,
    ) {
        // A dereference that this program logged just before it failed is the cause of the exit.
        let is_cause = |logged: &mut Dereference| {
            logged.process == daemon.unwrap_or(ForbiddenMatch::ADAPTER) && run.now_ns - logged.at_ns <= FATAL_WITHIN_NS
        };
        let logged = self.states[node].dereference.take_if(is_cause).filter(|_| !status.is_success());
        let is_violation = (logged.is_some() || status.is_segmentation_fault()) && self.note_memory_error(node, run);
        match (logged, self.excusing_disk_fault(node)) {
            (Some(logged), _) if is_violation => value["memory_error"] = logged.line.into(),
            (Some(logged), Some(fault)) => self.list_crash(node, fault, &[logged.line], run),
            _ => {}
        }
    }

    /// Handles the exit status of a daemon that got SIGTERM.
    pub(in crate::run) fn note_termination(&mut self, node: usize, daemon: &str, status: ProcessStatus, run: &Run<'_>) {
        if status.is_segmentation_fault() {
            self.note_memory_error(node, run);
        }
        if status.crash_signal().is_some()
            && let Some(fault) = self.excusing_disk_fault(node)
        {
            self.list_excused_exit(node, fault, Some(daemon), status, run);
        }
    }

    /// Records that the failed calls of a node have left none of its files incomplete.
    pub(in crate::run) fn record_files_intact(&mut self, node: usize, run: &Run<'_>, out: &mut Outputs) {
        out.recorder.nemesis(Type::Info, FILES_INTACT, &json!({ "node": run.name(node) }));
        self.states[node].recover(RecoveryStep::FilesIntact, run.task.header);
    }

    /// The name of the disk fault that currently excuses an exit of this node, if any.
    pub(in crate::run) fn excusing_disk_fault(&self, node: usize) -> Option<&'static str> {
        let state = &self.states[node];
        (state.impaired_by.is_some() && !state.must_survive_disk_error()).then_some(state.impairment)
    }

    /// Lists the exit of a node or of one of its daemons, which this fault excuses.
    pub(super) fn list_excused_exit(
        &mut self,
        node: usize,
        fault: &'static str,
        daemon: Option<&str>,
        status: ProcessStatus,
        run: &Run<'_>,
    ) {
        // The crash in the node's log belongs to this exit.
        let logged = self.states[node].excused_crash_index.take().filter(|at| self.excused_exits[*at].status.is_none());
        let crash_lines = logged.map(|at| std::mem::take(&mut self.excused_exits[at].crash_lines)).unwrap_or_default();
        if !self.states[node].has_memory_error {
            let exit = self.excused_exit_now(node, fault, daemon, run);
            self.list_excused(ObservedExit { status: Some(status.to_string()), crash_lines, ..exit });
        }
    }

    /// Lists the first crash in the log of a node's incarnation, which this fault excuses.
    pub(super) fn list_crash(&mut self, node: usize, fault: &'static str, lines: &[String], run: &Run<'_>) {
        if self.states[node].excused_crash_index.is_none() {
            let exit = self.excused_exit_now(node, fault, None, run);
            self.states[node].excused_crash_index =
                self.list_excused(ObservedExit { crash_lines: lines.to_vec(), ..exit });
        }
    }

    /// The excused exits and crashes. A crash that has been merged into its exit is left out.
    pub(in crate::run) fn listed_excused_exits(&self) -> Vec<ObservedExit> {
        self.excused_exits
            .iter()
            .filter(|exit| exit.status.is_some() || !exit.crash_lines.is_empty())
            .cloned()
            .collect()
    }

    /// A record of an excused exit at this moment, without a status or crash lines yet.
    fn excused_exit_now(&self, node: usize, fault: &'static str, daemon: Option<&str>, run: &Run<'_>) -> ObservedExit {
        let state = &self.states[node];
        let restarted_ns = daemon.and_then(|daemon| state.daemons.get(daemon)).map_or(0, |state| state.started_ns);
        ObservedExit {
            node: run.name(node).to_owned(),
            daemon: daemon.map(str::to_owned),
            fault,
            incarnation_ns: state.started_ns.max(restarted_ns)..run.now_ns,
            status: None,
            crash_lines: Vec::new(),
        }
    }

    /// Lists an excused exit or crash. Returns its position in the list, unless that is full.
    fn list_excused(&mut self, exit: ObservedExit) -> Option<usize> {
        let position = Some(self.excused_exits.len()).filter(|count| *count < EXITS_MAX)?;
        self.excused_exits.push(exit);
        Some(position)
    }
}
