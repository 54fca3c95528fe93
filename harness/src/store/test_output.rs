//! Finds the message that says why a test failed, in the output of pytest, unittest, Go, Rust, Node.js, JUnit and TAP
//! runners.

use temblor_checkers::colours::without_colours;
use temblor_checkers::status::ProcessStatus;

use super::failure_kinds::{FailureKind, exception_type};
use crate::host::pattern::is_stack_frame;

/// The longest name or message, in characters.
pub(crate) const TEXT_MAX: usize = 300;
/// The signals that no correct program gets, by their numbers.
const CRASHES: [(u32, &str); 4] = [(4, "SIGILL"), (7, "SIGBUS"), (8, "SIGFPE"), (11, "SIGSEGV")];
/// How the lines begin that follow a cause and say nothing about it.
const TRAILERS: [&str; 24] = [
    "at ",
    "file \"",
    "note: ",
    "make: ",
    "make[",
    "npm err",
    "npm error",
    "error: test failed",
    "error: test run failed",
    "exit status",
    "fail\t",
    "--- fail",
    "failed (",
    "failures:",
    "test result:",
    "ran ",
    "# ",
    "ℹ ",
    "node.js v",
    "clean",
    "tear",
    "stopping",
    "removing",
    "finished",
];
/// How the first line after a message begins, unless it is of a stack trace.
const AFTER_MESSAGES: [&str; 12] =
    ["----", "====", "____", "--- FAIL", "--- PASS", "=== ", "FAIL", "failures:", "stack:", "# ", "❯ ", "Node.js v"];
/// What Python prints between an exception and the one that was raised from it.
const DIRECT_CAUSE: &str = "The above exception was the direct cause";
/// The types with which a test raises its own words. A library wraps its errors in types that it defines.
const PLAIN_TYPES: [&str; 6] =
    ["Exception", "RuntimeError", "ValueError", "Error", "RuntimeException", "IllegalStateException"];
/// How the lines begin that an exception or its runner prints after its message.
const EXCEPTION_DETAILS: [&str; 9] =
    ["\t", "Caused by: ", "DETAIL:", "HINT:", "CONTEXT:", "- ", "[SQL: ", "[parameters: ", "(Background on "];
/// How the line begins with which a runner introduces the report of a failed case: pytest, unittest, Rust, Node.js, TAP.
const CASE_HEADINGS: [&str; 6] = ["___", "ERROR: test", "FAIL: test", "---- ", "test at ", "not ok "];
/// The words of a runner's summary.
const SUMMARY_WORDS: &str = "test tests example examples run runs passed passing fail failed failing failure failures error errors skipped \
    deselected warning warnings total in of and done bye ok s ms time duration summary suites";

/// The line of some output that says why it failed: the last exception, panic or assertion, or else the last line with
/// a message.
pub(crate) fn cause(output: &str) -> Option<String> {
    messages(output).pop().map(|message| first_line(&message))
}

/// The line of a message that reports show.
pub(crate) fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or_default().trim().chars().take(TEXT_MAX).collect()
}

/// The whole messages of the failures in some output, without their stack traces. The last one begins with the cause.
pub(crate) fn messages(output: &str) -> Vec<String> {
    let mut messages = marked_messages(output);
    if messages.is_empty() {
        let output = without_colours(output);
        let lines = lines_with_text(&output);
        let last = lines.iter().rfind(|line| !is_trailer(line.trim())).or(lines.last());
        messages.extend(last.map(|line| line.trim().to_owned()));
    }
    messages
}

fn lines_with_text(output: &str) -> Vec<&str> {
    output.split(['\n', '\r']).filter(|line| !line.trim().is_empty()).collect()
}

/// The messages that a runtime or a runner has marked as failures.
fn marked_messages(output: &str) -> Vec<String> {
    let output = without_colours(output);
    let lines = lines_with_text(&output);
    let before = |at: usize| at.checked_sub(1).map_or("", |before| lines[before].trim());
    let starts =
        Vec::from_iter((0..lines.len()).filter_map(|at| Some((at, message_start(lines[at].trim(), before(at))?))));

    let mut messages = Vec::new();
    for (nth, (at, first)) in starts.iter().enumerate() {
        // A message reaches at most to the start of the next one.
        let end = starts.get(nth + 1).map_or(lines.len(), |(next, _)| *next);
        let following = &lines[at + 1..end];

        // Something that only looks like a failure is kept if it is the last candidate.
        let is_last = end == lines.len();
        if is_last || !is_mere_output(first, lines[*at], before(*at), following) {
            messages.push(whole_message(first, lines[*at], following));
        }
    }
    messages
}

