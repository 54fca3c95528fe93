//! The table of requests: each request on the wire, its op in the history, its reply, and the property that judges it.
//!
//! To add a request, write a line in `temblor_workloads::plan::Ask`, a variant here with its row, and its property in
//! `checkers`.

use serde_json::{Map, Value, json};
use temblor_workloads::payments;
use temblor_workloads::plan::Ask;

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asked {
    /// To broadcast this message.
    Broadcast(u64),
    /// The charge of this number.
    Charge(u64),
    /// Read the payment service's ledger.
    Ledger,
    /// Read the messages that a node has delivered.
    Messages,
    /// Echo the text for this number.
    Echo(u64),
    /// Generate an id.
    Generate(u64),
    /// The value of the register with this key.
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
    /// The elements of the set, or the value of the counter.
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
    /// Remove this key from that store.
    Remove(u64),
    /// Read all keys of that store, with its revision.
    List,
    /// Get the next changes of that store.
    Watch {
        /// The watcher whose stream it reads.
        watcher: u64,
        /// The revision that the watcher wants next.
        from: u64,
        /// Whether it needs a new stream.
        open: bool,
    },
}

/// A client's next offsets in up to three logs with consecutive keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Positions {
    pub(crate) first_key: u64,
    pub(crate) count: u8,
    pub(crate) offsets: [u64; 3],
}

impl Positions {
    fn each(self) -> impl Iterator<Item = (u64, u64)> {
        (self.first_key..=u64::MAX).zip(self.offsets).take(self.count.into())
    }

    fn keys(self) -> Value {
        self.each().map(|(key, _)| key.to_string()).collect()
    }

    /// The offsets so far back, by key. Logs that were not read that far are left out.
    fn back(self, steps: u64) -> Value {
        self.each().filter_map(|(key, next)| Some((key.to_string(), next.checked_sub(steps)?))).collect()
    }
}

/// What a request of the plan depends on.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext {
    /// The last value of the register that the client wrote or read, unless a cas showed that it is outdated.
    pub value: Option<u64>,
    /// The client's next offset in the log.
    pub offset: u64,
    /// How much this request adds to a counter.
    pub delta: i64,
    /// The most important kind of request in this run.
    pub principal: Ask,
}

/// The lease of a lock, in ms.
pub const LEASE_MS: u64 = 1_000;

