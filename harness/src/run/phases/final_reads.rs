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
//! The drain calls `send_full_reads`. After it, the conductor calls `send_final_reads` once. Whenever those are
//! answered or time out, it tries `read_next_finals` and `repeat_refused_reads`, until neither has more to do. Replies
//! come back through `FinalReads::answer` and `note_refusal`.
//!
//! Their progress is in `phases.final_reads`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use temblor_checkers::header::Crashes;
use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::{FINALS_MAX, Finals};

use super::{Phase, READ_TIMEOUT_NS};
use crate::run::client_op::Asked;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::schedule::ScheduleEntry;

/// The number of keys to read on every node at the end; others are read on one.
const KEYS_READ_ON_ALL_NODES: usize = 16;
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
    pub fn have_begun(&self) -> bool {
        self.begun_ns > 0
    }

    /// Records a node's answer to any request.
    pub fn answer(&mut self, node: usize, asked: Asked) {
        self.answered_parts.extend(asked.part_read());
        self.responsive_nodes.insert(node);
    }
}

/// The times of the reads during the drain, with exponential backoff.
#[derive(Debug)]
pub struct ReadSchedule {
    next_ns: u64,
    pause_ns: u64,
}

impl ReadSchedule {
    /// Creates the schedule for a drain that begins now.
    pub fn begin(now_ns: u64) -> Self {
        Self { next_ns: now_ns + FIRST_NS, pause_ns: FIRST_NS }
    }

    /// Whether a read is due; the next one then follows after twice the pause.
    pub fn is_due(&mut self, now_ns: u64) -> bool {
        let due = now_ns >= self.next_ns;
        if due {
            self.pause_ns *= 2;
            self.next_ns = now_ns + self.pause_ns;
        }
        due
    }
}

