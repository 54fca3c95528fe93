//! `temblor launcher`: runs a launcher under ptrace(2), and turns each process that executes a server into a stand-in.
//!
//! The tracer is the adapter of the launcher's machine. It writes [`Report`]s to stdout, and stops watching what the
//! launcher does when its stdin ends. In a survey (see [`Report`]) the servers run in place, and it reports which of
//! them listen.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use nix::fcntl::OFlag;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::ptrace::{self, Options};
use nix::sys::stat::{Mode, fchmod};
use nix::unistd::{Pid, pipe2};
use serde::{Deserialize, Serialize};

use super::activity::{self, Activity};
use super::tracee::{Tracee, keep_stopped, resume, start_traced};
use super::{LAUNCHER, Listener, Pattern, Report, View, Workspace, command_of, stand_in};
use crate::host::containment::{ANY, Wait, reap, status_text};
use crate::host::terminal::{stderr_for_child, unfiltered};
use crate::testbed::machines::control::line;
use crate::testbed::machines::{MachineSpec, Program, watch_children};

pub(in crate::testbed) const VERB: &str = "launcher";
/// The mode of the pipe that is the launcher's stdin. Other pipes have 0o600.
pub(super) const INPUT_MODE: u32 = 0o400;
/// How often the launcher's activity is sampled, in ms.
const POLL_MS: u8 = 10;

/// The launcher that the tracer runs, and how to recognize its servers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LauncherSpec {
    pub command: Vec<String>,
    pub folder: PathBuf,
    /// The patterns of the servers' commands. Without any, this is a survey.
    pub patterns: Vec<String>,
    pub view: View,
}

struct Tracer {
    /// The launcher's first process.
    root: Pid,
    patterns: Vec<Pattern>,
    /// The stand-ins that are alive.
    stand_ins: BTreeSet<Pid>,
    /// The number of stand-ins so far, including those that have ended.
    stand_in_count: usize,
    /// Whether a process has begun or ended since the last sample.
    has_changed: bool,
    /// Whether the previous sample found the launcher running.
    was_running: bool,
    /// The activity and the number of stand-ins that were last reported.
    last_report: Option<(Activity, usize)>,
    survey: Option<Survey>,
}

/// Where the launcher's processes come from. A daemon loses its parent, and may overwrite its arguments.
#[derive(Default)]
struct Survey {
    /// The process that forked each process.
    creators: BTreeMap<Pid, Pid>,
    /// The command that each process last executed.
    commands: BTreeMap<Pid, Vec<String>>,
    known_commands: BTreeSet<Vec<String>>,
    /// The listeners that were last reported.
    listeners: Vec<Listener>,
}

impl LauncherSpec {
    /// The machine that runs the launcher with these variables.
    pub(crate) fn machine_spec(&self, environment: BTreeMap<String, String>) -> io::Result<MachineSpec> {
        Ok(machine_spec(self.view.logs.clone(), command_of(VERB, self)?, environment))
    }
}

/// A machine that only runs a tracer.
pub(crate) fn machine_spec(logs: PathBuf, command: Vec<String>, environment: BTreeMap<String, String>) -> MachineSpec {
    MachineSpec {
        name: LAUNCHER.to_owned(),
        hosts: BTreeMap::new(),
        data: Workspace::folder_in(&logs),
        logs,
        preparations: Vec::new(),
        daemons: Vec::new(),
        adapter: Program { name: LAUNCHER.to_owned(), command, environment },
    }
}

pub(in crate::testbed) fn main(spec: &LauncherSpec) -> Result<()> {
    spec.view.enter()?;
    let patterns = spec.patterns.iter().map(|text| Pattern::parse(text).map_err(|why| anyhow!(why)));
    let patterns = patterns.collect::<Result<Vec<_>>>()?;
    let (root, _input) = start(spec)?;
    let survey = patterns.is_empty().then(Survey::default);
    let stand_ins = BTreeSet::new();
    Tracer {
        root,
        patterns,
        stand_ins,
        stand_in_count: 0,
        has_changed: true,
        was_running: true,
        last_report: None,
        survey,
    }
    .run()
}

/// Starts the launcher. Its stdin stays open, because some launchers stop their servers at the end of their input.
fn start(spec: &LauncherSpec) -> Result<(Pid, OwnedFd)> {
    let (input, writer) = pipe2(OFlag::O_CLOEXEC)?;
    fchmod(&input, Mode::from_bits_truncate(INPUT_MODE))?;
    let mut command = Command::new(&spec.command[0]);
    command.args(&spec.command[1..]).current_dir(&spec.folder).env("PWD", &spec.folder);
    // This process's own stdout is for its reports.
    command.stdin(input).stdout(stderr_for_child());
    Ok((start_traced(command, Options::empty(), || Ok(()))?, writer))
}

impl Tracer {
    fn run(mut self) -> Result<()> {
        let children = watch_children()?;
        let stdin = io::stdin();
        let mut next_sample = Some(Instant::now());
        loop {
            while children.read_signal()?.is_some() {}
            while let Some((pid, status)) = reap(ANY, Wait::Poll) {
                self.handle_status(pid, status);
            }
            if next_sample.is_some_and(|time| time <= Instant::now()) {
                self.sample_activity();
                next_sample = Some(Instant::now() + Duration::from_millis(POLL_MS.into()));
            }

            let mut polled = [children.as_fd(), stdin.as_fd()].map(|input| PollFd::new(input, PollFlags::POLLIN));
            let _ = match next_sample {
                Some(_) => poll(&mut polled, POLL_MS),
                None => poll(&mut polled[..1], PollTimeout::NONE),
            };
            // The controller closes stdin once it needs no more samples.
            if polled[1].any() == Some(true) {
                next_sample = None;
            }
        }
    }

