//! Patterns for JSON lines, such as `{"msg":"won","term":<term>}`. A line matches if it has these fields, in any order.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};

use super::pattern::Pattern;
use super::texts::{LineMatch, PatternKey};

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
        let field = |value: &Value| match (Self::of(key, value), value) {
            (Some(object), _) => FieldPattern::Object(object),
            (None, Value::String(text)) => FieldPattern::Text(Box::new(Pattern::new(key, "", text))),
            (None, other) => FieldPattern::Text(Box::new(Pattern::new(key, "", &other.to_string()))),
        };
        let fields = object.as_object().filter(|fields| !fields.is_empty())?;
        Some(Self { fields: fields.iter().map(|(name, value)| (name.clone(), field(value))).collect() })
    }

    /// Whether a text has the names of all fields of the pattern, and their plain words.
    pub(crate) fn resembles(&self, text: &str) -> bool {
        self.fields.iter().all(|(name, pattern)| {
            let has_value = match pattern {
                FieldPattern::Object(object) => object.resembles(text),
                FieldPattern::Text(pattern) => text.contains(&pattern.keyword),
            };
            has_value && text.contains(&format!("\"{name}\""))
        })
    }

    /// Whether a line's fields match, in which case `matched` gets the values of the placeholders.
    pub(super) fn matches(&self, fields: &Fields<'_>, matched: &mut LineMatch) -> bool {
        self.fields.iter().all(|(name, pattern)| match (fields.get(name), pattern) {
            (None, _) => false,
            (Some(value), FieldPattern::Text(pattern)) => {
                pattern.match_whole(text_of(value).trim_end_matches(['\r', '\n']), matched)
            }
            (Some(value), FieldPattern::Object(pattern)) => {
                serde_json::from_str(value.get()).is_ok_and(|inner| pattern.matches(&inner, matched))
            }
        })
    }
}

/// The first object in a line, which may follow a prefix.
pub(super) fn fields_in(line: &str) -> Option<Fields<'_>> {
    let (start, _) = line.match_indices('{').find(|(at, _)| line[at + 1..].trim_start().starts_with('"'))?;
    Deserializer::from_str(&line[start..]).into_iter().next()?.ok()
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
