//! The served disk, which a machine mounts through FUSE. It lies in this process's memory, and outlives the node's
//! incarnations.
//!
//! **Why does a power failure have three steps?** First the disk stops answering calls. Then every process gets
//! SIGKILL. Only then do their calls end, with an error that nobody sees; and when all are gone, the disk chooses what
//! survives.
//!
//! **Why does the controller never ask the kernel for anything about a mount?** Such a call can wait for a page that
//! waits for this server. The controller could then not even be killed.

mod calls;
mod damage;
mod descriptors;
mod files;
mod fuse;
mod host_check;
mod incomplete;
mod injection;
mod points;
mod protected;
mod retries;
mod server;
mod state;
mod suite_folder;
mod view;

pub(crate) use protected::Protection;
pub(crate) use suite_folder::SuiteFolder;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fuser::{Config, Filesystem, Session, SessionACL};
use serde_json::Value;
use temblor_workloads::plan::{Call, IoPoint, Kind, Profile};
use temblor_workloads::reboot::Write;

pub(crate) use super::model::{Digest, Footprint};
use super::mount;
use super::survival::Survival;
use crate::host::containment::pass_on;
use crate::host::memory::map_large_buffers;
use crate::testbed::machines::interception::DISK_VARIABLE;
pub(crate) use calls::{RecordedCall, pattern_of_file};
use fuse::Mount;
pub(crate) use host_check::{REMEDY, examine};
use injection::Injection;
pub(crate) use injection::{evidence_of, is_meant};
pub(crate) use points::{CrashPoints, Period, Progress};
pub(crate) use server::Notice;
use server::Server;
use state::seed_of_fault;
pub(crate) use state::{DiskState, seed_of};

/// The most memory for the files of a node, unless its plan or description says otherwise, in bytes.
pub(crate) const LIMIT: u64 = 1_000_000_000;

/// The settings of a served disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSettings {
    pub profile: Profile,
    /// How long a sync takes.
    pub sync: Duration,
    /// The most memory for its files, in bytes.
    pub limit: u64,
    /// The seed of the disk's random choices, from [`seed_of`].
    pub seed: u64,
    /// Whether the kernel has to ask before it serves a read from its cache. That is slow, but lets a read fail.
    pub revalidates: bool,
}

/// The disk of one node.
pub(crate) struct ServedDisk {
    server: Arc<Server>,
    settings: DiskSettings,
    /// The thread that continues delayed calls.
    timer: Option<JoinHandle<()>>,
}

impl ServedDisk {
    /// An empty disk. It calls `wake`, from any thread, when it has new [`Notice`]s.
    pub(crate) fn new(settings: DiskSettings, wake: impl Fn() + Send + 'static) -> io::Result<Self> {
        map_large_buffers();
        let server = Arc::new(Server::new(settings, Box::new(wake)));
        let timer_server = Arc::clone(&server);
        let timer = thread::Builder::new().name("disk-timer".to_owned()).spawn(move || timer_server.run_timers())?;
        Ok(Self { server, settings, timer: Some(timer) })
    }

    /// Serves the machine that this command starts. The thread ends with the machine.
    pub(crate) fn connect(&self, command: &mut Command) -> io::Result<JoinHandle<()>> {
        let mount =
            Mount::new(Arc::clone(&self.server), self.server.lock().begin_incarnation(), self.settings.revalidates);
        let (socket, thread) = serve(mount, command)?;
        command.env(DISK_VARIABLE, socket.to_string());
        Ok(thread)
    }

    /// Serves the next mount that a machine sends on this socket, with the files of a copy. Returns whether one came.
    pub(crate) fn remount(&self, socket: &UnixStream, copy: &DiskState) -> io::Result<bool> {
        let Some(device) = mount::receive(socket) else { return Ok(false) };
        let state = &mut *self.server.lock();
        state.release(state.incarnation);
        state.restore(copy.independent_copy());
        state.footprint = Some(Footprint::new());
        let mount = Mount::new(Arc::clone(&self.server), state.begin_incarnation(), false);
        spawn_session(mount, || Some(device)).map(|_| true)
    }

