//! Offsets of a log, as in Kafka and in Maelstrom's kafka workload.
//!
//! - Unique: an offset has one message, and each send of a message has one offset.
//! - Sends in order: the offsets that a client gets from a node for a log never fall.
//! - Polls invent nothing: a poll only returns messages that a client had sent by then.
//! - Commits are never ahead: a listed committed offset is at most one above the highest offset that a client had
//!   committed, so a client that continues there misses nothing.
//! - Commits are never behind: a listed committed offset is at least as high as every commit that was acknowledged
//!   before the request. Maelstrom does not require this.

use crate::ledger::topics::{Ahead, Listed, Reversal, TopicHistory, before};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// Checks unique offsets.
struct OffsetsUnique;

/// Checks the order of each client's sends.
struct SendsInOrder;

/// Checks that polls invent nothing.
struct PollsInventNothing;

/// Checks that committed offsets are never ahead of the commits.
struct CommitsNeverAhead;

/// Checks that committed offsets never go back.
struct CommitsNeverBehind;

/// A checker of offsets and their messages.
pub(crate) fn unique() -> Box<dyn Property> {
    Box::new(OffsetsUnique)
}

/// A checker of sends whose offsets fall.
pub(crate) fn sends_in_order() -> Box<dyn Property> {
    Box::new(SendsInOrder)
}

/// A checker of messages that no client sent.
pub(crate) fn invented() -> Box<dyn Property> {
    Box::new(PollsInventNothing)
}

/// A checker of committed offsets.
pub(crate) fn commits() -> Box<dyn Property> {
    Box::new(CommitsNeverAhead)
}

/// A checker of committed offsets that go back.
pub(crate) fn lasting_commits() -> Box<dyn Property> {
    Box::new(CommitsNeverBehind)
}

impl Property for OffsetsUnique {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let topics = &end.ledger.topics;
        let mut tally = Tally::new();

        // Every acknowledged send needs an offset.
        for (line, node) in &topics.non_integer_offsets {
            tally.add(None, ViolationKind::Independent, *line, || {
                let sentence = format!("{} replied without an offset", end.name(*node));
                let cited_ops =
                    vec![CitedOp::find(OpRef::Line(*line), "every message needs an offset, a whole number")];
                proof(sentence, cited_ops, vec![*node], "no-offset")
            });
        }
        for (key, topic) in &topics.topics {
            // An offset must not hold two messages.
            for ((offset, message), conflict) in &topic.conflicts {
                let line = &conflict.line;
                let existing = &topic.entries[offset];
                let names = [existing.message, *message].map(|id| topics.values.text(id));
                tally.add(None, ViolationKind::Independent, *line, || {
                    offset_taken_proof(key, *offset, names, [existing.line, *line])
                });
            }

            // A message must not have more offsets than sends that may have taken effect. `ends` has its first and its
            // last offset, each with its line.
            for (message, sent) in topic.sent.iter().filter(|(_, sent)| sent.offsets > sent.allowed()) {
                for _ in sent.allowed()..sent.offsets {
                    let name = topics.values.text(*message);
                    tally.add(None, ViolationKind::Independent, sent.ends[1].1, || {
                        appended_twice_proof(key, &name, sent.ends)
                    });
                }
            }
        }
        Finding::of_safety(tally, topics.acknowledged_sends.saturating_sub(1))
    }
}

impl Property for SendsInOrder {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for (key, topic) in &end.ledger.topics.topics {
            // A reversal is two successive sends of one client, each with its offset and line, of which the second has
            // the lower offset.
            for reversal in &topic.reversals {
                tally.add(None, ViolationKind::Independent, reversal.sends[1].1, || {
                    falling_offset_proof(key, reversal, end)
                });
            }
        }
        Finding::of_safety(tally, end.ledger.topics.successions)
    }
}

impl Property for PollsInventNothing {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let topics = &end.ledger.topics;
        let mut tally = Tally::new();
        for (key, topic) in &topics.topics {
            for (message, (line, node)) in &topic.invented {
                let name = topics.values.text(*message);
                tally.add(None, ViolationKind::Independent, *line, || {
                    let sentence =
                        format!("{} returned {name} from log {key:?}, which no client had sent there", end.name(*node));
                    let cited_ops = vec![CitedOp::find(OpRef::Line(*line), format!("the reply includes {name}"))];
                    proof(sentence, cited_ops, vec![*node], "invented-message")
                });
            }
        }

        // Maelstrom's checker, whose rules come with `no-lost-message`, lets a refused send take effect.
        if end.ledger.guarantees.is_some() || !end.promises.contains_key("no-lost-message") {
            add_aborted_reads(&mut tally, end);
        }
        Finding::of_safety(tally, topics.polled)
    }
}

