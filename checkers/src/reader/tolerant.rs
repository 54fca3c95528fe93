//! Parses one line of a history with serde, when the reader's fast path does not recognize its layout. This path
//! accepts any JSON object that is an op, and explains what is wrong with any other line.
//!
//! As in Jepsen, an op belongs to a client or the nemesis; in addition, nodes report their own events. Frequent ops
//! become compact [`Event`]s, and the rest keep their JSON in `Event::Other`. The [`Context`] carries the header (the
//! nemesis's `run` op in the first line), and interns node names and message ids as numbers. If the user has defined
//! the requests, names such as `read` have no built-in meaning.
//!
//! `read` is the entry point. A line looks like this:
//!
//! ```text
//! {"index":7,"time":1500,"process":0,"type":"ok","f":"write","value":{"node":"n1","key":1,"value":3}}
//! ```

use std::num::NonZeroU32;

use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};
use serde_json::Value;

use super::{Context, first_line};
use crate::applied;
use crate::edn::{Dialect, Parser};
use crate::excerpt::{abridged, excerpt};
use crate::header::Header;
use crate::ledger::objects::{self, Needs};
use crate::ledger::registers::Access;
use crate::messaging;
use crate::op::{ERROR_CODE, Event, Kind, MAX_MESSAGE, NULL, Op, Other, Process, error_code};
use crate::text::quoted;

/// Maelstrom's error codes for a missing key and for a failed comparison.
const NO_SUCH_KEY: u32 = 20;
const MISMATCH: u32 = 22;

/// The keys of a line. Unknown ones are ignored.
#[derive(Deserialize)]
struct Line {
    index: Unsigned,
    time: Unsigned,
    process: ProcessKey,
    #[serde(rename = "type")]
    kind: KindKey,
    f: String,
    #[serde(default)]
    value: Value,
    #[serde(default)]
    error: Value,
}

/// A client's number or a name.
enum ProcessKey {
    Client(u32),
    Name(String),
}

/// A non-negative integer.
struct Unsigned(u64);

/// The type of an op.
struct KindKey(Kind);

impl Line {
    fn is_header(&self) -> bool {
        self.f == "run" && matches!(&self.process, ProcessKey::Name(name) if name == "nemesis")
    }
}

/// Reads a line, without its LF.
pub(super) fn read(line: &[u8], context: &mut Context) -> Result<Op, String> {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let text = as_json_text(line)?;
    let mut line: Line = serde_json::from_str(text).map_err(|error| malformed(&error, text))?;

    // Parse huge integers again with our own parser, which keeps them exact. `form(0)` reads one value at depth 0.
    if is_rounded(&line.value) && !line.is_header() {
        line.value = Parser::new(text.as_bytes(), Dialect::Json).form(0)?["value"].take();
    }

    // Reject a first line that looks like a header but is not labelled as one.
    if context.index == 0 && !line.is_header() {
        first_line::check_not_a_header(&line.value)?;
    }

    let (process, event) = match line.process {
        ProcessKey::Client(client) => {
            let event = parse_request(&line.f, line.value, context)?;
            let is_refused = line.kind.0 == Kind::Fail;
            (
                Process::Client(client),
                if is_refused { interpret_refusal(event, code_of(&line.error), context)? } else { event },
            )
        }
        ProcessKey::Name(name) if name == "nemesis" => {
            (Process::Nemesis, parse_nemesis_op(line.f, line.value, context)?)
        }
        ProcessKey::Name(name) => {
            let node = context.node(&name)?;
            (Process::Node(node), parse_node_event(line.f, line.value, context)?)
        }
    };
    Ok(Op { index: line.index.0, time: line.time.0, process, kind: line.kind.0, event })
}

/// Whether serde_json may have rounded an integer in this value.
fn is_rounded(value: &Value) -> bool {
    match value {
        Value::Number(number) => {
            number.is_f64() && number.as_f64().is_some_and(|number| number.abs() >= i64::MAX as f64)
        }
        Value::Array(items) => items.iter().any(is_rounded),
        Value::Object(fields) => fields.values().any(is_rounded),
        _ => false,
    }
}

