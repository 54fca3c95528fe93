//! Parses a node's own copy of the data, so that replicas can be compared.
//!
//! The user's command in a `[replicas]` table prints one line of JSON for each part of the data, such as a shard. A
//! line has the part's `state`, and may have its name, its `position` in the log and the `members` that should hold it.
//! Anything that the history could not store exactly is rejected, because it could hide a difference.
//!
//! For example: `{"part":"shard-1","position":7,"members":["n1","n2"],"state":{"sum":42}}`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use temblor_checkers::copies::{PARTS_MAX, PartCopy, Parts};

use crate::host::text;
use crate::run::truncate;

/// The name of the part in a line that names none.
const ONLY_PART: &str = "data";
/// The longest line, in bytes.
const LINE_MAX: usize = 32 << 10;
/// How much of an error is kept, in columns.
const ERROR_MAX: usize = 300;

/// What a line may leave out.
pub(super) struct Defaults<'a> {
    pub members: BTreeSet<String>,
    /// The prefix for the names of parts, such as `db/`. It keeps the parts of different `[replicas]` tables apart.
    pub prefix: &'a str,
    /// The names of the nodes, by their addresses and host names.
    pub aliases: &'a BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object such as {\"part\":\"data\",\"state\":...}")]
struct Line {
    part: Option<String>,
    #[serde(default)]
    position: Value,
    members: Option<Vec<String>>,
    state: Value,
}

/// The copies in an output, or what is wrong with it.
pub(super) fn parse(output: &str, defaults: &Defaults<'_>) -> Result<Parts, String> {
    let mut parts = Parts::new();
    for (text, number) in output.lines().zip(1..).filter(|(text, _)| !text.trim().is_empty()) {
        let copy = parse_line(text, defaults).map_err(|why| format!("line {number} of its output {why}"))?;
        if parts.len() == PARTS_MAX {
            return Err(format!("it printed more than {PARTS_MAX} parts"));
        }
        if let Some(PartCopy { part, .. }) = parts.insert(copy.part.clone(), copy) {
            return Err(format!("it printed the part {part} twice"));
        }
    }
    Ok(parts)
}

fn parse_line(text: &str, defaults: &Defaults<'_>) -> Result<PartCopy, String> {
    if text.len() > LINE_MAX {
        return Err(format!("is longer than {} KiB; print a hash in place of the data", LINE_MAX >> 10));
    }
    let Line { part, position, members, state } = read_line(text)?;
    // A script that has read nothing would otherwise agree with every other.
    if state.is_null() {
        return Err("has no `state`".to_owned());
    }

    // Many JSON APIs return 64-bit integers as strings.
    let integer = position.as_str().and_then(|text| text.parse::<u64>().ok());
    let position = integer.map_or(position, Value::from);

    // A name is shared between tables only if the line names both the part and its members.
    let prefix = if part.is_some() && members.is_some() { "" } else { defaults.prefix };
    let part = format!("{prefix}{}", part.as_deref().unwrap_or(ONLY_PART));
    let members = match members {
        Some(members) => {
            members.into_iter().map(|member| defaults.aliases.get(&member).cloned().unwrap_or(member)).collect()
        }
        None => defaults.members.clone(),
    };
    let copy = PartCopy::new(part, position, members, state);

    // The history truncates large values.
    let value = serde_json::json!(copy);
    if truncate::whole(&value) != value {
        return Err("is too large or too deeply nested; print a hash in place of the data".to_owned());
    }
    Ok(copy)
}

fn read_line(text: &str) -> Result<Line, String> {
    // Parse as a map first, because serde would also accept a list for a struct.
    let object: serde_json::Map<String, Value> = serde_json::from_str(text).map_err(|error| invalid(&error, text))?;
    if object.get("state").is_some_and(has_rounded_number) {
        return Err("has a number beyond 64 bits, which would be rounded; print it as a string".to_owned());
    }

    let mut line = super::exact::parse(text).map_err(|error| invalid(&error, text))?;
    match &line["part"] {
        // Shards and partitions often have numbers for names.
        Value::Number(number) => line["part"] = number.to_string().into(),
        Value::Null | Value::String(_) => {}
        _ => return Err(format!("has a `part` that is neither a string nor a number: {text}")),
    }
    Line::deserialize(line).map_err(|error| invalid(&error, text))
}

fn invalid(error: &serde_json::Error, text: &str) -> String {
    if error.is_eof() {
        return format!("is incomplete; print the parts on one line each (jq -c): {text}");
    }
    format!("is invalid ({error}): {text}")
}

fn has_rounded_number(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_rounded_number),
        Value::Object(fields) => fields.values().any(has_rounded_number),
        other => other.is_f64() && other.as_f64().is_some_and(|number| number.abs() >= i64::MAX as f64),
    }
}

pub(super) fn clipped(error: &str) -> String {
    text::clipped(error, ERROR_MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(output: &str) -> Result<Value, String> {
        let aliases = BTreeMap::from([("10.0.0.2".to_owned(), "n2".to_owned())]);
        let defaults = Defaults { members: ["n1".to_owned()].into(), prefix: "db/", aliases: &aliases };
        parse(output, &defaults).map(|parts| json!(Vec::from_iter(parts.into_values())))
    }

    #[test]
    fn a_line_gets_its_defaults_and_the_names_of_its_members() {
        let output =
            "{\"state\":1}\n\n{\"part\":\"a\",\"position\":\"7\",\"members\":[\"10.0.0.2\",\"n1\"],\"state\":{}}";
        let expected = json!([
            { "part": "a", "position": 7, "members": ["n1", "n2"], "state": {} },
            { "part": "db/data", "members": ["n1"], "state": 1 },
        ]);
        assert_eq!(read(output), Ok(expected));
        assert_eq!(read("{\"part\":7,\"state\":1}").unwrap()[0]["part"], "db/7");
    }

    #[test]
    fn an_invalid_output_names_its_line_and_its_mistake() {
        let many = String::from_iter((0..=PARTS_MAX).map(|part| format!("{{\"part\":\"{part}\",\"state\":1}}\n")));
        for (output, why) in [
            ("{\"state\":1}\nOK", "line 2 of its output is invalid"),
            ("[\"a\",1,null,2]", "line 1 of its output is invalid"),
            ("{\"part\":\"a\"}", "missing field `state`"),
            ("{\"state\":null}", "has no `state`"),
            ("{\"state\":1,\"postion\":2}", "unknown field `postion`"),
            ("{\"state\":1}\n{\"state\":2}", "the part db/data twice"),
            (&format!("{{\"state\":\"{}\"}}", "x".repeat(LINE_MAX)), "longer than 32 KiB"),
            (&format!("{{\"state\":{}1{}}}", "[".repeat(80), "]".repeat(80)), "too deeply nested"),
            ("{\"state\":{\"sum\":1267650600228229401496703205408}}", "beyond 64 bits"),
            ("{\n  \"state\": 1\n}", "one line each (jq -c)"),
            ("{\"part\":[],\"state\":1}", "has a `part` that"),
            (&many, "more than 1000 parts"),
        ] {
            let error = read(output).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
