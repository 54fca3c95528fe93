//! The time for shrinking on real processes: whether a run still fits, and how much is kept to confirm the result.

use std::time::{Duration, Instant};

use temblor_workloads::plan::Plan;

/// The time to stop and judge the last runs, and to explain the result.
const CLOSING: Duration = Duration::from_secs(3);

/// How long a failing run of a plan takes. Those that hold are often quicker, because they need no whole drain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    /// The wait before each scene.
    per_scene: Duration,
    /// The start, the drain and the judgement.
    fixed: Duration,
}

impl Estimate {
    /// From a run of this plan.
    pub(super) fn new(plan: &Plan, took: Duration, per_scene: Duration) -> Self {
        let planned = Self { per_scene, fixed: Duration::ZERO }.of(plan);
        Self { per_scene, fixed: took.saturating_sub(planned) }
    }

    pub(super) fn of(&self, plan: &Plan) -> Duration {
        self.fixed + Duration::from_micros(plan.length_us) + self.per_scene.saturating_mul(plan.scenes.len() as u32)
    }
}

/// The time of a whole command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    begun: Instant,
    whole: Duration,
}

impl Budget {
    /// So much time from `begun` on.
    pub(crate) fn new(begun: Instant, whole: Duration) -> Self {
        Self { begun, whole }
    }

    /// The time so far.
    pub(crate) fn used(&self) -> Duration {
        self.begun.elapsed()
    }

    /// The rest.
    pub(crate) fn left(&self) -> Duration {
        self.whole.saturating_sub(self.used())
    }

    /// The time that runs may still take, if as much as possible of `kept` is to remain.
    pub(super) fn for_runs(&self, kept: Duration) -> Duration {
        self.left().saturating_sub(self.reserved(kept))
    }

    fn reserved(&self, kept: Duration) -> Duration {
        CLOSING.min(self.whole / 8) + kept.min(self.whole / 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_plan_saves_only_its_own_time() {
        let of = |seconds: u64| Plan { length_us: seconds * 1_000_000, ..Plan::default() };
        let estimate = Estimate::new(&of(40), Duration::from_secs(62), Duration::ZERO);
        assert_eq!(estimate.of(&of(10)), Duration::from_secs(32));
    }

    #[test]
    fn the_confirming_runs_get_at_most_a_third() {
        let reserved =
            |kept| Budget::new(Instant::now(), Duration::from_secs(300)).reserved(Duration::from_secs(kept)).as_secs();
        assert_eq!([0, 60, 500].map(reserved), [3, 63, 103]);
    }
}
