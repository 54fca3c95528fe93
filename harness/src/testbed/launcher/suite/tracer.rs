//! `temblor suite`: runs a suite under ptrace(2), and ends as the suite does. Its end kills whatever the suite has left.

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
use super::killers::Killer;
use super::loans::Loan;
use super::output::Output;
use super::servers::{Newcomer, Server};
use super::status::{Status, network_of};
use super::{PrivateCopy, Reply, Report, ServerId, SuiteJob, calls, raw};
use crate::host::containment::{Wait, end_as, reap};
use crate::testbed::launcher::activity::other_processes;
use crate::testbed::launcher::tracee::{keep_stopped, resume, start_traced};
use crate::testbed::launcher::{DataFolder, Pattern, View, Workspace};
use crate::testbed::machines::{become_user, user_inside, watch_children};
use crate::testbed::seccomp::trace;

pub(super) const VERB: &str = "suite";
/// How often the tracer looks at whatever waits, in ms.
const LOOK_MS: u8 = 5;
/// The most stops that are handled before the controller's orders get their turn.
const STOPS_MAX: usize = 100;

pub(super) struct Tracer {
    pub patterns: Vec<(Pattern, Option<DataFolder>)>,
    /// A survey has none.
    pub channel: Option<Channel>,
    pub threads: BTreeMap<Pid, Thread>,
    pub servers: BTreeMap<ServerId, Server>,
    pub last_server: ServerId,
    /// The processes that have executed a server, and wait for their node.
    pub newcomers: Vec<Newcomer>,
    pub loans: Vec<Loan>,
    pub killers: BTreeMap<Pid, Killer>,
    output: Output,
}

#[derive(Clone, Copy)]
pub(super) struct Thread {
    pub process: Pid,
    pub server: Option<ServerId>,
}

/// How a stopped thread goes on.
#[derive(Clone, Copy)]
pub(super) enum Next {
    /// It runs, with this signal unless that is 0.
    Run(i32),
    /// The suite has stopped it, so it waits for SIGCONT.
    StayStopped,
}

impl Next {
    pub fn apply(self, thread: Pid) {
        match self {
            Self::Run(signal) => resume(thread, signal),
            Self::StayStopped => keep_stopped(thread),
        }
    }
}

pub(super) fn main(job: &SuiteJob, command: &[String]) -> Result<()> {
    ensure!(other_processes().is_some(), "a suite needs a /proc of its own, which this container forbids");
    let folder = std::env::current_dir()?;
    become_user(user_inside(), CloneFlags::CLONE_NEWNS).map_err(|refusal| anyhow!("{refusal}"))?;
    if let Some(copy) = &job.private_copy {
        enter_copy(copy, &folder)?;
    }

    let parse = |(command, data): &(String, Option<String>)| {
        Ok((Pattern::parse(command)?, data.as_deref().map(DataFolder::parse).transpose()?))
    };
    let patterns = job.patterns.iter().map(parse).collect::<Result<_, String>>().map_err(|why| anyhow!(why))?;
    let channel = job.socket.as_deref().map(Channel::connect).transpose().context("failed to reach temblor")?;
    let output = Output::open()?;

    let mut suite = Command::new(&command[0]);
    suite
        .args(&command[1..])
        .current_dir(&folder)
        .stdout(output.writer.try_clone()?)
        .stderr(output.writer.try_clone()?);
    if channel.is_none() {
        // The input of a survey's machine never ends.
        suite.stdin(Stdio::null());
    }
    // In a session of its own, the suite can signal its whole process group.
    let prepare = || setsid().map_err(io::Error::from).and_then(|_| trace(&calls::of_suite()));
    let root = start_traced(suite, Options::PTRACE_O_TRACESECCOMP | Options::PTRACE_O_EXITKILL, prepare)?;

    let (threads, servers) = (BTreeMap::new(), BTreeMap::new());
    let mut tracer = Tracer {
        patterns,
        channel,
        threads,
        servers,
        last_server: 0,
        newcomers: Vec::new(),
        loans: Vec::new(),
        killers: BTreeMap::new(),
        output,
    };
    end_as(tracer.run(root)?)
}