/// A row of the table, without the body.
struct Row {
    /// The `f` of its ops.
    f: &'static str,
    /// The types of the request and of its reply on the wire.
    wire: [&'static str; 2],
    /// The field of the reply with the result; `None` if the reply only confirms the request.
    result: Option<&'static str>,
    /// The main property that judges it.
    property: &'static str,
}

/// Builds the table. A row has a request's type and fields, its reply's type and result, and the property that judges it. Its ops
/// are named like the request, unless `as` gives another name.
macro_rules! table {
    ($($asked:pat => $request:literal $fields:tt $(as $f:literal)? -> $reply:literal $([$result:literal])?, $property:literal;)*) => {
        impl Asked {
            #[allow(unused_variables, reason = "only the fields need them")]
            const fn row(self) -> Row {
                use Asked::*;
                match self {$($asked => Row {
                    f: [$($f,)? $request][0],
                    wire: [$request, $reply],
                    result: [$(Some($result),)? None][0],
                    property: $property,
                },)*}
            }

            /// The fields of its ops' `value`, without the node.
            pub fn value(self) -> Value {
                use Asked::*;
                match self { $($asked => json!($fields),)* }
            }
        }
    };
}

table! {
    Broadcast(message) => "broadcast" { "message": message } -> "broadcast_ok", "validity";
    Messages => "read" {} -> "read_ok" ["messages"], "reads-complete";
    Charge(number) => "charge" (payments::Charge::of(number)) -> "charge_ok", "acknowledged-is-charged";
    Ledger => "read" {} as "ledger" -> "read_ok" ["ledger"], "charged-at-most-once";
    Echo(n) => "echo" { "number": n, "echo": format!("please echo {n}") } -> "echo_ok" ["echo"], "echoes-exact";
    Generate(number) => "generate" { "number": number } -> "generate_ok" ["id"], "ids-unique";

    Read(key) => "read" { "key": key } -> "read_ok" ["value"], "linearizable";
    Write { key, value } => "write" { "key": key, "value": value } -> "write_ok", "linearizable";
    Cas { key, from, to } => "cas" { "key": key, "from": from, "to": to } -> "cas_ok", "linearizable";
    Delete(key) => "delete" { "key": key } -> "delete_ok", "linearizable";

    Add(element) => "add" { "element": element } -> "add_ok", "reads-complete";
    Count(delta) => "add" { "delta": delta } -> "add_ok", "counter-sums";
    Content => "read" {} -> "read_ok" ["value"], "reads-complete";

    Send { key, message } => "send" { "key": key.to_string(), "msg": message } -> "send_ok" ["offset"], "offsets-unique";
    Poll { key, from } => "poll" { "offsets": { key.to_string(): from } } -> "poll_ok" ["msgs"], "polls-in-order";
    Commit { key, offset } => "commit_offsets" { "offsets": { key.to_string(): offset } }
        -> "commit_offsets_ok", "commits-never-behind";
    Committed(key) => "list_committed_offsets" { "keys": [key.to_string()] }
        -> "list_committed_offsets_ok" ["offsets"], "commits-never-ahead";
    PollSeveral(logs) => "poll" { "offsets": logs.back(0) } -> "poll_ok" ["msgs"], "polls-in-order";
    CommitSeveral(logs) => "commit_offsets" { "offsets": logs.back(1) } -> "commit_offsets_ok", "commits-never-behind";
    CommittedSeveral(logs) => "list_committed_offsets" { "keys": logs.keys() }
        -> "list_committed_offsets_ok" ["offsets"], "commits-never-ahead";

    Acquire(key) => "acquire" { "key": key, "lease_ms": LEASE_MS } -> "acquire_ok" ["token"], "mutual-exclusion";
    Release { key, token } => "release" { "key": key, "token": token } -> "release_ok", "mutual-exclusion";
    Renew { key, token } => "renew" { "key": key, "token": token, "lease_ms": LEASE_MS } -> "renew_ok", "mutual-exclusion";
    Load { key, token } => "load" { "key": key, "token": token } -> "load_ok" ["value"], "no-lost-update";
    Store { key, token, value } => "store" { "key": key, "token": token, "value": value } -> "store_ok", "no-lost-update";

    Put { key, value } => "put" { "key": key, "value": value } -> "put_ok" ["revision"], "watch-complete";
    Remove(key) => "remove" { "key": key } -> "remove_ok" ["revision"], "watch-complete";
    List => "list" {} -> "list_ok" ["listing"], "watch-consistent";
    Watch { watcher, from, open } => "watch" { "watcher": watcher, "from": from, "open": open }
        -> "watch_ok" ["changes"], "watch-order";
}

impl Asked {
    /// The plan's request with this number and key.
    pub fn of(ask: Ask, number: u64, key: u64, known: &RequestContext) -> Self {
        match ask {
            Ask::Broadcast => Self::Broadcast(number),
            Ask::Charge => Self::Charge(number),
            Ask::Echo => Self::Echo(number),
            Ask::Generate => Self::Generate(number),
            Ask::Write => Self::Write { key, value: number },
            Ask::Read => Self::Read(key),
            // It has to read the register first.
            Ask::Cas => known.value.map_or(Self::Read(key), |from| Self::Cas { key, from, to: number }),
            Ask::Add => Self::Add(number),
            Ask::Increment | Ask::Change => Self::Count(known.delta),
            Ask::Send => Self::Send { key, message: number },
            Ask::Poll => Self::Poll { key, from: known.offset },
            // It has read nothing that it could commit, and a node that never returned anything may not know the log.
            Ask::Commit if known.offset == 0 => Self::Poll { key, from: 0 },
            Ask::Commit => Self::Commit { key, offset: known.offset - 1 },
            Ask::Committed => Self::Committed(key),
            Ask::Acquire | Ask::Renew | Ask::Update => Self::Acquire(key),
            Ask::Delete => Self::Delete(key),
            Ask::Put => Self::Put { key, value: number },
            Ask::Remove => Self::Remove(key),
            Ask::List => Self::List,
            Ask::Watch | Ask::Roam | Ask::Lag | Ask::Replay => Self::Watch { watcher: number, from: 1, open: true },
            Ask::Look => Self::look(known.principal),
        }
    }

