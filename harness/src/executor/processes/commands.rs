//! Carries out the conductor's commands: starts nodes, sends client requests, and injects or heals faults.
//!
//! The event loop calls `execute` for each command. Results, including the evidence that a fault had an effect, go back
//! to the conductor through `report`. That only queues the conductor's next commands, so it never re-enters this file.
//!
//! Nodes are positions in the plan, and `fault` is a fault's id. A node without a served disk uses a directory of the
//! host.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::signal::Signal;
use temblor_workloads::plan::{Aim, Kind, Plan};
use temblor_workloads::reboot::Write;

use super::child::{self, NodePaths};
use super::events::ControllerEvent;
use super::output::PausedNode;
use super::sandbox::Sandbox;
use super::signals::{self, ExpectedState};
use super::writes::Watch;
use super::{Launch, Network, ProcessExecutor, Setup, layers};
use crate::executor::inflict;
use crate::host::terminal::print_run_event;
use crate::run::commands::{Command, Incarnation, OutgoingRequest, Synced};
use crate::run::envelope::{self, CONTROLLER, Extensions, Init, OBSERVE, Transport};
use crate::run::inputs::{Input, Signalled};
use crate::run::requests::large_values::wire_body;
use crate::run::schedule::FrameAnchor;
use crate::testbed::disk::directory::Directory;
use crate::testbed::proxy::Awaited;

impl<'a> ProcessExecutor<'a> {
    /// Asks a node to read the system's replicated log again. If it can't, the request is reported as done at once.
    fn reread(&mut self, node: usize) {
        let body = serde_json::json!({ "type": "reread", "msg_id": 0 });
        let line =
            serde_json::json!({ "src": envelope::CONTROLLER, "dest": self.setup.plan.nodes[node], "body": body });
        if !self.node_handles[node].can_reread || !self.node_handles[node].send(format!("{line}\n").into_bytes()) {
            self.report(Input::Reread(node));
        }
    }

    /// Carries out a command, which has already been recorded.
    pub(super) fn execute(&mut self, command: Command) {
        match command {
            Command::Start { node, .. } if self.suite.has(node) => self.start_server_node(node),
            Command::Start { node, incarnation } => self.start(node, incarnation),
            Command::SendRequest { node, request } => self.send_request(node, request),
            // Process faults.
            Command::CutPower(node) => self.cut_power(node),
            Command::Kill(node) => {
                self.read_last_lines(node);
                self.kill(node);
            }
            Command::Pause { fault, node } => self.signal(fault, node, ExpectedState::Stopped),
            Command::InspectPause { fault } => {
                // Output during a pause shows that the node was not really stopped.
                let bytes_written = self.paused_nodes.get(&fault).map_or(0, PausedNode::bytes_written);
                self.report(Input::PauseInspected { fault, restless: bytes_written });
            }
            Command::Resume { fault, node } => self.signal(fault, node, ExpectedState::Continued),
            // Link faults: begin, heal, or reset connections once. The event reports the fault's hits.
            Command::DisturbLinks { fault, kind, links, aim } => {
                self.network.limit(fault, aim.as_ref().map_or(&[], |aim| &aim.ports));
                self.network.apply(fault, &kind, &links);
            }
            Command::HealLinks { fault, .. } => {
                self.report(Input::LinkHits { fault, impacts: self.network.heal(fault) });
            }
            Command::ResetConnections { fault, links, aim } => {
                self.network.limit(fault, aim.as_ref().map_or(&[], |aim| &aim.ports));
                self.report(Input::LinkHits { fault, impacts: self.network.reset(fault, &links) });
            }
            // Disk and clock faults.
            Command::WriteBack => self.disks.write_back(),
            Command::DamageFiles { fault, node, kind, synced, aim } => {
                self.damage(fault, node, &kind, aim.as_deref(), synced)
            }
            Command::AwaitWrite { fault, node, write, wait_us } => self.await_write(fault, node, write, wait_us),
            Command::AwaitDiskCall { fault, node, kind } => {
                // `register_wait` registers the wait, and returns the node's served disk. `None`: no `Aim` applies.
                if let Some(disk) = self.disks.register_wait(fault, node) {
                    disk.begin(fault, &kind, None);
                }
            }
            Command::DegradeMachine { fault, node, kind, aim } => {
                self.begin_machine_fault(fault, node, &kind, aim.as_deref())
            }
            Command::RestoreMachine { fault, node } => self.end_machine_fault(fault, node),
            Command::CancelWait(fault) => self.stop_waiting(fault),

            // Start or cancel a command, such as a test, on a node's machine.
            Command::OnMachine { job, node, admin } => self.run_on_machine(job, node, admin),
            // Answer the user's script, once all commands are carried out.
            Command::Reply { connection, line } => self.replies.push((connection, line)),
            Command::Call(id, order) => self.order_call(id, order),
            Command::Reread(node) => self.reread(node),
            Command::Probe(nodes) => self.send_probes(&nodes),
            Command::JudgePreview => self.report_owed(),
            Command::StopSenders(nodes) => self.stop_senders(&nodes),
            Command::ShowProgress(text) => print_run_event(&text),

            Command::WatchFrames(anchors) => self.watch_frames(&anchors),
            Command::ExplainMisbehaviour { node, what } => self.note_misbehaviour(node, what),
            Command::ResetLag => self.begin_lag_measurement(),
            Command::MeasureLag => self.report_lag(),
        }
    }

