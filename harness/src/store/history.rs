//! From a path to a verdict: opens a history, decompresses and converts it if necessary, and judges it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context, Result, anyhow};
use temblor_checkers::check::{CheckError, check_with};
use temblor_checkers::foreign::{Reading, Settings, Utf8};
use temblor_checkers::header::Header;
use temblor_checkers::judge::{Judge, JudgeError};
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::outage::Outage;
use temblor_checkers::own::OwnChecker;
use temblor_checkers::reader::{ErrorKind, HistoryError, Reader};
use temblor_checkers::steps::{TypedSteps, TypedVerdict};
use temblor_checkers::table::{CHECKERS, COMMIT_ON_QUORUM};
use temblor_checkers::verdict::{Verdict, Witness};
use tempfile::TempDir;

use crate::config::options::{Executor, Gaps, JudgeArgs};
use crate::host::exit::usage;
use crate::host::files::{is_there, open_regular};
use crate::host::terminal::Ticker;
use crate::host::text::quoted_path;
use crate::host::text::suggested;
use crate::store::checker::Program;
use crate::store::event_logs::files::{self, Source};
use crate::store::event_logs::quotes::{self, Quote};
use crate::store::folder::{history_of, trace_of};
use crate::store::manifest::{Manifest, SYSTEM};
use crate::store::ranking::violations;
use crate::store::record::facts::RunFile;
use crate::store::roster::Roster;
use crate::store::shrunk::Shrunk;

mod dissent;
mod foreign;
mod lines;

pub use super::decompression::{FromStart, is_packed, unpacked, unzipped};
pub(crate) use super::decompression::{is_archive, unpacked_from, unzipped_in};
use foreign::Converted;
use lines::Lines;

/// The usual compression of a history by zstd.
const PACKED_TO: u64 = 12;

/// A history that can be read repeatedly from its beginning.
pub struct History {
    file: File,
    /// Its ops in temblor's format, if the file has another.
    converted: Option<Converted>,
    /// Where its ops come from, if it was made from log files.
    source: Option<Source>,
    /// Its name, for errors.
    name: String,
    trace: Option<PathBuf>,
    /// The folder of the logs beside it.
    logs: Option<PathBuf>,
    /// The folder of the file; `None` for stdin.
    folder: Option<PathBuf>,
    /// The unpacked archive, if it was one.
    _unpacked: Option<TempDir>,
    /// Its latest verdict. The public renderers get only a plain witness, and look up its typed steps here.
    judged: Mutex<Option<TypedVerdict>>,
    roster: OnceLock<Roster>,
    /// What its `results.edn` says, if that differs from its latest verdict.
    dissent: Mutex<Option<String>>,
}

/// Removes the figures that mean nothing in a history without times.
fn remove_durations(verdict: &mut Verdict) {
    verdict.counts.recoveries.clear();
    if let Some(visibility) = verdict.statistics.as_mut().and_then(|statistics| statistics.visibility.as_mut()) {
        visibility.stable_latencies = None;
    }
}

