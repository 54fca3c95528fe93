//! Detects that temblor itself was suspended, so that the history can record it.
//!
//! SIGSTOP can't be caught. But temblor's parent process answers it with SIGCONT at once, and SIGCONT can.

use std::io;

use nix::sys::signal::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::events::ControllerEvent;

/// The text for the history.
pub(crate) const SUSPENDED: &str = "something suspended the harness with SIGSTOP, perhaps a node; it continued at once";

/// Sends an event for each SIGCONT from now on. Call this within a `LocalSet`.
///
/// # Errors
/// The signal handler can't be installed.
pub(super) fn listen(events: mpsc::Sender<ControllerEvent>) -> io::Result<()> {
    let mut wakes = signal(SignalKind::from_raw(Signal::SIGCONT as i32))?;
    tokio::task::spawn_local(async move {
        while wakes.recv().await.is_some() && events.send(ControllerEvent::Resumed).await.is_ok() {}
    });
    Ok(())
}
