//! Recognizes the parts of a text that differ from run to run: numbers, dates, ids and random names.
//!
//! temblor masks them to decide whether two log lines or errors are the same. All rules here are heuristics that
//! distinguish random characters from English words and identifiers.

use super::substrings;

const MONTHS_AND_WEEKDAYS: [&str; 19] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon", "Tue", "Wed", "Thu",
    "Fri", "Sat", "Sun",
];
/// The punctuation of base64 and of its form for URLs.
const BASE64_PUNCTUATION: [char; 4] = ['+', '/', '-', '_'];
/// What comes before the random part of a temporary name.
pub(super) const SEPARATORS: [char; 3] = ['.', '-', '_'];

/// Whether a word probably differs from run to run. `before` is the text that precedes it.
pub(super) fn is_variable(before: &str, word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit())
        || word.len() == 3 && MONTHS_AND_WEEKDAYS.contains(&word)
        || word.len() >= 7 && is_hexadecimal(word)
        || word.len() >= 6 && word.is_ascii() && has_random_letters(before, word)
}

/// Whether a word without digits looks random.
fn has_random_letters(before: &str, word: &str) -> bool {
    let length = word.len();
    // Rust's tempfile names a file `tmp` and six random characters.
    if vowels(word) == 0 || length == 9 && word.starts_with("tmp") {
        return true;
    }
    if has_plain_case(word) {
        // Base32 may have no digit. Real words are shorter, or have at least 30% vowels.
        return length >= 24 || length >= 16 && 10 * vowels(word) < 3 * length;
    }
    // mkstemp and mktemp append 6, 8 or 10 characters of mixed case. Unlike CamelCase, these often have a capital with
    // at most one small letter after it.
    let has_short_part = word.split(|c: char| c.is_ascii_uppercase()).skip(1).any(|part| part.len() < 2);
    let is_temporary = before.ends_with(SEPARATORS) && (length == 6 || matches!(length, 8 | 10) && has_short_part);
    if is_temporary || length == 10 && before.ends_with("tmp.") {
        return true;
    }

    // Any other word is random if it has a capital after a small letter, and at least 40% capitals.
    let uppercase = word.bytes().filter(u8::is_ascii_uppercase).count();
    let has_inner_capital = byte_pairs(word).any(|(one, next)| one.is_ascii_lowercase() && next.is_ascii_uppercase());
    has_inner_capital && 5 * uppercase >= 2 * length
}

/// For each byte, whether it belongs to an id that contains punctuation. The parts of such an id may look like words.
pub(super) fn ids_with_punctuation(text: &str) -> Vec<bool> {
    let mut is_id = vec![false; text.len()];
    mark_hex_groups(text, &mut is_id);
    for (at, run) in substrings(text, |c| c.is_ascii_alphanumeric() || c == '_') {
        if is_python_temporary(run) {
            is_id[at..at + run.len()].fill(true);
        }
    }
    for (at, run) in substrings(text, |c| c.is_ascii_alphanumeric() || BASE64_PUNCTUATION.contains(&c)) {
        if run.len() >= 16 {
            mark_base64(run, &mut is_id[at..]);
        }
    }
    is_id
}

/// Marks UUIDs, and Ethernet and IPv6 addresses, which all have five hexadecimal groups in a row.
fn mark_hex_groups(text: &str, is_id: &mut [bool]) {
    let words = Vec::from_iter(substrings(text, char::is_alphanumeric));
    for groups in words.windows(5).filter(|groups| groups.iter().all(|(_, word)| is_hexadecimal(word))) {
        let span = groups[0].0..groups[4].0 + groups[4].1.len();
        let lengths = |separator| text[span.clone()].split(separator).map(str::len);
        if lengths('-').eq([8, 4, 4, 4, 12]) || lengths(':').filter(|length| (1..=4).contains(length)).count() == 5 {
            is_id[span].fill(true);
        }
    }
}

/// Marks the base64 in a sequence of letters, digits and base64 punctuation. Parts that look like words split the
/// sequence and stay unmarked: in `data/ID/index`, only `ID` is examined.
fn mark_base64(run: &str, is_id: &mut [bool]) {
    let mut begin = 0;
    for (at, name) in substrings(run, |c| !BASE64_PUNCTUATION.contains(&c)).filter(|(_, word)| looks_human_chosen(word))
    {
        let end = at.saturating_sub(1);
        if run.get(begin..end).is_some_and(is_base64) {
            is_id[begin..end].fill(true);
        }
        begin = at + name.len() + 1;
    }
    if run.get(begin..).is_some_and(is_base64) {
        is_id[begin..run.len()].fill(true);
    }
}

/// Whether Python's tempfile may have made a name: eight small letters, digits and underscores, perhaps after `tmp`.
fn is_python_temporary(run: &str) -> bool {
    let has_form = match run.len() {
        11 => run.starts_with("tmp"),
        8 => byte_pairs(run).any(|(one, next)| one.is_ascii_digit() && next.is_ascii_lowercase()),
        _ => false,
    };
    has_form && !run.contains(char::is_uppercase)
}

/// Whether a text mixes capitals, small letters and digits as random base64 does.
fn is_base64(text: &str) -> bool {
    let length = text.len();
    if length < 16 {
        return false;
    }

    // Each case makes up at least an eighth, and small letters less than two thirds. CamelCase has more of them.
    let uppercase = text.bytes().filter(u8::is_ascii_uppercase).count();
    let lowercase = text.bytes().filter(u8::is_ascii_lowercase).count();
    if 8 * uppercase < length || 8 * lowercase < length || 3 * (length - lowercase) <= length {
        return false;
    }

    // The kinds of characters alternate often, and no long part is a real word.
    let changes = byte_pairs(text).filter(|(one, next)| {
        one.is_ascii_lowercase() && next.is_ascii_uppercase() || one.is_ascii_digit() && next.is_ascii_alphabetic()
    });
    8 * changes.count() >= length && text.split(BASE64_PUNCTUATION).all(|word| word.len() < 8 || is_variable("", word))
}

/// Whether a word looks as if a person had chosen it.
fn looks_human_chosen(word: &str) -> bool {
    if word.len() < 6 {
        return word.len() >= 3 && word.bytes().all(|byte| byte.is_ascii_lowercase());
    }
    word.bytes().all(|byte| byte.is_ascii_alphabetic()) && has_plain_case(word)
}

/// Whether a word is written like `word`, `Word` or `WORD`.
fn has_plain_case(word: &str) -> bool {
    !word.chars().skip(1).any(char::is_uppercase) || !word.contains(char::is_lowercase)
}

pub(super) fn is_hexadecimal(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn vowels(word: &str) -> usize {
    word.bytes().filter(|byte| b"aeiouy".contains(&byte.to_ascii_lowercase())).count()
}

fn byte_pairs(text: &str) -> impl Iterator<Item = (u8, u8)> {
    text.bytes().zip(text.bytes().skip(1))
}
