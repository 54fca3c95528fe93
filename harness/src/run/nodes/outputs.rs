//! Handles a node's output: first records it, then informs everything that waits for it.
//!
//! The conductor calls `handle_output` for each message. Indications go to the `recorder`, and then to the drain's
//! `obligations` and to the entries of the plan that wait for such an event. Replies go to `handle_reply`.

use serde_json::{Value, json};
use temblor_checkers::applied::{self, INSTALLED};
use temblor_checkers::messaging;
use temblor_workloads::plan::{LEADER, WRITE};

use crate::run::conductor::Conductor;
use crate::run::node_output::{Indication, NodeOutput};

/// The most invalid lines to record for each node; all are counted.
const INVALID_LINES_SHOWN: u64 = 10;

impl Conductor<'_> {
    /// Handles a message from a node.
    pub(in crate::run) fn handle_output(&mut self, node: usize, output: NodeOutput) {
        let name = self.name(node);
        if let NodeOutput::Indication(indication) = &output {
            self.offers.record_report(indication);
        }

        // Reports that name a group, such as a topic, are tracked by group.
        if let NodeOutput::Indication(Indication::Other(kind, value)) = &output
            && messaging::takes_group(kind)
            && let Ok(Some(group)) = messaging::group_of(value)
        {
            return self.handle_group_report(node, kind, value, &group);
        }

        match output {
            NodeOutput::Indication(Indication::Broadcast(message)) => {
                self.recorder.broadcast(name, message);
                self.await_broadcast(node, message);
            }
            NodeOutput::Indication(Indication::Deliver(message, position)) => {
                self.recorder.delivery(name, message, position);
                self.handle_delivery(node, message);
                if let Some(position) = position {
                    self.obligations.record_position(message, position);
                }
            }
            NodeOutput::Indication(Indication::Other(kind, value)) if applied::has_index(&kind, &value) => {
                self.handle_log_index(node, &kind, &value)
            }
            NodeOutput::Indication(Indication::Leader(term)) => {
                self.recorder.node(name, "leader", &self.claim_of(node, json!({ "term": term })));
                self.handle_leader_claim(node, Some(term));
            }
            NodeOutput::Indication(Indication::Other(kind, value)) => {
                let is_about_election = ["leader", "follows", "vote", "term", "steps-down", "works"].contains(&&*kind);
                let value = if is_about_election && value.is_object() { self.claim_of(node, value) } else { value };
                // In a history, `follows` needs a term. Without one, the node steps down in favour of that leader.
                let lacks_term = kind == "follows"
                    && value["term"].is_null()
                    && value["leader"].as_str().is_some_and(|leader| leader != name);
                let kind = if lacks_term { "steps-down".to_owned() } else { kind };
                self.recorder.node(name, &kind, &value);
                self.obligations.record_report(node, &kind, &value);

                // Three kinds have further effects: a claim without a term, a named event, and a report of durable
                // bytes.
                if kind == "leader" {
                    self.handle_leader_claim(node, None);
                }
                if let ("event", Some(event)) = (kind.as_str(), value["name"].as_str()) {
                    self.reached.count_event(event);
                    self.fire_event(event, node);
                }
                if let ("synced", Some((file, bytes))) = (kind.as_str(), parse_sync_report(&value)) {
                    self.nodes[node].synced.insert(file.to_owned(), bytes);
                }
            }
            NodeOutput::Answer(answer) => {
                // A successful write triggers the entries of the plan that wait for one.
                let last_write = self.phases.last_write();
                self.handle_reply(node, answer);
                if self.phases.last_write() > last_write {
                    self.fire_event(WRITE, node);
                }
            }
            NodeOutput::Nonsense { line, why } => self.record_invalid_line(node, &line, &why),
        }
    }

    /// Handles an entry, a snapshot or a hash at an index of a replicated log.
    fn handle_log_index(&mut self, node: usize, kind: &str, value: &Value) {
        let index = value["index"].as_u64().unwrap_or(0);
        let advances_node = if kind == INSTALLED && self.obligations.has_positions() {
            // An adapter that counts positions means a position here too.
            self.recorder.node(self.name(node), kind, &json!({ "through": index }));
            self.obligations.installed_through(node, index)
        } else {
            self.recorder.node(self.name(node), kind, value);
            kind != applied::STATE && self.obligations.reached_index(node, index)
        };

        let message = value["message"].as_u64();
        // A log may go on by itself, so not every entry after the heal can be waited for.
        if kind == "deliver" && value["script"] != true && (message.is_some() || self.phases.is_before_drain()) {
            self.obligations.owe_index(index, message);
            message.into_iter().for_each(|message| self.handle_delivery(node, message));
        }

        // Report the named event `installed`, on which faults can be triggered. A node that merely loads its own
        // snapshot at a restart does not advance, and doesn't count.
        if kind == INSTALLED && advances_node {
            self.handle_output(
                node,
                NodeOutput::Indication(Indication::Other("event".to_owned(), json!({ "name": INSTALLED }))),
            );
        }
    }

    /// Handles a node's claim to lead its role: counts a new election, and triggers what waits for a leader.
    fn handle_leader_claim(&mut self, node: usize, term: Option<u64>) {
        self.user_tests.suite.note_leading_server(node);
        let role = self.layout.role_of(node);
        let latest = self.leaders.get(&role).copied();

        // Claims are ordered by their terms. One without a term counts as the next.
        let ordinal = term.unwrap_or(latest.map_or(1, |(ordinal, _)| ordinal + 1));

        // Without terms, a leader that repeats its claim looks like one that was elected again.
        let is_new_election = latest
            .is_none_or(|(latest_ordinal, leader)| ordinal > latest_ordinal && (term.is_some() || leader != node));
        if is_new_election && !self.phases.is_starting() {
            self.reached.elections += 1;
            self.note_possible_data_loss();
            self.fire_event(LEADER, node);
        }

        self.leaders.insert(role, latest.unwrap_or((ordinal, node)).max((ordinal, node)));
        self.obligations.record_leader(role, node, ordinal);
        if role == 0 {
            self.schedule.led(self.now_ns, ordinal);
        }
    }

    /// Counts a delivery, which meets an obligation and may trigger entries of the plan.
    pub(super) fn handle_delivery(&mut self, node: usize, message: u64) {
        self.nodes[node].deliveries += 1;
        let count = self.nodes[node].deliveries;
        self.obligations.delivered(node, message);
        self.schedule.delivered(self.now_ns, node, count, message);
    }

    fn record_invalid_line(&mut self, node: usize, line: &str, why: &str) {
        self.nodes[node].nonsense += 1;
        let count = self.nodes[node].nonsense;
        if count <= INVALID_LINES_SHOWN {
            let value = json!({ "count": count, "line": line, "why": why });
            self.recorder.node(self.name(node), "nonsense", &value);
        }
        self.report_misbehaviour(
            node,
            format!("wrote a line that is neither a reply nor an indication ({why}): {}", line.escape_debug()),
        );
    }
}

/// The content of a sync report: the file, and its durable bytes.
fn parse_sync_report(value: &Value) -> Option<(&str, u64)> {
    Some((value.get("file")?.as_str()?, value.get("bytes")?.as_u64()?))
}
