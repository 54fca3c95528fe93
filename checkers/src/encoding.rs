//! Turns the bytes of a user's file into text.
//!
//! A byte order mark selects UTF-8 or UTF-16, and a file without one is UTF-8. Nothing is guessed. `encoding_rs_io`
//! does the decoding, and this module refuses the two kinds of input that it would pass on garbled.

mod utf16;

use std::io::{self, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

use utf16::Detector;

/// U+FFFD in UTF-8.
const REPLACEMENT: [u8; 3] = [0xEF, 0xBF, 0xBD];

/// Why the bytes of a file can't be read as text. It arrives inside an [`io::Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// As UTF-8, such a text has NULs between its letters, so all of its events would be missed.
    #[error("the text is in UTF-16 without a byte order mark, or in UTF-32; save it as UTF-8")]
    Unmarked,
    /// The decoder replaces an incomplete character with U+FFFD, which could make different values equal.
    #[error("the text is in UTF-16, and has a broken character (U+FFFD); repair it, or save it as UTF-8")]
    BrokenUtf16,
}

/// Passes decoded text on, up to the first [`EncodingError`].
struct Checked<R> {
    text: R,
    is_utf16: bool,
    /// The latest bytes of a text that was in UTF-16.
    window: [u8; REPLACEMENT.len()],
    detector: Detector,
    error: Option<EncodingError>,
}

/// The text of `input` in UTF-8, without its byte order mark. Invalid UTF-8 passes unchanged: a log may have any bytes.
///
/// # Errors
/// The input can't be read. Reading the text may also fail with an [`EncodingError`].
pub fn decode<R: Read>(mut input: R) -> io::Result<impl Read> {
    // The library doesn't say which mark it has found.
    let mut mark = Vec::new();
    input.by_ref().take(2).read_to_end(&mut mark)?;
    let is_utf16 = matches!(mark[..], [0xFF, 0xFE] | [0xFE, 0xFF]);

    let bytes = io::Cursor::new(mark).chain(input);
    let text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(bytes);
    Ok(Checked { text, is_utf16, window: [0; _], detector: Detector::default(), error: None })
}

/// The text of a file in which every character counts, such as a description or a plan.
///
/// # Errors
/// The text is not valid in its encoding. The message has the line and the column.
pub fn decode_strict(bytes: &[u8]) -> io::Result<String> {
    let mut text = Vec::with_capacity(bytes.len());
    if let Err(error) = decode(bytes)?.read_to_end(&mut text) {
        return Err(located(&text, &error.to_string()));
    }
    String::from_utf8(text).map_err(|error| {
        let (valid, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        located(valid, &format!("byte 0x{:02x} is not valid UTF-8; save the file as UTF-8", rest[0]))
    })
}

/// The text of a program's output, with U+FFFD in place of invalid UTF-8.
///
/// # Errors
/// The input can't be read, or has an [`EncodingError`].
pub fn decode_lossy(input: impl Read) -> io::Result<String> {
    let mut text = Vec::new();
    decode(input)?.read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Whether some whole lines of a log are in UTF-16, with or without a mark. A log that is read while it grows can't be
/// decoded: each start of its program may append to it in another encoding.
pub fn has_utf16(lines: &[u8]) -> bool {
    let mut detector = Detector::default();
    detector.find(lines).is_some() || detector.finish()
}

/// An error at the character that follows `before`.
fn located(before: &[u8], what: &str) -> io::Error {
    let line = memchr::memchr_iter(b'\n', before).count() + 1;
    let line_start = memchr::memrchr(b'\n', before).map_or(0, |at| at + 1);
    let column = before[line_start..].utf8_chunks().flat_map(|chunk| chunk.valid().chars()).count() + 1;
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line}, column {column}: {what}"))
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(error) = self.error {
            return Err(error.into());
        }
        let count = self.text.read(buffer)?;
        let Some((at, error)) = self.first_error(&buffer[..count]) else {
            let is_end = count == 0 && !buffer.is_empty();
            return if is_end && self.detector.finish() { Err(EncodingError::Unmarked.into()) } else { Ok(count) };
        };

        // The text before the error comes first, so that the caller knows its place.
        self.error = Some(error);
        if at > 0 { Ok(at) } else { Err(error.into()) }
    }
}

