//! The faults that an exploration injects: which ones the user chose, and in which order a crash point gets them.
//!
//! Each point is crashed several times, and these draws are numbered from 0. Points begin at different positions in the
//! list of crashes, which `rotation` gives. A torn state is one that keeps only part of the unsynced data.

use anyhow::Result;
use temblor_workloads::plan::{Crash, Kind};
use temblor_workloads::setting::Setting;

use crate::host::exit::usage;
use crate::testbed::disk::served::RecordedCall;

/// The share of unsynced data that survives in successive torn states of a point, in millionths.
const TORN_KEEP_PPM: [u32; 6] = [500_000, 900_000, 500_000, 100_000, 980_000, 700_000];
/// The crash that is made to tear a write where that is rarely possible.
pub(super) const TEARING: Crash = power(900_000);
/// A power failure that keeps all unsynced data.
pub(super) const KEEP_ALL: Crash = power(1_000_000);
/// The first crashes of a point, if both kills and power failures are explored.
const FIRST_CRASHES: [Crash; 5] = [power(0), Crash::Kill, power(500_000), TEARING, KEEP_ALL];

/// The faults that are explored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CrashKinds {
    pub kill: bool,
    pub power: bool,
    /// ENOSPC.
    pub no_room: bool,
    /// EIO.
    pub io_error: bool,
    /// Whether only errors were asked for. `kill` is then set too, because only a restart shows what an error has done.
    pub only_errors: bool,
}

/// A power failure that keeps this share of the unsynced data, in millionths.
pub(super) const fn power(keep_ppm: u32) -> Crash {
    Crash::PowerFailure { keep_ppm }
}

impl CrashKinds {
    /// Parses the names of faults and fault classes, as given to `--nemesis`.
    pub(super) fn named(names: &[String], setting: &Setting) -> Result<Self> {
        let mut kinds = Self::default();
        for name in names.iter().map(|name| name.trim()) {
            // `all` selects a disk fault only if the description claims to survive it.
            let selects = |fault: &str| name == fault || name == "disk" || name == "all" && setting.claims(fault);
            let selected = Self {
                kill: ["all", "kill", "io", "crash-at-io"].contains(&name),
                power: selects("power-failure") || selects("lose-unsynced"),
                no_room: selects("disk-full"),
                io_error: selects("fsync-error"),
                only_errors: false,
            };
            if selected == Self::default() {
                let known = "kill, power-failure, disk-full and fsync-error (`all` selects those that the \
                     description claims to survive)";
                return Err(usage(format!("{name} can't be explored; the supported faults are {known}")));
            }
            kinds.kill |= selected.kill;
            kinds.power |= selected.power;
            kinds.no_room |= selected.no_room;
            kinds.io_error |= selected.io_error;
        }

        kinds.only_errors = !kinds.kill && !kinds.power;
        // Only a restart shows what an error has done.
        kinds.kill |= !kinds.power;
        Ok(kinds)
    }

    /// The name of each fault, and whether it is explored.
    fn by_name(self) -> [(&'static str, bool); 4] {
        [
            ("kill", self.kill),
            ("power-failure", self.power),
            ("disk-full", self.no_room),
            ("fsync-error", self.io_error),
        ]
    }

    /// The names of the faults that were asked for. The kills that only follow errors don't count.
    pub(super) fn names_requested(self) -> impl Iterator<Item = &'static str> {
        let requested = Self { kill: self.kill && !self.only_errors, ..self };
        requested.by_name().into_iter().filter(|(_, is_explored)| *is_explored).map(|(name, _)| name)
    }

    /// The names of the faults that are not explored.
    pub(super) fn names_left_out(self) -> impl Iterator<Item = &'static str> {
        self.by_name().into_iter().filter(|(_, is_explored)| !is_explored).map(|(name, _)| name)
    }

    /// The names of the crashes that are explored, without the errors.
    pub(super) fn crash_names(self) -> impl Iterator<Item = &'static str> {
        let all = [("kill", self.kill), ("power-failure", self.power)];
        all.into_iter().filter(|(_, is_explored)| *is_explored).map(|(name, _)| name)
    }

    /// Whether this draw is the first kill, or the first power failure, at its point.
    pub(super) fn is_first_of_its_kind(self, rotation: usize, draw: u32) -> bool {
        let is_kill = |draw| self.crash(rotation, draw) == Crash::Kill;
        (0..draw).all(|earlier| is_kill(earlier) != is_kill(draw))
    }

    /// How many crashes each point gets before only torn states are left.
    pub(super) fn first_draws(self) -> u32 {
        self.first_crashes().count() as u32
    }

    /// The crash for a draw at a point. Points begin with different crashes, since most get only a few.
    pub(super) fn crash(self, rotation: usize, draw: u32) -> Crash {
        let first = Vec::from_iter(self.first_crashes());
        let position = rotation + draw as usize;
        if (draw as usize) < first.len() {
            first[position % first.len()]
        } else {
            power(TORN_KEEP_PPM[position % TORN_KEEP_PPM.len()])
        }
    }

    /// The rotation that makes [`TEARING`] the first crash of a point.
    pub(super) fn rotation_for_tearing(self) -> usize {
        self.first_crashes().position(|crash| crash == TEARING).unwrap_or(0)
    }

    /// The errors that can be injected into a call.
    pub(super) fn errors(self, call: &RecordedCall, node: &str) -> Vec<Kind> {
        let mut errors = Vec::new();
        if !call.can_fail {
            return errors;
        }
        if self.no_room && call.needs_room {
            errors.push(Kind::DiskFull { node: node.to_owned(), free_bytes: 0 });
        }
        if self.io_error {
            errors.push(Kind::FsyncError { node: node.to_owned(), count: None, file: None });
        }
        errors
    }

    /// The crash that ends the recording with this number. Power failures and kills alternate if both are explored.
    pub(super) fn final_crash(self, recording: u64, node: &str) -> Kind {
        if self.power && (!self.kill || recording.is_multiple_of(2)) {
            Kind::PowerFailure { nodes: vec![node.to_owned()], keep_ppm: 0, wait_us: 0 }
        } else {
            Kind::Kill { node: node.to_owned() }
        }
    }

    /// The crashes in [`FIRST_CRASHES`] that are explored.
    fn first_crashes(self) -> impl Iterator<Item = Crash> {
        FIRST_CRASHES.into_iter().filter(move |crash| if *crash == Crash::Kill { self.kill } else { self.power })
    }
}
