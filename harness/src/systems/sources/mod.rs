//! Chooses the source files to pack into a run's archive, so that someone else can repeat a run of the user's system.
//! The system's own programs are not packed.
//!
//! The search collects the files that the description names (`named`), and whatever those import or mention
//! (`references`). The latter must lie in the description's folder, or in a folder that it names. Tests also bring the
//! `project` around them. Hidden files and virtual environments are never packed.
//!
//! Callers use [`Sources::collect`], then [`Sources::with_projects`], then [`Sources::manifest`].

mod named;
mod project;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, open_regular, read_text};
use crate::host::paths::{normalized, relative};
use crate::host::size::shown;
use crate::store::manifest::{FORMAT, Manifest};

/// The most files to pack, and their total size in bytes.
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
    TooBroad,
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
            Self::TooBroad => "a directory with too many unrelated files to pack as a project",
            Self::Unreadable => "not a readable file with a UTF-8 name",
            Self::Hidden => "a hidden file",
            Self::Outside => "outside the directories that the description refers to",
        }
    }
}

/// The files chosen so far, and the state of the search. All paths are absolute.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    description: Option<PathBuf>,
    /// The folder of the description, or else `start_folder`.
    description_folder: PathBuf,
    /// The folder in which a replay starts.
    start_folder: PathBuf,
    /// The folders in which references are followed.
    folders: BTreeSet<PathBuf>,
    files: BTreeSet<PathBuf>,
    /// The added files whose references are still to be followed.
    unscanned: Vec<PathBuf>,
    /// The absolute paths in the description that lead to packed files and folders: each as it is spelled there, with
    /// the path that it resolves to.
    absolute: BTreeMap<String, PathBuf>,
    /// The files and folders that were found but left out, each with the reason.
    pub omitted: BTreeMap<PathBuf, Omission>,
    /// The folders of the host in which tests start.
    test_folders: BTreeSet<PathBuf>,
    /// The contents of the projects around the test folders, by project root.
    project_files_by_root: BTreeMap<PathBuf, project::ProjectFiles>,
    /// The test folders that don't fit whole. Only named files are taken from them; `project` chooses the rest.
    oversized_folders: BTreeSet<PathBuf>,
    /// The text of the description.
    text: String,
    /// The total size of the added files.
    bytes: u64,
    /// The number of directory entries seen so far.
    visits: usize,
}

impl Sources {
    /// Collects the sources of a description, and of `script`, a user's command that started in the current folder.
    pub(crate) fn collect(description: Option<&Path>, script: Option<&[String]>) -> Result<Self> {
        let mut sources = Self::collect_limited(description, script, BTreeSet::new())?;
        if sources.is_over_limits() {
            // Try again without packing the test folders whole.
            sources = Self::collect_limited(description, script, sources.test_folders)?;
        }
        if sources.is_over_limits() {
            let limits = format!("{FILES_MAX} files or {}", shown(BYTES_MAX));
            let remedy = "point it at the test files instead of a large directory";
            return Err(usage(format!("the description refers to more than {limits}, too much to pack; {remedy}")));
        }
        Ok(sources)
    }

    /// Runs one search. From `oversized_folders`, it takes only the files that are explicitly named.
    fn collect_limited(
        description: Option<&Path>,
        script: Option<&[String]>,
        oversized_folders: BTreeSet<PathBuf>,
    ) -> Result<Self> {
        let current_dir = std::env::current_dir()?;
        let mut sources = Self {
            description_folder: current_dir.clone(),
            start_folder: current_dir.clone(),
            oversized_folders,
            ..Self::default()
        };
        if let Some(path) = description {
            let table = sources.read_description(path, &current_dir)?;
            if script.is_none() {
                sources.start_folder = sources.description_folder.clone();
            }
            sources.add_described(&table);
        }

        if let Some(command) = script {
            sources.folders.insert(current_dir.clone());
            // `true` treats the script as a test: the folders in its arguments are packed whole.
            sources.add_command(command, &current_dir, true);
        }

        sources.follow_references();
        sources.omitted.retain(|path, _| !sources.files.contains(path));
        Ok(sources)
    }

