//! Inspects and copies the host's files that a Compose file names. Only files below the Compose file's folder are read.
//! They are always copied, never bind-mounted.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use crate::host::paths::normalized;
use crate::host::paths::seen_from;
use crate::testbed::images::Image;

/// The folder of the copies, beside the description.
pub(crate) const COPIES: &str = "files";
/// The most bytes and entries of all copies, and the deepest folder.
const BYTES_MAX: u64 = 64 << 20;
const ENTRIES_MAX: usize = 10_000;
const DEPTH_MAX: usize = 32;
/// The largest file that is searched for fixed addresses.
const TEXT_MAX: u64 = 256 << 10;

/// The folder of the Compose file, and the files that are to be copied from it.
#[derive(Debug)]
pub(crate) struct HostFiles {
    /// The Compose file's folder, with symbolic links resolved.
    base: PathBuf,
    /// The Compose file's folder, as the user named it.
    base_as_given: PathBuf,
    /// The folder of the description.
    output: PathBuf,
    /// The planned copies, by their paths relative to `base`.
    copies: BTreeMap<PathBuf, Entry>,
}

/// What a path of the host holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathContent {
    Missing,
    /// A folder with nothing but placeholders for git.
    Empty,
    /// A file, or a folder with content.
    Present,
}

#[derive(Clone, Copy, Debug)]
enum Entry {
    Folder,
    File { bytes: u64, mode: u32 },
}

impl HostFiles {
    pub(crate) fn new(compose_file: &Path, output: &Path) -> io::Result<Self> {
        let base_as_given = normalized(absolute(compose_file)?.parent().unwrap_or(Path::new("/")));
        let output = output.canonicalize().or_else(|_| absolute(output))?;
        Ok(Self { base: base_as_given.canonicalize()?, base_as_given, output, copies: BTreeMap::new() })
    }

    /// Makes a path relative to the Compose file's folder, if it is below that. Any other result is absolute, or begins
    /// with `~`.
    pub(crate) fn located(&self, path: &Path) -> PathBuf {
        let full_path = normalized(&self.base_as_given.join(path));
        let below = full_path.strip_prefix(&self.base_as_given).or_else(|_| full_path.strip_prefix(&self.base));
        below.map_or_else(|_| full_path.clone(), Path::to_owned)
    }

    /// Whether a located path is below the folder of the Compose file.
    pub(crate) fn is_inside(path: &Path) -> bool {
        path.is_relative() && !path.starts_with("~")
    }

    pub(crate) fn content_at(&self, path: &Path) -> PathContent {
        let path = self.base.join(path);
        let is_placeholder = |entry: io::Result<fs::DirEntry>| {
            entry.is_ok_and(|entry| [".gitkeep", ".keep", ".gitignore"].iter().any(|name| entry.file_name() == *name))
        };
        match fs::read_dir(&path).map(|mut entries| entries.all(is_placeholder)) {
            Ok(true) => PathContent::Empty,
            Err(_) if path.symlink_metadata().is_err() => PathContent::Missing,
            _ => PathContent::Present,
        }
    }

    pub(crate) fn is_folder(&self, path: &Path) -> bool {
        self.base.join(path).is_dir()
    }

    /// The path from the description to the archive or OCI layout that `image` names, if it names one.
    pub(crate) fn image(&self, image: &str) -> Option<PathBuf> {
        let path = self.base.join(image);
        let has_ending = [".tar", ".tar.gz", ".tgz", ".tar.zst"].iter().any(|ending| image.ends_with(ending));
        let is_image = (has_ending && path.is_file()) || path.join("oci-layout").is_file();
        is_image.then(|| if image.starts_with('/') { Some(path) } else { seen_from(&self.output, &path).ok() })?
    }

    /// Opens the archive or OCI layout that `image` names, if it can be read. A run reports one that can't.
    pub(crate) fn open_image(&self, image: &str) -> Option<Arc<Image>> {
        self.image(image).and_then(|_| Image::open(&normalized(&self.base.join(image)).to_string_lossy()).ok())
    }

