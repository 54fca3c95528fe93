//! Finds the line of a log that says why a program ended: the message of its panic or exception, and no stack frame.

use serde_json::Value;

use super::crash_texts::{CRASH_TEXTS, Position};

/// So many lines at the end are searched, without those of stack traces.
const LINES: usize = 60;
/// The same for lines that only mention an error.
const LAST: usize = 3;
/// The longest message, in characters.
const WIDTH: usize = 1_000;

/// The first line of a signal handler's report, which says nothing about the cause.
pub(crate) const SEGFAULT: &str = "Segmentation fault";
/// Panics that follow from that of another thread.
const SECONDARY: [&str; 5] =
    ["PoisonError", "Any { .. }", "JoinError::Panic", "cannot unwind", "panic in a destructor"];
/// The beginnings of lines of stack traces that are not indented.
const TRACES: [&str; 11] = [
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
const ENDING: &str = "a abnormally abort aborted aborting above an and application because bye code complete core \
    critical daemon down due dumped error errors exception exit exited exiting fatal giving goodbye is jvm now of \
    previous process program see server service shut shutdown shutting status stopped stopping terminated \
    terminating the to unexpected unrecoverable up will with";

/// How surely a line is the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// It has a level below that of errors.
    Info,
    /// It has no level.
    Plain,
    /// It has no level, but speaks of an error.
    Mention,
    Error,
    Fatal,
    Panic,
}

/// A line that may be the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorLine {
    pub severity: Severity,
    /// As it is in the log.
    pub line: String,
    /// Without time, level and other fields.
    pub message: String,
}

/// The last of the most severe lines near the end of a log.
pub(crate) fn last(log: &str) -> Option<ErrorLine> {
    let lines = Vec::from_iter(log.lines());
    let all = (0..lines.len()).rev().filter(|at| !is_trace(&lines, *at)).take(LINES).map(|at| read(&lines, at));
    let counts = |(age, line): &(usize, ErrorLine)| match line.severity {
        Severity::Info | Severity::Plain => *age == 0,
        Severity::Mention => *age < LAST,
        _ => true,
    };
    let candidates = all.filter(|line| !only_ends(line)).enumerate().filter(counts);
    candidates.map(|(_, line)| line).min_by_key(|line| std::cmp::Reverse(line.severity))
}

/// The line at this position.
pub(crate) fn read(lines: &[&str], at: usize) -> ErrorLine {
    let mut line = lines[at].trim();
    // A crash may interrupt another line.
    let is_glued = |start: &usize| line[..*start].ends_with(char::is_alphanumeric);
    let mut messages = CRASH_TEXTS.iter().filter(|known| known.is_message);
    let beginnings = messages.clone().filter(|known| known.position == Position::LineStart);
    line = &line[beginnings.filter_map(|known| line.find(&known.text)).find(is_glued).unwrap_or(0)..];
    let is_crash = messages.any(|known| known.matches(line));
    let (severity, message) = if let Some(fields) = structured(line) {
        fields
    } else if is_crash {
        let mut message = line.split_once(" panicked at ").map_or(line, |(_, rest)| rest);
        // A Rust panic has its message in the next line.
        if let Some(next) = lines.get(at + 1).filter(|_| line.ends_with(':')) {
            (line, message) = (next.trim(), next.trim());
        }
        let is_secondary = SECONDARY.iter().any(|text| message.contains(text));
        let message = message.split(" [recovered").next().unwrap_or(message);
        (if is_secondary { Severity::Error } else { Severity::Panic }, message.to_owned())
    } else if line == SEGFAULT && at + 1 < lines.len() {
        // A signal handler's report follows. As a last line it is a shell's, and says less than those before it.
        (Severity::Fatal, line.to_owned())
    } else if let Some(message) = exception(line) {
        (severity_of_exception(lines, at), message.to_owned() + &root_cause(&lines[at + 1..]))
    } else if let Some((severity, message)) = levelled(line) {
        (severity, message.to_owned())
    } else {
        let lower = line.to_lowercase();
        let mentions = ["error", "exception", "panic", "fatal", "corrupt"].iter().any(|word| lower.contains(word));
        match is_after_traceback(lines, at) {
            true => (severity_of_exception(lines, at), line.to_owned()),
            false => (if mentions { Severity::Mention } else { Severity::Plain }, line.to_owned()),
        }
    };
    let shown = |text: &str| text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(WIDTH).collect();
    ErrorLine { severity, line: shown(line), message: shown(&message) }
}

