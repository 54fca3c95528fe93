//! Parses and validates the JSON messages of nodes: replies to clients, and [`Indication`]s. `raw` is always the text
//! of a message's body, and `body` its common fields.
//!
//! A history must not contain anything that the checker can't parse, or anything that a node wrote in the harness's
//! name: by reporting its own `start`, a node could hide a duplicate. Refused lines are recorded as invalid.
//!
//! An indication looks like `{"type":"deliver","message":17,"pos":3}`, where the optional `pos` counts the node's
//! deliveries. A node with a replicated log may instead give the `index` of an entry, a snapshot or a state hash.

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use temblor_checkers::applied;
use temblor_checkers::messaging;
use temblor_checkers::op::MAX_MESSAGE;

use super::envelope::{Body, OBSERVE};
use crate::host::info;

/// The longest indication to record, in bytes, because lines of a history have a maximum length.
const LENGTH_MAX: usize = 64 << 10;
/// The deepest value to record, because JSON parsers have a limit, and a line of a history adds to the depth.
const DEPTH_MAX: usize = 100;
/// The highest position in a delivery log.
const POSITION_MAX: u64 = u32::MAX as u64;
/// The longest excerpt of an invalid line, in bytes.
const EXCERPT_MAX: usize = 200;
/// The events of a node that only the harness may report.
const RESERVED: &[&str] = &[
    "start",
    "exit",
    "nonsense",
    "silent",
    "flood",
    "breach",
    "forbidden-line",
    "dead-thread",
    "process-exit",
    "process-start",
];

/// A message from a node to the harness or a client.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeOutput {
    /// An event.
    Indication(Indication),
    /// A reply to a client.
    Answer(Answer),
    /// An invalid line.
    Nonsense {
        /// An excerpt of the line.
        line: String,
        /// What is wrong with it.
        why: String,
    },
}

/// A reply to a client.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The client.
    pub client: u32,
    /// The request's number.
    pub in_reply_to: u64,
    /// The content of the reply.
    pub reply: Reply,
}

/// The content of a reply.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Success without a value.
    Done,
    /// A reply of this type, with its body. Whether the type fits the request is checked later. An error with a
    /// `served_by` field has this form too, so that the history can record which node served it.
    Told(String, Value),
    /// An error, with Maelstrom's code and a text.
    Refused(i64, String),
}

impl Reply {
    /// The reply with this type and body, which may be an error.
    pub(super) fn of(kind: String, body: Value) -> Self {
        match kind.as_str() {
            "error" => {
                Self::Refused(body["code"].as_i64().unwrap_or(0), body["text"].as_str().unwrap_or("").to_owned())
            }
            _ => Self::Told(kind, body),
        }
    }
}

/// An event that a node reports about itself, such as a delivery.
#[derive(Clone, Debug, PartialEq)]
pub enum Indication {
    /// The node accepted a message for broadcast.
    Broadcast(u64),
    /// The node delivered a message, at this position if it has a delivery log.
    Deliver(u64, Option<u64>),
    /// The node claims to lead this term.
    Leader(u64),
    /// Anything else: its name, and its value.
    Other(String, Value),
}

/// Parses an indication.
///
/// # Errors
/// The reason why the indication can't be in a history.
pub(crate) fn indication(raw: &RawValue, body: &Body<'_>) -> Result<Indication, String> {
    if raw.get().len() > LENGTH_MAX {
        return Err("the indication is too long".to_owned());
    }
    if let Some(value) = with_index(raw, body)? {
        return Ok(Indication::Other(body.kind.to_string(), value));
    }

    // A broadcast or delivery may name a group, such as a topic. Only then is the whole body parsed.
    let plain = without_group(raw, body)?;
    if !matches!(plain, Indication::Broadcast(_) | Indication::Deliver(..)) || !raw.get().contains("\"group\"") {
        return Ok(plain);
    }
    let Some(group) = messaging::group_of(&indication_value(&body.kind, raw)?)? else { return Ok(plain) };
    let value = match plain {
        Indication::Broadcast(message) | Indication::Deliver(message, None) => {
            json!({ "message": message, "group": group })
        }
        Indication::Deliver(message, Some(pos)) => json!({ "message": message, "pos": pos, "group": group }),
        other => return Ok(other),
    };
    Ok(Indication::Other(body.kind.to_string(), value))
}

