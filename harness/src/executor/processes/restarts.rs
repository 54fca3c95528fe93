//! Handles the exit of a daemon that has a restart policy, while the rest of its node runs on.
//!
//! The node's supervisor delays the restart until it gets `Release`. Meanwhile the daemon's logs are read to their
//! ends, so that no line is attributed to the wrong incarnation.
//!
//! `handle_response` calls `daemon_exited`, which works on the logs in the node's handle.

use temblor_checkers::status::ProcessStatus;

use super::ProcessExecutor;
use super::node_handle::NodeHandle;
use crate::run::inputs::Input;
use crate::run::nodes::restarts::DaemonExit;
use crate::store::logs::last_words;
use crate::store::{backtrace, logs};
use crate::systems::daemons::{Extent, Process};
use crate::testbed::machines::control::Request;

/// The logs of one daemon.
struct DaemonLogs {
    /// Their indexes among the logs of the node.
    indexes: Vec<usize>,
    /// Whether the daemon's exit ends its node's leadership. That of a mere sidecar does not.
    steps_down: bool,
}

impl ProcessExecutor<'_> {
    /// Reports a daemon's exit to the conductor, and then allows its restart.
    pub(super) fn daemon_exited(&mut self, node: usize, daemon: String, status: ProcessStatus) {
        let Some(real) = &self.launch_of(node).real else { return };
        // While a fault kills the node, a daemon may exit because it saw another process die first.
        if self.node_handles[node].is_dying {
            return;
        }

        let daemon_logs = DaemonLogs::find(&self.node_handles[node], &real.description.process, &daemon);

        // Possible causes are reported before the exit: injected disk errors, and the last lines.
        self.report_disk_notices();
        for &log_index in &daemon_logs.indexes {
            self.read_log(node, log_index, Extent::All);
        }
        // Record that buffered lines may be missing here. No signal of ours has interrupted a thread.
        self.end_daemon_log(node, &daemon, Some(0));

        let exit = daemon_logs.describe_exit(&mut self.node_handles[node], &daemon, status);
        self.report(Input::DaemonExited { node, exit });
        // A supervisor that takes no requests is ending anyway.
        let _ = self.node_handles[node].request(&Request::Release { daemon });
    }
}

impl DaemonLogs {
    fn find(handle: &NodeHandle, processes: &[Process], daemon: &str) -> Self {
        let mut indexes = Vec::new();
        let mut is_only_daemon = true;
        let mut logs_leadership = false;
        for (log_index, (writer, _)) in handle.logs.iter().enumerate() {
            let Some(writer) = writer.map(|position| &processes[position]) else { continue };
            if writer.name == daemon {
                indexes.push(log_index);
                logs_leadership |= !writer.leader.is_empty();
            } else {
                is_only_daemon = false;
            }
        }
        Self { indexes, steps_down: is_only_daemon || logs_leadership }
    }

    /// Describes the daemon's exit, with the errors that it has logged since its latest start.
    fn describe_exit(&self, handle: &mut NodeHandle, daemon: &str, status: ProcessStatus) -> DaemonExit {
        // `last_words` moves `start` to the end of the log, for the next incarnation.
        let start = handle.daemon_log_offsets.entry(daemon.to_owned()).or_default();
        let this_incarnation = *start..u64::MAX;
        let path = self.indexes.first().map(|log_index| handle.logs[*log_index].1.path());
        let error = path.and_then(|path| last_words(path, start));
        let log = path.map(|path| logs::part(path, this_incarnation));
        let final_exceptions = backtrace::final_exceptions(&log.unwrap_or_default());

        DaemonExit { daemon: daemon.to_owned(), status, error, final_exceptions, steps_down: self.steps_down }
    }
}
