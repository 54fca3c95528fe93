//! The interface of a checker: it receives the events of a history, and returns a finding at the end.
//!
//! A checker receives the deliveries of each node in that node's order, and each delivery only once the position of its
//! message is final; [`crate::judge`] holds it back until then. So findings do not depend on how pipes race.

use crate::census::Census;
pub(crate) use crate::delivery::{Delivery, SpuriousDelivery};
use crate::header::{Acknowledges, Condition};
use crate::isolation::analysis::Analysis;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::logs::Logs;
use crate::ledger::logs::absence::Absences;
use crate::ledger::logs::estimates::backlogs::Backlog;
use crate::ledger::messages::{Id, MessageFlag};
pub(crate) use crate::ledger::reports::{LogError, Misbehaviour, NodeReport, ReportContent};
pub(crate) use crate::ledger::requests::RecordedRequest;
use crate::messaging::Gaps;
use crate::op::{Names, Node};
use crate::options::FifoGaps;
use crate::orders::Orders;
use crate::proof::{CitedOp, Proof};
use crate::statistics::Availability;
use crate::steps::{Action, Subject};
use crate::tally::Tally;
use crate::text::LISTED;
pub(crate) use crate::text::listed;
use crate::unknown::{Unknown, UnknownKind};
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeMap;

/// A checker at work on one history. Each property implements only the methods that it needs.
pub(crate) trait Property {
    /// Whether the checker wants deliveries. Called once.
    fn wants_deliveries(&self) -> bool {
        false
    }

    /// Whether the checker wants broadcasts. Called once.
    fn wants_broadcasts(&self) -> bool {
        false
    }

    /// Whether the checker wants deliveries of messages that no node broadcast. Called once.
    fn wants_spurious_deliveries(&self) -> bool {
        false
    }

    /// The requests of clients that the checker wants, by their `f`. Called once. They count as requests in the
    /// verdict.
    fn wants(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether this invocation of a wanted request changes nothing. A run in which only such requests succeed tests too
    /// little.
    fn only_reads(&self, _f: &str, _value: &Value) -> bool {
        false
    }

    /// A client sent a wanted request, or it completed; `request.kind` says which. A request may never complete. The
    /// value may be anything; that of a `fail` has the code of its error, if any, under [`crate::op::ERROR_CODE`].
    fn requested(&mut self, _ledger: &Ledger, _request: &RecordedRequest, _f: &str, _value: &Value) {}

    /// A node broadcast a message. The ledger has already recorded it.
    fn broadcast(&mut self, _ledger: &Ledger, _node: Node, _id: Id) {}

    /// A node delivered a message. The ledger has already recorded it.
    fn delivered(&mut self, _ledger: &Ledger, _delivery: &Delivery) {}

    /// A node delivered a message that no node broadcast.
    fn delivered_spurious(&mut self, _invention: &SpuriousDelivery) {}

    /// A node restarted without its memory (mode `stop`), in its own order.
    fn restarted(&mut self, _node: Node) {}

    /// A node reported something other than a broadcast or a delivery.
    fn reported(&mut self, _ledger: &Ledger, _report: &NodeReport) {}

    /// Returns the finding, at the end of the history.
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding;
}

/// All that is known at the end of a history, from which a checker derives its finding.
pub(crate) struct HistoryEnd<'a> {
    /// The facts of the whole history.
    pub ledger: &'a Ledger,
    /// The delivery orders of the nodes.
    pub orders: &'a Orders,
    /// The analysis of the transactions, once an isolation level has made it.
    pub isolation: &'a OnceCell<Analysis>,
    /// The nodes' names.
    pub names: &'a Names,
    /// All nodes, whatever their role, and whether or not they are members in the end.
    pub processes: &'a [Node],
    /// The replicas: the members in the end whose role serves.
    pub group: &'a [Node],
    /// The faulty nodes of each role.
    pub censuses: &'a [Census],
    /// The last line that counts: `drained`, or else the last line of the file.
    pub last: Moment,
    /// How the history ends.
    pub close: &'a RunEnd,
    /// The number of deliveries.
    pub deliveries: u64,
    /// The requests that never completed.
    pub open_requests: u64,
    /// How many requests there were, and how many succeeded.
    pub requests: Availability,
    /// The share of requests that have to succeed, in millionths.
    pub availability_ppm: u32,
    /// The promises.
    pub promises: &'a BTreeMap<String, Condition>,
    /// The form of FIFO order.
    pub fifo_gaps: FifoGaps,
    /// How long the system had to settle after the heal, us, if the history says so.
    pub settle_us: Option<u64>,
}

