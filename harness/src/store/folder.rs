//! The files of a run: `results/<run>/`, and the `latest` link beside it.
//!
//! ```text
//! results/latest -> 20261123T081500Z-fifo-7
//! results/20261123T081500Z-fifo-7/plan.json       what was to be done
//!                                 history.jsonl   what was done, appended as it happened
//!                                 messages.jsonl  every frame between nodes
//!                                 run.json        what differs from run to run: versions, pids, ports
//!                                 verdict.json    what the history proves
//!                                 report.html     why it is wrong, if it is, for a browser
//!                                 nodes/n1.stderr each node's log
//!                                 nodes/n1/       each node's data directory
//! ```

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use jiff::Timestamp;

use super::sparse::punch_holes;
use crate::host::files::{copy_folder, remove_folder};
use crate::host::terminal::note;

/// The folder of one run.
#[derive(Clone, Debug)]
pub struct RunFolder {
    path: PathBuf,
}

impl RunFolder {
    /// The folder of a stored run. Nothing is created.
    pub(crate) fn existing(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// Creates a new folder in `results`, with the time, the system and the seed in its name. The name is unique, even
    /// for runs that start at the same moment.
    pub fn create(results: &Path, system: &str, seed: u64) -> Result<Self> {
        Self::provision(create(results, &run_name(system, seed))?)
    }

    /// Creates a folder with exactly this path, which must not exist.
    pub fn at(path: PathBuf) -> Result<Self> {
        fs::create_dir_all(&path).with_context(|| format!("failed to create {}", path.display()))?;
        Self::provision(path)
    }

    /// Prepares a folder that exists, and that may have been a run's folder before.
    pub(crate) fn again(path: PathBuf) -> Result<Self> {
        if path.join("nodes").is_dir() { Ok(Self { path }) } else { Self::provision(path) }
    }

    fn provision(path: PathBuf) -> Result<Self> {
        let nodes = path.join("nodes");
        fs::create_dir(&nodes).with_context(|| format!("failed to create {}", nodes.display()))?;
        Ok(Self { path })
    }

    /// The folder itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A file of the run, such as `plan.json`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The file of a node's log.
    pub fn stderr(&self, node: &str) -> PathBuf {
        self.path.join("nodes").join(format!("{node}.stderr"))
    }

    /// A node's data directory, which survives its crashes.
    pub fn data(&self, node: &str) -> PathBuf {
        self.path.join("nodes").join(node)
    }

    /// Writes a whole file of the run.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.file(name);
        fs::write(&path, bytes).with_context(|| format!("failed to write {}", path.display()))
    }

    /// Removes empty data directories.
    pub(crate) fn tidy(&self) {
        for entry in fs::read_dir(self.path.join("nodes")).into_iter().flatten().flatten() {
            // Removing a directory fails if it has any files, which is intended.
            let _ = fs::remove_dir(entry.path());
        }
    }

    /// Removes what these nodes stored.
    ///
    /// # Errors
    /// Some of it can't be removed.
    pub(crate) fn forget_data(&self, nodes: &[String]) -> Result<()> {
        for folder in nodes.iter().map(|node| self.path.join("nodes").join(node)).filter(|folder| folder.is_dir()) {
            fs::remove_dir_all(&folder).with_context(|| format!("failed to remove {}", folder.display()))?;
        }
        Ok(())
    }

    /// Makes the `latest` link beside this folder point to it. The link is replaced in one step, so readers always find
    /// one.
    pub(crate) fn make_latest(&self) -> Result<()> {
        point_latest(self.path.parent().unwrap_or(Path::new(".")), &self.path)
    }
}

/// Moves the folder of a run, also to another file system.
pub(crate) fn move_run(from: &Path, to: &Path) -> Result<()> {
    match fs::create_dir_all(to).and_then(|()| fs::rename(from, to)) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        moved => return moved.with_context(|| format!("failed to create {}", to.display())),
    }

    copy_folder(from, to)?;
    // Copying has filled in the holes of sparse files.
    punch_holes(to);
    remove_folder(from)
}

/// Creates a new folder in `results` for several runs, with a name like that of a single run of `what`.
pub(crate) fn create_group(results: &Path, what: &str, seed: u64) -> Result<PathBuf> {
    create(results, &run_name(what, seed))
}

/// Makes `latest` in `results` point to a run folder somewhere below it, in one step. If `latest` is not a link, it
/// stays as it is.
pub(crate) fn point_latest(results: &Path, run: &Path) -> Result<()> {
    let latest = results.join("latest");
    if latest.symlink_metadata().is_ok_and(|metadata| !metadata.is_symlink()) {
        note(&format!("{} is not a symlink, so temblor left it unchanged", latest.display()));
        return Ok(());
    }
    let below = run.strip_prefix(results).unwrap_or(run);
    let name = run.file_name().context("the run directory has no name")?;
    let temporary = results.join(format!(".latest-{}", name.to_string_lossy()));
    let linked = symlink(below, &temporary).and_then(|()| fs::rename(&temporary, &latest));
    linked.with_context(|| format!("failed to point {} at this run", latest.display()))
}

