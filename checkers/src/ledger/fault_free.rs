//! Selects the broadcast messages that spread while no fault could have lost them.
//!
//! Statistics about how messages spread hold only for messages that no crash and no link fault affected. Choosing them
//! by how they fared would skew the statistics, so we choose by time alone: a message counts if no such fault was in
//! force when the history first mentioned it, nor within [`HORIZON_NS`] after that. A paused node loses nothing, but
//! its messages may wait longer than the horizon, so a pause counts as part of the fault that follows it.
//!
//! The times of messages are approximate: we keep at most [`MARKS_MAX`] time marks. A message between two marks counts
//! only if the whole interval between them is undisturbed.

use std::collections::BTreeMap;

/// The longest time that an undisturbed message is assumed to travel, ns.
pub(crate) const HORIZON_NS: u64 = 1_000_000_000;
/// The initial distance between two marks, ns.
const MARK_INTERVAL_NS: u64 = 50_000_000;
/// How many marks to keep. At this number, every second one is dropped.
const MARKS_MAX: usize = 4_096;
/// How many simultaneous faults to track. The end of any others is not recorded.
const OPEN_MAX: usize = 1_024;

/// Whether a fault can lose a message for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// The fault can lose messages.
    Loses,
    /// The fault only makes messages late.
    Delays,
}

/// The periods of the faults that disturbed messages, and when messages were first mentioned.
pub(crate) struct FaultFreePeriods {
    /// Samples that map times to message ids, in order.
    marks: Vec<TimeMark>,
    /// The least distance between two new marks.
    mark_interval_ns: u64,
    /// The next mark is due at this time.
    next_mark_ns: u64,
    /// All faults and crashes, in the order of their beginnings.
    disturbances: Vec<Disturbance>,
    /// The position in `disturbances` of each fault in force, by its id.
    open: BTreeMap<u64, usize>,
}

/// A time, and how many messages the history had mentioned before it.
#[derive(Clone, Copy)]
struct TimeMark {
    time_ns: u64,
    messages: usize,
}

/// The period of one fault or crash.
#[derive(Clone, Copy, Debug)]
struct Disturbance {
    harm: Harm,
    from_ns: u64,
    /// `u64::MAX` while the fault lasts.
    to_ns: u64,
}

impl Default for FaultFreePeriods {
    fn default() -> Self {
        FaultFreePeriods {
            marks: vec![TimeMark { time_ns: 0, messages: 0 }],
            mark_interval_ns: MARK_INTERVAL_NS,
            next_mark_ns: MARK_INTERVAL_NS,
            disturbances: Vec::new(),
            open: BTreeMap::new(),
        }
    }
}

impl FaultFreePeriods {
    /// Records the time of each history line in turn, with the number of messages that the earlier lines have
    /// mentioned.
    #[inline]
    pub(crate) fn tick(&mut self, time_ns: u64, messages: usize) {
        if time_ns >= self.next_mark_ns {
            self.add_mark(time_ns, messages);
        }
    }

    /// Records the beginning of a fault. Without an id, it never ends.
    pub(crate) fn begins(&mut self, id: Option<u64>, harm: Harm, time_ns: u64) {
        if let Some(id) = id
            && self.open.len() < OPEN_MAX
        {
            self.open.insert(id, self.disturbances.len());
        }
        self.disturbances.push(Disturbance { harm, from_ns: time_ns, to_ns: u64::MAX });
    }

    /// Records the end of a fault.
    pub(crate) fn ends(&mut self, id: u64, time_ns: u64) {
        if let Some(at) = self.open.remove(&id) {
            self.disturbances[at].to_ns = time_ns;
        }
    }

    /// Neutralizes a fault that turns out never to have been applied.
    pub(crate) fn cancelled(&mut self, id: u64) {
        if let Some(at) = self.open.remove(&id) {
            self.disturbances[at].to_ns = self.disturbances[at].from_ns;
            self.disturbances[at].harm = Harm::Delays;
        }
    }

    /// Whether no fault could have lost a message.
    pub(crate) fn is_unbroken(&self) -> bool {
        self.disturbances.iter().all(|disturbance| disturbance.harm == Harm::Delays)
    }

    /// The messages that count, as ranges of their indexes. Called at the end, with the number of all messages.
    pub(crate) fn undisturbed_messages(&self, messages: usize) -> Vec<std::ops::Range<usize>> {
        let excluded = self.excluded_periods();
        let ends = self.marks.iter().skip(1).copied().chain([TimeMark { time_ns: u64::MAX, messages }]);

        let mut undisturbed_messages = Vec::new();
        for (start, end) in self.marks.iter().zip(ends) {
            let is_disturbed =
                excluded.iter().any(|&(from_ns, to_ns)| start.time_ns <= to_ns && end.time_ns >= from_ns);
            if !is_disturbed {
                undisturbed_messages.push(start.messages..end.messages.min(messages));
            }
        }
        undisturbed_messages
    }

