//! Builds the lines in temblor's format that stand for one foreign request.

use serde::Serialize;
use serde_json::Value;

use super::op::name;
use super::requests::Request;
use crate::op::Kind;

/// The node of all requests, since foreign histories name none.
pub(crate) const DEFAULT_NODE: &str = "system";

/// The fields of a value, beside its node.
pub(super) type Fields<'a> = &'a [(&'a str, &'a Value)];

/// An op without index and time.
pub(super) struct Line {
    /// `None` for the nemesis.
    pub client: Option<u32>,
    /// The keys from `type` on, as JSON.
    pub text: Vec<u8>,
}

/// The lines of one request.
#[derive(Default)]
pub(super) struct Translation {
    /// The lines that replace the request's invocation.
    pub invocation: Vec<Line>,
    /// The lines that replace the request's completion.
    pub completion: Vec<Line>,
    /// Why the request was skipped, as a phrase that follows its function: a read "of nil". Only skips that can't
    /// change the verdict are reported here.
    pub skipped: Option<&'static str>,
}

/// Appends a text, and a value as JSON.
#[inline]
pub(crate) fn put(out: &mut Vec<u8>, text: &str, value: &impl Serialize) {
    out.extend_from_slice(text.as_bytes());
    serde_json::to_writer(out, value).expect("it is plain data");
}

impl Line {
    /// An op of a client.
    pub(super) fn new(client: u32, kind: Kind, f: &str, node: &str, fields: Fields<'_>) -> Line {
        Line::of(client, kind, f, node, fields.iter().copied())
    }

    /// An op of a client, whose fields may have any serializable type.
    pub(super) fn of<'a, T: Serialize + 'a>(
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
    pub(super) fn part(client: u32, fields: &Value) -> Line {
        let mut value = fields.clone();
        value["client"] = client.into();
        Line::of_nemesis(Kind::Info, "part", &value)
    }

    /// An op of the nemesis.
    pub(crate) fn of_nemesis(kind: Kind, f: &str, value: &Value) -> Line {
        let text = format!("\"type\":\"{}\",\"f\":{},\"value\":{value}", name(kind), Value::from(f));
        Line { client: None, text: text.into_bytes() }
    }
}

impl Translation {
    /// Translates a request at [`DEFAULT_NODE`], as function `f` with the fields `arguments`. If it is acknowledged,
    /// the fields of `result` are added to its completion, or replace others there.
    pub(super) fn of(request: &Request, f: &str, arguments: Fields<'_>, result: Fields<'_>) -> Translation {
        Translation::at(DEFAULT_NODE, request, f, arguments, result)
    }

    /// Like [`Translation::of`], but at the given node.
    pub(super) fn at(node: &str, request: &Request, f: &str, arguments: Fields<'_>, result: Fields<'_>) -> Translation {
        let result = if request.is_ok() { result } else { &[] };
        let unchanged = arguments.iter().filter(|(name, _)| result.iter().all(|(other, _)| other != name));
        Translation {
            invocation: vec![Line::new(request.client, Kind::Invoke, f, node, arguments)],
            completion: vec![Line::of(request.client, request.outcome, f, node, unchanged.chain(result).copied())],
            skipped: None,
        }
    }

    /// A translation without lines, for a request that is skipped.
    pub(crate) fn skipped(why: &'static str) -> Translation {
        Translation { skipped: Some(why), ..Translation::default() }
    }
}
