//! Replies that come after their client's time-out, as those of a deposed leader do when a partition heals.
//!
//! Such a reply acknowledges its write from the moment it arrives. The history already says `info` by then, so it is
//! recorded as a `late-reply`, which [`crate::store::late_replies`] turns into the request's completion once the run is
//! over.
//!
//! `handle_reply` calls `handle_late_reply`, which records the reply and adds the write to the `obligations`.

use serde_json::{Value, json};

use super::clients::Pending;
use super::large_values;
use super::replies::result_in;
use crate::run::client_op::Asked;
use crate::run::conductor::Conductor;
use crate::run::node_output::Reply;
use crate::run::truncate;

/// A request to a real system that has timed out.
#[derive(Debug)]
pub(in crate::run) struct TimedOut {
    pub(super) client: u32,
    pub(super) pending: Pending,
    /// The index of the request's `info` op.
    pub(super) op: u64,
}

impl Conductor<'_> {
    /// Records a successful reply to a request that has timed out, if it can still count as an acknowledgement.
    pub(super) fn handle_late_reply(&mut self, TimedOut { client, pending, op }: TimedOut, reply: Reply) {
        let Reply::Told(kind, body) = reply else { return };
        let Pending { node, asked, .. } = pending;
        self.nodes[node].served_late_ns = Some(self.now_ns);
        if !self.can_acknowledge_late(pending) {
            return;
        }
        let Some(value) = self.completed_value(pending, &kind, body) else { return };
        self.recorder.late_reply(&json!({ "timeout": op, "process": client, "f": asked.f(), "value": value }));

        // All nodes now owe what the reply has acknowledged, and get the whole time to settle for it.
        match asked {
            Asked::Broadcast(element) | Asked::Add(element) => self.obligations.acknowledged(node, element),
            Asked::Send { message, .. } if self.tracks_log_polls() => self.obligations.acknowledged(node, message),
            Asked::Count(delta) => self.obligations.record_counter_add(delta),
            _ => {}
        }
        if !self.phases.is_before_drain() {
            self.phases.restart_settling(self.now_ns);
        }
    }

    /// Whether a late reply to this request counts. Only writes do, and only if the final reads can still show them.
    fn can_acknowledge_late(&self, pending: Pending) -> bool {
        // Requests sent in the drain don't count. Otherwise a system that answers every request late would get more
        // time to settle for ever.
        let is_in_time = self.phases.is_before_final_reads() && !self.phases.is_sent_in_drain(pending.msg_id);
        match pending.asked {
            // A description's own requests have their own time-outs, and their own checker.
            _ if self.task.header.checker.is_some() => false,
            Asked::Broadcast(_)
            | Asked::Add(_)
            | Asked::Count(_)
            | Asked::Write { .. }
            | Asked::Cas { .. }
            | Asked::Delete(_)
            | Asked::Send { .. } => is_in_time,
            // The final reads of a queue begin with the drain.
            asked if asked.f() == "enqueue" => self.phases.is_before_drain(),
            asked => ["txn", "transfer"].contains(&asked.f()) && is_in_time,
        }
    }

    /// The value of the request's `ok`, if the reply fits it.
    fn completed_value(&self, Pending { node, asked, .. }: Pending, kind: &str, mut body: Value) -> Option<Value> {
        let request_type = asked.request_type();
        let mut value = json!({ "node": self.name(node) });

        // Repeat the request's arguments, and then add the reply's result.
        match asked.message() {
            Some(message) => value["message"] = message.into(),
            None => value.as_object_mut()?.extend(asked.value_in(self.task.plan).as_object()?.clone()),
        }
        if let Some(name) = request_type.result {
            let result = result_in(request_type, kind, &mut body)?;
            large_values::restore(asked, result, self.task.plan);
            value[name] = result.take();
        }
        (kind == request_type.reply && truncate::excess(&value).is_none()).then_some(value)
    }
}
