//! Clocks: whether a machine's wall clock can be set wrong.

use super::Diagnosis;
use crate::testbed::clock::examine;

/// Checks whether a machine can have its own wall clock.
pub(crate) fn clocks() -> Diagnosis {
    match examine() {
        Ok(()) => Diagnosis::ok("clocks", "each machine can have its own wall clock"),
        Err(refusal) => Diagnosis::limited("clocks", format!("{refusal}; all other faults work")),
    }
}
