//! Converts the time of a run to the time of its plan. The plan's clock stops before each scene, for as long as the
//! system needs.
//!
//! The history does not record these waits. But it has the id of each fault, and the plan says when that was due.

use std::collections::BTreeMap;
use std::io::Read;

use temblor_checkers::faults::{FaultKind, FaultOp};
use temblor_checkers::op::{Event, Kind, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_workloads::plan::{Plan, When};
use temblor_workloads::shrink::Moments;

/// The clock of a plan in one run.
#[derive(Debug)]
pub(crate) struct PlanClock {
    /// Pairs of a time of the run and the time of the plan at that moment, both in us and rising. The last is the heal.
    anchors: Vec<(u64, u64)>,
    /// When the scenes begin in the plan, in us.
    scenes_us: Vec<u64>,
    /// When faults began and broadcasts were requested, by the time of the run.
    happened: Moments,
    /// The time of the run's last op, in us.
    end_us: u64,
}

impl PlanClock {
    /// Reads the history of a run of this plan.
    pub(crate) fn read(plan: &Plan, history: impl Read, main_phase_ns: u64) -> Result<Self, HistoryError> {
        let mut reader = Reader::new(history);
        let mut happened = Moments::default();
        let mut heal_us = None;
        let mut end_us = 0;
        while let Some(op) = reader.next()? {
            end_us = op.time / 1_000;
            match (op.process, op.kind, &op.event) {
                (Process::Nemesis, kind, Event::Other(other)) => {
                    let fault = FaultOp::read(&other.f, &other.value);
                    if fault.kind() == FaultKind::Heal {
                        heal_us.get_or_insert(end_us);
                    } else if let (Kind::Invoke, Some(Ok(id))) = (kind, fault.id.map(u32::try_from)) {
                        happened.faults.entry(id).or_insert(end_us);
                    }
                }
                // A request is identified by its message, or by the value that it writes.
                (_, Kind::Invoke, Event::Request { message: number, .. } | Event::Write { value: number, .. }) => {
                    happened.requests.entry(*number).or_insert(end_us);
                }
                _ => {}
            }
        }

        // The two clocks can be matched at the start of the main phase, at each timed fault, and at the heal.
        let due = plan.faults.iter().filter_map(|fault| match fault.when {
            When::AtUs(at_us) => Some((*happened.faults.get(&fault.id)?, at_us)),
            When::After(_) => None,
        });
        let mut anchors: Vec<(u64, u64)> = due.chain([(main_phase_ns / 1_000, 0)]).collect();
        anchors.extend(heal_us.map(|heal_us| (heal_us, plan.length_us)));
        anchors.sort_unstable();
        Ok(Self { anchors, scenes_us: plan.scenes.iter().map(|scene| scene.at_us).collect(), happened, end_us })
    }

    /// The time of the plan at this time of the run, in us. Between scenes without faults it may be too late, but never
    /// too early.
    pub(crate) fn plan_us(&self, run_us: u64) -> u64 {
        let after = self.anchors.partition_point(|(known_us, _)| *known_us <= run_us);
        let Some(&(before_run_us, before_us)) = self.anchors[..after].last() else { return 0 };
        let Some(&(after_run_us, after_us)) = self.anchors.get(after) else { return before_us };

        // Count forwards from the earlier anchor, and backwards from the later one. Both agree unless the plan's clock
        // has stopped in between. The stop is then assumed to be at the last scene there.
        let forwards_us = before_us.saturating_add(run_us - before_run_us);
        let backwards_us = after_us.saturating_sub(after_run_us - run_us);
        let stop_us = self.scenes_us.iter().rev().find(|at_us| (before_us..=after_us).contains(*at_us));
        forwards_us.min(backwards_us.max(stop_us.copied().unwrap_or(after_us)))
    }

    /// When the entries of the plan happened, by its own clock.
    pub(crate) fn moments(&self) -> Moments {
        fn mapped<K: Copy + Ord>(clock: &PlanClock, times: &BTreeMap<K, u64>) -> BTreeMap<K, u64> {
            times.iter().map(|(entry, run_us)| (*entry, clock.plan_us(*run_us))).collect()
        }
        Moments { requests: mapped(self, &self.happened.requests), faults: mapped(self, &self.happened.faults) }
    }

    /// How long the clock has stopped before a scene, on average, in us.
    pub(crate) fn mean_wait_us(&self) -> u64 {
        let (Some((begin_us, _)), Some((run_us, plan_us))) = (self.anchors.first(), self.anchors.last()) else {
            return 0;
        };
        (run_us - begin_us).saturating_sub(*plan_us).checked_div(self.scenes_us.len() as u64).unwrap_or(0)
    }

    /// How long the run took, in us.
    pub(crate) fn length_us(&self) -> u64 {
        self.end_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_waits_before_scenes_do_not_count() {
        let plan = r#"{"format":1,"algorithm":"fifo","seed":1,"nodes":["n1"],"length_us":9000,
            "scenes":[{"at_us":0,"wait_us":9000},{"at_us":4000,"wait_us":9000}],
            "faults":[{"id":7,"when":{"at_us":1000},"for_us":10,"fault":{"pause":{"node":"n1"}}},
                      {"id":8,"when":{"at_us":6000},"for_us":10,"fault":{"pause":{"node":"n1"}}}]}"#;
        // The main phase begins at 500 us. The first scene waits for 2,000 us, and the second for 5,000.
        let lines = [(3_500, "invoke", "pause", 7), (13_500, "invoke", "pause", 8), (16_500, "ok", "heal", 0)];
        let line = |(index, (us, kind, f, id)): (usize, (u64, &str, &str, u32))| {
            let op = serde_json::json!({ "index": index, "time": us * 1_000, "process": "nemesis", "type": kind, "f": f,
                "value": { "id": id } });
            format!("{op}\n")
        };
        let history: String = lines.into_iter().enumerate().map(line).collect();
        let clock = PlanClock::read(&Plan::parse(plan).unwrap(), history.as_bytes(), 500_000).unwrap();
        let times = [100, 1_500, 3_000, 5_500, 9_000, 12_500, 14_500, 99_000].map(|run_us| clock.plan_us(run_us));
        assert_eq!(times, [0, 0, 500, 3_000, 4_000, 5_000, 7_000, 9_000]);
        assert_eq!((clock.moments().faults[&8], clock.mean_wait_us()), (6_000, 3_500));
    }
}
