//! Copies files between a served disk and a folder of the host.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};

use crate::testbed::disk::directory::{Directory, entries};
use crate::testbed::disk::faults::Disk as _;
use crate::testbed::disk::model::{Ino, Inode, PAGE, ROOT, Volume};

/// Moves the files of a folder to a volume, where they are durable and replace their namesakes. Returns the files.
pub(super) fn import(folder: &Path, volume: &mut Volume) -> io::Result<Vec<Ino>> {
    let files = copy_in(folder, &entries(folder)?, volume)?;
    volume.sync_all();
    Directory::new(folder).clear().map(|()| files)
}

/// Copies these entries of a folder to a volume. Returns the files.
pub(super) fn copy_in(folder: &Path, entries: &[(PathBuf, Metadata)], volume: &mut Volume) -> io::Result<Vec<Ino>> {
    let mut directories = BTreeMap::from([(folder.to_owned(), ROOT)]);
    let mut files = Vec::new();
    for (path, metadata) in entries {
        let Some((directory, name)) = path.parent().and_then(|parent| directories.get(parent)).zip(path.file_name())
        else {
            continue;
        };

        let ino = match volume.find((*directory, name)) {
            Ok(ino) if metadata.is_dir() => ino,
            Ok(_) => {
                volume.unlink((*directory, name)).and_then(|()| volume.create((*directory, name), metadata.mode()))?
            }
            Err(_) => volume.create((*directory, name), metadata.mode())?,
        };

        if metadata.is_dir() {
            directories.insert(path.clone(), ino);
        } else if metadata.is_symlink() {
            volume.touch(ino)?.target = fs::read_link(path)?.into_os_string();
        } else if metadata.is_file() {
            volume.write_mapped(ino, 0, &fs::read(path)?)?;
            files.push(ino);
        }
    }
    Ok(files)
}

/// Copies files, directories and links to an empty folder. Their owner can read and remove all of them.
pub(super) fn export(volume: &Volume, folder: &Path) -> io::Result<()> {
    let mut copied: BTreeMap<Ino, PathBuf> = BTreeMap::new();
    for (path, ino) in volume.walk() {
        let path = folder.join(path);
        let inode = volume.get(ino)?;
        if inode.is_directory() {
            DirBuilder::new().mode(inode.mode & 0o777 | 0o700).create(path)?;
        } else if !inode.target.is_empty() {
            symlink(&inode.target, path)?;
        } else if let Some(first) = copied.get(&ino) {
            fs::hard_link(first, path)?;
        } else if inode.is_file() {
            let file = File::options().write(true).create_new(true).mode(inode.mode & 0o777 | 0o600).open(&path)?;
            write_contents(inode, &file)?;
            copied.insert(ino, path);
        }
    }
    Ok(())
}

/// Fills an empty file. Holes stay holes.
pub(super) fn write_contents(inode: &Inode, file: &File) -> io::Result<()> {
    inode.file.live.pages().try_for_each(|(number, bytes)| file.write_all_at(bytes, number * PAGE))?;
    file.set_len(inode.file.live.size)
}
