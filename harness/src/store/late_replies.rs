//! Completes the requests of a finished history whose replies came after their time-outs.
//!
//! The time-out becomes a `client-timeout` of the nemesis, and the `late-reply` becomes the client's `ok`. So every
//! request still has one completion, no op changes its index, and other tools can read the history. The client sent
//! nothing in between.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;

use serde_json::{Value, json};

use crate::host::files::{Draft, open_regular};

/// Rewrites the history at `path` atomically.
pub(crate) fn complete(path: &Path) -> io::Result<()> {
    let lines = || open_regular(path).map(|file| BufReader::new(file).lines());

    // First find the indexes of the time-outs that a late reply refers to.
    let mut timeouts = BTreeSet::new();
    for line in lines()? {
        timeouts.extend(late_reply(&line?).and_then(|op| op["value"]["timeout"].as_u64()));
    }

    let mut draft = Draft::of(path)?;
    let mut out = BufWriter::new(draft.file());
    for (index, line) in (0_u64..).zip(lines()?) {
        let mut line = line?;
        if timeouts.contains(&index) {
            let op: Value = serde_json::from_str(&line)?;
            let value = json!({ "client": op["process"] });
            line = json!({ "index": index, "time": op["time"], "process": "nemesis", "type": "info", "f": "client-timeout", "value": value }).to_string();
        } else if let Some(op) = late_reply(&line) {
            let reply = &op["value"];
            line = json!({ "index": index, "time": op["time"], "process": reply["process"], "type": "ok", "f": reply["f"], "value": reply["value"] }).to_string();
        }
        writeln!(out, "{line}")?;
    }
    out.flush()?;
    drop(out);
    draft.keep()
}

/// The op in a line, if it is a `late-reply`.
fn late_reply(line: &str) -> Option<Value> {
    if !line.contains("late-reply") {
        return None;
    }
    let op: Value = serde_json::from_str(line).ok()?;
    (op["process"] == "nemesis" && op["f"] == "late-reply").then_some(op)
}
