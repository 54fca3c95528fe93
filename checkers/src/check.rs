//! Checks a history file and returns the verdict. Reads the whole file at most twice.
//!
//! The first reading finds the violations. The second one finds the ops that prove them, so only a violation needs it.
//!
//! **Why does the judge read a file twice when something is wrong?** Otherwise it would have to remember every line,
//! just to name the few ops that prove a violation. Most histories have no violation, and are read once.

use std::io::{self, Read};

use crate::judge::{Judge, JudgeError, Tail};
use crate::ledger::transactions::micro_ops::TXN;
use crate::op::{Event, Names};
use crate::options::Options;
use crate::own::{Answer, OwnChecker};
use crate::reader::{ErrorKind, HistoryError, Reader, TransactionLine};
use crate::verdict::Verdict;

/// Why there is no verdict.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The file is not a history.
    #[error(transparent)]
    History(HistoryError),
    /// The history names a property that no checker knows.
    #[error(transparent)]
    Judge(JudgeError),
    /// The file could not be opened a second time.
    #[error("can't read it a second time: {0}")]
    Reopen(io::Error),
}

/// Judges a history. `open` returns its bytes from the beginning. It is called again if messages turn out to have
/// groups, and if there is a violation. This starts no program, so the property of a custom checker is unknown.
pub fn check<R: Read>(open: impl FnMut() -> io::Result<R>, options: &Options) -> Result<Verdict, CheckError> {
    check_with(open, options, |_, _| None)
}

/// Judges a history that may name a custom checker. Once the history has proved readable, `ask` gets that program and
/// the number of ops, and may start it. Without an answer, its property is unknown.
pub fn check_with<R: Read>(
    mut open: impl FnMut() -> io::Result<R>,
    options: &Options,
    ask: impl FnOnce(&OwnChecker, u64) -> Option<Answer>,
) -> Result<Verdict, CheckError> {
    check_boxed(&mut || Ok(Box::new(open()?)), options, Box::new(ask), Groups::Unseen)
}

/// Whether an op is known to name a group of messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Groups {
    Unseen,
    Seen,
}

/// Runs a custom checker on a history with this many ops.
type Ask<'a> = Box<dyn FnOnce(&OwnChecker, u64) -> Option<Answer> + 'a>;

/// The body of [`check_with`]. It is not generic, so the reader and this loop are compiled once, and with this
/// package's optimisations.
fn check_boxed<'a>(
    open: &mut dyn FnMut() -> io::Result<Box<dyn Read + 'a>>,
    options: &Options,
    ask: Ask<'_>,
    groups: Groups,
) -> Result<Verdict, CheckError> {
    let mut reader = Reader::new(open().map_err(CheckError::Reopen)?);
    let first = reader.next().map_err(CheckError::History)?;
    // Validate the options alone first, so that an unknown property in them is not blamed on the file. Only the file
    // can name the property of its custom checker, so leave that out.
    let custom = reader.header().and_then(|header| header.checker.as_ref());
    let mut builtin_options = options.clone();
    builtin_options
        .require
        .iter_mut()
        .for_each(|names| names.retain(|name| custom.is_none_or(|custom| custom.property != *name)));
    Judge::new(None, &builtin_options).map_err(CheckError::Judge)?;

    let has_custom_checker = custom.is_some();
    let as_header_error =
        |error: JudgeError| HistoryError { line: 1, offset: 0, what: ErrorKind::Line(error.to_string()) };
    let judge = Judge::new(reader.header().cloned(), options);
    let mut judge = judge.map_err(|error| CheckError::History(as_header_error(error)))?;
    if groups == Groups::Seen {
        judge.expect_groups();
    }

    // The first reading passes every op to the judge.
    if let Some(mut op) = first {
        let mut line = TransactionLine::default();
        let mut has_transactions = false;
        loop {
            if let Some(group) = reader.take_group() {
                // The judge only keeps the ops about messages if it expects groups, so start over and tell it.
                if !judge.expects_groups() {
                    drop((judge, reader));
                    return check_boxed(open, options, ask, Groups::Seen);
                }
                judge.set_group(&op, &group);
            }
            judge.store_error(&op, || reader.last_error());
            judge.op(&op, reader.names());

            // Transactions have a fast path of their own. Other histories don't pay for trying it.
            has_transactions |= !has_custom_checker && matches!(&op.event, Event::Other(other) if other.f == TXN);
            while has_transactions && reader.transaction(&mut line).map_err(CheckError::History)? {
                judge.store_error(&line.op, || reader.last_error());
                judge.transaction_line(&line, reader.names());
            }
            if !reader.read(&mut op).map_err(CheckError::History)? {
                break;
            }
        }
    }

    if let Some(answer) = judge.custom_checker_to_ask().and_then(|checker| ask(checker, reader.lines())) {
        judge.answered(answer);
    }
    let tail = if reader.torn() { Tail::Torn } else { Tail::Whole };
    let names: Names = reader.names().clone();
    let mut findings = judge.finish(&names, tail);

    // The second reading finds the ops that the witnesses cite.
    if findings.wants_more() {
        let mut second_reader = Reader::new(open().map_err(CheckError::Reopen)?);
        while findings.wants_more()
            && let Some(op) = second_reader.next().map_err(CheckError::History)?
        {
            findings.locate(&op, &names);
        }
    }
    Ok(Verdict { has_fixed_nodes: !reader.has_changing_nodes(), ..findings.into_verdict(&names) })
}