impl History {
    /// The history at `path`: a file, a run folder, Jepsen's store or a folder in it, or `-` for stdin.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_with(path, Settings::default())
    }

    /// The same, with what the user knows about a history of another tool.
    pub(crate) fn open_with(path: &Path, mut settings: Settings) -> Result<Self> {
        let (file, name, trace) = if path == Path::new("-") {
            let file = spool(io::stdin().lock()).context("failed to keep a copy of stdin")?;
            (file, "the history on stdin".to_owned(), None)
        } else {
            present(path)?;
            if let Some(unpacked) = unzipped(path)? {
                let inside = Self::open_with(unpacked.path(), settings)?;
                return Ok(Self { name: path.display().to_string(), _unpacked: Some(unpacked), ..inside });
            }
            let history = locate(path);
            let name = history.display().to_string();
            foreign::add_run(&mut settings, &history);
            (open_regular(&history).with_context(|| format!("failed to open {name}"))?, name, trace_of(&history))
        };
        let converted = foreign::convert(&file, &settings).with_context(|| format!("failed to read {name}"))?;
        let (judged, roster, dissent) = Default::default();
        let logs = locate(path).with_file_name("nodes").canonicalize().ok().filter(|_| path != Path::new("-"));
        let folder = (path != Path::new("-")).then(|| locate(path).with_file_name("."));
        Ok(Self { file, converted, source: None, name, trace, logs, folder, _unpacked: None, judged, roster, dissent })
    }

    /// The history that one log file for each node gives.
    pub(crate) fn of_logs(paths: &[PathBuf], settings: &files::Settings) -> Result<Self> {
        let (file, source) = files::convert(paths, settings)?;
        let (converted, trace, logs, folder, _unpacked, judged, roster, dissent) = Default::default();
        let (source, name) = (Some(source), "the logs".to_owned());
        Ok(Self { file, converted, source, name, trace, logs, folder, _unpacked, judged, roster, dissent })
    }

    /// What was read, assumed and skipped, if it was made from log files.
    pub(crate) fn log_reading(&self) -> Option<&[String]> {
        Some(&self.source.as_ref()?.sentences)
    }

    /// Judges it; it is read once or twice. If it names a checker program that the user trusts, this starts it.
    pub fn judge(&self, options: &Options) -> Result<Verdict> {
        Ok(self.judge_typed(options)?.verdict)
    }

    /// Like [`History::judge`], with typed reasons and witnesses.
    pub(crate) fn judge_typed(&self, options: &Options) -> Result<TypedVerdict> {
        if options.require.iter().flatten().any(|name| name == COMMIT_ON_QUORUM) && self.is_of_processes() {
            return Err(needs_virtual_time());
        }
        let located = |error| match (error, &self.converted) {
            (CheckError::History(HistoryError { line, what: ErrorKind::Line(what), .. }), Some(_)) => {
                anyhow!("line {}: {what}", self.lines(&[line - 1]).map_or(line, |lines| lines[0]))
            }
            (error, _) => error.into(),
        };
        let ask = |checker: &OwnChecker, ops| {
            Some(Program::of(&self.at_hand(checker)).ask(|| self.bytes(), ops, self.logs.as_deref()))
        };
        let _ticker = self.source.as_ref().map(|_| Ticker::start("checking the events"));
        let mut typed = check_with(|| self.text(), options, ask).map_err(located).with_context(|| self.failed())?;
        if !self.has_times() {
            remove_durations(&mut typed.verdict);
        }

        let dissent =
            self.converted.as_ref().and_then(|converted| dissent::of(&self.file, converted, options, &typed.verdict));
        *self.dissent.lock().unwrap_or_else(PoisonError::into_inner) = dissent;
        Ok(self.judged.lock().unwrap_or_else(PoisonError::into_inner).insert(typed).clone())
    }

    /// Takes a verdict that is known already as its latest one.
    pub(crate) fn with_verdict(self, judged: &TypedVerdict) -> Self {
        Self { judged: Mutex::new(Some(judged.clone())), ..self }
    }

    /// Whether the record beside it says that it ran on real processes.
    fn is_of_processes(&self) -> bool {
        self.folder().is_some_and(|run| RunFile::read(run).executor.as_deref() == Some(Executor::Processes.name()))
    }

    /// The verdict of the test that wrote it, in words, if that differs from its latest one.
    pub(crate) fn dissent(&self) -> Option<String> {
        self.dissent.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The typed steps of a witness of its latest verdict; none for any other. It is judged first, if it never was.
    pub(crate) fn steps_of(&self, witness: &Witness) -> Result<TypedSteps> {
        let judged = || self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        if judged().is_none() {
            self.judge(&Options::default())?;
        }
        Ok(judged().as_ref().and_then(|typed| typed.steps_of(witness)).cloned().unwrap_or_default())
    }

    /// The definition of a built-in property, in the form of its latest verdict.
    pub(crate) fn definition(&self, property: &str) -> Option<&'static str> {
        self.judged.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.definition(property)
    }

    /// The effects of its faults, by class and name. It is judged first, unless it has been.
    pub(crate) fn effects(&self) -> BTreeMap<(String, String), u64> {
        let known = || Some(self.judged.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.effects.clone());
        known().or_else(|| self.judge(&Options::default()).ok().and_then(|_| known())).unwrap_or_default()
    }

    /// The outages that its latest verdict has found, the longest first; `None` unless it is of a real system.
    pub(crate) fn outages(&self) -> Option<Vec<Outage>> {
        self.judged.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.outages.clone()
    }

    /// Its content from the beginning, as JSON lines.
    pub fn bytes(&self) -> Result<Box<dyn Read + '_>> {
        Ok(Box::new(Lines::new(self.text().with_context(|| self.failed())?)))
    }

    fn text(&self) -> io::Result<impl Read + '_> {
        unpacked(self.converted.as_ref().map_or(&self.file, |converted| &converted.file)).map(Utf8::new)
    }

    /// How its ops were understood, if it comes from another tool.
    pub(crate) fn reading(&self) -> Option<&Reading> {
        self.converted.as_ref()?.imported.reading.as_ref()
    }

    /// Whether the times of its ops were measured. Log files and some histories of other tools only give an order.
    pub(crate) fn has_times(&self) -> bool {
        self.source.is_none() && self.converted.as_ref().is_none_or(|converted| converted.imported.has_times)
    }

    /// The name of its file.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The log lines that the steps of a witness were made from, by the index of each op.
    pub(crate) fn quotes(&self, witness: &Witness) -> Vec<(u64, Quote)> {
        let indices: Vec<u64> = witness.steps.iter().map(|step| step.index).collect();
        match (&self.source, &self.logs) {
            (Some(source), _) => indices
                .iter()
                .flat_map(|index| source.quotes(*index).into_iter().map(|quote| (*index, quote)))
                .collect(),
            (None, Some(folder)) => quotes::saved(folder, &indices),
            (None, None) => Vec::new(),
        }
    }

    /// The lines in its file, from 1, of the ops with these indices.
    pub(crate) fn lines(&self, indices: &[u64]) -> Result<Vec<u64>> {
        if let Some(source) = &self.source {
            return Ok(indices
                .iter()
                .map(|index| source.quotes(*index).last().map_or(0, |quote| quote.line))
                .collect());
        }
        let mut found: Vec<u64> = indices.iter().map(|index| index + 1).collect();
        if let Some(Converted { imported, .. }) = &self.converted {
            let line = |(index, own): (&u64, u64)| imported.lines.get(*index as usize).copied().unwrap_or(own);
            return Ok(indices.iter().zip(found).map(line).collect());
        }
        // Beside a trace is the history as temblor wrote it, which may be long.
        let last = indices.iter().max().filter(|_| self.trace.is_none()).map_or(0, |last| last + 1);
        let mut lines = Lines::new(self.text()?);
        for index in 0..last {
            let Some(line) = lines.advance().with_context(|| self.failed())? else { break };
            if line != index + 1 {
                found.iter_mut().zip(indices).filter(|(_, of)| **of == index).for_each(|(found, _)| *found = line);
            }
        }
        Ok(found)
    }

    /// The judge's options of its run.
    pub fn options(&self) -> Result<Options> {
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        Ok(reader.header().map(Header::options).unwrap_or_default())
    }

    /// The checker program that it names, if any.
    pub(crate) fn own_checker(&self) -> Result<Option<OwnChecker>> {
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        Ok(reader.header().and_then(|header| Some(self.at_hand(header.checker.as_ref()?))))
    }

    /// Its checker: the one that came in its archive, unless the user has run the original here.
    fn at_hand(&self, checker: &OwnChecker) -> OwnChecker {
        let packed = || {
            let folder = self.folder.as_ref()?.canonicalize().ok()?;
            Manifest::read(&folder).ok()??.checker(checker, &folder.join(SYSTEM))
        };
        packed().filter(|_| !Program::of(checker).is_ready()).unwrap_or_else(|| checker.clone())
    }

    /// The folder with the other files of its run.
    pub(crate) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    /// What shrinking has found, if this is the first violation of its latest verdict.
    pub(crate) fn shrunk(&self, witness: &Witness) -> Option<Shrunk> {
        let judged = self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        let (property, first) = *violations(&judged.as_ref()?.verdict).first()?;
        (first == witness).then(|| Shrunk::read(self.folder()?, &property.property))?
    }

    /// The roles, members and versions of its nodes.
    pub(crate) fn roster(&self) -> Result<&Roster> {
        if let Some(roster) = self.roster.get() {
            return Ok(roster);
        }
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        let judged = self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        let roster = match reader.header() {
            Some(header) if judged.as_ref().is_some_and(|judged| !judged.has_changing_nodes) => Roster::of(header),
            Some(header) => Roster::read(header, self.bytes()?).with_context(|| self.failed())?,
            None => Roster::default(),
        };
        Ok(self.roster.get_or_init(|| roster))
    }

    /// The names of its nodes, in the order of its first line.
    pub fn nodes(&self) -> Result<Vec<String>> {
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        Ok(reader.names().iter().map(|(_, name)| name.to_owned()).collect())
    }

    /// The approximate uncompressed size of the history and its trace.
    pub fn bytes_about(&self) -> u64 {
        let length = |file: Option<std::fs::Metadata>| file.map_or(0, |facts| facts.len());
        let packed = |name: &str| if name.ends_with(".zst") || name.ends_with(".gz") { PACKED_TO } else { 1 };
        let trace = self.trace.as_deref();
        let of_trace = length(trace.and_then(|path| path.metadata().ok()));
        let times = packed(&trace.map_or(String::new(), |path| path.display().to_string()));
        length(self.file.metadata().ok()) * packed(&self.name) + of_trace * times
    }

    /// The error message if it can't be read.
    pub fn failed(&self) -> String {
        format!("failed to read {}", self.name)
    }

    /// The trace in the same folder, if there is one.
    pub fn trace(&self) -> Option<&Path> {
        self.trace.as_deref()
    }
}

