//! Removes a terminal's colours from what programs print.
//!
//! `anstream` would also remove control characters, and all text after an unfinished sequence. Events could get lost.

use std::borrow::Cow;

/// How rsyslog writes the beginning of a sequence.
const SYSLOG_ESCAPE: &str = "#033[";

/// A text without the escape sequences that set colours or move the cursor (ECMA-48).
pub fn without_colours(text: &str) -> Cow<'_, str> {
    if text.contains(SYSLOG_ESCAPE) {
        return without_colours(&text.replace(SYSLOG_ESCAPE, "\x1b[")).into_owned().into();
    }
    let Some(escape) = memchr::memchr(0x1b, text.as_bytes()) else { return text.into() };
    let mut plain = text[..escape].to_owned();
    for sequence in text[escape + 1..].split('\x1b') {
        let Some(rest) = sequence.strip_prefix(['[', '(']) else {
            plain += sequence;
            continue;
        };
        // Skip the parameters, and then the final byte.
        let rest = rest.trim_start_matches(|c| (' '..='?').contains(&c));
        plain += rest.strip_prefix(|c| ('@'..='~').contains(&c)).unwrap_or(rest);
    }
    plain.into()
}
