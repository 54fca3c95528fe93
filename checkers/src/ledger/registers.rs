//! Records the operations on registers, key by key, with their replies.
//!
//! An operation takes 56 bytes. Values are numbers; other values (a string, a negative number) are mapped to numbers.

use std::collections::BTreeMap;

use serde_json::Value;

use super::faults::Moment;
use super::values::identity;
use crate::header::{Header, Refusals};
use crate::linearizability::operation::NEVER;
use crate::op::{Kind, NULL, Node};

/// Numbers from here on represent other values. No number in a history is this large.
const FIRST_INTERNED: u64 = 1 << 60;

/// An access to a register. In a read without a reply the value means nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Read this value.
    Read(u64),
    /// Write this value.
    Write(u64),
    /// If the register holds the first value, write the second.
    Cas(u64, u64),
    /// Append this text.
    Append(u64),
    /// The register held a different value: a refused compare-and-set, or a read that did not find this value.
    Differs(u64),
    /// A write of this value was refused, and had no effect.
    Refused(u64),
    /// Nothing happened.
    Nothing,
}

impl Access {
    /// The access of a client's op; `field` has the fields of its value. `None` if one is missing, or if `f` is no
    /// access.
    pub(crate) fn of(f: &str, mut field: impl FnMut(&'static str) -> Option<u64>) -> Option<Self> {
        Some(match f {
            "read" => Self::Read(field("value").unwrap_or(NULL)),
            "write" => Self::Write(field("value")?),
            "delete" => Self::Write(NULL),
            "cas" => Self::Cas(field("from")?, field("to")?),
            "append" => Self::Append(field("value")?),
            _ => return None,
        })
    }
}

/// An operation on a register.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegisterRequest {
    /// The access, with its result.
    pub access: Access,
    /// The position of the operation's call among the calls and returns of the register.
    pub call: u32,
    /// The position of the operation's return; [`NEVER`] if it is unknown whether it took effect.
    pub end: u32,
    /// The client.
    pub client: u32,
    /// The node.
    pub node: Node,
    /// The line of the call.
    pub asked: Moment,
    /// The line of its completion of any kind; the same as `asked` until then.
    pub answered: Moment,
}

/// All operations on one register.
#[derive(Debug, Default)]
pub(crate) struct RegisterHistory {
    /// The register's key.
    pub key: u64,
    /// The operations, in the order of their calls.
    pub requests: Vec<RegisterRequest>,
    /// The position that the next call or return gets.
    next_position: u32,
}

/// All registers.
#[derive(Debug, Default)]
pub(crate) struct RegisterLedger {
    /// The registers, in the order of first mention.
    pub all: Vec<RegisterHistory>,
    /// Whether a refused compare-and-set reveals something about the register's value.
    pub refusals: Refusals,
    /// The initial value of each register.
    pub initially: Option<u64>,
    /// By key: the index of its register in `all`.
    by_key: BTreeMap<u64, usize>,
    /// By client: the register and position of its open operation.
    open: BTreeMap<u32, (usize, usize)>,
    /// The values that are no small numbers. The first has the number [`FIRST_INTERNED`].
    interned: Vec<Value>,
    numbers_by_text: BTreeMap<String, u64>,
}

impl RegisterLedger {
    /// Reads the settings from the header.
    pub(crate) fn begin(&mut self, header: Option<&Header>) {
        self.refusals = header.map(|header| header.refusals).unwrap_or_default();
        self.initially = header.and_then(|header| header.initially.as_ref()).map(|value| self.number(value));
    }

    /// The number of a value in the file. A value that is not a small number gets the next free number.
    pub(crate) fn number(&mut self, value: &Value) -> u64 {
        match value {
            Value::Null => return NULL,
            Value::Number(number) if number.as_u64().is_some_and(|number| number < FIRST_INTERNED) => {
                return number.as_u64().unwrap_or_default();
            }
            _ => {}
        }

        let interned = &mut self.interned;
        *self.numbers_by_text.entry(identity(value)).or_insert_with(|| {
            interned.push(value.clone());
            FIRST_INTERNED + interned.len() as u64 - 1
        })
    }

