//! JUnit XML: a test case for each distinct failure and for each other cell of the matrix, not for each seed.
//!
//! A violation is a failure; a run that did not start or could not be judged is an error. The message is in the text
//! too, because GitLab shows no attributes.

use std::io;
use std::path::Path;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

use super::coverage;
use super::report::{closing_line, commands, data_directory, details, headline};
use super::summary::{CellSummary, Summary};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::record::RetryOutcome;
use crate::campaign::records::status::RunMark;
use crate::campaign::regression::earlier::in_words;
use crate::campaign::search::report::SearchReport;
use crate::campaign::settings::cells::in_scenario;
use crate::host::text::harmless;

/// A `<testcase>`.
struct Case {
    class: String,
    name: String,
    /// Why the case does not pass, with a text whose first line is the message.
    problem: Option<(Problem, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Problem {
    Failure,
    Error,
    Skipped,
}

impl Problem {
    fn element(self) -> &'static str {
        match self {
            Self::Failure => "failure",
            Self::Error => "error",
            Self::Skipped => "skipped",
        }
    }
}

/// The whole file; `folder` is that of the campaign.
pub(crate) fn junit(summary: &Summary, folder: &Path) -> String {
    // One bug may break many cells, but is one failed test. So cells with a violation are left to their failures.
    let cells = summary.matrix.iter().filter(|cell| cell.mark != RunMark::Violation || summary.failures.is_empty());
    let mut cases = Vec::from_iter(cells.map(case_of_cell));
    cases.extend(summary.failures.iter().map(|failure| case_of_failure(summary, failure, folder)));
    cases.extend(cases_of_campaign(summary, folder));

    let overall = coverage::kept_runs(summary, folder) + &closing_line(summary, folder);
    let mut writer = Writer::new_with_indent(Vec::new(), ' ', 2);
    write_document(&mut writer, summary, &cases, &overall).expect("writing to memory can't fail");
    String::from_utf8(writer.into_inner()).expect("only text was written") + "\n"
}

fn case_of_cell(cell: &CellSummary) -> Case {
    let problem = match cell.mark {
        RunMark::Ok | RunMark::Found => None,
        RunMark::Violation => Some(Problem::Failure),
        RunMark::NoVerdict | RunMark::DidNotRun | RunMark::Untested | RunMark::Missed => Some(Problem::Error),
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
    Case { class: cell.system.clone(), name: cell.under.clone(), problem: problem.map(|problem| (problem, text)) }
}

fn case_of_failure(summary: &Summary, failure: &FailureSummary, folder: &Path) -> Case {
    let first = failure.runs.first().map_or(String::new(), |run| format!("seed {}, run {run}\n", failure.seed));
    let mut next_steps = commands(summary, failure, folder);
    next_steps.extend(data_directory(failure, folder).map(|data| format!("data directory: {data}")));
    let text = format!("{}\n{}\n{first}{}", headline(failure), details(failure), next_steps.join("\n"));
    Case {
        class: in_scenario(&failure.scenarios.join(", "), &failure.system),
        // The regression's name stays the same from one campaign to the next, so CI can follow the test.
        name: failure.regression.clone().unwrap_or_else(|| format!("{} ({})", failure.property, failure.shape)),
        problem: Some((Problem::Failure, text)),
    }
}

/// The other test cases: canaries, regressions that did not fail, untested promises, the campaign as a whole, and what
/// a search has cut short.
fn cases_of_campaign(summary: &Summary, folder: &Path) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut add = |name, problem| cases.push(Case { class: "campaign".to_owned(), name, problem });
    for canary in &summary.canaries {
        let why = format!("temblor missed the planted bug {}", canary.bug);
        add(format!("canary in {}", canary.executor), (!canary.found).then_some((Problem::Error, why)));
    }
    for regression in &summary.regressions {
        let problem = match regression.outcome {
            // The regression is listed among the failures.
            RetryOutcome::Fails => continue,
            RetryOutcome::Unclear | RetryOutcome::FailsOtherwise => Some((Problem::Error, in_words(regression))),
            RetryOutcome::NotRun | RetryOutcome::Untried => Some((Problem::Skipped, regression.why.clone())),
            RetryOutcome::Fixed | RetryOutcome::NotSeen => None,
        };
        // CI services follow a test case by its name, so this wording must not change.
        add(format!("earlier failure {}", regression.name), problem);
    }
    for (system, promises) in coverage::promises(&summary.matrix) {
        for property in promises.untested() {
            add(format!("{property} in {system}"), Some((Problem::Skipped, format!("{property} is untested"))));
        }
    }

    let overall = match summary.outcome.as_str() {
        "clean" | "violation" => None,
        _ => Some((Problem::Error, summary.reasons.join("; "))),
    };
    add("as a whole".to_owned(), overall);
    for (what, number) in SearchReport::read(folder).unwrap_or_default().cut().iter().zip(1..) {
        let why = format!("cut short when the search ended: {what}");
        add(format!("cut short {number}"), Some((Problem::Skipped, why)));
    }
    cases
}

/// Writes one suite with these cases. `overall` is its output.
fn write_document(writer: &mut Writer<Vec<u8>>, summary: &Summary, cases: &[Case], overall: &str) -> io::Result<()> {
    let count = |wanted| cases.iter().flat_map(|case| &case.problem).filter(|(problem, _)| *problem == wanted).count();
    let totals = [
        ("tests", cases.len().to_string()),
        ("failures", count(Problem::Failure).to_string()),
        ("errors", count(Problem::Error).to_string()),
        ("skipped", count(Problem::Skipped).to_string()),
        ("time", format!("{:.3}", summary.here.took_ms as f64 / 1_000.0)),
    ];
    let totals = totals.each_ref().map(|(name, value)| (*name, value.as_str()));

    writer.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    let suites = writer.create_element("testsuites").with_attribute(("name", "temblor")).with_attributes(totals);
    suites.write_inner_content(|writer| {
        let suite = writer.create_element("testsuite").with_attribute(("name", &*printable(&summary.name)));
        suite.with_attributes(totals).write_inner_content(|writer| {
            cases.iter().try_for_each(|case| write_case(writer, case))?;
            writer.create_element("system-out").write_text_content(BytesText::new(&printable(overall)))?;
            Ok(())
        })?;
        Ok(())
    })?;
    Ok(())
}

fn write_case(writer: &mut Writer<Vec<u8>>, case: &Case) -> io::Result<()> {
    let names = [("classname", &*printable(&case.class)), ("name", &*printable(&case.name))];
    let element = writer.create_element("testcase").with_attributes(names);
    let Some((problem, text)) = &case.problem else { return element.write_empty().map(drop) };

    let message = printable(text.lines().next().unwrap_or(""));
    element.write_inner_content(|writer| {
        let element = writer.create_element(problem.element()).with_attribute(("message", &*message));
        element.write_text_content(BytesText::new(&printable(text))).map(drop)
    })?;
    Ok(())
}

/// Text in which the characters that XML 1.0 forbids, even as references, are escapes.
fn printable(text: &str) -> String {
    harmless(text).replace('\u{fffe}', r"\u{fffe}").replace('\u{ffff}', r"\u{ffff}")
}
