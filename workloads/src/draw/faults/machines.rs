//! Draws the faults of a machine: power failures, disks that fail or are slow, crash points and wrong clocks.
//!
//! The `draw_*` methods build a fault or one of its parameters, and the `add_*` methods change the plan. Faults that
//! crash or damage a node count it in `victims`, which the model limits.

use rand::seq::SliceRandom;

use crate::chance::mix;
use crate::draw::PlanBuilder;
use crate::faults::{find, name_of};
use crate::plan::{Behaviour, Call, Crash, Disk, Fault, IoPoint, Kind, Plan, When};

/// Salts the hashes that choose torn writes.
const TORN_WRITES_SALT: u64 = 0x7EA2;
/// The shortest and the longest sync, us: from a fast SSD to a spinning disk.
const SYNC_US: (u64, u64) = (100, 5_000);
/// The largest jump of a clock, us: a wrong date.
const JUMP_MAX_US: u64 = 48 * 3_600 * 1_000_000;
/// The shortest stall before a crash, us.
const STALL_MIN_US: u64 = 4_000;
/// The time between a disk fault and the restart that goes with it, us.
const RESTART_US: u64 = 1_000;

impl PlanBuilder<'_> {
    /// Whether the fault with this name impairs a machine's disk or clock for a while, without being a crash.
    pub(in crate::draw) fn is_degradation(&self, name: &str) -> bool {
        find(name).is_some_and(|fault| fault.is_disk_or_clock_fault() && !fault.is_crash())
    }

    /// Draws the disk or clock fault with this name. With `must_hit`, it takes the first chance to have an effect.
    pub(in crate::draw) fn draw_degradation(
        &mut self,
        name: &str,
        node: String,
        lasts_us: u64,
        must_hit: bool,
    ) -> Kind {
        let patience_us = self.setting.assumed_patience_us();
        // Errors hit a single call in a third of the cases, and otherwise all calls.
        let count = if !must_hit && self.rng.one_in(3) { Some(1) } else { None };

        match name {
            "disk-full" => {
                let free_bytes =
                    if must_hit || self.rng.one_in(2) { 0 } else { self.rng.log_uniform(4 << 10, 256 << 10) };
                Kind::DiskFull { node, free_bytes }
            }
            "disk-slow" => {
                let delay_us = self.rng.log_uniform(2_000, (2 * patience_us).min(lasts_us / 2));
                Kind::DiskSlow { node, delay_us, writes: must_hit || self.rng.one_in(2) }
            }
            "fsync-error" => Kind::FsyncError { node, count, file: None },
            "read-error" => Kind::ReadError { node, count, file: None },
            "stall-at-io" => self.draw_stall(node, lasts_us, must_hit),
            "clock-jump" => Kind::ClockJump { node, offset_us: self.draw_offset_us() },
            "clock-drift" => {
                let rate_ppm = self.rng.log_uniform(10_000, 20_000_000).cast_signed();
                Kind::ClockDrift {
                    node,
                    rate_ppm: if self.rng.one_in(3) { -rate_ppm.min(1_000_000) } else { rate_ppm },
                }
            }
            "clock-strobe" => Kind::ClockStrobe {
                node,
                offset_us: self.draw_offset_us(),
                period_us: self.rng.log_uniform(1_000, lasts_us / 8),
            },
            _ => unreachable!("{name} is no lasting fault of a machine"),
        }
    }

    /// Draws a stall at a disk call, which may end in a crash.
    fn draw_stall(&mut self, node: String, lasts_us: u64, must_hit: bool) -> Kind {
        let crashes = !self.rng.one_in(3) && self.setting.stores() && self.may_crash_and_restart(&node);
        if crashes {
            self.reserve_crash(&node);
        }

        // Before a crash, the other threads only need the time to reply as if the call were done.
        let (min_us, max_us) = if crashes { (STALL_MIN_US, lasts_us / 8) } else { (lasts_us / 16, lasts_us) };
        let stall_us = self.rng.log_uniform(min_us, max_us);
        let crash = crashes.then(|| self.draw_io_crash());

        // A stall mostly comes before its call.
        let mut at = self.draw_io_point(must_hit);
        at.after &= self.rng.one_in(2);
        Kind::StallAtIo { node, at, stall_us, crash }
    }

    /// Adds the disk or clock fault with this name on a random node.
    pub(in crate::draw) fn add_degradation(&mut self, name: &str, at_us: u64, lasts_us: u64, must_hit: bool) {
        if let Some(node) = self.choose_running_node(at_us..at_us + lasts_us) {
            let kind = self.draw_degradation(name, node, lasts_us, must_hit);
            let id = self.add_timed_fault(When::AtUs(at_us), lasts_us, kind);
            self.add_restart_for(id);
        }
    }

    /// Adds a restart if the fault `id` only shows after one. Programs read their files when they start, and the data
    /// that a failed sync or write has dropped stays in memory until then.
    pub(in crate::draw) fn add_restart_for(&mut self, id: u32) {
        let fault = self.plan.faults.iter().find(|fault| fault.id == id).expect("it was just added").clone();
        let (When::AtUs(begin_us), Some(for_us), Some(node)) = (&fault.when, fault.for_us, fault.fault.target()) else {
            return;
        };
        let at_us = match fault.fault {
            Kind::ReadError { .. } => begin_us + RESTART_US,
            Kind::FsyncError { .. } | Kind::DiskFull { .. } => (begin_us + for_us).saturating_sub(RESTART_US),
            // The calls of a recovery are the least tested.
            Kind::CrashAtIo { .. } if self.allows_fault("restart") && self.rng.one_in(6) => begin_us + RESTART_US,
            _ => return,
        };
        if at_us >= self.plan.length_us || !self.may_crash_and_restart(node) {
            return;
        }
        self.reserve_crash(node);
        self.add_fault(When::AtUs(at_us), None, Kind::Restart { node: node.to_owned() });

        // A full disk ends earlier, so that the node can append to what a short write has left.
        if let Some(fault) = self.plan.faults.iter_mut().find(|fault| fault.id == id)
            && matches!(fault.fault, Kind::DiskFull { .. })
        {
            fault.for_us = Some(for_us - for_us / 5);
        }
    }

    /// Draws a power failure of `node` alone, of a majority or of all nodes. Replicas would repair the loss of one.
    pub(in crate::draw) fn draw_power_failure(&mut self, node: String, lasts_us: u64) -> Kind {
        let mut others: Vec<String> = self.plan.nodes.iter().filter(|other| **other != node).cloned().collect();
        others.shuffle(&mut self.rng);
        let count = self.rng.any_of(&[0, 0, self.plan.nodes.len() / 2, usize::MAX, usize::MAX, usize::MAX]);

        // `LEADER` could turn out to be one of the others, so it fails alone.
        let is_fixed_node = self.plan.nodes.contains(&node);
        others.truncate(if is_fixed_node { count } else { 0 });

        let others = self.reserve_crashes(others);
        self.draw_power_failure_of([vec![node], others].concat(), lasts_us)
    }

    /// Draws a power failure of exactly these nodes. In a third of the cases it waits for a write first.
    pub(in crate::draw) fn draw_power_failure_of(&mut self, nodes: Vec<String>, lasts_us: u64) -> Kind {
        let wait_us = if self.rng.one_in(3) { lasts_us / 2 } else { 0 };
        Kind::PowerFailure { nodes, keep_ppm: self.draw_keep_ppm(), wait_us }
    }

    pub(in crate::draw) fn draw_crash_at_io(&mut self, node: String) -> Kind {
        Kind::CrashAtIo { node, at: self.draw_io_point(false), crash: self.draw_io_crash() }
    }

    /// Changes a crash so that it has an effect on any node that writes.
    pub(in crate::draw) fn ensure_effect(&self, kind: &mut Kind, lasts_us: u64) {
        match kind {
            Kind::PowerFailure { keep_ppm, wait_us, .. } => {
                *keep_ppm = 0;
                *wait_us = lasts_us / 2;
            }
            Kind::LoseUnsynced { keep_ppm, wait_us, new_file, .. } if self.setting.is_real() => {
                *keep_ppm = 0;
                *wait_us = lasts_us / 2;
                *new_file = false;
            }
            Kind::CrashAtIo { at, .. } => {
                at.call = Call::Write;
                at.nth_file = None;
                at.nth = 1;
            }
            _ => {}
        }
    }

    /// Applies [`Self::ensure_effect`] to the plan's first fault with this name, and returns whether there is one. This
    /// replaces adding a requested fault, which would break the user's interval between faults. It only covers opt-in
    /// faults, and the disk and clock faults of real systems.
    pub(in crate::draw) fn ensure_effect_of_first(&mut self, name: &str) -> bool {
        let is_supported = find(name)
            .is_some_and(|fault| fault.is_opt_in() || fault.is_disk_or_clock_fault() && self.setting.is_real());
        if !is_supported {
            return false;
        }

        let Some(index) = self.plan.faults.iter().position(|fault| name_of(&fault.fault) == name) else { return false };
        self.ensure_effect_at(index);
        true
    }

    /// Applies [`Self::ensure_effect`] to the plan's fault at index `at`.
    pub(in crate::draw) fn ensure_effect_at(&mut self, at: usize) {
        let Fault { mut fault, for_us, .. } = self.plan.faults[at].clone();
        self.ensure_effect(&mut fault, for_us.unwrap_or(0));
        self.plan.faults[at].fault = fault;
    }

    /// Chooses the node whose files a fault damages: `node` if the model allows another damaged one, or else one that
    /// is damaged already. A majority has to keep its data.
    pub(in crate::draw) fn choose_damaged_node(&mut self, node: String) -> String {
        if !self.setting.is_real() || self.victims.damaged.contains(&node) {
            return node;
        }
        if self.victims.damaged.len() < self.setting.damaged_max() {
            self.victims.damaged.push(node.clone());
            return node;
        }
        self.rng.any_of(&self.victims.damaged)
    }

    /// Gives the nodes of a real system their disks, if the plan needs them.
    pub(in crate::draw) fn draw_disk(&mut self) {
        let needs_served_disk = |kind: &Kind| kind.needs_disk() || self.setting.is_real() && kind.is_of_disk();
        let is_wanted = self.guide.is_some_and(|guide| guide.serves_disks) || watches_disks(&self.plan);
        if is_wanted || self.plan.faults.iter().any(|fault| needs_served_disk(&fault.fault)) {
            self.plan.surroundings.disk =
                Some(Disk { sync_us: self.rng.log_uniform(SYNC_US.0, SYNC_US.1), ..Disk::default() });
        }
    }

    /// Makes half of the power failures at a write or a sync tear unsynced data, which chance alone rarely does.
    ///
    /// The choice is a hash, not a draw, so that the rest of a seed's plan stays as released.
    pub(in crate::draw) fn add_torn_writes(&mut self) {
        let seed = self.plan.seed;
        for fault in &mut self.plan.faults {
            let Kind::CrashAtIo { at, crash: Crash::PowerFailure { .. }, .. } = &mut fault.fault else { continue };
            // A point without `nth_file` was aimed at a known call, or has to have an effect on any node.
            let is_random = at.nth_file.is_some() && matches!(at.call, Call::Write | Call::Sync);
            let choice = mix(seed, &[TORN_WRITES_SALT, fault.id.into()]);
            if is_random && choice.is_multiple_of(2) {
                // A store that syncs each write has unsynced data only just before a sync.
                *at = IoPoint {
                    call: Call::Sync,
                    nth_file: None,
                    after: false,
                    tear: Some((choice >> 48) as u32),
                    ..at.clone()
                };
            }
        }
    }

    /// Draws the disk call at which a fault strikes. Each kind of call is equally likely. The file is one of the first
    /// few that get such a call, however busy they are.
    fn draw_io_point(&mut self, must_hit: bool) -> IoPoint {
        let after = self.rng.one_in(2);
        if must_hit {
            return IoPoint { after, ..IoPoint::after(Call::Write) };
        }
        let call = self.rng.any_of(&[Call::Write, Call::Sync, Call::Rename, Call::Unlink]);
        let is_common = matches!(call, Call::Write | Call::Sync);
        let nth_file = self.rng.any_of(if is_common { &[1, 1, 2, 3] } else { &[1, 1, 1, 2] });
        let nth = if is_common && nth_file == 1 {
            self.rng.log_uniform(1, 16) as u32
        } else {
            self.rng.any_of(&[1, 1, 1, 2])
        };
        IoPoint { call, file: None, nth_file: Some(nth_file), nth, after, tear: None }
    }

    /// Draws a kill or a power failure. Only a system that claims to survive power failures gets one.
    fn draw_io_crash(&mut self) -> Crash {
        let claims =
            ["power-failure", "lose-unsynced"].iter().any(|name| self.allows_fault(name) || self.setting.claims(name));
        if claims && self.rng.one_in(2) { Crash::PowerFailure { keep_ppm: self.draw_keep_ppm() } } else { Crash::Kill }
    }

    /// Draws the share of unsynced data that survives a power failure, in millionths.
    fn draw_keep_ppm(&mut self) -> u32 {
        if self.rng.one_in(2) { 0 } else { self.rng.random_range(0..1_000_000) }
    }

    /// Draws a clock offset, forwards or backwards. It ranges from less than any time-out to more than all of them.
    fn draw_offset_us(&mut self) -> i64 {
        let patience_us = self.setting.assumed_patience_us();
        let max_us = if self.rng.one_in(2) { 16 * patience_us } else { JUMP_MAX_US };
        let offset_us = self.rng.log_uniform(patience_us / 4, max_us).min(JUMP_MAX_US).cast_signed();
        if self.rng.one_in(3) { -offset_us } else { offset_us }
    }
}

/// Whether some fault waits for a file system call, which is visible only on a disk that temblor serves.
fn watches_disks(plan: &Plan) -> bool {
    let is_call = |event: &str| matches!(Behaviour::parse(event), Some(Behaviour::Calls(..)));
    plan.faults.iter().any(|fault| fault.when.event().is_some_and(is_call))
}
