//! Kills, restarts and pauses the servers of a suite, without the suite's knowledge.
//!
//! A kill ends all processes but the main one, whose threads never run another instruction of the server: one of them
//! executes a stand-in. So the suite keeps its child, and the next incarnation has the same pid and the same output.
//!
//! The [`Tracer`] calls these methods for each order of the controller and each ptrace stop of a server's thread. They
//! move the server through its [`Stage`]s: after a kill `Dying`, `StandIn` and `Parked`, then `Starting` and `Running`.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::servers::{Server, TERMINATION_SIGNALS};
use super::stand_in::PARK;
use super::status::{Status, network_of};
use super::stops::{Continuation, interrupt};
use super::tracer::Tracer;
use super::{Order, Report, ServerId, raw};
use crate::testbed::launcher::tracee::{replace, resume};

/// How long a pause waits for threads that are in the kernel. They stop before they leave it.
const PAUSE_WAIT: Duration = Duration::from_millis(100);

/// Where a server is in the cycle of start, pause and kill.
pub(super) enum Stage {
    /// The main process runs a stand-in, or is about to.
    StandIn,
    /// The stand-in has stopped. The controller learns of that once nothing else is left of the previous incarnation.
    Parked {
        is_reported: bool,
    },
    /// The stand-in is about to execute the server.
    Starting,
    Running,
    /// The server is paused, and the `held` threads have stopped. `since` is `None` once that was reported.
    Paused {
        held: Vec<(Pid, Continuation)>,
        since: Option<Instant>,
    },
    /// The main process has yet to stop.
    Dying,
}

impl Stage {
    /// Whether the main process runs the server's own code.
    pub(crate) fn runs_server(&self) -> bool {
        matches!(self, Self::Running | Self::Paused { .. })
    }
}

impl Server {
    /// Whether [`Tracer::poll_servers`] has to check on this server.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Parked { .. } | Stage::Paused { since: Some(_), .. })
    }
}

impl Tracer {
    pub(super) fn execute_order(&mut self, id: ServerId, order: Order) -> Result<()> {
        let threads = self.threads_of(Some(id));
        // If the server is gone, its end has already been reported.
        let Some(server) = self.servers.get_mut(&id) else { return Ok(()) };
        match order {
            Order::Start => return self.start_server(id),
            Order::Kill => return self.kill_server(id, &threads),
            Order::Pause => {
                interrupt(&threads);
                server.stage = Stage::Paused { held: Vec::new(), since: Some(Instant::now()) };
            }
            Order::Resume => {
                if let Stage::Paused { held, .. } = &server.stage {
                    held.iter().for_each(|(thread, next)| next.apply(*thread));
                    server.stage = Stage::Running;
                }
            }
        }
        Ok(())
    }

    /// Lets a parked stand-in execute the server, once the controller has its network namespace and has mounted its
    /// disk.
    fn start_server(&mut self, id: ServerId) -> Result<()> {
        let server = &self.servers[&id];
        let main = server.main;
        // The suite may have just killed the stand-in.
        let (Stage::Parked { .. }, Ok(network)) = (&server.stage, File::open(format!("/proc/{main}/ns/net"))) else {
            return Ok(());
        };
        let is_abandoned = server.exec.is_restart && server.is_abandoned();

        let disk = self.copy_to_disk(id)?;
        let channel = self.channel.as_ref().expect("only the controller gives orders");
        channel.send(network)?;
        // A loan is a data folder that lies on the node's disk while the server runs.
        let has_loan =
            disk.map(|disk| disk.mount(channel).map(|()| self.disk_mounts.push(disk))).transpose()?.is_some();
        self.report(&Report::Starting { server: id, has_loan, is_abandoned })?;
        if has_loan {
            self.disk_mounts.last_mut().expect("it was just added").keep_open_files();
        }

        let server = self.servers.get_mut(&id).expect("only its end removes it");
        server.network = network_of(main);
        server.stage = Stage::Starting;
        resume(main, 0);
        Ok(())
    }

    /// Kills all processes of a server but the main one, which is stopped in order to become a stand-in.
    fn kill_server(&mut self, id: ServerId, threads: &[Pid]) -> Result<()> {
        let server = self.servers.get_mut(&id).expect("the caller has found it");
        // The main process stops first, so that it never sees a child die.
        interrupt(threads);
        for process in server.processes.iter().filter(|process| **process != server.main) {
            let _ = kill(*process, Signal::SIGKILL);
        }
        if let Stage::Paused { held, .. } = std::mem::replace(&mut server.stage, Stage::Dying) {
            held.into_iter().for_each(|(thread, _)| resume(thread, 0));
        }
        server.exec.is_restart = true;
        server.is_restarting = true;
        server.exec.arguments.clone_from(&server.restart_arguments);
        self.report(&Report::Dying(id))
    }

