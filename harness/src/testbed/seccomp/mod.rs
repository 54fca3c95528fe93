//! Suspends selected system calls of a process tree until a listener answers them. See seccomp_unotify(2).
//!
//! This is no sandbox: a program that wants to get around it can.

// seccomp and the requests to its listener have no safe form; each call explains why it is sound.
#![allow(unsafe_code)]
#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code, reason = "only clocks need some of it"))]

mod filter;

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

pub(crate) use filter::{Abi, Rule};

/// Makes kcmp(2) compare two descriptors.
const KCMP_FILE: libc::c_int = 0;

/// What a signal does to a call that the listener has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signals {
    /// The signal interrupts the call.
    Interrupt,
    /// The signal waits until the call is answered, unless it is fatal. Before Linux 5.19 it interrupts the call all
    /// the same.
    Wait,
}

/// Receives the intercepted calls. A process tree can have only one listener.
#[derive(Debug)]
pub(crate) struct Listener(OwnedFd);

/// A call that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    id: u64,
    abi: Option<Abi>,
    /// The number of the system call.
    pub number: i64,
    pub arguments: [u64; 6],
    /// The caller.
    pub thread: Pid,
    /// The address of the caller's next instruction.
    pub address: u64,
}

impl Call {
    /// Whether this is the call with this number.
    pub(crate) fn is(&self, abi: Abi, number: i64) -> bool {
        (self.abi, self.number) == (Some(abi), number)
    }

    /// Whether the caller is known to have no descriptor with this number.
    pub(crate) fn lacks_descriptor(&self, number: u64) -> bool {
        let thread = self.thread.as_raw();
        let number = libc::c_ulong::from(number as u32);
        // SAFETY: this type of comparison takes numbers only.
        Errno::result(unsafe { libc::syscall(libc::SYS_kcmp, thread, thread, KCMP_FILE, number, number) })
            == Err(Errno::EBADF)
    }
}

/// Lets the calls that change an owner or an identity succeed and do nothing, in this process and its future
/// descendants.
pub(crate) fn ignore_changes_of_identity() -> io::Result<()> {
    use libc::{SYS_fchown, SYS_fchownat, SYS_setgid, SYS_setgroups, SYS_setregid, SYS_setresgid};
    let mut calls = vec![SYS_fchown, SYS_fchownat, SYS_setgid, SYS_setgroups, SYS_setregid, SYS_setresgid];
    calls.extend([libc::SYS_setresuid, libc::SYS_setreuid, libc::SYS_setuid]);
    #[cfg(target_arch = "x86_64")]
    calls.extend([libc::SYS_chown, libc::SYS_lchown]);
    apply(&Vec::from_iter(calls.into_iter().map(|number| Rule::ignore(Abi::Native, number))), 0).map(drop)
}

/// Applies rules that need no listener to this process and its future descendants.
pub(crate) fn trace(rules: &[Rule]) -> io::Result<()> {
    apply(rules, 0).map(drop)
}

/// Adds a filter to this process. Returns the result of seccomp(2), which is the listener's descriptor if `flags` ask
/// for one.
fn apply(rules: &[Rule], flags: libc::c_ulong) -> io::Result<libc::c_long> {
    let mut code = filter::compile(rules)?;
    let program = libc::sock_fprog { len: code.len().try_into().map_err(io::Error::other)?, filter: code.as_mut_ptr() };
    // Without SPEC_ALLOW, older kernels slow the programs down with their defences against speculation.
    let flags = flags | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: `program` and the code that it points to are valid for reads during the call.
    let done = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program) };
    Ok(Errno::result(done)?)
}

impl Listener {
    /// Applies the rules to this process and its future descendants. It must never make such a call itself, because
    /// nobody would answer. This needs `CAP_SYS_ADMIN` in its user namespace.
    pub(crate) fn install(rules: &[Rule], signals: Signals) -> io::Result<Self> {
        let install = |flags: libc::c_ulong| apply(rules, flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER);
        let fd = match signals {
            Signals::Interrupt => install(0),
            Signals::Wait => install(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| install(0)),
        };
        let fd = i32::try_from(fd?).expect("descriptors fit in an i32");
        // SAFETY: the descriptor was just opened, and nobody else knows of it.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// The next call, once the listener is readable; `None` if a signal has interrupted it meanwhile.
    pub(crate) fn receive(&self) -> Option<Call> {
        let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut call = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: the request fills in `call`, which has its type and is valid for writes.
        Errno::result(unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })
            .ok()?;
        Some(Call {
            id: call.id,
            abi: Abi::of(call.data.arch),
            number: call.data.nr.into(),
            arguments: call.data.args,
            thread: Pid::from_raw(call.pid.cast_signed()),
            address: call.data.instruction_pointer,
        })
    }

    /// Ends a call with this result. The kernel does not carry it out.
    pub(crate) fn answer(&self, call: &Call, result: Result<(), Errno>) {
        let error = result.err().map_or(0, |error| -(error as i32));
        self.send(libc::seccomp_notif_resp { id: call.id, val: 0, error, flags: 0 });
    }

    /// Ends a call with a new descriptor for this file as its result. This needs Linux 5.14.
    pub(crate) fn answer_with_file(&self, call: &Call, file: BorrowedFd<'_>) {
        let flags = libc::SECCOMP_ADDFD_FLAG_SEND as u32;
        let srcfd = file.as_raw_fd().cast_unsigned();
        let request =
            libc::seccomp_notif_addfd { id: call.id, flags, srcfd, newfd: 0, newfd_flags: libc::O_CLOEXEC as u32 };
        // SAFETY: the request reads `request`, which has its type.
        let sent = unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ADDFD, &raw const request) };
        if let Err(error) = Errno::result(sent) {
            self.answer(call, Err(error));
        }
    }

    /// Lets the kernel carry a call out; `false` if the caller was interrupted or killed meanwhile.
    pub(crate) fn proceed(&self, call: &Call) -> bool {
        let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        self.send(libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags })
    }

    fn send(&self, mut response: libc::seccomp_notif_resp) -> bool {
        // It fails only if the caller was interrupted or killed, and needs no answer.
        // SAFETY: the request reads `response`, which has its type.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) == 0 }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
