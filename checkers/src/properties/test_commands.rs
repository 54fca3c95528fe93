//! Tests pass: no test of the system's own that judges fails, and none fails without a fault after it has passed.
//!
//! A test that has never passed and fails before any fault shows a mistake in the set-up; `judge/findings.rs` reports that.

use crate::ledger::contact::Met;
use crate::ledger::executions::{Executions, Failure, Part};
use crate::ledger::faults::RecordedFault;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property, Remark};
use crate::steps::Details;
use crate::tally::{Rank, Tally};
use crate::text::{interned, on_one_line, quoted, shortened};
use crate::unknown::{Unknown, UnknownKind};

/// Its name.
pub const NAME: &str = "tests-pass";

struct TestsPass;

/// A checker of `tests-pass`.
pub fn tests_pass() -> Box<dyn Property> {
    Box::new(TestsPass)
}

impl Property for TestsPass {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (all, mut tally) = (&end.ledger.executions, Tally::keeping_all());
        let is_excused = |of: &&Failure| {
            // One that outlasts the faults gets its whole limit from the heal.
            let healed =
                end.ledger.service.healed.filter(|healed| all.contacts.are_recorded && healed.index < of.ended.index);
            let since_ns = of.began.time.max(healed.map_or(0, |healed| healed.time));
            of.is_timeout()
                && !matches!(of.part, Part::Case(..))
                && end.ledger.service.late_ns(since_ns, of.ended.time) > 0
        };
        let (excused, failures): (Vec<_>, Vec<_>) = all.failures.iter().partition(is_excused);
        failures.iter().for_each(|failure| tally.add(None, Rank::First, failure.ended.index, || proof(failure, end)));
        if !failures.is_empty() {
            tally.count_more(None, all.failure_count - all.failures.len() as u64);
        }
        let faults = Vec::from_iter(end.ledger.faults.all());
        // If no fault had an effect, the verdict says that instead.
        let first_fault = faults.iter().min_by_key(|fault| (!fault.had_effect(), fault.began.index));
        let first_fault = first_fault.map_or(0, |fault| fault.began.index);
        let judged = all.judged.iter().filter(|ended| **ended > first_fault).count() as u64;
        let busy = |of: &&Failure| format!("{} reached its limit while the machine was busy", shortened(&of.name));
        let is_asked = end.promises.contains_key(NAME) && (end.ledger.service.healed.is_some() || all.has_judge);
        let open = all.doubt.clone().or(excused.first().map(busy));
        let mistake = all.mistake.as_ref().map(|_| "a test failed before any fault".to_owned());
        let mut finding = Finding::of_safety(tally, judged).or_unknown(mistake).or_unknown(open.clone());
        if is_asked {
            finding = finding.or_unknown(unearned(all, judged, &faults, end));
        }
        let unseen = "temblor can't see what these tests use, so faults counted that overlapped them in time";
        match open {
            Some(why) => Finding { remark: Some(Remark::Undecided(why)), ..finding },
            None => finding.noting([load(all), (met(all, &faults) == Some(Met::InTime)).then(|| unseen.to_owned())]),
        }
    }
}

/// Why the executions prove nothing. Beside other requests, load needs no test that judges.
fn unearned(all: &Executions, judged: u64, faults: &[&RecordedFault], end: &Ending<'_>) -> Option<Unknown> {
    let are_alone = end.requests.asked == 0;
    if let Some(name) = all.unended().find_map(|(_, name)| name) {
        return Some(format!("the test {} has not ended", shortened(name)).into());
    }
    if let Some((name, error)) = all.broken_load() {
        let why =
            format!("the test {} never passed, and has an error in its own code: {}", shortened(name), quoted(error));
        return Some(why.into());
    }
    match &all.undecided {
        Some(which) if judged == 0 || all.lacks_final => {
            return Some(format!("a test that judges {which}").into());
        }
        _ if judged == 0 && (are_alone || all.has_judge) => {
            let when = if faults.is_empty() { "" } else { " after a fault had begun" };
            return Some(format!("no test that judges ran to its end{when}").into());
        }
        _ => {}
    }
    if faults.is_empty() || !are_alone && !all.has_load {
        return None;
    }
    if all.contacts.are_recorded {
        let why = if all.contacts.is_empty() {
            "no test used a server while the faults came and went"
        } else {
            "no fault that had an effect hit a server while a test was using it"
        };
        return met(all, faults).is_none().then(|| UnknownKind::FaultsMissedTests.because(why));
    }
    let spans = || all.spans.iter().copied().chain(all.unended().map(|(began, _)| (began, u64::MAX)));
    let overlaps = |fault: &&RecordedFault| {
        let (began, ended) = (fault.began.index, fault.ended.map_or(u64::MAX, |ended| ended.index));
        fault.had_effect() && spans().any(|(first, last)| first < ended && began < last)
    };
    let is_missed = !faults.iter().any(overlaps);
    is_missed.then(|| UnknownKind::FaultsMissedTests.because("no fault that had an effect overlapped a test"))
}

