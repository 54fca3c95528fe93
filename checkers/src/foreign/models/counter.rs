//! Imports histories of counters: `:add 2`, `:read 5`.
//!
//! Jepsen's checker bounds every read. Maelstrom's counters are eventually consistent, so only their final reads are
//! judged.

use serde_json::Value;

use super::finals::FinalReads;
use super::{Context, Model, Setup, has_only_key, shape_error};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;
use crate::ledger::reads::as_integer;

#[derive(Default)]
pub(super) struct Counter {
    /// Whether the counter is eventually consistent, so that only its final reads are judged.
    is_eventual: bool,
    finals: FinalReads,
    /// The counter's first value, which is subtracted from each read.
    initial: i64,
}

impl Counter {
    pub(crate) fn eventual() -> Self {
        Self { is_eventual: true, ..Self::default() }
    }
}

fn is_read(request: &Request) -> bool {
    request.f.ends_with("read")
}

/// What a request adds.
fn delta(request: &Request) -> Option<i64> {
    let amount =
        if request.invoke_value.is_null() && request.f != "add" { Some(1) } else { as_integer(request.argument()) };
    if request.f.starts_with("decr") { amount?.checked_neg() } else { amount }
}

impl Model for Counter {
    fn scan(&mut self, request: &Request) -> bool {
        if is_read(request) {
            self.finals.record_read(request);
            let has_sum = !request.is_ok() || request.reply_value.is_number() || request.reply_value.is_null();
            return has_sum && !has_only_key(&request.invoke_value);
        }
        self.finals.record_change(request);
        delta(request).is_some()
    }

    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        if let Some(initial) = &context.settings.initial {
            self.initial = as_integer(initial).ok_or_else(|| {
                ImportError::of_settings(format!("a counter's initial value must be a whole number, not {initial}"))
            })?;
        }
        setup.assume(match self.initial {
            0 => "the counter starts as 0 (change with --initial)".to_owned(),
            initial => format!("the counter starts as {initial}, which is subtracted from each read"),
        });

        // Maelstrom ends with a read by each client. That identifies the final reads if the file can't mark them.
        let has_unmarked_finals = !context.can_mark_final && self.finals.every_client_ends_with_read();
        let seems_eventual = self.finals.has_marked_reads() || has_unmarked_finals || context.test.is_maelstrom;
        self.is_eventual |= seems_eventual && context.settings.model.is_none();
        if !self.is_eventual {
            setup.assume("no read may be stale, as in Jepsen (--model pn-counter allows it)");
            return Ok(());
        }

        setup.model = "pn-counter";
        setup.promises = vec!["counter-sums"];
        if has_unmarked_finals {
            self.finals.choose_last_per_client(setup);
        } else {
            self.finals.choose(setup);
            if !self.finals.has_marked_reads() && (context.is_unfinished || !self.finals.ends_with_read()) {
                setup.why_no_final_reads = Some("the history ends before the final reads".to_owned());
            }
        }
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let node = self.finals.node(request.client);
        if !is_read(request) {
            let delta = delta(request).ok_or_else(|| shape_error(request, "a whole number", request.argument()))?;
            return Ok(Translation::at(node, request, "add", &[("delta", &delta.into())], &[]));
        }
        if let Some(why) = self.finals.why_skipped(request) {
            return Ok(Translation::skipped(why));
        }

        // A key that was never written reads as nil.
        let sum = if request.reply_value.is_null() { Some(0) } else { as_integer(&request.reply_value) };
        let sum = sum.and_then(|sum| sum.checked_sub(self.initial)).map(Value::from);
        Ok(Translation::at(node, request, "read", &[], &[("value", sum.as_ref().unwrap_or(&request.reply_value))]))
    }
}
