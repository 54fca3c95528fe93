//! Handles the exit of a daemon that has a restart policy, while the rest of its node runs on.
//!
//! The node's supervisor delays the restart until it gets `Release`. Meanwhile the daemon's logs are read to their
//! ends, so that no line is attributed to the wrong incarnation.
//!
//! A *daemon* is a server process of a system such as etcd (`real`), listed in `description.process`. Its `leader` has
//! the patterns of the log lines in which it claims to lead.

use super::ProcessExecutor;
use crate::run::inputs::Input;
use crate::run::nodes::restarts::DaemonExit;
use crate::store::logs::last_words;
use crate::store::{backtrace, logs};
use crate::systems::daemons::Extent;
use crate::testbed::machines::control::Request;

impl ProcessExecutor<'_> {
    /// Reports a daemon's exit to the conductor (the plan's interpreter), and then allows its restart.
    pub(super) fn daemon_exited(&mut self, node: usize, daemon: String, status: String) {
        let Some(real) = &self.launch_of(node).real else { return };
        // While a fault kills the node, a daemon may exit because it saw another process die first.
        if self.node_handles[node].is_dying {
            return;
        }

        // Find the daemon's logs, as indexes among those of the node.
        let mut streams = Vec::new();
        let mut is_only_daemon = true;
        let mut logs_leadership = false;
        for (stream, (writer, _)) in self.node_handles[node].logs.iter().enumerate() {
            let Some(writer) = writer.map(|position| &real.description.process[position]) else { continue };
            if writer.name == daemon {
                streams.push(stream);
                logs_leadership |= !writer.leader.is_empty();
            } else {
                is_only_daemon = false;
            }
        }
        // The exit of a mere sidecar does not end the node's leadership.
        let steps_down = is_only_daemon || logs_leadership;

        // Possible causes are reported before the exit: injected disk errors, and the last lines.
        self.report_disk_notices();
        for &stream in &streams {
            self.read_log(node, stream, Extent::All);
        }
        // Tell the checker that buffered lines may be missing here. No signal of ours has interrupted a thread.
        self.restart_log(node, &daemon, Some(0));

        // Quote the errors of this incarnation. `last_words` moves `start` to the end of the log, for the next one.
        let handle = &mut self.node_handles[node];
        let start = handle.log_starts.entry(daemon.clone()).or_default();
        let this_incarnation = *start..u64::MAX;
        let path = streams.first().map(|stream| handle.logs[*stream].1.path());
        let error = path.and_then(|path| last_words(path, start));
        let log = path.map(|path| logs::part(path, this_incarnation));
        let final_exceptions = backtrace::final_exceptions(&log.unwrap_or_default());

        let exit = DaemonExit { daemon: daemon.clone(), status, error, final_exceptions, steps_down };
        self.apply(Input::DaemonExited { node, exit });
        // A supervisor that takes no requests is ending anyway.
        let _ = self.node_handles[node].request(&Request::Release { daemon });
    }
}
