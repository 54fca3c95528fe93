//! How many runs a host is given at once, before the scheduler adapts that.

use crate::store::record::facts::RunFacts;

/// The most simultaneous runs in virtual time, where they compute.
pub(crate) fn in_virtual_time() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The most simultaneous runs on real processes, where they mostly wait.
pub(crate) fn on_processes() -> usize {
    2 * in_virtual_time()
}

/// The most simultaneous runs before anything is known about a system. One cluster may well need two processors to
/// start.
pub(crate) fn at_first() -> usize {
    in_virtual_time().div_ceil(2)
}

/// Whether the controller was late by a tenth of the bound, so that liveness can't be judged.
pub(crate) fn was_late(facts: &RunFacts, bound_ms: u64) -> bool {
    facts.drain_worst_lateness_us.unwrap_or(0) / 1_000 * 10 >= bound_ms
}
