//! Removes the data from messages, so that two runs with the same failure have the same text.

use crate::host::pattern::template;

/// The words of a witness's sentence without its numbers, names and data. Reports show one witness for each wording of
/// a failure, because two bugs can share a property and a shape. Nothing else depends on it.
pub(crate) fn wording(sentence: &str) -> String {
    let plain = without_brackets(sentence, "[{", "]}");
    // Drop quoted values, which are data, and filler words, whose number grows with the length of a list.
    let unquoted = plain.split('"').step_by(2).flat_map(str::split_whitespace);
    let words = unquoted
        .filter(|word| !word.contains(|c: char| c.is_ascii_digit()))
        .map(|word| word.trim_matches(|c: char| !c.is_alphabetic()))
        .filter(|word| !["", "and", "more", "is", "are", "was", "were", "it", "them"].contains(word));
    Vec::from_iter(words).join(" ")
}

/// A message without these brackets and the text between them.
fn without_brackets(message: &str, opening: &str, closing: &str) -> String {
    let mut depth = 0_usize;
    let mut plain = String::new();
    for c in message.chars() {
        if opening.contains(c) {
            depth += 1;
        }
        if depth == 0 {
            plain.push(c);
        }
        if closing.contains(c) {
            depth = depth.saturating_sub(1);
        }
    }
    plain
}

/// A message without numbers, ids, folders, and what stands between these brackets.
pub(super) fn without_data(message: &str, opening: &str, closing: &str) -> String {
    let plain = without_brackets(message, opening, closing);
    // A structured log line has its message within braces.
    let text = if plain.contains(char::is_alphabetic) { &plain } else { message };
    // Of a path, keep only the file's name.
    let words = Vec::from_iter(text.split_whitespace().filter_map(|word| word.rsplit('/').next()));
    let text = words.join(" ");

    // Replace each word that has a digit. A `-` doesn't end a word, because a sign belongs to its number, and the parts
    // of an id need not all have digits.
    let ends_word = |c: char| !c.is_alphanumeric() && c != '-';
    let masked = text.split_inclusive(ends_word).flat_map(|part| {
        let (word, end) = part.split_at(part.trim_end_matches(ends_word).len());
        [if word.contains(|c: char| c.is_ascii_digit()) { "0" } else { word }, end]
    });
    template(&String::from_iter(masked))
}

/// Whether two masked messages differ at most in hexadecimal numbers. Those from `a` to `f` look like words, and
/// are not masked. Stored regressions have such messages, so the masking itself can't change.
pub(super) fn differ_only_in_numbers(message: &str, other: &str) -> bool {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '*';
    // With the same separators, the messages also have the same number of words.
    if !message.matches(is_separator).eq(other.matches(is_separator)) {
        return false;
    }

    // A masked number is `*`. Only single small letters count too: `db` and `dead` are more often words, and capitals
    // are more often names.
    let is_number = |word: &str| matches!(word, "*" | "a" | "b" | "c" | "d" | "e" | "f");
    let mut words = message.split(is_separator).zip(other.split(is_separator));
    words.all(|(word, other)| word == other || is_number(word) && is_number(other))
}
