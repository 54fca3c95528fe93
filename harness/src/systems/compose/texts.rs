//! Texts of a compose file on their way into a description: they stay text, whatever braces, quotes or newlines they have.

use std::fmt::Write as _;
use std::path::Path;

use crate::host::text::{harmless, is_harmful};

/// A longer list gets a line for each entry.
const LIST_WIDTH: usize = 96;

/// Parts of texts, each with what takes its place: a fixed address and its word, for example.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replacements(pub Vec<(String, String)>);

impl Replacements {
    /// The same with one more.
    pub fn with(&self, old: &str, new: &str) -> Self {
        Self([&self.0[..], &[(old.to_owned(), new.to_owned())]].concat())
    }

    /// Whether a text has any of the parts.
    pub fn apply_to(&self, text: &str) -> bool {
        self.0.iter().any(|(old, _)| text.match_indices(old).any(|(at, _)| stands_alone(text, at, old)))
    }

    /// A text as a TOML string of a description. Nothing in it is taken for a word in braces, except the replacements.
    pub fn text(&self, text: &str) -> String {
        string(&self.applied(text))
    }

    /// The same without quotes.
    pub fn applied(&self, text: &str) -> String {
        let (mut written, mut at) = (String::with_capacity(text.len()), 0);
        while let Some(c) = text[at..].chars().next() {
            let found = self.0.iter().find(|(old, _)| text[at..].starts_with(old) && stands_alone(text, at, old));
            match found {
                Some((_, new)) => written.push_str(new),
                None if c == '{' && is_like_word(&text[at + 1..]) => written.push_str("{brace}"),
                None => written.push(c),
            }
            at += found.map_or(c.len_utf8(), |(old, _)| old.len());
        }
        written
    }

    /// Texts as a TOML array.
    pub fn list(&self, texts: &[String]) -> String {
        array(&Vec::from_iter(texts.iter().map(|text| self.text(text))))
    }
}

/// A path from the folder of the description, as a TOML string.
pub(crate) fn from_here(path: &Path) -> String {
    let path = Replacements::default().applied(path.to_string_lossy().trim_end_matches('/'));
    string(&format!("{{here}}/{path}"))
}

/// A text for a comment or a terminal.
pub(crate) fn one_line(text: &str) -> String {
    harmless(text).replace('\n', "\\n")
}

/// Whether a text has a host name, and not as a part of a longer name or of a path.
pub(crate) fn mentions(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| stands_alone(text, at, name))
}

/// The lower-case words of a name, without digits and punctuation.
pub(crate) fn words_of(name: &str) -> Vec<String> {
    let words = name.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_ascii_lowercase).collect()
}

/// Whether any word of a name is in a list, which has spaces between its entries.
pub(crate) fn has_word(name: &str, list: &str) -> bool {
    words_of(name).iter().any(|word| is_in(word, list))
}

/// Whether a word is in such a list.
pub(crate) fn is_in(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

/// A TOML string. It has no character that a terminal would obey.
pub(crate) fn string(text: &str) -> String {
    let is_long = text.trim_end().contains('\n');
    if text.contains(['"', '\\']) && !text.contains(|c| c == '\'' || is_harmful(c)) {
        return format!("'{text}'");
    }
    let mut written = String::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\n' if is_long => written.push(c),
            '\n' => written.push_str("\\n"),
            '"' if is_long && chars.peek().is_some_and(|next| *next != '"') => written.push(c),
            '"' | '\\' => written.extend(['\\', c]),
            c if is_harmful(c) => drop(write!(written, "\\U{:08X}", u32::from(c))),
            c => written.push(c),
        }
    }
    if is_long { format!("\"\"\"\n{written}\"\"\"") } else { format!("\"{written}\"") }
}

/// A TOML key.
pub(crate) fn key(name: &str) -> String {
    let is_bare = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_bare { name.to_owned() } else { string(&one_line(name)) }
}

/// A TOML array of values that are TOML already.
pub(crate) fn array(values: &[String]) -> String {
    let line = values.join(", ");
    if line.len() <= LIST_WIDTH || values.len() == 1 {
        format!("[{line}]")
    } else {
        format!("[\n    {},\n]", values.join(",\n    "))
    }
}

/// Whether `part`, at this position of a text, is not the piece of a longer name, address or path.
fn stands_alone(text: &str, at: usize, part: &str) -> bool {
    let (before, after) = (&text[..at], &text[at + part.len()..]);
    if part.starts_with(|c: char| c.is_ascii_digit()) && part.contains('.') {
        let is_digit = |c: char| c.is_ascii_digit();
        return !before.ends_with(|c| is_digit(c) || c == '.') && !after.starts_with(is_digit);
    }
    let continues = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let is_in_path = before.ends_with('/') && !before.ends_with("//") && !before.ends_with("/dev/tcp/");
    !part.is_empty() && !before.ends_with(continues) && !is_in_path && !after.starts_with(continues)
}

/// Whether temblor could take what follows a brace for one of its words, or for a misspelt one.
fn is_like_word(rest: &str) -> bool {
    let Some(end) = rest.bytes().take(300).position(|byte| byte == b'}') else { return false };
    let word = &rest[..end];
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let has_name = word.contains('.') && word.ends_with(|c: char| c.is_ascii_lowercase());
    (word.starts_with(|c: char| c.is_ascii_lowercase()) && (is_plain || word.len() <= 16)) || (is_plain && has_name)
}
