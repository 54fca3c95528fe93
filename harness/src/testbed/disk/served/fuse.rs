//! One mount of a served disk: turns the kernel's requests into calls on the volume.
//!
//! The kernel's write-back cache stays off, so the disk sees each write when it happens. The kernel turns `O_SYNC`, `O_DSYNC` and
//! `msync` into syncs, and keeps locks by itself. Extended attributes are not supported.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow, WriteFlags,
};
use nix::errno::Errno;
use nix::libc::{self, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE};
use temblor_workloads::plan::Call;

use super::descriptors::Descriptors;
use super::injection::{Io, Origin, Subject};
use super::server::{Answer, Server};
use crate::testbed::disk::model::{CAPACITY, Extent, Ino, PAGE, Replace, Result, Volume};
use crate::testbed::disk::mount::WHOLE_DISK;
use crate::testbed::machines::user_inside;

/// How long the kernel may trust what it was told: nobody else changes the disk while it is mounted.
const TRUSTED: Duration = Duration::from_secs(86_400);
/// The handle of a directory whose sync stands for `sync`.
const WHOLE: FileHandle = FileHandle(0);
const SECTOR: u64 = 512;
const NEW: Generation = Generation(0);
const CACHED: FopenFlags = FopenFlags::FOPEN_KEEP_CACHE;

pub(super) type Listing = Vec<(Ino, FileType, OsString)>;

pub(super) struct Mount {
    server: Arc<Server>,
    life: u64,
    /// How long the kernel may trust attributes.
    trusted: Duration,
    /// What each open directory had when it was first read, so that changes don't make a reader skip names.
    listings: Arc<Mutex<BTreeMap<u64, Listing>>>,
    /// Only the effects of calls change them, so they change in the same order as the volume.
    descriptors: Arc<Mutex<Descriptors>>,
    handles: AtomicU64,
}

/// Submits a call: its effect on the volume, and what to do with the reply if that succeeds.
macro_rules! serve {
    ($mount:ident, $io:expr, $reply:ident, $effect:expr, $answer:expr) => {
        $mount.submit($io, $effect, move |result| match result {
            Ok(value) => $answer($reply, value),
            Err(error) => $reply.error(fuser::Errno::from_i32(error as i32)),
        })
    };
}

impl Mount {
    pub fn new(server: Arc<Server>, life: u64, revalidates: bool) -> Self {
        let trusted = if revalidates { Duration::ZERO } else { TRUSTED };
        Self {
            server,
            life,
            trusted,
            listings: Arc::default(),
            descriptors: Arc::default(),
            handles: AtomicU64::new(1),
        }
    }

    fn new_handle(&self) -> FileHandle {
        FileHandle(self.handles.fetch_add(1, Ordering::Relaxed))
    }

    fn submit<T: Send + 'static>(
        &self,
        io: Option<Io>,
        effect: impl FnOnce(&mut Volume) -> Result<T> + Send + 'static,
        answer: impl FnOnce(Result<T>) + Send + 'static,
    ) {
        let job = move |volume: Result<&mut Volume>| {
            let result = volume.and_then(effect);
            Box::new(move || answer(result)) as Box<dyn FnOnce() + Send>
        };
        self.server.lock().call(self.life, io, Box::new(job));
    }

    /// A call that tells the kernel of an inode.
    fn entry(&self, io: Option<Io>, reply: ReplyEntry, find: impl FnOnce(&mut Volume) -> Result<Ino> + Send + 'static) {
        let trusted = self.trusted;
        let answer = move |reply: ReplyEntry, attributes| reply.entry_with_ttls(&trusted, &TRUSTED, &attributes, NEW);
        serve!(self, io, reply, move |volume| find(volume).and_then(|ino| announce(volume, ino)), answer);
    }

    /// A call that also opens it.
    fn created(
        &self,
        io: Option<Io>,
        reply: ReplyCreate,
        make: impl FnOnce(&mut Volume) -> Result<FileAttr> + Send + 'static,
    ) {
        let trusted = self.trusted;
        let (handle, descriptors) = (self.new_handle(), Arc::clone(&self.descriptors));
        let open =
            move |volume: &mut Volume| make(volume).inspect(|made| locked(&descriptors).open(handle.0, made.ino.0));
        let answer = move |reply: ReplyCreate, attributes| reply.created(&trusted, &attributes, NEW, handle, CACHED);
        serve!(self, io, reply, open, answer);
    }

    fn empty(
        &self,
        io: Option<Io>,
        reply: ReplyEmpty,
        effect: impl FnOnce(&mut Volume) -> Result<()> + Send + 'static,
    ) {
        serve!(self, io, reply, effect, |reply: ReplyEmpty, ()| reply.ok());
    }

    fn changed(
        &self,
        (ino, io): (Ino, Option<Io>),
        reply: ReplyAttr,
        change: impl FnOnce(&mut Volume) -> Result<()> + Send + 'static,
    ) {
        let trusted = self.trusted;
        let answer = move |reply: ReplyAttr, attributes| reply.attr(&trusted, &attributes);

        serve!(self, io, reply, move |volume| change(volume).and_then(|()| attributes(volume, ino)), answer);
    }
}