impl<R> Checked<R> {
    /// The first error in the next bytes of the text, with its position.
    fn first_error(&mut self, bytes: &[u8]) -> Option<(usize, EncodingError)> {
        if let Some(at) = self.detector.find(bytes) {
            return Some((at, EncodingError::Unmarked));
        }
        if !self.is_utf16 {
            return None;
        }
        let at = bytes.iter().position(|byte| {
            self.window = [self.window[1], self.window[2], *byte];
            self.window == REPLACEMENT
        })?;
        Some((at, EncodingError::BrokenUtf16))
    }
}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTE_ORDERS: [fn(u16) -> [u8; 2]; 2] = [u16::to_le_bytes, u16::to_be_bytes];

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    /// Decodes bytes that arrive in two pieces, cut at each place in turn. All must give the same result.
    fn decoded(bytes: &[u8]) -> Result<Vec<u8>, EncodingError> {
        let cut_at = |at: usize| {
            let mut text = Vec::new();
            let result = decode(bytes[..at].chain(&bytes[at..])).unwrap().read_to_end(&mut text);
            result.map(|_| text).map_err(|error| error.downcast().unwrap())
        };
        for at in 1..bytes.len() {
            assert_eq!(cut_at(at), cut_at(0), "cut at {at}");
        }
        cut_at(0)
    }

    #[test]
    fn a_mark_selects_the_encoding_and_is_removed() {
        for text in ["", "a", "café 😀\r\nb\n"] {
            let marked = format!("\u{feff}{text}");
            assert_eq!(decoded(marked.as_bytes()), Ok(text.into()));
            for order in BYTE_ORDERS {
                assert_eq!(decoded(&utf16(&marked, order)), Ok(text.into()));
            }
        }
    }

    #[test]
    fn other_bytes_pass_unchanged() {
        let logs: [&[u8]; 11] = [
            b"caf\xe9 \xef\xbf\xbd\n",
            b"\0\0\0\0\0\0\0\0got 1\n",
            b"got 1\n\0\0\0\0\0\0\0\0got 2\ngo\0\0\0\0\n\0\0\0",
            b"got 1\n\0\n\0\n\0got 2\n\0",
            b"payload h\0e\0l\0l\0o\0\ngot 1\n",
            b"payload: h\0e\0l\0l\0o\0 \0w\0o\0r\0l\0d\0\ngot 1\n",
            "→ payload: h\0e\0l\0l\0o\0\ngot 1\n".as_bytes(),
            "信息 h\0e\0l\0l\0o\0\ngot 1\n".as_bytes(),
            b"started\ncmdline: ./srv\0--id\x002\0\n",
            b"got 1\na\0b\0c\0\ngot 2\n",
            b"\xff",
        ];
        for log in logs {
            assert_eq!(decoded(log), Ok(log.into()));
            assert!(!has_utf16(log));
        }
    }

    #[test]
    fn utf16_without_a_mark_and_utf32_are_refused() {
        for order in BYTE_ORDERS {
            let texts = [
                "b 1\n",
                "\r\ngot 1",
                "é\ngot 1\n",
                "\tgot 1\r\n",
                "\x1b[32mgot\x1b[0m 1\n起動\n",
                "起動\n信息 got 1\n準備\n",
                "😀 got 1\n",
            ];
            for text in texts {
                let appended = |text: &str| [&b"the first line\n"[..], &utf16(text, order)].concat();
                for bytes in [utf16(text, order), appended(text), appended(&format!("\u{feff}{text}"))] {
                    assert_eq!(decoded(&bytes), Err(EncodingError::Unmarked), "{text}");
                    assert!(has_utf16(&bytes), "{text}");
                }
            }
        }
        for order in [u32::to_le_bytes, u32::to_be_bytes] {
            let bytes = Vec::from_iter("\u{feff}got 1\n".chars().map(u32::from).flat_map(order));
            assert_eq!(decoded(&bytes), Err(EncodingError::Unmarked));
        }
    }

    #[test]
    fn an_incomplete_character_in_utf16_is_refused() {
        for order in BYTE_ORDERS {
            let whole = utf16("\u{feff}id 😀", order);
            for length in whole.len() - 3..whole.len() {
                assert_eq!(decoded(&whole[..length]), Err(EncodingError::BrokenUtf16), "{length}");
            }
        }
    }

    #[test]
    fn a_strict_error_has_its_line_and_column() {
        let error = |bytes: &[u8]| decode_strict(bytes).unwrap_err().to_string();
        assert_eq!(
            error(b"\xef\xbb\xbfa\n\xc3\xa9 caf\xe9\n"),
            "line 2, column 6: byte 0xe9 is not valid UTF-8; save the file as UTF-8"
        );
        assert!(error(b"\xff\xfea\0\n\0b\0\0\xd8c\0").starts_with("line 2, column 2: the text is in UTF-16, and"));
    }
}
