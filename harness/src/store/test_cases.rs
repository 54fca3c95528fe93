//! Reads the JUnit XML that one execution of the user's test suite has written, to learn which cases failed and how.
//!
//! The suite runs during faults, so a report may be cut off. The cases up to that point still count. Test runners fill
//! in the format differently, which accounts for most of the special cases here.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use temblor_checkers::encoding::decode_lossy;

use super::case_lines::{CaseLine, LineEnd};
use super::failure_kinds::FailureKind;
use super::test_output::{
    TEXT_MAX, cause, crash, first_assertion, first_line, kind_with_causes, messages, without_frames,
};
use crate::host::files::open_regular;

/// The most bytes that are read of all files together.
const BYTES_MAX: u64 = 64 << 20;
/// The deepest nesting of folders that is searched.
const DEPTH_MAX: usize = 8;
/// The most bytes of a failure's text that are searched.
const BODY_MAX: usize = 4 << 20;
/// The number of characters that are compared to see whether a failure's text has the same message as its attribute.
const COMPARED_PREFIX: usize = 40;

/// The content of all reports of one execution.
#[derive(Clone, Debug, Default)]
pub(crate) struct Junit {
    pub cases: Vec<Case>,
    /// Why a file could not be read to its end.
    pub damage: Option<String>,
    /// The bytes read so far.
    bytes: u64,
}

/// One test case of a report.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub name: String,
    suite: String,
    pub end: CaseEnd,
}

/// The result of a case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CaseEnd {
    Passed,
    Skipped,
    /// The suite itself expects the case to fail: `xfail`, `todo`.
    Expected,
    Failed(CaseFailure),
}

/// Why a case failed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct CaseFailure {
    /// The `message` attribute, shortened.
    pub message: String,
    /// The first line of the most informative message.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// The messages at full length, against which the user's `fail-on` texts are matched.
    #[serde(skip)]
    pub texts: Vec<String>,
    pub kind: FailureKind,
    /// The name of the crash, if the test's own process crashed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crash: Option<&'static str>,
}

/// The parser's state: the elements that are open in a file.
#[derive(Default)]
struct OpenElements {
    suites: Vec<String>,
    case: Option<Case>,
    /// A `failure` or an `error`, and its text.
    failure: Option<(BytesStart<'static>, String)>,
    /// The highest number of failures or errors that a suite claims in its attributes.
    claimed_failures: u64,
    is_junit: bool,
}

impl Junit {
    /// Reads a file or a folder of them, if it is there.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        path.symlink_metadata().ok()?;
        let mut junit = Self::default();
        junit.read_path(path, 0);
        junit.qualify_ambiguous_names();
        Some(junit)
    }

    /// The cases that a suite has printed.
    pub(crate) fn of_lines(lines: &[CaseLine], output: &str) -> Self {
        // pytest gives its reasons in a summary after all cases.
        let summary = output.lines().filter_map(|line| line.strip_prefix("FAILED ")?.split_once(" - "));
        let summary = BTreeMap::from_iter(summary);
        let case = |CaseLine { name, end, error }: &CaseLine| {
            let end = match end {
                LineEnd::Passed => CaseEnd::Passed,
                LineEnd::Skipped => CaseEnd::Skipped,
                LineEnd::Failed(text) => {
                    CaseEnd::Failed(printed_failure(text, summary.get(&**name).copied(), error.as_deref()))
                }
            };
            Case { name: name.clone(), suite: String::new(), end }
        };
        Self { cases: lines.iter().map(case).collect(), ..Self::default() }
    }

    /// The name and the failure of each case that failed.
    pub(crate) fn failed(&self) -> impl Iterator<Item = (&str, &CaseFailure)> {
        self.cases.iter().filter_map(|case| {
            if let CaseEnd::Failed(failure) = &case.end { Some((&*case.name, failure)) } else { None }
        })
    }

