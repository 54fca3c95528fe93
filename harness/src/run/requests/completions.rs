//! Records how each request ends: by a reply, by a time-out, or without being sent.

use serde_json::{Value, json};
use temblor_checkers::faults::RecoveryStep;
use temblor_workloads::workloads::Asked;
use temblor_workloads::workloads::clients::Outcome;
use temblor_workloads::workloads::request::{Effect, Record};

use super::clients::Pending;
use super::late::handle_late_reply;
use super::replies::{result_in, server};
use super::silence::is_missed;
use super::{
    Completions, Context, DATA_ERRORS, EndProgress, ErrorCount, NO_SUCH_KEY, NOT_SUPPORTED, Notice, Requests,
    large_values, late,
};
use crate::host::text::seconds;
use crate::run::envelope::is_definite;
use crate::run::node_output::{Answer, Reply};
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;
use crate::run::state::Run;
use crate::run::{recorder, truncate};

/// The pause of a client whose node is down, if clients are few, in ns. Without it, all waiting operations would fail
/// at once.
const BACKOFF_NS: u64 = 50_000_000;
/// How many different errors are counted.
const ERROR_KINDS_MAX: usize = 1_000;
/// How much of an error's text is kept.
const ERROR_CHARS_MAX: usize = 200;

impl Requests {
    /// Handles a reply to a client. A duplicate is ignored.
    pub(crate) fn handle_reply(&mut self, node: usize, answer: Answer, cx: &mut Context<'_>) {
        let Answer { client, in_reply_to, reply } = answer;
        // `Told` is a reply with a type and a body, which may name the node that served it. `of` recognizes errors.
        let (server, reply) = match reply {
            Reply::Told(kind, body) => (server(&body, &cx.run.task.plan.nodes), Reply::of(kind, body)),
            reply => (None, reply),
        };

        // A reply to a request that is no longer open is a duplicate, or late.
        let Some(in_reply_to) = self.clients.run_id_of_reply(client, in_reply_to) else { return };
        let Some(pending) = self.clients.open(client, in_reply_to) else {
            cx.nodes[node].missed_requests.remove(&in_reply_to);
            if let Some(request) = cx.nodes[node].timed_out.remove(&in_reply_to) {
                handle_late_reply(request, reply, cx);
            }
            return;
        };

        // A reply in time shows that the node is not silent, as of the run's latest request.
        let node = &mut cx.nodes[pending.node];
        node.missed_requests.clear();
        node.latest_request_at_reply = self.clients.latest_msg_id();
        cx.out.recorder.set_server(server);

        let request_type = pending.asked.request_type();
        match reply {
            Reply::Done => self.complete_without_value(client, pending, cx),
            // The reply has the expected type, and the history needs neither a result field nor its whole body.
            Reply::Told(kind, _)
                if kind == request_type.reply
                    && request_type.result.is_none()
                    && request_type.record != Record::Reply =>
            {
                self.complete_without_value(client, pending, cx);
            }
            Reply::Told(kind, body) => self.complete_with_value(client, pending, &kind, body, cx),
            Reply::Refused(code, text) => self.complete_with_error(client, pending, code, text, cx),
        }
    }

    /// Handles an error reply, which is a `fail` only if its code rules out any effect.
    fn complete_with_error(&mut self, client: u32, pending: Pending, code: i64, text: String, cx: &mut Context<'_>) {
        // If the plan has large values, the text may quote one.
        let text = if cx.run.task.plan.sizes.is_empty() { text } else { text.chars().take(ERROR_CHARS_MAX).collect() };
        let (kind, outcome) =
            if is_definite(code) { (Type::Fail, Outcome::Refused) } else { (Type::Info, Outcome::Unknown) };
        self.complete(client, pending, kind, Some((&format!("code {code}"), &text)), cx);
        self.after_request(client, pending, outcome, cx);
    }

    /// Ends every open request to `node` (or to all nodes) as `info`, because its outcome is unknown.
    pub(crate) fn abandon(&mut self, node: Option<usize>, error: (&str, &str), cx: &mut Context<'_>) {
        for (client, pending) in self.clients.unanswered(node) {
            self.complete(client, pending, Type::Info, Some(error), cx);
            self.after_request(client, pending, Outcome::Unknown, cx);
        }
    }

    /// Ends the open requests that a node had not read when it exited.
    pub(crate) fn fail_unread(&mut self, node: usize, cx: &mut Context<'_>) {
        for (client, msg_id) in std::mem::take(&mut cx.nodes[node].unread_requests) {
            let clients = &self.clients;
            let pending = clients.run_id_of_reply(client, msg_id).and_then(|msg_id| clients.open(client, msg_id));
            if pending.is_some_and(|pending| pending.node == node) {
                self.fail_unsent(client, "the node exited before it read the request", cx);
            }
        }
    }