    /// Disconnects a node from its network and its disk. The command to kill it follows.
    fn cut_power(&mut self, node: usize) {
        self.read_last_lines(node);
        self.node_handles[node].power_failures += 1;
        self.network.unplug(node);
        let may_cut_disk = !self.suite.has(node) || self.has_exclusive_folder(node);
        if may_cut_disk && let Some(disk) = self.disks.of(node) {
            disk.cut_power();
        }
    }

    /// Ends a fault's wait for a write or a disk call, and reports whether that came in time.
    fn stop_waiting(&mut self, fault: u32) {
        // If the fault waits on a served disk, this call ends the wait and reports it.
        if self.end_wait_on_disk(fault) {
            return;
        }
        // Without a served disk, a task waits for inotify to report the write, and kills the node itself.
        let has_killed = self.traps.disarm(fault);
        self.report(if has_killed { Input::WriteCaught(fault) } else { Input::WaitCancelled(fault) });
    }

    /// Keeps a note for the user, with a hint if the node's last line of output lacks its newline.
    fn note_misbehaviour(&mut self, node: usize, what: String) {
        let is_unended =
            self.node_handles[node].process.as_ref().is_some_and(|process| process.output.is_unended.get());
        self.misbehaviours.push((node, if is_unended { format!("{what}; {}", envelope::UNENDED) } else { what }));
    }

    /// Damages the files of a node that has just been killed. `synced` has the parts that are durable.
    fn damage(&mut self, fault: u32, node: usize, kind: &Kind, aim: Option<&Aim>, mut synced: Synced) {
        let mut directory = Directory::new(&self.setup.folder.data(&self.setup.plan.nodes[node]));
        let file = aim.and_then(|aim| aim.file.as_deref());
        let mut files = match self.disks.of(node) {
            _ if self.suite.has(node) => self.damage_served_folder(fault, node, kind, file),
            Some(disk) => disk.damage(fault, kind, file),
            None => inflict(kind, &mut directory, &mut synced),
        };
        // A wipe also erases what the node's containers wrote outside its data directory.
        if matches!(kind, Kind::Wipe { .. }) {
            files.extend(layers::wipe(self.setup, node));
        }

        // Copy the disk, if the run's caller asked for its state after this fault.
        self.capture_after(fault, node);
        self.report(Input::FilesDamaged { fault, node, files, synced: synced.bytes });
    }

    /// Reports an input to the conductor, unless the host's disk is full.
    pub(super) fn report(&mut self, input: Input) {
        if self.has_disk_space(Some(&input)) {
            self.conductor.apply(self.clock.now_ns(), input);
        }
    }

    /// Whether the run can go on with this input, or with its timers. A full disk ends it before the system is blamed
    /// for anything.
    pub(super) fn has_disk_space(&mut self, input: Option<&Input>) -> bool {
        if self.free_space.error().is_some() {
            return false;
        }

        match input {
            // A full disk could have caused these inputs, so check right now instead of periodically.
            Some(
                Input::ExitCause { .. }
                | Input::DaemonExited { .. }
                | Input::ForbiddenLine { .. }
                | Input::CommandEnded { .. },
            ) => {
                self.free_space.check();
                // Look for "no space" errors in the logs too. On a served disk, such an error is an injected fault.
                if (0..self.node_handles.len()).all(|node| self.disks.of(node).is_none()) {
                    self.free_space.check_logs();
                }
            }
            _ => self.free_space.poll(),
        }

        if self.free_space.error().is_some() && !self.conductor.is_over() {
            self.conductor.apply(self.clock.now_ns(), Input::HostFailed("the host's disk is full".to_owned()));
        }
        self.free_space.error().is_none()
    }

