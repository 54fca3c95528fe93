//! Checks FIFO order for subscriptions that may begin at any message: a session must have no holes.
//!
//! If a node delivers a and c in one session, and their sender broadcast b between them, the node must have delivered
//! b. A session that is still open at the end also owes that sender's later messages. Otherwise a node that stops
//! receiving would pass.

use std::collections::BTreeMap;

use super::filters::SessionFilters;
use super::recording::message_of;
use crate::applied;
use crate::ledger::faults::Moment;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::logs::estimates::backlogs::Backlog;
use crate::ledger::logs::{DELIVER, Logs};
use crate::ledger::members::Members;
use crate::ledger::messages::Id;
use crate::ledger::{Ledger, StreamPosition};
use crate::logs;
use crate::messaging::{self, Gaps, SESSION};
use crate::op::{Event, Kind, Message, Node, Op, Process};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Ending, Finding};
use crate::tally::{Rank, Tally};

/// If this many messages are missing, a late subscription is an unlikely explanation.
pub(super) const MISSING_MIN: usize = 10;

/// How many deliveries before a hole are searched for one that proves it.
const CANDIDATES: usize = 1_000;

/// The deliveries of each node in one group, session by session.
#[derive(Default)]
pub(super) struct Sessions {
    pub by_node: BTreeMap<Node, Vec<Session>>,
    /// The line of the first heal.
    pub heal: Option<Moment>,
    /// By sender: the broadcasts after the heal, each with its line.
    pub broadcasts_after_heal: BTreeMap<Node, Vec<(u64, Message)>>,
    /// By message: the line of its first request, and the time of its `broadcast` op, in ns.
    pub requests: BTreeMap<Message, u64>,
    pub broadcasts_ns: BTreeMap<Message, u64>,
}

#[derive(Default)]
pub(super) struct Session {
    /// The line at which the session began.
    pub line: u64,
    /// The time of that line, ns.
    pub began_ns: u64,
    /// Whether the session began with the server's confirmation of the subscription.
    pub is_confirmed: bool,
    /// Whether the session began with a reconnection, rather than a restart.
    pub is_reconnection: bool,
    /// Whether an earlier incarnation may have delivered something.
    pub follows_restart: bool,
    pub deliveries: Vec<(Message, Moment)>,
}

/// A delivery of a message that has a position in its sender's order.
#[derive(Clone, Copy)]
pub(super) struct OrderedDelivery {
    pub id: Id,
    pub position: StreamPosition,
    pub at: Moment,
}

/// A message that a session lacks.
pub(super) struct Hole {
    pub node: Node,
    id: Id,
    /// The deliveries of an earlier message and, unless the session ends with the hole, of a later one.
    pub earlier: OrderedDelivery,
    later: Option<OrderedDelivery>,
}

/// The holes in the sessions of one group, sorted by what they prove.
struct Holes {
    tally: Tally<Hole>,
    gaps: Gaps,
    absences: Absences,
    /// The holes that may precede their sessions, because the earlier message can have been overtaken after its sender
    /// crashed.
    uncertain: Vec<Hole>,
}

impl Sessions {
    /// Records the next op of the group, which may begin a session or add a delivery to one.
    pub fn observe(&mut self, op: &Op, members: &Members, filters: &SessionFilters<'_>) {
        if op.process == Process::Nemesis && matches!(&op.event, Event::Other(other) if other.f == "heal") {
            self.heal.get_or_insert(Moment::of(op));
        }
        if let (Kind::Invoke, Event::Request { message, .. }) = (op.kind, &op.event) {
            self.requests.entry(*message).or_insert(op.index);
        }
        let Process::Node(node) = op.process else { return };
        let sessions = self.by_node.entry(members.current(node)).or_insert_with(|| vec![Session::default()]);

        match &op.event {
            Event::Broadcast(message) => {
                self.broadcasts_ns.entry(*message).or_insert(op.time);
                if self.heal.is_some() {
                    self.broadcasts_after_heal.entry(members.current(node)).or_default().push((op.index, *message));
                }
            }
            Event::Other(other) if logs::is_of_send(&other.f) => {}
            Event::Other(other) if other.f == SESSION => {
                // A filter that matches no group may be for one without messages.
                let filter = messaging::group_of(&other.value).ok().flatten();
                let is_confirmed =
                    other.value["confirmed"] == true && !filter.is_some_and(|it| filters.is_unmatched(&it));
                sessions.push(Session { is_confirmed, is_reconnection: true, ..Session::beginning_with(op) });
            }
            event if separates_incarnations(event) => {
                let is_cut = matches!(event, Event::Other(other) if other.f == logs::CUT);
                let follows_restart = is_cut || sessions.len() > 1 || !sessions[0].deliveries.is_empty();
                sessions.push(Session { follows_restart, ..Session::beginning_with(op) });
            }
            _ => {
                let current = sessions.last_mut().expect("each node begins with one");
                current.deliveries.extend(message_of(op).map(|message| (message, Moment::of(op))));
            }
        }
    }

