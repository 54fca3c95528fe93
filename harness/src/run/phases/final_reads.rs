//! Reads the system's data after all faults are healed, so that the checker can see what has survived.
//!
//! During the drain, nodes that report nothing by themselves are read with growing pauses. The final reads follow the
//! drain, and the workload's [`Finals`] chooses their form:
//!
//! - `Content`: one request returns all that a node has.
//! - `Keys`: each key is read.
//! - `Series`: each key is a log, which a series of polls reads from beginning to end.
//! - `Once`: a fixed list of requests. One may read a part of the data that no other request covers.
//!
//! After the drain, the conductor calls `begin` once. Whenever its reads are answered or time out, it tries
//! `read_next_finals` and `repeat_refused_reads`, until neither has more to do. Replies come back through `answer` and
//! `note_refusal`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use temblor_checkers::header::Crashes;
use temblor_workloads::workloads::{Asked, FINALS_MAX, Finals};

use super::READ_TIMEOUT_NS;
use super::recovery::Recovery;
use crate::run::commands::Command;
use crate::run::conductor::Task;
use crate::run::outputs::Outputs;
use crate::run::requests::{Context, Requests};
use crate::run::schedule::Schedule;
use crate::run::state::Run;

/// The time of the first read during the drain, in ns since the drain began.
const FIRST_NS: u64 = 100_000_000;

/// A series of final reads may take so many times the time to settle, in case a log has no end.
const SERIES_MAX: u64 = 10;

/// The most final requests of a user-defined workload that a node gets at a time.
const FINALS_AT_ONCE: usize = 32;

/// The pause before a refused final read is repeated, in ns.
const REPEAT_NS: u64 = 100_000_000;
/// How often a refused read is repeated even if the drain has used up the time to settle, as that of a counter may.
const REPEATS_MIN: u32 = 3;

/// The progress of the final reads.
#[derive(Debug, Default)]
pub(in crate::run) struct FinalReads {
    /// When the final reads began, in ns.
    begun_ns: u64,
    /// The requests that have yet to be sent to each node, in batches.
    waiting: BTreeMap<usize, VecDeque<Asked>>,
    /// For each part of the data, such as a key: one request that reads it.
    request_by_part: BTreeMap<u64, Asked>,
    /// The parts for which some node has answered.
    pub answered_parts: BTreeSet<u64>,
    /// The nodes that have answered since their last batch.
    responsive_nodes: BTreeSet<usize>,
    /// The nodes whose adapters are reading their logs again.
    pub rereading_nodes: BTreeSet<usize>,
    /// The nodes that have refused their latest final read of all that they have.
    refusing_nodes: BTreeSet<usize>,
    /// When the refusing nodes are read again, in ns.
    pub repeat_ns: Option<u64>,
    /// How often refused reads have been repeated.
    repeats: u32,
}

impl FinalReads {
    pub(crate) fn have_begun(&self) -> bool {
        self.begun_ns > 0
    }

    /// Records that a node's adapter has read the replicated log again, or cannot.
    pub(crate) fn note_reread(&mut self, node: usize) {
        self.rereading_nodes.remove(&node);
    }

    /// Records that a node has refused its final read of all that it has.
    pub(crate) fn note_refusal(&mut self, node: usize) {
        self.refusing_nodes.insert(node);
    }

    /// Until when a series of polls may wait for the one that is sent now, in ns.
    pub(crate) fn next_poll_deadline_ns(&self, now_ns: u64, task: &Task<'_>) -> u64 {
        let limit_ns = self.begun_ns + SERIES_MAX * task.settle_ns().max(READ_TIMEOUT_NS);
        (now_ns + READ_TIMEOUT_NS).min(limit_ns)
    }

    /// Records a node's answer to any request.
    pub(crate) fn answer(&mut self, node: usize, asked: Asked) {
        self.answered_parts.extend(asked.part_read());
        self.responsive_nodes.insert(node);
    }

    /// Sends the workload's final requests.
    pub(crate) fn begin(&mut self, recovery: &Recovery, requests: &mut Requests, cx: &mut Context<'_>) {
        *self = FinalReads { begun_ns: cx.run.now_ns, ..FinalReads::default() };
        self.reread_logs(cx);

        // The workload stops writing some keys, so that no later write hides a lost one. Read those that the final
        // requests below leave out.
        requests.read_remaining_evidence(cx.run, cx.nodes, cx.schedule);
        match cx.run.workload.finals {
            Finals::Once(fixed_reads) => self.send_fixed_reads(fixed_reads(cx.run.task.plan), requests, cx),
            // `ends_early` runs stop once nothing is outstanding. If the system has served all that it owes, the drain
            // has just read every key.
            Finals::Keys(_) if cx.run.phases.ends_early && recovery.has_recovered(cx.run, cx.nodes, requests) => {}
            Finals::Keys(read) => requests.read_keys(read, cx.run, cx.nodes, cx.schedule),
            _ => requests.send_full_reads(cx),
        }
    }

