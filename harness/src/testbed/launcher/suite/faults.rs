//! Kills, restarts and pauses the servers of a suite, without the suite's knowledge.
//!
//! A kill ends all processes but the main one, whose threads never run another instruction of the server: one of them executes
//! a stand-in. So the suite keeps its child, and the next life has the same pid and the same output.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::libc;
use nix::sys::ptrace;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::servers::{ENDING, Server};
use super::stand_in::PARK;
use super::status::{Status, network_of};
use super::tracer::{Next, Tracer};
use super::{Order, Report, ServerId, raw};
use crate::testbed::launcher::tracee::{replace, resume};

/// How long a pause waits for threads that are in the kernel. They stop before they leave it.
const PAUSE_WAIT: Duration = Duration::from_millis(100);

pub(super) enum Stage {
    /// The main process runs a stand-in, or is about to.
    StandIn,
    /// The stand-in has stopped. The controller learns of that once nothing else is left of the last life.
    Parked {
        is_reported: bool,
    },
    /// The stand-in is about to execute the server.
    Starting,
    Running,
    /// These threads have stopped. `since` is `None` once the controller knows.
    Paused {
        held: Vec<(Pid, Next)>,
        since: Option<Instant>,
    },
    /// The main process has yet to stop.
    Dying,
}

impl Stage {
    /// Whether the main process runs the server's own code.
    pub fn runs_server(&self) -> bool {
        matches!(self, Self::Running | Self::Paused { .. })
    }
}

impl Server {
    /// Whether [`Tracer::look_at_servers`] has something to look for.
    pub fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Parked { .. } | Stage::Paused { since: Some(_), .. })
    }
}

