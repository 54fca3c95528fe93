//! Finds the ends of test cases in what a suite prints. Unlike a JUnit report, these lines show when each case ran.

use std::collections::VecDeque;
use std::sync::LazyLock;

use regex_lite::Regex;
use serde::{Deserialize, Serialize};
use temblor_checkers::colours::without_colours;

use super::test_output::TEXT_MAX;

/// The longest part of a line that is looked at, in bytes.
const LINE_MAX: usize = 2_000;
/// How many lines before a failure are kept.
const LINES_KEPT: usize = 40;

/// The line of each runner, with the groups `name` and `end`.
const FORMATS: [&str; 7] = [
    // TAP.
    r"^(?P<end>ok|not ok) \d+ (?:- )?(?P<name>[^#]*[^#\s])\s*(?P<directive>#.*)?$",
    r"^(?P<end>ok|not ok) (?P<name>\d+)\s*(?P<directive>#.*)?$",
    // go test -v.
    r"^\s*--- (?P<end>PASS|FAIL|SKIP): (?P<name>\S+) \(",
    // The Tcl suite of Redis and its forks.
    r"^\[(?P<end>ok|err|skip|ignore)\]: (?P<name>.+?)(?: \(\d+ ms\)| in \S+\.tcl)?\s*$",
    // pytest -v, with and without xdist.
    r"^(?P<name>\S+::.+?) (?P<end>PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS)\b",
    r"^\[gw\d+\] \[ *\d+%\] (?P<end>PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS) (?P<name>.+?)\s*$",
    // unittest -v and cargo test.
    r"^(?:test )?(?P<name>\S.*?) \.\.\. (?P<end>ok|FAIL|FAILED|ERROR|skipped|ignored|expected failure)\b",
];
/// prove prints the name of a file, and its result on the same line or a later one.
const PROVE_FILE: &str = r"^(?:\[[\d:]+\] )?(\S+\.(?:pl|t|sh|py)) \.{2,} ?(.*)$";
const PROVE_END: &str =
    r"^(?:(?P<end>ok|skipped)(?:$|:| +\d+ ms)|Dubious, test returned|Failed \d+/\d+ subtests|No subtests run)";

static CASE_REGEXES: LazyLock<[Regex; 7]> = LazyLock::new(|| FORMATS.map(compile));
static PROVE_FILE_REGEX: LazyLock<Regex> = LazyLock::new(|| compile(PROVE_FILE));
static PROVE_END_REGEX: LazyLock<Regex> = LazyLock::new(|| compile(PROVE_END));

/// A case that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CaseLine {
    pub name: String,
    pub end: LineEnd,
    /// For a failed case: the last error that a server has logged meanwhile. The controller adds it.
    pub error: Option<String>,
}

/// The result that a line reports for its case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LineEnd {
    Passed,
    Skipped,
    /// The case failed. The text has the last lines since the case before it.
    Failed(String),
}

/// Finds the ends of cases in a suite's growing output.
#[derive(Debug, Default)]
pub(crate) struct CaseLines {
    /// The beginning of a line whose end has not arrived.
    unfinished: Vec<u8>,
    /// The latest lines since the previous case ended.
    recent: VecDeque<String>,
    /// The file that prove is running.
    file: Option<String>,
}