/// Creates a new folder with this name, or with a suffix if it already exists.
fn create(results: &Path, name: &str) -> Result<PathBuf> {
    let failed = |error: io::Error, what: &str| {
        let denied = matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem);
        let elsewhere = if denied { " (use --out DIR to choose another location)" } else { "" };
        anyhow::Error::new(error).context(format!("failed to create {what}{elsewhere}"))
    };
    if !results.is_dir() {
        // Git ignores a folder that ignores itself.
        let made = fs::create_dir_all(results).and_then(|()| fs::write(results.join(".gitignore"), "*\n"));
        made.map_err(|error| failed(error, &format!("the results directory {}", results.display())))?;
    }
    for attempt in 1..10_000 {
        let path = results.join(if attempt == 1 { name.to_owned() } else { format!("{name}-{attempt}") });
        match fs::create_dir(&path) {
            Ok(()) => return Ok(path),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(failed(error, &path.display().to_string())),
        }
    }
    anyhow::bail!(
        "failed to create a run directory: {name} and 9,998 more with that name already exist in {}",
        results.display()
    )
}

/// The name of a run that begins now.
fn run_name(what: &str, seed: u64) -> String {
    format!("{}-{}-{seed}", stamp(SystemTime::now()), slug(what))
}

/// The history for a path: the file itself, or `history.jsonl` (or `history.jsonl.zst`) in a run folder.
pub(crate) fn history_of(path: &Path) -> PathBuf {
    if !path.is_dir() {
        return path.to_owned();
    }
    let [plain, zstd, gzip] = ["history.jsonl", "history.jsonl.zst", "history.jsonl.gz"].map(|name| path.join(name));
    [zstd, gzip].into_iter().find(|packed| !plain.exists() && packed.exists()).unwrap_or(plain)
}

/// The trace in the same folder as a history, compressed or not.
pub(crate) fn trace_of(history: &Path) -> Option<PathBuf> {
    let name = history.file_name()?.to_str()?;
    if !matches!(name, "history.jsonl" | "history.jsonl.zst" | "history.jsonl.gz") {
        return None;
    }
    let beside = ["messages.jsonl", "messages.jsonl.zst", "messages.jsonl.gz"].map(|name| history.with_file_name(name));
    beside.into_iter().find(|path| path.is_file())
}

/// A system's name as part of a file name; of a path only the last part.
fn slug(system: &str) -> String {
    let keep = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let last = system.rsplit('/').next().unwrap_or_default();
    let name: String = last.chars().map(keep).take(40).collect();
    if name.is_empty() { "run".to_owned() } else { name }
}

/// The moment as `20261123T081500Z` (proleptic Gregorian, UTC).
pub(crate) fn stamp(moment: SystemTime) -> String {
    let moment = Timestamp::try_from(moment.max(UNIX_EPOCH)).unwrap_or(Timestamp::MAX);
    moment.strftime("%Y%m%dT%H%M%SZ").to_string()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::{RunFolder, slug, stamp};

    #[test]
    fn stamps_are_calendar_dates() {
        let at = |seconds| stamp(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(0), "19700101T000000Z");
        assert_eq!(at(951_782_400), "20000229T000000Z");
        assert_eq!(at(1_795_421_700), "20261123T081500Z");
    }

    #[test]
    fn two_runs_of_one_second_get_two_folders() {
        let results = tempfile::tempdir().unwrap();
        let first = RunFolder::create(results.path(), "fifo", 7).unwrap();
        let second = RunFolder::create(results.path(), "fifo", 7).unwrap();
        assert_ne!(first.path(), second.path());
    }

    #[test]
    fn git_ignores_a_new_results_folder_and_an_old_one_stays_as_it_is() {
        let project = tempfile::tempdir().unwrap();
        for results in [project.path().join("results"), project.path().to_owned()] {
            let is_new = !results.exists();
            RunFolder::create(&results, "fifo", 7).unwrap();
            assert_eq!(results.join(".gitignore").exists(), is_new);
        }
    }

    #[test]
    fn latest_follows_the_newest() {
        let results = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            let run = RunFolder::create(results.path(), "fifo", 7).unwrap();
            run.make_latest().unwrap();
            let latest = results.path().join("latest").canonicalize().unwrap();
            assert_eq!(latest, run.path().canonicalize().unwrap());
        }
    }

    #[test]
    fn a_system_name_never_leaves_the_results_folder() {
        assert_eq!([slug("../../etc"), slug("/a/b.toml"), slug(".."), slug("a/")], ["etc", "b-toml", "--", "run"]);
    }
}
