//! The notes of a run on nodes that misbehaved.

use super::ProcessExecutor;
use crate::host::text::listed;
use crate::store::logs::{first_error, last_lines};
use crate::testbed::machines::ended_daemon;

/// The number of lines to show from the log of a misbehaving node.
const LOG_LINES: usize = 5;

impl ProcessExecutor<'_> {
    /// The misbehaviour of nodes, with the details for debugging.
    pub(super) fn describe_troubles(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let mut reported: Vec<&String> = Vec::new();
        for (node, trouble) in &self.troubles {
            // A problem of several nodes probably has one cause.
            if reported.contains(&trouble) {
                continue;
            }
            reported.push(trouble);
            let alike = self.troubles.iter().filter(|(other, what)| other != node && what == trouble);
            let alike: Vec<&str> = alike.map(|(other, _)| self.setup.plan.nodes[*other].as_str()).collect();
            let name = &self.setup.plan.nodes[*node];
            // A real system has several, and its machine has logged which one ended.
            let command = match self.setup.launch.real {
                Some(_) => String::new(),
                None => format!("; its command was: {}", self.launch_of(*node)),
            };
            notes.push(format!("{name} {trouble}{command}"));
            let stderr = self.setup.folder.stderr(name);
            // If a daemon ended, the adapter's complaints are only the consequence.
            let daemon = self.setup.launch.real.as_ref().and_then(|_| ended_daemon(&stderr));
            let log = daemon
                .as_ref()
                .map_or(stderr.clone(), |(daemon, _)| stderr.with_file_name(format!("{name}.{daemon}.log")));
            let source = daemon.as_ref().map_or("stderr", |(daemon, _)| daemon);
            notes.extend(daemon.iter().map(|(_, line)| format!("{name}: {line}")));
            let mut lines = last_lines(&log, LOG_LINES);
            lines.dedup();
            if lines.is_empty() && daemon.is_none() {
                notes.push(format!("{name} wrote nothing to stderr"));
            }
            notes.extend(lines.iter().map(|line| format!("{name} {source}: {line}")));
            if !lines.is_empty() {
                let error = first_error(&log).filter(|error| !lines.contains(error));
                notes.extend(error.map(|error| format!("the first error in that log: {error}")));
                notes.push(format!("log: {}", log.display()));
            }
            if !alike.is_empty() {
                notes.push(format!("{} did the same; their logs are in nodes/", listed(alike.iter().copied())));
            }
            if daemon.is_none() && self.setup.launch.real.is_some() {
                notes.extend(self.other_last_lines(&alike, lines));
                notes.push("log: the servers' own output is in nodes/NODE.PROCESS.log".to_owned());
            }
        }
        notes
    }

    /// The last lines of these nodes' adapters that have not been shown. The same trouble may have different causes.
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
