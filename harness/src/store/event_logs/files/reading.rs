//! Reads the user's log files line by line, and collects their events for `temblor check --text`.
//!
//! A [`Log`] is one file, or several that the user has joined. It belongs to one node, unless patterns name the writer
//! of each line; the files are then shared. A line that matches the `run` pattern separates one [`TestRun`] from the
//! next.
//!
//! This file walks the files and checks them as a whole. `events` handles one line, `nodes` identifies its writer,
//! `missing_lines` handles dropped lines, and `damage` garbled ones.

mod damage;
mod events;
mod missing_lines;
mod nodes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use temblor_checkers::colours::without_colours;

pub(super) use self::nodes::LogNode;
use self::nodes::reader_for;
use super::clocks::Clocks;
use super::excerpts::{self, Timeline, WrappedLine};
use super::inputs::{Inputs, Log, distinct, number_in};
use super::leader_hints::LeaderHints;
use super::lines::Lines;
use super::{Settings, first_line, is_encoding_error};
use crate::host::exit::usage;
use crate::host::terminal::progress;
use crate::host::text::counted;
use crate::store::event_logs::matches::Matches;
use crate::store::event_logs::quotes::Quotes;
use crate::store::event_logs::reader::{LineReader, decoded};
use crate::store::event_logs::texts::{Naming, PatternKey};
use crate::store::event_logs::{Arrival, EVENTS_MAX, EventLogs};

/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
const RUNS_MAX: usize = 100_000;

/// The state of reading the log files: the nodes, events and problems found so far.
pub(super) struct Reading<'a> {
    settings: &'a Settings,
    /// The patterns in use: the user's own, or else those of the course format.
    patterns: &'a [(PatternKey, &'a str)],
    /// How the patterns identify messages.
    pub naming: Naming,
    /// Whether patterns name the writer of each line, so that a file may have several nodes.
    has_shared_files: bool,
    /// Whether a last line without a newline counts as whole.
    trusts_last_lines: bool,
    /// Whether an event was skipped because its line had no newline.
    pub has_open_last_line: bool,
    pub nodes: Vec<LogNode>,
    /// The position of each node in `nodes`.
    by_name: BTreeMap<String, usize>,
    /// The test runs that have events, by the number of separators before them.
    pub runs: BTreeMap<usize, TestRun>,
    /// Reads the `run` and `node` patterns.
    prefix_reader: LineReader,
    /// Reads the lines whose node is not known yet.
    shared_reader: LineReader,
    /// How often each pattern has matched.
    pub matches: Matches,
    /// The lines that became events, kept for reports.
    pub quotes: Quotes,
    /// Signs in the lines that nodes are numbered or grouped otherwise than assumed.
    pub leader_hints: LeaderHints,
    /// The times of the lines, if the user vouches for them.
    pub clocks: Option<Clocks>,
    /// The number of events so far, in all test runs.
    event_count: usize,
    /// What was not read, in words.
    pub notes: Vec<String>,
    /// Whether a line says that others are missing.
    pub has_missing_lines: bool,
    /// The positions of the logs that have no line but blank ones.
    empty_logs: BTreeSet<usize>,
    /// The positions of the logs which say that their beginning is gone.
    rotated_logs: BTreeSet<usize>,
    /// The positions of the `--cut` flags, which declare missing lines, whose line has been reached.
    pub applied_cuts: BTreeSet<usize>,
    /// By key: why a matching line was not used.
    pub unused: BTreeMap<PatternKey, String>,
    /// When progress was last shown.
    progress_shown_at: Instant,
}

/// What to do with a file's last line if it has no newline, and so may be cut off.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OpenLastLine {
    Skip,
    Trust,
}

/// The events between two separators, from all logs.
pub(super) struct TestRun {
    pub events: EventLogs,
    /// How many separators precede the run.
    pub number: usize,
    /// The place and the text of the run's separator.
    pub title: String,
    /// The nodes that have lines in this run.
    pub present: BTreeSet<usize>,
    /// The nodes that have events in this run.
    pub active: BTreeSet<usize>,
    /// The nodes that have lost lines at unknown places.
    pub sparse: BTreeSet<usize>,
    /// The nodes whose missing lines may have a restart.
    pub may_have_restarted: BTreeSet<usize>,
}

