//! Chooses and copies the files that a server gets on its node's disk, as the launcher has left them.
//!
//! A launcher is the user's script that starts the servers. It runs in the workspace, a private copy of the project. A
//! project may have gigabytes, and a served disk is in memory. So a node gets what the launcher has written, and a
//! small optional share of the rest, breadth first. Everything else is shared: it stays in the workspace, where no disk
//! fault reaches it. Programs are always shared, because a read error in a program's own code says nothing about that
//! program.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use super::view::WORKSPACE_INSIDE;
use super::workspace::{HOME, PROJECT, TEMPORARY};
use super::{ServerCommand, Workspace};
use crate::host::paths::normalized;
use crate::testbed::disk::directory::entries;
use crate::testbed::images::remove;

/// How much of the project is copied although the launcher has not written it, in entries and bytes.
const OPTIONAL_ENTRIES_MAX: usize = 200;
const OPTIONAL_BYTES_MAX: u64 = 4 << 20;
/// The most that a node gets in all.
const ENTRIES_MAX: usize = 50_000;
const BYTES_MAX: u64 = 1 << 30;
/// The most mounts on one node.
const MOUNTS_MAX: usize = 2_000;
/// Folders with programs or their sources, and files that mark such folders.
const TOOL_FOLDERS: [&str; 2] = [".git", "node_modules"];
const TOOL_MARKERS: [&str; 2] = [".fingerprint", "pyvenv.cfg"];
/// How programs and their libraries begin.
const ELF: [u8; 4] = *b"\x7fELF";

/// The files of one node, parents first. Their paths are relative to both the workspace and the data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFiles(BTreeMap<PathBuf, Entry>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    Folder,
    /// A file or a link that is copied, with its ctime in seconds and nanoseconds, which shows later changes.
    Copy(i64, i64),
    /// A shared folder or program. A program may look for other files beside its true path.
    Mount,
    /// Any other shared file. Unlike a mount, a link can be replaced and removed.
    Link,
}

/// The inputs for choosing the files of one server.
pub(crate) struct FileChooser<'a> {
    pub workspace: &'a Workspace,
    pub command: &'a ServerCommand,
    /// The paths that the description wants on the disk, whatever their size.
    pub data: Vec<PathBuf>,
    /// Whether a file must stay out of the run's folder.
    pub is_secret: fn(&Path) -> bool,
}

/// The state of the walk through the workspace. All paths are relative to the workspace.
struct Walk<'a> {
    chooser: &'a FileChooser<'a>,
    /// The server's working directory.
    working_directory: Option<PathBuf>,
    /// The working directory, and the paths in the server's arguments.
    named_paths: Vec<PathBuf>,
    /// The paths that the description wants on the disk.
    data: Vec<PathBuf>,
    /// The path of the workspace itself, if it lies within the project.
    workspace_path: Option<PathBuf>,
    files: NodeFiles,
    /// The folders that are still to be visited.
    queue: VecDeque<PathBuf>,
    /// What remains of the budget for files that are copied without being needed.
    optional_entries_left: usize,
    optional_bytes_left: u64,
    /// The total size of the files to copy.
    bytes: u64,
}

impl FileChooser<'_> {
    pub(crate) fn files(&self) -> io::Result<NodeFiles> {
        let in_project = |path: &Path| {
            let path = normalized(&self.command.folder.join(path));
            Some(Path::new(PROJECT).join(path.strip_prefix(&self.workspace.roots.project).ok()?))
        };
        let words = self.command.arguments.iter().skip(1).flat_map(|word| word.split(['=', ',', ':', ' ']));
        let top_folders = TEMPORARY.map(|(name, _)| name).into_iter().chain([PROJECT]).map(PathBuf::from);

        let mut walk = Walk {
            chooser: self,
            working_directory: in_project(Path::new(".")),
            named_paths: words.chain(["."]).filter_map(|word| in_project(Path::new(word))).collect(),
            data: self.data.iter().filter_map(|path| in_project(path)).collect(),
            workspace_path: in_project(&self.workspace.folder.canonicalize()?),
            files: NodeFiles(top_folders.clone().map(|top| (top, Entry::Folder)).collect()),
            queue: top_folders.collect(),
            optional_entries_left: OPTIONAL_ENTRIES_MAX,
            optional_bytes_left: OPTIONAL_BYTES_MAX,
            bytes: 0,
        };

        while let Some(folder) = walk.queue.pop_front() {
            walk.visit(&folder)?;
        }
        if walk.files.mounts().len() > MOUNTS_MAX {
            return Err(io::Error::other(format!(
                "its directories have more than {MOUNTS_MAX} programs or large directories"
            )));
        }
        Ok(walk.files)
    }
}

