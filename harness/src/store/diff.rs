//! Finds the first difference between two histories, to show why a replay was not identical.

use std::fmt;

use serde_json::Value;

/// The first difference between two histories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The line, from 1.
    pub line: usize,
    /// The recorded line.
    pub recorded: String,
    /// The new line.
    pub now: String,
}

impl Difference {
    /// Finds the first different line, if any. Headers that only differ as those of two versions do are the same.
    pub fn first(recorded: &[u8], now: &[u8]) -> Option<Self> {
        if recorded == now {
            return None;
        }
        let text =
            |line: Option<&[u8]>| line.map_or("(the end)".to_owned(), |l| String::from_utf8_lossy(l).into_owned());
        let mut first = recorded.split(|byte| *byte == b'\n');
        let mut second = now.split(|byte| *byte == b'\n');
        let pairs = (1..).map(|line| (line, first.next(), second.next()));
        let (line, a, b) = pairs
            .take_while(|(_, a, b)| a.is_some() || b.is_some())
            .find(|(line, a, b)| a != b && !(*line == 1 && is_same_header(*a, *b)) && !is_same_heal(*a, *b))?;
        // Earlier versions ended a run before its keys were written again.
        if op(a, "drained").is_some() && op(b, "rewrite").is_some() {
            return None;
        }
        Some(Self { line, recorded: text(a), now: text(b) })
    }
}

/// The op in a line, if it is this one of the nemesis.
fn op(line: Option<&[u8]>, f: &str) -> Option<Value> {
    serde_json::from_slice::<Value>(line?).ok().filter(|op| op["f"] == f)
}

/// Whether two `heal` ops are the same, apart from `planned_faults`. Earlier versions did not write that if no fault
/// took effect.
fn is_same_heal(recorded: Option<&[u8]>, now: Option<&[u8]>) -> bool {
    let (Some(recorded), Some(mut now)) = (op(recorded, "heal"), op(now, "heal")) else { return false };
    now["value"].as_object_mut().map(|value| value.shift_remove("planned_faults"));
    recorded == now
}

fn is_same_header(first: Option<&[u8]>, second: Option<&[u8]>) -> bool {
    let (Some(mut first), Some(mut second)) = (op(first, "run"), op(second, "run")) else { return false };
    align_headers(&mut first, &mut second);
    first == second
}

/// Removes the keys that earlier versions did not write from the first ops of two histories, unless both have a value
/// to compare.
pub(crate) fn align_headers(first: &mut Value, second: &mut Value) {
    let is_lacking = |key: &&str| [&*first, &*second].iter().any(|op| op["value"].get(key).is_none());
    let lacking: Vec<&str> = ["settle_us", temblor_checkers::guarantees::KEY].into_iter().filter(is_lacking).collect();
    let headers = [first, second].into_iter().filter(|op| op["f"] == "run");
    for header in headers.filter_map(|op| op.get_mut("value")?.as_object_mut()) {
        header.retain(|key, _| key != "checksum" && !lacking.contains(&key.as_str()));
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line: _, recorded, now } = self;
        writeln!(f, "  recorded  {recorded}\n  now       {now}")
    }
}

#[cfg(test)]
mod tests {
    use super::Difference;

    #[test]
    fn keys_that_an_earlier_version_did_not_write_are_no_difference() {
        let header = |more: &str| format!(r#"{{"f":"run","value":{{"format":1{more}}}}}"#).into_bytes();
        let differs = |a, b| Difference::first(&header(a), &header(b)).is_some();
        assert!(!differs("", r#","checksum":"a""#));
        assert!(!differs(r#","checksum":"a""#, r#","settle_us":1,"checksum":"b""#));
        assert!(differs(r#","settle_us":1"#, r#","settle_us":2"#));
        assert!(differs("", r#","fanout":2"#));
    }

    #[test]
    fn the_first_line_that_differs_is_named() {
        let line =
            |a: &str, b: &str| Difference::first(a.as_bytes(), b.as_bytes()).map(|d| (d.line, d.recorded, d.now));
        assert_eq!(line("a\nb\n", "a\nb\n"), None);
        assert_eq!(line("a\nb\n", "a\nc\n"), Some((2, "b".to_owned(), "c".to_owned())));
        assert_eq!(line("a\nb", "a"), Some((2, "b".to_owned(), "(the end)".to_owned())));
    }
}
