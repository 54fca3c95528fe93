//! Creates processes and waits for them, with the system calls that Rust can only offer as unsafe.

// fork, clone3, pidfd_open, waitpid with its raw status, and the code between fork and exec have no safe form; each
// call explains why it is sound. The rest of containment is safe code.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, ExitStatus, exit};
use std::sync::OnceLock;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl, open};
use nix::libc;
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, Signal, raise, signal};
use nix::sys::stat::Mode;
use nix::unistd::{ForkResult, Pid, getpid, getppid, write};

use super::FAILED;

/// Whether to wait for a process that has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Wait until one ends.
    Block,
    /// Return at once.
    Poll,
}

/// Every child of this process, for [`reap`].
pub(crate) const ANY: Pid = Pid::from_raw(-1);

/// Ties a new process to the calling thread: when the thread ends, the process gets SIGKILL. So call this and start the
/// process on a thread that lives as long as the controller. This is the last line of defence, in case outer and
/// guardian are killed at the same moment. It does not apply to the process's children.
pub fn end_with_parent(command: &mut Command) {
    let parent = getpid();
    let tie = move || die_with(parent).map_err(io::Error::from);
    // SAFETY: the closure only makes the system calls prctl and getppid, which are async-signal-safe, and allocates
    // nothing.
    unsafe { command.pre_exec(tie) };
}

/// Starts a new process in this network namespace.
pub(crate) fn begin_in_network(command: &mut Command, namespace: OwnedFd) {
    let enter = move || Ok(setns(&namespace, CloneFlags::CLONE_NEWNET)?);
    // SAFETY: the closure only makes the system call setns, and allocates nothing.
    unsafe { command.pre_exec(enter) };
}

/// Makes a new process the leader of a session, so that it can have a terminal of its own.
pub(crate) fn begin_session(command: &mut Command) {
    let begin = || Ok(nix::unistd::setsid().map(drop)?);
    // SAFETY: the closure only makes the system call setsid, and allocates nothing.
    unsafe { command.pre_exec(begin) };
}

/// Lets a new process inherit a descriptor, and no other child of this process.
pub(crate) fn pass_on(command: &mut Command, descriptor: OwnedFd) {
    let keep = move || Ok(fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::empty())).map(drop)?);
    // SAFETY: the closure only makes the system call fcntl, and allocates nothing.
    unsafe { command.pre_exec(keep) };
}

/// Gives a new process and all its descendants this soft limit. If an administrator has set a lower limit, that stays.
pub(crate) fn set_soft_limit(command: &mut Command, resource: Resource, limit: u64) {
    let set = move || {
        let (_, hard) = getrlimit(resource)?;
        // If this limit is refused, the process starts anyway.
        let _ = setrlimit(resource, limit, hard);
        Ok(())
    };
    // SAFETY: the closure only makes the system calls getrlimit and setrlimit, and allocates nothing.
    unsafe { command.pre_exec(set) };
}

/// A soft limit of another process; `None` if the process does not exist, or this user may not read it.
pub(crate) fn soft_limit(pid: Pid, resource: Resource) -> Option<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: with no new limit the call only fills in `limit`, which is valid for writes.
    let result = unsafe { libc::prlimit(pid.as_raw(), resource as _, std::ptr::null(), &raw mut limit) };
    (result == 0).then_some(limit.rlim_cur)
}

/// Prevents a new process and its descendants from sending signals to others: a node must not stop or end the
/// controller or other nodes. This needs Landlock of Linux 6.12, and root or a user namespace; without them it has no
/// effect.
pub(crate) fn confine_signals(command: &mut Command) {
    static RULESET: OnceLock<Option<OwnedFd>> = OnceLock::new();
    let Some(ruleset) = RULESET.get_or_init(|| signal_ruleset().ok()) else { return };
    let ruleset = ruleset.as_fd();
    let enter = move || {
        // If this is refused, the process starts anyway.
        let _ = restrict(ruleset);
        Ok(())
    };
    // SAFETY: the closure only makes a system call, and allocates nothing.
    unsafe { command.pre_exec(enter) };
}

/// If memory runs out, makes the kernel end this new process, or one of its descendants, before any other.
pub(crate) fn offer_to_oom_killer(command: &mut Command) {
    let offer = || {
        // Without /proc, the kernel chooses as usual.
        let file = open(c"/proc/self/oom_score_adj", OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty());
        let _ = file.map(|file| write(&file, b"500"));
        Ok(())
    };
    // SAFETY: the closure only makes the system calls open, write and close, and allocates nothing.
    unsafe { command.pre_exec(offer) };
}

/// Prevents this process from sending signals to anybody but its descendants.
pub(crate) fn confine_own_signals() -> nix::Result<()> {
    restrict(signal_ruleset()?.as_fd())
}

fn restrict(ruleset: BorrowedFd<'_>) -> nix::Result<()> {
    // SAFETY: the call takes two integers and no pointer.
    Errno::result(unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) }).map(drop)
}

/// A set of rules that forbids signals to processes outside.
fn signal_ruleset() -> nix::Result<OwnedFd> {
    const SCOPE_SIGNAL: u64 = 1 << 1;
    // struct landlock_ruleset_attr: handled_access_fs, handled_access_net, scoped. An older kernel refuses unknown
    // fields.
    let rules: [u64; 3] = [0, 0, SCOPE_SIGNAL];
    // SAFETY: `rules` is valid for reads of its size during the call.
    let fd = unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, rules.as_ptr(), size_of_val(&rules), 0) };
    let fd = i32::try_from(Errno::result(fd)?).expect("descriptors fit in an i32");
    // SAFETY: the descriptor was just opened, and nobody else knows of it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// The number of bytes waiting in a pipe.
