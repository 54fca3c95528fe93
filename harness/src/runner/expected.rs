//! Tells the failures that a user expects from all others, witness by witness: a run may have both.
//!
//! The key `witness` of an entry is the user's pattern for the checker's sentence. That is why witnesses keep their wording.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use temblor_checkers::steps::TypedVerdict;
use temblor_checkers::verdict::{Judgement, PropertyVerdict, Standing, Witness};
use temblor_workloads::plan::{Plan, Selection};

use super::engine::cause::{Cause, without_suite};
use crate::config::search::ExpectedFailure;
use crate::host::files::{PLAN_MAX, open_regular, read_text, read_within};
use crate::host::pattern::contains;
use crate::store::crashes::{crash_behind, is_crash};
use crate::store::history::History;
use crate::store::logs::{TIMES, TIMES_MS, names};
use crate::store::ranking::{Violation, broken, is_broken, violations};
use crate::store::record::events;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;
use crate::systems::selection::selection_of;

/// A node that has crashed or never came back breaks these too.
pub(crate) const OF_SERVICE: [&str; 3] = ["recovers", "majority-serves", "availability"];
/// The shape of `recovers` in which a node exits when it is restarted after an I/O error.
const NEVER_OPENS: &str = "never-opens";
/// The longest piece of a log's line that is searched at once, in bytes.
const LINE_MAX: u64 = 1 << 16;
/// How much a sentence quotes, in characters.
const QUOTED: usize = 200;

/// The violations of a run, sorted.
#[derive(Debug, Default)]
pub(crate) struct Sorted<'v> {
    /// For the label of each expected failure, 1 if the run has it.
    pub met: BTreeMap<String, u64>,
    /// The other violations, the one that explains most first.
    pub others: Vec<Violation<'v>>,
    /// What tests, assertions or a failed checker have left open beside the violations.
    pub undecided: Option<&'v str>,
}

impl Sorted<'_> {
    /// Whether the run has violations, and all are expected.
    pub fn are_all_expected(&self) -> bool {
        self.others.is_empty() && self.met.values().any(|count| *count > 0)
    }
}

/// Sorts the violations of the run in this folder.
pub(crate) fn sort<'v>(expected: &[&ExpectedFailure], judged: &'v TypedVerdict, run: &Path) -> Sorted<'v> {
    let verdict = &judged.verdict;
    // An assertion that fails also keeps its test from passing.
    let is_open = |of: &&PropertyVerdict| match &*of.property {
        TESTS_PASS => is_broken(of),
        name => name == ASSERTIONS_HOLD && of.standing == Standing::Promised && of.judgement != Judgement::Valid,
    };
    let undecided = verdict.properties.iter().filter(is_open).find_map(|of| of.reason.as_deref());
    let undecided = judged.checker_error.as_deref().or(undecided);
    let mut sorted =
        Sorted { undecided, met: expected.iter().map(|of| (of.label(), 0)).collect(), others: violations(verdict) };
    // Nothing can be known of a violation without a witness.
    if sorted.others.is_empty() || broken(verdict).iter().any(|property| property.witnesses.is_empty()) {
        return sorted;
    }
    let events = LazyCell::new(|| events::read(&History::open(run).ok()?).ok());
    let crash = |violation: Violation<'_>| crash_behind(violation, run, || events.as_ref());
    let says = |violation: Violation<'_>, text: &str| {
        sentences(violation).iter().any(|sentence| contains(sentence, text))
            || crash(violation).is_some_and(|crash| contains(&crash.in_sentence(&violation.1.sentence), text))
    };
    let mut down_ns = u64::MAX;
    let mut back_ns = 0;
    let mut crashed = BTreeSet::new();
    let mut unexplained = judged.down.last_starts.clone();
    // A crash state that is being explored has no plan in its folder, and its system has left out the entries of other variants.
    let selection = expected.iter().any(|entry| entry.variant.is_some()).then(|| selection_in(run)).flatten();
    for failure in expected.iter().filter(|entry| selection.as_ref().is_none_or(|selection| entry.fits(selection))) {
        let logged_ns = failure.log.as_ref().map_or(Some(0), |text| first_logged_ns(&run.join("nodes"), text));
        let is_it = |(property, witness): &Violation<'_>| {
            failure.property.as_ref().is_none_or(|name| *name == property.property)
                && failure.shape.as_ref().is_none_or(|shape| shapes((property, witness)).contains(shape))
                && failure.witness.as_ref().is_none_or(|text| says((property, witness), text))
                && logged_ns.is_some_and(|logged_ns| logged_ns <= end_ns(witness))
        };
        for (property, witness) in violations(verdict).into_iter().filter(is_it) {
            sorted.met.insert(failure.label(), 1);
            if ["survives", "recovers"].contains(&&*property.property)
                && !crash((property, witness)).is_some_and(|crash| crash.is_only_logged)
            {
                down_ns = down_ns.min(begin_ns(witness));
                back_ns = back_ns.max(end_of_outage_ns((property, witness), judged));
                crashed.extend(witness.node.as_deref().filter(|_| is_crash(&property.property, &witness.shape)));
                unexplained.retain(|node, start| !is_of_life(witness, node, *start));
            }
        }
        sorted.others.retain(|violation| !is_it(violation));
    }
    let is_back = are_back(judged, &crashed);
    let follows = |(property, witness): &Violation<'_>| {
        OF_SERVICE.contains(&&*property.property)
            && end_ns(witness) >= down_ns
            && !is_after((property, witness), back_ns)
            && !is_other_crash(witness, &crashed, is_back)
            || unexplained.is_empty() && judged.down.properties.contains(&property.property)
    };
    sorted.others.retain(|violation| !follows(violation));
    sorted
}

