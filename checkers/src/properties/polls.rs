//! Polls of a log: the order of the messages, and whether all of them arrive. The workload is Maelstrom's kafka; the
//! anomalies are those of Jepsen's checker (nonmonotonic polls, skips, lost writes).
//!
//! - In order: a poll returns rising offsets from the requested one on, and skips no offset that has a message. Offsets
//!   may be sparse, so a skipped offset only counts if a correct node ever reported a message there. This includes a
//!   message that gets its offset later than a higher one: a client that has already read on would never see it.
//! - Complete: after the heal, polls of a correct node return every message that a correct node acknowledged. A reply
//!   is complete up to its last offset; an empty reply is complete up to the end of the log. The last reply counts.
//! - No lost message: a weaker form, as in Jepsen's checker: one poll at any node is enough. A message that no poll
//!   returned is lost if some poll returned a later one, or if polls in the end found nothing more (unseen). Otherwise
//!   the result is unknown.
//!
//! The checkers run at the end, on each log's [`TopicHistory`]. A [`FinalPoll`] is one after the heal.

use std::collections::{BTreeMap, BTreeSet};

use super::durability::{Object, despite_lateness};
use crate::ledger::messages::Id;
use crate::ledger::requests::NEVER;
use crate::ledger::topics::{Disorder, FinalPoll, OffsetEntry, TopicHistory};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// Checks the order of polls.
struct PollsInOrder;

/// Checks that no acknowledged message is lost.
struct LogComplete;

/// Checks that some poll returned each message.
struct NoLostMessage;

/// A checker of the order of polls.
pub(crate) fn in_order() -> Box<dyn Property> {
    Box::new(PollsInOrder)
}

/// A checker of lost messages.
pub(crate) fn complete() -> Box<dyn Property> {
    Box::new(LogComplete)
}

/// A checker of messages that nobody ever polled.
pub(crate) fn none_lost() -> Box<dyn Property> {
    Box::new(NoLostMessage)
}

impl Property for PollsInOrder {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let trusted = trusted_nodes(end);
        for (key, topic) in &end.ledger.topics.topics {
            for disorder in &topic.disorders {
                tally.add(None, ViolationKind::Independent, disorder.line, || disorder_proof(key, disorder, end));
            }

            // A gap is a pair of consecutive offsets in a reply. It is a skip if a trusted node ever showed a message
            // in between.
            for ((lower, higher), (line, node)) in &topic.gaps {
                let mut between = topic.entries.range(lower + 1..*higher);
                let skipped = between.find_map(|(&offset, entry)| {
                    let (message, shown_at) = topic.shown_by(trusted, offset, entry)?;
                    Some((offset, message, shown_at))
                });
                if let Some(skipped) = skipped {
                    tally.add(None, ViolationKind::Independent, *line, || {
                        skip_proof(key, skipped, *higher, *line, *node, end)
                    });
                }
            }
        }
        Finding::of_safety(tally, end.ledger.topics.polled)
    }
}

impl Property for LogComplete {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let correct = end.correct();
        let mut losses = Losses::new();
        for (key, topic) in &end.ledger.topics.topics {
            losses.check_final_polls(key, topic, &correct, end);
        }

        // A busy machine puts losses in doubt, except those of messages that were read once and have long been gone.
        despite_lateness(losses.into_finding(end), Object::Log, end)
    }
}

impl Property for NoLostMessage {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut losses = Losses::new();
        for (key, topic) in &end.ledger.topics.topics {
            losses.check_ever_polled(key, topic, end);
        }
        losses.into_finding(end)
    }
}

/// The results of a search for lost messages, over all logs.
struct Losses {
    tally: Tally<Proof>,
    /// How often a loss would have been noticed.
    exercised: u64,
    /// A description of the first part of a log that the polls did not reach. It makes the result unknown.
    unpolled_part: Option<String>,
}

impl Losses {
    fn new() -> Self {
        Self { tally: Tally::new(), exercised: 0, unpolled_part: None }
    }

    fn into_finding(self, end: &HistoryEnd<'_>) -> Finding {
        end.finding_of_liveness(self.tally, self.exercised).unknown_if_held(self.unpolled_part)
    }

