//! Tracks which client holds each lock, as far as the clients can know, for the checkers of mutual exclusion, leases
//! and fencing (each grant must have a higher token than all before it).
//!
//! A client holds a lock from the reply to its request until it requests the release, or until its lease expires. It
//! counts the lease from its request: whatever the nodes' clocks say, the lease can't expire earlier. A client without
//! a reply may hold the lock too, but that proves nothing, so it is ignored. A successful renewal proves that the
//! client has held the lock ever since the grant, and extends the lease from its own request on.
//!
//! After a renewal with an unknown outcome, a client is retired, like a Jepsen process after `info`. From then on,
//! whoever presents its token acts on its behalf.
//!
//! Each method of [`Locks`] is called for an invocation and again for its completion, with the op's value, such as
//! `{"key":"a","lease_ms":500,"token":7}`. At the end, the checkers read each lock's `clashes`, `losses` and
//! `unfenced`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::faults::Moment;
use super::reads::as_integer;
use super::requests::{NEVER, RecordedRequest};
use crate::op::{ERROR_CODE, Kind, Node};

/// The codes of errors for a lock that does not exist, and for a token that does not hold it.
const NO_SUCH_KEY: u64 = 20;
const MISMATCH: u64 = 22;

/// The time for which a client holds a lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    /// The client.
    pub client: u32,
    /// The node that granted the lock.
    pub node: Node,
    /// The line of the reply.
    pub line: u64,
    /// The latest end of any of its leases, ns. Mutual exclusion is checked up to this time.
    pub until_ns: u64,
    /// The line of the renewal that set this time, if any did.
    pub renewed: Option<u64>,
    /// The line of its last acknowledged acquire or renewal, and the end of that lease, ns. Losses are checked up to
    /// this time, which is before `until_ns` if a renewal has shortened the lease.
    pub lease: (u64, u64),
    /// The time of the reply, ns.
    since_ns: u64,
    /// The line in which the client requested the release.
    released: u64,
    token: Option<i64>,
    /// Whether another client has renewed the lease.
    is_taken_over: bool,
}

/// Two clients hold a lock at the same time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clash {
    /// The first holder.
    pub first: Hold,
    /// The second holder.
    pub second: Hold,
}

/// A client has lost its lock within the lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    /// The holder.
    pub hold: Hold,
    /// The reply that shows the loss, and the node that sent it.
    pub at: Moment,
    pub node: Node,
    /// Whether that reply refuses the holder's token. Otherwise it grants the lock to another client.
    pub is_refusal: bool,
}

/// A token that breaks fencing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StaleToken {
    /// The line of the wrong reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The offending token.
    pub token: i64,
    /// The token that rules it out, and the line that granted that one.
    pub newer: (i64, u64),
    /// How the token breaks fencing.
    pub misuse: Misuse,
}

/// How a token breaks fencing.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Misuse {
    /// The token was granted, and is not higher than one from before the request.
    NotHigher,
    /// The token was granted to two requests that overlapped.
    Shared,
    /// The token was accepted, though there was a higher one before the request.
    Accepted,
}

/// One lock.
#[derive(Debug, Default)]
pub(crate) struct LockHistory {
    /// Tokens that break fencing.
    pub unfenced: Vec<StaleToken>,
    /// The refusals of tokens within their leases.
    refusals_within_lease: Vec<Loss>,
    /// Every grant, in the order of the history.
    grants: Vec<Hold>,
    /// By client: the positions of the grants that it has not released.
    unreleased: BTreeMap<u32, Vec<usize>>,
    /// The current holders, with the ends of their leases in ns.
    holders: BTreeMap<u32, u64>,
    /// The line that first granted each token, and the client that got it.
    first_grants: BTreeMap<i64, (u64, u32)>,
    /// The tokens that were granted again, and so identify no holder.
    reused: BTreeSet<i64>,
    /// By token: the clients that were retired while they renewed it.
    retired: BTreeMap<i64, BTreeSet<u32>>,
    /// The highest granted token, and the line that granted it.
    highest_token: Option<(i64, u64)>,
    /// By client: its open request.
    open: BTreeMap<u32, PendingRequest>,
}

/// A request without a reply so far.
#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    /// Whether another client held the lock since the request.
    is_contested: bool,
    /// The highest token that had been granted before the request.
    highest_token: Option<(i64, u64)>,
}

/// All locks of a history.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    /// By key, as JSON.
    pub locks: BTreeMap<String, LockHistory>,
    /// Completed requests for a lock that another client held in the meantime.
    pub contested: u64,
    /// Replies that could have broken fencing: every grant of a lock after its first, and every reply to a release or a
    /// renewal with an old token.
    pub fenced: u64,
    /// Replies to a holder's token within its lease.
    pub presented: u64,
}

