//! The verdict: what a history proves about each property, with the few ops that prove each violation.
//!
//! Fields marked `#[serde(skip)]` are not in `verdict.json`, so they are empty in a verdict that was read from JSON.
//! To get them, check the history again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::faults::Moment;
use crate::header::Condition;
use crate::logs::Owed;
use crate::messaging::{Gaps, GroupCount};
use crate::op::{Event, Kind, Message, Op, Process};
use crate::outage::Outage;
use crate::reason::Reason;
use crate::statistics::Statistics;
use crate::steps::{Action, Actor, Details, Subject};

/// The format version of `verdict.json`.
pub const FORMAT: u32 = 1;

/// Whether a property held. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Judgement {
    /// The property held.
    Valid,
    /// The history can't decide the property. The verdict has the reason.
    Unknown,
    /// The property was violated, as the witnesses prove.
    Invalid,
}

/// What a run has shown about a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// The witnesses prove a violation.
    Violated,
    /// The run may hide a violation. Other runs can't make up for that.
    InDoubt,
    /// The promise could have been violated, and was not.
    Held,
    /// Nothing could have violated the promise. Another run can make up for that.
    Untested,
}

/// Whether the property counts for the run's outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// Promised, and its condition held: a violation is a bug.
    Promised,
    /// Promised, but not in force in this run; the string says why (`n2, the sender of m4, crashed`; `outside the
    /// model: ...`).
    NotInForce(String),
    /// Not promised: classified only.
    NotPromised,
}

/// The verdict on one property.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PropertyVerdict {
    /// The property's name, such as `fifo-order`.
    pub property: String,
    /// The promised condition, if it was promised or required.
    pub promised: Option<Condition>,
    /// Whether the property counts for the run's outcome.
    pub standing: Standing,
    /// The judgement. It counts for the run if the standing is `Promised`.
    pub judgement: Judgement,
    /// What the run has shown, if the property is promised. Verdicts that were stored before 0.9 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    /// Why the judgement is `unknown`, or a caveat to another judgement, such as what had to be excused.
    pub reason: Option<String>,
    /// How often the property could have failed; 0 means that it is untested.
    pub exercised: u64,
    /// The total number of violations.
    pub violations: u64,
    /// The first few violations, in the order of the history.
    pub witnesses: Vec<Witness>,
}

/// The proof of one violation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Witness {
    /// One sentence in plain words that names the nodes and the messages.
    pub sentence: String,
    /// The few ops that prove it, in the order of the argument (a reader numbers them 1, 2, ...).
    pub steps: Vec<Step>,
    /// The name of the node that broke the property, if any.
    pub node: Option<String>,
    /// The messages in the sentence.
    pub messages: Vec<u64>,
    /// The kind of violation (`gap`, `swap`, `duplicate`, ...).
    pub shape: String,
    /// The earlier violation that caused this one; absent for a first one.
    pub consequence_of: Option<String>,
    /// The operations as intervals in time, in the order of their calls; empty if intervals prove nothing here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bars: Vec<Bar>,
    /// The program's own id of each of the `messages`; empty if the program numbers them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub message_ids: Vec<String>,
    /// The group of messages, or the failed test, assertion or program, that the witness is about.
    #[serde(skip)]
    pub details: Details,
}

/// An operation as an interval, drawn as a bar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bar {
    /// The client.
    pub client: u32,
    /// The name of the node.
    pub node: String,
    /// What the operation did: `write 3`, `read 2`, `cas 3 to 4`.
    pub what: String,
    /// When the request was sent, ns since the run began.
    pub begin_ns: u64,
    /// When the client got the reply; absent if it never did. Then the operation may take effect at any later time.
    pub end_ns: Option<u64>,
    /// The indices of its first op and, if it completed, of its last op.
    pub lines: Vec<u64>,
    /// Whether this is the operation that does not fit.
    pub is_wrong: bool,
}

