//! Parses EDN (github.com/edn-format/edn), everything else that Clojure prints, and JSON.
//!
//! The result is a JSON value. Keywords, symbols and characters become strings, and tags are dropped. A number that
//! JSON can't hold exactly becomes a string too. A set becomes `{"#set":[...]}` with sorted items, so that equal sets
//! are equal values.
//!
//! **Why not a library?** EDN libraries refuse `#object[...]`, `#<...>` and other forms that Clojure prints into
//! histories. JSON shares this parser because serde_json rounds big integers, and does not say where the items of an
//! array begin.

mod atoms;

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::ledger::values::identity;

/// The deepest nesting of a form.
const DEPTH_MAX: usize = 100;
/// The only key of the object that represents a set.
pub(crate) const SET: &str = "#set";

/// The class of bytes that count as white space.
const BLANK: u8 = 1;
/// The class of bytes that end a word.
const ENDS_WORD: u8 = 2;

/// The language of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Edn,
    Json,
}

/// A position in a text. After an error it is where the error was found.
pub(crate) struct Parser<'a> {
    text: &'a [u8],
    /// The index of the next byte.
    pub position: usize,
    dialect: Dialect,
    /// By byte: its classes, [`BLANK`] and [`ENDS_WORD`], in this dialect.
    classes: &'static [u8; 256],
    /// Whether a list had `...` in place of its last items.
    pub is_abridged: bool,
}

/// Builds the table of byte classes. Commas are white space, and in JSON so are colons.
const fn classes(is_json: bool) -> [u8; 256] {
    let mut classes = [0; 256];
    let mut byte = 0;
    while byte < classes.len() {
        classes[byte] = match byte as u8 {
            b' ' | b',' | b'\t'..=b'\r' => BLANK | ENDS_WORD,
            b':' if is_json => BLANK | ENDS_WORD,
            0..b' ' | b'{' | b'}' | b'[' | b']' | b'(' | b')' | b'"' | b';' => ENDS_WORD,
            _ => 0,
        };
        byte += 1;
    }
    classes
}

/// The items of a list or a set.
pub(crate) fn items(value: &Value) -> Option<&[Value]> {
    value.get(SET).unwrap_or(value).as_array().map(Vec::as_slice)
}

