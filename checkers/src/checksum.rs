//! The checksum of a history's first line, where one changed letter could remove a promise.
//!
//! It covers the content of the value, not its bytes: spaces and the order of keys do not matter, so it survives
//! conversion to another format. It is FNV-1a, 64 bits, over the value as JSON without spaces and with sorted keys, but
//! without the checksum itself. Two texts of equal length that differ in one letter never have the same checksum.

use serde_json::Value;

/// The key of the checksum.
pub(crate) const CHECKSUM: &str = "checksum";

/// The checksum of a header's value, as 16 hexadecimal digits.
pub(crate) fn checksum(header: &Value) -> String {
    let mut hash = Fnv(0xCBF2_9CE4_8422_2325);
    let entries = header.as_object().into_iter().flatten().filter(|(key, _)| *key != CHECKSUM);
    hash.object(entries.collect());
    format!("{:016x}", hash.0)
}

/// An FNV-1a hash, to which each method adds the canonical JSON of its argument.
struct Fnv(u64);

impl Fnv {
    fn text(&mut self, text: &str) {
        self.0 = text.bytes().fold(self.0, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3));
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Object(object) => self.object(object.iter().collect()),
            Value::Array(items) => {
                self.text("[");
                for (nth, item) in items.iter().enumerate() {
                    self.text(if nth > 0 { "," } else { "" });
                    self.value(item);
                }
                self.text("]");
            }
            plain => self.text(&plain.to_string()),
        }
    }

    fn object(&mut self, mut entries: Vec<(&String, &Value)>) {
        entries.sort_unstable_by_key(|(key, _)| *key);
        self.text("{");
        for (nth, (key, value)) in entries.into_iter().enumerate() {
            self.text(if nth > 0 { "," } else { "" });
            self.text(&Value::from(key.as_str()).to_string());
            self.text(":");
            self.value(value);
        }
        self.text("}");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::checksum;

    #[test]
    fn neither_spaces_nor_the_order_of_keys_matter() {
        let text = r#"{ "b": [1, {"d": null, "c": "x"}],  "checksum": "whatever", "a": "\u0061" }"#;
        let value: Value = serde_json::from_str(text).unwrap();
        assert_eq!(checksum(&value), checksum(&json!({ "a": "a", "b": [1, { "c": "x", "d": null }] })));
        assert_ne!(checksum(&value), checksum(&json!({ "a": "a", "b": [{ "c": "x", "d": null }, 1] })));
    }

    #[test]
    fn it_is_the_common_hash_of_the_common_text() {
        // FNV-1a of `{}`.
        assert_eq!(checksum(&json!({})), "08f44b07b5901a25");
    }
}
