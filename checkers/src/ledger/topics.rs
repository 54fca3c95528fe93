//! Records what clients saw of Kafka-style topics, for the checkers of Maelstrom's kafka workload. Clients send
//! messages to a topic, poll them by offset, and commit how far they have read.
//!
//! A topic keeps the message at each offset, not the result of each poll. It does keep the gaps in polls, because a
//! message may turn out to be there. Anomalies are only collected here; the checkers decide which are violations.
//!
//! `Topics` has one method for each kind of op. It gets the op's value, which in a reply includes the request's fields:
//!
//! ```text
//! send     {"key":"a","msg":7,"offset":3}
//! poll     {"offsets":{"a":3},"msgs":{"a":[[3,7],[4,9]]}}
//! commit   {"offsets":{"a":4}}
//! list     {"keys":["a"],"offsets":{"a":4}}
//! ```

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::messages::Id;
use super::reads::as_integer;
use super::requests::{NEVER, RecordedRequest};
use super::values::Values;
use crate::op::{Kind, Node};

/// The message at an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffsetEntry {
    /// The message.
    pub message: Id,
    /// The first line that shows it there.
    pub line: u64,
    /// The line that acknowledged it with this offset, or [`NEVER`].
    pub acknowledged: u64,
    /// The node that acknowledged it.
    pub node: Node,
    /// The nodes that ever returned it at this offset, one bit each. The last bit represents all nodes from 64 on.
    pub shown_by_nodes: u64,
    /// Whether a poll ever returned it at this offset.
    pub is_polled: bool,
}

/// A further message at an offset that already has one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conflict {
    /// The first line that shows it there.
    pub line: u64,
    /// The nodes that showed it there, as in [`OffsetEntry::shown_by_nodes`].
    pub shown_by_nodes: u64,
}

/// A message of a topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopicMessage {
    /// How often clients sent it.
    pub asked: u32,
    /// How many of these requests definitely failed.
    pub failed: u32,
    /// How many offsets it has.
    pub offsets: u32,
    /// The first and the last of these offsets, with their lines.
    pub ends: [(i64, u64); 2],
    /// The message's first acknowledgement: line, node and offset.
    pub acknowledged: Option<(u64, Node, i64)>,
    /// When the latest poll that returned it began, ns.
    pub polled_ns: Option<u64>,
    /// The line and the node of the first poll that returned it.
    pub first_poll: Option<(u64, Node)>,
    /// The line at which a send of it was last refused.
    pub refused: u64,
}

/// A poll that returned offsets out of order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disorder {
    /// The line.
    pub line: u64,
    /// The node.
    pub node: Node,
    /// The previous offset in the reply, or the requested one.
    pub before: i64,
    /// Whether `after` is the first offset in the reply, so that `before` is the requested one.
    pub is_first: bool,
    /// The offset that came next.
    pub after: i64,
}

/// The result of a poll after the heal.
#[derive(Clone, Debug)]
pub(crate) struct FinalPoll {
    /// The line of the request.
    pub asked: u64,
    /// The line of the reply.
    pub line: u64,
    /// The node.
    pub node: Node,
    /// The requested offset.
    pub from: i64,
    /// The returned offsets, in rising order.
    pub offsets: Vec<i64>,
    /// The returned messages, sorted.
    pub messages: Vec<Id>,
    /// The time of the request, ns.
    pub asked_ns: u64,
}

/// A listed committed offset that is higher than any client committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ahead {
    /// The line.
    pub line: u64,
    /// The node.
    pub node: Node,
    /// The listed offset.
    pub listed: i64,
    /// The highest offset that a client had committed by then.
    pub highest: Option<i64>,
}

/// A listed committed offset that is lower than one that some node had acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listed {
    /// The line of the request.
    pub asked: u64,
    /// The line of the reply.
    pub line: u64,
    /// The node.
    pub node: Node,
    /// The listed offset; `None` if the reply lacks the log.
    pub offset: Option<i64>,
}

/// An acknowledged commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Commit {
    /// The offset.
    pub offset: i64,
    /// The line of the reply.
    pub line: u64,
}

/// Two acknowledged sends of one client at one node, of which the later one got the lower offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reversal {
    pub client: u32,
    pub node: Node,
    /// The offset of each, and the line of its reply.
    pub sends: [(i64, u64); 2],
}