/// How a history ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunEnd {
    /// `drained` is `ok`: everything still missing will never come.
    Drained,
    /// `drained` is `info`: the harness was late, so missing events prove nothing.
    Late {
        /// How late, us.
        late_us: u64,
    },
    /// There is no `drained` line.
    CutShort,
}

/// The result of a checker. It starts as a tally of violations, and the builder methods add what weakens it.
pub(crate) struct Finding {
    /// The violations, or unmet obligations if `doubt` is set.
    pub tally: Tally<Proof>,
    /// Why the violations prove nothing. If set, a property with violations is unknown instead of violated.
    pub doubt: Option<Unknown>,
    /// Why the lack of violations proves nothing. If set, a property without violations is unknown.
    pub unknown: Option<Unknown>,
    /// How often the property could have been violated.
    pub exercised: u64,
    /// What else the verdict has to say about the property.
    pub note: Option<Note>,
    /// Why the run has not tested the property, whatever `exercised` says.
    pub untested: Option<String>,
    /// Whether missing deliveries had to be excused. The history then proves no model of broadcast.
    pub has_excused_loss: bool,
    /// The number and total size of the gaps that violate strict FIFO order.
    pub gaps: Gaps,
}

/// What a finding's violations prove.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    NoViolation,
    Doubtful,
    Proven,
}

/// A sentence that a checker adds to the verdict on its property.
pub(crate) enum Note {
    /// What was excused, if the property held.
    Excused(String),
    /// Why the promise does not cover these violations.
    NotInForce(String),
    /// What would stay open without these violations, since a user may expect them.
    Undecided(String),
}

impl Finding {
    /// The finding of a safety checker: a violation is a proof, whatever comes later.
    pub(crate) fn of_safety(tally: Tally<Proof>, exercised: u64) -> Finding {
        Finding {
            tally,
            doubt: None,
            unknown: None,
            exercised,
            note: None,
            untested: None,
            has_excused_loss: false,
            gaps: Gaps::default(),
        }
    }

    /// A finding without violations, of a property that was not exercised.
    pub(crate) fn empty() -> Finding {
        Finding::of_safety(Tally::new(), 0)
    }

    /// Whether there are violations, and whether they are in doubt.
    pub(crate) fn severity(&self) -> Severity {
        match (self.tally.total(), &self.doubt) {
            (0, _) => Severity::NoViolation,
            (_, Some(_)) => Severity::Doubtful,
            (_, None) => Severity::Proven,
        }
    }

    /// Combines two findings. A doubt about the violations in one does not extend to those in the other.
    pub(crate) fn worst(mut self, mut other: Finding) -> Finding {
        if other.severity() > self.severity() {
            std::mem::swap(&mut self, &mut other);
        }
        if other.doubt.is_none() {
            self.tally.merge(other.tally);
            self.gaps.add(other.gaps);
        }

        self.note = other.note.or(self.note);
        self.has_excused_loss |= other.has_excused_loss;
        self.exercised += other.exercised;
        self.unknown_if_held(other.unknown).untested_if_held(other.untested)
    }

    /// Makes the result unknown for this cause if there is no violation. A violation still counts. An earlier cause
    /// wins, except over a doubt, which must not pass for a gap or for a busy host.
    pub(crate) fn unknown_if_held(self, cause: Option<impl Into<Unknown>>) -> Finding {
        let causes = self.unknown.into_iter().chain(cause.map(Into::into));
        let unknown = causes.min_by_key(|cause| !matches!(cause.kind, UnknownKind::Doubt | UnknownKind::CheckerError));
        Finding { unknown, ..self }
    }

    /// Puts the property in doubt, if there is no violation: something looks like one, and only a guess excuses it.
    pub(crate) fn in_doubt_if_held(self, evidence: Option<String>) -> Finding {
        self.unknown_if_held(evidence.map(|why| UnknownKind::Doubt.because(why)))
    }

    /// Makes the result unknown for this cause if there are violations, which it puts in doubt. An earlier cause wins.
    pub(crate) fn unknown_if_violated(self, cause: Option<impl Into<Unknown>>) -> Finding {
        Finding { doubt: self.doubt.or(cause.map(Into::into)), ..self }
    }

