//! Finds the line of a log that says why a program ended: the message of its panic or exception, and no stack frame.
//!
//! The program can be any, so this file knows the usual formats: JSON, logfmt, glog and log4j, and the crashes of Rust,
//! Go, C++, Java, Python and Node. Each line near the end gets a [`Severity`], and the most severe one wins.

use serde_json::Value;

use super::crash_texts::{CRASH_TEXTS, Position};

/// How many lines at the end of a log are searched, not counting stack traces.
const SEARCHED_LINES: usize = 60;
/// A line that only mentions an error must be among this many last lines.
const MENTION_LINES: usize = 3;
/// A level must be among this many first words of its line.
const LEVEL_SEARCH_WORDS: usize = 8;
/// The longest message, in characters.
const MESSAGE_MAX: usize = 1_000;

/// The first line of a signal handler's report, which says nothing about the cause.
pub(crate) const SEGFAULT: &str = "Segmentation fault";
/// Panics that follow from that of another thread.
const SECONDARY_PANICS: [&str; 5] =
    ["PoisonError", "Any { .. }", "JoinError::Panic", "cannot unwind", "panic in a destructor"];
/// The beginnings of lines of stack traces that are not indented.
const STACK_TRACE_STARTS: [&str; 11] = [
    "goroutine ",
    "created by ",
    "stack backtrace:",
    "Stack backtrace:",
    "note: ",
    "Traceback (",
    "[signal ",
    "runtime stack:",
    "During handling of",
    "The above exception",
    "Node.js v",
];
/// A message of these words alone only says that the program ends.
const EXIT_WORDS: &str = "a abnormally abort aborted aborting above an and application because bye code complete core \
    critical daemon down due dumped error errors exception exit exited exiting fatal giving goodbye is jvm now of \
    previous process program see server service shut shutdown shutting status stopped stopping terminated \
    terminating the to unexpected unrecoverable up will with";

/// How likely a line is to be the reason why its program ended, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The line has a level below that of errors.
    Info,
    /// The line has no level.
    Plain,
    /// The line has no level, but mentions an error.
    Mention,
    Error,
    Fatal,
    Panic,
}

/// A line that may be the reason why its program ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorLine {
    pub severity: Severity,
    /// The line as it is in the log.
    pub line: String,
    /// The line without its time, level and other fields.
    pub message: String,
}

/// The last of the most severe lines near the end of a log.
pub(crate) fn last(log: &str) -> Option<ErrorLine> {
    let lines = Vec::from_iter(log.lines());
    let all = (0..lines.len())
        .rev()
        .filter(|at| !is_stack_trace(&lines, *at))
        .take(SEARCHED_LINES)
        .map(|at| read(&lines, at));
    let newest_first = all.filter(|line| !only_announces_exit(line)).enumerate();

    // The less severe a line is, the closer to the end it must be.
    let candidates = newest_first.filter(|(age, line)| match line.severity {
        Severity::Info | Severity::Plain => *age == 0,
        Severity::Mention => *age < MENTION_LINES,
        _ => true,
    });
    candidates.map(|(_, line)| line).min_by_key(|line| std::cmp::Reverse(line.severity))
}

/// Classifies the line at this position, and extracts its message. The first format that fits decides.
pub(crate) fn read(lines: &[&str], at: usize) -> ErrorLine {
    let line = skip_interrupted_line(lines[at].trim());
    if let Some((severity, message)) = parse_structured(line) {
        return ErrorLine::new(severity, line, &message);
    }
    // `CRASH_TEXTS` lists known signs of a crash. `is_message` marks a runtime's own message, such as `panic: ...`.
    if CRASH_TEXTS.iter().any(|known| known.is_message && known.matches(line)) {
        return read_panic(line, lines.get(at + 1).copied());
    }
    // This text is fatal only if more lines follow, as in a signal handler's report. As a last line it comes from a
    // shell, and says less than the lines before it.
    if line == SEGFAULT && at + 1 < lines.len() {
        return ErrorLine::new(Severity::Fatal, line, line);
    }
    if let Some(message) = exception(line) {
        let message = message.to_owned() + &root_cause(&lines[at + 1..]);
        return ErrorLine::new(severity_of_exception(lines, at), line, &message);
    }
    if let Some((severity, message)) = split_level(line) {
        return ErrorLine::new(severity, line, message);
    }
    if is_after_traceback(lines, at) {
        return ErrorLine::new(severity_of_exception(lines, at), line, line);
    }

    let lower = line.to_lowercase();
    let mentions = ["error", "exception", "panic", "fatal", "corrupt"].iter().any(|word| lower.contains(word));
    ErrorLine::new(if mentions { Severity::Mention } else { Severity::Plain }, line, line)
}