impl CaseLines {
    /// Reads the next bytes of the output. Returns the cases that ended in them.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Vec<CaseLine> {
        let mut cases = Vec::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend(piece.iter().take(LINE_MAX.saturating_sub(self.unfinished.len())));
            if piece.ends_with(b"\n") {
                let line = std::mem::take(&mut self.unfinished);
                cases.extend(self.take_line(without_colours(&String::from_utf8_lossy(&line)).trim_end()));
            }
        }
        cases
    }

    fn take_line(&mut self, line: &str) -> Option<CaseLine> {
        if self.recent.len() == LINES_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(line.to_owned());

        let (name, word) = self.end_of_file(line).or_else(|| end_of_case(line).filter(|_| self.file.is_none()))?;
        let lines = Vec::from(std::mem::take(&mut self.recent));
        let end = match &*word {
            "ok" | "PASS" | "PASSED" => LineEnd::Passed,
            "not ok" | "err" | "FAIL" | "FAILED" | "ERROR" => LineEnd::Failed(lines.join("\n")),
            _ => LineEnd::Skipped,
        };
        Some(CaseLine { name: name.chars().take(TEXT_MAX).collect(), end, error: None })
    }

    /// Like [`end_of_case`], for Perl's prove, under which each file is one case.
    fn end_of_file(&mut self, line: &str) -> Option<(String, String)> {
        let mut rest = line;
        if let Some(captures) = line.contains(" ..").then(|| PROVE_FILE_REGEX.captures(line)).flatten() {
            self.file = Some(captures[1].to_owned());
            rest = captures.get(2)?.as_str();
        }
        let captures = self.file.as_ref().and_then(|_| PROVE_END_REGEX.captures(rest))?;
        Some((self.file.take()?, captures.name("end").map_or("FAIL", |word| word.as_str()).to_owned()))
    }
}

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("it is a constant")
}

/// The name and the result of the case that ends in this line, if one does.
fn end_of_case(line: &str) -> Option<(String, String)> {
    // Most lines are of no runner, and a search for words is much faster than the expressions.
    let words = ["ok", "PASS", "FAIL", "ERROR", "SKIP", "skip", "[err]", "ignore", "expected failure"];
    if !words.iter().any(|word| line.contains(word)) {
        return None;
    }

    let captures = CASE_REGEXES.iter().find_map(|format| format.captures(line))?;
    let directive =
        captures.name("directive").map(|directive| directive.as_str().trim_start_matches(['#', ' ']).to_uppercase());
    let is_excused = directive.is_some_and(|directive| directive.starts_with("TODO") || directive.starts_with("SKIP"));
    Some((captures["name"].to_owned(), if is_excused { "skip" } else { &captures["end"] }.to_owned()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{CaseLines, LineEnd};

    #[test]
    fn the_lines_of_common_runners_are_read_in_any_pieces() {
        let output = "ok 1 - starts\nnot ok 2 - stops # TODO\nnot ok 3\nok  \tgithub.com/a/b\t0.1s\n\
            === RUN   TestA\n    --- FAIL: TestA/b (0.10s)\n--- PASS: TestC (1.00s)\n\
            [\x1b[0;32;49mok\x1b[0m]: It syncs (12 ms)\n[err]: It fails over in tests/integration/failover.tcl\n\
            a.py::test_b[x y] PASSED      [ 50%]\nFAILED a.py::test_c - boom\n[gw0] [100%] ERROR a.py::test_d \n\
            test_e (a.B.test_e) ... skipped 'no'\ntest f::g ... FAILED\n\
            t/001_a.pl ....... ok\nt/002_b.pl .. \nnot ok 1 - inner\nDubious, test returned 29\nFailed 1/1 subtests\n\
            [10:00:01] t/003_c.pl .. ok     1200 ms ( 0.01 usr)\nt/004_d.pl .. skipped: no\nthe book is ok\n";
        let mut lines = CaseLines::default();
        let cases = output.as_bytes().chunks(7).flat_map(|piece| lines.feed(piece));
        let shown = String::from_iter(cases.map(|case| match case.end {
            LineEnd::Failed(text) => format!("{}: failed, {} lines\n", case.name, text.lines().count()),
            end => format!("{}: {end:?}\n", case.name),
        }));
        expect![[r#"
            starts: Passed
            stops: Skipped
            3: failed, 1 lines
            TestA/b: failed, 3 lines
            TestC: Passed
            It syncs: Passed
            It fails over: failed, 1 lines
            a.py::test_b[x y]: Passed
            a.py::test_d: failed, 2 lines
            test_e (a.B.test_e): Skipped
            f::g: failed, 1 lines
            t/001_a.pl: Passed
            t/002_b.pl: failed, 3 lines
            t/003_c.pl: Passed
            t/004_d.pl: Skipped
        "#]]
        .assert_eq(&shown);
    }
}
