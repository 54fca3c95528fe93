//! Storms: plans with few requests, and with faults from beginning to end.
//!
//! Deep mistakes in consensus need several changes of the leader, each broken off half-way. Slow links make an election last long
//! enough to be hit, and bare majorities leave no spare node to cover for a mistake. Each run switches each fault on or off, and draws
//! its numbers log-uniformly (swarm testing, Groce et al. 2012). A storm knows the system's model, but no algorithm.

use rand::seq::SliceRandom;

use super::requested::selection;
use super::scenes::links::links;
use super::{Draft, DrawError, Wishes, check_size, steady};
use crate::plan::{Direction, Kind, Link, Plan, Scene, When};
use crate::setting::Setting;
use crate::workloads::Pattern;

/// The shortest and the longest storm, in times the patience.
const LENGTH: (u64, u64) = (3, 40);
/// The same where nodes decide only once.
const LENGTH_OF_ONE_DECISION: (u64, u64) = (1, 10);
/// The time-outs that a user's node may have, us.
const UNKNOWN_PATIENCE_US: (u64, u64) = (100_000, 2_000_000);
/// The most partitions in a storm.
const PARTITIONS_MAX: u64 = 60;
/// The faults that storms consist of.
const FAULTS: [&str; 9] =
    ["loss", "jitter", "duplicate", "reorder", "partition", "kill", "restart", "lose-unsynced", "pause"];

/// What a storm may not choose for itself.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct StormLimits {
    /// Whether it has the length in the wishes.
    pub keeps_length: bool,
    /// Whether it has their rate.
    pub keeps_rate: bool,
    /// The longest main phase, us.
    pub length_max_us: Option<u64>,
}

/// A storm in the making. It hits the nodes of one role.
struct Storm<'a> {
    draft: Draft<'a>,
    /// The nodes of other roles whose links with that role it disturbs, if the role has no links within itself.
    outsiders: Vec<String>,
    /// The unit of its times, us.
    patience_us: u64,
    /// The nodes that the model lets it crash or leave faulty.
    victims: Vec<String>,
}

/// Draws a storm with the faults in `wishes`; `None` if they have none of its faults, or if no storm fits the limits.
///
/// # Errors
/// As for [`super::draw`].
pub fn draw_storm(
    setting: &Setting,
    wishes: &Wishes,
    limits: StormLimits,
    seed: u64,
) -> Result<Option<Plan>, DrawError> {
    let workload = selection::workload(&wishes.workload, setting)?;
    check_size(setting, wishes)?;
    let (mut targets, _) = selection::choose(setting, wishes)?;
    targets.retain(|target| target.aim.is_none() && FAULTS.contains(&target.fault.name));
    let roles = setting.by_role();
    let mut draft = Draft::new((setting, &roles), wishes, workload, targets, seed);
    let role = draft.choose_role_of_storm();
    let mut storm = Storm::new(draft, role);
    if !storm.choose_length(limits) {
        return Ok(None);
    }
    storm.draft.plan.nodes = setting.serving();
    storm.add_requests(limits);
    storm.draft.plan.nodes.clone_from(&setting.nodes);
    storm.draft.add_base_latency();
    storm.draft.plan.nodes.clone_from(&roles[role].nodes);
    if !storm.add_faults() {
        return Ok(None);
    }
    storm.add_ending();
    let Storm { mut draft, .. } = storm;
    draft.redirect_from_dead_nodes();
    draft.plan.nodes.clone_from(&setting.nodes);
    if draft.has_no_requests() {
        // Only a scene waits until the user's tests have reached a server.
        draft.plan.scenes.push(Scene::new(0, setting.bound_ms.saturating_mul(1_000), None));
    }
    draft.sort();
    draft.shape_data();
    draft.add_details();
    Ok(Some(draft.plan))
}

impl Draft<'_> {
    /// Keeps the targets of one role, and returns its position: the main role, unless the system has clients of its own.
    fn choose_role_of_storm(&mut self) -> usize {
        let mut role = 0;
        if self.setting.has_tested_clients() && !self.targets.is_empty() {
            let mut targets = self.targets.clone();
            self.keep_one_side(&mut targets);
            role = self.any_of(&targets).role;
        }
        self.targets.retain(|target| target.role == role);
        self.faults = selection::faults_of(self.targets.iter());
        role
    }
}

