//! Estimates which subscribers may have received nothing since the heal, in a history without a demand: one from an
//! adapter, or from temblor 0.7 or earlier.
//!
//! A session owes nothing before its first delivery, so one without deliveries violates nothing. But the run has then
//! not shown that messages arrive, and FIFO order is unknown. [`Sessions::silences`] measures this for one group. The
//! results of all groups are added up too, because each group alone may have too few messages.

use std::collections::BTreeMap;

use super::sessions::{MIN_SUSPICIOUS_LOSS, Session, Sessions, sessions_until_drain};
use crate::ledger::Ledger;
use crate::ledger::logs::estimates::backlogs::Backlog;
use crate::ledger::messages::Id;
use crate::op::{Names, Node};
use crate::property::HistoryEnd;

/// What each receiver got after the heal, in one group or in several.
#[derive(Default)]
pub(super) struct Silences {
    pub by_receiver: BTreeMap<Node, ReceiverActivity>,
    /// Whether logs may be buffered, so that older messages can seem to follow the heal.
    pub may_be_buffered: bool,
}

/// What one receiver got, and what it was sent.
#[derive(Default)]
pub(super) struct ReceiverActivity {
    /// Whether the receiver's open session has a delivery.
    pub has_delivery: bool,
    /// The line of the receiver's last delivery.
    pub last_delivery: Option<u64>,
    /// What all senders broadcast during the receiver's [`last_sessions`], if the open one has no delivery.
    pub sent: Vec<Broadcast>,
    /// Like `sent`, but including a silent reconnection that was open at the heal. A fault may have broken that
    /// session, so it counts only for all groups together.
    pub sent_since_heal: Vec<Broadcast>,
    pub by_sender: BTreeMap<Node, SenderActivity>,
}

/// What became of the messages that a correct sender broadcast during a receiver's [`last_sessions`].
#[derive(Default)]
pub(super) struct SenderActivity {
    /// The lines of the broadcasts that the receiver delivered.
    pub delivered: Vec<u64>,
    /// The broadcasts that it did not deliver.
    pub missing: Vec<Broadcast>,
    /// The line of the last delivery from this sender. Without one, the receiver may not subscribe to its messages.
    pub last_delivery: Option<u64>,
}

/// A broadcast during one of a receiver's last sessions.
#[derive(Clone, Copy)]
pub(super) struct Broadcast {
    pub line: u64,
    /// The line at which that session began, unless it is still open.
    pub closed_session_line: Option<u64>,
}

impl Broadcast {
    /// Whether the receiver had to get this broadcast: its session is still open, or began after the line of the
    /// `last_delivery`. That line is a parameter because a session that is silent here may deliver in another group.
    fn counts_as_missed(&self, last_delivery: Option<u64>) -> bool {
        self.closed_session_line.is_none_or(|began| Some(began) > last_delivery)
    }
}

impl Silences {
    /// Adds the silences of another group.
    pub(super) fn merge(&mut self, other: Silences) {
        self.may_be_buffered |= other.may_be_buffered;
        for (node, added) in other.by_receiver {
            let receiver = self.by_receiver.entry(node).or_default();
            receiver.has_delivery |= added.has_delivery;
            receiver.last_delivery = receiver.last_delivery.max(added.last_delivery);
            receiver.sent.extend(added.sent_since_heal);
            for (sender, added) in added.by_sender {
                let activity = receiver.by_sender.entry(sender).or_default();
                activity.delivered.extend(added.delivered);
                activity.missing.extend(added.missing);
                activity.last_delivery = activity.last_delivery.max(added.last_delivery);
            }
        }
    }

    /// Describes a receiver that may have stopped receiving, from all senders or from one.
    pub(crate) fn deafness(&self, names: &Names) -> Option<String> {
        let (node, what) =
            self.by_receiver.iter().find_map(|(node, receiver)| Some((node, receiver.deafness(names)?)))?;
        let hint = if self.may_be_buffered { "; buffering can cause that, so flush each line" } else { "" };
        Some(format!("the last session of {} {what}{hint}", names.name(*node)))
    }
}

impl ReceiverActivity {
    /// Describes how the receiver stopped receiving, as the end of a sentence about its last session.
    fn deafness(&self, names: &Names) -> Option<String> {
        let sent = self.sent.iter().filter(|broadcast| broadcast.counts_as_missed(self.last_delivery)).count();
        if !self.has_delivery && sent >= MIN_SUSPICIOUS_LOSS {
            return Some(format!("got none of the {sent} messages after the heal"));
        }

        self.by_sender.iter().find_map(|(sender, activity)| {
            let backlog = activity.backlog();
            if activity.last_delivery.is_none() || backlog.missing < MIN_SUSPICIOUS_LOSS || !backlog.is_too_large() {
                return None;
            }
            let Backlog { missing, late } = backlog;
            let sender = names.name(*sender);
            Some(if missing == late {
                format!("got none of the {late} messages of {sender} after the heal")
            } else {
                format!("lacks {missing} of the {late} messages of {sender} from after the heal")
            })
        })
    }
}

impl SenderActivity {
    /// How many messages are `missing` after the last delivered one, out of the `late` ones: all from the first
    /// delivered one on.
    fn backlog(&self) -> Backlog {
        let (Some(&first), Some(&last)) = (self.delivered.iter().min(), self.delivered.iter().max()) else {
            let missing = self.missing_after(0);
            return Backlog { missing, late: missing };
        };
        Backlog { missing: self.missing_after(last), late: self.delivered.len() + self.missing_after(first) }
    }

