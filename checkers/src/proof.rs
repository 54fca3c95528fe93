//! Turns a checker's argument for a violation into a witness: a sentence, and the ops of the history that prove it.
//!
//! The judge keeps no lines of the history. When a checker finds a violation, it knows the op that completes it and can
//! only describe the earlier ones ("the broadcast of m17"). It returns a [`Proof`], with a [`CitedOp`] for each op.
//! [`CitedOpSearch`] finds the described ops in a second reading, and stops as soon as it can. Each cited op then
//! becomes a [`Step`] of the witness.

mod context;

use std::collections::BTreeMap;

use crate::ledger::faults::{Moment, RecordedFault};
use crate::ledger::members::Members;
use crate::op::{Event, Kind, Message, Names, Node, Op, Process};
use crate::steps::{Action, Actor, Details, Subject};
use crate::verdict::{Bar, Step, Witness};
use crate::wording;

/// How many lines the second reading continues after the last op that completes a violation. Each node reports through
/// its own pipe, so a broadcast may be recorded after its delivery.
const EXTRA_SEARCH_LINES: u64 = 100_000;

/// A violation, put into words.
pub(crate) struct Proof {
    /// The sentence of the witness.
    pub sentence: String,
    /// The ops of the argument, in its order.
    pub cited_ops: Vec<CitedOp>,
    /// The nodes in the argument, beginning with the one that broke the property, if any.
    pub nodes: Vec<Node>,
    /// The messages in the argument.
    pub messages: Vec<Message>,
    /// A short name for the kind of violation, such as `gap` or `swap`.
    pub shape: &'static str,
    /// The earlier violation that caused it, if any.
    pub consequence_of: Option<String>,
}

impl Proof {
    /// What violations with one cause share: their shape, their messages, and the op that their argument begins with,
    /// such as the write that all of them miss.
    pub(crate) fn cause(&self) -> (&'static str, Vec<Message>, Option<OpRef>) {
        let first_op = self.cited_ops.first().map(|cited_op| cited_op.line().map_or(cited_op.op, OpRef::Line));
        (self.shape, self.messages.clone(), first_op)
    }
}

/// An op that a proof cites, and why it matters.
pub(crate) struct CitedOp {
    /// Identifies the op.
    pub op: OpRef,
    /// Why the op matters to the argument.
    pub fact: String,
    /// The time from request to reply of the operation that this op completes, if reports should draw it as a bar.
    pub bar: Option<Bar>,
    /// The nodes, values, terms and the like that this step mentions, for reports.
    subjects: Vec<Subject>,
    /// The failed test, assertion or program, if this op reports it.
    details: Option<Box<Details>>,
    /// The op as a step, once found.
    found: Option<Step>,
    /// Whether a custom checker cited the op. Then we can't interpret its `f`, and its node joins the argument.
    is_from_custom_checker: bool,
    /// The node of that op, once found.
    node: Option<Node>,
    /// Whether the search for the op is over.
    is_final: bool,
}

/// Describes an op to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpRef {
    /// No search is needed: the checker gave the op to `CitedOp::known`.
    Here,
    /// The op with this index.
    Line(u64),
    /// The report of a message's broadcast, or its request if there is no report.
    Broadcast(Message),
    /// The request for a message.
    Request(Message),
    /// The first `ok` for a message.
    Acknowledgement(Message),
    /// The first delivery of a message at a node.
    DeliveryAt(Message, Node),
    /// The last delivery of a message at a node before the op with this index.
    DeliveryBefore(Message, Node, u64),
}

/// How well an op matches an [`OpRef`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Match {
    /// A later op may match better.
    Provisional,
    Final,
}

impl CitedOp {
    /// Cites an op that the second reading must find.
    pub(crate) fn find(op: OpRef, fact: impl Into<String>) -> CitedOp {
        CitedOp {
            op,
            fact: fact.into(),
            bar: None,
            subjects: Vec::new(),
            details: None,
            found: None,
            is_from_custom_checker: false,
            node: None,
            is_final: false,
        }
    }

    /// Cites an op that a custom checker names.
    pub(crate) fn of_program(index: u64, fact: String) -> CitedOp {
        CitedOp { is_from_custom_checker: true, ..CitedOp::find(OpRef::Line(index), fact) }
    }