    /// The content of a small text file below the folder of the Compose file.
    pub(crate) fn text(&self, path: &Path) -> Option<String> {
        let canonical =
            self.base.join(path).canonicalize().ok().filter(|canonical| canonical.starts_with(&self.base))?;
        canonical.metadata().ok().filter(|file| file.is_file() && file.len() <= TEXT_MAX)?;
        fs::read_to_string(canonical).ok()
    }

    /// Plans the copy of a file or a folder. If that fails, nothing of it is planned.
    pub(crate) fn plan(&mut self, path: &Path) -> Result<(), String> {
        let mut copies = self.copies.clone();
        self.walk(path, &mut copies)?;
        let bytes = copies.values().map(|entry| if let Entry::File { bytes, .. } = entry { *bytes } else { 0 });
        if bytes.fold(0, u64::saturating_add) > BYTES_MAX {
            return Err(format!(
                "with ./{}, the copies exceed the limit of {} MB; mount less",
                path.display(),
                BYTES_MAX >> 20
            ));
        }
        self.copies = copies;
        Ok(())
    }

    /// The small text files that are planned at or below a path, each with its path from there and its mode.
    pub(crate) fn texts(&self, path: &Path) -> impl Iterator<Item = (&Path, String, u32)> {
        self.copies.iter().filter_map(move |(file, entry)| match (file.strip_prefix(path), entry) {
            (Ok(rest), Entry::File { bytes: ..=TEXT_MAX, mode }) => {
                Some((rest, fs::read_to_string(self.base.join(file)).ok()?, *mode))
            }
            _ => None,
        })
    }

    pub(crate) fn has_copies(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Makes the planned copies in a folder.
    pub(crate) fn copy(&self, folder: &Path) -> Result<(), String> {
        self.copies.iter().try_for_each(|(path, entry)| {
            let from = self.base.join(path);
            let to = folder.join(path);
            let copied = match *entry {
                Entry::Folder => fs::create_dir_all(&to),
                Entry::File { bytes, mode } => fs::create_dir_all(to.parent().unwrap_or(folder)).and_then(|()| {
                    let mut copy = File::create_new(&to)?;
                    copy.set_permissions(Permissions::from_mode(mode))?;
                    io::copy(&mut File::open(&from)?.take(bytes), &mut copy).map(drop)
                }),
            };
            copied.map_err(|error| format!("failed to copy {} to {}: {error}", from.display(), to.display()))
        })
    }

    /// Lists a path and all below it. Links are followed, as long as they stay in the folder.
    fn walk(&self, path: &Path, copies: &mut BTreeMap<PathBuf, Entry>) -> Result<(), String> {
        let shown = format!("./{}", path.display());
        let failed = |error: io::Error| format!("failed to read {shown}: {error}");
        let canonical = self.base.join(path).canonicalize().map_err(failed)?;
        if !canonical.starts_with(&self.base) {
            return Err(format!("{shown} is a symlink that points outside the Compose file's directory"));
        }
        if copies.len() >= ENTRIES_MAX || path.components().count() > DEPTH_MAX {
            return Err(format!(
                "at {shown}, the copies exceed the limit of {ENTRIES_MAX} files or {DEPTH_MAX} levels"
            ));
        }
        let metadata = canonical.metadata().map_err(failed)?;
        if metadata.is_file() {
            File::open(&canonical).map_err(failed)?;
            let mode = metadata.permissions().mode() & 0o777 | 0o400;
            copies.insert(path.to_owned(), Entry::File { bytes: metadata.len(), mode });
            return Ok(());
        }
        if !metadata.is_dir() {
            return Err(format!("{shown} is a socket, a pipe or a device, which can't be copied"));
        }
        copies.insert(path.to_owned(), Entry::Folder);
        for entry in fs::read_dir(&canonical).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.file_name() != ".git" && entry.path() != self.output {
                self.walk(&path.join(entry.file_name()), copies)?;
            }
        }
        Ok(())
    }
}
