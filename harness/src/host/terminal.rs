//! The only way to the terminal: everything that temblor prints on stdout or stderr goes through here.
//!
//! Names, plans, histories, journals and logs may be untrusted. Their text could clear the screen, type for the user,
//! or reverse the direction of the following text. So every control character is escaped. temblor's own colours and log
//! sections have separate functions.
//!
//! A command's result goes to stdout, with [`answer`]. Everything else goes to stderr: messages with [`note`], errors
//! with [`complain`], and progress with [`progress`].

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, IsTerminal as _, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::host::text::{abridged, clipped, is_harmful, wrap};

/// The role of a text, shown by its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Paint {
    /// Normal text.
    #[default]
    Plain,
    /// Less important than the rest.
    Faint,
    /// The most important text.
    Strong,
    /// A fault.
    Fault,
    /// The violation.
    Wrong,
}

impl Paint {
    /// All roles.
    pub(crate) const ALL: [Paint; 5] = [Paint::Plain, Paint::Faint, Paint::Strong, Paint::Fault, Paint::Wrong];

    /// The parameter of the escape sequence.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Paint::Plain => "0",
            Paint::Faint => "2",
            Paint::Strong => "1",
            Paint::Fault => "33",
            Paint::Wrong => "1;31",
        }
    }
}

/// The longest error to show, in characters.
const ERROR_MAX: usize = 2_000;
/// The longest status, in columns. A line that wraps can't be erased.
const STATUS_MAX: usize = 79;
/// Goes to the beginning of the line, and erases it.
const ERASE: &str = "\r\u{1b}[K";
/// Whether the last line of the terminal is a status.
static HAS_STATUS: AtomicBool = AtomicBool::new(false);

/// Whether the events of a run are printed as they happen. They are if this process makes only one run.
static SHOWS_RUN_EVENTS: AtomicBool = AtomicBool::new(false);

/// Turns on the printing of a run's events.
pub(crate) fn show_run_events() {
    SHOWS_RUN_EVENTS.store(true, Ordering::Relaxed);
}

/// Prints an event of a run as progress, unless the run is one of many.
pub(crate) fn print_run_event(text: &str) {
    if SHOWS_RUN_EVENTS.load(Ordering::Relaxed) {
        progress(text);
    }
}

/// Prints every few seconds what a long step is doing, until it is dropped.
pub(crate) struct Ticker {
    activity: Arc<Mutex<String>>,
    /// Dropping this ends the thread.
    _alive: mpsc::Sender<()>,
}

impl Ticker {
    const INTERVAL: Duration = Duration::from_secs(3);

    pub(crate) fn start(activity: &str) -> Self {
        let activity = Arc::new(Mutex::new(activity.to_owned()));
        let (_alive, dropped) = mpsc::channel();
        let shown = Arc::clone(&activity);
        let began = Instant::now();
        // If no thread can be started, the step just runs without progress lines.
        let _ = thread::Builder::new().name("progress".to_owned()).spawn(move || {
            while dropped.recv_timeout(Self::INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                let activity = shown.lock().unwrap_or_else(PoisonError::into_inner).clone();
                progress(&format!("{activity}: {} s so far", began.elapsed().as_secs()));
            }
        });
        Self { activity, _alive }
    }

    pub(crate) fn set(&self, activity: String) {
        *self.activity.lock().unwrap_or_else(PoisonError::into_inner) = activity;
    }
}

/// Whether a person types the input and reads the output.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// The unescaped stdout and stderr, for a command that the user has typed, which may control the terminal as it may
/// anywhere. In a container's outer process, both go to a log.
pub(crate) fn unfiltered() -> (Box<dyn Write + Send>, Box<dyn Write + Send>) {
    (Box::new(io::stdout()), Box::new(io::stderr()))
}

/// This process's stderr, to become the output of a child. On a machine, it goes to a log.
pub(crate) fn stderr_for_child() -> std::process::Stdio {
    io::stderr().into()
}

/// Prints a command's result on stdout. A reader that has gone away (`| head`) is not an error.
pub(crate) fn answer(text: &str) -> Result<()> {
    print(&escaped(text))
}

/// Prints a command's result with colours. Only the escape sequences of [`Paint`] pass.
pub(crate) fn answer_in_colours(text: &str) -> Result<()> {
    let mut pieces = text.split('\u{1b}');
    let mut output = escaped(pieces.next().unwrap_or_default());
    for piece in pieces {
        let colour = Paint::ALL.iter().map(|paint| format!("[{}m", paint.code())).find(|code| piece.starts_with(code));
        let code_length = colour.as_ref().map_or(0, String::len);
        output.push_str(if code_length > 0 { "\u{1b}" } else { "\\u{1b}" });
        output.push_str(&piece[..code_length]);
        output.push_str(&escaped(&piece[code_length..]));
    }
    print(&output)
}

/// Prints JSON on stdout, with a newline. Escaping does not change its meaning.
pub(crate) fn answer_json(json: &str) -> Result<()> {
    print(&(escaped_by(json, json_escape) + "\n"))
}

/// Prints a line for people on stderr. A closed stderr is not an error.
pub(crate) fn note(text: &str) {
    let mut stderr = io::stderr().lock();
    let erase = if HAS_STATUS.swap(false, Ordering::Relaxed) { ERASE } else { "" };
    let _ = writeln!(stderr, "{erase}{}", escaped(text));
}