/// Interprets a failed request. For a register, a missing key or a failed comparison says something about its value, so
/// the op is kept. Any other error only shows that the node was unavailable.
fn interpret_refusal(mut event: Event, code: Option<u32>, context: &mut Context) -> Result<Event, String> {
    // `Event::refused` handles compact events. The others keep the code in their value, since an `Op` has no error.
    let Event::Other(other) = &mut event else { return Ok(event.refused(code)) };
    if let (Some(code @ 1..), Some(value)) = (code, other.value.as_object_mut()) {
        value.insert(ERROR_CODE.to_owned(), code.into());
    }

    let Other { f, value } = &**other;
    if context.has_custom_requests || !is_register_op(f, value) {
        return Ok(event);
    }
    let Some(node) = value.get("node").and_then(Value::as_str) else { return Ok(event) };

    match (code, f.as_str()) {
        (Some(NO_SUCH_KEY), _) | (Some(MISMATCH) | None, "cas") => Ok(event),
        _ => Ok(Event::Unavailable { node: context.node(node)? }),
    }
}

fn is_register_op(f: &str, value: &Value) -> bool {
    // The operands are dummies, since only the function's name is tested.
    value.get("key").is_some() && Access::of(f, |_| Some(0)).is_some()
}

/// The code in an op's `error`, which is a name or `[name, text]`. 0 if it has no known code; `None` without an error.
fn code_of(error: &Value) -> Option<u32> {
    let first = error.get(0).unwrap_or(error);
    (!first.is_null()).then(|| first.as_str().and_then(error_code).unwrap_or(0))
}

/// The text of a line's error, or else its code.
pub(super) fn error_text(line: &[u8]) -> Option<String> {
    let error = serde_json::from_slice::<Line>(line).ok()?.error;
    let words = [&error[1], &error[0], &error].into_iter().filter_map(Value::as_str).find(|words| !words.is_empty());
    words.map(quoted)
}

/// The line as text, if it can be a JSON object.
fn as_json_text(line: &[u8]) -> Result<&str, String> {
    if line.starts_with(&[0xEF, 0xBB, 0xBF]) {
        return Err("found a byte order mark; save the history as UTF-8 without one".to_owned());
    }
    let text = std::str::from_utf8(line).map_err(|error| {
        let at = error.valid_up_to();
        format!("not UTF-8: byte 0x{:02x} in column {}: {}", line[at], at + 1, excerpt(line))
    })?;
    match text.trim_start_matches([' ', '\t', '\r']) {
        object if object.starts_with('{') => Ok(text),
        _ => Err(format!("not an op: every line must be a JSON object; found {}", excerpt(line))),
    }
}

fn malformed(error: &serde_json::Error, text: &str) -> String {
    let what = error.to_string();
    let what = what.rsplit_once(" at line ").map_or(what.as_str(), |(what, _)| what);
    format!("not an op: {} (column {}): {}", abridged(what), error.column(), excerpt(text.as_bytes()))
}

/// Parses the value of a client's op.
fn parse_request(f: &str, mut value: Value, context: &mut Context) -> Result<Event, String> {
    // If message ids are strings, replace those in a read's `messages` with their numbers.
    context.ids.number_all(&mut value, &mut context.names);
    match f {
        _ if context.has_custom_requests => Ok(other_event(f.to_owned(), value)),
        "broadcast" => parse_broadcast_request(&value, context),
        "charge" | "ledger" => parse_payment_op(f, value, context),
        _ if is_register_op(f, &value) => parse_register_op(f, value, context),
        _ => {
            if let Some(keys) = required_keys(f, context) {
                validate_request(f, keys, &value, context)?;
            }
            Ok(other_event(f.to_owned(), value))
        }
    }
}

/// The keys of which a request to a built-in object (a set, counter, log, lock and so on) needs one. Nothing is
/// required in a history without a header.
fn required_keys(f: &str, context: &Context) -> Option<&'static [&'static str]> {
    let header = context.header.as_ref()?;
    match objects::find(f)?.needs {
        Needs::OneOf(keys) => Some(keys),
        Needs::OneOfOrCustom(keys) => needs_later_objects(header).then_some(keys),
        // `No` only names a key that would make this a request to a register.
        Needs::Nothing | Needs::No(_) => None,
    }
}

fn parse_broadcast_request(value: &Value, context: &mut Context) -> Result<Event, String> {
    let node = value.get("node").and_then(Value::as_str);
    let node =
        node.ok_or_else(|| format!("a client's broadcast needs a node and a message; found {}", json_excerpt(value)))?;
    let message = context.ids.number(value.get("message"), "a client's broadcast", &mut context.names)?;
    Ok(Event::Request { node: context.node(node)?, message })
}

