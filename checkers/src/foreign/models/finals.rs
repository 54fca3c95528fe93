//! Decides which reads of a set or a counter are final. Only those have to be complete; earlier ones may be stale.
//!
//! Jepsen's checkers go by the last read. Maelstrom waits for the system to recover, and then each of its workers reads
//! its own node. It marks those reads with `:final?`, but tables and logs lose that mark.

use std::collections::BTreeMap;

use super::Setup;
use crate::foreign::requests::Request;
use crate::foreign::translation::DEFAULT_NODE;
use crate::ledger::nodes::MAX_NODES;
use crate::ledger::requests::NEVER;
use crate::op::Kind;

/// The candidates for a history's final reads and, once they are chosen, the node that each one stands for.
#[derive(Default)]
pub(super) struct FinalReads {
    /// By client: its last read that is marked with `:final?`.
    marked_reads: BTreeMap<u32, Span>,
    /// By client: its last request, and whether that is a read.
    latest_requests: BTreeMap<u32, (Span, bool)>,
    /// The acknowledged read that began last.
    last_read: Option<Span>,
    /// The position of the last change: its completion if it was acknowledged, or else its invocation.
    last_change: u64,
    /// The final reads, each with its node.
    final_reads: Vec<(Span, String)>,
    /// The number of Maelstrom's workers. A client's number modulo this is its worker.
    workers: u32,
}

/// A request without its values. `begin` and `end` are the positions of its invocation and completion among the ops.
#[derive(Clone, Copy, Debug)]
struct Span {
    client: u32,
    begin: u64,
    end: u64,
    outcome: Kind,
}

impl FinalReads {
    /// Records a request that is not a read, in the first pass.
    pub(super) fn record_change(&mut self, request: &Request) {
        self.last_change = self.last_change.max(if request.is_ok() { request.end } else { request.begin });
        self.record_latest(request, false);
    }

    /// Records a read, in the first pass.
    pub(crate) fn record_read(&mut self, request: &Request) {
        let span = self.record_latest(request, true);
        if request.is_final || request.f == "final-read" {
            self.marked_reads.insert(span.client, span);
        }
        if request.is_ok() && self.last_read.is_none_or(|last| last.begin < span.begin) {
            self.last_read = Some(span);
        }
    }

    /// Records a request as its client's latest, unless another one began later.
    fn record_latest(&mut self, request: &Request, is_read: bool) -> Span {
        let span = Span { client: request.client, begin: request.begin, end: request.end, outcome: request.outcome };
        let latest = self.latest_requests.entry(span.client).or_insert((span, is_read));
        if latest.0.begin < span.begin {
            *latest = (span, is_read);
        }
        span
    }

    pub(crate) fn has_marked_reads(&self) -> bool {
        !self.marked_reads.is_empty()
    }

    /// Whether there are several clients, and each ends with a read after all changes.
    pub(crate) fn every_client_ends_with_read(&self) -> bool {
        self.last_read_per_client().len() > 1
    }

    /// Whether a read began after all changes.
    pub(crate) fn ends_with_read(&self) -> bool {
        self.last_read.is_some_and(|last| last.begin >= self.last_change)
    }

    /// The last request of each client, if all of those are reads that began after all changes. Otherwise empty.
    fn last_read_per_client(&self) -> Vec<Span> {
        // After an unknown outcome Jepsen replaces the client.
        let active_clients =
            || self.latest_requests.values().filter(|(span, _)| span.outcome != Kind::Info || span.end == NEVER);
        let all_end_with_read = active_clients().all(|(span, is_read)| *is_read && span.begin > self.last_change);
        if all_end_with_read { active_clients().map(|(span, _)| *span).collect() } else { Vec::new() }
    }

    /// Chooses the marked reads, or else the last one.
    pub(super) fn choose(&mut self, setup: &mut Setup) {
        if self.has_marked_reads() {
            setup.assume("only the reads marked as final have to be complete");
            self.assign(self.marked_reads.values().copied().collect(), setup);
        } else {
            setup.assume("only the last read has to be complete");
            self.assign(self.last_read.into_iter().collect(), setup);
        }
    }

    /// Chooses the last read of each client.
    pub(crate) fn choose_last_per_client(&mut self, setup: &mut Setup) {
        setup.assume("only the last read of each client has to be complete");
        self.assign(self.last_read_per_client(), setup);
    }

    /// Makes `reads` the final reads, and gives each one that got a reply its own node.
    fn assign(&mut self, reads: Vec<Span>, setup: &mut Setup) {
        self.workers = reads.len().max(1) as u32;
        let answered: Vec<Span> = reads.iter().filter(|read| read.outcome == Kind::Ok).copied().collect();
        if answered.is_empty() || answered.len() > MAX_NODES {
            let why = if answered.is_empty() { "no final read got a reply" } else { "there are too many final reads" };
            setup.why_no_final_reads = Some(why.to_owned());
            return;
        }

        // Each node is named after its worker, or after its client if two final reads have the same worker.
        let is_distinct = |read: &Span| {
            reads.iter().filter(|other| self.worker(other.client) == self.worker(read.client)).count() == 1
        };
        let are_workers_distinct = reads.iter().all(is_distinct);
        let name = |read: &Span| match reads.len() {
            1 => DEFAULT_NODE.to_owned(),
            _ => format!("w{}", if are_workers_distinct { self.worker(read.client) } else { read.client }),
        };

        self.final_reads = answered.iter().map(|read| (*read, name(read))).collect();
        setup.nodes = self.final_reads.iter().map(|(_, node)| node.clone()).collect();
        setup.nodes.sort_by_key(|node| (node.len(), node.clone()));
        if reads.len() > 1 {
            setup.assume(format!(
                "{0} stands for the node of Jepsen's worker {1}",
                setup.nodes[0],
                &setup.nodes[0][1..]
            ));
        }
    }

    fn worker(&self, client: u32) -> u32 {
        client % self.workers.max(1)
    }

    /// The node of a client's requests.
    pub(super) fn node(&self, client: u32) -> &str {
        let read_of_client = self.final_reads.iter().find(|(read, _)| read.client == client);
        let read_of_worker =
            || self.final_reads.iter().find(|(read, _)| self.worker(read.client) == self.worker(client));
        read_of_client.or_else(read_of_worker).or(self.final_reads.first()).map_or(DEFAULT_NODE, |(_, node)| node)
    }

    /// Why a read has to be skipped, if it has to. The judge takes the last reply of each node as final.
    pub(crate) fn why_skipped(&self, request: &Request) -> Option<&'static str> {
        let node = self.node(request.client);
        match self.final_reads.iter().find(|(_, read_node)| read_node == node) {
            _ if !request.is_ok() => Some("without a result"),
            Some((read, _)) if read.end < request.end => Some("that ends after the final one"),
            _ => None,
        }
    }
}
