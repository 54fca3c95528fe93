//! `temblor suite-server`: runs in the process of a suite's server before each of its incarnations.
//!
//! The stand-in closes what the previous incarnation has left open, and enters a new network namespace. Then it parks:
//! it raises a signal, at which the tracer keeps it stopped until the node starts.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use nix::fcntl::{OFlag, open};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, raise};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Pid, alarm, close, execve, getegid, geteuid};
use rustix::thread::{CapabilitySet, capabilities, configure_capability_in_ambient_set, set_capabilities};
use serde::{Deserialize, Serialize};

use super::status::{descriptors_of, inode_of};
use super::{ServerId, calls, raw};
use crate::host::containment::{ANY, Wait, reap};
use crate::testbed::launcher::command_of;
use crate::testbed::machines::become_user;
use crate::testbed::seccomp::trace;

pub(in crate::testbed) const VERB: &str = "suite-server";
/// The signal with which a stand-in parks.
pub(super) const PARK: Signal = Signal::SIGWINCH;

/// The command and the process state with which the suite has executed a server. A restart repeats them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ExecSpec {
    pub program: String,
    /// The arguments, beginning with the name under which the program runs.
    pub arguments: Vec<String>,
    /// Each entry is `NAME=value`, and need not be UTF-8.
    pub environment: Vec<Vec<u8>>,
    pub folder: PathBuf,
    pub umask: u32,
    pub ignored_signals: u64,
    pub blocked_signals: u64,
    /// The inode of each descriptor that the server has inherited.
    pub descriptors: BTreeMap<i32, u64>,
    pub is_restart: bool,
}

/// The argument of the verb. An [`ExecSpec`] is too long for the stack of a process that is being replaced, and may
/// have secrets.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::testbed) struct Argument {
    file: PathBuf,
}

impl ExecSpec {
    /// Stores this spec in the machine's memory. Returns the command of the stand-in that takes it from there.
    pub(super) fn command(&self, server: ServerId) -> io::Result<Vec<String>> {
        let file = PathBuf::from(format!("/dev/shm/.temblor-server-{}-{server}", Pid::this()));
        serde_json::to_writer(io::BufWriter::new(File::create(&file)?), self)?;
        command_of(VERB, &Argument { file })
    }
}

pub(in crate::testbed) fn main(Argument { file }: &Argument) -> Result<()> {
    alarm::cancel();
    raw::set_signals(0, 0);
    let exec: ExecSpec = serde_json::from_slice(&fs::read(file)?)?;
    fs::remove_file(file)?;
    if exec.is_restart {
        close_own_descriptors(&exec)?;
    }
    std::env::set_current_dir("/")?;
    enter_new_network().context("failed to create a network namespace for a server")?;
    // The tracer holds this process here until the node starts.
    raise(PARK)?;

    if exec.is_restart {
        // Reap the children of the killed incarnation. Its seccomp rules are still in force.
        while reap(ANY, Wait::Poll).is_some() {}
    } else {
        trace(&calls::server_rules()).context("failed to watch the output of a server")?;
    }
    // The path may lead to the node's disk now.
    std::env::set_current_dir(&exec.folder).with_context(|| format!("failed to enter {}", exec.folder.display()))?;
    umask(Mode::from_bits_truncate(exec.umask));
    raw::set_signals(exec.ignored_signals, exec.blocked_signals);

    let arguments = exec.arguments.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>()?;
    let environment = exec.environment.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>()?;
    let Err(error) = execve(&CString::new(&*exec.program)?, &arguments, &environment);
    Err(error).with_context(|| format!("failed to start {}", exec.program))
}

/// Closes what the killed server has opened, as its death would have.
fn close_own_descriptors(exec: &ExecSpec) -> Result<()> {
    for number in descriptors_of(Pid::this()) {
        let is_inherited = exec.descriptors.get(&number) == Some(&inode_of(Pid::this(), number));
        // The link of a pipe reads `pipe:[N]`, which is not an absolute path.
        let is_pipe = || fs::read_link(format!("/proc/self/fd/{number}")).is_ok_and(|target| target.is_relative());
        if !is_inherited || is_pipe() && raw::is_broken_pipe(number) {
            let _ = close(number);
        }
    }
    // The server has closed some that it inherited, or nobody reads them any more. Its next incarnation expects them to
    // work.
    let open_numbers = descriptors_of(Pid::this()).into_iter().filter(|number| inode_of(Pid::this(), *number) != 0);
    let open_numbers = Vec::from_iter(open_numbers);
    for number in (0..=2).chain(exec.descriptors.keys().copied()).filter(|number| !open_numbers.contains(number)) {
        raw::move_descriptor(open(Path::new("/dev/null"), OFlag::O_RDWR, Mode::empty())?, number);
    }
    Ok(())
}

/// Enters a new network namespace. The first incarnation also gets a user namespace, and keeps `CAP_SYS_ADMIN` for
/// later ones, because such namespaces nest only 32 deep.
fn enter_new_network() -> Result<()> {
    if unshare(CloneFlags::CLONE_NEWNET).is_ok() {
        return Ok(());
    }
    let user = (geteuid().as_raw(), getegid().as_raw());
    become_user(user, CloneFlags::CLONE_NEWNET).map_err(|refusal| anyhow!("{refusal}"))?;
    let mut sets = capabilities(None)?;
    sets.inheritable = CapabilitySet::SYS_ADMIN;
    set_capabilities(None, sets)?;
    Ok(configure_capability_in_ambient_set(CapabilitySet::SYS_ADMIN, true)?)
}
