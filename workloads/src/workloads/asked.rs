//! A request that a client sends: its type, and its fields.
//!
//! Requests with a few numbers have their own variant of [`Asked`]. A request whose fields are in the plan, or
//! follow from its number, is an [`Asked::Body`].

use serde_json::{Map, Value, json};

use super::logs::Positions;
use super::request::{Body, Effect, RequestType};
use super::{bank, broadcasts, independent, locks, logs, own, queue, registers, sets, transactions, watches};
use crate::payments;
use crate::plan::{Ask, Plan};

/// How much to show of the type of a wrong reply, in characters.
const SHOWN_CHARS_MAX: usize = 40;

/// A concrete request, as a client sends it. [`Ask`] is only a type of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asked {
    /// Broadcast this message.
    Broadcast(u64),
    /// Make the charge with this number.
    Charge(u64),
    /// Read the payment service's ledger.
    Ledger,
    /// Read the messages that a node has delivered.
    Messages,
    /// Echo the text for this number.
    Echo(u64),
    /// Generate an id.
    Generate(u64),
    /// Read the register with this key.
    Read(u64),
    /// Set the register with this key.
    Write {
        /// The register.
        key: u64,
        /// Its new value.
        value: u64,
    },
    /// Set the register with this key if it has a certain value.
    Cas {
        /// The register.
        key: u64,
        /// The required old value.
        from: u64,
        /// Its new value.
        to: u64,
    },
    /// Add this element to the set.
    Add(u64),
    /// Add this to the counter.
    Count(i64),
    /// Read the elements of the set, or the value of the counter.
    Content,
    /// Append a message to the log with this key.
    Send {
        /// The log.
        key: u64,
        /// The message.
        message: u64,
    },
    /// Read the log with this key from an offset on.
    Poll {
        /// The log.
        key: u64,
        /// The offset.
        from: u64,
    },
    /// Commit an offset of the log with this key.
    Commit {
        /// The log.
        key: u64,
        /// The offset.
        offset: u64,
    },
    /// Read the committed offset of the log with this key.
    Committed(u64),
    /// Acquire the lock with this key.
    Acquire(u64),
    /// Release the lock.
    Release {
        /// The lock.
        key: u64,
        /// The token from the lock's grant.
        token: u64,
    },
    /// Read several logs, each from its offset on.
    PollSeveral(Positions),
    /// Commit what was read of several logs.
    CommitSeveral(Positions),
    /// Read the committed offsets of several logs.
    CommittedSeveral(Positions),
    /// Delete the register with this key.
    Delete(u64),
    /// Renew the lease of a lock.
    Renew {
        /// The lock.
        key: u64,
        /// The token from the lock's grant.
        token: u64,
    },
    /// Read the resource that a lock guards.
    Load {
        /// The lock.
        key: u64,
        /// The token from the lock's grant.
        token: u64,
    },
    /// Write the resource that a lock guards.
    Store {
        /// The lock.
        key: u64,
        /// The token from the lock's grant.
        token: u64,
        /// The new value.
        value: u64,
    },
    /// Set a key of the store that clients watch.
    Put {
        /// The key.
        key: u64,
        /// Its new value.
        value: u64,
    },
    /// Remove this key from the watched store.
    Remove(u64),
    /// Read all keys of the watched store, with its revision.
    List,
    /// Get the next changes of the watched store.
    Watch {
        /// The watcher whose stream is read.
        watcher: u64,
        /// The revision that the watcher wants next.
        from: u64,
        /// Whether the watcher needs a new stream.
        open: bool,
    },
    /// Any other request. Its type computes its fields from the plan.
    Body(Body),
}

/// What a client has learned from earlier replies, which turns an operation of the plan into a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext {
    /// The last value of the register that the client wrote or read, unless a cas showed that it is outdated.
    pub value: Option<u64>,
    /// The client's next offset in the log.
    pub offset: u64,
    /// How much this request adds to a counter.
    pub delta: i64,
    /// The main request of the run's workload.
    pub principal: Ask,
}

/// Builds the table. A row has a variant, its type, and its fields.
macro_rules! table {
    ($($asked:pat => $request_type:path, $fields:tt;)*) => {
        impl Asked {
            /// The request's type.
            #[allow(unused_variables, reason = "only the fields need them")]
            pub fn request_type(self) -> &'static RequestType {
                use Asked::*;
                match self { Body(body) => body.request_type, $($asked => &$request_type,)* }
            }

            /// The fields of the `value` in the request's ops, without the node. For an [`Asked::Body`], use
            /// [`Asked::value_in`].
            pub fn value(self) -> Value {
                use Asked::*;
                match self { Body(_) => self.value_in(&Plan::default()), $($asked => json!($fields),)* }
            }
        }
    };
}

