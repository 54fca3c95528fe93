//! Makes a history from the log files of a run that temblor did not make (`temblor check --text`).
//!
//! The user gives patterns such as `--text 'deliver=got <id>'`, each with a [`PatternKey`] for the event that its lines
//! show. Without patterns, the logs must have the format of university assignments ([`COURSE`]). A file may be shared
//! by several nodes; `<self>` in a pattern then matches the writer's name. The files may hold several runs of the
//! user's test, which are checked separately.
//!
//! `convert` is the entry point. `inputs` finds the files, `reading` collects their events, and `conversion` writes the
//! history. This file runs those steps, and resolves the node names in the user's flags.

mod clocks;
mod conversion;
mod cuts;
mod excerpts;
mod inputs;
mod leader_hints;
mod lines;
mod notices;
mod reading;
mod roles;
mod test_runs;
mod timestamps;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use temblor_checkers::check::check;
use temblor_checkers::encoding::{EncodingError, decode};
use temblor_checkers::messaging::{Messaging, Redelivery, Subscriptions, Wildcards};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Outcome, Verdict};
use tempfile::{SpooledData, SpooledTempFile};

pub(crate) use self::cuts::Cut;
use self::cuts::{NodesByReason, Place, Reason};
use self::inputs::Inputs;
use self::reading::{LogNode, OpenLastLine, Reading, TestRun};
pub(crate) use self::roles::Roles;
use self::test_runs::TestRuns;
use super::quotes::{Quote, Quotes};
use super::texts::{LineMatch, PatternKey, SELF};
use crate::host::exit::usage;
use crate::host::files::open_regular;
use crate::host::terminal::Ticker;
use crate::host::text::{counted, listed};
use crate::store::decompression::{FromStart, unpacked_from};

/// The patterns of the course format, which university assignments prescribe: `b 7` and `d 2 7`.
const COURSE: [(PatternKey, &str); 2] =
    [(PatternKey::Broadcast, "b <number>"), (PatternKey::Deliver, "d <sender> <number>")];
/// The most nodes that the checker supports.
const NODES_MAX: usize = 1_024;
/// The history of one of many test runs stays in memory up to so many bytes.
const IN_MEMORY_MAX: usize = 1 << 20;

/// What the user knows about the files.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// The patterns. Without any, the files have the course format.
    pub texts: Vec<(PatternKey, String)>,
    /// The properties to check. Without any, they follow from the patterns.
    pub promises: Vec<String>,
    /// Which patterns apply to which node. Without roles, every file gets every pattern.
    pub roles: Option<Box<dyn Roles>>,
    /// The nodes that owe no deliveries.
    pub publishers: Vec<String>,
    /// Whether a receiver gets all messages, or only those since it subscribed.
    pub subscriptions: Option<Subscriptions>,
    /// Whether messages that a restarted node gets again must be in order.
    pub redelivery: Option<Redelivery>,
    /// The nodes that only subscribe to some groups of messages, each with its groups.
    pub subscribes: Vec<(String, Vec<String>)>,
    /// The syntax of wildcards in the names of groups, if they have any.
    pub wildcards: Option<Wildcards>,
    /// The groups whose messages may arrive in other groups, each with those.
    pub routes: Vec<(String, Vec<String>)>,
    /// The sets of nodes that each count as one receiver.
    pub consumer_groups: Vec<Vec<String>>,
    pub restart_forgets: bool,
    /// The nodes that crashed (`--crashed`).
    pub crashed: Vec<String>,
    /// The places where logs lack lines (`--cut`).
    pub cuts: Vec<Cut>,
    /// Whether logs are whole even if they are empty or seem to begin late.
    pub are_whole: bool,
    /// Whether all messages had time to arrive, so that liveness can be checked.
    pub is_settled: bool,
    /// How far the clocks that stamped the lines differ at most, in us. Without it, timestamps are not compared.
    pub clock_skew_us: Option<u64>,
    /// The checker's options.
    pub options: Options,
}

/// The log lines behind the ops of a converted history.
pub(crate) struct Source {
    quotes: Quotes,
    /// The number of each op's quote.
    quote_numbers: Vec<u32>,
    /// What was read, assumed and skipped.
    pub sentences: Vec<String>,
}

/// Writes the histories of the test runs that were read.
struct Conversion<'a> {
    settings: &'a Settings,
    patterns: &'a [(PatternKey, &'a str)],
    reading: &'a Reading<'a>,
    /// The nodes of the system. A shared file may also have the lines of clients and other services.
    members: BTreeSet<usize>,
    /// The nodes that owe no deliveries.
    publishers: BTreeSet<usize>,
    /// Which messages each receiver owes, and in which order it may get them again.
    messaging: Messaging,
    crashed: BTreeSet<usize>,
    /// The nodes whose logs lack lines, by reason.
    cuts: NodesByReason,
    /// Whether reading stopped at the limit of events or test runs.
    is_truncated: bool,
}

