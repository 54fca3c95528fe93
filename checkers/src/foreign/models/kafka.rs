//! Imports histories of message logs, as in `jepsen.tests.kafka`, which Maelstrom uses too.
//!
//! ```text
//! :send [[:send "7" 99]], then [[:send "7" [12 99]]]          99 got offset 12 of log "7"
//! :poll [[:poll]], then [[:poll {"7" [[12 99] [13 4]]}]]
//! ```
//!
//! A poll names no offsets. It has to continue where the client's last poll ended, unless the client was assigned other
//! keys in between. In a test with subscriptions, the system may move any client at any time.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{Context, Model, Setup, pair, shape_error};
use crate::edn::{items, key_text};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;
use crate::op::Kind;

#[derive(Default)]
pub(super) struct Kafka {
    /// By client and key: the offset after the last one that it polled.
    next_offsets: BTreeMap<u32, Map<String, Value>>,
    has_subscriptions: bool,
}

/// The sends and polls of a value.
fn micro_ops(value: &Value) -> Option<&[Value]> {
    let is_micro_op = |item: &Value| item[0] == "poll" || item[0] == "send" && item.get(2).is_some();
    value.as_array().map(Vec::as_slice).filter(|micro_ops| micro_ops.iter().all(is_micro_op))
}

impl Kafka {
    /// Translates one send. `invoked` is `[:send key message]`, and `completed` is `[:send key [offset message]]`.
    fn translate_send(request: &Request, invoked: &Value, completed: &Value) -> Translation {
        let key = Value::String(key_text(&invoked[1]));
        let offset_and_message =
            pair(&completed[2]).filter(|(_, message)| *message == &invoked[2] || invoked == completed);
        let (offset, message) = offset_and_message.unwrap_or((&Value::Null, &invoked[2]));
        let fields = [("key", &key), ("msg", message)];
        // Jepsen's clients may not know the offset of a message that was acknowledged.
        if request.is_ok() && offset.is_null() {
            return Translation::of(&Request { outcome: Kind::Info, ..request.clone() }, "send", &fields, &[]);
        }
        Translation::of(request, "send", &fields, &[("offset", offset)])
    }

    /// Translates one poll, as a request for the offsets at which the client's previous poll ended.
    fn translate_poll(&mut self, request: &Request, completed: &Value) -> Translation {
        let next_offsets = self.next_offsets.entry(request.client).or_default();
        let nothing = Value::Object(Map::new());
        let messages =
            Some(&completed[1]).filter(|messages| messages.is_object() && request.is_ok()).unwrap_or(&nothing);

        let mut offsets = Map::new();
        for (key, pairs) in messages.as_object().into_iter().flatten() {
            offsets.extend(next_offsets.get(key).map(|from| (key.clone(), from.clone())));
            let last = pairs.as_array().and_then(|pairs| pairs.last()?[0].as_i64());
            next_offsets.extend(last.map(|last| (key.clone(), last.saturating_add(1).into())));
        }
        if self.has_subscriptions {
            next_offsets.clear();
        }
        Translation::of(request, "poll", &[("offsets", &Value::Object(offsets))], &[("msgs", messages)])
    }
}

impl Model for Kafka {
    fn scan(&mut self, request: &Request) -> bool {
        self.has_subscriptions |= request.f == "subscribe";
        let is_answered = |invoked: &[Value]| {
            micro_ops(&request.reply_value).is_some_and(|micro_ops| micro_ops.len() == invoked.len())
        };
        matches!(request.f.as_str(), "assign" | "subscribe")
            || micro_ops(&request.invoke_value)
                .is_some_and(|micro_ops| !micro_ops.is_empty() && (!request.is_ok() || is_answered(micro_ops)))
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        if self.has_subscriptions {
            setup.assume("a poll may begin anywhere, since clients subscribe");
        }
        setup.why_no_final_reads = context.is_unfinished.then(|| "the log ends before the final polls".to_owned());
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        if matches!(request.f.as_str(), "assign" | "subscribe") {
            let keys = Vec::from_iter(items(&request.invoke_value).into_iter().flatten().map(key_text));
            let next_offsets = self.next_offsets.entry(request.client).or_default();
            next_offsets.retain(|key, _| request.outcome == Kind::Fail || keys.contains(key));
            return Ok(Translation::skipped("that only moves a client"));
        }
        let invoked = micro_ops(&request.invoke_value)
            .ok_or_else(|| shape_error(request, "a list of sends and polls", &request.invoke_value))?;
        // Without its invocation, a poll that returns the message is a violation, as it is for Jepsen.
        if request.outcome == Kind::Fail {
            return Ok(Translation::skipped("that failed"));
        }

        let mut translation = Translation::default();
        for (at, invoked) in invoked.iter().enumerate() {
            let completed = &request.reply_value[at];
            let part = if invoked[0] == "send" {
                Self::translate_send(request, invoked, completed)
            } else {
                self.translate_poll(request, completed)
            };
            translation.invocation.extend(part.invocation);
            translation.completion.extend(part.completion);
        }
        Ok(translation)
    }
}
