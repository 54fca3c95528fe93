//! Carries out the demand at the end of a run: publishes fresh messages, and finds out what the logs still lack.
//!
//! Only the judge knows which deliveries are owed, and which a kill excuses. So the executor runs the judge on a
//! preview of the history, as it would be if the run ended now.
//!
//! The conductor's commands call `send_probes` once, and then `report_owed` repeatedly. Both work on the events in
//! `log_collector`.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::check::check;
use temblor_checkers::logs::Owed;
use temblor_checkers::options::Options;
use temblor_checkers::status::ProcessStatus;

use super::ProcessExecutor;
use crate::host::text::clipped;
use crate::run::inputs::Input;
use crate::store::event_logs::{EventLogs, SendStage};
use crate::systems::daemons::{Extent, Membership, Process};
use crate::testbed::machines::control::{CommandId, Request};

/// The most events of a preview. More would hold the run up for too long, so its demand then takes its whole time.
const PREVIEW_EVENTS_MAX: usize = 500_000;
/// The most groups that a probe command publishes to.
const PROBED_GROUPS_MAX: usize = 16;
/// The id of the first probe. Any program can parse the ids: they are digits, and fit a signed 32-bit number.
const FIRST_PROBE_ID: u32 = 2_100_000_001;

/// The probe commands of a run.
#[derive(Default)]
pub(super) struct Probes {
    /// The number of probe commands so far.
    count: u32,
    /// The group of each probe command that is still running, by the id of its message.
    running: BTreeMap<u32, Option<String>>,
    /// A note on the first probe command that failed.
    pub failure: Option<String>,
}

impl ProcessExecutor<'_> {
    /// Runs the probe command of each daemon on the first of these nodes that has it, once for each recent group.
    pub(super) fn send_probes(&mut self, nodes: &[usize]) {
        let Some(events) = &self.log_collector.events else { return };
        let recent = events.recent_groups().into_iter().take(PROBED_GROUPS_MAX);
        let mut groups = Vec::from_iter(recent.map(|group| Some(group.to_owned())));
        if groups.is_empty() {
            groups.push(None);
        }

        let mut probed_daemons = BTreeSet::new();
        for &node in nodes {
            let daemons = self.logging_daemons(node).into_iter();
            let daemons =
                daemons.filter(|daemon| !daemon.process.probe.is_empty() && probed_daemons.insert(daemon.position));
            for daemon in Vec::from_iter(daemons.map(|daemon| daemon.process.clone())) {
                for group in &groups {
                    self.send_probe(node, &daemon, group.as_deref());
                }
            }
        }
    }

    /// Runs a daemon's `probe` command, which publishes one message with a fresh id.
    fn send_probe(&mut self, node: usize, daemon: &Process, group: Option<&str>) {
        let id = FIRST_PROBE_ID + self.log_collector.probes.count;
        self.log_collector.probes.count += 1;
        self.log_collector.probes.running.insert(id, group.map(str::to_owned));
        self.record_probe(node, id, group, SendStage::Probe);

        let plan = self.setup.plan;
        let real = self.launch_of(node).real.as_ref().expect("only real systems have daemons");
        let cluster = (Membership { names: &plan.nodes, node, is_new: false }, self.conductor.nodes().members());
        let data = self.setup.folder.data(&plan.nodes[node]);
        match real.probe_command(daemon, (&id.to_string(), group), cluster, &data) {
            Ok(program) => {
                if !self.node_handles[node].request(&Request::Run { job: CommandId::Probe(id), program }) {
                    self.probe_ended(node, id, None, "the machine does not take requests");
                }
            }
            Err(error) => self.probe_ended(node, id, None, &error.to_string()),
        }
    }

    /// Records the outcome of a probe command. Without a status, it never started.
    pub(super) fn probe_ended(&mut self, node: usize, id: u32, status: Option<&str>, output: &str) {
        let Some(group) = self.log_collector.probes.running.remove(&id) else { return };
        if status.is_some_and(|status| ProcessStatus::parse(status).is_success()) {
            return self.record_probe(node, id, group.as_deref(), SendStage::Acknowledged);
        }

        let name = &self.setup.plan.nodes[node];
        let status = status.unwrap_or("not started");
        let note = format!("the `probe` command failed on {name} ({status}): {:?}", clipped(output.trim(), 200));
        self.log_collector.probes.failure.get_or_insert(note);
    }

    /// Adds the sending of a probe, or its acknowledgement, to the events from the logs.
    fn record_probe(&mut self, node: usize, id: u32, group: Option<&str>, step: SendStage) {
        let at = self.arrival_now();
        if let Some(events) = &mut self.log_collector.events {
            events.push_probe(node, at, (&id.to_string(), group), step);
        }
    }

    /// Reports to the conductor what the demand still waits for.
    pub(super) fn report_owed(&mut self) {
        self.read_all_logs(Extent::Piece);

        // While a probe command is still running, a preview that lacks no delivery proves nothing.
        let owed =
            self.judge_preview().filter(|owed| owed.lacks_delivery || self.log_collector.probes.running.is_empty());
        self.report(Input::Owed(owed));
    }

    /// Judges the history so far, and returns what is still owed; `None` if there is no preview. A failure to write or
    /// read the history is reported when the run ends.
    fn judge_preview(&mut self) -> Option<Owed> {
        if self.log_collector.events.as_ref()?.count() > PREVIEW_EVENTS_MAX || !self.conductor.flush() {
            return None;
        }
        let history = self.setup.folder.file("history.jsonl");
        let preview = self.events_so_far()?.into_preview(&history, self.setup.header, self.clock.now_ns()).ok()?;
        check(|| Ok(preview.as_slice()), &Options::default()).ok()?.owed
    }

    /// A copy of the events, in which the logs of the running nodes end now.
    fn events_so_far(&self) -> Option<EventLogs> {
        let mut events = self.log_collector.copy_events()?;
        self.add_flushing(&mut events);
        for (node, handle) in self.node_handles.iter().enumerate() {
            if handle.process.is_some() && !self.logging_daemons(node).is_empty() {
                events.end(node, self.arrival_now(), self.ending_so_far(node));
            }
        }
        Some(events)
    }
}
