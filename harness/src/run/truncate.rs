//! Shortens values for a history, so that no line is too long or nested too deeply for its readers.
//!
//! Replies may have up to 16 MiB, and the evidence of a fault lists every link. A long list from a reply continues in
//! further lines; any other long value is shortened, because no checker looks at the rest.

use std::io::{self, Write};

use serde_json::Value;

/// The most bytes of a list in one line. Readers accept lines up to 1 MiB.
const PART_MAX: usize = 256 << 10;
/// The longest value in a line, in bytes, except for such lists.
const VALUE_MAX: usize = 64 << 10;
/// The longest value that is never shortened, in bytes. Its request has room beside it.
const EXACT_MAX: usize = 640 << 10;
/// The deepest nesting of a value in a line.
const DEPTH_MAX: usize = 64;
/// The number of characters to keep of a longer text.
const EXCERPT_CHARS: usize = 200;

/// Shortens a text if necessary.
pub(super) fn text(text: &str) -> String {
    if text.len() <= VALUE_MAX { text.to_owned() } else { excerpt(text) }
}

/// The whole value or, if it is too long or too deep, an excerpt with a hash that keeps different values apart.
pub(crate) fn whole(value: &Value) -> Value {
    if fits_in_line(value) { value.clone() } else { Value::String(excerpt(&value.to_string())) }
}

/// Shortens each long or nested cell of a row, such as an event of a watch, to an excerpt with a hash.
pub(super) fn row(row: &Value) -> Value {
    let is_plain = |value: &Value| value.is_number() || size(value) <= EXCERPT_CHARS && depth(value) == 0;
    let cell = |value: &Value| if is_plain(value) { value.clone() } else { excerpt(&value.to_string()).into() };
    row.as_array().into_iter().flatten().map(cell).collect()
}

/// Why a value that must not be shortened does not fit in a line, if it doesn't.
pub(crate) fn excess(value: &Value) -> Option<String> {
    match size(value) {
        bytes if bytes > EXACT_MAX => Some(format!("has {bytes} bytes, but a history holds at most {EXACT_MAX}")),
        _ => (depth(value) > DEPTH_MAX).then(|| format!("is nested more than {DEPTH_MAX} deep")),
    }
}

/// How many of these values fit in one line: at least one, if there are any.
pub(super) fn part(items: &[Value]) -> usize {
    let mut bytes = 0;
    let fit = items.iter().take_while(|item| {
        bytes += size(item) + 1;
        bytes <= PART_MAX
    });
    fit.count().max(1).min(items.len())
}

/// Shortens the fields of an op's value. A list loses its last items, and any other long field becomes an excerpt.
pub(crate) fn shortened(mut value: Value) -> Value {
    for entry in value.as_object_mut().into_iter().flat_map(|object| object.values_mut()) {
        match entry {
            Value::Array(items) if items.iter().all(fits_in_line) => {
                let mut bytes = 0;
                items.retain(|item| {
                    bytes += size(item) + 1;
                    bytes <= VALUE_MAX
                });
            }
            other => *other = whole(other),
        }
    }
    value
}

/// Whether a value in JSON is short and flat enough for a line.
pub(crate) fn is_plain(json: &[u8]) -> bool {
    let is_opening = |byte: &&u8| matches!(byte, b'[' | b'{');

    // The number of opening brackets bounds the depth, so no parsing is needed.
    json.len() <= VALUE_MAX && (json.len() < 2 * DEPTH_MAX || json.iter().filter(is_opening).count() <= DEPTH_MAX)
}

fn fits_in_line(value: &Value) -> bool {
    size(value) <= VALUE_MAX && depth(value) <= DEPTH_MAX
}

/// The beginning of a text, with its length and hash.
fn excerpt(text: &str) -> String {
    let begin: String = text.chars().take(EXCERPT_CHARS).collect();

    // This is 64-bit FNV-1a.
    let hash = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
    let hash = text.bytes().fold(0xCBF2_9CE4_8422_2325, hash);
    format!("{begin}... ({} bytes, hash {hash:016x})", text.len())
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(entries) => 1 + entries.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// The length of a value as JSON, in bytes.
fn size(value: &Value) -> usize {
    struct Count(usize);
    impl Write for Count {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut count = Count(0);
    serde_json::to_writer(&mut count, value).expect("a value is always JSON");
    count.0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested(depth: usize) -> Value {
        (0..depth).fold(json!(1), |inner, _| json!([inner]))
    }

    #[test]
    fn what_is_too_long_or_too_deep_becomes_a_text_of_its_own() {
        assert_eq!(whole(&nested(DEPTH_MAX)), nested(DEPTH_MAX));
        let long = |last: &str| whole(&json!("x".repeat(VALUE_MAX) + last));
        let texts = [long("a"), long("b"), whole(&nested(DEPTH_MAX + 1)), whole(&nested(DEPTH_MAX + 2))];
        for (nth, text) in texts.iter().enumerate() {
            assert!(text.as_str().is_some_and(|text| text.len() < 300), "{text}");
            assert!(!texts[..nth].contains(text), "{text}");
        }
    }

    #[test]
    fn lists_end_where_they_get_too_long() {
        let links: Vec<Value> = (0..100_000).map(|n| json!(["n1", "n2", n])).collect();
        let value = shortened(json!({ "id": 7, "bites": links, "why": "x".repeat(1 << 20) }));
        assert_eq!((&value["id"], &value["bites"][0]), (&json!(7), &json!(["n1", "n2", 0])));
        assert!(size(&value) < 2 * VALUE_MAX && size(&value) > VALUE_MAX / 2);
    }
}