    /// The names of the cases that ended in this way.
    pub(crate) fn names(&self, end: CaseEnd) -> impl Iterator<Item = &String> {
        self.cases.iter().filter(move |case| case.end == end).map(|case| &case.name)
    }

    /// Reads a report, or all XML files below a folder. The first problem is kept in `damage`.
    fn read_path(&mut self, path: &Path, depth: usize) {
        if depth < DEPTH_MAX
            && let Ok(entries) = path.read_dir()
        {
            let mut paths = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
            paths.retain(|path| {
                path.extension().is_some_and(|ending| ending == "xml") || path.is_dir() && !path.is_symlink()
            });
            paths.sort();
            for path in &paths {
                self.read_path(path, depth + 1);
            }
            return;
        }

        let why = match open_regular(path).map_err(|error| error.to_string()).and_then(|file| self.parse(file)) {
            // A folder may have other reports too.
            Ok(is_junit) if is_junit || depth > 0 => return,
            _ if self.bytes >= BYTES_MAX => format!("the limit is {} MB", BYTES_MAX >> 20),
            Ok(_) => "it has no testsuite".to_owned(),
            Err(why) => why.chars().take(TEXT_MAX).collect(),
        };
        self.damage.get_or_insert_with(|| format!("{}: {why}", path.file_name().unwrap_or_default().to_string_lossy()));
    }

    /// Adds the cases of a file, as far as it can be parsed. Returns whether it is JUnit.
    fn parse(&mut self, xml: impl Read) -> Result<bool, String> {
        let mut bytes = Vec::new();
        xml.take(BYTES_MAX.saturating_sub(self.bytes)).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.bytes += bytes.len() as u64;

        // Runners copy their tests' output into a report, whether it is valid there or not.
        let xml = decode_lossy(&bytes[..]).map_err(|error| error.to_string())?;
        let mut reader = Reader::from_str(&xml);
        reader.config_mut().allow_dangling_amp = true;
        reader.config_mut().expand_empty_elements = true;

        let first_case = self.cases.len();
        let mut open = OpenElements::default();
        // The number of open elements; `None` before the first one.
        let mut depth = None;

        let result = loop {
            match reader.read_event() {
                Ok(Event::Start(tag)) => {
                    *depth.get_or_insert(0) += 1;
                    open.begin(&tag);
                }
                Ok(Event::End(tag)) => {
                    *depth.get_or_insert(0) -= 1;
                    self.cases.extend(open.end(tag.local_name().as_ref()));
                }
                Ok(Event::Text(text)) => open.add(&text),
                Ok(Event::GeneralRef(name)) => open.add(&unescaped(&format!("&{};", &*name))),
                Ok(Event::CData(text)) => open.add(&text),
                Ok(Event::Eof) if depth == Some(0) => break Ok(open.is_junit),
                Ok(Event::Eof) => {
                    break Err(if depth.is_some() { "it ends within an element" } else { "it has no XML" }.to_owned());
                }
                Err(error) => break Err(format!("byte {}: {error}", reader.error_position())),
                Ok(_) => {}
            }
        };

        // If the file breaks off within a case, that only counts if it has failed.
        let unfinished = open.end("failure").or(open.case);
        self.cases.extend(unfinished.filter(|case| matches!(case.end, CaseEnd::Failed(_))));
        let is_junit = result?;
        let has_failure =
            self.cases[first_case..].iter().any(|case| matches!(case.end, CaseEnd::Failed(_) | CaseEnd::Expected));
        if open.claimed_failures > 0 && !has_failure {
            return Err("it counts failures, but names none".to_owned());
        }
        Ok(is_junit)
    }

    /// Puts the suite before each name that two suites have.
    fn qualify_ambiguous_names(&mut self) {
        // By name: the first suite that has it, and whether another has it too.
        let mut suites = BTreeMap::new();
        for Case { name, suite, .. } in &self.cases {
            let (first, collides) = suites.entry(name.clone()).or_insert((suite.clone(), false));
            *collides |= first != suite;
        }

        let is_ambiguous = |name: &str| matches!(suites[name], (_, true));
        for case in self.cases.iter_mut().filter(|case| is_ambiguous(&case.name) && !case.suite.is_empty()) {
            case.name = format!("[{}] {}", case.suite, case.name);
        }
    }
}

