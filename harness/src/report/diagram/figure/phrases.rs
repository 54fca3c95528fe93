//! The message types of the bundled algorithms: when the diagram of a whole run draws each, and its caption in the
//! words of a lecture.

/// When a figure shows a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DrawRule {
    /// Only if it leads to something that is drawn. It has no caption, unless the figure is about such messages.
    Uncaptioned,
    /// Only if it leads to something that is drawn.
    OnlyAsCause,
    /// If it is lost, and without a caption if it leads to something that is drawn.
    IfLost,
    /// Until it has arrived once.
    Once,
    /// Each time.
    Always,
}

/// One type of message in a protocol, with its captions. `{from}` and `{to}` are the nodes, `{m}` is the broadcast
/// message that it is about, and `{t}` the term.
#[derive(Debug)]
pub(super) struct MessageType {
    /// The name of the type in keys of frames.
    pub name: &'static str,
    /// What the numbers in its key mean.
    pub key_meaning: KeyMeaning,
    /// When to draw it.
    pub draw_rule: DrawRule,
    /// The text if it arrives.
    pub arrives: &'static str,
    /// The text if it is lost.
    pub lost: &'static str,
}

/// What the numbers of a key mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyMeaning {
    /// The last one is a message or a charge.
    Message,
    /// The first one is a term, a ballot, or a node.
    Term,
    /// The first one is a term, and the last one a place in the log.
    Entry,
}

const fn message_type(
    name: &'static str,
    key_meaning: KeyMeaning,
    draw_rule: DrawRule,
    arrives: &'static str,
    lost: &'static str,
) -> MessageType {
    MessageType { name, key_meaning, draw_rule, arrives, lost }
}

/// All known message types. Any other key with one number carries a broadcast message.
const MESSAGE_TYPES: &[MessageType] = {
    use DrawRule::{Always, IfLost, Once, OnlyAsCause, Uncaptioned};
    use KeyMeaning::{Entry, Message, Term};
    &[
        message_type("charge", Message, Always, "the request arrives", "the request is lost"),
        message_type("charged", Message, Always, "the reply arrives", "the reply is lost"),
        message_type("submit", Message, Always, "m{m} reaches the leader", "m{m} can't reach the leader"),
        message_type("stamp", Message, Once, "a timestamp of {from}", "a timestamp of {from} is lost"),
        message_type(
            "request-vote",
            Term,
            Uncaptioned,
            "\"Shall I lead term {t}?\"",
            "\"Shall I lead term {t}?\" is lost",
        ),
        message_type("vote", Term, Uncaptioned, "\"Yes.\"", "\"Yes.\" is lost"),
        message_type("propose", Message, Uncaptioned, "m{m} reaches the leader", "m{m} can't reach the leader"),
        message_type("request", Message, Uncaptioned, "m{m} reaches the leader", "m{m} can't reach the leader"),
        message_type("append", Entry, IfLost, "\"Can we deliver this next?\"", "\"Can we deliver this next?\" is lost"),
        message_type("appended", Entry, Uncaptioned, "\"Okay.\"", "\"Okay.\" is lost"),
        message_type("commit", Entry, Uncaptioned, "\"Right, now deliver it.\"", "\"Now deliver it.\" is lost"),
        message_type("rejected", Term, OnlyAsCause, "\"No, we are in term {t}.\"", "\"No.\" is lost"),
        message_type("have", Term, Once, "{from} answers", "the reply from {from} is lost"),
        message_type("put", Term, Once, "the value reaches {to}", "the value is lost on its way to {to}"),
        message_type("stored", Term, Once, "{from} confirms", "{from}'s confirmation is lost"),
        message_type("1a", Term, Once, "\"Prepare ballot {t}.\"", "\"Prepare ballot {t}.\" is lost"),
        message_type("1b", Term, Once, "\"I promise.\"", "\"I promise.\" is lost"),
        message_type("2a", Term, Once, "\"Accept this value.\"", "\"Accept this value.\" is lost"),
        message_type("2b", Term, OnlyAsCause, "\"Accepted.\"", "\"Accepted.\" is lost"),
        // Multi-Paxos, Viewstamped Replication and Zab ask the same as Raft.
        message_type("p1a", Term, Uncaptioned, "\"Shall I lead?\"", "\"Shall I lead?\" is lost"),
        message_type("p1b", Term, Uncaptioned, "\"Yes.\"", "\"Yes.\" is lost"),
        message_type("p2a", Entry, IfLost, "\"Can we deliver this next?\"", "\"Can we deliver this next?\" is lost"),
        message_type("p2b", Entry, Uncaptioned, "\"Okay.\"", "\"Okay.\" is lost"),
        message_type("decision", Term, Uncaptioned, "\"Right, now deliver it.\"", "\"Now deliver it.\" is lost"),
        message_type("start-view-change", Term, Uncaptioned, "\"On to view {t}?\"", "\"On to view {t}?\" is lost"),
        message_type("do-view-change", Term, Uncaptioned, "\"Yes, lead view {t}.\"", "\"Lead view {t}.\" is lost"),
        message_type("start-view", Term, Uncaptioned, "\"I lead view {t}.\"", "\"I lead view {t}.\" is lost"),
        message_type(
            "prepare",
            Entry,
            IfLost,
            "\"Can we deliver this next?\"",
            "\"Can we deliver this next?\" is lost",
        ),
        message_type("prepare-ok", Entry, Uncaptioned, "\"Okay.\"", "\"Okay.\" is lost"),
        message_type(
            "newepoch",
            Term,
            Uncaptioned,
            "\"Shall I lead epoch {t}?\"",
            "\"Shall I lead epoch {t}?\" is lost",
        ),
        message_type("ack-e", Term, Uncaptioned, "\"Yes. This is my log.\"", "\"Yes.\" is lost"),
        message_type("newleader", Term, Uncaptioned, "\"Let this be our log.\"", "\"Let this be our log.\" is lost"),
        message_type("ack-ld", Term, Uncaptioned, "\"I have it.\"", "\"I have it.\" is lost"),
        message_type(
            "propose",
            Entry,
            IfLost,
            "\"Can we deliver this next?\"",
            "\"Can we deliver this next?\" is lost",
        ),
        message_type("ack", Entry, Uncaptioned, "\"Okay.\"", "\"Okay.\" is lost"),
        message_type("refused", Term, Once, "\"No, I promised a later ballot.\"", "\"No.\" is lost"),
    ]
};