impl Filesystem for Mount {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Every kernel with user namespaces has both.
        let _ = config.add_capabilities(InitFlags::FUSE_PARALLEL_DIROPS);
        if self.trusted.is_zero() {
            let _ = config.add_capabilities(InitFlags::FUSE_AUTO_INVAL_DATA);
        }
        Ok(())
    }

    fn lookup(&self, _: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let name = name.to_owned();
        self.entry(None, reply, move |volume| volume.find((directory.0, &name)));
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        let mut state = self.server.lock();
        if state.life == self.life {
            state.volume.forget(ino.0, lookups);
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.changed((ino.0, None), reply, |_| Ok(()));
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        _: Option<u32>,
        _: Option<u32>,
        size: Option<u64>,
        _: Option<TimeOrNow>,
        modified: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let io = size.map(|size| Io::on(Some(Call::Truncate), ino.0, size..size));
        self.changed((ino.0, io.or(mode.map(|_| Io::on(Some(Call::Chmod), ino.0, 0..0)))), reply, move |volume| {
            size.map_or(Ok(()), |size| volume.truncate(ino.0, size))?;
            let inode = volume.touch(ino.0)?;
            inode.mode = mode.map_or(inode.mode, |mode| inode.mode & libc::S_IFMT | mode & 0o7777);
            inode.modified = match modified {
                Some(TimeOrNow::SpecificTime(time)) => time,
                Some(TimeOrNow::Now) => SystemTime::now(),
                None => inode.modified,
            };
            Ok(())
        });
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        let answer = |reply: ReplyData, target: OsString| reply.data(target.as_encoded_bytes());
        serve!(self, None, reply, move |volume| Ok(volume.get(ino.0)?.target.clone()), answer);
    }

    fn mknod(
        &self,
        _: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        _: Owner,
        reply: ReplyEntry,
    ) {
        let (io, name) = (named(Call::Mknod, &[(directory, name)]), name.to_owned());
        self.entry(io, reply, move |volume| volume.create((directory.0, &name), mode));
    }

    fn mkdir(&self, _: &Request, directory: INodeNo, name: &OsStr, mode: u32, _: u32, _: Owner, reply: ReplyEntry) {
        let (io, name) = (named(Call::Mkdir, &[(directory, name)]), name.to_owned());
        self.entry(io, reply, move |volume| volume.create((directory.0, &name), libc::S_IFDIR | mode & 0o7777));
    }

    fn unlink(&self, _: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (io, name) = (named(Call::Unlink, &[(directory, name)]), name.to_owned());
        self.empty(io, reply, move |volume| volume.unlink((directory.0, &name)));
    }

    fn rmdir(&self, request: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, directory, name, reply);
    }

    fn symlink(&self, _: &Request, directory: INodeNo, name: &OsStr, target: &Path, _: Owner, reply: ReplyEntry) {
        let io = named(Call::Symlink, &[(directory, name)]);
        let (name, target) = (name.to_owned(), target.as_os_str().to_owned());
        self.entry(io, reply, move |volume| {
            let ino = volume.create((directory.0, &name), libc::S_IFLNK | 0o777)?;
            volume.touch(ino)?.target = target;
            Ok(ino)
        });
    }

    fn rename(
        &self,
        _: &Request,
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
        let io = named(Call::Rename, &[(from, name), (to, new_name)]);
        let (name, new_name) = (name.to_owned(), new_name.to_owned());
        self.empty(io, reply, move |volume| volume.rename((from.0, &name), (to.0, &new_name), replace));
    }

    fn link(&self, _: &Request, ino: INodeNo, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (io, name) = (named(Call::Link, &[(directory, name)]), name.to_owned());
        self.entry(io, reply, move |volume| volume.link(ino.0, (directory.0, &name)).map(|()| ino.0));
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let (handle, descriptors) = (self.new_handle(), Arc::clone(&self.descriptors));
        let open = move |_: &mut Volume| {
            locked(&descriptors).open(handle.0, ino.0);
            Ok(())
        };
        serve!(self, None, reply, open, |reply: ReplyOpen, ()| reply.opened(handle, CACHED));
    }

    fn create(
        &self,
        _: &Request,
        directory: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: i32,
        _: bool,
        _: Owner,
        reply: ReplyCreate,
    ) {
        let (io, name) = (named(Call::Create, &[(directory, name)]), name.to_owned());
        self.created(io, reply, move |volume| {
            volume.create((directory.0, &name), libc::S_IFREG | mode & 0o7777).and_then(|ino| announce(volume, ino))
        });
    }

    fn tmpfile(&self, _: &Request, _: INodeNo, mode: u32, _: u32, _: i32, _: bool, _: Owner, reply: ReplyCreate) {
        let make = move |volume: &mut Volume| {
            let ino = volume.make(libc::S_IFREG | mode & 0o7777);
            // The kernel takes this link away by itself.
            announce(volume, ino).map(|attributes| FileAttr { nlink: 1, ..attributes })
        };
        self.created(None, reply, make);
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        from: u64,
        length: u32,
        opened: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        if is_misaligned(opened, from, length.into()) {
            return reply.error(fuser::Errno::EINVAL);
        }
        let origin = if opened.0 & libc::O_DIRECT == 0 { Origin::Cache } else { Origin::Program };
        let io = Some(Io { origin, ..Io::on(None, ino.0, from..from.saturating_add(length.into())) });
        let answer = |reply: ReplyData, bytes: Vec<u8>| reply.data(&bytes);
        serve!(self, io, reply, move |volume| Ok(volume.get(ino.0)?.file.live.read(from, length.into())), answer);
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        from: u64,
        bytes: &[u8],
        flags: WriteFlags,
        opened: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (bytes, is_mapped) = (bytes.to_vec(), flags.contains(WriteFlags::FUSE_WRITE_CACHE));
        if !is_mapped && is_misaligned(opened, from, bytes.len() as u64) {
            return reply.error(fuser::Errno::EINVAL);
        }
        let origin = if is_mapped { Origin::Mapping } else { Origin::Program };
        let io = Some(Io { origin, ..Io::on(Some(Call::Write), ino.0, from..from.saturating_add(bytes.len() as u64)) });
        let write = if is_mapped { Volume::write_mapped } else { Volume::write };
        let answer = |reply: ReplyWrite, count: usize| reply.written(count as u32);
        // `O_SYNC` includes this bit, and the kernel also sets it for a write with `RWF_DSYNC`.
        let is_synchronous = !is_mapped && opened.0 & libc::O_DSYNC != 0;
        let (thread, descriptors) = (request.pid(), Arc::clone(&self.descriptors));
        let effect = move |volume: &mut Volume| {
            let count = write(volume, ino.0, from, &bytes)?;
            if is_synchronous && count > 0 {
                locked(&descriptors).wrote_synchronously(handle.0, thread, from..from + count as u64);
                volume.expect_sync(ino.0, from..from + count as u64, sync_extent(opened));
            }
            Ok(count)
        };
        serve!(self, io, reply, effect, answer);
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        flags: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let descriptors = Arc::clone(&self.descriptors);
        self.empty(None, reply, move |volume| {
            for bytes in locked(&descriptors).close(handle.0) {
                volume.sync_range(ino.0, &bytes, sync_extent(flags));
            }
            if flags.0 & libc::O_ACCMODE != libc::O_RDONLY {
                volume.close(ino.0);
            }
            Ok(())
        });
    }

    fn fsync(&self, request: &Request, ino: INodeNo, handle: FileHandle, is_data_only: bool, reply: ReplyEmpty) {
        let origin = if handle == WHOLE { Origin::Cache } else { Origin::Program };
        let io = Some(Io { origin, ..Io::on(Some(Call::Sync), ino.0, 0..0) });
        let extent = if is_data_only { Extent::Data } else { Extent::All };
        let (thread, descriptors) = (request.pid(), Arc::clone(&self.descriptors));
        // Unlike other calls, a sync also has an effect if a fault makes it fail.
        let job = move |volume: Result<&mut Volume>| {
            let mut descriptors = locked(&descriptors);
            let range = descriptors.take_range(handle.0, thread);
            let result = volume.inspect_err(|_| descriptors.sync_failed(handle.0, ino.0)).and_then(|volume| {
                match range {
                    _ if handle == WHOLE => volume.sync_all(),
                    Some(bytes) => volume.sync_range(ino.0, &bytes, extent),
                    None => volume.sync(ino.0, extent),
                }
                if descriptors.take_error(handle.0) { Err(Errno::EIO) } else { Ok(()) }
            });
            Box::new(move || match result {
                Ok(()) => reply.ok(),
                Err(error) => reply.error(fuser::Errno::from_i32(error as i32)),
            }) as Answer
        };
        self.server.lock().call(self.life, io, Box::new(job));
    }

    fn opendir(&self, _: &Request, _: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        let is_whole = flags.0 & WHOLE_DISK == WHOLE_DISK;
        let handle = if is_whole { WHOLE } else { self.new_handle() };
        reply.opened(handle, FopenFlags::empty());
    }

    fn readdir(&self, _: &Request, ino: INodeNo, handle: FileHandle, from: u64, reply: ReplyDirectory) {
        let listings = Arc::clone(&self.listings);
        let is_new = from == 0 || !listings.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&handle.0);
        let answer = move |mut reply: ReplyDirectory, fresh: Option<Listing>| {
            let mut listings = listings.lock().unwrap_or_else(PoisonError::into_inner);
            listings.extend(fresh.map(|fresh| (handle.0, fresh)));
            let mut rest = listings.get(&handle.0).into_iter().flatten().zip(1..).skip(from as usize);
            rest.any(|((ino, kind, name), next)| reply.add(INodeNo(*ino), next, *kind, name));
            reply.ok();
        };
        serve!(self, None, reply, move |volume| is_new.then(|| listing(volume, ino.0)).transpose(), answer);
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.listings.lock().unwrap_or_else(PoisonError::into_inner).remove(&handle.0);
        reply.ok();
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, handle: FileHandle, is_data_only: bool, reply: ReplyEmpty) {
        self.fsync(request, ino, handle, is_data_only, reply);
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let answer = |reply: ReplyStatfs, free| {
            reply.statfs(CAPACITY, free, free, 1 << 24, 1 << 23, PAGE as u32, 255, PAGE as u32)
        };
        serve!(self, None, reply, |volume| Ok(volume.free().min(CAPACITY)), answer);
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        from: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let end = from.saturating_add(length);
        let call = if mode & FALLOC_FL_PUNCH_HOLE == 0 { Call::Allocate } else { Call::Punch };
        let io = Some(Io::on(Some(call), ino.0, from..end));
        self.empty(io, reply, move |volume| {
            match mode & !FALLOC_FL_KEEP_SIZE {
                0 => volume.reserve(ino.0, from..end)?,
                FALLOC_FL_PUNCH_HOLE => volume.punch(ino.0, from..end)?,
                FALLOC_FL_ZERO_RANGE => {
                    volume.reserve(ino.0, from..end).and_then(|()| volume.zero(ino.0, from..end))?
                }
                _ => return Err(Errno::EOPNOTSUPP),
            }
            let extends = mode & FALLOC_FL_KEEP_SIZE == 0 && end > volume.get(ino.0)?.file.live.size;
            if extends { volume.truncate(ino.0, end) } else { Ok(()) }
        });
    }
}

