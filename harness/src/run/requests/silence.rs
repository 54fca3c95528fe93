//! Finds the nodes that have left requests unanswered, and decides whether that counts against them.

use serde_json::json;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::Asked;

use super::clients::Pending;
use super::{Context, EndProgress, Requests, TIMEOUT_NS};
use crate::host::text::counted;
use crate::run::nodes::Nodes;
use crate::run::state::Run;

impl Requests {
    /// Reports the running nodes that have left requests unanswered beyond the bound, in the history and to the user.
    pub(crate) fn report_silence(&self, cx: &mut Context<'_>) {
        for node in 0..cx.nodes.len() {
            let missed = self.missed_requests(node, cx.end_progress, cx.run, cx.nodes);
            if missed > 0 {
                let value = json!({ "reason": "requests had no reply at the end of the run", "requests": missed });
                cx.out.recorder.node(cx.run.name(node), "silent", &value);
                cx.nodes.report_misbehaviour(
                    node,
                    format!("left {} unanswered", counted(missed, "request", "requests")),
                    cx.run,
                    cx.out,
                );
            }
        }
    }

    /// The nodes with missed requests that neither a backlog nor a disk fault explains.
    pub(crate) fn possibly_silent_nodes(&self, end_progress: EndProgress, run: &Run<'_>, nodes: &Nodes) -> Vec<usize> {
        (0..nodes.len())
            .filter(|node| self.missed_requests(*node, end_progress, run, nodes) > 0 && !has_backlog(*node, run, nodes))
            .filter(|node| nodes[*node].impaired_by.is_none())
            .collect()
    }

    /// How many requests a node should have answered, and has not.
    fn missed_requests(&self, node: usize, end_progress: EndProgress, run: &Run<'_>, nodes: &Nodes) -> usize {
        // A node whose first reply to `init` is still awaited has been judged for that already.
        let is_expected_to_reply = nodes[node].incarnation > 1 || !nodes[node].awaits_init_reply();
        if !is_expected_to_reply || nodes.is_restarting(node, run) || !nodes.is_reachable_member(node) {
            return 0;
        }

        // Count the open requests, and those that have timed out since the node last replied.
        let unanswered = self.clients.unanswered(Some(node));
        unanswered.iter().filter(|(_, pending)| is_missed(pending, end_progress, run, nodes)).count()
            + nodes[node].missed_requests.len()
    }

    /// Whether a node has requests that timed out without a reply, or are still open.
    pub(crate) fn owes_replies(&self, node: usize, nodes: &Nodes) -> bool {
        // Requests are numbered, so "since 0" means any open request.
        !nodes[node].missed_requests.is_empty() || self.clients.has_open_request_since(node, 0)
    }

    /// Whether a node has an open request after the one with this number. Renewals of leases don't count: their holders
    /// keep retrying, so at a node that hangs, one is always open.
    pub(crate) fn is_busy_since(&self, node: usize, since: u64) -> bool {
        let mut open =
            self.clients.open_except_watchers().filter(|pending| !matches!(pending.asked, Asked::Renew { .. }));
        open.any(|pending| pending.node == node && pending.msg_id > since)
    }
}

/// Whether a node has recently served a request that had timed out. Such a node is overloaded, not silent.
pub(in crate::run) fn has_backlog(node: usize, run: &Run<'_>, nodes: &Nodes) -> bool {
    nodes[node].served_late_ns.is_some_and(|ns| run.now_ns - ns < TIMEOUT_NS)
}

/// Whether an unanswered request counts against its node. A node that answers later requests is not silent, and may
/// have lost this one:
/// - in a Maelstrom test;
/// - under faults, if the plan has `settle_us`, as it does for the user's own programs;
/// - under faults, if a real system got the request before the heal.
pub(in crate::run) fn is_missed(pending: &Pending, end_progress: EndProgress, run: &Run<'_>, nodes: &Nodes) -> bool {
    let Plan { maelstrom, settle_us, faults, .. } = run.task.plan;
    let is_real_before_heal =
        run.task.is_real && (!run.phases.has_heal_begun || pending.msg_id <= end_progress.last_request_before_heal);
    let may_lose_requests = *maelstrom || (settle_us.is_some() || is_real_before_heal) && !faults.is_empty();

    // A request that may be lost counts only if the node has not replied to anything since it was sent.
    !may_lose_requests || pending.msg_id > nodes[pending.node].latest_request_at_reply
}
