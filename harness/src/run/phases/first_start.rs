//! Faults during the first start. The main phase begins at once, and the start goes on within it.
//!
//! The history says when the start is complete: all nodes are ready and set up, and a write has succeeded. A failure before that has a
//! shape of its own.

use serde_json::json;

use crate::run::conductor::Conductor;
use crate::run::order::Order;
use crate::run::recorder::Type;

/// How far such a start has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::run) enum FirstStart {
    /// Some node is not ready, or some step has not succeeded.
    Open,
    /// No write has succeeded since the request with this number.
    Unproven(u64),
    /// It is complete, or no fault can come during it.
    #[default]
    Over,
}

impl Conductor<'_> {
    /// Begins the main phase, and then the first nodes.
    pub(super) fn begin_with_faults(&mut self) {
        self.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": false }));
        self.phases.first_start = FirstStart::Open;
        self.begin_main_phase();
        // Some entries wait for the start of their node.
        while self.handle_due(self.now_ns) {}
        self.advance_start();
    }

    /// Records the progress of the start.
    pub(super) fn follow_first_start(&mut self) {
        if self.phases.is_in_first_start() && self.has_started() {
            self.phases.first_start = FirstStart::Unproven(self.requests.clients().latest());
            self.write_back();
        }
        let is_proven = |since| self.phases.recovery.last_write > since || self.task.plan.operations.is_empty();
        if matches!(self.phases.first_start, FirstStart::Unproven(since) if is_proven(since)) {
            self.phases.first_start = FirstStart::Over;
            self.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": true }));
        }
    }

    /// Otherwise the first power failure would take the set-up of the cluster, which is long past in production.
    pub(super) fn write_back(&mut self) {
        self.orders.extend(self.task.header.disk.is_some().then_some(Order::WriteBack));
    }

    /// Records that the start is still open after the heal. Unless a restarted node is to blame, the run proves nothing.
    pub(super) fn give_up_first_start(&mut self) {
        if self.phases.is_in_first_start() {
            let step = self.failed_step(1).map(|(node, what)| format!(": {} {what}", self.name(node)));
            let reason = format!("the first start was not complete after its faults{}", step.unwrap_or_default());
            self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }
    }
}
