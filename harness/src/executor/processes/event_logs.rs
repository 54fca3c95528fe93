//! Collects the events in the daemons' logs during a run, and stops the daemons in the end, so that they write the rest.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::Machine;
use super::events::ControllerEvent;
use crate::run::node_output::{Indication, NodeOutput};
use crate::run::order::Event;
use crate::store::event_logs::texts::{Fact, Key};
use crate::store::event_logs::{Arrival, Ending, EventLogs};
use crate::systems::daemons::Extent;
use crate::testbed::machines::control::{Request, Response};

/// A machine gives its daemons 10 s after SIGTERM, and then responds.
const STOP_LIMIT: Duration = Duration::from_secs(12);

/// What the logs of a run have shown.
#[derive(Default)]
pub(super) struct Collected {
    /// Absent if there are only claims to lead, which the conductor records at once.
    events: Option<EventLogs>,
    /// The keys whose texts have matched on some node, by the position of their daemon; and those that came flushed.
    matched: BTreeSet<(usize, Key)>,
    flushed: BTreeSet<(usize, Key)>,
    /// Whether the run is over, so that the conductor records nothing more.
    pub is_stopping: bool,
}

impl Collected {
    pub fn new(events: Option<EventLogs>) -> Self {
        Self { events, ..Self::default() }
    }

    /// Adds the events to the finished history. Returns its number of ops, if that has changed.
    pub fn merge(self, setup: &super::Setup<'_>) -> io::Result<Option<usize>> {
        self.events.map(|events| events.merge_into(&setup.folder.file("history.jsonl"), setup.header)).transpose()
    }
}

