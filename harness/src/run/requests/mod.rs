//! Sends the clients' requests, and records how each ends: by a reply, by a time-out, or without being sent.
//!
//! A request becomes an `invoke` in the history, and then `ok`, `fail` or `info`. The workload chooses each request (an
//! [`Asked`]), and learns its outcome through `after_request`, which also decides what the client does next. Error
//! codes are Maelstrom's, and a plan with `strict` follows Maelstrom's rules for clients.
//!
//! The conductor calls `send_operation` when an operation is due. `send_request_as` queues the request, which usually
//! ends in `handle_reply` or `handle_timeout`. The `layout` may set a role and a time-out for each type of request.
//!
//! Their state is the conductor's `requests`. Each completion also updates its node's record of missed requests, and
//! tells `phases` whether the system serves.

pub(super) mod clients;
mod closed_loop;
mod evidence;
pub(crate) mod large_values;
pub(super) mod late;
mod replies;
mod tasks;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_checkers::faults::RecoveryStep;
use temblor_workloads::plan::{Ask, Operation};
use temblor_workloads::workloads::clients::{Outcome, Turn};
use temblor_workloads::workloads::request::{Effect, Record};
use temblor_workloads::workloads::{self, Evidence, Workload};

use self::clients::{Clients, Pending};
use self::closed_loop::ClosedLoop;
use self::replies::{result_in, server};
use self::waiting::Waiting;
use super::commands::{Command, OutgoingRequest};
use super::conductor::{Conductor, Task};
use super::envelope::is_definite;
use super::node_output::{Answer, Reply};
use super::recorder::{self, Type};
use super::schedule::ScheduleEntry;
use super::truncate;
use crate::host::text::seconds;
use crate::run::client_op::Asked;

/// The time-out of a request, in ns; then it ends as `info`.
pub(super) const TIMEOUT_NS: u64 = 5_000_000_000;
/// The pause of a client whose node is down, if clients are few, in ns. Without it, all waiting operations would fail
/// at once.
const BACKOFF_NS: u64 = 50_000_000;

/// The error of a node that doesn't know a kind of request.
const NOT_SUPPORTED: &str = "code 10";
/// The error of a node that can't serve now.
const UNAVAILABLE: &str = "code 11";
/// The error for a key that does not exist.
const NO_SUCH_KEY: &str = "code 20";
/// The errors that a node gives because of its data.
const DATA_ERRORS: [&str; 3] = [NO_SUCH_KEY, "code 21", "code 22"];

/// How many different errors are counted.
const ERROR_KINDS_MAX: usize = 1_000;
/// How much of an error's text is kept.
const ERROR_CHARS_MAX: usize = 200;

/// The clients of a run and their requests. Only this folder changes the fields.
pub(super) struct Requests {
    /// The clients and their open requests.
    clients: Clients,
    /// The workload's logic for its clients, which chooses their requests. `None` only while it is being called.
    workload_clients: Option<Box<dyn workloads::clients::Clients>>,
    /// Operations that are due and wait for a free client.
    waiting: Waiting,
    /// Whether some operation of the plan is a broadcast.
    has_broadcasts: bool,
    /// The progress of a plan whose operations follow each other without waiting for the clock.
    closed_loop: ClosedLoop,
    /// Which keys must be read after a fault before they may be overwritten; see `evidence.rs`.
    evidence: Option<Evidence>,
    /// The errors of a real system, by their texts without digits.
    errors: BTreeMap<String, ErrorCount>,
    /// The note about the most frequent of those errors.
    error_note: Option<String>,
    /// The completed requests, by their type.
    completions: BTreeMap<&'static str, Completions>,
    /// The positions of the roles that have refused a broadcast as not supported, and leave that to other roles.
    subscribing_roles: BTreeSet<usize>,
}

/// How often requests ended with one kind of error.
struct ErrorCount {
    count: u64,
    first_text: String,
}

/// How many requests of one type have ended, and how many of them were refused as not supported.
#[derive(Default)]
struct Completions {
    ended: u64,
    unsupported: u64,
    last_refusal: String,
}