    /// Decides how a thread of a server continues after a stop with this ptrace event. `is_from_suite`: the suite has
    /// sent its signal.
    pub(super) fn handle_server_stop(
        &mut self,
        id: ServerId,
        thread: Pid,
        event: i32,
        next: Continuation,
        is_from_suite: bool,
    ) {
        if !self.servers.contains_key(&id) {
            return next.apply(thread);
        }
        let process = self.threads[&thread].process;
        let server = self.servers.get_mut(&id).expect("it was just found");

        match &mut server.stage {
            Stage::Running if is_from_suite && forward_to_main_thread(process, thread, next) => resume(thread, 0),
            Stage::Running => next.apply(thread),
            Stage::Paused { held, .. } => held.push((thread, next)),
            // This process was created during the kill, and must die too.
            _ if process != server.main => _ = kill(process, Signal::SIGKILL),
            Stage::Dying if event == libc::PTRACE_EVENT_STOP => {
                server.stage = Stage::StandIn;
                server.stand_in_thread = thread;
                if server.exec.command(id).and_then(|command| replace(thread, &command)).is_err() {
                    let _ = kill(process, Signal::SIGKILL);
                }
                resume(thread, 0);
            }
            // Within a system call, a thread can't be made to execute the stand-in. Stop it again before it returns.
            Stage::Dying => {
                interrupt(&[thread]);
                resume(thread, 0);
            }
            // Leave the server's other threads stopped. The stand-in's exec will end them.
            Stage::StandIn if thread != server.stand_in_thread && event != libc::PTRACE_EVENT_EXEC => {}
            Stage::Starting if event == libc::PTRACE_EVENT_EXEC => {
                server.stage = Stage::Running;
                resume(thread, 0);
            }
            // This is the stand-in itself. It parks by sending itself `PARK`.
            stage => {
                server.stand_in_thread = thread;
                match next {
                    Continuation::Run(signal) if signal == PARK as i32 && raw::sender(thread) == Some(process) => {
                        *stage = Stage::Parked { is_reported: false };
                    }
                    // Any other signal was meant for a handler of the server. Only a request to end or a crash ends the
                    // stand-in.
                    Continuation::Run(signal @ 1..) if is_from_suite && raw::bit(signal) & TERMINATION_SIGNALS != 0 => {
                        resume(thread, libc::SIGTERM)
                    }
                    Continuation::Run(libc::SIGSEGV | libc::SIGILL | libc::SIGBUS) => {
                        _ = kill(process, Signal::SIGKILL)
                    }
                    _ => resume(thread, 0),
                }
            }
        }
    }

    /// Reports the servers that have parked or paused, and ends the parked ones that the suite is done with.
    pub(super) fn poll_servers(&mut self) -> Result<()> {
        for id in Vec::from_iter(self.servers.iter().filter(|(_, server)| server.is_waiting()).map(|(id, _)| *id)) {
            let thread_count = self.threads_of(Some(id)).len();
            if matches!(self.servers[&id].stage, Stage::Parked { is_reported: false }) && thread_count == 1 {
                self.release_mount(id, false);
                self.unmount_unused()?;
            }

            let is_still_mounted = self.disk_mounts.iter().any(|disk| disk.owner == id && disk.is_unused());
            let server = self.servers.get_mut(&id).expect("only its end removes it");
            match &mut server.stage {
                Stage::Parked { .. } if Status::of(server.main).pending_signals() & TERMINATION_SIGNALS != 0 => {
                    server.stage = Stage::StandIn;
                    resume(server.main, libc::SIGTERM);
                }
                Stage::Parked { is_reported: is_reported @ false } if thread_count == 1 && !is_still_mounted => {
                    *is_reported = true;
                    self.report(&Report::Parked(id))?;
                }
                Stage::Paused { held, since }
                    if held.len() >= thread_count || since.is_some_and(|since| since.elapsed() > PAUSE_WAIT) =>
                {
                    *since = None;
                    self.report(&Report::Paused(id))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Forwards a termination signal to the main thread of a process, which would get it if nothing were traced. Python
/// relies on that. Returns whether the signal was forwarded.
fn forward_to_main_thread(process: Pid, thread: Pid, next: Continuation) -> bool {
    let Continuation::Run(signal @ 1..) = next else { return false };
    thread != process
        && raw::bit(signal) & TERMINATION_SIGNALS != 0
        && Status::of(process).accepts(signal)
        && raw::signal_thread(process, process, signal)
}
