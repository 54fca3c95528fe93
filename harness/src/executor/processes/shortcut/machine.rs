//! Drives a [reused machine](crate::testbed::machines::reuse), on which a storage library reopens many crash states.
//!
//! A machine is slow to create, so this one stays up. For each incarnation it mounts other files and restarts only the
//! adapter, which embeds the library. An adapter may offer to act as a fork server, and is then forked instead.
//!
//! All calls block. `None` means that something unusual happened, and the machine must then be dropped.
//!
//! After one `start`, each crash state takes `reopen`, `initialize`, an `ask` per request, and `finish`. There is only
//! one node, at position 0.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use temblor_workloads::plan::Plan;

use super::super::child::{LINE_MAX, NodePaths, configure_node};
use super::super::commands::{init_line, request_line};
use super::super::logs::Log;
use super::super::sandbox::Sandbox;
use super::super::{Disks, Network, Setup, network};
use crate::host::clock::RunClock;
use crate::host::containment::{Family, pass_on};
use crate::run::commands::{Incarnation, OutgoingRequest};
use crate::run::envelope::{self, CONTROLLER};
use crate::run::node_output::{self, Reply};
use crate::systems::daemons::{Extent, LogEvent, MemberView, Membership};
use crate::testbed::disk::served::{DiskState, Footprint, ServedDisk};
use crate::testbed::machines::control::{self, Channel};
use crate::testbed::machines::interception::DISK_VARIABLE;
use crate::testbed::machines::reuse::{REUSE_VARIABLE, RestartRequest};

/// What a fork server writes, before its pid.
const FORK_OFFER: &[u8] = b"fork-server ";
/// The longest wait for a mount.
const MOUNTING: Duration = Duration::from_secs(5);
/// The largest log, in bytes.
const LOG_MAX: u64 = 16 << 20;

/// A machine that stays up while its adapter restarts.
pub(super) struct ReusedMachine {
    child: Child,
    /// The child and all its descendants.
    family: Family,
    /// The control channel, on which each line begins an incarnation.
    requests: File,
    /// The socket over which the machine hands us each new FUSE mount to serve.
    mounts: UnixStream,
    disks: Disks,
    network: Network,
    stderr: File,
    logs: Vec<Log>,
    /// The request that began the present incarnation.
    current: RestartRequest,
    /// The files with which the present incarnation began.
    files: DiskState,
    /// When the present incarnation must have given all its replies.
    deadline: Instant,
}

impl ReusedMachine {
    /// Starts the machine, without an adapter yet. `view` has the members of the cluster.
    pub(super) fn start(setup: &Setup<'_>, view: &MemberView, files: &DiskState) -> Result<Self> {
        let Setup { plan, launch, folder, .. } = *setup;
        let paths = NodePaths { node: 0, data: folder.data(&plan.nodes[0]), stderr: folder.stderr(&plan.nodes[0]) };
        // `network::open` creates this trace of messages, and fails if an earlier machine has left one in the folder.
        let _ = std::fs::remove_file(folder.file("messages.jsonl"));
        let network = network::open(setup, RunClock::start())?;
        let disks = Disks::single(plan)?;
        if let Some(disk) = disks.of(0) {
            disk.restore(files);
        }

        // The machine starts without a mount, because each incarnation mounts the disk anew.
        let mut command = Sandbox::prepare(&network, &disks, setup, launch, view, 0)?
            .context("it is not a machine")?
            .without_disk()
            .command()?;
        configure_node(&mut command, launch, &paths);
        let command = command.as_std_mut();

        // The machine inherits the other end of this socket.
        let (mounts, machine_end) = UnixStream::pair()?;
        let stderr = File::create(&paths.stderr)?;
        mounts.set_read_timeout(Some(MOUNTING))?;
        command
            .env(REUSE_VARIABLE, "1")
            .env(DISK_VARIABLE, machine_end.as_raw_fd().to_string())
            .stderr(stderr.try_clone()?);
        pass_on(command, machine_end.into());
        let Channel { input, output } = Channel::open(command)?;
        // Mark the command, so that all its descendants can be killed later.
        let family = Family::found(command);
        // We read no responses. But without a reader, the machine could not open its end of that pipe, so it inherits
        // ours.
        pass_on(command, input);

        // Watch the node's logs for `finish`. `launch.real` describes them, with placeholders that `cluster` fills in.
        let cluster = (Membership { names: &plan.nodes, node: 0, is_new: false }, view);
        let logs =
            launch.real.as_ref().context("it is not a real system")?.log_readers(cluster, &paths.data, paths.stderr);
        Ok(Self {
            child: command.spawn()?,
            family,
            requests: output.into(),
            mounts,
            disks,
            network,
            stderr,
            logs,
            current: RestartRequest { boot_id: String::new(), fork_server: None },
            files: files.clone(),
            deadline: Instant::now(),
        })
    }