    /// The messages that are missing between two deliveries of a session.
    pub fn holes(&self, end: &Ending<'_>) -> Finding {
        let mut holes = Holes::new();
        for (&node, sessions) in &self.by_node {
            // An unknown snapshot may have any message.
            if end.ledger.unreported == Some(node) {
                continue;
            }
            for delivered in sessions.iter().flat_map(|session| session.by_sender(end.ledger)) {
                holes.add_among(&delivered, node, end);
            }
        }

        // No session owes anything before its first delivery, so a group that is lost altogether has no hole.
        let count = end.ledger.messages.len();
        let is_all_missing = count > 0 && end.deliveries == 0 && !end.correct_receivers().is_empty();
        let all_missing = is_all_missing.then(|| format!("no node delivered any of the messages ({count})"));
        let finding = holes.into_finding(end);
        if count < MISSING_MIN { finding.with_notes([all_missing]) } else { finding.unknown_if_held(all_missing) }
    }

    /// The messages that are missing after the last deliveries of the sessions that are still open.
    pub fn missing_ends(&self, end: &Ending<'_>) -> Finding {
        let ledger = end.ledger;
        let mut holes = Holes::new();
        let mut silence = None;
        for node in end.correct_receivers() {
            let Some(sessions) = self.by_node.get(&node) else { continue };
            let Some(open) = until_drain(sessions, &ledger.logs).last() else { continue };

            for delivered in open.by_sender(ledger) {
                let sender = delivered[0].position.sender;
                let mut missing = missing_after(&delivered, node, ledger);
                missing.retain(|hole| !ledger.faulty(sender) || ledger.logs.sends.acknowledgement(hole.id).is_some());
                for _ in missing.extract_if(.., |hole| ledger.may_be_unsent(hole.id)) {
                    holes.absences.add(Absence::SenderCrashed);
                }
                if ledger.logs.monitor.is_none() {
                    silence = silence.or(backlog_of_session(delivered[0], &missing, end));
                }
                for hole in missing {
                    holes.add(hole, end);
                }
            }
        }

        holes
            .into_finding(end)
            .unknown_if_held(silence)
            .unknown_if_violated(end.finding_of_liveness(Tally::new(), 0).doubt)
    }
}

/// Whether the program that delivers has ended or started with this event.
fn separates_incarnations(event: &Event) -> bool {
    match event {
        Event::Start { .. } => true,
        Event::Other(other) if other.f == logs::CUT => {
            let is_of_other_daemon =
                other.value["intact"].as_array().is_some_and(|keys| keys.iter().any(|key| key == DELIVER));
            other.value["final"] != true && !is_of_other_daemon
        }
        Event::Other(other) => other.f == "exit" || other.f == applied::START,
        _ => false,
    }
}

/// The sessions up to the one that was open after the drain. The final SIGTERM may have caused later ones.
pub(super) fn until_drain<'a>(sessions: &'a [Session], logs: &Logs) -> &'a [Session] {
    match logs.stopped {
        Some(stopped) if !logs.summary.may_be_buffered => {
            &sessions[..sessions.partition_point(|session| session.line < stopped)]
        }
        _ => sessions,
    }
}

impl Session {
    /// The session that begins with this op.
    fn beginning_with(op: &Op) -> Self {
        Self { line: op.index, began_ns: op.time, ..Self::default() }
    }

    pub fn beginning(&self) -> Moment {
        Moment { index: self.line, time: self.began_ns }
    }

