//! The files that a stranger needs to repeat a run of the user's own system, apart from the system's programs.
//!
//! They are those that the description names (`named`), and whatever these import or mention (`references`). The latter must lie in
//! the description's folder, or in a folder that it names. Tests also bring their `project`. Hidden files and virtual environments
//! never count.

mod named;
mod project;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, open_regular, read_text};
use crate::host::paths::normalized;
use crate::host::size::shown;
use crate::host::sort::SortCold;
use crate::store::manifest::{FORMAT, Manifest};

/// The most files, and their size in bytes.
const FILES_MAX: usize = 4_000;
const BYTES_MAX: u64 = 256 << 20;
/// The most entries of folders to look at.
const VISITS_MAX: usize = 200_000;
/// The part of a file in which references are looked for, in bytes.
const TEXT_MAX: u64 = 1 << 20;

/// Why a file is not packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Omission {
    Program,
    Environment,
    Hidden,
    Outside,
    Secret,
    Untracked,
    NoCode,
    Large,
    Wide,
    Unreadable,
}

impl Omission {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Program => "a program or image of the system",
            Self::Environment => "a virtual environment",
            Self::Secret => "possibly a secret; included only if the description refers to it",
            Self::Untracked => "not tracked by git",
            Self::NoCode => "neither source code nor tracked by git",
            Self::Large => "over the project limit of 50 MB and 4,000 files",
            Self::Wide => "a directory with too many unrelated files to pack as a project",
            Self::Unreadable => "not a readable file with a UTF-8 name",
            Self::Hidden => "a hidden file",
            Self::Outside => "outside the directories that the description refers to",
        }
    }
}

/// All paths are absolute.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    description: Option<PathBuf>,
    /// The folder of the description, or else `start`.
    home: PathBuf,
    /// The folder in which a replay starts.
    start: PathBuf,
    /// The folders in which references are followed.
    folders: BTreeSet<PathBuf>,
    files: BTreeSet<PathBuf>,
    /// The files whose references are still to be read.
    unread: Vec<PathBuf>,
    /// The absolute paths in the description that lead to these files and folders, as they are written.
    absolute: BTreeMap<String, PathBuf>,
    pub omitted: BTreeMap<PathBuf, Omission>,
    /// The folders of the host in which tests start, and the projects around them.
    test_folders: BTreeSet<PathBuf>,
    surveys: BTreeMap<PathBuf, project::Survey>,
    /// Those of the folders that don't fit whole, so that their projects have to choose among the files.
    large: BTreeSet<PathBuf>,
    text: String,
    bytes: u64,
    visits: usize,
}

impl Sources {
    /// Those of a description, and of the command of a script that began in the current folder.
    pub(crate) fn collect(description: Option<&Path>, script: Option<&[String]>) -> Result<Self> {
        let mut sources = Self::collect_beside(description, script, BTreeSet::new())?;
        if sources.is_full() {
            sources = Self::collect_beside(description, script, sources.test_folders)?;
        }
        if sources.is_full() {
            let limits = format!("{FILES_MAX} files or {}", shown(BYTES_MAX));
            let remedy = "point it at the test files instead of a large directory";
            return Err(usage(format!("the description refers to more than {limits}, too much to pack; {remedy}")));
        }
        Ok(sources)
    }

    /// The same with only the named files of these folders.
    fn collect_beside(description: Option<&Path>, script: Option<&[String]>, large: BTreeSet<PathBuf>) -> Result<Self> {
        let here = std::env::current_dir()?;
        let mut sources = Self { home: here.clone(), start: here.clone(), large, ..Self::default() };
        if let Some(path) = description {
            let failed = || format!("failed to read the description {}", path.display());
            sources.text = read_text(path, PLAN_MAX).with_context(failed)?;
            sources.home = here.join(path).with_file_name(".").canonicalize().with_context(failed)?;
            let file = sources.home.join(path.file_name().with_context(failed)?);
            sources.start = if script.is_some() { here.clone() } else { sources.home.clone() };
            sources.folders.insert(sources.home.clone());
            sources.files.insert(file.clone());
            sources.description = Some(file);
            let table: toml::Table = sources.text.parse().with_context(failed)?;
            sources.add_described(&table);
        }
        if let Some(command) = script {
            sources.folders.insert(here.clone());
            sources.add_command(command, &here, true);
        }
        sources.follow_references();
        sources.omitted.retain(|path, _| !sources.files.contains(path));
        Ok(sources)
    }

    /// The files below the nearest folder that has them all.
    pub(crate) fn manifest(&self) -> Manifest {
        let programs = self.omitted.iter().filter(|(_, why)| **why == Omission::Program).map(|(path, _)| path);
        let parents = self.files.iter().chain(programs.clone()).filter_map(|file| file.parent());
        let root = parents.chain(self.folders.iter().map(PathBuf::as_path)).fold(&*self.start, common);
        let below = |path: &PathBuf| path.strip_prefix(root).expect("the root is above all").to_owned();
        Manifest {
            format: FORMAT,
            root: root.to_owned(),
            description: self.description.as_ref().map(below),
            start: below(&self.start),
            files: self.files.iter().map(below).collect(),
            folders: self.folders.iter().map(below).collect(),
            programs: programs.map(below).collect(),
            projects: self.projects(root),
        }
    }

