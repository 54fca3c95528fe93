//! Draws the crashes of a plan whose system lets nodes restart (*reboots*): which node they hit, and for how long.
//!
//! Where nodes have stable storage (`durable`), any may crash at any time, even all at once. Where they restart with
//! nothing, at most `faulty_max` may be down or recovering at a time. The length of a recovery is not known in advance,
//! so such a plan chooses that many nodes, its *victims*, and no other ever crashes.
//!
//! A node's *life* lasts from a start to the next crash. A *real* system is one that a description file defines, and
//! *foreign* nodes are the user's own program. All times are in us.
//!
//! `reboot` and `reboot_at` only build a fault, which the caller adds to the plan. `reboot_surely` adds one that the
//! user named. `setting.patience_us` is the system's failure time-out, if it is known.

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

/// When a fault has a node down.
struct Outage {
    /// The time from the beginning of the fault.
    after_us: u64,
    lasts_us: u64,
}

// A `Draft` is the plan being drawn. The *model* is the limit on crashes that `durable` and `faulty_max` set.
impl Draft<'_> {
    /// Whether crashed nodes come back.
    pub(in crate::draw) fn recovers(&self) -> bool {
        self.setting.crashes == Crashes::Recover
    }

    /// Whether a fault of this name ends lives of nodes that come back.
    pub(in crate::draw) fn reboots(&self, name: &str) -> bool {
        self.recovers() && find(name).is_some_and(FaultEntry::ends_lives)
    }

    /// Builds the crash with this name for a random node; `None` if all that may crash are down during `time`.
    pub(in crate::draw) fn reboot(&mut self, name: &str, time: Range<u64>) -> Option<Kind> {
        let lasts_us = time.end - time.start;
        let lasts = lasts_us.max(4);
        let down_us = self.log_uniform(1_000, (lasts / 2).max(1_000));
        let up_us = self.life_us();

        match name {
            "kill-all" => return Some(Kind::KillAll {}),
            "rolling-restart" => {
                // Each node is down for a quarter of its share, and a minimum of 4 keeps that above zero.
                let share = (lasts / self.plan.nodes.len() as u64).max(4);
                return Some(Kind::RollingRestart { down_us: share / 4, up_us: share / 4 * 3 });
            }
            _ => {}
        }
        let node = self.choose_victim(time)?;
        Some(self.crash(name, node, down_us, up_us, lasts_us))
    }

    /// Builds the crash with this name for `node`, unless it hits all nodes; `None` if the model does not let `node`
    /// crash.
    pub(in crate::draw) fn reboot_at(&mut self, name: &str, node: String, time: Range<u64>) -> Option<Kind> {
        if matches!(name, "kill-all" | "rolling-restart") {
            return self.reboot(name, time);
        }
        if !self.may_crash(&node) {
            return None;
        }
        self.count_as_victim(&node);

        let lasts_us = time.end - time.start;
        let down_us = self.log_uniform(1_000, (lasts_us / 2).max(1_000));
        let up_us = self.life_us();
        Some(self.crash(name, node, down_us, up_us, lasts_us))
    }

    /// Builds the crash with this name for one node. `down_us` and `up_us` pace the faults that crash it repeatedly.
    pub(in crate::draw) fn crash(&mut self, name: &str, node: String, down_us: u64, up_us: u64, lasts_us: u64) -> Kind {
        // Damage may be redirected to a node that is damaged already, because a majority has to keep its data.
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

    /// The length (`for_us`) of a fault. A crash has none if it is for good, or if it restarts its node by itself.
    pub(in crate::draw) fn down_us(&self, kind: &Kind, lasts_us: u64) -> Option<u64> {
        let has_length = !kind.ends_lives() || (self.recovers() && kind.leaves_down());
        has_length.then_some(lasts_us)
    }

    /// The node that crashes in this time: one that is up then, sometimes the leader.
    fn choose_victim(&mut self, time: Range<u64>) -> Option<String> {
        // `at_leader` is a chance of one in three, if nodes report their leader.
        if self.setting.durable && self.at_leader() {
            return Some(LEADER.to_owned());
        }

        let up = self.crashable_nodes(&time);
        if up.is_empty() {
            return None;
        }
        let node = self.any_of(&up);
        self.count_as_victim(&node);
        Some(node)
    }

    /// The nodes that are up throughout `time`, and that the model lets crash.
    fn crashable_nodes(&self, time: &Range<u64>) -> Vec<String> {
        let up = self.plan.nodes.iter().filter(|node| !self.is_down(node, time.clone()));
        up.filter(|node| self.may_crash(node)).cloned().collect()
    }

    /// Counts a node among the victims, as one that is never killed for good. The plan may crash it again.
    pub(in crate::draw) fn count_as_victim(&mut self, node: &str) {
        if !self.setting.durable && !self.victims.iter().any(|(victim, _)| victim == node) {
            // The number is the time at which the node is killed for good.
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
        let up = Vec::from_iter(self.plan.nodes.iter().filter(|node| !self.is_down(node, time.clone())).cloned());
        if up.is_empty() { self.any_node() } else { self.any_of(&up) }
    }

    /// Whether a crash has a node down at some moment of this time, as far as the plan says when it crashes.
    pub(in crate::draw) fn is_down(&self, node: &str, time: Range<u64>) -> bool {
        self.is_down_besides(node, time, 0)
    }

    /// Whether a crash other than the fault `id` has a node down at some moment of `time`. No fault has the id 0.
    pub(in crate::draw) fn is_down_besides(&self, node: &str, time: Range<u64>, id: u32) -> bool {
        let mut others = self.plan.faults.iter().filter(|fault| fault.id != id && crashes_node(&fault.fault, node));
        others.any(|fault| self.has_down(fault, node, time.clone()))
    }

    /// Whether a fault that hits this node has it down at some moment of this time.
    pub(in crate::draw) fn has_down(&self, fault: &Fault, node: &str, time: Range<u64>) -> bool {
        let outage = match fault.for_us {
            Some(for_us) => Outage { after_us: 0, lasts_us: for_us.saturating_add(self.start_us()) },
            None => self.outage(&fault.fault, node),
        };
        let begin = due_us(&fault.when).saturating_add(outage.after_us);
        begin < time.end && time.start < begin.saturating_add(outage.lasts_us)
    }

    /// How long a node takes to start, us. A real system also has to find its peers.
    fn start_us(&self) -> u64 {
        self.setting.patience_us.map_or(START_US, |patience_us| START_US.max(patience_us))
    }

    /// How long a crash loop lets a node live, us.
    fn life_us(&mut self) -> u64 {
        self.log_uniform(LIFE_US.0, self.setting.patience_us.unwrap_or(LIFE_US.1))
    }

    /// The outage of `node` in a crash without a length. It is endless unless the fault restarts the node by itself.
    fn outage(&self, kind: &Kind, node: &str) -> Outage {
        let lasts_us = match kind {
            Kind::RollingRestart { down_us, up_us } => {
                let turn = self.plan.nodes.iter().position(|other| other == node).unwrap_or(0);
                return Outage { after_us: turn as u64 * (down_us + up_us), lasts_us: down_us + self.start_us() };
            }
            Kind::Restart { .. } => self.start_us(),
            Kind::CrashLoop { kills, down_us, up_us, .. } => u64::from(*kills) * (down_us + up_us) + self.start_us(),
            Kind::CrashDuringRecovery { down_us, up_us, .. } => 2 * down_us + up_us + self.start_us(),
            _ => u64::MAX,
        };
        Outage { after_us: 0, lasts_us }
    }

    /// Builds a loss of unsynced data. In the payment workload it hits the first node, the only one that stores
    /// anything.
    fn lose_unsynced(&mut self, node: String, lasts_us: u64) -> Kind {
        let node = if self.setting.asks == Ask::Charge { self.plan.nodes[0].clone() } else { node };
        // The share of the unsynced data that survives, in millionths.
        let keep_ppm = if self.one_in(2) { 0 } else { self.chance.random_range(0..1_000_000) };
        // The crash usually waits for any write, and sometimes for one to a new file, as in a compaction.
        let new_file = self.one_in(3);
        Kind::LoseUnsynced { node, keep_ppm, wait_us: (lasts_us / 2).min(WRITE_US), new_file }
    }

    /// Adds the crash with this name so that it is sure to have an effect.
    pub(in crate::draw) fn reboot_surely(&mut self, name: &str) {
        // These faults need a write, and a node that stores little may only write at the beginning.
        let needs_early_write = match name {
            "lose-unsynced" => !self.setting.is_real(),
            "power-failure" | "crash-at-io" => !self.setting.is_real() && !self.setting.foreign,
            _ => false,
        };
        if needs_early_write {
            return self.crash_at_first_write(name);
        }

        let lasts = (self.plan.length_us / 8).max(4);
        // Late if possible, so that it spoils no scripted sequence of faults.
        // The numbers are sixteenths of the run.
        let begins = [10, 12, 8, 6, 4, 2, 0].map(|part| self.plan.length_us / 16 * part);
        if begins.into_iter().any(|begin| self.reboot_within(name, begin..begin + lasts)) {
            return;
        }

        // Remove the faults that are in the way. If that is not enough, settle for the shortest crash.
        let begin = self.make_room(self.plan.length_us, lasts);
        if !self.reboot_within(name, begin..begin + lasts) {
            self.reboot_within(name, begin..begin + 1);
        }
    }

    /// Adds a crash that waits for a write from the beginning of the run. A node that stores little does so then: a
    /// first vote, a first proposal.
    fn crash_at_first_write(&mut self, name: &str) {
        let lasts = (self.plan.length_us / 2).max(4);
        let node = self.any_node_up(0..lasts);
        self.count_as_victim(&node);

        // These faults crash their node once, so they ignore `down_us` and `up_us`.
        let mut kind = self.crash(name, node.clone(), 0, 0, lasts);
        if let Kind::LoseUnsynced { new_file, .. } = &mut kind {
            *new_file = false;
        }
        // `ensure_effect` tunes a disk crash to hit any node that writes: a power failure keeps no unsynced data, say.
        self.ensure_effect(&mut kind, lasts);
        self.add(When::AtUs(0), Some(lasts), kind);

        // A request gives the node something to store.
        if self.options.rate > 0 {
            self.broadcast(&node, When::AtUs(SOON_US.min(lasts / 16)));
        }
    }

    /// Adds the crash with this name at a node that is up during `time`. Returns whether there is such a node.
    fn reboot_within(&mut self, name: &str, time: Range<u64>) -> bool {
        let up = self.crashable_nodes(&time);
        // A crash of all nodes needs all to be crashable, except in the 1 us last resort of `reboot_surely`.
        let hits_all = matches!(name, "kill-all" | "rolling-restart") && time.end - time.start > 1;
        if up.is_empty() || hits_all && up.len() < self.plan.nodes.len() {
            return false;
        }

        let node = self.any_of(&up);
        let begin = time.start;
        let lasts = time.end - time.start;
        let Some(kind) = self.reboot_at(name, node, time) else { return false };
        let for_us = self.down_us(&kind, lasts);
        self.add(When::AtUs(begin), for_us, kind);
        // Apply `ensure_effect` to the fault just added.
        self.ensure_effect_at(self.plan.faults.len() - 1);
        true
    }
}

/// Whether a fault crashes this node. A crash that names no nodes hits all.
fn crashes_node(kind: &Kind, node: &str) -> bool {
    let victims = kind.victims();
    kind.ends_lives() && (victims.is_empty() || victims.contains(&node))
}
