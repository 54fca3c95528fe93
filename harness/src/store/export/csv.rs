//! `csv`: every line of the history and of the trace as one table (RFC 4180), in the order of time.
//!
//! A cell that comes from a node and begins as a formula does gets an apostrophe in front, so that no spreadsheet
//! computes it.

use std::io::{self, Read, Write};

use super::moments::{Moment, walk};

/// The columns.
pub(super) const COLUMNS: [&str; 13] =
    ["what", "line", "time_ns", "end_ns", "process", "type", "f", "value", "from", "to", "key", "fate", "fault"];

/// Writes a run as one table.
///
/// # Errors
/// The run can't be read, or the output not be written.
pub(crate) fn csv(history: impl Read, trace: Option<impl Read>, out: &mut impl Write) -> io::Result<()> {
    line(out, &COLUMNS.map(str::to_owned))?;
    walk(history, trace, |moment| match row(moment) {
        Some(cells) => line(out, &cells),
        None => Ok(()),
    })
}

/// The cells for an op or a frame. A frame has one row, at the time when it was sent.
pub(super) fn row(moment: Moment) -> Option<[String; 13]> {
    let text = str::to_owned;
    Some(match moment {
        Moment::Op(op) => {
            let value = if op.value.is_null() { String::new() } else { op.value.to_string() };
            let process = op.process.as_str().map_or_else(|| op.process.to_string(), text);
            let line = op.index.saturating_add(1).to_string();
            let time = op.time.to_string();
            let none = String::new;
            [text("op"), line, time, none(), process, op.kind, op.f, value, none(), none(), none(), none(), none()]
        }
        Moment::Sent(frame) => {
            let number = |number: Option<u64>| number.map_or_else(String::new, |number| number.to_string());
            let line = frame.line.to_string();
            let sent = frame.sent.to_string();
            let end = number(frame.arrived);
            let none = String::new;
            let fault = number(frame.fault);
            [
                text("frame"),
                line,
                sent,
                end,
                none(),
                none(),
                none(),
                none(),
                frame.from,
                frame.to,
                frame.key,
                frame.fate,
                fault,
            ]
        }
        Moment::Arrived(_) => return None,
    })
}

fn line(out: &mut impl Write, cells: &[String]) -> io::Result<()> {
    let cells: Vec<String> = cells.iter().map(|cell| self::cell(cell)).collect();
    write!(out, "{}\r\n", cells.join(","))
}

fn cell(text: &str) -> String {
    // Spreadsheets may trim a cell first, and some take the full-width signs too.
    let trimmed = text.trim_start_matches(|c: char| c.is_whitespace() || c.is_control());
    let formula = text.starts_with(['\t', '\r']) || trimmed.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    let text = if formula { format!("'{text}") } else { text.to_owned() };
    if text.contains([',', ';', '\t', '"', '\n', '\r']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_quoted_and_never_formulas() {
        assert_eq!(cell("plain"), "plain");
        assert_eq!(cell("a,\"b\"\n"), "\"a,\"\"b\"\"\n\"");
        for text in ["=1+2", "+1", "-1+2", "@SUM(A1)", " =1", "\n=1", "\t1", "\r1", "＝1"] {
            assert_eq!(cell(text).trim_matches('"'), format!("'{text}"));
        }
        assert_eq!(cell("a;=1"), "\"a;=1\"");
    }
}
