//! The state of a run in virtual time, and its steps from one event to the next.
//!
//! Each event is completely handled before the next: a node gets an input, its outputs take effect in order, and the
//! conductor's commands are carried out. If both are due at the same time, the plan's entries come before the network's
//! events.

use std::collections::{BTreeMap, VecDeque};

use serde_json::Value;
use temblor_workloads::plan::Plan;
use temblor_workloads::reboot::Write;
use temblor_workloads::workloads::Asked;

use super::cluster::{Cluster, NodeInput, PeerFrame, Reaction};
use super::network::{FrameProgress, VirtualNetwork};
use super::queue::EventQueue;
use crate::executor::inflict;
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::conductor::Conductor;
use crate::run::coverage::behaviours::Sequences;
use crate::run::inputs::{Input, Signalled};
use crate::run::lateness::Lateness;
use crate::run::requests::large_values::wire_body;
use crate::run::schedule::FrameAnchor;
use crate::run::services::Calls;
use crate::testbed::machines::control::CommandId;
use crate::testbed::proxy::trace::Trace;

/// One run.
pub(super) struct World<'a, C: Cluster> {
    /// The conductor.
    pub conductor: Conductor<'a>,
    /// The links between the nodes.
    pub network: VirtualNetwork<C::Body>,
    /// The virtual time, in ns.
    pub now_ns: u64,
    /// The number of inputs of all nodes.
    pub inputs: u64,
    /// Notes for the user.
    pub notes: Vec<String>,
    /// Whether a node has declined the virtual clock.
    pub is_clockless: bool,
    pub(super) plan: &'a Plan,
    /// The nodes themselves.
    pub(super) cluster: C,
    /// The simulation's state for each node.
    pub(super) node_handles: Vec<NodeHandle<C::Body>>,
    /// The future arrivals of frames, wake-ups and replies of services.
    pub(super) queue: EventQueue<Event<C::Body>>,
    /// The frames that entries of the plan wait for, each with its index in the conductor's list. `nth` counts down.
    pub(super) awaited_frames: Vec<(usize, FrameAnchor)>,
    /// Faults that kill a node at its next write.
    pub(super) traps: Vec<Trap>,
    /// Tracks which inputs follow from a node's frames to itself, to detect a node that loops.
    pub(super) input_chains: InputChains,
    /// The services for nodes.
    pub(super) services: Calls,
    /// The sequences of events at each node, if a search collects them.
    pub(super) sequences: Option<Sequences>,
}

/// The state of one node.
#[derive(Debug)]
pub(super) struct NodeHandle<B> {
    /// The number of the node's incarnation, from 1.
    pub(super) incarnation: u32,
    /// Whether the node is running.
    pub(super) is_up: bool,
    /// Whether a fault has paused the node.
    pub(super) is_paused: bool,
    /// Whether a fault is due in the middle of its current step.
    pub(super) is_interrupted: bool,
    /// The inputs that arrived while the node was paused or interrupted.
    pub(super) inbox: VecDeque<NodeInput<B>>,
    /// The remaining outputs of the step in which the node was paused.
    pub(super) pending_output: Option<Reaction<B>>,
    /// The number of the node's inputs, in all incarnations.
    pub(super) input_count: u64,
    /// The time of the node's next wake-up. Any other on the event queue is obsolete.
    pub(super) wake: Option<u64>,
    /// The node's recent frames to itself, to detect a loop.
    pub(super) loopbacks: LoopbackCounts,
}

/// How many frames a node has got from itself within one virtual millisecond.
#[derive(Debug, Default)]
pub(super) struct LoopbackCounts {
    /// The millisecond that is being counted.
    pub(super) millisecond: u64,
    /// The number of frames in each chain of inputs.
    pub(super) by_chain: BTreeMap<u64, u64>,
}

/// A fault that waits for a write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trap {
    pub fault: u32,
    pub node: usize,
    pub write: Write,
}

/// Groups inputs into chains, to detect a node that loops. An input from outside begins a new chain, and a frame that a
/// node sends to itself continues the chain of the input that caused it.
#[derive(Debug, Default)]
pub(super) struct InputChains {
    /// The number of chains so far.
    pub(super) count: u64,
    /// The chain of the current input.
    pub(super) current: u64,
    /// The chain of the next input, if it is a frame from the node itself.
    pub(super) next: Option<u64>,
}

/// An event on the event queue.
#[derive(Debug)]
pub(super) enum Event<B> {
    /// A frame reaches its receiver.
    Arrival(PeerFrame<B>, FrameProgress),
    /// A node's frame to itself arrives, in this chain of inputs.
    Loopback(Box<(PeerFrame<B>, FrameProgress)>, u64),
    /// A wake-up, unless it is obsolete.
    Wake(usize, u32),
    /// The service with this name replies to this incarnation of a node.
    Served(usize, u64, &'static str, Value),
}

impl<B> Default for NodeHandle<B> {
    fn default() -> Self {
        Self {
            incarnation: 0,
            is_up: false,
            is_paused: false,
            is_interrupted: false,
            inbox: VecDeque::new(),
            pending_output: None,
            input_count: 0,
            wake: None,
            loopbacks: LoopbackCounts::default(),
        }
    }
}

impl<'a, C: Cluster> World<'a, C> {
    /// A world without running nodes.
    pub(super) fn new(conductor: Conductor<'a>, plan: &'a Plan, trace: Option<Trace>, cluster: C) -> Self {
        Self {
            conductor,
            network: VirtualNetwork::new(plan.seed, &plan.nodes, trace, C::text),
            now_ns: 0,
            inputs: 0,
            notes: Vec::new(),
            is_clockless: false,
            plan,
            cluster,
            node_handles: plan.nodes.iter().map(|_| NodeHandle::default()).collect(),
            queue: EventQueue::default(),
            awaited_frames: Vec::new(),
            traps: Vec::new(),
            input_chains: InputChains::default(),
            services: Calls::new(plan),
            sequences: None,
        }
    }