impl OpenElements {
    /// Handles an opening tag.
    fn begin(&mut self, tag: &BytesStart<'_>) {
        match (tag.local_name().as_ref(), &mut self.case) {
            (name @ ("testsuite" | "testsuites"), _) => {
                self.is_junit = true;
                if name == "testsuite" {
                    self.suites.push(attribute(tag, "name"));
                }
                for key in ["failures", "errors"] {
                    self.claimed_failures = self.claimed_failures.max(attribute(tag, key).parse().unwrap_or(0));
                }
            }
            ("testcase", _) => {
                let parts = [attribute(tag, "classname"), attribute(tag, "name")];
                let name = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(".");
                let is_skipped = ["notrun", "disabled", "skipped"].contains(&&*attribute(tag, "status"));
                self.case = Some(Case {
                    name,
                    suite: self.suite(),
                    end: if is_skipped { CaseEnd::Skipped } else { CaseEnd::Passed },
                });
                self.is_junit = true;
            }
            ("skipped", Some(case))
                if ["pytest.xfail", "xfail", "todo"].contains(&&*attribute(tag, "type").to_lowercase()) =>
            {
                case.end = CaseEnd::Expected
            }
            ("skipped", Some(case)) if case.end == CaseEnd::Passed => case.end = CaseEnd::Skipped,
            ("failure" | "error", _) if self.is_junit => self.failure = Some((tag.clone().into_owned(), String::new())),
            _ => {}
        }
    }

    /// Appends text to the open failure, if there is one.
    fn add(&mut self, text: &str) {
        if let Some((_, body)) = self.failure.as_mut().filter(|(_, body)| body.len() < BODY_MAX) {
            body.extend(text.chars().take(BODY_MAX));
        }
    }

    /// Handles a closing tag. Returns the case that it completes.
    fn end(&mut self, name: &str) -> Option<Case> {
        match name {
            "testcase" => return self.case.take(),
            "testsuite" => drop(self.suites.pop()),
            "failure" | "error" => {
                let end = self.failure.take().map(|(tag, body)| CaseEnd::Failed(failure(&tag, &body)))?;
                match &mut self.case {
                    Some(case) if matches!(case.end, CaseEnd::Passed | CaseEnd::Skipped) => case.end = end,
                    // A case keeps its first failure, and an expected one stays expected.
                    Some(_) => {}
                    None => return Some(Case { name: "(no case)".to_owned(), suite: self.suite(), end }),
                }
            }
            _ => {}
        }
        None
    }

    /// The names of the open suites, joined with slashes.
    fn suite(&self) -> String {
        self.suites.iter().flat_map(|name| ['/'].into_iter().chain(name.chars())).skip(1).take(TEXT_MAX).collect()
    }
}

/// Interprets the `text` that a suite printed for a failed case. `summary_reason` is from the runner's summary, and
/// `server_error` is the last error that a server logged during the case.
fn printed_failure(text: &str, summary_reason: Option<&str>, server_error: Option<&str>) -> CaseFailure {
    let mut go_messages = text.lines().filter_map(|line| Some(line.split_once("_test.go:")?.1.split_once(": ")?.1));
    let cause = first_line(go_messages.next_back().or(summary_reason).or(server_error).unwrap_or("failed"));

    // Where runners print the reason varies, so `fail-on` may match any of the lines.
    let texts = text.lines().chain([&*cause]).chain(server_error).map(|line| line.trim().to_owned()).collect();
    let kind = kind_with_causes(FailureKind::Assertion, text);
    CaseFailure { message: cause.clone(), cause, texts, kind, crash: None }
}

