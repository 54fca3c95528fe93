//! From a path to a verdict: opens a history, decompresses and converts it if necessary, and judges it.
//!
//! A history is temblor's own, another tool's (such as Jepsen's), or made from log files.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::check::{CheckError, check_with};
use temblor_checkers::encoding::decode;
use temblor_checkers::foreign::{Reading, Settings};
use temblor_checkers::header::Header;
use temblor_checkers::judge::{Judge, JudgeError};
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::own::OwnChecker;
use temblor_checkers::reader::{ErrorKind, HistoryError, Reader};
use temblor_checkers::table::{CHECKERS, COMMIT_ON_QUORUM};
use temblor_checkers::verdict::{Verdict, Witness};
use tempfile::TempDir;

use crate::config::options::{Executor, Gaps, JudgeArgs};
use crate::host::exit::usage;
use crate::host::files::open_regular;
use crate::host::terminal::Ticker;
use crate::host::text::suggested;
use crate::store::checker::Program;
use crate::store::event_logs::files::{self, Source};
use crate::store::event_logs::quotes::{self, Quote};
use crate::store::folder::trace_of;
use crate::store::manifest::{Manifest, SYSTEM};
use crate::store::record::facts::RunFile;
use crate::store::roster::Roster;

mod foreign;
mod jepsen_verdict;
mod lines;
mod location;

pub(crate) use super::decompression::{FromStart, is_packed, unpacked, unzipped};
pub(crate) use super::decompression::{is_archive, unpacked_from, unzipped_in};
use foreign::Converted;
use lines::Lines;
pub(crate) use location::present;
pub(crate) use location::{locate, refuse_campaign, unfinished_campaign};

/// The usual compression ratio of a history with zstd.
const COMPRESSION_RATIO: u64 = 12;

/// A history that can be read repeatedly from its beginning.
pub struct History {
    file: File,
    /// The ops in temblor's format, if the file has another.
    converted: Option<Converted>,
    /// The log lines behind the ops, if the history was made from log files.
    log_source: Option<Source>,
    /// The history's name in error messages.
    name: String,
    /// The trace in the same folder, if there is one.
    trace: Option<PathBuf>,
    /// The folder with the nodes' logs.
    logs: Option<PathBuf>,
    /// The folder of the file; `None` for stdin.
    folder: Option<PathBuf>,
    /// The temporary folder of an unpacked archive, which must outlive the paths above.
    _unpacked: Option<TempDir>,
    /// The nodes' roles, membership and versions, once somebody has asked for them.
    roster: OnceLock<Roster>,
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

    /// Like [`History::open`], with what the user knows about a history of another tool.
    pub(crate) fn open_with(path: &Path, mut settings: Settings) -> Result<Self> {
        if path == Path::new("-") {
            let file = spool(io::stdin().lock()).context("failed to keep a copy of stdin")?;
            return Self::new(file, "the history on stdin".to_owned()).convert_if_foreign(&settings);
        }

        // Fail with a usage error if there is no history. An archive of a run is extracted to a temporary folder.
        present(path)?;
        if let Some(unpacked) = unzipped(path)? {
            let inside = Self::open_with(unpacked.path(), settings)?;
            return Ok(Self { name: path.display().to_string(), _unpacked: Some(unpacked), ..inside });
        }

        // If the path is a folder, find the history's file in it.
        let path = locate(path);
        let name = path.display().to_string();
        // Another tool may have left its log and its results beside the history.
        foreign::add_run(&mut settings, &path);
        let file = open_regular(&path).with_context(|| format!("failed to open {name}"))?;
        let history = Self {
            trace: trace_of(&path),
            logs: path.with_file_name("nodes").canonicalize().ok(),
            folder: Some(path.with_file_name(".")),
            ..Self::new(file, name)
        };
        history.convert_if_foreign(&settings)
    }

    /// A history in temblor's format, without any other files.
    fn new(file: File, name: String) -> Self {
        Self {
            file,
            converted: None,
            log_source: None,
            name,
            trace: None,
            logs: None,
            folder: None,
            _unpacked: None,
            roster: OnceLock::new(),
        }
    }

    fn convert_if_foreign(mut self, settings: &Settings) -> Result<Self> {
        self.converted = foreign::convert(&self.file, settings).with_context(|| self.failed())?;
        Ok(self)
    }

    /// Makes a history from the nodes' log files.
    pub(crate) fn of_logs(paths: &[PathBuf], settings: &files::Settings) -> Result<Self> {
        let (file, source) = files::convert(paths, settings)?;
        Ok(Self { log_source: Some(source), ..Self::new(file, "the logs".to_owned()) })
    }

    /// What was read, assumed and skipped, if the history was made from log files.
    pub(crate) fn log_reading(&self) -> Option<&[String]> {
        Some(&self.log_source.as_ref()?.sentences)
    }

