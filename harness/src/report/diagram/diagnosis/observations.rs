//! Collects what a history shows about a violation beyond its witness. A witness is the shortest proof, so it may jump
//! from the add of an element to the final read that lacks it. The reads in between show when the element was lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Read;

use serde_json::Value;
use temblor_checkers::copies::{COPY, ROUND};
use temblor_checkers::faults::{FaultKind, FaultOp};
use temblor_checkers::op::{Event, Kind, Names, Node, Op, Other, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::verdict::Witness;
use temblor_workloads::chance::of_bytes;

use super::copies::Copies;
use super::entries::Entries;
use super::messages::Messages;
use super::observation::Observation;

/// The number of ops to read after the last step, in which faults may still complete.
const LOOKAHEAD_OPS: u64 = 100_000;
/// The most elections and faults to keep. The oldest are dropped.
const EVENTS_MAX: usize = 4_096;
/// The most outputs to keep.
const OUTPUTS_MAX: usize = 200_000;

/// The observations for one witness. Nodes are positions in the history's names.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// What each fault's ops add up to, by its id.
    pub(super) faults: BTreeMap<u64, FaultProgress>,
    /// The nodes that became leaders, by the time of that.
    pub(super) leaders: BTreeMap<u64, usize>,
    /// When the heal began.
    pub(super) heal_ns: Option<u64>,
    /// The first element that a step of the witness adds.
    pub(super) element: Option<Element>,
    /// For each node, the messages of the witness in the order of their first deliveries.
    pub(super) deliveries: BTreeMap<usize, Vec<u64>>,
    /// The comparisons of replicas.
    pub(super) copies: Copies,
    /// Who sent and delivered each message.
    pub(super) messages: Messages,
    /// What each node claims about the entries of a shared log.
    pub(super) entries: Entries,
    /// The latest outputs up to the last step.
    outputs: VecDeque<Output>,
    /// The open request of each client.
    requests: BTreeMap<u32, Request>,
}

/// A successful reply or a delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct Output {
    pub index: u64,
    pub time: u64,
    pub node: usize,
    /// A hash of the op's `f`.
    pub kind: u64,
    /// For the read of a register: its key and its value.
    pub read: Option<(u32, u64)>,
}

/// What all ops of one fault add up to, including its restarts.
#[derive(Clone, Debug, Default)]
pub(super) struct FaultProgress {
    /// The nodes that its ops name.
    pub nodes: BTreeSet<usize>,
    /// The nodes that the fault has restarted, and that are not ready yet.
    pub starting: BTreeSet<usize>,
    pub last_op_ns: u64,
    /// Whether an op other than a resume completed with evidence of an effect.
    pub has_effect: bool,
    /// Whether the fault completed without evidence of an effect.
    pub has_missed: bool,
}

/// An element of a set or a queue, from its insertion on.
#[derive(Debug)]
pub(super) struct Element {
    pub value: Value,
    /// The reply to its insertion.
    pub acknowledged: Observation,
    /// What the reads of each node showed.
    pub reads: BTreeMap<usize, Presence>,
    /// The first dequeue that returned a later element.
    pub overtaken: Option<Observation>,
    /// The elements that were enqueued after it, until one of them overtakes it.
    later_elements: BTreeSet<String>,
}

/// Whether the reads of one node had an element.
#[derive(Debug, Default)]
pub(super) struct Presence {
    pub last_present: Option<Observation>,
    /// The first read without the element since `last_present`.
    pub first_absent: Option<Observation>,
}

/// A client's request that has no reply yet.
#[derive(Clone, Copy, Debug, Default)]
struct Request {
    began_ns: u64,
    /// Whether the request or its reply is a step of the witness.
    is_step: bool,
    /// Whether an earlier part of a long reply had the element.
    has_element: bool,
}

