//! Distinguishes a failed assertion from a broken connection in a test's failure: by the type of the exception, then by
//! its status, then by its text.

use serde::{Deserialize, Serialize};

/// The types that clients raise for a connection that fails, or for a reply that is cut short. Many have no text.
const CONNECTION_TYPES: &str = "ReadTimeout WriteTimeout ConnectTimeout PoolTimeout NetworkError \
    RemoteProtocolError IncompleteRead IncompleteReadError BadStatusLine RemoteDisconnected ChunkedEncodingError \
    ResponseStreamingError ClientPayloadError ClientOSError ClientConnectorError ConnectionTimeout ConnectionFailure \
    ConnectionDoesNotExistError AdminShutdown AdminShutdownError CrashShutdown CannotConnectNow CannotConnectNowError AutoReconnect \
    NetworkTimeout BusyLoadingError StreamLostError StreamTerminatedError NoBrokersAvailable NoServersError ConnectionLoss SSLEOFError \
    SocketError MaxRetriesPerRequestError MongoNetworkError NoHttpResponseException ClosedChannelException CommunicationsException \
    TruncatedChunkException PrematureCloseException";
/// The beginnings of connection errors whose short type names other libraries use for other errors, or that only count
/// with this text.
const CONNECTION_STARTS: [&str; 14] = [
    "httpx.ReadError",
    "httpx.WriteError",
    "httpx.CloseError",
    "httpcore.ReadError",
    "httpcore.WriteError",
    "Error [AbortError]",
    "The operation was aborted due to timeout",
    "urllib3.exceptions.ProtocolError",
    "requests.exceptions.Timeout",
    "socket.timeout",
    "websockets.exceptions.InvalidMessage",
    "TypeError: terminated",
    "TypeError [Error]: terminated",
    "Error: aborted",
];
/// The types that are about data, whatever their text quotes.
const DATA_TYPES: &str = "KeyError IndexError AttributeError NameError ZeroDivisionError IntegrityError DataError UniqueViolation \
    UniqueViolationError CheckViolation ForeignKeyViolation NotNullViolation DuplicateKeyError";
/// The words in clients' errors about an unreachable server, in lower case and without spaces.
const CONNECTION_WORDS: &str = "connectionrefused connectionreset connectionaborted connectionclosed connectionisclosed connectionerror \
    connectionexception connectionlost connectionterminated connecterror connectexception socketexception closedtheconnection \
    lostconnection couldnotconnect cannotconnect can'tconnect failedtoconnect unabletoconnect notconnected disconnected brokenpipe \
    econnrefused econnreset etimedout ehostunreach enetunreach writeepipe sockethangup socketclosed fetchfailed noroutetohost \
    networkisunreachable hostunreachable timedout timeouterror timeoutexception i/otimeout deadlineexceeded unexpectedeof \
    unexpectedendoffile emptyreply isloadingthedataset systemisstartingup systemisshuttingdown serverhasgoneaway \
    driver:badconnection econnaborted transferclosedwith recvfailure couldn'tconnect errorsendingrequest systemisinrecoverymode \
    useofclosednetworkconnection connectionwaslost notcurrentlyconnected couldnotcreateconnection perhapsthebackenddied \
    systemisnotyetacceptingconnections terminatingconnectiondueto";
/// Words about a connection that the author of a test may use too, so that they only count in an exception.
const CONNECTION_WORDS_IF_THROWN: &str = "closedconnection connectionwasclosed connectionislost connectionisbad connectionfailed connectiontimeout \
    connectionbroken connectionalreadyclosed terminatingconnection othersideclosed prematureclose streamremoved rst_stream \
    transporterror transportisclosing incompleteread incompletemessage eofoccurred eofdetected communicationslinkfailure";
/// How runners mark a failed assertion, in lower case and without spaces.
const ASSERTION_WORDS: [&str; 6] =
    ["assertion", "comparisonfailure", "expectationnotmet", "didnotraise", "expect(", "notequal"];