    /// The text of the description with `{here}` in place of the sender's absolute paths; `None` if it has none.
    pub(crate) fn portable_description(&self) -> Option<String> {
        let is_part = |c: char| c.is_alphanumeric() || "/._-}".contains(c);
        let (mut text, mut rest) = (String::new(), self.text.as_str());
        while let Some(next) = rest.chars().next() {
            let is_at = |written: &str| rest.strip_prefix(written).is_some_and(|after| !after.starts_with(is_part));
            let may_begin = next == '/' && !text.ends_with(is_part);
            match may_begin.then(|| self.absolute.iter().rfind(|(written, _)| is_at(written))).flatten() {
                Some((written, path)) => {
                    text.push_str(
                        Path::new("{here}").join(relative(&self.home, path)).to_string_lossy().trim_end_matches('/'),
                    );
                    rest = &rest[written.len()..];
                }
                None => {
                    text.push(next);
                    rest = &rest[next.len_utf8()..];
                }
            }
        }
        (text != self.text).then_some(text)
    }

    fn follow_references(&mut self) {
        while let Some(file) = self.unread.pop().filter(|_| !self.is_full()) {
            if !self.is_in_large(&file) {
                self.add_references(&file);
            }
        }
    }

    fn is_in_large(&self, path: &Path) -> bool {
        self.large.iter().any(|folder| path.starts_with(folder))
    }

    fn is_full(&self) -> bool {
        self.files.len() > FILES_MAX || self.bytes > BYTES_MAX || self.visits > VISITS_MAX
    }

    /// Adds a file, unless it is never packed. Returns whether it is in.
    fn add_file(&mut self, path: &Path) -> bool {
        let (Ok(target), Ok(facts)) = (path.canonicalize(), path.metadata()) else { return false };
        if let Some((place, why)) = self.barrier(path).or_else(|| self.barrier(&target)) {
            self.omitted.insert(place, why);
            return false;
        }
        if facts.is_file() && self.files.insert(path.to_owned()) {
            self.bytes += facts.len();
            self.unread.push(path.to_owned());
        }
        facts.is_file()
    }

    /// The same for one that the description does not name itself.
    fn add_unnamed(&mut self, path: &Path) {
        let is_within = |path: &Path| self.folders.iter().any(|folder| path.starts_with(folder));
        let is_linked_within = |target: PathBuf| {
            self.folders.iter().any(|folder| folder.canonicalize().is_ok_and(|folder| target.starts_with(folder)))
        };
        if self.omitted.get(path) == Some(&Omission::Program) || self.files.contains(path) {
        } else if looks_secret(path) && !is_hidden(path) {
            self.omitted.insert(path.to_owned(), Omission::Secret);
        } else if is_within(path) && path.canonicalize().is_ok_and(is_linked_within) {
            self.add_file(path);
        } else {
            self.omitted.insert(path.to_owned(), Omission::Outside);
        }
    }

    /// The virtual environment or hidden entry that a path leads through. The description itself may lie in a hidden folder.
    fn barrier(&self, path: &Path) -> Option<(PathBuf, Omission)> {
        let own = || path.ancestors().take_while(|part| !self.home.starts_with(part) && !self.start.starts_with(part));
        let environment = own().find(|part| part.join("pyvenv.cfg").is_file() || part.join("conda-meta").is_dir());
        let environment = environment.map(|folder| (folder.to_owned(), Omission::Environment));
        environment.or_else(|| own().any(is_hidden).then(|| (path.to_owned(), Omission::Hidden)))
    }

    /// Adds the files below a folder that have fitting names, without those that tools have made.
    fn add_tree(&mut self, folder: &Path, fits: &dyn Fn(&str) -> bool) {
        if self.is_in_large(folder) {
            return;
        }
        for path in files_below(folder, &mut self.visits) {
            if fits(&path.file_name().unwrap_or_default().to_string_lossy()) && !self.is_full() {
                self.add_unnamed(&path);
            }
        }
    }
}

/// The files below a folder that are neither hidden nor made by tools. It stops when `visits` has counted too many entries.
fn files_below(folder: &Path, visits: &mut usize) -> Vec<PathBuf> {
    let (mut files, mut entries) = (Vec::new(), Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten()));
    entries.sort_cold_by_key(fs::DirEntry::file_name);
    *visits += entries.len();
    for entry in entries {
        let path = entry.path();
        if is_hidden(&path) || *visits > VISITS_MAX {
        } else if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(path.is_file().then_some(path));
        } else if !is_made(&path) {
            files.extend(files_below(&path, visits));
        }
    }
    files
}

/// Whether a tool has made this folder.
fn is_made(folder: &Path) -> bool {
    let marks = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG", "history.jsonl", "campaign.json", "oci-layout"];
    ["__pycache__", "node_modules"].iter().any(|name| folder.ends_with(name))
        || marks.iter().any(|mark| folder.join(mark).exists())
}

/// The beginning of a file; `None` if it is no text, as a compiled program is.
fn text_of(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    open_regular(path).ok()?.take(TEXT_MAX).read_to_end(&mut bytes).ok()?;
    (!bytes.contains(&0)).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

fn looks_secret(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_code =
        [".py", ".js", ".ts", ".go", ".rs", ".rb", ".java", ".sh"].iter().any(|ending| name.ends_with(ending));
    let is_key = [".pem", ".key", ".p12", ".env"].iter().any(|ending| name.ends_with(ending));
    is_key || !is_code && ["secret", "credential", "password", "id_rsa"].iter().any(|word| name.contains(word))
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// The nearest folder that has both.
fn common<'a>(one: &'a Path, other: &Path) -> &'a Path {
    one.ancestors().find(|folder| other.starts_with(folder)).unwrap_or(Path::new("/"))
}

/// The way from a folder to a path.
pub(crate) fn relative(from: &Path, to: &Path) -> PathBuf {
    let shared = from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    from.components().skip(shared).map(|_| Component::ParentDir).chain(to.components().skip(shared)).collect()
}

#[cfg(test)]
mod tests;
