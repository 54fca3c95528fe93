//! `call`: a fault of one remote call. What the server gets and what the caller gets are chosen separately.

use serde::{Deserialize, Serialize};

use super::{Link, Number};

/// The longest pattern, in bytes.
const NAME_MAX: usize = 1_000;

/// A fault that waits for one call on its links: `{"call":{"links":[["app1","db1"]],"name":"POST
/// /orders","caller":{"status":500}}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `links`")]
pub struct Call {
    /// The name of the call, in which `*` is any text. Absent: any call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether `name` is the call's full name, and no pattern.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact: bool,
    /// The hash of the shape of the call's payload, as a search has recorded it. Absent: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// The server's port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The type of the latest request to an adapter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub during: Option<String>,
    /// Which of the matching calls is hit, from 1.
    #[serde(default = "first")]
    pub nth: u32,
    /// When the server gets the call.
    #[serde(default)]
    pub server: Delivery,
    /// What the caller gets.
    #[serde(default)]
    pub caller: Response,
    /// What has to happen before the caller gets its response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// The links, each from the caller to the node that is called.
    pub links: Vec<Link>,
}

/// When the server gets a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    /// As usual.
    #[default]
    Now,
    /// Not at all.
    Never,
    /// After the call's retry was answered, or else when the fault is healed.
    Late,
}

/// What a caller gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    /// This HTTP status.
    Status(u16),
    /// The end of the connection.
    #[default]
    Close,
    /// A reset.
    Reset,
    /// Nothing, and a reset when the fault is healed.
    Silence,
    /// This many bytes of the reply, but never its last one, and then a close.
    Bytes(u64),
    /// The reply in many small packets.
    Slices,
    /// SIGKILL for the caller's node, and a restart.
    Kill,
    /// The true reply.
    Reply,
}

/// What a caller has to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hold {
    /// A write of another client.
    Write,
    /// This action.
    Action(String),
    /// The end of the fault.
    Lift,
}

impl Default for Call {
    fn default() -> Self {
        Self {
            name: None,
            exact: false,
            payload: None,
            port: None,
            during: None,
            nth: first(),
            server: Delivery::default(),
            caller: Response::default(),
            hold: None,
            links: Vec::new(),
        }
    }
}

impl Call {
    /// The name of the fault.
    pub const NAME: &str = "call";

    /// The combinations that generated faults use, with their names, the most promising first. A caller may take 429
    /// and 503 for a definite refusal, so they go only to calls that the server never gets. 502 and 504 only say that a
    /// gateway got no usable reply (RFC 9110, 15.6).
    pub(crate) const VARIANTS: [(&str, Delivery, Response); 15] = [
        ("done, but 500", Delivery::Now, Response::Status(500)),
        ("done, but closed", Delivery::Now, Response::Close),
        ("done, but reset", Delivery::Now, Response::Reset),
        ("done, but 504", Delivery::Now, Response::Status(504)),
        ("done, but 502", Delivery::Now, Response::Status(502)),
        ("late, and closed", Delivery::Late, Response::Close),
        ("reply cut at its end", Delivery::Now, Response::Bytes(u32::MAX as u64)),
        ("lost, and 503", Delivery::Never, Response::Status(503)),
        ("late, and 500", Delivery::Late, Response::Status(500)),
        ("lost, and closed", Delivery::Never, Response::Close),
        ("lost, and 429", Delivery::Never, Response::Status(429)),
        ("reply cut early", Delivery::Now, Response::Bytes(3)),
        ("reply in slices", Delivery::Now, Response::Slices),
        ("lost, and 500", Delivery::Never, Response::Status(500)),
        ("done, but silence", Delivery::Now, Response::Silence),
    ];

    /// Whether a call with this name probably changes nothing.
    pub fn only_reads(name: &str) -> bool {
        let reads = "GET HEAD OPTIONS SELECT SHOW BEGIN FIND PING INFO HELLO CLIENT MGET HGET HGETALL LRANGE SMEMBERS EXISTS SCAN";
        reads.split(' ').any(|read| name.split(' ').next() == Some(read))
    }

    /// Builds a fault on these links, with parameters from `choose`.
    pub(crate) fn generate(links: Vec<Link>, mut choose: impl FnMut(Number) -> u64) -> Self {
        // `Between` has the minimum, the maximum, and the value for a fault that must hit.
        let variant = choose(Number::Between(1, Self::VARIANTS.len() as u64, 2)) as usize;
        let (_, server, caller) = Self::VARIANTS[variant.saturating_sub(1) % Self::VARIANTS.len()];
        Self { server, caller, nth: choose(Number::Between(1, 12, 1)) as u32, links, ..Self::default() }
    }

    /// Validates the fault's parameters.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_hexadecimal = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let mistake = match self.caller {
            _ if self.nth == 0 => "nth must be at least 1",
            _ if self.name.as_ref().is_some_and(|name| name.is_empty() || name.len() > NAME_MAX) => {
                "the name must be 1 to 1000 bytes long"
            }
            _ if self.exact && self.name.is_none() => "`exact` needs a `name`",
            _ if self.payload.as_deref().is_some_and(|hash| hash.len() != 8 || !hash.bytes().all(is_hexadecimal)) => {
                "`payload` must be 8 lowercase hexadecimal digits"
            }
            Response::Status(..400 | 600..) => "the status must be an error code from 400 to 599",
            Response::Bytes(_) | Response::Slices | Response::Reply if self.server != Delivery::Now => {
                "the caller can get the reply only if `server` is \"now\""
            }
            Response::Reply if self.hold.is_none() => {
                "passing on the server's reply is not a fault unless you set `hold`"
            }
            _ => return Ok(()),
        };
        Err(mistake.to_owned())
    }

    /// Drops the hold, unless it is all that the fault does.
    pub(crate) fn simplify(&mut self) {
        self.hold.take_if(|_| self.caller != Response::Reply);
    }
}

fn first() -> u32 {
    1
}