/// The message types with which a node asks to lead.
pub(crate) const CANDIDACIES: &[&str] = &["request-vote", "p1a", "start-view-change"];

/// The message types that explain nothing: acknowledgements, heartbeats, and how a node catches up.
const NEVER_DRAWN: &[&str] = &[
    "ask",
    "heartbeat",
    "heard",
    "alive",
    "ping",
    "learned",
    "request-pre-vote",
    "pre-vote",
    "confirm",
    "confirmed",
    "snapshot",
    "catch-up",
    "decisions",
    "recovery",
    "recovery-response",
    "get-state",
    "new-state",
    "notification",
    "settled",
    "leading",
    "cepoch",
    "commit-ld",
];

/// What a frame is about, by its key.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameSubject {
    /// The frame's type; `None` if it carries a broadcast message, or isn't known.
    pub message_type: Option<&'static MessageType>,
    /// The broadcast message that the frame is about.
    pub message: Option<u64>,
    /// The key's first number, which is the term in a consensus protocol.
    pub term: u64,
    /// The key's last number, which is the index of a log entry.
    pub last: u64,
}

impl FrameSubject {
    /// Parses a key: `fifo/relay/17` carries message 17. `None` for frames that are never drawn.
    pub(crate) fn of_key(key: &str) -> Option<Self> {
        let parts: Vec<&str> = key.split('/').collect();
        let numbers: Vec<u64> = parts.iter().filter_map(|part| part.parse().ok()).collect();
        let mut words = parts.iter().filter(|part| part.parse::<u64>().is_err());

        // Acknowledgements of the link layer are never drawn. Zab's `ack/EPOCH/INDEX`, with one word and two numbers,
        // is not one of those.
        let acknowledges = key.starts_with("ack/") && (words.clone().count(), numbers.len()) != (1, 2);
        if acknowledges || words.clone().any(|name| NEVER_DRAWN.contains(name)) {
            return None;
        }

        // The last word names the type. That of a timestamp also has its sender: `stamp-n2/17`.
        let name = *words.next_back()?;
        // Two types are called `propose`. Raft's has one number, a message. Zab's has two, for an entry of the log.
        let fits = |message_type: &MessageType| {
            numbers.len() == 1 || message_type.name != "propose" || message_type.key_meaning == KeyMeaning::Entry
        };
        let matches_key = |message_type: &&MessageType| {
            message_type.name == name && fits(message_type)
                || name.starts_with("stamp-") && message_type.name == "stamp"
        };
        let message_type = MESSAGE_TYPES.iter().find(matches_key);

        let term = *numbers.first()?;
        let last = *numbers.last()?;
        let names_message =
            message_type.map_or(numbers.len() == 1, |message_type| message_type.key_meaning == KeyMeaning::Message);
        Some(Self { message_type, message: names_message.then_some(last), term, last })
    }

    /// Whether a leader wants to have an entry of its log accepted.
    pub(crate) fn is_proposal(&self) -> bool {
        self.message_type.is_some_and(|message_type| message_type.draw_rule == DrawRule::IfLost)
    }

    /// The broadcast message that the frame carries. A protocol's own message only refers to its `message`, and has no
    /// payload.
    pub(crate) fn payload(&self) -> Option<u64> {
        self.message.filter(|_| self.message_type.is_none())
    }
}
