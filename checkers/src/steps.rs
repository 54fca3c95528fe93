//! Typed steps: what the steps of a witness mean, for programs. The sentences of a [`Witness`] are for people, and may
//! change.

use std::collections::{BTreeMap, BTreeSet};

use crate::op::{Event, Kind, Message, Op, Process};
use crate::outage::Outage;
use crate::reason::Reason;
use crate::verdict::{Step, Verdict, Witness};

/// A verdict, with its typed reasons and the typed steps of its witnesses.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TypedVerdict {
    /// The verdict.
    pub verdict: Verdict,
    /// The steps of all its witnesses, in their order.
    pub(crate) steps: Vec<TypedSteps>,
    pub(crate) reasons: Vec<Reason>,
    /// For a real system: the longest outage of each fault, and the longest without one; the longest first.
    pub outages: Option<Vec<Outage>>,
    /// How many ops record the effect of a fault, by its class and name.
    pub effects: BTreeMap<(String, String), u64>,
    /// Whether an op changes the members, or names a node's version. Otherwise the first line says all about the nodes.
    pub has_changing_nodes: bool,
    /// The nodes that stayed down although they had to be up.
    pub down: DownNodes,
    /// Why a promise is unknown, if its checker failed or could not read a reply. A run with a violation can have this
    /// too.
    pub checker_error: Option<String>,
    pub(crate) order_form: OrderForm,
    /// What the history's demand still waits for, if it has one that has not ended.
    pub owed: Option<crate::logs::Owed>,
    /// The groups of messages, in the order of their names.
    pub groups: Vec<crate::messaging::GroupCount>,
    /// Where receivers skipped messages, against FIFO order.
    pub gaps: crate::messaging::Gaps,
}

/// The form in which FIFO and causal order were judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OrderForm {
    #[default]
    Strict,
    GapsAllowed,
    /// FIFO order allows gaps only between sessions, and causal order allows any.
    Sessions,
}

/// Nodes that are down or not ready at the end of a run, and that no fault excuses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DownNodes {
    /// For the name of each, the index of the op that began its last incarnation.
    pub last_starts: BTreeMap<String, u64>,
    /// The broken promises about deliveries, final reads and leaders that would have no violation if a fault had killed
    /// them.
    pub properties: Vec<String>,
    /// For each node that has restarted and acknowledged a write since its latest crash: the time of that write, in ns.
    pub back_since_ns: BTreeMap<String, u64>,
}

/// The steps of one witness, in its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypedSteps {
    steps: Vec<TypedStep>,
    pub(crate) details: Details,
    pub(crate) message_ids: BTreeMap<Message, String>,
}

/// What a witness says about a group of messages, or a test, an assertion or a program that has failed. Empty for all
/// other witnesses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Details {
    /// The program's own words, as far as the witness quotes them.
    pub message: Option<String>,
    /// How the program ended: `code 1`, `signal 6` or `timeout`.
    pub status: Option<String>,
    /// Whether a test failed before any fault had begun.
    pub is_before_faults: bool,
    /// Whether the witness is about cases that a test has reported as failed, and not about how its program ended.
    pub is_test_case: bool,
    /// Whether an assertion marks a place that must never be reached. A correct run doesn't evaluate it.
    pub is_unreachable: bool,
    /// The group of the messages, if the history has several.
    pub group: Option<std::sync::Arc<crate::messaging::Group>>,
    /// The sender of the messages, if only the order of that node's messages matters.
    pub sender: Option<String>,
}

/// The meaning of a [`Step`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TypedStep {
    /// The op's index, as in the step.
    pub index: u64,
    /// What happened.
    pub action: Action,
    /// What the argument is about at this step.
    pub subjects: Vec<Subject>,
}

/// The actor of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Actor<'a> {
    /// A client, by its number.
    Client(u64),
    /// A node, by its name.
    Node(&'a str),
    /// The part of the harness that injects faults.
    Nemesis,
}

/// What happened in a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// A node broadcast a message.
    Broadcasts(Message),
    /// A node delivered a message.
    Delivers(Message),
    /// A client read a register.
    Reads,
    /// The run was declared healed and drained.
    Drains,
    /// Anything else.
    #[default]
    Other,
}

