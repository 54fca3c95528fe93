//! Counters: `:add 2`, `:read 5`.
//!
//! Jepsen's checker bounds every read. Maelstrom's counters are eventually consistent, so only their final reads are judged.

use serde_json::Value;

use super::finals::Finals;
use super::{Context, Model, Setup, expected, has_only_key};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;
use crate::ledger::reads::whole;

#[derive(Default)]
pub struct Counter {
    is_eventual: bool,
    finals: Finals,
    initial: i64,
}

impl Counter {
    pub fn eventual() -> Self {
        Self { is_eventual: true, ..Self::default() }
    }
}

fn is_read(request: &Request) -> bool {
    request.f.ends_with("read")
}

/// What a request adds.
fn delta(request: &Request) -> Option<i64> {
    let amount = if request.asked.is_null() && request.f != "add" { Some(1) } else { whole(request.argument()) };
    if request.f.starts_with("decr") { amount?.checked_neg() } else { amount }
}

impl Model for Counter {
    fn survey(&mut self, request: &Request) -> bool {
        if is_read(request) {
            self.finals.take_read(request);
            let has_sum = !request.is_ok() || request.answered.is_number() || request.answered.is_null();
            return has_sum && !has_only_key(&request.asked);
        }
        self.finals.take_change(request);
        delta(request).is_some()
    }

    fn settle(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        if let Some(initial) = &context.settings.initial {
            let wrong =
                || ImportError::of_settings(format!("a counter's initial value must be a whole number, not {initial}"));
            self.initial = whole(initial).ok_or_else(wrong)?;
        }
        setup.assume(match self.initial {
            0 => "the counter starts as 0 (change with --initial)".to_owned(),
            initial => format!("the counter starts as {initial}, which is subtracted from each read"),
        });
        let has_round = !context.has_marks && self.finals.has_round();
        let seems_eventual = self.finals.has_marks() || has_round || context.test.is_maelstrom;
        self.is_eventual |= seems_eventual && context.settings.model.is_none();
        if !self.is_eventual {
            setup.assume("no read may be stale, as in Jepsen (--model pn-counter allows it)");
            return Ok(());
        }
        (setup.model, setup.promises) = ("pn-counter", vec!["counter-sums"]);
        if has_round {
            self.finals.choose_round(setup);
        } else {
            self.finals.choose(setup);
            if !self.finals.has_marks() && (context.is_unfinished || !self.finals.ends_with_read()) {
                setup.unsettled = Some("the history ends before the final reads".to_owned());
            }
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let node = self.finals.node(request.client);
        if !is_read(request) {
            let delta = delta(request).ok_or_else(|| expected(request, "a whole number", request.argument()))?;
            return Ok(Translation::at(node, request, "add", &[("delta", &delta.into())], &[]));
        }
        if let Some(why) = self.finals.excludes(request) {
            return Ok(Translation::skipped(why));
        }
        // A key that was never written reads as nil.
        let sum = if request.answered.is_null() { Some(0) } else { whole(&request.answered) };
        let sum = sum.and_then(|sum| sum.checked_sub(self.initial)).map(Value::from);
        Ok(Translation::at(node, request, "read", &[], &[("value", sum.as_ref().unwrap_or(&request.answered))]))
    }
}