/// What clients saw of one topic.
#[derive(Debug, Default)]
pub(crate) struct TopicHistory {
    /// By offset.
    pub entries: BTreeMap<i64, OffsetEntry>,
    /// By offset and message: further messages at an offset that already has one.
    pub conflicts: BTreeMap<(i64, Id), Conflict>,
    /// By message.
    pub sent: BTreeMap<Id, TopicMessage>,
    /// Messages that a poll returned before any client sent them, with their first lines.
    pub invented: BTreeMap<Id, (u64, Node)>,
    /// Polls that went back.
    pub disorders: Vec<Disorder>,
    /// Gaps in polls: pairs of offsets with nothing between them, each with its first line and node.
    pub gaps: BTreeMap<(i64, i64), (u64, Node)>,
    /// Polls after the heal.
    pub final_polls: Vec<FinalPoll>,
    /// Committed offsets that are too high.
    pub ahead: Vec<Ahead>,
    /// By node: each acknowledged commit that is higher than all before.
    pub commits: BTreeMap<Node, Vec<Commit>>,
    /// Committed offsets that may be too low.
    pub behind: Vec<Listed>,
    /// The highest offset that a poll returned, and the first line that has it.
    pub polled_to: Option<(i64, u64)>,
    /// The highest offset that a client committed.
    highest_committed: Option<i64>,
    /// By client and node: the offset of its last acknowledged send, and that line.
    last_sends: BTreeMap<(u32, Node), (i64, u64)>,
    pub(crate) reversals: Vec<Reversal>,
}

/// All topics of a history.
#[derive(Default)]
pub(crate) struct Topics {
    /// By key.
    pub topics: BTreeMap<String, TopicHistory>,
    /// Interns the JSON value of each message as an `Id`.
    pub values: Values,
    /// Replies with offsets that are not integers: line and node.
    pub non_integer_offsets: Vec<(u64, Node)>,
    /// How many sends were acknowledged with an offset.
    pub acknowledged_sends: u64,
    /// How many messages polls returned.
    pub polled: u64,
    /// How many committed offsets were listed.
    pub listed: u64,
    /// How often a topic's offset was requested after an acknowledged commit.
    pub relisted: u64,
    /// How many acknowledged sends followed one of the same client to the same node and log.
    pub(crate) successions: u64,
    /// The last line of any send.
    last_send: u64,
    /// The line and the node of the last poll, if it began after all sends and returned nothing.
    pub(crate) empty_poll: Option<(u64, Node)>,
}

impl Topics {
    /// Records a client's send of a message, or its reply.
    pub(crate) fn send(&mut self, request: &RecordedRequest, value: &Value) {
        let (Some(key), Some(message)) = (value.get("key").and_then(Value::as_str), value.get("msg")) else { return };
        let message = self.values.intern(message);
        self.last_send = request.at.index;
        self.empty_poll = None;

        let topic = topic(&mut self.topics, key);
        let sent = topic.sent.entry(message).or_default();
        match request.kind {
            Kind::Invoke => sent.asked += 1,
            Kind::Fail => {
                sent.failed += 1;
                sent.refused = request.at.index;
            }
            Kind::Info => {}
            Kind::Ok => {
                let Some(offset) = value.get("offset").and_then(as_integer) else {
                    return self.non_integer_offsets.push((request.at.index, request.node));
                };
                self.acknowledged_sends += 1;
                sent.acknowledged.get_or_insert((request.at.index, request.node, offset));
                if topic.check_send_order(request, offset) {
                    self.successions += 1;
                }
                topic.acknowledge(request, offset, message);
            }
        }
    }

    /// Records the result of a poll; `is_final` if it began after the heal.
    pub(crate) fn poll(&mut self, request: &RecordedRequest, value: &Value, is_final: bool) {
        if request.kind != Kind::Ok {
            return;
        }

        let nothing = Map::new();
        let returned = value.get("msgs").and_then(Value::as_object).unwrap_or(&nothing);
        let asked = value.get("offsets").and_then(Value::as_object).unwrap_or(&nothing);
        let is_empty = returned.values().all(|pairs| pairs.as_array().is_none_or(Vec::is_empty));
        self.empty_poll =
            (is_empty && request.asked.index > self.last_send).then_some((request.at.index, request.node));

        for (key, pairs) in returned {
            let from = asked.get(key).and_then(as_integer);
            let pairs = pairs.as_array().into_iter().flatten();
            let pairs = pairs.map(|pair| Some((as_integer(pair.get(0)?)?, self.values.intern(pair.get(1)?))));
            let Some(pairs) = pairs.collect() else {
                self.non_integer_offsets.push((request.at.index, request.node));
                continue;
            };
            self.polled += topic(&mut self.topics, key).record_poll(request, from, pairs);
        }

        if is_final {
            self.keep_final_poll(request, asked, returned);
        }
    }

