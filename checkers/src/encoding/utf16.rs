//! Recognises UTF-16 in text that is read as UTF-8, so that it can be refused: none of its lines would match a pattern.
//!
//! In UTF-16, ASCII characters alternate with NULs, and so does the line break. A log in UTF-8 may have NULs too: in
//! runs after a power failure, between arguments, or in a payload. So one sign alone is not enough.

/// This many alternating bytes, three characters, make a line suspect.
const SUSPECT_BYTES: usize = 6;
/// A line that begins with this many alternating bytes is in UTF-16, however it ends.
const CERTAIN_BYTES: usize = 16;
/// The length of a byte order mark in UTF-16.
const MARK_BYTES: usize = 2;
/// The mark of UTF-32 in big-endian order. The other order begins like that of UTF-16, and decodes to alternating bytes.
const UTF32_MARK: [u8; 4] = [0, 0, 0xFE, 0xFF];

/// Searches a stream of bytes for lines in UTF-16.
#[derive(Default)]
pub(super) struct Detector {
    /// The current line. It includes its line break, until the next byte comes.
    line: Line,
}

#[derive(Default)]
struct Line {
    length: usize,
    first_bytes: [u8; 4],
    last_byte: u8,
    /// How many of the latest bytes alternate between NUL and ASCII.
    alternating: usize,
    /// Whether [`SUSPECT_BYTES`] have done so anywhere in the line.
    has_wide_text: bool,
}

impl Detector {
    /// Takes the next bytes. If they show UTF-16, returns how many of them come before the line that does.
    pub(super) fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        // Without a NUL, only the last line matters, for the next call.
        let is_plain = self.line.alternating < 2 && !self.line.has_wide_text && memchr::memchr(0, bytes).is_none();
        let first = if is_plain { memchr::memrchr(b'\n', bytes).unwrap_or(0) } else { 0 };

        let mut line_start = first;
        for (at, &byte) in bytes.iter().enumerate().skip(first) {
            if self.line.last_byte == b'\n' {
                // In little-endian order, a NUL follows the line break.
                if byte == 0 && self.line.is_suspect() {
                    return Some(line_start);
                }
                self.line = Line::default();
                line_start = at;
            }
            self.line.push(byte);
            if self.line.is_utf16() {
                return Some(line_start);
            }
        }
        None
    }

    /// Whether the text ends in UTF-16, without a line break.
    pub(super) fn finish(&self) -> bool {
        self.line.last_byte != b'\n' && self.line.is_suspect()
    }
}

impl Line {
    fn push(&mut self, byte: u8) {
        let alternates =
            if byte == 0 { is_ascii_text(self.last_byte) } else { is_ascii_text(byte) && self.last_byte == 0 };
        self.alternating = if alternates { self.alternating + 1 } else { 1 };
        self.has_wide_text |= self.alternating >= SUSPECT_BYTES;
        if let Some(first) = self.first_bytes.get_mut(self.length) {
            *first = byte;
        }
        self.length += 1;
        self.last_byte = byte;
    }

    /// Whether the line has text in UTF-16, and does not begin like a line in UTF-8 that only quotes it.
    fn is_suspect(&self) -> bool {
        self.has_wide_text && !self.begins_in_utf8()
    }

    fn begins_in_utf8(&self) -> bool {
        // An error without a length is a character that goes on after these bytes.
        let is_invalid = str::from_utf8(&self.first_bytes).is_err_and(|error| error.error_len().is_some());
        !is_invalid && !self.first_bytes.contains(&0)
    }

    fn is_utf16(&self) -> bool {
        let begins_in_utf16 = self.alternating >= CERTAIN_BYTES && self.length - self.alternating <= MARK_BYTES;
        // In big-endian order, a NUL precedes the line break, and every character has two bytes.
        let ends_in_utf16 = self.last_byte == b'\n' && self.alternating > 1 && self.length.is_multiple_of(2);
        begins_in_utf16 || ends_in_utf16 && self.is_suspect() || self.first_bytes == UTF32_MARK
    }
}

/// Whether a byte is a printable ASCII character, white space, or the beginning of a colour code.
fn is_ascii_text(byte: u8) -> bool {
    matches!(byte, b' '..=b'~' | b'\t' | b'\n' | b'\r' | 0x1B)
}
