//! The ways in which a store is made to fail: which the user has chosen, and in which order a point gets them.

use anyhow::Result;
use temblor_workloads::plan::{Crash, Kind};
use temblor_workloads::setting::Setting;

use crate::host::exit::usage;
use crate::testbed::disk::served::RecordedCall;

/// How much survives in the torn states of a point, in turns, in millionths.
const TORN: [u32; 6] = [500_000, 900_000, 500_000, 100_000, 980_000, 700_000];
/// The crash that is made to tear a write where that is rarely possible.
pub(super) const TEARING: Crash = power(900_000);
/// The first crashes of a point, if both kinds are explored.
const FIRST: [Crash; 5] = [power(0), Crash::Kill, power(500_000), TEARING, power(1_000_000)];

/// Which of them are explored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CrashKinds {
    pub kill: bool,
    pub power: bool,
    pub no_room: bool,
    pub io_error: bool,
    /// Whether only errors were asked for.
    pub only_errors: bool,
}

/// A loss of power in which so much survives.
pub(super) const fn power(keep_ppm: u32) -> Crash {
    Crash::PowerFailure { keep_ppm }
}

impl CrashKinds {
    /// Those that these faults and classes mean for a system.
    pub fn named(names: &[String], setting: &Setting) -> Result<Self> {
        let mut ways = Self::default();
        for name in names.iter().map(|name| name.trim()) {
            let is_meant = |fault: &str| name == fault || name == "disk" || name == "all" && setting.claims(fault);
            let its = Self {
                kill: ["all", "kill", "io", "crash-at-io"].contains(&name),
                power: is_meant("power-failure") || is_meant("lose-unsynced"),
                no_room: is_meant("disk-full"),
                io_error: is_meant("fsync-error"),
                only_errors: false,
            };
            if its == Self::default() {
                let known = "kill, power-failure, disk-full and fsync-error (`all` selects those that the \
                     description claims to survive)";
                return Err(usage(format!("{name} can't be explored; the supported faults are {known}")));
            }
            ways = Self {
                kill: ways.kill || its.kill,
                power: ways.power || its.power,
                no_room: ways.no_room || its.no_room,
                io_error: ways.io_error || its.io_error,
                only_errors: false,
            };
        }
        ways.only_errors = !ways.kill && !ways.power;
        // Only a restart shows what an error has done.
        ways.kill |= !ways.power;
        Ok(ways)
    }

    /// The names of those that are explored, or of the others.
    pub(super) fn names(self, are_explored: bool) -> impl Iterator<Item = &'static str> {
        let all = [
            ("kill", self.kill),
            ("power-failure", self.power),
            ("disk-full", self.no_room),
            ("fsync-error", self.io_error),
        ];
        all.into_iter().filter(move |(_, is)| *is == are_explored).map(|(name, _)| name)
    }

    /// Whether this is the first kill, or the first loss of power, at its point.
    pub(super) fn is_first_of_its_kind(self, point: usize, draw: u32) -> bool {
        let is_kill = |draw| self.crash(point, draw) == Crash::Kill;
        (0..draw).all(|earlier| is_kill(earlier) != is_kill(draw))
    }

    /// How many crashes each point gets before only torn states are left.
    pub(super) fn first_draws(self) -> u32 {
        self.first().count() as u32
    }

    /// The crash of this number at a point. Points begin with different ones, since most get only a few.
    pub(super) fn crash(self, point: usize, draw: u32) -> Crash {
        let (first, turn) = (Vec::from_iter(self.first()), point + draw as usize);
        if (draw as usize) < first.len() { first[turn % first.len()] } else { power(TORN[turn % TORN.len()]) }
    }

    /// The turn with which a point begins if it is to be torn first.
    pub(super) fn turn_of_tear(self) -> usize {
        self.first().position(|crash| crash == TEARING).unwrap_or(0)
    }

    /// The errors that a call can get.
    pub(super) fn errors(self, call: &RecordedCall, node: &str) -> Vec<Kind> {
        let no_room =
            (self.no_room && call.needs_room).then(|| Kind::DiskFull { node: node.to_owned(), free_bytes: 0 });
        let io_error = self.io_error.then(|| Kind::FsyncError { node: node.to_owned(), count: None, file: None });
        no_room.into_iter().chain(io_error).filter(|_| call.can_fail).collect()
    }

    /// The crash at the end of the recording with this number.
    pub(super) fn last(self, recording: u64, node: &str) -> Kind {
        match self.power && (!self.kill || recording.is_multiple_of(2)) {
            true => Kind::PowerFailure { nodes: vec![node.to_owned()], keep_ppm: 0, wait_us: 0 },
            false => Kind::Kill { node: node.to_owned() },
        }
    }

    fn first(self) -> impl Iterator<Item = Crash> {
        FIRST.into_iter().filter(move |crash| if *crash == Crash::Kill { self.kill } else { self.power })
    }
}
