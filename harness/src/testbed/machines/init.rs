//! `temblor machine`: a node as a machine, from its first process to its end.
//!
//! ```text
//! the controller starts   `temblor machine FILE`, in the network namespace of the node
//!   whose child is        the supervisor, process 1 of a PID namespace: when it ends, the kernel ends all others
//!     which starts        the daemons and the adapter, and reaps orphans
//! ```
//!
//! Signals come from outside: SIGKILL to the first process ends everything. There is a second process because only a
//! child can enter a new PID namespace. The outer one answers the system calls that are
//! [intercepted](super::interception).

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt as _, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio, exit};

use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, pipe2, sync};
use temblor_checkers::status::ProcessStatus;

use super::control::{Channel, SDK_VARIABLE, STDOUT_LOG, STDOUT_VARIABLE, VARIABLE};
use super::interception::{DISK_VARIABLE, Interceptor, has_disk};
use super::machine_spec::{MachineSpec, Program};
use super::provision::{BOOT_VARIABLE, HOSTS_VARIABLE, enter_namespaces, provision, seen_inside};
use super::refusal::Refusal;
use super::restarts::RESTART_VARIABLE;
use super::reuse;
use super::supervisor::Supervisor;
use crate::host::containment::{ANY, Wait, fork, reap};
use crate::host::terminal::note;
use crate::store::logs::last_lines;
use crate::testbed::clock::{CLOCK_VARIABLE, TRIAL_COMMAND, has_own_clock, keep_true_clock};
use crate::testbed::disk::mount::{VIEWS_VARIABLE, mount};

/// The exit code of a machine that could not be set up.
pub(crate) const PROVISIONING_FAILED: u8 = 125;
/// The number of lines to show from the log of a daemon that exited.
const LOG_LINES: usize = 4;
/// The text after a daemon's name in the message about its exit.
pub(crate) const EXITED: &str = " exited by itself ";

/// Runs the machine in this file, and returns its exit code; without a file, runs one that does nothing. Call this
/// before there is any other thread.
pub fn run(file: Option<&Path>) -> u8 {
    let machine_spec = match file.map_or_else(|| Ok(trial_machine()), MachineSpec::read) {
        Ok(machine_spec) => machine_spec,
        Err(error) => return failed(&error),
    };
    let channel = match Channel::inherited() {
        Ok(channel) => channel,
        Err(error) => return failed(&format!("failed to open the control channel: {error}")),
    };
    outer_main(&machine_spec, channel).unwrap_or_else(|refusal| failed(&refusal.to_string()))
}

/// The machine that tests whether machines work here, and their clocks if it has one.
fn trial_machine() -> MachineSpec {
    let mut machine_spec = MachineSpec::of_nothing();
    if has_own_clock() {
        machine_spec.adapter.command = TRIAL_COMMAND.map(str::to_owned).into();
    }
    machine_spec
}

/// Prints why the machine could not be set up, and returns the exit code for that.
fn failed(why: &str) -> u8 {
    note(&format!("error: {why}"));
    PROVISIONING_FAILED
}

/// The main function of the outer process, which the controller has started.
fn outer_main(machine_spec: &MachineSpec, channel: Option<Channel>) -> Result<u8, Refusal> {
    enter_namespaces()?;
    if !reuse::is_wanted() {
        mount(&machine_spec.data).map_err(|error| Refusal::of("mount a disk", error))?;
    }
    let interceptor = Interceptor::install(&machine_spec.data).map_err(Refusal::of_interception)?;

    let fork_refusal = |error| Refusal::of("start the first process", error);
    // This process holds the write end for as long as it lives, so that the supervisor can see whether it has died.
    let (parent_pipe, alive_writer) = pipe2(OFlag::O_CLOEXEC).map_err(fork_refusal)?;
    let Some(supervisor) = fork().map_err(fork_refusal)? else {
        drop((alive_writer, interceptor));
        exit(supervisor_main(machine_spec, &parent_pipe, channel).into());
    };
    let _ = release_stdio();

    let status = match interceptor {
        Some(interceptor) => Some(interceptor.serve(supervisor).map_err(Refusal::of_interception)?),
        None => reap(supervisor, Wait::Block).map(|(_, status)| status),
    };
    drop(alive_writer);
    Ok(status.map_or(PROVISIONING_FAILED, code))
}

