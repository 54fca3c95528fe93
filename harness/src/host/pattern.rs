//! Turns log lines and paths into templates, in which `*` stands for any text, and matches lines against templates.

mod folding;
mod frames;
mod ids;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

pub(crate) use folding::folded;
pub(crate) use frames::is_stack_frame;

use super::wildcard::Wildcard;

/// Where the template of a structured line ends, unless its message goes on, in bytes. Later fields are mostly data.
const STRUCTURED_LINE_MAX: usize = 160;
/// How much of its beginning and of its end a long template keeps, in bytes.
const HEAD_BYTES: usize = 200;
const TAIL_BYTES: usize = 400;
/// What comes before the message in JSON and in logfmt.
const MESSAGE_KEYS: [&str; 6] =
    [r#""msg":""#, r#""msg": ""#, r#""message":""#, r#""message": ""#, r#" msg=""#, r#" message=""#];

/// The most templates that [`Templates`] remembers.
const REMEMBERED_MAX: usize = 1_000;

/// Remembers the templates of recent lines, since most lines of a busy log differ only in their digits.
#[derive(Debug, Default)]
pub(crate) struct Templates(HashMap<Vec<u8>, String>);

impl Templates {
    pub(crate) fn of(&mut self, line: &str) -> String {
        if self.0.len() == REMEMBERED_MAX {
            self.0.clear();
        }
        let shape = line.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).collect();
        self.0.entry(shape).or_insert_with(|| template(line)).clone()
    }
}

/// The template of a line or a path. Each sequence of numbers, ids and times, with the punctuation between them,
/// becomes one `*`.
pub(crate) fn template(text: &str) -> String {
    let template = shortened(masked(text.trim()));
    // If a `*` has swallowed the last slash of a path, the template would be matched against the file name alone. Then
    // mask the folder and the name separately.
    match text.rsplit_once('/').filter(|_| !template.contains('/') && !text.contains([' ', '"'])) {
        Some((folder, name)) if !Wildcard::new(&template).matches_file(text) => {
            format!("{}/{}", shortened(masked(folder)), shortened(masked(name)))
        }
        _ => template,
    }
}

/// The template of a path. Each component is masked first, or short directories before a random one could pass for
/// base64.
pub(crate) fn template_of_path(path: &str) -> String {
    template(&Vec::from_iter(path.split('/').map(template)).join("/"))
}

/// Replaces the variable words of a text with `*`. Neighbouring ones share a single `*`.
fn masked(text: &str) -> String {
    let mut template = String::new();
    let mut at = 0;
    let is_id = ids::ids_with_punctuation(text);
    // Where the last `*` ends, while no word has followed it.
    let mut last_star_end = None;
    while let Some(first) = text[at..].chars().next() {
        let (before, rest) = text.split_at(at);
        let word = &rest[..rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len()).max(first.len_utf8())];
        if first == '*' || first.is_control() || is_id[at] || ids::is_variable(before, word) {
            match last_star_end {
                Some(end) => template.truncate(end),
                None => template.push('*'),
            }
            last_star_end = Some(template.len());
        } else {
            template.push_str(word);
            if first.is_alphanumeric() {
                last_star_end = None;
            }
        }
        at += word.len();
    }
    template
}

/// Drops the late fields of a structured line, and the middle of a template that is still too long.
fn shortened(mut template: String) -> String {
    if let Some(end) = message_end(&template) {
        let cut = template.char_indices().find(|(at, c)| *at >= end.max(STRUCTURED_LINE_MAX) && !c.is_alphanumeric());
        template.truncate(cut.map_or(template.len(), |(at, _)| at));
    }
    if template.len() > HEAD_BYTES + TAIL_BYTES {
        let boundary = |from: usize| (from..template.len()).find(|at| template.is_char_boundary(*at)).unwrap_or(0);
        let middle = boundary(HEAD_BYTES)..boundary(template.len() - TAIL_BYTES);
        template.replace_range(middle, "*");
    }
    template
}

/// The position after the message of a structured line. One message may wrap another.
fn message_end(line: &str) -> Option<usize> {
    let begin = MESSAGE_KEYS.iter().filter_map(|key| Some(line.rfind(key)? + key.len())).max()?;
    let mut quotes = line[begin..].match_indices('"').map(|(at, _)| begin + at);
    quotes.find(|at| !line[..*at].ends_with('\\')).map(|at| at + 1)
}

/// The maximal substrings whose characters all satisfy `has`, each with its offset.
fn substrings(text: &str, has: impl Fn(char) -> bool) -> impl Iterator<Item = (usize, &str)> {
    let substrings = text.split(move |c| !has(c)).filter(|run| !run.is_empty());
    substrings.map(move |run| (run.as_ptr().addr() - text.as_ptr().addr(), run))
}

/// Whether a part of the line fits the pattern. Unlike a wildcard for files, it takes linear time, and `?` is literal.
pub(crate) fn contains(line: &str, pattern: &str) -> bool {
    pattern.split('*').try_fold(line, |rest, part| Some(&rest[rest.find(part)? + part.len()..])).is_some()
}