    /// Begins an incarnation on these files. It sees `boot_id` as the kernel's, and has `time_us` for all its replies.
    pub(crate) fn reopen(&mut self, files: &DiskState, boot_id: String, time_us: u64) -> Option<()> {
        self.files = files.clone();
        self.current.boot_id = boot_id;
        self.deadline = Instant::now() + Duration::from_micros(time_us);
        self.next_incarnation()
    }

    /// Sends `init`. Returns the kinds of events that the adapter offers to report.
    pub(super) fn initialize(&mut self, setup: &Setup<'_>, incarnation: Incarnation) -> Option<Vec<String>> {
        let mut line = self.exchange(&init_line(setup, &self.network, 0, incarnation))?;
        if let Some(pid) = line.strip_prefix(FORK_OFFER) {
            // Decline the offer if the adapter has used the disk already: every fork would inherit what it opened.
            // The pid will get signals, so it must not mean a group or init. Either way the adapter has stopped, and a
            // new incarnation has to fork or restart it.
            self.current.fork_server =
                String::from_utf8_lossy(pid).trim().parse().ok().filter(|pid| *pid > 1 && !self.disk().is_used());
            self.next_incarnation()?;
            // Send nothing more, and wait for the reply to the `init` above.
            line = self.exchange(&[])?;
        }

        let (envelope, body) = envelope::read(&line).ok()?;
        let is_ready = envelope.dest == CONTROLLER && body.kind == "init_ok";
        // Only an ordinary run sends the `topology` message that some workloads need.
        if !is_ready || envelope::topology(setup.plan).is_some() {
            return None;
        }
        Some(body.observe.unwrap_or_default())
    }

    /// Sends a client's request. Returns the reply and its size in bytes.
    pub(super) fn ask(&mut self, plan: &Plan, request: OutgoingRequest) -> Option<(Reply, usize)> {
        let OutgoingRequest { client, msg_id, .. } = request;
        let line = self.exchange(&request_line(plan, 0, request))?;
        let (envelope, body) = envelope::read(&line).ok()?;
        if envelope.dest != format!("c{client}") || body.in_reply_to != Some(msg_id) {
            return None;
        }
        Some((node_output::answer(client, envelope.body, &body).reply, line.len()))
    }

    /// The pages that this incarnation has read, by which its replies are cached for other crash states. Returns `None`
    /// if the log is too large, or has a forbidden line or a crash.
    pub(super) fn finish(&mut self) -> Option<Footprint> {
        if self.stderr.metadata().ok()?.len() >= LOG_MAX {
            return None;
        }
        // Search the new complete lines of each log. `None` means that they are not read from the served disk.
        if self
            .logs
            .iter_mut()
            .flat_map(|(_, log)| log.read_events(Extent::Lines, None))
            .any(|log_event| matches!(log_event, LogEvent::ForbiddenMatch(_)))
        {
            return None;
        }
        Some(self.disk().footprint())
    }

    fn disk(&self) -> &ServedDisk {
        self.disks.of(0).expect("it has one")
    }

    /// Asks the machine for a new incarnation, and serves `files` on its new mount. Returns `None` if no mount arrives.
    fn next_incarnation(&mut self) -> Option<()> {
        self.requests.write_all(&control::line(&self.current)).ok()?;
        self.disk().remount(&self.mounts, &self.files).ok()?.then_some(())
    }

    /// Sends a short line, and reads until the output ends in a newline. Several lines at once fail to parse later.
    fn exchange(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        self.child.stdin.as_mut()?.write_all(request).ok()?;
        let output = self.child.stdout.as_mut()?;
        let mut line = Vec::new();
        let mut piece = vec![0; 64 << 10];
        while !line.ends_with(b"\n") && line.len() < LINE_MAX {
            let left = PollTimeout::try_from(self.deadline.checked_duration_since(Instant::now())?).ok()?;
            poll(&mut [PollFd::new(output.as_fd(), PollFlags::POLLIN)], left).ok().filter(|ready| *ready > 0)?;
            let count = output.read(&mut piece).ok().filter(|count| *count > 0)?;
            line.extend_from_slice(&piece[..count]);
        }
        Some(line)
    }
}

impl Drop for ReusedMachine {
    fn drop(&mut self) {
        self.family.end();
        self.disk().end_incarnation();
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
