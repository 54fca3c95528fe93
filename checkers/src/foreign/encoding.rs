//! Text as editors and shells save it: with a byte order mark, or in UTF-16.

use std::io::{self, Read};

/// The number of bytes to decode at a time.
const PIECE: u64 = 1 << 16;

/// A text in UTF-8 without a byte order mark, whatever it was saved as.
pub struct Utf8<R> {
    input: R,
    encoding: Option<Encoding>,
    /// Bytes of the input that belong to an incomplete character.
    raw: Vec<u8>,
    ready: io::Cursor<Vec<u8>>,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

impl<R: Read> Utf8<R> {
    /// The text of `input`. Its first bytes show the encoding.
    pub fn new(input: R) -> Self {
        Self { input, encoding: None, raw: Vec::new(), ready: io::Cursor::default() }
    }

    fn begin(&mut self) -> io::Result<Encoding> {
        self.input.by_ref().take(4).read_to_end(&mut self.raw)?;
        let (encoding, mark) = match self.raw[..] {
            [0xFF, 0xFE, 0, 0] | [0, 0, 0xFE, 0xFF] => return Err(invalid("the file is in UTF-32; save it as UTF-8")),
            [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
            [0xFF, 0xFE, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
            [0xFE, 0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
            [1..0x80, 0, 1..0x80, 0] => (Encoding::Utf16(u16::from_le_bytes), 0),
            [0, 1..0x80, 0, 1..0x80] => (Encoding::Utf16(u16::from_be_bytes), 0),
            _ => (Encoding::Utf8, 0),
        };
        self.raw.drain(..mark);
        if let Encoding::Utf8 = encoding {
            self.ready = io::Cursor::new(std::mem::take(&mut self.raw));
        }
        Ok(*self.encoding.insert(encoding))
    }

    fn decode(&mut self, unit: fn([u8; 2]) -> u16) -> io::Result<()> {
        let is_last = self.input.by_ref().take(PIECE).read_to_end(&mut self.raw)? < PIECE as usize;
        let mut units: Vec<u16> = self.raw.as_chunks().0.iter().map(|pair| unit(*pair)).collect();
        // The second half of a surrogate pair is in the next piece.
        units.pop_if(|last| !is_last && (0xD800..0xDC00).contains(last));
        self.raw.drain(..2 * units.len());
        let text = String::from_utf16(&units).ok().filter(|_| !is_last || self.raw.is_empty());
        let text = text.ok_or_else(|| invalid("the file looks like UTF-16, but contains an incomplete character"))?;
        self.ready = io::Cursor::new(text.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf8<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => self.begin()?,
        };
        match (self.ready.read(buffer)?, encoding) {
            (0, Encoding::Utf8) => self.input.read(buffer),
            (0, Encoding::Utf16(unit)) if !buffer.is_empty() => {
                self.decode(unit)?;
                self.ready.read(buffer)
            }
            (count, _) => Ok(count),
        }
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