    /// Parses the description, adds its file, and makes its folder `description_folder`.
    fn read_description(&mut self, path: &Path, current_dir: &Path) -> Result<toml::Table> {
        let failed = || format!("failed to read the description {}", path.display());
        self.text = read_text(path, PLAN_MAX).with_context(failed)?;
        self.description_folder = current_dir.join(path).with_file_name(".").canonicalize().with_context(failed)?;

        let file = self.description_folder.join(path.file_name().with_context(failed)?);
        self.folders.insert(self.description_folder.clone());
        self.files.insert(file.clone());
        self.description = Some(file);
        self.text.parse().with_context(failed)
    }

    /// Builds the archive's table of contents. Its paths are relative to the nearest folder that contains them all.
    pub(crate) fn manifest(&self) -> Manifest {
        let programs = self.omitted.iter().filter(|(_, why)| **why == Omission::Program).map(|(path, _)| path);
        let parents = self.files.iter().chain(programs.clone()).filter_map(|file| file.parent());
        let root = parents.chain(self.folders.iter().map(PathBuf::as_path)).fold(&*self.start_folder, common_ancestor);
        let relative_to_root = |path: &PathBuf| path.strip_prefix(root).expect("the root is above all").to_owned();

        Manifest {
            format: FORMAT,
            root: root.to_owned(),
            description: self.description.as_ref().map(relative_to_root),
            start: relative_to_root(&self.start_folder),
            files: self.files.iter().map(relative_to_root).collect(),
            folders: self.folders.iter().map(relative_to_root).collect(),
            programs: programs.map(relative_to_root).collect(),
            projects: self.projects(root),
        }
    }

