//! The daemons of a running machine, and the faults that hit a single one.
//!
//! A signal goes to the daemon and its descendants. A process that it has detached goes on, as it does on a real
//! machine.

use std::collections::BTreeMap;
use std::fs;
use std::process::ExitStatus;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

use super::control::Response;
use super::machine_spec::Program;
use crate::host::containment::status_text;
use crate::host::proc_stat::ProcStat;

/// The daemons that run, and the signals whose effects are still awaited.
pub(super) struct Daemons<'a> {
    pub running: Vec<(Pid, &'a Program)>,
    unconfirmed: Vec<SentSignal>,
    /// The processes that each fault has stopped.
    stopped: BTreeMap<u32, Vec<Pid>>,
}

/// A fault's signal to a daemon, whose effect the kernel has yet to confirm.
struct SentSignal {
    fault: u32,
    signal: Signal,
    /// The daemon, and then its descendants.
    processes: Vec<Pid>,
    /// The daemon's exit status, once it has been reaped.
    status: Option<ExitStatus>,
}

impl<'a> Daemons<'a> {
    pub(super) fn new(running: Vec<(Pid, &'a Program)>) -> Self {
        Self { running, unconfirmed: Vec::new(), stopped: BTreeMap::new() }
    }

    /// Sends SIGKILL or SIGSTOP. The response comes when the kernel has confirmed it.
    pub(super) fn signal(&mut self, fault: u32, name: &str, signal: Signal) -> Result<(), String> {
        let index = self.running.iter().position(|(_, daemon)| daemon.name == name).ok_or("it is not running")?;
        let mut processes = vec![self.running[index].0];
        // Stop the whole tree first, level by level. A stopped process creates no more children, so this ends.
        let mut stopped_count = 0;
        while stopped_count < processes.len() {
            send(&processes[stopped_count..], Signal::SIGSTOP);
            stopped_count = processes.len();
            let children =
                parents().into_iter().filter(|(pid, parent)| processes.contains(parent) && !processes.contains(pid));
            processes.extend(children.map(|(pid, _)| pid).collect::<Vec<_>>());
        }
        if signal == Signal::SIGKILL {
            send(&processes, signal);
            self.running.remove(index);
        } else {
            self.stopped.insert(fault, processes.clone());
        }
        self.unconfirmed.push(SentSignal { fault, signal, processes, status: None });
        Ok(())
    }

    /// The process of a running daemon, and its descendants.
    pub(crate) fn family_of(&self, name: &str) -> Vec<Pid> {
        let running = self.running.iter().filter(|(_, daemon)| daemon.name == name);
        let mut family = Vec::from_iter(running.map(|(pid, _)| *pid));
        let parents = parents();
        let mut searched = 0;
        while let Some(&parent) = family.get(searched) {
            family.extend(parents.iter().filter(|(_, its_parent)| **its_parent == parent).map(|(pid, _)| *pid));
            searched += 1;
        }
        family
    }

    /// Continues what a fault has stopped.
    pub(super) fn resume(&mut self, fault: u32) -> Result<String, String> {
        send(&self.stopped.remove(&fault).ok_or("it is not stopped")?, Signal::SIGCONT);
        Ok("continued".to_owned())
    }

    /// Handles the end of a process. Returns the daemon, if it is one that no fault has killed.
    pub(crate) fn ended(&mut self, pid: Pid, status: ExitStatus) -> Option<&'a Program> {
        for sent in &mut self.unconfirmed {
            if sent.processes[0] == pid {
                sent.status = Some(status);
            }
        }
        self.running.iter().position(|(daemon_pid, _)| *daemon_pid == pid).map(|index| self.running.remove(index).1)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// The responses for the signals that have had their effects.
    pub(crate) fn confirmed(&mut self) -> Vec<Response> {
        let mut responses = Vec::new();
        self.unconfirmed.retain(|sent| {
            let effect = sent.effect();
            responses.extend(effect.clone().map(|effect| Response::Done { fault: sent.fault, effect }));
            effect.is_none()
        });
        responses
    }
}

impl SentSignal {
    /// The evidence that the signal has worked, or why it has not; `None` while that is still open.
    fn effect(&self) -> Option<Result<String, String>> {
        if self.signal == Signal::SIGKILL {
            // A descendant may still hold the daemon's port.
            let status = self.status?;
            let living = parents();
            return self.processes.iter().all(|pid| !living.contains_key(pid)).then(|| Ok(status_text(status)));
        }
        match waitid(Id::Pid(self.processes[0]), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT) {
            Ok(WaitStatus::StillAlive) => None,
            Ok(_) => Some(Ok("stopped".to_owned())),
            Err(_) => Some(Err("it ended before it had stopped".to_owned())),
        }
    }
}

/// Signals these processes, and ignores those that have just ended.
pub(super) fn send<'a>(processes: impl IntoIterator<Item = &'a Pid>, signal: Signal) {
    for pid in processes {
        let _ = kill(*pid, signal);
    }
}

/// The parent of each living process of the machine. Empty if /proc shows those of the host, whose numbers mean nothing
/// here.
pub(super) fn parents() -> BTreeMap<Pid, Pid> {
    // The supervisor is process 1 in the machine's own /proc.
    let is_ours = fs::read_link("/proc/self").is_ok_and(|target| target.as_os_str() == "1");
    if !is_ours {
        return BTreeMap::new();
    }

    let mut parents = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        let Some(stat) = ProcStat::read(entry.path()) else { continue };
        if stat.state != b'Z' {
            parents.insert(Pid::from_raw(pid), stat.parent);
        }
    }
    parents
}