/// Whether the `start` of a message in this `line` is probably ordinary output, and no failure.
fn is_mere_output(start: &str, line: &str, previous: &str, following: &[&str]) -> bool {
    if start.contains("_test.go:") {
        // Go prints t.Log and t.Error alike, so only the last line of a test is sure to be a failure.
        return !following.iter().any(|line| ["--- FAIL", "FAIL"].iter().any(|end| line.trim().starts_with(end)));
    }

    // A traceback may quote a docstring that names an exception. That is indented, but so are Node's real errors.
    let is_from_node = start.contains(" [") || [line.trim(), previous].iter().any(|line| line.starts_with("error: "));
    line.starts_with(' ') && !is_from_node
}

/// Joins the `start` of a message in this `line` with the following lines that continue it.
fn whole_message(start: &str, line: &str, following: &[&str]) -> String {
    // pytest marks each line of a message with `E`.
    let is_from_pytest = line.trim().starts_with("E  ");
    let rest = following.iter().map_while(|line| match line.trim() {
        text if is_from_pytest => text.strip_prefix('E').filter(|rest| rest.is_empty() || rest.starts_with("  ")),
        text => (!ends_message(text)).then_some(text),
    });
    Vec::from_iter([start].into_iter().chain(rest).map(str::trim)).join("\n")
}

/// The failures that the last message of an output does not explain, with their kinds: each failed assertion, and the
/// last message of each case that a runner has reported.
pub(crate) fn earlier_failures(output: &str) -> Vec<(String, FailureKind)> {
    let output = without_colours(output);
    let lines = Vec::from_iter(output.lines());
    let is_heading = |line: &str| CASE_HEADINGS.iter().any(|start| line.starts_with(start));

    let mut failures = Vec::new();
    for section in lines.chunk_by(|_, next| !is_heading(next)) {
        let text = section.join("\n");
        let mut messages = marked_messages(&text);
        let last = if is_heading(section[0]) { messages.pop() } else { None };
        failures.extend(
            messages
                .into_iter()
                .filter(|message| is_assertion(message))
                .map(|message| (message, FailureKind::Assertion)),
        );
        failures.extend(last.map(|message| {
            let kind = kind_with_causes(FailureKind::of(&message, "", false), &text);
            (message, kind)
        }));
    }
    failures
}

/// The first failed assertion in the report of one case. An error in the cleanup after it may have replaced it.
pub(crate) fn first_assertion(report: &str) -> Option<String> {
    marked_messages(report).into_iter().find(|message| is_assertion(message))
}

fn is_assertion(message: &str) -> bool {
    FailureKind::of(message, "", false) == FailureKind::Assertion
}

/// The last line that a script printed after its last exception, which it has therefore caught. `None` if that exception
/// ended the script, or a test runner reports it.
pub(crate) fn line_after_exception(output: &str) -> Option<String> {
    let output = without_colours(output);
    let mut last_line = None;
    let mut open_braces = 0;
    for line in output.lines().rev() {
        if exception_type(line).is_some() {
            return last_line.map(first_line);
        }
        if AFTER_MESSAGES.iter().any(|start| *start != "FAIL" && line.starts_with(start)) {
            return None;
        }
        // Node.js prints the properties of an error between braces.
        open_braces += i32::from(line.trim_start().starts_with('}')) - i32::from(line.ends_with('{'));
        let is_detail = open_braces > 0
            || line.ends_with('{')
            || is_stack_frame(line)
            || EXCEPTION_DETAILS.iter().any(|start| line.starts_with(start));
        if !is_detail && !is_trailer(line.trim()) {
            last_line.get_or_insert(line);
        }
    }
    None
}

