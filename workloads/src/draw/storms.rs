//! Draws storms.
//!
//! Deep bugs in consensus need several changes of the leader, each broken off half-way. Slow links make an election
//! last long enough to be hit, and bare majorities leave no spare node to cover for a bug. Each run switches each fault
//! on or off, and draws its parameters log-uniformly (swarm testing, Groce et al. 2012). A storm knows the system's
//! model, but no algorithm.

use rand::seq::SliceRandom;

use super::links::{links_between, partition_of};
use super::requested::{selection, targets};
use super::{DrawError, PlanBuilder, Wishes, check_size, steady_request_count};
use crate::plan::{Direction, Kind, Link, Plan, Scene, When};
use crate::setting::Setting;
use crate::workloads::Pattern;

/// The shortest and the longest storm, in multiples of the patience.
const LENGTH: (u64, u64) = (3, 40);
/// Replaces [`LENGTH`] for single-value consensus.
const LENGTH_OF_ONE_DECISION: (u64, u64) = (1, 10);
/// The time-outs that a user's node may have, us.
const UNKNOWN_PATIENCE_US: (u64, u64) = (100_000, 2_000_000);
/// The most partitions in a storm.
const PARTITIONS_MAX: u64 = 60;
/// The faults that storms consist of.
const FAULTS: [&str; 9] =
    ["loss", "jitter", "duplicate", "reorder", "partition", "kill", "restart", "lose-unsynced", "pause"];

/// The limits within which a storm draws its length and rate.
#[derive(Clone, Copy, Debug, Default)]
pub struct StormLimits {
    /// Whether the storm must have the length in the options.
    pub keeps_length: bool,
    /// Whether the storm must have the rate in the options.
    pub keeps_rate: bool,
    /// The longest main phase, us.
    pub length_max_us: Option<u64>,
}

/// A storm under construction. It hits the nodes of one role.
struct Storm<'a> {
    builder: PlanBuilder<'a>,
    /// The nodes of other roles whose links with the storm's role are disturbed, if that role has no links within
    /// itself.
    link_peers: Vec<String>,
    /// The unit of the storm's times, us.
    patience_us: u64,
    /// The nodes that the model lets the storm crash or leave faulty.
    victims: Vec<String>,
}

/// Draws a storm with the faults in `options`. `None` if they include no fault that storms use, or if no storm fits the
/// limits.
///
/// # Errors
/// As for [`super::draw`].
pub fn draw_storm(
    setting: &Setting,
    options: &Wishes,
    limits: StormLimits,
    seed: u64,
) -> Result<Option<Plan>, DrawError> {
    let workload = selection::workload(&options.workload, setting)?;
    check_size(setting, options)?;

    let (mut allowed_faults, _) = targets::choose(setting, options)?;
    allowed_faults.retain(|allowed| allowed.aim.is_none() && FAULTS.contains(&allowed.fault.name));
    let roles = setting.by_role();
    let mut builder = PlanBuilder::new((setting, &roles), options, workload, allowed_faults, seed);
    let role = builder.choose_role_of_storm();
    let mut storm = Storm::new(builder, role);
    if !storm.choose_length(limits) {
        return Ok(None);
    }

    // The builder draws for `plan.nodes`. Requests go to the nodes that serve clients, the base latency applies to all
    // nodes, and faults hit the storm's role.
    storm.builder.plan.nodes = setting.serving_nodes();
    storm.add_requests(limits);
    storm.builder.plan.nodes.clone_from(&setting.nodes);
    storm.builder.add_base_latency();
    storm.builder.plan.nodes.clone_from(&roles[role].nodes);

    if !storm.add_faults() {
        return Ok(None);
    }
    storm.add_ending();

    // Complete the plan for the whole system.
    let Storm { mut builder, .. } = storm;
    builder.redirect_from_dead_nodes();
    builder.plan.nodes.clone_from(&setting.nodes);
    if builder.has_no_requests() {
        // Only a scene waits until the user's tests have reached a server.
        builder.plan.scenes.push(Scene::new(0, setting.recovery_us(), None));
    }
    builder.sort();
    builder.vary_data();
    builder.add_details();
    Ok(Some(builder.plan))
}

impl PlanBuilder<'_> {
    /// Chooses the role that the storm hits, and keeps only its faults. Returns its index: 0, unless the system has
    /// clients of its own.
    fn choose_role_of_storm(&mut self) -> usize {
        let mut role = 0;
        if self.setting.has_tested_clients() && !self.allowed_faults.is_empty() {
            let mut allowed_faults = self.allowed_faults.clone();
            self.keep_servers_or_clients(&mut allowed_faults);
            role = self.rng.any_of(&allowed_faults).role;
        }
        self.allowed_faults.retain(|allowed| allowed.role == role);
        self.fault_kinds = targets::distinct_kinds(self.allowed_faults.iter());
        role
    }
}