/// When the node of an expected crash had restarted and served again, in ns; `u64::MAX` if it never did.
fn end_of_outage_ns((property, witness): Violation<'_>, judged: &TypedVerdict) -> u64 {
    match witness.node.as_ref().and_then(|node| judged.down.back_since_ns.get(node)) {
        Some(&back_ns) if property.property == "survives" && back_ns > end_ns(witness) => back_ns,
        _ => u64::MAX,
    }
}

/// Whether a violation of one of [`OF_SERVICE`] is about a later time than this.
fn is_after((property, witness): Violation<'_>, time_ns: u64) -> bool {
    match &*property.property {
        "recovers" => end_ns(witness) > time_ns,
        "majority-serves" => begin_ns(witness) > time_ns,
        // Availability is a share of the whole run.
        _ => false,
    }
}

/// Whether there are such nodes, and all of them are up and serving in the end.
fn are_back(judged: &TypedVerdict, crashed: &BTreeSet<&str>) -> bool {
    let may_be_theirs = |(property, witness): &Violation<'_>| {
        let is_of_other_node = witness.node.as_deref().is_some_and(|node| !crashed.contains(node));
        property.property == "recovers" && !(is_of_other_node && is_crash("recovers", &witness.shape))
    };
    !crashed.is_empty()
        && !crashed.iter().any(|node| judged.down.last_starts.contains_key(*node))
        && !violations(&judged.verdict).iter().any(may_be_theirs)
}

/// Whether a witness is the failed restart of a node other than these. One that only hangs may be waiting for them, until
/// they are back.
fn is_other_crash(witness: &Witness, crashed: &BTreeSet<&str>, are_back: bool) -> bool {
    let is_own_failure = witness.shape == NEVER_OPENS || are_back && is_crash("recovers", &witness.shape);
    is_own_failure && witness.node.as_deref().is_some_and(|node| !crashed.contains(node))
}

/// Whether a witness is about this node, in the life that began with the op at this index.
fn is_of_life(witness: &Witness, node: &str, start: u64) -> bool {
    witness.node.as_deref() == Some(node) && witness.steps.iter().any(|step| step.index >= start)
}

