//! Finds the first position at which two long values differ, so that a witness does not cut both before it.

use std::fmt;

use serde_json::Value;

use crate::text::shortened;

/// How many equal characters are shown before the first one that differs.
const CONTEXT_CHARS: usize = 6;

/// The path from a value to a position within it. It is displayed as `.users[17].name`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferencePath {
    steps: Vec<Step>,
    /// How many characters to leave out of the string at its end.
    skipped_chars: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Field(String),
    Item(usize),
}

impl DifferencePath {
    /// The path to the first position at which two values differ.
    pub fn between(mut one: &Value, mut other: &Value) -> Self {
        let mut path = Self::default();
        while let Some(step) = Step::first_differing(one, other) {
            let inner = step.select(one).zip(step.select(other));
            path.steps.push(step);
            let Some(inner) = inner else { return path };
            one = inner.0;
            other = inner.1;
        }

        if let (Value::String(one), Value::String(other)) = (one, other) {
            let equal = one.chars().zip(other.chars()).take_while(|(left, right)| left == right).count();
            path.skipped_chars = if equal > 2 * CONTEXT_CHARS { equal - CONTEXT_CHARS } else { 0 };
        }
        path
    }

    /// What a value has at this path; `None` if the path does not exist in it.
    pub fn follow(&self, value: &Value) -> Option<Value> {
        Some(match self.steps.iter().try_fold(value, |value, step| step.select(value))? {
            Value::String(text) if self.skipped_chars > 0 => {
                String::from_iter("...".chars().chain(text.chars().skip(self.skipped_chars))).into()
            }
            inner => inner.clone(),
        })
    }
}

impl Step {
    /// The first item or field in which two arrays or objects differ; `None` for other values.
    fn first_differing(one: &Value, other: &Value) -> Option<Self> {
        match (one, other) {
            (Value::Array(one), Value::Array(other)) => {
                (0..one.len().max(other.len())).find(|at| one.get(*at) != other.get(*at)).map(Self::Item)
            }
            (Value::Object(one), Value::Object(other)) => {
                one.keys().chain(other.keys()).find(|key| one.get(*key) != other.get(*key)).cloned().map(Self::Field)
            }
            _ => None,
        }
    }

    /// The item or field of `value` that this step leads to.
    fn select<'v>(&self, value: &'v Value) -> Option<&'v Value> {
        match self {
            Self::Field(name) => value.get(name),
            Self::Item(at) => value.get(at),
        }
    }
}

impl fmt::Display for DifferencePath {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().try_for_each(|step| match step {
            Step::Field(name) => write!(out, ".{}", shortened(name)),
            Step::Item(at) => write!(out, "[{at}]"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::DifferencePath;

    #[test]
    fn the_path_leads_to_the_first_difference() {
        for (one, other, expected) in [
            (json!([1, 2, 3]), json!([1, 5, 4]), "[1] [2,5]"),
            (json!([1]), json!([1, 2]), "[1] [null,2]"),
            (json!({ "a": 1, "b": [{ "c": 1 }] }), json!({ "b": [{ "c": 2 }], "a": 1 }), ".b[0].c [1,2]"),
            (json!("ääääääääääääääää1"), json!("ääääääääääääääää2"), r#" ["...ääääää1","...ääääää2"]"#),
        ] {
            let path = DifferencePath::between(&one, &other);
            assert_eq!(format!("{path} {}", json!([path.follow(&one), path.follow(&other)])), expected);
        }
    }
}
