//! The router: a thread that moves packets between the machines' veth pairs and the [`Switch`].

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;
use std::{io, panic};

use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::time::TimeSpec;

use super::packet::FRAME_MAX;
use super::switch::Switch;
use super::tap::Tap;
use crate::host::clock::RunClock;

/// The most consecutive frames from one machine, so that others don't wait.
const BATCH_MAX: usize = 64;

/// The router's thread. It ends when this is dropped.
pub(super) struct Router {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    switch: Mutex<Switch>,
    /// Wakes the thread after a change.
    notifier: EventFd,
    is_stopped: AtomicBool,
    clock: RunClock,
}

impl Router {
    /// Starts the router's thread.
    pub(super) fn start(switch: Switch, clock: RunClock) -> io::Result<Self> {
        let notifier = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let shared =
            Arc::new(Shared { switch: Mutex::new(switch), notifier, is_stopped: AtomicBool::new(false), clock });
        let thread_shared = Arc::clone(&shared);
        let thread = Builder::new().name("router".to_owned()).spawn(move || route(&thread_shared))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Reads or changes the switch, and wakes the thread.
    pub(super) fn with<T>(&self, f: impl FnOnce(&mut Switch) -> T) -> T {
        let value = f(&mut self.shared.lock());
        self.shared.wake();
        value
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.shared.wake();
        if let Some(Err(panic)) = self.thread.take().map(JoinHandle::join)
            && !std::thread::panicking()
        {
            panic::resume_unwind(panic);
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Switch> {
        self.switch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake(&self) {
        // This only fails after 2^64 calls, and then the thread wakes anyway.
        let _ = self.notifier.write(1);
    }
}

/// The main function of the thread.
fn route(shared: &Shared) {
    let mut buffer = vec![0; FRAME_MAX];
    while !shared.is_stopped.load(Ordering::Relaxed) {
        // Deliver the delayed packets that are due, and learn when the next one is.
        let (taps, next_ns) = {
            let mut switch = shared.lock();
            let next_ns = switch.release();
            (switch.taps(), next_ns)
        };
        let wait = next_ns.map(|next_ns| Duration::from_nanos(next_ns.saturating_sub(shared.clock.now_ns())));
        for (machine, tap) in ready(shared, &taps, wait) {
            let mut switch = shared.lock();
            // It may have been disconnected in the meantime; then its packets are lost.
            if !switch.has_plugged(machine, tap) {
                continue;
            }
            for _ in 0..BATCH_MAX {
                let Some(length) = tap.read(&mut buffer) else { break };
                switch.carry(machine, &buffer[..length]);
            }
        }
    }
}

/// Waits until a machine sends a packet, the notifier fires, or the time is up. Returns these machines.
fn ready<'t>(shared: &Shared, taps: &'t [(usize, Arc<Tap>)], wait: Option<Duration>) -> Vec<(usize, &'t Arc<Tap>)> {
    let notifier = [shared.notifier.as_fd()].into_iter();
    let all = notifier.chain(taps.iter().map(|(_, tap)| tap.as_fd()));
    let mut polled: Vec<PollFd<'_>> = all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    // An interrupt counts as an event.
    let _ = ppoll(&mut polled, wait.map(TimeSpec::from), None);
    if polled[0].any() == Some(true) {
        let _ = shared.notifier.read();
    }
    let readable = polled[1..].iter().zip(taps).filter(|(polled, _)| polled.any() == Some(true));
    readable.map(|(_, (machine, tap))| (*machine, tap)).collect()
}
