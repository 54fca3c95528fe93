//! The ops of a replicated log whose entries have indexes (`HISTORY.md`, "Replicated logs").

use serde_json::Value;

use crate::excerpt::excerpt;

/// The `f` of an op that gives the hash of a node's state at an index.
pub const STATE: &str = "state-hash";
/// The `f` of an op by which a program says that it has started, where temblor did not start it.
pub const START: &str = "program-start";
/// The `f` of an op for a snapshot that a node has installed.
pub const INSTALLED: &str = "installed";

/// Whether a node's op with this `f` and value is about an index of a replicated log.
pub fn has_index(f: &str, value: &Value) -> bool {
    // With `through` or `pos`, the op counts the node's own deliveries instead, and its `index` is ignored.
    let is_positional =
        f == INSTALLED && value.get("through").is_some() || f == "deliver" && value.get("pos").is_some();
    ["deliver", INSTALLED, STATE].contains(&f) && value.get("index").is_some() && !is_positional
}

/// Validates the value of an op for which [`has_index`] holds, except for its message.
///
/// # Errors
/// What is wrong with the value, in words.
pub fn validate(f: &str, value: &Value) -> Result<(), String> {
    let why = if !value["index"].is_u64() {
        "needs an index, a whole number from 0 to 2^64 - 1"
    } else if f == STATE && value["state"].is_null() {
        "needs a state"
    } else if !(value["state"].is_null() || value["state"].is_string() || value["state"].is_number()) {
        "needs a string or a number as its state"
    } else {
        return Ok(());
    };
    Err(format!("{f} {why}; found {}", excerpt(value.to_string().as_bytes())))
}
