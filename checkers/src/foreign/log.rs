//! Imports ops from lines of text, skipping all other lines. It reads Jepsen's table `history.txt`, and its log, which
//! has the same lines after a prefix.
//!
//! ```text
//! 3 :info :cas [1 2] :timeout
//! 2026-01-05 10:00:00,123{GMT} INFO [jepsen worker 3] jepsen.util: 3 :invoke :write 4
//! INFO  jepsen.util - 3 :invoke :write 4
//! ```

use std::io::{BufRead, BufReader, Read};

use jiff::civil::{DateTime, datetime};
use serde_json::Value;

use super::ImportError;
use super::forms::FORM_MAX;
use super::op::{JepsenOp, kind};
use crate::colours::without_colours;
use crate::edn::{Dialect, Parser};
use crate::excerpt::excerpt;
use crate::op::Kind;

/// The loggers that write ops.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];
/// The prefix of each line in the logs that Porcupine is tested with.
const PORCUPINE: &str = "INFO  jepsen.util -";
/// How much of the text before the first op to keep, in bytes.
pub(crate) const PREAMBLE_MAX: usize = 1 << 20;
/// The most bytes from one op to the next.
const BYTES_BETWEEN_OPS_MAX: usize = 256 << 20;

/// A reader of the ops in a log or a table.
pub(super) struct Log<R> {
    input: BufReader<R>,
    /// The current line.
    text: Vec<u8>,
    /// The number of the current line, from 1.
    line: u64,
    has_ops: bool,
    pub facts: LogFacts,
}

/// What the lines so far show, besides their ops.
#[derive(Clone, Debug, Default)]
pub(super) struct LogFacts {
    /// Whether ops have the prefix of a logger.
    pub is_log: bool,
    /// Whether the file begins like the test logs of the checker Porcupine. In those, a failed compare-and-set proves
    /// that the register held another value.
    pub is_porcupine: bool,
    /// The text before the first op, with the test's command line and options.
    pub preamble: String,
    /// Whether the log says that the final reads began (`Waiting for recovery`), or that the run ended.
    pub is_finished: bool,
    /// The number of lines that are neither blank nor ops.
    pub other_lines: u64,
    /// Whether the file ends in the middle of an op.
    pub is_torn: bool,
}

/// The parts of a line with an op.
struct Row<'a> {
    prefix: &'a str,
    process: &'a str,
    kind: Kind,
    /// The function, the value, and perhaps an error.
    rest: &'a str,
}

/// Whether this text has a line of a log with an op.
pub(crate) fn has_logged_op(text: &str) -> bool {
    text.lines().filter_map(Row::find).any(|row| !row.prefix.is_empty())
}

impl<R: Read> Log<R> {
    pub(super) fn new(input: R) -> Self {
        let input = BufReader::with_capacity(1 << 18, input);
        Self { input, text: Vec::new(), line: 0, has_ops: false, facts: LogFacts::default() }
    }

    /// The next op; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<JepsenOp>, ImportError> {
        let mut bytes_since_op = 0;
        loop {
            self.text.clear();
            self.line += 1;
            // `FORM_MAX` is the size limit of an op. One more byte reveals a line that exceeds it.
            let length = self.input.by_ref().take(FORM_MAX as u64 + 1).read_until(b'\n', &mut self.text)?;
            bytes_since_op += length;
            if length == 0 {
                return Ok(None);
            }
            if length > FORM_MAX {
                return Err(ImportError::at(self.line, format!("the line is longer than {FORM_MAX} bytes")));
            }
            if bytes_since_op > BYTES_BETWEEN_OPS_MAX {
                return Err(ImportError::at(self.line, format!("no op in {BYTES_BETWEEN_OPS_MAX} bytes")));
            }

            if let Some(op) = self.parse_line().map_err(|why| ImportError::at(self.line, why))? {
                self.has_ops = true;
                return Ok(Some(JepsenOp { line: self.line, ..op }));
            }
        }
    }

    /// Parses the current line; `None` if it has no op.
    fn parse_line(&mut self) -> Result<Option<JepsenOp>, String> {
        let text = String::from_utf8_lossy(&self.text);
        let text = without_colours(&text);
        let facts = &mut self.facts;
        // Lines are split at LF, so an op after a CR would be lost.
        if text.trim_end().split('\r').skip(1).any(|line| Row::find(line).is_some()) {
            return Err("its lines end with CR alone; save the file with LF".to_owned());
        }

        // In a log, ignore ops without a prefix: the analysis at its end repeats them that way.
        let Some(row) = Row::find(&text).filter(|row| !facts.is_log || !row.prefix.is_empty()) else {
            return facts.record_other_line(&text, self.has_ops).map(|()| None);
        };
        facts.is_log |= !row.prefix.is_empty();
        facts.is_porcupine |= !self.has_ops && facts.other_lines == 0 && row.prefix == PORCUPINE;

        // A malformed last line without a newline was torn off, which is no error.
        let op = row.parse();
        facts.is_torn = op.is_err() && !text.ends_with('\n');
        if facts.is_torn { Ok(None) } else { op.map(Some) }
    }
}