/// Parses an indication that is not about a log index. Ignores the `group` of a broadcast or delivery.
fn without_group(raw: &RawValue, body: &Body<'_>) -> Result<Indication, String> {
    match body.kind.as_ref() {
        "broadcast" => Ok(Indication::Broadcast(checked_number("broadcast", "message", body.message)?)),
        "deliver" => {
            let message = checked_number("deliver", "message", body.message)?;
            let Some(pos) = &body.pos else { return Ok(Indication::Deliver(message, None)) };
            match pos.as_u64() {
                Some(pos @ 1..=POSITION_MAX) => Ok(Indication::Deliver(message, Some(pos))),
                _ => Err(format!("deliver with pos {pos}; positions are whole numbers from 1 to 2^32 - 1")),
            }
        }
        // A leader under a lease may have no term.
        "leader" if body.term.is_none() => {
            let group = messaging::group_of(&indication_value("leader", raw)?)?;
            Ok(Indication::Other("leader".to_owned(), group.map_or(json!({}), |group| json!({ "group": group }))))
        }
        "leader" => {
            let term = checked_number("leader", "term", body.term)?;
            let claim = indication_value("leader", raw)?;
            let has_group = claim["group"].is_string() || claim["group"].is_u64();
            Ok(if has_group { Indication::Other("leader".to_owned(), claim) } else { Indication::Leader(term) })
        }
        kind if RESERVED.contains(&kind) => Err(format!("{kind}, which only temblor may report")),
        kind => Ok(Indication::Other(kind.to_owned(), indication_value(kind, raw)?)),
    }
}

/// Parses a delivery, an installed snapshot (`INSTALLED`) or a state hash (`STATE`) that gives an index of a replicated
/// log, and returns its value for the history. Returns `None` for any other indication.
fn with_index(raw: &RawValue, body: &Body<'_>) -> Result<Option<Value>, String> {
    let kind = body.kind.as_ref();
    // `pos` takes precedence over `index`. Searching the text first avoids parsing most bodies.
    if body.pos.is_some()
        || !["deliver", applied::INSTALLED, applied::STATE].contains(&kind)
        || !raw.get().contains("\"index\"")
    {
        return Ok(None);
    }

    let value: Value = serde_json::from_str(raw.get()).map_err(|error| format!("no body: {error}"))?;
    if !applied::has_index(kind, &value) {
        return Ok(None);
    }
    if !value["message"].is_null() {
        // The second argument only words the error: "deliver without a whole number as its message".
        checked_number(kind, "a whole number as its message", body.message)?;
    }
    applied_value(kind, &value).map(Some)
}

/// Checks a report about a log index, and returns its value for the history. Long contents are replaced by digests,
/// which still compare correctly.
pub(super) fn applied_value(kind: &str, report: &Value) -> Result<Value, String> {
    applied::validate(kind, report)?;

    let mut value = Map::new();
    for key in ["message", "entry", "index", "state"].into_iter().filter(|key| !report[key].is_null()) {
        let mut field = report[key].clone();
        field.sort_all_objects();
        let text = field.to_string();
        if key != "message" && (text.len() > EXCERPT_MAX || !is_shallow(report)) {
            field = format!("{}...{}", excerpt(text.as_bytes()), info::hash(text.as_bytes())).into();
        }
        value.insert(key.to_owned(), field);
    }
    if let Some(group) = messaging::group_of(report)? {
        value.insert("group".to_owned(), group.into());
    }
    Ok(value.into())
}

/// Parses a reply to a client.
pub(crate) fn answer(client: u32, raw: &RawValue, body: &Body<'_>) -> Answer {
    let reply = match body.kind.as_ref() {
        "error" if !raw.get().contains("\"served_by\"") => {
            Reply::Refused(body.code.unwrap_or(0), body.text.as_deref().unwrap_or_default().to_owned())
        }

        // These replies are frequent and usually empty, and are then not parsed. A user-defined request may have the
        // same name and return more.
        kind @ ("broadcast_ok" | "charge_ok") if has_only_envelope(raw) => Reply::Told(kind.to_owned(), Value::Null),
        kind => Reply::Told(kind.to_owned(), reply_body(kind, raw)),
    };
    Answer { client, in_reply_to: body.in_reply_to.unwrap_or(0), reply }
}

/// Whether a reply has no more fields than `type`, `in_reply_to` and perhaps `msg_id`, judging by its colons.
fn has_only_envelope(raw: &RawValue) -> bool {
    let colons = raw.get().bytes().filter(|byte| *byte == b':').count();
    let envelope_fields = if raw.get().contains("\"msg_id\":") { 3 } else { 2 };
    colons <= envelope_fields
}

/// Parses the body of a reply. Numbers are normalized, except in echoes and generated ids.
fn reply_body(kind: &str, raw: &RawValue) -> Value {
    let mut body: Value = serde_json::from_str(raw.get()).unwrap_or_default();
    match kind {
        "echo_ok" => {}
        "generate_ok" => {
            if let Some(id) = body.get_mut("id")
                && id.is_f64()
            {
                *id = exact_id(raw).into();
            }
        }
        _ => make_whole(&mut body),
    }
    body
}

/// An id as its node wrote it: numbers with more than 64 bits would be rounded, and different ids look the same.
fn exact_id(raw: &RawValue) -> Option<String> {
    #[derive(Deserialize)]
    struct Generated<'a> {
        #[serde(borrow)]
        id: &'a RawValue,
    }
    serde_json::from_str::<Generated<'_>>(raw.get()).ok().map(|generated| generated.id.get().to_owned())
}

