//! JUnit XML: a test case for each distinct failure and for each other cell of the matrix, not for each seed.
//!
//! A violation is a failure; a run that did not start or could not be judged is an error. The message is in the text
//! too, because GitLab shows no attributes.

use std::fmt::Write as _;
use std::path::Path;

use super::coverage;
use super::report::{closing_line, details, headline};
use super::summary::{CellSummary, Summary};
use crate::campaign::records::record::{Today, in_scenario};
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::earlier::in_words;
use crate::campaign::search::report::SearchReport;
use crate::host::text::harmless;

/// The whole file; `folder` is that of the campaign.
pub fn junit(summary: &Summary, folder: &Path) -> String {
    let mut cases = String::new();
    let mut tests = 0;
    let mut failed = 0;
    let mut errors = 0;
    let mut skipped = 0;
    // One bug may break many cells. It is one failed test.
    for cell in summary.matrix.iter().filter(|cell| cell.mark != RunMark::Violation || summary.failures.is_empty()) {
        tests += 1;
        let (kind, text) = outcome_of(cell);
        match kind {
            Some("failure") => failed += 1,
            Some("error") => errors += 1,
            Some(_) => skipped += 1,
            None => {}
        }
        case(&mut cases, &cell.system, &cell.under, kind.map(|kind| (kind, text.as_str())));
    }
    for failure in &summary.failures {
        tests += 1;
        failed += 1;
        let first = failure.runs.first().map_or(String::new(), |run| format!("seed {}, run {run}\n", failure.seed));
        let data = super::report::data_directory(failure, folder).map(|data| format!("data directory: {data}"));
        let command =
            Vec::from_iter(super::report::commands_in(summary, failure, folder).into_iter().chain(data)).join("\n");
        let text = format!("{}\n{}\n{first}{command}", headline(failure), details(failure));
        // The name of its regression stays the same from night to night.
        let name = failure.regression.clone().unwrap_or_else(|| format!("{} ({})", failure.property, failure.shape));
        case(&mut cases, &in_scenario(&failure.scenarios.join(", "), &failure.system), &name, Some(("failure", &text)));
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
        case(&mut cases, "campaign", name, problem.as_ref().map(|(kind, text)| (*kind, text.as_str())));
    }
    let seconds = summary.here.took_ms as f64 / 1_000.0;
    let counts = format!(
        "tests=\"{tests}\" failures=\"{failed}\" errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds:.3}\""
    );
    let (name, overall) =
        (escaped(&summary.name), escaped(&(coverage::kept_runs(summary, folder) + &closing_line(summary, folder))));
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"temblor\" {counts}>\n  \
         <testsuite name=\"{name}\" {counts}>\n{cases}    <system-out>{overall}</system-out>\n  </testsuite>\n</testsuites>\n"
    )
}

/// The other test cases: canaries, regressions that are not there any more, untested promises, and whether anything
/// ran.
fn other_cases(summary: &Summary) -> Vec<(String, Option<(&'static str, String)>)> {
    let mut cases = Vec::new();
    for canary in &summary.canaries {
        let why = format!("temblor missed the planted bug {}", canary.bug);
        cases.push((format!("canary in {}", canary.executor), (!canary.found).then_some(("error", why))));
    }
    for regression in &summary.regressions {
        let problem = match regression.today {
            // The regression is listed among the failures.
            Today::Fails => continue,
            Today::Unclear | Today::FailsOtherwise => Some(("error", in_words(regression))),
            Today::NotRun | Today::Untried => Some(("skipped", regression.why.clone())),
            Today::Fixed | Today::NotSeen => None,
        };
        // CI services follow a test case by its name, so this one stays.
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

fn case(cases: &mut String, class: &str, name: &str, problem: Option<(&str, &str)>) {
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
