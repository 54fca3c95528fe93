//! `temblor suite`: runs a suite under ptrace(2), and ends as the suite does. Its end kills whatever the suite has
//! left.
//!
//! A suite is a user's test command that starts its own servers. This file has the tracer's loop, which tracks each
//! thread and its server. `servers` gives new servers their nodes, and `faults` carries out the controller's orders.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::ptrace::{self, Options};
use nix::unistd::{Pid, setsid};

use super::channel::Channel;
use super::disk_mounts::DiskMount;
use super::killers::Killers;
use super::output::Output;
use super::servers::{PendingServer, Server};
use super::status::{Status, network_of};
use super::stops::Continuation;
use super::{PrivateCopy, Reply, Report, ServerId, SuiteSpec, calls, raw};
use crate::host::containment::{Wait, end_as, reap};
use crate::testbed::launcher::activity::other_processes;
use crate::testbed::launcher::tracee::{resume, start_traced};
use crate::testbed::launcher::{DataFolder, Pattern, View, Workspace};
use crate::testbed::machines::{become_user, user_inside, watch_children};
use crate::testbed::seccomp::trace;

pub(in crate::testbed) const VERB: &str = "suite";
/// How often the tracer polls while something is pending, in ms.
const POLL_MS: u8 = 5;
/// The most stops that are handled before the controller's orders get their turn.
const STOPS_MAX: usize = 100;

/// The state of all traced processes.
pub(super) struct Tracer {
    /// The `started-as` patterns, each with the rule for finding the data folder of such a server.
    pub patterns: Vec<(Pattern, Option<DataFolder>)>,
    /// The connection to the controller; `None` in a survey, the trial run that only lists the servers.
    pub channel: Option<Channel>,
    pub threads: BTreeMap<Pid, Thread>,
    pub servers: BTreeMap<ServerId, Server>,
    /// The latest id that a server has got.
    pub last_server: ServerId,
    /// The processes that have executed a server, and wait for their node.
    pub pending_servers: Vec<PendingServer>,
    /// The data folders that are mounted from nodes' disks.
    pub disk_mounts: Vec<DiskMount>,
    /// The suite's threads that have just killed a server, and are held until it has died.
    pub killers: Killers,
    /// The suite's stdout and stderr, which show its test cases.
    output: Output,
}

#[derive(Clone, Copy)]
pub(super) struct Thread {
    pub process: Pid,
    /// `None` for a thread of the suite itself.
    pub server: Option<ServerId>,
}

pub(in crate::testbed) fn main(spec: &SuiteSpec, command: &[String]) -> Result<()> {
    ensure!(other_processes().is_some(), "a suite needs a /proc of its own, which this container forbids");
    let folder = std::env::current_dir()?;
    become_user(user_inside(), CloneFlags::CLONE_NEWNS).map_err(|refusal| anyhow!("{refusal}"))?;
    if let Some(copy) = &spec.private_copy {
        enter_copy(copy, &folder)?;
    }

    let parse = |(command, data): &(String, Option<String>)| {
        Ok((Pattern::parse(command)?, data.as_deref().map(DataFolder::parse).transpose()?))
    };
    let patterns = spec.patterns.iter().map(parse).collect::<Result<_, String>>().map_err(|why| anyhow!(why))?;
    let channel = spec.socket.as_deref().map(Channel::connect).transpose().context("failed to reach temblor")?;
    let output = Output::open()?;

    let mut suite = Command::new(&command[0]);
    suite
        .args(&command[1..])
        .current_dir(&folder)
        .stdout(output.writer.try_clone()?)
        .stderr(output.writer.try_clone()?);
    if channel.is_none() {
        // In a survey, this process's stdin never ends, so a suite that reads it would hang.
        suite.stdin(Stdio::null());
    }
    // In a session of its own, the suite can signal its whole process group.
    let prepare = || setsid().map_err(io::Error::from).and_then(|_| trace(&calls::suite_rules()));
    let root = start_traced(suite, Options::PTRACE_O_TRACESECCOMP | Options::PTRACE_O_EXITKILL, prepare)?;

    let threads = BTreeMap::new();
    let servers = BTreeMap::new();
    let mut tracer = Tracer {
        patterns,
        channel,
        threads,
        servers,
        last_server: 0,
        pending_servers: Vec::new(),
        disk_mounts: Vec::new(),
        killers: Killers::default(),
        output,
    };
    end_as(tracer.run(root)?)
}

/// Gives this execution its own copy of the project. The controller removes that.
fn enter_copy(PrivateCopy { logs, kept }: &PrivateCopy, folder: &Path) -> Result<()> {
    let workspace = Workspace::create_in_own_namespace(logs, folder)?;
    let view = View { logs: logs.clone(), roots: workspace.roots.clone(), kept: kept.clone(), copy: None };
    // Dropping it would delete the copy, which is the controller's job.
    std::mem::forget(workspace);
    view.mount()?;

    // The results may lie within the project, which would then contain itself.
    let workspace_folder = Workspace::folder_in(logs);
    mount(Some("tmpfs"), &workspace_folder, Some("tmpfs"), MsFlags::MS_RDONLY, None::<&str>)
        .with_context(|| format!("failed to hide {}", workspace_folder.display()))
}

