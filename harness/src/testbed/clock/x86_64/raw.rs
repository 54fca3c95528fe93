//! All that the clock can't do in safe Rust: the machine code that programs run, and one request of ptrace.

// The code is only data to this process, which never runs it.
#![allow(unsafe_code)]

use std::io;

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::testbed::clock::layout::{self, PAGE};

/// Where each program has the clock's file. It is the same in all, so that the seccomp filter knows the code's own
/// calls. Linkers put programs at 2 MiB or above, and the kernel puts everything else above them.
pub(super) const BASE: u64 = 0x10_0000;
/// The first bytes of the code, by which a program that has it is known.
pub(crate) const SIGNATURE: [u8; 8] = *b"temblor\0";

/// The offset in the code where a thread continues whose system call is redirected.
pub(crate) const REDIRECTED: u64 = 0x10;
/// The offsets of the routines for redirected calls. The first three also serve the vDSO.
pub(crate) const CLOCK_GETTIME: u64 = 0x100;
pub(crate) const GETTIMEOFDAY: u64 = 0x180;
pub(super) const TIME: u64 = 0x200;
pub(crate) const WAIT: u64 = 0x280;
pub(crate) const SET_TIMER: u64 = 0x380;

/// The size of the loader, which is the end of the code and is copied to the end of the vDSO.
pub(crate) const LOADER_SIZE: u64 = 0x100;
/// The offsets in the loader of the vDSO's new functions. Its first word is for the address of the old `clock_gettime`.
pub(crate) const NEW_CLOCK_GETTIME: u64 = 0x10;
pub(crate) const NEW_GETTIMEOFDAY: u64 = 0x20;
pub(crate) const NEW_TIME: u64 = 0x30;
/// The offset in the loader where a new program begins.
pub(crate) const LOAD: u64 = 0x40;
/// No clock has these numbers. With `clock_gettime`, the loader asks for the file by one, and reports its end by the
/// other.
pub(crate) const OPEN: u32 = 0x7e3b_0001;
pub(crate) const LOADED: u32 = 0x7e3b_0002;

/// The clocks that show the wall time, one bit each.
pub(crate) const WALL_CLOCKS: u32 = (1 << libc::CLOCK_REALTIME)
    | (1 << libc::CLOCK_REALTIME_COARSE)
    | (1 << libc::CLOCK_REALTIME_ALARM)
    | (1 << libc::CLOCK_TAI);

std::arch::global_asm!(
    include_str!("code.s"),
    BASE = const BASE,
    PAGE = const PAGE,
    SIGNATURE = const u64::from_le_bytes(SIGNATURE),
    REDIRECTED = const REDIRECTED,
    CLOCK_GETTIME = const CLOCK_GETTIME,
    GETTIMEOFDAY = const GETTIMEOFDAY,
    TIME = const TIME,
    WAIT = const WAIT,
    SET_TIMER = const SET_TIMER,
    LOADER = const PAGE - LOADER_SIZE,
    NEW_CLOCK_GETTIME = const NEW_CLOCK_GETTIME,
    NEW_GETTIMEOFDAY = const NEW_GETTIMEOFDAY,
    NEW_TIME = const NEW_TIME,
    LOAD = const LOAD,
    OPEN = const OPEN,
    LOADED = const LOADED,
    WALL_CLOCKS = const WALL_CLOCKS,
    ACTIVE = const BASE + layout::ACTIVE,
    SLOTS = const BASE + layout::SLOTS,
    SLOT_SIZE = const layout::SLOT_SIZE,
    BEGUN = const layout::BEGUN,
    OFFSET = const layout::OFFSET,
    RATE = const layout::RATE,
    PERIOD = const layout::PERIOD,
    READS = const layout::READS,
);

// SAFETY: code.s defines this symbol as exactly one page of constant bytes.
unsafe extern "C" {
    safe static temblor_clock_code: [u8; PAGE as usize];
}

/// The first page of a clock's file. This only fails on other processors.
pub(crate) fn code() -> io::Result<&'static [u8]> {
    Ok(&temblor_clock_code)
}

/// The loader's bytes.
pub(crate) fn loader() -> &'static [u8] {
    &temblor_clock_code[(PAGE - LOADER_SIZE) as usize..]
}

/// Detaches from a stopped thread, with this signal or 0. nix's function can't pass on the real-time signals.
pub(crate) fn detach(thread: Pid, signal: i32) -> nix::Result<()> {
    // SAFETY: this request takes the signal as a number, and uses no pointer.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_DETACH, thread.as_raw(), 0_usize, signal as usize) }).map(drop)
}
