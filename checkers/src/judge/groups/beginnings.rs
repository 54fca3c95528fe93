//! Finds the messages that a session lacks before its first delivery from a sender.
//!
//! Once the server has confirmed a subscription, the session owes what is provably sent afterwards. After a mere start
//! or `session` op, the subscription may still be under way, so a long loss only puts FIFO order in doubt. So does any
//! loss if a log hides when the subscription was confirmed, or when the message was sent.
//!
//! This runs at the end of a group's replay, on the [`Sessions`] that were recorded during it.

use super::sessions::{MIN_SUSPICIOUS_LOSS, OrderedDelivery, Session, Sessions};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::logs::estimates::send_times::Certainty;
use crate::ledger::logs::{BROADCAST, POLLING_NS};
use crate::ledger::messages::Id;
use crate::logs::Flushing;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::ViolationKind;

impl Sessions {
    /// The messages that are missing before the first deliveries of each session.
    pub(super) fn missing_before_first_deliveries(&self, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let mut finding = Finding::empty();

        // Log files from outside a run have no times that could relate a send to a subscription.
        if ledger.logs.summary.is_from_external_files() {
            return finding;
        }

        let mut absences = Absences::default();
        let times = ledger.logs.send_times(ledger.messages.len());
        for (&node, sessions) in self.by_node.iter().filter(|(node, _)| !ledger.has_unknown_snapshot(**node)) {
            let beginnings = Vec::from_iter(sessions.iter().map(Session::beginning));

            // By message: how many of the node's sessions had provably begun when it was sent.
            let sessions_begun_before = times.as_ref().map(|times| times.count_passed(&beginnings, Certainty::Proven));
            let has_confirmed_session = sessions.iter().any(|session| session.is_confirmed);

            for (nth, session) in (0..).zip(sessions) {
                let is_estimated_later = |id: Id| {
                    sessions_begun_before
                        .as_ref()
                        .is_some_and(|sessions_begun_before| sessions_begun_before[id.at()] > nth)
                };
                let is_sent_during_session =
                    |id: Id| self.is_sent_after(id, session.beginning(), ledger) || is_estimated_later(id);
                for first in session.by_sender(ledger).into_iter().map(|delivered| delivered[0]) {
                    let missing = missing_before(first, node, is_sent_during_session, ledger);
                    if session.is_confirmed {
                        add_violations(&missing, (node, session, first), &mut finding, &mut absences, end);
                        finding = finding.in_doubt_if_held(self.describe_undated_loss(node, session, first, end));
                    } else if missing.len() >= MIN_SUSPICIOUS_LOSS && !has_confirmed_session {
                        finding = finding.in_doubt_if_held(Some(describe_late_start(missing.len(), node, first, end)));
                    }
                }
            }
        }
        finding.with_absences(&absences, &ledger.logs)
    }

    /// Describes the message just before a session's `first` delivery, if it is missing and a log hides whether it was
    /// owed.
    fn describe_undated_loss(
        &self,
        node: Node,
        session: &Session,
        first: OrderedDelivery,
        end: &HistoryEnd<'_>,
    ) -> Option<String> {
        let ledger = end.ledger;
        let sender = first.position.sender;
        let id = ledger.stream(sender).at(first.position.messages_before().checked_sub(1)?);
        if ledger.has_received(node, id) {
            return None;
        }

        let log = match [node, sender].into_iter().find(|one| ledger.is_buffered(*one)) {
            Some(buffered) => format!("the buffered log of {}", end.name(buffered)),
            // A sender that is not declared to flush may have logged the message only after it was sent.
            None if ledger.flushing(sender) == Some(Flushing::Undeclared)
                && self.is_reported_after(id, session.beginning(), ledger) =>
            {
                format!("the log of {}, which lacks `flushed = true`,", end.name(sender))
            }
            None => return None,
        };
        let [node, sender] = [node, sender].map(|one| end.name(one));
        Some(format!("a session of {node} lacks earlier messages of {sender}, and {log} hides whether they were owed"))
    }

