//! Faults that began after the last request. Such a run says little about its cell, which is about these faults.

use std::borrow::Cow;
use std::io::BufRead;

use serde::Deserialize;
use serde_json::Value;
use temblor_checkers::faults::{FaultKind, FaultOp};

/// What counts of a line of a history.
#[derive(Deserialize)]
struct Line<'a> {
    process: Value,
    #[serde(rename = "type")]
    kind: Cow<'a, str>,
    f: Cow<'a, str>,
}

/// Whether clients sent requests before the first fault, but none between it and the heal. A test may run through all of that.
pub fn came_too_late(history: impl BufRead) -> bool {
    let mut is_asked = false;
    let mut is_disturbed = false;
    let mut running_tests = 0;
    for line in history.lines().map_while(Result::ok) {
        let Ok(Line { process, kind, f }) = serde_json::from_str(&line) else { return false };
        let is_invocation = kind == "invoke";

        if process.is_number() {
            if is_invocation && is_disturbed {
                return false;
            }
            is_asked |= is_invocation;
            if f == "test" {
                running_tests += if is_invocation { 1 } else { -1 };
            }
        } else if process == "nemesis" {
            if is_invocation && running_tests > 0 {
                return false;
            }
            if FaultOp::read(&f, &Value::Null).kind() == FaultKind::Heal {
                break;
            }
            is_disturbed |= is_invocation;
        }
    }
    is_asked && is_disturbed
}

#[cfg(test)]
mod tests {
    use super::came_too_late;

    #[test]
    fn only_requests_between_the_first_fault_and_the_heal_count() {
        let read = r#"{"process":1,"type":"invoke","f":"read"}"#;
        let kill = r#"{"process":"nemesis","type":"invoke","f":"kill"}"#;
        let heal = r#"{"process":"nemesis","type":"ok","f":"heal"}"#;
        let is_late = |lines: &[&str]| came_too_late(lines.join("\n").as_bytes());
        assert!(is_late(&[read, kill, heal, read]));
        assert!(!is_late(&[read, kill, read, heal]) && !is_late(&[read, heal]) && !is_late(&[kill, heal]));
        let [begun, ended] = ["invoke", "fail"].map(|kind| format!(r#"{{"process":1,"type":"{kind}","f":"test"}}"#));
        assert!(!is_late(&[&begun, kill, &ended, heal]) && !is_late(&[&begun, kill, heal, &ended]));
        assert!(is_late(&[&begun, &ended, kill, heal, &begun]));
    }
}
