//! Guesses the first value of registers. Most start empty, but many tests create theirs with 0 or with an empty text.
//!
//! A guess turns a violation into an inconclusive verdict. So it needs a history in which no register was ever found empty, and in
//! which the value was found before the first acknowledged write: in the only register, or by reads of at least two.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Access;
use super::shapes::change;
use crate::foreign::models::{Context, pair};
use crate::foreign::requests::Request;
use crate::ledger::requests::NEVER;
use crate::op::Kind;

/// The most keys to watch.
const KEYS_MAX: usize = 1000;

#[derive(Default)]
pub struct Initial {
    /// Whether a request found a register empty.
    pub has_nil: bool,
    /// By key, as JSON.
    keys: BTreeMap<String, Start>,
}

/// The first positions of events on one register.
struct Start {
    /// The completion of an acknowledged change.
    changed: u64,
    /// The invocation of a request that may have written 0 or an empty text.
    written: u64,
    /// A request that may have found such a value: its invocation and the value.
    found: Option<(u64, Value)>,
    /// The completion of a read that returned it.
    read: u64,
}

impl Initial {
    pub fn take(&mut self, request: &Request, access: Access) {
        let value = if access == Access::Read { &request.answered } else { request.argument() };
        let is_keyed = |(_, rest): &(&Value, &Value)| access != Access::Cas || change(rest).is_some();
        let (key, value) = pair(value).filter(is_keyed).unwrap_or((&request.key, value));
        let (found, written) = match access {
            Access::Read => (request.is_ok().then_some(value), None),
            Access::Cas => change(value).unzip(),
            _ => (None, Some(value)),
        };
        self.has_nil |= request.is_ok() && found.is_some_and(Value::is_null);
        self.has_nil |= request.outcome == Kind::Fail && request.error.to_string().contains("not-exist");
        if request.outcome == Kind::Fail || self.keys.len() == KEYS_MAX {
            return;
        }
        let start = Start { changed: NEVER, written: NEVER, found: None, read: NEVER };
        let start = self.keys.entry(key.to_string()).or_insert(start);
        let is_usual = |value: &&Value| **value == 0 || **value == "";
        if let Some(found) = found.filter(is_usual) {
            if start.found.as_ref().is_none_or(|(at, _)| request.begin < *at) {
                start.found = Some((request.begin, found.clone()));
            }
            start.read = start.read.min(if access == Access::Read { request.end } else { NEVER });
        }
        if written.filter(is_usual).is_some() {
            start.written = start.written.min(request.begin);
        }
        if written.is_some() && request.is_ok() {
            start.changed = start.changed.min(request.end);
        }
    }

    /// The first value, if registers that were never found empty seem to have one.
    pub fn guess(&self, is_single: bool, context: &Context<'_>) -> Option<Value> {
        let early = |start: &Start| {
            let (at, value) = start.found.as_ref()?;
            let is_unwritten = start.read < start.written;
            (*at < start.changed && (is_single || is_unwritten)).then(|| value.clone())
        };
        let values: Vec<Value> = self.keys.values().filter_map(early).collect();
        // Porcupine's key-value store returns an empty text for a key that was never written.
        let is_enough = |value: &&Value| is_single || values.len() > 1 || value.is_string();
        values.first().filter(is_enough).filter(|_| !context.test.is_maelstrom && !context.is_porcupine).cloned()
    }
}