/// What comes before the status of gRPC, in the clients for Python, Go, Rust, Java and .NET.
const BEFORE_STATUS: [&str; 7] = [
    "StatusCode.",
    "<Status.",
    "rpc error: code = ",
    "Status { code: ",
    "StatusRuntimeException: ",
    "StatusException: ",
    "StatusCode=\"",
];
/// The gRPC statuses of a failed connection. Statuses have no underscores here.
const CONNECTION_STATUSES: &str = "unavailable deadlineexceeded";
/// The gRPC statuses that may or may not be due to the connection.
const AMBIGUOUS_STATUSES: &str = "unknown internal cancelled canceled";
/// The gRPC statuses that only a server sends.
const SERVER_STATUSES: &str = "invalidargument notfound alreadyexists permissiondenied resourceexhausted failedprecondition aborted \
    outofrange unimplemented dataloss unauthenticated";
/// The number of lines of a gRPC error that have its status and its details.
const STATUS_LINES: usize = 3;
/// The most characters of a line that are searched.
const SEARCHED_MAX: usize = 2_000;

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
    /// The kind of a failure with this message and this type of exception. `is_failure` says that the runner calls it a
    /// failure, and not an error. It then counts as an assertion, unless something shows otherwise.
    pub(crate) fn of(message: &str, type_name: &str, is_failure: bool) -> Self {
        // pytest reports the failure of a fixture as `failed on setup with "..."`.
        let wrapped = message.strip_prefix("failed on ").and_then(|rest| rest.split_once(" with \""));
        let message = wrapped.map_or(message, |(_, inner)| inner.trim_end_matches('"'));
        let lines = message.lines().take(STATUS_LINES).map(|line| String::from_iter(line.chars().take(SEARCHED_MAX)));
        let lines = Vec::from_iter(lines);
        let first = lines.first().map_or("", |line| line.trim());
        let types = Vec::from_iter([first, type_name].into_iter().filter_map(exception_type));
        let has_type = |names| types.iter().any(|name| has_word(names, name));
        let text = normalized(&format!("{first}{type_name}"));

        // An assertion may quote any error, so it is recognized first. `Failed: ` comes from pytest.fail.
        if text.starts_with("assert")
            || first.starts_with("Failed: ")
            || ASSERTION_WORDS.iter().any(|sign| text.contains(sign))
        {
            return Self::Assertion;
        }

        // Next, the type of the exception decides.
        let begins_failure = |start: &&str| {
            [first, type_name]
                .iter()
                .filter_map(|text| text.strip_prefix(start))
                .any(|rest| rest.is_empty() || rest.starts_with(':'))
        };
        if has_type(CONNECTION_TYPES) || CONNECTION_STARTS.iter().any(begins_failure) {
            return Self::Connection;
        }
        if has_type(DATA_TYPES) {
            return Self::Error;
        }

        // Otherwise a gRPC status or the text does. A line that ends with a colon only announces the error.
        let details = if first.ends_with(':') { lines.join("\n") } else { first.to_owned() };
        let status = grpc_status(&format!("{type_name}: {details}"));
        let is_thrown = !types.is_empty() || ["::unwrap()", "panic:", "Err("].iter().any(|sign| first.contains(sign));
        // In a program's own words, a remark such as "(last error: connection refused)" is not the cause.
        let text =
            if is_thrown { normalized(&details) + &text } else { normalized(&(without_remarks(first) + type_name)) };
        match status {
            Some(status) if has_word(CONNECTION_STATUSES, &status) => Self::Connection,
            Some(status) if has_word(SERVER_STATUSES, &status) => Self::Error,
            _ if CONNECTION_WORDS.split(' ').any(|sign| text.contains(sign)) => Self::Connection,
            _ if (is_thrown || status.is_some())
                && CONNECTION_WORDS_IF_THROWN.split(' ').any(|sign| text.contains(sign)) =>
            {
                Self::Connection
            }
            // Go's client of HTTP.
            _ if first.ends_with("\": EOF") => Self::Connection,
            None if is_failure && !is_thrown => Self::Assertion,
            _ => Self::Error,
        }
    }
}

/// Whether clients raise this type for a connection that fails.
pub(super) fn is_connection_type(name: &str) -> bool {
    has_word(CONNECTION_TYPES, name)
}

