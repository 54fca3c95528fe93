//! Text for a terminal: safe names, columns as a terminal counts them, lists and plurals.

use std::fmt::Display;
use std::path::Path;

use temblor_workloads::draw::nearest;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};
use unicode_width::UnicodeWidthChar as _;

/// The width of wrapped text, in columns.
pub(crate) const WIDTH: usize = 80;

/// Escapes the control characters of a text, except for newlines.
pub(crate) fn harmless(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if is_harmful(c) && c != '\n' { plain.extend(c.escape_default()) } else { plain.push(c) }
    }
    plain
}

/// Whether a character is dangerous or invisible on a terminal: control characters, direction marks, and others without
/// a shape.
pub(crate) fn is_harmful(c: char) -> bool {
    let is_direction_mark =
        matches!(c, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}');
    let is_other_invisible =
        matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}');
    c.is_control() || is_direction_mark || is_other_invisible
}

/// The suffix `; did you mean fifo?` if a known name is similar to `word` or contains it; otherwise an empty string.
pub(crate) fn suggested<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.collect();
    let containing_word = || known.iter().copied().find(|name| word.len() >= 4 && name.contains(word));
    let meant = nearest(word, known.iter().copied()).or_else(containing_word);
    meant.map_or(String::new(), |meant| format!("; did you mean {meant}?"))
}

/// A word, quoted for a shell if necessary.
pub(crate) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

/// A path as an argument in a shell.
pub(crate) fn quoted_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    // It would be taken for an option.
    if text.starts_with('-') { quoted(&format!("./{text}")) } else { quoted(&text) }
}

/// The width of a text without control characters, in columns.
pub fn columns(text: &str) -> usize {
    text.chars().map(columns_of).sum()
}

/// Two for wide East Asian characters and emoji, zero for combining marks, otherwise one.
fn columns_of(c: char) -> usize {
    c.width().unwrap_or(1)
}

/// Cuts a text to a width, with a mark at the cut.
pub(crate) fn clipped(text: &str, width: usize) -> String {
    if columns(text) <= width {
        return text.to_owned();
    }
    let mut short = String::new();
    // One column is for the mark.
    let mut used = 1;
    for c in text.chars() {
        used += columns_of(c);
        if used > width {
            break;
        }
        short.push(c);
    }
    short + "…"
}

/// A text of at most about `max_chars` characters. A longer one keeps only its beginning and end, which are the most
/// informative.
pub(crate) fn abridged(text: &str, max_chars: usize) -> String {
    let offsets = || text.char_indices().map(|(at, _)| at);
    let (Some(begin), Some(end)) = (offsets().nth(max_chars * 2 / 3), offsets().rev().nth(max_chars / 3)) else {
        return text.to_owned();
    };
    if begin < end { format!("{} ... {}", &text[..begin], &text[end..]) } else { text.to_owned() }
}

/// Wraps a text; words that are too long are broken.
pub(crate) fn folded(text: &str, width: usize) -> Vec<String> {
    wrapped_lines(text, Options::new(width))
}

/// Fills each line with as many words as fit. Any whitespace between words becomes one space. A setting in backticks
/// stays on one line, so that it can be pasted.
fn wrapped_lines(text: &str, options: Options<'_>) -> Vec<String> {
    // The text has no other whitespace than spaces by then, so this can't be mistaken for one of its own.
    const GLUE: &str = "\u{a0}";

    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    let parts = words.split('`').enumerate().map(|(index, part)| match index % 2 == 1 && part.contains(" = ") {
        true => part.replace(' ', GLUE),
        false => part.to_owned(),
    });
    let words = Vec::from_iter(parts).join("`");
    let options = options
        .wrap_algorithm(WrapAlgorithm::FirstFit)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation);
    textwrap::wrap(&words, options)
        .into_iter()
        .filter(|line| !line.is_empty())
        .map(|line| line.replace(GLUE, " "))
        .collect()
}

/// A count with its noun: `1 frame`, `2 frames`.
pub(crate) fn counted(count: impl Display, one: &str, many: &str) -> String {
    let count = count.to_string();
    let noun = if count == "1" { one } else { many };
    format!("{count} {noun}")
}

/// Names as a list; three or more consecutive ones become `n4-n50`.
pub(crate) fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    with_ranges(names).join(", ")
}

/// The names, with three or more consecutive ones merged into a range.
fn with_ranges<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    // Each range has its first name, its last name and its length.
    let mut ranges: Vec<(&str, &str, u64)> = Vec::new();
    for name in names {
        match ranges.last_mut() {
            Some((_, last, count)) if follows(last, name) => {
                *last = name;
                *count += 1;
            }
            _ => ranges.push((name, name, 1)),
        }
    }
    let words = ranges.iter().flat_map(|(first, last, count)| match count {
        1 => vec![(*first).to_owned()],
        2 => vec![(*first).to_owned(), (*last).to_owned()],
        _ => vec![format!("{first}-{last}")],
    });
    words.collect()
}

/// Like [`listed`], but with `and` before the last item.
pub(crate) fn and_listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    match with_ranges(names).as_slice() {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        few => few.concat(),
    }
}

/// Whether a name follows another: the same word with the next number.
fn follows(name: &str, next: &str) -> bool {
    let split = |name: &str| {
        let word = name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        let number: Option<u64> = name[word..].parse().ok();
        number.map(|number| (name[..word].to_owned(), number))
    };
    match (split(name), split(next)) {
        (Some((word, number)), Some((next_word, next_number))) => {
            word == next_word && number.checked_add(1) == Some(next_number)
        }
        _ => false,
    }
}

