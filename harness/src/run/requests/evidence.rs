//! Keeps a later write from hiding a lost one.
//!
//! After a fault, a key must be read before it is overwritten. The workload's [`Evidence`] tracks which keys those are.
//! Until they have been read, it diverts their writes to substitute keys.
//!
//! It learns of each request and each possible loss of data, routes each operation, and asks for reads.

use std::collections::BTreeSet;

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::Asked;
use temblor_workloads::workloads::request::Effect;
use temblor_workloads::workloads::{Evidence, Finals, RequestEnd, Route, Workload};

use super::clients::Pending;
use super::{Context, EndProgress, NO_SUCH_KEY, NOT_SUPPORTED, Notice, Requests, UNAVAILABLE};
use crate::run::conductor::Task;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::run::schedule::Schedule;
use crate::run::state::Run;

impl Requests {
    /// Records that the system may lose data now, so that keys have to be read before they are overwritten.
    pub(crate) fn note_disruption(&mut self, end_progress: EndProgress, run: &Run<'_>) {
        if let Some(evidence) = self.evidence_until_drain(end_progress, run) {
            evidence.disrupted();
        }
    }

    /// Records that a node has not served a request in time, or at all.
    pub(super) fn track_outage(
        &mut self,
        Pending { node, asked, .. }: Pending,
        end_progress: EndProgress,
        run: &Run<'_>,
    ) {
        // A watcher's request waits for changes, so its delay is no outage.
        let is_stream = asked.request_type().effect == Effect::Stream;
        if !is_stream && let Some(evidence) = self.evidence_until_drain(end_progress, run) {
            evidence.outage(node);
        }
    }

    /// The tracker, while faults can still cause a loss of data.
    fn evidence_until_drain(&mut self, end_progress: EndProgress, run: &Run<'_>) -> Option<&mut Evidence> {
        // The final writes try node after node, so refusals are normal then, and their keys have just been read.
        if !run.phases.is_before_drain() || end_progress.is_writing_keys {
            return None;
        }
        self.evidence.as_mut()
    }

    /// Routes the operation with this number and key, so that it overwrites no key that still has to be read.
    pub(super) fn route(&mut self, node: usize, ask: Ask, number: u64, key: u64, run: &Run<'_>) -> Route {
        match &mut self.evidence {
            Some(evidence) => evidence.route(run.task.plan, node, (ask, number, key)),
            None => Route::direct(ask, key),
        }
    }

    pub(super) fn track_sent_request(&mut self, Pending { node, asked, msg_id }: Pending, run: &Run<'_>) {
        if let Some(evidence) = &mut self.evidence {
            evidence.sent(run.task.plan, msg_id, node, asked);
        }
    }

    /// Records the end of a request, with the code of its error if it has one.
    pub(super) fn track_ended_request(
        &mut self,
        pending: Pending,
        kind: Type,
        code: Option<&str>,
        cx: &mut Context<'_>,
    ) {
        let end = match code {
            None => RequestEnd::Served,
            Some(NO_SUCH_KEY) if pending.asked.is_read() => RequestEnd::Served,
            Some(NOT_SUPPORTED) => RequestEnd::Unsupported,
            Some(UNAVAILABLE) => RequestEnd::Unavailable,
            Some(_) if kind == Type::Fail => RequestEnd::Refused,
            Some(_) => RequestEnd::Unknown,
        };
        if let Some(evidence) = &mut self.evidence {
            evidence.ended(pending.msg_id, end);
        }

        // The check between two episodes and the search's coverage also track served requests.
        if cx.run.task.is_real {
            cx.notices.push(Notice::Classified(pending, end));
        }
        if matches!(end, RequestEnd::Unavailable | RequestEnd::Unknown) {
            self.track_outage(pending, cx.end_progress, cx.run);
        }
    }

    /// Sends the reads that are due. They don't take the place of the plan's requests.
    pub(super) fn send_evidence_reads(&mut self, cx: &mut Context<'_>) {
        let Some(evidence) = &mut self.evidence else { return };
        for (node, asked) in evidence.take_reads() {
            // Skip nodes that are starting, which get the reads once they are ready. After the heal, the final reads
            // take over.
            if cx.run.is_in_main_phase() && cx.nodes[node].stage == Stage::Ready && cx.nodes.takes_requests(node) {
                let client = self.take_client(node, cx.run);
                self.send_request_as(client, node, asked, cx);
                self.clients.exempt_from_limit(client);
            }
        }
    }

    /// Reads the keys that the workload's own final requests leave out.
    pub(crate) fn read_remaining_evidence(&self, run: &Run<'_>, nodes: &Nodes, schedule: &mut Schedule) {
        if matches!(run.workload.finals, Finals::Keys(_)) {
            return;
        }
        for asked in self.missing_evidence_reads() {
            nodes.serving_nodes().into_iter().for_each(|node| schedule.push_read(run.now_ns, node, asked));
        }
    }

    /// The reads that have to succeed before their keys may be overwritten.
    pub(crate) fn missing_evidence_reads(&self) -> BTreeSet<Asked> {
        self.evidence.as_ref().map(Evidence::missing_reads).unwrap_or_default()
    }

    /// The keys and substitutes that were written after the request with this number.
    pub(crate) fn keys_written_since(&self, request: u64) -> BTreeSet<u64> {
        self.evidence.iter().flat_map(|evidence| evidence.written_since(request)).collect()
    }

    /// The keys and substitutes whose last acknowledged write was a delete.
    pub(crate) fn deleted_keys(&self) -> BTreeSet<u64> {
        self.evidence.iter().flat_map(Evidence::deleted).collect()
    }

    /// The keys that have stood in for those of the plan.
    pub(super) fn substitute_keys(&self) -> impl Iterator<Item = u64> {
        self.evidence.iter().flat_map(Evidence::substitutes)
    }

    /// Whether the loss of an acknowledged write could have gone unnoticed, because nobody read it after a fault.
    pub(crate) fn has_unread_writes(&self, run: &Run<'_>) -> bool {
        // A workload that ends with full reads misses nothing if no property is checked on them.
        let promises_nothing = matches!(run.workload.finals, Finals::Content(_)) && !run.checks_full_reads();
        !promises_nothing && self.evidence.as_ref().is_some_and(|evidence| !evidence.is_complete())
    }
}

/// Creates the tracker, if the plan asks for one or the system is a real one, which a search may test.
pub(in crate::run) fn of(task: &Task<'_>, workload: &'static Workload) -> Option<Evidence> {
    if task.plan.surroundings.keeps_evidence || task.is_real { Evidence::new(task.plan, workload) } else { None }
}