/// The name of the exception that a line begins with, without its module.
pub(super) fn exception_type(line: &str) -> Option<&str> {
    let (path, rest) =
        line.split_at(line.find(|c: char| !c.is_alphanumeric() && !"._".contains(c)).unwrap_or(line.len()));
    let name = path.rsplit('.').next()?;
    let is_named = ["Error", "Exception", "Rendezvous"].iter().any(|end| name.ends_with(end))
        || path.contains("exceptions.")
        || path.contains("errors.")
        || is_connection_type(name);
    (is_named && (rest.is_empty() || rest.starts_with(':') || rest.starts_with(" ["))).then_some(name)
}

/// The first status of gRPC in a text. A later one may be that of another call, which the server quotes.
fn grpc_status(text: &str) -> Option<String> {
    let marked = BEFORE_STATUS.iter().filter_map(|before| Some(text.find(before)? + before.len()));
    // Node has its number before it: `14 UNAVAILABLE: `.
    let is_numbered = |at: &usize| {
        let rest = text[*at..].trim_start_matches(|c: char| c.is_ascii_uppercase() || c == '_');
        text[..at - 1].ends_with(|c: char| c.is_ascii_digit()) && rest.starts_with(':')
    };
    let numbered = text.match_indices(' ').map(|(at, _)| at + 1).filter(is_numbered);
    let status = |at: usize| {
        let word = text[at..].split(|c: char| !c.is_ascii_alphabetic() && c != '_').next()?;
        let status = word.to_lowercase().replace('_', "");
        let is_known =
            [CONNECTION_STATUSES, AMBIGUOUS_STATUSES, SERVER_STATUSES].iter().any(|all| has_word(all, &status));
        (is_known && word.starts_with(char::is_uppercase)).then_some((at, status))
    };
    marked.chain(numbered).filter_map(status).min().map(|(_, status)| status)
}

/// A text without its parts in parentheses.
fn without_remarks(text: &str) -> String {
    let mut depth = 0_u32;
    let is_outside = |c: &char| {
        depth = depth.saturating_add_signed(i32::from(*c == '(') - i32::from(*c == ')'));
        depth == 0
    };
    text.chars().filter(is_outside).collect()
}

fn has_word(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

fn normalized(text: &str) -> String {
    text.to_lowercase().replace(' ', "")
}

#[cfg(test)]
mod tests {
    use super::FailureKind::{self, Assertion, Connection, Error};

    // The file has what pytest reported for real clients, against a server that refuses, hangs, resets, closes or cuts
    // its reply.
    #[test]
    fn real_connection_errors_are_recognised_unless_an_assertion_quotes_them() {
        for message in
            include_str!("../../tests/junit/connection-errors.txt").lines().map(|line| line.replace("\\n", "\n"))
        {
            let forms =
                [message.clone(), format!("failed on setup with \"{message}\""), format!("AssertionError: {message}")];
            assert_eq!(
                forms.map(|form| FailureKind::of(&form, "", true)),
                [Connection, Connection, Assertion],
                "{message}"
            );
        }
    }

    #[test]
    fn the_type_and_the_status_come_before_the_text() {
        let grpc = |status, details| {
            format!("grpc.RpcError: terminated with:\nstatus = StatusCode.{status}\ndetails = {details}")
        };
        for (message, type_name, kind) in [
            (&*grpc("DATA_LOSS", "connection reset: StatusCode.UNAVAILABLE"), "", Error),
            (&grpc("UNKNOWN", "Stream removed"), "", Connection),
            (&grpc("UNKNOWN", "division by zero"), "", Error),
            ("a_test.go:9: rpc error: code = DeadlineExceeded desc = late", "", Connection),
            ("14 UNAVAILABLE: No connection established", "", Connection),
            ("NOT_FOUND: the lease timed out", "io.grpc.StatusRuntimeException", Error),
            ("KeyError: 'disconnected'", "", Error),
            ("terminated", "TypeError [Error]: terminated", Connection),
            ("Failed: charged twice after a connection reset", "", Assertion),
            ("a_test.go:9: charged twice after a closed connection", "", Assertion),
            ("29 writes are gone (last error: Connection refused)", "", Assertion),
            ("ERROR 2002 (HY000): Can't connect to server on 'n1' (111)", "", Connection),
            ("Error: The connection was lost.", "", Connection),
            ("tarfile.ReadError: bad checksum", "", Error),
            ("the job was terminated", "", Assertion),
            ("Error: aborted twice", "", Error),
        ] {
            assert_eq!(FailureKind::of(message, type_name, true), kind, "{message}");
        }
    }
}