pub(crate) fn waiting(pipe: BorrowedFd<'_>) -> u64 {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the request only fills in `bytes`, which is valid for writes.
    let result = unsafe { libc::ioctl(pipe.as_raw_fd(), libc::FIONREAD, &raw mut bytes) };
    if result == 0 { u64::try_from(bytes).unwrap_or(0) } else { 0 }
}

/// Ties this process to its parent; ESRCH if `parent` has died already.
pub(crate) fn die_with(parent: Pid) -> nix::Result<()> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // A parent that died before the call above sends no signal.
    if getppid() == parent { Ok(()) } else { Err(Errno::ESRCH) }
}

/// Calls `f`; a panic, whose message has been printed, is exit code 5.
pub(crate) fn catch_panic(f: impl FnOnce() -> u8) -> u8 {
    // Nothing reads the state that `f` may have left behind, because the process ends.
    catch_unwind(AssertUnwindSafe(f)).unwrap_or(FAILED)
}

/// Forks. Returns the child's pid, or `None` in the child. The caller must ensure that there is no other thread.
pub(crate) fn fork() -> nix::Result<Option<Pid>> {
    // SAFETY: there is one thread only (`contain` asserts it), so the child finds no lock held by a thread it lacks.
    match unsafe { nix::unistd::fork() }? {
        ForkResult::Parent { child } => Ok(Some(child)),
        ForkResult::Child => Ok(None),
    }
}

/// Forks into new namespaces. Returns the child's pid, or `None` in the child.
///
/// Unlike unshare(2), this does not move the current process, so a refusal costs nothing.
pub(crate) fn fork_into(namespaces: CloneFlags) -> nix::Result<Option<Pid>> {
    let flags = u64::try_from(namespaces.bits()).expect("namespace flags are positive");
    // struct clone_args in its first version: flags, pidfd, child_tid, parent_tid, exit_signal, stack, stack_size, tls.
    let arguments: [u64; 8] = [flags, 0, 0, 0, libc::SIGCHLD as u64, 0, 0, 0];
    // SAFETY: without CLONE_VM and with no stack of its own, clone3 acts as fork does, and the comment there applies.
    // The C library does not learn of it: it would take the child's thread for the parent's until the child itself
    // forks by `fork`. The child only acts as the reaper, on one thread, and calls nothing that asks for the thread's
    // number.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, arguments.as_ptr(), size_of_val(&arguments)) };
    let pid = i32::try_from(Errno::result(pid)?).expect("pids fit in an i32");
    Ok((pid != 0).then(|| Pid::from_raw(pid)))
}

/// Reaps a child: `which`, or [`ANY`]. `None` if there is no such child, or it is still running.
pub(crate) fn reap(which: Pid, wait: Wait) -> Option<(Pid, ExitStatus)> {
    let options = if wait == Wait::Poll { libc::WNOHANG } else { 0 };
    let mut status = 0;
    loop {
        // nix's waitpid fails on the real-time signals, which have no name, and the status would be lost.
        // SAFETY: `status` is valid for writes during the call.
        let pid = unsafe { libc::waitpid(which.as_raw(), &raw mut status, options) };
        match Errno::result(pid) {
            Ok(1..) => return Some((Pid::from_raw(pid), ExitStatus::from_raw(status))),
            Err(Errno::EINTR) => {}
            Ok(_) | Err(_) => return None,
        }
    }
}

/// The exit status of a process as a history records it: `code 101` or `signal 9`.
pub(crate) fn status_text(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => format!("status {}", status.into_raw()),
    }
}

/// Exits with the same code or signal as a child, so that the parent can recognize a crash.
pub(crate) fn end_as(status: ExitStatus) -> ! {
    if let Some(signal) = status.signal().and_then(|signal| Signal::try_from(signal).ok()) {
        let _ = setrlimit(Resource::RLIMIT_CORE, 0, 0).and(SigSet::all().thread_unblock());
        // The standard library's handler of SIGSEGV takes the first one.
        let _ = raise(signal).and(raise(signal));
    }
    exit(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()))
}

/// Whether this process was started with the signal ignored, as nohup(1) does.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    // SAFETY: all zeroes is a valid value of this plain C struct.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: with no new action the call only fills in `action`, which is valid for writes.
    let result = unsafe { libc::sigaction(signal as i32, std::ptr::null(), &raw mut action) };
    result == 0 && action.sa_sigaction == libc::SIG_IGN
}

/// Restores the default handling of SIGCHLD. If it was inherited as ignored, the kernel would discard the exit codes of
/// children.
pub(crate) fn reset_sigchld() -> nix::Result<()> {
    // SAFETY: the default disposition runs no code of ours.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.map(drop)
}

/// Ignores SIGPIPE, so that a write to a pipe without a reader fails instead of killing this process. The standard
/// library does the same right before `main`.
pub(crate) fn ignore_sigpipe() -> nix::Result<()> {
    // SAFETY: ignoring a signal runs no code of ours.
    unsafe { signal(Signal::SIGPIPE, SigHandler::SigIgn) }.map(drop)
}

/// Opens a pidfd for a process.
pub(crate) fn open_pid(pid: Pid) -> nix::Result<OwnedFd> {
    // SAFETY: the call takes two integers and no pointer.
    let fd = Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, pid.as_raw(), 0) })?;
    let fd = i32::try_from(fd).expect("descriptors fit in an i32");
    // SAFETY: the descriptor was just opened, and nobody else knows of it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}
