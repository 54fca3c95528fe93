//! Makes room for a requested fault, which needs nodes that are up and links that are not cut.
//!
//! A short run with many faults may have no such time. Then faults that the user did not ask for are removed.

use std::collections::BTreeSet;

use crate::draw::PlanBuilder;
use crate::plan::Fault;

/// How many times are tried.
const START_TRIES: u64 = 32;

impl PlanBuilder<'_> {
    /// Frees a period of length `lasts` before `horizon`, in which no node is down or paused and no link is cut.
    /// Returns its beginning, us. Required faults stay even if they are in the way.
    pub(in crate::draw) fn make_room(&mut self, horizon: u64, lasts: u64) -> u64 {
        let required = self.timeline().required_faults();
        let latest = horizon.saturating_sub(lasts);
        let in_the_way = |begin: &u64| {
            let required = self.plan.faults.iter().filter(|fault| required.contains(&fault.id));
            required.filter(|fault| self.timeline().disturbs(fault, *begin..begin + lasts)).count()
        };
        // Late if possible, so that it spoils no template.
        let begins = (0..=START_TRIES).rev().map(|part| latest * part / START_TRIES);
        let begin = begins.min_by_key(in_the_way).expect("some times are looked at");
        let time = begin..begin + lasts;
        let is_obstacle =
            |fault: &Fault| !required.contains(&fault.id) && self.timeline().disturbs(fault, time.clone());
        let obstacles: BTreeSet<u32> =
            self.plan.faults.iter().filter(|fault| is_obstacle(fault)).map(|fault| fault.id).collect();
        self.plan.faults.retain(|fault| !obstacles.contains(&fault.id));
        begin
    }
}
