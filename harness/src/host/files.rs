//! Reads untrusted files, without following links out of their folder. Replaces files atomically, so that the old one
//! stays until the new one is complete.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nix::fcntl::OFlag;
use temblor_checkers::encoding::decode_strict;
use tempfile::NamedTempFile;

use crate::host::exit::usage;

/// The greatest size of a record of a run or a campaign (`run.json`, `verdict.json`, a campaign file), in bytes.
pub(crate) const RECORD_MAX: u64 = 64 << 20;
/// The greatest size of a plan, which may have a million operations.
pub(crate) const PLAN_MAX: u64 = 1 << 30;

/// Opens a regular file. A pipe or a device could block the reader forever.
///
/// # Errors
/// The path is not a regular file, or can't be read.
pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    regular(File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?)
}

/// Returns an open file if it is a regular one.
///
/// # Errors
/// The file is a pipe, a device or a directory.
pub(crate) fn regular(file: File) -> io::Result<File> {
    if file.metadata()?.is_file() { Ok(file) } else { Err(invalid_input("it is not a regular file")) }
}

/// Opens a regular file in an untrusted folder. A link may lead to another file in that folder, but not out of it.
///
/// # Errors
/// The path is not a regular file, leads out of the folder, or can't be read.
pub(crate) fn open_within(folder: &Path, name: &str) -> io::Result<File> {
    let path = folder.join(name).canonicalize()?;
    if !path.starts_with(folder.canonicalize()?) {
        return Err(invalid_input("it is a symlink that points outside the directory; temblor does not follow it"));
    }
    open_regular(&path)
}

/// Whether there is a file or folder at a path.
///
/// # Errors
/// A folder above the path can't be read.
pub(crate) fn is_there(path: &Path) -> anyhow::Result<bool> {
    path.try_exists().map_err(|error| usage(format!("failed to open {}: {error}", path.display())))
}

/// The text of a regular file that has at most `max_bytes` bytes.
///
/// # Errors
/// The file is larger, is not valid text, or can't be read.
pub(crate) fn read_text(path: &Path, max_bytes: u64) -> io::Result<String> {
    decode_strict(&bytes(open_regular(path)?, max_bytes)?)
}

/// The text of a file that the user named; pipes are allowed.
///
/// # Errors
/// As with [`read_text`].
pub(crate) fn read_named(path: &Path, max_bytes: u64) -> io::Result<String> {
    decode_strict(&bytes(File::open(path)?, max_bytes)?)
}

/// The text of a record in an untrusted folder.
///
/// # Errors
/// As with [`open_within`] and [`read_text`].
pub(crate) fn read_within(folder: &Path, name: &str) -> io::Result<String> {
    decode_strict(&bytes(open_within(folder, name)?, RECORD_MAX)?)
}

/// Reads a file of at most `max_bytes` bytes.
///
/// # Errors
/// The file is larger, or can't be read.
pub(crate) fn bytes(file: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(invalid_input(&format!("it is larger than {} MiB", max_bytes >> 20)));
    }
    Ok(bytes)
}

/// A temporary file that atomically replaces its target when [`Draft::keep`] commits it. If it is dropped instead, the
/// target stays as it was.
#[derive(Debug)]
pub(crate) struct Draft {
    temporary: NamedTempFile,
    target: PathBuf,
}

impl Draft {
    /// Begins a new version of the file at `path`, which the user named. If that is a link, the file behind it is
    /// replaced.
    ///
    /// # Errors
    /// The path is not a regular file, or its folder can't be written.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        match path.canonicalize() {
            Ok(target) => Self::replacing(target),
            Err(error) if error.kind() == ErrorKind::NotFound => Self::replacing(path.to_owned()),
            Err(error) => Err(error),
        }
    }

    /// Begins a file that will replace `target` itself, even if that is a link.
    fn replacing(target: PathBuf) -> io::Result<Self> {
        let old_permissions = match fs::symlink_metadata(&target) {
            Ok(old) if old.is_file() => Some(old.permissions()),
            Ok(old) if !old.is_symlink() => return Err(invalid_input("it exists but is not a regular file")),
            _ => None,
        };
        // The draft lies in the target's folder, because a rename can't cross file systems.
        let name = target
            .file_name()
            .ok_or_else(|| invalid_input("the path has no file name"))?
            .to_string_lossy()
            .into_owned();
        let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut builder = tempfile::Builder::new();
        // The umask applies, as for any other file.
        let temporary =
            builder.prefix(&format!(".{name}.")).permissions(Permissions::from_mode(0o666)).tempfile_in(folder)?;
        if let Some(permissions) = old_permissions {
            temporary.as_file().set_permissions(permissions)?;
        }
        Ok(Self { temporary, target })
    }

    /// The temporary file.
    pub(crate) fn file(&mut self) -> &mut File {
        self.temporary.as_file_mut()
    }

    /// Commits the draft: renames the temporary file over the target, which is atomic.
    ///
    /// # Errors
    /// The rename fails.
    pub(crate) fn keep(self) -> io::Result<()> {
        self.temporary.persist(&self.target).map(drop).map_err(|error| error.error)
    }
}

