//! The notes of a run about its logs, which help to fix a pattern that matches nothing.

use super::super::ProcessExecutor;

impl ProcessExecutor<'_> {
    /// Notes about what was read from the logs, and about the patterns that no line has matched.
    pub(in super::super) fn notes_on_logs(&mut self) -> Vec<String> {
        let mut notes: Vec<String> = self.log_collector.unused_reasons.values().cloned().collect();
        notes.extend(self.log_collector.probes.failure.clone());
        let has_events = self.log_collector.events.is_some();
        let setup = self.setup;
        for (at, daemon) in setup.launch.real.iter().flat_map(|real| real.description.process.iter().enumerate()) {
            let files = format!("{}.{}", daemon.name, if has_events { "*log" } else { "log" });
            for (node, name) in setup.plan.nodes.iter().enumerate() {
                if has_events && self.logging_daemons(node).iter().any(|logging| logging.position == at) {
                    notes.push(format!("{name}: nodes/{name}.{files}, {}", self.matches_of(at).of_node(node)));
                }
            }

            let flushes = self.log_collector.flushes.get(&at).copied().unwrap_or_default();
            if daemon.flushed == Some(true) && flushes.shows_buffering() {
                notes.push(format!(
                    "{} has `flushed = true`, but its lines came in batches, so it counts as buffered",
                    daemon.name
                ));
            }

            let matches = self.matches_of(at);
            for (key, hint) in matches.unmatched() {
                // If only claims to lead are collected, one matching pattern for the key is enough: a description may
                // have one for each version of its program.
                if matches.has(key) {
                    if has_events {
                        notes.push(format!("{hint}; other patterns of `{}` matched", key.name()));
                    }
                    continue;
                }
                let advice = if has_events { ", and check that the program flushes its lines" } else { "" };
                notes.push(format!("{hint}; compare it with nodes/*.{files}{advice}"));
            }
        }
        notes
    }
}