impl ErrorLine {
    fn new(severity: Severity, line: &str, message: &str) -> Self {
        Self { severity, line: printable(line), message: printable(message) }
    }
}

fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_MAX).collect()
}

/// Removes the beginning of another line that a crash message has interrupted, as in `compactipanic: ...`.
fn skip_interrupted_line(line: &str) -> &str {
    let beginnings = CRASH_TEXTS.iter().filter(|known| known.is_message && known.position == Position::LineStart);
    let mut starts = beginnings.filter_map(|known| line.find(&known.text));
    &line[starts.find(|start| line[..*start].ends_with(char::is_alphanumeric)).unwrap_or(0)..]
}

/// Reads a line with a known crash message.
fn read_panic(line: &str, next_line: Option<&str>) -> ErrorLine {
    let (line, message) = match next_line {
        // A Rust panic has its message in the next line.
        Some(next) if line.ends_with(':') => (next.trim(), next.trim()),
        _ => (line, line.split_once(" panicked at ").map_or(line, |(_, rest)| rest)),
    };

    let is_secondary = SECONDARY_PANICS.iter().any(|text| message.contains(text));
    let message = message.split(" [recovered").next().unwrap_or(message);
    ErrorLine::new(if is_secondary { Severity::Error } else { Severity::Panic }, line, message)
}

/// Whether the line at this position is blank or part of a stack trace.
fn is_stack_trace(lines: &[&str], at: usize) -> bool {
    let line = lines[at];
    let text = line.trim();

    // C++ indents the message of an uncaught exception, and some loggers pad their level.
    let is_indented =
        line.starts_with('\t') || line.starts_with(' ') && !text.starts_with("what():") && split_level(text).is_none();
    // Go writes each function without indentation, and its source position below it.
    let is_go_call = lines.get(at + 1).is_some_and(|next| next.starts_with('\t') && next.contains(".go:"))
        && !line.split('(').next().unwrap_or(line).contains(' ');
    let is_address = text.split_whitespace().nth(1).is_some_and(|word| word.starts_with("0x")) && !text.contains(": ")
        || text.ends_with(']') && text.contains("[0x");
    let is_title = text == "Caused by:" || STACK_TRACE_STARTS.iter().any(|begin| line.starts_with(begin));
    text.is_empty() || is_indented || is_go_call || is_address || is_title
}

/// Whether a line gives no reason, like "exiting due to previous error".
fn only_announces_exit(line: &ErrorLine) -> bool {
    let text = line.message.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.contains(char::is_numeric));
    line.severity != Severity::Panic
        && words.filter(|word| !word.is_empty()).all(|word| EXIT_WORDS.split(' ').any(|known| known == word))
}

/// The severity of a log level. The numbers are those of pino and bunyan.
fn severity_of_level(word: &str) -> Option<Severity> {
    Some(match &*word.to_lowercase() {
        "panic" | "dpanic" => Severity::Panic,
        "fatal" | "crit" | "critical" | "emerg" | "ftl" | "f" | "c" | "60" => Severity::Fatal,
        "error" | "err" | "severe" | "e" | "50" => Severity::Error,
        "warn" | "warning" | "wrn" | "w" | "notice" | "n" | "log" | "info" | "inf" | "i" | "debug" | "dbg"
        | "trace" => Severity::Info,
        _ => return None,
    })
}

/// The level and the message of a line in JSON or logfmt.
fn parse_structured(line: &str) -> Option<(Severity, String)> {
    let json = serde_json::from_str::<Value>(line).ok().filter(Value::is_object);
    let first_field = |keys: &[&str]| {
        keys.iter().find_map(|key| match &json {
            Some(json) => json_field(json, key),
            None => logfmt_field(line, key),
        })
    };

    let level_name = first_field(&["level", "severity", "levelname", "lvl", "@level", "log.level", "s"]);
    let error = first_field(&["error", "err", "exception"]);
    let severity = match level_name {
        Some(word) => severity_of_level(&word).unwrap_or(Severity::Info),
        // Without a level, a line does not count as logfmt.
        None if json.is_none() => return None,
        None if error.is_some() => Severity::Mention,
        None => Severity::Plain,
    };

    let parts = first_field(&["msg", "message", "@message", "event"]).into_iter().chain(error);
    let parts = Vec::from_iter(parts.filter_map(|part| part.lines().next().map(str::to_owned)));
    (!parts.is_empty()).then(|| (severity, parts.join(": ")))
}

/// The text of a field, at the top level or under `fields`. An object stands for its `message`.
fn json_field(json: &Value, key: &str) -> Option<String> {
    match json.get(key).or_else(|| json["fields"].get(key))? {
        Value::Number(number) => Some(number.to_string()),
        value => value.as_str().or(value["message"].as_str()).map(str::to_owned),
    }
}

