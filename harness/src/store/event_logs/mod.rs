//! Turns the logs of programs into ops of a history (`harness/docs/log-formats.md`).
//!
//! What a line means can depend on later lines of any node: whether numbers began anew, or whether a broadcast was ever
//! logged. So events are collected first, and become ops once all logs have ended.
//!
//! The caller feeds an [`EventLogs`] with `begin`, `push` and `end` as programs start, log and exit. `messages` then
//! decides which message each line means, and `writer` writes the ops.

mod elections;
pub(crate) mod files;
pub(crate) mod flushes;
mod gaps;
#[cfg(test)]
mod ground_truth;
mod groups;
mod json;
pub(crate) mod matches;
mod messages;
mod numbers;
mod pattern;
pub(crate) mod quotes;
pub(crate) mod reader;
mod reused_numbers;
mod senders;
mod sends;
mod streams;
pub(crate) mod texts;
mod writer;

use serde_json::{Value, json};
use temblor_checkers::header::Header;
use temblor_checkers::logs::{CUT, Flushing, Summary};
use temblor_checkers::messaging::Subscriptions;
use temblor_checkers::options::FifoGaps;

pub(crate) use sends::SendStage;
use texts::{LineMatch, Naming, PatternKey};

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
type HashSet<T> = std::collections::HashSet<T, foldhash::fast::RandomState>;

/// The number that stands for a string in the [`Interner`].
type Symbol = u32;
/// The position of a message in `ResolvedOps::messages`, once it has been identified.
type MessageIndex = u32;

/// The most events of all logs together.
const EVENTS_MAX: usize = if cfg!(test) { 20_000 } else { 30_000_000 };

/// The events in the logs of all nodes.
#[derive(Clone, Debug)]
pub(crate) struct EventLogs {
    nodes: Vec<NodeLog>,
    /// How the patterns identify messages.
    naming: Naming,
    /// Whether a receiver gets all messages, or only those since it subscribed.
    pub subscriptions: Subscriptions,
    /// The strings from the logs, such as the ids of messages and the names of nodes.
    strings: Interner,
    /// The node that each name in the logs means.
    aliases: HashMap<Symbol, usize>,
    /// The number of events so far.
    count: usize,
    /// The index of the heal, in the history of a run.
    heal: Option<u32>,
    /// What the logs leave open, for the checker.
    summary: Summary,
    /// For each kind of event that a node logs to several streams, in no common order: that node's name, and the number
    /// of a quote that shows it.
    stray_lines: std::collections::BTreeMap<PatternKey, (String, u32)>,
}

/// The events in the logs of one node.
#[derive(Clone, Debug)]
struct NodeLog {
    name: String,
    segments: Vec<LogSegment>,
    /// Whether lines may be missing before and after each of its lines.
    is_sparse: bool,
    /// Whether the node has a pattern for acknowledgements, so that a send without one is not owed.
    logs_acknowledgements: bool,
    /// Whether the node is declared to log each send before it makes it.
    is_flushed: bool,
    /// How long the node holds a line back at most, if that is declared, in ns.
    delay_ns: u64,
    /// When the node got its final SIGTERM, if that was before the end of the run, in ns.
    stopped_ns: Option<u64>,
}

/// What a node logged between one start of its program and the next. A kill may lose the lines at its end.
#[derive(Clone, Debug)]
struct LogSegment {
    events: Vec<Event>,
    began: Arrival,
    ended: Arrival,
    ending: Ending,
    /// The kinds of lines that are complete although the segment ended in a kill.
    intact: Intact,
    /// How many threads were busy at the kill that ended it. `None` if lines may be lost in other ways.
    busy_threads: Option<u64>,
}

/// The kinds of lines that the exit of one daemon can't lose, because another daemon of the node writes them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intact {
    pub broadcasts: bool,
    pub deliveries: bool,
    /// The claims to lead.
    pub claims: bool,
}

/// How a program ended, which decides whether its last lines may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// No lines are missing.
    Complete,
    /// A signal ended the program at the end of the run, but it had flushed each line at once.
    Flushed,
    /// A signal ended the program at the end of the run, and it may have had lines in a buffer.
    Unflushed,
    /// The program ended during the run.
    Killed,
}

/// When a line was read. Its event happened at any time before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Arrival {
    /// The number of ops in the history by then.
    pub ops: u32,
    /// The line's number among the [`quotes::Quotes`]; 0 for an event without a line.
    pub quote: u32,
    pub ns: u64,
}

