//! Decides what a chain of exceptions shows: a programming error, a lost connection, or neither.

use crate::store::crash_texts::Runtime;
use crate::store::failure_kinds::{FailureKind, is_connection_type};

/// The exceptions of Python, Java, .NET and Node.js that correct code does not raise, whatever happens around it.
const PROGRAMMING_ERRORS: [&str; 23] = [
    "ArithmeticException",
    "ArrayIndexOutOfBoundsException",
    "ArrayStoreException",
    "AssertionError",
    "AttributeError",
    "ClassCastException",
    "ConcurrentModificationException",
    "IndexError",
    "IndexOutOfBoundsException",
    "IndexOutOfRangeException",
    "KeyError",
    "NameError",
    "NegativeArraySizeException",
    "NullPointerException",
    "NullReferenceException",
    "RangeError",
    "RecursionError",
    "ReferenceError",
    "StackOverflowError",
    "StringIndexOutOfBoundsException",
    "TypeError",
    "UnboundLocalError",
    "ZeroDivisionError",
];
/// The programming errors of Go, which has messages instead of types.
const GO_ERRORS: [&str; 10] = [
    "index out of range",
    "slice bounds out of range",
    "nil pointer dereference",
    "integer divide by zero",
    "assignment to entry in nil map",
    "send on closed channel",
    "close of closed channel",
    "close of nil channel",
    "interface conversion: ",
    "runtime error: ",
];
/// The file that is in the stack of every panic that Go has recovered from.
pub(super) const GO_PANIC_FILE: &str = "runtime/panic.go";
/// How Node.js reports a failed `fetch`.
const FETCH_FAILURES: [&str; 2] = ["TypeError: fetch failed", "TypeError: terminated"];
/// Parts of exceptions about a peer that is gone or out of reach, beyond those that [`FailureKind`] knows from tests.
const CONNECTION_EXCEPTIONS: [&str; 11] = [
    "EOFError",
    "EOFException",
    "ClosedChannelException",
    "AsynchronousCloseException",
    "IncompleteRead",
    "socket.gaierror",
    "Premature EOF",
    "anyio.EndOfStream",
    "BrokenResourceError",
    "not responding",
    "retry deadline",
];
/// How the kernel and Go describe the failure of a socket, in lower case.
const SOCKET_ERRORS: [&str; 10] = [
    "connection refused",
    "connection reset by peer",
    "connection timed out",
    "broken pipe",
    "no route to host",
    "network is unreachable",
    "i/o timeout",
    "use of closed network connection",
    "http2: stream closed",
    "net/http: abort handler",
];
/// What a handler of Go gets when its client has gone.
const REQUEST_ERRORS: [&str; 4] = ["eof", "unexpected eof", "context canceled", "client disconnected"];

/// One exception of a trace.
#[derive(Debug, Default)]
pub(crate) struct Exception {
    /// The exception's type and the first line of its message; for Go, the message of the panic.
    pub text: String,
    /// Where the exception was raised: `store.py:12`.
    pub place: Option<String>,
    /// The next lines of its message, each after a line break; for Go, the record that it is from.
    pub(super) details: String,
    /// Whether this exception was merely being handled when the one before it in the chain was raised.
    pub(super) is_context: bool,
    /// The chains in an exception group, including those in nested groups.
    pub(super) members: Vec<Vec<Exception>>,
}

/// What a trace shows, with the exception that decides it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Diagnosis<'a> {
    /// `sign` is a text that the log has for every error of this type.
    ProgrammingError {
        exception: &'a Exception,
        sign: &'a str,
    },
    LostConnection(&'a Exception),
    Other(&'a Exception),
}

impl Exception {
    /// Whether only the end of its type's name suggests that this is about a connection.
    pub(crate) fn is_unlisted_timeout(&self) -> bool {
        let is_listed =
            CONNECTION_EXCEPTIONS.iter().any(|name| self.text.contains(name)) || is_connection_type(self.type_name());
        !is_listed && ["Timeout", "TimeoutError", "TimeoutException"].iter().any(|end| self.type_name().ends_with(end))
    }

    pub(super) fn new(text: &str) -> Self {
        Self { text: text.trim_end().to_owned(), ..Self::default() }
    }

    /// The exception's type, without the module.
    pub(crate) fn type_name(&self) -> &str {
        let path = self.text.split(|c: char| !c.is_alphanumeric() && !"._<>$".contains(c)).next().unwrap_or_default();
        path.rsplit('.').next().unwrap_or(path)
    }
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn exception(self) -> &'a Exception {
        match self {
            Self::ProgrammingError { exception, .. } | Self::LostConnection(exception) | Self::Other(exception) => {
                exception
            }
        }
    }
}