impl<'a> Storm<'a> {
    fn new(mut builder: PlanBuilder<'a>, role: usize) -> Self {
        let mut patience_us = builder.setting.assumed_patience_us();
        if builder.setting.has_user_nodes && builder.rng.one_in(2) {
            patience_us = builder.rng.log_uniform(UNKNOWN_PATIENCE_US.0, UNKNOWN_PATIENCE_US.1);
        }
        let mut victims = builder.roles[role].nodes.clone();
        victims.shuffle(&mut builder.rng);
        victims.truncate(builder.roles[role].faulty_max as usize);

        let setting = builder.setting;
        let mut link_peers = Vec::new();
        if let Some(storm_role) =
            setting.roles.get(role).filter(|storm_role| !setting.roles_communicate(storm_role, storm_role))
        {
            let talking = setting.roles.iter().filter(|other| setting.roles_communicate(storm_role, other));
            link_peers.extend(talking.flat_map(|other| other.nodes.clone()));
        }
        Self { builder, link_peers, patience_us, victims }
    }

    /// Draws the storm's length, and returns whether it fits the limits.
    fn choose_length(&mut self, limits: StormLimits) -> bool {
        let longest_us = limits.length_max_us.unwrap_or(u64::MAX);
        let (min, max) = if self.builder.setting.decides_one_value() { LENGTH_OF_ONE_DECISION } else { LENGTH };
        let shortest_us = min * self.patience_us;
        if !limits.keeps_length {
            self.builder.plan.length_us =
                self.builder.rng.log_uniform(shortest_us, longest_us.min(max * self.patience_us));
        }
        (shortest_us..=longest_us).contains(&self.builder.plan.length_us)
    }

    fn add_requests(&mut self, limits: StormLimits) {
        let builder = &mut self.builder;
        let pattern = builder.workload.pattern;
        if limits.keeps_rate {
            return builder.draw_requests(
                pattern,
                steady_request_count(&Wishes { length_us: builder.plan.length_us, ..builder.options.clone() }),
            );
        }
        let count = builder.rng.log_uniform(3, 20);
        match pattern {
            _ if builder.setting.decides_one_value() => self.add_bursts(count, 1, self.builder.plan.length_us / 8),
            Pattern::Steady | Pattern::Bursts => {
                let size_max = if pattern == Pattern::Bursts {
                    builder.options.burst_size.into()
                } else {
                    builder.rng.any_of(&[1, 1, 4])
                };
                self.add_bursts(count, size_max, self.builder.plan.length_us);
            }
            Pattern::Clients => builder.draw_requests(pattern, count),
            Pattern::Conversations => builder.draw_requests(pattern, count * 3),
            // Nothing but the replies shows what such nodes have done.
            Pattern::Contended => builder.draw_requests(pattern, count * 8),
        }
    }

    fn add_bursts(&mut self, count: u64, size_max: u64, before_us: u64) {
        for _ in 0..count {
            let at_us = self.builder.rng.random_range(0..before_us);
            let node = self.builder.any_node();
            for _ in 0..self.builder.rng.log_uniform(1, size_max) {
                self.builder.add_workload_request(&node, When::AtUs(at_us));
            }
        }
    }

    /// Adds the storm's faults, and returns whether it could add any.
    fn add_faults(&mut self) -> bool {
        let before = self.builder.plan.faults.len();
        // With few kinds of fault, all may be switched off by chance.
        for _ in 0..20 {
            if self.builder.plan.nodes.len() > 1 || !self.link_peers.is_empty() {
                self.disturb_links();
                if self.switches_on("partition", 80) {
                    self.add_partitions();
                }
            }
            self.add_crashes();
            if self.switches_on("pause", 15) {
                self.add_pauses();
            }
            if self.builder.plan.faults.len() > before {
                return true;
            }
        }
        false
    }

    fn disturb_links(&mut self) {
        let links = self.links(|_, _| true);
        // After heavy loss or long delays, TCP backs off for longer than any system is given to recover.
        let is_real = self.builder.setting.is_real();
        let mut faults = Vec::new();
        if self.switches_on("loss", 70) {
            let chance_ppm = if is_real { self.draw_chance_ppm(2, 15) } else { self.draw_chance_ppm(10, 70) };
            faults.push(Kind::Loss { chance_ppm, links: links.clone() });
        }
        if self.switches_on("jitter", 70) {
            faults.push(Kind::Jitter {
                delay_max_us: self.draw_time_us(3, if is_real { 20 } else { 50 }),
                mean_us: 0,
                links: links.clone(),
            });
        }
        if self.switches_on("duplicate", 30) {
            faults.push(Kind::Duplicate { chance_ppm: 200_000, links: links.clone() });
        }
        if self.switches_on("reorder", 80) {
            let latest_us = if is_real { self.patience_us / 2 } else { self.builder.plan.length_us / 2 };
            for _ in 0..self.builder.rng.random_range(1..=if is_real { 1 } else { 4 }) {
                let delay_us = self.builder.rng.log_uniform(self.patience_us / 10, latest_us);
                faults.push(Kind::Reorder { chance_ppm: self.draw_chance_ppm(5, 40), delay_us, links: links.clone() });
            }
        }
        for fault in faults {
            self.builder.add_fault(When::AtUs(0), None, fault);
        }
    }