fn met(all: &Executions, faults: &[&RecordedFault]) -> Option<Met> {
    faults.iter().filter_map(|fault| all.contacts.met(fault)).max()
}

/// What became of the executions that don't judge.
fn load(all: &Executions) -> Option<String> {
    let [passed, failed, unknown] = all.load;
    let assertion =
        all.load_assertion.as_ref().map_or(String::new(), |line| format!("; an assertion failed: {}", quoted(line)));
    (all.has_load && passed + failed + unknown > 0)
        .then(|| format!("as load, {passed} passed, {failed} failed, {unknown} had no known outcome{assertion}"))
}

/// The latest start of the test's node, which may be the restart after the last fault.
fn latest_start(failure: &Failure, end: &Ending<'_>) -> Point {
    let started = end.ledger.nodes.get(failure.node).started;
    let has_later_fault = end.ledger.faults.all().any(|fault| fault.began.index > started);
    let fact = if has_later_fault { "the faults come after this" } else { "the faults began before this" };
    Point::find(OpRef::Line(started), fact)
}

fn proof(failure: &Failure, end: &Ending<'_>) -> Proof {
    let Failure { name, node, began, ended, part, passed, .. } = failure;
    let (test, place) = (shortened(name), end.name(*node));
    let is_in_force = |fault: &RecordedFault| {
        fault.began.index < ended.index
            && fault.ended.is_none_or(|its| its.index > began.index)
            && fault.may_have_harmed()
    };
    let is_under_fault = end.ledger.faults.all().any(is_in_force);
    let is_healed = end.ledger.service.healed.is_some_and(|healed| healed.index < began.index);
    let has_outlasted = end.ledger.service.healed.is_some_and(|healed| healed.index < ended.index);
    let when = match (failure.is_disturbed, is_under_fault, is_healed) {
        (false, ..) => "without any fault",
        (_, true, _) if failure.is_timeout() && has_outlasted => "under faults, nor after the heal",
        (_, true, _) => "under faults",
        (_, _, true) => "after the heal",
        _ => "after a fault",
    };
    // The witness shows the faults between its first step and its last.
    let mut points = Vec::from_iter(match passed.filter(|passed| passed.index < began.index) {
        _ if is_under_fault => None,
        Some(passed) => Some(Point::known(passed, place, format!("starts {test}"), "this time it passes")),
        None if failure.is_disturbed => Some(latest_start(failure, end)),
        None => None,
    });
    if let Some(first) = failure.streak.as_ref().filter(|first| first.ended.index < began.index) {
        let later = match first.count {
            ..=1 => "it was the last execution".to_owned(),
            count => format!("so did every later execution, {} in all", count - 1),
        };
        let fact =
            format!("{}\n{later}; if failed load leaves data behind, add a test with when = \"cleanup\"", first.cause);
        points.push(Point::known(
            first.ended,
            end.name(first.node),
            format!("{} failed as load", shortened(&first.name)),
            fact,
        ));
    }
    points.push(Point::known(*began, place, format!("starts {test}"), "it has to end with code 0"));
    let message = match part {
        Part::Case(case, message) => Some(format!("{case}: {}", message.replace(['\n', '\r'], " "))),
        _ => None,
    };
    let output = Vec::from_iter(message.into_iter().chain(failure.lines.iter().cloned())).join("\n");
    let details = Details {
        message: failure.message().map(|line| on_one_line(line)),
        status: Some(shortened(&failure.status)),
        is_test_case: matches!(part, Part::Case(..) | Part::Rest),
        is_before_faults: !failure.is_disturbed,
        ..Details::default()
    };
    points.push(Point::known(*ended, place, format!("{test} {}", failure.how()), output).with_details(details));
    let (what, shape) = match part {
        Part::Rest => (format!("more cases of the test {test}"), format!("{test}: more cases")),
        Part::Case(case, _) => (format!("{case} of the test {test}"), format!("{test}: {case}")),
        _ if failure.is_timeout() => (format!("the test {test}"), format!("{test}: timeout")),
        Part::End => (format!("the test {test}"), format!("{test}: {}", failure.status)),
        Part::Whole => (format!("the test {test}"), test.clone()),
    };
    Proof {
        sentence: format!("{what} {} on {place} {when}{}", failure.how(), failure.words()),
        points,
        // A test may have used any node.
        nodes: [*node].into_iter().chain(end.processes.iter().copied().filter(|other| other != node)).collect(),
        messages: Vec::new(),
        shape: interned(&shape),
        consequence_of: None,
    }
}
