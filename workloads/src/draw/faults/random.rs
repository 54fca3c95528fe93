//! Draws the faults of a plan that has neither scenes nor templates. Each kind of fault gets one or two independent
//! series, in which faulty and healed periods alternate. Different series may overlap.
//!
//! Each run switches off some classes of faults, and some faults of the other classes (swarm testing). Each series
//! draws its own scale for the healed periods. The draws also depend on the plan so far: no node is paused twice at
//! once, and where two faults already block links, a third is usually skipped.

use crate::draw::faults::links::Strength;
use crate::draw::timeline::is_blocking;
use crate::draw::{Latency, PlanBuilder, overlaps};
use crate::faults::{ACTION, is_pause};
use crate::plan::{Kind, When};

/// A faulty or healed period lasts at least this long, us, if the run is long enough.
const PERIOD_MIN_US: u64 = 50_000;
/// Replaces [`PERIOD_MIN_US`] for single-value consensus, which is over soon.
const BALLOT_MIN_US: u64 = 1_000;
/// A faulty period lasts at most this long, us.
const PERIOD_MAX_US: u64 = 4_000_000;
/// The shortest pause, us. A pause needs no frames in flight to hit, so it may be shorter than other faults.
const PAUSE_MIN_US: u64 = 1_000;
/// The most faults in a series.
const SERIES_MAX: usize = 40;
/// The most faults at fixed intervals.
const INTERVALS_MAX: usize = 10_000;
/// Once a plan's faults name this many links, no more are drawn: with 100 nodes a single one names up to 9,900.
const LINKS_MAX: usize = 100_000;