    /// Makes each node's adapter read the replicated log again, which alone reveals an entry that was replaced after it
    /// was reported.
    fn reread_logs(&mut self, cx: &mut Context<'_>) {
        // This needs deliveries that report their positions in the log. Only in the crash-recovery model does the
        // checker accept a repeated position as no duplicate.
        if !cx.run.task.is_real || !cx.obligations.has_positions() || cx.run.task.header.crashes != Crashes::Recover {
            return;
        }
        for node in 0..cx.nodes.len() {
            if cx.nodes.takes_requests(node) {
                self.rereading_nodes.insert(node);
                cx.out.outbox.push(Command::Reread(node));
            }
        }
    }

    /// Sends a fixed list of `(node, request)`. Reads of parts beyond a node's first batch are queued.
    fn send_fixed_reads(&mut self, fixed_reads: Vec<(usize, Asked)>, requests: &Requests, cx: &mut Context<'_>) {
        // Leave out a request that would be redirected, because only another role takes it.
        let reads = Vec::from_iter(
            fixed_reads
                .into_iter()
                .filter(|(node, asked)| requests.node_for_request(*node, *asked, cx.run, cx.nodes) == *node),
        );

        let mut counts = vec![0; cx.nodes.len()];
        for (node, asked) in reads {
            counts[node] += 1;
            if let Some(part) = asked.part_read() {
                self.request_by_part.insert(part, asked);
                if counts[node] > FINALS_AT_ONCE {
                    self.waiting.entry(node).or_default().push_back(asked);
                    continue;
                }
            }
            cx.schedule.push_read(cx.run.now_ns, node, asked);
        }
        note_sampled_finals(cx.run, cx.out);
    }

    /// Sends the next final requests to the nodes that have answered some of the last ones. Returns whether there were
    /// any.
    pub(crate) fn read_next_finals(&mut self, run: &Run<'_>, schedule: &mut Schedule) -> bool {
        let responsive_nodes = std::mem::take(&mut self.responsive_nodes);
        self.waiting.retain(|node, waiting| responsive_nodes.contains(node) && !waiting.is_empty());

        let mut next = Vec::new();
        for (node, waiting) in &mut self.waiting {
            next.extend(waiting.drain(..FINALS_AT_ONCE.min(waiting.len())).map(|asked| (*node, asked)));
        }
        for &(node, asked) in &next {
            schedule.push_read(run.now_ns, node, asked);
        }
        !next.is_empty()
    }

    /// Repeats the refused final reads, or begins the pause before that. Returns whether it did either.
    pub(crate) fn repeat_refused_reads(&mut self, run: &Run<'_>, schedule: &mut Schedule) -> bool {
        let Finals::Content(asked) = run.workload.finals else { return false };
        if self.repeat_ns.take().is_some() {
            for node in std::mem::take(&mut self.refusing_nodes) {
                schedule.push_read(run.now_ns, node, asked);
            }
            return true;
        }

        let has_time = run.has_settle_time_left() || self.repeats < REPEATS_MIN;
        if self.refusing_nodes.is_empty() || !has_time || run.phases.ends_early {
            return false;
        }
        self.repeats += 1;
        self.repeat_ns = Some(run.now_ns + REPEAT_NS);
        true
    }

    /// The first final request that no node has answered, in words.
    pub(crate) fn unanswered_final(&self, run: &Run<'_>) -> Option<String> {
        let (_, asked) = self.request_by_part.iter().find(|(part, _)| !self.answered_parts.contains(part))?;
        Some(format!("`{}` {}", asked.f(), asked.value_in(run.task.plan)))
    }
}

/// The times of the reads during the drain, with exponential backoff.
#[derive(Debug)]
pub(crate) struct ReadSchedule {
    next_ns: u64,
    pause_ns: u64,
}

impl ReadSchedule {
    /// Creates the schedule for a drain that begins now.
    pub(crate) fn begin(now_ns: u64) -> Self {
        Self { next_ns: now_ns + FIRST_NS, pause_ns: FIRST_NS }
    }

    /// Whether a read is due; the next one then follows after twice the pause.
    pub(crate) fn is_due(&mut self, now_ns: u64) -> bool {
        let due = now_ns >= self.next_ns;
        if due {
            self.pause_ns *= 2;
            self.next_ns = now_ns + self.pause_ns;
        }
        due
    }
}

/// Adds a note for each template of final requests that has too many combinations to send them all.
fn note_sampled_finals(run: &Run<'_>, out: &mut Outputs) {
    for template in run.task.plan.requests.iter().filter(|template| template.is_final) {
        let count = template.combinations();
        if count <= FINALS_MAX {
            continue;
        }

        let name = &template.name;
        let note = format!(
            "the final {name} expands to {count} requests; each node got an evenly spaced sample of {FINALS_MAX}"
        );
        out.note_once(note);
    }
}