/// What one log line says, with its strings interned.
#[derive(Clone, Debug)]
struct Event {
    at: Arrival,
    /// Which of the node's output streams had the line, such as stdout or a file.
    stream: u8,
    /// The message's group, such as its topic.
    group: Option<Symbol>,
    kind: EventKind,
}

/// The kinds of events. `message_key` is a message's number, or the [`Symbol`] of its id.
#[derive(Clone, Debug, PartialEq, Eq)]
enum EventKind {
    Broadcast {
        message_key: u64,
    },
    Deliver {
        sender: Option<Symbol>,
        message_key: u64,
    },
    /// A retry or the outcome of a send.
    Send {
        message_key: u64,
        stage: SendStage,
    },
    Applied(Box<Applied>),
    /// A line about a leader or a vote.
    Election(Box<LineMatch>),
    /// The program says that it has started.
    Start,
    /// The node subscribes anew, or enters a new view.
    Session {
        is_confirmed: bool,
    },
    /// Lines are missing here, although the program went on.
    Gap,
}

/// An entry, a snapshot or a state at an index of a replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Applied {
    key: PatternKey,
    index: u64,
    sender: Option<Symbol>,
    id: Option<Symbol>,
    entry: Option<Symbol>,
    hash: Option<Symbol>,
    group: Option<Symbol>,
}