table! {
    Broadcast(message) => broadcasts::BROADCAST, { "message": message };
    Messages => broadcasts::READ, {};
    Charge(number) => independent::CHARGE, (payments::Charge::of(number));
    Ledger => independent::LEDGER, {};
    Echo(n) => independent::ECHO, { "number": n, "echo": format!("please echo {n}") };
    Generate(number) => independent::GENERATE, { "number": number };

    Read(key) => registers::READ, { "key": key };
    Write { key, value } => registers::WRITE, { "key": key, "value": value };
    Cas { key, from, to } => registers::CAS, { "key": key, "from": from, "to": to };
    Delete(key) => registers::DELETE, { "key": key };

    Add(element) => sets::ADD, { "element": element };
    Count(delta) => sets::COUNT, { "delta": delta };
    Content => sets::READ, {};

    Send { key, message } => logs::SEND, { "key": key.to_string(), "msg": message };
    Poll { key, from } => logs::POLL, { "offsets": { key.to_string(): from } };
    Commit { key, offset } => logs::COMMIT, { "offsets": { key.to_string(): offset } };
    Committed(key) => logs::COMMITTED, { "keys": [key.to_string()] };
    PollSeveral(positions) => logs::POLL, { "offsets": positions.offsets_minus(0) };
    CommitSeveral(positions) => logs::COMMIT, { "offsets": positions.offsets_minus(1) };
    CommittedSeveral(positions) => logs::COMMITTED, { "keys": positions.keys() };

    Acquire(key) => locks::ACQUIRE, { "key": key, "lease_ms": locks::LEASE_MS };
    Release { key, token } => locks::RELEASE, { "key": key, "token": token };
    Renew { key, token } => locks::RENEW, { "key": key, "token": token, "lease_ms": locks::LEASE_MS };
    Load { key, token } => locks::LOAD, { "key": key, "token": token };
    Store { key, token, value } => locks::STORE, { "key": key, "token": token, "value": value };

    Put { key, value } => watches::PUT, { "key": key, "value": value };
    Remove(key) => watches::REMOVE, { "key": key };
    List => watches::LIST, {};
    Watch { watcher, from, open } => watches::WATCH, { "watcher": watcher, "from": from, "open": open };
}

impl Asked {
    /// The plan's request with this number and key.
    pub fn of(ask: Ask, number: u64, key: u64, context: &RequestContext) -> Self {
        match ask {
            Ask::Broadcast => Self::Broadcast(number),
            Ask::Charge => Self::Charge(number),
            Ask::Echo => Self::Echo(number),
            Ask::Generate => Self::Generate(number),
            Ask::Write => Self::Write { key, value: number },
            Ask::Read => Self::Read(key),
            // A client that knows no value has to read the register first.
            Ask::Cas => context.value.map_or(Self::Read(key), |from| Self::Cas { key, from, to: number }),
            Ask::Add => Self::Add(number),
            Ask::Increment | Ask::Change => Self::Count(context.delta),
            Ask::Send => Self::Send { key, message: number },
            Ask::Poll => Self::Poll { key, from: context.offset },
            // The client has read nothing that it could commit, and a node that never returned anything may not know
            // the log.
            Ask::Commit if context.offset == 0 => Self::Poll { key, from: 0 },
            Ask::Commit => Self::Commit { key, offset: context.offset - 1 },
            Ask::Committed => Self::Committed(key),
            Ask::Acquire | Ask::Renew | Ask::Update => Self::Acquire(key),
            Ask::Delete => Self::Delete(key),
            Ask::Put => Self::Put { key, value: number },
            Ask::Remove => Self::Remove(key),
            Ask::List => Self::List,
            Ask::Watch | Ask::Roam | Ask::Lag | Ask::Replay => Self::Watch { watcher: number, from: 1, open: true },
            Ask::Look => Self::look(context.principal),
            // These requests have their fields in the plan, or compute them from their number.
            Ask::Txn => transactions::TXN.with(number, key),
            Ask::Query => transactions::QUERY.with(number, key),
            Ask::Transfer => bank::TRANSFER.with(number, key),
            Ask::Balances => bank::BALANCES.with(number, key),
            Ask::Enqueue => queue::ENQUEUE.with(number, key),
            Ask::Dequeue => queue::DEQUEUE.with(number, key),
            Ask::Own => own::REQUEST.with(number, key),
        }
    }

    /// The message to broadcast, if this is a broadcast.
    pub fn message(self) -> Option<u64> {
        match self {
            Self::Broadcast(message) => Some(message),
            _ => None,
        }
    }

