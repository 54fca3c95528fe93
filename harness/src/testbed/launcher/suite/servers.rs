//! The servers of a suite, from the exec that starts one to the end of its last process.
//!
//! A suite is a user's test command that starts and stops its own servers. The [`Tracer`] follows all its processes
//! with ptrace, and calls these methods at each exec, signal and exit. An exec that matches a `started-as` pattern
//! stays stopped in `pending_servers`, until the controller has been asked for a node. It then moves to `servers`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::libc;
use nix::unistd::Pid;
use temblor_checkers::status::crash_signal;

use super::disk_mounts::overlap;
use super::faults::Stage;
use super::stand_in::ExecSpec;
use super::status::{Status, descriptors_of, inode_of};
use super::stops::Continuation;
use super::tracer::{Thread, Tracer};
use super::{Reply, Report, ServerId, ServerSetup, raw};
use crate::host::containment::status_text;
use crate::testbed::launcher::tracee::{Tracee, replace, resume};
use crate::testbed::launcher::tracer::report;
use crate::testbed::launcher::{self, DataFolder, Match, ServerCommand};

/// How long a new server waits for the end of one that the suite has stopped.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The paths of inherited descriptors.
const DESCRIPTOR_PATHS: [&str; 3] = ["/dev/stdin", "/dev/fd", "/proc/self/fd"];

/// A server that the suite has started, with all its processes.
pub(super) struct Server {
    /// The index of the pattern that the server matches.
    pattern: usize,
    pub stage: Stage,
    /// The process whose exit ends the server: the first one, or else the daemon that it has forked before it exited.
    pub main: Pid,
    /// The thread of that process which runs the stand-in.
    pub stand_in_thread: Pid,
    /// The living processes of the server.
    pub processes: BTreeSet<Pid>,
    /// The status of the main process, once that has ended.
    pub status: Option<ExitStatus>,
    /// The command, environment and descriptors with which the server starts.
    pub exec: ExecSpec,
    /// The arguments for a restart after a fault.
    pub restart_arguments: Vec<String>,
    /// Whether a fault has killed the server, and it has not listened since.
    pub is_restarting: bool,
    /// The files that the server's arguments named when it started.
    input_files: Vec<PathBuf>,
    /// The node's log; `None` for a server without a node.
    pub log: Option<File>,
    /// The server's data folder, if its node has a disk for that.
    pub folder: Option<PathBuf>,
    /// The inode of the server's network namespace.
    pub network: Option<u64>,
    /// The server's ports on the suite's own machine, where they must not look free.
    pub reserved: BTreeMap<SocketAddr, OwnedFd>,
    /// The signals that the suite has sent to each process of the server, as a bit mask.
    pub signals: BTreeMap<Pid, u64>,
}

/// A process that has stopped right after its exec of a server, and waits for a node.
pub(super) struct PendingServer {
    pid: Pid,
    /// The pattern that the command matches, and the node's number if the command shows it.
    found: Match,
    exec: ExecSpec,
    /// The server's data folder, if the description says how to find it.
    folder: Option<PathBuf>,
    since: Instant,
}

/// The signals with which a suite ends a server, apart from SIGKILL.
pub(super) const TERMINATION_SIGNALS: u64 = raw::bit(libc::SIGTERM) | raw::bit(libc::SIGINT) | raw::bit(libc::SIGQUIT);
/// The signals with which a suite makes a server crash, even if the server then dies of another one. SIGQUIT is not
/// among them, since many servers survive it or shut down.
const FATAL_SIGNALS: u64 = raw::bit(libc::SIGILL)
    | raw::bit(libc::SIGTRAP)
    | raw::bit(libc::SIGABRT)
    | raw::bit(libc::SIGBUS)
    | raw::bit(libc::SIGFPE)
    | raw::bit(libc::SIGSEGV)
    | raw::bit(libc::SIGSYS);

impl Server {
    fn has_received(&self, process: Pid, signals: u64) -> bool {
        self.signals.get(&process).is_some_and(|sent| sent & signals != 0)
    }

    /// Whether the suite has ended the server without letting it clean up.
    fn is_killed(&self) -> bool {
        self.status.is_some_and(|status| status.signal() == Some(libc::SIGKILL))
            || self.has_received(self.main, raw::bit(libc::SIGQUIT))
    }

    /// Whether the suite has removed what the server needs for a restart, or the server had an input that can be read
    /// only once.
    pub(crate) fn is_abandoned(&self) -> bool {
        let is_stream = |path: PathBuf| DESCRIPTOR_PATHS.iter().any(|stream| path.starts_with(stream));
        !self.folder.iter().chain([&self.exec.folder]).all(|folder| folder.is_dir())
            || !self.input_files.iter().all(|input| input.exists())
            || self.exec.arguments.iter().any(|argument| argument == "-")
            || paths_in_arguments(&self.exec).any(is_stream)
    }