impl Conductor<'_> {
    /// Sends a read to a node, unless the node takes no requests now.
    pub(in crate::run) fn send_read(&mut self, node: usize, asked: Asked) {
        if self.cluster().takes_requests(node) {
            self.send_request(node, asked);
        }
    }

    /// Sends the workload's final requests.
    pub(super) fn send_final_reads(&mut self) {
        self.phases.final_reads = FinalReads { begun_ns: self.now_ns, ..FinalReads::default() };
        self.reread_logs();

        // The workload stops writing some keys, so that no later write hides a lost one. Read those that the final
        // requests below leave out.
        self.read_remaining_evidence();
        match self.workload.finals {
            Finals::Once(fixed_reads) => self.send_fixed_reads(fixed_reads(self.task.plan)),
            // `ends_early` runs stop once nothing is outstanding. If the system has served all that it owes, the drain
            // has just read every key.
            Finals::Keys(_) if self.phases.ends_early && self.has_recovered() => {}
            Finals::Keys(read) => self.read_keys(read),
            _ => self.send_full_reads(),
        }
    }

    /// Makes each node's adapter read the replicated log again, which alone reveals an entry that was replaced after it
    /// was reported.
    fn reread_logs(&mut self) {
        // This needs deliveries that report their positions in the log. Only in the crash-recovery model does the
        // checker accept a repeated position as no duplicate.
        if !self.task.is_real || !self.obligations.has_positions() || self.task.header.crashes != Crashes::Recover {
            return;
        }
        for node in 0..self.nodes.len() {
            if self.cluster().takes_requests(node) {
                self.phases.final_reads.rereading_nodes.insert(node);
                self.outbox.push(Command::Reread(node));
            }
        }
    }

    /// Sends a fixed list of `(node, request)`. Reads of parts beyond a node's first batch are queued.
    fn send_fixed_reads(&mut self, fixed_reads: Vec<(usize, Asked)>) {
        // Leave out a request that would be redirected, because only another role takes it.
        let requests = Vec::from_iter(
            fixed_reads.into_iter().filter(|(node, asked)| self.node_for_request(*node, *asked) == *node),
        );

        let mut counts = vec![0; self.nodes.len()];
        for (node, asked) in requests {
            counts[node] += 1;
            if let Some(part) = asked.part_read() {
                self.phases.final_reads.request_by_part.insert(part, asked);
                if counts[node] > FINALS_AT_ONCE {
                    self.phases.final_reads.waiting.entry(node).or_default().push_back(asked);
                    continue;
                }
            }
            self.schedule_read(node, asked);
        }
        self.note_sampled_finals();
    }

    /// Adds a note for each template of final requests that has too many combinations to send them all.
    fn note_sampled_finals(&mut self) {
        for template in self.task.plan.requests.iter().filter(|template| template.is_final) {
            let count = template.combinations();
            if count <= FINALS_MAX {
                continue;
            }

            let name = &template.name;
            let note = format!(
                "the final {name} expands to {count} requests; each node got an evenly spaced sample of {FINALS_MAX}"
            );
            if !self.report.notes.contains(&note) {
                self.report.notes.push(note);
            }
        }
    }

    /// Sends the next final requests to the nodes that have answered some of the last ones. Returns whether there were
    /// any.
    pub(super) fn read_next_finals(&mut self) -> bool {
        let responsive_nodes = std::mem::take(&mut self.phases.final_reads.responsive_nodes);
        self.phases.final_reads.waiting.retain(|node, waiting| responsive_nodes.contains(node) && !waiting.is_empty());

        let mut next = Vec::new();
        for (node, waiting) in &mut self.phases.final_reads.waiting {
            next.extend(waiting.drain(..FINALS_AT_ONCE.min(waiting.len())).map(|asked| (*node, asked)));
        }
        for &(node, asked) in &next {
            self.schedule_read(node, asked);
        }
        !next.is_empty()
    }

    /// Records that a node has refused a request. If that was its final read, nothing shows what the node has in the
    /// end.
    pub(in crate::run) fn note_refusal(&mut self, node: usize, asked: Asked) {
        let is_full_read = matches!(self.workload.finals, Finals::Content(full_read) if full_read == asked);
        let is_final = is_full_read && self.task.is_real && self.phases.final_reads.have_begun();
        if is_final && !self.requests.unsupported_types().contains(&asked.f()) {
            self.phases.final_reads.refusing_nodes.insert(node);
        }
    }

    /// Repeats the refused final reads, or begins the pause before that. Returns whether it did either.
    pub(super) fn repeat_refused_reads(&mut self) -> bool {
        let Finals::Content(asked) = self.workload.finals else { return false };
        if self.phases.final_reads.repeat_ns.take().is_some() {
            for node in std::mem::take(&mut self.phases.final_reads.refusing_nodes) {
                self.schedule_read(node, asked);
            }
            return true;
        }

        let has_time = self.has_settle_time_left() || self.phases.final_reads.repeats < REPEATS_MIN;
        if self.phases.final_reads.refusing_nodes.is_empty() || !has_time || self.phases.ends_early {
            return false;
        }
        self.phases.final_reads.repeats += 1;
        self.phases.final_reads.repeat_ns = Some(self.now_ns + REPEAT_NS);
        true
    }

    /// The first final request that no node has answered, in words.
    pub(super) fn unanswered_final(&self) -> Option<String> {
        let (_, asked) = self
            .phases
            .final_reads
            .request_by_part
            .iter()
            .find(|(part, _)| !self.phases.final_reads.answered_parts.contains(part))?;
        Some(format!("`{}` {}", asked.f(), asked.value_in(self.task.plan)))
    }

    /// Reads all data of each node: by one request if a checked property needs that, or by a series of polls for each
    /// log.
    pub(super) fn send_full_reads(&mut self) {
        match self.workload.finals {
            Finals::Content(asked) if self.checks_full_reads() => {
                for node in 0..self.nodes.len() {
                    self.schedule_read(node, asked);
                }
            }
            Finals::Series(first) => self.poll_every_log(first),
            _ => {}
        }
    }

    /// Schedules a read, which is sent after the entries that are already due.
    pub(in crate::run) fn schedule_read(&mut self, node: usize, asked: Asked) {
        self.schedule.push(self.now_ns, ScheduleEntry::Read(node, asked));
    }

    /// Reads each key once more, the latest ones on every node, because a fault may have destroyed earlier writes.
    fn read_keys(&mut self, read: fn(u64) -> Asked) {
        // Besides the plan's keys, read that of the probes after the heal, and the substitutes: the keys that were
        // written in place of held-back ones.
        let probed = self.is_probed_at_heal().then(|| self.probed_key());
        let serving = self.serving_nodes();
        let planned = Vec::from_iter(self.planned_keys().into_iter().chain(probed).rev());
        let substitutes = Vec::from_iter(self.substitute_keys());

        // Both lists count from their newest key. Older keys are spread over the nodes in rotation.
        for (age, key) in planned.into_iter().enumerate().chain(substitutes.into_iter().rev().enumerate()) {
            for (at, &node) in serving.iter().enumerate() {
                if age < KEYS_READ_ON_ALL_NODES || at == age % serving.len() {
                    self.schedule_read(node, read(key));
                }
            }
        }
    }

    /// Reads each key from beginning to end on every node.
    fn poll_every_log(&mut self, first: fn(u64) -> Asked) {
        for key in self.used_keys() {
            for node in (0..self.nodes.len()).filter(|node| self.cluster().takes_requests(*node)).collect::<Vec<_>>() {
                // Only the first poll is sent here. The workload marks the client, and continues from each reply.
                let client = self.take_client(node);
                self.workload_clients().begin_series(client);
                self.send_request_as(client, node, first(key));
            }
        }
    }

    /// The function that builds the read of a key, if the workload ends by reading each key.
    pub(super) fn key_read_builder(&self) -> Option<fn(u64) -> Asked> {
        match self.workload.finals {
            Finals::Keys(read) => Some(read),
            _ => None,
        }
    }

    /// The keys that clients used before the heal, including the substitutes for keys that were held back from writes.
    pub(in crate::run) fn used_keys(&self) -> BTreeSet<u64> {
        self.planned_keys().into_iter().chain(self.substitute_keys()).collect()
    }

    /// The keys of the plan, and that of the probes between its scenes.
    fn planned_keys(&self) -> BTreeSet<u64> {
        // The probes after the heal write `probed_key()`, and those between scenes the key before it.
        let scene_probe_key =
            (self.key_read_builder().is_some() && !self.task.plan.scenes.is_empty()).then(|| self.probed_key() - 1);
        self.phases.plan_values.keys.iter().copied().chain(scene_probe_key).collect()
    }

    /// Whether a checked property needs a read of all that each node has.
    pub(in crate::run) fn checks_full_reads(&self) -> bool {
        // The history's header lists the properties that the system promises, and any that the user requires instead.
        let header = self.task.header;
        let mut promised = header.promises.keys();
        let mut required = header.require.iter().flatten();
        matches!(self.workload.finals, Finals::Content(_))
            && (promised.any(|name| is_about_contents(name))
                || (self.must_recover() && required.any(|name| is_about_contents(name))))
    }

    /// Whether this is a final read of all that a node has, at a time when the node may still change its answer.
    pub(in crate::run) fn is_settling_read(&self, asked: Asked) -> bool {
        let is_full_read = matches!(self.workload.finals, Finals::Content(full_read) if full_read == asked);
        is_full_read && self.phases.final_reads.have_begun() && self.has_settle_time_left() && self.checks_full_reads()
    }

    /// Whether the system still has some of its time after the heal.
    pub(super) fn has_settle_time_left(&self) -> bool {
        let drain_begun_ns = self.phases.readiness.drain_begun_ns;
        self.must_recover() && self.now_ns < drain_begun_ns + self.task.settle_ns()
    }

    /// Whether the workload appends to logs (`Ask::Send`) and its polls are tracked, so that the drain can end as soon
    /// as they have returned all that is owed.
    pub(in crate::run) fn tracks_log_polls(&self) -> bool {
        self.workload.asks == Ask::Send && (self.task.is_real || self.task.plan.settle_us.is_some())
    }

    /// Extends the deadline of a real system's final reads, because a series of polls has made progress.
    pub(in crate::run) fn prolong_reading(&mut self) {
        let limit_ns = self.phases.final_reads.begun_ns + SERIES_MAX * self.task.settle_ns().max(READ_TIMEOUT_NS);
        if self.task.is_real
            && let Phase::Reading(until_ns, _) = &mut self.phases.current
        {
            *until_ns = (self.now_ns + READ_TIMEOUT_NS).min(limit_ns).max(*until_ns);
        }
    }

    /// Whether the drain may send reads and probes of its own.
    pub(super) fn may_send_in_drain(&self) -> bool {
        match self.task.plan.settle_us {
            // Polling whole logs is of use only if it can end the drain early.
            None => !matches!(self.workload.finals, Finals::Series(_)) || self.tracks_log_polls(),
            // A busy host has earned the system extra time. Only a read can then tell a node that is behind from one
            // that was not asked.
            Some(_) if self.phases.recovery.extra_time.is_some() => true,
            // These are the counter workloads. Maelstrom reads counters once, and more reads could help a node catch
            // up.
            Some(_) => self.task.is_real || !matches!(self.workload.asks, Ask::Increment | Ask::Change),
        }
    }
}

/// Whether a property is checked on reads of a node's whole content.
fn is_about_contents(property: &str) -> bool {
    property.starts_with("reads-") || ["counter-sums", "acknowledged-survives"].contains(&property)
}
