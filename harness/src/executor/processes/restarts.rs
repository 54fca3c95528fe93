//! Closes the logs of a daemon that has exited under its restart policy. Its machine waits for that, so no line counts for the wrong life.

use super::ProcessExecutor;
use crate::run::inputs::Input;
use crate::run::nodes::restarts::DaemonExit;
use crate::store::logs::last_words;
use crate::store::{backtrace, logs};
use crate::systems::daemons::Extent;
use crate::testbed::machines::control::Request;

impl ProcessExecutor<'_> {
    pub(super) fn daemon_exited(&mut self, node: usize, daemon: String, status: String) {
        // It may have seen another process die of the same kill.
        let Some(real) = self.launch_of(node).real.as_ref().filter(|_| !self.node_handles[node].is_dying) else {
            return;
        };
        let logs = self.node_handles[node].logs.iter().enumerate();
        let logs = logs.filter_map(|(stream, (at, _))| Some((stream, &real.description.process[(*at)?])));
        let (own, others): (Vec<_>, Vec<_>) = logs.partition(|(_, of)| of.name == daemon);
        let steps_down = others.is_empty() || own.iter().any(|(_, of)| !of.leader.is_empty());
        let streams = Vec::from_iter(own.into_iter().map(|(stream, _)| stream));
        // An error of its disk may be why it ended.
        self.heed_disks();
        streams.iter().for_each(|stream| self.read_log(node, *stream, Extent::All));
        self.restart_log(node, &daemon);
        let node_handle = &mut self.node_handles[node];
        let start = node_handle.log_starts.entry(daemon.clone()).or_default();
        let this_life = *start..u64::MAX;
        let error = streams.first().and_then(|stream| last_words(node_handle.logs[*stream].1.path(), start));
        let log = streams.first().map(|stream| logs::part(node_handle.logs[*stream].1.path(), this_life));
        let final_exceptions = backtrace::final_exceptions(&log.unwrap_or_default());
        self.apply(Input::DaemonExited {
            node,
            exit: DaemonExit { daemon: daemon.clone(), status, error, final_exceptions, steps_down },
        });
        // A machine that takes no requests is ending.
        let _ = self.node_handles[node].life.as_ref().map(|life| life.request(&Request::Release { daemon }));
    }
}