/// Gives this execution its own copy of the project. The controller removes that.
fn enter_copy(PrivateCopy { logs, kept }: &PrivateCopy, folder: &Path) -> Result<()> {
    let workspace = Workspace::create_here(logs, folder)?;
    let view = View { logs: logs.clone(), roots: workspace.roots.clone(), kept: kept.clone(), copy: None };
    std::mem::forget(workspace);
    view.mount()?;

    // The results may lie within the project, which would then contain itself.
    let own = Workspace::folder_in(logs);
    mount(Some("tmpfs"), &own, Some("tmpfs"), MsFlags::MS_RDONLY, None::<&str>)
        .with_context(|| format!("failed to hide {}", own.display()))
}

impl Tracer {
    fn run(&mut self, root: Pid) -> Result<ExitStatus> {
        let children = watch_children()?;
        loop {
            while children.read_signal()?.is_some() {}
            let mut stops = 0;
            while let Some((thread, end)) = raw::peek().filter(|_| stops < STOPS_MAX) {
                stops += 1;
                match end {
                    // Its parent learns of the end only after the data folder is back.
                    Some(status) => self.handle_end(thread, status).map(|()| _ = reap(thread, Wait::Poll))?,
                    None => self.take_stop(thread)?,
                }
                if let Some(status) = end.filter(|_| thread == root) {
                    return self.read_output().map(|()| status);
                }
            }

            self.read_output()?;
            while let Some((server, order)) = self.channel.as_mut().map_or(Ok(None), Channel::order)? {
                self.carry_out(server, order)?;
            }
            self.return_loans()?;
            self.release_killers();
            self.look_at_servers()?;
            self.admit_newcomers()?;

            let timeout = if stops == STOPS_MAX || self.channel.as_ref().is_some_and(Channel::has_backlog) {
                PollTimeout::ZERO
            } else if self.is_waiting() {
                LOOK_MS.into()
            } else {
                PollTimeout::NONE
            };
            let inputs =
                [children.as_fd(), self.output.as_fd()].into_iter().chain(self.channel.iter().map(AsFd::as_fd));
            let _ = poll(&mut Vec::from_iter(inputs.map(|input| PollFd::new(input, PollFlags::POLLIN))), timeout);
        }
    }

    fn is_waiting(&self) -> bool {
        !self.newcomers.is_empty()
            || !self.killers.is_empty()
            || self.loans.iter().any(Loan::is_due)
            || self.servers.values().any(Server::is_waiting)
    }

    /// Reports the cases that have ended.
    pub fn read_output(&mut self) -> Result<()> {
        self.output.read().into_iter().try_for_each(|case| self.report(&Report::Case(case)))
    }

    pub fn ask(&mut self, report: &Report) -> Result<Reply> {
        let reply = self.channel.as_mut().map_or(Ok(Reply::Refused), |channel| channel.ask(report));
        reply.context("temblor no longer listens to the suite")
    }

    pub fn report(&mut self, report: &Report) -> Result<()> {
        self.ask(report).map(drop)
    }

    fn take_stop(&mut self, thread: Pid) -> Result<()> {
        // A kill may have ended the stop. The end then has to wait for its turn.
        let Some(stop) = raw::take_stop(thread) else { return Ok(()) };
        let (signal, event) = (stop & 0xFF, stop >> 8);
        let Some(Thread { server, .. }) = self.register(thread) else {
            resume(thread, 0);
            return Ok(());
        };

        let other = || ptrace::getevent(thread).map(|pid| Pid::from_raw(pid as i32));
        match event {
            libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK | libc::PTRACE_EVENT_CLONE => {
                // The parent may end before the child's first stop.
                let _ = other().map(|child| self.register(child));
            }
            libc::PTRACE_EVENT_EXEC => {
                // The thread that has called `exec` goes on under the number of its process.
                let _ = other().map(|former| (former != thread).then(|| self.threads.remove(&former)));
                if server.is_none() && self.recognize(thread) {
                    return Ok(());
                }
            }
            libc::PTRACE_EVENT_SECCOMP => self.handle_call(thread)?,
            _ => {}
        }

        let next = match event {
            0 => Next::Run(signal),
            libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => Next::StayStopped,
            _ => Next::Run(0),
        };
        match server {
            Some(server) => {
                let is_of_suite = self.note_signal(server, thread, next)?;
                self.handle_server_stop(server, thread, event, next, is_of_suite);
            }
            None => self.handle_suite_stop(thread, event, next),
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
            // Its parent was killed in this moment.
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
    pub fn threads_of(&self, server: Option<ServerId>) -> Vec<Pid> {
        self.threads.iter().filter(|(_, thread)| thread.server == server).map(|(pid, _)| *pid).collect()
    }
}
