//! Acknowledged writes survive: some correct node returns each acknowledged element of a set, and each acknowledged
//! message of a log, in the end. It does not matter what became of the node that acknowledged it.
//!
//! A write that no final read returns may be on a node that did not answer, or still on its way on a busy machine. Then
//! it counts as lost only if a client had read it, and it has been absent far longer than the system needs to settle.
//!
//! The elements of a queue are judged in `queue/losses.rs`, and transactions in `durability/transactions.rs`.

mod transactions;

use serde_json::Value;

use super::queue;
use crate::ledger::Ledger;
use crate::ledger::messages::Id;
use crate::ledger::topics::{FinalPoll, TopicHistory};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property, RecordedRequest, RunEnd, listed};
use crate::tally::{Tally, ViolationKind};

/// The name of the property.
pub(crate) const NAME: &str = "acknowledged-survives";
/// The time to settle for a history that records none: twice the default for a real system.
const SETTLE_US: u64 = 30_000_000;
/// A write counts as lost once it has been absent for this many times the time to settle plus the host's delay.
const LONG_GONE_FACTOR: u64 = 2;
/// The most final reads in a witness.
const WITNESS_READS_MAX: usize = 3;

/// Checks `acknowledged-survives`. The ledger records sets, logs and transactions, so only a queue is recorded here.
#[derive(Default)]
struct Durability {
    queue: queue::QueueHistory,
}

/// Where clients write.
#[derive(Clone, Copy)]
pub(super) enum Object {
    Set,
    Log,
}

/// An acknowledged write that no final read returns.
struct AbsentWrite {
    /// A description of the write.
    name: String,
    /// The line of its acknowledgement.
    acknowledged: u64,
    /// The node that acknowledged it.
    acknowledged_by: Node,
    /// When the last read that returned the write began.
    last_read_ns: Option<u64>,
    /// The final reads of correct nodes that began after the acknowledgement.
    reads: Vec<FinalRead>,
}

/// A final read, with the line of its reply and the time of its request.
struct FinalRead {
    node: Node,
    line: u64,
    asked_ns: u64,
}

/// A checker of `acknowledged-survives`.
pub(crate) fn acknowledged_survives() -> Box<dyn Property> {
    Box::<Durability>::default()
}

/// Strengthens another checker's finding about lost writes. On a busy machine its violations are in doubt, so they are
/// replaced by the writes that have been gone too long for any delay, if there are such writes.
pub(super) fn despite_lateness(finding: Finding, object: Object, end: &HistoryEnd<'_>) -> Finding {
    if !matches!(end.close, RunEnd::Late { .. }) {
        return finding;
    }

    // `binds` says whether a node's acknowledgements still count at the end; those of a faulty node may not.
    let (_, mut lost) = absent(object, end);
    lost.retain(|write| end.acknowledgements_count(write.acknowledged_by) && write.is_long_gone(end));
    if lost.is_empty() { finding } else { Finding::of_safety(tally_losses(&lost, end), finding.exercised) }
}

impl Property for Durability {
    fn wants(&self) -> &'static [&'static str] {
        queue::REQUESTS
    }

    fn requested(&mut self, _ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        self.queue.add(request, f, value);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        // The requests in the history decide which check applies. A topic is one Kafka-style log.
        let has_set_or_log = end.ledger.topics.acknowledged_sends > 0 || end.ledger.reads.elements.are_read();
        if self.queue.has_enqueues() && !has_set_or_log {
            return queue::losses(&self.queue, end);
        }

        // Only judge what is promised: the broadcast algorithms of the lectures may lose a crashed sender's messages.
        if !end.promises.contains_key(NAME) {
            let unknown = has_set_or_log.then(|| "this system does not promise it".to_owned());
            return Finding::empty().unknown_if_held(unknown);
        }
        if !has_set_or_log && !end.ledger.transactions.transactions.is_empty() {
            return transactions::losses(end);
        }

        let mixed_workloads =
            self.queue.has_enqueues().then(|| "the history has both a queue and a set or a log".to_owned());
        check_sets_and_logs(end).unknown_if_held(mixed_workloads)
    }
}

/// Checks the writes to sets and logs. An absent write that is not provably lost makes the result unknown.
fn check_sets_and_logs(end: &HistoryEnd<'_>) -> Finding {
    let (element_count, absent_from_sets) = absent_elements(end);
    let (message_count, absent_from_logs) = absent_messages(end);

    let correct_count = end.correct().len();
    let has_too_many_faulty = end.has_too_many_faulty();
    let (lost, undecided): (Vec<_>, Vec<_>) = absent_from_sets.into_iter().chain(absent_from_logs).partition(|write| {
        let is_absent_everywhere =
            *end.close == RunEnd::Drained && correct_count > 0 && write.reads.len() == correct_count;
        !has_too_many_faulty && (is_absent_everywhere || write.is_long_gone(end))
    });

    let why = match end.close {
        _ if has_too_many_faulty => "more nodes are down than the model allows",
        RunEnd::Drained => "not every node answered",
        RunEnd::Late { .. } => "the host was busy",
        RunEnd::CutShort => "the history is cut short",
    };
    let unknown = undecided.first().map(|write| format!("no final read returns {}, but {why}", write.name));
    Finding::of_safety(tally_losses(&lost, end), element_count + message_count - undecided.len() as u64)
        .unknown_if_held(unknown)
}

/// The number of acknowledged writes, and those that are absent.
fn absent(object: Object, end: &HistoryEnd<'_>) -> (u64, Vec<AbsentWrite>) {
    match object {
        Object::Set => absent_elements(end),
        Object::Log => absent_messages(end),
    }
}

