//! How many runs fit into the memory and the tasks (threads and processes) that the host allows.

use std::time::Duration;

use crate::host::limits::Room;

/// A resource's total divided by this is kept free.
const MARGIN_DIVISOR: u64 = 10;
/// A peak is forgotten at a rate that would take this long for all of it.
const DECAY_TIME: Duration = Duration::from_secs(200);
/// How long it may take until a stopped run has freed what it used.
const REACTION_TIME: Duration = Duration::from_millis(300);

/// What is known about the host's resources. One that is absent is unknown or unlimited.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    memory: Option<Resource>,
    tasks: Option<Resource>,
    /// The most runs at once, since more have come too close to a limit.
    ceiling: Option<usize>,
    /// The time of the latest measurement.
    observed_at: Duration,
}

/// Memory in bytes, or tasks.
#[derive(Debug)]
pub(crate) struct Resource {
    /// What is free without any run, and what is free now.
    total: u64,
    free: u64,
    /// How much more would be used after [`REACTION_TIME`], at the latest rate.
    growth: u64,
    /// The estimate for one run.
    need: u64,
    /// What a run is assumed to need until one has ended.
    guess: u64,
    /// What the first run did need. The estimate never falls below that.
    first_need: Option<u64>,
}

impl Limits {
    pub(crate) fn new(memory: Option<Resource>, tasks: Option<Resource>) -> Self {
        Self { memory, tasks, ..Self::default() }
    }

    /// The most runs at once, which is at least one.
    pub(crate) fn fitting(&self) -> usize {
        let each = self.memory.iter().chain(&self.tasks).map(Resource::fitting);
        each.chain(self.ceiling).min().unwrap_or(usize::MAX).max(1)
    }

    /// Records what is free while this many runs are under way.
    pub(super) fn observe(&mut self, now: Duration, room: Room, running: usize) {
        let passed = now - std::mem::replace(&mut self.observed_at, now);
        for (resource, free) in [(&mut self.memory, room.memory), (&mut self.tasks, room.tasks)] {
            if let (Some(resource), Some(free)) = (resource, free) {
                resource.observe(free, running as u64, passed);
            }
        }
    }

    /// Whether so little is free that a run has to stop. If one is stopping already, another only stops once half of
    /// the margin is used up too.
    pub(super) fn is_near(&self, is_stopping: bool) -> bool {
        let divisor = if is_stopping { 2 * MARGIN_DIVISOR } else { MARGIN_DIVISOR };
        let is_near = |resource: &Resource| resource.free.saturating_sub(resource.growth) < resource.total / divisor;
        self.memory.iter().chain(&self.tasks).any(is_near)
    }

    /// Notes that this many runs were too many. From now on, only two thirds of them may run.
    pub(super) fn lower(&mut self, running: usize) {
        let ceiling = running * 2 / 3;
        self.ceiling = Some(self.ceiling.map_or(ceiling, |known| known.min(ceiling)));
    }

    /// Notes that a whole run has been observed, so that its measured need replaces the guess.
    pub(super) fn confirm_need(&mut self) {
        for resource in self.memory.iter_mut().chain(&mut self.tasks) {
            resource.first_need.get_or_insert(resource.need);
        }
    }
}

impl Resource {
    /// A resource of which this much is free, and of which a run needs at least `least`.
    pub(crate) fn new(free: u64, least: u64, guess: u64) -> Self {
        Self { total: free, free, growth: 0, need: least.max(1), guess, first_need: None }
    }

    fn fitting(&self) -> usize {
        let need = if self.first_need.is_some() { self.need } else { self.need.max(self.guess) };
        ((self.total - self.total / MARGIN_DIVISOR) / need) as usize
    }

    fn observe(&mut self, free: u64, running: u64, passed: Duration) {
        self.total = if running == 0 { free } else { self.total.max(free) };
        // This counts temblor's own use too, which errs on the safe side.
        let used = self.total - free;

        // Growth within what the runs are known to need is no danger.
        let is_unplanned = used > running * self.first_need.unwrap_or(0);
        let taken = if is_unplanned { self.free.saturating_sub(free) } else { 0 };
        self.growth = (taken as f64 * REACTION_TIME.div_duration_f64(passed.max(REACTION_TIME / 10))) as u64;
        self.free = free;

        // The estimate is the highest use per run, and slowly falls back to that of the first run.
        if let Some(first_need) = self.first_need {
            let forgotten = (self.need as f64 * passed.div_duration_f64(DECAY_TIME)) as u64;
            self.need = self.need.saturating_sub(forgotten).max(first_need);
        }
        self.need = self.need.max(used.checked_div(running).unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Limits, Resource, Room};

    fn observe(limits: &mut Limits, ms: u64, free: u64, running: usize) {
        limits.observe(Duration::from_millis(ms), Room { memory: Some(free), tasks: None }, running);
    }

    #[test]
    fn the_number_of_runs_begins_with_a_guess_and_follows_the_first_run() {
        for (used, expected) in [(5, 36), (300, 12), (1_500, 2), (3_900, 1)] {
            let mut limits = Limits::new(Some(Resource::new(4_000, 100, 2_000)), None);
            observe(&mut limits, 1_000, 4_000 - used, 1);
            assert_eq!(limits.fitting(), 1);

            limits.confirm_need();
            // Runs that have only just begun have not taken their share yet.
            observe(&mut limits, 900_000, 3_999, 2);
            assert_eq!(limits.fitting(), expected, "{used}");
        }
    }

    #[test]
    fn a_later_peak_is_forgotten_but_a_limit_that_was_reached_is_not() {
        let mut limits = Limits::new(Some(Resource::new(4_000, 100, 100)), None);
        limits.confirm_need();
        observe(&mut limits, 1_000, 2_200, 2);
        assert_eq!(limits.fitting(), 4);
        observe(&mut limits, 300_000, 3_900, 2);
        assert_eq!(limits.fitting(), 36);

        limits.lower(6);
        observe(&mut limits, 900_000, 4_000, 0);
        assert_eq!(limits.fitting(), 4);
    }

    #[test]
    fn a_limit_is_near_within_its_margin_or_if_unplanned_growth_would_get_there() {
        let is_near = |steps: &[(u64, u64)]| {
            let mut limits = Limits::new(Some(Resource::new(1_000, 400, 400)), None);
            limits.confirm_need();
            for (ms, free) in steps {
                observe(&mut limits, *ms, *free, 2);
            }
            limits.is_near(false)
        };
        assert!(!is_near(&[(1_000, 100), (2_000, 100)]));
        assert!(is_near(&[(1_000, 99), (2_000, 99)]));
        assert!(!is_near(&[(1_000, 300), (1_030, 200)]));
        assert!(is_near(&[(1_000, 210), (1_030, 190)]));
    }
}