    /// Whether the current mount has got any call.
    pub(crate) fn is_used(&self) -> bool {
        self.server.lock().is_used
    }

    /// How many pages have been read, from the first call of this function on.
    pub(crate) fn pages_read(&self) -> usize {
        self.server.lock().footprint.get_or_insert_default().len()
    }

    pub(crate) fn copy(&self) -> DiskState {
        self.server.lock().copy()
    }

    /// Takes the set of pages that have been read.
    pub(crate) fn footprint(&self) -> Footprint {
        self.server.lock().footprint.take().unwrap_or_default()
    }

    /// Lets the machine that this command starts read the disks of the nodes with these names.
    pub(crate) fn show(disks: &[(String, &Self)], command: &mut Command) -> io::Result<()> {
        let mut sockets = BTreeMap::new();
        for (node, disk) in disks {
            sockets.insert(node, serve(view::View::new(Arc::clone(&disk.server)), command)?.0);
        }
        command.env(mount::VIEWS_VARIABLE, serde_json::to_string(&sockets)?);
        Ok(())
    }

    /// Whether the disk has no files.
    pub(crate) fn is_empty(&self) -> bool {
        self.server.lock().volume.get(super::model::ROOT).is_ok_and(|root| root.entries.is_empty())
    }

    /// Moves the files of a folder to the disk, where they are durable.
    pub(crate) fn import(&self, folder: &Path, protection: Protection) -> io::Result<()> {
        let state = &mut *self.server.lock();
        for ino in files::import(folder, &mut state.volume)? {
            Arc::make_mut(&mut state.protected).add(&state.volume, ino, protection);
        }
        Ok(())
    }

    /// Copies its files to an empty folder.
    pub(crate) fn export(&self, folder: &Path) -> io::Result<()> {
        files::export(&self.server.lock().volume, folder)
    }

    /// The inode at a path.
    pub(crate) fn find(&self, path: &Path) -> Option<u64> {
        let volume = &self.server.lock().volume;
        let mut names = path.iter().filter(|name| *name != ".");
        names.try_fold(super::model::ROOT, |folder, name| volume.find((folder, name))).ok()
    }

    /// The names in a folder.
    pub(crate) fn names_in(&self, folder: u64) -> Vec<std::ffi::OsString> {
        let volume = &self.server.lock().volume;
        volume.get(folder).map_or_else(|_| Vec::new(), |inode| inode.entries.keys().cloned().collect())
    }

    /// The length of a file, and at most `max_bytes` of it. No fault sees this read.
    pub(crate) fn read(&self, file: u64, from: u64, max_bytes: u64) -> Option<(u64, Vec<u8>)> {
        let volume = &self.server.lock().volume;
        let contents = &volume.get(file).ok()?.file.live;
        Some((
            contents.size,
            if from < contents.size { contents.read(from, max_bytes.min(contents.size - from)) } else { Vec::new() },
        ))
    }

    /// Replaces the disk's files with those of a copy.
    pub(crate) fn restore(&self, copy: &DiskState) {
        self.server.lock().restore(copy.independent_copy());
    }

    /// Records the disk's crash points in `points` from now on.
    pub(crate) fn record(&self, points: CrashPoints) {
        self.server.lock().points = Some(points);
    }

    /// Records how far the run has got, and whether the faults of the plan begin to count calls now.
    pub(crate) fn set_progress(&self, progress: Progress, begins_counting: bool) {
        if let Some(points) = &mut self.server.lock().points {
            points.progress = progress;
            if begins_counting {
                points.begin_counting();
            }
        }
    }

    /// Takes the disk's crash points, with a copy of its files and the memory of both, in bytes.
    pub(crate) fn take_points(&self) -> Option<(CrashPoints, DiskState, u64)> {
        let state = &mut *self.server.lock();
        let memory = state.memory();
        Some((state.points.take()?, state.copy(), memory))
    }

    /// The most memory that its files have taken, in bytes.
    pub(crate) fn peak_memory(&self) -> u64 {
        self.server.lock().peak_memory
    }