    /// Rewrites the description's absolute paths relative to `{here}`, the placeholder for its own folder, so that it
    /// works on another host. Returns `None` if that changes nothing.
    pub(crate) fn portable_description(&self) -> Option<String> {
        let mut text = String::new();
        let mut rest = self.text.as_str();
        while let Some(next) = rest.chars().next() {
            let starts_path = next == '/' && !text.ends_with(is_path_character);
            if starts_path && let Some((spelling, path)) = self.absolute_path_at(rest) {
                let portable = Path::new("{here}").join(relative(&self.description_folder, path));
                text.push_str(portable.to_string_lossy().trim_end_matches('/'));
                rest = &rest[spelling.len()..];
            } else {
                text.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        (text != self.text).then_some(text)
    }

    /// The longest entry of `absolute` that stands as a whole path at the start of `text`.
    fn absolute_path_at(&self, text: &str) -> Option<(&String, &PathBuf)> {
        self.absolute.iter().rfind(|(spelling, _)| {
            text.strip_prefix(spelling.as_str()).is_some_and(|after| !after.starts_with(is_path_character))
        })
    }

    fn follow_references(&mut self) {
        while let Some(file) = self.unscanned.pop()
            && !self.is_over_limits()
        {
            if !self.is_in_oversized_folder(&file) {
                self.add_references(&file);
            }
        }
    }

    fn is_in_oversized_folder(&self, path: &Path) -> bool {
        self.oversized_folders.iter().any(|folder| path.starts_with(folder))
    }

    fn is_over_limits(&self) -> bool {
        self.files.len() > FILES_MAX || self.bytes > BYTES_MAX || self.visits > VISITS_MAX
    }

    /// Adds a file, unless it is hidden or in a virtual environment. Returns whether the archive now has it.
    fn add_file(&mut self, path: &Path) -> bool {
        let (Ok(target), Ok(metadata)) = (path.canonicalize(), path.metadata()) else { return false };
        if let Some((omitted_path, why)) = self.exclusion(path).or_else(|| self.exclusion(&target)) {
            self.omitted.insert(omitted_path, why);
            return false;
        }
        if metadata.is_file() && self.files.insert(path.to_owned()) {
            self.bytes += metadata.len();
            self.unscanned.push(path.to_owned());
        }
        metadata.is_file()
    }

    /// Adds a file that the description does not name itself. Since the user did not ask for it, it is left out if it
    /// looks like a secret or lies outside the known folders.
    fn add_unnamed(&mut self, path: &Path) {
        if self.is_omitted_program(path) || self.files.contains(path) {
            return;
        }

        if looks_secret(path) && !is_hidden(path) {
            self.omitted.insert(path.to_owned(), Omission::Secret);
        } else if self.is_in_folders(path) && self.resolves_into_folders(path) {
            self.add_file(path);
        } else {
            self.omitted.insert(path.to_owned(), Omission::Outside);
        }
    }

    fn is_omitted_program(&self, path: &Path) -> bool {
        self.omitted.get(path) == Some(&Omission::Program)
    }

    fn is_in_folders(&self, path: &Path) -> bool {
        self.folders.iter().any(|folder| path.starts_with(folder))
    }

    /// Whether a path lies in one of `folders` once symbolic links are resolved.
    fn resolves_into_folders(&self, path: &Path) -> bool {
        let Ok(target) = path.canonicalize() else { return false };
        self.folders.iter().any(|folder| folder.canonicalize().is_ok_and(|folder| target.starts_with(folder)))
    }

    /// If a path leads through a virtual environment or a hidden entry, returns what to list as omitted, and why.
    fn exclusion(&self, path: &Path) -> Option<(PathBuf, Omission)> {
        // `description_folder`, `start_folder` and their ancestors are exempt, because the description may lie in a
        // hidden folder.
        let mut ancestors = path.ancestors().take_while(|ancestor| {
            !self.description_folder.starts_with(ancestor) && !self.start_folder.starts_with(ancestor)
        });

        let environment = ancestors
            .clone()
            .find(|ancestor| ancestor.join("pyvenv.cfg").is_file() || ancestor.join("conda-meta").is_dir());
        if let Some(folder) = environment {
            return Some((folder.to_owned(), Omission::Environment));
        }
        ancestors.any(is_hidden).then(|| (path.to_owned(), Omission::Hidden))
    }

    /// Adds the files below a folder whose names `is_wanted` accepts, without those that tools have generated.
    fn add_tree(&mut self, folder: &Path, is_wanted: &dyn Fn(&str) -> bool) {
        if self.is_in_oversized_folder(folder) {
            return;
        }
        for path in files_below(folder, &mut self.visits) {
            if is_wanted(&path.file_name().unwrap_or_default().to_string_lossy()) && !self.is_over_limits() {
                self.add_unnamed(&path);
            }
        }
    }
}

/// Lists the files below a folder that are neither hidden nor generated. Stops once `visits` exceeds its limit.
fn files_below(folder: &Path, visits: &mut usize) -> Vec<PathBuf> {
    let mut entries = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten());
    entries.sort_by_key(fs::DirEntry::file_name);
    *visits += entries.len();

    let mut files = Vec::new();
    for entry in entries {
        let path = entry.path();
        if is_hidden(&path) || *visits > VISITS_MAX {
            continue;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            if !is_generated(&path) {
                files.extend(files_below(&path, visits));
            }
        } else if path.is_file() {
            files.push(path);
        }
    }
    files
}

/// Whether a character can be part of a path in a description, where `}` closes a placeholder.
fn is_path_character(c: char) -> bool {
    c.is_alphanumeric() || "/._-}".contains(c)
}

/// Whether a tool has made this folder: a virtual environment, a cache, an image, or temblor's own results.
fn is_generated(folder: &Path) -> bool {
    let marks = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG", "history.jsonl", "campaign.json", "oci-layout"];
    ["__pycache__", "node_modules"].iter().any(|name| folder.ends_with(name))
        || marks.iter().any(|mark| folder.join(mark).exists())
}

/// Reads the beginning of a file. Returns `None` if it is unreadable or binary, as a compiled program is.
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

/// Whether a file of a project has to stay out of a run's folder.
pub(crate) fn is_private(path: &Path) -> bool {
    is_hidden(path) || looks_secret(path)
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// The nearest folder that contains both paths.
fn common_ancestor<'a>(one: &'a Path, other: &Path) -> &'a Path {
    one.ancestors().find(|folder| other.starts_with(folder)).unwrap_or(Path::new("/"))
}

#[cfg(test)]
mod tests;