/// Interprets a `failure` or `error` element with this text.
fn failure(tag: &BytesStart<'_>, body: &str) -> CaseFailure {
    let message = attribute(tag, "message");
    // Node wraps the error in one of its own.
    let type_name =
        if body.contains("ERR_TEST_FAILURE") { cause(body).unwrap_or_default() } else { attribute(tag, "type") };

    // In the attribute, nextest gives only the place and Go's converters only a word. The body then has the message.
    let is_generic = message.contains(" panicked at ")
        || ["", "failed", "test failure", "collection failure"].contains(&&*message.to_lowercase());
    let full_message = without_frames(&whole_attribute(tag, "message"));
    // `messages` finds the failure messages in the body, without stack traces. The last one has the cause.
    let mut texts = messages(body);
    let main_message = if is_generic {
        texts.last().unwrap_or(&full_message)
    } else {
        // Some runners cut the attribute short, or give only its first line. Keep the body's version of it too.
        let beginning = String::from_iter(first_line(&full_message).chars().take(COMPARED_PREFIX));
        texts = Vec::from_iter(texts.pop().filter(|text| text.contains(&beginning)));
        &full_message
    };

    let cause = first_line(main_message);
    // Classify the failure, for example as an assertion or a connection error.
    let kind = FailureKind::of(main_message, &type_name, tag.local_name().as_ref() == "failure");
    texts.push(full_message);

    // Only a crash that the runner itself reports counts. A case may assert something about a crash of its own child.
    let is_from_runner = type_name == "test abort" || message == "test failed";
    if is_from_runner {
        // No signal is known (`None`), so only the text can name the crash.
        let crash = crash(None, &format!("{message} {body}"));
        return CaseFailure { message, cause, texts, kind: FailureKind::Error, crash };
    }

    let kind = kind_with_causes(kind, body);
    if kind == FailureKind::Connection
        && let Some(assertion) = first_assertion(body)
    {
        let cause = first_line(&assertion);
        texts.push(assertion);
        return CaseFailure { message, cause, texts, kind: FailureKind::Assertion, crash: None };
    }
    CaseFailure { message, cause, texts, kind, crash: None }
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> String {
    whole_attribute(tag, name).chars().take(TEXT_MAX).collect()
}

fn whole_attribute(tag: &BytesStart<'_>, name: &str) -> String {
    tag.try_get_attribute(name).ok().flatten().map(|found| unescaped(&found.value)).unwrap_or_default()
}

fn unescaped(text: &str) -> String {
    quick_xml::escape::unescape(text).map_or_else(|_| text.to_owned(), Into::into)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{CaseEnd, Junit};

    fn read(xml: &str) -> String {
        let mut junit = Junit::default();
        let result = junit.parse(xml.as_bytes());
        junit.qualify_ambiguous_names();
        let lines = junit.cases.iter().map(|case| match &case.end {
            CaseEnd::Failed(of) => format!("{}: {:?} {:?}\n", case.name, of.kind, of.crash.unwrap_or(&of.cause)),
            end => format!("{}: {end:?}\n", case.name),
        });
        format!("{}{result:?}\n", String::from_iter(lines))
    }

    #[test]
    fn a_report_in_utf16_needs_its_mark() {
        let xml = "<testsuite><testcase name='café'/></testsuite>";
        let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let mut junit = Junit::default();
        assert!(junit.parse(&utf16(xml)[..]).unwrap_err().contains("UTF-16 without a byte order mark"));
        assert_eq!(junit.parse(&utf16(&format!("\u{feff}{xml}"))[..]), Ok(true));
        assert_eq!(Vec::from_iter(junit.cases.iter().map(|case| &*case.name)), ["café"]);
    }

    #[test]
    fn a_case_counts_once_as_far_as_the_file_goes_and_gets_its_suite_only_in_a_collision() {
        expect![[r#"
            [one] both: Passed
            a.B.c: Assertion "1 < 0"
            skips: Skipped
            (no case): Error ""
            [two] both: Error ""
            Err("it ends within an element")
        "#]].assert_eq(&read(r#"<testsuites><testsuite name="one"><testcase name="both"/></testsuite><testsuite name="two">
            <testcase classname="a.B" name="c"><failure message="1 &lt; 0">trace</failure><error message="too"/></testcase>
            <testcase name="skips"><skipped/><system-out><![CDATA[<failure/>]]></system-out></testcase><error/>
            <testcase name="both"><error/></testcase><testcase name="cut">"#));
        assert!(
            ["", "ok 1", "<testsuite errors='1'><testcase/></testsuite>"].iter().all(|xml| read(xml).contains("Err"))
        );
    }

    #[test]
    fn the_whole_message_is_kept_without_the_source_that_a_trace_quotes() {
        let long = format!("AssertionError: lists differ\n{}] : a write is gone", "-  'order',\n".repeat(9_000));
        let trace =
            "Traceback (most recent call last):\n  File &quot;a.py&quot;, line 1\n    check(a, 'never failed')\n";
        for (message, body) in [
            (&*long, "    assert a, 'never failed'\nE   AssertionError: lists differ"),
            (&format!("{trace}{long}"), ""),
            ("lists differ", &format!("{trace}{long}")),
            ("", &format!("{long}\n  11 | expect(a, 'never failed')")),
        ] {
            let mut junit = Junit::default();
            junit
                .parse(format!("<testcase><failure message=\"{message}\">{body}</failure></testcase>").as_bytes())
                .unwrap();
            let failure = junit.failed().next().unwrap().1;
            assert_eq!(
                ["a write is gone", "never failed"].map(|text| failure.texts.concat().contains(text)),
                [true, false]
            );
            assert!(serde_json::json!(failure).to_string().len() < 1_000);
        }
    }

    // The files are what each runner wrote for a few small tests of ours, without stacks and output.
    #[test]
    fn pytest() {
        expect![[r#"
            test_a.test_ok: Passed
            test_a.test_count: Assertion "assert 0 == 1"
            test_a.test_message: Assertion "AssertionError: the connection pool lost a job"
            test_a.test_net: Connection "ConnectionRefusedError: [Errno 111] Connection refused"
            test_a.test_key: Error "KeyError: 'a'"
            test_a.test_skip: Skipped
            test_a.test_xfail: Expected
            test_a.test_both: Assertion "assert 1 == 2"
            test_a.test_both: Connection "failed on teardown with \"ConnectionResetError: [Errno 104] Connection reset by peer\""
            test_a.test_raises: Assertion "Failed: DID NOT RAISE KeyError"
            Ok(true)
        "#]].assert_eq(&read(include_str!("../../tests/junit/pytest.xml")));
    }

    #[test]
    fn node() {
        expect![[r#"
            test.ok: Passed
            test.count: Assertion "Expected values to be strictly equal:0 !== 1"
            test.message: Assertion "a job is lost"
            test.net: Connection "connect ECONNREFUSED 127.0.0.1:1"
            test.key: Error "Cannot read properties of null (reading 'a')"
            test.skip: Skipped
            test.todo: Expected
            Ok(true)
        "#]]
        .assert_eq(&read(include_str!("../../tests/junit/node.xml")));
    }

    #[test]
    fn nextest() {
        expect![[r#"
            shop.count: Assertion "assertion `left == right` failed"
            shop.err: Connection "Error: Os { code: 111, kind: ConnectionRefused, message: \"Connection refused\" }"
            shop.net: Connection "called `Result::unwrap()` on an `Err` value: Os { code: 111, kind: ConnectionRefused, message: \"Connection refused\" }"
            shop.message: Assertion "a job is lost"
            shop.ok: Passed
            shop.segv: Error "SIGSEGV"
            Ok(true)
        "#]].assert_eq(&read(include_str!("../../tests/junit/nextest.xml")));
    }
}