    /// Handles the exit or the ptrace stop of a process.
    fn handle_status(&mut self, pid: Pid, status: ExitStatus) {
        let Some(signal) = status.stopped_signal() else {
            self.has_changed = true;
            self.stand_ins.remove(&pid);
            if pid == self.root {
                report(&Report::Ended(status_text(status)));
            }
            return;
        };

        // The upper bits have the ptrace event; 0 is an ordinary signal.
        match status.into_raw() >> 16 {
            0 => return resume(pid, signal),
            libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => return keep_stopped(pid),
            libc::PTRACE_EVENT_STOP => {}
            libc::PTRACE_EVENT_EXEC => {
                self.has_changed = true;
                // A program that can't be read, such as one of 32 bits, runs in place.
                let _ = self.handle_exec(pid);
            }
            _ => {
                if let (Some(survey), Ok(child)) = (&mut self.survey, ptrace::getevent(pid)) {
                    survey.creators.insert(Pid::from_raw(child as i32), pid);
                }
            }
        }
        resume(pid, 0);
    }

    fn handle_exec(&mut self, pid: Pid) -> io::Result<()> {
        let tracee = Tracee::new(pid)?;
        if let Some(survey) = &mut self.survey {
            let program = tracee.program()?;
            let arguments = tracee.arguments(&program)?.into_iter().skip(1);
            survey.record_command(pid, [program].into_iter().chain(arguments).collect());
            return Ok(());
        }

        if !self.stand_ins.contains(&pid)
            && let Some((matched, program, arguments)) = tracee.find(self.patterns.iter())?
        {
            tracee.redirect(&[command_of(stand_in::VERB, &matched)?, vec![program]].concat(), arguments.len())?;
            self.stand_ins.insert(pid);
            self.stand_in_count += 1;
            self.report_activity(Activity::Running);
        }
        Ok(())
    }

    /// Reports what the launcher does, apart from its servers.
    fn sample_activity(&mut self) {
        let mut processes = activity::other_processes();
        if let Some(processes) = &mut processes {
            processes.retain(|pid| !self.stand_ins.contains(pid));
            if let Some(survey) = &mut self.survey {
                survey.report_and_remove_listeners(processes);
            }
        }

        let sampled = processes.map_or(Activity::Busy, |processes| Activity::of(&processes));
        let has_changed = std::mem::take(&mut self.has_changed);
        let is_running = sampled == Activity::Running || has_changed;
        // A launcher that only polls is runnable now and then, so it counts as running only after two samples in a row.
        let was_running = std::mem::replace(&mut self.was_running, is_running);
        if has_changed || is_running && was_running {
            self.report_activity(Activity::Running);
        } else if !is_running {
            self.report_activity(sampled);
        }
    }

    /// Reports the activity and the number of stand-ins, if either has changed.
    fn report_activity(&mut self, activity: Activity) {
        let current = Some((activity, self.stand_in_count));
        if self.last_report != current {
            self.last_report = current;
            report(&Report::Activity { activity, stand_ins: self.stand_in_count });
        }
    }
}

impl Survey {
    fn record_command(&mut self, pid: Pid, command: Vec<String>) {
        if self.known_commands.insert(command.clone()) {
            report(&Report::NewCommand);
        }
        self.commands.insert(pid, command);
    }

    /// Reports the programs that listen, and removes their processes from the list.
    fn report_and_remove_listeners(&mut self, processes: &mut Vec<Pid>) {
        let mut listeners: BTreeMap<i32, Listener> = BTreeMap::new();
        for (pid, addresses) in activity::listening(processes) {
            let lineage = self.lineage(pid);
            let Some((owner, _)) = lineage.first() else { continue };
            let listener = listeners.entry(*owner).or_insert(Listener { lineage, addresses: Vec::new() });
            listener.addresses.extend(addresses);
            listener.addresses.sort_by_key(|address| (address.port(), address.ip()));
            listener.addresses.dedup();
        }
        processes.retain(|pid| self.lineage(*pid).first().is_none_or(|(owner, _)| !listeners.contains_key(owner)));

        let listeners = Vec::from_iter(listeners.into_values());
        if listeners != self.listeners {
            self.listeners.clone_from(&listeners);
            report(&Report::Listeners(listeners));
        }
    }

    /// This process and its ancestors, nearest first, each with its command. Those that only forked are left out.
    fn lineage(&self, pid: Pid) -> Vec<(i32, Vec<String>)> {
        let creators = std::iter::successors(Some(pid), |pid| self.creators.get(pid).copied());
        let creators = creators.take(self.creators.len() + 1);
        creators.filter_map(|pid| Some((pid.as_raw(), self.commands.get(&pid)?.clone()))).collect()
    }
}

pub(super) fn report(report: &Report) {
    let mut out = unfiltered().0;
    // Without the controller, the machine is about to end.
    let _ = out.write_all(&line(report)).and_then(|()| out.flush());
}
