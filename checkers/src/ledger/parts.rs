//! Tracks whether each key, lock and log is served again: its last success before the heal, and the outcomes of the
//! requests after it.

use std::collections::{BTreeMap, BTreeSet};

use super::attempts::{Access, Completion, DataItem};
use super::faults::Moment;
use crate::op::{Kind, Node};

/// How many keys, locks and logs to track.
const PARTS_MAX: usize = 100_000;
/// How many different errors to keep for each.
const ERRORS_MAX: usize = 3;

/// All keys, locks and logs of a system.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    /// Whether there were more than [`PARTS_MAX`].
    pub has_dropped: bool,
    /// The state of each key, lock and log.
    pub all: BTreeMap<DataItem, DataItemState>,
    /// When the first request from after the heal succeeded, ns.
    pub back_ns: Option<u64>,
    /// The line after the final reads, from which on keys are written again.
    pub rewrite: Option<Moment>,
}

/// The state of one key, lock or log.
#[derive(Debug, Default)]
pub(crate) struct DataItemState {
    /// The outcomes of reads and of writes, indexed by [`Access`].
    accesses: [AccessOutcomes; 2],
    /// For a lock: when the last lease ends that may have been granted, ns.
    leased_until_ns: u64,
}

/// The outcomes of the reads, or of the writes, of one key, lock or log.
#[derive(Debug, Default)]
pub(crate) struct AccessOutcomes {
    /// The last success of a request from before the heal.
    pub last_success: Option<Moment>,
    /// Whether a request from after the heal has succeeded.
    pub is_back: bool,
    /// Whether a request from after the heal has failed, if only because of a lease.
    pub was_tried: bool,
    /// The failures after the heal that no lease explains.
    pub failures: Option<Failures>,
}

/// The failed requests after the heal.
#[derive(Debug)]
pub(crate) struct Failures {
    /// From when on the system had to serve these requests, ns.
    pub owed_ns: u64,
    /// When the first failed request was sent, ns.
    pub since_ns: u64,
    /// The completions of the first and the last failed request, with their errors.
    pub first: (Moment, Option<String>),
    pub last: (Moment, Option<String>),
    /// How many requests failed.
    pub count: u64,
    /// The nodes that received them.
    pub nodes: BTreeSet<Node>,
    /// The first few different errors.
    pub errors: Vec<String>,
}

impl Parts {
    /// Records the completion of a request.
    pub(crate) fn completed(&mut self, completion: &Completion, healed: Option<Moment>) {
        let Completion { request, at, kind, .. } = completion;
        // From here on, `healed` is only set if the request was sent after the heal.
        let healed = healed.filter(|healed| request.sent.index > healed.index);
        if healed.is_some() && completion.is_success {
            self.back_ns.get_or_insert(at.time);
        }

        for (item, access) in &request.parts {
            // For requests without a key, a refusal because of the data is service too: a transfer may find its account
            // empty, and a user-defined request may mean anything.
            let is_served = completion.is_success || completion.is_answer && matches!(item, DataItem::Requests(_));
            let Some(state) = self.state_of(item) else { continue };
            let lease_ns = request.lease.as_ref().map_or(0, |(_, lease_ns)| *lease_ns);
            // A lock is owed only once its leases are over, and a new leader may have restarted them at the heal.
            let owed_ns = healed.map(|healed| state.leased_until_ns.max(healed.time.saturating_add(lease_ns)));
            let outcomes = &mut state.accesses[*access as usize];
            match (owed_ns, is_served) {
                (None, true) => outcomes.last_success = Some(*at),
                (None, false) => {}
                (Some(_), true) => outcomes.is_back = true,
                (Some(owed_ns), false) => outcomes.record_failure(completion, owed_ns),
            }
        }

        // Unless the request has definitely failed, it may hold the lock for another lease.
        if let Some((lock, lease_ns)) = request.lease.as_ref().filter(|_| *kind != Kind::Fail)
            && let Some(state) = self.state_of(lock)
        {
            state.leased_until_ns = state.leased_until_ns.max(at.time.saturating_add(*lease_ns));
            // A request from before the heal may have got the lock, which explains why the later ones were refused.
            state.accesses[Access::Write as usize].failures.take_if(|_| healed.is_none());
        }
    }

    /// The state of an item, which is created on first use; `None` beyond the limit.
    fn state_of(&mut self, item: &DataItem) -> Option<&mut DataItemState> {
        if !self.all.contains_key(item) && self.all.len() < PARTS_MAX {
            self.all.insert(item.clone(), DataItemState::default());
        }
        let state = self.all.get_mut(item);
        self.has_dropped |= state.is_none();
        state
    }
}

impl DataItemState {
    /// The outcomes of the reads, or of the writes.
    pub(crate) fn of(&self, access: Access) -> &AccessOutcomes {
        &self.accesses[access as usize]
    }

    /// The last success before the heal, preferably of this kind of access.
    pub(crate) fn last_success(&self, access: Access) -> Option<Moment> {
        self.of(access).last_success.or_else(|| self.accesses.iter().find_map(|outcomes| outcomes.last_success))
    }
}

impl AccessOutcomes {
    /// Records a failure after the heal. It only counts if the request was sent from `owed_ns` on.
    fn record_failure(&mut self, Completion { request, at, error, .. }: &Completion, owed_ns: u64) {
        self.was_tried = true;
        if request.sent.time < owed_ns {
            return;
        }
        let failures = self.failures.get_or_insert_with(|| Failures {
            owed_ns,
            since_ns: request.sent.time,
            first: (*at, error.clone()),
            last: (*at, None),
            count: 0,
            nodes: BTreeSet::new(),
            errors: Vec::new(),
        });
        failures.last = (*at, error.clone());
        failures.count += 1;
        failures.nodes.insert(request.node);
        if let Some(error) = error
            && failures.errors.len() < ERRORS_MAX
            && !failures.errors.contains(error)
        {
            failures.errors.push(error.clone());
        }
    }
}