/// Something that a witness mentions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// A node, by its name, that may have no step of its own: one that lacks a message, or got a vote.
    Node(String),
    /// A number that a client wrote or added.
    Value(u64),
    /// A term.
    Term(u64),
    /// An entry of a replicated log, by its index.
    Entry(u64),
    /// A charge, by its number.
    Charge(u64),
}

impl TypedVerdict {
    /// Why the run is inconclusive or has nothing to judge: one reason for each sentence of its outcome.
    pub fn reasons(&self) -> &[Reason] {
        &self.reasons
    }

    /// Every witness of the verdict, with its typed steps.
    pub fn witnesses(&self) -> impl Iterator<Item = (&Witness, &TypedSteps)> {
        self.verdict.properties.iter().flat_map(|property| &property.witnesses).zip(&self.steps)
    }

    /// The typed steps of one of the verdict's witnesses.
    pub fn steps_of(&self, witness: &Witness) -> Option<&TypedSteps> {
        // The witness itself is the quickest to find, and no other can be mistaken for it.
        if let Some((_, steps)) = self.witnesses().find(|(known, _)| std::ptr::eq(*known, witness)) {
            return Some(steps);
        }
        let is_it = |(known, _): &(&Witness, _)| known.steps == witness.steps && known.sentence == witness.sentence;
        self.witnesses().find(is_it).map(|(_, steps)| steps)
    }
}

impl TypedSteps {
    /// Each step.
    pub fn iter(&self) -> impl Iterator<Item = &TypedStep> {
        self.steps.iter()
    }

    /// The failed test, assertion or program that the witness is about.
    pub fn details(&self) -> &Details {
        &self.details
    }

    /// The program's own id of each message in the witness, by its number. Empty if the program numbers its messages.
    pub fn message_ids(&self) -> &BTreeMap<Message, String> {
        &self.message_ids
    }

    /// What happened in the step with this op.
    pub fn action(&self, index: u64) -> Action {
        self.iter().find(|step| step.index == index).map(|step| step.action).unwrap_or_default()
    }

    /// The subjects of all steps.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.iter().flat_map(|step| &step.subjects)
    }

    /// The numbers of the subjects of one kind: `numbers(Subject::Term)`.
    pub fn numbers(&self, kind: fn(u64) -> Subject) -> BTreeSet<u64> {
        let number = |subject: &Subject| match *subject {
            Subject::Value(n) | Subject::Term(n) | Subject::Entry(n) | Subject::Charge(n) => Some(n),
            Subject::Node(_) => None,
        };
        self.subjects().filter_map(|subject| number(subject).filter(|number| kind(*number) == *subject)).collect()
    }
}

impl FromIterator<TypedStep> for TypedSteps {
    fn from_iter<I: IntoIterator<Item = TypedStep>>(steps: I) -> Self {
        Self { steps: steps.into_iter().collect(), ..Self::default() }
    }
}

impl TypedStep {
    /// The typed step for an op, from the op alone.
    pub fn of(op: &Op) -> Self {
        let (action, subject) = match (op.process, &op.event) {
            (_, Event::Broadcast(message)) => (Action::Broadcasts(*message), None),
            (_, Event::Deliver { message, .. }) => (Action::Delivers(*message), None),
            (_, Event::Leader { term }) => (Action::Other, Some(Subject::Term(*term))),
            (Process::Nemesis, Event::Other(other)) if other.f == "drained" => (Action::Drains, None),
            (Process::Client(_), Event::Other(other)) if other.f == "add" && op.kind == Kind::Invoke => (
                Action::Other,
                other.value.get("element").unwrap_or(&other.value["delta"]).as_u64().map(Subject::Value),
            ),
            _ => (Action::Other, None),
        };
        Self { index: op.index, action, subjects: subject.into_iter().collect() }
    }

    /// A step about which nothing is known yet.
    pub(crate) fn at(index: u64) -> Self {
        Self { index, action: Action::Other, subjects: Vec::new() }
    }
}

impl Step {
    /// The client, node or nemesis that acted.
    pub fn actor(&self) -> Actor<'_> {
        match (self.process.as_str(), self.process.strip_prefix("client ").map(str::parse)) {
            ("nemesis", _) => Actor::Nemesis,
            (_, Some(Ok(client))) => Actor::Client(client),
            (node, _) => Actor::Node(node),
        }
    }
}
