//! Estimates which subscribers may have been deaf since the heal, in a history whose run made no demand: one from an
//! adapter, or from temblor 0.7 or earlier.
//!
//! A session owes nothing before its first delivery, so a deaf one has no hole. Its silence proves no violation, but the
//! run has not shown that messages arrive. The silences of all groups are added up too, because each may be short.

use std::collections::BTreeMap;

use super::sessions::{Hole, Placed, Session, Sessions, until_drain};
use crate::ledger::Ledger;
use crate::ledger::logs::absence::Absence;
use crate::ledger::logs::estimates::backlogs::Backlog;
use crate::ledger::messages::Id;
use crate::op::{Names, Node};
use crate::property::Ending;

/// If so many messages don't arrive, then a late subscription is an unlikely explanation.
pub(super) const UNHEARD_MIN: usize = 10;

/// What each receiver got after the heal, in one group or in several.
#[derive(Default)]
pub(super) struct Silences {
    pub by_receiver: BTreeMap<Node, Receiver>,
    /// Whether messages may only seem to follow the heal.
    pub may_be_buffered: bool,
}

#[derive(Default)]
pub(super) struct Receiver {
    /// Whether its open session has a delivery.
    pub has_delivery: bool,
    /// The line of its last delivery.
    pub last_delivery: Option<u64>,
    /// What all senders broadcast during its last sessions, if the open one has no delivery.
    pub offered: Vec<Offer>,
    /// The same, including a silent reconnection that was open at the heal. A fault may have broken that one, so it
    /// counts only for all groups together.
    pub offered_since_heal: Vec<Offer>,
    pub by_sender: BTreeMap<Node, Reception>,
}

/// The messages that a correct sender broadcast during a receiver's last sessions, as the lines of those broadcasts.
#[derive(Default)]
pub(super) struct Reception {
    pub delivered: Vec<u64>,
    pub missing: Vec<Offer>,
    /// The line of the last delivery from this sender. Without one, the receiver may not subscribe to its messages.
    pub last_delivery: Option<u64>,
}

/// A broadcast during one of a receiver's last sessions.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    pub line: u64,
    /// The line at which that session began, unless it is still open.
    pub closed_session: Option<u64>,
}

impl Offer {
    /// Whether its session is open, or was silent. One that is silent in this group may have delivered in another.
    fn counts_after(&self, last_delivery: Option<u64>) -> bool {
        self.closed_session.is_none_or(|began| Some(began) > last_delivery)
    }
}

impl Silences {
    /// Adds those of another group.
    pub fn merge(&mut self, other: Silences) {
        self.may_be_buffered |= other.may_be_buffered;
        for (node, added) in other.by_receiver {
            let receiver = self.by_receiver.entry(node).or_default();
            receiver.has_delivery |= added.has_delivery;
            receiver.last_delivery = receiver.last_delivery.max(added.last_delivery);
            receiver.offered.extend(added.offered_since_heal);
            for (sender, added) in added.by_sender {
                let reception = receiver.by_sender.entry(sender).or_default();
                reception.delivered.extend(added.delivered);
                reception.missing.extend(added.missing);
                reception.last_delivery = reception.last_delivery.max(added.last_delivery);
            }
        }
    }

    /// Why a receiver may be deaf, to all senders or to one.
    pub fn deafness(&self, names: &Names) -> Option<String> {
        let (node, what) =
            self.by_receiver.iter().find_map(|(node, receiver)| Some((node, receiver.deafness(names)?)))?;
        let hint = if self.may_be_buffered { "; buffering can cause that, so flush each line" } else { "" };
        Some(format!("the last session of {} {what}{hint}", names.name(*node)))
    }
}

