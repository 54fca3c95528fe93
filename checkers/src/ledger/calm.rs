//! Selects the broadcast messages that spread while no fault could have lost them. A message is *named* when the
//! history first mentions it, and messages are indexed in that order.
//!
//! Statistics about how messages spread hold only for messages that met no crash and no link fault. Choosing them by
//! how they fared would skew the statistics, so we choose by time alone: a message counts if no such fault was in force
//! when the file first named it, nor within [`HORIZON_NS`] after that. A paused node loses nothing, but its messages
//! may wait longer than the horizon, so a pause counts as part of the fault that follows it.
//!
//! The times of messages are approximate: we keep at most [`MARKS_MAX`] time marks. A message between two marks counts
//! only if the whole interval between them is undisturbed.

use std::collections::BTreeMap;

/// The longest time that an undisturbed message is assumed to travel, ns.
pub const HORIZON_NS: u64 = 1_000_000_000;
/// The first distance of two marks, ns.
const STEP_NS: u64 = 50_000_000;
/// How many marks to keep. At this number, every second one is dropped.
const MARKS_MAX: usize = 4_096;
/// How many simultaneous faults to track. The end of any others is not recorded.
const OPEN_MAX: usize = 1_024;

/// Whether a fault can lose a message for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// The fault can lose messages.
    Loses,
    /// The fault only makes messages late.
    Delays,
}

/// Faults that disturbed the spread of messages, and when messages were first named.
pub struct Calm {
    marks: Vec<Mark>,
    /// The least distance between two new marks.
    step_ns: u64,
    /// The next mark is due at this time.
    due_ns: u64,
    disturbances: Vec<Disturbance>,
    /// The place among `disturbances` of each fault in force, by its id.
    open: BTreeMap<u64, usize>,
}

/// A time, and how many messages had been named before it.
#[derive(Clone, Copy)]
struct Mark {
    time_ns: u64,
    named: usize,
}

/// The period of one fault or crash.
#[derive(Clone, Copy, Debug)]
struct Disturbance {
    harm: Harm,
    from_ns: u64,
    /// `u64::MAX` while it lasts.
    to_ns: u64,
}

impl Default for Calm {
    fn default() -> Self {
        Calm {
            marks: vec![Mark { time_ns: 0, named: 0 }],
            step_ns: STEP_NS,
            due_ns: STEP_NS,
            disturbances: Vec::new(),
            open: BTreeMap::new(),
        }
    }
}

impl Calm {
    /// Records the time of each history line in turn; `named` is how many messages the earlier lines have named.
    #[inline]
    pub fn tick(&mut self, time_ns: u64, named: usize) {
        if time_ns >= self.due_ns {
            self.mark(time_ns, named);
        }
    }

    /// A disturbance begins: a fault with this id, or one that is never lifted.
    pub fn begins(&mut self, id: Option<u64>, harm: Harm, time_ns: u64) {
        if let Some(id) = id
            && self.open.len() < OPEN_MAX
        {
            self.open.insert(id, self.disturbances.len());
        }
        self.disturbances.push(Disturbance { harm, from_ns: time_ns, to_ns: u64::MAX });
    }

    /// A fault is lifted.
    pub fn ends(&mut self, id: u64, time_ns: u64) {
        if let Some(at) = self.open.remove(&id) {
            self.disturbances[at].to_ns = time_ns;
        }
    }

    /// Neutralizes a fault that turns out never to have been applied.
    pub fn cancelled(&mut self, id: u64) {
        if let Some(at) = self.open.remove(&id) {
            self.disturbances[at].to_ns = self.disturbances[at].from_ns;
            self.disturbances[at].harm = Harm::Delays;
        }
    }

    /// Whether no fault could have lost a message.
    pub fn is_unbroken(&self) -> bool {
        self.disturbances.iter().all(|disturbance| disturbance.harm == Harm::Delays)
    }

    /// The messages that count, as ranges of their indexes. Called at the end, with the number of all messages.
    pub fn stretches(&self, named: usize) -> Vec<std::ops::Range<usize>> {
        let excluded = self.excluded_periods();
        let ends = self.marks.iter().skip(1).copied().chain([Mark { time_ns: u64::MAX, named }]);

        let mut stretches = Vec::new();
        for (start, end) in self.marks.iter().zip(ends) {
            let is_disturbed =
                excluded.iter().any(|&(from_ns, to_ns)| start.time_ns <= to_ns && end.time_ns >= from_ns);
            if !is_disturbed {
                stretches.push(start.named..end.named.min(named));
            }
        }
        stretches
    }

    #[cold]
    fn mark(&mut self, time_ns: u64, named: usize) {
        self.marks.push(Mark { time_ns, named });

        // Halve the resolution, to bound the memory.
        if self.marks.len() == MARKS_MAX {
            let mut nth = 0;
            self.marks.retain(|_| {
                nth += 1;
                nth % 2 == 1
            });
            self.step_ns = self.step_ns.saturating_mul(2);
        }
        self.due_ns = time_ns.saturating_add(self.step_ns);
    }

