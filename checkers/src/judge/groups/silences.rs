//! Finds the subscribers that may have been deaf since the heal.
//!
//! A session owes nothing before its first delivery, so a deaf one has no hole. Its silence proves no violation, but the
//! run has not shown that messages arrive. The silences of all groups are added up too, because each may be short.

use std::collections::BTreeMap;

use crate::ledger::logs::backlogs::Backlog;
use crate::op::{Names, Node};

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
