//! Invalid and damaged histories give an error with the line and what was expected, or a verdict. They never cause a panic, a
//! hang or unbounded memory. The textual cases are in `bad_input.txt`; UPDATE_EXPECT=1 rewrites the answers.

use std::path::Path;

use expect_test::{Expect, expect};

use temblor_checkers::check::check as judge;
use temblor_checkers::options::Options;
use temblor_checkers::reader::{LINE_MAX, Reader};

use crate::judge::cases::compare;

pub(crate) const HEADER: &str = r#"{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{"format":1,"system":"fifo","nodes":["n1","n2","n3"],"crashes":"stop","faulty_max":2,"ok":"taken","promises":{"no-creation":"always"}}}"#;

/// Judges these bytes, and compares what a user would read.
pub(crate) fn check(bytes: impl AsRef<[u8]>, expected: Expect) {
    expected.assert_eq(&response_to(bytes.as_ref()));
}

fn response_to(bytes: &[u8]) -> String {
    match judge(|| Ok(bytes), &Options::default()) {
        Ok(verdict) => {
            let end = if verdict.counts.cut_short { "cut short" } else { "drained" };
            format!("{} ops, {end}: {:?}", verdict.counts.ops, verdict.outcome)
        }
        Err(error) => error.to_string(),
    }
}

/// Judges the header and these lines.
fn check_after_header(lines: &str, expected: Expect) {
    check(format!("{HEADER}\n{lines}"), expected);
}

pub(crate) fn deliver(index: u64, message: &str) -> String {
    format!(r#"{{"index":{index},"time":{index},"process":"n1","type":"info","f":"deliver","value":{message}}}"#) + "\n"
}

#[test]
fn what_makes_no_sense_is_refused_with_its_line() {
    compare(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/bad_input.txt"), |case| {
        let lines = case.lines().filter(|line| !line.starts_with('#'));
        let lines = lines.map(|line| if line == "HEADER" { HEADER } else { line });
        response_to(lines.map(|line| format!("{line}\n")).collect::<String>().as_bytes())
    });
}

