//! Adds the faults to a plan whose steady requests are drawn, and then fits the rest of the plan to them.
//!
//! The faults come from *scenes* (groups of overlapping faults around one node), from *stories* (scripted sequences
//! that expose a class of bugs), or at random. A *real* system is one that a description file defines. Most steps draw
//! from one random generator, so reordering them would change the plan of every seed.
//!
//! A `Draft` is the plan in the making, and its `setting` describes the system. The generator calls `draw_faults` and
//! then `finish`. `setting.asks` is the workload's main request, such as `Acquire` for locks. `is_like_maelstrom` marks
//! the plans of `temblor test`, which imitates Maelstrom.

use super::Draft;
use crate::chance::mix;
use crate::plan::{Ask, Kind};

/// A run continues until each fault that the user named has had an effect, for at most this many failure time-outs
/// (`patience_us`, the longest that a node waits before it retries or stands for election).
const OVERTIME: u64 = 30;
/// Sets the choice of scenes apart from all other draws.
const SCENES: u64 = 0x53_43_45_4E_45_53;

/// Where the faults of a plan without scenes come from: a family of stories, or chance.
#[derive(Clone, Copy)]
enum Source {
    LeadersInTurn,
    RotatingQuorums,
    CompetingCandidates,
    Broadcasts,
    Random,
}

/// The odds of each source where leaders are elected, and elsewhere.
const ODDS_WITH_ELECTIONS: [(Source, u32); 5] = [
    (Source::LeadersInTurn, 2),
    (Source::RotatingQuorums, 5),
    (Source::CompetingCandidates, 2),
    (Source::Broadcasts, 1),
    (Source::Random, 2),
];
const ODDS: [(Source, u32); 3] = [(Source::RotatingQuorums, 2), (Source::Broadcasts, 4), (Source::Random, 6)];

impl Draft<'_> {
    pub(super) fn draw_faults(&mut self) {
        // Only scenes can aim faults at one kind of node.
        if self.needs_roles() {
            return self.draw_scenes();
        }
        // With an interval, the user wants one fault at a time.
        if let Some(interval_us) = self.options.interval_us {
            if self.is_like_maelstrom() {
                self.fill_varied_intervals(interval_us);
            } else {
                self.fill_intervals(interval_us);
            }
            return self.add_requested_faults();
        }
        // A real system gets only scenes, if the run is long enough to have one for each requested fault.
        if self.has_room_for_scenes() {
            return self.draw_scenes();
        }

        // Consensus on a single value needs faults from the first message on. Half the time these are enough.
        if self.decides_once() {
            self.disturb_competing_proposals();
        }
        let has_enough = self.maybe_add_scenes() || self.maybe_add_stories() || (self.decides_once() && self.one_in(2));
        if !has_enough {
            self.add_random_faults();
        }

        // Add any background link faults, the faults that the user named, and those for the end of the run.
        self.draw_background_faults();
        self.add_requested_faults();
        self.draw_ending();
    }

    /// May add scenes for a system that is not real, and returns whether it did. They need a system that keeps working,
    /// not one that decides once.
    fn maybe_add_scenes(&mut self) -> bool {
        let suits_system = !self.setting.is_real() && !self.decides_once() && !self.is_like_maelstrom();
        chooses_scenes(self.plan.seed) && suits_system && self.add_scenes()
    }

    /// May add stories, and returns whether it did. Where leaders are elected, most are about their succession.
    fn maybe_add_stories(&mut self) -> bool {
        // Each `add_*` returns false if its story doesn't fit. `recovers` means that crashed nodes restart.
        match self.by_odds(if self.elects() { &ODDS_WITH_ELECTIONS } else { &ODDS }) {
            // `add_in_turn` adds figure 8 of the Raft paper, and `add_regimes` a succession of leaders by partitions.
            Some(Source::LeadersInTurn) => self.add_in_turn() || self.add_regimes(),
            Some(Source::RotatingQuorums) if self.elects() || self.recovers() => self.add_regimes(),
            Some(Source::CompetingCandidates) => self.add_rivals(),
            // `add_stories` adds the stories of broadcasts, which real systems only get if they elect leaders.
            Some(Source::RotatingQuorums | Source::Broadcasts) if self.elects() || !self.setting.is_real() => {
                self.add_stories()
            }
            _ => false,
        }
    }

    /// Fits the requests and the run's settings to the faults.
    pub(super) fn finish(&mut self) {
        // `faulty` nodes stay down or cut off when all other faults end. There must be none if another node has
        // `damaged` files or leaves: the rest have to be a majority.
        if !self.damaged.is_empty() || self.plan.faults.iter().any(|fault| fault.fault.changes_members()) {
            self.plan.faulty.clear();
        }
        // With two nodes, some stories leave no link to cut.
        self.plan.faults.retain(
            |fault| !matches!(&fault.fault, Kind::Partition { cut, around_leader: None, .. } if cut.is_empty()),
        );
        self.remove_prevented_faults();

        // Add clients that keep their locks until the end, drop the requests in periods that scenes want quiet, and
        // move requests away from dead nodes. The later steps need them sorted by time.
        self.maybe_add_long_holders();
        self.empty_quiet_times();
        self.redirect_from_dead_nodes();
        self.sort();

        // Steer requests to the links that have faults, unless scenes have brought their own requests or the plan
        // begins before the nodes are ready.
        if self.plan.scenes.is_empty() && !self.plan.surroundings.from_first_start {
            self.aim();
        }

        // Settle the keys and value sizes first. The scenes' last reads need the keys, and the bodies need all
        // requests.
        self.shape_data();
        self.finish_scenes();
        self.add_details();
    }

    /// Adds the plan's `surroundings` (how clients, services and disks behave), and the bodies of the requests.
    pub(super) fn add_details(&mut self) {
        let setting = self.setting;
        self.draw_surroundings();
        self.plan.surroundings.lease_ms = if setting.asks == Ask::Acquire { setting.features.lease_ms } else { None };
        let has_overtime = setting.is_real() && !self.plan.requested.is_empty() && !self.is_like_maelstrom();
        self.plan.surroundings.overtime_us = has_overtime.then(|| OVERTIME.saturating_mul(self.patience_us()));

        // An overwrite, or a dequeue without a reply, could hide a lost write. With `keeps_evidence`, clients read a
        // key after a fault before they overwrite it.
        let may_hide_losses =
            setting.asks == Ask::Enqueue || self.workload.storage.is_some_and(|storage| storage.has_overwrites());
        self.plan.surroundings.keeps_evidence = may_hide_losses && !self.is_like_maelstrom();
        // For the same reason, some plans dequeue only after all faults have ended.
        self.maybe_postpone_dequeues();

        // Clients may add an element to a set twice, if the system allows that.
        self.plan.surroundings.repeats_elements = setting.features.repeats_elements && setting.asks == Ask::Add;
        // In a real system, nodes that stay faulty return once the others are checked, and are then checked too.
        self.plan.surroundings.faulty_return = setting.is_real();
        self.add_torn_writes();
        self.draw_disk();

        if self.has_no_requests() {
            // The user's own tests make the load. The requests were needed only to draw the scenes.
            self.plan.operations.clear();
            self.plan.sizes.clear();
        }
        if let Some(bodies) = self.workload.bodies {
            (bodies.draw)(&mut self.plan, setting, &mut self.chance);
        }
        // Redirect the requests for nodes that serve no clients.
        self.send_to_adapters();
    }
}

/// Whether a seed is among the quarter that get scenes.
pub(super) fn chooses_scenes(seed: u64) -> bool {
    mix(seed, &[SCENES]).is_multiple_of(4)
}
