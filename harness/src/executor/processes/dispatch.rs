//! Turns the events of a run (output, exits, signals) into inputs for the conductor.
//!
//! Nodes write Maelstrom's JSON envelopes to stdout, and each line is routed by its `dest`. It is an event for
//! `observer` (such as a delivery), a reply to a client or to the controller, a request to a built-in service, or a
//! frame for a peer. Only nodes that decline the TCP transport in `init` write frames to stdout, and a [`Shim`]
//! forwards them.
//!
//! The event loop calls `handle` for each event, and `send_service_replies` on each iteration.
//!
//! Both use the node's handle in `node_handles`, and pass what they find to the conductor through `report`.

use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;

use temblor_checkers::status::ProcessStatus;

use super::ProcessExecutor;
use super::events::ControllerEvent;
use super::shim::Shim;
use super::wakes::SUSPENDED;
use crate::executor::process_status;
use crate::run::envelope::{self, Body, CONTROLLER};
use crate::run::inputs::{Input, Misdeed};
use crate::run::node_output::{self, NodeOutput};
use crate::run::requests::large_values;
use crate::run::services::{self, Call};
use crate::systems::daemons::Extent;
use crate::testbed::machines::probe::{NOT_READY, UNHEALTHY};

/// How long a node may take to answer `topology`, in us. Some never do.
const TOPOLOGY_TIMEOUT_US: u64 = 5_000_000;
/// The note about a node that does not answer `topology`.
const NO_TOPOLOGY_REPLY: &str = "did not reply to topology; with topology_ok the run begins at once";
/// The bytes of indications and invalid lines that each incarnation may always write.
const REPORTS_MIN: u64 = 2 << 20;
/// The further bytes allowed for each request and each second of the plan. A correct node needs a few hundred.
const REPORTS_PER_STEP: u64 = 16 << 10;