/// Judges the history at `path`.
pub fn judge_path(path: &Path, args: &JudgeArgs) -> Result<Verdict> {
    let options = options(args)?;
    History::open(path)?.judge(&options)
}

/// The file of the history that `path` means, whether it exists or not.
pub(crate) fn locate(path: &Path) -> PathBuf {
    let own = history_of(path);
    if path.is_dir() && !own.exists() { foreign::find(path).unwrap_or(own) } else { own }
}

/// Checks that there is a history at `path`; if not, that is a mistake in the command line.
pub fn present(path: &Path) -> Result<()> {
    let history = locate(path);
    if path == Path::new("-") || is_there(&history)? { Ok(()) } else { Err(absent(path, &history)) }
}

/// The error for `commit-on-quorum` on real processes.
pub(crate) fn needs_virtual_time() -> anyhow::Error {
    usage(format!(
        "{COMMIT_ON_QUORUM} needs a run with --executor sim or lockstep: on real processes, the reports of different nodes arrive in any order"
    ))
}

/// The judge's options; an unknown property is a mistake in the command line.
pub fn options(args: &JudgeArgs) -> Result<Options> {
    let fifo_gaps = args.fifo_gaps.map(|gaps| match gaps {
        Gaps::Forbidden => FifoGaps::Forbidden,
        Gaps::Allowed => FifoGaps::Allowed,
    });
    let options = Options { require: args.require.clone(), fifo_gaps, availability_ppm: args.availability_ppm };
    Judge::new(None, &options).map_err(|error| usage(unknown_property(&error)))?;
    Ok(options)
}