    /// The session's deliveries from each sender, in that sender's order.
    pub fn by_sender(&self, ledger: &Ledger) -> Vec<Vec<OrderedDelivery>> {
        let mut senders: BTreeMap<Node, Vec<OrderedDelivery>> = BTreeMap::new();
        for &(message, at) in &self.deliveries {
            let Some(id) = ledger.messages.lookup(message) else { continue };
            let Some(position) = ledger.position(id) else { continue };
            senders.entry(position.sender).or_default().push(OrderedDelivery { id, position, at });
        }

        for delivered in senders.values_mut() {
            delivered.sort_by_key(|one| one.position.after);
        }
        senders.into_values().collect()
    }
}

/// The messages of one sender that a node lacks after these deliveries.
fn missing_after(delivered: &[OrderedDelivery], node: Node, ledger: &Ledger) -> Vec<Hole> {
    let last = delivered[delivered.len() - 1].position;
    let stream = ledger.stream(last.sender);

    let missing = (last.after..stream.len()).map(|rank| stream.at(rank)).filter(|id| !ledger.has_received(node, *id));
    missing
        .filter_map(|id| Some(Hole { node, id, earlier: last_sent_before(id, delivered, ledger)?, later: None }))
        .collect()
}

/// Why these last messages of one sender can't all be on their way to a session, if they are too many for that.
/// `first` is the session's first delivery from that sender.
fn backlog_of_session(first: OrderedDelivery, missing: &[Hole], end: &Ending<'_>) -> Option<String> {
    let ledger = end.ledger;
    let Hole { node, earlier, .. } = missing.first()?;

    let stream = ledger.stream(earlier.position.sender);
    let backlog = Backlog {
        missing: missing.iter().filter(|hole| hole.absence(ledger) == Absence::InFlight).count(),
        late: (first.position.after..stream.len()).filter(|rank| !ledger.logs.is_due(stream.at(*rank))).count(),
    };
    if !backlog.is_too_large() {
        return None;
    }
    Some(format!(
        "the last session of {} lacks {} of the {} messages of {} from after the heal",
        end.name(*node),
        backlog.missing,
        backlog.late,
        end.name(earlier.position.sender)
    ))
}

/// The last of these deliveries whose message was sent before `id`, preferably one that `id` can't have overtaken.
fn last_sent_before(id: Id, delivered: &[OrderedDelivery], ledger: &Ledger) -> Option<OrderedDelivery> {
    let position = ledger.position(id)?;
    let mut earlier =
        delivered.iter().copied().filter(|one| ledger.rank(one.id).is_some_and(|rank| rank < position.after));
    earlier.clone().rev().take(CANDIDATES).find(|one| arrived_first(*one, id, ledger)).or_else(|| earlier.next_back())
}

/// Whether a delivery shows that its session had begun when a later message of its sender reached the broker.
fn arrived_first(delivery: OrderedDelivery, later: Id, ledger: &Ledger) -> bool {
    let (Some(rank), Some(position)) = (ledger.rank(delivery.id), ledger.position(later)) else { return false };

    // A sender's last messages before a crash may be overtaken, but not by one that it sent after their delivery.
    let is_of_last_incarnation = !ledger.stream(position.sender).has_crashed_after(position.after);
    ledger.precedes(rank, position)
        || is_of_last_incarnation && delivery.at.index < ledger.nodes.get(position.sender).started
}

impl Holes {
    fn new() -> Self {
        Self { tally: Tally::new(), gaps: Gaps::default(), absences: Absences::default(), uncertain: Vec::new() }
    }

    /// Adds the messages of one sender that a node lacks between these deliveries.
    fn add_among(&mut self, delivered: &[OrderedDelivery], node: Node, end: &Ending<'_>) {
        let ledger = end.ledger;
        let stream = ledger.stream(delivered[0].position.sender);
        let ranks = delivered[0].position.after..delivered[delivered.len() - 1].position.after;

        for rank in ranks.filter(|rank| !ledger.has_received(node, stream.at(*rank))) {
            let id = stream.at(rank);
            let (before, after) = delivered.split_at(delivered.partition_point(|one| one.position.after <= rank));
            let later = after[0];
            let Some(earlier) = last_sent_before(id, before, ledger) else { continue };
            if ledger.precedes(rank, later.position) {
                self.add(Hole { node, id, earlier, later: Some(later) }, end);
            } else if ledger.may_be_unsent(id) {
                self.absences.add(Absence::SenderCrashed);
            } else if ledger.logs.sends.acknowledgement(id).is_some() {
                // The sender's restart does not excuse the loss of a message that was acknowledged.
                self.add(Hole { node, id, earlier, later: Some(later) }, end);
            }
        }
    }

