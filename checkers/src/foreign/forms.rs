//! The top-level forms of a file in EDN or JSON, one at a time, each with its line. If the file is a list of ops, its items.

use std::io::Read;

use super::ImportError;
use crate::edn::{Dialect, Parser};

/// The longest op, in bytes. The final read of a set may have a million elements.
pub const FORM_MAX: usize = 16 << 20;
/// The least number of bytes to read at a time.
const PIECE: usize = 256 << 10;

/// A file of forms.
pub struct Forms<R> {
    input: R,
    dialect: Dialect,
    buffer: Vec<u8>,
    used: usize,
    is_ended: bool,
    /// The line at `used`, from 1.
    line: u64,
    /// The bracket that ends the list of ops, inside such a list.
    closing: Option<u8>,
    /// Whether the ops so far were inside a list.
    pub is_list: bool,
}

/// What comes next in a file.
enum Step<T> {
    Form(T),
    Opens(u8),
    Closes,
    End,
}

impl<R: Read> Forms<R> {
    pub fn new(input: R, dialect: Dialect) -> Self {
        Self { input, dialect, buffer: Vec::new(), used: 0, is_ended: false, line: 1, closing: None, is_list: false }
    }

    /// The next form as `parse` reads it, and its first line; `None` at the end.
    pub fn next<T>(
        &mut self,
        parse: impl Fn(&mut Parser<'_>) -> Result<T, String>,
    ) -> Result<Option<(u64, T)>, ImportError> {
        loop {
            let text = &self.buffer[self.used..];
            let mut parser = Parser::new(text, self.dialect);
            let skipped = parser.peek_form(0);
            let begin = parser.at;
            let step = skipped.and_then(|next| step(&mut parser, next, self.closing, &parse));
            let (end, lines) = (parser.at, |text: &[u8]| memchr::memchr_iter(b'\n', text).count() as u64);
            let line = self.line + lines(&text[..begin]);
            // Whatever touches the end of the buffer may go on after it.
            if end + 1 >= text.len() && !self.is_ended {
                self.fill(line)?;
                continue;
            }
            self.line = line + lines(&text[begin..end]);
            self.used += end;
            match step.map_err(|why| self.malformed(line, &why))? {
                Step::Form(form) => return Ok(Some((line, form))),
                Step::Opens(closing) => (self.closing, self.is_list) = (Some(closing), true),
                Step::Closes => self.closing = None,
                Step::End => return Ok(None),
            }
        }
    }

    /// Doubles the text that was not parsed yet, so that a long form is parsed only a few times.
    fn fill(&mut self, line: u64) -> Result<(), ImportError> {
        self.buffer.drain(..self.used);
        self.used = 0;
        if self.buffer.len() > FORM_MAX {
            return Err(ImportError::at(line, format!("no op ends within {FORM_MAX} bytes")));
        }
        let wanted = self.buffer.len().min(FORM_MAX - self.buffer.len()).max(PIECE);
        self.is_ended = self.input.by_ref().take(wanted as u64).read_to_end(&mut self.buffer)? < wanted;
        Ok(())
    }

    fn malformed(&self, line: u64, why: &str) -> ImportError {
        let language = if self.dialect == Dialect::Edn { "EDN" } else { "JSON" };
        let found = if self.line > line + 1 { format!(" (found in line {})", self.line) } else { String::new() };
        ImportError::at(line, format!("not an op in {language}: {why}{found}"))
    }
}

fn step<T>(
    parser: &mut Parser<'_>,
    next: Option<u8>,
    closing: Option<u8>,
    parse: impl Fn(&mut Parser<'_>) -> Result<T, String>,
) -> Result<Step<T>, String> {
    match (next, closing) {
        (None, None) => return Ok(Step::End),
        (None, Some(_)) => return Err("the list of ops is not closed".to_owned()),
        _ if next == closing => {
            parser.at += 1;
            return Ok(Step::Closes);
        }
        (Some(bracket @ (b'[' | b'(')), None) => {
            let before = parser.at;
            parser.at += 1;
            // Otherwise the list is an op itself: `[3 :invoke :write 4]`.
            if matches!(parser.peek(), None | Some(b'{' | b'[' | b'(' | b'#' | b']' | b')')) {
                return Ok(Step::Opens(if bracket == b'[' { b']' } else { b')' }));
            }
            parser.at = before;
        }
        _ => {}
    }
    parse(parser).map(Step::Form)
}
