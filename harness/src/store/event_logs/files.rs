//! Makes a history from one log file for each node, of a run that temblor did not make.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::{Map, Value, json};
use temblor_checkers::foreign::Utf8;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::{FORMAT, Header};
use temblor_checkers::logs::SUMMARY;
use temblor_checkers::options::Options;
use temblor_checkers::reader::LINE_MAX;
use temblor_checkers::table::{PropertyKind, find};

use super::texts::{Fact, Key, Matcher, Naming};
use super::writer::Writer;
use super::{Arrival, Ending, EventLogs, Promised};
use crate::host::exit::usage;
use crate::host::files::open_regular;
use crate::host::text::{counted, listed};
use crate::store::history::unpacked_from;

/// The form of university courses.
const COURSE: [(Key, &str); 2] = [(Key::Broadcast, "b <number>"), (Key::Deliver, "d <sender> <number>")];
/// As many as the judge supports nodes.
const FILES_MAX: usize = 1_024;
/// What is judged by default, if there are texts with this key.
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
    pub crashed: Vec<String>,
    pub is_settled: bool,
    pub options: Options,
}

/// Where the ops of such a history come from.
pub(crate) struct Source {
    /// By op: its line in its node's file, or 0.
    pub lines: Vec<u32>,
    /// What was read, assumed and skipped.
    pub sentences: Vec<String>,
}

/// The log of one node.
struct LogFile {
    name: String,
    number: u64,
    path: PathBuf,
}

/// Whether these are logs in the form of courses. A node may have logged nothing.
pub(crate) fn are_of_course(paths: &[PathBuf]) -> bool {
    let fits = |path: PathBuf| {
        let mut line = Vec::new();
        open(&path).and_then(|file| file.take(100).read_until(b'\n', &mut line)).is_ok()
            && of_course(&String::from_utf8_lossy(&line)).is_some()
    };
    let mut files = paths
        .iter()
        .filter(|path| !path.join("history.jsonl").exists())
        .flat_map(|path| expand(path).unwrap_or_default());
    files.any(|(_, path)| fits(path))
}

/// Writes the history to a file without a name.
pub(crate) fn convert(paths: &[PathBuf], settings: &Settings) -> Result<(File, Source)> {
    let own = Vec::from_iter(settings.texts.iter().map(|(key, text)| (*key, &**text)));
    let (files, texts) = (named(paths)?, if own.is_empty() { &COURSE[..] } else { &own });
    let naming = Naming::of(texts).map_err(|(at, why)| usage(format!("{:?}: {why}", texts[at].1)))?;
    let names = Vec::from_iter(files.iter().map(|file| file.name.clone()));
    let mut logs = EventLogs::new(&names, naming, settings.is_settled);
    files.iter().enumerate().for_each(|(node, file)| logs.alias(node, &file.number.to_string()));
    let known = listed(
        files
            .iter()
            .map(|file| format!("{} (number {})", file.name, file.number))
            .collect::<Vec<_>>()
            .iter()
            .map(String::as_str),
    );
    let find = |name: &String| {
        let node = logs.node_called(name).or_else(|| files.iter().position(|file| file.path.ends_with(name)));
        node.ok_or_else(|| usage(format!("--crashed {name}: no such node; the nodes are {known}")))
    };
    let crashed: BTreeSet<usize> = settings.crashed.iter().map(find).collect::<Result<_>>()?;
    let (mut sentences, mut skipped) = (
        vec![format!("read the logs of {known}; timestamps are not used, and line numbers refer to each node's file")],
        Vec::new(),
    );
    for (node, file) in files.iter().enumerate() {
        let fill = |text: &str| text.replace("{name}", &file.name).replace("{number}", &file.number.to_string());
        let matcher = (!own.is_empty()).then(|| Matcher::new(texts, fill));
        let read = logs.read_file(node, &file.path, matcher.as_ref(), crashed.contains(&node));
        skipped.extend(read.with_context(|| format!("failed to read {}", file.path.display()))?);
    }
    sentences.extend(
        crashed
            .is_empty()
            .then(|| "assumed: no node crashed, so `survives` holds (list crashes with --crashed)".to_owned()),
    );
    sentences.extend(
        (!settings.is_settled)
            .then(|| "not checked: liveness (add --settled if all messages had time to arrive)".to_owned()),
    );
    sentences.extend((!skipped.is_empty()).then(|| format!("skipped: {}", listed(skipped.iter().map(String::as_str)))));
    let mut file = tempfile::tempfile().context("failed to create a temporary file")?;
    let lines = logs.write(&mut file, texts, settings, &crashed).context("failed to write a temporary file")?;
    Ok((file, Source { lines, sentences }))
}

