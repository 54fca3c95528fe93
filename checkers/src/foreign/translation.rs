//! The lines in temblor's format that stand for one foreign request.

use serde::Serialize;
use serde_json::Value;

use super::op::name;
use super::requests::Request;
use crate::op::Kind;

/// The node of all requests, since foreign histories name none.
pub const NODE: &str = "system";

/// The fields of a value, beside its node.
pub type Fields<'a> = &'a [(&'a str, &'a Value)];

/// An op without index and time.
pub struct Line {
    /// `None` for the nemesis.
    pub client: Option<u32>,
    /// The keys from `type` on, as JSON.
    pub text: Vec<u8>,
}

/// The lines of one request.
#[derive(Default)]
pub struct Translation {
    /// Those that take the place of its invocation.
    pub opening: Vec<Line>,
    /// Those that take the place of its completion.
    pub closing: Vec<Line>,
    /// Why it was skipped, as a phrase after its function. The model does not need it.
    pub skipped: Option<&'static str>,
}

/// Appends a text, and a value as JSON.
#[inline]
pub fn put(out: &mut Vec<u8>, text: &str, value: &impl Serialize) {
    out.extend_from_slice(text.as_bytes());
    serde_json::to_writer(out, value).expect("it is plain data");
}

impl Line {
    /// An op of a client.
    pub fn new(client: u32, kind: Kind, f: &str, node: &str, fields: Fields<'_>) -> Line {
        Line::of(client, kind, f, node, fields.iter().copied())
    }

    /// The same with any values.
    pub fn of<'a, T: Serialize + 'a>(
        client: u32,
        kind: Kind,
        f: &str,
        node: &str,
        fields: impl IntoIterator<Item = (&'a str, &'a T)>,
    ) -> Line {
        let mut text = Vec::with_capacity(160);
        for part in ["\"type\":\"", name(kind), "\",\"f\":\"", f, "\",\"value\":{\"node\":\"", node, "\""] {
            text.extend_from_slice(part.as_bytes());
        }
        for (name, value) in fields {
            text.extend_from_slice(b",\"");
            text.extend_from_slice(name.as_bytes());
            put(&mut text, "\":", value);
        }
        text.push(b'}');
        Line { client: Some(client), text }
    }

    /// A first part of a client's long reply.
    pub fn part(client: u32, fields: &Value) -> Line {
        let mut value = fields.clone();
        value["client"] = client.into();
        Line::of_nemesis(Kind::Info, "part", &value)
    }

    /// An op of the nemesis.
    pub fn of_nemesis(kind: Kind, f: &str, value: &Value) -> Line {
        let text = format!("\"type\":\"{}\",\"f\":{},\"value\":{value}", name(kind), Value::from(f));
        Line { client: None, text: text.into_bytes() }
    }
}

impl Translation {
    /// A request with these fields. If it is acknowledged, the fields of the `result` are added or replace others.
    pub fn of(request: &Request, f: &str, asked: Fields<'_>, result: Fields<'_>) -> Translation {
        Translation::at(NODE, request, f, asked, result)
    }

    /// The same, at another node.
    pub fn at(node: &str, request: &Request, f: &str, asked: Fields<'_>, result: Fields<'_>) -> Translation {
        let result = if request.is_ok() { result } else { &[] };
        let kept = asked.iter().filter(|(name, _)| result.iter().all(|(other, _)| other != name));
        Translation {
            opening: vec![Line::new(request.client, Kind::Invoke, f, node, asked)],
            closing: vec![Line::of(request.client, request.outcome, f, node, kept.chain(result).copied())],
            skipped: None,
        }
    }

    /// No lines, for this reason.
    pub fn skipped(why: &'static str) -> Translation {
        Translation { skipped: Some(why), ..Translation::default() }
    }
}