impl Observations {
    /// Reads a history up to [`LOOKAHEAD_OPS`] after the witness's last step.
    pub(crate) fn read(history: impl Read, witness: &Witness) -> Result<Self, HistoryError> {
        let steps = BTreeSet::from_iter(witness.steps.iter().map(|step| step.index));
        let last_step = steps.last().copied().unwrap_or(0);
        let mut reader = Reader::new(history);
        let mut observations = Self::default();

        while let Some(op) = reader.next()? {
            let is_step = steps.contains(&op.index);
            if op.index <= last_step {
                observations.record_output(&op, is_step, reader.names());
            }

            observations.messages.record(&op, &witness.messages);
            observations.entries.record(&op, is_step, reader.names());

            match (op.process, &op.event) {
                _ if op.index > last_step.saturating_add(LOOKAHEAD_OPS) => break,
                // A long reply is split into `part` ops, which come before the op that completes the request.
                (_, Event::Other(other)) if other.f == "part" => observations.record_reply_part(&other.value),
                (Process::Nemesis, Event::Other(other)) if other.f == ROUND => {
                    observations.copies.record_round(&op, &other.value, reader.names());
                }
                (Process::Nemesis, Event::Other(other)) => observations.record_fault(&op, other, reader.names()),
                (Process::Node(node), _) => observations.record_node_op(&op, node.at(), witness, &steps),
                (Process::Client(client), _) if op.kind == Kind::Invoke => {
                    observations.requests.insert(client, Request { began_ns: op.time, is_step, has_element: false });
                }
                (Process::Client(client), _) => {
                    let mut request = observations.requests.remove(&client).unwrap_or_default();
                    request.is_step |= is_step;
                    observations.record_reply(&op, request, reader.names());
                }
                (Process::Nemesis, _) => {}
            }
        }
        Ok(observations)
    }

    /// The outputs of one node, or else of all.
    pub(super) fn outputs_of(&self, node: Option<usize>) -> impl DoubleEndedIterator<Item = &Output> {
        self.outputs.iter().filter(move |output| node.is_none_or(|node| node == output.node))
    }

    fn record_output(&mut self, op: &Op, is_step: bool, names: &Names) {
        // A refusal can be the wrong reply, but otherwise shows nothing.
        let is_reply =
            matches!(op.process, Process::Client(_)) && (op.kind == Kind::Ok || op.kind == Kind::Fail && is_step);
        let (node, f) = match (op.process, &op.event) {
            (Process::Node(node), Event::Deliver { .. }) => (Some(node), "deliver"),
            (Process::Node(node), Event::Other(other)) if other.f == "deliver" => (Some(node), "deliver"),
            _ if !is_reply => return,
            (_, Event::Other(other)) if !is_step && is_empty(other) => return,
            (_, Event::Read { node, .. }) => (Some(*node), "read"),
            (_, Event::Write { node, .. } | Event::Cas { node, .. }) => (Some(*node), "write"),
            (_, Event::Other(other)) => (other.value["node"].as_str().and_then(|name| names.find(name)), &*other.f),
            _ => return,
        };
        let Some(node) = node else { return };

        let read = if let Event::Read { key, value, .. } = op.event { Some((key, value)) } else { None };
        self.outputs.push_back(Output {
            read,
            index: op.index,
            time: op.time,
            node: node.at(),
            kind: of_bytes(f.as_bytes()),
        });
        if self.outputs.len() > OUTPUTS_MAX {
            self.outputs.pop_front();
        }
    }

    fn record_fault(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) {
        let fault = FaultOp::read(f, value);
        if fault.kind() == FaultKind::Heal {
            self.heal_ns.get_or_insert(op.time);
        }
        let Some(id) = fault.id.or(fault.of) else { return };

        let progress = self.faults.entry(id).or_default();
        progress.last_op_ns = op.time;
        progress.has_effect |= op.kind == Kind::Ok && fault.kind() != FaultKind::Resume;
        progress.has_missed |= op.kind == Kind::Info;
        if let Some(node) = fault.node.as_ref().and_then(|name| names.find(name)).map(Node::at) {
            progress.nodes.insert(node);
            if fault.kind() == FaultKind::Restart && op.kind == Kind::Invoke {
                progress.starting.insert(node);
            } else {
                progress.starting.remove(&node);
            }
        }

        if self.faults.len() > EVENTS_MAX {
            self.faults.pop_first();
        }
    }

