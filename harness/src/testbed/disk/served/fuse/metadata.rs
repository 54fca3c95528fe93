//! Converts the inodes and directories of a simulated file system, a [`Volume`], into the types of FUSE.

use std::ffi::OsString;

use fuser::{FileAttr, FileType, INodeNo, Mode};
use nix::libc;

use crate::testbed::disk::model::{Ino, PAGE, Result, Volume};
use crate::testbed::machines::user_inside;

/// The entries of a directory.
pub(crate) type Listing = Vec<(Ino, FileType, OsString)>;

/// Returns an inode's attributes for a reply that counts as a lookup: the inode must live until the kernel forgets it.
pub(super) fn count_lookup(volume: &mut Volume, ino: Ino) -> Result<FileAttr> {
    volume.add_lookup(ino);
    attributes(volume, ino)
}

/// An inode's attributes, as programs see them now. Every file belongs to the user as whom the node runs.
pub(crate) fn attributes(volume: &Volume, ino: Ino) -> Result<FileAttr> {
    let inode = volume.get(ino)?;
    let (uid, gid) = user_inside();

    Ok(FileAttr {
        ino: INodeNo(ino),
        // The size of a symbolic link is the length of its target.
        size: inode.file.live.size.max(inode.target.len() as u64),
        // The volume counts pages, but stat(2) counts units of 512 bytes.
        blocks: inode.file.blocks * PAGE / 512,
        // The volume keeps no times of access or creation.
        atime: inode.modified,
        mtime: inode.modified,
        ctime: inode.ctime,
        crtime: inode.modified,
        kind: kind(inode.mode),
        perm: (inode.mode & 0o7777) as u16,
        nlink: inode.links,
        uid,
        gid,
        rdev: 0,
        blksize: PAGE as u32,
        flags: 0,
    })
}

/// Lists a directory, beginning with `.` and `..`.
pub(crate) fn listing(volume: &Volume, directory: Ino) -> Result<Listing> {
    let mut listing = vec![
        (directory, FileType::Directory, ".".into()),
        (volume.parent(directory), FileType::Directory, "..".into()),
    ];
    for (name, ino) in &volume.get(directory)?.entries {
        listing.push((*ino, kind(volume.get(*ino)?.mode), name.clone()));
    }
    Ok(listing)
}

fn kind(mode: u32) -> FileType {
    match mode & libc::S_IFMT {
        libc::S_IFDIR => FileType::Directory,
        libc::S_IFLNK => FileType::Symlink,
        libc::S_IFSOCK => FileType::Socket,
        libc::S_IFIFO => FileType::NamedPipe,
        _ => FileType::RegularFile,
    }
}

/// The permissions in the mode of an inode.
pub(super) fn permissions(mode: Mode) -> u32 {
    mode.bits().into()
}

/// The type in the mode of an inode.
pub(super) fn type_bits(kind: FileType) -> u32 {
    match kind {
        FileType::NamedPipe => libc::S_IFIFO,
        FileType::CharDevice => libc::S_IFCHR,
        FileType::BlockDevice => libc::S_IFBLK,
        FileType::Directory => libc::S_IFDIR,
        FileType::RegularFile => libc::S_IFREG,
        FileType::Symlink => libc::S_IFLNK,
        FileType::Socket => libc::S_IFSOCK,
    }
}