impl Tracer {
    /// Handles stops, exits and orders until the suite's first process, `root`, exits.
    fn run(&mut self, root: Pid) -> Result<ExitStatus> {
        let child_events = watch_children()?;
        loop {
            while child_events.read_signal()?.is_some() {}
            let mut handled_stops = 0;
            while let Some((thread, exit_status)) = raw::peek().filter(|_| handled_stops < STOPS_MAX) {
                handled_stops += 1;
                match exit_status {
                    // Reap the thread last, so that its parent learns of the end only once the data folder has been
                    // restored.
                    Some(status) => self.handle_end(thread, status).map(|()| _ = reap(thread, Wait::Poll))?,
                    None => self.handle_stop(thread)?,
                }
                if let Some(status) = exit_status.filter(|_| thread == root) {
                    return self.read_output().map(|()| status);
                }
            }

            self.read_output()?;
            while let Some((server, order)) = self.channel.as_mut().map_or(Ok(None), Channel::order)? {
                self.execute_order(server, order)?;
            }
            self.unmount_unused()?;
            if !self.killers.is_empty() {
                let is_server_dying = self.servers.values().any(Server::is_dying_with_disk);
                self.killers.release(is_server_dying, |thread| self.threads.contains_key(thread));
            }
            self.poll_servers()?;
            self.admit_pending_servers()?;

            let timeout = if handled_stops == STOPS_MAX || self.channel.as_ref().is_some_and(Channel::has_backlog) {
                PollTimeout::ZERO
            } else if self.is_waiting() {
                POLL_MS.into()
            } else {
                PollTimeout::NONE
            };
            let inputs =
                [child_events.as_fd(), self.output.as_fd()].into_iter().chain(self.channel.iter().map(AsFd::as_fd));
            let _ = poll(&mut Vec::from_iter(inputs.map(|input| PollFd::new(input, PollFlags::POLLIN))), timeout);
        }
    }

    fn is_waiting(&self) -> bool {
        !self.pending_servers.is_empty()
            || !self.killers.is_empty()
            || self.disk_mounts.iter().any(DiskMount::is_unused)
            || self.servers.values().any(Server::is_waiting)
    }

    /// Reads the suite's output, and reports the test cases that have ended.
    pub(crate) fn read_output(&mut self) -> Result<()> {
        self.output.read().into_iter().try_for_each(|case| self.report(&Report::Case(case)))
    }

    /// Sends a report to the controller, and waits for its reply.
    pub(super) fn ask(&mut self, report: &Report) -> Result<Reply> {
        let reply = self.channel.as_mut().map_or(Ok(Reply::Refused), |channel| channel.ask(report));
        reply.context("temblor no longer listens to the suite")
    }

    pub(super) fn report(&mut self, report: &Report) -> Result<()> {
        self.ask(report).map(drop)
    }

    /// Handles a ptrace stop of a thread, and decides how it continues.
    fn handle_stop(&mut self, thread: Pid) -> Result<()> {
        // A kill may have ended the stop. The exit is then handled in a later round.
        let Some(stop) = raw::take_stop(thread) else { return Ok(()) };
        let signal = stop & 0xFF;
        let event = stop >> 8;
        let Some(Thread { server, .. }) = self.register(thread) else {
            resume(thread, 0);
            return Ok(());
        };

        let event_pid = || ptrace::getevent(thread).map(|pid| Pid::from_raw(pid as i32));
        match event {
            libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK | libc::PTRACE_EVENT_CLONE => {
                // Register the child now, because the parent may end before the child first stops.
                let _ = event_pid().map(|child| self.register(child));
            }
            libc::PTRACE_EVENT_EXEC => {
                // The thread that has called `exec` goes on under the number of its process.
                let _ = event_pid().map(|former| (former != thread).then(|| self.threads.remove(&former)));
                if server.is_none() && self.recognize(thread) {
                    return Ok(());
                }
            }
            libc::PTRACE_EVENT_SECCOMP => self.handle_call(thread)?,
            _ => {}
        }

        let next = match event {
            0 => Continuation::Run(signal),
            libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => Continuation::StayStopped,
            _ => Continuation::Run(0),
        };
        match server {
            Some(server) => {
                let is_from_suite = self.record_signal(server, thread, next)?;
                self.handle_server_stop(server, thread, event, next, is_from_suite);
            }
            None => self.killers.handle_stop(thread, event, next),
        }
        Ok(())
    }

    /// Finds the process and the server of a new thread; `None` if it has ended already.
    fn register(&mut self, thread: Pid) -> Option<Thread> {
        if let Some(known) = self.threads.get(&thread) {
            return Some(*known);
        }
        let status = Status::of(thread);
        if status.pid("TracerPid") != Pid::this() {
            return None;
        }

        let process = status.pid("Tgid");
        let creator = if process == thread { status.pid("PPid") } else { process };
        let server = match self.threads.get(&creator) {
            Some(creator) => creator.server,
            // Its parent has just been killed, so recognize the server by its network namespace.
            None => {
                let network = network_of(thread);
                self.servers
                    .iter()
                    .find(|(_, server)| network.is_some() && server.network == network)
                    .map(|(id, _)| *id)
            }
        };
        if let Some(server) = server.and_then(|id| self.servers.get_mut(&id)) {
            server.processes.insert(process);
        }
        Some(*self.threads.entry(thread).or_insert(Thread { process, server }))
    }

    /// The threads of a server, or with `None` those of the suite itself.
    pub(crate) fn threads_of(&self, server: Option<ServerId>) -> Vec<Pid> {
        self.threads.iter().filter(|(_, thread)| thread.server == server).map(|(pid, _)| *pid).collect()
    }
}