/// The main function of the supervisor. `parent_pipe` shows whether its parent is alive.
fn supervisor_main(machine_spec: &MachineSpec, parent_pipe: &OwnedFd, channel: Option<Channel>) -> u8 {
    // A parent that died before this call sends no signal, but its end of the pipe is closed.
    if prctl::set_pdeathsig(Signal::SIGKILL).is_err() || is_closed(parent_pipe) {
        return PROVISIONING_FAILED;
    }

    let _ = prctl::set_name(c"temblor-machine");
    if let Err(refusal) = provision(machine_spec) {
        return failed(&refusal.to_string());
    }
    match channel {
        // A reusable machine starts its programs again and again, each time on another disk state.
        Some(channel) if reuse::is_wanted() => {
            reuse::run(machine_spec, channel).map_or_else(|error| failed(&error.to_string()), |()| 0)
        }
        channel => run_programs(machine_spec, channel).unwrap_or_else(|why| failed(&why)),
    }
}

/// Starts the programs and waits until one ends. Returns the machine's exit code.
fn run_programs(machine_spec: &MachineSpec, channel: Option<Channel>) -> Result<u8, String> {
    for program in &machine_spec.preparations {
        let status = await_end(start(machine_spec, program)?);
        if !status.success() {
            let usual_code = failed(&exit_message(machine_spec, program, status));
            // The history has to show a fatal signal, because a crash at a start is never tolerated.
            let is_crash = ProcessStatus::Code(code(status).into()).crash_signal().is_some();
            return Ok(if is_crash { code(status) } else { usual_code });
        }
    }

    if has_disk() && !machine_spec.preparations.is_empty() {
        // A power failure must not undo the preparations. A restart has none, so what a killed incarnation has left
        // unsynced stays unsynced.
        sync();
    }
    // Remove the marker that tells the controller that the node is still being prepared.
    let _ = std::fs::remove_file(machine_spec.logs.join(super::preparing(&machine_spec.name)));

    let daemons: Result<Vec<(Pid, &Program)>, String> =
        machine_spec.daemons.iter().map(|daemon| Ok((start(machine_spec, daemon)?, daemon))).collect();
    let daemons = daemons?;

    let mut adapter = command(&machine_spec.adapter);
    // Without daemons, the adapter is itself the node.
    if !daemons.is_empty() {
        keep_true_clock(&mut adapter);
    }
    let adapter = spawn(&machine_spec.adapter, &mut adapter)?;
    let _ = release_stdio();

    let ended = Supervisor::new(machine_spec, adapter, daemons, channel).run();
    match ended.map_err(|error| format!("failed to supervise the machine: {error}"))? {
        (status, None) => Ok(code(status)),
        (status, Some(daemon)) => {
            note(&exit_message(machine_spec, daemon, status));
            // A daemon must not exit, whatever its exit code.
            Ok(code(status).max(1))
        }
    }
}

/// Starts a program that writes to its own log.
pub(super) fn start(machine_spec: &MachineSpec, program: &Program) -> Result<Pid, String> {
    let path = machine_spec.log(program);
    let open = |path: &Path| File::options().append(true).create(true).open(path);
    let command = open(&path).and_then(|log| {
        let mut command = daemon(machine_spec, program, &log)?;
        if program.environment.contains_key(STDOUT_VARIABLE) {
            command.env_remove(STDOUT_VARIABLE).stdout(open(&path.with_extension(STDOUT_LOG))?);
        }
        if program.environment.contains_key(RESTART_VARIABLE) {
            command.env_remove(RESTART_VARIABLE).process_group(0);
        }
        Ok(command)
    });
    spawn(program, &mut command.map_err(|error| format!("failed to write {}: {error}", path.display()))?)
}

