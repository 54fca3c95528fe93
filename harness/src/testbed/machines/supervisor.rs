//! The loop of a machine's supervisor: it reaps the programs that end, and serves the control channel.
//!
//! The controller sends one JSON `Request` per line: to run a command, to signal a daemon, or to shut the daemons down
//! gracefully. The machine ends when its adapter or a daemon exits, unless that daemon is restarted or being shut down.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use temblor_checkers::status::crash_signal;

use super::actions::Action;
use super::control::{Channel, CommandId, DaemonOrder, END_OF_RUN, Request, Response, STDOUT_VARIABLE, line};
use super::daemons::{Daemons, parents, send};
use super::init::start;
use super::machine_spec::{MachineSpec, Program};
use super::restarts::Restarts;
use crate::host::containment::{ANY, ProcEntry, StoppedProcesses, Wait, reap, status_text};

/// How long daemons may take to end after SIGTERM.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How long an adapter may take to end after SIGTERM, which it may ignore.
const ADAPTER_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How often the supervisor polls while something is pending, in ms.
const POLL_MS: u8 = 10;

/// A running machine.
pub(super) struct Supervisor<'a> {
    machine_spec: &'a MachineSpec,
    adapter: Pid,
    daemons: Daemons<'a>,
    /// The daemons that have exited and wait to be restarted.
    restarts: Restarts<'a>,
    /// The running commands of actions and tests.
    actions: Vec<Action>,
    shutdown: Option<Shutdown>,
    /// The pipes for requests and for responses; `None` once the controller has closed its ends.
    channel: Option<(File, File)>,
    /// The bytes of a request whose line is not complete yet.
    partial_request: Vec<u8>,
}

/// The progress of a graceful shutdown, from its SIGTERM on.
struct Shutdown {
    /// The fault that asked for the shutdown; `None` once `Response::Terminated` has been sent.
    unanswered_fault: Option<u32>,
    begun: Instant,
    /// The exit status of each daemon that has ended, by its name.
    statuses: BTreeMap<String, String>,
    /// The names of the daemons' processes at its beginning.
    process_names: BTreeMap<Pid, String>,
    /// Whether the daemons' own processes have ended, and those that they left behind got SIGTERM.
    has_signalled_orphans: bool,
    /// Whether the adapter is still closing its store.
    awaits_adapter: bool,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        machine_spec: &'a MachineSpec,
        adapter: Pid,
        daemons: Vec<(Pid, &'a Program)>,
        channel: Option<Channel>,
    ) -> Self {
        let channel = channel.map(|channel| (channel.input.into(), channel.output.into()));
        let daemons = Daemons::new(daemons);
        Self {
            machine_spec,
            adapter,
            daemons,
            restarts: Restarts::new(),
            actions: Vec::new(),
            shutdown: None,
            channel,
            partial_request: Vec::new(),
        }
    }

