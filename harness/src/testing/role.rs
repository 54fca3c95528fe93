//! A test program in the role of `temblor`, so that a `#[test]` can have nodes that are machines.
//!
//! Machines begin in a process with one thread, and a test has several. The `temblor` that is installed may be absent, or another
//! version. So the test program starts itself again with a command line of `temblor`, and this module takes over before `main` does.

// There is no safe way to run a function before `main`, and nothing else is unsafe here.
#![allow(unsafe_code)]

use std::env;
use std::process::{Command, exit};

use crate::cli;
use crate::host::containment::heed_broken_pipes;

/// The environment variable that has the path of the program that plays `temblor`.
const PLAYER: &str = "TEMBLOR_PLAYED_BY";

// SAFETY: the section holds pointers to functions of this type, which the C library calls before `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEGIN: extern "C" fn() = play;

/// Is `temblor` from here on, if this process was started for that. All that it starts inherits the variable; only what is the same program
/// heeds it.
extern "C" fn play() {
    let Some(player) = env::var_os(PLAYER) else { return };
    if !env::current_exe().is_ok_and(|program| program.as_os_str() == player) {
        return;
    }
    // A process that can't ignore a signal has other troubles soon.
    let _ = heed_broken_pipes();
    exit(i32::from(cli::play()));
}

/// A command that starts this program as `temblor`.
pub fn temblor() -> std::io::Result<Command> {
    let program = env::current_exe()?;
    let mut command = Command::new(&program);
    command.env(PLAYER, program);
    Ok(command)
}
