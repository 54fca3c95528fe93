//! Makes a history from the log files of a run that temblor did not make.

mod clues;
mod cuts;
mod excerpts;
mod inputs;
mod lines;
mod notices;
mod reading;
mod roles;
mod test_runs;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::{Map, Value, json};
use temblor_checkers::check::check;
use temblor_checkers::foreign::Utf8;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::{FORMAT, Header};
use temblor_checkers::logs::SUMMARY;
use temblor_checkers::messaging::{Messaging, Redelivery, Subscriptions};
use temblor_checkers::options::Options;
use temblor_checkers::table::{PropertyKind, find};
use temblor_checkers::verdict::{Outcome, Verdict};
use tempfile::{SpooledData, SpooledTempFile};

pub(crate) use self::cuts::Cut;
use self::cuts::{Place, Reason, Reasons};
use self::inputs::{Inputs, number_in};
use self::reading::{LogNode, Reading, TestRun};
pub(crate) use self::roles::Roles;
use self::test_runs::TestRuns;
use super::quotes::{Quote, Quotes};
use super::texts::{Fact, Key, Naming, SELF};
use super::writer::Writer;
use super::{Arrival, Ending, EventLogs, Promised};
use crate::host::exit::usage;
use crate::host::files::open_regular;
use crate::host::terminal::Ticker;
use crate::host::text::{counted, listed};
use crate::store::decompression::{FromStart, unpacked_from};

/// The form of university courses.
const COURSE: [(Key, &str); 2] = [(Key::Broadcast, "b <number>"), (Key::Deliver, "d <sender> <number>")];
/// As many as the judge supports.
const NODES_MAX: usize = 1_024;
/// The history of one of many test runs stays in memory up to so many bytes.
const IN_MEMORY_MAX: usize = 1 << 20;
/// What is judged by default, if there are patterns with this key.
const USUAL: [(&str, Key); 6] = [
    ("no-duplication", Key::Deliver),
    ("no-creation", Key::Broadcast),
    ("validity", Key::Broadcast),
    ("agreement", Key::Deliver),
    ("one-leader-per-term", Key::Leader),
    ("one-vote-per-term", Key::Vote),
];

/// What the user knows about the files.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// Without any, the files have the form of courses.
    pub texts: Vec<(Key, String)>,
    /// Without any, the usual ones.
    pub promises: Vec<String>,
    /// Without them, every file gets every pattern.
    pub roles: Option<Box<dyn Roles>>,
    /// The nodes that owe no deliveries.
    pub publishers: Vec<String>,
    pub subscriptions: Option<Subscriptions>,
    pub redelivery: Option<Redelivery>,
    /// The nodes that owe only some groups, each with those.
    pub subscribes: Vec<(String, Vec<String>)>,
    pub crashed: Vec<String>,
    pub cuts: Vec<Cut>,
    /// Whether logs are whole even if they are empty or seem to begin late.
    pub are_whole: bool,
    pub is_settled: bool,
    pub options: Options,
}

/// Where the ops of such a history come from.
pub(crate) struct Source {
    quotes: Quotes,
    /// The number of each op's quote.
    numbers: Vec<u32>,
    /// What was read, assumed and skipped.
    pub sentences: Vec<String>,
}

/// Writes the histories of the test runs that were read.
struct Conversion<'a> {
    settings: &'a Settings,
    texts: &'a [(Key, &'a str)],
    reading: &'a Reading<'a>,
    /// The nodes of the system. A shared file may also have the lines of clients and other services.
    members: BTreeSet<usize>,
    publishers: BTreeSet<usize>,
    messaging: Messaging,
    crashed: BTreeSet<usize>,
    cuts: Reasons,
    is_truncated: bool,
}

impl Settings {
    /// Whether patterns say whose line each is. Otherwise each file is a node.
    fn has_shared_files(&self) -> bool {
        self.texts.iter().any(|(_, text)| text.contains(SELF))
    }

    fn check_owners(&self) -> Result<()> {
        let needs_owners = self.has_shared_files() && self.texts.iter().all(|(key, _)| *key != Key::Node);
        match self.texts.iter().find(|(key, text)| *key != Key::Run && !text.contains(SELF)) {
            Some((_, text)) if needs_owners => Err(usage(format!(
                "{text:?} does not say whose line it is, but another pattern does; add <self> to it, or add --text 'node=PATTERN' with <node>"
            ))),
            _ => Ok(()),
        }
    }
}

