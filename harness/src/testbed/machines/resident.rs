//! Lets the command of `[replicas]` stay resident, which saves the start of an interpreter in each round.
//!
//! The command may leave a process behind that listens on the abstract socket named in [`VARIABLE`]. That process
//! answers each connection with the copy and a NUL byte. Without that answer the command runs as usual, and so reports
//! its own error.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, exit};

use nix::unistd::{Pid, setpgid};
use temblor_workloads::chance::of_bytes;

use super::actions::COPY_MAX;
use super::init::spawn;
use super::machine_spec::Program;
use crate::host::containment::fork;

const VARIABLE: &str = "TEMBLOR_RESIDENT";
/// The exit code of a shell for a command that it can't execute.
const NOT_EXECUTED: i32 = 126;

/// Starts a process that prints the node's copy to `data`.
pub(super) fn ask_or_spawn(program: &Program, command: &mut Command, data: &File) -> Result<Pid, String> {
    // The placeholders in a command can change with the members.
    let name = format!("temblor-{:x}", of_bytes(format!("{:?}{:?}", program.command, program.environment).as_bytes()));
    command.env(VARIABLE, &name);
    let Ok(stream) = SocketAddr::from_abstract_name(name).and_then(|address| UnixStream::connect_addr(&address)) else {
        return spawn(program, command);
    };

    // A child waits for the answer, so the supervisor can cancel and reap it like any other command.
    if let Some(child) = fork().map_err(|error| format!("failed to start {}: {error}", program.name))? {
        let _ = setpgid(child, child);
        return Ok(child);
    }
    if relay(&stream, data).is_ok() {
        exit(0);
    }
    let _ = command.exec();
    exit(NOT_EXECUTED)
}

fn relay(stream: &UnixStream, mut data: &File) -> io::Result<()> {
    let mut answer = Vec::new();
    stream.take(COPY_MAX).read_to_end(&mut answer)?;
    data.write_all(answer.strip_suffix(b"\0").ok_or(io::ErrorKind::UnexpectedEof)?)
}