    /// Checks that the final polls of each correct node return all messages that one log owes.
    fn check_final_polls(&mut self, key: &str, topic: &TopicHistory, correct: &[Node], end: &HistoryEnd<'_>) {
        let owed: BTreeSet<i64> =
            topic.entries.iter().filter(|(_, entry)| is_owed(entry, end)).map(|(offset, _)| *offset).collect();
        let mut unread_anywhere = owed.clone();
        let mut fully_read_nodes = Vec::new();

        for (node, polls) in final_polls_by_node(topic).into_iter().filter(|(node, _)| correct.contains(node)) {
            // Go backwards, so that each offset is judged by the last poll that covers it.
            let mut unread_at_node = owed.clone();
            for poll in polls.into_iter().rev() {
                for offset in remove_covered(&mut unread_at_node, poll) {
                    unread_anywhere.remove(&offset);
                    self.check_offset(key, offset, &topic.entries[&offset], poll, end);
                }
            }
            if unread_at_node.is_empty() {
                fully_read_nodes.push(node);
            }
        }

        // An offset that no final poll reached may or may not be there.
        if let Some(offset) = unread_anywhere.first() {
            self.unpolled_part.get_or_insert_with(|| format!("no final poll read log {key:?} from offset {offset} on"));
        }

        // If two nodes return a log, not only its leader serves it, so all should. We can expect that only of a real
        // system, which is polled until all nodes have answered.
        let is_real_system = end.ledger.guarantees.is_some();
        let expects_all_nodes = fully_read_nodes.len() > 1 && !owed.is_empty() && is_real_system;
        if expects_all_nodes && let Some(node) = correct.iter().find(|node| !fully_read_nodes.contains(node)) {
            self.unpolled_part
                .get_or_insert_with(|| format!("no final poll read log {key:?} to its end on {}", end.name(*node)));
        }
    }

    /// Checks that a poll which covers an offset returns it, provided that the poll began after the acknowledgement.
    fn check_offset(&mut self, key: &str, offset: i64, entry: &OffsetEntry, poll: &FinalPoll, end: &HistoryEnd<'_>) {
        if entry.acknowledged >= poll.asked {
            return;
        }

        self.exercised += 1;
        if poll.offsets.binary_search(&offset).is_err() {
            self.report(entry, || lost_proof(key, offset, entry, poll, end));
        }
    }

    /// Checks that some poll, at any time and node, returned each message that one log owes.
    fn check_ever_polled(&mut self, key: &str, topic: &TopicHistory, end: &HistoryEnd<'_>) {
        let empty_polls = empty_final_polls(topic, end);
        for (&offset, entry) in topic.entries.iter().filter(|(_, entry)| is_owed(entry, end)) {
            if entry.is_polled {
                self.exercised += 1;
            } else if let Some(furthest) = topic.polled_to.filter(|(highest_offset, _)| *highest_offset > offset) {
                self.exercised += 1;
                self.report(entry, || never_polled_proof(key, offset, entry, furthest, end));
            } else if let Some(poll) = empty_poll_lacking(offset, entry, &empty_polls, end) {
                self.exercised += 1;
                self.report(entry, || unseen_proof(key, offset, entry, poll, end));
            } else {
                self.unpolled_part.get_or_insert_with(|| format!("no poll read log {key:?} from offset {offset} on"));
            }
        }
    }

    /// Counts the loss of a message, under the node that acknowledged it.
    fn report(&mut self, entry: &OffsetEntry, proof: impl FnOnce() -> Proof) {
        self.tally.add(Some(entry.node), ViolationKind::Independent, entry.acknowledged, proof);
    }
}

/// The line and node of an empty poll that should have returned the message at `offset`.
fn empty_poll_lacking(
    offset: i64,
    entry: &OffsetEntry,
    empty_polls: &[&FinalPoll],
    end: &HistoryEnd<'_>,
) -> Option<(u64, Node)> {
    match empty_polls.iter().find(|poll| poll.from <= offset && poll.asked > entry.acknowledged) {
        Some(poll) => Some((poll.line, poll.node)),
        // A history without a heal has no final polls. Its last poll counts, if that was empty and followed all sends.
        None if end.ledger.service.healed.is_none() => end.ledger.topics.empty_poll,
        None => None,
    }
}

/// The last final poll of each correct node, if it returned nothing.
fn empty_final_polls<'a>(topic: &'a TopicHistory, end: &HistoryEnd<'_>) -> Vec<&'a FinalPoll> {
    let correct = end.correct();
    let last = final_polls_by_node(topic).into_values().filter_map(|polls| polls.last().copied());
    last.filter(|poll| poll.offsets.is_empty() && correct.contains(&poll.node)).collect()
}

/// Whether a message has to stay in its log: it was acknowledged, by a node whose acknowledgements still count at the
/// end. Those of a faulty node may not.
fn is_owed(entry: &OffsetEntry, end: &HistoryEnd<'_>) -> bool {
    entry.acknowledged != NEVER && end.acknowledgements_count(entry.node)
}