/// Writes a file atomically: readers see either the old or the new version. A link in its place is replaced, not
/// followed.
///
/// # Errors
/// The folder is missing or full, or something other than a file has this name.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut draft = Draft::replacing(path.to_owned())?;
    draft.file().write_all(bytes)?;
    draft.keep()
}

fn invalid_input(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, reason)
}

/// Calls `open` with a path to `socket` that fits the 108 bytes of a Unix socket address, however deep its folder is.
pub(crate) fn by_short_path<T>(socket: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    use std::os::fd::AsRawFd as _;
    if socket.as_os_str().len() <= 100 {
        return open(socket);
    }

    let Some((folder, name)) = socket.parent().zip(socket.file_name()) else { return open(socket) };
    let folder = std::fs::File::open(folder)?;
    open(&Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name))
}

/// Deletes a folder with all its files, if it exists.
pub(crate) fn remove_folder(path: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("failed to remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Copies a folder with all its files, without links. It may be absent: CI artifacts and git drop empty folders.
pub(crate) fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to copy {} to {}", from.display(), to.display());
    if !from.try_exists().with_context(failed)? {
        return Ok(());
    }
    fs::create_dir_all(to).with_context(failed)?;

    // Subfolders come last. If the disk fills up, a run then has its history and its plan, and only lacks its nodes'
    // data.
    let mut subfolders = Vec::new();
    for entry in fs::read_dir(from).with_context(failed)? {
        let entry = entry.with_context(failed)?;
        let kind = entry.file_type().with_context(failed)?;
        if kind.is_dir() {
            subfolders.push(entry.file_name());
        } else if kind.is_file() {
            fs::copy(entry.path(), to.join(entry.file_name())).with_context(failed)?;
        }
    }
    subfolders.iter().try_for_each(|name| copy_folder(&from.join(name), &to.join(name)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use nix::sys::stat::Mode;
    use nix::unistd::mkfifo;

    use super::*;

    /// A folder with links to a file outside of it, and to nowhere.
    fn trapped() -> (tempfile::TempDir, PathBuf) {
        let outside = tempfile::tempdir().unwrap();
        let folder = outside.path().join("run");
        fs::create_dir(&folder).unwrap();
        fs::write(outside.path().join("secret"), "secret").unwrap();
        fs::write(folder.join("own"), "own").unwrap();
        symlink("../secret", folder.join("link")).unwrap();
        symlink("..", folder.join("nodes")).unwrap();
        symlink("own", folder.join("alias")).unwrap();
        mkfifo(&folder.join("pipe"), Mode::from_bits_truncate(0o600)).unwrap();
        (outside, folder)
    }

    #[test]
    fn no_link_leads_out_of_a_folder_and_no_pipe_holds_its_reader() {
        let (_outside, folder) = trapped();
        for name in ["own", "alias"] {
            assert_eq!(read_within(&folder, name).unwrap(), "own", "{name}");
        }
        for name in ["link", "nodes/secret", "pipe", "nodes", "../secret"] {
            assert_eq!(open_within(&folder, name).unwrap_err().kind(), ErrorKind::InvalidInput, "{name}");
        }
    }

    #[test]
    fn what_is_written_takes_the_place_of_files_only_and_only_when_it_is_whole() {
        let (outside, folder) = trapped();
        let mut draft = Draft::of(&folder.join("own")).unwrap();
        draft.file().write_all(b"half").unwrap();
        drop(draft);
        assert_eq!(fs::read_to_string(folder.join("own")).unwrap(), "own");
        assert!(replace(&folder.join("pipe"), b"new").is_err() && Draft::of(Path::new("/dev/null")).is_err());
        // A link in somebody else's folder is replaced; a link that the user named is followed.
        replace(&folder.join("link"), b"new").unwrap();
        assert_eq!(fs::read_to_string(outside.path().join("secret")).unwrap(), "secret");
        let mut draft = Draft::of(&folder.join("alias")).unwrap();
        draft.file().write_all(b"new").unwrap();
        draft.keep().unwrap();
        assert!(folder.join("alias").is_symlink() && fs::read_to_string(folder.join("own")).unwrap() == "new");
    }
}