/// A node's op, before it is written as JSON.
#[derive(Debug)]
enum Op {
    Broadcast(MessageIndex),
    /// An attempt to send a message that has no place in the node's order, or the outcome of any send.
    Send(MessageIndex, SendStage),
    /// Lines are missing here or, with `is_anywhere`, before each later line too.
    Gap {
        is_anywhere: bool,
    },
    Deliver(MessageIndex),
    /// A delivery in this group, although the message was sent to another.
    DeliverInOtherGroup(MessageIndex, Symbol),
    Applied(Option<MessageIndex>, Box<Applied>),
    /// Any other op: its `f` and its value.
    Other(Box<(&'static str, Value)>),
}

/// What was promised, as far as it narrows down which message a number means.
#[derive(Clone, Copy, Debug)]
struct OrderPromises {
    /// Whether FIFO order is promised, and whether it may skip messages.
    fifo: Option<FifoGaps>,
    at_most_once: bool,
}

/// Gives each distinct string a number, its symbol.
#[derive(Clone, Debug, Default)]
struct Interner {
    symbols: HashMap<String, Symbol>,
    texts: Vec<String>,
}

impl Arrival {
    /// Stands for the number of ops once the programs have got their final SIGTERM.
    pub(crate) const AFTER_STOP: u32 = u32::MAX;

    /// How many ops the history had when the line was read. This orders lines of different nodes.
    fn history_length(self) -> u32 {
        self.ops
    }
}

impl EventLogs {
    /// `is_settled` says that every message has had its time, and that the programs which ran until the end logged
    /// everything.
    pub(crate) fn new(names: &[String], naming: Naming, is_settled: bool) -> Self {
        let (nodes, strings, aliases, summary, subscriptions, stray_lines) = Default::default();
        let mut logs =
            Self { nodes, naming, subscriptions, strings, aliases, count: 0, heal: None, summary, stray_lines };
        logs.summary.settled = is_settled;
        names.iter().for_each(|name| logs.add_node(name));
        logs
    }

    fn add_node(&mut self, name: &str) {
        self.alias(self.nodes.len(), name);
        self.nodes.push(NodeLog {
            name: name.to_owned(),
            segments: Vec::new(),
            is_sparse: false,
            logs_acknowledgements: false,
            is_flushed: false,
            delay_ns: 0,
            stopped_ns: None,
        });
    }

    /// Whether the limit of events has been reached.
    pub(crate) fn is_full(&self) -> bool {
        self.summary.truncated
    }

    /// Records that a line which matches this key can't be used, so that the properties which rest on the key are
    /// unknown.
    pub(crate) fn skip(&mut self, key: PatternKey, why: String) {
        self.summary.skipped.entry(key.name().to_owned()).or_insert(why);
    }

    /// Records that a program has not shown that it flushes each line.
    pub(crate) fn note_buffering(&mut self) {
        self.summary.may_be_buffered = true;
    }

    /// Records which nodes have a pattern for acknowledgements.
    pub(crate) fn expect_acknowledgements(&mut self, names: &[String]) {
        for node in &mut self.nodes {
            node.logs_acknowledgements = names.contains(&node.name);
        }
    }

    /// Records when the programs of a node write their lines.
    pub(crate) fn set_flushing(&mut self, node: usize, flushing: Flushing) {
        let node = &mut self.nodes[node];
        node.is_flushed = flushing == Flushing::Declared;
        self.summary.flushing.insert(node.name.clone(), flushing);
    }

    /// Records what a node's description says about the lines that a kill may cut off.
    pub(crate) fn set_excuses(&mut self, node: usize, delay_us: Option<u64>, acknowledges_first: Option<bool>) {
        self.nodes[node].delay_ns = delay_us.unwrap_or(0).saturating_mul(1_000);
        let name = &self.nodes[node].name;
        self.summary.flush_delays_us.extend(delay_us.map(|us| (name.clone(), us)));
        self.summary.acknowledges_first.extend(acknowledges_first.map(|is_so| (name.clone(), is_so)));
    }

    /// Records that a node's programs get their final SIGTERM, while the run goes on.
    pub(crate) fn stop(&mut self, node: usize, at: Arrival) {
        self.nodes[node].stopped_ns = Some(at.ns);
    }

    /// Records how many threads were busy at the kill that is about to end a node's current segment.
    pub(crate) fn set_busy_threads(&mut self, node: usize, busy_threads: Option<u64>) {
        self.nodes[node].segments.last_mut().expect("a program starts before it is killed").busy_threads = busy_threads;
    }

    /// How many events there are.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Lets logs call a node by this name, which then no longer means another node.
    pub(crate) fn alias(&mut self, node: usize, name: &str) {
        self.aliases.insert(self.strings.intern(name), node);
    }

    /// Records that a node's program starts.
    pub(crate) fn begin(&mut self, node: usize, at: Arrival) {
        let ended = Arrival { ops: Arrival::AFTER_STOP, ..at };
        let segment = LogSegment {
            events: Vec::new(),
            began: at,
            ended,
            ending: Ending::Killed,
            intact: Intact::default(),
            busy_threads: None,
        };
        self.nodes[node].segments.push(segment);
    }

    /// Records that a node's program has ended, and its log has been read.
    pub(crate) fn end(&mut self, node: usize, at: Arrival, ending: Ending) {
        let segment = self.nodes[node].segments.last_mut().expect("a program starts before it ends");
        segment.ended = at;
        segment.ending = match ending {
            // Events beyond the limit were dropped, as if a kill had lost them.
            _ if self.summary.truncated => {
                segment.busy_threads = None;
                Ending::Killed
            }
            Ending::Flushed | Ending::Unflushed if self.summary.settled => Ending::Complete,
            ending => ending,
        };
    }

    /// Records that one daemon of a node may have lost lines here, and that more lines will follow.
    pub(crate) fn cut(&mut self, node: usize, at: Arrival, intact: Intact) {
        self.end(node, at, Ending::Killed);
        self.nodes[node].segments.last_mut().expect("it has just ended").intact = intact;
        self.begin(node, at);
    }

    /// Adds the event of a line in one of a node's output streams.
    pub(crate) fn push(&mut self, node: usize, stream: u8, at: Arrival, matched: LineMatch) {
        self.count += 1;
        if self.count > EVENTS_MAX {
            self.summary.truncated = true;
            return;
        }

        // These lines give the name by which the node calls itself.
        if let (PatternKey::Identity | PatternKey::Broadcast, Some(name)) = (matched.key, &matched.node) {
            self.alias(node, name);
        }

        let mut intern = |text: &Option<String>| text.as_ref().map(|text| self.strings.intern(text));
        let id = intern(&matched.id);
        let group = intern(&matched.group);
        let message_key = id.map(u64::from).or(matched.number).unwrap_or_default();
        let kind = match (matched.key, matched.index) {
            // Any line with an index is about a replicated log.
            (key, Some(index)) => EventKind::Applied(Box::new(Applied {
                key,
                index,
                id,
                sender: intern(&matched.node),
                entry: intern(&matched.entry),
                hash: intern(&matched.hash),
                group,
            })),
            (PatternKey::Identity | PatternKey::Term, _) => return,
            (PatternKey::Start, _) => EventKind::Start,
            (PatternKey::Session | PatternKey::Subscribed, _) => {
                EventKind::Session { is_confirmed: matched.key == PatternKey::Subscribed }
            }
            (PatternKey::Broadcast, _) => EventKind::Broadcast { message_key },
            (PatternKey::Acknowledged, _) => EventKind::Send { message_key, stage: SendStage::Acknowledged },
            (PatternKey::Refused, _) => EventKind::Send { message_key, stage: SendStage::Refused },
            (PatternKey::Abandoned, _) => EventKind::Send { message_key, stage: SendStage::Abandoned },
            (PatternKey::Deliver, _) => EventKind::Deliver { sender: intern(&matched.node), message_key },
            _ => EventKind::Election(Box::new(matched)),
        };

        let segment = self.nodes[node].segments.last_mut().expect("a program starts before it logs");
        segment.events.push(Event { at, stream, group, kind });
    }

    /// The node that a name in a log means, perhaps with a port, leading zeros or punctuation.
    fn node_called(&self, name: &str) -> Option<usize> {
        let bare = name.trim_matches(|c: char| !c.is_alphanumeric());
        let host = bare.rsplit_once(':').map_or(bare, |(host, _)| host.trim_end_matches(']'));
        let mut forms = [name, bare, host, bare.trim_start_matches('0')].into_iter();
        forms.find_map(|form| self.aliases.get(self.strings.symbols.get(form)?).copied())
    }

    /// Records that a line names a node that is not known.
    fn note_unknown(&mut self, key: PatternKey, name: &str) {
        self.summary.unknown_names.entry(key.name().to_owned()).or_insert_with(|| name.to_owned());
    }
}

impl LogSegment {
    /// The `cut` op, which tells the checker that lines may be missing at the segment's end; `None` if none are.
    /// `resent` has the broadcasts that a later incarnation repeats, as distances from the segment's last one.
    fn cut(&self, resent: &[usize]) -> Option<Op> {
        let mut value = match self.ending {
            Ending::Complete | Ending::Flushed => return None,
            Ending::Unflushed => json!({ "final": true }),
            Ending::Killed => json!({}),
        };

        let keys = [
            (PatternKey::Broadcast, self.intact.broadcasts),
            (PatternKey::Deliver, self.intact.deliveries),
            (PatternKey::Leader, self.intact.claims),
        ];
        let intact = Vec::from_iter(keys.iter().filter(|(_, is_intact)| *is_intact).map(|(key, _)| key.name()));
        if !intact.is_empty() {
            value["intact"] = json!(intact);
        }
        if let Some(threads) = self.busy_threads.filter(|_| self.ending == Ending::Killed) {
            value["busy"] = json!(threads);
        }
        if !resent.is_empty() {
            value["resent"] = json!(resent);
        }
        Some(Op::other(CUT, value))
    }
}

impl Op {
    /// The message that the op delivers.
    fn delivered(&self) -> Option<MessageIndex> {
        match self {
            Self::Deliver(message) | Self::DeliverInOtherGroup(message, _) => Some(*message),
            Self::Applied(message, _) => *message,
            Self::Broadcast(_) | Self::Send(..) | Self::Gap { .. } | Self::Other(_) => None,
        }
    }

    fn other(f: &'static str, value: Value) -> Self {
        Self::Other(Box::new((f, value)))
    }
}

impl OrderPromises {
    fn of(header: &Header) -> Self {
        let has_order = judges(header, "fifo-order") || judges(header, "causal-order");
        Self {
            fifo: has_order.then(|| header.fifo_gaps.unwrap_or_default()),
            at_most_once: judges(header, "no-duplication"),
        }
    }
}

/// Whether a property is checked in a history with this header.
pub(crate) fn judges(header: &Header, property: &str) -> bool {
    header
        .require
        .as_ref()
        .map_or(header.promises.contains_key(property), |names| names.iter().any(|name| name == property))
}

impl Interner {
    fn text(&self, symbol: Symbol) -> &str {
        &self.texts[symbol as usize]
    }

    fn intern(&mut self, text: &str) -> Symbol {
        self.symbols.get(text).copied().unwrap_or_else(|| {
            self.symbols.insert(text.to_owned(), self.texts.len() as u32);
            self.texts.push(text.to_owned());
            self.texts.len() as u32 - 1
        })
    }
}
