//! The envelopes on a node's pipes: writing those for the node, and parsing those from it (node/PROTOCOL.md).

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use temblor_workloads::plan::{Ask, Plan};
use temblor_workloads::workloads;

use super::services;

/// The controller's name on the wire; clients are `c1`, `c2`, ...
pub(crate) const CONTROLLER: &str = "c0";

/// The hint for a node that seems silent, but is in the middle of a line.
pub(crate) const UNENDED: &str = "its stdout holds a line without a newline (end each message with one, and flush)";

/// The indications that temblor requests from nodes.
pub(crate) const OBSERVE: &[&str] = &[
    "broadcast",
    "deliver",
    "synced",
    "leader",
    "follows",
    "steps-down",
    "works",
    "term",
    "vote",
    "append",
    "truncate",
    "commit",
    "snapshot",
    "charged",
    "installed",
];

/// A line from a node.
#[derive(Debug, Deserialize)]
pub(crate) struct Envelope<'a> {
    /// The receiver: `c3`, `observer`, or a node.
    #[serde(borrow)]
    pub dest: Cow<'a, str>,
    /// The unparsed body.
    #[serde(borrow)]
    pub body: &'a RawValue,
}

/// The fields of a body that matter to the controller. Bodies for peers may have any form, so a field of the wrong type
/// counts as missing.
#[derive(Debug, Deserialize)]
pub(crate) struct Body<'a> {
    /// The body's type.
    #[serde(borrow, rename = "type")]
    pub kind: Cow<'a, str>,
    /// The `msg_id` of the request, in a reply.
    #[serde(default, deserialize_with = "if_it_fits")]
    pub in_reply_to: Option<u64>,
    /// The broadcast or delivered message.
    #[serde(default, deserialize_with = "if_it_fits")]
    pub message: Option<u64>,
    /// The position of a delivery, if the node has a delivery log.
    #[serde(default)]
    pub pos: Option<Value>,
    /// The term of a `leader` indication.
    #[serde(default, deserialize_with = "if_it_fits")]
    pub term: Option<u64>,
    /// The address for peers (`init_ok`).
    #[serde(default, borrow, deserialize_with = "if_it_fits")]
    pub listen: Option<Cow<'a, str>>,
    /// The accepted part of `observe` (`init_ok`).
    #[serde(default, deserialize_with = "if_it_fits")]
    pub observe: Option<Vec<String>>,
    /// An error's code.
    #[serde(default, deserialize_with = "if_it_fits")]
    pub code: Option<i64>,
    /// An error's text.
    #[serde(default, borrow, deserialize_with = "if_it_fits")]
    pub text: Option<Cow<'a, str>>,
}

fn if_it_fits<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let raw = <&RawValue>::deserialize(deserializer)?;
    Ok(serde_json::from_str(raw.get()).ok())
}

/// Parses a line from a node. The error says what is wrong with it.
pub(crate) fn read(line: &[u8]) -> Result<(Envelope<'_>, Body<'_>), String> {
    let envelope: Envelope<'_> = serde_json::from_slice(line).map_err(|error| format!("not an envelope: {error}"))?;
    let body = serde_json::from_str(envelope.body.get()).map_err(|error| format!("no body: {error}"))?;
    Ok((envelope, body))
}

/// Checks a line's `src`, if the plan is strict. It need not be the writer: a node may forward a client's request.
pub(crate) fn check_source(line: &[u8], plan: &Plan) -> Result<(), String> {
    #[derive(Deserialize)]
    struct Sent {
        src: String,
    }
    if !plan.surroundings.strict {
        return Ok(());
    }
    match serde_json::from_slice(line) {
        Ok(Sent { src }) if plan.nodes.contains(&src) || is_client_or_service(&src) => Ok(()),
        _ => Err("an envelope whose src is missing or unknown; use the node_id of init".to_owned()),
    }
}

/// Whether this name belongs to a client or a service.
pub(crate) fn is_client_or_service(name: &str) -> bool {
    name.strip_prefix('c').is_some_and(|number| number.parse::<u32>().is_ok()) || services::NAMES.contains(&name)
}

/// The body of `init`.
#[derive(Debug, Serialize)]
pub(crate) struct Init<'a> {
    /// Always `init`.
    pub r#type: &'static str,
    /// Always 1.
    pub msg_id: u64,
    /// The node's own name.
    pub node_id: &'a str,
    /// All nodes.
    pub node_ids: &'a [String],
    /// What Maelstrom does not send. Nodes written for it may refuse fields that they don't know.
    #[serde(flatten)]
    pub extensions: Option<Extensions<'a>>,
}

/// The extensions that `init` offers.
#[derive(Debug, Serialize)]
pub(crate) struct Extensions<'a> {
    /// The number of this incarnation.
    pub incarnation: u32,
    /// The seed of all random choices in this incarnation.
    pub seed: u64,
    /// The requested indications.
    pub observe: &'a [&'a str],
    /// The node's own address, and those of its peers.
    pub transport: Transport<'a>,
}

/// The offered transport: TCP through the proxies.
#[derive(Debug, Serialize)]
pub(crate) struct Transport<'a> {
    /// The address for peers; with port 0, the system chooses a port.
    pub listen: &'a str,
    /// The address of each peer.
    pub peers: BTreeMap<&'a str, String>,
    /// `http` if messages are HTTP requests and responses; by default, each message is a line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub framing: Option<&'static str>,
}

/// The message that gives a node its neighbours; `None` if clients don't broadcast, because then it needs none.
pub(crate) fn topology(plan: &Plan) -> Option<Value> {
    let is_due = workloads::of_plan(plan).asks == Ask::Broadcast;
    is_due.then(|| json!({ "type": "topology", "msg_id": 2, "topology": plan.topology.neighbours(&plan.nodes) }))
}

/// A line for a node.
pub(crate) fn line(src: &str, dest: &str, body: &impl Serialize) -> Vec<u8> {
    #[derive(Serialize)]
    struct Out<'a, B> {
        src: &'a str,
        dest: &'a str,
        body: &'a B,
    }
    let mut bytes = serde_json::to_vec(&Out { src, dest, body }).expect("envelopes are plain data");
    bytes.push(b'\n');
    bytes
}

/// Whether an error code is definite: the request had no effect (Maelstrom's table).
pub(crate) fn is_definite(code: i64) -> bool {
    matches!(code, 1 | 10 | 11 | 12 | 14 | 20 | 21 | 22 | 30)
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn a_reply_is_read_whatever_else_it_carries() {
        let line = br#"{"id":9,"src":"n1","dest":"c1","body":{"in_reply_to":5,"extra":[1],"type":"broadcast_ok"}}"#;
        let (envelope, body) = read(line).unwrap();
        assert_eq!((envelope.dest.as_ref(), body.kind.as_ref(), body.in_reply_to), ("c1", "broadcast_ok", Some(5)));
    }

    #[test]
    fn what_a_node_says_to_a_peer_has_any_form() {
        let line = br#"{"dest":"n2","body":{"type":"broadcast","message":[4,24],"term":"x","code":{},"text":1,"pos":"p","listen":2}}"#;
        let (_, body) = read(line).unwrap();
        assert_eq!((body.kind.as_ref(), body.message, body.term, body.code), ("broadcast", None, None, None));
    }

    #[test]
    fn what_is_no_envelope_is_refused_in_words() {
        for line in ["hello", "{}", "[1]", r#"{"dest":"c1","body":7}"#, r#"{"dest":"c1","body":{}}"#] {
            assert!(read(line.as_bytes()).is_err(), "{line}");
        }
    }
}
