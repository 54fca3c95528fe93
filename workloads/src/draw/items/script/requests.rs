//! Adds client requests to an item's plan.
//!
//! Requests are added at `now_us`, the current time of the plan. Each episode of a chain has its own registers. A
//! request for a node that serves no clients goes to those that do.

use std::collections::BTreeSet;

use super::{RequestMix, Script};
use crate::plan::{Ask, Condition, When};
use crate::workloads::LEASE_MS;

/// The number of keys that a batch of requests uses.
const KEYS: u64 = 2;
/// The most registers that one batch of requests uses.
const REGISTERS_MAX: u64 = 40;
/// The number of locks. They are held for a while, so many requests need more of them.
const LOCKS: u64 = 12;
/// The keys of the locks that are held throughout.
const HELD_LOCKS: std::ops::Range<u64> = 1_000_000..1_000_008;
/// The most renewals of a held lock.
const RENEWALS: u64 = 200;
/// How often other clients ask for each held lock after a fault.
const CONTENDERS: u64 = 4;

impl Script<'_> {
    /// Sends up to `count` requests to `nodes` in turn, within this time or at the workload's rate. Each call uses new
    /// registers, so that no write hides the loss of an earlier one.
    pub(crate) fn send(&mut self, nodes: &[String], count: u64, within_us: Option<u64>, mix: RequestMix) {
        let are_writes = mix == RequestMix::WritesOnly;
        let write = self.builder.setting.main_request;
        let rate = u64::from(self.builder.options.rate);
        let within_us = within_us.unwrap_or(count * 1_000_000 / rate);
        let count = count.min(within_us.saturating_mul(rate).div_ceil(1_000_000));
        let keys = match write {
            Ask::Acquire => LOCKS,
            Ask::Write => (count / 10).clamp(KEYS, REGISTERS_MAX),
            _ => KEYS,
        };

        for (nth, node) in (0..count).zip(self.serving_among(nodes).iter().cycle()) {
            // The type comes from the workload's mix. The key that is drawn with it is not used.
            let ask = if are_writes || nth < keys { write } else { self.builder.draw_request(nth + 1).0 };
            let key = self.next_key
                + match write {
                    // Registers are written in pairs (0 1 0 1 2 3 2 3), so that each part of a log has the last value
                    // of some register. The two take turns, or the write that a fault interrupts would replace the last
                    // acknowledged one.
                    // `nth * keys / count` moves evenly through the keys, and `/ 2 * 2` rounds down to a pair's first.
                    Ask::Write if are_writes => (nth * keys / count / 2 * 2 + nth % 2) % keys,
                    _ if nth < keys => nth,
                    _ => self.builder.rng.random_range(0..keys),
                };
            self.builder.add_request(When::AtUs(self.now_us + within_us * nth / count), node.clone(), ask, key);
        }

        self.now_us += within_us;
        if write == Ask::Write {
            self.next_key += keys;
        }
    }

    /// Makes `count` writes as fast as these nodes serve them. A system that batches them needs fewer syncs and
    /// packets.
    pub(crate) fn write_in_burst(&mut self, nodes: &[String], count: u64) {
        let begin_us = self.now_us;
        let first = self.builder.plan.operations.len();
        self.send(nodes, count, None, RequestMix::WritesOnly);
        let paced_us = self.now_us - begin_us;

        // Move the writes together, 1 us apart.
        self.now_us = begin_us;
        for operation in &mut self.builder.plan.operations[first..] {
            self.now_us += 1;
            operation.when = When::AtUs(self.now_us);
        }
        self.wait_for(vec![Condition::Answered(self.serving_among(nodes))], 2 * paced_us + self.settle_us());
    }

    /// Sends each further kind of request in the workload's mix to two nodes. A property is checked only if the history
    /// has its requests.
    pub(crate) fn send_each_kind(&mut self) {
        let setting = self.builder.setting;
        if setting.main_request == Ask::Broadcast {
            return;
        }

        for ask in Ask::ALL.iter().filter(|ask| **ask != setting.main_request) {
            let is_in_mix = ask.belongs_to(setting.main_request) && ask.weight() > 0;
            if !is_in_mix || ask.unsupported_by(setting).is_some() {
                continue;
            }
            for node in self.serving_among(self.nodes()).into_iter().take(2) {
                // Other lock operations, such as a renewal, first acquire their lock. So each gets an unused one.
                let key = if setting.main_request == Ask::Acquire {
                    LOCKS + self.builder.request_count
                } else {
                    self.first_key
                };
                self.builder.add_request(self.now(), node, *ask, key);
            }
        }
    }

    /// Sends `count` writes for the keys that are in use.
    pub(crate) fn overwrite(&mut self, nodes: &[String], count: u64) {
        let next_key = std::mem::replace(&mut self.next_key, self.first_key);
        self.send(nodes, count, None, RequestMix::WritesOnly);
        self.next_key = self.next_key.max(next_key);
    }

    /// Makes `count` writes at these nodes, and waits for the replies.
    pub(crate) fn write(&mut self, nodes: &[String], count: u64) {
        self.send(nodes, count, None, RequestMix::WritesOnly);
        self.wait(Condition::Answered(nodes.to_vec()), None);
    }

    fn has_leases(&self) -> bool {
        self.builder.setting.main_request == Ask::Acquire && self.builder.setting.renewals
    }

    /// Makes clients of all nodes but the victim take locks, and renew them until all faults end.
    pub(crate) fn hold_locks(&mut self) {
        if !self.has_leases() {
            return;
        }

        let nodes = self.serving_among(&self.connected_peers());
        for (key, node) in HELD_LOCKS.zip(nodes.iter().cycle()) {
            // Each holder occupies a client. The limit is divided among the nodes, so it grows by one for each node.
            if let Some(clients_max) = &mut self.builder.plan.clients_max {
                *clients_max += self.planner.setting.serving_nodes().len() as u32;
            }

            // The holders begin one after another, so that their renewals are spread over a lease.
            self.now_us += self.lease_us() / 3 / (HELD_LOCKS.end - HELD_LOCKS.start);
            // `Renew` acquires the lock and then renews it. The body of the request just added says how often.
            self.builder.add_request(self.now(), node.clone(), Ask::Renew, key);
            self.builder.plan.bodies.insert(self.builder.request_count, serde_json::json!({ "renewals": RENEWALS }));
        }
    }

    /// Makes other clients ask for the locks of [`Self::hold_locks`], during half a lease.
    pub(crate) fn contend_for_locks(&mut self) {
        if !self.has_leases() {
            return;
        }

        let nodes = self.serving_among(&self.connected_peers());
        for (key, node) in (0..CONTENDERS).flat_map(|_| HELD_LOCKS).zip(nodes.iter().cycle()) {
            self.now_us += self.lease_us() / 2 / CONTENDERS / (HELD_LOCKS.end - HELD_LOCKS.start);
            self.builder.add_request(self.now(), node.clone(), Ask::Acquire, key);
        }
    }

    fn lease_us(&self) -> u64 {
        1_000 * self.builder.setting.lease_ms.unwrap_or(LEASE_MS)
    }

    /// Deletes a key, if the workload can. Maintenance, such as a compaction, often mishandles a key whose latest
    /// change is a delete.
    pub(crate) fn delete(&mut self) {
        let ask = match self.builder.setting.main_request {
            Ask::Write if self.builder.setting.deletes => Ask::Delete,
            Ask::Put => Ask::Remove,
            _ => return,
        };

        let leader = self.serving_among(&self.nodes()[..1]);
        self.write(&leader, 1);
        // Delete the key that was just written. For registers, `send` has since advanced `next_key` by `KEYS`. Other
        // workloads leave it at 0.
        self.builder.add_request(self.now(), leader[0].clone(), ask, self.next_key.saturating_sub(KEYS));
        self.wait(Condition::Answered(leader), None);
    }

    /// Reads the keys of the episode and the oldest ones of the run at these nodes, and waits for the replies.
    pub(crate) fn read(&mut self, nodes: &[String]) {
        self.read_from(self.first_operation, nodes);
    }

    /// Like [`Self::read`], for the keys of all operations from this position on.
    pub(crate) fn read_from(&mut self, first_operation: usize, nodes: &[String]) {
        // The workload's kind of read, or its write if it has none.
        let read = self.builder.read_request();
        let operations = &self.builder.plan.operations;
        let relevant = operations.iter().take(KEYS as usize).chain(&operations[first_operation..]);
        let keys = relevant.map(|operation| if read.is_keyed() { operation.key } else { 0 });
        for key in BTreeSet::from_iter(keys) {
            for node in self.serving_among(nodes) {
                self.builder.add_request(self.now(), node, read, key);
            }
        }
        self.wait(Condition::Answered(nodes.to_vec()), None);
    }
}