    /// The periods in which messages do not count: runs of closely following faults, up to the last one that can lose
    /// messages.
    fn excluded_periods(&self) -> Vec<(u64, u64)> {
        let mut disturbances = self.disturbances.clone();
        disturbances.sort_by_key(|disturbance| disturbance.from_ns);

        let mut zones: Vec<Zone> = Vec::new();
        for disturbance in disturbances {
            match zones.last_mut() {
                Some(zone) if disturbance.from_ns <= zone.to_ns.saturating_add(HORIZON_NS) => zone.extend(disturbance),
                _ => zones.push(Zone::new(disturbance)),
            }
        }

        // A message named up to one horizon earlier may still be travelling. A zone of mere delays excludes nothing.
        zones.iter().filter_map(|zone| Some((zone.from_ns.saturating_sub(HORIZON_NS), zone.lost_to_ns?))).collect()
    }
}

/// Faults that follow each other closely.
struct Zone {
    from_ns: u64,
    to_ns: u64,
    /// The end of the last one that can lose messages.
    lost_to_ns: Option<u64>,
}

impl Zone {
    fn new(disturbance: Disturbance) -> Zone {
        let mut zone = Zone { from_ns: disturbance.from_ns, to_ns: disturbance.to_ns, lost_to_ns: None };
        zone.extend(disturbance);
        zone
    }

    fn extend(&mut self, disturbance: Disturbance) {
        self.to_ns = self.to_ns.max(disturbance.to_ns);
        if disturbance.harm == Harm::Loses {
            self.lost_to_ns = self.lost_to_ns.max(Some(disturbance.to_ns));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Calm, HORIZON_NS, Harm, MARKS_MAX};

    const SECOND: u64 = 1_000_000_000;

    /// The messages that count, with one message every tenth of a second for `seconds`.
    fn counting(seconds: u64, disturb: impl Fn(&mut Calm)) -> Vec<u64> {
        let mut calm = Calm::default();
        let named = seconds * 10;
        (0..named).for_each(|place| calm.tick(place * SECOND / 10, place as usize));
        disturb(&mut calm);
        calm.stretches(named as usize).into_iter().flatten().map(|place| place as u64).collect()
    }

    fn without(seconds: u64, gone: std::ops::Range<u64>) -> Vec<u64> {
        (0..seconds * 10).filter(|place| !gone.contains(place)).collect()
    }

    #[test]
    fn without_trouble_all_count() {
        assert_eq!(counting(3, |_| ()), without(3, 0..0));
    }

    #[test]
    fn a_fault_takes_what_is_named_from_a_second_before_it_until_it_is_lifted() {
        let cut = |calm: &mut Calm| {
            calm.begins(Some(1), Harm::Loses, 3 * SECOND);
            calm.ends(1, 4 * SECOND);
        };
        // The message at the edge of a mark is excluded too.
        assert_eq!(counting(6, cut), without(6, 19..41));
    }

    #[test]
    fn a_crash_takes_all_that_comes_after() {
        assert_eq!(counting(6, |calm| calm.begins(None, Harm::Loses, 3 * SECOND)), without(6, 19..60));
    }

    #[test]
    fn a_pause_takes_nothing_unless_a_fault_that_loses_follows_it() {
        let paused = |calm: &mut Calm| {
            calm.begins(Some(1), Harm::Delays, 3 * SECOND);
            calm.ends(1, 4 * SECOND);
        };
        assert_eq!(counting(8, paused), without(8, 0..0));
        let killed = |calm: &mut Calm| {
            paused(calm);
            calm.begins(None, Harm::Loses, 5 * SECOND);
        };
        assert_eq!(counting(8, killed), without(8, 19..80));
        let later = |calm: &mut Calm| {
            paused(calm);
            calm.begins(None, Harm::Loses, 5 * SECOND + 1);
        };
        assert_eq!(counting(8, later), without(8, 40..80));
    }

    #[test]
    fn a_fault_that_failed_takes_nothing() {
        let failed = |calm: &mut Calm| {
            calm.begins(Some(1), Harm::Loses, 3 * SECOND);
            calm.cancelled(1);
        };
        assert_eq!(counting(6, failed), without(6, 0..0));
    }

    #[test]
    fn a_long_history_keeps_few_marks_and_every_message_has_its_place() {
        let mut calm = Calm::default();
        (0..100_000).for_each(|place| calm.tick(place * HORIZON_NS, place as usize));
        assert!(calm.marks.len() < MARKS_MAX);
        assert_eq!(calm.stretches(100_000).into_iter().flatten().count(), 100_000);
    }
}