impl Settings {
    /// Whether the user gave no patterns, so that the files must have the [`COURSE`] format.
    fn uses_course_format(&self) -> bool {
        self.texts.is_empty()
    }

    /// Whether patterns say whose line each is. Otherwise each file is a node.
    fn has_shared_files(&self) -> bool {
        self.texts.iter().any(|(_, text)| text.contains(SELF))
    }

    /// Checks that `follows` lines have something to be compared with, unless other patterns give something to check.
    fn check_leaders(&self) -> Result<()> {
        let is_judged = |(key, text): &(PatternKey, String)| {
            matches!(key, PatternKey::Leader | PatternKey::Deliver | PatternKey::Vote | PatternKey::State)
                || *key == PatternKey::Follows && text.contains("<term")
        };
        let has_follows = self.texts.iter().any(|(key, _)| *key == PatternKey::Follows);
        if has_follows && !self.texts.iter().any(is_judged) {
            return Err(usage("a `follows` pattern without <term> needs a `leader` pattern, to show who really leads"));
        }
        Ok(())
    }

    /// Checks that in shared files, every pattern can tell which node wrote its line.
    fn check_writers(&self) -> Result<()> {
        let needs_writers = self.has_shared_files() && self.texts.iter().all(|(key, _)| *key != PatternKey::Node);
        match self.texts.iter().find(|(key, text)| *key != PatternKey::Run && !text.contains(SELF)) {
            Some((_, text)) if needs_writers => Err(usage(format!(
                "{text:?} does not say whose line it is, but another pattern does; add <self> to it, or add --text 'node=PATTERN' with <node>"
            ))),
            _ => Ok(()),
        }
    }
}

impl Source {
    /// The lines that the op with this index was made from.
    pub(crate) fn quotes(&self, index: u64) -> Vec<Quote> {
        self.quote_numbers.get(index as usize).map(|number| self.quotes.get(*number)).unwrap_or_default()
    }
}

/// Whether any of these files begins in the course format. One is enough, since a node may have logged nothing.
pub(crate) fn are_of_course(paths: &[PathBuf]) -> bool {
    let mut inputs = Inputs::default();
    for path in paths.iter().filter(|path| !path.join("history.jsonl").exists()) {
        // An error is reported later, when the path is read.
        let _ = inputs.add(path);
    }

    let mut files = inputs.logs.iter().flat_map(|log| &log.paths).filter(|path| path.is_file());
    files.any(|path| match first_line(path) {
        Ok(line) => line.split('\r').next().and_then(parse_course_line).is_some(),
        // These can't be a history. Reading them as logs tells the user what is wrong.
        Err(error) => is_encoding_error(&error) && (paths.len() > 1 || path.extension() == Some("output".as_ref())),
    })
}

/// The beginning of a file's first line, after decompression.
fn first_line(path: &Path) -> io::Result<String> {
    let mut head = Vec::new();
    decode(unpacked_from(open_regular(path)?)?)?.take(100).read_to_end(&mut head)?;
    head.lines().next().unwrap_or(Ok(String::new()))
}

fn is_encoding_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<EncodingError>())
}

/// Writes the history to a file without a name. Of several test runs, one decides the result and is written: the first
/// with a violation, or else the first without a verdict, or else the one with the most checks.
pub(crate) fn convert(paths: &[PathBuf], settings: &Settings) -> Result<(File, Source)> {
    let user_patterns: Vec<(PatternKey, &str)> = settings.texts.iter().map(|(key, text)| (*key, &**text)).collect();
    let patterns = if user_patterns.is_empty() { &COURSE[..] } else { &user_patterns };
    settings.check_writers()?;
    settings.check_leaders()?;
    let inputs = Inputs::from_arguments(paths)?;

    let reading = Reading::read(&inputs, patterns, settings, OpenLastLine::Skip)?;

    // A last line without a newline was skipped, though it is usually whole. Read again with such lines, and use that
    // history unless it has a violation: none may rest on a line that could be cut off.
    let can_read_again = !inputs.logs.iter().flat_map(|log| &log.paths).any(|path| lines::is_pipe(path));
    if reading.has_open_last_line
        && can_read_again
        && let Ok(trusting) = Reading::read(&inputs, patterns, settings, OpenLastLine::Trust)
    {
        let (file, source) = history_of(trusting, &inputs, patterns, settings)?;
        if check(|| Ok(FromStart { file: &file, at: 0 }), &settings.options)?.outcome != Outcome::Violation {
            return Ok((file, source));
        }
    }
    history_of(reading, &inputs, patterns, settings)
}

