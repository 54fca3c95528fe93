//! Reads the header, which says how to check a history. Damage there must never make the verdict milder, so we read it
//! strictly.
//!
//! If there is a checksum, it must match. Older histories and other tools have none; then a key that is almost a known
//! one is an error, because a typo is more likely than a new meaning. A line with the content of a header but another
//! name is an error too, because without a header hardly anything would be judged.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::checksum::{CHECKSUM, checksum};
use crate::excerpt::{abridged, excerpt};
use crate::guarantees;
use crate::header::{FORMAT, Header};

/// The keys that every header has.
const REQUIRED: [&str; 7] = ["format", "system", "nodes", "crashes", "faulty_max", "ok", "promises"];
/// Optional keys.
const OPTIONAL: [&str; 17] = [
    "requested",
    "beyond",
    "fanout",
    "refusals",
    "initially",
    "require",
    "implied",
    "fifo_gaps",
    "availability_ppm",
    "settle_us",
    "disk",
    "checker",
    "roles",
    "spares",
    "versions",
    guarantees::KEY,
    CHECKSUM,
];

/// Reads the value of the first line.
pub(super) fn header(value: &Value) -> Result<Header, String> {
    match value.get("format").and_then(Value::as_u64) {
        Some(format) if format > u64::from(FORMAT) => {
            return Err(format!("format {format} is too new; this temblor reads up to format {FORMAT}"));
        }
        Some(1..) => {}
        _ => return Err(format!("the first line has no format version: {}", excerpt(value.to_string().as_bytes()))),
    }
    check_integrity(value)?;
    let header = Header::deserialize(value).map_err(|error| explain_invalid(value, &error))?;
    check_roles(&header)?;
    Ok(header)
}

/// Says why the value of a first line can't be deserialized. serde's errors don't name the key that they are about.
fn explain_invalid(value: &Value, error: &serde_json::Error) -> String {
    match guarantees::if_object(&value[guarantees::KEY]) {
        Err(error) => format!("the first line has invalid `{}`: {}", guarantees::KEY, abridged(&error.to_string())),
        Ok(_) => format!("the first line is not a header: {}", abridged(&error.to_string())),
    }
}

/// Checks that roles and spares are nodes, and that each node has one role if any has.
fn check_roles(header: &Header) -> Result<(), String> {
    let quote = |name: &str| excerpt(name.as_bytes());
    let mut role_counts: BTreeMap<&str, usize> = header.nodes.iter().map(|name| (name.as_str(), 0)).collect();
    if let Some(spare) = header.spares.iter().find(|name| !role_counts.contains_key(name.as_str())) {
        return Err(format!("the first line has the spare {}, which is not among its nodes", quote(spare)));
    }

    for (role, name) in header.roles.iter().flat_map(|role| role.nodes.iter().map(move |name| (role, name))) {
        let unknown = || format!("the role {} has {}, which is not among the nodes", quote(&role.name), quote(name));
        *role_counts.get_mut(name.as_str()).ok_or_else(unknown)? += 1;
    }

    match role_counts.into_iter().find(|(_, count)| *count != 1 && !header.roles.is_empty()) {
        Some((name, count)) => {
            Err(format!("the first line gives {} {count} roles, but each node needs one", quote(name)))
        }
        None => Ok(()),
    }
}

/// Checks that a first line with another name is not a header.
pub(super) fn check_not_a_header(value: &Value) -> Result<(), String> {
    let known = REQUIRED.iter().filter(|key| value.get(key).is_some()).count();
    if known < REQUIRED.len() - 1 {
        return Ok(());
    }
    Err("the first line is damaged: it holds a header, but not as \"f\":\"run\" of the process \"nemesis\"".to_owned())
}

/// Checks that the value was not changed since it was written, as far as possible.
fn check_integrity(value: &Value) -> Result<(), String> {
    if let Some(written) = value.get(CHECKSUM) {
        let written = written.as_str().unwrap_or_default();
        let computed = checksum(value);
        return if written == computed { Ok(()) } else { Err(checksum_error(written, &computed)) };
    }
    // `version` is allowed although it resembles `versions`, because people note the version of their system under it.
    check_no_typo(value, &[&REQUIRED[..], &OPTIONAL, &["version"]].concat())?;
    check_no_typo(&value[guarantees::KEY], &guarantees::KEYS)
}

/// Checks that no key of an object is almost a known one.
fn check_no_typo(value: &Value, known: &[&str]) -> Result<(), String> {
    let keys = value.as_object().into_iter().flatten().map(|(key, _)| key.as_str());
    for key in keys.filter(|key| !known.contains(key)) {
        if let Some(meant) = known.iter().find(|known| differs_by_one_letter(known, key)) {
            return Err(format!(
                "the first line has the unknown key {}; did you mean {meant}?",
                excerpt(key.as_bytes())
            ));
        }
    }
    Ok(())
}

fn checksum_error(written: &str, computed: &str) -> String {
    format!(
        "the first line was changed: its checksum is {}, but its content gives {computed}. If you changed it yourself, \
         remove \"{CHECKSUM}\" from it",
        excerpt(written.as_bytes())
    )
}

/// Whether two words differ by one changed, missing or additional letter.
fn differs_by_one_letter(a: &str, b: &str) -> bool {
    let common = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let a = &a.as_bytes()[common..];
    let b = &b.as_bytes()[common..];

    let is_changed = a.get(1..).is_some_and(|rest| b.get(1..) == Some(rest));
    is_changed || a.get(1..) == Some(b) || b.get(1..) == Some(a)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{differs_by_one_letter, header};

    fn with_guarantees(guarantees: &Value) -> Value {
        json!({ "format": 1, "system": "s", "nodes": ["n1"], "crashes": "stop", "faulty_max": 0, "ok": "taken",
            "promises": {}, "guarantees": guarantees })
    }

    #[test]
    fn the_checksum_comes_last_and_covers_the_guarantees() {
        let mut written = json!(header(&with_guarantees(&json!({ "memory_safe": true }))).unwrap().with_checksum());
        assert!(written.to_string().contains(r#""guarantees":{"memory_safe":true},"checksum":"#));
        assert!(header(&written).unwrap().guarantees.unwrap().memory_safe);

        written["guarantees"]["memory_safe"] = false.into();
        assert!(header(&written).unwrap_err().starts_with("the first line was changed"));
    }

    #[test]
    fn guarantees_are_only_read_from_an_object_which_must_be_valid() {
        assert_eq!(header(&with_guarantees(&json!(["fifo"]))).unwrap().guarantees, None);
        assert_eq!(
            header(&with_guarantees(&json!({ "memory_safe": 1 }))).unwrap_err(),
            "the first line has invalid `guarantees`: invalid type: integer `1`, expected a boolean"
        );
    }

    #[test]
    fn one_letter_makes_words_almost_the_same() {
        for other in ["requesteD", "requestedd", "equested", "reqested", "xrequested", "requeste"] {
            assert!(differs_by_one_letter("requested", other) && differs_by_one_letter(other, "requested"), "{other}");
        }
        for other in ["require", "request", "", "detseuqer", "reqeusted"] {
            assert!(!differs_by_one_letter("requested", other), "{other}");
        }
    }
}
