//! Interrupts: Ctrl-C, SIGTERM and SIGHUP.
//!
//! The first one ends the main phase: all faults end, and temblor judges the history so far. The second one ends the run
//! immediately. Nobody is there to repeat a SIGTERM or a SIGHUP, so after a few seconds each counts twice.
//!
//! A separate thread listens, because a run in virtual time never waits.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::host::stop_signals;

/// How long a run may still heal after SIGTERM or SIGHUP. Docker kills after 10 s, and the history has to be judged before.
const GRACE: Duration = Duration::from_secs(4);

/// Counts the signals that ask temblor to stop.
#[derive(Clone, Debug)]
pub struct Interrupts {
    heard: watch::Receiver<InterruptState>,
    /// Whether the first one already ends a run immediately.
    pub is_urgent: bool,
}

/// The signals so far.
#[derive(Clone, Copy, Debug, Default)]
struct InterruptState {
    count: u32,
    /// The name of the last one.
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
        Self { heard: watch::channel(InterruptState::default()).1, is_urgent: false }
    }
}

impl Interrupts {
    /// Never interrupted; the caller decides when to stop.
    pub fn none() -> Self {
        Self::default()
    }

    /// Interrupted by the stopper alone.
    pub(crate) fn stoppable() -> (Self, Stopper) {
        let (sender, heard) = watch::channel(InterruptState::default());
        (Self { heard, is_urgent: true }, Stopper(sender))
    }

    /// Counts from the first call in this process on: a signal that ends one run also ends later ones.
    ///
    /// # Errors
    /// The system does not let this process handle signals.
    pub fn listen() -> io::Result<Self> {
        static HEARD: OnceLock<watch::Receiver<InterruptState>> = OnceLock::new();
        let heard = match HEARD.get() {
            Some(heard) => heard.clone(),
            None => {
                let heard = spawn_listener()?;
                HEARD.get_or_init(|| heard).clone()
            }
        };
        Ok(Self { heard, is_urgent: false })
    }

    /// The same for runs whose result nobody needs after an interrupt.
    ///
    /// # Errors
    /// As for `listen`.
    pub fn listen_urgently() -> io::Result<Self> {
        Ok(Self { is_urgent: true, ..Self::listen()? })
    }

    /// The number so far.
    pub fn count(&self) -> u32 {
        self.heard.borrow().count
    }

    /// The name of the last one.
    pub fn name(&self) -> String {
        self.heard.borrow().last.to_owned()
    }

    /// Waits until there are more than `known`.
    pub async fn beyond(&self, known: u32) {
        if self.heard.clone().wait_for(|heard| heard.count > known).await.is_err() {
            // There is no sender any more.
            std::future::pending().await
        }
    }
}

/// Starts the listening thread, which lives as long as the process.
fn spawn_listener() -> io::Result<watch::Receiver<InterruptState>> {
    super::descriptors::provide_least().map_err(io::Error::other)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    // Signals are caught from here on, even before the thread runs.
    let streams = {
        let _inside = runtime.enter();
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?]
    };
    let (count, heard) = watch::channel(InterruptState::default());
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || listen(&runtime, streams, &count))?;
    Ok(heard)
}

fn listen(
    runtime: &Runtime,
    [mut interrupt, mut terminate, mut hangup]: [Signal; 3],
    count: &watch::Sender<InterruptState>,
) {
    runtime.block_on(async {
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
            stop_signals::record();
            count.send_modify(|heard| *heard = InterruptState { count: heard.count + 1, last });
        }
    });
}
