//! Generates a random execution of a simulated system that keeps its promises, with kills and restarts. This is the
//! ground truth, of which temblor sees only a part.

use std::collections::VecDeque;

use super::setup::{Logging, Restart, Rng, Setup};

/// The steps of all nodes, in the order of real time.
#[derive(Default)]
pub(super) struct Execution {
    pub steps: Vec<Step>,
    pub messages: Vec<Message>,
}

/// One action of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub node: usize,
    pub action: Action,
}

/// Messages are positions in [`Execution::messages`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Start,
    Kill,
    Request(usize),
    Acknowledge(usize),
    /// The sender logs or reports its broadcast. The message itself may leave earlier, later or never.
    Broadcast(usize),
    Deliver(usize),
    Lead {
        term: usize,
    },
    Follow {
        term: usize,
        leader: usize,
    },
}

/// A broadcast message, with what the generator needs to keep the promised orders.
#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    pub sender: usize,
    /// The incarnation of the sender, from 1.
    pub incarnation: usize,
    /// The messages that this one must not overtake.
    causes: Vec<usize>,
    is_acknowledged: bool,
}

/// The state of a simulated node.
#[derive(Default)]
struct Node {
    is_up: bool,
    incarnation: usize,
    /// The node's first delivery of each message, in all incarnations.
    delivered: Vec<usize>,
    /// The messages that were sent before one of its sessions began.
    missed: Vec<usize>,
    /// The messages that this incarnation is going to get again.
    repeats: VecDeque<usize>,
    /// A message that is logged but not sent, or the reverse. Other nodes go on meanwhile, as in a pause.
    half_sent: Option<usize>,
}

/// Extends an execution with random steps.
struct Generator<'a> {
    setup: &'a Setup,
    rng: &'a mut Rng,
    execution: Execution,
    nodes: Vec<Node>,
    /// The messages that every receiver will get, in the order in which they were sent.
    network: Vec<usize>,
    /// The leader of each term.
    leaders: Vec<usize>,
}

impl Execution {
    pub(super) fn draw(setup: &Setup, rng: &mut Rng) -> Self {
        let nodes = setup.nodes().map(|_| Node::default()).collect();
        let mut generator =
            Generator { setup, rng, execution: Self::default(), nodes, network: Vec::new(), leaders: Vec::new() };

        generator.run();
        generator.drain();
        generator.execution
    }
}

