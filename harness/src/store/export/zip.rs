//! `zip`: a run folder as one file. `check`, `explain` and `replay` can also read the unpacked folder.

use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::host::files::{open_regular, open_within};
use crate::store::manifest::{MANIFEST, Manifest, SYSTEM};
use crate::store::{logs, shrunk};

/// The files of a run in the archive, in addition to the nodes' logs.
pub(crate) const NAMES: [&str; 9] = [
    "plan.json",
    "run.json",
    "verdict.json",
    "shrunk.json",
    "report.html",
    "history.jsonl",
    "history.jsonl.zst",
    "messages.jsonl",
    "messages.jsonl.zst",
];

/// Further files of a run, which earlier releases did not pack.
pub(super) const LATER_NAMES: [&str; 3] = [shrunk::RESULT, crate::store::replays::FILE, "crash.txt"];

/// What an archive holds beside the files in the run's folder.
#[derive(Debug, Default)]
pub(crate) struct Additions {
    /// A page in place of the run's own.
    pub page: Option<String>,
    /// The files of the user's system, and the folder from which they are read.
    pub system: Option<(Manifest, PathBuf)>,
    /// The text of the description, if it differs from the file.
    pub description: Option<String>,
}

/// Packs a run folder.
///
/// # Errors
/// A file can't be read or is a link that leads out of the folder, or the output can't be written.
pub(crate) fn zip(folder: &Path, out: impl Write + Seek) -> io::Result<()> {
    zip_with(folder, &Additions::default(), out).map(drop)
}

/// Like [`zip`](fn@zip), with more files. Returns the names of the run's own.
pub(crate) fn zip_with(folder: &Path, additions: &Additions, out: impl Write + Seek) -> io::Result<Vec<String>> {
    let mut archive = ZipWriter::new(out);
    let mut packed = Vec::new();
    let logs = logs::names(&folder.join("nodes")).into_iter().chain([logs::TIMES.to_owned()]);
    for name in NAMES.into_iter().chain(LATER_NAMES).map(str::to_owned).chain(logs.map(|name| format!("nodes/{name}")))
    {
        match (open_within(folder, &name), additions.page.as_ref().filter(|_| name == "report.html")) {
            (Err(error), _) if error.kind() != io::ErrorKind::NotFound => return Err(of_file(&name, &error)),
            (_, Some(page)) => add(&mut archive, &name, page.as_bytes(), false)?,
            (Ok(file), None) => add(&mut archive, &name, file, false)?,
            (Err(_), None) => continue,
        }
        packed.push(name);
    }
    if let Some((manifest, root)) = &additions.system {
        add_system(&mut archive, manifest, root, additions.description.as_deref())?;
    }
    archive.finish()?.flush()?;
    Ok(packed)
}

fn add_system(
    archive: &mut ZipWriter<impl Write + Seek>,
    manifest: &Manifest,
    root: &Path,
    description: Option<&str>,
) -> io::Result<()> {
    let named = |path: &Path| Path::new(SYSTEM).join(path).to_string_lossy().into_owned();
    add(archive, MANIFEST, (serde_json::to_string_pretty(manifest)? + "\n").as_bytes(), false)?;
    for folder in &manifest.folders {
        archive.add_directory(named(folder), SimpleFileOptions::default())?;
    }
    for path in &manifest.files {
        let file = open_regular(&root.join(path)).map_err(|error| of_file(&named(path), &error))?;
        let is_program = file.metadata()?.permissions().mode() & 0o100 != 0;
        match description.filter(|_| manifest.description.as_ref() == Some(path)) {
            Some(text) => add(archive, &named(path), text.as_bytes(), false)?,
            None => add(archive, &named(path), file, is_program)?,
        }
    }
    Ok(())
}

fn add(
    archive: &mut ZipWriter<impl Write + Seek>,
    name: &str,
    mut bytes: impl Read,
    is_program: bool,
) -> io::Result<()> {
    // The archive has no time of packing, so the same run always gives the same archive.
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated).large_file(true);
    archive.start_file(name, options.unix_permissions(if is_program { 0o755 } else { 0o644 }))?;
    io::copy(&mut bytes, archive).map(drop)
}

pub(super) fn of_file(name: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{name}: {error}"))
}