/// The number of acknowledged elements of the set, and those that no correct node's final read returns.
fn absent_elements(end: &HistoryEnd<'_>) -> (u64, Vec<AbsentWrite>) {
    let reads = &end.ledger.reads;
    let correct = end.correct();

    // A node's last answered read is not final if a later read of that node got no reply.
    let final_reads = correct.iter().filter_map(|node| reads.last.get(node)).filter(|read| !read.is_overtaken);
    let final_reads: Vec<_> = final_reads.map(|read| (read, read.found.elements())).collect();

    let mut count = 0;
    let mut absent = Vec::new();
    for (id, element) in reads.elements.iter().filter(|(_, element)| element.acknowledged <= end.last.index) {
        count += 1;
        if final_reads.iter().any(|(_, elements)| elements.contains(id.at())) {
            continue;
        }

        let later = final_reads
            .iter()
            .filter(|(read, _)| read.asked > element.acknowledged)
            .map(|(read, _)| FinalRead { node: read.answer.node, line: read.answer.at.index, asked_ns: read.asked_ns });
        absent.push(AbsentWrite {
            name: reads.elements.name(id),
            acknowledged: element.acknowledged,
            acknowledged_by: element.node,
            last_read_ns: reads.elements.latest_reads(id).present_ns,
            reads: later.collect(),
        });
    }
    (count, absent)
}

/// The number of acknowledged messages of all logs, and those that no correct node's final poll returns.
fn absent_messages(end: &HistoryEnd<'_>) -> (u64, Vec<AbsentWrite>) {
    let topics = &end.ledger.topics;
    let correct = end.correct();

    let mut count = 0;
    let mut absent = Vec::new();
    for (key, topic) in &topics.topics {
        for (id, message) in &topic.sent {
            let Some((acknowledged, acknowledged_by, offset)) = message.acknowledged else { continue };
            count += 1;
            let polls = correct.iter().filter_map(|node| last_poll(topic, *node, offset));
            if polls.clone().any(|poll| poll_returns(poll, *id)) {
                continue;
            }

            let later = polls.filter(|poll| poll.asked > acknowledged);
            let reads = later.map(|poll| FinalRead { node: poll.node, line: poll.line, asked_ns: poll.asked_ns });
            let name = format!("{} at offset {offset} of log {key:?}", topics.values.text(*id));
            absent.push(AbsentWrite {
                name,
                acknowledged,
                acknowledged_by,
                last_read_ns: message.polled_ns,
                reads: reads.collect(),
            });
        }
    }
    (count, absent)
}

/// The last final poll of a node that covers an offset. An empty reply covers the rest of the log.
fn last_poll(topic: &TopicHistory, node: Node, offset: i64) -> Option<&FinalPoll> {
    topic.final_polls.iter().rfind(|poll| {
        poll.node == node && poll.from <= offset && poll.offsets.last().is_none_or(|last| offset <= *last)
    })
}

fn poll_returns(poll: &FinalPoll, message: Id) -> bool {
    poll.messages.binary_search(&message).is_ok()
}

fn tally_losses(lost: &[AbsentWrite], end: &HistoryEnd<'_>) -> Tally<Proof> {
    let mut tally = Tally::new();
    for write in lost {
        tally.add(Some(write.acknowledged_by), ViolationKind::Independent, write.acknowledged, || write.proof(end));
    }
    tally
}

impl AbsentWrite {
    /// Whether a client once read this write, and it has since been absent for longer than any delay explains.
    fn is_long_gone(&self, end: &HistoryEnd<'_>) -> bool {
        let late_us = match end.close {
            RunEnd::Drained => 0,
            RunEnd::Late { late_us } => *late_us,
            RunEnd::CutShort => return false,
        };
        let allowed_us = end.settle_us.unwrap_or(SETTLE_US).saturating_add(late_us).saturating_mul(LONG_GONE_FACTOR);

        // The absence counts from the heal or the last read of the write, whichever is later, to the first final read.
        let Some(last_read_ns) = self.last_read_ns else { return false };
        let Some(healed) = end.ledger.service.healed else { return false };
        let Some(until_ns) = self.reads.iter().map(|read| read.asked_ns).min() else { return false };
        until_ns.saturating_sub(last_read_ns.max(healed.time)) / 1_000 > allowed_us
    }

    /// Explains the loss with the acknowledgement and the final reads that lack the write.
    fn proof(&self, end: &HistoryEnd<'_>) -> Proof {
        let name = &self.name;
        let acknowledged_by = end.name(self.acknowledged_by);

        let missing = end.listed_nodes(self.reads.iter().map(|read| read.node));
        let mut cited_ops =
            vec![CitedOp::find(OpRef::Line(self.acknowledged), format!("{name} must survive")).about(missing)];
        let mut shown: Vec<&FinalRead> = self.reads.iter().take(WITNESS_READS_MAX).collect();
        shown.sort_by_key(|read| read.line);
        cited_ops.extend(shown.iter().map(|read| CitedOp::find(OpRef::Line(read.line), format!("{name} is missing"))));

        let nodes = listed(self.reads.iter().map(|read| end.name(read.node).to_owned()).collect());
        let sentence = format!("{acknowledged_by} acknowledged {name}, but in the end it is missing on {nodes}");
        let nodes = std::iter::once(self.acknowledged_by).chain(shown.iter().map(|read| read.node)).collect();
        Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "lost-write", consequence_of: None }
    }
}
