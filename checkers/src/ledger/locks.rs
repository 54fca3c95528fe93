//! Locks with leases: which client holds each lock, as far as the clients can know.
//!
//! A client holds a lock from the reply to its request until it requests the release, or until its lease expires. It counts the
//! lease from its request: whatever the nodes' clocks say, the lease can't expire earlier. A client without a reply may hold the
//! lock too, but that proves nothing, so it is ignored.

use std::collections::BTreeMap;

use serde_json::Value;

use super::reads::whole;
use super::requests::RecordedRequest;
use crate::op::{Kind, Node};

/// A client holds a lock.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    /// The client.
    pub client: u32,
    /// The node that granted the lock.
    pub node: Node,
    /// The line of the reply.
    pub line: u64,
    /// When its lease expires, ns.
    pub until_ns: u64,
}

/// Two clients hold a lock at the same time.
#[derive(Clone, Copy, Debug)]
pub struct Clash {
    /// The first holder.
    pub first: Hold,
    /// The second holder.
    pub second: Hold,
}

/// A token that breaks fencing.
#[derive(Clone, Copy, Debug)]
pub struct StaleToken {
    /// The line of the wrong reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// Its token.
    pub token: i64,
    /// The highest token granted before the request, and the line that granted it.
    pub newer: (i64, u64),
    /// Whether the token was granted; otherwise it was used.
    pub is_given: bool,
}

/// One lock.
#[derive(Debug, Default)]
pub struct LockHistory {
    /// Two holders at the same time.
    pub clashes: Vec<Clash>,
    /// Tokens that break fencing.
    pub unfenced: Vec<StaleToken>,
    /// The holder.
    holds: Vec<Hold>,
    /// The highest granted token, and the line that granted it.
    highest: Option<(i64, u64)>,
    /// By client: its open request.
    open: BTreeMap<u32, Open>,
}

/// A request without a reply so far.
#[derive(Clone, Copy, Debug)]
struct Open {
    /// Whether another client held the lock since the request.
    is_contested: bool,
    /// The highest token that had been granted before the request.
    highest: Option<(i64, u64)>,
}

/// All locks of a history.
#[derive(Debug, Default)]
pub struct Locks {
    /// By key, as JSON.
    pub locks: BTreeMap<String, LockHistory>,
    /// Completed requests for a lock that another client held in the meantime.
    pub contested: u64,
    /// Replies that could have broken fencing: every grant of a lock after its first, and every reply to a release with an old
    /// token.
    pub fenced: u64,
}

impl Locks {
    /// Takes a client's request for a lock, or its reply.
    pub fn acquire(&mut self, request: &RecordedRequest, value: &Value) {
        let lock = lock(&mut self.locks, value);
        let (now_ns, client) = (request.at.time, request.client);
        lock.holds.retain(|hold| hold.until_ns > now_ns);
        if request.kind == Kind::Invoke {
            return lock.ask(client);
        }
        let open = lock.open.remove(&client).unwrap_or_else(|| lock.opened(client));
        self.contested += u64::from(open.is_contested && request.kind != Kind::Info);
        if request.kind != Kind::Ok {
            return;
        }
        if let Some(token) = value.get("token").and_then(whole) {
            self.fenced += u64::from(open.highest.is_some());
            if let Some(newer) = open.highest.filter(|(highest, _)| *highest >= token) {
                let (line, node) = (request.at.index, request.node);
                lock.unfenced.push(StaleToken { line, node, token, newer, is_given: true });
            }
            if lock.highest.is_none_or(|(highest, _)| highest < token) {
                lock.highest = Some((token, request.at.index));
            }
        }
        let lease_ns = value.get("lease_ms").and_then(Value::as_u64).map(|lease_ms| lease_ms.saturating_mul(1_000_000));
        let until_ns = lease_ns.map_or(u64::MAX, |lease_ns| request.asked.time.saturating_add(lease_ns));
        if until_ns > now_ns {
            lock.hold(Hold { client, node: request.node, line: request.at.index, until_ns });
        }
    }

    /// Takes a client's release of a lock, or its reply.
    pub fn release(&mut self, request: &RecordedRequest, value: &Value) {
        let lock = lock(&mut self.locks, value);
        if request.kind == Kind::Invoke {
            lock.holds.retain(|hold| hold.client != request.client);
            return lock.ask(request.client);
        }
        let Some(open) = lock.open.remove(&request.client) else { return };
        let Some((token, newer)) = value.get("token").and_then(whole).zip(open.highest) else { return };
        if token < newer.0 && request.kind != Kind::Info {
            self.fenced += 1;
            if request.kind == Kind::Ok {
                let (line, node) = (request.at.index, request.node);
                lock.unfenced.push(StaleToken { line, node, token, newer, is_given: false });
            }
        }
    }
}

impl LockHistory {
    fn ask(&mut self, client: u32) {
        let open = self.opened(client);
        self.open.insert(client, open);
    }

    fn opened(&self, client: u32) -> Open {
        let is_contested = self.holds.iter().any(|hold| hold.client != client);
        Open { is_contested, highest: self.highest }
    }

    fn hold(&mut self, second: Hold) {
        let others = self.holds.iter().filter(|first| first.client != second.client);
        self.clashes.extend(others.map(|first| Clash { first: *first, second }));
        self.holds.retain(|hold| hold.client != second.client);
        self.holds.push(second);
        let others = self.open.iter_mut().filter(|(client, _)| **client != second.client);
        others.for_each(|(_, open)| open.is_contested = true);
    }
}

/// The lock that a request names.
fn lock<'a>(locks: &'a mut BTreeMap<String, LockHistory>, value: &Value) -> &'a mut LockHistory {
    let key = value.get("key").unwrap_or(&Value::Null).to_string();
    locks.entry(key).or_default()
}
