//! Reads all data of the nodes, in the form that the workload's [`Finals`] chooses. The drain and the final reads use
//! that.

use temblor_workloads::workloads::{Asked, Finals};

use super::{Context, EndProgress, Requests};
use crate::run::nodes::Nodes;
use crate::run::schedule::Schedule;
use crate::run::state::Run;

/// The number of keys to read on every node at the end; others are read on one.
const KEYS_READ_ON_ALL_NODES: usize = 16;

impl Requests {
    /// Reads all data of each node: by one request if a checked property needs that, or by a series of polls for each
    /// log.
    pub(crate) fn send_full_reads(&mut self, cx: &mut Context<'_>) {
        match cx.run.workload.finals {
            Finals::Content(asked) if cx.run.checks_full_reads() => {
                for node in 0..cx.nodes.len() {
                    cx.schedule.push_read(cx.run.now_ns, node, asked);
                }
            }
            Finals::Series(first) => self.poll_every_log(first, cx),
            _ => {}
        }
    }

    /// Reads each key once more, the latest ones on every node, because a fault may have destroyed earlier writes.
    pub(crate) fn read_keys(&self, read: fn(u64) -> Asked, run: &Run<'_>, nodes: &Nodes, schedule: &mut Schedule) {
        // Besides the plan's keys, read that of the probes after the heal, and the substitutes: the keys that were
        // written in place of held-back ones.
        let probed = run.is_probed_at_heal().then(|| self.probed_key(run));
        let serving = nodes.serving_nodes();
        let planned = Vec::from_iter(self.planned_keys(run).into_iter().chain(probed).rev());
        let substitutes = Vec::from_iter(self.substitute_keys());

        // Both lists count from their newest key. Older keys are spread over the nodes in rotation.
        for (age, key) in planned.into_iter().enumerate().chain(substitutes.into_iter().rev().enumerate()) {
            for (at, &node) in serving.iter().enumerate() {
                if age < KEYS_READ_ON_ALL_NODES || at == age % serving.len() {
                    schedule.push_read(run.now_ns, node, read(key));
                }
            }
        }
    }

    /// Reads each key from beginning to end on every node.
    fn poll_every_log(&mut self, first: fn(u64) -> Asked, cx: &mut Context<'_>) {
        for key in self.used_keys(cx.run) {
            for node in (0..cx.nodes.len()).filter(|node| cx.nodes.takes_requests(*node)).collect::<Vec<_>>() {
                self.send_first_poll(node, first(key), cx);
            }
        }
    }

    /// Whether a node's refusal of this request leaves open what it has in the end.
    pub(super) fn is_refused_final_read(&self, asked: Asked, end_progress: EndProgress, run: &Run<'_>) -> bool {
        let is_full_read = matches!(run.workload.finals, Finals::Content(full_read) if full_read == asked);
        let is_final = is_full_read && run.task.is_real && end_progress.have_final_reads_begun;
        is_final && !self.unsupported_types().contains(&asked.f())
    }
}

/// Whether this is a final read of all that a node has, at a time when the node may still change its answer.
pub(super) fn is_settling_read(asked: Asked, end_progress: EndProgress, run: &Run<'_>) -> bool {
    let is_full_read = matches!(run.workload.finals, Finals::Content(full_read) if full_read == asked);
    is_full_read && end_progress.have_final_reads_begun && run.has_settle_time_left() && run.checks_full_reads()
}