    /// Ends a request that never left, and so had no effect. If clients are limited, one then backs off for
    /// `BACKOFF_NS`.
    pub(crate) fn fail_unsent(&mut self, client: u32, why: &str, cx: &mut Context<'_>) {
        if let Some(pending) = self.clients.open_of(client) {
            self.complete(client, pending, Type::Fail, Some(("unsent", why)), cx);
            self.after_request(client, pending, Outcome::Unsent, cx);
            if cx.run.task.plan.clients_max.is_some() {
                self.clients.begin_backoff();
                cx.schedule.push(cx.run.now_ns + BACKOFF_NS, ScheduleEntry::Rested);
            }
        }
    }

    /// Lets another client step in if this request is still open.
    pub(crate) fn mark_overdue(&mut self, client: u32, msg_id: u64, end_progress: EndProgress, run: &Run<'_>) {
        if let Some(pending) = self.clients.open(client, msg_id) {
            self.clients.mark_overdue(client, msg_id);
            self.track_outage(pending, end_progress, run);
        }
    }

    /// Handles the time-out of a request.
    pub(crate) fn handle_timeout(&mut self, client: u32, msg_id: u64, cx: &mut Context<'_>) {
        let Some(pending) = self.clients.open(client, msg_id) else { return };

        // Remember the request, to match a late reply and to find nodes that stay silent. `is_missed` is false if the
        // run allows lost requests, and the node has replied to another one since.
        if cx.run.task.is_real {
            let request = late::TimedOut { client, pending, op: cx.out.recorder.ops() };
            cx.nodes[pending.node].timed_out.insert(msg_id, request);
        }
        if is_missed(&pending, cx.end_progress, cx.run, cx.nodes) {
            cx.nodes[pending.node].missed_requests.insert(msg_id);
        }

        let text = format!("no answer within {} s", seconds(cx.run.timeout_ns(pending.asked) / 1_000));
        self.complete(client, pending, Type::Info, Some(("timeout", &text)), cx);
        self.after_request(client, pending, Outcome::Unanswered, cx);
    }

    fn complete_without_value(&mut self, client: u32, pending: Pending, cx: &mut Context<'_>) {
        self.complete(client, pending, Type::Ok, None, cx);
        self.after_request(client, pending, Outcome::Done(&Value::Null), cx);
    }

    /// Handles a reply with a value, unless its type does not fit the request.
    fn complete_with_value(
        &mut self,
        client: u32,
        pending: Pending,
        kind: &str,
        mut body: Value,
        cx: &mut Context<'_>,
    ) {
        let request_type = pending.asked.request_type();
        let Some(value) = result_in(request_type, kind, &mut body) else {
            let text = pending.asked.misfit(kind, &body);
            self.complete(client, pending, Type::Info, Some(("unexpected", &text)), cx);
            record_malformed_reply(pending, text, cx.run, cx.nodes, cx.out);
            return self.after_request(client, pending, Outcome::Unknown, cx);
        };
        // Turn large values back into the numbers that they stand for.
        large_values::restore(pending.asked, value, cx.run.task.plan);

        // Count the request as a sign of recovery even if its reply is too large to record: that limit is ours.
        cx.notices.push(Notice::Succeeded(pending));
        if matches!(request_type.record, Record::Exact | Record::Reply)
            && let Some(why) = truncate::excess(value)
        {
            // Checkers need these kinds of result whole and in one line, and would misjudge a shortened one.
            cx.out.recorder.nemesis(
                Type::Info,
                "interrupted",
                &json!({ "reason": format!("a {kind} {why}"), "harness": true }),
            );
            self.complete(client, pending, Type::Info, Some(("too-large", &why)), cx);
            return self.after_request(client, pending, Outcome::Unknown, cx);
        }

        self.count_completion(pending, None, cx);
        self.track_ended_request(pending, Type::Ok, None, cx);
        let request = recorder::ClientOp { client, node: cx.run.name(pending.node), asked: pending.asked };
        cx.out.recorder.result_in_plan(cx.run.task.plan, request, request_type.result, value);
        self.after_request(client, pending, Outcome::Done(value), cx);
    }

