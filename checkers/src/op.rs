//! An op: one line of a history, in memory.
//!
//! Node names are interned ([`Node`] is a position in [`Names`]). The three most frequent ops (a client's request, a
//! node's `broadcast` and `deliver`) need no allocation. All others keep their JSON value, for the few checkers that
//! need it.

/// The number of a message; the workload makes it unique within a run. At most 2^53 - 1, so that every JSON reader
/// agrees.
pub type Message = u64;

/// The largest message number that a history may hold.
pub const MAX_MESSAGE: Message = (1 << 53) - 1;

/// The value of a register before the first write, or of a key that does not exist: `null`.
pub const NULL: u64 = u64::MAX;

/// A node, as its position in the history's [`Names`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Node(pub u16);

impl Node {
    /// The node of a request whose history does not say where it was sent. It has a name, but is not one of the
    /// [`Names`].
    pub(crate) const UNNAMED: Node = Node(u16::MAX);

    /// The position, for indexing.
    pub fn at(self) -> usize {
        usize::from(self.0)
    }
}

/// The actor of an op.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// A client, by its number.
    Client(u32),
    /// A node that reports its own actions.
    Node(Node),
    /// The part of the harness that injects faults and bounds the run.
    Nemesis,
}

/// The type of an op, as in Jepsen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A request begins. Written before the request is sent.
    Invoke,
    /// The request took effect.
    Ok,
    /// The request definitely had no effect.
    Fail,
    /// A report of a node, or a request with an unknown outcome.
    Info,
}

/// The content of an op: `f` and `value` together.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A client's broadcast request to `node`, or its completion ([`Kind`] says which): `"f":"broadcast"` of a client.
    Request {
        /// The node that received the request.
        node: Node,
        /// The message.
        message: Message,
    },
    /// A client's read of a register, or its completion, if key and value are numbers. Ops on other registers are
    /// [`Event::Other`]. As a `fail` of any request: the key does not exist.
    Read {
        /// The node that received the request.
        node: Node,
        /// The register.
        key: u32,
        /// The value, if it is known already; [`NULL`] for none.
        value: u64,
    },
    /// A client's request to write a register, or its completion. As a `fail` of any request: it conflicted with
    /// another one.
    Write {
        /// The node that received the request.
        node: Node,
        /// The register.
        key: u32,
        /// What is written.
        value: u64,
    },
    /// A client's request to write a register if it holds a certain value (compare-and-set), or its completion.
    Cas {
        /// The node that received the request.
        node: Node,
        /// The register.
        key: u32,
        /// The expected value.
        from: u64,
        /// The new value.
        to: u64,
    },
    /// A request to a register was refused for a reason that reveals nothing about its value.
    Unavailable {
        /// The node that received the request.
        node: Node,
    },
    /// The node broadcast a message. This defines the message's position in the sender's order.
    Broadcast(Message),
    /// The node delivered a message; `pos` (from 1) is its position in the delivery log in crash mode `recover`.
    Deliver {
        /// The message.
        message: Message,
        /// Position in the delivery log, counted from 1; absent in crash mode `stop`.
        pos: Option<std::num::NonZeroU32>,
    },
    /// An incarnation of a node begins.
    Start {
        /// The number of the incarnation, from 1.
        incarnation: u32,
    },
    /// The node claims to lead this term.
    Leader {
        /// The term, a number that every election raises.
        term: u64,
    },
    /// Any other op, with its value as in the file: `exit`, `nonsense`, `silent`, ops of the nemesis, unknown ones.
    Other(Box<Other>),
}

/// Maelstrom's error codes: the key does not exist, it holds a different value, or another request interfered.
const NO_SUCH_KEY: u32 = 20;
const PRECONDITION_FAILED: u32 = 22;
const CONFLICT: u32 = 30;

impl Event {
    /// Turns a failed request to a register into what its error code, if any, reveals about the register.
    pub(crate) fn refused(self, code: Option<u32>) -> Event {
        let (node, key) = match self {
            Event::Read { node, key, .. } | Event::Write { node, key, .. } | Event::Cas { node, key, .. } => {
                (node, key)
            }
            other => return other,
        };
        match (code, &self) {
            (Some(NO_SUCH_KEY), _) => Event::Read { node, key, value: NULL },
            (Some(PRECONDITION_FAILED) | None, Event::Cas { .. }) => self,
            (Some(CONFLICT), Event::Write { value, .. } | Event::Cas { to: value, .. }) => {
                Event::Write { node, key, value: *value }
            }
            _ => Event::Unavailable { node },
        }
    }
}

