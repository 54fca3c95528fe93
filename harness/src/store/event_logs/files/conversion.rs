//! Writes the history of one test run in the user's log files, and lists what was read, assumed and skipped.
//!
//! Logs only show events. The rest of a history is made up here from the user's flags: the header with the promises,
//! the kills of crashed nodes, and whether every message had time to arrive (`--settled`).
//!
//! After all files are read, the parent module calls `sentences` once, and `write` for each test run. Both read the
//! user's flags (`settings`) and all that was found in the files (`reading`). Nodes are positions in `reading.nodes`.

use std::io::{self, Write};
use std::path::PathBuf;

use serde_json::{Map, Value, json};
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::{FORMAT, Header};
use temblor_checkers::logs::SUMMARY;
use temblor_checkers::messaging::{Redelivery, Subscriptions};
use temblor_checkers::table::{PropertyKind, find};

use super::Conversion;
use super::clocks::Clocks;
use super::inputs::{Inputs, number_in};
use super::reading::{LogNode, Reading, TestRun};
use crate::store::event_logs::messages::AlreadyRecorded;
use crate::store::event_logs::texts::{Naming, PatternKey};
use crate::store::event_logs::writer::Writer;
use crate::store::event_logs::{Arrival, Ending, EventLogs, OrderPromises};

/// The properties that are checked by default, each if there is a pattern with its key.
const DEFAULT_PROMISES: [(&str, PatternKey); 6] = [
    ("no-duplication", PatternKey::Deliver),
    ("no-creation", PatternKey::Broadcast),
    ("validity", PatternKey::Broadcast),
    ("agreement", PatternKey::Deliver),
    ("one-leader-per-term", PatternKey::Leader),
    ("one-vote-per-term", PatternKey::Vote),
];