impl Source {
    /// The lines that the op with this index was made from.
    pub fn quotes(&self, index: u64) -> Vec<Quote> {
        self.numbers.get(index as usize).map(|number| self.quotes.get(*number)).unwrap_or_default()
    }
}

/// Whether these are logs in the form of courses. A node may have logged nothing.
pub(crate) fn are_of_course(paths: &[PathBuf]) -> bool {
    let mut inputs = Inputs::default();
    for path in paths.iter().filter(|path| !path.join("history.jsonl").exists()) {
        // Whoever reads the path reports what is wrong with it.
        let _ = inputs.add(path);
    }
    let first_line = |path: &PathBuf| {
        let file = unpacked_from(open_regular(path).ok()?).ok()?;
        BufReader::new(Utf8::new(file).take(100)).lines().next()?.ok()
    };
    let files = inputs.logs.iter().flat_map(|log| &log.paths).filter(|path| path.is_file());
    files.filter_map(first_line).any(|line| line.split('\r').next().and_then(of_course).is_some())
}

/// Writes the history to a file without a name. Of several test runs, it is that of the one which decides the result.
pub(crate) fn convert(paths: &[PathBuf], settings: &Settings) -> Result<(File, Source)> {
    let own: Vec<(Key, &str)> = settings.texts.iter().map(|(key, text)| (*key, &**text)).collect();
    let texts = if own.is_empty() { &COURSE[..] } else { &own };
    settings.check_owners()?;
    let inputs = Inputs::of(paths)?;
    let reading = Reading::of(&inputs, texts, settings, false)?;
    let can_read_again = !inputs.logs.iter().flat_map(|log| &log.paths).any(|path| lines::is_pipe(path));
    // A last line without a newline is mostly whole, but no violation may rest on that.
    if reading.has_open_last_line
        && can_read_again
        && let Ok(trusting) = Reading::of(&inputs, texts, settings, true)
    {
        let (file, source) = history_of(trusting, &inputs, texts, settings)?;
        if check(|| Ok(FromStart { file: &file, at: 0 }), &settings.options)?.outcome != Outcome::Violation {
            return Ok((file, source));
        }
    }
    history_of(reading, &inputs, texts, settings)
}

fn history_of(
    mut reading: Reading<'_>,
    inputs: &Inputs,
    texts: &[(Key, &str)],
    settings: &Settings,
) -> Result<(File, Source)> {
    let is_truncated = reading.is_full();
    let has_beginning = !reading.runs.contains_key(&0);
    let mut runs: Vec<TestRun> = std::mem::take(&mut reading.runs).into_values().collect();
    for run in &mut runs {
        run.add_nodes(&reading.nodes);
        if reading.naming.has_one_sender() {
            run.events.assume_one_sender()?;
        }
    }
    let mut members =
        if settings.has_shared_files() { members(&reading.nodes, &runs) } else { (0..reading.nodes.len()).collect() };
    members.extend((0..reading.nodes.len()).filter(|node| reading.is_empty(*node)));
    let find = |flag: &str, name: &str| node_called(flag, name, &reading.nodes, inputs);
    let crashed = settings.crashed.iter().map(|name| find("--crashed", name)).collect::<Result<_>>()?;
    let publishers = settings.publishers.iter().map(|name| find("--publishers", name)).collect::<Result<_>>()?;

    let mut messaging = settings.messaging(&Vec::from_iter(reading.nodes.iter().map(|node| node.name.clone())));
    for (name, groups) in &settings.subscribes {
        let node = &reading.nodes[find("--subscribes", name)?];
        messaging.subscribes.entry(node.name.clone()).or_default().extend_from_slice(groups);
    }
    let promises = settings.options.require.as_ref().unwrap_or(&settings.promises);
    if let Some(why) = promises.iter().find_map(|name| messaging.subscriptions.conflict(name)) {
        return Err(usage(why));
    }

    let mut cuts = Reasons::new();
    for (position, cut) in settings.cuts.iter().enumerate() {
        if inputs.logs.iter().flat_map(|log| log.paths.windows(2)).any(|files| cut.is_between(&files[0], &files[1])) {
            continue;
        }
        let nodes = cuts.entry(Reason::Declared(cut.place)).or_default();
        match cut.node() {
            Some(name) => {
                nodes.extend(find("--cut", name).map(|node| with_neighbours(node, name, &reading, &members))?)
            }
            None => nodes.extend(&members),
        }
        if matches!(cut.place, Place::After(_)) && !reading.applied_cuts.contains(&position) && !is_truncated {
            return Err(usage(format!("--cut {cut}: the log has no such line")));
        }
    }
    let mut conversion =
        Conversion { settings, texts, reading: &reading, members, publishers, messaging, crashed, cuts, is_truncated };
    conversion.infer_cuts(runs.first().filter(|_| !has_beginning));
    let mut sentences = conversion.sentences(inputs);
    let count = runs.len();
    (0..).zip(&mut runs).for_each(|(nth, run)| conversion.apply_cuts(run, nth == 0, nth + 1 == count));
    let failed = "failed to write a temporary file";
    let ticker = Ticker::start("ordering the events");
    let (file, numbers) = if count == 1 {
        let mut file = tempfile::tempfile().context(failed)?;
        let numbers = conversion.write(runs.remove(0), &mut file).context(failed)?;
        (file, numbers)
    } else {
        let mut results = TestRuns::new();
        for (nth, run) in (1..).zip(runs) {
            ticker.set(format!("checking run {nth} of {}", counted(count, "test run", "test runs")));
            let (title, mut history) = (run.title.clone(), SpooledTempFile::new(IN_MEMORY_MAX));
            let numbers = conversion.write(run, &mut history).context(failed)?;
            let history = history.into_inner();
            let verdict = judged(&history, &settings.options)?;
            results.add(title, (history, numbers), &verdict);
        }
        let ((history, numbers), about_all) = results.finish();
        sentences.extend(about_all);
        (into_file(history).context(failed)?, numbers)
    };
    Ok((file, Source { quotes: reading.quotes, numbers, sentences }))
}

