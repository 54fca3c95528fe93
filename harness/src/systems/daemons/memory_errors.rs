//! Recognises reports of memory errors in logs: segmentation faults, and dereferences of nil or null.

/// What runtimes and signal handlers write about such an error, anywhere in a line.
const REPORTS: [&str; 14] = [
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
/// The same in languages whose programs routinely catch and log such errors.
const EXCEPTIONS: [&str; 9] = [
    "java.lang.NullPointerException",
    "System.NullReferenceException",
    "'NoneType' object",
    "non-iterable NoneType",
    "of type 'NoneType'",
    " properties of null",
    " properties of undefined",
    " as it is null",
    " as it is undefined",
];
/// Go can report a failed read of a mapped file like a nil dereference. One of the next lines then names the signal.
const BUS_ERROR: &str = "[signal SIGBUS";
const SIGNAL_WITHIN: usize = 4;

/// What a line of a log says about a memory error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryReport {
    Error,
    /// It is one if the program ends now.
    ErrorIfFatal,
    /// The panic before it was none.
    BusError,
}

/// The texts of which such a line has one.
pub(super) fn texts() -> impl Iterator<Item = &'static str> {
    REPORTS.into_iter().chain(EXCEPTIONS).chain([BUS_ERROR])
}

/// What the first of these lines reports. `has_ended_thread` says that it is about an exception that nobody caught.
pub(super) fn report(lines: &[String], has_ended_thread: bool) -> Option<MemoryReport> {
    let line = lines.first()?;
    let has_any = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
    if lines.iter().take(SIGNAL_WITHIN).any(|line| line.contains(BUS_ERROR)) {
        Some(MemoryReport::BusError)
    } else if has_any(&REPORTS) {
        // The line that names the signal of a fatal panic may not have been written yet.
        Some(if line.starts_with("panic: ") { MemoryReport::ErrorIfFatal } else { MemoryReport::Error })
    } else {
        has_any(&EXCEPTIONS).then_some(if has_ended_thread { MemoryReport::Error } else { MemoryReport::ErrorIfFatal })
    }
}

#[cfg(test)]
mod tests {
    use super::MemoryReport::{BusError, Error, ErrorIfFatal};
    use super::report;

    const NIL: &str = "runtime error: invalid memory address or nil pointer dereference";

    #[test]
    fn a_line_is_a_memory_error_at_once_or_only_if_the_program_ends() {
        for (log, expected) in [
            (format!("http: panic serving 127.0.0.1:1: {NIL}"), Some(Error)),
            (format!("panic: {NIL}"), Some(ErrorIfFatal)),
            ("[signal SIGSEGV: segmentation violation code=0x1 addr=0x0]".to_owned(), Some(Error)),
            (format!("panic: {NIL}\n[signal SIGBUS: bus error code=0x2 addr=0x7f00]"), Some(BusError)),
            ("server process (PID 7) was terminated by signal 11: Segmentation fault".to_owned(), Some(Error)),
            ("java.lang.NullPointerException".to_owned(), Some(ErrorIfFatal)),
            ("TypeError: Cannot set properties of null (setting 'a')".to_owned(), Some(ErrorIfFatal)),
            ("TypeError: cannot unpack non-iterable NoneType object".to_owned(), Some(ErrorIfFatal)),
            ("panic: failed to sync: input/output error".to_owned(), None),
            ("called `Option::unwrap()` on a `None` value".to_owned(), None),
        ] {
            assert_eq!(report(&Vec::from_iter(log.lines().map(str::to_owned)), false), expected, "{log}");
        }
    }
}
