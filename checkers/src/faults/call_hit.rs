//! The one remote call that a `call` fault has hit. All times are those of the history.

use serde::{Serialize, Serializer};
use serde_json::Value;

use super::op::text;

/// The `hit` of a `call` fault. `N` identifies a node: a history has names, but the proxy only knows positions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CallHit<N = String> {
    /// The caller.
    pub from: N,
    /// The server.
    pub to: N,
    /// The server's port.
    pub port: u16,
    /// The name under which the fault matched the call.
    pub name: String,
    /// The call's full name, if that differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_name: Option<String>,
    /// When the call was made. Until then the fault only waited.
    pub at_ns: u64,
    /// Whether the fault hit before the reply had ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
    /// The server's actual reply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reply: Option<String>,
    /// What the caller got; `None` only while the call is under way.
    pub got: Option<CallerResult>,
    /// When the caller got its result.
    pub got_ns: Option<u64>,
    /// When the server got a late call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_ns: Option<u64>,
    /// The caller's next attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<CallRetry<N>>,
    /// What the reply waited for: `a write`, or the name of an action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_for: Option<String>,
}

/// The caller's next attempt after a hit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CallRetry<N = String> {
    /// The server.
    pub to: N,
    /// When the attempt was made.
    pub at_ns: u64,
    /// The server's reply.
    pub reply: Option<String>,
}

/// What the caller of a hit call got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallerResult {
    /// The server's reply.
    Reply,
    /// The server's reply, a few bytes at a time.
    Slices,
    /// Nothing.
    NoReply,
    /// SIGKILL.
    Killed,
    /// An error status, a part of the reply, or the end of the connection, in words.
    Error(String),
}

impl CallHit {
    /// Reads a `hit`; `None` if it lacks the nodes, the name, the time or the result of the call.
    pub(super) fn read(hit: &Value) -> Option<Self> {
        let full_name = text(&hit["full_name"]);
        Some(Self {
            from: text(&hit["from"])?,
            to: text(&hit["to"])?,
            port: hit["port"].as_u64().and_then(|port| port.try_into().ok()).unwrap_or(0),
            name: text(&hit["name"]).or_else(|| full_name.clone())?,
            full_name,
            at_ns: hit["at_ns"].as_u64()?,
            unfinished: hit["unfinished"] == true,
            reply: text(&hit["reply"]),
            got: Some(CallerResult::parse(hit["got"].as_str()?)),
            got_ns: hit["got_ns"].as_u64(),
            late_ns: hit["late_ns"].as_u64(),
            retry: CallRetry::read(&hit["retry"]),
            held_for: text(&hit["held_for"]),
        })
    }

    /// The most exact name of the call.
    pub fn exact_name(&self) -> &str {
        self.full_name.as_ref().unwrap_or(&self.name)
    }

    /// What the caller got, in words.
    pub fn result(&self) -> &str {
        self.got.as_ref().unwrap_or(&CallerResult::NoReply).as_str()
    }
}

impl CallHit<usize> {
    /// Replaces the positions of the nodes with their names.
    ///
    /// # Panics
    /// If a position is beyond `names`.
    pub fn named(self, names: &[String]) -> CallHit {
        CallHit {
            from: names[self.from].clone(),
            to: names[self.to].clone(),
            port: self.port,
            name: self.name,
            full_name: self.full_name,
            at_ns: self.at_ns,
            unfinished: self.unfinished,
            reply: self.reply,
            got: self.got,
            got_ns: self.got_ns,
            late_ns: self.late_ns,
            retry: self.retry.map(|retry| CallRetry::new(names[retry.to].clone(), retry.at_ns, retry.reply)),
            held_for: self.held_for,
        }
    }
}

impl<N> CallHit<N> {
    /// Records what the caller got, and when.
    pub fn set_result(&mut self, result: CallerResult, at_ns: u64) {
        self.got = Some(result);
        self.got_ns = Some(at_ns);
    }
}

impl<N> CallRetry<N> {
    /// An attempt at this server and time.
    pub fn new(to: N, at_ns: u64, reply: Option<String>) -> Self {
        Self { to, at_ns, reply }
    }
}

impl CallRetry {
    fn read(retry: &Value) -> Option<Self> {
        Some(Self::new(text(&retry["to"])?, retry["at_ns"].as_u64()?, text(&retry["reply"])))
    }
}

impl CallerResult {
    fn parse(text: &str) -> Self {
        let known = [Self::Reply, Self::Slices, Self::NoReply, Self::Killed];
        known.into_iter().find(|result| result.as_str() == text).unwrap_or_else(|| Self::Error(text.to_owned()))
    }

    /// The result as a history has it.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Reply => "the reply",
            Self::Slices => "the reply in slices",
            Self::NoReply => "no reply",
            Self::Killed => "SIGKILL",
            Self::Error(text) => text,
        }
    }
}

impl Serialize for CallerResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
