//! Polls the logs of a real system while it runs, and reports their content to the conductor, which triggers faults on
//! log lines and records crashes.
//!
//! Each daemon has its own logs, and the adapter's stderr counts as one too. A [`Log`] turns new lines into
//! [`LogEvent`]s, and an [`Extent`] limits how far it reads. Reading needs the node's served disk, if it has one,
//! because the log may be on it.
//!
//! The event loop calls `poll_logs` regularly, and `report_polled_logs` once another thread has read them. Other code
//! reads a node's logs just before it reports an event that they may explain. The readers are in each node's handle, and
//! lines that match a pattern go to `log_collector`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use tokio::task::JoinSet;

use super::ProcessExecutor;
use super::shared_log::SharedLog;
use crate::host::containment::Family;
use crate::run::inputs::Input;
use crate::run::node_output::{Indication, NodeOutput};
use crate::store::logs::last_error;
use crate::systems::daemons::{Extent, LogEvent, LogReader, Membership};

/// How often the logs are polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The position of a daemon in the system's description (`None` for the adapter), and the reader of its log.
pub(super) type Log = (Option<usize>, LogReader);

/// The present lengths of these logs, in bytes.
pub(super) fn lengths(logs: &[(Option<usize>, SharedLog)]) -> BTreeMap<OsString, u64> {
    logs.iter()
        .filter_map(|(_, log)| Some((log.path().file_name()?.to_owned(), log.path().metadata().ok()?.len())))
        .collect()
}

