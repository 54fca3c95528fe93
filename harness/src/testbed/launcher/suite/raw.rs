//! The calls of a suite's tracer and stand-in that have no safe form.

// nix knows no real-time signals, and can't read the unions of `siginfo_t`.
#![allow(unsafe_code)]

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

/// The next thread that has stopped or ended, with its status if it has ended. That thread stays as it is, so its
/// parent doesn't know of its end yet.
pub(super) fn peek() -> Option<(Pid, Option<ExitStatus>)> {
    let (pid, code, status) = wait(libc::P_ALL, 0, libc::WEXITED | libc::WNOWAIT)?;
    let status = match code {
        libc::CLD_EXITED => Some(status << 8),
        libc::CLD_KILLED | libc::CLD_DUMPED => Some(status),
        _ => None,
    };
    Some((pid, status.map(ExitStatus::from_raw)))
}

/// Takes the stop of a thread: its signal in the lowest byte, and above that its ptrace event.
pub(super) fn take_stop(thread: Pid) -> Option<i32> {
    wait(libc::P_PID, thread.as_raw().cast_unsigned(), libc::WSTOPPED).map(|(.., status)| status)
}

/// waitid(2) without waiting. Returns the thread, what has happened to it, and its status.
fn wait(kind: libc::idtype_t, id: libc::id_t, options: i32) -> Option<(Pid, i32, i32)> {
    // SAFETY: all zeroes is a valid value of this plain C struct, and the call only fills it in. The fields that are
    // read belong to SIGCHLD.
    let (pid, code, status) = unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        libc::waitid(kind, id, &raw mut info, options | libc::WNOHANG);
        (info.si_pid(), info.si_code, info.si_status())
    };
    (pid != 0).then(|| (Pid::from_raw(pid), code, status))
}

/// The process that has sent the signal at which a thread has stopped; `None` if it was the kernel.
pub(super) fn sender(thread: Pid) -> Option<Pid> {
    let info = ptrace::getsiginfo(thread).ok()?;
    let is_sent = [libc::SI_USER, libc::SI_TKILL, libc::SI_QUEUE].contains(&info.si_code);
    // SAFETY: with these codes, the union has the sender.
    is_sent.then(|| Pid::from_raw(unsafe { info.si_pid() }))
}

/// Sends a signal to one thread. Returns whether that still exists.
pub(super) fn signal_thread(process: Pid, thread: Pid, signal: i32) -> bool {
    // SAFETY: this call takes numbers only.
    unsafe { libc::syscall(libc::SYS_tgkill, process.as_raw(), thread.as_raw(), signal) == 0 }
}

/// Ignores and blocks exactly these signals. Bit 0 stands for signal 1.
pub(super) fn set_signals(ignored: u64, blocked: u64) {
    for signal in 1..=64 {
        let action = if ignored & bit(signal) == 0 { libc::SIG_DFL } else { libc::SIG_IGN };
        // SAFETY: neither action runs any code of ours. Signals that can't be changed are refused.
        unsafe { libc::signal(signal, action) };
    }
    // SAFETY: the kernel reads a set of this size, and writes nothing.
    unsafe {
        libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, &raw const blocked, 0_usize, size_of::<u64>())
    };
}

/// Whether a descriptor is a pipe that has no reader.
pub(super) fn is_broken_pipe(descriptor: i32) -> bool {
    let mut request = libc::pollfd { fd: descriptor, events: 0, revents: 0 };
    // SAFETY: the call fills in one request, which is valid for writes.
    unsafe { libc::poll(&raw mut request, 1, 0) == 1 && request.revents & libc::POLLERR != 0 }
}

/// Leaves a file open under this number, for the program that this process executes next.
pub(super) fn move_descriptor(file: OwnedFd, number: i32) {
    // SAFETY: the caller has closed that number, so nothing else in this process owns it.
    unsafe { libc::dup2(file.as_raw_fd(), number) };
    if file.as_raw_fd() == number {
        std::mem::forget(file);
    }
}

/// A signal's bit in a set.
pub(super) const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}
