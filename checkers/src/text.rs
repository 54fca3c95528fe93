//! Shortens and quotes the values and texts of a history for a sentence.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

/// How many names a list in a sentence has.
pub(crate) const LISTED: usize = 3;

/// A value as JSON, shortened for a sentence.
pub(crate) fn excerpt(value: &Value) -> String {
    shortened(&value.to_string())
}

/// Names joined for a sentence: `n1`, `n1 and n2`, `n1, n2 and n3`, `n1, n2, n3 and 2 more`.
pub(crate) fn listed(mut names: Vec<String>) -> String {
    if names.len() > LISTED {
        let more = names.len() - LISTED;
        names.truncate(LISTED);
        names.push(format!("{more} more"));
    }
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => String::new(),
    }
}

/// A text, shortened for a sentence.
pub(crate) fn shortened(text: &str) -> String {
    match text.char_indices().nth(40) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// An error or a line of a log, in quotes and on one line.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", on_one_line(text))
}

/// The part of an error or of a log line that [`quoted`] shows.
pub(crate) fn on_one_line(text: &str) -> String {
    let words: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match words.char_indices().nth(200) {
        Some((end, _)) => format!("{}...", &words[..end]),
        None => words,
    }
}

/// A length of time: `4.4 s`.
pub(crate) fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}

/// Interns a text of a history, for use as the shape of a violation. A system has few shapes, so they are never freed.
pub(crate) fn interned(text: &str) -> &'static str {
    static KNOWN: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let text: String = text.chars().take(200).collect();
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.get(text.as_str()).copied().unwrap_or_else(|| {
        let text = &*text.leak();
        known.insert(text);
        text
    })
}
