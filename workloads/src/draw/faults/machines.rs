//! The faults of a machine: power failures, disks that fail or are slow, crash points and wrong clocks.

use rand::seq::SliceRandom;

use crate::chance::mix;
use crate::draw::Draft;
use crate::faults::{find, name_of};
use crate::plan::{Call, Crash, Disk, Fault, IoPoint, Kind, When};

/// Keeps the hashes that choose torn writes apart from others of the same seed.
const TEARS: u64 = 0x7EA2;
/// The shortest and the longest sync, us: from a fast SSD to a spinning disk.
const SYNC_US: (u64, u64) = (100, 5_000);
/// The largest jump of a clock, us: a wrong date.
const JUMP_MAX_US: u64 = 48 * 3_600 * 1_000_000;
/// The shortest stall before a crash, us.
const STALL_MIN_US: u64 = 4_000;
/// The time between a fault of a disk and the restart that goes with it, us.
const RESTART_US: u64 = 1_000;

impl Draft<'_> {
    /// Whether the fault of this name lasts for a while on one machine.
    pub(in crate::draw) fn degrades(&self, name: &str) -> bool {
        find(name).is_some_and(|fault| fault.is_of_machines() && !fault.ends_lives())
    }

    /// Such a fault. One that is `sure` takes the first chance to have an effect.
    pub(in crate::draw) fn degradation(&mut self, name: &str, node: String, lasts_us: u64, is_sure: bool) -> Kind {
        let patience_us = self.patience_us();
        let count = (!is_sure && self.one_in(3)).then_some(1);
        match name {
            "disk-full" => {
                let free_bytes = if is_sure || self.one_in(2) { 0 } else { self.log_uniform(4 << 10, 256 << 10) };
                Kind::DiskFull { node, free_bytes }
            }
            "disk-slow" => {
                let delay_us = self.log_uniform(2_000, (2 * patience_us).min(lasts_us / 2));
                Kind::DiskSlow { node, delay_us, writes: is_sure || self.one_in(2) }
            }
            "fsync-error" => Kind::FsyncError { node, count, file: None },
            "read-error" => Kind::ReadError { node, count, file: None },
            "stall-at-io" => {
                let crashes = !self.one_in(3) && self.setting.stores() && self.reserve_crash(&node);
                // Before a crash, the other threads only need the time to answer as if the call were done.
                let (least_us, most_us) =
                    if crashes { (STALL_MIN_US, lasts_us / 8) } else { (lasts_us / 16, lasts_us) };
                let (stall_us, crash) = (self.log_uniform(least_us, most_us), crashes.then(|| self.io_crash()));
                let mut at = self.io_point(is_sure);
                at.after &= self.one_in(2);
                Kind::StallAtIo { node, at, stall_us, crash }
            }
            "clock-jump" => Kind::ClockJump { node, offset_us: self.offset_us() },
            "clock-drift" => {
                let rate_ppm = self.log_uniform(10_000, 20_000_000).cast_signed();
                Kind::ClockDrift { node, rate_ppm: if self.one_in(3) { -rate_ppm.min(1_000_000) } else { rate_ppm } }
            }
            "clock-strobe" => Kind::ClockStrobe {
                node,
                offset_us: self.offset_us(),
                period_us: self.log_uniform(1_000, lasts_us / 8),
            },
            _ => unreachable!("{name} is no lasting fault of a machine"),
        }
    }

    /// Adds such a fault on any node.
    pub(in crate::draw) fn begin_degradation(&mut self, name: &str, at_us: u64, lasts_us: u64, is_sure: bool) {
        if let Some(node) = self.target(at_us..at_us + lasts_us) {
            let kind = self.degradation(name, node, lasts_us, is_sure);
            let id = self.add_for(When::AtUs(at_us), lasts_us, kind);
            self.add_restart_for(id);
        }
    }

    /// Restarts the node of a fault that shows only then. Programs read their files when they start, and the data that a failed
    /// sync or write has dropped stays in memory until then.
    pub(in crate::draw) fn add_restart_for(&mut self, id: u32) {
        let fault = self.plan.faults.iter().find(|fault| fault.id == id).expect("it was just added").clone();
        let (When::AtUs(begin_us), Some(for_us), Some(node)) = (&fault.when, fault.for_us, fault.fault.target()) else {
            return;
        };
        let at_us = match fault.fault {
            Kind::ReadError { .. } => begin_us + RESTART_US,
            Kind::FsyncError { .. } | Kind::DiskFull { .. } => (begin_us + for_us).saturating_sub(RESTART_US),
            // The calls of a recovery are the least tested.
            Kind::CrashAtIo { .. } if self.allows_fault("restart") && self.one_in(6) => begin_us + RESTART_US,
            _ => return,
        };
        if at_us < self.plan.length_us && self.reserve_crash(node) {
            self.add(When::AtUs(at_us), None, Kind::Restart { node: node.to_owned() });
            // A full disk ends earlier, so that the node can append to what a short write has left.
            let is_full_disk = |fault: &&mut Fault| fault.id == id && matches!(fault.fault, Kind::DiskFull { .. });
            if let Some(fault) = self.plan.faults.iter_mut().find(is_full_disk) {
                fault.for_us = Some(for_us - for_us / 5);
            }
        }
    }

    /// The power fails at this node alone, at a majority, or at all nodes: among replicas, the loss of one is repaired.
    pub(in crate::draw) fn power_failure(&mut self, node: String, lasts_us: u64) -> Kind {
        let mut others: Vec<String> = self.plan.nodes.iter().filter(|other| **other != node).cloned().collect();
        others.shuffle(&mut self.chance);
        let is_named = self.plan.nodes.contains(&node);
        let count = self.any_of(&[0, 0, self.plan.nodes.len() / 2, usize::MAX, usize::MAX, usize::MAX]);
        let others = others.into_iter().take(if is_named { count } else { 0 });
        let others: Vec<String> = others.filter(|other| self.reserve_crash(other)).collect();
        self.power_failure_of([vec![node], others].concat(), lasts_us)
    }

    pub(in crate::draw) fn power_failure_of(&mut self, nodes: Vec<String>, lasts_us: u64) -> Kind {
        let wait_us = if self.one_in(3) { lasts_us / 2 } else { 0 };
        Kind::PowerFailure { nodes, keep_ppm: self.keep_ppm(), wait_us }
    }

    pub(in crate::draw) fn crash_at_io(&mut self, node: String) -> Kind {
        Kind::CrashAtIo { node, at: self.io_point(false), crash: self.io_crash() }
    }

    /// Changes a crash so that it has an effect on any node that writes.
    pub(in crate::draw) fn ensure_effect(&self, kind: &mut Kind, lasts_us: u64) {
        match kind {
            Kind::PowerFailure { keep_ppm, wait_us, .. } => (*keep_ppm, *wait_us) = (0, lasts_us / 2),
            Kind::LoseUnsynced { keep_ppm, wait_us, new_file, .. } if self.setting.is_real() => {
                (*keep_ppm, *wait_us, *new_file) = (0, lasts_us / 2, false);
            }
            Kind::CrashAtIo { at, .. } => (at.call, at.nth_file, at.nth) = (Call::Write, None, 1),
            _ => {}
        }
    }

    /// Does that to the first fault of a machine with this name, where one more would not keep to the interval. Returns whether the plan
    /// has one.
    pub(in crate::draw) fn ensure_effect_of_first(&mut self, name: &str) -> bool {
        let is_meant =
            find(name).is_some_and(|fault| fault.is_opt_in() || fault.is_of_machines() && self.setting.is_real());
        let first = self.plan.faults.iter().position(|fault| is_meant && name_of(&fault.fault) == name);
        first.inspect(|at| self.ensure_effect_at(*at)).is_some()
    }

    pub(in crate::draw) fn ensure_effect_at(&mut self, at: usize) {
        let Fault { mut fault, for_us, .. } = self.plan.faults[at].clone();
        self.ensure_effect(&mut fault, for_us.unwrap_or(0));
        self.plan.faults[at].fault = fault;
    }

    /// The node whose files a fault damages: this one, or one that has lost data before. A majority has to keep its data.
    pub(in crate::draw) fn damaged(&mut self, node: String) -> String {
        if !self.setting.is_real() || self.damaged.contains(&node) {
            return node;
        }
        if self.damaged.len() < self.setting.damaged_max() {
            self.damaged.push(node.clone());
            return node;
        }
        self.any_of(&self.damaged.clone())
    }

    /// Gives the nodes of a real system their disks, if the plan needs them.
    pub(in crate::draw) fn draw_disk(&mut self) {
        let needs = |kind: &Kind| kind.needs_disk() || self.setting.is_real() && kind.is_of_disk();
        let is_wanted = self.guide.is_some_and(|guide| guide.serves_disks) || self.watches_disks();
        if is_wanted || self.plan.faults.iter().any(|fault| needs(&fault.fault)) {
            self.plan.surroundings.disk =
                Some(Disk { sync_us: self.log_uniform(SYNC_US.0, SYNC_US.1), ..Disk::default() });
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
            let choice = mix(seed, &[TEARS, fault.id.into()]);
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

    /// Each kind of call is as likely as any other, and so are the first few files that get it, however busy they are.
    fn io_point(&mut self, is_sure: bool) -> IoPoint {
        let after = self.one_in(2);
        if is_sure {
            return IoPoint { after, ..IoPoint::after(Call::Write) };
        }
        let call = self.any_of(&[Call::Write, Call::Sync, Call::Rename, Call::Unlink]);
        let is_common = matches!(call, Call::Write | Call::Sync);
        let nth_file = self.any_of(if is_common { &[1, 1, 2, 3] } else { &[1, 1, 1, 2] });
        let nth = if is_common && nth_file == 1 { self.log_uniform(1, 16) as u32 } else { self.any_of(&[1, 1, 1, 2]) };
        IoPoint { call, file: None, nth_file: Some(nth_file), nth, after, tear: None }
    }

    /// Only a system that claims to survive a loss of power gets one.
    fn io_crash(&mut self) -> Crash {
        let claims =
            ["power-failure", "lose-unsynced"].iter().any(|name| self.allows_fault(name) || self.setting.claims(name));
        if claims && self.one_in(2) { Crash::PowerFailure { keep_ppm: self.keep_ppm() } } else { Crash::Kill }
    }

    fn keep_ppm(&mut self) -> u32 {
        if self.one_in(2) { 0 } else { self.chance.random_range(0..1_000_000) }
    }

    /// From less than any time-out to more than all of them, forwards or backwards.
    fn offset_us(&mut self) -> i64 {
        let patience_us = self.patience_us();
        let most_us = if self.one_in(2) { 16 * patience_us } else { JUMP_MAX_US };
        let offset_us = self.log_uniform(patience_us / 4, most_us).min(JUMP_MAX_US).cast_signed();
        if self.one_in(3) { -offset_us } else { offset_us }
    }
}