    /// Judges the history, reading it once or twice. If it names a checker program that the user trusts, that is run.
    pub fn judge(&self, options: &Options) -> Result<Verdict> {
        if options.require.iter().flatten().any(|name| name == COMMIT_ON_QUORUM) && self.ran_on_processes() {
            return Err(needs_virtual_time());
        }

        // If the header names a checker program, `check_with` calls this to run it on the first `ops` lines.
        let run_checker = |checker: &OwnChecker, ops| {
            Some(Program::of(&self.checker_to_run(checker)).ask(|| self.bytes(), ops, self.logs.as_deref()))
        };
        // For log files, show a progress message until this function returns.
        let _ticker = self.log_source.as_ref().map(|_| Ticker::start("checking the events"));
        let checked = check_with(|| self.text(), options, run_checker);
        let mut verdict = checked.map_err(|error| self.with_original_line(error)).with_context(|| self.failed())?;
        if !self.has_times() {
            remove_durations(&mut verdict);
        }

        verdict.dissent = self
            .converted
            .as_ref()
            .and_then(|converted| jepsen_verdict::if_different(&self.file, converted, options, &verdict));
        Ok(verdict)
    }

    /// Makes an error in a converted history point to the line of the user's file.
    fn with_original_line(&self, error: CheckError) -> anyhow::Error {
        match error {
            CheckError::History(HistoryError { line, what: ErrorKind::Line(what), .. }) if self.converted.is_some() => {
                anyhow!("line {}: {what}", self.lines(&[line - 1]).map_or(line, |lines| lines[0]))
            }
            error => error.into(),
        }
    }

    /// Whether the run's `run.json` says that it used real processes, not virtual time.
    fn ran_on_processes(&self) -> bool {
        self.folder().is_some_and(|run| RunFile::read(run).executor.as_deref() == Some(Executor::Processes.name()))
    }

    /// Reads the history from its beginning, as JSON lines without blank ones.
    pub fn bytes(&self) -> Result<Box<dyn Read + '_>> {
        Ok(Box::new(Lines::new(self.text().with_context(|| self.failed())?)))
    }

    /// The history in temblor's format, decompressed and transcoded to UTF-8.
    fn text(&self) -> io::Result<impl Read + '_> {
        unpacked(self.converted.as_ref().map_or(&self.file, |converted| &converted.file)).and_then(decode)
    }

    /// How the ops were interpreted, if the history comes from another tool.
    pub(crate) fn reading(&self) -> Option<&Reading> {
        self.converted.as_ref()?.imported.reading.as_ref()
    }

    /// Whether the times of the ops were measured. Log files and some histories of other tools only give an order.
    pub(crate) fn has_times(&self) -> bool {
        self.log_source.is_none() && self.converted.as_ref().is_none_or(|converted| converted.imported.has_times)
    }

    /// The name of the history's file.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The log lines that the steps of a witness were made from, by the index of each op.
    pub(crate) fn quotes(&self, witness: &Witness) -> Vec<(u64, Quote)> {
        let indices: Vec<u64> = witness.steps.iter().map(|step| step.index).collect();
        match (&self.log_source, &self.logs) {
            (Some(source), _) => indices
                .iter()
                .flat_map(|index| source.quotes(*index).into_iter().map(|quote| (*index, quote)))
                .collect(),
            (None, Some(folder)) => quotes::saved(folder, &indices),
            (None, None) => Vec::new(),
        }
    }

    /// The line numbers in the original file, from 1, of the ops with these indices.
    pub(crate) fn lines(&self, indices: &[u64]) -> Result<Vec<u64>> {
        if let Some(source) = &self.log_source {
            return Ok(indices
                .iter()
                .map(|index| source.quotes(*index).last().map_or(0, |quote| quote.line))
                .collect());
        }
        if let Some(Converted { imported, .. }) = &self.converted {
            return Ok(indices
                .iter()
                .map(|&index| imported.lines.get(index as usize).copied().unwrap_or(index + 1))
                .collect());
        }

        // Op i is on line i + 1, unless the file has blank lines. A history with a trace beside it is temblor's own,
        // which has none and may be long, so it isn't scanned.
        let mut numbers: Vec<u64> = indices.iter().map(|index| index + 1).collect();
        let ops_to_scan = if self.trace.is_some() { 0 } else { indices.iter().max().map_or(0, |last| last + 1) };
        let mut lines = Lines::new(self.text()?);
        for index in 0..ops_to_scan {
            let Some(line) = lines.advance().with_context(|| self.failed())? else { break };
            if line != index + 1 {
                for (number, _) in numbers.iter_mut().zip(indices).filter(|(_, wanted)| **wanted == index) {
                    *number = line;
                }
            }
        }
        Ok(numbers)
    }

    /// The options with which the run was judged, from the history's header.
    pub fn options(&self) -> Result<Options> {
        let mut reader = Reader::new(self.bytes()?);
        // The reader knows the header once it has read the first op.
        reader.next().with_context(|| self.failed())?;
        Ok(reader.header().map(Header::options).unwrap_or_default())
    }

    /// The custom checker program that the header names, if any.
    pub(crate) fn own_checker(&self) -> Result<Option<OwnChecker>> {
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        Ok(reader.header().and_then(|header| Some(self.checker_to_run(header.checker.as_ref()?))))
    }

    /// The copy of a checker to run: the one from the run's archive, unless the original is trusted and unchanged
    /// (`is_ready`).
    fn checker_to_run(&self, checker: &OwnChecker) -> OwnChecker {
        match self.archived_checker(checker) {
            Some(archived) if !Program::of(checker).is_ready() => archived,
            _ => checker.clone(),
        }
    }

    /// The checker's copy in the `SYSTEM` folder of an extracted archive, as the archive's manifest describes it.
    fn archived_checker(&self, checker: &OwnChecker) -> Option<OwnChecker> {
        let folder = self.folder.as_ref()?.canonicalize().ok()?;
        Manifest::read(&folder).ok()??.checker(checker, &folder.join(SYSTEM))
    }

    /// The folder with the other files of the run.
    pub(crate) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    /// The roles, membership and versions of the nodes.
    pub(crate) fn roster(&self, verdict: &Verdict) -> Result<&Roster> {
        if let Some(roster) = self.roster.get() {
            return Ok(roster);
        }

        let mut reader = Reader::new(self.bytes()?);
        let first = reader.next().with_context(|| self.failed())?.map(|op| op.without_index().event);
        // The header is enough if the verdict shows that no node has changed.
        let roster = match reader.header() {
            Some(header) if verdict.has_fixed_nodes => Roster::of(header),
            Some(header) => Roster::read(header, self.bytes()?).with_context(|| self.failed())?,
            None => Roster::default(),
        };
        Ok(self.roster.get_or_init(|| roster.with_publishers(first.as_ref())))
    }

    /// The names of the nodes, in the order of the header.
    pub fn nodes(&self) -> Result<Vec<String>> {
        let mut reader = Reader::new(self.bytes()?);
        reader.next().with_context(|| self.failed())?;
        Ok(reader.names().iter().map(|(_, name)| name.to_owned()).collect())
    }

    /// The approximate uncompressed size of the history and its trace.
    pub(crate) fn bytes_about(&self) -> u64 {
        let trace = self.trace().map_or(0, |path| unpacked_size(path.metadata(), &path.to_string_lossy()));
        unpacked_size(self.file.metadata(), &self.name) + trace
    }

    /// The error message for a failure to read the history.
    pub fn failed(&self) -> String {
        format!("failed to read {}", self.name)
    }

    /// The trace in the same folder, if there is one.
    pub(crate) fn trace(&self) -> Option<&Path> {
        self.trace.as_deref()
    }
}