/// One op of a witness.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// The op's index: its line in history.jsonl, counted from 0.
    pub index: u64,
    /// The op's time, ns since the run began.
    pub time: u64,
    /// The process: `n1`, `client 3`, `nemesis`.
    pub process: String,
    /// What the process did: `broadcasts m17`, `delivers m17`, `exits`.
    pub what: String,
    /// Why the op matters here: `n3 has not delivered m17 yet`.
    pub fact: String,
    /// What happened, for programs.
    #[serde(skip)]
    pub action: Action,
    /// What the argument is about at this step.
    #[serde(skip)]
    pub subjects: Vec<Subject>,
}

/// The outcome of the run as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// Every promised property held.
    Clean,
    /// A promised property was violated. This wins over everything else.
    Violation,
    /// A promise is in doubt, a required one is untested, the history is cut short, or a requested fault had no effect.
    /// Each reason is a sentence; [`Verdict::reasons`] has them as values.
    Inconclusive(Vec<String>),
    /// Nothing to judge: nothing happened, or no required promise was tested.
    Nothing(String),
}

/// All that a history proves. `verdict.json` has the fields up to `statistics`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// [`FORMAT`].
    pub format: u32,
    /// The system in the header; empty if there was no header.
    pub system: String,
    /// The outcome.
    pub outcome: Outcome,
    /// The strongest isolation levels that this history is consistent with; without transactions, the strongest
    /// broadcast models.
    pub classification: Vec<String>,
    /// Every property, in the order of the table of checkers.
    pub properties: Vec<PropertyVerdict>,
    /// What happened, in numbers.
    pub counts: Counts,
    /// What clients measured: latencies, losses, availability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics: Option<Statistics>,
    /// Why the run is inconclusive or has nothing to judge: one reason for each sentence of its outcome.
    #[serde(skip)]
    pub reasons: Vec<Reason>,
    /// In a run with a violation: why it would not have been OK anyway. That matters if the violation is expected.
    #[serde(skip)]
    pub reasons_beside_violations: Vec<Reason>,
    /// The faults that the user requested, each of which has to have an effect.
    #[serde(skip)]
    pub requested_faults: Vec<String>,
    /// For a real system: the longest outage of each fault, and the longest without one; the longest first.
    #[serde(skip)]
    pub outages: Option<Vec<Outage>>,
    /// How many ops record the effect of a fault, by its class and name.
    #[serde(skip)]
    pub effects: BTreeMap<(String, String), u64>,
    /// Whether the first line is known to say all about the nodes: no op changes the members, or names a version.
    #[serde(skip)]
    pub has_fixed_nodes: bool,
    /// The nodes that stayed down although they had to be up.
    #[serde(skip)]
    pub down: DownNodes,
    /// Why a promise is unknown, if its checker failed or could not read a reply. A run with a violation can have this
    /// too.
    #[serde(skip)]
    pub checker_error: Option<String>,
    /// Selects the [`definition`](Self::definition) of FIFO and causal order.
    #[serde(skip)]
    pub(crate) order_form: OrderForm,
    /// What the history's demand still waits for, if it has one that has not ended.
    #[serde(skip)]
    pub owed: Option<Owed>,
    /// The groups of messages, in the order of their names.
    #[serde(skip)]
    pub groups: Vec<GroupCount>,
    /// Where receivers skipped messages, against FIFO order.
    #[serde(skip)]
    pub gaps: Gaps,
    /// The verdict of the tool that recorded the history, in words, if it differs. Only a caller that has that tool's
    /// results can set this.
    #[serde(skip)]
    pub dissent: Option<String>,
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
pub struct DownNodes {
    /// For the name of each, the index of the op that began its last incarnation.
    pub last_starts: BTreeMap<String, u64>,
    /// The broken promises about deliveries, final reads and leaders that would have no violation if a fault had killed
    /// them.
    pub properties: Vec<String>,
    /// For each node that has restarted and acknowledged a write since its latest crash: the time of that write, in ns.
    pub back_since_ns: BTreeMap<String, u64>,
}