/// Writes digits without the formatting machinery, which would cost as much as the rest of the line.
pub(crate) fn write_number(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(number.format_into(&mut core::fmt::NumBuffer::new()).as_bytes());
}

/// Capitalises the beginning of a sentence, but not names such as `m1`.
pub(crate) fn capitalised(text: &str) -> String {
    let word = text.split([' ', '-']).next().unwrap_or_default();
    match (word.chars().all(char::is_alphabetic), text.chars().next()) {
        (true, Some(first)) => first.to_uppercase().chain(text.chars().skip(1)).collect(),
        _ => text.to_owned(),
    }
}

/// Nanoseconds as milliseconds with three decimals.
pub(crate) fn time_ms(ns: u64) -> String {
    format!("{}.{:03} ms", ns / 1_000_000, ns / 1_000 % 1_000)
}

/// Microseconds as seconds, without trailing zeros.
pub(crate) fn seconds(us: u64) -> String {
    let text = format!("{}.{:06}", us / 1_000_000, us % 1_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Wraps a text. All lines are indented by `indent`, which the caller has already written for the first one.
pub fn wrap(text: &str, indent: usize) -> String {
    let options = Options::new(WIDTH.saturating_sub(indent)).break_words(false);
    wrapped_lines(text, options).join(&format!("\n{:indent$}", ""))
}

/// A summary that opens with its verdict. If it is longer than a screen, the verdict also ends it.
pub(crate) fn verdict_first(verdict: &str, body: &str) -> String {
    const SCREEN_LINES: usize = 24;

    let text = format!("{verdict}\n\n{}", body.trim_matches('\n')).trim_end().to_owned();
    if text.lines().count() > SCREEN_LINES { format!("{text}\n\n{verdict}\n") } else { text + "\n" }
}

/// The first few of `count` names, and the number of the others.
pub(crate) fn first_listed(names: impl Iterator<Item = String>, count: usize) -> String {
    let first = Vec::from_iter(names.take(8));
    match count.saturating_sub(first.len()) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Bytes as two lowercase hexadecimal digits each.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_stays_on_one_line() {
        let filler = "word ".repeat(14);
        assert!(
            wrap(&format!("{filler}add `may-fail = [\"is down\"]`"), 0).ends_with("add\n`may-fail = [\"is down\"]`")
        );
    }

    #[test]
    fn a_name_that_is_nearly_right_is_suggested() {
        for (word, expected) in [
            ("fifoo", "; did you mean fifo?"),
            ("sequencer", "; did you mean total-sequencer?"),
            ("zookeeper", ""),
            ("x", ""),
        ] {
            assert_eq!(suggested(word, ["total-sequencer", "fifo"].into_iter()), expected, "{word}");
        }
    }

    #[test]
    fn names_that_count_up_are_a_range() {
        let names: Vec<String> = [1, 2, 4, 5, 6, 7, 9].iter().map(|n| format!("n{n}")).collect();
        assert_eq!(listed(names.iter().map(String::as_str)), "n1, n2, n4-n7, n9");
    }

    #[test]
    fn a_comma_within_an_item_stays() {
        let list = |items: &[&str]| and_listed(items.iter().copied());
        assert_eq!(list(&["partition n1 | n2, n3"]), "partition n1 | n2, n3");
        assert_eq!(list(&["kill", "partition n1 | n2, n3"]), "kill and partition n1 | n2, n3");
        assert_eq!(list(&["n1", "n3", "n4"]), "n1, n3 and n4");
        assert_eq!(list(&[]), "");
    }

    #[test]
    fn what_a_terminal_would_obey_is_escaped() {
        assert_eq!(harmless("a\u{1b}[2Jb\u{202e}"), "a\\u{1b}[2Jb\\u{202e}");
    }

    #[test]
    fn of_a_long_text_beginning_and_end_are_left() {
        assert_eq!(abridged("short", 9), "short");
        assert_eq!(abridged(&format!("begin{}end", "\u{e9}".repeat(1_000)), 9), "begin\u{e9} ... \u{e9}end");
    }

    #[test]
    fn a_wide_character_takes_two_columns() {
        assert_eq!(columns("n\u{6f22}e\u{301}"), 4);
        assert_eq!((columns("\u{2705}"), columns("\u{e01}\u{e34}")), (2, 1));
        assert_eq!(columns(&clipped(&"\u{6f22}".repeat(9), 8)), 7);
    }

    #[test]
    fn folded_lines_fit_whatever_the_words() {
        let text = format!("short {} and \u{6f22}\u{6f22}\u{6f22}\u{6f22}", "x".repeat(50));
        for width in 4..30 {
            assert!(folded(&text, width).iter().all(|line| columns(line) <= width));
        }
    }

    #[test]
    fn wrapped_text_fits_80_columns() {
        let text = "word ".repeat(100);
        for indent in [0, 19, 27] {
            let wrapped = wrap(&text, indent);
            let mut lines = wrapped.lines();
            assert!(lines.next().is_some_and(|first| first.len() + indent <= 80));
            assert!(lines.all(|line| line.len() <= 80), "{wrapped}");
        }
    }

    #[test]
    fn times_are_milliseconds() {
        assert_eq!(time_ms(812_034_567), "812.034 ms");
    }
}
