//! Checks FIFO order for subscriptions that may begin at any message: a session must not skip one.
//!
//! If a node delivers a and c in one session, and their sender broadcast b between them, the node must have delivered
//! b. A session that is still open at the end also owes that sender's later messages. Otherwise a node that stops
//! receiving would pass.
//!
//! Each op of a group goes to [`Sessions::observe`]. At the end, the other methods look for such a [`MissingMessage`].
//! It is a violation only if nothing else explains it ([`Absence`]), such as lines that the node's log has lost.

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
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};

/// If this many messages are missing, a late subscription is an unlikely explanation.
pub(super) const MIN_SUSPICIOUS_LOSS: usize = 10;

/// How many deliveries before a missing message are searched for one that proves that the session was open.
const MAX_SEARCH_BACK: usize = 1_000;

/// The deliveries of each node in one group, session by session.
#[derive(Default)]
pub(super) struct Sessions {
    /// Each node's sessions, oldest first.
    pub by_node: BTreeMap<Node, Vec<Session>>,
    /// The line of the first heal.
    pub heal: Option<Moment>,
    /// By sender: the broadcasts after the heal, each with its line.
    pub broadcasts_after_heal: BTreeMap<Node, Vec<(u64, Message)>>,
    /// By message: the line of its first request.
    pub requests: BTreeMap<Message, u64>,
    /// By message: the time of its `broadcast` op, in ns.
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
    /// The delivered messages, in the order of their lines.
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
pub(super) struct MissingMessage {
    pub node: Node,
    id: Id,
    /// The session's delivery of an earlier message of the same sender.
    pub earlier: OrderedDelivery,
    /// Its delivery of a later one, if there is any.
    later: Option<OrderedDelivery>,
}

/// The messages that the sessions of one group lack, sorted by what they prove.
struct MissingMessages {
    /// The violations.
    tally: Tally<MissingMessage>,
    /// Statistics on the violations: consecutive missing messages of a sender count as one gap.
    gaps: Gaps,
    /// How many are no violation, by their explanation.
    absences: Absences,
    /// Those that may have reached the broker before the session began. Their sender had crashed, so they may have
    /// overtaken the `earlier` message.
    maybe_before_session: Vec<MissingMessage>,
}

impl Sessions {
    /// Records the next op of the group, which may begin a session or add a delivery to one.
    pub(super) fn observe(&mut self, op: &Op, members: &Members, filters: &SessionFilters<'_>) {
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

            // An attempt to send, or its outcome. It names a message, but is no delivery.
            Event::Other(other) if logs::is_of_send(&other.f) => {}
            Event::Other(other) if other.f == SESSION => {
                // A topic filter that matches no group may be meant for a topic without messages, so it confirms
                // nothing.
                let filter = messaging::group_of(&other.value).ok().flatten();
                let is_confirmed =
                    other.value["confirmed"] == true && !filter.is_some_and(|it| filters.is_unmatched(&it));
                sessions.push(Session { is_confirmed, is_reconnection: true, ..Session::beginning_with(op) });
            }
            event if separates_incarnations(event) => {
                // A log is cut where a kill may have lost its last lines, and so deliveries that we don't see.
                let is_log_cut = matches!(event, Event::Other(other) if other.f == logs::CUT);
                let follows_restart = is_log_cut || sessions.len() > 1 || !sessions[0].deliveries.is_empty();
                sessions.push(Session { follows_restart, ..Session::beginning_with(op) });
            }
            _ => {
                let current = sessions.last_mut().expect("each node begins with one");
                current.deliveries.extend(message_of(op).map(|message| (message, Moment::of(op))));
            }
        }
    }

    /// The messages that are missing between two deliveries of a session.
    pub(crate) fn missing_between_deliveries(&self, end: &HistoryEnd<'_>) -> Finding {
        let mut found = MissingMessages::new();
        for (&node, sessions) in &self.by_node {
            // Such a snapshot may contain any message.
            if end.ledger.has_unknown_snapshot(node) {
                continue;
            }
            for delivered in sessions.iter().flat_map(|session| session.by_sender(end.ledger)) {
                found.add_between(&delivered, node, end);
            }
        }

        // No session owes anything before its first delivery, so the loop finds nothing if all messages were lost.
        let count = end.ledger.messages.len();
        let is_all_missing = count > 0 && end.deliveries == 0 && !end.correct_receivers().is_empty();
        let all_missing = is_all_missing.then(|| format!("no node delivered any of the messages ({count})"));
        let finding = found.into_finding(end);
        if count < MIN_SUSPICIOUS_LOSS {
            finding.with_notes([all_missing])
        } else {
            finding.unknown_if_held(all_missing)
        }
    }