impl ProcessExecutor<'_> {
    /// Handles an event.
    pub(super) fn handle(&mut self, event: ControllerEvent) {
        match event {
            ControllerEvent::Output { node, lines } => {
                // First record the calls (such as HTTP requests) that the proxy saw, since they may have led to a
                // reply.
                self.read_remote_calls();
                for line in lines.split_inclusive(|byte| *byte == b'\n') {
                    self.handle_line(node, line);
                }
            }
            // `Torn` is a last line without a newline. That is normal after a kill, including one at a write.
            ControllerEvent::Torn { node, .. } if self.node_handles[node].is_killed || self.traps.have_killed(node) => {
            }
            // A thread may end its process while another one writes. The exit is judged, not the line.
            ControllerEvent::Torn { line, .. } if is_truncated_message(&line) => {}
            ControllerEvent::Torn { node, line } => self.handle_line(node, &line),
            ControllerEvent::Flood { node, bytes } => {
                self.report(Input::Misbehaved { node, misdeed: Misdeed::Flood(bytes) });
            }
            ControllerEvent::Exited { node, status } => self.handle_exit(node, status),
            ControllerEvent::TopologyTimeout { node } => {
                let is_unanswered = self.node_handles[node].pending_ready.is_some();
                if is_unanswered && self.misbehaviours.iter().all(|(_, what)| what != NO_TOPOLOGY_REPLY) {
                    self.misbehaviours.push((node, NO_TOPOLOGY_REPLY.to_owned()));
                }
                self.end_topology_wait(node);
            }
            // A fault has sent SIGSTOP. If the kernel confirmed the stop, `paused` measures the node's output
            // meanwhile.
            ControllerEvent::Stopped { signalled, paused } => {
                if let Some(paused) = paused {
                    self.paused_nodes.insert(signalled.fault, paused);
                }
                self.report(Input::Paused(signalled));
            }
            ControllerEvent::Continued(signalled) => self.report(Input::Resumed(signalled)),
            ControllerEvent::Wrote { fault } => {
                // A trap kills its node at a write. The exit may have come first, and reported that already.
                if self.traps.disarm(fault) {
                    self.report(Input::WriteCaught(fault));
                }
            }
            ControllerEvent::Responded { node, response } => self.handle_response(node, response),
            // A user's script has written to the control socket. The conductor's reply is sent later.
            ControllerEvent::Requested { connection, request, reply } => {
                if let Some(socket) = &mut self.socket {
                    socket.waiting.insert(connection, reply);
                }
                self.report(Input::Request { connection, line: request });
            }
            ControllerEvent::Disconnected(connection) => self.report(Input::Disconnected { connection }),
            ControllerEvent::Suite { execution, report } => self.handle_suite_report(execution, *report),
            ControllerEvent::Disk => self.report_disk_notices(),
            // temblor itself was suspended, and runs again. `SUSPENDED` is the text for the history.
            ControllerEvent::Resumed => self.report(Input::HarnessSuspended(SUSPENDED)),
            // The network has carried a frame that an entry of the plan was waiting for.
            ControllerEvent::Frame(anchor) => self.report(Input::FrameSeen(anchor)),
        }
    }

    /// Handles the exit of a node. The conductor gets everything that may explain the exit before the exit itself.
    fn handle_exit(&mut self, node: usize, status: ExitStatus) {
        // A fault may have killed the node at a write, and the exit may have overtaken the event about that.
        for fault in self.traps.disarm_all(node) {
            self.report(Input::WriteCaught(fault));
        }
        // The only machine in a run with a suite is the suite's own.
        self.end_suite(None);
        // An error of its disk may be why it ended.
        self.report_disk_notices();
        self.finish_logs(node);

        if let Some(disk) = self.disks.of(node) {
            disk.end_incarnation();
        }
        // Requests that the node never read have definitely failed.
        if let Some(process) = self.node_handles[node].process.take() {
            self.report(Input::Unread { node, requests: process.input.unread_requests() });
        }
        self.node_handles[node].shim = None;
        self.network.down(node);

        // The supervisor of a real system's node exits when a daemon does. Its exit code only approximates the daemon's
        // status, so the latter is reported.
        let (daemon, status) = match self.node_handles[node].ended_daemon.clone() {
            Some((daemon, daemon_status)) if status.code().is_some() => {
                (Some(daemon), ProcessStatus::parse(&daemon_status))
            }
            _ => (None, process_status(status)),
        };
        // A receiver may finish because its senders have.
        if self.log_collector.are_senders_stopped && status.is_success() {
            return;
        }
        self.report(Input::ExitCause { node, daemon });
        self.report(Input::Exited { node, status, why: None });
    }

    /// Handles one line of a node's stdout. An invalid line is recorded too.
    fn handle_line(&mut self, node: usize, line: &[u8]) {
        let line = line.trim_ascii();
        if line.is_empty() {
            return;
        }
        let output = match self.route_line(node, line) {
            Ok(Some(output)) => output,
            Ok(None) => return,
            Err(why) => node_output::nonsense(line, why),
        };
        let is_reply = matches!(output, NodeOutput::Answer(_));
        if is_reply || self.charge_report_quota(node, large_values::recorded_bytes(line, &output, self.setup.plan)) {
            self.report(Input::Output { node, output });
        }
    }

    /// Delivers a line to its `dest`. Returns its content if that belongs in the history, or why the line is invalid.
    fn route_line(&mut self, node: usize, line: &[u8]) -> Result<Option<NodeOutput>, String> {
        let (envelope, body) = envelope::read(line)?;
        envelope::check_source(line, self.setup.plan)?;

        match envelope.dest.as_ref() {
            "observer" => {
                let indication = large_values::indication(envelope.body, &body, self.setup.plan)?;
                return Ok(Some(NodeOutput::Indication(indication)));
            }
            // The node has read the system's replicated log again, as it was asked to.
            CONTROLLER if body.kind == "reread_ok" => self.report(Input::Reread(node)),
            // Any other reply after `init_ok` is to `topology`.
            CONTROLLER if self.node_handles[node].is_initialized => self.end_topology_wait(node),
            CONTROLLER => self.handle_init_reply(node, &body),
            dest => match dest.strip_prefix('c').and_then(|number| number.parse().ok()) {
                Some(client) => return Ok(Some(NodeOutput::Answer(node_output::answer(client, envelope.body, &body)))),
                None if services::NAMES.contains(&dest) => self.call_service(node, dest, envelope.body.get()),
                None => self.forward_frame(node, dest, line)?,
            },
        }
        Ok(None)
    }

    /// Counts a line that goes to the history, and ends a node that would fill the disk. Frames and replies don't
    /// count: a correct node repeats frames without limit on a busy machine, and its replies grow with its data.
    fn charge_report_quota(&mut self, node: usize, bytes: u64) -> bool {
        let plan = self.setup.plan;
        // `rules` are further broadcasts, which deliveries trigger.
        let steps = (plan.operations.len() + plan.rules.len()) as u64 + plan.length_us / 1_000_000;
        let limit = REPORTS_MIN + steps * REPORTS_PER_STEP;

        let before = self.node_handles[node].report_bytes;
        let reported = before + bytes;
        self.node_handles[node].report_bytes = reported;
        if before <= limit && reported > limit {
            self.handle(ControllerEvent::Flood { node, bytes: reported });
        }
        reported <= limit
    }

    /// Handles a line for the controller from a node that is starting: a refusal, a failed readiness check, or
    /// `init_ok`.
    fn handle_init_reply(&mut self, node: usize, body: &Body<'_>) {
        if body.kind == "error" {
            let code = body.code.unwrap_or(0);
            let text = body.text.as_deref().unwrap_or("no text");
            self.report(Input::InitRefused { node, why: format!("refused init (code {code}: {text})") });
        }
        if [NOT_READY, UNHEALTHY].contains(&&*body.kind) {
            let how = body.text.as_deref().unwrap_or_default().to_owned();
            self.report(Input::CheckFailed { node, how, is_unhealthy: body.kind == UNHEALTHY });
        }
        if body.kind != "init_ok" {
            return;
        }
        // A `strict` plan demands as much as Maelstrom does. `init` always has the `msg_id` 1.
        if self.setup.plan.surroundings.strict && body.in_reply_to != Some(1) {
            let why = "sent init_ok without the msg_id of init in in_reply_to".to_owned();
            return self.report(Input::InitRefused { node, why });
        }

        // What the node has logged until now belongs to its start. `Piece` makes a single read of each log.
        self.read_logs(node, Extent::Piece);
        self.node_handles[node].is_initialized = true;
        self.node_handles[node].can_reread = body.observe.iter().flatten().any(|f| f == "reread");

        // Give the network the address for the node's peers. If the node names none, a shim listens in its place.
        let listen = body.listen.as_deref().and_then(|listen| listen.parse::<SocketAddr>().ok());
        self.node_handles[node].listen = listen;
        if let Some(listen) = listen.or_else(|| self.open_shim(node)) {
            self.network.target(node, listen);
        }

        // `observe` lists the kinds of indications that the node will write. `synced` says which data is durable.
        self.report(Input::Offered { node, reports: body.observe.clone().unwrap_or_default() });
        let reports_syncs = body.observe.iter().flatten().any(|f| f == "synced");
        if listen.is_none() && self.send_topology(node) {
            self.node_handles[node].pending_ready = Some(Input::Ready { node, reports_syncs });
        } else {
            self.report(Input::Ready { node, reports_syncs });
        }
    }

    /// Sends `topology` to a node that only uses stdin and stdout. Returns whether a reply is due: a node that handles
    /// its messages side by side may otherwise get the first broadcast before it knows where to send it.
    fn send_topology(&mut self, node: usize) -> bool {
        let plan = self.setup.plan;
        let Some(body) = envelope::topology(plan) else { return false };
        // Some nodes of a real system only run daemons, and have no program that would reply.
        if !self.conductor.nodes()[node].has_adapter {
            return false;
        }

        // Wait for at most half of the time that the node has left to start.
        let events = self.sender.clone();
        let used_us = self.clock.now_ns().saturating_sub(self.node_handles[node].begun_ns) / 1_000;
        let left_us = self.setup.init_timeout_us.saturating_sub(used_us);
        let timeout = Duration::from_micros(TOPOLOGY_TIMEOUT_US.min(left_us / 2));
        self.node_handles[node].tasks.spawn_local(async move {
            tokio::time::sleep(timeout).await;
            // If nobody receives it, the run is over.
            let _ = events.send(ControllerEvent::TopologyTimeout { node }).await;
        });

        self.node_handles[node].send(envelope::line(CONTROLLER, &plan.nodes[node], &body))
    }

    /// Reports a node as ready once it has answered `topology`, or its time for that is over.
    fn end_topology_wait(&mut self, node: usize) {
        if let Some(ready) = self.node_handles[node].pending_ready.take() {
            self.report(ready);
        }
    }

    /// Opens the shim that makes a node's TCP connections for it. Returns the address where it listens.
    fn open_shim(&mut self, node: usize) -> Option<SocketAddr> {
        let plan = self.setup.plan;
        if plan.http {
            let misbehaviour =
                "did not accept the transport that init offers, and HTTP does not work over stdin and stdout";
            self.misbehaviours.push((node, misbehaviour.to_owned()));
            return None;
        }

        let inbox = self.node_handles[node].process.as_ref()?.input.sender();
        match Shim::open(&self.network, node, plan.nodes.len(), inbox) {
            Ok(shim) => {
                let listen = shim.listen;
                self.node_handles[node].shim = Some(shim);
                Some(listen)
            }
            Err(error) => {
                self.misbehaviours.push((node, format!("did not get a port for its peers: {error}")));
                None
            }
        }
    }

    /// Queues a node's request to a built-in service, such as `lin-kv`.
    fn call_service(&mut self, node: usize, dest: &str, body: &str) {
        let Some(service) = services::NAMES.into_iter().find(|name| *name == dest) else { return };
        // The start time identifies the incarnation, so that a restarted node gets no reply that was meant for an
        // earlier one.
        let incarnation = self.node_handles[node].begun_ns;
        let body = serde_json::from_str(body).unwrap_or_default();
        self.services.call(self.clock.now_ns(), Call { service, node, incarnation, body }, self.conductor.run());
    }

    /// Gives nodes the replies of services that are due.
    pub(super) fn send_service_replies(&mut self) {
        while let Some(Call { service, node, incarnation, body }) = self.services.reply(self.clock.now_ns()) {
            if self.node_handles[node].begun_ns == incarnation {
                // Unanswered requests will show that a node does not read.
                let _ = self.node_handles[node].send(envelope::line(service, &self.setup.plan.nodes[node], &body));
            }
        }
    }

    /// Sends a frame from a node's stdout to the peer `dest`. Only nodes with a shim may write such frames.
    fn forward_frame(&self, node: usize, dest: &str, line: &[u8]) -> Result<(), String> {
        let peer = self.setup.plan.nodes.iter().position(|name| name == dest);
        match (&self.node_handles[node].shim, peer) {
            // Frames from a node to itself need no network.
            (Some(_), Some(peer)) if peer == node => {
                let _ = self.node_handles[node].send([line, b"\n"].concat());
                Ok(())
            }
            (Some(shim), Some(peer)) => {
                shim.send(peer, &[line, b"\n"].concat());
                Ok(())
            }
            (Some(_), _) => Err(format!("an envelope for {dest}, which is not a peer, a client or the observer")),
            (None, _) => Err(format!("an envelope for {dest} on stdout, though the node accepted TCP for its peers")),
        }
    }
}

/// Whether a line is the beginning of a message.
fn is_truncated_message(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"{")
        && serde_json::from_slice::<serde::de::IgnoredAny>(line).is_err_and(|error| error.is_eof())
}
