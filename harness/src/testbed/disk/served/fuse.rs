//! The FUSE file system of a served disk.
//!
//! Each request of the kernel becomes a call with three parts: an [`Io`] that describes it to the faults (`None` if no
//! fault applies), a closure with its effect on the [`Volume`], and a reply. The disk's server may delay the call or
//! fail it, so the closures own their arguments.
//!
//! The kernel's write-back cache stays off, so the disk sees each write when it happens. The kernel turns `O_SYNC`,
//! `O_DSYNC` and `msync` into syncs, and keeps locks by itself. Extended attributes are not supported.
//!
//! `serve!(mount, request, io, reply, effect, answer)` submits a call. It passes the effect's result to `answer`, or
//! replies with the error. The `submit_*` methods do the same with a fixed answer.

mod metadata;
mod submit;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use fuser::{
    FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, InitFlags, KernelConfig,
    LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, TimeOrNow, WriteFlags,
};
use nix::errno::Errno;
use nix::libc::{self, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE};
use temblor_workloads::plan::Call;

use super::descriptors::Descriptors;
use super::injection::{Io, Origin, Subject};
use super::server::{SendReply, Server};
use super::suite_folder::Callers;
use crate::testbed::disk::model::{CAPACITY, Extent, PAGE, Replace, Result, Volume};
use crate::testbed::disk::mount::WHOLE_DISK;
pub(super) use metadata::{Listing, attributes, listing};
use metadata::{count_lookup, permissions, type_bits};
use submit::serve;

/// The handle of a directory that temblor opened with the flags [`WHOLE_DISK`], to carry out a node's `sync(2)`. An
/// `fsync` of it syncs the whole disk.
const WHOLE_DISK_HANDLE: FileHandle = FileHandle(0);
const SECTOR: u64 = 512;
const KEEP_CACHE: FopenFlags = FopenFlags::FOPEN_KEEP_CACHE;

/// One mount of a served disk.
pub(super) struct Mount {
    server: Arc<Server>,
    /// The number of this mount. Once the node has restarted, the server rejects calls with an older number.
    incarnation: u64,
    /// How long the kernel may cache attributes. Zero if reads may fail, so that it asks before each cached read.
    attribute_ttl: Duration,
    /// The entries of each open directory at its first read, by handle, so that later changes don't make a reader skip
    /// names.
    listings: Arc<Mutex<BTreeMap<u64, Listing>>>,
    /// The open files. Only the effects of calls change them, so they change in the same order as the volume.
    descriptors: Arc<Mutex<Descriptors>>,
    /// The next unused file handle.
    next_handle: AtomicU64,
    /// Distinguishes a suite's calls from its server's; `None` unless this is the data folder of a suite's server.
    callers: Option<Callers>,
}

