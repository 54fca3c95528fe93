//! Finds a read of nil that may be a lost write. Knossos takes nil for "no result", which would hide the loss.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::foreign::requests::Request;

/// Tracks which registers hold a value. Requests must be acknowledged, and arrive in the order of their completions.
pub(super) struct NilReads {
    starts_empty: bool,
    /// By key, as JSON: the first completion that showed a value in the register.
    first_value_at: BTreeMap<String, u64>,
    /// The line of the first read of nil that began when its register held a value.
    unexpected_nil_line: Option<u64>,
}

impl NilReads {
    pub(super) fn new(initially: &Value) -> Self {
        Self { starts_empty: initially.is_null(), first_value_at: BTreeMap::new(), unexpected_nil_line: None }
    }

    /// Records a request that wrote or observed a value.
    pub(crate) fn record_value(&mut self, key: &Value, request: &Request) {
        self.first_value_at.entry(key.to_string()).or_insert(request.end);
    }

    pub(crate) fn record_nil(&mut self, key: &Value, read: &Request) {
        let was_filled = self.first_value_at.get(&key.to_string()).is_some_and(|end| *end < read.begin);
        if was_filled || !self.starts_empty {
            self.unexpected_nil_line.get_or_insert(read.line);
        }
    }

    /// Why the history proves nothing, if skipping its reads of nil may have hidden a violation.
    pub(super) fn doubt(&self) -> Option<String> {
        let line = self.unexpected_nil_line?;
        Some(format!(
            "the read of nil in line {line} may show a lost write (--model register checks it, --model cas-register \
             skips it)"
        ))
    }
}
