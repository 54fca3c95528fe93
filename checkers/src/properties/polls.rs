//! Polls of a log: the order of the messages, and whether all of them arrive. The workload is Maelstrom's kafka; the anomalies
//! are those of Jepsen's checker (nonmonotonic polls, skips, lost writes).
//!
//! - In order: a poll returns rising offsets from the requested one on, and skips no offset that has a message. Offsets may be
//!   sparse, so a skipped offset only counts if a correct node ever reported a message there. This includes a message that gets
//!   its offset later than a higher one: a client that has already read on would never see it.
//! - Complete: after the heal, polls of a correct node return every message that a correct node acknowledged. A reply is complete
//!   up to its last offset; an empty reply is complete up to the end of the log. The last reply counts.
//! - No lost message: a weaker form, as in Jepsen's checker: one poll at any node is enough. A message that no poll returned is lost
//!   if some poll returned a later one, or if polls in the end found nothing more (unseen). Otherwise the result is unknown.

use std::collections::{BTreeMap, BTreeSet};

use super::durability::{Object, despite_lateness};
use crate::ledger::requests::NEVER;
use crate::ledger::topics::{Disorder, FinalPoll, OffsetEntry, TopicHistory};
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// Judges the order of polls.
struct InOrder;

/// Judges that no acknowledged message is lost.
struct Complete;

/// Judges that somebody polled each message.
struct NoneLost;

/// A checker of the order of polls.
pub fn in_order() -> Box<dyn Property> {
    Box::new(InOrder)
}

/// A checker of lost messages.
pub fn complete() -> Box<dyn Property> {
    Box::new(Complete)
}

/// A checker of messages that nobody ever polled.
pub fn none_lost() -> Box<dyn Property> {
    Box::new(NoneLost)
}

impl Property for InOrder {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let mut tally = Tally::new();
        let binding = witnesses(end);
        for (key, topic) in &end.ledger.topics.topics {
            for disorder in &topic.disorders {
                tally.add(None, Rank::First, disorder.line, || back(key, disorder, end));
            }
            for ((before, after), (line, node)) in &topic.gaps {
                let mut between = topic.entries.range(before + 1..*after);
                if let Some(skipped) = between.find(|(_, entry)| entry.witnesses & binding != 0) {
                    tally.add(None, Rank::First, *line, || skip(key, skipped, *after, *line, *node, end));
                }
            }
        }
        Finding::of_safety(tally, end.ledger.topics.polled)
    }
}

impl Property for Complete {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (mut tally, mut exercised, mut unpolled) = (Tally::new(), 0, None);
        let correct = end.correct();
        for (key, topic) in &end.ledger.topics.topics {
            let due: BTreeSet<i64> =
                topic.entries.iter().filter(|(_, entry)| is_due(entry, end)).map(|(at, _)| *at).collect();
            let (mut unseen, mut finished) = (due.clone(), Vec::new());
            for (node, polls) in by_node(topic).into_iter().filter(|(node, _)| correct.contains(node)) {
                let mut open = due.clone();
                for poll in polls.into_iter().rev() {
                    for offset in covered(&mut open, poll) {
                        unseen.remove(&offset);
                        let entry = &topic.entries[&offset];
                        if entry.acknowledged >= poll.asked {
                            continue;
                        }
                        exercised += 1;
                        if poll.offsets.binary_search(&offset).is_err() {
                            let order = entry.acknowledged;
                            tally.add(Some(entry.node), Rank::First, order, || lost(key, offset, entry, poll, end));
                        }
                    }
                }
                finished.extend(open.is_empty().then_some(node));
            }
            if let Some(offset) = unseen.first() {
                let name = || format!("no final poll read log {key:?} from offset {offset} on");
                unpolled = unpolled.or_else(|| Some(name()));
            }
            // Where two nodes return a log, not only its leader serves it. Only a real system is polled until all have answered.
            let is_replicated = finished.len() > 1 && !due.is_empty() && end.ledger.guarantees.is_some();
            if let Some(node) = correct.iter().find(|node| is_replicated && !finished.contains(node)) {
                unpolled
                    .get_or_insert_with(|| format!("no final poll read log {key:?} to its end on {}", end.name(*node)));
            }
        }
        let finding = end.finding_of_liveness(tally, exercised).or_unknown(unpolled);
        despite_lateness(finding, Object::Log, end)
    }
}

impl Property for NoneLost {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (mut tally, mut exercised, mut unreached) = (Tally::new(), 0, None);
        for (key, topic) in &end.ledger.topics.topics {
            let ends = ends_of_log(topic, end);
            for (offset, entry) in topic.entries.iter().filter(|(_, entry)| is_due(entry, end)) {
                let (by, order) = (Some(entry.node), entry.acknowledged);
                let empty = || {
                    let last = ends.iter().find(|poll| poll.from <= *offset && poll.asked > entry.acknowledged);
                    let unhealed = end.ledger.topics.empty_poll.filter(|_| end.ledger.service.healed.is_none());
                    last.map(|poll| (poll.line, poll.node)).or(unhealed)
                };
                exercised += 1;
                if entry.is_polled {
                    continue;
                }
                match (topic.polled_to.filter(|(last, _)| last > offset), empty()) {
                    (Some(last), _) => {
                        tally.add(by, Rank::First, order, || never_polled(key, *offset, entry, last, end))
                    }
                    (None, Some(poll)) => tally.add(by, Rank::First, order, || unseen(key, *offset, entry, poll, end)),
                    (None, None) => {
                        exercised -= 1;
                        unreached.get_or_insert_with(|| format!("no poll read log {key:?} from offset {offset} on"));
                    }
                }
            }
        }
        let finding = end.finding_of_liveness(tally, exercised);
        finding.or_unknown(unreached)
    }
}