    /// Keeps the whole result of a poll after the heal, for each requested topic, since it may prove a message lost.
    fn keep_final_poll(
        &mut self,
        request: &RecordedRequest,
        asked: &Map<String, Value>,
        returned: &Map<String, Value>,
    ) {
        for (key, from) in asked {
            let Some(from) = as_integer(from) else { continue };
            let pairs = returned.get(key).and_then(Value::as_array).into_iter().flatten();
            let mut messages: Vec<Id> = pairs.clone().filter_map(|pair| self.values.find(pair.get(1)?)).collect();
            messages.sort_unstable();
            let mut offsets: Vec<i64> = pairs.filter_map(|pair| as_integer(pair.get(0)?)).collect();
            offsets.sort_unstable();

            let poll = FinalPoll {
                asked: request.asked.index,
                line: request.at.index,
                node: request.node,
                from,
                offsets,
                messages,
                asked_ns: request.asked.time,
            };
            topic(&mut self.topics, key).final_polls.push(poll);
        }
    }

    /// Records a commit. Its invocation raises the highest offset that may be listed, and its `ok` the lowest.
    pub(crate) fn commit(&mut self, request: &RecordedRequest, value: &Value) {
        let offsets = value.get("offsets").and_then(Value::as_object).into_iter().flatten();
        for (key, offset) in offsets {
            let topic = topic(&mut self.topics, key);
            match (request.kind, as_integer(offset)) {
                (Kind::Invoke, offset) => topic.highest_committed = topic.highest_committed.max(offset),
                (Kind::Ok, Some(offset)) => {
                    let commits = topic.commits.entry(request.node).or_default();
                    if commits.last().is_none_or(|last| last.offset < offset) {
                        commits.push(Commit { offset, line: request.at.index });
                    }
                }
                _ => {}
            }
        }
    }

    /// Records a reply that lists committed offsets.
    pub(crate) fn list(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind == Kind::Ok {
            self.find_offsets_ahead(request, value);
            self.find_offsets_behind(request, value);
        }
    }

    /// Notes the listed offsets that no client has committed. A node may list the offset after the committed one, where
    /// a client would continue.
    fn find_offsets_ahead(&mut self, request: &RecordedRequest, value: &Value) {
        for (key, offset) in value.get("offsets").and_then(Value::as_object).into_iter().flatten() {
            let Some(listed) = as_integer(offset) else { continue };
            self.listed += 1;
            let topic = topic(&mut self.topics, key);
            let highest = topic.highest_committed;
            if listed > highest.map_or(0, |highest| highest.saturating_add(1)) {
                topic.ahead.push(Ahead { line: request.at.index, node: request.node, listed, highest });
            }
        }
    }

    /// Notes the requested topics whose listed offset is missing, or below a commit acknowledged before the request.
    fn find_offsets_behind(&mut self, request: &RecordedRequest, value: &Value) {
        let asked = request.asked.index;
        let keys = value.get("keys").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str);
        for key in keys {
            let offset = value.get("offsets").and_then(|offsets| offsets.get(key)).and_then(as_integer);
            let topic = topic(&mut self.topics, key);
            let committed = topic.commits.values().filter_map(|commits| before(commits, asked)).max();
            let Some(commit) = committed else { continue };

            self.relisted += 1;
            if offset.is_none_or(|offset| offset < commit.offset) {
                topic.behind.push(Listed { asked, line: request.at.index, node: request.node, offset });
            }
        }
    }
}

impl TopicMessage {
    /// How many offsets the message may have: one for each send that may have taken effect.
    pub(crate) fn allowed(&self) -> u32 {
        self.asked.saturating_sub(self.failed).max(1)
    }
}

/// The highest of a node's commits before this line.
pub(crate) fn before(commits: &[Commit], line: u64) -> Option<Commit> {
    commits[..commits.partition_point(|commit| commit.line < line)].last().copied()
}

