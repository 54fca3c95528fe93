//! The reaper as process 1 of a PID namespace: when it ends, the kernel kills every process in the namespace.
//!
//! An ordinary user needs a user namespace for this (user_namespaces(7)). Only the own user and group exist there, and
//! files keep their owners. Root does without one, because it would lose its rights over others' files.
//!
//! If allowed, the namespace gets its own /proc, so that its pids are those that the controller knows.

use std::fs;
use std::process::exit;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::CloneFlags;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Gid, Pid, Uid, getegid, geteuid, setsid};

use super::error::Unavailable;
use super::process::Wait;
use super::{pids, process};

/// The user who owns the namespace. The ids are read beforehand, because the kernel hides them inside until the maps
/// are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    uid: Uid,
    gid: Gid,
}

impl Owner {
    /// The user of this process.
    pub(super) fn current() -> Self {
        Self { uid: geteuid(), gid: getegid() }
    }
}

/// Forks process 1 of a new namespace. Returns its pid, or `None` in that process itself.
pub(super) fn fork(owner: Owner) -> Result<Option<Pid>, Unavailable> {
    let mut namespaces = CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS;
    if !owner.uid.is_root() {
        namespaces |= CloneFlags::CLONE_NEWUSER;
    }
    process::fork_into(namespaces).map_err(|error| refusal(owner, error))
}

/// Sets up the namespace. Its process 1 calls this.
pub(super) fn set_up(owner: Owner) -> Result<(), Unavailable> {
    let failed = |error| Unavailable::because("failed to set up the new namespace", error);
    // If the outer died before this, the lifeline is closed, which the next read notices.
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(failed)?;
    prctl::set_name(c"temblor-init").map_err(failed)?;
    setsid().map_err(failed)?;
    if !owner.uid.is_root() {
        map_ids(owner)?;
    }
    pids::keep_outer_view();
    // Containment does not need this, and systems with a masked /proc refuse it, such as most containers.
    let _ = mount_proc();
    Ok(())
}

static HAS_OWN_MOUNTS: AtomicBool = AtomicBool::new(false);

/// Whether what this process mounts stays within the namespace, and so ends with it.
pub(crate) fn has_own_mounts() -> bool {
    HAS_OWN_MOUNTS.load(Ordering::Relaxed)
}

/// Tests whether an ordinary user can have a network namespace, with a process that ends at once.
///
/// # Errors
/// The kernel refuses the namespace, or grants no rights in it.
pub(crate) fn try_network(owner: Owner) -> Result<(), Unavailable> {
    let failed = |error: Errno| Unavailable::because("failed to create a user and a network namespace", error);
    let Some(pid) = process::fork_into(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET).map_err(failed)? else {
        // Some systems allow the namespace but no rights in it; then writing the maps fails.
        exit(i32::from(map_ids(owner).is_err()));
    };
    match process::reap(pid, Wait::Block) {
        Some((_, status)) if status.success() => Ok(()),
        _ => Err(Unavailable("user namespaces are restricted, for example by AppArmor on Ubuntu".to_owned())),
    }
}

/// The likely reason for the kernel's refusal, from its error.
fn refusal(owner: Owner, error: Errno) -> Unavailable {
    let hint = match error {
        Errno::EPERM if owner.uid.is_root() => " (root without CAP_SYS_ADMIN, as in most containers)",
        Errno::EPERM | Errno::EACCES => " (user namespaces are disabled, or a sandbox forbids them)",
        Errno::ENOSPC => " (nested too deeply, or a limit in /proc/sys/user was reached)",
        Errno::ENOSYS => " (the kernel is older than Linux 5.3, or a sandbox hides clone3)",
        _ => "",
    };
    Unavailable(format!("failed to create a PID namespace: {}{hint}", std::io::Error::from(error)))
}

/// Maps the own user and group to themselves. The kernel lets an ordinary user map a group only after setgroups is
/// denied.
fn map_ids(Owner { uid, gid }: Owner) -> Result<(), Unavailable> {
    let write = |file: &str, text: &str| {
        let hint = "(user namespaces are restricted, for example by AppArmor on Ubuntu)";
        let path = format!("/proc/self/{file}");
        fs::write(&path, text).map_err(|error| Unavailable(format!("failed to write {path}: {error} {hint}")))
    };
    write("setgroups", "deny")?;
    write("uid_map", &format!("{uid} {uid} 1"))?;
    write("gid_map", &format!("{gid} {gid} 1"))
}

fn mount_proc() -> nix::Result<()> {
    let none: Option<&str> = None;
    // First, make mounts private, because for root they could reach the outside if they are shared.
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
    HAS_OWN_MOUNTS.store(true, Ordering::Relaxed);
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, none)
}
