//! Intercepts the system calls of a machine that the kernel would get wrong. The machine's outer process answers them.
//!
//! These are `sync` and its kin on a served disk, which FUSE does not pass on, and the calls that a fake clock needs.
//!
//! The outer process has one thread, and must never wait for a program of the machine or touch its data directory.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitStatus;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;

use super::control::adopt;
use super::supervisor::watch_children;
use super::syncs::Syncs;
use crate::host::containment::{ANY, Wait, reap};
use crate::testbed::clock::{CLOCK_VARIABLE, Tracer};
use crate::testbed::seccomp::{Call, Listener, Signals};

/// The variable that is set for a machine with a served disk.
pub(crate) const DISK_VARIABLE: &str = "TEMBLOR_DISK";
/// How often to ask a busy clock whether it takes calls again, in ms.
const POLL_MS: u8 = 100;

/// Whether this machine has a served disk.
pub(super) fn has_disk() -> bool {
    std::env::var_os(DISK_VARIABLE).is_some()
}

/// Answers the intercepted calls of a machine.
pub(super) struct Interceptor<'a> {
    listener: Listener,
    syncs: Syncs<'a>,
    clock: Option<Tracer>,
}

impl<'a> Interceptor<'a> {
    /// Begins to intercept the calls of this process's future children; `None` if the machine does not need that.
    pub(super) fn install(data: &'a Path) -> io::Result<Option<Self>> {
        let file =
            std::env::var(CLOCK_VARIABLE).ok().map(|number| adopt(&number, File::options().read(true).write(true)));
        let clock = file.map(|file| Tracer::new(file?)).transpose()?;
        let mut rules = clock.as_ref().map(Tracer::rules).unwrap_or_default();
        // A signal that waits may be the SIGSTOP of a pause, so signals wait only where they have to.
        let mut signals = Signals::Interrupt;
        if has_disk() {
            rules.extend(Syncs::rules());
            signals = Signals::Wait;
        }
        if rules.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self { listener: Listener::install(&rules, signals)?, syncs: Syncs::new(data), clock }))
    }

    /// Answers calls until the machine's first process ends. Returns its status.
    pub(super) fn serve(mut self, first: Pid) -> io::Result<ExitStatus> {
        let child_signals = watch_children()?;
        loop {
            while let Some((pid, status)) = reap(ANY, Wait::Poll) {
                if pid == first {
                    return Ok(status);
                }
                self.syncs.ended(&self.listener, pid, status);
                if let Some(clock) = &mut self.clock {
                    clock.changed(pid, status);
                }
            }

            let mut polled =
                [child_signals.as_fd(), self.listener.as_fd()].map(|input| PollFd::new(input, PollFlags::POLLIN));
            // A pause of the machine interrupts the call, which does no harm.
            let _ = if self.clock.as_ref().is_none_or(Tracer::is_ready) {
                poll(&mut polled, PollTimeout::NONE)
            } else {
                poll(&mut polled[..1], POLL_MS)
            };

            let has_call = polled[1].any() == Some(true);
            while child_signals.read_signal()?.is_some() {}
            if has_call && let Some(call) = self.listener.receive() {
                self.handle(call);
            }
        }
    }

    fn handle(&mut self, call: Call) {
        match &mut self.clock {
            Some(clock) if !Syncs::takes(&call) => clock.handle(&self.listener, call),
            _ => self.syncs.begin(&self.listener, call),
        }
    }
}
