//! Records the outcomes of sends, for logs that show them. The rules are those for a client's `ok`, `fail` and `info`.
//!
//! A send that was acknowledged is owed for ever. One that was refused or abandoned is not owed, and has no position in
//! its sender's order. Nor has one that was retried after later ones, since either attempt may have taken effect.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::StreamPosition;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;

#[derive(Default)]
pub(crate) struct Sends {
    /// By message without a position: the last attempt to send it.
    last_attempts: BTreeMap<Id, Moment>,
    /// By message without a position: the first attempt, with the part of the sender's stream that precedes it. A probe
    /// has no entry.
    first_attempts: BTreeMap<Id, (Moment, StreamPosition)>,
    /// By message: the line of its acknowledgement.
    acknowledgements: BTreeMap<Id, Moment>,
    /// By message: its refusal, or where it was abandoned.
    failures: BTreeMap<Id, Moment>,
    /// The failures for which the log has no line.
    pub unanswered: Vec<(Id, Moment)>,
    /// The messages that the description's probe command has sent.
    probes: BTreeSet<Id>,
}

impl Sends {
    /// Records an attempt to send a message that gets no position. `position` is the end of the sender's stream, or
    /// `None` for a probe. Returns whether it is the first attempt.
    pub(crate) fn attempt(&mut self, id: Id, at: Moment, position: Option<StreamPosition>) -> bool {
        match position {
            Some(position) => _ = self.first_attempts.entry(id).or_insert((at, position)),
            None => _ = self.probes.insert(id),
        }
        self.last_attempts.insert(id, at).is_none()
    }

    pub(crate) fn acknowledge(&mut self, id: Id, at: Moment) {
        self.acknowledgements.insert(id, at);
    }

    /// Records that a send was refused or abandoned. It `is_unanswered` if the log has no line with its outcome.
    pub(crate) fn fail(&mut self, id: Id, at: Moment, is_unanswered: bool) {
        self.failures.insert(id, at);
        if is_unanswered {
            self.unanswered.push((id, at));
        }
    }

    pub(crate) fn first_attempt(&self, id: Id) -> Option<(Moment, StreamPosition)> {
        self.first_attempts.get(&id).copied()
    }

    pub(crate) fn last_attempt(&self, id: Id) -> Option<Moment> {
        self.last_attempts.get(&id).copied()
    }

    pub(crate) fn acknowledgement(&self, id: Id) -> Option<Moment> {
        self.acknowledgements.get(&id).copied()
    }

    pub(crate) fn failure(&self, id: Id) -> Option<Moment> {
        self.failures.get(&id).copied()
    }

    pub(crate) fn has_failed(&self, id: Id) -> bool {
        self.failures.contains_key(&id)
    }

    pub(crate) fn is_probe(&self, id: Id) -> bool {
        self.probes.contains(&id)
    }

    pub(crate) fn has_probes(&self) -> bool {
        !self.probes.is_empty()
    }

    /// Whether a message without a position counts as broadcast.
    pub(crate) fn counts_as_broadcast(&self, id: Id) -> bool {
        self.last_attempts.contains_key(&id) && !self.has_failed(id)
    }

    /// Whether any send has no position in its sender's order.
    pub(crate) fn has_unordered(&self) -> bool {
        !self.last_attempts.is_empty()
    }

    /// A note on the sends that are not owed.
    pub(crate) fn failures(&self) -> Option<String> {
        let count = self.failures.len();
        (count > 0).then(|| format!("sends that were refused or not acknowledged: {count}"))
    }

    /// A note on the sends whose order is not checked.
    pub(crate) fn unordered(&self) -> Option<String> {
        let count = self.last_attempts.len() - self.probes.len();
        (count > 0).then(|| format!("sends without an order, as they failed or were retried: {count}"))
    }
}