    /// Whether the server has its data folder on a disk, and all its processes have got SIGKILL.
    pub(crate) fn is_dying_with_disk(&self) -> bool {
        let is_killed = |process: &Pid| Status::of(*process).pending_signals() & raw::bit(libc::SIGKILL) != 0;
        self.folder.is_some() && self.processes.iter().all(is_killed)
    }

    /// Whether a new server with this data folder should wait for this server to end.
    fn must_end_before(&self, folder: Option<&PathBuf>) -> bool {
        let shares_folder = self.folder.as_ref().zip(folder).is_some_and(|(own, other)| overlap(own, other));
        Status::of(self.main).pending_signals() & raw::bit(libc::SIGKILL) != 0
            || shares_folder && (self.status.is_some() || self.has_received(self.main, TERMINATION_SIGNALS))
    }
}

impl Tracer {
    /// Inspects the exec of a process of the suite. Returns whether that is a server, which then has to stay stopped.
    pub(super) fn recognize(&mut self, pid: Pid) -> bool {
        // A program that can't be read, such as one of 32 bits, runs in place.
        let pending = self.pending_server(pid).ok().flatten();
        let Some(pending) = pending else { return false };
        self.pending_servers.push(pending);
        true
    }

    /// Reads the command and the state of a process that has just called exec; `None` if it matches no pattern.
    fn pending_server(&self, pid: Pid) -> io::Result<Option<PendingServer>> {
        let tracee = Tracee::new(pid)?;
        let Some((found, program, arguments)) = tracee.find(self.patterns.iter().map(|(pattern, _)| pattern))? else {
            return Ok(None);
        };

        let status = Status::of(pid);
        let environment = fs::read(format!("/proc/{pid}/environ"))?;
        let exec = ExecSpec {
            program,
            arguments,
            environment: environment
                .split(|byte| *byte == 0)
                .filter(|entry| !entry.is_empty())
                .map(Vec::from)
                .collect(),
            folder: fs::read_link(format!("/proc/{pid}/cwd"))?,
            umask: status.umask(),
            ignored_signals: status.signals("SigIgn"),
            blocked_signals: status.signals("SigBlk"),
            descriptors: descriptors_of(pid).into_iter().map(|number| (number, inode_of(pid, number))).collect(),
            is_restart: false,
        };
        let folder = self.patterns[found.pattern].1.as_ref().and_then(|data| data.find(&command_of(&exec)));
        Ok(Some(PendingServer { pid, found, exec, folder, since: Instant::now() }))
    }

    /// Gives the pending servers their nodes. If the suite is restarting a server, the new one first waits until the
    /// old one has released its node and data folder.
    pub(super) fn admit_pending_servers(&mut self) -> Result<()> {
        for pending in std::mem::take(&mut self.pending_servers) {
            let folder = pending.folder.as_ref();
            let must_wait = self.servers.values().any(|server| server.must_end_before(folder))
                || folder
                    .and_then(|folder| self.overlapping_mount(folder))
                    .is_some_and(|at| self.disk_mounts[at].is_unused());
            if must_wait && pending.since.elapsed() < HANDOVER_TIMEOUT {
                self.pending_servers.push(pending);
            } else {
                self.admit(pending)?;
            }
        }
        Ok(())
    }

    /// Asks the controller for a node, and resumes the process: as that node's stand-in, or unchanged if it gets none.
    fn admit(&mut self, PendingServer { pid, found, exec, folder, .. }: PendingServer) -> Result<()> {
        self.read_output()?;
        self.last_server += 1;
        let id = self.last_server;
        let command = Box::new(command_of(&exec));

        // Without a controller, this is a trial run, which only lists the servers.
        if self.channel.is_none() {
            let running = self.servers.values().filter(|server| server.pattern == found.pattern).count() + 1;
            let arguments = command.arguments.clone();
            let data_folder = DataFolder::guess(&command);
            report(&launcher::Report::Server { pattern: found.pattern, running, arguments, data_folder });
        }

        let reply = self.ask(&Report::New { server: id, found, pid: pid.as_raw(), command, folder: folder.clone() })?;

        let mut server = Server {
            pattern: found.pattern,
            stage: Stage::Running,
            main: pid,
            stand_in_thread: pid,
            processes: BTreeSet::from([pid]),
            status: None,
            input_files: paths_in_arguments(&exec).filter(|path| path.is_file()).collect(),
            exec,
            restart_arguments: Vec::new(),
            is_restarting: false,
            log: None,
            folder: None,
            network: None,
            reserved: BTreeMap::new(),
            signals: BTreeMap::new(),
        };
        if let Reply::Placed(ServerSetup { log, program, arguments, restart_arguments, environment, has_disk }) = reply
        {
            let file = File::options().append(true).create(true).open(&log);
            server.log = Some(file.with_context(|| format!("failed to write {}", log.display()))?);
            server.folder = folder.filter(|_| has_disk);
            server.restart_arguments = restart_arguments;
            server.stage = Stage::StandIn;
            server.exec.program = program;
            server.exec.arguments = arguments;
            for (name, value) in environment {
                server.exec.environment.retain(|entry| !entry.starts_with(format!("{name}=").as_bytes()));
                server.exec.environment.push(format!("{name}={value}").into_bytes());
            }
            // Make the process execute the stand-in. That fails if the suite has killed it meanwhile.
            let _ = replace(pid, &server.exec.command(id)?);
        }

        self.threads.insert(pid, Thread { process: pid, server: Some(id) });
        self.servers.insert(id, server);
        resume(pid, 0);
        Ok(())
    }