impl Locks {
    /// Records a client's request for a lock, or its reply.
    pub(crate) fn acquire(&mut self, request: &RecordedRequest, value: &Value) {
        let lock = lock_named_in(&mut self.locks, value);
        let RecordedRequest { at, client, node, .. } = *request;
        let line = at.index;
        lock.holders.retain(|_, until_ns| *until_ns > at.time);
        if request.kind == Kind::Invoke {
            return lock.open_request(client);
        }

        let open = lock.open.remove(&client).unwrap_or_else(|| lock.new_request(client));
        if open.is_contested && request.kind != Kind::Info {
            self.contested += 1;
        }
        if request.kind != Kind::Ok {
            return;
        }

        let token = token_in(value);
        if let Some(token) = token {
            if lock.highest_token.is_some() {
                self.fenced += 1;
            }
            lock.grant_token(token, request, open);
        }

        let until_ns = lease_end_ns(request, value);
        lock.unreleased.entry(client).or_default().push(lock.grants.len());
        lock.grants.push(Hold {
            client,
            node,
            line,
            until_ns,
            renewed: None,
            lease: (line, until_ns),
            since_ns: at.time,
            released: NEVER,
            token,
            is_taken_over: false,
        });
        lock.add_holder(client, at, until_ns);
    }

    /// Records a client's release of a lock, or its reply.
    pub(crate) fn release(&mut self, request: &RecordedRequest, value: &Value) {
        let lock = lock_named_in(&mut self.locks, value);
        if request.kind == Kind::Invoke {
            // The release also counts for the retired clients with this token. If tokens repeat, there may be several.
            let retired = token_in(value).and_then(|token| lock.retired.remove(&token));
            for client in retired.into_iter().flatten().chain([request.client]) {
                lock.holders.remove(&client);
                for at in lock.unreleased.remove(&client).into_iter().flatten() {
                    lock.grants[at].released = request.at.index;
                }
            }
        }
        if lock.check_fencing(request, value) {
            self.fenced += 1;
        }
    }

    /// Records a client's renewal of its lease, or its reply.
    pub(crate) fn renew(&mut self, request: &RecordedRequest, value: &Value) {
        self.check_lease(request, value, &[NO_SUCH_KEY, MISMATCH]);
        let lock = lock_named_in(&mut self.locks, value);
        if lock.check_fencing(request, value) {
            self.fenced += 1;
        }

        let token = token_in(value);
        let holder = lock.holder(request, value);
        if let (Kind::Info, Some(token)) = (request.kind, token) {
            lock.retired.entry(token).or_default().insert(request.client);
        }

        // A successful renewal extends the holder's latest grant, if the token is that grant's.
        let latest = lock.unreleased.get(&holder).and_then(|grants| grants.last());
        let Some(hold) = latest.map(|at| &mut lock.grants[*at]) else { return };
        let until_ns = lease_end_ns(request, value);
        if request.kind != Kind::Ok || hold.token != token {
            return;
        }
        hold.is_taken_over |= holder != request.client;
        hold.lease = (request.at.index, until_ns);
        if hold.until_ns < until_ns {
            hold.until_ns = until_ns;
            hold.renewed = Some(request.at.index);
            lock.add_holder(holder, request.at, until_ns);
        }
    }

    /// Records a client's `load` or `store` of the value that a lock guards, or its reply. Unlike with a renewal, only
    /// a mismatch counts as a refusal of the token.
    pub(crate) fn access(&mut self, request: &RecordedRequest, value: &Value) {
        self.check_lease(request, value, &[MISMATCH]);
    }

    /// Checks that a holder's token is not refused within its lease. `refusals` are the error codes which mean that the
    /// token does not hold the lock.
    fn check_lease(&mut self, request: &RecordedRequest, value: &Value, refusals: &[u64]) {
        let is_refused =
            request.kind == Kind::Fail && value[ERROR_CODE].as_u64().is_some_and(|code| refusals.contains(&code));
        if !is_refused && request.kind != Kind::Ok {
            return;
        }

        let Some(lock) = self.locks.get_mut(&value["key"].to_string()) else { return };
        let holder = lock.holder(request, value);
        let Some(&latest) = lock.unreleased.get(&holder).and_then(|grants| grants.last()) else { return };
        let hold = lock.grants[latest];
        // A system may accept a token only from the client that got it, so a refusal of another client proves nothing.
        if holder != request.client && !hold.is_taken_over {
            return;
        }

        let (_, lease_end_ns) = hold.lease;
        if hold.token == token_in(value) && request.at.time < lease_end_ns {
            self.presented += 1;
            if is_refused {
                lock.refusals_within_lease.push(Loss { hold, at: request.at, node: request.node, is_refusal: true });
            }
        }
    }
}

