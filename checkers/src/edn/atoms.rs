//! Parses the EDN and JSON forms that contain no others: words, numbers, strings and characters. Jepsen's histories are
//! imported this way, with every form mapped to a JSON value.
//!
//! `Parser::form` calls these methods when it meets such a form. They read `text` from `position` on, and move
//! `position` past the form.

use std::borrow::Cow;

use serde_json::{Number, Value};

use super::{Dialect, ENDS_WORD, Parser};
use crate::excerpt::excerpt;
use crate::ledger::reads::as_integer;

/// The most digits of a decimal that every `f64` keeps.
const DIGITS_EXACT: usize = 15;

impl<'a> Parser<'a> {
    /// The text up to white space or a bracket; never empty.
    pub(super) fn word(&mut self) -> Result<&'a str, String> {
        match self.word_bytes() {
            [] => Err(format!("unexpected `{}`", excerpt(&self.rest()[..self.rest().len().min(1)]))),
            word => utf8(word),
        }
    }

    /// Consumes the bytes up to white space or a bracket, which may be none.
    #[inline(always)]
    pub(super) fn word_bytes(&mut self) -> &'a [u8] {
        let rest = self.rest();
        let length =
            rest.iter().position(|byte| self.classes[usize::from(*byte)] & ENDS_WORD != 0).unwrap_or(rest.len());
        self.position += length;
        &rest[..length]
    }

    /// Consumes the next form if it is just up to 18 digits, as most are. Otherwise the cursor stays.
    #[inline(always)]
    pub(crate) fn natural(&mut self) -> Option<u64> {
        let rest = self.rest();
        let mut number = 0;
        for (length, byte) in rest.iter().take(19).enumerate() {
            match byte.wrapping_sub(b'0') {
                digit @ 0..=9 => number = number * 10 + u64::from(digit),
                _ if length == 0 || self.classes[usize::from(*byte)] & ENDS_WORD == 0 => break,
                _ => {
                    self.position += length;
                    return Some(number);
                }
            }
        }
        None
    }

    /// The name of the next form, if it is a keyword. It may not be UTF-8.
    #[inline(always)]
    pub(crate) fn keyword(&mut self) -> Option<&'a [u8]> {
        (self.peek() == Some(b':')).then(|| &self.word_bytes()[1..])
    }

    /// A constant, number, keyword or symbol.
    pub(super) fn atom(&mut self) -> Result<Value, String> {
        let word = self.word()?;
        if let Some(number) = number(word) {
            // In JSON, 1.0 and 1 are the same number.
            if self.dialect == Dialect::Json
                && number.is_f64()
                && let Some(integer) = as_integer(&number)
            {
                return Ok(Value::from(integer));
            }
            return Ok(number);
        }

        Ok(match (word, self.dialect) {
            ("nil", Dialect::Edn) | ("null", Dialect::Json) => Value::Null,
            ("true", _) => Value::Bool(true),
            ("false", _) => Value::Bool(false),
            ("NaN" | "Infinity" | "-Infinity", _) => Value::from(word),
            (_, Dialect::Json) => return Err(format!("expected a value, found {}", excerpt(word.as_bytes()))),
            _ => {
                // Clojure prints `...` for the rest of a collection that is too long.
                self.is_abridged |= word == "...";
                Value::from(word.strip_prefix(':').unwrap_or(word))
            }
        })
    }

    /// A string, from its opening quotation mark on.
    pub(super) fn string(&mut self) -> Result<Cow<'a, str>, String> {
        let raw = self.quoted()?;
        if raw.contains('\\') { unescaped(raw).map(Cow::Owned) } else { Ok(Cow::Borrowed(raw)) }
    }

    /// Parses a regular expression, and leaves its escapes as they are.
    pub(super) fn pattern(&mut self) -> Result<Value, String> {
        self.quoted().map(Value::from)
    }

    /// `#<Object text>`, as Clojure printed Java objects before version 1.7.
    pub(super) fn unreadable(&mut self) -> Result<Value, String> {
        let rest = self.rest();
        let mut depth = 0;
        for (at, byte) in rest.iter().enumerate() {
            match byte {
                b'<' => depth += 1,
                // An arrow, `->`, closes nothing.
                b'>' if rest[at - 1] != b'-' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                self.position += at + 1;
                return Ok(Value::from(String::from_utf8_lossy(&rest[..=at])));
            }
        }

        self.position += rest.len();
        Err("`#<` is not closed".to_owned())
    }

    /// Parses a character such as `\a`, `\newline` or `\u00e9`, as a string.
    pub(super) fn character(&mut self) -> Result<Value, String> {
        self.position += 1;
        if let Some(byte) = self.rest().first().filter(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric()) {
            self.position += 1;
            return Ok(Value::from(char::from(*byte).to_string()));
        }

        let text = match self.word()? {
            "newline" => "\n".to_owned(),
            "space" => " ".to_owned(),
            "tab" => "\t".to_owned(),
            "return" => "\r".to_owned(),
            "formfeed" => "\x0c".to_owned(),
            "backspace" => "\x08".to_owned(),
            code if code.len() == 5 && code.starts_with('u') => unescaped(&format!("\\{code}"))?,
            other => other.to_owned(),
        };
        Ok(Value::String(text))
    }

    /// The text between two quotation marks, with its escapes.
    fn quoted(&mut self) -> Result<&'a str, String> {
        let rest = &self.rest()[1..];
        let mut end = 0;
        loop {
            let Some(found) = rest.get(end..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) else {
                self.position = self.text.len();
                return Err("a string is not closed".to_owned());
            };
            end += found;
            if rest[end] == b'"' {
                break;
            }

            // Skip the backslash and the byte that it escapes.
            end += 2;
        }
        self.position += end + 2;
        utf8(&rest[..end])
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|_| format!("not UTF-8: {}", excerpt(bytes)))
}

