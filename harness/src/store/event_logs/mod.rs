//! Turns the logs of programs into ops of a history (`harness/docs/order-and-leaders.md`).
//!
//! What a line means can depend on later lines of any node: whether numbers began anew, or whether a broadcast was ever logged.
//! So events are collected first, and become ops once all logs have ended.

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

pub(crate) use sends::Step;
use texts::{Fact, Key, Naming};

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
type HashSet<T> = std::collections::HashSet<T, foldhash::fast::RandomState>;

/// The most events of all logs together.
const EVENTS_MAX: usize = if cfg!(test) { 20_000 } else { 30_000_000 };

/// The events in the logs of all nodes.
#[derive(Clone, Debug)]
pub(crate) struct EventLogs {
    nodes: Vec<NodeLog>,
    naming: Naming,
    pub subscriptions: Subscriptions,
    /// The ids of messages and the names of nodes, as logs have them.
    words: Interner,
    /// The node that each such name means.
    aliases: HashMap<u32, usize>,
    count: usize,
    /// The index of the heal, in the history of a run.
    heal: Option<u32>,
    summary: Summary,
    /// For each key whose lines are in several streams: a node, and the number of a quote that shows it.
    stray_lines: std::collections::BTreeMap<Key, (String, u32)>,
}

#[derive(Clone, Debug)]
struct NodeLog {
    name: String,
    segments: Vec<Segment>,
    /// Whether lines may be missing before and after each of its lines.
    is_sparse: bool,
    /// Whether it has a pattern for acknowledgements, so that a send without one is not owed.
    logs_acknowledgements: bool,
    /// Whether it is declared to log each send before it makes it.
    is_flushed: bool,
}

/// What a node logged between one start of its program and the next.
#[derive(Clone, Debug)]
struct Segment {
    events: Vec<Event>,
    began: Arrival,
    ended: Arrival,
    ending: Ending,
    intact: Intact,
    /// How many threads were busy at the kill that ended it. `None` if lines may be lost in other ways.
    busy_threads: Option<u64>,
}

/// The lines that a cut spares, because another daemon of the node writes them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intact {
    pub broadcasts: bool,
    pub deliveries: bool,
    pub claims: bool,
}

/// Whether a log has all that its program did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    Complete,
    /// A signal ended it at the end of the run, but it had flushed each line at once.
    Flushed,
    /// The same, and it may have had lines in a buffer.
    Unflushed,
    /// It ended during the run.
    Killed,
}

/// When a line was read. Its event happened at any time before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Arrival {
    /// The number of ops in the history by then.
    pub ops: u32,
    /// Its number among the [`quotes::Quotes`]; 0 for an event without a line.
    pub quote: u32,
    pub ns: u64,
}

#[derive(Clone, Debug)]
struct Event {
    at: Arrival,
    stream: u8,
    /// The word of its group of messages.
    group: Option<u32>,
    what: What,
}

/// `key` is a message's number, or the word of its id.
#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    Broadcast {
        key: u64,
    },
    Deliver {
        sender: Option<u32>,
        key: u64,
    },
    /// A later step of a send.
    Send {
        key: u64,
        step: Step,
    },
    Applied(Box<Applied>),
    Election(Box<Fact>),
    Start,
    Session {
        is_confirmed: bool,
    },
    /// Lines are missing here, although the program went on.
    Gap,
}

/// An entry, a snapshot or a state at an index of a replicated log. Its texts are words of the logs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Applied {
    key: Key,
    index: u64,
    sender: Option<u32>,
    id: Option<u32>,
    entry: Option<u32>,
    hash: Option<u32>,
    group: Option<u32>,
}