/// The position in a log, and what is remembered of its earlier lines.
#[derive(Default)]
struct Cursor {
    /// The log's position among the inputs.
    log: usize,
    file: String,
    line: u64,
    /// How many separators this log has had, which identifies the current test run.
    run: usize,
    /// The place and the text of the last separator.
    title: String,
    /// The nodes that have had lines since that separator.
    present: BTreeSet<usize>,
    /// The timestamps so far, which reveal copied lines and files in reverse order.
    timeline: Timeline,
    /// Whether copied lines have been reported.
    has_copies: bool,
    /// The latest lines without an event, which may be one wrapped line.
    wrapped_line: WrappedLine,
    /// Whether the number at the end of this line goes on in the next.
    is_wrapped: bool,
    /// The previous line, in case syslog reports that it was repeated.
    previous: String,
    has_previous_event: bool,
    /// The notice of a repetition, while the copies that it stands for are read.
    notice: Option<String>,
    /// Whether all nodes have lost lines in this test run. That includes nodes that are discovered later.
    has_common_gap: bool,
    /// The node names in the `--cut` flags whose line has been passed.
    cut_names: Vec<String>,
}

impl<'a> Reading<'a> {
    /// Reads all logs.
    pub(super) fn read(
        inputs: &Inputs,
        patterns: &'a [(PatternKey, &'a str)],
        settings: &'a Settings,
        open_last_line: OpenLastLine,
    ) -> Result<Self> {
        let naming = Naming::of_files(patterns).map_err(|(at, why)| usage(format!("{:?}: {why}", patterns[at].1)))?;
        let mut reading = Self {
            settings,
            patterns,
            naming,
            has_shared_files: settings.has_shared_files(),
            trusts_last_lines: open_last_line == OpenLastLine::Trust,
            has_open_last_line: false,
            nodes: Vec::new(),
            by_name: BTreeMap::new(),
            runs: BTreeMap::new(),
            // Variables such as `{name}` stay as they are, because the node is not known yet.
            prefix_reader: LineReader::new(patterns, str::to_owned).only(|key| PatternKey::OF_FILES.contains(&key)),
            // The node's name and number are unknown, so any text (`<*>`) matches in their place.
            shared_reader: reader_for(patterns, "<*>", None),
            matches: Matches::new(patterns),
            quotes: Quotes::default(),
            leader_hints: LeaderHints::default(),
            clocks: settings.clock_skew_us.map(Clocks::new),
            event_count: 0,
            notes: Vec::new(),
            has_missing_lines: false,
            empty_logs: BTreeSet::new(),
            rotated_logs: BTreeSet::new(),
            applied_cuts: BTreeSet::new(),
            unused: BTreeMap::new(),
            progress_shown_at: Instant::now(),
        };
        // Each log is a node. It gets the number in its name if these all differ, and else its position.
        if !settings.has_shared_files() {
            let numbers = distinct(inputs.logs.iter().map(|log| number_in(&log.name)));
            for (at, log) in inputs.logs.iter().enumerate() {
                reading.add_node(&log.name, Some(numbers.as_ref().map_or(at as u64 + 1, |numbers| numbers[at])), at);
            }
        }

        let mut separator_counts = Vec::new();
        for (at, log) in inputs.logs.iter().enumerate() {
            separator_counts.push(reading.read_log(at, log)?);
        }

        reading.check_separators(&separator_counts, inputs)?;
        reading.check_election_groups();
        reading.check_node_numbers();
        for path in &inputs.left_out {
            reading.check_left_out_file(path);
        }

        // Logs without any event still give one empty history.
        if reading.runs.is_empty() {
            reading.current_run(&Cursor::default());
        }
        reading.quotes.flush().context("failed to write a temporary file")?;
        Ok(reading)
    }

    /// Whether the limit of events or test runs has been reached.
    pub(crate) fn is_full(&self) -> bool {
        self.event_count >= EVENTS_MAX || self.runs.len() > RUNS_MAX
    }

    /// Whether the log of a node has no lines at all.
    pub(super) fn is_empty(&self, node: usize) -> bool {
        self.empty_logs.contains(&self.nodes[node].log)
    }

    /// Whether the log of a node says that its beginning is gone.
    pub(crate) fn is_rotated(&self, node: usize) -> bool {
        self.rotated_logs.contains(&self.nodes[node].log)
    }

    /// Checks that all logs with lines have the same number of separators, unless reading stopped early.
    fn check_separators(&self, separator_counts: &[usize], inputs: &Inputs) -> Result<()> {
        let mut with_lines = (0..separator_counts.len()).filter(|at| !self.empty_logs.contains(at));
        if let Some(first) = with_lines.next()
            && let Some(other) = with_lines.find(|at| separator_counts[*at] != separator_counts[first])
            && !self.is_full()
        {
            let [first, other] = [first, other]
                .map(|at| format!("{} times in {}", separator_counts[at], inputs.logs[at].paths[0].display()));
            return Err(usage(format!(
                "the `run` pattern matches {first}, but {other}, so their test runs can't be paired"
            )));
        }
        Ok(())
    }

    /// Marks the `follows` lines (a node names its leader) as unusable if only one of `leader` and `follows` names the
    /// group of the election, such as a shard.
    fn check_election_groups(&mut self) {
        let has_group = |wanted| self.patterns.iter().any(|(key, text)| *key == wanted && text.contains("<group>"));
        let have_both_matched = self.matches.has(PatternKey::Leader) && self.matches.has(PatternKey::Follows);
        if have_both_matched && has_group(PatternKey::Leader) != has_group(PatternKey::Follows) {
            let why = "`leader` and `follows` lines can't be compared unless both patterns have <group>, or neither";
            self.unused.insert(PatternKey::Follows, why.to_owned());
        }
    }

    /// Drops the numbers that nodes got from their names, if their lines contradict them. Followers would name the
    /// wrong leader.
    fn check_node_numbers(&mut self) {
        let numbers = Vec::from_iter(self.nodes.iter().map(|node| node.number));
        if self.matches.has(PatternKey::Follows)
            && let Some((node, id)) = self.leader_hints.misnumbered(&numbers)
        {
            let name = &self.nodes[node].name;
            self.notes
                .push(format!("the numbering of nodes by their names, since the lines of {name} have the ID {id}"));
            for node in &mut self.nodes {
                node.number = None;
            }
        }
    }

    /// Reads the files of the log at position `at`. Returns the number of its separators.
    fn read_log(&mut self, at: usize, log: &Log) -> Result<usize> {
        let mut cursor = Cursor { log: at, ..Cursor::default() };
        let earlier_events = self.event_count;
        let mut lines_without_event = 0;
        for (nth, path) in log.paths.iter().enumerate() {
            if nth > 0 {
                self.apply_cuts_between(&log.paths[nth - 1], path, &mut cursor);
            }
            cursor.file = path.display().to_string();
            lines_without_event += self.read_file(path, &mut cursor)?;
            // Refuse a file that has its newest lines first, if the order matters.
            self.check_order(&cursor)?;
        }
        self.end_run(&mut cursor);

        // An empty log that the user has named stands for a node that logged nothing. `previous` reveals a line
        // that matched a pattern but gave no event, which neither count includes.
        if lines_without_event == 0
            && self.event_count == earlier_events
            && cursor.previous.is_empty()
            && !self.is_full()
        {
            self.empty_logs.insert(at);
            if self.has_shared_files && log.is_named && !self.by_name.contains_key(&log.name) {
                self.add_node(&log.name, number_in(&log.name), at);
            }
        }

        // Refuse a file without events that was merely found in a directory. As a node, it would lack every message.
        // That matters in the course format, and if the user says that all messages had time to arrive (`is_settled`).
        let owes_messages = self.settings.uses_course_format()
            || self.naming.has_deliveries && self.settings.is_settled && !self.has_shared_files;
        let may_deliver = self
            .patterns
            .iter()
            .any(|&(key, text)| key == PatternKey::Deliver && self.settings.applies(&log.name, (key, text)));
        if log.is_guessed
            && owes_messages
            && may_deliver
            && lines_without_event > 0
            && self.event_count == earlier_events
        {
            return Err(usage(format!(
                "{} has no events, so it may not be a node's log; list the log files instead of their directory",
                cursor.file
            )));
        }
        Ok(cursor.run)
    }

    /// Reads one file. Returns the number of its lines that have text but no event.
    fn read_file(&mut self, path: &Path, cursor: &mut Cursor) -> Result<u64> {
        if self.is_full() {
            self.notes.push(format!("all of {}", cursor.file));
            return Ok(0);
        }

        let failed = || format!("failed to read {}", path.display());
        let mut lines = Lines::open(path).with_context(failed)?;
        let mut lines_without_event = 0;
        let mut first_without_event = None;
        // `end` says whether the line is complete, was shortened, or lacks its newline.
        while let Some(end) = lines.advance().with_context(failed)? {
            cursor.line = lines.number;
            if self.is_full() {
                let limit = format!("temblor reads at most {EVENTS_MAX} events and {RUNS_MAX} test runs");
                progress(&format!("stopped at {}: {limit}; checking what was read", cursor.place()));
                self.notes.push(format!("everything from {} on ({limit})", cursor.place()));
                break;
            }

            let text = decoded(&lines.bytes);
            let text = without_colours(&text);
            // Rotation by truncation leaves zeros before the next line.
            let text = text.trim_start_matches('\0');

            // An excerpt that somebody has pasted may have wrapped or omitted lines. Only the first lines are searched
            // for that.
            let is_excerpt = cursor.line <= excerpts::LINES_MAX;
            cursor.is_wrapped = is_excerpt && excerpts::wraps_in_number(text, &decoded(lines.peek()));
            let is_recognized = self.read_line_or_notice(text, end, cursor)?;
            if is_recognized || text.trim().is_empty() {
                cursor.wrapped_line.end();
            } else {
                if is_excerpt {
                    self.look_for_hidden_events(text, cursor);
                }
                lines_without_event += 1;
                first_without_event.get_or_insert(cursor.line);
            }
            self.apply_cuts_at_line(cursor);
            self.show_progress(cursor);
        }

        if let Some(first) = first_without_event
            && self.settings.uses_course_format()
        {
            let lines = counted(lines_without_event, "unrecognized line", "unrecognized lines");
            self.notes.push(format!("{lines} from {}:{first} on", cursor.file));
        }
        Ok(lines_without_event)
    }

    fn show_progress(&mut self, cursor: &Cursor) {
        if cursor.line.is_multiple_of(1_024) && self.progress_shown_at.elapsed() >= PROGRESS_INTERVAL {
            self.progress_shown_at = Instant::now();
            progress(&format!("reading {}: {} lines, {} events so far", cursor.file, cursor.line, self.event_count));
        }
    }

    /// The current test run, with all nodes that are known by now.
    fn current_run(&mut self, cursor: &Cursor) -> &mut TestRun {
        let run = self.runs.entry(cursor.run).or_insert_with(|| TestRun {
            events: EventLogs::new(&[], self.naming, self.settings.is_settled),
            number: cursor.run,
            title: cursor.title.clone(),
            present: BTreeSet::new(),
            active: BTreeSet::new(),
            sparse: BTreeSet::new(),
            may_have_restarted: BTreeSet::new(),
        });
        run.add_nodes(&self.nodes);
        run
    }

    /// Ends the current test run in this log. The readers forget the election terms that they have seen.
    fn end_run(&mut self, cursor: &mut Cursor) {
        let present = std::mem::take(&mut cursor.present);
        for node in &present {
            self.nodes[*node].reader.reset();
        }
        self.shared_reader.reset();
        if let Some(run) = self.runs.get_mut(&cursor.run) {
            run.present.extend(present);
        }
    }

    /// Looks for events in a file that was in the user's directory, but not chosen as a log. If it has any, or is an
    /// unreadable log, the history is incomplete.
    fn check_left_out_file(&mut self, path: &Path) {
        if self.is_full() || !path.is_file() {
            return;
        }
        if let Err(error) = self.note_left_out_events(path)
            && (path.to_string_lossy().contains(".log") || first_line(path).is_err_and(|why| is_encoding_error(&why)))
        {
            for (key, _) in self.patterns {
                self.unused
                    .entry(*key)
                    .or_insert_with(|| format!("{} was left out, and can't be read: {error}", path.display()));
            }
        }
    }

    fn note_left_out_events(&mut self, path: &Path) -> std::io::Result<()> {
        let mut lines = Lines::open(path)?;
        while lines.advance()?.is_some() {
            let text = decoded(&lines.bytes);
            // A configuration or a script that contains the patterns themselves is no log.
            if self.patterns.iter().any(|(_, pattern)| pattern.contains('<') && text.contains(pattern)) {
                continue;
            }
            // `None`: the line's node is unknown.
            for matched in self.matches_in(&without_colours(&text), None) {
                let why = "its file was left out (list the files to read; NAME=OLDER NAME=NEWER joins two)";
                self.leave_unused(matched.key, &format!("{}:{}", path.display(), lines.number), why);
            }
        }
        Ok(())
    }

    /// Records that a matching line was not used. The properties that depend on its key then can't be decided.
    fn leave_unused(&mut self, key: PatternKey, place: &str, why: &str) {
        self.unused.entry(key).or_insert_with(|| format!("{place} matches `{}`, but {why}", key.name()));
    }
}

impl TestRun {
    /// Tells the checker that lines are missing, so that this run can show violations but is never OK. Only the first
    /// reason is kept.
    pub(crate) fn note_missing_lines(&mut self, why: String) {
        self.events.summary.hole.get_or_insert(why);
    }

    /// Adds those of `nodes` that this run does not know yet.
    pub(crate) fn add_nodes(&mut self, nodes: &[LogNode]) {
        for (at, node) in nodes.iter().enumerate().skip(self.events.nodes.len()) {
            self.events.add_node(&node.name);
            // Record the node's first start. Nothing shows its time.
            self.events.begin(at, Arrival::default());
        }
    }
}

impl Cursor {
    fn place(&self) -> String {
        format!("{}:{}", self.file, self.line)
    }
}