    /// Whether a message was requested after this moment, or reported after it by a sender that reports before it
    /// sends.
    fn is_sent_after(&self, id: Id, moment: Moment, ledger: &Ledger) -> bool {
        let entry = ledger.messages.get(id);
        if let Some(request) = self.requests.get(&entry.number) {
            return moment.index < *request;
        }

        // A line from a log precedes the send only if the log is flushed at once.
        let reports_first = !ledger.logs.declares_at(BROADCAST, entry.sender)
            || ledger.flushing(entry.sender) == Some(Flushing::Declared);
        reports_first && self.is_reported_after(id, moment, ledger)
    }

    /// Whether a broadcast was reported after this moment. Logs are polled, so this allows a margin.
    fn is_reported_after(&self, id: Id, moment: Moment, ledger: &Ledger) -> bool {
        let reported_ns = self.broadcasts_ns.get(&ledger.messages.get(id).number);
        reported_ns.is_some_and(|time_ns| moment.time.saturating_add(POLLING_NS) < *time_ns)
    }
}

/// The messages that a node lacks before its first delivery from a sender, as far as they were sent later than the
/// session began. The earliest comes first.
fn missing_before(
    first: OrderedDelivery,
    node: Node,
    is_sent_during_session: impl Fn(Id) -> bool,
    ledger: &Ledger,
) -> Vec<Id> {
    let sender = first.position.sender;

    // A buffered log does not show when its messages were sent.
    if ledger.is_buffered(sender) {
        return Vec::new();
    }

    let stream = ledger.stream(sender);
    let ranks = (0..first.position.messages_before()).rev().take_while(|rank| is_sent_during_session(stream.at(*rank)));

    // A message is owed if FIFO order puts it before the delivered one, or if the system has acknowledged it.
    let is_owed = |rank: u32| {
        ledger.precedes(rank, first.position) || ledger.logs.sends.acknowledgement(stream.at(rank)).is_some()
    };
    let mut missing = Vec::from_iter(ranks.filter(|rank| is_owed(*rank)).map(|rank| stream.at(rank)));
    missing.retain(|id| !ledger.has_received(node, *id));
    missing.reverse();
    missing
}

/// Counts the messages that a confirmed session lacks before its `first` delivery, unless they can be explained.
fn add_violations(
    missing: &[Id],
    (node, session, first): (Node, &Session, OrderedDelivery),
    finding: &mut Finding,
    absences: &mut Absences,
    end: &HistoryEnd<'_>,
) {
    let ledger = end.ledger;
    // Only the earliest missing message is an independent violation.
    let mut kind = ViolationKind::Independent;
    for &id in missing {
        // The node logged a later delivery in this session, so it has not lost this line. Another member of its
        // consumer group may have.
        let absence = if ledger.consumers.is_member(node) {
            ledger.absence(node, id)
        } else if ledger.may_be_left_out(node, id) {
            Absence::Ambiguous
        } else {
            Absence::Proven
        };
        if absence != Absence::Proven {
            absences.add(absence);
            continue;
        }

        finding.gaps.add_message(kind == ViolationKind::Independent);
        finding.tally.add(Some(first.position.sender), kind, first.at.index, || proof(id, node, session, first, end));
        kind = ViolationKind::Consequence;
    }
}

fn describe_late_start(count: usize, node: Node, first: OrderedDelivery, end: &HistoryEnd<'_>) -> String {
    format!(
        "a session of {} lacks the first {count} messages of {} (add a `subscribed` pattern for the server's confirmation)",
        end.name(node),
        end.name(first.position.sender)
    )
}

fn proof(id: Id, node: Node, session: &Session, first: OrderedDelivery, end: &HistoryEnd<'_>) -> Proof {
    let [missing, delivered] = [id, first.id].map(|id| end.ledger.messages.get(id).number);
    let name = end.name(node);
    let sender = first.position.sender;
    Proof {
        sentence: format!(
            "{name} never delivered m{missing}, which {} broadcast after the subscription was confirmed",
            end.name(sender)
        ),
        cited_ops: vec![
            CitedOp::known(
                session.beginning(),
                name,
                "has its subscription confirmed".to_owned(),
                "it owes all later messages",
            ),
            CitedOp::find(OpRef::Broadcast(missing), "so the session must get it"),
            CitedOp::delivery(first.at, name, delivered, format!("in the same session, without m{missing}")),
        ],
        nodes: vec![node, sender],
        messages: vec![delivered, missing],
        shape: "gap",
        consequence_of: None,
    }
}
