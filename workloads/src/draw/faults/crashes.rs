//! Draws the crashes of a system whose nodes restart: which node each hits, and for how long.
//!
//! Where nodes have stable storage (`durable`), any may crash at any time, even all at once. Where they restart with
//! nothing, at most `faulty_max` may be down or recovering at a time. The length of a recovery is not known in advance,
//! so such a plan chooses that many victims, and no other node ever crashes.
//!
//! The `draw_*` methods only build a fault, which the caller adds to the plan. All times are in us.

use std::ops::Range;

use crate::draw::PlanBuilder;
use crate::faults::{FaultEntry, find};
use crate::plan::{Ask, Kind, LEADER, When};

/// The shortest and the longest time for which a crash loop lets a node run, us.
const UPTIME_US: (u64, u64) = (200, 400_000);
/// A fault that drops unsynced data waits at most this long for a write, us.
const WRITE_US: u64 = 1_000_000;
/// Soon enough for a node to be asked before anything else happens to it, us.
const SOON_US: u64 = 1_000;
/// The most bytes that are damaged.
const BYTES_MAX: u64 = 4_096;

impl PlanBuilder<'_> {
    /// Whether the fault with this name is a crash after which its nodes restart.
    pub(in crate::draw) fn is_crash_with_restart(&self, name: &str) -> bool {
        self.setting.nodes_restart() && find(name).is_some_and(FaultEntry::is_crash)
    }

    /// Builds the crash with this name for a random node; `None` if all that may crash are down during `time`.
    pub(in crate::draw) fn draw_crash(&mut self, name: &str, time: Range<u64>) -> Option<Kind> {
        let lasts_us = time.end - time.start;
        let available_us = lasts_us.max(4);
        let down_us = self.rng.log_uniform(1_000, (available_us / 2).max(1_000));
        let up_us = self.draw_uptime_us();

        match name {
            "kill-all" => return Some(Kind::KillAll {}),
            "rolling-restart" => {
                // Each node is down for a quarter of its share, and a minimum of 4 keeps that above zero.
                let share_us = (available_us / self.plan.nodes.len() as u64).max(4);
                return Some(Kind::RollingRestart { down_us: share_us / 4, up_us: share_us / 4 * 3 });
            }
            _ => {}
        }
        let node = self.choose_victim(time)?;
        Some(self.build_crash(name, node, down_us, up_us, lasts_us))
    }

    /// Builds the crash with this name for `node`, unless it hits all nodes; `None` if the model does not let `node`
    /// crash.
    pub(in crate::draw) fn draw_crash_at(&mut self, name: &str, node: String, time: Range<u64>) -> Option<Kind> {
        if matches!(name, "kill-all" | "rolling-restart") {
            return self.draw_crash(name, time);
        }
        if !self.may_crash(&node) {
            return None;
        }
        self.count_as_victim(&node);

        let lasts_us = time.end - time.start;
        let down_us = self.rng.log_uniform(1_000, (lasts_us / 2).max(1_000));
        let up_us = self.draw_uptime_us();
        Some(self.build_crash(name, node, down_us, up_us, lasts_us))
    }

    /// Builds the crash with this name for one node. `down_us` and `up_us` time the faults that crash it repeatedly.
    pub(in crate::draw) fn build_crash(
        &mut self,
        name: &str,
        node: String,
        down_us: u64,
        up_us: u64,
        lasts_us: u64,
    ) -> Kind {
        // A majority has to keep its data, so damage may go to a node that is damaged already.
        let node = if find(name).is_some_and(FaultEntry::damages) { self.choose_damaged_node(node) } else { node };
        match name {
            "lose-unsynced" => self.draw_lose_unsynced(node, lasts_us),
            "power-failure" => self.draw_power_failure(node, lasts_us),
            "crash-at-io" => self.draw_crash_at_io(node),
            "restart" => Kind::Restart { node },
            "crash-loop" => {
                let kills = self.rng.random_range(2..=5);
                Kind::CrashLoop { node, kills, down_us: (down_us / u64::from(kills)).max(1), up_us }
            }
            "crash-during-recovery" => Kind::CrashDuringRecovery { node, down_us, up_us },
            "torn-write" => Kind::TornWrite { node, bytes: self.rng.log_uniform(1, BYTES_MAX) },
            "truncate-tail" => Kind::TruncateTail { node, bytes: self.rng.log_uniform(1, BYTES_MAX) },
            "bitflip" => Kind::Bitflip { node, at_ppm: self.rng.random_range(0..1_000_000) },
            "wipe" => Kind::Wipe { node },
            "shutdown" => Kind::Shutdown { node },
            _ => Kind::Kill { node },
        }
    }

    /// The length (`for_us`) of a fault. A crash has none if it is for good, or if it restarts its node by itself.
    pub(in crate::draw) fn fault_length_us(&self, kind: &Kind, lasts_us: u64) -> Option<u64> {
        let has_length = !kind.is_crash() || (self.setting.nodes_restart() && kind.leaves_down());
        has_length.then_some(lasts_us)
    }

    /// Chooses the victim of a crash during `time`: a node that is up then, or sometimes the leader.
    fn choose_victim(&mut self, time: Range<u64>) -> Option<String> {
        if self.setting.durable && self.draw_aims_at_leader() {
            return Some(LEADER.to_owned());
        }

        let up = self.crashable_nodes(&time);
        if up.is_empty() {
            return None;
        }
        let node = self.rng.any_of(&up);
        self.count_as_victim(&node);
        Some(node)
    }

    /// The nodes that are up throughout `time`, and that the model lets crash.
    fn crashable_nodes(&self, time: &Range<u64>) -> Vec<String> {
        let up = self.plan.nodes.iter().filter(|node| !self.timeline().is_down(node, time.clone()));
        up.filter(|node| self.may_crash(node)).cloned().collect()
    }

    /// Counts a node among the victims, as one that is never killed for good. The plan may crash it again.
    pub(in crate::draw) fn count_as_victim(&mut self, node: &str) {
        if !self.setting.durable {
            self.victims.record_restart(node);
        }
    }

    /// Whether the model lets this node crash beside those that the plan crashes already.
    pub(in crate::draw) fn may_crash(&self, node: &str) -> bool {
        let is_victim = self.victims.has_crashed(node);
        self.setting.durable || is_victim || self.victims.crash_count() < self.setting.faulty_max as usize
    }

    /// A node that no crash of this plan hits in this time, if there is one.
    fn any_node_up(&mut self, time: Range<u64>) -> String {
        let up =
            Vec::from_iter(self.plan.nodes.iter().filter(|node| !self.timeline().is_down(node, time.clone())).cloned());
        if up.is_empty() { self.any_node() } else { self.rng.any_of(&up) }
    }

    /// Draws how long a crash loop lets a node run, us.
    fn draw_uptime_us(&mut self) -> u64 {
        self.rng.log_uniform(UPTIME_US.0, self.setting.patience_us.unwrap_or(UPTIME_US.1))
    }

    /// Builds a loss of unsynced data. In the payment workload it hits the first node, the only one that stores
    /// anything.
    fn draw_lose_unsynced(&mut self, node: String, lasts_us: u64) -> Kind {
        let node = if self.setting.main_request == Ask::Charge { self.plan.nodes[0].clone() } else { node };
        // The share of the unsynced data that survives, in millionths.
        let keep_ppm = if self.rng.one_in(2) { 0 } else { self.rng.random_range(0..1_000_000) };
        // The crash usually waits for any write, and sometimes for one to a new file, as in a compaction.
        let new_file = self.rng.one_in(3);
        Kind::LoseUnsynced { node, keep_ppm, wait_us: (lasts_us / 2).min(WRITE_US), new_file }
    }

    /// Adds the crash with this name so that it is certain to have an effect.
    pub(in crate::draw) fn add_hitting_crash(&mut self, name: &str) {
        // These faults need a write, and a node that stores little may only write at the beginning.
        let needs_early_write = match name {
            "lose-unsynced" => !self.setting.is_real(),
            "power-failure" | "crash-at-io" => !self.setting.is_real() && !self.setting.has_user_nodes,
            _ => false,
        };
        if needs_early_write {
            return self.crash_at_first_write(name);
        }

        let lasts_us = (self.plan.length_us / 8).max(4);
        // Late if possible, so that it spoils no scripted sequence of faults.
        // The numbers are sixteenths of the run.
        let begins = [10, 12, 8, 6, 4, 2, 0].map(|part| self.plan.length_us / 16 * part);
        if begins.into_iter().any(|begin_us| self.try_add_crash_within(name, begin_us..begin_us + lasts_us)) {
            return;
        }

        // Remove the faults that are in the way. If that is not enough, settle for the shortest crash.
        let begin_us = self.make_room(self.plan.length_us, lasts_us);
        if !self.try_add_crash_within(name, begin_us..begin_us + lasts_us) {
            self.try_add_crash_within(name, begin_us..begin_us + 1);
        }
    }

    /// Adds a crash that waits for a write from the beginning of the run. A node that stores little does so then: a
    /// first vote, a first proposal.
    fn crash_at_first_write(&mut self, name: &str) {
        let lasts_us = (self.plan.length_us / 2).max(4);
        let node = self.any_node_up(0..lasts_us);
        self.count_as_victim(&node);

        // These faults crash their node once, so they ignore `down_us` and `up_us`.
        let mut kind = self.build_crash(name, node.clone(), 0, 0, lasts_us);
        if let Kind::LoseUnsynced { new_file, .. } = &mut kind {
            *new_file = false;
        }
        self.ensure_effect(&mut kind, lasts_us);
        self.add_fault(When::AtUs(0), Some(lasts_us), kind);

        // A request gives the node something to store.
        if self.options.rate > 0 {
            self.add_workload_request(&node, When::AtUs(SOON_US.min(lasts_us / 16)));
        }
    }

    /// Adds the crash with this name at a node that is up during `time`. Returns whether there is such a node.
    fn try_add_crash_within(&mut self, name: &str, time: Range<u64>) -> bool {
        let up = self.crashable_nodes(&time);
        // A crash of all nodes needs all to be crashable, except in the 1 us last resort of `add_hitting_crash`.
        let hits_all = matches!(name, "kill-all" | "rolling-restart") && time.end - time.start > 1;
        if up.is_empty() || hits_all && up.len() < self.plan.nodes.len() {
            return false;
        }

        let node = self.rng.any_of(&up);
        let begin_us = time.start;
        let lasts_us = time.end - time.start;
        let Some(kind) = self.draw_crash_at(name, node, time) else { return false };
        let for_us = self.fault_length_us(&kind, lasts_us);
        self.add_fault(When::AtUs(begin_us), for_us, kind);
        self.ensure_effect_at(self.plan.faults.len() - 1);
        true
    }
}
