//! The cases of one execution, from the JUnit XML that it has written.

use std::collections::BTreeMap;
use std::io::{BufReader, Read};
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use super::failure_kinds::FailureKind;
use super::test_output::{TEXT_MAX, cause, crash, first_line, kind_with_causes, messages, without_frames};
use crate::host::files::open_regular;

/// The most bytes of all files, the deepest folder, and the most bytes of a failure's text that are searched.
const BYTES_MAX: u64 = 64 << 20;
const DEPTH_MAX: usize = 8;
const BODY_MAX: usize = 4 << 20;
/// So many characters show that a failure's text has the same message as its attribute.
const COMPARED: usize = 40;

/// What the files say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Junit {
    pub cases: Vec<Case>,
    /// Why one could not be read to its end.
    pub damage: Option<String>,
    bytes: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub name: String,
    suite: String,
    pub end: CaseEnd,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CaseEnd {
    Passed,
    Skipped,
    /// The suite itself expects it to fail: `xfail`, `todo`.
    Expected,
    Failed(CaseFailure),
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct CaseFailure {
    pub message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// Its messages at full length, for `fail-on`.
    #[serde(skip)]
    pub texts: Vec<String>,
    pub kind: FailureKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crash: Option<&'static str>,
}

/// The elements that are open in a file.
#[derive(Default)]
struct Open {
    suites: Vec<String>,
    case: Option<Case>,
    /// A `failure` or an `error`, and its text.
    failure: Option<(BytesStart<'static>, String)>,
    /// The most failures that a suite has counted.
    counted: u64,
    is_junit: bool,
}

impl Junit {
    /// Reads a file or a folder of them, if it is there.
    pub fn read(path: &Path) -> Option<Self> {
        path.symlink_metadata().ok()?;
        let mut junit = Self::default();
        junit.read_path(path, 0);
        junit.name_suites();
        Some(junit)
    }

    pub fn failed(&self) -> impl Iterator<Item = (&str, &CaseFailure)> {
        self.cases.iter().filter_map(|case| {
            if let CaseEnd::Failed(failure) = &case.end { Some((&*case.name, failure)) } else { None }
        })
    }

    pub fn names(&self, end: CaseEnd) -> impl Iterator<Item = &String> {
        self.cases.iter().filter(move |case| case.end == end).map(|case| &case.name)
    }

    fn read_path(&mut self, path: &Path, depth: usize) {
        if let Some(entries) = path.read_dir().ok().filter(|_| depth < DEPTH_MAX) {
            let mut paths = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
            paths.retain(|path| {
                path.extension().is_some_and(|ending| ending == "xml") || path.is_dir() && !path.is_symlink()
            });
            paths.sort();
            return paths.iter().for_each(|path| self.read_path(path, depth + 1));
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

    /// Takes the cases of a file as far as it goes. Returns whether it is JUnit.
    fn parse(&mut self, xml: impl Read) -> Result<bool, String> {
        let mut reader = Reader::from_reader(BufReader::new(xml.take(BYTES_MAX.saturating_sub(self.bytes))));
        reader.config_mut().expand_empty_elements = true;
        let (mut open, mut buffer, mut depth, first) = (Open::default(), Vec::new(), None, self.cases.len());
        let result = loop {
            buffer.clear();
            match reader.read_event_into(&mut buffer) {
                Ok(Event::Start(tag)) => {
                    *depth.get_or_insert(0) += 1;
                    open.begin(&tag);
                }
                Ok(Event::End(tag)) => {
                    *depth.get_or_insert(0) -= 1;
                    self.cases.extend(open.end(tag.local_name().as_ref()));
                }
                Ok(Event::Text(text)) if open.failure.is_some() => open.add(&unescaped(&text)),
                Ok(Event::CData(text)) => open.add(&String::from_utf8_lossy(&text)),
                Ok(Event::Eof) if depth == Some(0) => break Ok(open.is_junit),
                Ok(Event::Eof) => {
                    break Err(if depth.is_some() { "it ends within an element" } else { "it has no XML" }.to_owned());
                }
                Err(error) => break Err(format!("byte {}: {error}", reader.error_position())),
                Ok(_) => {}
            }
        };
        self.bytes += reader.buffer_position();
        let unfinished = open.end(b"failure").or(open.case);
        self.cases.extend(unfinished.filter(|case| matches!(case.end, CaseEnd::Failed(_))));
        let has_failure =
            self.cases[first..].iter().any(|case| matches!(case.end, CaseEnd::Failed(_) | CaseEnd::Expected));
        result.and_then(|is_junit| {
            (has_failure || open.counted == 0)
                .then_some(is_junit)
                .ok_or("it counts failures, but names none".to_owned())
        })
    }

    /// Puts the suite before each name that two suites have.
    fn name_suites(&mut self) {
        let mut suites = BTreeMap::new();
        for Case { name, suite, .. } in &self.cases {
            let (first, collides) = suites.entry(name.clone()).or_insert((suite.clone(), false));
            *collides |= first != suite;
        }
        for case in self.cases.iter_mut().filter(|case| suites[&case.name].1 && !case.suite.is_empty()) {
            case.name = format!("[{}] {}", case.suite, case.name);
        }
    }
}

impl Open {
    fn begin(&mut self, tag: &BytesStart<'_>) {
        match (tag.local_name().as_ref(), &mut self.case) {
            (name @ (b"testsuite" | b"testsuites"), _) => {
                self.is_junit = true;
                self.suites.extend((name == b"testsuite").then(|| attribute(tag, "name")));
                self.counted = ["failures", "errors"]
                    .iter()
                    .filter_map(|key| attribute(tag, key).parse().ok())
                    .fold(self.counted, u64::max);
            }
            (b"testcase", _) => {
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
            (b"skipped", Some(case))
                if ["pytest.xfail", "xfail", "todo"].contains(&&*attribute(tag, "type").to_lowercase()) =>
            {
                case.end = CaseEnd::Expected
            }
            (b"skipped", Some(case)) if case.end == CaseEnd::Passed => case.end = CaseEnd::Skipped,
            (b"failure" | b"error", _) if self.is_junit => {
                self.failure = Some((tag.clone().into_owned(), String::new()))
            }
            _ => {}
        }
    }

    fn add(&mut self, text: &str) {
        if let Some((_, body)) = self.failure.as_mut().filter(|(_, body)| body.len() < BODY_MAX) {
            body.extend(text.chars().take(BODY_MAX));
        }
    }

    /// Returns the case that ends with this element.
    fn end(&mut self, name: &[u8]) -> Option<Case> {
        match name {
            b"testcase" => return self.case.take(),
            b"testsuite" => drop(self.suites.pop()),
            b"failure" | b"error" => {
                let end = self.failure.take().map(|(tag, body)| CaseEnd::Failed(failure(&tag, &body)))?;
                match &mut self.case {
                    Some(case) if matches!(case.end, CaseEnd::Passed | CaseEnd::Skipped) => case.end = end,
                    Some(_) => {}
                    None => return Some(Case { name: "(no case)".to_owned(), suite: self.suite(), end }),
                }
            }
            _ => {}
        }
        None
    }

    fn suite(&self) -> String {
        self.suites.iter().flat_map(|name| ['/'].into_iter().chain(name.chars())).skip(1).take(TEXT_MAX).collect()
    }
}

fn failure(tag: &BytesStart<'_>, body: &str) -> CaseFailure {
    let (message, mut type_name) = (attribute(tag, "message"), attribute(tag, "type"));
    // nextest gives only the place, Go's converters only a word, and Node wraps the error.
    let says_nothing = message.contains(" panicked at ")
        || ["", "failed", "test failure", "collection failure"].contains(&&*message.to_lowercase());
    if body.contains("ERR_TEST_FAILURE") {
        type_name = cause(body).unwrap_or_default();
    }
    let whole = without_frames(&whole_attribute(tag, "message"));
    let mut texts = messages(body);
    // Some runners cut the attribute short, or give only its first line.
    let beginning = String::from_iter(first_line(&whole).chars().take(COMPARED));
    let last = texts.last().filter(|text| says_nothing || text.contains(&beginning)).cloned();
    if !says_nothing {
        texts = Vec::from_iter(last.clone());
    }
    let main = last.filter(|_| says_nothing).unwrap_or_else(|| whole.clone());
    let (cause, kind) =
        (first_line(&main), FailureKind::of(&main, &type_name, tag.local_name().as_ref() == b"failure"));
    let kind = kind_with_causes(kind, body);
    texts.push(whole);
    // A case may assert something about a crash of its own child.
    let is_of_runner = type_name == "test abort" || message == "test failed";
    let crash = crash(None, &format!("{message} {body}")).filter(|_| is_of_runner);
    CaseFailure { message, cause, texts, kind: if is_of_runner { FailureKind::Error } else { kind }, crash }
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> String {
    whole_attribute(tag, name).chars().take(TEXT_MAX).collect()
}

fn whole_attribute(tag: &BytesStart<'_>, name: &str) -> String {
    tag.try_get_attribute(name).ok().flatten().map(|found| unescaped(&found.value)).unwrap_or_default()
}

fn unescaped(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    quick_xml::escape::unescape(&text).map_or_else(|_| text.to_string(), Into::into)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{CaseEnd, Junit};

    fn read(xml: &str) -> String {
        let mut junit = Junit::default();
        let result = junit.parse(xml.as_bytes());
        junit.name_suites();
        let lines = junit.cases.iter().map(|case| match &case.end {
            CaseEnd::Failed(of) => format!("{}: {:?} {:?}\n", case.name, of.kind, of.crash.unwrap_or(&of.cause)),
            end => format!("{}: {end:?}\n", case.name),
        });
        format!("{}{result:?}\n", String::from_iter(lines))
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
