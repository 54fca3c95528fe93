//! A template for requests of a description's own workload, and how their fields are drawn.

use std::ops::{Not, RangeInclusive};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::chance::mix;

/// In a string, this stands for the number of the request.
const NUMBER: &str = "{number}";
/// The only key of an object that stands for one of a list of values.
const CHOICE: &str = "one_of";
/// The fields that the protocol and the history use.
const RESERVED: [&str; 4] = ["node", "msg_id", "in_reply_to", "served_by"];
/// The limits of a template: its size as JSON in bytes, and its nesting.
const SIZE_MAX: usize = 16 << 10;
const DEPTH_MAX: usize = 16;

/// A type of request, with the values that its fields can have.
///
/// The text `"1..5"` becomes one of these five numbers, `"{number}"` the unique number of the request (also within a
/// longer text), and `{"one_of":[...]}` one of these values, unchanged. Other lists and objects are drawn item by item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestTemplate {
    /// The `type` of the request, and the `f` of its ops.
    #[serde(rename = "type")]
    pub name: String,
    /// The template's weight in the mix of requests. Absent: 1, or 0 if it is final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Whether the request only reads. Then its success does not show that the system has recovered.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub reads: bool,
    /// Whether every node gets the request at the end of a run, once for each combination of its fields' values.
    #[serde(default, rename = "final", skip_serializing_if = "Not::not")]
    pub is_final: bool,
    /// The request's other fields.
    #[serde(flatten)]
    pub fields: Map<String, Value>,
}

impl RequestTemplate {
    /// The template's weight in the mix of requests.
    pub fn weight(&self) -> u32 {
        self.weight.unwrap_or(u32::from(!self.is_final))
    }

    /// Checks that requests can be drawn from the template.
    pub fn check(&self) -> Result<(), String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        if !(1..=64).contains(&self.name.len()) || !self.name.chars().all(is_plain) {
            return Err(format!(
                "{:?} is not a valid request type; use at most 64 letters, digits, - and _",
                self.name
            ));
        }
        if ["init", "topology", "error"].contains(&&*self.name) {
            return Err(format!("the type {} is reserved by the protocol; choose another one", self.name));
        }
        if Value::Object(self.fields.clone()).to_string().len() > SIZE_MAX {
            return Err(format!("the request {} is larger than {SIZE_MAX} bytes", self.name));
        }
        let checked = Self::check_names(&self.fields).and(self.fields.values().try_for_each(|value| check(value, 0)));
        checked.map_err(|what| format!("the request {} {what}", self.name))
    }

    /// Checks the names of a request's fields.
    pub(crate) fn check_names(fields: &Map<String, Value>) -> Result<(), String> {
        match RESERVED.iter().find(|name| fields.contains_key(**name)) {
            Some(name) => Err(format!("has a field `{name}`, which is reserved; rename it")),
            None => Ok(()),
        }
    }

    /// How many different requests the template's ranges and lists of values allow.
    pub fn combinations(&self) -> u64 {
        let mut count = 1_u64;
        self.fill(0, &mut |choices| {
            count = count.saturating_mul(choices.map_or(1, |choices| u64::try_from(choices).unwrap_or(u64::MAX)));
            0
        });
        count
    }

    /// The body of the request with this number, with its `type`, as a function of the seed.
    pub(crate) fn instance(&self, number: u64, mut seed: u64) -> Value {
        self.fill(number, &mut |choice_count| {
            seed = mix(seed, &[number]);
            (u128::from(seed) % choice_count.unwrap_or(1)) as u64
        })
    }

    /// The body of the request with this number, with the `nth` combination of values.
    pub(crate) fn combination(&self, number: u64, nth: u64) -> Value {
        let mut rest = u128::from(nth);
        self.fill(number, &mut |choice_count| {
            let choice = rest % choice_count.unwrap_or(1);
            rest /= choice_count.unwrap_or(1);
            choice as u64
        })
    }

    /// Builds a request's body. `choose` picks the value wherever the template offers several.
    fn fill(&self, number: u64, choose: &mut Chooser<'_>) -> Value {
        let fields = self.fields.iter().map(|(name, value)| (name.clone(), draw_value(value, number, choose)));
        std::iter::once(("type".to_owned(), self.name.clone().into())).chain(fields).collect()
    }
}

/// A callback for each value of a template. It gets the number of choices if there are any, and returns the index of
/// one.
type Chooser<'a> = dyn FnMut(Option<u128>) -> u64 + 'a;

/// Parses a text such as `1..5`. Both ends are included.
fn range(text: &str) -> Option<RangeInclusive<i64>> {
    let (first, last) = text.split_once("..")?;
    Some(first.trim().parse().ok()?..=last.trim_start_matches('=').trim().parse().ok()?)
}

fn check(value: &Value, depth: usize) -> Result<(), String> {
    match value {
        _ if depth > DEPTH_MAX => Err(format!("is nested more than {DEPTH_MAX} levels deep")),
        Value::String(text) if range(text).is_some_and(|range| range.is_empty()) => {
            Err(format!("has the empty range {text:?}; put the smaller number first"))
        }
        Value::Array(items) => items.iter().try_for_each(|item| check(item, depth + 1)),
        Value::Object(fields) => match fields.get(CHOICE) {
            Some(Value::Array(choices)) if fields.len() == 1 && !choices.is_empty() => Ok(()),
            Some(_) => Err(format!("needs a list of values in `{CHOICE}`, and no other key next to it")),
            None => fields.values().try_for_each(|field| check(field, depth + 1)),
        },
        _ => Ok(()),
    }
}

fn draw_value(value: &Value, number: u64, choose: &mut Chooser<'_>) -> Value {
    if let Some(range) = value.as_str().and_then(range) {
        let offset = choose(Some(u128::from(range.end().abs_diff(*range.start())) + 1));
        return range.start().wrapping_add_unsigned(offset).into();
    }
    if let Some(choices) = value.get(CHOICE).and_then(Value::as_array).filter(|all| !all.is_empty()) {
        return choices[choose(Some(choices.len() as u128)) as usize].clone();
    }

    // The callback is called even without a choice, because stored seeds depend on the number of calls.
    choose(None);
    match value {
        Value::String(text) if text == NUMBER => number.into(),
        Value::String(text) => text.replace(NUMBER, &number.to_string()).into(),
        Value::Array(items) => items.iter().map(|item| draw_value(item, number, choose)).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), draw_value(field, number, choose))).collect()
        }
        constant => constant.clone(),
    }
}