/// Whether a checked property needs the requests that were added to the format later (`Needs::OneOfOrCustom`), such as
/// `put`. Only then are those validated.
fn needs_later_objects(header: &Header) -> bool {
    let mut judged = header.promises.keys().chain(header.require.iter().flatten());
    judged.any(|name| name.starts_with("watch-") || name == "no-lost-update")
}

/// An operation on a register. If key and values are numbers, as nearly always, no JSON is kept.
fn parse_register_op(f: &str, value: Value, context: &mut Context) -> Result<Event, String> {
    let name = value.get("node").and_then(Value::as_str);
    let name = name.ok_or_else(|| format!("a client's {f} needs a node; found {}", json_excerpt(&value)))?;
    let node = context.node(name)?;

    // `Access::of` asks for each operand that `f` needs, and stops at the first missing one.
    let mut missing_operand = "";
    let access = Access::of(f, |name| {
        missing_operand = name;
        value.get(name).map(|_| 0)
    });
    if access.is_none() {
        return Err(format!("a client's {f} of a key needs {missing_operand}; found {}", json_excerpt(&value)));
    }

    let event = match (f, u32_in(&value, "key")) {
        ("read", Some(key)) => register_value(&value, "value").map(|value| Event::Read { node, key, value }),
        ("write", Some(key)) => register_value(&value, "value").map(|value| Event::Write { node, key, value }),
        ("cas", Some(key)) => register_value(&value, "from")
            .zip(register_value(&value, "to"))
            .map(|(from, to)| Event::Cas { node, key, from, to }),
        _ => None,
    };
    Ok(event.unwrap_or_else(|| other_event(f.to_owned(), value)))
}

/// A field as the number that a compact event holds, if it fits. A missing field is null.
fn register_value(value: &Value, field: &str) -> Option<u64> {
    match value.get(field) {
        None | Some(Value::Null) => Some(NULL),
        Some(other) => other.as_u64().filter(|number| *number <= MAX_MESSAGE),
    }
}

/// Checks that a client's op names a node, and has one of the keys in `needs`. Their values are not checked, because
/// they may come from a faulty node's reply.
fn validate_request(f: &str, needs: &[&str], value: &Value, context: &mut Context) -> Result<(), String> {
    if let Some(node) = value.get("node").and_then(Value::as_str)
        && needs.iter().any(|key| value.get(key).is_some())
    {
        return context.node(node).map(drop);
    }

    let more = if needs == ["node"] { String::new() } else { format!(" and {}", needs.join(" or ")) };
    Err(format!("a client's {f} needs a node{more}; found {}", json_excerpt(value)))
}

/// A client's charge, or its read of the ledger.
fn parse_payment_op(f: &str, value: Value, context: &mut Context) -> Result<Event, String> {
    let node = value.get("node").and_then(Value::as_str);
    let node = node.ok_or_else(|| format!("a client's {f} needs a node; found {}", json_excerpt(&value)))?;
    context.node(node)?;

    let is_text = |key: &str| value.get(key).is_some_and(Value::is_string);
    let is_number = |key: &str| value.get(key).is_some_and(Value::is_u64);
    if f == "charge" && !(is_text("card") && is_number("charge") && is_number("amount")) {
        return Err(format!("a charge needs a charge, a card and an amount; found {}", json_excerpt(&value)));
    }
    Ok(other_event(f.to_owned(), value))
}

