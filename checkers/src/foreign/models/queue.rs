//! Imports histories of queues, as Jepsen's `total-queue` checks them: `:enqueue 3`, `:dequeue 3`, and in the end
//! `:drain [4 5]`.

use serde_json::Value;

use super::{Context, Model, Setup, Structures, has_only_key, shape_error};
use crate::edn::items;
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::{DEFAULT_NODE, Line, Translation};
use crate::op::Kind;
use crate::reader::LINE_MAX;

#[derive(Default)]
pub(super) struct Queue {
    /// The structures of enqueued and dequeued elements. If they differ, the history is probably not of this model.
    structures: Structures,
}

/// Whether a request ended because the queue was empty. Jepsen records that as a failure.
fn found_nothing(request: &Request) -> bool {
    let is_empty = |value: &Value| {
        matches!(value.as_str().map(|value| value.trim_start_matches(':')), Some("empty" | "exhausted"))
    };
    request.outcome != Kind::Info && (is_empty(&request.reply_value) || is_empty(&request.error))
}

/// Translates a drain. If its elements would not fit into one line, they become one dequeue each.
fn drain(request: &Request) -> Result<Translation, String> {
    let line = |kind, f, fields: &[(&str, &Value)]| Line::new(request.client, kind, f, DEFAULT_NODE, fields);
    let (outcome, elements) = match items(&request.reply_value) {
        Some(elements) => (request.outcome, elements),
        None if found_nothing(request) => (Kind::Ok, &[][..]),
        None if !request.is_ok() || request.reply_value.is_null() => (request.outcome, &[][..]),
        None => return Err(shape_error(request, "a list of elements", &request.reply_value)),
    };

    let mut lines = vec![line(Kind::Invoke, "drain", &[]), line(outcome, "drain", &[("value", &elements.into())])];

    // If the reply is too long, the drain returns nothing, and a dequeue for each element comes before it.
    if lines[1].text.len() > LINE_MAX / 2 {
        lines[1] = line(outcome, "drain", &[("value", &Value::Array(Vec::new()))]);
        let dequeue = |element| [line(Kind::Invoke, "dequeue", &[]), line(Kind::Ok, "dequeue", &[("value", element)])];
        lines.splice(..0, elements.iter().flat_map(dequeue));
    }
    let completion = lines.split_off(1);
    Ok(Translation { invocation: lines, completion, skipped: None })
}

impl Model for Queue {
    fn scan(&mut self, request: &Request) -> bool {
        request.f == "enqueue" || !has_only_key(&request.invoke_value)
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        if !context.settings.has_required {
            setup.assume("an element may be dequeued twice, and in any order (change with --require)");
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        match request.f.as_str() {
            "enqueue" => self.structures.record_write(request.argument()),
            _ if !request.is_ok() || found_nothing(request) => {}
            "drain" => items(&request.reply_value)
                .into_iter()
                .flatten()
                .for_each(|element| self.structures.record_read(request.line, element)),
            _ => self.structures.record_read(request.line, &request.reply_value),
        }

        Ok(match request.f.as_str() {
            "enqueue" => Translation::of(request, "enqueue", &[("value", request.argument())], &[]),
            "drain" => drain(request)?,
            _ if found_nothing(request) => {
                let answered = Request { outcome: Kind::Ok, ..request.clone() };
                Translation::of(&answered, "dequeue", &[], &[("value", &Value::Null)])
            }
            _ => Translation::of(request, "dequeue", &[], &[("value", &request.reply_value)]),
        })
    }

    fn structures(&self) -> Option<&Structures> {
        Some(&self.structures)
    }
}
