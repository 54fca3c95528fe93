//! Counts the signals that have asked temblor to stop. Signal listeners record them here, for code that waits without
//! an async runtime.

use std::sync::atomic::{AtomicU32, Ordering};

static COUNT: AtomicU32 = AtomicU32::new(0);

/// Records a signal.
pub(crate) fn record() {
    COUNT.fetch_add(1, Ordering::Relaxed);
}

/// The number of signals so far.
pub(crate) fn count() -> u32 {
    COUNT.load(Ordering::Relaxed)
}
