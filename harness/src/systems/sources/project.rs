//! Adds the project around a user's test to the files of a run's archive, so that someone else can run that test.
//!
//! Test runners load files by names that they compute, so following imports would miss most of them. The project is the
//! enclosing git repository, or else the nearest folder with a build file. Its files go into `Sources::files` as far as
//! they fit; the others go into `Sources::omitted` with a reason, and the archive's manifest lists them.
//!
//! Files are added through [`Sources::add_unnamed`], which rejects hidden files, likely secrets, and anything outside
//! the known folders.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{BYTES_MAX, FILES_MAX, Omission, Sources, VISITS_MAX};
use crate::host::files::open_regular;
use crate::store::manifest::Project;

/// The most that projects add to an archive, in bytes.
const PROJECT_MAX: u64 = 50_000_000;
/// The most missing files that a manifest names.
const NAMED_MAX: usize = 1_000;
/// A folder with one of these files is a project, even without git.
const BUILD_FILES: &str = "pyproject.toml setup.py Cargo.toml package.json go.mod pom.xml build.gradle \
    build.gradle.kts Gemfile mix.exs composer.json CMakeLists.txt deps.edn project.clj";
/// The extensions of source code.
const CODE: &str =
    "py js mjs cjs jsx ts tsx go rs rb java kt scala clj ex exs erl php pl pm lua tcl sh bash c h cc cpp hpp cs proto";

/// The commit and the files of a project.
#[derive(Clone, Debug, Default)]
pub(super) struct ProjectFiles {
    commit: Option<String>,
    /// All files of the project, packed or not.
    files: BTreeSet<PathBuf>,
}

impl Sources {
    /// Adds the projects in which tests start, as far as they fit.
    pub(crate) fn with_projects(mut self) -> Self {
        let bytes_max = (self.bytes + PROJECT_MAX).min(BYTES_MAX);
        for folder in std::mem::take(&mut self.test_folders) {
            if !self.add_repository(&folder, bytes_max) {
                self.add_folder(&folder, bytes_max);
            }
        }
        self.omitted.retain(|path, _| !self.files.contains(path));
        self
    }

    /// Describes each project for the manifest, with paths relative to the archive's `root`.
    pub(super) fn projects(&self, root: &Path) -> Vec<Project> {
        let mut projects = Vec::new();
        for (folder, project) in &self.project_files_by_root {
            // The list may be cut short. Hidden files go last, because a test is least likely to need them.
            let mut missing = Vec::from_iter(project.files.difference(&self.files));
            missing.sort_by_key(|path| self.omitted.get(*path) == Some(&Omission::Hidden));

            projects.push(Project {
                folder: relative_name(folder, root),
                commit: project.commit.clone(),
                missing: missing.iter().take(NAMED_MAX).map(|path| relative_name(path, root)).collect(),
                missing_count: missing.len(),
            });
        }
        projects
    }

    /// The files that are left out, by their reasons.
    pub(crate) fn omissions(&self) -> BTreeMap<Omission, Vec<&Path>> {
        let mut by_reason: BTreeMap<Omission, Vec<&Path>> = BTreeMap::new();
        for (path, why) in &self.omitted {
            by_reason.entry(*why).or_default().push(path);
        }
        by_reason
    }

    /// Adds the tracked files of the repository around a folder. Returns whether the folder belongs to one.
    fn add_repository(&mut self, folder: &Path, bytes_max: u64) -> bool {
        let Some(root) =
            folder.ancestors().find(|ancestor| ancestor.join(".git").exists()).filter(|root| !is_too_broad(root))
        else {
            return false;
        };
        let tracked = git_files(root, &["--recurse-submodules"]);
        let others = git_files(root, &["--others", "--exclude-standard"]);
        let Some((tracked, mut others)) = tracked.zip(others) else { return false };

        let is_tracked = tracked.iter().any(|file| file.starts_with(folder));
        let is_ignored = !is_tracked && !others.iter().any(|file| file.starts_with(folder));
        if is_ignored {
            return false;
        }

        // Record all the project's files, so that the manifest can name those that are not packed.
        others.retain(|path| {
            !path.is_symlink() && !path.ancestors().take_while(|ancestor| *ancestor != root).any(super::is_generated)
        });
        let commit =
            git(root, &["rev-parse", "--verify", "HEAD"]).map(|id| String::from_utf8_lossy(&id).trim().to_owned());
        self.project_files_by_root
            .insert(root.to_owned(), ProjectFiles { commit, files: tracked.iter().chain(&others).cloned().collect() });
        self.folders.insert(root.to_owned());

        self.leave_out(others.iter().cloned(), Omission::Untracked);
        self.add_fitting(tracked, folder, bytes_max);
        if !is_tracked {
            // The tests may be newer than the last commit, so pack the folder's untracked code too.
            others.retain(|path| path.starts_with(folder) && is_code(path));
            self.add_fitting(others, folder, bytes_max);
        }
        true
    }

