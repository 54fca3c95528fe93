//! Records the changes of a store with revisions, such as etcd: which were requested, and at which revisions they
//! appeared.
//!
//! Each put or removal raises the store's revision. So a reply must not show a lower revision than one that was
//! acknowledged before its request was sent. The checkers of watches judge this record at the end.

use std::collections::BTreeMap;

use super::faults::Moment;
use super::messages::Id;
use super::requests::RecordedRequest;
use crate::op::{Kind, Node};

/// What a change does: it gives a key a value, or removes it (`None`).
pub(crate) type Effect = (Id, Option<Id>);

/// A change at its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Change {
    /// The store's revision after the change.
    pub revision: u64,
    /// The key and its new value.
    pub effect: Effect,
}

/// The first reply that showed a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observation {
    /// The line of the reply.
    pub at: Moment,
    /// The node that sent it.
    pub node: Node,
    /// The line in which the change was acknowledged, if it was.
    pub acknowledged: Option<u64>,
}

/// The requests for one effect that were not acknowledged.
#[derive(Debug, Default)]
pub(crate) struct UnacknowledgedRequests {
    /// The invocation lines of the requests that may have taken effect, in order.
    pub undecided: Vec<u64>,
    /// The line of the latest refusal.
    pub refused: Option<u64>,
}

/// A reply with a lower revision than earlier replies allow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LowRevision {
    /// The line of the reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The revision in the reply.
    pub revision: u64,
    /// The highest revision that was acknowledged before its request, with the line.
    pub earlier: (u64, u64),
}

/// All changes of a history.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Every change that was acknowledged, or that a watcher got.
    pub known: BTreeMap<Change, Observation>,
    /// The requests that were not acknowledged.
    pub attempts: BTreeMap<Effect, UnacknowledgedRequests>,
    /// Acknowledgements and listings that went back in time.
    pub low: Vec<LowRevision>,
    /// Each acknowledgement that raised the highest revision: that revision, and the line.
    highest_revisions: Vec<(u64, u64)>,
}

impl Changes {
    /// Records a put or a removal, or its reply. An `ok` without a revision changed nothing.
    pub(crate) fn request(&mut self, request: &RecordedRequest, effect: Effect, revision: Option<u64>) {
        let attempts = self.attempts.entry(effect).or_default();
        match request.kind {
            Kind::Invoke => return attempts.undecided.push(request.at.index),
            Kind::Info => return,
            Kind::Fail => attempts.refused = Some(request.at.index),
            Kind::Ok => {}
        }

        // The outcome is definite now.
        if let Ok(at) = attempts.undecided.binary_search(&request.asked.index) {
            attempts.undecided.remove(at);
        }

        // A change must get a new revision, so even one that equals an earlier one is too low.
        let Some(revision) = revision.filter(|_| request.kind == Kind::Ok) else { return };
        self.observe(Change { revision, effect }, request).acknowledged.get_or_insert(request.at.index);
        self.compare(request, revision, u64::le);
        if self.highest_revisions.last().is_none_or(|(highest, _)| *highest < revision) {
            self.highest_revisions.push((revision, request.at.index));
        }
    }

    /// Records that a reply shows a change.
    pub(crate) fn observe(&mut self, change: Change, reply: &RecordedRequest) -> &mut Observation {
        self.known.entry(change).or_insert(Observation { at: reply.at, node: reply.node, acknowledged: None })
    }

    /// Records a [`LowRevision`] if `is_low(revision, highest)` holds for the highest revision that was acknowledged
    /// before the reply's request.
    pub(crate) fn compare(&mut self, reply: &RecordedRequest, revision: u64, is_low: fn(&u64, &u64) -> bool) {
        let acknowledged_before =
            &self.highest_revisions[..self.highest_revisions.partition_point(|(_, line)| *line < reply.asked.index)];
        if let Some(&earlier) = acknowledged_before.last().filter(|(highest, _)| is_low(&revision, highest)) {
            self.low.push(LowRevision { line: reply.at.index, node: reply.node, revision, earlier });
        }
    }

    /// The known changes from this revision on.
    pub(crate) fn since(&self, revision: u64) -> impl Iterator<Item = (&Change, &Observation)> + Clone {
        self.known.range(Change { revision, effect: (Id(0), None) }..)
    }
}