    /// Cites a known op: its line and time, its process, and what it did.
    pub(crate) fn known(at: Moment, process: &str, what: String, fact: impl Into<String>) -> CitedOp {
        let fact = fact.into();
        let step = Step::at(at, process.to_owned(), what, fact.clone());
        CitedOp { found: Some(step), is_final: true, ..CitedOp::find(OpRef::Here, fact) }
    }

    /// Cites a known delivery.
    pub(crate) fn delivery(at: Moment, node: &str, message: Message, fact: impl Into<String>) -> CitedOp {
        CitedOp::known(at, node, format!("delivers m{message}"), fact).doing(Action::Delivers(message))
    }

    /// Sets what a known op did, for reports. For any other op, the second reading sets that.
    pub(crate) fn doing(mut self, action: Action) -> CitedOp {
        if let Some(step) = &mut self.found {
            step.action = action;
        }
        self
    }

    /// Adds the nodes, values and terms that the argument is about here, for reports.
    pub(crate) fn about(mut self, subjects: impl IntoIterator<Item = Subject>) -> CitedOp {
        self.subjects.extend(subjects);
        self
    }

    /// Sets which failure this op reports, so that programs can distinguish failures.
    pub(crate) fn with_details(self, details: Details) -> CitedOp {
        CitedOp { details: Some(Box::new(details)), ..self }
    }

    /// The details of the witness, which are kept with its last cited op.
    pub(crate) fn details_mut(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    /// The index of the op, if it is known already.
    pub(crate) fn line(&self) -> Option<u64> {
        self.found.as_ref().map(|step| step.index)
    }

    /// Adds the interval of the operation.
    pub(crate) fn with_bar(self, bar: Bar) -> CitedOp {
        CitedOp { bar: Some(bar), ..self }
    }

    /// Accepts `op` as the cited one if it matches, unless a final match has been found already.
    fn offer(&mut self, op: &Op, names: &Names) {
        if self.is_final {
            return;
        }
        let Some(quality) = self.op.matches(op) else { return };
        self.is_final = quality == Match::Final;

        let (process, mut what) = describe(op, names);
        // For a custom checker, note the op's node, and use neutral words for a client's request.
        match (op.process, &op.event) {
            _ if !self.is_from_custom_checker => {}
            (Process::Client(_), Event::Other(other)) => {
                what = wording::of_any_request(op.kind, other);
                self.node = other.value["node"].as_str().and_then(|name| names.find(name));
            }
            (Process::Node(node), _) => self.node = Some(node),
            _ => {}
        }

        self.found = Some(Step::of(op, process, what, self.fact.clone()));
    }
}

impl OpRef {
    fn message(self) -> Option<Message> {
        match self {
            OpRef::Here | OpRef::Line(_) => None,
            OpRef::Broadcast(message) | OpRef::Request(message) | OpRef::Acknowledgement(message) => Some(message),
            OpRef::DeliveryAt(message, _) | OpRef::DeliveryBefore(message, ..) => Some(message),
        }
    }

