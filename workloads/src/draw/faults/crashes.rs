//! Faults that end lives, where the model lets nodes come back: whom they hit, and for how long.
//!
//! Where nodes have stable storage, anybody may crash at any time, all at once included. Where they come back with nothing, no
//! more than the model's number may be down or recovering at a time; how long a recovery takes nobody knows beforehand, so
//! such a plan chooses that many nodes, and no other ever crashes.

use std::ops::Range;

use crate::draw::{Draft, due_us};
use crate::faults::{FaultEntry, find};
use crate::plan::{Ask, Fault, Kind, LEADER, When};
use crate::setting::Crashes;

/// The shortest and the longest life that a crash loop lets a node have, us.
const LIFE_US: (u64, u64) = (200, 400_000);
/// The approximate start-up time of temblor's own nodes, us.
const START_US: u64 = 100_000;
/// A fault that drops unsynced data waits at most this long for a write, us.
const WRITE_US: u64 = 1_000_000;
/// Soon enough for a node to be asked before anything else happens to it, us.
const SOON_US: u64 = 1_000;
/// The most bytes that are damaged.
const BYTES_MAX: u64 = 4_096;

impl Draft<'_> {
    /// Whether crashed nodes come back.
    pub(in crate::draw) fn recovers(&self) -> bool {
        self.setting.crashes == Crashes::Recover
    }

    /// Whether a fault of this name ends lives of nodes that come back.
    pub(in crate::draw) fn reboots(&self, name: &str) -> bool {
        self.recovers() && find(name).is_some_and(FaultEntry::ends_lives)
    }

    /// A fault of this name; `None` if whom it could hit is down then.
    pub(in crate::draw) fn reboot(&mut self, name: &str, time: Range<u64>) -> Option<Kind> {
        let lasts_us = time.end - time.start;
        let lasts = lasts_us.max(4);
        let (down_us, up_us) = (self.log_uniform(1_000, (lasts / 2).max(1_000)), self.life_us());
        match name {
            "kill-all" => return Some(Kind::KillAll {}),
            "rolling-restart" => {
                let share = (lasts / self.plan.nodes.len() as u64).max(4);
                return Some(Kind::RollingRestart { down_us: share / 4, up_us: share / 4 * 3 });
            }
            _ => {}
        }
        let node = self.crashing(time)?;
        Some(self.crash(name, node, down_us, up_us, lasts_us))
    }

    /// The same, of this node where a fault of this name hits but one; `None` if the model does not let it crash.
    pub(in crate::draw) fn reboot_at(&mut self, name: &str, node: String, time: Range<u64>) -> Option<Kind> {
        if matches!(name, "kill-all" | "rolling-restart") {
            return self.reboot(name, time);
        }
        if !self.may_crash(&node) {
            return None;
        }
        self.comes_back(&node);
        let lasts_us = time.end - time.start;
        let (down_us, up_us) = (self.log_uniform(1_000, (lasts_us / 2).max(1_000)), self.life_us());
        Some(self.crash(name, node, down_us, up_us, lasts_us))
    }

    /// A fault of this name that hits one node.
    pub(in crate::draw) fn crash(&mut self, name: &str, node: String, down_us: u64, up_us: u64, lasts_us: u64) -> Kind {
        let node = if find(name).is_some_and(FaultEntry::damages) { self.damaged(node) } else { node };
        match name {
            "lose-unsynced" => self.lose_unsynced(node, lasts_us),
            "power-failure" => self.power_failure(node, lasts_us),
            "crash-at-io" => self.crash_at_io(node),
            "restart" => Kind::Restart { node },
            "crash-loop" => {
                let kills = self.chance.random_range(2..=5);
                Kind::CrashLoop { node, kills, down_us: (down_us / u64::from(kills)).max(1), up_us }
            }
            "crash-during-recovery" => Kind::CrashDuringRecovery { node, down_us, up_us },
            "torn-write" => Kind::TornWrite { node, bytes: self.log_uniform(1, BYTES_MAX) },
            "truncate-tail" => Kind::TruncateTail { node, bytes: self.log_uniform(1, BYTES_MAX) },
            "bitflip" => Kind::Bitflip { node, at_ppm: self.chance.random_range(0..1_000_000) },
            "wipe" => Kind::Wipe { node },
            "shutdown" => Kind::Shutdown { node },
            _ => Kind::Kill { node },
        }
    }

    /// How long such a fault lasts: the down time of what leaves its node down.
    pub(in crate::draw) fn down_us(&self, kind: &Kind, lasts_us: u64) -> Option<u64> {
        if kind.ends_lives() { (self.recovers() && kind.leaves_down()).then_some(lasts_us) } else { Some(lasts_us) }
    }

    /// The node that crashes in this time: one that is up then, sometimes the leader.
    fn crashing(&mut self, time: Range<u64>) -> Option<String> {
        if self.setting.durable && self.at_leader() {
            return Some(LEADER.to_owned());
        }
        let up = |node: &&String| !self.is_down(node, time.clone()) && self.may_crash(node);
        let up: Vec<&String> = self.plan.nodes.iter().filter(up).collect();
        if up.is_empty() {
            return None;
        }
        let node = up[self.chance.random_range(0..up.len())].clone();
        self.comes_back(&node);
        Some(node)
    }

    /// A node that crashes and comes back: the plan may crash it again.
    pub(in crate::draw) fn comes_back(&mut self, node: &str) {
        if !self.setting.durable && !self.victims.iter().any(|(victim, _)| victim == node) {
            self.victims.push((node.to_owned(), u64::MAX));
        }
    }

    /// Whether the model lets this node crash beside those that the plan crashes already.
    pub(in crate::draw) fn may_crash(&self, node: &str) -> bool {
        let known = self.victims.iter().any(|(victim, _)| victim == node);
        self.setting.durable || known || self.victims.len() < self.setting.faulty_max as usize
    }

    /// A node that no crash of this plan hits in this time, if there is one.
    fn any_node_up(&mut self, time: Range<u64>) -> String {
        let up = |node: &&String| !self.is_down(node, time.clone());
        let up: Vec<String> = self.plan.nodes.iter().filter(up).cloned().collect();
        if up.is_empty() { self.any_node() } else { up[self.chance.random_range(0..up.len())].clone() }
    }

    /// Whether a crash has a node down at some moment of this time, as far as the plan says when it crashes.
    pub(in crate::draw) fn is_down(&self, node: &str, time: Range<u64>) -> bool {
        self.is_down_besides(node, time, 0)
    }

    /// The same, whatever becomes of it by the fault of this id.
    pub(in crate::draw) fn is_down_besides(&self, node: &str, time: Range<u64>, id: u32) -> bool {
        let hits = |kind: &Kind| {
            let victims = kind.victims();
            kind.ends_lives() && (victims.is_empty() || victims.contains(&node))
        };
        let mut others = self.plan.faults.iter().filter(|fault| fault.id != id && hits(&fault.fault));
        others.any(|fault| self.has_down(fault, node, time.clone()))
    }

    /// Whether a fault that hits this node has it down at some moment of this time.
    pub(in crate::draw) fn has_down(&self, fault: &Fault, node: &str, time: Range<u64>) -> bool {
        let outage = |lasts: u64| (0, lasts.saturating_add(self.start_us()));
        let (after, lasts) = fault.for_us.map_or_else(|| self.outage(&fault.fault, node), outage);
        let begin = due_us(&fault.when).saturating_add(after);
        begin < time.end && time.start < begin.saturating_add(lasts)
    }

    /// How long a node takes to start, us. A real system also has to find its peers.
    fn start_us(&self) -> u64 {
        self.setting.patience_us.map_or(START_US, |patience_us| START_US.max(patience_us))
    }

    /// How long a crash loop lets a node live, us.
    fn life_us(&mut self) -> u64 {
        self.log_uniform(LIFE_US.0, self.setting.patience_us.unwrap_or(LIFE_US.1))
    }

    /// When a fault that starts its nodes again by itself has this one down: how long after it began, and for how long, us.
    fn outage(&self, kind: &Kind, node: &str) -> (u64, u64) {
        match kind {
            Kind::Restart { .. } => (0, self.start_us()),
            Kind::RollingRestart { down_us, up_us } => {
                let place = self.plan.nodes.iter().position(|other| other == node).unwrap_or(0);
                (place as u64 * (down_us + up_us), down_us + self.start_us())
            }
            Kind::CrashLoop { kills, down_us, up_us, .. } => {
                (0, u64::from(*kills) * (down_us + up_us) + self.start_us())
            }
            Kind::CrashDuringRecovery { down_us, up_us, .. } => (0, 2 * down_us + up_us + self.start_us()),
            _ => (0, u64::MAX),
        }
    }

    /// Unsynced data is lost at a node, or at the service if only it stores anything.
    fn lose_unsynced(&mut self, node: String, lasts_us: u64) -> Kind {
        let node = if self.setting.asks == Ask::Charge { self.plan.nodes[0].clone() } else { node };
        let keep_ppm = if self.one_in(2) { 0 } else { self.chance.random_range(0..1_000_000) };
        // Mostly any write will do; a compaction begins a new file.
        let new_file = self.one_in(3);
        Kind::LoseUnsynced { node, keep_ppm, wait_us: (lasts_us / 2).min(WRITE_US), new_file }
    }

    /// A fault of this name that finds somebody up.
    pub(in crate::draw) fn reboot_surely(&mut self, name: &str) {
        let is_ours = !self.setting.is_real() && !self.setting.foreign;
        if name == "lose-unsynced" && !self.setting.is_real()
            || is_ours && matches!(name, "power-failure" | "crash-at-io")
        {
            // A node that stores little does so at the start: a first vote, a first proposal.
            let lasts = (self.plan.length_us / 2).max(4);
            let node = self.any_node_up(0..lasts);
            self.comes_back(&node);
            let mut kind = match self.crash(name, node.clone(), 0, 0, lasts) {
                Kind::LoseUnsynced { node, keep_ppm, wait_us, .. } => {
                    Kind::LoseUnsynced { node, keep_ppm, wait_us, new_file: false }
                }
                other => other,
            };
            self.make_sure(&mut kind, lasts);
            self.add(When::AtUs(0), Some(lasts), kind);
            if self.wishes.rate > 0 {
                // So that there is something to be stored.
                self.broadcast(&node, When::AtUs(SOON_US.min(lasts / 16)));
            }
            return;
        }
        let lasts = (self.plan.length_us / 8).max(4);
        // Late if possible, so that it spoils no story.
        let begins = [10, 12, 8, 6, 4, 2, 0].map(|part| self.plan.length_us / 16 * part);
        if begins.into_iter().any(|begin| self.reboot_within(name, begin..begin + lasts)) {
            return;
        }
        let begin = self.make_room(self.plan.length_us, lasts);
        if !self.reboot_within(name, begin..begin + lasts) {
            self.reboot_within(name, begin..begin + 1);
        }
    }

    /// A fault of this name hits somebody who is up in this time; `false` if there is nobody.
    fn reboot_within(&mut self, name: &str, time: Range<u64>) -> bool {
        let is_up = |node: &&String| !self.is_down(node, time.clone()) && self.may_crash(node);
        let up: Vec<&String> = self.plan.nodes.iter().filter(is_up).collect();
        let hits_all = matches!(name, "kill-all" | "rolling-restart") && time.end - time.start > 1;
        if up.is_empty() || hits_all && up.len() < self.plan.nodes.len() {
            return false;
        }
        let node = up[self.chance.random_range(0..up.len())].clone();
        let (begin, lasts) = (time.start, time.end - time.start);
        let Some(kind) = self.reboot_at(name, node, time) else { return false };
        let for_us = self.down_us(&kind, lasts);
        self.add(When::AtUs(begin), for_us, kind);
        self.make_sure_at(self.plan.faults.len() - 1);
        true
    }
}