    /// Counts a hole as a violation, unless the node's log may just lack the line.
    fn add(&mut self, hole: Hole, end: &Ending<'_>) {
        match hole.absence(end.ledger) {
            Absence::Proven if !arrived_first(hole.earlier, hole.id, end.ledger) => self.uncertain.push(hole),
            Absence::Proven => {
                let rank = if hole.previous(end.ledger).is_some() { Rank::Consequence } else { Rank::First };
                let line = hole.later.map_or(end.last.index, |later| later.at.index);
                self.gaps.add_message(rank == Rank::First);
                self.tally.add(Some(hole.earlier.position.sender), rank, line, || hole);
            }
            other => self.absences.add(other),
        }
    }

    fn into_finding(self, end: &Ending<'_>) -> Finding {
        let uncertain = self.uncertain.first().map(|first| {
            format!(
                "a session lacks messages of a restarted sender ({}), but they may have overtaken those from before \
                 the restart; the first is {} of {}, which {} lacks",
                self.uncertain.len(),
                end.message(first.id),
                end.name(first.earlier.position.sender),
                end.name(first.node)
            )
        });
        Finding { gaps: self.gaps, ..Finding::of_safety(self.tally.map(|hole| hole.into_proof(end)), 0) }
            .with_absences(&self.absences, &end.ledger.logs)
            .unknown_if_held(uncertain)
    }
}

impl Hole {
    /// Whether the hole is proven, or the node's log may just lack the line.
    pub fn absence(&self, ledger: &Ledger) -> Absence {
        let logs = &ledger.logs;
        let until = self.later.map_or(u64::MAX, |later| later.at.index);
        if logs.gaps.segment(self.node, self.earlier.at.index) != logs.gaps.segment(self.node, until) {
            return Absence::InGap;
        }
        if self.later.is_none() || ledger.consumers.is_member(self.node) {
            return ledger.absence(self.node, self.id);
        }

        match logs.lost.excuse(self.node, self.id).filter(|excuse| excuse.line < until) {
            Some(excuse) if excuse.is_plausible => Absence::LostLine,
            Some(_) => Absence::Implausible,
            None if ledger.may_be_left_out(self.node, self.id) => Absence::Ambiguous,
            None => Absence::Proven,
        }
    }

    /// The sender's previous message, if the hole includes that too.
    fn previous(&self, ledger: &Ledger) -> Option<Id> {
        let rank = ledger.rank(self.id)?.checked_sub(1)?;
        let previous = ledger.stream(self.earlier.position.sender).at(rank);
        (!ledger.has_received(self.node, previous)).then_some(previous)
    }

    fn into_proof(self, end: &Ending<'_>) -> Proof {
        let number = |id: Id| end.ledger.messages.get(id).number;
        let sender = self.earlier.position.sender;
        let name = end.name(self.node);
        let from = end.name(sender);
        let earlier = end.message(self.earlier.id);
        let missing = end.message(self.id);

        let mut messages = vec![number(self.id)];
        let mut cited_ops = vec![
            CitedOp::delivery(
                self.earlier.at,
                name,
                number(self.earlier.id),
                format!("this session gets the messages of {from}"),
            ),
            CitedOp::find(
                OpRef::Broadcast(number(self.id)),
                format!("after {earlier}, so the session must get it too"),
            ),
        ];
        let (sentence, shape) = if let Some(OrderedDelivery { id, at, .. }) = self.later {
            messages.insert(0, number(id));
            cited_ops.push(CitedOp::find(OpRef::Broadcast(number(id)), format!("after {missing}")));
            cited_ops.push(CitedOp::delivery(at, name, number(id), format!("in the same session, without {missing}")));
            let later = end.message(id);
            (
                format!(
                    "{name} delivered {earlier} and {later} in one session, but never {missing}, which {from} broadcast between them"
                ),
                "gap",
            )
        } else {
            cited_ops.push(
                end.cite_end(format!("the session of {name} is still open")).about(end.listed_nodes([self.node])),
            );
            (
                format!(
                    "{name} delivered {earlier} in its last session, but never {missing}, which {from} broadcast later"
                ),
                "missing",
            )
        };
        messages.push(number(self.earlier.id));

        let consequence_of = self.previous(end.ledger).map(|id| format!("{name} skipped {}", end.message(id)));
        Proof { sentence, cited_ops, nodes: vec![self.node, sender], messages, shape, consequence_of }
    }
}