#[test]
fn an_empty_file_has_nothing_to_judge() {
    check("", expect![[r#"0 ops, cut short: Nothing("no request was acknowledged and nothing was delivered")"#]]);
}

#[test]
fn a_torn_last_line_is_no_op_and_the_history_is_cut_short() {
    check_after_header(
        &deliver(1, "17")[..40],
        expect![[r#"1 ops, cut short: Nothing("no request was acknowledged and nothing was delivered")"#]],
    );
    check(
        &HEADER[..HEADER.len() - 9],
        expect![[r#"0 ops, cut short: Nothing("no request was acknowledged and nothing was delivered")"#]],
    );
}

#[test]
fn a_whole_last_line_needs_no_lf() {
    check_after_header(deliver(1, "17").trim_end(), expect!["2 ops, cut short: Violation"]);
}

#[test]
fn what_no_killed_writer_leaves_behind_is_not_called_torn() {
    check("hello", expect!["line 1 (byte 0): not an op: every line must be a JSON object ending with LF; found hello"]);
    check(
        format!("{HEADER}\n\0\0\0\0"),
        expect![[
            r#"line 2 (byte 208): not an op: every line must be a JSON object ending with LF; found \u{0}\u{0}\u{0}\u{0}"#
        ]],
    );
}

#[test]
fn garbage_is_no_op() {
    check(
        "PK\x03\x04\x14\0\0\n",
        expect![[
            r#"line 1 (byte 0): not an op: every line must be a JSON object; found PK\u{3}\u{4}\u{14}\u{0}\u{0}"#
        ]],
    );
}

#[test]
fn blank_lines_are_skipped_but_counted_and_limited() {
    check_after_header(
        "\n \r\nhello\n",
        expect!["line 4 (byte 212): not an op: every line must be a JSON object; found hello"],
    );
    check_after_header(
        &"\n".repeat(LINE_MAX + 1),
        expect!["line 1048579 (byte 1048785): more than 1048576 bytes of blank lines"],
    );
}

#[test]
fn the_nodes_of_the_first_line_are_all_there_are() {
    let many: Vec<String> = (1..=100).map(|n| format!("\"node-{n}\"")).collect();
    let header = HEADER.replace(r#""n1","n2","n3""#, &many.join(","));
    check(
        format!("{header}\n{}", deliver(1, "17")),
        expect![
            "line 2 (byte 1185): unknown node n1; the first line lists node-1, node-2, node-3, node-4, node-5, node-6, node-7, node-8, node-9, nod... and 90 more"
        ],
    );
}

#[test]
fn names_that_no_node_can_have_are_refused() {
    check(
        format!("{}\n", HEADER.replace("n2", &"n".repeat(256))),
        expect![
            "line 1 (byte 0): a node's name is longer than 255 bytes: nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn..."
        ],
    );
}

#[test]
fn more_nodes_than_have_a_number_are_refused() {
    let lines: String = (0..=65_536).map(|n| deliver(n, "17").replace("\"n1\"", &format!("\"{n:x}\""))).collect();
    check(lines, expect!["line 65537 (byte 5543972): a history can have at most 65,536 nodes"]);
}

#[test]
fn deep_nesting_is_refused() {
    let deep = |depth| deliver(1, &("[".repeat(depth) + &"]".repeat(depth))).replace("deliver", "rejoice");
    check_after_header(
        &deep(100),
        expect![[r#"2 ops, cut short: Nothing("no request was acknowledged and nothing was delivered")"#]],
    );
    check_after_header(
        &deep(100_000),
        expect![[
            r#"line 2 (byte 208): not an op: recursion limit exceeded (column 198): {"index":1,"time":1,"process":"n1","type":"info","f":"rejoice","value":[[[[..."#
        ]],
    );
}

#[test]
fn text_is_utf8_without_a_byte_order_mark() {
    let mut latin = format!("{HEADER}\n{}", deliver(1, "17")).into_bytes();
    let at = latin.len() - 40;
    latin[at] = 0xe9;
    check(
        latin,
        expect![[
            r#"line 2 (byte 208): not UTF-8: byte 0xe9 in column 36: {"index":1,"time":1,"process":"n1",\xe9type":"info","f":"deliver","value":1..."#
        ]],
    );
    check(
        format!("\u{feff}{HEADER}\n"),
        expect!["line 1 (byte 0): found a byte order mark; save the history as UTF-8 without one"],
    );
}

#[test]
fn line_ends_of_windows_are_accepted() {
    check(format!("{HEADER}\n{}", deliver(1, "17")).replace('\n', "\r\n"), expect!["2 ops, cut short: Violation"]);
}

#[test]
fn nuls_are_shown_and_do_nothing() {
    check_after_header(
        &deliver(1, "17").replace("\"n1\"", "\"n1\0\""),
        expect![[
            r#"line 2 (byte 208): not an op: control character (\u0000-\u001F) found while parsing a string (column 34): {"index":1,"time":1,"process":"n1\u{0}","type":"info","f":"deliver","value"..."#
        ]],
    );
    check_after_header(
        &deliver(1, "17").replace("\"n1\"", "\"n1\\u0000\""),
        expect![[r#"line 2 (byte 208): unknown node n1\u{0}; the first line lists n1, n2, n3"#]],
    );
}

#[test]
fn what_is_quoted_is_escaped_and_short() {
    check_after_header(
        "\x1b[2J\x1b[1;31mhello\u{202e}\n",
        expect![[
            r#"line 2 (byte 208): not an op: every line must be a JSON object; found \u{1b}[2J\u{1b}[1;31mhello\u{202e}"#
        ]],
    );
    check_after_header(
        &deliver(1, "17").replace("17", &format!("[\"{}\"]", "x".repeat(100_000))),
        expect![[
            r#"line 2 (byte 208): a delivery needs a message, a whole number up to 2^53 - 1 or a string; found ["xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx..."#
        ]],
    );
    check_after_header(
        &deliver(1, "17").replace("info", &"x".repeat(100_000)),
        expect![[
            r#"line 2 (byte 208): not an op: invalid value: string "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx...xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", expected a type: "invoke", "ok", "fail" or "info" (column 100044): {"index":1,"time":1,"process":"n1","type":"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx..."#
        ]],
    );
    check_after_header(
        &deliver(1, "17").replace("n1", &"x".repeat(100_000)),
        expect![
            "line 2 (byte 208): unknown node xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx...; the first line lists n1, n2, n3"
        ],
    );
}

#[test]
fn a_line_of_the_greatest_length_is_read_and_a_longer_one_is_not() {
    let line = deliver(1, "17");
    let padded = |length: usize| line.replace("}\n", &(" ".repeat(length - (line.len() - 1)) + "}\n"));
    check_after_header(&padded(LINE_MAX), expect!["2 ops, cut short: Violation"]);
    check_after_header(
        &padded(LINE_MAX + 1),
        expect![[
            r#"line 2 (byte 208): the line is longer than 1048576 bytes: {"index":1,"time":1,"process":"n1","type":"info","f":"deliver","value":17  ..."#
        ]],
    );
}

#[test]
fn an_error_says_in_which_line_and_where_that_begins() {
    let error = format!("{HEADER}\n{}hello\n", deliver(1, "17"));
    let mut reader = Reader::new(error.as_bytes());
    let error = loop {
        match reader.next() {
            Ok(op) => assert!(op.is_some(), "the error comes first"),
            Err(error) => break error,
        }
    };
    assert_eq!((error.line, error.offset), (3, (HEADER.len() + 1 + deliver(1, "17").len()) as u64));
}
