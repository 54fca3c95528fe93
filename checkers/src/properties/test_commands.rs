//! Checks `tests-pass`: the system's own test commands, which temblor runs around its faults, must succeed.
//!
//! A test is either a check, so that any failure is a violation, or only load, whose failures under faults are doubts. No test may
//! fail without a fault after it has passed. One that has never passed and fails before any fault shows a mistake in
//! the set-up; `judge/findings.rs` reports that.
//!
//! The ledger has already collected the violating [`Failure`]s among all [`Executions`]. This file excuses timeouts on
//! a busy machine, decides whether the tests met enough faults to earn an OK, and explains each failure.

use crate::ledger::contact::Overlap;
use crate::ledger::executions::{Executions, FailedPart, Failure};
use crate::ledger::faults::RecordedFault;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Note, Property};
use crate::steps::Details;
use crate::tally::{Tally, ViolationKind};
use crate::text::{interned, on_one_line, shortened};
use crate::unknown::{Unknown, UnknownKind};

/// The name of the property.
pub(crate) const NAME: &str = "tests-pass";

struct TestsPass;

/// A checker of `tests-pass`.
pub(crate) fn tests_pass() -> Box<dyn Property> {
    Box::new(TestsPass)
}

impl Property for TestsPass {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let executions = &end.ledger.executions;
        let (excused, failures): (Vec<_>, Vec<_>) =
            executions.failures.iter().partition(|failure| is_timeout_on_busy_host(failure, end));

        let mut tally = Tally::keeping_all();
        for failure in &failures {
            tally.add(None, ViolationKind::Independent, failure.ended.index, || proof(failure, end));
        }
        if !failures.is_empty() {
            // The ledger keeps only the first failures, but counts all of them.
            tally.count_more(None, executions.failure_count - executions.failures.len() as u64);
        }

        // The first of these reasons for an unknown result is reported.
        let setup_mistake = executions.mistake.as_ref().map(|_| "a test failed before any fault".to_owned());
        let busy_host_doubt = excused
            .first()
            .map(|failure| format!("{} reached its limit while the host was busy", shortened(&failure.name)));
        // `doubt` is the harness's reason why an execution that neither passed nor failed leaves the verdict open.
        let why_no_verdict = executions.doubt.clone().or(busy_host_doubt);

        let faults = Vec::from_iter(end.ledger.faults.all());
        let completed_checks = count_checks_after_fault(executions, &faults);
        // The finding reports `completed_checks` as the number of times that the property could have failed.
        let mut finding = Finding::of_safety(tally, completed_checks)
            .unknown_if_held(setup_mistake)
            .unknown_if_held(why_no_verdict.clone());
        // If the property is promised and the run reached the heal or has a check, an OK also needs evidence.
        let has_checks = executions.has_judge;
        let needs_evidence = end.promises.contains_key(NAME) && (end.ledger.service.healed.is_some() || has_checks);
        if needs_evidence {
            finding = finding.unknown_if_held(missing_evidence(executions, completed_checks, &faults, end));
        }

        // Broken load has a better explanation, and so has an execution with a doubt of its own.
        let load_doubt =
            load_doubt(executions).filter(|_| executions.mistake.is_none() && executions.broken_load().is_none());
        finding = finding.in_doubt_if_held(load_doubt.clone().map(|why| executions.doubt.clone().unwrap_or(why)));

        if let Some(why) = why_no_verdict.or(load_doubt) {
            return Finding { note: Some(Note::Undecided(why)), ..finding };
        }
        let overlaps_only_in_time = !executions.has_suite && best_overlap(executions, &faults) == Some(Overlap::InTime);
        let note = "temblor can't see what these tests use, so faults counted that overlapped them in time";
        finding.with_notes([load_note(executions), overlaps_only_in_time.then(|| note.to_owned())])
    }
}

/// Whether a test reached its time limit while the harness or a node was waiting for a processor.
fn is_timeout_on_busy_host(failure: &Failure, end: &HistoryEnd<'_>) -> bool {
    // A test case that failed is not excused by a later timeout of its execution.
    if !failure.is_timeout() || matches!(failure.part, FailedPart::Case(..)) {
        return false;
    }

    // A test that outlasts the faults gets its whole limit from the heal, except in old histories that don't record
    // when tests used which nodes.
    let mut since_ns = failure.began.time;
    if end.ledger.executions.contacts.are_recorded
        && let Some(healed) = end.ledger.service.healed
        && healed.index < failure.ended.index
    {
        since_ns = since_ns.max(healed.time);
    }
    end.ledger.service.late_ns(since_ns, failure.ended.time) > 0
}