    /// Runs until a program ends the machine. Returns its status, and the program unless it is the adapter.
    pub(super) fn run(mut self) -> io::Result<(ExitStatus, Option<&'a Program>)> {
        let child_exits = watch_children()?;
        loop {
            while let Some((pid, status)) = reap(ANY, Wait::Poll) {
                let daemon = self.daemons.ended(pid, status);
                if let Some(daemon) = daemon
                    && self.shutdown.is_none()
                    && self.restarts.schedule(daemon, pid, status)
                {
                    self.respond(&Response::Exited { daemon: daemon.name.clone(), status: status_text(status) });
                    continue;
                }
                if let Some(name) =
                    daemon.map(|daemon| daemon.name.clone()).or_else(|| self.crashed_orphan(pid, status))
                {
                    self.report_end(name, status);
                }

                // Outside a shutdown, the whole machine ends with a daemon, so an adapter never has to outlive it.
                if self.shutdown.is_none() && (daemon.is_some() || pid == self.adapter) {
                    return Ok((status, daemon));
                }
                if pid == self.adapter
                    && let Some(shutdown) = &mut self.shutdown
                {
                    shutdown.awaits_adapter = false;
                }
                self.finish_action(pid, status);
            }

            // SIGCHLD is unblocked during a start, and so may be lost. Look for exited children again before sleeping.
            if self.restart_daemons()? {
                continue;
            }
            self.advance_shutdown();
            // Answer the orders whose signals have taken effect.
            self.daemons.confirmed().iter().for_each(|response| self.respond(response));
            self.actions.iter_mut().for_each(Action::limit_output);

            // Sleep until a child exits or a request arrives, but only briefly if something has to be polled.
            let is_waiting = !self.actions.is_empty()
                || self.daemons.is_waiting()
                || self.restarts.is_waiting()
                || self.shutdown.as_ref().is_some_and(|shutdown| shutdown.unanswered_fault.is_some());
            let inputs = [Some(child_exits.as_fd()), self.channel.as_ref().map(|(requests, _)| requests.as_fd())];
            let mut polled: Vec<PollFd<'_>> =
                inputs.into_iter().flatten().map(|input| PollFd::new(input, PollFlags::POLLIN)).collect();
            // A pause of the machine interrupts the call, which does no harm.
            let _ = poll(&mut polled, if is_waiting { POLL_MS.into() } else { PollTimeout::NONE });

            let has_request = polled.get(1).and_then(PollFd::any) == Some(true);
            while child_exits.read_signal()?.is_some() {}
            if has_request {
                self.serve_requests()?;
            }
        }
    }

    /// Starts the daemons whose delays are over. Returns whether there were any.
    fn restart_daemons(&mut self) -> io::Result<bool> {
        let due = self.restarts.due();
        for program in &due {
            // The controller reads logs all the time, so the restart is announced before the daemon can write.
            self.respond(&Response::Restarted { daemon: program.name.clone() });
            let pid = unblocked(|| start(self.machine_spec, program))?.map_err(io::Error::other)?;
            self.daemons.running.push((pid, program));
        }
        Ok(!due.is_empty())
    }

