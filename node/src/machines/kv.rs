//! A key-value store: one register per key (Maelstrom's workload `lin-kv`).
//!
//! ```text
//! read k:          answer store[k]                              // null where there is none
//! write k, v:      store[k] := v
//! cas k, from, to: if k ∉ store then error 20
//!                  if store[k] ≠ from then error 22
//!                  store[k] := to
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::name;
use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::{NO_SUCH_KEY, PRECONDITION_FAILED, Reply};

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["read", "write", "cas"];

/// An operation on the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Operation {
    /// Reads the value.
    Read {
        /// Of this key.
        key: Value,
    },
    /// Writes a value.
    Write {
        /// The key.
        key: Value,
        /// Its new value.
        value: Value,
    },
    /// Writes `to` if the value is `from` (compare and set).
    Cas {
        /// The key.
        key: Value,
        /// The required old value.
        from: Value,
        /// Its new value.
        to: Value,
    },
}

/// The store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Kv {
    store: BTreeMap<String, Value>,
}

impl Kv {
    /// The next operation.
    pub(crate) fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        match operation {
            Operation::Read { key } => self.read(key),
            Operation::Write { key, value } => {
                self.store.insert(name(key), value.clone());
                Reply::Done
            }
            Operation::Cas { key, from, to } => {
                let reply = self.cas(key, from, to);
                if cx.bug(Bug::CasAppliedTwice) { self.cas(key, from, to) } else { reply }
            }
        }
    }

    /// The current value of a key.
    pub(crate) fn read(&self, key: &Value) -> Reply {
        Reply::value("value", &self.store.get(&name(key)))
    }

    fn cas(&mut self, key: &Value, from: &Value, to: &Value) -> Reply {
        match self.store.get_mut(&name(key)) {
            None => Reply::refused(NO_SUCH_KEY, format!("there is no key {key}")),
            Some(value) if value != from => {
                Reply::refused(PRECONDITION_FAILED, format!("the value is {value}, not {from}"))
            }
            Some(value) => {
                *value = to.clone();
                Reply::Done
            }
        }
    }
}