impl PropertyVerdict {
    /// Makes an untested promise stand for other runs, in which it held.
    pub fn restate_as_held(&mut self, checks: u64, note: &str) {
        self.standing = Standing::Promised;
        self.judgement = Judgement::Valid;
        self.status = Some(Status::Held);
        self.exercised = checks;
        self.reason = Some(note.to_owned());
        self.violations = 0;
        self.witnesses.clear();
    }
}

/// Why the promises of other workloads are not judged in a run of tests or of a script.
pub const OTHER_WORKLOAD: &str = "its workload did not run";

/// The name of a system in a verdict, with the profile of its disks: `etcd (ext4 disks)`.
pub(crate) fn with_disk(system: String, profile: Option<String>) -> String {
    profile.map_or(system.clone(), |profile| format!("{system} ({profile} disks)"))
}

impl Witness {
    /// The program's own id of each of the [`messages`](Self::messages). Empty if the program numbers them.
    pub fn ids(&self) -> impl Iterator<Item = (Message, &str)> {
        self.messages.iter().copied().zip(self.message_ids.iter().map(String::as_str))
    }

    /// The subjects of all steps.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.steps.iter().flat_map(|step| &step.subjects)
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

impl Step {
    /// A step with its words, but without an action or subjects.
    pub(crate) fn at(Moment { index, time }: Moment, process: String, what: String, fact: String) -> Self {
        Self { index, time, process, what, fact, action: Action::Other, subjects: Vec::new() }
    }

    /// The step for an op, with the action and the subject that the op alone shows.
    pub fn of(op: &Op, process: String, what: String, fact: String) -> Self {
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
        Self { index: op.index, time: op.time, process, what, fact, action, subjects: subject.into_iter().collect() }
    }

    /// The client, node or nemesis that acted.
    pub fn actor(&self) -> Actor<'_> {
        match (self.process.as_str(), self.process.strip_prefix("client ").map(str::parse)) {
            ("nemesis", _) => Actor::Nemesis,
            (_, Some(Ok(client))) => Actor::Client(client),
            (node, _) => Actor::Node(node),
        }
    }
}

impl Verdict {
    /// The profile of the disks that temblor served, if it did.
    pub fn disk_profile(&self) -> Option<&str> {
        Some(self.system.strip_suffix(" disks)")?.rsplit_once(" (")?.1)
    }
}

/// How long the service took to recover from a kind of fault: until a request from after the fault was acknowledged or,
/// for a broadcast, delivered at all running nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recoveries {
    /// Faults with a recovery.
    pub seen: u64,
    /// Faults after which no request completed everywhere.
    pub unseen: u64,
    /// The median, us, from the end of the fault.
    pub median_us: u64,
    /// The longest, us.
    pub longest_us: u64,
}

/// What happened in a history, in numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Lines read.
    pub ops: u64,
    /// Requests invoked.
    pub invoked: u64,
    /// Requests that returned `ok`.
    pub acknowledged: u64,
    /// Requests definitely refused.
    pub failed: u64,
    /// Requests with an unknown outcome.
    pub indeterminate: u64,
    /// Broadcasts reported by nodes.
    pub broadcasts: u64,
    /// Deliveries reported by nodes.
    pub deliveries: u64,
    /// Faults that had an effect, by name, in alphabetical order.
    #[serde(rename = "bites")]
    pub hits: BTreeMap<String, u64>,
    /// How long the service took to recover, by the fault's name.
    #[serde(default)]
    pub recoveries: BTreeMap<String, Recoveries>,
    /// Nodes that crashed because of a fault.
    pub crashed: u64,
    /// Whether the history ends before its `drained` line.
    pub cut_short: bool,
    /// The nodes that the heal left out, and that could not return as planned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
}