impl Filesystem for Mount {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Errors are ignored, because every kernel with user namespaces has both capabilities.
        let _ = config.add_capabilities(InitFlags::FUSE_PARALLEL_DIROPS);
        // The pieces of a direct write must come in order, and may be short if the disk is full.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        // Let the kernel drop a file's cached pages when its mtime changes. A read fault relies on that, since it can't
        // fail a read that the kernel serves from its cache.
        if self.attribute_ttl.is_zero() {
            let _ = config.add_capabilities(InitFlags::FUSE_AUTO_INVAL_DATA);
        }
        Ok(())
    }

    fn lookup(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = name.to_owned();
        self.submit_entry(request, None, reply, move |volume| volume.find((directory.0, &name)));
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        let mut state = self.server.lock();
        if state.incarnation == self.incarnation {
            state.volume.forget(ino.0, lookups);
        }
    }

    fn getattr(&self, request: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.submit_attr(request, ino.0, None, reply, |_| Ok(()));
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let SetAttr { mode, size, mtime: modified, .. } = changes;
        let io = match (size, mode) {
            (Some(size), _) => Some(Io::on(Some(Call::Truncate), ino.0, size..size)),
            (None, Some(_)) => Some(Io::on(Some(Call::Chmod), ino.0, 0..0)),
            (None, None) => None,
        };

        self.submit_attr(request, ino.0, io, reply, move |volume| {
            if let Some(size) = size {
                volume.truncate(ino.0, size)?;
            }
            // `touch` marks the inode as changed, and returns it for editing.
            let inode = volume.touch(ino.0)?;
            if let Some(mode) = mode {
                inode.mode = inode.mode & libc::S_IFMT | permissions(mode);
            }
            inode.modified = match modified {
                Some(TimeOrNow::SpecificTime(time)) => time,
                Some(TimeOrNow::Now) => SystemTime::now(),
                None => inode.modified,
            };
            Ok(())
        });
    }

    fn readlink(&self, request: &Request, ino: INodeNo, reply: ReplyData) {
        let answer = |reply: ReplyData, target: OsString| reply.data(target.as_encoded_bytes());
        serve!(self, request, None, reply, move |volume| Ok(volume.get(ino.0)?.target.clone()), answer);
    }

    fn mknod(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let io = io_on_names(Call::Mknod, &[(directory, name)]);
        let name = name.to_owned();
        self.submit_entry(request, io, reply, move |volume| {
            volume.create((directory.0, &name), type_bits(kind) | permissions(mode))
        });
    }

    fn mkdir(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let io = io_on_names(Call::Mkdir, &[(directory, name)]);
        let name = name.to_owned();
        self.submit_entry(request, io, reply, move |volume| {
            volume.create((directory.0, &name), libc::S_IFDIR | permissions(mode))
        });
    }

    fn unlink(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let io = io_on_names(Call::Unlink, &[(directory, name)]);
        let name = name.to_owned();
        self.submit_empty(request, io, reply, move |volume| volume.unlink((directory.0, &name)));
    }

    fn rmdir(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, directory, name, reply);
    }

    fn symlink(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let io = io_on_names(Call::Symlink, &[(directory, name)]);
        let name = name.to_owned();
        let target = target.as_os_str().to_owned();
        self.submit_entry(request, io, reply, move |volume| {
            let ino = volume.create((directory.0, &name), libc::S_IFLNK | 0o777)?;
            volume.touch(ino)?.target = target;
            Ok(ino)
        });
    }

    fn rename(
        &self,
        request: &Request,
        from: INodeNo,
        name: &OsStr,
        to: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let replace = match flags {
            RenameFlags::RENAME_NOREPLACE => Replace::No,
            RenameFlags::RENAME_EXCHANGE => Replace::Exchange,
            flags if flags.is_empty() => Replace::Yes,
            _ => return reply.error(fuser::Errno::EINVAL),
        };

        let io = io_on_names(Call::Rename, &[(from, name), (to, new_name)]);
        let name = name.to_owned();
        let new_name = new_name.to_owned();
        self.submit_empty(request, io, reply, move |volume| volume.rename((from.0, &name), (to.0, &new_name), replace));
    }

    fn link(&self, request: &Request, ino: INodeNo, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let io = io_on_names(Call::Link, &[(directory, name)]);
        let name = name.to_owned();
        self.submit_entry(request, io, reply, move |volume| volume.link(ino.0, (directory.0, &name)).map(|()| ino.0));
    }

    fn open(&self, request: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let handle = self.new_handle();
        let descriptors = Arc::clone(&self.descriptors);
        let open = move |_: &mut Volume| {
            locked(&descriptors).open(handle.0, ino.0);
            Ok(())
        };
        serve!(self, request, None, reply, open, |reply: ReplyOpen, ()| reply.opened(handle, KEEP_CACHE));
    }

    fn create(
        &self,
        request: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let io = io_on_names(Call::Create, &[(directory, name)]);
        let name = name.to_owned();
        self.submit_created(request, io, reply, move |volume| {
            // `count_lookup` returns the attributes, and keeps the inode alive until the kernel calls `forget`.
            volume
                .create((directory.0, &name), libc::S_IFREG | permissions(mode))
                .and_then(|ino| count_lookup(volume, ino))
        });
    }

    fn tmpfile(
        &self,
        request: &Request,
        _: INodeNo,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        self.submit_created(request, None, reply, move |volume| {
            let ino = volume.create_unnamed(libc::S_IFREG | permissions(mode));
            // Report one link although the file has no name, because the kernel subtracts one for `O_TMPFILE`.
            count_lookup(volume, ino).map(|attributes| FileAttr { nlink: 1, ..attributes })
        });
    }

    fn read(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u32,
        open_flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        if is_misaligned(open_flags, offset, length.into()) {
            return reply.error(fuser::Errno::EINVAL);
        }

        // Without `O_DIRECT`, the kernel reads to fill its cache, and the program may never see an error.
        let origin = if open_flags.0 & libc::O_DIRECT == 0 { Origin::Cache } else { Origin::Program };
        let io = Some(Io { origin, ..Io::on(None, ino.0, offset..offset.saturating_add(length.into())) });
        let answer = |reply: ReplyData, bytes: Vec<u8>| reply.data(&bytes);
        // `live` is the content that programs see, synced or not.
        serve!(
            self,
            request,
            io,
            reply,
            move |volume| Ok(volume.get(ino.0)?.file.live.read(offset, length.into())),
            answer
        );
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        bytes: &[u8],
        flags: WriteFlags,
        open_flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let bytes = bytes.to_vec();
        // With the write-back cache off, only the pages of a mapped file are written from the cache.
        let is_mapped = flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        if !is_mapped && is_misaligned(open_flags, offset, bytes.len() as u64) {
            return reply.error(fuser::Errno::EINVAL);
        }

        let origin = if is_mapped { Origin::Mapping } else { Origin::Program };
        let io =
            Some(Io { origin, ..Io::on(Some(Call::Write), ino.0, offset..offset.saturating_add(bytes.len() as u64)) });
        let write = if is_mapped { Volume::write_mapped } else { Volume::write };

        // `O_SYNC` includes this bit, and the kernel also sets it for a write with `RWF_DSYNC`.
        let is_synchronous = !is_mapped && open_flags.0 & libc::O_DSYNC != 0;
        let thread = request.pid();
        let descriptors = Arc::clone(&self.descriptors);
        let effect = move |volume: &mut Volume| {
            let count = write(volume, ino.0, offset, &bytes)?;
            if is_synchronous && count > 0 {
                // The kernel follows up with a sync from the same thread, which must cover only these bytes. That sync
                // is part of the same system call, so `expect_sync` ensures that no kill prevents it.
                locked(&descriptors).wrote_synchronously(handle.0, thread, offset..offset + count as u64);
                volume.expect_sync(ino.0, offset..offset + count as u64, sync_extent(open_flags));
            }
            Ok(count)
        };
        serve!(self, request, io, reply, effect, |reply: ReplyWrite, count: usize| reply.written(count as u32));
    }

    fn release(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        flags: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let descriptors = Arc::clone(&self.descriptors);
        self.submit_empty(request, None, reply, move |volume| {
            // Complete the synchronous writes whose sync never came.
            for bytes in locked(&descriptors).close(handle.0) {
                volume.sync_range(ino.0, &bytes, sync_extent(flags));
            }
            // ext4 starts to write back a file when a writer closes it after truncating it to zero.
            if flags.0 & libc::O_ACCMODE != libc::O_RDONLY {
                volume.close(ino.0);
            }
            Ok(())
        });
    }

    fn fsync(&self, request: &Request, ino: INodeNo, handle: FileHandle, is_data_only: bool, reply: ReplyEmpty) {
        // `sync(2)` only empties the kernel's cache, and reports no error to the program.
        let origin = if handle == WHOLE_DISK_HANDLE { Origin::Cache } else { Origin::Program };
        let io = Some(Io { origin, ..Io::on(Some(Call::Sync), ino.0, 0..0) });
        let extent = if is_data_only { Extent::Data } else { Extent::All };
        let thread = request.pid();
        let descriptors = Arc::clone(&self.descriptors);

        // This bypasses `serve!`, since a failed sync has to update the descriptors too. The server gives the operation
        // the volume or a fault's error, and the operation returns the closure that replies.
        let operation = move |volume: Result<&mut Volume>| {
            let mut descriptors = locked(&descriptors);
            // If this sync ends a synchronous write, it covers only the range of that write.
            let range = descriptors.take_range(handle.0, thread);
            let result = volume.inspect_err(|_| descriptors.sync_failed(handle.0, ino.0)).and_then(|volume| {
                match range {
                    _ if handle == WHOLE_DISK_HANDLE => volume.sync_all(),
                    Some(bytes) => volume.sync_range(ino.0, &bytes, extent),
                    None => volume.sync(ino.0, extent),
                }
                // As on Linux, a sync that failed through another descriptor of the file is reported here too.
                if descriptors.take_error(handle.0) { Err(Errno::EIO) } else { Ok(()) }
            });
            Box::new(move || match result {
                Ok(()) => reply.ok(),
                Err(error) => reply.error(fuser::Errno::from_i32(error as i32)),
            }) as SendReply
        };
        self.call(request, io, Box::new(operation));
    }

    fn opendir(&self, _: &Request, _: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        let is_whole_disk = flags.0 & WHOLE_DISK == WHOLE_DISK;
        let handle = if is_whole_disk { WHOLE_DISK_HANDLE } else { self.new_handle() };
        reply.opened(handle, FopenFlags::empty());
    }

    fn readdir(&self, request: &Request, ino: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectory) {
        let listings = Arc::clone(&self.listings);
        let needs_listing = offset == 0 || !locked(&listings).contains_key(&handle.0);

        let answer = move |mut reply: ReplyDirectory, new_listing: Option<Listing>| {
            let mut listings = locked(&listings);
            if let Some(new_listing) = new_listing {
                listings.insert(handle.0, new_listing);
            }

            let entries = listings.get(&handle.0).into_iter().flatten();
            for ((ino, kind, name), next_offset) in entries.zip(1..).skip(offset as usize) {
                let is_full = reply.add(INodeNo(*ino), next_offset, *kind, name);
                if is_full {
                    break;
                }
            }
            reply.ok();
        };
        serve!(
            self,
            request,
            None,
            reply,
            move |volume| needs_listing.then(|| listing(volume, ino.0)).transpose(),
            answer
        );
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        locked(&self.listings).remove(&handle.0);
        reply.ok();
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, handle: FileHandle, is_data_only: bool, reply: ReplyEmpty) {
        self.fsync(request, ino, handle, is_data_only, reply);
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let answer = |reply: ReplyStatfs, free| {
            // The total, free and available blocks; the total and free inodes; the sizes of a block, name and fragment.
            reply.statfs(CAPACITY, free, free, 1 << 24, 1 << 23, PAGE as u32, 255, PAGE as u32)
        };
        serve!(self, request, None, reply, |volume| Ok(volume.free().min(CAPACITY)), answer);
    }

    fn fallocate(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mode = mode.bits();
        let end = offset.saturating_add(length);
        let call = if mode & FALLOC_FL_PUNCH_HOLE == 0 { Call::Allocate } else { Call::Punch };
        let io = Some(Io::on(Some(call), ino.0, offset..end));

        self.submit_empty(request, io, reply, move |volume| {
            match mode & !FALLOC_FL_KEEP_SIZE {
                0 => volume.reserve(ino.0, offset..end)?,
                FALLOC_FL_PUNCH_HOLE => volume.punch(ino.0, offset..end)?,
                FALLOC_FL_ZERO_RANGE => {
                    volume.reserve(ino.0, offset..end)?;
                    volume.zero(ino.0, offset..end)?;
                }
                _ => return Err(Errno::EOPNOTSUPP),
            }

            let extends = mode & FALLOC_FL_KEEP_SIZE == 0 && end > volume.get(ino.0)?.file.live.size;
            if extends { volume.truncate(ino.0, end) } else { Ok(()) }
        });
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What the sync of a synchronous write covers.
fn sync_extent(open_flags: OpenFlags) -> Extent {
    if open_flags.0 & libc::O_SYNC == libc::O_SYNC { Extent::All } else { Extent::Data }
}

/// Whether a read or write breaks the rule that `O_DIRECT` transfers whole sectors only.
fn is_misaligned(open_flags: OpenFlags, offset: u64, length: u64) -> bool {
    open_flags.0 & libc::O_DIRECT != 0 && !(offset.is_multiple_of(SECTOR) && length.is_multiple_of(SECTOR))
}

/// Describes a call on these names, each in its directory, to the faults.
fn io_on_names(call: Call, names: &[(INodeNo, &OsStr)]) -> Option<Io> {
    let names = names.iter().map(|(directory, name)| (directory.0, (*name).to_owned()));
    Some(Io { call: Some(call), subject: Subject::Names(names.collect()), origin: Origin::Program, bytes: 0..0 })
}
