//! Converts one entry of a workload's `requests` from TOML into a [`RequestTemplate`]
//! (`harness/docs/own-workloads.md`).
//!
//! Any key can be a field of the request, and any string a constant. A typo would therefore be sent to the adapter
//! unchanged, so this file rejects keys and strings that look like misspelt settings, ranges or placeholders.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use temblor_workloads::draw::nearest;
use temblor_workloads::plan::RequestTemplate;
use toml::Spanned;

use crate::config::diagnostic::Mistake;

/// A request as the description has it.
pub(super) type Request = BTreeMap<Spanned<String>, toml::Value>;

/// The key of a table from whose list one value is drawn.
const CHOICE: &str = "one_of";
/// The largest weight.
const WEIGHT_MAX: i64 = 1_000_000;
/// The advice for a string that looks like a typo, but is meant as written.
const LITERALLY: &str = "to send it literally, wrap it in { one_of = [...] }";

/// Validates a request, and converts it into a template. Its keys keep the order in which they were written.
pub(super) fn template(request: &Spanned<Request>) -> Result<RequestTemplate, Mistake> {
    let mut entries = Vec::from_iter(request.get_ref());
    entries.sort_by_key(|(key, _)| key.span().start);
    let mut fields = Map::new();
    for (key, value) in entries {
        let name = key.get_ref();
        check_key(name, value).map_err(|message| Mistake::at(key, message))?;
        let field = json(value, name == "type").map_err(|message| Mistake::at(key, message))?;
        fields.insert(name.clone(), field);
    }

    if !fields.contains_key("type") {
        return Err(Mistake::at(request, "this request has no `type`; write { type = \"NAME\", ... }"));
    }
    let template: RequestTemplate =
        serde_json::from_value(fields.into()).map_err(|error| Mistake::at(request, error.to_string()))?;
    template.check().map_err(|message| Mistake::at(request, message))?;
    Ok(template)
}

/// Checks the values of the settings `type`, `final`, `reads` and `weight`, and rejects keys that look like typos of
/// them.
fn check_key(key: &str, value: &toml::Value) -> Result<(), String> {
    let similar_key =
        |known: &[&'static str]| nearest(key, known.iter().copied()).filter(|known| known.get(..1) == key.get(..1));
    let suggestion = match (key, value) {
        ("type", toml::Value::String(_)) | ("final" | "reads", toml::Value::Boolean(_)) => None,
        ("weight", toml::Value::Integer(0..=WEIGHT_MAX)) => None,
        ("type", _) => return Err("`type` must be a string, such as \"transfer\"".to_owned()),
        ("final" | "reads", _) => return Err(format!("`{key}` must be true or false")),
        ("weight", _) => return Err(format!("`weight` must be a whole number from 0 to {WEIGHT_MAX}")),
        ("readonly" | "read-only" | "read_only", toml::Value::Boolean(_)) => Some("reads"),
        ("finale" | "finals" | "finally" | "finl" | "fianl" | "read", toml::Value::Boolean(_)) => {
            similar_key(&["final", "reads"])
        }
        (_, toml::Value::Integer(_)) => similar_key(&["weight"]),
        _ => None,
    };

    match suggestion {
        Some(suggestion) => Err(format!("`{key}` would be sent as a field; did you mean `{suggestion}`?")),
        None => Ok(()),
    }
}

/// Converts a value to JSON. A literal value is sent as written, so it is not checked for typos.
fn json(value: &toml::Value, is_literal: bool) -> Result<Value, String> {
    Ok(match value {
        toml::Value::String(text) => {
            if !is_literal {
                check_text(text)?;
            }
            text.as_str().into()
        }
        toml::Value::Integer(number) => (*number).into(),
        toml::Value::Float(number) if number.is_finite() => (*number).into(),
        toml::Value::Boolean(truth) => (*truth).into(),
        toml::Value::Float(_) | toml::Value::Datetime(_) => {
            return Err(format!("JSON can't represent {value}; put it in quotes"));
        }
        toml::Value::Array(items) => items.iter().map(|item| json(item, is_literal)).collect::<Result<_, _>>()?,
        toml::Value::Table(fields) => {
            let is_misspelt_choice = |key: &&String| ["oneof", "one-of", "oneOf", "any_of"].contains(&key.as_str());
            if !is_literal && let Some(key) = fields.keys().find(is_misspelt_choice) {
                return Err(format!("`{key}` would be sent as a field; did you mean `{CHOICE}`?"));
            }
            let mut object = Map::new();
            for (key, field) in fields {
                object.insert(key.clone(), json(field, is_literal || key == CHOICE)?);
            }
            Value::Object(object)
        }
    })
}

/// Rejects a string that looks like a range or a placeholder, but is not a valid one.
fn check_text(text: &str) -> Result<(), String> {
    if let Some((first, last)) = text.split_once("..") {
        let is_integer = |part: &str| part.trim().parse::<i64>().is_ok();
        if is_integer(first) && is_integer(last.trim_start_matches('=')) {
            return Ok(());
        }
        let is_numeric = |part: &str| part.trim().trim_start_matches(['.', '=']).parse::<f64>().is_ok();
        if is_numeric(first) || is_numeric(last) {
            return Err(format!("{text:?} is not a range; write two whole numbers, such as \"0..4\" ({LITERALLY})"));
        }
    }

    if let Some(name) = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'))
        && name != "number"
        && !name.is_empty()
        && name.chars().all(char::is_alphabetic)
    {
        return Err(format!("unknown placeholder {text}; requests support only {{number}} ({LITERALLY})"));
    }
    Ok(())
}
