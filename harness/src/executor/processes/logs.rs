//! Reads the logs of a real system while it runs.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use super::ProcessExecutor;
use crate::run::inputs::Input;
use crate::run::node_output::{Indication, NodeOutput};
use crate::run::order::Event;
use crate::store::logs::last_error;
use crate::systems::daemons::{Claims, Extent, Membership, Sign};

/// The interval for that.
pub(super) const PAUSE: Duration = Duration::from_millis(10);

/// A log, with the position of its daemon in the description; the adapter has none.
pub(super) type Log = (Option<usize>, Claims);

/// The present lengths of these logs, in bytes.
pub(super) fn lengths(logs: &[Log]) -> BTreeMap<OsString, u64> {
    logs.iter()
        .filter_map(|(_, log)| Some((log.path().file_name()?.to_owned(), log.path().metadata().ok()?.len())))
        .collect()
}

impl ProcessExecutor<'_> {
    /// The logs of a node, from their present ends on.
    pub(super) fn open_logs(&self, node: usize) -> Vec<Log> {
        let (folder, name) = (self.setup.folder, &self.setup.plan.nodes[node]);
        let Some(real) = &self.launch_of(node).real else { return Vec::new() };
        let cluster = (Membership { names: &self.setup.plan.nodes, node, is_new: false }, self.conductor.view());
        let mut logs = real.logs_of(cluster, &folder.data(name), folder.stderr(name));
        logs.iter_mut().for_each(|(_, log)| log.skip(self.disks.of(node)));
        logs
    }

    /// Tells the conductor what the logs of all nodes show.
    pub(super) fn read_all_logs(&mut self, extent: Extent) {
        self.read_traffic();
        self.read_remote_calls();
        (0..self.node_handles.len()).for_each(|node| self.read_logs(node, extent));
    }

    /// The same for one node.
    pub(super) fn read_logs(&mut self, node: usize, extent: Extent) {
        if !self.collected.is_stopping {
            self.read_calls(node);
            self.read_sdk(node, extent);
        }
        (0..self.node_handles[node].logs.len()).for_each(|stream| self.read_log(node, stream, extent));
    }

    /// The same for the log at this position.
    pub(super) fn read_log(&mut self, node: usize, stream: usize, extent: Extent) {
        let (daemon, log) = &mut self.node_handles[node].logs[stream];
        let daemon = *daemon;
        for sign in log.signs(extent, self.disks.of(node)) {
            if let (Sign::Line(line), Some(daemon)) = (&sign, daemon) {
                self.matches_of(daemon).take_line(Some(node), line);
            }
            match sign {
                Sign::Fact(found) => self.take_match(node, daemon.expect("only daemons have texts"), stream, *found),
                Sign::Rotated => {
                    if let Some(daemon) = daemon {
                        self.cut_logs(node, daemon);
                    }
                }
                _ if self.collected.is_stopping => {}
                Sign::Event(event) => {
                    let indication = Indication::Other("event".to_owned(), serde_json::json!({ "name": event }));
                    self.notify(Event::Said { node, said: NodeOutput::Indication(indication) });
                }
                Sign::Line(line) => self.observe(Input::LogLine { node, line }),
                // A process may have seen another one die of the same kill.
                Sign::Hit(_) if self.node_handles[node].is_dying => {}
                Sign::Hit(hit) => {
                    // An error of its disk may be the cause.
                    self.heed_disks();
                    self.apply(Input::ForbiddenLine { node, hit });
                }
            }
        }
    }

    /// Reads what a node has logged before a fault ends it.
    pub(super) fn read_last_lines(&mut self, node: usize) {
        self.read_logs(node, Extent::Lines);
        self.node_handles[node].is_dying = true;
    }

    /// Gives the conductor the latest error of each node that is not ready.
    pub(super) fn quote_errors(&mut self) {
        for node in self.conductor.unready() {
            let (node_handle, name) = (&self.node_handles[node], &self.setup.plan.nodes[node]);
            let stderr = self.setup.folder.stderr(name);
            // An error of an earlier life does not say why this one failed.
            let error_in = |log: &Path, or_last: bool| {
                last_error(log, node_handle.life_starts.get(log.file_name()?).copied().unwrap_or(0), or_last)
            };
            let error = match &node_handle.ended_daemon {
                Some((daemon, _)) => error_in(&stderr.with_file_name(format!("{name}.{daemon}.log")), true),
                None => node_handle.logs.iter().find_map(|(daemon, log)| error_in(log.path(), daemon.is_none())),
            };
            self.apply(Input::LastError { node, error });
        }
    }
}