    /// Records a signal that a thread of a server is about to get. Returns whether the suite has sent it.
    pub(super) fn record_signal(&mut self, id: ServerId, thread: Pid, next: Continuation) -> Result<bool> {
        let (Continuation::Run(signal @ 1..), Some(server)) = (next, self.servers.get_mut(&id)) else {
            return Ok(false);
        };
        // Any sender outside the server counts as the suite, even one that has already exited, as `kill` does.
        let is_from_suite = raw::sender(thread).is_some_and(|sender| !server.processes.contains(&sender));
        if is_from_suite {
            let sent_mask = server.signals.entry(self.threads[&thread].process).or_default();
            // Only the last request to end counts: SIGQUIT may have asked for a thread dump.
            if raw::bit(signal) & TERMINATION_SIGNALS != 0 {
                *sent_mask &= !TERMINATION_SIGNALS;
            }
            *sent_mask |= raw::bit(signal);
            if raw::bit(signal) & FATAL_SIGNALS != 0 {
                let is_main = self.threads[&thread].process == server.main;
                self.report(&Report::Provoked { server: id, is_main })?;
            }
        }
        Ok(is_from_suite)
    }

    /// Handles the end of any thread.
    pub(super) fn handle_end(&mut self, thread: Pid, status: ExitStatus) -> Result<()> {
        self.pending_servers.retain(|pending| pending.pid != thread);
        let Some(id) = self.threads.remove(&thread).and_then(|thread| thread.server) else { return Ok(()) };
        let Some(server) = self.servers.get_mut(&id) else { return Ok(()) };
        if !server.processes.remove(&thread) {
            return Ok(());
        }

        // Decide whether this is a crash. An exit code such as 139 counts as a signal only for the main process, which
        // may be a wrapper script. A crash that the suite has provoked with a signal does not count.
        let is_fatal =
            crash_signal(&status_text(status)).is_some() && (status.signal().is_some() || thread == server.main);
        let is_from_sigquit = status.signal() == Some(libc::SIGQUIT) || status.code() == Some(128 + libc::SIGQUIT);
        let explaining_signals = if is_from_sigquit { raw::bit(libc::SIGQUIT) } else { FATAL_SIGNALS };
        let is_provoked = server.signals.keys().any(|process| {
            (*process == thread || *process == server.main || status.signal().is_none())
                && server.has_received(*process, explaining_signals)
        });
        let has_crashed = is_fatal && !is_provoked && server.stage.runs_server();

        // If the main process exits cleanly and leaves another one behind, the server has daemonized.
        if thread == server.main && server.status.is_none() {
            match server.processes.first() {
                Some(daemon) if status.success() && !server.has_received(thread, TERMINATION_SIGNALS) => {
                    server.main = *daemon
                }
                _ => server.status = Some(status),
            }
        }

        let has_no_processes = server.processes.is_empty();
        if has_crashed {
            self.read_output()?;
            self.report(&Report::Crashed { server: id, status: status_text(status) })?;
        }
        if has_no_processes { self.end_server(id, status) } else { Ok(()) }
    }

    /// Removes a server whose last process has exited, releases its disk, and reports its end.
    fn end_server(&mut self, id: ServerId, last_status: ExitStatus) -> Result<()> {
        let server = self.servers.remove(&id).expect("it has just ended");
        self.read_output()?;
        self.release_mount(id, server.is_killed() && server.stage.runs_server());
        self.unmount_unused()?;

        let is_signalled = server.is_killed()
            || server.has_received(server.main, TERMINATION_SIGNALS | FATAL_SIGNALS)
            || !server.stage.runs_server();
        self.report(&Report::Ended {
            server: id,
            status: status_text(server.status.unwrap_or(last_status)),
            is_signalled,
        })
    }
}

/// The paths that a server's arguments may mean.
fn paths_in_arguments(exec: &ExecSpec) -> impl Iterator<Item = PathBuf> {
    let words = exec.arguments.iter().skip(1).map(|word| word.rsplit_once('=').map_or(&**word, |(_, value)| value));
    words.map(|word| exec.folder.join(word))
}

fn command_of(exec: &ExecSpec) -> ServerCommand {
    let entries = exec.environment.iter().map(|entry| String::from_utf8_lossy(entry));
    let variable = |entry: &str| entry.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    ServerCommand {
        program: exec.program.clone(),
        arguments: exec.arguments.clone(),
        environment: entries.filter_map(|entry| variable(&entry)).collect(),
        folder: exec.folder.clone(),
        ..ServerCommand::default()
    }
}
