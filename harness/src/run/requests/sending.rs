//! Sends requests: picks a client and a node, records the `invoke`, and schedules the time-out.

use temblor_workloads::plan::Operation;
use temblor_workloads::workloads::{Asked, clients::Turn};

use super::{Context, Requests, TIMEOUT_NS};
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::nodes::Nodes;
use crate::run::recorder;
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;
use crate::run::state::Run;

impl Requests {
    /// Sends a request to `node` from any client.
    pub(crate) fn send_request(&mut self, node: usize, asked: Asked, cx: &mut Context<'_>) {
        let client = self.take_client(node, cx.run);
        self.send_request_as(client, node, asked, cx);
    }

    /// Sends a read to a node, unless the node takes no requests now.
    pub(crate) fn send_read(&mut self, node: usize, asked: Asked, cx: &mut Context<'_>) {
        if cx.nodes.takes_requests(node) {
            self.send_request(node, asked, cx);
        }
    }

    /// A free client for this node. Users' nodes may use a client's name for a connection, as Maelstrom's do, so there
    /// each client stays with one node.
    pub(super) fn take_client(&mut self, node: usize, run: &Run<'_>) -> u32 {
        self.take_client_for(node, None, run)
    }

    /// Reserves a client for this node: `preferred` if that one is free, or the next in rotation under a strict plan.
    fn take_client_for(&mut self, node: usize, preferred: Option<u32>, run: &Run<'_>) -> u32 {
        let plan = run.task.plan;
        match plan.clients_max {
            Some(limit) if plan.surroundings.strict => {
                self.clients.take_in_turn(node, (limit as usize).div_ceil(plan.nodes.len()))
            }
            // In a Maelstrom test, the client is tied to this node.
            _ => self.clients.take(plan.maelstrom.then_some(node), preferred),
        }
    }

    /// Sends the request at this position in the plan, to its node or, if that is not a member, to the next one.
    pub(super) fn send_operation(&mut self, at: usize, cx: &mut Context<'_>) {
        let plan = cx.run.task.plan;
        let operation = &plan.operations[at];
        let node = cx.nodes.resolve_request_target(&operation.node, cx.run);

        // Some operations start a long-running task, such as a watcher, which sends its own requests.
        if let Some(task) = self.workload_clients.spawn(operation, node) {
            return self.wake_task(task, cx);
        }

        // After a fault, a write could hide a lost one. So until its key has been read (`send_evidence_reads`), `route`
        // substitutes another kind of request or key. `apply` does the same for keys in the request's body.
        let route = self.route(node, operation.ask, operation.number, operation.key, cx.run);
        let is_rerouted = (route.ask, route.key) != (operation.ask, operation.key);
        let rerouted = is_rerouted.then(|| Operation { ask: route.ask, key: route.key, ..operation.clone() });
        let operation = rerouted.as_ref().unwrap_or(operation);

        let preferred = self.workload_clients.preferred(operation);
        let client = self.take_client_for(node, preferred, cx.run);
        let asked = self.workload_clients.request(plan, Turn::planned(client, node, operation));
        self.send_request_as(client, node, route.apply(asked), cx);
        self.send_evidence_reads(cx);
    }

    /// Sends the first poll of a log. The workload marks the client, and continues from each reply.
    pub(crate) fn send_first_poll(&mut self, node: usize, asked: Asked, cx: &mut Context<'_>) {
        let client = self.take_client(node, cx.run);
        self.workload_clients.begin_series(client);
        self.send_request_as(client, node, asked, cx);
    }

    /// Sends the workload's kind of write, without protecting the key's old value.
    pub(crate) fn send_write(&mut self, node: usize, key: u64, value: u64, cx: &mut Context<'_>) {
        let client = self.take_client(node, cx.run);
        let turn = Turn::probe(client, node, cx.run.workload.asks, value, key);
        let asked = self.workload_clients.request(cx.run.task.plan, turn);
        self.send_request_as(client, node, asked, cx);
    }

    /// Records the `invoke` of a reserved client's request, sends it to `node`, and schedules its time-out.
    pub(super) fn send_request_as(&mut self, client: u32, node: usize, asked: Asked, cx: &mut Context<'_>) {
        let node = self.node_for_request(node, asked, cx.run, cx.nodes);
        let timeout_ns = cx.run.timeout_ns(asked);
        let pending = self.clients.open_request(client, node, asked);
        let request = recorder::ClientOp { client, node: cx.run.name(node), asked };
        cx.out.recorder.client_op(cx.run.task.plan, Type::Invoke, request, None);
        if !cx.nodes[node].is_up() {
            return self.fail_unsent(client, "the node is down", cx);
        }

        self.track_sent_request(pending, cx.run);
        let msg_id = pending.msg_id;
        cx.schedule.push(cx.run.now_ns + timeout_ns, ScheduleEntry::Timeout(client, msg_id));
        // An overdue request stays open, but no longer counts towards the limit on clients.
        if let Some(overdue_us) = cx.run.task.plan.overdue_us.filter(|us| *us < TIMEOUT_NS / 1_000) {
            cx.schedule.push(cx.run.now_ns + overdue_us * 1_000, ScheduleEntry::Overdue(client, msg_id));
        }

        // Under a strict plan, each client numbers its own requests on the wire.
        let msg_id =
            if cx.run.task.plan.surroundings.strict { self.clients.next_wire_id(client, msg_id) } else { msg_id };
        cx.out.outbox.push(Command::SendRequest { node, request: OutgoingRequest { client, msg_id, asked } });
    }

    /// The node that gets a request that was meant for this one, if only some roles take it.
    pub(crate) fn node_for_request(&self, node: usize, asked: Asked, run: &Run<'_>, nodes: &Nodes) -> usize {
        if matches!(asked, Asked::Broadcast(_)) {
            return self.sender_for(node, run, nodes);
        }

        // Requests for another role are spread over its current members, by the number of the run's latest request.
        let role = run.layout.requests.get(asked.f()).and_then(|request| request.role);
        let Some(role) = role.filter(|role| *role != run.layout.role_of(node)) else { return node };
        let members = nodes.members_of_same_role(run.layout.roles[role].nodes[0], run);
        members.get(self.clients.latest_msg_id() as usize % members.len().max(1)).copied().unwrap_or(node)
    }
}
