//! The changes that scenes ask for, but that can only be made once the plan has all its faults and requests.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::plan::{Aim, Kind, Plan, When};

/// The changes that scenes make to the plan once all of them are drawn.
#[derive(Debug, Default)]
pub(in crate::draw) struct DeferredChanges {
    /// The periods without requests, us.
    pub(super) quiet_times: Vec<Range<u64>>,
    /// The periods whose writes get large values, us.
    pub large_value_times: Vec<Range<u64>>,
    /// The file that each damaging fault is limited to, by the fault's id.
    pub(super) files: BTreeMap<u32, String>,
    /// When all data is read before the last restart, us.
    pub(super) last_reads: Option<Range<u64>>,
}

impl DeferredChanges {
    /// Removes the requests in the periods that scenes want quiet. Those without a weight in the workload's
    /// mix stay, such as the start of a watcher.
    pub(crate) fn empty_quiet_times(&mut self, plan: &mut Plan) {
        let quiet = std::mem::take(&mut self.quiet_times);
        let is_quiet = |when: &When| matches!(when, When::AtUs(at_us) if quiet.iter().any(|time| time.contains(at_us)));
        plan.operations.retain(|operation| operation.ask.weight() == 0 || !is_quiet(&operation.when));

        // If the first quiet period covers the nodes' first start, the remaining operations are postponed to its end.
        let Some(start) = quiet.first().filter(|_| plan.surroundings.from_first_start) else { return };
        for at_us in plan.operations.iter_mut().filter_map(|operation| operation.when.earliest_us_mut()) {
            *at_us = start.end.max(*at_us);
        }

        // An operator would not run actions that early either.
        let is_early = |when: &When| when.earliest_us().is_some_and(|at_us| at_us < start.end);
        plan.faults.retain(|fault| !matches!(fault.fault, Kind::Action { .. }) || !is_early(&fault.when));
    }

    /// Aims each fault that damages data at the file that its scene chose.
    pub(crate) fn aim_at_files(&mut self, plan: &mut Plan) {
        for fault in &mut plan.faults {
            if let Some(file) = self.files.remove(&fault.id) {
                fault.on.get_or_insert_with(Aim::without_role).file = Some(file);
            }
        }
    }
}