/// The value in `key=value` or `key="some value"`.
fn logfmt_field(line: &str, key: &str) -> Option<String> {
    let rest = match line.strip_prefix(&format!("{key}=")) {
        Some(rest) => rest,
        None => line.split_once(&format!(" {key}="))?.1,
    };
    let quoted = serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok();
    quoted.or(rest.split(' ').next().map(str::to_owned))
}

/// The level among the first words of a line, and the message behind it.
fn split_level(line: &str) -> Option<(Severity, &str)> {
    // glog: `F0102 15:04:05.000 7 file.cc:12] message`
    if line.get(1..5).is_some_and(|date| date.bytes().all(|byte| byte.is_ascii_digit()))
        && let Some((severity, (_, message))) = severity_of_level(&line[..1]).zip(line.split_once("] "))
    {
        return Some((severity, message));
    }

    // Try each of the first words.
    let mut rest = line;
    for _ in 0..LEVEL_SEARCH_WORDS {
        let (before, text) = rest.split_at(rest.find(char::is_alphabetic)?);
        // Skip the `m` that ends an ANSI colour code, as in `ESC[31mERROR`.
        let text = if before.contains('\x1b') { text.strip_prefix('m').unwrap_or(text) } else { text };
        let (word, after) = text.split_at(text.find(|c: char| !c.is_alphanumeric()).unwrap_or(text.len()));
        // A level must stand out from the prose: `E | `, `ERROR`, `[error]`, or `error: ` at the start.
        let is_marked = match word.len() {
            1 => after.starts_with(" | "),
            _ => {
                word.chars().all(char::is_uppercase)
                    || before.ends_with(['[', '\t']) && after.starts_with([']', '\t'])
                    || text == line && after.starts_with(": ") && word != "log"
            }
        };
        if is_marked && let Some(severity) = severity_of_level(word) {
            let message = after.trim_start_matches([']', ':', '|', '-', ' ', '\t']);
            // log4j names the thread and the class first.
            let behind = message.split_once(" - ").filter(|(head, _)| head.ends_with(']') || !head.contains(' '));
            return Some((severity, behind.map_or(message, |(_, message)| message)));
        }
        rest = after;
    }
    None
}

/// `java.io.IOException: message`, if the line has that form.
fn exception(line: &str) -> Option<&str> {
    let of_thread = line.strip_prefix("Exception in thread \"").and_then(|rest| Some(rest.split_once("\" ")?.1));
    let text = of_thread.or(line.strip_prefix("Caused by: ")).unwrap_or(line);
    let name = text.split(':').next().filter(|name| !name.contains(' '))?;
    (text != line || name.ends_with("Error") || name.ends_with("Exception")).then_some(text)
}

/// The severity of the exception at this position. An uncaught one is fatal, and a caught one has the level of the line
/// that reports it.
fn severity_of_exception(lines: &[&str], at: usize) -> Severity {
    // Go back to the outermost exception of a chain of causes.
    let begins_record = |at: &usize| !is_stack_trace(lines, *at) && !lines[*at].starts_with("Caused by: ");
    let first = (0..=at).rev().find(begins_record).unwrap_or(at);
    let is_last = (at + 1..lines.len()).all(|later| is_stack_trace(lines, later));
    if is_last || lines[first].starts_with("Exception in thread") {
        return Severity::Fatal;
    }

    let report = (0..first).rev().find(begins_record).and_then(|at| split_level(lines[at]));
    match report.map(|(severity, _)| severity) {
        Some(Severity::Info) => Severity::Mention,
        severity => severity.unwrap_or(Severity::Error),
    }
}

/// Whether a line ends a Python traceback. It is then an exception, whatever its name.
fn is_after_traceback(lines: &[&str], at: usize) -> bool {
    lines[..at].iter().rfind(|line| !line.starts_with(' ')).is_some_and(|line| line.starts_with("Traceback ("))
}

/// The last cause that a Rust program lists under `Caused by:`, as `: CAUSE`; empty if there is none.
fn root_cause(below: &[&str]) -> String {
    let ["", "Caused by:", causes @ ..] = below else { return String::new() };
    let last = causes.iter().take_while(|line| line.starts_with(' ')).last();
    last.map_or(String::new(), |cause| format!(": {}", cause.trim()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_message_is_found_and_no_frame_or_last_line() {
        for case in include_str!("error_line/cases.txt").split("=> ").skip(1) {
            let (message, log) = case.split_once('\n').expect("a case has a log");
            assert_eq!(super::last(log).expect("a line").message, message);
        }
    }
}
