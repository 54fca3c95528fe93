//! Reads a payload of JSON, XML or a form: hashes its structure (its shape), and finds the operation of GraphQL or
//! JSON-RPC.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use crate::host::pattern::template;

/// The keys whose values choose an operation, and so belong to the shape.
const SELECTORS: [&str; 9] =
    ["method", "methodName", "op", "operation", "operationName", "action", "command", "cmd", "type"];
/// The keys that a GraphQL request may have.
const GRAPHQL_KEYS: [&str; 5] = ["query", "variables", "operationName", "extensions", "id"];
/// The name of a GraphQL query that is only a selection, `{ ... }`. Any text in braces looks like one.
const ANONYMOUS: &str = "anonymous query";
/// Deeper keys are mostly those of the user's data.
const DEPTH_MAX: usize = 3;
/// The longest name of an operation, and the most that one call lists.
const NAME_MAX: usize = 100;
const LISTED_MAX: usize = 6;
/// How many bytes are compared to decide whether two calls with one shape are alike.
const COMPARED_BYTES: usize = 512;

/// Reads a whole payload. The name is empty unless it has one.
pub(super) fn read(payload: &[u8]) -> Operation {
    let mut parts = BTreeSet::new();
    let mut names = Vec::new();
    let text = str::from_utf8(payload).unwrap_or_default().trim_start();
    if let Some(json) = text.starts_with(['{', '[']).then(|| serde_json::from_str::<Value>(text).ok()).flatten() {
        add_keys(&json, 0, &mut parts);
        let batch = json.as_array().map_or(std::slice::from_ref(&json), Vec::as_slice);
        names.extend(batch.iter().filter_map(operation_in));
    } else if text.starts_with('<') {
        for (tag, content) in text.split('<').filter_map(|element| element.split_once('>')) {
            parts.insert(shape_part(tag.split(' ').next().unwrap_or(tag), content));
        }
    } else if text.contains('&') && !text.contains(char::is_whitespace) {
        parts
            .extend(text.split('&').filter_map(|pair| pair.split_once('=')).map(|(key, value)| shape_part(key, value)));
    }
    let only_reads = !names.is_empty() && names.iter().all(|name| name.starts_with("query ") || name == ANONYMOUS);
    Operation {
        name: listed(names.iter().map(String::as_str)),
        shape: hash_of_set(&parts),
        access: if only_reads { Access::Reads } else { Access::Writes },
        fingerprint: None,
    }
}

/// Adds the keys of a JSON value to the parts of its shape.
fn add_keys(json: &Value, depth: usize, parts: &mut BTreeSet<String>) {
    match json {
        _ if depth == DEPTH_MAX => {}
        Value::Array(elements) => elements.iter().for_each(|element| add_keys(element, depth, parts)),
        Value::Object(fields) => {
            for (key, value) in fields {
                parts.insert(shape_part(key, value.as_str().unwrap_or_default()));
                add_keys(value, depth + 1, parts);
            }
        }
        _ => {}
    }
}

/// What a field adds to the shape: its key, and also its value if that selects an operation, as in `method=put`.
fn shape_part(key: &str, value: &str) -> String {
    let is_selector = SELECTORS.iter().any(|selector| selector.eq_ignore_ascii_case(key)) && is_identifier(value);
    if is_selector { format!("{key}={}", template(value)) } else { template(key) }
}

/// The operation of a request: one of GraphQL, such as `mutation Charge`, or the method of JSON-RPC.
fn operation_in(request: &Value) -> Option<String> {
    let name = |key| request[key].as_str().filter(|name| is_identifier(name));
    let is_graphql = request.as_object()?.keys().all(|key| GRAPHQL_KEYS.contains(&key.as_str()));
    match request["query"].as_str().filter(|_| is_graphql) {
        Some(document) => graphql_operation(document, name("operationName")),
        None if request["jsonrpc"].is_string() => name("method").map(str::to_owned),
        None if request["extensions"]["persistedQuery"].is_object() => name("operationName").map(str::to_owned),
        None => None,
    }
}

