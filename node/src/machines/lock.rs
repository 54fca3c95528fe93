//! Locks with leases and fencing tokens: a client that does not release a lock loses it in the end, and the token distinguishes
//! an old holder from a new one. (Gray and Cheriton 1989 for leases; Burrows 2006, section 2.4, for tokens, called sequencers
//! there.)
//!
//! ```text
//! acquire k, lease: if held[k] then error 11
//!                   token := token + 1; held[k] := (token, lease); answer token
//! release k, t:     if held[k] is not of token t then error 22
//!                   held[k] := none
//! expire k, t:      if held[k] is of token t then held[k] := none     // proposed by nodes, see the file `leases`
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::name;
use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::{PRECONDITION_FAILED, Reply, UNAVAILABLE};

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["acquire", "release"];

/// An operation on the locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Operation {
    /// Acquires a lock.
    Acquire {
        /// The lock.
        key: Value,
        /// The lease, in ms.
        lease_ms: u64,
    },
    /// Releases a lock.
    Release {
        /// The lock.
        key: Value,
        /// The token of its grant.
        token: u64,
    },
    /// Ends a lease.
    Expire {
        /// The lock.
        key: Value,
        /// The token of its grant.
        token: u64,
    },
}

/// The holder of a lock, identified by its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The lock.
    pub key: Value,
    /// Larger than all earlier ones.
    pub token: u64,
    /// The requested lease, in ms.
    pub lease_ms: u64,
}

/// The locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The last granted token.
    token: u64,
    held: BTreeMap<String, Held>,
}

impl Lock {
    /// The next operation.
    pub fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        match operation {
            Operation::Acquire { key, lease_ms } => self.acquire(key, *lease_ms, cx),
            Operation::Release { key, token } => self.release(key, *token, cx),
            Operation::Expire { key, token } => {
                if self.is_held_with(key, *token) || cx.bug(Bug::EndsNextLease) {
                    self.held.remove(&name(key));
                }
                Reply::Done
            }
        }
    }

    /// All held locks.
    pub fn held(&self) -> impl Iterator<Item = &Held> {
        self.held.values()
    }

    fn acquire(&mut self, key: &Value, lease_ms: u64, cx: &Context<'_>) -> Reply {
        if let Some(held) = self.held.get(&name(key)) {
            return Reply::refused(UNAVAILABLE, format!("lock {key} is held with token {}", held.token));
        }
        self.token = if cx.bug(Bug::TokenGivenTwice) { self.held.len() as u64 } else { self.token } + 1;
        self.held.insert(name(key), Held { key: key.clone(), token: self.token, lease_ms });
        Reply::value("token", &self.token)
    }

    fn release(&mut self, key: &Value, token: u64, cx: &Context<'_>) -> Reply {
        if !self.is_held_with(key, token) && !cx.bug(Bug::ReleasesForAnybody) {
            return Reply::refused(PRECONDITION_FAILED, format!("token {token} no longer holds lock {key}"));
        }
        self.held.remove(&name(key));
        Reply::Done
    }

    fn is_held_with(&self, key: &Value, token: u64) -> bool {
        self.held.get(&name(key)).is_some_and(|held| held.token == token)
    }
}