    /// How to launch the version of the system that a node has now, which changes with an upgrade.
    pub(super) fn launch_of(&self, node: usize) -> &'a Launch {
        self.setup.launch.of_version(self.conductor.nodes()[node].is_upgraded)
    }

    /// Starts the process of a node, with its existing data directory, and sends it `init`.
    fn start(&mut self, node: usize, incarnation: Incarnation) {
        // If the run's caller asked for copies of this node's disk, they may begin or end at this start.
        self.advance_capture(Some(node));
        // The node of a launcher's server runs already.
        if !self.launched.unannounced.remove(&node)
            && let Err(error) = self.start_process(node)
        {
            return self.report(Input::NotStarted { node, why: format!("{}: {error}", self.launch_of(node)) });
        }

        // The start is in the history before the node gets `init`.
        self.report(Input::Started(node));
        // Record that the node's logs begin here. `Some` would record how they have ended.
        self.record_log_boundary(node, None);
        self.conductor.flush();
        // The queue of a new process is empty, so this can't fail.
        let _ = self.node_handles[node].send(init_line(self.setup, &self.network, node, incarnation));
    }

    /// Starts the process of a node, and opens its logs.
    pub(super) fn start_process(&mut self, node: usize) -> std::io::Result<()> {
        // Open the logs before the start, or a daemon's first lines would count as old ones.
        let logs = self.open_logs(node);
        let node_log_offsets = super::logs::lengths(&logs);

        let process = self.spawn(node, self.launch_of(node))?;
        // temblor may run in a PID namespace. Keep the pid that is valid outside it.
        let pid = crate::host::containment::outer_pid(process.pid).unwrap_or(process.pid);
        let handle = &mut self.node_handles[node];
        handle.begin(process, pid.as_raw(), self.clock.now_ns());
        handle.logs = logs;
        handle.node_log_offsets = node_log_offsets;
        Ok(())
    }

    /// Spawns the process of a node, in namespaces of its own if the run uses them.
    fn spawn(&self, node: usize, launch: &Launch) -> std::io::Result<child::NodeProcess> {
        let Setup { folder, plan, .. } = *self.setup;
        let name = &plan.nodes[node];
        let paths = NodePaths { node, data: folder.data(name), stderr: folder.stderr(name) };

        let view = self.launched.with_servers(self.conductor.nodes().members());
        let sandbox = Sandbox::prepare(&self.network, &self.disks, self.setup, launch, &view, node)?;
        let power_failures = self.node_handles[node].power_failures;
        let sandbox =
            sandbox.map(|sandbox| sandbox.with_clock(self.clocks.of(node)).after_power_failures(power_failures));
        child::NodeProcess::start(launch, &paths, sandbox, self.sender.clone())
    }

    /// Sends a client's request to a node.
    fn send_request(&mut self, node: usize, request: OutgoingRequest) {
        // The network labels the remote calls that follow with the type of this request.
        if let Network::Packets(network) = &self.network {
            network.begin_operation(request.asked.f());
        }

        let OutgoingRequest { client, msg_id, .. } = request;
        let line = request_line(self.setup.plan, node, request);
        if !self.node_handles[node]
            .process
            .as_ref()
            .is_some_and(|process| process.input.send_request(client, msg_id, line))
        {
            self.report(Input::Unsent { client, why: "the node does not read its input" });
        }
    }

    /// Begins a lasting fault of a node's disk or clock.
    fn begin_machine_fault(&mut self, fault: u32, node: usize, kind: &Kind, aim: Option<&Aim>) {
        if kind.needs_disk()
            && let Some(disk) = self.disks.of(node)
        {
            disk.begin(fault, kind, aim.and_then(|aim| aim.at.as_ref()));
        }
        self.clocks.begin(fault, node, kind);
    }

    /// Ends a lasting fault of a node's disk or clock, and reports its effects.
    fn end_machine_fault(&mut self, fault: u32, node: usize) {
        if let Some(restored) = self.clocks.end(fault, node) {
            return self.report(restored);
        }

        // First pass on what the disks have seen, such as the first call that this fault made fail.
        self.report_disk_notices();
        let evidence = self.disks.of(node).and_then(|disk| disk.end(fault));
        let has_hit = evidence.is_some();
        self.report(Input::MachineRestored { fault, evidence: evidence.unwrap_or_default(), has_hit });
    }

    /// Sends SIGKILL to a node, if it is running. Its exit arrives later as an event.
    pub(super) fn kill(&mut self, node: usize) {
        if self.suite.has(node) {
            return self.kill_server_node(node);
        }
        let node_handle = &mut self.node_handles[node];
        if let Some(process) = &node_handle.process {
            node_handle.is_killed = true;
            // The exit status shows whether a process had just ended by itself.
            let _ = signals::send(process.pid, Signal::SIGKILL);
            // A process that is blocked in a call of a served disk can't die until that call is released.
            self.disks.release(node, process.pid);
        }
    }

    /// Sends SIGSTOP or SIGCONT, and begins to check the effect.
    fn signal(&mut self, fault: u32, node: usize, change: ExpectedState) {
        if self.suite.has(node) {
            return self.signal_server_node(fault, node, change);
        }
        let Some(process) = self.node_handles[node].process.as_ref() else { return };
        let pid = process.pid;
        let output = Rc::clone(&process.output);
        // A pause that ends reports how much the node wrote during it.
        let bytes_written = self.paused_nodes.remove(&fault).as_ref().map_or(0, PausedNode::bytes_written);

        let signal = match change {
            ExpectedState::Stopped => Signal::SIGSTOP,
            ExpectedState::Continued => Signal::SIGCONT,
        };
        let clock = self.clock;
        let events = self.sender.clone();
        let sent_ns = clock.now_ns();
        let sent = signals::send(pid, signal).is_ok();

        // Wait in the background until the kernel confirms the change, and report that as an event.
        tokio::task::spawn_local(async move {
            let seen = sent && signals::await_state(pid, change).await;
            let after_ns = clock.now_ns() - sent_ns;
            // Stopping a relay, such as `docker` or `ssh`, does not stop the service behind it.
            let relay = if seen && change == ExpectedState::Stopped { signals::relay_program(pid) } else { None };
            let signalled = Signalled { fault, seen, after_ns, restless: bytes_written, relay };
            let event = match change {
                ExpectedState::Stopped => {
                    ControllerEvent::Stopped { signalled, paused: seen.then(|| PausedNode::begin(output)) }
                }
                ExpectedState::Continued => ControllerEvent::Continued(signalled),
            };
            // There is no receiver after the end of the run.
            let _ = events.send(event).await;
        });
    }

    /// Arranges to kill a node at its next write. A served disk sees the write itself; otherwise inotify reports it.
    fn await_write(&mut self, fault: u32, node: usize, write: Write, wait_us: u64) {
        if let Some(disk) = self.disks.register_wait(fault, node) {
            return disk.await_write(fault, write);
        }

        let name = &self.setup.plan.nodes[node];
        let Some(process) = &self.node_handles[node].process else { return };
        match Watch::begin(&self.setup.folder.data(name), write) {
            Ok(watch) => {
                self.traps.set(fault, node, process.pid, watch, Duration::from_micros(wait_us), self.sender.clone())
            }
            Err(error) => self
                .failure_notes
                .push(format!("fault #{fault} could not wait for a write of {name}: inotify: {error}")),
        }
    }

    /// Asks the network to report these frames, each of which triggers an entry of the plan.
    fn watch_frames(&self, anchors: &[FrameAnchor]) {
        for (at, anchor) in anchors.iter().enumerate() {
            let events = self.sender.clone();
            let seen = move || {
                // There is no receiver after the end of the run.
                tokio::task::spawn_local(async move { drop(events.send(ControllerEvent::Frame(at)).await) });
            };
            let awaited = Awaited { from: anchor.from, to: anchor.to, key: &anchor.key, nth: anchor.nth };
            self.network.watch(awaited, seen);
        }
    }
}

