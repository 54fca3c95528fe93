//! Parses the lines with which a node answers an input under the virtual clock. Frames in the exact form that temblor's
//! own nodes write take a fast path, and all other lines go through a JSON parser. Bodies for peers are not parsed.

use serde_json::Value;

use crate::run::envelope::{self, Body, CONTROLLER, Envelope};
use crate::run::node_output::{self, NodeOutput};
use crate::run::services;

/// The meaning of a line.
pub(super) enum AnswerLine<'a> {
    /// The answer ends here.
    Idle {
        /// The number of the input.
        input: u64,
        /// When the node wants to be woken, in ns.
        wake: Option<u64>,
    },
    /// A frame for a peer.
    Frame {
        /// The peer's position.
        to: usize,
        /// The frame key.
        key: String,
        /// The body's JSON.
        body: &'a [u8],
    },
    /// A message for a client or an observer, or an invalid line.
    NodeOutput(NodeOutput),
    /// A request to the service with this name.
    Call(&'static str, Value),
    /// A reply to the controller.
    Init(InitReply),
    /// An invalid `idle`, with its problem.
    InvalidIdle(&'static str),
}

/// A node's reply to `init`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InitReply {
    /// The node accepts the virtual clock.
    Virtual {
        /// The kinds of events that the node will report.
        observe: Vec<String>,
    },
    /// The node uses the real clock.
    RealSystem,
    /// The node refused `init`, for this reason.
    Refused(String),
    /// The node replied with something else.
    Other,
}

/// Parses one line of a node; `names` has all nodes.
pub(super) fn read<'a>(line: &'a [u8], names: &[String]) -> AnswerLine<'a> {
    let line = line.trim_ascii();
    let invalid = |why: String| AnswerLine::NodeOutput(node_output::nonsense(line, why));
    if let Some((dest, key, body)) = parse_canonical_frame(line)
        && let Some(to) = names.iter().position(|name| name.as_bytes() == dest)
    {
        return match std::str::from_utf8(key) {
            Ok(key) => AnswerLine::Frame { to, key: key.to_owned(), body },
            Err(_) => invalid("a key that is not a string".to_owned()),
        };
    }
    match envelope::read(line) {
        Ok((envelope, body)) => classify(&envelope, &body, names, line).unwrap_or_else(invalid),
        Err(why) => invalid(why),
    }
}

/// Decides by its `dest` what a parsed line means.
fn classify<'a>(
    envelope: &Envelope<'a>,
    body: &Body<'_>,
    names: &[String],
    line: &'a [u8],
) -> Result<AnswerLine<'a>, String> {
    match envelope.dest.as_ref() {
        "observer" if body.kind == "idle" => Ok(idle(&serde_json::from_str(envelope.body.get()).unwrap_or_default())),
        "observer" => node_output::indication(envelope.body, body)
            .map(|indication| AnswerLine::NodeOutput(NodeOutput::Indication(indication))),
        CONTROLLER => Ok(AnswerLine::Init(parse_init_reply(envelope, body))),
        dest => {
            if let Some(to) = names.iter().position(|name| name == dest) {
                let raw = envelope.body.get().as_bytes();
                let key = key_of(line, raw);
                return Ok(AnswerLine::Frame { to, key, body: raw });
            }
            if let Some(service) = services::NAMES.iter().find(|name| **name == dest) {
                return Ok(AnswerLine::Call(service, serde_json::from_str(envelope.body.get()).unwrap_or_default()));
            }
            let client = dest.strip_prefix('c').and_then(|number| number.parse().ok());
            let client = client.ok_or_else(|| format!("an envelope for {dest}, which does not exist"))?;
            Ok(AnswerLine::NodeOutput(NodeOutput::Answer(node_output::answer(client, envelope.body, body))))
        }
    }
}

fn parse_init_reply(envelope: &Envelope<'_>, body: &Body<'_>) -> InitReply {
    #[derive(Default, serde::Deserialize)]
    struct Clocked {
        #[serde(default)]
        clock: Option<String>,
        #[serde(default)]
        observe: Vec<String>,
    }
    match body.kind.as_ref() {
        "init_ok" => {
            let clocked: Option<Clocked> = serde_json::from_str(envelope.body.get()).ok();
            let Clocked { clock, observe } = clocked.unwrap_or_default();
            match clock.as_deref() {
                Some("virtual") => InitReply::Virtual { observe },
                _ => InitReply::RealSystem,
            }
        }
        "error" => {
            let code = body.code.unwrap_or(0);
            let text = body.text.as_deref().unwrap_or("no text");
            InitReply::Refused(format!("refused init (code {code}: {text})"))
        }
        _ => InitReply::Other,
    }
}

/// Parses the body of `idle`. `wake` may be missing or `null`; any other value that is not a time is an error.
fn idle(body: &Value) -> AnswerLine<'static> {
    let Some(input) = body.get("input").and_then(Value::as_u64) else {
        return AnswerLine::InvalidIdle("idle without the number of its input");
    };
    match body.get("wake") {
        None | Some(Value::Null) => AnswerLine::Idle { input, wake: None },
        Some(wake) => match wake.as_u64() {
            Some(wake) => AnswerLine::Idle { input, wake: Some(wake) },
            None => AnswerLine::InvalidIdle("idle with a wake that is neither null nor whole nanoseconds"),
        },
    }
}

/// The parts of a line in the form that temblor's own nodes write:
/// `{"src":"n1","dest":"n2","key":"relay/17","body":{...}}`.
fn parse_canonical_frame(line: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (_, rest) = quoted(line.strip_prefix(br#"{"src":"#)?)?;
    let (dest, rest) = quoted(rest.strip_prefix(br#","dest":"#)?)?;
    let (key, rest) = quoted(rest.strip_prefix(br#","key":"#)?)?;
    let body = rest.strip_prefix(br#","body":"#)?.strip_suffix(b"}")?;
    Some((dest, key, body))
}

/// A quoted string without escapes, and the rest.
fn quoted(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b"\"")?;
    let end = memchr::memchr2(b'"', b'\\', text)?;
    (text[end] == b'"').then(|| (&text[..end], &text[end + 1..]))
}

/// The envelope's key, or a hash of its body if there is none. As in the proxy, a key that needs escapes counts as
/// none, because it is written into envelopes and the trace as it is.
fn key_of(line: &[u8], body: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Keyed {
        #[serde(default)]
        key: Option<String>,
    }
    let keyed: Option<Keyed> = serde_json::from_slice(line).ok();
    match keyed.and_then(|keyed| keyed.key) {
        Some(key) if !key.contains(|c| c < ' ' || c == '"' || c == '\\') => key,
        _ => format!("{:016x}", temblor_workloads::chance::of_bytes(body)),
    }
}

#[cfg(test)]
mod tests {
    use super::key_of;

    #[test]
    fn a_key_that_needs_escapes_is_replaced_by_the_hash() {
        assert_eq!(key_of(br#"{"key":"relay\/1"}"#, b"1"), "relay/1");
        for line in [r#"{"key":"a\"b"}"#, r#"{"key":"a\\b"}"#, r#"{"key":"a\nb"}"#] {
            assert_eq!(key_of(line.as_bytes(), b"1"), key_of(b"{}", b"1"), "{line}");
        }
    }
}