/// Applies the user's flags to the events that were read, and writes the history.
fn history_of(
    mut reading: Reading<'_>,
    inputs: &Inputs,
    patterns: &[(PatternKey, &str)],
    settings: &Settings,
) -> Result<(File, Source)> {
    let is_truncated = reading.is_full();
    // Run 0 has the events before the first line that matches the `run` pattern. If there are none, no test run can
    // have lost its beginning.
    let has_beginning = !reading.runs.contains_key(&0);
    let mut runs: Vec<TestRun> = std::mem::take(&mut reading.runs).into_values().collect();
    for run in &mut runs {
        run.add_nodes(&reading.nodes);
        // Deliveries that have a number but no sender must all come from the one node that broadcasts.
        if reading.naming.has_one_sender() {
            run.events.assume_one_sender()?;
        }
    }

    let mut members =
        if settings.has_shared_files() { members(&reading.nodes, &runs) } else { (0..reading.nodes.len()).collect() };
    // An empty log stands for a node too, though it has no events.
    members.extend((0..reading.nodes.len()).filter(|node| reading.is_empty(*node)));
    let find = |flag: &str, name: &str| node_called(flag, name, &reading.nodes, inputs);
    let crashed = settings.crashed.iter().map(|name| find("--crashed", name)).collect::<Result<_>>()?;
    let publishers = settings.publishers.iter().map(|name| find("--publishers", name)).collect::<Result<_>>()?;

    let messaging = messaging_from_flags(settings, &reading.nodes, inputs)?;

    let cuts = declared_cuts(settings, inputs, &reading, &members, is_truncated)?;
    let mut conversion = Conversion {
        settings,
        patterns,
        reading: &reading,
        members,
        publishers,
        messaging,
        crashed,
        cuts,
        is_truncated,
    };
    // Add the logs that are rotated, are empty, or seem to begin late in the given test run.
    conversion.infer_cuts(if has_beginning { None } else { runs.first() });
    let mut sentences = conversion.sentences(inputs);
    let count = runs.len();
    for (nth, run) in runs.iter_mut().enumerate() {
        let is_first = nth == 0;
        let is_last = nth + 1 == count;
        conversion.apply_cuts(run, is_first, is_last);
    }

    let (file, quote_numbers) = write_deciding_run(&conversion, runs, &mut sentences)?;
    Ok((file, Source { quotes: reading.quotes, quote_numbers, sentences }))
}

/// Which messages each receiver owes, by the user's flags. Fails if that contradicts a property to check.
fn messaging_from_flags(settings: &Settings, nodes: &[LogNode], inputs: &Inputs) -> Result<Messaging> {
    let mut messaging = settings.messaging(&Vec::from_iter(nodes.iter().map(|node| node.name.clone())));
    for (name, groups) in &settings.subscribes {
        let node = &nodes[node_called("--subscribes", name, nodes, inputs)?];
        messaging.subscribes.entry(node.name.clone()).or_default().extend_from_slice(groups);
    }

    for names in &settings.consumer_groups {
        let mut group = Vec::new();
        for name in names {
            let name = &nodes[node_called("--consumer-group", name, nodes, inputs)?].name;
            if messaging.consumer_groups.iter().chain([&group]).flatten().any(|member| member == name) {
                return Err(usage(format!("--consumer-group: {name} is in a consumer group already")));
            }
            group.push(name.clone());
        }
        messaging.consumer_groups.push(group);
    }

    if let Some(([first, second], filter)) = messaging.undeclared_sharing() {
        return Err(usage(format!(
            "{first} and {second} share the messages of {filter}; list all nodes that do in one --consumer-group"
        )));
    }

    // Refuse a property that needs every message at every node, if subscribers may miss some.
    let promises = settings.options.require.as_ref().unwrap_or(&settings.promises);
    if let Some(why) = promises.iter().find_map(|name| messaging.conflict(name)) {
        return Err(usage(why));
    }
    Ok(messaging)
}

