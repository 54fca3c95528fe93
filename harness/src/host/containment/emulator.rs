//! Detects user-mode emulation, which runs a container image that was built for another processor.

use std::fs::read_link;

/// Whether an emulator runs this process. QEMU fakes the first of these links, and the second one shows QEMU itself.
pub(super) fn is_emulated() -> bool {
    match (read_link("/proc/self/exe"), read_link("/proc/thread-self/exe")) {
        (Ok(claimed), Ok(actual)) => claimed != actual,
        _ => false,
    }
}
