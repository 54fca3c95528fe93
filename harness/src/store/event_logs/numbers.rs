//! Parses numbers as programs print them: decimal or hexadecimal, with or without separators. A number is read whole,
//! or not at all.

/// A number in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Number {
    /// Where the number ends, in bytes.
    pub end: usize,
    /// `None` if it is no whole number of 64 bits: `3.1`, `1e+06`, or `1f` without `0x`.
    pub value: Option<u64>,
}

/// Whether a number that began here would be the tail of another.
pub(super) fn is_tail(line: &str, at: usize) -> bool {
    let before = &line.as_bytes()[at.saturating_sub(18)..at];
    let hex_digits = before.iter().rev().take_while(|byte| byte.is_ascii_hexdigit()).count();
    match before {
        [.., b'0'..=b'9'] | [.., b'0'..=b'9', b'.' | b',' | b'_' | b'\''] | [.., b' ' | b'=', b'-'] => true,
        _ => before[..before.len() - hex_digits].ends_with(b"0x"),
    }
}

/// The number that begins here. `next` is the text that the pattern expects after it, which may begin with a separator.
pub(super) fn read(line: &str, at: usize, is_hex: bool, next: &str) -> Option<Number> {
    let bytes = line.as_bytes();
    let end_of =
        |from: usize, is_digit: fn(&u8) -> bool| from + bytes[from..].iter().take_while(|byte| is_digit(byte)).count();
    let has_prefix = matches!(bytes[at..], [b'0', b'x' | b'X', ..]);

    // A hexadecimal number.
    if has_prefix || is_hex || line[..at].ends_with("0x") {
        let first = if has_prefix { at + 2 } else { at };
        let mut end = end_of(first, u8::is_ascii_hexdigit);
        let is_word = !has_prefix && bytes.get(end).is_some_and(u8::is_ascii_alphabetic);
        // The pattern may spell out the low digits, as in `0x<term:hex>00000000`.
        let low_digits = next.split(|c: char| !c.is_ascii_hexdigit()).next().unwrap_or_default();
        if line[first..end].ends_with(low_digits) {
            end -= low_digits.len();
        }
        return (end > at && !is_word).then(|| Number { end, value: u64::from_str_radix(&line[first..end], 16).ok() });
    }

    // A decimal number: its leading digits, then each part that continues it, such as `,000`, `.5` or `e+06`.
    let mut end = end_of(at, u8::is_ascii_digit);
    if end == at {
        return None;
    }
    let leading_digits = end - at;
    let mut value: Option<u64> = line[at..end].parse().ok();
    while next.is_empty() || !line[end..].starts_with(next) {
        let (group_end, is_thousands) = match bytes[end..] {
            // Between two commas, the number is a field of CSV.
            [b',', ..] if line[..at].ends_with(',') => break,
            [separator @ (b'.' | b',' | b'_' | b'\''), b'0'..=b'9', ..] => {
                let group_end = end_of(end + 1, u8::is_ascii_digit);
                let is_thousands = separator != b'.' && leading_digits <= 3 && group_end - end == 4;
                // A list, such as `(2,15)`.
                if separator == b',' && !is_thousands {
                    break;
                }
                (group_end, is_thousands)
            }
            [b'e' | b'E', b'+', b'0'..=b'9', ..] => (end_of(end + 2, u8::is_ascii_digit), false),
            // Hexadecimal digits without `0x`, as in `1f`.
            [letter, ..]
                if letter.is_ascii_hexdigit()
                    && end_of(end, u8::is_ascii_hexdigit) == end_of(end, u8::is_ascii_alphanumeric) =>
            {
                (end_of(end, u8::is_ascii_hexdigit), false)
            }
            _ => break,
        };
        value = match value {
            Some(value) if is_thousands => {
                value.checked_mul(1_000).and_then(|value| value.checked_add(line[end + 1..group_end].parse().ok()?))
            }
            // Some languages print every whole number with `.0`.
            Some(value) if &line[end..group_end] == ".0" => Some(value),
            _ => None,
        };
        end = group_end;
    }
    Some(Number { end, value })
}

/// A word such as `a` or `f3`, which probably is hexadecimal. It has no value, so that its line is not dropped in
/// silence.
pub(super) fn unmarked_hex(line: &str, at: usize) -> Option<Number> {
    let word = &line[at..read(line, at, true, "")?.end];
    let is_number = word.len() <= 2 && word != "be" || word.len() <= 16 && word.contains(|c: char| c.is_ascii_digit());
    is_number.then_some(Number { end: at + word.len(), value: None })
}
