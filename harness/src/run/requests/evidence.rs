//! Keeps a later write from hiding a lost one.
//!
//! After a fault, a key must be read before it is overwritten. The workload's [`Evidence`], in `requests.evidence`,
//! tracks which keys those are. Until they have been read, it diverts their writes to substitute keys.
//!
//! The conductor reports each request and each possible loss of data to it, has it `route` each operation, and sends
//! the reads that it asks for.

use std::collections::BTreeSet;

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::request::Effect;
use temblor_workloads::workloads::{Evidence, Finals, RequestEnd, Route, Workload};

use super::clients::Pending;
use super::{NO_SUCH_KEY, NOT_SUPPORTED, UNAVAILABLE};
use crate::run::client_op::Asked;
use crate::run::conductor::{Conductor, Task};
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;

/// Creates the tracker, if the plan asks for one or the system is a real one, which a search may test.
pub(in crate::run) fn of(task: &Task<'_>, workload: &'static Workload) -> Option<Evidence> {
    if task.plan.surroundings.keeps_evidence || task.is_real { Evidence::new(task.plan, workload) } else { None }
}

impl Conductor<'_> {
    /// Records a moment at which the system may lose data. After the heal, the final reads cover that.
    pub(in crate::run) fn note_possible_data_loss(&mut self) {
        self.forget_episode_reads();
        if let Some(evidence) = self.evidence_until_drain() {
            evidence.disrupted();
        }
    }

    /// Records that a node has not served a request in time, or at all.
    pub(super) fn track_outage(&mut self, Pending { node, asked, .. }: Pending) {
        // A watcher's request waits for changes, so its delay is no outage.
        let is_stream = asked.request_type().effect == Effect::Stream;
        if !is_stream && let Some(evidence) = self.evidence_until_drain() {
            evidence.outage(node);
        }
    }

    /// The tracker, while faults can still cause a loss of data.
    fn evidence_until_drain(&mut self) -> Option<&mut Evidence> {
        // The final writes try node after node, so refusals are normal then, and their keys have just been read.
        if !self.phases.is_before_drain() || self.phases.is_writing_keys() {
            return None;
        }
        self.requests.evidence.as_mut()
    }

    /// Routes the operation with this number and key, so that it overwrites no key that still has to be read.
    pub(in crate::run) fn route(&mut self, node: usize, ask: Ask, number: u64, key: u64) -> Route {
        match &mut self.requests.evidence {
            Some(evidence) => evidence.route(self.task.plan, node, (ask, number, key)),
            None => Route::direct(ask, key),
        }
    }

    pub(super) fn track_sent_request(&mut self, Pending { node, asked, msg_id }: Pending) {
        if let Some(evidence) = &mut self.requests.evidence {
            evidence.sent(self.task.plan, msg_id, node, asked);
        }
    }

    /// Records the end of a request, with the code of its error if it has one.
    pub(super) fn track_ended_request(&mut self, pending: Pending, kind: Type, code: Option<&str>) {
        let end = match code {
            None => RequestEnd::Served,
            Some(NO_SUCH_KEY) if pending.asked.is_read() => RequestEnd::Served,
            Some(NOT_SUPPORTED) => RequestEnd::Unsupported,
            Some(UNAVAILABLE) => RequestEnd::Unavailable,
            Some(_) if kind == Type::Fail => RequestEnd::Refused,
            Some(_) => RequestEnd::Unknown,
        };
        if let Some(evidence) = &mut self.requests.evidence {
            evidence.ended(pending.msg_id, end);
        }

        // The check between two episodes and the search's coverage also track served requests.
        self.note_service(pending, end == RequestEnd::Served);
        if matches!(end, RequestEnd::Unavailable | RequestEnd::Unknown) {
            self.track_outage(pending);
        }
    }

    /// Sends the reads that are due. They don't take the place of the plan's requests.
    pub(in crate::run) fn send_evidence_reads(&mut self) {
        let Some(evidence) = &mut self.requests.evidence else { return };
        for (node, asked) in evidence.take_reads() {
            // Skip nodes that are starting, which get the reads once they are ready. After the heal, the final reads
            // take over.
            if self.is_in_main_phase() && self.nodes[node].stage == Stage::Ready && self.cluster().takes_requests(node)
            {
                let client = self.take_client(node);
                self.send_request_as(client, node, asked);
                self.requests.clients.exempt_from_limit(client);
            }
        }
    }

    /// Reads the keys that the workload's own final requests leave out.
    pub(in crate::run) fn read_remaining_evidence(&mut self) {
        if matches!(self.workload.finals, Finals::Keys(_)) {
            return;
        }
        for asked in self.missing_evidence_reads() {
            self.serving_nodes().into_iter().for_each(|node| self.schedule_read(node, asked));
        }
    }

    /// The reads that have to succeed before their keys may be overwritten.
    pub(in crate::run) fn missing_evidence_reads(&self) -> BTreeSet<Asked> {
        self.requests.evidence.as_ref().map(Evidence::missing_reads).unwrap_or_default()
    }

    /// The keys and substitutes that were written after the request with this number.
    pub(in crate::run) fn keys_written_since(&self, request: u64) -> BTreeSet<u64> {
        self.requests.evidence.iter().flat_map(|evidence| evidence.written_since(request)).collect()
    }

    /// The keys and substitutes whose last acknowledged write was a delete.
    pub(in crate::run) fn deleted_keys(&self) -> BTreeSet<u64> {
        self.requests.evidence.iter().flat_map(Evidence::deleted).collect()
    }

    /// The keys that have stood in for those of the plan.
    pub(in crate::run) fn substitute_keys(&self) -> impl Iterator<Item = u64> {
        self.requests.evidence.iter().flat_map(Evidence::substitutes)
    }

    /// Whether the loss of an acknowledged write could have gone unnoticed, because nobody read it after a fault.
    pub(in crate::run) fn has_unread_writes(&self) -> bool {
        // A workload that ends with full reads misses nothing if no property is checked on them.
        let promises_nothing = matches!(self.workload.finals, Finals::Content(_)) && !self.checks_full_reads();
        !promises_nothing && self.requests.evidence.as_ref().is_some_and(|evidence| !evidence.is_complete())
    }
}