/// Refines the `kind` of the last failure in some output by its causes: an error that only wraps a connection error
/// counts as one.
pub(crate) fn kind_with_causes(kind: FailureKind, output: &str) -> FailureKind {
    if kind != FailureKind::Error || cause(output).is_some_and(|line| has_own_words(&line)) {
        return kind;
    }

    // In Python, the causes come before their exception.
    let mut causes = Vec::new();
    let mut rest = output;
    while let Some((before, _)) = rest.rsplit_once(DIRECT_CAUSE).filter(|(_, after)| messages(after).len() == 1) {
        causes.extend(messages(before.rsplit(DIRECT_CAUSE).next().unwrap_or(before)).pop());
        rest = before;
    }
    // In Java, the causes follow their exception.
    let last_trace = output.lines().rev().take_while(|line| exception_type(line).is_none());
    causes.extend(last_trace.filter_map(|line| line.strip_prefix("Caused by: ")).map(str::to_owned));

    let first_other_kind =
        causes.iter().map(|cause| FailureKind::of(cause, "", false)).find(|cause_kind| *cause_kind != kind);
    first_other_kind.filter(|cause_kind| *cause_kind == FailureKind::Connection).unwrap_or(kind)
}

/// Whether a line is an exception that the test itself has worded. It may be about anything, whatever its cause.
fn has_own_words(line: &str) -> bool {
    exception_type(line).is_some_and(|name| PLAIN_TYPES.contains(&name)) && line.contains(": ")
}

/// A message without the frames of a traceback in it, which quote assertions that did not fail.
pub(crate) fn without_frames(message: &str) -> String {
    let mut frame_indent = None;
    let is_message = |line: &&str| {
        let indent = line.len() - line.trim_start().len();
        frame_indent = frame_indent.filter(|frame| indent > *frame);
        frame_indent = frame_indent.or(line.trim_start().starts_with("File \"").then_some(indent));
        frame_indent.is_none()
    };
    Vec::from_iter(message.lines().filter(is_message)).join("\n")
}

/// The beginning of a message, if this line has one.
fn message_start<'l>(line: &'l str, before: &str) -> Option<&'l str> {
    match line.strip_prefix("E  ") {
        Some(message) => (!before.starts_with("E  ") && before != "E").then_some(message),
        // In TAP, the type follows the message.
        None if before == "error: |-" => Some(line),
        None if line.starts_with("error: '") => Some(line["error: ".len()..].trim_matches('\'')),
        None => {
            let is_panic = before.contains(" panicked at ") && before.ends_with(':') || line.starts_with("panic: ");
            let line = line.trim_start_matches("cause: ");
            // Node.js puts an error without a stack trace in brackets.
            let line =
                line.strip_prefix('[').and_then(|rest| rest.trim_end_matches(" {").strip_suffix(']')).unwrap_or(line);
            let is_from_go = line.split(' ').next()?.contains("_test.go:") && line.contains(": ");
            // pgbench ends with the same line for any error. Only a client says which.
            let is_from_pgbench = line.starts_with("pgbench: error: client ");
            (is_panic || exception_type(line).is_some() || is_from_go || is_from_pgbench).then_some(line)
        }
    }
}

/// Whether a line comes after a message: it is of a stack trace, of quoted source, or of the runner.
fn ends_message(line: &str) -> bool {
    let number = line.trim_start_matches(['>', ' ']).split_once('|').map(|(number, _)| number.trim());
    number.is_some_and(|number| number.parse::<u32>().is_ok())
        || AFTER_MESSAGES.iter().any(|start| line.starts_with(start))
        || is_stack_frame(line)
}

/// The signal that ended a test. A shell or a container reports it as an exit code; Mocha's code is its number of
/// failures.
pub(crate) fn signal(status: ProcessStatus, output: &str) -> Option<u32> {
    match status {
        ProcessStatus::Code(code) if output.contains(&format!("{code} fail")) => None,
        status => status.signal()?.try_into().ok(),
    }
}

