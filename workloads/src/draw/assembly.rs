//! Adds the faults to a plan that has its steady requests, and then fits the rest of the plan to those faults.
//!
//! The faults come from scenes, from templates or at random. Most steps draw from one random generator, so reordering
//! them would change the plan of every seed.
//!
//! The planner calls `draw_faults` and then `finish`.

use super::PlanBuilder;
use crate::chance::mix;
use crate::plan::{Ask, Kind};

/// A run is extended until each requested fault has had an effect, by at most this multiple of the patience.
const EXTENSION_MAX: u64 = 30;
/// Salts the hash that decides whether a plan has scenes.
const SCENES_SALT: u64 = 0x53_43_45_4E_45_53;

/// Where the faults of a plan without scenes come from: a family of templates, or random draws.
#[derive(Clone, Copy)]
enum FaultSource {
    AlternatingLeaders,
    RotatingQuorums,
    CompetingCandidates,
    Broadcasts,
    Random,
}

/// The odds of each source where leaders are elected, and elsewhere.
const ODDS_WITH_ELECTIONS: [(FaultSource, u32); 5] = [
    (FaultSource::AlternatingLeaders, 2),
    (FaultSource::RotatingQuorums, 5),
    (FaultSource::CompetingCandidates, 2),
    (FaultSource::Broadcasts, 1),
    (FaultSource::Random, 2),
];
const ODDS: [(FaultSource, u32); 3] =
    [(FaultSource::RotatingQuorums, 2), (FaultSource::Broadcasts, 4), (FaultSource::Random, 6)];

impl PlanBuilder<'_> {
    pub(super) fn draw_faults(&mut self) {
        // Only scenes can aim faults at one kind of node.
        if self.needs_roles() {
            return self.draw_scenes();
        }
        // With an interval, the user wants one fault at a time.
        if let Some(interval_us) = self.options.interval_us {
            if self.imitates_maelstrom() {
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
        if self.setting.decides_one_value() {
            self.disturb_competing_proposals();
        }
        let has_enough = self.maybe_add_scenes()
            || self.maybe_add_templates()
            || (self.setting.decides_one_value() && self.rng.one_in(2));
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
        let suits_system = !self.setting.is_real() && !self.setting.decides_one_value() && !self.imitates_maelstrom();
        chooses_scenes(self.plan.seed) && suits_system && self.add_scenes()
    }

    /// May add templates, and returns whether it did. Where leaders are elected, most are about their succession.
    fn maybe_add_templates(&mut self) -> bool {
        // Each `add_*` returns false if its template doesn't fit.
        match self.rng.by_odds(if self.setting.elects_leaders() { &ODDS_WITH_ELECTIONS } else { &ODDS }) {
            Some(FaultSource::AlternatingLeaders) => self.try_add_figure_8() || self.try_add_rotating_quorums(),
            Some(FaultSource::RotatingQuorums) if self.setting.elects_leaders() || self.setting.nodes_restart() => {
                self.try_add_rotating_quorums()
            }
            Some(FaultSource::CompetingCandidates) => self.try_add_competing_candidates(),
            // Real systems get the broadcast templates only if they elect leaders.
            Some(FaultSource::RotatingQuorums | FaultSource::Broadcasts)
                if self.setting.elects_leaders() || !self.setting.is_real() =>
            {
                self.try_add_broadcast_templates()
            }
            _ => false,
        }
    }

    /// Fits the requests and the run's settings to the faults.
    pub(super) fn finish(&mut self) {
        // `faulty` nodes stay down or cut off when all other faults end. There must be none if another node has
        // `damaged` files or leaves: the rest have to be a majority.
        if !self.victims.damaged.is_empty() || self.plan.faults.iter().any(|fault| fault.fault.changes_members()) {
            self.plan.faulty.clear();
        }
        // With two nodes, some templates leave no link to cut.
        self.plan.faults.retain(|fault| match &fault.fault {
            Kind::Partition { around_leader: None, .. } | Kind::SilentDrop { .. } | Kind::Call(_) => {
                !fault.fault.links().is_empty()
            }
            _ => true,
        });
        self.remove_prevented_faults();

        // Add clients that keep their locks until the end, drop the requests in periods that scenes want quiet, and
        // move requests away from dead nodes. The later steps need them sorted by time.
        self.maybe_add_long_holders();
        self.deferred.empty_quiet_times(&mut self.plan);
        self.redirect_from_dead_nodes();
        self.sort();

        // Steer requests to the links that have faults, unless scenes have brought their own requests or the plan
        // begins before the nodes are ready.
        if self.plan.scenes.is_empty() && !self.plan.surroundings.from_first_start {
            self.steer_requests_to_faults();
        }

        // Settle the keys and value sizes first. The scenes' last reads need the keys, and the bodies need all
        // requests.
        self.vary_data();
        self.finish_scenes();
        self.add_details();
    }

    /// Adds the plan's `surroundings` (how clients, services and disks behave), and the bodies of the requests.
    pub(super) fn add_details(&mut self) {
        let setting = self.setting;
        self.draw_surroundings();
        self.plan.surroundings.lease_ms = if setting.main_request == Ask::Acquire { setting.lease_ms } else { None };
        let may_extend = setting.is_real() && !self.plan.requested.is_empty() && !self.imitates_maelstrom();
        self.plan.surroundings.overtime_us =
            may_extend.then(|| EXTENSION_MAX.saturating_mul(self.setting.assumed_patience_us()));

        // An overwrite, or a dequeue without a reply, could hide a lost write. With `keeps_evidence`, clients read a
        // key after a fault before they overwrite it.
        let may_hide_losses = setting.main_request == Ask::Enqueue
            || self.workload.storage.is_some_and(|storage| storage.has_overwrites());
        self.plan.surroundings.keeps_evidence = may_hide_losses && !self.imitates_maelstrom();
        // To keep dequeues from hiding losses, some plans dequeue only after all faults have ended.
        self.maybe_postpone_dequeues();

        // Clients may add an element to a set twice, if the system allows that.
        self.plan.surroundings.repeats_elements = setting.repeats_elements && setting.main_request == Ask::Add;
        // In a real system, nodes that stay faulty return once the others are checked, and are then checked too.
        self.plan.surroundings.faulty_return = setting.is_real();
        // Requests show when a server works. Of other programs, only the logs do.
        let mut checked_roles = setting.roles.iter().filter(|role| role.is_checked);
        self.plan.surroundings.warms_up =
            setting.is_real() && checked_roles.any(|role| !role.serves || self.has_no_requests());
        self.add_torn_writes();
        self.draw_disk();

        if self.has_no_requests() {
            // The user's own tests make the load. The requests were needed only to draw the scenes.
            self.plan.operations.clear();
            self.plan.sizes.clear();
        }
        if let Some(bodies) = self.workload.bodies {
            (bodies.draw)(&mut self.plan, setting, &mut self.rng);
        }
        self.send_to_adapters();
    }

    /// Redirects the requests for nodes that have no adapter to nodes that have one.
    fn send_to_adapters(&mut self) {
        let serving = self.setting.serving_nodes();
        for operation in self.plan.operations.iter_mut().filter(|operation| !serving.contains(&operation.node)) {
            operation.node.clone_from(&serving[(operation.number % serving.len() as u64) as usize]);
        }
    }
}

/// Whether a seed is among the quarter that get scenes.
pub(super) fn chooses_scenes(seed: u64) -> bool {
    mix(seed, &[SCENES_SALT]).is_multiple_of(4)
}
