//! Recognises reports of memory errors in logs: segmentation faults, and dereferences of nil or null.

use std::path::Path;

use super::error_line::{self, Severity};
use super::logs;

/// What runtimes and signal handlers write about such an error, anywhere in a line.
pub(crate) const REPORTS: [&str; 14] = [
    "nil pointer dereference",
    "null pointer dereference",
    "[signal SIGSEGV",
    "SIGSEGV: segmentation violation",
    "SIGSEGV (0xb)",
    "AddressSanitizer: SEGV",
    "Segmentation fault",
    "segmentation fault",
    "by signal 11",
    "on signal 11",
    "got signal 11",
    "by signal: 11",
    "Got signal: 11",
    "signal: 11 (SIGSEGV)",
];
/// Programs may catch and log these exceptions, so they count only if they end a thread or the program.
const EXCEPTIONS: [&str; 6] = [
    "java.lang.NullPointerException",
    "System.NullReferenceException",
    "AttributeError: 'NoneType' object",
    "TypeError: 'NoneType' object",
    "TypeError: Cannot read properties of null",
    "TypeError: Cannot read properties of undefined",
];
/// Go can report a failed read of a mapped file like a nil dereference. One of the next lines then names the signal.
const BUS_ERROR: &str = "SIGBUS";
const SIGNAL_WITHIN: usize = 4;

/// Whether the first of these lines reports a memory error. `is_fatal` says that it has ended a thread or the program.
pub(crate) fn is_reported(lines: &[impl AsRef<str>], is_fatal: bool) -> bool {
    let has = |text: &&str| lines.first().is_some_and(|line| line.as_ref().contains(*text));
    let is_bus_error = lines.iter().take(SIGNAL_WITHIN).any(|line| line.as_ref().contains(BUS_ERROR));
    (REPORTS.iter().any(has) || is_fatal && EXCEPTIONS.iter().any(has)) && !is_bus_error
}

/// The line with the memory error that has ended the program of this log, if one has.
pub(crate) fn at_exit(log: &Path) -> Option<String> {
    last_in(&logs::part(log, 0..u64::MAX))
}

fn last_in(log: &str) -> Option<String> {
    let error = error_line::last(log).filter(|error| error.severity >= Severity::Fatal)?;
    let following = log.rsplit_once(&error.line).map_or("", |(_, following)| following);
    let lines = Vec::from_iter([&*error.line].into_iter().chain(following.lines()));
    is_reported(&lines, true).then_some(error.message)
}

#[cfg(test)]
mod tests {
    use super::last_in;

    const NIL: &str = "panic: runtime error: invalid memory address or nil pointer dereference\n";

    #[test]
    fn only_a_fatal_dereference_is_a_memory_error() {
        for (log, is_error) in [
            (
                format!("{NIL}[signal SIGSEGV: segmentation violation code=0x1 addr=0x0]\n\ngoroutine 1 [running]:\n"),
                true,
            ),
            (NIL.to_owned(), true),
            (format!("{NIL}[signal SIGBUS: bus error code=0x2 addr=0x7f00]\n\ngoroutine 1 [running]:\n"), false),
            ("panic: failed to sync: input/output error\n".to_owned(), false),
            ("Exception in thread \"main\" java.lang.NullPointerException\n\tat A.b(A.java:3)\n".to_owned(), true),
            (
                "WARN closing\njava.lang.NullPointerException\n\tat A.b(A.java:3)\nERROR disk is full\n".to_owned(),
                false,
            ),
            (
                "Traceback (most recent call last):\n  x\nAttributeError: 'NoneType' object has no attribute 'a'\n"
                    .to_owned(),
                true,
            ),
            ("Traceback (most recent call last):\n  x\nOSError: [Errno 5] Input/output error\n".to_owned(), false),
            ("thread 'main' panicked at a.rs:1:1:\ncalled `Option::unwrap()` on a `None` value\n".to_owned(), false),
        ] {
            assert_eq!(last_in(&log).is_some(), is_error, "{log}");
        }
    }
}