/// The names that have events, and those that differ from such a name only in their digits.
fn members(nodes: &[LogNode], runs: &[TestRun]) -> BTreeSet<usize> {
    let stem = |node: usize| nodes[node].name.replace(|c: char| c.is_ascii_digit(), "");
    let stems: BTreeSet<String> = runs.iter().flat_map(|run| &run.active).map(|node| stem(*node)).collect();
    (0..nodes.len()).filter(|node| stems.contains(&stem(*node))).collect()
}

/// The node that the value of a flag means.
fn node_called(flag: &str, name: &str, nodes: &[LogNode], inputs: &Inputs) -> Result<usize> {
    let is_meant = |node: &LogNode| inputs.logs[node.log].paths.iter().any(|path| node.is_called(name, path));
    let known = || listed(nodes.iter().map(|node| node.name.as_str()));
    let node = nodes.iter().position(|node| node.name == name).or_else(|| nodes.iter().position(is_meant));
    node.ok_or_else(|| usage(format!("{flag} {name}: no such node; the nodes are {}", known())))
}

/// That node, and all others in its file if the name is that of the file.
fn with_neighbours(node: usize, name: &str, reading: &Reading<'_>, members: &BTreeSet<usize>) -> Vec<usize> {
    let nodes = &reading.nodes;
    if nodes[node].is_called(name, Path::new("")) {
        return vec![node];
    }
    members.iter().copied().filter(|other| nodes[*other].log == nodes[node].log).collect()
}

fn judged(history: &SpooledData, options: &Options) -> Result<Verdict> {
    Ok(match history {
        SpooledData::InMemory(bytes) => check(|| Ok(bytes.get_ref().as_slice()), options)?,
        SpooledData::OnDisk(file) => check(|| Ok(FromStart { file, at: 0 }), options)?,
    })
}

fn into_file(history: SpooledData) -> io::Result<File> {
    match history {
        SpooledData::InMemory(bytes) => {
            let mut file = tempfile::tempfile()?;
            file.write_all(bytes.get_ref()).map(|()| file)
        }
        SpooledData::OnDisk(file) => Ok(file),
    }
}

