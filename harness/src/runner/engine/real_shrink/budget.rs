//! The time for shrinking on real processes: whether a run still fits, and how much is kept to confirm the result.

use std::time::{Duration, Instant};

use temblor_workloads::plan::Plan;

/// The time to stop and judge the last runs, and to explain the result.
const CLOSING: Duration = Duration::from_secs(3);

/// How long a failing run of a plan takes. Those that pass are often quicker, because they need no whole drain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    /// The wait before each scene.
    per_scene: Duration,
    /// The start, the drain and the judgement.
    fixed: Duration,
}

impl Estimate {
    /// Estimates from a run of this plan that `took` this long.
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
    total: Duration,
}

impl Budget {
    /// A budget of `total`, counted from `begun`.
    pub(crate) fn new(begun: Instant, total: Duration) -> Self {
        Self { begun, total }
    }

    /// The time so far.
    pub(crate) fn used(&self) -> Duration {
        self.begun.elapsed()
    }

    /// The time that is left.
    pub(crate) fn left(&self) -> Duration {
        self.total.saturating_sub(self.used())
    }

    /// The time that runs may still take, if `for_later` is reserved for later work. That gets a third of the total at
    /// most.
    pub(super) fn for_runs(&self, for_later: Duration) -> Duration {
        self.left().saturating_sub(self.reserved(for_later))
    }

    fn reserved(&self, for_later: Duration) -> Duration {
        CLOSING.min(self.total / 8) + for_later.min(self.total / 3)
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
        let reserved = |for_later| {
            Budget::new(Instant::now(), Duration::from_secs(300)).reserved(Duration::from_secs(for_later)).as_secs()
        };
        assert_eq!([0, 60, 500].map(reserved), [3, 63, 103]);
    }
}
