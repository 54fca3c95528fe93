//! Finds the variable words that can only be recognized by comparing many templates, and replaces them with `*`.

use std::collections::{BTreeMap, BTreeSet};

use super::ids::{SEPARATORS, is_hexadecimal};
use super::{MESSAGE_KEYS, substrings};

/// A word of a log line is variable if it takes this many values. A state, or a kind of request, has fewer.
const MIN_VALUES_IN_LINE: usize = 8;
/// A word of a path needs more values to be variable, because a folder may have many files with fixed names.
const MIN_VALUES_IN_PATH: usize = 32;
/// Fewer values suffice if they have the same length, as generated names do.
const MIN_VALUES_OF_SAME_LENGTH: usize = 5;

/// Replaces a word with `*` if it takes many values in templates that are otherwise equal.
pub(crate) fn folded(templates: &[&str]) -> Vec<String> {
    let words = fold(templates, "_*", varies);
    fold(&Vec::from_iter(words.iter().map(String::as_str)), "_*+/-", is_rest_of_id)
}

/// Replaces the words for which `varies` holds with `*`. A word may contain the characters of `punctuation`.
fn fold(templates: &[&str], punctuation: &str, varies: fn(&str, &str, &str, &BTreeSet<&str>) -> bool) -> Vec<String> {
    let mut values: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for (before, word, after) in templates.iter().flat_map(|template| splits(template, punctuation)) {
        values.entry((before, after)).or_default().insert(word);
    }
    let fold = |template: &&str| {
        let variable = splits(template, punctuation)
            .filter(|(before, word, after)| varies(before, word, after, &values[&(*before, *after)]));
        let mut folded = (*template).to_owned();
        for (before, word, _) in Vec::from_iter(variable).into_iter().rev() {
            folded.replace_range(before.len()..before.len() + word.len(), "*");
        }
        folded
    };
    templates.iter().map(fold).collect()
}

/// Each word, between the text before it and the text after it.
fn splits<'a>(template: &'a str, punctuation: &'a str) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
    let words = substrings(template, |c| c.is_alphanumeric() || punctuation.contains(c));
    words.map(move |(at, word)| (&template[..at], word, &template[at + word.len()..]))
}

/// Whether a word is variable. `values` has all words that occur between the same `before` and `after`.
fn varies(before: &str, word: &str, after: &str, values: &BTreeSet<&str>) -> bool {
    // A word that is the whole message of a structured line identifies that line.
    if values.len() == 1 || MESSAGE_KEYS.iter().any(|key| before.ends_with(key)) && after.starts_with('"') {
        return false;
    }
    let is_line = (before.contains(' ') || after.contains(' ')) && !before.ends_with('/') && !after.starts_with('/');
    let has_text = before.contains(char::is_alphabetic) || after.contains(char::is_alphabetic);
    // A random name now and then looks like a word, while the others are a `*` already.
    let is_temporary =
        before.ends_with(SEPARATORS) && (matches!(word.len(), 6 | 8) || word.contains('*') && word.len() < 9);
    let same_length = || values.iter().filter(|value| value.len() == word.len()).count();

    let varies_in_line = is_line && has_text && values.len() >= MIN_VALUES_IN_LINE;
    let varies_in_path =
        || values.len() >= MIN_VALUES_IN_PATH && (word.contains('*') || same_length() >= MIN_VALUES_OF_SAME_LENGTH);
    let is_masked_elsewhere =
        || values.contains("*") && (is_temporary || is_hexadecimal(word) && (is_line || word.len() >= 4));
    let is_generated_name =
        || word.len() >= 6 && same_length() >= MIN_VALUES_OF_SAME_LENGTH && 2 * same_length() > values.len();
    varies_in_line || varies_in_path() || is_masked_elsewhere() || is_generated_name()
}

/// Whether `word` is a base64 id that was not fully masked, because part of it looked like a word, in a line whose
/// other ids are a `*`.
fn is_rest_of_id(before: &str, word: &str, _after: &str, values: &BTreeSet<&str>) -> bool {
    let is_in_message = before.contains(char::is_alphabetic) && before.ends_with([' ', '=', '"']);
    is_in_message
        && values.contains("*")
        && (word.contains('*')
            || word.len() >= 16 && (word.contains(char::is_uppercase) || word.chars().all(char::is_alphabetic)))
}
