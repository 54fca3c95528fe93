//! How many runs fit into the memory of the host or the container.

use crate::campaign::settings::definition::Definition;
use crate::config::options::Executor;
use crate::host::info::available_memory;
use crate::runner::host_limits::repeated_runs;

/// The bytes that a run is taken to need at least, and that a real system's cluster is taken to need until one run has ended.
const RUN_MIN: u64 = 100_000_000;
const FIRST_GUESS: u64 = 500_000_000;
/// At each measurement, the estimate for a run falls by this part. So a peak is remembered for a few minutes.
const DECAY_PART: u64 = 200;

/// Estimates the memory of one run, and from that the number of runs.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    /// The bytes that were available without any run.
    initial: u64,
    first_guess: u64,
    per_run: u64,
    /// The most runs at once, since more have run out of memory.
    proven_limit: usize,
    repeated_runs: u64,
}

/// The state of a pool and its host at one moment.
#[derive(Clone, Copy, Debug)]
struct Sample {
    available: u64,
    running: usize,
    has_finished_a_run: bool,
    repeated_runs: u64,
}

impl MemoryLimit {
    /// The limit for a campaign; `None` if it starts no processes, or the memory is unknown.
    pub fn of(definition: &Definition) -> Option<Self> {
        if definition.cells.iter().all(|cell| cell.executor != Executor::Processes) {
            return None;
        }
        // A user who sets `jobs` knows more than a guess.
        let is_unknown = definition.jobs.is_none() && definition.cells.iter().any(|cell| cell.system.real().is_some());
        Some(Self::new(available_memory()?, if is_unknown { FIRST_GUESS } else { RUN_MIN }, repeated_runs()))
    }

    fn new(initial: u64, first_guess: u64, repeated_runs: u64) -> Self {
        Self { initial, first_guess, per_run: RUN_MIN, proven_limit: usize::MAX, repeated_runs }
    }

    /// The number of runs that fit before any has begun.
    pub fn at_first(&self) -> usize {
        fitting(0, self.initial, self.first_guess)
    }

    /// The number of runs that fit now. Call it about once a second.
    pub(super) fn measure(&mut self, running: usize, has_finished_a_run: bool) -> usize {
        let available = available_memory().unwrap_or(self.initial);
        self.limit(Sample { available, running, has_finished_a_run, repeated_runs: repeated_runs() })
    }

    fn limit(&mut self, sample: Sample) -> usize {
        if sample.repeated_runs > self.repeated_runs {
            self.repeated_runs = sample.repeated_runs;
            self.proven_limit = self.proven_limit.min(sample.running * 2 / 3).max(1);
        }

        // This counts temblor's own memory too, which errs on the safe side.
        let used_per_run = self.initial.saturating_sub(sample.available).checked_div(sample.running as u64);
        let remembered = self.per_run - self.per_run / DECAY_PART;
        self.per_run = remembered.max(used_per_run.unwrap_or(0)).max(RUN_MIN);

        let limit = if sample.has_finished_a_run {
            fitting(sample.running, sample.available, self.per_run)
        } else {
            // Nodes that are still starting have yet to take their memory.
            fitting(0, self.initial, self.per_run.max(self.first_guess))
        };
        limit.min(self.proven_limit)
    }
}

/// The runs that fit with the room for one more to spare, but at least one.
fn fitting(running: usize, available: u64, per_run: u64) -> usize {
    running.saturating_add((available / per_run) as usize).saturating_sub(1).max(1)
}

#[cfg(test)]
mod tests {
    use super::{FIRST_GUESS, MemoryLimit, Sample};

    const MB: u64 = 1_000_000;

    fn sample(available_mb: u64, running: usize) -> Sample {
        Sample { available: available_mb * MB, running, has_finished_a_run: true, repeated_runs: 0 }
    }

    #[test]
    fn the_limit_begins_with_a_guess_and_follows_what_runs_use() {
        for (used_mb, expected) in [(50, 39), (300, 12), (1_500, 1)] {
            let mut limit = MemoryLimit::new(4_000 * MB, FIRST_GUESS, 0);
            assert_eq!(limit.at_first(), 7);
            assert_eq!(limit.limit(Sample { has_finished_a_run: false, ..sample(3_990, 2) }), 7);
            assert_eq!(limit.limit(sample(4_000 - used_mb, 1)), expected, "{used_mb} MB");
        }
        assert_eq!(MemoryLimit::new(MB, FIRST_GUESS, 0).at_first(), 1);
    }

    #[test]
    fn after_a_kill_there_are_fewer_runs_for_good() {
        let mut limit = MemoryLimit::new(4_000 * MB, FIRST_GUESS, 0);
        assert_eq!(limit.limit(Sample { repeated_runs: 1, ..sample(3_900, 6) }), 4);
        assert_eq!(limit.limit(Sample { repeated_runs: 1, ..sample(4_000, 1) }), 4);
    }
}
