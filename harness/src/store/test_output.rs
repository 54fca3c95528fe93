//! Finds the line that says why a test failed, and tells a failed assertion from a broken connection.

use super::event_logs::reader::without_colours;

use serde::{Deserialize, Serialize};

/// The longest name or message, in characters.
pub(crate) const TEXT_MAX: usize = 300;
/// The signals that no correct program gets, by their numbers.
const CRASHES: [(u32, &str); 4] = [(4, "SIGILL"), (7, "SIGBUS"), (8, "SIGFPE"), (11, "SIGSEGV")];
/// What clients say of a server that is away, in lower case and without spaces.
const OF_CONNECTIONS: &str = "connectionrefused connectionreset connectionaborted connectionclosed connectionisclosed connectionerror \
    connectionexception connectionlost connectionterminated connecterror connectexception socketexception closedtheconnection \
    lostconnection couldnotconnect cannotconnect can'tconnect failedtoconnect unabletoconnect notconnected disconnected brokenpipe \
    econnrefused econnreset etimedout ehostunreach enetunreach writeepipe sockethangup socketclosed fetchfailed noroutetohost \
    networkisunreachable hostunreachable timedout timeouterror timeoutexception i/otimeout deadlineexceeded unexpectedeof \
    unexpectedendoffile emptyreply isloadingthedataset systemisstartingup systemisshuttingdown";
/// How runners mark a failed assertion, in the same form.
const OF_ASSERTIONS: [&str; 6] =
    ["assertion", "comparisonfailure", "expectationnotmet", "didnotraise", "expect(", "notequal"];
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
/// The words of a runner's summary.
const OF_SUMMARIES: &str = "test tests example examples run runs passed passing fail failed failing failure failures error errors skipped \
    deselected warning warnings total in of and done bye ok s ms time duration summary suites";

/// What kind of failure a message shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    Assertion,
    #[default]
    Error,
    Connection,
}

impl FailureKind {
    /// The kind for a cause and its type. Without a sign of another, what a runner calls a failure is one of an assertion.
    pub fn of(cause: &str, type_name: &str, is_failure: bool) -> Self {
        let text = format!("{cause}{type_name}").to_lowercase().replace(' ', "");
        let is_thrown = is_exception(cause)
            || is_exception(type_name)
            || ["::unwrap()", "panic:", "Err("].iter().any(|sign| cause.contains(sign));
        match OF_CONNECTIONS.split_whitespace().any(|sign| text.contains(sign)) {
            _ if text.starts_with("assert") || OF_ASSERTIONS.iter().any(|sign| text.contains(sign)) => Self::Assertion,
            true => Self::Connection,
            false if is_failure && !is_thrown => Self::Assertion,
            false => Self::Error,
        }
    }
}

/// The line of some output that says why it failed: the last exception, panic or assertion, or else the last line with a message.
pub(crate) fn cause(output: &str) -> Option<String> {
    let output = without_colours(output);
    let lines = Vec::from_iter(output.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()));
    let marked = |at: usize| {
        let (line, before) = (lines[at], at.checked_sub(1).map_or("", |before| lines[before]));
        match line.strip_prefix("E  ") {
            Some(message) => (!before.starts_with("E  ") && before != "E").then_some(message),
            // In TAP, the type follows the message.
            None if before == "error: |-" => Some(line),
            None if line.starts_with("error: '") => Some(line["error: ".len()..].trim_matches('\'')),
            None => {
                let is_panic = before.contains(" panicked at ") && before.ends_with(':') || line.starts_with("panic: ");
                let line = line.trim_start_matches("cause: ");
                (is_panic || is_exception(line) || line.split(' ').next()?.contains("_test.go:") && line.contains(": "))
                    .then_some(line)
            }
        }
    };
    let last = || lines.iter().rfind(|line| !is_trailer(line)).or(lines.last()).copied();
    (0..lines.len()).rev().find_map(marked).or_else(last).map(|line| line.trim().chars().take(TEXT_MAX).collect())
}

/// The signal that ended a test. A shell or a container reports it as an exit code; Mocha's code is its number of failures.
pub(crate) fn signal(status: &str, output: &str) -> Option<u32> {
    let code = status.strip_prefix("code ").filter(|code| !output.contains(&format!("{code} fail")));
    let passed_on =
        code.and_then(|code| code.parse::<u32>().ok()?.checked_sub(128)).filter(|signal| (1..32).contains(signal));
    status.strip_prefix("signal ").and_then(|signal| signal.parse().ok()).or(passed_on)
}

/// The name of a crash: of this signal, or of one that a runner reports for its child.
pub(crate) fn crash(signal: Option<u32>, text: &str) -> Option<&'static str> {
    let is_it = |(number, name): &(u32, &str)| {
        let reports =
            [format!("signal {number} ({name})"), format!("(signal: {number}, {name}"), format!("signal: '{name}'")];
        signal == Some(*number) || reports.iter().any(|report| text.contains(report))
    };
    CRASHES.into_iter().find(is_it).map(|(_, name)| name)
}

/// Whether a line begins with the name of an exception.
fn is_exception(line: &str) -> bool {
    let (name, rest) =
        line.split_at(line.find(|c: char| !c.is_alphanumeric() && !"._".contains(c)).unwrap_or(line.len()));
    let is_named = name.ends_with("Error")
        || name.ends_with("Exception")
        || name.contains("exceptions.")
        || name.contains("errors.");
    is_named && (rest.is_empty() || rest.starts_with(':') || rest.starts_with(" ["))
}

fn is_trailer(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut words = line.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    TRAILERS.iter().any(|start| line.starts_with(start))
        || words.all(|word| OF_SUMMARIES.split_whitespace().any(|usual| usual == word))
}

#[cfg(test)]
mod tests {
    use super::FailureKind::{self, Assertion, Connection, Error};
    use super::{cause, crash, signal};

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
            ("--- FAIL: T\n  a_test.go:9: got 1\nFAIL\nexit status 1", "a_test.go:9: got 1", Error),
        ] {
            assert_eq!((cause(output).as_deref(), FailureKind::of(line, "", false)), (Some(line), kind));
        }
    }

    #[test]
    fn only_four_signals_are_crashes() {
        let of = |status, output| crash(signal(status, output), output);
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