impl LogFacts {
    /// Notes what a line without an op shows. In a table, a line that only begins like an op is an error.
    fn record_other_line(&mut self, text: &str, has_ops: bool) -> Result<(), String> {
        let mut words = text.split_whitespace();
        let is_row = words.next().is_some_and(|word| word.parse::<u32>().is_ok())
            && words.next().is_some_and(|word| word.starts_with(':'));
        if is_row && !self.is_log {
            self.is_torn = !text.ends_with('\n');
            let expected = format!("an op needs a type and a function; found {}", excerpt(text.trim().as_bytes()));
            return if self.is_torn { Ok(()) } else { Err(expected) };
        }

        if !text.trim().is_empty() {
            self.other_lines += 1;
        }
        if !has_ops && self.preamble.len() < PREAMBLE_MAX {
            self.preamble.push_str(text);
        }
        if has_ops && text.contains("jepsen.core") && text.contains("Running test") {
            return Err("a second test starts here; temblor checks one test per file".to_owned());
        }
        self.is_finished |= text.contains("Run complete") || text.contains("Waiting for recovery");
        Ok(())
    }
}

impl<'a> Row<'a> {
    /// Finds an op in a line, by trying each colon as the start of its type, such as `:invoke`.
    fn find(line: &'a str) -> Option<Row<'a>> {
        memchr::memchr_iter(b':', line.as_bytes()).find_map(|at| Self::with_type_at(line, at))
    }

    /// The row whose type begins at byte `at` of the line, if the text around it looks like an op.
    fn with_type_at(line: &'a str, at: usize) -> Option<Row<'a>> {
        let before = line[..at].strip_suffix([' ', '\t'])?.trim_end();
        let (word, rest) = line[at..].split_once([' ', '\t'])?;
        let kind = kind(word)?;
        let (prefix, process) = before.rsplit_once([' ', '\t']).unwrap_or(("", before));
        let prefix = prefix.trim();

        // A type alone is not enough, since a pretty-printed map in a log may have a line like `:type :ok`. Jepsen
        // separates columns with tabs, so a tab makes up for an unusual process name or an unknown logger.
        let has_tabs = line[..at].ends_with('\t');
        let is_process = process.parse::<i64>().is_ok() || process == ":nemesis";
        let is_op = if prefix.is_empty() {
            is_process || has_tabs && !process.is_empty()
        } else {
            let logger = prefix.trim_end_matches([' ', '-', ':']);
            LOGGERS.iter().any(|name| logger.ends_with(name)) || is_process && has_tabs && prefix.contains("INFO")
        };
        is_op.then_some(Row { prefix, process, kind, rest })
    }

    /// Parses the row's columns. `form(0)` parses one EDN value at nesting depth 0, and turns a keyword into a string.
    fn parse(&self) -> Result<JepsenOp, String> {
        let process = Parser::new(self.process.as_bytes(), Dialect::Edn).form(0)?;
        let mut parser = Parser::new(self.rest.as_bytes(), Dialect::Edn);
        let f = parser.form(0).map_err(|_| "an op needs a function after its type")?;

        let text = parser.rest().trim_ascii();
        let (value, error) = match parser.form(0) {
            Ok(value) => (value, parser.rest().trim_ascii()),
            // In place of a value, such an op may have any text.
            Err(_) if matches!(self.kind, Kind::Info | Kind::Fail) || process == "nemesis" => (Value::Null, text),
            Err(why) => return Err(format!("expected a value, but {why}: {}", excerpt(text))),
        };

        let error = if error.is_empty() { Value::Null } else { Value::from(excerpt(error)) };
        let time = timestamp_ns(self.prefix);
        // An op is abridged if Clojure printed `...` for the rest of a long collection.
        let is_abridged = parser.is_abridged;
        Ok(JepsenOp { time, error, is_abridged, ..JepsenOp::new(process, self.kind, f, value) })
    }
}

/// The time of `2026-01-05 10:00:00,123` in a prefix, in ns since 1900. In local time, a log may predate 1970.
fn timestamp_ns(prefix: &str) -> Option<u64> {
    const PATTERN: &[u8] = b"0000-00-00 00:00:00,000";
    let fits =
        |text: &&[u8]| text.iter().zip(PATTERN).all(|(byte, expected)| byte.is_ascii_digit() == (*expected == b'0'));
    let stamp = prefix.as_bytes().windows(PATTERN.len()).find(fits)?;
    let number = |at: usize, digits| stamp[at..][..digits].iter().fold(0, |n, digit| 10 * n + i16::from(digit - b'0'));

    let [month, day, hour, minute, second] = [5, 8, 11, 14, 17].map(|at| number(at, 2) as i8);
    let time = DateTime::new(number(0, 4), month, day, hour, minute, second, i32::from(number(20, 3)) * 1_000_000);
    time.ok()?.duration_since(datetime(1900, 1, 1, 0, 0, 0, 0)).as_nanos().try_into().ok()
}
