//! A machine's own wall clock, which faults change while its programs run.
//!
//! ```text
//! controller       writes the faults into the clock's file, and reads from it how often each was seen    (wall.rs)
//! outer process    maps that file into each new program, and points the vDSO's functions at its code     (tracer.rs)
//! program          runs that code, which adds the faults to the true time                                (code.s)
//! ```
//!
//! **Why not `LD_PRELOAD` or a time namespace?** The first misses static programs and Go. The second moves only the
//! monotonic clock, and only before the first process starts. Nearly every program reads the time through the vDSO, see
//! vdso(7).
//!
//! **Why is no program traced for long?** A tracer sees every signal first, so a paused machine would not stop. seccomp
//! reports the few calls that matter, and the outer process attaches for just that call.

mod host_check;
mod layout;
#[cfg(not(target_arch = "x86_64"))]
mod unsupported;
mod wall;
#[cfg(target_arch = "x86_64")]
mod x86_64;

use std::process::Command;

use nix::sys::resource::Resource;

pub(crate) use host_check::{TRIAL_COMMAND, examine};
#[cfg(not(target_arch = "x86_64"))]
pub(crate) use unsupported::{Tracer, code};
pub(crate) use wall::{Skew, WallClock};
#[cfg(target_arch = "x86_64")]
pub(crate) use x86_64::{Tracer, code};

use crate::host::containment::set_soft_limit;

/// The variable with the descriptor of the clock's file, for a machine that has its own clock.
pub(crate) const CLOCK_VARIABLE: &str = "TEMBLOR_CLOCK";
/// Marks the processes that keep the true clock. Descendants inherit a limit, and Linux ignores this one.
const TRUE_CLOCK: (Resource, u64) = (Resource::RLIMIT_LOCKS, 1_000_003);

/// Whether this machine has its own clock.
pub(crate) fn has_own_clock() -> bool {
    std::env::var_os(CLOCK_VARIABLE).is_some()
}

/// Exempts a program of this machine, and its descendants, from clock faults.
pub(crate) fn keep_true_clock(command: &mut Command) -> &mut Command {
    if has_own_clock() {
        set_soft_limit(command, TRUE_CLOCK.0, TRUE_CLOCK.1);
    }
    command
}