impl Walk<'_> {
    /// Decides about each entry of a folder. Small files come first, so that the optional budget covers the most.
    fn visit(&mut self, folder: &Path) -> io::Result<()> {
        // The launcher goes on meanwhile, so any file may vanish.
        let entries = fs::read_dir(self.chooser.workspace.folder.join(folder)).into_iter().flatten().flatten();
        let entries = entries.filter_map(|entry| Some((folder.join(entry.file_name()), entry.metadata().ok()?)));
        let mut entries = Vec::from_iter(entries);
        entries.sort_by(|(path, metadata), (other, other_metadata)| {
            (metadata.is_dir(), metadata.len(), path).cmp(&(other_metadata.is_dir(), other_metadata.len(), other))
        });

        for (path, metadata) in entries {
            let entry = match metadata.file_type() {
                kind if kind.is_dir() => self.choose_folder(&path),
                kind if kind.is_file() => self.choose_file(&path, &metadata),
                kind if kind.is_symlink() => Entry::Copy(metadata.ctime(), metadata.ctime_nsec()),
                _ => continue,
            };
            self.files.0.insert(path, entry);
        }
        if self.files.0.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            return Err(io::Error::other(format!("it would need more than {ENTRIES_MAX} files or 1 GiB on its disk")));
        }
        Ok(())
    }

    /// Decides whether to descend into a folder, or to share it whole.
    fn choose_folder(&mut self, path: &Path) -> Entry {
        let source = self.chooser.workspace.folder.join(path);
        if self.named_paths.iter().chain(&self.data).any(|named| named.starts_with(path)) && !self.is_tool_folder(path)
        {
            // Its files get the first share of the optional bytes.
            self.queue.push_front(path.to_owned());
            return Entry::Folder;
        }
        if self.is_tool_folder(path)
            || self.workspace_path.as_ref().is_some_and(|workspace| workspace.starts_with(path))
        {
            return Entry::Mount;
        }
        if !self.is_needed(path) {
            let count =
                fs::read_dir(source).map_or(usize::MAX, |listed| listed.take(self.optional_entries_left + 1).count());
            if count > self.optional_entries_left || (self.chooser.is_secret)(path) {
                return Entry::Mount;
            }
            self.optional_entries_left -= count;
        }
        self.queue.push_back(path.to_owned());
        Entry::Folder
    }

    /// Decides whether to copy a file or to share it.
    fn choose_file(&mut self, path: &Path, metadata: &Metadata) -> Entry {
        let mut header = [0; 4];
        let Ok(mut file) = File::open(self.chooser.workspace.folder.join(path)) else { return Entry::Link };
        if file.read_exact(&mut header).is_ok() && header == ELF || path.extension().is_some_and(|end| end == "jar") {
            return Entry::Mount;
        }
        if !self.is_needed(path) {
            if metadata.len() > self.optional_bytes_left || (self.chooser.is_secret)(path) {
                return Entry::Link;
            }
            self.optional_bytes_left -= metadata.len();
        }
        self.bytes += metadata.len();
        Entry::Copy(metadata.ctime(), metadata.ctime_nsec())
    }

    /// Whether the launcher has written this path, or the description or the server's arguments ask for it.
    fn is_needed(&self, path: &Path) -> bool {
        let Ok(below) = path.strip_prefix(PROJECT) else { return true };
        // Ignore named folders that contain the working directory, since such a folder may be the whole project.
        let mut named_paths = self
            .named_paths
            .iter()
            .filter(|named| self.working_directory.as_ref().is_none_or(|folder| !folder.starts_with(named)));
        self.chooser.workspace.changes(PROJECT).join(below).symlink_metadata().is_ok()
            || self.data.iter().any(|data| path.starts_with(data))
            || named_paths.any(|named| named != Path::new(PROJECT) && path.starts_with(named))
                && !(self.chooser.is_secret)(path)
    }

    /// Whether a folder holds programs or their sources, such as a virtual environment, and is not listed in `data`.
    fn is_tool_folder(&self, path: &Path) -> bool {
        let source = self.chooser.workspace.folder.join(path);
        let is_wanted = self.data.iter().any(|data| data.starts_with(path));
        !is_wanted
            && (TOOL_FOLDERS.iter().any(|name| path.ends_with(name))
                || TOOL_MARKERS.iter().any(|name| source.join(name).exists()))
    }
}

impl NodeFiles {
    pub(crate) fn mounts(&self) -> Vec<PathBuf> {
        self.0.iter().filter(|(_, entry)| **entry == Entry::Mount).map(|(path, _)| path.clone()).collect()
    }

    /// Copies the files from the workspace beside these logs to a data directory, unless it got them with `earlier`.
    pub(crate) fn copy(&self, logs: &Path, data: &Path, earlier: &Self) -> io::Result<()> {
        let workspace = Workspace::folder_in(logs);
        let needs_copy =
            |(path, entry): &(&PathBuf, &Entry)| **entry == Entry::Folder || earlier.0.get(*path) != Some(entry);
        for (path, entry) in self.0.iter().filter(needs_copy) {
            match copy_entry(path, &workspace.join(path), &data.join(path), *entry) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(io::Error::new(error.kind(), format!("failed to copy {}: {error}", path.display())));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn copy_entry(path: &Path, source: &Path, target: &Path, entry: Entry) -> io::Result<()> {
    let metadata = source.symlink_metadata()?;
    if metadata.is_dir() {
        fs::create_dir_all(target)?;
        return fs::set_permissions(target, Permissions::from_mode(metadata.mode() & 0o1777 | 0o700));
    }
    remove(target)?;
    match entry {
        _ if metadata.is_symlink() => symlink(fs::read_link(source)?, target),
        Entry::Mount => File::create_new(target).map(drop),
        Entry::Link => symlink(Path::new(WORKSPACE_INSIDE).join(path), target),
        _ => fs::copy(source, target).map(drop),
    }
}

impl Workspace {
    /// The bytes that were written to each shared folder, by its path on the host.
    pub(crate) fn written(&self) -> BTreeMap<PathBuf, u64> {
        let mut written = BTreeMap::new();
        for (name, root) in [(PROJECT, Some(&self.roots.project)), (HOME, self.roots.home.as_ref())] {
            let (changes, Some(root)) = (self.changes(name), root) else { continue };
            for (path, metadata) in entries(&changes).into_iter().flatten().filter(|(_, metadata)| metadata.is_file()) {
                let folder = path.parent().and_then(|folder| folder.strip_prefix(&changes).ok());
                *written.entry(root.join(folder.unwrap_or(Path::new("")))).or_default() += metadata.len();
            }
        }
        written
    }
}
