//! Finds the first difference between two histories, to show why a replay was not identical.

use std::fmt;

use serde_json::Value;

/// The first difference between two histories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The line, from 1.
    pub line: usize,
    /// The recorded line.
    pub recorded: String,
    /// The new line.
    pub now: String,
}

impl Difference {
    /// Finds the first different line, if any. Differences that are only due to another version of temblor don't count.
    pub(crate) fn first(recorded: &[u8], now: &[u8]) -> Option<Self> {
        if recorded == now {
            return None;
        }

        let mut old_lines = recorded.split(|byte| *byte == b'\n');
        let mut new_lines = now.split(|byte| *byte == b'\n');
        let pairs = (1..).map(|line| (line, old_lines.next(), new_lines.next()));
        let (line, old, new) =
            pairs.take_while(|(_, old, new)| old.is_some() || new.is_some()).find(|(line, old, new)| {
                old != new && !(*line == 1 && is_same_header(*old, *new)) && !is_same_heal(*old, *new)
            })?;

        // Earlier versions of temblor ended a run (`drained`) where the final writes (`rewrite`) now begin.
        if op(old, "drained").is_some() && op(new, "rewrite").is_some() {
            return None;
        }

        let text = |line: Option<&[u8]>| {
            line.map_or("(the end)".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        Some(Self { line, recorded: text(old), now: text(new) })
    }
}

/// The op in a line, if it has this `f`.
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