fn is_trace(lines: &[&str], at: usize) -> bool {
    let (line, text) = (lines[at], lines[at].trim());
    let is_indented =
        line.starts_with('\t') || line.starts_with(' ') && !text.starts_with("what():") && levelled(text).is_none();
    let is_go_call = lines.get(at + 1).is_some_and(|next| next.starts_with('\t') && next.contains(".go:"))
        && !line.split('(').next().unwrap_or(line).contains(' ');
    let is_address = text.split_whitespace().nth(1).is_some_and(|word| word.starts_with("0x")) && !text.contains(": ")
        || text.ends_with(']') && text.contains("[0x");
    let is_title = text == "Caused by:" || TRACES.iter().any(|begin| line.starts_with(begin));
    text.is_empty() || is_indented || is_go_call || is_address || is_title
}

fn only_ends(line: &ErrorLine) -> bool {
    let text = line.message.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.contains(char::is_numeric));
    line.severity != Severity::Panic
        && words.filter(|word| !word.is_empty()).all(|word| ENDING.split(' ').any(|known| known == word))
}

fn level(word: &str) -> Option<Severity> {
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
fn structured(line: &str) -> Option<(Severity, String)> {
    let json = serde_json::from_str::<Value>(line).ok().filter(Value::is_object);
    let field = |key: &&str| match &json {
        Some(json) => match json.get(key).or_else(|| json["fields"].get(key))? {
            Value::Number(number) => Some(number.to_string()),
            value => value.as_str().or(value["message"].as_str()).map(str::to_owned),
        },
        None => {
            let rest = line.strip_prefix(&format!("{key}=")).or(line.split_once(&format!(" {key}=")).map(|of| of.1))?;
            let quoted = serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok();
            quoted.or(rest.split(' ').next().map(str::to_owned))
        }
    };
    let named = ["level", "severity", "levelname", "lvl", "@level", "log.level", "s"].iter().find_map(field);
    let error = ["error", "err", "exception"].iter().find_map(field);
    let severity = match named {
        Some(word) => level(&word).unwrap_or(Severity::Info),
        None => json.as_ref().map(|_| if error.is_some() { Severity::Mention } else { Severity::Plain })?,
    };
    let parts = ["msg", "message", "@message", "event"].iter().find_map(field).into_iter().chain(error);
    let parts = Vec::from_iter(parts.filter_map(|part| part.lines().next().map(str::to_owned)));
    (!parts.is_empty()).then(|| (severity, parts.join(": ")))
}

/// The level among the first words of a line, and the message behind it.
fn levelled(line: &str) -> Option<(Severity, &str)> {
    // glog: `F0102 15:04:05.000 7 file.cc:12] message`
    if line.get(1..5).is_some_and(|date| date.bytes().all(|byte| byte.is_ascii_digit()))
        && let Some((severity, (_, message))) = level(&line[..1]).zip(line.split_once("] "))
    {
        return Some((severity, message));
    }
    let mut rest = line;
    for _ in 0..8 {
        let (before, text) = rest.split_at(rest.find(char::is_alphabetic)?);
        // The `m` ends a colour.
        let text = if before.contains('\x1b') { text.strip_prefix('m').unwrap_or(text) } else { text };
        let (word, after) = text.split_at(text.find(|c: char| !c.is_alphanumeric()).unwrap_or(text.len()));
        let is_marked = match word.len() {
            1 => after.starts_with(" | "),
            _ => {
                word.chars().all(char::is_uppercase)
                    || before.ends_with(['[', '\t']) && after.starts_with([']', '\t'])
                    || text == line && after.starts_with(": ") && word != "log"
            }
        };
        if let Some(severity) = level(word).filter(|_| is_marked) {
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

/// An exception that was caught has the level of the line that reports it.
fn severity_of_exception(lines: &[&str], at: usize) -> Severity {
    let is_first = |at: &usize| !is_trace(lines, *at) && !lines[*at].starts_with("Caused by: ");
    let first = (0..=at).rev().find(is_first).unwrap_or(at);
    let is_last = (at + 1..lines.len()).all(|later| is_trace(lines, later));
    let before = (0..first).rev().find(is_first).and_then(|at| levelled(lines[at]));
    match before.map(|(severity, _)| severity) {
        _ if is_last || lines[first].starts_with("Exception in thread") => Severity::Fatal,
        Some(Severity::Info) => Severity::Mention,
        severity => severity.unwrap_or(Severity::Error),
    }
}

/// Python's exceptions can have any name.
fn is_after_traceback(lines: &[&str], at: usize) -> bool {
    lines[..at].iter().rfind(|line| !line.starts_with(' ')).is_some_and(|line| line.starts_with("Traceback ("))
}

/// The last of the causes that a Rust program lists below its error, behind a colon.
fn root_cause(below: &[&str]) -> String {
    let ["", "Caused by:", causes @ ..] = below else { return String::new() };
    causes.iter().take_while(|line| line.starts_with(' ')).last().map_or(String::new(), |of| format!(": {}", of.trim()))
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