    /// Starts all nodes.
    pub(super) fn begin(&mut self) {
        self.conductor.apply(self.now_ns, Input::Begin);
        self.execute_commands();
    }

    /// Continues with the next event. At the same time, the plan's entries come first, then the network, then the end
    /// of a phase.
    pub(crate) fn step(&mut self) {
        let due_ns = self.conductor.next_ns().unwrap_or(u64::MAX);
        let arrival_ns = self.queue.next_ns().unwrap_or(u64::MAX).min(self.services.next_ns());
        let phase_check_ns = self.conductor.look_ns();
        self.now_ns = due_ns.min(arrival_ns).min(phase_check_ns).max(self.now_ns);

        // `look` checks whether the current phase is over, and `wake` runs a timer of the conductor.
        if phase_check_ns < due_ns.min(arrival_ns) {
            self.conductor.look(self.now_ns);
        } else if due_ns <= arrival_ns {
            self.conductor.wake(self.now_ns);
        } else if self.services.next_ns() == arrival_ns {
            self.queue_service_replies();
        } else if let Some(event) = self.queue.pop() {
            self.handle_event(event);
        }
        self.execute_commands();
    }

    /// Interrupts the run, as Ctrl-C does.
    pub(crate) fn interrupt(&mut self, reason: &str) {
        self.conductor.apply(self.now_ns, Input::Interrupt(reason.to_owned()));
        self.execute_commands();
    }

    /// Carries out the conductor's commands, and those that follow from them.
    pub(super) fn execute_commands(&mut self) {
        loop {
            let commands = self.conductor.commands();
            if commands.is_empty() {
                return;
            }
            commands.into_iter().for_each(|command| self.execute(command));
        }
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Start { node, incarnation } => self.start(node, incarnation),
            Command::SendRequest { node, request: request @ OutgoingRequest { asked: Asked::Body(_), msg_id, .. } } => {
                self.deliver(node, NodeInput::RequestWithBody(request, wire_body(request.asked, self.plan, msg_id)));
            }
            Command::SendRequest { node, request } => self.deliver(node, NodeInput::Request(request)),
            // In virtual time, a node has no output without an input.
            Command::CutPower(_) | Command::WriteBack => {}
            Command::Kill(node) => self.kill(node),
            Command::Pause { fault, node } => {
                self.node_handles[node].is_paused = true;
                self.report(Input::Paused(Signalled { fault, seen: true, ..Signalled::default() }));
            }
            // A paused node gets no input, so it has written nothing.
            Command::InspectPause { fault } => self.report(Input::PauseInspected { fault, restless: 0 }),
            Command::Resume { fault, node } => {
                self.report(Input::Resumed(Signalled { fault, seen: true, ..Signalled::default() }));
                self.node_handles[node].is_paused = false;
                self.resume(node);
            }

            // Link faults: begin one, heal one, or reset connections once.
            Command::DisturbLinks { fault, kind, links, .. } => self.begin_link_fault(fault, &kind, &links),
            Command::HealLinks { fault, links } => self.heal_links(fault, &links),
            Command::ResetConnections { fault, links, .. } => self.reset_connections(fault, &links),
            // Disk faults: damage files, or kill a node at its next write until the wait is called off (`CancelWait`).
            Command::DamageFiles { fault, node, kind, mut synced, .. } => {
                let files = inflict(&kind, &mut *self.cluster.disk(node), &mut synced);
                self.report(Input::FilesDamaged { fault, node, files, synced: synced.bytes });
            }
            Command::AwaitWrite { fault, node, write, .. } => self.traps.push(Trap { fault, node, write }),
            Command::CancelWait(fault) => {
                self.traps.retain(|trap| trap.fault != fault);
                self.report(Input::WaitCancelled(fault));
            }
            Command::OnMachine { job: CommandId::Fault(_), .. }
            | Command::AwaitDiskCall { .. }
            | Command::DegradeMachine { .. }
            | Command::RestoreMachine { .. } => {
                unreachable!("a plan with such faults is refused in virtual time")
            }

            // The plan waits for these frames.
            Command::WatchFrames(anchors) => self.awaited_frames = anchors.into_iter().enumerate().collect(),
            // A node has misbehaved, so keep the details for the user.
            Command::ExplainMisbehaviour { node, what } => {
                self.notes.push(format!("{} {what}", self.plan.nodes[node]));
                self.notes.extend(self.cluster.records(node));
            }

            // Only real systems have machines, logs and scripts.
            Command::OnMachine { .. }
            | Command::Call(..)
            | Command::Reread(_)
            | Command::Probe(_)
            | Command::JudgePreview
            | Command::StopSenders(_)
            | Command::Reply { .. }
            | Command::ShowProgress(_) => {}

            // In virtual time, nothing is late.
            Command::ResetLag => {}
            Command::MeasureLag => self.report(Input::LagMeasured(Lateness::default())),
        }
    }

    pub(super) fn report(&mut self, input: Input) {
        self.conductor.apply(self.now_ns, input);
    }
}