    fn record_node_op(&mut self, op: &Op, node: usize, witness: &Witness, steps: &BTreeSet<u64>) {
        match &op.event {
            Event::Deliver { message, .. } if witness.messages.contains(message) => {
                let order = self.deliveries.entry(node).or_default();
                if !order.contains(message) {
                    order.push(*message);
                }
            }
            Event::Leader { .. } => self.record_leader(op.time, node),
            Event::Other(other) if other.f == "leader" => self.record_leader(op.time, node),
            Event::Other(other) if other.f == COPY => {
                self.copies.record_copy(node, &other.value, steps.contains(&op.index));
            }
            _ => {}
        }
    }

    fn record_leader(&mut self, time: u64, node: usize) {
        self.leaders.insert(time, node);
        if self.leaders.len() > EVENTS_MAX {
            self.leaders.pop_first();
        }
    }

    fn record_reply_part(&mut self, value: &Value) {
        let client = value["client"].as_u64().and_then(|client| u32::try_from(client).ok());
        if let Some(request) = client.and_then(|client| self.requests.get_mut(&client))
            && let Some(element) = &self.element
        {
            request.has_element |= element.is_in(value) == Some(true);
        }
    }

    fn record_reply(&mut self, op: &Op, request: Request, names: &Names) {
        let (Kind::Ok, Event::Other(other)) = (op.kind, &op.event) else { return };
        let node = other.value["node"].as_str().and_then(|name| names.find(name)).map(Node::at);
        let observation = Observation { index: op.index, time: op.time, node, fact: None };

        match (&mut self.element, other.f.as_str()) {
            (None, "add") if request.is_step => self.element = Element::new(&other.value["element"], observation),
            (None, "enqueue") if request.is_step => self.element = Element::new(&other.value["value"], observation),
            // A request that overlapped the insertion need not see it.
            (Some(element), _) if request.began_ns > element.acknowledged.time => {
                element.observe(other, request, observation)
            }
            _ => {}
        }
    }
}

/// Whether a watcher or a consumer got nothing. Such a reply could not have shown any harm.
fn is_empty(Other { f, value }: &Other) -> bool {
    let is_empty_list = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
    match f.as_str() {
        "watch" => is_empty_list(&value["changes"]["events"]),
        "poll" => value["msgs"].as_object().is_some_and(|logs| logs.values().all(is_empty_list)),
        _ => false,
    }
}

impl Element {
    fn new(value: &Value, acknowledged: Observation) -> Option<Self> {
        if value.is_null() {
            return None;
        }
        Some(Self {
            value: value.clone(),
            acknowledged,
            reads: BTreeMap::new(),
            overtaken: None,
            later_elements: BTreeSet::new(),
        })
    }

    /// Whether a read has the element; `None` if it is not the read of a set.
    fn is_in(&self, read: &Value) -> Option<bool> {
        Some(read["value"].as_array()?.contains(&self.value))
    }

    /// Records a reply that may show whether the element is still there.
    fn observe(&mut self, Other { f, value }: &Other, request: Request, observation: Observation) {
        match f.as_str() {
            "read" => {
                let Some((node, is_present)) = observation.node.zip(self.is_in(value)) else { return };
                let presence = self.reads.entry(node).or_default();
                if is_present || request.has_element {
                    // The reply may have waited in a paused node, so only the time of the request is certain.
                    presence.last_present = Some(Observation { time: request.began_ns, ..observation });
                    presence.first_absent = None;
                } else {
                    presence.first_absent.get_or_insert(observation);
                }
            }
            "enqueue" if self.overtaken.is_none() => {
                self.later_elements.insert(value["value"].to_string());
            }
            "dequeue" if self.later_elements.contains(&value["value"].to_string()) => {
                self.overtaken.get_or_insert(observation);
            }
            _ => {}
        }
    }
}