/// The type and the name of the chosen operation in a document. One without a name gets that of its first field.
pub(super) fn graphql_operation(document: &str, chosen: Option<&str>) -> Option<String> {
    let tokens = graphql_tokens(document);
    let mut brace_depth = 0_u32;
    let mut paren_depth = 0_u32;
    let mut definition_start = 0;
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            "(" => paren_depth += 1,
            ")" => paren_depth = paren_depth.checked_sub(1)?,
            _ if paren_depth > 0 => {}
            "}" => {
                brace_depth = brace_depth.checked_sub(1)?;
                definition_start = index + 1;
            }
            "{" if brace_depth > 0 => brace_depth += 1,
            "{" => {
                brace_depth = 1;
                // The tokens before a top-level brace are the head of a definition, such as `query Name`.
                let (kind, name) = match tokens[definition_start..index] {
                    ["fragment", ..] => continue,
                    [] => return Some(ANONYMOUS.to_owned()),
                    [kind @ ("query" | "mutation" | "subscription"), ref rest @ ..] => (kind, rest.first().copied()),
                    _ => return None,
                };
                let name = name.filter(|name| is_identifier(name));
                if chosen.is_none() || name.is_none() || name == chosen {
                    let has_alias = tokens.get(index + 2) == Some(&":");
                    let field = tokens.get(index + if has_alias { 3 } else { 1 }).copied();
                    return name.or(field).filter(|name| is_identifier(name)).map(|name| format!("{kind} {name}"));
                }
            }
            _ => {}
        }
    }
    None
}

/// Splits a GraphQL document into names and punctuation. A string is a single quote, and comments are left out.
fn graphql_tokens(mut rest: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '#' => rest.find('\n'),
            '"' if rest.starts_with(r#"""""#) => rest[3..].find(r#"""""#).map(|at| at + 6),
            '"' => Some(quoted_length(rest.as_bytes(), true)),
            _ if first.is_alphanumeric() || first == '_' => rest.find(|c: char| !c.is_alphanumeric() && c != '_'),
            _ => Some(first.len_utf8()),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        if !first.is_whitespace() && !['#', ','].contains(&first) {
            tokens.push(if first == '"' { "\"" } else { token });
        }
    }
    tokens
}

/// The length of the string that a text begins with, its quotes included.
pub(super) fn quoted_length(text: &[u8], has_escapes: bool) -> usize {
    let mut at = 1;
    while at < text.len() && text[at] != text[0] {
        at += if has_escapes && text[at] == b'\\' { 2 } else { 1 };
    }
    text.len().min(at + 1)
}

/// Whether a text could be the name of an operation in a program.
pub(super) fn is_identifier(text: &str) -> bool {
    text.len() <= NAME_MAX
        && text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

/// The first few different names, with commas.
pub(super) fn listed<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let mut seen = BTreeSet::new();
    Vec::from_iter(names.filter(|name| seen.insert(*name)).take(LISTED_MAX)).join(", ")
}

pub(super) fn hash_of_set(parts: &BTreeSet<String>) -> u32 {
    parts.iter().fold(0, |hash, part| mix(hash, &[of_bytes(part.as_bytes())])) as u32
}

/// A hash that is the same for calls that look alike. It is more detailed than the shape and may differ between runs,
/// so it only orders calls, and never identifies them.
pub(in crate::testbed::machines::calls) fn likeness(content: &[u8]) -> u64 {
    let prefix = &content[..content.len().min(COMPARED_BYTES)];
    let words = prefix.split(|byte| !byte.is_ascii_graphic()).filter(|word| word.len() >= 4);
    let text = Vec::from_iter(words.map(String::from_utf8_lossy)).join(" ");
    match content {
        // Of a record of TLS, only the length is meaningful.
        [0x14..=0x17, 3, ..] => content.len() as u64 / 8,
        _ => mix(of_bytes(template(&text).as_bytes()), &[content.len().max(1).ilog2().into()]),
    }
}