    /// Adds the project around a folder outside git. Such a folder may hold anything, so without a build file only
    /// source code is packed, with the files that it mentions.
    fn add_folder(&mut self, folder: &Path, bytes_max: u64) {
        let build_root = nearest_with_build_file(folder);
        let root = build_root.unwrap_or(folder);
        let Some(files) = project_files(root) else {
            // Record the folder itself as the only entry, so that the manifest lists it as missing.
            self.project_files_by_root
                .insert(folder.to_owned(), ProjectFiles { commit: None, files: [folder.to_owned()].into() });
            self.leave_out([folder.to_owned()], Omission::TooBroad);
            return;
        };
        self.project_files_by_root
            .insert(root.to_owned(), ProjectFiles { commit: None, files: files.iter().cloned().collect() });
        self.folders.insert(root.to_owned());

        let (wanted, others): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| build_root.is_some() || is_code(file));
        // `unscanned` queues each added file for `follow_references`, which here must scan only this project's files.
        self.unscanned.clear();
        self.add_fitting(wanted, folder, bytes_max);
        if build_root.is_none() {
            // Follow the references in a copy, so that the files it finds are subject to the size limit too.
            let mut followed = self.clone();
            followed.follow_references();
            self.add_fitting(followed.files.into_iter().collect(), folder, bytes_max);
        }
        self.leave_out(others, Omission::NoCode);
    }

    /// Adds files until the archive has `bytes_max` bytes: first those in the test's folder, code before data, and
    /// small before large.
    fn add_fitting(&mut self, files: Vec<PathBuf>, folder: &Path, bytes_max: u64) {
        let new = files.into_iter().filter(|path| {
            !self.files.contains(path) && !path.ancestors().any(|ancestor| self.is_omitted_program(ancestor))
        });
        let mut files = Vec::from_iter(new.map(|path| (packable_size(&path), path)));
        files.sort_by_cached_key(|(size, path)| (!path.starts_with(folder), !is_code(path), *size));

        for (size, path) in files {
            match size {
                None => self.leave_out([path], Omission::Unreadable),
                Some(size) if self.bytes + size > bytes_max || self.files.len() >= FILES_MAX => {
                    self.leave_out([path], Omission::Large)
                }
                Some(_) => self.add_unnamed(&path),
            }
        }
    }

    /// Records why these paths are not packed. An earlier reason stays, and `with_projects` drops those packed after
    /// all.
    fn leave_out(&mut self, paths: impl IntoIterator<Item = PathBuf>, why: Omission) {
        for path in paths {
            self.omitted.entry(path).or_insert(why);
        }
    }
}

/// A path relative to `root`, as text; `.` for the root itself.
fn relative_name(path: &Path, root: &Path) -> String {
    let name = path.strip_prefix(root).unwrap_or(path).to_string_lossy();
    if name.is_empty() { ".".to_owned() } else { name.into_owned() }
}

/// The nearest folder at or above `folder` that has one of the [`BUILD_FILES`].
fn nearest_with_build_file(folder: &Path) -> Option<&Path> {
    let above = folder.ancestors().take_while(|ancestor| {
        !is_too_broad(ancestor) && !super::is_generated(ancestor) && !ancestor.join(".git").exists()
    });
    [folder]
        .into_iter()
        .chain(above)
        .find(|candidate| BUILD_FILES.split(' ').any(|name| candidate.join(name).is_file()))
}

/// The files below `root`; `None` if it holds too much to be one project.
fn project_files(root: &Path) -> Option<Vec<PathBuf>> {
    if is_too_broad(root) {
        return None;
    }
    let mut visits = 0;
    let files = super::files_below(root, &mut visits);
    (visits <= VISITS_MAX).then_some(files)
}

/// The size of a file; `None` unless it is regular, readable and has a UTF-8 path.
fn packable_size(path: &Path) -> Option<u64> {
    path.to_str()?;
    Some(open_regular(path).ok()?.metadata().ok()?.len())
}

/// The existing files that `git ls-files` lists with these options.
fn git_files(root: &Path, options: &[&str]) -> Option<Vec<PathBuf>> {
    let output = git(root, &[&["ls-files", "-z"], options].concat())?;
    let names = output.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    let paths = names.map(|name| root.join(OsStr::from_bytes(name)));
    Some(paths.filter(|path| path.symlink_metadata().is_ok()).collect())
}

/// The output of a git command that succeeds. The repository's configuration must not start a program.
fn git(root: &Path, arguments: &[&str]) -> Option<Vec<u8>> {
    let mut command = Command::new("git");
    command.args(["-c", "core.fsmonitor="]).args(arguments).current_dir(root).stdin(Stdio::null());

    // Inside a git hook, these variables would point at the hook's own repository.
    let output =
        command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE").output().ok()?;
    output.status.success().then_some(output.stdout)
}

/// Whether a folder is too broad to be one project, because it holds the user's home or all temporary files.
fn is_too_broad(folder: &Path) -> bool {
    std::env::home_dir().into_iter().chain(["/tmp".into(), "/var/tmp".into()]).any(|shared| shared.starts_with(folder))
}

fn is_code(path: &Path) -> bool {
    path.extension().is_some_and(|extension| CODE.split(' ').any(|code| extension == code))
}
