//! JUnit XML: a test case for each distinct failure and for each other cell of the matrix, not for each seed.
//!
//! A violation is a failure; a run that did not start or could not be judged is an error. The message is in the text
//! too, because GitLab shows no attributes.

use std::fmt::Write as _;
use std::path::Path;

use super::coverage;
use super::report::{closing_line, details, headline};
use super::summary::{CellSummary, Summary};
use crate::campaign::records::record::{RetryOutcome, in_scenario};
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::earlier::in_words;
use crate::campaign::search::report::SearchReport;
use crate::host::text::harmless;

/// The whole file; `folder` is that of the campaign.
pub fn junit(summary: &Summary, folder: &Path) -> String {
    // Each cell, each distinct failure and each of `other_cases` is a test case.
    let mut cases = String::new();
    let mut tests = 0;
    let mut failed = 0;
    let mut errors = 0;
    let mut skipped = 0;
    // One bug may break many cells, but is one failed test. So cells with a violation are left to their failures.
    for cell in summary.matrix.iter().filter(|cell| cell.mark != RunMark::Violation || summary.failures.is_empty()) {
        tests += 1;
        let (kind, text) = outcome_of(cell);
        match kind {
            Some("failure") => failed += 1,
            Some("error") => errors += 1,
            Some(_) => skipped += 1,
            None => {}
        }
        write_case(&mut cases, &cell.system, &cell.under, kind.map(|kind| (kind, text.as_str())));
    }

    for failure in &summary.failures {
        tests += 1;
        failed += 1;
        let first = failure.runs.first().map_or(String::new(), |run| format!("seed {}, run {run}\n", failure.seed));
        let data = super::report::data_directory(failure, folder).map(|data| format!("data directory: {data}"));
        let command =
            Vec::from_iter(super::report::commands(summary, failure, folder).into_iter().chain(data)).join("\n");
        let text = format!("{}\n{}\n{first}{command}", headline(failure), details(failure));
        // The regression's name stays the same from one campaign to the next, so CI can follow the test.
        let name = failure.regression.clone().unwrap_or_else(|| format!("{} ({})", failure.property, failure.shape));
        write_case(
            &mut cases,
            &in_scenario(&failure.scenarios.join(", "), &failure.system),
            &name,
            Some(("failure", &text)),
        );
    }

    let mut other_cases = other_cases(summary);
    for (what, number) in SearchReport::read(folder).unwrap_or_default().cut().iter().zip(1..) {
        other_cases.push((
            format!("cut short {number}"),
            Some(("skipped", format!("cut short when the search ended: {what}"))),
        ));
    }
    for (name, problem) in &other_cases {
        tests += 1;
        match problem {
            Some(("skipped", _)) => skipped += 1,
            Some(_) => errors += 1,
            None => {}
        }
        write_case(&mut cases, "campaign", name, problem.as_ref().map(|(kind, text)| (*kind, text.as_str())));
    }

    let seconds = summary.here.took_ms as f64 / 1_000.0;
    let counts = format!(
        "tests=\"{tests}\" failures=\"{failed}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds:.3}\""
    );
    let name = escaped(&summary.name);
    let overall = escaped(&(coverage::kept_runs(summary, folder) + &closing_line(summary, folder)));
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"temblor\" {counts}>\n  \
         <testsuite name=\"{name}\" {counts}>\n{cases}    <system-out>{overall}</system-out>\n  </testsuite>\n</testsuites>\n"
    )
}

/// The other test cases: canaries, regressions that did not fail, untested promises, and the campaign as a whole. Each
/// has its name and, unless it passes, the XML element for its problem with a text.
fn other_cases(summary: &Summary) -> Vec<(String, Option<(&'static str, String)>)> {
    let mut cases = Vec::new();
    for canary in &summary.canaries {
        let why = format!("temblor missed the planted bug {}", canary.bug);
        cases.push((format!("canary in {}", canary.executor), (!canary.found).then_some(("error", why))));
    }
    for regression in &summary.regressions {
        let problem = match regression.outcome {
            // The regression is listed among the failures.
            RetryOutcome::Fails => continue,
            RetryOutcome::Unclear | RetryOutcome::FailsOtherwise => Some(("error", in_words(regression))),
            RetryOutcome::NotRun | RetryOutcome::Untried => Some(("skipped", regression.why.clone())),
            RetryOutcome::Fixed | RetryOutcome::NotSeen => None,
        };
        // CI services follow a test case by its name, so this wording must not change.
        cases.push((format!("earlier failure {}", regression.name), problem));
    }
    for (system, promises) in coverage::promises(&summary.matrix) {
        for property in promises.unexercised() {
            cases.push((format!("{property} in {system}"), Some(("skipped", format!("no run exercised {property}")))));
        }
    }
    if let Some(caveat) = coverage::unproven_queues(summary) {
        cases.push(("losses of queues".to_owned(), Some(("skipped", caveat))));
    }
    let overall = match summary.outcome.as_str() {
        "clean" | "violation" => None,
        _ => Some(("error", summary.reasons.join("; "))),
    };
    cases.push(("as a whole".to_owned(), overall));
    cases
}

/// The XML element for a cell's problem, if it has one, and the text for that.
fn outcome_of(cell: &CellSummary) -> (Option<&'static str>, String) {
    let kind = match cell.mark {
        RunMark::Ok | RunMark::Found => None,
        RunMark::Violation => Some("failure"),
        RunMark::NoVerdict | RunMark::DidNotRun | RunMark::HardlyTested | RunMark::Missed => Some("error"),
    };
    let text = match cell.mark {
        RunMark::Violation => cell.result(),
        _ if cell.runs.is_empty() => cell.result(),
        mark => {
            let runs = cell.results();
            let why = if cell.why.is_empty() { String::new() } else { format!("; {}", cell.why) };
            format!("{}: {}{why}", mark.name(), runs.join(", "))
        }
    };
    (kind, text)
}

/// Appends a `<testcase>`. `problem` is the name of the element within it, and that element's text.
fn write_case(cases: &mut String, class: &str, name: &str, problem: Option<(&str, &str)>) {
    let class = escaped(class);
    let name = escaped(name);
    let Some((kind, text)) = problem else {
        let _ = writeln!(cases, "    <testcase classname=\"{class}\" name=\"{name}\"/>");
        return;
    };
    let first = escaped(text.lines().next().unwrap_or(""));
    let text = escaped(text);
    let _ = writeln!(
        cases,
        "    <testcase classname=\"{class}\" name=\"{name}\">\n      \
         <{kind} message=\"{first}\">{text}</{kind}>\n    </testcase>"
    );
}

/// Text for XML 1.0; forbidden characters become escapes.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in harmless(text).chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&apos;"),
            '\u{fffe}' | '\u{ffff}' => escaped.extend(c.escape_default()),
            c => escaped.push(c),
        }
    }
    escaped
}
