//! Lets a test binary act as `temblor`, so that a `#[test]` can run nodes on machines.
//!
//! Machines must be started from a process with one thread, and a test has several. The installed `temblor` may be
//! absent, or another version. So the test binary starts itself again with a command line of `temblor`, and this module
//! takes over before `main` runs.

// There is no safe way to run a function before `main`, and nothing else is unsafe here.
#![allow(unsafe_code)]

use std::env;
use std::process::{Command, exit};

use crate::cli;
use crate::host::containment::ignore_sigpipe;

/// The environment variable with the path of the binary that has to act as `temblor`.
const BINARY_VARIABLE: &str = "TEMBLOR_PLAYED_BY";

// SAFETY: the section holds pointers to functions of this type, which the C library calls before `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = take_over;

/// Runs temblor's command line and exits, if this process was started for that. Its children inherit the variable, but
/// only those that run the same binary obey it.
extern "C" fn take_over() {
    let Some(binary) = env::var_os(BINARY_VARIABLE) else { return };
    if !env::current_exe().is_ok_and(|program| program.as_os_str() == binary) {
        return;
    }
    // If the signal can't be configured, the process will soon fail in a clearer way.
    let _ = ignore_sigpipe();
    exit(i32::from(cli::run_command_line()));
}

/// A command that starts this program as `temblor`.
pub(super) fn temblor() -> std::io::Result<Command> {
    let program = env::current_exe()?;
    let mut command = Command::new(&program);
    command.env(BINARY_VARIABLE, program);
    Ok(command)
}
