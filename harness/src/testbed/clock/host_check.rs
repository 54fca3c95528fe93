//! Tests whether machines can have their own clocks here, by making one jump.

use std::io;
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use super::{Skew, WallClock};
use crate::testbed::machines::Refusal;

/// What a machine with its own clock runs if no file describes it.
pub(crate) const TRIAL_COMMAND: [&str; 2] = ["date", "+%s"];
/// The jump of the trial: a year.
const TRIAL_JUMP_S: u64 = 365 * 86_400;
const YAMA: &str = "/proc/sys/kernel/yama/ptrace_scope";

/// Runs a machine whose clock is wrong, once for this process. This program must be temblor.
///
/// # Errors
/// A sentence with the cause, and the remedy if there is one.
pub(crate) fn examine() -> Result<(), String> {
    static RESULT: OnceLock<Result<(), String>> = OnceLock::new();
    let refusal = |why| format!("machines can't have their own clocks here: {why}{}", remedy());
    RESULT.get_or_init(|| attempt().map_err(refusal)).clone()
}

fn attempt() -> Result<(), String> {
    let before = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let output = run_machine().map_err(|error| error.to_string())?;
    let printed_s = String::from_utf8_lossy(&output.stdout).trim().parse::<u64>();
    if printed_s.is_ok_and(|printed_s| printed_s >= before + TRIAL_JUMP_S / 2) {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(match stderr.strip_prefix("warning: ") {
        Some(warning) => warning.to_owned(),
        None if stderr.is_empty() => format!("`date` did not see a clock jump ({})", output.status),
        None => Refusal::from_output(&stderr).remedied().to_string(),
    })
}

fn run_machine() -> io::Result<Output> {
    let mut clock = WallClock::new()?;
    clock.begin(0, Skew { offset_us: (TRIAL_JUMP_S * 1_000_000).cast_signed(), ..Skew::default() })?;
    let mut command = Command::new(std::env::current_exe()?);
    clock.give_to(command.arg("machine").stdin(Stdio::null()))?;
    command.output()
}

fn remedy() -> &'static str {
    match std::fs::read_to_string(YAMA) {
        Ok(scope) if scope.trim() == "3" => "; set kernel.yama.ptrace_scope to 2 or less in /etc/sysctl.d, and reboot",
        _ => "",
    }
}