impl Conversion<'_> {
    /// What was read, assumed and skipped.
    pub(super) fn sentences(&self, inputs: &Inputs) -> Vec<String> {
        let Reading { nodes, matches, notes, unused, .. } = self.reading;
        let mut sentences = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            let note = match self.number_of(at) {
                _ if !self.members.contains(&at) => " (no events, so not taken for a node)".to_owned(),
                Some(number) => format!(" (number {number})"),
                None => String::new(),
            };
            sentences.push(format!(
                "{}{note}: {}, {}",
                node.name,
                joined(&inputs.logs[node.log].paths),
                matches.of_node(at)
            ));
        }
        sentences.extend(matches.unmatched().map(|(_, hint)| hint));
        if !inputs.left_out.is_empty() {
            sentences.push(format!("left out: {}", joined(&inputs.left_out)));
        }
        self.add_assumptions(&mut sentences);
        sentences.extend(notes.iter().chain(unused.values()).map(|note| format!("skipped: {note}")));
        sentences
    }

    /// Lists what was assumed or not checked, and how the user can change that.
    fn add_assumptions(&self, sentences: &mut Vec<String>) {
        // Who the nodes are.
        let matches = &self.reading.matches;
        if self.members.len() == 1 && !self.settings.has_shared_files() {
            sentences.push(
                "assumed: all lines are of one node (if nodes share the file, add --text 'node=PATTERN' with <node>)"
                    .to_owned(),
            );
        }
        // `Follows` and `Vote` lines name a leader or a candidate. An `Identity` line gives a node's own name.
        if (matches.has(PatternKey::Follows) || matches.has(PatternKey::Vote)) && !matches.has(PatternKey::Identity) {
            sentences.push(
                "assumed: lines refer to nodes by these names or numbers (if not, add an `identity` pattern; for a node without a log, pass ID=empty.log)"
                    .to_owned(),
            );
        }
        // A `leader` line has a word that suggests several groups, but its pattern has no `<group>`.
        if let Some(word) = self.reading.leader_hints.group_word {
            sentences.push(format!("assumed: all leaders are of one {word} (if not, add <group> to the patterns)"));
        }

        // Which nodes send messages.
        sentences.extend(self.role_sentences());

        // What the logs cover.
        sentences.extend(self.cut_sentences());
        if self.patterns.iter().all(|(key, _)| *key != PatternKey::Run) {
            let advice = "if the logs have several tests, add --text 'run=PATTERN'";
            sentences.push(format!("assumed: all lines are of one life of one cluster ({advice})"));
        }
        let has_no_content = |text: &str| text.contains("<pos") && !text.contains("<entry>") && !text.contains("<id>");
        if let Some((_, text)) =
            self.patterns.iter().find(|(key, text)| *key == PatternKey::Deliver && has_no_content(text))
        {
            sentences.push(format!(
                "not checked: whether nodes apply the same entries, since {text:?} has no <entry> or <id>"
            ));
        }

        if let Some(clocks) = &self.reading.clocks {
            let zone = if clocks.are_local() { ", and are in one time zone" } else { "" };
            let skew = clocks.skew_us() as f64 / 1e6;
            sentences.push(format!("assumed: the timestamps of different nodes are off by at most {skew} s{zone}"));
        }

        // How the run ended.
        if self.crashed.is_empty() {
            sentences.push("assumed: no node crashed, so `survives` holds (list crashes with --crashed)".to_owned());
        }
        if !self.settings.is_settled {
            sentences.push("not checked: liveness (add --settled if all messages had time to arrive)".to_owned());
        }
    }

    /// The number by which logs may call a member, unless another one has it too.
    fn number_of(&self, node: usize) -> Option<u64> {
        if let Some(number) = self.unique_number(node, |node| node.number) {
            return Some(number);
        }

        // Under Docker Compose all names end in the replica's number, so the 2 in `n2-1` identifies the node.
        let is_compose =
            self.settings.has_shared_files() && self.members.iter().all(|node| self.service_of(*node).is_some());
        if is_compose { self.unique_number(node, |node| number_in(node.service()?)) } else { None }
    }

    /// The result of `number` for a node, unless another member has the same.
    fn unique_number(&self, node: usize, number: impl Fn(&LogNode) -> Option<u64>) -> Option<u64> {
        let nodes = &self.reading.nodes;
        let own_number = number(&nodes[node]);
        let is_shared = self.members.iter().any(|other| *other != node && number(&nodes[*other]) == own_number);
        if is_shared { None } else { own_number }
    }

    /// The Compose service that a node is, unless another node or replica has that name too.
    fn service_of(&self, node: usize) -> Option<&str> {
        let nodes = &self.reading.nodes;
        let service = nodes[node].service()?;
        let namesakes = nodes.iter().filter(|other| belongs_to_service(&other.name, service));
        (namesakes.count() == 1).then_some(service)
    }

    /// Writes the history of a test run. Returns for each op the number of the log line that it was made from, among
    /// the quotes.
    pub(super) fn write(&self, run: TestRun, out: &mut dyn Write) -> io::Result<Vec<u32>> {
        let TestRun { mut events, number, present, may_have_restarted, .. } = run;
        self.finish(&mut events, number);
        // The summary tells the checker what the logs leave open; here, a restart that missing lines may hide.
        events.summary.unseen_restart =
            events.restarted_sender(&may_have_restarted).map(|node| events.nodes[node].name.clone());

        // The header's `Guarantees` say which nodes log each kind of event. In shared files, a node sits out a test run
        // unless it has lines in it (`present`), or its whole log is empty.
        let names: Vec<String> = events.nodes.iter().map(|node| node.name.clone()).collect();
        let taking_part = self.members.iter().filter(|node| {
            present.contains(node) || self.reading.is_empty(**node) || !self.settings.has_shared_files()
        });
        events.subscriptions = self.messaging.subscriptions;
        let clock_skew_us = self.reading.clocks.as_ref().map(Clocks::skew_us);
        let mut guarantees = Guarantees { messaging: self.messaging.clone(), clock_skew_us, ..Guarantees::default() };
        for (key, _) in self.patterns {
            let nodes = taking_part.clone().filter(|node| self.is_expected_to_log(**node, *key));
            guarantees.logs.insert(key.name().to_owned(), nodes.map(|node| names[*node].clone()).collect());
        }
        events.expect_acknowledgements(guarantees.logs.get(PatternKey::Acknowledged.name()).map_or(&[], Vec::as_slice));
        let header = Header { guarantees: Some(guarantees), ..self.header(&names, events.naming) };

        // Match deliveries with broadcasts.
        let resolved = events.resolve(OrderPromises::of(&header), AlreadyRecorded::default());

        // No ops were recorded, so all events are due at op 0.
        let has_numeric_ids = false;
        let mut writer = Writer::new(out, &events, resolved, has_numeric_ids);
        writer.write_op("nemesis", "info", "run", &json!(header.with_checksum()))?;
        writer.write_events_until(0, u64::MAX)?;
        writer.advance_to(events.summary.last_lines_ns.values().copied().max().unwrap_or(0));

        // End as a run of temblor would: `drained` closes the wait for outstanding messages.
        for name in self.crashed.iter().map(|node| &names[*node]) {
            writer.write_op("nemesis", "invoke", "kill", &json!({ "node": name }))?;
            writer.write_op(name, "info", "exit", &json!({ "status": "signal 9" }))?;
        }
        writer.write_op("nemesis", "info", SUMMARY, &json!(events.summary))?;
        let unsettled =
            (!self.settings.is_settled).then_some("the run may not have settled (if it had, add --settled)");
        writer.write_op("nemesis", "ok", "drained", &json!({ "unsettled": unsettled }))?;
        writer.finish()
    }

    /// Adds what is known only once all files are read to the events of the test run with this number.
    fn finish(&self, events: &mut EventLogs, run: usize) {
        events.summary.of_files = true;
        events.summary.are_whole = self.settings.are_whole;
        events.summary.truncated = self.is_truncated;
        events.summary.single_node = self.members.len() == 1;
        for (key, why) in &self.reading.unused {
            events.skip(*key, why.clone());
        }

        for (at, node) in self.reading.nodes.iter().enumerate() {
            // Lines may call a node by its number or service, unless an `identity` line has claimed that name.
            let number = self.number_of(at).map(|number| number.to_string());
            for alias in number.as_deref().into_iter().chain(self.service_of(at)) {
                if events.node_called(alias).is_none() {
                    events.alias(at, alias);
                }
            }

            let ending = if self.crashed.contains(&at) {
                Ending::Killed
            } else if node.is_unfinished {
                Ending::Unflushed
            } else {
                Ending::Complete
            };
            let ns = self.reading.clocks.as_ref().map_or(0, |clocks| clocks.latest_ns(run, at));
            events.end(at, Arrival { ns, ..Arrival::default() }, ending);
        }
        if self.reading.clocks.is_some() {
            events.count_time_from_first_event();
        }

        if events.naming.has_numbers
            && !self.reading.matches.has(PatternKey::Broadcast)
            && !self.settings.has_shared_files()
        {
            events.add_senders();
        }
        // A history needs a node, even if no pattern has named one.
        if events.nodes.is_empty() {
            events.add_node("unknown");
        }
    }

    /// The properties that the patterns allow to check, for a user who has named none. `naming` says how the patterns
    /// identify a message, for example by its index in a log.
    fn default_promises(&self, naming: Naming) -> Vec<&'static str> {
        let usual = DEFAULT_PROMISES.iter().filter(|(_, key)| self.patterns.iter().any(|(other, _)| other == key));
        let mut promised: Vec<&str> = usual.map(|(name, _)| *name).collect();
        if self.patterns.iter().any(|(key, text)| *key == PatternKey::Follows && text.contains("<term")) {
            promised.push("one-leader-per-term");
        }

        if naming.has_indexes {
            // Deliveries are entries of a replicated log, which may hold a command twice, and drop what a deposed
            // leader proposed.
            promised.retain(|name| !["no-duplication", "validity"].contains(name));
            // A single log has no other one to compare with. Without contents, its indexes are a consumer's offsets.
            let has_contents = self.patterns.iter().any(|(_, text)| text.contains("<entry>") || text.contains("<hash"));
            promised.push(if self.members.len() == 1 && !has_contents { "fifo-order" } else { "gap-free-order" });
        }
        if !self.messaging.consumer_groups.is_empty() {
            // A new owner may repeat messages. Offsets alone don't show what another group owes.
            promised.retain(|name| *name != "no-duplication" && (*name != "agreement" || naming.has_broadcasts));
            promised.push("fifo-order");
        }
        if self.messaging.redelivery == Redelivery::InOrder {
            promised.retain(|name| *name != "no-duplication");
            promised.push("fifo-order");
        }
        if self.messaging.subscriptions == Subscriptions::FromNow {
            // No node may have been subscribed when a message was sent.
            promised.retain(|name| *name != "validity");
            promised.push("fifo-order");
        }
        promised.retain(|name| self.messaging.conflict(name).is_none());
        promised
    }

    /// The header of the history. Liveness is only promised for a run that has settled.
    fn header(&self, names: &[String], naming: Naming) -> Header {
        let mut promised: Vec<&str> = self.settings.promises.iter().map(String::as_str).collect();
        if promised.is_empty() {
            promised = self.default_promises(naming);
        }
        promised.retain(|name| {
            self.settings.is_settled || find(name).is_some_and(|property| property.kind != PropertyKind::Liveness)
        });

        let promises: Map<String, Value> =
            promised.into_iter().map(|name| (name.to_owned(), "always".into())).collect();
        // Assume the least: all nodes may crash and recover, and an `ok` only means that a request was accepted.
        let header = json!({ "format": FORMAT, "system": "", "nodes": names, "crashes": "recover", "faulty_max": names.len(),
            "ok": "taken", "promises": promises });
        // `judged_by` stores the user's checker options in the header, so that later checks use them too.
        serde_json::from_value::<Header>(header).expect("it has all keys").judged_by(&self.settings.options)
    }
}

/// Whether a name is that of a Compose service or of one of its replicas: `db`, `db-1`, `db_2`.
fn belongs_to_service(name: &str, service: &str) -> bool {
    let replica = name.strip_prefix(service).and_then(|rest| rest.strip_prefix(['-', '_']));
    name == service || replica.is_some_and(|replica| replica.parse::<u64>().is_ok())
}

fn joined(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}
