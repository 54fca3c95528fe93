//! Carries out `sync` and `syncfs` for a machine with a served disk, because the kernel passes neither on to a FUSE
//! server.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{ExitStatus, exit};

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::host::containment::fork;
use crate::testbed::disk::mount::sync_all;
use crate::testbed::seccomp::{Abi, Call, Listener, Rule};

/// The numbers of `syncfs`, for programs of 64 and of 32 bits.
const SYNCFS: [(Abi, i64); 2] =
    [(Abi::Native, libc::SYS_syncfs), (Abi::Compat, if cfg!(target_arch = "x86_64") { 344 } else { 373 })];
/// The numbers of `sync` and `syncfs`.
const CALLS: [(Abi, i64); 4] = [(Abi::Native, libc::SYS_sync), SYNCFS[0], (Abi::Compat, 36), SYNCFS[1]];

/// The syncs that are under way.
pub(super) struct Syncs<'a> {
    data: &'a Path,
    /// Each call has a child process, because a call on the disk may hang where no signal ends it.
    running: BTreeMap<Pid, Call>,
}

impl<'a> Syncs<'a> {
    /// Handles the syncs of the disk at this data directory.
    pub(super) fn new(data: &'a Path) -> Self {
        Self { data, running: BTreeMap::new() }
    }

    /// The calls to intercept.
    pub(crate) fn rules() -> Vec<Rule> {
        CALLS.map(|(abi, number)| Rule::hold(abi, number)).into()
    }

    /// Whether a call is `sync` or `syncfs`.
    pub(super) fn takes(call: &Call) -> bool {
        CALLS.iter().any(|(abi, number)| call.is(*abi, *number))
    }

    /// Begins to sync the disk.
    pub(super) fn begin(&mut self, listener: &Listener, call: Call) {
        if SYNCFS.iter().any(|(abi, number)| call.is(*abi, *number)) && call.lacks_descriptor(call.arguments[0]) {
            return listener.answer(&call, Err(Errno::EBADF));
        }
        match fork() {
            Ok(Some(child)) => drop(self.running.insert(child, call)),
            Ok(None) => {
                exit(sync_all(self.data).map_or_else(|error| error.raw_os_error().unwrap_or(libc::EIO), |()| 0))
            }
            Err(error) => listener.answer(&call, Err(error)),
        }
    }

    /// Answers the call of a child that has ended, if it had one.
    pub(crate) fn ended(&mut self, listener: &Listener, child: Pid, status: ExitStatus) {
        let Some(call) = self.running.remove(&child) else { return };
        match status.code() {
            Some(0) => listener.answer(&call, Ok(())),
            Some(error) => listener.answer(&call, Err(Errno::from_raw(error))),
            // A program of the machine has killed it. `sync` can't report a failure, so it must not return yet.
            None => self.begin(listener, call),
        }
    }
}