/// Estimates the size of a file after decompression; 0 if it is unknown.
fn unpacked_size(metadata: io::Result<std::fs::Metadata>, name: &str) -> u64 {
    let ratio = if name.ends_with(".zst") || name.ends_with(".gz") { COMPRESSION_RATIO } else { 1 };
    metadata.map_or(0, |metadata| metadata.len()) * ratio
}

/// The error for `commit-on-quorum` on real processes.
pub(crate) fn needs_virtual_time() -> anyhow::Error {
    usage(format!(
        "{COMMIT_ON_QUORUM} needs a run with --executor sim or lockstep: on real processes, the reports of different nodes arrive in any order"
    ))
}

/// The judge's options; an unknown property is a mistake in the command line.
pub(crate) fn options(args: &JudgeArgs) -> Result<Options> {
    let fifo_gaps = args.fifo_gaps.map(|gaps| match gaps {
        Gaps::Forbidden => FifoGaps::Forbidden,
        Gaps::Allowed => FifoGaps::Allowed,
    });
    let options = Options {
        require: args.require.clone(),
        implied: args.implied.clone(),
        fifo_gaps,
        availability_ppm: args.availability_ppm,
    };
    // This judge is built only to validate the names of the properties.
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

/// The options for judging a run as it was judged originally, except where the command line overrides them.
pub(crate) fn as_then(args: &JudgeArgs, run: &Path) -> Result<JudgeArgs> {
    let original = History::open(run)?.options()?;
    let fifo_gaps = original.fifo_gaps.map(|gaps| match gaps {
        FifoGaps::Forbidden => Gaps::Forbidden,
        FifoGaps::Allowed => Gaps::Allowed,
    });
    let implied = if args.require.is_some() { args.implied.clone() } else { original.implied };
    let require = args.require.clone().or(original.require);
    let availability_ppm = original.availability_ppm;
    Ok(JudgeArgs { require, implied, fifo_gaps: args.fifo_gaps.or(fifo_gaps), json: args.json, availability_ppm })
}

/// stdin can be read only once, so it is copied to a file without a name, which disappears with this process.
fn spool(mut input: impl Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(&mut input, &mut file)?;
    Ok(file)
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