/// The name of a crash: of this signal, or of one that a runner reports for its child.
pub(crate) fn crash(signal: Option<u32>, text: &str) -> Option<&'static str> {
    let matches = |(number, name): &(u32, &str)| {
        let reports =
            [format!("signal {number} ({name})"), format!("(signal: {number}, {name}"), format!("signal: '{name}'")];
        signal == Some(*number) || reports.iter().any(|report| text.contains(report))
    };
    CRASHES.into_iter().find(matches).map(|(_, name)| name)
}

/// Whether a runner says in this line that a case has begun, passed or been skipped: unittest, libtest, pytest, Go or
/// TAP.
pub(crate) fn is_progress(line: &str) -> bool {
    let is_from_pytest =
        line.contains("::") && line.split(' ').take(2).any(|word| ["PASSED", "SKIPPED"].contains(&word));
    let is_from_tap = line.strip_prefix("ok ").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let starts = ["=== RUN", "=== PAUSE", "=== CONT", "--- PASS", "--- SKIP", "# Subtest:"];
    is_from_pytest
        || is_from_tap
        || starts.iter().any(|start| line.starts_with(start))
        || line.ends_with(" ... ok")
        || [" ... skipped", " ... ignored"].iter().any(|result| line.contains(result))
}

/// Whether a line is a runner's closing remark or summary, which says nothing about the cause.
fn is_trailer(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut words = line.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    TRAILERS.iter().any(|start| line.starts_with(start))
        || words.all(|word| SUMMARY_WORDS.split_whitespace().any(|usual| usual == word))
}

#[cfg(test)]
mod tests {
    use temblor_checkers::status::ProcessStatus;

    use super::{
        DIRECT_CAUSE, cause, crash, earlier_failures, kind_with_causes, line_after_exception, messages, signal,
    };
    use crate::store::failure_kinds::FailureKind::{self, Assertion, Connection, Error};

    #[test]
    fn a_line_about_a_case_that_did_not_fail_is_progress() {
        for line in ["test_a (T.test_a) ... ok", "t.py::test_a PASSED [ 50%]", "=== RUN   TestA", "ok 1 - a"] {
            assert!(super::is_progress(line), "{line}");
        }
        for line in
            ["test a ... FAILED", "FAILED t.py::test_a - not PASSED", "not ok 1 - a", "lost a write that was ok"]
        {
            assert!(!super::is_progress(line), "{line}");
        }
    }

    #[test]
    fn the_cause_is_found_above_summaries_and_stacks() {
        for (output, line, kind) in [
            ("Could not connect to Redis\n1 test, 1 error", "Could not connect to Redis", Connection),
            ("connection refused\nan order is gone\ncleaning up", "an order is gone", Error),
            (
                "\x1b[31mE   assert 0 == 1\x1b[0m\nE    +  where 0 = len([])\nFAILED a.py::t\n1 failed in 0.1s",
                "assert 0 == 1",
                Assertion,
            ),
            ("Traceback:\n  File \"a\"\nKeyError: 'a'\n---\nRan 1 test\nFAILED (errors=1)", "KeyError: 'a'", Error),
            ("thread 't' panicked at a.rs:2:2:\nassertion failed: x\nfailures:\n  t", "assertion failed: x", Assertion),
            (
                "not ok 1\n  error: 'connect ECONNREFUSED'\n  stack: |-\n  run (a.js)\n# fail 1",
                "connect ECONNREFUSED",
                Connection,
            ),
            (
                "pgbench: error: client 0 aborted: ERROR:  division by zero\npgbench: error: Run was aborted",
                "pgbench: error: client 0 aborted: ERROR:  division by zero",
                Error,
            ),
            (
                "pgbench: error: client 1 aborted; perhaps the backend died\npgbench: error: Run was aborted",
                "pgbench: error: client 1 aborted; perhaps the backend died",
                Connection,
            ),
            (
                "[TypeError: fetch failed] {\n  [cause]: Error: read ECONNRESET\n    port: 8080\n}\nNode.js v26.0.0",
                "TypeError: fetch failed",
                Connection,
            ),
            ("--- FAIL: T\n  a_test.go:9: got 1\nFAIL\nexit status 1", "a_test.go:9: got 1", Error),
        ] {
            assert_eq!((cause(output).as_deref(), FailureKind::of(line, "", false)), (Some(line), kind));
        }
    }

