//! Collects events from the logs of a real system's daemons, and merges them into the history after the run.
//!
//! The description gives each daemon patterns. A pattern's [`PatternKey`] is the event that it stands for, such as a
//! delivery or a claim to lead, and a [`LineMatch`] is a parsed matching line. The line itself is kept in [`Quotes`],
//! for reports.
//!
//! A killed program loses its buffered lines. So this file also records the gaps where lines may be missing, and how
//! each log ended. The checker then does not mistake a lost line for a lost message.
//!
//! The executor calls `record_log_boundary` when a node starts, and `finish_logs` when it exits. `logs.rs` calls
//! `record_match` for each matching line. Teardown calls `stop_programs`, `notes::notes_on_logs` and `merge`. All of
//! them work on the executor's `log_collector`.

pub(super) mod notes;
mod stop;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::json;
use temblor_checkers::applied::INSTALLED;
use temblor_checkers::logs::Flushing;

use super::ProcessExecutor;
use super::demand::Probes;
use crate::run::inputs::Input;
use crate::run::node_output::{Indication, NodeOutput};
use crate::store::event_logs::flushes::{Batch, Flushes};
use crate::store::event_logs::matches::Matches;
use crate::store::event_logs::quotes::Quotes;
use crate::store::event_logs::texts::{LineMatch, PatternKey};
use crate::store::event_logs::{Arrival, Ending, EventLogs, Intact};
use crate::systems::daemons::{Extent, MatchedLine, Process};

/// Collects the events in the logs of a run.
#[derive(Default)]
pub(super) struct LogCollector {
    /// The events to merge after the run. `None` if there are only claims to lead, which enter the history at once.
    pub events: Option<EventLogs>,
    /// How often each pattern has matched, by the daemon's position in the description.
    match_stats: BTreeMap<usize, Matches>,
    /// The text of each matching line, which reports quote.
    quotes: Quotes,
    /// The number of the quoted log line for each event that is already in the history, by the index of its op.
    quote_by_op: BTreeMap<u64, u32>,
    /// For each kind of event: why the first of its matching lines was skipped, such as a field that can't be parsed.
    skip_reasons: BTreeMap<PatternKey, String>,
    /// The logs, as `(node, log index)`, that have shown a start line since temblor started their program.
    logs_with_start: BTreeSet<(usize, usize)>,
    /// The nodes that have subscribed or delivered, each with the kind of line.
    receiving: BTreeSet<(usize, PatternKey)>,
    /// The highest index of a replicated log that each node has logged.
    highest_indexes: BTreeMap<usize, u64>,
    /// For each daemon: whether its lines have arrived one by one or in batches.
    flushes: BTreeMap<usize, Flushes>,
    /// The messages that probe commands are publishing.
    pub probes: Probes,
    /// The name of the single daemon that a fault is killing, by fault id.
    daemons_being_killed: BTreeMap<u32, String>,
    pub are_senders_stopped: bool,
    /// Whether the run is over, so that the conductor records nothing more.
    pub is_run_over: bool,
}

/// A daemon that has patterns, and a log on the node in question.
pub(super) struct LoggingDaemon<'a> {
    /// The daemon's position in the description.
    pub position: usize,
    pub process: &'a Process,
}

impl LogCollector {
    pub(super) fn new(events: Option<EventLogs>) -> Self {
        Self { events, ..Self::default() }
    }

    /// What the lines of a daemon have shown about its buffering.
    fn flushes_of(&self, daemon: &LoggingDaemon<'_>) -> Flushes {
        self.flushes.get(&daemon.position).copied().unwrap_or_default()
    }

    /// Whether the log of a daemon has all lines that were not written at the very last moment.
    fn is_up_to_date(&self, daemon: &LoggingDaemon<'_>) -> bool {
        self.flushes_of(daemon).is_up_to_date(daemon.process.flushed)
    }

    /// The match statistics of the daemon at this position in the description.
    fn match_stats_of(&mut self, position: usize, daemon: &Process) -> &mut Matches {
        self.match_stats.entry(position).or_insert_with(|| Matches::new(&daemon.texts()))
    }

    /// The events so far, with the reasons why some lines were not used.
    pub(crate) fn copy_events(&self) -> Option<EventLogs> {
        let mut events = self.events.clone()?;
        for (key, why) in &self.skip_reasons {
            events.skip(*key, why.clone());
        }
        Some(events)
    }