impl<'a> Storm<'a> {
    fn new(mut draft: Draft<'a>, role: usize) -> Self {
        let mut patience_us = draft.patience_us();
        if draft.setting.foreign && draft.one_in(2) {
            patience_us = draft.log_uniform(UNKNOWN_PATIENCE_US.0, UNKNOWN_PATIENCE_US.1);
        }
        let mut victims = draft.roles[role].nodes.clone();
        victims.shuffle(&mut draft.chance);
        victims.truncate(draft.roles[role].faulty_max as usize);

        let setting = draft.setting;
        let mut outsiders = Vec::new();
        if let Some(own) = setting.features.roles.get(role).filter(|own| !setting.talk(own, own)) {
            let talking = setting.features.roles.iter().filter(|other| setting.talk(own, other));
            outsiders.extend(talking.flat_map(|other| other.nodes.clone()));
        }
        Self { draft, outsiders, patience_us, victims }
    }

    /// Returns whether it fits the limits.
    fn choose_length(&mut self, limits: StormLimits) -> bool {
        let longest_us = limits.length_max_us.unwrap_or(u64::MAX);
        let (least, most) = if self.draft.decides_once() { LENGTH_OF_ONE_DECISION } else { LENGTH };
        let shortest_us = least * self.patience_us;
        if !limits.keeps_length {
            self.draft.plan.length_us = self.draft.log_uniform(shortest_us, longest_us.min(most * self.patience_us));
        }
        (shortest_us..=longest_us).contains(&self.draft.plan.length_us)
    }

    fn add_requests(&mut self, limits: StormLimits) {
        let draft = &mut self.draft;
        let pattern = draft.workload.pattern;
        if limits.keeps_rate {
            return draft
                .draw_requests(pattern, steady(&Wishes { length_us: draft.plan.length_us, ..draft.options.clone() }));
        }
        let count = draft.log_uniform(3, 20);
        match pattern {
            _ if draft.decides_once() => self.add_bursts(count, 1, self.draft.plan.length_us / 8),
            Pattern::Steady | Pattern::Bursts => {
                let size_max =
                    if pattern == Pattern::Bursts { draft.options.burst_size.into() } else { draft.any_of(&[1, 1, 4]) };
                self.add_bursts(count, size_max, self.draft.plan.length_us);
            }
            Pattern::Clients => draft.draw_requests(pattern, count),
            Pattern::Chains => draft.draw_requests(pattern, count * 3),
            // Nothing but the replies shows what such nodes have done.
            Pattern::Contended => draft.draw_requests(pattern, count * 8),
        }
    }

    fn add_bursts(&mut self, count: u64, size_max: u64, before_us: u64) {
        for _ in 0..count {
            let at_us = self.draft.chance.random_range(0..before_us);
            let node = self.draft.any_node();
            for _ in 0..self.draft.log_uniform(1, size_max) {
                self.draft.broadcast(&node, When::AtUs(at_us));
            }
        }
    }

    /// Returns whether it could add any.
    fn add_faults(&mut self) -> bool {
        let before = self.draft.plan.faults.len();
        // With few kinds of fault, all may be switched off by chance.
        for _ in 0..20 {
            if self.draft.plan.nodes.len() > 1 || !self.outsiders.is_empty() {
                self.disturb_links();
                if self.is_on("partition", 80) {
                    self.add_partitions();
                }
            }
            self.add_crashes();
            if self.is_on("pause", 15) {
                self.add_pauses();
            }
            if self.draft.plan.faults.len() > before {
                return true;
            }
        }
        false
    }

    fn disturb_links(&mut self) {
        let links = self.links(|_, _| true);
        // After heavy loss or long delays, TCP backs off for longer than any system is given to recover.
        let is_real = self.draft.setting.is_real();
        let mut faults = Vec::new();
        if self.is_on("loss", 70) {
            let chance_ppm = if is_real { self.share_ppm(2, 15) } else { self.share_ppm(10, 70) };
            faults.push(Kind::Loss { chance_ppm, links: links.clone() });
        }
        if self.is_on("jitter", 70) {
            faults.push(Kind::Jitter {
                delay_max_us: self.time_us(3, if is_real { 20 } else { 50 }),
                mean_us: 0,
                links: links.clone(),
            });
        }
        if self.is_on("duplicate", 30) {
            faults.push(Kind::Duplicate { chance_ppm: 200_000, links: links.clone() });
        }
        if self.is_on("reorder", 80) {
            let latest_us = if is_real { self.patience_us / 2 } else { self.draft.plan.length_us / 2 };
            for _ in 0..self.draft.chance.random_range(1..=if is_real { 1 } else { 4 }) {
                let delay_us = self.draft.log_uniform(self.patience_us / 10, latest_us);
                faults.push(Kind::Reorder { chance_ppm: self.share_ppm(5, 40), delay_us, links: links.clone() });
            }
        }
        for fault in faults {
            self.draft.add(When::AtUs(0), None, fault);
        }
    }

