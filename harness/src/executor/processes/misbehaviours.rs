//! Writes the notes about nodes that misbehaved, for example by exiting or never getting ready. Each note quotes the
//! log that most likely has the cause.
//!
//! Each daemon of a real system has its own log. The node's stderr comes from the supervisor and the adapter.
//!
//! Teardown calls `describe_misbehaviours`, which goes through the executor's `misbehaviours` and reads the logs in the
//! run folder.

use super::ProcessExecutor;
use crate::host::text::listed;
use crate::store::logs::{first_error, last_lines, part};
use crate::systems::daemons::{SHARED_LOCALHOST_HINT, names_localhost};
use crate::testbed::machines::ended_daemon;

/// The number of lines to show from the log of a misbehaving node.
const LOG_LINES: usize = 5;
/// The end of a log in which hints are looked for.
const SEARCHED_BYTES: u64 = 16 << 10;

impl ProcessExecutor<'_> {
    /// Notes on the nodes that misbehaved, with the details for debugging.
    pub(super) fn describe_misbehaviours(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let mut described: Vec<&String> = Vec::new();
        for (node, misbehaviour) in &self.misbehaviours {
            // The same misbehaviour at several nodes probably has one cause, so it is described once.
            if !described.contains(&misbehaviour) {
                described.push(misbehaviour);
                self.describe_misbehaviour(*node, misbehaviour, &mut notes);
            }
        }

        // The hints follow the first note, because a search shows only the first few.
        if let Some((node, _)) = self.misbehaviours.first() {
            notes.splice(1..1, self.hints_on_host(*node));
        }
        notes
    }

    /// Hints on what about this host may have made a node misbehave.
    fn hints_on_host(&self, node: usize) -> Vec<String> {
        let Some(real) = &self.launch_of(node).real else { return Vec::new() };
        let mut hints = real.confinement_hints();
        if hints.is_empty() && self.conductor.run().has_failed_start() {
            hints.extend(real.version_hint());
            if real.is_own() && !real.description.shares_localhost() && self.was_refused_on_localhost() {
                hints.push(SHARED_LOCALHOST_HINT.to_owned());
            }
        }
        hints
    }

    /// Whether the log of a daemon ends with a refused connection to localhost.
    fn was_refused_on_localhost(&self) -> bool {
        let logs = self.node_handles.iter().flat_map(|handle| &handle.logs).filter(|(daemon, _)| daemon.is_some());
        let ends = logs.filter_map(|(_, log)| Some((log.path(), log.path().metadata().ok()?.len())));
        ends.map(|(log, length)| part(log, length.saturating_sub(SEARCHED_BYTES)..length))
            .any(|text| text.lines().any(|line| names_localhost(line) && line.to_lowercase().contains("refused")))
    }

    /// Adds the notes on a misbehaviour that `node` was the first to show.
    fn describe_misbehaviour(&self, node: usize, misbehaviour: &str, notes: &mut Vec<String>) {
        let name = &self.setup.plan.nodes[node];
        let is_real = self.setup.launch.real.is_some();
        // A real system has several commands, and its supervisor has logged which one ended.
        let command = if is_real { String::new() } else { format!("; its command was: {}", self.launch_of(node)) };
        notes.push(format!("{name} {misbehaviour}{command}"));
        // If a daemon ended, quote its log. The adapter's complaints are only the consequence.
        let stderr = self.setup.folder.stderr(name);
        let daemon = if is_real { ended_daemon(&stderr) } else { None };
        let (source, log) = match &daemon {
            Some((daemon, exit_line)) => {
                notes.push(format!("{name}: {exit_line}"));
                (daemon.as_str(), stderr.with_file_name(format!("{name}.{daemon}.log")))
            }
            None => ("stderr", stderr),
        };

        let mut lines = last_lines(&log, LOG_LINES);
        lines.dedup();
        if lines.is_empty() && daemon.is_none() {
            notes.push(format!("{name} wrote nothing to stderr"));
        }
        notes.extend(lines.iter().map(|line| format!("{name} {source}: {line}")));
        if !lines.is_empty() {
            if let Some(error) = first_error(&log)
                && !lines.contains(&error)
            {
                notes.push(format!("the first error in that log: {error}"));
            }
            notes.push(format!("log: {}", log.display()));
        }

        // Name the other nodes that did the same.
        let other_nodes = self.misbehaviours.iter().filter(|(other, what)| *other != node && what == misbehaviour);
        let other_nodes: Vec<&str> = other_nodes.map(|(other, _)| self.setup.plan.nodes[*other].as_str()).collect();
        if !other_nodes.is_empty() {
            notes.push(format!("{} did the same; their logs are in nodes/", listed(other_nodes.iter().copied())));
        }
        if daemon.is_none() && is_real {
            notes.extend(self.other_last_lines(&other_nodes, lines));
            notes.push("log: the servers' own output is in nodes/NODE.PROCESS.log".to_owned());
        }
    }

    /// The last lines of these nodes' adapters that have not been shown. The same misbehaviour may have different
    /// causes.
    fn other_last_lines(&self, names: &[&str], mut shown: Vec<String>) -> Vec<String> {
        let mut notes = Vec::new();
        for name in names.iter().take(LOG_LINES) {
            if let Some(line) =
                last_lines(&self.setup.folder.stderr(name), 1).pop().filter(|line| !shown.contains(line))
            {
                notes.push(format!("{name} stderr: {line}"));
                shown.push(line);
            }
        }
        notes
    }
}
