//! Interrupts: Ctrl-C, SIGTERM and SIGHUP.
//!
//! The first one ends the main phase: all faults end, and temblor judges the history so far. The second one ends the
//! run immediately. Nobody is there to repeat a SIGTERM or a SIGHUP, so after a few seconds each counts twice.
//!
//! A separate thread listens, because a simulated run never waits, so a task on its thread would get no turn.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::host::stop_signals;

/// How long a run may still heal after SIGTERM or SIGHUP. Docker kills after 10 s, and the history has to be judged
/// before.
const GRACE: Duration = Duration::from_secs(4);

/// Counts the signals that ask temblor to stop.
#[derive(Clone, Debug)]
pub struct Interrupts {
    state: watch::Receiver<InterruptState>,
    /// Whether the first signal already ends a run immediately.
    pub is_urgent: bool,
}

/// The signals so far.
#[derive(Clone, Copy, Debug, Default)]
struct InterruptState {
    count: u32,
    /// The name of the latest signal.
    last: &'static str,
}

/// Ends one run at once, in place of a signal.
pub(crate) struct Stopper(watch::Sender<InterruptState>);

impl Stopper {
    pub(crate) fn stop(&self) {
        self.0.send_replace(InterruptState { count: 1, last: "temblor" });
    }
}

impl Default for Interrupts {
    fn default() -> Self {
        Self { state: watch::channel(InterruptState::default()).1, is_urgent: false }
    }
}

impl Interrupts {
    /// Never interrupted; the caller decides when to stop.
    pub(crate) fn none() -> Self {
        Self::default()
    }

    /// Interrupts that ignore signals, and only come from the returned [`Stopper`].
    pub(crate) fn stoppable() -> (Self, Stopper) {
        let (sender, state) = watch::channel(InterruptState::default());
        (Self { state, is_urgent: true }, Stopper(sender))
    }

    /// Counts from the first call in this process on: a signal that ends one run also ends later ones.
    ///
    /// # Errors
    /// The system does not let this process handle signals.
    pub fn listen() -> io::Result<Self> {
        static STATE: OnceLock<watch::Receiver<InterruptState>> = OnceLock::new();
        let state = match STATE.get() {
            Some(state) => state.clone(),
            None => {
                let state = spawn_listener()?;
                STATE.get_or_init(|| state).clone()
            }
        };
        Ok(Self { state, is_urgent: false })
    }

    /// Like [`Self::listen`], but the first signal ends a run at once. For runs whose result nobody needs then.
    ///
    /// # Errors
    /// As for `listen`.
    pub(crate) fn listen_urgently() -> io::Result<Self> {
        Ok(Self { is_urgent: true, ..Self::listen()? })
    }

    /// The number of signals so far.
    pub fn count(&self) -> u32 {
        self.state.borrow().count
    }

    /// The name of the latest signal.
    pub fn name(&self) -> String {
        self.state.borrow().last.to_owned()
    }

    /// Waits until more than `known` signals have arrived.
    pub async fn beyond(&self, known: u32) {
        if self.state.clone().wait_for(|state| state.count > known).await.is_err() {
            // There is no sender any more.
            std::future::pending().await
        }
    }
}

/// Starts the listening thread, which lives as long as the process.
fn spawn_listener() -> io::Result<watch::Receiver<InterruptState>> {
    // Raise the open file limit if it is so low that the runtime would panic.
    super::descriptors::provide_least().map_err(io::Error::other)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;

    // Signals are caught from here on, even before the thread runs.
    let streams = {
        let _inside = runtime.enter();
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?]
    };

    let (count, state) = watch::channel(InterruptState::default());
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || listen(&runtime, streams, &count))?;
    Ok(state)
}

/// Counts signals forever.
fn listen(
    runtime: &Runtime,
    [mut interrupt, mut terminate, mut hangup]: [Signal; 3],
    count: &watch::Sender<InterruptState>,
) {
    runtime.block_on(async {
        // The signal that counts a second time once `GRACE` has passed.
        let mut repeated = None;
        loop {
            let (last, is_repeated) = tokio::select! {
                Some(()) = interrupt.recv() => ("SIGINT", false),
                Some(()) = terminate.recv() => ("SIGTERM", true),
                Some(()) = hangup.recv() => ("SIGHUP", true),
                () = tokio::time::sleep(GRACE), if repeated.is_some() => (repeated.unwrap_or_default(), false),
                else => return,
            };
            repeated = is_repeated.then_some(last);
            // Also count the signal in a global, for code that waits without a tokio runtime.
            stop_signals::record();
            count.send_modify(|state| *state = InterruptState { count: state.count + 1, last });
        }
    });
}
