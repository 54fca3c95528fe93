//! Patterns for JSON lines, such as `{"msg":"won","term":<term>}`. A line matches if it has these fields, in any order.
//!
//! A line may hold several records: in an array, at any depth, or one after the other. Each can be an event.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};

use super::pattern::Pattern;
use super::texts::{LineMatch, PLACEHOLDERS, PatternKey};

/// How deep the records of a line may be nested. An OpenTelemetry export needs 10 levels.
const DEPTH_MAX: usize = 32;

/// The fields of a line. They stay as they are written, so that no long number is rounded.
pub(super) type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// A pattern that is a JSON object: the name of each field, with a pattern for its value.
#[derive(Debug)]
pub(super) struct ObjectPattern {
    fields: Vec<(String, FieldPattern)>,
}

#[derive(Debug)]
enum FieldPattern {
    Object(ObjectPattern),
    /// An array with one element that has a placeholder. Each element of the line's array that fits it is a match.
    Each(Box<FieldPattern>),
    Text(Box<Pattern>),
}

impl ObjectPattern {
    /// The pattern in a text that is a JSON object, with or without its braces.
    pub(super) fn new(key: PatternKey, text: &str) -> Option<Self> {
        static TOKEN: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*"|<[a-z:*]+>"#).expect("it is valid"));
        if !text.starts_with(['{', '"']) {
            return None;
        }

        // Put quotes around each placeholder outside a string, so that the pattern is valid JSON.
        let quoted = TOKEN.replace_all(text, |token: &Captures<'_>| {
            if token[0].starts_with('<') { format!("\"{}\"", &token[0]) } else { token[0].to_owned() }
        });
        let object = if text.starts_with('{') { quoted.into_owned() } else { format!("{{{quoted}}}") };
        Self::of(key, &serde_json::from_str(&object).ok()?)
    }

    fn of(key: PatternKey, object: &Value) -> Option<Self> {
        let fields = object.as_object().filter(|fields| !fields.is_empty())?;
        Some(Self { fields: fields.iter().map(|(name, value)| (name.clone(), FieldPattern::of(key, value))).collect() })
    }

    /// Whether a text has the names of all fields of the pattern, and their plain words.
    pub(crate) fn resembles(&self, text: &str) -> bool {
        self.fields.iter().all(|(name, pattern)| pattern.resembles(text) && text.contains(&format!("\"{name}\"")))
    }

    /// The matches of a record's fields. Each is `empty` with the values of the placeholders.
    pub(super) fn matches(&self, fields: &Fields<'_>, empty: LineMatch) -> Vec<LineMatch> {
        let mut matches = vec![empty];
        // A match collects the parts of its group from the last to the first.
        for (name, pattern) in self.fields.iter().rev() {
            let Some(value) = fields.get(name) else { return Vec::new() };
            matches = matches.into_iter().flat_map(|matched| pattern.matches(value, matched)).collect();
        }
        matches
    }
}

impl FieldPattern {
    fn of(key: PatternKey, value: &Value) -> Self {
        if let Some(object) = ObjectPattern::of(key, value) {
            return Self::Object(object);
        }
        match value {
            Value::Array(elements) if elements.len() == 1 && names_an_event(&elements[0].to_string()) => {
                Self::Each(Box::new(Self::of(key, &elements[0])))
            }
            Value::String(text) => Self::Text(Box::new(Pattern::new(key, "", text))),
            other => Self::Text(Box::new(Pattern::new(key, "", &other.to_string()))),
        }
    }

    fn resembles(&self, text: &str) -> bool {
        match self {
            Self::Object(object) => object.resembles(text),
            Self::Each(element) => element.resembles(text),
            Self::Text(pattern) => text.contains(&pattern.keyword),
        }
    }

    /// The matches of a field's value, each added to what the record's other fields have `matched`.
    fn matches(&self, value: &RawValue, mut matched: LineMatch) -> Vec<LineMatch> {
        match self {
            Self::Object(object) => fields_of(value).map_or_else(Vec::new, |fields| object.matches(&fields, matched)),
            Self::Each(pattern) => {
                elements_of(value).into_iter().flat_map(|element| pattern.matches(element, matched.clone())).collect()
            }
            Self::Text(pattern) if pattern.match_whole(text_of(value).trim_end_matches(['\r', '\n']), &mut matched) => {
                vec![matched]
            }
            Self::Text(_) => Vec::new(),
        }
    }
}