/// Parses an event that a node reports. It may name a group, which is stored in the context.
fn parse_node_event(f: String, mut value: Value, context: &mut Context) -> Result<Event, String> {
    let mut has_group = false;
    if messaging::takes_group(&f) {
        // `session` marks a reconnection, but a node may use that name for an event of its own. So an invalid group is
        // ignored there, and is an error elsewhere.
        context.group =
            messaging::group_of(&value).or_else(|why| if f == messaging::SESSION { Ok(None) } else { Err(why) })?;
        has_group = context.group.is_some();
    }

    let mut message = |id, what| context.ids.number(id, what, &mut context.names);
    match f.as_str() {
        "broadcast" if has_group => Ok(Event::Broadcast(message(value.get("message"), "a node's broadcast")?)),
        "broadcast" => Ok(Event::Broadcast(message(Some(&value), "a node's broadcast")?)),
        _ if crate::logs::is_of_send(&f) => {
            let number = message(value.get("message"), "a send")?;
            value["message"] = number.into();
            Ok(other_event(f, value))
        }
        // The op names an index of a replicated log.
        _ if applied::has_index(&f, &value) => {
            applied::validate(&f, &value)?;
            if f == "deliver" && !value["message"].is_null() {
                value["message"] = context.ids.number(value.get("message"), "a delivery", &mut context.names)?.into();
            }
            Ok(other_event(f, value))
        }
        "deliver" if value.is_object() && value.get("pos").is_none() => {
            Ok(Event::Deliver { message: message(value.get("message"), "a delivery")?, pos: None })
        }
        "deliver" if value.is_object() => {
            let message = message(value.get("message"), "a delivery")?;
            let pos = u32_in(&value, "pos").and_then(NonZeroU32::new);
            let needed = "a delivery with a position needs pos, a whole number from 1 to 2^32 - 1";
            let pos = pos.ok_or_else(|| format!("{needed}; found {}", json_excerpt(&value)))?;
            Ok(Event::Deliver { message, pos: Some(pos) })
        }
        "deliver" => Ok(Event::Deliver { message: message(Some(&value), "a delivery")?, pos: None }),
        "start" => {
            // Once a start names a software version, the header alone no longer describes the nodes.
            context.has_changing_nodes |= value.get("version").is_some();
            let needed = "a start needs an incarnation, a whole number up to 2^32 - 1";
            let incarnation = u32_in(&value, "incarnation");
            let incarnation = incarnation.ok_or_else(|| format!("{needed}; found {}", json_excerpt(&value)))?;
            Ok(Event::Start { incarnation })
        }
        // `Event::Leader` needs a term of the whole system. A claim taken from a log line may have no term, and one
        // with a group has only that group's term.
        "leader" if value.as_object().is_some_and(|claim| claim.is_empty() || claim.contains_key("group")) => {
            Ok(other_event(f, value))
        }
        "leader" => {
            let term = value.get("term").and_then(Value::as_u64);
            let term =
                term.ok_or_else(|| format!("a leader needs a term, a whole number; found {}", json_excerpt(&value)))?;
            Ok(Event::Leader { term })
        }
        _ => Ok(other_event(f, value)),
    }
}

/// Parses an op of the nemesis. The context records the header, and whether the membership ever changes.
fn parse_nemesis_op(f: String, value: Value, context: &mut Context) -> Result<Event, String> {
    context.has_changing_nodes |= value["class"] == "membership";
    if f == "run" {
        if context.index > 0 {
            return Err("a second header: \"f\":\"run\" belongs in the first line only".to_owned());
        }
        context.set_header(first_line::header(&value)?)?;
    }
    Ok(other_event(f, value))
}

fn other_event(f: String, value: Value) -> Event {
    Event::Other(Box::new(Other { f, value }))
}

fn u32_in(value: &Value, key: &str) -> Option<u32> {
    value.get(key).and_then(Value::as_u64).and_then(|number| u32::try_from(number).ok())
}

fn json_excerpt(value: &Value) -> String {
    excerpt(value.to_string().as_bytes())
}

impl<'de> Deserialize<'de> for Unsigned {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_u64(UnsignedVisitor)
    }
}

struct UnsignedVisitor;

impl Visitor<'_> for UnsignedVisitor {
    type Value = Unsigned;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a whole number from 0 to 2^64 - 1")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Unsigned, E> {
        Ok(Unsigned(number))
    }
}

impl<'de> Deserialize<'de> for KindKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(KindVisitor)
    }
}

struct KindVisitor;

impl Visitor<'_> for KindVisitor {
    type Value = KindKey;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a type: \"invoke\", \"ok\", \"fail\" or \"info\"")
    }

    fn visit_str<E: de::Error>(self, word: &str) -> Result<KindKey, E> {
        let kind = match word {
            "invoke" => Kind::Invoke,
            "ok" => Kind::Ok,
            "fail" => Kind::Fail,
            "info" => Kind::Info,
            _ => return Err(E::invalid_value(de::Unexpected::Str(word), &self)),
        };
        Ok(KindKey(kind))
    }
}

impl<'de> Deserialize<'de> for ProcessKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ProcessVisitor)
    }
}

struct ProcessVisitor;

impl Visitor<'_> for ProcessVisitor {
    type Value = ProcessKey;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a process: a client's number, a node's name, or \"nemesis\"")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<ProcessKey, E> {
        let client = u32::try_from(number);
        client
            .map(ProcessKey::Client)
            .map_err(|_| E::custom(format!("a client's number up to 2^32 - 1 was expected, not {number}")))
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<ProcessKey, E> {
        Ok(ProcessKey::Name(name.to_owned()))
    }
}
