//! The pace: the number of simultaneous runs.
//!
//! A controller that is late can't judge liveness. So each time it is late, there is one run less at a time; after
//! several runs on time, there is one more again. A search also adds runs while processors are idle.
//!
//! A pace that begins below the usual number also adds a run for each one that ends on time, until the first late one.

/// The number of consecutive runs on time after which one more is allowed.
const ON_TIME_TO_GROW: u32 = 6;
/// While fewer of the processors are busy, in percent, a search adds a run.
pub(crate) const IDLE_PERCENT: u64 = 85;
/// While more of the processors are busy, in percent, a search takes a run away.
pub(crate) const FULL_PERCENT: u64 = 94;
/// For this many load measurements after a late run, no run is added. Nor is another one taken away, because concurrent
/// runs are late together.
const COOLDOWN: u32 = 20;

/// The number of simultaneous runs that the host can handle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The number that is only exceeded while processors are idle.
    usual: usize,
    /// The number that is never exceeded.
    max: usize,
    /// The current number, before `limit` applies.
    now: usize,
    /// The smallest and largest number so far.
    lowest: usize,
    highest: usize,
    /// The most runs that fit into the host's limits.
    limit: usize,
    /// For how many more load measurements a late run forbids more runs.
    cooldown: u32,
    /// How many runs in a row have ended on time.
    on_time: u32,
    /// Whether the pace began below the usual number, and is still on its way up.
    is_starting: bool,
}

impl Pace {
    /// A pace that begins at its maximum.
    pub(crate) fn new(max: usize) -> Self {
        Self::growing(max, max, max)
    }

    /// A pace that begins at `first`, and may grow.
    pub(crate) fn growing(first: usize, usual: usize, max: usize) -> Self {
        Self {
            usual,
            max,
            now: first,
            lowest: first,
            highest: first,
            limit: usize::MAX,
            cooldown: 0,
            on_time: 0,
            is_starting: first < usual,
        }
    }

    /// Limits a new pace from its beginning.
    pub(super) fn within(self, limit: usize) -> Self {
        let first = self.now.min(limit);
        Self { limit, lowest: first, highest: first, ..self }
    }

    /// Whether the pace is still on its way up to the usual number.
    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting
    }

    /// The current number.
    pub(crate) fn now(&self) -> usize {
        self.now.min(self.limit)
    }

    /// The smallest and largest number so far.
    pub(crate) fn range(&self) -> (usize, usize) {
        (self.lowest, self.highest)
    }

    /// Goes back to one run at a time, because several at once did not even start.
    pub(super) fn restart(&mut self) {
        *self = Self { now: 1, lowest: 1, cooldown: COOLDOWN, on_time: 0, is_starting: false, ..*self };
    }

    /// Keeps the number of runs at or below this one, until the next call.
    pub(super) fn limit(&mut self, limit: usize) {
        self.limit = limit;
        self.set(self.now);
    }

    /// Adapts the pace to the share of the processors that was busy lately, in percent. Call it about once a second.
    pub(super) fn adapt(&mut self, busy: u64) {
        self.cooldown = self.cooldown.saturating_sub(1);
        if busy < IDLE_PERCENT && self.cooldown == 0 && self.now < self.max.min(self.limit) {
            self.set(self.now + 1);
        } else if busy > FULL_PERCENT && self.now > self.usual {
            self.set(self.now - 1);
        }
    }

    /// Adapts the pace to the number of runs that are under way. Above the usual number, the pace continues from there,
    /// and not from a number that was allowed but never reached.
    pub(super) fn follow(&mut self, running: usize) {
        if self.now >= self.usual && self.cooldown == 0 {
            self.now = running.clamp(self.usual, self.max);
        }
    }

    /// Records the end of a run, and whether the controller was late.
    pub(crate) fn record_run(&mut self, late: bool) {
        self.is_starting &= !late && self.now < self.usual;
        if late && (1..COOLDOWN).contains(&self.cooldown) {
            // This run was late together with an earlier one, for which the pace has already fallen.
            self.on_time = 0;
        } else if late {
            self.set((self.now() - 1).max(1));
            self.cooldown = COOLDOWN;
            self.on_time = 0;
        } else if self.on_time + 1 >= ON_TIME_TO_GROW || self.is_starting {
            self.set(self.now + usize::from(self.now < self.usual.min(self.limit)));
            self.on_time = 0;
        } else {
            self.on_time += 1;
        }
    }

    fn set(&mut self, now: usize) {
        self.now = now;
        self.lowest = self.lowest.min(self.now());
        self.highest = self.highest.max(self.now());
    }
}

#[cfg(test)]
mod tests {
    use super::{ON_TIME_TO_GROW, Pace};

    #[test]
    fn idle_processors_get_more_runs_but_not_soon_after_a_late_one() {
        let mut pace = Pace::growing(4, 4, 6);
        (0..9).for_each(|_| pace.adapt(20));
        assert_eq!(pace.now(), 6);
        pace.record_run(true);
        pace.adapt(20);
        pace.record_run(true);
        assert_eq!(pace.now(), 5);
        (0..9).for_each(|_| pace.adapt(99));
        assert_eq!((pace.now(), pace.range()), (4, (4, 6)));
    }

    #[test]
    fn on_a_busy_host_only_runs_that_end_on_time_raise_the_pace() {
        let mut pace = Pace::growing(1, 4, 6);
        (0..9).for_each(|_| pace.adapt(99));
        assert_eq!(pace.now(), 1);
        (0..2).for_each(|_| pace.record_run(false));
        assert_eq!(pace.now(), 3);
        pace.record_run(true);
        pace.record_run(false);
        assert_eq!((pace.now(), pace.range()), (2, (1, 3)));
    }

    #[test]
    fn nothing_raises_the_pace_beyond_the_memory() {
        let mut pace = Pace::growing(2, 4, 6).within(1);
        for _ in 0..2 * ON_TIME_TO_GROW {
            pace.record_run(false);
            pace.adapt(20);
        }
        assert_eq!(pace.range(), (1, 1));

        pace.limit(3);
        (0..9).for_each(|_| pace.adapt(20));
        assert_eq!(pace.now(), 3);
    }

    #[test]
    fn lateness_slows_down_and_calm_speeds_up() {
        let mut pace = Pace::new(4);
        (0..9).for_each(|_| pace.record_run(true));
        assert_eq!(pace.now(), 1);
        (0..ON_TIME_TO_GROW).for_each(|_| pace.record_run(false));
        assert_eq!(pace.now(), 2);
        (0..ON_TIME_TO_GROW * 9).for_each(|_| pace.record_run(false));
        assert_eq!((pace.now(), pace.range()), (4, (1, 4)));
    }
}