    /// The messages that are missing after the last deliveries of the sessions that are still open.
    pub(crate) fn missing_after_last_deliveries(&self, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let mut found = MissingMessages::new();
        let mut backlog_warning = None;
        for node in end.correct_receivers() {
            let Some(sessions) = self.by_node.get(&node) else { continue };
            let Some(open) = sessions_until_drain(sessions, &ledger.logs).last() else { continue };

            for delivered in open.by_sender(ledger) {
                let sender = delivered[0].position.sender;
                let mut missing = missing_after_last(&delivered, node, ledger);

                // A faulty sender's messages are owed only if they were acknowledged.
                missing.retain(|message| {
                    !ledger.faulty(sender) || ledger.logs.sends.acknowledgement(message.id).is_some()
                });
                for _ in missing.extract_if(.., |message| ledger.may_be_unsent(message.id)) {
                    found.absences.add(Absence::SenderCrashed);
                }

                // The last messages may still be in flight, unless they are too many. A run that monitors its logs
                // tests this with a demand instead.
                if ledger.logs.monitor.is_none() {
                    backlog_warning = backlog_warning.or(backlog_of_session(delivered[0], &missing, end));
                }
                for message in missing {
                    found.add(message, end);
                }
            }
        }

        found.into_finding(end).unknown_if_held(backlog_warning).unknown_if_violated(end.excuse_for_unmet_obligations())
    }
}

/// Whether the program that delivers has ended or started with this event, which ends its session.
fn separates_incarnations(event: &Event) -> bool {
    match event {
        Event::Start { .. } => true,
        // A log breaks off where its program was killed. That does not count at the end of the run (`final`), or if the
        // `deliver` lines are `intact` because another daemon writes them.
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
pub(super) fn sessions_until_drain<'a>(sessions: &'a [Session], logs: &Logs) -> &'a [Session] {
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

    pub(crate) fn beginning(&self) -> Moment {
        Moment { index: self.line, time: self.began_ns }
    }

    /// The session's deliveries from each sender, in that sender's order.
    pub(crate) fn by_sender(&self, ledger: &Ledger) -> Vec<Vec<OrderedDelivery>> {
        let mut senders: BTreeMap<Node, Vec<OrderedDelivery>> = BTreeMap::new();
        for &(message, at) in &self.deliveries {
            let Some(id) = ledger.messages.lookup(message) else { continue };
            let Some(position) = ledger.position(id) else { continue };
            senders.entry(position.sender).or_default().push(OrderedDelivery { id, position, at });
        }

        for delivered in senders.values_mut() {
            delivered.sort_by_key(|delivery| delivery.position.messages_before());
        }
        senders.into_values().collect()
    }
}

/// The messages of one sender that a node lacks after the last of these deliveries.
fn missing_after_last(delivered: &[OrderedDelivery], node: Node, ledger: &Ledger) -> Vec<MissingMessage> {
    let last = delivered[delivered.len() - 1].position;
    let stream = ledger.stream(last.sender);

    let missing = (last.after..stream.len()).map(|rank| stream.at(rank)).filter(|id| !ledger.has_received(node, *id));
    missing
        .filter_map(|id| {
            Some(MissingMessage { node, id, earlier: last_sent_before(id, delivered, ledger)?, later: None })
        })
        .collect()
}

