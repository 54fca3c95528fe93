//! Handles a node's output: first records it, then informs everything that waits for it.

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
        if let NodeOutput::Indication(Indication::Other(kind, value)) = &output
            && messaging::takes_group(kind)
            && let Ok(Some(group)) = messaging::group_of(value)
        {
            return self.report_in_group(node, kind, value, &group);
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
                let is_of_election = ["leader", "follows", "vote", "term", "steps-down", "works"].contains(&&*kind);
                let value = if is_of_election && value.is_object() { self.claim_of(node, value) } else { value };
                // In a history, `follows` needs a term. Without one, the node steps down in favour of that leader.
                let lacks_term = kind == "follows"
                    && value["term"].is_null()
                    && value["leader"].as_str().is_some_and(|leader| leader != name);
                let kind = if lacks_term { "steps-down".to_owned() } else { kind };
                self.recorder.node(name, &kind, &value);
                self.obligations.record_report(node, &kind, &value);
                if kind == "leader" {
                    self.handle_leader_claim(node, None);
                }
                if let ("event", Some(event)) = (kind.as_str(), value["name"].as_str()) {
                    self.reached.count_event(event);
                    self.fire_event(event, node);
                }
                if let ("synced", Some((file, bytes))) = (kind.as_str(), synced(&value)) {
                    self.nodes[node].synced.insert(file.to_owned(), bytes);
                }
            }
            NodeOutput::Answer(answer) => {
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
        let is_ahead = if kind == INSTALLED && self.obligations.has_positions() {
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

        // A node that loads its own snapshot at a restart has not been sent one.
        if kind == INSTALLED && is_ahead {
            self.handle_output(
                node,
                NodeOutput::Indication(Indication::Other("event".to_owned(), json!({ "name": INSTALLED }))),
            );
        }
    }

    fn handle_leader_claim(&mut self, node: usize, term: Option<u64>) {
        self.user_tests.suite.note_leading_server(node);
        let role = self.layout.role_of(node);
        let latest = self.leaders.get(&role).copied();
        let rank = term.unwrap_or(latest.map_or(1, |(rank, _)| rank + 1));

        // Without terms, a leader that repeats its claim looks like one that was elected again.
        let is_new = latest.is_none_or(|(latest, leader)| rank > latest && (term.is_some() || leader != node));
        if is_new && !self.phases.is_starting() {
            self.reached.elections += 1;
            self.note_possible_data_loss();
            self.fire_event(LEADER, node);
        }

        self.leaders.insert(role, latest.unwrap_or((rank, node)).max((rank, node)));
        self.obligations.record_leader(role, node, rank);
        if role == 0 {
            self.schedule.led(self.now_ns, rank);
        }
    }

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
fn synced(value: &Value) -> Option<(&str, u64)> {
    Some((value.get("file")?.as_str()?, value.get("bytes")?.as_u64()?))
}
