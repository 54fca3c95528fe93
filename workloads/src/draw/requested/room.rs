//! Makes room for a requested fault, which needs nodes that are up and links that are not cut.
//!
//! A short run with many faults may have no such time. Then faults that the user did not ask for are removed.

use std::collections::BTreeSet;

use crate::draw::PlanBuilder;
use crate::plan::Fault;

/// How many times are tried.
const START_TRIES: u64 = 32;

impl PlanBuilder<'_> {
    /// Frees a period of length `lasts_us` before `horizon_us`, in which no node is down or paused and no link is cut.
    /// Returns its beginning, us. Required faults stay even if they are in the way.
    pub(in crate::draw) fn make_room(&mut self, horizon_us: u64, lasts_us: u64) -> u64 {
        let required = self.timeline().required_faults();
        let latest_us = horizon_us.saturating_sub(lasts_us);
        let required_faults_in_the_way = |begin_us: &u64| {
            let required = self.plan.faults.iter().filter(|fault| required.contains(&fault.id));
            required.filter(|fault| self.timeline().disturbs(fault, *begin_us..begin_us + lasts_us)).count()
        };
        // Choose the time with the fewest required faults in the way. Prefer a late one, which spoils no template.
        let begins = (0..=START_TRIES).rev().map(|part| latest_us * part / START_TRIES);
        let begin_us = begins.min_by_key(required_faults_in_the_way).expect("some times are looked at");

        // Remove the other faults that disturb this time.
        let time = begin_us..begin_us + lasts_us;
        let is_obstacle =
            |fault: &Fault| !required.contains(&fault.id) && self.timeline().disturbs(fault, time.clone());
        let obstacles: BTreeSet<u32> =
            self.plan.faults.iter().filter(|fault| is_obstacle(fault)).map(|fault| fault.id).collect();
        self.plan.faults.retain(|fault| !obstacles.contains(&fault.id));
        begin_us
    }
}