    /// How well an op matches, if at all. The caller has checked that it is about the right message.
    fn matches(self, op: &Op) -> Option<Match> {
        match (self, &op.process, &op.event) {
            (OpRef::Line(index), ..) if op.index == index => Some(Match::Final),
            (OpRef::Broadcast(_), Process::Node(_), Event::Broadcast(_)) => Some(Match::Final),
            (OpRef::Broadcast(_), _, Event::Other(other)) if other.f == crate::logs::SEND => Some(Match::Final),
            (OpRef::Broadcast(_), _, Event::Request { .. }) if op.kind == Kind::Invoke => Some(Match::Provisional),
            (OpRef::Request(_), _, Event::Request { .. }) if op.kind == Kind::Invoke => Some(Match::Final),
            (OpRef::Acknowledgement(_), _, Event::Request { .. }) if op.kind == Kind::Ok => Some(Match::Final),
            (OpRef::DeliveryAt(_, node), Process::Node(actor), Event::Deliver { .. }) if *actor == node => {
                Some(Match::Final)
            }
            (OpRef::DeliveryBefore(_, node, before), Process::Node(actor), Event::Deliver { .. })
                if *actor == node && op.index < before =>
            {
                Some(Match::Provisional)
            }
            _ => None,
        }
    }
}

/// Puts an op into words: who acted, and what they did. `names` maps the numbers of nodes to their names.
fn describe(op: &Op, names: &Names) -> (String, String) {
    let process = match op.process {
        Process::Client(client) => format!("client {client}"),
        Process::Node(node) => names.name(node).to_owned(),
        Process::Nemesis => "nemesis".to_owned(),
    };

    let what = match &op.event {
        Event::Request { node, message } if op.kind == Kind::Invoke => {
            format!("asks {} to broadcast m{message}", names.name(*node))
        }
        Event::Request { node, .. }
        | Event::Read { node, .. }
        | Event::Write { node, .. }
        | Event::Cas { node, .. }
        | Event::Unavailable { node }
            if matches!(op.kind, Kind::Fail | Kind::Info) =>
        {
            let what = if op.kind == Kind::Fail { "a refusal" } else { "no reply" };
            format!("gets {what} from {}", names.name(*node))
        }
        Event::Request { node, message } => format!("gets ok from {} for m{message}", names.name(*node)),
        Event::Broadcast(message) => format!("broadcasts m{message}"),
        Event::Deliver { message, .. } => format!("delivers m{message}"),
        Event::Start { incarnation } => format!("starts, incarnation {incarnation}"),
        Event::Leader { term } => format!("leads term {term}"),
        Event::Other(other) if matches!(op.process, Process::Client(_)) => wording::of_client(op.kind, other),
        Event::Other(other) => match (other.f.as_str(), other.message()) {
            (crate::logs::ACKNOWLEDGED, Some(message)) => format!("gets an acknowledgement for m{message}"),
            (crate::logs::REFUSED, Some(message)) => format!("gets a refusal for m{message}"),
            (crate::logs::SEND, Some(message)) => format!("tries to send m{message}"),
            _ => wording::of_election(other).unwrap_or_else(|| other.f.clone()),
        },
        Event::Read { node, key, .. } | Event::Write { node, key, .. } | Event::Cas { node, key, .. } => {
            let node = names.name(*node);
            let is_read = matches!(op.event, Event::Read { .. });
            match (op.kind, is_read) {
                (Kind::Invoke, true) => format!("asks {node} to read key {key}"),
                (Kind::Invoke, false) => format!("asks {node} to write key {key}"),
                (_, true) => format!("reads key {key} at {node}"),
                (_, false) => format!("writes key {key} at {node}"),
            }
        }
        // This event stands for a refused request to a register, so it normally matches the refusals above.
        Event::Unavailable { .. } => "uses a register".to_owned(),
    };
    (process, what)
}

/// Inserts "node" before a node's name that looks like a client's, as in "client 2 asks node client2".
fn mark_node(step: &mut Step, names: &Names) {
    let words = step.what.split(' ').map(|word| word.trim_end_matches([':', ',']));
    let node = words.filter(|word| word.starts_with("client")).find(|word| names.find(word).is_some());
    if let (Actor::Client(_), Some(node)) = (step.actor(), node) {
        step.what = step.what.replacen(node, &format!("node {node}"), 1);
    }
}

/// The search of a second reading for the cited ops.
pub(crate) struct CitedOpSearch {
    /// The citations of an op about a message, each as the index of its proof and its index in that proof.
    by_message: BTreeMap<Message, Vec<(usize, usize)>>,
    /// The citations of a line, in the same form.
    by_line: BTreeMap<u64, Vec<(usize, usize)>>,
    /// How many citations of a message still lack a final match. Their line is unknown, so they may be anywhere.
    unlocated_count: usize,
    /// The last line that is cited. The search goes at least this far.
    last_named_line: u64,
    /// The line at which we give up on those.
    give_up_line: u64,
    is_done: bool,
}

impl CitedOpSearch {
    /// Collects the ops that these proofs still lack. `waited` is the most lines by which any delivery in the history
    /// preceded its broadcast; the search goes that much further.
    pub(crate) fn of(proofs: &[Proof], longest_wait: u64) -> CitedOpSearch {
        let mut search = CitedOpSearch {
            by_message: BTreeMap::new(),
            by_line: BTreeMap::new(),
            unlocated_count: 0,
            last_named_line: 0,
            give_up_line: 0,
            is_done: false,
        };
        for (proof_index, proof) in proofs.iter().enumerate() {
            for (cited_index, cited_op) in proof.cited_ops.iter().enumerate() {
                if let OpRef::Line(index) = cited_op.op {
                    search.by_line.entry(index).or_default().push((proof_index, cited_index));
                    search.last_named_line = search.last_named_line.max(index);
                }

                let Some(message) = cited_op.op.message() else { continue };
                search.by_message.entry(message).or_default().push((proof_index, cited_index));
                match cited_op.op {
                    OpRef::DeliveryBefore(.., index) => search.last_named_line = search.last_named_line.max(index),
                    _ => {
                        search.unlocated_count += 1;
                        search.give_up_line = search
                            .give_up_line
                            .max(proof.completed_at().saturating_add(EXTRA_SEARCH_LINES).saturating_add(longest_wait));
                    }
                }
            }
        }

        search.is_done = search.by_message.is_empty() && search.by_line.is_empty();
        search
    }

