//! A request of a description's own workload: from its table to a template.
//!
//! Any key can be a field, and any text a constant. So a typo would be sent as it stands, unless it is found here.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use temblor_workloads::draw::nearest;
use temblor_workloads::plan::RequestTemplate;
use toml::Spanned;

use crate::config::diagnostic::Mistake;
use crate::host::sort::SortCold;

/// A request as the description has it.
pub(super) type Request = BTreeMap<Spanned<String>, toml::Value>;

/// The key of a choice.
const CHOICE: &str = "one_of";
/// The largest weight.
const WEIGHT_MAX: i64 = 1_000_000;
/// What to do if the suspicion is wrong.
const LITERALLY: &str = "to send it literally, wrap it in { one_of = [...] }";

/// The template of a request.
pub(super) fn template(request: &Spanned<Request>) -> Result<RequestTemplate, Mistake> {
    let mut entries = Vec::from_iter(request.get_ref());
    entries.sort_cold_by_key(|(key, _)| key.span().start);
    let mut fields = Map::new();
    for (key, value) in entries {
        let checked = check_key(key.get_ref(), value).and_then(|()| json(value, key.get_ref() == "type"));
        fields.insert(key.get_ref().clone(), checked.map_err(|message| Mistake::at(key, message))?);
    }
    if !fields.contains_key("type") {
        return Err(Mistake::at(request, "this request has no `type`; write { type = \"NAME\", ... }"));
    }
    let template: RequestTemplate =
        serde_json::from_value(fields.into()).map_err(|error| Mistake::at(request, error.to_string()))?;
    template.check().map_err(|message| Mistake::at(request, message))?;
    Ok(template)
}

/// Checks the keys that are not fields, and those that look like them.
fn check_key(key: &str, value: &toml::Value) -> Result<(), String> {
    let alike =
        |known: &[&'static str]| nearest(key, known.iter().copied()).filter(|known| known.get(..1) == key.get(..1));
    let meant = match (key, value) {
        ("type", toml::Value::String(_)) | ("final" | "reads", toml::Value::Boolean(_)) => None,
        ("weight", toml::Value::Integer(0..=WEIGHT_MAX)) => None,
        ("type", _) => return Err("`type` must be a string, such as \"transfer\"".to_owned()),
        ("final" | "reads", _) => return Err(format!("`{key}` must be true or false")),
        ("weight", _) => return Err(format!("`weight` must be a whole number from 0 to {WEIGHT_MAX}")),
        ("readonly" | "read-only" | "read_only", toml::Value::Boolean(_)) => Some("reads"),
        ("finale" | "finals" | "finally" | "finl" | "fianl" | "read", toml::Value::Boolean(_)) => {
            alike(&["final", "reads"])
        }
        (_, toml::Value::Integer(_)) => alike(&["weight"]),
        _ => None,
    };
    meant.map_or(Ok(()), |meant| Err(format!("`{key}` would be sent as a field; did you mean `{meant}`?")))
}

/// A value as JSON. Nothing within a literal one is drawn.
fn json(value: &toml::Value, is_literal: bool) -> Result<Value, String> {
    Ok(match value {
        toml::Value::String(text) if is_literal => text.as_str().into(),
        toml::Value::String(text) => check_text(text).map(|()| text.as_str().into())?,
        toml::Value::Integer(number) => (*number).into(),
        toml::Value::Float(number) if number.is_finite() => (*number).into(),
        toml::Value::Boolean(truth) => (*truth).into(),
        toml::Value::Float(_) | toml::Value::Datetime(_) => {
            return Err(format!("JSON can't represent {value}; put it in quotes"));
        }
        toml::Value::Array(items) => items.iter().map(|item| json(item, is_literal)).collect::<Result<_, _>>()?,
        toml::Value::Table(fields) => {
            let is_almost = |key: &&String| ["oneof", "one-of", "oneOf", "any_of"].contains(&key.as_str());
            if let Some(key) = fields.keys().find(is_almost).filter(|_| !is_literal) {
                return Err(format!("`{key}` would be sent as a field; did you mean `{CHOICE}`?"));
            }
            let field = |(key, value): (&String, _)| Ok((key.clone(), json(value, is_literal || key == CHOICE)?));
            fields.iter().map(field).collect::<Result<Map<_, _>, String>>()?.into()
        }
    })
}

/// Finds a text that is nearly a range or a word.
fn check_text(text: &str) -> Result<(), String> {
    let is_number = |part: &str| part.trim().parse::<i64>().is_ok();
    let word = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    match (text.split_once(".."), word) {
        (Some((first, last)), _) if is_number(first) && is_number(last.trim_start_matches('=')) => Ok(()),
        (Some((first, last)), _)
            if [first, last].iter().any(|part| part.trim().trim_start_matches(['.', '=']).parse::<f64>().is_ok()) =>
        {
            Err(format!("{text:?} is not a range; write two whole numbers, such as \"0..4\" ({LITERALLY})"))
        }
        (_, Some(word)) if word != "number" && !word.is_empty() && word.chars().all(char::is_alphabetic) => {
            Err(format!("unknown placeholder {text}; requests support only {{number}} ({LITERALLY})"))
        }
        _ => Ok(()),
    }
}
