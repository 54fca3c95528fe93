//! Nodes in virtual time: how they start and end, how they handle an input, and how their output takes effect.
//!
//! In one step, a node takes an input and returns its outputs. Faults can strike within a step: a `Trap` kills the
//! node if the step has written to its files, and the plan can interrupt the step after some of its outputs.
//!
//! `report` passes an event to the conductor, and `execute_commands` carries out its reaction. That may re-enter
//! this file through `start`, `kill`, `resume` or `deliver`, so a node may be down or restarted afterwards.
//!
//! These methods use the `cluster`, which runs the nodes, each node's state in `node_handles`, and the event `queue`.

use std::collections::BTreeMap;

use temblor_checkers::status::ProcessStatus;
use temblor_node::journal::Files;
use temblor_workloads::chance::mix;
use temblor_workloads::reboot::Write;

use super::cluster::{Cluster, Emitted, NodeExit, NodeInput, PeerFrame, Reaction};
use super::world::{Event, World};
use crate::run::commands::Incarnation;
use crate::run::inputs::{Input, Misdeed};
use crate::run::schedule::ScheduleEntry;
use crate::run::services::Call;

/// The shortest time from an input to the next wake-up, in ns, so that a node can't stop time.
const LOOKAHEAD_NS: u64 = 1_000_000;
/// The most inputs within a virtual millisecond, if each one caused the next without other nodes.
const SPIN_MAX: u64 = 10_000;
/// How long a service takes to reply, in ns.
const SERVICE_NS: u64 = 500_000;

