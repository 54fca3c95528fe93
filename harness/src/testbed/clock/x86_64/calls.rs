//! The system calls that a machine's clock has to see, and what each needs.
//!
//! Most programs read the time through the vDSO. These are the calls that use the wall clock without it, and those that
//! install the fake clock: `exec`, and the loader's two requests, which are `clock_gettime` with a made-up clock id.

use nix::libc;

use super::raw::{self, BASE, LOADED, OPEN, WALL_CLOCKS};
use crate::testbed::seccomp::{Abi, Call, Rule};

/// `execve` and `execveat`.
const EXECS: [(Abi, i64); 4] =
    [(Abi::Native, libc::SYS_execve), (Abi::Native, libc::SYS_execveat), (Abi::Compat, 11), (Abi::Compat, 358)];
/// The bits of a futex operation that say what it does, and by which clock.
const FUTEX_OPERATION_MASK: u32 = !libc::FUTEX_PRIVATE_FLAG as u32;
const ALL_BITS: u32 = u32::MAX;
const REALTIME: u32 = libc::CLOCK_REALTIME as u32;
const ABSOLUTE: u32 = libc::TIMER_ABSTIME as u32;
/// `futex_wait` of Linux 6.7.
const SYS_FUTEX_WAIT: i64 = 455;

/// A call that takes an absolute wall time.
struct TimedCall {
    number: i64,
    /// The position of the argument that points to it.
    deadline: usize,
    /// The time is absolute wall time only if these arguments, under these masks, have these values.
    only_if: &'static [(usize, u32, u32)],
    /// The offset of the routine in the clock's code that replaces the call.
    routine: u64,
}

/// A call that blocks until a deadline.
const fn wait(number: i64, deadline: usize, only_if: &'static [(usize, u32, u32)]) -> TimedCall {
    TimedCall { number, deadline, only_if, routine: raw::WAIT }
}

/// A call that sets a timer.
const fn timer(number: i64) -> TimedCall {
    TimedCall { number, deadline: 2, only_if: &[(1, ABSOLUTE, ABSOLUTE)], routine: raw::SET_TIMER }
}

const TIMED_CALLS: [TimedCall; 10] = [
    wait(
        libc::SYS_futex,
        3,
        &[(1, FUTEX_OPERATION_MASK, (libc::FUTEX_WAIT_BITSET | libc::FUTEX_CLOCK_REALTIME) as u32)],
    ),
    wait(libc::SYS_futex, 3, &[(1, FUTEX_OPERATION_MASK, (libc::FUTEX_LOCK_PI2 | libc::FUTEX_CLOCK_REALTIME) as u32)]),
    wait(libc::SYS_futex, 3, &[(1, FUTEX_OPERATION_MASK, libc::FUTEX_LOCK_PI as u32)]),
    wait(libc::SYS_futex_waitv, 3, &[(4, ALL_BITS, REALTIME)]),
    wait(SYS_FUTEX_WAIT, 4, &[(5, ALL_BITS, REALTIME)]),
    wait(libc::SYS_clock_nanosleep, 2, &[(0, ALL_BITS, REALTIME), (1, ABSOLUTE, ABSOLUTE)]),
    wait(libc::SYS_mq_timedsend, 4, &[]),
    wait(libc::SYS_mq_timedreceive, 4, &[]),
    timer(libc::SYS_timerfd_settime),
    timer(libc::SYS_timer_settime),
];

/// What an intercepted call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The call starts a program.
    Exec,
    /// The loader asks for the clock's file.
    Open,
    /// The loader has ended, in a process with its vDSO at this address. It reports the result of `mmap`.
    Loaded { vdso: u64, mapped: u64 },
    /// The call uses the wall clock.
    Clock(Redirection),
}

/// The code that stands in for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Redirection {
    /// The offset of the routine in the clock's code.
    pub routine: u64,
    /// The position of the argument with a deadline, if there is one.
    pub deadline: usize,
}

/// The calls to intercept.
pub(crate) fn rules() -> Vec<Rule> {
    let hold = |number| Rule::hold(Abi::Native, number);
    let mut rules = Vec::new();
    for TimedCall { number, deadline, only_if, .. } in TIMED_CALLS {
        let rule = only_if.iter().fold(hold(number), |rule, (at, mask, value)| rule.with_argument(*at, *mask, *value));
        rules.extend(rule.with_pointer(deadline));
    }
    let clocks = (0..u32::BITS).filter(|clock| WALL_CLOCKS & (1 << clock) != 0).chain([OPEN, LOADED]);
    rules.extend(clocks.map(|clock| hold(libc::SYS_clock_gettime).with_argument(0, ALL_BITS, clock)));
    rules.extend([libc::SYS_gettimeofday, libc::SYS_time].map(hold));

    // The clock's own code makes the same calls, and must reach the kernel.
    let mut rules = Rule::except_from_page(rules, BASE);
    rules.extend(EXECS.map(|(abi, number)| Rule::hold(abi, number)));
    rules
}

/// The purpose of an intercepted call; `None` if the kernel can execute it unchanged.
pub(crate) fn purpose(call: &Call) -> Option<Purpose> {
    if EXECS.iter().any(|(abi, number)| call.is(*abi, *number)) {
        return Some(Purpose::Exec);
    }
    let [first, second, third, ..] = call.arguments;
    let read = |routine| Some(Purpose::Clock(Redirection { routine, deadline: 0 }));
    match call.number {
        // The kernel emulates the vsyscall page of very old programs, and does not return to it.
        _ if call.address.cast_signed() < 0 => None,
        libc::SYS_clock_gettime if first as u32 == OPEN => Some(Purpose::Open),
        libc::SYS_clock_gettime if first as u32 == LOADED => Some(Purpose::Loaded { vdso: second, mapped: third }),
        libc::SYS_clock_gettime if second != 0 => read(raw::CLOCK_GETTIME),
        libc::SYS_gettimeofday => read(raw::GETTIMEOFDAY),
        libc::SYS_time => read(raw::TIME),
        number => {
            let timed = TIMED_CALLS.iter().find(|timed| timed.number == number)?;
            Some(Purpose::Clock(Redirection { routine: timed.routine, deadline: timed.deadline }))
        }
    }
}
