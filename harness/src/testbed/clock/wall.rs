//! The controller's side of a machine's wall clock, which begins and ends faults.
//!
//! The clock is a file that each program of the machine maps. It has the code that reads the time, and a slot for each
//! active fault, which that code adds to the true time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use nix::sys::memfd::{MFdFlags, memfd_create};

use super::layout::{self, ACTIVE, BEGUN, OFFSET, PAGE, PERIOD, RATE, READS, SLOT_COUNT, SLOT_SIZE, SLOTS, UNREACHED};
use super::{CLOCK_VARIABLE, code};
use crate::host::containment::pass_on;

/// What one fault adds to the true time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skew {
    /// A constant offset.
    pub offset_us: i64,
    /// A drift, in millionths of the time since the fault began.
    pub rate_ppm: i64,
    /// Unless it is 0, the skew is alternately on and off, each for this long.
    pub period_us: u64,
}

/// The effect of a fault that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Effect {
    /// How often programs read the clock while this fault made it wrong.
    pub reads: u64,
    /// The largest offset that it reached.
    pub offset_us: i64,
    /// How many programs the machine has started so far that could not be given its clock.
    pub unreached: u64,
}

/// The wall clock of one machine, for all its incarnations. Programs can write to the file, so only counters are read
/// from it.
#[derive(Debug)]
pub(crate) struct WallClock {
    file: File,
    faults: BTreeMap<u32, Fault>,
    /// Slots are used round-robin, so that a slow reader of an ended fault does not find half of a new one.
    next_slot: u64,
}

#[derive(Debug)]
struct Fault {
    slot: u64,
    skew: Skew,
    begun: Instant,
}

impl WallClock {
    /// A clock that shows the true time.
    pub(crate) fn new() -> io::Result<Self> {
        let file = File::from(memfd_create(c"temblor-clock", MFdFlags::MFD_CLOEXEC)?);
        file.set_len(2 * PAGE)?;
        file.write_all_at(code()?, 0)?;
        Ok(Self { file, faults: BTreeMap::new(), next_slot: 0 })
    }

    /// Passes the clock's file to the machine that this command starts.
    pub(crate) fn give_to(&self, command: &mut Command) -> io::Result<()> {
        let file = self.file.try_clone()?;
        command.env(CLOCK_VARIABLE, file.as_raw_fd().to_string());
        pass_on(command, file.into());
        Ok(())
    }

    /// Adds the skew of a fault to those of the others.
    pub(crate) fn begin(&mut self, fault: u32, skew: Skew) -> io::Result<()> {
        let mut slots = (0..SLOT_COUNT).map(|step| (self.next_slot + step) % SLOT_COUNT);
        let slot = slots.find(|slot| self.active_slots() & (1 << slot) == 0);
        let slot = slot.ok_or_else(|| io::Error::other(format!("a clock can have {SLOT_COUNT} faults at once")))?;

        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
        for (field, word) in [
            (BEGUN, now.as_nanos() as u64),
            (OFFSET, skew.offset_us.saturating_mul(1_000).cast_unsigned()),
            // A fixed-point number with 32 bits after the point.
            (RATE, ((i128::from(skew.rate_ppm) << 32) / 1_000_000) as u64),
            (PERIOD, skew.period_us.saturating_mul(1_000)),
            (READS, 0),
        ] {
            layout::write(&self.file, SLOTS + slot * SLOT_SIZE + field, word)?;
        }

        self.next_slot = slot + 1;
        self.faults.insert(fault, Fault { slot, skew, begun: Instant::now() });
        layout::write(&self.file, ACTIVE, self.active_slots())
    }

    /// Removes the skew of a fault, and returns its effect.
    pub(crate) fn end(&mut self, fault: u32) -> io::Result<Effect> {
        let Fault { slot, skew, begun } =
            self.faults.remove(&fault).ok_or_else(|| io::Error::other("it never began"))?;
        layout::write(&self.file, ACTIVE, self.active_slots())?;
        let gained_us = begun.elapsed().as_micros() as i128 * i128::from(skew.rate_ppm) / 1_000_000;
        Ok(Effect {
            reads: layout::read(&self.file, SLOTS + slot * SLOT_SIZE + READS)?,
            offset_us: skew.offset_us.saturating_add(gained_us as i64),
            unreached: layout::read(&self.file, UNREACHED)?,
        })
    }

    /// A bit mask of the slots that faults use.
    fn active_slots(&self) -> u64 {
        self.faults.values().map(|fault| 1 << fault.slot).sum()
    }
}