impl Conversion<'_> {
    /// What was read, assumed and skipped.
    fn sentences(&self, inputs: &Inputs) -> Vec<String> {
        let Reading { nodes, matches, notes, unused, .. } = self.reading;
        let joined =
            |paths: &[PathBuf]| paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
        let mut sentences = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            let remark = match self.number_of(at) {
                _ if !self.members.contains(&at) => " (no events, so not taken for a node)".to_owned(),
                Some(number) => format!(" (number {number})"),
                None => String::new(),
            };
            sentences.push(format!(
                "{}{remark}: {}, {}",
                node.name,
                joined(&inputs.logs[node.log].paths),
                matches.of_node(at)
            ));
        }
        sentences.extend(matches.unmatched().map(|(_, hint)| hint));
        if !inputs.left_out.is_empty() {
            sentences.push(format!("left out: {}", joined(&inputs.left_out)));
        }
        if self.members.len() == 1 && !self.settings.has_shared_files() {
            sentences.push(
                "assumed: all lines are of one node (if nodes share the file, add --text 'node=PATTERN' with <node>)"
                    .to_owned(),
            );
        }
        if (matches.has(Key::Follows) || matches.has(Key::Vote)) && !matches.has(Key::Identity) {
            sentences.push(
                "assumed: lines refer to nodes by these names or numbers (if not, add an `identity` pattern; for a node without a log, pass ID=empty.log)"
                    .to_owned(),
            );
        }
        if let Some(word) = self.reading.clues.group_word {
            sentences.push(format!("assumed: all leaders are of one {word} (if not, add <group> to the patterns)"));
        }
        sentences.extend(self.role_sentences());
        sentences.extend(self.cut_sentences());
        if self.texts.iter().all(|(key, _)| *key != Key::Run) {
            let advice = "if the logs have several tests, add --text 'run=PATTERN'";
            sentences.push(format!("assumed: all lines are of one life of one cluster ({advice})"));
        }
        let has_no_content = |text: &str| text.contains("<pos") && !text.contains("<entry>") && !text.contains("<id>");
        if let Some((_, text)) = self.texts.iter().find(|(key, text)| *key == Key::Deliver && has_no_content(text)) {
            sentences.push(format!(
                "not checked: whether nodes apply the same entries, since {text:?} has no <entry> or <id>"
            ));
        }
        if self.crashed.is_empty() {
            sentences.push("assumed: no node crashed, so `survives` holds (list crashes with --crashed)".to_owned());
        }
        if !self.settings.is_settled {
            sentences.push("not checked: liveness (add --settled if all messages had time to arrive)".to_owned());
        }
        sentences.extend(notes.iter().chain(unused.values()).map(|note| format!("skipped: {note}")));
        sentences
    }

    /// The number by which logs may call a member, unless another one has it too.
    fn number_of(&self, node: usize) -> Option<u64> {
        let nodes = &self.reading.nodes;
        let unique = |number: &dyn Fn(&LogNode) -> Option<u64>| {
            let is_shared =
                self.members.iter().any(|other| *other != node && number(&nodes[*other]) == number(&nodes[node]));
            if is_shared { None } else { number(&nodes[node]) }
        };
        let is_compose =
            self.settings.has_shared_files() && self.members.iter().all(|node| self.service_of(*node).is_some());
        unique(&|node| node.number).or_else(|| unique(&|node| number_in(node.service()?)).filter(|_| is_compose))
    }

    /// The Compose service that a node is, unless another node or replica has that name too.
    fn service_of(&self, node: usize) -> Option<&str> {
        let nodes = &self.reading.nodes;
        let service = nodes[node].service()?;
        let is_rival = |other: &LogNode| {
            let replica = other.name.strip_prefix(service).and_then(|rest| rest.strip_prefix(['-', '_']));
            other.name == service || replica.is_some_and(|replica| replica.parse::<u64>().is_ok())
        };
        (nodes.iter().filter(|other| is_rival(other)).count() == 1).then_some(service)
    }

    /// Writes the history of a test run. Returns the number of each op's quote.
    fn write(&self, run: TestRun, out: &mut dyn Write) -> io::Result<Vec<u32>> {
        let TestRun { mut events, present, may_have_restarted, .. } = run;
        self.finish(&mut events);
        events.summary.unseen_restart =
            events.restarted_sender(&may_have_restarted).map(|node| events.nodes[node].name.clone());
        let names: Vec<String> = events.nodes.iter().map(|node| node.name.clone()).collect();
        let taking_part = self.members.iter().filter(|node| {
            present.contains(node) || self.reading.is_empty(**node) || !self.settings.has_shared_files()
        });
        events.subscriptions = self.messaging.subscriptions;
        let mut guarantees = Guarantees::default();
        guarantees.messaging = self.messaging.clone();
        for (key, _) in self.texts {
            let nodes = taking_part.clone().filter(|node| self.logs_key(**node, *key));
            guarantees.logs.insert(key.name().to_owned(), nodes.map(|node| names[*node].clone()).collect());
        }
        let header = self.header(&names, events.naming);

        let resolved = events.resolve(Promised::of(&header), false, false);
        let mut writer = Writer::new(out, &events, resolved, false);
        writer.op("nemesis", "info", "run", &guarantees.header_with_checksum(&header))?;
        writer.events_until(0, 0)?;
        for name in self.crashed.iter().map(|node| &names[*node]) {
            writer.op("nemesis", "invoke", "kill", &json!({ "node": name }))?;
            writer.op(name, "info", "exit", &json!({ "status": "signal 9" }))?;
        }
        writer.op("nemesis", "info", SUMMARY, &json!(events.summary))?;
        let unsettled =
            (!self.settings.is_settled).then_some("the run may not have settled (if it had, add --settled)");
        writer.op("nemesis", "ok", "drained", &json!({ "unsettled": unsettled }))?;
        writer.finish()
    }

    /// Adds what is known only once all files are read.
    fn finish(&self, events: &mut EventLogs) {
        events.summary.of_files = true;
        events.summary.truncated = self.is_truncated;
        events.summary.single_node = self.members.len() == 1;
        for (key, why) in &self.reading.unused {
            events.skip(*key, why.clone());
        }
        for (at, node) in self.reading.nodes.iter().enumerate() {
            // An `identity` line knows better.
            let number = self.number_of(at).map(|number| number.to_string());
            for alias in number.as_deref().into_iter().chain(self.service_of(at)) {
                if events.node_called(alias).is_none() {
                    events.alias(at, alias);
                }
            }
            let ending = match node.is_unfinished {
                _ if self.crashed.contains(&at) => Ending::Killed,
                true => Ending::Unflushed,
                false => Ending::Complete,
            };
            events.end(at, Arrival::default(), ending);
        }
        // A history needs a node, even if no pattern has named one.
        if events.nodes.is_empty() {
            events.add_node("unknown");
        }
    }

    fn header(&self, names: &[String], naming: Naming) -> Header {
        let mut promised: Vec<&str> = self.settings.promises.iter().map(String::as_str).collect();
        if promised.is_empty() {
            let usual = USUAL.iter().filter(|(_, key)| self.texts.iter().any(|(its, _)| its == key));
            promised = usual.map(|(name, _)| *name).collect();
            if self.texts.iter().any(|(key, text)| *key == Key::Follows && text.contains("<term")) {
                promised.push("one-leader-per-term");
            }
            if naming.has_indexes {
                // A correct log may hold a command twice, and drop what a deposed leader proposed.
                promised.retain(|name| !["no-duplication", "validity"].contains(name));
                promised.push("gap-free-order");
            }
            if self.messaging.redelivery == Redelivery::InOrder {
                promised.retain(|name| *name != "no-duplication");
                promised.push("fifo-order");
            }
            if self.messaging.subscriptions == Subscriptions::FromNow {
                // No node may have been subscribed when a message was sent.
                promised.retain(|name| *name != "validity" && Subscriptions::FromNow.conflict(name).is_none());
                promised.push("fifo-order");
            }
        }
        promised
            .retain(|name| self.settings.is_settled || find(name).is_some_and(|it| it.kind != PropertyKind::Liveness));
        let promises: Map<String, Value> =
            promised.into_iter().map(|name| (name.to_owned(), "always".into())).collect();
        let header = json!({ "format": FORMAT, "system": "", "nodes": names, "crashes": "recover", "faulty_max": names.len(),
            "ok": "taken", "promises": promises });
        serde_json::from_value::<Header>(header).expect("it has all keys").judged_by(&self.settings.options)
    }
}

/// `b 7` or `d 2 7`.
fn of_course(line: &str) -> Option<Fact> {
    let mut words = line.split_ascii_whitespace();
    let (pattern, node) = match words.next()? {
        "b" => (0, None),
        "d" => (1, Some(words.next()?.to_owned())),
        _ => return None,
    };
    let number = Some(words.next()?.parse().ok()?);
    let is_open_ended = !line.ends_with(' ');
    words.next().is_none().then(|| Fact {
        key: COURSE[pattern].0,
        pattern,
        number,
        node,
        is_open_ended,
        ..Fact::default()
    })
}
