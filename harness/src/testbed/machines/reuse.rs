//! A machine that starts its adapter again and again, each time on a new mount. That is much cheaper than a new
//! machine.
//!
//! An adapter may offer to be a fork server, as in AFL: it stops before it opens its store, and forks at each SIGUSR1.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;

use nix::mount::{MntFlags, MsFlags, umount2};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use serde::{Deserialize, Serialize};

use super::control::Channel;
use super::daemons::{parents, send};
use super::init::{command, spawn};
use super::interception::DISK_VARIABLE;
use super::machine_spec::MachineSpec;
use super::provision::{BOOT_ID, seen_inside};
use super::supervisor::{unblocked, watch_children};
use crate::host::containment::{ANY, Wait, reap};
use crate::testbed::disk::mount::mount_and_send;

/// The variable that makes a machine reusable, and the one that invites an adapter to fork.
pub(crate) const REUSE_VARIABLE: &str = "TEMBLOR_REUSE";
const FORK_VARIABLE: &str = "TEMBLOR_FORK";
/// The folders that a new machine would have to itself.
const TEMPORARY: [&str; 3] = ["/tmp", "/dev/shm", "/run"];
const POLL_INTERVAL: Duration = Duration::from_micros(400);

/// The request for the next incarnation.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RestartRequest {
    pub boot_id: String,
    /// The process that forks; without one, the adapter is started.
    pub fork_server: Option<i32>,
}

pub(super) fn is_wanted() -> bool {
    std::env::var_os(REUSE_VARIABLE).is_some()
}

/// Serves requests until the channel or the adapter ends.
pub(super) fn run(machine_spec: &MachineSpec, channel: Channel) -> io::Result<()> {
    assert_eq!(getpid().as_raw(), 1, "it kills all processes that it can see");
    let socket = std::env::var(DISK_VARIABLE).unwrap_or_default().parse().map_err(io::Error::other)?;
    let data = seen_inside(&machine_spec.logs, &machine_spec.data);
    let initial_files = temporary_files();
    let child_signals = watch_children()?;
    let mut requests = BufReader::new(File::from(channel.input));
    let mut adapter = None;

    loop {
        // Wait for a request. The machine ends if the adapter has exited.
        while child_signals.read_signal()?.is_some() {}
        if std::iter::from_fn(|| reap(ANY, Wait::Poll)).any(|(pid, _)| Some(pid) == adapter) {
            return Ok(());
        }
        let mut polled =
            [requests.get_ref().as_fd(), child_signals.as_fd()].map(|input| PollFd::new(input, PollFlags::POLLIN));
        if poll(&mut polled, PollTimeout::NONE).is_err() || polled[0].any() != Some(true) {
            continue;
        }

        let mut line = String::new();
        if requests.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let RestartRequest { boot_id, fork_server } = serde_json::from_str(&line)?;
        let fork_server = fork_server.map(Pid::from_raw);

        // Remove all traces of the previous incarnation.
        if adapter.is_some() {
            kill_all_except(fork_server);
            umount2(&data, MntFlags::MNT_DETACH)?;
            for path in temporary_files().difference(&initial_files) {
                fs::remove_file(path).or_else(|_| fs::remove_dir_all(path))?;
            }
        }

        // Start the next one.
        fs::write(BOOT_ID, boot_id + "\n")?;
        mount_and_send(&data, socket, MsFlags::empty())?;
        if let Some(pid) = fork_server {
            kill(pid, Signal::SIGUSR1)?;
            continue;
        }

        let mut command = command(&machine_spec.adapter);
        // Without a /proc of its own, the machine could not find the forks.
        if adapter.is_none() && !parents().is_empty() {
            command.env(FORK_VARIABLE, "1");
        }
        adapter = Some(unblocked(|| spawn(&machine_spec.adapter, &mut command))?.map_err(io::Error::other)?);
    }
}

/// Kills all processes except `spared` and its ancestors, and waits for their end.
fn kill_all_except(spared: Option<Pid>) {
    if spared.is_none() {
        send([&ANY], Signal::SIGKILL);
        while reap(ANY, Wait::Block).is_some() {}
        return;
    }
    loop {
        let parents = parents();
        let spared = Vec::from_iter(std::iter::successors(spared, |pid| parents.get(pid).copied()).take(parents.len()));
        let others = Vec::from_iter(parents.keys().filter(|pid| pid.as_raw() > 1 && !spared.contains(pid)));
        if others.is_empty() {
            return;
        }
        send(others, Signal::SIGKILL);
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn temporary_files() -> BTreeSet<PathBuf> {
    TEMPORARY.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path()).collect()
}