    /// Adds the events to the finished history. Returns its number of ops, if that has changed.
    pub(super) fn merge(mut self, setup: &super::Setup<'_>) -> io::Result<Option<usize>> {
        let nodes = setup.folder.file("nodes");
        let Some(mut events) = self.events else {
            return self.quotes.save(&nodes, self.quote_by_op.into_iter()).map(|()| None);
        };
        for (key, why) in self.skip_reasons {
            events.skip(key, why);
        }
        self.quotes.flush()?;
        // `merge_into` rewrites the history, and returns one quote number for each of its ops.
        let quotes =
            events.merge_into(&setup.folder.file("history.jsonl"), setup.header, &self.quote_by_op, &self.quotes)?;
        self.quotes.save(&nodes, (0..).zip(quotes.iter().copied()))?;
        Ok(Some(quotes.len()))
    }
}

impl ProcessExecutor<'_> {
    /// The current time and position in the history, at which a line that is read now will be merged.
    pub(super) fn arrival_now(&self) -> Arrival {
        let ops = match u32::try_from(self.conductor.ops()) {
            Ok(ops) if !self.log_collector.is_run_over => ops,
            _ => Arrival::AFTER_STOP,
        };
        Arrival { ops, quote: 0, ns: self.clock.now_ns() }
    }

    /// The match statistics of the daemon at this position in the description.
    pub(super) fn match_stats_of(&mut self, daemon: usize) -> &mut Matches {
        let real = self.setup.launch.real.as_ref().expect("only real systems have daemons");
        self.log_collector.match_stats_of(daemon, &real.description.process[daemon])
    }

    /// Records a line that matches a pattern of this daemon.
    pub(super) fn record_match(&mut self, node: usize, daemon: usize, log_index: usize, matched: MatchedLine) {
        let MatchedLine { fact: mut line_match, line, text, batch } = matched;
        self.match_stats_of(daemon).count(node, line_match.pattern);
        // The statistics also look at the lines' texts. The caller passes those on, except for lines about messages.
        if line_match.key.is_of_messages() {
            self.match_stats_of(daemon).take_line(Some(node), &text);
        }
        if let Some(batch) = batch {
            self.record_batch(node, daemon, line_match.key, batch);
        }

        // Quote the line, with its path relative to the run folder.
        let path = self.node_handles[node].logs[log_index].1.path().to_string_lossy().into_owned();
        let file = path.rfind("/nodes/").map_or(&*path, |at| &path[at + 1..]);
        let is_full = self.log_collector.events.as_ref().is_some_and(EventLogs::is_full);
        // Quotes are numbered, and 0 means none. Failing to store one does not fail the run.
        let quote = if is_full { 0 } else { self.log_collector.quotes.add(file, line, &text).unwrap_or(0) };
        // If the event takes its election term from an earlier line, link the quote to that line's.
        self.log_collector.quotes.link_term(quote, node, &line_match);
        // A flaw is a field that can't be parsed. A flawed line can trigger a fault only if it has no term (`number`):
        // a claim whose term is unreadable still shows who leads.
        let can_trigger = line_match.flaw.is_none() || line_match.number.is_none() && !line_match.is_near_miss;
        if !self.log_collector.is_run_over && can_trigger {
            self.report_trigger(node, &line_match, quote);
        }
        if let Some(flaw) = &line_match.flaw {
            self.log_collector
                .skip_reasons
                .entry(line_match.key)
                .or_insert_with(|| format!("{file}:{line} matches `{}`, but {flaw}", line_match.key.name()));
            return;
        }

        if line_match.key == PatternKey::Start {
            // The first start line belongs to temblor's own start. Any other means that something restarted the
            // program.
            if self.log_collector.logs_with_start.insert((node, log_index)) {
                return;
            }
            self.record_log_cut(node, daemon, None);
            // `record_log_cut` has removed this entry, but the restarted program has already logged its start.
            self.log_collector.logs_with_start.insert((node, log_index));
        }
        // Each role holds its own elections, so the conductor adds the node's role to the election's group.
        if matches!(
            line_match.key,
            PatternKey::Leader | PatternKey::Vote | PatternKey::Follows | PatternKey::StepsDown | PatternKey::Works
        ) {
            line_match.group = self.conductor.claim_of(node, line_match.claim())["group"].as_str().map(str::to_owned);
        }
        let at = Arrival { quote, ..self.arrival_now() };
        if let Some(events) = &mut self.log_collector.events {
            events.push(node, log_index as u8, at, line_match);
        }
    }

    /// Counts how lines of a daemon have arrived. If it logs deliveries, only those matter. Otherwise any line does,
    /// except the one in which it gives its identity.
    fn record_batch(&mut self, node: usize, daemon: usize, key: PatternKey, batch: Batch) {
        if key == PatternKey::Identity
            || key != PatternKey::Deliver && self.has_pattern(node, daemon, PatternKey::Deliver)
        {
            return;
        }
        // A program that buffers its lines may flush them when it is asked to stop.
        let is_ending = self.log_collector.is_run_over || self.node_handles[node].is_terminating;
        self.log_collector.flushes.entry(daemon).or_default().add(if is_ending { Batch::AtExit } else { batch });
    }

    /// Reports at once the events that faults wait for: a node's first message, a claim to lead or its end, or a snapshot
    /// that advances its node.
    fn report_trigger(&mut self, node: usize, line_match: &LineMatch, quote: u32) {
        let is_receiving = matches!(line_match.key, PatternKey::Subscribed | PatternKey::Deliver);
        if is_receiving && self.log_collector.receiving.insert((node, line_match.key)) {
            self.report(Input::Receiving { node, has_delivered: line_match.key == PatternKey::Deliver });
        }

        let mut advances_node = false;
        if let Some(index) = line_match.index {
            let highest = self.log_collector.highest_indexes.entry(node).or_default();
            advances_node = index > *highest;
            *highest = index.max(*highest);
        }

        if self.log_collector.events.as_ref().is_some_and(|events| events.ends_claim(node, line_match)) {
            return self.report(Input::SteppedDown(node));
        }

        let indication = match (line_match.key, line_match.number) {
            (PatternKey::Leader, Some(term)) if line_match.group.is_none() => Indication::Leader(term),
            (PatternKey::Leader, _) => Indication::Other("leader".to_owned(), line_match.claim()),
            (PatternKey::Installed, _) if advances_node => {
                Indication::Other("event".to_owned(), json!({ "name": INSTALLED }))
            }
            _ => return,
        };
        self.log_collector.quote_by_op.insert(self.conductor.ops(), quote);
        self.report(Input::Output { node, output: NodeOutput::Indication(indication) });
    }

    /// The daemons of a node that have patterns.
    pub(super) fn logging_daemons(&self, node: usize) -> Vec<LoggingDaemon<'_>> {
        let Some(real) = &self.launch_of(node).real else { return Vec::new() };
        let logs = &self.node_handles[node].logs;

        let mut daemons = Vec::new();
        for (position, process) in real.description.process.iter().enumerate() {
            if !process.texts().is_empty() && logs.iter().any(|(writer, _)| *writer == Some(position)) {
                daemons.push(LoggingDaemon { position, process });
            }
        }
        daemons
    }

    /// For each node: the positions in the description of its daemons that have patterns.
    pub(super) fn logging_daemons_by_node(&self) -> Vec<Vec<usize>> {
        let positions = |node| self.logging_daemons(node).iter().map(|daemon| daemon.position).collect();
        (0..self.node_handles.len()).map(positions).collect()
    }

    /// Records that the logs of a node begin (`None`), or how they have ended.
    pub(super) fn record_log_boundary(&mut self, node: usize, ending: Option<Ending>) {
        self.log_collector.logs_with_start.retain(|(other, _)| *other != node);
        let at = self.arrival_now();
        if self.logging_daemons(node).is_empty() {
            return;
        }

        let Some(events) = &mut self.log_collector.events else { return };
        match ending {
            Some(ending) => events.end(node, at, ending),
            None => events.begin(node, at),
        }
    }

    /// Records that lines of a daemon may be missing here, although it went on.
    pub(super) fn record_missing_lines(&mut self, node: usize, daemon: Option<usize>) {
        let at = self.arrival_now();
        if self.logging_daemons(node).iter().any(|logging| Some(logging.position) == daemon)
            && let Some(events) = &mut self.log_collector.events
        {
            events.add_gap(node, at);
        }
    }

    /// Records that this daemon has ended, and may have lost its last lines. More will follow. `busy_threads` is `None`
    /// unless temblor saw it end.
    pub(super) fn record_log_cut(&mut self, node: usize, daemon: usize, busy_threads: Option<u64>) {
        let daemons = Vec::from_iter(self.logging_daemons(node).iter().map(|daemon| daemon.position));
        if !daemons.contains(&daemon) {
            return;
        }

        let logs = &self.node_handles[node].logs;
        self.log_collector
            .logs_with_start
            .retain(|(other, log_index)| *other != node || logs[*log_index].0 != Some(daemon));

        // A kind of event stays intact if only other daemons of the node log it.
        let [broadcasts, deliveries, claims] =
            [PatternKey::Broadcast, PatternKey::Deliver, PatternKey::Leader].map(|key| {
                !self.has_pattern(node, daemon, key) && daemons.iter().any(|at| self.has_pattern(node, *at, key))
            });
        let at = self.arrival_now();
        if let Some(events) = &mut self.log_collector.events {
            events.set_busy_threads(node, busy_threads);
            events.cut(node, at, Intact { broadcasts, deliveries, claims });
        }
    }

    fn has_pattern(&self, node: usize, daemon: usize, key: PatternKey) -> bool {
        let real = self.launch_of(node).real.as_ref().expect("only real systems have daemons");
        real.description.process[daemon].has_pattern(key)
    }

    /// Records that a fault is about to kill the daemon with this name.
    pub(super) fn expect_kill(&mut self, fault: u32, name: &str) {
        self.log_collector.daemons_being_killed.insert(fault, name.to_owned());
    }

    /// Records a gap in the log of the daemon that this fault has killed, if any. This can't wait for the restart: a
    /// gap there would excuse every message that the daemon missed while it was down.
    pub(super) fn confirm_kill(&mut self, node: usize, fault: u32) {
        if let Some(name) = self.log_collector.daemons_being_killed.remove(&fault) {
            let busy_threads = self.node_handles[node].busy_threads.take();
            self.end_daemon_log(node, &name, busy_threads);
        }
    }

    /// Reads the rest of the logs of a daemon that has ended while its node runs on, and records a gap. An incomplete
    /// last line is skipped.
    pub(super) fn end_daemon_log(&mut self, node: usize, name: &str, busy_threads: Option<u64>) {
        let daemons = self.logging_daemons(node);
        let Some(daemon) = daemons.iter().find(|daemon| daemon.process.name == name).map(|daemon| daemon.position)
        else {
            return;
        };

        self.read_logs(node, Extent::Lines);
        self.read_other_logs(node);
        for (writer, log) in &self.node_handles[node].logs {
            if *writer == Some(daemon) {
                // Move to the end of the file, which may be on the node's served disk.
                log.skip(self.disks.of(node));
            }
        }
        self.record_log_cut(node, daemon, busy_threads);
    }

    /// Reads what the other nodes have logged before a gap in this one's log. A send that is read later came after the
    /// kill.
    fn read_other_logs(&mut self, node: usize) {
        if self.log_collector.is_run_over || !self.logs_deliveries(node) {
            return;
        }
        for other in (0..self.node_handles.len()).filter(|other| *other != node) {
            self.read_logs(other, Extent::Piece);
        }
    }

    /// Whether the deliveries of a node come from its logs.
    pub(super) fn logs_deliveries(&self, node: usize) -> bool {
        self.logging_daemons(node).iter().any(|daemon| daemon.process.has_pattern(PatternKey::Deliver))
    }

    /// How many threads may have held a message that they had not logged, when a node ended.
    fn busy_threads_at_exit(&self, node: usize) -> Option<u64> {
        let handle = &self.node_handles[node];
        let daemons = self.logging_daemons(node);
        let mut receivers = daemons.iter().filter(|daemon| daemon.process.has_pattern(PatternKey::Deliver));
        let has_ended_by_itself = |daemon: &LoggingDaemon<'_>| {
            handle.ended_daemon.as_ref().is_some_and(|(name, _)| *name == daemon.process.name)
        };

        if handle.busy_threads.is_some() {
            handle.busy_threads
        } else if daemons.iter().any(|daemon| daemon.process.has_log_file()) && handle.ended_daemon.is_none() {
            // A power failure that the disk has triggered may take lines that were written, but not read yet.
            None
        } else if receivers.all(has_ended_by_itself) {
            Some(0)
        } else {
            // Nobody saw the kill, as when a write has triggered it. The thread that wrote was busy.
            Some(1)
        }
    }

    /// Adds to `events` when the programs of each node flush their lines.
    pub(super) fn add_flushing(&self, events: &mut EventLogs) {
        for node in 0..self.node_handles.len() {
            let mut daemons = self.logging_daemons(node);
            // A sidecar that logs something else says nothing about the lines of messages.
            let logs_messages =
                |daemon: &LoggingDaemon<'_>| daemon.process.texts().iter().any(|(key, _)| key.is_of_messages());
            if daemons.iter().any(logs_messages) {
                daemons.retain(logs_messages);
            }

            let each =
                daemons.iter().map(|daemon| self.log_collector.flushes_of(daemon).flushing(daemon.process.flushed));
            let Some(flushing) = each.max() else { continue };
            events.set_flushing(node, flushing);

            // A delay holds for the node only if each of its daemons has a bound.
            let delays_us = daemons.iter().map(|daemon| {
                let flushes = self.log_collector.flushes_of(daemon);
                let is_prompt = flushes.flushing(daemon.process.flushed) == Flushing::Declared;
                if is_prompt { Some(0) } else { flushes.delay_us(daemon.process.flushed) }
            });
            let delay_us = delays_us.collect::<Option<Vec<u64>>>().and_then(|all| all.into_iter().max());
            let acknowledges_first = daemons.iter().filter_map(|daemon| daemon.process.acknowledges_first).max();
            events.set_excuses(node, delay_us.filter(|us| *us > 0), acknowledges_first);
        }
    }

    /// How the logs of a running node would end if it got SIGTERM now, and logged nothing more.
    pub(super) fn ending_so_far(&self, node: usize) -> Ending {
        let is_up_to_date = self.logging_daemons(node).iter().all(|daemon| self.log_collector.is_up_to_date(daemon));
        if is_up_to_date { Ending::Flushed } else { Ending::Unflushed }
    }

    /// Reads the rest of the logs of a node whose programs have ended.
    pub(super) fn finish_logs(&mut self, node: usize) {
        // The node's ending is the worst of its daemons': `Complete < Flushed < Unflushed < Killed`.
        let mut ending = None;
        let mut are_all_flushed = true;
        for daemon in self.logging_daemons(node) {
            let is_flushed = self.log_collector.is_up_to_date(&daemon);
            are_all_flushed &= is_flushed;

            let has_exited_cleanly = self.node_handles[node].cleanly_exited.contains(&daemon.process.name);
            let daemon_ending = if has_exited_cleanly {
                Ending::Complete
            } else if !self.log_collector.is_run_over {
                Ending::Killed
            } else if is_flushed {
                Ending::Flushed
            } else {
                Ending::Unflushed
            };
            ending = ending.max(Some(daemon_ending));
        }

        // Warn the checker that a daemon may have kept lines in a buffer.
        if self.log_collector.is_run_over
            && !are_all_flushed
            && let Some(events) = &mut self.log_collector.events
        {
            events.note_buffering();
        }

        // Both extents read to the end, but only `Finished` trusts a last line without a newline.
        let ending = ending.unwrap_or(Ending::Killed);
        self.read_logs(node, if ending == Ending::Complete { Extent::Finished } else { Extent::All });

        if ending == Ending::Killed && !self.logging_daemons(node).is_empty() {
            self.read_other_logs(node);
            let busy_threads = self.busy_threads_at_exit(node);
            if let Some(events) = &mut self.log_collector.events {
                events.set_busy_threads(node, busy_threads);
            }
        }

        // A log that we stopped is `Flushed` at best: even a clean exit may come between a send and its line.
        let was_stopped_by_us = self.log_collector.is_run_over && are_all_flushed;
        self.record_log_boundary(node, Some(if was_stopped_by_us { ending.max(Ending::Flushed) } else { ending }));
    }
}
