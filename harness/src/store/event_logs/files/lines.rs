//! The lines of a log file or a pipe, whatever its compression, its encoding and its line endings.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use temblor_checkers::encoding::decode;

use crate::host::files::open_regular;
use crate::store::decompression::unpacked_from;

/// A longer line is shortened to this, in bytes.
const KEPT_MAX: usize = 32 << 20;
/// Input with a longer line is no log.
const LINE_MAX: usize = 1 << 30;

/// Reads a log line by line, into one buffer.
pub(super) struct Lines {
    input: BufReader<Box<dyn Read>>,
    /// The current line, without its ending.
    pub bytes: Vec<u8>,
    /// The number of the current line, from 1.
    pub number: u64,
    /// Whether any line has ended with an LF.
    has_line_feeds: bool,
    /// Whether the current line ended with a CR alone.
    is_after_return: bool,
}

/// How a line ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LineEnd {
    Complete,
    /// The line had more than [`KEPT_MAX`] bytes, and lacks the rest.
    Shortened,
    /// The input ended first.
    Unfinished,
}

impl Lines {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let input: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else if is_pipe(path) || path == Path::new("/dev/null") {
            Box::new(File::open(path)?)
        } else {
            Box::new(open_regular(path)?)
        };
        let text: Box<dyn Read> = Box::new(decode(unpacked_from(input)?)?);
        let input = BufReader::with_capacity(1 << 16, text);
        Ok(Self { input, bytes: Vec::new(), number: 0, has_line_feeds: false, is_after_return: false })
    }

    /// The next line, if it has been read into the buffer already.
    pub(crate) fn peek(&self) -> &[u8] {
        let buffer = self.input.buffer();
        &buffer[..memchr::memchr2(b'\n', b'\r', buffer).unwrap_or(0)]
    }

    /// Reads the next line; `None` at the end.
    pub(crate) fn advance(&mut self) -> io::Result<Option<LineEnd>> {
        self.bytes.clear();
        // In a file with LFs, a CR alone redraws a progress bar. Editors don't count that as a new line.
        if !(self.is_after_return && self.has_line_feeds) {
            self.number += 1;
        }

        let mut length = 0;
        let ending = loop {
            let buffer = self.input.fill_buf()?;
            if buffer.is_empty() {
                return Ok((length > 0).then_some(LineEnd::Unfinished));
            }
            let end = memchr::memchr2(b'\n', b'\r', buffer).unwrap_or(buffer.len());
            let ending = buffer.get(end).copied();
            self.bytes.extend_from_slice(&buffer[..end.min(KEPT_MAX - self.bytes.len())]);
            self.input.consume(end + usize::from(ending.is_some()));
            length += end;
            if length > LINE_MAX {
                return Err(io::Error::other(format!("line {} is longer than {LINE_MAX} bytes", self.number)));
            }
            if let Some(ending) = ending {
                break ending;
            }
        };

        // CR LF is one line ending.
        self.is_after_return = ending == b'\r';
        if self.is_after_return && self.input.fill_buf()?.starts_with(b"\n") {
            self.input.consume(1);
            self.is_after_return = false;
        }
        self.has_line_feeds |= !self.is_after_return;
        Ok(Some(if length > KEPT_MAX { LineEnd::Shortened } else { LineEnd::Complete }))
    }
}

/// Whether a path can be read only once.
pub(super) fn is_pipe(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo())
}
