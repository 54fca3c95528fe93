//! Routes what a node does to the parts that it affects: its start and its exit, its output, its logs and its packets.

use serde_json::{Value, json};
use temblor_checkers::applied::INSTALLED;
use temblor_checkers::header::Crashes;
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::{applied, messaging};
use temblor_workloads::plan::{Call, LEADER, OPERATIONS_DONE, READY, STARTS, WRITE};

use super::Conductor;
use crate::run::nemesis::NodeExit;
use crate::run::node_output::{Indication, NodeOutput};
use crate::run::nodes::outputs::{await_broadcast, with_group};
use crate::run::nodes::state::Stage;
use crate::run::phases::setup::is_exit_a_failed_start;
use crate::systems::daemons::ForbiddenMatch;
use crate::testbed::machines::traffic::Exchange;

impl Conductor<'_> {
    /// Starts a node, with its existing files.
    pub(super) fn start_node(&mut self, node: usize) {
        self.nodes[node].begin(self.run.now_ns);
        self.fire_event(STARTS, node);
        self.out.outbox.push(self.nodes[node].start_command(node, self.run.task.plan));
    }

    /// Handles a node whose process could not be started. That ends the run, unless a fault was restarting the node.
    pub(super) fn handle_failed_start(&mut self, node: usize, why: &str) {
        self.nodes[node].stage = Stage::Down;
        if !self.with_nemesis(|nemesis, cx| nemesis.on_failed_start(node, why, cx)) {
            let failure = format!("failed to start node {}: {why}", self.run.name(node));
            self.report.failure.get_or_insert(failure);
            self.end_at_once();
        }
    }

    /// Handles the exit of a node, whether or not it was killed.
    pub(super) fn handle_exit(&mut self, node: usize, status: ProcessStatus, why: Option<String>) {
        self.note_possible_data_loss();
        let is_failed_start =
            is_exit_a_failed_start(node, &self.run, &self.nodes, &self.nemesis, &self.user_tests, &self.out);

        // Find the fault that has killed the node, or else one of its daemons.
        let killed_by = self.nodes.mark_down(node, &self.run);
        let daemon_killed_by = match killed_by {
            Some(_) => None,
            None => self.with_nemesis(|nemesis, cx| nemesis.blame_killed_daemon(node, cx)),
        };

        let how =
            self.nodes[node].exited_daemon.as_ref().map_or(status.to_string(), |daemon| format!("{daemon}: {status}"));
        let exit = NodeExit { node, status, how: &how, killed_by, daemon_killed_by };
        if self.nodes.record_exit(&exit, why, &self.run, &mut self.out) {
            self.cut_short_for_exit(node);
        }

        // Update what the node owes, and end its open requests.
        self.obligations.exited(node);
        if self.run.task.is_real {
            self.obligations.excuse_unacknowledged(node);
        }
        if self.run.task.header.crashes == Crashes::Stop {
            self.obligations.exempt(node);
        }
        self.with_requests(|requests, cx| requests.fail_unread(node, cx));
        self.with_requests(|requests, cx| {
            requests.abandon(Some(node), ("crashed", "the node exited before it answered"), cx)
        });

        // The ops of faults and tests must reach the history in this order.
        self.with_nemesis(|nemesis, cx| nemesis.on_node_exit(&exit, cx));
        self.with_user_tests(|tests, cx| tests.end_executions(Some(node), "its own machine ended", cx));
        self.with_nemesis(|nemesis, cx| nemesis.after_node_exit(&exit, cx));

        self.startup.retry_steps_of(node, &self.run, &mut self.command_timers, &mut self.out);
        if is_failed_start {
            self.record_failed_start(node, &format!("exited during the start ({how})"));
        }
    }

    /// Passes a suspicious log line to the suite whose server has logged it, or else to the node.
    pub(super) fn route_forbidden_line(&mut self, node: usize, found: ForbiddenMatch) {
        if self.run.layout.has_suite && found.is_forbidden && self.suite.has_server(node) {
            return self.suite.handle_server_log_line(
                node,
                found,
                &self.run,
                &mut self.nodes,
                &self.nemesis,
                &mut self.out,
            );
        }
        if self.nodes.handle_forbidden_line(node, found, &self.run, &self.nemesis, &mut self.out) {
            self.cut_short_for_exit(node);
        }
    }

    /// Handles a message from a node.
    pub(super) fn handle_output(&mut self, node: usize, output: NodeOutput) {
        match output {
            NodeOutput::Indication(indication) => self.handle_indication(node, indication),
            NodeOutput::Answer(answer) => {
                // A successful write triggers the entries of the plan that wait for one.
                let last_write = self.checks.recovery.last_write;
                self.with_requests(|requests, cx| requests.handle_reply(node, answer, cx));
                if self.checks.recovery.last_write > last_write {
                    self.fire_event(WRITE, node);
                }
            }
            NodeOutput::Nonsense { line, why } => {
                self.nodes.record_invalid_line(node, &line, &why, &self.run, &mut self.out)
            }
        }
    }

    /// Records an event that a node has reported, and informs everything that waits for it.
    pub(super) fn handle_indication(&mut self, node: usize, indication: Indication) {
        let name = self.run.name(node);
        self.nodes.offers.record_report(&indication);
        match indication {
            Indication::Broadcast(message) => {
                self.out.recorder.broadcast(name, message);
                await_broadcast(node, message, &self.run, &mut self.obligations);
            }
            Indication::Deliver(message, position) => {
                self.out.recorder.delivery(name, message, position);
                self.nodes.handle_delivery(node, message, &self.run, &mut self.obligations, &mut self.schedule);
                if let Some(position) = position {
                    self.obligations.record_position(message, position);
                }
            }
            Indication::Leader(term) => {
                let claim = with_group(node, json!({ "term": term }), &self.run, &self.suite);
                self.out.recorder.node(name, "leader", &claim);
                self.handle_leader_claim(node, Some(term));
            }
            Indication::Other(kind, value) => self.handle_report(node, kind, value),
        }
    }

    /// Handles a report without a type of its own, such as a vote or a named event.
    fn handle_report(&mut self, node: usize, kind: String, value: Value) {
        // Reports that name a group, such as a topic, are tracked by group.
        if messaging::takes_group(&kind)
            && let Ok(Some(group)) = messaging::group_of(&value)
        {
            return self.with_nodes(|nodes, cx| nodes.handle_group_report(node, &kind, &value, &group, cx));
        }
        if applied::has_index(&kind, &value) {
            if self.with_nodes(|nodes, cx| nodes.record_log_index(node, &kind, &value, cx)) {
                // Faults can be triggered on this named event.
                let event = Indication::Other("event".to_owned(), json!({ "name": INSTALLED }));
                self.handle_indication(node, event);
            }
            return;
        }

        let name = self.run.name(node);
        let is_about_election = ["leader", "follows", "vote", "term", "steps-down", "works"].contains(&&*kind);
        let value = if is_about_election && value.is_object() {
            with_group(node, value, &self.run, &self.suite)
        } else {
            value
        };
        // In a history, `follows` needs a term. Without one, the node steps down in favour of that leader.
        let lacks_term = kind == "follows"
            && value["term"].is_null()
            && value["leader"].as_str().is_some_and(|leader| leader != name);
        let kind = if lacks_term { "steps-down".to_owned() } else { kind };
        self.out.recorder.node(name, &kind, &value);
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
        if kind == "synced" {
            self.nodes[node].record_sync(&value);
        }
    }

    /// Handles a node's claim to lead its role: counts a new election, and triggers what waits for a leader.
    fn handle_leader_claim(&mut self, node: usize, term: Option<u64>) {
        self.suite.note_leading_server(node);
        let (ordinal, is_new_election) = self.nodes.record_claim(node, term, &self.run);
        if is_new_election && !self.run.phases.is_starting() {
            self.reached.elections += 1;
            self.note_possible_data_loss();
            self.fire_event(LEADER, node);
        }

        let role = self.run.layout.role_of(node);
        self.obligations.record_leader(role, node, ordinal);
        if role == 0 {
            self.schedule.led(self.run.now_ns, ordinal);
        }
    }

    /// Handles a line of a node's logs: triggers the plan's entries that wait for it, and records its template.
    pub(super) fn handle_log_line(&mut self, node: usize, line: &str, template: &str) {
        self.triggers.fire_for_line(node, line, template, &self.run, &mut self.schedule);
        self.coverage.record_line(node, line, template, &self.run, &self.nodes);
    }

    /// Handles `times` disk calls on a file: passes them to the tests, triggers and faults, and records their pattern.
    pub(super) fn handle_disk_calls(&mut self, node: usize, call: Call, path: &str, times: u64) {
        // Record that the tests on this node used the system at this instant. A disk call shows that only if there are
        // no servers, or a fault affects this node's disk or clock. Otherwise the files are just the test's own.
        if self.run.layout.roles.iter().all(|role| !role.has_daemons) || self.user_tests.has_disk_or_clock_fault(node) {
            self.user_tests.record_use(node, self.run.now_ns, self.run.now_ns);
        }

        self.triggers.fire_for_disk_call(node, call, path, &self.run, &mut self.schedule);
        self.nemesis.count_disk_calls(node, call, path, times);

        self.coverage.record_disk_calls(node, call, path, times, &self.run, &self.nodes);
    }

    /// Records these exchanges of packets for both of their ends.
    pub(super) fn handle_traffic(&mut self, exchanges: &[Exchange]) {
        for exchange @ &Exchange { from, to, first_ns, last_ns } in exchanges {
            self.suite.join_clusters(exchange);
            self.user_tests.record_exchange(exchange);
            for node in [from, to] {
                if self.coverage.record_packets(node, first_ns, last_ns, &self.run, &self.nodes) {
                    self.triggers.count_burst(node, &self.run, &mut self.schedule);
                }
            }
        }
    }

    /// Ends the waits for this event.
    pub(super) fn fire_event(&mut self, event: &str, node: usize) {
        // Record the event as a step at which a search can strike, unless every run has it.
        if ![WRITE, STARTS, READY, OPERATIONS_DONE].contains(&event) {
            self.coverage.record_step(node, event, 1, &self.run, &self.nodes);
        }
        self.triggers.fire(event, node, self.run.now_ns, self.run.task.plan, &mut self.schedule);
    }

    /// Records a moment at which the system may lose data. After the heal, the final reads cover that.
    pub(super) fn note_possible_data_loss(&mut self) {
        self.checks.episode_keys.forget_reads(self.requests.clients.latest_msg_id());
        self.requests.note_disruption(self.end_progress(), &self.run);
    }
}
