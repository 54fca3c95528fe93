//! Reads log files, and gives each event to its node and its test run.

mod damage;
mod holes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::clues::Clues;
use super::excerpts::{self, Paragraph, Timeline};
use super::inputs::{Inputs, Log, distinct, is_valid_name, number_in};
use super::lines::{LineEnd, Lines};
use super::{NODES_MAX, Settings, of_course};
use crate::host::exit::usage;
use crate::host::terminal::progress;
use crate::host::text::{clipped, counted};
use crate::store::event_logs::matches::Matches;
use crate::store::event_logs::quotes::Quotes;
use crate::store::event_logs::reader::{LineReader, decoded, without_colours};
use crate::store::event_logs::texts::{Fact, Key, Naming};
use crate::store::event_logs::{Arrival, EVENTS_MAX, Ending, EventLogs};

/// The interval between two lines about a long read.
const PROGRESS: Duration = Duration::from_secs(3);
const RUNS_MAX: usize = 100_000;

/// All that has been read.
pub(super) struct Reading<'a> {
    settings: &'a Settings,
    texts: &'a [(Key, &'a str)],
    pub naming: Naming,
    has_shared_files: bool,
    /// Whether a last line without a newline counts as whole, and whether an event was skipped because it did not.
    trusts_last_lines: bool,
    pub has_open_last_line: bool,
    pub nodes: Vec<LogNode>,
    by_name: BTreeMap<String, usize>,
    /// The test runs that have events, by the number of separators before them.
    pub runs: BTreeMap<usize, TestRun>,
    /// Reads the `run` and `node` patterns.
    prefix_reader: LineReader,
    /// Reads the lines whose node is not known yet.
    shared_reader: LineReader,
    pub matches: Matches,
    pub quotes: Quotes,
    pub clues: Clues,
    events: usize,
    /// What was not read, in words.
    pub notes: Vec<String>,
    /// Whether a line says that others are missing.
    pub has_holes: bool,
    /// The positions of the logs that have no line but blank ones.
    empty_logs: BTreeSet<usize>,
    /// Those that say that their beginning is gone.
    rotated_logs: BTreeSet<usize>,
    /// The positions of the declared cuts whose line has come.
    pub applied_cuts: BTreeSet<usize>,
    /// By key: why a matching line was not used.
    pub unused: BTreeMap<Key, String>,
    shown: Instant,
}

pub(super) struct LogNode {
    pub name: String,
    pub number: Option<u64>,
    /// The position of its log among the inputs.
    pub log: usize,
    /// Whether that log ends in the middle of a line.
    pub is_unfinished: bool,
    reader: LineReader,
    /// What `<self>` was in its latest line of each pattern.
    own_names: BTreeMap<usize, String>,
}

pub(super) struct TestRun {
    pub events: EventLogs,
    /// The place and the text of its separator.
    pub title: String,
    /// The nodes that have lines in it, and those that have events.
    pub present: BTreeSet<usize>,
    pub active: BTreeSet<usize>,
    /// The nodes that have lost lines at unknown places.
    pub sparse: BTreeSet<usize>,
    /// The nodes whose missing lines may have a restart.
    pub may_have_restarted: BTreeSet<usize>,
}

/// The place of the current line.
#[derive(Default)]
struct Cursor {
    log: usize,
    file: String,
    line: u64,
    /// How many separators this log has had, and the last one.
    run: usize,
    title: String,
    /// The nodes that have had lines since then, and are not yet counted as present.
    present: BTreeSet<usize>,
    timeline: Timeline,
    has_copies: bool,
    paragraph: Paragraph,
    /// Whether the number at the end of this line goes on in the next.
    is_wrapped: bool,
    /// The previous line, for a notice that repeats it, and such a notice while its copies are read.
    previous: String,
    has_previous_event: bool,
    notice: Option<String>,
    /// Whether this test run has had a gap for all nodes. One that has had no line yet needs it too.
    has_common_gap: bool,
    /// The names in the declared cuts that it has passed.
    cut_names: Vec<String>,
}

