//! Parses the notices that journald and syslog write in place of lines that they dropped or folded.

use std::sync::LazyLock;

use memchr::memmem::Finder;

/// rsyslog keeps so many bytes of a folded message.
const FOLDED_MAX: usize = 800;

/// A line that a log collector has written about other lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Notice<'a> {
    /// The beginning of the log is gone.
    Rotated,
    /// journalctl has found no lines.
    NoEntries,
    /// Lines were dropped here, because of a rate limit.
    DroppedHere,
    /// Lines were dropped at some earlier time.
    DroppedEarlier,
    /// The previous line came so many more times. It may name the host and the program of that line.
    Repeated { times: u64, host: Option<&'a str>, program: Option<&'a str> },
    /// This line came so many times.
    Folded { times: u64, line: String, is_shortened: bool },
}

impl<'a> Notice<'a> {
    pub(super) fn of(line: &'a str) -> Option<Self> {
        static MESSAGE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("message"));
        static ROTATED: LazyLock<Finder<'static>> =
            LazyLock::new(|| Finder::new("has been rotated since unit was started"));

        // All but two notices contain the word "message", which rules out most lines quickly.
        if MESSAGE.find(line.as_bytes()).is_none() {
            let rotated = ROTATED.find(line.as_bytes()).map(|_| Self::Rotated);
            return rotated.or((line == "-- No entries --").then_some(Self::NoEntries));
        }

        // `message repeated 3 times: [LINE]`, or `last message repeated 3 times`.
        if let Some((before, times, after)) = split_at_number(line, "message repeated ", " time") {
            if let Some(folded) = after.strip_prefix("s: [").and_then(|rest| rest.trim_end().strip_suffix(']')) {
                let line = [before, folded.trim_start()].concat();
                let is_shortened = folded.len() >= FOLDED_MAX;
                return Some(Self::Folded { times, line, is_shortened });
            }
            let before = before.strip_suffix("last ").or(before.strip_suffix("Last "))?;
            // The host follows the time, and may be followed by a program's name.
            let mut words = before.split_whitespace().rev().filter(|word| !word.ends_with(':') && *word != "---");
            let is_program =
                |word: &&str| word.ends_with(':') && word.starts_with(char::is_alphabetic) && !word.contains("syslog");
            let program = before.split_whitespace().next_back().filter(is_program);
            return Some(Self::Repeated { times, program, host: words.next().filter(|word| !word.contains(':')) });
        }

        if split_at_number(line, "Forwarding to syslog missed ", " message").is_some() {
            return Some(Self::DroppedEarlier);
        }
        let is_of_rsyslog = line.contains("due to rate-limiting") && (line.contains("drop") || line.contains("lost"));
        (is_of_rsyslog || split_at_number(line, "Suppressed ", " messages from").is_some()).then_some(Self::DroppedHere)
    }
}

/// Whether a line has this word, such as the name of a host.
pub(super) fn has_word(line: &str, word: &str) -> bool {
    line.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)).any(|other| other == word)
}

/// The number between two texts, with what precedes and follows them.
fn split_at_number<'a>(line: &'a str, first: &str, second: &str) -> Option<(&'a str, u64, &'a str)> {
    let (before, rest) = line.split_once(first)?;
    let (digits, after) = rest.split_once(second)?;
    Some((before, digits.parse().ok()?, after))
}