impl PlanBuilder<'_> {
    /// Adds one or two series of each fault in this run's swarm.
    pub(in crate::draw) fn add_random_faults(&mut self) {
        let enabled = self.draw_enabled_faults();
        // Kills first: the other faults look for nodes that are alive.
        if !self.setting.nodes_restart()
            && (enabled.contains(&"kill") || self.plan.requested.iter().any(|name| name == "kill"))
        {
            self.draw_kills();
        }

        let nodes_restart = self.setting.nodes_restart();
        for name in enabled.into_iter().filter(|name| nodes_restart || *name != "kill") {
            // Only a link fault or an action gets a second series, and only if there are more than two nodes.
            let may_overlap_itself = !is_pause(name)
                && !self.is_crash_with_restart(name)
                && !self.is_degradation(name)
                && self.plan.nodes.len() > 2;
            let series_count = if may_overlap_itself && self.rng.one_in(4) { 2 } else { 1 };
            for _ in 0..series_count {
                self.add_series(name);
            }
        }
    }

    /// Adds one fault at a time. Equal periods without and with a fault alternate.
    pub(in crate::draw) fn fill_intervals(&mut self, interval_us: u64) {
        let interval_us = interval_us.max(1);
        let mut at_us = interval_us;
        while at_us < self.plan.length_us && self.plan.faults.len() < INTERVALS_MAX && !self.fault_kinds.is_empty() {
            let name = self.fault_kinds[self.rng.random_range(0..self.fault_kinds.len())].name;
            self.try_add_fault(name, at_us, interval_us.min(self.plan.length_us - at_us));
            at_us = at_us.saturating_add(interval_us.saturating_mul(2));
        }
    }

    /// Delays all links from the beginning until the heal, like Maelstrom's `--latency`.
    pub(in crate::draw) fn add_base_latency(&mut self) {
        let delay_us = self.options.latency_us;
        let nodes = &self.plan.nodes;
        if delay_us > 0 && nodes.len() > 1 {
            let links = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from.clone(), to.clone())));
            let links: Vec<_> = links.filter(|(from, to)| from != to).collect();
            self.add_fault(When::AtUs(0), None, self.options.latency.fault(delay_us, links.clone()));
            if self.imitates_maelstrom() && self.options.latency != Latency::Constant {
                // Jitter alone keeps the order, but in Maelstrom a fast frame overtakes a slow one.
                self.add_fault(When::AtUs(0), None, Kind::Reorder { chance_ppm: 1_000_000, delay_us: 1, links });
            }
        }
    }

    /// Draws the swarm. Each class is on or off, and at least one is on. A class that is on keeps most of its faults.
    fn draw_enabled_faults(&mut self) -> Vec<&'static str> {
        let mut enabled = Vec::new();
        let mut classes: Vec<&'static str> = self.fault_kinds.iter().map(|fault| fault.class).collect();
        classes.dedup();
        let always_enabled = self.rng.random_range(0..classes.len().max(1));
        for (at, class) in classes.into_iter().enumerate() {
            let is_off = self.rng.one_in(3) && at != always_enabled;
            let names: Vec<&'static str> =
                self.fault_kinds.iter().filter(|fault| fault.class == class).map(|fault| fault.name).collect();
            // A large class keeps half of its faults, and one with one or two faults keeps most.
            let class_size = u32::try_from(names.len()).expect("the table is short").min(6);
            let subset: Vec<&'static str> =
                names.iter().copied().filter(|_| !self.rng.one_in(2 + 6 / (1 + class_size))).collect();
            if !is_off {
                enabled.extend(if subset.is_empty() { names } else { subset });
            }
        }
        enabled
    }

    /// Kills one more node at this time, if the model allows it. A leader is usually spared: once it is dead, little
    /// happens that could go wrong.
    pub(in crate::draw) fn add_kill(&mut self, at_us: u64) {
        if self.kills_left() > 0 {
            let mut node = self.draw_survivor();
            if self.setting.leader && node == self.plan.nodes[0] && !self.rng.one_in(4) {
                node = self.draw_survivor();
            }
            self.victims.record_death(&node, at_us);
            self.add_fault(When::AtUs(at_us), None, Kind::Kill { node });
        }
    }

    /// The shortest faulty or healed period, us. It has to span a few requests, or the fault can't hit anything.
    pub(in crate::draw) fn shortest_period_us(&self) -> u64 {
        if self.setting.decides_one_value() {
            return BALLOT_MIN_US.min(self.plan.length_us / 4).max(1);
        }
        if let Some(patience_us) = self.setting.patience_us {
            // No node notices a shorter fault.
            return (patience_us / 2).min(self.plan.length_us / 4).max(1);
        }
        let request_gap_us = 1_000_000 / u64::from(self.options.rate.max(1));
        (PERIOD_MIN_US.max(4 * request_gap_us)).min(self.plan.length_us / 4).max(1)
    }

    fn draw_kills(&mut self) {
        let kills_max = self.kills_left();
        if kills_max == 0 {
            return;
        }
        // Mostly one or two: a run in which every node dies early shows little.
        let count = 1 + self.rng.random_range(0..kills_max.min(3)).min(self.rng.random_range(0..kills_max));
        for _ in 0..count {
            let at_us = self.plan.length_us / 10 + self.rng.random_range(0..=self.plan.length_us * 7 / 10);
            self.add_kill(at_us);
        }
    }

    /// Adds one fault after another, each followed by a healed period. The series draws its own bound for those
    /// periods.
    fn add_series(&mut self, name: &'static str) {
        let length_us = self.plan.length_us;
        let shortest_us = self.shortest_period_us();

        let patience_us = self.setting.patience_us;
        // Bound the healed periods. A real system needs a while until it is back from a crash.
        let healed_min_us =
            patience_us.filter(|_| self.is_crash_with_restart(name)).map_or(shortest_us, |patience_us| 2 * patience_us);
        let healed_max_us = (length_us >> self.rng.random_range(0..4)).max(healed_min_us);

        // Bound the faulty periods.
        let is_short = is_pause(name) && patience_us.is_none();
        let faulty_min_us = if is_short { PAUSE_MIN_US.min(shortest_us) } else { shortest_us };
        let longest_us = patience_us.map_or(PERIOD_MAX_US, |patience_us| 4 * patience_us);
        let faulty_max_us = (length_us / 2).clamp(shortest_us, longest_us.max(shortest_us));

        let mut at_us = self.rng.log_uniform(shortest_us, length_us / 2);
        for _ in 0..SERIES_MAX {
            if at_us + shortest_us > length_us || self.link_count > LINKS_MAX {
                return;
            }
            let lasts_us = self.rng.log_uniform(faulty_min_us, faulty_max_us);
            self.try_add_fault(name, at_us, lasts_us);
            at_us += lasts_us + self.rng.log_uniform(healed_min_us, healed_max_us);
        }
    }

    /// Adds the fault with this name, unless the plan's other faults leave no room for it at that time.
    pub(in crate::draw) fn try_add_fault(&mut self, name: &str, at_us: u64, lasts_us: u64) {
        let time = at_us..at_us.saturating_add(lasts_us);

        // If two faults block links already, a third is usually skipped.
        let blocks_links = matches!(name, "partition" | "flap" | "half-open");
        if blocks_links {
            let blocking = self.plan.faults.iter().filter(|fault| is_blocking(&fault.fault) && overlaps(fault, &time));
            if blocking.count() > 1 && !self.rng.one_in(4) {
                return;
            }
        }

        let kind = match name {
            name if self.is_crash_with_restart(name) => {
                let Some(kind) = self.draw_crash(name, time) else { return };
                kind
            }
            name if self.is_degradation(name) => return self.add_degradation(name, at_us, lasts_us, false),
            "kill" => return self.add_kill(at_us),
            "pause" | "stutter" => {
                let Some(node) = self.choose_running_node(time) else { return };
                if name == "pause" { Kind::Pause { node } } else { self.draw_stutter(node, lasts_us) }
            }
            "partition" => self.draw_partition(),
            ACTION => self.draw_action(None, None),
            name => {
                let links = self.draw_links();
                self.draw_link_fault(name, links, lasts_us, Strength::Random)
            }
        };
        self.add_timed_fault(When::AtUs(at_us), lasts_us, kind);
    }
}
