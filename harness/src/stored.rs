//! The files in a node's data directory, for the controller while the node is down.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use temblor_node::journal::Files;

use crate::damage::Disk;
use crate::files::{Draft, replace};

/// The most bytes to read into memory.
const READ_MAX: u64 = 64 << 20;

/// A node's data directory, without its subfolders.
pub struct Directory(PathBuf);

impl Directory {
    /// The directory with this path, which may not exist.
    pub fn new(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// The bytes of all files, by name.
    ///
    /// # Errors
    /// They can't be read, or they have more than 64 MiB.
    pub fn contents(&self) -> io::Result<Files> {
        let lengths = self.lengths()?;
        if lengths.values().sum::<u64>() > READ_MAX {
            return Err(ErrorKind::FileTooLarge.into());
        }
        lengths.into_keys().map(|name| fs::read(self.0.join(&name)).map(|bytes| (name, bytes))).collect()
    }

    /// Writes a file.
    ///
    /// # Errors
    /// It can't be written.
    pub fn replace(&self, file: &str, bytes: &[u8]) -> io::Result<()> {
        replace(&self.path()?.join(file), bytes)
    }

    /// Its path, unless the node has put a link there: a fault must not damage files outside the run.
    fn path(&self) -> io::Result<&Path> {
        if self.0.is_symlink() {
            return Err(io::Error::other("the data directory is a link to another place"));
        }
        Ok(&self.0)
    }

    /// Opens a file to damage it. If it has another name, perhaps outside the run, it is copied first.
    fn open(&self, file: &str) -> io::Result<File> {
        let path = self.path()?.join(file);
        if path.symlink_metadata()?.nlink() > 1 {
            let mut copy = Draft::of(&path)?;
            io::copy(&mut File::open(&path)?, copy.file())?;
            copy.keep()?;
        }
        File::options().write(true).open(path)
    }
}

impl Disk for Directory {
    fn lengths(&self) -> io::Result<BTreeMap<String, u64>> {
        let entries = match fs::read_dir(self.path()?) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
            entries => entries?,
        };
        let length = |entry: io::Result<DirEntry>| {
            let entry = entry?;
            let found = entry.metadata()?;
            Ok(entry.file_name().into_string().ok().filter(|_| found.is_file()).map(|name| (name, found.len())))
        };
        entries.filter_map(|entry| length(entry).transpose()).collect()
    }

    fn read(&self, file: &str, from: u64, bytes: &mut [u8]) -> io::Result<()> {
        File::open(self.path()?.join(file))?.read_exact_at(bytes, from)
    }

    fn write(&mut self, file: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        self.open(file)?.write_all_at(bytes, from)
    }

    fn cut(&mut self, file: &str, length: u64) -> io::Result<()> {
        self.open(file)?.set_len(length)
    }

    fn remove(&mut self, file: &str) -> io::Result<()> {
        fs::remove_file(self.path()?.join(file))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::{Directory, Disk};

    #[test]
    fn damage_does_not_reach_other_files_through_links() {
        let (outside, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let fixture = outside.path().join("fixture");
        fs::write(&fixture, "whole").unwrap();
        fs::hard_link(&fixture, data.path().join("hard")).unwrap();
        symlink(&fixture, data.path().join("soft")).unwrap();
        symlink(outside.path(), data.path().join("folder")).unwrap();

        let mut directory = Directory::new(data.path());
        directory.cut("hard", 3).unwrap();
        directory.replace("soft", b"new").unwrap();
        assert_eq!(Vec::from_iter(directory.contents().unwrap().into_values()), [b"who", b"new"]);
        let mut linked = Directory::new(&data.path().join("folder"));
        assert!(linked.lengths().is_err() && linked.remove("fixture").is_err());
        assert_eq!(fs::read(fixture).unwrap(), b"whole");
    }
}
