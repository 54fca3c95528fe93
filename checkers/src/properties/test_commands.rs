//! Tests pass: no test of the system's own that judges fails, and none fails without a fault after it has passed.
//!
//! A test that has never passed and fails before any fault shows a mistake in the set-up; `judge/findings.rs` reports that.

use crate::ledger::executions::{Executions, Failure};
use crate::ledger::faults::RecordedFault;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property, Remark};
use crate::tally::{Rank, Tally};
use crate::text::{interned, shortened};

/// Its name.
pub const NAME: &str = "tests-pass";

struct TestsPass;

/// A checker of `tests-pass`.
pub fn tests_pass() -> Box<dyn Property> {
    Box::new(TestsPass)
}

impl Property for TestsPass {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (all, mut tally) = (&end.ledger.executions, Tally::new());
        let is_excused =
            |of: &&Failure| of.is_timeout() && end.ledger.service.late_ns(of.began.time, of.ended.time) > 0;
        let (excused, failures): (Vec<_>, Vec<_>) = all.failures.iter().partition(is_excused);
        failures.iter().for_each(|failure| tally.add(None, Rank::First, failure.ended.index, || proof(failure, end)));
        if !failures.is_empty() {
            tally.count_more(None, all.failure_count - all.failures.len() as u64);
        }
        let faults = Vec::from_iter(end.ledger.faults.all());
        let first_fault = faults.iter().map(|fault| fault.began.index).min().unwrap_or(0);
        let judged = all.judged.iter().filter(|ended| **ended > first_fault).count() as u64;
        let busy = |of: &&Failure| format!("{} reached its limit while the machine was busy", shortened(&of.name));
        let is_asked = end.promises.contains_key(NAME) && (end.ledger.service.healed.is_some() || all.has_judge);
        let unknown = excused.first().map(busy).or_else(|| unearned(all, judged, &faults, end).filter(|_| is_asked));
        Finding { unknown, remark: load(all).map(Remark::Excused), ..Finding::of_safety(tally, judged) }
    }
}

/// Why the executions prove nothing. Beside other requests, load needs no test that judges.
fn unearned(all: &Executions, judged: u64, faults: &[&RecordedFault], end: &Ending<'_>) -> Option<String> {
    let are_alone = end.requests.asked == 0;
    if let Some(name) = all.unended().find_map(|(_, name)| name) {
        return Some(format!("the test {} has not ended", shortened(name)));
    }
    match &all.undecided {
        Some(which) if judged == 0 || all.lacks_final => {
            return Some(format!("a test that judges did not run to its end ({which})"));
        }
        _ if judged == 0 && (are_alone || all.has_judge) => {
            let when = if faults.is_empty() { "" } else { " after a fault had begun" };
            return Some(format!("no test that judges ran to its end{when}"));
        }
        _ => {}
    }
    let spans = || all.spans.iter().copied().chain(all.unended().map(|(began, _)| (began, u64::MAX)));
    let overlaps = |fault: &&RecordedFault| {
        let (began, ended) = (fault.began.index, fault.ended.map_or(u64::MAX, |ended| ended.index));
        !fault.is_idle && spans().any(|(first, last)| first < ended && began < last)
    };
    let is_missed = !faults.is_empty() && (are_alone || all.has_load) && !faults.iter().any(overlaps);
    is_missed.then(|| "no fault that had an effect overlapped a test".to_owned())
}

/// What became of the executions that don't judge.
fn load(all: &Executions) -> Option<String> {
    let [passed, failed, unknown] = all.load;
    (all.has_load && passed + failed + unknown > 0)
        .then(|| format!("as load, {passed} passed, {failed} failed, {unknown} had no known outcome"))
}

fn proof(failure: &Failure, end: &Ending<'_>) -> Proof {
    let Failure { name, node, began, ended, case, passed, .. } = failure;
    let (test, place) = (shortened(name), end.name(*node));
    let is_in_force = |fault: &RecordedFault| {
        fault.began.index < ended.index && fault.ended.is_none_or(|its| its.index > began.index) && !fault.is_idle
    };
    let is_under_fault = end.ledger.faults.all().any(is_in_force);
    let is_healed = end.ledger.service.healed.is_some_and(|healed| healed.index < began.index);
    let when = match (failure.is_disturbed, is_under_fault, is_healed) {
        (false, ..) => "without any fault",
        (_, true, _) => "under faults",
        (_, _, true) => "after the heal",
        _ => "after a fault",
    };
    // The witness shows the faults between its first step and its last.
    let mut points = Vec::from_iter(match passed.filter(|passed| passed.index < began.index) {
        _ if is_under_fault => None,
        Some(passed) => Some(Point::known(passed, place, format!("starts {test}"), "this time it passes")),
        None if failure.is_disturbed => {
            Some(Point::find(OpRef::Line(end.ledger.nodes.get(*node).started), "the faults come after this"))
        }
        None => None,
    });
    points.push(Point::known(*began, place, format!("starts {test}"), "it has to end with code 0"));
    let message = case.iter().map(|(case, message)| format!("{case}: {message}"));
    let output = Vec::from_iter(message.chain(failure.lines.iter().cloned())).join("\n");
    points.push(Point::known(*ended, place, format!("{test} {}", failure.how()), output));
    let (what, shape) = match case {
        Some((case, _)) => (format!("{case} of the test {test}"), format!("{test}: {case}")),
        None if failure.is_timeout() => (format!("the test {test}"), format!("{test}: timeout")),
        None => (format!("the test {test}"), test.clone()),
    };
    Proof {
        sentence: format!("{what} {} on {place} {when}{}", failure.how(), failure.last_words()),
        points,
        // A test may have used any node.
        nodes: [*node].into_iter().chain(end.processes.iter().copied().filter(|other| other != node)).collect(),
        messages: Vec::new(),
        shape: interned(&shape),
        consequence_of: None,
    }
}
