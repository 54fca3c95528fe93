//! The machine's side of a served disk.
//!
//! The kernel wants /dev/fuse opened and mounted in one user namespace, but anybody may serve it. So the machine mounts
//! its disk, and sends the descriptor to the controller. The mount exists only in the machine's namespace, and ends
//! with its last process.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use nix::libc::{O_APPEND, O_NOFOLLOW, O_NONBLOCK, O_SYNC};
use nix::mount::MsFlags;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::unistd::{close, getegid, geteuid};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use super::directory::entries;
use crate::testbed::machines::interception::DISK_VARIABLE;

/// The variable with a socket for each other node whose disk a machine reads, as JSON.
pub(crate) const VIEWS_VARIABLE: &str = "TEMBLOR_VIEWS";
/// The device through which the kernel sends requests to a FUSE server.
pub(super) const DEVICE: &str = "/dev/fuse";
/// FUSE does not pass `sync` on. So an fsync of a directory that was opened with these flags, which no program uses,
/// asks the server to sync the whole disk.
pub(super) const WHOLE_DISK: i32 = O_APPEND | O_SYNC;

/// Mounts the disk on the data directory, if this machine has one, and those that it reads on the data directories
/// beside it.
pub(crate) fn mount(data: &Path) -> io::Result<()> {
    let Some(socket) = std::env::var_os(DISK_VARIABLE) else { return Ok(()) };
    mount_served(data, socket.to_string_lossy().parse().map_err(io::Error::other)?, MsFlags::empty())?;
    let Ok(views) = std::env::var(VIEWS_VARIABLE) else { return Ok(()) };
    for (node, socket) in serde_json::from_str::<BTreeMap<String, RawFd>>(&views)? {
        let folder = data.with_file_name(node);
        fs::create_dir_all(&folder)?;
        mount_served(&folder, socket, MsFlags::MS_RDONLY)?;
    }
    Ok(())
}

fn mount_served(data: &Path, socket: RawFd, flags: MsFlags) -> io::Result<()> {
    mount_and_send(data, socket, flags)?;
    Ok(close(socket)?)
}

/// Mounts a disk, and sends its device on this socket.
pub(crate) fn mount_and_send(data: &Path, socket: RawFd, flags: MsFlags) -> io::Result<()> {
    let device = File::options().read(true).write(true).open(DEVICE)?;
    let descriptor = device.as_raw_fd();
    let user = geteuid();
    let group = getegid();
    let options = format!("fd={descriptor},rootmode=40000,user_id={user},group_id={group},default_permissions");
    let flags = flags | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    nix::mount::mount(Some("temblor"), data, Some("fuse"), flags, Some(options.as_str()))?;
    send(socket, device.as_fd())?;
    // Only the controller may keep the device open: when it dies, every call on the disk has to end.
    drop(device);
    Ok(())
}

/// Sends a descriptor on a Unix socket.
pub(crate) fn send(socket: RawFd, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let descriptors = [descriptor.as_raw_fd()];
    sendmsg::<()>(socket, &[IoSlice::new(b"!")], &[ControlMessage::ScmRights(&descriptors)], MsgFlags::empty(), None)?;
    Ok(())
}

/// Receives a descriptor that [`send`] has sent; `None` if the machine has ended before.
pub(crate) fn receive(socket: &UnixStream) -> Option<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut rights = RecvAncillaryBuffer::new(&mut space);
    let call = || recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut rights, RecvFlags::CMSG_CLOEXEC);
    rustix::io::retry_on_intr(call).ok()?;
    rights.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    })
}

/// Makes everything on the disk durable. It must not call `sync` or `syncfs`, which lead here.
pub(crate) fn sync_all(data: &Path) -> io::Result<()> {
    // The kernel keeps what was written to a mapped file until somebody closes that file. No error of that may prevent
    // the sync, since `sync` could not report it.
    for (path, _) in entries(data).into_iter().flatten().filter(|(_, metadata)| metadata.is_file()) {
        drop(File::options().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path));
    }
    fs::OpenOptions::new().read(true).custom_flags(WHOLE_DISK).open(data)?.sync_all()
}