    /// Counts and records the completion of a request without a value. `error` is a code and a text.
    fn complete(
        &mut self,
        client: u32,
        pending: Pending,
        kind: Type,
        error: Option<(&str, &str)>,
        cx: &mut Context<'_>,
    ) {
        // Count a real system's errors, to report the most frequent one. Texts that differ only in digits count as one.
        if let Some((code, text)) = error
            && cx.run.task.is_real
            && self.errors.len() < ERROR_KINDS_MAX
        {
            let text: String = if text.is_empty() { code } else { text }.chars().take(ERROR_CHARS_MAX).collect();
            let kind = text.chars().filter(|c| !c.is_ascii_digit()).collect();
            self.errors.entry(kind).or_insert(ErrorCount { count: 0, first_text: text }).count += 1;
        }
        self.count_completion(pending, error, cx);
        self.track_ended_request(pending, kind, error.map(|(code, _)| code), cx);

        // A read that finds no such key has been served too.
        if error.is_none_or(|(code, _)| code == NO_SUCH_KEY && pending.asked.is_read()) {
            cx.notices.push(Notice::Succeeded(pending));
        }
        let request = recorder::ClientOp { client, node: cx.run.name(pending.node), asked: pending.asked };
        cx.out.recorder.client_op(cx.run.task.plan, kind, request, error);
    }

    /// Counts a request that ended, by its name and by its node.
    fn count_completion(&mut self, pending: Pending, error: Option<(&str, &str)>, cx: &mut Context<'_>) {
        let Pending { node, asked, msg_id } = pending;

        // An answer comes from the node's data, even if it is an error. The final reads track who has given one.
        let is_answer = error.is_none_or(|(code, _)| DATA_ERRORS.contains(&code));
        if is_answer {
            cx.notices.push(Notice::Answered(pending));
        }
        // Track the latest write that each node served, and the latest that it failed to serve.
        if asked.request_type().effect == Effect::Write {
            let state = &mut cx.nodes[node];
            if error.is_none() {
                state.last_served_write = state.last_served_write.max(msg_id);
            } else if !is_answer {
                state.last_failed_write = state.last_failed_write.max(msg_id);
            }
        }

        // Requests show whether a node has recovered from a disk fault.
        let step = if error.is_none() { RecoveryStep::RequestSucceeded } else { RecoveryStep::RequestFailed };
        cx.nodes[node].recover(step, cx.run.task.header);

        // A role that leaves broadcasts to other roles only subscribes. Its refusal is not counted.
        let is_unsupported = error.is_some_and(|(code, _)| code == NOT_SUPPORTED);
        if is_unsupported
            && matches!(asked, Asked::Broadcast(_))
            && !self.senders_in_other_roles(node, cx.run, cx.nodes).is_empty()
        {
            self.subscribing_roles.insert(cx.run.layout.role_of(node));
            return;
        }

        let counts = self.completions.entry(asked.f()).or_default();
        counts.ended += 1;
        if let Some((NOT_SUPPORTED, text)) = error {
            counts.unsupported += 1;
            counts.last_refusal = text.chars().take(ERROR_CHARS_MAX).collect();
        }
    }

    /// Adds notes to the report: about unsupported requests and, if most requests failed, the most frequent error.
    pub(crate) fn note_errors(&mut self, run: &Run<'_>, out: &mut Outputs) {
        // An election serves no clients.
        if run.task.plan.algorithm == "election" {
            return;
        }

        // The checker does not notice what an adapter lacks, so the user has to learn of it here.
        for (f, Completions { ended, unsupported, last_refusal }) in &self.completions {
            if ended == unsupported {
                out.notes.push(format!("the nodes refused every {f} ({unsupported} in all): {last_refusal}"));
            } else if run.task.is_real && *unsupported > 0 {
                out.notes.push(format!("the nodes refused {unsupported} of {ended} {f} requests: {last_refusal}"));
            }
        }

        let failed: u64 = self.errors.values().map(|error| error.count).sum();
        let ended: u64 = self.completions.values().map(|counts| counts.ended).sum();
        if 2 * failed > ended
            && let Some(most_frequent) = self.errors.values().max_by_key(|error| error.count)
        {
            let error = &most_frequent.first_text;
            let note = format!("most requests were not acknowledged; the most frequent error was: {error}");
            self.error_note = Some(note.clone());
            out.notes.push(note);
        }
    }
}

/// Records a reply that does not fit its request, once per node and kind.
fn record_malformed_reply(pending: Pending, what: String, run: &Run<'_>, nodes: &mut Nodes, out: &mut Outputs) {
    let node = pending.node;
    if nodes[node].malformed_replies.insert(pending.asked.reply()) {
        out.recorder.node(run.name(node), "breach", &json!({ "reason": what }));
        nodes.report_misbehaviour(node, what, run, out);
    }
}