impl Generator<'_> {
    fn run(&mut self) {
        for node in self.setup.nodes() {
            self.start(node);
        }

        let mut kills = self.setup.kills;
        while self.execution.messages.len() + self.leaders.len() < self.setup.messages {
            let node = self.rng.below(self.nodes.len());
            if !self.nodes[node].is_up {
                if self.rng.one_in(3) {
                    self.start(node);
                }
            } else if kills > 0 && self.rng.one_in(2 * self.setup.messages) {
                kills -= 1;
                self.kill(node);
            } else if self.setup.is_election() {
                self.elect(node);
            } else {
                self.work(node);
            }
        }
    }

    /// Restarts the nodes, perhaps except the last one, and lets all messages arrive.
    fn drain(&mut self) {
        for node in self.setup.nodes() {
            let stays_down = node + 1 == self.nodes.len() && self.rng.one_in(2);
            if !self.nodes[node].is_up && !stays_down {
                self.start(node);
            }
            self.finish_broadcast(node);
        }

        for node in self.setup.nodes() {
            if !self.nodes[node].is_up {
                continue;
            }
            while self.deliver(node) {}
            self.repeat_all(node);
        }
    }

    fn record(&mut self, node: usize, action: Action) {
        self.execution.steps.push(Step { node, action });
    }

    fn start(&mut self, node: usize) {
        self.record(node, Action::Start);
        let state = &mut self.nodes[node];
        state.is_up = true;
        state.incarnation += 1;
        if self.setup.has_sessions() {
            state.missed.clone_from(&self.network);
        }

        let earlier = state.delivered.iter().copied();
        state.repeats = match self.setup.restart {
            Restart::Remembers => VecDeque::new(),
            Restart::Forgets | Restart::Replays => earlier.collect(),
            Restart::RepeatsLast => earlier.skip(self.rng.below(state.delivered.len() + 1)).collect(),
            Restart::RepeatsSome | Restart::RepeatsLate => earlier.filter(|_| self.rng.one_in(2)).collect(),
        };
        if self.setup.restart == Restart::Replays {
            self.repeat_all(node);
        }
    }

    fn repeat_all(&mut self, node: usize) {
        for message in std::mem::take(&mut self.nodes[node].repeats) {
            self.record(node, Action::Deliver(message));
        }
    }

    fn kill(&mut self, node: usize) {
        self.record(node, Action::Kill);
        self.nodes[node].is_up = false;
        self.nodes[node].half_sent = None;

        // The node's last messages may be lost with it, unless they were delivered or acknowledged.
        while let Some(at) = self.network.iter().rposition(|sent| self.execution.messages[*sent].sender == node) {
            let message = self.network[at];
            let is_delivered = self.nodes.iter().any(|other| other.delivered.contains(&message));
            if is_delivered || self.execution.messages[message].is_acknowledged || self.rng.one_in(2) {
                break;
            }
            self.network.remove(at);
        }
    }

    fn elect(&mut self, node: usize) {
        match self.leaders.last() {
            Some(&leader) if leader != node && self.rng.one_in(2) => {
                self.record(node, Action::Follow { term: self.leaders.len(), leader });
            }
            _ => {
                self.leaders.push(node);
                self.record(node, Action::Lead { term: self.leaders.len() });
            }
        }
    }

    fn work(&mut self, node: usize) {
        if self.nodes[node].half_sent.is_some() {
            // A program that promises causal order must not deliver between a send and its line.
            if self.setup.promises("causal-order") || self.rng.one_in(2) {
                return self.finish_broadcast(node);
            }
        } else if self.setup.sends(node) && self.rng.one_in(3) {
            return self.begin_broadcast(node);
        }
        self.deliver(node);
    }

    fn begin_broadcast(&mut self, node: usize) {
        let message = self.execution.messages.len();
        let mut causes = self.causes_at(node);
        causes.retain(|cause| self.setup.group(*cause) == self.setup.group(message));
        let incarnation = self.nodes[node].incarnation;
        self.execution.messages.push(Message { sender: node, incarnation, causes, is_acknowledged: false });
        self.nodes[node].half_sent = Some(message);

        if self.setup.has_requests {
            self.record(node, Action::Request(message));
        }
        match self.setup.logging {
            Logging::BeforeSending => self.record(node, Action::Broadcast(message)),
            Logging::AfterSending => self.network.push(message),
        }
    }

    fn finish_broadcast(&mut self, node: usize) {
        let Some(message) = self.nodes[node].half_sent.take() else { return };
        match self.setup.logging {
            Logging::BeforeSending => self.network.push(message),
            Logging::AfterSending => self.record(node, Action::Broadcast(message)),
        }

        if self.setup.has_requests && !self.rng.one_in(3) {
            self.execution.messages[message].is_acknowledged = true;
            self.record(node, Action::Acknowledge(message));
        }
    }

    /// The messages that the next broadcast of a node must not overtake.
    fn causes_at(&self, node: usize) -> Vec<usize> {
        let is_causal = self.setup.promises("causal-order");
        let mut causes = if is_causal { self.nodes[node].delivered.clone() } else { Vec::new() };

        if is_causal || self.setup.promises("fifo-order") {
            for (at, message) in self.execution.messages.iter().enumerate() {
                if message.sender == node
                    && (message.incarnation == self.nodes[node].incarnation || message.is_acknowledged)
                {
                    causes.push(at);
                }
            }
        }
        causes
    }

    /// Delivers one message. Returns whether there was any.
    fn deliver(&mut self, node: usize) -> bool {
        if !self.setup.receives(node) {
            return false;
        }
        if self.setup.restart != Restart::RepeatsLate
            && let Some(message) = self.nodes[node].repeats.pop_front()
        {
            self.record(node, Action::Deliver(message));
            return true;
        }

        let delivered = [&self.nodes[node].delivered[..], &self.nodes[node].missed].concat();
        let ready = self.network.iter().copied().filter(|message| {
            let causes = &self.execution.messages[*message].causes;
            !delivered.contains(message) && causes.iter().all(|cause| delivered.contains(cause))
        });
        let next = match (self.setup.has_total_order(), self.setup.groups) {
            (false, _) => self.rng.try_pick(ready),
            (true, 1) => ready.clone().next(),
            (true, groups) => self
                .rng
                .try_pick((0..groups).filter_map(|group| ready.clone().find(|message| message % groups == group))),
        };
        let Some(message) = next else { return false };

        self.nodes[node].delivered.push(message);
        self.record(node, Action::Deliver(message));
        true
    }
}
