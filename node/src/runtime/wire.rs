//! Envelopes: parses input and formats output (PROTOCOL.md).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::id::NodeId;
use crate::layer::Nanos;
use crate::reply::MALFORMED;

/// An envelope, its body unread.
#[derive(Debug, Deserialize)]
pub(super) struct Envelope<'a> {
    /// The sender.
    #[serde(borrow)]
    pub src: Cow<'a, str>,
    /// The name of the protocol step, between temblor's own nodes.
    #[serde(borrow, default)]
    pub key: Option<Cow<'a, str>>,
    /// The body.
    #[serde(borrow)]
    pub body: &'a RawValue,
    /// The virtual time of this input, in ns.
    #[serde(default)]
    pub now: Option<Nanos>,
    /// The number of this input, under a virtual clock.
    #[serde(default)]
    pub input: Option<u64>,
}

/// The parts of a body that all requests have.
#[derive(Debug, Deserialize)]
pub(super) struct Head<'a> {
    /// The type of the request.
    #[serde(borrow, rename = "type")]
    pub kind: Cow<'a, str>,
    /// The request's number.
    #[serde(default)]
    pub msg_id: Option<u64>,
}

/// The content of `init`.
#[derive(Debug, Deserialize)]
pub(super) struct Init {
    /// The request's number.
    #[serde(default)]
    pub msg_id: Option<u64>,
    /// This node.
    pub node_id: NodeId,
    /// All nodes.
    pub node_ids: Vec<NodeId>,
    /// Which incarnation this is.
    #[serde(default)]
    pub incarnation: Option<u32>,
    /// The seed of random choices.
    #[serde(default)]
    pub seed: Option<u64>,
    /// The offered indications.
    #[serde(default)]
    pub observe: Vec<String>,
    /// The offered transport.
    #[serde(default)]
    pub transport: Option<Transport>,
    /// The node's clock.
    #[serde(default)]
    pub clock: Clock,
    /// The requester.
    #[serde(skip)]
    pub asker: String,
    /// The virtual time and the number of this input; zeros in real time.
    #[serde(skip)]
    pub moment: VirtualInstant,
}

/// The clock of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Clock {
    /// Its machine's.
    #[default]
    Real,
    /// The time in each input.
    Virtual,
}

/// The time and number of an input under a virtual clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct VirtualInstant {
    /// The virtual time, in ns.
    pub now: Nanos,
    /// The number of the input in this incarnation, from 1.
    pub input: u64,
}

/// Peers over TCP.
#[derive(Debug, Deserialize)]
pub(super) struct Transport {
    /// Where to listen.
    pub listen: String,
    /// The address of each peer.
    pub peers: BTreeMap<NodeId, String>,
    /// The framing.
    #[serde(default)]
    pub framing: Framing,
}

/// The format of messages between peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Framing {
    /// A line.
    #[default]
    Lines,
    /// An HTTP/1.1 request or response.
    Http,
}

/// The reply to `init`: the accepted extensions.
#[derive(Debug, Serialize)]
pub(super) struct InitOk<'a> {
    /// `init_ok`.
    pub r#type: &'static str,
    /// The request's number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_reply_to: Option<u64>,
    /// The accepted indications.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    pub observe: &'a [String],
    /// The node's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// The clock, if it is not the machine's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<Clock>,
}

/// The end of the answer to an input, under a virtual clock.
#[derive(Debug, Serialize)]
pub(super) struct Idle {
    /// `idle`.
    pub r#type: &'static str,
    /// The input.
    pub input: u64,
    /// When the node wants to be woken, ns.
    pub wake: Option<Nanos>,
}

/// An error reply.
#[derive(Debug, Serialize)]
pub(super) struct ErrorReply<'a> {
    r#type: &'static str,
    in_reply_to: u64,
    code: u32,
    text: &'a str,
}

impl<'a> ErrorReply<'a> {
    /// Refuses the request with this number, with one of Maelstrom's codes and a text.
    pub(super) fn of(in_reply_to: u64, code: u32, text: &'a str) -> Self {
        Self { r#type: "error", in_reply_to, code, text }
    }
}

impl Envelope<'_> {
    /// The time of this input; `None` if it has none.
    pub(super) fn moment(&self) -> Option<VirtualInstant> {
        Some(VirtualInstant { now: self.now?, input: self.input? })
    }
}

/// Reads the first line.
pub(crate) fn read_init(line: &[u8]) -> Result<Init> {
    let envelope: Envelope<'_> = serde_json::from_slice(line).context("no envelope")?;
    let head: Head<'_> = serde_json::from_str(envelope.body.get()).context("a body without a type")?;
    if head.kind != "init" {
        bail!("{} came instead", head.kind);
    }
    let mut init: Init = serde_json::from_str(envelope.body.get()).context("not a valid init")?;
    check(&init)?;
    if init.clock == Clock::Virtual {
        init.moment = envelope.moment().context("a virtual clock, but init has no now and input")?;
    }
    init.asker = envelope.src.into_owned();
    Ok(init)
}

fn check(init: &Init) -> Result<()> {
    let distinct: BTreeSet<NodeId> = init.node_ids.iter().copied().collect();
    if distinct.len() < init.node_ids.len() {
        bail!("a node is named twice in node_ids");
    }
    if !distinct.contains(&init.node_id) {
        bail!("{} is not among the node_ids", init.node_id);
    }
    let Some(transport) = &init.transport else { return Ok(()) };
    match distinct.iter().find(|node| **node != init.node_id && !transport.peers.contains_key(node)) {
        Some(node) => bail!("transport has no address for {node}"),
        None => Ok(()),
    }
}

/// The reply to an invalid first line: an error for its sender, if that can be found.
pub(crate) fn refusal_of_init(line: &[u8], why: &str) -> Vec<u8> {
    #[derive(Deserialize)]
    struct Asked<'a> {
        msg_id: u64,
        #[serde(borrow, default)]
        node_id: Cow<'a, str>,
    }
    let Ok(envelope) = serde_json::from_slice::<Envelope<'_>>(line) else { return Vec::new() };
    let Ok(asked) = serde_json::from_str::<Asked<'_>>(envelope.body.get()) else { return Vec::new() };
    let (src, dest) = (quoted(&asked.node_id), quoted(&envelope.src));
    let body = body(&ErrorReply::of(asked.msg_id, MALFORMED, why));
    format!("{{\"src\":{src},\"dest\":{dest},\"body\":{body}}}\n").into_bytes()
}

/// Appends a line from this node; `body` and `key` are already JSON.
pub(super) fn write(out: &mut Vec<u8>, src: NodeId, dest: &str, key: Option<&str>, body: &str) {
    use std::io::Write as _;
    let written = match key {
        Some(key) => {
            writeln!(out, "{{\"src\":\"{src}\",\"dest\":{},\"key\":{},\"body\":{body}}}", quoted(dest), quoted(key))
        }
        None => writeln!(out, "{{\"src\":\"{src}\",\"dest\":{},\"body\":{body}}}", quoted(dest)),
    };
    written.expect("writing to memory does not fail");
}

/// A body from plain data.
pub(super) fn body(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("bodies are plain data")
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string is always JSON")
}
