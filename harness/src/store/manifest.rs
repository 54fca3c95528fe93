//! `manifest.json` of an archive: the files of the user's own system that it holds in `system/`, and those that it
//! lacks.
//!
//! The run's own files name the sender's paths. Whoever opens an unpacked archive looks up here what takes their place.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use temblor_checkers::own::OwnChecker;

use crate::host::exit::usage;
use crate::host::files::read_within;
use crate::host::text::first_listed;
use crate::store::checker::{HERE, Program};

/// The manifest's name in an archive.
pub(crate) const MANIFEST: &str = "manifest.json";
/// The folder in an archive with the files of the user's system.
pub(crate) const SYSTEM: &str = "system";
/// The version of the format.
pub(crate) const FORMAT: u32 = 1;

/// The content of `manifest.json`. All paths but `root` are relative to `system/`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub format: u32,
    /// The sender's folder for which `system/` stands.
    pub root: PathBuf,
    /// `None` for a bundled system.
    pub description: Option<PathBuf>,
    /// The folder in which a replay starts.
    pub start: PathBuf,
    pub files: Vec<PathBuf>,
    /// The folders that have to exist, even if they are empty.
    pub folders: Vec<PathBuf>,
    /// Where the system's own programs and images belong, which are not packed.
    pub programs: Vec<PathBuf>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub projects: Vec<Project>,
}

/// A project in which tests start. Its paths are only shown, never opened.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Project {
    pub folder: String,
    /// The commit that was checked out at the export.
    pub commit: Option<String>,
    /// The first few of the project's files that are not packed; `missing_count` counts them all.
    pub missing: Vec<String>,
    pub missing_count: usize,
}

impl Project {
    /// What the sender and the reader of an archive should know.
    pub(crate) fn summary(&self) -> String {
        let commit =
            self.commit.as_ref().map_or("has no git commit".to_owned(), |id| format!("was at commit {id:.64}"));
        let files = match self.missing_count {
            0 => "contains its files".to_owned(),
            count => format!("is missing {} (see {MANIFEST})", first_listed(self.missing.iter().cloned(), count)),
        };
        format!("the test project {commit}; the archive {files}")
    }
}

impl Manifest {
    /// Reads the manifest of an unpacked archive; `None` for any other folder.
    pub(crate) fn read(folder: &Path) -> Result<Option<Self>> {
        let wrong = |why: String| usage(format!("{}: {why}", folder.join(MANIFEST).display()));
        let text = match read_within(folder, MANIFEST) {
            // Other tools use this name too.
            _ if !folder.join(SYSTEM).is_dir() => return Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(|error| wrong(error.to_string()))?,
        };
        let manifest: Self = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        if manifest.format != FORMAT {
            return Err(wrong(format!("it has format {}, but this temblor reads format {FORMAT}", manifest.format)));
        }

        let Self { description, start, files, folders, programs, .. } = &manifest;
        let paths = description.iter().chain([start]).chain(files).chain(folders).chain(programs);
        let outside = paths.into_iter().find(|path| !stays_within(path)).cloned();
        if let Some(path) = outside {
            return Err(wrong(format!("{} points outside {SYSTEM}/", path.display())));
        }
        Ok(Some(manifest))
    }

    /// A word of a command, with the sender's path in it replaced if that file is in this `system/`.
    pub(crate) fn relocated(&self, word: &str, system: &Path) -> String {
        let (option, path) = word.split_at(word.find("=/").map_or(0, |at| at + 1));
        let below = Path::new(path).strip_prefix(&self.root).ok().filter(|below| stays_within(below));
        let moved = below.map(|below| system.join(below)).filter(|moved| moved.exists());
        moved.map_or_else(|| word.to_owned(), |moved| format!("{option}{}", moved.display()))
    }

    /// The checker of a history, in this `system/`. The packed files have to be those of the run. An interpreter is not
    /// packed, so the reader's own one counts.
    pub(crate) fn checker(&self, checker: &OwnChecker, system: &Path) -> Option<OwnChecker> {
        let folder = system.join(self.description.as_ref()?.parent()?);
        let mut moved = checker.clone();
        moved.folder = folder.to_string_lossy().into_owned();
        moved.command = checker.command.iter().map(|word| self.relocated(word, system)).collect();
        moved.hashes = checker.hashes.iter().map(|(name, hash)| (self.relocated(name, system), hash.clone())).collect();

        // A program that is not in the archive is an interpreter. Use the reader's own, with its present hash.
        let program = moved.command.first()?.clone();
        let file = folder.join(program.replace(HERE, &moved.folder));
        if !(file.is_file() && file.starts_with(system)) {
            moved.hashes.remove(&program);
            if !file.is_file() {
                moved.command[0] = file.file_name()?.to_string_lossy().into_owned();
            }
            let current_hashes = Program::of(&moved).hashes().unwrap_or_default();
            moved.hashes.extend(current_hashes.into_iter().filter(|(name, _)| *name == moved.command[0]));
        }
        Some(moved)
    }
}

/// Whether an untrusted relative path stays below its base folder.
pub(crate) fn stays_within(path: &Path) -> bool {
    path.components().all(|part| matches!(part, Component::Normal(_)))
}