/// The nodes whose acknowledgements count at the end, as a bit mask. Nodes from index 63 on share the last bit.
fn trusted_nodes(end: &HistoryEnd<'_>) -> u64 {
    end.processes
        .iter()
        .filter(|node| end.acknowledgements_count(**node))
        .fold(0, |bits, node| bits | 1 << node.at().min(63))
}

fn final_polls_by_node(topic: &TopicHistory) -> BTreeMap<Node, Vec<&FinalPoll>> {
    let mut polls: BTreeMap<Node, Vec<&FinalPoll>> = BTreeMap::new();
    for poll in &topic.final_polls {
        polls.entry(poll.node).or_default().push(poll);
    }
    polls
}

/// Moves the offsets that a poll covers out of `unread`.
fn remove_covered(unread: &mut BTreeSet<i64>, poll: &FinalPoll) -> BTreeSet<i64> {
    let mut covered = unread.split_off(&poll.from);
    if let Some(last) = poll.offsets.last().copied().filter(|last| *last < i64::MAX) {
        unread.append(&mut covered.split_off(&(last + 1)));
    }
    covered
}

/// Explains a reply whose offsets start too early or don't rise.
fn disorder_proof(key: &str, disorder: &Disorder, end: &HistoryEnd<'_>) -> Proof {
    let Disorder { line, node, before, is_first, after } = *disorder;
    let name = end.name(node);
    let (sentence, fact) = if is_first {
        (
            format!("a client polled log {key:?} from offset {before} on, but {name} returned offset {after}"),
            "the reply starts too early",
        )
    } else {
        (format!("{name} returned offset {after} of log {key:?} after offset {before}"), "offsets must rise")
    };
    let cited_ops = vec![CitedOp::find(OpRef::Line(line), fact)];
    proof(sentence, cited_ops, vec![node], "poll-back")
}

/// Explains that the reply of `node` in `line` returned offset `after`, but skipped an earlier message.
fn skip_proof(key: &str, skipped: (i64, Id, u64), after: i64, line: u64, node: Node, end: &HistoryEnd<'_>) -> Proof {
    let (offset, message, shown_at) = skipped;
    let name = end.name(node);
    let message = end.ledger.topics.values.text(message);
    let sentence =
        format!("{name} returned offset {after} of log {key:?} but skipped offset {offset}, which holds {message}");
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(shown_at), format!("{message} is at offset {offset}")),
        CitedOp::find(OpRef::Line(line), format!("the reply has {after} but not {offset}")),
    ];
    proof(sentence, cited_ops, vec![node], "poll-skip")
}

/// Explains that a final poll passed over an acknowledged message.
fn lost_proof(key: &str, offset: i64, entry: &OffsetEntry, poll: &FinalPoll, end: &HistoryEnd<'_>) -> Proof {
    let message = end.ledger.topics.values.text(entry.message);
    let name = end.name(poll.node);
    let by = end.name(entry.node);
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but {name} does not return it in the end"
    );
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        CitedOp::find(OpRef::Line(poll.line), format!("a poll from offset {} on does not return {offset}", poll.from)),
    ];
    proof(sentence, cited_ops, vec![poll.node, entry.node], "lost-message")
}

/// Explains that no poll returned a message, though the one in `line` returned the higher offset `last`.
fn never_polled_proof(
    key: &str,
    offset: i64,
    entry: &OffsetEntry,
    (last, line): (i64, u64),
    end: &HistoryEnd<'_>,
) -> Proof {
    let message = end.ledger.topics.values.text(entry.message);
    let by = end.name(entry.node);
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but no poll ever returned it, though polls \
         reached offset {last}"
    );
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        CitedOp::find(OpRef::Line(line), format!("this poll returned offset {last}")),
    ];
    proof(sentence, cited_ops, vec![entry.node], "never-polled")
}

/// Explains that no poll returned a message, and that the one in `line` found the end of the log.
fn unseen_proof(key: &str, offset: i64, entry: &OffsetEntry, (line, node): (u64, Node), end: &HistoryEnd<'_>) -> Proof {
    let message = end.ledger.topics.values.text(entry.message);
    let by = end.name(entry.node);
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but no poll ever returned it, and the last one \
         found nothing"
    );
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        CitedOp::find(OpRef::Line(line), format!("{message} is still unseen")),
    ];
    proof(sentence, cited_ops, vec![node, entry.node], "unseen")
}

fn proof(sentence: String, cited_ops: Vec<CitedOp>, nodes: Vec<Node>, shape: &'static str) -> Proof {
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape, consequence_of: None }
}
