//! Finds the clock's functions in the image of a vDSO, which is a small ELF library. See vdso(7) and elf(5).

use super::raw::{LOADER_SIZE, NEW_CLOCK_GETTIME, NEW_GETTIMEOFDAY, NEW_TIME};
use crate::testbed::clock::layout::PAGE;

/// The size of an ELF header.
pub const HEADER_SIZE: usize = 64;
/// No vDSO is larger.
const SIZE_MAX: u64 = 16 * PAGE;
const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const DT_HASH: u64 = 4;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const SYMBOL_SIZE: u64 = 24;

/// What has to change in a vDSO. All places are in bytes from its start.
#[derive(Debug, PartialEq, Eq)]
pub struct Patch {
    /// The place for the loader, behind everything that programs use.
    pub loader: u64,
    /// The kernel's `clock_gettime`.
    pub clock_gettime: u64,
    /// The places of the symbols' values, and the new values. The functions themselves stay, for the other clocks.
    pub symbols: Vec<(u64, u64)>,
}

/// The size of the image with this header. Its section headers come last, and the kernel maps whole pages.
pub fn size(header: &[u8]) -> Option<usize> {
    let end = number(header, 40, 8)?.checked_add(number(header, 58, 2)? * number(header, 60, 2)?)?;
    (header.starts_with(b"\x7fELF\x02") && end <= SIZE_MAX).then(|| end.next_multiple_of(PAGE) as usize)
}

/// The patch for a whole image; `None` if it is not as expected.
pub fn patch(image: &[u8]) -> Option<Patch> {
    let read = |at: u64, size: usize| number(image, at, size);
    let place = |at: u64| read(at, 8).filter(|place| *place < SIZE_MAX);
    let (first, size, count) = (place(32)?, read(54, 2)?, read(56, 2)?);
    let segment = |kind| (0..count).map(|nth| first + nth * size).find(|at| read(*at, 4) == Some(kind));
    let (load, dynamic) = (segment(PT_LOAD)?, place(segment(PT_DYNAMIC)? + 8)?);
    let loader = (image.len() as u64).checked_sub(LOADER_SIZE)?;
    // Addresses are places in the image only if it is linked at 0.
    if place(load + 16)? != 0 || place(load + 32)? > loader {
        return None;
    }
    let entries = (dynamic..).step_by(16).take_while(|at| read(*at, 8).is_some_and(|tag| tag != 0));
    let table = |tag| place(entries.clone().find(|at| read(*at, 8) == Some(tag))? + 8);
    let (names, table, count) = (table(DT_STRTAB)?, table(DT_SYMTAB)?, read(table(DT_HASH)? + 4, 4)?);
    let (mut clock_gettime, mut symbols) = (None, Vec::new());
    for symbol in (0..count).map(|nth| table + nth * SYMBOL_SIZE) {
        let name = image.get((names + read(symbol, 4)?) as usize..)?.split(|byte| *byte == 0).next()?;
        let function = match name.strip_prefix(b"__vdso_").unwrap_or(name) {
            b"clock_gettime" => {
                clock_gettime = place(symbol + 8);
                NEW_CLOCK_GETTIME
            }
            b"gettimeofday" => NEW_GETTIMEOFDAY,
            b"time" => NEW_TIME,
            _ => continue,
        };
        symbols.push((symbol + 8, loader + function));
    }
    Some(Patch { loader, clock_gettime: clock_gettime?, symbols })
}

/// The little-endian number of `size` bytes at a place.
fn number(image: &[u8], at: u64, size: usize) -> Option<u64> {
    let bytes = image.get(at as usize..)?.get(..size)?;
    Some(bytes.iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
}
