//! Replies to clients, with Maelstrom's error codes.

use serde::Serialize;

use crate::packet::Payload;

/// The outcome is unknown.
pub const TIMEOUT: u32 = 0;
/// The node does not support this type of request.
pub const NOT_SUPPORTED: u32 = 10;
/// A temporary refusal; the request had no effect.
pub const UNAVAILABLE: u32 = 11;
/// The request is malformed.
pub const MALFORMED: u32 = 12;
/// The key does not exist.
pub const NO_SUCH_KEY: u32 = 20;
/// The request's condition is not met.
pub(crate) const PRECONDITION_FAILED: u32 = 22;
/// The transaction conflicts with another one, and had no effect.
pub(crate) const CONFLICT: u32 = 30;

/// The result of a request.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Success without a value.
    Done,
    /// Success with a named value.
    Value(&'static str, Payload),
    /// A definite failure, or with [`TIMEOUT`] an unknown outcome.
    Refused(Refused),
}

/// Why a request failed, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// One of the codes above.
    pub code: u32,
    /// The reason in words.
    pub text: String,
}

impl Reply {
    /// A named value.
    pub fn value(name: &'static str, value: &impl Serialize) -> Self {
        Self::Value(name, Payload::encode(value))
    }

    /// An error with this code and text.
    pub fn refused(code: u32, text: impl Into<String>) -> Self {
        Self::Refused(Refused { code, text: text.into() })
    }
}
