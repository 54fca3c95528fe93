//! Carries out the conductor's orders on this machine.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::signal::Signal;

use temblor_workloads::plan::{Aim, Kind, Plan};
use temblor_workloads::reboot::Write;

use super::child::{self, LifeSetup};
use super::events::ControllerEvent;
use super::output::Still;
use super::processor::crowded_ns;
use super::sandbox::Sandbox;
use super::signals::{self, ExpectedState};
use super::writes::Watch;
use super::{Launch, Network, ProcessExecutor, Setup, Waits};
use crate::executor::inflict;
use crate::host::terminal::news;
use crate::run::commands::Command;
use crate::run::envelope::{self, CONTROLLER, Extensions, Init, OBSERVE, Transport};
use crate::run::inputs::Input;
use crate::run::order::{self, Lateness, Life, Order, OutgoingRequest, Signalled};
use crate::run::requests::large_values::wire_body;
use crate::run::schedule::FrameAnchor;
use crate::systems::daemons::Extent;
use crate::testbed::disk::directory::Directory;
use crate::testbed::machines::control::JobId;
use crate::testbed::proxy::Awaited;

/// The shortest delay that a history records, in ns.
const DELAY_MIN_NS: u64 = 10_000_000;

impl<'a> ProcessExecutor<'a> {
    /// Carries out a command, which has already been recorded.
    pub(super) fn obey(&mut self, command: Command) {
        match command {
            Command::Order(order, aim) => self.carry_out(order, aim.as_deref()),
            Command::Job { job, node, admin } => self.administer(job, node, admin),
            Command::Reply { connection, line } => self.replies.push((connection, line)),
            Command::Call(id, order) => self.order_call(id, order),
            Command::Reread(node) => self.reread(node),
            Command::News(text) => news(&text),
        }
    }

    fn reread(&mut self, node: usize) {
        let body = serde_json::json!({ "type": "reread", "msg_id": 0 });
        let line =
            serde_json::json!({ "src": envelope::CONTROLLER, "dest": self.setup.plan.nodes[node], "body": body });
        if !self.node_handles[node].can_reread || !self.node_handles[node].send(format!("{line}\n").into_bytes()) {
            self.apply(Input::Reread(node));
        }
    }

    fn carry_out(&mut self, order: Order, aim: Option<&Aim>) {
        let ports = aim.map_or(&[][..], |aim| &aim.ports);
        match order {
            Order::Start { node, life } => self.start(node, life),
            Order::Ask { node, request } => self.ask(node, request),
            Order::CutPower(node) => {
                self.read_last_lines(node);
                self.node_handles[node].boots += 1;
                self.network.unplug(node);
                self.disks.of(node).inspect(|disk| disk.cut_power());
            }
            Order::WriteBack => self.disks.write_back(),
            Order::Kill(node) => {
                self.read_last_lines(node);
                self.kill(node);
            }
            Order::Stop { fault, node } => self.signal(fault, node, ExpectedState::Stopped),
            Order::Inspect { fault } => {
                let restless = self.stills.get(&fault).map_or(0, Still::restless);
                self.notify(order::Event::Inspected { fault, restless });
            }
            Order::Continue { fault, node } => self.signal(fault, node, ExpectedState::Continued),
            Order::Disturb { fault, kind, links } => {
                self.network.limit(fault, ports);
                self.network.apply(fault, &kind, &links);
            }
            Order::Calm { fault, .. } => {
                let bites = self.network.lift(fault);
                self.notify(order::Event::Bitten { fault, bites });
            }
            Order::Reset { fault, links } => {
                self.network.limit(fault, ports);
                let bites = self.network.reset(fault, &links);
                self.notify(order::Event::Bitten { fault, bites });
            }
            Order::Damage { fault, node, kind, synced } => self.damage(fault, node, &kind, aim, synced),
            Order::AwaitWrite { fault, node, write, wait_us } => self.await_write(fault, node, write, wait_us),
            Order::AwaitIo { fault, node, kind } => {
                _ = self.disks.awaiting(fault, node).inspect(|disk| disk.begin(fault, &kind, None))
            }
            Order::Degrade { fault, node, kind } => self.degrade(fault, node, &kind, aim),
            Order::Restore { fault, node } => self.restore(fault, node),
            Order::Forget(fault) if self.end_wait_on_disk(fault) => {}
            Order::Forget(fault) => {
                let has_sprung = self.traps.take(fault);
                let event = if has_sprung { order::Event::Wrote(fault) } else { order::Event::Forgotten(fault) };
                self.notify(event);
            }
            Order::Administer { fault, node, admin } => self.administer(JobId::Fault(fault), node, admin),
            Order::LookOut(anchors) => self.sniff(&anchors),
            Order::Explain { node, what } => {
                let is_unended = self.node_handles[node].life.as_ref().is_some_and(|life| life.output.is_unended.get());
                self.troubles.push((node, if is_unended { format!("{what}; {}", envelope::UNENDED) } else { what }));
            }
            Order::Watch if self.recording.is_hasty => {}
            Order::Watch => {
                self.report_delay(self.lag_monitor.worst_ns(), self.waits.longest_since_ns());
                self.lag_monitor.reset();
                let lives = self.node_handles.iter().filter_map(|node_handle| node_handle.life.as_ref());
                self.waits = Waits::of(lives.map(|life| life.pid));
                self.crowded_ns = crowded_ns();
            }
            Order::Weigh => self.weigh(),
        }
    }