    /// Tells the controller that a daemon has ended for good.
    fn report_end(&mut self, daemon: String, status: ExitStatus) {
        let status = status_text(status);
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.statuses.insert(daemon.clone(), status.clone());
        }
        self.respond(&Response::Ended { daemon, status, is_terminated: self.shutdown.is_some() });
    }

    /// The name of a process that a daemon left behind at SIGTERM, if it has crashed.
    fn crashed_orphan(&self, pid: Pid, status: ExitStatus) -> Option<String> {
        let name = self.shutdown.as_ref()?.process_names.get(&pid)?;
        let is_action = self.actions.iter().any(|action| action.pid == pid);
        (crash_signal(&status_text(status)).is_some() && !is_action).then(|| format!("child {name}"))
    }

    /// Reads from the control channel, and executes each complete request.
    fn serve_requests(&mut self) -> io::Result<()> {
        let mut chunk = [0; 4096];
        match self.channel.as_mut().map_or(Ok(0), |(requests, _)| requests.read(&mut chunk))? {
            0 => self.channel = None,
            count => self.partial_request.extend(&chunk[..count]),
        }

        while let Some(end) = memchr::memchr(b'\n', &self.partial_request) {
            let request: Vec<u8> = self.partial_request.drain(..=end).collect();
            match serde_json::from_slice(&request)? {
                Request::Run { job, program } => self.begin_action(job, &program, None)?,
                Request::Test { job, program, folder } => self.begin_action(job, &program, Some(&folder))?,
                Request::Cancel { job } => {
                    self.actions.iter().filter(|action| action.job == job).for_each(Action::kill);
                }
                Request::Order { fault, daemon, order } => {
                    if let Some(effect) = self.execute_order(fault, &daemon, order)? {
                        self.respond(&Response::Done { fault, effect });
                    }
                }
                Request::Signal { daemon, signal } => {
                    let running = self.daemons.running.iter().filter(|(_, program)| program.name == daemon);
                    send(running.map(|(pid, _)| pid), Signal::try_from(signal)?);
                }
                Request::Release { daemon } => self.restarts.release(&daemon),
                Request::Terminate { fault } => self.begin_shutdown(fault, false),
                Request::Close { fault, by_signal } => {
                    self.begin_shutdown(fault, true);
                    send(by_signal.then_some(&self.adapter), Signal::SIGTERM);
                }
            }
        }
        Ok(())
    }

    /// Sends SIGTERM to the daemons. With `awaits_adapter`, the shutdown also waits for the adapter to close its store.
    fn begin_shutdown(&mut self, fault: u32, awaits_adapter: bool) {
        self.restarts.cancel();
        let name = |pid: Pid| Some((pid, fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim().to_owned()));
        let process_names = self.daemon_processes().into_iter().filter_map(name).collect();
        self.send_sigterm(fault, &Vec::from_iter(self.daemons.running.iter().map(|(pid, _)| *pid)));
        self.shutdown = Some(Shutdown {
            unanswered_fault: Some(fault),
            begun: Instant::now(),
            statuses: BTreeMap::new(),
            process_names,
            has_signalled_orphans: false,
            awaits_adapter,
        });
        if awaits_adapter {
            self.respond(&Response::Closing);
        }
    }

    /// Sends SIGTERM. If it is for a fault, and daemons log their events, first counts the busy threads that it
    /// interrupts.
    fn send_sigterm(&mut self, fault: u32, processes: &[Pid]) {
        if fault == END_OF_RUN || !self.machine_spec.daemons.iter().any(logs_events) {
            return send(processes, Signal::SIGTERM);
        }
        let stopped = StoppedProcesses::of(&proc_entries(self.daemon_processes()));
        send(processes, Signal::SIGTERM);
        self.respond(&Response::Interrupted { busy_threads: stopped.busy_threads });
        stopped.end();
    }

    /// Executes an order for one daemon. Returns its effect, unless that has to be awaited.
    fn execute_order(
        &mut self,
        fault: u32,
        name: &str,
        order: DaemonOrder,
    ) -> io::Result<Option<Result<String, String>>> {
        let program = self.machine_spec.daemons.iter().find(|daemon| daemon.name == name);
        Ok(match (order, program) {
            (DaemonOrder::Continue, _) => Some(self.daemons.resume(fault)),
            _ if self.shutdown.is_some() => Some(Err("its node is shutting down".to_owned())),
            (_, None) => Some(Err("its node has no such daemon".to_owned())),
            (DaemonOrder::Kill, Some(program)) => {
                if logs_events(program) {
                    let busy_threads = StoppedProcesses::of(&proc_entries(self.daemons.family_of(name))).busy_threads;
                    self.respond(&Response::Interrupted { busy_threads });
                }
                self.daemons.signal(fault, name, Signal::SIGKILL).err().map(Err)
            }
            (DaemonOrder::Stop, _) => self.daemons.signal(fault, name, Signal::SIGSTOP).err().map(Err),
            (DaemonOrder::Start, Some(program)) => {
                let started = unblocked(|| start(self.machine_spec, program))?;
                self.daemons.running.extend(started.iter().map(|pid| (*pid, program)));
                Some(started.map(|_| "started".to_owned()))
            }
        })
    }

    /// Begins the command of an action, or a test in its folder.
    fn begin_action(&mut self, job: CommandId, program: &Program, folder: Option<&Path>) -> io::Result<()> {
        match unblocked(|| Action::begin(self.machine_spec, job, program, folder))? {
            Ok(action) => self.actions.push(action),
            Err(why) => self.respond(&Response::Ran { job, status: None, output: why }),
        }
        Ok(())
    }

    /// Reports the result of an action or a test, if this process was one.
    fn finish_action(&mut self, pid: Pid, status: ExitStatus) {
        let Some(at) = self.actions.iter().position(|action| action.pid == pid) else { return };
        let response = self.actions.remove(at).end(status);
        self.respond(&response);
    }

    /// Signals the processes that daemons have left behind, and reports the end of the shutdown once all are gone or
    /// the grace period is over.
    fn advance_shutdown(&mut self) {
        let Some(mut shutdown) = self.shutdown.take_if(|shutdown| shutdown.unanswered_fault.is_some()) else { return };
        if shutdown.awaits_adapter && shutdown.begun.elapsed() < ADAPTER_GRACE_PERIOD {
            self.shutdown = Some(shutdown);
            return;
        }

        let remaining = self.daemon_processes();
        // A wrapper script may end without passing the signal on.
        if self.daemons.running.is_empty() && !shutdown.has_signalled_orphans {
            shutdown.has_signalled_orphans = true;
            self.send_sigterm(
                shutdown.unanswered_fault.unwrap_or_default(),
                &Vec::from_iter(remaining.iter().copied()),
            );
        }

        // Wait until every exited child has been reaped, so that its status is in the report.
        let has_zombie = waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT)
            .is_ok_and(|status| status != WaitStatus::StillAlive);
        let is_over = remaining.is_empty() && !has_zombie || shutdown.begun.elapsed() > GRACE_PERIOD;
        if is_over && let Some(fault) = shutdown.unanswered_fault.take() {
            self.respond(&Response::Terminated {
                fault,
                statuses: shutdown.statuses.clone(),
                is_complete: remaining.is_empty() && !shutdown.awaits_adapter,
            });
        }
        self.shutdown = Some(shutdown);
    }

    /// The processes of the daemons, as an init system sees them: all that don't descend from the adapter.
    fn daemon_processes(&self) -> BTreeSet<Pid> {
        let parents = parents();
        let descends_from_adapter = |pid: Pid| {
            let ancestors = std::iter::successors(Some(pid), |pid| parents.get(pid).copied());
            ancestors.take(parents.len() + 1).any(|pid| pid == self.adapter)
        };
        // Skip this process and those that carry out `sync`. Their parents are outside the machine, and so appear as
        // pid 0.
        let inside = parents.iter().filter(|(_, parent)| parent.as_raw() != 0).map(|(pid, _)| *pid);
        let others = inside.filter(|pid| !descends_from_adapter(*pid));
        others.chain(self.daemons.running.iter().map(|(pid, _)| *pid)).collect()
    }

    fn respond(&mut self, response: &Response) {
        if let Some((_, responses)) = &mut self.channel {
            // Without the controller, the machine is about to end.
            let _ = responses.write_all(&line(response));
        }
    }
}

/// Whether temblor reads events from the log of a daemon, whose order matters.
fn logs_events(daemon: &Program) -> bool {
    daemon.environment.contains_key(STDOUT_VARIABLE)
}

/// These processes in the machine's own /proc.
fn proc_entries(processes: impl IntoIterator<Item = Pid>) -> Vec<ProcEntry> {
    processes.into_iter().map(|pid| ProcEntry { pid, folder: pid.as_raw() }).collect()
}

/// A descriptor that is readable when there is a child to wait for.
pub(crate) fn watch_children() -> nix::Result<SignalFd> {
    sigchld_set().thread_block()?;
    SignalFd::with_flags(&sigchld_set(), SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
}

/// Calls `start` with SIGCHLD unblocked, because a new program would otherwise inherit the blocked signal.
pub(super) fn unblocked<T>(start: impl FnOnce() -> T) -> nix::Result<T> {
    sigchld_set().thread_unblock()?;
    let started = start();
    sigchld_set().thread_block().map(|()| started)
}

fn sigchld_set() -> SigSet {
    SigSet::from(Signal::SIGCHLD)
}
