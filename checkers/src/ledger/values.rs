//! Interns the values in requests, such as elements of a set or messages of a log. Each distinct value gets an [`Id`].
//!
//! Most values are numbers, and are looked up like messages. Any other JSON works too, and is compared as JSON.

use std::collections::BTreeMap;

use serde_json::Value;

use super::messages::{Id, Messages};
use crate::op::Node;
use crate::text::shortened;

/// Integers below this stand for themselves. All other values are numbered from here on.
const FIRST_TEXT_NUMBER: u64 = 1 << 63;

/// A value as JSON, with the keys of objects in order, so that equal values have equal texts.
pub(crate) fn identity(value: &Value) -> String {
    if !value.is_object() && !value.is_array() {
        return value.to_string();
    }
    let mut sorted = value.clone();
    sorted.sort_all_objects();
    sorted.to_string()
}

/// All values so far.
pub(crate) struct Values {
    /// Maps a value's number to its id. This reuses the table of messages for its fast lookup, and ignores senders.
    numbers: Messages,
    /// The values that are no small integers, shortened. The first has the number [`FIRST_TEXT_NUMBER`].
    texts: Vec<String>,
    /// The number of each of those, by its whole JSON.
    by_text: BTreeMap<String, u64>,
}

impl Default for Values {
    fn default() -> Self {
        Values { numbers: Messages::new(), texts: Vec::new(), by_text: BTreeMap::new() }
    }
}

impl Values {
    /// The id of a value, if it is known.
    #[inline]
    pub(crate) fn find(&mut self, value: &Value) -> Option<Id> {
        let number = match value.as_u64().filter(|number| *number < FIRST_TEXT_NUMBER) {
            Some(number) => number,
            None => *self.by_text.get(&identity(value))?,
        };
        self.numbers.find(number)
    }

    /// The id of a value. A new value gets the next free one.
    pub(crate) fn intern(&mut self, value: &Value) -> Id {
        match value.as_u64().filter(|number| *number < FIRST_TEXT_NUMBER) {
            Some(number) => self.intern_number(number),
            None => {
                let text = identity(value);
                let next = FIRST_TEXT_NUMBER + self.texts.len() as u64;
                let number = *self.by_text.entry(text).or_insert_with_key(|text| {
                    self.texts.push(shortened(text));
                    next
                });
                self.intern_number(number)
            }
        }
    }

    /// The id of a number. A new number gets the next free one.
    pub(crate) fn intern_number(&mut self, number: u64) -> Id {
        self.numbers.find_or_insert(number, Node(0))
    }

    /// The value as a number, if it is one.
    pub(crate) fn number(&self, id: Id) -> Option<u64> {
        Some(self.numbers.get(id).number).filter(|number| *number < FIRST_TEXT_NUMBER)
    }

    /// A value as JSON, shortened for a sentence.
    pub(crate) fn text(&self, id: Id) -> String {
        match self.numbers.get(id).number {
            number if number < FIRST_TEXT_NUMBER => number.to_string(),
            text => self.texts[(text - FIRST_TEXT_NUMBER) as usize].clone(),
        }
    }
}