    fn damage(&mut self, fault: u32, node: usize, kind: &Kind, aim: Option<&Aim>, mut synced: order::Synced) {
        let mut directory = Directory::new(&self.setup.folder.data(&self.setup.plan.nodes[node]));
        let mut files = match self.disks.of(node) {
            Some(disk) => disk.damage(fault, kind, aim.and_then(|aim| aim.file.as_deref())),
            None => inflict(kind, &mut directory, &mut synced),
        };
        if matches!(kind, Kind::Wipe { .. }) {
            files.extend(self.wipe_layers(node));
        }
        self.capture_after(fault, node);
        self.notify(order::Event::Damaged { fault, node, files, synced: synced.bytes });
    }

    /// Tells the conductor how late the harness and the nodes were.
    fn weigh(&mut self) {
        self.read_all_logs(Extent::Lines);
        self.quote_errors();
        if self.recording.is_hasty {
            // What such a run misses is tried again with patience.
            return self.notify(order::Event::Weighed(Lateness::default()));
        }
        let (harness_ns, node_ns) = (self.lag_monitor.worst_ns(), self.waits.longest_since_ns());
        self.report_delay(harness_ns, node_ns);
        // A small crowd is normal, so half of the time counts.
        let crowd_ns = crowded_ns().saturating_sub(self.crowded_ns) / 2;
        self.notify(order::Event::Weighed(Lateness { harness_ns, node_ns, crowd_ns }));
    }

    /// Tells the conductor of a delay that an idle machine would not have. A node's waits add up, so only a tenth of its time counts.
    fn report_delay(&mut self, harness_ns: u64, node_ns: u64) {
        let delay_ns = if node_ns >= self.waits.span_ns() / 10 { harness_ns.max(node_ns) } else { harness_ns };
        if delay_ns >= DELAY_MIN_NS {
            self.apply(Input::Delayed(delay_ns));
        }
    }

    pub(super) fn notify(&mut self, event: order::Event) {
        self.apply(Input::Event(event));
    }

    pub(super) fn apply(&mut self, input: Input) {
        if self.has_disk_space(Some(&input)) {
            self.conductor.apply(self.clock.now_ns(), input);
        }
    }

