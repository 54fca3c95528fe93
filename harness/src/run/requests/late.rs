//! Replies that come after their client's time-out, as those of a deposed leader do when a partition heals.
//!
//! Such a reply acknowledges its write from the moment it arrives. The history already says `info` by then, so it is
//! recorded as a `late-reply`, which [`crate::store::late_replies`] turns into the request's completion once the run is
//! over.
//!
//! `handle_reply` calls `handle_late_reply`, which records the reply and adds the write to the `obligations`.

use serde_json::{Value, json};
use temblor_workloads::workloads::Asked;

use super::clients::Pending;
use super::replies::result_in;
use super::{Context, EndProgress, Notice, large_values};
use crate::run::node_output::Reply;
use crate::run::phases::Phase;
use crate::run::state::Run;
use crate::run::truncate;

/// A request to a real system that has timed out.
#[derive(Debug)]
pub(in crate::run) struct TimedOut {
    pub(super) client: u32,
    pub(super) pending: Pending,
    /// The index of the request's `info` op.
    pub(super) op: u64,
}

/// Records a successful reply to a request that has timed out, if it can still count as an acknowledgement.
pub(super) fn handle_late_reply(TimedOut { client, pending, op }: TimedOut, reply: Reply, cx: &mut Context<'_>) {
    let Reply::Told(kind, body) = reply else { return };
    let Pending { node, asked, .. } = pending;
    cx.nodes[node].served_late_ns = Some(cx.run.now_ns);
    if !can_acknowledge_late(pending, cx.end_progress, cx.run) {
        return;
    }
    let Some(value) = completed_value(pending, &kind, body, cx.run) else { return };
    cx.out.recorder.late_reply(&json!({ "timeout": op, "process": client, "f": asked.f(), "value": value }));

    // All nodes now owe what the reply has acknowledged, and get the whole time to settle for it.
    match asked {
        Asked::Broadcast(element) | Asked::Add(element) => cx.obligations.acknowledged(node, element),
        Asked::Send { message, .. } if cx.run.tracks_log_polls() => cx.obligations.acknowledged(node, message),
        Asked::Count(delta) => cx.obligations.record_counter_add(delta),
        _ => {}
    }
    if !cx.run.phases.is_before_drain() {
        cx.notices.push(Notice::Progress);
    }
}

/// Whether a late reply to this request counts. Only writes do, and only if the final reads can still show them.
fn can_acknowledge_late(pending: Pending, end_progress: EndProgress, run: &Run<'_>) -> bool {
    // Requests sent in the drain don't count. Otherwise a system that answers every request late would get more
    // time to settle for ever.
    let is_in_first_drain = matches!(run.phases.current, Phase::Draining(_)) && !end_progress.have_final_reads_begun;
    let is_in_time =
        run.phases.is_before_drain() || is_in_first_drain && pending.msg_id <= end_progress.last_request_before_heal;
    match pending.asked {
        // A description's own requests have their own time-outs, and their own checker.
        _ if run.task.header.checker.is_some() => false,
        Asked::Broadcast(_)
        | Asked::Add(_)
        | Asked::Count(_)
        | Asked::Write { .. }
        | Asked::Cas { .. }
        | Asked::Delete(_)
        | Asked::Send { .. } => is_in_time,
        // The final reads of a queue begin with the drain.
        asked if asked.f() == "enqueue" => run.phases.is_before_drain(),
        asked => ["txn", "transfer"].contains(&asked.f()) && is_in_time,
    }
}

/// The value of the request's `ok`, if the reply fits it.
fn completed_value(Pending { node, asked, .. }: Pending, kind: &str, mut body: Value, run: &Run<'_>) -> Option<Value> {
    let request_type = asked.request_type();
    let mut value = json!({ "node": run.name(node) });

    // Repeat the request's arguments, and then add the reply's result.
    match asked.message() {
        Some(message) => value["message"] = message.into(),
        None => value.as_object_mut()?.extend(asked.value_in(run.task.plan).as_object()?.clone()),
    }
    if let Some(name) = request_type.result {
        let result = result_in(request_type, kind, &mut body)?;
        large_values::restore(asked, result, run.task.plan);
        value[name] = result.take();
    }
    (kind == request_type.reply && truncate::excess(&value).is_none()).then_some(value)
}
