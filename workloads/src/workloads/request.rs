//! A type of request: its names on the wire and in a history, its result, and what its success shows.

use std::cmp::Ordering;

use serde_json::{Map, Value};

use super::Asked;
use super::storage::Substitutes;
use crate::plan::Plan;

/// A type of request.
#[derive(Clone, Copy, Debug)]
pub struct RequestType {
    /// The `type` of the request.
    pub name: &'static str,
    /// The `type` of its reply.
    pub reply: &'static str,
    /// The `f` of the request's ops.
    pub f: &'static str,
    /// The main property that judges the request.
    pub property: &'static str,
    /// What the request's success shows.
    pub effect: Effect,
    /// The field of the reply with the result; `None` if there is no such field.
    pub result: Option<&'static str>,
    /// How a history holds the result.
    pub record: Record,
    /// The fields of the request whose values may be large.
    pub large: &'static [&'static str],
    /// Finds further values that may be large, nested within the request's fields.
    pub sent: fn(&mut Map<String, Value>) -> Vec<&mut Value>,
    /// The size in bytes of the value with this number, if it is large.
    pub size: fn(&Plan, u64) -> Option<u32>,
    /// Finds the values in a result that may be large.
    pub returned: fn(&mut Value) -> Vec<&mut Value>,
    /// A test of the result and its description, where the checkers would take a wrong form for an absent value.
    pub(super) form: Option<Form>,
    /// The fields of the [`Body`] with this number and key.
    pub(super) fields: fn(&Plan, u64, u64) -> Value,
    /// Replaces the keys in those fields with their substitutes.
    pub(super) substitute: fn(&mut Value, &Substitutes),
}

/// A test of a result, and the form that passes it, in words.
type Form = (fn(&Value) -> bool, &'static str);

/// What the success of a request shows about a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The system accepts writes.
    Write,
    /// The system serves reads.
    Read,
    /// The system serves reads of this key.
    ReadKey,
    /// Like `Read`, but one such request is always open, so the run does not wait for it.
    Stream,
    /// Nothing, because the request may succeed without changing anything.
    Other,
}

/// How a history holds a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// In one line. A long value is shortened, because no checker looks at the rest.
    Short,
    /// In one line, and never shortened.
    Exact,
    /// All fields of the reply, in one line and never shortened.
    Reply,
    /// A list continues in further lines.
    List,
    /// An object with such a list in the first field, and a number in the second.
    Rows(&'static str, &'static str),
}

/// A request whose fields are a function of the plan. So it can be copied, however large they are.
#[derive(Clone, Copy, Debug)]
pub struct Body {
    pub(super) request_type: &'static RequestType,
    /// The number of the plan's operation, under which `Plan::bodies` has its fields.
    pub(super) number: u64,
    pub(super) key: u64,
    /// The keys that are sent in place of those in the plan.
    pub(super) substitutes: Substitutes,
}

/// The type with this name and property, as a write without a result.
macro_rules! request {
    ($name:literal, $property:literal) => {
        $crate::workloads::request::RequestType::new($name, concat!($name, "_ok"), $property)
    };
}
pub(super) use request;

impl RequestType {
    pub(super) const fn new(name: &'static str, reply: &'static str, property: &'static str) -> Self {
        Self {
            name,
            reply,
            f: name,
            property,
            effect: Effect::Write,
            result: None,
            record: Record::Short,
            large: &[],
            sent: |_| Vec::new(),
            size: |plan, number| plan.sizes.get(&number).copied(),
            returned: |_| Vec::new(),
            form: None,
            fields: |_, _, _| Value::Object(Map::new()),
            substitute: |_, _| {},
        }
    }

    /// The request of this type with this number and key.
    pub(super) fn with(&'static self, number: u64, key: u64) -> Asked {
        Asked::Body(Body { request_type: self, number, key, substitutes: Substitutes::default() })
    }

    /// The form that this result should have had, if it lacks it.
    pub fn lacked_form(&self, result: &Value) -> Option<&'static str> {
        self.form.filter(|(fits, _)| !fits(result)).map(|(_, form)| form)
    }
}

/// The items of a list; none for any other value.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Whether this is a list of lists that all fit.
pub(super) fn are_rows(list: &Value, fits: fn(&[Value]) -> bool) -> bool {
    list.is_array() && items(list).iter().all(|row| row.as_array().is_some_and(|row| fits(row)))
}

/// The cell at this position of each row of a list.
pub(super) fn column(list: Option<&mut Value>, at: usize) -> Vec<&mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten().filter_map(|row| row.get_mut(at)).collect()
}

impl Body {
    /// The request's fields as they are sent.
    pub(super) fn fields(&self, plan: &Plan) -> Value {
        let mut fields = (self.request_type.fields)(plan, self.number, self.key);
        if self.substitutes.generations.iter().any(|generation| *generation > 0) {
            (self.request_type.substitute)(&mut fields, &self.substitutes);
        }
        fields
    }

    fn sort_key(&self) -> (&'static str, u8, u64, u64, Substitutes) {
        (self.request_type.name, self.request_type.effect as u8, self.number, self.key, self.substitutes)
    }
}

impl Ord for Body {
    fn cmp(&self, other: &Self) -> Ordering {
        self.sort_key().cmp(&other.sort_key())
    }
}

impl PartialOrd for Body {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Body {
    fn eq(&self, other: &Self) -> bool {
        self.sort_key() == other.sort_key()
    }
}

impl Eq for Body {}