impl<'a> Reading<'a> {
    pub fn of(
        inputs: &Inputs,
        texts: &'a [(Key, &'a str)],
        settings: &'a Settings,
        trusts_last_lines: bool,
    ) -> Result<Self> {
        let naming = Naming::of_files(texts).map_err(|(at, why)| usage(format!("{:?}: {why}", texts[at].1)))?;
        let mut reading = Self {
            settings,
            texts,
            naming,
            has_shared_files: settings.has_shared_files(),
            trusts_last_lines,
            has_open_last_line: false,
            nodes: Vec::new(),
            by_name: BTreeMap::new(),
            runs: BTreeMap::new(),
            prefix_reader: LineReader::new(texts, str::to_owned).only(|key| Key::OF_FILES.contains(&key)),
            shared_reader: reader_for(texts, "<*>", None),
            matches: Matches::new(texts),
            quotes: Quotes::default(),
            clues: Clues::default(),
            events: 0,
            notes: Vec::new(),
            has_holes: false,
            empty_logs: BTreeSet::new(),
            rotated_logs: BTreeSet::new(),
            applied_cuts: BTreeSet::new(),
            unused: BTreeMap::new(),
            shown: Instant::now(),
        };
        if !settings.has_shared_files() {
            let numbers = distinct(inputs.logs.iter().map(|log| number_in(&log.name)));
            for (at, log) in inputs.logs.iter().enumerate() {
                reading.add_node(&log.name, Some(numbers.as_ref().map_or(at as u64 + 1, |numbers| numbers[at])), at);
            }
        }
        let separators = inputs.logs.iter().enumerate().map(|(at, log)| reading.read_log(at, log));
        let separators: Vec<usize> = separators.collect::<Result<_>>()?;
        let mut with_lines = (0..separators.len()).filter(|at| !reading.empty_logs.contains(at));
        if let Some(first) = with_lines.next()
            && let Some(other) = with_lines.find(|at| separators[*at] != separators[first])
            && !reading.is_full()
        {
            let [first, other] =
                [first, other].map(|at| format!("{} times in {}", separators[at], inputs.logs[at].paths[0].display()));
            return Err(usage(format!(
                "the `run` pattern matches {first}, but {other}, so their test runs can't be paired"
            )));
        }
        let has_group = |wanted| texts.iter().any(|(key, text)| *key == wanted && text.contains("<group>"));
        if has_group(Key::Leader) != has_group(Key::Follows)
            && [Key::Leader, Key::Follows].iter().all(|key| reading.matches.has(*key))
        {
            let why = "`leader` and `follows` lines can't be compared unless both patterns have <group>, or neither";
            reading.unused.insert(Key::Follows, why.to_owned());
        }
        reading.check_numbers();
        inputs.left_out.iter().for_each(|path| reading.look_into(path));
        if reading.runs.is_empty() {
            reading.run(&Cursor::default());
        }
        reading.quotes.flush().context("failed to write a temporary file")?;
        Ok(reading)
    }

    pub fn is_full(&self) -> bool {
        self.events >= EVENTS_MAX || self.runs.len() > RUNS_MAX
    }

    /// Whether the log of a node has no lines at all.
    pub fn is_empty(&self, node: usize) -> bool {
        self.empty_logs.contains(&self.nodes[node].log)
    }

    pub fn is_rotated(&self, node: usize) -> bool {
        self.rotated_logs.contains(&self.nodes[node].log)
    }

    /// Drops the numbers that nodes got from their names, if their lines contradict them. Followers would name the wrong leader.
    fn check_numbers(&mut self) {
        let numbers = Vec::from_iter(self.nodes.iter().map(|node| node.number));
        if self.matches.has(Key::Follows)
            && let Some((node, id)) = self.clues.misnumbered(&numbers)
        {
            let name = &self.nodes[node].name;
            self.notes
                .push(format!("the numbering of nodes by their names, since the lines of {name} have the ID {id}"));
            self.nodes.iter_mut().for_each(|node| node.number = None);
        }
    }

    /// Returns the number of its separators.
    fn read_log(&mut self, at: usize, log: &Log) -> Result<usize> {
        let mut cursor = Cursor { log: at, ..Cursor::default() };
        let earlier_events = self.events;
        let mut other_lines = 0;
        for (nth, path) in log.paths.iter().enumerate() {
            if nth > 0 {
                self.apply_cuts_between(&log.paths[nth - 1], path, &mut cursor);
            }
            cursor.file = path.display().to_string();
            other_lines += self.read_file(path, &mut cursor)?;
            self.check_order(&cursor)?;
        }
        self.end_run(&mut cursor);
        if other_lines == 0 && self.events == earlier_events && cursor.previous.is_empty() && !self.is_full() {
            self.empty_logs.insert(at);
            if self.has_shared_files && log.is_named && !self.by_name.contains_key(&log.name) {
                self.add_node(&log.name, number_in(&log.name), at);
            }
        }
        // As a node, it would lack every message.
        let owes_messages = self.settings.texts.is_empty()
            || self.naming.has_deliveries && self.settings.is_settled && !self.has_shared_files;
        let may_deliver =
            self.texts.iter().any(|text| text.0 == Key::Deliver && self.settings.applies(&log.name, *text));
        if log.is_guessed && owes_messages && may_deliver && other_lines > 0 && self.events == earlier_events {
            return Err(usage(format!(
                "{} has no events, so it may not be a node's log; list the log files instead of their directory",
                cursor.file
            )));
        }
        Ok(cursor.run)
    }

    /// Returns the number of its lines without an event.
    fn read_file(&mut self, path: &Path, cursor: &mut Cursor) -> Result<u64> {
        if self.is_full() {
            self.notes.push(format!("all of {}", cursor.file));
            return Ok(0);
        }
        let failed = || format!("failed to read {}", path.display());
        let mut lines = Lines::open(path).with_context(failed)?;
        let mut other_lines = 0;
        let mut first_other = None;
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
            let (text, is_excerpt) = (text.trim_start_matches('\0'), cursor.line <= excerpts::LINES_MAX);
            cursor.is_wrapped = is_excerpt && excerpts::wraps_in_number(text, &decoded(lines.peek()));
            if self.read_line_or_notice(text, end, cursor)? || text.trim().is_empty() {
                cursor.paragraph.end();
            } else {
                if is_excerpt {
                    self.look_for_lost_events(text, cursor);
                }
                other_lines += 1;
                first_other.get_or_insert(cursor.line);
            }
            self.apply_declared_holes(cursor);
            if cursor.line.is_multiple_of(1_024) && self.shown.elapsed() >= PROGRESS {
                self.shown = Instant::now();
                progress(&format!("reading {}: {} lines, {} events so far", cursor.file, cursor.line, self.events));
            }
        }
        if let Some(first) = first_other
            && self.settings.texts.is_empty()
        {
            let lines = counted(other_lines, "unrecognized line", "unrecognized lines");
            self.notes.push(format!("{lines} from {}:{first} on", cursor.file));
        }
        Ok(other_lines)
    }

    /// Returns whether it has an event.
    fn read_line(&mut self, text: &str, end: LineEnd, cursor: &mut Cursor) -> Result<bool> {
        let mut node = (!self.has_shared_files).then_some(cursor.log);
        for fact in self.prefix_reader.read(text) {
            self.matches.count(0, fact.pattern);
            match &fact.owner {
                None if fact.key == Key::Node => {}
                Some(_) if end != LineEnd::Complete && fact.is_open_ended => {}
                Some(name) => node = Some(self.node_named(name, cursor)?),
                None => {
                    self.end_run(cursor);
                    cursor.run += 1;
                    cursor.has_common_gap = false;
                    cursor.cut_names.clear();
                    cursor.timeline.begin_run();
                    cursor.title = format!("{}: {}", cursor.place(), clipped(text.trim(), 100));
                }
            }
        }
        let mut facts = self.facts_in(text, node);
        let has_event = !facts.is_empty();
        if end != LineEnd::Complete {
            self.drop_open_ends(&mut facts, end, node, cursor);
        }
        let mut writer = node;
        for (nth, mut fact) in facts.into_iter().enumerate() {
            if let Some(node) = node {
                self.nodes[node].check_owner(&mut fact);
            }
            if let (None, Some(name)) = (node, &fact.owner) {
                writer = Some(self.node_named(name, cursor)?);
            }
            if nth == 0 && writer.is_some_and(|writer| self.is_copy(writer, text, cursor)) {
                break;
            }
            damage::check_end(&mut fact, cursor);
            if let Some(writer) = writer {
                self.check_earlier_term(&mut fact, writer, cursor);
            }
            self.matches.count(writer.unwrap_or(usize::MAX), fact.pattern);
            match (writer, &fact.flaw) {
                (_, Some(flaw)) => self.leave_unused(fact.key, &cursor.place(), flaw),
                (None, None) => {
                    self.leave_unused(fact.key, &cursor.place(), "the `node` pattern does not say whose line it is")
                }
                (Some(writer), None) => self.push(writer, fact, text, cursor)?,
            }
        }
        self.matches.take_line(writer, text);
        if let Some(writer) = writer {
            cursor.present.insert(writer);
        }
        Ok(has_event)
    }

    fn facts_in(&mut self, text: &str, node: Option<usize>) -> Vec<Fact> {
        match node {
            _ if self.settings.texts.is_empty() => of_course(text).into_iter().collect(),
            Some(node) => self.nodes[node].reader.read(text),
            None => self.shared_reader.read(text),
        }
    }

    fn push(&mut self, node: usize, fact: Fact, text: &str, cursor: &Cursor) -> Result<()> {
        let quote = self
            .quotes
            .add(&cursor.file, cursor.line, cursor.notice.as_deref().unwrap_or(text))
            .context("failed to write a temporary file")?;
        self.quotes.link_term(quote, node, &fact);
        self.clues.add(node, &fact, text);
        self.events += 1;
        let TestRun { events, active, .. } = self.run(cursor);
        let has_earlier_events = !active.insert(node);
        if fact.key == Key::Start && has_earlier_events {
            events.end(node, Arrival::default(), Ending::Killed);
            events.begin(node, Arrival::default());
        }
        events.push(node, 0, Arrival { quote, ..Arrival::default() }, fact);
        Ok(())
    }

    /// The current test run, with all nodes that are known by now.
    fn run(&mut self, cursor: &Cursor) -> &mut TestRun {
        let run = self.runs.entry(cursor.run).or_insert_with(|| TestRun {
            events: EventLogs::new(&[], self.naming, self.settings.is_settled),
            title: cursor.title.clone(),
            present: BTreeSet::new(),
            active: BTreeSet::new(),
            sparse: BTreeSet::new(),
            may_have_restarted: BTreeSet::new(),
        });
        run.add_nodes(&self.nodes);
        run
    }

    fn end_run(&mut self, cursor: &mut Cursor) {
        let present = std::mem::take(&mut cursor.present);
        present.iter().for_each(|node| self.nodes[*node].reader.reset());
        self.shared_reader.reset();
        if let Some(run) = self.runs.get_mut(&cursor.run) {
            run.present.extend(present);
        }
    }

    fn node_named(&mut self, name: &str, cursor: &Cursor) -> Result<usize> {
        // One pattern may take `[n1]` or `n1:`, where another takes `n1`.
        let name = name.trim_matches(|c: char| c.is_ascii_punctuation());
        let refuse = |why: String| Err(usage(format!("{}: {why}", cursor.place())));
        match self.by_name.get(name) {
            Some(&node) if self.nodes[node].log == cursor.log => Ok(node),
            Some(_) => refuse(format!(
                "an earlier file has lines of {name} too; if the files are parts of one log, join them with all=OLDER all=NEWER"
            )),
            None if !is_valid_name(name) => {
                refuse(format!("{:?} can't be the name of a node; check the pattern with <node>", clipped(name, 40)))
            }
            None if self.nodes.len() == NODES_MAX => {
                refuse(format!("with {name} there are more than {NODES_MAX} nodes; check the pattern with <node>"))
            }
            None => {
                let node = self.add_node(name, number_in(name), cursor.log);
                let is_cut = |name: &String| self.nodes[node].is_called(name, Path::new(&cursor.file));
                if cursor.has_common_gap || cursor.cut_names.iter().any(is_cut) {
                    self.run(cursor).events.add_gap(node);
                }
                Ok(node)
            }
        }
    }

    fn add_node(&mut self, name: &str, number: Option<u64>, log: usize) -> usize {
        let reader = reader_for(self.texts, name, number).only_at(|at| self.settings.applies(name, self.texts[at]));
        self.by_name.insert(name.to_owned(), self.nodes.len());
        self.nodes.push(LogNode {
            name: name.to_owned(),
            number,
            log,
            is_unfinished: false,
            reader,
            own_names: BTreeMap::new(),
        });
        self.nodes.len() - 1
    }

    /// Looks for events in a file that was left out.
    fn look_into(&mut self, path: &Path) {
        if self.is_full() || !path.is_file() {
            return;
        }
        let mut look = || -> std::io::Result<()> {
            let mut lines = Lines::open(path)?;
            while lines.advance()?.is_some() {
                let text = decoded(&lines.bytes);
                // A description or a script that names the patterns is no log.
                let is_pattern =
                    || self.texts.iter().any(|(_, pattern)| pattern.contains('<') && text.contains(pattern));
                let facts = if is_pattern() { Vec::new() } else { self.facts_in(&without_colours(&text), None) };
                for fact in facts {
                    let why = "its file was left out (list the files to read; NAME=OLDER NAME=NEWER joins two)";
                    self.leave_unused(fact.key, &format!("{}:{}", path.display(), lines.number), why);
                }
            }
            Ok(())
        };
        if let Err(error) = look()
            && path.to_string_lossy().contains(".log")
        {
            for (key, _) in self.texts {
                self.unused
                    .entry(*key)
                    .or_insert_with(|| format!("{} was left out, and can't be read: {error}", path.display()));
            }
        }
    }

    fn leave_unused(&mut self, key: Key, place: &str, why: &str) {
        self.unused.entry(key).or_insert_with(|| format!("{place} matches `{}`, but {why}", key.name()));
    }
}