impl EventLogs {
    /// Returns what it has skipped, in words.
    fn read_file(
        &mut self,
        node: usize,
        path: &Path,
        matcher: Option<&Matcher>,
        has_crashed: bool,
    ) -> io::Result<Vec<String>> {
        let (mut file, mut bytes, mut at) = (open(path)?, Vec::new(), Arrival::default());
        let (mut ending, mut skipped, mut others) =
            (if has_crashed { Ending::Killed } else { Ending::Complete }, Vec::new(), (0_u64, 0));
        self.begin(node, at);
        while !self.summary.truncated && file.by_ref().take(LINE_MAX as u64).read_until(b'\n', &mut bytes)? > 0 {
            at.line = at.line.saturating_add(1);
            if bytes.len() == LINE_MAX {
                return Err(io::Error::other(format!("line {} is longer than {LINE_MAX} bytes", at.line)));
            }
            // `d 2 1` may be the beginning of `d 2 17`.
            if !bytes.ends_with(b"\n") && (has_crashed || !self.summary.settled) {
                skipped.push(format!("the unfinished last line of {}", path.display()));
                ending = ending.max(Ending::Unflushed);
                break;
            }
            let line = String::from_utf8_lossy(&bytes);
            match (matcher, line.trim_end_matches(['\r', '\n'])) {
                (Some(matcher), line) => matcher.facts(line).for_each(|fact| self.push(node, 0, at, fact)),
                (None, line) => match of_course(line) {
                    Some(fact) => self.push(node, 0, at, fact),
                    None if line.trim().is_empty() => {}
                    None => others = (others.0 + 1, if others.0 == 0 { at.line } else { others.1 }),
                },
            }
            bytes.clear();
        }
        let (count, first) = others;
        skipped.extend((count > 0).then(|| {
            format!("{} from {}:{first} on", counted(count, "unrecognized line", "unrecognized lines"), path.display())
        }));
        self.end(node, Arrival::default(), ending);
        Ok(skipped)
    }

    fn write(
        mut self,
        file: &mut File,
        texts: &[(Key, &str)],
        settings: &Settings,
        crashed: &BTreeSet<usize>,
    ) -> io::Result<Vec<u32>> {
        let names = Vec::from_iter(self.nodes.iter().map(|node| node.name.clone()));
        let (header, mut guarantees) = (header(&names, texts, settings), Guarantees::default());
        guarantees.logs = texts.iter().map(|(key, _)| (key.name().to_owned(), names.clone())).collect();
        let resolved = self.resolve(Promised::of(&header), false, false);
        let mut writer = Writer::new(file, &self, resolved, false);
        writer.op("nemesis", "info", "run", &guarantees.header_with_checksum(&header))?;
        writer.events_until(0, 0)?;
        for name in crashed.iter().map(|node| &names[*node]) {
            writer.op("nemesis", "invoke", "kill", &json!({ "node": name }))?;
            writer.op(name, "info", "exit", &json!({ "status": "signal 9" }))?;
        }
        writer.op("nemesis", "info", SUMMARY, &json!(self.summary))?;
        let unsettled = (!settings.is_settled).then_some("the run may not have settled (if it had, add --settled)");
        writer.op("nemesis", "ok", "drained", &json!({ "unsettled": unsettled }))?;
        writer.finish()
    }
}

fn header(names: &[String], texts: &[(Key, &str)], settings: &Settings) -> Header {
    let usual = USUAL.iter().filter(|(_, key)| settings.promises.is_empty() && texts.iter().any(|(its, _)| its == key));
    let all = usual.map(|(name, _)| *name).chain(settings.promises.iter().map(String::as_str));
    let judged =
        all.filter(|name| settings.is_settled || find(name).is_some_and(|it| it.kind != PropertyKind::Liveness));
    let promises = Map::from_iter(judged.map(|name| (name.to_owned(), Value::from("always"))));
    let header = json!({ "format": FORMAT, "system": "", "nodes": names, "crashes": "recover", "faulty_max": names.len(),
        "ok": "taken", "promises": promises });
    serde_json::from_value::<Header>(header).expect("it has all keys").judged_by(&settings.options)
}

