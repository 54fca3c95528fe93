//! State machines: the purpose of total order broadcast. Every node applies the same operations in the same order, so every
//! node has the same state, and a client may ask any of them. (Kleppmann, lectures, Replication; Schneider 1990, "Implementing
//! fault-tolerant services using the state machine approach".)
//!
//! ```text
//! on request op of a client at node Ni do          [`crate::replication::ReplicatedService`]
//!     broadcast op by total order broadcast
//! on delivery of op do                             [`crate::replication::Deliveries`]
//!     (state, reply) := apply(state, op)
//!     if Ni was asked for it then answer reply
//! ```
//!
//! A machine is deterministic: it has no clock, no randomness and no knowledge of nodes. The snapshots of the log below contain
//! its state.

pub(crate) mod bank;
pub(crate) mod kafka;
pub(crate) mod kv;
mod leases;
pub(crate) mod lock;
pub mod queue;
pub mod transactions;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use leases::Leases;

use crate::layer::Context;
use crate::reply::Reply;
use bank::Bank;
use kafka::Kafka;
use kv::Kv;
use lock::Lock;
use queue::Queue;
use transactions::{Store, Transaction};

/// An operation in a log: `{"kv":{"type":"write","key":4,"value":17}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Of the key-value store.
    Kv(kv::Operation),
    /// Of the logs.
    Kafka(kafka::Operation),
    /// Of the locks.
    Lock(lock::Operation),
    /// Of the transactional store.
    Txn(Transaction),
    /// Of the bank.
    Bank(bank::Operation),
    /// Of the queue.
    Queue(queue::Operation),
}

/// The state of all machines; a system uses one of them. Messages hold it in their snapshots, so it is kept small.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Machines {
    #[serde(skip_serializing_if = "is_new")]
    kv: Kv,
    #[serde(skip_serializing_if = "is_new")]
    kafka: Kafka,
    #[serde(skip_serializing_if = "is_new")]
    lock: Lock,
    #[serde(skip_serializing_if = "is_new")]
    txn: Box<Store>,
    #[serde(skip_serializing_if = "is_new")]
    bank: Box<Bank>,
    #[serde(skip_serializing_if = "is_new")]
    queue: Box<Queue>,
}

impl Operation {
    /// Whether a client requested it and waits for a reply. Nodes also propose operations themselves.
    pub fn is_of_client(&self) -> bool {
        !matches!(self, Self::Lock(lock::Operation::Expire { .. }))
    }

    /// Whether it writes without a condition.
    pub(crate) fn is_write(&self) -> bool {
        matches!(self, Self::Kv(kv::Operation::Write { .. }))
    }
}

impl Machines {
    /// The next operation of the log.
    pub fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        match operation {
            Operation::Kv(operation) => self.kv.apply(operation, cx),
            Operation::Kafka(operation) => self.kafka.apply(operation, cx),
            Operation::Lock(operation) => self.lock.apply(operation, cx),
            Operation::Txn(transaction) => self.txn.apply(transaction, cx),
            Operation::Bank(operation) => self.bank.apply(operation, cx),
            Operation::Queue(operation) => self.queue.apply(operation, cx),
        }
    }

    /// Prepares a client's operation for the log, from the current state. Returns a reply if it does not go there.
    pub(crate) fn prepare(&self, operation: &mut Operation, cx: &Context<'_>) -> Option<Reply> {
        match operation {
            Operation::Txn(transaction) => self.txn.prepare(transaction, cx),
            _ => None,
        }
    }

    /// The reply to an operation that changes nothing, from the current state; `None` for any other.
    pub fn read(&self, operation: &Operation) -> Option<Reply> {
        match operation {
            Operation::Kv(kv::Operation::Read { key }) => Some(self.kv.read(key)),
            _ => None,
        }
    }

    /// The locks.
    pub fn locks(&self) -> &Lock {
        &self.lock
    }
}

/// Whether no operation was ever applied.
pub fn is_new<T: Default + PartialEq>(state: &T) -> bool {
    *state == T::default()
}

/// The JSON of a key, because clients may use any value.
fn name(key: &Value) -> String {
    key.to_string()
}
