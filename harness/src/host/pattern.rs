//! Texts in which `*` stands for anything: the template of a log line, and the pattern of a path.

/// The longest template, in bytes.
const TEMPLATE_MAX: usize = 160;
const DATES: [&str; 19] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon", "Tue", "Wed", "Thu",
    "Fri", "Sat", "Sun",
];

/// The beginning of a text without its numbers, ids and times. Each run of them, with the signs between them, becomes a `*`.
pub(crate) fn template(text: &str) -> String {
    let (mut template, mut rest) = (String::new(), text.trim());
    // Where the last `*` ends, while no word has followed it.
    let mut open = None;
    while let Some(first) = rest.chars().next().filter(|_| template.len() < TEMPLATE_MAX) {
        let length = rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len()).max(first.len_utf8());
        let (word, after) = rest.split_at(length);
        rest = after;
        if first == '*' || first.is_control() || is_variable(word) {
            match open {
                Some(end) => template.truncate(end),
                None => template.push('*'),
            }
            open = Some(template.len());
        } else {
            template.extend(word.chars().take(TEMPLATE_MAX));
            open = open.filter(|_| !first.is_alphanumeric());
        }
    }
    template
}

/// Whether a word differs from run to run: it has a digit, is a date, or looks like an id in hexadecimal or in random letters.
fn is_variable(word: &str) -> bool {
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    let turns =
        word.as_bytes().windows(2).filter(|two| two[0].is_ascii_lowercase() && two[1].is_ascii_uppercase()).count();
    let is_random = word.len() >= 6 && turns > 0 && 5 * capitals >= 2 * word.len();
    let is_hexadecimal = word.len() >= 7 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    word.contains(|c: char| c.is_ascii_digit()) || DATES.contains(&word) || is_random || is_hexadecimal
}

/// Whether a part of the line fits the pattern. Unlike a wildcard for files, it takes linear time, and `?` is literal.
pub(crate) fn contains(line: &str, pattern: &str) -> bool {
    pattern.split('*').try_fold(line, |rest, part| Some(&rest[rest.find(part)? + part.len()..])).is_some()
}

#[cfg(test)]
mod tests {
    use super::{contains, template};

    #[test]
    fn a_template_has_no_numbers_ids_or_times_and_matches_its_line() {
        for (line, expected) in [
            ("12:M 26 Dec 2026 15:16:24.123 * Ready to accept connections", "*:M * Ready to accept connections"),
            (
                r#"{"ts":"2026-12-26T15:16:24.1Z","msg":"8e9e05c52164694d became leader at term 2"}"#,
                r#"{"ts":"*","msg":"* became leader at term *"}"#,
            ),
            (
                "[7] 10.0.0.2:6222 - rid:9 - Route for 'S-RxFqTk' [1 2 3] in JetStream",
                "[* - rid:* - Route for 'S-*] in JetStream",
            ),
            ("member/wal/0000000000000000-00000000000000af.wal", "member/wal/*.wal"),
            ("größe 5 ✓", "größe * ✓"),
        ] {
            assert_eq!(template(line), expected);
            assert!(contains(line, expected), "{line}");
        }
        assert!(template(&"word ".repeat(1_000)).len() < 170);
        assert!(!contains("b then a", "a*b"));
    }
}