/// The `init` message for a node: Maelstrom's fields, and temblor's extensions unless the plan forbids them.
pub(super) fn init_line(setup: &Setup<'_>, network: &Network, node: usize, incarnation: Incarnation) -> Vec<u8> {
    let plan = setup.plan;
    let peers = (0..plan.nodes.len()).filter(|peer| *peer != node);
    let peers = peers.map(|peer| (plan.nodes[peer].as_str(), network.address(node, peer).to_string()));
    let listen = network.listen(node).to_string();
    let extensions = Extensions {
        incarnation: incarnation.number,
        seed: incarnation.seed,
        observe: OBSERVE,
        transport: Transport {
            listen: &listen,
            peers: peers.collect::<BTreeMap<_, _>>(),
            framing: plan.http.then_some("http"),
        },
    };

    // A node that temblor has added to run tests on is no member of the cluster.
    let mut node_ids = plan.nodes.clone();
    if let Some(real) = &setup.launch.real {
        node_ids.retain(|name| !real.is_added(name));
    }
    let init = Init {
        r#type: "init",
        msg_id: 1,
        node_id: &plan.nodes[node],
        node_ids: &node_ids,
        extensions: (!plan.maelstrom).then_some(extensions),
    };
    envelope::line(CONTROLLER, &plan.nodes[node], &init)
}

/// The message with a client's request, as a line of JSON.
pub(super) fn request_line(
    plan: &Plan,
    node: usize,
    OutgoingRequest { client, msg_id, asked }: OutgoingRequest,
) -> Vec<u8> {
    let name = serde_json::json!(plan.nodes[node]);
    let body = wire_body(asked, plan, msg_id);
    format!("{{\"src\":\"c{client}\",\"dest\":{name},\"body\":{body}}}\n").into_bytes()
}