/// Prints temblor's own commands for GitHub Actions on stderr. The caller has escaped their arguments.
pub(crate) fn workflow_commands(text: &str) {
    let _ = writeln!(io::stderr(), "{}", escaped_by(text, |c| c.escape_default().to_string()));
}

/// Whether a line can be shown in place of the one before.
pub(crate) fn can_show_status() -> bool {
    io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

/// Shows a status line until the next line replaces it. An empty text erases it.
pub(crate) fn status(text: &str) {
    let mut stderr = io::stderr().lock();
    HAS_STATUS.store(!text.is_empty(), Ordering::Relaxed);
    let _ = write!(stderr, "{ERASE}{}", clipped(&escaped(text), STATUS_MAX));
}

/// Prints an error and its causes on stderr.
pub(crate) fn complain(error: &anyhow::Error) {
    note(&in_words(error));
}

/// The prefix of a line in an error message that offers a command to paste.
pub(crate) const TRY: &str = "try: ";

/// The text of an error with its causes. If it quotes a long text, the middle is left out.
pub(crate) fn in_words(error: &anyhow::Error) -> String {
    let text = abridged(&format!("error: {error:#}"), ERROR_MAX);
    // An error with a position in a file has its own lines, and a command has to stay whole.
    let is_preformatted = |line: &str| line.contains(" |") || line.starts_with(TRY);
    let shown: Vec<String> =
        text.split('\n').map(|line| if is_preformatted(line) { line.to_owned() } else { wrap(line, 0) }).collect();
    shown.join("\n")
}

/// Prints panics through this module too, because they may quote untrusted text.
pub(crate) fn show_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = thread::current();
        let trace = Backtrace::capture();
        let trace = if trace.status() == BacktraceStatus::Captured { format!("\n{trace}") } else { String::new() };
        note(&format!("thread '{}' {panic}{trace}", thread.name().unwrap_or("without a name")));
    }));
}

/// Prints a command for the program that reads stderr. Only constants from temblor's own source can be printed this
/// way.
pub(crate) fn control(sequence: &'static str) {
    let _ = write!(io::stderr(), "{sequence}");
}

/// Whether stdout is a terminal.
pub(crate) fn is_watched() -> bool {
    io::stdout().is_terminal()
}

/// Whether both stdout and stderr are terminals, so that a person probably reads the progress.
pub(crate) fn is_followed() -> bool {
    io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Prints a line about progress on stderr: wrapped for a terminal, unwrapped for a file, so that `grep` finds all of
/// it.
pub(crate) fn progress(text: &str) {
    note(&if is_followed() { wrap(text, 0) } else { text.to_owned() });
}

/// Flushes stdout. A closed one is not an error.
pub(crate) fn flush() {
    let _ = io::stdout().flush();
}

/// stdout for the data of another program: the exact bytes, unless it is a terminal.
pub(crate) fn data() -> Box<dyn Write + Send> {
    if io::stdout().is_terminal() { Box::new(EscapedLines::default()) } else { Box::new(io::stdout()) }
}

/// A writer to stdout that escapes control characters, line by line.
#[derive(Default)]
struct EscapedLines {
    line: Vec<u8>,
}

impl Write for EscapedLines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.extend_from_slice(bytes);
        if let Some(end) = memchr::memrchr(b'\n', &self.line) {
            let rest = self.line.split_off(end + 1);
            self.flush()?;
            self.line = rest;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let lines = std::mem::take(&mut self.line);
        io::stdout().write_all(escaped(&String::from_utf8_lossy(&lines)).as_bytes())?;
        io::stdout().flush()
    }
}

fn print(text: &str) -> Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => other.map_err(Into::into),
    }
}

fn escaped(text: &str) -> String {
    let text = escaped_by(text, |c| c.escape_default().to_string());

    // GitHub Actions obeys a line that begins with `::`. A node's text can get there by a newline, or by wrapping.
    let lines = text.split_inclusive('\n');
    lines
        .map(|line| if line.trim_start().starts_with("::") { line.replacen("::", "\\::", 1) } else { line.to_owned() })
        .collect()
}

/// Replaces control characters by `escape`. Newlines and tabs stay, because temblor writes them itself.
fn escaped_by(text: &str, escape: impl Fn(char) -> String) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if is_harmful(c) && !matches!(c, '\n' | '\t') { plain.push_str(&escape(c)) } else { plain.push(c) }
    }
    plain
}

/// The escape of a character in JSON.
fn json_escape(c: char) -> String {
    c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::{escaped, escaped_by, json_escape};

    #[test]
    fn nothing_that_a_terminal_obeys_gets_through() {
        let hostile = "a\u{1b}]0;title\u{7}\r\u{9b}2J\u{202e}b\u{61c}\u{e0041}\n\tc";
        assert_eq!(escaped(hostile), "a\\u{1b}]0;title\\u{7}\\r\\u{9b}2J\\u{202e}b\\u{61c}\\u{e0041}\n\tc");
    }

    #[test]
    fn no_line_begins_like_a_command_for_github() {
        assert_eq!(escaped("a::b\n::error::x\n  ::stop-commands::y"), "a::b\n\\::error::x\n  \\::stop-commands::y");
    }

    #[test]
    fn json_means_the_same_when_it_is_escaped() {
        let value = serde_json::json!({ "name": "a\u{202e}b\u{7f}\u{e0041}" });
        let printed = escaped_by(&value.to_string(), json_escape);
        assert!(printed.is_ascii(), "{printed}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&printed).unwrap(), value);
    }
}
