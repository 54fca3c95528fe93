//! An op as Jepsen records it, and how it is read from a map or a list.

use serde_json::Value;

use crate::edn::{Parser, key_text};
use crate::excerpt::excerpt;
use crate::op::Kind;

/// One op of a foreign history.
#[derive(Clone, Debug)]
pub struct JepsenOp {
    /// Its first line in the file, from 1.
    pub line: u64,
    /// Its time in ns, if the file has one.
    pub time: Option<u64>,
    /// A number, a name, or null.
    pub process: Value,
    pub kind: Kind,
    /// Empty if the op has none, as in Elle's examples.
    pub f: String,
    pub value: Value,
    /// `:key`, which some tests have beside the value; otherwise null.
    pub key: Value,
    pub error: Value,
    /// `:final?`, Maelstrom's mark on the reads after recovery.
    pub is_final: bool,
    pub has_index: bool,
    /// Whether the file shows only a part of the value.
    pub is_abridged: bool,
}

/// The parts of an op in a list.
const IN_LIST: [Part; 5] = [Part::Process, Part::Type, Part::F, Part::Value, Part::Error];

/// The keys that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Process,
    Type,
    F,
    Value,
    Error,
    Key,
    Time,
    Final,
    Index,
}

impl Part {
    fn of(key: &[u8]) -> Option<Part> {
        Some(match key {
            b"process" => Part::Process,
            b"type" => Part::Type,
            b"f" => Part::F,
            b"value" => Part::Value,
            b"error" => Part::Error,
            b"key" => Part::Key,
            b"time" => Part::Time,
            b"final?" => Part::Final,
            b"index" => Part::Index,
            [b':', ..] => return Part::of(&key[key.iter().take_while(|byte| **byte == b':').count()..]),
            _ => return None,
        })
    }
}

impl JepsenOp {
    /// Parses `{:process 3, :type :invoke, :f :write, :value 4}` or `[3 :invoke :write 4]`. An op is large, so it stays in a box.
    pub fn parse(parser: &mut Parser<'_>) -> Result<Box<JepsenOp>, String> {
        let text = parser.rest();
        let found = || excerpt(text.split(|byte| *byte == b'\n').next().unwrap_or_default());
        let mut op = Box::new(JepsenOp::new(Value::Null, Kind::Info, Value::Null, Value::Null));
        let (mut kind, mut seen) = (None, 0_u16);
        parser.skip_tag()?;
        if parser.peek() == Some(b'{') {
            parser.entries(0, |parser, key| {
                let Some(part) = Part::of(&key) else { return parser.form(1).map(drop) };
                op.parse_part(part, parser, &mut kind)?;
                let is_new = seen & 1 << part as u16 == 0;
                seen |= 1 << part as u16;
                if is_new { Ok(()) } else { Err(format!("it has `{}` twice", String::from_utf8_lossy(&key))) }
            })?;
        } else if let Value::Array(items) = parser.form(0)? {
            IN_LIST.into_iter().zip(items).for_each(|(part, item)| op.set(part, item, &mut kind));
        }
        op.kind =
            kind.ok_or_else(|| format!("it needs a type, one of invoke, ok, fail and info; found {}", found()))?;
        Ok(op)
    }

    /// Parses the value of a key. Its usual form needs no `Value`.
    #[inline(always)]
    fn parse_part(&mut self, part: Part, parser: &mut Parser<'_>, kind: &mut Option<Kind>) -> Result<(), String> {
        let at = parser.at;
        let is_done = match part {
            Part::Index => parser.natural().map(|_| self.has_index = true),
            Part::Time => parser.natural().map(|time| self.time = Some(time)),
            Part::Type => parser.keyword().and_then(kind_of).map(|its| *kind = Some(its)),
            Part::F => parser
                .keyword()
                .filter(|f| !f.starts_with(b":"))
                .and_then(|f| std::str::from_utf8(f).ok())
                .map(|f| self.f = f.to_owned()),
            _ => None,
        };
        if is_done.is_none() {
            (parser.at, parser.is_abridged) = (at, false);
            self.set(part, parser.form(1)?, kind);
            self.is_abridged |= parser.is_abridged && part == Part::Value;
        }
        Ok(())
    }

    #[inline(always)]
    fn set(&mut self, part: Part, value: Value, kind: &mut Option<Kind>) {
        match part {
            Part::Process => self.process = value,
            Part::Type => *kind = value.as_str().and_then(self::kind),
            Part::F => self.f = function(value),
            Part::Value => self.value = value,
            Part::Error => self.error = value,
            Part::Key => self.key = value,
            Part::Time => self.time = value.as_u64().or(value.as_f64().map(|time| time as u64)),
            Part::Final => self.is_final = value == true,
            Part::Index => self.has_index = !value.is_null(),
        }
    }

    /// An op with only the parts that every syntax has.
    #[inline]
    pub fn new(process: Value, kind: Kind, f: Value, value: Value) -> JepsenOp {
        let (f, key, error) = (function(f), Value::Null, Value::Null);
        let (is_final, has_index, is_abridged) = (false, false, false);
        JepsenOp { line: 0, time: None, process, kind, f, value, key, error, is_final, has_index, is_abridged }
    }

    /// Whether it is an op of the process that injects faults.
    pub fn is_of_nemesis(&self) -> bool {
        matches!(self.process.as_str(), Some("nemesis" | ":nemesis"))
    }
}

#[inline]
fn function(f: Value) -> String {
    match f {
        Value::String(f) if !f.starts_with(':') => f,
        Value::Null => String::new(),
        other => key_text(&other).trim_start_matches(':').to_owned(),
    }
}

/// The type with this name, with or without the colon of a keyword.
pub fn kind(word: &str) -> Option<Kind> {
    kind_of(word.strip_prefix(':').unwrap_or(word).as_bytes())
}

fn kind_of(word: &[u8]) -> Option<Kind> {
    [Kind::Invoke, Kind::Ok, Kind::Fail, Kind::Info]
        .into_iter()
        .find(|kind| word.eq_ignore_ascii_case(name(*kind).as_bytes()))
}

/// The name of a type.
pub fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Invoke => "invoke",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}
