//! Decides whether the restarts of a work queue's server have shown that it stores jobs.
//!
//! If the workers keep up, the queue is empty when the server crashes. A server that stores nothing then loses nothing.

use super::Traffic;
use crate::ledger::logs::BROADCAST;
use crate::ledger::logs::events::EventKind;
use crate::op::Node;
use crate::property::listed;

/// Why validity is not proven, if servers restarted, but none of them had to bring back a job.
pub(super) fn describe_untested(traffic: &Traffic<'_>) -> Option<String> {
    let end = traffic.end;
    let ledger = end.ledger;
    let workers = Vec::from_iter(end.processes.iter().copied().filter(|node| ledger.consumers.is_member(*node)));
    if workers.is_empty() || !ledger.logs.declares("acknowledged") {
        return None;
    }

    let is_server = |node: &Node| !ledger.is_receiver(*node) && !ledger.logs.declares_at(BROADCAST, *node);
    let mut restarted = Vec::new();
    for server in end.processes.iter().copied().filter(is_server) {
        let starts = ledger.logs.events.of_node(server).iter().filter(|event| event.kind == EventKind::Start);
        for restart in starts.skip(1) {
            // Each worker may have had one job in hand, which it finishes without the server.
            if count_waiting(traffic, &workers, restart.at.time) > workers.len() {
                return None;
            }
            restarted.push(server);
        }
    }

    restarted.dedup();
    if restarted.is_empty() {
        return None;
    }
    let names = listed(restarted.into_iter().map(|server| end.name(server).to_owned()).collect());
    Some(format!("no jobs were waiting when {names} restarted (to test that they are stored, enqueue them in bursts)"))
}

/// How many messages were acknowledged before this time, and delivered by a worker only after it.
fn count_waiting(traffic: &Traffic<'_>, workers: &[Node], time_ns: u64) -> usize {
    let earlier = traffic.sent.iter().filter(|message| message.time_ns < time_ns);
    let waiting = earlier.filter(|message| {
        workers.iter().any(|worker| traffic.delivery(*worker, message.id).is_some_and(|at| at.time > time_ns))
    });
    waiting.count()
}