/// The property that was probably meant, or else all of them.
pub(crate) fn unknown_property(error: &JudgeError) -> String {
    let JudgeError::UnknownProperty(name) = error;
    match suggested(name, CHECKERS.iter().map(|checker| checker.name)) {
        meant if meant.is_empty() => error.to_string(),
        meant => format!("unknown property `{name}`{meant} (see `temblor list properties`)"),
    }
}

/// The command line's options or, if there are none, those of the run.
pub fn as_then(args: &JudgeArgs, run: &Path) -> Result<JudgeArgs> {
    let then = History::open(run)?.options()?;
    let fifo_gaps = then.fifo_gaps.map(|gaps| match gaps {
        FifoGaps::Forbidden => Gaps::Forbidden,
        FifoGaps::Allowed => Gaps::Allowed,
    });
    let require = args.require.clone().or(then.require);
    let availability_ppm = then.availability_ppm;
    Ok(JudgeArgs { require, fifo_gaps: args.fifo_gaps.or(fifo_gaps), json: args.json, availability_ppm })
}

/// stdin can be read only once, so it is copied to a file without a name, which disappears with this process.
fn spool(mut input: impl Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(&mut input, &mut file)?;
    Ok(file)
}

fn absent(path: &Path, history: &Path) -> anyhow::Error {
    if let Err(error) = refuse_campaign(path) {
        return error;
    }
    if path.join("test.jepsen").is_file() {
        let why = "temblor can't read test.jepsen, and the test wrote no history.edn, history.txt or jepsen.log";
        return usage(format!("{}: {why}", path.display()));
    }
    if path.is_dir() {
        let advice = "pass a run directory, such as results/latest, or use `temblor check --text` for log files";
        return usage(format!("{} has no history.jsonl; {advice}", path.display()));
    }
    usage(format!("{} does not exist; `temblor run` writes its history to results/latest", history.display()))
}