    /// Adds partitions one after another, each with a bare majority on one side.
    fn add_partitions(&mut self) {
        let length_us = self.builder.plan.length_us;
        let usual_us = self.draw_time_us(30, 300).max(length_us / PARTITIONS_MAX);
        let mut nodes = self.builder.plan.nodes.clone();
        let mut at_us = 0;
        while at_us < length_us {
            nodes.shuffle(&mut self.builder.rng);
            let minority = &nodes[..((nodes.len() - 1) / 2).max(1)];
            let cut = self.links(|from, to| minority.contains(from) != minority.contains(to));
            let for_us = self.builder.rng.log_uniform(usual_us * 3 / 10, usual_us * 3);
            let mode = self.builder.draw_partition_mode();
            self.builder.add_fault(When::AtUs(at_us), Some(for_us), partition_of(mode, cut));
            // Two nodes can be cut in only one way, so leave a break, or the partitions would merge into one.
            at_us += if nodes.len() <= 2 { 2 * for_us } else { for_us };
        }
    }

    fn add_crashes(&mut self) {
        if self.victims.is_empty() || !self.with_chance(60) {
            return;
        }
        if !self.builder.setting.nodes_restart() {
            let count = if self.builder.allows_fault("kill") {
                self.builder.rng.log_uniform(1, self.victims.len() as u64)
            } else {
                0
            };
            for _ in 0..count {
                let at_us = self.any_moment();
                self.builder.add_kill(at_us);
            }
            return;
        }
        // Nodes restart at once. A real node needs about its patience to get back into the cluster, so it gets fewer
        // crashes.
        let max = if self.builder.setting.is_real() { self.builder.plan.length_us / self.patience_us / 2 } else { 30 };
        for _ in 0..self.builder.rng.log_uniform(1, max.min(30)) {
            let when = When::AtUs(self.any_moment());
            let node = self.builder.rng.any_of(&self.victims);
            if self.switches_on("lose-unsynced", 50) {
                self.builder.add_fault(
                    when,
                    Some(1),
                    Kind::LoseUnsynced { node, keep_ppm: 0, wait_us: 0, new_file: false },
                );
            } else if self.builder.allows_fault("restart") {
                self.builder.add_fault(when, None, Kind::Restart { node });
            } else if self.builder.allows_fault("kill") {
                self.builder.add_fault(when, Some(1), Kind::Kill { node });
            }
        }
    }

    fn add_pauses(&mut self) {
        for _ in 0..self.builder.rng.log_uniform(1, 8) {
            let at_us = self.any_moment();
            let for_us = self.draw_time_us(30, 300);
            let node = self.builder.any_node();
            if !self.builder.timeline().is_paused(&node, at_us..at_us + for_us) {
                self.builder.add_fault(When::AtUs(at_us), Some(for_us), Kind::Pause { node });
            }
        }
    }

    /// May leave a minority faulty, or skip the probes. A heal that reaches every node, and a last request to each,
    /// would help a stuck node along.
    fn add_ending(&mut self) {
        let setting = self.builder.setting;
        if !self.builder.setting.nodes_restart() || self.builder.imitates_maelstrom() || setting.has_roles() {
            return;
        }
        // Skip the probes only without crashes, after which no node may remember any request.
        let has_crashes = self.builder.plan.faults.iter().any(|fault| fault.fault.is_crash());
        if !has_crashes && !setting.is_real() && !setting.has_user_nodes && self.with_chance(50) {
            self.builder.plan.unprobed.clone_from(&setting.nodes);
        }
        if setting.consensus && self.builder.allows_fault("kill") && self.switches_on("partition", 50) {
            self.builder.plan.faulty = self.victims.iter().take((setting.nodes.len() - 1) / 2).cloned().collect();
            self.builder.plan.faulty.sort();
        }
    }

    /// Switches an allowed fault on with this chance.
    fn switches_on(&mut self, fault: &str, percent: u32) -> bool {
        self.builder.allows_fault(fault) && self.with_chance(percent)
    }

    fn with_chance(&mut self, percent: u32) -> bool {
        self.builder.rng.random_range(0..100) < percent
    }

    /// Draws a probability between these percentages, in millionths.
    fn draw_chance_ppm(&mut self, min: u64, max: u64) -> u32 {
        self.builder.rng.log_uniform(min * 10_000, max * 10_000) as u32
    }

    /// Draws a time between these percentages of the patience.
    fn draw_time_us(&mut self, min: u64, max: u64) -> u64 {
        self.builder.rng.log_uniform(self.patience_us * min / 100, self.patience_us * max / 100)
    }

    fn any_moment(&mut self) -> u64 {
        self.builder.rng.random_range(0..self.builder.plan.length_us)
    }

    /// The storm's links for which `is_wanted(from, to)` is true.
    fn links(&self, is_wanted: impl Fn(&String, &String) -> bool) -> Vec<Link> {
        let nodes = &self.builder.plan.nodes;
        let mut all = Vec::new();
        for node in nodes {
            all.extend(match self.link_peers.is_empty() {
                true => links_between(node, nodes, Direction::Out),
                false => links_between(node, &self.link_peers, Direction::Both),
            });
        }
        all.retain(|(from, to)| from != to && is_wanted(from, to));
        all
    }
}
