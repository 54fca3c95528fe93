//! A read-only mount of a served disk on another machine. It shows the live files, also while their node is down. No
//! fault sees its calls.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fuser::{
    FileHandle, Filesystem, FopenFlags, Generation, INodeNo, LockOwner, OpenFlags, ReplyAttr, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, Request,
};

use super::fuse::{Listing, attributes, listing};
use super::server::Server;
use crate::testbed::disk::model::{self, Volume};

/// The node changes the files, so the kernel has to ask each time.
const CACHE_TTL: Duration = Duration::ZERO;

pub(super) struct View {
    server: Arc<Server>,
    /// What each open directory had when it was opened.
    listings: Mutex<BTreeMap<u64, Listing>>,
}

impl View {
    pub(super) fn new(server: Arc<Server>) -> Self {
        Self { server, listings: Mutex::default() }
    }

    fn with_volume<T>(&self, read: impl FnOnce(&Volume) -> model::Result<T>) -> Result<T, fuser::Errno> {
        read(&self.server.lock().volume).map_err(|error| fuser::Errno::from_i32(error as i32))
    }

    fn listings(&self) -> MutexGuard<'_, BTreeMap<u64, Listing>> {
        self.listings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Filesystem for View {
    fn init(&mut self, _: &Request, config: &mut fuser::KernelConfig) -> std::io::Result<()> {
        // Each read then asks whether the file has changed. Every kernel with user namespaces can do that.
        let _ = config.add_capabilities(fuser::InitFlags::FUSE_AUTO_INVAL_DATA);
        Ok(())
    }

    fn lookup(&self, _: &Request, directory: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self.with_volume(|volume| attributes(volume, volume.find((directory.0, name))?)) {
            Ok(attributes) => reply.entry(&CACHE_TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.with_volume(|volume| attributes(volume, ino.0)) {
            Ok(attributes) => reply.attr(&CACHE_TTL, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        match self.with_volume(|volume| Ok(volume.get(ino.0)?.target.clone())) {
            Ok(target) => reply.data(target.as_encoded_bytes()),
            Err(error) => reply.error(error),
        }
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        from: u64,
        length: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.with_volume(|volume| Ok(volume.get(ino.0)?.file.live.read(from, length.into()))) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error),
        }
    }

    fn opendir(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        match self.with_volume(|volume| volume.get(ino.0).and_then(|_| listing(volume, ino.0))) {
            Ok(listing) => {
                let mut listings = self.listings();
                let handle = listings.last_key_value().map_or(0, |(last, _)| last + 1);
                listings.insert(handle, listing);
                reply.opened(FileHandle(handle), FopenFlags::empty());
            }
            Err(error) => reply.error(error),
        }
    }

    fn readdir(&self, _: &Request, _: INodeNo, handle: FileHandle, from: u64, mut reply: ReplyDirectory) {
        let listings = self.listings();
        let mut rest = listings.get(&handle.0).into_iter().flatten().zip(1..).skip(from as usize);
        rest.any(|((ino, kind, name), next)| reply.add(INodeNo(*ino), next, *kind, name));
        reply.ok();
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.listings().remove(&handle.0);
        reply.ok();
    }
}