/// What to do about a campaign in this folder that has not written its reports; `None` for any other folder.
pub(crate) fn unfinished_campaign(path: &Path) -> Option<String> {
    let is_unfinished = path.join("invocation.json").is_file() && !path.join("campaign.json").exists();
    let path = quoted_path(path);
    is_unfinished.then(|| {
        format!(
            "{path} is a campaign or search that was killed, or is still running.\n\
             To continue it:  temblor campaign --resume {path}\n\
             To get a copy with reports:  temblor merge {path}"
        )
    })
}

/// A search is a campaign too, so `results/latest` is often one.
pub(crate) fn refuse_campaign(path: &Path) -> Result<()> {
    if let Some(advice) = unfinished_campaign(path) {
        return Err(usage(format!("{advice}\nIts failed runs, if any, are in {}", path.join("runs").display())));
    }
    if path.join("campaign.json").is_file() {
        let runs = std::fs::read_dir(path.join("runs")).into_iter().flatten().flatten().map(|entry| entry.path());
        let first = runs.filter(|run| run.is_dir()).min();
        let such = first.map_or_else(
            || " (it kept none, because only failed runs are saved)".to_owned(),
            |run| format!(", such as {}; runs.jsonl in the same directory lists all results", run.display()),
        );
        return Err(usage(format!("{} is a campaign; choose one of its runs{such}", path.display())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_first_byte_makes_another_history_of_one_in_json() {
        let text = r#"{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{"format":1,"system":"x","nodes":["n1"],"crashes":"stop","faulty_max":0,"ok":"taken","promises":{"no-creation":"always"}}}
{"index":1,"time":0,"process":"n1","type":"info","f":"deliver","value":17}
"#;
        let folder = tempfile::tempdir().unwrap();
        for byte in 0..=u8::MAX {
            let path = folder.path().join("history.jsonl");
            std::fs::write(&path, [&[byte], &text.as_bytes()[1..]].concat()).unwrap();
            let verdict = History::open(&path).and_then(|history| history.judge(&Options::default()));
            assert_eq!(verdict.is_ok(), byte == b'{', "{byte:#x}");
        }
    }
}
