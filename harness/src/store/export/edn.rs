//! `jepsen-edn`: converts histories to Jepsen's format, one map per line.
//!
//! ```text
//! {:index 17, :time 48200000, :process "n1", :type :info, :f :deliver, :value 3}
//! ```
//!
//! The values stay temblor's, so the history is the same after it is read again. `jepsen.rs` writes the values of
//! Jepsen's tests.

use std::io::{self, BufRead, BufReader, Read, Write};

use serde_json::Value;

/// Writes a history as EDN.
///
/// # Errors
/// A line of the history is no JSON, or the output can't be written.
pub(crate) fn edn(history: impl Read, out: &mut impl Write) -> io::Result<()> {
    for (number, line) in BufReader::with_capacity(1 << 18, history).split(b'\n').enumerate() {
        let line = line?;
        if line.is_empty() {
            continue;
        }
        let op: Value =
            serde_json::from_slice(&line).map_err(|error| bad(format!("line {} is not JSON: {error}", number + 1)))?;
        write_op(out, &op)?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

/// The keys whose values are keywords in Jepsen.
const KEYWORDS: [&str; 2] = ["type", "f"];

fn write_op(out: &mut impl Write, op: &Value) -> io::Result<()> {
    let Some(fields) = op.as_object() else { return write(out, op) };
    out.write_all(b"{")?;
    for (at, (key, value)) in fields.iter().enumerate() {
        separate(out, at)?;
        write_key(out, key)?;
        out.write_all(b" ")?;
        let nemesis = key == "process" && value == "nemesis";
        match value.as_str() {
            Some(word) if (nemesis || KEYWORDS.contains(&key.as_str())) && is_word(word) => write!(out, ":{word}")?,
            _ => write(out, value)?,
        }
    }
    out.write_all(b"}")
}

fn write(out: &mut impl Write, value: &Value) -> io::Result<()> {
    match value {
        Value::Null => out.write_all(b"nil"),
        Value::Bool(_) | Value::Number(_) => write!(out, "{value}"),
        Value::String(text) => write_text(out, text),
        Value::Array(items) => {
            out.write_all(b"[")?;
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.write_all(b" ")?;
                }
                write(out, item)?;
            }
            out.write_all(b"]")
        }
        Value::Object(fields) => {
            out.write_all(b"{")?;
            for (at, (key, value)) in fields.iter().enumerate() {
                separate(out, at)?;
                write_key(out, key)?;
                out.write_all(b" ")?;
                write(out, value)?;
            }
            out.write_all(b"}")
        }
    }
}

fn separate(out: &mut impl Write, at: usize) -> io::Result<()> {
    if at > 0 { out.write_all(b", ") } else { Ok(()) }
}

fn write_key(out: &mut impl Write, key: &str) -> io::Result<()> {
    if is_word(key) { write!(out, ":{key}") } else { write_text(out, key) }
}

/// Whether a text can be a keyword.
pub(super) fn is_word(text: &str) -> bool {
    let begins = text.starts_with(|c: char| c.is_ascii_alphabetic());
    begins && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_*+!?.".contains(c))
}

fn write_text(out: &mut impl Write, text: &str) -> io::Result<()> {
    out.write_all(b"\"")?;
    for c in text.chars() {
        match c {
            '"' => out.write_all(b"\\\"")?,
            '\\' => out.write_all(b"\\\\")?,
            '\n' => out.write_all(b"\\n")?,
            '\r' => out.write_all(b"\\r")?,
            '\t' => out.write_all(b"\\t")?,
            c if c.is_control() => write!(out, "\\u{:04x}", u32::from(c))?,
            c => write!(out, "{c}")?,
        }
    }
    out.write_all(b"\"")
}

/// A value as EDN.
pub(super) fn text_of(value: &Value) -> String {
    let mut text = Vec::new();
    write(&mut text, value).expect("memory takes all");
    String::from_utf8(text).expect("it was made of texts")
}

fn bad(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;
    use temblor_checkers::foreign::AsJson;

    use super::*;

    fn back(edn: &str) -> Result<String, String> {
        let mut text = String::new();
        AsJson::new(edn.as_bytes()).read_to_string(&mut text).map_err(|error| error.to_string())?;
        Ok(text)
    }

    #[test]
    fn an_op_is_a_map_of_keywords() {
        let line = r#"{"index":4,"time":9,"process":"nemesis","type":"invoke","f":"kill","value":{"id":1,"to":["n1",null,-2.5],"two words":true}}"#;
        let mut out = Vec::new();
        edn(line.as_bytes(), &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let expected = "{:index 4, :time 9, :process :nemesis, :type :invoke, :f :kill, :value {:id 1, :to [\"n1\" nil -2.5], \"two words\" true}}\n";
        assert_eq!(text, expected);
        assert_eq!(back(&text).unwrap(), format!("{line}\n"));
    }

    #[test]
    fn what_jepsen_writes_is_read() {
        let edn =
            "; a comment\n#jepsen.history.Op{:index 0, :time 12N, :f :txn, :value #{1 2}} {:a \\a :b (1 #_ 2 x #_y)}";
        let json = "{\"index\":0,\"time\":12,\"f\":\"txn\",\"value\":[1,2]}\n{\"a\":\"a\",\"b\":[1,\"x\"]}\n";
        assert_eq!(back(edn).unwrap(), json);
    }

    #[test]
    fn ops_may_be_in_a_list_or_lists_themselves() {
        assert_eq!(back("; two\n[{:a 1}\n {:a 2}]").unwrap(), "{\"a\":1}\n{\"a\":2}\n");
        assert_eq!(back("[1 :ok :read nil]\n[2 :ok]").unwrap(), "[1,\"ok\",\"read\",null]\n[2,\"ok\"]\n");
    }

    fn json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<String>().prop_map(Value::String),
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::Array),
                proptest::collection::vec((any::<String>(), inner), 0..4)
                    .prop_map(|fields| Value::Object(fields.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn whatever_is_written_is_read_back(value in json()) {
            let line = serde_json::to_string(&serde_json::json!({ "index": 0, "type": "info", "f": "x y", "value": value })).unwrap();
            let mut out = Vec::new();
            edn(line.as_bytes(), &mut out).unwrap();
            prop_assert_eq!(back(std::str::from_utf8(&out).unwrap()).unwrap(), format!("{line}\n"));
        }
    }
}