    /// The message to broadcast, if this is a broadcast.
    pub fn message(self) -> Option<u64> {
        match self {
            Self::Broadcast(message) => Some(message),
            _ => None,
        }
    }

    /// The element that every node must have after this request, if any.
    pub fn element(self) -> Option<u64> {
        match self {
            Self::Broadcast(element) | Self::Add(element) => Some(element),
            _ => None,
        }
    }

    /// The keys of the logs that it polls.
    pub(crate) fn polled(self) -> Vec<u64> {
        match self {
            Self::Poll { key, .. } => vec![key],
            Self::PollSeveral(logs) => logs.each().map(|(key, _)| key).collect(),
            _ => Vec::new(),
        }
    }

    /// The `f` of its ops.
    pub fn f(self) -> &'static str {
        self.row().f
    }

    /// The type of its request.
    pub fn kind(self) -> &'static str {
        self.row().wire[0]
    }

    /// The type of its reply.
    pub fn reply(self) -> &'static str {
        self.row().wire[1]
    }

    /// The field of the reply with the result; `None` if the reply only confirms the request.
    pub fn result_field(self) -> Option<&'static str> {
        self.row().result
    }

    /// The main property that judges it.
    pub fn property(self) -> &'static str {
        self.row().property
    }

    /// The body of its request.
    pub fn body(self, msg_id: u64) -> String {
        if let Self::Broadcast(message) = self {
            return format!("{{\"type\":\"broadcast\",\"msg_id\":{msg_id},\"message\":{message}}}");
        }
        Value::Object(self.message_fields(msg_id)).to_string()
    }

    /// All fields of its request's body.
    pub(super) fn message_fields(self, msg_id: u64) -> Map<String, Value> {
        let mut body = Map::from_iter([("type".to_owned(), self.kind().into()), ("msg_id".to_owned(), msg_id.into())]);
        body.extend(self.fields());
        body
    }

    /// The fields of its request's body, without the type and number.
    pub fn fields(self) -> Map<String, Value> {
        let Value::Object(mut fields) = self.value() else { return Map::new() };
        if matches!(self, Self::Echo(_) | Self::Generate(_)) {
            // It only distinguishes ops; nodes don't need it.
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
        matches!(
            self,
            Self::Ledger
                | Self::Messages
                | Self::Content
                | Self::Read(_)
                | Self::Poll { .. }
                | Self::PollSeveral(_)
                | Self::List
                | Self::Watch { .. }
        )
    }
}

#[cfg(test)]
mod tests {
    use temblor_checkers::table::CHECKERS;

    use super::{Asked, LEASE_MS};

    /// Every request as in the documentation.
    #[test]
    fn the_page_shows_each_request_and_its_answer() {
        let page = include_str!("../../docs/workloads.md");
        let (key, value) = (4, 17);
        assert_eq!(LEASE_MS, 1_000);
        for asked in [
            Asked::Broadcast(value),
            Asked::Messages,
            Asked::Echo(3),
            Asked::Generate(3),
            Asked::Charge(value),
            Asked::Ledger,
            Asked::Read(key),
            Asked::Write { key, value },
            Asked::Cas { key, from: value, to: 18 },
            Asked::Add(value),
            Asked::Count(5),
            Asked::Content,
            Asked::Send { key, message: value },
            Asked::Poll { key, from: 0 },
            Asked::Commit { key, offset: 0 },
            Asked::Committed(key),
            Asked::Acquire(key),
            Asked::Release { key, token: 3 },
            Asked::Delete(key),
            Asked::Renew { key, token: 3 },
            Asked::Load { key, token: 3 },
            Asked::Store { key, token: 3, value: 18 },
            Asked::Put { key, value },
            Asked::Remove(key),
            Asked::List,
            Asked::Watch { watcher: 2, from: 122, open: true },
        ] {
            let request = asked.body(2).replace("\"msg_id\":2,", "").replace(",\"msg_id\":2", "");
            assert!(page.contains(&format!("| `{request}` |")), "{request}");
            let answer = asked.result_field().map_or(format!("`{}`", asked.reply()), |result| {
                format!("{{\"type\":\"{}\",\"{result}\":", asked.reply())
            });
            assert!(page.contains(&answer), "{answer}");
            assert!(CHECKERS.iter().any(|checker| checker.name == asked.property()), "{asked:?}");
        }
    }
}
