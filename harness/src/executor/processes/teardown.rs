//! Ends a run on real processes: stops the nodes, saves their files, and completes the history.
//!
//! The result has notes for the user, and facts for `run.json`: details such as pids, which no verdict depends on.
//!
//! The executor calls `tear_down` once, after its event loop has ended.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow};

use super::event_logs::LogCollector;
use super::event_logs::notes::notes_on_logs;
use super::events::ControllerEvent;
use super::{Continuation, END_TIMEOUT_NS, ProcessExecutor, RunEnd, Setup, layers};
use crate::run::recorder::Recorder;
use crate::store::late_replies;
use crate::store::record::facts::{NodeFacts, RunFacts};

impl ProcessExecutor<'_> {
    /// Ends all processes, saves their files and completes the history.
    pub(super) async fn tear_down(mut self, continuation: Option<&mut Continuation<'_>>) -> Result<RunEnd> {
        let mut facts = self.facts();
        // The behaviours that a real system has shown guide the search for further plans.
        let observed = self.setup.launch.real.is_some().then(|| self.conductor.observed());
        // `stop_programs` sends SIGTERM first, so that daemons flush the logs that are part of the history.
        self.stop_programs().await;
        self.end_suite(None);
        self.end_processes().await;
        self.remove_suite_files();
        let launcher_notes = self.end_launcher().await;
        let disk_full = self.free_space.error();
        if disk_full.is_some() {
            // Delete the nodes' files. They are incomplete anyway, and the history and the verdict need room.
            let _ = self.setup.folder.forget_data(&self.setup.plan.nodes);
        }
        let trace_failure = self.network.trace_failure();
        let logging_daemons = self.logging_daemons_by_node();
        let log_notes = notes_on_logs(&mut self.log_collector, self.setup, &logging_daemons);

        // The resumed runs of an exploration come in thousands and most pass, so their caller saves the files of those
        // that fail.
        let mut file_notes = if continuation.is_some() || disk_full.is_some() { Vec::new() } else { self.save_files() };
        // Layers are the files that containers wrote on top of their images.
        file_notes.extend(layers::remove_all(self.setup));
        if let Some(continuation) = continuation {
            // Hand the run's recording, if it made one, to the exploration.
            continuation.recorded = self.take_recorded();
        }

        // The notes cover misbehaving nodes, packets that temblor itself lost, files, missing output of the assertion
        // SDK, and what the kernel refused to do for a fault.
        let mut notes = self.describe_misbehaviours();
        notes.extend(self.network.overrun_note());
        notes.extend(launcher_notes);
        notes.extend(file_notes);
        if self.sdk.is_enabled() {
            notes.extend(self.conductor.notes_on_sdk());
        }
        notes.append(&mut self.failure_notes);

        // A self-check in temblor's own tests: the conductor's inputs must reproduce the history.
        self.check_replay(&mut facts)?;

        let (recorder, mut report) = self.conductor.into_parts();
        // A note that most requests failed is also returned separately, because the verdict may refute it.
        let error_note = report.error_note.take();
        // A run that failed to start has no result, unlike one that only failed to write its files (below).
        if let Some(failure) = report.failure {
            return Err(anyhow!(failure));
        }
        // Patterns that matched no log line are only worth a note if the plan began at all.
        if report.main_phase_ns > 0 {
            notes.extend(log_notes);
        }

        facts.ops = Some(recorder.ops());
        let began = SystemTime::now().checked_sub(Duration::from_nanos(self.clock.now_ns()));
        let began = began.and_then(|began| began.duration_since(UNIX_EPOCH).ok());
        facts.began_unix_ms = began.map(|began| began.as_millis() as i64);
        facts.main_phase_ns = Some(report.main_phase_ns);
        // `blame` is what kept the run from ending properly, and `lateness` how far the harness or the nodes lagged.
        facts.blame.clone_from(&recorder.blame);
        facts.drain_worst_lateness_us = Some(report.lateness.worst_us());
        let merged = complete_history(recorder, self.log_collector, self.setup);
        if let Ok(Some(ops)) = merged {
            facts.ops = Some(ops as u64);
        }

        // A full disk is reported first, since it would explain the other two failures.
        let failure = match (disk_full, merged) {
            (Some(error), _) => Some(anyhow::Error::new(error)),
            (None, Err(error)) => Some(write_failure(self.setup, "history.jsonl", &error.to_string())),
            (None, Ok(_)) => trace_failure.map(|error| write_failure(self.setup, "messages.jsonl", &error)),
        };
        let failure = failure.or_else(|| {
            let log = self.log_in_utf16?;
            Some(anyhow!("{} is in UTF-16, which temblor can't search; make its program log in UTF-8", log.display()))
        });
        let notes = [report.notes, notes].concat();
        Ok(RunEnd { is_aborted: report.aborted, notes, error_note, facts, observed, failure })
    }

    /// Kills all nodes, waits for their exits, and closes the network.
    async fn end_processes(&mut self) {
        for node in 0..self.node_handles.len() {
            self.kill(node);
        }

        let deadline = self.clock.at_ns(self.clock.now_ns() + END_TIMEOUT_NS);
        while self.node_handles.iter().any(|node_handle| node_handle.process.is_some()) {
            match tokio::time::timeout_at(deadline, self.events.recv()).await {
                Ok(Some(ControllerEvent::Exited { node, .. })) => self.node_handles[node].process = None,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        self.network.shutdown();
    }

    /// Collects the details that differ from run to run, for `run.json`. `nonsense` counts a node's invalid lines.
    fn facts(&self) -> RunFacts {
        let Setup { plan, launch, .. } = *self.setup;
        let mut nodes = BTreeMap::new();
        for ((name, handle), state) in plan.nodes.iter().zip(&self.node_handles).zip(self.conductor.nodes().iter()) {
            let listen = handle.listen.map(|listen| listen.to_string());
            nodes.insert(name.clone(), NodeFacts { pid: handle.pid, listen, nonsense: state.nonsense });
        }

        RunFacts {
            nodes: Some(nodes),
            network: Some(self.network.facts()),
            // The number of requests from nodes that temblor's services answered.
            served: self.services.served(),
            disks: self.disks.facts(plan),
            wrong_clocks: self.clocks.disturbed_nodes(plan),
            // The faults that the system's tests requested over `socket`.
            scripted: self.socket.is_some().then(|| self.conductor.scripted_facts()),
            ..self.conductor.facts(launch.real.as_ref().map(|real| &real.description))
        }
    }
}
/// Closes the history, and adds the replies that came after their timeouts and the events from logs.
/// Returns its number of ops if logs were merged.
fn complete_history(recorder: Recorder, log_collector: LogCollector, setup: &Setup<'_>) -> io::Result<Option<usize>> {
    let has_late_replies = recorder.has_late_replies;
    recorder.finish()?;
    if has_late_replies {
        late_replies::complete(&setup.folder.file("history.jsonl"))?;
    }
    log_collector.merge(setup)
}

fn write_failure(setup: &Setup<'_>, file: &str, error: &str) -> anyhow::Error {
    anyhow!("failed to write {}: {error}", setup.folder.file(file).display())
}
