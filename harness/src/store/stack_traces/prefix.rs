//! The text that a launcher or a logger puts in front of every line of a trace, such as `12:00:01 web.1 | `.

/// What follows the prefix in a line. Numbers in the prefix may differ, because it often has a time.
pub(super) fn strip<'a>(prefix: &str, line: &'a str) -> Option<&'a str> {
    let is_digit = |c: char| c.is_ascii_digit();
    let mut rest = line;
    let mut expected = prefix;

    while let Some(next) = expected.chars().next() {
        if is_digit(next) {
            rest = rest.strip_prefix(is_digit)?.trim_start_matches(is_digit);
            expected = expected.trim_start_matches(is_digit);
        } else {
            rest = rest.strip_prefix(next)?;
            expected = &expected[next.len_utf8()..];
        }
    }
    Some(rest)
}

/// Whether two lines have the same prefix.
pub(super) fn is_same(one: &str, other: &str) -> bool {
    strip(one.trim_end(), other.trim_end()) == Some("")
}
