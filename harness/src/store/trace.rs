//! Reads the trace of a run, `messages.jsonl`. After a header, it has a line for each frame or, for a real system, for
//! up to a second of packets.
//!
//! ```json
//! {"format":1,"f":"messages"}
//! {"in":1300001,"out":null,"from":"n1","to":"n3","key":"relay/17","bytes":120,"what":"dropped","fault":1}
//! ```
//!
//! `testbed/proxy/trace.rs` writes the format. A trace may be cut short or edited, and its readers need different
//! fields. So a missing or mistyped field is no parse error: each reader skips the lines that lack what it needs.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read};

use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// One line of a trace. `Body` is `String` for a reader that needs bodies; the default skips them without allocating.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a, Body: Deserialize<'de> + Default"))]
pub(crate) struct TraceLine<'a, Body = IgnoredAny> {
    /// When the frame reached temblor's proxy, in ns since the run began.
    #[serde(rename = "in")]
    pub sent_ns: Field<'a>,
    /// When the proxy passed the frame on; null if it was lost.
    #[serde(rename = "out")]
    pub arrived_ns: Field<'a>,
    /// The name of the sender.
    pub from: Field<'a>,
    /// The name of the receiver.
    pub to: Field<'a>,
    /// The name that the sender gave the frame, such as `relay/17`, or else a hash.
    pub key: Field<'a>,
    /// The length of the frame.
    pub bytes: Field<'a>,
    /// `passed`, `dropped`, `held`, `delayed`, `doubled`, `down` or `reset`.
    #[serde(rename = "what")]
    pub outcome: Field<'a>,
    /// The id of the fault that caused the outcome, if any.
    pub fault: Field<'a>,
    /// The beginning of the frame's body, if the key is a hash.
    pub body: Body,
}

impl<'a, Body: Deserialize<'a> + Default> TraceLine<'a, Body> {
    /// Parses a line; `None` if its JSON is damaged. The header gives a line whose fields are all missing.
    pub(crate) fn parse(line: &'a [u8]) -> Option<Self> {
        serde_json::from_slice(line).ok()
    }
}

/// The value of one field. Each accessor returns `None` for a value that it doesn't accept.
#[derive(Debug, Default)]
pub(crate) enum Field<'a> {
    #[default]
    Missing,
    Null,
    Number(u64),
    /// A string, which is borrowed from the line unless it has escapes.
    Text(Cow<'a, str>),
    /// A value of a type that no field has.
    Invalid,
}

impl Field<'_> {
    /// A number that must be present.
    pub(crate) fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(*number),
            _ => None,
        }
    }

    /// A number that counts as 0 if it is missing.
    pub(crate) fn number_or_zero(&self) -> Option<u64> {
        if matches!(self, Self::Missing) { Some(0) } else { self.number() }
    }

    /// A number that may be missing or null, which gives `Some(None)`.
    pub(crate) fn nullable_number(&self) -> Option<Option<u64>> {
        if matches!(self, Self::Missing | Self::Null) { Some(None) } else { self.number().map(Some) }
    }

    /// A string that must be present.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// A string that counts as empty if it is missing.
    pub(crate) fn text_or_empty(&self) -> Option<&str> {
        if matches!(self, Self::Missing) { Some("") } else { self.text() }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Field<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FieldVisitor)
    }
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Field<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Field::Null)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Field::Number(number))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Field::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Field::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(Field::Invalid)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(Field::Invalid)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(Field::Invalid)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_seq(items).map(|_| Field::Invalid)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_map(entries).map(|_| Field::Invalid)
    }
}

/// Splits a stream into lines, reusing one buffer.
pub(crate) struct LineReader<R> {
    input: BufReader<R>,
    line: Vec<u8>,
    line_max: u64,
}

impl<R: Read> LineReader<R> {
    /// Creates a reader that returns a line of more than `line_max` bytes in pieces, which bounds its memory.
    pub(crate) fn new(input: R, line_max: u64) -> Self {
        Self { input: BufReader::with_capacity(1 << 18, input), line: Vec::new(), line_max }
    }