    /// The key that the request reads, if it is one of the reads that a system owes after the heal.
    pub fn key_read(self) -> Option<u64> {
        match self {
            Self::Read(key) => Some(key),
            Self::Body(body) if body.request_type.effect == Effect::ReadKey => Some(body.key),
            _ => None,
        }
    }

    /// The log that the request polls, or the key that distinguishes the final requests of a description's own
    /// workload.
    pub fn part_read(self) -> Option<u64> {
        match self {
            Self::Poll { key, .. } => Some(key),
            Self::Body(body) if own::is_final(body.key) && body.request_type.effect == Effect::Read => Some(body.key),
            _ => None,
        }
    }

    /// The `f` of the request's ops.
    pub fn f(self) -> &'static str {
        self.request_type().f
    }

    /// The `type` of the request.
    pub fn kind(self) -> &'static str {
        self.request_type().name
    }

    /// The `type` of the request's reply.
    pub fn reply(self) -> &'static str {
        self.request_type().reply
    }

    /// The field of the reply with the result; `None` if the reply only confirms the request.
    pub fn result_field(self) -> Option<&'static str> {
        self.request_type().result
    }

    /// The main property that judges the request.
    pub fn property(self) -> &'static str {
        self.request_type().property
    }

    /// The fields of the `value` in the request's ops in a run of this plan, without the node.
    pub fn value_in(self, plan: &Plan) -> Value {
        match self {
            Self::Body(body) => body.fields(plan),
            Self::Acquire(_) | Self::Renew { .. } => {
                let mut value = self.value();
                value["lease_ms"] = plan.surroundings.lease_ms().into();
                value
            }
            _ => self.value(),
        }
    }

    /// The body of the request. For an [`Asked::Body`], use [`Asked::message_in`].
    pub fn body(self, msg_id: u64) -> String {
        if let Self::Broadcast(message) = self {
            return format!("{{\"type\":\"broadcast\",\"msg_id\":{msg_id},\"message\":{message}}}");
        }
        Value::Object(self.message_with(self.value(), msg_id)).to_string()
    }

    /// The body of the request in a run of this plan.
    pub fn message_in(self, plan: &Plan, msg_id: u64) -> Map<String, Value> {
        self.message_with(self.value_in(plan), msg_id)
    }

    fn message_with(self, value: Value, msg_id: u64) -> Map<String, Value> {
        let mut body = Map::from_iter([("type".to_owned(), self.kind().into()), ("msg_id".to_owned(), msg_id.into())]);
        body.extend(self.without_local_fields(value));
        body
    }

    /// The fields of the request's body, without the type and number.
    pub fn fields(self) -> Map<String, Value> {
        self.without_local_fields(self.value())
    }

    fn without_local_fields(self, value: Value) -> Map<String, Value> {
        let Value::Object(mut fields) = value else { return Map::new() };
        if matches!(self, Self::Echo(_) | Self::Generate(_)) {
            // The number only distinguishes ops; nodes don't need it.
            fields.shift_remove("number");
        }
        fields
    }

    /// The request that reads a node's whole content, if the workload has one.
    pub fn look(principal: Ask) -> Self {
        if principal == Ask::Broadcast { Self::Messages } else { Self::Content }
    }

    /// Whether this only reads a node's content.
    pub fn is_read(self) -> bool {
        matches!(self.request_type().effect, Effect::Read | Effect::ReadKey | Effect::Stream)
    }

    /// Explains what is wrong with a reply of type `kind` that does not fit the request. The text follows the node's
    /// name.
    pub fn misfit(self, kind: &str, body: &Value) -> String {
        let request_type = self.request_type();
        let RequestType { name: request, reply, result, .. } = *request_type;
        let expected_reply = result
            .map_or(format!("{{\"type\":\"{reply}\"}}"), |result| format!("{{\"type\":\"{reply}\",\"{result}\":...}}"));

        // If the reply has the right type, its result is either missing or malformed.
        let result_field = if kind == reply { result } else { None };
        match result_field.map(|name| (name, body.get(name).map(|value| request_type.lacked_form(value)))) {
            Some((name, None)) => format!("sent {reply} without `{name}`; the reply to {request} is {expected_reply}"),
            Some((name, Some(Some(form)))) => format!("sent {reply} whose `{name}` is not {form}"),
            _ => {
                let shown: String = kind.chars().take(SHOWN_CHARS_MAX).collect();
                let more = if shown.len() < kind.len() { "…" } else { "" };
                format!("replied to {request} with {shown}{more}; the reply is {expected_reply}")
            }
        }
    }
}