/// The command of a program that runs in the data directory, and writes to this file.
pub(super) fn daemon(machine_spec: &MachineSpec, program: &Program, output: &File) -> io::Result<Command> {
    let mut command = logged(program, output)?;
    let data = seen_inside(&machine_spec.logs, &machine_spec.data);
    command.current_dir(&data).env("HOME", program.environment.get("HOME").map_or(&*data, Path::new));
    Ok(command)
}

/// The command of a program that writes to this file.
pub(super) fn logged(program: &Program, output: &File) -> io::Result<Command> {
    let mut command = command(program);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
    if let Some(prefix) = program.environment.get(SDK_VARIABLE) {
        // Give each start its own folder for the Antithesis SDK, because some SDKs empty their file when they start.
        let mut folders = (1..).map(|incarnation| PathBuf::from(format!("{prefix}@{incarnation}")));
        let folder = folders.find(|folder| !folder.exists()).expect("there is a number for each start");
        std::fs::create_dir_all(&folder)?;
        command.env("ANTITHESIS_SDK_LOCAL_OUTPUT", folder.join("local.jsonl")).env("ANTITHESIS_OUTPUT_DIR", folder);
    }
    Ok(command)
}

/// The command of a program, without the variables that are only meant for the machine itself.
pub(super) fn command(program: &Program) -> Command {
    let (name, arguments) = program.command.split_first().map_or(("", &[][..]), |(name, rest)| (name.as_str(), rest));
    let mut command = Command::new(name);
    command
        .args(arguments)
        .env_remove(VARIABLE)
        .env_remove(reuse::REUSE_VARIABLE)
        .env_remove(DISK_VARIABLE)
        .env_remove(VIEWS_VARIABLE)
        .env_remove(BOOT_VARIABLE)
        .env_remove(HOSTS_VARIABLE)
        .env_remove(CLOCK_VARIABLE)
        .envs(&program.environment);
    command
}

pub(super) fn spawn(program: &Program, command: &mut Command) -> Result<Pid, String> {
    let child = command.spawn();
    let child =
        child.map_err(|error| format!("failed to start {}: {}: {error}", program.name, program.command.join(" ")))?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// Waits for one child, and reaps others meanwhile.
fn await_end(child: Pid) -> ExitStatus {
    loop {
        let (pid, status) = reap(ANY, Wait::Block).expect("it is a child until it has ended");
        if pid == child {
            return status;
        }
    }
}

/// Why the machine ends: the program, its exit status, and the end of its log.
fn exit_message(machine_spec: &MachineSpec, program: &Program, status: ExitStatus) -> String {
    let how = match (status.code(), status.signal()) {
        (Some(code), _) => format!("with exit code {code}"),
        (None, signal) => format!("after signal {}", signal.unwrap_or_default()),
    };
    let lines = last_lines(&machine_spec.log(program), LOG_LINES).join("\n");
    let log_tail =
        if lines.is_empty() { " and wrote nothing".to_owned() } else { format!("; its last lines:\n{lines}") };
    format!("{}{EXITED}{how}{log_tail}", program.name)
}

/// The program whose end has ended a machine, with the line of the machine's stderr that reports it. `None` if it was
/// the adapter.
pub(crate) fn ended_daemon(stderr: &Path) -> Option<(String, String)> {
    last_lines(stderr, usize::MAX).into_iter().rev().find_map(|line| {
        let name = line.trim_start_matches("error: ").split_once(EXITED)?.0.to_owned();
        (!name.contains('/')).then_some((name, line))
    })
}

/// The exit code for a status, as in shells: 128 + n for signal n.
pub(super) fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(PROVISIONING_FAILED)
}

/// Closes stdin and stdout, which belong to the adapter.
fn release_stdio() -> io::Result<()> {
    let nowhere = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&nowhere)?;
    Ok(dup2_stdout(&nowhere)?)
}

/// Whether the other end of a pipe is closed.
fn is_closed(parent_pipe: &OwnedFd) -> bool {
    let mut polled = [PollFd::new(parent_pipe.as_fd(), PollFlags::POLLIN)];
    poll(&mut polled, PollTimeout::ZERO).is_ok() && polled[0].any() == Some(true)
}
