//! The test cases that have failed, from the JUnit XML that a test has written.

use std::io::{BufReader, Read};
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use serde_json::{Value, json};

use crate::host::files::open_regular;

/// The most cases of one execution, and the longest name or message, in characters.
const CASES_MAX: usize = 50;
const TEXT_MAX: usize = 300;
/// The most bytes that are read of a file.
const FILE_MAX: u64 = 64 << 20;

/// Those in a file, or in the files of a folder, each with its `name` and `message`.
pub(crate) fn failed_in(path: &Path) -> Vec<Value> {
    let mut files = Vec::from_iter(path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()));
    files.retain(|file| file.extension().is_some_and(|ending| ending == "xml"));
    files.sort();
    let files = files.into_iter().chain([path.to_owned()]).filter_map(|file| open_regular(&file).ok());
    files.flat_map(|file| failed(file.take(FILE_MAX))).take(CASES_MAX).collect()
}

/// The exit code has decided already, so a damaged file counts as far as it goes.
fn failed(xml: impl Read) -> Vec<Value> {
    let (mut reader, mut buffer) = (Reader::from_reader(BufReader::new(xml)), Vec::new());
    let (mut cases, mut case) = (Vec::new(), None);
    while let Some(event) = reader.read_event_into(&mut buffer).ok().filter(|_| cases.len() < CASES_MAX) {
        match event {
            Event::Start(tag) if tag.name().as_ref() == b"testcase" => {
                let parts = [attribute(&tag, "classname"), attribute(&tag, "name")];
                case = Some(Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("."));
            }
            Event::Start(tag) | Event::Empty(tag) if [&b"failure"[..], b"error"].contains(&tag.name().as_ref()) => {
                cases.extend(case.take().map(|name| json!({ "name": name, "message": attribute(&tag, "message") })));
            }
            Event::End(tag) if tag.name().as_ref() == b"testcase" => case = None,
            Event::Eof => break,
            _ => {}
        }
        buffer.clear();
    }
    cases
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> String {
    let value = tag.try_get_attribute(name).ok().flatten().and_then(|found| found.unescape_value().ok());
    value.unwrap_or_default().chars().take(TEXT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn failures_and_errors_count_once_for_each_case_as_far_as_the_file_goes() {
        let xml = r#"<testsuites><testsuite><testcase name="passes"/>
            <testcase classname="a.B" name="c"><failure message="1 &lt; 0">trace</failure><error message="too"/></testcase>
            <testcase name="skips"><skipped/><system-out><![CDATA[<failure/>]]></system-out></testcase><error/>
            <testcase name="breaks"><error/></testcase><testcase name="cut"><fail"#;
        let expected = [json!({ "name": "a.B.c", "message": "1 < 0" }), json!({ "name": "breaks", "message": "" })];
        assert_eq!(super::failed(xml.as_bytes()), expected);
    }
}