/// The key under which the value of a refused request to an object keeps the code of its error.
pub(crate) const ERROR_CODE: &str = "error_code";

/// The number in an error such as `code 22`.
pub(crate) fn error_code(error: &str) -> Option<u32> {
    error.strip_prefix("code ")?.parse().ok()
}

/// The rare ops, kept as JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct Other {
    /// The op's `f`.
    pub f: String,
    /// The op's `value`, or null where there was none.
    pub value: serde_json::Value,
}

/// One line of a history.
#[derive(Clone, Debug, PartialEq)]
pub struct Op {
    /// 0, 1, 2, ... in the order of the file.
    pub index: u64,
    /// Nanoseconds since the run began; never falls.
    pub time: u64,
    /// The client, node or nemesis that acted.
    pub process: Process,
    /// The op's `type`.
    pub kind: Kind,
    /// The op's `f` and `value`.
    pub event: Event,
}

impl Other {
    /// The message of a node's op that is a delivery at an index, an attempt to send, or the outcome of one.
    pub(crate) fn message(&self) -> Option<Message> {
        if self.f == "deliver" || crate::logs::is_of_send(&self.f) { self.value["message"].as_u64() } else { None }
    }
}

impl Op {
    /// Turns the delivery of a message at an index into [`Event::Deliver`], and a send without a position in its
    /// sender's order into [`Event::Broadcast`]. Both are read as [`Event::Other`]. Other ops stay as they are.
    #[must_use]
    pub fn without_index(mut self) -> Self {
        if let (Process::Node(_), Event::Other(other)) = (self.process, &self.event)
            && let Some(message) = other.message()
        {
            match other.f.as_str() {
                "deliver" => self.event = Event::Deliver { message, pos: None },
                crate::logs::SEND => self.event = Event::Broadcast(message),
                _ => {}
            }
        }
        self
    }
}

/// The names of the nodes of a history, in the order of its first line (or, without one, of appearance).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    names: Vec<String>,
    /// The ids of messages 1, 2, ..., shortened, if the history has strings for them.
    messages: Vec<String>,
}

impl Names {
    /// How many nodes there are.
    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// Whether there is no node at all.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// The name of a node.
    pub fn name(&self, node: Node) -> &str {
        match self.names.get(node.at()) {
            None if node == Node::UNNAMED => "the system",
            name => name.expect("the node is one of these"),
        }
    }

    /// The node of this name, if it is known.
    pub fn find(&self, name: &str) -> Option<Node> {
        // In the judge, a node that has joined again is a later one with the same name.
        let at = self.names.iter().rposition(|known| known == name)?;
        u16::try_from(at).ok().map(Node)
    }

    /// The node with this name, added if it is new; `None` if there are 65,536 already.
    pub fn intern(&mut self, name: &str) -> Option<Node> {
        if let Some(node) = self.find(name) {
            return Some(node);
        }
        self.push(name)
    }

    /// Adds a node; `None` if there are 65,536 already.
    pub(crate) fn push(&mut self, name: &str) -> Option<Node> {
        let node = Node(u16::try_from(self.names.len()).ok()?);
        self.names.push(name.to_owned());
        Some(node)
    }

    /// The same nodes, without the ids of messages.
    pub(crate) fn of_nodes(&self) -> Names {
        Names { names: self.names.clone(), messages: Vec::new() }
    }

    /// Adds a message whose id is a string, and returns its number.
    pub(crate) fn push_message(&mut self, id: String) -> Message {
        self.messages.push(id);
        self.messages.len() as Message
    }

    /// The id of a message in the file, if that is a string.
    pub fn message(&self, number: Message) -> Option<&str> {
        self.messages.get(usize::try_from(number).ok()?.checked_sub(1)?).map(String::as_str)
    }

    /// All nodes in order.
    pub fn iter(&self) -> impl Iterator<Item = (Node, &str)> {
        self.names.iter().enumerate().map(|(at, name)| (Node(at as u16), name.as_str()))
    }
}
