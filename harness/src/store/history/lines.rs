//! Reads the lines of a history in temblor's format as editors may have saved it: with blank lines, or without the last
//! LF.

use std::io::{self, BufRead, BufReader, Read};

use temblor_checkers::reader::LINE_MAX;

/// The lines that are not blank. A last line that is a whole object gets its LF.
pub(super) struct Lines<R> {
    input: BufReader<R>,
    line: Vec<u8>,
    /// How many bytes of `line` have been read.
    consumed: usize,
    /// The number of the current line in the file, from 1.
    number: u64,
}

impl<R: Read> Lines<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input: BufReader::with_capacity(1 << 18, input), line: Vec::new(), consumed: 0, number: 0 }
    }

    /// Goes to the next line, and returns its number; `None` at the end.
    pub(crate) fn advance(&mut self) -> io::Result<Option<u64>> {
        let mut blank_bytes = 0;
        loop {
            self.line.clear();
            self.consumed = 0;
            self.number += 1;
            if self.input.by_ref().take(2 * LINE_MAX as u64).read_until(b'\n', &mut self.line)? == 0 {
                return Ok(None);
            }
            blank_bytes += self.line.len();
            if !self.line.trim_ascii_start().is_empty() {
                break;
            }
            if blank_bytes > LINE_MAX {
                return Err(io::Error::other(format!("more than {LINE_MAX} bytes of blank lines")));
            }
        }
        if !self.line.ends_with(b"\n") && serde_json::from_slice::<serde::de::IgnoredAny>(&self.line).is_ok() {
            self.line.push(b'\n');
        }
        Ok(Some(self.number))
    }
}

impl<R: Read> Read for Lines<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut count = 0;
        while count < buffer.len() && (self.consumed < self.line.len() || self.advance()?.is_some()) {
            let length = (&self.line[self.consumed..]).read(&mut buffer[count..])?;
            self.consumed += length;
            count += length;
        }
        Ok(count)
    }
}
