//! Intercepts the system calls of a machine that the kernel would get wrong. The machine's outer process answers them.
//!
//! That process has one thread, and must never wait for a program of the machine or touch its data directory.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitStatus;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;

use super::supervisor::watch_children;
use super::syncs::Syncs;
use crate::host::containment::{ANY, Wait, reap};
use crate::testbed::seccomp::{Call, Listener, Signals};

/// The variable that is set for a machine with a served disk.
pub(crate) const DISK_VARIABLE: &str = "TEMBLOR_DISK";

/// Whether this machine has a served disk.
pub(super) fn has_disk() -> bool {
    std::env::var_os(DISK_VARIABLE).is_some()
}

/// Tests whether calls can be intercepted here. Call this in a machine's process that ends soon: its `sync` fails afterwards.
pub(crate) fn can_intercept() -> io::Result<()> {
    Listener::install(&Syncs::rules(), Signals::Wait).map(drop)
}

/// Answers the intercepted calls of a machine.
pub(super) struct Interceptor<'a> {
    listener: Listener,
    syncs: Syncs<'a>,
}

impl<'a> Interceptor<'a> {
    /// Begins to intercept the calls of this process's future children; `None` if the machine does not need that.
    pub fn install(data: &'a Path) -> io::Result<Option<Self>> {
        if !has_disk() {
            return Ok(None);
        }
        let listener = Listener::install(&Syncs::rules(), Signals::Wait)?;
        Ok(Some(Self { listener, syncs: Syncs::new(data) }))
    }

    /// Answers calls until the machine's first process ends. Returns its status.
    pub fn serve(mut self, first: Pid) -> io::Result<ExitStatus> {
        let children = watch_children()?;
        loop {
            while let Some((pid, status)) = reap(ANY, Wait::Poll) {
                if pid == first {
                    return Ok(status);
                }
                self.syncs.ended(&self.listener, pid, status);
            }
            let mut polled =
                [children.as_fd(), self.listener.as_fd()].map(|input| PollFd::new(input, PollFlags::POLLIN));
            // A pause of the machine interrupts the call, which does no harm.
            let _ = poll(&mut polled, PollTimeout::NONE);
            let has_call = polled[1].any() == Some(true);
            while children.read_signal()?.is_some() {}
            if let Some(call) = has_call.then(|| self.listener.receive()).flatten() {
                self.handle(call);
            }
        }
    }

    fn handle(&mut self, call: Call) {
        if Syncs::takes(&call) {
            self.syncs.begin(&self.listener, call);
        }
    }
}
