//! Reads the top-level forms of an EDN or JSON file, one at a time, each with its line number. If the file is one list
//! of ops, it reads the items of that list.

use std::io::Read;

use super::ImportError;
use crate::edn::{Dialect, Parser};

/// The longest op, in bytes. The final read of a set may have a million elements.
pub(crate) const FORM_MAX: usize = 16 << 20;
/// The least number of bytes to read at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// A reader of top-level forms.
pub(super) struct Forms<R> {
    input: R,
    dialect: Dialect,
    buffer: Vec<u8>,
    /// How many bytes of the buffer have been parsed.
    consumed: usize,
    is_input_exhausted: bool,
    /// The line at `consumed`, from 1.
    line: u64,
    /// The bracket that ends the list of ops, inside such a list.
    closing_bracket: Option<u8>,
    /// Whether the ops so far were inside a list.
    pub is_list: bool,
}

/// What comes next in a file.
enum Token<T> {
    Form(T),
    ListStart(u8),
    ListEnd,
    End,
}

impl<R: Read> Forms<R> {
    pub(super) fn new(input: R, dialect: Dialect) -> Self {
        Self {
            input,
            dialect,
            buffer: Vec::new(),
            consumed: 0,
            is_input_exhausted: false,
            line: 1,
            closing_bracket: None,
            is_list: false,
        }
    }

    /// The next form as `parse` reads it, and its first line; `None` at the end.
    pub(super) fn next<T>(
        &mut self,
        parse: impl Fn(&mut Parser<'_>) -> Result<T, String>,
    ) -> Result<Option<(u64, T)>, ImportError> {
        loop {
            let text = &self.buffer[self.consumed..];
            let mut parser = Parser::new(text, self.dialect);
            let first_byte = parser.peek_form(0);
            let begin = parser.position;
            let token =
                first_byte.and_then(|next_byte| next_token(&mut parser, next_byte, self.closing_bracket, &parse));
            let end = parser.position;
            let line = self.line + count_newlines(&text[..begin]);

            // Whatever touches the end of the buffer may go on after it.
            if end + 1 >= text.len() && !self.is_input_exhausted {
                self.fill(line)?;
                continue;
            }

            self.line = line + count_newlines(&text[begin..end]);
            self.consumed += end;
            match token.map_err(|why| self.malformed(line, &why))? {
                Token::Form(form) => return Ok(Some((line, form))),
                Token::ListStart(closing_bracket) => {
                    self.closing_bracket = Some(closing_bracket);
                    self.is_list = true;
                }
                Token::ListEnd => self.closing_bracket = None,
                Token::End => return Ok(None),
            }
        }
    }

    /// Doubles the text that was not parsed yet, so that a long form is parsed only a few times.
    fn fill(&mut self, line: u64) -> Result<(), ImportError> {
        self.buffer.drain(..self.consumed);
        self.consumed = 0;
        if self.buffer.len() > FORM_MAX {
            return Err(ImportError::at(line, format!("no op ends within {FORM_MAX} bytes")));
        }
        let wanted = self.buffer.len().min(FORM_MAX - self.buffer.len()).max(CHUNK_BYTES);
        self.is_input_exhausted = self.input.by_ref().take(wanted as u64).read_to_end(&mut self.buffer)? < wanted;
        Ok(())
    }

    fn malformed(&self, line: u64, why: &str) -> ImportError {
        let language = if self.dialect == Dialect::Edn { "EDN" } else { "JSON" };
        let found = if self.line > line + 1 { format!(" (found in line {})", self.line) } else { String::new() };
        ImportError::at(line, format!("not an op in {language}: {why}{found}"))
    }
}

fn count_newlines(text: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', text).count() as u64
}

/// Parses what begins with the byte `next`: a form, or a bracket of the list of ops.
fn next_token<T>(
    parser: &mut Parser<'_>,
    next: Option<u8>,
    closing_bracket: Option<u8>,
    parse: impl Fn(&mut Parser<'_>) -> Result<T, String>,
) -> Result<Token<T>, String> {
    match (next, closing_bracket) {
        (None, None) => return Ok(Token::End),
        (None, Some(_)) => return Err("the list of ops is not closed".to_owned()),
        _ if next == closing_bracket => {
            parser.position += 1;
            return Ok(Token::ListEnd);
        }
        (Some(bracket @ (b'[' | b'(')), None) => {
            let before = parser.position;
            parser.position += 1;
            // A bracket opens the list of ops only if a collection or the end follows. Otherwise it begins an op, such
            // as `[3 :invoke :write 4]`.
            if matches!(parser.peek(), None | Some(b'{' | b'[' | b'(' | b'#' | b']' | b')')) {
                return Ok(Token::ListStart(if bracket == b'[' { b']' } else { b')' }));
            }
            parser.position = before;
        }
        _ => {}
    }
    parse(parser).map(Token::Form)
}
