//! Transactions over lists and registers (Maelstrom's workloads `txn-list-append` and `txn-rw-register`), with optimistic concurrency
//! control (Kung and Robinson 1981; Pedone, Guerraoui and Schiper 2003, "The database state machine approach").
//!
//! ```text
//! on a request for transaction T at node Ni do
//!     if T writes then run T on Ni's store, keeping its writes aside; T.snapshot := version
//!     broadcast T by total order broadcast
//! on delivery of T do
//!     if T only reads then run it now, and answer
//!     else if ∃ key k of T such that changed[k] > T.snapshot then error 30
//!     else version := version + 1; apply T's writes; changed[k] := version for each; answer
//! ```
//!
//! A transaction that commits has read just what it would read at its place in the log, so the store is strictly serializable.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::name;
use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::{CONFLICT, Reply};

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["txn"];

/// A transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    txn: Vec<Step>,
    /// The version of its node's store when the request came.
    #[serde(default)]
    snapshot: u64,
    /// Whether its node has run it on that version, so that its reads have their values.
    #[serde(default)]
    has_run: bool,
}

/// `["append",5,3]`: an access, a key and a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Step(Access, Value, Value);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Access {
    #[serde(rename = "r")]
    Read,
    #[serde(rename = "w")]
    Write,
    #[serde(rename = "append")]
    Append,
}

/// The store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Store {
    /// The number of committed transactions that wrote.
    version: u64,
    /// By key: the version of its last change, and its value.
    keys: BTreeMap<String, (u64, Value)>,
    /// With a planted bug: the key of the very last write, and its value before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unfinished: Option<(String, Value)>,
}

impl Transaction {
    /// Whether its node has run it, so that it may conflict.
    pub(crate) fn has_run(&self) -> bool {
        self.has_run
    }

    /// The same steps, to be run at their place in the log.
    pub(crate) fn anew(&self) -> Self {
        Self { has_run: false, ..self.clone() }
    }

    fn writes(&self) -> impl Iterator<Item = &Step> {
        self.txn.iter().filter(|Step(access, ..)| *access != Access::Read)
    }
}

impl Store {
    /// Prepares a client's transaction for the log. Returns a reply if it does not go there.
    pub(crate) fn prepare(&self, transaction: &mut Transaction, cx: &Context<'_>) -> Option<Reply> {
        let has_forgotten = cx.bug(Bug::ForgetsVersions) && cx.identity.incarnation > 1;
        transaction.snapshot = if has_forgotten { u64::MAX } else { self.version };
        let writes = transaction.writes().next().is_some();
        transaction.has_run = writes;
        if writes {
            transaction.txn = self.run(&transaction.txn, BTreeMap::new());
        }
        (!writes && cx.bug(Bug::ReadsLocally))
            .then(|| Reply::value("txn", &self.run(&transaction.txn, BTreeMap::new())))
    }

    /// The next transaction of the log.
    pub(crate) fn apply(&mut self, transaction: &Transaction, cx: &Context<'_>) -> Reply {
        let steps = if transaction.has_run {
            if let Some(key) = self.conflict(transaction, cx) {
                return Reply::refused(CONFLICT, format!("another transaction has changed key {key}"));
            }
            transaction.txn.clone()
        } else {
            let unfinished = self.unfinished.clone().filter(|_| transaction.snapshot < self.version);
            self.run(&transaction.txn, unfinished.into_iter().collect())
        };
        self.version += u64::from(transaction.writes().next().is_some());
        for step @ Step(_, key, _) in transaction.writes() {
            let (changed, value) = self.keys.entry(name(key)).or_default();
            self.unfinished = cx.bug(Bug::ReadsWhileApplying).then(|| (name(key), value.clone()));
            *changed = self.version;
            step.write(value);
        }
        Reply::value("txn", &steps)
    }

    /// A key of the transaction that has changed since it ran.
    fn conflict<'a>(&self, transaction: &'a Transaction, cx: &Context<'_>) -> Option<&'a Value> {
        let is_certified = |Step(access, ..): &&Step| *access != Access::Read || !cx.bug(Bug::CertifiesWritesOnly);
        let mut keys = transaction.txn.iter().filter(is_certified).map(|Step(_, key, _)| key);
        keys.find(|key| self.keys.get(&name(key)).is_some_and(|(changed, _)| *changed > transaction.snapshot))
    }

    /// The steps with the values of their reads. The values in `own` hide those of the store.
    fn run(&self, steps: &[Step], mut own: BTreeMap<String, Value>) -> Vec<Step> {
        let stored = |key: &String| self.keys.get(key).map(|(_, value)| value.clone()).unwrap_or_default();
        let run = |step @ Step(access, key, _): &Step| {
            let value = own.entry(name(key)).or_insert_with_key(stored);
            step.write(value);
            if *access == Access::Read { Step(Access::Read, key.clone(), value.clone()) } else { step.clone() }
        };
        steps.iter().map(run).collect()
    }
}

impl Step {
    fn write(&self, value: &mut Value) {
        match (self, value) {
            (Step(Access::Read, ..), _) => {}
            (Step(Access::Write, _, new), value) => *value = new.clone(),
            (Step(Access::Append, _, element), Value::Array(list)) => list.push(element.clone()),
            (Step(Access::Append, _, element), value) => *value = Value::Array(vec![element.clone()]),
        }
    }
}