    /// Makes the property untested for this cause, if there is no violation. An earlier cause wins.
    pub(crate) fn untested_if_held(self, cause: Option<String>) -> Finding {
        Finding { untested: self.untested.or(cause), ..self }
    }

    /// Adds notes on what was not judged, which the verdict shows if the property held.
    pub(crate) fn with_notes(mut self, notes: impl IntoIterator<Item = Option<String>>) -> Finding {
        for added in notes.into_iter().flatten() {
            match &mut self.note {
                Some(Note::Excused(text)) => *text += &format!("; {added}"),
                note => *note = Some(Note::Excused(added)),
            }
        }
        self
    }

    /// Adds the deliveries that logs lack without proving a violation.
    pub(crate) fn with_absences(mut self, absences: &Absences, logs: &Logs) -> Finding {
        self.has_excused_loss |= absences.has_loss();
        let finding = self.in_doubt_if_held(absences.doubt(logs)).unknown_if_held(absences.unknown(logs));
        finding.with_notes([absences.excused_losses(), absences.in_flight()])
    }
}

impl HistoryEnd<'_> {
    /// A node's name.
    pub(crate) fn name(&self, node: Node) -> &str {
        self.names.name(node)
    }

    /// A message's name.
    pub(crate) fn message(&self, id: Id) -> String {
        format!("m{}", self.ledger.messages.get(id).number)
    }

    /// A node's name, which distinguishes the nodes if one left and another joined under its name.
    pub(crate) fn distinct_name(&self, node: Node) -> String {
        let name = self.name(node);

        // `names.find` returns the latest node with this name.
        let is_later = (0..node.0).any(|earlier| self.name(Node(earlier)) == name);
        match (is_later, self.names.find(name) == Some(node)) {
            (false, true) => name.to_owned(),
            (true, true) => format!("the new {name}"),
            (_, false) => format!("an earlier {name}"),
        }
    }

    /// A suffix for the sentence "these nodes never delivered the message". It is empty unless one of them reported the
    /// message at a position that already held another.
    pub(crate) fn except_in_conflict(&self, nodes: &[Node], id: Id) -> &'static str {
        let message = self.ledger.messages.get(id).number;
        let is_reported = nodes.iter().any(|node| self.ledger.nodes.get(*node).log.is_conflicting(message));
        if is_reported { " (except at a position that already held another message)" } else { "" }
    }

    /// Cites the `drained` line, as the last op of a proof that an event never happened.
    pub(crate) fn cite_end(&self, fact: String) -> CitedOp {
        CitedOp::known(self.last, "nemesis", "declares the run healed and drained".to_owned(), fact)
            .doing(Action::Drains)
    }

    /// The nodes that a sentence names with [`listed`], as subjects.
    pub(crate) fn listed_nodes(&self, nodes: impl IntoIterator<Item = Node>) -> Vec<Subject> {
        nodes.into_iter().take(LISTED).map(|node| Subject::Node(self.name(node).to_owned())).collect()
    }

    /// Whether more nodes of some role are faulty than the model allows.
    pub(crate) fn has_too_many_faulty(&self) -> bool {
        self.censuses.iter().any(Census::is_exceeded)
    }

    /// The nodes that served clients at the beginning.
    pub(crate) fn initial_replicas(&self) -> impl Iterator<Item = Node> {
        let members = &self.ledger.members;
        self.processes.iter().copied().filter(|node| members.is_initial_member(*node) && members.serves(*node))
    }

    /// The replicas that are correct.
    pub(crate) fn correct(&self) -> Vec<Node> {
        self.group.iter().copied().filter(|node| !self.ledger.faulty(*node)).collect()
    }

    /// The correct replicas that owe deliveries.
    pub(crate) fn correct_receivers(&self) -> Vec<Node> {
        self.correct().into_iter().filter(|node| self.ledger.is_receiver(*node)).collect()
    }

    /// Whether an `ok` promises that the message is delivered even if its sender crashes later.
    pub(crate) fn acknowledged_for_ever(&self) -> bool {
        self.ledger.ok == Acknowledges::Delivered
    }

    /// Whether a message has an acknowledgement that binds whatever becomes of its sender. One in a log always does.
    pub(crate) fn is_acknowledged_for_ever(&self, id: Id) -> bool {
        self.acknowledged_for_ever() && self.ledger.messages.get(id).is(MessageFlag::Acknowledged)
            || self.ledger.logs.sends.acknowledgement(id).is_some()
    }

    /// Whether what this node acknowledged must still exist at the end. That is so if the system promises it despite
    /// crashes, if the node left gracefully and handed its data over, or if it is a correct replica.
    pub(crate) fn acknowledgements_count(&self, node: Node) -> bool {
        let has_handed_over = self.ledger.members.has_left(node) && self.ledger.nodes.get(node).left_gracefully;
        self.acknowledged_for_ever() || has_handed_over || self.group.contains(&node) && !self.ledger.faulty(node)
    }

    /// Why nodes are not to blame for what is still missing, if the run did not drain in time.
    pub(crate) fn excuse(&self) -> Option<String> {
        Some(match (self.close, self.ledger.service.overloaded) {
            (RunEnd::Drained, _) => return None,
            (RunEnd::Late { .. }, Some(node)) => {
                format!("{} was still serving old requests (try a lower --rate)", self.name(node))
            }
            (RunEnd::Late { late_us }, None) => {
                format!("the harness or a node waited {} ms for a processor", late_us.div_ceil(1_000))
            }
            (RunEnd::CutShort, _) => "the history is cut short".to_owned(),
        })
    }

    /// Why an obligation that is still unmet proves no violation, if there is such a reason.
    pub(crate) fn excuse_for_unmet_obligations(&self) -> Option<Unknown> {
        match self.close {
            RunEnd::Drained => self.ledger.node_with_unknown_snapshot.map(|node| {
                let why = format!("{} installed a snapshot of deliveries that no node reported", self.name(node));
                UnknownKind::UnreportedSnapshot.because(why)
            }),
            RunEnd::Late { .. } | RunEnd::CutShort => self.excuse().map(Unknown::from),
        }
    }

    /// The finding of a liveness checker; `tally` has the unmet obligations.
    pub(crate) fn finding_of_liveness(&self, tally: Tally<Proof>, exercised: u64) -> Finding {
        let doubt = self.excuse_for_unmet_obligations();
        let unknown = if self.correct().is_empty() {
            Some(format!("no node is correct{}", self.excused().map_or(String::new(), |it| format!(": {it}"))))
        } else if *self.close == RunEnd::CutShort && self.open_requests > 0 {
            Some("the history is cut short with requests open".to_owned())
        } else {
            None
        };
        Finding::of_safety(tally, exercised).unknown_if_violated(doubt).unknown_if_held(unknown)
    }

    /// The finding of a liveness checker that requires deliveries.
    pub(crate) fn finding_of_deliveries(&self, tally: Tally<Proof>, exercised: u64, absences: &Absences) -> Finding {
        let no_receiver = self.correct_receivers().is_empty().then_some("no node that receives messages is correct");
        let finding = self.finding_of_liveness(tally, exercised).unknown_if_held(no_receiver);
        finding.unknown_if_held(self.largest_backlog(absences)).with_absences(absences, &self.ledger.logs)
    }

    /// Why these absences leave a property unknown, with the names of a receiver that is far behind and its sender.
    fn largest_backlog(&self, absences: &Absences) -> Option<String> {
        if !absences.has_undecided() {
            return None;
        }
        let (receiver, sender, Backlog { missing, late }) =
            self.ledger.logs.backlogs.largest(&self.correct_receivers())?;
        Some(format!(
            "{} lacks {missing} of the {late} messages of {} from after the heal; {}",
            self.name(receiver),
            self.name(sender),
            absences.unknown(&self.ledger.logs)?
        ))
    }

    /// Describes the nodes that are faulty because of their disks, each with the fault and its own error.
    pub(crate) fn excused(&self) -> Option<String> {
        let each = self.processes.iter().filter(|node| self.ledger.members.has(**node)).filter_map(|node| {
            let state = self.ledger.nodes.get(*node);
            let fault = &state.disk_fault.as_ref().filter(|_| state.is_excused())?.fault;
            let error = state.error.as_ref().filter(|_| self.ledger.is_out_of_action(*node))?;
            Some(format!("{} did not come back after {fault}, with {error}", self.name(*node)))
        });
        Some(each.take(LISTED).collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    }
}
