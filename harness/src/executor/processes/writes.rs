//! Detects changes of a node's files with inotify(7), so that a fault can crash the node between a write and its sync.
//!
//! Unsynced data only exists for the length of one sync, a millisecond or less, so no timer can hit this moment.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::sys::inotify::AddWatchFlags;
use temblor_workloads::reboot::Write;
use tokio::net::unix::pipe::Receiver;

use crate::host::inotify;
use crate::testbed::disk::directory::entries;

/// The inotify descriptor of a watched directory. tokio's pipe type can wait for any readable descriptor.
pub(super) struct Watch(Receiver);

impl Watch {
    /// Begins to watch a directory and its subfolders for later writes.
    ///
    /// # Errors
    /// The directory is not there, or the user watches too many (`fs.inotify.max_user_instances`).
    pub(super) fn begin(directory: &Path, write: Write) -> io::Result<Self> {
        let flags = match write {
            Write::Any => AddWatchFlags::IN_MODIFY,
            Write::NewFile => AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO,
        };
        let inotify = inotify::watch(directory, flags)?;
        // inotify is not recursive.
        for (folder, _) in entries(directory).into_iter().flatten().filter(|(_, facts)| facts.is_dir()) {
            // The node is running, and may have removed it by now.
            let _ = inotify.add_watch(&folder, flags);
        }
        Ok(Self(Receiver::from_owned_fd_unchecked(OwnedFd::from(inotify))?))
    }

    /// Waits for a write to a file of the directory.
    ///
    /// # Errors
    /// The descriptor can't be polled.
    pub(crate) async fn await_write(&self) -> io::Result<()> {
        self.0.readable().await
    }
}