    #[test]
    fn each_failed_test_has_a_message_and_a_log_line_is_none() {
        let go = "--- FAIL: A\n  a_test.go:1: a log\n  a_test.go:2: one\n--- FAIL: B\n  a_test.go:3: two\nFAIL";
        assert_eq!(messages(go), ["a_test.go:2: one", "a_test.go:3: two"]);
        assert_eq!(messages("not ok 1\n  error: 'one'\n  stack: |-\nnot ok 2\n  error: 'two'"), ["one", "two"]);
    }

    #[test]
    fn an_error_that_wraps_a_connection_error_is_one() {
        let chain =
            format!("ConnectionResetError: 104\n{DIRECT_CAUSE}\nRuntimeError: a\n{DIRECT_CAUSE}\nRetryError: b");
        assert_eq!([Error, Assertion].map(|kind| kind_with_causes(kind, &chain)), [Connection, Assertion]);
        assert_eq!(kind_with_causes(Error, &format!("{chain}\nKeyError: 'c'")), Error);
        assert_eq!(kind_with_causes(Error, "a.BException: c\nCaused by: java.net.ConnectException"), Connection);
    }

    #[test]
    fn a_test_that_words_its_own_error_does_not_wrap_its_cause() {
        let python = |last| kind_with_causes(Error, &format!("ConnectionResetError: 104\n{DIRECT_CAUSE}\n{last}"));
        assert_eq!(["RuntimeError: 3 writes are gone", "RuntimeError"].map(python), [Error, Connection]);
        let java = "java.lang.IllegalStateException: 3 writes are gone\nCaused by: java.net.ConnectException";
        assert_eq!(kind_with_causes(Error, java), Error);
    }

    #[test]
    fn a_script_that_goes_on_after_an_exception_has_caught_it() {
        for (rest, line) in [
            ("", None),
            ("FAILED: 3 writes are gone\ncleaning up", Some("FAILED: 3 writes are gone")),
            ("  3 writes are gone", Some("3 writes are gone")),
            ("[SQL: SELECT 1]\n(Background on this error at: e3q8)", None),
            ("    at connect (node:net:1:1) {\n  errno: -111\n}", None),
            ("\tIs the server running?\nDETAIL:  not yet\n- host: n1", None),
            ("    at connect (node:net:1:1) {\n  errno: -111\n}\n\nNode.js v26.0.0", None),
            ("=== short test summary info ===\nFAILED a.py::t - ConnectionRe...", None),
        ] {
            let output = format!("Traceback:\n  File \"a\"\nConnectionResetError: 104\n{rest}");
            assert_eq!(line_after_exception(&output).as_deref(), line, "{rest}");
        }
    }

    #[test]
    fn a_connection_error_explains_neither_an_assertion_nor_another_case() {
        let handling = "During handling of the above exception, another exception occurred:";
        for (output, kinds) in [
            (format!("AssertionError: gone\n{handling}\nConnectionResetError: 104"), &[Assertion][..]),
            (format!("KeyError: 'cached'\n{handling}\nConnectionResetError: 104"), &[]),
            (
                "ERROR: test_a (T)\nKeyError: 'a'\n====\nERROR: test_b (T)\nTimeoutError".to_owned(),
                &[Error, Connection],
            ),
            ("___ a ___\nE   assert 0\n___ b ___\nE   TimeoutError".to_owned(), &[Assertion, Connection]),
        ] {
            assert_eq!(Vec::from_iter(earlier_failures(&output).into_iter().map(|(_, kind)| kind)), kinds, "{output}");
        }
    }

    #[test]
    fn only_four_signals_are_crashes() {
        let of = |status, output| crash(signal(ProcessStatus::parse(status), output), output);
        assert_eq!(
            [of("signal 11", ""), of("code 135", ""), of("code 101", "(signal: 4, SIGILL: illegal")],
            ["SIGSEGV", "SIGBUS", "SIGILL"].map(Some)
        );
        assert_eq!(
            [of("signal 6", ""), of("code 139", "139 failing"), of("code 2", "panic: nil\n[signal SIGSEGV: segm")],
            [None; 3]
        );
    }
}