/// Adds the polled messages whose sends were all refused.
fn add_aborted_reads(tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) {
    let topics = &end.ledger.topics;
    for (key, topic) in &topics.topics {
        // `asked` and `failed` count the sends of a message, and `refused` is the line of a refusal.
        let refused = topic.sent.iter().filter(|(_, sent)| sent.asked > 0 && sent.failed == sent.asked);
        for (message, sent) in refused.filter(|(message, _)| !topic.invented.contains_key(message)) {
            let Some((line, node)) = sent.first_poll else { continue };
            tally.add(None, ViolationKind::Independent, line.max(sent.refused), || {
                let name = topics.values.text(*message);
                let sentence =
                    format!("{} returned {name} from log {key:?}, although its send was refused", end.name(node));
                let cited_ops = vec![
                    CitedOp::find(OpRef::Line(sent.refused), "a refused request has no effect"),
                    CitedOp::find(OpRef::Line(line), format!("the reply includes {name}")),
                ];
                proof(sentence, cited_ops, vec![node], "aborted-read")
            });
        }
    }
}

impl Property for CommitsNeverAhead {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for (key, topic) in &end.ledger.topics.topics {
            // The ledger has collected the replies that list an offset beyond all commits.
            for ahead in &topic.ahead {
                tally.add(None, ViolationKind::Independent, ahead.line, || commit_ahead_proof(key, ahead, end));
            }
        }
        Finding::of_safety(tally, end.ledger.topics.listed)
    }
}

impl Property for CommitsNeverBehind {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for (key, topic) in &end.ledger.topics.topics {
            // The ledger has collected the replies that list an offset below an acknowledged commit.
            for listed in &topic.behind {
                if let Some(proof) = commit_behind_proof(key, topic, listed, end) {
                    tally.add(None, ViolationKind::Independent, listed.line, || proof);
                }
            }
        }
        Finding::of_safety(tally, end.ledger.topics.relisted)
    }
}

fn offset_taken_proof(
    key: &str,
    offset: i64,
    [first, second]: [String; 2],
    [first_line, second_line]: [u64; 2],
) -> Proof {
    let sentence = format!("offset {offset} of log {key:?} has two messages: {first} and {second}");
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(first_line), format!("{first} is at offset {offset}")),
        CitedOp::find(OpRef::Line(second_line), format!("{second} is at offset {offset}")),
    ];
    proof(sentence, cited_ops, Vec::new(), "offset-taken")
}

fn appended_twice_proof(key: &str, name: &str, [first, last]: [(i64, u64); 2]) -> Proof {
    let sentence = format!("{name} has two offsets in log {key:?}: {} and {}", first.0, last.0);
    let cited_op = |(offset, line)| CitedOp::find(OpRef::Line(line), format!("{name} is at offset {offset}"));
    proof(sentence, vec![cited_op(first), cited_op(last)], Vec::new(), "appended-twice")
}

fn falling_offset_proof(key: &str, reversal: &Reversal, end: &HistoryEnd<'_>) -> Proof {
    let Reversal { client, node, sends: [(higher, first_line), (lower, second_line)] } = *reversal;
    let sentence =
        format!("{} gave client {client} offset {higher} of log {key:?}, and then offset {lower}", end.name(node));
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(first_line), format!("its next message must come after offset {higher}")),
        CitedOp::find(OpRef::Line(second_line), "consumers get the two messages in the wrong order"),
    ];
    proof(sentence, cited_ops, vec![node], "send-back")
}

fn commit_ahead_proof(key: &str, ahead: &Ahead, end: &HistoryEnd<'_>) -> Proof {
    let committed = match ahead.highest {
        Some(highest) => format!("but no client has committed more than {highest}"),
        None => "but no client has committed any".to_owned(),
    };
    let node = end.name(ahead.node);
    let sentence = format!("{node} lists {} as the committed offset of log {key:?}, {committed}", ahead.listed);
    let fact = "a client that starts there misses messages";
    let cited_ops = vec![CitedOp::find(OpRef::Line(ahead.line), fact)];
    proof(sentence, cited_ops, vec![ahead.node], "commit-ahead")
}

/// The proof that a listed offset is too low. Returns `None` if only faulty nodes, whose acknowledgements no longer
/// count, had acknowledged a higher commit.
fn commit_behind_proof(key: &str, topic: &TopicHistory, listed: &Listed, end: &HistoryEnd<'_>) -> Option<Proof> {
    let binding_commits = topic.commits.iter().filter(|(node, _)| end.acknowledgements_count(**node));
    let commits = binding_commits.filter_map(|(node, commits)| Some((before(commits, listed.asked)?, *node)));
    let (commit, acknowledged_by) = commits.max().filter(|(commit, _)| Some(commit.offset) > listed.offset)?;

    let node = end.name(listed.node);
    let highest = commit.offset;
    let found = listed.offset.map_or("no committed offset".to_owned(), |offset| format!("committed offset {offset}"));
    let sentence = format!(
        "{node} lists {found} for log {key:?}, though {} had acknowledged a commit of {highest}",
        end.name(acknowledged_by)
    );
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(commit.line), format!("the committed offset is at least {highest} from now on")),
        CitedOp::find(OpRef::Line(listed.line), "a client that starts there reads messages again"),
    ];
    Some(proof(sentence, cited_ops, vec![listed.node], "commit-behind"))
}

fn proof(sentence: String, cited_ops: Vec<CitedOp>, nodes: Vec<Node>, shape: &'static str) -> Proof {
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape, consequence_of: None }
}
