//! Handles the events of this machine, and parses the nodes' output.
//!
//! A line is an indication (for `observer`), a reply to a client, the reply to `init`, or a plain node's frame for a peer.

use std::net::SocketAddr;
use std::time::Duration;

use super::ProcessExecutor;
use super::events::ControllerEvent;
use super::shim::Shim;
use super::wakes::HALTED;
use crate::host::containment::status_text;
use crate::run::envelope::{self, Body, CONTROLLER};
use crate::run::inputs::Input;
use crate::run::node_output::{self, NodeOutput};
use crate::run::order::{self, Misdeed};
use crate::run::services::{self, Call};
use crate::systems::daemons::Extent;
use crate::testbed::machines::probe::{NOT_READY, UNHEALTHY};

/// How long a plain node may take to confirm its neighbours, in us, or half of what is left of its time to start. Some never
/// do.
const PLACING_US: u64 = 5_000_000;
/// The text about such a node.
const UNPLACED: &str = "did not reply to topology; with topology_ok the run begins at once";
/// The reports that each life may always write, in bytes ...
const REPORTS_MIN: u64 = 2 << 20;
/// ... and in addition for each request and each second of the plan. A correct node needs a few hundred.
const REPORTS_PER_STEP: u64 = 16 << 10;

impl ProcessExecutor<'_> {
    /// Handles an event.
    pub(super) fn handle(&mut self, event: ControllerEvent) {
        match event {
            ControllerEvent::Output { node, lines } => {
                // The calls behind a reply come before it.
                self.read_remote_calls();
                lines.split_inclusive(|byte| *byte == b'\n').for_each(|line| self.handle_line(node, line));
            }
            // After a kill, an incomplete line is normal.
            ControllerEvent::Torn { node, .. } if self.node_handles[node].is_killed || self.traps.have_killed(node) => {
            }
            // A thread may end its process while another one writes. The exit is judged, not the line.
            ControllerEvent::Torn { line, .. } if is_cut_short(&line) => {}
            ControllerEvent::Torn { node, line } => self.handle_line(node, &line),
            ControllerEvent::Flood { node, bytes } => {
                self.notify(order::Event::Misbehaved { node, misdeed: Misdeed::Flood(bytes) });
            }
            ControllerEvent::Exited { node, status } => {
                // The signal may have been faster than the event about the node's write.
                for fault in self.traps.take_all(node) {
                    self.notify(order::Event::Wrote(fault));
                }
                // An error of its disk may be why it ended.
                self.heed_disks();
                self.finish_logs(node);
                self.disks.of(node).inspect(|disk| disk.end_life());
                if let Some(life) = self.node_handles[node].life.take() {
                    self.apply(Input::Unread { node, requests: life.input.unread_requests() });
                }
                self.node_handles[node].shim = None;
                self.network.down(node);
                // The machine passes a daemon's status on as well as an exit code can.
                let of_daemon = self.node_handles[node].ended_daemon.clone().filter(|_| status.code().is_some());
                let status = of_daemon.as_ref().map_or_else(|| status_text(status), |(_, status)| status.clone());
                self.apply(Input::ExitCause { node, daemon: of_daemon.map(|(daemon, _)| daemon) });
                self.notify(order::Event::Exited { node, status, why: None });
            }
            ControllerEvent::Unplaced { node } => {
                if self.node_handles[node].placing.is_some() && self.troubles.iter().all(|(_, what)| what != UNPLACED) {
                    self.troubles.push((node, UNPLACED.to_owned()));
                }
                self.placed(node);
            }
            ControllerEvent::Stopped { signalled, still } => {
                self.stills.extend(still.map(|still| (signalled.fault, still)));
                self.notify(order::Event::Stopped(signalled));
            }
            ControllerEvent::Continued(signalled) => self.notify(order::Event::Continued(signalled)),
            ControllerEvent::Wrote { fault } => {
                if self.traps.take(fault) {
                    self.notify(order::Event::Wrote(fault));
                }
            }
            ControllerEvent::Responded { node, response } => self.responded(node, response),
            ControllerEvent::Requested { connection, request, reply } => {
                if let Some(socket) = &mut self.socket {
                    socket.waiting.insert(connection, reply);
                }
                self.apply(Input::Request { connection, line: request });
            }
            ControllerEvent::Disconnected(connection) => self.apply(Input::Disconnected { connection }),
            ControllerEvent::Disk => self.heed_disks(),
            ControllerEvent::Woken => self.notify(order::Event::Halted(HALTED)),
            ControllerEvent::Frame(anchor) => self.notify(order::Event::Seen(anchor)),
        }
    }

    /// One line of a node's output.
    fn handle_line(&mut self, node: usize, line: &[u8]) {
        let line = line.trim_ascii();
        if line.is_empty() {
            return;
        }
        let read = envelope::read(line).and_then(|read| envelope::check_source(line, self.setup.plan).map(|()| read));
        let said = match read {
            Err(why) => Err(why),
            Ok((envelope, body)) => match envelope.dest.as_ref() {
                "observer" => node_output::indication(envelope.body, &body).map(|it| Some(NodeOutput::Indication(it))),
                CONTROLLER if body.kind == "reread_ok" => {
                    self.apply(Input::Reread(node));
                    Ok(None)
                }
                CONTROLLER => {
                    // Any other reply after `init_ok` is to `topology`.
                    if self.node_handles[node].is_introduced {
                        self.placed(node)
                    } else {
                        self.introduced(node, &body)
                    }
                    Ok(None)
                }
                dest => match dest.strip_prefix('c').and_then(|number| number.parse().ok()) {
                    Some(client) => Ok(Some(NodeOutput::Answer(node_output::answer(client, envelope.body, &body)))),
                    None if services::NAMES.contains(&dest) => {
                        self.call(node, dest, envelope.body.get());
                        Ok(None)
                    }
                    None => self.pass_on(node, dest, line).map(|()| None),
                },
            },
        };
        if let Some(said) = said.unwrap_or_else(|why| Some(node_output::nonsense(line, why))) {
            let is_reply = matches!(said, NodeOutput::Answer(_));
            if is_reply || self.admit_report(node, line.len() as u64) {
                self.notify(order::Event::Said { node, said });
            }
        }
    }

    /// Counts a line that goes to the history, and ends a node that would fill the disk. Frames and replies don't count: a correct
    /// node repeats frames without limit on a busy machine, and its replies grow with its data.
    fn admit_report(&mut self, node: usize, bytes: u64) -> bool {
        let plan = self.setup.plan;
        let steps = (plan.operations.len() + plan.rules.len()) as u64 + plan.length_us / 1_000_000;
        let (most, before) = (REPORTS_MIN + steps * REPORTS_PER_STEP, self.node_handles[node].reported);
        let reported = before + bytes;
        self.node_handles[node].reported = reported;
        if before <= most && reported > most {
            self.handle(ControllerEvent::Flood { node, bytes: reported });
        }
        reported <= most
    }

    /// The node answered `init`.
    fn introduced(&mut self, node: usize, body: &Body<'_>) {
        if body.kind == "error" {
            let (code, text) = (body.code.unwrap_or(0), body.text.as_deref().unwrap_or("no text"));
            self.notify(order::Event::Refused { node, why: format!("refused init (code {code}: {text})") });
        }
        if [NOT_READY, UNHEALTHY].contains(&&*body.kind) {
            let how = body.text.as_deref().unwrap_or_default().to_owned();
            self.apply(Input::CheckFailed { node, how, is_unhealthy: body.kind == UNHEALTHY });
        }
        if body.kind != "init_ok" {
            return;
        }
        if self.setup.plan.surroundings.strict && body.in_reply_to != Some(1) {
            let why = "sent init_ok without the msg_id of init in in_reply_to".to_owned();
            return self.notify(order::Event::Refused { node, why });
        }
        // What it has done until now belongs to its start.
        self.read_logs(node, Extent::Piece);
        self.node_handles[node].is_introduced = true;
        self.node_handles[node].can_reread = body.observe.iter().flatten().any(|f| f == "reread");
        let listen = body.listen.as_deref().and_then(|listen| listen.parse::<SocketAddr>().ok());
        self.node_handles[node].listen = listen;
        if let Some(listen) = listen.or_else(|| self.open_shim(node)) {
            self.network.target(node, listen);
        }
        self.apply(Input::Offered { node, reports: body.observe.clone().unwrap_or_default() });
        let reports_syncs = body.observe.iter().flatten().any(|f| f == "synced");
        if listen.is_none() && self.place(node) {
            self.node_handles[node].placing = Some(reports_syncs);
        } else {
            self.notify(order::Event::Ready { node, reports_syncs });
        }
    }

    /// Sends a plain node its neighbours. Returns whether a reply is due: a node that handles its messages side by side may
    /// otherwise get the first broadcast before it knows where to send it.
    fn place(&mut self, node: usize) -> bool {
        let plan = self.setup.plan;
        let Some(body) = envelope::topology(plan) else { return false };
        if !self.conductor.has_adapter(node) {
            return false;
        }

        let events = self.sender.clone();
        let used_us = self.clock.now_ns().saturating_sub(self.node_handles[node].begun_ns) / 1_000;
        let left_us = self.setup.init_timeout_us.saturating_sub(used_us);
        let placing = Duration::from_micros(PLACING_US.min(left_us / 2));
        self.node_handles[node].tasks.spawn_local(async move {
            tokio::time::sleep(placing).await;
            // If nobody receives it, the run is over.
            let _ = events.send(ControllerEvent::Unplaced { node }).await;
        });
        self.node_handles[node].send(envelope::line(CONTROLLER, &plan.nodes[node], &body))
    }

    /// The node knows its neighbours, or has had its time.
    fn placed(&mut self, node: usize) {
        if let Some(reports_syncs) = self.node_handles[node].placing.take() {
            self.notify(order::Event::Ready { node, reports_syncs });
        }
    }

    /// A plain node: the harness makes the connections for it.
    fn open_shim(&mut self, node: usize) -> Option<SocketAddr> {
        let plan = self.setup.plan;
        if plan.http {
            let trouble = "did not accept the transport that init offers, and HTTP does not work over stdin and stdout";
            self.troubles.push((node, trouble.to_owned()));
            return None;
        }
        let inbox = self.node_handles[node].life.as_ref()?.input.sender();
        match Shim::open(&self.network, node, plan.nodes.len(), inbox) {
            Ok(shim) => {
                let listen = shim.listen;
                self.node_handles[node].shim = Some(shim);
                Some(listen)
            }
            Err(error) => {
                self.troubles.push((node, format!("did not get a port for its peers: {error}")));
                None
            }
        }
    }

    /// A node sends a request to a service.
    fn call(&mut self, node: usize, dest: &str, body: &str) {
        let Some(service) = services::NAMES.into_iter().find(|name| *name == dest) else { return };
        let (life, body) = (self.node_handles[node].begun_ns, serde_json::from_str(body).unwrap_or_default());
        self.services.call(self.clock.now_ns(), Call { service, node, life, body }, &self.conductor);
    }

    /// Gives nodes the replies of services that are due.
    pub(super) fn serve(&mut self) {
        while let Some(Call { service, node, life, body }) = self.services.reply(self.clock.now_ns()) {
            if self.node_handles[node].begun_ns == life {
                // Unanswered requests will show that a node does not read.
                let _ = self.node_handles[node].send(envelope::line(service, &self.setup.plan.nodes[node], &body));
            }
        }
    }

    /// A frame for a peer on stdout, which only plain nodes may write.
    fn pass_on(&self, node: usize, dest: &str, line: &[u8]) -> Result<(), String> {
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
fn is_cut_short(line: &[u8]) -> bool {
    let is_incomplete = |error: serde_json::Error| error.is_eof();
    line.trim_ascii_start().starts_with(b"{")
        && serde_json::from_slice::<serde::de::IgnoredAny>(line).is_err_and(is_incomplete)
}
