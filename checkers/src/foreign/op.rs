//! An op as Jepsen records it, and its parser for EDN or JSON.

use serde_json::Value;

use crate::edn::{Parser, key_text};
use crate::excerpt::excerpt;
use crate::op::Kind;

/// One op of a foreign history.
#[derive(Clone, Debug)]
pub(super) struct JepsenOp {
    /// The op's first line in the file, from 1.
    pub line: u64,
    /// The op's time in ns, if the file has one.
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
    /// Whether the op has an `:index`.
    pub has_index: bool,
    /// Whether the file shows only a part of the value.
    pub is_abridged: bool,
}

/// The parts of an op in a list.
const POSITIONAL_FIELDS: [Field; 5] = [Field::Process, Field::Type, Field::F, Field::Value, Field::Error];

/// The keys that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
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

impl Field {
    fn from_key(key: &[u8]) -> Option<Field> {
        Some(match key {
            b"process" => Field::Process,
            b"type" => Field::Type,
            b"f" => Field::F,
            b"value" => Field::Value,
            b"error" => Field::Error,
            b"key" => Field::Key,
            b"time" => Field::Time,
            b"final?" => Field::Final,
            b"index" => Field::Index,
            [b':', ..] => return Field::from_key(&key[key.iter().take_while(|byte| **byte == b':').count()..]),
            _ => return None,
        })
    }
}

impl JepsenOp {
    /// Parses `{:process 3, :type :invoke, :f :write, :value 4}` or `[3 :invoke :write 4]`. An op is large, so it stays
    /// in a box.
    pub(super) fn parse(parser: &mut Parser<'_>) -> Result<Box<JepsenOp>, String> {
        let text = parser.rest();
        let mut op = Box::new(JepsenOp::new(Value::Null, Kind::Info, Value::Null, Value::Null));
        let mut kind = None;
        // One bit for each field, to reject duplicates.
        let mut seen_fields = 0_u16;

        // A Clojure record has a tag before its map.
        parser.skip_tag()?;
        if parser.peek() == Some(b'{') {
            parser.entries(0, |parser, key| {
                let Some(field) = Field::from_key(&key) else { return parser.form(1).map(drop) };
                op.parse_field(field, parser, &mut kind)?;
                let is_new = seen_fields & 1 << field as u16 == 0;
                seen_fields |= 1 << field as u16;
                if is_new { Ok(()) } else { Err(format!("it has `{}` twice", String::from_utf8_lossy(&key))) }
            })?;
        } else if let Value::Array(items) = parser.form(0)? {
            for (field, item) in POSITIONAL_FIELDS.into_iter().zip(items) {
                op.set(field, item, &mut kind);
            }
        }

        let Some(kind) = kind else {
            let found = excerpt(text.split(|byte| *byte == b'\n').next().unwrap_or_default());
            return Err(format!("it needs a type, one of invoke, ok, fail and info; found {found}"));
        };
        op.kind = kind;
        Ok(op)
    }

    /// Parses the value of a key.
    #[inline(always)]
    fn parse_field(&mut self, field: Field, parser: &mut Parser<'_>, kind: &mut Option<Kind>) -> Result<(), String> {
        let start = parser.position;
        if self.parse_field_fast(field, parser, kind).is_some() {
            return Ok(());
        }

        // Rewind, and parse it in general. The parser sets `is_abridged` at a `...`, which matters only in the value.
        parser.position = start;
        parser.is_abridged = false;
        self.set(field, parser.form(1)?, kind);
        self.is_abridged |= parser.is_abridged && field == Field::Value;
        Ok(())
    }

    /// The fast path for a plain number or keyword, which builds no `Value`. Returns `None` for any other form.
    #[inline(always)]
    fn parse_field_fast(&mut self, field: Field, parser: &mut Parser<'_>, kind: &mut Option<Kind>) -> Option<()> {
        match field {
            Field::Index => {
                parser.natural()?;
                self.has_index = true;
            }
            Field::Time => self.time = Some(parser.natural()?),
            Field::Type => *kind = Some(kind_from_name(parser.keyword()?)?),
            Field::F => {
                let name = parser.keyword().filter(|name| !name.starts_with(b":"))?;
                self.f = std::str::from_utf8(name).ok()?.to_owned();
            }
            _ => return None,
        }
        Some(())
    }

    /// Stores a field. The type goes into `kind`, so that the caller can tell whether the op has one.
    #[inline(always)]
    fn set(&mut self, field: Field, value: Value, kind: &mut Option<Kind>) {
        match field {
            Field::Process => self.process = value,
            Field::Type => *kind = value.as_str().and_then(self::kind),
            Field::F => self.f = function_name(value),
            Field::Value => self.value = value,
            Field::Error => self.error = value,
            Field::Key => self.key = value,
            Field::Time => self.time = value.as_u64().or(value.as_f64().map(|time| time as u64)),
            Field::Final => self.is_final = value == true,
            Field::Index => self.has_index = !value.is_null(),
        }
    }

    /// An op with only the parts that every syntax has.
    #[inline]
    pub(super) fn new(process: Value, kind: Kind, f: Value, value: Value) -> JepsenOp {
        JepsenOp {
            line: 0,
            time: None,
            process,
            kind,
            f: function_name(f),
            value,
            key: Value::Null,
            error: Value::Null,
            is_final: false,
            has_index: false,
            is_abridged: false,
        }
    }

    /// Whether the op belongs to the process that injects faults.
    pub(crate) fn is_of_nemesis(&self) -> bool {
        matches!(self.process.as_str(), Some("nemesis" | ":nemesis"))
    }
}

/// The name of an op's function, without leading colons.
#[inline]
fn function_name(f: Value) -> String {
    match f {
        Value::String(f) if !f.starts_with(':') => f,
        Value::Null => String::new(),
        other => key_text(&other).trim_start_matches(':').to_owned(),
    }
}

/// The type with this name, with or without the colon of a keyword.
pub(super) fn kind(word: &str) -> Option<Kind> {
    kind_from_name(word.strip_prefix(':').unwrap_or(word).as_bytes())
}

fn kind_from_name(word: &[u8]) -> Option<Kind> {
    [Kind::Invoke, Kind::Ok, Kind::Fail, Kind::Info]
        .into_iter()
        .find(|kind| word.eq_ignore_ascii_case(name(*kind).as_bytes()))
}

/// The name of a type.
pub(super) fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Invoke => "invoke",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}