/// Describes the messages of one sender that a session lacks at its end, if they are too many to be still in flight.
/// `first` is the session's first delivery from that sender.
fn backlog_of_session(first: OrderedDelivery, missing: &[MissingMessage], end: &HistoryEnd<'_>) -> Option<String> {
    let ledger = end.ledger;
    let MissingMessage { node, earlier, .. } = missing.first()?;

    let stream = ledger.stream(earlier.position.sender);
    let backlog = Backlog {
        missing: missing.iter().filter(|message| message.absence(ledger) == Absence::InFlight).count(),
        late: (first.position.messages_before()..stream.len())
            .filter(|rank| !ledger.logs.is_due(stream.at(*rank)))
            .count(),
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
    let mut earlier = delivered
        .iter()
        .copied()
        .filter(|delivery| ledger.rank(delivery.id).is_some_and(|rank| rank < position.messages_before()));
    earlier
        .clone()
        .rev()
        .take(MAX_SEARCH_BACK)
        .find(|delivery| proves_session_was_open(*delivery, id, ledger))
        .or_else(|| earlier.next_back())
}

/// Whether a delivery shows that its session had begun when a later message of its sender reached the broker.
fn proves_session_was_open(delivery: OrderedDelivery, later: Id, ledger: &Ledger) -> bool {
    let (Some(rank), Some(position)) = (ledger.rank(delivery.id), ledger.position(later)) else { return false };

    // Usually FIFO order shows that. It does not hold across a crash of the sender, but a message that was delivered
    // before the sender restarted is still earlier than all that it sent afterwards.
    let is_of_last_incarnation = !ledger.stream(position.sender).has_crashed_after(position.messages_before());
    ledger.precedes(rank, position)
        || is_of_last_incarnation && delivery.at.index < ledger.nodes.get(position.sender).started
}

impl MissingMessages {
    fn new() -> Self {
        Self {
            tally: Tally::new(),
            gaps: Gaps::default(),
            absences: Absences::default(),
            maybe_before_session: Vec::new(),
        }
    }

    /// Adds the messages of one sender that a node lacks between these deliveries.
    fn add_between(&mut self, delivered: &[OrderedDelivery], node: Node, end: &HistoryEnd<'_>) {
        let ledger = end.ledger;
        let stream = ledger.stream(delivered[0].position.sender);

        // The ranks in the sender's stream from the first delivered message up to the last.
        let ranks = delivered[0].position.messages_before()..delivered[delivered.len() - 1].position.messages_before();

        for rank in ranks.filter(|rank| !ledger.has_received(node, stream.at(*rank))) {
            let id = stream.at(rank);
            let (before, after) =
                delivered.split_at(delivered.partition_point(|delivery| delivery.position.messages_before() <= rank));
            let later = after[0];
            let Some(earlier) = last_sent_before(id, before, ledger) else { continue };

            // The message is owed if FIFO order puts it before the later delivery.
            if ledger.precedes(rank, later.position) {
                self.add(MissingMessage { node, id, earlier, later: Some(later) }, end);
            } else if ledger.may_be_unsent(id) {
                self.absences.add(Absence::SenderCrashed);
            } else if ledger.logs.sends.acknowledgement(id).is_some() {
                // The sender restarted in between, so the two are not ordered. But an acknowledged message is owed
                // anyway.
                self.add(MissingMessage { node, id, earlier, later: Some(later) }, end);
            }
        }
    }

    /// Counts a missing message as a violation, unless something else can explain it.
    fn add(&mut self, message: MissingMessage, end: &HistoryEnd<'_>) {
        match message.absence(end.ledger) {
            Absence::Proven if !proves_session_was_open(message.earlier, message.id, end.ledger) => {
                self.maybe_before_session.push(message)
            }
            Absence::Proven => {
                // Of several consecutive missing messages, only the first is an independent violation.
                let begins_gap = message.missing_predecessor(end.ledger).is_none();
                let kind = if begins_gap { ViolationKind::Independent } else { ViolationKind::Consequence };
                let line = message.later.map_or(end.last.index, |later| later.at.index);
                self.gaps.add_message(begins_gap);
                self.tally.add(Some(message.earlier.position.sender), kind, line, || message);
            }
            other => self.absences.add(other),
        }
    }

    fn into_finding(self, end: &HistoryEnd<'_>) -> Finding {
        let maybe_before_session = self.maybe_before_session.first().map(|first| {
            format!(
                "a session lacks messages of a restarted sender ({}), but they may have overtaken those from before \
                 the restart; the first is {} of {}, which {} lacks",
                self.maybe_before_session.len(),
                end.message(first.id),
                end.name(first.earlier.position.sender),
                end.name(first.node)
            )
        });
        Finding { gaps: self.gaps, ..Finding::of_safety(self.tally.map(|message| message.into_proof(end)), 0) }
            .with_absences(&self.absences, &end.ledger.logs)
            .unknown_if_held(maybe_before_session)
    }
}

impl MissingMessage {
    /// What explains that the delivery is missing; [`Absence::Proven`] if nothing does.
    pub(crate) fn absence(&self, ledger: &Ledger) -> Absence {
        let logs = &ledger.logs;
        let until = self.later.map_or(u64::MAX, |later| later.at.index);

        // The node's log lacks lines between the two deliveries, and this one may be among them.
        if logs.gaps.segment(self.node, self.earlier.at.index) != logs.gaps.segment(self.node, until) {
            return Absence::InGap;
        }

        // The message may still be in flight, or have gone to another member of the node's consumer group.
        let Some(later) = self.later else { return ledger.absence(self.node, self.id) };
        if ledger.consumers.is_member(self.node) {
            return ledger.absence_of_skipped(self.node, self.id, later.at);
        }

        // The node may have delivered the message earlier, in a line that a kill lost or the parser left out.
        match logs.lost.excuse(self.node, self.id).filter(|excuse| excuse.line < until) {
            Some(excuse) if excuse.is_declared => Absence::LostLine,
            Some(_) => Absence::CutOff,
            None if ledger.may_be_left_out(self.node, self.id) => Absence::Ambiguous,
            None => Absence::Proven,
        }
    }

    /// The sender's previous message, if the node lacks that too.
    fn missing_predecessor(&self, ledger: &Ledger) -> Option<Id> {
        let rank = ledger.rank(self.id)?.checked_sub(1)?;
        let missing_predecessor = ledger.stream(self.earlier.position.sender).at(rank);
        (!ledger.has_received(self.node, missing_predecessor)).then_some(missing_predecessor)
    }

    fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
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

        let consequence_of =
            self.missing_predecessor(end.ledger).map(|id| format!("{name} skipped {}", end.message(id)));
        Proof { sentence, cited_ops, nodes: vec![self.node, sender], messages, shape, consequence_of }
    }
}
