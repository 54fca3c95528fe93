//! Guesses the initial value of registers. Most start empty, but many tests create theirs with 0 or with an empty text.
//!
//! A guess turns a violation into an inconclusive verdict. So it needs a history in which no register was ever found
//! empty, and in which the value was found before the first acknowledged write: in the only register, or by reads of at
//! least two.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Access;
use super::shapes::cas_operands;
use crate::foreign::models::{Context, pair};
use crate::foreign::requests::Request;
use crate::ledger::requests::NEVER;
use crate::op::Kind;

/// The most keys to track.
const KEYS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Initial {
    /// Whether a request found a register empty.
    pub has_nil: bool,
    /// By key, as JSON.
    keys: BTreeMap<String, FirstEvents>,
}

/// The first positions of events on one register.
struct FirstEvents {
    /// The completion of an acknowledged change.
    change_completed: u64,
    /// The invocation of a request that may have written a default value: 0 or an empty text.
    default_written: u64,
    /// The invocation of a request that may have observed a default value, and that value.
    default_observed: Option<(u64, Value)>,
    /// The completion of a read that returned a default value.
    default_read: u64,
}

impl Initial {
    /// Records a request in the first pass.
    pub(super) fn record(&mut self, request: &Request, access: Access) {
        let value = if access == Access::Read { &request.reply_value } else { request.argument() };
        let is_keyed = |(_, rest): &(&Value, &Value)| access != Access::Cas || cas_operands(rest).is_some();
        let (key, value) = pair(value).filter(is_keyed).unwrap_or((&request.key, value));
        let (observed, written) = match access {
            Access::Read => (request.is_ok().then_some(value), None),
            Access::Cas => cas_operands(value).unzip(),
            _ => (None, Some(value)),
        };

        self.has_nil |= request.is_ok() && observed.is_some_and(Value::is_null);
        self.has_nil |= request.outcome == Kind::Fail && request.error.to_string().contains("not-exist");
        if request.outcome == Kind::Fail || self.keys.len() == KEYS_MAX {
            return;
        }

        let first = FirstEvents {
            change_completed: NEVER,
            default_written: NEVER,
            default_observed: None,
            default_read: NEVER,
        };
        let first = self.keys.entry(key.to_string()).or_insert(first);
        let is_default = |value: &&Value| **value == 0 || **value == "";
        if let Some(observed) = observed.filter(is_default) {
            if first.default_observed.as_ref().is_none_or(|(at, _)| request.begin < *at) {
                first.default_observed = Some((request.begin, observed.clone()));
            }
            first.default_read = first.default_read.min(if access == Access::Read { request.end } else { NEVER });
        }
        if written.filter(is_default).is_some() {
            first.default_written = first.default_written.min(request.begin);
        }
        if written.is_some() && request.is_ok() {
            first.change_completed = first.change_completed.min(request.end);
        }
    }

    /// The initial value, if registers that were never found empty seem to have one.
    pub(super) fn guess(&self, is_single: bool, context: &Context<'_>) -> Option<Value> {
        if context.test.is_maelstrom || context.is_porcupine {
            return None;
        }

        let value_before_changes = |first: &FirstEvents| {
            let (at, value) = first.default_observed.as_ref()?;
            let is_unwritten = first.default_read < first.default_written;
            (*at < first.change_completed && (is_single || is_unwritten)).then(|| value.clone())
        };
        let values: Vec<Value> = self.keys.values().filter_map(value_before_changes).collect();

        // Porcupine's key-value store returns an empty text for a key that was never written.
        let is_enough = |value: &&Value| is_single || values.len() > 1 || value.is_string();
        values.first().filter(is_enough).cloned()
    }
}