/// Resolves the escapes in the text of a string.
fn unescaped(raw: &str) -> Result<String, String> {
    // Collect UTF-16 units, because an escape may be one half of a surrogate pair.
    let mut units = Vec::with_capacity(raw.len());
    let mut rest = raw;
    while let Some((plain, escape)) = rest.split_once('\\') {
        units.extend(plain.encode_utf16());
        let octal = escape.bytes().take(3).take_while(|digit| (b'0'..=b'7').contains(digit)).count();
        let (unit, length) = match escape.as_bytes().first() {
            Some(b'n') => (Some(0x0A), 1),
            Some(b't') => (Some(0x09), 1),
            Some(b'r') => (Some(0x0D), 1),
            Some(b'f') => (Some(0x0C), 1),
            Some(b'b') => (Some(0x08), 1),
            Some(byte @ (b'"' | b'\\' | b'/')) => (Some(u16::from(*byte)), 1),
            Some(b'u') => (escape.get(1..5).and_then(|digits| u16::from_str_radix(digits, 16).ok()), 5),
            _ => (u16::from_str_radix(&escape[..octal], 8).ok(), octal),
        };
        units.push(unit.ok_or_else(|| format!("a string has an unknown escape: \\{}", excerpt(escape.as_bytes())))?);
        rest = &escape[length..];
    }
    units.extend(rest.encode_utf16());
    Ok(String::from_utf16(&units).unwrap_or_else(|_| escape_lone_surrogates(&units)))
}

/// Decodes invalid UTF-16. A lone surrogate stays an escape, so that different strings stay different.
fn escape_lone_surrogates(units: &[u16]) -> String {
    char::decode_utf16(units.iter().copied())
        .map(|unit| unit.map_or_else(|lone| format!("\\u{:04x}", lone.unpaired_surrogate()), String::from))
        .collect()
}

/// The word as a number, if it is an integer or a decimal.
fn number(word: &str) -> Option<Value> {
    let unsigned = word.strip_prefix(['-', '+']).unwrap_or(word);
    if !unsigned.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    if let Ok(number) = word.parse::<i64>() {
        return Some(Value::from(number));
    }

    // `N` marks a big integer. One that fits no JSON number becomes a normalized string, so that it stays exact.
    let sign = if word.starts_with('-') { "-" } else { "" };
    let digits = unsigned.strip_suffix('N').unwrap_or(unsigned);
    if digits.bytes().all(|byte| byte.is_ascii_digit()) {
        let exact = format!("{sign}{digits}").parse().ok().and_then(Number::from_i128);
        return Some(exact.map_or_else(|| format!("{sign}{}N", digits.trim_start_matches('0')).into(), Value::Number));
    }
    if let Some(digits) = digits.strip_prefix("0x") {
        return i64::from_str_radix(&format!("{sign}{digits}"), 16).ok().map(Value::from);
    }

    // `M` marks an exact decimal. It stays a string if an `f64` would round it.
    let decimal = word.strip_suffix('M');
    if decimal.is_some_and(|decimal| decimal.bytes().filter(u8::is_ascii_digit).count() > DIGITS_EXACT) {
        return Some(Value::from(word));
    }
    // Databases return whole numbers as decimals too: `100M`.
    let integer = decimal.and_then(|decimal| decimal.parse::<i64>().ok()).map(Number::from);
    integer.or_else(|| Number::from_f64(decimal.unwrap_or(word).parse().ok()?)).map(Value::Number)
}
