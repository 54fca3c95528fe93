//! What the parts of a run produce: ops for the history, commands for the executor, and notes for the user.

use serde_json::{Value, json};

use super::commands::{Admin, Command, Outbox};
use super::lateness::Lateness;
use super::recorder::{Recorder, Type};
use super::state::Run;
use crate::testbed::machines::control::CommandId;

/// The outputs of a run so far. Each part writes to them at once, so they keep the order in which things happen.
pub(super) struct Outputs {
    pub recorder: Recorder,
    pub outbox: Outbox,
    /// Notes for the user.
    pub notes: Vec<String>,
}

impl Outputs {
    pub(super) fn new(recorder: Recorder) -> Self {
        Self { recorder, outbox: Outbox::default(), notes: Vec::new() }
    }

    /// Adds a note, unless the run has the same one already.
    pub(crate) fn note_once(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Starts or cancels a command on the machine of a node.
    pub(crate) fn order_machine_command(&mut self, job: CommandId, node: usize, admin: Admin) {
        self.outbox.push(Command::OnMachine { job, node, admin });
    }

    /// Begins a new measurement of the lag, for a phase with a time limit.
    pub(crate) fn start_measuring_lag(&mut self) {
        self.outbox.push(Command::ResetLag);
    }

    /// Requests the lag since the measurement began.
    pub(crate) fn request_lag_report(&mut self) {
        self.outbox.push(Command::MeasureLag);
    }

    /// Records the lag since `since_ns` as a `late` line, if it excuses a system that was silent for `span_ns`.
    pub(crate) fn record_lag_if_excusing(&mut self, lag: Lateness, since_ns: u64, span_ns: u64, run: &Run<'_>) {
        // Drop the host-wide lag, which only stands in for the short-lived processes of starting nodes. The rest is an
        // excuse if the harness lagged for a tenth of the span, or a node for a third.
        let lag = lag.without_host_wait();
        if lag.excuses(span_ns) {
            let value = json!({ "late_us": lag.worst_us(), "during_us": (run.now_ns - since_ns) / 1_000 });
            self.recorder.nemesis(Type::Info, "late", &value);
        }
    }

    /// Makes all data on served disks durable. Otherwise the first power failure would lose the set-up of the cluster,
    /// which is long past in production.
    pub(crate) fn flush_disks(&mut self, run: &Run<'_>) {
        if run.task.header.disk.is_some() {
            self.outbox.push(Command::WriteBack);
        }
    }

    /// Answers the request of a script on this connection.
    pub(super) fn reply(&mut self, connection: u64, reply: Result<Value, String>) {
        let mut line = json!({ "ok": reply.is_ok() });
        let fields = reply.unwrap_or_else(|error| json!({ "error": error }));
        for (key, value) in fields.as_object().into_iter().flatten() {
            line[key] = value.clone();
        }
        self.outbox.push(Command::Reply { connection, line });
    }
}
