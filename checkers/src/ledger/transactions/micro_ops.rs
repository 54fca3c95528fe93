//! Parses the micro-operations of a transaction from one line of a history.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::text::shortened;

/// The `f` of a transaction, and the key of its micro-operations in the op's value.
pub(crate) const TXN: &str = "txn";

/// An interned key, element or register value. An integer below [`Scalar::NUMBERS`] stands for itself; [`Scalars`] has
/// the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Scalar(pub u32);

/// The micro-operations of one line.
#[derive(Debug, Default)]
pub(crate) struct MicroOps {
    /// The key and the action of each, in order.
    pub ops: Vec<(Scalar, Action)>,
    /// The elements of all lists that were read.
    pub elements: Vec<Scalar>,
}

/// What a micro-operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Appends an element to a list.
    Append(Scalar),
    /// Writes a register.
    Write(Scalar),
    /// Reads anything but a list.
    Read(Scalar),
    /// Reads the [`MicroOps::elements`] from one position up to another.
    ReadList(u32, u32),
}

/// The values that are not small numbers, as JSON with sorted keys.
#[derive(Debug, Default)]
pub(crate) struct Scalars {
    texts: Vec<String>,
    by_text: BTreeMap<String, Scalar>,
}

impl Scalar {
    /// The first number that does not stand for itself.
    pub(crate) const NUMBERS: u32 = 1 << 31;
    /// `null`.
    pub(crate) const NULL: Scalar = Scalar(u32::MAX);

    /// A number, if it is small enough.
    #[inline]
    pub(crate) fn of_number(number: u64) -> Option<Scalar> {
        (number < u64::from(Scalar::NUMBERS)).then_some(Scalar(number as u32))
    }
}

impl Action {
    /// Whether the action changes nothing.
    pub(crate) fn is_read(&self) -> bool {
        matches!(self, Action::Read(_) | Action::ReadList(..))
    }
}

impl MicroOps {
    /// Parses a list such as `[["r",5,[1]],["append",5,3]]`. The error says what is wrong with the list.
    pub(crate) fn parse(txn: &Value, scalars: &mut Scalars) -> Result<MicroOps, String> {
        let shown = |value: &Value| shortened(&value.to_string());
        let mut parsed = MicroOps::default();
        for op in txn.as_array().ok_or_else(|| format!("{} is not a list of micro-operations", shown(txn)))? {
            let malformed = || format!("{} is not a read, a write or an append", shown(op));
            let (f, key, value) = match op.as_array().map(Vec::as_slice) {
                Some([Value::String(f), key, value]) => (f, key, value),
                // Some histories leave out the `null` of a read.
                Some([Value::String(f), key]) if f == "r" => (f, key, &Value::Null),
                _ => return Err(malformed()),
            };
            if is_rounded(op) {
                return Err(format!("{} has a number that is too large to compare; write it as a string", shown(op)));
            }
            let action = match (f.as_str(), value) {
                ("r" | "read", Value::Array(list)) => {
                    let first = parsed.elements.len();
                    parsed.elements.extend(list.iter().map(|element| scalars.of(element)));
                    Action::ReadList(first as u32, parsed.elements.len() as u32)
                }
                ("r" | "read", _) => Action::Read(scalars.of(value)),
                ("w" | "write", _) => Action::Write(scalars.of(value)),
                ("append", _) => Action::Append(scalars.of(value)),
                _ => return Err(malformed()),
            };
            parsed.ops.push((scalars.of(key), action));
        }
        Ok(parsed)
    }

    /// Whether no micro-operation writes.
    pub(crate) fn only_read(&self) -> bool {
        self.ops.iter().all(|(_, action)| action.is_read())
    }

    /// Whether these micro-operations are the requested ones, with the reads filled in.
    pub(crate) fn answer(&self, request: &[(Scalar, Action)]) -> bool {
        let fits = |((key, action), (asked_key, asked)): (&(Scalar, Action), &(Scalar, Action))| {
            key == asked_key && (action == asked || action.is_read() && asked.is_read())
        };
        self.ops.len() == request.len() && self.ops.iter().zip(request).all(fits)
    }
}

/// Whether the JSON reader may have rounded a number in this value, so that different values look the same.
fn is_rounded(value: &Value) -> bool {
    match value {
        Value::Number(number) => {
            number.is_f64() && number.as_f64().is_some_and(|float| float.abs() >= (1_u64 << 53) as f64)
        }
        Value::Array(items) => items.iter().any(is_rounded),
        Value::Object(fields) => fields.values().any(is_rounded),
        _ => false,
    }
}

impl Scalars {
    /// The scalar of any value.
    pub(crate) fn of(&mut self, value: &Value) -> Scalar {
        match value.as_u64().and_then(Scalar::of_number) {
            Some(number) => number,
            None if value.is_null() => Scalar::NULL,
            None => {
                let mut sorted = value.clone();
                sorted.sort_all_objects();
                self.of_text(sorted.to_string())
            }
        }
    }

    /// A whole list as one value, as a register may hold it.
    pub(crate) fn of_list(&mut self, list: &[Scalar]) -> Scalar {
        let elements: Vec<String> = list.iter().map(|element| self.text(*element)).collect();
        self.of_text(format!("[{}]", elements.join(",")))
    }

    /// A value as JSON.
    pub(crate) fn text(&self, scalar: Scalar) -> String {
        match scalar.0.checked_sub(Scalar::NUMBERS) {
            None => scalar.0.to_string(),
            Some(_) if scalar == Scalar::NULL => "null".to_owned(),
            Some(at) => self.texts[at as usize].clone(),
        }
    }

    fn of_text(&mut self, text: String) -> Scalar {
        *self.by_text.entry(text).or_insert_with_key(|text| {
            self.texts.push(text.clone());
            Scalar(Scalar::NUMBERS + self.texts.len() as u32 - 1)
        })
    }
}
