//! The status of a process that has ended, in the words of a history: `code 101`, `signal 9`.

/// The signals of a crash, by their numbers on Linux.
const CRASHES: [(u8, &str); 7] =
    [(4, "SIGILL"), (5, "SIGTRAP"), (6, "SIGABRT"), (7, "SIGBUS"), (8, "SIGFPE"), (11, "SIGSEGV"), (31, "SIGSYS")];

/// The name of the signal, if this status shows a crash. A shell reports signal n as the code 128 + n.
pub fn crash_signal(status: &str) -> Option<&'static str> {
    let number = match status.split_once(' ')? {
        ("signal", number) => number.parse::<u8>().ok()?,
        ("code", number) => number.parse::<u8>().ok()?.checked_sub(128)?,
        _ => return None,
    };
    CRASHES.iter().find(|(its, _)| *its == number).map(|(_, name)| *name)
}

/// Whether this status shows that the program has accessed invalid memory.
pub fn is_segmentation_fault(status: &str) -> bool {
    crash_signal(status) == Some("SIGSEGV")
}
