//! Excerpts of a file for error messages: short, and safe to print on a terminal.

/// How many characters to show. With "..." and a full stop they fit into 80 columns.
const MAX_CHARS: usize = 75;
/// How many characters of a serde_json message to show on each side of a cut.
const CHARS_PER_SIDE: usize = 100;

/// The beginning of these bytes. Control characters and invalid UTF-8 are escaped, and no escape is cut.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    // A character has at most four bytes, so we never show more than this.
    let mut text = String::new();
    let mut shown = 0;
    for piece in
        without_half_character(&bytes[..bytes.len().min(4 * MAX_CHARS + 4)]).utf8_chunks().flat_map(escaped_chars)
    {
        shown += piece.chars().count();
        if shown > MAX_CHARS {
            return text + "...";
        }
        text.push_str(&piece);
    }
    text
}

/// The characters of a chunk, each as it is shown.
fn escaped_chars(chunk: std::str::Utf8Chunk<'_>) -> impl Iterator<Item = String> {
    let valid = chunk.valid().chars().map(|c| escaped(c).collect());
    valid.chain(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")))
}

/// The beginning and the end of a message, which quotes the input and then says what was expected.
pub(crate) fn abridged(message: &str) -> String {
    let text: Vec<char> = message.chars().flat_map(escaped).collect();
    if text.len() <= 2 * CHARS_PER_SIDE {
        return text.into_iter().collect();
    }
    let begin = &text[..CHARS_PER_SIDE];
    let end = &text[text.len() - CHARS_PER_SIDE..];
    begin.iter().chain(&['.', '.', '.']).chain(end).collect()
}

/// Drops an incomplete last character, which would look like an error in the file.
fn without_half_character(bytes: &[u8]) -> &[u8] {
    match std::str::from_utf8(bytes) {
        Err(error) if error.error_len().is_none() => &bytes[..error.valid_up_to()],
        _ => bytes,
    }
}

/// A character, or its escape if it is a control character or changes the text direction.
fn escaped(c: char) -> impl Iterator<Item = char> {
    let is_direction_mark =
        matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}');
    let hidden = c.is_control() || is_direction_mark;
    let (plain, escape) = if hidden { (None, Some(c.escape_default())) } else { (Some(c), None) };
    plain.into_iter().chain(escape.into_iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_escaped() {
        assert_eq!(excerpt(b"\x1b[2J\0\xff\xc3\xa9"), "\\u{1b}[2J\\u{0}\\xff\u{e9}");
        assert_eq!(excerpt("a\u{202e}b".as_bytes()), "a\\u{202e}b");
    }

    #[test]
    fn a_cut_goes_round_a_character() {
        let text = "x".repeat(MAX_CHARS - 1) + "\u{e9}\u{e9}";
        assert_eq!(excerpt(text.as_bytes()), "x".repeat(MAX_CHARS - 1) + "\u{e9}...");
    }

    #[test]
    fn no_excerpt_is_wider_than_a_terminal() {
        for bytes in [vec![b'x'; 80], vec![0x1b; 80], vec![0xff; 80], "\u{e9}".repeat(400).into_bytes()] {
            assert!(excerpt(&bytes).chars().count() < 80);
        }
    }

    #[test]
    fn a_long_message_keeps_what_it_expected() {
        let message = format!("invalid type: string \"{}\", expected a whole number", "x".repeat(1000));
        let short = abridged(&message);
        assert!(short.ends_with("expected a whole number") && short.len() < 250, "{short}");
    }
}
