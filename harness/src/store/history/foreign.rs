//! Histories of Jepsen and Maelstrom: finds one in their `store/` folders, and converts it to a temporary file.
//!
//! A store has a folder for each test, and in that one for each run, named by its time. Links named `latest` lead to
//! the last run.

use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use temblor_checkers::encoding::decode_lossy;
use temblor_checkers::foreign::{ImportError, Imported, Settings, import};

use super::unpacked;
use crate::host::exit::usage;
use crate::host::files::open_regular;

/// The files of a run that have its history, the most complete first.
const NAMES: [&str; 4] = ["history.edn", "history.json", "history.txt", "jepsen.log"];
/// The most bytes to read of the beginning of `jepsen.log`.
const LOG_MAX: u64 = 1 << 20;
/// The most bytes to read of `results.edn`.
const RESULTS_MAX: u64 = 16 << 20;

/// A history in temblor's format, and how it was made.
pub(super) struct Converted {
    pub file: File,
    pub imported: Imported,
    pub settings: Settings,
}

/// The history in the folder of a run, or of the last run in a store or in the folder of a test.
pub(super) fn find(folder: &Path) -> Option<PathBuf> {
    let stores = [folder.to_owned(), folder.join("store")];
    let latest = || stores.iter().find_map(|store| history_in_run(&store.join("latest")));
    // Links do not survive every copy of a store.
    let newest = || {
        let below = stores.iter().flat_map(|store| folders(store));
        let runs = below.flat_map(|folder| folders(&folder).into_iter().chain([folder]));
        let mut runs: Vec<PathBuf> = runs.filter(|run| is_time(run)).collect();
        runs.sort_by(|a, b| b.file_name().cmp(&a.file_name()));
        runs.iter().find_map(|run| history_in_run(run))
    };
    history_in_run(folder).or_else(latest).or_else(newest)
}

fn history_in_run(run: &Path) -> Option<PathBuf> {
    NAMES.iter().find_map(|name| file(run, name))
}

/// The file with this name in a folder, compressed or not, unless it is empty.
fn file(folder: &Path, name: &str) -> Option<PathBuf> {
    let mut paths = ["", ".gz", ".zst"].into_iter().map(|ending| folder.join(format!("{name}{ending}")));
    paths.find(|path| path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() > 0))
}

fn folders(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

/// Whether a folder is named like `20260105T100000.000Z`.
fn is_time(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default().as_encoded_bytes();
    name.get(8) == Some(&b'T') && name[..8].iter().all(u8::is_ascii_digit)
}

/// Adds the log and the results of the run that a history belongs to.
pub(super) fn add_run(settings: &mut Settings, history: &Path) {
    let name = history.file_name().unwrap_or_default().to_string_lossy();
    let Some(run) = history.parent().filter(|_| NAMES.iter().any(|known| name.starts_with(known))) else { return };
    // Without these files the verdict states other assumptions, so it is no error if they can't be read.
    let text = |name, bytes_max| {
        let file = open_regular(&file(run, name)?).ok()?;
        decode_lossy(unpacked(&file).ok()?.take(bytes_max)).ok()
    };
    settings.log = text("jepsen.log", LOG_MAX).unwrap_or_default();
    settings.results = text("results.edn", RESULTS_MAX).unwrap_or_default();
}

/// Converts a history; `None` if it is in temblor's format already.
pub(super) fn convert(original: &File, settings: &Settings) -> Result<Option<Converted>> {
    let mut out = BufWriter::with_capacity(1 << 18, Spool(None));
    let error = |error: ImportError| if error.is_of_settings { usage(error.what) } else { error.into() };
    let Some(imported) = import(|| unpacked(original), settings, &mut out).map_err(error)? else { return Ok(None) };
    out.flush().context("failed to keep a converted copy")?;
    let file = out.get_mut().file()?.try_clone()?;
    Ok(Some(Converted { file, imported, settings: settings.clone() }))
}

/// A file without a name that is only created if it is needed.
struct Spool(Option<File>);

impl Spool {
    fn file(&mut self) -> std::io::Result<&mut File> {
        let file = self.0.take().map_or_else(tempfile::tempfile, Ok)?;
        Ok(self.0.insert(file))
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let failed = |error: std::io::Error| std::io::Error::other(format!("failed to keep a converted copy: {error}"));
        self.file().and_then(|file| file.write(bytes)).map_err(failed)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
