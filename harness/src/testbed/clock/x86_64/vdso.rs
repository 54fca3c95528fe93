//! Finds the clock's functions in the image of a vDSO, which is a small ELF library. See vdso(7) and elf(5).
//!
//! Programs read the time through the vDSO, without a system call. To inject clock faults, temblor copies a piece of
//! code, the loader, into the vDSO's unused end, and points the symbols of these functions at it. The `NEW_*` constants
//! are the offsets of the replacements in the loader. This file only computes that patch.
//!
//! The caller passes the ELF header to `size`, and then that many bytes to `patch`.

use super::raw::{LOADER_SIZE, NEW_CLOCK_GETTIME, NEW_GETTIMEOFDAY, NEW_TIME};
use crate::testbed::clock::layout::PAGE;

/// The size of an ELF header.
pub(crate) const HEADER_SIZE: usize = 64;
/// No vDSO is larger.
const SIZE_MAX: u64 = 16 * PAGE;
const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const DT_HASH: u64 = 4;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const SYMBOL_SIZE: u64 = 24;

// The offsets of fields in the ELF64 structures, named as in elf(5).
const E_PHOFF: u64 = 32;
const E_SHOFF: u64 = 40;
const E_PHENTSIZE: u64 = 54;
const E_PHNUM: u64 = 56;
const E_SHENTSIZE: u64 = 58;
const E_SHNUM: u64 = 60;
const P_OFFSET: u64 = 8;
const P_VADDR: u64 = 16;
const P_FILESZ: u64 = 32;
const D_PTR: u64 = 8;
const ST_VALUE: u64 = 8;

/// What has to change in a vDSO. All offsets are in bytes from its start.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Patch {
    /// The offset for the loader, behind everything that programs use.
    pub loader: u64,
    /// The kernel's `clock_gettime`.
    pub clock_gettime: u64,
    /// For each redirected symbol: the offset of its `st_value` field, and the value to write there. The kernel's
    /// functions stay in place, for the clocks that are not faked.
    pub symbols: Vec<(u64, u64)>,
}

/// The size of the image with this header. Its section headers come last, and the kernel maps whole pages.
pub(super) fn size(header: &[u8]) -> Option<usize> {
    let section_headers_size = number(header, E_SHENTSIZE, 2)? * number(header, E_SHNUM, 2)?;
    let end = number(header, E_SHOFF, 8)?.checked_add(section_headers_size)?;
    // The 2 after the magic number is ELFCLASS64.
    if !header.starts_with(b"\x7fELF\x02") || end > SIZE_MAX {
        return None;
    }
    Some(end.next_multiple_of(PAGE) as usize)
}

/// The patch for a whole image; `None` if it is not as expected.
pub(crate) fn patch(image: &[u8]) -> Option<Patch> {
    // Addresses are offsets only if the image is linked at 0, and the loader must not overwrite the loaded segment.
    let load = find_program_header(image, PT_LOAD)?;
    let loader = (image.len() as u64).checked_sub(LOADER_SIZE)?;
    if read_offset(image, load + P_VADDR)? != 0 || read_offset(image, load + P_FILESZ)? > loader {
        return None;
    }

    let dynamic = read_offset(image, find_program_header(image, PT_DYNAMIC)? + P_OFFSET)?;
    let names = find_table(image, dynamic, DT_STRTAB)?;
    let table = find_table(image, dynamic, DT_SYMTAB)?;
    // The second word of the hash table is the number of symbols.
    let count = number(image, find_table(image, dynamic, DT_HASH)? + 4, 4)?;

    let mut clock_gettime = None;
    let mut symbols = Vec::new();
    for symbol in (0..count).map(|nth| table + nth * SYMBOL_SIZE) {
        // A symbol begins with `st_name`, the offset of its NUL-terminated name in the string table.
        let name_offset = names + number(image, symbol, 4)?;
        let name = image.get(name_offset as usize..)?.split(|byte| *byte == 0).next()?;
        let function = match name.strip_prefix(b"__vdso_").unwrap_or(name) {
            b"clock_gettime" => {
                clock_gettime = read_offset(image, symbol + ST_VALUE);
                NEW_CLOCK_GETTIME
            }
            b"gettimeofday" => NEW_GETTIMEOFDAY,
            b"time" => NEW_TIME,
            _ => continue,
        };
        symbols.push((symbol + ST_VALUE, loader + function));
    }
    Some(Patch { loader, clock_gettime: clock_gettime?, symbols })
}

/// The offset of the first program header of this type.
fn find_program_header(image: &[u8], kind: u64) -> Option<u64> {
    let first = read_offset(image, E_PHOFF)?;
    let size = number(image, E_PHENTSIZE, 2)?;
    let count = number(image, E_PHNUM, 2)?;
    // A program header begins with its type, `p_type`.
    (0..count).map(|nth| first + nth * size).find(|at| number(image, *at, 4) == Some(kind))
}

/// The offset of the table with this tag. The section at `dynamic` lists pairs of a tag and an address, up to tag 0.
fn find_table(image: &[u8], dynamic: u64, tag: u64) -> Option<u64> {
    let mut entries = (dynamic..).step_by(16).take_while(|at| number(image, *at, 8).is_some_and(|tag| tag != 0));
    let entry = entries.find(|at| number(image, *at, 8) == Some(tag))?;
    read_offset(image, entry + D_PTR)
}

/// Reads an offset or a size; `None` if it is too large for a vDSO.
fn read_offset(image: &[u8], at: u64) -> Option<u64> {
    number(image, at, 8).filter(|offset| *offset < SIZE_MAX)
}

/// Reads the little-endian number of `size` bytes at an offset.
fn number(image: &[u8], at: u64, size: usize) -> Option<u64> {
    let bytes = image.get(at as usize..)?.get(..size)?;
    Some(bytes.iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
}
