//! Supports plans that inject faults during a cluster's very first start.
//!
//! Usually the main phase waits for the cluster. Here it begins at once, and the start goes on within it. The history
//! records when the start is complete: all nodes are ready and set up, and a write has succeeded. A failure before that
//! point is classified separately.
//!
//! `begin_with_faults` begins the run. After each event, `advance_start` starts the nodes and set-up steps that are
//! due, and calls `record_first_start_progress`. `give_up_first_start` is called after the heal.
//!
//! Their state is `phases.first_start`.

use serde_json::json;

use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::recorder::Type;

/// The progress of a first start under faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::run) enum FirstStart {
    /// Some node is not ready, or some step has not succeeded.
    Open,
    /// The cluster is set up, but no write has succeeded since the request with this number.
    Unproven(u64),
    /// The start is complete, or the plan has no faults during it.
    #[default]
    Over,
}

impl Conductor<'_> {
    /// Begins the main phase, and then the first nodes.
    pub(super) fn begin_with_faults(&mut self) {
        self.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": false }));
        self.phases.first_start = FirstStart::Open;
        self.begin_main_phase();

        // Entries at time zero are handled before any node starts, because some are triggered by that start.
        while self.handle_due() {}
        self.advance_start();
    }

    /// Records the progress of the start.
    pub(super) fn record_first_start_progress(&mut self) {
        if self.phases.is_in_first_start() && self.has_started() {
            self.phases.first_start = FirstStart::Unproven(self.requests.clients().latest_msg_id());
            self.flush_disks();
        }

        // A plan without operations has no write to wait for.
        if let FirstStart::Unproven(last_request) = self.phases.first_start
            && (self.phases.recovery.last_write > last_request || self.task.plan.operations.is_empty())
        {
            self.phases.first_start = FirstStart::Over;
            self.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": true }));
        }
    }

    /// Makes all data on served disks durable. Otherwise the first power failure would lose the set-up of the cluster,
    /// which is long past in production.
    pub(super) fn flush_disks(&mut self) {
        if self.task.header.disk.is_some() {
            self.outbox.push(Command::WriteBack);
        }
    }

    /// Records that the start is still open after the heal. Unless a restarted node is to blame, the run proves
    /// nothing.
    pub(super) fn give_up_first_start(&mut self) {
        if self.phases.is_in_first_start() {
            // Name the pending set-up step, if any. It has had its time limit once.
            let step = self.describe_failed_step(1).map(|(node, what)| format!(": {} {what}", self.name(node)));
            let reason = format!("the first start was not complete after its faults{}", step.unwrap_or_default());
            self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }
    }
}
