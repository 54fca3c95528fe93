//! The files in a node's data directory, as the controller reads and damages them while the node is down.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use temblor_node::journal::Files;

use crate::host::files::{Draft, replace};
use crate::testbed::disk::faults::Disk;

/// The most bytes to read into memory.
const READ_MAX: u64 = 64 << 20;

/// A node's data directory. Files in its subfolders are named by their paths within it.
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// The directory with this path, which may not exist.
    pub(crate) fn new(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// The bytes of all files, by name.
    ///
    /// # Errors
    /// The files can't be read, or have more than 64 MiB in all.
    pub(crate) fn contents(&self) -> io::Result<Files> {
        let lengths = self.lengths()?;
        if lengths.values().sum::<u64>() > READ_MAX {
            return Err(ErrorKind::FileTooLarge.into());
        }
        lengths.into_keys().map(|name| fs::read(self.0.join(&name)).map(|bytes| (name, bytes))).collect()
    }

    /// Writes a file.
    ///
    /// # Errors
    /// The file can't be written.
    pub(crate) fn replace(&self, file: &str, bytes: &[u8]) -> io::Result<()> {
        replace(&self.path()?.join(file), bytes)
    }

    /// The directory's path, unless the node has put a link there: a fault must not damage files outside the run.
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
        let root = self.path()?;
        let files = entries(root)?.into_iter().filter(|(_, metadata)| metadata.is_file());
        let named = files
            .filter_map(|(path, metadata)| Some((path.strip_prefix(root).ok()?.to_str()?.to_owned(), metadata.len())));
        Ok(named.collect())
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

    fn clear(&mut self) -> io::Result<()> {
        let remove = |(path, metadata): (PathBuf, Metadata)| {
            if metadata.is_dir() { fs::remove_dir(path) } else { fs::remove_file(path) }
        };
        entries(self.path()?)?.into_iter().rev().try_for_each(remove)
    }
}

/// Everything below a folder, each subfolder before its content. Links are not followed.
pub(crate) fn entries(root: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
    let mut all = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let metadata = match entry.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            if metadata.is_dir() {
                folders.push(entry.path());
            }
            all.push((entry.path(), metadata));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use serde_json::json;

    use super::{Directory, Disk};
    use crate::testbed::disk::faults::{Syncs, inflict};

    #[test]
    fn faults_reach_subfolders_and_a_wipe_leaves_nothing() {
        let (outside, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir_all(data.path().join("db/wal/empty")).unwrap();
        fs::write(data.path().join("db/wal/1"), "whole").unwrap();
        fs::write(outside.path().join("kept"), "whole").unwrap();
        symlink(outside.path(), data.path().join("db/link")).unwrap();
        let harm = |kind: &str| {
            let syncs = Syncs { durable: &mut [].into(), is_reported: &|_| false };
            json!(inflict(&serde_json::from_str(kind).unwrap(), &mut Directory::new(data.path()), syncs))
        };
        assert_eq!(
            harm(r#"{"truncate-tail":{"node":"n1","bytes":2}}"#),
            json!([{ "file": "db/wal/1", "bytes": [5, 3] }])
        );
        assert_eq!(harm(r#"{"wipe":{"node":"n1"}}"#), json!([{ "file": "db/wal/1", "bytes": [3, 0] }]));
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
        assert_eq!(fs::read(outside.path().join("kept")).unwrap(), b"whole");
    }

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
