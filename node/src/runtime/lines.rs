//! Splits chunks into lines.

use std::io::Read;

use anyhow::{Context, Result};

/// The longest line.
const LINE_MAX: usize = 16 << 20;

/// The incomplete line, and the new data.
#[derive(Default)]
pub(super) struct Lines {
    buffer: Vec<u8>,
    /// The length of the part without an LF, so that a long line is not searched again with every chunk.
    searched: usize,
}

/// A line that is too long. The next one begins after its LF.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a line of more than {LINE_MAX} bytes")]
pub(super) struct TooLong;

/// The first non-empty line of a stream, and the data after it; `None` at the end of the stream. The last line needs no LF.
pub(super) fn first(stream: &mut impl Read) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
    let (mut read, mut chunk) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        let blank = read.iter().take_while(|byte| u8::is_ascii_whitespace(byte)).count();
        read.drain(..blank);
        if let Some(end) = memchr::memchr(b'\n', &read) {
            let rest = read.split_off(end + 1);
            return Ok(Some((read, rest)));
        }
        if read.len() > LINE_MAX {
            return Err(TooLong).context("failed to read the first line");
        }
        match stream.read(&mut chunk).context("failed to read stdin")? {
            0 => return Ok((!read.is_empty()).then_some((read, Vec::new()))),
            count => read.extend_from_slice(&chunk[..count]),
        }
    }
}

impl Lines {
    /// The buffer for the next chunk.
    pub(super) fn space(&mut self) -> &mut Vec<u8> {
        self.buffer.reserve(64 << 10);
        &mut self.buffer
    }

    /// Takes the complete lines from the front; `None` if there are none.
    pub(super) fn whole(&mut self) -> Result<Option<Vec<u8>>, TooLong> {
        let Some(end) = memchr::memrchr(b'\n', &self.buffer[self.searched..]).map(|at| self.searched + at + 1) else {
            self.searched = self.buffer.len();
            return if self.searched > LINE_MAX { Err(TooLong) } else { Ok(None) };
        };
        let rest = self.buffer[end..].to_vec();
        let mut lines = std::mem::replace(&mut self.buffer, rest);
        lines.truncate(end);
        self.searched = self.buffer.len();
        Ok(Some(lines))
    }

    /// Discards everything up to the first LF. Returns whether there was one.
    pub(crate) fn skip_line(&mut self) -> bool {
        let end = memchr::memchr(b'\n', &self.buffer).map(|at| at + 1);
        self.buffer.drain(..end.unwrap_or(self.buffer.len()));
        self.searched = 0;
        end.is_some()
    }

    /// All remaining data.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        self.searched = 0;
        std::mem::take(&mut self.buffer)
    }
}

/// Calls `each` with every line without its LF, except for empty ones.
pub(super) fn each(lines: &[u8], mut each: impl FnMut(&[u8])) {
    let mut rest = lines;
    while !rest.is_empty() {
        let end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
        let line = rest[..end].trim_ascii();
        if !line.is_empty() {
            each(line);
        }
        rest = &rest[(end + 1).min(rest.len())..];
    }
}

#[cfg(test)]
mod tests {
    use super::{LINE_MAX, Lines, TooLong, each};

    #[test]
    fn lines_are_whole_however_the_stream_is_cut() {
        let text: String = (0..40).map(|n| format!("line {n} {}\n", "x".repeat(n % 5))).collect();
        for size in 1..30 {
            let (mut lines, mut seen) = (Lines::default(), Vec::new());
            for chunk in text.as_bytes().chunks(size) {
                lines.space().extend_from_slice(chunk);
                while let Some(whole) = lines.whole().unwrap() {
                    each(&whole, |line| seen.push(String::from_utf8(line.to_vec()).unwrap()));
                }
            }
            assert_eq!(seen, text.lines().map(str::trim_end).collect::<Vec<_>>());
            assert_eq!(lines.rest(), b"");
        }
    }

    #[test]
    fn after_a_line_that_is_too_long_the_next_one_is_found() {
        let mut lines = Lines::default();
        lines.space().extend_from_slice(&vec![b'x'; LINE_MAX + 1]);
        assert_eq!(lines.whole(), Err(TooLong));
        assert!(!lines.skip_line());
        lines.space().extend_from_slice(b"xx\nnext\n");
        assert!(lines.skip_line());
        assert_eq!(lines.whole(), Ok(Some(b"next\n".to_vec())));
    }
}
