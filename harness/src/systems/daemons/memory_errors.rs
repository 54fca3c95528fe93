//! Recognises reports of memory errors in logs: segmentation faults, invalid uses of the heap, and dereferences of nil
//! or null.

use crate::store::crash_texts::{Meaning, found_in};

/// Go names the signal behind a panic within so many lines.
const SIGNAL_WITHIN: usize = 4;

/// A log line's evidence of a memory error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryReport {
    Error,
    /// The line shows a memory error only if the program ends now.
    ErrorIfFatal,
    /// The signal was a bus error, so the panic before this line was not a memory error.
    BusError,
}

/// The memory error that the first of these lines reports. `has_ended_thread` means that the line is about an uncaught
/// exception.
pub(super) fn report(lines: &[String], has_ended_thread: bool) -> Option<MemoryReport> {
    let line = lines.first()?;
    if lines.iter().take(SIGNAL_WITHIN).flat_map(|line| found_in(line)).any(|text| text.meaning == Meaning::BusError) {
        return Some(MemoryReport::BusError);
    }

    let is_certain = match found_in(line).find(|text| text.is_memory_error)?.meaning {
        Meaning::Exception => has_ended_thread,
        // The line that names the signal of a fatal panic may not have been written yet.
        _ => !line.starts_with("panic: "),
    };
    Some(if is_certain { MemoryReport::Error } else { MemoryReport::ErrorIfFatal })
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