/// How many checks ended after the first effective fault began (`executions.judged` has the lines of their ends). If no
/// fault had an effect, the first of all is used, since the verdict reports that lack by itself.
fn count_checks_after_fault(executions: &Executions, faults: &[&RecordedFault]) -> u64 {
    let first_fault = faults.iter().min_by_key(|fault| (!fault.had_effect(), fault.began.index));
    let first_fault_line = first_fault.map_or(0, |fault| fault.began.index);
    executions.judged.iter().filter(|ended| **ended > first_fault_line).count() as u64
}

/// Why the executions earn no OK, if they don't.
fn missing_evidence(
    executions: &Executions,
    completed_checks: u64,
    faults: &[&RecordedFault],
    end: &HistoryEnd<'_>,
) -> Option<Unknown> {
    let has_only_tests = end.requests.asked == 0;
    let has_checks = executions.has_judge;

    // Among the executions that never ended, only checks have a name here.
    if let Some(name) = executions.unended().find_map(|(_, name)| name) {
        return Some(format!("the test {} has not ended", shortened(name)).into());
    }
    if let Some((name, defect)) = executions.broken_load() {
        return Some(format!("the test {} never passed, and {defect}", shortened(name)).into());
    }

    // A suite needs no check, because each failure of its cases is a doubt.
    if executions.has_suite && !has_checks {
        if executions.suite_ended == 0 && (executions.suite_begun > 0 || !faults.is_empty()) {
            return Some("no execution of the suite ended".to_owned().into());
        }
        return if faults.is_empty() { None } else { faults_missed_tests(executions, faults) };
    }

    // Some check must have completed, unless temblor's own requests checked the run and the tests were only load.
    // `executions.undecided` describes the latest check without an outcome. That matters if no other ended, or if it
    // had no second chance (`lacks_final`).
    match &executions.undecided {
        Some(description) if completed_checks == 0 || executions.lacks_final => {
            return Some(format!("a test that judges {description}").into());
        }
        _ if completed_checks == 0 && (has_only_tests || has_checks) => {
            let when = if faults.is_empty() { "" } else { " after a fault had begun" };
            return Some(format!("no check ran to its end{when}").into());
        }
        _ => {}
    }

    // Faults have to hit a running test only if tests supply some or all of the load.
    if faults.is_empty() || (!has_only_tests && !executions.has_load) {
        return None;
    }
    faults_missed_tests(executions, faults)
}

/// An unknown result if no effective fault hit a running test.
fn faults_missed_tests(executions: &Executions, faults: &[&RecordedFault]) -> Option<Unknown> {
    if executions.contacts.are_recorded {
        let why = if executions.contacts.is_empty() {
            "no test used a server while the faults came and went"
        } else {
            "no fault that had an effect hit a server while a test was using it"
        };
        return best_overlap(executions, faults).is_none().then(|| UnknownKind::FaultsMissedTests.because(why));
    }

    // If the history doesn't record which nodes the tests used, an overlap in time has to do.
    for fault in faults.iter().filter(|fault| fault.had_effect()) {
        let ended = fault.ended.map_or(u64::MAX, |ended| ended.index);
        let mut spans =
            executions.spans.iter().copied().chain(executions.unended().map(|(began, _)| (began, u64::MAX)));
        if spans.any(|(first, last)| first < ended && fault.began.index < last) {
            return None;
        }
    }
    Some(UnknownKind::FaultsMissedTests.because("no fault that had an effect overlapped a test"))
}

/// The best evidence that a fault met a test: it hit a node in use, or at least overlapped the test in time.
fn best_overlap(executions: &Executions, faults: &[&RecordedFault]) -> Option<Overlap> {
    faults.iter().filter_map(|fault| executions.contacts.overlap(fault)).max()
}

/// The first failure of load that nothing decides, and the number of other such failures.
fn load_doubt(executions: &Executions) -> Option<String> {
    let (first, others) = executions.load_doubts.split_first()?;
    Some(match others.len() {
        0 => first.clone(),
        more => format!("{first}, and in {more} more {}", if more == 1 { "way" } else { "ways" }),
    })
}

/// A note on the outcomes of the executions that were only load.
fn load_note(executions: &Executions) -> Option<String> {
    let [passed, failed, unknown] = executions.load;
    (executions.has_load && passed + failed + unknown > 0)
        .then(|| format!("as load, {passed} passed, {failed} failed, {unknown} had no known outcome"))
}

/// The latest start of the test's node, which may be the restart after the last fault.
fn cite_latest_start(failure: &Failure, end: &HistoryEnd<'_>) -> CitedOp {
    let started = end.ledger.nodes.get(failure.node).started;
    let has_later_fault = end.ledger.faults.all().any(|fault| fault.began.index > started);
    let fact = if has_later_fault { "the faults come after this" } else { "the faults began before this" };
    CitedOp::find(OpRef::Line(started), fact)
}