    /// Whether the run can go on with this input, or with its timers. A full disk ends it before the system is blamed for anything.
    pub(super) fn has_disk_space(&mut self, input: Option<&Input>) -> bool {
        if self.free_space.error().is_some() {
            return false;
        }
        match input {
            Some(
                Input::ExitCause { .. }
                | Input::DaemonExited { .. }
                | Input::ForbiddenLine { .. }
                | Input::JobEnded { .. },
            ) => {
                self.free_space.check();
                // On a disk that temblor serves, that error is an injected fault.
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

    /// The version that a node has.
    pub(super) fn launch_of(&self, node: usize) -> &'a Launch {
        self.setup.launch.of_version(self.conductor.is_upgraded(node))
    }

    /// Starts the process of a node, with its existing data directory, and introduces it.
    fn start(&mut self, node: usize, life: Life) {
        self.advance_capture(Some(node));
        let (folder, plan) = (self.setup.folder, self.setup.plan);
        let name = &plan.nodes[node];
        let place = LifeSetup { node, data: folder.data(name), stderr: folder.stderr(name) };
        // Before the start, or a daemon's first lines would count as old ones.
        let (launch, logs) = (self.launch_of(node), self.open_logs(node));
        let life_starts = super::logs::lengths(&logs);
        let sandbox = Sandbox::prepare(&self.network, &self.disks, self.setup, (launch, self.conductor.view()), node);
        let sandbox = sandbox.map(|sandbox| {
            sandbox.map(|sandbox| sandbox.with_clock(self.clocks.of(node)).after(self.node_handles[node].boots))
        });
        match sandbox.and_then(|sandbox| child::NodeProcess::start(launch, &place, sandbox, self.sender.clone())) {
            Ok(process) => {
                // The pid outside, which is different in a PID namespace.
                let pid = crate::host::containment::outer_pid(process.pid).unwrap_or(process.pid);
                self.node_handles[node].begin(process, pid.as_raw(), self.clock.now_ns());
                self.node_handles[node].logs = logs;
                self.node_handles[node].life_starts = life_starts;
                self.notify(order::Event::Started(node));
                self.mark_logs(node, None);
                self.conductor.flush();
                // The queue of a new process is empty.
                let _ = self.node_handles[node].send(introduction(self.setup, &self.network, node, life));
            }
            Err(error) => {
                self.notify(order::Event::NotStarted { node, why: format!("{launch}: {error}") });
            }
        }
    }

    fn ask(&mut self, node: usize, request: OutgoingRequest) {
        if let Network::Packets(network) = &self.network {
            network.begin_operation(request.asked.f());
        }
        let OutgoingRequest { client, msg_id, .. } = request;
        let line = request_line(self.setup.plan, node, request);
        if !self.node_handles[node].life.as_ref().is_some_and(|life| life.input.send_request(client, msg_id, line)) {
            self.notify(order::Event::Unsent { client, why: "the node does not read its input" });
        }
    }

    fn degrade(&mut self, fault: u32, node: usize, kind: &Kind, aim: Option<&Aim>) {
        if kind.needs_disk() {
            self.disks.of(node).inspect(|disk| disk.begin(fault, kind, aim.and_then(|aim| aim.at.as_ref())));
        }
        self.clocks.begin(fault, node, kind);
    }

    fn restore(&mut self, fault: u32, node: usize) {
        if let Some(restored) = self.clocks.end(fault, node) {
            return self.notify(restored);
        }
        self.heed_disks();
        let evidence = self.disks.of(node).and_then(|disk| disk.end(fault));
        let has_bitten = evidence.is_some();
        self.notify(order::Event::Restored { fault, evidence: evidence.unwrap_or_default(), has_bitten });
    }

    pub(super) fn kill(&mut self, node: usize) {
        let node_handle = &mut self.node_handles[node];
        if let Some(life) = &node_handle.life {
            node_handle.is_killed = true;
            // The exit status shows whether a process had just ended by itself.
            let _ = signals::send(life.pid, Signal::SIGKILL);
            self.disks.release(node, life.pid);
        }
    }

    /// Sends SIGSTOP or SIGCONT, and begins to check the effect.
    fn signal(&mut self, fault: u32, node: usize, change: ExpectedState) {
        let Some(life) = self.node_handles[node].life.as_ref() else { return };
        let (pid, output) = (life.pid, Rc::clone(&life.output));
        let restless = self.stills.remove(&fault).as_ref().map_or(0, Still::restless);
        let signal = match change {
            ExpectedState::Stopped => Signal::SIGSTOP,
            ExpectedState::Continued => Signal::SIGCONT,
        };
        let (clock, events) = (self.clock, self.sender.clone());
        let sent_ns = clock.now_ns();
        let sent = signals::send(pid, signal).is_ok();
        tokio::task::spawn_local(async move {
            let seen = sent && signals::seen(pid, change).await;
            let after_ns = clock.now_ns() - sent_ns;
            let relay = if seen && change == ExpectedState::Stopped { signals::relay(pid) } else { None };
            let signalled = Signalled { fault, seen, after_ns, restless, relay };
            let event = match change {
                ExpectedState::Stopped => {
                    ControllerEvent::Stopped { signalled, still: seen.then(|| Still::begin(output)) }
                }
                ExpectedState::Continued => ControllerEvent::Continued(signalled),
            };
            // There is no receiver after the end of the run.
            let _ = events.send(event).await;
        });
    }

    fn await_write(&mut self, fault: u32, node: usize, write: Write, wait_us: u64) {
        if let Some(disk) = self.disks.awaiting(fault, node) {
            return disk.await_write(fault, write);
        }
        let name = &self.setup.plan.nodes[node];
        let Some(life) = &self.node_handles[node].life else { return };
        match Watch::begin(&self.setup.folder.data(name), write) {
            Ok(watch) => {
                self.traps.set(fault, node, life.pid, watch, Duration::from_micros(wait_us), self.sender.clone())
            }
            Err(error) => {
                self.refusals.push(format!("fault #{fault} could not wait for a write of {name}: inotify: {error}"))
            }
        }
    }

    fn sniff(&self, anchors: &[FrameAnchor]) {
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

/// The line with `init`.
pub(super) fn introduction(setup: &Setup<'_>, network: &Network, node: usize, life: Life) -> Vec<u8> {
    let plan = setup.plan;
    let peers = (0..plan.nodes.len()).filter(|peer| *peer != node);
    let address = |peer: usize| (plan.nodes[peer].as_str(), network.address(node, peer).to_string());
    let listen = network.listen(node).to_string();
    let extensions = Extensions {
        incarnation: life.incarnation,
        seed: life.seed,
        observe: OBSERVE,
        transport: Transport {
            listen: &listen,
            peers: peers.map(address).collect::<BTreeMap<_, _>>(),
            framing: plan.http.then_some("http"),
        },
    };
    let is_added = |name: &&String| setup.launch.real.as_ref().is_some_and(|real| real.is_added(name));
    let node_ids = Vec::from_iter(plan.nodes.iter().filter(|name| !is_added(name)).cloned());
    let init = Init {
        r#type: "init",
        msg_id: 1,
        node_id: &plan.nodes[node],
        node_ids: &node_ids,
        extensions: (!plan.maelstrom).then_some(extensions),
    };
    envelope::line(CONTROLLER, &plan.nodes[node], &init)
}

/// The line with a request.
pub(super) fn request_line(
    plan: &Plan,
    node: usize,
    OutgoingRequest { client, msg_id, asked }: OutgoingRequest,
) -> Vec<u8> {
    let (name, body) = (serde_json::json!(plan.nodes[node]), wire_body(asked, plan, msg_id));
    format!("{{\"src\":\"c{client}\",\"dest\":{name},\"body\":{body}}}\n").into_bytes()
}
