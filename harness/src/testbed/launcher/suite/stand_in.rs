//! `temblor suite-server`: runs in the process of a suite's server before each of its lives.
//!
//! It drops what the last life has left, takes a new network namespace, and *parks*: the tracer holds it until the node runs.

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

pub(super) const VERB: &str = "suite-server";
/// The signal with which a stand-in parks.
pub(super) const PARK: Signal = Signal::SIGWINCH;

/// How the suite has started a server.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Life {
    pub program: String,
    /// The first one is the name under which the program runs.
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

/// The argument of the verb. A [`Life`] is too long for the stack of a process that is being replaced, and may have secrets.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Argument {
    file: PathBuf,
}

impl Life {
    /// Stores it in the machine's memory. Returns the command of the stand-in that takes it from there.
    pub fn command(&self, server: ServerId) -> io::Result<Vec<String>> {
        let file = PathBuf::from(format!("/dev/shm/.temblor-server-{}-{server}", Pid::this()));
        serde_json::to_writer(io::BufWriter::new(File::create(&file)?), self)?;
        command_of(VERB, &Argument { file })
    }
}

pub(super) fn main(Argument { file }: &Argument) -> Result<()> {
    alarm::cancel();
    raw::set_signals(0, 0);
    let life: Life = serde_json::from_slice(&fs::read(file)?)?;
    fs::remove_file(file)?;
    if life.is_restart {
        close_own_descriptors(&life)?;
    }
    std::env::set_current_dir("/")?;
    enter_new_network().context("failed to create a network namespace for a server")?;
    raise(PARK)?;

    if life.is_restart {
        while reap(ANY, Wait::Poll).is_some() {}
    } else {
        trace(&calls::of_servers()).context("failed to watch the output of a server")?;
    }
    // The path may lead to the node's disk now.
    std::env::set_current_dir(&life.folder).with_context(|| format!("failed to enter {}", life.folder.display()))?;
    umask(Mode::from_bits_truncate(life.umask));
    raw::set_signals(life.ignored_signals, life.blocked_signals);

    let arguments = life.arguments.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>()?;
    let environment = life.environment.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>()?;
    let Err(error) = execve(&CString::new(&*life.program)?, &arguments, &environment);
    Err(error).with_context(|| format!("failed to start {}", life.program))
}

/// Closes what the killed server has opened, as its death would have.
fn close_own_descriptors(life: &Life) -> Result<()> {
    for number in descriptors_of(Pid::this()) {
        let is_inherited = life.descriptors.get(&number) == Some(&inode_of(Pid::this(), number));
        let is_pipe = || fs::read_link(format!("/proc/self/fd/{number}")).is_ok_and(|target| target.is_relative());
        if !is_inherited || is_pipe() && raw::is_broken_pipe(number) {
            let _ = close(number);
        }
    }
    // The server has closed some that it inherited, or nobody reads them any more. Its next life expects them to work.
    let open_ones = descriptors_of(Pid::this()).into_iter().filter(|number| inode_of(Pid::this(), *number) != 0);
    let open_ones = Vec::from_iter(open_ones);
    for number in (0..=2).chain(life.descriptors.keys().copied()).filter(|number| !open_ones.contains(number)) {
        raw::move_descriptor(open(Path::new("/dev/null"), OFlag::O_RDWR, Mode::empty())?, number);
    }
    Ok(())
}

/// The first life also gets a user namespace. It keeps the capability for this, because such namespaces nest only 32 deep.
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