    /// Takes the notices since the last call.
    pub(crate) fn notices(&self) -> Vec<Notice> {
        std::mem::take(&mut self.server.lock().notices)
    }

    /// How often each file has got each call since the last call of this function.
    pub(crate) fn calls(&self) -> BTreeMap<(Call, String), u64> {
        std::mem::take(&mut self.server.lock().calls)
    }

    /// Erases all files of a node that is down.
    pub(crate) fn erase(&self) {
        let state = &mut *self.server.lock();
        state.volume.clear();
        state.volume.sync_all();
    }

    /// Begins a fault that acts on calls. With `at`, it makes only that one call fail.
    pub(crate) fn begin(&self, fault: u32, kind: &Kind, at: Option<&IoPoint>) {
        self.server
            .lock()
            .begin(fault, at.map_or_else(|| Injection::for_fault(kind), |at| Injection::single_error(kind, at)));
    }

    /// Freezes the disk at the next write of this kind, for a power failure.
    pub(crate) fn await_write(&self, fault: u32, write: Write) {
        self.server.lock().begin(fault, Injection::power_failure_at(write));
    }

    /// Ends a fault. Returns its evidence, if it has hit a call. If it was holding that call for a crash, the disk now
    /// freezes.
    pub(crate) fn end(&self, fault: u32) -> Option<Value> {
        self.server.lock().end(fault)
    }

    /// Writes everything back now, as ext4 would in time. Under the POSIX profile, which promises no writeback, this
    /// does nothing.
    pub(crate) fn write_back(&self) {
        if self.settings.profile.is_ext4() {
            self.server.lock().volume.sync_all();
        }
    }

    /// Cuts the power, so that no further call has an effect.
    pub(crate) fn cut_power(&self) {
        self.server.lock().cut_power();
    }

    /// Returns a function that ends the waiting calls of this incarnation. Call it once all its processes have got
    /// SIGKILL: they can't die until then.
    pub(crate) fn release(&self) -> impl FnOnce() + use<> {
        let server = Arc::clone(&self.server);
        let incarnation = self.server.lock().incarnation;
        move || server.lock().release(incarnation)
    }

    /// Ends the incarnation, once all processes of the node have ended.
    pub(crate) fn end_incarnation(&self) {
        self.server.lock().end_incarnation();
    }

    /// Applies a fault's damage to the files of a node that is down, or only to a file with this pattern. Returns the
    /// evidence.
    pub(crate) fn damage(&self, fault: u32, kind: &Kind, file: Option<&str>) -> Vec<Value> {
        let state = &mut *self.server.lock();
        let seed = seed_of_fault(self.settings.seed, fault);
        // Only a power failure has `keep_ppm`, the share of the unsynced data that survives.
        if let Some(keep_ppm) = kind.keep_ppm() {
            return state.volume.lose_power(Survival::new(seed, keep_ppm), state.tears.remove(&fault));
        }
        damage::apply((kind, file), &mut state.volume, &state.protected, seed)
    }
}

/// Serves a mount of the machine that this command starts. Returns the socket on which the machine has to send it.
fn serve(file_system: impl Filesystem, command: &mut Command) -> io::Result<(RawFd, JoinHandle<()>)> {
    let (controller_end, machine_end) = UnixStream::pair()?;
    let socket = machine_end.as_raw_fd();
    pass_on(command, OwnedFd::from(machine_end));
    Ok((socket, spawn_session(file_system, move || mount::receive(&controller_end))?))
}

/// Starts a thread that waits for the FUSE device of a mount, and then serves it.
fn spawn_session(
    file_system: impl Filesystem,
    receive_device: impl FnOnce() -> Option<OwnedFd> + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name("disk".to_owned()).spawn(move || {
        // Both fail only if the machine ends meanwhile.
        let session =
            receive_device().map(|device| Session::from_fd(file_system, device, SessionACL::All, Config::default()));
        let _ = session.map(|session| session.and_then(Session::run));
    })
}

impl Drop for ServedDisk {
    fn drop(&mut self) {
        self.server.lock().close();
        let _ = self.timer.take().map(JoinHandle::join);
    }
}
