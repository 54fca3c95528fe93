//! Records what nodes report, and passes deliveries on to the drain's obligations and to the entries of the plan that
//! wait for them.

use serde_json::{Value, json};
use temblor_checkers::applied::{self, INSTALLED};
use temblor_checkers::messaging::Subscriptions;
use temblor_checkers::op::MAX_MESSAGE;
use temblor_workloads::chance::mix;

use super::Nodes;
use crate::run::outputs::Outputs;
use crate::run::phases::obligations::Obligations;
use crate::run::schedule::Schedule;
use crate::run::state::Run;
use crate::run::user_tests::suite::Suite;

/// The most invalid lines to record for each node; all are counted.
const INVALID_LINES_SHOWN: u64 = 10;

/// What a report of a node can affect.
pub(in crate::run) struct Context<'a> {
    pub run: &'a Run<'a>,
    pub obligations: &'a mut Obligations,
    pub schedule: &'a mut Schedule,
    pub out: &'a mut Outputs,
}

impl Nodes {
    /// Records an entry, a snapshot or a hash at an index of a replicated log. Returns whether the node has caught up
    /// by installing a snapshot.
    pub(in crate::run) fn record_log_index(
        &mut self,
        node: usize,
        kind: &str,
        value: &Value,
        cx: &mut Context<'_>,
    ) -> bool {
        let index = value["index"].as_u64().unwrap_or(0);
        let advances_node = if kind == INSTALLED && cx.obligations.has_positions() {
            // An adapter that counts positions means a position here too.
            cx.out.recorder.node(cx.run.name(node), kind, &json!({ "through": index }));
            cx.obligations.installed_through(node, index)
        } else {
            cx.out.recorder.node(cx.run.name(node), kind, value);
            kind != applied::STATE && cx.obligations.reached_index(node, index)
        };

        let message = value["message"].as_u64();
        // A log may go on by itself, so not every entry after the heal can be waited for.
        if kind == "deliver" && value["script"] != true && (message.is_some() || cx.run.phases.is_before_drain()) {
            cx.obligations.owe_index(index, message);
            message
                .into_iter()
                .for_each(|message| self.handle_delivery(node, message, cx.run, cx.obligations, cx.schedule));
        }

        // A node that merely loads its own snapshot at a restart does not advance.
        kind == INSTALLED && advances_node
    }

    /// Counts a delivery, which meets an obligation and may trigger entries of the plan.
    pub(in crate::run) fn handle_delivery(
        &mut self,
        node: usize,
        message: u64,
        run: &Run<'_>,
        obligations: &mut Obligations,
        schedule: &mut Schedule,
    ) {
        self.states[node].deliveries += 1;
        let count = self.states[node].deliveries;
        obligations.delivered(node, message);
        schedule.delivered(run.now_ns, node, count, message);
    }

    pub(in crate::run) fn record_invalid_line(
        &mut self,
        node: usize,
        line: &str,
        why: &str,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
        self.states[node].nonsense += 1;
        let count = self.states[node].nonsense;
        if count <= INVALID_LINES_SHOWN {
            let value = json!({ "count": count, "line": line, "why": why });
            out.recorder.node(run.name(node), "nonsense", &value);
        }
        self.report_misbehaviour(
            node,
            format!("wrote a line that is neither a reply nor an indication ({why}): {}", line.escape_debug()),
            run,
            out,
        );
    }

    /// Handles a broadcast, a delivery, a snapshot, a hash or a session that names this group.
    pub(in crate::run) fn handle_group_report(
        &mut self,
        node: usize,
        kind: &str,
        value: &Value,
        group: &str,
        cx: &mut Context<'_>,
    ) {
        cx.out.recorder.node(cx.run.name(node), kind, value);

        // A script may report an event long after it happened, so nothing waits for those.
        if value["script"] == true {
            return;
        }

        let owed_message = match (kind, value["message"].as_u64(), value["index"].as_u64()) {
            ("broadcast", Some(message), _) => {
                await_broadcast(node, message, cx.run, cx.obligations);
                message
            }
            ("deliver", Some(message), _) => {
                self.handle_delivery(node, message, cx.run, cx.obligations, cx.schedule);
                message
            }
            // A log may go on by itself, so not every entry after the heal can be waited for.
            ("deliver", None, Some(index)) if cx.run.phases.is_before_drain() => {
                let entry = number_of_entry(group, index);
                cx.obligations.delivered(node, entry);
                entry
            }
            _ => return,
        };

        // Nodes that don't subscribe to the group owe nothing, so count them as having delivered the message.
        for other in 0..self.states.len() {
            if !cx.run.guarantees.messaging.is_subscribed(cx.run.name(other), group) {
                cx.obligations.delivered(other, owed_message);
            }
        }
    }
}

/// A number that no message has, under which the obligations track an entry of a group's log.
fn number_of_entry(group: &str, index: u64) -> u64 {
    let bytes = Vec::from_iter(group.bytes().map(u64::from));
    MAX_MESSAGE + 1 + (mix(index, &bytes) >> 1)
}

/// Makes the drain wait for a reported broadcast, if any node will owe it.
pub(in crate::run) fn await_broadcast(node: usize, message: u64, run: &Run<'_>, obligations: &mut Obligations) {
    obligations.broadcast(node, message);
    if run.guarantees.messaging.subscriptions == Subscriptions::FromNow {
        obligations.owe(message);
    }
}

/// Adds a `group` to a node's claim to lead, for the history. Each role other than the first holds its own
/// elections, and the checker compares terms only within a group.
pub(in crate::run) fn with_group(node: usize, mut claim: Value, run: &Run<'_>, suite: &Suite) -> Value {
    if let role @ 1.. = run.layout.role_of(node) {
        let name = &run.layout.roles[role].name;
        claim["group"] = json!(claim["group"].as_str().map_or(name.clone(), |group| format!("{name}/{group}")));
    }
    // Each cluster that a suite starts has its own terms too.
    if let Some(name) = suite.cluster_of_server(node) {
        claim["group"] = json!(claim["group"].as_str().map_or(name.clone(), |group| format!("{name}/{group}")));
    }
    claim
}
