//! The remote calls that a recording has observed.

use serde::{Deserialize, Serialize};

use super::Step;
use crate::faults::Call;

/// The prefix of a step's name if it is a remote call.
const PREFIX: &str = "call:";

/// A kind of remote call, as a step of a recording. Calls of one kind have the same roles, name and shape of payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RemoteCall {
    /// The roles of the caller and of the server.
    pub roles: (String, String),
    /// The server's port.
    pub port: u16,
    /// The type of the latest request to an adapter.
    pub during: Option<String>,
    /// The call's name, such as an HTTP method and path.
    pub name: String,
    /// Whether `name` is the full name, and not a pattern.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact: bool,
    /// The hash of the payload's shape.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// Whether the call is signed for S3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_to_s3: bool,
}

/// One call of a kind that a [`RemoteCall`] describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Occurrence {
    /// The call's position among those of its kind, from 1.
    pub nth: u32,
    /// The call's position among those with its name, whatever their payload.
    pub position: u32,
    /// The call's position among those that [`RemoteCall::loose_name`] matches.
    pub loose_position: u32,
    /// What the call may do to the server's data.
    pub access: Access,
    /// A hash that is the same for calls that probably run the same code.
    pub context: u32,
    /// Whether the server had no other client at the time.
    pub is_alone: bool,
}

/// What a call may do to the server's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// The call changes nothing.
    Reads,
    /// The call writes within a transaction, which a later call commits.
    Stages,
    /// The call may write.
    #[default]
    Writes,
}

impl RemoteCall {
    /// The separator between the caller's and the server's role in an item's situation.
    pub const ARROW: &str = " -> ";

    /// The name of this kind of call as a step.
    pub fn event(&self) -> String {
        format!("{PREFIX}{}", serde_json::json!(self))
    }

    /// For HTTP/1.1, a pattern that matches the call whatever the segments of its path are: `POST /*/*`. A random
    /// segment may look like a word.
    pub fn loose_name(&self) -> Option<String> {
        let (method, rest) = self.name.split(" (").next()?.split_once(' ').filter(|_| self.is_http1())?;
        let (path, rest) = rest.split_at(rest.find(['?', ' ']).unwrap_or(rest.len()));
        Some(format!("{method} {}{rest}", "/*".repeat(path.matches('/').count())))
    }

    /// The step that consists of these occurrences.
    pub fn step(&self, calls: Vec<Occurrence>) -> Step {
        Step { event: self.event(), times: calls.last().map_or(0, |last| last.nth), calls }
    }

    pub(super) fn of(step: &Step) -> Option<Self> {
        serde_json::from_str(step.event.strip_prefix(PREFIX)?).ok()
    }

    /// Aims `fault` at the `nth` call of this kind.
    pub(super) fn aim(&self, fault: &Call, nth: u32) -> Call {
        let Self { port, during, name, exact, payload, .. } = self.clone();
        Call { name: Some(name), exact, payload, port: Some(port), during, nth, ..fault.clone() }
    }

    /// Whether the call uses HTTP/1, so that a fault can make up a status for it.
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
