//! The layout of a clock's file: a page of code, then a page of 64-bit words. The constants are offsets in bytes from
//! the file's start. Each active fault has one slot of words.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// The size of a page.
pub(crate) const PAGE: u64 = 4096;
/// One bit for each slot that holds a fault.
pub(crate) const ACTIVE: u64 = PAGE;
/// How many programs were started without the machine's clock, though they should have it.
pub(crate) const UNREACHED: u64 = PAGE + 8;
/// The first slot.
pub(crate) const SLOTS: u64 = PAGE + SLOT_SIZE;
/// The size of a slot.
pub(crate) const SLOT_SIZE: u64 = 64;
/// The number of slots.
pub(crate) const SLOT_COUNT: u64 = PAGE / SLOT_SIZE - 1;

/// In a slot: the true time at which its fault began, in ns.
pub(crate) const BEGUN: u64 = 0;
/// In a slot: the offset, in ns.
pub(crate) const OFFSET: u64 = 8;
/// In a slot: what the clock gains in each ns, in units of 2^-32 ns.
pub(super) const RATE: u64 = 16;
/// In a slot: how long the fault is on, and then off, in ns; 0 if it is always on.
pub(crate) const PERIOD: u64 = 24;
/// In a slot: how many reads of the clock its fault has changed.
pub(super) const READS: u64 = 32;

/// Reads a word.
pub(super) fn read(file: &File, offset: u64) -> io::Result<u64> {
    let mut word = [0; 8];
    file.read_exact_at(&mut word, offset)?;
    Ok(u64::from_ne_bytes(word))
}

/// Writes a word.
pub(super) fn write(file: &File, offset: u64, word: u64) -> io::Result<()> {
    file.write_all_at(&word.to_ne_bytes(), offset)
}
