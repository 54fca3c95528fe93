//! Containment: whatever happens to the controller, none of its processes survives it.
//!
//! A node can start further processes, and these can leave its process group and its session (like a daemon's double
//! fork), so killing the nodes is not enough. The controller can end in many ways: success, error, panic, Ctrl-C,
//! SIGKILL. So it does not run in the process that the user started, but two levels below it:
//!
//! ```text
//! outer        the process that the user started; passes signals on, gives the exit code
//!   reaper     waits for the controller and for the outer's end, then ends everything
//!     controller
//!       nodes, and what they start
//! ```
//!
//! The reaper is a separate process, because process 1 of a namespace must reap all orphans and ignores a SIGTERM
//! without a handler. So the controller can end at any time, and only has to wait for its own children.
//!
//! There are two kinds of reaper. In a PID namespace it is process 1: when it ends for any reason, the kernel kills
//! every process in the namespace (pid_namespaces(7)). If the system refuses namespaces, it is a guardian: a child
//! subreaper (prctl(2)). Every orphan below it becomes its child, and it kills its children until none is left. Both
//! kinds guarantee:
//!
//! | what happens | namespace | guardian |
//! | --- | --- | --- |
//! | the controller ends: success, error, panic, signal, SIGKILL | nothing is left when the outer returns | the same |
//! | SIGKILL of the outer | the kernel kills the reaper, thereby all | the reaper sees its lifeline close, and sweeps |
//! | SIGKILL of the reaper | the kernel kills all | the controller dies with it, the outer adopts the rest and sweeps |
//! | SIGKILL of outer and reaper at once | the kernel kills all | only nodes tied by [`end_with_parent`] die |
//! | a process that forks and exits faster than it can be killed | killed | a race that the sweep may lose |
//! | a process of another user (setuid) | killed | named on stderr and left |
//!
//! Neither can reach processes that another program starts for a node, such as a container started by its daemon.
//!
//! A node is a [`Family`]: pauses and kills reach all its descendants, wherever they went. If the kernel allows it, a
//! family can only send signals to itself. Otherwise something might stop the controller; then the reaper continues it.
//!
//! Reaper and controller have their own session. So signals to the user's process group (Ctrl-C, a hang-up, timeout(1))
//! only reach the outer, which forwards them once. Ctrl-Z stops the outer, but the run continues: the nodes would not
//! stop with it, and a stopped controller could judge nothing.

mod emulator;
mod error;
mod family;
mod guardian;
mod lifeline;
mod mode;
mod namespace;
mod orphans;
mod outer;
mod pids;
mod probe;
mod process;
mod reaper;
mod remedy;
mod signals;
mod stopped;

use std::fs;

pub use family::{Family, Halt};
pub use mode::ContainmentMode;
pub(crate) use namespace::has_own_mounts;
pub use pids::outer_pid;
pub(crate) use pids::{ProcEntry, outer_proc};
pub use probe::{Probe, probe};
pub use process::end_with_parent;
pub(crate) use process::{ANY, Wait, begin_session, end_as, fork, ignore_sigpipe, is_ignored, open_pid, pass_on, reap};
pub(crate) use process::{begin_in_network, status_text, waiting};
#[cfg_attr(not(target_arch = "x86_64"), allow(unused_imports, reason = "only clocks read a limit"))]
pub(crate) use process::{set_soft_limit, soft_limit};
pub(crate) use remedy::remedy;
pub(crate) use remedy::restriction;
pub(crate) use stopped::StoppedProcesses;

use emulator::is_emulated;
use error::Unavailable;
use outer::ReaperKind;

use crate::host::terminal::{flush, note};

/// The exit code if temblor itself failed, for example by a panic of the controller.
const FAILED: u8 = 5;

/// The function to run, called at most once, in the controller's process or, without containment, in this one.
type Controller<'a> = &'a mut dyn FnMut() -> u8;

/// Runs `controller` so that none of its processes can outlive it. Returns its exit code: 128 + n if signal n ended it,
/// 5 if it panicked or could not be contained.
///
/// With [`ContainmentMode::Auto`] the controller always runs, if necessary without containment and with a warning on
/// stderr. Everything that `controller` owns is dropped in its own process; only the exit code comes back.
///
/// # Panics
/// If other threads exist: they would not exist in the controller, but what they hold locked would stay locked there.
pub fn contain(mode: ContainmentMode, controller: impl FnOnce() -> u8) -> u8 {
    assert_single_threaded();
    if is_emulated() {
        note(
            "warning: temblor is running in a CPU emulator, where real systems can't start.\n\
             Use the binary or image for this host's architecture.",
        );
    }

    // Otherwise each process would print the buffered output.
    flush();
    let mut once = Some(controller);
    let mut run = || process::catch_panic(once.take().expect("the controller runs once"));
    match mode {
        ContainmentMode::Auto => run_in_best_containment(&mut run),
        ContainmentMode::Namespace => {
            outer::run(ReaperKind::namespace(), &mut run).unwrap_or_else(|reason| failed(&reason))
        }
        ContainmentMode::Guardian => {
            outer::run(ReaperKind::Guardian, &mut run).unwrap_or_else(|reason| failed(&reason))
        }
        ContainmentMode::None => match process::reset_sigchld() {
            Ok(()) => run(),
            Err(error) => failed(&Unavailable::because("failed to reset SIGCHLD", error)),
        },
    }
}

/// Runs the controller in the first containment that works.
fn run_in_best_containment(controller: Controller<'_>) -> u8 {
    let no_namespace = match outer::run(ReaperKind::namespace(), controller) {
        Ok(code) => return code,
        Err(reason) => reason,
    };
    let no_guardian = match outer::run(ReaperKind::Guardian, controller) {
        Ok(code) => return code,
        Err(reason) => reason,
    };
    note(&format!(
        "warning: some processes may outlive the run, because neither containment method works here: {no_namespace}; \
         {no_guardian}"
    ));
    controller()
}

fn failed(reason: &Unavailable) -> u8 {
    note(&format!("error: failed to contain the run: {reason}"));
    FAILED
}

fn assert_single_threaded() {
    // An emulator has threads of its own, and starts them again after a fork.
    if is_emulated() {
        return;
    }
    // Without /proc this can't be checked, so the caller must be right.
    if let Ok(threads) = fs::read_dir("/proc/self/task") {
        assert_eq!(threads.count(), 1, "containment begins before the first thread");
    }
}
