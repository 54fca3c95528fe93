//! Wraps the conversions as readers, for callers that have a stream and no settings.

use std::fmt;
use std::io::{self, Read};

use super::forms::Forms;
use super::{ImportError, Settings, import, log, native};
use crate::edn::Dialect;

/// The format of a foreign history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Maps in JSON or EDN.
    Maps,
    /// Lines of a log.
    Log,
}

impl Source {
    /// Whether a file that begins like this is a log.
    pub fn is_log(head: &[u8]) -> bool {
        !head.starts_with(b"{") && log::has_logged_op(&String::from_utf8_lossy(head))
    }
}

/// Reads a foreign history as one in temblor's format, in memory; [`import`] needs less memory. A history that is
/// already in temblor's format passes through unchanged.
pub struct Foreign<R> {
    /// `None` once it has been converted.
    input: Option<R>,
    output: io::Cursor<Vec<u8>>,
}

impl<R: Read> Foreign<R> {
    /// A reader for a history. Its content shows its format.
    pub fn new(input: R, _source: Source) -> Self {
        Self { input: Some(input), output: io::Cursor::default() }
    }
}

impl<R: Read> Read for Foreign<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(mut input) = self.input.take() {
            let mut text = Vec::new();
            input.read_to_end(&mut text)?;
            let mut converted = Vec::new();
            let imported = import(|| Ok(&text[..]), &Settings::default(), &mut converted).map_err(invalid)?;
            self.output = io::Cursor::new(if imported.is_some() { converted } else { text });
        }
        self.output.read(buffer)
    }
}

/// A file of EDN, read as JSON lines: one for each form, or for each item if the file is a list of ops.
pub struct AsJson<R> {
    forms: Forms<R>,
    output: io::Cursor<Vec<u8>>,
}

impl<R: Read> AsJson<R> {
    /// A reader for this EDN.
    pub fn new(input: R) -> Self {
        Self { forms: Forms::new(input, Dialect::Edn), output: io::Cursor::default() }
    }
}

impl<R: Read> Read for AsJson<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.output.position() == self.output.get_ref().len() as u64
            && let Some((_, mut form)) = self.forms.next(|parser| parser.form(0)).map_err(invalid)?
        {
            native::sets_to_lists(&mut form);
            self.output = io::Cursor::new(format!("{form}\n").into_bytes());
        }
        self.output.read(buffer)
    }
}

impl<R> fmt::Debug for AsJson<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AsJson").finish_non_exhaustive()
    }
}

fn invalid(error: ImportError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
