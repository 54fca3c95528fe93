//! Makes the errors in a description helpful: finds their place in the source, and suggests what was meant.
//!
//! Where a parsed value has no position, the checks locate its mistake by searching the source for a pattern.

use regex_lite::{Regex, escape};
use temblor_workloads::draw::nearest;

use crate::config::diagnostic::Mistake;
use crate::config::durations::parse_us;

/// Words from other tools, each with the key that has their meaning here.
const SYNONYMS: [(&str, &str); 17] = [
    ("args", "command"),
    ("cmd", "command"),
    ("run", "command"),
    ("env", "environment"),
    ("count", "nodes"),
    ("replicas", "nodes"),
    ("size", "nodes"),
    ("depends-on", "after"),
    ("depends_on", "after"),
    ("healthcheck", "ready"),
    ("content", "text"),
    ("permissions", "mode"),
    ("timeout", "limit"),
    ("deadline", "limit"),
    ("workloads", "asks"),
    ("init", "setup"),
    ("description", "about"),
];

/// Turns an error of the TOML reader into a mistake. For an unknown key or value, a suggestion replaces the reader's
/// list of all known ones.
pub(super) fn from_toml_error(error: &toml::de::Error, text: &str) -> Mistake {
    let message = error.message().trim();
    if let Some(meant) = suggestion(error, text)
        && let Some((complaint, _)) = message.split_once(", expected")
    {
        return Mistake { message: format!("{complaint}; did you mean `{meant}`?"), span: error.span() };
    }
    let mut message = message.replace("expected u16", "expected a whole number");
    if let Some(advice) = advice(error, text) {
        message = format!("{message}; {advice}");
    }
    Mistake { message, span: error.span() }
}

/// For an unknown key or value, the known one that was probably meant.
fn suggestion<'a>(error: &'a toml::de::Error, text: &str) -> Option<&'a str> {
    let message = error.message().trim();
    if !message.starts_with("unknown ") {
        return None;
    }
    // The message has the unknown word in backticks, followed by the known words, also in backticks.
    let mut quoted = message.split('`').skip(1).step_by(2);
    let unknown = quoted.next()?;
    // `node` is a table, and nearly the same word as `nodes`, so it is suggested only for a table header.
    let is_header = error.span().and_then(|span| text.get(span.end..)).is_some_and(|rest| rest.starts_with(']'));
    let known: Vec<&str> = quoted.filter(|name| is_header || *name != "node").collect();
    for (foreign, key) in SYNONYMS {
        if foreign == unknown && known.contains(&key) {
            return Some(key);
        }
    }
    nearest(unknown, known.into_iter())
}

/// Advice for a value of the wrong type, or for a key in the wrong table.
fn advice(error: &toml::de::Error, text: &str) -> Option<&'static str> {
    let message = error.message().trim();
    let span = error.span()?;
    let written = text.get(span.clone())?;
    let before = text.get(..span.start)?.trim_end_matches([' ', '=']);
    let key = before.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '-').next()?;
    let (_, expected) = message.rsplit_once(", expected ")?;
    if message.starts_with("unknown field `setup`") {
        return Some("write [[setup]] at the top level, with on = \"ROLE.first\"");
    }
    let is_text = written.starts_with(['"', '\'']);
    let is_duration = is_text && parse_us(written.trim_matches(['"', '\''])).is_ok();
    Some(match (expected, key) {
        (_, "replicas") if written.parse::<u16>().is_ok() => "did you mean `nodes`?",
        ("a sequence", "node") if written.parse::<u16>().is_ok() => "did you mean `nodes`?",
        ("a sequence", "ready") if is_duration => {
            "this key takes a command; set the startup timeout with `adapter.ready`"
        }
        ("a sequence", _) if is_text => "write a list with one string per argument: [\"...\", \"...\"]",
        ("a sequence", _) => "write [[...]] for a table that can be repeated, and [...] around values",
        ("a string", "faulty") => "write \"none\", \"minority\", \"all-but-one\" or \"all\"",
        ("a string", "patience" | "settle" | "ready" | "limit" | "check-limit") => "write a duration, such as \"30s\"",
        ("a string", _) => "put it in quotes",
        ("u16" | "usize" | "a boolean", _) if is_text => "remove the quotes",
        _ => return None,
    })
}

/// The suffix ` (line N)` for the first use of a word in a text, preferring a quoted use; empty if there is none.
pub(super) fn line_of(text: &str, word: &str) -> String {
    let span = find(text, 0, &format!(r#"["']{}["']"#, escape(word))).or_else(|| find(text, 0, &escape(word)));
    let Some(span) = span else { return String::new() };
    format!(" (line {})", text[..span.start].matches('\n').count() + 1)
}

/// A mistake at the first place that matches a pattern, outside of comments.
pub(super) fn mistake_near(text: &str, pattern: &str, message: String) -> Mistake {
    Mistake { message, span: find(text, 0, pattern) }
}

/// Moves a mistake from `varied`, the text that the variant `name` produced, to the description's own `text`. It lands
/// on the same word after the variant's header, or else on that header.
pub(super) fn within_variant(mistake: &Mistake, varied: &str, name: &str, text: &str) -> Mistake {
    let header = find(text, 0, &format!(r#"variant\.["']?{}["']?[\].\s=]"#, escape(name)));
    let written = mistake.span.clone().and_then(|span| varied.get(span)).map(|word| word.trim_matches(['"', '\'']));
    let word_span = match (&header, written) {
        (Some(header), Some(word)) if !word.is_empty() => find(text, header.end, &escape(word)),
        _ => None,
    };
    Mistake { message: format!("variant {name}: {}", mistake.message), span: word_span.or(header) }
}

/// The first match of a regular expression from the byte `from` on, outside of comment lines.
fn find(text: &str, from: usize, pattern: &str) -> Option<std::ops::Range<usize>> {
    let pattern = Regex::new(pattern).ok()?;
    let mut spans = pattern.find_iter(&text[from..]).map(|matched| from + matched.start()..from + matched.end());
    spans.find(|span| !is_comment(text, span.start))
}

/// Whether this position is in a line that is a comment.
pub(super) fn is_comment(text: &str, at: usize) -> bool {
    let line_start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
    text[line_start..].trim_start().starts_with('#')
}
