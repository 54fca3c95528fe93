//! The clients of transactions. If a system promises durability, they read a key after the heal until it shows the
//! acknowledged writes.
//!
//! Most isolation levels allow stale reads, so a missing write is only lost once the time to settle is over. A
//! micro-operation is a list of a verb, a key and a value.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{APPEND, FINAL, QUERY, READ, TXN, write_ops};
use crate::plan::Plan;
use crate::workloads::Asked;
use crate::workloads::clients::{Clients, Completion, Outcome, Reaction, RunState, Step, Turn};
use crate::workloads::request::items;

/// The pause after a stale read, in ns.
const PAUSE_NS: u64 = 100_000_000;

/// The state of all clients. After the heal, each node has a task that rereads the stale keys, and has the node's index
/// as its number.
#[derive(Debug, Default)]
pub(super) struct TxnClients {
    /// Whether the system promises to keep acknowledged writes.
    awaits_writes: bool,
    is_healed: bool,
    /// The keys with acknowledged writes from before the heal that no later read has shown.
    unconfirmed: BTreeMap<u64, Writes>,
    /// The keys among `unconfirmed` that have had a stale read.
    stale_keys: BTreeSet<u64>,
    /// The stale key that was reread last. The tasks go through those keys in a circle.
    last_reread_key: u64,
    /// By client: the task for which it reads.
    task_by_client: BTreeMap<u32, u64>,
}

/// What the acknowledged transactions have done to a key.
#[derive(Debug, Default)]
struct Writes {
    /// The elements that they have appended to a list.
    appended: BTreeSet<u64>,
    /// The values of a register that they have read and then overwritten.
    replaced: BTreeSet<u64>,
}

impl Writes {
    /// Whether a read with this result is up to date.
    fn are_shown_by(&self, result: &Value) -> bool {
        match result {
            Value::Array(list) => self.appended.is_subset(&list.iter().filter_map(Value::as_u64).collect()),
            value => value.as_u64().is_some_and(|value| !self.replaced.contains(&value)),
        }
    }
}

impl TxnClients {
    /// Records the writes of an acknowledged transaction.
    fn remember_writes(&mut self, txn: &[Value]) {
        for (at, op) in txn.iter().enumerate().filter(|(_, op)| op[0] != READ) {
            let (Some(key), Some(value)) = (op[1].as_u64(), op[2].as_u64()) else { continue };
            let writes = self.unconfirmed.entry(key).or_default();
            if op[0] == APPEND {
                writes.appended.insert(value);
            } else {
                writes.replaced.extend(
                    txn[..at].iter().filter(|earlier| earlier[1] == key).filter_map(|earlier| earlier[2].as_u64()),
                );
            }
        }
    }

    /// Records a read after the heal. Returns whether it was the first to show all writes of its key.
    fn record_read(&mut self, key: u64, result: &Value) -> bool {
        let Some(writes) = self.unconfirmed.get(&key) else { return false };
        let is_current = writes.are_shown_by(result);
        if is_current {
            self.unconfirmed.remove(&key);
            self.stale_keys.remove(&key);
        } else {
            self.stale_keys.insert(key);
        }
        is_current
    }
}

impl Clients for TxnClients {
    /// Sends a transaction without writes as a `QUERY`, whatever the plan calls it. Only one that writes may count as
    /// proof that the system accepts writes.
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let is_query = plan.bodies.get(&turn.number).is_some_and(|body| write_ops(body).next().is_none());
        let request_type = if is_query { &QUERY } else { &TXN };
        request_type.with(turn.number, turn.key)
    }

    fn await_acknowledged_writes(&mut self) {
        self.awaits_writes = true;
    }

    fn completed(&mut self, completion: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        let mut has_caught_up = false;
        if self.awaits_writes
            && let Outcome::Done(txn) = completion.outcome
        {
            match completion.asked.key_read() {
                Some(key) if self.is_healed => has_caught_up = self.record_read(key, &txn[0][2]),
                _ if self.is_healed => {}
                _ => self.remember_writes(items(txn)),
            }
        }

        // A task goes on at once after progress, and otherwise pauses.
        let wake =
            self.task_by_client.remove(&completion.client).map(|task| (task, if has_caught_up { 0 } else { PAUSE_NS }));
        Reaction { wake, ..Reaction::default() }
    }

    fn healed(&mut self, run: &RunState<'_>) -> Vec<u64> {
        self.is_healed = true;
        (0..run.plan.nodes.len() as u64).filter(|_| self.awaits_writes).collect()
    }

    fn wake(&mut self, node: u64, run: &RunState<'_>) -> Step {
        let next = self.stale_keys.range(self.last_reread_key.saturating_add(1)..).next().or(self.stale_keys.first());
        let Some(&key) = next.filter(|_| (run.is_reachable)(node as usize)) else { return Step::Pause(PAUSE_NS) };
        self.last_reread_key = key;
        Step::Send(node as usize, FINAL.with(0, key))
    }

    fn assign(&mut self, task: u64, client: u32) {
        self.task_by_client.insert(client, task);
    }

    fn are_served(&self, _: &RunState<'_>) -> bool {
        self.stale_keys.is_empty()
    }
}