fn open(path: &Path) -> io::Result<impl BufRead + use<>> {
    Ok(BufReader::with_capacity(1 << 16, Utf8::new(unpacked_from(open_regular(path)?)?)))
}

/// `b 7` or `d 2 7`.
fn of_course(line: &str) -> Option<Fact> {
    let mut words = line.split_ascii_whitespace();
    let (key, node) = match words.next()? {
        "b" => (Key::Broadcast, None),
        "d" => (Key::Deliver, Some(words.next()?.to_owned())),
        _ => return None,
    };
    let number = Some(words.next()?.parse().ok()?);
    words.next().is_none().then_some(Fact { key, id: None, number, node, group: None })
}

/// The files that an argument means: `FILE`, `NAME=FILE`, or a folder. Courses keep other files beside their `.output`.
fn expand(path: &Path) -> io::Result<Vec<(Option<String>, PathBuf)>> {
    let pair = path.to_str().and_then(|text| text.split_once('=')).filter(|_| !path.exists());
    let (name, path) = pair.map_or((None, path), |(name, path)| (Some(name.to_owned()), Path::new(path)));
    if !path.metadata()?.is_dir() {
        return Ok(vec![(name, path.to_owned())]);
    }
    let entries = path.read_dir()?.flatten().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let files = BTreeSet::from_iter(entries.map(|entry| entry.path()).filter(|path| path.is_file()));
    let has = |path: &PathBuf, ending: &str| path.extension().is_some_and(|its| its == ending);
    let ending = ["output", "log"].into_iter().find(|ending| files.iter().any(|path| has(path, ending)));
    Ok(files
        .into_iter()
        .filter(|path| ending.is_none_or(|ending| has(path, ending)))
        .map(|path| (None, path))
        .collect())
}

/// Names each node after its file or its folder. Its number is the one in that name, or else its position.
fn named(paths: &[PathBuf]) -> Result<Vec<LogFile>> {
    let mut files = Vec::new();
    for path in paths {
        if path.join(crate::store::logs::TIMES).exists() {
            let advice = "check the run's directory instead, or list one log per node";
            return Err(usage(format!("{} has several logs for each node; {advice}", path.display())));
        }
        files.extend(expand(path).map_err(|error| usage(format!("failed to open {}: {error}", path.display())))?);
    }
    if !(1..=FILES_MAX).contains(&files.len()) {
        return Err(usage(format!("found {} log files, but temblor needs 1 to {FILES_MAX}", files.len())));
    }
    let ways: [fn(&Path) -> Option<&str>; 4] = [
        |path| path.file_name()?.to_str()?.split('.').next(),
        |path| path.file_stem()?.to_str(),
        |path| path.file_name()?.to_str(),
        |path| path.parent()?.file_name()?.to_str(),
    ];
    let is_fit = |name: &&str| (1..=255).contains(&name.len()) && *name != "nemesis";
    let by = |way: fn(&Path) -> Option<&str>| {
        distinct(files.iter().map(|(name, path)| name.as_deref().or(way(path)).filter(is_fit)))
    };
    let names = ways.into_iter().find_map(by);
    let names = names.ok_or_else(|| usage("each log needs a unique name; write NAME=FILE".to_owned()))?;
    let number =
        |name: &&str| name.rsplit(|c: char| !c.is_ascii_digit()).find(|digits| !digits.is_empty())?.parse().ok();
    let numbers = distinct(names.iter().map(number)).unwrap_or_else(|| (1..=names.len() as u64).collect());
    let each = files.iter().zip(names).zip(numbers);
    Ok(each.map(|(((_, path), name), number)| LogFile { name: name.to_owned(), number, path: path.clone() }).collect())
}

/// All values, if none is missing or repeated.
fn distinct<T: Ord>(values: impl Iterator<Item = Option<T>>) -> Option<Vec<T>> {
    values.collect::<Option<Vec<T>>>().filter(|all| BTreeSet::from_iter(all).len() == all.len())
}