/// Finds the nodes that each `--cut` applies to.
fn declared_cuts(
    settings: &Settings,
    inputs: &Inputs,
    reading: &Reading<'_>,
    members: &BTreeSet<usize>,
    is_truncated: bool,
) -> Result<NodesByReason> {
    let mut cuts = NodesByReason::new();
    for (position, cut) in settings.cuts.iter().enumerate() {
        // A cut between two files of one log was applied while they were read.
        if inputs.logs.iter().flat_map(|log| log.paths.array_windows()).any(|[file, next]| cut.is_between(file, next)) {
            continue;
        }

        let nodes = cuts.entry(Reason::Declared(cut.place)).or_default();
        match cut.node() {
            Some(name) => {
                let node = node_called("--cut", name, &reading.nodes, inputs)?;
                nodes.extend(nodes_covered_by(node, name, reading, members));
            }
            None => nodes.extend(members),
        }
        if matches!(cut.place, Place::After(_)) && !reading.applied_cuts.contains(&position) && !is_truncated {
            return Err(usage(format!("--cut {cut}: the log has no such line")));
        }
    }
    Ok(cuts)
}

/// Writes the history of the test run that decides the result, and returns it with the number of each op's quote. If
/// there are several runs, each is checked, and `sentences` gets a summary.
fn write_deciding_run(
    conversion: &Conversion<'_>,
    mut runs: Vec<TestRun>,
    sentences: &mut Vec<String>,
) -> Result<(File, Vec<u32>)> {
    let failed = "failed to write a temporary file";
    let ticker = Ticker::start("ordering the events");
    let count = runs.len();
    if count == 1 {
        let mut file = tempfile::tempfile().context(failed)?;
        let quote_numbers = conversion.write(runs.remove(0), &mut file).context(failed)?;
        return Ok((file, quote_numbers));
    }

    let mut results = TestRuns::new();
    for (nth, run) in (1..).zip(runs) {
        ticker.set(format!("checking run {nth} of {}", counted(count, "test run", "test runs")));
        let title = run.title.clone();
        let mut history = SpooledTempFile::new(IN_MEMORY_MAX);
        let quote_numbers = conversion.write(run, &mut history).context(failed)?;
        let history = history.into_inner();
        let verdict = check_history(&history, &conversion.settings.options)?;
        results.add(title, (history, quote_numbers), &verdict);
    }

    let ((history, quote_numbers), summary) = results.finish();
    sentences.extend(summary);
    Ok((into_file(history).context(failed)?, quote_numbers))
}

/// The names in shared files that count as nodes: those with events, and those that differ from one only in digits.
fn members(nodes: &[LogNode], runs: &[TestRun]) -> BTreeSet<usize> {
    let stem = |node: usize| nodes[node].name.replace(|c: char| c.is_ascii_digit(), "");
    let stems: BTreeSet<String> = runs.iter().flat_map(|run| &run.active).map(|node| stem(*node)).collect();
    (0..nodes.len()).filter(|node| stems.contains(&stem(*node))).collect()
}

/// The node that the value of a flag means.
fn node_called(flag: &str, name: &str, nodes: &[LogNode], inputs: &Inputs) -> Result<usize> {
    if let Some(node) = nodes.iter().position(|node| node.name == name) {
        return Ok(node);
    }

    // The user may also give a node's number, service or file.
    let node = nodes.iter().position(|node| inputs.logs[node.log].paths.iter().any(|path| node.is_called(name, path)));
    node.ok_or_else(|| {
        let known = listed(nodes.iter().map(|node| node.name.as_str()));
        usage(format!("{flag} {name}: no such node; the nodes are {known}"))
    })
}

/// The nodes that `name` covers: `node` alone, or all members in its file if `name` is that of the file.
fn nodes_covered_by(node: usize, name: &str, reading: &Reading<'_>, members: &BTreeSet<usize>) -> Vec<usize> {
    let nodes = &reading.nodes;
    // With an empty path, only the node's own names can match.
    if nodes[node].is_called(name, Path::new("")) {
        return vec![node];
    }
    members.iter().copied().filter(|other| nodes[*other].log == nodes[node].log).collect()
}

fn check_history(history: &SpooledData, options: &Options) -> Result<Verdict> {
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

/// Parses a line in the course format: `b 7` broadcasts message 7, and `d 2 7` delivers message 7 of node 2.
fn parse_course_line(line: &str) -> Option<LineMatch> {
    let mut words = line.split_ascii_whitespace();
    let (pattern, node) = match words.next()? {
        "b" => (0, None),
        "d" => (1, Some(words.next()?.to_owned())),
        _ => return None,
    };
    let number = Some(words.next()?.parse().ok()?);
    if words.next().is_some() {
        return None;
    }

    // If the line was cut off, a number at its very end may lack digits.
    let is_open_ended = !line.ends_with(' ');
    Some(LineMatch { key: COURSE[pattern].0, pattern, number, node, is_open_ended, ..LineMatch::default() })
}
