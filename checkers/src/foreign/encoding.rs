//! Decodes text that an editor or a shell has saved with a byte order mark, or in UTF-16.

use std::io::{self, Read};

/// The number of bytes to decode at a time.
const CHUNK_BYTES: u64 = 1 << 16;

/// A text in UTF-8 without a byte order mark, whatever it was saved as.
pub struct Utf8<R> {
    input: R,
    /// `None` until the first read.
    encoding: Option<Encoding>,
    /// Bytes of the input that belong to an incomplete character.
    undecoded: Vec<u8>,
    /// The decoded text that the caller has not read yet.
    decoded: io::Cursor<Vec<u8>>,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// UTF-16, with the function that turns two bytes into a code unit in the file's byte order.
    Utf16(fn([u8; 2]) -> u16),
}

impl<R: Read> Utf8<R> {
    /// The text of `input`. Its first bytes show the encoding.
    pub fn new(input: R) -> Self {
        Self { input, encoding: None, undecoded: Vec::new(), decoded: io::Cursor::default() }
    }

    /// Detects the encoding from the first bytes, and skips any byte order mark.
    fn detect_encoding(&mut self) -> io::Result<Encoding> {
        self.input.by_ref().take(4).read_to_end(&mut self.undecoded)?;
        let (encoding, mark_length) = match self.undecoded[..] {
            [0xFF, 0xFE, 0, 0] | [0, 0, 0xFE, 0xFF] => return Err(invalid("the file is in UTF-32; save it as UTF-8")),
            [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
            [0xFF, 0xFE, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
            [0xFE, 0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
            // Without a mark, two ASCII characters show UTF-16 by their zero bytes.
            [1..0x80, 0, 1..0x80, 0] => (Encoding::Utf16(u16::from_le_bytes), 0),
            [0, 1..0x80, 0, 1..0x80] => (Encoding::Utf16(u16::from_be_bytes), 0),
            _ => (Encoding::Utf8, 0),
        };
        self.undecoded.drain(..mark_length);
        if let Encoding::Utf8 = encoding {
            self.decoded = io::Cursor::new(std::mem::take(&mut self.undecoded));
        }
        Ok(*self.encoding.insert(encoding))
    }

    /// Decodes the next chunk of UTF-16 into `decoded`.
    fn decode(&mut self, unit: fn([u8; 2]) -> u16) -> io::Result<()> {
        let is_last = self.input.by_ref().take(CHUNK_BYTES).read_to_end(&mut self.undecoded)? < CHUNK_BYTES as usize;
        let mut units: Vec<u16> = self.undecoded.as_chunks().0.iter().map(|pair| unit(*pair)).collect();
        // The second half of a surrogate pair is in the next chunk.
        units.pop_if(|last| !is_last && (0xD800..0xDC00).contains(last));
        self.undecoded.drain(..2 * units.len());

        let has_odd_byte = is_last && !self.undecoded.is_empty();
        let text = if has_odd_byte { None } else { String::from_utf16(&units).ok() };
        let text = text.ok_or_else(|| invalid("the file looks like UTF-16, but contains an incomplete character"))?;
        self.decoded = io::Cursor::new(text.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf8<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => self.detect_encoding()?,
        };
        match (self.decoded.read(buffer)?, encoding) {
            (0, Encoding::Utf8) => self.input.read(buffer),
            (0, Encoding::Utf16(unit)) if !buffer.is_empty() => {
                self.decode(unit)?;
                self.decoded.read(buffer)
            }
            (count, _) => Ok(count),
        }
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
