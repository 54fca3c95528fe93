//! Collects the events in the daemons' logs during a run, and stops the daemons in the end, so that they write the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use serde_json::json;
use temblor_checkers::applied::INSTALLED;

use super::ProcessExecutor;
use super::events::ControllerEvent;
use crate::run::node_output::{Indication, NodeOutput};
use crate::run::order::Event;
use crate::store::event_logs::matches::Matches;
use crate::store::event_logs::quotes::Quotes;
use crate::store::event_logs::texts::{Fact, Key};
use crate::store::event_logs::{Arrival, Ending, EventLogs, Intact};
use crate::systems::daemons::{Extent, Match};
use crate::testbed::machines::control::{Request, Response};

/// A machine gives its daemons 10 s after SIGTERM, and then responds.
const STOP_LIMIT: Duration = Duration::from_secs(12);

/// What the logs of a run have shown.
#[derive(Default)]
pub(super) struct Collected {
    /// Absent if there are only claims to lead, which the conductor records at once.
    events: Option<EventLogs>,
    /// By the position of their daemon.
    matches: BTreeMap<usize, Matches>,
    quotes: Quotes,
    /// The quotes of the claims to lead, by the index of their ops.
    recorded: BTreeMap<u64, u32>,
    /// By key: why a matching line was not used.
    unused: BTreeMap<Key, String>,
    /// The nodes and streams that have logged a start since temblor started their program.
    started: BTreeSet<(usize, usize)>,
    /// The highest index of a replicated log that each node has logged.
    indexes: BTreeMap<usize, u64>,
    /// The keys whose lines came flushed, with the position of their daemon.
    flushed: BTreeSet<(usize, Key)>,
    /// By fault: the daemon that it is killing alone.
    dying: BTreeMap<u32, String>,
    /// Whether the run is over, so that the conductor records nothing more.
    pub is_stopping: bool,
}

impl Collected {
    pub fn new(events: Option<EventLogs>) -> Self {
        Self { events, ..Self::default() }
    }

    /// Adds the events to the finished history. Returns its number of ops, if that has changed.
    pub fn merge(mut self, setup: &super::Setup<'_>) -> io::Result<Option<usize>> {
        let nodes = setup.folder.file("nodes");
        let Some(mut events) = self.events else {
            return self.quotes.save(&nodes, self.recorded.into_iter()).map(|()| None);
        };
        self.unused.into_iter().for_each(|(key, why)| events.skip(key, why));
        self.quotes.flush()?;
        let quotes =
            events.merge_into(&setup.folder.file("history.jsonl"), setup.header, &self.recorded, &self.quotes)?;
        self.quotes.save(&nodes, (0..).zip(quotes.iter().copied()))?;
        Ok(Some(quotes.len()))
    }
}