impl Machine<'_> {
    fn arrival(&self) -> Arrival {
        let ops = u32::try_from(self.conductor.ops()).ok().filter(|_| !self.collected.is_stopping);
        Arrival { ops: ops.unwrap_or(Arrival::AFTER_STOP), line: 0, ns: self.clock.now_ns() }
    }

    /// Takes a line that matches a text of this daemon.
    pub(super) fn take_fact(
        &mut self,
        node: usize,
        (daemon, stream): (usize, usize),
        mut fact: Fact,
        is_flushed: bool,
    ) {
        self.collected.matched.insert((daemon, fact.key));
        self.collected.flushed.extend(is_flushed.then_some((daemon, fact.key)));
        if fact.key == Key::Leader && !self.collected.is_stopping {
            let indication = match fact.number.filter(|_| fact.group.is_none()) {
                Some(term) => Indication::Leader(term),
                None => Indication::Other("leader".to_owned(), fact.claim()),
            };
            self.notify(Event::Said { node, said: NodeOutput::Indication(indication) });
        }
        if !fact.key.is_of_messages() {
            fact.group = self.conductor.claim_of(node, fact.claim())["group"].as_str().map(str::to_owned);
        }
        let at = self.arrival();
        if let Some(events) = &mut self.collected.events {
            events.push(node, stream as u8, at, fact);
        }
    }

    /// The daemons of a node that have texts, with their positions and whether they log deliveries.
    fn logging_daemons(&self, node: usize) -> Vec<(usize, &str, bool)> {
        let all = self.launch_of(node).real.iter().flat_map(|real| real.description.process.iter().enumerate());
        let own = all.filter(|(at, of)| {
            !of.texts().is_empty() && self.node_handles[node].logs.iter().any(|(its, _)| *its == Some(*at))
        });
        own.map(|(at, of)| (at, &*of.name, of.texts().iter().any(|(key, _)| *key == Key::Deliver))).collect()
    }

    /// The programs of a node start; or with an ending, they have ended.
    pub(super) fn mark_logs(&mut self, node: usize, ending: Option<Ending>) {
        let (at, has_texts) = (self.arrival(), !self.logging_daemons(node).is_empty());
        match (self.collected.events.as_mut().filter(|_| has_texts), ending) {
            (Some(events), Some(ending)) => events.end(node, at, ending),
            (Some(events), None) => events.begin(node, at),
            (None, _) => {}
        }
    }

    /// Lines may be missing here, and more will follow.
    pub(super) fn cut_logs(&mut self, node: usize) {
        self.mark_logs(node, Some(Ending::Killed));
        self.mark_logs(node, None);
    }

    /// A daemon that was killed alone is about to start again.
    pub(super) fn restart_log(&mut self, node: usize, name: &str) {
        let Some(&(daemon, ..)) = self.logging_daemons(node).iter().find(|(_, its, _)| *its == name) else { return };
        self.read_logs(node, Extent::Lines);
        let own = self.node_handles[node].logs.iter_mut().filter(|(its, _)| *its == Some(daemon));
        own.for_each(|(_, log)| log.skip(self.disks.of(node)));
        self.cut_logs(node);
    }

    /// Reads the rest of the logs of a node whose programs have ended.
    pub(super) fn finish_logs(&mut self, node: usize) {
        let Collected { flushed, is_stopping, .. } = &self.collected;
        let ending = |(daemon, name, delivers): (usize, &str, bool)| match is_stopping {
            _ if self.node_handles[node].finished.contains(name) => Ending::Complete,
            true if flushed
                .iter()
                .any(|(its, key)| *its == daemon && (*key == Key::Deliver || !delivers && *key != Key::Identity)) =>
            {
                Ending::Flushed
            }
            true => Ending::Unflushed,
            false => Ending::Killed,
        };
        let ending = self.logging_daemons(node).into_iter().map(ending).max().unwrap_or(Ending::Killed);
        self.read_logs(node, if ending == Ending::Complete { Extent::Finished } else { Extent::All });
        self.mark_logs(node, Some(ending));
    }

    /// Sends all daemons with texts SIGTERM, waits for them, and reads what they have written.
    pub(super) async fn stop_programs(&mut self) {
        if self.collected.events.is_none() {
            return;
        }
        self.collected.is_stopping = true;
        let is_running =
            |node: &usize| self.node_handles[*node].life.is_some() && !self.logging_daemons(*node).is_empty();
        let running = Vec::from_iter((0..self.node_handles.len()).filter(is_running));
        let stop = |node: &usize| {
            self.node_handles[*node].life.as_ref().is_some_and(|life| life.request(&Request::Terminate { fault: 0 }))
        };
        let mut awaited =
            BTreeSet::from_iter(running.iter().copied().filter(|_| !self.conductor.is_aborted()).filter(stop));
        let (deadline, heeded) = (tokio::time::Instant::now() + STOP_LIMIT, self.setup.interrupts.count());
        while !awaited.is_empty() {
            let event = tokio::select! {
                event = tokio::time::timeout_at(deadline, self.events.recv()) => event.ok().flatten(),
                () = self.setup.interrupts.beyond(heeded) => None,
            };
            match event {
                Some(ControllerEvent::Responded { node, response }) => {
                    self.node_handles[node].note_finished(&response);
                    awaited.retain(|its| *its != node || !matches!(response, Response::Terminated { .. }));
                }
                Some(ControllerEvent::Exited { node, .. }) => {
                    self.node_handles[node].life = None;
                    awaited.remove(&node);
                }
                Some(_) => {}
                None => break,
            }
        }
        running.into_iter().for_each(|node| self.finish_logs(node));
    }

    /// Notes about the texts that no log has shown.
    pub(super) fn unmatched_texts(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (at, daemon) in self.setup.launch.real.iter().flat_map(|real| real.description.process.iter().enumerate()) {
            for key in Key::ALL.into_iter().filter(|key| !self.collected.matched.contains(&(at, *key))) {
                let texts =
                    Vec::from_iter(daemon.texts().into_iter().filter(|(its, _)| *its == key).map(|(_, text)| text));
                let logs = if self.collected.events.is_some() {
                    ".*log, and check that the program flushes its lines"
                } else {
                    ".log"
                };
                let note = || {
                    format!(
                        "no log line matched `{}` = {texts:?}; compare it with nodes/*.{}{logs}",
                        key.name(),
                        daemon.name
                    )
                };
                notes.extend((!texts.is_empty()).then(note));
            }
        }
        notes
    }
}