/// Whether a fault that may have done harm was in force while the test ran.
fn is_under_fault(failure: &Failure, end: &HistoryEnd<'_>) -> bool {
    end.ledger.faults.all().any(|fault| {
        fault.began.index < failure.ended.index
            && fault.ended.is_none_or(|ended| ended.index > failure.began.index)
            && fault.may_have_harmed()
    })
}

/// When a test failed relative to the faults, in words.
fn describe_timing(failure: &Failure, end: &HistoryEnd<'_>) -> &'static str {
    let follows_any_fault = failure.is_disturbed;
    let healed = end.ledger.service.healed;
    if failure.lost.is_some() && !is_under_fault(failure, end) {
        "after its kill became a power failure"
    } else if !follows_any_fault {
        "without any fault"
    } else if is_under_fault(failure, end) {
        let outlasted_faults = healed.is_some_and(|healed| healed.index < failure.ended.index);
        if failure.is_timeout() && outlasted_faults { "under faults, nor after the heal" } else { "under faults" }
    } else if healed.is_some_and(|healed| healed.index < failure.began.index) {
        "after the heal"
    } else {
        "after a fault"
    }
}

/// The lines of the history from before the failed execution that help to explain it.
fn cite_earlier_context(failure: &Failure, end: &HistoryEnd<'_>) -> Vec<CitedOp> {
    let mut cited_ops = Vec::new();

    // A witness shows the faults between its first op and its last. If the test met none, begin earlier: at its last
    // success, or else at the start of its node.
    if !is_under_fault(failure, end) {
        if let Some(passed) = failure.passed
            && passed.index < failure.began.index
        {
            let what = format!("starts {}", shortened(&failure.name));
            cited_ops.push(CitedOp::known(passed, end.name(failure.node), what, "this time it passes"));
        } else if failure.is_disturbed {
            cited_ops.push(cite_latest_start(failure, end));
        }
    }

    // If load kept failing before this test, it may have left data behind that made the test fail.
    if let Some(first) = failure.streak.as_ref().filter(|first| first.ended.index < failure.began.index) {
        let later = match first.count {
            ..=1 => "it was the last execution".to_owned(),
            count => format!("so did every later execution, {} in all", count - 1),
        };
        let fact =
            format!("{}\n{later}; if failed load leaves data behind, add a test with when = \"cleanup\"", first.cause);
        cited_ops.push(CitedOp::known(
            first.ended,
            end.name(first.node),
            format!("{} failed as load", shortened(&first.name)),
            fact,
        ));
    }
    cited_ops
}

/// Builds the witness of a failure.
fn proof(failure: &Failure, end: &HistoryEnd<'_>) -> Proof {
    let Failure { name, node, began, ended, part, .. } = failure;
    let test = shortened(name);
    let node_name = end.name(*node);
    let when = describe_timing(failure, end);

    let mut cited_ops = cite_earlier_context(failure, end);
    cited_ops.push(CitedOp::known(*began, node_name, format!("starts {test}"), "it has to end with code 0"));

    // The last op quotes the end of the test's output.
    let message = match part {
        FailedPart::Case(case, message) => Some(format!("{case}: {}", message.replace(['\n', '\r'], " "))),
        _ => None,
    };
    let lost_changes = failure.lost.as_ref().map(|files| format!("power failures had lost changes to {files}"));
    let output =
        Vec::from_iter(message.into_iter().chain(lost_changes).chain(failure.lines.iter().cloned())).join("\n");
    let details = Details {
        message: failure.message().map(|line| on_one_line(line)),
        status: Some(shortened(&failure.status)),
        is_test_case: matches!(part, FailedPart::Case(..) | FailedPart::Rest),
        is_before_faults: !failure.is_disturbed && failure.lost.is_none(),
        ..Details::default()
    };
    cited_ops
        .push(CitedOp::known(*ended, node_name, format!("{test} {}", failure.how()), output).with_details(details));

    // The shape tells kinds of failure apart. `Rest` stands for cases beyond those kept, and `End` for a kill or
    // timeout that the failed cases don't explain.
    let (what, shape) = match part {
        FailedPart::Rest => (format!("more cases of the test {test}"), format!("{test}: more cases")),
        FailedPart::Case(case, _) => (format!("{case} of the test {test}"), format!("{test}: {case}")),
        _ if failure.is_timeout() => (format!("the test {test}"), format!("{test}: timeout")),
        FailedPart::End => (format!("the test {test}"), format!("{test}: {}", failure.status)),
        FailedPart::Whole => (format!("the test {test}"), test.clone()),
    };
    Proof {
        // `how()` is a text like "failed (code 1)", and `words()` appends the error message or signal, if any.
        sentence: format!("{what} {} on {node_name} {when}{}", failure.how(), failure.words()),
        cited_ops,
        // A test may have used any node.
        nodes: [*node].into_iter().chain(end.processes.iter().copied().filter(|other| other != node)).collect(),
        messages: Vec::new(),
        shape: interned(&shape),
        consequence_of: None,
    }
}
