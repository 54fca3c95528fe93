//! The harness's side of a [reused machine](crate::testbed::machines::reuse). After any failure it has to be dropped.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use temblor_workloads::plan::Plan;

use super::super::child::{LINE_MAX, LifeSetup, provision};
use super::super::logs::Log;
use super::super::orders::{introduction, request_line};
use super::super::sandbox::Sandbox;
use super::super::{Disks, Network, Setup, network};
use crate::host::clock::RunClock;
use crate::host::containment::{Family, pass_on};
use crate::run::envelope::{self, CONTROLLER};
use crate::run::node_output::{self, Reply};
use crate::run::order::{Life, OutgoingRequest};
use crate::systems::daemons::{Extent, MemberView, Membership, Sign};
use crate::testbed::disk::served::{DiskState, Footprint, ServedDisk};
use crate::testbed::machines::control::{self, Channel};
use crate::testbed::machines::interception::DISK_VARIABLE;
use crate::testbed::machines::reuse::{NextLife, REUSE_VARIABLE};

/// What a fork server writes, before its pid.
const FORK_OFFER: &[u8] = b"fork-server ";
/// The longest wait for a mount.
const MOUNTING: Duration = Duration::from_secs(5);
/// The largest log, in bytes.
const LOG_MAX: u64 = 16 << 20;

pub(super) struct ReusedMachine {
    child: Child,
    family: Family,
    requests: File,
    /// Where it sends its mounts.
    mounts: UnixStream,
    disks: Disks,
    network: Network,
    stderr: File,
    logs: Vec<Log>,
    /// The present life, with its first files and the end of its time.
    life: NextLife,
    files: DiskState,
    deadline: Instant,
}

impl ReusedMachine {
    /// Starts it, without an adapter yet.
    pub fn start(setup: &Setup<'_>, view: &MemberView, files: &DiskState) -> Result<Self> {
        let Setup { plan, launch, folder, .. } = *setup;
        let place = LifeSetup { node: 0, data: folder.data(&plan.nodes[0]), stderr: folder.stderr(&plan.nodes[0]) };
        // An earlier machine may have had this folder.
        let _ = std::fs::remove_file(folder.file("messages.jsonl"));
        let (network, disks) = (network::open(setup, RunClock::start())?, Disks::single(plan)?);
        disks.of(0).inspect(|disk| disk.restore(files));
        let mut command = Sandbox::prepare(&network, &disks, setup, (launch, view), 0)?
            .context("it is not a machine")?
            .without_disk()
            .command()?;
        provision(&mut command, launch, &place);
        let (command, (mounts, there), stderr) =
            (command.as_std_mut(), UnixStream::pair()?, File::create(&place.stderr)?);
        mounts.set_read_timeout(Some(MOUNTING))?;
        command.env(REUSE_VARIABLE, "1").env(DISK_VARIABLE, there.as_raw_fd().to_string()).stderr(stderr.try_clone()?);
        pass_on(command, there.into());
        // Without a reader, the machine could not open its end for responses.
        let (Channel { input, output }, family) = (Channel::open(command)?, Family::found(command));
        pass_on(command, input);
        let cluster = (Membership { names: &plan.nodes, node: 0, is_new: false }, view);
        let logs = launch.real.as_ref().context("it is not a real system")?.logs_of(cluster, &place.data, place.stderr);
        let (life, files, deadline) =
            (NextLife { boot_id: String::new(), fork_server: None }, files.clone(), Instant::now());
        Ok(Self {
            child: command.spawn()?,
            family,
            requests: output.into(),
            mounts,
            disks,
            network,
            stderr,
            logs,
            life,
            files,
            deadline,
        })
    }

    /// Begins a life with these files, which has this time for all its replies.
    pub fn reopen(&mut self, files: &DiskState, boot_id: String, time_us: u64) -> Option<()> {
        (self.files, self.life.boot_id, self.deadline) =
            (files.clone(), boot_id, Instant::now() + Duration::from_micros(time_us));
        self.next_life()
    }

    /// Sends `init`. Returns the reports that the adapter offers.
    pub fn introduce(&mut self, setup: &Setup<'_>, life: Life) -> Option<Vec<String>> {
        let mut line = self.exchange(&introduction(setup, &self.network, 0, life))?;
        if let Some(pid) = line.strip_prefix(FORK_OFFER) {
            // What it has opened already would be the same in every fork.
            self.life.fork_server =
                String::from_utf8_lossy(pid).trim().parse().ok().filter(|pid| *pid > 1 && !self.disk().is_used());
            self.next_life()?;
            line = self.exchange(&[])?;
        }
        let (envelope, body) = envelope::read(&line).ok()?;
        (envelope.dest == CONTROLLER && body.kind == "init_ok" && envelope::topology(setup.plan).is_none())
            .then(|| body.observe.unwrap_or_default())
    }

    /// Returns the reply, and its size.
    pub fn ask(&mut self, plan: &Plan, request: OutgoingRequest) -> Option<(Reply, usize)> {
        let (client, msg_id) = (request.client, request.msg_id);
        let line = self.exchange(&request_line(plan, 0, request))?;
        let (envelope, body) = envelope::read(&line).ok()?;
        (envelope.dest == format!("c{client}") && body.in_reply_to == Some(msg_id))
            .then(|| (node_output::answer(client, envelope.body, &body).reply, line.len()))
    }

    /// The pages that this life has read; `None` if its log shows trouble.
    pub fn finish(&mut self) -> Option<Footprint> {
        self.stderr.metadata().ok().filter(|facts| facts.len() < LOG_MAX)?;
        let has_hit = self
            .logs
            .iter_mut()
            .flat_map(|(_, log)| log.signs(Extent::Lines, None))
            .any(|sign| matches!(sign, Sign::Hit(_)));
        (!has_hit).then(|| self.disk().footprint())
    }

    fn disk(&self) -> &ServedDisk {
        self.disks.of(0).expect("it has one")
    }

    fn next_life(&mut self) -> Option<()> {
        self.requests.write_all(&control::line(&self.life)).ok()?;
        self.disk().remount(&self.mounts, &self.files).ok()?.then_some(())
    }

    /// Sends a short line, and reads up to the end of one. Several lines at once are no envelope, which ends the shortcut.
    fn exchange(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        self.child.stdin.as_mut()?.write_all(request).ok()?;
        let (output, mut line, mut piece) = (self.child.stdout.as_mut()?, Vec::new(), vec![0; 64 << 10]);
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
        self.disk().end_life();
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