/// The last final poll of each correct node, if it returned nothing.
fn ends_of_log<'a>(topic: &'a TopicHistory, end: &Ending<'_>) -> Vec<&'a FinalPoll> {
    let correct = end.correct();
    let last = by_node(topic).into_values().filter_map(|polls| polls.last().copied());
    last.filter(|poll| poll.offsets.is_empty() && correct.contains(&poll.node)).collect()
}

/// Whether a message has to stay in its log.
fn is_due(entry: &OffsetEntry, end: &Ending<'_>) -> bool {
    entry.acknowledged != NEVER && end.binds(entry.node)
}

/// The nodes whose acknowledgements count at the end, one bit each, as in the entries.
fn witnesses(end: &Ending<'_>) -> u64 {
    end.processes.iter().filter(|node| end.binds(**node)).fold(0, |bits, node| bits | 1 << node.at().min(63))
}

fn by_node(topic: &TopicHistory) -> BTreeMap<Node, Vec<&FinalPoll>> {
    let mut polls: BTreeMap<Node, Vec<&FinalPoll>> = BTreeMap::new();
    topic.final_polls.iter().for_each(|poll| polls.entry(poll.node).or_default().push(poll));
    polls
}

/// Moves the offsets that a poll covers out of `open`.
fn covered(open: &mut BTreeSet<i64>, poll: &FinalPoll) -> BTreeSet<i64> {
    let mut covered = open.split_off(&poll.from);
    if let Some(last) = poll.offsets.last().copied().filter(|last| *last < i64::MAX) {
        open.append(&mut covered.split_off(&(last + 1)));
    }
    covered
}

fn back(key: &str, disorder: &Disorder, end: &Ending<'_>) -> Proof {
    let Disorder { line, node, before, is_first, after } = *disorder;
    let name = end.name(node);
    let (sentence, fact) = match is_first {
        true => (
            format!("a client polled log {key:?} from offset {before} on, but {name} returned offset {after}"),
            "the reply starts too early",
        ),
        false => (format!("{name} returned offset {after} of log {key:?} after offset {before}"), "offsets must rise"),
    };
    let points = vec![Point::find(OpRef::Line(line), fact)];
    proof(sentence, points, vec![node], "poll-back")
}

fn skip(key: &str, skipped: (&i64, &OffsetEntry), after: i64, line: u64, node: Node, end: &Ending<'_>) -> Proof {
    let ((offset, entry), name) = (skipped, end.name(node));
    let message = end.ledger.topics.values.text(entry.message);
    let sentence =
        format!("{name} returned offset {after} of log {key:?} but skipped offset {offset}, which holds {message}");
    let points = vec![
        Point::find(OpRef::Line(entry.line), format!("{message} is at offset {offset}")),
        Point::find(OpRef::Line(line), format!("the reply has {after} but not {offset}")),
    ];
    proof(sentence, points, vec![node], "poll-skip")
}

fn lost(key: &str, offset: i64, entry: &OffsetEntry, poll: &FinalPoll, end: &Ending<'_>) -> Proof {
    let (message, name) = (end.ledger.topics.values.text(entry.message), end.name(poll.node));
    let by = end.name(entry.node);
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but {name} does not return it in the end"
    );
    let points = vec![
        Point::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        Point::find(OpRef::Line(poll.line), format!("a poll from offset {} on does not return {offset}", poll.from)),
    ];
    proof(sentence, points, vec![poll.node, entry.node], "lost-message")
}

fn never_polled(key: &str, offset: i64, entry: &OffsetEntry, (last, line): (i64, u64), end: &Ending<'_>) -> Proof {
    let (message, by) = (end.ledger.topics.values.text(entry.message), end.name(entry.node));
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but no poll ever returned it, though polls reached \
         offset {last}"
    );
    let points = vec![
        Point::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        Point::find(OpRef::Line(line), format!("this poll returned offset {last}")),
    ];
    proof(sentence, points, vec![entry.node], "never-polled")
}

fn unseen(key: &str, offset: i64, entry: &OffsetEntry, (line, node): (u64, Node), end: &Ending<'_>) -> Proof {
    let (message, by) = (end.ledger.topics.values.text(entry.message), end.name(entry.node));
    let sentence = format!(
        "{by} acknowledged {message} at offset {offset} of log {key:?}, but no poll ever returned it, and the last one \
         found nothing"
    );
    let points = vec![
        Point::find(OpRef::Line(entry.acknowledged), format!("{message} must stay in the log")),
        Point::find(OpRef::Line(line), format!("{message} is still unseen")),
    ];
    proof(sentence, points, vec![node, entry.node], "unseen")
}

fn proof(sentence: String, points: Vec<Point>, nodes: Vec<Node>, shape: &'static str) -> Proof {
    Proof { sentence, points, nodes, messages: Vec::new(), shape, consequence_of: None }
}