/// Diagnoses a chain, which has the last exception first, followed by its causes. The first one of a recognised kind
/// decides. `None` if the chain is empty.
pub(super) fn diagnose(chain: &[Exception], runtime: Runtime) -> Option<Diagnosis<'_>> {
    if runtime == Runtime::Go {
        return chain.first().map(diagnose_panic);
    }

    // Whether this exception was caught, and the later ones were raised in its handler.
    let mut is_handled = false;
    for (at, exception) in chain.iter().enumerate() {
        is_handled |= exception.is_context;
        // A wrapper in Java repeats the text of its cause.
        if chain.get(at + 1).is_some_and(|cause| !cause.is_context && exception.text.ends_with(&cause.text)) {
            continue;
        }

        let is_group = !exception.members.is_empty();
        match if is_group { diagnose_group(exception, runtime) } else { diagnose_one(exception) } {
            connection @ Some(Diagnosis::LostConnection(_)) => return connection,
            // Python programs catch such errors as `KeyError` on purpose.
            Some(decided) if !is_handled => return Some(decided),
            _ => {}
        }
    }
    chain.first().map(Diagnosis::Other)
}

/// The worst member decides, so a group is a lost connection only if all of its members are.
fn diagnose_group(group: &Exception, runtime: Runtime) -> Option<Diagnosis<'_>> {
    let members = group.members.iter().filter_map(|chain| diagnose(chain, runtime));
    members.min_by_key(|diagnosis| match diagnosis {
        Diagnosis::ProgrammingError { .. } => 0,
        Diagnosis::Other(exception) if exception.type_name() != "CancelledError" => 1,
        Diagnosis::LostConnection(_) => 2,
        Diagnosis::Other(_) => 3,
    })
}

/// Classifies one exception; `None` if it leaves the decision to its cause.
fn diagnose_one(exception: &Exception) -> Option<Diagnosis<'_>> {
    let text = &exception.text;
    if let Some(sign) = PROGRAMMING_ERRORS.into_iter().find(|name| *name == exception.type_name())
        && !FETCH_FAILURES.iter().any(|failure| text.starts_with(failure))
    {
        return Some(Diagnosis::ProgrammingError { exception, sign });
    }

    // The message of this type quotes data, which may speak of connections.
    if exception.type_name() == "ValueError" {
        return None;
    }
    if CONNECTION_EXCEPTIONS.iter().any(|name| text.contains(name)) || exception.type_name().ends_with("Timeout") {
        return Some(Diagnosis::LostConnection(exception));
    }
    // The type `ThrownError` marks the text as that of an exception, whatever its own name.
    match FailureKind::of(&format!("{text}{}", exception.details), "ThrownError", false) {
        FailureKind::Connection => Some(Diagnosis::LostConnection(exception)),
        FailureKind::Assertion => Some(Diagnosis::Other(exception)),
        FailureKind::Error => None,
    }
}

/// Go has no assertions, so any panic of a program's own counts as one.
fn diagnose_panic(exception: &Exception) -> Diagnosis<'_> {
    let Exception { text, details, .. } = exception;
    if let Some(sign) = go_error(text).or_else(|| go_error(details)) {
        return Diagnosis::ProgrammingError { exception, sign };
    }

    let value = text.rsplit(": ").next().unwrap_or(text);
    if is_socket_error(text) || is_socket_error(details) || REQUEST_ERRORS.contains(&&*value.to_lowercase()) {
        return Diagnosis::LostConnection(exception);
    }

    // Numbers vary, and a logger may escape quotes.
    let pieces = value.split(|c: char| c.is_numeric() || c.is_control() || "\"\\<>&".contains(c)).map(str::trim);
    let words = pieces.filter(|piece| piece.contains(char::is_alphabetic)).max_by_key(|piece| piece.len());
    Diagnosis::ProgrammingError { exception, sign: words.unwrap_or(GO_PANIC_FILE) }
}

/// The programming error that a line names, with its message if that follows. Source code does not count.
pub(super) fn programming_error_in(line: &str) -> Option<&str> {
    let text_of = |name: &'static str| {
        let (before, after) = line.split_once(name)?;
        if after.starts_with(['(', ')', ',']) || before.contains("except ") || before.ends_with("raise ") {
            return None;
        }
        Some(if after.starts_with(": ") { &line[before.len()..] } else { name })
    };
    PROGRAMMING_ERRORS.into_iter().find_map(text_of)
}

/// The error of Go's runtime that a line mentions.
pub(super) fn go_error(line: &str) -> Option<&'static str> {
    GO_ERRORS.into_iter().find(|error| line.contains(error))
}

/// Whether the value of a panic is the error of a socket. Programs panic with their own words, so a mere "timed out" or
/// "EOF" may just as well be about a lock or a file.
pub(crate) fn is_socket_error(message: &str) -> bool {
    let lower = message.trim_end().to_lowercase();
    if lower.contains("assert") || go_error(message).is_some() {
        return false;
    }

    let is_value = |error: &&str| {
        lower.match_indices(error).any(|(at, _)| {
            let before = &lower[..at];
            let after = &lower[at + error.len()..];
            (before.ends_with(": ") || before.ends_with('"'))
                && (after.is_empty()
                    || ["\"", "\\n", " (os error", " [recovered"].iter().any(|end| after.starts_with(end)))
        })
    };
    SOCKET_ERRORS.iter().any(is_value)
        || lower.contains(": panic serving ") && REQUEST_ERRORS.iter().any(is_value)
        || message.contains("rpc error: code = Unavailable")
}