impl Requests {
    pub fn new(task: &Task<'_>, workload: &'static Workload) -> Self {
        let mut workload_clients = (workload.clients)(task.plan);
        let mut judged = task.header.promises.keys().chain(task.header.require.iter().flatten());
        if judged.any(|name| name == "acknowledged-survives") {
            workload_clients.await_acknowledged_writes(); // After the heal, wait until reads show them.
        }
        Self {
            clients: Clients::default(),
            workload_clients: Some(workload_clients),
            waiting: Waiting::default(),
            has_broadcasts: task.plan.operations.iter().any(|operation| operation.ask == Ask::Broadcast),
            closed_loop: ClosedLoop::default(),
            evidence: evidence::of(task, workload),
            errors: BTreeMap::new(),
            error_note: None,
            completions: BTreeMap::new(),
            subscribing_roles: BTreeSet::new(),
        }
    }

    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    pub fn waiting(&self) -> &Waiting {
        &self.waiting
    }

    /// A client for the ops of a test or a script.
    pub fn new_client(&mut self) -> u32 {
        self.clients.create()
    }

    /// Lets the operation at this position of the plan wait for a free client.
    pub fn enqueue(&mut self, now_ns: u64, node: usize, operation: usize) {
        self.waiting.push(now_ns, node, operation);
    }

    pub fn clear_queue(&mut self) {
        self.waiting.clear();
    }

    /// Ends the pause of a client whose node was down.
    pub fn end_backoff(&mut self) {
        self.clients.end_backoff();
    }

    /// Whether the role at this position takes no broadcasts.
    pub fn is_subscriber_role(&self, role: usize) -> bool {
        self.subscribing_roles.contains(&role)
    }

    /// The types of request that a node has refused as not supported.
    pub fn unsupported_types(&self) -> Vec<&'static str> {
        self.completions.iter().filter(|(_, counts)| counts.unsupported > 0).map(|(name, _)| *name).collect()
    }
}

