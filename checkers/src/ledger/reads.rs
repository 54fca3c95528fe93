//! Records the reads of a node's whole content, during the run and at the end.
//!
//! The last read of each node shows its final content. If the history has a `heal`, only reads that began after it
//! count.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answers::RecordedReply;
use super::bits::Bits;
use super::elements::Elements;
use super::messages::Id;
use super::requests::RecordedRequest;
use crate::op::{Kind, Node};
use crate::text::excerpt;

/// The largest integer that is exact in every JSON reader.
const MAX_EXACT_INTEGER: f64 = (1_u64 << 53) as f64;

/// The content of a node, as a client read it.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    /// The reply.
    pub answer: RecordedReply,
    /// The line of the request.
    pub asked: u64,
    /// The time of the request, ns.
    pub asked_ns: u64,
    /// What was read.
    pub found: ReadValue,
    /// Whether a later read of the node got no reply. Then this is not its final content.
    pub is_overtaken: bool,
}

/// What was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadValue {
    /// A list of elements.
    Elements(Vec<Id>),
    /// An integer.
    Number(i64),
    /// Something else, as JSON.
    Other(String),
}

impl ReadValue {
    /// The elements as a set; empty for anything else.
    pub(crate) fn elements(&self) -> Bits {
        let mut elements = Bits::default();
        if let Self::Elements(list) = self {
            for id in list {
                elements.insert(id.at());
            }
        }
        elements
    }
}

/// All reads of a history.
#[derive(Default)]
pub(crate) struct Reads {
    /// The last read of each node.
    pub last: BTreeMap<Node, Read>,
    /// The elements that clients added and read.
    pub elements: Elements,
    /// The line of the `heal`.
    healed: Option<u64>,
    /// By client: the first parts of the list that it is reading.
    parts: BTreeMap<u32, Vec<Id>>,
}

impl Reads {
    /// Records the heal. Earlier reads do not show the final content.
    pub(crate) fn healed(&mut self, at: u64) {
        if self.healed.is_none() {
            self.healed = Some(at);
            self.last.clear();
        }
    }

    /// Whether a read requested in this line shows the final content.
    pub(crate) fn is_final(&self, asked: u64) -> bool {
        self.healed.is_none_or(|healed| asked > healed)
    }

    /// Records a part of a node's content, after which more will follow.
    pub(crate) fn read_part(&mut self, client: u32, list: &[Value]) {
        let read = list.iter().filter_map(|value| self.elements.read(value));
        self.parts.entry(client).or_default().extend(read);
    }

    /// Records a client's read, or its reply.
    pub(crate) fn record(&mut self, request: &RecordedRequest, value: &Value) {
        let earlier_parts = self.parts.remove(&request.client);
        let asked = request.asked.index;
        match request.kind {
            Kind::Invoke => {}
            Kind::Ok => {
                let answer = RecordedReply { at: request.at, client: request.client, node: request.node };
                let found = self.parse_reply(value, earlier_parts.unwrap_or_default());
                if let ReadValue::Elements(list) = &found {
                    self.elements.answered(answer, request.asked.time, list);
                }
                if self.is_final(asked) {
                    self.last.insert(
                        request.node,
                        Read { answer, asked, asked_ns: request.asked.time, found, is_overtaken: false },
                    );
                }
            }
            Kind::Fail | Kind::Info => {
                if let Some(read) = self.last.get_mut(&request.node) {
                    read.is_overtaken |= read.answer.at.index < asked;
                }
            }
        }
    }

    /// Parses a reply, which has a list under `messages` or `value`, or else a counter's sum.
    fn parse_reply(&mut self, value: &Value, mut earlier_parts: Vec<Id>) -> ReadValue {
        self.elements.is_set |= value.get("value").is_some();
        let value = value.get("messages").or_else(|| value.get("value"));
        match value {
            Some(Value::Array(list)) => {
                earlier_parts.extend(list.iter().filter_map(|value| self.elements.read(value)));
                ReadValue::Elements(earlier_parts)
            }
            None => ReadValue::Elements(earlier_parts),
            Some(value) => as_integer(value).map_or_else(|| ReadValue::Other(excerpt(value)), ReadValue::Number),
        }
    }
}

/// The value as an integer, even if it is written like `3.0`.
pub(crate) fn as_integer(value: &Value) -> Option<i64> {
    let as_float = || value.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < MAX_EXACT_INTEGER);
    value.as_i64().or_else(|| as_float().map(|number| number as i64))
}