impl Receiver {
    fn deafness(&self, names: &Names) -> Option<String> {
        let offered = self.offered.iter().filter(|offer| offer.counts_after(self.last_delivery)).count();
        if !self.has_delivery && offered >= UNHEARD_MIN {
            return Some(format!("got none of the {offered} messages after the heal"));
        }

        self.by_sender.iter().find_map(|(sender, reception)| {
            let backlog = reception.backlog();
            if reception.last_delivery.is_none() || backlog.missing < UNHEARD_MIN || !backlog.is_too_large() {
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

impl Reception {
    /// The messages that are missing after the last delivered one, among those from the first delivered one on.
    fn backlog(&self) -> Backlog {
        let (Some(&first), Some(&last)) = (self.delivered.iter().min(), self.delivered.iter().max()) else {
            let missing = self.missing_after(0);
            return Backlog { missing, late: missing };
        };
        Backlog { missing: self.missing_after(last), late: self.delivered.len() + self.missing_after(first) }
    }

    fn missing_after(&self, line: u64) -> usize {
        self.missing.iter().filter(|offer| offer.line > line && offer.counts_after(self.last_delivery)).count()
    }
}

impl Sessions {
    /// What the last sessions of each correct receiver got after the heal.
    pub fn silences(&self, end: &Ending<'_>) -> Silences {
        let mut silences = Silences { may_be_buffered: end.ledger.logs.summary.may_be_buffered, ..Silences::default() };
        // A member of a consumer group may have no partition.
        for node in end.correct_receivers().into_iter().filter(|node| !end.ledger.consumers.is_member(*node)) {
            let sessions = self.by_node.get(&node).map_or(&[][..], |all| until_drain(all, &end.ledger.logs));
            if !sessions.is_empty() {
                silences.by_receiver.insert(node, self.receiver(node, sessions, end.ledger));
            }
        }
        silences
    }

    fn receiver(&self, node: Node, sessions: &[Session], ledger: &Ledger) -> Receiver {
        let is_silent = |at: usize| sessions[at].deliveries.is_empty();
        let follows_heal = |at: usize| self.heal.is_some_and(|heal| heal.index < sessions[at].line);
        let last_delivery = sessions.iter().rev().find_map(|session| session.deliveries.last());
        let mut receiver = Receiver {
            has_delivery: !is_silent(sessions.len() - 1),
            last_delivery: last_delivery.map(|(_, at)| at.index),
            ..Receiver::default()
        };

        if !receiver.has_delivery {
            receiver.offered = self.all_offers(last_sessions(sessions, |at| is_silent(at) && follows_heal(at)), ledger);
            receiver.offered_since_heal = self.all_offers(last_sessions(sessions, is_silent), ledger);
        }

        let heard = Vec::from_iter(sessions.iter().map(|session| session.last_deliveries(ledger)));
        for (&sender, &line) in heard.iter().flatten() {
            receiver.by_sender.entry(sender).or_default().last_delivery = Some(line);
        }

        for &sender in self.calm_broadcasts.keys().filter(|sender| !ledger.faulty(**sender)) {
            let reception = receiver.by_sender.entry(sender).or_default();
            let last = last_sessions(sessions, |at| !heard[at].contains_key(&sender) && follows_heal(at));
            for (offer, id) in self.offers(last, sender, ledger) {
                if ledger.nodes.get(node).ever(id) {
                    reception.delivered.push(offer.line);
                } else if !ledger.is_open(id) {
                    reception.missing.push(offer);
                }
            }
        }
        receiver
    }

    fn all_offers(&self, sessions: &[Session], ledger: &Ledger) -> Vec<Offer> {
        let offers = self.calm_broadcasts.keys().flat_map(|sender| self.offers(sessions, *sender, ledger));
        offers.map(|(offer, _)| offer).collect()
    }

    /// The broadcasts of a sender that follow the heal, during these last sessions.
    fn offers(&self, sessions: &[Session], sender: Node, ledger: &Ledger) -> Vec<(Offer, Id)> {
        let logs = &ledger.logs;
        let since_ns = sessions[0].began_ns.max(self.heal.map_or(0, |heal| heal.time));
        // A buffered line may be much younger than its message, which another log may have shown before.
        let is_newer = |id: Id, time_ns: u64| {
            !logs.summary.may_be_buffered || logs.times.as_ref().is_some_and(|times| times.existed_by(id) > time_ns)
        };

        let mut offers = Vec::new();
        for &(line, message) in self.calm_broadcasts[&sender].iter().filter(|(line, _)| *line > sessions[0].line) {
            let Some(id) = ledger.messages.lookup(message).filter(|id| is_newer(*id, since_ns)) else { continue };
            let during = sessions[1..].partition_point(|next| next.line < line && is_newer(id, next.began_ns));
            let closed_session = (during + 1 < sessions.len()).then(|| sessions[during].line);
            offers.push((Offer { line, closed_session }, id));
        }
        offers
    }
}

/// A node's *last sessions*: the open one and, if that is a silent reconnection, the silent reconnections just before
/// it. `is_silent` gets the position of a session.
fn last_sessions(sessions: &[Session], is_silent: impl Fn(usize) -> bool) -> &[Session] {
    let is_silent_reconnection = |at: usize| sessions[at].continues_life && is_silent(at);

    let mut first = sessions.len() - 1;
    while is_silent_reconnection(first) && is_silent_reconnection(first - 1) {
        first -= 1;
    }
    &sessions[first..]
}

impl Session {
    /// The line of its last delivery from each sender.
    fn last_deliveries(&self, ledger: &Ledger) -> BTreeMap<Node, u64> {
        let mut lines = BTreeMap::new();
        for (message, at) in &self.deliveries {
            if let Some(place) = ledger.messages.lookup(*message).and_then(|id| ledger.place(id)) {
                lines.insert(place.sender, at.index);
            }
        }
        lines
    }
}

/// Why these last messages of one sender can't all be on their way to a session, if they are too many for that.
/// `first` is the session's first delivery from that sender.
pub(super) fn backlog_of_session(first: Placed, missing: &[Hole], end: &Ending<'_>) -> Option<String> {
    let ledger = end.ledger;
    let Hole { node, earlier, .. } = missing.first()?;

    let stream = ledger.stream(earlier.place.sender);
    let backlog = Backlog {
        missing: missing.iter().filter(|hole| hole.absence(ledger) == Absence::InFlight).count(),
        late: (first.place.after..stream.len()).filter(|rank| !ledger.logs.is_due(stream.at(*rank))).count(),
    };
    if !backlog.is_too_large() {
        return None;
    }
    Some(format!(
        "the last session of {} lacks {} of the {} messages of {} from after the heal",
        end.name(*node),
        backlog.missing,
        backlog.late,
        end.name(earlier.place.sender)
    ))
}