/// A value as the key of a JSON object.
pub(crate) fn key_text(key: &Value) -> String {
    key.as_str().map_or_else(|| identity(key), str::to_owned)
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a [u8], dialect: Dialect) -> Self {
        let classes = if dialect == Dialect::Edn { &const { classes(false) } } else { &const { classes(true) } };
        Self { text, position: 0, dialect, classes, is_abridged: false }
    }

    /// Skips white space and comments, and returns the byte after them.
    #[inline(always)]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let mut at = self.position;
        while self.text.get(at).is_some_and(|byte| self.classes[usize::from(*byte)] & BLANK != 0) {
            at += 1;
        }
        self.position = at;
        match *self.text.get(at)? {
            b';' if self.dialect == Dialect::Edn => self.skip_comments(),
            byte => Some(byte),
        }
    }

    #[cold]
    fn skip_comments(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.position)? {
                b';' => {
                    self.position =
                        memchr::memchr(b'\n', self.rest()).map_or(self.text.len(), |end| self.position + end)
                }
                byte if self.classes[usize::from(byte)] & BLANK != 0 => self.position += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Like [`peek`](Self::peek), but also skips forms that `#_` discards.
    #[inline(always)]
    pub(crate) fn peek_form(&mut self, depth: usize) -> Result<Option<u8>, String> {
        match self.peek() {
            Some(b'#') => self.skip_discarded(depth),
            next => Ok(next),
        }
    }

    #[cold]
    fn skip_discarded(&mut self, depth: usize) -> Result<Option<u8>, String> {
        while self.peek() == Some(b'#') && self.rest().starts_with(b"#_") {
            self.position += 2;
            self.form(depth + 1)?;
        }
        Ok(self.peek())
    }

    /// The text that was not parsed yet.
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text[self.position..]
    }

    /// Parses the next form. `depth` is how deeply it is nested, 0 at the top level.
    #[inline]
    pub(crate) fn form(&mut self, depth: usize) -> Result<Value, String> {
        match self.natural() {
            Some(number) => Ok(number.into()),
            None => self.general_form(depth),
        }
    }

    /// Parses any form that the fast path for small natural numbers does not.
    fn general_form(&mut self, depth: usize) -> Result<Value, String> {
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply".to_owned());
        }
        let is_edn = self.dialect == Dialect::Edn;
        match self.peek_form(depth)?.ok_or("it ends unexpectedly")? {
            b'{' => self.map(depth, None),
            b'[' => self.list(b']', depth).map(Value::Array),
            b'"' => self.string().map(|text| Value::String(text.into_owned())),
            byte @ (b'}' | b']' | b')') => Err(format!("unexpected `{}`", char::from(byte))),
            b'(' if is_edn => self.list(b')', depth).map(Value::Array),
            b'#' if is_edn => self.dispatch_form(depth),
            b'\\' if is_edn => self.character(),
            // Metadata is no part of a value.
            b'^' if is_edn => {
                self.position += 1;
                self.form(depth + 1)?;
                self.form(depth + 1)
            }
            _ => self.atom(),
        }
    }

    /// Parses a map. `entry` gets each key, which may not be UTF-8, and has to parse its value.
    pub(crate) fn entries(
        &mut self,
        depth: usize,
        mut entry: impl FnMut(&mut Self, Cow<'a, [u8]>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.position += 1;
        loop {
            let key = match self.peek_form(depth)? {
                Some(b'}') => break,
                Some(b':') => Cow::Borrowed(&self.word_bytes()[1..]),
                Some(b'"') => match self.string()? {
                    Cow::Borrowed(key) => Cow::Borrowed(key.as_bytes()),
                    Cow::Owned(key) => Cow::Owned(key.into_bytes()),
                },
                _ => Cow::Owned(key_text(&self.form(depth + 1)?).into_bytes()),
            };
            if self.peek_form(depth)? == Some(b'}') {
                return Err("a map has a key without a value".to_owned());
            }
            entry(self, key)?;
        }
        self.position += 1;
        Ok(())
    }

    /// Skips the tag of a record, such as `#jepsen.history.Op`.
    pub(crate) fn skip_tag(&mut self) -> Result<(), String> {
        if matches!(self.rest(), [b'#', letter, ..] if letter.is_ascii_alphabetic()) {
            self.word()?;
        }
        Ok(())
    }

    /// Parses a map. `namespace` is the prefix for its keys in `#:namespace{...}`.
    fn map(&mut self, depth: usize, namespace: Option<&str>) -> Result<Value, String> {
        let mut map = Map::new();
        self.entries(depth, |parser, key| {
            let key = atoms::utf8(&key)?;
            let key = match namespace {
                Some(namespace) if !key.contains('/') => format!("{namespace}/{key}"),
                _ => key.to_owned(),
            };
            map.insert(key, parser.form(depth + 1)?);
            Ok(())
        })?;
        Ok(Value::Object(map))
    }

    /// Parses the items from an opening bracket up to the bracket `end`.
    fn list(&mut self, end: u8, depth: usize) -> Result<Vec<Value>, String> {
        self.position += 1;
        let mut items = Vec::new();
        while self.peek_form(depth)? != Some(end) {
            match self.natural() {
                Some(number) => items.push(number.into()),
                None => items.push(self.general_form(depth + 1)?),
            }
        }
        self.position += 1;
        Ok(items)
    }

    /// A form that begins with `#`.
    fn dispatch_form(&mut self, depth: usize) -> Result<Value, String> {
        self.position += 1;
        match self.rest().first().ok_or("it ends unexpectedly")? {
            b'{' => self.list(b'}', depth).map(set),
            b'"' => self.pattern(),
            b'<' => self.unreadable(),
            // `##Inf` and `#'name` become strings.
            b'#' | b'\'' => self.word().map(|word| Value::String(format!("#{word}"))),
            b'(' => self.form(depth + 1),
            b':' => {
                let namespace = &self.word()?[1..];
                if self.peek() != Some(b'{') {
                    return Err("a namespace needs a map".to_owned());
                }
                self.map(depth, Some(namespace))
            }
            _ => {
                self.word()?;
                self.form(depth + 1)
            }
        }
    }
}

/// Represents a set as an object whose items are sorted.
fn set(mut items: Vec<Value>) -> Value {
    items.sort_by_cached_key(|item| item.as_i64().ok_or_else(|| identity(item)));
    Value::Object(Map::from_iter([(SET.to_owned(), Value::Array(items))]))
}