/// Whether a part of a pattern has a placeholder that tells events apart. An entry is one command, even in an array.
fn names_an_event(text: &str) -> bool {
    let text = text.replace(":hex>", ">");
    PLACEHOLDERS.iter().any(|placeholder| *placeholder != "<entry>" && text.contains(placeholder))
}

/// The first object in a line, which may follow a prefix.
pub(super) fn fields_in(line: &str) -> Option<Fields<'_>> {
    Deserializer::from_str(&line[first_object(line)?..]).into_iter().next()?.ok()
}

fn first_object(line: &str) -> Option<usize> {
    line.match_indices('{').map(|(at, _)| at).find(|at| line[at + 1..].trim_start().starts_with('"'))
}

/// Whether a line may hold more than one record. This rules out most lines without parsing them.
pub(super) fn may_have_records(line: &str) -> bool {
    let Some(start) = first_object(line) else { return false };
    let mut after_objects = line[start..].split('}').skip(1);
    line[start..].contains('[') || after_objects.any(|rest| rest.trim_start_matches([' ', ',']).starts_with('{'))
}

/// Offers each record of a line to `read`, in order, with its depth. If that returns false, the arrays within the record
/// are searched too. Returns the rest of the line, if it begins another record but is no valid JSON.
pub(super) fn read_records<'a>(line: &'a str, read: &mut impl FnMut(&Fields<'_>, usize) -> bool) -> Option<&'a str> {
    let mut rest = &line[first_object(line)?..];
    while rest.starts_with('{') {
        let mut values = Deserializer::from_str(rest).into_iter::<&RawValue>();
        let Some(Ok(record)) = values.next() else { return Some(rest) };
        read_record(record, 0, read);
        rest = rest[values.byte_offset()..].trim_start_matches([' ', ',', '[', ']']);
    }
    None
}

fn read_record(record: &RawValue, depth: usize, read: &mut impl FnMut(&Fields<'_>, usize) -> bool) {
    if fields_of(record).is_none_or(|fields| !read(&fields, depth)) {
        read_nested_records(record, depth, read);
    }
}

fn read_nested_records(value: &RawValue, depth: usize, read: &mut impl FnMut(&Fields<'_>, usize) -> bool) {
    if depth == DEPTH_MAX || !value.get().contains('[') {
        return;
    }
    for element in elements_of(value) {
        read_record(element, depth + 1, read);
    }

    // The map has lost the order of the line, but the values are still slices of it.
    let mut inner_values = Vec::from_iter(fields_of(value).into_iter().flat_map(Fields::into_values));
    inner_values.sort_by_key(|inner| inner.get().as_ptr());
    for inner in inner_values {
        read_nested_records(inner, depth + 1, read);
    }
}

/// The fields of a value, if it is an object.
fn fields_of(value: &RawValue) -> Option<Fields<'_>> {
    if value.get().starts_with('{') { serde_json::from_str(value.get()).ok() } else { None }
}

/// The elements of a value; none unless it is an array.
fn elements_of(value: &RawValue) -> Vec<&RawValue> {
    if value.get().starts_with('[') { serde_json::from_str(value.get()).unwrap_or_default() } else { Vec::new() }
}

/// The strings with escapes among these fields. Docker and journald wrap a program's whole line in one.
pub(super) fn escaped_strings(fields: &Fields<'_>) -> Vec<String> {
    let escaped = fields.values().filter(|value| value.get().starts_with('"') && value.get().contains('\\'));
    escaped.map(|value| text_of(value)).collect()
}

/// A field's value as text: a string without its quotes, and an object with sorted keys.
fn text_of(value: &RawValue) -> String {
    match serde_json::from_str(value.get()) {
        Ok(Value::String(text)) => text,
        Ok(mut nested @ (Value::Object(_) | Value::Array(_))) => {
            nested.sort_all_objects();
            nested.to_string()
        }
        _ => value.get().to_owned(),
    }
}