    /// Whether the search can still find something.
    pub(crate) fn is_running(&self) -> bool {
        !self.is_done
    }

    /// Matches the next op of the second reading against the citations that may describe it.
    pub(crate) fn offer(&mut self, op: &Op, proofs: &mut [Proof], names: &Names) {
        let message = match &op.event {
            Event::Request { message, .. } | Event::Broadcast(message) | Event::Deliver { message, .. } => {
                Some(*message)
            }
            Event::Other(other) if other.f == crate::logs::SEND => other.message(),
            _ => None,
        };
        if let Some(cited_ops) = message.and_then(|message| self.by_message.get_mut(&message)) {
            for (proof_index, cited_index) in cited_ops {
                let cited_op = &mut proofs[*proof_index].cited_ops[*cited_index];
                let was_open = !cited_op.is_final;
                cited_op.offer(op, names);
                if was_open && cited_op.is_final {
                    self.unlocated_count -= 1;
                }
            }
        }
        for (proof_index, cited_index) in self.by_line.get(&op.index).into_iter().flatten() {
            proofs[*proof_index].cited_ops[*cited_index].offer(op, names);
        }

        self.is_done = op.index >= self.last_named_line && (self.unlocated_count == 0 || op.index >= self.give_up_line);
    }
}

impl Proof {
    /// The index of the last known op, or the end of the file if none is known.
    fn completed_at(&self) -> u64 {
        let lines = self.cited_ops.iter().filter_map(|cited_op| match cited_op.op {
            OpRef::Line(index) => Some(index),
            _ => cited_op.line(),
        });
        lines.max().unwrap_or(u64::MAX)
    }

    /// The witness: the ops that were found, and the faults at the same nodes and links in that time.
    pub(crate) fn into_witness(mut self, faults: &[RecordedFault], members: &Members, names: &Names) -> Witness {
        // The witness names the first of `nodes`. For a checker program, that is the node of the last op that has one.
        self.nodes.extend(self.cited_ops.iter().rev().filter_map(|cited_op| cited_op.node));
        let mut bars: Vec<Bar> = self.cited_ops.iter().filter_map(|cited_op| cited_op.bar.clone()).collect();
        bars.sort_by_key(|bar| bar.lines.first().copied());
        let details = self.cited_ops.iter_mut().find_map(|cited_op| cited_op.details.take());

        // Cited ops that the second reading did not find are left out.
        let mut steps = Vec::new();
        for cited_op in self.cited_ops {
            let Some(mut step) = cited_op.found else { continue };
            mark_node(&mut step, names);
            step.subjects.extend(cited_op.subjects);
            steps.push(step);
        }

        // Each relevant fault goes before the first step that happened after it began.
        for step in context::steps(faults, &self.nodes, &steps, members, names) {
            let at = steps.iter().position(|other| other.index > step.index).unwrap_or(steps.len());
            steps.insert(at, step);
        }

        // If the system has its own ids for the messages, the sentence lists them.
        let ids =
            self.messages.iter().filter_map(|number| Some(format!("m{number} is \"{}\"", names.message(*number)?)));
        let ids = ids.collect::<Vec<_>>().join(", ");
        let message_ids: Option<Vec<String>> =
            self.messages.iter().map(|number| names.message(*number).map(str::to_owned)).collect();
        Witness {
            sentence: if ids.is_empty() { self.sentence } else { format!("{} ({ids})", self.sentence) },
            steps,
            node: self.nodes.first().map(|node| names.name(*node).to_owned()),
            messages: self.messages,
            shape: self.shape.to_owned(),
            consequence_of: self.consequence_of,
            bars,
            message_ids: message_ids.unwrap_or_default(),
            details: details.map(|details| *details).unwrap_or_default(),
        }
    }
}