    /// One after another, each with a bare majority on one side.
    fn add_partitions(&mut self) {
        let length_us = self.draft.plan.length_us;
        let usual_us = self.time_us(30, 300).max(length_us / PARTITIONS_MAX);
        let mut nodes = self.draft.plan.nodes.clone();
        let mut at_us = 0;
        while at_us < length_us {
            nodes.shuffle(&mut self.draft.chance);
            let minority = &nodes[..((nodes.len() - 1) / 2).max(1)];
            let cut = self.links(|from, to| minority.contains(from) != minority.contains(to));
            let for_us = self.draft.log_uniform(usual_us * 3 / 10, usual_us * 3);
            let mode = self.draft.mode();
            self.draft.add(
                When::AtUs(at_us),
                Some(for_us),
                Kind::Partition { shape: String::new(), mode, cut, around_leader: None },
            );
            // One or two nodes have only one way to be cut.
            at_us += if nodes.len() <= 2 { 2 * for_us } else { for_us };
        }
    }

    fn add_crashes(&mut self) {
        if self.victims.is_empty() || !self.with_chance(60) {
            return;
        }
        if !self.draft.recovers() {
            let count =
                if self.draft.allows_fault("kill") { self.draft.log_uniform(1, self.victims.len() as u64) } else { 0 };
            for _ in 0..count {
                let at_us = self.any_moment();
                self.draft.begin_kill(at_us);
            }
            return;
        }
        // A real node needs about its patience to get back into the cluster.
        let most = if self.draft.setting.is_real() { self.draft.plan.length_us / self.patience_us / 2 } else { 30 };
        for _ in 0..self.draft.log_uniform(1, most.min(30)) {
            let when = When::AtUs(self.any_moment());
            let node = self.draft.any_of(&self.victims);
            if self.is_on("lose-unsynced", 50) {
                self.draft.add(when, Some(1), Kind::LoseUnsynced { node, keep_ppm: 0, wait_us: 0, new_file: false });
            } else if self.draft.allows_fault("restart") {
                self.draft.add(when, None, Kind::Restart { node });
            } else if self.draft.allows_fault("kill") {
                self.draft.add(when, Some(1), Kind::Kill { node });
            }
        }
    }

    fn add_pauses(&mut self) {
        for _ in 0..self.draft.log_uniform(1, 8) {
            let at_us = self.any_moment();
            let for_us = self.time_us(30, 300);
            let node = self.draft.any_node();
            if !self.draft.is_paused(&node, at_us..at_us + for_us) {
                self.draft.add(When::AtUs(at_us), Some(for_us), Kind::Pause { node });
            }
        }
    }

    /// A heal that reaches every node, and a last request to each, would help a stuck node along.
    fn add_ending(&mut self) {
        let setting = self.draft.setting;
        if !self.draft.recovers() || self.draft.is_like_maelstrom() || setting.has_roles() {
            return;
        }
        // After a crash, no node may remember any request.
        let has_crashes = self.draft.plan.faults.iter().any(|fault| fault.fault.ends_lives());
        if !has_crashes && !setting.is_real() && !setting.foreign && self.with_chance(50) {
            self.draft.plan.unprobed.clone_from(&setting.nodes);
        }
        if setting.consensus && self.draft.allows_fault("kill") && self.is_on("partition", 50) {
            self.draft.plan.faulty = self.victims.iter().take((setting.nodes.len() - 1) / 2).cloned().collect();
            self.draft.plan.faulty.sort();
        }
    }

    /// Switches an allowed fault on with this chance.
    fn is_on(&mut self, fault: &str, percent: u32) -> bool {
        self.draft.allows_fault(fault) && self.with_chance(percent)
    }

    fn with_chance(&mut self, percent: u32) -> bool {
        self.draft.chance.random_range(0..100) < percent
    }

    /// A share between these percentages.
    fn share_ppm(&mut self, least: u64, most: u64) -> u32 {
        self.draft.log_uniform(least * 10_000, most * 10_000) as u32
    }

    /// A time between these percentages of the patience.
    fn time_us(&mut self, least: u64, most: u64) -> u64 {
        self.draft.log_uniform(self.patience_us * least / 100, self.patience_us * most / 100)
    }

    fn any_moment(&mut self) -> u64 {
        self.draft.chance.random_range(0..self.draft.plan.length_us)
    }

    fn links(&self, is_wanted: impl Fn(&String, &String) -> bool) -> Vec<Link> {
        let nodes = &self.draft.plan.nodes;
        let mut all = Vec::new();
        for node in nodes {
            all.extend(match self.outsiders.is_empty() {
                true => links(node, nodes, Direction::Out),
                false => links(node, &self.outsiders, Direction::Both),
            });
        }
        all.retain(|(from, to)| from != to && is_wanted(from, to));
        all
    }
}