impl<C: Cluster> World<'_, C> {
    /// Starts the next incarnation of a node.
    pub(super) fn start(&mut self, node: usize, incarnation: Incarnation) {
        let node_handle = &mut self.node_handles[node];
        node_handle.is_up = true;
        node_handle.is_paused = false;
        node_handle.is_interrupted = false;
        node_handle.incarnation = incarnation.number;
        self.record_event_for_search(node, "start");
        self.report(Input::Started(node));

        let reaction = self.cluster.start(node, incarnation, self.now_ns);
        let is_ready = reaction.end.is_none();
        self.apply_reaction(node, reaction);
        if is_ready {
            // Pass on which kinds of events the node offers to report. If it reports its syncs, only the data that they
            // cover counts as durable.
            let reports = self.cluster.offers(node).to_vec();
            self.conductor.apply(self.now_ns, Input::Offered { node, reports });
            let reports_syncs = self.cluster.reports_syncs(node);
            self.report(Input::Ready { node, reports_syncs });
        }
    }

    /// Kills a node, if it is running.
    pub(super) fn kill(&mut self, node: usize) {
        if self.node_handles[node].is_up {
            self.cluster.kill(node);
            self.mark_exited(node, ProcessStatus::KILLED, None);
        }
    }

    /// Records an event of a node, if a search is looking for new sequences of events.
    fn record_event_for_search(&mut self, node: usize, kind: &str) {
        if let Some(sequences) = &mut self.sequences {
            sequences.record_event(self.now_ns, node, kind);
        }
    }

    /// Marks a node as down, drops all that was pending for it, and reports its exit.
    fn mark_exited(&mut self, node: usize, status: ProcessStatus, why: Option<String>) {
        let node_handle = &mut self.node_handles[node];
        node_handle.is_up = false;
        node_handle.wake = None;
        node_handle.pending_output = None;
        node_handle.inbox.clear();
        self.record_event_for_search(node, "crash");
        self.traps.retain(|trap| trap.node != node);
        self.report(Input::Exited { node, status, why });
    }

    /// Handles a node that exited or must be ended.
    fn handle_exit(&mut self, node: usize, end: NodeExit) {
        let misdeed = match end {
            NodeExit::Exited { status, why } => {
                self.mark_exited(node, status, Some(why));
                // The conductor may ask for details of the exit, so the cluster only forgets the node afterwards.
                self.execute_commands();
                if !self.node_handles[node].is_up {
                    self.cluster.kill(node);
                }
                return;
            }
            NodeExit::NotStarted(why) => {
                self.node_handles[node].is_up = false;
                return self.report(Input::NotStarted { node, why });
            }
            NodeExit::Silent(reason) => Misdeed::Silent(reason),
            NodeExit::Flood { bytes } => Misdeed::Flood(bytes),
            NodeExit::Clockless => {
                self.is_clockless = true;
                Misdeed::Breach("did not accept the virtual clock that init offers".to_owned())
            }
            NodeExit::Breach(reason) => Misdeed::Breach(reason),
        };

        // The conductor reacts by killing the node.
        self.report(Input::Misbehaved { node, misdeed });
        self.execute_commands();
    }

    /// Continues a node, with its remaining output and the inputs that arrived in the meantime.
    pub(super) fn resume(&mut self, node: usize) {
        if let Some(reaction) = self.node_handles[node].pending_output.take() {
            self.apply_reaction(node, reaction);
        }
        while !(self.node_handles[node].is_paused || self.node_handles[node].is_interrupted)
            && self.node_handles[node].is_up
            && let Some(input) = self.node_handles[node].inbox.pop_front()
        {
            self.step_node(node, input);
        }
    }

    /// Handles an event from the event queue.
    pub(super) fn handle_event(&mut self, event: Event<C::Body>) {
        match event {
            Event::Arrival(frame, progress) => {
                // `arrived` traces the frame, and returns
                // false if the receiver is down or the connection was reset.
                if self.network.arrived(self.now_ns, &frame, progress, self.node_handles[frame.to].is_up) {
                    self.deliver(frame.to, NodeInput::Frame(frame));
                }
            }
            // A frame from a node to itself. `count_self_input` needs the chain of inputs that it continues.
            Event::Loopback(returned, chain) => {
                self.input_chains.next = Some(chain);
                let (frame, progress) = *returned;
                self.handle_event(Event::Arrival(frame, progress));
                self.input_chains.next = None;
            }
            Event::Served(node, incarnation, service, reply) => {
                if u64::from(self.node_handles[node].incarnation) == incarnation {
                    self.deliver(node, NodeInput::Served(service, reply));
                }
            }
            // A wake-up is obsolete if the node has restarted, or has asked for another time since.
            Event::Wake(node, incarnation) => {
                let node_handle = &mut self.node_handles[node];
                if node_handle.incarnation == incarnation && node_handle.wake.is_some_and(|wake| wake <= self.now_ns) {
                    node_handle.wake = None;
                    self.deliver(node, NodeInput::Wake);
                }
            }
        }
    }

    /// Passes an input to a node, or keeps it while the node is stopped or in the middle of a step. Inputs for a
    /// crashed node are lost.
    pub(super) fn deliver(&mut self, node: usize, input: NodeInput<C::Body>) {
        match &mut self.node_handles[node] {
            node_handle if !node_handle.is_up => {}
            node_handle if node_handle.is_paused || node_handle.is_interrupted => node_handle.inbox.push_back(input),
            _ => self.step_node(node, input),
        }
    }

    /// Runs one step of a node.
    fn step_node(&mut self, node: usize, input: NodeInput<C::Body>) {
        self.inputs += 1;
        if let (Some(sequences), NodeInput::Frame(frame)) = (&mut self.sequences, &input) {
            sequences.received(self.now_ns, node, &frame.key, C::text(&frame.body));
        }
        let is_spinning = self.count_self_input(node);

        // A trap detects a write by comparing the files before and after the step.
        let is_trapped = self.traps.iter().any(|trap| trap.node == node);
        let before = if is_trapped { self.cluster.files(node).unwrap_or_default() } else { Files::new() };
        let reaction = self.cluster.input(node, self.now_ns, input);
        // The plan addresses a step by the number of inputs that its node has taken.
        self.node_handles[node].input_count += 1;

        // The entries of the plan that interrupt this step, each as (outputs before it, delay in ns, entry).
        let step = Input::NodeStep { node, count: self.node_handles[node].input_count };
        let interruptions = self.conductor.apply(self.now_ns, step).interruptions;
        let triggered =
            if is_trapped && reaction.end.is_none() { self.triggered_traps(node, &before) } else { Vec::new() };
        if !triggered.is_empty() {
            // The node dies before any output of this step leaves, so its reports of syncs don't count either.
            self.fire_traps(triggered);
            for (_, delay_ns, entry) in interruptions {
                self.conductor.apply(self.now_ns, Input::ScheduleInterruption { delay_ns, due: entry });
            }
        } else if interruptions.is_empty() {
            self.apply_reaction(node, reaction);
        } else {
            self.apply_interrupted_reaction(node, reaction, interruptions);
        }

        if is_spinning && self.node_handles[node].is_up {
            let reason = format!("loops: it caused more than {SPIN_MAX} inputs within one virtual millisecond");
            self.handle_exit(node, NodeExit::Breach(reason));
        }
    }

    /// Counts a node's next input towards its chain, a series of inputs in which each caused the next through a frame
    /// to the node itself. Returns whether the chain has got too long within this millisecond.
    fn count_self_input(&mut self, node: usize) -> bool {
        // An input from outside begins a new chain.
        let Some(chain) = self.input_chains.next.take() else {
            self.input_chains.count += 1;
            self.input_chains.current = self.input_chains.count;
            return false;
        };
        self.input_chains.current = chain;

        let now_ms = self.now_ns / 1_000_000;
        let loopbacks = &mut self.node_handles[node].loopbacks;
        if loopbacks.millisecond != now_ms {
            loopbacks.millisecond = now_ms;
            loopbacks.by_chain = BTreeMap::new();
        }
        let inputs = loopbacks.by_chain.entry(chain).or_default();
        *inputs += 1;
        *inputs > SPIN_MAX
    }

    /// Kills a node for the faults that waited for its write.
    fn fire_traps(&mut self, triggered: Vec<u32>) {
        self.traps.retain(|trap| !triggered.contains(&trap.fault));
        for fault in triggered {
            self.report(Input::WriteCaught(fault));
        }
        self.execute_commands();
    }

    /// The faults that waited for the writes of an input. If there are any, this restores the files that the input
    /// rewrote or deleted, because a crash in the middle of the input comes before that. Appended data stays.
    fn triggered_traps(&mut self, node: usize, before: &Files) -> Vec<u32> {
        let Ok(after) = self.cluster.files(node) else { return Vec::new() };
        let traps = self.traps.iter().filter(|trap| trap.node == node && has_written(trap.write, before, &after));
        let triggered: Vec<u32> = traps.map(|trap| trap.fault).collect();
        if triggered.is_empty() {
            return triggered;
        }

        for (file, bytes) in before {
            let is_kept = after.get(file).is_some_and(|now| now.starts_with(bytes));
            if !is_kept {
                // A simulated node ignores this for a file that it deleted before its last sync. On an error, the file
                // also stays as the input left it.
                let _ = self.cluster.replace(node, file, bytes);
            }
        }
        triggered
    }

    /// Applies a node's reaction: its outputs (`said`) in order, then its wake-up and its exit.
    fn apply_reaction(&mut self, node: usize, reaction: Reaction<C::Body>) {
        for output in reaction.said {
            self.emit(node, output);
        }

        // Queue the wake-up that the node asks for, unless it is queued already.
        let wake = reaction.wake.map(|wake| wake.max(self.now_ns + LOOKAHEAD_NS));
        let node_handle = &mut self.node_handles[node];
        if wake != node_handle.wake
            && let Some(at_ns) = wake
        {
            // The seed decides the order of simultaneous events.
            let tie_break = mix(self.plan.seed, &[node as u64, at_ns]);
            self.queue.push(at_ns, tie_break, Event::Wake(node, node_handle.incarnation));
        }
        node_handle.wake = wake;

        if let Some(end) = reaction.end {
            self.handle_exit(node, end);
        }
    }

    /// Applies a node's outputs, and interrupts them for each of the `interruptions`: after that many outputs, an entry
    /// of the plan is due with a delay in ns. The remaining outputs are lost if that kills the node, and come later if
    /// it pauses the node.
    fn apply_interrupted_reaction(
        &mut self,
        node: usize,
        mut reaction: Reaction<C::Body>,
        mut interruptions: Vec<(u32, u64, ScheduleEntry)>,
    ) {
        interruptions.sort_by_key(|(outputs_before, ..)| *outputs_before);
        let incarnation = self.node_handles[node].incarnation;
        let mut emitted = 0;

        // Inputs must wait until the step is over: orders that precede the kill may be requests to this node.
        self.node_handles[node].is_interrupted = true;
        for (outputs_before, delay_ns, due) in interruptions {
            let count = (outputs_before as usize).saturating_sub(emitted).min(reaction.said.len());
            emitted += count;
            for output in reaction.said.drain(..count) {
                self.emit(node, output);
            }
            self.conductor.apply(self.now_ns, Input::ScheduleInterruption { delay_ns, due });
            self.execute_commands();
            // If the node restarted immediately, it is running, but the rest belongs to an earlier incarnation.
            if !self.node_handles[node].is_up || self.node_handles[node].incarnation != incarnation {
                return;
            }
        }

        self.node_handles[node].is_interrupted = false;
        self.node_handles[node].pending_output = Some(reaction);
        if !self.node_handles[node].is_paused {
            self.resume(node);
        }
    }

    /// Routes one output: a frame to a peer, a reply or report (`Said`) to the conductor, or a call to a service.
    fn emit(&mut self, node: usize, output: Emitted<C::Body>) {
        match output {
            Emitted::Frame(frame) => self.send(node, frame),
            Emitted::Said(said) => self.report(Input::Output { node, output: said }),
            Emitted::Call(service, body) => {
                let incarnation = self.node_handles[node].incarnation.into();
                self.services.call(self.now_ns, Call { service, node, incarnation, body }, self.conductor.run());
                self.queue_service_replies();
            }
        }
    }

    /// Schedules the due replies of built-in services, such as `lin-kv`.
    pub(super) fn queue_service_replies(&mut self) {
        while let Some(Call { service, node, incarnation, body }) = self.services.reply(self.now_ns) {
            let at_ns = self.now_ns + SERVICE_NS;
            let tie_break = mix(self.plan.seed, &[node as u64, at_ns]);
            self.queue.push(at_ns, tie_break, Event::Served(node, incarnation, service, body));
        }
    }

    /// Sends a frame, and schedules its arrivals. One to the node itself comes back as `Event::Loopback`, and any other
    /// as `Event::Arrival`.
    fn send(&mut self, node: usize, frame: PeerFrame<C::Body>) {
        self.count_awaited_frame(&frame);
        let is_loopback = frame.to == node;
        let arrivals = self.network.send(self.now_ns, frame).into_iter().flatten();
        if is_loopback { self.queue_loopback_arrivals(arrivals) } else { self.queue_arrivals(arrivals) }
    }

    /// Counts down the entries of the plan that wait for the n-th frame with this link and key, and reports those that
    /// reach zero.
    fn count_awaited_frame(&mut self, frame: &PeerFrame<C::Body>) {
        self.awaited_frames.retain_mut(|(at, anchor)| {
            if (anchor.from, anchor.to) != (frame.from, frame.to) || *anchor.key != *frame.key {
                return true;
            }
            anchor.nth -= 1;
            if anchor.nth == 0 {
                // `report` would borrow all of `self`.
                self.conductor.apply(self.now_ns, Input::FrameSeen(*at));
            }
            anchor.nth > 0
        });
    }
}
/// Whether the difference between two states of a node's files shows this kind of write.
fn has_written(write: Write, before: &Files, after: &Files) -> bool {
    match write {
        Write::Any => after != before,
        Write::NewFile => after.keys().any(|file| !before.contains_key(file)),
    }
}