/// A node's op. Messages are positions in a list of names.
#[derive(Debug)]
enum Op {
    Broadcast(u32),
    /// An attempt to send a message that has no place in the node's order, or the outcome of any send.
    Send(u32, Step),
    Gap {
        is_anywhere: bool,
    },
    Deliver(u32),
    /// A delivery under another group than that of its message, with the word of that group.
    Reroute(u32, u32),
    Applied(Option<u32>, Box<Applied>),
    Other(Box<(&'static str, Value)>),
}

/// What was promised, as far as it narrows down which message a number means.
#[derive(Clone, Copy, Debug)]
struct Promised {
    fifo: Option<FifoGaps>,
    at_most_once: bool,
}

#[derive(Clone, Debug, Default)]
struct Interner {
    positions: HashMap<String, u32>,
    texts: Vec<String>,
}

impl Arrival {
    /// Stands for the number of ops once the programs have got their final SIGTERM.
    pub const AFTER_STOP: u32 = u32::MAX;
}

impl EventLogs {
    /// `is_settled` says that every message has had its time, and that the programs which ran until the end logged everything.
    pub fn new(names: &[String], naming: Naming, is_settled: bool) -> Self {
        let (nodes, words, aliases, summary, subscriptions, stray_lines) = Default::default();
        let mut logs =
            Self { nodes, naming, subscriptions, words, aliases, count: 0, heal: None, summary, stray_lines };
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
        });
    }

    /// Whether it takes no more events.
    pub fn is_full(&self) -> bool {
        self.summary.truncated
    }

    /// A line that matches this key can't be used, so what rests on the key is unknown.
    pub fn skip(&mut self, key: Key, why: String) {
        self.summary.skipped.entry(key.name().to_owned()).or_insert(why);
    }

    /// A program has not shown that it flushes each line.
    pub fn note_buffering(&mut self) {
        self.summary.may_be_buffered = true;
    }

    /// The nodes with these names have a pattern for acknowledgements.
    pub fn expect_acknowledgements(&mut self, names: &[String]) {
        for node in &mut self.nodes {
            node.logs_acknowledgements = names.contains(&node.name);
        }
    }

    /// Records when the programs of a node write their lines.
    pub fn set_flushing(&mut self, node: usize, flushing: Flushing) {
        let node = &mut self.nodes[node];
        node.is_flushed = flushing == Flushing::Declared;
        self.summary.flushing.insert(node.name.clone(), flushing);
    }

    /// Records how many threads were busy at the kill that is about to end a node's current segment.
    pub fn set_busy_threads(&mut self, node: usize, busy_threads: Option<u64>) {
        self.nodes[node].segments.last_mut().expect("a program starts before it is killed").busy_threads = busy_threads;
    }

    /// How many events there are.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Logs may call a node by this name. It no longer means another one.
    pub fn alias(&mut self, node: usize, name: &str) {
        self.aliases.insert(self.words.intern(name), node);
    }

    /// A node's program starts.
    pub fn begin(&mut self, node: usize, at: Arrival) {
        let ended = Arrival { ops: Arrival::AFTER_STOP, ..at };
        let segment = Segment {
            events: Vec::new(),
            began: at,
            ended,
            ending: Ending::Killed,
            intact: Intact::default(),
            busy_threads: None,
        };
        self.nodes[node].segments.push(segment);
    }

    /// It has ended, and its log has been read.
    pub fn end(&mut self, node: usize, at: Arrival, ending: Ending) {
        let segment = self.nodes[node].segments.last_mut().expect("a program starts before it ends");
        segment.ended = at;
        segment.ending = match ending {
            _ if self.summary.truncated => {
                segment.busy_threads = None;
                Ending::Killed
            }
            Ending::Flushed | Ending::Unflushed if self.summary.settled => Ending::Complete,
            ending => ending,
        };
    }

    /// One daemon of a node may have lost lines here, and more will follow.
    pub fn cut(&mut self, node: usize, at: Arrival, intact: Intact) {
        self.end(node, at, Ending::Killed);
        self.nodes[node].segments.last_mut().expect("it has just ended").intact = intact;
        self.begin(node, at);
    }

