//! Parses the stacks that Go logs for a panic, whether the runtime prints them or a program that has recovered.
//!
//! ```text
//! request failed: runtime error: index out of range [3] with length 0
//! goroutine 7 [running]:
//! panic({0x6d4928, 0xc000018460})
//!     /usr/lib/go/src/runtime/panic.go:884 +0x212
//! main.apply()
//!     /app/log.go:21 +0x39
//! ```

use super::exceptions::{Exception, GO_PANIC_FILE, go_error};
use super::{Line, Trace, file_name, prefix};
use crate::store::crash_texts::Runtime;
use crate::store::error_line;

/// What the runtime and `net/http` put before the message of a panic.
const TITLES: [&str; 3] = ["panic: ", "fatal error: ", ": panic serving "];
/// The most lines between a message and its stack, or between two frames.
const LINES_BETWEEN_MAX: u64 = 10;

/// Finds the stacks of Go in a log, line by line.
#[derive(Debug, Default)]
pub(super) struct GoParser {
    stacks: Vec<Stack>,
    /// The latest line that looks like the message of a panic, with its number.
    message: Option<(String, u64)>,
    /// The last line that is not empty. A program may log a panic in any words.
    previous: String,
    /// The number of the latest line of the last stack, while that may go on.
    last_line: Option<u64>,
}

/// The stack of one goroutine.
#[derive(Debug)]
struct Stack {
    trace: Trace,
    /// Whether the stack is that of a panic. Programs also log their stack without any failure.
    is_from_panic: bool,
}

impl GoParser {
    /// Handles the next line of the log: a frame, the message of a panic, or the heading of a goroutine.
    pub(super) fn read(&mut self, line: Line<'_>) {
        self.message.take_if(|(_, number)| *number + LINES_BETWEEN_MAX < line.number);
        self.last_line.take_if(|last| *last + LINES_BETWEEN_MAX < line.number);

        if let Some(position) = source_position(line.text) {
            // Some loggers leave out the line of the goroutine.
            if let Some((message, _)) = self.message.take_if(|(message, _)| go_error(message).is_some()) {
                self.begin(&message, "", line);
            }
            return self.add_frame(line, position);
        }

        // Remember a line that may be the message. One that names a runtime error is not replaced by a mere title.
        let has_error = |text: &str| go_error(text).is_some();
        if has_error(line.text)
            || TITLES.iter().any(|title| line.text.contains(title))
                && !self.message.as_ref().is_some_and(|(message, _)| has_error(message))
        {
            self.message = Some((line.text.to_owned(), line.number));
        }

        if let Some((before, state)) = split_goroutine(line.text) {
            self.last_line = None;
            if state.starts_with("running") {
                self.begin_goroutine(before, line);
            }
        } else if !line.text.trim().is_empty() {
            line.text.clone_into(&mut self.previous);
        }
    }

    /// Removes the stacks that `is_due` accepts, and returns those of panics.
    pub(super) fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        if self.stacks.last().is_some_and(|stack| is_due(&stack.trace)) {
            self.last_line = None;
        }
        let due = self.stacks.extract_if(.., |stack| is_due(&stack.trace));
        due.filter(|stack| stack.is_from_panic).map(|stack| stack.trace).collect()
    }

    /// `before` is what the line of the goroutine begins with: a prefix, or else the message.
    fn begin_goroutine(&mut self, before: &str, line: Line<'_>) {
        let message = match self.message.take() {
            Some((message, _)) => message,
            None if prefix::strip(before, &self.previous).is_some() => std::mem::take(&mut self.previous),
            None => before.to_owned(),
        };
        self.begin(&message, before, line);
    }

    fn begin(&mut self, message: &str, prefix: &str, line: Line<'_>) {
        let text = prefix::strip(prefix, message).filter(|text| !text.is_empty()).unwrap_or(message);
        let mut trace = Trace::new(Runtime::Go, Line { text: message, number: line.number - 1, ..line });
        trace.chain.push(Exception::new(text));

        let is_from_panic = go_error(text).is_some() || TITLES.iter().any(|title| text.starts_with(title));
        self.stacks.push(Stack { trace, is_from_panic });
        self.last_line = Some(line.number);
    }

    fn add_frame(&mut self, line: Line<'_>, position: &str) {
        let Some((last_line, stack)) = self.last_line.as_mut().zip(self.stacks.last_mut()) else { return };
        *last_line = line.number;
        stack.trace.extend(line);

        let place = &mut stack.trace.chain[0].place;
        if position.contains(GO_PANIC_FILE) {
            // The frames above were those of the function that has recovered.
            stack.is_from_panic = true;
            *place = None;
        } else if place.is_none() && !position.contains("runtime/") {
            *place = Some(file_name(position).to_owned());
        }
    }
}

/// Takes the message of a panic from the fields of a record, which may come before or after the stack.
pub(super) fn take_message_from(record: &str, trace: &mut Trace) {
    let Some(panic) = trace.chain.first_mut() else { return };
    if go_error(&panic.text).is_none() {
        let message = error_line::read(&[record], 0).message;
        message.split("goroutine ").next().unwrap_or_default().trim_end_matches("\\n").clone_into(&mut panic.text);
    }
    record.clone_into(&mut panic.details);
}

/// What stands before `goroutine 7 [running]:`, and the text after the bracket.
fn split_goroutine(line: &str) -> Option<(&str, &str)> {
    if !line.ends_with("]:") {
        return None;
    }
    let (before, rest) = line.rsplit_once("goroutine ")?;
    let (number, state) = rest.split_once(" [")?;
    number.starts_with(|c: char| c.is_ascii_digit()).then_some((before, state))
}

/// `/app/log.go:21`, if the line is the second of a frame.
fn source_position(line: &str) -> Option<&str> {
    if !line.contains(".go:") {
        return None;
    }
    let text = if line.starts_with('/') { line } else { line.split_once('\t')?.1 };
    let (position, offset) = text.split_once(' ').unwrap_or((text, "+0x"));

    let has_line = position.rsplit_once(".go:").is_some_and(|(_, number)| number.parse::<u32>().is_ok());
    (has_line && ["+0x", "(0x", "fp="].iter().any(|start| offset.starts_with(start))).then_some(position)
}