    /// How many compare-and-sets there were, if none of them got a reply; otherwise 0.
    pub(crate) fn unanswered_cas(&self) -> usize {
        let requests = || self.all.iter().flat_map(|register| &register.requests);
        let is_reply = |request: &RegisterRequest| match request.access {
            Access::Cas(..) => request.end != NEVER,
            // A refused write looks the same.
            Access::Differs(_) | Access::Refused(_) => true,
            _ => false,
        };
        let open = requests().filter(|request| matches!(request.access, Access::Cas(..))).count();
        if requests().any(is_reply) { 0 } else { open }
    }

    /// The value that a number represents.
    pub(crate) fn value(&self, number: u64) -> Value {
        match number {
            NULL => Value::Null,
            FIRST_INTERNED.. => self.interned[(number - FIRST_INTERNED) as usize].clone(),
            _ => Value::from(number),
        }
    }

    /// Records the invocation of an operation on the register with this key. If the client had another one open, the
    /// outcome of that stays unknown.
    pub(crate) fn asked(&mut self, at: Moment, client: u32, node: Node, key: u64, access: Access) {
        let all = &mut self.all;
        let register = *self.by_key.entry(key).or_insert_with(|| {
            all.push(RegisterHistory { key, ..RegisterHistory::default() });
            all.len() - 1
        });
        let RegisterHistory { requests, next_position, .. } = &mut self.all[register];
        self.open.insert(client, (register, requests.len()));
        requests.push(RegisterRequest {
            access,
            call: *next_position,
            end: NEVER,
            client,
            node,
            asked: at,
            answered: at,
        });
        *next_position += 1;
    }

    /// Records the completion of a client's operation, and returns its invocation. A reply without a request is
    /// ignored.
    pub(crate) fn ended(&mut self, at: Moment, client: u32, kind: Kind, answer: Access) -> Option<Moment> {
        let (register, request) = self.open.remove(&client)?;
        let RegisterHistory { requests, next_position, .. } = &mut self.all[register];
        let request = &mut requests[request];
        request.answered = at;

        // Combine the request and its reply into what is now known to have happened.
        request.access = match (kind, request.access, answer) {
            (Kind::Ok, Access::Read(_), Access::Read(_)) => answer,
            (Kind::Ok, Access::Read(_), _) => Access::Nothing,
            (Kind::Ok, asked, _) => asked,
            // "There is no such key" reveals as much as any value.
            (Kind::Fail, Access::Read(_), Access::Read(NULL)) => answer,
            (Kind::Fail, _, Access::Read(_)) if self.refusals == Refusals::Observe => answer,
            (Kind::Fail, Access::Cas(from, _), Access::Cas(..)) if self.refusals == Refusals::Observe => {
                Access::Differs(from)
            }
            (Kind::Fail, Access::Write(value) | Access::Cas(_, value) | Access::Append(value), _) => {
                Access::Refused(value)
            }
            (Kind::Fail, ..) => Access::Nothing,
            // The outcome is unknown, so the operation never returns.
            (Kind::Info | Kind::Invoke, ..) => return Some(request.asked),
        };
        request.end = *next_position;
        *next_position += 1;
        Some(request.asked)
    }
}

impl RegisterHistory {
    /// The operation whose call has this position.
    pub(crate) fn request(&self, call: u32) -> Option<&RegisterRequest> {
        let at = self.requests.binary_search_by_key(&call, |request| request.call).ok()?;
        Some(&self.requests[at])
    }

    /// The line of the call or return at this position.
    pub(crate) fn line(&self, position: u32) -> Moment {
        match self.request(position) {
            Some(request) => request.asked,
            None => {
                let ended = self.requests.iter().find(|request| request.end == position);
                ended.expect("each place is a call or a return").answered
            }
        }
    }
}
