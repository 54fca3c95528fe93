//! Matches words in the texts of a Compose file, and quotes those texts for a description. A quoted text keeps its
//! meaning, whatever braces, quotes or newlines it has.

use std::fmt::Write as _;
use std::path::Path;

use crate::host::text::{harmless, is_harmful};
use crate::systems::mentions::stands_alone;

/// A longer list gets a line for each entry.
const LIST_WIDTH: usize = 96;

/// Substrings, each with its replacement, such as a fixed address with its placeholder.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replacements(pub Vec<(String, String)>);

impl Replacements {
    /// Returns these replacements, and one more.
    pub(crate) fn with(&self, old: &str, new: &str) -> Self {
        Self([&self.0[..], &[(old.to_owned(), new.to_owned())]].concat())
    }

    /// Whether any of the replacements would change a text.
    pub(crate) fn affects(&self, text: &str) -> bool {
        self.0.iter().any(|(old, _)| text.match_indices(old).any(|(at, _)| stands_alone(text, at, old)))
    }

    /// Applies the replacements, and quotes the result for TOML. Only the replacements can add placeholders.
    pub(crate) fn text(&self, text: &str) -> String {
        toml_string(&self.apply(text))
    }

    /// Applies the replacements, and escapes the braces that would read as placeholders.
    pub(crate) fn apply(&self, text: &str) -> String {
        let mut output = String::with_capacity(text.len());
        let mut at = 0;
        while let Some(c) = text[at..].chars().next() {
            let replacement = self.0.iter().find(|(old, _)| text[at..].starts_with(old) && stands_alone(text, at, old));
            match replacement {
                Some((_, new)) => output.push_str(new),
                None if c == '{' && is_like_placeholder(&text[at + 1..]) => output.push_str("{brace}"),
                None => output.push(c),
            }
            at += replacement.map_or(c.len_utf8(), |(old, _)| old.len());
        }
        output
    }

    /// Applies the replacements to each text, and formats the results as a TOML array.
    pub(crate) fn list(&self, texts: &[String]) -> String {
        toml_array(&Vec::from_iter(texts.iter().map(|text| self.text(text))))
    }
}

/// A TOML string in which no braces read as a placeholder.
pub(crate) fn literal_string(text: &str) -> String {
    Replacements::default().text(text)
}

/// A path from the folder of the description, as a TOML string.
pub(crate) fn here_relative_path(path: &Path) -> String {
    let path = Replacements::default().apply(path.to_string_lossy().trim_end_matches('/'));
    toml_string(&format!("{{here}}/{path}"))
}

/// Escapes newlines and control characters, for a comment or a terminal.
pub(crate) fn one_line(text: &str) -> String {
    harmless(text).replace('\n', "\\n")
}

/// The lower-case words of a name, without digits and punctuation.
pub(crate) fn words_of(name: &str) -> Vec<String> {
    let words = name.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_ascii_lowercase).collect()
}

/// Whether any word of a name is in a list, which has spaces between its entries.
pub(crate) fn has_listed_word(name: &str, list: &str) -> bool {
    words_of(name).iter().any(|word| is_in_list(word, list))
}

/// Whether a word is in a list that has spaces between its entries.
pub(crate) fn is_in_list(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

/// A TOML string. It has no character that a terminal would obey.
pub(crate) fn toml_string(text: &str) -> String {
    let is_multiline = text.trim_end().contains('\n');
    // A literal string in single quotes needs no escapes.
    if text.contains(['"', '\\']) && !text.contains(|c| c == '\'' || is_harmful(c)) {
        return format!("'{text}'");
    }
    let mut output = String::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\n' if is_multiline => output.push(c),
            '\n' => output.push_str("\\n"),
            '"' if is_multiline && chars.peek().is_some_and(|next| *next != '"') => output.push(c),
            '"' | '\\' => output.extend(['\\', c]),
            c if is_harmful(c) => drop(write!(output, "\\U{:08X}", u32::from(c))),
            c => output.push(c),
        }
    }
    if is_multiline { format!("\"\"\"\n{output}\"\"\"") } else { format!("\"{output}\"") }
}

/// A TOML key.
pub(crate) fn key(name: &str) -> String {
    let is_bare = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_bare { name.to_owned() } else { toml_string(&one_line(name)) }
}

/// A TOML array of values that are TOML already.
pub(crate) fn toml_array(values: &[String]) -> String {
    let line = values.join(", ");
    if line.len() <= LIST_WIDTH || values.len() == 1 {
        format!("[{line}]")
    } else {
        format!("[\n    {},\n]", values.join(",\n    "))
    }
}

/// Whether temblor could take the text after a brace for a placeholder, or for a misspelt one.
fn is_like_placeholder(rest: &str) -> bool {
    let Some(end) = rest.bytes().take(300).position(|byte| byte == b'}') else { return false };
    let name = &rest[..end];
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let is_dotted = name.contains('.') && name.ends_with(|c: char| c.is_ascii_lowercase());
    (name.starts_with(|c: char| c.is_ascii_lowercase()) && (is_plain || name.len() <= 16)) || (is_plain && is_dotted)
}
