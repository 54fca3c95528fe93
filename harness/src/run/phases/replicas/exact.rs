//! Parses JSON so that different data stays different. The usual parser rounds long decimals, and drops a repeated key.
//!
//! The states of replicas are compared as JSON values, so either would hide a difference between them.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// Parses a text that is known to be JSON of a bounded depth. A decimal that no double stands for becomes a string, and
/// a repeated key gets a number: `key (2)`.
pub(super) fn parse(text: &str) -> serde_json::Result<Value> {
    match text.trim_start().as_bytes().first() {
        Some(b'{') => parse_object(text),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(text)?.iter().map(|item| parse(item.get())).collect(),
        _ => parse_scalar(text),
    }
}

fn parse_object(text: &str) -> serde_json::Result<Value> {
    let mut fields = Map::new();
    let mut repeats = BTreeMap::new();
    for (key, value) in serde_json::Deserializer::from_str(text).deserialize_map(Entries)? {
        let mut name = key.clone();
        while fields.contains_key(&name) {
            let count = repeats.entry(key.clone()).or_insert(1);
            *count += 1;
            name = format!("{key} ({count})");
        }
        fields.insert(name, parse(value.get())?);
    }
    Ok(Value::Object(fields))
}

fn parse_scalar(text: &str) -> serde_json::Result<Value> {
    let value: Value = serde_json::from_str(text)?;
    if !value.is_f64() {
        return Ok(value);
    }

    // The double is kept only if it prints as the same number.
    let exact = canonical(text);
    Ok(if exact == canonical(&value.to_string()) { value } else { exact.into() })
}

/// One spelling for each number, with all its digits.
fn canonical(number: &str) -> String {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else { return number.to_owned() };
    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    let decimals = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());

    // Bring the number into the form 0.DIGITS * 10^point: both `1.50` and `15e-1` have digits 15 and point 1.
    let digits = mantissa.replace(['-', '.'], "");
    let digits = digits.trim_start_matches('0');
    let point = digits.len() as i64 - decimals as i64 + i64::from(exponent);
    let digits = digits.trim_end_matches('0');

    match usize::try_from(point).ok().and_then(|point| digits.split_at_checked(point)) {
        _ if digits.is_empty() => "0".to_owned(),
        Some((whole, fraction)) => format!("{sign}{whole:0>1}.{fraction:0<1}"),
        None => format!("{sign}0.{digits}e{point}"),
    }
}

/// Reads all entries of an object, without parsing their values.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    /// A text as the checker reads it from the history.
    fn judged(text: &str) -> Value {
        super::parse(text).unwrap().to_string().parse().unwrap()
    }

    #[test]
    fn different_data_stays_different_and_equal_data_equal() {
        for (one, other, are_equal) in [
            ("486.4", "486.40000000000003", false),
            ("[0.12345678901234567891]", "[0.12345678901234567892]", false),
            ("0.1", "0.10000000000000000001", false),
            ("0.0", "1e-400", false),
            (r#"{"a":1,"a":2}"#, r#"{"a":2}"#, false),
            (r#"{"a":1,"a":2}"#, r#"{"a":3,"a":2}"#, false),
            (r#"{"a":1,"a":2,"b":3}"#, r#"{"b":3,"a":1,"a":2}"#, true),
            ("1.2345678901234567891e-7", "0.00000012345678901234567891", true),
            ("1.50", "15e-1", true),
            ("0.12345678901234567891", "0.123456789012345678910", true),
            (r#"{"a":[1, 2.5],"b":null}"#, r#" { "b": null, "a": [1,2.5] }"#, true),
        ] {
            assert_eq!(judged(one) == judged(other), are_equal, "{one} {other}");
        }
    }
}