impl ProcessExecutor<'_> {
    /// Opens the logs of a node at their present ends, so that lines from before a restart are not read again.
    pub(super) fn open_logs(&self, node: usize) -> Vec<(Option<usize>, SharedLog)> {
        let folder = self.setup.folder;
        let name = &self.setup.plan.nodes[node];
        let Some(real) = &self.launch_of(node).real else { return Vec::new() };

        // The node's place in the cluster fills in the placeholders in the description's log settings.
        let cluster =
            (Membership { names: &self.setup.plan.nodes, node, is_new: false }, self.conductor.nodes().members());
        let mut logs = real.log_readers(cluster, &folder.data(name), folder.stderr(name));
        for (_, log) in &mut logs {
            log.skip(self.disks.of(node));
        }
        logs.into_iter().map(|(daemon, log)| (daemon, SharedLog::new(log))).collect()
    }

    /// Reports what the network and the disks have seen, and lets another thread read the logs, unless one still is.
    pub(super) fn poll_logs(&mut self, readers: &mut JoinSet<()>) {
        self.read_network();
        let mut logs = Vec::new();
        for node in 0..self.node_handles.len() {
            self.read_other_records(node, Extent::Piece);
            logs.extend(self.node_handles[node].logs.iter().map(|(_, log)| (log.clone(), self.disks.shared(node))));
        }
        if readers.is_empty() {
            readers
                .spawn_blocking(move || logs.iter().for_each(|(log, disk)| log.read(Extent::Piece, disk.as_deref())));
        }
    }

    /// Reports the lines that the other thread has read.
    pub(super) fn report_polled_logs(&mut self) {
        for node in 0..self.node_handles.len() {
            for log_index in 0..self.node_handles[node].logs.len() {
                self.report_log_events(node, log_index);
            }
        }
    }

    /// Reports everything that is polled: packets, remote calls, and the logs of all nodes.
    pub(super) fn read_all_logs(&mut self, extent: Extent) {
        self.read_network();
        for node in 0..self.node_handles.len() {
            self.read_logs(node, extent);
        }
    }

    fn read_network(&mut self) {
        self.read_traffic();
        self.read_connections();
        self.read_remote_calls();
    }

    /// Reports a node's new log lines, and its other records.
    pub(super) fn read_logs(&mut self, node: usize, extent: Extent) {
        self.read_other_records(node, extent);
        for log_index in 0..self.node_handles[node].logs.len() {
            self.read_log(node, log_index, extent);
        }
    }

    /// Reports a node's disk calls and Antithesis assertions, until the run is over.
    fn read_other_records(&mut self, node: usize, extent: Extent) {
        if !self.log_collector.is_run_over {
            self.read_disk_calls(node);
            self.read_sdk(node, extent);
        }
    }

    /// Reports the new lines of one of a node's logs.
    pub(super) fn read_log(&mut self, node: usize, log_index: usize, extent: Extent) {
        self.node_handles[node].logs[log_index].1.read(extent, self.disks.of(node));
        self.report_log_events(node, log_index);
    }

    fn report_log_events(&mut self, node: usize, log_index: usize) {
        let (daemon, log) = &self.node_handles[node].logs[log_index];
        let daemon = *daemon;
        for log_event in log.take_events() {
            // These statistics explain to the user why a pattern never matched.
            if let (LogEvent::Line { line, .. }, Some(daemon)) = (&log_event, daemon) {
                self.match_stats_of(daemon).take_line(Some(node), line);
            }

            match log_event {
                // The line matches one of a daemon's `texts`: the patterns for events such as a delivery.
                LogEvent::LineMatch(matched) => {
                    self.record_match(node, daemon.expect("only daemons have texts"), log_index, *matched)
                }
                LogEvent::Gap => self.record_missing_lines(node, daemon),
                LogEvent::Utf16 => {
                    let path = self.node_handles[node].logs[log_index].1.path();
                    self.log_in_utf16.get_or_insert_with(|| path.to_owned());
                }
                // Once the run is over, the conductor takes no more inputs.
                _ if self.log_collector.is_run_over => {}
                LogEvent::Event(event) => {
                    let indication = Indication::Other("event".to_owned(), serde_json::json!({ "name": event }));
                    self.report(Input::Output { node, output: NodeOutput::Indication(indication) });
                }
                LogEvent::Line { line, template } => {
                    self.report_unless_short_timeouts(Input::LogLine { node, line, template })
                }
                // A forbidden line, or one that looks like a crash, is ignored during a kill, because a process may
                // have seen another one die first.
                LogEvent::ForbiddenMatch(_) | LogEvent::Error(_) if self.node_handles[node].is_dying => {}
                LogEvent::Error(error) => self.report(Input::LoggedError { node, error }),
                LogEvent::ForbiddenMatch(hit) => {
                    // An error of its disk may be the cause.
                    self.report_disk_notices();
                    self.report(Input::ForbiddenLine { node, hit });
                }
            }
        }
    }

    /// Reads what a node has logged before a fault kills it. A node that logs deliveries is stopped first, to count its
    /// busy threads: each may hold a message that it has not logged yet.
    pub(super) fn read_last_lines(&mut self, node: usize) {
        let handle = &self.node_handles[node];
        if let Some(process) = &handle.process
            && !handle.is_dying
            && self.logs_deliveries(node)
            && let Some(family) = Family::of(process.pid)
        {
            let busy_threads = family.stop_descendants(process.pid).busy_threads;
            self.node_handles[node].note_busy_threads(busy_threads);
        }
        self.read_logs(node, Extent::Lines);
        self.node_handles[node].is_dying = true;
    }

    /// Gives the conductor the latest error of each node that is not ready.
    pub(super) fn report_latest_errors(&mut self) {
        for node in self.conductor.unready_nodes() {
            let error = self.latest_error(node);
            self.report(Input::LastError { node, error });
        }
    }

    /// The latest error in a node's logs. For a daemon that has ended and for the adapter, the last line will do.
    fn latest_error(&self, node: usize) -> Option<String> {
        let handle = &self.node_handles[node];
        let Some((daemon, _)) = &handle.ended_daemon else {
            return handle
                .logs
                .iter()
                .find_map(|(daemon, log)| self.error_since_start(node, log.path(), daemon.is_none()));
        };

        let name = &self.setup.plan.nodes[node];
        let log = self.setup.folder.stderr(name).with_file_name(format!("{name}.{daemon}.log"));
        self.error_since_start(node, &log, true)
    }

    /// The last error in a log since the node's latest start. An older one would not explain why this start failed.
    /// With `or_last_line`, a log without an error yields its last line.
    fn error_since_start(&self, node: usize, log: &Path, or_last_line: bool) -> Option<String> {
        let start = self.node_handles[node].node_log_offsets.get(log.file_name()?).copied().unwrap_or(0);
        last_error(log, start, or_last_line)
    }
}