    /// How many of the broadcasts after this line the receiver has missed.
    fn missing_after(&self, line: u64) -> usize {
        self.missing
            .iter()
            .filter(|broadcast| broadcast.line > line && broadcast.counts_as_missed(self.last_delivery))
            .count()
    }
}

impl Sessions {
    /// What the last sessions of each correct receiver got after the heal.
    pub(crate) fn silences(&self, end: &HistoryEnd<'_>) -> Silences {
        let mut silences = Silences { may_be_buffered: end.ledger.logs.summary.may_be_buffered, ..Silences::default() };
        // A member of a consumer group may have no partition.
        for node in end.correct_receivers().into_iter().filter(|node| !end.ledger.consumers.is_member(*node)) {
            let sessions = self.by_node.get(&node).map_or(&[][..], |all| sessions_until_drain(all, &end.ledger.logs));
            if !sessions.is_empty() {
                silences.by_receiver.insert(node, self.receiver(node, sessions, end.ledger));
            }
        }
        silences
    }

    /// Compares what a node delivered in its last sessions with what was broadcast meanwhile.
    fn receiver(&self, node: Node, sessions: &[Session], ledger: &Ledger) -> ReceiverActivity {
        let is_silent = |at: usize| sessions[at].deliveries.is_empty();
        let follows_heal = |at: usize| self.heal.is_some_and(|heal| heal.index < sessions[at].line);
        let last_delivery = sessions.iter().rev().find_map(|session| session.deliveries.last());
        let mut receiver = ReceiverActivity {
            has_delivery: !is_silent(sessions.len() - 1),
            last_delivery: last_delivery.map(|(_, at)| at.index),
            ..ReceiverActivity::default()
        };

        // If the open session is silent, collect all that it could have received.
        if !receiver.has_delivery {
            receiver.sent =
                self.broadcasts_of_all_senders(last_sessions(sessions, |at| is_silent(at) && follows_heal(at)), ledger);
            receiver.sent_since_heal = self.broadcasts_of_all_senders(last_sessions(sessions, is_silent), ledger);
        }

        // The node may also have stopped receiving from a single sender, so do the same for each.
        let last_deliveries = Vec::from_iter(sessions.iter().map(|session| session.last_deliveries(ledger)));
        for (&sender, &line) in last_deliveries.iter().flatten() {
            receiver.by_sender.entry(sender).or_default().last_delivery = Some(line);
        }

        for &sender in self.broadcasts_after_heal.keys().filter(|sender| !ledger.faulty(**sender)) {
            let activity = receiver.by_sender.entry(sender).or_default();
            let last = last_sessions(sessions, |at| !last_deliveries[at].contains_key(&sender) && follows_heal(at));
            for (broadcast, id) in self.broadcasts(last, sender, ledger) {
                if ledger.nodes.get(node).has_ever_delivered(id) {
                    activity.delivered.push(broadcast.line);
                } else if !ledger.may_be_unsent(id) {
                    activity.missing.push(broadcast);
                }
            }
        }
        receiver
    }

    fn broadcasts_of_all_senders(&self, sessions: &[Session], ledger: &Ledger) -> Vec<Broadcast> {
        let broadcasts =
            self.broadcasts_after_heal.keys().flat_map(|sender| self.broadcasts(sessions, *sender, ledger));
        broadcasts.map(|(broadcast, _)| broadcast).collect()
    }

    /// The broadcasts of a sender that follow the heal, during these last sessions.
    fn broadcasts(&self, sessions: &[Session], sender: Node, ledger: &Ledger) -> Vec<(Broadcast, Id)> {
        let logs = &ledger.logs;
        let since_ns = sessions[0].began_ns.max(self.heal.map_or(0, |heal| heal.time));
        // A buffered line may be much later than its message, which another log may have shown before.
        let is_sent_after = |id: Id, time_ns: u64| {
            !logs.summary.may_be_buffered || logs.times.as_ref().is_some_and(|times| times.existed_by(id) > time_ns)
        };

        let mut broadcasts = Vec::new();
        for &(line, message) in self.broadcasts_after_heal[&sender].iter().filter(|(line, _)| *line > sessions[0].line)
        {
            let Some(id) = ledger.messages.lookup(message).filter(|id| is_sent_after(*id, since_ns)) else { continue };

            // Find the session that was open at the broadcast.
            let session_index =
                sessions[1..].partition_point(|next| next.line < line && is_sent_after(id, next.began_ns));
            let closed_session_line = (session_index + 1 < sessions.len()).then(|| sessions[session_index].line);
            broadcasts.push((Broadcast { line, closed_session_line }, id));
        }
        broadcasts
    }
}

/// A node's open session and, if that is a silent reconnection, the silent reconnections just before it. `is_silent`
/// gets the position of a session.
fn last_sessions(sessions: &[Session], is_silent: impl Fn(usize) -> bool) -> &[Session] {
    let is_silent_reconnection = |at: usize| sessions[at].is_reconnection && is_silent(at);

    let mut first = sessions.len() - 1;
    while is_silent_reconnection(first) && is_silent_reconnection(first - 1) {
        first -= 1;
    }
    &sessions[first..]
}

impl Session {
    /// The line of the session's last delivery from each sender.
    fn last_deliveries(&self, ledger: &Ledger) -> BTreeMap<Node, u64> {
        let mut lines = BTreeMap::new();
        for (message, at) in &self.deliveries {
            if let Some(position) = ledger.messages.lookup(*message).and_then(|id| ledger.position(id)) {
                lines.insert(position.sender, at.index);
            }
        }
        lines
    }
}
