//! Queues, as Jepsen's `total-queue` checks them: `:enqueue 3`, `:dequeue 3`, and in the end `:drain [4 5]`.

use serde_json::Value;

use super::{Context, Model, Setup, Structures, expected, has_only_key};
use crate::edn::items;
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::{Line, NODE, Translation};
use crate::op::Kind;
use crate::reader::LINE_MAX;

#[derive(Default)]
pub struct Queue {
    structures: Structures,
}

/// Whether a request ended because the queue was empty. Jepsen records that as a failure.
fn found_nothing(request: &Request) -> bool {
    let is_empty =
        |said: &Value| matches!(said.as_str().map(|said| said.trim_start_matches(':')), Some("empty" | "exhausted"));
    request.outcome != Kind::Info && (is_empty(&request.answered) || is_empty(&request.error))
}

fn drain(request: &Request) -> Result<Translation, String> {
    let line = |kind, f, fields: &[(&str, &Value)]| Line::new(request.client, kind, f, NODE, fields);
    let (outcome, elements) = match items(&request.answered) {
        Some(elements) => (request.outcome, elements),
        None if found_nothing(request) => (Kind::Ok, &[][..]),
        None if !request.is_ok() || request.answered.is_null() => (request.outcome, &[][..]),
        None => return Err(expected(request, "a list of elements", &request.answered)),
    };
    let mut lines = vec![line(Kind::Invoke, "drain", &[]), line(outcome, "drain", &[("value", &elements.into())])];
    if lines[1].text.len() > LINE_MAX / 2 {
        lines[1] = line(outcome, "drain", &[("value", &Value::Array(Vec::new()))]);
        let dequeue = |element| [line(Kind::Invoke, "dequeue", &[]), line(Kind::Ok, "dequeue", &[("value", element)])];
        lines.splice(..0, elements.iter().flat_map(dequeue));
    }
    let closing = lines.split_off(1);
    Ok(Translation { opening: lines, closing, skipped: None })
}

impl Model for Queue {
    fn survey(&mut self, request: &Request) -> bool {
        request.f == "enqueue" || !has_only_key(&request.asked)
    }

    fn settle(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        if !context.settings.has_required {
            setup.assume("an element may be dequeued twice, and in any order (change with --require)");
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        match request.f.as_str() {
            "enqueue" => self.structures.write(request.argument()),
            _ if !request.is_ok() || found_nothing(request) => {}
            "drain" => {
                items(&request.answered).into_iter().flatten().for_each(|of| self.structures.read(request.line, of))
            }
            _ => self.structures.read(request.line, &request.answered),
        }
        Ok(match request.f.as_str() {
            "enqueue" => Translation::of(request, "enqueue", &[("value", request.argument())], &[]),
            "drain" => drain(request)?,
            _ if found_nothing(request) => {
                let answered = Request { outcome: Kind::Ok, ..request.clone() };
                Translation::of(&answered, "dequeue", &[], &[("value", &Value::Null)])
            }
            _ => Translation::of(request, "dequeue", &[], &[("value", &request.answered)]),
        })
    }

    fn structures(&self) -> Option<&Structures> {
        Some(&self.structures)
    }
}
