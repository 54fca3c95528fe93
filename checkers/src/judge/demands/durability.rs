//! Decides whether the restarts of a work queue's server have shown that it stores jobs.
//!
//! If the workers keep up, the queue is empty when the server crashes. A server that stores nothing then loses nothing.

use super::Traffic;
use crate::ledger::logs::BROADCAST;
use crate::ledger::logs::events::EventKind;
use crate::op::Node;
use crate::property::listed;

/// Why validity is untested, if a server restarted, but never had to bring back a job.
pub(super) fn describe_untested(traffic: &Traffic<'_>) -> Option<String> {
    let end = traffic.end;
    let ledger = end.ledger;
    let workers = Vec::from_iter(end.processes.iter().copied().filter(|node| ledger.consumers.is_member(*node)));
    if workers.is_empty() || !ledger.logs.declares("acknowledged") {
        return None;
    }

    let is_server = |node: &Node| !ledger.is_receiver(*node) && !ledger.logs.declares_at(BROADCAST, *node);
    let mut untested = Vec::new();
    for server in end.processes.iter().copied().filter(is_server) {
        let restarts_ns = Vec::from_iter(starts_ns(traffic, server).skip(1));
        let is_tested = |restart_ns: &u64| workers.iter().any(|worker| got_stored_job(traffic, *worker, *restart_ns));
        if !restarts_ns.is_empty() && !restarts_ns.iter().any(is_tested) {
            untested.push(end.name(server).to_owned());
        }
    }
    if untested.is_empty() {
        return None;
    }
    let advice = "to test that they are stored, pause the workers before a crash";
    Some(format!("too few jobs were seen waiting when {} restarted ({advice})", listed(untested)))
}

/// Whether a worker handled a job after a server's restart that was acknowledged before it, and that it didn't have in
/// hand then. It can have had one, unless it has started since. A buffered log doesn't show when jobs were handled.
fn got_stored_job(traffic: &Traffic<'_>, worker: Node, restart_ns: u64) -> bool {
    let ledger = traffic.end.ledger;
    let Some(deliveries) = traffic.deliveries.get(&worker).filter(|_| !ledger.is_buffered(worker)) else {
        return false;
    };

    let mut times_ns = Vec::new();
    for message in traffic.sent.iter().filter(|message| message.time_ns < restart_ns) {
        if ledger.logs.sends.acknowledgement(message.id).is_some()
            && let Some(delivery) =
                deliveries[message.id.at()].filter(|at| ledger.earliest_event_ns(worker, at.time) > restart_ns)
        {
            times_ns.push(delivery.time);
        }
    }
    match times_ns[..] {
        [] => false,
        [only_ns] => starts_ns(traffic, worker).any(|start_ns| (restart_ns..only_ns).contains(&start_ns)),
        _ => true,
    }
}

fn starts_ns(traffic: &Traffic<'_>, node: Node) -> impl Iterator<Item = u64> {
    let events = traffic.end.ledger.logs.events.of_node(node).iter();
    events.filter(|event| event.kind == EventKind::Start).map(|event| event.at.time)
}