impl TopicHistory {
    /// A message that one of `nodes` (one bit each) showed at the offset of `entry`, with its first line there.
    pub(crate) fn shown_by(&self, nodes: u64, offset: i64, entry: &OffsetEntry) -> Option<(Id, u64)> {
        if entry.shown_by_nodes & nodes != 0 {
            return Some((entry.message, entry.line));
        }
        let mut others = self.conflicts.range((offset, Id(0))..=(offset, Id(u32::MAX)));
        let (&(_, message), conflict) = others.find(|(_, conflict)| conflict.shown_by_nodes & nodes != 0)?;
        Some((message, conflict.line))
    }

    /// Compares an acknowledged offset with the client's previous one at that node. Returns whether there was one.
    fn check_send_order(&mut self, reply: &RecordedRequest, offset: i64) -> bool {
        let RecordedRequest { client, node, at, .. } = *reply;
        let send = (offset, at.index);
        let Some(earlier) = self.last_sends.insert((client, node), send) else { return false };
        if offset < earlier.0 {
            self.reversals.push(Reversal { client, node, sends: [earlier, send] });
        }
        true
    }

    /// Records that a send was acknowledged with this offset. An entry keeps its first acknowledgement.
    fn acknowledge(&mut self, reply: &RecordedRequest, offset: i64, message: Id) {
        self.record_at_offset(offset, message, reply.at.index, reply.node);
        if let Some(entry) = self.entries.get_mut(&offset)
            && entry.message == message
            && entry.acknowledged == NEVER
        {
            entry.acknowledged = reply.at.index;
            entry.node = reply.node;
        }
    }

    /// Records the offsets and messages that a poll from the offset `from` returned. Returns their number.
    fn record_poll(&mut self, reply: &RecordedRequest, from: Option<i64>, pairs: Vec<(i64, Id)>) -> u64 {
        let line = reply.at.index;
        let node = reply.node;

        // Each offset should be one above the highest so far, and the first should be `from`.
        let mut highest = from.map(|from| from.saturating_sub(1));
        for (nth, &(offset, message)) in pairs.iter().enumerate() {
            if let Some(highest) = highest {
                if offset <= highest {
                    let is_first = nth == 0;
                    let before = if is_first { from.unwrap_or_default() } else { highest };
                    self.disorders.push(Disorder { line, node, before, is_first, after: offset });
                } else if offset.saturating_sub(highest) > 1 {
                    self.gaps.entry((highest, offset)).or_insert((line, node));
                }
            }
            highest = highest.max(Some(offset));
            self.record_polled_message(reply, offset, message);
        }
        pairs.len() as u64
    }

    fn record_polled_message(&mut self, reply: &RecordedRequest, offset: i64, message: Id) {
        let line = reply.at.index;
        let node = reply.node;
        self.record_at_offset(offset, message, line, node);
        if let Some(entry) = self.entries.get_mut(&offset).filter(|entry| entry.message == message) {
            entry.is_polled = true;
        }
        if self.polled_to.is_none_or(|(highest, _)| highest < offset) {
            self.polled_to = Some((offset, line));
        }

        let sent = self.sent.entry(message).or_default();
        sent.polled_ns = sent.polled_ns.max(Some(reply.asked.time));
        sent.first_poll.get_or_insert((line, node));
        if sent.asked == 0 {
            self.invented.entry(message).or_insert((line, node));
        }
    }

    /// Records that a line shows a message at an offset. The first message keeps the offset; any other is a conflict.
    fn record_at_offset(&mut self, offset: i64, message: Id, line: u64, node: Node) {
        let node_bit = 1 << node.at().min(63);
        let mut is_new_offset = false;
        let entry = self.entries.entry(offset).or_insert_with(|| {
            is_new_offset = true;
            OffsetEntry { message, line, acknowledged: NEVER, node, shown_by_nodes: 0, is_polled: false }
        });
        if entry.message == message {
            entry.shown_by_nodes |= node_bit;
        } else {
            is_new_offset = !self.conflicts.contains_key(&(offset, message));
            self.conflicts.entry((offset, message)).or_insert(Conflict { line, shown_by_nodes: 0 }).shown_by_nodes |=
                node_bit;
        }

        if is_new_offset {
            let sent = self.sent.entry(message).or_default();
            let first_or_last = if sent.offsets == 0 { 0 } else { 1 };
            sent.ends[first_or_last] = (offset, line);
            sent.offsets += 1;
        }
    }
}

fn topic<'a>(topics: &'a mut BTreeMap<String, TopicHistory>, key: &str) -> &'a mut TopicHistory {
    if !topics.contains_key(key) {
        topics.insert(key.to_owned(), TopicHistory::default());
    }
    topics.get_mut(key).expect("it was put in")
}