impl Conductor<'_> {
    /// Sends a request to `node` from any client.
    pub(super) fn send_request(&mut self, node: usize, asked: Asked) {
        let client = self.take_client(node);
        self.send_request_as(client, node, asked);
    }

    /// A free client for this node. Users' nodes may use a client's name for a connection, as Maelstrom's do, so there
    /// each client stays with one node.
    pub(super) fn take_client(&mut self, node: usize) -> u32 {
        self.take_client_for(node, None)
    }

    /// Reserves a client for this node: `preferred` if that one is free, or the next in rotation under a strict plan.
    fn take_client_for(&mut self, node: usize, preferred: Option<u32>) -> u32 {
        let plan = self.task.plan;
        match plan.clients_max {
            Some(limit) if plan.surroundings.strict => {
                self.requests.clients.take_in_turn(node, (limit as usize).div_ceil(plan.nodes.len()))
            }
            // In a Maelstrom test, the client is tied to this node.
            _ => self.requests.clients.take(plan.maelstrom.then_some(node), preferred),
        }
    }

    /// Sends the request at this position in the plan, to its node or, if that is not a member, to the next one.
    pub(super) fn send_operation(&mut self, at: usize) {
        let plan = self.task.plan;
        let operation = &plan.operations[at];
        let node = self.resolve_request_target(&operation.node);

        // Some operations start a long-running task, such as a watcher, which sends its own requests.
        if let Some(task) = self.workload_clients().spawn(operation, node) {
            return self.wake_task(task);
        }

        // After a fault, a write could hide a lost one. So until its key has been read (`send_evidence_reads`), `route`
        // substitutes another kind of request or key. `apply` does the same for keys in the request's body.
        let route = self.route(node, operation.ask, operation.number, operation.key);
        let is_rerouted = (route.ask, route.key) != (operation.ask, operation.key);
        let rerouted = is_rerouted.then(|| Operation { ask: route.ask, key: route.key, ..operation.clone() });
        let operation = rerouted.as_ref().unwrap_or(operation);

        let preferred = self.workload_clients().preferred(operation);
        let client = self.take_client_for(node, preferred);
        let asked = self.workload_clients().request(plan, Turn::planned(client, node, operation));
        self.send_request_as(client, node, route.apply(asked));
        self.send_evidence_reads();
    }

    /// Records the `invoke` of a reserved client's request, sends it to `node`, and schedules its time-out.
    pub(super) fn send_request_as(&mut self, client: u32, node: usize, asked: Asked) {
        let node = self.node_for_request(node, asked);
        let timeout_ns = self.timeout_ns(asked);
        let pending = self.requests.clients.open_request(client, node, asked);
        let request = recorder::ClientOp { client, node: self.name(node), asked };
        self.recorder.client_op_in_plan(self.task.plan, Type::Invoke, request, None);
        if !self.nodes[node].is_up() {
            return self.fail_unsent(client, "the node is down");
        }

        self.track_sent_request(pending);
        let msg_id = pending.msg_id;
        self.schedule.push(self.now_ns + timeout_ns, ScheduleEntry::Timeout(client, msg_id));
        // An overdue request stays open, but no longer counts towards the limit on clients.
        if let Some(overdue_us) = self.task.plan.overdue_us.filter(|us| *us < TIMEOUT_NS / 1_000) {
            self.schedule.push(self.now_ns + overdue_us * 1_000, ScheduleEntry::Overdue(client, msg_id));
        }

        // Under a strict plan, each client numbers its own requests on the wire.
        let msg_id = if self.task.plan.surroundings.strict {
            self.requests.clients.next_wire_id(client, msg_id)
        } else {
            msg_id
        };
        self.outbox.push(Command::SendRequest { node, request: OutgoingRequest { client, msg_id, asked } });
    }

    /// The node that gets a request that was meant for this one, if only some roles take it.
    pub(super) fn node_for_request(&self, node: usize, asked: Asked) -> usize {
        if matches!(asked, Asked::Broadcast(_)) {
            return self.sender_for(node);
        }

        // Requests for another role are spread over its current members, by the number of the run's latest request.
        let role = self.layout.requests.get(asked.f()).and_then(|request| request.role);
        let Some(role) = role.filter(|role| *role != self.layout.role_of(node)) else { return node };
        let members = self.cluster().members_of_same_role(self.layout.roles[role].nodes[0]);
        members.get(self.requests.clients.latest_msg_id() as usize % members.len().max(1)).copied().unwrap_or(node)
    }

    fn timeout_ns(&self, asked: Asked) -> u64 {
        self.layout.requests.get(asked.f()).and_then(|request| request.timeout_us).map_or(TIMEOUT_NS, |us| us * 1_000)
    }

    /// The longest time that any request may take, in ns.
    pub(super) fn longest_timeout_ns(&self) -> u64 {
        self.layout.requests.values().filter_map(|request| Some(request.timeout_us? * 1_000)).fold(TIMEOUT_NS, u64::max)
    }

    /// Handles a reply to a client. A duplicate is ignored.
    pub(super) fn handle_reply(&mut self, node: usize, answer: Answer) {
        let Answer { client, in_reply_to, reply } = answer;
        // `Told` is a reply with a type and a body, which may name the node that served it. `of` recognizes errors.
        let (server, reply) = match reply {
            Reply::Told(kind, body) => (server(&body, &self.task.plan.nodes), Reply::of(kind, body)),
            reply => (None, reply),
        };

        // A reply to a request that is no longer open is a duplicate, or late.
        let Some(in_reply_to) = self.requests.clients.run_id_of_reply(client, in_reply_to) else { return };
        let Some(pending) = self.requests.clients.open(client, in_reply_to) else {
            self.nodes[node].missed_requests.remove(&in_reply_to);
            if let Some(request) = self.nodes[node].timed_out.remove(&in_reply_to) {
                self.handle_late_reply(request, reply);
            }
            return;
        };

        // A reply in time shows that the node is not silent, as of the run's latest request.
        let node = &mut self.nodes[pending.node];
        node.missed_requests.clear();
        node.latest_request_at_reply = self.requests.clients.latest_msg_id();
        self.recorder.set_server(server);

        let request_type = pending.asked.request_type();
        match reply {
            Reply::Done => self.complete_without_value(client, pending),
            // The reply has the expected type, and the history needs neither a result field nor its whole body.
            Reply::Told(kind, _)
                if kind == request_type.reply
                    && request_type.result.is_none()
                    && request_type.record != Record::Reply =>
            {
                self.complete_without_value(client, pending);
            }
            Reply::Told(kind, body) => self.complete_with_value(client, pending, &kind, body),
            Reply::Refused(code, text) => self.complete_with_error(client, pending, code, text),
        }
    }

    /// Handles an error reply, which is a `fail` only if its code rules out any effect.
    fn complete_with_error(&mut self, client: u32, pending: Pending, code: i64, text: String) {
        // If the plan has large values, the text may quote one.
        let text = if self.task.plan.sizes.is_empty() { text } else { text.chars().take(ERROR_CHARS_MAX).collect() };
        let (kind, outcome) =
            if is_definite(code) { (Type::Fail, Outcome::Refused) } else { (Type::Info, Outcome::Unknown) };
        self.complete(client, pending, kind, Some((&format!("code {code}"), &text)));
        self.after_request(client, pending, outcome);
    }

    /// Ends every open request to `node` (or to all nodes) as `info`, because its outcome is unknown.
    pub(super) fn abandon_requests(&mut self, node: Option<usize>, error: (&str, &str)) {
        for (client, pending) in self.requests.clients.unanswered(node) {
            self.complete(client, pending, Type::Info, Some(error));
            self.after_request(client, pending, Outcome::Unknown);
        }
    }

    /// Ends the open requests that a node had not read when it exited.
    pub(super) fn fail_unread(&mut self, node: usize) {
        for (client, msg_id) in std::mem::take(&mut self.nodes[node].unread_requests) {
            let clients = &self.requests.clients;
            let pending = clients.run_id_of_reply(client, msg_id).and_then(|msg_id| clients.open(client, msg_id));
            if pending.is_some_and(|pending| pending.node == node) {
                self.fail_unsent(client, "the node exited before it read the request");
            }
        }
    }

    /// Ends a request that never left, and so had no effect. If clients are limited, one then backs off for
    /// `BACKOFF_NS`.
    pub(super) fn fail_unsent(&mut self, client: u32, why: &str) {
        if let Some(pending) = self.requests.clients.open_of(client) {
            self.complete(client, pending, Type::Fail, Some(("unsent", why)));
            self.after_request(client, pending, Outcome::Unsent);
            if self.task.plan.clients_max.is_some() {
                self.requests.clients.begin_backoff();
                self.schedule.push(self.now_ns + BACKOFF_NS, ScheduleEntry::Rested);
            }
        }
    }

    /// Lets another client step in if this request is still open.
    pub(super) fn mark_overdue(&mut self, client: u32, msg_id: u64) {
        if let Some(pending) = self.requests.clients.open(client, msg_id) {
            self.requests.clients.mark_overdue(client, msg_id);
            self.track_outage(pending);
        }
    }

    /// Handles the time-out of a request.
    pub(super) fn handle_timeout(&mut self, client: u32, msg_id: u64) {
        let Some(pending) = self.requests.clients.open(client, msg_id) else { return };

        // Remember the request, to match a late reply and to find nodes that stay silent. `is_missed` is false if the
        // run allows lost requests, and the node has replied to another one since.
        if self.task.is_real {
            let request = late::TimedOut { client, pending, op: self.recorder.ops() };
            self.nodes[pending.node].timed_out.insert(msg_id, request);
        }
        if self.is_missed(&pending) {
            self.nodes[pending.node].missed_requests.insert(msg_id);
        }

        let text = format!("no answer within {} s", seconds(self.timeout_ns(pending.asked) / 1_000));
        self.complete(client, pending, Type::Info, Some(("timeout", &text)));
        self.after_request(client, pending, Outcome::Unanswered);
    }

    fn complete_without_value(&mut self, client: u32, pending: Pending) {
        self.complete(client, pending, Type::Ok, None);
        self.after_request(client, pending, Outcome::Done(&Value::Null));
    }

    /// Handles a reply with a value, unless its type does not fit the request.
    fn complete_with_value(&mut self, client: u32, pending: Pending, kind: &str, mut body: Value) {
        let request_type = pending.asked.request_type();
        let Some(value) = result_in(request_type, kind, &mut body) else {
            let text = pending.asked.misfit(kind, &body);
            self.complete(client, pending, Type::Info, Some(("unexpected", &text)));
            self.record_malformed_reply(pending, text);
            return self.after_request(client, pending, Outcome::Unknown);
        };
        // Turn large values back into the numbers that they stand for.
        large_values::restore(pending.asked, value, self.task.plan);

        // Count the request as a sign of recovery even if its reply is too large to record: that limit is ours.
        self.phases.note_success(self.now_ns, pending);
        if matches!(request_type.record, Record::Exact | Record::Reply)
            && let Some(why) = truncate::excess(value)
        {
            // Checkers need these kinds of result whole and in one line, and would misjudge a shortened one.
            self.recorder.nemesis(
                Type::Info,
                "interrupted",
                &json!({ "reason": format!("a {kind} {why}"), "harness": true }),
            );
            self.complete(client, pending, Type::Info, Some(("too-large", &why)));
            return self.after_request(client, pending, Outcome::Unknown);
        }

        self.count_completion(pending, None);
        self.track_ended_request(pending, Type::Ok, None);
        let request = recorder::ClientOp { client, node: self.name(pending.node), asked: pending.asked };
        self.recorder.result_in_plan(self.task.plan, request, request_type.result, value);
        self.after_request(client, pending, Outcome::Done(value));
    }

    /// Records a reply that does not fit its request, once per node and kind.
    fn record_malformed_reply(&mut self, pending: Pending, what: String) {
        let node = pending.node;
        if self.nodes[node].malformed_replies.insert(pending.asked.reply()) {
            self.recorder.node(self.name(node), "breach", &json!({ "reason": what }));
            self.report_misbehaviour(node, what);
        }
    }

    /// Adds notes to the report: about unsupported requests and, if most requests failed, the most frequent error.
    pub(super) fn note_errors(&mut self) {
        // An election serves no clients.
        if self.task.plan.algorithm == "election" {
            return;
        }

        // The checker does not notice what an adapter lacks, so the user has to learn of it here.
        for (f, Completions { ended, unsupported, last_refusal }) in &self.requests.completions {
            if ended == unsupported {
                self.report.notes.push(format!("the nodes refused every {f} ({unsupported} in all): {last_refusal}"));
            } else if self.task.is_real && *unsupported > 0 {
                self.report
                    .notes
                    .push(format!("the nodes refused {unsupported} of {ended} {f} requests: {last_refusal}"));
            }
        }

        let failed: u64 = self.requests.errors.values().map(|error| error.count).sum();
        let ended: u64 = self.requests.completions.values().map(|counts| counts.ended).sum();
        if 2 * failed > ended
            && let Some(most_frequent) = self.requests.errors.values().max_by_key(|error| error.count)
        {
            let error = &most_frequent.first_text;
            let note = format!("most requests were not acknowledged; the most frequent error was: {error}");
            self.requests.error_note = Some(note.clone());
            self.report.notes.push(note);
        }
    }

    /// The note which says that most requests failed, if the report has one.
    pub(crate) fn error_note(&self) -> Option<String> {
        self.requests.error_note.clone()
    }

    /// Counts and records the completion of a request without a value. `error` is a code and a text.
    fn complete(&mut self, client: u32, pending: Pending, kind: Type, error: Option<(&str, &str)>) {
        // Count a real system's errors, to report the most frequent one. Texts that differ only in digits count as one.
        if let Some((code, text)) = error
            && self.task.is_real
            && self.requests.errors.len() < ERROR_KINDS_MAX
        {
            let text: String = if text.is_empty() { code } else { text }.chars().take(ERROR_CHARS_MAX).collect();
            let kind = text.chars().filter(|c| !c.is_ascii_digit()).collect();
            self.requests.errors.entry(kind).or_insert(ErrorCount { count: 0, first_text: text }).count += 1;
        }
        self.count_completion(pending, error);
        self.track_ended_request(pending, kind, error.map(|(code, _)| code));

        // A read that finds no such key has been served too.
        if error.is_none_or(|(code, _)| code == NO_SUCH_KEY && pending.asked.is_read()) {
            self.phases.note_success(self.now_ns, pending);
        }
        let request = recorder::ClientOp { client, node: self.name(pending.node), asked: pending.asked };
        self.recorder.client_op_in_plan(self.task.plan, kind, request, error);
    }

    /// Counts a request that ended, by its name and by its node.
    fn count_completion(&mut self, Pending { node, asked, msg_id }: Pending, error: Option<(&str, &str)>) {
        // An answer comes from the node's data, even if it is an error. The final reads track who has given one.
        let is_answer = error.is_none_or(|(code, _)| DATA_ERRORS.contains(&code));
        if is_answer {
            self.phases.note_answer(node, asked);
        }
        // Track the latest write that each node served, and the latest that it failed to serve.
        if asked.request_type().effect == Effect::Write {
            let state = &mut self.nodes[node];
            if error.is_none() {
                state.last_served_write = state.last_served_write.max(msg_id);
            } else if !is_answer {
                state.last_failed_write = state.last_failed_write.max(msg_id);
            }
        }

        // Requests show whether a node has recovered from a disk fault.
        let step = if error.is_none() { RecoveryStep::RequestSucceeded } else { RecoveryStep::RequestFailed };
        self.nodes[node].recover(step, self.task.header);

        // A role that leaves broadcasts to other roles only subscribes. Its refusal is not counted.
        let is_unsupported = error.is_some_and(|(code, _)| code == NOT_SUPPORTED);
        if is_unsupported && matches!(asked, Asked::Broadcast(_)) && !self.senders_in_other_roles(node).is_empty() {
            self.requests.subscribing_roles.insert(self.layout.role_of(node));
            return;
        }

        let counts = self.requests.completions.entry(asked.f()).or_default();
        counts.ended += 1;
        if let Some((NOT_SUPPORTED, text)) = error {
            counts.unsupported += 1;
            counts.last_refusal = text.chars().take(ERROR_CHARS_MAX).collect();
        }
    }
}
