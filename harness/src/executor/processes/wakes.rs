//! Wakes: detects that something stopped the harness with SIGSTOP, and its reaper continued it.

use std::io;

use nix::sys::signal::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::events::ControllerEvent;

/// The text for the history.
pub const HALTED: &str = "something suspended the harness with SIGSTOP, perhaps a node; it continued at once";

/// Begins to listen, on the current `LocalSet`.
///
/// # Errors
/// The system does not allow it.
pub fn listen(events: mpsc::Sender<ControllerEvent>) -> io::Result<()> {
    let mut wakes = signal(SignalKind::from_raw(Signal::SIGCONT as i32))?;
    tokio::task::spawn_local(async move {
        while wakes.recv().await.is_some() && events.send(ControllerEvent::Woken).await.is_ok() {}
    });
    Ok(())
}