/// Turns 17.0 into 17, because some languages have only one type of number.
fn make_whole(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(make_whole),
        Value::Object(entries) => entries.values_mut().for_each(make_whole),
        Value::Number(number) if number.is_f64() => {
            let text = number.to_string();
            if let Some(Ok(whole)) = text.strip_suffix(".0").map(str::parse::<i64>) {
                *value = whole.into();
            }
        }
        _ => {}
    }
}

/// An invalid line: an excerpt, and what is wrong with it.
pub(crate) fn nonsense(line: &[u8], why: String) -> NodeOutput {
    NodeOutput::Nonsense { line: excerpt(line), why }
}

/// An excerpt of a line, for a message.
pub(crate) fn excerpt(line: &[u8]) -> String {
    String::from_utf8_lossy(&line[..line.len().min(EXCERPT_MAX)]).into_owned()
}

/// Whether a value is not nested too deeply for a history.
pub(crate) fn is_shallow(value: &Value) -> bool {
    fn fits(value: &Value, left: usize) -> bool {
        match value {
            Value::Array(items) => left > 0 && items.iter().all(|item| fits(item, left - 1)),
            Value::Object(entries) => left > 0 && entries.values().all(|entry| fits(entry, left - 1)),
            _ => true,
        }
    }
    fits(value, DEPTH_MAX)
}

/// Checks that the field `key` of an indication is present, and small enough for a double to hold exactly.
fn checked_number(kind: &str, key: &str, number: Option<u64>) -> Result<u64, String> {
    match number {
        Some(number) if number <= MAX_MESSAGE => Ok(number),
        Some(number) => Err(format!("{kind} with {key} {number}; the largest number is 2^53 - 1")),
        None => Err(format!("{kind} without {key}")),
    }
}

/// An indication's value: its body without `type`, which becomes the op's `f`.
fn indication_value(kind: &str, raw: &RawValue) -> Result<Value, String> {
    let mut value: Value = serde_json::from_str(raw.get()).map_err(|error| format!("no body: {error}"))?;
    let Some(body) = value.as_object_mut() else { return Err("the body is not an object".to_owned()) };
    body.shift_remove("type");

    // In the kinds of indication that temblor knows (`OBSERVE`), every unsigned integer must be in range. Other values
    // count as 0, and so pass.
    if OBSERVE.contains(&kind) {
        for (key, entry) in body.iter() {
            checked_number(kind, key, Some(entry.as_u64().unwrap_or_default()))?;
        }
    }
    if is_shallow(&value) { Ok(value) } else { Err(format!("{kind} with a value that is nested too deeply")) }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::{Indication, answer, indication};
    use crate::run::envelope::Body;

    fn read(body: &str) -> Result<Indication, String> {
        let raw: &RawValue = serde_json::from_str(body).unwrap();
        let body: Body<'_> = serde_json::from_str(body).unwrap();
        indication(raw, &body)
    }

    #[test]
    fn a_node_reports_what_it_did_and_nothing_in_the_harness_s_name() {
        assert_eq!(read(r#"{"type":"deliver","message":17,"pos":3}"#), Ok(Indication::Deliver(17, Some(3))));
        std::assert_matches!(read(r#"{"type":"own-idea","n":1}"#), Ok(Indication::Other(name, _)) if name == "own-idea");
        for name in ["start", "exit", "nonsense", "silent", "flood", "breach"] {
            let refused = read(&format!(r#"{{"type":"{name}","incarnation":2}}"#));
            assert_eq!(refused, Err(format!("{name}, which only temblor may report")));
        }
    }

    #[test]
    fn large_ids_stay_different() {
        let id = |number: u128| {
            let raw = format!(r#"{{"type":"generate_ok","id":{number},"in_reply_to":1}}"#);
            let raw: &RawValue = serde_json::from_str(&raw).unwrap();
            answer(1, raw, &serde_json::from_str(raw.get()).unwrap()).reply
        };
        assert_ne!(id(1 << 64), id((1 << 64) + 1));
    }

    #[test]
    fn what_no_judge_could_read_is_refused() {
        for body in [
            r#"{"type":"deliver","message":18446744073709551615}"#,
            r#"{"type":"deliver","message":1,"pos":0}"#,
            r#"{"type":"deliver","message":1,"pos":"3"}"#,
            r#"{"type":"deliver","message":1,"pos":4294967296}"#,
            r#"{"type":"broadcast"}"#,
            r#"{"type":"deliver","message":1,"index":-1}"#,
            r#"{"type":"deliver","message":"x","index":1}"#,
            r#"{"type":"state-hash","index":1}"#,
            r#"{"type":"leader","term":18446744073709551615}"#,
            r#"{"type":"commit","index":18446744073709551615}"#,
        ] {
            assert!(read(body).is_err(), "{body}");
        }
        let deep = format!(r#"{{"type":"x","value":{}{}}}"#, "[".repeat(120), "]".repeat(120));
        assert!(read(&deep).is_err());
    }
}