    /// Takes what a line in one of a node's streams says.
    pub fn push(&mut self, node: usize, stream: u8, at: Arrival, fact: Fact) {
        self.count += 1;
        if self.count > EVENTS_MAX {
            self.summary.truncated = true;
            return;
        }
        if let (Key::Identity | Key::Broadcast, Some(name)) = (fact.key, &fact.node) {
            self.alias(node, name);
        }
        let mut word = |text: &Option<String>| text.as_ref().map(|text| self.words.intern(text));
        let id = word(&fact.id);
        let group = word(&fact.group);
        let key = id.map(u64::from).or(fact.number).unwrap_or_default();
        let what = match (fact.key, fact.index) {
            (key, Some(index)) => What::Applied(Box::new(Applied {
                key,
                index,
                id,
                sender: word(&fact.node),
                entry: word(&fact.entry),
                hash: word(&fact.hash),
                group,
            })),
            (Key::Identity | Key::Term, _) => return,
            (Key::Start, _) => What::Start,
            (Key::Session | Key::Subscribed, _) => What::Session { is_confirmed: fact.key == Key::Subscribed },
            (Key::Broadcast, _) => What::Broadcast { key },
            (Key::Acknowledged, _) => What::Send { key, step: Step::Acknowledged },
            (Key::Refused, _) => What::Send { key, step: Step::Refused },
            (Key::Abandoned, _) => What::Send { key, step: Step::Abandoned },
            (Key::Deliver, _) => What::Deliver { sender: word(&fact.node), key },
            _ => What::Election(Box::new(fact)),
        };
        let segment = self.nodes[node].segments.last_mut().expect("a program starts before it logs");
        segment.events.push(Event { at, stream, group, what });
    }

    /// The node that a log calls so, perhaps with a port, leading zeros or punctuation.
    fn node_called(&self, name: &str) -> Option<usize> {
        let bare = name.trim_matches(|c: char| !c.is_alphanumeric());
        let host = bare.rsplit_once(':').map_or(bare, |(host, _)| host.trim_end_matches(']'));
        let mut forms = [name, bare, host, bare.trim_start_matches('0')].into_iter();
        forms.find_map(|form| self.aliases.get(self.words.positions.get(form)?).copied())
    }

    fn note_unknown(&mut self, key: Key, name: &str) {
        self.summary.unknown_names.entry(key.name().to_owned()).or_insert_with(|| name.to_owned());
    }
}

impl Segment {
    /// The op that says that lines may be missing at its end. `resent` counts back to the broadcasts that the last life repeats.
    fn cut(&self, resent: &[usize]) -> Option<Op> {
        let mut value = match self.ending {
            Ending::Complete | Ending::Flushed => return None,
            Ending::Unflushed => json!({ "final": true }),
            Ending::Killed => json!({}),
        };

        let keys = [
            (Key::Broadcast, self.intact.broadcasts),
            (Key::Deliver, self.intact.deliveries),
            (Key::Leader, self.intact.claims),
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
    /// The message that it delivers.
    fn delivered(&self) -> Option<u32> {
        match self {
            Self::Deliver(message) | Self::Reroute(message, _) => Some(*message),
            Self::Applied(message, _) => *message,
            Self::Broadcast(_) | Self::Send(..) | Self::Gap { .. } | Self::Other(_) => None,
        }
    }

    fn other(f: &'static str, value: Value) -> Self {
        Self::Other(Box::new((f, value)))
    }
}

impl Promised {
    fn of(header: &Header) -> Self {
        let has_order = judges(header, "fifo-order") || judges(header, "causal-order");
        Self {
            fifo: has_order.then(|| header.fifo_gaps.unwrap_or_default()),
            at_most_once: judges(header, "no-duplication"),
        }
    }
}

/// Whether a property counts in a history with this first line.
pub(crate) fn judges(header: &Header, property: &str) -> bool {
    header
        .require
        .as_ref()
        .map_or(header.promises.contains_key(property), |names| names.iter().any(|name| name == property))
}

impl Interner {
    fn intern(&mut self, text: &str) -> u32 {
        self.positions.get(text).copied().unwrap_or_else(|| {
            self.positions.insert(text.to_owned(), self.texts.len() as u32);
            self.texts.push(text.to_owned());
            self.texts.len() as u32 - 1
        })
    }
}