    #[cold]
    fn add_mark(&mut self, time_ns: u64, messages: usize) {
        self.marks.push(TimeMark { time_ns, messages });

        // Halve the resolution, to bound the memory.
        if self.marks.len() == MARKS_MAX {
            let mut nth = 0;
            self.marks.retain(|_| {
                nth += 1;
                nth % 2 == 1
            });
            self.mark_interval_ns = self.mark_interval_ns.saturating_mul(2);
        }
        self.next_mark_ns = time_ns.saturating_add(self.mark_interval_ns);
    }

    /// The periods in which messages do not count: runs of closely following faults, up to the last one that can lose
    /// messages.
    fn excluded_periods(&self) -> Vec<(u64, u64)> {
        let mut disturbances = self.disturbances.clone();
        disturbances.sort_by_key(|disturbance| disturbance.from_ns);

        let mut clusters: Vec<FaultCluster> = Vec::new();
        for disturbance in disturbances {
            match clusters.last_mut() {
                Some(cluster) if disturbance.from_ns <= cluster.to_ns.saturating_add(HORIZON_NS) => {
                    cluster.extend(disturbance)
                }
                _ => clusters.push(FaultCluster::new(disturbance)),
            }
        }

        // A message from up to one horizon earlier may still be travelling. A cluster that only delays excludes
        // nothing.
        clusters
            .iter()
            .filter_map(|cluster| Some((cluster.from_ns.saturating_sub(HORIZON_NS), cluster.lossy_until_ns?)))
            .collect()
    }
}

/// Faults that follow each other closely.
struct FaultCluster {
    from_ns: u64,
    to_ns: u64,
    /// The end of the last fault that can lose messages.
    lossy_until_ns: Option<u64>,
}

impl FaultCluster {
    fn new(disturbance: Disturbance) -> FaultCluster {
        let mut cluster = FaultCluster { from_ns: disturbance.from_ns, to_ns: disturbance.to_ns, lossy_until_ns: None };
        cluster.extend(disturbance);
        cluster
    }

    fn extend(&mut self, disturbance: Disturbance) {
        self.to_ns = self.to_ns.max(disturbance.to_ns);
        if disturbance.harm == Harm::Loses {
            self.lossy_until_ns = self.lossy_until_ns.max(Some(disturbance.to_ns));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FaultFreePeriods, HORIZON_NS, Harm, MARKS_MAX};

    const SECOND: u64 = 1_000_000_000;

    /// The messages that count, with one message every tenth of a second for `seconds`.
    fn counting(seconds: u64, disturb: impl Fn(&mut FaultFreePeriods)) -> Vec<u64> {
        let mut periods = FaultFreePeriods::default();
        let messages = seconds * 10;
        (0..messages).for_each(|nth| periods.tick(nth * SECOND / 10, nth as usize));
        disturb(&mut periods);
        periods.undisturbed_messages(messages as usize).into_iter().flatten().map(|nth| nth as u64).collect()
    }

    fn without(seconds: u64, gone: std::ops::Range<u64>) -> Vec<u64> {
        (0..seconds * 10).filter(|nth| !gone.contains(nth)).collect()
    }

    #[test]
    fn without_trouble_all_count() {
        assert_eq!(counting(3, |_| ()), without(3, 0..0));
    }

    #[test]
    fn a_fault_excludes_messages_from_a_second_before_it_until_it_is_healed() {
        let cut = |periods: &mut FaultFreePeriods| {
            periods.begins(Some(1), Harm::Loses, 3 * SECOND);
            periods.ends(1, 4 * SECOND);
        };
        // The message at the edge of a mark is excluded too.
        assert_eq!(counting(6, cut), without(6, 19..41));
    }

    #[test]
    fn a_crash_takes_all_that_comes_after() {
        assert_eq!(counting(6, |periods| periods.begins(None, Harm::Loses, 3 * SECOND)), without(6, 19..60));
    }

    #[test]
    fn a_pause_takes_nothing_unless_a_fault_that_loses_follows_it() {
        let paused = |periods: &mut FaultFreePeriods| {
            periods.begins(Some(1), Harm::Delays, 3 * SECOND);
            periods.ends(1, 4 * SECOND);
        };
        assert_eq!(counting(8, paused), without(8, 0..0));
        let killed = |periods: &mut FaultFreePeriods| {
            paused(periods);
            periods.begins(None, Harm::Loses, 5 * SECOND);
        };
        assert_eq!(counting(8, killed), without(8, 19..80));
        let later = |periods: &mut FaultFreePeriods| {
            paused(periods);
            periods.begins(None, Harm::Loses, 5 * SECOND + 1);
        };
        assert_eq!(counting(8, later), without(8, 40..80));
    }

    #[test]
    fn a_fault_that_failed_takes_nothing() {
        let failed = |periods: &mut FaultFreePeriods| {
            periods.begins(Some(1), Harm::Loses, 3 * SECOND);
            periods.cancelled(1);
        };
        assert_eq!(counting(6, failed), without(6, 0..0));
    }

    #[test]
    fn a_long_history_keeps_few_marks_and_every_message_has_its_place() {
        let mut periods = FaultFreePeriods::default();
        (0..100_000).for_each(|nth| periods.tick(nth * HORIZON_NS, nth as usize));
        assert!(periods.marks.len() < MARKS_MAX);
        assert_eq!(periods.undisturbed_messages(100_000).into_iter().flatten().count(), 100_000);
    }
}
