//! Finds the place of a crash in the backtrace that a runtime or a signal handler has logged.

/// Parts of the names of the frames that deliver a signal. Those above them are the handler's own.
const TRAMPOLINES: [&str; 4] = ["__sigaction", "__restore_rt", "sigreturn", "<signal handler called>"];

/// The function below the signal handler in the first backtrace of a log, whose frames look like
/// `#3 0x597d80 in wake+0`.
pub(super) fn crashed_function(log: &str) -> Option<&str> {
    let lines = log.lines().map(str::trim_start).skip_while(|line| !line.starts_with("#0 "));
    let mut frames = lines.take_while(|line| line.starts_with('#'));
    frames.find(|frame| TRAMPOLINES.iter().any(|name| frame.contains(name)))?;
    frames.next()?.split_once(" in ")?.1.split(['+', ' ', '(']).next().filter(|name| !name.is_empty())
}

/// Where a crash with this message happened, if the runtime has the same message for every such bug: the program's
/// first own function, or for Rust its file and position.
pub(super) fn place_of<'l>(message: &str, log: &'l str) -> Option<&'l str> {
    const RUST_MESSAGES: [&str; 8] = [
        "called `",
        "index out of bounds",
        "attempt to ",
        "range ",
        "slice index ",
        "assertion `left",
        "no entry found",
        "internal error: entered unreachable code",
    ];
    const GO_MESSAGES: [&str; 5] =
        ["runtime error: ", "concurrent map ", "in nil map", " closed channel", "interface conversion: "];

    let lines = Vec::from_iter(log.lines());
    let at = lines.iter().position(|line| line.contains(message))?;
    let (before, after) = lines.split_at(at);
    // The title of a double free ends with a colon, so its message is the first frame. Saved regressions have it that
    // way.
    let title = if message.starts_with("#0 ") { *before.last()? } else { message };
    if title.contains("ERROR: AddressSanitizer") {
        sanitizer_function(after)
    } else if GO_MESSAGES.iter().any(|part| message.contains(part)) {
        go_function(after)
    } else if RUST_MESSAGES.iter().any(|start| message.starts_with(start)) {
        before.last()?.split_once(" panicked at ")?.1.strip_suffix(':')?.rsplit('/').next()
    } else {
        None
    }
}

/// The first frame like `main.(*Log).apply(0x0)` in the goroutine that failed, apart from those of the runtime.
fn go_function<'l>(lines: &[&'l str]) -> Option<&'l str> {
    let stack = lines.iter().skip_while(|line| !line.starts_with("goroutine ")).skip(1);
    let stack = Vec::from_iter(stack.take_while(|line| line.starts_with('\t') || line.ends_with(')')));

    // The frames above the last `panic` are those of deferred handlers.
    let first = stack.iter().rposition(|line| line.starts_with("panic(")).map_or(0, |at| at + 1);
    let mut calls = stack[first..].iter().filter(|line| !line.starts_with('\t'));
    let program_frame =
        calls.find(|call| !["runtime.", "internal/", "sync.", "sync/"].iter().any(|start| call.starts_with(start)))?;
    program_frame.rsplit_once('(')?.0.rsplit('/').next()
}

/// The first frame like `#1 0x55d0 in flush_batch store.c:9` that is not in the sanitizer or the C library.
fn sanitizer_function<'l>(lines: &[&'l str]) -> Option<&'l str> {
    const FOREIGN: [&str; 8] =
        ["libsanitizer", "libasan", "compiler-rt", "libc.so", " in __", " in operator ", " in free ", " in memcpy "];

    let frames = lines.iter().map(|line| line.trim_start()).skip_while(|line| !line.starts_with("#0 "));
    let program_frame = frames
        .take_while(|line| line.starts_with('#'))
        .find(|frame| !FOREIGN.iter().any(|part| frame.contains(part)))?;
    program_frame.split_once(" in ")?.1.split([' ', '(']).next().filter(|name| !name.is_empty())
}

/// The exceptions of the Python or Node.js stack trace with which a log ends.
pub(crate) fn final_exceptions(log: &str) -> Vec<String> {
    let mut lines = log.lines().rev().filter(|line| !line.trim().is_empty()).peekable();
    let exceptions = match lines.peek() {
        Some(last) if last.starts_with("Node.js v") => Vec::from_iter(lines.find_map(bare_exception)),
        // A group of exceptions has a frame around it.
        Some(last) if last.trim_start().starts_with("+-") => {
            lines.take_while(|line| line.trim_start().starts_with(['|', '+'])).filter_map(bare_exception).collect()
        }
        _ => Vec::from_iter(lines.next().and_then(bare_exception)),
    };
    exceptions.into_iter().map(str::to_owned).collect()
}

/// `AssertionError: message`, if a line has nothing in front of that. A level or a time would have come from a handler.
pub(crate) fn bare_exception(line: &str) -> Option<&str> {
    let line = line.trim_start().strip_prefix("| ").unwrap_or(line).trim_end();
    let name = line.split([':', ' ']).next()?;
    (name.ends_with("Error") || name.ends_with("Exception")).then_some(line)
}

#[cfg(test)]
mod tests {
    use super::{crashed_function, final_exceptions, place_of};

    #[test]
    fn only_the_trace_at_the_very_end_of_a_log_is_uncaught() {
        for (log, expected) in [
            ("Traceback:\n  File\nAssertionError: a\n", "AssertionError: a"),
            ("Traceback:\n  File\nAssertionError: a\nlost the lease\n", ""),
            ("  +-+--- 1 ---\n    | AssertionError: a\n    +-------\n", "AssertionError: a"),
            ("AssertionError [E]: a\n\n1 !== 2\n    at f {\n  code: 'E'\n}\n\nNode.js v22\n", "AssertionError [E]: a"),
        ] {
            assert_eq!(final_exceptions(log).concat(), expected);
        }
    }

    #[test]
    fn a_common_message_of_a_runtime_gets_its_place() {
        let cases = include_str!("../systems/daemons/forbidden/logs.txt").split("### ").skip(1);
        let cases = Vec::from_iter(cases.filter_map(|case| Some((case.lines().next()?.split_once(" at ")?.1, case))));
        assert!(cases.len() >= 4);
        for (place, log) in cases {
            let message = crate::store::error_line::last(log).unwrap().message;
            assert_eq!(place_of(&message, log), Some(place), "{message}");
        }
        assert_eq!(place_of("panic: bad log", "panic: bad log\n\ngoroutine 1 [running]:\nmain.open()"), None);
    }

    #[test]
    fn the_frames_of_the_handler_are_skipped() {
        let log = "up\n#0  0x1 in report+9\n#1  0x2 in __sigaction+40\n#2  0x3 in wake+0\n#3  0x4 in ack+114\nup\n";
        assert_eq!(crashed_function(&(log.to_owned() + &log.replace("wake", "later"))), Some("wake"));
        assert_eq!(crashed_function(&log.replace("__sigaction", "other")), None);
    }
}
