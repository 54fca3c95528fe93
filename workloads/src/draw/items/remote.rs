//! Remote calls, as a recording has them.

use serde::{Deserialize, Serialize};

use super::Step;
use crate::faults::Call;

/// What the names of their steps begin with.
const PREFIX: &str = "call:";

/// A kind of remote call, as a step of a recording.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteCall {
    /// The roles of the caller and of the server.
    pub roles: (String, String),
    /// The server's port.
    pub port: u16,
    /// The type of the latest request to an adapter.
    pub during: Option<String>,
    /// Its name.
    pub name: String,
    /// Whether that is its full name, and no pattern.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact: bool,
    /// The hash of the shape of its payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// Whether it is signed for S3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_to_s3: bool,
}

/// One call of such a kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Occurrence {
    /// Its position among the calls of its kind, from 1.
    pub nth: u32,
    /// The same among all calls with its name, whatever their payload.
    pub position: u32,
    /// The same among those that [`RemoteCall::loose_name`] matches.
    pub loose_position: u32,
    /// What it may do.
    pub access: Access,
    /// A hash that is the same for calls that probably run the same code.
    pub context: u32,
    /// Whether its server has no other client at the same time.
    pub is_alone: bool,
}

/// What a call may do to the server's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Access {
    /// Nothing.
    Reads,
    /// It writes within a transaction, which a later call commits.
    Stages,
    /// It may write.
    #[default]
    Writes,
}

impl RemoteCall {
    /// What stands between the roles in the situation of its items.
    pub const ARROW: &str = " -> ";

    /// Its name as a step.
    pub fn event(&self) -> String {
        format!("{PREFIX}{}", serde_json::json!(self))
    }

    /// For HTTP/1.1, a pattern that matches it whatever the parts of its path are: `POST /*/*`. A random part may look like a word.
    pub fn loose_name(&self) -> Option<String> {
        let (method, rest) = self.name.split(" (").next()?.split_once(' ').filter(|_| self.is_http1())?;
        let (path, rest) = rest.split_at(rest.find(['?', ' ']).unwrap_or(rest.len()));
        Some(format!("{method} {}{rest}", "/*".repeat(path.matches('/').count())))
    }

    /// The step with these calls of it.
    pub fn step(&self, calls: Vec<Occurrence>) -> Step {
        Step { event: self.event(), times: calls.last().map_or(0, |last| last.nth), calls }
    }

    pub(super) fn of(step: &Step) -> Option<Self> {
        serde_json::from_str(step.event.strip_prefix(PREFIX)?).ok()
    }

    /// This fault at one of its calls.
    pub(super) fn aim(&self, fault: &Call, nth: u32) -> Call {
        let Self { port, during, name, exact, payload, .. } = self.clone();
        Call { name: Some(name), exact, payload, port: Some(port), during, nth, ..fault.clone() }
    }

    /// Whether it can get a status.
    pub(super) fn is_http1(&self) -> bool {
        self.name.contains(" /") && !self.name.starts_with("HTTP/2 ")
    }

    pub(super) fn is_conditional(&self) -> bool {
        self.name.contains(" if-")
    }

    pub(super) fn in_words(&self) -> String {
        let during = self.during.as_ref().map_or(String::new(), |request| format!(", during {request}"));
        format!("{}{}{}:{} {}{during}", self.roles.0, Self::ARROW, self.roles.1, self.port, self.name)
    }
}
