//! Room: a fault requested by name needs nodes that are up and links that are whole.
//!
//! In a short run with many faults there may be no such time. Then others, which nobody asked for, are taken out of the plan.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::draw::faults::random::is_blocking;
use crate::draw::requested::requests::is;
use crate::draw::{Draft, overlaps};
use crate::plan::{Anchor, Fault, Kind, Seen, When};

/// How many times are tried.
const BEGINS: u64 = 32;

impl Draft<'_> {
    /// When a time of this length begins in which nobody is down or paused and no link is cut, us, before the horizon. Obstacles are removed,
    /// unless they have to stay.
    pub(in crate::draw) fn make_room(&mut self, horizon: u64, lasts: u64) -> u64 {
        let kept = self.indispensable();
        let latest = horizon.saturating_sub(lasts);
        let in_the_way = |begin: &u64| {
            let kept = self.plan.faults.iter().filter(|fault| kept.contains(&fault.id));
            kept.filter(|fault| self.disturbs(fault, *begin..begin + lasts)).count()
        };
        // Late if possible, so that it spoils no story.
        let begins = (0..=BEGINS).rev().map(|part| latest * part / BEGINS);
        let begin = begins.min_by_key(in_the_way).expect("some times are looked at");
        let time = begin..begin + lasts;
        let goes = |fault: &Fault| !kept.contains(&fault.id) && self.disturbs(fault, time.clone());
        let gone: BTreeSet<u32> = self.plan.faults.iter().filter(|fault| goes(fault)).map(|fault| fault.id).collect();
        self.plan.faults.retain(|fault| !gone.contains(&fault.id));
        begin
    }

    /// Whether somebody is down or paused by a fault in this time, or a link cut. A node killed for good stays dead.
    fn disturbs(&self, fault: &Fault, time: Range<u64>) -> bool {
        match &fault.fault {
            kind if kind.ends_lives() => {
                let mut hit = self.plan.nodes.iter().filter(|node| kind.victim().is_none_or(|victim| victim == *node));
                self.recovers() && hit.any(|node| self.has_down(fault, node, time.clone()))
            }
            Kind::Pause { .. } | Kind::Stutter { .. } => overlaps(fault, &time),
            kind => is_blocking(kind) && overlaps(fault, &time),
        }
    }

    /// Faults that have to stay: of each name that was asked for the last one that is sure to bite, and whatever others wait for.
    pub(in crate::draw) fn indispensable(&self) -> BTreeSet<u32> {
        let of_name = |name: &String| {
            let meant = || self.plan.faults.iter().rev().filter(|fault| is(name, &fault.fault));
            meant().find(|fault| self.is_sure_to_hit(fault)).or_else(|| meant().next())
        };
        let waited_for = self.plan.faults.iter().filter(|fault| self.is_needed(fault));
        self.plan.requested.iter().filter_map(of_name).chain(waited_for).map(|fault| fault.id).collect()
    }

    /// Whether something in the plan waits for the end of this fault.
    pub(in crate::draw) fn is_needed(&self, fault: &Fault) -> bool {
        let waits =
            |when: &When| matches!(when, When::After(Anchor { seen: Seen::Fault { id }, .. }) if *id == fault.id);
        self.plan.operations.iter().any(|operation| waits(&operation.when))
    }
}