/// The selection of the plan in this run folder, if it has one.
fn selection_in(run: &Path) -> Option<Selection> {
    let plan = Plan::parse(&read_text(&run.join("plan.json"), PLAN_MAX).ok()?).ok()?;
    Some(selection_of(&plan))
}

/// Whether an entry matches a saved failure, apart from its `variant`, and its `log`, which only a run can show.
pub(crate) fn describes(entry: &ExpectedFailure, saved: &Cause) -> bool {
    let plain_shape = without_suite(&saved.property, &saved.shape);
    entry.property.as_ref().is_none_or(|name| *name == saved.property)
        && entry.shape.as_ref().is_none_or(|shape| *shape == saved.shape || Some(shape) == plain_shape.as_ref())
        && entry.witness.as_ref().is_none_or(|text| contains(&saved.sentence, text))
}

/// The shape of a violation, and the same without the name of a test suite.
fn shapes((judged, witness): Violation<'_>) -> Vec<String> {
    [witness.shape.clone()].into_iter().chain(without_suite(&judged.property, &witness.shape)).collect()
}

/// The sentence of a witness, and that of earlier releases, which quoted the message of the case or the last line of the test.
fn sentences((of, witness): Violation<'_>) -> Vec<String> {
    let former = || {
        let (head, _) = witness.sentence.split_once(": \"").filter(|_| of.property == TESTS_PASS)?;
        let mut lines = witness.steps.iter().rfind(|step| step.process != "nemesis")?.fact.lines();
        let case = head.rsplit_once(" of the test ").map(|(case, _)| case);
        let message = case
            .and_then(|case| lines.next()?.strip_prefix(case)?.strip_prefix(": "))
            .filter(|message| !message.is_empty());
        let words = Vec::from_iter(message.or(lines.next_back())?.split_whitespace()).join(" ");
        Some(match words.char_indices().nth(QUOTED) {
            Some((end, _)) => format!("{head}: \"{}...\"", &words[..end]),
            None => format!("{head}: \"{words}\""),
        })
    };
    [witness.sentence.clone()].into_iter().chain(former()).collect()
}

fn begin_ns(witness: &Witness) -> u64 {
    witness.steps.iter().map(|step| step.time).min().unwrap_or(u64::MAX)
}

fn end_ns(witness: &Witness) -> u64 {
    witness.steps.iter().map(|step| step.time).max().unwrap_or(u64::MAX)
}

/// The earliest time of the run at which a log in this folder may have got a line with this text, in ns.
fn first_logged_ns(folder: &Path, text: &str) -> Option<u64> {
    let times = read_within(folder, TIMES).unwrap_or_default();
    let of_log = |name: String| {
        let offset = first_line(&folder.join(&name), text)?;
        let entries = times.lines().filter_map(|line| {
            let mut words = line.splitn(3, ' ');
            Some((words.next()?.parse::<u64>().ok()?, words.next()?.parse::<u64>().ok()?, words.next()?))
        });
        // The lengths are recorded at intervals, and those may be late.
        let grown_ms = entries.clone().find(|(_, length, its)| *its == name && *length > offset).map(|(ms, ..)| ms);
        let grown_ms = grown_ms.or_else(|| entries.map(|(ms, ..)| ms).max()).unwrap_or(0);
        Some(grown_ms.saturating_sub(4 * TIMES_MS).saturating_mul(1_000_000))
    };
    names(folder).into_iter().filter_map(of_log).min()
}

/// The position of the first line with this text.
fn first_line(log: &Path, text: &str) -> Option<u64> {
    let (mut reader, mut line, mut offset) = (BufReader::new(open_regular(log).ok()?), Vec::new(), 0);
    while reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut line).ok()? > 0 {
        if contains(&String::from_utf8_lossy(&line), text) {
            return Some(offset);
        }
        offset += line.len() as u64;
        line.clear();
    }
    None
}

#[cfg(test)]
mod tests;