fn locked(descriptors: &Mutex<Descriptors>) -> MutexGuard<'_, Descriptors> {
    descriptors.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What the sync of a synchronous write covers.
fn sync_extent(opened: OpenFlags) -> Extent {
    if opened.0 & libc::O_SYNC == libc::O_SYNC { Extent::All } else { Extent::Data }
}

/// With `O_DIRECT`, a disk takes whole sectors only.
fn is_misaligned(opened: OpenFlags, from: u64, length: u64) -> bool {
    opened.0 & libc::O_DIRECT != 0 && !(from.is_multiple_of(SECTOR) && length.is_multiple_of(SECTOR))
}

fn named(call: Call, names: &[(INodeNo, &OsStr)]) -> Option<Io> {
    let names = names.iter().map(|(directory, name)| (directory.0, (*name).to_owned()));
    Some(Io { call: Some(call), subject: Subject::Names(names.collect()), origin: Origin::Program, bytes: 0..0 })
}

fn announce(volume: &mut Volume, ino: Ino) -> Result<FileAttr> {
    volume.remember(ino);
    attributes(volume, ino)
}

pub(super) fn attributes(volume: &Volume, ino: Ino) -> Result<FileAttr> {
    let (inode, (uid, gid)) = (volume.get(ino)?, user_inside());
    Ok(FileAttr {
        ino: INodeNo(ino),
        size: inode.file.live.size.max(inode.target.len() as u64),
        blocks: inode.file.blocks * PAGE / 512,
        atime: inode.modified,
        mtime: inode.modified,
        ctime: inode.touched,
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

pub(super) fn listing(volume: &Volume, directory: Ino) -> Result<Listing> {
    let dots = [(".", directory), ("..", volume.parent(directory))]
        .map(|(name, ino)| Ok((ino, FileType::Directory, name.into())));
    let entries =
        volume.get(directory)?.entries.iter().map(|(name, ino)| Ok((*ino, kind(volume.get(*ino)?.mode), name.clone())));
    dots.into_iter().chain(entries).collect()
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