impl TestRun {
    pub fn add_nodes(&mut self, nodes: &[LogNode]) {
        for (at, node) in nodes.iter().enumerate().skip(self.events.nodes.len()) {
            self.events.add_node(&node.name);
            self.events.begin(at, Arrival::default());
        }
    }
}

impl LogNode {
    /// Refuses a line whose `<self>` shows that the `node` pattern covers several nodes.
    fn check_owner(&mut self, fact: &mut Fact) {
        if let Some(name) = &fact.owner
            && let Some(other) = self.own_names.insert(fact.pattern, name.clone())
            && other != *name
        {
            fact.flaw = Some(format!(
                "{} has lines of both {other} and {name}; remove either the `node` pattern or <self>",
                self.name
            ));
        }
    }

    /// Its name without the number that Compose adds for a replica: `n2` for `n2-1`.
    pub fn service(&self) -> Option<&str> {
        let (service, replica) = self.name.rsplit_once(['-', '_'])?;
        (replica == "1").then_some(service)
    }

    /// Whether the user means this node, whose log has this file.
    pub fn is_called(&self, name: &str, file: &Path) -> bool {
        self.name == name
            || self.service() == Some(name)
            || name.parse().is_ok_and(|number| self.number == Some(number))
            || file.ends_with(name)
    }
}

impl Cursor {
    fn place(&self) -> String {
        format!("{}:{}", self.file, self.line)
    }
}

/// The reader of a node's events.
fn reader_for(texts: &[(Key, &str)], name: &str, number: Option<u64>) -> LineReader {
    let number = number.map_or("<*>".to_owned(), |number| number.to_string());
    LineReader::new(texts, |text| text.replace("{name}", name).replace("{number}", &number))
        .only(|key| Key::ALL.contains(&key))
}