impl LockHistory {
    /// Each reply that shows a lock lost within its lease.
    pub(crate) fn losses(&self) -> Vec<Loss> {
        let mut losses = self.refusals_within_lease.clone();
        for Clash { first, second } in self.clashes() {
            let (_, lease_end_ns) = first.lease;
            if second.since_ns < lease_end_ns {
                let at = Moment { index: second.line, time: second.since_ns };
                losses.push(Loss { hold: first, at, node: second.node, is_refusal: false });
            }
        }
        losses
    }

    /// Each grant to a client while another one held the lock.
    pub(crate) fn clashes(&self) -> Vec<Clash> {
        let mut clashes = Vec::new();
        let mut holds = Vec::<Hold>::new();
        // A grant that arrived after the end of its lease was never held.
        for &second in self.grants.iter().filter(|grant| grant.until_ns > grant.since_ns) {
            holds.retain(|hold| {
                hold.client != second.client && hold.until_ns > second.since_ns && hold.released > second.line
            });
            clashes.extend(holds.iter().map(|&first| Clash { first, second }));
            holds.push(second);
        }
        clashes
    }

    /// The client on whose behalf a request presents its token.
    fn holder(&self, request: &RecordedRequest, value: &Value) -> u32 {
        if let Some(token) = token_in(value)
            && !self.reused.contains(&token)
            && let Some(retired) = self.retired.get(&token)
            && let Some((_, owner)) = self.first_grants.get(&token)
            && retired.contains(owner)
        {
            return *owner;
        }
        request.client
    }

    /// Records a granted token. It must be unique, and higher than all that were granted before the request.
    fn grant_token(&mut self, token: i64, reply: &RecordedRequest, open: PendingRequest) {
        let line = reply.at.index;
        let node = reply.node;
        let (first_line, _) = *self.first_grants.entry(token).or_insert((line, reply.client));
        let is_reused = first_line != line;
        if is_reused {
            self.reused.insert(token);
        }

        if let Some(newer) = open.highest_token.filter(|(highest_token, _)| *highest_token >= token) {
            self.unfenced.push(StaleToken { line, node, token, newer, misuse: Misuse::NotHigher });
        } else if is_reused {
            self.unfenced.push(StaleToken { line, node, token, newer: (token, first_line), misuse: Misuse::Shared });
        }

        if self.highest_token.is_none_or(|(highest_token, _)| highest_token < token) {
            self.highest_token = Some((token, line));
        }
    }

    /// Records a request that needs the current token, or its reply. Returns whether it is the reply to an old token.
    fn check_fencing(&mut self, request: &RecordedRequest, value: &Value) -> bool {
        if request.kind == Kind::Invoke {
            self.open_request(request.client);
            return false;
        }

        let highest_token = self.open.remove(&request.client).and_then(|open| open.highest_token);
        let Some((token, newer)) = token_in(value).zip(highest_token) else { return false };
        let is_stale = token < newer.0;
        if is_stale && request.kind == Kind::Ok {
            self.unfenced.push(StaleToken {
                line: request.at.index,
                node: request.node,
                token,
                newer,
                misuse: Misuse::Accepted,
            });
        }
        is_stale && request.kind != Kind::Info
    }

    /// Records the invocation of a client's request.
    fn open_request(&mut self, client: u32) {
        let open = self.new_request(client);
        self.open.insert(client, open);
    }

    /// What a request that this client sends now has to remember for judging its reply.
    fn new_request(&self, client: u32) -> PendingRequest {
        let is_contested = self.holders.keys().any(|holder| *holder != client);
        PendingRequest { is_contested, highest_token: self.highest_token }
    }

    /// Makes a client a current holder, unless its lease has expired already. All other open requests become contested.
    fn add_holder(&mut self, holder: u32, reply: Moment, until_ns: u64) {
        if until_ns > reply.time {
            self.holders.insert(holder, until_ns);
            for (client, open) in &mut self.open {
                if *client != holder {
                    open.is_contested = true;
                }
            }
        }
    }
}

/// The fencing token of an op, if it is an integer.
fn token_in(value: &Value) -> Option<i64> {
    value.get("token").and_then(as_integer)
}

/// The earliest end of the lease that a request asked for, ns.
fn lease_end_ns(request: &RecordedRequest, value: &Value) -> u64 {
    let lease_ns = value.get("lease_ms").and_then(Value::as_u64).map(|lease_ms| lease_ms.saturating_mul(1_000_000));
    lease_ns.map_or(u64::MAX, |lease_ns| request.asked.time.saturating_add(lease_ns))
}

/// The lock that a request names.
fn lock_named_in<'a>(locks: &'a mut BTreeMap<String, LockHistory>, value: &Value) -> &'a mut LockHistory {
    let key = value.get("key").unwrap_or(&Value::Null).to_string();
    locks.entry(key).or_default()
}