    /// The next line, with its LF if it has one; `None` at the end of the stream.
    pub(crate) fn next_line(&mut self) -> io::Result<Option<&[u8]>> {
        self.line.clear();
        let length = self.input.by_ref().take(self.line_max).read_until(b'\n', &mut self.line)?;
        Ok(if length == 0 { None } else { Some(&self.line) })
    }
}

/// The time at which the frame of a line was sent, without parsing the rest. temblor writes that field first.
pub(crate) fn peek_sent_ns(line: &[u8]) -> Option<u64> {
    std::str::from_utf8(sent_digits(line)?).ok()?.parse().ok()
}

/// Like [`peek_sent_ns`], but a time without digits counts as 0, and one with too many as `u64::MAX`.
pub(crate) fn peek_sent_ns_saturating(line: &[u8]) -> Option<u64> {
    let digits = sent_digits(line)?.iter().map(|byte| u64::from(byte - b'0'));
    Some(digits.fold(0_u64, |number, digit| number.saturating_mul(10).saturating_add(digit)))
}

fn sent_digits(line: &[u8]) -> Option<&[u8]> {
    let rest = line.strip_prefix(b"{\"in\":")?;
    Some(&rest[..rest.iter().take_while(|byte| byte.is_ascii_digit()).count()])
}

/// The key in a line. The rest is only parsed if the key has JSON escapes.
pub(crate) fn peek_key(line: &[u8]) -> Option<Cow<'_, str>> {
    const KEY: &[u8] = b"\"key\":\"";
    let rest = &line[memchr::memmem::find(line, KEY)? + KEY.len()..];
    let end = memchr::memchr2(b'"', b'\\', rest)?;
    if rest[end] == b'"' {
        return std::str::from_utf8(&rest[..end]).ok().map(Cow::Borrowed);
    }

    let line: TraceLine<'_> = TraceLine::parse(line)?;
    Some(Cow::Owned(line.key.text()?.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peeking_agrees_with_parsing() {
        let bytes = br#"{"in":13,"out":null,"key":"relay/17","what":"dropped","fault":1,"body":"\"a"}"#;
        let line = TraceLine::<String>::parse(bytes).unwrap();

        assert_eq!([line.sent_ns.number(), peek_sent_ns(bytes), peek_sent_ns_saturating(bytes)], [Some(13); 3]);
        assert_eq!([line.key.text(), peek_key(bytes).as_deref()], [Some("relay/17"); 2]);
        assert_eq!(line.arrived_ns.nullable_number(), Some(None));
        assert_eq!(line.fault.nullable_number(), Some(Some(1)));
        assert_eq!(line.outcome.text(), Some("dropped"));
        assert_eq!(line.body, "\"a");
    }

    #[test]
    fn a_damaged_field_leaves_the_others_readable() {
        let bytes = br#"{"in":-1,"out":[{}],"bytes":null,"body":7,"to":"n\u0031"}"#;
        let line: TraceLine<'_> = TraceLine::parse(bytes).unwrap();

        assert_eq!(line.sent_ns.number(), None);
        assert_eq!(line.arrived_ns.nullable_number(), None);
        assert_eq!(line.bytes.number_or_zero(), None);
        assert_eq!([line.key.text(), line.key.text_or_empty()], [None, Some("")]);
        assert_eq!(line.to.text(), Some("n1"));
        assert!(TraceLine::<IgnoredAny>::parse(&bytes[..20]).is_none());
    }

    #[test]
    fn long_lines_come_in_pieces_and_the_last_needs_no_lf() {
        let mut reader = LineReader::new(&b"a\nbcdef\ng"[..], 4);
        for expected in ["a\n", "bcde", "f\n", "g"] {
            assert_eq!(reader.next_line().unwrap(), Some(expected.as_bytes()));
        }
        assert_eq!(reader.next_line().unwrap(), None);
    }
}
