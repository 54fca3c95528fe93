//! Hands the calls of a FUSE mount to the disk's [`Server`], with one method for each type of reply.
//!
//! A call's effect on the [`Volume`] and its answer to the kernel are separate closures, since a fault may stall or
//! crash the node between them.
//!
//! The FUSE handlers in the parent module call these methods. The server runs both closures, at once or later from
//! another thread. A `Mount` lasts for one incarnation of a node, and the server rejects the calls of earlier ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fuser::{FileAttr, FileHandle, Generation, ReplyAttr, ReplyCreate, ReplyEmpty, ReplyEntry, Request};

use super::metadata::{attributes, count_lookup};
use super::{KEEP_CACHE, Mount, locked};
use crate::testbed::disk::model::{Ino, Result, Volume};
use crate::testbed::disk::served::injection::Io;
use crate::testbed::disk::served::server::{Operation, SendReply, Server};
use crate::testbed::disk::served::suite_folder::Callers;

/// How long the kernel may cache names and attributes: nobody else changes the disk while it is mounted.
const CACHE_TTL: Duration = Duration::from_secs(86_400);
/// Inode numbers are never reused, so one generation is enough.
const GENERATION: Generation = Generation(0);

/// Submits a call: its effect on the volume, and what to do with the reply if that succeeds.
macro_rules! serve {
    ($mount:ident, $request:ident, $io:expr, $reply:ident, $effect:expr, $answer:expr) => {
        $mount.submit($request, $io, $effect, move |result| match result {
            Ok(value) => $answer($reply, value),
            Err(error) => $reply.error(fuser::Errno::from_i32(error as i32)),
        })
    };
}
pub(super) use serve;

impl Mount {
    /// Creates the mount for an incarnation. With `revalidates`, the kernel does not cache attributes.
    pub(crate) fn new(server: Arc<Server>, incarnation: u64, revalidates: bool) -> Self {
        let attribute_ttl = if revalidates { Duration::ZERO } else { CACHE_TTL };
        Self {
            server,
            incarnation,
            attribute_ttl,
            listings: Arc::default(),
            descriptors: Arc::default(),
            // Handle 0 is reserved for syncing the whole disk.
            next_handle: AtomicU64::new(1),
            callers: None,
        }
    }

    /// Makes this a mount that a suite uses too. `callers` separates its calls from the server's.
    pub(crate) fn shared_with(self, callers: Callers) -> Self {
        Self { callers: Some(callers), ..self }
    }

    pub(super) fn new_handle(&self) -> FileHandle {
        FileHandle(self.next_handle.fetch_add(1, Ordering::Relaxed))
    }

    /// Submits a call. If a fault makes it fail, `effect` is skipped and `answer` gets the error.
    pub(super) fn submit<T: Send + 'static>(
        &self,
        request: &Request,
        io: Option<Io>,
        effect: impl FnOnce(&mut Volume) -> Result<T> + Send + 'static,
        answer: impl FnOnce(Result<T>) + Send + 'static,
    ) {
        // The server passes the volume or a fault's error, and gets back the closure that replies.
        let operation = move |volume: Result<&mut Volume>| {
            let result = volume.and_then(effect);
            Box::new(move || answer(result)) as SendReply
        };
        self.call(request, io, Box::new(operation));
    }

    pub(super) fn call(&self, request: &Request, io: Option<Io>, operation: Operation) {
        if self.callers.as_ref().is_some_and(|callers| callers.is_from_suite(request.pid())) {
            self.server.lock().call_from_suite(self.incarnation, operation);
        } else {
            self.server.lock().call(self.incarnation, io, operation);
        }
    }

    /// Submits a call that finds or creates an inode, and replies with that inode.
    pub(super) fn submit_entry(
        &self,
        request: &Request,
        io: Option<Io>,
        reply: ReplyEntry,
        find: impl FnOnce(&mut Volume) -> Result<Ino> + Send + 'static,
    ) {
        let attribute_ttl = self.attribute_ttl;
        let answer = move |reply: ReplyEntry, attributes| {
            reply.entry_with_ttls(&attribute_ttl, &CACHE_TTL, &attributes, GENERATION)
        };
        // `count_lookup` returns the attributes, and keeps the inode alive until the kernel forgets it.
        serve!(self, request, io, reply, move |volume| find(volume).and_then(|ino| count_lookup(volume, ino)), answer);
    }

    /// Submits a call that creates a file, and replies with an open handle of it.
    pub(super) fn submit_created(
        &self,
        request: &Request,
        io: Option<Io>,
        reply: ReplyCreate,
        make: impl FnOnce(&mut Volume) -> Result<FileAttr> + Send + 'static,
    ) {
        let attribute_ttl = self.attribute_ttl;
        let handle = self.new_handle();
        let descriptors = Arc::clone(&self.descriptors);

        let open =
            move |volume: &mut Volume| make(volume).inspect(|made| locked(&descriptors).open(handle.0, made.ino.0));
        let answer = move |reply: ReplyCreate, attributes| {
            reply.created(&attribute_ttl, &attributes, GENERATION, handle, KEEP_CACHE)
        };
        serve!(self, request, io, reply, open, answer);
    }

    /// Submits a call whose reply has no data.
    pub(super) fn submit_empty(
        &self,
        request: &Request,
        io: Option<Io>,
        reply: ReplyEmpty,
        effect: impl FnOnce(&mut Volume) -> Result<()> + Send + 'static,
    ) {
        serve!(self, request, io, reply, effect, |reply: ReplyEmpty, ()| reply.ok());
    }

    /// Submits a call that may change an inode, and replies with the resulting attributes.
    pub(super) fn submit_attr(
        &self,
        request: &Request,
        ino: Ino,
        io: Option<Io>,
        reply: ReplyAttr,
        change: impl FnOnce(&mut Volume) -> Result<()> + Send + 'static,
    ) {
        let attribute_ttl = self.attribute_ttl;
        let answer = move |reply: ReplyAttr, attributes| reply.attr(&attribute_ttl, &attributes);

        serve!(self, request, io, reply, move |volume| change(volume).and_then(|()| attributes(volume, ino)), answer);
    }
}
