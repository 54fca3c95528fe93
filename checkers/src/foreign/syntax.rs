//! Recognises the syntax of a history by its first bytes, and reads its ops.

use std::io::Read;

use memchr::memmem;

use super::ImportError;
use super::forms::Forms;
use super::log::{Log, LogFacts};
use super::op::JepsenOp;
use crate::edn::{Dialect, Parser};

/// The number of bytes that show the syntax.
pub(super) const HEAD_BYTES: u64 = 64 << 10;

/// How a history is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Maps or lists, one after the other or in a list.
    Forms(Dialect),
    /// A table or a log.
    Lines,
}

/// A reader of a file's ops, in either syntax.
pub(super) enum Ops<R> {
    Forms(Forms<R>),
    Lines(Log<R>),
}

impl Syntax {
    /// The syntax of a file that begins with `head`; `None` if the reader of temblor's own format should accept or
    /// refuse it.
    pub(super) fn of(head: &[u8]) -> Option<Syntax> {
        let first_line = head.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
        let has = |text: &[u8], word: &str| memmem::find(text, word.as_bytes()).is_some();
        // Even a damaged header must not be read as something else.
        let is_header = ["\"promises\"", "\"faulty_max\""].iter().any(|key| has(first_line, key));
        let is_one_op = memmem::find_iter(first_line, b"\"process\"").count() <= 1;
        if first_line.is_empty() || first_line.contains(&0) || is_header && is_one_op && !is_open_list(first_line) {
            return None;
        }
        Some(dialect(head).map_or(Syntax::Lines, Syntax::Forms))
    }
}

/// Whether this line begins a list of objects.
fn is_open_list(line: &[u8]) -> bool {
    line.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{"))
}

/// The dialect, if the text begins with a map or a list that may be an op.
fn dialect(head: &[u8]) -> Option<Dialect> {
    let mut parser = Parser::new(head, Dialect::Edn);

    // Skip the opening brackets, and remember the innermost.
    let mut bracket = None;
    while let Some(byte @ (b'[' | b'(' | b'{')) = parser.peek_form(0).ok()? {
        bracket = Some(byte);
        parser.position += 1;
    }
    if bracket.is_some_and(|bracket| bracket != b'{') && parser.peek().is_some_and(|byte| byte.is_ascii_digit()) {
        // A log may begin with `[2026-01-05 ...`.
        parser.form(0).ok().filter(|process| process.is_u64())?;
    }

    // What follows the brackets shows the dialect. After a first key, JSON has a colon, while in EDN that colon begins
    // a keyword.
    match (parser.peek(), bracket) {
        (Some(b'#'), _) => (parser.skip_tag().is_ok() && parser.peek() == Some(b'{')).then_some(Dialect::Edn),
        (None | Some(b':' | b']' | b')'), Some(_)) => Some(Dialect::Edn),
        (Some(b'"'), Some(_)) | (_, Some(b'{')) => {
            let has_colon = parser.form(0).is_ok() && parser.peek() == Some(b':');
            let is_keyword =
                parser.rest().get(1).is_some_and(u8::is_ascii_alphabetic) && head[parser.position - 1] == b' ';
            Some(if has_colon && is_keyword { Dialect::Edn } else { Dialect::Json })
        }
        _ => None,
    }
}

impl<R: Read> Ops<R> {
    pub(super) fn new(input: R, syntax: Syntax) -> Self {
        match syntax {
            Syntax::Forms(dialect) => Ops::Forms(Forms::new(input, dialect)),
            Syntax::Lines => Ops::Lines(Log::new(input)),
        }
    }

    /// The next op; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Box<JepsenOp>>, ImportError> {
        match self {
            Ops::Forms(forms) => Ok(forms.next(JepsenOp::parse)?.map(|(line, mut op)| {
                op.line = line;
                op
            })),
            Ops::Lines(log) => Ok(log.next()?.map(Box::new)),
        }
    }

    /// Whether the ops are items of one list.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self, Ops::Forms(forms) if forms.is_list)
    }

    /// What a table or a log showed besides its ops.
    pub(super) fn into_facts(self) -> LogFacts {
        match self {
            Ops::Forms(_) => LogFacts::default(),
            Ops::Lines(log) => log.facts,
        }
    }
}