impl ProcessExecutor<'_> {
    fn arrival(&self) -> Arrival {
        let ops = u32::try_from(self.conductor.ops()).ok().filter(|_| !self.collected.is_stopping);
        Arrival { ops: ops.unwrap_or(Arrival::AFTER_STOP), quote: 0, ns: self.clock.now_ns() }
    }

    pub(super) fn matches_of(&mut self, daemon: usize) -> &mut Matches {
        let real = self.setup.launch.real.as_ref().expect("only real systems have daemons");
        self.collected.matches.entry(daemon).or_insert_with(|| Matches::new(&real.description.process[daemon].texts()))
    }

    /// Takes a line that matches a pattern of this daemon.
    pub(super) fn take_match(&mut self, node: usize, daemon: usize, stream: usize, found: Match) {
        let Match { mut fact, line, text, is_flushed } = found;
        self.matches_of(daemon).count(node, fact.pattern);
        if fact.key.is_of_messages() {
            self.matches_of(daemon).take_line(Some(node), &text);
        }
        self.collected.flushed.extend(is_flushed.then_some((daemon, fact.key)));
        let path = self.node_handles[node].logs[stream].1.path().to_string_lossy().into_owned();
        let file = path.rfind("/nodes/").map_or(&*path, |at| &path[at + 1..]);
        let is_full = self.collected.events.as_ref().is_some_and(EventLogs::is_full);
        // A quote is not worth a failed run.
        let quote = if is_full { 0 } else { self.collected.quotes.add(file, line, &text).unwrap_or(0) };
        self.collected.quotes.link_term(quote, node, &fact);
        // A claim without a readable term still shows who leads.
        if !self.collected.is_stopping && (fact.flaw.is_none() || fact.number.is_none()) {
            self.tell_conductor(node, &fact, quote);
        }
        if let Some(flaw) = &fact.flaw {
            self.collected
                .unused
                .entry(fact.key)
                .or_insert_with(|| format!("{file}:{line} matches `{}`, but {flaw}", fact.key.name()));
            return;
        }
        if fact.key == Key::Start {
            // The first is of the start that temblor made. Something else has restarted the program for any other.
            if self.collected.started.insert((node, stream)) {
                return;
            }
            self.cut_logs(node, daemon);
            self.collected.started.insert((node, stream));
        }
        if matches!(fact.key, Key::Leader | Key::Vote | Key::Follows | Key::StepsDown) {
            fact.group = self.conductor.claim_of(node, fact.claim())["group"].as_str().map(str::to_owned);
        }
        let at = Arrival { quote, ..self.arrival() };
        if let Some(events) = &mut self.collected.events {
            events.push(node, stream as u8, at, fact);
        }
    }

    /// Passes on what faults can be aimed at: a claim to lead, or a snapshot that brings its node forward.
    fn tell_conductor(&mut self, node: usize, fact: &Fact, quote: u32) {
        let mut is_ahead = false;
        if let Some(index) = fact.index {
            let highest = self.collected.indexes.entry(node).or_default();
            is_ahead = index > *highest;
            *highest = index.max(*highest);
        }
        let indication = match (fact.key, fact.number) {
            (Key::Leader, Some(term)) if fact.group.is_none() => Indication::Leader(term),
            (Key::Leader, _) => Indication::Other("leader".to_owned(), fact.claim()),
            (Key::Installed, _) if is_ahead => Indication::Other("event".to_owned(), json!({ "name": INSTALLED })),
            _ => return,
        };
        self.collected.recorded.insert(self.conductor.ops(), quote);
        self.notify(Event::Said { node, said: NodeOutput::Indication(indication) });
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
        self.collected.started.retain(|(its, _)| *its != node);
        let (at, has_texts) = (self.arrival(), !self.logging_daemons(node).is_empty());
        match (self.collected.events.as_mut().filter(|_| has_texts), ending) {
            (Some(events), Some(ending)) => events.end(node, at, ending),
            (Some(events), None) => events.begin(node, at),
            (None, _) => {}
        }
    }

    /// Lines of this daemon may be missing here, and more will follow.
    pub(super) fn cut_logs(&mut self, node: usize, daemon: usize) {
        let daemons = Vec::from_iter(self.logging_daemons(node).into_iter().map(|(at, ..)| at));
        if !daemons.contains(&daemon) {
            return;
        }

        let logs = &self.node_handles[node].logs;
        self.collected.started.retain(|(its, stream)| *its != node || logs[*stream].0 != Some(daemon));

        let [broadcasts, deliveries] = [Key::Broadcast, Key::Deliver].map(|key| {
            !self.has_pattern(node, daemon, key) && daemons.iter().any(|at| self.has_pattern(node, *at, key))
        });
        let at = self.arrival();
        if let Some(events) = &mut self.collected.events {
            events.cut(node, at, Intact { broadcasts, deliveries });
        }
    }

    fn has_pattern(&self, node: usize, daemon: usize, key: Key) -> bool {
        let real = self.launch_of(node).real.as_ref().expect("only real systems have daemons");
        real.description.process[daemon].texts().iter().any(|(its, _)| *its == key)
    }

    /// A fault is about to kill one daemon.
    pub(super) fn expect_kill(&mut self, fault: u32, name: &str) {
        self.collected.dying.insert(fault, name.to_owned());
    }

    /// Cuts the log of the daemon that this fault has killed, if any. A cut at its restart would excuse all that it missed meanwhile.
    pub(super) fn confirm_kill(&mut self, node: usize, fault: u32) {
        if let Some(name) = self.collected.dying.remove(&fault) {
            self.restart_log(node, &name);
        }
    }

    /// A daemon has ended alone, and its next lines are of a new life.
    pub(super) fn restart_log(&mut self, node: usize, name: &str) {
        let Some(&(daemon, ..)) = self.logging_daemons(node).iter().find(|(_, its, _)| *its == name) else { return };
        self.read_logs(node, Extent::Lines);
        let own = self.node_handles[node].logs.iter_mut().filter(|(its, _)| *its == Some(daemon));
        own.for_each(|(_, log)| log.skip(self.disks.of(node)));
        self.cut_logs(node, daemon);
    }

    /// Reads the rest of the logs of a node whose programs have ended.
    pub(super) fn finish_logs(&mut self, node: usize) {
        let mut ending = None;
        let mut are_flushed = true;
        for (daemon, name, delivers) in self.logging_daemons(node) {
            let mut flushed_keys = self.collected.flushed.iter().filter(|(its, _)| *its == daemon).map(|(_, key)| *key);
            let is_flushed = flushed_keys.any(|key| key == Key::Deliver || !delivers && key != Key::Identity);
            are_flushed &= is_flushed;

            ending = ending.max(Some(match self.collected.is_stopping {
                _ if self.node_handles[node].finished.contains(name) => Ending::Complete,
                true if is_flushed => Ending::Flushed,
                true => Ending::Unflushed,
                false => Ending::Killed,
            }));
        }

        if self.collected.is_stopping
            && !are_flushed
            && let Some(events) = &mut self.collected.events
        {
            events.note_buffering();
        }

        let ending = ending.unwrap_or(Ending::Killed);
        self.read_logs(node, if ending == Ending::Complete { Extent::Finished } else { Extent::All });

        // Even a program that exits cleanly may do so between a send and its line.
        let is_interrupted = self.collected.is_stopping && are_flushed;
        self.mark_logs(node, Some(if is_interrupted { ending.max(Ending::Flushed) } else { ending }));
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

    /// Notes about what was read from the logs, and about the patterns that no line has matched.
    pub(super) fn notes_on_logs(&mut self) -> Vec<String> {
        let mut notes: Vec<String> = self.collected.unused.values().cloned().collect();
        let has_events = self.collected.events.is_some();
        let setup = self.setup;
        for (at, daemon) in setup.launch.real.iter().flat_map(|real| real.description.process.iter().enumerate()) {
            let files = format!("{}.{}", daemon.name, if has_events { "*log" } else { "log" });
            for (node, name) in setup.plan.nodes.iter().enumerate() {
                if has_events && self.logging_daemons(node).iter().any(|(its, ..)| *its == at) {
                    notes.push(format!("{name}: nodes/{name}.{files}, {}", self.matches_of(at).of_node(node)));
                }
            }
            let advice = if has_events { ", and check that the program flushes its lines" } else { "" };
            let matches = self.matches_of(at);
            for (key, hint) in matches.unmatched() {
                // A description may have a pattern for each version of its program.
                if has_events || !matches.has(key) {
                    notes.push(format!("{hint}; compare it with nodes/*.{files}{advice}"));
                }
            }
        }
        notes
    }
}