impl Tracer {
    pub(super) fn carry_out(&mut self, id: ServerId, order: Order) -> Result<()> {
        let threads = self.threads_of(Some(id));
        // The controller has the report of its end already.
        let Some(server) = self.servers.get_mut(&id) else { return Ok(()) };
        match order {
            Order::Start => return self.start(id),
            Order::Kill => return self.kill(id, &threads),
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

    fn start(&mut self, id: ServerId) -> Result<()> {
        let server = &self.servers[&id];
        let main = server.main;
        // The suite may have killed it in this moment.
        let (Stage::Parked { .. }, Ok(network)) = (&server.stage, File::open(format!("/proc/{main}/ns/net"))) else {
            return Ok(());
        };
        let is_abandoned = server.life.is_restart && server.is_abandoned();

        let loan = self.lend(id)?;
        let channel = self.channel.as_ref().expect("only the controller gives orders");
        channel.send(network)?;
        let has_loan = loan.map(|loan| loan.mount(channel).map(|()| self.loans.push(loan))).transpose()?.is_some();
        self.report(&Report::Starting { server: id, has_loan, is_abandoned })?;
        if has_loan {
            self.loans.last_mut().expect("it was just added").keep_open_files();
        }

        let server = self.servers.get_mut(&id).expect("only its end removes it");
        server.network = network_of(main);
        server.stage = Stage::Starting;
        resume(main, 0);
        Ok(())
    }

    fn kill(&mut self, id: ServerId, threads: &[Pid]) -> Result<()> {
        let server = self.servers.get_mut(&id).expect("the caller has found it");
        // The main process stops first, so that it never sees a child die.
        interrupt(threads);
        for process in server.processes.iter().filter(|process| **process != server.main) {
            let _ = kill(*process, Signal::SIGKILL);
        }
        if let Stage::Paused { held, .. } = std::mem::replace(&mut server.stage, Stage::Dying) {
            held.into_iter().for_each(|(thread, _)| resume(thread, 0));
        }
        server.life.is_restart = true;
        server.is_restarting = true;
        server.life.arguments.clone_from(&server.restart_arguments);
        self.report(&Report::Dying(id))
    }

    /// Decides how a thread of a server goes on after a stop with this ptrace event. `is_of_suite`: the suite has sent its signal.
    pub(super) fn handle_server_stop(&mut self, id: ServerId, thread: Pid, event: i32, next: Next, is_of_suite: bool) {
        if !self.servers.contains_key(&id) {
            return next.apply(thread);
        }
        let process = self.threads[&thread].process;
        let server = self.servers.get_mut(&id).expect("it was just found");

        match &mut server.stage {
            Stage::Running if is_of_suite && hand_to_first_thread(process, thread, next) => resume(thread, 0),
            Stage::Running => next.apply(thread),
            Stage::Paused { held, .. } => held.push((thread, next)),
            // It was created during the kill.
            _ if process != server.main => _ = kill(process, Signal::SIGKILL),
            Stage::Dying if event == libc::PTRACE_EVENT_STOP => {
                server.stage = Stage::StandIn;
                server.carrier = thread;
                if server.life.command(id).and_then(|command| replace(thread, &command)).is_err() {
                    let _ = kill(process, Signal::SIGKILL);
                }
                resume(thread, 0);
            }
            // Within a system call, a thread can't be sent elsewhere. It stops again before it returns.
            Stage::Dying => {
                interrupt(&[thread]);
                resume(thread, 0);
            }
            // The stand-in's exec ends the other threads.
            Stage::StandIn if thread != server.carrier && event != libc::PTRACE_EVENT_EXEC => {}
            Stage::Starting if event == libc::PTRACE_EVENT_EXEC => {
                server.stage = Stage::Running;
                resume(thread, 0);
            }
            stage => {
                server.carrier = thread;
                match next {
                    Next::Run(signal) if signal == PARK as i32 && raw::sender(thread) == Some(process) => {
                        *stage = Stage::Parked { is_reported: false };
                    }
                    // Any other signal was meant for a handler of the server.
                    Next::Run(signal @ 1..) if is_of_suite && raw::bit(signal) & ENDING != 0 => {
                        resume(thread, libc::SIGTERM)
                    }
                    Next::Run(libc::SIGSEGV | libc::SIGILL | libc::SIGBUS) => _ = kill(process, Signal::SIGKILL),
                    _ => resume(thread, 0),
                }
            }
        }
    }

    /// Reports the servers that have parked or paused, and ends the parked ones that the suite is done with.
    pub(super) fn look_at_servers(&mut self) -> Result<()> {
        for id in Vec::from_iter(self.servers.iter().filter(|(_, server)| server.is_waiting()).map(|(id, _)| *id)) {
            let threads = self.threads_of(Some(id)).len();
            if matches!(self.servers[&id].stage, Stage::Parked { is_reported: false }) && threads == 1 {
                self.leave_loan(id, false);
                self.return_loans()?;
            }

            let has_loan = self.loans.iter().any(|loan| loan.owner == id && loan.is_due());
            let server = self.servers.get_mut(&id).expect("only its end removes it");
            match &mut server.stage {
                Stage::Parked { .. } if Status::of(server.main).pending_signals() & ENDING != 0 => {
                    server.stage = Stage::StandIn;
                    resume(server.main, libc::SIGTERM);
                }
                Stage::Parked { is_reported: is_reported @ false } if threads == 1 && !has_loan => {
                    *is_reported = true;
                    self.report(&Report::Parked(id))?;
                }
                Stage::Paused { held, since }
                    if held.len() >= threads || since.is_some_and(|it| it.elapsed() > PAUSE_WAIT) =>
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

/// Sends a request to end on to the first thread of a process, which gets it when nothing is traced. Python relies on that.
fn hand_to_first_thread(process: Pid, thread: Pid, next: Next) -> bool {
    let Next::Run(signal @ 1..) = next else { return false };
    thread != process
        && raw::bit(signal) & ENDING != 0
        && Status::of(process).accepts(signal)
        && raw::signal_thread(process, process, signal)
}

/// Makes these threads stop before they run another instruction. Some may have ended.
pub(super) fn interrupt(threads: &[Pid]) {
    threads.iter().for_each(|thread| _ = ptrace::interrupt(*thread));
}
